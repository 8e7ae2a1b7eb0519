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
	for _, u := range m.src.expandToInternalBlocks(nil, b) {
		count, longer := m.countFinalizedReplicasOfOneBlock(u)
		if longer {
			return 0
		}
		if u.Length > 0 {
			internalBlocks += min(count, 1)
		}
	}

	if f, _ := m.src.Block(b.ID); f.EC == nil || internalBlocks < max(1, f.EC.RequiredBlocks(b.Length)) {
		return 0
	}
	return m.cfg.MinReplication
}

// countFinalizedReplicasOfOneBlock counts the finalized replicas of a replicated or internal block.
// It also reports whether any replica has b's generation stamp but is longer than b.
func (m *Manager) countFinalizedReplicasOfOneBlock(b dfs.Block) (count int, longer bool) {
	r := m.replicas.lookupRecord(b.ID)
	if r == nil {
		return 0, false
	}

	count = m.replicas.countReadableReplicas(r)
	if o := m.open[b.ID]; o != nil {
		reopening := m.src.Reopening(b.ID)
		isEmptyAppend := b == reopening.Block
		for _, p := range o.replicas {
			if isEmptyAppend && p.isAheadOf(b) {
				return 0, false // an append has begun, so the other members' reports are out of date
			}
			isFinal := p.reported && p.state == dfs.ReplicaFinalized && p.genStamp == b.GenStamp
			if !isFinal || p.storage.Lost {
				continue
			}
			// A DataNode that has stopped may have reopened its replica without reporting that.
			mayBeOutdated := p.storage.node.Connection != planner.Connected || !p.storage.FullyReported
			if isEmptyAppend && mayBeOutdated && !reopening.RenewsGenStamp {
				continue
			}

			longer = longer || p.length > b.Length
			if p.length == b.Length && p.storage.node.Alive {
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
	for _, u := range m.src.expandToInternalBlocks(blockBuf[:0], dfs.Block{ID: id}) {
		if o := m.open[u.ID]; o != nil {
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
func (m *Manager) upToDateOpenReplicas(o *openBlock) []openReplica {
	f, _ := m.src.Block(o.id)
	var current, fallback []openReplica
	for _, p := range o.replicas {
		switch {
		case p.storage.Lost:
		case p.fallback && !p.target:
			fallback = append(fallback, p)
		case p.target || p.genStamp >= f.GenStamp:
			current = append(current, p)
		}
	}
	if len(current) == 0 {
		current = fallback
	}
	slices.SortStableFunc(current, func(a, b openReplica) int { return cmp.Compare(b.maxLength(), a.maxLength()) })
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
	for _, sl := range t.appendReplicaSlots(buf[:0], r) {
		if s, state := t.classifyReplica(sl); state.IsReadable() {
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
	b := rec.Block.Block
	if !m.isBlockIncomplete(b.ID) {
		return false
	}

	// A block group's recovery state is kept with internal block 0.
	o := m.getOrCreateOpenBlock(b.ID, protocol.BlockMeta{GenStamp: b.GenStamp, Length: b.Length})
	c := protocol.Command{Kind: protocol.CmdRecover, Block: b, RecoveryID: rec.ID, NewLength: rec.NewLength}
	if o.recoveryAttempts == 0 {
		o.recoveryBegan = m.now
	}

	var candidates []recoveryMember
	var reconstructor *storage
	switch {
	case b.ID.IsStriped():
		candidates = setRecoveryTargets(&c, m.prepareStripedRecovery(&c))
		candidates = preferMembers(candidates, func(x recoveryMember) bool { return !x.storage.node.IsHadoop })
	case rec.Source.ID != 0:
		candidates = setRecoveryTargets(&c, storagesWithHealthyReplica(&m.replicas, rec.Source.ID))
		c.Sources = []protocol.BlockSource{{Block: rec.Source, Targets: c.Targets}}
		_, c.Sum, _ = m.groups.ReconstructionSources(rec.Source.ID)
		reconstructor = m.chooseReconstructor(b, rec.Source.ID, candidates)
		if reconstructor != nil {
			candidates = append(candidates, recoveryMember{storage: reconstructor})
		}
	default:
		candidates = prepareReplicatedRecovery(&c, m.collectRecoveryEvidence(rec.Block))
		if m.now.Sub(o.recoveryBegan) >= m.cfg.Liveness.Stale { // a member may send heartbeats, and yet never answer
			c.Overdue = len(c.Targets)
		}
		if o.recoveryAttempts == 0 && !rec.Block.GiveUp {
			m.guardAgainstIsolatedPrimary(&c)
		}
	}
	if len(candidates) == 0 {
		return false
	}

	m.withdrawRecoveryOffers(o, nil)
	o.reconstructor = nil
	o.recoveryAttempts++

	// The previous primary may be unable to reach the others.
	isAlternative := func(x recoveryMember) bool { return x.storage.node != o.primary && !m.cluster.IsStale(x.storage.Node) }
	isHealthy := func(x recoveryMember) bool { return m.cluster.VolumeHealth(&x.storage.Volume) == planner.Healthy }
	for _, x := range preferMembers(preferMembers(candidates, isAlternative), isHealthy) {
		switch {
		case x.storage == reconstructor: // it acts only if the holders do not, so they get no copy
			o.reconstructor = reconstructor.node
			m.setTruncateCopyTargets(&c, o, x.storage.node, candidates)
		case rec.Source.ID != 0:
			m.setTruncateCopyTargets(&c, o, x.storage.node, nil)
		}
		c.Incarnation = x.incarnation
		m.scheduleCommand(x.storage.node, c)
		o.candidates = append(o.candidates, x.storage.node)
	}
	m.setRecoveryID(o, rec.ID)
	return true
}

// guardAgainstIsolatedPrimary makes the recovery c fail if its primary reaches neither of two other
// DataNodes. The primary is then the more likely one to be at fault, and its replica could never be
// copied. If the pipeline has only one other member, the second DataNode is any healthy one.
func (m *Manager) guardAgainstIsolatedPrimary(c *protocol.Command) {
	var members []*node
	for _, t := range c.Targets {
		if n := m.registry.lookupNode(t.Node); n != nil && m.cluster.NodeHealth(&n.Node) < planner.Down {
			members = append(members, n)
		}
	}
	if len(members) == 2 {
		isBystander := func(n *node) bool {
			return !slices.Contains(members, n) && m.cluster.NodeHealth(&n.Node) == planner.Healthy
		}
		if i := slices.IndexFunc(m.registry.live, isBystander); i >= 0 {
			c.Bystander = m.registry.live[i].addressKey()
		}
	}
	if len(members) > 2 || c.Bystander != "" {
		c.MinReplicas = 2
	}
}

// chooseReconstructor returns a storage for block b, whose DataNode is not among the holders of the
// source and would reconstruct that from its parity group. It returns nil if that is impossible.
func (m *Manager) chooseReconstructor(b dfs.Block, source dfs.BlockID, holders []recoveryMember) *storage {
	if m.groups.DegradedReadVolume(source) == nil {
		return nil
	}
	f, _ := m.src.Block(b.ID)
	p := m.newPlacement(b.Length, f.Policy)
	for _, x := range holders {
		p.exclude = append(p.exclude, x.storage.node)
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
	o.candidates = nil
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

// prepareReplicatedRecovery adds the members of a pipeline to c, and returns the candidates for the
// primary. Those with the best replicas come first, because a primary copies its own replica to the
// members that have a short one.
func prepareReplicatedRecovery(c *protocol.Command, e *RecoveryEvidence) []recoveryMember {
	c.Members = protocol.RecoveryMembers{Absent: e.Absent, Stale: e.Stale, GiveUp: e.GiveUp, Unlisted: e.Unlisted}
	c.Block, c.Flushed = e.Block, e.Flushed
	d := blockrecovery.Decide(e.Evidence)
	isWitness := func(x recoveryMember) bool { return x.replica != nil && blockrecovery.IsWitness(*x.replica, e.Block) }
	isLongEnough := func(x recoveryMember) bool { return x.replica != nil && x.replica.Block.Length >= d.Length }
	best := preferMembers(preferMembers(e.members, isWitness), isLongEnough)

	// A Hadoop DataNode truncates to the shortest replica that it finds, and ignores the members
	// that do not respond. If it must be the primary, it is told only of the best replicas.
	isOwn := func(x recoveryMember) bool { return !x.storage.node.IsHadoop }
	targets := e.members
	if !slices.ContainsFunc(targets, isOwn) {
		targets = best
	} else if !slices.ContainsFunc(best, isOwn) {
		best = targets
	}

	for _, x := range targets {
		c.Targets = append(c.Targets, x.storage.ToCommandTarget())
		if x.pending {
			c.Members.Absent-- // the primary asks it
		}
	}

	// A stale DataNode may only have lost touch with this NameNode, so it gets a last chance.
	if d.Unproven && slices.ContainsFunc(targets, isOwn) {
		c.Targets = append(c.Targets, storagesToTargets(e.stale)...)
		c.Overdue = len(e.stale)
		c.Members.Stale -= len(e.stale)
	}
	return preferMembers(best, isOwn)
}

// preferMembers returns the members that satisfy isPreferred, or all of them if none does.
func preferMembers(all []recoveryMember, isPreferred func(recoveryMember) bool) []recoveryMember {
	if !slices.ContainsFunc(all, isPreferred) {
		return all
	}
	return slices.DeleteFunc(slices.Clone(all), func(x recoveryMember) bool { return !isPreferred(x) })
}

func isOnHadoopDataNode(s *storage) bool { return s.node.IsHadoop }

// filterResponsiveStorages filters the list in place, keeping the storages on DataNodes that are
// neither dead nor stale.
func (m *Manager) filterResponsiveStorages(list []*storage) []*storage {
	return slices.DeleteFunc(list, func(s *storage) bool { return !s.node.Alive || m.cluster.IsStale(&s.node.Node) })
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
func (m *Manager) prepareStripedRecovery(c *protocol.Command) (live []*storage) {
	for _, o := range m.lookupOpenBlocks(c.Block.ID) {
		storages := keepOneStoragePerNode(m.filterResponsiveStorages(m.upToDateReplicaStorages(o)))
		if len(storages) > 0 {
			c.Sources = append(c.Sources, protocol.BlockSource{Block: dfs.Block{ID: o.id, GenStamp: c.Block.GenStamp}, Targets: storagesToTargets(storages)})
			live = append(live, storages...)
		}
	}

	f, _ := m.src.Block(c.Block.ID)
	if f.EC == nil || len(c.Sources) < f.EC.Data {
		return nil
	}
	c.Stripe = &protocol.Stripe{Policy: *f.EC, Group: c.Block}
	return live
}

// maxAttemptsToReplicateCopy is how often a copy-on-truncate insists on a second replica. If the
// targets stay unreachable, the file is closed with one, and repair looks for other targets.
const maxAttemptsToReplicateCopy = 4

// setTruncateCopyTargets chooses the storages for the new block of the copy-on-truncate c, starting
// with one on the primary DataNode.
func (m *Manager) setTruncateCopyTargets(c *protocol.Command, o *openBlock, primary *node, excluded []recoveryMember) {
	f, _ := m.src.Block(c.Block.ID)
	want := int(f.Replication)
	if dfs.ParityGroupSize(f.Policy) > 0 {
		want = 2 // a RAID-5 block has two replicas until parity protects it
	}
	// A source in a parity group may be deleted once the copy is committed, so the copy must survive
	// a failure from the start. With a spare target, a silent one causes no delay.
	source, _ := m.src.Block(c.Sources[0].Block.ID)
	if source.Group != 0 && want > 1 && o.recoveryAttempts <= maxAttemptsToReplicateCopy {
		c.MinReplicas, want = 2, max(want, 3)
	}

	p := m.newPlacement(c.Block.Length, f.Policy)
	p.writer, p.exclude = primary, []*node{primary}
	for _, x := range excluded {
		p.exclude = append(p.exclude, x.storage.node)
	}

	c.Targets = nil
	if len(primary.storages) > 0 {
		p.chosen = append(p.chosen, primary.storages[0])
		c.Targets = append(c.Targets, primary.storages[0].ToCommandTarget())
	}
	for _, s := range p.chooseTargets(want - 1) {
		c.Targets = append(c.Targets, s.ToCommandTarget())
	}
}

// CanCopyOrReconstruct reports whether a complete block has a healthy replica, or can be
// reconstructed from its parity group.
func (m *Manager) CanCopyOrReconstruct(id dfs.BlockID) bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return len(storagesWithHealthyReplica(&m.replicas, id)) > 0 || m.groups.DegradedReadVolume(id) != nil
}
