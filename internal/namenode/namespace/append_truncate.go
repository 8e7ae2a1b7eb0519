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
func (s *State) resolveClosedFile(opName string, id dfs.InodeID, permHash uint64, holder, machine string) (uint32, error) {
	i, err := s.resolveIfStillAuthorized(id, permHash)
	if err != nil {
		return 0, err
	}
	in := s.tree.InodeAt(i)
	if !in.IsFile() {
		path := s.tree.FullPath(i)
		return 0, &dfs.Error{Kind: dfs.NotFound, Path: path, Msg: "Path is not a file: " + path}
	}
	if in.HasFlag(inode.FlagOpen) {
		return 0, s.alreadyBeingCreatedError(opName, i, holder, machine)
	}
	if !s.tree.HasRoomForString(machine) {
		return 0, dfs.Errorf(dfs.Other, "too many different host names")
	}
	return i, nil
}

// alreadyBeingCreatedError returns HDFS's AlreadyBeingCreatedException for a file that is open for
// writing. The message names the lease holder, because a client that finds its own name there waits
// and retries.
func (s *State) alreadyBeingCreatedError(opName string, fileSlot uint32, holder, machine string) error {
	in := s.tree.InodeAt(fileSlot)
	owner := s.tree.LeaseHolder(in)
	reason := "this file lease is currently owned by " + owner + " on " + s.tree.ClientMachine(in)
	if owner == holder {
		reason = holder + " is already the current lease holder."
	}
	path := s.tree.FullPath(fileSlot)
	return &dfs.Error{Kind: dfs.BeingCreated, Path: path,
		Msg: "Failed to " + opName + " " + path + " for " + holder + " on " + machine + " because " + reason}
}

// checkAppend validates an append and returns the file's inode slot. Reopening a partial last block
// needs quota for the full block size. A block that is full or in a parity group is not reopened.
func (s *State) checkAppend(o *op.Append) (uint32, error) {
	i, err := s.resolveClosedFile("APPEND_FILE", o.File, o.Auth, o.Holder, o.Machine)
	if err != nil {
		return 0, err
	}
	in := s.tree.InodeAt(i)
	if in.IsStriped() && !o.NewBlock {
		return 0, ErrStripedAppend()
	}

	last := s.tree.LastBlockRef(i)
	mayReopenLast := last != 0 && !o.NewBlock && !s.restorePointRequiresNewBlock(i)
	if mayReopenLast {
		if b := s.tree.BlockAt(last); b.Size() < in.BlockSize() && !s.groups.isInParityGroup(b) {
			return i, s.tree.VerifyQuotaForFileGrowth(i, in.BlockSize()-b.Size())
		}
	}
	return i, nil
}

// SnapshotRequiresAppendToNewBlock reports whether an append must leave a file's partial last block
// alone, because a snapshot of the file has more blocks after it, or because of an upgrade.
func (s *State) SnapshotRequiresAppendToNewBlock(file dfs.InodeID) bool {
	i := s.tree.LookupLiveInode(file)
	return i != 0 && s.history.snap.snapshots.Len() > 0 &&
		(s.snapshotExtendsPastLastBlock(i) || s.endsInBlockFromBeforeUpgrade(i))
}

// restorePointRequiresNewBlock repeats that check when the append is applied.
func (s *State) restorePointRequiresNewBlock(slot uint32) bool {
	return s.history.snap.window.pointCount > 0 &&
		(s.snapshotExtendsPastLastBlock(slot) || s.endsInBlockFromBeforeUpgrade(slot))
}

