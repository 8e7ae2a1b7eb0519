package blockmanager

import (
	"net/netip"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/blockrecovery"
)

// LoggedBlock is what the edit log says about a file's last block, while that is incomplete.
type LoggedBlock struct {
	dfs.Block
	// Pipeline lists the DataNodes that the block was being written to, or is nil if they are
	// unknown. There were then at most Replication of them.
	Pipeline    []blockrecovery.Member
	Replication int
	Exact       bool // the block is committed or being truncated, so its length is final
	GiveUp      bool // see blockrecovery.Evidence
}

// RecoveryEvidence is what heartbeats and block reports tell about the members of a pipeline.
type RecoveryEvidence struct {
	blockrecovery.Evidence
	// Awaited has the addresses of the absent and dead members, as far as they are known.
	Awaited []string
	// members lists the members that a recovery can ask. It overlaps with the absent ones, because
	// a DataNode can respond before it has sent its block reports.
	members []recoveryMember
}

// recoveryMember is a member of a pipeline on a DataNode that is sending heartbeats.
type recoveryMember struct {
	storage *storage
	replica *protocol.Replica // nil if the member is not known to have one
	pending bool              // the DataNode may not have reported its replica yet
	// hasRunSinceAllocation is set if the DataNode cannot have lost a replica of the block. If it
	// has none, it is a witness that no byte was acknowledged.
	hasRunSinceAllocation bool
}

// CanAskMembers reports whether a recovery of the block would find a primary DataNode.
func (e *RecoveryEvidence) CanAskMembers() bool { return len(e.members) > 0 }

// IsUnlocated reports whether no replica is known, although a member that does not respond may have
// one.
func (e *RecoveryEvidence) IsUnlocated() bool { return len(e.Replicas) == 0 && e.Absent+e.Dead > 0 }

// HasWitness reports whether a member is believed to have every acknowledged byte.
func (e *RecoveryEvidence) HasWitness() bool {
	return slices.ContainsFunc(e.Replicas, func(r protocol.Replica) bool { return blockrecovery.IsWitness(r, e.Block) })
}

// CollectRecoveryEvidence returns the state of the members of an incomplete block's pipeline. A
// replica that is being written is given the logged length, because DataNodes do not report its
// progress. For a block group, only the counts of the result are meaningful.
//
// Reports can be outdated, so only the responses in a block recovery prove that there is a witness.
func (m *Manager) CollectRecoveryEvidence(b LoggedBlock) *RecoveryEvidence {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.collectRecoveryEvidence(b)
}

func (m *Manager) collectRecoveryEvidence(b LoggedBlock) *RecoveryEvidence {
	e := &RecoveryEvidence{Evidence: blockrecovery.Evidence{Block: b.Block, Exact: b.Exact, GiveUp: b.GiveUp}}
	o := m.open[b.ID]
	if o == nil || b.ID.IsStriped() {
		o = &openBlock{id: b.ID}
	}
	pipeline := slices.Clone(b.Pipeline)
	for _, p := range m.upToDateOpenReplicas(o) { // a DataNode may be about to join the pipeline
		id := &p.storage.node.ID
		isListed := slices.ContainsFunc(pipeline, func(x blockrecovery.Member) bool { return x.Node == id.UUID })
		if !isListed && (b.Pipeline == nil || p.reported && p.genStamp >= b.GenStamp) {
			pipeline = append(pipeline, blockrecovery.Member{Node: id.UUID, Storage: p.storage.Report.UUID, Addr: id.TransferAddr()})
		}
	}
	for _, member := range pipeline {
		m.addMemberToEvidence(e, o, member)
	}
	if b.Pipeline == nil && len(pipeline) < b.Replication {
		m.addUnknownMemberToEvidence(e, o)
	}
	return e
}

