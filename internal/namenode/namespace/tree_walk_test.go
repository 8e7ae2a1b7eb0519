package namespace

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
)

func (tn *testNamespace) move(dir, name, toDir string) {
	tn.mustApply(&op.Rename{SrcParent: tn.inodeID(dir), SrcName: name, DstParent: tn.inodeID(toDir), DstName: name})
}

// The checks before a delete or a move to the trash are invalidated by changes inside the subtree,
// and by no others. A checkpoint in between does not alter the outcome.
func TestOnlyChangesInsideASubtreeConflictWithItsDeletion(t *testing.T) {
	chmod := func(path string) func(*testNamespace) {
		return func(h *testNamespace) {
			h.mustApply(&op.SetAttr{Target: h.inodeID(path), Mask: op.AttrMode, Mode: 0o700})
		}
	}
	for _, c := range []struct {
		name     string
		conflict bool
		change   func(*testNamespace)
	}{
		{"chmod elsewhere", false, chmod("/other/a")},
		{"rename elsewhere", false, func(h *testNamespace) { h.move("/other/a", "b", "/other") }},
		{"rename out", false, func(h *testNamespace) { h.move("/top/a", "b", "/other") }},
		{"chmod inside", true, chmod("/top/a/b")},
		{"rename in", true, func(h *testNamespace) { h.move("/other/a", "b", "/top") }},
		{"another's child of a sticky directory", true, func(h *testNamespace) { h.mkdirAsUser("/top/sticky/y", "bob") }},
		{"chown in a sticky directory", true, func(h *testNamespace) {
			h.mustApply(&op.SetAttr{Target: h.inodeID("/top/sticky/f"), Mask: op.AttrOwner, Owner: "bob"})
		}},
	} {
		for _, toTrash := range []bool{false, true} {
			h := newTestNamespace(t)
			for _, path := range []string{"/top/a/b", "/top/sticky", "/other/a/b"} {
				h.mkdirAsUser(path, "alice")
			}
			h.mustApply(&op.SetAttr{Target: h.inodeID("/top/sticky"), Mask: op.AttrMode, Mode: 0o777 | dfs.Sticky})
			h.createOpenFile("/top/sticky/f", "w")
			top, other, epoch := h.inodeID("/top"), h.inodeID("/other"), h.s.NextAccessEpoch()
			c.change(h)
			var o op.Op = &op.Delete{Parent: dfs.RootInodeID, Name: "top", Target: top, Recursive: true, Epoch: epoch}
			if toTrash {
				hash := func(id dfs.InodeID) uint64 { return h.s.tree.PathPermissionHash(h.s.tree.LookupLiveInode(id)) }
				o = &op.Rename{Head: op.Head{Auth: hash(top)}, SrcParent: dfs.RootInodeID, SrcName: "top", Source: top,
					DstParent: other, DstName: "top", DstAuth: hash(other), ToTrash: true, Epoch: epoch}
			}
			restored := New(Options{})
			require.NoError(t, restored.Restore(saveToMemImage(t, h.s.NewCheckpointView())))
			for _, s := range []*State{h.s, restored} {
				_, err := s.Apply(s.LastAppliedTxID()+1, op.Encode(nil, o))
				require.Equal(t, c.conflict, dfs.Is(err, dfs.Conflict), "%s: %v", c.name, err)
			}
		}
	}
}

func TestGoldenImageWithAccessEpochs(t *testing.T) {
	h := newTestNamespace(t)
	h.mkdir("/a/b")
	h.mkdir("/c/d")
	epoch := h.s.NextAccessEpoch()
	h.move("/c", "d", "/a/b")
	s := checkGoldenImageLoads(t, goldenAccess, h)
	require.True(t, s.HasAccessChanged(h.inodeID("/a"), epoch))
	require.False(t, s.HasAccessChanged(h.inodeID("/c"), epoch))
}

// A directory that is closed to the user between two steps is not counted any further.
func TestContentSummaryChecksPermissionsAtEachStep(t *testing.T) {
	h := newTestNamespace(t)
	for i := range 10 {
		h.createOpenFile(fmt.Sprint("/d/f", i), "w")
	}
	c, _ := h.s.StartContentSummary(h.inodeID("/d"))
	c.CheckDir = func(dir *Inode) error {
		if dir.Mode == 0 {
			return dfs.Errorf(dfs.Permission, "denied")
		}
		return nil
	}
	require.False(t, c.CountMoreInodes(h.s, 3))
	h.mustApply(&op.SetAttr{Target: h.inodeID("/d"), Mask: op.AttrMode})
	require.True(t, c.CountMoreInodes(h.s, 3))
	require.True(t, dfs.Is(c.Err(), dfs.Permission))
	require.EqualValues(t, 3, c.Sum.Files)
}

// The diff of two snapshots is the same whatever happens during its pauses.
func TestSnapshotDiffIsUnaffectedByChangesDuringPauses(t *testing.T) {
	h := newTestNamespace(t)
	snapshot := func(action uint8, name string) {
		h.mustApply(&op.DirSnapshot{Action: action, Dir: dfs.RootInodeID, Name: name})
	}
	const dirs = 3 * diffBatchSize
	for i := range dirs {
		h.mkdir(fmt.Sprint("/d/", i))
	}
	snapshot(op.SnapshotAllow, "")
	snapshot(op.SnapshotCreate, "from")
	snapshot(op.SnapshotCreate, "between")
	for i := range dirs {
		h.mkdir(fmt.Sprint("/d/", i, "/new"))
		h.mkdir(fmt.Sprint("/d/new", i))
	}
	snapshot(op.SnapshotCreate, "to")
	want, err := h.s.SnapshotDiff(dfs.RootInodeID, "from", "to", nil)
	require.NoError(t, err)
	require.Len(t, want.Changes, 3*dirs+1)

	pauses := 0
	got, err := h.s.SnapshotDiff(dfs.RootInodeID, "from", "to", func(work func()) error {
		if pauses++; pauses == 1 {
			snapshot(op.SnapshotDelete, "between")
		}
		h.mustApply(&op.Delete{Reap: dirs})
		for i := pauses; i < dirs; i += 100 {
			h.mustApply(&op.Delete{Parent: h.inodeID("/d"), Name: fmt.Sprint("new", i), Recursive: true})
		}
		if work != nil {
			work()
		}
		return nil
	})
	require.NoError(t, err)
	require.Equal(t, want, got)
	require.Greater(t, pauses, 10)

	_, err = h.s.SnapshotDiff(dfs.RootInodeID, "from", "to", func(func()) error {
		snapshot(op.SnapshotDelete, "to")
		return nil
	})
	require.ErrorContains(t, err, "was deleted")
}
