package namespace

import (
	"runtime"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
)

// bytesAllocatedBy returns the number of bytes that fn allocates. Unlike time, that does not depend
// on the machine's load.
func bytesAllocatedBy(fn func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	fn()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// The memory allocated to create, save, load and delete snapshots or restore points must grow only
// linearly with their number, even if an inode and its quota change after each one.
func TestSnapshotCostIsLinear(t *testing.T) {
	for name, template := range map[string]op.DirSnapshot{
		"snapshots":      {Dir: dfs.RootInodeID},
		"restore points": {Dir: dfs.RootInodeID, Flags: op.SnapshotPoint},
	} {
		t.Run(name, func(t *testing.T) {
			small := measureSnapshotAllocations(t, template, 250)
			large := measureSnapshotAllocations(t, template, 1000)
			for phase, bytes := range large {
				require.Less(t, bytes, 7*small[phase], "%s: four times as many snapshots", phase)
			}
		})
	}
}

// measureSnapshotAllocations creates, saves, loads and deletes n snapshots, and returns the bytes
// allocated by each of these phases.
func measureSnapshotAllocations(t *testing.T, template op.DirSnapshot, n int) map[string]uint64 {
	h := newTestNamespace(t)
	h.mkdir("/x")
	h.mustApply(&op.DirSnapshot{Action: op.SnapshotAllow, Dir: dfs.RootInodeID})
	cost := map[string]uint64{}
	cost["create"] = bytesAllocatedBy(func() {
		for i := range n {
			create := template
			create.Action = op.SnapshotCreate
			create.Name = "s" + strconv.Itoa(i)
			h.mustApply(&create)
			h.mustApply(newSetNamespaceQuotaOp(h.inodeID("/x"), int64(10+i)))
		}
	})
	frozen := h.s.NewCheckpointView()
	defer h.s.ReleaseCheckpointView(frozen)
	var image *memImage
	cost["save"] = bytesAllocatedBy(func() { image = saveToMemImage(t, frozen) })
	loaded := New(Options{})
	cost["load"] = bytesAllocatedBy(func() { require.NoError(t, loaded.Restore(image)) })
	require.Equal(t, h.s.Digest(), loaded.Digest())
	cost["delete"] = bytesAllocatedBy(func() {
		for i := range n {
			remove := template
			remove.Action = op.SnapshotDelete
			remove.Name = "s" + strconv.Itoa(i)
			h.mustApply(&remove)
		}
	})
	require.NoError(t, h.s.CheckInvariants())
	return cost
}

// The inode states that are saved for snapshots are normally modified in place. A running
// checkpoint must not see such modifications.
func TestCheckpointViewKeepsItsInodeVersions(t *testing.T) {
	h := newTestNamespace(t)
	h.mkdir("/x")
	h.mustApply(&op.DirSnapshot{Action: op.SnapshotAllow, Dir: dfs.RootInodeID})
	snapshot := func(i int) {
		h.mustApply(&op.DirSnapshot{Action: op.SnapshotCreate, Dir: dfs.RootInodeID, Name: strconv.Itoa(i)})
		h.mustApply(&op.SetAttr{Target: h.inodeID("/x"), Mask: op.AttrMode, Mode: dfs.Mode(i)})
	}
	for i := range 20 {
		snapshot(i)
	}
	for i, remove := range []string{"0", "10", "21"} {
		frozen := h.s.NewCheckpointView()
		before := saveToMemImage(t, frozen)
		h.mustApply(&op.DirSnapshot{Action: op.SnapshotDelete, Dir: dfs.RootInodeID, Name: remove})
		h.mustApply(newSetNamespaceQuotaOp(h.inodeID("/x"), 100))
		snapshot(20 + i)
		require.Equal(t, before.chunks[SectionSnapshots], saveToMemImage(t, frozen).chunks[SectionSnapshots])
		h.s.ReleaseCheckpointView(frozen)
		require.NoError(t, h.s.CheckInvariants())
	}
}
