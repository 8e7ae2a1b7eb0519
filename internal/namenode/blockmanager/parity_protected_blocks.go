package blockmanager

import (
	"redoubt/dfs"
	"redoubt/internal/fifo"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
)

// groupState holds the Manager's bookkeeping for blocks in parity groups and block groups.
type groupState struct {
	blocks, internalBlocks groupCounters
	stripes                dfs.GroupStats
	// inPlace holds the blocks that are being reconstructed over a corrupt replica, on the same
	// storage. That replica counts as healthy once the reconstruction succeeds.
	inPlace    map[dfs.BlockID]*storage
	checkQueue fifo.Queue[dfs.BlockID] // parity groups and block groups whose replicas changed
}

// groupCounters counts the unhealthy blocks of either parity groups or block groups.
type groupCounters struct {
	degraded      int64 // blocks that have no replica but can be reconstructed
	lost          int64 // blocks that have no replica and cannot be reconstructed
	stuck         int64 // blocks that need repair but have no eligible target DataNode
	reconstructed int64 // number of successful reconstructions
	failed        int64 // number of failed reconstructions
}

// healthCountersForBlock returns the counters that cover block record r: those for block groups if
// it is an internal block, and otherwise those for parity groups.
func (g *groupState) healthCountersForBlock(r *blockRecord) *groupCounters {
	if r.flags&flagInternal != 0 {
		return &g.internalBlocks
	}
	return &g.blocks
}

func (m *Manager) updateParityGroupMembershipFlags(id dfs.BlockID, record *blockRecord, meta protocol.BlockMeta) {
	var want uint32
	if meta.Group != 0 {
		want = flagGroup
	}
	if meta.Kind != protocol.BlockOfFile {
		want |= flagNoFile
	}
	if meta.Kind == protocol.BlockOfParity {
		want |= flagParity
	}

	was := record.flags & kindFlags
	if was == want {
		return
	}

	record.flags = record.flags&^kindFlags | want
	if (was^want)&flagParity != 0 {
		var buf slotBuffer
		for _, slot := range m.replicas.appendReplicaSlots(buf[:0], record) {
			m.adjustNodeParityBlockCount(record, m.replicas.storageOfReplica(slot), 1)
		}
	}

	if want&flagGroup == 0 {
		m.grouped.clearHealthFlags(record)
	}
	m.recomputeBlockSafeFlag(id, record, meta.State == protocol.BlockCompleted)
}

// adjustNodeParityBlockCount adds delta to the count of parity replicas on the DataNode of s. It
// does nothing unless r is a parity block.
func (m *Manager) adjustNodeParityBlockCount(r *blockRecord, s *storage, delta int) {
	if r.flags&flagParity != 0 {
		m.groups.AdjustParityReplicaCount(s.Node, delta)
	}
}

// setHealthFlag sets or clears one health flag, such as flagLost, of a block in a parity group or
// block group. It also updates the count of blocks with that flag.
func (g *groupState) setHealthFlag(r *blockRecord, bit uint32, on bool) {
	if (r.flags&bit != 0) == on {
		return
	}

	r.flags ^= bit
	switch bit {
	case flagDegraded:
		g.healthCountersForBlock(r).degraded += counterDelta(on)
	case flagLost:
		g.healthCountersForBlock(r).lost += counterDelta(on)
	case flagStuck:
		g.healthCountersForBlock(r).stuck += counterDelta(on)
	case flagLow:
		g.stripes.Low += counterDelta(on)
	case flagHighest:
		g.stripes.Highest += counterDelta(on)
	case flagGroupCorrupt:
		g.stripes.Corrupt += counterDelta(on)
	case flagMissing:
		g.stripes.Missing += counterDelta(on)
	}
}

// clearHealthFlags clears all flags that setHealthFlag manages.
func (g *groupState) clearHealthFlags(r *blockRecord) {
	flags := []uint32{flagDegraded, flagLost, flagStuck, flagLow, flagHighest, flagGroupCorrupt, flagMissing}
	for _, bit := range flags {
		g.setHealthFlag(r, bit, false)
	}
}

// updateGroupHealthFlags recomputes flags such as flagDegraded and flagLost for a block of a parity
// group or block group. The repair priority and wait reason in record must be up to date.
func (m *Manager) updateGroupHealthFlags(stripe *planner.Stripe, b *planner.Block, record *blockRecord) {
	grouped := &m.grouped
	m.updateGroupSafeFlag(stripe, b, record)

	awaited := b.Count(planner.Awaited) > 0 && b.Count(planner.Pending) == 0
	grouped.setHealthFlag(record, flagDegraded, !b.Readable && stripe.IsRecoverable() && !awaited)
	grouped.setHealthFlag(record, flagLost, record.repairPriority() == planner.PriorityMissing)

	// A regrouping can wait, but a user who has changed the policy must learn that it cannot be met.
	isRegrouping := record.repairPriority() == planner.PriorityConversion && dfs.ParityGroupSize(b.Policy) > 0
	isStuck := !isRegrouping && stripe.IsRecoverable() && record.waitReason() == planner.WaitNoTarget
	grouped.setHealthFlag(record, flagStuck, isStuck)

	// The flags of a whole block group are kept with its internal block 0.
	if stripe.EC == nil || b.ID != stripe.EC.Group.ID {
		return
	}

	low := stripe.HasLowRedundancy()
	hasCorrupt := func(other *planner.Block) bool {
		return other.Count(planner.Corrupt)+other.Count(planner.Invalidated) > 0
	}
	grouped.setHealthFlag(record, flagLow, low)
	grouped.setHealthFlag(record, flagHighest, low && stripe.Lost >= stripe.Tolerance())
	grouped.setHealthFlag(record, flagGroupCorrupt, stripe.FindBlock(hasCorrupt) != nil)
	grouped.setHealthFlag(record, flagMissing, !stripe.IsRecoverable())
}

