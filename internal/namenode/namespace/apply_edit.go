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
func (s *State) ApplyOp(txid dfs.TxID, rec []byte) (edit op.Op, result any, err error) {
	if edit, err = s.decoder.Decode(rec); err != nil {
		return nil, nil, err
	}

	s.history.txID = txid
	s.events.resetEvents()
	s.toRecheck = nil
	s.history.undo.reset(s.tree.Counters().NextInode, op.CommonHeader(edit).Time)

	result, err = s.applyWithRetryCache(edit)
	return edit, result, err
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
func (s *State) applyWithRetryCache(edit op.Op) (any, error) {
	head := op.CommonHeader(edit)
	head.Time = inode.ClampTimestamp(head.Time)

	if !head.Call.IsZero() {
		if cached := s.retry.find(&head.Call); cached != nil && cached.kind == edit.Kind() {
			return s.rebuildCachedResult(cached), nil
		}
		if err := s.CheckCallNotEvicted(head.Call, true); err != nil {
			return nil, err
		}
	}

	result, err := s.dispatchOp(edit)
	if err == nil && !head.Call.IsZero() && s.retry.find(&head.Call) == nil {
		s.retry.add(newRetryEntry(head, edit.Kind(), result))
	}
	return result, err
}

// dispatchOp calls the method for the op's type. Each method validates the op before it changes
// anything: there is no rollback, so nothing may fail after the first change.
func (s *State) dispatchOp(edit op.Op) (any, error) {
	switch edit := edit.(type) {
	case *op.Mkdirs:
		return s.mkdirs(edit)
	case *op.Create:
		return s.create(edit)
	case *op.ReserveBlocks:
		return s.reserveBlocks(edit)
	case *op.CreateClosed:
		return s.createClosed(edit)
	case *op.AddBlock:
		return s.addBlock(edit)
	case *op.AbandonBlock:
		return s.abandonBlock(edit)
	case *op.UpdateBlocks:
		return s.updateBlocks(edit)
	case *op.Close:
		return s.closeFile(edit)
	case *op.Append:
		return s.reopenFileForAppend(edit)
	case *op.Delete:
		return s.deleteInode(edit)
	case *op.Rename:
		return s.rename(edit)
	case *op.Concat:
		return s.concat(edit)
	case *op.Truncate:
		return s.truncate(edit)
	case *op.SetAttr:
		return s.setAttr(edit)
	case *op.SetACL:
		return nil, s.setACL(edit)
	case *op.SetXAttr:
		return nil, s.setXAttr(edit)
	case *op.NextStamp:
		if s.tree.Counters().NextGenStamp > inode.MaxGenStamp {
			return nil, dfs.Errorf(dfs.Other, "generation stamps are exhausted")
		}
		return s.tree.NewGenStamp(), nil
	case *op.ReassignLease:
		return nil, s.reassignLease(edit)
	case *op.BeginRecovery:
		return s.beginRecovery(edit)
	case *op.AcceptLength:
		s.unproven.acceptLength(edit)
		return nil, nil
	case *op.CommitSync:
		return s.commitBlockSynchronization(edit)
	case *op.DirSnapshot:
		return s.applySnapshotOp(edit)
	case *op.Recall:
		return s.history.createRetroactiveRestorePoint(edit)
	case *op.ParityGroup:
		return s.groups.applyParityGroupOp(edit)
	case *op.BeginEpoch:
		return nil, s.beginEpoch(edit)
	case *op.ECPolicy:
		return applyECPolicyOp(&s.tree, edit)
	case *op.Upgrade:
		return s.applyUpgradeOp(edit)
	case *op.Cluster:
		s.tree.SetClusterSetting(edit.Key, edit.Value)
		if edit.Key == retryLimitsKey {
			s.loadRetryCacheLimits()
		}
		return nil, nil
	}
	return nil, dfs.Errorf(dfs.Corrupt, "namespace: op %s has no handler", edit.Kind())
}

// Precheck returns the error that applying edit now would return, so that doomed operations stay
// out of the log. The op may still fail if other ops are applied first.
//
// Each case calls the same check function as the op itself. Precheck runs under the read lock, so
// no check may modify anything, not even the decoder.
func (s *State) Precheck(edit op.Op) (err error) {
	switch edit := edit.(type) {
	case *op.Mkdirs:
		_, err = s.validateMkdirsOp(edit)
	case *op.Create:
		_, err = s.validateCreateOp(edit)
	case *op.CreateClosed:
		err = s.validateCreateClosedOp(edit)
	case *op.AddBlock:
		_, err = s.validateAddBlockOp(edit)
	case *op.AbandonBlock:
		_, err = s.resolveWritableFile(edit.File, edit.Holder, edit.Auth)
	case *op.UpdateBlocks:
		_, _, err = s.validateUpdateBlocksOp(edit)
	case *op.Close:
		_, _, err = s.validateCloseOp(edit)
	case *op.Append:
		_, err = s.checkAppend(edit)
	case *op.Delete:
		_, err = s.validateDeleteOp(edit)
	case *op.Rename:
		_, err = s.validateRenameOp(edit)
	case *op.Concat:
		_, _, err = s.checkConcat(edit)
	case *op.Truncate:
		_, err = s.checkTruncate(edit)
	case *op.SetAttr:
		_, err = s.validateSetAttrOp(edit)
	case *op.SetACL:
		_, err = s.validateSetACLOp(edit)
	case *op.SetXAttr:
		_, err = s.validateSetXAttrOp(edit)
	case *op.ReassignLease:
		_, err = s.checkReassignLease(edit)
	case *op.BeginRecovery:
		_, err = s.checkBeginRecovery(edit)
	case *op.CommitSync:
		_, _, err = s.checkCommitBlockSync(edit)
	case *op.DirSnapshot:
		_, _, err = s.validateSnapshotOp(edit)
	case *op.Recall:
		_, err = s.history.checkRetroactiveRestorePoint(edit)
	case *op.ParityGroup:
		_, err = s.groups.validateParityGroupOp(edit)
	case *op.BeginEpoch:
		err = s.epochs.validateBeginEpochOp(edit)
	case *op.ECPolicy:
		_, err = validateECPolicyOp(&s.tree, edit)
	case *op.Upgrade:
		err = s.validateUpgradeOp(edit)
	}
	return err
}
