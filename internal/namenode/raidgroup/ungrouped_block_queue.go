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
	if q := g.nodes.stateOf(n).findUngroupedBlockQueue(dataPerGroup); q != nil {
		return q
	}
	q := &ungroupedBlockQueue{k: dataPerGroup}
	g.nodes.stateOf(n).queues = append(g.nodes.stateOf(n).queues, q)
	if !g.nodes.stateOf(n).listed {
		g.nodes.stateOf(n).listed = true
		g.parityNodes.list = append(g.parityNodes.list, n)
	}
	return q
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
	h, data := g.chooseParityAndDataNode(id, k, nodes)
	q := g.getOrCreateUngroupedBlockQueue(h, k)
	b := q.getOrCreateBucket(data)
	q.push(b, id)
	for n := 0; n < 2 && b.ids.Len() > bucketPruneThreshold; n++ {
		old := q.pop(b)
		if f, ok := g.log.Block(old); ok && f.Group == 0 {
			q.push(b, old)
		}
	}
	g.pool.lastArrival = g.cluster.Now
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
func (g *Groups) chooseParityAndDataNode(id dfs.BlockID, dataPerGroup int, nodes []*planner.Node) (parityNode, dataNode *planner.Node) {
	if r, ok := g.reservations.bound[id]; ok {
		g.releasePlacementReservation(id)
		if slices.Contains(nodes, r.host) && slices.Contains(nodes, r.data) {
			return r.host, r.data
		}
	}
	best := 0.0
	for _, n := range nodes {
		q := g.nodes.stateOf(n).findUngroupedBlockQueue(dataPerGroup)
		for _, d := range nodes {
			if d == n {
				continue
			}
			score := weightSameDataNode*float64(q.countBlocksOnDataNode(d)) + weightParity*float64(n.Parities+g.nodes.stateOf(n).encodings)
			if q != nil {
				score += float64(q.total) / float64(dataPerGroup)
			}
			if q == nil || q.total%dataPerGroup == 0 {
				score += weightNewGroup
			}
			if parityNode == nil || score < best {
				parityNode = n
				dataNode = d
				best = score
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
func (g *Groups) lookUpGroupableBlock(dst []*planner.Node, id dfs.BlockID, parityNode *planner.Node, dataPerGroup int) (dfs.Block, []*planner.Node) {
	f, ok := g.log.Block(id)
	if !ok || !g.isGroupable(id, f, dataPerGroup) {
		return dfs.Block{}, nil
	}
	nodes := g.appendParityCapableHolders(dst, id)
	i := slices.Index(nodes, parityNode)
	if i < 0 {
		return dfs.Block{}, nil
	}
	return dfs.Block{ID: id, GenStamp: f.GenStamp, Length: f.Length}, slices.Delete(nodes, i, i+1)
}

// isGroupable reports whether a block may join a parity group of the given size.
func (g *Groups) isGroupable(id dfs.BlockID, f protocol.BlockMeta, dataPerGroup int) bool {
	return f.State == protocol.BlockCompleted && f.Kind == protocol.BlockOfFile && f.Group == 0 &&
		dfs.ParityGroupSize(f.Policy) == dataPerGroup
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
// encode the parity, to form one parity group. It returns nil if fewer than w.minCount qualify.
//
// DataNodes with the most queued blocks go first. From each, a few blocks are compared to find one
// close to the target length.
func (g *Groups) dequeueBlocksForGroup(parityNode *planner.Node, q *ungroupedBlockQueue, w blockSelectionCriteria) []selectedBlock {
	list := slices.Clone(q.buckets)
	list = slices.DeleteFunc(list, func(b *ungroupedBlockBucket) bool {
		return b.ids.Len() == 0 || !b.dataNode.InService() || g.cluster.IsUnreachable(b.dataNode) ||
			slices.Contains(w.usedNodes, b.dataNode)
	})
	if len(list) < w.minCount || w.wantCount == 0 {
		return nil
	}
	slices.SortStableFunc(list, func(a, b *ungroupedBlockBucket) int { return b.ids.Len() - a.ids.Len() })
	if w.targetLength < 0 {
		w.targetLength = g.longestQueuedBlockLength(list[:min(len(list), 2*w.wantCount)])
	}
	taken := slices.Clone(w.usedNodes)
	free := func(n *planner.Node) bool {
		same := 0
		for _, t := range taken {
			if t == n {
				return false
			}
			if t.Rack == n.Rack {
				same++
			}
		}
		return same < g.maxBlocksPerRack(w.groupSize)
	}
	var got []selectedBlock
	for _, b := range list {
		if len(got) == w.wantCount {
			break
		}
		if !free(b.dataNode) {
			continue
		}
		g.moveClosestLengthBlockFirst(b, w.targetLength)
		p, ok := g.dequeueGroupableBlock(parityNode, q, b, free)
		if ok && !slices.ContainsFunc(got, func(o selectedBlock) bool { return o.block.ID == p.block.ID }) {
			got, taken = append(got, p), append(taken, p.dataNode)
		}
	}
	if len(got) < w.minCount {
		q.requeueUngroupedBlocks(got)
		return nil
	}
	return got
}

// requeueUngroupedBlocks puts blocks that formed no parity group back into the queue.
func (q *ungroupedBlockQueue) requeueUngroupedBlocks(list []selectedBlock) {
	for _, p := range list {
		q.push(q.getOrCreateBucket(p.dataNode), p.block.ID)
	}
}

// dequeueGroupableBlock removes and returns the first queued block in a bucket that can still join
// a parity group.
func (g *Groups) dequeueGroupableBlock(
	parityNode *planner.Node,
	q *ungroupedBlockQueue,
	b *ungroupedBlockBucket,
	isNodeUsable func(*planner.Node) bool,
) (selectedBlock, bool) {
	var buf [8]*planner.Node
	for n := min(b.ids.Len(), maxBucketProbes); n > 0; n-- {
		id := q.pop(b)
		block, nodes := g.lookUpGroupableBlock(buf[:0], id, parityNode, q.k)
		if len(nodes) == 0 {
			g.requeueBlockForGrouping(id)
			continue
		}
		if slices.Contains(nodes, b.dataNode) {
			return selectedBlock{block, b.dataNode}, true
		}
		for _, d := range nodes {
			if isNodeUsable(d) {
				return selectedBlock{block, d}, true
			}
		}
		q.push(q.getOrCreateBucket(nodes[0]), id)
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
	for _, q := range g.nodes.stateOf(n).queues {
		for _, b := range q.buckets {
			if b.ids.Len() > 0 {
				g.setAsideBlocksForReassignment(q, b)
			}
		}
	}
	g.nodes.stateOf(n).queues, g.nodes.stateOf(n).partialGroups = nil, nil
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
		b := g.needParityNode[0]
		for ; b.ids.Len() > 0; budget-- {
			if budget == 0 {
				return true
			}
			g.requeueBlockForGrouping(b.ids.Pop())
		}
		g.needParityNode = g.needParityNode[1:]
	}
	return false
}
