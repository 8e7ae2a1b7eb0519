package blockmanager

import (
	"cmp"
	"math"
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/blockrecovery"
)

// This file has the queries about blocks under construction, and block recovery.

// CountFinalizedReplicas returns the number of live DataNodes with a finalized replica of exactly
// b's generation stamp and length.
//
// A block group counts as Config.MinReplication replicas if enough internal blocks for a read are
// finalized, and otherwise as none. It also counts as none if a finalized internal block is longer
// than b's length implies, because the parity would cover the extra bytes and reads would decode
// wrong data.
func (m *Manager) CountFinalizedReplicas(b dfs.Block) int {
	m.mu.RLock()
	defer m.mu.RUnlock()

	if !b.ID.IsStriped() {
		count, _ := m.countFinalizedReplicasOfOneBlock(b)
		return count
	}

	internalBlocks := 0
	for _, internal := range m.src.expandToInternalBlocks(nil, b) {
		count, longer := m.countFinalizedReplicasOfOneBlock(internal)
		if longer {
			return 0
		}
		if internal.Length > 0 {
			internalBlocks += min(count, 1)
		}
	}

	if meta, _ := m.src.Block(b.ID); meta.EC == nil || internalBlocks < max(1, meta.EC.RequiredBlocks(b.Length)) {
		return 0
	}
	return m.cfg.MinReplication
}

// countFinalizedReplicasOfOneBlock counts the finalized replicas of a replicated or internal block.
// It also reports whether any replica has b's generation stamp but is longer than b.
func (m *Manager) countFinalizedReplicasOfOneBlock(b dfs.Block) (count int, longer bool) {
	record := m.replicas.lookupRecord(b.ID)
	if record == nil {
		return 0, false
	}

	count = m.replicas.countReadableReplicas(record)
	if open := m.open[b.ID]; open != nil {
		reopening := m.src.Reopening(b.ID)
		isEmptyAppend := b == reopening.Block
		for _, replica := range open.replicas {
			if isEmptyAppend && replica.isAheadOf(b) {
				return 0, false // an append has begun, so the other members' reports are out of date
			}
			isFinal := replica.reported && replica.state == dfs.ReplicaFinalized && replica.genStamp == b.GenStamp
			if !isFinal || replica.storage.Lost {
				continue
			}
			// A DataNode that has stopped may have reopened its replica without reporting that.
			mayBeOutdated := replica.storage.node.Connection != planner.Connected ||
				!replica.storage.FullyReported
			if isEmptyAppend && mayBeOutdated && !reopening.RenewsGenStamp {
				continue
			}

			longer = longer || replica.length > b.Length
			if replica.length == b.Length && replica.storage.node.Alive {
				count++
			}
		}
	}
	return count, longer
}

// lookupOpenBlocks returns the openBlock of a replicated block, or those of a block group's
// internal blocks.
func (m *Manager) lookupOpenBlocks(id dfs.BlockID) (list []*openBlock) {
	var blockBuf singleBlockBuffer
	for _, block := range m.src.expandToInternalBlocks(blockBuf[:0], dfs.Block{ID: id}) {
		if o := m.open[block.ID]; o != nil {
			list = append(list, o)
		}
	}
	return list
}

// upToDateOpenReplicas returns the replicas that can hold an open block's current data: the
// pipeline targets, and replicas reported with the block's generation stamp or a later one. The
// pipeline targets are unknown after a restart or failover.
//
// The potentially longest replica comes first, because readers take the block's length from it.
// Replicas that are being written keep their pipeline order.
func (m *Manager) upToDateOpenReplicas(open *openBlock) []openReplica {
	meta, _ := m.src.Block(open.id)
	var current, fallback []openReplica
	for _, replica := range open.replicas {
		switch {
		case replica.storage.Lost:
		case replica.fallback && !replica.target:
			fallback = append(fallback, replica)
		case replica.target || replica.genStamp >= meta.GenStamp:
			current = append(current, replica)
		}
	}

	if len(current) == 0 {
		current = fallback
	}

	slices.SortStableFunc(current, func(a, b openReplica) int {
		return cmp.Compare(b.maxLength(), a.maxLength())
	})
	return current
}