// updateGroupSafeFlag marks b as part of a parity group or block group, and records whether it
// counts toward leaving safe mode. In a block group, only the first internal block counts.
func (m *Manager) updateGroupSafeFlag(stripe *planner.Stripe, b *planner.Block, r *blockRecord) {
	meta := protocol.BlockMeta{Group: stripe.Blocks[0].ID, Kind: b.Kind, State: protocol.BlockCompleted}
	m.updateParityGroupMembershipFlags(b.ID, r, meta)

	if stripe.EC != nil {
		m.setBlockSafeFlag(r, b.ID == stripe.EC.Group.ID && stripe.IsRecoverable())
	} else {
		m.setBlockSafeFlag(r, b.Kind == protocol.BlockOfFile && (b.Readable || stripe.IsRecoverable()))
	}
}

// queueGroupCheck makes Tick evaluate the parity group or block group of a block, if it has one. A
// flag prevents duplicate entries, because a DataNode's death touches each group many times.
func (m *Manager) queueGroupCheck(id dfs.BlockID) {
	meta, ok := m.src.Block(id)
	if ok && meta.Group != 0 && m.replicas.setFlag(meta.Group, flagCheckQueued, true) {
		m.grouped.checkQueue.Push(meta.Group)
	}
}

// runQueuedGroupChecks checks the redundancy of at most budget queued parity groups and block
// groups, and reports whether more remain.
func (m *Manager) runQueuedGroupChecks(budget int) bool {
	q := &m.grouped.checkQueue
	for ; q.Len() > 0 && budget > 0; budget-- {
		if id := q.Pop(); m.replicas.setFlag(id, flagCheckQueued, false) {
			m.evaluateGroupRedundancy(id)
		}
	}
	return q.Len() > 0
}

// evaluateGroupRedundancy queues the repairs and deletions that a parity group or block group
// needs. During startup it only updates the safe mode counts.
func (m *Manager) evaluateGroupRedundancy(id dfs.BlockID) {
	stripe := m.loadGroupAsStripe(id)
	if stripe == nil {
		return
	}

	for i := range stripe.Blocks {
		if b := &stripe.Blocks[i]; m.startup {
			m.updateGroupSafeFlag(stripe, b, m.replicas.getOrCreateRecord(b.ID))
		} else {
			m.planAndApplyRedundancy(stripe, b, false)
		}
	}

	if stripe.Parity != nil && !m.startup {
		m.groups.QueueChangeIfNeeded(stripe)
	}
}

// scheduleScrub has a non-Hadoop DataNode check the consistency of a parity group or block group.
// The DataNode must hold the parity block or an internal block. It returns false if there is no
// such DataNode, or if the group has lost a block.
func (m *Manager) scheduleScrub(id dfs.BlockID) bool {
	stripe := m.loadGroupAsStripe(id)
	if stripe == nil || stripe.Lost > 0 {
		return false
	}

	b := stripe.FindBlock(func(b *planner.Block) bool {
		isEligible := stripe.EC != nil || b.Kind == protocol.BlockOfParity
		return isEligible && b.Home != nil && !b.Home.Node.IsHadoop
	})
	if b == nil {
		return false
	}

	cmd := stripe.ReconstructCommand(b)
	cmd.Kind = protocol.CmdScrubGroup
	m.scheduleCommand(m.registry.nodeOf(b.Home.Node), cmd)
	return true
}

// resultMatchesBlockMetadata reports whether a DataNode's reconstruction or verification succeeded
// and found the length, generation stamp and checksums that the namespace records for the block.
func (m *Manager) resultMatchesBlockMetadata(res *protocol.ReconstructionResult) bool {
	stripe, b := m.loadPlannerBlock(res.Block.ID)
	if res.Err != "" || b == nil || b.Block != res.Block {
		return false
	}
	sum := stripe.LoggedChecksums(b) // empty for an internal block, which its DataNode validates
	return stripe.EC != nil || (sum.HasCRC && sum.CRC == res.CRC && !sum.Digest.Contradicts(res.Digest))
}

// processReconstructionResult handles DataNode n's result for the reconstruction op, which is nil
// if no longer pending. A corrupt replica that was rebuilt in place counts as healthy again.
func (m *Manager) processReconstructionResult(n *node, op *operation, res *protocol.ReconstructionResult) {
	id := res.Block.ID
	record := m.replicas.lookupRecord(id)
	s := n.storageByUUID(res.Storage) // nil if the target storage has failed in the meantime
	if s == nil || !m.resultMatchesBlockMetadata(res) {
		if op != nil {
			m.recordRepairFailure(op, op.targets)
			m.failPendingOperation(op)
		}
		return
	}

	if slot := m.replicas.findReplicaSlot(record, s.num); slot != nil {
		switch _, state := m.replicas.classifyReplica(*slot); {
		case state != planner.Corrupt:
		case m.grouped.inPlace[id] == s:
			delete(m.grouped.inPlace, id)
			m.markReplicaHealthy(id, record, slot)
		case !n.IsHadoop: // the last corruption report may have been about either replica
			m.scheduleReplicaVerification(n, res.Block, maxVerifications)
		}
		if op != nil {
			m.markRepairTargetDone(id, record, s)
		}
	}
	m.evaluateBlockRedundancy(id)
}
