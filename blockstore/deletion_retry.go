package blockstore

import (
	"errors"
	"io/fs"

	"redoubt/dfs"
)

// undeletedFile is a replica file whose deletion failed and must be retried. Block reports no
// longer list the replica, so the NameNode will not request the deletion again.
type undeletedFile struct {
	id         dfs.BlockID
	name       string
	quarantine bool // move the file to the quarantine directory instead of deleting it
}

// deleteOrQuarantineFile deletes one of a replica's files, or moves it to the quarantine directory.
// If that fails, RetryDeletions tries again later.
func (r *replica) deleteOrQuarantineFile(name string, quarantine bool) error {
	return r.vol.removeOrQuarantineFile(undeletedFile{id: r.id, name: name, quarantine: quarantine})
}

func (v *volume) removeOrQuarantineFile(f undeletedFile) error {
	remove := v.fs.Remove
	if f.quarantine {
		remove = v.quarantineFile
	}
	err := remove(f.name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		v.queueDeletionRetry(f)
	}
	return err
}

func (v *volume) queueDeletionRetry(f undeletedFile) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.undeleted = append(v.undeleted, f)
}

// RetryDeletions tries again to remove the replica files that earlier deletions failed to remove.
// It also repeats the failed updates of corruption markers.
func (s *Store) RetryDeletions() {
	for _, v := range s.volumes() {
		if v.isUnresponsive() {
			continue
		}
		v.mu.Lock()
		files, markers := v.undeleted, v.outdatedMarkers
		v.undeleted, v.outdatedMarkers = nil, nil
		v.mu.Unlock()
		for _, id := range markers {
			s.scheduleCorruptMarkerUpdate(v, id)
		}
		for _, f := range files {
			if v.failureCause() == nil { // skip a failed volume; its next startup scan finds the file again
				_ = v.runUnlessStalled(func() error { // a stall fails the volume
					s.retryFileDeletion(v, f)
					return nil
				})
			}
		}
	}
}

// retryFileDeletion retries the removal of a deleted replica's file. It holds the block's lock,
// because a new replica of the block could reuse the file name.
func (s *Store) retryFileDeletion(v *volume, f undeletedFile) {
	r, err := s.lookupAndLockReplica(f.id)
	if err == nil {
		defer s.unlockReplica(r)
		inUse := f.name == r.dataPath() || f.name == r.metaPath() || r.tail.exists && f.name == v.partialChunkChecksumFilePath(f.id)
		if r.vol == v && inUse {
			return
		}
	} else {
		placeholder := &replica{id: f.id, vol: v, status: status{state: dfs.ReplicaTemporary}}
		if s.insertReplica(placeholder) != nil {
			v.queueDeletionRetry(f)
			return
		}
		defer s.removeFromReplicaMap(placeholder)
	}
	// Ignore the error: it was already reported when the deletion first failed.
	_ = v.removeOrQuarantineFile(f)
}
