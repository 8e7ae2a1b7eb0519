package simulate

import (
	"bytes"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/namenode"
	"redoubt/internal/namenode/safemode"
	"redoubt/internal/test/long"
	"redoubt/vfs"
)

// startNodes starts nodes without waiting for their registration.
func (f *recoveryFixture) startNodes(nodes ...*Node) {
	for _, p := range nodes {
		require.NoError(f.t, f.Restart(f.ctx, p, 0))
	}
}

// restartOnlyNameNodes kills all nodes, and starts the NameNodes.
func (f *recoveryFixture) restartOnlyNameNodes() {
	time.Sleep(5 * time.Second)
	f.killNodes(f.allNodes()...)
	f.startNodes(f.NameNodes...)
}

// openClientWithoutRetries returns a client that, like Hadoop's, retries only with HA.
func (f *recoveryFixture) openClientWithoutRetries() *client.Client {
	if len(f.NameNodes) > 1 {
		return f.client
	}
	c, err := client.Open(client.Config{
		NameNodes: f.nameNodeAddrs(), User: User, Dial: f.writerHost.Dial, RetryTimeout: -1,
	})
	require.NoError(f.t, err)
	f.t.Cleanup(func() { c.Close() })
	return c
}

func (f *recoveryFixture) putBlocks(c *client.Client, path string, blocks int) {
	w, err := c.Create(f.ctx, path, client.CreateOptions{})
	require.NoError(f.t, err)
	_, err = w.Write(make([]byte, blocks*BlockSize))
	require.NoError(f.t, err)
	require.NoError(f.t, w.Close())
}

func TestFirstWriteAfterRestartWaitsBrieflyForAllReplicas(t *testing.T) {
	long.SkipIfSampling(t)
	for _, nameNodes := range []int{1, 3} {
		for _, c := range []struct{ blocks, returning int }{{0, 3}, {1, 3}, {5, 3}, {0, 2}, {5, 2}} {
			cfg := Config{NameNodes: nameNodes, Datanodes: 3, DefaultTimers: true}
			runRecoveryTest(t, fmt.Sprintf("%d NameNodes/%+v", nameNodes, c), cfg, func(s *recoveryFixture) {
				if c.blocks > 0 {
					s.putBlocks(s.client, "/old", c.blocks)
				}
				s.restartOnlyNameNodes()
				const delay = 4 * time.Second
				var starts sync.WaitGroup
				defer starts.Wait()
				for i, p := range s.DataNodes[:c.returning] {
					starts.Go(func() {
						time.Sleep(delay + time.Duration(i)*time.Second)
						s.startNodes(p)
					})
				}
				begun := time.Now()
				s.putBlocks(s.openClientWithoutRetries(), "/f", 1)
				require.Less(s.t, time.Since(begun)-delay, 5*time.Second)
				require.Len(s.t, s.listHolders(s.lastBlock().Block), c.returning)
				require.Equal(s.t, c.returning < 3, s.NameNode().DelaysRepairs())
			})
		}
	}
}

func TestReadWaitsForRunningDataNodesAfterRestart(t *testing.T) {
	runRecoveryTest(t, "", Config{Datanodes: 3, DefaultTimers: true}, func(s *recoveryFixture) {
		s.putBlocks(s.client, "/f", 5)
		s.killNodes(s.NameNodes...)
		time.Sleep(time.Minute)
		s.startNodes(s.NameNodes...)
		begun := time.Now()
		_, err := readFile(s.ctx, s.openClientWithoutRetries(), "/f")
		require.NoError(s.t, err)
		require.Less(s.t, time.Since(begun), 1500*time.Millisecond)
	})
}

func TestRestartedStandbyServesWithinSeconds(t *testing.T) {
	cfg := Config{NameNodes: 3, Datanodes: 3, DefaultTimers: true}
	runRecoveryTest(t, "", cfg, func(s *recoveryFixture) {
		s.putBlocks(s.client, "/old", 5)
		for i := range 6 { // each machine stops as soon as the previous one has started
			machine := []*Node{s.NameNodes[i%3], s.DataNodes[i%3]}
			s.killNodes(machine...)
			begun := time.Now()
			s.putBlocks(s.client, fmt.Sprint("/f", i), 1)
			require.Less(s.t, time.Since(begun), 5*time.Second)
			s.startNodes(machine...)
		}
	})
}

