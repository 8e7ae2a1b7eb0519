package blockmanager

import (
	"slices"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// foreignReplicas tracks replicas whose block ID or generation stamp this namespace never issued,
// which HDFS calls blocks in the future. Either the end of the edit log was lost, or another
// NameNode ran on a copy of the name directory. They may hold valuable data, so they are counted
// and reported, but never copied or deleted. They are read only as described in newer_replicas.go.
type foreignReplicas struct {
	// byStorage holds the replicas with never-issued IDs by storage, because each full block report
	// replaces one storage's set.
	byStorage    map[*storage]map[dfs.BlockID]protocol.Replica
	copies       map[dfs.BlockID][]*storage // the storages that hold each never-issued block
	count        int64
	bytes        int64
	stripedBytes int64 // bytes of the never-issued replicas that are erasure-coded internal blocks
	// The highest block ID and generation stamp reported since the last failover. Newly allocated
	// ones must be higher.
	maxBlockID  dfs.BlockID
	maxGenStamp dfs.GenStamp
}

func (f *foreignReplicas) add(s *storage, b dfs.Block, state dfs.ReplicaState) {
	if f.byStorage == nil {
		f.byStorage = map[*storage]map[dfs.BlockID]protocol.Replica{}
		f.copies = map[dfs.BlockID][]*storage{}
	}
	if f.byStorage[s] == nil {
		f.byStorage[s] = map[dfs.BlockID]protocol.Replica{}
	}

	f.remove(s, b.ID)
	f.byStorage[s][b.ID] = protocol.Replica{Block: b, State: state}
	f.copies[b.ID] = append(f.copies[b.ID], s)
	f.count++
	f.bytes += max(0, b.Length)

	last := b.ID
	if last.IsStriped() {
		last = last.Group().SequenceNumber() + dfs.MaxBlocksInGroup - 1
		f.stripedBytes += max(0, b.Length)
	}
	f.maxBlockID, f.maxGenStamp = max(f.maxBlockID, last), max(f.maxGenStamp, b.GenStamp)
}

func (f *foreignReplicas) remove(s *storage, id dfs.BlockID) {
	replica, ok := f.byStorage[s][id]
	if !ok {
		return
	}

	delete(f.byStorage[s], id)
	f.copies[id] = slices.DeleteFunc(f.copies[id], func(other *storage) bool { return other == s })
	if len(f.copies[id]) == 0 {
		delete(f.copies, id)
	}

	f.count--
	f.bytes -= max(0, replica.Block.Length)
	if id.IsStriped() {
		f.stripedBytes -= max(0, replica.Block.Length)
	}
}

// clearStorage forgets the replicas on s whose IDs this namespace never issued.
func (f *foreignReplicas) clearStorage(s *storage) {
	for id := range f.byStorage[s] {
		f.remove(s, id)
	}
	delete(f.byStorage, s)
}

// storagesWithBlock returns the storages on which a replica that this namespace never issued has
// the given block ID. They cannot be targets for the namespace's own block with that ID.
func (f *foreignReplicas) storagesWithBlock(id dfs.BlockID) []*storage {
	return slices.Clone(f.copies[id])
}

// ForeignReplicaStats returns the count, total size, highest block ID and highest generation stamp
// of the replicas that this namespace never allocated. On a standby the count and size are 0,
// because its edit log might just be behind.
func (m *Manager) ForeignReplicaStats() (replicas, bytes int64, block dfs.BlockID, stamp dfs.GenStamp) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if m.standby.enabled || len(m.standby.toRecheck) > 0 {
		return 0, 0, m.foreign.maxBlockID, m.foreign.maxGenStamp
	}
	return m.foreign.count, m.foreign.bytes, m.foreign.maxBlockID, m.foreign.maxGenStamp
}
