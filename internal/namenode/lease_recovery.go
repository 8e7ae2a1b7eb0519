package namenode

import (
	"context"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/namenode/lease"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/namenode/permission"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/blockrecovery"
	"redoubt/internal/wire/control"
)

// Lease recovery closes a file whose writer has gone, like HDFS's internalReleaseLease:
//
//	all blocks complete or committed   Close (waits up to ten seconds for a committed block's reports)
//	otherwise                          BeginRecovery fences the writer and issues a recovery ID
//	                                   the primary DataNode asks the members of the logged pipeline
//	                                   CommitSync closes the file, if that ID is still the latest
//
// Package blockrecovery chooses the length. While it would have to wait for a member, no recovery
// is scheduled, and checkLeases looks again on each of its runs.

// recoveryHolder is the lease holder name that the NameNode uses during lease recovery. Reassigning
// the lease fences the original writer, which might only have been slow.
const recoveryHolder = namespace.RecoveryHolder

// maxPolledRecoveryBackoff is the longest delay between the attempts of a recovery that a client
// keeps asking for. It exceeds the time limit of one attempt, so that polling cannot keep a slow
// recovery from finishing.
const maxPolledRecoveryBackoff = 80 * time.Second

// RecoverLease revokes a file's lease and reports whether the file is closed yet. Callers poll it.
func (n *NameNode) RecoverLease(ctx context.Context, c *protocol.Caller, path, holder string) (bool, error) {
	r, err := n.beginRequest(c)
	if err != nil {
		return false, err
	}
	defer n.endRequest(r)
	return n.recoverLease(ctx, r, path, false)
}

// ForceLeaseRecovery is like RecoverLease, but gives up on the members of the pipeline that do not
// respond. The file's length may then be unproven. It requires superuser privilege.
func (n *NameNode) ForceLeaseRecovery(ctx context.Context, c *protocol.Caller, path string) (bool, error) {
	r, err := n.beginSuperuserRequest(c, "forceLeaseRecovery")
	if err != nil {
		return false, err
	}
	defer n.endRequest(r)
	closed, err := n.recoverLease(ctx, r, path, true)
	r.addAuditEntry(err, "forceLeaseRecovery", path, "", nil)
	return closed, err
}

func (n *NameNode) recoverLease(ctx context.Context, r *request, path string, giveUp bool) (bool, error) {
	var file dfs.InodeID
	closed, err := opResultToBool(n.mutateNamespace(ctx, r, "recover the lease of", path, func(r *request) (op.Op, any, error) {
		if err := r.resolveAndCheckAccessLocked(path, permission.RequiredAccess{Target: dfs.Write}); err != nil {
			return nil, nil, err
		}
		f, err := requireFileInode(&r.walk, path)
		if err != nil {
			return nil, nil, err
		}
		if last, ok := n.ns.LastBlock(f.ID); giveUp && ok && last.State != protocol.BlockCompleted {
			n.active.recoveries.GiveUp(last.ID)
		}
		file = f.ID
		return nil, !f.UnderConstruction, nil
	}))
	if err == nil && !closed {
		closed, err = n.releaseLease(ctx, file)
		if dfs.Is(err, dfs.BeingCreated) {
			err = nil // committed blocks still await replicas; the caller retries
		}
	}
	return closed, err
}

// releaseLease takes the next step of a file's lease recovery, and reports whether the file is
// closed. If it has to start a block recovery, CommitBlockSync closes the file a few seconds later.
func (n *NameNode) releaseLease(ctx context.Context, file dfs.InodeID) (closed bool, err error) {
	n.nsMu.RLock()
	_, open := n.ns.LookupOpenFile(file)
	o, err := n.planLeaseReleaseLocked(file)
	n.nsMu.RUnlock()
	if err != nil || o == nil {
		return !open, err
	}
	return n.executeLeaseRelease(ctx, file, o)
}

// executeLeaseRelease logs the planned edit, and reports whether the file is closed.
func (n *NameNode) executeLeaseRelease(ctx context.Context, file dfs.InodeID, o op.Op) (closed bool, err error) {
	result, err := n.Propose(ctx, o)
	if _, isClose := o.(*op.Close); isClose && dfs.Is(err, dfs.Conflict) {
		return n.releaseLease(ctx, file) // the writer has opened a block meanwhile, so start over
	}
	if err != nil {
		return false, err
	}
	switch result := result.(type) {
	case dfs.GenStamp:
		return n.continueLeaseRecovery(ctx, file, result)
	case *op.BlockChange:
		n.active.recoveries.Remove(result.Block.ID)
	}
	return true, nil
}

