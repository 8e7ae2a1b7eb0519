package namespace

import (
	"slices"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/feature"
)

// This file implements append and truncate, which reopen a closed file, and the block recovery that
// ends a truncate:
//
//	append     the last block is under construction again, or the next addBlock allocates one
//	truncate   at a block boundary: done immediately, and the file stays closed
//	           inside a block: the NameNode holds the lease, and the last block is under
//	           recovery until CommitSync brings the length that its DataNodes agreed on
//
// A block in a parity group is immutable. An append starts a new block, and a truncate inside it
// copies it.

// resolveClosedFile returns the inode slot of the closed file that an append or truncate will
// reopen.
func (s *State) resolveClosedFile(
	opName string, id dfs.InodeID, permHash uint64, holder, machine string,
) (uint32, error) {
	slot, err := s.resolveIfStillAuthorized(id, permHash)
	if err != nil {
		return 0, err
	}

	file := s.tree.InodeAt(slot)
	if !file.IsFile() {
		path := s.tree.FullPath(slot)
		return 0, &dfs.Error{Kind: dfs.NotFound, Path: path, Msg: "Path is not a file: " + path}
	}
	if file.HasFlag(inode.FlagOpen) {
		return 0, s.alreadyBeingCreatedError(opName, slot, holder, machine)
	}
	if !s.tree.HasRoomForString(machine) {
		return 0, dfs.Errorf(dfs.Other, "too many different host names")
	}
	return slot, nil
}

// alreadyBeingCreatedError returns HDFS's AlreadyBeingCreatedException for a file that is open for
// writing. The message names the lease holder, because a client that finds its own name there waits
// and retries.
func (s *State) alreadyBeingCreatedError(opName string, fileSlot uint32, holder, machine string) error {
	file := s.tree.InodeAt(fileSlot)
	owner := s.tree.LeaseHolder(file)
	reason := "this file lease is currently owned by " + owner + " on " + s.tree.ClientMachine(file)
	if owner == holder {
		reason = holder + " is already the current lease holder."
	}

	path := s.tree.FullPath(fileSlot)
	return &dfs.Error{
		Kind: dfs.BeingCreated,
		Path: path,
		Msg: "Failed to " + opName + " " + path + " for " + holder + " on " + machine +
			" because " + reason,
	}
}

// checkAppend validates an append and returns the file's inode slot. Reopening a partial last block
// needs quota for the full block size. A block that is full or in a parity group is not reopened.
func (s *State) checkAppend(edit *op.Append) (uint32, error) {
	slot, err := s.resolveClosedFile("APPEND_FILE", edit.File, edit.Auth, edit.Holder, edit.Machine)
	if err != nil {
		return 0, err
	}
	file := s.tree.InodeAt(slot)
	if file.IsStriped() && !edit.NewBlock {
		return 0, ErrStripedAppend()
	}

	last := s.tree.LastBlockRef(slot)
	mayReopenLast := last != 0 && !edit.NewBlock && !s.restorePointRequiresNewBlock(slot)
	if mayReopenLast {
		if b := s.tree.BlockAt(last); b.Size() < file.BlockSize() && !s.groups.isInParityGroup(b) {
			return slot, s.tree.VerifyQuotaForFileGrowth(slot, file.BlockSize()-b.Size())
		}
	}
	return slot, nil
}

// SnapshotRequiresAppendToNewBlock reports whether an append must leave a file's partial last block
// alone: because a snapshot of the file has more blocks after it, because a snapshot of another
// file has the block, or because of an upgrade.
func (s *State) SnapshotRequiresAppendToNewBlock(file dfs.InodeID) bool {
	i := s.tree.LookupLiveInode(file)
	return i != 0 && s.history.snap.snapshots.Len() > 0 &&
		(s.snapshotExtendsPastLastBlock(i) || s.endsInSharedBlock(i) || s.endsInBlockFromBeforeUpgrade(i))
}

