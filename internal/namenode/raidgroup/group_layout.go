package raidgroup

import (
	"cmp"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
)

// LoadStripe returns the blocks and replicas of the parity group with the given parity block, or
// nil if there is no such group. It is safe for concurrent readers.
func (g *Groups) LoadStripe(parity dfs.BlockID) *planner.Stripe {
	group, ok := g.log.Group(parity)
	if !ok {
		return nil
	}
	s := &planner.Stripe{Cluster: g.cluster, Parity: &group}
	s.Blocks = make([]planner.Block, 0, 1+len(group.Members))
	p := g.loadBlock(parity)
	if f := g.encodings[parity]; f != nil && f.volume != nil && !f.corrupt && !f.volume.Lost && len(p.Replicas) == 0 {
		// The group is in the edit log, but its new parity replica is not yet in the block map.
		p.Replicas = append(p.Replicas, planner.Replica{Volume: f.volume})
	}
	s.Blocks = append(s.Blocks, p)
	for _, member := range group.Members {
		b := g.loadBlock(member.Block.ID)
		for i, r := range b.Replicas {
			b.Replicas[i].DigestUnverified = !member.Digest.IsZero() && !g.isReplicaDigestVerified(b.ID, r.Node)
		}
		s.Blocks = append(s.Blocks, b)
	}
	s.Analyze()
	return s
}

// loadBlock returns a block that is in a parity group or waiting for one, with its replicas.
func (g *Groups) loadBlock(id dfs.BlockID) planner.Block {
	f, _ := g.log.Block(id)
	return planner.Block{
		Block:       dfs.Block{ID: id, GenStamp: f.GenStamp, Length: f.Length},
		Kind:        f.Kind,
		Policy:      f.Policy,
		Leaving:     f.Kind == protocol.BlockOfFile && (g.mustLeaveGroup(id) || dfs.ParityGroupSize(f.Policy) == 0),
		Replication: int(g.RequiredReplicas(id, f)),
		Replicas:    g.replicas.AppendReplicas(nil, id),
	}
}

// countDataBlocks counts a parity group's data blocks: those whose files still exist, the subset of
// them that will stay in the group, and those whose files were deleted.
func countDataBlocks(s *planner.Stripe) (living, stay, departed int) {
	departed = s.CountBlocks((*planner.Block).IsDeleted)
	living = len(s.Parity.Members) - departed
	return living, living - s.CountBlocks(func(b *planner.Block) bool { return b.Leaving }), departed
}

// loadGroupForDegradedRead returns a block's parity group and the block itself, if the block can be
// reconstructed from the rest of the group. Otherwise it returns nil, nil.
func (g *Groups) loadGroupForDegradedRead(id dfs.BlockID) (*planner.Stripe, *planner.Block) {
	f, ok := g.log.Block(id)
	if !ok || f.Group == 0 || f.EC != nil {
		return nil, nil
	}
	s := g.LoadStripe(f.Group)
	if s == nil || s.FindBlock(func(b *planner.Block) bool { return !b.Readable && b.ID != id }) != nil {
		return nil, nil
	}
	return s, s.BlockByID(id)
}

// ReconstructionSources returns the other blocks of a block's parity group, and the checksums that
// the reconstructed block must have. It returns false if the block is in no parity group or another
// block of the group is unreadable. It is safe for concurrent readers.
func (g *Groups) ReconstructionSources(id dfs.BlockID) ([]protocol.BlockSource, protocol.BlockSum, bool) {
	s, b := g.loadGroupForDegradedRead(id)
	if b == nil {
		return nil, protocol.BlockSum{}, false
	}
	dropUnverifiedReadSources(s, b)
	c := s.ReconstructCommand(b)
	return c.Sources, c.Sum, true
}

// DegradedReadVolume returns the volume of the parity block that protects a data block, or nil if
// the data block cannot be reconstructed. If no replica is readable, clients read from that
// volume's DataNode, which reconstructs the data. It is safe for concurrent readers.
func (g *Groups) DegradedReadVolume(id dfs.BlockID) *planner.Volume {
	s, b := g.loadGroupForDegradedRead(id)
	if b == nil || b.Kind != protocol.BlockOfFile {
		return nil
	}
	parity := &s.Blocks[0]
	i := slices.IndexFunc(parity.Replicas, func(r planner.Replica) bool { return r.State.IsReadable() })
	return cmp.Or(parity.Home, parity.Replicas[i].Volume)
}
