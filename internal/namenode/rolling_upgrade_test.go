package namenode

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/fsimage"
	"redoubt/internal/namenode/ha"
	"redoubt/internal/namenode/journal"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/namenode/safemode"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/feature"
	"redoubt/internal/test/faultfs"
	"redoubt/internal/test/long"
	"redoubt/internal/test/powercut"
	"redoubt/internal/wire/control"
	"redoubt/vfs"
)

func TestUpgradeAndSafeMode(t *testing.T) {
	tc, root := newTestCluster(t, 1), asUser("root")
	_, err := tc.PrepareUpgrade(ctx, asUser("bob"))
	require.True(t, dfs.Is(err, dfs.Permission), "%v", err)
	_, _, err = tc.FinalizeUpgrade(ctx, asUser("bob"))
	require.True(t, dfs.Is(err, dfs.Permission), "%v", err)

	_, err = tc.SetSafeMode(ctx, root, dfs.SafeModeEnter)
	require.NoError(t, err)
	start, err := tc.PrepareUpgrade(ctx, root)
	require.NoError(t, err)
	require.Empty(t, tc.SafeModeText())
	again, err := tc.PrepareUpgrade(ctx, root)
	require.NoError(t, err)
	require.Equal(t, start, again)

	_, err = tc.SetSafeMode(ctx, root, dfs.SafeModeEnter)
	require.NoError(t, err)
	_, _, err = tc.FinalizeUpgrade(ctx, root)
	require.ErrorContains(t, err, "Failed to finalize rolling upgrade. Name node is in safe mode.")
}

func TestOldSoftwareRefusesHigherLevel(t *testing.T) {
	tc := newTestCluster(t, 0, func(c *Config) { c.MaxFeatureLevel = feature.Base })
	_, err := tc.Register(ctx, &control.RegisterRequest{MaxLevel: feature.Base - 1})
	require.ErrorContains(t, err, "this DataNode supports only levels up to 4")
	old := tc.cfg
	tc.cfg.MaxFeatureLevel = feature.Latest
	tc.restart()
	_, err = tc.PrepareUpgrade(ctx, asUser("root"))
	require.NoError(t, err)
	_, _, err = tc.FinalizeUpgrade(ctx, asUser("root"))
	require.NoError(t, err)
	_, err = tc.Register(ctx, &control.RegisterRequest{MaxLevel: feature.Base})
	require.ErrorContains(t, err, "this DataNode supports only levels up to 5")

	levelInLog := tc.fs.CrashClone(vfs.Choice{})
	tc.stop() // saves the level in an image
	for _, old.FS = range []vfs.FS{levelInLog, tc.fs} {
		_, err = Start(ctx, old)
		require.ErrorContains(t, err, "this NameNode supports only levels up to 5")
		require.False(t, dfs.Is(err, dfs.Corrupt))
	}
}

// bareNamespace is a state machine without a NameNode, so it accepts edits at any feature level.
type bareNamespace struct{ *namespace.State }

func (m bareNamespace) Snapshot() journal.Snapshot {
	return &privateCheckpointView{m.NewCheckpointView(), m.State}
}

// writeOldNameDirs returns the configuration of a stopped NameNode whose only fsimage is at the
// given level, and whose edit log has the given steps of an upgrade.
func writeOldNameDirs(t *testing.T, level feature.Level, steps ...op.Upgrade) Config {
	tc := newTestCluster(t, 0)
	tc.stop()
	cfg := tc.cfg
	cfg.FS = vfs.NewMem()
	cluster, err := FormatAtLevel(cfg.FS, cfg.NameDirs, level)
	require.NoError(t, err)

	ns := bareNamespace{namespace.New(namespace.Options{})}
	j, err := journal.Open(ctx, journal.Options{
		FS: cfg.FS, Dirs: cfg.NameDirs, Machine: ns, Lock: new(sync.Mutex), NoFinalCheckpoint: true,
	})
	require.NoError(t, err)
	for _, step := range steps {
		_, txid, err := j.Propose(ctx, op.Encode(nil, &step))
		require.NoError(t, err)
		if step.Action == op.UpgradePrepare {
			view := ns.Snapshot()
			info := fsimage.Info{Cluster: cluster, TxID: txid, Digest: view.Digest()}
			require.NoError(t, cfg.rollbackImages().Save(info, view.Sections()))
			view.Release()
		}
	}
	require.NoError(t, j.Close())
	return cfg
}

