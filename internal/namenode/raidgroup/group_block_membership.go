package raidgroup

import (
	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
)

// leaveCause is the reason why a data block must leave its parity group.
type leaveCause uint8

const (
	leavesForLackOfNodes leaveCause = iota + 1 // every usable DataNode holds another block of the group
	leavesToRegroup                            // the block is to join blocks of more similar length
)

// QueueChangeIfNeeded queues a parity group to be re-encoded or dissolved if data blocks were
// deleted or must leave it. If all its blocks are on separate DataNodes again, or if it must be kept
// for a lost block, it cancels removals that were due to a shortage of DataNodes. Call it after each
// check of the group's redundancy.
func (g *Groups) QueueChangeIfNeeded(stripe *planner.Stripe) {
	var evicted []dfs.BlockID
	for _, b := range stripe.Blocks[1:] {
		if b.CountReadable() < 2 {
			delete(g.digestVerified, b.ID)
		}
		isEvicted := !b.IsDeleted() && g.leavers[b.ID] == leavesForLackOfNodes
		if isEvicted && dfs.ParityGroupSize(b.Policy) > 0 {
			evicted = append(evicted, b.ID)
		}
	}

	g.regrouper.trackGroup(stripe.Parity, g.cluster.Now)

	parity := stripe.Parity.Parity.ID
	living, stay, departed := countDataBlocks(stripe)
	switch {
	case g.IsChanging(parity):
	case len(evicted) > 0 && (stay+len(evicted) > 1 && stripe.IsHealthy() || awaitsLostBlock(stripe)):
		for _, id := range evicted {
			delete(g.leavers, id)
		}
		g.replicas.QueueGroupCheck(parity)
	case departed > 0 || stay < living || living < 2:
		g.queueGroupChange(parity)
	case living < stripe.Parity.Data:
		g.trackPartialGroup(stripe)
	}
}

// ShrinkGroup makes the data block b leave its parity group, because no spare DataNode can hold it.
// If b is the parity block, all data blocks leave. They become replicated blocks.
func (g *Groups) ShrinkGroup(stripe *planner.Stripe, b *planner.Block) {
	for _, other := range stripe.Blocks[1:] {
		if !other.IsDeleted() && (other.ID == b.ID || b.Kind == protocol.BlockOfParity) {
			g.evictBlockFromGroup(other.ID)
		}
	}
	g.queueGroupChange(stripe.Parity.Parity.ID)
	g.replicas.QueueGroupCheck(stripe.Parity.Parity.ID)
}

// mustLeaveGroup reports whether a block must be removed from its parity group.
func (g *Groups) mustLeaveGroup(id dfs.BlockID) bool {
	_, ok := g.leavers[id]
	return ok
}

// evictBlockFromGroup makes a data block leave its parity group, for lack of a spare DataNode.
func (g *Groups) evictBlockFromGroup(id dfs.BlockID) {
	if !g.mustLeaveGroup(id) {
		g.leavers[id] = leavesForLackOfNodes
	}
}

// OnDataBlocksDeleted records that file deletions removed data blocks of the given parity groups.
func (g *Groups) OnDataBlocksDeleted(groups []dfs.BlockID) {
	g.regrouper.recordDeletion(g.cluster.Now)
	for _, parity := range groups {
		g.queueGroupChange(parity)
		g.replicas.QueueGroupCheck(parity)
	}
}
