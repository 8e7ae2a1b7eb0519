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
	"redoubt/internal/protocol"
)

// startHeldUp starts call while no long read can get a turn. resume lets it continue, and returns
// its error.
func (tc *testCluster) startHeldUp(call func() error) (resume func() error) {
	tc.longReads.turns = fairqueue.New(1, func() int { return 1 })
	other := tc.beginLongRead(ctx, "other")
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
