package blockmanager

import (
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
)

// The work limits of one Tick, which keep it well under a millisecond, because readers and
// heartbeats wait for the same lock. The NameNode calls Tick again immediately while work remains.
const (
	sweepBudget      = 16384 // block records that one Tick scans for lost replicas
	evaluateBudget   = 1024  // blocks whose redundancy one Tick evaluates
	repairBudget     = 128   // repair queue entries that one Tick examines
	groupCheckBudget = 48    // parity groups and block groups that one Tick evaluates
	expireBudget     = 256   // overdue operations that one Tick ends
	// Cost of checking a parity or block group, in scanned blocks.
	groupEffort  = 64
	rollInterval = 10 * time.Minute // how often unused space reservations on storages are expired
)

// Tick does one batch of periodic work: it declares DataNodes dead, schedules repairs and removes
// lost replicas. If it returns true, the caller should release its locks and call Tick again.
func (m *Manager) Tick(now time.Time) (more bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advanceClock(now)
	m.expireDeadDataNodes(now)
	m.releaseLongerReplicas()
	more = m.expirePendingOperations(expireBudget)
	more = m.scanNextBlockBatch() || more
	more = m.standby.recheckDeferredReports(expireBudget) || more
	more = m.groups.Tick() || more
	more = m.runQueuedGroupChecks(groupCheckBudget) || more
	more = m.staleScan.continueScan(m, now) || more
	if m.nextRoll.IsZero() || !now.Before(m.nextRoll) {
		m.nextRoll = now.Add(rollInterval)
		for _, n := range m.registry.nodes {
			for _, s := range n.storages {
				s.Scheduled = [2]int64{0, s.Scheduled[0]}
			}
		}
	}
	if m.areRepairsAndDeletionsSuspended() {
		return more
	}
	m.startDecommissionScanIfDue(now)
	if !m.round.active && !now.Before(m.nextRound) && m.cfg.Repair.MaxStreams >= 0 {
		m.nextRound = now.Add(m.cfg.Repair.Interval)
		m.cluster.MaxLoad = m.busyThreshold()
		m.expireRepairFailures()
		m.round = repairRound{active: true, work: len(m.registry.live) * m.cfg.Repair.WorkMultiplier}
		m.round.left = m.queues.entriesToScanPerRound(0, m.round.work)
	}
	if !now.Before(m.mover.nextRun) {
		m.mover.nextRun = now.Add(min(time.Second, m.cfg.Repair.Interval))
		m.mover.scheduleMoves(now)
	}
	return m.continueRepairRound(repairBudget) || more
}

// expireDeadDataNodes declares DataNodes dead whose heartbeats have expired. Time in which the
// NameNode itself was paused does not count.
func (m *Manager) expireDeadDataNodes(now time.Time) {
	if gap := now.Sub(m.lastTick); !m.lastTick.IsZero() && gap > m.cfg.Liveness.MaxPause {
		for _, n := range m.registry.live {
			n.silentSince = n.silentSince.Add(gap)
			if n.silentSince.After(now) {
				n.silentSince = now
			}
		}
	}
	m.lastTick = now
	// Skip the scan of all DataNodes if none can have expired; Tick runs very often.
	limit := m.cfg.heartbeatExpiry()
	if now.Sub(m.registry.oldestHeartbeat) <= limit {
		return
	}
	m.registry.oldestHeartbeat = now
	for i := len(m.registry.live) - 1; i >= 0; i-- {
		if n := m.registry.live[i]; now.Sub(n.silentSince) > limit {
			m.expired++
			m.markDataNodeDead(n)
		} else if n.silentSince.Before(m.registry.oldestHeartbeat) {
			m.registry.oldestHeartbeat = n.silentSince
		}
	}
}

// startDecommissionScanIfDue periodically re-evaluates all blocks while a node is leaving service.
func (m *Manager) startDecommissionScanIfDue(now time.Time) {
	if now.Before(m.nextDecommissionCheck) || m.sweep.evaluateEnd > 0 {
		return
	}
	m.nextDecommissionCheck = now.Add(m.cfg.Repair.DecommissionInterval)
	for _, n := range m.registry.live {
		if n.Admin == dfs.AdminDecommissioning || n.Admin == dfs.AdminEnteringMaintenance {
			m.startRedundancyScan()
			return
		}
	}
}

func (m *Manager) startRedundancyScan() {
	m.sweep.pass++
	m.sweep.cursor, m.sweep.evaluateEnd = 0, uint64(m.src.LastBlock())+1
	unsettled := m.cluster.CountNodes(func(n *planner.Node) bool { return n.Unsettled }) > 0
	for _, n := range m.registry.nodes {
		n.decommission.underReplicated = 0
		if unsettled { // this scan may count replicas that the previous leader has deleted
			n.decommission.pass = m.sweep.pass + 1
		}
	}
	if m.src.LastBlock() < dfs.FirstBlockID { // no block was ever allocated
		m.finishRedundancyScan()
	}
}

