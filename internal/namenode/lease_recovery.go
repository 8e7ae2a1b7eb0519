package namenode

import (
	"context"
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/batchsize"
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

// leaseManager expires leases and closes their files, like HDFS's LeaseManager. None of its state
// is logged: a NameNode rebuilds it when it becomes active. It is safe for concurrent use.
type leaseManager struct {
	sharedState
	host  leaseHost
	retry time.Duration // the first delay between the attempts of a block recovery

	renewals   *lease.RenewalTracker
	recoveries lease.BlockRecoveries
	committed  lease.CommittedBlocks
}

// leaseHost is what the leaseManager needs from the NameNode.
type leaseHost interface {
	editProposer
	CheckActive() error
	hasMinReplicationLocked(blocks []dfs.Block) bool
}

// trackOpenFilesLocked starts to track the holders and the committed blocks of all open files.
func (m *leaseManager) trackOpenFilesLocked(now time.Time) {
	// Only the last two blocks of an open file can be in the committed state.
	var after dfs.InodeID
	size := batchsize.Limit(openFilesPageSize)
	for page := m.ns.ListOpenFiles(after, size); len(page) > 0; page = m.ns.ListOpenFiles(after, size) {
		for _, file := range page {
			after = file.ID
			m.renewals.TrackExistingHolder(file.Holder)
			if b, ok := m.ns.PenultimateBlock(file.ID); ok && b.State == protocol.BlockCommitted {
				m.committed.RecordCommitted(b.ID, false, now)
			}
			if b, ok := m.ns.LastBlock(file.ID); ok && b.State == protocol.BlockCommitted {
				m.committed.RecordCommitted(b.ID, false, now)
			}
		}
	}
}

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
	var open namespace.OpenFile
	closed := false
	_, err := n.mutateNamespace(ctx, r, opRecoverLease, path, func(r *request) (op.Op, error) {
		var err error
		open, closed, err = r.prepareRecoverLeaseLocked(path, giveUp)
		return nil, err // releaseLease proposes the edits
	})
	if err != nil {
		return false, err
	}

	if !closed {
		closed, err = n.leases.releaseLease(ctx, open.ID, open.Holder)
		switch {
		case dfs.Is(err, dfs.NotFound): // the file was deleted meanwhile, and the path may name another
			return n.recoverLease(ctx, r, path, giveUp)
		case dfs.Is(err, dfs.BeingCreated):
			err = nil // committed blocks still await replicas; the caller retries
		}
	}
	return closed, err
}

// prepareRecoverLeaseLocked authorizes the recovery of a file's lease, and returns the open file
// unless it is closed. With giveUp, the recovery of the last block no longer waits for the members
// of the pipeline that do not respond.
func (r *request) prepareRecoverLeaseLocked(
	path string, giveUp bool,
) (open namespace.OpenFile, closed bool, err error) {
	n := r.n
	if err := r.resolveAndCheckAccessLocked(path, permission.RequiredAccess{Target: dfs.Write}); err != nil {
		return open, false, err
	}
	file, err := requireFileInode(&r.walk, path)
	if err != nil {
		return open, false, err
	}

	last, ok := n.ns.LastBlock(file.ID)
	if giveUp && ok && last.State != protocol.BlockCompleted {
		n.leases.recoveries.GiveUp(last.ID)
	}

	open, _ = n.ns.LookupOpenFile(file.ID)
	return open, !file.UnderConstruction, nil
}

// trackReopenedBlock records that an append or truncate has reopened b. If an operator has given up
// on its earlier pipeline, that does not apply to the new one.
func (m *leaseManager) trackReopenedBlock(now time.Time, b dfs.Block) {
	m.recoveries.ResumeWaiting(b.ID)
	m.blocks.BlockReopened(now, b)
}