func TestClusterBelowBaseLevelIsRefusedUnchanged(t *testing.T) {
	for level := feature.OldestReadable; level < feature.Base; level++ {
		cfg := writeOldNameDirs(t, level, op.Upgrade{Action: op.UpgradePrepare})
		readFiles := func() map[string][]byte {
			files := map[string][]byte{}
			for _, dir := range []string{cfg.NameDirs[0] + "/current/", cfg.NameDirs[0] + "/rollback/"} {
				entries, err := cfg.FS.ReadDir(dir)
				require.NoError(t, err)
				for _, e := range entries {
					files[dir+e.Name], err = vfs.ReadFile(cfg.FS, dir+e.Name, 4<<20)
					require.NoError(t, err)
				}
			}
			return files
		}

		before := readFiles()
		for _, cfg.RollBackUpgrade = range []bool{false, true} {
			_, err := Start(ctx, cfg)
			require.True(t, dfs.Is(err, dfs.IncorrectVersion), "%v", err)
			require.ErrorContains(t, err, "upgrade the cluster with release 0.6.0 first")
			require.Equal(t, before, readFiles())
		}
	}
}

func TestImageBelowBaseLevelIsLoadedIfTheLogRaisesTheLevel(t *testing.T) {
	for level := feature.OldestReadable; level < feature.Base; level++ {
		cfg := writeOldNameDirs(t, level,
			op.Upgrade{Action: op.UpgradePrepare},
			op.Upgrade{Action: op.UpgradeFinalize, Level: feature.Base})

		n, err := Start(ctx, cfg)
		require.NoError(t, err)
		require.Equal(t, feature.Base, n.FeatureLevel())
		require.NoError(t, n.Close())
	}
}

func TestImportIsNotRolledBackByNameNode(t *testing.T) {
	tc := newTestCluster(t, 0)
	_, err := tc.proposeUpgradeStep(ctx, op.Upgrade{Action: op.UpgradePrepareImport})
	require.NoError(t, err)
	tc.stop()
	tc.cfg.RollBackUpgrade = true
	_, err = Start(ctx, tc.cfg)
	require.ErrorContains(t, err, "start Hadoop")
}

// garbleNameDir overwrites every file that a NameNode has written since prepare.
func garbleNameDir(t *testing.T, fs vfs.FS, dir string) {
	garbleFiles(t, fs, dir+"/current", "")
}

func garbleFiles(t *testing.T, fs vfs.FS, dir, prefix string) {
	entries, err := fs.ReadDir(dir)
	require.NoError(t, err)
	for _, e := range entries {
		if !strings.HasPrefix(e.Name, prefix) {
			continue
		}
		require.NoError(t, fs.Publish(dir+"/"+e.Name, func(w io.Writer) error {
			_, err := io.WriteString(w, "garbage")
			return err
		}))
	}
}

func TestCorruptRollbackImageAdvisesAStartWithoutTheOption(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tc, root := newTestCluster(t, 0), asUser("root")
		_, err := tc.PrepareUpgrade(ctx, root)
		require.NoError(t, err)
		tc.stop()
		garbleFiles(t, tc.fs, tc.cfg.NameDirs[0]+"/rollback", "fsimage_")

		tc.cfg.RollBackUpgrade = true
		_, err = Start(ctx, tc.cfg)
		require.ErrorContains(t, err, "Without the rollback option")
		require.False(t, journal.NeedsRepair(err))

		tc.cfg.RollBackUpgrade = false
		n, err := Start(ctx, tc.cfg)
		require.NoError(t, err)
		require.NoError(t, n.Close())
	})
}

// The process dies at each step of prepare in turn, which leaves its last writes unsynced. Once the
// command has been repeated, the rollback image must survive a power failure.
func TestRepeatedPrepareMakesRollbackImageDurable(t *testing.T) {
	for step, isInterrupted := 0, true; isInterrupted; step++ {
		synctest.Test(t, func(t *testing.T) {
			var faults *faultfs.FS
			tc := newTestCluster(t, 0, func(cfg *Config) {
				faults = faultfs.New(cfg.FS)
				cfg.FS = faults
			})

			faults.SetHook(faultfs.FailAt(faults.OpCount()+step, true))
			_, err := tc.PrepareUpgrade(ctx, asUser("root"))
			isInterrupted = err != nil
			_ = tc.Close() // its disk accepts no more writes

			faults.SetHook(nil)
			tc.start()
			_, err = tc.PrepareUpgrade(ctx, asUser("root"))
			require.NoError(t, err)

			images := journal.RollbackImages{FS: tc.fs.CrashClone(vfs.Choice{}), Dirs: tc.cfg.NameDirs}
			require.True(t, images.Inspect().HasImage, "killed at step %d", step)
		})
	}
}

