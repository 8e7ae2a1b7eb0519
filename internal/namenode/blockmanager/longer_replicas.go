package blockmanager

import (
	"cmp"
	"math"
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/protocol/blockrecovery"
)

// If lease recovery closes a file without proof of its length, a replica that returns later may
// have acknowledged bytes that the file lacks. Such a longer replica stays out of the block table,
// like a foreign one, so that it is neither read nor deleted. If a copy displaces it, its DataNode
// quarantines it; see quarantined_replicas.go.

// longerReplica is a longer replica with its location.
type longerReplica struct {
	dfs.Block
	storage *storage
}

// keepIfLonger records a reported replica if it is a longer replica. It reports whether the replica
// must be kept.
//
// Only a current full block report proves that an unfinalized replica is not longer. Any other
// report may have been built while the replica was still growing.
func (m *Manager) keepIfLonger(s *storage, b dfs.Block, state dfs.ReplicaState, kind reportKind) bool {
	if !m.src.IsLongerReplica(dfs.Block{ID: b.ID, GenStamp: b.GenStamp, Length: math.MaxInt64}) {
		return false
	}
	if m.src.IsLongerReplica(b) {
		m.longer.remove(s, b.ID) // a repeated report needs no full one to confirm it
		m.processDeletedReplica(s, dfs.Block{ID: b.ID})
		m.longer.add(s, b, state)
		return true
	}

	switch {
	case kind == fullBlockReport:
		return s.hasUnansweredRequest()
	case kind == incrementalReport && state == dfs.ReplicaFinalized:
		return false
	}
	s.node.requestFullReport()
	return true
}

// listUnprotectedLongerReplicas returns the storages on which a copy of a block would destroy a
// longer replica, because their DataNodes run Hadoop, which would not quarantine it.
func (m *Manager) listUnprotectedLongerReplicas(id dfs.BlockID) []*storage {
	return slices.DeleteFunc(m.longer.storagesWithBlock(id), func(s *storage) bool {
		return !s.node.IsHadoop
	})
}

// BlockLengthUnproven prepares for the end of a recovery that leaves a block's length unproven. It
// forgets the replicas that may have missed the recovery, because their last reports may not show
// their full length, and has their DataNodes and the awaited members report again.
func (m *Manager) BlockLengthUnproven(
	now time.Time, id dfs.BlockID, recoveryID dfs.GenStamp, recovered bool, awaited []blockrecovery.Member,
) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advanceClock(now)

	for _, member := range awaited {
		if n := m.registry.nodes[member.Node]; n != nil {
			n.requestFullReport()
		}
	}

	open := m.open[id]
	if open == nil {
		return
	}
	open.deleteReplicas(func(replica openReplica) bool {
		// A standby is not told which DataNodes took part, so its targets prove nothing.
		tookPart := replica.genStamp >= recoveryID || (recovered && replica.target && !m.standby.enabled)
		if tookPart {
			return false
		}
		if !replica.reported {
			replica.releaseScheduledSpace()
		}
		replica.storage.node.requestFullReport()
		return true
	})
}

// ListUnreportedMembers returns the addresses of the members whose block reports have yet to show
// whether they have a longer replica. If members is empty, every registered DataNode counts as one.
//
// A member that is stale, or whose volume has failed, is left out if it is not expected back:
// isRetired holds for it, or another DataNode has taken its address, as one does that returns with
// empty disks.
func (m *Manager) ListUnreportedMembers(
	members []blockrecovery.Member, isRetired func(dfs.DataNodeID) bool,
) (addrs []string) {
	m.mu.RLock()
	defer m.mu.RUnlock()

	if len(members) == 0 {
		for uuid := range m.registry.nodes {
			members = append(members, blockrecovery.Member{Node: uuid})
		}
	}

	for _, member := range members {
		n, id := m.registry.nodes[member.Node], parseMemberAddr(member)
		if n != nil {
			id = n.ID
		}

		var isAwaited bool
		hasLostVolume := n != nil && n.failedVolumes > 0 && n.storageByUUID(member.Storage) == nil
		if m.isStale(n) || hasLostVolume {
			isAwaited = !isRetired(id) && m.registry.lookupNode(id) == n
		} else {
			isAwaited = n == nil || n.Unsettled || slices.ContainsFunc(n.storages, (*storage).owesFullReport)
		}
		if isAwaited {
			addrs = append(addrs, id.TransferAddr())
		}
	}

	slices.Sort(addrs)
	return slices.Compact(addrs)
}

// releaseLongerReplicas stops keeping the longer replicas whose block's length has been accepted,
// or whose file has been deleted. The next block report shows them as stale, and they are deleted.
func (m *Manager) releaseLongerReplicas() {
	for s, replicas := range m.longer.byStorage {
		for id, r := range replicas {
			if !m.src.IsLongerReplica(r.Block) {
				m.longer.remove(s, id)
				s.node.requestFullReport()
			}
		}
	}

	for id := range m.quarantined.byBlock {
		m.quarantined.removeMatching(id, func(r longerReplica) bool { return !m.mayBecomeLongerReplica(r.Block) })
	}
}

// LocateLongerReplicas returns the longer replicas of a block on live DataNodes, longest first.
// Each result has the generation stamp, length and location of one replica. Replicas with different
// stamps may have different bytes, because the file may have been appended to between recoveries.
func (m *Manager) LocateLongerReplicas(id dfs.BlockID) (list []dfs.LocatedBlock) {
	m.mu.RLock()
	defer m.mu.RUnlock()

	isNotLonger := func(r longerReplica) bool { return !m.src.IsLongerReplica(r.Block) }
	replicas := slices.DeleteFunc(slices.Clone(m.quarantined.byBlock[id]), isNotLonger)
	for _, s := range m.longer.storagesWithBlock(id) {
		replicas = append(replicas, longerReplica{m.longer.byStorage[s][id].Block, s})
	}
	slices.SortFunc(replicas, func(a, b longerReplica) int {
		return cmp.Or(
			cmp.Compare(b.Length, a.Length),
			cmp.Compare(b.GenStamp, a.GenStamp),
			cmp.Compare(a.storage.num, b.storage.num),
		)
	})

	for _, r := range slices.Compact(replicas) {
		list = append(list, dfs.LocatedBlock{Block: r.Block, Locs: []dfs.ReplicaLoc{r.storage.location()}})
	}
	return list
}