// releaseLease takes the next step in the recovery of holder's lease on a file, and reports whether
// the file has been closed. If it has to start a block recovery, CommitBlockSync closes the file a
// few seconds later. A writer that has reopened the file since the caller saw holder keeps it.
func (m *leaseManager) releaseLease(
	ctx context.Context, file dfs.InodeID, holder string,
) (closed bool, err error) {
	m.nsMu.RLock()
	open, ok := m.ns.LookupOpenFile(file)
	hasNewWriter := open.Holder != holder && open.Holder != recoveryHolder
	if !ok || hasNewWriter {
		m.nsMu.RUnlock()
		return true, nil
	}
	edit, err := m.planLeaseReleaseLocked(file)
	m.nsMu.RUnlock()
	if err != nil || edit == nil {
		return false, err
	}

	return m.executeLeaseRelease(ctx, file, holder, edit)
}

// executeLeaseRelease logs the planned edit, and reports whether the file is closed.
func (m *leaseManager) executeLeaseRelease(
	ctx context.Context, file dfs.InodeID, holder string, edit op.Op,
) (closed bool, err error) {
	result, err := m.host.Propose(ctx, edit)
	if _, isClose := edit.(*op.Close); isClose && dfs.Is(err, dfs.Conflict) {
		return m.releaseLease(ctx, file, holder) // the writer has opened a block meanwhile
	}

	if err != nil {
		m.nsMu.RLock()
		open, isOpen := m.ns.LookupOpenFile(file)
		m.nsMu.RUnlock()

		var isOvertaken bool // the writer's close or another recovery came first
		switch edit := edit.(type) {
		case *op.BeginRecovery:
			isOvertaken = dfs.Is(err, dfs.LeaseExpired) && (!isOpen || open.Holder == recoveryHolder)
		case *op.CommitSync:
			isOvertaken = dfs.Is(err, dfs.Other) && (!isOpen || open.RecoveryID > edit.Recovery)
		}
		if isOvertaken {
			return !isOpen, nil
		}
		return false, err
	}

	switch result := result.(type) {
	case dfs.GenStamp:
		return m.continueLeaseRecovery(ctx, file, result)
	case *op.BlockChange:
		m.recoveries.Remove(result.Block.ID)
	}
	return true, nil
}

// releaseDeletedFileLeases releases the leases of files that were deleted while open but remain in
// a snapshot. Otherwise the last blocks of these files would never be finalized.
func (m *leaseManager) releaseDeletedFileLeases(ctx context.Context, files []dfs.InodeID) {
	for _, file := range files {
		m.nsMu.RLock()
		open, _ := m.ns.LookupOpenFile(file)
		m.nsMu.RUnlock()
		if _, err := m.releaseLease(ctx, file, open.Holder); err != nil {
			m.log.Warn("cannot yet close a deleted file that is in a snapshot", "inode", file, "err", err)
		}
	}
}

// planLeaseReleaseLocked returns the next edit of a file's lease recovery, which is a Close or a
// BeginRecovery. It returns nil if the file is closed, or if the recovery has to wait.
func (m *leaseManager) planLeaseReleaseLocked(file dfs.InodeID) (op.Op, error) {
	open, ok := m.ns.LookupOpenFile(file)
	if !ok {
		return nil, nil
	}
	if edit, err := m.planCloseLocked(file); edit != nil || err != nil {
		return edit, err
	}

	// The writer is fenced at once, even if the recovery must then wait. Only later attempts are
	// put off, since each new recovery ID supersedes the attempt that may still be running.
	last, _ := m.ns.LastBlock(file)
	isFenced := open.Holder == recoveryHolder
	if isFenced && (m.isBackingOffLocked(file, m.retry, maxPolledRecoveryBackoff) ||
		m.chooseRecoveryStepLocked(&open, last).wait) {
		return nil, nil
	}
	return &op.BeginRecovery{Head: op.Head{Time: m.host.NowMillis()}, File: file, OldHolder: open.Holder}, nil
}

