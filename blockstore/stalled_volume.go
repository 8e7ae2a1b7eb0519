package blockstore

import (
	"cmp"
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/vfs"
)

// A volume that blocks its I/O keeps its replicas and writers, since most stalls end by themselves.
// It only becomes the last choice for new replicas, and VolumeState.Blocked reports it.
//
// After its StallTimeout, it fails like any other, but can return without an operator. For its
// files, that is like a crash of the process: the blocked operations may still complete, and no
// later one starts. Once they have all returned, AddVolume loads the directory as a new volume.
//
// Reads and writes of replicas run on their callers' goroutines, which stay blocked. Work that
// other volumes or the NameNode depend on uses runUnlessStalled or awaitReplica.

// shortStallTimeout replaces a longer StallTimeout while a volume keeps the others out of service.
// It leaves a RAID-5 array the time to bypass one of its disks first.
const shortStallTimeout = vfs.DefaultStallTimeout + vfs.DefaultStallTimeout/4

// watchForStalls routes a new volume's I/O through a stall detector.
func (s *Store) watchForStalls(vol *volume) {
	vol.stalls = vfs.NewStallDetector(vfs.StallOptions{
		Timeout:   min(vol.config.StallTimeout, vfs.DefaultStallTimeout),
		CanBypass: func() bool { return s.shouldFailStalledVolume(vol) },
		OnStall:   func(err error) { s.failVolume(vol, err) },
		OnRecover: s.cfg.OnStallEnded,
		Timer:     vol.config.stallTimer,
	})
	vol.stalls.SetInterruptible(true) // until finishLoading, so that the other volumes can start
	vol.fs = vol.stalls.Watch(vol.fs)
}

// shouldFailStalledVolume reports whether the store has waited long enough for a blocked volume.
// Open waits indefinitely for one without which it would fail.
func (s *Store) shouldFailStalledVolume(vol *volume) bool {
	var unusable []error
	hasSubstitute := false
	for _, other := range s.configuredVolumes() {
		if other.failureCause() != nil || other.stalls.IsSuspect() {
			unusable = append(unusable, vfs.ErrStalled)
		} else {
			hasSubstitute = true
		}
	}

	if !s.opened.Load() &&
		CheckFailedVolumes(unusable, len(s.volumes()), s.cfg.FailedVolumesTolerated) != nil {
		return false
	}

	timeout := vol.config.StallTimeout
	isLoading := vol.stalls.IsInterruptible()
	if hasSubstitute && (isLoading || s.stallWaiters.Load() > 0) {
		timeout = min(timeout, shortStallTimeout)
	}
	return vol.stalls.BlockedFor() >= timeout
}

// ShortenStallTimeouts makes a blocked volume fail within half a minute if another one works, until
// restore is called. It is for a caller that serves no volume while it waits for the blocked one.
func (s *Store) ShortenStallTimeouts() (restore func()) {
	s.stallWaiters.Add(1)
	return func() { s.stallWaiters.Add(-1) }
}

// BlockedFor returns how long the volume with a block's replica has made no progress. It returns 0
// if the volume works, or if there is no replica.
func (s *Store) BlockedFor(id dfs.BlockID) time.Duration { return s.findStallDetector(id).BlockedFor() }

// findStallDetector returns the detector of the volume with a block's replica, or nil.
func (s *Store) findStallDetector(id dfs.BlockID) *vfs.StallDetector {
	sh := s.shardForBlock(id)
	sh.mu.RLock()
	defer sh.mu.RUnlock()
	if e, ok := sh.final[id]; ok {
		return s.volumes()[e.vol].stalls
	}
	if r := sh.active[id]; r != nil {
		return r.vol.stalls
	}
	return nil
}

// isUnresponsive reports whether background work should skip v, so as not to hold up the work on
// other volumes.
func (v *volume) isUnresponsive() bool { return v.stalls.BlockedFor() >= vfs.DefaultStallTimeout }

// finishLoading ends the part of a volume's life in which a stall interrupts every operation.
func (s *Store) finishLoading(vol *volume) {
	vol.stalls.SetInterruptible(false)
	if err := vol.stalls.Err(); err != nil {
		s.failVolume(vol, err)
		s.dropVolumeReplicas(vol, err) // some may have been loaded since the failure
	}
}

func (v *volume) hasStalled() bool { return v.stalls.Err() != nil }

// runUnlessStalled returns the result of f, or an error as soon as the volume has stalled.
func (v *volume) runUnlessStalled(f func() error) error {
	_, err := vfs.Await(v.stalls, func() (struct{}, error) { return struct{}{}, f() })
	return err
}

// awaitReplica returns the result of f, which locks a block's replica, or an error as soon as the
// replica's volume has stalled. It never reports the replica of a failed volume as not found, which
// would tell block recovery that its bytes were never written.
func (s *Store) awaitReplica(id dfs.BlockID, f func() (Replica, error)) (Replica, error) {
	stalls := s.findStallDetector(id)
	before := s.checkAbsenceIsKnown(id) // the volume may return while f runs
	r, err := vfs.Await(stalls, f)
	if dfs.Is(err, dfs.ReplicaNotFound) {
		err = cmp.Or(s.checkAbsenceIsKnown(id), before, err)
	}
	return r, err
}

func (v *volume) addDroppedBlock(id dfs.BlockID) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.droppedBlocks == nil {
		v.droppedBlocks = map[dfs.BlockID]struct{}{}
	}
	v.droppedBlocks[id] = struct{}{}
}

// isBlocked reports whether a late operation can still change the named volume's directory.
func (s *Store) isBlocked(name string) bool {
	return slices.ContainsFunc(s.volumes(), func(v *volume) bool {
		return v.name == name && v.stalls.IsBlocked()
	})
}

// ResponsiveStalledVolumes returns the volumes that have stalled and now respond again. AddVolume
// returns them to service.
func (s *Store) ResponsiveStalledVolumes() (list []VolumeConfig) {
	for _, vol := range s.configuredVolumes() {
		if vol.hasStalled() && !s.isBlocked(vol.name) {
			config := vol.config
			// The disk may have been unmounted meanwhile.
			config.MustExist = config.MustExist || vol.storage != ""
			list = append(list, config)
		}
	}
	return list
}
