package blockmanager

import (
	"runtime"
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// A full block report is authoritative for its storage: replicas that it does not list are gone.
// They are found by mark and sweep. Each storage has a small report counter, its epoch, and each
// replica's slot in the block table records the epoch in which the replica was last listed:
//
//	markAllReplicasUnreported  advances the storage's epoch, so that all its slots differ
//	each replica        updates the slot's epoch (markReplicaReported)
//	finishFullReport    slots that still differ were not listed, and the sweep removes them
//
// fullReportState.unconfirmed counts the slots that differ, so that the sweep knows when to stop.

// maxReportParts limits the number of parts of one full block report.
const maxReportParts = 1 << 16

// BeginFullReportPart starts one part of a full block report; ProcessFullReportBatch calls and
// EndFullReportPart must follow. It returns dfs.UnregisteredDataNode for an unknown DataNode. A
// storage's full and incremental reports never overlap.
func (m *Manager) BeginFullReportPart(part ReportPart) error {
	if part.Parts < 1 || part.Parts > maxReportParts || part.Part < 0 || part.Part >= part.Parts {
		return dfs.Errorf(dfs.IllegalArgument, "block report part %d of %d", part.Part, part.Parts)
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	s, err := m.registry.storageForBlockReport(part.Node, part.Storage)
	if err != nil {
		return err
	}
	s.node.requests.since = m.now

	report := &s.fullReport
	continuesReport := report.inProgress && report.id == part.ID && report.parts == part.Parts
	if !continuesReport {
		s.markAllReplicasUnreported(part)
		m.stopRemovingUnreportedReplicas(s)
		// Forget the storage's replicas with IDs that this namespace never issued. The new block
		// report will list them again.
		m.foreign.clearStorage(s)
		m.longer.clearStorage(s)
		report.answered = max(report.answered, part.Request)
	}
	return nil
}

// markAllReplicasUnreported begins a storage's full block report. It advances the storage's report
// counter (its epoch), so that every replica counts as unlisted until the report names it. If
// interrupted reports have used up all counter values, the current value is reused.
func (s *storage) markAllReplicasUnreported(part ReportPart) {
	report := &s.fullReport
	if report.unconfirmed == 0 {
		report.earlier = 0
	}
	if report.earlier < epochs-1 {
		report.earlier++
		report.epoch += epochStep // the report counter may overflow: it is meant to wrap around
		report.unconfirmed = s.blocks
	}

	report.id = part.ID
	report.inProgress = true
	report.parts = part.Parts
	report.partsLeft = part.Parts
	report.seen = make([]uint64, (part.Parts+63)/64)
}

// stopRemovingUnreportedReplicas stops removing the replicas that s's last block report omitted.
func (m *Manager) stopRemovingUnreportedReplicas(s *storage) {
	if s.fullReport.sweeping {
		s.fullReport.sweeping = false
		m.sweep.dirtyStorages--
	}
}

// ProcessFullReportBatch processes a batch of replicas from a full block report, after
// BeginFullReportPart. Batches of about 1000 keep the lock hold time short.
func (m *Manager) ProcessFullReportBatch(now time.Time, part ReportPart, replicas []protocol.Replica) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advanceClock(now)

	s, err := m.registry.storageForBlockReport(part.Node, part.Storage)
	if err != nil {
		return err
	}
	if !s.fullReport.inProgress || s.fullReport.id != part.ID {
		return dfs.Errorf(dfs.IllegalArgument, "block report %d of volume %s has not begun",
			part.ID, part.Storage)
	}

	var records [PrefetchBatchSize]*blockRecord
	for batch := range slices.Chunk(replicas, PrefetchBatchSize) {
		// In loops of their own, the cache misses of the lookups overlap.
		if prefetcher, ok := m.src.Source.(Prefetcher); ok {
			runtime.KeepAlive(prefetcher.PrefetchBlocks(batch))
		}
		for i := range batch {
			records[i] = m.replicas.lookupRecord(batch[i].Block.ID)
		}

		freeCount := m.replicas.freeCount
		for i := range batch {
			if m.replicas.freeCount != freeCount {
				records[i] = nil // processing an earlier replica may have freed this record
			}
			m.processReplicaWithRecord(s, batch[i].Block, batch[i].State, fullBlockReport, records[i])
			if batch[i].Corrupt {
				m.processCorruptReplica(s, batch[i].Block)
			}
		}
	}
	return nil
}

// EndFullReportPart ends one part of a full block report and reports whether all parts have
// arrived. If so, later calls to Tick remove the replicas that the report did not list.
func (m *Manager) EndFullReportPart(now time.Time, part ReportPart) (bool, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advanceClock(now)

	s, err := m.registry.storageForBlockReport(part.Node, part.Storage)
	if err != nil {
		return false, err
	}

	report := &s.fullReport
	if !report.inProgress || report.id != part.ID || part.Part < 0 || part.Part >= report.parts {
		return false, nil // this part does not belong to a block report in progress
	}

	word, bit := part.Part/64, uint64(1)<<(part.Part%64)
	if report.seen[word]&bit == 0 {
		report.seen[word] |= bit
		report.partsLeft--
	}
	if report.partsLeft > 0 {
		return false, nil
	}

	m.finishFullReport(now, s)
	return true, nil
}

// finishFullReport completes a storage's full block report. Replicas that the report did not list
// are removed: immediately for blocks under construction, and by a background scan for the rest.
func (m *Manager) finishFullReport(now time.Time, s *storage) {
	s.fullReport.inProgress = false
	s.fullReport.seen = nil
	s.FullyReported = true

	for id := range s.open.all {
		open := m.open[id]
		if replica := open.findReplica(s); replica.reported && replica.lastReportID != s.fullReport.id {
			if replica.target {
				*replica = openReplica{storage: s, target: true, missing: true}
			} else {
				open.removeReplica(s)
			}
		}
	}

	if s.fullReport.unconfirmed > 0 {
		s.fullReport.sweeping = true
		m.startReplicaRemoval(s)
	}

	m.updateAwaitingBlockReportFlag(s.node)
	info := m.refreshDatanodeInfo(s.node)
	info.LastReport, info.LastReportMono = now.UnixMilli(), m.monotonicMillis(now)
}

// updateAwaitingBlockReportFlag sets n.Reporting if any storage still owes a full block report.
// Excess replicas are chosen only on storages that have reported, so n's blocks are evaluated when
// the flag is cleared.
func (m *Manager) updateAwaitingBlockReportFlag(n *node) {
	wasReporting := n.Reporting
	n.Reporting = slices.ContainsFunc(n.storages, func(s *storage) bool { return !s.FullyReported })
	if wasReporting && !n.Reporting && n.Alive {
		m.scanBlocksAffectedByNode(n)
	}
}

// fullReportTimeout is how long the NameNode waits for a full block report, or for its next part,
// before it asks for one. The unit is the heartbeat interval.
const fullReportTimeout = 20

// takeFullReportRequest returns the command with which the response to n's heartbeat must ask for a
// full block report, if any, and counts it as sent. During its startup, the active NameNode asks
// only for overdue reports. A report is overdue if n may not know that it owes one, for example
// because the request was lost.
func (m *Manager) takeFullReportRequest(n *node) (protocol.Command, bool) {
	requests := &n.requests
	timeout := fullReportTimeout * m.cfg.Liveness.Heartbeat << requests.reminders
	if n.IsHadoop {
		timeout *= 10 // it may have dfs.blockreport.initialDelay, and would have to register again
	}

	switch {
	case requests.wanted > requests.sent && (m.standby.enabled || !m.startup):
	case m.now.Sub(requests.since) > timeout:
		requests.reminders++
	default:
		return protocol.Command{}, false
	}

	requests.sent, requests.since = requests.wanted, m.now
	return protocol.Command{Kind: protocol.CmdReport, NewLength: -1, Value: int64(requests.sent)}, true
}

// reportKind identifies the source of a replica report, which determines how current it is.
type reportKind uint8

const (
	// An incrementalReport of a Hadoop DataNode can be older than a report that arrived first, so
	// it never reverts a finalized replica to an unfinished state.
	incrementalReport reportKind = iota
	// A fullBlockReport is newer than all earlier reports. If it shows a replica in an older state,
	// the disk has really lost the later writes.
	fullBlockReport
	// A deferredReport is a block report that a standby held back until its edit log caught up, or
	// one that repeats an earlier report. It does not vouch for the replica's contents.
	deferredReport
)

// processReportedReplica processes one replica of a full or incremental block report.
//
//	the block is           the replica                             result
//	in no file             has an ID that was never issued         foreign: kept
//	                       has an issued ID                        block was deleted: invalidated
//	open or reserved       any                                     joins the pipeline's replicas
//	complete               finalized, same genstamp and length     live
//	                       older, or of another length             stale: invalidated once enough
//	                                                               are live
func (m *Manager) processReportedReplica(s *storage, b dfs.Block, state dfs.ReplicaState, kind reportKind) {
	m.processReplicaWithRecord(s, b, state, kind, nil)
}

// processReplicaWithRecord implements processReportedReplica. record is the block's, or nil.
func (m *Manager) processReplicaWithRecord(
	s *storage, b dfs.Block, state dfs.ReplicaState, kind reportKind, record *blockRecord,
) {
	if kind == incrementalReport && state != dfs.ReplicaFinalized {
		known, ok := m.foreign.byStorage[s][b.ID]
		if ok && known.State == dfs.ReplicaFinalized && known.Block.GenStamp >= b.GenStamp {
			m.standby.deferIfReopened(s, b, state, known.Block)
			return // this report seems older than the deferred one
		}
	}

	src := m.src.Source // the wrapper's copy of the result would cost a tenth of a block report
	if b.ID.IsStriped() {
		src = &m.src
	}
	meta, ok := src.Block(b.ID)
	if !ok && m.reserved[b.ID] != nil {
		meta = protocol.BlockMeta{
			GenStamp: m.reserved[b.ID].Block.GenStamp,
			State:    protocol.BlockUnderConstruction,
		}
		ok = true
	}

	if !ok || !isBlockIDInTableRange(b.ID) {
		if !m.keepIfLonger(s, b, state, kind) {
			m.processReplicaOfUnknownBlock(s, b, state)
		}
		return
	}
	if b.GenStamp != meta.GenStamp && !m.src.IsGenStampAllocated(b.GenStamp) {
		m.foreign.add(s, b, state)
		return
	}
	if state == dfs.ReplicaTemporary {
		return // a temporary replica is a transfer in progress
	}

	if m.foreign.count > 0 && m.foreign.byStorage[s][b.ID].Block.GenStamp <= b.GenStamp {
		m.foreign.remove(s, b.ID) // a deferred report must not be replayed after this one
	}

	// A recovery that was never committed leaves a replica with a newer generation stamp.
	isCurrent := b.GenStamp == meta.GenStamp
	isExactMatch := isCurrent && state == dfs.ReplicaFinalized && b.Length == meta.Length
	isMismatched := b.GenStamp < meta.GenStamp || (meta.State == protocol.BlockCompleted && !isExactMatch)
	if isMismatched && m.keepIfLonger(s, b, state, kind) {
		return
	}
	if meta.State != protocol.BlockCompleted {
		m.processOpenBlockReplicaReport(s, b, state, meta, kind)
		return
	}

	if record == nil {
		record = m.replicas.getOrCreateRecord(b.ID)
	}

	m.ensureBlockCompleted(b.ID, record, &meta)
	if meta.Group != 0 {
		m.updateParityGroupMembershipFlags(b.ID, record, meta)
	}

	if isExactMatch {
		m.processUpToDateFinalizedReplica(s, b, record, &meta, kind)
		m.replicas.freeRecordIfEmpty(b.ID, record)
		return
	}

	slot := m.replicas.findReplicaSlot(record, s.num)
	mayBeLateRBW := state == dfs.ReplicaRBW && kind != fullBlockReport
	switch {
	case isCurrent && (state == dfs.ReplicaRBW || state == dfs.ReplicaRUR) && slot == nil:
		m.trackUnfinishedReplica(s, b, state, record)
	case slot != nil && *slot&slotCorrupt != 0:
		// The corrupt replica may have a new generation stamp.
		m.processMismatchedReplica(s, b, state, record, meta, kind)
	case isCurrent && (state == dfs.ReplicaRUR || mayBeLateRBW):
		// The replica stays valid despite a late RBW report or a running recovery.
		m.markReplicaReported(slot, s)
		m.standby.deferIfReopened(s, b, state, dfs.Block{GenStamp: meta.GenStamp, Length: meta.Length})
	default:
		m.processMismatchedReplica(s, b, state, record, meta, kind)
	}
	m.replicas.freeBlockRecordIfEmpty(b.ID)
}

// ensureBlockCompleted marks a block as complete in the Manager once it is complete in the
// namespace. A block report can arrive before the call to BlockCompleted.
func (m *Manager) ensureBlockCompleted(id dfs.BlockID, record *blockRecord, meta *protocol.BlockMeta) {
	if record.flags&flagOpen != 0 && !m.open[id].complete {
		m.completeBlock(dfs.Block{ID: id, GenStamp: meta.GenStamp, Length: meta.Length})
	}
}

// processUpToDateFinalizedReplica processes a finalized replica with the right generation stamp and
// length.
func (m *Manager) processUpToDateFinalizedReplica(
	s *storage, b dfs.Block, record *blockRecord, meta *protocol.BlockMeta, kind reportKind,
) {
	slot := m.replicas.findReplicaSlot(record, s.num)
	if slot == nil {
		m.addNewReplica(b.ID, record, s)
		if kind == incrementalReport {
			m.markReplicaVerified(record, s)
		}
		if m.startup && record.flags&(flagOpen|flagRepair) == 0 {
			return
		}

		m.stopAwaitingReplica(b.ID, record, s)
		deleteFrom := m.markRepairTargetDone(b.ID, record, s)
		// A block in a parity group or block group is evaluated with its whole group instead.
		// Excess replicas are chosen by the scan that follows a storage's first block report.
		needsRepair := record.flags&(flagPriority|flagWait) != 0
		if !m.startup && record.flags&flagGroup == 0 && (s.FullyReported || needsRepair) {
			m.evaluateCompleteBlock(b.ID, record, meta)
		}

		if deleteFrom != nil {
			m.applyBalancerDeleteHint(b.ID, deleteFrom.ID.UUID)
		}
		return
	}

	m.markReplicaReported(slot, s)
	if !s.FullyReported { // this is the storage's first block report since its DataNode registered
		*slot &^= slotVerified
		if bad, _ := m.replicas.findCorruptReplica(b.ID, s); bad.refuted {
			m.scheduleMarkCorrupt(s.node, b) // the DataNode may have missed the mark-corrupt command
		}
	}

	if *slot&slotSent != 0 {
		m.requeueDeletion(b.ID, slot)
	}

	if record.flags&flagCorrupt == 0 {
		return
	}
	switch bad, ok := m.replicas.findCorruptReplica(b.ID, s); {
	case ok && bad.stale:
		// An up-to-date replica has replaced the stale one, so it is no longer corrupt.
		m.markReplicaHealthy(b.ID, record, slot)
		m.evaluateBlockRedundancy(b.ID)
	case !ok || bad.refuted || s.node.IsHadoop || m.grouped.inPlace[b.ID] == s:
		// There is nothing to verify, or no use in it: checksums cannot clear a refuted replica, a
		// Hadoop DataNode cannot verify, and a reconstruction in place clears the mark itself.
	case !m.standby.enabled:
		// The replica may have been replaced or verified. If the report goes on to say that it is
		// corrupt, markCorrupt withdraws the command.
		m.scheduleReplicaVerification(s.node, b, maxVerifications)
	case kind == fullBlockReport:
		s.node.reportedUnknownBlocks = true // look again after a failover
	}
}

// processMismatchedReplica processes a replica of a complete block that has another generation
// stamp or length, or that was being written when its DataNode stopped.
func (m *Manager) processMismatchedReplica(
	s *storage, b dfs.Block, state dfs.ReplicaState,
	record *blockRecord, meta protocol.BlockMeta, kind reportKind,
) {
	bad := corruptReplica{storage: s, genStamp: b.GenStamp, length: b.Length, stale: true}
	slot := m.replicas.findReplicaSlot(record, s.num)
	isKnownHealthy := slot != nil && *slot&slotCorrupt == 0
	isOlder := b.GenStamp < meta.GenStamp

	isLate := kind != fullBlockReport && isOlder && state != dfs.ReplicaFinalized
	if isLate && isKnownHealthy {
		// The storage is known to have a healthy replica, so ignore this delayed, outdated report.
		m.markReplicaReported(slot, s)
		return
	}
	if m.standby.enabled && kind == incrementalReport && isOlder && isKnownHealthy {
		// The report may have been overtaken by its retry. The leader finds out when it tries to
		// delete the replica, but a standby has to ask.
		s.node.requestFullReport()
	}

	if slot != nil && *slot&slotSent != 0 {
		m.requeueDeletion(b.ID, slot)
	}
	if state == dfs.ReplicaRBW && isOlder && record.flags&flagOpen != 0 {
		if p := m.open[b.ID].findReplica(s); p != nil && p.target {
			// This DataNode is in the write pipeline and will soon report the newer generation
			// stamp.
			return
		}
	}

	if state == dfs.ReplicaFinalized {
		m.standby.deferIfAppended(s, b, dfs.Block{ID: b.ID, GenStamp: meta.GenStamp, Length: meta.Length})
	}
	m.stopAwaitingReplica(b.ID, record, s)
	m.addCorruptReplica(b.ID, record, bad)
	m.evaluateBlockRedundancy(b.ID)
}

// processReplicaOfUnknownBlock processes a replica of a block that belongs to no file. If this
// namespace never issued its ID or generation stamp, the replica is kept, because it may hold data
// that is missing from the edit log.
//
// Nothing is deleted in startup mode or while repairs are delayed; the DataNode is asked for
// another full block report afterwards.
func (m *Manager) processReplicaOfUnknownBlock(s *storage, b dfs.Block, state dfs.ReplicaState) {
	if m.standby.enabled {
		m.standby.deferReplicaReport(s, b, state)
		return
	}

	sequence := b.ID.SequenceNumber()
	isIDIssued := m.src.NextAllocatedBlockID(sequence) == sequence
	if !isIDIssued || !m.src.IsGenStampAllocated(b.GenStamp) {
		m.foreign.add(s, b, state)
		return
	}

	if m.groups.RecordParityLocation(&s.Volume, b.ID) {
		return
	}
	if m.startup || m.delayed || m.src.MayBelongToLostFile(b.ID) {
		s.node.reportedUnknownBlocks = true
		return
	}
	m.queueInvalidation(s, b.ID, b.GenStamp, false)
}

// ProcessIncrementalReport processes an incremental block report from a DataNode.
func (m *Manager) ProcessIncrementalReport(now time.Time, uuid string, events []protocol.ReplicaEvent) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advanceClock(now)
	n, err := m.registry.liveNode(uuid)
	if err != nil {
		return err
	}

	for _, event := range events {
		if event.Kind == protocol.EventNotCopied {
			m.processTransferFailure(n, event.Block.ID, event.Storage)
			continue
		}
		s := n.storageByUUID(event.Storage)
		if s == nil {
			m.processReplicaOnUnknownStorage(n, event)
			continue
		}

		if event.Kind == protocol.EventReceiving || event.Kind == protocol.EventReceived {
			m.resumeLeavingService(n)
		}
		switch event.Kind {
		case protocol.EventReceiving:
			m.processReportedReplica(s, event.Block, dfs.ReplicaRBW, incrementalReport)
		case protocol.EventReceived:
			m.standby.clearCorruptMarkOfReplacedReplica(s, event.Block)
			m.processReportedReplica(s, event.Block, dfs.ReplicaFinalized, incrementalReport)
			m.forgetDuplicateReplicasOnNode(s, event.Block.ID)
			if event.DeleteHint != "" {
				m.applyBalancerDeleteHint(event.Block.ID, event.DeleteHint)
			}
		case protocol.EventFinalized:
			m.processReportedReplica(s, event.Block, dfs.ReplicaFinalized, deferredReport)
			m.forgetDuplicateReplicasOnNode(s, event.Block.ID)
		case protocol.EventCorrupt:
			m.processCorruptReplica(s, event.Block)
		case protocol.EventDeleted:
			m.processDeletedReplica(s, event.Block)
		case protocol.EventVerified:
			m.processVerifiedReplica(s, event.Block)
		}
	}
	return nil
}