// isBackingOffLocked reports whether it is too early to retry the recovery of a file's last block.
// An attempt that relied on a witness is retried as soon as that witness has become stale.
func (m *leaseManager) isBackingOffLocked(file dfs.InodeID, minDelay, maxDelay time.Duration) bool {
	open, _ := m.ns.LookupOpenFile(file)
	last, _ := m.ns.LastBlock(file)
	attempt, _ := m.recoveries.LastRecovery(last.ID)
	return m.recoveries.IsBackingOff(last.ID, time.Now(), minDelay, maxDelay) &&
		(attempt.Unproven || !m.chooseRecoveryStepLocked(&open, last).unproven)
}

// planCloseLocked returns the edit that closes an open file, or nil if its last block needs a
// recovery.
func (m *leaseManager) planCloseLocked(file dfs.InodeID) (op.Op, error) {
	head := op.Head{Time: m.host.NowMillis()}
	last, hasLast := m.ns.LastBlock(file)
	penultimate, hasPenultimate := m.ns.PenultimateBlock(file)

	isWaiting := func(b op.BlockInfo) bool {
		if b.State != protocol.BlockCommitted {
			return false
		}
		replicated, overdue := m.checkCommittedBlockLocked(b, time.Now())
		return !replicated && !overdue
	}

	switch {
	case (hasPenultimate && isWaiting(penultimate)) || (hasLast && isWaiting(last)):
		path, _ := m.ns.Path(file)
		return nil, &dfs.Error{
			Kind: dfs.BeingCreated,
			Path: path,
			Msg: "Failed to release lease for file " + path +
				". Committed blocks are waiting to be minimally replicated. Try again later.",
		}
	case !hasLast || last.State == protocol.BlockCompleted:
		return &op.Close{Head: head, File: file}, nil
	case last.State == protocol.BlockCommitted && !m.needsRecoveryToFinalizeLocked(last):
		// A committed block's length is final, so close the file even if its replicas are missing.
		return &op.Close{Head: head, File: file, Last: last.Block}, nil
	}
	return nil, nil
}

// checkCommittedBlockLocked reports whether the committed block b has reached minimum
// replication, and whether the time to wait for that is over. The first call for b starts the wait.
func (m *leaseManager) checkCommittedBlockLocked(b op.BlockInfo, now time.Time) (replicated, overdue bool) {
	return m.committed.RecordCommitted(b.ID, m.host.hasMinReplicationLocked([]dfs.Block{b.Block}), now)
}

// needsRecoveryToFinalizeLocked reports whether a committed block has too few finalized replicas,
// but has unfinalized replicas that a block recovery would finalize. A recovery that has begun must
// also be finished, because it changes the generation stamp of the replicas.
func (m *leaseManager) needsRecoveryToFinalizeLocked(b op.BlockInfo) bool {
	return m.isUnderRecoveryLocked(b) ||
		(b.EC == nil && m.blocks.HasUnfinalizedReplica(b.ID) &&
			!m.host.hasMinReplicationLocked([]dfs.Block{b.Block}))
}

// isUnderRecoveryLocked reports whether a NameNode has begun to recover a committed block.
func (m *leaseManager) isUnderRecoveryLocked(b op.BlockInfo) bool {
	open, _ := m.ns.LookupOpenFile(b.File)
	last, _ := m.ns.LastBlock(b.File)
	return b.EC == nil && b.ID == last.ID && open.RecoveryID != 0
}

// describeLastBlockLocked returns the logged facts about the incomplete last block of an open file.
func (m *leaseManager) describeLastBlockLocked(
	open *namespace.OpenFile, last op.BlockInfo,
) blockmanager.LoggedBlock {
	logged := blockmanager.LoggedBlock{
		Block:       last.Block,
		Pipeline:    open.Pipeline,
		Exact:       last.State != protocol.BlockUnderConstruction,
		Replication: replicationForNewBlock(m.ns.EffectiveStoragePolicy(last.File), last.Replication),
		GiveUp:      m.recoveries.IsGivenUp(last.ID),
	}
	if !logged.Exact {
		logged.Unsynced = max(last.Length-open.BindingLength, 0)
	}
	if last.EC != nil {
		logged.Replication = last.EC.TotalUnits()
	}
	return logged
}

