package blockmanager

import (
	"cmp"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// If the edits are lost that reopened a block, none of its replicas matches the namespace:
//
//	a foreign generation stamp   a truncation and an append may have changed any byte
//	the same stamp, but longer   some clients append without a new stamp; the old bytes are intact
//
// Neither kind counts as live or is copied. But they may be all that is left of the block, so fsck
// names them, and a reader that declines checksums may have them; see protocol.NewerVersionFlag.

// ListNewerReplicas returns the replicas of the replicated block b that have a newer generation
// stamp, or are longer. The latter may also have grown without any edit. The oldest version, which
// has the fewest changes, comes first, and within it the longest replica.
func (m *Manager) ListNewerReplicas(b dfs.Block) (list []protocol.NewerReplica) {
	m.mu.RLock()
	defer m.mu.RUnlock()

	add := func(s *storage, stamp dfs.GenStamp, length int64) {
		isNewer := stamp > b.GenStamp || (stamp == b.GenStamp && length > b.Length)
		if isNewer && s.node.Alive {
			list = append(list, protocol.NewerReplica{ReplicaLoc: s.location(), GenStamp: stamp, Length: length})
		}
	}

	for _, s := range m.listForeignStorages(b.ID) {
		replica := m.foreign.byStorage[s][b.ID].Block
		add(s, replica.GenStamp, replica.Length)
	}
	for _, replica := range m.replicas.corrupt[b.ID] {
		if replica.stale && replica.genStamp == b.GenStamp {
			add(replica.storage, replica.genStamp, replica.length)
		}
	}
	if open := m.open[b.ID]; open != nil && open.complete { // the append has not ended
		for _, replica := range open.replicas {
			if replica.reported && replica.genStamp == b.GenStamp {
				add(replica.storage, replica.genStamp, replica.length)
			}
		}
	}

	slices.SortStableFunc(list, func(x, y protocol.NewerReplica) int {
		return cmp.Or(cmp.Compare(x.GenStamp, y.GenStamp), cmp.Compare(y.Length, x.Length))
	})
	return list
}

// listForeignStorages returns the storages with a foreign replica of a replicated block. A standby
// knows of none, because its edit log might just be behind. The caller must not modify the result.
func (m *Manager) listForeignStorages(id dfs.BlockID) []*storage {
	if m.standby.enabled || len(m.standby.toRecheck) > 0 || id.IsStriped() {
		return nil
	}
	return m.foreign.copies[id]
}

// hasForeignReplica reports whether n has a foreign replica of a replicated block. No reader or
// recovery may then be sent there, because a DataNode accepts an older stamp than its replica's.
func (m *Manager) hasForeignReplica(n *node, id dfs.BlockID) bool {
	return slices.ContainsFunc(m.listForeignStorages(id), func(s *storage) bool { return s.node == n })
}
