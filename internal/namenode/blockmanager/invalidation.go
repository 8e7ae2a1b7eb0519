package blockmanager

import (
	"slices"

	"redoubt/dfs"
	"redoubt/internal/batchsize"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
)

// A replica of an existing block is deleted in three steps:
//
//	a plan chooses it    slotExcess is set: the replica no longer counts; this can be undone
//	next heartbeat       slotSent is set: the command is sent, after the planner has checked again
//	deletion report      the slot is removed

// queueInvalidation queues a replica's deletion. The known flag says that the block still exists.
func (m *Manager) queueInvalidation(s *storage, id dfs.BlockID, genStamp dfs.GenStamp, known bool) {
	switch {
	case s.Lost:
		return
	case m.standby.enabled: // only the active NameNode schedules deletions
		if !known {
			m.standby.deferReplicaReport(s, dfs.Block{ID: id, GenStamp: genStamp}, dfs.ReplicaFinalized)
		}
		return
	}
	if !known && m.src.RetainsUnknownBlock(id) {
		s.node.reportedUnknownBlocks = true
		return
	}

	r := invalidation{id: id, genStamp: uint64(genStamp) &^ knownBlockBit}
	if known {
		r.genStamp |= knownBlockBit
	}
	s.node.invalidations.Push(r)
	m.countQueuedInvalidation(id, 1)
}

// popInvalidation dequeues the oldest of a DataNode's pending deletions.
func (m *Manager) popInvalidation(n *node) invalidation {
	r := n.invalidations.Pop()
	m.countQueuedInvalidation(r.id, -1)
	return r
}

func (m *Manager) countQueuedInvalidation(id dfs.BlockID, delta int64) {
	m.removals += delta
	if id.IsStriped() {
		m.internalRemovals += delta
	}
}

// markReplicaExcess marks a replica as excess and queues its deletion.
func (m *Manager) markReplicaExcess(id dfs.BlockID, sl *replicaSlot) {
	if sl == nil || *sl&slotExcess != 0 {
		return
	}
	*sl |= slotExcess
	m.excess++
	m.queueInvalidation(m.replicas.storageOfReplica(*sl), id, 0, true)
}

// cancelInvalidation clears the excess mark of one replica.
func (m *Manager) cancelInvalidation(id dfs.BlockID, sl *replicaSlot) {
	*sl &^= slotExcess | slotMoved
	m.excess--
	m.queueGroupCheck(id)
}

// requeueDeletion queues a replica's deletion again after the first command did not remove it. A
// standby cancels the deletion instead.
func (m *Manager) requeueDeletion(id dfs.BlockID, sl *replicaSlot) {
	*sl &^= slotSent
	if m.standby.enabled {
		m.cancelInvalidation(id, sl)
		return
	}
	m.queueInvalidation(m.replicas.storageOfReplica(*sl), id, 0, true)
}

// findReplicaPendingDeletion returns DataNode n's replica of a block if its deletion is at the
// given stage, or else nil. The stage is slotExcess (queued) or slotExcess|slotSent (sent).
func (m *Manager) findReplicaPendingDeletion(n *node, id dfs.BlockID, stage replicaSlot) *replicaSlot {
	r := m.replicas.lookupRecord(id)
	for _, s := range n.storages {
		if sl := m.replicas.findReplicaSlot(r, s.num); sl != nil && *sl&(slotExcess|slotSent) == stage {
			return sl
		}
	}
	return nil
}

// applyBalancerDeleteHint completes a balancer move: the target has the replica, so the one on the
// hinted node can be deleted.
//
//	balancer copies A -> B      one of the replicas on A, B, C and D is excess
//	without the hint            the one on the fullest storage goes, perhaps the new one
//	with the hint               the one on A goes, if racks and storage types allow
func (m *Manager) applyBalancerDeleteHint(id dfs.BlockID, hintUUID string) {
	n := m.registry.nodes[hintUUID]
	_, b := m.loadPlannerBlock(id)
	if n == nil || b == nil || m.startup {
		return
	}

	for _, r := range b.Replicas {
		if r.State == planner.Excess { // marked as excess before the balancer's hint arrived
			m.cancelInvalidation(id, m.findReplicaPendingDeletion(m.registry.nodeOf(r.Node), id, slotExcess))
		}
	}

	s, b := m.loadPlannerBlock(id)
	b.DeleteHint = &n.Node
	s.Analyze()
	m.planAndApplyRedundancy(s, b, false)
	if sl := m.findReplicaPendingDeletion(n, id, slotExcess); sl != nil {
		*sl |= slotMoved
	}
}

