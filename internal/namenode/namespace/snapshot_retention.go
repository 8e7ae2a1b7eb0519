package namespace

import (
	"math"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/batchsize"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
)

// A deleted inode that is in a snapshot is retained: it leaves the tree but stays in the tables
// with its blocks, children and features.
//
//	before             rm -r /a/d             deleting snapshot 1
//	/a (snapshot 1)    /a (snapshot 1)        /a
//	|-- d              retained: d
//	    |-- x              |-- x              freed: d, x
//	    |-- y (new)    freed: y
//
// A retained inode has FlagDetached, and its parent is the root of the newest snapshot that
// contains it. It is not a child of that directory, but is charged to its quotas. That directory
// cannot be deleted while it has snapshots.
//
// Later ops do two kinds of cleanup incrementally, as for a large delete:
//
//   - Pruning frees the children of a retained directory that are in no snapshot.
//   - After a snapshot is deleted, the versions that ended with it are reassigned to an earlier
//     snapshot or removed, and retained inodes in no snapshot are freed.
//
// The work depends on the changes since the previous snapshot, not on the size of the tree.

// deleteSubtreeKeepingSnapshots deletes a subtree, but keeps the inodes that snapshots need.
// inSnapshot says whether the subtree's root is one of them.
func (s *State) deleteSubtreeKeepingSnapshots(slot uint32, inSnapshot bool, result *op.DeleteResult) {
	s.history.dropSnapshottableDirsInSubtree(slot)
	if inSnapshot {
		s.retainInodeForSnapshots(slot, result)
	} else {
		s.tree.DetachInodeKeepingStoragePolicy(slot)
		s.tree.QueueSubtreeForDeletion(slot)
	}
	s.freeDeletedInodes(batchsize.Limit(maxInodesFreedPerOp), result)
}

// retainInodeForSnapshots removes an inode from the tree but keeps it for the snapshots that
// contain it.
func (s *State) retainInodeForSnapshots(slot uint32, result *op.DeleteResult) {
	if s.history.snap.window.startTxID != 0 && s.history.mayBeNeededForRollback(slot) {
		s.history.addOpenFilesToUndoRecord(slot)
		s.history.recordDeleteInHistoryWindow(s.tree.InodeAt(slot).ID())
	}

	s.tree.DetachInodeKeepingStoragePolicy(slot)
	s.history.chargeRetainedInodeToQuota(slot)
	s.trimInodeKeptForSnapshots(slot, result)
}

// trimInodeKeptForSnapshots frees the parts of a deleted inode that no snapshot needs. A file is
// closed and loses the blocks added after its last snapshot. A directory is queued, so that later
// ops free its unneeded children.
func (s *State) trimInodeKeptForSnapshots(slot uint32, result *op.DeleteResult) {
	in := s.tree.InodeAt(slot)
	if in.IsDir() {
		if in.BlockOrChildCount() > 0 {
			s.history.setDeletedDirCleanupCursor(in.ID(), "", true)
		}
		return
	}

	if in.HasFlag(inode.FlagOpen) {
		s.closeDeletedFile(slot, result)
	}
	// The file is still open if a snapshot needs its incomplete last block.
	if !s.tree.InodeAt(slot).HasFlag(inode.FlagOpen) {
		s.freeBlocksAddedAfterSnapshot(slot, result)
	}
}

// trimOrFreeDeletedInode rechecks a deleted inode after a snapshot deletion. It frees the inode
// if no snapshot contains it, and otherwise only the parts that none needs.
func (s *State) trimOrFreeDeletedInode(inodeID uint64, result *op.DeleteResult) {
	slot := s.tree.SlotByID(inodeID)
	in := s.tree.InodeAt(slot)
	if slot == 0 || s.tree.LookupLiveInode(dfs.InodeID(inodeID)) != 0 {
		return
	}

	// A rollback may still restore this deleted inode, so keep its whole subtree.
	if s.history.mayBeNeededForRollback(slot) {
		if in.IsDeletedButRetained() {
			s.tree.StopRetainingForSnapshot(slot)
			s.history.chargeRetainedInodeToQuota(slot)
		}
		return
	}

	inSnapshot := s.history.isNeededForSnapshotOrRollback(inodeID)
	retained := in.IsDeletedButRetained()
	if retained {
		s.tree.StopRetainingForSnapshot(slot)
	}
	switch {
	case inSnapshot:
		if retained {
			s.history.chargeRetainedInodeToQuota(slot)
		}
		s.trimInodeKeptForSnapshots(slot, result)
	case in.IsDir():
		s.tree.QueueSubtreeForDeletion(slot)
	case retained:
		s.freeFileBlocksAndLease(slot, result)
		s.freeInode(slot)
	default:
		s.removeFile(slot, result)
	}
}

