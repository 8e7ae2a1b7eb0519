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
	for _, p := range g.planned {
		g.abandonGroupChangePlan(p)
	}
	g.planned = nil
	for n := min(g.changes.order.Len(), changeBudget); n > 0 && len(g.planned) < limit; n-- {
		id := g.changes.order.Pop()
		c := g.changes.byParity[id]
		if c == nil {
			continue
		}
		if c.busy || g.planPendingGroupChange(c) {
			g.changes.order.Push(id)
		} else {
			delete(g.changes.byParity, id)
		}
	}
	if limit > 0 {
		g.planNewGroups(limit)
	}
	var list []Plan
	for _, p := range g.planned {
		list = append(list, p.plan)
	}
	return list
}

// queueGroupChange queues a parity group to be re-encoded or dissolved, unless it is queued
// already, and returns its queue entry.
func (g *Groups) queueGroupChange(parity dfs.BlockID) *pendingChange {
	c := g.changes.byParity[parity]
	if c == nil {
		c = &pendingChange{parity: parity, since: g.cluster.Now}
		g.changes.byParity[parity] = c
		order := &g.changes.order
		order.Push(parity)
		for n := 0; n < 2 && order.Len() > bucketPruneThreshold; n++ {
			if old := order.Pop(); g.changes.byParity[old] != nil {
				order.Push(old)
			}
		}
	}
	return c
}

