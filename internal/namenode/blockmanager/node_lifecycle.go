package blockmanager

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/feature"
)

// This file handles DataNode registration, heartbeats, decommissioning and death.

// RegisterDataNode adds or re-registers a DataNode, replacing any other with the same address and
// port. Each of its storages must then send a full block report.
//
// Its pending commands and transfers are cancelled, because its process may have restarted.
func (m *Manager) RegisterDataNode(now time.Time, reg *Registration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advanceClock(now)

	absent := map[string]absentVolume{}
	if old := m.registry.byAddr[dataNodeAddressKey(reg.Node)]; old != nil && old.ID.UUID != reg.Node.UUID {
		m.removeNode(old)
		maps.Copy(absent, old.absent)
	}

	n, racks := m.registry.nodes[reg.Node.UUID], len(m.cluster.Racks)
	if n == nil {
		n = &node{Node: planner.Node{Admin: dfs.AdminNormal}, operations: map[*operation]struct{}{}}
		n.wakeUp = make(chan struct{}, 1)
		m.registry.nodes[reg.Node.UUID] = n
	} else {
		m.registry.removeFromAddrIndexes(n)
		m.failPendingCommands(n)
		if !n.Alive && n.Admin == dfs.AdminDecommissioned {
			// The DataNode may have been given up before its blocks were copied, so start over.
			n.Admin = dfs.AdminNormal
		}
		m.removeLiveNode(n)
	}

	maps.Copy(absent, n.absent)
	n.absent = absent
	n.ID = reg.Node
	n.IsHadoop = reg.IsHadoop
	n.rackErr = reg.RackErr
	n.RegisteredAt, n.requests.since = now, now
	n.incarnation = reg.Incarnation
	n.startedAt = time.Time{}
	if reg.Uptime > 0 {
		n.startedAt = now.Add(-reg.Uptime)
	}
	// An unparsable IP becomes the zero address, which matches no client.
	n.addr, _ = netip.ParseAddr(reg.Node.IP)
	n.LastHeartbeat, n.silentSince = now, now
	n.Connection = planner.Connected
	// A DataNode always sends a full report after registering, which makes up for all requests.
	n.reportedUnknownBlocks, n.requests.wanted = false, n.requests.sent
	n.Unsettled = reg.Unsettled
	n.maxLevel = reg.MaxLevel
	n.info = &dfs.DataNodeInfo{SoftwareVersion: reg.SoftwareVersion, StartedUnixMilli: now.UnixMilli()}

	m.registry.addToAddrIndexes(n)
	m.addLiveNode(n, reg.Location)
	m.scanAllBlocksIfRackWasAdded(racks)

	m.updateStorages(n, reg.Storages)
	m.recordObservations(n, &Heartbeat{})
	for _, s := range n.storages {
		s.FullyReported = false
		s.fullReport.inProgress = false
		s.fullReport.answered = n.requests.sent
		m.quarantined.clearStorage(s)
	}
	m.updateAwaitingBlockReportFlag(n)
	m.setAdminState(n, reg.Admin)
	m.refreshDatanodeInfo(n)
}

// addLiveNode adds a DataNode to the live set and to its rack.
func (m *Manager) addLiveNode(n *node, rackName string) {
	rackName = cmp.Or(rackName, DefaultRack)
	nodeRack := m.registry.racks[rackName]
	if nodeRack == nil {
		nodeRack = &rack{}
		m.registry.racks[rackName] = nodeRack
	}
	n.Rack = rackName
	n.rack = nodeRack
	n.rackPos = len(nodeRack.nodes)
	nodeRack.nodes = append(nodeRack.nodes, n)

	n.Alive, n.livePos = true, len(m.registry.live)
	m.registry.live = append(m.registry.live, n)
	m.cluster.Nodes = append(m.cluster.Nodes, &n.Node)
	m.recountNode(n)
	m.groups.ResetEncodeBackoff(&n.Node)
}

// scanAllBlocksIfRackWasAdded evaluates all blocks if there are more racks than before, and blocks
// can now spread over more of them.
func (m *Manager) scanAllBlocksIfRackWasAdded(racksBefore int) {
	racks := len(m.cluster.Racks)
	hasGroups := m.groups.ParityReplicaCount() > 0 || m.replicas.internalBlocks > 0
	if racks > racksBefore && (racks == 2 || (hasGroups && racksBefore <= smallClusterSize)) {
		m.startRedundancyScan()
	}
}

