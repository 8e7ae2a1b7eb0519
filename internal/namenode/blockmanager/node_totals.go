package blockmanager

import (
	"github.com/cespare/xxhash/v2"

	"redoubt/internal/namenode/planner"
)

// nodeTotals holds sums over the live DataNodes, so that no event has to visit them all.
type nodeTotals struct {
	capacity, used, nonDFSUsed, remaining, poolUsed int64 // of the DataNodes in service
	inServiceStreams                                int64 // Xceivers of the DataNodes in service
	reporting                                       int64 // DataNodes that owe a full block report
	reported                                        int64 // DataNodes that have storages, and owe none
	uuidHashes                                      int64 // wraps around
}

// NodeSet identifies a set of DataNodes in constant space.
type NodeSet struct {
	Count  int
	Digest uint64 // sum of the XXH64 hashes of their UUIDs
}

// LiveNodeSet returns the live DataNodes, and how many have sent their full block reports.
func (m *Manager) LiveNodeSet() (live NodeSet, reported int) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	totals := &m.registry.totals
	live = NodeSet{Count: len(m.registry.live), Digest: uint64(totals.uuidHashes)}
	return live, int(totals.reported)
}

// nodeShare is what one DataNode contributes to the nodeTotals and to the planner's counts.
type nodeShare struct {
	nodeTotals
	planner.Membership
}

func (t *nodeTotals) add(other *nodeTotals, sign int64) {
	t.capacity += sign * other.capacity
	t.used += sign * other.used
	t.nonDFSUsed += sign * other.nonDFSUsed
	t.remaining += sign * other.remaining
	t.poolUsed += sign * other.poolUsed
	t.inServiceStreams += sign * other.inServiceStreams
	t.reporting += sign * other.reporting
	t.reported += sign * other.reported
	t.uuidHashes += sign * other.uuidHashes
}

func (n *node) computeShare() (share nodeShare) {
	if !n.Alive {
		return share
	}

	share.uuidHashes = int64(xxhash.Sum64String(n.ID.UUID))
	share.Membership = n.Membership()
	if info := n.info; n.InService() {
		share.capacity, share.remaining = info.Capacity, info.Remaining
		share.used = info.Used
		share.nonDFSUsed = info.NonDFSUsed
		share.poolUsed = info.PoolUsed
		share.inServiceStreams = int64(n.Xceivers)
	}

	if n.Reporting {
		share.reporting = 1
	} else if len(n.storages) > 0 { // a Hadoop DataNode registers without them
		share.reported = 1
	}
	return share
}

// recountNode updates the totals after a change of n.
func (m *Manager) recountNode(n *node) {
	share := n.computeShare()
	m.registry.totals.add(&n.counted.nodeTotals, -1)
	m.registry.totals.add(&share.nodeTotals, 1)

	if share.Membership != n.counted.Membership {
		before := m.cluster.InServiceNodes
		m.cluster.CountMember(n.counted.Membership, -1)
		m.cluster.CountMember(share.Membership, 1)
		if after := m.cluster.InServiceNodes; after != before && min(after, before) <= smallClusterSize {
			m.sweep.isResized = true
		}
	}
	n.counted = share
}
