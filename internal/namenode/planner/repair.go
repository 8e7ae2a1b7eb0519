package planner

import (
	"math/rand/v2"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// repair holds the working state for choosing the source and target DataNodes of a block's new
// replicas.
type repair struct {
	s    *Stripe
	b    *Block
	opts Options
	rng  *rand.Rand
	plan Plan
	// mayShareNode allows a new replica on a DataNode that already holds another block of the
	// stripe.
	mayShareNode bool
	// skipFailing excludes the targets with which the repair would probably fail.
	skipFailing bool
}

// choosePlan plans up to count new replicas. If the block's repair keeps failing, even the last
// resorts of chooseActions are better than a target that keeps failing too.
func (r repair) choosePlan(count int) Plan {
	if r.opts.Failures.Count >= PersistentFailures {
		strict := r
		strict.skipFailing = true
		strict.plan.Wait = strict.chooseActions(count)
		if strict.plan.Wait != WaitNoTarget || strict.plan.ShrinkGroup {
			return strict.plan
		}
	}
	r.plan.Wait = r.chooseActions(count)
	return r.plan
}

// chooseActions plans up to count new replicas, and returns what the block then waits for. It takes
// the first of these steps that is possible:
//
//  1. Copy or reconstruct the block on DataNodes that hold no part of the stripe.
//  2. Wait for such a DataNode, if it is only busy or still reporting.
//  3. Reconstruct the block over a corrupt replica, or delete that replica to free its DataNode.
//  4. Shrink the RAID-5 parity group. A lost data block is first reconstructed on any DataNode.
func (r *repair) chooseActions(count int) WaitReason {
	s, b := r.s, r.b
	if b.Readable {
		r.plan.Source = s.ChooseSource(b, r.plan.Priority, r.opts.Failures, r.rng.Uint64())
		if r.plan.Source == nil {
			return WaitStreamLimit
		}
		lacksCopy := b.Count(Live) < s.RequiredReplicas(b) || r.plan.Priority == PriorityMisreplicated
		r.mayShareNode = b.Leaving || (s.Unprotected && lacksCopy)
	} else {
		count = 1 // further replicas are copied from the reconstructed one
	}

	wait := r.chooseTargets(count)
	mayShrinkGroup := s.Parity != nil && s.IsRecoverable() && r.plan.Priority != PriorityMisreplicated
	if wait != WaitNoTarget || !mayShrinkGroup {
		return wait
	}

	r.plan.ShrinkGroup = !b.Leaving
	if b.Readable || b.Kind != protocol.BlockOfFile {
		return wait
	}
	r.mayShareNode = true
	return r.chooseTargets(count)
}

// chooseTargets adds up to count volumes for new replicas to the plan, and returns what the block
// then waits for. As a last resort, it uses a DataNode that has a corrupt replica of the block.
func (r *repair) chooseTargets(count int) WaitReason {
	b := r.b
	kept := b.LiveVolumes()
	if r.s.RequiredReplicas(b) == 1 {
		kept = nil // the new replica replaces the existing one
	}

	total := len(kept) + count
	wait := WaitNoTarget
	for len(kept) < total {
		var target *Volume
		target, wait = r.chooseTarget(kept, total)
		if target == nil {
			break
		}
		kept = append(kept, target)
		r.plan.Targets = append(r.plan.Targets, target)
	}

	switch {
	case len(r.plan.Targets) > 0:
		return WaitInProgress
	case wait != WaitNoTarget:
		return wait
	}
	return r.planReplacingBadReplica()
}

// maxTargetProbes limits how many suitable DataNodes are compared for one new replica.
const maxTargetProbes = 32

// chooseTarget returns the best volume for a new replica, or nil and the reason why there is none.
// kept lists the volumes of the block's other replicas, and total is its final replica count.
func (r *repair) chooseTarget(kept []*Volume, total int) (*Volume, WaitReason) {
	cluster, b := r.s.Cluster, r.b
	_, types := MatchStorageTypes(b.Policy, total, kept)
	types = slices.Compact(append(types, StoragePolicy(b.Policy).ReplicationFallback...))

	wait := WaitNoTarget
	for _, storageType := range types {
		var best *Volume
		var bestCost targetCost
		start := r.rng.IntN(max(1, len(cluster.Nodes)))
		for i, probes := 0, 0; i < len(cluster.Nodes) && probes < maxTargetProbes; i++ {
			node := cluster.Nodes[(start+i)%len(cluster.Nodes)]
			isOnNode := func(v *Volume) bool { return v.Node == node }
			if !r.isEligibleTarget(node) || b.HasReplicaOn(node) || slices.ContainsFunc(kept, isOnNode) {
				continue
			}

			volume := cluster.ChooseVolume(node, storageType, b.Length, r.rng.Uint64())
			switch {
			case volume == nil:
			case node.Reporting: // until its block report arrives, node may have an unknown replica
				wait = WaitBlockReport
			case !b.Readable && !cluster.HasFreeStream(node, cluster.MaxStreamsHard):
				wait = WaitStreamLimit
			default:
				// Keep looking as long as the block would stay on a single rack.
				hasEnoughRacks := len(cluster.Racks) < 2 || countVolumesOnRack(kept, node.Rack) < len(kept)
				if len(kept) == 0 || hasEnoughRacks {
					probes++
				}
				cost := r.costOfTarget(volume, kept)
				if best == nil || slices.Compare(cost[:], bestCost[:]) < 0 {
					best = volume
					bestCost = cost
				}
			}
		}

		if best != nil {
			return best, NotWaiting
		}
		if wait != WaitNoTarget && r.plan.Priority != PriorityHighest {
			break // wait for the right storage type
		}
	}
	return nil, wait
}

// isEligibleTarget reports whether a healthy replica on n would improve the block's redundancy.
func (r *repair) isEligibleTarget(n *Node) bool {
	s, b := r.s, r.b
	isPlainCopy := r.mayShareNode && b.Readable && b.Kind == protocol.BlockOfFile
	switch {
	case !n.InService(), r.skipFailing && r.opts.Failures.isFailing(n):
		return false
	case s.Parity != nil && n.IsHadoop && !isPlainCopy:
		return false // a Hadoop DataNode cannot be the home of a block of a parity group
	case !r.mayShareNode && s.isNodeUsedByStripe(n):
		return false
	case r.plan.Priority != PriorityMisreplicated:
		return true
	case s.Unprotected, b.Leaving:
		return countVolumesOnRack(b.LiveVolumes(), n.Rack) == 0
	}

	ownRack := b.Home.Node.Rack
	return n.Rack != ownRack &&
		s.countOtherBlocksOnRack(b, n.Rack) < max(1, s.countOtherBlocksOnRack(b, ownRack))
}

// isNodeUsedByStripe reports whether DataNode n is assigned to a block of the stripe, or is
// receiving one.
func (s *Stripe) isNodeUsedByStripe(n *Node) bool {
	isIncoming := func(r Replica) bool { return r.Node == n && r.State.IsIncoming() }
	return s.FindBlock(func(b *Block) bool {
		return (b.Home != nil && b.Home.Node == n) || slices.ContainsFunc(b.Replicas, isIncoming)
	}) != nil
}

// targetCost ranks a target DataNode. Costs compare lexicographically, and the lowest wins.
type targetCost [7]int

// costOfTarget prefers, in this order: good health, few failed repairs of the block, a rack with
// little of the stripe, a DataNode without any of it, one that is not busy, few parity blocks if the
// block is one, and few transfers.
func (r *repair) costOfTarget(v *Volume, kept []*Volume) (cost targetCost) {
	c, n := r.s.Cluster, v.Node
	cost[0] = c.rankForRepair(v, r.opts.Failures)
	cost[1] = r.opts.Failures.ByNode[n]
	cost[2] = countVolumesOnRack(kept, n.Rack)
	if len(kept) == 0 {
		cost[2] = r.s.countOtherBlocksOnRack(r.b, n.Rack)
	}
	if r.mayShareNode && r.s.isNodeUsedByStripe(n) {
		cost[3] = 1
	}
	if c.MaxLoad > 0 && float64(n.Xceivers) > c.MaxLoad {
		cost[4] = 1
	}
	if r.b.Kind == protocol.BlockOfParity {
		cost[5] = n.Parities
	}
	cost[6] = n.Transfers
	return cost
}

// planReplacingBadReplica plans a new replica on a DataNode whose existing replica is corrupt or
// being deleted. The DataNode either reconstructs the block in place or must delete that replica
// first.
func (r *repair) planReplacingBadReplica() WaitReason {
	c, b := r.s.Cluster, r.b
	isLostDataBlock := r.s.Parity != nil && b.Kind == protocol.BlockOfFile && !b.Readable

	wait := WaitNoTarget
	var obstacles []*Volume
	for _, replica := range b.Replicas {
		node := replica.Node
		switch {
		case replica.State == Unfinished && node.InService():
			wait = WaitPipeline
		case !r.isEligibleTarget(node):
		case replica.State == Deleting, replica.State == Invalidated,
			slices.Contains(r.plan.Delete, replica.Volume):
			wait = WaitDeletion
		case replica.State != Corrupt:
		case replica.Stale && isLostDataBlock && !r.mayShareNode:
			// Shrinking the group is safer: the data is reconstructed before anything is deleted.
		case b.Readable || replica.Stale || node.IsHadoop:
			// The corrupt replica must be deleted before its DataNode can get a new one.
			if !r.opts.NoDeletion && r.s.CheckDeletion(b, replica) != Unsafe {
				obstacles = append(obstacles, replica.Volume)
				wait = WaitDeletion
			}
		case c.ChooseVolume(node, replica.Report.Type, b.Length, 0) == nil:
			// Skip a full DataNode. Its corrupt replica must stay until the new one is complete.
		case !c.HasFreeStream(node, c.MaxStreamsHard):
			wait = WaitStreamLimit
		default:
			r.plan.Targets = []*Volume{replica.Volume}
			return WaitInProgress
		}
	}

	r.plan.Delete = append(r.plan.Delete, obstacles...)
	return wait
}

// rankForRepair returns the health of a source or target. One with which the block's repair keeps
// failing ranks as down, so that a suspect gets its turn.
func (c *Cluster) rankForRepair(v *Volume, failures FailedRepairs) int {
	health := c.VolumeHealth(v)
	if failures.isFailing(v.Node) {
		health = max(health, Down)
	}
	return int(health)
}

// ChooseSource returns the DataNode that should copy b, or nil if all are at the stream limit for
// the repair priority. It prefers healthy volumes, then DataNodes with few failed repairs of b, and
// then those that are leaving service, which serve no writes. random breaks ties.
func (s *Stripe) ChooseSource(b *Block, priority int, failures FailedRepairs, random uint64) *Node {
	c := s.Cluster
	limit := c.MaxStreams
	if priority == PriorityHighest {
		limit = c.MaxStreamsHard
	}

	// A source that fails quickly is never busy, but waiting for a healthy one is better.
	isPromising := func(v *Volume) bool { return c.rankForRepair(v, failures) < int(Down) }
	hasPromisingSource := b.IsReadableFrom(isPromising)

	var best []*Node
	var bestCost [3]int
	for _, r := range b.Replicas {
		node := r.Node
		if !r.State.IsReadable() || !c.HasFreeStream(node, limit) {
			continue
		}
		if hasPromisingSource && !isPromising(r.Volume) {
			continue
		}

		cost := [3]int{c.rankForRepair(r.Volume, failures), failures.ByNode[node]}
		if node.Admin != dfs.AdminDecommissioning && node.Admin != dfs.AdminEnteringMaintenance {
			cost[2] = 1
		}
		if best == nil || slices.Compare(cost[:], bestCost[:]) < 0 {
			best = nil
			bestCost = cost
		}
		if cost == bestCost {
			best = append(best, node)
		}
	}

	if len(best) == 0 {
		return nil
	}
	return best[random%uint64(len(best))]
}