// Neither unreadable files nor a truncate that never finishes can block a rollback.
func TestUpgradeRollbackNeedsOnlyItsImage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tc, root := newTestCluster(t, 3), asUser("root")
		tc.writeFile("/f", 1000)
		_, err := tc.Truncate(ctx, root, "/f", 10, "holder")
		require.NoError(t, err)
		_, err = tc.PrepareUpgrade(ctx, root)
		require.NoError(t, err)
		tc.mkdir("root", "/later", 0o755)
		lastTxID, next := tc.LastTxID(), tc.NamespaceCounts().NextBlock
		tc.stop()
		garbleNameDir(t, tc.fs, tc.cfg.NameDirs[0])

		tc.cfg.RollBackUpgrade = true
		n, err := Start(ctx, tc.cfg)
		require.NoError(t, err)
		defer n.Close()
		require.Zero(t, n.UpgradeState())
		later, _ := n.FileInfo(root, "/later", true)
		require.Nil(t, later)
		require.Greater(t, n.LastTxID(), lastTxID)
		require.Greater(t, n.NamespaceCounts().NextBlock, next)
		_, err = n.SetSafeMode(ctx, root, dfs.SafeModeLeave)
		require.NoError(t, err)
		deleted, err := n.Delete(ctx, root, "/f", false)
		require.NoError(t, err)
		require.True(t, deleted)
	})
}

// A backup of "current" is restored next to the marker of an upgrade that it predates.
func TestUpgradeAfterRestoreCanBeRolledBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tc := newTestCluster(t, 0)
		require.NoError(t, tc.cfg.rollbackImages().End(tc.LastTxID()+1))
		_, err := tc.PrepareUpgrade(ctx, asUser("root"))
		require.NoError(t, err)
		tc.mkdir("root", "/discarded", 0o755)
		tc.stop()
		tc.cfg.RollBackUpgrade = true
		tc.start()
		require.False(t, tc.exists("/discarded"))
	})
}

func TestNameDirFromBeforeUpgradeRollbackIsOutdated(t *testing.T) {
	for _, restarts := range []int{0, 100} { // enough for the first epochs to be forgotten
		synctest.Test(t, func(t *testing.T) {
			tc := newTestCluster(t, 0, func(cfg *Config) { cfg.NameDirs = []string{"/a", "/b"} })
			for range restarts {
				tc.stop()
				tc.start()
			}
			_, err := tc.PrepareUpgrade(ctx, asUser("root"))
			require.NoError(t, err)
			tc.mkdir("root", "/discarded", 0o755)
			tc.stop()
			require.NoError(t, tc.fs.Rename("/b", "/unplugged"))

			tc.cfg.NameDirs, tc.cfg.RollBackUpgrade = []string{"/a"}, true
			tc.start()
			tc.mkdir("root", "/kept", 0o755)
			tc.stop()

			require.NoError(t, tc.fs.Rename("/unplugged", "/b"))
			tc.cfg.NameDirs, tc.cfg.RollBackUpgrade = []string{"/a", "/b"}, false
			tc.start()
			require.True(t, tc.exists("/kept"))
			require.False(t, tc.exists("/discarded"))
		})
	}
}

// The NameNode stops when only its first directory records the end of the rollback. The next start
// must tell the second one, which would otherwise repeat the rollback once the first is lost.
func TestEveryNameDirLearnsThatRollbackHasEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tc := newTestCluster(t, 0, func(cfg *Config) { cfg.NameDirs = []string{"/a", "/b"} })
		_, err := tc.PrepareUpgrade(ctx, asUser("root"))
		require.NoError(t, err)
		tc.stop()
		faults, cfg := faultfs.New(tc.fs), tc.cfg.WithDefaults()
		faults.SetHook(func(op faultfs.Op) (fault faultfs.Fault) {
			if strings.HasPrefix(op.Name, "/b/rollback/") && (strings.Contains(op.Name, "ended") || op.Kind == faultfs.Remove) {
				fault.Err = syscall.EIO
			}
			return fault
		})
		cfg.FS = faults
		require.NoError(t, RollBackAlone(&cfg))
		require.True(t, journal.RollbackImages{FS: tc.fs, Dirs: []string{"/b"}}.Inspect().Decided)
		tc.start()
		tc.mkdir("root", "/kept", 0o755)
		tc.stop()
		tc.cfg.NameDirs = []string{"/b"}
		tc.start()
		require.True(t, tc.exists("/kept"))
	})
}

