package blockstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"path"

	"redoubt/dfs"
	"redoubt/vfs"
)

// ImportVolume copies the replicas of a volume that is not in service to volumes of the same
// storage type, and returns their number. The source may belong to another DataNode of the cluster,
// and keeps its replicas. Those that the store already has are skipped, so an interrupted call can
// be repeated. If some cannot be copied, it copies the others and returns an error.
//
// Replicas that are older than the store's, or quarantined, are copied to the quarantine, and not
// counted; see decideFate. Nothing else may write to the store during the call.
func (s *Store) ImportVolume(ctx context.Context, config VolumeConfig) (copied int, err error) {
	config.MustExist = true
	source, err := Open(Config{FS: s.cfg.FS, Volumes: []VolumeConfig{config}, Cluster: s.cfg.Cluster})
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, source.Close()) }()

	var failures []error
	from := source.volumes()[0]
	for _, imported := range source.Replicas(from.storage) {
		if err := ctx.Err(); err != nil {
			return copied, err
		}

		own, _ := s.Lookup(imported.Block.ID) // a replica on a failed volume is no reason to skip it
		var err error
		switch {
		case isWorthImporting(imported, own):
			if err = s.importReplica(ctx, source, imported, own); err == nil {
				copied++
			}
		case imported.Block.GenStamp < own.Block.GenStamp:
			dir := inRBW
			if imported.State == dfs.ReplicaFinalized {
				dir = inFinalized
			}
			err = s.copyToQuarantine(imported.Block, from.fs, from.replicaPaths(imported.Block, dir))
		}
		if err != nil {
			failures = append(failures, fmt.Errorf("%v: %w", imported.Block, err))
		}
	}

	for _, b := range from.listQuarantinedBlocks() {
		if err := ctx.Err(); err != nil {
			return copied, err
		}
		if err := s.importQuarantinedBlock(b); err != nil {
			failures = append(failures, fmt.Errorf("quarantined %v: %w", b.id, err))
		}
	}

	if len(failures) > 0 {
		return copied, fmt.Errorf("blockstore: copied all but %d of the replicas of %s; first error: %w",
			len(failures), config.Label(), failures[0])
	}
	return copied, nil
}

// isWorthImporting reports whether imported should replace own. own is zero if there is none.
func isWorthImporting(imported, own Replica) bool {
	if imported.Block.GenStamp != own.Block.GenStamp {
		return imported.Block.GenStamp > own.Block.GenStamp
	}
	return own.Corrupt || imported.Block.Length > own.Block.Length
}

// importReplica durably copies a replica from source, in place of own.
func (s *Store) importReplica(ctx context.Context, source *Store, imported, own Replica) error {
	if imported.Corrupt { // its checksums may match, and the copy would pass for healthy
		return dfs.Errorf(dfs.Corrupt, "the replica is corrupt")
	}

	reader, err := source.OpenReader(ctx, ReadOptions{
		Block:  imported.Block,
		Length: imported.Block.Length,
		Verify: true,
	})
	if err != nil {
		return err
	}
	defer reader.Close()

	opts := CreateOptions{
		Block:     imported.Block,
		Temporary: true,
		Replace:   true,
		Expected:  imported.Block.Length,
		Type:      source.storageType(imported),
	}
	opts.Checksum, opts.BytesPerChecksum = reader.Checksum()
	opts.Shadow = imported.State == dfs.ReplicaFinalized && own.State == dfs.ReplicaFinalized
	writer, err := s.Create(opts)
	if err != nil {
		return err
	}
	defer writer.Close()

	if err := copyReplica(ctx, writer, reader, nil); err != nil {
		return err
	}
	if imported.State == dfs.ReplicaFinalized {
		_, err = writer.Finalize()
		return err
	}

	if _, err := writer.ToRBW(); err != nil {
		return err
	}

	// The copy proves no more about the block's length than the original.
	writer.r.mu.Lock()
	defer writer.r.mu.Unlock()
	if imported.State == dfs.ReplicaRWR {
		writer.r.markAwaitingRecoveryLocked()
	}
	writer.r.endFailsChecksum = imported.Cut
	return nil
}

// importQuarantinedBlock copies the replicas that another store has quarantined of a block.
func (s *Store) importQuarantinedBlock(block quarantinedBlock) error {
	for _, quarantined := range block.listReplicas() {
		files, longest, err := block.findLongestReplica(quarantined.GenStamp)
		if err != nil {
			return err
		}
		quarantined.Length = longest.written
		if err := s.copyToQuarantine(quarantined, block.vol.fs, files); err != nil {
			return err
		}
	}
	return nil
}

// copyToQuarantine durably copies the files of replica b, unless the quarantine has its bytes.
func (s *Store) copyToQuarantine(b dfs.Block, from vfs.FS, files replicaFiles) error {
	if b.Length == 0 {
		return nil
	}
	if r, err := s.openQuarantinedReader(ReadOptions{Block: b, Length: b.Length}); err == nil {
		return r.Close()
	}

	vol, err := s.chooseVolume(CreateOptions{Block: b, Expected: b.Length})
	if err != nil {
		return err
	}

	copyFile := func(source, target string) error {
		f, err := from.Open(source)
		if err != nil {
			return err
		}
		defer f.Close()

		temp := path.Join(vol.replicaDirPath(b.ID, inTmp), path.Base(target))
		err = vol.publish(temp, func(w io.Writer) error {
			_, err := io.Copy(w, io.NewSectionReader(f, 0, math.MaxInt64))
			return err
		})
		if err != nil {
			return err
		}
		return vol.quarantineFile(temp)
	}

	to := vol.replicaPaths(b, inTmp)
	if files.partialSum != "" {
		if err := copyFile(files.partialSum, to.partialSum); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return errors.Join(copyFile(files.data, to.data), copyFile(files.meta, to.meta), vol.syncQuarantine())
}

func (v *volume) replicaPaths(b dfs.Block, dir replicaDir) replicaFiles {
	return replicaFiles{
		data:       v.dataPath(b.ID, dir),
		meta:       v.metaPath(b.ID, b.GenStamp, dir),
		partialSum: v.partialChunkChecksumFilePath(b.ID),
	}
}
