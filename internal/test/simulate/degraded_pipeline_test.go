package simulate

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/internal/namenode"
	"redoubt/internal/protocol/health"
	"redoubt/internal/test/faultfs"
	"redoubt/internal/test/long"
	"redoubt/internal/test/simnet"
	"redoubt/internal/wire/datatransfer"
)

// These tests write files with three replicas on clusters that have no spare DataNode.

// runWithBothClients runs fn with our client, and with one that makes the calls of Hadoop's.
func runWithBothClients(t *testing.T, name string, cfg Config, fn func(s *recoveryFixture)) {
	runRecoveryTest(t, name+" ours", cfg, fn)
	runRecoveryTest(t, name+" Hadoop's", cfg, func(s *recoveryFixture) {
		s.ctx = datatransfer.WithHadoopVariants(s.ctx)
		s.holderPrefix = hadoopHolderPrefix
		fn(s)
	})
}

// appendRecord creates or reopens /f, adds a few bytes, and closes it.
func (f *recoveryFixture) appendRecord() {
	f.createOrAppendFile()
	f.writeAndSync(100, false)
	require.NoError(f.t, f.writer.Close())
	f.requireWrittenDataReadable()
}

// tryFlush writes and flushes a byte, which the fixture does not expect in /f.
func (f *recoveryFixture) tryFlush() error {
	_, err := f.writer.Write([]byte{1})
	return cmp.Or(err, f.writer.Flush())
}

func TestWriterGoesOnWithoutDataNodeAndTakesItBack(t *testing.T) {
	for position := range 3 {
		for _, isSilent := range []bool{false, true} {
			runRecoveryTest(t, fmt.Sprint(position, isSilent), withDefaultTimers(3, 3), func(s *recoveryFixture) {
				s.createOrAppendFile()
				s.writeAndSync(700, false)
				victim, how, limit := s.pipeline()[position], simnet.Reset, 5*time.Second
				if isSilent {
					how, limit = simnet.Silent, 15*time.Second
				}
				s.Kill(victim, how)
				began := time.Now()
				s.writeAndSync(700, false)
				require.LessOrEqual(s.t, time.Since(began), limit)
				time.Sleep(2 * time.Minute)
				require.Contains(s.t, s.runFsck(), "the block under construction has 2 of 3 replicas")
				s.requireProblem(health.BlocksOpenLowRedundancy)

				others := s.pipeline()
				s.restartNodes(victim)
				require.Len(s.t, s.pipeline(), 3)
				s.writeAndSync(700, false)
				s.killWriter()
				s.killNodes(others...)
				require.True(s.t, s.recoverLease(5*time.Minute))
				s.requireWrittenDataReadable()
			})
		}
	}
}

func TestOpenFileSurvivesRollingRestarts(t *testing.T) {
	long.SkipIfSampling(t)
	for _, c := range []struct {
		dataNodes, record int
		isAppend          bool
	}{{3, 10, false}, {3, 10, true}, {3, BlockSize / 3, false}, {2, 10, false}} {
		runWithBothClients(t, fmt.Sprint(c), withDefaultTimers(c.dataNodes, 3), func(s *recoveryFixture) {
			if c.isAppend {
				s.appendRecord()
			}
			s.createOrAppendFile()
			s.writeAndSync(c.record, false)
			for _, n := range slices.Repeat(s.DataNodes, 3) {
				s.killNodes(n)
				var restart sync.WaitGroup
				restart.Go(func() {
					time.Sleep(10 * time.Second)
					assert.NoError(s.t, s.Restart(s.ctx, n, 0))
				})
				s.writeAndSync(c.record, false)
				restart.Wait()
				time.Sleep(5 * time.Second)
				s.writeAndSync(c.record, false)
			}
			require.NoError(s.t, s.writer.Close())
			s.requireWrittenDataReadable()
		})
	}
}

