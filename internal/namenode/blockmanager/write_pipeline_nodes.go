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
	b := m.open[id]
	if b == nil || slices.Contains(b.offered, uuid) {
		return true
	}
	known := false
	for _, p := range b.replicas {
		if p.target && p.storage.node.ID.UUID == uuid {
			return true
		}
		known = known || p.target
	}
	return !known
}

// IsNodeRegistered reports whether a DataNode with this UUID and transfer address is registered.
func (m *Manager) IsNodeRegistered(id *dfs.DataNodeID) bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	n := m.registry.nodes[id.UUID]
	return n != nil && n.ID.TransferAddr() == id.TransferAddr()
}
