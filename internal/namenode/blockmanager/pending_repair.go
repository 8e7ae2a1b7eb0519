package blockmanager

import (
	"slices"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
)

// A low-redundancy block cycles through these steps until it has enough replicas:
//
//	evaluateBlockRedundancy --> priority queue --> repair round --> command sent --> the target reports
//	   ^                                                                          |
//	   +-- also if the transfer fails, times out, or one of its DataNodes dies ---+
//
// A round schedules a limited number of transfers, highest priority first, and the next round
// starts after Repair.Interval. The queues are scanned in batches, so that heartbeats are not
// delayed.

// repairRound is one scan of the low-redundancy queues, highest priority first. It ends when it has
// scheduled its quota of blocks or reached the last queue.
type repairRound struct {
	active bool
	level  int
	left   int // entries left to examine in the current low-redundancy queue
	work   int // remaining quota of blocks to schedule
}

// entriesToScanPerRound returns how many entries of one low-redundancy queue a repair round may
// examine. The limit keeps a large number of unrepairable blocks from slowing the round.
func (q *lowRedundancyQueues) entriesToScanPerRound(level, work int) int {
	return min(q.levels[level].Len(), max(1000, 20*work))
}

// continueRepairRound schedules repairs for at most budget entries of the low-redundancy queues,
// and reports whether the round has more to examine.
func (m *Manager) continueRepairRound(budget int) bool {
	w := &m.round
	for w.active && budget > 0 {
		if w.left == 0 {
			w.level++
			if w.level >= planner.PriorityMissing {
				w.active = false
				break
			}
			w.left = m.queues.entriesToScanPerRound(w.level, w.work)
			continue
		}
		w.left--
		budget--
		id := m.queues.levels[w.level].Pop()
		r := m.replicas.lookupRecord(id)
		if r == nil {
			continue
		}
		r.flags &^= flagQueued << w.level
		if r.repairPriority() != w.level {
			m.replicas.freeRecordIfEmpty(id, r)
			continue
		}
		s, b := m.loadPlannerBlock(id)
		if b != nil && !m.isBackingOff(id) && len(m.planAndApplyRedundancy(s, b, true).Targets) > 0 {
			w.work--
			if w.work <= 0 {
				w.active = false
			}
		}
		m.evaluateBlockRedundancy(id) // put the block back in its queue if it still needs repair
	}
	return w.active
}

// markRepairTargetDone records that a repair's target DataNode has reported the replica. If the
// repair was a move, it returns the source DataNode, whose replica should now be deleted.
func (m *Manager) markRepairTargetDone(id dfs.BlockID, r *blockRecord, s *storage) (deleteFrom *node) {
	if r.flags&flagRepair == 0 {
		return nil
	}
	p := m.repairs[id]
	p.targets = slices.DeleteFunc(p.targets, func(t *storage) bool {
		if t != s && t.node == s.node {
			t.decScheduledBlocks() // the DataNode used a different storage from the reserved one
		}
		if t.node == s.node {
			m.recordRepairSuccess(p, s.node)
		}
		return t.node == s.node
	})
	if len(p.targets) == 0 {
		switch p.kind {
		case dfs.CmdReconstruct:
			m.grouped.healthCountersForBlock(r).reconstructed++
		case dfs.CmdMove:
			m.mover.moved++
		default:
			m.copied++
		}
		m.removePendingOperation(p)
		return p.deleteFrom
	}
	return nil
}

// processTransferFailure handles a DataNode's report that it could not copy a replica to a volume.
// The block is rescheduled immediately instead of after the five-minute timeout.
func (m *Manager) processTransferFailure(source *node, id dfs.BlockID, volume string) {
	p := m.repairs[id]
	if p == nil || p.node != source {
		return
	}
	hasFailed := func(t *storage) bool { return t.Report.UUID == volume }
	if i := slices.IndexFunc(p.targets, hasFailed); i >= 0 {
		m.recordRepairFailure(p, p.targets[i:i+1])
		m.removeRepairTargets(p, hasFailed)
	}
}

// removeRepairTargets removes the failed targets from a repair, which fails if none is left.
func (m *Manager) removeRepairTargets(op *operation, hasFailed func(*storage) bool) {
	before := len(op.targets)
	op.targets = slices.DeleteFunc(op.targets, func(s *storage) bool {
		if hasFailed(s) {
			s.decScheduledBlocks()
		}
		return hasFailed(s)
	})
	switch len(op.targets) {
	case before:
	case 0:
		m.failPendingOperation(op)
	default:
		m.evaluateBlockRedundancy(op.block)
	}
}

// startRepair schedules a transfer, move or reconstruction on a DataNode.
//
// It reserves space on the targets, because heartbeats report the used space too late to keep one
// round's transfers from overfilling a storage.
func (m *Manager) startRepair(n *planner.Node, targets []*planner.Volume, c dfs.Command) *operation {
	var storages []*storage
	for _, v := range targets {
		s := m.registry.storageOf(v)
		s.incScheduledBlocks()
		storages = append(storages, s)
	}
	c.Targets = storagesToTargets(storages)
	op := m.scheduleCommand(m.registry.nodeOf(n), c)
	op.targets = storages
	m.repairs[op.block] = op
	m.replicas.lookupRecord(op.block).flags |= flagRepair
	n.Transfers++
	return op
}

// cancelRepair ends the queued or running repair of a block that was deleted or reopened.
func (m *Manager) cancelRepair(id dfs.BlockID, r *blockRecord) {
	if r.flags&flagRepair != 0 {
		m.removePendingOperation(m.repairs[id])
	}
	m.queues.setPriority(id, r, planner.PriorityNone, false)
	m.queues.setWaitReason(r, planner.NotWaiting)
}

// withdrawNeedlessReconstructions cancels n's unsent reconstructions of blocks that have returned.
// They would not read the returned replica, and so have one block fewer to validate their result.
func (m *Manager) withdrawNeedlessReconstructions(n *node) {
	for _, c := range slices.Clone(n.commands) {
		id := c.Block.ID
		if op := m.repairs[id]; c.Kind == dfs.CmdReconstruct && op != nil && op.id == c.ID &&
			len(m.filterResponsiveStorages(storagesWithHealthyReplica(&m.replicas, id))) > 0 {
			delete(m.grouped.inPlace, id)
			m.removePendingOperation(op)
			m.evaluateBlockRedundancy(id)
		}
	}
}

// dropLostRepairTargets removes the targets on failed storages and dead DataNodes from all repairs.
func (m *Manager) dropLostRepairTargets() {
	for _, op := range m.repairs {
		m.removeRepairTargets(op, func(s *storage) bool { return s.Lost || !s.node.Alive })
	}
}
