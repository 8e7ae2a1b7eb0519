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
	list := g.nodesWithPartialGroup(k, avoidBusy)
	from, start := len(list), g.randomStartIndex(len(g.cluster.Nodes))
	for i := range min(len(g.cluster.Nodes), maxNodeProbes) {
		if n := g.cluster.Nodes[(start+i)%len(g.cluster.Nodes)]; n.AcceptsParityGroups() && !slices.Contains(list, n) {
			list = append(list, n)
		}
	}
	// Rank the DataNodes by load. A parity block weighs four times as much as a block waiting for a
	// group, whose replica there is temporary. The writer's DataNode gets a penalty, because it
	// should keep the data for local reads.
	load := func(n *planner.Node) int {
		x := 4 * (n.Parities + g.nodes.stateOf(n).encodings)
		if q := g.nodes.stateOf(n).findUngroupedBlockQueue(k); q != nil {
			x += q.total
		}
		if n == writer {
			x += 2
		}
		return x
	}
	slices.SortStableFunc(list[from:], func(a, b *planner.Node) int { return load(a) - load(b) })
	return list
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
	var list []*planner.Node
	var fill []int
	start := g.randomStartIndex(len(g.parityNodes.list))
	for i := range min(len(g.parityNodes.list), maxNodeProbes) {
		n := g.parityNodes.list[(start+i)%len(g.parityNodes.list)]
		q := g.nodes.stateOf(n).findUngroupedBlockQueue(k)
		if !n.AcceptsParityGroups() || q == nil || avoidBusy && q.reserved > 1 {
			continue
		}
		if x := g.partialGroupSize(n, k); x > 0 {
			i := 0
			for i < len(list) && fill[i] >= x {
				i++
			}
			list, fill = slices.Insert(list, i, n), slices.Insert(fill, i, x)
		}
	}
	return list
}

// partialGroupSize returns how many data blocks have been gathered for the parity group that is
// forming on DataNode n.
func (g *Groups) partialGroupSize(n *planner.Node, k int) int {
	base := 0
	if len(g.nodes.stateOf(n).partialGroups) > 0 {
		base = g.nodes.stateOf(n).firstPartialGroupSize
	}
	return (base + g.nodes.stateOf(n).findUngroupedBlockQueue(k).total) % k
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
	q, s := g.nodes.stateOf(parityNode).findUngroupedBlockQueue(dataPerGroup), g.firstPartialGroupOnNode(parityNode, dataPerGroup)
	full := dataPerGroup
	if s != nil {
		full = dataPerGroup + 1 - len(s.Blocks)
		if q != nil && q.total >= full {
			s, full = nil, dataPerGroup
		}
	}
	rounds := 0 // number of parity groups that the already queued blocks will fill
	if q != nil {
		rounds = q.total / full
	}
	share := g.maxBlocksPerRack(dataPerGroup + 1)
	return func(n *planner.Node) bool {
		if n == parityNode || q.countBlocksOnDataNode(n) > rounds || s != nil && s.BlockAssignedTo(n) != nil {
			return false
		}
		same := 0
		if parityNode.Rack == n.Rack {
			same = rounds + 1
		}
		if q != nil {
			for _, b := range q.buckets {
				if b.dataNode.Rack == n.Rack {
					same += b.ids.Len() + b.reserved
				}
			}
		}
		if s != nil {
			for i := 1; i < len(s.Blocks); i++ {
				if own := s.Blocks[i].Home; own != nil && own.Node.Rack == n.Rack {
					same++
				}
			}
		}
		return same < share*(rounds+1)
	}
}

// ReservePlacement records the two DataNodes chosen for a block that is about to be written:
// parityNode will compute its parity, and dataNode will keep its replica.
func (g *Groups) ReservePlacement(parityNode, dataNode *planner.Node, dataPerGroup int) {
	for len(g.reservations.unbound) > 0 && g.cluster.Now.Sub(g.reservations.unbound[0].at) > reservationTimeout {
		g.reservations.unbound[0].cancel()
		g.reservations.unbound = g.reservations.unbound[1:]
	}
	q := g.getOrCreateUngroupedBlockQueue(parityNode, dataPerGroup)
	r := placementReservation{host: parityNode, data: dataNode, queue: q, bucket: q.getOrCreateBucket(dataNode), at: g.cluster.Now}
	q.total++
	q.reserved++
	r.bucket.reserved++
	g.reservations.unbound = append(g.reservations.unbound, r)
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
	f, ok := g.log.Block(id)
	if _, known := g.reservations.bound[id]; !ok || known || dfs.ParityGroupSize(f.Policy) == 0 {
		return
	}
	has := func(n *planner.Node) bool {
		return slices.ContainsFunc(targets, func(t protocol.Target) bool { return t.Node.UUID == n.ID.UUID })
	}
	i := slices.IndexFunc(g.reservations.unbound, func(r placementReservation) bool { return has(r.host) && has(r.data) })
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
