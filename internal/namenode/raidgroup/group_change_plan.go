package raidgroup

import (
	"cmp"
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/fifo"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
)

// pendingChanges holds the parity groups that must be replaced or dissolved.
type pendingChanges struct {
	byParity map[dfs.BlockID]*pendingChange // pending changes, keyed by parity block ID
	order    fifo.Queue[dfs.BlockID]        // parity block IDs in arrival order; some may no longer be pending
}

// pendingChange is a parity group that awaits re-encoding or dissolution after losing data blocks.
type pendingChange struct {
	parity dfs.BlockID
	since  time.Time
	retry  backoff
	busy   bool // the parity group's change is being planned or encoded
	// encodeFromScratch selects encoding from all data blocks instead of updating the old parity
	// block. Each failure toggles it, as the other method may avoid an unreadable block.
	encodeFromScratch bool
	// dropped lists the data blocks that this change removes from the parity group. None of their
	// replicas may be deleted while the change is in progress.
	dropped []dfs.BlockID
}

// Plan is a change of parity groups that is due. It is valid until the next call of
// PlanGroupChanges, and is executed as follows:
//
//	new or replacement group:
//	    log a parity block ID, ScheduleEncode, ProcessEncodeResult, log the group, GroupChanged
//	Dissolve:
//	    log the end of the group Replaces, GroupChanged
type Plan struct {
	Replaces dfs.BlockID // parity block of the group being replaced, or 0
	Members  []dfs.Block // data blocks of the new group, in edit log order
	Host     string      // UUID of the DataNode that encodes and stores the parity
	Data     int         // number of data blocks in a full parity group (k)
	Dissolve bool        // whether to dissolve the old group instead of replacing it
}

// issuedPlan is a planned parity group change that was handed to the NameNode but not yet executed.
type issuedPlan struct {
	plan Plan
	host *planner.Node
}

// The work limits of one PlanGroupChanges call, which keep it under about a millisecond.
const (
	changeBudget = 128 // maximum parity groups examined per planning round
	// queueBudget limits the queues of ungrouped blocks that one planning round examines.
	queueBudget = 4096
	// groupCostInQueues weighs the work of planning: examining one parity group counts as much as
	// examining this many queues of ungrouped blocks.
	groupCostInQueues = 64
	// maxPartialGroupProbes limits how many of a DataNode's partial parity groups are examined when
	// looking for one to add blocks to.
	maxPartialGroupProbes = 4
)

// maxGroupsAwaitingLengthMatch limits the wait for blocks of similar length. Once the blocks queued
// for encoding on one DataNode would fill this many groups, those without a match there move to the
// candidate pool.
const maxGroupsAwaitingLengthMatch = 16

// PlanGroupChanges returns up to limit plans to create, replace or dissolve parity groups, most
// urgent first. It cancels the previous call's unexecuted plans, so there must be only one caller.
func (g *Groups) PlanGroupChanges(limit int) []Plan {
	for _, issued := range g.planned {
		g.abandonGroupChangePlan(issued)
	}
	g.planned = nil

	for n := min(g.changes.order.Len(), changeBudget); n > 0 && len(g.planned) < limit; n-- {
		id := g.changes.order.Pop()
		change := g.changes.byParity[id]
		if change == nil {
			continue
		}
		if change.busy || g.planPendingGroupChange(change) {
			g.changes.order.Push(id)
		} else {
			delete(g.changes.byParity, id)
		}
	}

	if limit > 0 {
		g.planNewGroups(limit)
	}

	var plans []Plan
	for _, issued := range g.planned {
		plans = append(plans, issued.plan)
	}
	return plans
}

// queueGroupChange queues a parity group to be re-encoded or dissolved, unless it is queued
// already, and returns its queue entry.
func (g *Groups) queueGroupChange(parity dfs.BlockID) *pendingChange {
	change := g.changes.byParity[parity]
	if change == nil {
		change = &pendingChange{parity: parity, since: g.cluster.Now}
		g.changes.byParity[parity] = change
		order := &g.changes.order
		order.Push(parity)

		// Check two old entries for each new one, so that the queue stays bounded on a standby.
		for n := 0; n < 2 && order.Len() > bucketPruneThreshold; n++ {
			if old := order.Pop(); g.changes.byParity[old] != nil {
				order.Push(old)
			}
		}
	}
	return change
}