func TestUpgradeRollbackNeedsOnlyItsImagesInRaftGroup(t *testing.T) {
	runHATest(t, 0, func(tc *testCluster) {
		group := tc.haCluster
		require.True(tc.t, group.tryUpgradeStep("prepare"))
		tc.mkdir("root", "/later", 0o755)
		group.stopPeers()
		for _, peer := range group.peers {
			garbleNameDir(t, peer.fs, group.peerConfig(peer).NameDirs[0])
		}
		require.True(tc.t, group.tryUpgradeStep("rollback"))
		group.waitForLeader()
		require.False(tc.t, tc.exists("/later"))
	})
}

func TestPeerWithCorruptRollbackImageFollowsTheOthers(t *testing.T) {
	runHATest(t, 0, func(tc *testCluster) {
		group := tc.haCluster
		require.True(tc.t, group.tryUpgradeStep("prepare"))
		tc.mkdir("root", "/later", 0o755)
		group.stopPeers()
		victim := group.peers[0]
		garbleFiles(t, victim.fs, group.peerConfig(victim).NameDirs[0]+"/rollback", "fsimage_")
		require.True(tc.t, group.tryUpgradeStep("rollback"))
		require.NotNil(tc.t, victim.nn, "a peer with a corrupt rollback image must still start")
		group.waitForLeader()
		require.False(tc.t, tc.exists("/later"))
	})
}

// A peer discards an image that it has begun to load, and must not mistake what is left for the
// namespace of an old release.
func TestPeerReplacesItsOnlyImageWhereverThatIsCorrupt(t *testing.T) {
	runHATest(t, 0, func(tc *testCluster) {
		group := tc.haCluster
		tc.mkdir("root", "/dir", 0o755)
		victim := group.peers[slices.IndexFunc(group.peers, func(p *haPeer) bool { return p.nn != tc.NameNode })]
		dir := group.peerConfig(victim).NameDirs[0] + "/current"

		for offset, size := 0, 1; offset < size; offset += long.CaseCount(23, 1) {
			require.NoError(t, victim.nn.Close())
			images, err := fsimage.ListImages(victim.fs, dir)
			require.NoError(t, err)
			for _, older := range images[1:] {
				require.NoError(t, victim.fs.Remove(dir+"/"+older.Name))
			}

			name := dir + "/" + images[0].Name
			image, err := vfs.ReadFile(victim.fs, name, 1<<20)
			require.NoError(t, err)
			size = len(image)
			image[min(offset, size-1)] ^= 1
			require.NoError(t, victim.fs.Publish(name, func(w io.Writer) error {
				_, err := w.Write(image)
				return err
			}))

			victim.nn, err = Start(ctx, group.peerConfig(victim))
			require.NoError(t, err, "offset %d", offset)
			require.Eventually(t, func() bool {
				return victim.nn.NamespaceCounts().Directories == tc.NamespaceCounts().Directories
			}, time.Minute, 100*time.Millisecond, "offset %d", offset)
		}
	})
}

// replacePeer gives a running peer a new disk. It then receives an image from after prepare.
func (c *haTestCluster) replacePeer(peer *haPeer) {
	tc := c.r
	for range 3 {
		tc.mkdir("root", fmt.Sprint("/dir", tc.LastTxID()), 0o755)
		_, err := tc.RaftNode().Checkpoint(ctx)
		require.NoError(tc.t, err)
	}
	require.NoError(tc.t, peer.nn.Close())
	peer.fs = vfs.NewMem()
	cfg := c.peerConfig(peer)
	_, err := ha.Bootstrap(ctx, cfg.FS, cfg.NameDirs, nil, *cfg.Group)
	require.NoError(tc.t, err)
	c.startPeer(peer)
	c.waitForAllPeersToVote()
}

func (c *haTestCluster) waitForAllPeersToVote() {
	c.r.t.Helper()
	isAbsent := func(m ha.Member) bool { return m.Err != nil }
	require.Eventually(c.r.t, func() bool {
		return !slices.ContainsFunc(c.r.QueryOtherPeers(ctx), isAbsent) && allPeersAreVoters(c.r.NameNode)
	}, time.Minute, 100*time.Millisecond)
}

// startWithOption starts the peers at once with the rollback option. It stops those that are still
// waiting after ten seconds, and returns how many have started.
func (c *haTestCluster) startWithOption(peers ...*haPeer) (started int) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	var starts sync.WaitGroup
	for _, peer := range peers {
		cfg := c.peerConfig(peer)
		cfg.RollBackUpgrade = true
		starts.Go(func() { peer.nn, _ = Start(ctx, cfg) })
	}
	starts.Wait()
	for _, peer := range peers {
		if peer.nn != nil {
			started++
		}
	}
	return started
}