// maxGroupChecksPerHeartbeat limits how many parity groups and block groups are checked, in one
// heartbeat, to confirm that queued deletions are still safe.
const maxGroupChecksPerHeartbeat = 256

// scheduleQueuedDeletions turns a DataNode's queued deletions into an invalidate command, which the
// caller must send immediately. Deletions that are not safe yet stay queued.
func (m *Manager) scheduleQueuedDeletions(n *node) {
	if n.invalidations.Len() == 0 || m.areRepairsAndDeletionsSuspended() {
		return
	}
	if m.now.Sub(m.startTime) < m.cfg.Repair.DeletionDelay {
		return
	}
	// The DataNode refuses deletions that were decided before its latest full report. A refusal can
	// call for another report, so the two could alternate forever.
	if !n.IsHadoop && slices.ContainsFunc(n.storages, (*storage).owesFullReport) {
		return
	}

	var blocks []dfs.Block
	var known []dfs.BlockID
	limit := m.cfg.Repair.InvalidateLimit
	groups := 0
	for range min(n.invalidations.Len(), 4*limit) {
		if len(blocks) == limit || groups == batchsize.Limit(maxGroupChecksPerHeartbeat) {
			break
		}

		queued := m.popInvalidation(n)
		f, exists := m.src.Block(queued.id)
		if queued.genStamp&knownBlockBit == 0 {
			// A rollback may have brought the deleted block back.
			b := dfs.Block{ID: queued.id, GenStamp: dfs.GenStamp(queued.genStamp)}
			isStale := f.State == protocol.BlockCompleted && f.GenStamp > b.GenStamp
			if !exists || isStale {
				blocks = append(blocks, b)
			}
			continue
		}

		if f.Group != 0 {
			groups++
		}
		if b, ok := m.confirmDeletion(n, queued.id); ok {
			blocks = append(blocks, b)
			known = append(known, b.ID)
		}
	}

	if len(blocks) > 0 {
		op := m.scheduleCommand(n, protocol.Command{Kind: protocol.CmdInvalidate, Blocks: blocks, NewLength: -1})
		op.deletions = known
	}
}

// confirmDeletion checks that DataNode n's replica of an existing block is still safe to delete. If
// so, it marks the deletion as sent and returns the block with the replica's generation stamp.
// Otherwise it cancels or requeues the deletion.
func (m *Manager) confirmDeletion(n *node, id dfs.BlockID) (dfs.Block, bool) {
	sl := m.findReplicaPendingDeletion(n, id, slotExcess)
	if sl == nil {
		return dfs.Block{}, false
	}

	s, b := m.loadPlannerBlock(id)
	// Until the replicas that a block report omitted are removed, the planner counts too many.
	if b == nil || m.sweep.dirtyStorages > 0 {
		m.requeueDeletion(id, sl)
		return dfs.Block{}, false
	}

	volume := &m.replicas.storageOfReplica(*sl).Volume
	r := b.Replicas[slices.IndexFunc(b.Replicas, func(r planner.Replica) bool { return r.Volume == volume })]
	if r.State.IsCorrupt() && m.pending.find(protocol.CmdVerify, n, id) != nil {
		m.requeueDeletion(id, sl) // it may turn out to be healthy
		return dfs.Block{}, false
	}

	safety := s.CheckDeletion(b, r)
	isInContact := func(v *planner.Volume) bool { return !m.cluster.IsOutOfContact(v.Node) }
	if r.State == planner.Excess && s.Tolerance() == 0 && !slices.ContainsFunc(b.LiveVolumes(), isInContact) {
		// Readers are not sent to an excess replica, so choose again instead of waiting.
		safety = planner.Unsafe
	}

	switch safety {
	case planner.Safe:
		*sl |= slotSent
		if r.State.IsCorrupt() {
			return dfs.Block{ID: id, GenStamp: r.GenStamp}, true
		}
		return dfs.Block{ID: id, GenStamp: b.GenStamp}, true
	case planner.Unsafe:
		m.cancelInvalidation(id, sl)
		m.evaluateBlockRedundancy(id)
	case planner.Unverified:
		m.verifyRemainingReplicas(s, b)
		m.requeueDeletion(id, sl)
	case planner.Unconfirmed:
		m.requeueDeletion(id, sl)
	}
	return dfs.Block{}, false
}
