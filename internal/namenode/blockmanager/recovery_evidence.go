package blockmanager

import (
	"cmp"
	"net/netip"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/blockrecovery"
	"redoubt/internal/protocol/feature"
)

// LoggedBlock is what the edit log says about a file's last block, while that is incomplete.
type LoggedBlock struct {
	dfs.Block
	// Pipeline lists the DataNodes that the block was being written to.
	Pipeline    blockrecovery.Pipeline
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
	// MayDenyReplica is set if an awaited member runs without one of its volumes. If that is not
	// configured any more, the member tells a reader that it has no replica.
	MayDenyReplica bool
	// Incarnations changes whenever a member restarts, or its volumes change.
	Incarnations uint64
	// EmptyWitnesses has the UUIDs of the members that a reader should ask about a block that seems
	// unwritten. Each of them alone can prove that the block is empty. It is nil for other blocks.
	EmptyWitnesses []string
	// members lists the members that a recovery can ask. It overlaps with the absent ones, because
	// a DataNode can respond before it has sent its block reports.
	members []recoveryMember
	stale   []*storage // the volumes of the members whose DataNode is stale, but not dead

	hasAvailableWitness bool // a member that is believed to be a witness is not down
}

// recoveryMember is a member of a pipeline on a DataNode that is sending heartbeats.
type recoveryMember struct {
	storage *storage
	replica *protocol.Replica // nil if the member is not known to have one
	pending bool              // the DataNode may not have reported its replica yet
	// incarnation is the logged one, if the DataNode has not reported a replica.
	incarnation uint64
	// hasLoggedIncarnation is set if the DataNode has lost nothing since the pipeline was logged.
	hasLoggedIncarnation bool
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
	return slices.ContainsFunc(e.Replicas, func(r protocol.Replica) bool {
		return blockrecovery.IsWitness(r, e.Block)
	})
}

// SeemsUnwritten reports whether the writer has yet to set up the pipeline of a new block, or has
// failed to. Reports may be on the way, so only the EmptyWitnesses can tell for certain.
func (e *RecoveryEvidence) SeemsUnwritten() bool { return len(e.EmptyWitnesses) > 0 }

// IsLengthAvailable reports whether a reader can learn the block's length now, and so open the
// file. A witness tells it; if there is none, the reports of all members must prove it.
func (e *RecoveryEvidence) IsLengthAvailable() bool {
	if e.HasWitness() {
		return e.hasAvailableWitness
	}
	decision := blockrecovery.Decide(e.Evidence)
	return decision.Verdict == blockrecovery.Recover && !decision.Unproven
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
	evidence := m.classifyMembers(b, true)
	if evidence.Stale == 0 || b.Unsynced == 0 {
		return evidence
	}

	// The stale member may be the only one that an append has reached. Any other has had the time to
	// report that it was reached, so fsck and lease recovery must no longer assume it.
	return m.classifyMembers(b, false)
}

// classifyMembers collects the evidence. With mayReportsLag, a member whose last report is from
// before an append counts as having received it.
func (m *Manager) classifyMembers(b LoggedBlock, mayReportsLag bool) *RecoveryEvidence {
	evidence := &RecoveryEvidence{
		Evidence: blockrecovery.Evidence{Block: b.Block, Exact: b.Exact, GiveUp: b.GiveUp},
	}
	open := m.open[b.ID]
	if open == nil || b.ID.IsStriped() {
		open = &openBlock{id: b.ID}
	}

	evidence.Pipeline = b.Pipeline.Listed()
	hasListed := len(evidence.Pipeline) > 0
	for _, replica := range m.upToDateOpenReplicas(open) { // a DataNode may be about to join the pipeline
		mayBeMember := !b.Pipeline.IsLogged() || (replica.reported && replica.genStamp >= b.GenStamp)
		if findMember(evidence.Pipeline, replica.storage.node) < 0 && mayBeMember {
			evidence.Pipeline = append(evidence.Pipeline, replica.storage.pipelineMember())
		}
	}

	for _, member := range evidence.Pipeline {
		m.addMemberToEvidence(evidence, open, member, mayReportsLag)
	}

	if b.Unsynced > 0 {
		evidence.Flushed = b.Length
		evidence.Block.Length -= b.Unsynced
	}

	isOverdue := m.isStale(nil) && m.registry.haveAllNodesSentBlockReports()
	switch {
	case len(evidence.Pipeline) >= b.Replication:
	case !hasListed:
		// The members may be any DataNodes, including one that has reported no replica. Those that
		// respond need not have the synced bytes, so a silent one leaves the length unproven.
		evidence.Pipeline = nil
		evidence.Empty += min(1, len(m.registry.live))
		evidence.AddResponse(blockrecovery.Response{IsSilent: true, IsOverdue: isOverdue})
	case b.Pipeline.HasUnlisted():
		// Such a replica need not exist, as in a cluster with fewer DataNodes than replicas.
		evidence.Unlisted = !isOverdue || m.registry.isAnyDiskAway()
	}

	evidence.EmptyWitnesses = m.chooseEmptyWitnesses(evidence, open)
	return evidence
}