// runRollbackTest runs test on a Raft group that has created /later during an upgrade.
func runRollbackTest(t *testing.T, test func(tc *testCluster, group *haTestCluster)) {
	runHATest(t, 0, func(tc *testCluster) {
		require.True(tc.t, tc.haCluster.tryUpgradeStep("prepare"))
		tc.mkdir("root", "/later", 0o755)
		test(tc, tc.haCluster)
	})
}

func (c *haTestCluster) inspectRollbackFiles(peer *haPeer) journal.RollbackStatus {
	cfg := c.peerConfig(peer)
	return cfg.rollbackImages().Inspect()
}

// Peers without an image vote for one that has it, instead of continuing in the old group.
func TestPeersReplacedDuringUpgradeJoinRollback(t *testing.T) {
	runRollbackTest(t, func(tc *testCluster, group *haTestCluster) {
		require.Empty(tc.t, control.RaftGroupProblems(tc.QueryPeers(ctx)))
		group.replacePeer(group.peers[1])
		group.replacePeer(group.peers[2])
		require.ElementsMatch(tc.t, []string{"NameNode nn2 has no rollback image", "NameNode nn3 has no rollback image"},
			control.RaftGroupWarnings(tc.QueryPeers(ctx)))
		group.stopPeers()
		require.Zero(tc.t, group.startWithOption(group.peers[1:]...))
		cfg := group.peerConfig(group.peers[1]).WithDefaults()
		require.ErrorContains(tc.t, RollBackAlone(&cfg), "has no rollback image")

		require.Equal(tc.t, 3, group.startWithOption(group.peers...))
		group.waitForLeader()
		group.waitForAllPeersToVote()
		require.False(tc.t, tc.exists("/later"))
		require.Empty(tc.t, control.RaftGroupProblems(tc.QueryPeers(ctx)))
	})
}

// A NameNode that was down at finalize still has its rollback image.
func TestStaleRollbackImageDoesNotUndoFinalize(t *testing.T) {
	runRollbackTest(t, func(tc *testCluster, group *haTestCluster) {
		require.NoError(tc.t, group.peers[1].nn.TransitionToActive(ctx))
		group.waitForLeader()
		require.NoError(tc.t, group.peers[0].nn.Close())
		require.True(tc.t, group.tryUpgradeStep("finalize"))
		time.Sleep(3 * tickInterval)
		group.stopPeers()

		require.Zero(tc.t, group.startWithOption(group.peers[0]))
		require.Equal(tc.t, 2, group.startWithOption(group.peers[:2]...))
		group.waitForLeader()
		require.True(tc.t, tc.exists("/later"))
		require.Zero(tc.t, tc.UpgradeState())
	})
}

// Any two peers can roll back. The third founds no second group, and joins when it meets theirs.
func TestRollbackOptionOnEveryPeerFoundsOneGroup(t *testing.T) {
	for absent := range 3 {
		runRollbackTest(t, func(tc *testCluster, group *haTestCluster) {
			group.stopPeers()
			var oldStates []string
			readHardState := func(p *haPeer) string { return journal.PeekHardState(p.fs, tc.cfg.NameDirs, nil) }
			for _, peer := range group.peers {
				oldStates = append(oldStates, readHardState(peer))
			}
			late, pair := group.peers[absent], slices.Delete(slices.Clone(group.peers), absent, absent+1)
			require.Zero(tc.t, group.startWithOption(late))
			require.Equal(tc.t, 2, group.startWithOption(pair...))
			group.waitForLeader()
			tc.mkdir("root", "/acknowledged", 0o755)
			group.stopPeers()
			require.Zero(tc.t, group.startWithOption(late))

			require.Equal(tc.t, 3, group.startWithOption(group.peers...))
			group.waitForLeader()
			group.waitForAllPeersToVote()
			require.True(tc.t, tc.exists("/acknowledged"))
			require.False(tc.t, tc.exists("/later"))
			for i, peer := range group.peers {
				serverID, _, _ := strings.Cut(readHardState(peer), "\n")
				require.NotContains(tc.t, oldStates[i], serverID)
				require.Zero(tc.t, group.inspectRollbackFiles(peer).Upgrade)
			}
		})
	}
}

