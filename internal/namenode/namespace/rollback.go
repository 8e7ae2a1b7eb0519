package namespace

import (
	"slices"

	"redoubt/dfs"
	"redoubt/internal/batchsize"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/feature"
)

// A rollback restores the tree to a restore point in a single op. It first creates a restore point
// of the current tree, which therefore stays readable and can be restored by another rollback.
//
//	                 point P        now = point U       after the rollback to P
//	                 /a/f           /a/g                /a/f
//	versions of f    [ as in P ]    [ as in U ]         the inode itself, as in P
//
// Only inodes that have changed since P are examined. Each step completes for all of them before
// the next begins, because a name may still be taken by another inode:
//
//	save        save a version of each inode for U
//	detach      remove moved inodes from their current directories
//	delete      delete inodes that did not exist at P, and retain them for U
//	reattach    link moved and deleted inodes into their old directories
//	restore     restore attributes and blocks
//
// If a file's last block has grown since P, the file gets a new last block, into which DataNodes
// copy the old one's prefix, as after a truncate (see snapshot_block_cleanup.go).

// RecoveryHolder is the lease holder of files whose last block the NameNode is recovering.
const RecoveryHolder = "HDFS_NameNode"

// rollback holds the state of a rollback in progress.
type rollback struct {
	s       *State
	target  *snapshotEntry
	deleted *op.DeleteResult
	result  *op.RollbackResult
}

// validateRollbackOp rejects a rollback that would delete a directory with snapshots or run out of
// IDs.
func (s *State) validateRollbackOp(snapshot *snapshotEntry) (err error) {
	s.history.snap.dirs.Scan(func(id uint64, root snapshottableDir) bool {
		if s.history.dirHasSnapshots(root) && !s.history.snapshotContainsInode(id, snapshot) {
			err = snapshotError(
				"The directory %s has snapshots and did not exist at that restore point. "+
					"Delete its snapshots first.",
				s.tree.FullPath(s.tree.SlotByID(id)),
			)
		}
		return err == nil
	})
	if err != nil {
		return err
	}

	return s.validateFileRollback(snapshot)
}

// validateFileRollback rejects a rollback whose files cannot be restored now.
func (s *State) validateFileRollback(snapshot *snapshotEntry) (err error) {
	for id := s.tree.NextOpenFile(0); id != 0 && err == nil; id = s.tree.NextOpenFile(id) {
		err = s.rejectRollbackDuringRecovery(s.tree.SlotByID(id), snapshot)
	}

	changes := uint64(s.history.snap.versionEnds.Len() + s.tree.NumOpenFiles())
	counters := s.tree.Counters()
	switch {
	case err != nil:
		return err
	case counters.NextBlock+changes > inode.MaxBlockID ||
		counters.NextGenStamp+changes > inode.MaxGenStamp ||
		!s.tree.HasRoomForInodes(int(changes)):
		return dfs.Errorf(dfs.Other, "no block ids, generation stamps or inodes are left for a rollback")
	case s.tree.NumInternedStrings()+int(2*changes) >= inode.StringIDMask:
		return dfs.Errorf(dfs.Other, "too many different user and group names")
	}
	return nil
}

// rejectRollbackDuringRecovery rejects a rollback while the last block of a file in the restore
// point is being truncated or recovered.
func (s *State) rejectRollbackDuringRecovery(slot uint32, snapshot *snapshotEntry) error {
	in := s.tree.InodeAt(slot)
	last := s.tree.LastBlockRef(slot)
	if last == 0 || s.tree.BlockAt(last).State() >= protocol.BlockCommitted ||
		!s.history.snapshotContainsInode(in.ID(), snapshot) {
		return nil
	}

	_, isCopying := s.history.snap.truncateSources.Get(in.ID())
	shadowID, _ := s.history.snap.shadowFiles.Get(in.ID())
	isShared := s.history.findFileSharingBlock(in.ID(), s.tree.BlockAt(last).ID()) != 0
	isRecovering := s.tree.BlockAt(last).State() == protocol.BlockUnderRecovery
	isShadowOpen := shadowID != 0 && s.tree.InodeAt(s.tree.SlotByID(shadowID)).HasFlag(inode.FlagOpen)
	if isShared || !isCopying && (isRecovering || isShadowOpen) {
		return &dfs.Error{
			Kind: dfs.Retriable,
			Msg: "The last block of " + s.tree.FullPath(slot) +
				" is being truncated or recovered. Try again in a few seconds.",
		}
	}
	return nil
}

