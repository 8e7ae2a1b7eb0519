package raidgroup

import (
	"cmp"
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
	"redoubt/raid"
)

// A parity block goes through these steps before it protects its group:
//
//	PlanGroupChanges      a plan is issued            its data blocks are reserved
//	ScheduleEncode        the parity node is told     encoding may fail or time out
//	ProcessEncodeResult   the parity node responds    the group is checked against the plan again
//	                      the NameNode logs the group (only the outcome may end the task now)
//	GroupChanged          the parity block is valid   excess replicas are deleted, each after a check
//
// The data blocks keep all their replicas until the last step, so a failure costs work but never
// redundancy.

// encodeTask tracks a parity block that a DataNode has been told to compute.
type encodeTask struct {
	parity     dfs.Block
	plan       Plan
	parityNode *planner.Node
	sources    []protocol.BlockSource
	old        protocol.ParityGroup // the parity group being replaced
	volume     *planner.Volume      // location of the parity block, once known
	// corrupt is set if the new parity block was found corrupt before its group was committed to
	// the edit log. After the commit, the parity block is reconstructed as if it were lost.
	corrupt bool
}

// EncodedGroup is a parity group whose parity block is on disk, ready to be committed to the edit
// log.
type EncodedGroup struct {
	Group    protocol.ParityGroup
	Replaces dfs.BlockID // parity block of the replaced group, or 0
}

// ScheduleEncode commands the plan's DataNode to encode the given newly allocated parity block. It
// returns false, leaving the block ID unused, if the plan is no longer valid.
func (g *Groups) ScheduleEncode(plan Plan, parity dfs.Block) bool {
	issued := g.takeFirstMatchingPlan(func(p *issuedPlan) bool {
		return !p.plan.Dissolve && p.plan.Host == plan.Host && p.plan.Replaces == plan.Replaces &&
			slices.Equal(p.plan.Members, plan.Members)
	})
	if issued == nil {
		return false
	}

	task := &encodeTask{parity: parity, plan: issued.plan, parityNode: issued.host}
	task.parity.Length = 0
	for _, b := range plan.Members {
		task.parity.Length = max(task.parity.Length, b.Length)
	}

	if g.isReserveBusy(task.parityNode) { // another plan of the same round has taken it
		g.abandonGroupChangePlan(issued)
		return false
	}

	hasSources := g.chooseEncodeSources(task)
	free := g.chooseFreeVolume(task.parityNode, task.parity.Length, g.rng.Uint64())
	refilled := g.findRefilledVolume(task)
	target := cmp.Or(free, refilled)
	if target == nil || !hasSources || !task.parityNode.InService() {
		g.backOffEncoding(task)
		g.abandonGroupChangePlan(issued)
		return false
	}

	g.encodings[parity.ID] = task
	g.stats.Forming++
	state := g.nodes.stateOf(task.parityNode)
	state.encodings++
	state.usesReserve = free == nil

	cmd := protocol.Command{
		Kind:      protocol.CmdReconstruct,
		Block:     task.parity,
		NewLength: -1,
		Targets:   []protocol.Target{target.ToCommandTarget()},
		Sources:   task.sources,
		Sum:       protocol.BlockSum{Checksum: dfs.ChecksumCRC32C, BytesPer: 512},
	}
	cmd.MayUseReserve = target == refilled
	cmd.Sum.CRC, cmd.Sum.HasCRC = task.expectedParityCRC()
	g.replicas.ScheduleEncode(task.parityNode, cmd)
	return true
}

// takeFirstMatchingPlan removes and returns the first unexecuted plan that satisfies match, or nil.
func (g *Groups) takeFirstMatchingPlan(match func(*issuedPlan) bool) *issuedPlan {
	i := slices.IndexFunc(g.planned, match)
	if i < 0 {
		return nil
	}
	p := g.planned[i]
	g.planned = slices.Delete(g.planned, i, i+1)
	return p
}

