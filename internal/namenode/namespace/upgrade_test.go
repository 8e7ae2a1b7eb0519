package namespace

import (
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/feature"
	"redoubt/internal/test/long"
	"redoubt/internal/test/property"
)

// The test changes a tree and its snapshots at random before, during and after an upgrade. The
// upgrade must preserve the blocks, and in the end nothing may be left of the upgrade.
func TestUpgradeMatchesSavedTreeCopies(t *testing.T) {
	long.ReducePropertyTestCases(t)
	defer func(n int) { maxInodesFreedPerOp = n }(maxInodesFreedPerOp)
	property.Check(t, func(rt *rapid.T) {
		maxInodesFreedPerOp = rapid.SampledFrom([]int{1, 3, 4096}).Draw(rt, "reapLimit")
		x := &snapshotModelTest{testNamespace: newTestNamespace(t), rt: rt,
			expected: map[string]treeCopy{}, copiedFrom: map[dfs.BlockID]dfs.BlockID{}}
		x.mustApply(&op.Upgrade{Action: op.UpgradePrepare})
		x.mustApply(&op.Upgrade{Action: op.UpgradeFinalize,
			Level: rapid.SampledFrom([]feature.Level{feature.OldestReadable, feature.Base, feature.Latest}).Draw(rt, "level")})
		x.mkdir("/b")
		x.writeFile("/a/b/c", 1<<20+3)
		x.mustApply(&op.AddBlock{File: x.createOpenFile("/b/a", "w"), Holder: "w"})
		x.mustApply(&op.SetAttr{Target: dfs.RootInodeID, Mask: op.AttrPolicy, Policy: 7})
		if rapid.Bool().Draw(rt, "history window") {
			x.mustApply(&op.DirSnapshot{Action: op.SnapshotCreate, Dir: dfs.RootInodeID,
				Flags: op.SnapshotPoint | op.SnapshotInHistoryWindow})
		}
		actions := x.randomActionsByName()
		actions["point"] = func(*rapid.T) {
			x.expected["/.points/"+x.createRestorePoint("")] = readTreeIntoCopy(rt, x.s, "/")
		}
		actions["snapshot"](rt)
		rt.Repeat(actions)

		x.mustApply(&op.Upgrade{Action: op.UpgradePrepare})
		var needed []dfs.Block
		x.s.ForEachBlock(func(b op.BlockInfo) bool {
			if path, live := x.s.Path(b.File); live && path != "" && b.State == protocol.BlockCompleted {
				needed = append(needed, b.Block)
			}
			return true
		})
		rt.Repeat(actions)
		x.compareSnapshotContents()
		for _, b := range needed {
			now, _ := x.s.Block(b.ID)
			require.Equal(rt, b, now.Block, "a rollback needs the block as it was")
		}
		x.mustApply(&op.Upgrade{Action: op.UpgradeFinalize})
		require.Zero(rt, x.s.Upgrade())
		x.s = saveAndReloadImage(t, x.s)
		rt.Repeat(actions)
		x.compareSnapshotContents()

		for len(x.expected) > 0 {
			x.deleteRandomSnapshot()
		}
		for _, p := range x.s.RestorePoints() {
			x.mustApply(&op.DirSnapshot{Action: op.SnapshotDelete, Dir: dfs.RootInodeID, Name: p.Name,
				Flags: op.SnapshotPoint})
		}
		x.finishRecoveriesAndDeletes()
		x.compareSnapshots()
		c := x.s.Counts()
		require.EqualValues(rt, len(readTreeIntoCopy(rt, x.s, "/").lines), c.Files+c.Directories)
		x.replayAndCompareDigest()
	})
}

func TestUpgradeStepsNeedTheRightState(t *testing.T) {
	h := newTestNamespace(t)
	requireRefused := func(actions ...uint8) {
		t.Helper()
		for _, action := range actions {
			_, err := h.apply(&op.Upgrade{Action: action})
			require.True(t, dfs.Is(err, dfs.Conflict), "action %d: %v", action, err)
		}
	}
	requireRefused(op.UpgradeFinalize, op.UpgradeRollback)
	h.mustApply(&op.Upgrade{Action: op.UpgradePrepareImport, Level: feature.Latest})
	require.True(t, h.s.Upgrade().Imported)
	require.False(t, h.s.RestorePoints()[0].Auto, "the restore point must not expire")
	_, err := h.apply(&op.DirSnapshot{Action: op.SnapshotDelete, Dir: dfs.RootInodeID,
		Name: UpgradePoint, Flags: op.SnapshotPoint})
	require.ErrorContains(t, err, "belongs to the rolling upgrade")
	requireRefused(op.UpgradePrepare, op.UpgradeRollback)
	h.mustApply(&op.Upgrade{Action: op.UpgradeFinalize, Level: feature.Base})
	require.Equal(t, feature.Latest, h.s.FeatureLevel(), "the level never falls")

}

func TestImageOfHigherLevelIsNotCalledCorrupt(t *testing.T) {
	image := saveToMemImage(t, New(Options{FeatureLevel: feature.Latest + 1}).NewCheckpointView())
	image.names = append(image.names, SectionSymlinks)
	err := New(Options{}).Restore(image)
	require.True(t, dfs.Is(err, dfs.IncorrectVersion), "%v", err)
}

// The upgrade keeps a block that is being written. An older snapshot, in which the file is empty,
// must not go on keeping it.
func TestFinalizeReleasesOpenBlockFromOlderSnapshot(t *testing.T) {
	tn := newTestNamespace(t)
	file := tn.createOpenFile("/f", "w")
	tn.mustApply(&op.AddBlock{File: file, Holder: "w"})
	block, _ := tn.s.LastBlock(file)
	tn.createRestorePoint("")
	tn.mustApply(&op.Upgrade{Action: op.UpgradePrepare})
	tn.mustApply(&op.Upgrade{Action: op.UpgradeFinalize, Level: feature.Base})
	tn.mustApply(&op.Delete{Parent: dfs.RootInodeID, Name: "f", Target: file})
	_, exists := tn.s.Block(block.ID)
	require.False(t, exists)
	tn.replayAndCompareDigest()
}

// A rollback copies the prefix of a block that is being appended to, once that block is recovered.
func TestRollbackFinishesAfterLastRestorePointIsDeleted(t *testing.T) {
	tn := newTestNamespace(t)
	file := tn.writeFile("/f", 7)
	point := tn.createRestorePoint("")
	tn.mustApply(&op.Append{File: file, Holder: "w"})
	tn.rollback(point)
	for _, p := range tn.s.RestorePoints() {
		tn.mustApply(&op.DirSnapshot{Action: op.SnapshotDelete, Dir: dfs.RootInodeID,
			Name: p.Name, Flags: op.SnapshotPoint})
	}
	source, _ := tn.s.TruncateSourceBlock(file)
	target, _ := tn.s.LastBlock(file)
	for _, b := range []dfs.Block{source.Block, target.Block} {
		stamp := tn.mustApply(&op.NextStamp{}).(dfs.GenStamp)
		tn.mustApply(&op.CommitSync{Block: b, GenStamp: stamp, Length: 7, Close: true})
	}
	require.Empty(t, tn.s.ListOpenFiles(0, 10))
	_, exists := tn.s.Block(source.ID)
	require.False(t, exists)
	tn.replayAndCompareDigest()
}
