package raidgroup

import (
	"time"

	"redoubt/dfs"
	"redoubt/internal/fifo"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
)

// leaveReason records why a data block must leave its parity group.
type leaveReason struct {
	cause leaveCause
	until time.Time // when a client's request expires
}

type leaveCause uint8

const (
	leavesForClient      leaveCause = iota // a client wants to modify the block
	leavesForLackOfNodes                   // every usable DataNode already holds another block of the group
	leavesToRegroup                        // the block is to join blocks of more similar length
)

// leavingBlocks tracks the blocks that must leave their parity groups or stay ungrouped.
type leavingBlocks struct {
	reasons map[dfs.BlockID]leaveReason
	// exclusionExpiries lists when each block that must stay ungrouped may join a parity group
	// again, earliest first.
	exclusionExpiries fifo.Queue[exclusionExpiry]
}

// exclusionExpiry is the time until which a block must stay ungrouped.
type exclusionExpiry struct {
	id    dfs.BlockID
	until time.Time
}

// QueueChangeIfNeeded queues a parity group to be re-encoded or dissolved if data blocks were
// deleted or must leave it. If all its blocks are on separate DataNodes again, it cancels removals
// that were due to a shortage of DataNodes. Call it after each check of the group's redundancy.
func (g *Groups) QueueChangeIfNeeded(s *planner.Stripe) {
	var evicted []dfs.BlockID
	for _, b := range s.Blocks[1:] {
		if b.CountReadable() < 2 {
			delete(g.digestVerified, b.ID)
		}
		if !b.IsDeleted() && g.leavers.reasons[b.ID].cause == leavesForLackOfNodes && dfs.ParityGroupSize(b.Policy) > 0 {
			evicted = append(evicted, b.ID)
		}
	}
	g.regrouper.trackGroup(s.Parity, g.cluster.Now)
	parity := s.Parity.Parity.ID
	living, stay, departed := countDataBlocks(s)
	switch {
	case g.IsChanging(parity):
	case len(evicted) > 0 && stay+len(evicted) > 1 && s.IsHealthy():
		for _, id := range evicted {
			g.clearGroupingExclusion(id)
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

// RequestRemovalFromGroup asks that a block be re-replicated and leave its parity group, so that it
// can be modified. It reports whether the block is already outside any group. The block then stays
// ungrouped for the period Config.Hold.
func (g *Groups) RequestRemovalFromGroup(id dfs.BlockID) bool {
	f, ok := g.log.Block(id)
	if !ok || f.Kind != protocol.BlockOfFile {
		return true
	}
	g.excludeBlockFromGrouping(id)
	if f.Group == 0 {
		return true
	}
	g.replicas.QueueGroupCheck(f.Group)
	g.queueGroupChange(f.Group)
	g.replicas.EvaluateRedundancy(id)
	return false
}

// mustLeaveGroup reports whether a block must be removed from its parity group, or may not join
// one.
func (g *Groups) mustLeaveGroup(id dfs.BlockID) bool {
	_, ok := g.leavers.reasons[id]
	return ok
}

// excludeBlockFromGrouping keeps a block out of parity groups for the period Config.Hold, so that a
// client can modify it.
func (g *Groups) excludeBlockFromGrouping(id dfs.BlockID) {
	until := g.cluster.Now.Add(g.cfg.Hold)
	g.leavers.reasons[id] = leaveReason{until: until}
	g.leavers.exclusionExpiries.Push(exclusionExpiry{id, until})
}

func (g *Groups) clearGroupingExclusion(id dfs.BlockID) {
	if len(g.leavers.reasons) > 0 {
		delete(g.leavers.reasons, id)
	}
}

// evictBlockFromGroup makes a data block leave its parity group, for lack of a spare DataNode.
func (g *Groups) evictBlockFromGroup(id dfs.BlockID) {
	if !g.mustLeaveGroup(id) {
		g.leavers.reasons[id] = leaveReason{cause: leavesForLackOfNodes}
	}
}

// expireGroupingExclusions lets blocks that were kept ungrouped for a client's modification join
// parity groups again, once the period Config.Hold has passed.
func (g *Groups) expireGroupingExclusions() {
	for g.leavers.exclusionExpiries.Len() > 0 && !g.cluster.Now.Before(g.leavers.exclusionExpiries.Peek().until) {
		h := g.leavers.exclusionExpiries.Pop()
		if l, ok := g.leavers.reasons[h.id]; ok && l.cause == leavesForClient && !l.until.After(h.until) {
			g.clearGroupingExclusion(h.id)
			if f, _ := g.log.Block(h.id); f.Group != 0 {
				g.replicas.QueueGroupCheck(f.Group)
			}
			g.replicas.EvaluateRedundancy(h.id)
		}
	}
}

// OnDataBlocksDeleted records that file deletions removed data blocks of the given parity groups.
func (g *Groups) OnDataBlocksDeleted(groups []dfs.BlockID) {
	for _, parity := range groups {
		g.queueGroupChange(parity)
		g.replicas.QueueGroupCheck(parity)
	}
}
