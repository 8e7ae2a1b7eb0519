package blockmanager

import (
	"cmp"
	"net/netip"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/blockrecovery"
)

// LoggedBlock is what the edit log says about a file's last block, while that is incomplete.
type LoggedBlock struct {
	dfs.Block
	// Pipeline lists the DataNodes that the block was being written to. It is nil for an imported
	// file, and for an append that was logged at feature level 3.
	Pipeline    []blockrecovery.Member
	Replication int  // the number of replicas that the block should have
	Exact       bool // the block is committed or being truncated, so its length is final
	GiveUp      bool // see blockrecovery.Evidence
	// Unsynced is how many of the block's last bytes only its writer vouches for.
	Unsynced int64
}

// RecoveryEvidence is what heartbeats and block reports tell about the members of a pipeline.
type RecoveryEvidence struct {
	blockrecovery.Evidence
	// Pipeline lists the logged members and those that reports have revealed. It is nil if some are
	// unknown.
	Pipeline []blockrecovery.Member
	// Awaited has the addresses of the absent and stale members, as far as they are known.
	Awaited []string
	// members lists the members that a recovery can ask. It overlaps with the absent ones, because
	// a DataNode can respond before it has sent its block reports.
	members []recoveryMember
	stale   []*storage // the volumes of the members whose DataNode is stale, but not dead
}

// recoveryMember is a member of a pipeline on a DataNode that is sending heartbeats.
type recoveryMember struct {
	storage *storage
	replica *protocol.Replica // nil if the member is not known to have one
	pending bool              // the DataNode may not have reported its replica yet
	// incarnation is the logged one, if the DataNode has not reported a replica.
	incarnation uint64
}

// MayMemberReturn reports whether a member that does not respond has yet to be declared dead.
func (e *RecoveryEvidence) MayMemberReturn() bool { return e.Absent+len(e.stale) > 0 }

// CanAskMembers reports whether a recovery of the block would find a primary DataNode.
func (e *RecoveryEvidence) CanAskMembers() bool { return len(e.members) > 0 }

// IsUnlocated reports whether no replica is known, although a member that does not respond may have
// one.
func (e *RecoveryEvidence) IsUnlocated() bool { return len(e.Replicas) == 0 && e.IsIncomplete() }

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

	e.Pipeline = slices.DeleteFunc(slices.Clone(b.Pipeline), func(x blockrecovery.Member) bool { return x.Node == "" })
	hasUnlisted := len(e.Pipeline) < len(b.Pipeline)
	for _, p := range m.upToDateOpenReplicas(o) { // a DataNode may be about to join the pipeline
		mayBeMember := b.Pipeline == nil || (p.reported && p.genStamp >= b.GenStamp)
		if findMember(e.Pipeline, p.storage.node) < 0 && mayBeMember {
			e.Pipeline = append(e.Pipeline, p.storage.pipelineMember())
		}
	}

	for _, member := range e.Pipeline {
		m.addMemberToEvidence(e, o, member)
	}
	e.Unlisted = hasUnlisted && len(e.Pipeline) < b.Replication
	if b.Pipeline == nil && len(e.Pipeline) < b.Replication {
		// The others may be any DataNode, including one that has reported no replica.
		e.Pipeline = nil
		e.Empty += min(1, len(m.registry.live))
		e.AddResponse(blockrecovery.Response{IsSilent: true, IsOverdue: m.isStale(nil) && m.registry.haveAllNodesSentBlockReports()})
	}

	// While members are unknown, those that respond need not have the synced bytes.
	if b.Unsynced > 0 && e.Pipeline != nil && !hasUnlisted {
		e.Flushed = b.Length
		e.Block.Length -= b.Unsynced
	}
	return e
}

// findMember returns the index of n in a pipeline, or -1.
func findMember(pipeline []blockrecovery.Member, n *node) int {
	return slices.IndexFunc(pipeline, func(x blockrecovery.Member) bool { return x.Node == n.ID.UUID })
}

// pipelineMember returns the storage as a member of a pipeline, without an incarnation.
func (s *storage) pipelineMember() blockrecovery.Member {
	return blockrecovery.Member{Node: s.node.ID.UUID, Storage: s.Report.UUID, Addr: s.node.ID.TransferAddr()}
}

// isStale reports whether a DataNode is stale or dead. If n is nil, the DataNode has not registered,
// and has been silent since this NameNode started.
func (m *Manager) isStale(n *node) bool {
	if n == nil {
		return m.now.Sub(m.startTime) > m.cfg.Liveness.Stale
	}
	return !n.Alive || m.cluster.IsStale(&n.Node)
}

