package blockmanager

import "redoubt/internal/namenode/planner"

// nodeTotals holds sums over the live DataNodes, so that no event has to visit them all.
type nodeTotals struct {
	capacity, used, nonDFSUsed, remaining, poolUsed int64
	inServiceStreams                                int64 // Xceivers of the DataNodes in service
	reporting                                       int64 // DataNodes that owe a full block report
}

// nodeShare is what one DataNode contributes to the nodeTotals and to the planner's counts.
type nodeShare struct {
	nodeTotals
	planner.Membership
}

func (t *nodeTotals) add(o *nodeTotals, sign int64) {
	t.capacity += sign * o.capacity
	t.used += sign * o.used
	t.nonDFSUsed += sign * o.nonDFSUsed
	t.remaining += sign * o.remaining
	t.poolUsed += sign * o.poolUsed
	t.inServiceStreams += sign * o.inServiceStreams
	t.reporting += sign * o.reporting
}

func (n *node) computeShare() (s nodeShare) {
	if !n.Alive {
		return s
	}
	i := n.info
	s.nodeTotals = nodeTotals{capacity: i.Capacity, used: i.Used, nonDFSUsed: i.NonDFSUsed, remaining: i.Remaining, poolUsed: i.PoolUsed}
	s.Membership = n.Membership()
	if n.InService() {
		s.inServiceStreams = int64(n.Xceivers)
	}
	if n.Reporting {
		s.reporting = 1
	}
	return s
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
		if now := m.cluster.InServiceNodes; now != before && min(now, before) <= smallClusterSize {
			m.sweep.isResized = true
		}
	}
	n.counted = share
}
