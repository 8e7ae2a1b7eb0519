package blockstore

import (
	"redoubt/dfs"
	"redoubt/internal/protocol/replicadigest"
)

// AppendReplicaDigest appends the digest of a volume's healthy finalized replicas to dst, in the
// encoding that heartbeats use. An unknown volume has no replicas.
func (s *Store) AppendReplicaDigest(dst []byte, storage string) []byte {
	var digest replicadigest.Digest
	if v := s.findHealthyVolumeOfReplica(Replica{Storage: storage}); v != nil {
		v.mu.Lock()
		digest = v.digest
		v.mu.Unlock()
	}
	return digest.Append(dst)
}

// putFinalizedReplicaLocked adds or replaces an entry of sh.final.
func (s *Store) putFinalizedReplicaLocked(sh *shard, id dfs.BlockID, entry finalizedEntry) {
	if old, ok := sh.final[id]; ok {
		s.toggleInDigest(id, old)
		if entry != old {
			s.revokeSharedFiles(id)
		}
	}
	sh.final[id] = entry
	s.toggleInDigest(id, entry)
}

// toggleInDigest updates a volume's digest for an entry that enters or leaves shard.final.
func (s *Store) toggleInDigest(id dfs.BlockID, entry finalizedEntry) {
	if entry.corrupt {
		return
	}
	vol := s.volumes()[entry.vol]
	vol.mu.Lock()
	defer vol.mu.Unlock()
	vol.digest.Toggle(id)
}
