package blockmanager

import (
	"time"
)

// The work limits of one Tick, which keep it well under a millisecond, because readers and
// heartbeats wait for the same lock. The NameNode calls Tick again immediately while work remains.
const (
	evaluateBudget   = 512 // blocks that one Tick evaluates in each kind of scan
	repairBudget     = 128 // repair queue entries that one Tick examines
	groupCheckBudget = 48  // parity groups and block groups that one Tick evaluates
	expireBudget     = 256 // overdue operations that one Tick ends
	// Cost of evaluating a parity or block group, in replicated blocks.
	groupEffort  = 8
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
	if !m.areRepairsAndDeletionsSuspended() {
		m.scanLeavingNodesIfDue(now)
	}

	more = m.continueScans() || more
	more = m.standby.recheckDeferredReports(expireBudget) || more
	more = m.groups.Tick() || more
	more = m.runQueuedGroupChecks(groupCheckBudget) || more
	more = m.downScan.continueScan(m, now) || more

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

	m.continueSlowSweep(now)
	if !m.round.active && !now.Before(m.nextRound) && m.cfg.Repair.MaxStreams >= 0 {
		m.nextRound = now.Add(m.cfg.Repair.Interval)
		m.cluster.MaxLoad = m.busyThreshold()
		m.expireRepairFailures()
		m.startRepairRound()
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
	if pause := now.Sub(m.lastTick) - m.cfg.maxPause(); !m.lastTick.IsZero() && pause > 0 {
		for _, n := range m.registry.live {
			n.silentSince = n.silentSince.Add(pause)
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
	// Iterate backwards, because the last live DataNode takes the place of a removed one.
	for i := len(m.registry.live) - 1; i >= 0; i-- {
		if n := m.registry.live[i]; now.Sub(n.silentSince) > limit {
			m.expired++
			m.markDataNodeDead(n)
		} else if n.silentSince.Before(m.registry.oldestHeartbeat) {
			m.registry.oldestHeartbeat = n.silentSince
		}
	}
}