// maxLength returns an upper bound for the replica's length. DataNodes do not report the progress
// of a replica that is being written.
func (r *openReplica) maxLength() int64 {
	switch {
	case r.missing:
		return -1
	case !r.reported || r.state == dfs.ReplicaRBW || r.state == dfs.ReplicaRUR:
		return math.MaxInt64
	}
	return r.length
}

func (m *Manager) upToDateReplicaStorages(o *openBlock) []*storage {
	var list []*storage
	for _, p := range m.upToDateOpenReplicas(o) {
		list = append(list, p.storage)
	}
	return list
}

// HasUnfinalizedReplica reports whether a live DataNode has reported a replica of a replicated
// block under construction that is unfinalized or corrupt.
func (m *Manager) HasUnfinalizedReplica(id dfs.BlockID) bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	o := m.open[id]
	return o != nil && slices.ContainsFunc(m.upToDateOpenReplicas(o), func(p openReplica) bool {
		return p.reported && p.storage.node.Alive && (p.corrupt || p.state != dfs.ReplicaFinalized)
	})
}

// ExpectedLocations returns the locations of an open block; for a block group, in index order.
func (m *Manager) ExpectedLocations(id dfs.BlockID) (list []protocol.Target) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, o := range m.lookupOpenBlocks(id) {
		list = append(list, storagesToTargets(m.upToDateReplicaStorages(o))...)
	}
	return list
}

// storagesWithHealthyReplica returns the storages that have a healthy replica of a complete block.
func storagesWithHealthyReplica(t *blocksMap, id dfs.BlockID) (list []*storage) {
	r := t.lookupRecord(id)
	if r == nil {
		return nil
	}

	var buf slotBuffer
	for _, slot := range t.appendReplicaSlots(buf[:0], r) {
		if s, state := t.classifyReplica(slot); state.IsReadable() {
			list = append(list, s)
		}
	}
	return list
}

