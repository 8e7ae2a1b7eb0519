package blockmanager

import (
	"slices"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
)

// This file connects the Manager to package planner: it builds the planner's input from the block
// table, and executes the resulting plans.

// appendReplicas appends a complete block's replicas to dst, including those being transferred.
func (m *Manager) appendReplicas(dst []planner.Replica, id dfs.BlockID) []planner.Replica {
	r := m.replicas.lookupRecord(id)
	var buf slotBuffer
	for _, sl := range m.replicas.appendReplicaSlots(buf[:0], r) {
		s, state := m.replicas.classifyReplica(sl)
		replica := planner.Replica{Volume: &s.Volume, State: state, Verified: sl&slotVerified != 0, Moved: sl&slotMoved != 0}
		if state.IsCorrupt() {
			bad, _ := m.replicas.findCorruptReplica(id, s)
			replica.GenStamp, replica.Stale = bad.genStamp, bad.stale
		}
		if state != planner.Gone {
			dst = append(dst, replica)
		}
	}

	if r != nil && r.flags&flagRepair != 0 {
		for _, s := range m.repairs[id].targets {
			dst = append(dst, planner.Replica{Volume: &s.Volume, State: planner.Pending})
		}
	}
	if r != nil && r.flags&flagOpen != 0 {
		for _, p := range m.open[id].replicas {
			state := planner.Unfinished
			if p.target && p.storage.node.InService() {
				state = planner.Awaited
			}
			if !p.storage.Lost {
				dst = append(dst, planner.Replica{Volume: &p.storage.Volume, State: state})
			}
		}
	}

	for _, s := range append(m.foreign.storagesWithBlock(id), m.listUnprotectedLongerReplicas(id)...) {
		dst = append(dst, planner.Replica{Volume: &s.Volume, State: planner.Foreign})
	}
	return dst
}

// loadPlannerBlock builds the repair planner's input for a block: its stripe and its entry in that
// stripe. Both are nil unless the block exists and is complete. It needs only the read lock.
func (m *Manager) loadPlannerBlock(id dfs.BlockID) (*planner.Stripe, *planner.Block) {
	f, ok := m.src.Block(id)
	if !ok || f.State != protocol.BlockCompleted {
		return nil, nil
	}
	return m.loadPlannerBlockWithMeta(id, f, nil)
}

// stripeBuffer is reusable memory for the one-block planner.Stripe of a replicated block.
type stripeBuffer struct {
	stripe planner.Stripe
	blocks [1]planner.Block
}

// loadPlannerBlockWithMeta is loadPlannerBlock for a complete block with metadata f. If buf is not
// nil, the results may point into it.
func (m *Manager) loadPlannerBlockWithMeta(id dfs.BlockID, f protocol.BlockMeta, buf *stripeBuffer) (*planner.Stripe, *planner.Block) {
	if f.Group != 0 {
		s := m.loadGroupAsStripe(f.Group)
		if s == nil {
			return nil, nil
		}
		return s, s.BlockByID(id)
	}

	if buf == nil {
		buf = new(stripeBuffer)
	}
	b := &buf.blocks[0]
	b.Block = dfs.Block{ID: id, GenStamp: f.GenStamp, Length: f.Length}
	b.Policy = f.Policy
	b.Replication = int(f.Replication)
	b.Replicas = m.appendReplicas(b.Replicas[:0], id)
	buf.stripe = planner.Stripe{Cluster: &m.cluster, Blocks: buf.blocks[:]}
	buf.stripe.Analyze()

	if dfs.ParityGroupSize(f.Policy) > 0 {
		b.Replication = int(m.groups.RequiredReplicas(id, f))
	}
	if m.groups.ExpectsAppend(f) {
		// Hadoop's client adds a replica before it appends. Keep that, or each append would copy the block.
		b.Replication = max(b.Replication, min(b.Count(planner.Live), int(f.Replication)))
	}
	return &buf.stripe, b
}

// loadGroupAsStripe returns the parity group or the complete block group with the given ID, or nil.
func (m *Manager) loadGroupAsStripe(id dfs.BlockID) (s *planner.Stripe) {
	if id.IsStriped() {
		s = m.loadBlockGroup(id)
	} else {
		s = m.groups.LoadStripe(id)
	}
	keepsFailing := func(b *planner.Block) bool {
		return !b.Readable && m.failedRepairs[b.ID].Count >= planner.PersistentFailures
	}
	if s != nil && s.FindBlock(keepsFailing) != nil {
		s.ReconstructionFails = true
		s.Analyze()
	}
	return s
}

// loadBlockGroup returns the complete block group with the given ID, or nil.
func (m *Manager) loadBlockGroup(id dfs.BlockID) *planner.Stripe {
	f, ok := m.src.Source.Block(id)
	if !ok || f.EC == nil || f.State != protocol.BlockCompleted {
		return nil
	}
	group := dfs.Block{ID: id, GenStamp: f.GenStamp, Length: f.Length}
	s := &planner.Stripe{Cluster: &m.cluster, EC: &protocol.Stripe{Policy: *f.EC, Group: group}}
	s.Blocks = make([]planner.Block, 0, f.EC.TotalUnits())
	for i := range f.EC.TotalUnits() {
		if b := f.EC.InternalBlock(group, i); b.Length > 0 {
			replicas := m.appendReplicas(nil, b.ID)
			s.Blocks = append(s.Blocks, planner.Block{Block: b, Policy: f.Policy, Replication: 1, Replicas: replicas})
		}
	}
	s.Analyze()
	return s
}