// endsInSharedBlock reports whether a snapshot of another file needs the file's last block, as
// after a concat. Such a block must stay complete, because it passes to that file if this one is
// deleted, and no writer would complete it there.
func (s *State) endsInSharedBlock(slot uint32) bool {
	last := s.tree.LastBlockRef(slot)
	return last != 0 && s.history.findFileSharingBlock(s.tree.InodeAt(slot).ID(), s.tree.BlockAt(last).ID()) != 0
}

// restorePointRequiresNewBlock repeats the check of SnapshotRequiresAppendToNewBlock when the
// append is applied. It omits endsInSharedBlock, so that edits keep the effect that they had in
// release 0.8.0.
func (s *State) restorePointRequiresNewBlock(slot uint32) bool {
	return s.history.snap.window.pointCount > 0 &&
		(s.snapshotExtendsPastLastBlock(slot) || s.endsInBlockFromBeforeUpgrade(slot))
}

func (s *State) snapshotExtendsPastLastBlock(slot uint32) bool {
	last := s.tree.LastBlockRef(slot)
	if last == 0 {
		return false
	}
	fileID, blockID := s.tree.InodeAt(slot).ID(), s.tree.BlockAt(last).ID()
	if s.history.isBlockSealed(fileID, blockID) {
		return true
	}

	hasBlocksAfterLast := func(version inodeVersion) bool {
		i := slices.Index(version.blocks, blockID)
		return i >= 0 && i < len(version.blocks)-1
	}
	claimants, _ := s.history.snap.claimants.Get(fileID)
	return slices.ContainsFunc(append([]uint64{fileID}, claimants...), func(file uint64) bool {
		versions, _ := s.history.snap.versions.Get(file)
		return slices.ContainsFunc(versions, hasBlocksAfterLast)
	})
}

// LookupAppendTime returns the modification time of a live file if the given block is its last, and
// lies strictly between two multiples of the block size. An append leaves such a block if it could
// not extend the one before. Otherwise it returns 0.
func (s *State) LookupAppendTime(file dfs.InodeID, block dfs.BlockID) int64 {
	slot := s.tree.LookupLiveInode(file)
	if slot == 0 || s.tree.LastBlockRef(slot) == 0 {
		return 0
	}

	in, last := s.tree.InodeAt(slot), s.tree.BlockAt(s.tree.LastBlockRef(slot))
	if last.PublicID() != block || in.Size()%in.BlockSize() <= last.Size() {
		return 0
	}
	return in.ModTime()
}

// reopenFileForAppend applies an append op. The last block keeps its generation stamp until the
// client sets up the pipeline. The new stamp then makes replicas outside the pipeline stale.
func (s *State) reopenFileForAppend(edit *op.Append) (any, error) {
	slot, err := s.checkAppend(edit)
	if err != nil {
		return nil, err
	}
	return s.reopenFile(slot, edit), nil
}

func (s *State) reopenFile(slot uint32, edit *op.Append) *op.AppendResult {
	result := &op.AppendResult{}
	newBlock := edit.NewBlock || s.restorePointRequiresNewBlock(slot)
	editor := s.tree.EditInode(slot, inode.Update)
	editor.OpenForWriting(edit.Holder, edit.Machine, 0)

	file := s.tree.InodeAt(slot)
	if last := s.tree.LastBlockRef(slot); last != 0 && !newBlock {
		if b := s.tree.BlockAt(last); b.Size() < file.BlockSize() && !s.groups.isInParityGroup(b) {
			editor.UpdateBlock(last, b.GenStamp(), b.Size(), protocol.BlockUnderConstruction)
			editor.SetPipeline(s.tree.BlockAt(last).PublicID(), edit.Pipeline)
			info := s.blockInfo(last)
			if s.FeatureLevel() >= feature.ClosedLengths {
				editor.SetClosedLength(info.Length)
			}
			info.Offset = file.Size() - info.Length
			result.Last = &info
		}
	}

	if s.events.isEnabled() {
		s.events.recordEvent(protocol.Event{
			Kind:     protocol.EventAppend,
			Path:     s.tree.FullPath(slot),
			NewBlock: edit.NewBlock,
		})
	}
	result.Status = s.fileStatus(slot)
	return result
}