// nn1 is elected, acknowledges an edit, and fails before nn2 has joined it. Whether they have the
// option or not, nn2 and nn3 must neither found a second group nor continue the old one.
func TestRollbackVoteIsBinding(t *testing.T) {
	runRollbackTest(t, func(tc *testCluster, group *haTestCluster) {
		group.stopPeers()
		founder, voter, third := group.peers[0], group.peers[1], group.peers[2]
		var disk *vfs.Mem
		cfg := group.peerConfig(voter)
		cfg.RollBackUpgrade = true
		voting, stop := context.WithCancel(ctx)
		cfg.Group.OnWait = func(reason string) {
			if strings.Contains(reason, "has voted") {
				disk = voter.fs.CrashClone(vfs.Choice{})
			}
		}
		go func() {
			if n, err := Start(voting, cfg); err == nil {
				_ = n.Close()
			}
		}()
		require.Equal(tc.t, 1, group.startWithOption(founder))
		stop()
		synctest.Wait()
		voter.fs = disk
		group.waitForLeader()
		tc.mkdir("root", "/acknowledged", 0o755)
		group.stopPeers()

		waiting, stop := context.WithTimeout(ctx, 10*time.Second)
		defer stop()
		_, err := Start(waiting, group.peerConfig(voter))
		require.ErrorIs(tc.t, err, context.DeadlineExceeded)
		require.Zero(tc.t, group.startWithOption(voter, third))
		for _, peer := range group.peers {
			group.startPeer(peer)
		}
		group.waitForLeader()
		group.waitForAllPeersToVote()
		require.True(tc.t, tc.exists("/acknowledged"))
	})
}

// A peer without the option, such as a JournalNode, is told to join the new group.
func TestPeerThatMissesRollbackIsStopped(t *testing.T) {
	runRollbackTest(t, func(tc *testCluster, group *haTestCluster) {
		group.stopPeers()
		unaware := group.peers[2]
		group.startPeer(unaware)
		garbleFiles(t, group.peers[0].fs, tc.cfg.NameDirs[0]+"/current", "vote")
		require.Equal(tc.t, 2, group.startWithOption(group.peers[:2]...))
		require.Eventually(tc.t, func() bool { return unaware.nn.Err() != nil }, time.Minute, time.Second)
		require.ErrorIs(tc.t, unaware.nn.Err(), ha.ErrGroupReplaced)
		_ = unaware.nn.Close()
		unaware.nn = nil
		_, err := Start(ctx, group.peerConfig(unaware))
		require.ErrorIs(tc.t, err, ha.ErrGroupReplaced)
		group.waitForLeader()
		require.False(tc.t, tc.exists("/later"))
	})
}

// As in HDFS, one NameNode has the option, and another one runs bootstrapStandby. Then the founder
// is lost before the other has received its state.
func TestRollbackWithBootstrapStandbyAndAlone(t *testing.T) {
	runRollbackTest(t, func(tc *testCluster, group *haTestCluster) {
		group.stopPeers()
		cfg := group.peerConfig(group.peers[0]).WithDefaults()
		joined, err := JoinRollback(ctx, &cfg)
		require.True(tc.t, !joined && err == nil, "no peer is waiting")
		var founder sync.WaitGroup
		founder.Go(func() { group.startWithOption(group.peers[2]) })
		time.Sleep(time.Second)
		joined, err = JoinRollback(ctx, &cfg)
		require.True(tc.t, joined && err == nil, "%v", err)
		founder.Wait()
		group.stopPeers()

		group.startPeer(group.peers[0]) // it has joined, so it does not wait for a founder
		group.stopPeers()
		require.NoError(tc.t, RollBackAlone(&cfg))
		group.startPeer(group.peers[0])
		group.waitForLeader()
		require.False(tc.t, tc.exists("/later"))
		require.Zero(tc.t, tc.UpgradeState())
	})
}

// The option stays in the start scripts, and all NameNodes restart during the next upgrade.
func TestForgottenRollbackOptionUndoesNoLaterUpgrade(t *testing.T) {
	t.Run("HA", func(t *testing.T) {
		runRollbackTest(t, func(tc *testCluster, group *haTestCluster) {
			require.True(tc.t, group.tryUpgradeStep("rollback"))
			group.waitForLeader()
			group.waitForAllPeersToVote()
			require.True(tc.t, group.tryUpgradeStep("prepare"))
			tc.mkdir("root", "/acknowledged", 0o755)
			require.True(tc.t, group.tryUpgradeStep("rollback"))
			group.waitForLeader()
			require.True(tc.t, tc.exists("/acknowledged"))
		})
	})
	synctest.Test(t, func(t *testing.T) {
		tc := newTestCluster(t, 0, func(cfg *Config) { cfg.RollBackUpgrade = true })
		restart := func(hasOption, isTool bool) {
			tc.stop()
			tc.cfg.RollBackUpgrade, tc.cfg.Durable.Offline = hasOption, isTool
			tc.start()
		}
		_, err := tc.PrepareUpgrade(ctx, asUser("root"))
		require.NoError(t, err)
		tc.mkdir("root", "/acknowledged", 0o755)
		restart(true, false)
		restart(false, true)
		restart(true, false)
		require.True(t, tc.exists("/acknowledged"))
		restart(false, false)
		restart(true, false)
		require.False(t, tc.exists("/acknowledged"))
	})
}

