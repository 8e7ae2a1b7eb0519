package blockstore

import (
	"errors"
	"io/fs"
	"maps"
	"slices"

	"redoubt/dfs"
)

// undeletedFile is a replica file whose deletion failed and must be retried. Block reports no
// longer list the replica, so the NameNode will not request the deletion again.
type undeletedFile struct {
	id         dfs.BlockID
	name       string
	quarantine bool // move the file to the quarantine directory instead of deleting it
}

// deleteFile deletes one of a replica's files. If that fails, RetryDeletions tries again later.
func (r *replica) deleteFile(name string) error {
	err := r.vol.fs.Remove(name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		r.vol.queueDeletionRetry(undeletedFile{id: r.id, name: name})
	}
	return err
}

func (v *volume) queueDeletionRetry(f undeletedFile) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.undeleted[f.id] = append(v.undeleted[f.id], f)
}

func (v *volume) listUndeletedFiles(id dfs.BlockID) []undeletedFile {
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.Clone(v.undeleted[id])
}

// RetryDeletions tries again to remove the replica files that earlier deletions failed to remove.
// It also repeats the failed updates of corruption markers, and removes leftover temporary files.
func (s *Store) RetryDeletions() {
	for _, vol := range s.volumes() {
		if vol.isUnresponsive() {
			continue
		}

		vol.mu.Lock()
		blocks, markers := slices.Sorted(maps.Keys(vol.undeleted)), vol.outdatedMarkers
		vol.outdatedMarkers = nil
		vol.mu.Unlock()

		for _, id := range markers {
			s.scheduleCorruptMarkerUpdate(vol, id)
		}
		for _, id := range blocks {
			// Skip a failed volume; its next startup scan finds the file again.
			if vol.failureCause() == nil {
				// The error was reported when the deletion first failed.
				_ = vol.runUnlessStalled(func() error { return vol.finishDeletions(id) })
			}
		}

		if vol.failureCause() == nil && vol.temps.hasLeftovers() {
			_ = vol.runUnlessStalled(vol.temps.removeLeftovers) // the next call tries again
		}
	}
}

// finishDeletions removes the files that failed deletions have left of a block. The volume takes a
// new replica of the block only after it has succeeded, so the names are never in use.
func (v *volume) finishDeletions(id dfs.BlockID) error {
	if len(v.listUndeletedFiles(id)) == 0 {
		return nil
	}

	v.quarantine.io.Lock()
	defer v.quarantine.io.Unlock()
	for _, file := range v.listUndeletedFiles(id) {
		remove := v.fs.Remove
		if file.quarantine {
			remove = v.quarantineFileLocked
		}
		err := remove(file.name)
		if errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
		if err == nil && file.quarantine {
			err = v.syncQuarantine()
		}
		if err != nil {
			return err
		}

		v.mu.Lock()
		v.undeleted[id] = v.undeleted[id][1:]
		if len(v.undeleted[id]) == 0 {
			delete(v.undeleted, id)
		}
		v.mu.Unlock()
	}
	return nil
}