// recordPlannedGroupChange adds a plan to the result of the current PlanGroupChanges call.
func (g *Groups) recordPlannedGroupChange(plan Plan, parityNode *planner.Node) {
	if parityNode != nil {
		plan.Host = parityNode.ID.UUID
	}

	if plan.Replaces != 0 {
		change := g.queueGroupChange(plan.Replaces)
		change.busy = true
		change.dropped = nil
		group, _ := g.log.Group(plan.Replaces)
		for _, old := range group.Members {
			if !old.Departed && !slices.Contains(plan.Members, old.Block) {
				change.dropped = append(change.dropped, old.Block.ID)
			}
		}
	}

	g.planned = append(g.planned, &issuedPlan{plan, parityNode})
}

// IsChanging reports whether a parity group is being re-encoded or dissolved.
func (g *Groups) IsChanging(parity dfs.BlockID) bool {
	c := g.changes.byParity[parity]
	return c != nil && c.busy
}

// isBeingDroppedFromGroup reports whether a parity group change in progress removes the block.
func (g *Groups) isBeingDroppedFromGroup(id, parity dfs.BlockID) bool {
	return g.IsChanging(parity) && slices.Contains(g.changes.byParity[parity].dropped, id)
}

// abandonGroupChangePlan cancels a plan. The parity group that it was to replace can be planned
// again, and its ungrouped blocks go back to waiting for a group.
func (g *Groups) abandonGroupChangePlan(issued *issuedPlan) {
	if change := g.changes.byParity[issued.plan.Replaces]; change != nil {
		change.busy = false
	}
	for _, b := range issued.plan.Members {
		g.requeueBlockForGrouping(b.ID)
	}
}

// planPendingGroupChange plans the replacement or dissolution of a parity group, or leaves it
// pending if it must wait. It returns false if the group needs no change any more.
//
//	a data block was deleted      replace after Config.Idle, to cover further deletions too
//	a data block is leaving       replace once that block is re-replicated
//	fewer than two blocks stay    dissolve once all blocks are re-replicated
//	the group is unrecoverable    likewise, unless a lost block belongs to a file
//	there is no space for that    replace, to free the deleted blocks, even if only one stays
//	an encoding has failed        wait before the next
//	a block lacks its own node    wait: it is being copied or reconstructed
func (g *Groups) planPendingGroupChange(change *pendingChange) bool {
	stripe := g.LoadStripe(change.parity)
	if stripe == nil {
		return false
	}

	living, stay, departed := countDataBlocks(stripe)
	if living >= 2 && stay == living && departed == 0 {
		if living < stripe.Parity.Data {
			g.trackPartialGroup(stripe)
		}
		return false
	}
	if awaitsLostBlock(stripe) {
		return false // the group is queued again when a block returns or is deleted
	}

	// Until it is re-encoded without a lost deleted block, the group tolerates no failure.
	isUrgent := stripe.FindBlock(func(b *planner.Block) bool { return b.IsDeleted() && !b.Readable }) != nil
	parityVolume := stripe.Blocks[0].Home
	if stay < 2 || !stripe.IsRecoverable() || isUrgent && g.isEncodingBackingOff(change, parityVolume) {
		g.planGroupDissolution(stripe)
		if departed == 0 || !stripe.IsRecoverable() || !g.lacksSpaceToUngroup(stripe) {
			return true
		}
	}
	if g.cluster.Now.Before(change.retry.notBefore) {
		return true
	}

	var members []dfs.Block
	var usedNodes []*planner.Node
	numLeft := 0
	for i := 1; i < len(stripe.Blocks); i++ {
		b := &stripe.Blocks[i]
		switch {
		case b.IsDeleted():
			continue
		case b.Leaving && g.hasEnoughReplicasToUngroup(b):
			numLeft++
			continue
		}
		if b.Home == nil {
			return true // the block is being moved or reconstructed
		}
		members = append(members, b.Block)
		usedNodes = append(usedNodes, b.Home.Node)
	}

	if numLeft == 0 && (departed == 0 || !isUrgent && g.cluster.Now.Sub(change.since) < g.cfg.Idle) {
		return true
	}
	if parityVolume == nil {
		return true
	}

	// If an encoding has failed, the reserve of the parity node may be gone.
	parityNode := parityVolume.Node
	if change.retry.delay > 0 && !g.hasFreeSpace(parityNode, stripe.Blocks[0].Length) {
		parityNode = cmp.Or(g.findOtherParityNode(&stripe.Blocks[0], usedNodes), parityNode)
	}
	if g.canEncodeParityOnNode(parityNode) {
		g.planReplacementGroup(stripe, parityNode, members, append(usedNodes, parityNode))
	}
	return true
}