// checkReassignLease validates the transfer of an open file to another lease holder. If the old
// writer returns, its calls fail with LeaseExpired.
func (s *State) checkReassignLease(edit *op.ReassignLease) (uint32, error) {
	slot := s.lookupSnapshotOnlyFile(edit.File)
	if slot != 0 && s.tree.InodeAt(slot).HasFlag(inode.FlagOpen) {
		return slot, nil
	}
	return s.resolveWritableFile(edit.File, edit.OldHolder, edit.Auth)
}

func (s *State) reassignLease(edit *op.ReassignLease) error {
	slot, err := s.checkReassignLease(edit)
	if err != nil {
		return err
	}
	s.tree.EditInode(slot, inode.Unversioned).ReassignLease(edit.Holder)
	return nil
}

// checkTruncate validates a truncate. While a truncate is pending, another to the same length is
// accepted as a retry, and one to a different length must wait.
func (s *State) checkTruncate(edit *op.Truncate) (uint32, error) {
	slot, err := s.resolveIfStillAuthorized(edit.File, edit.Auth)
	if err != nil {
		return 0, err
	}
	if s.tree.InodeAt(slot).IsStriped() {
		return 0, dfs.Errorf(dfs.Unsupported, "Cannot truncate file with striped block %s",
			s.tree.FullPath(slot))
	}

	if file := s.tree.InodeAt(slot); file.IsFile() && file.HasFlag(inode.FlagOpen) {
		switch s.tree.PendingTruncate(file) {
		case 0: // a writer has the file open, which resolveClosedFile reports
		case edit.Length + 1: // a retry; the pending length is stored plus one
			return slot, nil
		default:
			path := s.tree.FullPath(slot)
			return 0, &dfs.Error{
				Kind: dfs.BeingCreated,
				Path: path,
				Msg: "Failed to TRUNCATE_FILE " + path + " for " + edit.Holder + " on " + edit.Machine +
					" because " + path + " is being truncated.",
			}
		}
	}

	slot, err = s.resolveClosedFile("TRUNCATE_FILE", edit.File, edit.Auth, edit.Holder, edit.Machine)
	if err != nil {
		return 0, err
	}
	if file := s.tree.InodeAt(slot); edit.Length > file.Size() {
		return 0, dfs.Errorf(dfs.IllegalArgument,
			"Cannot truncate to a larger file size. Current size: %d, truncate size: %d.",
			file.Size(), edit.Length)
	}
	if edit.Length < 0 {
		return 0, dfs.Errorf(dfs.IllegalArgument, "Cannot truncate to a negative file size: %d.", edit.Length)
	}

	counters := s.tree.Counters()
	if counters.NextBlock > inode.MaxBlockID || counters.NextGenStamp > inode.MaxGenStamp {
		return 0, dfs.Errorf(dfs.Other, "block ids or generation stamps are exhausted")
	}
	return slot, s.tree.VerifyQuotaForFileGrowth(slot, s.computeTruncateGrowth(slot, edit.Length))
}

// computeTruncateGrowth returns by how much a truncate raises the quota usage of one replica of a
// file. A block that is cut counts at full size until it is recovered, and a block that a snapshot
// needs is not freed.
func (s *State) computeTruncateGrowth(slot uint32, length int64) (growth int64) {
	end := int64(0)
	s.tree.WalkBlocks(slot, func(ref uint32) bool {
		block, start := s.tree.BlockAt(ref), end
		end += block.Size()
		if end <= length {
			return true
		}

		if start < length {
			growth = s.tree.InodeAt(slot).BlockSize()
		}
		if !s.history.anySnapshotNeedsBlock(slot, block.ID(), start) {
			growth -= block.Size()
		}
		return growth > 0
	})
	return max(growth, 0)
}

