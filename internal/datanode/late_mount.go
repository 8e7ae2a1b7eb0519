package datanode

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"redoubt/blockstore"
	"redoubt/blockstore/array"
	"redoubt/internal/wire/control"
	"redoubt/vfs"
)

// A DataNode that starts before its disks are mounted formats the empty mount points. The mount
// then hides those volumes. This file reports that, and brings their replicas back.

// ListChangedPaths returns the directories of the volumes and array disks that are out of service
// because their paths have come to lead elsewhere. volumes is the result of Volumes.
func (dn *DataNode) ListChangedPaths(volumes []blockstore.VolumeState) (dirs []string) {
	arrays := dn.listRAIDArrays()
	for _, volume := range volumes {
		i := slices.IndexFunc(arrays, func(a volumeArray) bool { return a.volume == volume.Dir })
		if i >= 0 {
			dirs = append(dirs, arrays[i].ListChangedPaths()...)
		} else if errors.Is(volume.Err, vfs.ErrPathChanged) {
			dirs = append(dirs, volume.Dir)
		}
	}
	return dirs
}

// lastHeartbeatTimeout limits how long a NameNode can delay stopForFailedVolumes.
const lastHeartbeatTimeout = 3 * time.Second

// stopForFailedVolumes stops the DataNode. It first tells the NameNodes of any changed paths,
// because a mere restart would leave replicas behind.
func (dn *DataNode) stopForFailedVolumes(cause error) {
	defer dn.stopWithError(cause)

	volumes := dn.Volumes()
	req := &control.HeartbeatRequest{
		UUID:         dn.ID().UUID,
		Process:      dn.state.fence.processID,
		Lifeline:     true,
		Storages:     storageReports(volumes),
		ChangedPaths: dn.ListChangedPaths(volumes),
	}
	if len(req.ChangedPaths) == 0 {
		return
	}

	ctx, cancel := context.WithTimeout(dn.ctx, lastHeartbeatTimeout)
	defer cancel()
	var calls sync.WaitGroup
	for _, s := range dn.sessions {
		calls.Go(func() { _, _ = s.nn.Heartbeat(ctx, req) }) // the log has the cause too
	}
	calls.Wait()
}

// importVolumes copies the replicas of Config.ImportVolumes and Config.ImportArrays to store.
func (dn *DataNode) importVolumes(store *blockstore.Store) error {
	var errs []error
	for _, v := range dn.cfg.ImportVolumes {
		errs = append(errs, dn.importVolume(store, v))
	}
	for _, a := range dn.cfg.ImportArrays {
		errs = append(errs, dn.importArray(store, a))
	}

	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("datanode: %w; fix the cause, "+
			"or remove the volume from redoubt.datanode.import.dir", err)
	}
	return nil
}

func (dn *DataNode) importVolume(store *blockstore.Store, volume blockstore.VolumeConfig) error {
	dn.cfg.Log.Info("importing a volume", "dir", volume.Label())
	copied, err := store.ImportVolume(dn.ctx, volume)
	if err == nil {
		dn.cfg.Log.Info("volume imported; remove it from redoubt.datanode.import.dir",
			"dir", volume.Label(), "replicas", copied)
	}
	return err
}

func (dn *DataNode) importArray(store *blockstore.Store, a ArrayConfig) error {
	cfg := a.toRAIDArrayConfig(&dn.cfg)
	cfg.MustExist = true
	arr, err := array.Open(cfg)
	if err != nil {
		return fmt.Errorf("%s: %w", a.Name(), err)
	}

	err = dn.importVolume(store, blockstore.VolumeConfig{
		FS:    arr,
		Dir:   "/",
		Type:  a.Type,
		Name:  a.Name(),
		NoWAL: true,
	})
	return errors.Join(err, arr.Close())
}
