package blockmanager

import (
	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
)

// blocksMap maps blocks to their replicas' storages, like HDFS's BlocksMap and CorruptReplicasMap.
type blocksMap struct {
	blockTable
	corrupt map[dfs.BlockID][]corruptReplica // details of each corrupt or stale replica, by block
	// corruptInternalBlocks is the number of internal blocks with a corrupt or stale replica.
	corruptInternalBlocks int64
	// storages holds all storages, indexed by storage number - 1. Unused entries are nil.
	storages []*storage
	freeNums []replicaSlot
}

// newStorage adds a storage to DataNode n and assigns it an unused storage number. It returns nil
// if there is none left.
func (rs *blocksMap) newStorage(n *node) *storage {
	s := &storage{node: n, Volume: planner.Volume{Node: &n.Node}}
	s.fullReport.answered = n.requests.sent

	if free := len(rs.freeNums); free > 0 {
		s.num, rs.freeNums = rs.freeNums[free-1], rs.freeNums[:free-1]
		rs.storages[s.num-1] = s
	} else if len(rs.storages) < maxStorages {
		rs.storages = append(rs.storages, s)
		s.num = replicaSlot(len(rs.storages))
	} else {
		return nil
	}

	n.storages = append(n.storages, s)
	n.Volumes = append(n.Volumes, &s.Volume)
	return s
}

// storageOfReplica returns the storage that holds the replica in a slot, which must be in use.
func (rs *blocksMap) storageOfReplica(s replicaSlot) *storage { return rs.storages[s&slotStorage-1] }

// classifyReplica returns the storage and the state of the replica in a slot. It alone decides
// whether a replica can be read, counted or copied.
func (rs *blocksMap) classifyReplica(slot replicaSlot) (*storage, planner.State) {
	s := rs.storageOfReplica(slot)
	n := s.node
	switch {
	case s.Lost, !n.Alive && slot&(slotCorrupt|slotExcess) != 0:
		return s, planner.Gone
	case !n.Alive: // only a DataNode in maintenance keeps its storages while it is down
		return s, planner.Offline
	case slot&(slotCorrupt|slotExcess) == slotCorrupt:
		return s, planner.Corrupt
	case slot&slotCorrupt != 0:
		return s, planner.Invalidated
	case slot&slotSent != 0:
		return s, planner.Deleting
	case slot&slotExcess != 0:
		return s, planner.Excess
	case n.Admin == dfs.AdminNormal:
		return s, planner.Live
	case n.Admin == dfs.AdminDecommissioning, n.Admin == dfs.AdminDecommissioned:
		return s, planner.Decommissioning
	}
	return s, planner.Maintenance
}

// findCorruptReplica returns the entry for a corrupt or stale replica on s, and whether there is
// one.
func (rs *blocksMap) findCorruptReplica(id dfs.BlockID, s *storage) (corruptReplica, bool) {
	for _, bad := range rs.corrupt[id] {
		if bad.storage == s {
			return bad, true
		}
	}
	return corruptReplica{}, false
}

// countReadableReplicas counts the healthy replicas on live DataNodes, even decommissioning ones.
func (rs *blocksMap) countReadableReplicas(r *blockRecord) (n int) {
	var buf slotBuffer
	for _, slot := range rs.appendReplicaSlots(buf[:0], r) {
		if _, state := rs.classifyReplica(slot); state.IsReadable() {
			n++
		}
	}
	return n
}

// hasReplicaOnNode reports whether n has a replica of the block, in any state.
func (rs *blocksMap) hasReplicaOnNode(r *blockRecord, n *node) bool {
	var buf slotBuffer
	for _, slot := range rs.appendReplicaSlots(buf[:0], r) {
		if rs.storageOfReplica(slot).node == n {
			return true
		}
	}
	return false
}

// findInternalBlocksOnNode maps a block group ID to the IDs of the internal blocks on DataNode n,
// and returns other IDs unchanged. Hadoop clients report corruption by block group ID.
func (rs *blocksMap) findInternalBlocksOnNode(id dfs.BlockID, n *node) (found []dfs.BlockID) {
	if id.IsStriped() && id == id.Group() {
		for internal := id; internal < id+dfs.MaxBlocksInGroup; internal++ {
			if rs.hasReplicaOnNode(rs.lookupRecord(internal), n) {
				found = append(found, internal)
			}
		}
	}
	if found == nil {
		return []dfs.BlockID{id}
	}
	return found
}

func (rs *blocksMap) freeBlockRecordIfEmpty(id dfs.BlockID) {
	if r := rs.lookupRecord(id); r != nil {
		rs.freeRecordIfEmpty(id, r)
	}
}

// corruptReplica describes an unusable replica: corrupt, or stale after a pipeline recovery.
type corruptReplica struct {
	storage  *storage
	genStamp dfs.GenStamp
	length   int64 // as last reported; set only for a stale replica
	stale    bool  // the replica has the wrong generation stamp or length; its data may be intact
	// refuted is set if the replica's data disagrees with its group's parity, even if its checksums
	// match.
	refuted bool
	// replaced is set if the storage has reported a new replica since the last corruption report.
	replaced bool
}

// slotBuffer is a stack buffer for listing a block's replicas without an allocation.
type slotBuffer [12]replicaSlot