// pruneDirsKeptForSnapshots frees those children of deleted directories that no snapshot needs. It
// visits up to limit inodes and returns the unused part of limit.
func (s *State) pruneDirsKeptForSnapshots(limit int, result *op.DeleteResult) int {
	for limit > 0 {
		id, after, ok := s.history.snap.pruning.Min()
		if !ok {
			break
		}

		dir := s.tree.SlotByID(id)
		page, rest := s.tree.AppendChildPage(nil, dir, after, limit)
		for ; len(page) > 0 && limit > 0; page = page[1:] {
			child := page[0]
			in := s.tree.InodeAt(child)
			after = string(s.tree.NameBytes(in))

			newest, levels := s.history.searchSnapshots(in.ID(), 0, math.MaxUint64)
			switch {
			case newest != 0 || s.history.mayBeNeededForRollback(child):
				s.trimInodeKeptForSnapshots(child, result)
			case in.IsDir():
				levels = s.tree.Depth(child)
				s.tree.QueueSubtreeForDeletion(child)
			default:
				levels = s.tree.Depth(child)
				s.removeFile(child, result)
			}
			limit -= cleanupCost(levels)
		}

		s.history.setDeletedDirCleanupCursor(id, after, rest+len(page) > 0)
		limit--
	}
	return limit
}

// cleanupCost returns how much of an op's limit is used by an inode whose cleanup has visited the
// given number of ancestors, as to update their quota usage. Thus a deep tree makes no op longer.
// Edit log replay depends on the result.
func cleanupCost(levels int) int { return 1 + levels/1024 }

// cleanUpDeletedSnapshots moves the inode states saved for deleted snapshots to earlier snapshots,
// or drops them. It handles up to limit states and returns the unused part of limit.
func (s *State) cleanUpDeletedSnapshots(limit int, result *op.DeleteResult) int {
	for limit > 0 {
		number := s.history.nextSnapshotToCleanUp()
		if number == 0 {
			break
		}

		s.history.snap.window.deleteTxIDOverride = s.history.txIDOfFollowingSnapshot(number)
		saved, ok := s.history.snap.versionEnds.Ceiling(versionEnd{until: number})
		if !ok || saved.until != number {
			s.history.removeSnapshot(number)
			continue
		}

		levels := s.reassignOrDropSavedInode(saved.id, number, result)
		limit -= cleanupCost(max(levels, s.tree.Depth(s.tree.SlotByID(saved.id))))
		s.trimOrFreeDeletedInode(saved.id, result)
	}

	s.history.snap.window.deleteTxIDOverride = 0
	return limit
}

// reassignOrDropSavedInode hands an inode state saved for a deleted snapshot to the newest
// earlier snapshot that needs it. If there is none, the state is dropped. It returns the number of
// ancestors that it has examined.
func (s *State) reassignOrDropSavedInode(inodeID, snapshotNumber uint64, result *op.DeleteResult) int {
	versions, _ := s.history.snap.versions.Get(inodeID)
	i := versionIndexForSnapshot(versions, snapshotNumber)
	lo := uint64(0)
	if i > 0 {
		lo = versions[i-1].until
	}

	until, examined := s.history.searchSnapshots(inodeID, lo, snapshotNumber)
	if until != 0 {
		s.history.modifyInodeVersion(inodeID, i, func(v *inodeVersion) {
			v.until = until
			s.trimBlockListToSize(v)
		})
	} else {
		s.recheckBlocksBelowReplication(inodeID, uint16(versions[i].layout))
		limits := versions[i].quotas
		// An older saved state of the directory has no quotas of its own if they equal the next
		// state's. So give it the quotas of the state being removed.
		if limits != nil && i > 0 && versions[i-1].quotas == nil {
			s.history.modifyInodeVersion(inodeID, i-1, func(v *inodeVersion) { v.quotas = limits })
		}
		s.history.removeInodeVersion(inodeID, i)
	}

	s.freeUnneededSnapshotBlocks(inodeID, result)
	return examined
}

// trimBlockListToSize drops the blocks that lie beyond a version's length. Only the restore point of
// an upgrade needs them; see saveOpenBlock.
func (s *State) trimBlockListToSize(version *inodeVersion) {
	offset := int64(0)
	for i, id := range version.blocks {
		if offset >= version.size {
			version.blocks = append([]uint64(nil), version.blocks[:i]...) // nil if empty, as after a reload
			return
		}
		offset += s.tree.BlockAt(s.tree.BlockRefByInternalID(id)).Size()
	}
}

// recheckBlocksBelowReplication adds a file's blocks, including truncated ones, to BlocksToRecheck
// if their own replication factor is below that of a version that is being dropped.
func (s *State) recheckBlocksBelowReplication(fileID uint64, replication uint16) {
	recheck := func(id uint64) {
		slot := s.tree.SlotByID(id)
		if in := s.tree.InodeAt(slot); in.IsFile() && in.Redundancy() < replication {
			s.addBlocksToRecheck(slot)
		}
	}
	recheck(fileID)
	if shadowID, ok := s.history.snap.shadowFiles.Get(fileID); ok {
		recheck(shadowID)
	}
}

// freeInodesPastHistoryWindow frees inodes that were deleted too long ago for any rollback to
// restore them, unless a snapshot contains them. It visits up to limit inodes and returns the
// unused part of limit.
func (s *State) freeInodesPastHistoryWindow(limit int, result *op.DeleteResult) int {
	for limit > 0 && s.history.hasExpiredDeletedInodes() {
		oldest, _ := s.history.snap.window.deletesByTxID.Min()
		s.history.setInodeDeletionTxID(oldest.id, 0)
		if oldest.id < sealedKeyBit {
			s.trimOrFreeDeletedInode(oldest.id, result)
		}
		limit--
	}
	return limit
}

