package blockstore

import (
	"fmt"
	"maps"
	"slices"

	"redoubt/dfs"
)

// deferredLoad is the crash recovery that a volume could not finish, for lack of space or file
// descriptors. The volume serves and deletes its other replicas meanwhile, but takes no new ones.
//
// A deferred replica is listed as RWR, and every access to it fails. Omitting it would tell block
// recovery that its bytes were never written.
type deferredLoad struct {
	replicas    map[dfs.BlockID]Replica // immutable
	needsReplay bool
	cause       error
}

// addReplica defers a block, with an upper bound of its length. logged may be nil.
func (d *deferredLoad) addReplica(vol *volume, files *blockFiles, logged *loggedReplica) {
	block := dfs.Block{ID: files.id, Length: max(0, files.data[inRBW], files.data[inFinalized])}
	if i := files.indexOfNewestMetaFile(); i >= 0 {
		block.GenStamp = files.metas[i].genStamp
	}
	if logged != nil {
		block.GenStamp = logged.genStamp
		block.Length = max(block.Length, logged.records[len(logged.records)-1].end())
	}
	d.replicas[block.ID] = Replica{
		Block:   block,
		State:   dfs.ReplicaRWR,
		Storage: vol.storage,
		Visible: block.Length,
	}
}

// findDeferredReplica returns a replica that a volume has yet to load, and the error for an access
// to it; the error is nil if there is no such replica. Call it before searching the replica map, or
// a replica that is being loaded could be missed in both.
func (s *Store) findDeferredReplica(id dfs.BlockID) (Replica, error) {
	for _, vol := range s.volumes() {
		if d := vol.deferred.Load(); d != nil {
			if r, ok := d.replicas[id]; ok {
				return r, &dfs.Error{Kind: dfs.Other, Op: "load " + id.String(), Path: vol.name, Err: d.cause}
			}
		}
	}
	return Replica{}, nil
}

// recoverSuspects recovers the blocks that a crash left in an intermediate state. It defers those
// for which resources are lacking, and those in unreplayed, whose replay has failed with replayErr.
func (s *Store) recoverSuspects(
	vol *volume, suspects map[dfs.BlockID]*blockFiles, unreplayed []*loggedReplica, replayErr error,
) error {
	deferred := &deferredLoad{
		replicas:    map[dfs.BlockID]Replica{},
		needsReplay: replayErr != nil,
		cause:       replayErr,
	}
	for _, r := range unreplayed {
		deferred.addReplica(vol, suspects[r.id], r)
		delete(suspects, r.id)
	}

	for _, id := range slices.Sorted(maps.Keys(suspects)) {
		if err := s.recoverReplicaFromFiles(vol, suspects[id]); isOutOfResources(err) {
			deferred.addReplica(vol, suspects[id], nil)
			deferred.cause = err
		} else if err != nil {
			return fmt.Errorf("blockstore: load %s: %w", id, err)
		}
	}

	if deferred.cause == nil {
		vol.deferred.Store(nil)
	} else if vol.deferred.Swap(deferred) == nil {
		vol.wal.reportError(fmt.Errorf("%d replicas are unavailable, and the volume takes no new ones, "+
			"until there is enough space and file descriptors to recover them: %w",
			len(deferred.replicas), deferred.cause))
	}
	return nil
}

// LoadDeferredReplicas retries the crash recovery for which volumes lacked space or file
// descriptors. It returns the replicas that it has loaded, which the NameNode must be told of. For
// one that was a duplicate, it returns the replica that stays in service.
func (s *Store) LoadDeferredReplicas() (loaded []Replica) {
	for _, vol := range s.volumes() {
		if vol.deferred.Load() != nil {
			loaded = append(loaded, s.retryDeferredLoad(vol)...)
		}
	}
	return loaded
}

func (s *Store) retryDeferredLoad(vol *volume) (loaded []Replica) {
	s.reconfigMu.Lock()
	defer s.reconfigMu.Unlock()

	deferred := vol.deferred.Load()
	if deferred == nil || s.closed.Load() || vol.failureCause() != nil {
		return nil
	}

	vol.lifecycle.Store(volumeLoading)
	defer vol.lifecycle.Store(volumeInService)
	if err := s.resumeLoad(vol, deferred); err != nil && !isOutOfResources(err) {
		s.failVolume(vol, vol.addRemedy(err))
	}

	for _, id := range slices.Sorted(maps.Keys(deferred.replicas)) {
		_, err := s.findDeferredReplica(id)
		if r, ok := s.getLoadedReplica(id); ok && (r.Storage == vol.storage || err == nil) {
			loaded = append(loaded, r)
		}
	}
	return loaded
}

func (s *Store) resumeLoad(vol *volume, deferred *deferredLoad) (err error) {
	var replayed replayResult
	if deferred.needsReplay {
		if replayed, err = vol.wal.replay(); err != nil {
			return fmt.Errorf("blockstore: replay the write-ahead log: %w", err)
		}
	}

	suspects := map[dfs.BlockID]*blockFiles{}
	for _, id := range slices.Sorted(maps.Keys(deferred.replicas)) {
		if suspects[id], err = vol.findBlockFiles(id); err != nil {
			return err
		}
	}
	if err := s.recoverSuspects(vol, suspects, nil, nil); err != nil {
		return err
	}

	s.removeReplayedSegments(vol, replayed)
	return s.loadCorruptionMarkerFiles(vol)
}
