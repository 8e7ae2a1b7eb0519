package namespace

import (
	"maps"
	"math"
	"slices"
	"strconv"

	"redoubt/dfs"
	"redoubt/internal/feature"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
)

// A rolling upgrade is in progress for as long as the restore point UpgradePoint exists. It takes
// the place of HDFS's rollback image and of the DataNodes' trash.
//
//	none --prepare--> in progress --finalize--------------------------------> none, higher level
//	                              --begin rollback--> rolling back --rollback--> none
//
// A restore point covers only the tree. What else a rollback restores is saved in cluster settings:
// the snapshots, the snapshottable directories and the erasure coding policies. A snapshot that is
// deleted during the upgrade disappears, but its cleanup waits for the upgrade's end.

// UpgradePoint is the name of the restore point of a rolling upgrade. No user can create or delete
// a restore point with this name.
const UpgradePoint = "@upgrade"

// Keys of cluster settings. Those below upgradePrefix exist only during an upgrade, and those that
// end in a dot are followed by an ID.
const (
	featureLevelKey = "redoubt.feature.level"

	upgradePrefix    = "redoubt.upgrade."
	importedKey      = upgradePrefix + "imported"
	rollingBackKey   = upgradePrefix + "rollback"
	nextBlockKey     = upgradePrefix + "nextblock"
	nextStampKey     = upgradePrefix + "nextstamp"
	snapshotNameKey  = upgradePrefix + "snapshot."      // snapshot number: its name
	snapshottableKey = upgradePrefix + "snapshottable." // directory: 1
	ecPolicyStateKey = upgradePrefix + "ecpolicy."      // policy: its state
	openBlockKey     = upgradePrefix + "open."          // block under construction: its file
)

// UpgradeState describes the rolling upgrade in progress. It is zero if there is none.
type UpgradeState struct {
	TxID        dfs.TxID     // the transaction that started the upgrade
	StartTime   int64        // in Unix ms
	NextBlock   dfs.BlockID  // the next block ID at the start
	NextStamp   dfs.GenStamp // the next generation stamp at the start
	Imported    bool         // an import started the upgrade
	RollingBack bool         // a rollback has been decided, but not yet applied
}

// InProgress reports whether an upgrade was started, and neither finalized nor rolled back.
func (u UpgradeState) InProgress() bool { return u.TxID != 0 }

// Upgrade returns the state of the rolling upgrade.
func (s *State) Upgrade() UpgradeState {
	point := s.history.restorePointByName(UpgradePoint)
	if point == nil {
		return UpgradeState{}
	}
	return UpgradeState{
		TxID:        dfs.TxID(point.pointTxID),
		StartTime:   point.time,
		NextBlock:   dfs.BlockID(s.numericSetting(nextBlockKey)),
		NextStamp:   dfs.GenStamp(s.numericSetting(nextStampKey)),
		Imported:    s.numericSetting(importedKey) != 0,
		RollingBack: s.numericSetting(rollingBackKey) != 0,
	}
}

// FeatureLevel returns the cluster's feature level.
func (s *State) FeatureLevel() feature.Level {
	if level := s.numericSetting(featureLevelKey); level != 0 {
		return feature.Level(level)
	}
	if len(s.tree.ECPolicies()) > 0 { // erasure coding is older than feature levels
		return feature.ErasureCoding
	}
	return feature.Base
}

// checkImageFeatureLevel fails if an image needs newer software. It must run before the other
// sections are read, or such an image would be taken for a corrupt one.
func checkImageFeatureLevel(src dfs.SectionSource) error {
	return loadImageSections(src, func(record any) error {
		if r := record.(*inode.SettingRecord); r.Key == featureLevelKey {
			return feature.Level(parseNumber(r.Value)).CheckSupported(feature.Latest, "this NameNode")
		}
		return nil
	}, SectionSettings)
}

