package blockmanager

import (
	"cmp"
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
)

// This file derives the planner.Health of DataNodes and volumes from the
// observations in heartbeats.
//
// A failed exchange between two DataNodes proves nothing: a client may have provoked it, and it
// does not show which end is at fault. So it only puts their link under test. The source then
// probes the target at each heartbeat, until a probe succeeds:
//
//	1st failed probe   links between each end and other DataNodes are tested too
//	2nd                the link counts against both ends, if the target is still sending heartbeats
//	3rd                the end with more such links is isolated, and thus suspect
//	5th                a tie no longer waits for the tests of the other links
//
// Every broken link has an isolated end, so the other DataNodes can form pipelines
// among themselves.

const (
	probesToCountLink = 2
	probesToBlameLink = 3
	// controlLinks is the number of links of a DataNode, in one direction, that suffice to tell
	// whether a fault is its own. maxLinks limits all its links under test.
	controlLinks = 3
	maxLinks     = protocol.MaxObservedPeers
)

// observations is what heartbeats have said about a DataNode.
type observations struct {
	stalls    []protocol.VolumeStall
	slowDisks []string
	slowPeers []*node // the DataNodes that this one reports as slow
	slowFor   []*node // the DataNodes that report this one as slow
	links     []*link // the links under test, in both directions
}

// link is the network path from one DataNode to the data transfer port of another.
type link struct {
	from, to     *node
	failures     int // consecutive failed probes
	firstFailure time.Time
	isBroken     bool // the link counts against its ends
}

// recordObservations processes the observations in a heartbeat of n.
func (m *Manager) recordObservations(n *node, beat *Heartbeat) {
	observed := &beat.Observed
	n.stalls, n.slowDisks = observed.Stalls, beat.SlowDisks
	for _, s := range n.storages {
		m.updateVolumeHealth(s)
	}

	m.setSlowPeers(n, beat.SlowPeers)
	for _, result := range observed.Probes {
		if l := n.findLinkTo(m.registry.byAddr[result.Peer]); l != nil {
			m.recordProbe(l, result.IsReachable)
		}
	}
	for _, addr := range observed.DoubtedPeers {
		m.testLink(n, m.registry.byAddr[addr])
	}

	n.updateHealth()
}

// updateVolumeHealth rates a volume by the length of its stall. As for a DataNode, the repairs that
// depend on it are planned again when it goes down.
func (m *Manager) updateVolumeHealth(s *storage) {
	before := s.Observed
	s.Observed = planner.Healthy
	for _, stall := range s.node.stalls {
		switch {
		case stall.Storage != s.Report.UUID:
		case stall.Duration > m.cfg.Liveness.Stale:
			s.Observed = planner.Down
		default:
			s.Observed = planner.Suspect
		}
	}

	if s.Observed == planner.Down && before != planner.Down {
		m.failOperationsOnVolume(s)
	}
}

// updateHealth rates n by its best volume, its connection, and what its peers have observed.
func (n *node) updateHealth() {
	n.IsIsolated = n.findBlamingLink() != nil
	n.Observed = planner.Healthy
	if len(n.Volumes) > 0 {
		byHealth := func(a, b *planner.Volume) int { return cmp.Compare(a.Observed, b.Observed) }
		n.Observed = slices.MinFunc(n.Volumes, byHealth).Observed
	}

	if n.IsIsolated || len(n.slowFor) > 0 || n.Connection == planner.Disconnected {
		n.Observed = max(n.Observed, planner.Suspect)
	}
	if n.Connection == planner.ShutDown {
		n.Observed = planner.Down
	}
}

// RecordConnection records the state of a DataNode's connection. It ignores an unknown DataNode.
func (m *Manager) RecordConnection(uuid string, state planner.Connection) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if n := m.registry.nodes[uuid]; n != nil && n.Connection != planner.ShutDown {
		n.Connection = state
		n.updateHealth()
	}
}

// setSlowPeers replaces the DataNodes that n reports as slow. It ignores unknown addresses.
func (m *Manager) setSlowPeers(n *node, addrs []string) {
	for _, peer := range n.slowPeers {
		peer.slowFor = slices.DeleteFunc(peer.slowFor, func(other *node) bool { return other == n })
		peer.updateHealth()
	}

	n.slowPeers = nil
	for _, addr := range addrs {
		if peer := m.registry.byAddr[addr]; peer != nil && peer != n {
			n.slowPeers = append(n.slowPeers, peer)
			peer.slowFor = append(peer.slowFor, n)
			peer.updateHealth()
		}
	}
}

// forgetPeerObservations drops what n has observed of its peers, and its links. Call it when n has
// restarted or gone silent.
func (m *Manager) forgetPeerObservations(n *node) {
	m.setSlowPeers(n, nil)
	for len(n.links) > 0 {
		n.links[0].remove()
	}
}

func (n *node) findLinkTo(peer *node) *link {
	for _, l := range n.links {
		if l.from == n && l.to == peer {
			return l
		}
	}
	return nil
}

func (n *node) countLinks(match func(*link) bool) (count int) {
	for _, l := range n.links {
		if match(l) {
			count++
		}
	}
	return count
}

// testLink puts a link under test, if both ends are sending heartbeats. Either may be nil. Hadoop's
// DataNodes can only be targets, since they run no probes.
func (m *Manager) testLink(from, to *node) {
	canBeTested := func(n *node) bool {
		return n != nil && n.Alive && !m.cluster.IsStale(&n.Node) && len(n.links) < maxLinks
	}
	if from != to && canBeTested(from) && canBeTested(to) && !from.IsHadoop && from.findLinkTo(to) == nil {
		l := &link{from: from, to: to}
		from.links, to.links = append(from.links, l), append(to.links, l)
	}
}