// removeLiveNode removes a DataNode from the live set and from its rack. Call it before choosing
// new targets for the DataNode's blocks.
func (m *Manager) removeLiveNode(n *node) {
	if !n.Alive {
		return
	}
	n.Alive = false
	m.forgetPeerObservations(n)

	last := m.registry.live[len(m.registry.live)-1]
	m.registry.live[n.livePos], last.livePos = last, n.livePos
	m.registry.live = m.registry.live[:len(m.registry.live)-1]
	m.cluster.Nodes[n.livePos] = &last.Node
	m.cluster.Nodes = m.cluster.Nodes[:len(m.registry.live)]
	m.recountNode(n)

	nodeRack := n.rack
	last = nodeRack.nodes[len(nodeRack.nodes)-1]
	nodeRack.nodes[n.rackPos], last.rackPos = last, n.rackPos
	nodeRack.nodes = nodeRack.nodes[:len(nodeRack.nodes)-1]
	if len(nodeRack.nodes) == 0 {
		delete(m.registry.racks, n.Rack)
	}
}

// updateStorages updates a DataNode's storages from its reports. The replicas of a missing or
// failed storage are lost. It reports whether a storage was added or has returned.
func (m *Manager) updateStorages(n *node, reports []dfs.StorageReport) (added bool) {
	for _, s := range slices.Clone(n.storages) {
		i := slices.IndexFunc(reports, func(r dfs.StorageReport) bool { return r.UUID == s.Report.UUID })
		if i < 0 || reports[i].Failed {
			m.markStorageFailed(s)
			m.dropLostRepairTargets(n)
		}
	}

	for _, report := range reports {
		if report.Failed || report.UUID == "" {
			continue
		}
		s := n.storageByUUID(report.UUID)
		if s == nil {
			if len(n.storages) >= maxVolumes {
				break
			}
			s = m.replicas.newStorage(n)
			if s == nil {
				continue
			}
			added = true
			delete(n.absent, report.UUID)
		}
		s.Report = report
	}

	m.updateAwaitingBlockReportFlag(n)
	return added
}

// markStorageFailed takes a storage out of service. Tick later removes its replicas in batches.
func (m *Manager) markStorageFailed(s *storage) {
	if s.Lost {
		return
	}
	if s.fullReport.sweeping {
		m.sweep.dirtyStorages--
	}

	m.recordAbsentVolume(s)
	s.Lost = true
	s.FullyReported = false
	s.fullReport = fullReportState{epoch: s.fullReport.epoch}
	m.foreign.clearStorage(s)
	m.longer.clearStorage(s)
	m.quarantined.clearStorage(s)

	n := s.node
	n.storages = slices.DeleteFunc(n.storages, func(other *storage) bool { return other == s })
	n.Volumes = slices.DeleteFunc(n.Volumes, func(v *planner.Volume) bool { return v.Lost })
	m.updateAwaitingBlockReportFlag(n)
	m.startReplicaRemoval(s)
	m.failOperationsOnVolume(s)
	m.finishReplicaRemovalIfDone(s)
}

// finishReplicaRemovalIfDone ends the cleanup of a storage once its lost or unreported replicas are
// all removed. If the storage has failed, its numeric ID can then be reused.
func (m *Manager) finishReplicaRemovalIfDone(s *storage) {
	switch {
	case s.Lost && s.blocks == 0:
		m.sweep.dirtyStorages--
		m.replicas.storages[s.num-1] = nil
		m.replicas.freeNums = append(m.replicas.freeNums, s.num)
	case s.fullReport.sweeping && s.fullReport.unconfirmed == 0:
		s.fullReport.sweeping = false
		m.sweep.dirtyStorages--
	}
}

// markDataNodeDead declares a DataNode dead. Its replicas are lost, unless it is in maintenance and
// expected to return with them.
//
//	no heartbeat for 30 s       stale: its replicas count, but it is read last and justifies no
//	                            deletion
//	no heartbeat for 10.5 min   dead: its replicas are lost and re-replicated from other nodes
//	it returns                  it registers and reports, and excess replicas are deleted
func (m *Manager) markDataNodeDead(n *node) {
	m.removeLiveNode(n)
	if n.Admin != dfs.AdminInMaintenance {
		for _, s := range slices.Clone(n.storages) {
			m.markStorageFailed(s)
		}
		for n.invalidations.Len() > 0 {
			m.popInvalidation(n)
		}
	}

	m.dropLostRepairTargets(n)
	m.failPendingCommands(n)
	m.groups.StopGroupingOnNode(&n.Node)
	m.refreshDatanodeInfo(n)
}

