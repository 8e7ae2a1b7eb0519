package blockmanager

import (
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// The replicas of a block under construction are tracked here and not in the block table, because
// they still change:
//
//	BlockAllocated   the pipeline targets are recorded
//	block reports    reported replicas are recorded, whether targets or not
//	BlockCompleted   matching replicas move to the table, outdated ones are stale, the rest are awaited
//	late report      the replica moves to the table; the last one removes the entry
//	timeout          replicas that are still unreported count as missing
//
// An append, truncate or recovery moves the replicas out of the table again (getOrCreateOpenBlock).

// openBlock tracks a block under construction, or a complete block whose pipeline has not fully
// reported yet. It corresponds to HDFS's BlockUnderConstructionFeature.
//
// It takes over a hundred bytes, against 20 for a complete block, but only blocks being written
// have one.
type openBlock struct {
	id dfs.BlockID
	// replicas holds the pipeline's replicas and any other that was reported.
	replicas []openReplica
	// offered holds the UUIDs of the DataNodes offered to the writer in place of failed ones.
	offered       []string
	secondChances map[string]secondChances // by the UUID of a DataNode that the writer has excluded
	complete      bool
	openedBy      protocol.CallID // see RecordOpeningCall
	finishedAs    dfs.Block       // see RecordPendingClose
	// recoveryID is the generation stamp of the latest scheduled recovery, or 0.
	recoveryID dfs.GenStamp
	candidates []*node // the DataNodes that the recovery is offered to, until one takes it
	primary    *node   // the DataNode that took the last recovery
	// isOfferPending is set while no candidate has taken the latest recovery.
	isOfferPending bool
	// reconstructor is the candidate for a copy-on-truncate that has no replica of its source.
	reconstructor    *node
	recoveryAttempts int       // number of recoveries that this NameNode has offered
	recoveryBegan    time.Time // when it offered the first of them
}

// RecordOpeningCall records the client call that has allocated a block or reopened it
// for an append.
func (m *Manager) RecordOpeningCall(id dfs.BlockID, call protocol.CallID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if o := m.open[id]; o != nil {
		o.openedBy, o.finishedAs = call, dfs.Block{}
	}
}

// RecordPendingClose records the block that a writer has named in a call of complete, which it must
// repeat because no replica has been reported yet.
func (m *Manager) RecordPendingClose(b dfs.Block) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if b.ID.IsStriped() || !m.isBlockIncomplete(b.ID) {
		return
	}

	open := m.open[b.ID]
	if open == nil { // after a restart, a block is unknown until its first report
		meta, _ := m.src.Block(b.ID)
		open = m.getOrCreateOpenBlock(b.ID, meta)
	}
	open.finishedAs = b
}

// LookupPendingClose returns the argument of RecordPendingClose since the block was last opened, or
// nil.
func (m *Manager) LookupPendingClose(id dfs.BlockID) *dfs.Block {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if o := m.open[id]; o != nil && o.finishedAs.ID != 0 {
		return new(o.finishedAs)
	}
	return nil
}

// LookupOpeningCall returns the argument of RecordOpeningCall for a block under construction. It
// returns the zero value if another NameNode, or an earlier process, has opened the block.
func (m *Manager) LookupOpeningCall(id dfs.BlockID) protocol.CallID {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if o := m.open[id]; o != nil {
		return o.openedBy
	}
	return protocol.CallID{}
}

// openReplica is a replica of a block under construction, like HDFS's ReplicaUnderConstruction.
type openReplica struct {
	storage *storage
	// target is set if the NameNode chose this storage for the pipeline. The replica is then
	// expected even before it is reported.
	target bool
	// small is set for a target of a reserved block, for which no space is set aside.
	small bool
	// fallback marks a replica that is used only if the block has no other. Such a replica is from
	// an earlier pipeline, or was excess or corrupt when the block was reopened. The flag is
	// cleared when the replica is reported with a newer generation stamp.
	fallback bool
	// missing is set if the replica was reported but absent from a later full block report.
	missing      bool
	reported     bool
	corrupt      bool // the replica was reported as corrupt at its current generation stamp
	verified     bool // see slotVerified
	state        dfs.ReplicaState
	genStamp     dfs.GenStamp
	length       int64
	lastReportID uint64 // ID of the last full block report that listed the replica
}