// chooseEncodeSources decides whether to encode from all data blocks, or from the old parity plus
// the added and removed blocks, whichever reads less over the network. It returns false if a needed
// block is unreadable.
//
//	group A B C; D is on the parity node:   old parity and D: nothing crosses the network
//	C was deleted:                          old parity and C: one block is read
//	old parity unreadable:                  A and B: two blocks are read
func (g *Groups) chooseEncodeSources(task *encodeTask) bool {
	var full, delta []protocol.BlockSource
	loggedSource := func(member protocol.ParityMember) protocol.BlockSource {
		return protocol.BlockSource{
			Block:   member.Block,
			CRC:     member.CRC,
			HasCRC:  true,
			Digest:  member.Digest,
			Targets: g.readableLocations(member.Block.ID, task),
		}
	}

	if task.plan.Replaces != 0 {
		var ok bool
		task.old, ok = g.log.Group(task.plan.Replaces)
		if !ok {
			return false
		}
		old := &task.old
		oldParity := protocol.ParityMember{Block: old.Parity, CRC: old.CRC, Digest: old.Digest}
		delta = append(delta, loggedSource(oldParity))
	}

	for _, b := range task.plan.Members {
		isSameBlock := func(member protocol.ParityMember) bool { return member.Block.ID == b.ID }
		if i := slices.IndexFunc(task.old.Members, isSameBlock); i >= 0 {
			full = append(full, loggedSource(task.old.Members[i]))
			continue
		}
		added := protocol.BlockSource{Block: b, Targets: g.readableLocations(b.ID, task)}
		full = append(full, added)
		delta = append(delta, added)
	}

	for _, member := range task.old.Members {
		if !slices.ContainsFunc(task.plan.Members, func(b dfs.Block) bool { return b.ID == member.Block.ID }) {
			delta = append(delta, loggedSource(member))
		}
	}

	task.sources = full
	deltaBytes, canReadDelta := remoteReadBytes(delta, task.plan.Host)
	if canReadDelta && task.plan.Replaces != 0 {
		change := g.changes.byParity[task.plan.Replaces]
		prefersFull := change != nil && change.encodeFromScratch
		fullBytes, canReadFull := remoteReadBytes(full, task.plan.Host)
		if !canReadFull || deltaBytes < fullBytes && !prefersFull {
			task.sources = delta
		}
	}
	_, ok := remoteReadBytes(task.sources, task.plan.Host)
	return ok
}

// remoteReadBytes returns the bytes that the given DataNode must read over the network. ok is false
// if a source has no location.
func remoteReadBytes(sources []protocol.BlockSource, readerUUID string) (bytes int64, ok bool) {
	for _, s := range sources {
		if len(s.Targets) == 0 {
			return 0, false
		}
		if s.Targets[0].Node.UUID != readerUUID {
			bytes += s.Block.Length
		}
	}
	return bytes, true
}

// readableLocations returns the locations of a block's healthy replicas. A replica on the task's
// DataNode, if there is one, comes first. Excess replicas are omitted if there is a live one: an
// encoding compares all listed replicas, and fails if one is deleted meanwhile. For the same
// reason, replicas on unhealthy volumes are omitted if there is another.
func (g *Groups) readableLocations(id dfs.BlockID, task *encodeTask) []protocol.Target {
	replicas := g.replicas.AppendReplicas(nil, id)
	isLive := func(r planner.Replica) bool { return r.State == planner.Live }
	isExcess := func(r planner.Replica) bool { return r.State == planner.Excess }
	if slices.ContainsFunc(replicas, isLive) {
		replicas = slices.DeleteFunc(replicas, isExcess)
	}

	isUnhealthy := func(r planner.Replica) bool { return g.cluster.VolumeHealth(r.Volume) != planner.Healthy }
	isGoodSource := func(r planner.Replica) bool { return r.State.IsReadable() && !isUnhealthy(r) }
	if slices.ContainsFunc(replicas, isGoodSource) {
		replicas = slices.DeleteFunc(replicas, isUnhealthy)
	}

	isLocal := func(v *planner.Volume) bool { return v.Node == task.parityNode }
	return planner.ReadableLocations(replicas, isLocal)
}

// expectedParityCRC computes the parity block's CRC from the data blocks' CRCs, if all are known.
func (e *encodeTask) expectedParityCRC() (uint32, bool) {
	var sums []raid.Sum
	for _, b := range e.plan.Members {
		i := slices.IndexFunc(e.old.Members, func(p protocol.ParityMember) bool { return p.Block.ID == b.ID })
		if i < 0 {
			return 0, false
		}
		sums = append(sums, raid.Sum{CRC: e.old.Members[i].CRC, Length: b.Length})
	}
	return raid.ParityCRC(sums...).CRC, true
}

// RecordParityLocation records the volume of a new parity block whose group is not in the edit log
// yet. It returns false for any other block.
func (g *Groups) RecordParityLocation(v *planner.Volume, id dfs.BlockID) bool {
	task := g.encodings[id]
	if task == nil || task.parityNode != v.Node {
		return false
	}
	task.volume = v
	return true
}

// MarkPendingParityCorrupt marks n's replica of a new parity block as corrupt. It applies only to
// parity blocks whose group is not in the edit log yet.
func (g *Groups) MarkPendingParityCorrupt(n *planner.Node, id dfs.BlockID) {
	if task := g.encodings[id]; task != nil && task.parityNode == n {
		task.corrupt = true
	}
}

