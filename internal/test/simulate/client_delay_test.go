package simulate

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/internal/namenode"
	"redoubt/internal/namenode/raidgroup"
	"redoubt/internal/test/deterministic"
	"redoubt/internal/test/faultfs"
)

// These tests run every kind of client operation, with the default settings, into a delay.

// delayKinds are the ways to delay a server until the returned function is called.
var delayKinds = []struct {
	name  string
	begin func(s *recoveryFixture, n *Node) (end func())
}{
	{"paused", func(s *recoveryFixture, n *Node) func() {
		in := s.newInjection(Fault{})
		pauseProcess(in, n)
		return in.end
	}},
	{"frozen", func(s *recoveryFixture, n *Node) func() { return s.blockDisks(n, faultfs.Op.IsMutation) }},
	{"hung", func(s *recoveryFixture, n *Node) func() {
		return s.blockDisks(n, func(faultfs.Op) bool { return true })
	}},
}

// blockDisks blocks the matching operations on n's disks until the returned function is called.
func (f *recoveryFixture) blockDisks(n *Node, match func(faultfs.Op) bool) (end func()) {
	in := f.newInjection(Fault{})
	in.addDiskRule(func(d *Disk, op faultfs.Op) diskOutcome {
		if d.Node != n || !match(op) {
			return diskOutcome{}
		}
		return diskOutcome{stall: in.ctx.Done()}
	})
	return in.end
}

// delayedOp is a client operation that is ready to begin.
type delayedOp struct {
	name string
	run  func() error
}

// prepareDelayedOps returns operations of all kinds on files of one scheme, and a function that
// checks the files that they have written.
func (f *recoveryFixture) prepareDelayedOps(scheme Scheme) (ops []delayedOp, checkFiles func()) {
	t, ctx := f.t, f.ctx
	cl, err := client.Open(client.Config{NameNodes: f.nameNodeAddrs(), User: User, Dial: f.writerHost.Dial, StripeBufferSize: CellSize})
	require.NoError(t, err)
	hedging, err := client.Open(client.Config{NameNodes: f.nameNodeAddrs(), User: User, Dial: f.writerHost.Dial, Read: client.ReadConfig{Hedge: time.Second}})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, errors.Join(cl.Close(), hedging.Close())) })
	info, _ := lookUpScheme(scheme)
	dir, err := info.createDir(ctx, cl, len(f.DataNodes))
	require.NoError(t, err)
	opt := client.CreateOptions{Replication: uint16(dir.Replication), BlockSize: 1 << 20}
	data := make([]byte, 140<<10) // too large to be sent in one message
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	small, written := data[:7000], map[string][]byte{}
	if dir.Striped {
		data = data[:20<<10] // a striped file is sent stripe by stripe anyway
	}

	create := func(name string, first []byte, flush bool) *client.Writer {
		w, err := cl.Create(ctx, dir.Path+"/"+name, opt)
		require.NoError(t, err)
		t.Cleanup(func() { _ = w.Abort() })
		_, err = w.Write(first)
		require.NoError(t, err)
		if flush {
			require.NoError(t, w.Flush())
		}
		return w
	}
	finish := func(w *client.Writer, rest []byte) error {
		_, err := w.Write(rest)
		return cmp.Or(err, w.Close())
	}
	addWrite := func(name string, contents []byte, run func(path string) error) {
		written[dir.Path+"/"+name] = contents
		ops = append(ops, delayedOp{name, func() error { return run(dir.Path + "/" + name) }})
	}
	addRead := func(name string, cl *client.Client, file string, read func(r *client.File) io.Reader) {
		ops = append(ops, delayedOp{name, func() error {
			r, err := cl.Open(ctx, dir.Path+"/"+file)
			if err != nil {
				return err
			}
			defer r.Close()
			got, err := io.ReadAll(read(r))
			if err == nil && !bytes.Equal(got, small) {
				err = errors.New("wrong data")
			}
			return err
		}})
	}
	inOrder := func(r *client.File) io.Reader { return r }
	byOffset := func(r *client.File) io.Reader { return io.NewSectionReader(r, 0, r.Size()) }

	require.NoError(t, create("old", small, false).Close())
	addRead("read", cl, "old", inOrder)
	addRead("pread", cl, "old", byOffset)
	addRead("hedged-read", hedging, "old", byOffset)
	ops = append(ops, delayedOp{"checksum", func() error {
		_, err := cl.Checksum(ctx, dir.Path+"/old")
		return err
	}})
	addWrite("atomic", small, func(path string) error { return cl.WriteFile(ctx, path, small, opt) })
	addWrite("large", data, func(path string) error { return cl.WriteFile(ctx, path, data, opt) })
	buffered, streaming, closing := create("buffered", small[:100], false), create("streaming", data, false), create("closing", data, false)
	addWrite("buffered", small[:100], func(string) error { return buffered.Close() })
	addWrite("streaming", bytes.Repeat(data, 2), func(string) error { return finish(streaming, data) })
	addWrite("closing", data, func(string) error { return closing.Close() })
	if !dir.Striped {
		create("open", small, true)
		addRead("read-open", cl, "open", inOrder)
		flushed, idle := create("flushed", small, true), create("idle", small, true)
		addWrite("flushed", bytes.Repeat(small, 2), func(string) error {
			_, err := flushed.Write(small)
			return cmp.Or(err, flushed.Sync(false), flushed.Close())
		})
		addWrite("idle", bytes.Repeat(small, 2), func(string) error {
			time.Sleep(20 * time.Second)
			return finish(idle, small)
		})
		require.NoError(t, create("append", small, false).Close())
		addWrite("append", bytes.Repeat(small, 2), func(path string) error {
			w, err := cl.Append(ctx, path, client.AppendOptions{})
			if err != nil {
				return err
			}
			return finish(w, small)
		})
	}
	time.Sleep(29 * time.Second) // the open pipelines have been idle for as long as they can be
	return ops, func() {
		for path, want := range written {
			got, err := readFile(ctx, cl, path)
			assert.NoError(t, err, path)
			assert.True(t, bytes.Equal(want, got), path)
		}
	}
}

