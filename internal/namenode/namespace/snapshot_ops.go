package namespace

import (
	"cmp"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/batchsize"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
)

// validateSnapshotOp validates a snapshot op and returns the directory and the snapshot that it
// refers to. Its error messages match those of HDFS.
func (s *State) validateSnapshotOp(o *op.DirSnapshot) (dir uint32, snapshot *snapshotEntry, err error) {
	if dir, err = s.resolveIfStillAuthorized(o.Dir, o.Auth); err != nil {
		return 0, nil, err
	}
	if o.Flags&op.SnapshotPoint != 0 {
		snapshot, err = s.validateRestorePointOp(o)
		return dir, snapshot, err
	}

	path := s.tree.FullPath(dir)
	if !s.tree.InodeAt(dir).IsDir() {
		return 0, nil, &dfs.Error{Kind: dfs.NotDirectory, Path: path, Msg: "`" + path + "': Is not a directory"}
	}

	id := uint64(o.Dir)
	root, _ := s.history.snap.dirs.Get(id)
	snapshot = s.history.snapshotByName(id, o.Name)
	switch o.Action {
	case op.SnapshotAllow:
		if o.Flags&op.SnapshotNested == 0 && !root.allowed {
			return dir, nil, s.history.checkNestedSnapshottable(dir, path)
		}
		return dir, nil, nil
	case op.SnapshotDisallow:
		if s.history.dirHasSnapshots(root) {
			return 0, nil, snapshotError("The directory %s has snapshot(s). "+
				"Please redo the operation after removing all the snapshots.", path)
		}
		return dir, nil, nil
	case op.SnapshotCreate, op.SnapshotDelete, op.SnapshotRename:
		// These actions share the checks below.
	default:
		return 0, nil, dfs.Errorf(dfs.IllegalArgument, "unknown snapshot action %d", o.Action)
	}

	if !root.allowed {
		return 0, nil, snapshotError("Directory is not a snapshottable directory: %s", path)
	}
	return dir, snapshot, s.checkSnapshotOpNames(o, snapshot, path)
}

func (s *State) checkSnapshotOpNames(o *op.DirSnapshot, snapshot *snapshotEntry, path string) error {
	switch o.Action {
	case op.SnapshotCreate:
		if snapshot != nil {
			return snapshotError(
				"Failed to add snapshot: there is already a snapshot with the same name %q.", o.Name)
		}
		if s.history.snap.snapshots.Len() >= maxSnapshotCount {
			return snapshotError("there are already %d snapshots, and no more are possible",
				s.history.snap.snapshots.Len())
		}
		return s.checkSnapshotName(o.Name)
	case op.SnapshotDelete:
		if snapshot == nil {
			return snapshotError(
				"Cannot delete snapshot %s from path %s: the snapshot does not exist.", o.Name, path)
		}
	case op.SnapshotRename:
		if snapshot == nil {
			return snapshotError("The snapshot %s does not exist for directory %s", o.Name, path)
		}
		if o.NewName != o.Name && s.history.snapshotByName(uint64(o.Dir), o.NewName) != nil {
			return snapshotError("The snapshot %s already exists for directory %s", o.NewName, path)
		}
		return s.checkSnapshotName(o.NewName)
	}
	return nil
}

func (s *State) checkSnapshotName(name string) error {
	if err := s.validateNewInodeNames(inode.RootSlot, []string{name}); err != nil || name == ".reserved" {
		return dfs.Errorf(dfs.IllegalArgument, "Invalid snapshot name %q", name)
	}
	return nil
}

// CheckNoSnapshotsBelow returns an error if an existing inode or a directory below it has snapshots.
func (s *State) CheckNoSnapshotsBelow(id dfs.InodeID) error {
	return s.history.checkNoSnapshotsBelow(s.tree.LookupLiveInode(id))
}

// checkRenameWithSnapshots rejects a rename of a subtree that contains snapshots, and one that
// would nest snapshottable directories.
func (s *State) checkRenameWithSnapshots(plan renamePlan) error {
	if s.history.snap.dirs.Len() == 0 {
		return nil
	}

	if err := s.history.checkNoSnapshotsBelow(plan.src); err != nil {
		return err
	}
	if plan.dst != 0 {
		if err := s.history.checkNoSnapshotsBelow(plan.dst); err != nil {
			return err
		}
	}

	if s.history.snap.subtreeCounts[s.tree.InodeAt(plan.src).ID()].all == 0 {
		return nil
	}
	for ancestor := plan.dir; ancestor != 0; ancestor = s.tree.InodeAt(ancestor).Parent() {
		_, isSnapshottable := s.history.snap.dirs.Get(s.tree.InodeAt(ancestor).ID())
		if isSnapshottable && !s.tree.IsAncestorOrSelf(ancestor, plan.src) {
			return snapshotError("Unable to rename because %s has snapshottable descendant directories "+
				"and %s is a descent of a snapshottable directory, "+
				"and HDFS does not support nested snapshottable directory.",
				s.tree.FullPath(plan.src), s.tree.FullPath(plan.dir))
		}
	}
	return nil
}