func (s *State) validateUpgradeOp(o *op.Upgrade) error {
	u := s.Upgrade()
	switch o.Action {
	case op.UpgradePrepare, op.UpgradePrepareImport:
		if u.InProgress() {
			return errConflict
		}
		return s.validateNewRestorePoint("")
	case op.UpgradeNextImportedStamp:
		if s.tree.Counters().NextGenStamp > inode.MaxGenStamp {
			return dfs.Errorf(dfs.Other, "generation stamps are exhausted")
		}
		return nil
	case op.UpgradeFinalize:
		if !u.InProgress() || u.RollingBack {
			return errConflict
		}
		return nil
	case op.UpgradeBeginRollback:
		if !u.InProgress() || u.Imported {
			return errConflict
		}
		return nil
	case op.UpgradeRollback:
		if !u.RollingBack {
			return errConflict
		}
		return s.validateUpgradeRollback(o.Undo)
	}
	return dfs.Errorf(dfs.IllegalArgument, "unknown upgrade action %d", o.Action)
}

// validateUpgradeRollback fails with dfs.Retriable if open files must be recovered first.
func (s *State) validateUpgradeRollback(undoName string) error {
	if err := s.validateUndoPoint(undoName); err != nil {
		return err
	}
	for block, file := range s.settingsByID(openBlockKey) {
		ref := s.tree.BlockRefByInternalID(block)
		if ref != 0 && s.tree.BlockAt(ref).State() != dfs.BlockCompleted &&
			s.tree.InodeAt(s.tree.FileSlotOfBlock(ref)).ID() != parseNumber(file) {
			return dfs.Errorf(dfs.Retriable, "A block that has moved to another file is still open.")
		}
	}
	return s.validateFileRollback(s.history.restorePointByName(UpgradePoint))
}

func (s *State) applyUpgradeOp(o *op.Upgrade) (any, error) {
	if err := s.validateUpgradeOp(o); err != nil {
		return nil, err
	}
	r := &op.SnapshotResult{DeleteResult: op.DeleteResult{OK: true}}
	switch o.Action {
	case op.UpgradePrepare:
		s.prepareUpgrade(o.Head, r)
	case op.UpgradeNextImportedStamp:
		return s.newImportedGenStamp(), nil
	case op.UpgradePrepareImport:
		s.prepareUpgrade(o.Head, r)
		s.setNumericSetting(importedKey, 1)
		s.raiseFeatureLevel(o.Level)
	case op.UpgradeFinalize:
		if s.Upgrade().Imported {
			s.recheckConcatenatedBlocks()
		}
		s.raiseFeatureLevel(o.Level)
		s.endUpgrade(r)
	case op.UpgradeBeginRollback:
		s.setNumericSetting(rollingBackKey, 1)
	case op.UpgradeRollback:
		s.rollBackUpgrade(o, r)
		s.endUpgrade(r)
	}
	return r, nil
}

func (s *State) raiseFeatureLevel(level feature.Level) {
	s.setNumericSetting(featureLevelKey, uint64(max(level, s.FeatureLevel())))
}

// prepareUpgrade saves everything that rollBackUpgrade restores.
func (s *State) prepareUpgrade(head op.Head, r *op.SnapshotResult) {
	// The upgrade suspends the cleanup of older snapshots, which must not stop halfway.
	s.cleanUpDeletedSnapshots(math.MaxInt, &r.DeleteResult)
	r.DedupParityGroups()
	r.Pending = s.HasPendingDeletes()

	s.history.createRestorePoint(&op.DirSnapshot{Head: head}, UpgradePoint)
	s.setNumericSetting(nextBlockKey, s.tree.Counters().NextBlock)
	s.setNumericSetting(nextStampKey, s.tree.Counters().NextGenStamp)
	for _, m := range s.history.snap.snapshots.Values() {
		if m.pointTxID == 0 {
			s.tree.SetClusterSetting(keyWithID(snapshotNameKey, m.number), m.name)
		}
	}
	for _, id := range s.history.snap.dirs.Keys() {
		if s.IsSnapshottable(dfs.InodeID(id)) {
			s.setNumericSetting(keyWithID(snapshottableKey, id), 1)
		}
	}
	for _, row := range s.tree.ECPolicies() {
		s.setNumericSetting(keyWithID(ecPolicyStateKey, uint64(row.Policy.ID)), uint64(row.State))
	}
	for _, id := range s.tree.DirsWithStorageTypeQuota() { // a delete drops these quotas unsaved
		s.history.saveInodeVersion(s.tree.SlotByID(id))
		s.history.saveQuotasBeforeChange(id)
	}
	for id := s.tree.NextOpenFile(0); id != 0; id = s.tree.NextOpenFile(id) {
		s.saveOpenBlock(id)
	}
}