// runDelayedOps runs the operations concurrently. Each must succeed within the limit.
func runDelayedOps(t *testing.T, ops []delayedOp, limit time.Duration) {
	var running sync.WaitGroup
	for _, op := range ops {
		running.Go(func() {
			began := time.Now()
			assert.NoError(t, op.run(), op.name)
			assert.LessOrEqual(t, time.Since(began), limit, op.name)
		})
	}
	running.Wait()
}

// Guarantee 12, for any number of the DataNodes. Hadoop's client completes these operations as soon
// as the delay ends.
func TestDelayOfDataNodesFailsNoOperation(t *testing.T) {
	deterministic.SkipUnlessEnabled(t)
	const delay = 50 * time.Second
	for _, c := range []struct {
		scheme    Scheme
		dataNodes int
	}{
		{"array", 1}, {"array", 2}, {"replicas-2", 2}, {"replicas-3", 3}, {"replicas-3", 4}, {"replicas-3", 7},
		{"raid5-2", 3}, {"xor-2-1", 3}, {"rs-3-2", 5}, {"rs-3-2", 6},
	} {
		for _, kind := range delayKinds {
			for count := 1; count <= c.dataNodes; count++ {
				if count > 3 && count < c.dataNodes {
					continue
				}
				cfg := withDefaultTimers(c.dataNodes, 3)
				cfg.BlockTokens = count%2 == 0
				runRecoveryTest(t, fmt.Sprintf("%s/%d of %d %s", c.scheme, count, c.dataNodes, kind.name), cfg, func(s *recoveryFixture) {
					ops, checkFiles := s.prepareDelayedOps(c.scheme)
					for _, n := range s.DataNodes[:count] {
						end := kind.begin(s, n)
						time.AfterFunc(delay, end)
						defer end()
					}
					runDelayedOps(s.t, ops, delay+30*time.Second)
					checkFiles()
				})
			}
		}
	}
}

func TestDelayOfNameNodesFailsNoOperation(t *testing.T) {
	deterministic.SkipUnlessEnabled(t)
	const delay = 50 * time.Second
	for _, nameNodes := range []int{1, 3} {
		for _, kind := range delayKinds {
			cfg := withDefaultTimers(3, 3)
			cfg.NameNodes, cfg.NameDirs, cfg.BlockTokens = nameNodes, 2, true
			runRecoveryTest(t, fmt.Sprint(nameNodes, " ", kind.name), cfg, func(s *recoveryFixture) {
				ops, checkFiles := s.prepareDelayedOps("replicas-3")
				shell, err := client.Open(client.Config{NameNodes: s.nameNodeAddrs(), User: User, Dial: s.writerHost.Dial, FailFast: true})
				require.NoError(s.t, err)
				defer shell.Close()
				ops = append(ops, delayedOp{"first call", func() error { return shell.Mkdirs(s.ctx, "/d", client.MkdirsOptions{}) }})
				for _, n := range s.NameNodes {
					time.AfterFunc(delay, kind.begin(s, n))
				}
				runDelayedOps(s.t, ops, delay+30*time.Second)
				checkFiles()
			})
		}
	}
}

