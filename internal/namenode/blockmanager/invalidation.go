package blockmanager

import (
	"slices"
	"time"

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

	queued := invalidation{id: id, genStamp: uint64(genStamp) &^ knownBlockBit}
	if known {
		queued.genStamp |= knownBlockBit
	}
	s.node.invalidations.Push(queued)
	m.countQueuedInvalidation(id, 1)
}

// popInvalidation dequeues the oldest of a DataNode's pending deletions.
func (m *Manager) popInvalidation(n *node) invalidation {
	queued := n.invalidations.Pop()
	n.deletionAges.dropOldest()
	m.countQueuedInvalidation(queued.id, -1)
	return queued
}

func (m *Manager) countQueuedInvalidation(id dfs.BlockID, delta int64) {
	m.removals += delta
	if id.IsStriped() {
		m.internalRemovals += delta
	}
}

// markReplicaExcess marks a replica as excess and queues its deletion.
func (m *Manager) markReplicaExcess(id dfs.BlockID, slot *replicaSlot) {
	if slot == nil || *slot&slotExcess != 0 {
		return
	}
	*slot |= slotExcess
	m.excess++
	m.queueInvalidation(m.replicas.storageOfReplica(*slot), id, 0, true)
}

// cancelInvalidation clears the excess mark of one replica.
func (m *Manager) cancelInvalidation(id dfs.BlockID, slot *replicaSlot) {
	*slot &^= slotExcess | slotMoved
	m.excess--
	m.queueGroupCheck(id)
}

// requeueDeletion queues a replica's deletion again after the first command did not remove it. A
// standby cancels the deletion instead.
func (m *Manager) requeueDeletion(id dfs.BlockID, slot *replicaSlot) {
	*slot &^= slotSent
	if m.standby.enabled {
		m.cancelInvalidation(id, slot)
		return
	}
	m.queueInvalidation(m.replicas.storageOfReplica(*slot), id, 0, true)
}