// recoveryStep says how the recovery of a last block can go on. If neither wait nor abandon is set,
// a primary DataNode must ask the members of the pipeline.
type recoveryStep struct {
	wait     bool
	abandon  bool // there is nobody to ask or wait for, so the file is closed without a recovery
	unproven bool // see blockrecovery.Decision
}

// chooseRecoveryStepLocked decides from the block reports how to recover an open file's last block.
func (m *leaseManager) chooseRecoveryStepLocked(open *namespace.OpenFile, last op.BlockInfo) recoveryStep {
	if source, copied := m.ns.TruncateSourceBlock(open.ID); copied {
		// Wait until the block that the truncate copies from is recovered.
		return recoveryStep{wait: !m.ns.IsBlockFinal(source)}
	}
	if last.State == protocol.BlockUnderRecovery && last.Length == 0 {
		return recoveryStep{abandon: true} // that recovery has left nothing to copy
	}
	if last.EC != nil && m.blocks.CanRecoverBlockGroup(last.Block) {
		return recoveryStep{}
	}

	evidence := m.blocks.CollectRecoveryEvidence(m.describeLastBlockLocked(open, last))
	if last.EC != nil { // striped files can't be synced, so an open block group has no acknowledged data
		wait := evidence.MayMemberReturn() && !evidence.GiveUp
		return recoveryStep{wait: wait, abandon: !wait}
	}

	decision := blockrecovery.Decide(evidence.Evidence)
	wait := decision.Verdict == blockrecovery.Wait
	return recoveryStep{wait: wait, abandon: !wait && !evidence.CanAskMembers(), unproven: decision.Unproven}
}

// continueLeaseRecovery decides how to recover a file, now that its writer is fenced and its last
// block can no longer change. It reports whether the file is closed.
func (m *leaseManager) continueLeaseRecovery(
	ctx context.Context, file dfs.InodeID, recoveryID dfs.GenStamp,
) (closed bool, err error) {
	m.nsMu.RLock()
	open, _ := m.ns.LookupOpenFile(file)
	if open.RecoveryID != recoveryID {
		m.nsMu.RUnlock()
		return false, nil
	}

	last, _ := m.ns.LastBlock(file)
	edit, err := m.planCloseLocked(file)
	if edit == nil && err == nil {
		switch step := m.chooseRecoveryStepLocked(&open, last); {
		case step.abandon:
			last.Length = m.collectEvidenceLocked(last).Block.Length
			edit = m.setAwaitedMembersLocked(m.abandonLastBlock(last, recoveryID, step.unproven), nil)
		case step.wait:
			m.log.Warn("lease recovery is waiting for a DataNode of the last block's pipeline",
				"inode", file, "block", last.Block.String())
		default:
			m.log.Info("recovering the last block of a file whose lease has expired",
				"inode", file, "block", last.Block.String(), "gen_stamp", recoveryID)
			m.scheduleBlockRecoveryLocked(file, recoveryID, 0, step.unproven)
		}
	}
	m.nsMu.RUnlock()

	if edit == nil {
		return false, err
	}
	return m.executeLeaseRelease(ctx, file, recoveryHolder, edit)
}

// scheduleTruncateRecovery schedules the first recovery of the block that a truncate shortens.
func (m *leaseManager) scheduleTruncateRecovery(truncate *op.TruncateResult) {
	m.nsMu.RLock()
	defer m.nsMu.RUnlock()
	block, ok := m.ns.Block(truncate.Last.ID)
	if ok && block.State == protocol.BlockUnderRecovery && block.GenStamp <= truncate.GenStamp {
		truncateBytes := truncate.Last.Length - truncate.NewLength
		m.scheduleBlockRecoveryLocked(truncate.File, truncate.GenStamp, truncateBytes, false)
	}
}