// run performs the steps that are listed at the top of this file.
func (r *rollback) run() {
	var ids []uint64
	r.s.history.cacheSnapshotSearches(func() { ids = r.inodesChangedSinceRestorePoint() })
	oldQuotas := r.quotasAtRestorePoint(ids) // before the suspension hides the unchanged ones
	typeLimits := r.s.tree.SuspendStorageTypeQuotas()

	r.s.history.cacheSnapshotSearches(func() {
		for _, id := range ids {
			slot := r.s.tree.SlotByID(id)
			r.s.history.saveInodeVersion(slot)
			if r.s.tree.InodeAt(slot).IsFile() {
				r.s.history.addBlockListToUndoRecord(slot)
			}
		}
	})

	var detached []uint64
	for _, id := range ids {
		if r.detachIfMoved(id) {
			detached = append(detached, id)
		}
	}

	for _, id := range ids {
		if slot := r.s.tree.SlotByID(id); r.s.tree.InodeAt(slot).IsDir() {
			r.deleteChildrenAddedLater(slot)
		}
	}

	for _, id := range detached {
		version := r.inodeStateAtRestorePoint(id)
		slot := r.s.tree.SlotByID(id)
		r.s.tree.AttachInode(slot, r.s.tree.SlotByID(version.parent), version.name)
		r.s.history.recordRenameForSnapshots(slot)
	}

	for _, id := range ids {
		r.restoreInode(r.s.tree.SlotByID(id))
	}
	r.clearStaleSnapshotState()
	r.restoreQuotas(oldQuotas, typeLimits)
	r.s.tree.ResumeStorageTypeQuotas(typeLimits)
	r.s.tree.RecordAccessChangeEverywhere()

	r.s.freeDeletedInodes(batchsize.Limit(maxInodesFreedPerOp), r.deleted)
}

// inodesChangedSinceRestorePoint returns the inodes of the restore point that may have changed
// since. They are sorted by ID, because their order determines the IDs of new blocks.
func (r *rollback) inodesChangedSinceRestorePoint() (ids []uint64) {
	seen := map[uint64]bool{}
	visit := func(id uint64) {
		if !seen[id] && r.s.history.snapshotContainsInode(id, r.target) {
			ids = append(ids, id)
		}
		seen[id] = true
	}

	r.s.history.snap.versionEnds.Ascend(versionEnd{until: r.target.number}, func(e versionEnd) bool {
		visit(e.id)
		return true
	})
	for id := r.s.tree.NextOpenFile(0); id != 0; id = r.s.tree.NextOpenFile(id) {
		visit(id)
	}

	slices.Sort(ids)
	return ids
}

// inodeStateAtRestorePoint returns a changed inode's saved state at the restore point.
func (r *rollback) inodeStateAtRestorePoint(inodeID uint64) *inodeVersion {
	list, _ := r.s.history.snap.versions.Get(inodeID)
	return &list[versionIndexForSnapshot(list, r.target.number)]
}

// detachIfMoved detaches an inode from its parent unless it has the same parent and name as at the
// restore point. It reports whether the inode must be reattached.
func (r *rollback) detachIfMoved(inodeID uint64) bool {
	slot := r.s.tree.SlotByID(inodeID)
	in, version := r.s.tree.InodeAt(slot), r.inodeStateAtRestorePoint(inodeID)
	switch {
	case slot == inode.RootSlot:
		return false
	case in.HasFlag(inode.FlagDetached):
		r.s.tree.StopRetainingForSnapshot(slot)
		r.s.history.setInodeDeletionTxID(inodeID, 0)
	case r.s.tree.InodeAt(in.Parent()).ID() == version.parent && string(r.s.tree.NameBytes(in)) == version.name:
		return false
	default:
		r.s.tree.DetachInode(slot)
	}
	return true
}

// deleteChildrenAddedLater deletes the children that a directory did not have at the restore point.
func (r *rollback) deleteChildrenAddedLater(dir uint32) {
	var added []uint64
	r.s.tree.ForEachChild(dir, func(slot uint32) bool {
		if !r.wasChildAtRestorePoint(slot, dir) {
			added = append(added, r.s.tree.InodeAt(slot).ID())
		}
		return true
	})
	slices.Sort(added)

	for _, id := range added {
		switch slot := r.s.tree.SlotByID(id); {
		case r.s.history.snap.window.startTxID != 0:
			r.s.history.recordDeleteInHistoryWindow(id)
			r.s.retainInodeForSnapshots(slot, r.deleted)
		case r.s.history.isNeededForSnapshotOrRollback(id):
			r.s.retainInodeForSnapshots(slot, r.deleted)
		case r.s.tree.InodeAt(slot).IsDir():
			r.s.tree.QueueSubtreeForDeletion(slot)
		default:
			r.s.removeFile(slot, r.deleted)
		}
	}
}