// processReplicaOnUnknownStorage handles an incremental report entry whose storage is unknown or
// failed. Such a replica counts only once the storage sends a full block report.
func (m *Manager) processReplicaOnUnknownStorage(n *node, e protocol.ReplicaEvent) {
	switch repair := m.repairs[e.Block.ID]; {
	case e.Kind == protocol.EventDeleted && e.Storage == "":
		// The DataNode has no replica on any storage.
		for _, s := range n.storages {
			m.processDeletedReplica(s, e.Block)
		}
	case e.Kind == protocol.EventReceived && repair != nil:
		// The target storage failed right after receiving the replica.
		m.removeRepairTargets(repair, func(t *storage) bool { return t.node == n })
	}
}

// clearCorruptMarkOfReplacedReplica lets a standby mark a corrupt replica as healthy once its
// storage reports a replacement. The leader does so in processReconstructionResult, or when it is
// deposed before that.
func (ss *standbyState) clearCorruptMarkOfReplacedReplica(s *storage, b dfs.Block) {
	m := ss.m
	for i, bad := range m.replicas.corrupt[b.ID] {
		if bad.storage == s {
			m.replicas.corrupt[b.ID][i].replaced = true
		}
	}

	record := m.replicas.lookupRecord(b.ID)
	slot := m.replicas.findReplicaSlot(record, s.num)
	if ss.enabled && slot != nil && *slot&slotCorrupt != 0 {
		m.markReplicaHealthy(b.ID, record, slot)
	}
}