// subtreeMayBeInSnapshot reports whether a subtree could hold an inode that was renamed out of a
// snapshotted directory. If inodeSlots lists only part of the subtree, it assumes so whenever any
// directory is snapshottable.
func (t *versionedTree) subtreeMayBeInSnapshot(inodeSlots []uint32, listIsComplete bool) bool {
	hasRecords := func(slot uint32) bool { return t.tree.InodeAt(slot).HasFlag(inode.FlagSnapshot) }
	return t.snap.dirs.Len() > 0 && (!listIsComplete || slices.ContainsFunc(inodeSlots, hasRecords))
}

// chargeRetainedInodeToQuota charges a deleted inode to the quotas of the directory with its newest
// snapshot, or to / if the inode is kept only for rollbacks.
func (t *versionedTree) chargeRetainedInodeToQuota(slot uint32) {
	t.chargeTruncatedBlocksToQuota(t.tree.InodeAt(slot).ID(), slot)
}

// setDeletedDirCleanupCursor records the last child visited while a deleted directory's children
// are freed. If inProgress is false, it removes the record.
func (t *versionedTree) setDeletedDirCleanupCursor(dirID uint64, lastChild string, inProgress bool) {
	if old, ok := t.snap.pruning.Delete(dirID); ok {
		t.sum.Sub(inode.HashRecordForDigest(inode.TagPruning, dirID, inode.HashString(old), 0, 0, 0, 0))
	}
	if inProgress {
		t.snap.pruning.Set(dirID, lastChild)
		t.sum.Add(inode.HashRecordForDigest(inode.TagPruning, dirID, inode.HashString(lastChild), 0, 0, 0, 0))
	}
}

// removeSnapshot removes a deleted snapshot from the snapshot tables. The inode states that were
// saved for it must already be dropped or reassigned.
func (t *versionedTree) removeSnapshot(snapshotNumber uint64) {
	snapshot, _ := t.snap.snapshots.Get(snapshotNumber)
	oldest, _, _ := t.snap.snapshots.Min()

	t.snap.deleting.Delete(snapshotNumber)
	t.snap.snapshots.Delete(snapshotNumber)
	t.snap.numberByIDPrefix[snapshot.idPrefix] = 0
	if snapshot.pointTxID != 0 {
		t.snap.window.pointCount--
	}
	t.sum.Sub(hashSnapshot(snapshot))

	root, _ := t.snap.dirs.Get(snapshot.root)
	t.setSnapshottableDir(snapshot.root, snapshottableDir{
		allowed:   root.allowed,
		snapshots: removeFromSortedList(root.snapshots, snapshotNumber),
	})

	// Without the oldest snapshot, rename records may be obsolete. Start a sweep at inode ID 1.
	if oldest == snapshotNumber && t.snap.moved.Len() > 0 {
		t.setSnapshotCounters(t.snap.lastNumber, 1)
	}
}

// removeFromSortedList returns a sorted list without the given number. It does not modify list.
func removeFromSortedList(list []uint64, number uint64) []uint64 {
	k, found := slices.BinarySearch(list, number)
	switch {
	case !found:
		return list
	case k == 0 && len(list) > shortListLen:
		return list[1:]
	}
	return slices.Concat(list[:k], list[k+1:])
}

// dropObsoleteRenameRecords forgets renames that happened before the oldest remaining snapshot, as
// they no longer affect any snapshot. It visits up to limit inodes and returns the unused part of
// limit.
func (t *versionedTree) dropObsoleteRenameRecords(limit int) int {
	if t.snap.sweepCursor == 0 {
		return limit
	}
	oldest, _, ok := t.snap.snapshots.Min()
	if !ok {
		oldest = math.MaxUint64
	}

	next, since, _ := t.snap.moved.Ceiling(t.snap.sweepCursor)
	for ; next != 0 && limit > 0; limit-- {
		if since < oldest {
			t.setLastSnapshotBeforeRename(next, 0)
		}
		next, since, _ = t.snap.moved.Ceiling(next + 1)
	}
	t.setSnapshotCounters(t.snap.lastNumber, next)
	return limit
}

// dropInodeSnapshotRecords removes all snapshot records of an inode that is being freed.
func (t *versionedTree) dropInodeSnapshotRecords(slot uint32) {
	in := t.tree.InodeAt(slot)
	id := in.ID()
	if in.HasFlag(inode.FlagSnapshot) || t.snap.pruning.Len() > 0 {
		t.setLastSnapshotBeforeRename(id, 0)
		t.setDeletedDirCleanupCursor(id, "", false)
		t.setSnapshottableDir(id, snapshottableDir{})
	}
	if t.snap.claimants.Len() > 0 {
		t.dropSharedBlockRecords(id)
	}
	if t.snap.window.deletedAt.Len() > 0 {
		t.setInodeDeletionTxID(id, 0)
	}
}
