package namenode

import (
	"context"
	"sync"
	"time"

	"redoubt/dfs"
	"redoubt/internal/batchsize"
	"redoubt/internal/namenode/namespace/op"
)

// startActive makes this NameNode the active one, in this order:
//
//  1. Log a new epoch. ID allocation continues after a gap, and DataNodes stop accepting commands
//     from the previous active. Then roll back an upgrade, if that was requested.
//  2. Accept mutations. This comes second so that no client gets IDs of the old epoch.
//  3. Start the background goroutine, which first rebuilds the lease and block state from the
//     namespace.
//
// If it returns an error, nothing has been started.
func (n *NameNode) startActive(ctx context.Context) error {
	s := &activePeriod{done: make(chan struct{})}
	s.ctx, s.cancel = context.WithCancel(context.WithoutCancel(ctx))
	n.active.period.Store(s)
	err := n.initRootOwner(ctx)
	if err == nil {
		err = n.fence.BeginEpoch(ctx, n.journal.Epoch())
	}
	if err == nil {
		err = n.logRetryCacheLimits(ctx)
	}
	if err != nil {
		s.cancel()
		n.active.period.Store(nil)
		return err
	}
	n.refreshHostsOnFailover()
	n.setDataNodeCommandsEnabled(true)
	s.start = n.now()
	n.active.leases.Reset(s.start)
	n.active.recoveries.Reset()
	n.active.scrub.lastStep = time.Time{}
	n.active.lastTick = s.start
	n.restorePoints.restorePeakClusterCapacity(s.start)
	s.acceptsWrites.Store(true)
	n.leaveStartupSafeModeIfReady()
	go n.runActiveBackgroundLoop(s)
	return nil
}

// refreshHostsOnFailover reloads the hosts files when an HA NameNode becomes active, in case
// dfsadmin -refreshNodes reached only the previous active NameNode.
func (n *NameNode) refreshHostsOnFailover() {
	if n.IsStandalone() {
		return // without HA, Start has just read the hosts files
	}
	if err := n.reloadHostFiles(); err != nil {
		n.log.Warn("cannot reload the hosts files; keeping the previous ones", "err", err)
		return
	}
	n.refreshAdminStates(n.now())
}

// StopActive stops the services that only the active NameNode runs, and waits for them. New
// mutations fail with a Standby error; those already proposed complete normally.
func (n *NameNode) StopActive() {
	s := n.active.period.Load()
	if s == nil {
		return
	}
	s.acceptsWrites.Store(false)
	s.cancel()
	// The background goroutine may wait long for an edit, while the successor's edits are applied.
	n.setDataNodeCommandsEnabled(false)
	<-s.done
	n.active.period.Store(nil)
}

// rebuildLeasesAndWorkQueues scans the namespace to restore the in-memory tracking of leases,
// committed blocks, storage policy moves and pending deletes. It runs in the background.
func (n *NameNode) rebuildLeasesAndWorkQueues(now time.Time) {
	a := &n.active
	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	// Only the last two blocks of an open file can be in the committed state.
	var after dfs.InodeID
	size := batchsize.Limit(openFilesPageSize)
	for page := n.ns.ListOpenFiles(after, size); len(page) > 0; page = n.ns.ListOpenFiles(after, size) {
		for _, f := range page {
			after = f.ID
			a.leases.TrackExistingHolder(f.Holder)
			if b, ok := n.ns.PenultimateBlock(f.ID); ok && b.State == dfs.BlockCommitted {
				a.committed.RecordCommitted(b.ID, false, now)
			}
			if b, ok := n.ns.LastBlock(f.ID); ok && b.State == dfs.BlockCommitted {
				a.committed.RecordCommitted(b.ID, false, now)
			}
		}
	}
	n.satisfier.requeuePendingRequestsLocked(now)
	if n.ns.HasPendingDeletes() {
		n.wakeDeletedInodeCleanup()
	}
}

func (n *NameNode) periodicTaskInterval() time.Duration {
	if d := n.cfg.Blocks.Repair.Interval; d > 0 {
		return min(d, tickInterval)
	}
	return tickInterval
}