// awaitsLostBlock reports whether a group is unrecoverable, but must be kept because a lost block
// belongs to a file. The file may exist only in a snapshot or a restore point.
func awaitsLostBlock(stripe *planner.Stripe) bool {
	isLostBlockOfFile := func(b *planner.Block) bool { return !b.Readable && b.Kind == protocol.BlockOfFile }
	return !stripe.IsRecoverable() && stripe.FindBlock(isLostBlockOfFile) != nil
}

// isEncodingBackingOff reports whether a change must wait because an encoding has failed, either its
// own or another one on the DataNode that stores the parity. parity may be nil.
func (g *Groups) isEncodingBackingOff(change *pendingChange, parity *planner.Volume) bool {
	now := g.cluster.Now
	if now.Before(change.retry.notBefore) {
		return true
	}
	return parity != nil && now.Before(g.nodes.stateOf(parity.Node).retry.notBefore)
}

// canEncodeParityOnNode reports whether a DataNode can take another parity encoding task.
func (g *Groups) canEncodeParityOnNode(n *planner.Node) bool {
	numPlanned := 0
	for _, issued := range g.planned {
		if issued.host == n && !issued.plan.Dissolve {
			numPlanned++
		}
	}

	if !n.InService() || g.cluster.IsUnreachable(n) {
		return false
	}
	state := g.nodes.stateOf(n)
	hasFreeStream := state.encodings+numPlanned < g.cfg.Streams
	isBackingOff := g.cluster.Now.Before(state.retry.notBefore)
	return hasFreeStream && !isBackingOff && !g.isReserveBusy(n)
}

// planReplacementGroup plans a parity group to replace an existing one, with its parity on
// parityNode. It consists of the data blocks that stay and any ungrouped blocks that fit.
func (g *Groups) planReplacementGroup(
	stripe *planner.Stripe, parityNode *planner.Node, dataBlocks []dfs.Block, usedNodes []*planner.Node,
) {
	k := stripe.Parity.Data
	queue := g.nodes.stateOf(parityNode).findUngroupedBlockQueue(k)
	if queue != nil && len(dataBlocks) < k {
		selected := g.dequeueBlocksForGroup(parityNode, queue, blockSelectionCriteria{
			usedNodes:    usedNodes,
			minCount:     1,
			wantCount:    k - len(dataBlocks),
			groupSize:    k + 1,
			targetLength: stripe.Parity.Parity.Length,
		})
		all := slices.Concat(dataBlocks, toDFSBlocks(selected))
		if haveSimilarBlockLengths(all) || g.hasOnlyFewCandidates(len(selected)) {
			dataBlocks = all
		} else {
			queue.requeueUngroupedBlocks(selected)
		}
	}

	plan := Plan{Replaces: stripe.Parity.Parity.ID, Members: dataBlocks, Data: k}
	g.recordPlannedGroupChange(plan, parityNode)
}

// hasEnoughReplicasToUngroup reports whether a block has enough replicas to do without its parity
// group.
func (g *Groups) hasEnoughReplicasToUngroup(b *planner.Block) bool {
	need := max(1, min(b.Replication, g.cluster.InServiceNodes))
	if g.leavers[b.ID] == leavesToRegroup && len(g.cluster.Racks) > 1 && !spansRacks(b) {
		return false // saving space is no reason to give up rack tolerance
	}
	return b.Count(planner.Pending) == 0 && g.cluster.CountConfirmedReplicas(b) >= need
}

// planGroupDissolution plans to dissolve a parity group, once its remaining data blocks have been
// re-replicated.
func (g *Groups) planGroupDissolution(stripe *planner.Stripe) {
	ready := true
	for i := 1; i < len(stripe.Blocks); i++ {
		b := &stripe.Blocks[i]
		if b.IsDeleted() {
			continue
		}
		if !b.Leaving {
			g.evictBlockFromGroup(b.ID)
			g.replicas.EvaluateRedundancy(b.ID)
			ready = false
		}
		isReplicated := b.Count(planner.Live) > 1 || b.Replication == 1
		ready = ready && g.hasEnoughReplicasToUngroup(b) && isReplicated
	}

	if ready {
		plan := Plan{Replaces: stripe.Parity.Parity.ID, Data: stripe.Parity.Data, Dissolve: true}
		g.recordPlannedGroupChange(plan, nil)
	}
}