// recordPlannedGroupChange adds a plan to the result of the current PlanGroupChanges call.
func (g *Groups) recordPlannedGroupChange(p Plan, parityNode *planner.Node) {
	if parityNode != nil {
		p.Host = parityNode.ID.UUID
	}
	if p.Replaces != 0 {
		c := g.queueGroupChange(p.Replaces)
		c.busy, c.dropped = true, nil
		group, _ := g.log.Group(p.Replaces)
		for _, old := range group.Members {
			if !old.Departed && !slices.Contains(p.Members, old.Block) {
				c.dropped = append(c.dropped, old.Block.ID)
			}
		}
	}
	g.planned = append(g.planned, &issuedPlan{p, parityNode})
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
func (g *Groups) abandonGroupChangePlan(p *issuedPlan) {
	if c := g.changes.byParity[p.plan.Replaces]; c != nil {
		c.busy = false
	}
	for _, b := range p.plan.Members {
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
func (g *Groups) planPendingGroupChange(c *pendingChange) bool {
	s := g.LoadStripe(c.parity)
	if s == nil {
		return false
	}
	living, stay, departed := countDataBlocks(s)
	if living >= 2 && stay == living && departed == 0 {
		if living < s.Parity.Data {
			g.trackPartialGroup(s)
		}
		return false
	}
	if awaitsLostBlock(s) {
		return false // the group is queued again when a block returns or is deleted
	}
	// Until it is re-encoded without a lost deleted block, the group tolerates no failure.
	urgent := s.FindBlock(func(b *planner.Block) bool { return b.IsDeleted() && !b.Readable }) != nil
	host := s.Blocks[0].Home
	if stay < 2 || !s.IsRecoverable() || urgent && g.isEncodingBackingOff(c, host) {
		g.planGroupDissolution(s)
		if departed == 0 || !s.IsRecoverable() || !g.lacksSpaceToUngroup(s) {
			return true
		}
	}
	if g.cluster.Now.Before(c.retry.notBefore) {
		return true
	}
	var members []dfs.Block
	var taken []*planner.Node
	left := 0
	for i := 1; i < len(s.Blocks); i++ {
		b := &s.Blocks[i]
		switch {
		case b.IsDeleted():
			continue
		case b.Leaving && g.hasEnoughReplicasToUngroup(b):
			left++
			continue
		}
		if b.Home == nil {
			return true // the block is being moved or reconstructed
		}
		members = append(members, s.Blocks[i].Block)
		taken = append(taken, b.Home.Node)
	}
	if left == 0 && (departed == 0 || !urgent && g.cluster.Now.Sub(c.since) < g.cfg.Idle) {
		return true
	}
	if host == nil {
		return true
	}
	parityNode := host.Node
	if c.retry.delay > 0 && !g.hasFreeSpace(parityNode, s.Blocks[0].Length) { // its reserve may be gone
		parityNode = cmp.Or(g.findOtherParityNode(&s.Blocks[0], taken), parityNode)
	}
	if g.canEncodeParityOnNode(parityNode) {
		g.planReplacementGroup(s, parityNode, members, append(taken, parityNode))
	}
	return true
}

// awaitsLostBlock reports whether a group is unrecoverable, but must be kept because a lost block
// belongs to a file. The file may exist only in a snapshot or a restore point.
func awaitsLostBlock(s *planner.Stripe) bool {
	isLostBlockOfFile := func(b *planner.Block) bool { return !b.Readable && b.Kind == protocol.BlockOfFile }
	return !s.IsRecoverable() && s.FindBlock(isLostBlockOfFile) != nil
}

// isEncodingBackingOff reports whether a change must wait because an encoding has failed, either its
// own or another one on the DataNode that stores the parity. parity may be nil.
func (g *Groups) isEncodingBackingOff(c *pendingChange, parity *planner.Volume) bool {
	now := g.cluster.Now
	return now.Before(c.retry.notBefore) || parity != nil && now.Before(g.nodes.stateOf(parity.Node).retry.notBefore)
}

// canEncodeParityOnNode reports whether a DataNode can take another parity encoding task.
func (g *Groups) canEncodeParityOnNode(n *planner.Node) bool {
	planned := 0
	for _, p := range g.planned {
		if p.host == n && !p.plan.Dissolve {
			planned++
		}
	}
	return n.InService() && !g.cluster.IsUnreachable(n) && g.nodes.stateOf(n).encodings+planned < g.cfg.Streams &&
		!g.cluster.Now.Before(g.nodes.stateOf(n).retry.notBefore) && !g.isReserveBusy(n)
}

// planReplacementGroup plans a parity group to replace an existing one, with its parity on
// parityNode. It consists of the data blocks that stay and any ungrouped blocks that fit.
func (g *Groups) planReplacementGroup(s *planner.Stripe, parityNode *planner.Node, dataBlocks []dfs.Block, usedNodes []*planner.Node) {
	k := s.Parity.Data
	if q := g.nodes.stateOf(parityNode).findUngroupedBlockQueue(k); q != nil && len(dataBlocks) < k {
		got := g.dequeueBlocksForGroup(
			parityNode,
			q,
			blockSelectionCriteria{usedNodes: usedNodes, minCount: 1, wantCount: k - len(dataBlocks), groupSize: k + 1, targetLength: s.Parity.Parity.Length},
		)
		if all := slices.Concat(dataBlocks, toDFSBlocks(got)); haveSimilarBlockLengths(all) || g.hasOnlyFewCandidates(len(got)) {
			dataBlocks = all
		} else {
			q.requeueUngroupedBlocks(got)
		}
	}
	g.recordPlannedGroupChange(Plan{Replaces: s.Parity.Parity.ID, Members: dataBlocks, Data: k}, parityNode)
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
func (g *Groups) planGroupDissolution(s *planner.Stripe) {
	ready := true
	for i := 1; i < len(s.Blocks); i++ {
		b := &s.Blocks[i]
		if b.IsDeleted() {
			continue
		}
		if !b.Leaving {
			g.evictBlockFromGroup(b.ID)
			g.replicas.EvaluateRedundancy(b.ID)
			ready = false
		}
		ready = ready && g.hasEnoughReplicasToUngroup(b) && (b.Count(planner.Live) > 1 || b.Replication == 1)
	}
	if ready {
		g.recordPlannedGroupChange(Plan{Replaces: s.Parity.Parity.ID, Data: s.Parity.Data, Dissolve: true}, nil)
	}
}

// planNewGroups plans groups for the candidates, first on their parity nodes and then across the
// cluster. It then looks for existing groups that are worth forming again.
func (g *Groups) planNewGroups(limit int) {
	capable, pooled := g.ParityCapableNodeCount(), len(g.pool.blocks)
	isDue := g.pool.isDue(g.cluster.Now, g.cfg.Idle)
	g.planGroupsFromQueuedBlocks(limit, capable, isDue)
	g.trackRegrouping()
	// The pool waits for the blocks that are on their way, since any may be the best match. It
	// cannot wait for writers, who may never pause.
	isGrowing := len(g.pool.blocks) > pooled && g.pool.isIdle(g.cluster.Now, g.cfg.Idle) ||
		len(g.regrouper.dissolving) > 0
	if g.pool.isFull() || isDue && !isGrowing {
		g.planGroupsFromPool(limit, capable)
	}
	g.startRegroupingIfDue(capable)
}

// planGroupsFromQueuedBlocks assigns the blocks that are waiting for a parity group to new groups,
// or to existing ones that are not full.
func (g *Groups) planGroupsFromQueuedBlocks(limit, capable int, isDue bool) {
	for n, budget := len(g.parityNodes.list), queueBudget; n > 0 && budget > 0 && len(g.planned) < limit; n-- {
		if g.parityNodes.next >= len(g.parityNodes.list) {
			g.parityNodes.next = 0
		}
		h := g.parityNodes.list[g.parityNodes.next]
		if !h.InService() {
			g.StopGroupingOnNode(h)
		}
		if len(g.nodes.stateOf(h).queues) == 0 && len(g.nodes.stateOf(h).partialGroups) == 0 {
			g.nodes.stateOf(h).listed = false
			g.parityNodes.list[g.parityNodes.next] = g.parityNodes.list[len(g.parityNodes.list)-1]
			g.parityNodes.list = g.parityNodes.list[:len(g.parityNodes.list)-1]
			continue
		}
		g.parityNodes.next++
		for _, q := range slices.Clone(g.nodes.stateOf(h).queues) {
			g.groupsExamined = 0
			budget -= 1 + len(q.buckets)
			g.pruneUngroupedBlockQueue(h, q)
			for budget > 0 && len(g.planned) < limit && g.canEncodeParityOnNode(h) && g.planGroupOnParityNode(h, q, capable, isDue) {
				budget -= q.k
			}
			budget -= g.groupsExamined * groupCostInQueues
		}
	}
}

// pruneUngroupedBlockQueue cleans up the queue of blocks whose parity parityNode is to compute. The
// queue has one bucket per DataNode that will keep the data. Empty buckets are dropped, and the
// blocks of out-of-service DataNodes are set aside to be queued again.
func (g *Groups) pruneUngroupedBlockQueue(parityNode *planner.Node, q *ungroupedBlockQueue) {
	q.buckets = slices.DeleteFunc(q.buckets, func(b *ungroupedBlockBucket) bool {
		if !b.dataNode.InService() && b.ids.Len() > 0 {
			g.setAsideBlocksForReassignment(q, b)
		}
		return b.ids.Len() == 0 && b.reserved == 0
	})
	if len(q.buckets) == 0 && len(g.nodes.stateOf(parityNode).partialGroups) == 0 {
		g.nodes.stateOf(parityNode).queues = slices.DeleteFunc(g.nodes.stateOf(parityNode).queues, func(o *ungroupedBlockQueue) bool { return o == q })
	}
}

// planGroupOnParityNode tries to plan one parity group, with its parity on parityNode, from the
// blocks queued there. If the wait for better matches is over, it moves blocks that fit no group to
// the candidate pool. It reports whether another call may make progress.
func (g *Groups) planGroupOnParityNode(parityNode *planner.Node, q *ungroupedBlockQueue, numCapableNodes int, isDue bool) bool {
	waiting := q.total - q.reserved
	full := min(q.k, numCapableNodes-1)
	if full < 2 || waiting == 0 {
		return false
	}
	w := blockSelectionCriteria{usedNodes: []*planner.Node{parityNode}, minCount: full, wantCount: full, groupSize: full + 1, targetLength: -1}
	mustMoveOn := (isDue || waiting >= maxGroupsAwaitingLengthMatch*full) && !g.pool.isFull()
	if got := g.dequeueBlocksForGroup(parityNode, q, w); got != nil {
		switch blocks := toDFSBlocks(got); {
		case haveSimilarBlockLengths(blocks):
			g.recordPlannedGroupChange(Plan{Members: blocks, Data: q.k}, parityNode)
			return true
		case mustMoveOn:
			for _, b := range got {
				g.addToPool(b.block.ID, q.k, parityNode, b.dataNode)
			}
			return true
		}
		g.groupsExamined++
		q.requeueUngroupedBlocks(got) // wait for blocks of similar length
	}
	if g.planAddingBlocksToPartialGroup(parityNode, q, full, g.pool.isIdle(g.cluster.Now, g.cfg.Idle)) {
		return true
	}
	for _, b := range q.buckets {
		for mustMoveOn && b.ids.Len() > 0 && !g.pool.isFull() {
			g.addToPool(q.pop(b), q.k, parityNode, b.dataNode)
		}
	}
	return false
}

// planAddingBlocksToPartialGroup plans to add queued blocks to a parity group that has room for
// more. It does so only if they fill the group, or if no new blocks have been queued for a while.
// Their lengths must fit, unless there are no other candidates that might suit them better.
func (g *Groups) planAddingBlocksToPartialGroup(parityNode *planner.Node, q *ungroupedBlockQueue, fullGroupSize int, queueIsIdle bool) bool {
	for n := min(len(g.nodes.stateOf(parityNode).partialGroups), maxPartialGroupProbes); n > 0; n-- {
		parity := g.nodes.stateOf(parityNode).partialGroups[0]
		g.nodes.stateOf(parityNode).partialGroups = append(g.nodes.stateOf(parityNode).partialGroups[:0], g.nodes.stateOf(parityNode).partialGroups[1:]...)
		g.groupsExamined++
		s := g.LoadStripe(parity)
		if s == nil {
			continue
		}
		living, stay, departed := countDataBlocks(s)
		if s.Blocks[0].Home == nil || s.Blocks[0].Home.Node != parityNode || living >= s.Parity.Data || g.changes.byParity[parity] != nil || departed > 0 ||
			stay < living {
			if g.replicas.SetBlockFlag(parity, flagUnfilled, false) {
				// The parity group was dropped from this DataNode's list of groups with room for
				// more blocks. Have it rechecked, which adds it to the right DataNode's list if it
				// still has room.
				g.replicas.QueueGroupCheck(parity)
			}
			continue
		}
		g.nodes.stateOf(parityNode).partialGroups = append(g.nodes.stateOf(parityNode).partialGroups, parity)
		g.nodes.stateOf(parityNode).firstPartialGroupSize = living
		if s.Parity.Data != q.k || !s.IsHealthy() {
			continue
		}
		var members []dfs.Block
		taken := []*planner.Node{parityNode}
		for i := 1; i < len(s.Blocks); i++ {
			members = append(members, s.Blocks[i].Block)
			taken = append(taken, s.Blocks[i].Home.Node)
		}
		needed := min(q.k, fullGroupSize) - living
		if queueIsIdle {
			needed = min(1, needed)
		}
		got := g.dequeueBlocksForGroup(
			parityNode,
			q,
			blockSelectionCriteria{
				usedNodes:    taken,
				minCount:     max(1, needed),
				wantCount:    q.k - living,
				groupSize:    q.k + 1,
				targetLength: s.Parity.Parity.Length,
			},
		)
		members = append(members, toDFSBlocks(got)...)
		if got != nil && (haveSimilarBlockLengths(members) || g.hasOnlyFewCandidates(len(got))) {
			g.recordPlannedGroupChange(Plan{Replaces: parity, Members: members, Data: q.k}, parityNode)
			return true
		}
		q.requeueUngroupedBlocks(got)
	}
	return false
}

// hasOnlyFewCandidates reports whether at most n blocks are waiting for a group.
func (g *Groups) hasOnlyFewCandidates(n int) bool { return g.stats.Candidates <= int64(n) }

// trackPartialGroup remembers a parity group that has room for more data blocks. Such groups are
// listed under the DataNode that stores their parity block.
func (g *Groups) trackPartialGroup(s *planner.Stripe) {
	p := &s.Blocks[0]
	if p.Home == nil || !g.replicas.SetBlockFlag(p.ID, flagUnfilled, true) {
		return
	}
	h := g.nodes.stateOf(p.Home.Node)
	h.partialGroups = append(h.partialGroups, p.ID)
	if len(h.partialGroups) == 1 {
		h.firstPartialGroupSize = len(s.Blocks) - 1
	}
	g.getOrCreateUngroupedBlockQueue(p.Home.Node, s.Parity.Data)
}