// releaseDeletedFileLeases releases the leases of files that were deleted while open but remain in
// a snapshot. Otherwise the last blocks of these files would never be finalized.
func (n *NameNode) releaseDeletedFileLeases(ctx context.Context, files []dfs.InodeID) {
	for _, f := range files {
		n.nsMu.RLock()
		_, open := n.ns.LookupOpenFile(f)
		n.nsMu.RUnlock()
		if !open {
			continue
		}
		if _, err := n.releaseLease(ctx, f); err != nil {
			n.log.Warn("cannot yet close a deleted file that is in a snapshot", "inode", f, "err", err)
		}
	}
}

// planLeaseReleaseLocked returns the next edit of a file's lease recovery, which is a Close or a
// BeginRecovery. It returns nil if the file is closed, or if the recovery has to wait.
func (n *NameNode) planLeaseReleaseLocked(file dfs.InodeID) (op.Op, error) {
	open, ok := n.ns.LookupOpenFile(file)
	if !ok {
		return nil, nil
	}
	if o, err := n.planCloseLocked(file); o != nil || err != nil {
		return o, err
	}
	last, _ := n.ns.LastBlock(file)
	isFenced := open.Holder == recoveryHolder
	if isFenced && (n.active.recoveries.IsBackingOff(last.ID, n.now(), n.cfg.Leases.Retry, maxPolledRecoveryBackoff) ||
		n.chooseRecoveryStepLocked(&open, last).wait) {
		return nil, nil
	}
	return &op.BeginRecovery{Head: op.Head{Time: n.NowMillis()}, File: file, OldHolder: open.Holder}, nil
}

// planCloseLocked returns the edit that closes an open file, or nil if its last block needs a
// recovery.
func (n *NameNode) planCloseLocked(file dfs.InodeID) (op.Op, error) {
	head := op.Head{Time: n.NowMillis()}
	last, hasLast := n.ns.LastBlock(file)
	penultimate, hasPenultimate := n.ns.PenultimateBlock(file)
	waiting := func(b op.BlockInfo) bool {
		if b.State != protocol.BlockCommitted {
			return false
		}
		replicated, overdue := n.checkCommittedBlockLocked(b, n.now())
		return !replicated && !overdue
	}
	switch {
	case hasPenultimate && waiting(penultimate) || hasLast && waiting(last):
		path, _ := n.ns.Path(file)
		return nil, &dfs.Error{Kind: dfs.BeingCreated, Path: path,
			Msg: "Failed to release lease for file " + path + ". Committed blocks are waiting to be minimally replicated. Try again later."}
	case !hasLast || last.State == protocol.BlockCompleted:
		return &op.Close{Head: head, File: file}, nil
	case last.State == protocol.BlockCommitted && !n.needsRecoveryToFinalizeLocked(last):
		// A committed block's length is final, so close the file even if its replicas are missing.
		return &op.Close{Head: head, File: file, Last: last.Block}, nil
	}
	return nil, nil
}

// checkCommittedBlockLocked reports whether the committed block b has reached minimum
// replication, and whether the time to wait for that is over. The first call for b starts the wait.
func (n *NameNode) checkCommittedBlockLocked(b op.BlockInfo, now time.Time) (replicated, overdue bool) {
	return n.active.committed.RecordCommitted(b.ID, n.hasMinReplicationLocked([]dfs.Block{b.Block}), now)
}

// needsRecoveryToFinalizeLocked reports whether a committed block has too few finalized replicas,
// but has unfinalized replicas that a block recovery would finalize. A recovery that has begun must
// also be finished, because it changes the generation stamp of the replicas.
func (n *NameNode) needsRecoveryToFinalizeLocked(b op.BlockInfo) bool {
	return n.isUnderRecoveryLocked(b) ||
		b.EC == nil && n.blocks.HasUnfinalizedReplica(b.ID) && !n.hasMinReplicationLocked([]dfs.Block{b.Block})
}

// isUnderRecoveryLocked reports whether a NameNode has begun to recover a committed block.
func (n *NameNode) isUnderRecoveryLocked(b op.BlockInfo) bool {
	open, _ := n.ns.LookupOpenFile(b.File)
	last, _ := n.ns.LastBlock(b.File)
	return b.EC == nil && b.ID == last.ID && open.RecoveryID != 0
}

