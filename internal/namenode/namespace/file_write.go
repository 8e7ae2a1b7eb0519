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
// path is used only in messages. Errors are of kind dfs.NotFound or dfs.LeaseExpired, with exactly
// Hadoop's text because programs compare it.
func (s *State) checkLease(path string, file dfs.InodeID, holder string) error {
	i := s.tree.LookupLiveInode(file)
	if i == 0 {
		return s.leaseError(dfs.NotFound, "File does not exist: ", path, file, holder)
	}

	in := s.tree.InodeAt(i)
	isOpenFile := in.IsFile() && in.HasFlag(inode.FlagOpen)
	if isOpenFile && (holder == "" || s.tree.LeaseHolder(in) == holder) {
		return nil
	}

	if path == "" {
		path = s.ShortPath(file)
	}
	switch {
	case !in.IsFile():
		return s.leaseError(dfs.LeaseExpired, "INode is not a regular file: ", path, file, holder)
	case !in.HasFlag(inode.FlagOpen):
		return s.leaseError(dfs.LeaseExpired, "File is not open for writing: ", path, file, holder)
	default:
		owner := s.tree.LeaseHolder(in)
		return s.leaseError(dfs.LeaseExpired, "Client (="+holder+") is not the lease owner (="+owner+": ", path, file, holder)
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
	if err := s.checkLease("", file, holder); err != nil {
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
func (s *State) validateAddBlockOp(o *op.AddBlock) (a addBlockPlan, err error) {
	if a.file, err = s.resolveWritableFile(o.File, o.Holder, o.Auth); err != nil {
		return a, err
	}

	// Leave room for a block group, which skips to an aligned ID and then takes a whole range.
	counters := s.tree.Counters()
	outOfIDs := counters.NextBlock > inode.MaxBlockID-2*dfs.MaxBlocksInGroup
	if outOfIDs || counters.NextGenStamp > inode.MaxGenStamp || !s.tree.HasRoomForBlock() {
		return a, dfs.Errorf(dfs.Other, "block ids, generation stamps or block table slots are exhausted")
	}

	in := s.tree.InodeAt(a.file)
	a.last = s.tree.LastBlockRef(a.file)
	hasPrevious := o.Previous.ID != 0
	if a.last == 0 {
		if !hasPrevious {
			return a, s.tree.VerifyQuotaForFileGrowth(a.file, s.tree.UnderConstructionBlockQuotaBytes(in))
		}
		return a, s.previousBlockMismatchError(a.file, o, "null")
	}

	b := s.tree.BlockAt(a.last)
	isUnwritten := b.Size() == 0 && b.State() == protocol.BlockUnderConstruction
	var penultimate *inode.Block
	if in.BlockOrChildCount() > 1 {
		penultimate = s.tree.BlockAt(s.tree.PenultimateBlockRef(a.file))
	}
	followsComplete := penultimate != nil && penultimate.State() == protocol.BlockCompleted

	switch {
	case hasPrevious && hasSameIDAndGenStamp(b, &o.Previous):
		// The usual case: the writer has finished the last block.
	case !hasPrevious && b.State() == protocol.BlockCompleted:
		a.last = 0 // the file was reopened, and its last block is full or in a parity group
	case !hasPrevious && isUnwritten && followsComplete:
		// A retry of the case above.
		a.retry = true
		return a, nil
	case !hasPrevious && in.BlockOrChildCount() == 1,
		hasPrevious && penultimate != nil && hasSameIDAndGenStamp(penultimate, &o.Previous):
		// The writer is one block behind, so it has missed the response that allocated b.
		if b.Size() != 0 || b.State() == protocol.BlockCompleted {
			return a, dfs.Errorf(dfs.Other, "Request looked like a retry to allocate block %s but it already contains %d bytes", b.ToDFSBlock(), b.Size())
		}
		a.retry = true
		return a, nil
	default:
		return a, s.previousBlockMismatchError(a.file, o, b.ToDFSBlock().String())
	}
	if b.State() == protocol.BlockUnderRecovery {
		return a, s.underRecoveryError(b)
	}

	// The previous block was charged to quotas at full size while it was being written. Now that it
	// is committed, charge only its actual length.
	extraBytes := s.tree.UnderConstructionBlockQuotaBytes(in)
	if b.State() < protocol.BlockCommitted {
		if !s.tree.IsValidBlockLength(in, o.Previous.Length) {
			return a, dfs.Errorf(dfs.Other, "block %s has an invalid length %d", o.Previous, o.Previous.Length)
		}
		extraBytes = s.tree.BlockBytesIncludingParity(in, o.Previous.Length)
	}
	return a, s.tree.VerifyQuotaForFileGrowth(a.file, extraBytes)
}

func (s *State) underRecoveryError(b *inode.Block) error {
	return dfs.Errorf(dfs.RecoveryInProgress, "block %s is under recovery", b.ToDFSBlock())
}

func (s *State) previousBlockMismatchError(fileSlot uint32, o *op.AddBlock, actualLastBlock string) error {
	previous := "null"
	if o.Previous.ID != 0 {
		previous = o.Previous.String()
	}
	return dfs.Errorf(dfs.Other, "Cannot allocate block in %s: passed 'previous' block %s does not match actual last block in file %s",
		s.tree.FullPath(fileSlot), previous, actualLastBlock)
}

// addBlock commits the last block, completes the one before it, and appends a new one, so only a
// file's last two blocks are ever incomplete. It returns the completed block in Completed, so that
// the block manager starts maintaining its replication.
func (s *State) addBlock(o *op.AddBlock) (any, error) {
	a, err := s.validateAddBlockOp(o)
	if err != nil {
		return nil, err
	}

	r := &op.AddBlockResult{}
	if a.retry {
		b := s.tree.BlockAt(a.last)
		r.Block, r.Retried = b.ToDFSBlock(), true
		r.Offset = s.tree.InodeAt(a.file).Size() - b.Size()
		return r, nil
	}

	e := s.tree.EditInode(a.file, inode.WriterUpdate)
	if a.last != 0 {
		if b := s.tree.BlockAt(a.last); b.State() < protocol.BlockCommitted {
			e.UpdateBlock(a.last, b.GenStamp(), o.Previous.Length, protocol.BlockCommitted)
		}
	}
	before := s.tree.PenultimateBlockRef(a.file)
	if before != 0 && s.tree.BlockAt(before).State() != protocol.BlockCompleted {
		e.CompleteBlock(before)
		r.Completed = s.tree.BlockAt(before).ToDFSBlock()
	}

	r.Offset = s.tree.InodeAt(a.file).Size()
	r.Block = dfs.Block{ID: s.tree.AllocBlockID(s.tree.InodeAt(a.file)), GenStamp: s.tree.NewGenStamp()}
	e.AppendBlock(r.Block, protocol.BlockUnderConstruction)
	e.SetPipeline(r.Block.ID, o.Pipeline)
	return r, nil
}

// abandonBlock drops the last block unless it is committed. A client calls it when it cannot set up
// a new pipeline.
//
// A block under construction is in no parity group, so no group changes. The result names the
// block, so that the NameNode can invalidate its replicas.
func (s *State) abandonBlock(o *op.AbandonBlock) (any, error) {
	file, err := s.resolveWritableFile(o.File, o.Holder, o.Auth)
	if err != nil {
		return nil, err
	}
	r := &op.BlockChange{File: o.File, Block: o.Block}
	last := s.tree.LastBlockRef(file)
	if last == 0 {
		return r, nil
	}
	if b := s.tree.BlockAt(last); hasSameIDAndGenStamp(b, &o.Block) && b.State() == protocol.BlockUnderConstruction {
		r.Block, r.Changed = b.ToDFSBlock(), true
		s.removeEmptyLastBlock(s.tree.EditInode(file, inode.WriterUpdate))
	}
	return r, nil
}

// validateUpdateBlocksOp validates an update and returns the file and the block to change. A
// block's state transitions are:
//
//	                            +--+ pipeline update: new generation stamp
//	                            |  v
//	AddBlock, Append --> UNDER_CONSTRUCTION -- commit --> COMMITTED -- complete --> COMPLETE
//	                                                          ^
//	Truncate ----------> UNDER_RECOVERY ---- CommitSync ------+
func (s *State) validateUpdateBlocksOp(o *op.UpdateBlocks) (file, blockRef uint32, err error) {
	if file, err = s.resolveWritableFile(o.File, o.Holder, o.Auth); err != nil {
		return 0, 0, err
	}

	last := s.tree.LastBlockRef(file)
	blockRef = s.tree.LookupBlockRef(o.Block.ID)
	if blockRef == 0 || s.tree.FileSlotOfBlock(blockRef) != file {
		return 0, 0, dfs.Errorf(dfs.Other, "%s does not exist.", o.Block)
	}
	have := s.tree.BlockAt(blockRef)
	if !s.tree.IsValidBlockLength(s.tree.InodeAt(file), o.Block.Length) || uint64(o.Block.GenStamp) > inode.MaxGenStamp {
		return 0, 0, dfs.Errorf(dfs.Other, "block %s has an invalid length %d or generation stamp", o.Block, o.Block.Length)
	}

	switch o.Action {
	case op.BlockLength, op.BlockCommit:
		if blockRef != last || have.State() == protocol.BlockUnderRecovery {
			return 0, 0, s.underRecoveryError(have)
		}
		if o.Action == op.BlockCommit && have.GenStamp() != uint64(o.Block.GenStamp) {
			return 0, 0, dfs.Errorf(dfs.Other, "Commit block with mismatching GS. NN has %s, client submits %s", have.ToDFSBlock(), o.Block)
		}
	case op.BlockPipeline:
		if blockRef != last || have.State() != protocol.BlockUnderConstruction {
			return 0, 0, dfs.Errorf(dfs.Other, "Unexpected BlockUCState: %s is %s but not UNDER_CONSTRUCTION", o.Block, have.State())
		}
		if uint64(o.Block.GenStamp) <= have.GenStamp() {
			return 0, 0, dfs.Errorf(dfs.Other, "Update %s but the new block %s does not have a larger generation stamp than the last block %s",
				have.ToDFSBlock(), o.Block, have.ToDFSBlock())
		}
		if o.Old != 0 && uint64(o.Old) != have.GenStamp() {
			return 0, 0, dfs.Errorf(dfs.Other, "Update %s but the writer expects generation stamp %d",
				have.ToDFSBlock(), o.Old)
		}
		if o.Block.Length < have.Size() { // a length was logged after the NameNode had prepared o
			return 0, 0, dfs.Errorf(dfs.Conflict, "Update %s (size=%d) to a smaller size block %s (size=%d)",
				have.ToDFSBlock(), have.Size(), o.Block, o.Block.Length)
		}
		if uint64(o.Block.GenStamp) >= s.tree.Counters().NextGenStamp {
			return 0, 0, dfs.Errorf(dfs.Other, "generation stamp of %s was never allocated", o.Block)
		}
	case op.BlockComplete:
		if have.State() < protocol.BlockCommitted {
			return 0, 0, dfs.Errorf(dfs.Other, "block %s is %s and can't be completed", have.ToDFSBlock(), have.State())
		}
		if blockRef == last {
			if err := s.rejectIfRecoveringCommittedBlock(file, have); err != nil {
				return 0, 0, err
			}
		}
	default:
		return 0, 0, dfs.Errorf(dfs.Other, "unknown block action %d", o.Action)
	}
	return file, blockRef, nil
}

// updateBlocks sets a block's length, generation stamp or state. An fsync never shrinks the length,
// because fsyncs may arrive out of order.
//
// A block group has no length until it is committed, so no reader or snapshot sees a partial one.
func (s *State) updateBlocks(o *op.UpdateBlocks) (any, error) {
	file, i, err := s.validateUpdateBlocksOp(o)
	if err != nil {
		return nil, err
	}

	b := s.tree.BlockAt(i)
	was := *b
	genStamp := b.GenStamp()
	size := b.Size()
	state := b.State()
	switch o.Action {
	case op.BlockLength:
		if state == protocol.BlockUnderConstruction {
			size = max(size, o.Block.Length)
		}
	case op.BlockPipeline:
		genStamp, size = uint64(o.Block.GenStamp), o.Block.Length
	case op.BlockCommit:
		if state < protocol.BlockCommitted {
			size, state = o.Block.Length, protocol.BlockCommitted
		}
	case op.BlockComplete:
		state = protocol.BlockCompleted
	}
	if state < protocol.BlockCommitted && o.Block.ID.IsStriped() {
		size = 0
	}

	r := &op.BlockChange{File: o.File}
	e := s.tree.EditInode(file, inode.WriterUpdate)
	e.UpdateBlock(i, genStamp, size, state)
	if o.Action == op.BlockPipeline {
		e.SetPipeline(o.Block.ID, o.Pipeline)
	}

	b = s.tree.BlockAt(i)
	r.Block = b.ToDFSBlock()
	r.Changed = b.GenStamp() != was.GenStamp() || b.Size() != was.Size()
	return r, nil
}

// validateCloseOp validates a close and returns the file. isRetry is true for a retry: the file is
// already closed with the same last block.
//
// A Hadoop client may abandon its last block and still name it in complete. The file is then closed
// with its remaining blocks.
func (s *State) validateCloseOp(o *op.Close) (file uint32, isRetry bool, err error) {
	byLeaseRecovery := o.Holder == ""
	namesLastBlock := o.Last.ID != 0

	// checkLease finds only live files, but lease recovery also closes those kept for snapshots.
	kept := s.lookupSnapshotOnlyFile(o.File)
	if byLeaseRecovery && kept != 0 && s.tree.InodeAt(kept).HasFlag(inode.FlagOpen) {
		last := s.tree.LastBlockRef(kept)
		if last != 0 && s.tree.BlockAt(last).State() >= protocol.BlockCommitted {
			return kept, false, nil
		}
	}

	if err := s.checkLease("", o.File, o.Holder); err != nil {
		i := s.tree.LookupLiveInode(o.File)
		if i == 0 || !s.tree.InodeAt(i).IsFile() || s.tree.InodeAt(i).HasFlag(inode.FlagOpen) {
			return 0, false, err
		}

		// The file is closed. If this is a retry, an error would make the writer consider it lost.
		last := s.tree.LastBlockRef(i)
		bothEmpty := last == 0 && !namesLastBlock
		sameLastBlock := last != 0 && hasSameIDAndGenStamp(s.tree.BlockAt(last), &o.Last)
		if bothEmpty || sameLastBlock {
			return i, true, nil
		}
		return 0, false, err
	}
	if file, err = s.resolveIfStillAuthorized(o.File, o.Auth); err != nil {
		return 0, false, err
	}

	last := s.tree.LastBlockRef(file)
	if last == 0 {
		return file, false, nil // the file has no blocks; the writer may have abandoned its only one
	}

	b := s.tree.BlockAt(last)
	isCommitted := b.State() >= protocol.BlockCommitted
	if b.State() == protocol.BlockUnderRecovery {
		return 0, false, s.underRecoveryError(b)
	}
	if byLeaseRecovery && !isCommitted {
		// Lease recovery saw no block under construction, but a writer has opened one since.
		return 0, false, dfs.Errorf(dfs.Conflict, "block %s is being written", b.ToDFSBlock())
	}
	if err := s.rejectIfRecoveringCommittedBlock(file, b); err != nil {
		return 0, false, err
	}

	if namesLastBlock && o.Last.ID != b.PublicID() && isCommitted {
		// The client names a block that it abandoned; the file's last block is already committed.
		return file, false, nil
	}
	if namesLastBlock && !hasSameIDAndGenStamp(b, &o.Last) {
		return 0, false, dfs.Errorf(dfs.Other, "Commit block with mismatching GS. NN has %s, client submits %s", b.ToDFSBlock(), o.Last)
	}
	if !s.tree.IsValidBlockLength(s.tree.InodeAt(file), o.Last.Length) {
		return 0, false, dfs.Errorf(dfs.Other, "block %s has an invalid length %d", o.Last, o.Last.Length)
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
func (s *State) closeFile(o *op.Close) (any, error) {
	file, done, err := s.validateCloseOp(o)
	if err != nil {
		return nil, err
	}

	r := &op.BlockChange{File: o.File, Changed: !done}
	if !done {
		e := s.tree.EditInode(file, inode.WriterUpdate)
		if last := s.tree.LastBlockRef(file); last != 0 && o.Last.ID != 0 {
			if b := s.tree.BlockAt(last); b.State() < protocol.BlockCommitted {
				e.UpdateBlock(last, b.GenStamp(), o.Last.Length, protocol.BlockCommitted)
			}
		}
		s.completeBlocksAndClose(e, o.Time)
		s.trimDeletedFileAfterClose(file, r)
	}

	if last := s.tree.LastBlockRef(file); last != 0 {
		r.Block = s.tree.BlockAt(last).ToDFSBlock()
	}
	return r, nil
}

// completeBlocksAndClose marks a file's last two blocks complete, closes it and releases its lease.
// Earlier blocks are already complete.
func (s *State) completeBlocksAndClose(e inode.Editor, timeMillis int64) {
	file := e.Slot()
	e.CompleteBlock(s.tree.PenultimateBlockRef(file))
	e.CompleteBlock(s.tree.LastBlockRef(file))
	e.CloseAndRemoveFromLease()
	e.SetModTime(timeMillis)
	s.events.recordCloseEvent(file)
}
