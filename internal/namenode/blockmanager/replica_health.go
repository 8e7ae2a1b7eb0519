package blockmanager

import (
	"math"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
)

// AppendReplicaHealth appends the state of each replica that live DataNodes hold of a block,
// including corrupt and excess ones. For a block group it covers all internal blocks. A replica
// under construction also counts as corrupt if it is shorter than the edit log says.
func (m *Manager) AppendReplicaHealth(dst []protocol.ReplicaHealth, id dfs.BlockID) []protocol.ReplicaHealth {
	m.mu.RLock()
	defer m.mu.RUnlock()

	var blockBuf singleBlockBuffer
	for _, block := range m.src.expandToInternalBlocks(blockBuf[:0], dfs.Block{ID: id}) {
		if open := m.open[block.ID]; open != nil && !open.complete {
			dst = m.appendOpenReplicaHealth(dst, open, math.MaxInt64)
			continue
		}

		var buf slotBuffer
		for _, slot := range m.replicas.appendReplicaSlots(buf[:0], m.replicas.lookupRecord(block.ID)) {
			s, state := m.replicas.classifyReplica(slot)
			if state != planner.Gone && state != planner.Offline {
				dst = append(dst, protocol.ReplicaHealth{
					ReplicaLoc: s.location(),
					Condition:  m.replicaCondition(state, s),
					NodeDown:   m.cluster.IsDown(s.Node),
					Index:      block.ID.Index(),
				})
			}
		}
	}
	return dst
}

// ListShortenedReplicas is like AppendReplicaHealth for a replicated block under construction, of
// which only length bytes have survived a crash.
func (m *Manager) ListShortenedReplicas(id dfs.BlockID, length int64) []protocol.ReplicaHealth {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if o := m.open[id]; o != nil {
		return m.appendOpenReplicaHealth(nil, o, length)
	}
	return nil
}

// appendOpenReplicaHealth is AppendReplicaHealth for an incomplete replicated or internal block.
func (m *Manager) appendOpenReplicaHealth(
	dst []protocol.ReplicaHealth, open *openBlock, maxLength int64,
) []protocol.ReplicaHealth {
	meta, _ := m.src.Block(open.id)
	for _, replica := range m.upToDateOpenReplicas(open) {
		s := replica.storage
		isOutdated := replica.fallback && !replica.target && replica.genStamp < meta.GenStamp
		if replica.missing || !s.node.Alive || isOutdated {
			continue
		}

		condition := m.replicaCondition(planner.Live, s)
		isShort := replica.maxLength() < min(meta.Length, maxLength)
		isFinalizedTarget := replica.target && replica.state == dfs.ReplicaFinalized
		if replica.corrupt || (isShort && !isFinalizedTarget) {
			condition = protocol.ReplicaCorrupt
		}

		dst = append(dst, protocol.ReplicaHealth{
			ReplicaLoc: s.location(),
			Condition:  condition,
			NodeDown:   m.cluster.IsDown(s.Node),
			Index:      open.id.Index(),
		})
	}
	return dst
}

// replicaCondition returns the most serious reason why a replica is not live,
// or protocol.ReplicaLive.
func (m *Manager) replicaCondition(state planner.State, s *storage) protocol.ReplicaCondition {
	n := s.node
	switch {
	case state.IsCorrupt():
		return protocol.ReplicaCorrupt
	case n.Admin == dfs.AdminDecommissioned:
		return protocol.ReplicaDecommissioned
	case n.Admin == dfs.AdminDecommissioning:
		return protocol.ReplicaDecommissioning
	case n.Admin == dfs.AdminInMaintenance:
		return protocol.ReplicaInMaintenance
	case n.Admin == dfs.AdminEnteringMaintenance:
		return protocol.ReplicaEnteringMaintenance
	case state == planner.Excess, state == planner.Deleting:
		return protocol.ReplicaExcess
	case m.cluster.IsStale(&n.Node):
		return protocol.ReplicaStaleNode
	case !s.FullyReported:
		return protocol.ReplicaStaleContent
	}
	return protocol.ReplicaLive
}

// RackCount returns the number of racks that have a DataNode in service.
func (m *Manager) RackCount() int {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return len(m.cluster.Racks)
}

// FindCriticalRack returns a rack whose loss the given parity group or block group would not
// survive, and reports whether a better placement is possible. It returns "" if there is no such
// rack, or if the cluster has only one.
func (m *Manager) FindCriticalRack(group dfs.BlockID) (rack string, avoidable bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if len(m.cluster.Racks) < 2 {
		return "", false
	}

	stripe := m.loadGroupAsStripe(group)
	if stripe == nil {
		return "", false
	}
	rack = stripe.FindCriticalRack()
	return rack, rack != "" && stripe.HasEnoughRacks()
}
