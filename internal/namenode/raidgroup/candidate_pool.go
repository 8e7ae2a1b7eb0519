package raidgroup

import (
	"cmp"
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
)

// candidatePool holds the candidates that have found no partners of similar length on their parity
// node. They are sorted by length across the cluster, and neighbors form groups:
//
//	lengths   900 850 400 390 | 120 110 100 90 | 8 5 4
//	parity    900             | 120            | 8
//
// Without placement constraints, no other partition needs less parity. The price is that the parity
// node reads most of these blocks over the network.
type candidatePool struct {
	blocks      []pooledBlock
	lastArrival time.Time // when a candidate was last queued on any DataNode
	lastMatch   time.Time // when the pool last had no group left to form
}

// pooledBlock is a candidate in the pool. It is revalidated before it joins a group.
type pooledBlock struct {
	id     dfs.BlockID
	length int64
	k      int // data blocks in a full group
	// parityNode and dataNode name the queue and bucket that it came from.
	parityNode, dataNode *planner.Node
}

const (
	// maxPooledBlocks limits the blocks that one planning round sorts.
	maxPooledBlocks = 2048
	// maxPartnerProbes limits how many of the next shorter blocks are tried for one group.
	maxPartnerProbes = 64
	// maxIdlePeriods is how many times Config.Idle the pool waits while candidates keep arriving.
	maxIdlePeriods = 4
)

func (p *candidatePool) isFull() bool { return len(p.blocks) >= maxPooledBlocks }

// isIdle reports whether no candidate has arrived for the given time. Smaller groups may then form.
func (p *candidatePool) isIdle(now time.Time, idle time.Duration) bool {
	return now.Sub(p.lastArrival) >= idle
}

// isDue reports whether candidates should stop waiting for better matches.
func (p *candidatePool) isDue(now time.Time, idle time.Duration) bool {
	if p.lastMatch.IsZero() || p.isIdle(now, idle) {
		p.lastMatch = now
	}
	return p.isIdle(now, idle) || now.Sub(p.lastMatch) >= maxIdlePeriods*idle
}

func (g *Groups) addToPool(id dfs.BlockID, k int, parityNode, dataNode *planner.Node) {
	meta, _ := g.log.Block(id) // a deleted block is dropped later
	g.pool.blocks = append(g.pool.blocks, pooledBlock{id, meta.Length, k, parityNode, dataNode})
}

// placedBlock is a candidate with the DataNodes that could keep its replica.
type placedBlock struct {
	pooledBlock
	genStamp dfs.GenStamp
	holders  []*planner.Node
}

func (b placedBlock) toDFSBlock() dfs.Block {
	return dfs.Block{ID: b.id, GenStamp: b.genStamp, Length: b.length}
}

// planGroupsFromPool plans groups of the pool's blocks, longest first. It stops when the DataNodes
// are busy, so that a later call continues in the same order.
func (g *Groups) planGroupsFromPool(limit, numCapableNodes int) {
	pool := &g.pool
	slices.SortFunc(pool.blocks, func(a, b pooledBlock) int {
		return cmp.Or(cmp.Compare(a.k, b.k), cmp.Compare(b.length, a.length), cmp.Compare(a.id, b.id))
	})
	rest := slices.CompactFunc(pool.blocks, func(a, b pooledBlock) bool { return a.id == b.id })

	var unmatched []pooledBlock
	defer func() { pool.blocks = slices.Concat(unmatched, rest) }()
	for budget := changeBudget; len(rest) > 0; budget-- {
		if budget == 0 || len(g.planned) >= limit {
			return
		}

		fullGroupSize := min(rest[0].k, numCapableNodes-1)
		var members []placedBlock
		var parityNodes []*planner.Node
		// If the racks allow no group, its blocks keep both replicas until they have been moved apart.
		isOnePerRack := g.maxBlocksPerRack(fullGroupSize+1) == 1
		for _, byRack := range slices.Compact([]bool{isOnePerRack, false}) {
			members, rest = g.selectPooledBlocks(rest, fullGroupSize, byRack)
			parityNodes = g.listParityNodesFor(members, byRack)
			if parityNodes != nil {
				break
			}
		}
		if parityNodes == nil || len(members) < fullGroupSize && !pool.isIdle(g.cluster.Now, g.cfg.Idle) {
			if len(rest) > 0 {
				unmatched = append(unmatched, rest[0])
				rest = rest[1:]
			}
			continue
		}

		i := slices.IndexFunc(parityNodes, g.canEncodeParityOnNode)
		if i < 0 {
			return
		}

		plan := Plan{Data: members[0].k}
		for _, member := range members {
			plan.Members = append(plan.Members, member.toDFSBlock())
			// Remove the member from rest, and keep the others in order.
			at := slices.Index(rest, member.pooledBlock)
			copy(rest[1:], rest[:at])
			rest = rest[1:]
		}
		slices.SortFunc(plan.Members, func(a, b dfs.Block) int { return cmp.Compare(a.ID, b.ID) })
		g.recordPlannedGroupChange(plan, parityNodes[i])
	}

	// The pool has no group left to form. An unmatched block joins a partial group if the pool is
	// idle, and otherwise returns to the queue that it came from.
	pool.lastMatch = g.cluster.Now
	for _, block := range unmatched {
		mayJoin := pool.isIdle(g.cluster.Now, g.cfg.Idle) && len(g.planned) < limit
		if !mayJoin || !g.planJoiningPartialGroup(block) {
			queue := g.getOrCreateUngroupedBlockQueue(block.parityNode, block.k)
			queue.push(queue.getOrCreateBucket(block.dataNode), block.id)
		}
	}
	unmatched = nil
}

