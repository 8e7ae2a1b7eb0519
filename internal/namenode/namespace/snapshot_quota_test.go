package namespace

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
)

func newSetNamespaceQuotaOp(dir dfs.InodeID, maxInodes int64) *op.SetAttr {
	return &op.SetAttr{Target: dir, Mask: op.AttrNSQuota | op.AttrSaveOldQuota, NSQuota: maxInodes}
}

// buildQuotaSnapshotState builds snapshots of directories whose quotas change in between.
func buildQuotaSnapshotState(t *testing.T) *testNamespace {
	h := newTestNamespace(t)
	h.mkdir("/d/sub")
	h.mkdir("/d/own")
	d := h.inodeID("/d")
	sub := h.inodeID("/d/sub")
	own := h.inodeID("/d/own")
	snap := func(name string) { h.mustApply(&op.DirSnapshot{Action: op.SnapshotCreate, Dir: d, Name: name}) }
	h.mustApply(&op.DirSnapshot{Action: op.SnapshotAllow, Dir: d})
	h.mustApply(newSetNamespaceQuotaOp(own, 100))
	snap("s1")
	h.mustApply(newSetNamespaceQuotaOp(sub, 50))
	h.mustApply(newSetNamespaceQuotaOp(own, 70))
	snap("s2")
	h.mustApply(newSetNamespaceQuotaOp(sub, 51))
	h.mustApply(&op.SetAttr{Target: own, Mask: op.AttrTypeQuota | op.AttrSaveOldQuota, QuotaType: uint8(dfs.StorageDisk), DSQuota: 1 << 30})
	h.mustApply(newSetNamespaceQuotaOp(sub, 50))
	return h
}

// The expected diffs are those of Hadoop's NameNode for the same operations.
func TestDiffReportsQuotaChanges(t *testing.T) {
	h := buildQuotaSnapshotState(t)
	diff := func(from, to string) (paths []string) {
		d, err := h.s.SnapshotDiff(h.inodeID("/d"), from, to, nil)
		require.NoError(t, err)
		for _, e := range d.Report() {
			require.EqualValues(t, dfs.SnapshotModified, e.Kind)
			paths = append(paths, e.Path)
		}
		return paths
	}
	require.Equal(t, []string{"own", "sub"}, diff("s1", "s2"))
	require.Equal(t, []string{"own"}, diff("s2", ""))
	quotas := func(path string) int64 {
		c, ok := h.s.StartContentSummary(h.inodeID(path))
		require.True(t, ok)
		return c.Sum.NSQuota
	}
	require.EqualValues(t, 70, quotas("/d/.snapshot/s1/own"), "a directory in a snapshot reports its current quota")
	require.EqualValues(t, -1, quotas("/d/.snapshot/s1"))
	h.mustApply(&op.DirSnapshot{Action: op.SnapshotDelete, Dir: h.inodeID("/d"), Name: "s1"})
	require.Equal(t, []string{"own"}, diff("s2", ""))
	require.NoError(t, h.s.CheckInvariants())
}

func TestGoldenImageWithSnapshotQuotas(t *testing.T) {
	checkGoldenImageLoads(t, goldenQuotas, buildQuotaSnapshotState(t))
}

func TestTruncateRespectsSpaceQuota(t *testing.T) {
	const block = 1 << 20
	for _, c := range []struct {
		name         string
		size, length int64
		snapshot     bool
		growth       int64
	}{
		{"inside a short block", 100, 50, false, block - 100},
		{"later blocks are freed", 2*block + 100, block + 50, false, 0},
		{"a snapshot keeps the block", block, 50, true, block},
		{"a snapshot keeps later blocks", 3 * block, 50, true, block},
		{"at a block boundary", 3 * block, block, true, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := newTestNamespace(t)
			h.mkdir("/d")
			dir, file := h.inodeID("/d"), h.writeFile("/d/f", c.size)
			if c.snapshot {
				h.mustApply(&op.DirSnapshot{Action: op.SnapshotAllow, Dir: dir})
				h.mustApply(&op.DirSnapshot{Action: op.SnapshotCreate, Dir: dir, Name: "s"})
			}
			replication := int64(h.s.tree.InodeAt(h.s.tree.LookupLiveInode(file)).Replication())
			needed := (c.size + c.growth) * replication
			truncate := &op.Truncate{File: file, Length: c.length, Holder: "w"}
			h.mustApply(&op.SetAttr{Target: dir, Mask: op.AttrDSQuota, DSQuota: needed - 1})
			if c.growth > 0 {
				_, err := h.apply(truncate)
				require.True(t, dfs.Is(err, dfs.DSQuotaExceeded), "%v", err)
				h.mustApply(&op.SetAttr{Target: dir, Mask: op.AttrDSQuota, DSQuota: needed})
			}
			h.mustApply(truncate)
		})
	}
}