// ProcessEncodeResult handles a DataNode's report that it has computed a parity block and stored it
// on volume. It returns the new parity group, or an error that says why the parity is rejected.
// Both results are nil if no report was expected.
//
// Each data block must have a healthy replica on a separate DataNode, other than the parity's. The
// parity's checksum must match the one derived from the data blocks' checksums, which detects
// faulty parity before any replica is deleted.
//
// The caller writes the group to the edit log and calls GroupChanged, or AbortEncode if that fails.
func (g *Groups) ProcessEncodeResult(
	result *protocol.ReconstructionResult, volume *planner.Volume,
) (*EncodedGroup, error) {
	task := g.encodings[result.Block.ID]
	if task == nil || task.parityNode.ID.UUID != result.UUID {
		return nil, nil
	}
	if result.Err == "" && task.volume == nil {
		task.volume = volume
	}

	group, err := task.buildParityGroupRecord(result)
	switch {
	case err != nil:
	case task.volume == nil || task.volume.Lost || task.corrupt:
		err = dfs.Errorf(dfs.ReplicaNotFound, "parity %v is missing or corrupt", task.parity)
	case !g.canCommitEncodedGroup(task):
		err = dfs.Errorf(dfs.Conflict,
			"the data blocks of parity %v changed or moved while it was being encoded", task.parity)
	}

	if err != nil {
		g.failEncodeTask(task)
		return nil, err
	}
	return &EncodedGroup{Group: group, Replaces: task.plan.Replaces}, nil
}

// buildParityGroupRecord validates a DataNode's result of computing a parity block, and returns the
// parity group to write to the edit log.
func (e *encodeTask) buildParityGroupRecord(
	result *protocol.ReconstructionResult,
) (group protocol.ParityGroup, err error) {
	if result.Err != "" {
		return group, dfs.Errorf(dfs.Other, "parity %v was not encoded: %s", e.parity, result.Err)
	}
	if result.Block != e.parity || len(result.Members) != len(e.sources) {
		return group, dfs.Errorf(dfs.IllegalState,
			"parity %v of %d bytes was encoded from %d blocks, expected %d bytes from %d",
			result.Block, result.Block.Length, len(result.Members), e.parity.Length, len(e.sources))
	}

	for i, source := range e.sources {
		read := result.Members[i]
		if read.Block != source.Block || source.HasCRC && read.CRC != source.CRC {
			return group, dfs.Errorf(dfs.Corrupt,
				"parity %v was encoded from %v with CRC32C %08x instead of %v with %08x",
				e.parity, read.Block, read.CRC, source.Block, source.CRC)
		}
	}

	group = protocol.ParityGroup{Parity: e.parity, CRC: result.CRC, Data: e.plan.Data, Digest: result.Digest}
	var sums []raid.Sum
	for _, b := range e.plan.Members {
		isSameBlock := func(p protocol.ParityMember) bool { return p.Block == b }
		// Take the block's checksum from the old parity group if possible. The DataNode's result
		// lacks it if the DataNode received the block only XORed with others.
		i := slices.IndexFunc(e.old.Members, isSameBlock)
		from := e.old.Members
		if i < 0 {
			from = result.Members
			i = slices.IndexFunc(from, isSameBlock)
			if i < 0 {
				return group, dfs.Errorf(dfs.IllegalState, "parity %v was encoded without %v", e.parity, b)
			}
		}

		member := from[i]
		member.Departed = false
		group.Members = append(group.Members, member)
		sums = append(sums, raid.Sum{CRC: member.CRC, Length: member.Block.Length})
	}

	if want := raid.ParityCRC(sums...); want.CRC != result.CRC || want.Length != result.Block.Length {
		return group, dfs.Errorf(dfs.Corrupt,
			"parity %v of %d bytes with CRC32C %08x does not match its data blocks: %d bytes with %08x",
			e.parity, result.Block.Length, result.CRC, want.Length, want.CRC)
	}
	return group, nil
}

// canCommitEncodedGroup reports whether a new parity group may be written to the edit log. Its data
// blocks must be unchanged, healthy and on separate DataNodes. Any blocks that it drops from the
// old group must have been re-replicated.
func (g *Groups) canCommitEncodedGroup(task *encodeTask) bool {
	stripe := planner.Stripe{Cluster: g.cluster}
	for _, b := range task.plan.Members {
		meta, ok := g.log.Block(b.ID)
		isComplete := ok && meta.State == protocol.BlockCompleted && meta.Kind == protocol.BlockOfFile
		isUnchanged := meta.GenStamp == b.GenStamp && meta.Length == b.Length
		isInOtherGroup := meta.Group != 0 && meta.Group != task.plan.Replaces
		if !isComplete || !isUnchanged || isInOtherGroup {
			return false
		}

		// The block needs a replica outside the parity node. If it is new to the group, the encoding
		// must also have compared that replica.
		member := g.loadBlock(b.ID)
		member.Replicas = slices.DeleteFunc(member.Replicas, func(r planner.Replica) bool {
			return r.Node == task.parityNode || meta.Group == 0 && !task.verifiesReplicaOnNode(b.ID, r.Node)
		})
		stripe.Blocks = append(stripe.Blocks, member)
	}

	stripe.Analyze()
	if stripe.FindBlock(func(b *planner.Block) bool { return b.Home == nil }) != nil {
		return false
	}

	old := g.LoadStripe(task.plan.Replaces)
	isDroppedTooEarly := func(b *planner.Block) bool {
		return g.isBeingDroppedFromGroup(b.ID, task.plan.Replaces) && !b.IsDeleted() &&
			!g.hasEnoughReplicasToUngroup(b)
	}
	return old == nil || old.FindBlock(isDroppedTooEarly) == nil
}

