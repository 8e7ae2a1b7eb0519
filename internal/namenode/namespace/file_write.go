package namespace

import (
	"strconv"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
)

// This file implements a client's operations on a file that it is writing. Each call may arrive
// twice, because a client retries if the response was lost:
//
//	addBlock      B1 is allocated, under construction     retry: B1 again
//	fsync         B1 is flushed to this length            retry: no change
//	addBlock(B1)  B1 committed, B2 allocated              retry: B2 again
//	addBlock(B2)  B2 committed, B1 complete, B3 allocated
//	complete(B3)  all complete, the lease is released     retry: success, if B3 is still last
//
// As in HDFS, these calls bypass the retry cache. A retry is recognized by the blocks that it
// names.

// checkLease returns an error unless holder may write the file. An empty holder matches any client.
// Errors are of kind dfs.NotFound or dfs.LeaseExpired, with exactly Hadoop's text because programs
// compare it.
func (s *State) checkLease(file dfs.InodeID, holder string) error {
	slot := s.tree.LookupLiveInode(file)
	if slot == 0 {
		return s.leaseError(dfs.NotFound, "File does not exist: ", "", file, holder)
	}

	node := s.tree.InodeAt(slot)
	isOpenFile := node.IsFile() && node.HasFlag(inode.FlagOpen)
	if isOpenFile && (holder == "" || s.tree.LeaseHolder(node) == holder) {
		return nil
	}

	path := s.ShortPath(file)
	switch {
	case !node.IsFile():
		return s.leaseError(dfs.LeaseExpired, "INode is not a regular file: ", path, file, holder)
	case !node.HasFlag(inode.FlagOpen):
		return s.leaseError(dfs.LeaseExpired, "File is not open for writing: ", path, file, holder)
	default:
		owner := s.tree.LeaseHolder(node)
		msgPrefix := "Client (=" + holder + ") is not the lease owner (=" + owner + ": "
		return s.leaseError(dfs.LeaseExpired, msgPrefix, path, file, holder)
	}
}

func (s *State) leaseError(kind dfs.Kind, msgPrefix, path string, file dfs.InodeID, holder string) error {
	msg := msgPrefix + path + " (inode " + strconv.FormatUint(uint64(file), 10) + ") "
	if n := s.tree.NumLeasedFiles(holder); n > 0 {
		msg += "[Lease.  Holder: " + holder + ", pending creates: " + strconv.Itoa(n) + "]"
	} else {
		msg += "Holder " + holder + " does not have any open files."
	}
	return &dfs.Error{Kind: kind, Path: path, Msg: msg}
}

// resolveWritableFile returns the inode slot of a file that holder has open. It checks the lease
// before permHash, because clients expect a lease error if the file was deleted or has a new
// writer.
func (s *State) resolveWritableFile(file dfs.InodeID, holder string, permHash uint64) (uint32, error) {
	if err := s.checkLease(file, holder); err != nil {
		return 0, err
	}
	return s.resolveIfStillAuthorized(file, permHash)
}

// addBlockPlan is the result of validating an AddBlock.
type addBlockPlan struct {
	file  uint32
	last  uint32 // the block to commit, or 0 if there is none
	retry bool   // the call is a retry, which returns the last block again
}

// hasSameIDAndGenStamp compares two blocks, ignoring their lengths, which writes change.
func hasSameIDAndGenStamp(b *inode.Block, want *dfs.Block) bool {
	return b.PublicID() == want.ID && b.GenStamp() == uint64(want.GenStamp)
}