func (s *State) applySnapshotOp(o *op.DirSnapshot) (any, error) {
	dir, snapshot, err := s.validateSnapshotOp(o)
	if err != nil {
		return nil, err
	}

	id := uint64(o.Dir)
	root, _ := s.history.snap.dirs.Get(id)
	result := &op.SnapshotResult{DeleteResult: op.DeleteResult{OK: true}}
	if o.Flags&op.SnapshotPoint != 0 {
		s.applyRestorePointOp(o, snapshot, result)
		return result, nil
	}

	switch o.Action {
	case op.SnapshotAllow:
		s.history.setSnapshottableDir(id, snapshottableDir{allowed: true, snapshots: root.snapshots})
	case op.SnapshotDisallow:
		// Keep the list of snapshots, which for the root directory may hold restore points.
		s.history.setSnapshottableDir(id, snapshottableDir{snapshots: root.snapshots})
	case op.SnapshotCreate:
		s.tree.AdvanceModTime(dir, o.Time)
		created := s.history.createSnapshot(&snapshotEntry{
			root:             id,
			name:             o.Name,
			time:             o.Time,
			captureOpenFiles: o.Flags&op.SnapshotCaptureOpenFiles != 0,
		})
		result.Number, result.Name = created.number, created.name
	case op.SnapshotDelete:
		s.tree.AdvanceModTime(dir, o.Time)
		s.deleteSnapshot(snapshot, result)
	case op.SnapshotRename:
		renamed := *snapshot
		renamed.name = string(append([]byte(nil), o.NewName...))
		s.history.putSnapshot(&renamed)
	}
	return result, nil
}

func (s *State) deleteSnapshot(snapshot *snapshotEntry, result *op.SnapshotResult) {
	// The cleanup of a snapshot from before a rolling upgrade waits for the upgrade's end.
	if snapshot.pointTxID == 0 && snapshot.number < s.history.upgradePointNumber() {
		s.history.unlinkSnapshot(snapshot)
	} else {
		next := *snapshot
		next.deleted = true
		s.history.putSnapshot(&next)
	}

	s.freeDeletedInodes(batchsize.Limit(maxInodesFreedPerOp), &result.DeleteResult)
	result.DedupParityGroups()
}

// SnapshottableDirs returns the snapshottable directories, sorted by path. If owner is not empty,
// it returns only that user's.
func (s *State) SnapshottableDirs(owner string) (list []dfs.SnapshottableDir) {
	s.history.snap.dirs.Scan(func(id uint64, root snapshottableDir) bool {
		slot := s.tree.LookupLiveInode(dfs.InodeID(id))
		if slot == 0 || !root.allowed {
			return true
		}
		status := s.fileStatus(slot)
		if owner != "" && status.Owner != owner {
			return true
		}

		dir := dfs.SnapshottableDir{Status: status, Snapshots: s.SnapshotCount(dfs.InodeID(id))}
		if slot != inode.RootSlot {
			dir.Parent, dir.Status.Name = dfs.SplitPath(s.tree.FullPath(slot))
		}
		list = append(list, dir)
		return true
	})

	slices.SortFunc(list, func(a, b dfs.SnapshottableDir) int { return cmp.Compare(a.Path(), b.Path()) })
	return list
}

// Snapshots returns a directory's snapshots, sorted by name.
func (s *State) Snapshots(dir dfs.InodeID) (list []dfs.DirSnapshot) {
	var attrs Inode
	for _, snapshot := range sortSnapshotsByName(s.history.dirSnapshots(uint64(dir))) {
		s.fillSnapshotInode(&attrs, s.history.inodeAtSnapshot(uint64(dir), snapshot))
		info := dfs.DirSnapshot{Number: snapshot.displayNumber(), Status: s.snapshotFileStatus(&attrs)}
		info.Status.Name, info.Status.ID = snapshot.name, dir
		list = append(list, info)
	}
	return list
}