// scheduleBlockRecoveryLocked schedules a recovery of a file's last block. recoveryID must already
// be in the edit log. truncateBytes is the number of bytes that a truncate removes, if it is known.
func (m *leaseManager) scheduleBlockRecoveryLocked(
	file dfs.InodeID, recoveryID dfs.GenStamp, truncateBytes int64, unproven bool,
) {
	now := time.Now()
	open, _ := m.ns.LookupOpenFile(file)
	last, _ := m.ns.LastBlock(file)
	recovery := blockmanager.Recovery{
		Block:     m.describeLastBlockLocked(&open, last),
		ID:        recoveryID,
		NewLength: -1,
	}
	if recovery.Block.Exact {
		recovery.NewLength = last.Length
	}

	next := lease.Recovery{
		File:          file,
		GenStamp:      recoveryID,
		StartTime:     now,
		TruncateBytes: truncateBytes,
		Unproven:      unproven,
		Incarnations:  m.blocks.CollectRecoveryEvidence(recovery.Block).Incarnations,
	}
	if source, copied := m.ns.TruncateSourceBlock(file); copied {
		recovery.Source = source.Block
		next.Source, next.TruncateBytes = source.ID, source.Length-last.Length
		if open.RolledBack {
			next.TruncateBytes = 0 // a rollback started this truncate, so no client waits for it
		}
	}

	if m.recoveries.RecordScheduled(last.ID, next, m.retry) && !m.blocks.StartBlockRecovery(now, recovery) {
		m.log.Warn("no live DataNode has a replica of a block under recovery; will retry",
			"block", last.Block.String())
	}
}

// abandonLastBlock returns the edit that closes a file whose last block has no usable replica.
//
// last has the binding length. If that is 0, the block is dropped. Otherwise it is kept and
// reported as missing, so that the data loss is visible.
func (m *leaseManager) abandonLastBlock(
	last op.BlockInfo, recoveryID dfs.GenStamp, unproven bool,
) *op.CommitSync {
	edit := &op.CommitSync{
		Head:     op.Head{Time: m.host.NowMillis()},
		Block:    last.Block,
		Close:    true,
		Remove:   last.Length == 0,
		Recovery: recoveryID,
		Unproven: unproven,
	}
	if !edit.Remove {
		m.log.Error("closing a file whose last block has lost acknowledged data",
			"inode", last.File, "block", last.Block.String(), "length", last.Length)
		edit.GenStamp, edit.Length = last.GenStamp, last.Length
	}
	return edit
}

// CommitBlockSync processes the result of a block recovery from its primary DataNode, like HDFS's
// commitBlockSynchronization.
func (n *NameNode) CommitBlockSync(ctx context.Context, req *control.CommitSyncRequest) error {
	if err := n.checkBlockPoolID(req.PoolID); err != nil {
		return err
	}
	return n.leases.commitBlockSync(ctx, req)
}