// forgetDuplicateReplicasOnNode forgets a block's replicas on the DataNode's other storages once s
// has a healthy one, as some DataNodes move a replica without reporting the deletion.
func (m *Manager) forgetDuplicateReplicasOnNode(s *storage, id dfs.BlockID) {
	record := m.replicas.lookupRecord(id)
	if slot := m.replicas.findReplicaSlot(record, s.num); slot == nil || *slot&slotCorrupt != 0 {
		return
	}

	changed := false
	for _, other := range s.node.storages {
		if slot := m.replicas.findReplicaSlot(record, other.num); other != s && slot != nil {
			m.removeReplica(id, record, slot)
			changed = true
		}
	}
	if changed {
		m.evaluateBlockRedundancy(id)
	}
}

// processDeletedReplica processes the report of a deleted replica. It ignores a report with an
// older generation stamp than the known replica's.
func (m *Manager) processDeletedReplica(s *storage, b dfs.Block) {
	m.foreign.remove(s, b.ID)
	// The deleted replica may be one that had displaced a longer replica into the quarantine. Only a
	// full block report, which includes the quarantine, tells whether that is gone too.
	if _, ok := m.longer.byStorage[s][b.ID]; ok {
		s.node.requestFullReport()
	}
	m.removePendingOperation(m.pending.find(protocol.CmdVerify, s.node, b.ID))

	record := m.replicas.lookupRecord(b.ID)
	if record == nil {
		return
	}
	if record.flags&flagOpen != 0 {
		open := m.open[b.ID]
		replica := open.findReplica(s)
		if replica != nil && replica.reported && (b.GenStamp == 0 || b.GenStamp >= replica.genStamp) {
			open.removeReplica(s)
		}
	}

	slot := m.replicas.findReplicaSlot(record, s.num)
	if slot == nil {
		return
	}
	if meta, ok := m.src.Block(b.ID); ok && b.GenStamp != 0 {
		genStamp := meta.GenStamp
		if bad, isBad := m.replicas.findCorruptReplica(b.ID, s); isBad {
			genStamp = bad.genStamp
		}
		if b.GenStamp < genStamp {
			return
		}
	}

	m.removeReplica(b.ID, record, slot)
	m.evaluateBlockRedundancy(b.ID)
	m.replicas.freeBlockRecordIfEmpty(b.ID)
}
