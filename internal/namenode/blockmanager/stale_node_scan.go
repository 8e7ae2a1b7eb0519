package blockmanager

import (
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
)

// staleRescanInterval is how often the blocks at risk on stale DataNodes are recounted.
const staleRescanInterval = 30 * time.Second

// detectStaleNodes checks at most once a second which DataNodes are stale. It starts recounting the
// blocks at risk when that set has changed, or after staleRescanInterval.
func (s *staleScanner) detectStaleNodes(m *Manager, now time.Time) {
	if now.Sub(s.lastCheck) < time.Second {
		return
	}
	s.lastCheck = now
	nodes, hasNewStaleNode := int64(0), false
	for _, n := range m.registry.live {
		isStale := m.cluster.IsStale(&n.Node)
		hasNewStaleNode = hasNewStaleNode || isStale && !n.wasStale
		n.wasStale = isStale
		if n.wasStale {
			nodes += n.LastHeartbeat.UnixNano()
		}
	}
	if hasNewStaleNode {
		m.failOperationsOnStaleNodes(slices.Clone(m.pending.byDeadline)...)
	}
	switch {
	case nodes == 0:
		*s = staleScanner{lastCheck: now}
	case nodes != s.staleSetHash || !s.scanning && now.Sub(s.scanStart) >= staleRescanInterval:
		*s = staleScanner{staleSetHash: nodes, lastCheck: now, scanStart: now, scanning: true, previous: s.countBlocksAtRisk()}
	}
}

// continueScan checks the next batch of blocks for dependence on stale DataNodes, and reports
// whether more remain.
func (s *staleScanner) continueScan(m *Manager, now time.Time) bool {
	if m.startup {
		return false // during startup, replica counts are still incomplete
	}
	s.detectStaleNodes(m, now)
	for budget := sweepBudget; s.scanning && budget > 0; budget-- {
		id, r := m.replicas.nextRecord(&s.cursor)
		if r == nil {
			s.scanning = false
			s.previous = s.current
			s.current = StaleRisk{}
			break
		}
		budget -= s.countBlockIfAtRisk(m, id, r)
	}
	return s.scanning
}

// countBlockIfAtRisk counts and flags a block that would be lost or at risk if the stale DataNodes
// were dead. It returns the extra work done, which is charged to the scan's budget.
func (s *staleScanner) countBlockIfAtRisk(m *Manager, id dfs.BlockID, r *blockRecord) (effort int) {
	r.flags &^= flagAtRisk
	var fresh *node
	hasStale := false
	var buf slotBuffer
	for _, sl := range m.replicas.appendReplicaSlots(buf[:0], r) {
		switch at, state := m.replicas.classifyReplica(sl); {
		case !state.IsReadable():
		case at.node.wasStale:
			hasStale = true
		case fresh != nil && fresh != at.node:
			return 0
		default:
			fresh = at.node
		}
	}
	if !hasStale {
		return 0
	}
	stripe, b := m.loadPlannerBlock(id)
	isUnavailable := func(o *planner.Block) bool {
		return !o.IsReadableFrom(func(v *planner.Volume) bool { return !m.registry.nodeOf(v.Node).wasStale })
	}
	switch {
	case b == nil, fresh != nil && (stripe.Tolerance() > 0 || b.Replication < 2):
		return groupEffort
	case fresh != nil:
		s.current.Last++
	case stripe.CountBlocks(isUnavailable) <= stripe.Tolerance():
		s.current.Degraded++
	case b.Kind != dfs.BlockOfFile:
		return groupEffort
	case stripe.EC != nil && b != stripe.FindBlock(func(o *planner.Block) bool { return o.Readable && isUnavailable(o) }):
		return groupEffort // a block group counts only once
	default:
		s.current.Lost++
	}
	r.flags |= flagAtRisk
	return groupEffort
}