// describeLastBlockLocked returns the logged facts about the incomplete last block of an open file.
func (n *NameNode) describeLastBlockLocked(open *namespace.OpenFile, last op.BlockInfo) blockmanager.LoggedBlock {
	b := blockmanager.LoggedBlock{
		Block: last.Block, Pipeline: open.Pipeline, Exact: last.State != protocol.BlockUnderConstruction,
		Replication: replicationForNewBlock(n.ns.EffectiveStoragePolicy(last.File), last.Replication),
		GiveUp:      n.active.recoveries.IsGivenUp(last.ID),
	}
	if last.EC != nil {
		b.Replication = last.EC.TotalUnits()
	}
	return b
}

// recoveryStep says how the recovery of a last block can go on. If neither wait nor abandon is set,
// a primary DataNode must ask the members of the pipeline.
type recoveryStep struct {
	wait     bool
	abandon  bool // there is nobody to ask or wait for, so the file is closed without a recovery
	unproven bool // see blockrecovery.Decision
}

// chooseRecoveryStepLocked decides from the block reports how to recover an open file's last block.
func (n *NameNode) chooseRecoveryStepLocked(open *namespace.OpenFile, last op.BlockInfo) recoveryStep {
	if source, copied := n.ns.TruncateSourceBlock(open.ID); copied {
		// Wait until the block that the truncate copies from is recovered.
		return recoveryStep{wait: source.State != protocol.BlockCompleted}
	}
	if last.EC != nil && n.blocks.CanRecoverBlockGroup(last.Block) {
		return recoveryStep{}
	}
	e := n.blocks.CollectRecoveryEvidence(n.describeLastBlockLocked(open, last))
	if last.EC != nil { // striped files can't be synced, so an open block group has no acknowledged data
		wait := e.Absent > 0 && !e.GiveUp
		return recoveryStep{wait: wait, abandon: !wait}
	}
	d := blockrecovery.Decide(e.Evidence)
	wait := d.Verdict == blockrecovery.Wait
	return recoveryStep{wait: wait, abandon: !wait && !e.CanAskMembers(), unproven: d.Unproven}
}

// continueLeaseRecovery decides how to recover a file, now that its writer is fenced and its last
// block can no longer change. It reports whether the file is closed.
func (n *NameNode) continueLeaseRecovery(ctx context.Context, file dfs.InodeID, recoveryID dfs.GenStamp) (closed bool, err error) {
	n.nsMu.RLock()
	open, _ := n.ns.LookupOpenFile(file)
	if open.RecoveryID != recoveryID {
		n.nsMu.RUnlock()
		return false, nil
	}
	last, _ := n.ns.LastBlock(file)
	o, err := n.planCloseLocked(file)
	if o == nil && err == nil {
		switch step := n.chooseRecoveryStepLocked(&open, last); {
		case step.abandon:
			o = n.abandonLastBlock(last, recoveryID, step.unproven)
		case step.wait:
			n.log.Warn("lease recovery is waiting for a DataNode of the last block's pipeline",
				"inode", file, "block", last.Block.String())
		default:
			n.log.Info("recovering the last block of a file whose lease has expired",
				"inode", file, "block", last.Block.String(), "gen_stamp", recoveryID)
			n.scheduleBlockRecoveryLocked(file, recoveryID, 0, step.unproven)
		}
	}
	n.nsMu.RUnlock()
	if o == nil {
		return false, err
	}
	return n.executeLeaseRelease(ctx, file, o)
}

// scheduleTruncateRecovery schedules the first recovery of the block that a truncate shortens.
func (n *NameNode) scheduleTruncateRecovery(t *op.TruncateResult) {
	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	if b, ok := n.ns.Block(t.Last.ID); ok && b.State == protocol.BlockUnderRecovery && b.GenStamp <= t.GenStamp {
		n.scheduleBlockRecoveryLocked(t.File, t.GenStamp, t.Last.Length-t.NewLength, false)
	}
}