// StartBlockRecovery offers a block recovery command to the suitable DataNodes. The first one to
// send a heartbeat becomes the primary, so a DataNode that has just gone silent causes no delay. It
// returns false if no DataNode can be asked, or too few to decode a block group.
func (m *Manager) StartBlockRecovery(now time.Time, rec Recovery) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advanceClock(now)

	block := rec.Block.Block
	if !m.isBlockIncomplete(block.ID) {
		return false
	}

	// A block group's recovery state is kept with internal block 0.
	meta := protocol.BlockMeta{GenStamp: block.GenStamp, Length: block.Length}
	open := m.getOrCreateOpenBlock(block.ID, meta)
	if open.recoveryAttempts == 0 {
		open.recoveryBegan = m.now
	}

	cmd := protocol.Command{
		Kind:       protocol.CmdRecover,
		Block:      block,
		RecoveryID: rec.ID,
		NewLength:  rec.NewLength,
	}

	// Complete the command, and find the DataNodes that could be its primary.
	var candidates []recoveryMember
	var reconstructor *storage
	switch {
	case block.ID.IsStriped():
		candidates = setRecoveryTargets(&cmd, m.prepareStripedRecovery(&cmd))
		candidates = preferMembers(candidates, runsRedoubt)
	case rec.Source.ID != 0:
		holders := storagesWithHealthyReplica(&m.replicas, rec.Source.ID)
		if source := m.open[rec.Source.ID]; source != nil && !source.complete { // it stays committed
			holders = m.upToDateReplicaStorages(source)
		}
		candidates = setRecoveryTargets(&cmd, holders)
		cmd.Sources = []protocol.BlockSource{{Block: rec.Source, Targets: cmd.Targets}}
		_, cmd.Sum, _ = m.groups.ReconstructionSources(rec.Source.ID)
		reconstructor = m.chooseReconstructor(block, rec.Source.ID, candidates)
		if reconstructor != nil {
			candidates = append(candidates, recoveryMember{storage: reconstructor})
		}
	default:
		evidence := m.collectRecoveryEvidence(rec.Block)
		candidates = prepareReplicatedRecovery(&cmd, evidence)

		// The best members may answer a primary, and yet accept no command. That happens to a
		// DataNode whose full disks can't store the epoch of a new NameNode.
		if open.isOfferPending && slices.ContainsFunc(evidence.members, runsRedoubt) {
			candidates = preferMembers(evidence.members, runsRedoubt)
		}

		// A member may send heartbeats, and yet never answer.
		if m.now.Sub(open.recoveryBegan) >= m.cfg.Liveness.Stale {
			cmd.Overdue = len(cmd.Targets)
		}
		if open.recoveryAttempts == 0 && !rec.Block.GiveUp {
			m.guardAgainstIsolatedPrimary(&cmd)
		}
	}
	if len(candidates) == 0 {
		return false
	}

	m.withdrawRecoveryOffers(open, nil)
	open.reconstructor = nil
	open.recoveryAttempts++
	open.isOfferPending = true

	// The previous primary may be unable to reach the others.
	isAlternative := func(member recoveryMember) bool {
		return member.storage.node != open.primary && !m.cluster.IsStale(member.storage.Node)
	}
	isHealthy := func(member recoveryMember) bool {
		return m.cluster.VolumeHealth(&member.storage.Volume) == planner.Healthy
	}
	for _, member := range preferMembers(preferMembers(candidates, isAlternative), isHealthy) {
		switch {
		case member.storage == reconstructor: // it acts only if the holders do not, so they get no copy
			open.reconstructor = reconstructor.node
			m.setTruncateCopyTargets(&cmd, open, member.storage.node, candidates)
		case rec.Source.ID != 0:
			m.setTruncateCopyTargets(&cmd, open, member.storage.node, nil)
		}
		cmd.Incarnation = member.incarnation
		m.scheduleCommand(member.storage.node, cmd)
		member.storage.node.requestHeartbeat()
		open.candidates = append(open.candidates, member.storage.node)
	}
	m.setRecoveryID(open, rec.ID)
	return true
}

// guardAgainstIsolatedPrimary makes the recovery cmd fail if its primary reaches neither of two
// other DataNodes. The primary is then the more likely one to be at fault, and its replica could
// never be copied. If the pipeline has only one other member, the second DataNode is any healthy
// one.
func (m *Manager) guardAgainstIsolatedPrimary(cmd *protocol.Command) {
	var members []*node
	for _, t := range cmd.Targets {
		if n := m.registry.lookupNode(t.Node); n != nil && m.cluster.NodeHealth(&n.Node) < planner.Down {
			members = append(members, n)
		}
	}

	if len(members) == 2 {
		isBystander := func(n *node) bool {
			return !slices.Contains(members, n) && m.cluster.NodeHealth(&n.Node) == planner.Healthy
		}
		if i := slices.IndexFunc(m.registry.live, isBystander); i >= 0 {
			cmd.Bystander = m.registry.live[i].addressKey()
		}
	}

	if len(members) > 2 || cmd.Bystander != "" {
		cmd.MinReplicas = 2
	}
}

// chooseReconstructor returns a storage for block b, whose DataNode is not among the holders of the
// source and would reconstruct that from its parity group. It returns nil if that is impossible.
func (m *Manager) chooseReconstructor(b dfs.Block, source dfs.BlockID, holders []recoveryMember) *storage {
	if m.groups.DegradedReadVolume(source) == nil {
		return nil
	}

	meta, _ := m.src.Block(b.ID)
	p := m.newPlacement(b.Length, meta.Policy)
	for _, holder := range holders {
		p.exclude = append(p.exclude, holder.storage.node)
	}

	for _, s := range p.chooseTargets(3) {
		if !s.node.IsHadoop {
			return s
		}
	}
	return nil
}