// validateAddBlockOp distinguishes a new allocation from a retry. Allocating a second block for a
// retried call would leave a hole in the file:
//
//	blocks of the file      Previous      meaning
//	... A B                 B             B is finished: commit it, add a block
//	... A B (B empty)       A             a retry: return B again
//	... A (complete)        none          an append with no partial block: add one
//	none                    none          the first block
//	anything else                         an error
func (s *State) validateAddBlockOp(edit *op.AddBlock) (plan addBlockPlan, err error) {
	if plan.file, err = s.resolveWritableFile(edit.File, edit.Holder, edit.Auth); err != nil {
		return plan, err
	}

	// Leave room for a block group, which skips to an aligned ID and then takes a whole range.
	counters := s.tree.Counters()
	outOfIDs := counters.NextBlock > inode.MaxBlockID-2*dfs.MaxBlocksInGroup
	if outOfIDs || counters.NextGenStamp > inode.MaxGenStamp || !s.tree.HasRoomForBlock() {
		return plan, dfs.Errorf(dfs.Other, "block ids, generation stamps or block table slots are exhausted")
	}

	file := s.tree.InodeAt(plan.file)
	plan.last = s.tree.LastBlockRef(plan.file)
	hasPrevious := edit.Previous.ID != 0
	if plan.last == 0 {
		if !hasPrevious {
			extraBytes := s.tree.UnderConstructionBlockQuotaBytes(file)
			return plan, s.tree.VerifyQuotaForFileGrowth(plan.file, extraBytes)
		}
		return plan, s.previousBlockMismatchError(plan.file, edit, "null")
	}

	last := s.tree.BlockAt(plan.last)
	isUnwritten := last.Size() == 0 && last.State() == protocol.BlockUnderConstruction
	var penultimate *inode.Block
	if file.BlockOrChildCount() > 1 {
		penultimate = s.tree.BlockAt(s.tree.PenultimateBlockRef(plan.file))
	}
	followsComplete := penultimate != nil && penultimate.State() == protocol.BlockCompleted

	switch {
	case hasPrevious && hasSameIDAndGenStamp(last, &edit.Previous):
		// The usual case: the writer has finished the last block.
	case !hasPrevious && last.State() == protocol.BlockCompleted:
		plan.last = 0 // the file was reopened, and its last block is full or in a parity group
	case !hasPrevious && isUnwritten && followsComplete:
		// A retry of the case above.
		plan.retry = true
		return plan, nil
	case !hasPrevious && file.BlockOrChildCount() == 1,
		hasPrevious && penultimate != nil && hasSameIDAndGenStamp(penultimate, &edit.Previous):
		// The writer is one block behind: it has missed the response that allocated the last block.
		if last.Size() != 0 || last.State() == protocol.BlockCompleted {
			return plan, dfs.Errorf(dfs.Other,
				"Request looked like a retry to allocate block %s but it already contains %d bytes",
				last.ToDFSBlock(), last.Size())
		}
		plan.retry = true
		return plan, nil
	default:
		return plan, s.previousBlockMismatchError(plan.file, edit, last.ToDFSBlock().String())
	}
	if last.State() == protocol.BlockUnderRecovery {
		return plan, s.underRecoveryError(last)
	}

	// The previous block was charged to quotas at full size while it was being written. Now that it
	// is committed, charge only its actual length.
	extraBytes := s.tree.UnderConstructionBlockQuotaBytes(file)
	if last.State() < protocol.BlockCommitted {
		if !s.tree.IsValidBlockLength(file, edit.Previous.Length) {
			return plan, dfs.Errorf(dfs.Other, "block %s has an invalid length %d",
				edit.Previous, edit.Previous.Length)
		}
		extraBytes = s.tree.BlockBytesIncludingParity(file, edit.Previous.Length)
	}
	return plan, s.tree.VerifyQuotaForFileGrowth(plan.file, extraBytes)
}

func (s *State) underRecoveryError(b *inode.Block) error {
	return dfs.Errorf(dfs.RecoveryInProgress, "block %s is under recovery", b.ToDFSBlock())
}

func (s *State) previousBlockMismatchError(fileSlot uint32, edit *op.AddBlock, actualLast string) error {
	previous := "null"
	if edit.Previous.ID != 0 {
		previous = edit.Previous.String()
	}
	return dfs.Errorf(dfs.Other,
		"Cannot allocate block in %s: passed 'previous' block %s does not match actual last block in file %s",
		s.tree.FullPath(fileSlot), previous, actualLast)
}

