package namenode

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/ha"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/namenode/safemode"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/feature"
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
	require.ErrorContains(t, err, "this DataNode supports only levels up to 2")
	old := tc.cfg
	tc.cfg.MaxFeatureLevel = feature.Latest
	tc.restart()
	_, err = tc.PrepareUpgrade(ctx, asUser("root"))
	require.NoError(t, err)
	_, _, err = tc.FinalizeUpgrade(ctx, asUser("root"))
	require.NoError(t, err)
	_, err = tc.Register(ctx, &control.RegisterRequest{MaxLevel: feature.Base})
	require.ErrorContains(t, err, "this DataNode supports only levels up to 3")

	levelInLog := tc.fs.CrashClone(vfs.Choice{})
	tc.stop() // saves the level in an image
	for _, old.FS = range []vfs.FS{levelInLog, tc.fs} {
		_, err = Start(ctx, old)
		require.ErrorContains(t, err, "this NameNode supports only levels up to 3")
		require.False(t, dfs.Is(err, dfs.Corrupt))
	}
}

func TestNamespaceAtUnsupportedLevelIsRefusedUnchanged(t *testing.T) {
	tc := newTestCluster(t, 0)
	tc.stop()
	cfg := tc.cfg
	cfg.FS = vfs.NewMem()
	_, err := FormatAtLevel(cfg.FS, cfg.NameDirs, feature.Base-1)
	require.NoError(t, err)
	readFiles := func() map[string][]byte {
		dir, files := cfg.NameDirs[0]+"/current/", map[string][]byte{}
		entries, err := cfg.FS.ReadDir(dir)
		require.NoError(t, err)
		for _, e := range entries {
			files[e.Name], err = vfs.ReadFile(cfg.FS, dir+e.Name, 1<<20)
			require.NoError(t, err)
		}
		return files
	}
	before := readFiles()
	_, err = Start(ctx, cfg)
	require.True(t, dfs.Is(err, dfs.IncorrectVersion), "%v", err)
	require.ErrorContains(t, err, "commit 44068d71")
	require.Equal(t, before, readFiles())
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
		require.NotNil(tc.t, victim.nn, "it must start")
		group.waitForLeader()
		require.False(tc.t, tc.exists("/later"))
	})
}

// A rollback restores the membership from before the upgrade, and with it the former server IDs of
// the peers that were replaced meanwhile. Such a peer has a rollback image only if it has replayed
// the start of the upgrade from the log.
func TestPeersReplacedDuringUpgradeVoteAfterRollback(t *testing.T) {
	for _, checkpoints := range []int{0, 3} {
		runHATest(t, 0, func(tc *testCluster) {
			group := tc.haCluster
			require.True(tc.t, group.tryUpgradeStep("prepare"))
			for i := range checkpoints {
				tc.mkdir("root", fmt.Sprint("/dir", i), 0o755)
				_, err := tc.RaftNode().Checkpoint(ctx)
				require.NoError(tc.t, err)
			}
			tc.mkdir("root", "/later", 0o755)
			for _, peer := range group.peers[1:] {
				require.NoError(tc.t, peer.nn.Close())
				peer.fs = vfs.NewMem()
				cfg := group.peerConfig(peer)
				_, err := ha.Bootstrap(ctx, cfg.FS, cfg.NameDirs, nil, *cfg.Group)
				require.NoError(tc.t, err)
				group.startPeer(peer)
				hasRejoined := func() bool {
					isAbsent := func(m ha.Member) bool { return m.Err != nil }
					return !slices.ContainsFunc(tc.QueryOtherPeers(ctx), isAbsent) && allPeersAreVoters(tc.NameNode)
				}
				require.Eventually(tc.t, hasRejoined, time.Minute, 100*time.Millisecond)
			}
			require.True(tc.t, group.tryUpgradeStep("rollback"))
			isRolledBack := func() bool {
				return !slices.ContainsFunc(group.peers, func(p *haPeer) bool { return p.nn.UpgradeState().InProgress() })
			}
			require.Eventually(tc.t, isRolledBack, time.Minute, 100*time.Millisecond)
			group.waitForLeader()
			require.False(tc.t, tc.exists("/later"))
		})
	}
}