// mustDeferRecoveryOffer reports whether n must leave a copy-on-truncate to another candidate for
// now. It would have to reconstruct the source from its parity group, which is a last resort.
func (m *Manager) mustDeferRecoveryOffer(o *openBlock, n *node) bool {
	isPunctual := func(other *node) bool {
		return other != n && m.now.Sub(other.LastHeartbeat) < m.cfg.Liveness.Heartbeat*3/2
	}
	return n == o.reconstructor && slices.ContainsFunc(o.candidates, isPunctual)
}

// setRecoveryID records a block's scheduled recovery, or its end if id is 0.
func (m *Manager) setRecoveryID(o *openBlock, id dfs.GenStamp) {
	if (o.recoveryID != 0) != (id != 0) {
		m.recoveries += counterDelta(id != 0)
	}
	o.recoveryID = id
}

// withdrawRecoveryOffers withdraws a block's recovery command from all DataNodes except primary,
// which may be nil.
func (m *Manager) withdrawRecoveryOffers(o *openBlock, primary *node) {
	for _, n := range o.candidates {
		if n != primary {
			m.removePendingOperation(m.pending.find(protocol.CmdRecover, n, o.id))
		}
	}
	o.candidates, o.isOfferPending = nil, false
	if primary != nil {
		o.primary, o.candidates = primary, []*node{primary}
	}
}

// setRecoveryTargets makes the storages the targets of c, and returns them as candidates.
func setRecoveryTargets(c *protocol.Command, storages []*storage) (candidates []recoveryMember) {
	c.Targets = storagesToTargets(storages)
	for _, s := range storages {
		candidates = append(candidates, recoveryMember{storage: s})
	}
	return candidates
}

// prepareReplicatedRecovery adds the members of a pipeline to cmd, and returns the candidates for
// the primary. Those with the best replicas come first, because a primary copies its own replica to
// the members that have a short one.
func prepareReplicatedRecovery(cmd *protocol.Command, evidence *RecoveryEvidence) []recoveryMember {
	cmd.Members = protocol.RecoveryMembers{
		Absent:   evidence.Absent,
		Stale:    evidence.Stale,
		GiveUp:   evidence.GiveUp,
		Unlisted: evidence.Unlisted,
	}
	cmd.Block, cmd.Flushed = evidence.Block, evidence.Flushed

	decision := blockrecovery.Decide(evidence.Evidence)
	isWitness := func(member recoveryMember) bool {
		return member.replica != nil && blockrecovery.IsWitness(*member.replica, evidence.Block)
	}
	isLongEnough := func(member recoveryMember) bool {
		return member.replica != nil && member.replica.Block.Length >= decision.Length
	}
	best := preferMembers(preferMembers(evidence.members, isWitness), isLongEnough)

	// A Hadoop DataNode truncates to the shortest replica that it finds, and ignores the members
	// that do not respond. If it must be the primary, it is told only of the best replicas.
	targets := evidence.members
	if !slices.ContainsFunc(targets, runsRedoubt) {
		targets = best
	} else if !slices.ContainsFunc(best, runsRedoubt) {
		best = targets
	}

	for _, member := range targets {
		cmd.Targets = append(cmd.Targets, member.storage.ToCommandTarget())
		if member.pending {
			cmd.Members.Absent-- // the primary asks it
		}
	}

	// A stale DataNode may only have lost touch with this NameNode, so it gets a last chance.
	if decision.Unproven && slices.ContainsFunc(targets, runsRedoubt) {
		cmd.Targets = append(cmd.Targets, storagesToTargets(evidence.stale)...)
		cmd.Overdue = len(evidence.stale)
		cmd.Members.Stale -= len(evidence.stale)
	}
	return preferMembers(best, runsRedoubt)
}

// preferMembers returns the members that satisfy isPreferred, or all of them if none does.
func preferMembers(all []recoveryMember, isPreferred func(recoveryMember) bool) []recoveryMember {
	if !slices.ContainsFunc(all, isPreferred) {
		return all
	}
	return slices.DeleteFunc(slices.Clone(all), func(x recoveryMember) bool { return !isPreferred(x) })
}

func runsRedoubt(member recoveryMember) bool { return !member.storage.node.IsHadoop }