func (m *leaseManager) commitBlockSync(ctx context.Context, req *control.CommitSyncRequest) error {
	req.Block.ID = m.recoveries.CopyOnTruncateTarget(req.Block.ID)

	m.nsMu.RLock()
	stored, ok := m.ns.Block(req.Block.ID)
	m.nsMu.RUnlock()
	if !ok {
		if req.Delete {
			return nil // the block has already been deleted
		}
		return dfs.Errorf(dfs.Other, "%s in a block recovery is unknown", req.Block)
	}

	matchesStored := stored.GenStamp == req.NewStamp && stored.Length == req.NewLength
	if stored.State == protocol.BlockCompleted && matchesStored {
		return nil // the DataNode has already reported this recovery
	}

	scheduled, _ := m.recoveries.LastRecovery(req.Block.ID)
	if scheduled.GenStamp != req.NewStamp {
		return dfs.Errorf(dfs.Other,
			"the recovery of %s with generation stamp %d is not the most recently scheduled one",
			req.Block, req.NewStamp)
	}

	if stored.EC != nil {
		// Delete a block group that was recovered to length 0. Hadoop DataNodes do not ask for
		// that.
		req.Delete = req.Delete || req.NewLength == 0
	}

	edit := &op.CommitSync{
		Head:     op.Head{Time: m.host.NowMillis()},
		Block:    req.Block,
		GenStamp: req.NewStamp,
		Length:   req.NewLength,
		Close:    req.Close,
		Remove:   req.Delete,
		Recovery: req.NewStamp,
		Unproven: req.Unproven || scheduled.Unproven,
	}

	recovered := req.Targets
	m.nsMu.RLock()
	evidence := m.collectEvidenceLocked(stored)
	m.nsMu.RUnlock()

	// A member that has restarted without the replica's volume tells the primary that it has none. The
	// next recovery knows whether to wait for that member.
	mayRestOnDenial := stored.EC == nil && (req.Unproven || len(req.Targets) == 0)
	if mayRestOnDenial && evidence.Incarnations != scheduled.Incarnations {
		return dfs.Errorf(dfs.Other,
			"the recovery of %s must be repeated, because a DataNode has restarted meanwhile", req.Block)
	}

	stored.Length = evidence.Block.Length // the binding length, without the writer's hints
	losesBindingBytes := req.NewLength < stored.Length || (req.Delete && stored.Length > 0)
	switch {
	case losesBindingBytes:
		// A Hadoop DataNode ignores the members that do not respond.
		if evidence.IsIncomplete() && !evidence.GiveUp {
			return dfs.Errorf(dfs.Other,
				"not abandoning %s: DataNodes that may have it are unavailable", req.Block)
		}
		edit, recovered = m.abandonLastBlock(stored, req.NewStamp, edit.Unproven), nil
	case stored.EC != nil || !req.Delete:
		// Set the locations before the edit completes the block, so that only the recovered
		// replicas count.
		m.setRecoveredLocations(req)
	}

	m.nsMu.RLock()
	edit = m.setAwaitedMembersLocked(edit, recovered)
	m.nsMu.RUnlock()

	if _, err := m.host.Propose(ctx, edit); err != nil {
		return err
	}
	m.recoveries.Remove(req.Block.ID)
	return nil
}

// setAwaitedMembersLocked adds the members that have missed a recovery to its edit, if their
// absence leaves the length unproven, and returns the edit. recovered lists the replicas that have
// taken part.
//
// If the block ends up shorter than its writer has reported, a warning is logged. The length is then
// proven only if all members have taken part and the primary has no doubt, since the missing bytes
// may return with an absent disk.
func (m *leaseManager) setAwaitedMembersLocked(
	edit *op.CommitSync, recovered []protocol.Target,
) *op.CommitSync {
	stored, ok := m.ns.Block(edit.Block.ID)
	isShorter := ok && max(edit.Length, 0) < stored.Length
	hasPrimaryDoubted := edit.Unproven
	if isShorter {
		edit.Unproven = true
		m.log.Warn("lease recovery has found fewer bytes than the writer had flushed",
			"path", m.ns.ShortPath(stored.File), "block", stored.Block.String(),
			"flushed", stored.Length, "length", max(edit.Length, 0))
	}
	if !ok || !edit.Unproven {
		return edit
	}

	pipeline := m.collectEvidenceLocked(stored).Pipeline
	awaited := slices.DeleteFunc(slices.Clone(pipeline), func(member blockrecovery.Member) bool {
		return slices.ContainsFunc(recovered, func(target protocol.Target) bool {
			return target.Node.UUID == member.Node
		})
	})

	if len(awaited) == 0 && isShorter && hasPrimaryDoubted {
		awaited = pipeline // see blockrecovery.Evidence.MayHideLongerReplica
	}

	for i := range awaited {
		awaited[i].Volumes = "" // a CommitSync has no place for them
	}

	// The stale members may have responded after all.
	edit.Unproven = len(pipeline) == 0 || len(awaited) > 0
	edit.Awaited = awaited
	return edit
}

// collectEvidenceLocked returns what is known about the incomplete last block of an open file.
func (m *leaseManager) collectEvidenceLocked(last op.BlockInfo) *blockmanager.RecoveryEvidence {
	open, _ := m.ns.LookupOpenFile(last.File)
	return m.blocks.CollectRecoveryEvidence(m.describeLastBlockLocked(&open, last))
}

