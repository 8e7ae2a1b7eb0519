package namenode

import (
	"slices"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/blockrecovery"
)

// listVanishedReplicas returns the open blocks that may have been written to a volume that a
// registering DataNode lacks, or to another DataNode at its address. A reader that was sent there
// earlier may still be dialing, and must not be told that there is no replica.
func (n *NameNode) listVanishedReplicas(node dfs.DataNodeID, storages []dfs.StorageReport) (ids []dfs.BlockID) {
	uuids := make([]string, len(storages))
	for i, storage := range storages {
		uuids[i] = storage.UUID
	}
	volumes := blockrecovery.VolumeSet("").With(uuids...)

	addr := node.TransferAddr()
	hasVanished := func(member blockrecovery.Member) bool {
		if member.Node != node.UUID {
			return member.Addr == addr
		}
		return !volumes.Includes(member.Volumes.With(member.Storage))
	}

	// The lock is released between batches, so that a registration does not hold up writers.
	for after, more := dfs.InodeID(0), true; more; {
		n.nsMu.RLock()
		files := n.ns.ListOpenFiles(after, healthStepInodes)
		for _, file := range files {
			after = file.ID
			if !slices.ContainsFunc(file.Pipeline, hasVanished) {
				continue
			}
			if last, ok := n.ns.LastBlock(file.ID); ok && last.State != protocol.BlockCompleted {
				ids = append(ids, last.ID)
			}
		}
		n.nsMu.RUnlock()
		more = len(files) == healthStepInodes
	}
	return ids
}
