package namespace

import (
	"slices"
	"strconv"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
)

// A restore point is a snapshot of the root under its own path, /.points/NAME. Like any snapshot,
// it costs nothing until something changes, and it retains deleted inodes. Unlike a snapshot, it
// does not require the root to be snapshottable, and the tree can be rolled back to it.
//
// Automatic restore points are named after their transaction, for example @4711.

// validateRestorePointOp validates an op and returns the existing restore point that it names. It
// returns nil if the op creates a restore point.
func (s *State) validateRestorePointOp(o *op.DirSnapshot) (m *snapshotEntry, err error) {
	if o.Dir != dfs.RootInodeID {
		return nil, dfs.Errorf(dfs.IllegalArgument, "a restore point must be of the root, not of inode %d", o.Dir)
	}
	m = s.history.restorePointByName(o.Name)
	switch o.Action {
	case op.SnapshotCreate:
		return nil, s.validateNewRestorePoint(o.Name)
	case op.SnapshotDelete, op.SnapshotRollback:
		if m == nil {
			return nil, NoRestorePointError(o.Name)
		}
		if o.Name == UpgradePoint {
			return nil, dfs.Errorf(dfs.IllegalArgument, "The restore point %s belongs to the rolling upgrade. "+
				"Finalize the upgrade or roll it back.", UpgradePoint)
		}
		if o.Action == op.SnapshotDelete {
			return m, nil
		}
		if err := s.validateUndoPoint(o.NewName); err != nil {
			return nil, err
		}
		return m, s.validateRollbackOp(m)
	}
	return nil, dfs.Errorf(dfs.IllegalArgument, "unknown restore point action %d", o.Action)
}

// validateUndoPoint checks that a rollback can save the current tree under the given name.
func (s *State) validateUndoPoint(name string) error {
	if err := s.validateNewRestorePoint(name); err != nil {
		return err
	}
	switch {
	case s.history.snap.window.startTxID == 0:
	case name == "":
		return dfs.Errorf(dfs.IllegalArgument, "the restore point that undoes a rollback needs a name")
	case s.history.snap.snapshots.Len()+2 > maxSnapshotCount:
		return s.history.tooManySnapshotsError()
	}
	return nil
}

func (s *State) validateNewRestorePoint(name string) error {
	switch {
	case s.history.snap.snapshots.Len() >= maxSnapshotCount:
		return s.history.tooManySnapshotsError()
	case name == "":
		return nil
	case s.history.restorePointByName(name) != nil:
		return &dfs.Error{Kind: dfs.AlreadyExists, Msg: "There is already a restore point " + strconv.Quote(name) + "."}
	case name[0] == '@' || name == ".reserved" || s.validateNewInodeNames(inode.RootSlot, []string{name}) != nil:
		return dfs.Errorf(dfs.IllegalArgument, "Invalid restore point name: %q. It must be a valid file name that does not begin with @.", name)
	}
	return nil
}

// applyRestorePointOp creates, deletes or rolls back to a restore point. The op must be valid.
func (s *State) applyRestorePointOp(o *op.DirSnapshot, snapshot *snapshotEntry, r *op.SnapshotResult) {
	switch o.Action {
	case op.SnapshotCreate:
		m := s.history.createRestorePoint(o, o.Name)
		r.Number, r.Name = m.number, m.name
	case op.SnapshotDelete:
		s.deleteSnapshot(snapshot, r)
	case op.SnapshotRollback:
		s.rollBackTree(o, snapshot, r)
	}
}

// rollBackTree saves the tree as the restore point o.NewName, and rolls it back to target.
func (s *State) rollBackTree(o *op.DirSnapshot, target *snapshotEntry, r *op.SnapshotResult) {
	undo := s.history.createRestorePoint(o, o.NewName)
	r.Number, r.Name = undo.number, undo.name
	b := rollback{s: s, target: target, deleted: &r.DeleteResult, result: new(op.RollbackResult)}
	b.run()
	if s.history.snap.window.startTxID != 0 {
		s.history.recordRollback(o.Time)
	}
	r.Rollback = b.result
	s.events.recordRollback()
	r.DedupParityGroups()
}