// addMemberToEvidence classifies one member of a pipeline.
func (m *Manager) addMemberToEvidence(e *RecoveryEvidence, o *openBlock, member blockrecovery.Member) {
	await := func(count *int) {
		*count++
		e.Awaited = append(e.Awaited, member.Addr)
	}
	n := m.registry.nodes[member.Node]
	switch {
	case n == nil && m.mayAwaitUnknownNodes(e.Block.ID), n != nil && n.Alive && m.cluster.IsStale(&n.Node):
		await(&e.Absent)
		return
	case n == nil || !n.Alive:
		await(&e.Dead)
		return
	}
	x := recoveryMember{storage: m.registry.lookupStorage(member.Node, member.Storage)}
	// The DataNode may have put the replica on another volume, or may not have reported it yet.
	var p openReplica
	for _, other := range o.replicas {
		if other.storage.node == n && !other.storage.Lost && (p.storage == nil || other.genStamp > p.genStamp) {
			p = other
		}
	}
	replica := protocol.Replica{Block: e.Block, State: dfs.ReplicaRBW}
	switch {
	case p.reported && p.genStamp >= e.Block.GenStamp:
		replica.State, replica.Block.GenStamp = p.state, p.genStamp
		if p.state == dfs.ReplicaRUR {
			replica.State = dfs.ReplicaRBW
		}
		if replica.State != dfs.ReplicaRBW && p.length >= 0 {
			replica.Block.Length = p.length
		}
		x.storage, x.replica = p.storage, &replica
	case x.storage != nil && n.registration <= o.pipelineRegistration && !p.missing:
		x.replica = &replica
		x.hasRunSinceAllocation = o.allocatedHere && !p.reported && n.failedVolumes == 0
	case x.storage == nil || n.failedVolumes > 0:
		await(&e.Dead)
		return
	case n.Reporting || n.Unsettled:
		x.pending = true
		await(&e.Absent)
	default:
		e.Empty++
	}
	if x.replica != nil {
		e.Replicas = append(e.Replicas, replica)
	}
	e.members = append(e.members, x)
}

// addUnknownMemberToEvidence accounts for the members of an unknown pipeline that have not been
// found. Any DataNode that has not reported may be one, and so may any failed volume.
func (m *Manager) addUnknownMemberToEvidence(e *RecoveryEvidence, o *openBlock) {
	// This NameNode knew the block while it was complete. That does not suffice to abandon a block
	// of a known length: its only intact replica may be on a DataNode that has not registered yet.
	sawReplicas := o.pipelineRegistration != 0 && !e.Exact
	isSilent := func(n *node) bool { return n.Reporting || n.Unsettled || m.cluster.IsStale(&n.Node) }
	hasFailedVolume := func(n *node) bool { return n.failedVolumes > 0 }
	switch {
	case !sawReplicas && m.mayAwaitUnknownNodes(o.id), slices.ContainsFunc(m.registry.live, isSilent):
		e.Absent++
	case !sawReplicas, len(m.registry.live) < len(m.registry.nodes), slices.ContainsFunc(m.registry.live, hasFailedVolume):
		e.Dead++
		e.Empty += min(1, len(m.registry.live))
	}
}

// mayAwaitUnknownNodes reports whether a DataNode that has never registered is not yet dead. An
// open block group has no acknowledged data, so it waits only until the DataNode would be stale.
func (m *Manager) mayAwaitUnknownNodes(id dfs.BlockID) bool {
	if id.IsStriped() {
		return m.now.Sub(m.startTime) < m.cfg.Liveness.Stale
	}
	return m.now.Sub(m.startTime) < m.cfg.heartbeatExpiry()
}

// ResolvePipeline returns the members of a pipeline that a client has named. It skips the empty
// entries of a block group. It returns nil, an unknown pipeline, if it cannot identify a DataNode.
func (m *Manager) ResolvePipeline(nodes []dfs.DataNodeID, storages []string) (pipeline []blockrecovery.Member) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for i, id := range nodes {
		if n := m.registry.lookupNode(id); id.UUID == "" && n != nil {
			id = n.ID
		} else if id.UUID == "" && id.XferPort != 0 {
			return nil
		}
		member := blockrecovery.Member{Node: id.UUID, Addr: id.TransferAddr()}
		if i < len(storages) {
			member.Storage = storages[i]
		}
		if id.UUID != "" {
			pipeline = append(pipeline, member)
		}
	}
	return pipeline
}

// LocatePipeline returns the locations of a pipeline's members, in order. A DataNode that has not
// registered yet has only its UUID and data transfer address.
func (m *Manager) LocatePipeline(pipeline []blockrecovery.Member) (locs []dfs.ReplicaLoc) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, member := range pipeline {
		if s := m.registry.lookupStorage(member.Node, member.Storage); s != nil {
			locs = append(locs, s.location())
			continue
		}
		addr, _ := netip.ParseAddrPort(member.Addr) // the writer fails on a bad address, and abandons the block
		ip := addr.Addr().String()
		id := dfs.DataNodeID{UUID: member.Node, IP: ip, Host: ip, XferPort: addr.Port()}
		locs = append(locs, dfs.ReplicaLoc{Node: &dfs.DataNodeInfo{DataNodeID: id}, Storage: member.Storage, Type: dfs.StorageDisk})
	}
	return locs
}