// recordProbe processes the result of a probe of l.
func (m *Manager) recordProbe(l *link, isReachable bool) {
	if isReachable {
		l.remove()
		return
	}

	l.failures++
	if l.failures == 1 {
		l.firstFailure = m.now
		m.testControlLinks(l)
	}

	// A DataNode that has merely stopped must not count against those that fail to reach it.
	l.isBroken = l.failures >= probesToCountLink && !l.to.LastHeartbeat.Before(l.firstFailure)
	l.updateHealthOfNeighbors()
}

// testControlLinks tests whether l works in reverse, whether its source reaches other DataNodes,
// and whether others reach its target.
func (m *Manager) testControlLinks(l *link) {
	m.testLink(l.to, l.from)

	live := m.registry.live
	start := m.rng.IntN(len(live))
	for i := range min(len(live), maxLinks) {
		other := live[(start+i)%len(live)]
		if l.from.countLinks(func(o *link) bool { return o.from == l.from }) < controlLinks {
			m.testLink(l.from, other)
		}
		if l.to.countLinks(func(o *link) bool { return o.to == l.to }) < controlLinks {
			m.testLink(other, l.to)
		}
	}
}

// remove ends the test of l.
func (l *link) remove() {
	for _, n := range []*node{l.from, l.to} {
		n.links = slices.DeleteFunc(n.links, func(o *link) bool { return o == l })
	}
	l.updateHealthOfNeighbors()
}

// updateHealthOfNeighbors rates the DataNodes whose blame may depend on l.
func (l *link) updateHealthOfNeighbors() {
	for _, n := range []*node{l.from, l.to} {
		n.updateHealth()
		for _, other := range n.links {
			if other.from == n {
				other.to.updateHealth()
			} else {
				other.from.updateHealth()
			}
		}
	}
}

// findBlamingLink returns a broken link for which n is to blame, or nil.
func (n *node) findBlamingLink() *link {
	for _, l := range n.links {
		if l.isBroken && l.failures >= probesToBlameLink && l.chooseBlamedEnd() == n {
			return l
		}
	}
	return nil
}

// chooseBlamedEnd returns the end of l that has more broken links. A tie goes against the target,
// as most firewalls filter incoming connections. A pair of links blames only one DataNode.
//
// Either choice is a guess. For two more probes, it therefore returns nil while a control link,
// whose test began later, may still break the tie.
func (l *link) chooseBlamedEnd() *node {
	isBroken := func(o *link) bool { return o != nil && o.isBroken }
	isUndecided := func(o *link) bool { return !o.isBroken }

	order := cmp.Compare(l.from.countLinks(isBroken), l.to.countLinks(isBroken))
	mayWait := order == 0 && l.failures < probesToBlameLink+probesToCountLink
	if mayWait && l.from.countLinks(isUndecided)+l.to.countLinks(isUndecided) > 0 {
		return nil
	}

	// If the link is broken in both directions, the UUIDs decide, so that both blame the same end.
	if order == 0 && isBroken(l.to.findLinkTo(l.from)) {
		order = cmp.Compare(l.from.ID.UUID, l.to.ID.UUID)
	}
	if order > 0 {
		return l.from
	}
	return l.to
}

// NodeHealth returns the health of a DataNode. An unknown one counts as failed.
func (m *Manager) NodeHealth(uuid string) planner.Health {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if n := m.registry.nodes[uuid]; n != nil {
		return m.cluster.NodeHealth(&n.Node)
	}
	return planner.Failed
}

// MarkIsolatedMembers marks the members of a pipeline that are to blame for a broken link as
// suspect. A DataNode that is cut off from the NameNode too reports no probes, so a member is also
// marked if it is the only one out of contact.
func (m *Manager) MarkIsolatedMembers(now time.Time, pipeline []dfs.ReplicaLoc) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advanceClock(now)

	var outOfContact []int
	for i, loc := range pipeline {
		n := m.registry.nodes[loc.Node.UUID]
		pipeline[i].Suspect = n != nil && n.IsIsolated
		if n != nil && m.cluster.IsOutOfContact(&n.Node) {
			outOfContact = append(outOfContact, i)
		}
	}

	if len(outOfContact) == 1 {
		pipeline[outOfContact[0]].Suspect = true
	}
}

// ListPeersToProbe returns the data transfer addresses that a DataNode should probe, and
// whether the probes so far have shown that it is isolated.
func (m *Manager) ListPeersToProbe(uuid string) (addrs []string, isIsolated bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if n := m.registry.nodes[uuid]; n != nil {
		for _, l := range n.links {
			if l.from == n {
				addrs = append(addrs, l.to.addressKey())
			}
		}
		isIsolated = n.IsIsolated
	}
	return addrs, isIsolated
}

// SlowNode is a DataNode that its peers report as slow, or that has a slow disk.
type SlowNode struct {
	Node       dfs.DataNodeInfo
	ReportedBy []string // addresses of the peers that report this DataNode as slow
	Disks      []string // storages that are slower than the DataNode's other storages
}

// SlowNodes returns the live DataNodes that are slow, sorted by address. It corresponds to HDFS's
// SlowPeerTracker and SlowDiskTracker.
func (m *Manager) SlowNodes() (list []SlowNode) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, n := range m.registry.nodesOfReportType(dfs.ReportLive) {
		if len(n.slowFor)+len(n.slowDisks) == 0 {
			continue
		}

		slow := SlowNode{Node: *n.info, Disks: n.slowDisks}
		for _, peer := range n.slowFor {
			slow.ReportedBy = append(slow.ReportedBy, peer.ID.TransferAddr())
		}
		slices.Sort(slow.ReportedBy)
		list = append(list, slow)
	}
	return list
}
