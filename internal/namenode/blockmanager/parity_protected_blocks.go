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

func (m *Manager) updateParityGroupMembershipFlags(id dfs.BlockID, r *blockRecord, f protocol.BlockMeta) {
	var want uint32
	if f.Group != 0 {
		want = flagGroup
	}
	if f.Kind != protocol.BlockOfFile {
		want |= flagNoFile
	}
	if f.Kind == protocol.BlockOfParity {
		want |= flagParity
	}
	was := r.flags & kindFlags
	if was == want {
		return
	}
	r.flags = r.flags&^kindFlags | want
	if (was^want)&flagParity != 0 {
		var buf slotBuffer
		for _, sl := range m.replicas.appendReplicaSlots(buf[:0], r) {
			m.adjustNodeParityBlockCount(r, m.replicas.storageOfReplica(sl), 1)
		}
	}
	if want&flagGroup == 0 {
		m.grouped.clearHealthFlags(r)
	}
	m.recomputeBlockSafeFlag(id, r, f.State == protocol.BlockCompleted)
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
	for _, bit := range []uint32{flagDegraded, flagLost, flagStuck, flagLow, flagHighest, flagGroupCorrupt, flagMissing} {
		g.setHealthFlag(r, bit, false)
	}
}

// updateGroupHealthFlags recomputes flags such as flagDegraded and flagLost for a block of a parity
// group or block group. The repair priority and wait reason in r must be up to date.
func (m *Manager) updateGroupHealthFlags(s *planner.Stripe, b *planner.Block, r *blockRecord) {
	g := &m.grouped
	m.updateGroupSafeFlag(s, b, r)
	awaited := b.Count(planner.Awaited) > 0 && b.Count(planner.Pending) == 0
	g.setHealthFlag(r, flagDegraded, !b.Readable && s.IsRecoverable() && !awaited)
	g.setHealthFlag(r, flagLost, r.repairPriority() == planner.PriorityMissing)
	// A regrouping can wait, but a user who has changed the policy must learn that it cannot be met.
	isRegrouping := r.repairPriority() == planner.PriorityConversion && dfs.ParityGroupSize(b.Policy) > 0
	g.setHealthFlag(r, flagStuck, !isRegrouping && s.IsRecoverable() && r.waitReason() == planner.WaitNoTarget)
	if s.EC == nil || b.ID != s.EC.Group.ID {
		return
	}
	low := s.HasLowRedundancy()
	hasCorrupt := func(o *planner.Block) bool { return o.Count(planner.Corrupt)+o.Count(planner.Invalidated) > 0 }
	g.setHealthFlag(r, flagLow, low)
	g.setHealthFlag(r, flagHighest, low && s.Lost >= s.Tolerance())
	g.setHealthFlag(r, flagGroupCorrupt, s.FindBlock(hasCorrupt) != nil)
	g.setHealthFlag(r, flagMissing, !s.IsRecoverable())
}

// updateGroupSafeFlag marks b as part of a parity group or block group, and records whether it
// counts toward leaving safe mode. In a block group, only the first internal block counts.
func (m *Manager) updateGroupSafeFlag(s *planner.Stripe, b *planner.Block, r *blockRecord) {
	m.updateParityGroupMembershipFlags(b.ID, r, protocol.BlockMeta{Group: s.Blocks[0].ID, Kind: b.Kind, State: protocol.BlockCompleted})
	if s.EC != nil {
		m.setBlockSafeFlag(r, b.ID == s.EC.Group.ID && s.IsRecoverable())
	} else {
		m.setBlockSafeFlag(r, b.Kind == protocol.BlockOfFile && (b.Readable || s.IsRecoverable()))
	}
}

// queueGroupCheck makes Tick evaluate the parity group or block group of a block, if it has one. A
// flag prevents duplicate entries, because a DataNode's death touches each group many times.
func (m *Manager) queueGroupCheck(id dfs.BlockID) {
	if f, ok := m.src.Block(id); ok && f.Group != 0 && m.replicas.setFlag(f.Group, flagCheckQueued, true) {
		m.grouped.checkQueue.Push(f.Group)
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
	s := m.loadGroupAsStripe(id)
	if s == nil {
		return
	}
	for i := range s.Blocks {
		if b := &s.Blocks[i]; m.startup {
			m.updateGroupSafeFlag(s, b, m.replicas.getOrCreateRecord(b.ID))
		} else {
			m.planAndApplyRedundancy(s, b, false)
		}
	}
	if s.Parity != nil && !m.startup {
		m.groups.QueueChangeIfNeeded(s)
	}
}

// scheduleScrub has a non-Hadoop DataNode check the consistency of a parity group or block group.
// The DataNode must hold the parity block or an internal block. It returns false if there is no
// such DataNode, or if the group has lost a block.
func (m *Manager) scheduleScrub(id dfs.BlockID) bool {
	s := m.loadGroupAsStripe(id)
	if s == nil || s.Lost > 0 {
		return false
	}
	b := s.FindBlock(func(b *planner.Block) bool {
		return b.Home != nil && !b.Home.Node.IsHadoop && (s.EC != nil || b.Kind == protocol.BlockOfParity)
	})
	if b == nil {
		return false
	}
	c := s.ReconstructCommand(b)
	c.Kind = protocol.CmdScrubGroup
	m.scheduleCommand(m.registry.nodeOf(b.Home.Node), c)
	return true
}

// resultMatchesBlockMetadata reports whether a DataNode's reconstruction or verification succeeded
// and found the length, generation stamp and checksums that the namespace records for the block.
func (m *Manager) resultMatchesBlockMetadata(res *protocol.ReconstructionResult) bool {
	s, b := m.loadPlannerBlock(res.Block.ID)
	if res.Err != "" || b == nil || b.Block != res.Block {
		return false
	}
	sum := s.LoggedChecksums(b) // empty for an internal block, which its DataNode validates
	return s.EC != nil || (sum.HasCRC && sum.CRC == res.CRC && !sum.Digest.Contradicts(res.Digest))
}

// processReconstructionResult handles DataNode n's result for the reconstruction op, which is nil
// if no longer pending. A corrupt replica that was rebuilt in place counts as healthy again.
func (m *Manager) processReconstructionResult(n *node, op *operation, res *protocol.ReconstructionResult) {
	id := res.Block.ID
	r := m.replicas.lookupRecord(id)
	s := n.storageByUUID(res.Storage) // nil if the target storage has failed in the meantime
	if s == nil || !m.resultMatchesBlockMetadata(res) {
		if op != nil {
			m.recordRepairFailure(op, op.targets)
			m.failPendingOperation(op)
		}
		return
	}
	if sl := m.replicas.findReplicaSlot(r, s.num); sl != nil {
		switch _, state := m.replicas.classifyReplica(*sl); {
		case state != planner.Corrupt:
		case m.grouped.inPlace[id] == s:
			delete(m.grouped.inPlace, id)
			m.markReplicaHealthy(id, r, sl)
		case !n.IsHadoop: // the last corruption report may have been about either replica
			m.scheduleReplicaVerification(n, res.Block, maxVerifications)
		}
		if op != nil {
			m.markRepairTargetDone(id, r, s)
		}
	}
	m.evaluateBlockRedundancy(id)
}