// saveOpenBlock makes the upgrade's restore point keep the block that is being written to a file,
// even if the block seems empty. Only DataNodes know how much the writer has flushed, so a rollback
// keeps the whole block, as in HDFS. Striped files cannot be flushed.
func (s *State) saveOpenBlock(fileID uint64) {
	slot := s.tree.LookupLiveInode(dfs.InodeID(fileID))
	if slot == 0 || s.tree.InodeAt(slot).IsStriped() {
		return
	}
	last := s.tree.LastBlockRef(slot)
	if last == 0 || s.tree.BlockAt(last).State() != dfs.BlockUnderConstruction {
		return
	}
	s.setNumericSetting(keyWithID(openBlockKey, s.tree.BlockAt(last).ID()), fileID)
	v := s.history.copyInodeForSnapshot(slot, s.history.upgradePointNumber())
	s.tree.WalkBlocks(slot, func(ref uint32) bool {
		v.blocks = append(v.blocks, s.tree.BlockAt(ref).ID())
		return true
	})
	s.history.addInodeVersion(slot, v)
}

func (s *State) rollBackUpgrade(o *op.Upgrade, r *op.SnapshotResult) {
	t := &s.history
	// Without snapshots, every directory can be moved or deleted.
	for _, id := range t.snap.dirs.Keys() {
		dir, _ := t.snap.dirs.Get(id)
		t.setSnapshottableDir(id, snapshottableDir{snapshots: dir.snapshots})
	}
	for _, m := range t.snap.snapshots.Values() {
		if m.pointTxID == 0 {
			t.unlinkSnapshot(m)
		}
	}
	s.rollBackTree(&op.DirSnapshot{Head: o.Head, NewName: o.Undo, Flags: op.SnapshotInHistoryWindow},
		t.restorePointByName(UpgradePoint), s.settingsByID(openBlockKey), r)

	for id := range s.settingsByID(snapshottableKey) {
		dir, _ := t.snap.dirs.Get(id)
		t.setSnapshottableDir(id, snapshottableDir{allowed: true, snapshots: dir.snapshots})
	}
	names := s.settingsByID(snapshotNameKey)
	for _, number := range slices.Sorted(maps.Keys(names)) {
		t.relinkSnapshot(number, names[number])
	}
	for _, row := range s.tree.ECPolicies() {
		row.State = dfs.ECState(s.numericSetting(keyWithID(ecPolicyStateKey, uint64(row.Policy.ID))))
		if row.State == 0 && row.Policy.ID >= dfs.FirstUserECPolicy {
			row.State = dfs.ECRemoved // added since, and files in other restore points may use it
		}
		s.tree.PutECPolicy(row)
	}
}

// endUpgrade deletes everything that prepareUpgrade has saved.
func (s *State) endUpgrade(r *op.SnapshotResult) {
	var keys []string
	s.tree.ForEachSetting(upgradePrefix, func(key, _ string) bool {
		keys = append(keys, key)
		return true
	})
	for _, key := range keys {
		s.tree.SetClusterSetting(key, "")
	}
	s.deleteSnapshot(s.history.restorePointByName(UpgradePoint), r)
}

