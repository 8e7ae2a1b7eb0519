package raidgroup

import (
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/fifo"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
)

// Candidates are blocks that wait for a parity group. Each has two replicas: one on its parity
// node, where the parity will be encoded, and one on its data node, which stays. A group takes at
// most one block per data node, so each parity node's queue has one bucket per data node:
//
//	parity node P, k = 4   data node A  [b1 b5 b9]
//	                       data node B  [b2]         one from each, b1 b2 b3 b4, forms a group;
//	                       data node C  [b3 b7]      P stores the parity and drops its replicas
//	                       data node D  [b4]
//
// Blocks that find no partners of similar length here move on to the candidatePool.
//
// A block that is deleted or moved meanwhile stays in its bucket and is revalidated when it is
// dequeued, which is cheaper than searching for it. A standby forms no groups, and prunes
// candidates that the active NameNode has grouped. A block whose group ends is queued again, so it
// can appear twice.

// parityNodeList lists the DataNodes with queued ungrouped blocks or partial parity groups.
type parityNodeList struct {
	list []*planner.Node // DataNodes with parity groups to form or fill
	next int             // index at which the next round of parity group planning resumes
}

// parityNodeState is a DataNode's state in its role as a parity node, one that encodes and stores
// parity blocks.
type parityNodeState struct {
	queues        []*ungroupedBlockQueue
	partialGroups []dfs.BlockID // parity groups on this DataNode with room for more data blocks
	// firstPartialGroupSize is the approximate number of data blocks in the first parity group of
	// partialGroups.
	firstPartialGroupSize int
	encodings             int     // number of parity blocks being encoded on the node
	retry                 backoff // backoff after failed encodings
	listed                bool
	usesReserve           bool      // one of the encodings has no other space
	reserveRefilledAt     time.Time // when the space of the last such encoding is free again
}

// nodeStates holds the parity group state of each DataNode.
type nodeStates map[*planner.Node]*parityNodeState

// stateOf returns the state of n, creating it if needed.
func (s nodeStates) stateOf(n *planner.Node) *parityNodeState {
	state := s[n]
	if state == nil {
		state = new(parityNodeState)
		s[n] = state
	}
	return state
}

// ungroupedBlockQueue holds the blocks that wait for one DataNode to encode them into parity groups
// of k data blocks.
type ungroupedBlockQueue struct {
	k       int
	buckets []*ungroupedBlockBucket
	// total counts the queued blocks, plus the blocks still being written that will join the queue.
	// Block placement uses it to prefer a DataNode whose next parity group is nearly full.
	total    int
	reserved int // blocks still being written that will join this queue
}

// ungroupedBlockBucket holds the queued blocks that will keep their replica on the same DataNode. A
// parity group takes at most one of them, because its blocks must be on distinct DataNodes.
type ungroupedBlockBucket struct {
	dataNode *planner.Node
	ids      fifo.Queue[dfs.BlockID]
	reserved int
}

func (g *Groups) getOrCreateUngroupedBlockQueue(n *planner.Node, dataPerGroup int) *ungroupedBlockQueue {
	state := g.nodes.stateOf(n)
	if queue := state.findUngroupedBlockQueue(dataPerGroup); queue != nil {
		return queue
	}

	queue := &ungroupedBlockQueue{k: dataPerGroup}
	state.queues = append(state.queues, queue)
	if !state.listed {
		state.listed = true
		g.parityNodes.list = append(g.parityNodes.list, n)
	}
	return queue
}

// findUngroupedBlockQueue returns the queue of blocks waiting for groups of k data blocks, or nil.
func (s *parityNodeState) findUngroupedBlockQueue(k int) *ungroupedBlockQueue {
	for _, q := range s.queues {
		if q.k == k {
			return q
		}
	}
	return nil
}

func (q *ungroupedBlockQueue) getOrCreateBucket(dataNode *planner.Node) *ungroupedBlockBucket {
	for _, b := range q.buckets {
		if b.dataNode == dataNode {
			return b
		}
	}
	b := &ungroupedBlockBucket{dataNode: dataNode}
	q.buckets = append(q.buckets, b)
	return b
}

// countBlocksOnDataNode counts the blocks, queued for a parity group or still being written, that
// will keep their replica on dataNode.
func (q *ungroupedBlockQueue) countBlocksOnDataNode(dataNode *planner.Node) int {
	if q == nil {
		return 0
	}
	for _, b := range q.buckets {
		if b.dataNode == dataNode {
			return b.ids.Len() + b.reserved
		}
	}
	return 0
}

