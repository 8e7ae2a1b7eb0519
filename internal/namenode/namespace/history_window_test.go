package namespace

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/feature"
	"redoubt/internal/test/long"
	"redoubt/internal/test/property"
)

// historyWindowTest is a fixture for testing rollback to any past transaction. For each
// transaction, it keeps the undo record and a full copy of the resulting tree.
type historyWindowTest struct {
	snapshotModelTest
	undoRecords map[int][]byte
	copies      map[int]treeCopy
}

func newHistoryWindowTest(t *testing.T, rt *rapid.T) *historyWindowTest {
	x := &historyWindowTest{undoRecords: map[int][]byte{}, copies: map[int]treeCopy{}}
	x.snapshotModelTest = snapshotModelTest{
		testNamespace: newTestNamespace(t),
		rt:            rt,
		expected:      map[string]treeCopy{},
		copiedFrom:    map[dfs.BlockID]dfs.BlockID{},
	}
	x.afterOp = func() {
		n := len(x.recs)
		x.undoRecords[n] = x.s.AppendUndoRecord(nil)
		if x.s.HistoryWindowStart() != 0 {
			x.copies[n] = readTreeIntoCopy(rt, x.s, "/")
		}
	}
	return x
}

// createAutoRestorePoint creates an automatic restore point and returns its name. The tree can then
// be rolled back to any later transaction.
func (h *historyWindowTest) createAutoRestorePoint() string {
	return h.mustApply(&op.DirSnapshot{Action: op.SnapshotCreate, Dir: dfs.RootInodeID,
		Flags: op.SnapshotPoint | op.SnapshotInHistoryWindow}).(*op.SnapshotResult).Name
}

// collectUndoRecords gathers the undo records needed to rebuild the tree as of tx, working
// backwards from the next restore point.
func (h *historyWindowTest) collectUndoRecords(t require.TestingT, tx dfs.TxID, timeMillis int64) *UndoCollector {
	until := h.s.NextRestorePointTxID(tx)
	c := NewUndoCollector(tx, timeMillis, until)
	for n := tx + 1; n <= until; n++ {
		require.NoError(t, c.AddUndoRecord(h.undoRecords[int(n)]))
	}
	return c
}

// createRestorePointAtTxID creates a restore point of the tree as it was just after the past
// transaction tx.
func (h *historyWindowTest) createRestorePointAtTxID(tx int) string {
	if h.s.NextRestorePointTxID(dfs.TxID(tx)) == 0 {
		h.createAutoRestorePoint()
	}
	c := h.collectUndoRecords(h.rt, dfs.TxID(tx), int64(tx))
	for _, n := range h.s.RollbacksAfter(h.s.NextRestorePointTxID(dfs.TxID(tx))) {
		require.NoError(h.rt, c.AddRollback(n, h.undoRecords[int(n)]))
	}
	r, err := h.apply(c.RetroactiveRestorePointOp())
	if dfs.Is(err, dfs.Retriable) {
		h.finishRecoveriesAndDeletes()
		r, err = h.apply(c.RetroactiveRestorePointOp())
	}
	require.NoError(h.rt, err)
	return r.(*op.SnapshotResult).Name
}