// addBlock commits the last block, completes the one before it, and appends a new one, so only a
// file's last two blocks are ever incomplete. It returns the completed block in Completed, so that
// the block manager starts maintaining its replication.
func (s *State) addBlock(edit *op.AddBlock) (any, error) {
	plan, err := s.validateAddBlockOp(edit)
	if err != nil {
		return nil, err
	}

	result := &op.AddBlockResult{}
	if plan.retry {
		b := s.tree.BlockAt(plan.last)
		result.Block, result.Retried = b.ToDFSBlock(), true
		result.Offset = s.tree.InodeAt(plan.file).Size() - b.Size()
		return result, nil
	}

	editor := s.tree.EditInode(plan.file, inode.WriterUpdate)
	if plan.last != 0 {
		if b := s.tree.BlockAt(plan.last); b.State() < protocol.BlockCommitted {
			editor.UpdateBlock(plan.last, b.GenStamp(), edit.Previous.Length, protocol.BlockCommitted)
		}
	}
	penultimate := s.tree.PenultimateBlockRef(plan.file)
	if penultimate != 0 && s.tree.BlockAt(penultimate).State() != protocol.BlockCompleted {
		editor.CompleteBlock(penultimate)
		result.Completed = s.tree.BlockAt(penultimate).ToDFSBlock()
	}

	result.Offset = s.tree.InodeAt(plan.file).Size()
	result.Block = dfs.Block{
		ID:       s.tree.AllocBlockID(s.tree.InodeAt(plan.file)),
		GenStamp: s.tree.NewGenStamp(),
	}
	editor.AppendBlock(result.Block, protocol.BlockUnderConstruction)
	editor.SetPipeline(result.Block.ID, edit.Pipeline)
	return result, nil
}

// abandonBlock drops the last block unless it is committed. A client calls it when it cannot set up
// a new pipeline.
//
// A block under construction is in no parity group, so no group changes. The result names the
// block, so that the NameNode can invalidate its replicas.
func (s *State) abandonBlock(edit *op.AbandonBlock) (any, error) {
	file, err := s.resolveWritableFile(edit.File, edit.Holder, edit.Auth)
	if err != nil {
		return nil, err
	}

	result := &op.BlockChange{File: edit.File, Block: edit.Block}
	last := s.tree.LastBlockRef(file)
	if last == 0 {
		return result, nil
	}

	block := s.tree.BlockAt(last)
	if hasSameIDAndGenStamp(block, &edit.Block) && block.State() == protocol.BlockUnderConstruction {
		result.Block, result.Changed = block.ToDFSBlock(), true
		s.removeEmptyLastBlock(s.tree.EditInode(file, inode.WriterUpdate))
	}
	return result, nil
}

// validateUpdateBlocksOp validates an update and returns the file and the block to change. A
// block's state transitions are:
//
//	                            +--+ pipeline update: new generation stamp
//	                            |  v
//	AddBlock, Append --> UNDER_CONSTRUCTION -- commit --> COMMITTED -- complete --> COMPLETE
//	                                                          ^
//	Truncate ----------> UNDER_RECOVERY ---- CommitSync ------+
func (s *State) validateUpdateBlocksOp(edit *op.UpdateBlocks) (file, blockRef uint32, err error) {
	if file, err = s.resolveWritableFile(edit.File, edit.Holder, edit.Auth); err != nil {
		return 0, 0, err
	}

	last := s.tree.LastBlockRef(file)
	blockRef = s.tree.LookupBlockRef(edit.Block.ID)
	if blockRef == 0 || s.tree.FileSlotOfBlock(blockRef) != file {
		return 0, 0, dfs.Errorf(dfs.Other, "%s does not exist.", edit.Block)
	}
	stored := s.tree.BlockAt(blockRef)
	if !s.tree.IsValidBlockLength(s.tree.InodeAt(file), edit.Block.Length) ||
		uint64(edit.Block.GenStamp) > inode.MaxGenStamp {
		return 0, 0, dfs.Errorf(dfs.Other, "block %s has an invalid length %d or generation stamp",
			edit.Block, edit.Block.Length)
	}

	switch edit.Action {
	case op.BlockLength, op.BlockCommit:
		if blockRef != last || stored.State() == protocol.BlockUnderRecovery {
			return 0, 0, s.underRecoveryError(stored)
		}
		if edit.Action == op.BlockCommit && stored.GenStamp() != uint64(edit.Block.GenStamp) {
			return 0, 0, dfs.Errorf(dfs.Other,
				"Commit block with mismatching GS. NN has %s, client submits %s",
				stored.ToDFSBlock(), edit.Block)
		}
	case op.BlockPipeline:
		if blockRef != last || stored.State() != protocol.BlockUnderConstruction {
			return 0, 0, dfs.Errorf(dfs.Other, "Unexpected BlockUCState: %s is %s but not UNDER_CONSTRUCTION",
				edit.Block, stored.State())
		}
		if uint64(edit.Block.GenStamp) <= stored.GenStamp() {
			return 0, 0, dfs.Errorf(dfs.Other, "Update %s but the new block %s "+
				"does not have a larger generation stamp than the last block %s",
				stored.ToDFSBlock(), edit.Block, stored.ToDFSBlock())
		}
		if edit.Old != 0 && uint64(edit.Old) != stored.GenStamp() {
			return 0, 0, dfs.Errorf(dfs.Other, "Update %s but the writer expects generation stamp %d",
				stored.ToDFSBlock(), edit.Old)
		}
		// A length may have been logged after the NameNode had prepared this op.
		if edit.Block.Length < stored.Size() {
			return 0, 0, dfs.Errorf(dfs.Conflict, "Update %s (size=%d) to a smaller size block %s (size=%d)",
				stored.ToDFSBlock(), stored.Size(), edit.Block, edit.Block.Length)
		}
		if uint64(edit.Block.GenStamp) >= s.tree.Counters().NextGenStamp {
			return 0, 0, dfs.Errorf(dfs.Other, "generation stamp of %s was never allocated", edit.Block)
		}
	case op.BlockComplete:
		if stored.State() < protocol.BlockCommitted {
			return 0, 0, dfs.Errorf(dfs.Other, "block %s is %s and can't be completed",
				stored.ToDFSBlock(), stored.State())
		}
		if blockRef == last {
			if err := s.rejectIfRecoveringCommittedBlock(file, stored); err != nil {
				return 0, 0, err
			}
		}
	default:
		return 0, 0, dfs.Errorf(dfs.Other, "unknown block action %d", edit.Action)
	}
	return file, blockRef, nil
}