// findReplicaPendingDeletion returns DataNode n's replica of a block if its deletion is at the
// given stage, or else nil. The stage is slotExcess (queued) or slotExcess|slotSent (sent).
func (m *Manager) findReplicaPendingDeletion(n *node, id dfs.BlockID, stage replicaSlot) *replicaSlot {
	r := m.replicas.lookupRecord(id)
	for _, s := range n.storages {
		if slot := m.replicas.findReplicaSlot(r, s.num); slot != nil && *slot&(slotExcess|slotSent) == stage {
			return slot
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
	_, block := m.loadPlannerBlock(id)
	if n == nil || block == nil || m.startup {
		return
	}

	for _, replica := range block.Replicas {
		if replica.State == planner.Excess { // marked as excess before the balancer's hint arrived
			slot := m.findReplicaPendingDeletion(m.registry.nodeOf(replica.Node), id, slotExcess)
			m.cancelInvalidation(id, slot)
		}
	}

	stripe, block := m.loadPlannerBlock(id)
	block.DeleteHint = &n.Node
	stripe.Analyze()
	m.planAndApplyRedundancy(stripe, block, false)
	if slot := m.findReplicaPendingDeletion(n, id, slotExcess); slot != nil {
		*slot |= slotMoved
	}
}

// deletionAges tracks which of a DataNode's queued deletions have waited for Heartbeat.DeletionHold,
// without a time for each. It divides the queue, from the oldest to the newest:
//
//	| ripe | ripening, until ripeAt | queued since that wait began |
type deletionAges struct {
	ripe, ripening int
	ripeAt         time.Time
}

// advance ends the current wait if it is over, and begins one for the rest of the queue.
func (a *deletionAges) advance(now time.Time, queued int, hold time.Duration) {
	switch {
	case hold == 0:
		*a = deletionAges{ripe: queued}
	case a.ripening == 0 || !now.Before(a.ripeAt):
		a.ripe += a.ripening
		a.ripening, a.ripeAt = queued-a.ripe, now.Add(hold)
	}
}

func (a *deletionAges) dropOldest() {
	if a.ripe > 0 {
		a.ripe--
	} else if a.ripening > 0 {
		a.ripening--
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
	groupChecks := 0
	for range min(n.invalidations.Len(), 4*limit) {
		if len(blocks) == limit || groupChecks == batchsize.Limit(maxGroupChecksPerHeartbeat) {
			break
		}

		isOfDeletedBlock := n.invalidations.Peek().genStamp&knownBlockBit == 0
		if isOfDeletedBlock && n.deletionAges.ripe == 0 {
			break
		}

		queued := m.popInvalidation(n)
		meta, exists := m.src.Block(queued.id)
		if queued.genStamp&knownBlockBit == 0 {
			// A rollback may have brought the deleted block back.
			b := dfs.Block{ID: queued.id, GenStamp: dfs.GenStamp(queued.genStamp)}
			isStale := meta.State == protocol.BlockCompleted && meta.GenStamp > b.GenStamp
			if !exists || isStale {
				blocks = append(blocks, b)
			}
			continue
		}

		if meta.Group != 0 {
			groupChecks++
		}
		if b, ok := m.confirmDeletion(n, queued.id); ok {
			blocks = append(blocks, b)
			known = append(known, b.ID)
		}
	}

	if len(blocks) > 0 {
		cmd := protocol.Command{Kind: protocol.CmdInvalidate, Blocks: blocks, NewLength: -1}
		op := m.scheduleCommand(n, cmd)
		op.deletions = known
	}
}

// confirmDeletion checks that DataNode n's replica of an existing block is still safe to delete. If
// so, it marks the deletion as sent and returns the block with the replica's generation stamp.
// Otherwise it cancels or requeues the deletion.
func (m *Manager) confirmDeletion(n *node, id dfs.BlockID) (dfs.Block, bool) {
	slot := m.findReplicaPendingDeletion(n, id, slotExcess)
	if slot == nil {
		return dfs.Block{}, false
	}

	stripe, block := m.loadPlannerBlock(id)
	// Until the replicas that a block report omitted are removed, the planner counts too many.
	if block == nil || m.sweep.dirtyStorages > 0 {
		m.requeueDeletion(id, slot)
		return dfs.Block{}, false
	}

	volume := &m.replicas.storageOfReplica(*slot).Volume
	i := slices.IndexFunc(block.Replicas, func(r planner.Replica) bool { return r.Volume == volume })
	replica := block.Replicas[i]
	if replica.State.IsCorrupt() && m.pending.find(protocol.CmdVerify, n, id) != nil {
		m.requeueDeletion(id, slot) // it may turn out to be healthy
		return dfs.Block{}, false
	}

	safety := stripe.CheckDeletion(block, replica)
	isInContact := func(v *planner.Volume) bool { return !m.cluster.IsOutOfContact(v.Node) }
	isReplicatedExcess := replica.State == planner.Excess && stripe.Tolerance() == 0
	if isReplicatedExcess && !slices.ContainsFunc(block.LiveVolumes(), isInContact) {
		// Readers are not sent to an excess replica, so choose again instead of waiting.
		safety = planner.Unsafe
	}

	switch safety {
	case planner.Safe:
		*slot |= slotSent
		if replica.State.IsCorrupt() {
			return dfs.Block{ID: id, GenStamp: replica.GenStamp}, true
		}
		return dfs.Block{ID: id, GenStamp: block.GenStamp}, true
	case planner.Unsafe:
		m.cancelInvalidation(id, slot)
		m.evaluateBlockRedundancy(id)
	case planner.Unverified:
		m.verifyRemainingReplicas(stripe, block)
		m.requeueDeletion(id, slot)
	case planner.Unconfirmed:
		m.requeueDeletion(id, slot)
	}
	return dfs.Block{}, false
}