func TestAppendSucceedsWithOneDataNodeDown(t *testing.T) {
	long.SkipIfSampling(t)
	for _, dataNodes := range []int{2, 3} {
		for _, age := range []time.Duration{0, 10 * time.Second, 12 * time.Minute} {
			for _, isSilent := range []bool{false, true} {
				runWithBothClients(t, fmt.Sprint(dataNodes, age, isSilent), withDefaultTimers(dataNodes, 3), func(s *recoveryFixture) {
					s.appendRecord()
					how := simnet.Reset
					if isSilent {
						how = simnet.Silent
					}
					s.Kill(s.DataNodes[0], how)
					time.Sleep(age)
					s.appendRecord()
					s.appendRecord()
					st, err := s.client.Stat(s.ctx, "/f")
					require.NoError(s.t, err)
					require.EqualValues(s.t, 3, st.Replication)
				})
			}
		}
	}
}

// With one DataNode down, the retry ends with updatePipeline, and with two, with abandonBlock.
func TestHadoopClientRetriesCreationOfBlock(t *testing.T) {
	for _, down := range []int{1, 2} {
		runRecoveryTest(t, fmt.Sprint(down), withDefaultTimers(3, 3), func(s *recoveryFixture) {
			s.ctx = datatransfer.WithHadoopVariants(s.ctx)
			s.killNodes(s.DataNodes[:down]...)
			s.appendRecord()
			require.Len(s.t, s.lastBlock().Locs, 3-down)
		})
	}
}

// The DataNode that has returned has yet to get its replica when the next one fails.
func TestAppendSucceedsWhenDataNodesFailInTurn(t *testing.T) {
	runWithBothClients(t, "", withDefaultTimers(3, 3), func(s *recoveryFixture) {
		s.killNodes(s.DataNodes[0])
		s.createOrAppendFile()
		s.writeAndSync(100, false)
		require.NoError(s.t, s.Restart(s.ctx, s.DataNodes[0], 0))
		time.Sleep(100 * time.Millisecond)
		require.NoError(s.t, s.writer.Close())
		s.killNodes(s.DataNodes[1])
		s.appendRecord()
		require.Len(s.t, s.lastBlock().Locs, 2)
	})
}

func TestFileReopenedDuringRollingRestartSurvivesIt(t *testing.T) {
	runWithBothClients(t, "", withDefaultTimers(3, 3), func(s *recoveryFixture) {
		s.appendRecord()
		var restart sync.WaitGroup
		defer restart.Wait()
		for i, n := range s.DataNodes {
			s.stopGracefully(n.currentIncarnation())
			restart.Go(func() {
				time.Sleep(10 * time.Second)
				assert.NoError(s.t, s.Restart(s.ctx, n, 0))
			})
			if i == 0 {
				s.createOrAppendFile()
			}
			s.writeAndSync(10, false)
			restart.Wait()
			time.Sleep(5 * time.Second)
		}
		require.NoError(s.t, s.writer.Close())

		s.stopGracefully(s.DataNodes[0].currentIncarnation()) // this time, it stays away
		began, limit := time.Now(), 5*time.Second
		if datatransfer.HasHadoopVariants(s.ctx) {
			limit = 35 * time.Second
		}
		s.appendRecord()
		s.appendRecord()
		require.Less(s.t, time.Since(began), limit)
	})
}

// No two DataNodes are ever down together.
func TestFileReopenedDuringOutageNeverHasOneCopy(t *testing.T) {
	runWithBothClients(t, "", withDefaultTimers(3, 3), func(s *recoveryFixture) {
		s.appendRecord()
		s.killNodes(s.DataNodes[0])
		time.Sleep(time.Minute)
		s.createOrAppendFile()
		s.writeAndSync(10, false)
		s.restartNodes(s.DataNodes[0])

		s.killNodes(s.DataNodes[1])
		if datatransfer.HasHadoopVariants(s.ctx) {
			require.ErrorContains(s.t, s.writer.Sync(false), "reopen the file")
			require.True(s.t, s.recoverLease(time.Minute))
			s.createOrAppendFile()
		}
		s.writeAndSync(10, false)
		s.restartNodes(s.DataNodes[1])

		s.killWriter()
		s.killNodes(s.DataNodes[2])
		require.True(s.t, s.recoverLease(5*time.Minute))
		s.requireWrittenDataReadable()
	})
}

func TestDegradedAppendsCanBeDisabled(t *testing.T) {
	for _, isDisabled := range []bool{false, true} {
		cfg := Config{Datanodes: 1, DefaultTimers: true, NameNode: func(nn *namenode.Config) {
			nn.Files.Defaults.Replication, nn.Files.NoDegradedAppends = 3, isDisabled
		}}
		runWithBothClients(t, fmt.Sprint(isDisabled), cfg, func(s *recoveryFixture) {
			s.appendRecord()
			s.createOrAppendFile()
			err := s.tryFlush()
			require.Equal(s.t, isDisabled && datatransfer.HasHadoopVariants(s.ctx), err != nil, "%v", err)
		})
	}
}