// updateBlocks sets a block's length, generation stamp or state. An fsync never shrinks the length,
// because fsyncs may arrive out of order.
//
// A block group has no length until it is committed, so no reader or snapshot sees a partial one.
func (s *State) updateBlocks(edit *op.UpdateBlocks) (any, error) {
	file, blockRef, err := s.validateUpdateBlocksOp(edit)
	if err != nil {
		return nil, err
	}

	block := s.tree.BlockAt(blockRef)
	before := *block
	genStamp := block.GenStamp()
	size := block.Size()
	state := block.State()
	switch edit.Action {
	case op.BlockLength:
		if state == protocol.BlockUnderConstruction {
			size = max(size, edit.Block.Length)
		}
	case op.BlockPipeline:
		genStamp, size = uint64(edit.Block.GenStamp), edit.Block.Length
	case op.BlockCommit:
		if state < protocol.BlockCommitted {
			size, state = edit.Block.Length, protocol.BlockCommitted
		}
	case op.BlockComplete:
		state = protocol.BlockCompleted
	}
	if state < protocol.BlockCommitted && edit.Block.ID.IsStriped() {
		size = 0
	}

	result := &op.BlockChange{File: edit.File}
	editor := s.tree.EditInode(file, inode.WriterUpdate)
	editor.UpdateBlock(blockRef, genStamp, size, state)
	if edit.Action == op.BlockPipeline {
		editor.SetPipeline(edit.Block.ID, edit.Pipeline)
	}

	block = s.tree.BlockAt(blockRef)
	result.Block = block.ToDFSBlock()
	result.Changed = block.GenStamp() != before.GenStamp() || block.Size() != before.Size()
	return result, nil
}