// push adds an ungrouped block to bucket b of the queue. Use push and pop rather than changing a
// bucket directly, because they also update the block counters.
func (q *ungroupedBlockQueue) push(b *ungroupedBlockBucket, id dfs.BlockID) {
	b.ids.Push(id)
	q.total++
}

func (q *ungroupedBlockQueue) pop(b *ungroupedBlockBucket) dfs.BlockID {
	q.total--
	return b.ids.Pop()
}

// setAwaitingGroupFlag records whether a block is waiting for a parity group, and reports whether
// that changed.
func (g *Groups) setAwaitingGroupFlag(id dfs.BlockID, on bool) bool {
	if !g.replicas.SetBlockFlag(id, flagCandidate, on) {
		return false
	}
	if on {
		g.stats.Candidates++
	} else {
		g.stats.Candidates--
	}
	return true
}

// appendRestPeriod is how long a file must be unchanged before a last block that an append has
// started joins a group. A data block is immutable, so the next append would start yet another.
// Until then, appends extend its replicas in place, and touch no group. The period covers weekly
// appends; rarer ones need centuries to reach the default limit of blocks per file.
const appendRestPeriod = 10 * 24 * time.Hour

// ExpectsAppend reports whether a block has to wait for appendRestPeriod. It is safe for concurrent
// readers.
func (g *Groups) ExpectsAppend(meta protocol.BlockMeta) bool {
	return meta.AppendedAt != 0 && g.cluster.Now.Sub(time.UnixMilli(meta.AppendedAt)).Abs() < appendRestPeriod
}

// QueueBlockForGrouping queues a fully replicated block with a parity policy to join a parity
// group. It ignores a block that is already queued. The block manager's slow sweep repeats the call
// for a block that has to wait for appendRestPeriod.
func (g *Groups) QueueBlockForGrouping(id dfs.BlockID, meta protocol.BlockMeta) {
	if g.ExpectsAppend(meta) {
		g.ReleaseReservationIfNotGrouping(id)
		return
	}
	if !g.setAwaitingGroupFlag(id, true) {
		return
	}

	var buf [8]*planner.Node
	nodes := g.appendParityCapableHolders(buf[:0], id)
	if len(nodes) < 2 {
		g.setAwaitingGroupFlag(id, false)
		return
	}

	k := dfs.ParityGroupSize(meta.Policy)
	parityNode, dataNode := g.chooseParityAndDataNode(id, k, nodes)
	queue := g.getOrCreateUngroupedBlockQueue(parityNode, k)
	bucket := queue.getOrCreateBucket(dataNode)
	queue.push(bucket, id)

	g.pool.lastArrival = g.cluster.Now

	for n := 0; n < 2 && bucket.ids.Len() > bucketPruneThreshold; n++ {
		old := queue.pop(bucket)
		if oldMeta, ok := g.log.Block(old); ok && oldMeta.Group == 0 {
			queue.push(bucket, old)
		}
	}
}

// bucketPruneThreshold keeps the lists of blocks waiting for a parity group from growing forever on
// a standby NameNode, which forms no groups. Once a list is this long, each push checks two old
// entries and drops them if they no longer need a group.
const bucketPruneThreshold = 64

// appendParityCapableHolders appends the DataNodes that have a live replica of a block and support
// parity groups. It returns nil while the block is being written or copied.
func (g *Groups) appendParityCapableHolders(dst []*planner.Node, id dfs.BlockID) []*planner.Node {
	for _, r := range g.replicas.AppendReplicas(nil, id) {
		if r.State.IsIncoming() {
			return nil
		}
		if r.State == planner.Live && r.Node.AcceptsParityGroups() && !slices.Contains(dst, r.Node) {
			dst = append(dst, r.Node)
		}
	}
	return dst
}

// Costs for choosing which of an ungrouped block's two DataNodes stores the parity and which keeps
// the data; the lowest sum wins. Each block already queued for the same two nodes costs the most,
// since it delays this block by one group. Starting a new group costs more than filling one. Each
// parity block that the node already stores costs a little, which spreads parity evenly.
const (
	weightSameDataNode = 2.0
	weightParity       = 0.25
	weightNewGroup     = 1.0
)