// upgradePointNumber returns the snapshot number of the upgrade's restore point, or 0.
func (t *versionedTree) upgradePointNumber() uint64 {
	return t.snap.byName[snapshotName{name: UpgradePoint}]
}

// nextSnapshotToCleanUp returns the number of the oldest deleted snapshot that may be cleaned up,
// or 0. Those from before an upgrade must wait, because a rollback may need their inode versions.
func (t *versionedTree) nextSnapshotToCleanUp() uint64 {
	if t.snap.deleting.Len() == 0 {
		return 0
	}
	number, _, _ := t.snap.deleting.Ceiling(t.upgradePointNumber())
	return number
}

// unlinkSnapshot deletes a directory snapshot and removes it from its directory at once, so that
// the directory can be deleted before the snapshot is cleaned up. A newer restore point must keep
// the directory's inode until then; snapshots are cleaned up oldest first.
func (t *versionedTree) unlinkSnapshot(m *snapshotEntry) {
	next := *m
	next.deleted, next.name = true, ""
	t.putSnapshot(&next)
	dir, _ := t.snap.dirs.Get(m.root)
	dir.snapshots = removeFromSortedList(dir.snapshots, m.number)
	t.setSnapshottableDir(m.root, dir)
	t.rechargeRetainedInodes(m.number)
}

// isUnlinked reports whether unlinkSnapshot has deleted the snapshot.
func (e *snapshotEntry) isUnlinked() bool { return e.deleted && e.name == "" }

// relinkSnapshot undoes unlinkSnapshot. The snapshot's cleanup must not have begun.
func (t *versionedTree) relinkSnapshot(number uint64, name string) {
	m, _ := t.snap.snapshots.Get(number)
	next := *m
	next.deleted, next.name = false, name
	t.snap.deleting.Delete(number)
	t.putSnapshot(&next)
	dir, _ := t.snap.dirs.Get(m.root)
	at, _ := slices.BinarySearch(dir.snapshots, number)
	dir.snapshots = slices.Insert(slices.Clip(dir.snapshots), at, number)
	t.setSnapshottableDir(m.root, dir)
	t.rechargeRetainedInodes(m.number)
}

// rechargeRetainedInodes updates the quotas to which a snapshot's deleted files are charged.
func (t *versionedTree) rechargeRetainedInodes(number uint64) {
	t.snap.versionEnds.Ascend(versionEnd{until: number}, func(e versionEnd) bool {
		if e.until != number {
			return false
		}
		shadowID, _ := t.snap.shadowFiles.Get(e.id)
		for _, id := range []uint64{e.id, shadowID} {
			if slot := t.tree.SlotByID(id); slot != 0 && t.tree.InodeAt(slot).IsDeletedButRetained() {
				t.tree.StopRetainingForSnapshot(slot)
				t.chargeTruncatedBlocksToQuota(e.id, slot)
			}
		}
		return true
	})
}

func keyWithID(prefix string, id uint64) string { return prefix + strconv.FormatUint(id, 10) }

// settingsByID returns the cluster settings whose keys consist of prefix and an ID.
func (s *State) settingsByID(prefix string) map[uint64]string {
	values := map[uint64]string{}
	s.tree.ForEachSetting(prefix, func(key, value string) bool {
		values[parseNumber(key[len(prefix):])] = value
		return true
	})
	return values
}

// numericSetting returns the value of a cluster setting, or 0 if it is not set.
func (s *State) numericSetting(key string) uint64 {
	if text, ok := s.tree.ClusterSetting(key); ok {
		return parseNumber(text)
	}
	return 0
}

func (s *State) setNumericSetting(key string, value uint64) {
	s.tree.SetClusterSetting(key, strconv.FormatUint(value, 10))
}

// parseNumber parses a number that this file has written.
func parseNumber(text string) uint64 {
	n, _ := strconv.ParseUint(text, 10, 64)
	return n
}
