package namenode

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/protocol"
	"redoubt/internal/test/long"
)

// levelsPerRename is the depth that buildDeepTree adds with each rename.
const levelsPerRename = 25

func inodePath(id dfs.InodeID) string { return fmt.Sprint("/.reserved/.inodes/", uint64(id)) }

// buildDeepTree nests directories with long names below /user/bob/top, as an ordinary user who
// never names a path over the limits. Each rename also adds an open file. It returns a short path
// of the deepest directory.
func (tc *testCluster) buildDeepTree(depth int) (bottom string) {
	tc.mkdir("root", "/user", 0o777)
	require.NoError(tc.t, tc.SetPermission(ctx, asUser("root"), "/user", 0o777))
	tc.mkdir("bob", "/user/bob/.Trash/Current", 0o755)
	name := "/" + strings.Repeat("n", 255)
	below := "/user/bob/next" + strings.Repeat(name, levelsPerRename-1)
	for range depth / levelsPerRename {
		tc.mkdir("bob", below, 0o755)
		tc.createFile("bob", below+"/f", "writer")
		if bottom == "" {
			bottom = inodePath(tc.stat(below).ID)
		} else {
			require.NoError(tc.t, tc.Rename2(ctx, asUser("bob"), "/user/bob/top", below+name, protocol.RenameOptions{}))
		}
		require.NoError(tc.t, tc.Rename2(ctx, asUser("bob"), "/user/bob/next", "/user/bob/top", protocol.RenameOptions{}))
	}
	return bottom
}

// measureDeepTreeOperations runs every subtree operation on a deep tree, and returns the bytes
// that each has allocated.
func measureDeepTreeOperations(t *testing.T, depth int) map[string]uint64 {
	const home, top = "/user/bob", "/user/bob/top"
	bob, root := asUser("bob"), asUser("root")
	cost, files := map[string]uint64{}, depth/levelsPerRename
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		measure := func(name string, operation func() error) {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			require.NoError(t, operation(), name)
			runtime.ReadMemStats(&after)
			cost[name] = after.TotalAlloc - before.TotalAlloc
		}
		count := func(path string) error {
			sum, err := r.ContentSummary(ctx, bob, path)
			require.NoError(t, err)
			require.EqualValues(t, files, sum.Files, path)
			return nil
		}
		fsck := func(path string) error {
			seen := 0
			err := r.FsckTree(ctx, bob, path, func(*protocol.FileHealth) error { seen++; return nil })
			require.Equal(t, depth+files, seen, path)
			return err
		}
		remove := func() error {
			_, err := r.Delete(ctx, bob, top, true)
			r.advanceTime(5 * time.Second)
			return err
		}
		requireFreed := func() {
			r.readNamespace(func(ns *namespace.State) {
				require.Zero(t, ns.Counts().Files)
				require.Less(t, ns.Counts().Directories, int64(10))
			})
			require.NoError(t, r.CheckInvariants())
		}

		r.buildDeepTree(depth)
		measure("count", func() error { return count(top) })
		measure("fsck", func() error { return fsck(top) })
		measure("list open files", func() error {
			list, _, err := r.OpenFiles(root, 0, top, false)
			require.Len(t, list, files)
			require.NotNil(t, r.stat(list[0].Path))
			return err
		})
		measure("satisfy storage policy", func() error {
			err := r.SatisfyStoragePolicy(ctx, bob, top)
			r.advanceTime(5 * time.Second)
			require.Zero(t, r.satisfier.pendingCount())
			return err
		})
		measure("set quota", func() error { return r.SetQuota(ctx, root, home, 1<<30, 1<<50, 0) })
		measure("set storage type quota", func() error { return r.SetQuota(ctx, root, home, quotaKeep, 1<<50, dfs.StorageDisk) })
		measure("set storage policy", func() error { return r.SetStoragePolicy(ctx, bob, top, "HOT") })
		measure("replay", func() error { r.restartAndVerifyState(); return nil })
		measure("delete", remove)
		requireFreed()

		r.buildDeepTree(depth)
		measure("move to the trash", func() error {
			return r.Rename2(ctx, bob, top, home+"/.Trash/Current/top", protocol.RenameOptions{ToTrash: true})
		})
		measure("empty the trash", func() error { r.advanceTime(35 * time.Second); return nil })
		requireFreed()

		bottom := r.buildDeepTree(depth)
		measure("create snapshot", func() error { r.mustCreateSnapshot(home, "s"); return nil })
		require.NoError(t, r.SetPermission(ctx, bob, bottom, 0o700))
		measure("snapshot diff", func() error {
			d, err := r.SnapshotDiff(ctx, bob, home, "s", "")
			require.NoError(t, err)
			require.Len(t, d.Changes, 1)
			return nil
		})
		measure("delete with snapshot", remove)
		measure("count snapshot", func() error { return count(home + "/.snapshot/s") })
		measure("count deleted inodes", func() error { return count(home) })
		measure("fsck of snapshot", func() error { return fsck(home + "/.snapshot/s/top") })
		measure("save and load", func() error {
			r.setSafeMode(dfs.SafeModeEnter)
			_, err := r.SaveNamespace(ctx, root, 0, 0)
			r.restartAndVerifyState()
			return err
		})
		measure("delete snapshot", func() error {
			err := r.DeleteSnapshot(ctx, bob, home, "s")
			r.advanceTime(5 * time.Second)
			return err
		})
		requireFreed()
	}, withTrash(10*time.Second, 10*time.Second))
	return cost
}

// Every operation on a deep tree completes, with memory that is linear in the depth, and the tree's
// owner can always delete it.
func TestOperationsOnDeepTreeAreLinear(t *testing.T) {
	depth := long.CaseCount(2000, 20_000)
	small, large := measureDeepTreeOperations(t, depth/4), measureDeepTreeOperations(t, depth)
	for name, bytes := range large {
		t.Logf("%s: %d and %d KiB", name, small[name]>>10, bytes>>10)
		require.Less(t, bytes, 7*small[name]+4<<20, "%s: four times as many levels", name)
	}
}

// Readers fill the namespace's caches, so this test is meant for the race detector.
func TestDeepTreeHasConcurrentReaders(t *testing.T) {
	r := newTestCluster(t, 3)
	r.buildDeepTree(100)
	r.mustCreateSnapshot("/user/bob", "s")
	var readers errgroup.Group
	for i := range 8 {
		path := []string{"/user/bob", "/user/bob/.snapshot"}[i%2]
		readers.Go(func() error {
			return r.FsckTree(ctx, asUser("root"), path, func(*protocol.FileHealth) error { return nil })
		})
	}
	require.NoError(t, readers.Wait())
}

func TestConcatRejectsPathsWithInodeIDs(t *testing.T) {
	r := newTestCluster(t, 3)
	r.writeFile("/a", 1)
	r.writeFile("/b", 1)
	a, b := inodePath(r.stat("/a").ID), inodePath(r.stat("/b").ID)
	for _, paths := range [][]string{{a, "/b"}, {"/a", b}, {"/a", "/" + b}} {
		require.ErrorContains(t, r.Concat(ctx, asUser("root"), paths[0], paths[1:]), "doesn't support .reserved relative path")
	}
}

func TestBadBlockReportEndsWithItsRequest(t *testing.T) {
	r := newTestCluster(t, 1)
	canceled, cancel := context.WithCancel(ctx)
	cancel()
	require.Equal(t, dfs.Canceled, dfs.ErrorKind(r.ReportBadBlocks(canceled, asUser("bob"), make([]protocol.BadBlock, 1))))
}