// GroupChanged updates the in-memory state after an edit has created, replaced or dissolved a
// parity group.
func (g *Groups) GroupChanged(change *protocol.GroupChange) {
	if change.Group.Parity.ID != 0 {
		g.trackCommittedGroup(&change.Group)
	} else {
		g.stats.Dissolved++
	}

	for _, b := range change.Removed {
		g.takeFirstMatchingPlan(func(p *issuedPlan) bool {
			return p.plan.Dissolve && p.plan.Replaces == b.ID
		})
		g.replicas.RemoveBlock(b)
	}

	for _, b := range change.Left {
		delete(g.digestVerified, b.ID)
		delete(g.leavers, b.ID)
		g.replicas.EvaluateRedundancy(b.ID)
	}
}

// trackCommittedGroup starts tracking a parity group that was just committed to the edit log.
func (g *Groups) trackCommittedGroup(group *protocol.ParityGroup) {
	g.stats.Encodings++
	g.regrouper.trackGroup(group, g.cluster.Now)

	parity := group.Parity.ID
	if task := g.encodings[parity]; task != nil {
		g.endEncodeTask(task)
		g.nodes.stateOf(task.parityNode).retry.delay = 0
		if task.volume != nil {
			g.replicas.AddReplica(task.volume, group.Parity, !task.corrupt)
		}
		g.markComparedReplicasVerified(task, group)
	}

	for _, member := range group.Members {
		g.setAwaitingGroupFlag(member.Block.ID, false)
	}
	g.replicas.QueueGroupCheck(parity)
}

// AbortEncode deletes a new parity block that could not be computed or committed to the edit log,
// and schedules a retry.
func (g *Groups) AbortEncode(parity dfs.BlockID) {
	if task := g.encodings[parity]; task != nil {
		g.failEncodeTask(task)
	}
}

// failEncodeTask abandons the computation of a parity block and schedules a retry.
func (g *Groups) failEncodeTask(task *encodeTask) {
	g.stats.Failed++
	g.endEncodeTask(task)
	if task.volume != nil {
		// Report the abandoned parity block to the block manager, which deletes it because no group
		// has it.
		g.replicas.AddReplica(task.volume, task.parity, true)
	}

	g.backOffEncoding(task)
	g.abandonGroupChangePlan(&issuedPlan{task.plan, task.parityNode})
	if task.plan.Replaces != 0 {
		g.replicas.QueueGroupCheck(task.plan.Replaces)
	}
}

// backoff holds the state of an exponential retry delay.
type backoff struct {
	notBefore time.Time
	delay     time.Duration
}

// maxBackoff caps the delay between failed encoding attempts. The cap is high because each attempt
// writes to the edit log, and the cause of a failure may persist.
const maxBackoff = time.Hour

func (b *backoff) recordFailure(now time.Time, initialDelay time.Duration) {
	b.delay = max(initialDelay, min(2*b.delay, maxBackoff))
	b.notBefore = now.Add(b.delay)
}

// backOffEncoding delays the retry of a failed encoding, longer after each consecutive failure.
func (g *Groups) backOffEncoding(task *encodeTask) {
	if change := g.changes.byParity[task.plan.Replaces]; change != nil {
		change.retry.recordFailure(g.cluster.Now, g.cfg.Retry)
		change.encodeFromScratch = !change.encodeFromScratch
		return
	}
	g.nodes.stateOf(task.parityNode).retry.recordFailure(g.cluster.Now, g.cfg.Retry)
}

func (g *Groups) endEncodeTask(task *encodeTask) {
	delete(g.encodings, task.parity.ID)
	g.stats.Forming--
	state := g.nodes.stateOf(task.parityNode)
	state.encodings--
	if state.usesReserve && state.encodings == 0 {
		state.usesReserve = false
		state.reserveRefilledAt = g.cluster.Now.Add(reserveRefillHeartbeats * g.cluster.Heartbeat)
	}
	if change := g.changes.byParity[task.plan.Replaces]; change != nil {
		change.busy = false
	}
}