// ExpireNodes declares the live DataNodes that match dead, as if their heartbeats had expired.
func (m *Manager) ExpireNodes(now time.Time, match func(dfs.DataNodeID) bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advanceClock(now)

	for _, n := range slices.Clone(m.registry.live) {
		if match(n.ID) {
			m.expired++
			m.markDataNodeDead(n)
		}
	}
}

// removeNode declares a DataNode dead and removes it from the registry.
func (m *Manager) removeNode(n *node) {
	n.Admin = dfs.AdminNormal
	m.markDataNodeDead(n)
	delete(m.registry.nodes, n.ID.UUID)
	m.registry.expected--
	m.registry.removeFromAddrIndexes(n)
}

// RemoveNodes removes the DataNodes that match, and returns them. Their replicas no longer count,
// and their next heartbeat asks them to register again.
func (m *Manager) RemoveNodes(now time.Time, match func(dfs.DataNodeID) bool) []dfs.DataNodeID {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advanceClock(now)

	var removed []dfs.DataNodeID
	for _, n := range m.registry.nodes {
		if match(n.ID) {
			removed = append(removed, n.ID)
			m.removeNode(n)
		}
	}
	return removed
}

// Heartbeat processes a DataNode's heartbeat and returns its pending commands. It returns
// dfs.UnregisteredDataNode for an unknown or dead DataNode, which must register again.
func (m *Manager) Heartbeat(now time.Time, beat *Heartbeat) ([]protocol.Command, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advanceClock(now)

	n, err := m.registry.liveNode(beat.UUID)
	if err != nil {
		return nil, err
	}

	n.LastHeartbeat, n.silentSince = now, now
	hasNewFailure := beat.FailedVolumes > n.failedVolumes
	capacityBefore := n.info.Capacity
	n.Xceivers, n.failedVolumes = beat.Xceivers, beat.FailedVolumes
	n.incarnation = cmp.Or(beat.Incarnation, n.incarnation)
	if !slices.ContainsFunc(n.storages, (*storage).owesFullReport) {
		n.requests.since, n.requests.reminders = now, 0
	}

	// Request a block report for a new or returned storage, since the DataNode may not know that
	// the NameNode dropped it. A Hadoop DataNode sends one unprompted.
	if m.updateStorages(n, beat.Storages) && !n.IsHadoop {
		n.requestFullReport()
	}
	m.recordObservations(n, beat)
	m.expireAbsentVolumes(n)

	info := m.refreshDatanodeInfo(n)
	if n.failedVolumes == 0 {
		n.lostCapacity = 0
	} else if hasNewFailure {
		n.lostCapacity += max(0, capacityBefore-info.Capacity)
	}
	info.CacheCapacity, info.CacheUsed = beat.CacheCapacity, beat.CacheUsed

	if beat.Lifeline {
		return nil, nil
	}
	n.Unsettled = n.Unsettled && !beat.Settled
	if n.Unsettled && (n.IsHadoop || now.Sub(m.standby.activeSince) > settleTimeout) {
		return []protocol.Command{{Kind: protocol.CmdRegister, NewLength: -1}}, nil
	}

	m.compareDigests(n, beat)
	m.refillTransfers(n)
	n.deletionAges.advance(m.now, n.invalidations.Len(), beat.DeletionHold)
	return m.takeHeartbeatCommands(n), nil
}

// refreshDatanodeInfo replaces n.info with an up-to-date copy, since responses read the old value
// without a lock. The caller may modify the returned copy while it holds mu.
func (m *Manager) refreshDatanodeInfo(n *node) *dfs.DataNodeInfo {
	info := *n.info
	info.DataNodeID = n.ID
	info.Location = n.Rack
	info.Admin = n.Admin
	info.Xceivers = n.Xceivers
	info.FailedVolumes = n.failedVolumes
	info.LastUpdate, info.LastUpdateMono = n.LastHeartbeat.UnixMilli(), m.monotonicMillis(n.LastHeartbeat)

	info.Capacity = 0
	info.Used = 0
	info.NonDFSUsed = 0
	info.Remaining = 0
	info.PoolUsed = 0
	var blocks int64
	for _, s := range n.storages {
		report := &s.Report
		info.Capacity += report.Capacity
		info.Used += report.Used
		info.NonDFSUsed += report.NonDFS
		info.Remaining += report.Remaining
		info.PoolUsed += report.PoolUsed
		blocks += s.blocks
	}
	info.Blocks = uint32(min(blocks, 1<<32-1))

	n.info = &info
	m.recountNode(n)
	return n.info
}

