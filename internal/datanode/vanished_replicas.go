package datanode

import (
	"errors"
	"path"
	"sync"

	"redoubt/dfs"
)

// ErrMayHaveVanished replaces the answer that a DataNode has no replica of an open block. A reader
// takes the block for empty if all DataNodes give that answer.
var ErrMayHaveVanished = errors.New("the replica may be on a volume that this DataNode no longer has")

// vanishedReplicas is the set of open blocks that may have been written to a volume that has since
// been removed or emptied.
type vanishedReplicas struct{ blocks sync.Map }

func (v *vanishedReplicas) add(ids ...dfs.BlockID) {
	for _, id := range ids {
		v.blocks.Store(id, struct{}{})
	}
}

// mayHaveVanished reports whether the DataNode can't vouch that it has never had a replica of a
// block. After a start, only a NameNode knows which volumes it had before.
func (dn *DataNode) mayHaveVanished(id dfs.BlockID) bool {
	if !dn.hasReported() {
		return true
	}
	_, isListed := dn.vanished.blocks.Load(id)
	return isListed
}

// rememberOpenReplicas notes the open replicas in a directory that is about to be removed.
func (dn *DataNode) rememberOpenReplicas(dir string) {
	for _, volume := range dn.Volumes() {
		if path.Clean(volume.Dir) != path.Clean(dir) {
			continue
		}
		for _, replica := range dn.state.store.Replicas(volume.Storage) {
			if replica.State != dfs.ReplicaFinalized {
				dn.vanished.add(replica.Block.ID)
			}
		}
	}
}