// runActiveBackgroundLoop runs all periodic work of the active NameNode. A task that starts
// goroutines waits for them before it returns.
func (n *NameNode) runActiveBackgroundLoop(s *activePeriod) {
	defer close(s.done)
	n.rebuildLeasesAndWorkQueues(s.start)
	ctx, wake := s.ctx, &n.active.wake
	if n.zones != nil { // re-encryption has its own goroutine: it blocks on the KMS
		var keys sync.WaitGroup
		keys.Go(func() { n.zones.RunReencryption(ctx) })
		defer keys.Wait()
	}
	ticker := time.NewTicker(n.periodicTaskInterval())
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			n.runPeriodicTasks(ctx)
		case <-wake.tick:
			n.runPeriodicTasks(ctx)
		case <-wake.reap:
			n.freeDeletedInodes(ctx)
		case <-wake.encode:
			n.applyPlannedParityGroupChanges(ctx)
		case <-wake.satisfy:
			if !n.safeMode.IsOn() && n.failed.Load() == nil && n.satisfier.processPendingRequests(ctx) {
				n.wakeStoragePolicySatisfier() // more storage policy work remains; let other tasks run first
			}
		case <-ctx.Done():
			return
		}
	}
}

func (n *NameNode) runPeriodicTasks(ctx context.Context) {
	if n.failed.Load() != nil {
		return
	}
	n.fence.SkipForeignReplicaIDs(ctx)
	n.fence.RenewIDReservation(ctx)
	n.leaveStartupSafeModeIfReady()
	n.releaseUncommittedBlocksIfDue()
	now := n.now()
	n.endExpiredMaintenance(n.active.lastTick, now)
	n.active.lastTick = now
	n.runBlockManagerTasks(ctx)
	if ctx.Err() != nil {
		return
	}
	if n.satisfier.pendingCount() > 0 {
		n.wakeStoragePolicySatisfier()
	}
	n.applyPlannedParityGroupChanges(ctx)
	n.scheduleDueParityScrubs(n.now())
	n.completeCommittedBlocks(ctx, n.now())
	n.checkLeases(ctx, n.now())
	n.surveyOpenFiles()
	n.releaseAbandonedBlocks(ctx)
	if !n.safeMode.IsOn() && n.active.trash.EmptyNextBatch(ctx, n.now(), n.medianWallTime) { // trash emptying is deferred in safe mode
		n.wakePeriodicTasks() // run again soon: more trash remains to be emptied
	}
	if !n.safeMode.IsOn() && n.tokens.RemoveExpired(ctx) {
		n.wakePeriodicTasks()
	}
	n.restorePoints.createAndExpireRestorePoints(ctx)
}

// runBlockManagerTasks runs the block manager's periodic work, releasing the namespace lock between
// batches, and logs what has changed.
func (n *NameNode) runBlockManagerTasks(ctx context.Context) {
	for more := true; more && ctx.Err() == nil; {
		n.nsMu.RLock()
		more = n.blocks.Tick(n.now())
		n.nsMu.RUnlock()
	}
	n.logHealthChanges()
}

// reapBatchSize is the number of deleted inodes that one edit frees. A delete only detaches the
// subtree; its inodes are freed in the background, so large deletes return quickly.
const reapBatchSize = 2000

// freeDeletedInodes frees deleted subtrees in small edits, so that other mutations can interleave.
func (n *NameNode) freeDeletedInodes(ctx context.Context) {
	for ctx.Err() == nil {
		result, err := n.Propose(ctx, &op.Delete{Head: op.Head{Time: n.NowMillis()}, Reap: uint32(batchsize.Limit(reapBatchSize))})
		if err != nil {
			n.log.Warn("cannot free deleted inodes", "err", err)
			return
		}
		d, ok := result.(*op.DeleteResult)
		if !ok {
			return
		}
		n.releaseDeletedFileLeases(ctx, d.Files)
		if !d.Pending {
			return
		}
	}
}
