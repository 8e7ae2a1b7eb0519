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
	"redoubt/internal/wire/control"
)

// recoveryHolder is the lease holder name that the NameNode uses during lease recovery. Reassigning
// the lease fences the original writer, which might only have been slow.
const recoveryHolder = namespace.RecoveryHolder

// scheduleBlockRecovery schedules a recovery that gives b the generation stamp recoveryID, which
// must already be in the edit log. newLength is the block length to truncate to, or -1.
func (n *NameNode) scheduleBlockRecovery(b dfs.Block, recoveryID dfs.GenStamp, newLength int64) {
	now := n.now()
	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	stored, ok := n.ns.Block(b.ID)
	if !ok || stored.State == dfs.BlockCompleted {
		return
	}
	next := lease.Recovery{File: stored.File, GenStamp: recoveryID, StartTime: now}
	source, copied := n.ns.TruncateSourceBlock(stored.File)
	switch {
	case copied:
		next.Source, next.TruncateBytes = source.ID, source.Length-newLength
		if f, _ := n.ns.LookupOpenFile(stored.File); f.RolledBack {
			next.TruncateBytes = 0 // a rollback started this truncate, so no client waits for it
		}
	case newLength >= 0:
		next.TruncateBytes = b.Length - newLength
	}
	if !n.active.recoveries.RecordScheduled(b.ID, next, n.cfg.Leases.Retry) {
		return
	}
	if newLength >= 0 {
		n.blocks.BlockReopened(now, b) // after a restart, the block manager doesn't know this block yet
	}
	recovery := blockmanager.Recovery{
		Block: b, ID: recoveryID, NewLength: newLength, Source: source.Block,
		VolumesAbsent: !n.haveAllVolumesReportedLocked(b.ID, now),
	}
	if !n.blocks.StartBlockRecovery(now, recovery) {
		n.log.Warn("no live DataNode has a replica of a block under recovery; will retry", "block", b.String())
	}
}