// scanNextBlockBatch removes the replicas that are on lost storages or that a full block report
// omitted. During a redundancy scan it also evaluates the blocks. It reports whether more remain.
func (m *Manager) scanNextBlockBatch() bool {
	evaluating := m.sweep.evaluateEnd > 0 && !m.startup
	budget := sweepBudget
	for (evaluating || m.sweep.dirtyStorages > 0) && budget > 0 {
		budget--
		id := m.advanceSweep(evaluating)
		if evaluating && (id == 0 || m.sweep.cursor > m.sweep.evaluateEnd) {
			evaluating = false
			m.finishRedundancyScan()
		}
		if id == 0 {
			m.sweep.cursor = 0
			continue
		}
		changed := m.removeLostAndUnreportedReplicas(id)
		if r := m.replicas.lookupRecord(id); (evaluating || changed) && r != nil && r.flags&flagGroup != 0 {
			budget -= groupEffort
		}
		if evaluating {
			budget -= sweepBudget/evaluateBudget - 1
			m.evaluateRedundancyAndDecommission(id)
		} else if changed {
			budget -= sweepBudget/evaluateBudget - 1
			m.evaluateBlockRedundancy(id)
			m.replicas.freeBlockRecordIfEmpty(id)
		}
	}
	return evaluating || m.sweep.dirtyStorages > 0
}

// advanceSweep returns the next block that has a record, or 0 at the end. With includeUnreported,
// it also returns the blocks that only the namespace knows.
func (m *Manager) advanceSweep(includeUnreported bool) dfs.BlockID {
	from := dfs.BlockID(m.sweep.cursor)
	id, r := m.replicas.nextRecord(&m.sweep.cursor)
	if !includeUnreported || r != nil && id.SequenceNumber() == from {
		return id
	}
	next := m.src.NextBlockInUse(from)
	if next == 0 || r != nil && next >= id.SequenceNumber() {
		return id
	}
	m.sweep.cursor = uint64(next) + 1
	return m.src.addStripedBitIfInternalBlock(next)
}

// removeLostAndUnreportedReplicas removes a block's lost and unreported replicas and reports
// whether there were any.
func (m *Manager) removeLostAndUnreportedReplicas(id dfs.BlockID) (changed bool) {
	r := m.replicas.lookupRecord(id)
	if r == nil || m.sweep.dirtyStorages == 0 {
		return false
	}
	var buf slotBuffer
	for _, c := range m.replicas.appendReplicaSlots(buf[:0], r) {
		s := m.replicas.storageOfReplica(c)
		if s.Lost || s.fullReport.sweeping && c&slotEpoch != s.fullReport.epoch {
			m.removeReplica(id, r, m.replicas.findReplicaSlot(r, c&slotStorage))
			changed = true
		}
	}
	return changed
}

// evaluateRedundancyAndDecommission checks a block's redundancy. If it is too low, the DataNodes
// that hold the block cannot finish decommissioning yet.
func (m *Manager) evaluateRedundancyAndDecommission(id dfs.BlockID) {
	m.evaluateBlockRedundancy(id)
	r := m.replicas.lookupRecord(id)
	if r == nil {
		return
	}
	if level := r.repairPriority(); level != planner.PriorityNone && level != planner.PriorityMisreplicated || r.flags&flagRepair != 0 {
		m.recordBlockDelayingDecommission(id)
	}
	m.replicas.freeRecordIfEmpty(id, r)
}

// recordBlockDelayingDecommission counts an under-replicated block against each DataNode that holds
// or is receiving it, so that none of them finishes decommissioning yet. A DataNode that is
// entering maintenance is not held up if the block has MaintenanceMin live replicas elsewhere.
func (m *Manager) recordBlockDelayingDecommission(id dfs.BlockID) {
	s, b := m.loadPlannerBlock(id)
	if b == nil {
		return
	}
	enough := s.Tolerance() == 0 && b.Count(planner.Live) >= min(b.Replication, m.cfg.MaintenanceMin)
	for _, r := range b.Replicas {
		if r.State == planner.Pending || r.State.IsReadable() && !(enough && r.State == planner.Maintenance) {
			m.registry.nodeOf(r.Node).decommission.underReplicated++
		}
	}
}

// finishRedundancyScan completes the decommissioning or maintenance entry of the nodes that no
// block depends on any more.
func (m *Manager) finishRedundancyScan() {
	m.sweep.evaluateEnd = 0
	if m.startup {
		return
	}
	hasOpenBlock := map[*node]bool{}
	for _, o := range m.open {
		for _, p := range o.replicas {
			hasOpenBlock[p.storage.node] = true
		}
	}
	for _, n := range m.registry.nodes {
		if n.Alive && n.Reporting || m.standby.hasDeferredReports(n) {
			continue // its blocks are not known yet
		}
		if n.decommission.pass > m.sweep.pass || n.decommission.underReplicated > 0 || hasOpenBlock[n] {
			continue
		}
		switch n.Admin {
		case dfs.AdminDecommissioning:
			n.Admin = dfs.AdminDecommissioned
		case dfs.AdminEnteringMaintenance:
			n.Admin = dfs.AdminInMaintenance
		default:
			continue
		}
		m.refreshDatanodeInfo(n)
	}
}
