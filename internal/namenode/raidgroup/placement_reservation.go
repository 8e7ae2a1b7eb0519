package raidgroup

import (
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
)

// placementReservation records the two DataNodes chosen for a block that is still being written:
// one keeps the data and the other encodes the parity.
//
// Reservations count as load. Otherwise concurrent writers would all choose the same two DataNodes.
type placementReservation struct {
	host, data *planner.Node
	queue      *ungroupedBlockQueue
	bucket     *ungroupedBlockBucket
	at         time.Time
}

// reservationSet holds the pairs of DataNodes, one for the data and one for the parity, that were
// chosen for blocks that are not complete yet.
type reservationSet struct {
	// unbound holds the DataNode pairs chosen for blocks that have not been allocated yet, oldest
	// first.
	unbound []placementReservation
	// bound holds the DataNode pair chosen for each block under construction.
	bound map[dfs.BlockID]placementReservation
}

// reservationTimeout is how long the DataNodes chosen for a new block stay reserved if the block is
// never allocated.
const reservationTimeout = time.Minute

// maxNodeProbes limits how many DataNodes are considered when choosing where to store a new block's
// parity.
const maxNodeProbes = 32

// RankParityNodes returns the DataNodes that could store the parity for a new block, best first.
// Those that have nearly gathered the k data blocks of a parity group lead, followed by those with
// the fewest parity blocks. With avoidBusy, nodes that are already receiving several blocks do not
// lead.
func (g *Groups) RankParityNodes(k int, writer *planner.Node, avoidBusy bool) []*planner.Node {
	ranked := g.nodesWithPartialGroup(k, avoidBusy)
	numLeading := len(ranked)
	start := g.randomStartIndex(len(g.cluster.Nodes))
	for i := range min(len(g.cluster.Nodes), maxNodeProbes) {
		n := g.cluster.Nodes[(start+i)%len(g.cluster.Nodes)]
		if n.AcceptsParityGroups() && !slices.Contains(ranked, n) {
			ranked = append(ranked, n)
		}
	}

	// Rank the DataNodes by load. A parity block weighs four times as much as a block waiting for a
	// group, whose replica there is temporary. The writer's DataNode gets a penalty, because it
	// should keep the data for local reads.
	load := func(n *planner.Node) int {
		sum := 4 * (n.Parities + g.nodes.stateOf(n).encodings)
		if queue := g.nodes.stateOf(n).findUngroupedBlockQueue(k); queue != nil {
			sum += queue.total
		}
		if n == writer {
			sum += 2
		}
		return sum
	}
	slices.SortStableFunc(ranked[numLeading:], func(a, b *planner.Node) int { return load(a) - load(b) })
	return ranked
}

// randomStartIndex returns a random index at which to start sampling a list of n DataNodes,
// or 0 if the list is short enough to be scanned in full.
func (g *Groups) randomStartIndex(n int) int {
	if n > maxNodeProbes {
		return g.rng.IntN(n)
	}
	return 0
}

// nodesWithPartialGroup returns the DataNodes on which a parity group of k data blocks is forming
// but not yet full, fullest first. avoidBusy omits those with several blocks in flight.
func (g *Groups) nodesWithPartialGroup(k int, avoidBusy bool) []*planner.Node {
	var nodes []*planner.Node
	var sizes []int
	start := g.randomStartIndex(len(g.parityNodes.list))
	for i := range min(len(g.parityNodes.list), maxNodeProbes) {
		n := g.parityNodes.list[(start+i)%len(g.parityNodes.list)]
		queue := g.nodes.stateOf(n).findUngroupedBlockQueue(k)
		if !n.AcceptsParityGroups() || queue == nil || avoidBusy && queue.reserved > 1 {
			continue
		}

		size := g.partialGroupSize(n, k)
		if size > 0 {
			position := 0
			for position < len(nodes) && sizes[position] >= size {
				position++
			}
			nodes = slices.Insert(nodes, position, n)
			sizes = slices.Insert(sizes, position, size)
		}
	}
	return nodes
}

// partialGroupSize returns how many data blocks have been gathered for the parity group that is
// forming on DataNode n.
func (g *Groups) partialGroupSize(n *planner.Node, k int) int {
	state := g.nodes.stateOf(n)
	grouped := 0
	if len(state.partialGroups) > 0 {
		grouped = state.firstPartialGroupSize
	}
	return (grouped + state.findUngroupedBlockQueue(k).total) % k
}

// firstPartialGroupOnNode returns n's first parity group with fewer than k data blocks, or nil.
func (g *Groups) firstPartialGroupOnNode(n *planner.Node, k int) *planner.Stripe {
	partial := g.nodes.stateOf(n).partialGroups
	for _, parity := range partial[:min(len(partial), maxPartialGroupProbes)] {
		if s := g.LoadStripe(parity); s != nil && s.Parity.Data == k && len(s.Blocks) <= k {
			return s
		}
	}
	return nil
}