// wasChildAtRestorePoint reports whether the given inode had the same parent and name at the
// restore point.
func (r *rollback) wasChildAtRestorePoint(slot, dir uint32) bool {
	in := r.s.tree.InodeAt(slot)
	past := r.s.history.inodeAtSnapshot(in.ID(), r.target)
	if in.ID() >= r.target.nextInodeID || past.version == nil {
		return r.s.history.hasSameParentAndNameInSnapshot(slot, r.target)
	}
	return past.version.since < r.target.number &&
		past.version.parent == r.s.tree.InodeAt(dir).ID() &&
		past.version.name == string(r.s.tree.NameBytes(in))
}

// restoreInode restores an inode's attributes and blocks.
func (r *rollback) restoreInode(slot uint32) {
	// No need to save the inode's state for snapshots; the rollback has done that already.
	editor := r.s.tree.EditInode(slot, inode.Unversioned)
	id := r.s.tree.InodeAt(slot).ID()
	version := *r.inodeStateAtRestorePoint(id)

	if r.s.tree.InodeAt(slot).IsFile() {
		r.restoreBlocks(editor)
		if r.s.tree.InodeAt(slot).PackedBlockSizeAndRedundancy() != version.layout {
			r.result.Files = append(r.result.Files, dfs.InodeID(id))
		}
	}

	editor.SetMetadata(inode.Metadata{
		Mode:       version.mode,
		Policy:     version.policy,
		Owner:      version.owner,
		Group:      version.group,
		ModTime:    version.modTime,
		AccessTime: version.accessTime,
		Layout:     version.layout,
	})
	editor.PutACL(version.acl)
	editor.PutXAttrs(version.xattrs)
}

// restoreBlocks restores a file's block list and closes it. Snapshots keep any dropped blocks.
func (r *rollback) restoreBlocks(file inode.Editor) {
	slot := file.Slot()
	r.cancelCopyOnTruncate(file)
	id := r.s.tree.InodeAt(slot).ID()
	version, in := r.inodeStateAtRestorePoint(id), r.s.tree.InodeAt(slot)
	if !in.HasFlag(inode.FlagOpen) && version.blocks == nil && version.size == in.Size() {
		return
	}

	r.s.history.copyBlockListForSnapshots(slot)
	writer, _ := r.s.LookupOpenFile(dfs.InodeID(id))
	last, _ := r.s.LastBlock(dfs.InodeID(id))
	if r.s.tree.InodeAt(slot).HasFlag(inode.FlagOpen) {
		r.completeBlockIfCommitted(file, r.s.tree.PenultimateBlockRef(slot))
		r.completeBlockIfCommitted(file, r.s.tree.LastBlockRef(slot))
		file.CloseAndRemoveFromLease()
	}

	// Gather all blocks of the file, including the truncated ones in its shadow file.
	blocks := file.UnlinkAllBlocks()
	shadowID, hasShadow := r.s.history.snap.shadowFiles.Get(id)
	shadowSlot := r.s.tree.SlotByID(shadowID)
	if hasShadow {
		r.s.tree.StopRetainingForSnapshot(shadowSlot)
		blocks = append(blocks, r.s.tree.EditInode(shadowSlot, inode.Unversioned).UnlinkAllBlocks()...)
	}

	// Link the blocks of the restore point. Of the others, keep those that snapshots need.
	// The version is looked up again, because copyBlockListForSnapshots may have replaced it.
	blocks = r.restoreSavedBlockList(file, r.inodeStateAtRestorePoint(id), blocks)
	blocks = r.s.freeUnreferencedBlocks(id, blocks, r.deleted)
	file.InlineSingleBlock()

	if !hasShadow && len(blocks) > 0 {
		shadowSlot = r.s.history.createInodeForTruncatedBlocks(slot)
	}
	if shadowSlot != 0 {
		r.s.linkBlocksIntoHiddenInode(id, shadowSlot, blocks)
	}

	// The file's truncated blocks are kept in a hidden file for snapshots. If that file is open,
	// its last block is incomplete and needs lease recovery.
	shadowID, hasShadow = r.s.history.snap.shadowFiles.Get(id)
	if hasShadow && r.s.tree.InodeAt(shadowSlot).HasFlag(inode.FlagOpen) {
		r.deleted.Files = append(r.deleted.Files, dfs.InodeID(shadowID))
		moved := r.s.tree.BlockAt(r.s.tree.LastBlockRef(shadowSlot)).PublicID()
		if moved == last.ID && r.s.FeatureLevel() >= feature.ClosedLengths {
			shadow := r.s.tree.EditInode(shadowSlot, inode.Unversioned)
			shadow.SetPipeline(moved, writer.Pipeline)
			shadow.SetClosedLength(writer.BindingLength)
		}
	}
}

func (r *rollback) completeBlockIfCommitted(file inode.Editor, ref uint32) {
	if ref != 0 && r.s.tree.BlockAt(ref).State() == protocol.BlockCommitted {
		file.CompleteBlock(ref)
		r.result.Completed = append(r.result.Completed, r.s.tree.BlockAt(ref).ToDFSBlock())
	}
}

