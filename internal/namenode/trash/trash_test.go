package trash

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// fakeTree is a Tree of directories. It lists at most two entries per call.
type fakeTree struct {
	children      map[string]map[string]bool // set of child names in each directory
	snapshottable []dfs.SnapshottableDir
	undeletable   string
}

func newFakeTree(paths ...string) *fakeTree {
	f := &fakeTree{children: map[string]map[string]bool{}}
	for _, p := range paths {
		for ; p != "/"; p = path.Dir(p) {
			if f.children[path.Dir(p)] == nil {
				f.children[path.Dir(p)] = map[string]bool{}
			}
			f.children[path.Dir(p)][path.Base(p)] = true
		}
	}
	return f
}

func (f *fakeTree) childNames(dir string) []string { return slices.Sorted(maps.Keys(f.children[dir])) }

func (f *fakeTree) Listing(_ *protocol.Caller, dir, after string, _ bool) (*dfs.Listing, error) {
	names := slices.DeleteFunc(f.childNames(dir), func(name string) bool { return name <= after })
	page := &dfs.Listing{Entries: make([]dfs.ListEntry, min(2, len(names)))}
	for i := range page.Entries {
		page.Entries[i].Name = names[i]
	}
	page.Remaining = len(names) - len(page.Entries)
	return page, nil
}

func (f *fakeTree) FileInfo(*protocol.Caller, string, bool) (*dfs.FileStatus, error) {
	return &dfs.FileStatus{Type: dfs.TypeDirectory}, nil
}

func (f *fakeTree) SnapshottableDirs(*protocol.Caller) ([]dfs.SnapshottableDir, error) {
	return f.snapshottable, nil
}

func (f *fakeTree) Delete(_ context.Context, _ *protocol.Caller, p string, _ bool) (bool, error) {
	if p == f.undeletable {
		return false, errors.New("injected error")
	}
	delete(f.children[path.Dir(p)], path.Base(p))
	return true, nil
}

func (f *fakeTree) Rename2(_ context.Context, _ *protocol.Caller, src, dst string, _ protocol.RenameOptions) error {
	siblings := f.children[path.Dir(src)]
	if siblings[path.Base(dst)] {
		return dfs.Errorf(dfs.AlreadyExists, "%s exists", dst)
	}
	delete(siblings, path.Base(src))
	siblings[path.Base(dst)] = true
	return nil
}

// emptyTrashAtFixedTime empties the trash as of 2026-03-01 12:00 UTC, with a trash interval of one
// hour. It returns the number of steps that the pass took.
func emptyTrashAtFixedTime(t *testing.T, tree Tree, cfg Config) int {
	cfg.Interval = time.Hour
	cfg.Homes = "/user"
	cfg.Zone = time.UTC
	noZones := func(*protocol.Caller, dfs.InodeID) ([]dfs.EncryptionZone, bool, error) {
		return nil, false, nil
	}
	wallClock := func(_ context.Context, now time.Time) time.Time { return now }
	noon := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	e := New(cfg, tree, noZones, "root", slog.New(slog.DiscardHandler), noon.Add(-time.Minute))
	require.False(t, e.EmptyNextBatch(t.Context(), noon.Add(-time.Second), wallClock), "not due yet")
	steps := 1
	for e.EmptyNextBatch(t.Context(), noon, wallClock) {
		steps++
	}
	return steps
}

func TestCheckpointsExpireAfterTheInterval(t *testing.T) {
	const root = "/user/ann/.Trash"
	tree := newFakeTree(root+"/260301105959", root+"/260301110000", root+"/2603011059",
		root+"/260301100000-3", root+"/260301120000", root+"/Current", root+"/notes")
	emptyTrashAtFixedTime(t, tree, Config{})
	require.Equal(t, []string{"260301110000", "260301120000", "260301120000-1", "notes"},
		tree.childNames(root))
}

func TestErrorInOneUsersTrashDoesNotStopOthers(t *testing.T) {
	var paths []string
	for i := range 5 {
		paths = append(paths, fmt.Sprintf("/user/u%d/.Trash/260101000000", i))
	}
	tree := newFakeTree(paths...)
	tree.undeletable = paths[0]
	require.Equal(t, 3, emptyTrashAtFixedTime(t, tree, Config{}), "one step per page of home directories")
	require.NotEmpty(t, tree.childNames(path.Dir(paths[0])))
	for _, p := range paths[1:] {
		require.Empty(t, tree.childNames(path.Dir(p)), p)
	}
}

func TestTrashOfSnapshottableDirectoriesIsOptional(t *testing.T) {
	for enabled, want := range map[bool]string{false: "Current", true: "260301120000"} {
		tree := newFakeTree("/s/.Trash/a/Current", "/s/.Trash/b/Current", "/s/.Trash/c/Current")
		dir := dfs.SnapshottableDir{Parent: "/"}
		dir.Status.Name = "s"
		tree.snapshottable = append(tree.snapshottable, dir)
		emptyTrashAtFixedTime(t, tree, Config{Snapshots: enabled})
		for _, user := range []string{"a", "b", "c"} {
			require.Equal(t, []string{want}, tree.childNames("/s/.Trash/"+user))
		}
	}
}
