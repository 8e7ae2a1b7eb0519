package namenode

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/fairqueue"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/protocol"
)

// startHeldUp starts call while no long read can get a turn. resume lets it continue, and returns
// its error.
func (tc *testCluster) startHeldUp(call func() error) (resume func() error) {
	tc.longReads.turns = fairqueue.New(1, func() int { return 1 })
	other := tc.beginLongRead(ctx, "other")
	require.NoError(tc.t, other.yield(nil))
	result := make(chan error, 1)
	go func() { result <- call() }()
	synctest.Wait()
	require.Empty(tc.t, result, "the call must wait for its turn")
	return func() error {
		other.end()
		return <-result
	}
}

func (tc *testCluster) makeLargeTree(user, path string) {
	require.NoError(tc.t, tc.SetPermission(ctx, asUser("root"), "/", 0o777))
	for i := range smallSubtreeSize {
		tc.mkdir(user, fmt.Sprint(path, "/", i, "/x"), 0o777)
	}
}

func TestLargeDeleteSeesChangesDuringItsPermissionCheck(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		remove := func() error {
			_, err := r.Delete(ctx, asUser("alice"), "/tree", true)
			return err
		}
		r.makeLargeTree("alice", "/tree")
		r.mkdir("bob", "/private/x", 0o700)
		resume := r.startHeldUp(remove)
		require.NoError(t, r.Rename2(ctx, asUser("root"), "/private", "/tree/private", protocol.RenameOptions{}))
		requireErrorKind(t, resume(), dfs.Permission, "/tree/private")

		require.NoError(t, r.Rename2(ctx, asUser("root"), "/tree/private", "/private", protocol.RenameOptions{}))
		resume = r.startHeldUp(remove)
		require.NoError(t, r.SetPermission(ctx, asUser("root"), "/", 0o755))
		requireErrorKind(t, resume(), dfs.Permission, `inode="/"`)

		require.NoError(t, r.SetPermission(ctx, asUser("root"), "/", 0o777))
		require.NoError(t, remove())
		require.False(t, r.exists("/tree"))
	})
}

func TestLongReadEndsWhenItsCallerHasGone(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		r.mkdir("root", "/d", 0o755)
		require.NoError(t, r.AllowSnapshot(ctx, asUser("root"), "/d"))
		_, err := r.CreateSnapshot(ctx, asUser("root"), "/d", "s")
		require.NoError(t, err)
		gone, cancel := context.WithCancel(ctx)
		resume := r.startHeldUp(func() error {
			_, err := r.SnapshotDiff(gone, asUser("root"), "/d", "s", "")
			return err
		})
		cancel()
		require.True(t, dfs.Is(resume(), dfs.Canceled))
	})
}

func TestLaterPagesOfASnapshotDiffAreNotRecomputed(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		r.mkdir("root", "/d", 0o755)
		kept := &protocol.SnapshotDiff{Changes: []dfs.SnapshotChange{{Kind: dfs.SnapshotCreated}, {Kind: dfs.SnapshotCreated}}}
		readPage := func(user string, index int) error {
			r.pagedDiffs.put(pagedDiffKey{"alice", "/d", "a", "b"}, kept)
			_, err := r.SnapshotDiffPage(ctx, asUser(user), "/d", "a", "b", "", index)
			return err
		}
		require.NoError(t, readPage("alice", 1))
		require.ErrorContains(t, readPage("alice", -1), "snapshottable")
		require.ErrorContains(t, readPage("bob", 1), "snapshottable")
		time.Sleep(2 * pagedDiffTTL)
		require.Nil(t, r.pagedDiffs.take(pagedDiffKey{"alice", "/d", "a", "b"}))
	})
}

func TestLongLockHoldIsMeasuredAndLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var n NameNode
		n.nsMu.RLock()
		time.Sleep(time.Hour)
		n.nsMu.RUnlock()
		require.Zero(t, n.LongestLockHold(), "nobody has waited")

		n.nsMu.Lock()
		time.Sleep(time.Second)
		n.nsMu.Unlock()
		require.Equal(t, time.Second, n.LongestLockHold())
		var log bytes.Buffer
		for range 2 {
			n.nsMu.logLongestHold(slog.New(slog.NewTextHandler(&log, nil)))
		}
		require.Equal(t, 1, bytes.Count(log.Bytes(), []byte(t.Name())), log.String())
		time.Sleep(2 * lockHoldPeriod)
		require.Zero(t, n.LongestLockHold())
	})
}

func TestReaderThatDelaysAWriterIsMeasured(t *testing.T) {
	var n NameNode
	n.nsMu.RLock()
	done := make(chan struct{})
	go func() {
		defer close(done)
		n.nsMu.Lock()
		defer n.nsMu.Unlock()
	}()
	for since := n.nsMu.writerSince.Load(); since == nil || time.Since(*since) < minRecordedLockHold; since = n.nsMu.writerSince.Load() {
		runtime.Gosched()
	}
	n.nsMu.RUnlock()
	<-done
	require.GreaterOrEqual(t, n.LongestLockHold(), minRecordedLockHold)
}

func (tc *testCluster) snapshotDir(path, name string) {
	require.NoError(tc.t, tc.AllowSnapshot(ctx, asUser("root"), path))
	tc.mustCreateSnapshot(path, name)
}