// TruncateSplitsSnapshotBlock reports whether truncating the file to the given length would cut
// through a block that a snapshot still needs.
func (s *State) TruncateSplitsSnapshotBlock(file dfs.InodeID, length int64) (splits bool) {
	slot := s.tree.LookupLiveInode(file)
	if slot == 0 || s.history.snap.snapshots.Len() == 0 {
		return false
	}

	end := int64(0)
	s.tree.WalkBlocks(slot, func(ref uint32) bool {
		start := end
		end += s.tree.BlockAt(ref).Size()
		splits = start < length && length < end &&
			s.history.anySnapshotNeedsBlock(slot, s.tree.BlockAt(ref).ID(), start)
		return end < length
	})
	return splits
}

// truncate shortens a file. At a block boundary it completes immediately. Otherwise the result's
// Done is false, and the NameNode starts a block recovery to shorten the last block.
//
// A retry finds the last block already shortened and returns its current length, since cutting
// again would remove too much.
func (s *State) truncate(edit *op.Truncate) (any, error) {
	slot, err := s.checkTruncate(edit)
	if err != nil {
		return nil, err
	}

	result := &op.TruncateResult{File: edit.File, Done: true}
	file := s.tree.InodeAt(slot)
	if file.HasFlag(inode.FlagOpen) {
		result.Done = false // a retry of the pending truncate
		last := s.tree.BlockAt(s.tree.LastBlockRef(slot))
		result.Last, result.NewLength = last.ToDFSBlock(), last.Size()
		return result, nil
	}
	if file.Size() == edit.Length {
		return result, nil
	}

	editor := s.tree.EditInode(slot, inode.Update)
	s.truncateBlocks(editor, edit, result)
	editor.SetModTime(edit.Time)

	if s.events.isEnabled() {
		s.events.recordEvent(protocol.Event{
			Kind: protocol.EventTruncate,
			Path: s.tree.FullPath(slot),
			Size: edit.Length,
			Time: edit.Time,
		})
	}
	return result, nil
}

// truncateBlocks removes the blocks beyond the new length. If that is inside a block, the file
// stays open until the DataNodes have shortened the replicas:
//
//	blocks      |---0---|---1---|---2---|---3---|
//	new length                ^
//	after       |---0---|-1-|                      2 and 3 removed, 1 under recovery
func (s *State) truncateBlocks(editor inode.Editor, edit *op.Truncate, result *op.TruncateResult) {
	slot := editor.Slot()
	s.dropBlocksBeyond(editor, edit.Length, result)
	file := s.tree.InodeAt(slot)
	if file.Size() == edit.Length {
		return
	}

	result.Done, result.Last = false, s.tree.BlockAt(s.tree.LastBlockRef(slot)).ToDFSBlock()
	result.NewLength = edit.Length - (file.Size() - result.Last.Length)
	result.GenStamp = s.tree.NewGenStamp()

	s.history.copyBlockListForSnapshots(slot)
	hasHistoryWindow := s.history.snap.window.startTxID != 0
	mustStayIntact := hasHistoryWindow ||
		s.history.blocksNeededBySnapshots(file.ID())[uint64(result.Last.ID)] ||
		s.history.findFileSharingBlock(file.ID(), uint64(result.Last.ID)) != 0 ||
		s.groups.isInParityGroup(s.tree.BlockAt(s.tree.LastBlockRef(slot)))
	if mustStayIntact {
		s.copyOnTruncate(editor, edit, result)
		return
	}

	editor.OpenForWriting(edit.Holder, edit.Machine, edit.Length+1)
	editor.UpdateBlock(s.tree.LastBlockRef(slot), uint64(result.Last.GenStamp), result.NewLength,
		protocol.BlockUnderRecovery)
	editor.SetPipeline(result.Last.ID, edit.Pipeline)
}

// dropBlocksBeyond removes the blocks that lie entirely beyond the given file length.
func (s *State) dropBlocksBeyond(editor inode.Editor, length int64, result *op.TruncateResult) {
	slot := editor.Slot()
	keep, end := 0, int64(0)
	s.tree.WalkBlocks(slot, func(ref uint32) bool {
		if end >= length {
			return false
		}
		end += s.tree.BlockAt(ref).Size()
		keep++
		return true
	})

	if keep < int(s.tree.InodeAt(slot).BlockOrChildCount()) {
		var deleted op.DeleteResult
		s.truncateBlockList(editor, keep, &deleted)
		deleted.DedupParityGroups()
		result.Removed, result.Groups = deleted.Blocks, deleted.Groups
		editor.InlineSingleBlock()
	}
}