func isOnHadoopDataNode(s *storage) bool { return s.node.IsHadoop }

// filterResponsiveStorages filters the list in place, keeping the storages on DataNodes that are
// neither dead nor stale.
func (m *Manager) filterResponsiveStorages(list []*storage) []*storage {
	return slices.DeleteFunc(list, func(s *storage) bool {
		return !s.node.Alive || m.cluster.IsStale(&s.node.Node)
	})
}

// keepOneStoragePerNode returns the first storage of each DataNode. A DataNode may have reported a
// replica on several volumes, but it uses only one, and refuses to begin the same recovery twice.
func keepOneStoragePerNode(list []*storage) (kept []*storage) {
	for _, s := range list {
		if !slices.ContainsFunc(kept, func(other *storage) bool { return other.node == s.node }) {
			kept = append(kept, s)
		}
	}
	return kept
}

// prepareStripedRecovery adds a block group's policy and internal blocks to a recovery command, and
// returns their storages. It returns nil if too few internal blocks are available to decode a
// stripe, since absent DataNodes might have the rest.
func (m *Manager) prepareStripedRecovery(cmd *protocol.Command) (live []*storage) {
	for _, open := range m.lookupOpenBlocks(cmd.Block.ID) {
		storages := keepOneStoragePerNode(m.filterResponsiveStorages(m.upToDateReplicaStorages(open)))
		if len(storages) > 0 {
			cmd.Sources = append(cmd.Sources, protocol.BlockSource{
				Block:   dfs.Block{ID: open.id, GenStamp: cmd.Block.GenStamp},
				Targets: storagesToTargets(storages),
			})
			live = append(live, storages...)
		}
	}

	meta, _ := m.src.Block(cmd.Block.ID)
	if meta.EC == nil || len(cmd.Sources) < meta.EC.Data {
		return nil
	}
	cmd.Stripe = &protocol.Stripe{Policy: *meta.EC, Group: cmd.Block}
	return live
}

// maxAttemptsToReplicateCopy is how often a copy-on-truncate insists on a second replica. If the
// targets stay unreachable, the file is closed with one, and repair looks for other targets.
const maxAttemptsToReplicateCopy = 4

// setTruncateCopyTargets chooses the storages for the new block of the copy-on-truncate cmd,
// starting with one on the primary DataNode.
func (m *Manager) setTruncateCopyTargets(
	cmd *protocol.Command, open *openBlock, primary *node, excluded []recoveryMember,
) {
	meta, _ := m.src.Block(cmd.Block.ID)
	want := int(meta.Replication)
	if dfs.ParityGroupSize(meta.Policy) > 0 {
		want = 2 // a RAID-5 block has two replicas until parity protects it
	}

	// A source in a parity group may be deleted once the copy is committed, so the copy must survive
	// a failure from the start. With a spare target, a silent one causes no delay.
	source, _ := m.src.Block(cmd.Sources[0].Block.ID)
	if source.Group != 0 && want > 1 && open.recoveryAttempts <= maxAttemptsToReplicateCopy {
		cmd.MinReplicas, want = 2, max(want, 3)
	}

	p := m.newPlacement(cmd.Block.Length, meta.Policy)
	p.writer, p.exclude = primary, []*node{primary}
	for _, member := range excluded {
		p.exclude = append(p.exclude, member.storage.node)
	}

	cmd.Targets = nil
	if len(primary.storages) > 0 {
		p.chosen = append(p.chosen, primary.storages[0])
		cmd.Targets = append(cmd.Targets, primary.storages[0].ToCommandTarget())
	}
	for _, s := range p.chooseTargets(want - 1) {
		cmd.Targets = append(cmd.Targets, s.ToCommandTarget())
	}
}

// CanCopyOrReconstruct reports whether a complete block has a healthy replica, or can be
// reconstructed from its parity group.
func (m *Manager) CanCopyOrReconstruct(id dfs.BlockID) bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return len(storagesWithHealthyReplica(&m.replicas, id)) > 0 || m.groups.DegradedReadVolume(id) != nil
}