// RecoverLease revokes a file's lease and reports whether the file is closed yet. Callers poll it.
func (n *NameNode) RecoverLease(ctx context.Context, c *dfs.Caller, path, holder string) (bool, error) {
	r, err := n.beginRequest(c)
	if err != nil {
		return false, err
	}
	defer n.endRequest(r)
	var file dfs.InodeID
	closed, err := opResultToBool(n.mutateNamespace(ctx, r, "recover the lease of", path, func(r *request) (op.Op, any, error) {
		if err := r.resolveAndCheckAccessLocked(path, permission.RequiredAccess{Target: dfs.Write}); err != nil {
			return nil, nil, err
		}
		f, err := requireFileInode(&r.walk, path)
		if err != nil {
			return nil, nil, err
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

// leaseReleasePlan says how to release a file's lease: by closing the file or by recovering its
// last block. It is computed under the namespace read lock and executed without it.
type leaseReleasePlan struct {
	closed bool         // the file is already closed
	op     op.Op        // if not nil, the edit that closes the file
	last   op.BlockInfo // last block, to be abandoned or recovered; ID 0 if none
	holder string
	newLen int64 // file length to truncate to; -1 lets the replicas decide
}

// releaseLease revokes a file's lease, like HDFS's internalReleaseLease. If all blocks are complete
// or can be completed, it closes the file immediately. Otherwise it starts a recovery of the last
// block and returns false; CommitSync closes the file a few seconds later.
//
//	all blocks complete or committed   Close
//	                                   (waits up to ten seconds for a committed block's reports)
//	last block under construction      NextStamp, ReassignLease, recovery command to the primary
//	                                   ... the DataNodes agree on a length ...
//	                                   CommitSync closes the file
//	recovery in progress               nothing; retried after Leases.Retry with a newer recovery ID
func (n *NameNode) releaseLease(ctx context.Context, file dfs.InodeID) (closed bool, err error) {
	n.nsMu.RLock()
	v, err := n.planLeaseReleaseLocked(file)
	n.nsMu.RUnlock()
	if err != nil || v.closed {
		return v.closed, err
	}
	return n.executeLeaseRelease(ctx, file, v)
}

// executeLeaseRelease closes the file or starts its recovery, as planned, and reports whether the
// file is closed.
func (n *NameNode) executeLeaseRelease(ctx context.Context, file dfs.InodeID, plan leaseReleasePlan) (closed bool, err error) {
	if _, losesBlock := plan.op.(*op.CommitSync); losesBlock && plan.holder != recoveryHolder {
		// The writer may just have begun to use the block. Fence it, and then look again.
		if err := n.takeOverLease(ctx, file, plan.holder); err != nil {
			return false, err
		}
		return n.releaseLease(ctx, file)
	}
	if plan.op != nil {
		_, err := n.Propose(ctx, plan.op)
		if _, isClose := plan.op.(*op.Close); isClose && dfs.Is(err, dfs.Conflict) {
			// The writer has opened a block meanwhile, so start over.
			return n.releaseLease(ctx, file)
		}
		if err != nil {
			return false, err
		}
		n.active.recoveries.Remove(plan.last.ID)
		return true, nil
	}
	if plan.last.ID == 0 {
		return false, nil // a recovery is in progress or postponed
	}
	return false, n.startLeaseRecovery(ctx, file, plan)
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

// planLeaseReleaseLocked decides how to release the lease of file.
func (n *NameNode) planLeaseReleaseLocked(file dfs.InodeID) (v leaseReleasePlan, err error) {
	now := n.now()
	open, ok := n.ns.LookupOpenFile(file)
	if !ok {
		return leaseReleasePlan{closed: true}, nil
	}
	head := op.Head{Time: n.NowMillis()}
	last, hasLast := n.ns.LastBlock(file)
	penultimate, hasPenultimate := n.ns.PenultimateBlock(file)
	waiting := func(b op.BlockInfo) bool {
		if b.State != dfs.BlockCommitted {
			return false
		}
		replicated, overdue := n.checkCommittedBlockLocked(b, now)
		return !replicated && !overdue
	}
	switch {
	case hasPenultimate && waiting(penultimate) || hasLast && waiting(last):
		path, _ := n.ns.Path(file)
		return v, &dfs.Error{Kind: dfs.BeingCreated, Path: path,
			Msg: "Failed to release lease for file " + path + ". Committed blocks are waiting to be minimally replicated. Try again later."}
	case !hasLast || last.State == dfs.BlockCompleted:
		return leaseReleasePlan{op: &op.Close{Head: head, File: file}}, nil
	case last.State == dfs.BlockCommitted && !n.needsRecoveryToFinalizeLocked(last):
		// A committed block's length is final, so close the file even if its replicas are missing.
		return leaseReleasePlan{op: &op.Close{Head: head, File: file, Last: last.Block}}, nil
	}
	if r, ok := n.active.recoveries.LastRecovery(last.ID); ok && now.Sub(r.StartTime) < n.cfg.Leases.Retry {
		return leaseReleasePlan{}, nil
	}
	source, copied := n.ns.TruncateSourceBlock(file)
	switch {
	case copied && source.State != dfs.BlockCompleted:
		return leaseReleasePlan{}, nil // wait until the block that the truncate copies from is recovered
	case copied:
	case len(n.blocks.ExpectedLocations(last.ID)) == 0 || last.EC != nil && !n.blocks.CanRecoverBlockGroup(last.Block):
		if o := n.closeFileWithLostBlockLocked(last, now); o != nil {
			return leaseReleasePlan{op: o, last: last, holder: open.Holder}, nil
		}
		return leaseReleasePlan{}, nil
	case open.TruncateLength < 0 && n.shouldPostponeBlockRecoveryLocked(last, now):
		return leaseReleasePlan{}, nil
	}
	return leaseReleasePlan{last: last, holder: open.Holder, newLen: open.TruncateLength}, nil
}

// checkCommittedBlockLocked reports whether the committed block b has reached minimum
// replication, and whether the time to wait for that is over. The first call for b starts the wait.
func (n *NameNode) checkCommittedBlockLocked(b op.BlockInfo, now time.Time) (replicated, overdue bool) {
	return n.active.committed.RecordCommitted(b.ID, n.hasMinReplicationLocked([]dfs.Block{b.Block}), now)
}

// needsRecoveryToFinalizeLocked reports whether a committed block has too few finalized replicas,
// but has unfinalized replicas that a block recovery would finalize. A recovery that may have begun
// must also be finished, because it changes the generation stamp of the replicas.
func (n *NameNode) needsRecoveryToFinalizeLocked(b op.BlockInfo) bool {
	count := n.blocks.CountOpenReplicas(b.ID)
	return n.mayBeUnderRecoveryLocked(b) ||
		b.EC == nil && count.Writing+count.Untrusted > 0 && !n.hasMinReplicationLocked([]dfs.Block{b.Block})
}

// mayBeUnderRecoveryLocked reports whether a NameNode may have begun to recover a committed block.
func (n *NameNode) mayBeUnderRecoveryLocked(b op.BlockInfo) bool {
	open, _ := n.ns.LookupOpenFile(b.File)
	last, _ := n.ns.LastBlock(b.File)
	return b.EC == nil && b.ID == last.ID && open.Holder == recoveryHolder
}

// shouldPostponeBlockRecoveryLocked reports whether block recovery should wait for absent
// DataNodes. It waits if the only known replica is on a restarted DataNode, which could have lost
// writes: recovering from that replica would make better replicas stale. With replication 2 the
// wait is short, so that losing one DataNode causes no long outage.
func (n *NameNode) shouldPostponeBlockRecoveryLocked(b op.BlockInfo, now time.Time) bool {
	if b.EC != nil || n.blocks.CountOpenReplicas(b.ID) != (blockmanager.OpenReplicas{Untrusted: 1}) {
		return false
	}
	f, _ := n.ns.Inode(b.File)
	replication := replicationForNewBlock(n.ns.EffectiveStoragePolicy(b.File), f.Replication)
	if replication < 2 || n.haveAllReplicaVolumesReportedLocked(b.ID, now) {
		return false
	}
	timeout := n.absentNodeTimeout()
	if replication == 2 {
		timeout = reportGracePeriod
	}
	return n.active.recoveries.PostponeRecovery(b.ID, now) < timeout
}

// absentNodeTimeout returns how long lease recovery waits for DataNodes that may have flushed data.
// A short hard limit says nothing about how soon DataNodes can report.
func (n *NameNode) absentNodeTimeout() time.Duration {
	return max(n.cfg.Leases.Hard, 2*reportGracePeriod)
}

// haveAllReplicaVolumesReportedLocked reports whether every volume that may hold a replica of a
// block under construction is in service and has reported.
func (n *NameNode) haveAllReplicaVolumesReportedLocked(id dfs.BlockID, now time.Time) bool {
	return n.blocks.IsPipelineAlive(id) || n.haveAllVolumesReportedLocked(id, now)
}

// haveAllVolumesReportedLocked reports whether the volumes of a block's pipeline and all other
// known volumes have reported. The others may hold a replica from before the block was reopened.
func (n *NameNode) haveAllVolumesReportedLocked(id dfs.BlockID, now time.Time) bool {
	if !n.IsStandalone() && now.Sub(n.started) < reportGracePeriod {
		// An HA NameNode that has just started may not know of volumes that were added while it was
		// down.
		return false
	}
	return !n.blocks.HasAbsentPipelineNode(id) && n.volumes.IsSubsetOf(n.blocks.UpToDateVolumeIDs())
}

// closeFileWithLostBlockLocked returns the edit that closes a file whose last block has no usable
// replica, or nil while an absent DataNode might still have one.
//
// If the edit log records a length for the block, the block is kept and reported as missing, so
// that the data loss is visible. Otherwise the client never reported a sync, and the block is
// dropped.
func (n *NameNode) closeFileWithLostBlockLocked(b op.BlockInfo, now time.Time) op.Op {
	head := op.Head{Time: n.NowMillis()}
	known := n.haveAllReplicaVolumesReportedLocked(b.ID, now)
	if b.Length > 0 {
		if !known && b.State != dfs.BlockCommitted {
			return nil
		}
		n.log.Error("closing a file whose last block has lost acknowledged data", "inode", b.File, "block", b.Block.String(), "length", b.Length)
		return &op.CommitSync{Head: head, Block: b.Block, Stamp: b.GenStamp, Length: b.Length, Close: true}
	}
	timeout := n.absentNodeTimeout()
	if b.EC != nil {
		// Wait less long for a block group. Striped files can't be synced, so dropping it loses no
		// acknowledged data.
		timeout = reportGracePeriod
		known = known && !n.blocks.HasAbsentPipelineNode(b.ID)
	}
	if began, _ := n.active.activeSince(); !known && (n.blocks.HasAbsentPipelineNode(b.ID) || now.Sub(began) < timeout) {
		return nil
	}
	if !known && b.EC == nil && n.mayWholePipelineBeAbsentLocked(b) {
		return nil
	}
	return &op.CommitSync{Head: head, Block: b.Block, Close: true, Remove: true}
}

// mayWholePipelineBeAbsentLocked reports whether a block's pipeline is unknown, and enough
// DataNodes are absent to have formed it. They may then have flushed bytes, which the edit log does
// not show.
func (n *NameNode) mayWholePipelineBeAbsentLocked(b op.BlockInfo) bool {
	if len(n.blocks.ExpectedLocations(b.ID)) > 0 {
		return false
	}
	f, _ := n.ns.Inode(b.File)
	replication := replicationForNewBlock(n.ns.EffectiveStoragePolicy(b.File), f.Replication)
	present, absent := n.volumes.CountDataNodes(n.blocks.UpToDateVolumeIDs())
	return present == 0 || absent >= int(replication)
}

// persistReportedVolumeID saves the ID of a DataNode volume that has sent a block report. After a
// NameNode restart, lease recovery waits for the saved volumes to report again.
func (n *NameNode) persistReportedVolumeID(uuid, storageID string) {
	var addr string
	n.nsMu.RLock()
	if node := n.blocks.Node(uuid); node != nil {
		addr = node.TransferAddr()
	}
	noOpenFiles := len(n.ns.ListOpenFiles(0, 1)) == 0
	n.nsMu.RUnlock()
	if err := n.volumes.Add(storageID, addr, noOpenFiles); err != nil {
		n.log.Warn("cannot save the list of DataNode volumes", "err", err)
	}
}

// pruneAbsentVolumes makes lease recovery stop waiting for DataNode volumes that no longer report,
// unless an open file might have a replica there. It runs at most once per lease hard limit.
func (n *NameNode) pruneAbsentVolumes(now time.Time) {
	if now.Sub(n.active.lastPrune) < n.cfg.Leases.Hard {
		return
	}
	n.active.lastPrune = now
	if n.volumes.IsSubsetOf(n.blocks.FullyReportedVolumeIDs()) || n.hasOpenBlockWithDeadPipeline() {
		return
	}
	if err := n.volumes.RemoveUnreported(n.blocks.FullyReportedVolumeIDs); err != nil {
		n.log.Warn("cannot save the list of DataNode volumes", "err", err)
	}
}

// hasOpenBlockWithDeadPipeline reports whether a block under construction has no live DataNode.
func (n *NameNode) hasOpenBlockWithDeadPipeline() bool {
	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	var after dfs.InodeID
	for page := n.ns.ListOpenFiles(after, openFilesPageSize); len(page) > 0; page = n.ns.ListOpenFiles(after, openFilesPageSize) {
		for _, f := range page {
			after = f.ID
			b, ok := n.ns.LastBlock(f.ID)
			if ok && b.State != dfs.BlockCompleted && n.blocks.CountOpenReplicas(b.ID).Writing == 0 {
				return true
			}
		}
	}
	return false
}

// takeOverLease reassigns a file's lease from holder to recoveryHolder.
func (n *NameNode) takeOverLease(ctx context.Context, file dfs.InodeID, holder string) error {
	_, err := n.Propose(ctx, &op.ReassignLease{
		Head: op.Head{Time: n.NowMillis()}, File: file, OldHolder: holder, Holder: recoveryHolder,
	})
	return err
}

// startLeaseRecovery writes edits that allocate a generation stamp and reassign the file's lease to
// the NameNode, and then schedules the block recovery. If the NameNode crashes after these edits,
// checkLeases restarts the recovery.
func (n *NameNode) startLeaseRecovery(ctx context.Context, file dfs.InodeID, plan leaseReleasePlan) error {
	n.nsMu.RLock()
	nextStamp := n.nextStampOpLocked(op.Head{Time: n.NowMillis()}, plan.last.Block)
	n.nsMu.RUnlock()
	result, err := n.Propose(ctx, nextStamp)
	if err != nil {
		return err
	}
	recoveryID, ok := result.(dfs.GenStamp)
	if !ok {
		return unexpectedResultError("nextStamp")
	}
	if plan.holder != recoveryHolder {
		if err := n.takeOverLease(ctx, file, plan.holder); err != nil {
			return err
		}
	}
	// The writer may have added a block or updated its pipeline just before it lost the lease. If
	// so, let checkLeases retry: a recovery from the old generation stamp would accept stale
	// replicas.
	n.nsMu.RLock()
	last, _ := n.ns.LastBlock(file)
	n.nsMu.RUnlock()
	if last.Block != plan.last.Block || last.State != plan.last.State {
		return nil
	}
	newLength := int64(-1)
	if plan.newLen >= 0 {
		newLength = plan.newLen - plan.last.Offset
	}
	n.log.Info("recovering the last block of a file whose lease has expired", "inode", file, "block", plan.last.Block.String(), "gen_stamp", recoveryID, "holder", plan.holder)
	n.scheduleBlockRecovery(plan.last.Block, recoveryID, newLength)
	return nil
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
	if stored.State == dfs.BlockCompleted && stored.GenStamp == req.NewStamp && stored.Length == req.NewLength {
		return nil // the DataNode has already reported this recovery
	}
	if !n.active.recoveries.BeginCommit(req.Block.ID, req.NewStamp) {
		return dfs.Errorf(dfs.Other, "the recovery of %s with generation stamp %d is not the most recently scheduled one", req.Block, req.NewStamp)
	}
	defer n.active.recoveries.EndCommit(req.Block.ID, req.NewStamp)
	if stored.EC != nil {
		// Delete a block group that was recovered to length 0. Hadoop DataNodes do not ask for
		// that.
		req.Delete = req.Delete || req.NewLength == 0
	}
	var o op.Op = &op.CommitSync{Head: op.Head{Time: n.NowMillis()}, Block: req.Block,
		Stamp: req.NewStamp, Length: req.NewLength, Close: req.Close, Remove: req.Delete}
	short := stored.Length > 0 && (req.Delete || req.NewLength < stored.Length)
	if short || req.Delete && req.NewLength < 0 {
		n.nsMu.RLock()
		o = n.closeFileWithLostBlockLocked(stored, n.now())
		n.nsMu.RUnlock()
		if o == nil {
			return dfs.Errorf(dfs.Other, "not abandoning %s: DataNodes that may have it are unavailable", req.Block)
		}
	} else if stored.EC != nil || !req.Delete {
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

// setRecoveredLocations records the locations of a recovered block with the block manager. It
// ignores a result whose edit will fail: a deposed leader still remembers its own recoveries, but
// the block may have been recovered and reopened since.
func (n *NameNode) setRecoveredLocations(req *control.CommitSyncRequest) {
	if n.CheckActive() != nil {
		return
	}
	nodes, storages := make([]dfs.DatanodeID, len(req.Targets)), make([]string, len(req.Targets))
	for i, t := range req.Targets {
		nodes[i], storages[i] = t.Node, t.Storage
	}
	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	if b, ok := n.ns.Block(req.Block.ID); ok && b.GenStamp <= req.NewStamp {
		n.blocks.SetPipeline(n.now(), b.Block, nodes, storages)
	}
}

// RenewLease renews holder's lease, which covers all of its open files.
func (n *NameNode) RenewLease(c *dfs.Caller, holder string) error {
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
		if n.active.recoveries.IsBackingOff(last.ID, n.now()) {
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
		if ok && b.State == dfs.BlockCommitted {
			replicated, overdue = n.checkCommittedBlockLocked(b, now)
			overdue = overdue && !n.mayBeUnderRecoveryLocked(b)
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