// copyOnTruncate truncates inside a last block that a snapshot or a parity group needs intact. The
// file gets a new last block, into which DataNodes copy the start of the old one. The old block is
// kept at least until then, and TruncateSourceBlock finds it after a restart.
func (s *State) copyOnTruncate(editor inode.Editor, edit *op.Truncate, result *op.TruncateResult) {
	s.history.setCopyOnTruncateSource(s.tree.InodeAt(editor.Slot()).ID(), uint64(result.Last.ID))
	s.dropLastBlock(editor, new(op.DeleteResult))
	result.Source = result.Last

	result.Last = dfs.Block{
		ID:       s.tree.NewContiguousBlockID(),
		GenStamp: result.GenStamp,
		Length:   result.NewLength,
	}
	editor.OpenForWriting(edit.Holder, edit.Machine, edit.Length+1)
	editor.AppendBlock(result.Last, protocol.BlockUnderRecovery)
}

// TruncateSourceBlock returns the block that a file's pending truncate copies from. A truncate
// copies the last block, instead of shortening it, if a snapshot or a parity group needs it intact.
func (s *State) TruncateSourceBlock(file dfs.InodeID) (b op.BlockInfo, ok bool) {
	source, ok := s.history.snap.truncateSources.Get(uint64(file))
	if !ok || s.lookupLiveOrSnapshotFile(file) == 0 {
		return b, false
	}
	return s.Block(dfs.BlockID(source))
}

// IsBlockFinal reports whether neither a writer nor a recovery will change b. That includes a
// committed block of a closed file, which is left if a shared block was reopened; see
// endsInSharedBlock.
func (s *State) IsBlockFinal(b op.BlockInfo) bool {
	_, isOpen := s.LookupOpenFile(b.File)
	return b.State == protocol.BlockCompleted || b.State == protocol.BlockCommitted && !isOpen
}

// FileTruncatedFrom returns the file whose pending truncate copies from block b.
func (s *State) FileTruncatedFrom(b op.BlockInfo) (file dfs.InodeID, ok bool) {
	owner := s.history.snap.shadowOwner[uint64(b.File)]
	source, ok := s.history.snap.truncateSources.Get(owner)
	return dfs.InodeID(owner), ok && source == uint64(b.ID)
}

// checkCommitBlockSync validates a commitBlockSynchronization and returns the file's inode slot and
// a reference to the block. Both are 0 if the block recovery has already finished.
func (s *State) checkCommitBlockSync(edit *op.CommitSync) (file, blockRef uint32, err error) {
	blockRef = s.tree.LookupBlockRef(edit.Block.ID)
	if blockRef == 0 {
		if edit.Remove {
			return 0, 0, nil // a retry finds the block already removed
		}
		return 0, 0, dfs.Errorf(dfs.Other, "Block (=%s) not found", edit.Block)
	}

	block := s.tree.BlockAt(blockRef)
	file = s.tree.FileSlotOfBlock(blockRef)
	fileInode := s.tree.InodeAt(file)
	if s.lookupLiveOrSnapshotFile(dfs.InodeID(fileInode.ID())) == 0 {
		return 0, 0, dfs.Errorf(dfs.NotFound,
			"File not found: inode %d, likely due to delayed block removal", fileInode.ID())
	}

	// The primary DataNode retries until it gets a response, so this is not an error.
	hasFinished := !fileInode.HasFlag(inode.FlagOpen) || block.State() == protocol.BlockCompleted ||
		s.tree.LastBlockRef(file) != blockRef
	if hasFinished {
		return 0, 0, nil
	}

	if edit.Recovery != 0 {
		if err := s.checkRecoveryIsCurrent(fileInode, block, edit.Recovery); err != nil {
			return 0, 0, err
		}
	}
	if !edit.Remove {
		genStamp := uint64(edit.GenStamp)
		isValidGenStamp := block.GenStamp() <= genStamp && genStamp < s.tree.Counters().NextGenStamp
		if !isValidGenStamp || !s.tree.IsValidBlockLength(fileInode, edit.Length) {
			return 0, 0, dfs.Errorf(dfs.Other,
				"recovery of %s returned an invalid generation stamp %d or length %d",
				block.ToDFSBlock(), edit.GenStamp, edit.Length)
		}
	}
	return file, blockRef, nil
}