// scheduleBlockRecoveryLocked schedules a recovery of a file's last block. recoveryID must already
// be in the edit log. truncateBytes is the number of bytes that a truncate removes, if it is known.
func (n *NameNode) scheduleBlockRecoveryLocked(file dfs.InodeID, recoveryID dfs.GenStamp, truncateBytes int64, unproven bool) {
	now := n.now()
	open, _ := n.ns.LookupOpenFile(file)
	last, _ := n.ns.LastBlock(file)
	recovery := blockmanager.Recovery{Block: n.describeLastBlockLocked(&open, last), ID: recoveryID, NewLength: -1}
	if recovery.Block.Exact {
		recovery.NewLength = last.Length
	}
	next := lease.Recovery{File: file, GenStamp: recoveryID, StartTime: now, TruncateBytes: truncateBytes, Unproven: unproven}
	if source, copied := n.ns.TruncateSourceBlock(file); copied {
		recovery.Source = source.Block
		next.Source, next.TruncateBytes = source.ID, source.Length-last.Length
		if open.RolledBack {
			next.TruncateBytes = 0 // a rollback started this truncate, so no client waits for it
		}
	}
	if n.active.recoveries.RecordScheduled(last.ID, next, n.cfg.Leases.Retry) && !n.blocks.StartBlockRecovery(now, recovery) {
		n.log.Warn("no live DataNode has a replica of a block under recovery; will retry", "block", last.Block.String())
	}
}

// abandonLastBlock returns the edit that closes a file whose last block has no usable replica.
//
// If the edit log records a length for the block, the block is kept and reported as missing, so
// that the data loss is visible. Otherwise it is dropped.
func (n *NameNode) abandonLastBlock(b op.BlockInfo, recoveryID dfs.GenStamp, unproven bool) *op.CommitSync {
	o := &op.CommitSync{
		Head: op.Head{Time: n.NowMillis()}, Block: b.Block, Close: true, Remove: b.Length == 0,
		Recovery: recoveryID, Unproven: unproven,
	}
	if !o.Remove {
		n.log.Error("closing a file whose last block has lost acknowledged data", "inode", b.File, "block", b.Block.String(), "length", b.Length)
		o.GenStamp, o.Length = b.GenStamp, b.Length
	}
	return o
}

// CommitBlockSync processes the result of a block recovery from its primary DataNode, like HDFS's
// commitBlockSynchronization.
func (n *NameNode) CommitBlockSync(ctx context.Context, req *control.CommitSyncRequest) error {
	if err := n.checkBlockPoolID(req.PoolID); err != nil {
		return err
	}
	req.Block.ID = n.active.recoveries.CopyOnTruncateTarget(req.Block.ID)
	n.nsMu.RLock()
	stored, ok := n.ns.Block(req.Block.ID)
	n.nsMu.RUnlock()
	if !ok {
		if req.Delete {
			return nil // the block has already been deleted
		}
		return dfs.Errorf(dfs.Other, "%s in a block recovery is unknown", req.Block)
	}
	if stored.State == protocol.BlockCompleted && stored.GenStamp == req.NewStamp && stored.Length == req.NewLength {
		return nil // the DataNode has already reported this recovery
	}
	scheduled, _ := n.active.recoveries.LastRecovery(req.Block.ID)
	if scheduled.GenStamp != req.NewStamp {
		return dfs.Errorf(dfs.Other, "the recovery of %s with generation stamp %d is not the most recently scheduled one", req.Block, req.NewStamp)
	}
	if stored.EC != nil {
		// Delete a block group that was recovered to length 0. Hadoop DataNodes do not ask for
		// that.
		req.Delete = req.Delete || req.NewLength == 0
	}
	o := &op.CommitSync{
		Head: op.Head{Time: n.NowMillis()}, Block: req.Block, GenStamp: req.NewStamp, Length: req.NewLength,
		Close: req.Close, Remove: req.Delete, Recovery: req.NewStamp, Unproven: req.Unproven || scheduled.Unproven,
	}
	switch {
	case req.NewLength < stored.Length, req.Delete && stored.Length > 0:
		if n.awaitsPipelineMember(stored) { // a Hadoop DataNode ignores the members that do not respond
			return dfs.Errorf(dfs.Other, "not abandoning %s: DataNodes that may have it are unavailable", req.Block)
		}
		o = n.abandonLastBlock(stored, req.NewStamp, o.Unproven)
	case stored.EC != nil || !req.Delete:
		// Set the locations before the edit completes the block, so that only the recovered
		// replicas count.
		n.setRecoveredLocations(req)
	}
	if _, err := n.Propose(ctx, o); err != nil {
		return err
	}
	n.active.recoveries.Remove(req.Block.ID)
	return nil
}