func TestQuickCallsNeedNoTurn(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		r.makeLargeTree("alice", "/tree")
		r.mkdir("alice", "/small/x", 0o777)
		r.mkdir("alice", "/trash/x", 0o777)
		count := func(path string) error {
			_, err := r.ContentSummary(ctx, asUser("alice"), path)
			return err
		}
		resume := r.startHeldUp(func() error { return count("/tree") })
		require.NoError(t, count("/small"))
		_, err := r.Delete(ctx, asUser("alice"), "/trash", true)
		require.NoError(t, err)
		require.NoError(t, resume())
	})
}

func TestPausedFscksDelayNoLongRead(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		r.makeLargeTree("alice", "/tree")
		paused, cancel := context.WithCancel(ctx)
		defer synctest.Wait()
		defer cancel()
		for range maxLargeDiffsPerUser + runtime.GOMAXPROCS(0) {
			go func() {
				_ = r.FsckTree(paused, asUser("alice"), "/tree", func(*protocol.FileHealth) error {
					<-paused.Done()
					return nil
				})
			}()
		}
		synctest.Wait()
		_, err := r.ContentSummary(ctx, asUser("alice"), "/tree")
		require.NoError(t, err)
		_, err = r.Delete(ctx, asUser("alice"), "/tree", true)
		require.NoError(t, err)
	})
}

func TestOnlyLargeDiffsWaitForEachOther(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		r.mkdir("root", "/d", 0o755)
		r.snapshotDir("/d", "s")
		diff := func() error {
			_, err := r.SnapshotDiff(ctx, asUser("root"), "/d", "s", "")
			return err
		}
		r.longReads.largeDiffs = fairqueue.New(1, func() int { return 1 })
		other := r.beginLongRead(ctx, "root")
		r.readNamespace(func(*namespace.State) { require.NoError(t, other.pauseDiffLocked(nil)) })
		other.turn.Release()
		r.mkdir("root", "/d/x", 0o755)
		require.NoError(t, diff())

		for i := range 1100 {
			r.mkdir("root", fmt.Sprint("/d/", i), 0o755)
		}
		result := make(chan error, 1)
		go func() { result <- diff() }()
		synctest.Wait()
		require.Empty(t, result)
		_, err := r.ContentSummary(ctx, asUser("root"), "/d")
		require.NoError(t, err, "a waiting diff must hold no turn")
		other.end()
		require.NoError(t, <-result)
		require.NoError(t, diff())
	})
}

// newPortRequest returns the context of a call that holds the only slot of its port.
func newPortRequest(t *testing.T) (r *fairqueue.Request, holdsSlot func() bool) {
	r = &fairqueue.Request{Context: ctx, User: fairqueue.New(1, func() int { return 1 }).Join("alice")}
	require.True(t, r.TryAcquire())
	return r, func() bool {
		turn := r.User.TryAcquire()
		if turn != 0 {
			r.User.Release(turn)
		}
		return turn == 0
	}
}

func TestWaitingCallsGiveUpTheirSlots(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		r.makeLargeTree("alice", "/tree")
		port, holdsSlot := newPortRequest(t)
		resume := r.startHeldUp(func() error {
			_, err := r.ContentSummary(port, asUser("alice"), "/tree")
			return err
		})
		require.False(t, holdsSlot(), "a waiting content summary must hold no slot")
		require.NoError(t, resume())

		port, holdsSlot = newPortRequest(t)
		require.NoError(t, r.FsckTree(port, asUser("root"), "/tree", func(*protocol.FileHealth) error {
			require.True(t, holdsSlot(), "fsck formats its report in turns")
			return nil
		}))
		require.False(t, holdsSlot(), "fsck")

		port, holdsSlot = newPortRequest(t)
		_, err := r.waitForReplicas(port, func() (bool, error) { return false, nil }, func() []dfs.Block { return nil })
		require.NoError(t, err)
		require.False(t, holdsSlot(), "a wait for DataNodes")
	}, func(c *Config) { c.Files.AddBlockWait = time.Second })
}

func TestCallsGiveUpTheirSlotsToWaitForOtherNameNodes(t *testing.T) {
	runHATest(t, 0, func(r *testCluster) {
		for name, wait := range map[string]func(context.Context) error{
			"AwaitLeader":   r.AwaitLeader,
			"ConfirmActive": r.ConfirmActive,
			"AwaitApplied":  func(ctx context.Context) error { return r.AwaitApplied(ctx, 0) },
		} {
			port, holdsSlot := newPortRequest(t)
			require.NoError(t, wait(port), name)
			require.False(t, holdsSlot(), name)
		}
	})
}

func TestLargeWalksInProgressAreLimitedPerUser(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		r.makeLargeTree("alice", "/tree")
		count := func(user, path string) error {
			_, err := r.ContentSummary(ctx, asUser(user), path)
			return err
		}
		alice := r.longReads.largeWalks.Join("alice")
		var last fairqueue.Turn
		for range max(maxLargeWalksPerUser, runtime.GOMAXPROCS(0)-1) {
			last = alice.TryAcquire()
			require.NotZero(t, last)
		}
		result := make(chan error, 1)
		go func() { result <- count("alice", "/tree") }()
		synctest.Wait()
		require.Empty(t, result)
		require.NoError(t, count("alice", "/tree/0"))
		require.NoError(t, count("bob", "/tree"))
		alice.Release(last)
		require.NoError(t, <-result)
		require.NoError(t, count("alice", "/tree"), "a finished walk must free its place")
	})
}