// validateCloseOp validates a close and returns the file. isRetry is true for a retry: the file is
// already closed with the same last block.
//
// A Hadoop client may abandon its last block and still name it in complete. The file is then closed
// with its remaining blocks.
func (s *State) validateCloseOp(edit *op.Close) (file uint32, isRetry bool, err error) {
	byLeaseRecovery := edit.Holder == ""
	namesLastBlock := edit.Last.ID != 0

	// checkLease finds only live files, but lease recovery also closes those kept for snapshots.
	kept := s.lookupSnapshotOnlyFile(edit.File)
	if byLeaseRecovery && kept != 0 && s.tree.InodeAt(kept).HasFlag(inode.FlagOpen) {
		last := s.tree.LastBlockRef(kept)
		if last != 0 && s.tree.BlockAt(last).State() >= protocol.BlockCommitted {
			return kept, false, nil
		}
	}

	if err := s.checkLease(edit.File, edit.Holder); err != nil {
		slot := s.tree.LookupLiveInode(edit.File)
		if slot == 0 || !s.tree.InodeAt(slot).IsFile() || s.tree.InodeAt(slot).HasFlag(inode.FlagOpen) {
			return 0, false, err
		}

		// The file is closed. If this is a retry, an error would make the writer consider it lost.
		last := s.tree.LastBlockRef(slot)
		bothEmpty := last == 0 && !namesLastBlock
		sameLastBlock := last != 0 && hasSameIDAndGenStamp(s.tree.BlockAt(last), &edit.Last)
		if bothEmpty || sameLastBlock {
			return slot, true, nil
		}
		return 0, false, err
	}
	if file, err = s.resolveIfStillAuthorized(edit.File, edit.Auth); err != nil {
		return 0, false, err
	}

	last := s.tree.LastBlockRef(file)
	if last == 0 {
		return file, false, nil // the file has no blocks; the writer may have abandoned its only one
	}

	lastBlock := s.tree.BlockAt(last)
	isCommitted := lastBlock.State() >= protocol.BlockCommitted
	if lastBlock.State() == protocol.BlockUnderRecovery {
		return 0, false, s.underRecoveryError(lastBlock)
	}
	if byLeaseRecovery && !isCommitted {
		// Lease recovery saw no block under construction, but a writer has opened one since.
		return 0, false, dfs.Errorf(dfs.Conflict, "block %s is being written", lastBlock.ToDFSBlock())
	}
	if err := s.rejectIfRecoveringCommittedBlock(file, lastBlock); err != nil {
		return 0, false, err
	}

	if namesLastBlock && edit.Last.ID != lastBlock.PublicID() && isCommitted {
		// The client names a block that it abandoned; the file's last block is already committed.
		return file, false, nil
	}
	if namesLastBlock && !hasSameIDAndGenStamp(lastBlock, &edit.Last) {
		return 0, false, dfs.Errorf(dfs.Other,
			"Commit block with mismatching GS. NN has %s, client submits %s",
			lastBlock.ToDFSBlock(), edit.Last)
	}
	if !s.tree.IsValidBlockLength(s.tree.InodeAt(file), edit.Last.Length) {
		return 0, false, dfs.Errorf(dfs.Other, "block %s has an invalid length %d",
			edit.Last, edit.Last.Length)
	}
	return file, false, nil
}

// rejectIfRecoveringCommittedBlock returns dfs.Conflict if a file's last block b is committed and
// its recovery has begun. The recovery may change the generation stamp of the replicas, so only it
// may complete the block.
func (s *State) rejectIfRecoveringCommittedBlock(file uint32, b *inode.Block) error {
	isRecovering := s.tree.RecoveryID(s.tree.InodeAt(file)) != 0 && !b.PublicID().IsStriped()
	if isRecovering && b.State() == protocol.BlockCommitted {
		return dfs.Errorf(dfs.Conflict, "block %s is under recovery", b.ToDFSBlock())
	}
	return nil
}

// closeFile commits the last block and releases the lease. A retry gets the same result.
func (s *State) closeFile(edit *op.Close) (any, error) {
	file, isRetry, err := s.validateCloseOp(edit)
	if err != nil {
		return nil, err
	}

	result := &op.BlockChange{File: edit.File, Changed: !isRetry}
	if !isRetry {
		editor := s.tree.EditInode(file, inode.WriterUpdate)
		if last := s.tree.LastBlockRef(file); last != 0 && edit.Last.ID != 0 {
			if b := s.tree.BlockAt(last); b.State() < protocol.BlockCommitted {
				editor.UpdateBlock(last, b.GenStamp(), edit.Last.Length, protocol.BlockCommitted)
			}
		}
		s.completeBlocksAndClose(editor, edit.Time)
		s.trimDeletedFileAfterClose(file, result)
	}

	if last := s.tree.LastBlockRef(file); last != 0 {
		result.Block = s.tree.BlockAt(last).ToDFSBlock()
	}
	return result, nil
}

// completeBlocksAndClose marks a file's last two blocks complete, closes it and releases its lease.
// Earlier blocks are already complete.
func (s *State) completeBlocksAndClose(editor inode.Editor, timeMillis int64) {
	file := editor.Slot()
	editor.CompleteBlock(s.tree.PenultimateBlockRef(file))
	editor.CompleteBlock(s.tree.LastBlockRef(file))
	editor.CloseAndRemoveFromLease()
	editor.SetModTime(timeMillis)
	s.events.recordCloseEvent(file)
}
