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
func (d *deferredLoad) addReplica(v *volume, f *blockFiles, logged *loggedReplica) {
	b := dfs.Block{ID: f.id, Length: max(0, f.data[inRBW], f.data[inFinalized])}
	if i := f.indexOfNewestMetaFile(); i >= 0 {
		b.GenStamp = f.metas[i].genStamp
	}
	if logged != nil {
		b.GenStamp = logged.genStamp
		b.Length = max(b.Length, logged.records[len(logged.records)-1].end())
	}
	d.replicas[b.ID] = Replica{Block: b, State: dfs.ReplicaRWR, Storage: v.storage, Visible: b.Length}
}

// findDeferredReplica returns a replica that a volume has yet to load, and the error for an access
// to it; the error is nil if there is no such replica. Call it before searching the replica map, or
// a replica that is being loaded could be missed in both.
func (s *Store) findDeferredReplica(id dfs.BlockID) (Replica, error) {
	for _, v := range s.volumes() {
		if d := v.deferred.Load(); d != nil {
			if r, ok := d.replicas[id]; ok {
				return r, &dfs.Error{Kind: dfs.Other, Op: "load " + id.String(), Path: v.name, Err: d.cause}
			}
		}
	}
	return Replica{}, nil
}

// recoverSuspects recovers the blocks that a crash left in an intermediate state. It defers those
// for which resources are lacking, and those in unreplayed, whose replay has failed with replayErr.
func (s *Store) recoverSuspects(
	v *volume, suspects map[dfs.BlockID]*blockFiles, unreplayed []*loggedReplica, replayErr error,
) error {
	d := &deferredLoad{
		replicas: map[dfs.BlockID]Replica{}, needsReplay: replayErr != nil, cause: replayErr,
	}
	for _, r := range unreplayed {
		d.addReplica(v, suspects[r.id], r)
		delete(suspects, r.id)
	}
	for _, id := range slices.Sorted(maps.Keys(suspects)) {
		if err := s.recoverReplicaFromFiles(v, suspects[id]); isOutOfResources(err) {
			d.addReplica(v, suspects[id], nil)
			d.cause = err
		} else if err != nil {
			return fmt.Errorf("blockstore: load %s: %w", id, err)
		}
	}
	if d.cause == nil {
		v.deferred.Store(nil)
	} else if v.deferred.Swap(d) == nil {
		v.wal.reportError(fmt.Errorf("%d replicas are unavailable, and the volume takes no new ones, "+
			"until there is enough space and file descriptors to recover them: %w", len(d.replicas), d.cause))
	}
	return nil
}

// LoadDeferredReplicas retries the crash recovery for which volumes lacked space or file
// descriptors. It returns the replicas that it has loaded, which the NameNode must be told of. For
// one that was a duplicate, it returns the replica that stays in service.
func (s *Store) LoadDeferredReplicas() (loaded []Replica) {
	for _, v := range s.volumes() {
		if v.deferred.Load() != nil {
			loaded = append(loaded, s.retryDeferredLoad(v)...)
		}
	}
	return loaded
}

func (s *Store) retryDeferredLoad(v *volume) (loaded []Replica) {
	s.reconfigMu.Lock()
	defer s.reconfigMu.Unlock()
	d := v.deferred.Load()
	if d == nil || s.closed.Load() || v.failureCause() != nil {
		return nil
	}
	v.lifecycle.Store(volumeLoading)
	defer v.lifecycle.Store(volumeInService)
	if err := s.resumeLoad(v, d); err != nil && !isOutOfResources(err) {
		s.failVolume(v, v.addRemedy(err))
	}
	for _, id := range slices.Sorted(maps.Keys(d.replicas)) {
		_, err := s.findDeferredReplica(id)
		if r, ok := s.getLoadedReplica(id); ok && (r.Storage == v.storage || err == nil) {
			loaded = append(loaded, r)
		}
	}
	return loaded
}

func (s *Store) resumeLoad(v *volume, d *deferredLoad) (err error) {
	var replayed replayResult
	if d.needsReplay {
		if replayed, err = v.wal.replay(); err != nil {
			return fmt.Errorf("blockstore: replay the write-ahead log: %w", err)
		}
	}
	suspects := map[dfs.BlockID]*blockFiles{}
	for _, id := range slices.Sorted(maps.Keys(d.replicas)) {
		if suspects[id], err = v.findBlockFiles(id); err != nil {
			return err
		}
	}
	if err := s.recoverSuspects(v, suspects, nil, nil); err != nil {
		return err
	}
	s.removeReplayedSegments(v, replayed)
	return s.loadCorruptionMarkerFiles(v)
}
