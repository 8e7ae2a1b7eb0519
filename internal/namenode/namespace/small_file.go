package namespace

import (
	"cmp"
	"strconv"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
)

func (s *State) reserveBlocks(o *op.ReserveBlocks) (any, error) {
	counters := s.tree.Counters()
	endBlock, endStamp := counters.NextBlock+uint64(o.Count), counters.NextGenStamp+uint64(o.Count)
	if endBlock > inode.MaxBlockID || endStamp > inode.MaxGenStamp {
		return nil, dfs.Errorf(dfs.Other, "block ids or generation stamps are exhausted")
	}

	first := dfs.Block{ID: dfs.BlockID(counters.NextBlock), GenStamp: dfs.GenStamp(counters.NextGenStamp)}
	if o.Count > 0 {
		s.setNumericSetting(s.epochs.current.formatSpareKey("first"), uint64(first.ID))
		s.setNumericSetting(s.epochs.current.formatSpareKey("end"), endBlock)
	}
	s.tree.AdvanceIDCounters(dfs.BlockID(endBlock), dfs.GenStamp(endStamp))
	return op.BlockRange{First: first, Count: o.Count}, nil
}

// formatSpareKey returns the key of a cluster setting about the epoch's reserved block IDs. "first"
// and "end" bound the last range, and "used" is the highest ID that a file has received.
func (e *Epoch) formatSpareKey(name string) string {
	return "redoubt.spare." + strconv.FormatUint(e.Number, 10) + "." + name
}

// WasSpareAtEndOfEpoch reports whether a block ID is in the last range that a past epoch reserved.
// If the end of that epoch's log is lost, the block may belong to a lost file. If unused is set, the
// ID is also above all that the log has assigned to small files, so it is not that of a deleted one.
func (s *State) WasSpareAtEndOfEpoch(id dfs.BlockID) (spare, unused bool) {
	epoch := s.epochs.findEpochOfIssuedID(uint64(id), firstBlockIDOfEpoch)
	if epoch == nil || epoch.EndBlock == 0 {
		return false, false
	}

	read := func(name string) dfs.BlockID {
		return dfs.BlockID(s.numericSetting(epoch.formatSpareKey(name)))
	}
	spare = read("first") <= id && id < read("end")
	return spare, spare && id > read("used")
}

// PrecheckCreateWithBlock is like Precheck, but also checks that the file may have a block of the
// given length. As for AddBlock, the quotas must have room for a full block.
func (s *State) PrecheckCreateWithBlock(o *op.Create, length int64) error {
	plan, err := s.validateCreateOp(o)
	if err != nil {
		return err
	}

	if o.ECPolicy != 0 || len(o.Key) > 0 {
		return illegalArgumentError("a striped or encrypted file must exist before its blocks")
	}
	if length <= 0 || length > o.BlockSize {
		return illegalArgumentError("block length %d is not between 1 and %d", length, o.BlockSize)
	}
	if !s.tree.HasRoomForBlock() {
		return dfs.Errorf(dfs.Other, "block table slots are exhausted")
	}

	delta := inode.QuotaDelta{DS: o.BlockSize * int64(o.Replication)}
	policy := cmp.Or(o.Policy, s.tree.InheritedStoragePolicy(plan.dir))
	inode.AddFileStorageTypeUsage(&delta.Types, policy, o.BlockSize, o.Replication)
	return s.tree.VerifyQuota(plan.dir, delta, 0)
}

// validateCreateClosedOp rejects a block of an earlier epoch, because a NameNode that has become
// active since then does not know of the reservation and may have deleted the replicas.
func (s *State) validateCreateClosedOp(o *op.CreateClosed) error {
	id := uint64(o.Block.ID)
	if id < s.epochs.current.FirstBlock || id >= s.tree.Counters().NextBlock {
		return errConflict
	}
	if _, inUse := s.Block(o.Block.ID); inUse || !s.IsGenStampIssued(o.Block.GenStamp) {
		return errConflict
	}
	return s.PrecheckCreateWithBlock(&o.Create, o.Block.Length)
}

func (s *State) createClosed(o *op.CreateClosed) (any, error) {
	if err := s.validateCreateClosedOp(o); err != nil {
		return nil, err
	}
	result, err := s.create(&o.Create)
	if err != nil {
		return nil, err
	}

	created := result.(*op.CreateResult)
	file := s.tree.EditInode(s.tree.LookupLiveInode(created.Status.ID), inode.WriterUpdate)
	file.AppendBlock(o.Block, protocol.BlockCompleted)
	s.completeBlocksAndClose(file, o.Time)
	created.Status = s.fileStatus(file.Slot())

	if key := s.epochs.current.formatSpareKey("used"); uint64(o.Block.ID) > s.numericSetting(key) {
		s.setNumericSetting(key, uint64(o.Block.ID))
	}
	return created, nil
}