// The test changes a tree at random and copies it after each transaction. Reading the tree as of
// any transaction, or rolling back to it, must match that copy, down to the blocks.
func TestPastTransactionsMatchSavedTreeCopies(t *testing.T) {
	long.ReducePropertyTestCases(t)
	defer func(n int) { maxInodesFreedPerOp = n }(maxInodesFreedPerOp)
	property.Check(t, func(rt *rapid.T) {
		maxInodesFreedPerOp = rapid.SampledFrom([]int{1, 3, 4096}).Draw(rt, "reapLimit")
		x := newHistoryWindowTest(t, rt)
		if rapid.Bool().Draw(rt, "seals") {
			x.enableSealedBlocks()
		}
		x.mkdir("/a/b")
		x.mkdir("/b")
		x.writeFile("/a/b/c", 1<<20+3)
		x.mustApply(&op.SetAttr{Target: dfs.RootInodeID, Mask: op.AttrPolicy, Policy: 7})
		x.createAutoRestorePoint()
		actions := x.randomActionsByName()
		delete(actions, "forget")
		delete(actions, "snapshot")
		actions["point"] = func(*rapid.T) { x.createAutoRestorePoint() }
		actions["recall"] = func(*rapid.T) { x.readTreeAtRandomTxID() }
		actions["back"] = func(*rapid.T) {
			name, want := x.readTreeAtRandomTxID()
			r, err := x.apply(
				&op.DirSnapshot{Action: op.SnapshotRollback, Dir: dfs.RootInodeID, Name: name, NewName: fmt.Sprint("u", len(x.recs)), Flags: op.SnapshotPoint},
			)
			if err != nil {
				require.True(x.rt, dfs.Is(err, dfs.Retriable), err)
				x.rt.Skip("refused")
			}
			for _, b := range r.(*op.SnapshotResult).Rollback.Copies {
				info, _ := x.s.Block(b.ID)
				src, _ := x.s.TruncateSourceBlock(info.File)
				x.copiedFrom[b.ID] = src.ID
			}
			x.requireSameTree(want, readTreeIntoCopy(x.rt, x.s, "/"))
		}
		actions["drop"] = func(*rapid.T) {
			points := x.s.RestorePoints()
			k := rapid.IntRange(0, len(points)-1).Draw(rt, "point")
			if k > 0 && slices.Contains(x.s.RollbacksAfter(0), points[k].TxID) {
				rt.Skip("made by a rollback")
			}
			x.mustApply(&op.DirSnapshot{Action: op.SnapshotDelete, Dir: dfs.RootInodeID, Name: points[k].Name, Flags: op.SnapshotPoint})
			if x.s.HistoryWindowStart() == 0 {
				x.createAutoRestorePoint()
				clear(x.copies)
				x.copies[len(x.recs)] = readTreeIntoCopy(x.rt, x.s, "/")
			}
		}
		actions[""] = func(*rapid.T) { require.NoError(x.rt, x.s.CheckInvariants()) }
		rt.Repeat(actions)
		for _, p := range x.s.RestorePoints() {
			x.mustApply(&op.DirSnapshot{Action: op.SnapshotDelete, Dir: dfs.RootInodeID, Name: p.Name, Flags: op.SnapshotPoint})
		}
		x.finishBlockRecoveries()
		x.finishRecoveriesAndDeletes()
		c := x.s.Counts()
		require.EqualValues(rt, len(readTreeIntoCopy(rt, x.s, "/").lines), c.Files+c.Directories, "nothing is retained without points")
		x.replayAndCompareDigest()
	})
}

// readTreeAtRandomTxID reads the tree as of a random past transaction that can still be restored.
func (h *historyWindowTest) readTreeAtRandomTxID() (name string, want treeCopy) {
	var list []int
	for _, n := range slices.Sorted(maps.Keys(h.copies)) {
		if n >= int(h.s.HistoryWindowStart()) {
			list = append(list, n)
		}
	}
	if len(list) == 0 {
		h.rt.Skip("nothing in the window")
	}
	tx := rapid.SampledFrom(list).Draw(h.rt, "transaction")
	want = h.copies[tx]
	name = h.createRestorePointAtTxID(tx)
	require.NoError(h.rt, h.s.CheckInvariants())
	h.requireSameTree(want, readTreeIntoCopy(h.rt, h.s, "/.points/"+name))
	return name, want
}

// buildGoldenHistoryWindowState builds a state that keeps deleted inodes for rollbacks, and has a
// restore point that was created afterwards for a past transaction.
func buildGoldenHistoryWindowState(t *testing.T) *testNamespace {
	x := &historyWindowTest{undoRecords: map[int][]byte{}, snapshotModelTest: snapshotModelTest{testNamespace: newTestNamespace(t)}}
	x.afterOp = func() { x.undoRecords[len(x.recs)] = x.s.AppendUndoRecord(nil) }
	x.mkdir("/a")
	cut := x.writeFile("/a/cut", 3<<20)
	x.createAutoRestorePoint()
	x.writeFile("/a/f", 1<<20+5)
	tx := len(x.recs)
	x.mustApply(&op.Delete{Parent: x.inodeID("/a"), Name: "f"})
	x.mustApply(&op.Truncate{File: cut, Length: 5, Holder: "w", Machine: "m"})
	x.mustApply(&op.Rename{SrcParent: dfs.RootInodeID, SrcName: "a", DstParent: dfs.RootInodeID, DstName: "b"})
	x.createAutoRestorePoint()
	name := x.mustApply(x.collectUndoRecords(t, dfs.TxID(tx), x.time).RetroactiveRestorePointOp()).(*op.SnapshotResult).Name
	require.NotZero(t, x.inodeID("/.points/"+name+"/a/f"))
	x.mustApply(&op.DirSnapshot{Action: op.SnapshotRollback, Dir: dfs.RootInodeID, Name: name, NewName: "undo", Flags: op.SnapshotPoint})
	x.mustApply(&op.Delete{Parent: dfs.RootInodeID, Name: "a", Recursive: true})
	return x.testNamespace
}