// planNewGroups plans groups for the candidates, first on their parity nodes and then across the
// cluster. It then looks for existing groups that are worth forming again.
func (g *Groups) planNewGroups(limit int) {
	numCapableNodes := g.ParityCapableNodeCount()
	pooledBefore := len(g.pool.blocks)
	isDue := g.pool.isDue(g.cluster.Now, g.cfg.Idle)
	g.planGroupsFromQueuedBlocks(limit, numCapableNodes, isDue)
	g.trackRegrouping()

	// The pool waits for the blocks that are on their way, since any may be the best match. It
	// cannot wait for writers, who may never pause.
	isGrowing := len(g.pool.blocks) > pooledBefore && g.pool.isIdle(g.cluster.Now, g.cfg.Idle) ||
		len(g.regrouper.dissolving) > 0
	if g.pool.isFull() || isDue && !isGrowing {
		g.planGroupsFromPool(limit, numCapableNodes)
	}

	g.startRegroupingIfDue(numCapableNodes)
}

// planGroupsFromQueuedBlocks assigns the blocks that are waiting for a parity group to new groups,
// or to existing ones that are not full.
func (g *Groups) planGroupsFromQueuedBlocks(limit, numCapableNodes int, isDue bool) {
	nodes := &g.parityNodes
	budget := queueBudget
	for n := len(nodes.list); n > 0 && budget > 0 && len(g.planned) < limit; n-- {
		if nodes.next >= len(nodes.list) {
			nodes.next = 0
		}
		parityNode := nodes.list[nodes.next]
		if !parityNode.InService() {
			g.StopGroupingOnNode(parityNode)
		}

		// Drop a DataNode that has no work from the list. The last one takes its place.
		state := g.nodes.stateOf(parityNode)
		if len(state.queues) == 0 && len(state.partialGroups) == 0 {
			state.listed = false
			nodes.list[nodes.next] = nodes.list[len(nodes.list)-1]
			nodes.list = nodes.list[:len(nodes.list)-1]
			continue
		}
		nodes.next++

		for _, queue := range slices.Clone(state.queues) {
			g.groupsExamined = 0
			budget -= 1 + len(queue.buckets)
			g.pruneUngroupedBlockQueue(parityNode, queue)
			for budget > 0 && len(g.planned) < limit && g.canEncodeParityOnNode(parityNode) {
				if !g.planGroupOnParityNode(parityNode, queue, numCapableNodes, isDue) {
					break
				}
				budget -= queue.k
			}
			budget -= g.groupsExamined * groupCostInQueues
		}
	}
}

// pruneUngroupedBlockQueue cleans up the queue of blocks whose parity parityNode is to compute. The
// queue has one bucket per DataNode that will keep the data. Empty buckets are dropped, and the
// blocks of out-of-service DataNodes are set aside to be queued again.
func (g *Groups) pruneUngroupedBlockQueue(parityNode *planner.Node, queue *ungroupedBlockQueue) {
	queue.buckets = slices.DeleteFunc(queue.buckets, func(bucket *ungroupedBlockBucket) bool {
		if !bucket.dataNode.InService() && bucket.ids.Len() > 0 {
			g.setAsideBlocksForReassignment(queue, bucket)
		}
		return bucket.ids.Len() == 0 && bucket.reserved == 0
	})

	state := g.nodes.stateOf(parityNode)
	if len(queue.buckets) == 0 && len(state.partialGroups) == 0 {
		state.queues = slices.DeleteFunc(state.queues, func(q *ungroupedBlockQueue) bool { return q == queue })
	}
}

// planGroupOnParityNode tries to plan one parity group, with its parity on parityNode, from the
// blocks queued there. If the wait for better matches is over, it moves blocks that fit no group to
// the candidate pool. It reports whether another call may make progress.
func (g *Groups) planGroupOnParityNode(
	parityNode *planner.Node, queue *ungroupedBlockQueue, numCapableNodes int, isDue bool,
) bool {
	waiting := queue.total - queue.reserved
	fullGroupSize := min(queue.k, numCapableNodes-1)
	if fullGroupSize < 2 || waiting == 0 {
		return false
	}

	criteria := blockSelectionCriteria{
		usedNodes:    []*planner.Node{parityNode},
		minCount:     fullGroupSize,
		wantCount:    fullGroupSize,
		groupSize:    fullGroupSize + 1,
		targetLength: -1,
	}
	mustMoveOn := (isDue || waiting >= maxGroupsAwaitingLengthMatch*fullGroupSize) && !g.pool.isFull()
	if selected := g.dequeueBlocksForGroup(parityNode, queue, criteria); selected != nil {
		switch blocks := toDFSBlocks(selected); {
		case haveSimilarBlockLengths(blocks):
			g.recordPlannedGroupChange(Plan{Members: blocks, Data: queue.k}, parityNode)
			return true
		case mustMoveOn:
			for _, b := range selected {
				g.addToPool(b.block.ID, queue.k, parityNode, b.dataNode)
			}
			return true
		}
		g.groupsExamined++
		queue.requeueUngroupedBlocks(selected) // wait for blocks of similar length
	}

	isIdle := g.pool.isIdle(g.cluster.Now, g.cfg.Idle)
	if g.planAddingBlocksToPartialGroup(parityNode, queue, fullGroupSize, isIdle) {
		return true
	}

	for _, bucket := range queue.buckets {
		for mustMoveOn && bucket.ids.Len() > 0 && !g.pool.isFull() {
			g.addToPool(queue.pop(bucket), queue.k, parityNode, bucket.dataNode)
		}
	}
	return false
}