func TestWriterDoesNotCallFullDataNodesDown(t *testing.T) {
	runRecoveryTest(t, "", withDefaultTimers(3, 3), func(s *recoveryFixture) {
		s.createOrAppendFile()
		s.writeAndSync(10, false)
		defer s.failWithENOSPC(faultfs.Write, s.DataNodes[:2]...)()
		require.ErrorContains(s.t, s.tryFlush(), "space")
	})
}

func TestAppendFailsWithTwoOfThreeDataNodesDown(t *testing.T) {
	for _, age := range []time.Duration{time.Second, time.Minute, 12 * time.Minute} {
		runWithBothClients(t, age.String(), withDefaultTimers(3, 3), func(s *recoveryFixture) {
			s.appendRecord()
			s.killNodes(s.DataNodes[:2]...)
			time.Sleep(age)
			s.createOrAppendFile()
			require.ErrorContains(s.t, s.tryFlush(), "Only 1 of 3 DataNodes can take the data")
			s.restartNodes(s.DataNodes[0])
			s.appendRecord()
		})
	}
}

func TestFlushHonorsReplacePolicy(t *testing.T) {
	for _, c := range []struct {
		write          client.WriteConfig
		minReplication uint16
		down           int
		isDownFirst    bool
		want           string // in the error
	}{
		{down: 2, want: "best-effort=true"},
		{down: 2, isDownFirst: true, want: "best-effort=true"},
		{write: client.WriteConfig{BestEffort: true}, down: 2},
		{write: client.WriteConfig{Replace: client.ReplaceNever}, down: 2},
		{write: client.WriteConfig{MinReplication: 1}, down: 2},
		{write: client.WriteConfig{MinReplication: 3}, down: 1, want: "min-replication is 3"},
		{write: client.WriteConfig{Replace: client.ReplaceAlways}, down: 1, want: "policy requires"},
		{write: client.WriteConfig{BestEffort: true}, minReplication: 2, down: 2, want: "replication.min is 2"},
		{write: client.WriteConfig{Replace: client.ReplaceNever}, minReplication: 3, down: 1, want: "replication.min is 3"},
	} {
		cfg := Config{Datanodes: 3, DefaultTimers: true, NameNode: func(nn *namenode.Config) {
			nn.Files.Defaults.Replication, nn.Files.MinReplication = 3, c.minReplication
		}}
		runRecoveryTest(t, c.want, cfg, func(s *recoveryFixture) {
			cl, err := client.Open(client.Config{NameNodes: s.nameNodeAddrs(), User: User, Dial: s.writerHost.Dial, Write: c.write})
			require.NoError(s.t, err)
			defer cl.Close()
			s.writer, err = cl.Create(s.ctx, "/f", client.CreateOptions{})
			require.NoError(s.t, err)
			defer s.writer.Abort()
			if !c.isDownFirst {
				s.writeAndFlush(100)
			}
			s.killNodes(s.DataNodes[:c.down]...)
			time.Sleep(time.Second)
			if c.want == "" {
				require.NoError(s.t, s.tryFlush())
			} else {
				require.ErrorContains(s.t, s.tryFlush(), c.want)
			}
		})
	}
}

// The returned DataNode's replica is the last one, although the copy that replaces it has begun.
func TestReturnedReplicaOutlastsFailureOfCopy(t *testing.T) {
	runRecoveryTest(t, "", withDefaultTimers(2, 2), func(s *recoveryFixture) {
		s.createOrAppendFile()
		s.writeAndSync(1000, false)
		p := s.pipeline()
		s.killNodes(p[1])
		s.writeAndSync(1000, false)
		defer s.blockDisks(p[1], func(op faultfs.Op) bool {
			return op.Kind == faultfs.Sync && strings.Contains(op.Name, "/tmp/blk_")
		})()
		s.restartNodes(p[1])
		for _, dir := range []string{"/tmp/blk_", "/rbw/blk_"} {
			require.NotEmpty(s.t, p[1].Disks[0].listFiles(func(name string) bool { return strings.Contains(name, dir) }), dir)
		}
	})
}

