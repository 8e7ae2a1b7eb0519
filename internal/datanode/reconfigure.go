package datanode

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"
	"time"

	"redoubt/blockstore"
	"redoubt/dfs"
)

// This file has the settings that administrators can change while the DataNode runs.

// SetMaxBalancerMoves changes the limit on concurrent balancer moves at run time.
func (dn *DataNode) SetMaxBalancerMoves(n int) { dn.moves.maxMoves.Store(int64(n)) }

// SetTransferBandwidth changes the bandwidth limit for re-replication at run time.
func (dn *DataNode) SetTransferBandwidth(bytesPerSecond int64) {
	dn.transferThrottle.Set(bytesPerSecond)
}

// SetBlockReportPartSize changes how many replicas each RPC of a full block report carries.
func (dn *DataNode) SetBlockReportPartSize(n int) { dn.reportPartSize.Store(int64(n)) }

// SetReportInterval changes the full block report interval at run time. With 0, the NameNode's
// interval applies from the next registration.
func (dn *DataNode) SetReportInterval(interval time.Duration) {
	dn.reportInterval.Store(int64(interval))
	for _, s := range dn.sessions {
		s.mu.Lock()
		if interval > 0 {
			s.reportInterval = interval
		}
		s.mu.Unlock()
		s.requestFullReport() // start the new interval with a full block report
	}
}

// nonRAIDVolumes returns the configured volumes that are not RAID-5 arrays.
func (dn *DataNode) nonRAIDVolumes() []blockstore.VolumeConfig {
	dn.state.mu.Lock()
	defer dn.state.mu.Unlock()
	return dn.state.volumes
}

// SetVolumes changes the data directories to want; RAID-5 arrays are not affected. It first adds
// new and previously failed directories, with their replicas. If that succeeds, it removes the
// directories that are not in want. Their replicas stay on disk and are re-replicated by the
// cluster.
func (dn *DataNode) SetVolumes(want []blockstore.VolumeConfig) error {
	select {
	case <-dn.state.opened:
	default:
		return errors.New("the volumes are not open yet")
	}
	if len(want)+len(dn.cfg.Arrays) == 0 {
		return errors.New("no volume would be left")
	}

	dn.state.volumeChangeMu.Lock()
	defer dn.state.volumeChangeMu.Unlock()
	dn.incarnation.Store(0) // until reportVolumeChange, replicas may vanish at any moment
	before := dn.nonRAIDVolumes()
	hasSameDir := func(a blockstore.VolumeConfig) func(blockstore.VolumeConfig) bool {
		return func(b blockstore.VolumeConfig) bool { return path.Clean(a.Dir) == path.Clean(b.Dir) }
	}

	// Add the new volumes, and retry the failed ones.
	current := slices.Clone(before)
	var errs []error
	for _, volume := range want {
		i := slices.IndexFunc(current, hasSameDir(volume))
		if i >= 0 && cmp.Or(current[i].Type, dfs.StorageDisk) != cmp.Or(volume.Type, dfs.StorageDisk) {
			errs = append(errs,
				fmt.Errorf("%s: its storage type can't change while it is in service", volume.Dir))
			continue
		}
		if i >= 0 && dn.state.store.IsVolumeHealthy(current[i].Label()) {
			continue
		}

		volume.StallTimeout = dn.cfg.Timeouts.Disk
		if err := dn.addVolume(volume); err != nil {
			errs = append(errs, fmt.Errorf("FAILED TO ADD: %s: %w", volume.Dir, err))
		} else if i < 0 {
			current = append(current, volume)
		}
	}

	// Remove the unwanted volumes, but stop at the first error of either step.
	for i := len(current) - 1; i >= 0 && len(errs) == 0; i-- {
		if slices.ContainsFunc(want, hasSameDir(current[i])) {
			continue
		}
		dn.rememberOpenReplicas(current[i].Dir)
		if err := dn.state.store.RemoveVolume(current[i].Label()); err != nil {
			errs = append(errs, fmt.Errorf("FAILED TO REMOVE: %s: %w", current[i].Dir, err))
			continue
		}
		dn.cfg.Log.Info("volume removed", "dir", current[i].Dir)
		current = slices.Delete(current, i, i+1)
	}

	dn.state.mu.Lock()
	dn.state.volumes = current
	dn.state.mu.Unlock()
	dn.reportVolumeChange()
	return errors.Join(errs...)
}

// reportVolumeChange reports added volumes to the NameNodes in a full block report, and removed
// ones in a heartbeat.
func (dn *DataNode) reportVolumeChange() {
	dn.renewIncarnation()
	dn.follower.noteVolumeChange()
	for _, s := range dn.sessions {
		s.requestFullReport()
		signalWithoutBlocking(s.heartbeatNow)
	}
}

// FailedVolumeDirs returns the directories of the unusable volumes. SetVolumes retries them.
func (dn *DataNode) FailedVolumeDirs() (dirs []string) {
	select {
	case <-dn.state.opened:
	default:
		return nil
	}

	for _, v := range dn.nonRAIDVolumes() {
		if !dn.state.store.IsVolumeHealthy(v.Label()) {
			dirs = append(dirs, path.Clean(v.Dir))
		}
	}
	return dirs
}

// addVolume adds a volume and saves the newest NameNode epoch on it, so that older NameNodes stay
// fenced even if all other volumes fail.
func (dn *DataNode) addVolume(volume blockstore.VolumeConfig) error {
	for _, arr := range dn.listRAIDArrays() {
		for _, member := range arr.Status().Members {
			if path.Clean(member.Dir) == path.Clean(volume.Dir) {
				return errors.New("it is a disk of an array")
			}
		}
	}

	if err := dn.state.store.AddVolume(volume); err != nil {
		return err
	}
	dn.upgrade.recheckTrash()

	fencing := &dn.state.fence
	fencing.saveSlot <- struct{}{}
	defer func() { <-fencing.saveSlot }()
	if err := dn.state.store.SetWatermark(fencing.latestEpochAndTxID()); err != nil {
		return err
	}
	dn.cfg.Log.Info("volume added", "dir", volume.Label())
	return nil
}
