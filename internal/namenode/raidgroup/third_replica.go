package raidgroup

import (
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
)

// extraReplica is a third replica of a block that cannot join a parity group on either of its two
// DataNodes. The copy goes to a node where a group can form.
type extraReplica struct {
	parityNode *planner.Node // DataNode that gets the third replica; nil after a failure
	until      time.Time
}

// ExtraReplicaTarget returns the DataNode that should get a temporary third replica of a block, so
// that the block can join a parity group there. It returns nil if there is none.
func (g *Groups) ExtraReplicaTarget(id dfs.BlockID) *planner.Node {
	if len(g.extras) == 0 {
		return nil
	}
	return g.extras[id].parityNode
}

// A block that can join no parity group on either of its two DataNodes gets a third replica
// elsewhere. That costs a network copy, so only a few are pending at a time, and a block whose copy
// did not help stays replicated for a while.
const (
	// maxExtraReplicas limits how many blocks are being copied to a third DataNode to join a parity
	// group there, including those that wait to retry.
	maxExtraReplicas     = 64
	extraReplicaBackoff  = 30 * time.Minute
	maxExtraTargetProbes = 64 // DataNodes examined as targets for one block's third replica
)

// scheduleExtraReplica picks a block that could join no parity group on parityNode, and schedules a
// third replica of it on a DataNode where it can. Unless that DataNode has a partial group to fill,
// its UUID must be smaller than parityNode's, so that two nodes never just swap blocks.
func (g *Groups) scheduleExtraReplica(parityNode *planner.Node, q *ungroupedBlockQueue) {
	if len(g.extras) >= maxExtraReplicas {
		return
	}
	for _, b := range q.buckets {
		if b.ids.Len() == 0 || !b.dataNode.InService() {
			continue
		}
		to := g.findAlternativeParityNode(parityNode, b.dataNode, q.k)
		if to == nil {
			continue
		}
		if _, known := g.extras[b.ids.Peek()]; known {
			b.ids.Push(b.ids.Pop())
			continue
		}
		id := q.pop(b)
		block, nodes := g.lookUpGroupableBlock(nil, id, parityNode, q.k)
		loaded := g.loadBlock(id)
		hasSpace := g.cluster.ChooseVolume(to, dfs.StorageDisk, block.Length, 0) != nil
		if len(nodes) == 0 || loaded.HasReplicaOn(to) || to.Reporting || !hasSpace {
			g.requeueBlockForGrouping(id)
			continue
		}
		g.extras[id] = extraReplica{to, g.cluster.Now.Add(2 * g.cluster.PendingTimeout)}
		g.requeueBlockForGrouping(id) // the block now needs a third replica, so it is under-replicated
		g.getOrCreateUngroupedBlockQueue(to, q.k).lastArrival = g.cluster.Now
		return
	}
}

// findAlternativeParityNode returns a DataNode, other than the two that hold a block, on which the
// block could join a parity group, or nil.
func (g *Groups) findAlternativeParityNode(parityNode, dataNode *planner.Node, dataPerGroup int) *planner.Node {
	for i := range min(len(g.parityNodes.list), maxExtraTargetProbes) {
		to := g.parityNodes.list[(g.parityNodes.next+i)%len(g.parityNodes.list)]
		q := g.nodes.stateOf(to).findUngroupedBlockQueue(dataPerGroup)
		if q == nil || to == parityNode || to == dataNode || !to.InService() {
			continue
		}
		if s := g.firstPartialGroupOnNode(to, dataPerGroup); s != nil && s.IsHealthy() && (s.BlockAssignedTo(parityNode) == nil || s.BlockAssignedTo(dataNode) == nil) {
			return to
		}
		if to.ID.UUID < parityNode.ID.UUID && slices.ContainsFunc(q.buckets, func(b *ungroupedBlockBucket) bool {
			return b.ids.Len() > 0 && b.dataNode.InService()
		}) {
			return to
		}
	}
	return nil
}

// AbandonExtraReplica gives up, for a while, copying a block to a third DataNode on which it could
// join a parity group.
func (g *Groups) AbandonExtraReplica(id dfs.BlockID) {
	g.extras[id] = extraReplica{until: g.cluster.Now.Add(extraReplicaBackoff)}
}

// expireExtraReplicas abandons timed-out attempts to copy a block to a third DataNode on which it
// could join a parity group. It also forgets failed attempts once their backoff is over.
func (g *Groups) expireExtraReplicas() {
	for id, x := range g.extras {
		switch {
		case x.parityNode == nil && g.cluster.Now.After(x.until):
			delete(g.extras, id)
		case x.parityNode != nil && (g.cluster.Now.After(x.until) || !x.parityNode.InService()):
			g.AbandonExtraReplica(id)
			g.replicas.EvaluateRedundancy(id)
		}
	}
}