// planJoiningPartialGroup plans to add a block to the partial group whose parity is closest to its
// length, and reports whether it has found one.
func (g *Groups) planJoiningPartialGroup(block pooledBlock) bool {
	joiner, _ := g.selectPooledBlocks([]pooledBlock{block}, 1, false)
	if len(joiner) == 0 {
		return false
	}

	var best *planner.Stripe
	distance := func(stripe *planner.Stripe) int64 {
		parityLength := stripe.Blocks[0].Length
		return max(parityLength-block.length, block.length-parityLength)
	}
	start := g.randomStartIndex(len(g.parityNodes.list))
	for i := range min(len(g.parityNodes.list), maxNodeProbes) {
		node := g.parityNodes.list[(start+i)%len(g.parityNodes.list)]
		stripe := g.firstPartialGroupOnNode(node, block.k)
		if stripe == nil || g.changes.byParity[stripe.Blocks[0].ID] != nil || !stripe.IsHealthy() {
			continue
		}
		parityNode := stripe.Blocks[0].Home.Node
		if !g.canEncodeParityOnNode(parityNode) {
			continue
		}

		members := slices.Clone(joiner)
		for _, member := range stripe.Blocks[1:] {
			members = append(members, placedBlock{holders: []*planner.Node{member.Home.Node}})
		}
		byRack := g.maxBlocksPerRack(block.k+1) == 1
		if canPlaceApart(members, parityNode, byRack) && (best == nil || distance(stripe) < distance(best)) {
			best = stripe
		}
	}
	if best == nil {
		return false
	}

	plan := Plan{Replaces: best.Blocks[0].ID, Data: block.k}
	for _, member := range best.Blocks[1:] {
		plan.Members = append(plan.Members, member.Block)
	}
	plan.Members = append(plan.Members, joiner[0].toDFSBlock())
	g.recordPlannedGroupChange(plan, best.Blocks[0].Home.Node)
	return true
}

// selectPooledBlocks selects up to count of the first blocks that can keep their replicas on
// distinct DataNodes, or racks. valid is the given list without the blocks that have ceased to
// be candidates.
func (g *Groups) selectPooledBlocks(
	blocks []pooledBlock, count int, byRack bool,
) (members []placedBlock, valid []pooledBlock) {
	for i := 0; i < min(len(blocks), maxPartnerProbes); {
		if len(members) >= count || blocks[i].k != blocks[0].k {
			break
		}

		block := blocks[i]
		meta, ok := g.log.Block(block.id)
		holders := g.appendParityCapableHolders(nil, block.id)
		isUnchanged := ok && g.isGroupable(block.id, meta, block.k) && meta.Length == block.length
		if !isUnchanged || len(holders) < 2 {
			g.requeueBlockForGrouping(block.id)
			copy(blocks[1:], blocks[:i])
			blocks = blocks[1:]
			continue
		}

		holders = slices.DeleteFunc(holders, g.cluster.IsUnreachable)
		extended := append(members, placedBlock{block, meta.GenStamp, holders})
		if canPlaceApart(extended, nil, byRack) {
			members = extended
		}
		i++
	}
	return members, blocks
}

// listParityNodesFor returns the DataNodes that could store the parity of the given blocks, best
// first, or nil if there is none. The best can read many of the bytes locally, and has few parity
// blocks.
func (g *Groups) listParityNodesFor(members []placedBlock, byRack bool) (nodes []*planner.Node) {
	if len(members) < 2 {
		return nil
	}

	localBytes := map[*planner.Node]int64{}
	consider := func(n *planner.Node) {
		isUsable := n.AcceptsParityGroups() && !g.cluster.IsUnreachable(n)
		if isUsable && !slices.Contains(nodes, n) && canPlaceApart(members, n, byRack) {
			nodes = append(nodes, n)
		}
	}

	// Consider the DataNodes that have replicas of the blocks, and a sample of the others.
	for _, member := range members {
		for _, n := range member.holders {
			localBytes[n] += member.length
			consider(n)
		}
	}
	start := g.randomStartIndex(len(g.cluster.Nodes))
	for i := range min(len(g.cluster.Nodes), maxNodeProbes) {
		consider(g.cluster.Nodes[(start+i)%len(g.cluster.Nodes)])
	}

	// A DataNode needs free space for the parity, unless its own replicas will free as much.
	nodes = slices.DeleteFunc(nodes, func(n *planner.Node) bool {
		return localBytes[n] < members[0].length && !g.hasFreeSpace(n, members[0].length)
	})
	if len(nodes) == 0 {
		return nil
	}

	cost := func(n *planner.Node) int64 {
		return int64(n.Parities+g.nodes.stateOf(n).encodings)*members[0].length/4 - localBytes[n]
	}
	slices.SortStableFunc(nodes, func(a, b *planner.Node) int { return cmp.Compare(cost(a), cost(b)) })
	return nodes
}

// canPlaceApart reports whether each block can keep a replica on a DataNode, or rack, that neither
// another block nor the parity uses. parityNode may be nil. It finds a bipartite matching with
// augmenting paths.
func canPlaceApart(blocks []placedBlock, parityNode *planner.Node, byRack bool) bool {

	domainOf := func(n *planner.Node) any {
		if byRack {
			return n.Rack
		}
		return n
	}

	owners := map[any]int{}
	var assign func(block int, visited map[any]bool) bool
	assign = func(block int, visited map[any]bool) bool {
		for _, n := range blocks[block].holders {
			domain := domainOf(n)
			if visited[domain] || parityNode != nil && domain == domainOf(parityNode) {
				continue
			}
			visited[domain] = true
			if other, taken := owners[domain]; !taken || assign(other, visited) {
				owners[domain] = block
				return true
			}
		}
		return false
	}

	for i := range blocks {
		if !assign(i, map[any]bool{}) {
			return false
		}
	}
	return true
}