// chooseParityAndDataNode decides which of a block's DataNodes will encode the parity and which
// will keep the data. It returns the pair reserved when the block was allocated, or else the pair
// with the lowest cost.
func (g *Groups) chooseParityAndDataNode(
	id dfs.BlockID, dataPerGroup int, nodes []*planner.Node,
) (parityNode, dataNode *planner.Node) {
	if reserved, ok := g.reservations.bound[id]; ok {
		g.releasePlacementReservation(id)
		if slices.Contains(nodes, reserved.host) && slices.Contains(nodes, reserved.data) {
			return reserved.host, reserved.data
		}
	}

	bestCost := 0.0
	for _, encoder := range nodes {
		queue := g.nodes.stateOf(encoder).findUngroupedBlockQueue(dataPerGroup)
		for _, holder := range nodes {
			if holder == encoder {
				continue
			}

			numParities := encoder.Parities + g.nodes.stateOf(encoder).encodings
			cost := weightSameDataNode*float64(queue.countBlocksOnDataNode(holder)) +
				weightParity*float64(numParities)
			if queue != nil {
				cost += float64(queue.total) / float64(dataPerGroup)
			}
			if queue == nil || queue.total%dataPerGroup == 0 {
				cost += weightNewGroup
			}

			if parityNode == nil || cost < bestCost {
				parityNode = encoder
				dataNode = holder
				bestCost = cost
			}
		}
	}
	return parityNode, dataNode
}

// selectedBlock is a block chosen for a parity group, with the DataNode that will keep it.
type selectedBlock struct {
	block    dfs.Block
	dataNode *planner.Node
}

// lookUpGroupableBlock returns a block that is waiting for a parity group, and the DataNodes that
// could keep its replica. It returns no DataNodes if parityNode can no longer compute its parity.
func (g *Groups) lookUpGroupableBlock(
	dst []*planner.Node, id dfs.BlockID, parityNode *planner.Node, dataPerGroup int,
) (dfs.Block, []*planner.Node) {
	meta, ok := g.log.Block(id)
	if !ok || !g.isGroupable(id, meta, dataPerGroup) {
		return dfs.Block{}, nil
	}

	nodes := g.appendParityCapableHolders(dst, id)
	i := slices.Index(nodes, parityNode)
	if i < 0 {
		return dfs.Block{}, nil
	}
	return dfs.Block{ID: id, GenStamp: meta.GenStamp, Length: meta.Length}, slices.Delete(nodes, i, i+1)
}

// isGroupable reports whether a block may join a parity group of the given size.
func (g *Groups) isGroupable(id dfs.BlockID, meta protocol.BlockMeta, dataPerGroup int) bool {
	return meta.State == protocol.BlockCompleted && meta.Kind == protocol.BlockOfFile && meta.Group == 0 &&
		dfs.ParityGroupSize(meta.Policy) == dataPerGroup
}

// maxBucketProbes limits how many queued blocks per DataNode are examined for one parity group.
const maxBucketProbes = 16

// blockSelectionCriteria describes the ungrouped blocks that a parity group needs.
type blockSelectionCriteria struct {
	usedNodes []*planner.Node // DataNodes that the group already uses, including its parity node
	minCount  int             // fewest blocks for which a parity group is worth forming
	wantCount int
	groupSize int // the group's final number of blocks, including the parity
	// targetLength is the preferred block length, since a parity block is as long as its longest
	// data block. If targetLength is negative, the longest queued block sets it.
	targetLength int64
}

// dequeueBlocksForGroup takes blocks on distinct DataNodes from the queue of the DataNode that will
// encode the parity, to form one parity group. It returns nil if fewer than criteria.minCount
// qualify.
//
// DataNodes with the most queued blocks go first. From each, a few blocks are compared to find one
// close to the target length.
func (g *Groups) dequeueBlocksForGroup(
	parityNode *planner.Node, queue *ungroupedBlockQueue, criteria blockSelectionCriteria,
) []selectedBlock {
	buckets := slices.Clone(queue.buckets)
	buckets = slices.DeleteFunc(buckets, func(b *ungroupedBlockBucket) bool {
		return b.ids.Len() == 0 || !b.dataNode.InService() || g.cluster.IsUnreachable(b.dataNode) ||
			slices.Contains(criteria.usedNodes, b.dataNode)
	})
	if len(buckets) < criteria.minCount || criteria.wantCount == 0 {
		return nil
	}

	slices.SortStableFunc(buckets, func(a, b *ungroupedBlockBucket) int { return b.ids.Len() - a.ids.Len() })
	if criteria.targetLength < 0 {
		criteria.targetLength = g.longestQueuedBlockLength(buckets[:min(len(buckets), 2*criteria.wantCount)])
	}

	usedNodes := slices.Clone(criteria.usedNodes)
	isNodeUsable := func(n *planner.Node) bool {
		onRack := 0
		for _, used := range usedNodes {
			if used == n {
				return false
			}
			if used.Rack == n.Rack {
				onRack++
			}
		}
		return onRack < g.maxBlocksPerRack(criteria.groupSize)
	}

	var selected []selectedBlock
	for _, bucket := range buckets {
		if len(selected) == criteria.wantCount {
			break
		}
		if !isNodeUsable(bucket.dataNode) {
			continue
		}

		g.moveClosestLengthBlockFirst(bucket, criteria.targetLength)
		next, ok := g.dequeueGroupableBlock(parityNode, queue, bucket, isNodeUsable)
		isDuplicate := func(b selectedBlock) bool { return b.block.ID == next.block.ID }
		if ok && !slices.ContainsFunc(selected, isDuplicate) {
			selected = append(selected, next)
			usedNodes = append(usedNodes, next.dataNode)
		}
	}

	if len(selected) < criteria.minCount {
		queue.requeueUngroupedBlocks(selected)
		return nil
	}
	return selected
}

