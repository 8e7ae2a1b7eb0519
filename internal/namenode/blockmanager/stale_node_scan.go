package blockmanager

import (
	"cmp"
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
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
	var hash int64
	var stale []*node
	for _, n := range m.registry.live {
		isStale := m.cluster.IsStale(&n.Node)
		if isStale && !n.wasStale {
			m.failOperationsOnStaleNodes(slices.Collect(m.pendingOperationsOf(n))...)
			m.forgetPeerObservations(n)
		}
		if n.wasStale = isStale; isStale {
			hash += n.LastHeartbeat.UnixNano()
			stale = append(stale, n)
		}
	}
	switch {
	case len(stale) == 0:
		*s = staleScanner{lastCheck: now}
	case hash != s.staleSetHash || len(s.cursor.storages) == 0 && now.Sub(s.scanStart) >= staleRescanInterval:
		*s = staleScanner{staleSetHash: hash, staleNodes: len(stale), lastCheck: now, scanStart: now, previous: s.countBlocksAtRisk()}
		for _, n := range stale {
			s.cursor.storages = append(s.cursor.storages, n.storages...)
		}
	}
}

// continueScan checks the next batch of blocks for dependence on stale DataNodes, and reports
// whether more remain.
func (s *staleScanner) continueScan(m *Manager, now time.Time) bool {
	if m.startup {
		return false // during startup, replica counts are still incomplete
	}
	s.detectStaleNodes(m, now)
	for budget := evaluateBudget; budget > 0 && len(s.cursor.storages) > 0; budget-- {
		id := s.cursor.next()
		if id == 0 {
			s.previous, s.current = s.current, StaleRisk{}
			break
		}
		// A block with replicas on several stale DataNodes counts with the first of them.
		if stale, fresh := m.findStaleReplica(m.replicas.lookupRecord(id)); stale == s.cursor.storages[0] {
			m.countBlockIfAtRisk(&s.current, id, fresh)
			budget -= groupEffort
		}
	}
	return len(s.cursor.storages) > 0
}

// findStaleReplica returns the storage of a block's first readable replica on a stale DataNode, and
// whether another DataNode has one too. It returns nil if there is none, or if two others have one.
func (m *Manager) findStaleReplica(r *blockRecord) (stale *storage, hasFresh bool) {
	var fresh *node
	var buf slotBuffer
	for _, sl := range m.replicas.appendReplicaSlots(buf[:0], r) {
		switch at, state := m.replicas.classifyReplica(sl); {
		case !state.IsReadable():
		case at.node.wasStale:
			stale = cmp.Or(stale, at)
		case fresh != nil && fresh != at.node:
			return nil, true
		default:
			fresh = at.node
		}
	}
	return stale, fresh != nil
}

// isAtRisk reports whether a block would be lost or at risk if the stale DataNodes were dead.
func (m *Manager) isAtRisk(id dfs.BlockID, r *blockRecord) bool {
	var risk StaleRisk
	if stale, hasFresh := m.findStaleReplica(r); stale != nil {
		m.countBlockIfAtRisk(&risk, id, hasFresh)
	}
	return risk != StaleRisk{}
}

// countBlockIfAtRisk adds to risk a block for which findStaleReplica has found a replica.
func (m *Manager) countBlockIfAtRisk(risk *StaleRisk, id dfs.BlockID, hasFresh bool) {
	stripe, b := m.loadPlannerBlock(id)
	isUnavailable := func(o *planner.Block) bool {
		return !o.IsReadableFrom(func(v *planner.Volume) bool { return !m.registry.nodeOf(v.Node).wasStale })
	}
	switch {
	case b == nil:
	case hasFresh:
		if stripe.RequiredReplicas(b) > 1 && (stripe.Tolerance() == 0 || stripe.Unprotected) {
			risk.Last++
		}
	case stripe.CountBlocks(isUnavailable) <= stripe.Tolerance():
		risk.Degraded++
	case b.Kind != protocol.BlockOfFile:
	case stripe.EC != nil && b != stripe.FindBlock(func(o *planner.Block) bool { return o.Readable && isUnavailable(o) }):
		// A block group counts only once.
	default:
		risk.Lost++
	}
}