// chooseEmptyWitnesses returns RecoveryEvidence.EmptyWitnesses.
func (m *Manager) chooseEmptyWitnesses(evidence *RecoveryEvidence, open *openBlock) (uuids []string) {
	// A DataNode that is out of contact may have restarted without this NameNode's knowledge.
	var witnesses []recoveryMember
	for _, member := range evidence.members {
		isInContact := !m.cluster.IsOutOfContact(member.storage.Node)
		if isInContact && member.replica != nil && evidence.CanProveEmpty(member.hasLoggedIncarnation) {
			witnesses = append(witnesses, member)
		}
	}

	// No byte is sent until every member has created its replica.
	lacksReplica := func(member recoveryMember) bool { return member.incarnation != 0 }
	hasBytes := func(replica openReplica) bool { return replica.reported && replica.length != 0 }
	if !slices.ContainsFunc(witnesses, lacksReplica) || slices.ContainsFunc(open.replicas, hasBytes) {
		return nil
	}

	// A reader fails unless all of them answer, and one without a volume can't rule out a replica.
	isLikelyToAnswer := func(member recoveryMember) bool {
		return !m.isMissing(member.storage.Node) && member.storage.node.failedVolumes == 0
	}
	for _, member := range preferMembers(witnesses, isLikelyToAnswer) {
		uuids = append(uuids, member.storage.node.ID.UUID)
	}
	return uuids
}

// findMember returns the index of n in a pipeline, or -1.
func findMember(pipeline []blockrecovery.Member, n *node) int {
	return slices.IndexFunc(pipeline, func(x blockrecovery.Member) bool { return x.Node == n.ID.UUID })
}

// pipelineMember returns the storage as a member of a pipeline, without an incarnation.
func (s *storage) pipelineMember() blockrecovery.Member {
	return blockrecovery.Member{Node: s.node.ID.UUID, Storage: s.Report.UUID, Addr: s.node.ID.TransferAddr()}
}

// isStale reports whether a DataNode is stale or dead. If n is nil, the DataNode has not
// registered, and has been silent since this NameNode started.
func (m *Manager) isStale(n *node) bool {
	if n == nil {
		return m.now.Sub(m.startTime) > m.cfg.Liveness.Stale
	}
	return !n.Alive || m.cluster.IsStale(&n.Node)
}

// addMemberToEvidence classifies one member of a pipeline.
func (m *Manager) addMemberToEvidence(
	evidence *RecoveryEvidence, open *openBlock, member blockrecovery.Member, mayReportsLag bool,
) {
	await := func(isOverdue bool) {
		evidence.AddResponse(blockrecovery.Response{IsSilent: true, IsOverdue: isOverdue})
		evidence.Awaited = append(evidence.Awaited, member.Addr)
	}

	n := m.registry.nodes[member.Node]
	if n != nil {
		evidence.Incarnations += n.incarnation
	}
	entry := recoveryMember{storage: m.registry.lookupStorage(member.Node, member.Storage)}
	if n == nil || m.isStale(n) {
		if entry.storage != nil && n.Alive {
			evidence.stale = append(evidence.stale, entry.storage)
		}
		await(m.isStale(n))
		return
	}

	// A recovery would give a foreign replica a valid generation stamp. Without the member, it could
	// take the block for empty.
	if m.hasForeignReplica(n, open.id) {
		await(true)
		return
	}

	// The DataNode may have put the replica on another volume, or may not have reported it yet.
	var newest openReplica
	for _, other := range open.replicas {
		isOnMember := other.storage.node == n && !other.storage.Lost
		if isOnMember && (newest.storage == nil || other.genStamp > newest.genStamp) {
			newest = other
		}
	}

	hasLostNothing := member.Incarnation == n.incarnation
	entry.hasLoggedIncarnation = hasLostNothing && member.Incarnation != 0
	if member.Incarnation == 0 {
		hasLostNothing = newest.target && !newest.reported
	}

	lacksVolume := entry.storage == nil || n.lacksVolumeOfReplica(open, member, evidence.Block.GenStamp)
	replica := protocol.Replica{Block: evidence.Block, State: dfs.ReplicaRBW}
	switch {
	case newest.reported && newest.genStamp >= evidence.Block.GenStamp:
		replica.State, replica.Block.GenStamp = newest.state, newest.genStamp
		// hdfs-native appends under the old generation stamp, so this report may predate the append.
		mayHaveGrown := mayReportsLag && newest.length < evidence.Block.Length &&
			newest.isFinalizedAs(m.src.Reopening(open.id).Block)
		if newest.state == dfs.ReplicaRUR || mayHaveGrown {
			replica.State = dfs.ReplicaRBW
		}
		replica.State = blockrecovery.StateAsEvidence(replica.State, newest.corrupt)
		if replica.State != dfs.ReplicaRBW && newest.length >= 0 {
			replica.Block.Length = newest.length
		}
		entry.storage, entry.replica = newest.storage, &replica
	case entry.storage != nil && hasLostNothing && !newest.missing: // its report may be on the way
		entry.replica, entry.incarnation = &replica, member.Incarnation
	case lacksVolume || n.failedVolumes > 0: // the replica may be on a volume that is gone
		evidence.MayDenyReplica = evidence.MayDenyReplica || lacksVolume
		await(true)
		return
	case n.Reporting || n.Unsettled:
		entry.pending = true
		await(false)
	default:
		evidence.Empty++
	}

	if entry.replica != nil {
		evidence.Replicas = append(evidence.Replicas, replica)
		hasLoggedLength := replica.Block.Length >= evidence.Block.Length // or readers refuse its length
		if blockrecovery.IsWitness(replica, evidence.Block) && hasLoggedLength && !m.cluster.IsDown(&n.Node) {
			evidence.hasAvailableWitness = true
		}
	}
	evidence.members = append(evidence.members, entry)
}