func TestCallsWaitOnlyBrieflyForDataNodesThatStayAway(t *testing.T) {
	runRecoveryTest(t, "", Config{Datanodes: 3, DefaultTimers: true}, func(s *recoveryFixture) {
		s.putBlocks(s.client, "/f", 5)
		s.restartOnlyNameNodes()
		c := s.openClientWithoutRetries()
		for _, wait := range []time.Duration{safemode.MaxCallWait, 0} {
			begun := time.Now()
			_, err := c.Stat(s.ctx, "/f")
			require.NoError(s.t, err)
			_, err = c.Delete(s.ctx, "/f", false)
			require.Equal(s.t, dfs.SafeMode, dfs.ErrorKind(err))
			require.Equal(s.t, wait, time.Since(begun).Round(time.Second))
			time.Sleep(time.Minute)
		}
	})
}

func TestClientWaitsOutExplicitExtension(t *testing.T) {
	const extension = 5 * time.Minute
	cfg := Config{Datanodes: 3, NameNode: func(c *namenode.Config) { c.SafeMode.Extension = extension }}
	runRecoveryTest(t, "", cfg, func(s *recoveryFixture) {
		s.putBlocks(s.client, "/old", 5)
		s.restartOnlyNameNodes()
		s.startNodes(s.DataNodes...)
		begun := time.Now()
		s.putBlocks(s.client, "/f", 1)
		require.Equal(s.t, extension, time.Since(begun).Round(10*time.Second))
	})
}

func TestRepairsWaitForLateDataNodeAfterRestart(t *testing.T) {
	long.SkipIfSampling(t)
	for _, nameNodes := range []int{1, 3} {
		for _, returns := range []bool{true, false} {
			var log bytes.Buffer
			cfg := Config{NameNodes: nameNodes, Datanodes: 5, DefaultTimers: true,
				Log: slog.New(slog.NewTextHandler(&log, nil))}
			runRecoveryTest(t, fmt.Sprint(nameNodes, " NameNodes/returns=", returns), cfg, func(s *recoveryFixture) {
				s.putFileOfEachScheme()
				s.restartOnlyNameNodes()
				s.startNodes(s.DataNodes[1:]...)
				time.Sleep(5 * time.Second)
				require.Empty(s.t, s.NameNode().SafeModeText())
				degraded := s.NameNode().BlockStats()
				require.Positive(s.t, degraded.Parity.Degraded)
				time.Sleep(20 * time.Second)
				later := s.NameNode().BlockStats()
				require.Equal(s.t, degraded.Blocks, later.Blocks)
				require.Equal(s.t, degraded.Stripes, later.Stripes)
				require.Equal(s.t, degraded.Parity.Degraded, later.Parity.Degraded)
				if returns {
					s.startNodes(s.DataNodes[0])
				}
				time.Sleep(2 * time.Minute)
				after := s.NameNode().BlockStats()
				require.Zero(s.t, after.Blocks.LowRedundancy+after.Parity.Degraded)
				require.Equal(s.t, returns, after.Blocks.Copied == 0)
				require.Equal(s.t, returns, after.Stripes.Rebuilds == 0)
			})
			require.NotContains(t, log.String(), "is missing")
			if returns {
				require.NotContains(t, log.String(), "repair started")
			}
		}
	}
}

// putFileOfEachScheme writes a replicated, an erasure-coded and a RAID-5 file.
func (f *recoveryFixture) putFileOfEachScheme() {
	admin := f.client.Admin()
	policy, err := admin.AddECPolicy(f.ctx, client.ECPolicy{Codec: dfs.CodecRS, Data: 2, Parity: 2, CellSize: CellSize})
	require.NoError(f.t, err)
	require.NoError(f.t, admin.EnableECPolicy(f.ctx, policy.Name))
	f.putBlocks(f.client, "/replicated", 8)
	require.NoError(f.t, f.client.Mkdirs(f.ctx, "/raid", client.MkdirsOptions{}))
	require.NoError(f.t, f.client.SetStoragePolicy(f.ctx, "/raid", "RAID5"))
	f.putBlocks(f.client, "/raid/f", 12)
	require.NoError(f.t, f.client.Mkdirs(f.ctx, "/ec", client.MkdirsOptions{}))
	require.NoError(f.t, f.client.SetECPolicy(f.ctx, "/ec", policy.Name))
	f.putBlocks(f.client, "/ec/f", 12)
	time.Sleep(2 * time.Minute)
}