// The DataNode sends heartbeats, but stores nothing.
func TestWriterRarelyRetriesBrokenDataNode(t *testing.T) {
	runRecoveryTest(t, "", withDefaultTimers(3, 3), func(s *recoveryFixture) {
		s.createOrAppendFile()
		s.writeAndSync(10, false)
		before := s.lastBlock().GenStamp
		defer s.failWithENOSPC(faultfs.Write, s.DataNodes[0])()
		for range 60 {
			s.writeAndSync(10, false)
			time.Sleep(10 * time.Second)
		}
		require.Less(s.t, s.lastBlock().GenStamp, before+15)
	})
}

// A writer avoids a DataNode that has failed twice, but not at the price of a single copy.
func TestNewBlockUsesReturnedDataNodeIfAnotherFails(t *testing.T) {
	runRecoveryTest(t, "", withDefaultTimers(3, 3), func(s *recoveryFixture) {
		s.createOrAppendFile()
		end := s.failWithENOSPC(faultfs.Create, s.DataNodes[0])
		s.writeAndFlush(3 * BlockSize)
		end()
		defer s.failWithENOSPC(faultfs.Create, s.DataNodes[1])()
		s.writeAndFlush(100)
		require.ElementsMatch(s.t, []*Node{s.DataNodes[0], s.DataNodes[2]}, s.pipeline())
	})
}

// Two DataNodes fail in a row, and the first has recovered. Whichever of them the NameNode prefers,
// the one that works must get its turn.
func TestWriterRetriesRecoveredDataNodeIfAnotherIsFull(t *testing.T) {
	cfg := withDefaultTimers(3, 3)
	cfg.Racks = 2
	for _, pair := range [][2]int{{0, 1}, {0, 2}, {1, 0}, {1, 2}, {2, 0}, {2, 1}} {
		runRecoveryTest(t, fmt.Sprint(pair), cfg, func(s *recoveryFixture) {
			recovered, full := s.DataNodes[pair[0]], s.DataNodes[pair[1]]
			s.createOrAppendFile()
			s.writeAndFlush(100)
			end := s.failWithENOSPC(faultfs.Write, recovered)
			s.writeAndFlush(100)
			end()
			defer s.failWithENOSPC(faultfs.Write, full)()
			s.writeAndFlush(100)
			require.Contains(s.t, s.pipeline(), recovered)
			require.NoError(s.t, s.writer.Close())
			s.requireWrittenDataReadable()
		})
	}
}

// The writer never sees the failure of a DataNode that the NameNode knows to be down. Its new block
// then starts with a single copy, because it still avoids the DataNode that has returned.
func TestFirstFlushUsesReturnedDataNodeIfAnotherIsDown(t *testing.T) {
	runRecoveryTest(t, "", withDefaultTimers(3, 3), func(s *recoveryFixture) {
		s.createOrAppendFile()
		end := s.failWithENOSPC(faultfs.Create, s.DataNodes[0])
		s.writeAndFlush(3 * BlockSize)
		end()
		s.killNodes(s.DataNodes[1])
		time.Sleep(time.Minute)
		s.writeAndFlush(100)
		require.ElementsMatch(s.t, []*Node{s.DataNodes[0], s.DataNodes[2]}, s.pipeline())
		s.writeAndFlush(100)
		require.NoError(s.t, s.writer.Close())
		s.requireWrittenDataReadable()
	})
}

// The block begins on two DataNodes, and gets its third while the writer is idle.
func TestPipelineThatGrewWhileIdleRefusesSingleCopy(t *testing.T) {
	runRecoveryTest(t, "", withDefaultTimers(3, 3), func(s *recoveryFixture) {
		s.killNodes(s.DataNodes[0])
		time.Sleep(time.Minute)
		s.createOrAppendFile()
		s.writeAndFlush(100)
		s.restartNodes(s.DataNodes[0])
		require.Len(s.t, s.pipeline(), 3)

		defer s.failWithENOSPC(faultfs.Write, s.DataNodes[0])()
		defer s.failWithENOSPC(faultfs.Write, s.DataNodes[1])()
		require.Error(s.t, s.tryFlush())
	})
}