// lacksVolumeOfReplica reports whether n, which is a member of an open block's pipeline, runs
// without a volume that has or may have its replica.
func (n *node) lacksVolumeOfReplica(open *openBlock, member blockrecovery.Member, stamp dfs.GenStamp) bool {
	if member.Volumes != "" {
		return !n.volumeSet().Includes(member.Volumes)
	}

	// Without logged volumes, only a report to this NameNode tells where the replica is.
	return slices.ContainsFunc(open.replicas, func(r openReplica) bool {
		return r.storage.node == n && r.reported && r.genStamp >= stamp &&
			n.storageByUUID(r.storage.Report.UUID) == nil
	})
}

// volumeSet returns the volumes that n has in service.
func (n *node) volumeSet() (set blockrecovery.VolumeSet) {
	for _, s := range n.storages {
		set = set.With(s.Report.UUID)
	}
	return set
}

// DescribeMembers adds to the members of a pipeline what tells later whether they may have lost
// their replicas, as far as the feature level can log it. It skips unregistered DataNodes.
func (m *Manager) DescribeMembers(pipeline []blockrecovery.Member, level feature.Level) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for i := range pipeline {
		member := &pipeline[i]
		n := m.registry.nodes[member.Node]
		if n == nil {
			continue
		}

		member.Incarnation = n.incarnation
		// An earlier member keeps its volumes, because its replica's may have left service since.
		if member.Volumes == "" && len(n.storages) > 1 && level >= feature.MemberVolumes {
			member.Volumes = n.volumeSet()
		}
	}
}

// ListReplicaHolders returns the pipeline with which a complete block is reopened: its healthy
// replicas, and those whose reports are still expected. If they are fewer than the replication
// factor, others may be unlisted. The members have no incarnations; see Pipeline.HasOldGenStamp.
func (m *Manager) ListReplicaHolders(id dfs.BlockID, replication int) []blockrecovery.Member {
	m.mu.RLock()
	defer m.mu.RUnlock()

	storages := storagesWithHealthyReplica(&m.replicas, id)
	if o := m.open[id]; o != nil {
		storages = append(storages, m.upToDateReplicaStorages(o)...)
	}

	var pipeline blockrecovery.Pipeline
	for _, s := range storages {
		if findMember(pipeline, s.node) < 0 {
			pipeline = append(pipeline, s.pipelineMember())
		}
	}
	if len(pipeline) < replication {
		return pipeline.WithUnlisted()
	}
	return pipeline
}

// ResolvePipeline returns the members of the pipeline that a client has named in place of the
// logged one, without incarnations. It skips the empty entries of a block group. Nothing in the
// result is the client's own text.
//
// It returns dfs.UnregisteredDataNode if a DataNode is neither live nor in the logged pipeline,
// because lease recovery would wait for it.
func (m *Manager) ResolvePipeline(
	logged []blockrecovery.Member, nodes []dfs.DataNodeID, storages []string,
) ([]blockrecovery.Member, error) {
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
			return nil, dfs.Errorf(dfs.UnregisteredDataNode,
				"DataNode %q in the new pipeline is not registered", cmp.Or(id.UUID, id.TransferAddr()))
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
		locs = append(locs, dfs.ReplicaLoc{
			Node:    &dfs.DataNodeInfo{DataNodeID: id},
			Storage: member.Storage,
			Type:    dfs.StorageDisk,
		})
	}
	return locs
}

// parseMemberAddr returns the ID of a member that has not registered, as far as the log has it.
func parseMemberAddr(member blockrecovery.Member) dfs.DataNodeID {
	addr, _ := netip.ParseAddrPort(member.Addr) // a bad address reaches and matches no DataNode
	ip := addr.Addr().String()
	return dfs.DataNodeID{UUID: member.Node, IP: ip, Host: ip, XferPort: addr.Port()}
}
