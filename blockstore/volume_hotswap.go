package blockstore

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"syscall"
	"time"

	"redoubt/dfs"
	"redoubt/vfs"
)

// errVolumeRemoved is the failure cause of a volume removed by RemoveVolume.
var errVolumeRemoved = errors.New("the volume was taken out of service")

// AddVolume adds a volume and its replicas to the running store. As at startup, an empty volume is
// formatted, and one that belongs to another cluster or DataNode is rejected. A failed volume can
// be added again.
//
// While the volume is being scanned, its replicas become readable but no new replicas are placed on
// it.
func (s *Store) AddVolume(config VolumeConfig) error {
	s.reconfigMu.Lock()
	defer s.reconfigMu.Unlock()

	if s.closed.Load() {
		return dfs.Errorf(dfs.Unavailable, "blockstore: closed")
	}
	all := s.volumes()
	if len(all) >= maxVolumes {
		return fmt.Errorf("blockstore: more than %d volumes were added since startup", maxVolumes)
	}
	if s.isBlocked(config.Label()) {
		return fmt.Errorf("blockstore: %s: %w, and has not responded since", config.Label(), vfs.ErrStalled)
	}

	// Only a failed volume can be added again. It stays listed until its successor is loaded.
	old := s.findVolume(config.Label())
	if old != nil {
		cause := old.checkHealth()
		if cause == nil {
			return dfs.Errorf(dfs.AlreadyExists, "%s is in service", config.Label())
		}
		if err := s.closeVolume(old, cause, false); err != nil {
			return err
		}
	}

	vol := s.newVolume(len(all), config)
	vol.lifecycle.Store(volumeLoading)
	err := s.openAddedVolume(vol)
	if err == nil {
		longer := append(slices.Clone(all), vol)
		s.vols.Store(&longer)
		err = s.loadVolume(vol)
	}
	if err != nil {
		err = vol.addRemedy(err)
		return errors.Join(err, s.removeVolume(vol, errVolumeRemoved))
	}

	s.restoreStoppedReplicas(vol)
	s.syncQuarantinedDuplicates(vol)
	vol.lifecycle.Store(volumeInService)
	if old != nil {
		old.markRemoved()
	}
	return nil
}

// findVolume returns the named volume, even if failed, or nil if it is unknown or removed.
func (s *Store) findVolume(name string) *volume {
	vols := s.configuredVolumes()
	if i := slices.IndexFunc(vols, func(vol *volume) bool { return vol.name == name }); i >= 0 {
		return vols[i]
	}
	return nil
}

// IsVolumeHealthy reports whether the named volume is in service and currently writable. It does
// not mark the volume as failed.
func (s *Store) IsVolumeHealthy(name string) bool {
	vol := s.findVolume(name)
	return vol != nil && vol.checkHealth() == nil
}

// CheckVolume probes the named volume, and fails it if the probe ends in an I/O error, or if its
// directory is no longer at its path. The repair then needs an unmount, which the volume's open
// files would prevent.
func (s *Store) CheckVolume(name string) {
	vol := s.findVolume(name)
	if vol == nil {
		return
	}

	err := vol.checkHealth()
	if errors.Is(err, syscall.EIO) || errors.Is(err, vfs.ErrPathChanged) || errors.Is(err, fs.ErrNotExist) {
		s.failVolume(vol, err)
	}
}

// checkHealth returns an error if the volume has failed or fails a disk probe now.
func (v *volume) checkHealth() error {
	if err := v.failureCause(); err != nil {
		return err
	}
	return v.probeDiskHealth(v.rbwDirPath())
}

// openAddedVolume opens a volume that is added at run time. It checks the volume's identity, and
// formats the volume if it is empty.
func (s *Store) openAddedVolume(vol *volume) error {
	uuid, err := vol.open(s.cfg.Cluster)
	if err != nil {
		return err
	}

	for _, other := range s.configuredVolumes() {
		if vol.isFormatted() && other.storage == vol.storage && other.name != vol.name {
			return volumeIdentityErrorf("%s and %s have the same storage id %s: one is a copy of the other",
				other.name, vol.name, vol.storage)
		}
	}
	if vol.isFormatted() && uuid != s.uuid {
		return volumeIdentityErrorf("%s belongs to DataNode %s, this is %s", vol.name, uuid, s.uuid)
	}

	if err := vol.format(s.cfg.Cluster, s.uuid); err != nil {
		return err
	}
	if err := vol.prepareDirectories(); err != nil {
		return err
	}
	return vol.checkHealth()
}

// RemoveVolume takes a volume out of service and unlocks its directory. Its replicas
// are dropped from the store but stay on disk. The last volume cannot be removed.
func (s *Store) RemoveVolume(name string) error {
	s.reconfigMu.Lock()
	defer s.reconfigMu.Unlock()

	vols := s.configuredVolumes()
	i := slices.IndexFunc(vols, func(vol *volume) bool { return vol.name == name })
	if i < 0 || s.closed.Load() {
		return dfs.Errorf(dfs.NotFound, "%s is not in service", name)
	}
	if len(vols) == 1 {
		return dfs.Errorf(dfs.IllegalState, "%s is the last volume", name)
	}
	return s.removeVolume(vols[i], errVolumeRemoved)
}

// removalCheckpointTimeout limits how long a stalled disk can delay its own removal.
const removalCheckpointTimeout = 30 * time.Second

// removeVolume takes a healthy or failed volume out of service. The caller must hold s.reconfigMu.
func (s *Store) removeVolume(vol *volume, cause error) error {
	return s.closeVolume(vol, cause, true)
}

// markRemoved ends the listing of a closed volume.
func (v *volume) markRemoved() {
	v.lifecycle.Store(volumeRemoved)
	v.mu.Lock()
	defer v.mu.Unlock()
	v.droppedBlocks = nil
}

// closeVolume drops a volume's replicas and unlocks its directory. Unless unlist is set, the volume
// remains listed as failed. The caller must hold s.reconfigMu.
func (s *Store) closeVolume(vol *volume, cause error, unlist bool) error {
	walClosed := make(chan struct{})
	go func() {
		defer close(walClosed)
		_ = vol.closeWAL() // after a failure, the log is replayed when the volume is added again
	}()

	stalled := false
	select {
	case <-walClosed:
	case <-time.After(removalCheckpointTimeout):
		stalled = true
	}

	if unlist {
		vol.markRemoved()
	}
	vol.mu.Lock()
	if vol.err == nil {
		vol.err = cause
	}
	vol.mu.Unlock()
	s.dropVolumeReplicas(vol, cause)

	if stalled { // the directory stays locked while the checkpoint can still change it
		go func() {
			<-walClosed
			_ = vol.unlock() // the caller has returned, and the lock ends with the process
		}()
		return nil
	}
	return vol.unlock()
}
