package raidgroup

import (
	"slices"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
)

// Parity is never updated in place, so freeing a deleted block needs space for a new parity block
// first. Each volume keeps that much in reserve, and does not report it as free. Only an encoding
// that frees as much space may use it, so the reserve is there for the next one:
//
//	a group is replaced on its parity node      the old parity is deleted
//	a parity node has replicas of candidates    those replicas are deleted
//
// If another program has taken the reserve, the parity moves to a DataNode with free space.

// reserveRefillHeartbeats is the time after an encoding in which its DataNode receives and executes
// the deletions that refill its reserve.
const reserveRefillHeartbeats = 2

// chooseFreeVolume returns a volume of n that has space for length bytes outside its reserve, and a
// storage type that RAID5 policies allow. It returns nil if there is none.
func (g *Groups) chooseFreeVolume(n *planner.Node, length int64, random uint64) *planner.Volume {
	policy, _ := dfs.ParityPolicy(dfs.MinParityData) // all of them have the same storage types
	for _, t := range slices.Concat(policy.Creation[:1], policy.ReplicationFallback) {
		if v := g.cluster.ChooseVolume(n, t, length, random); v != nil {
			return v
		}
	}
	return nil
}

func (g *Groups) hasFreeSpace(n *planner.Node, length int64) bool {
	return g.chooseFreeVolume(n, length, 0) != nil
}

// findRefilledVolume returns a volume of the task's DataNode on which the encoding frees at least as
// much space as it takes, or nil.
func (g *Groups) findRefilledVolume(task *encodeTask) *planner.Volume {
	freed := map[*planner.Volume]int64{}
	for _, b := range append([]dfs.Block{task.old.Parity}, task.plan.Members...) {
		for _, r := range g.replicas.AppendReplicas(nil, b.ID) {
			if r.Node != task.parityNode || r.State != planner.Live {
				continue
			}
			freed[r.Volume] += b.Length
			if freed[r.Volume] >= task.parity.Length {
				return r.Volume
			}
		}
	}
	return nil
}

// isReserveBusy reports whether an earlier encoding may still occupy the reserve of n.
func (g *Groups) isReserveBusy(n *planner.Node) bool {
	state := g.nodes.stateOf(n)
	return state.usesReserve || g.cluster.Now.Before(state.reserveRefilledAt)
}

// lacksSpaceToUngroup reports whether a block of the group needs a copy that no DataNode can take.
func (g *Groups) lacksSpaceToUngroup(stripe *planner.Stripe) bool {
	return stripe.FindBlock(func(b *planner.Block) bool {
		isTarget := func(n *planner.Node) bool {
			return n.InService() && !b.HasReplicaOn(n) && g.hasFreeSpace(n, b.Length)
		}
		return b.Leaving && b.Count(planner.Pending) == 0 && !g.hasEnoughReplicasToUngroup(b) &&
			!slices.ContainsFunc(g.cluster.Nodes, isTarget)
	}) != nil
}

// findOtherParityNode returns a DataNode with free space that can take over a group's parity without
// lowering its rack tolerance, or nil. dataNodes store the data blocks that stay.
func (g *Groups) findOtherParityNode(parity *planner.Block, dataNodes []*planner.Node) *planner.Node {
	sharesRack := func(n *planner.Node) bool {
		return slices.ContainsFunc(dataNodes, func(d *planner.Node) bool { return d.Rack == n.Rack })
	}
	for _, n := range g.cluster.Nodes {
		isApart := !slices.Contains(dataNodes, n) && (!sharesRack(n) || sharesRack(parity.Home.Node))
		if isApart && n.AcceptsParityGroups() &&
			g.hasFreeSpace(n, parity.Length) && g.canEncodeParityOnNode(n) {
			return n
		}
	}
	return nil
}