// evaluateBlockRedundancy puts a block in the right low-redundancy queue, if any, and queues the
// deletion of the replicas that it does not need. It is idempotent.
func (m *Manager) evaluateBlockRedundancy(id dfs.BlockID) {
	if m.startup {
		return
	}

	r := m.replicas.lookupRecord(id)
	f, ok := m.src.Block(id)
	if !ok || f.State != protocol.BlockCompleted {
		if r != nil {
			m.cancelRepair(id, r)
		}
		return
	}

	if r != nil {
		m.ensureBlockCompleted(id, r, &f)
		m.updateParityGroupMembershipFlags(id, r, f)
	}
	m.evaluateCompleteBlock(id, r, &f)
}

// evaluateCompleteBlock is evaluateBlockRedundancy for a complete block whose metadata is f.
// Its record r may be nil.
func (m *Manager) evaluateCompleteBlock(id dfs.BlockID, r *blockRecord, f *protocol.BlockMeta) {
	if m.isExactlyReplicated(r, f) {
		m.queues.setWaitReason(r, planner.NotWaiting)
		m.queues.setPriority(id, r, planner.PriorityNone, false)
		m.groups.ReleaseReservationIfNotGrouping(id)
		return
	}

	s, b := m.loadPlannerBlockWithMeta(id, *f, &m.scratch)
	if b == nil {
		return
	}
	plan := m.planAndApplyRedundancy(s, b, false)
	switch {
	case plan.Restore != nil:
		m.evaluateBlockRedundancy(id)
	case s.Parity != nil:
		m.groups.QueueChangeIfNeeded(s)
	case s.EC != nil || dfs.ParityGroupSize(f.Policy) == 0:
		m.groups.ReleaseReservationIfNotGrouping(id)
	case plan.Priority == planner.PriorityNone:
		m.groups.QueueBlockForGrouping(id, *f)
	}
}

// isExactlyReplicated reports whether a replicated block has its required live replicas, well
// placed, and no others. Block reports and scans consist mostly of such blocks, and skipping their
// empty plans halves the time. CheckInvariants confirms that the planner agrees.
func (m *Manager) isExactlyReplicated(r *blockRecord, f *protocol.BlockMeta) bool {
	if r == nil || r.flags&(flagRepair|flagOpen) != 0 || f.Group != 0 || dfs.ParityGroupSize(f.Policy) > 0 {
		return false
	}

	var buf slotBuffer
	nodes := make([]*node, 0, 4)
	enoughRacks := f.Replication == 1 || len(m.cluster.Racks) == 1
	for _, sl := range m.replicas.appendReplicaSlots(buf[:0], r) {
		s, state := m.replicas.classifyReplica(sl)
		if state != planner.Live || slices.Contains(nodes, s.node) {
			return false
		}
		enoughRacks = enoughRacks || (len(nodes) > 0 && s.node.Rack != nodes[0].Rack)
		nodes = append(nodes, s.node)
	}
	return enoughRacks && len(nodes) == int(f.Replication)
}

// planAndApplyRedundancy asks the planner which replicas of b to add or delete, applies the plan
// and returns it. A transfer or reconstruction starts only if repair is true.
func (m *Manager) planAndApplyRedundancy(s *planner.Stripe, b *planner.Block, repair bool) planner.Plan {
	opts := planner.Options{Repair: repair, NoDeletion: m.areRepairsAndDeletionsSuspended()}
	if repair {
		opts.Seed, opts.Failures = m.rng.Uint64(), m.failedRepairs[b.ID].FailedRepairs
	}
	plan := s.Plan(b, opts)

	r := m.replicas.getOrCreateRecord(b.ID)
	// Don't overwrite the last repair round's specific wait reason with the generic WaitQueued.
	if plan.Wait != planner.WaitQueued || r.waitReason() < planner.WaitQueued {
		m.queues.setWaitReason(r, plan.Wait)
	}
	if r.repairPriority() == planner.PriorityMisreplicated && plan.Priority == planner.PriorityNone {
		// A block with a spare replica may have changed its home, and so crowded another one's rack.
		m.queueGroupCheck(b.ID)
	}
	if repair && s.Unprotected && b.Home == nil {
		// A failed repair or a full disk can leave the group unprotected, and changes no replica.
		m.queueGroupCheck(b.ID)
	}
	m.queues.setPriority(b.ID, r, plan.Priority, b.Replication == 1 && s.Tolerance() == 0)
	if s.Tolerance() > 0 {
		m.updateGroupHealthFlags(s, b, r)
	}

	for _, v := range plan.Restore {
		m.cancelInvalidation(b.ID, m.replicas.findReplicaSlot(r, m.registry.storageOf(v).num))
	}
	if s.Tolerance() == 0 {
		m.requireVerificationOfLoneReplica(b, r, plan.Delete)
	}
	for _, v := range plan.Delete {
		m.markReplicaExcess(b.ID, m.replicas.findReplicaSlot(r, m.registry.storageOf(v).num))
	}

	if plan.ShrinkGroup {
		m.groups.ShrinkGroup(s, b)
	}
	switch {
	case len(plan.Targets) == 0:
	case plan.Source != nil:
		m.startRepair(plan.Source, plan.Targets, protocol.Command{Kind: protocol.CmdTransfer, Block: b.Block, NewLength: -1})
	default:
		op := m.startRepair(plan.Targets[0].Node, plan.Targets, s.ReconstructCommand(b))
		if b.HasReplicaOn(plan.Targets[0].Node) {
			m.grouped.inPlace[b.ID] = op.targets[0]
		}
	}
	return plan
}