// The DataNodes that start first were down since the copy was made, so they have no evidence.
func TestOutdatedNameDirectoryIsDetectedAfterRestart(t *testing.T) {
	long.SkipIfSampling(t)
	for _, nameNodes := range []int{1, 3} {
		for unaware := range 3 {
			cfg := Config{NameNodes: nameNodes, Datanodes: 3, DefaultTimers: true}
			runRecoveryTest(t, fmt.Sprint(nameNodes, " NameNodes/unaware=", unaware), cfg, func(s *recoveryFixture) {
				s.putBlocks(s.client, "/f", 1)
				block := s.lastBlock().Block
				time.Sleep(5 * time.Second)
				s.killNodes(s.DataNodes[:unaware]...)
				var copies []*vfs.Mem
				for _, p := range s.NameNodes {
					copies = append(copies, p.Disks[0].CloneCurrent())
				}
				s.putBlocks(s.client, "/new", 5)
				time.Sleep(5 * time.Second)
				s.killNodes(s.DataNodes[unaware:]...)
				s.killNodes(s.NameNodes...)
				for i, p := range s.NameNodes {
					p.Disks[0].setContents(copies[i])
				}
				s.startNodes(s.NameNodes...)
				if unaware > 0 {
					s.restartNodes(s.DataNodes[:unaware]...)
					_, err := s.NameNode().Delete(s.ctx, fsckCaller, "/f", false)
					require.Equal(s.t, unaware == 2, err == nil, "a minority does not end safe mode: %v", err)
					time.Sleep(15 * time.Second)
				}
				s.startNodes(s.DataNodes[unaware:]...)
				time.Sleep(50 * time.Millisecond)
				require.ErrorContains(s.t, s.client.Mkdirs(s.ctx, "/d", client.MkdirsOptions{}), "forceExit")
				time.Sleep(time.Minute)
				require.Contains(s.t, s.NameNode().SafeModeText(), "older copy")
				require.Len(s.t, s.listHolders(block), 3)
			})
		}
	}
}

// The DataNodes register before the election, and the lost edit has left no replica.
func TestLostEditIsDetectedBeforeRestartedLeaderServes(t *testing.T) {
	runRecoveryTest(t, "", Config{NameNodes: 3, Datanodes: 3, DefaultTimers: true}, func(s *recoveryFixture) {
		time.Sleep(5 * time.Second)
		var copies []*vfs.Mem
		for _, p := range s.NameNodes {
			copies = append(copies, p.Disks[0].CloneCurrent())
		}
		for i := range 20 {
			require.NoError(s.t, s.client.Mkdirs(s.ctx, fmt.Sprint("/lost", i), client.MkdirsOptions{}))
		}
		time.Sleep(5 * time.Second)
		s.killNodes(s.NameNodes...)
		partition := func(on bool) {
			for _, from := range s.NameNodes {
				for _, to := range s.NameNodes {
					s.Net.SetPartitioned(from.IP, to.IP, on && from != to)
				}
			}
		}
		partition(true)
		for i, p := range s.NameNodes {
			p.Disks[0].setContents(copies[i])
		}
		s.restartNodes(s.NameNodes...)
		partition(false)
		require.ErrorContains(s.t, s.client.Mkdirs(s.ctx, "/d", client.MkdirsOptions{}), "has lost committed edits")
	})
}

func TestStartOnOlderNameDirDoesNotFenceTheRealOne(t *testing.T) {
	long.SkipIfSampling(t)
	for _, nameNodes := range []int{1, 3} {
		cfg := Config{NameNodes: nameNodes, Datanodes: 3, DefaultTimers: true}
		runRecoveryTest(t, fmt.Sprint(nameNodes, " NameNodes"), cfg, func(s *recoveryFixture) {
			copyDisks := func() (copies []*vfs.Mem) {
				time.Sleep(5 * time.Second)
				for _, p := range s.NameNodes {
					copies = append(copies, p.Disks[0].CloneCurrent())
				}
				return copies
			}
			restartOn := func(copies []*vfs.Mem) {
				s.killNodes(s.NameNodes...)
				for i, p := range s.NameNodes {
					p.Disks[0].setContents(copies[i])
				}
				s.startNodes(s.NameNodes...)
				time.Sleep(20 * time.Second)
			}
			s.putBlocks(s.client, "/f", 1)
			older := copyDisks()
			s.putBlocks(s.client, "/new", 30) // more edits than an election adds entries
			newer := copyDisks()
			for range 2 { // each start raises the epoch
				restartOn(older)
				require.Contains(s.t, s.NameNode().SafeModeText(), "older copy")
				older = copyDisks()
			}
			restartOn(newer)
			require.Empty(s.t, s.NameNode().SafeModeText())
			s.putBlocks(s.client, "/after", 1)
		})
	}
}