// requeueUngroupedBlocks puts blocks that formed no parity group back into the queue.
func (q *ungroupedBlockQueue) requeueUngroupedBlocks(selected []selectedBlock) {
	for _, b := range selected {
		q.push(q.getOrCreateBucket(b.dataNode), b.block.ID)
	}
}

// dequeueGroupableBlock removes and returns the first queued block in a bucket that can still join
// a parity group.
func (g *Groups) dequeueGroupableBlock(
	parityNode *planner.Node,
	queue *ungroupedBlockQueue,
	bucket *ungroupedBlockBucket,
	isNodeUsable func(*planner.Node) bool,
) (selectedBlock, bool) {
	var buf [8]*planner.Node
	for n := min(bucket.ids.Len(), maxBucketProbes); n > 0; n-- {
		id := queue.pop(bucket)
		block, nodes := g.lookUpGroupableBlock(buf[:0], id, parityNode, queue.k)
		if len(nodes) == 0 {
			g.requeueBlockForGrouping(id)
			continue
		}

		if slices.Contains(nodes, bucket.dataNode) {
			return selectedBlock{block, bucket.dataNode}, true
		}
		for _, node := range nodes {
			if isNodeUsable(node) {
				return selectedBlock{block, node}, true
			}
		}
		queue.push(queue.getOrCreateBucket(nodes[0]), id)
	}
	return selectedBlock{}, false
}

// requeueBlockForGrouping marks a block as no longer waiting for a parity group. The block manager
// then queues it again, which chooses afresh the DataNode that will encode its parity.
func (g *Groups) requeueBlockForGrouping(id dfs.BlockID) {
	if g.setAwaitingGroupFlag(id, false) {
		g.replicas.EvaluateRedundancy(id)
	}
}

// maxBlocksPerRack returns how many of a parity group's n blocks may share a rack: 1 if the cluster
// has at least n racks, and otherwise n. With fewer racks, no placement survives a rack failure, so
// there is no point in a limit.
func (g *Groups) maxBlocksPerRack(n int) int {
	if len(g.cluster.Racks) < n {
		return n
	}
	return 1
}

// StopGroupingOnNode stops forming parity groups on a DataNode and reassigns its queued blocks.
func (g *Groups) StopGroupingOnNode(n *planner.Node) {
	state := g.nodes.stateOf(n)
	for _, queue := range state.queues {
		for _, bucket := range queue.buckets {
			if bucket.ids.Len() > 0 {
				g.setAsideBlocksForReassignment(queue, bucket)
			}
		}
	}
	state.queues = nil
	state.partialGroups = nil
}

// setAsideBlocksForReassignment empties a bucket of blocks waiting for a parity group, and sets
// them aside so that other DataNodes are chosen to encode their parity.
func (g *Groups) setAsideBlocksForReassignment(q *ungroupedBlockQueue, b *ungroupedBlockBucket) {
	g.needParityNode = append(g.needParityNode, &ungroupedBlockBucket{ids: b.ids})
	q.total -= b.ids.Len()
	b.ids = fifo.Queue[dfs.BlockID]{}
}

// assignNewParityNodes requeues up to budget blocks that need another DataNode to encode their
// parity, and reports whether more remain.
func (g *Groups) assignNewParityNodes(budget int) bool {
	for len(g.needParityNode) > 0 {
		bucket := g.needParityNode[0]
		for ; bucket.ids.Len() > 0; budget-- {
			if budget == 0 {
				return true
			}
			g.requeueBlockForGrouping(bucket.ids.Pop())
		}
		g.needParityNode = g.needParityNode[1:]
	}
	return false
}
