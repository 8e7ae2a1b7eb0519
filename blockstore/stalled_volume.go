package blockstore

import (
	"cmp"
	"slices"

	"redoubt/dfs"
	"redoubt/vfs"
)

// A volume that stalls fails like any other, but can return without an operator. For its files,
// the stall is like a crash of the process: the blocked operations may still complete, and no later
// one starts. Once they have all returned, AddVolume loads the directory as a new volume.
//
// Reads and writes of replicas run on their callers' goroutines, which stay blocked. Work that
// other volumes or the NameNode depend on uses runUnlessStalled or awaitReplica.

// watchForStalls routes a new volume's I/O through a stall detector.
func (s *Store) watchForStalls(v *volume) {
	v.stalls = vfs.NewStallDetector(vfs.StallOptions{
		Timeout:   v.config.StallTimeout,
		CanBypass: s.canBypassStalledVolumes,
		OnStall:   func(err error) { s.failVolume(v, err) },
		OnRecover: s.cfg.OnStallEnded,
	})
	v.stalls.SetInterruptible(true) // until finishLoading, so that the other volumes can start
	v.fs = v.stalls.Watch(v.fs)
}

// canBypassStalledVolumes reports whether the store can do without the volumes that are blocked. An
// open store always can. Open waits for them instead if it would have to fail.
func (s *Store) canBypassStalledVolumes() bool {
	if s.opened.Load() {
		return true
	}
	var errs []error
	for _, v := range s.volumes() {
		if v.failureCause() != nil || v.stalls.IsSuspect() {
			errs = append(errs, vfs.ErrStalled)
		}
	}
	return CheckFailedVolumes(errs, len(s.volumes()), s.cfg.FailedVolumesTolerated) == nil
}

// finishLoading ends the part of a volume's life in which a stall interrupts every operation.
func (s *Store) finishLoading(v *volume) {
	v.stalls.SetInterruptible(false)
	if err := v.stalls.Err(); err != nil {
		s.failVolume(v, err)
		s.dropVolumeReplicas(v, err) // some may have been loaded since the failure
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
	var stalls *vfs.StallDetector
	sh := s.shardForBlock(id)
	sh.mu.RLock()
	if e, ok := sh.final[id]; ok {
		stalls = s.volumes()[e.vol].stalls
	} else if r := sh.active[id]; r != nil {
		stalls = r.vol.stalls
	}
	sh.mu.RUnlock()
	before := s.CheckNotOnFailedVolume(id) // the volume may return while f runs
	r, err := vfs.Await(stalls, f)
	if dfs.Is(err, dfs.ReplicaNotFound) {
		err = cmp.Or(before, s.CheckNotOnFailedVolume(id), err)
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

// CheckNotOnFailedVolume returns an error if the block had a replica on a volume that has since
// failed or stalled. That replica may still be intact.
func (s *Store) CheckNotOnFailedVolume(id dfs.BlockID) error {
	for _, v := range s.volumes() {
		v.mu.Lock()
		_, found := v.droppedBlocks[id]
		err := v.err
		v.mu.Unlock()
		if found && v.lifecycle.Load() != volumeRemoved {
			return &dfs.Error{Kind: dfs.Other, Op: "access " + id.String(), Path: v.name, Err: err}
		}
	}
	return nil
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
	for _, v := range s.configuredVolumes() {
		if v.hasStalled() && !s.isBlocked(v.name) {
			list = append(list, v.config)
		}
	}
	return list
}