// commitBlockSynchronization records the length that block recovery agreed on, or removes the block
// if no DataNode has any of its data.
//
// The recovery ends a truncate or an expired lease. In both cases the block is committed. With
// edit.Close it is also completed; otherwise the file stays open for its lease holder.
func (s *State) commitBlockSynchronization(edit *op.CommitSync) (any, error) {
	file, blockRef, err := s.checkCommitBlockSync(edit)
	if err != nil {
		return nil, err
	}

	result := &op.BlockChange{Block: edit.Block}
	if blockRef == 0 {
		return result, nil // the recovery has already finished
	}

	result.File, result.Changed = dfs.InodeID(s.tree.InodeAt(file).ID()), true
	// The record needs the block's generation stamp from before the recovery, so it comes first.
	if edit.Unproven || s.wasOpenAtUpgradeRollback(s.tree.BlockAt(blockRef)) {
		s.recordUnprovenBlock(s.tree.InodeAt(file), s.tree.BlockAt(blockRef), edit)
	}

	editor := s.tree.EditInode(file, inode.WriterUpdate)
	editor.SetRecoveryID(0)
	if s.FeatureLevel() >= feature.ClosedLengths {
		s.forgetLostBytes(file, blockRef, edit)
	}
	if edit.Remove {
		s.removeEmptyLastBlock(editor)
	} else {
		editor.UpdateBlock(blockRef, uint64(edit.GenStamp), edit.Length, protocol.BlockCommitted)
		result.Block = s.tree.BlockAt(blockRef).ToDFSBlock()
	}

	modTime := edit.Time
	if truncate := s.tree.PendingTruncate(s.tree.InodeAt(file)); truncate != 0 {
		if truncate&inode.KeepModTimeBit != 0 { // a rollback has started this truncate
			modTime = s.tree.InodeAt(file).ModTime()
		}
		editor.ClearPendingTruncate()
	}
	if edit.Close {
		s.completeBlocksAndClose(editor, modTime)
	}

	s.finishCopyOnTruncate(s.tree.InodeAt(file).ID(), result)
	s.trimDeletedFileAfterClose(file, result)
	return result, nil
}

// forgetLostBytes removes the flushed bytes that a recovery has not found from everything else
// that refers to the block: snapshots, and the copy that a rollback is waiting for.
func (s *State) forgetLostBytes(file, blockRef uint32, edit *op.CommitSync) {
	length := edit.Length
	if edit.Remove {
		length = 0
	}
	block := *s.tree.BlockAt(blockRef)
	if length >= block.Size() {
		return
	}

	owner := s.history.snap.shadowOwner[s.tree.InodeAt(file).ID()]
	if owner != 0 {
		file = s.tree.SlotByID(owner)
	}
	s.shortenBlockInSnapshots(file, block.ID(), length)

	// If a pending truncate copies from this block, the copy cannot be longer than its source.
	if source, _ := s.history.snap.truncateSources.Get(owner); source != block.ID() {
		return
	}
	copyRef := s.tree.LastBlockRef(file)
	pending := *s.tree.BlockAt(copyRef)
	s.shortenBlockInSnapshots(file, pending.ID(), length)
	editor := s.tree.EditInode(file, inode.Unversioned)
	editor.UpdateBlock(copyRef, pending.GenStamp(), min(length, pending.Size()), pending.State())
	if length == 0 {
		s.history.setCopyOnTruncateSource(owner, 0)
	}
}