func (s *State) snapshotExtendsPastLastBlock(slot uint32) bool {
	last := s.tree.LastBlockRef(slot)
	if last == 0 {
		return false
	}
	id, block := s.tree.InodeAt(slot).ID(), s.tree.BlockAt(last).ID()
	if s.history.isBlockSealed(id, block) {
		return true
	}
	claimants, _ := s.history.snap.claimants.Get(id)
	return slices.ContainsFunc(append([]uint64{id}, claimants...), func(file uint64) bool {
		list, _ := s.history.snap.versions.Get(file)
		return slices.ContainsFunc(list, func(v inodeVersion) bool {
			k := slices.Index(v.blocks, block)
			return k >= 0 && k < len(v.blocks)-1
		})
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
func (s *State) reopenFileForAppend(o *op.Append) (any, error) {
	i, err := s.checkAppend(o)
	if err != nil {
		return nil, err
	}
	return s.reopenFile(i, o), nil
}

func (s *State) reopenFile(i uint32, o *op.Append) *op.AppendResult {
	r := &op.AppendResult{}
	newBlock := o.NewBlock || s.restorePointRequiresNewBlock(i)
	e := s.tree.EditInode(i, inode.Update)
	e.OpenForWriting(o.Holder, o.Machine, 0)

	in := s.tree.InodeAt(i)
	if last := s.tree.LastBlockRef(i); last != 0 && !newBlock {
		if b := s.tree.BlockAt(last); b.Size() < in.BlockSize() && !s.groups.isInParityGroup(b) {
			e.UpdateBlock(last, b.GenStamp(), b.Size(), protocol.BlockUnderConstruction)
			e.SetPipeline(s.tree.BlockAt(last).PublicID(), o.Pipeline)
			info := s.blockInfo(last)
			if s.FeatureLevel() >= feature.ClosedLengths {
				e.SetClosedLength(info.Length)
			}
			info.Offset = in.Size() - info.Length
			r.Last = &info
		}
	}

	if s.events.isEnabled() {
		s.events.recordEvent(protocol.Event{Kind: protocol.EventAppend, Path: s.tree.FullPath(i), NewBlock: o.NewBlock})
	}
	r.Status = s.fileStatus(i)
	return r
}

// checkReassignLease validates the transfer of an open file to another lease holder. If the old
// writer returns, its calls fail with LeaseExpired.
func (s *State) checkReassignLease(o *op.ReassignLease) (uint32, error) {
	if i := s.lookupSnapshotOnlyFile(o.File); i != 0 && s.tree.InodeAt(i).HasFlag(inode.FlagOpen) {
		return i, nil
	}
	return s.resolveWritableFile(o.File, o.OldHolder, o.Auth)
}

func (s *State) reassignLease(o *op.ReassignLease) error {
	i, err := s.checkReassignLease(o)
	if err != nil {
		return err
	}
	s.tree.EditInode(i, inode.Unversioned).ReassignLease(o.Holder)
	return nil
}

// checkTruncate validates a truncate. While a truncate is pending, another to the same length is
// accepted as a retry, and one to a different length must wait.
func (s *State) checkTruncate(o *op.Truncate) (uint32, error) {
	i, err := s.resolveIfStillAuthorized(o.File, o.Auth)
	if err != nil {
		return 0, err
	}
	if s.tree.InodeAt(i).IsStriped() {
		return 0, dfs.Errorf(dfs.Unsupported, "Cannot truncate file with striped block %s", s.tree.FullPath(i))
	}

	if in := s.tree.InodeAt(i); in.IsFile() && in.HasFlag(inode.FlagOpen) {
		switch s.tree.PendingTruncate(in) {
		case 0: // a writer has the file open, which resolveClosedFile reports
		case o.Length + 1: // a retry; the pending length is stored plus one
			return i, nil
		default:
			path := s.tree.FullPath(i)
			return 0, &dfs.Error{Kind: dfs.BeingCreated, Path: path, Msg: "Failed to TRUNCATE_FILE " + path +
				" for " + o.Holder + " on " + o.Machine + " because " + path + " is being truncated."}
		}
	}

	if i, err = s.resolveClosedFile("TRUNCATE_FILE", o.File, o.Auth, o.Holder, o.Machine); err != nil {
		return 0, err
	}
	if in := s.tree.InodeAt(i); o.Length > in.Size() {
		return 0, dfs.Errorf(dfs.IllegalArgument, "Cannot truncate to a larger file size. Current size: %d, truncate size: %d.", in.Size(), o.Length)
	}
	if o.Length < 0 {
		return 0, dfs.Errorf(dfs.IllegalArgument, "Cannot truncate to a negative file size: %d.", o.Length)
	}

	counters := s.tree.Counters()
	if counters.NextBlock > inode.MaxBlockID || counters.NextGenStamp > inode.MaxGenStamp {
		return 0, dfs.Errorf(dfs.Other, "block ids or generation stamps are exhausted")
	}
	return i, s.tree.VerifyQuotaForFileGrowth(i, s.computeTruncateGrowth(i, o.Length))
}

// computeTruncateGrowth returns by how much a truncate raises the quota usage of one replica of a
// file. A block that is cut counts at full size until it is recovered, and a block that a snapshot
// needs is not freed.
func (s *State) computeTruncateGrowth(slot uint32, length int64) (growth int64) {
	end := int64(0)
	s.tree.WalkBlocks(slot, func(ref uint32) bool {
		b, start := s.tree.BlockAt(ref), end
		end += b.Size()
		if end <= length {
			return true
		}
		if start < length {
			growth = s.tree.InodeAt(slot).BlockSize()
		}
		if !s.history.anySnapshotNeedsBlock(slot, b.ID(), start) {
			growth -= b.Size()
		}
		return growth > 0
	})
	return max(growth, 0)
}

// TruncateSplitsSnapshotBlock reports whether truncating the file to the given length would cut
// through a block that a snapshot still needs.
func (s *State) TruncateSplitsSnapshotBlock(file dfs.InodeID, length int64) (splits bool) {
	i, end := s.tree.LookupLiveInode(file), int64(0)
	if i == 0 || s.history.snap.snapshots.Len() == 0 {
		return false
	}
	s.tree.WalkBlocks(i, func(ref uint32) bool {
		start := end
		end += s.tree.BlockAt(ref).Size()
		splits = start < length && length < end && s.history.anySnapshotNeedsBlock(i, s.tree.BlockAt(ref).ID(), start)
		return end < length
	})
	return splits
}

// truncate shortens a file. At a block boundary it completes immediately. Otherwise the result's
// Done is false, and the NameNode starts a block recovery to shorten the last block.
//
// A retry finds the last block already shortened and returns its current length, since cutting
// again would remove too much.
func (s *State) truncate(o *op.Truncate) (any, error) {
	i, err := s.checkTruncate(o)
	if err != nil {
		return nil, err
	}

	r := &op.TruncateResult{File: o.File, Done: true}
	in := s.tree.InodeAt(i)
	if in.HasFlag(inode.FlagOpen) {
		r.Done = false // a retry of the pending truncate
		b := s.tree.BlockAt(s.tree.LastBlockRef(i))
		r.Last, r.NewLength = b.ToDFSBlock(), b.Size()
		return r, nil
	}
	if in.Size() == o.Length {
		return r, nil
	}

	e := s.tree.EditInode(i, inode.Update)
	s.truncateBlocks(e, o, r)
	e.SetModTime(o.Time)
	if s.events.isEnabled() {
		s.events.recordEvent(protocol.Event{Kind: protocol.EventTruncate, Path: s.tree.FullPath(i), Size: o.Length, Time: o.Time})
	}
	return r, nil
}

// truncateBlocks removes the blocks beyond the new length. If that is inside a block, the file
// stays open until the DataNodes have shortened the replicas:
//
//	blocks      |---0---|---1---|---2---|---3---|
//	new length                ^
//	after       |---0---|-1-|                      2 and 3 removed, 1 under recovery
func (s *State) truncateBlocks(e inode.Editor, o *op.Truncate, r *op.TruncateResult) {
	i := e.Slot()
	s.dropBlocksBeyond(e, o.Length, r)
	in := s.tree.InodeAt(i)
	if in.Size() == o.Length {
		return
	}

	r.Done, r.Last = false, s.tree.BlockAt(s.tree.LastBlockRef(i)).ToDFSBlock()
	r.NewLength = o.Length - (in.Size() - r.Last.Length)
	r.GenStamp = s.tree.NewGenStamp()

	s.history.copyBlockListForSnapshots(i)
	hasHistoryWindow := s.history.snap.window.startTxID != 0
	mustStayIntact := hasHistoryWindow ||
		s.history.blocksNeededBySnapshots(in.ID())[uint64(r.Last.ID)] ||
		s.history.findFileSharingBlock(in.ID(), uint64(r.Last.ID)) != 0 ||
		s.groups.isInParityGroup(s.tree.BlockAt(s.tree.LastBlockRef(i)))
	if mustStayIntact {
		s.copyOnTruncate(e, o, r)
		return
	}

	e.OpenForWriting(o.Holder, o.Machine, o.Length+1)
	e.UpdateBlock(s.tree.LastBlockRef(i), uint64(r.Last.GenStamp), r.NewLength, protocol.BlockUnderRecovery)
	e.SetPipeline(r.Last.ID, o.Pipeline)
}

// dropBlocksBeyond removes the blocks that lie entirely beyond the given file length.
func (s *State) dropBlocksBeyond(e inode.Editor, length int64, r *op.TruncateResult) {
	i := e.Slot()
	keep, end := 0, int64(0)
	s.tree.WalkBlocks(i, func(b uint32) bool {
		if end >= length {
			return false
		}
		end += s.tree.BlockAt(b).Size()
		keep++
		return true
	})
	if keep < int(s.tree.InodeAt(i).BlockOrChildCount()) {
		var deleted op.DeleteResult
		s.truncateBlockList(e, keep, &deleted)
		deleted.DedupParityGroups()
		r.Removed, r.Groups = deleted.Blocks, deleted.Groups
		e.InlineSingleBlock()
	}
}

// copyOnTruncate truncates inside a last block that a snapshot or a parity group needs intact. The
// file gets a new last block, into which DataNodes copy the start of the old one. The old block is
// kept at least until then, and TruncateSourceBlock finds it after a restart.
func (s *State) copyOnTruncate(e inode.Editor, o *op.Truncate, r *op.TruncateResult) {
	s.history.setCopyOnTruncateSource(s.tree.InodeAt(e.Slot()).ID(), uint64(r.Last.ID))
	s.dropLastBlock(e, new(op.DeleteResult))
	r.Source = r.Last
	r.Last = dfs.Block{ID: s.tree.NewContiguousBlockID(), GenStamp: r.GenStamp, Length: r.NewLength}
	e.OpenForWriting(o.Holder, o.Machine, o.Length+1)
	e.AppendBlock(r.Last, protocol.BlockUnderRecovery)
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

// FileTruncatedFrom returns the file whose pending truncate copies from block b.
func (s *State) FileTruncatedFrom(b op.BlockInfo) (file dfs.InodeID, ok bool) {
	owner := s.history.snap.shadowOwner[uint64(b.File)]
	source, ok := s.history.snap.truncateSources.Get(owner)
	return dfs.InodeID(owner), ok && source == uint64(b.ID)
}

// checkCommitBlockSync validates a commitBlockSynchronization and returns the file's inode slot and
// a reference to the block. Both are 0 if the block recovery has already finished.
func (s *State) checkCommitBlockSync(o *op.CommitSync) (file, blockRef uint32, err error) {
	blockRef = s.tree.LookupBlockRef(o.Block.ID)
	if blockRef == 0 {
		if o.Remove {
			return 0, 0, nil // a retry finds the block already removed
		}
		return 0, 0, dfs.Errorf(dfs.Other, "Block (=%s) not found", o.Block)
	}

	have := s.tree.BlockAt(blockRef)
	file = s.tree.FileSlotOfBlock(blockRef)
	in := s.tree.InodeAt(file)
	if s.lookupLiveOrSnapshotFile(dfs.InodeID(in.ID())) == 0 {
		return 0, 0, dfs.Errorf(dfs.NotFound, "File not found: inode %d, likely due to delayed block removal", in.ID())
	}

	// The primary DataNode retries until it gets a response, so this is not an error.
	hasFinished := !in.HasFlag(inode.FlagOpen) || have.State() == protocol.BlockCompleted ||
		s.tree.LastBlockRef(file) != blockRef
	if hasFinished {
		return 0, 0, nil
	}

	if o.Recovery != 0 {
		if err := s.checkRecoveryIsCurrent(in, have, o.Recovery); err != nil {
			return 0, 0, err
		}
	}
	if !o.Remove {
		genStamp := uint64(o.GenStamp)
		isValidGenStamp := have.GenStamp() <= genStamp && genStamp < s.tree.Counters().NextGenStamp
		if !isValidGenStamp || !s.tree.IsValidBlockLength(in, o.Length) {
			return 0, 0, dfs.Errorf(dfs.Other, "recovery of %s returned an invalid generation stamp %d or length %d", have.ToDFSBlock(), o.GenStamp, o.Length)
		}
	}
	return file, blockRef, nil
}

// commitBlockSynchronization records the length that block recovery agreed on, or removes the block
// if no DataNode has any of its data.
//
// The recovery ends a truncate or an expired lease. In both cases the block is committed. With
// o.Close it is also completed; otherwise the file stays open for its lease holder.
func (s *State) commitBlockSynchronization(o *op.CommitSync) (any, error) {
	file, b, err := s.checkCommitBlockSync(o)
	if err != nil {
		return nil, err
	}
	r := &op.BlockChange{Block: o.Block}
	if b == 0 {
		return r, nil // the recovery has already finished
	}

	r.File, r.Changed = dfs.InodeID(s.tree.InodeAt(file).ID()), true
	// The record needs the block's generation stamp from before the recovery, so it comes first.
	if o.Unproven || s.wasOpenAtUpgradeRollback(s.tree.BlockAt(b)) {
		s.recordUnprovenBlock(s.tree.InodeAt(file), s.tree.BlockAt(b), o)
	}

	e := s.tree.EditInode(file, inode.WriterUpdate)
	e.SetRecoveryID(0)
	if s.FeatureLevel() >= feature.ClosedLengths {
		s.forgetLostBytes(file, b, o)
	}
	if o.Remove {
		s.removeEmptyLastBlock(e)
	} else {
		e.UpdateBlock(b, uint64(o.GenStamp), o.Length, protocol.BlockCommitted)
		r.Block = s.tree.BlockAt(b).ToDFSBlock()
	}

	time := o.Time
	if truncate := s.tree.PendingTruncate(s.tree.InodeAt(file)); truncate != 0 {
		if truncate&inode.KeepModTimeBit != 0 { // a rollback has started this truncate
			time = s.tree.InodeAt(file).ModTime()
		}
		e.ClearPendingTruncate()
	}
	if o.Close {
		s.completeBlocksAndClose(e, time)
	}

	s.finishCopyOnTruncate(s.tree.InodeAt(file).ID(), r)
	s.trimDeletedFileAfterClose(file, r)
	return r, nil
}

// forgetLostBytes removes the flushed bytes that the recovery o has not found from everything else
// that refers to the block: snapshots, and the copy that a rollback is waiting for.
func (s *State) forgetLostBytes(file, blockRef uint32, o *op.CommitSync) {
	length := o.Length
	if o.Remove {
		length = 0
	}
	b := *s.tree.BlockAt(blockRef)
	if length >= b.Size() {
		return
	}

	owner := s.history.snap.shadowOwner[s.tree.InodeAt(file).ID()]
	if owner != 0 {
		file = s.tree.SlotByID(owner)
	}
	s.shortenBlockInSnapshots(file, b.ID(), length)

	if source, _ := s.history.snap.truncateSources.Get(owner); source != b.ID() {
		return
	}
	copyRef := s.tree.LastBlockRef(file)
	pending := *s.tree.BlockAt(copyRef)
	s.shortenBlockInSnapshots(file, pending.ID(), length)
	e := s.tree.EditInode(file, inode.Unversioned)
	e.UpdateBlock(copyRef, pending.GenStamp(), min(length, pending.Size()), pending.State())
	if length == 0 {
		s.history.setCopyOnTruncateSource(owner, 0)
	}
}