func TestGoldenImageWithHistoryWindow(t *testing.T) {
	s := checkGoldenImageLoads(t, goldenWindow, buildGoldenHistoryWindowState(t))
	require.Len(t, s.RollbacksAfter(0), 1)
}

// A file's lease is recovered after its directory was deleted. The tree as of an earlier
// transaction must still show the file as it was then, for both small and large directories.
func TestHistoryKeepsOpenFilesOfDeletedDirs(t *testing.T) {
	for _, others := range []int{0, 5} {
		x := &historyWindowTest{undoRecords: map[int][]byte{}, snapshotModelTest: snapshotModelTest{testNamespace: newTestNamespace(t)}}
		x.afterOp = func() { x.undoRecords[len(x.recs)] = x.s.AppendUndoRecord(nil) }
		x.createAutoRestorePoint()
		x.mkdir("/a/b")
		for i := range others {
			x.createOpenFile(fmt.Sprint("/other", i), "w")
		}
		file := x.createOpenFile("/a/b/open", "w")
		block := x.mustApply(&op.AddBlock{File: file, Holder: "w"}).(*op.AddBlockResult).Block
		was, _ := x.s.Inode(file)
		tx := dfs.TxID(len(x.recs))
		x.mustApply(&op.Delete{Parent: dfs.RootInodeID, Name: "a", Recursive: true})
		x.createAutoRestorePoint()
		x.mustApply(&op.CommitSync{Block: block, GenStamp: x.mustApply(&op.NextStamp{}).(dfs.GenStamp), Length: 5, Close: true})
		name := x.mustApply(x.collectUndoRecords(t, tx, x.time).RetroactiveRestorePointOp()).(*op.SnapshotResult).Name
		page, _ := x.s.ListDir(nil, x.inodeID("/.points/"+name+"/a/b"), "", 10)
		require.Len(t, page, 1)
		require.Equal(t, was.ModTime, page[0].ModTime)
	}
}

func TestRollbackKeepsUnchangedStorageTypeQuota(t *testing.T) {
	x := &historyWindowTest{snapshotModelTest: snapshotModelTest{testNamespace: newTestNamespace(t)}}
	x.mkdir("/a")
	a := x.inodeID("/a")
	x.mustApply(&op.SetAttr{Target: a, Mask: op.AttrTypeQuota, DSQuota: 1 << 30, QuotaType: uint8(dfs.StorageSSD)})
	before := x.s.history.currentQuotas(uint64(a))
	point := x.createAutoRestorePoint()
	x.mkdir("/a/b")
	x.mustApply(&op.DirSnapshot{Action: op.SnapshotRollback, Dir: dfs.RootInodeID, Name: point, NewName: "undo", Flags: op.SnapshotPoint})
	require.Equal(t, before, x.s.history.currentQuotas(uint64(a)))
	require.NoError(t, x.s.CheckInvariants())
}