// isFinalizedAs reports whether r is finalized with b's generation stamp and length.
func (r *openReplica) isFinalizedAs(b dfs.Block) bool {
	return r.state == dfs.ReplicaFinalized && r.genStamp == b.GenStamp && r.length == b.Length
}

// isAheadOf reports whether a writer has reopened or extended r since it was finalized as b.
func (r *openReplica) isAheadOf(b dfs.Block) bool {
	return r.reported && r.genStamp >= b.GenStamp && r.length >= b.Length && !r.isFinalizedAs(b)
}

func (r *openReplica) releaseScheduledSpace() {
	if !r.small {
		r.storage.decScheduledBlocks()
	}
}

// OpenBlocksOnLeavingNodes returns the open blocks that delay a live DataNode's decommissioning or
// entry into maintenance, because they have a replica on that DataNode.
func (m *Manager) OpenBlocksOnLeavingNodes() (ids []dfs.BlockID) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, n := range m.registry.live {
		for _, s := range n.storages {
			if n.isLeavingService() {
				ids = slices.AppendSeq(ids, s.open.all)
			}
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

func (b *openBlock) findReplica(s *storage) *openReplica {
	for i := range b.replicas {
		if b.replicas[i].storage == s {
			return &b.replicas[i]
		}
	}
	return nil
}

// addReplica adds a replica on a storage that has none, and returns it.
func (b *openBlock) addReplica(p openReplica) *openReplica {
	p.storage.open.add(b.id)
	b.replicas = append(b.replicas, p)
	return &b.replicas[len(b.replicas)-1]
}

// deleteReplicas removes the replicas that match. It calls match once for each replica, in order.
func (b *openBlock) deleteReplicas(match func(openReplica) bool) {
	kept := b.replicas[:0]
	for _, p := range b.replicas {
		if match(p) {
			p.storage.open.remove(b.id)
		} else {
			kept = append(kept, p)
		}
	}
	clear(b.replicas[len(kept):])
	b.replicas = kept
}

// movePipelineTargetToStorage moves an unreported pipeline target to s, on the same DataNode. A
// DataNode picks another storage if the chosen one has failed or is full. The original target would
// count as a pending replica until it times out, delaying re-replication.
func (b *openBlock) movePipelineTargetToStorage(s *storage) {
	isUnreportedOnNode := func(p openReplica) bool { return !p.reported && p.storage.node == s.node }
	i := slices.IndexFunc(b.replicas, isUnreportedOnNode)
	if i >= 0 && b.findReplica(s) == nil {
		b.replicas[i].releaseScheduledSpace()
		b.replicas[i].storage.open.remove(b.id)
		b.replicas[i].storage = s
		s.open.add(b.id)
	}
}

// removeReplica removes the open block's replica on storage s. If that replica was never reported,
// the caller must also release its reserved space with releaseScheduledSpace.
func (b *openBlock) removeReplica(s *storage) {
	b.deleteReplicas(func(p openReplica) bool { return p.storage == s })
}

// getOrCreateOpenBlock returns the openBlock for id, creating it if needed. If the block was
// complete, its replicas move from the block table to the openBlock.
func (m *Manager) getOrCreateOpenBlock(id dfs.BlockID, meta protocol.BlockMeta) *openBlock {
	record := m.replicas.getOrCreateRecord(id)
	open := m.open[id]
	if open == nil {
		open = &openBlock{id: id}
		m.open[id] = open
		record.flags |= flagOpen
	}
	m.cancelPipelineReportTimeout(open)
	m.cancelRepair(id, record)

	if record.slots[0] != 0 {
		open.offered = nil // those offers were made to the previous writer
	}
	for record.slots[0] != 0 {
		slot := record.slots[0]
		s := m.replicas.storageOfReplica(slot)
		replica := openReplica{
			storage:      s,
			target:       slot&(slotCorrupt|slotExcess) == 0,
			reported:     true,
			state:        dfs.ReplicaFinalized,
			genStamp:     meta.GenStamp,
			length:       meta.Length,
			lastReportID: s.fullReport.id,
		}
		replica.fallback = !replica.target
		replica.verified = slot&slotVerified != 0
		if bad, ok := m.replicas.findCorruptReplica(id, s); ok {
			replica.genStamp, replica.length = bad.genStamp, -1
		}

		if !s.Lost && open.findReplica(s) == nil {
			open.addReplica(replica)
		}
		m.removeReplica(id, record, &record.slots[0])
	}

	m.setBlockSafeFlag(record, false)
	return open
}

// removeOpenBlock removes a block's openBlock entry. The caller must have moved its replicas to the
// block table or invalidated them.
func (m *Manager) removeOpenBlock(id dfs.BlockID, record *blockRecord) {
	m.cancelPipelineReportTimeout(m.open[id])
	if open := m.open[id]; open != nil {
		m.withdrawRecoveryOffers(open, nil)
		m.setRecoveryID(open, 0)
		for _, replica := range open.replicas {
			replica.storage.open.remove(id)
		}
	}
	delete(m.open, id)
	record.flags &^= flagOpen
}

// BlockAllocated records a new block and its targets. For a block group, target i receives the
// internal block with index i.
func (m *Manager) BlockAllocated(now time.Time, b dfs.Block, targets []protocol.Target) {
	if !isBlockIDInTableRange(b.ID) {
		return
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	m.advanceClock(now)
	if !m.isBlockIncomplete(b.ID) {
		return
	}

	var blockBuf singleBlockBuffer
	for _, block := range m.src.expandToInternalBlocks(blockBuf[:0], b) {
		meta := protocol.BlockMeta{GenStamp: block.GenStamp, Length: block.Length}
		open := m.getOrCreateOpenBlock(block.ID, meta)

		targets := locationsForBlock(block.ID, targets)
		if open.replicas == nil {
			open.replicas = make([]openReplica, 0, len(targets))
		}
		for _, target := range targets {
			s := m.registry.lookupStorage(target.Node.UUID, target.Storage)
			open.addPipelineTarget(s)
			if s != nil {
				m.resumeLeavingService(s.node)
			}
		}

		if !block.ID.IsStriped() {
			m.groups.BindReservationToBlock(block.ID, targets)
		}
		m.standby.processDeferredReports(block.ID)
	}
}

// addPipelineTarget makes storage s a target of the write pipeline. It ignores a nil storage.
func (b *openBlock) addPipelineTarget(s *storage) {
	if replica := b.findReplica(s); replica != nil { // the storage has already reported a replica
		replica.target = true
	} else if s != nil {
		s.incScheduledBlocks()
		b.addReplica(openReplica{storage: s, target: true})
	}
}

// removeUnreportedNonTargetReplicas keeps only pipeline targets and replicas that were reported.
func (b *openBlock) removeUnreportedNonTargetReplicas() {
	b.deleteReplicas(func(replica openReplica) bool {
		if replica.target || replica.reported {
			return false
		}
		replica.releaseScheduledSpace()
		return true
	})
}

func (b *openBlock) clearPipelineTargets() {
	for i := range b.replicas {
		b.replicas[i].target = false
	}
}

// BlockReopened records that the complete block b is under construction again, for an append or a
// truncate. Its replicas are the expected locations until SetPipeline is called.
func (m *Manager) BlockReopened(now time.Time, b dfs.Block) {
	if !isBlockIDInTableRange(b.ID) {
		return
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	m.advanceClock(now)
	if !m.isBlockIncomplete(b.ID) {
		return
	}

	var blockBuf singleBlockBuffer
	for _, block := range m.src.expandToInternalBlocks(blockBuf[:0], b) {
		meta := protocol.BlockMeta{GenStamp: block.GenStamp, Length: block.Length}
		open := m.getOrCreateOpenBlock(block.ID, meta)
		open.recoveryAttempts = 0
		m.standby.processDeferredReports(block.ID)
	}
}

// PipelineChanged records a new pipeline's generation stamp from the edit log and forgets the
// expected replicas. The active NameNode then sets the new ones with SetPipeline, and standbys
// learn of them from block reports.
func (m *Manager) PipelineChanged(now time.Time, b dfs.Block) {
	m.BlockReopened(now, b)

	m.mu.Lock()
	defer m.mu.Unlock()
	for _, open := range m.lookupOpenBlocks(b.ID) {
		for i := range open.replicas {
			replica := &open.replicas[i]
			replica.fallback = replica.genStamp < b.GenStamp && (replica.fallback || replica.target)
			replica.target = false
		}
	}
}

// isBlockIncomplete reports whether block id exists in the namespace and is not complete.
// Notifications can be late: the namespace may already have applied a later edit.
func (m *Manager) isBlockIncomplete(id dfs.BlockID) bool {
	meta, ok := m.src.Block(id)
	return ok && meta.State != protocol.BlockCompleted
}

// SetPipeline replaces the expected locations of b with the DataNodes of its new pipeline. For a
// block group, nodes has one entry per internal block, empty for those that failed.
func (m *Manager) SetPipeline(now time.Time, b dfs.Block, nodes []dfs.DataNodeID, storages []string) {
	if !isBlockIDInTableRange(b.ID) {
		return
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	m.advanceClock(now)
	if !m.isBlockIncomplete(b.ID) {
		return
	}

	var blockBuf singleBlockBuffer
	for _, block := range m.src.expandToInternalBlocks(blockBuf[:0], b) {
		meta := protocol.BlockMeta{GenStamp: block.GenStamp, Length: block.Length}
		open := m.getOrCreateOpenBlock(block.ID, meta)

		storages := locationsForBlock(block.ID, storages)
		open.clearPipelineTargets()
		for i, id := range locationsForBlock(block.ID, nodes) {
			uuid := ""
			if i < len(storages) {
				uuid = storages[i]
			}
			open.addPipelineTarget(m.registry.lookupStorage(id.UUID, uuid))
		}
		open.removeUnreportedNonTargetReplicas()

		m.withdrawRecoveryOffers(open, nil)
		m.setRecoveryID(open, 0)
		open.primary = nil
	}
}

// processOpenBlockReplicaReport handles a reported replica of a block under construction. It
// ignores a delayed report of an earlier replica state.
func (m *Manager) processOpenBlockReplicaReport(
	s *storage, b dfs.Block, state dfs.ReplicaState, meta protocol.BlockMeta, kind reportKind,
) {
	open := m.getOrCreateOpenBlock(b.ID, meta)
	if b.GenStamp >= meta.GenStamp { // a replica with an older genstamp is not in the current pipeline
		open.movePipelineTargetToStorage(s)
	}
	replica := open.findReplica(s)
	if replica == nil {
		replica = open.addReplica(openReplica{storage: s})
	}
	replica.lastReportID = s.fullReport.id

	// Only an append without a new generation stamp reopens a finalized replica under the same one.
	isReopened := b.GenStamp == replica.genStamp &&
		replica.state == dfs.ReplicaFinalized && state != dfs.ReplicaFinalized
	isAppend := isReopened && b.Length >= replica.length &&
		b.GenStamp == m.src.Reopening(b.ID).Block.GenStamp
	isDelayed := b.GenStamp < replica.genStamp || (isReopened && !isAppend)
	if kind != fullBlockReport && replica.reported && isDelayed {
		m.standby.deferIfReopened(s, b, state, dfs.Block{GenStamp: replica.genStamp, Length: replica.length})
		return
	}

	if !replica.reported && replica.target && state == dfs.ReplicaFinalized {
		replica.releaseScheduledSpace()
	}
	if b.GenStamp > replica.genStamp && b.GenStamp >= meta.GenStamp {
		replica.fallback = false
	}

	// A deferred report may stem from the first full block report after a restart.
	staysVerified := kind == fullBlockReport && replica.verified && s.FullyReported
	replica.verified = kind == incrementalReport || staysVerified
	replica.missing = false
	// The full report of a DataNode that can verify says itself which replicas are corrupt.
	replica.corrupt = replica.corrupt && replica.genStamp == b.GenStamp &&
		(kind != fullBlockReport || s.node.IsHadoop)
	replica.reported = true
	replica.state = state
	replica.genStamp = b.GenStamp
	replica.length = b.Length

	if state == dfs.ReplicaFinalized && m.cfg.OnFinalized != nil {
		m.cfg.OnFinalized(b.ID.Group())
	}
}

// BlockCompleted records that b is complete. Replicas of another genstamp or length become stale.
func (m *Manager) BlockCompleted(now time.Time, b dfs.Block) {
	if !isBlockIDInTableRange(b.ID) {
		return
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	m.advanceClock(now)
	meta, ok := m.src.Source.Block(b.ID)
	if !ok || meta.State != protocol.BlockCompleted || meta.GenStamp != b.GenStamp {
		return
	}

	var blockBuf singleBlockBuffer
	for _, block := range m.src.expandToInternalBlocks(blockBuf[:0], b) {
		if block.Length > 0 || !block.ID.IsStriped() {
			m.completeBlock(block)
			m.standby.processDeferredReports(block.ID)
		} else if open := m.open[block.ID]; open != nil {
			// The block group is too short to have this internal block.
			open.clearPipelineTargets()
			open.removeUnreportedNonTargetReplicas()
			m.removeBlock(block)
		}
	}

	if b.ID.IsStriped() {
		m.queueGroupCheck(b.ID)
	}
}

// completeBlock classifies the pipeline's replicas when b becomes complete:
//
//	same generation stamp and length     live
//	another generation stamp or length   stale: the pipeline continued without it
//	target that has not reported yet     awaited: its report usually follows within milliseconds
func (m *Manager) completeBlock(b dfs.Block) {
	m.removeReservation(b.ID)
	record := m.replicas.getOrCreateRecord(b.ID)
	open := m.open[b.ID]
	if open == nil {
		open = &openBlock{id: b.ID}
	}

	for i, replica := range open.replicas {
		// A standby is not told which DataNodes took part in a block recovery.
		open.replicas[i].target = replica.target && (!m.standby.enabled || replica.genStamp >= b.GenStamp)
	}

	open.deleteReplicas(func(replica openReplica) bool {
		isFinal := replica.state == dfs.ReplicaFinalized && replica.genStamp == b.GenStamp
		// A target with an older generation stamp may have yet to report the current one.
		hasWrongStamp := replica.genStamp > b.GenStamp || (replica.genStamp < b.GenStamp && !replica.target)

		bad := corruptReplica{storage: replica.storage, genStamp: replica.genStamp}
		switch {
		case replica.storage.Lost:
		case replica.reported && isFinal && replica.length == b.Length:
			m.addReplica(b.ID, record, replica.storage)
			if replica.verified {
				m.markReplicaVerified(record, replica.storage)
			}
			if replica.corrupt {
				m.addCorruptReplica(b.ID, record, bad)
			}
		case replica.reported && (hasWrongStamp || (isFinal && replica.length != b.Length)):
			bad.stale = true
			m.addCorruptReplica(b.ID, record, bad)
			reported := dfs.Block{ID: b.ID, GenStamp: replica.genStamp, Length: replica.length}
			m.standby.deferIfAppended(replica.storage, reported, b)
		case replica.target || replica.genStamp == b.GenStamp:
			return false
		}
		return true
	})

	switch {
	case len(open.replicas) == 0:
		m.removeOpenBlock(b.ID, record)
	case open.complete:
		// Each close of the file announces the block again, which must not postpone its repair.
	default:
		open.complete = true
		// Another NameNode may serve the next append.
		open.openedBy, open.finishedAs = protocol.CallID{}, dfs.Block{}
		m.withdrawRecoveryOffers(open, nil)
		m.setRecoveryID(open, 0)
		open.primary = nil
		m.open[b.ID] = open
		record.flags |= flagOpen
		m.startPipelineReportTimeout(open)
	}

	m.recomputeBlockSafeFlag(b.ID, record, true)
	if !b.ID.IsStriped() {
		m.evaluateBlockRedundancy(b.ID)
	} else if meta, ok := m.src.Block(b.ID); ok {
		// An internal block's redundancy is evaluated with its block group.
		m.updateParityGroupMembershipFlags(b.ID, record, meta)
	}
}

// startPipelineReportTimeout sets a deadline for a complete block's DataNodes to report it.
func (m *Manager) startPipelineReportTimeout(open *openBlock) {
	m.addPendingOperation(operationKey{block: open.id}, min(m.cfg.Liveness.Stale, m.cfg.Repair.PendingTimeout))
}

// cancelPipelineReportTimeout stops waiting for a complete block's replica reports, and clears
// open.complete. It does nothing if open is nil or under construction.
func (m *Manager) cancelPipelineReportTimeout(open *openBlock) {
	if open != nil && open.complete {
		open.complete = false
		m.removePendingOperation(m.pending.find(protocol.CmdNone, nil, open.id))
	}
}

// trackUnfinishedReplica records an unfinished replica that has the generation stamp of its
// complete block. It becomes stale unless its pipeline or recovery finalizes it in time.
func (m *Manager) trackUnfinishedReplica(
	s *storage, b dfs.Block, state dfs.ReplicaState, record *blockRecord,
) {
	open := m.open[b.ID]
	if open == nil {
		open = &openBlock{id: b.ID, complete: true}
		m.open[b.ID] = open
		record.flags |= flagOpen
		m.startPipelineReportTimeout(open)
	}

	open.movePipelineTargetToStorage(s)
	replica := open.findReplica(s)
	if replica == nil {
		replica = open.addReplica(openReplica{storage: s})
	}
	*replica = openReplica{
		storage:      s,
		target:       replica.target,
		reported:     true,
		lastReportID: s.fullReport.id,
		state:        state,
		genStamp:     b.GenStamp,
		length:       b.Length,
	}
}

// AwaitsPipelineReports reports whether a block is complete, but has a replica that its DataNode
// has yet to report as finalized.
func (m *Manager) AwaitsPipelineReports(id dfs.BlockID) bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	open := m.open[id]
	return open != nil && open.complete
}

// stopAwaitingReplica stops expecting storage s to report its replica of a complete block.
func (m *Manager) stopAwaitingReplica(id dfs.BlockID, record *blockRecord, s *storage) {
	if record.flags&flagOpen == 0 {
		return
	}
	open := m.open[id]
	open.movePipelineTargetToStorage(s)
	open.removeReplica(s)
	if len(open.replicas) > 0 {
		return
	}

	m.removeOpenBlock(id, record)
	if m.cfg.OnFinalized != nil {
		m.cfg.OnFinalized(id.Group())
	}
}

// expireUnreportedReplicas stops waiting for pipeline replicas that were not reported in time.
// They serve no reader, so they may delay a repair only as long as a silent DataNode may.
func (m *Manager) expireUnreportedReplicas(id dfs.BlockID) {
	open := m.open[id]
	record := m.replicas.lookupRecord(id)

	m.removeOpenBlock(id, record)
	for _, replica := range open.replicas {
		if replica.reported && !replica.storage.Lost { // a reported replica that was never finalized is stale
			bad := corruptReplica{storage: replica.storage, genStamp: replica.genStamp, length: replica.length, stale: true}
			m.addCorruptReplica(id, record, bad)
		}
	}

	m.evaluateBlockRedundancy(id)
	m.queueGroupCheck(id)
	m.replicas.freeBlockRecordIfEmpty(id)
}
