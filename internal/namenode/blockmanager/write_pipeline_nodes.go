package blockmanager

import (
	"slices"

	"redoubt/dfs"
)

// IsNodeInPipeline reports whether a DataNode was assigned to a block's write pipeline. It returns
// true for every DataNode if a restart or failover has made the pipeline unknown.
func (m *Manager) IsNodeInPipeline(id dfs.BlockID, uuid string) bool {
	m.mu.RLock()
	defer m.mu.RUnlock()

	open := m.open[id]
	if open == nil || slices.Contains(open.offered, uuid) {
		return true
	}

	isPipelineKnown := false
	for _, replica := range open.replicas {
		if replica.target && replica.storage.node.ID.UUID == uuid {
			return true
		}
		isPipelineKnown = isPipelineKnown || replica.target
	}
	return !isPipelineKnown
}

// IsNodeRegistered reports whether a DataNode with this UUID and transfer address is registered.
func (m *Manager) IsNodeRegistered(id *dfs.DataNodeID) bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	n := m.registry.nodes[id.UUID]
	return n != nil && n.ID.TransferAddr() == id.TransferAddr()
}