// DataBlockNodeFilter returns a predicate for the DataNodes that may store another data block of
// the parity group forming on parityNode. It rejects those that hold a block of the group, or whose
// rack holds too many.
func (g *Groups) DataBlockNodeFilter(parityNode *planner.Node, dataPerGroup int) func(*planner.Node) bool {
	queue := g.nodes.stateOf(parityNode).findUngroupedBlockQueue(dataPerGroup)
	partial := g.firstPartialGroupOnNode(parityNode, dataPerGroup)

	// A partial group matters only if the queued blocks will not fill it.
	vacancies := dataPerGroup
	if partial != nil {
		vacancies = dataPerGroup + 1 - len(partial.Blocks)
		if queue != nil && queue.total >= vacancies {
			partial = nil
			vacancies = dataPerGroup
		}
	}

	rounds := 0 // number of parity groups that the already queued blocks will fill
	if queue != nil {
		rounds = queue.total / vacancies
	}

	perRack := g.maxBlocksPerRack(dataPerGroup + 1)
	return func(n *planner.Node) bool {
		if n == parityNode || queue.countBlocksOnDataNode(n) > rounds {
			return false
		}
		if partial != nil && partial.BlockAssignedTo(n) != nil {
			return false
		}

		onRack := 0
		if parityNode.Rack == n.Rack {
			onRack = rounds + 1
		}
		if queue != nil {
			for _, bucket := range queue.buckets {
				if bucket.dataNode.Rack == n.Rack {
					onRack += bucket.ids.Len() + bucket.reserved
				}
			}
		}
		if partial != nil {
			for i := 1; i < len(partial.Blocks); i++ {
				if home := partial.Blocks[i].Home; home != nil && home.Node.Rack == n.Rack {
					onRack++
				}
			}
		}
		return onRack < perRack*(rounds+1)
	}
}

// ReservePlacement records the two DataNodes chosen for a block that is about to be written:
// parityNode will compute its parity, and dataNode will keep its replica.
func (g *Groups) ReservePlacement(parityNode, dataNode *planner.Node, dataPerGroup int) {
	isExpired := func(r placementReservation) bool { return g.cluster.Now.Sub(r.at) > reservationTimeout }
	for len(g.reservations.unbound) > 0 && isExpired(g.reservations.unbound[0]) {
		g.reservations.unbound[0].cancel()
		g.reservations.unbound = g.reservations.unbound[1:]
	}

	queue := g.getOrCreateUngroupedBlockQueue(parityNode, dataPerGroup)
	reservation := placementReservation{
		host:   parityNode,
		data:   dataNode,
		queue:  queue,
		bucket: queue.getOrCreateBucket(dataNode),
		at:     g.cluster.Now,
	}
	queue.total++
	queue.reserved++
	reservation.bucket.reserved++
	g.reservations.unbound = append(g.reservations.unbound, reservation)
}

// cancel releases a block's placement reservation, so that it no longer counts as load on the
// DataNode chosen to encode the parity.
func (r *placementReservation) cancel() {
	r.queue.total--
	r.queue.reserved--
	r.bucket.reserved--
}

// BindReservationToBlock links a newly allocated block to the two DataNodes that ReservePlacement
// recorded for it. It finds that reservation by the block's pipeline targets.
func (g *Groups) BindReservationToBlock(id dfs.BlockID, targets []protocol.Target) {
	meta, ok := g.log.Block(id)
	_, isBound := g.reservations.bound[id]
	if !ok || isBound || dfs.ParityGroupSize(meta.Policy) == 0 {
		return
	}

	isTarget := func(n *planner.Node) bool {
		return slices.ContainsFunc(targets, func(t protocol.Target) bool { return t.Node.UUID == n.ID.UUID })
	}
	i := slices.IndexFunc(g.reservations.unbound, func(r placementReservation) bool {
		return isTarget(r.host) && isTarget(r.data)
	})
	if i < 0 {
		return
	}
	g.reservations.bound[id] = g.reservations.unbound[i]
	g.reservations.unbound = slices.Delete(g.reservations.unbound, i, i+1)
}

// ReleaseReservationIfNotGrouping releases the DataNodes reserved for a block's data and parity, if
// any, when the block will stay replicated instead of joining a parity group.
func (g *Groups) ReleaseReservationIfNotGrouping(id dfs.BlockID) {
	if len(g.reservations.bound) > 0 {
		g.releasePlacementReservation(id)
	}
}

// releasePlacementReservation releases the DataNodes reserved for a block's data and parity, once
// the block is complete or abandoned.
func (g *Groups) releasePlacementReservation(id dfs.BlockID) {
	if r, ok := g.reservations.bound[id]; ok {
		r.cancel()
		delete(g.reservations.bound, id)
	}
}
