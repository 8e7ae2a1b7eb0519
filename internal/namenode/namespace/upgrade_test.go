package namespace

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"redoubt/dfs"
	"redoubt/internal/feature"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/test/long"
	"redoubt/internal/test/property"
)

func (tn *testNamespace) rollBackUpgrade() *op.SnapshotResult {
	tn.t.Helper()
	tn.mustApply(&op.Upgrade{Action: op.UpgradeBeginRollback})
	return tn.mustApply(&op.Upgrade{Action: op.UpgradeRollback, Undo: "undo"}).(*op.SnapshotResult)
}

func (tn *testNamespace) listSnapshots() (list []string) {
	for _, dir := range tn.s.SnapshottableDirs("") {
		list = append(list, fmt.Sprint(dir.Path(), " has ", dir.Snapshots))
		for _, snapshot := range tn.s.Snapshots(dir.Status.ID) {
			list = append(list, fmt.Sprint(snapshot.Number, " ", snapshot.Status.Name))
		}
	}
	return list
}

// The test changes a tree and its snapshots at random before, during and after an upgrade. A
// rollback must restore both, and in the end nothing may be left of the upgrade.
func TestUpgradeMatchesSavedTreeCopies(t *testing.T) {
	long.ReducePropertyTestCases(t)
	defer func(n int) { maxInodesFreedPerOp = n }(maxInodesFreedPerOp)
	property.Check(t, func(rt *rapid.T) {
		maxInodesFreedPerOp = rapid.SampledFrom([]int{1, 3, 4096}).Draw(rt, "reapLimit")
		x := &snapshotModelTest{testNamespace: newTestNamespace(t), rt: rt,
			expected: map[string]treeCopy{}, copiedFrom: map[dfs.BlockID]dfs.BlockID{}}
		x.mustApply(&op.Upgrade{Action: op.UpgradePrepare})
		x.mustApply(&op.Upgrade{Action: op.UpgradeFinalize,
			Level: rapid.SampledFrom([]feature.Level{feature.Base, feature.Latest}).Draw(rt, "level")})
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
		tree, snapshots := readTreeIntoCopy(rt, x.s, "/"), x.listSnapshots()
		copies, openBlocks := maps.Clone(x.expected), x.s.settingsByID(openBlockKey)
		rt.Repeat(actions)
		x.compareSnapshotContents()

		if rapid.Bool().Draw(rt, "finalize") {
			x.mustApply(&op.Upgrade{Action: op.UpgradeFinalize})
		} else {
			for _, b := range x.rollBackUpgrade().Rollback.Copies {
				info, _ := x.s.Block(b.ID)
				source, _ := x.s.TruncateSourceBlock(info.File)
				x.copiedFrom[b.ID] = source.ID
			}
			got := readTreeIntoCopy(rt, x.s, "/")
			for path, blocks := range got.files {
				// The block that was being written may have grown.
				last := blocks[len(blocks)-1]
				if openBlocks[uint64(last.ID)] != "" && last.Length > tree.blocks[last.ID] {
					got.lines[path] = tree.lines[path]
					blocks[len(blocks)-1].Length = tree.blocks[last.ID]
					got.files[path] = slices.DeleteFunc(blocks, func(b dfs.Block) bool { return b.Length == 0 })
				}
			}
			x.requireSameTree(tree, got)
			require.Equal(rt, tree.quotas, got.quotas)
			require.Equal(rt, snapshots, x.listSnapshots())
			isPoint := func(key string, _ treeCopy) bool { return strings.HasPrefix(key, "/") }
			maps.DeleteFunc(copies, isPoint)
			maps.DeleteFunc(x.expected, func(key string, c treeCopy) bool { return !isPoint(key, c) })
			maps.Copy(x.expected, copies)
			x.finishBlockRecoveries()
		}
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

func TestUpgradeRollbackRestoresSnapshotsAndPolicies(t *testing.T) {
	h := newTestNamespace(t)
	h.writeFile("/a/f", 7)
	dir := h.inodeID("/a")
	h.mustApply(&op.DirSnapshot{Action: op.SnapshotAllow, Dir: dir})
	h.mustApply(&op.DirSnapshot{Action: op.SnapshotCreate, Dir: dir, Name: "s"})
	h.mustApply(&op.Delete{Parent: dir, Name: "f"})
	h.mustApply(newStorageTypeQuotaOp(dir, dfs.StorageDisk, 1<<40))
	usage := func() int64 {
		_, bytes := h.s.tree.QuotaUsage(h.s.tree.LookupLiveInode(dir))
		return bytes
	}
	h.mustApply(&op.Upgrade{Action: op.UpgradePrepare})

	h.mustApply(&op.DirSnapshot{Action: op.SnapshotRename, Dir: dir, Name: "s", NewName: "t"})
	h.mustApply(&op.DirSnapshot{Action: op.SnapshotDelete, Dir: dir, Name: "t"})
	require.Zero(t, usage())
	h.mustApply(&op.DirSnapshot{Action: op.SnapshotDisallow, Dir: dir})
	h.mustApply(&op.Delete{Parent: dfs.RootInodeID, Name: "a", Recursive: true})
	h.mustApply(&op.ECPolicy{ECPolicyRecord: op.ECPolicyRecord{ID: 2, State: dfs.ECEnabled}})
	h.s = saveAndReloadImage(t, h.s)

	h.rollBackUpgrade()
	require.Len(t, readTreeIntoCopy(t, h.s, "/a/.snapshot/s").files["/f"], 1)
	require.EqualValues(t, 3*7, usage())
	require.Equal(t, []uint64{uint64(dir)}, h.s.tree.DirsWithStorageTypeQuota())
	require.Equal(t, dfs.ECDisabled, h.s.ECPolicyState(dfs.SystemECPolicy(2), ""))
	require.NoError(t, h.s.CheckInvariants())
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
	requireRefused(op.UpgradeFinalize, op.UpgradeBeginRollback, op.UpgradeRollback)
	h.mustApply(&op.Upgrade{Action: op.UpgradePrepareImport, Level: feature.Latest})
	require.True(t, h.s.Upgrade().Imported)
	require.False(t, h.s.RestorePoints()[0].Auto, "the restore point must not expire")
	_, err := h.apply(&op.DirSnapshot{Action: op.SnapshotDelete, Dir: dfs.RootInodeID,
		Name: UpgradePoint, Flags: op.SnapshotPoint})
	require.ErrorContains(t, err, "belongs to the rolling upgrade")
	requireRefused(op.UpgradePrepare, op.UpgradeBeginRollback, op.UpgradeRollback)
	h.mustApply(&op.Upgrade{Action: op.UpgradeFinalize, Level: feature.Base})
	require.Equal(t, feature.Latest, h.s.FeatureLevel(), "the level never falls")

	h.mustApply(&op.Upgrade{Action: op.UpgradePrepare})
	h.mustApply(&op.Upgrade{Action: op.UpgradeBeginRollback})
	requireRefused(op.UpgradePrepare, op.UpgradeFinalize)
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

// While a deleted snapshot is being cleaned up, its root can be saved for it once more.
func TestImageWithMovedRootOfDeletedSnapshotLoads(t *testing.T) {
	defer func(n int) { maxInodesFreedPerOp = n }(maxInodesFreedPerOp)
	tn := newTestNamespace(t)
	tn.mkdir("/a/b")
	dir, child := dfs.RootInodeID+1, dfs.RootInodeID+2
	tn.mustApply(&op.DirSnapshot{Action: op.SnapshotAllow, Dir: dir})
	tn.mustApply(&op.DirSnapshot{Action: op.SnapshotCreate, Dir: dir, Name: "s"})
	tn.mustApply(&op.SetAttr{Target: child, Mask: op.AttrMode, Mode: 0o700})
	tn.mustApply(&op.Upgrade{Action: op.UpgradePrepare})
	tn.mustApply(&op.DirSnapshot{Action: op.SnapshotDelete, Dir: dir, Name: "s"})
	tn.mustApply(&op.Delete{Parent: dfs.RootInodeID, Name: "a", Target: dir, Recursive: true})
	tn.rollBackUpgrade()
	maxInodesFreedPerOp = 1
	tn.mustApply(&op.DirSnapshot{Action: op.SnapshotDelete, Dir: dir, Name: "s"})
	tn.mustApply(&op.SetAttr{Target: dir, Mask: op.AttrMode, Mode: 0o700})
	saveAndReloadImage(t, tn.s)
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
		tn.mustApply(&op.CommitSync{Block: b, Stamp: stamp, Length: 7, Close: true})
	}
	require.Empty(t, tn.s.ListOpenFiles(0, 10))
	_, exists := tn.s.Block(source.ID)
	require.False(t, exists)
	tn.replayAndCompareDigest()
}
