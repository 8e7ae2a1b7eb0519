package raidgroup

import (
	"slices"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
)

// A writer can send different bytes with the same CRC32C to each DataNode of its pipeline. If the
// parity is encoded from one replica and another one is kept, the difference corrupts every other
// data block that is reconstructed, and those belong to other users. A replica is therefore relied
// on only after its digest was compared with the recorded one:
//
//   - The DataNode that encodes the parity compares all known replicas of a new data block.
//   - Before an excess replica is deleted, the remaining one is verified, unless that was just
//     done. It may have been absent during the encoding, or be a copy of one that was.

// verifiesReplicaOnNode reports whether n's replica of a data block is among the inputs of this
// parity computation, which verifies the contents of its inputs.
func (e *encodeTask) verifiesReplicaOnNode(id dfs.BlockID, n *planner.Node) bool {
	isOnNode := func(t protocol.Target) bool { return t.Node.UUID == n.ID.UUID }
	return slices.ContainsFunc(e.sources, func(source protocol.BlockSource) bool {
		return source.Block.ID == id && slices.ContainsFunc(source.Targets, isOnNode)
	})
}

func (g *Groups) markComparedReplicasVerified(task *encodeTask, group *protocol.ParityGroup) {
	if group.Digest.IsZero() {
		return
	}

	for _, source := range task.sources {
		// Skip blocks that were already in the parity group; the encoding compared only the
		// replicas of new ones.
		if source.HasCRC {
			continue
		}
		delete(g.digestVerified, source.Block.ID)
		for _, target := range source.Targets {
			g.MarkDigestVerified(source.Block.ID, target.Node.UUID)
		}
	}
}

func (g *Groups) isReplicaDigestVerified(id dfs.BlockID, n *planner.Node) bool {
	return slices.Contains(g.digestVerified[id], n.ID.UUID)
}

// MarkDigestVerified records that a DataNode's replica of a data block matches the content hash
// stored with its parity group.
func (g *Groups) MarkDigestVerified(id dfs.BlockID, nodeUUID string) {
	g.digestVerified[id] = append(g.digestVerified[id], nodeUUID)
}

// dropUnverifiedReadSources limits a degraded read to replicas that are known to match their
// block's content hash, because a read of part of a block cannot check the hash itself. If none of
// a block's replicas is verified, only the one that the NameNode has known longest is used. That
// must not be a spare on the DataNode of the block to read, which has presumably failed.
func dropUnverifiedReadSources(stripe *planner.Stripe, lost *planner.Block) {
	isUnreadable := func(r planner.Replica) bool { return !r.State.IsReadable() }
	isUnverified := func(r planner.Replica) bool { return r.DigestUnverified }
	isElsewhere := func(r planner.Replica) bool { return lost.Home == nil || r.Node != lost.Home.Node }

	for i := range stripe.Blocks {
		b := &stripe.Blocks[i]
		readable := slices.DeleteFunc(b.Replicas, isUnreadable)
		b.Replicas = slices.DeleteFunc(slices.Clone(readable), isUnverified)
		if len(b.Replicas) == 0 {
			readable = readable[max(0, slices.IndexFunc(readable, isElsewhere)):]
			b.Replicas = readable[:min(1, len(readable))]
		}
	}
}
