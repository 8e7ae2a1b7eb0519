package blockstore

import (
	"errors"
	"io/fs"
	"slices"
	"strconv"
	"strings"

	"redoubt/dfs"
)

// Known corruption must survive a restart. Otherwise the NameNode would count the replica as good
// again, and might delete the copy that has replaced it. So each corrupt replica has an empty
// marker file in its volume's directory corrupt/. The name is the block id and a suffix.
//
// The markers are written by the goroutine that also runs the OnCorrupt callback. So no reader
// waits for them, and a marker is durable before OnCorrupt is called.
const (
	failedSuffix    = ".failed"  // marker file suffix: the replica failed a read or a checksum check
	wrongDataSuffix = ".refuted" // marker file suffix: the data is wrong although its checksums match
)

func (v *volume) corruptMarkerDir() string { return v.pool + "/corrupt" }

// corruptMarkerPrefix returns the path of a block's marker files without their suffix.
func (v *volume) corruptMarkerPrefix(id dfs.BlockID) string {
	return v.corruptMarkerDir() + "/" + strconv.FormatInt(int64(id), 10)
}

// hasCorruptionMarker reports whether the volume has a marker file for a block.
func (v *volume) hasCorruptionMarker(id dfs.BlockID) bool {
	for _, suffix := range []string{failedSuffix, wrongDataSuffix} {
		if _, err := v.fs.Stat(v.corruptMarkerPrefix(id) + suffix); err == nil {
			return true
		}
	}
	return false
}

// MarkCorrupt marks the finalized replica of b as corrupt, even if its checksums match. The mark
// lasts until the replica is deleted or replaced. It does not call OnCorrupt or wait for the disk.
func (s *Store) MarkCorrupt(b dfs.Block) {
	sh := s.shardForBlock(b.ID)
	sh.mu.Lock()
	defer sh.mu.Unlock()

	entry, ok := sh.final[b.ID]
	if !ok || entry.genStamp != b.GenStamp {
		return
	}

	entry.corrupt = true
	entry.refuted = true
	s.putFinalizedReplicaLocked(sh, b.ID, entry)
	s.scheduleCorruptMarkerUpdate(s.volumes()[entry.vol], b.ID)
}

// markVerifiedReplicaHealthy clears the corrupt flag of a replica that has passed checksum
// verification. It does nothing if the replica changed during the verification.
func (s *Store) markVerifiedReplicaHealthy(id dfs.BlockID, verified finalizedEntry) {
	sh := s.shardForBlock(id)
	sh.mu.Lock()
	defer sh.mu.Unlock()

	if sh.final[id] != verified {
		return
	}

	verified.corrupt = false
	s.putFinalizedReplicaLocked(sh, id, verified)
	s.scheduleCorruptMarkerUpdate(s.volumes()[verified.vol], id)
}

// CorruptReplicas returns the finalized replicas that are known to be corrupt.
func (s *Store) CorruptReplicas() []dfs.Block {
	var blocks []dfs.Block
	for i := range s.shards {
		sh := &s.shards[i]
		sh.mu.RLock()
		for id, entry := range sh.final {
			if entry.corrupt {
				blocks = append(blocks, entry.info(s, id).Block)
			}
		}
		sh.mu.RUnlock()
	}
	return blocks
}

// corruptionMarkerFileSuffix returns the name suffix of the file that should mark a block's replica
// on vol as corrupt, or "" if the replica is not corrupt.
func (s *Store) corruptionMarkerFileSuffix(vol *volume, id dfs.BlockID) string {
	sh := s.shardForBlock(id)
	sh.mu.RLock()
	defer sh.mu.RUnlock()

	entry := sh.final[id]
	if r := sh.active[id]; r != nil {
		r.mu.Lock()
		entry = finalizedEntry{vol: r.vol.index, corrupt: r.corrupt, refuted: r.refuted}
		r.mu.Unlock()
	}

	switch {
	case !entry.corrupt || entry.vol != vol.index:
		return ""
	case entry.refuted:
		return wrongDataSuffix
	}
	return failedSuffix
}

// scheduleCorruptMarkerUpdate asynchronously creates or removes the files on vol that mark a
// block's replica as corrupt, to match the replica's state in memory. The caller may hold any lock.
// If the update fails, RetryDeletions repeats it.
func (s *Store) scheduleCorruptMarkerUpdate(vol *volume, id dfs.BlockID) {
	s.notifier.enqueueCallback(func() {
		want := s.corruptionMarkerFileSuffix(vol, id)
		if vol.failureCause() != nil {
			return // keep the corruption marker files of a failed volume
		}

		if !vol.isUnresponsive() {
			err := vol.runUnlessStalled(func() error { return vol.updateCorruptionMarkerFile(id, want) })
			if err == nil {
				return
			}
			_ = s.handleIOError(vol, "mark "+id.String(), err) // probes the volume
		}

		vol.mu.Lock()
		defer vol.mu.Unlock()
		if !slices.Contains(vol.outdatedMarkers, id) {
			vol.outdatedMarkers = append(vol.outdatedMarkers, id)
		}
	})
}

func (v *volume) hasOutdatedMarker(id dfs.BlockID) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.Contains(v.outdatedMarkers, id)
}

// updateCorruptionMarkerFile durably creates the file that marks a block's replica as corrupt. The
// suffix names the kind of corruption, and markers of other kinds are removed. An empty suffix
// removes all of the block's markers.
func (v *volume) updateCorruptionMarkerFile(id dfs.BlockID, suffix string) error {
	name := v.corruptMarkerPrefix(id)
	changed := false
	if suffix != "" {
		err := v.createCorruptionMarkerFile(name + suffix)
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
		changed = err == nil
	} else if v.hasCorruptionMarker(id) {
		// Make the replica's removal durable first. Otherwise a power failure could bring the
		// replica back unmarked.
		if err := v.syncFinalizedDir(id); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}

	for _, other := range []string{failedSuffix, wrongDataSuffix} {
		if other == suffix {
			continue
		}
		err := v.fs.Remove(name + other)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		changed = changed || err == nil
	}

	if !changed {
		return nil
	}
	return v.fs.SyncDir(v.corruptMarkerDir())
}

func (v *volume) createCorruptionMarkerFile(name string) error {
	if err := v.fs.MkdirAll(v.corruptMarkerDir()); err != nil {
		return err
	}
	f, err := v.fs.Create(name)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// loadCorruptionMarkerFiles restores the corrupt flag of each replica that has a corruption marker
// file on vol. It deletes the markers of replicas that are no longer on vol.
func (s *Store) loadCorruptionMarkerFiles(vol *volume) error {
	markers, err := vol.fs.ReadDir(vol.corruptMarkerDir())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}

	for _, marker := range markers {
		digits, _, _ := strings.Cut(marker.Name, ".")
		number, err := strconv.ParseInt(digits, 10, 64)
		if err != nil {
			continue
		}
		id := dfs.BlockID(number)
		if _, err := s.findDeferredReplica(id); err != nil {
			continue // resumeLoad applies the marker
		}

		if r, err := s.lookupAndLockReplica(id); err == nil {
			if r.vol == vol {
				r.mu.Lock()
				r.corrupt = true
				r.refuted = r.refuted || strings.HasSuffix(marker.Name, wrongDataSuffix)
				r.mu.Unlock()
			}
			s.unlockReplica(r)
		}
		s.scheduleCorruptMarkerUpdate(vol, id)
	}
	return nil
}
