package blockstore

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strconv"

	"redoubt/dfs"
	"redoubt/vfs"
)

// During a rolling upgrade, Invalidate moves older replicas to upgrade-trash/N/ instead of deleting
// them, where N identifies the upgrade. A replica is in a directory once its data file is: the meta
// file is copied there first, and the data file is then renamed.
const upgradeTrashDir = "upgrade-trash"

// upgradeTrash selects the replicas to keep.
type upgradeTrash struct {
	upgrade   dfs.TxID
	nextBlock dfs.BlockID
}

// KeepForRollback makes Invalidate keep the finalized replicas of the blocks below nextBlock, until
// EmptyUpgradeTrash is called for the upgrade. Zeros turn that off.
func (s *Store) KeepForRollback(upgrade dfs.TxID, nextBlock dfs.BlockID) {
	s.trash.Store(&upgradeTrash{upgrade, nextBlock})
}

// findUpgradeTrashLocked returns the upgrade's trash if a rollback may need r, and nil otherwise.
func (s *Store) findUpgradeTrashLocked(r *replica) *upgradeTrash {
	if t := s.trash.Load(); t != nil && r.dir == inFinalized && r.id.SequenceNumber() < t.nextBlock {
		return t
	}
	return nil
}

// moveToUpgradeTrashLocked keeps a replica's data if a rollback may need it. After an error,
// isIntact reports whether the replica is still usable where it was.
func (s *Store) moveToUpgradeTrashLocked(r *replica) (isIntact bool, err error) {
	trash := s.findUpgradeTrashLocked(r)
	if trash == nil {
		return false, nil
	}

	// Sync the data file first, because its bytes may be durable only in the write-ahead log.
	r.closeFilesLocked()
	data, err := r.vol.fs.OpenWrite(r.dataPath())
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist), err
	}
	if err := errors.Join(data.Sync(), data.Close()); err != nil {
		return false, err
	}

	dir := path.Join(r.vol.pool, upgradeTrashDir, fmt.Sprint(uint64(trash.upgrade)))
	err = r.vol.moveReplicaFiles(r.dataPath(), r.metaPath(), dir)
	if err == nil {
		return false, nil
	}

	_, statErr := r.vol.fs.Stat(r.dataPath())
	return !errors.Is(errors.Join(err, statErr), fs.ErrNotExist), err
}

// moveReplicaFiles durably moves a data file to dir, along with a copy of its meta file.
func (v *volume) moveReplicaFiles(dataFile, metaFile, dir string) error {
	meta, err := vfs.ReadFile(v.fs, metaFile, 1<<40)
	if err == nil {
		err = v.fs.MkdirAll(dir)
	}
	if err == nil {
		err = v.publish(path.Join(dir, path.Base(metaFile)), func(w io.Writer) error {
			_, err := w.Write(meta)
			return err
		})
	}

	if err == nil {
		err = v.fs.Rename(dataFile, path.Join(dir, path.Base(dataFile)))
	}
	if err == nil {
		err = v.fs.SyncDir(dir)
	}
	return err
}

// EmptyUpgradeTrash restores the replicas that were kept for the upgrades up to rolledBack, and
// deletes those of the other upgrades up to finalized. It returns the restored replicas, which the
// NameNode must be told of. After an error, it can be called again.
func (s *Store) EmptyUpgradeTrash(finalized, rolledBack dfs.TxID) (restored []Replica, err error) {
	for _, vol := range s.volumes() {
		if vol.failureCause() != nil {
			continue
		}

		root := path.Join(vol.pool, upgradeTrashDir)
		entries, listErr := vol.fs.ReadDir(root)
		if !errors.Is(listErr, fs.ErrNotExist) {
			err = errors.Join(err, listErr)
		}

		for _, e := range entries {
			upgrade, parseErr := strconv.ParseUint(e.Name, 10, 64)
			if parseErr == nil && dfs.TxID(upgrade) <= max(finalized, rolledBack) {
				restore := dfs.TxID(upgrade) <= rolledBack
				err = errors.Join(err, s.emptyTrashDir(vol, path.Join(root, e.Name), restore, &restored))
			}
		}
	}
	return restored, err
}

func (s *Store) emptyTrashDir(vol *volume, dir string, restore bool, restored *[]Replica) error {
	entries, err := vol.fs.ReadDir(dir)
	if err == nil && restore {
		err = s.restoreTrashedReplicas(vol, dir, entries, restored)
	}
	if err != nil {
		return err
	}

	for _, e := range entries {
		if err := vol.fs.Remove(path.Join(dir, e.Name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return vol.fs.Remove(dir)
}

func (s *Store) restoreTrashedReplicas(
	vol *volume, dir string, entries []vfs.Entry, restored *[]Replica,
) error {
	s.reconfigMu.Lock()
	defer s.reconfigMu.Unlock()

	// A volume that is loading takes no new replicas.
	if s.closed.Load() || !vol.lifecycle.CompareAndSwap(volumeInService, volumeLoading) {
		return fmt.Errorf("blockstore: %s is not in service", vol.name)
	}
	defer vol.lifecycle.Store(volumeInService)

	blocks := map[dfs.BlockID]*blockFiles{}
	for _, e := range entries {
		indexFileByBlockID(blocks, e, inFinalized)
	}

	for _, id := range slices.Sorted(maps.Keys(blocks)) {
		if _, exists := s.findReplica(id); exists {
			continue
		}

		files, err := vol.moveFromUpgradeTrash(dir, blocks[id])
		if err != nil {
			return err
		}
		if err := s.recoverReplicaFromFiles(vol, files); err != nil {
			return err
		}
		if r, ok := s.findReplica(id); ok {
			*restored = append(*restored, r)
		}
	}
	return nil
}

// moveFromUpgradeTrash durably moves a block's files from dir to finalized/, and returns the files
// that the block then has.
func (v *volume) moveFromUpgradeTrash(dir string, files *blockFiles) (*blockFiles, error) {
	if err := v.finishDeletions(files.id); err != nil {
		return nil, err
	}

	to := v.replicaDirPath(files.id, inFinalized)
	newest := files.indexOfNewestMetaFile()
	if newest < 0 || files.data[inFinalized] < 0 {
		// An earlier call may have moved the files and then failed.
		if err := v.syncExistingDirs(map[string]bool{to: true}); err != nil {
			return nil, err
		}
		return v.findBlockFiles(files.id)
	}

	files.metas = files.metas[newest : newest+1]
	dataPath := path.Join(dir, files.id.String())
	metaPath := path.Join(dir, metaFileName(files.id, files.metas[0].genStamp))
	return files, v.moveReplicaFiles(dataPath, metaPath, to)
}