// restoreSavedBlockList resets a file's block list to that of version, its state at the restore
// point, and returns the blockRefs that the file no longer uses. If the last block has grown or is
// incomplete, DataNodes copy its old contents into a new block.
func (r *rollback) restoreSavedBlockList(
	editor inode.Editor,
	version *inodeVersion,
	blockRefs []uint32,
) []uint32 {
	slot := editor.Slot()
	fileID, remaining := r.s.tree.InodeAt(slot).ID(), version.size
	linked := map[uint32]bool{}
	isOwnBlock := func(ref uint32) bool {
		return ref&inode.InlineRefBit == 0 && slices.Contains(blockRefs, ref)
	}

	for _, blockID := range version.blocks {
		ref := r.s.tree.BlockRefByInternalID(blockID)
		block := *r.s.tree.BlockAt(ref)

		// Drop an uncommitted striped block group, because DataNodes cannot copy part of one. A
		// restore point contains such a block group only after a block recovery.
		striped := block.PublicID().IsStriped()
		if striped && block.State() < protocol.BlockCommitted {
			break
		}

		if !striped && (block.Size() > remaining || block.State() < protocol.BlockCommitted) {
			if remaining == 0 {
				break // only saveOpenBlock lists a block beyond the file's length
			}
			r.s.history.setCopyOnTruncateSource(fileID, blockID)
			copyBlock := dfs.Block{
				ID:       r.s.tree.NewContiguousBlockID(),
				GenStamp: r.s.tree.NewGenStamp(),
				Length:   remaining,
			}
			editor.OpenForWriting(RecoveryHolder, "", version.size+1|inode.KeepModTimeBit)
			editor.AppendBlock(copyBlock, protocol.BlockUnderRecovery)
			r.result.Copies = append(r.result.Copies, copyBlock)
			break
		}

		remaining -= block.Size()
		if !isOwnBlock(ref) {
			ref = r.returnBlockToFormerFile(slot, blockID)
		}
		editor.LinkBlocks(ref)
		linked[ref] = true
	}
	return slices.DeleteFunc(blockRefs, func(ref uint32) bool { return linked[ref] })
}

// cancelCopyOnTruncate aborts a pending truncate that is copying a file's last block. The file's
// states in snapshots then refer to the original block instead of the unfinished copy.
func (r *rollback) cancelCopyOnTruncate(file inode.Editor) {
	slot := file.Slot()
	id := r.s.tree.InodeAt(slot).ID()
	source, ok := r.s.history.snap.truncateSources.Get(id)
	if !ok {
		return
	}

	r.s.history.copyBlockListForSnapshots(slot)
	copyID := r.s.tree.BlockAt(r.s.tree.LastBlockRef(slot)).ID()
	versions, _ := r.s.history.snap.versions.Get(id)
	updated := slices.Clone(versions)
	for i := range updated {
		if n := len(updated[i].blocks); n > 0 && updated[i].blocks[n-1] == copyID {
			updated[i].blocks = append(slices.Clone(updated[i].blocks[:n-1]), source)
		}
	}
	r.s.history.setInodeVersions(id, updated)

	r.s.history.setCopyOnTruncateSource(id, 0)
	r.s.dropLastBlock(file, r.deleted)
}

// clearStaleSnapshotState removes the snapshot records that a rollback has made obsolete: pending
// cleanups of deleted directories that now exist again, and entries of snapshottable directories
// that no longer exist.
func (r *rollback) clearStaleSnapshotState() {
	var stale []uint64
	r.s.history.snap.pruning.Scan(func(id uint64, _ string) bool {
		if r.s.tree.LookupLiveInode(dfs.InodeID(id)) != 0 {
			stale = append(stale, id)
		}
		return true
	})
	for _, id := range stale {
		r.s.history.setDeletedDirCleanupCursor(id, "", false)
	}

	stale = nil
	r.s.history.snap.dirs.Scan(func(id uint64, _ snapshottableDir) bool {
		if r.s.tree.LookupLiveInode(dfs.InodeID(id)) == 0 {
			stale = append(stale, id)
		}
		return true
	})
	for _, id := range stale {
		r.s.history.setSnapshottableDir(id, snapshottableDir{})
	}

	// The rollback may have moved directories, so recount the snapshottable directories in each
	// subtree.
	clear(r.s.history.snap.subtreeCounts)
	r.s.history.snap.dirs.Scan(func(id uint64, root snapshottableDir) bool {
		r.s.history.adjustSnapshottableDirCounts(r.s.tree.SlotByID(id), root.snapshottableDirCounts())
		return true
	})
}