// monotonicMillis returns t in milliseconds since the Manager's start time.
func (m *Manager) monotonicMillis(t time.Time) int64 { return t.Sub(m.startTime).Milliseconds() }

// SetAdminStates sets each DataNode's admin state to what the callback returns. A DataNode that is
// decommissioning or entering maintenance completes that transition once no block depends on it.
func (m *Manager) SetAdminStates(now time.Time, want func(dfs.DataNodeID) dfs.AdminState) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advanceClock(now)
	for _, n := range m.registry.nodes {
		m.setAdminState(n, want(n.ID))
		m.refreshDatanodeInfo(n)
	}
}

// setAdminState returns a node to service, or starts its decommissioning or maintenance.
// finishLeavingService completes the transition once no block depends on the node.
func (m *Manager) setAdminState(n *node, want dfs.AdminState) {
	switch {
	case want == n.Admin,
		want == dfs.AdminDecommissioning && n.Admin == dfs.AdminDecommissioned,
		want == dfs.AdminEnteringMaintenance && n.Admin == dfs.AdminInMaintenance:
		return
	}

	wasDown := n.Admin == dfs.AdminInMaintenance && !n.Alive
	racks := len(m.cluster.Racks)
	n.Admin = want
	m.recountNode(n)
	if len(m.cluster.Racks) != racks && min(racks, len(m.cluster.Racks)) <= smallClusterSize {
		m.startRedundancyScan()
	}

	if wasDown && n.rack != nil {
		m.markDataNodeDead(n)
	}

	// As in HDFS, this is how an administrator gives up a DataNode that is already dead.
	if !n.Alive && n.isLeavingService() {
		n.markOutOfService()
		return
	}
	m.scanBlocksAffectedByNode(n)
	if n.isLeavingService() {
		m.nextRound = m.now // an administrator is waiting
	}
}

// Nodes returns the DataNodes that typ selects, such as the live ones, sorted by address. The
// result must not be modified.
func (m *Manager) Nodes(typ dfs.DataNodeReportType) []*dfs.DataNodeInfo {
	m.mu.RLock()
	defer m.mu.RUnlock()
	nodes := m.registry.nodesOfReportType(typ)
	list := make([]*dfs.DataNodeInfo, len(nodes))
	for i, n := range nodes {
		list[i] = n.info
	}
	return list
}

// Node returns the DataNode with the given UUID, or nil. The result must not be modified.
func (m *Manager) Node(uuid string) *dfs.DataNodeInfo {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if n := m.registry.nodes[uuid]; n != nil {
		return n.info
	}
	return nil
}

// IsUpAndInService reports whether a DataNode is neither dead nor down, and is not leaving service.
func (m *Manager) IsUpAndInService(uuid string) bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	n := m.registry.nodes[uuid]
	return n != nil && n.InService() && !m.cluster.IsDown(&n.Node)
}

// StorageReports returns the DataNodes of the given report type with their storages.
func (m *Manager) StorageReports(typ dfs.DataNodeReportType) []dfs.DataNodeStorageReport {
	m.mu.RLock()
	defer m.mu.RUnlock()

	var list []dfs.DataNodeStorageReport
	for _, n := range m.registry.nodesOfReportType(typ) {
		report := dfs.DataNodeStorageReport{Node: *n.info}
		for _, s := range n.storages {
			report.Storages = append(report.Storages, s.Report)
		}
		list = append(list, report)
	}
	return list
}

// LowestFeatureLevel returns the highest feature level that all live DataNodes support, and the
// address of one that supports no more, or "" if there are none. Hadoop's DataNodes do not count,
// because their protocol and formats are the same at every level.
func (m *Manager) LowestFeatureLevel() (level feature.Level, addr string) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, n := range m.registry.live {
		if !n.IsHadoop && (addr == "" || n.maxLevel < level) {
			level, addr = n.maxLevel, n.ID.TransferAddr()
		}
	}
	return level, addr
}
