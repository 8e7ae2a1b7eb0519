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
	stripe := &planner.Stripe{Cluster: g.cluster, Parity: &group}
	stripe.Blocks = make([]planner.Block, 0, 1+len(group.Members))

	parityBlock := g.loadBlock(parity)
	task := g.encodings[parity]
	hasEncodedReplica := task != nil && task.volume != nil && !task.corrupt && !task.volume.Lost
	if hasEncodedReplica && len(parityBlock.Replicas) == 0 {
		// The group is in the edit log, but its new parity replica is not yet in the block map.
		parityBlock.Replicas = append(parityBlock.Replicas, planner.Replica{Volume: task.volume})
	}
	stripe.Blocks = append(stripe.Blocks, parityBlock)

	for _, member := range group.Members {
		b := g.loadBlock(member.Block.ID)
		for i, r := range b.Replicas {
			hasDigest := !member.Digest.IsZero()
			b.Replicas[i].DigestUnverified = hasDigest && !g.isReplicaDigestVerified(b.ID, r.Node)
		}
		stripe.Blocks = append(stripe.Blocks, b)
	}

	stripe.Analyze()
	return stripe
}

// loadBlock returns a block that is in a parity group or waiting for one, with its replicas.
func (g *Groups) loadBlock(id dfs.BlockID) planner.Block {
	meta, _ := g.log.Block(id)
	mustLeave := g.mustLeaveGroup(id) || dfs.ParityGroupSize(meta.Policy) == 0
	return planner.Block{
		Block:       dfs.Block{ID: id, GenStamp: meta.GenStamp, Length: meta.Length},
		Kind:        meta.Kind,
		Policy:      meta.Policy,
		Leaving:     meta.Kind == protocol.BlockOfFile && mustLeave,
		Replication: int(g.RequiredReplicas(id, meta)),
		Replicas:    g.replicas.AppendReplicas(nil, id),
	}
}

// countDataBlocks counts a parity group's data blocks: those whose files still exist, the subset of
// them that will stay in the group, and those whose files were deleted.
func countDataBlocks(stripe *planner.Stripe) (living, stay, departed int) {
	departed = stripe.CountBlocks((*planner.Block).IsDeleted)
	living = len(stripe.Parity.Members) - departed
	stay = living - stripe.CountBlocks(func(b *planner.Block) bool { return b.Leaving })
	return living, stay, departed
}

// loadGroupForDegradedRead returns a block's parity group and the block itself, if the block can be
// reconstructed from the rest of the group. Otherwise it returns nil, nil.
func (g *Groups) loadGroupForDegradedRead(id dfs.BlockID) (*planner.Stripe, *planner.Block) {
	meta, ok := g.log.Block(id)
	if !ok || meta.Group == 0 || meta.EC != nil {
		return nil, nil
	}

	stripe := g.LoadStripe(meta.Group)
	isOtherLost := func(b *planner.Block) bool { return !b.Readable && b.ID != id }
	if stripe == nil || stripe.FindBlock(isOtherLost) != nil {
		return nil, nil
	}
	return stripe, stripe.BlockByID(id)
}

// ReconstructionSources returns the other blocks of a block's parity group, and the checksums that
// the reconstructed block must have. It returns false if the block is in no parity group or another
// block of the group is unreadable. It is safe for concurrent readers.
func (g *Groups) ReconstructionSources(id dfs.BlockID) ([]protocol.BlockSource, protocol.BlockSum, bool) {
	stripe, b := g.loadGroupForDegradedRead(id)
	if b == nil {
		return nil, protocol.BlockSum{}, false
	}

	dropUnverifiedReadSources(stripe, b)
	cmd := stripe.ReconstructCommand(b)
	return cmd.Sources, cmd.Sum, true
}

// DegradedReadVolume returns the volume of the parity block that protects a data block, or nil if
// the data block cannot be reconstructed. If no replica is readable, clients read from that
// volume's DataNode, which reconstructs the data. It is safe for concurrent readers.
func (g *Groups) DegradedReadVolume(id dfs.BlockID) *planner.Volume {
	stripe, b := g.loadGroupForDegradedRead(id)
	if b == nil || b.Kind != protocol.BlockOfFile {
		return nil
	}

	parity := &stripe.Blocks[0]
	i := slices.IndexFunc(parity.Replicas, func(r planner.Replica) bool { return r.State.IsReadable() })
	return cmp.Or(parity.Home, parity.Replicas[i].Volume)
}