// upgradeOutcome is what a NameNode shows after a step of an upgrade.
type upgradeOutcome struct {
	upgrading, changed bool
	level              feature.Level
}

// runNameNodeOnce starts a NameNode, calls action, and stops the NameNode.
func runNameNodeOnce(fs vfs.FS, rollBack bool, action func(*NameNode) error) error {
	n, err := Start(ctx, Config{FS: fs, NameDirs: []string{"/name"}, Superuser: "root",
		Groups: groupsForTests, SafeMode: safemode.Config{Extension: -1},
		Durable: DurableConfig{FillChunk: -1}, RollBackUpgrade: rollBack})
	if err != nil {
		return err
	}
	return errors.Join(action(n), n.Close())
}

// The power fails at every I/O of each step. The state must be the old one or the new one, and the
// new one if the step was acknowledged or is repeated.
func TestUpgradeStepsSurviveCrashes(t *testing.T) {
	root := asUser("root")
	nothing := func(*NameNode) error { return nil }
	prepare := func(n *NameNode) error {
		_, err := n.PrepareUpgrade(ctx, root)
		return err
	}
	finalize := func(n *NameNode) error {
		_, _, err := n.FinalizeUpgrade(ctx, root)
		return err
	}
	prepareAndChange := func(n *NameNode) error {
		if err := prepare(n); err != nil {
			return err
		}
		_, err := n.Mkdirs(ctx, root, &protocol.MkdirsRequest{Path: "/later", Mode: 0o755})
		return err
	}
	expect := func(allowed ...upgradeOutcome) func(*NameNode) error {
		return func(n *NameNode) error {
			later, _ := n.FileInfo(root, "/later", true)
			got := upgradeOutcome{n.UpgradeState().InProgress(), later != nil, n.FeatureLevel()}
			if !slices.Contains(allowed, got) {
				return fmt.Errorf("the state is %+v, want one of %+v", got, allowed)
			}
			return n.CheckInvariants()
		}
	}
	initial, during := upgradeOutcome{level: feature.Base}, upgradeOutcome{true, true, feature.Base}
	for _, step := range []struct {
		name          string
		setup, action func(*NameNode) error
		before, after upgradeOutcome
	}{
		{"prepare", nothing, prepare, initial, upgradeOutcome{true, false, feature.Base}},
		{"restart", prepareAndChange, nothing, during, during},
		{"finalize", prepareAndChange, finalize, during, upgradeOutcome{false, true, feature.Latest}},
		{"rollback", prepareAndChange, nothing, during, initial},
	} {
		rollBack := step.name == "rollback"
		newScenario := func() powercut.Scenario {
			allowed := []upgradeOutcome{step.before, step.after}
			return powercut.Scenario{
				Setup: func(fs vfs.FS) error {
					_, err := FormatAtLevel(fs, []string{"/name"}, feature.Base)
					return errors.Join(err, runNameNodeOnce(fs, false, step.setup))
				},
				Run: func(fs vfs.FS) error {
					err := runNameNodeOnce(fs, rollBack, func(n *NameNode) error {
						err := step.action(n)
						if err == nil {
							allowed = allowed[1:]
						}
						return err
					})
					if _, diskErr := fs.Stat("/name"); diskErr != nil {
						return diskErr // the power has failed, which explains any error
					}
					return err
				},
				Check: func(fs vfs.FS) error {
					err := runNameNodeOnce(fs, false, expect(allowed...))
					return errors.Join(err, runNameNodeOnce(fs, rollBack, func(n *NameNode) error {
						return errors.Join(step.action(n), expect(step.after)(n))
					}))
				},
			}
		}
		t.Run(step.name, func(t *testing.T) { powercut.ForEachCrashPoint(t, newScenario) })
	}
}