// A NameNode that was down at finalize still has its rollback image.
func TestStaleRollbackImageDoesNotUndoFinalize(t *testing.T) {
	long.SkipIfSampling(t)
	runHATest(t, 0, func(tc *testCluster) {
		group := tc.haCluster
		require.True(tc.t, group.tryUpgradeStep("prepare"))
		tc.mkdir("root", "/later", 0o755)
		stale := group.peers[slices.IndexFunc(group.peers, func(p *haPeer) bool { return p.nn != tc.NameNode })]
		require.NoError(tc.t, stale.nn.Close())
		require.True(tc.t, group.tryUpgradeStep("finalize"))
		time.Sleep(3 * tickInterval)
		group.stopPeers()

		tc.cfg.RollBackUpgrade = true
		group.startPeer(stale)
		for _, peer := range group.peers {
			if peer != stale {
				group.startPeer(peer)
			}
		}
		time.Sleep(time.Minute)
		group.waitForLeader()
		require.True(tc.t, tc.exists("/later"))
		require.Error(tc.t, stale.nn.CheckActive())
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

// One NameNode's rollback takes the others with it, but only in a stopped cluster.
func TestUpgradeRollbackInRaftGroup(t *testing.T) {
	for requester := range 3 {
		runHATest(t, 0, func(tc *testCluster) {
			group := tc.haCluster
			start := func(peer *haPeer, rollBack bool) {
				tc.cfg.RollBackUpgrade = rollBack
				group.startPeer(peer)
			}
			_, err := tc.PrepareUpgrade(ctx, asUser("root"))
			require.NoError(tc.t, err)
			tc.mkdir("root", "/later", 0o755)

			standby := group.peers[slices.IndexFunc(group.peers, func(p *haPeer) bool { return p.nn != tc.NameNode })]
			require.NoError(tc.t, standby.nn.Close())
			start(standby, true)
			time.Sleep(3 * tickInterval)
			require.NoError(tc.t, standby.nn.TransitionToActive(ctx))
			require.True(tc.t, standby.nn.UpgradeState().InProgress())

			group.close()
			for i := range 3 {
				start(group.peers[(requester+i)%3], i == 0)
			}
			group.waitForLeader()
			group.waitForFollowers()
			require.False(tc.t, tc.exists("/later"))
			for _, peer := range group.peers {
				require.Zero(tc.t, peer.nn.UpgradeState())
			}
		})
	}
}

// The power fails at every I/O of each step, on the first leader or on all NameNodes. Afterwards
// they must agree on the old state or the new one, and on the new one if the step was acknowledged
// or is repeated.
func TestUpgradeStepsSurviveCrashesInRaftGroup(t *testing.T) {
	for _, step := range []string{"prepare", "finalize", "rollback"} {
		stride := long.CaseCountForConcurrencyTests(9, 1)
		if step == "rollback" && !long.Enabled() {
			stride *= 5 // most of its I/O is that of any start
		}
		for _, victims := range []int{1, 3} {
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

// crashDuringUpgradeStep stops the disks of the first peers after the given number of I/Os, and
// checks the state after a restart. It reports whether a disk has stopped.
func (c *haTestCluster) crashDuringUpgradeStep(step string, victims, point int) (crashed bool) {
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
	for _, peer := range c.peers[:victims] {
		peer.fs.StopAfter(peer.fs.Steps() + point)
	}
	if c.tryUpgradeStep(step) {
		before = after
	}
	synctest.Wait()
	for i, peer := range c.peers[:victims] {
		crashed = crashed || peer.fs.Stopped()
		peer.fs.StopAfter(peer.fs.Steps())
		choices := peer.fs.Choices(4, uint64(point))
		peer.fs = peer.fs.CrashClone(choices[(point+i)%len(choices)])
	}
	c.stopPeers()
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
	for _, peer := range c.peers {
		cfg := c.peerConfig(peer)
		cfg.RollBackUpgrade = true
		peer.nn, _ = Start(ctx, cfg) // fails if the disk has stopped
	}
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
