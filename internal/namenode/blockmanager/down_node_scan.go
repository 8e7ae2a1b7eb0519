package blockmanager

import (
	"cmp"
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
)

// downRescanInterval is how often the blocks at risk on down DataNodes are recounted.
const downRescanInterval = 30 * time.Second

// detectDownNodes checks at most once a second which DataNodes are down. It starts recounting the
// blocks at risk when that set has changed, or after downRescanInterval.
func (s *downScanner) detectDownNodes(m *Manager, now time.Time) {
	if now.Sub(s.lastCheck) < time.Second {
		return
	}
	s.lastCheck = now

	var hash int64
	var down []*node
	staleNodes := 0
	for _, n := range m.registry.live {
		isStale := m.cluster.IsStale(&n.Node)
		if isStale && !n.wasStale {
			m.failOperationsOnStaleNodes(slices.Collect(m.pendingOperationsOf(n))...)
			m.forgetPeerObservations(n)
		}
		n.wasStale = isStale
		if isStale {
			staleNodes++
		}

		n.wasDown = m.cluster.IsDown(&n.Node)
		if n.wasDown {
			hash += n.LastHeartbeat.UnixNano() + int64(n.Admin)
			down = append(down, n)
		}
	}

	isRescanDue := len(s.cursor.storages) == 0 && now.Sub(s.scanStart) >= downRescanInterval
	switch {
	case len(down) == 0:
		*s = downScanner{lastCheck: now}
	case hash != s.downSetHash || isRescanDue:
		*s = downScanner{
			downSetHash: hash,
			lastCheck:   now,
			scanStart:   now,
			previous:    s.countBlocksAtRisk(),
		}
		for _, n := range down {
			s.cursor.storages = append(s.cursor.storages, n.storages...)
		}
	}
	s.staleNodes = staleNodes
}

// continueScan checks the next batch of blocks for dependence on down DataNodes, and reports
// whether more remain.
func (s *downScanner) continueScan(m *Manager, now time.Time) bool {
	if m.startup {
		return false // during startup, replica counts are still incomplete
	}
	s.detectDownNodes(m, now)

	for budget := evaluateBudget; budget > 0 && len(s.cursor.storages) > 0; budget-- {
		id := s.cursor.next()
		if id == 0 {
			s.previous, s.current = s.current, DownRisk{}
			break
		}

		// A block with replicas on several down DataNodes counts with the first of them.
		switch down, others := m.findDownReplica(m.replicas.lookupRecord(id)); {
		case down != s.cursor.storages[0]:
		case others > 1:
			s.current.Reduced++
		default:
			m.countBlockIfAtRisk(&s.current, id, others == 1)
			budget -= groupEffort
		}
	}
	return len(s.cursor.storages) > 0
}

// findDownReplica returns the storage of a block's first readable replica on a DataNode that is
// down, or nil. others counts the remaining DataNodes that have one, up to 2. A DataNode that is
// expected to stop matters only if there are none.
func (m *Manager) findDownReplica(r *blockRecord) (down *storage, others int) {
	var first *node
	var outOfService *storage
	var buf slotBuffer
	for _, slot := range m.replicas.appendReplicaSlots(buf[:0], r) {
		switch s, state := m.replicas.classifyReplica(slot); {
		case !state.IsReadable():
		case s.node.wasDown && s.node.isExpectedToStop():
			outOfService = cmp.Or(outOfService, s)
		case s.node.wasDown:
			down = cmp.Or(down, s)
		case first == nil:
			first, others = s.node, 1
		case first != s.node:
			others = 2
		}
	}

	if others == 0 {
		return cmp.Or(down, outOfService), 0
	}
	return down, others
}

// isExpectedToStop reports whether an administrator has taken n out of service.
func (n *node) isExpectedToStop() bool {
	return n.Admin == dfs.AdminDecommissioned || n.Admin == dfs.AdminInMaintenance
}

// isAtRisk reports whether a block would be lost or at risk if the down DataNodes were dead.
func (m *Manager) isAtRisk(id dfs.BlockID, r *blockRecord) bool {
	var risk DownRisk
	if down, others := m.findDownReplica(r); down != nil && others <= 1 {
		m.countBlockIfAtRisk(&risk, id, others == 1)
	}
	return risk != DownRisk{}
}

// countBlockIfAtRisk adds to risk a block for which findDownReplica has found a replica.
func (m *Manager) countBlockIfAtRisk(risk *DownRisk, id dfs.BlockID, hasOther bool) {
	stripe, block := m.loadPlannerBlock(id)
	isUnavailable := func(other *planner.Block) bool {
		return !other.IsReadableFrom(func(v *planner.Volume) bool {
			return !m.registry.nodeOf(v.Node).wasDown
		})
	}
	isBecomingUnavailable := func(other *planner.Block) bool { return other.Readable && isUnavailable(other) }

	switch {
	case block == nil:
	case hasOther:
		if stripe.RequiredReplicas(block) > 1 && (stripe.Tolerance() == 0 || stripe.Unprotected) {
			risk.Last++
		}
	case stripe.CountBlocks(isUnavailable) <= stripe.Tolerance():
		risk.Degraded++

		// A group that cannot lose another block counts once, at its first block on a down DataNode.
		isCritical := stripe.CountBlocks(isUnavailable) == stripe.Tolerance()
		switch {
		case !isCritical || block != stripe.FindBlock(isBecomingUnavailable):
		case stripe.EC != nil:
			risk.CriticalBlockGroups++
		default:
			risk.CriticalParityGroups++
		}
	case block.Kind != protocol.BlockOfFile:
	case stripe.EC != nil && block != stripe.FindBlock(isBecomingUnavailable):
		// A block group counts only once.
	default:
		risk.Lost++
	}
}