// A rolling restart with the option rolls nothing back, and neither does a later power failure.
func TestRollbackIsRefusedWhileANameNodeIsActive(t *testing.T) {
	runRollbackTest(t, func(tc *testCluster, group *haTestCluster) {
		for _, peer := range group.peers {
			require.NoError(tc.t, peer.nn.Close())
			group.waitForLeader()
			require.Equal(tc.t, 1, group.startWithOption(peer))
			time.Sleep(3 * tickInterval)
		}
		require.True(tc.t, group.tryUpgradeStep("rollback"))
		group.waitForLeader()
		require.True(tc.t, tc.exists("/later"))
	})
}

// The power fails at every I/O of each step, on the first leader, on a follower or on all NameNodes.
// Afterwards they must agree on the old state or the new one, and on the new one if the step was
// acknowledged or is repeated.
func TestUpgradeStepsSurviveCrashesInRaftGroup(t *testing.T) {
	for _, step := range []string{"prepare", "finalize", "rollback"} {
		stride := long.CaseCountForConcurrencyTests(9, 1)
		if step == "rollback" && !long.Enabled() {
			stride *= 5 // most of its I/O is that of any start
		}
		for _, victims := range [][]int{{0}, {2}, {0, 1, 2}} {
			t.Run(fmt.Sprint(step, " ", victims), func(t *testing.T) {
				for point, crashed := 0, true; crashed && !t.Failed(); point += stride {
					runHATest(t, 0, func(tc *testCluster) {
						crashed = tc.haCluster.crashDuringUpgradeStep(step, victims, point)
						require.True(tc.t, crashed || point > 0, "the step does no I/O")
					})
				}
			})
		}
	}
}

// crashDuringUpgradeStep stops the disks of the listed peers after the given number of I/Os, and
// checks the state after a restart. It reports whether a disk has stopped.
func (c *haTestCluster) crashDuringUpgradeStep(step string, victims []int, point int) (crashed bool) {
	tc := c.r
	before, after := upgradeOutcome{}, upgradeOutcome{upgrading: true}
	if step != "prepare" {
		require.True(tc.t, c.tryUpgradeStep("prepare"))
		tc.mkdir("root", "/later", 0o755)
		before = upgradeOutcome{upgrading: true, changed: true}
		after = upgradeOutcome{changed: step == "finalize"}
	}
	requireState := func(allowed ...upgradeOutcome) {
		c.waitForLeader()
		c.waitForFollowers()
		got := upgradeOutcome{upgrading: tc.UpgradeState().InProgress(), changed: tc.exists("/later")}
		require.Contains(tc.t, allowed, got, "crash point %d", point)
		for _, peer := range c.peers {
			require.Equal(tc.t, tc.UpgradeState(), peer.nn.UpgradeState())
			require.NoError(tc.t, peer.nn.CheckInvariants())
		}
	}
	requireState(before)
	if step == "rollback" {
		c.stopPeers()
	}
	for _, i := range victims {
		c.peers[i].fs.StopAfter(c.peers[i].fs.Steps() + point)
	}
	if c.tryUpgradeStep(step) {
		before = after
	}
	synctest.Wait()
	for _, i := range victims {
		peer := c.peers[i]
		crashed = crashed || peer.fs.Stopped()
		peer.fs.StopAfter(peer.fs.Steps())
		choices := peer.fs.Choices(4, uint64(point))
		peer.fs = peer.fs.CrashClone(choices[(point+i)%len(choices)])
	}
	c.stopPeers()
	if step == "rollback" { // the operator repeats it
		require.Equal(tc.t, len(c.peers), c.startWithOption(c.peers...), "crash point %d", point)
		requireState(after)
		return crashed
	}
	for _, peer := range c.peers {
		c.startPeer(peer)
	}
	requireState(before, after)
	require.True(tc.t, c.tryUpgradeStep(step))
	requireState(after)
	return crashed
}

// tryUpgradeStep reports whether the operator sees the step succeed.
func (c *haTestCluster) tryUpgradeStep(step string) bool {
	switch step {
	case "prepare":
		_, err := c.r.PrepareUpgrade(ctx, asUser("root"))
		return err == nil
	case "finalize":
		_, _, err := c.r.FinalizeUpgrade(ctx, asUser("root"))
		return err == nil
	}
	c.stopPeers()
	c.startWithOption(c.peers...) // a start fails if the disk has stopped
	isActive := func(peer *haPeer) bool { return peer.nn != nil && peer.nn.CheckActive() == nil }
	for range 100 {
		if slices.ContainsFunc(c.peers, isActive) {
			return true
		}
		time.Sleep(100 * time.Millisecond)
	}
	return false
}

func (c *haTestCluster) stopPeers() {
	for _, peer := range c.peers {
		if peer.nn != nil {
			_ = peer.nn.Close() // fails if the disk has stopped
			peer.nn = nil
		}
	}
}
