package blockmanager

import (
	"cmp"
	"math"
	"slices"
	"time"

	"redoubt/dfs"
)

// If lease recovery closes a file without proof of its length, a replica that returns later may
// have acknowledged bytes that the file lacks. Such a longer replica stays out of the block table,
// like a foreign one, so that it is neither read, deleted nor overwritten.

// UnprovenSource is optionally implemented by a Source that knows of unproven lengths.
type UnprovenSource interface {
	// IsLongerReplica reports whether a replica has bytes beyond its block's unproven length.
	IsLongerReplica(replica dfs.Block) bool
}

// keepIfLonger records a reported replica if it is a longer replica. It reports whether the replica
// must be kept.
//
// Only a current full block report proves that an unfinalized replica is not longer. The
// incremental report was queued when the replica was created, and may have waited for the end of a
// partition.
func (m *Manager) keepIfLonger(s *storage, b dfs.Block, state dfs.ReplicaState, kind reportKind) bool {
	src, ok := m.src.Source.(UnprovenSource)
	if !ok || !src.IsLongerReplica(dfs.Block{ID: b.ID, GenStamp: b.GenStamp, Length: math.MaxInt64}) {
		return false
	}
	if src.IsLongerReplica(b) {
		m.processDeletedReplica(s, dfs.Block{ID: b.ID})
		m.longer.add(s, b, state)
		return true
	}
	isCurrent := kind == fullBlockReport && !s.node.needsFullReport ||
		kind == incrementalReport && state == dfs.ReplicaFinalized
	s.node.needsFullReport = s.node.needsFullReport || !isCurrent
	return !isCurrent
}

// BlockLengthUnproven prepares for the end of a recovery that leaves a block's length unproven. It
// forgets the replicas that may have missed the recovery, because their last reports may not show
// their full length, and has their DataNodes report again.
func (m *Manager) BlockLengthUnproven(now time.Time, id dfs.BlockID, recoveryID dfs.GenStamp, recovered bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advanceClock(now)
	o := m.open[id]
	if o == nil {
		return
	}
	o.deleteReplicas(func(p openReplica) bool {
		if p.genStamp >= recoveryID || recovered && p.target && !m.standby.enabled {
			return false
		}
		if !p.reported {
			p.releaseScheduledSpace()
		}
		p.storage.node.needsFullReport = true
		return true
	})
}

// releaseLongerReplicas stops keeping the longer replicas whose block's length has been accepted,
// or whose file has been deleted. The next block report shows them as stale, and they are deleted.
func (m *Manager) releaseLongerReplicas() {
	src, _ := m.src.Source.(UnprovenSource) // without one, there are no longer replicas
	for s, replicas := range m.longer.byStorage {
		for id, r := range replicas {
			if !src.IsLongerReplica(r.Block) {
				m.longer.remove(s, id)
				s.node.needsFullReport = true
			}
		}
	}
}

// LocateLongerReplicas returns the longer replicas of a block on live DataNodes, longest first.
// Each result has the generation stamp, length and location of one replica.
func (m *Manager) LocateLongerReplicas(id dfs.BlockID) (list []dfs.LocatedBlock) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, s := range m.listLongerReplicaStorages(id) {
		list = append(list, dfs.LocatedBlock{Block: m.longer.byStorage[s][id].Block, Locs: []dfs.ReplicaLoc{s.location()}})
	}
	slices.SortStableFunc(list, func(a, b dfs.LocatedBlock) int { return cmp.Compare(b.Length, a.Length) })
	return list
}

func (m *Manager) listLongerReplicaStorages(id dfs.BlockID) []*storage {
	list := m.longer.storagesWithBlock(id)
	slices.SortFunc(list, func(a, b *storage) int { return cmp.Compare(a.num, b.num) })
	return list
}