// setRecoveredLocations records the locations of a recovered block with the block manager. It
// ignores a result whose edit will fail: a deposed leader still remembers its own recoveries, but
// the block may have been recovered and reopened since.
func (m *leaseManager) setRecoveredLocations(req *control.CommitSyncRequest) {
	if m.host.CheckActive() != nil {
		return
	}

	nodes, storages := make([]dfs.DataNodeID, len(req.Targets)), make([]string, len(req.Targets))
	for i, t := range req.Targets {
		nodes[i], storages[i] = t.Node, t.Storage
	}

	m.nsMu.RLock()
	defer m.nsMu.RUnlock()
	b, ok := m.ns.Block(req.Block.ID)
	open, _ := m.ns.LookupOpenFile(b.File)
	if ok && max(b.GenStamp, open.RecoveryID) <= req.NewStamp {
		m.blocks.SetPipeline(time.Now(), b.Block, nodes, storages)
	}
}

// RenewLease renews holder's lease, which covers all of its open files.
func (n *NameNode) RenewLease(c *protocol.Caller, holder string) error {
	allowed, err := n.canRenewLease(c, holder)
	if allowed {
		n.leases.renewals.Renew(holder, n.now())
	}
	return err
}

// checkLeases releases the leases that have passed the hard limit and retries unfinished
// recoveries, like HDFS's LeaseManager.Monitor.
func (m *leaseManager) checkLeases(ctx context.Context, now time.Time) {
	if m.safeMode.IsOn() {
		return
	}

	for _, holder := range m.renewals.HardExpiredHolders(now) {
		m.releaseLeasesOfHolder(ctx, holder)
	}

	for _, holder := range m.renewals.SoftExpiredHolders(now) {
		m.nsMu.RLock()
		idle := m.ns.LeaseCount(holder) == 0
		m.nsMu.RUnlock()
		if idle {
			m.renewals.RemoveIdleHolder(holder, now)
		}
	}

	// The files whose recovery is unfinished are leased to the NameNode itself.
	m.releaseLeasesOfHolder(ctx, recoveryHolder)
}

func (m *leaseManager) releaseLeasesOfHolder(ctx context.Context, holder string) {
	m.nsMu.RLock()
	files := m.ns.AppendLeasedFiles(nil, holder)
	m.nsMu.RUnlock()

	for _, file := range files {
		m.nsMu.RLock()
		isTooEarly := m.isBackingOffLocked(file, 0, lease.MaxRecoveryBackoff)
		m.nsMu.RUnlock()
		if isTooEarly {
			continue
		}

		_, err := m.releaseLease(ctx, file, holder)
		if err != nil && !dfs.Is(err, dfs.BeingCreated) && !dfs.Is(err, dfs.LeaseExpired) {
			m.log.Warn("cannot release a lease", "holder", holder, "inode", file, "err", err)
		}
	}
}

// completeCommittedBlocks completes the committed blocks that have reached minimum replication and
// are overdue, which means that their writer's next addBlock or complete has not done so in time.
func (m *leaseManager) completeCommittedBlocks(ctx context.Context, now time.Time) {
	if m.safeMode.IsOn() {
		return
	}

	for _, id := range m.committed.List() {
		var replicated, overdue bool
		m.nsMu.RLock()
		block, ok := m.ns.Block(id)
		if ok && block.State == protocol.BlockCommitted {
			replicated, overdue = m.checkCommittedBlockLocked(block, now)
			overdue = overdue && !m.isUnderRecoveryLocked(block)
		} else {
			m.committed.Remove(id)
		}
		m.nsMu.RUnlock()
		if !replicated || !overdue {
			continue
		}

		edit := &op.UpdateBlocks{
			Head:   op.Head{Time: m.host.NowMillis()},
			File:   block.File,
			Action: op.BlockComplete,
			Block:  block.Block,
		}
		if _, err := m.host.Propose(ctx, edit); err != nil {
			m.log.Debug("cannot complete a committed block", "block", block.Block.String(), "err", err)
			continue
		}
		m.committed.Remove(id)
	}
}