// Hadoop's client may sleep for 27 s between its attempts.
func TestReadOutlastsRestartOfAllDataNodes(t *testing.T) {
	for _, scheme := range []Scheme{"replicas-2", "xor-2-1"} {
		runRecoveryTest(t, string(scheme), withDefaultTimers(3, 3), func(s *recoveryFixture) {
			ops, _ := s.prepareDelayedOps(scheme)
			s.killNodes(s.DataNodes...)
			var restart sync.WaitGroup
			defer restart.Wait()
			restart.Go(func() {
				time.Sleep(25 * time.Second)
				for _, n := range s.DataNodes {
					assert.NoError(s.t, s.Restart(s.ctx, n, 0))
				}
			})
			runDelayedOps(s.t, slices.DeleteFunc(ops, func(op delayedOp) bool { return !strings.HasSuffix(op.name, "read") }), time.Minute)
		})
	}
}

// One DataNode of a parity group is lost, and the reconstruction needs both of the others.
func TestDegradedReadOutlastsDelayOfSource(t *testing.T) {
	deterministic.SkipUnlessEnabled(t)
	cfg := Config{Datanodes: 3, DefaultTimers: true, NameNode: func(nn *namenode.Config) {
		nn.Blocks.Parity = raidgroup.Config{Idle: 3 * time.Second, Retry: 2 * time.Second}
	}}
	for _, kind := range delayKinds {
		for offset := 1; offset <= 2; offset++ {
			runRecoveryTest(t, fmt.Sprint(offset, " ", kind.name), cfg, func(s *recoveryFixture) {
				require.NoError(s.t, s.client.SetStoragePolicy(s.ctx, "/", "RAID5-2"))
				s.createOrAppendFile()
				s.write(2 * BlockSize)
				require.NoError(s.t, s.writer.Close())
				time.Sleep(5 * time.Minute)
				holders := s.listHolders(s.lastBlock().Block)
				require.Len(s.t, holders, 1)
				s.killNodes(holders[0])
				time.Sleep(time.Minute)
				end := kind.begin(s, s.DataNodes[(slices.Index(s.DataNodes, holders[0])+offset)%3])
				defer end()
				time.AfterFunc(50*time.Second, end)
				s.requireWrittenDataReadable()
			})
		}
	}
}

func TestSilentDataNodeWithSubstituteIsLeftEarly(t *testing.T) {
	deterministic.SkipUnlessEnabled(t)
	for _, scheme := range []Scheme{"replicas-2", "replicas-3", "xor-2-1", "rs-3-2"} {
		info, _ := lookUpScheme(scheme)
		for _, kind := range delayKinds {
			for victim := range 2 {
				runRecoveryTest(t, fmt.Sprint(scheme, "/", victim, " ", kind.name), withDefaultTimers(info.width+1, 3), func(s *recoveryFixture) {
					ops, checkFiles := s.prepareDelayedOps(scheme)
					defer kind.begin(s, s.DataNodes[victim])()
					runDelayedOps(s.t, ops, 35*time.Second) // one operation begins after 20 s
					checkFiles()
				})
			}
		}
	}
}

func TestWriterOfDeletedFileDoesNotWaitForSilentDataNode(t *testing.T) {
	deterministic.SkipUnlessEnabled(t)
	runRecoveryTest(t, "", withDefaultTimers(3, 2), func(s *recoveryFixture) {
		s.createOrAppendFile()
		s.writeAndSync(1000, false)
		defer s.isolate(s.pipeline()[1])()
		_, err := s.client.Delete(s.ctx, "/f", false)
		require.NoError(s.t, err)
		began := time.Now()
		require.Error(s.t, s.writer.Close())
		require.Less(s.t, time.Since(began), 30*time.Second)
	})
}

// withAllReplicasNeeded is like withDefaultTimers, but a writer leaves no silent DataNode early. It
// never does so for a single copy.
func withAllReplicasNeeded(dataNodes int, replication uint16) Config {
	return Config{Datanodes: dataNodes, DefaultTimers: true, NameNode: func(nn *namenode.Config) {
		nn.Files.Defaults.Replication = replication
		if replication > 2 {
			nn.Files.MinReplication = replication
		}
	}}
}

// The writer waits for a DataNode that it needs, and that one keeps its replica.
func TestDelayWithoutSpareCostsNoReplica(t *testing.T) {
	deterministic.SkipUnlessEnabled(t)
	for _, count := range []int{2, 3} {
		for _, kind := range delayKinds {
			for position := range count {
				runRecoveryTest(t, fmt.Sprint(position, " of ", count, " ", kind.name), withAllReplicasNeeded(count, uint16(count)), func(s *recoveryFixture) {
					s.createOrAppendFile()
					s.writeAndSync(1000, false)
					before := s.lastBlock().GenStamp
					time.AfterFunc(50*time.Second, kind.begin(s, s.pipeline()[position]))
					s.writeAndSync(1000, false)
					require.Equal(s.t, before, s.lastBlock().GenStamp)
					require.Len(s.t, s.pipeline(), count)
				})
			}
		}
	}
}

