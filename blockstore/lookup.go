package blockstore

import (
	"errors"
	"fmt"

	"redoubt/dfs"
)

var (
	// ErrReplicaUnknown indicates that the store cannot tell whether it has a replica, because a
	// volume that may hold one is out of service. The replica may return with that volume.
	ErrReplicaUnknown = errors.New("the replica may be on a volume that is out of service")
	// ErrVolumeNotLoaded is the ErrReplicaUnknown of a volume that failed at startup. That volume
	// may hold any block, except those that were created since.
	ErrVolumeNotLoaded = fmt.Errorf("%w since startup", ErrReplicaUnknown)
)

// Lookup returns the replica of a block, without disk I/O. It has three results:
//
//	present   the error is nil
//	absent    the error is dfs.ReplicaNotFound: no configured volume has a replica
//	unknown   the error wraps ErrReplicaUnknown
func (s *Store) Lookup(id dfs.BlockID) (Replica, error) {
	return s.lookupWith(dfs.Block{ID: id}, s.findReplica)
}

// LookupAsReported is like Lookup, but returns the state that a block report would show. A replica
// under recovery keeps its earlier state, and one that has had an I/O error is RWR. It disregards a
// temporary replica, and one whose generation stamp is older than b's.
func (s *Store) LookupAsReported(b dfs.Block) (Replica, error) {
	return s.lookupWith(b, s.findReportedReplica)
}

func (s *Store) lookupWith(b dfs.Block, find func(dfs.BlockID) (Replica, bool)) (Replica, error) {
	for range 2 { // a volume may return between the search and the check
		if r, ok := find(b.ID); ok && r.Block.GenStamp >= b.GenStamp {
			return r, nil
		}
		if err := s.checkAbsenceIsKnown(b.ID); err != nil {
			return Replica{}, err
		}
	}
	return Replica{}, replicaNotFoundError(b)
}

// checkAbsenceIsKnown returns an error that wraps ErrReplicaUnknown if a volume that is out of
// service may have a replica of the block.
func (s *Store) checkAbsenceIsKnown(id dfs.BlockID) (err error) {
	for _, vol := range s.volumes() {
		vol.mu.Lock()
		_, wasDropped := vol.droppedBlocks[id]
		cause := vol.err
		vol.mu.Unlock()

		switch {
		case vol.lifecycle.Load() == volumeRemoved:
		case wasDropped:
			return fmt.Errorf("blockstore: %s: %w: %s: %w", id, ErrReplicaUnknown, vol.name, cause)
		case vol.lifecycle.Load() == volumeNotLoaded:
			err = fmt.Errorf("blockstore: %s: %w: %s", id, ErrVolumeNotLoaded, vol.name)
		}
	}
	return err
}

// findReplica returns a block's replica if a volume in service has one.
func (s *Store) findReplica(id dfs.BlockID) (Replica, bool) {
	deferred, deferredErr := s.findDeferredReplica(id)
	if r, ok := s.getLoadedReplica(id); ok {
		return r, true
	}
	return deferred, deferredErr != nil
}

// findReportedReplica is like findReplica, but returns the replica's block report entry.
func (s *Store) findReportedReplica(id dfs.BlockID) (Replica, bool) {
	deferred, deferredErr := s.findDeferredReplica(id)
	sh := s.shardForBlock(id)
	sh.mu.RLock()
	defer sh.mu.RUnlock()

	if e, ok := sh.final[id]; ok {
		return e.info(s, id), true
	}
	if r := sh.active[id]; r != nil {
		return r.blockReportEntry()
	}
	return deferred, deferredErr != nil
}