// addMemberToEvidence classifies one member of a pipeline.
func (m *Manager) addMemberToEvidence(e *RecoveryEvidence, o *openBlock, member blockrecovery.Member) {
	await := func(isOverdue bool) {
		e.AddResponse(blockrecovery.Response{IsSilent: true, IsOverdue: isOverdue})
		e.Awaited = append(e.Awaited, member.Addr)
	}

	n := m.registry.nodes[member.Node]
	x := recoveryMember{storage: m.registry.lookupStorage(member.Node, member.Storage)}
	if n == nil || m.isStale(n) {
		if x.storage != nil && n.Alive {
			e.stale = append(e.stale, x.storage)
		}
		await(m.isStale(n))
		return
	}

	// The DataNode may have put the replica on another volume, or may not have reported it yet.
	var p openReplica
	for _, other := range o.replicas {
		isOnMember := other.storage.node == n && !other.storage.Lost
		if isOnMember && (p.storage == nil || other.genStamp > p.genStamp) {
			p = other
		}
	}

	hasLostNothing := member.Incarnation == n.incarnation
	if member.Incarnation == 0 {
		hasLostNothing = p.target && !p.reported
	}

	replica := protocol.Replica{Block: e.Block, State: dfs.ReplicaRBW}
	switch {
	case p.reported && p.genStamp >= e.Block.GenStamp:
		replica.State, replica.Block.GenStamp = p.state, p.genStamp
		// hdfs-native appends under the old generation stamp, so this report may predate the append.
		mayHaveGrown := p.length < e.Block.Length && p.isFinalizedAs(m.src.Reopening(o.id).Block)
		if p.state == dfs.ReplicaRUR || mayHaveGrown {
			replica.State = dfs.ReplicaRBW
		}
		if replica.State != dfs.ReplicaRBW && p.length >= 0 {
			replica.Block.Length = p.length
		}
		x.storage, x.replica = p.storage, &replica
	case x.storage != nil && hasLostNothing && !p.missing: // its report may be on the way
		x.replica, x.incarnation = &replica, member.Incarnation
	case x.storage == nil || n.failedVolumes > 0: // the replica may be on a volume that is gone
		await(true)
		return
	case n.Reporting || n.Unsettled:
		x.pending = true
		await(false)
	default:
		e.Empty++
	}

	if x.replica != nil {
		e.Replicas = append(e.Replicas, replica)
	}
	e.members = append(e.members, x)
}

// SetIncarnations sets the incarnation of each member of a pipeline whose DataNode is registered.
func (m *Manager) SetIncarnations(pipeline []blockrecovery.Member) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for i, member := range pipeline {
		if n := m.registry.nodes[member.Node]; n != nil {
			pipeline[i].Incarnation = n.incarnation
		}
	}
}

// ListReplicaHolders returns the pipeline with which a complete block is reopened: its healthy
// replicas, and those whose reports are still expected. If they are fewer than the replication
// factor, a zero member follows. The members have no incarnations, which tells this pipeline from
// one that a writer has set up with a new generation stamp.
func (m *Manager) ListReplicaHolders(id dfs.BlockID, replication int) (pipeline []blockrecovery.Member) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	storages := storagesWithHealthyReplica(&m.replicas, id)
	if o := m.open[id]; o != nil {
		storages = append(storages, m.upToDateReplicaStorages(o)...)
	}
	for _, s := range storages {
		if findMember(pipeline, s.node) < 0 {
			pipeline = append(pipeline, s.pipelineMember())
		}
	}
	if len(pipeline) < replication {
		pipeline = append(pipeline, blockrecovery.Member{})
	}
	return pipeline
}

// ResolvePipeline returns the members of the pipeline that a client has named in place of the logged
// one, without incarnations. It skips the empty entries of a block group. Nothing in the result is
// the client's own text.
//
// It returns dfs.UnregisteredDataNode if a DataNode is neither live nor in the logged pipeline,
// because lease recovery would wait for it.
func (m *Manager) ResolvePipeline(logged []blockrecovery.Member, nodes []dfs.DataNodeID, storages []string) ([]blockrecovery.Member, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	var pipeline []blockrecovery.Member
	for i, id := range nodes {
		if n := m.registry.lookupNode(id); id.UUID == "" && n != nil {
			id = n.ID
		}
		isNamed := func(x blockrecovery.Member) bool {
			return x.Node == id.UUID || (id.UUID == "" && x.Addr == id.TransferAddr())
		}

		var member blockrecovery.Member
		if j := slices.IndexFunc(logged, isNamed); j >= 0 {
			member = logged[j]
			member.Incarnation = 0
		}
		if n := m.registry.nodes[id.UUID]; n != nil && n.Alive {
			member.Node, member.Addr = n.ID.UUID, n.ID.TransferAddr()
			if i < len(storages) && n.storageByUUID(storages[i]) != nil {
				member.Storage = n.storageByUUID(storages[i]).Report.UUID
			}
		}

		switch {
		case member.Node == "" && id.XferPort != 0:
			return nil, dfs.Errorf(dfs.UnregisteredDataNode, "DataNode %q in the new pipeline is not registered", cmp.Or(id.UUID, id.TransferAddr()))
		case member.Node != "" && !slices.ContainsFunc(pipeline, isNamed):
			pipeline = append(pipeline, member)
		}
	}

	if len(pipeline) == 0 {
		return nil, dfs.Errorf(dfs.IllegalArgument, "the new pipeline has no DataNode")
	}
	return pipeline, nil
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
		id := parseMemberAddr(member)
		locs = append(locs, dfs.ReplicaLoc{Node: &dfs.DataNodeInfo{DataNodeID: id}, Storage: member.Storage, Type: dfs.StorageDisk})
	}
	return locs
}

// parseMemberAddr returns the ID of a member that has not registered, as far as the log has it.
func parseMemberAddr(member blockrecovery.Member) dfs.DataNodeID {
	addr, _ := netip.ParseAddrPort(member.Addr) // a bad address reaches and matches no DataNode
	ip := addr.Addr().String()
	return dfs.DataNodeID{UUID: member.Node, IP: ip, Host: ip, XferPort: addr.Port()}
}