// awaitsPipelineMember reports whether a member of an incomplete block's pipeline is absent or
// dead, and has not been given up.
func (n *NameNode) awaitsPipelineMember(b op.BlockInfo) bool {
	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	open, _ := n.ns.LookupOpenFile(b.File)
	e := n.blocks.CollectRecoveryEvidence(n.describeLastBlockLocked(&open, b))
	return e.Absent+e.Dead > 0 && !e.GiveUp
}

// setRecoveredLocations records the locations of a recovered block with the block manager. It
// ignores a result whose edit will fail: a deposed leader still remembers its own recoveries, but
// the block may have been recovered and reopened since.
func (n *NameNode) setRecoveredLocations(req *control.CommitSyncRequest) {
	if n.CheckActive() != nil {
		return
	}
	nodes, storages := make([]dfs.DataNodeID, len(req.Targets)), make([]string, len(req.Targets))
	for i, t := range req.Targets {
		nodes[i], storages[i] = t.Node, t.Storage
	}
	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	b, ok := n.ns.Block(req.Block.ID)
	if open, _ := n.ns.LookupOpenFile(b.File); ok && max(b.GenStamp, open.RecoveryID) <= req.NewStamp {
		n.blocks.SetPipeline(n.now(), b.Block, nodes, storages)
	}
}

// RenewLease renews holder's lease, which covers all of its open files.
func (n *NameNode) RenewLease(c *protocol.Caller, holder string) error {
	allowed, err := n.canRenewLease(c, holder)
	if allowed {
		n.active.leases.Renew(holder, n.now())
	}
	return err
}

// checkLeases releases the leases that have passed the hard limit and retries unfinished
// recoveries, like HDFS's LeaseManager.Monitor.
func (n *NameNode) checkLeases(ctx context.Context, now time.Time) {
	if n.safeMode.IsOn() {
		return
	}
	for _, holder := range n.active.leases.HardExpiredHolders(now) {
		n.releaseLeasesOfHolder(ctx, holder)
	}
	for _, holder := range n.active.leases.SoftExpiredHolders(now) {
		n.nsMu.RLock()
		idle := n.ns.LeaseCount(holder) == 0
		n.nsMu.RUnlock()
		if idle {
			n.active.leases.RemoveIdleHolder(holder, now)
		}
	}
	n.releaseLeasesOfHolder(ctx, recoveryHolder)
}

func (n *NameNode) releaseLeasesOfHolder(ctx context.Context, holder string) {
	n.nsMu.RLock()
	files := n.ns.AppendLeasedFiles(nil, holder)
	n.nsMu.RUnlock()
	for _, f := range files {
		n.nsMu.RLock()
		last, _ := n.ns.LastBlock(f)
		n.nsMu.RUnlock()
		if n.active.recoveries.IsBackingOff(last.ID, n.now(), 0, lease.MaxRecoveryBackoff) {
			continue
		}
		if _, err := n.releaseLease(ctx, f); err != nil && !dfs.Is(err, dfs.BeingCreated) && !dfs.Is(err, dfs.LeaseExpired) {
			n.log.Warn("cannot release a lease", "holder", holder, "inode", f, "err", err)
		}
	}
}

// completeCommittedBlocks completes the committed blocks that have reached minimum replication.
func (n *NameNode) completeCommittedBlocks(ctx context.Context, now time.Time) {
	if n.safeMode.IsOn() {
		return
	}
	for _, id := range n.active.committed.List() {
		var replicated, overdue bool
		n.nsMu.RLock()
		b, ok := n.ns.Block(id)
		if ok && b.State == protocol.BlockCommitted {
			replicated, overdue = n.checkCommittedBlockLocked(b, now)
			overdue = overdue && !n.isUnderRecoveryLocked(b)
		} else {
			n.active.committed.Remove(id)
		}
		n.nsMu.RUnlock()
		if !replicated || !overdue {
			continue
		}
		o := &op.UpdateBlocks{Head: op.Head{Time: n.NowMillis()}, File: b.File, Action: op.BlockComplete, Block: b.Block}
		if _, err := n.Propose(ctx, o); err != nil {
			n.log.Debug("cannot complete a committed block", "block", b.Block.String(), "err", err)
			continue
		}
		n.active.committed.Remove(id)
	}
}
