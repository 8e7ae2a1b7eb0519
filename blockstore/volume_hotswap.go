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
func (s *Store) AddVolume(c VolumeConfig) error {
	s.reconfigMu.Lock()
	defer s.reconfigMu.Unlock()
	if s.closed.Load() {
		return dfs.Errorf(dfs.Unavailable, "blockstore: closed")
	}
	all := s.volumes()
	if len(all) >= maxVolumes {
		return fmt.Errorf("blockstore: more than %d volumes were added since startup", maxVolumes)
	}
	if s.isBlocked(c.Label()) {
		return fmt.Errorf("blockstore: %s: %w, and has not responded since", c.Label(), vfs.ErrStalled)
	}
	old := s.findVolume(c.Label())
	if old != nil {
		cause := old.checkHealth()
		if cause == nil {
			return dfs.Errorf(dfs.AlreadyExists, "%s is in service", c.Label())
		}
		if err := s.closeVolume(old, cause, false); err != nil {
			return err
		}
	}
	v := s.newVolume(len(all), c)
	v.lifecycle.Store(volumeLoading)
	err := s.openAddedVolume(v)
	if err == nil {
		longer := append(slices.Clone(all), v)
		s.vols.Store(&longer)
		err = s.loadVolume(v)
	}
	if err != nil {
		err = v.addRemedy(err)
		return errors.Join(err, s.removeVolume(v, errVolumeRemoved))
	}
	s.restoreStoppedReplicas(v)
	s.syncQuarantinedDuplicates(v)
	v.lifecycle.Store(volumeInService)
	if old != nil {
		old.markRemoved()
	}
	return nil
}

// findVolume returns the named volume, even if failed, or nil if it is unknown or removed.
func (s *Store) findVolume(name string) *volume {
	vols := s.configuredVolumes()
	if i := slices.IndexFunc(vols, func(v *volume) bool { return v.name == name }); i >= 0 {
		return vols[i]
	}
	return nil
}

// IsVolumeHealthy reports whether the named volume is in service and currently writable. It does
// not mark the volume as failed.
func (s *Store) IsVolumeHealthy(name string) bool {
	v := s.findVolume(name)
	return v != nil && v.checkHealth() == nil
}

// CheckVolume probes the named volume, and fails it if the probe ends in an I/O error, or if its
// directory is no longer at its path. The repair then needs an unmount, which the volume's open
// files would prevent.
func (s *Store) CheckVolume(name string) {
	v := s.findVolume(name)
	if v == nil {
		return
	}
	err := v.checkHealth()
	if errors.Is(err, syscall.EIO) || errors.Is(err, vfs.ErrPathChanged) || errors.Is(err, fs.ErrNotExist) {
		s.failVolume(v, err)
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
func (s *Store) openAddedVolume(v *volume) error {
	uuid, err := v.open(s.cfg.Cluster)
	if err != nil {
		return err
	}
	for _, other := range s.configuredVolumes() {
		if v.isFormatted() && other.storage == v.storage && other.name != v.name {
			return volumeIdentityErrorf("%s and %s have the same storage id %s: one is a copy of the other", other.name, v.name, v.storage)
		}
	}
	if v.isFormatted() && uuid != s.uuid {
		return volumeIdentityErrorf("%s belongs to DataNode %s, this is %s", v.name, uuid, s.uuid)
	}
	if err := v.format(s.cfg.Cluster, s.uuid); err != nil {
		return err
	}
	if err := v.prepareDirectories(); err != nil {
		return err
	}
	return v.checkHealth()
}

// RemoveVolume takes a volume out of service and unlocks its directory. Its replicas
// are dropped from the store but stay on disk. The last volume cannot be removed.
func (s *Store) RemoveVolume(name string) error {
	s.reconfigMu.Lock()
	defer s.reconfigMu.Unlock()
	vols := s.configuredVolumes()
	i := slices.IndexFunc(vols, func(v *volume) bool { return v.name == name })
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
func (s *Store) removeVolume(v *volume, cause error) error {
	return s.closeVolume(v, cause, true)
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
func (s *Store) closeVolume(v *volume, cause error, unlist bool) error {
	walClosed := make(chan struct{})
	go func() {
		defer close(walClosed)
		_ = v.closeWAL() // after a failure, the log is replayed when the volume is added again
	}()
	stalled := false
	select {
	case <-walClosed:
	case <-time.After(removalCheckpointTimeout):
		stalled = true
	}
	if unlist {
		v.markRemoved()
	}
	v.mu.Lock()
	if v.err == nil {
		v.err = cause
	}
	v.mu.Unlock()
	s.dropVolumeReplicas(v, cause)
	if stalled { // the directory stays locked while the checkpoint can still change it
		go func() {
			<-walClosed
			_ = v.unlock() // the caller has returned, and the lock ends with the process
		}()
		return nil
	}
	return v.unlock()
}
