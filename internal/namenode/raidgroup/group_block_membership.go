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
func (g *Groups) QueueChangeIfNeeded(s *planner.Stripe) {
	var evicted []dfs.BlockID
	for _, b := range s.Blocks[1:] {
		if b.CountReadable() < 2 {
			delete(g.digestVerified, b.ID)
		}
		if !b.IsDeleted() && g.leavers[b.ID] == leavesForLackOfNodes && dfs.ParityGroupSize(b.Policy) > 0 {
			evicted = append(evicted, b.ID)
		}
	}
	g.regrouper.trackGroup(s.Parity, g.cluster.Now)
	parity := s.Parity.Parity.ID
	living, stay, departed := countDataBlocks(s)
	switch {
	case g.IsChanging(parity):
	case len(evicted) > 0 && (stay+len(evicted) > 1 && s.IsHealthy() || awaitsLostBlock(s)):
		for _, id := range evicted {
			delete(g.leavers, id)
		}
		g.replicas.QueueGroupCheck(parity)
	case departed > 0 || stay < living || living < 2:
		g.queueGroupChange(parity)
	case living < s.Parity.Data:
		g.trackPartialGroup(s)
	}
}

// ShrinkGroup makes the data block b leave its parity group, because no spare DataNode can hold it.
// If b is the parity block, all data blocks leave. They become replicated blocks.
func (g *Groups) ShrinkGroup(s *planner.Stripe, b *planner.Block) {
	for _, other := range s.Blocks[1:] {
		if !other.IsDeleted() && (other.ID == b.ID || b.Kind == protocol.BlockOfParity) {
			g.evictBlockFromGroup(other.ID)
		}
	}
	g.queueGroupChange(s.Parity.Parity.ID)
	g.replicas.QueueGroupCheck(s.Parity.Parity.ID)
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