// Hadoop's client gives up on the first of two DataNodes after 70 s.
func TestWriterWaitsForSilentDataNodeOnlyUntilSocketTimeout(t *testing.T) {
	deterministic.SkipUnlessEnabled(t)
	for _, kind := range delayKinds {
		for position := range 2 {
			runRecoveryTest(t, fmt.Sprint(position, " ", kind.name), withDefaultTimers(2, 2), func(s *recoveryFixture) {
				s.createOrAppendFile()
				s.writeAndSync(1000, false)
				p := s.pipeline()
				defer kind.begin(s, p[position])()
				began := time.Now()
				s.writeAndSync(1000, false)
				require.WithinRange(s.t, time.Now(), began.Add(time.Minute), began.Add(85*time.Second))
				require.Equal(s.t, []*Node{p[1-position]}, s.pipeline())
			})
		}
	}
}

// The spare responds to probes, because nothing has touched its disk yet.
func TestWriterReturnsToSilentDataNodeIfSpareIsUnusable(t *testing.T) {
	deterministic.SkipUnlessEnabled(t)
	for _, count := range []int{2, 3} {
		runRecoveryTest(t, fmt.Sprint(count), withAllReplicasNeeded(count+1, uint16(count)), func(s *recoveryFixture) {
			s.createOrAppendFile()
			s.writeAndSync(1000, false)
			p := s.pipeline()
			for _, n := range s.DataNodes {
				if !slices.Contains(p, n) {
					defer s.failWithENOSPC(faultfs.Write, n)()
				}
			}
			time.AfterFunc(50*time.Second, s.isolate(p[1]))
			s.writeAndSync(1000, false)
			require.ElementsMatch(s.t, p, s.pipeline())
			require.NoError(s.t, s.writer.Close())
			s.requireWrittenDataReadable()
		})
	}
}

// The NameNode knows nothing about a fault between a client and a DataNode.
func TestWriterAvoidsFailedDataNodeInLaterBlocks(t *testing.T) {
	for _, dataNodes := range []int{3, 4} {
		runRecoveryTest(t, fmt.Sprint(dataNodes), withDefaultTimers(dataNodes, 3), func(s *recoveryFixture) {
			s.Net.SetPartitioned(s.writerHost.IP(), s.DataNodes[0].IP, true)
			s.createOrAppendFile()
			began := time.Now()
			s.write(50 * BlockSize)
			require.NoError(s.t, s.writer.Close())
			require.Less(s.t, time.Since(began), 30*time.Second)
		})
	}
}

func TestWriterUsesRecoveredDataNodeWithoutSubstitute(t *testing.T) {
	runRecoveryTest(t, "", withDefaultTimers(3, 3), func(s *recoveryFixture) {
		s.createOrAppendFile()
		s.killNodes(s.DataNodes[0])
		s.writeAndFlush(BlockSize)
		s.restartNodes(s.DataNodes[0])
		s.writeAndFlush(1000)
		require.Len(s.t, s.pipeline(), 3)
	})
}

// With two replicas, the write could go on with one, so no replacement is required.
func TestRecoveredDataNodeReplacesSilentOneOfTwo(t *testing.T) {
	runRecoveryTest(t, "", withDefaultTimers(3, 2), func(s *recoveryFixture) {
		s.createOrAppendFile()
		s.writeAndFlush(100)
		recovered := s.pipeline()[0]
		end := s.failWithENOSPC(faultfs.Write, recovered)
		s.writeAndFlush(100)
		end()

		pause := s.newInjection(Fault{})
		pauseProcess(pause, s.pipeline()[0])
		defer pause.end()
		began := time.Now()
		s.writeAndFlush(100)
		require.Less(s.t, time.Since(began), 20*time.Second)
		require.Contains(s.t, s.pipeline(), recovered)
	})
}

// The block begins without a DataNode whose disk is full, which then recovers.
func TestExcludedDataNodeReplacesSilentOne(t *testing.T) {
	runRecoveryTest(t, "", withDefaultTimers(3, 3), func(s *recoveryFixture) {
		end := s.failWithENOSPC(faultfs.Create, s.DataNodes[0])
		s.createOrAppendFile()
		s.writeAndFlush(100)
		time.Sleep(5 * time.Minute) // the writer's attempts to take it back become rare
		end()

		pause := s.newInjection(Fault{})
		pauseProcess(pause, s.DataNodes[1])
		defer pause.end()
		began := time.Now()
		s.writeAndFlush(100)
		require.Less(s.t, time.Since(began), 20*time.Second)
		require.Contains(s.t, s.pipeline(), s.DataNodes[0])
	})
}
