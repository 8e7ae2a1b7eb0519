package namespace

import (
	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
)

// Apply applies one edit record and returns the op's result. The caller may reuse rec afterwards.
// An undecodable record yields dfs.Corrupt. Any other error is the operation's own: it leaves the
// tree unchanged, and replay yields it again.
func (s *State) Apply(txid dfs.TxID, rec []byte) (any, error) {
	_, result, err := s.ApplyOp(txid, rec)
	return result, err
}

// ApplyOp is like Apply but also returns the decoded op. The op is valid until the next call, and
// its strings until the caller reuses rec.
func (s *State) ApplyOp(txid dfs.TxID, rec []byte) (o op.Op, result any, err error) {
	if o, err = s.decoder.Decode(rec); err != nil {
		return nil, nil, err
	}

	s.history.txID = txid
	s.events.resetEvents()
	s.toRecheck = nil
	s.history.undo.reset(s.tree.Counters().NextInode, op.CommonHeader(o).Time)

	result, err = s.applyWithRetryCache(o)
	return o, result, err
}

// BlocksToRecheck returns the blocks that the last op may have completed, or given another
// replication factor, while it cleaned up after deleted files and snapshots. Many kinds of ops do a
// part of that work, so their results do not list these blocks.
func (s *State) BlocksToRecheck() []dfs.Block { return s.toRecheck }

// addBlocksToRecheck adds the blocks of a file to the result of BlocksToRecheck.
func (s *State) addBlocksToRecheck(slot uint32) {
	s.tree.WalkBlocks(slot, func(ref uint32) bool {
		s.toRecheck = append(s.toRecheck, s.tree.BlockAt(ref).ToDFSBlock())
		return true
	})
}

// applyWithRetryCache returns the cached result for a retried call. Otherwise it applies the op and
// caches a successful result; a failed call changed nothing and may run again.
//
// The NameNode also checks the retry cache before proposing, but only this function catches a
// duplicate within one batch.
func (s *State) applyWithRetryCache(o op.Op) (any, error) {
	h := op.CommonHeader(o)
	h.Time = inode.ClampTimestamp(h.Time)

	if !h.Call.IsZero() {
		if e := s.retry.find(&h.Call); e != nil && e.kind == o.Kind() {
			return s.rebuildCachedResult(e), nil
		}
		if err := s.CheckCallNotEvicted(h.Call, true); err != nil {
			return nil, err
		}
	}

	result, err := s.dispatchOp(o)
	if err == nil && !h.Call.IsZero() && s.retry.find(&h.Call) == nil {
		s.retry.add(newRetryEntry(h, o.Kind(), result))
	}
	return result, err
}

// dispatchOp calls the method for the op's type. Each method validates the op before it changes
// anything: there is no rollback, so nothing may fail after the first change.
func (s *State) dispatchOp(o op.Op) (any, error) {
	switch o := o.(type) {
	case *op.Mkdirs:
		return s.mkdirs(o)
	case *op.Create:
		return s.create(o)
	case *op.ReserveBlocks:
		return s.reserveBlocks(o)
	case *op.CreateClosed:
		return s.createClosed(o)
	case *op.AddBlock:
		return s.addBlock(o)
	case *op.AbandonBlock:
		return s.abandonBlock(o)
	case *op.UpdateBlocks:
		return s.updateBlocks(o)
	case *op.Close:
		return s.closeFile(o)
	case *op.Append:
		return s.reopenFileForAppend(o)
	case *op.Delete:
		return s.deleteInode(o)
	case *op.Rename:
		return s.rename(o)
	case *op.Concat:
		return s.concat(o)
	case *op.Truncate:
		return s.truncate(o)
	case *op.SetAttr:
		return s.setAttr(o)
	case *op.SetACL:
		return nil, s.setACL(o)
	case *op.SetXAttr:
		return nil, s.setXAttr(o)
	case *op.NextStamp:
		if s.tree.Counters().NextGenStamp > inode.MaxGenStamp {
			return nil, dfs.Errorf(dfs.Other, "generation stamps are exhausted")
		}
		return s.tree.NewGenStamp(), nil
	case *op.ReassignLease:
		return nil, s.reassignLease(o)
	case *op.BeginRecovery:
		return s.beginRecovery(o)
	case *op.AcceptLength:
		s.unproven.acceptLength(o)
		return nil, nil
	case *op.CommitSync:
		return s.commitBlockSynchronization(o)
	case *op.DirSnapshot:
		return s.applySnapshotOp(o)
	case *op.Recall:
		return s.history.createRetroactiveRestorePoint(o)
	case *op.ParityGroup:
		return s.groups.applyParityGroupOp(o)
	case *op.BeginEpoch:
		return nil, s.beginEpoch(o)
	case *op.ECPolicy:
		return applyECPolicyOp(&s.tree, o)
	case *op.Upgrade:
		return s.applyUpgradeOp(o)
	case *op.Cluster:
		s.tree.SetClusterSetting(o.Key, o.Value)
		if o.Key == retryLimitsKey {
			s.loadRetryCacheLimits()
		}
		return nil, nil
	}
	return nil, dfs.Errorf(dfs.Corrupt, "namespace: op %s has no handler", o.Kind())
}

// Precheck returns the error that applying o now would return, so that doomed operations stay out
// of the log. The op may still fail if other ops are applied first.
//
// Each case calls the same check function as the op itself. Precheck runs under the read lock, so
// no check may modify anything, not even the decoder.
func (s *State) Precheck(o op.Op) (err error) {
	switch o := o.(type) {
	case *op.Mkdirs:
		_, err = s.validateMkdirsOp(o)
	case *op.Create:
		_, err = s.validateCreateOp(o)
	case *op.CreateClosed:
		err = s.validateCreateClosedOp(o)
	case *op.AddBlock:
		_, err = s.validateAddBlockOp(o)
	case *op.AbandonBlock:
		_, err = s.resolveWritableFile(o.File, o.Holder, o.Auth)
	case *op.UpdateBlocks:
		_, _, err = s.validateUpdateBlocksOp(o)
	case *op.Close:
		_, _, err = s.validateCloseOp(o)
	case *op.Append:
		_, err = s.checkAppend(o)
	case *op.Delete:
		_, err = s.validateDeleteOp(o)
	case *op.Rename:
		_, err = s.validateRenameOp(o)
	case *op.Concat:
		_, _, err = s.checkConcat(o)
	case *op.Truncate:
		_, err = s.checkTruncate(o)
	case *op.SetAttr:
		_, err = s.validateSetAttrOp(o)
	case *op.SetACL:
		_, err = s.validateSetACLOp(o)
	case *op.SetXAttr:
		_, err = s.validateSetXAttrOp(o)
	case *op.ReassignLease:
		_, err = s.checkReassignLease(o)
	case *op.BeginRecovery:
		_, err = s.checkBeginRecovery(o)
	case *op.CommitSync:
		_, _, err = s.checkCommitBlockSync(o)
	case *op.DirSnapshot:
		_, _, err = s.validateSnapshotOp(o)
	case *op.Recall:
		_, err = s.history.checkRetroactiveRestorePoint(o)
	case *op.ParityGroup:
		_, err = s.groups.validateParityGroupOp(o)
	case *op.BeginEpoch:
		err = s.epochs.validateBeginEpochOp(o)
	case *op.ECPolicy:
		_, err = validateECPolicyOp(&s.tree, o)
	case *op.Upgrade:
		err = s.validateUpgradeOp(o)
	}
	return err
}
