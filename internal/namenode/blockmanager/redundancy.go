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
	record := m.replicas.lookupRecord(id)
	var buf slotBuffer
	for _, slot := range m.replicas.appendReplicaSlots(buf[:0], record) {
		s, state := m.replicas.classifyReplica(slot)
		replica := planner.Replica{
			Volume:   &s.Volume,
			State:    state,
			Verified: slot&slotVerified != 0,
			Moved:    slot&slotMoved != 0,
		}
		if state.IsCorrupt() {
			bad, _ := m.replicas.findCorruptReplica(id, s)
			replica.GenStamp, replica.Stale = bad.genStamp, bad.stale
		}
		if state != planner.Gone {
			dst = append(dst, replica)
		}
	}

	if record != nil && record.flags&flagRepair != 0 {
		for _, s := range m.repairs[id].targets {
			dst = append(dst, planner.Replica{Volume: &s.Volume, State: planner.Pending})
		}
	}
	if record != nil && record.flags&flagOpen != 0 {
		for _, open := range m.open[id].replicas {
			state := planner.Unfinished
			if open.target && open.storage.node.InService() {
				state = planner.Awaited
			}
			if !open.storage.Lost {
				dst = append(dst, planner.Replica{Volume: &open.storage.Volume, State: state})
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
	meta, ok := m.src.Block(id)
	if !ok || meta.State != protocol.BlockCompleted {
		return nil, nil
	}
	return m.loadPlannerBlockWithMeta(id, meta, nil)
}

// stripeBuffer is reusable memory for the one-block planner.Stripe of a replicated block.
type stripeBuffer struct {
	stripe planner.Stripe
	blocks [1]planner.Block
}

// loadPlannerBlockWithMeta is loadPlannerBlock for a complete block whose metadata is known. If buf
// is not nil, the results may point into it.
func (m *Manager) loadPlannerBlockWithMeta(
	id dfs.BlockID, meta protocol.BlockMeta, buf *stripeBuffer,
) (*planner.Stripe, *planner.Block) {
	if meta.Group != 0 {
		stripe := m.loadGroupAsStripe(meta.Group)
		if stripe == nil {
			return nil, nil
		}
		return stripe, stripe.BlockByID(id)
	}

	if buf == nil {
		buf = new(stripeBuffer)
	}
	b := &buf.blocks[0]
	b.Block = dfs.Block{ID: id, GenStamp: meta.GenStamp, Length: meta.Length}
	b.Policy = meta.Policy
	b.Replication = int(meta.Replication)
	b.Replicas = m.appendReplicas(b.Replicas[:0], id)
	buf.stripe = planner.Stripe{Cluster: &m.cluster, Blocks: buf.blocks[:]}
	buf.stripe.Analyze()

	if dfs.ParityGroupSize(meta.Policy) > 0 {
		b.Replication = int(m.groups.RequiredReplicas(id, meta))
	}
	if m.groups.ExpectsAppend(meta) {
		// Hadoop's client adds a replica before it appends. Keep that, or each append would copy
		// the block.
		b.Replication = max(b.Replication, min(b.Count(planner.Live), int(meta.Replication)))
	}
	return &buf.stripe, b
}

// loadGroupAsStripe returns the parity group or the complete block group with the given ID, or nil.
func (m *Manager) loadGroupAsStripe(id dfs.BlockID) (stripe *planner.Stripe) {
	if id.IsStriped() {
		stripe = m.loadBlockGroup(id)
	} else {
		stripe = m.groups.LoadStripe(id)
	}

	keepsFailing := func(b *planner.Block) bool {
		return !b.Readable && m.failedRepairs[b.ID].Count >= planner.PersistentFailures
	}
	if stripe != nil && stripe.FindBlock(keepsFailing) != nil {
		stripe.ReconstructionFails = true
		stripe.Analyze()
	}
	return stripe
}

// loadBlockGroup returns the complete block group with the given ID, or nil.
func (m *Manager) loadBlockGroup(id dfs.BlockID) *planner.Stripe {
	meta, ok := m.src.Source.Block(id)
	if !ok || meta.EC == nil || meta.State != protocol.BlockCompleted {
		return nil
	}

	group := dfs.Block{ID: id, GenStamp: meta.GenStamp, Length: meta.Length}
	stripe := &planner.Stripe{Cluster: &m.cluster, EC: &protocol.Stripe{Policy: *meta.EC, Group: group}}
	stripe.Blocks = make([]planner.Block, 0, meta.EC.TotalUnits())
	for i := range meta.EC.TotalUnits() {
		if b := meta.EC.InternalBlock(group, i); b.Length > 0 {
			stripe.Blocks = append(stripe.Blocks, planner.Block{
				Block:       b,
				Policy:      meta.Policy,
				Replication: 1,
				Replicas:    m.appendReplicas(nil, b.ID),
			})
		}
	}
	stripe.Analyze()
	return stripe
}

// evaluateBlockRedundancy puts a block in the right low-redundancy queue, if any, and queues the
// deletion of the replicas that it does not need. It is idempotent.
func (m *Manager) evaluateBlockRedundancy(id dfs.BlockID) {
	if m.startup {
		return
	}

	record := m.replicas.lookupRecord(id)
	meta, ok := m.src.Block(id)
	if !ok || meta.State != protocol.BlockCompleted {
		if record != nil {
			m.cancelRepair(id, record)
		}
		return
	}

	if record != nil {
		m.ensureBlockCompleted(id, record, &meta)
		m.updateParityGroupMembershipFlags(id, record, meta)
	}
	m.evaluateCompleteBlock(id, record, &meta)
}

// evaluateCompleteBlock is evaluateBlockRedundancy for a complete block whose metadata is known.
// The record may be nil.
func (m *Manager) evaluateCompleteBlock(id dfs.BlockID, record *blockRecord, meta *protocol.BlockMeta) {
	if m.isExactlyReplicated(record, meta) {
		m.queues.setWaitReason(record, planner.NotWaiting)
		m.queues.setPriority(id, record, planner.PriorityNone, false)
		m.groups.ReleaseReservationIfNotGrouping(id)
		return
	}

	stripe, b := m.loadPlannerBlockWithMeta(id, *meta, &m.scratch)
	if b == nil {
		return
	}

	plan := m.planAndApplyRedundancy(stripe, b, false)
	switch {
	case plan.Restore != nil:
		m.evaluateBlockRedundancy(id)
	case stripe.Parity != nil:
		m.groups.QueueChangeIfNeeded(stripe)
	case stripe.EC != nil || dfs.ParityGroupSize(meta.Policy) == 0:
		m.groups.ReleaseReservationIfNotGrouping(id)
	case plan.Priority == planner.PriorityNone:
		m.groups.QueueBlockForGrouping(id, *meta)
	}
}

// isExactlyReplicated reports whether a replicated block has its required live replicas, well
// placed, and no others. Block reports and scans consist mostly of such blocks, and skipping their
// empty plans halves the time. CheckInvariants confirms that the planner agrees.
func (m *Manager) isExactlyReplicated(record *blockRecord, meta *protocol.BlockMeta) bool {
	if record == nil || record.flags&(flagRepair|flagOpen) != 0 {
		return false
	}
	if meta.Group != 0 || dfs.ParityGroupSize(meta.Policy) > 0 {
		return false
	}

	var buf slotBuffer
	nodes := make([]*node, 0, 4)
	enoughRacks := meta.Replication == 1 || len(m.cluster.Racks) == 1
	for _, slot := range m.replicas.appendReplicaSlots(buf[:0], record) {
		s, state := m.replicas.classifyReplica(slot)
		if state != planner.Live || slices.Contains(nodes, s.node) {
			return false
		}
		enoughRacks = enoughRacks || (len(nodes) > 0 && s.node.Rack != nodes[0].Rack)
		nodes = append(nodes, s.node)
	}
	return enoughRacks && len(nodes) == int(meta.Replication)
}

// planAndApplyRedundancy asks the planner which replicas of b to add or delete, applies the plan
// and returns it. A transfer or reconstruction starts only if repair is true.
func (m *Manager) planAndApplyRedundancy(stripe *planner.Stripe, b *planner.Block, repair bool) planner.Plan {
	opts := planner.Options{Repair: repair, NoDeletion: m.areRepairsAndDeletionsSuspended()}
	if repair {
		opts.Seed, opts.Failures = m.rng.Uint64(), m.failedRepairs[b.ID].FailedRepairs
	}
	plan := stripe.Plan(b, opts)

	record := m.replicas.getOrCreateRecord(b.ID)
	// Don't overwrite the last repair round's specific wait reason with the generic WaitQueued.
	if plan.Wait != planner.WaitQueued || record.waitReason() < planner.WaitQueued {
		m.queues.setWaitReason(record, plan.Wait)
	}

	if record.repairPriority() == planner.PriorityMisreplicated && plan.Priority == planner.PriorityNone {
		// A block with a spare replica may have changed its home, and so crowded another one's rack.
		m.queueGroupCheck(b.ID)
	}
	if repair && stripe.Unprotected && b.Home == nil {
		// A failed repair or a full disk can leave the group unprotected, and changes no replica.
		m.queueGroupCheck(b.ID)
	}

	m.queues.setPriority(b.ID, record, plan.Priority, b.Replication == 1 && stripe.Tolerance() == 0)
	if stripe.Tolerance() > 0 {
		m.updateGroupHealthFlags(stripe, b, record)
	}

	for _, volume := range plan.Restore {
		m.cancelInvalidation(b.ID, m.replicas.findReplicaSlot(record, m.registry.storageOf(volume).num))
	}
	if stripe.Tolerance() == 0 {
		m.requireVerificationOfLoneReplica(b, record, plan.Delete)
	}
	for _, volume := range plan.Delete {
		m.markReplicaExcess(b.ID, m.replicas.findReplicaSlot(record, m.registry.storageOf(volume).num))
	}

	if plan.ShrinkGroup {
		m.groups.ShrinkGroup(stripe, b)
	}

	switch {
	case len(plan.Targets) == 0:
	case plan.Source != nil:
		cmd := protocol.Command{Kind: protocol.CmdTransfer, Block: b.Block, NewLength: -1}
		m.startRepair(plan.Source, plan.Targets, cmd)
	default:
		op := m.startRepair(plan.Targets[0].Node, plan.Targets, stripe.ReconstructCommand(b))
		if b.HasReplicaOn(plan.Targets[0].Node) {
			m.grouped.inPlace[b.ID] = op.targets[0]
		}
	}
	return plan
}