// planAddingBlocksToPartialGroup plans to add queued blocks to a parity group that has room for
// more. It does so only if they fill the group, or if no new blocks have been queued for a while.
// Their lengths must fit, unless there are no other candidates that might suit them better.
func (g *Groups) planAddingBlocksToPartialGroup(
	parityNode *planner.Node, queue *ungroupedBlockQueue, fullGroupSize int, queueIsIdle bool,
) bool {
	state := g.nodes.stateOf(parityNode)
	for n := min(len(state.partialGroups), maxPartialGroupProbes); n > 0; n-- {
		// Take the first group off the list. It returns at the end if it may still be filled here.
		parity := state.partialGroups[0]
		state.partialGroups = append(state.partialGroups[:0], state.partialGroups[1:]...)
		g.groupsExamined++

		stripe := g.LoadStripe(parity)
		if stripe == nil {
			continue
		}

		living, stay, departed := countDataBlocks(stripe)
		home := stripe.Blocks[0].Home
		hasMoved := home == nil || home.Node != parityNode
		needsChange := g.changes.byParity[parity] != nil || departed > 0 || stay < living
		if hasMoved || needsChange || living >= stripe.Parity.Data {
			if g.replicas.SetBlockFlag(parity, flagUnfilled, false) {
				// The parity group was dropped from this DataNode's list of groups with room for
				// more blocks. Have it rechecked, which adds it to the right DataNode's list if it
				// still has room.
				g.replicas.QueueGroupCheck(parity)
			}
			continue
		}

		state.partialGroups = append(state.partialGroups, parity)
		state.firstPartialGroupSize = living
		if stripe.Parity.Data != queue.k || !stripe.IsHealthy() {
			continue
		}

		var members []dfs.Block
		usedNodes := []*planner.Node{parityNode}
		for i := 1; i < len(stripe.Blocks); i++ {
			members = append(members, stripe.Blocks[i].Block)
			usedNodes = append(usedNodes, stripe.Blocks[i].Home.Node)
		}

		needed := min(queue.k, fullGroupSize) - living
		if queueIsIdle {
			needed = min(1, needed)
		}
		selected := g.dequeueBlocksForGroup(parityNode, queue, blockSelectionCriteria{
			usedNodes:    usedNodes,
			minCount:     max(1, needed),
			wantCount:    queue.k - living,
			groupSize:    queue.k + 1,
			targetLength: stripe.Parity.Parity.Length,
		})

		members = append(members, toDFSBlocks(selected)...)
		if selected != nil && (haveSimilarBlockLengths(members) || g.hasOnlyFewCandidates(len(selected))) {
			g.recordPlannedGroupChange(Plan{Replaces: parity, Members: members, Data: queue.k}, parityNode)
			return true
		}
		queue.requeueUngroupedBlocks(selected)
	}
	return false
}

// hasOnlyFewCandidates reports whether at most n blocks are waiting for a group.
func (g *Groups) hasOnlyFewCandidates(n int) bool { return g.stats.Candidates <= int64(n) }

// trackPartialGroup remembers a parity group that has room for more data blocks. Such groups are
// listed under the DataNode that stores their parity block.
func (g *Groups) trackPartialGroup(stripe *planner.Stripe) {
	parity := &stripe.Blocks[0]
	if parity.Home == nil || !g.replicas.SetBlockFlag(parity.ID, flagUnfilled, true) {
		return
	}

	state := g.nodes.stateOf(parity.Home.Node)
	state.partialGroups = append(state.partialGroups, parity.ID)
	if len(state.partialGroups) == 1 {
		state.firstPartialGroupSize = len(stripe.Blocks) - 1
	}
	g.getOrCreateUngroupedBlockQueue(parity.Home.Node, stripe.Parity.Data)
}