// A rollback restores the quotas of the target transaction or restore point. Undoing the rollback
// restores the newer quotas.
func TestRollbackRestoresQuotas(t *testing.T) {
	x := &historyWindowTest{undoRecords: map[int][]byte{}, snapshotModelTest: snapshotModelTest{testNamespace: newTestNamespace(t)}}
	x.afterOp = func() { x.undoRecords[len(x.recs)] = x.s.AppendUndoRecord(nil) }
	x.mkdir("/a")
	x.createAutoRestorePoint()
	a := x.inodeID("/a")
	set := func(names int64) int {
		x.mustApply(&op.SetAttr{Target: a, Mask: op.AttrNSQuota | op.AttrDSQuota | op.AttrSaveOldQuota, NSQuota: names, DSQuota: -1})
		x.mustApply(&op.SetAttr{Target: a, Mask: op.AttrTypeQuota | op.AttrSaveOldQuota, DSQuota: names << 30, QuotaType: uint8(dfs.StorageSSD)})
		return len(x.recs)
	}
	first := set(10)
	set(20)
	x.createAutoRestorePoint()
	set(30)
	c := x.collectUndoRecords(t, dfs.TxID(first), x.time)
	back := func(name, undo string) (names, ssd int64) {
		x.mustApply(
			&op.DirSnapshot{Action: op.SnapshotRollback, Dir: dfs.RootInodeID, Name: name, NewName: undo, Flags: op.SnapshotPoint},
		)
		require.NoError(t, x.s.CheckInvariants())
		l := x.s.history.currentQuotas(uint64(a))
		return l.ns, l.types[inode.StorageTypeQuotaIndex(dfs.StorageSSD)] >> 30
	}
	for _, step := range []struct {
		to, undo string
		want     int64
	}{{x.mustApply(c.RetroactiveRestorePointOp()).(*op.SnapshotResult).Name, "u1", 10}, {"u1", "u2", 30}, {"u2", "u3", 10}} {
		names, ssd := back(step.to, step.undo)
		require.Equal(t, []int64{step.want, step.want}, []int64{names, ssd}, step.to)
	}
	x.replayAndCompareDigest()
}

func (tn *testNamespace) enableSealedBlocks() {
	tn.mustApply(&op.Upgrade{Action: op.UpgradePrepare})
	tn.mustApply(&op.Upgrade{Action: op.UpgradeFinalize, Level: feature.SealedBlocks})
}

func TestFormerMiddleBlockIsSealedWhileInHistoryWindow(t *testing.T) {
	for _, isUpgradedLate := range []bool{false, true} {
		h := newHistoryWindowTest(t, nil)
		h.afterOp = nil
		if !isUpgradedLate {
			h.enableSealedBlocks()
		}
		oldest := h.createAutoRestorePoint()
		h.writeFile("/f", 100)
		h.writeFile("/g", 100)
		file := h.inodeID("/f")
		h.mustApply(&op.Concat{Target: file, Sources: []dfs.InodeID{h.inodeID("/g")}})
		h.mustApply(&op.Truncate{File: file, Length: 100})
		if isUpgradedLate {
			h.enableSealedBlocks()
		}
		require.True(t, h.s.SnapshotRequiresAppendToNewBlock(file))
		h.replayAndCompareDigest()
		h.createAutoRestorePoint()
		h.mustApply(&op.DirSnapshot{Action: op.SnapshotDelete, Dir: dfs.RootInodeID, Name: oldest, Flags: op.SnapshotPoint})
		require.False(t, h.s.SnapshotRequiresAppendToNewBlock(file))
		require.Zero(t, h.s.history.snap.window.deletedAt.Len())
	}
}

func TestFormerMiddleBlockIsSealedWhenConcatMakesItShort(t *testing.T) {
	h := newHistoryWindowTest(t, nil)
	h.afterOp = nil
	h.enableSealedBlocks()
	h.createAutoRestorePoint()
	source := h.writeFile("/source", 1<<20+100)
	h.mustApply(&op.Truncate{File: source, Length: 1 << 20})
	h.mustApply(&op.Create{Parent: dfs.RootInodeID, Names: []string{"target"}, Owner: "u",
		Holder: "writer", Flags: protocol.CreateFlagCreate, Replication: 3, BlockSize: 2 << 20})
	target := h.inodeID("/target")
	h.mustApply(&op.Close{File: target, Holder: "writer"})
	h.mustApply(&op.Concat{Target: target, Sources: []dfs.InodeID{source}})
	require.True(t, h.s.SnapshotRequiresAppendToNewBlock(target))
	require.NoError(t, h.s.CheckInvariants())
	h.replayAndCompareDigest()
}