// RestorePointDiff returns the changes that lead from the current state back to a restore point.
func (s *State) RestorePointDiff(name string, pause Pause) (*protocol.SnapshotDiff, error) {
	m := s.history.restorePointByName(name)
	if m == nil {
		return nil, NoRestorePointError(name)
	}
	d := snapshotDiffer{s: s, dir: uint64(dfs.RootInodeID), earlier: m, pause: pause}
	changes := d.computeChanges()
	return &protocol.SnapshotDiff{Root: "/", To: name, Reversed: true, Changes: changes}, d.err
}

// dotPoints is the name of the virtual directory that lists the restore points.
const dotPoints = ".points"

// NoRestorePointError returns the error for a restore point that does not exist.
func NoRestorePointError(name string) error {
	return &dfs.Error{Kind: dfs.NotFound, Msg: "There is no restore point " + strconv.Quote(name) + ", or it was deleted."}
}

// tooManySnapshotsError returns the error for exceeding the limit on snapshots and restore points.
func (t *versionedTree) tooManySnapshotsError() error {
	return snapshotError("there are already %d snapshots and restore points, and no more are possible", t.snap.snapshots.Len())
}

// createRestorePoint creates a restore point. An empty name defaults to the TxID, as in @4711.
func (t *versionedTree) createRestorePoint(o *op.DirSnapshot, name string) *snapshotEntry {
	if name == "" {
		name = "@" + strconv.FormatUint(uint64(t.txID), 10)
	}
	return t.createSnapshot(&snapshotEntry{root: uint64(dfs.RootInodeID), name: name, time: o.Time, captureOpenFiles: true, pointTxID: max(uint64(t.txID), 1),
		inWindow: o.Action == op.SnapshotCreate && o.Flags&op.SnapshotInHistoryWindow != 0})
}

// restorePointByName returns the restore point with the given name, or nil.
func (t *versionedTree) restorePointByName(name string) *snapshotEntry {
	m, _ := t.snap.snapshots.Get(t.snap.byName[snapshotName{name: name}])
	return m
}

// liveRestorePoints returns the restore points that are not deleted, oldest first.
func (t *versionedTree) liveRestorePoints() (list []*snapshotEntry) {
	if t.snap.window.pointCount == 0 {
		return nil
	}
	root, _ := t.snap.dirs.Get(uint64(dfs.RootInodeID))
	for _, number := range root.snapshots {
		if m, _ := t.snap.snapshots.Get(number); m.pointTxID != 0 && !m.deleted {
			list = append(list, m)
		}
	}
	return list
}

// dirHasSnapshots reports whether a directory has snapshots other than restore points.
func (t *versionedTree) dirHasSnapshots(root snapshottableDir) bool {
	return slices.ContainsFunc(root.snapshots, func(number uint64) bool {
		m, _ := t.snap.snapshots.Get(number)
		return m.pointTxID == 0
	})
}

// RestorePoints returns all restore points, oldest first.
func (s *State) RestorePoints() (list []protocol.RestorePoint) {
	for _, m := range s.history.liveRestorePoints() {
		list = append(list, protocol.RestorePoint{Name: m.name, Time: m.time, TxID: dfs.TxID(m.pointTxID),
			Auto: m.name[0] == '@' && m.name != UpgradePoint})
	}
	return list
}

// HasChangedSinceRestorePoint reports whether the tree may have changed since the named restore
// point.
func (s *State) HasChangedSinceRestorePoint(name string) bool {
	m := s.history.restorePointByName(name)
	if m == nil || s.tree.Counters().NextInode != m.nextInodeID {
		return true
	}
	_, changed := s.history.snap.versionEnds.Ceiling(versionEnd{until: m.number})
	return changed
}

// RestorePointUsage returns the number and replicated size of the deleted inodes that are kept only
// for restore points or for snapshots of the root directory.
func (s *State) RestorePointUsage() (inodes, bytes int64) {
	if s.history.snap.window.pointCount == 0 {
		return 0, 0
	}
	inodes, bytes = s.tree.QuotaUsage(inode.RootSlot)
	inodes--
	s.tree.ForEachChild(inode.RootSlot, func(i uint32) bool {
		ns, ds := s.tree.QuotaUsage(i)
		inodes, bytes = inodes-ns, bytes-ds
		return true
	})
	return inodes, bytes
}

func (t *versionedTree) snapshotContainsInode(inodeID uint64, snapshot *snapshotEntry) bool {
	return t.newestSnapshotContainingInode(inodeID, snapshot.number-1, snapshot.number+1) == snapshot.number
}
