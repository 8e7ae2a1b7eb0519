package namespace

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
)

// When directories are moved into each other, each one that gained or lost a child is reported as
// modified, as in HDFS's testDiffReportWithRename.
func TestDiffReportsBothParentsOfRename(t *testing.T) {
	h := newTestNamespace(t)
	h.mkdir("/dir1/foo/bar")
	h.mkdir("/dir2")
	h.mustApply(&op.DirSnapshot{Action: op.SnapshotAllow, Dir: dfs.RootInodeID})
	h.mustApply(&op.DirSnapshot{Action: op.SnapshotCreate, Dir: dfs.RootInodeID, Name: "s1"})
	h.mustApply(&op.Rename{SrcParent: h.inodeID("/dir1/foo"), SrcName: "bar", DstParent: h.inodeID("/dir2"), DstName: "bar"})
	h.mustApply(&op.Rename{SrcParent: h.inodeID("/dir1"), SrcName: "foo", DstParent: h.inodeID("/dir2/bar"), DstName: "foo"})
	d, err := h.s.SnapshotDiff(dfs.RootInodeID, "s1", "", nil)
	require.NoError(t, err)
	var got []string
	for _, e := range d.Report() {
		got = append(got, string(rune(e.Kind))+" "+e.Path+" "+e.Target)
	}
	require.ElementsMatch(t, []string{"M dir1 ", "R dir1/foo dir2/bar/foo", "M dir2 ", "M dir1/foo/bar ", "M dir1/foo ", "R dir1/foo/bar dir2/bar"}, got)
}
