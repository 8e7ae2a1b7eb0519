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

// ImportVolume copies the replicas of a volume that is not in service to volumes of the same storage
// type, and returns their number. The source may belong to another DataNode of the cluster, and
// keeps its replicas. Those that the store already has are skipped, so an interrupted call can be
// repeated. If some cannot be copied, it copies the others and returns an error.
//
// Replicas that are older than the store's, or quarantined, are copied to the quarantine, and not
// counted; see decideFate. Nothing else may write to the store during the call.
func (s *Store) ImportVolume(ctx context.Context, c VolumeConfig) (copied int, err error) {
	c.MustExist = true
	source, err := Open(Config{FS: s.cfg.FS, Volumes: []VolumeConfig{c}, Cluster: s.cfg.Cluster})
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, source.Close()) }()
	var failures []error
	from := source.volumes()[0]
	for _, x := range source.Replicas(from.storage) {
		if err := ctx.Err(); err != nil {
			return copied, err
		}
		own, _ := s.Lookup(x.Block.ID) // a replica on a failed volume is no reason to skip it
		var err error
		switch {
		case isWorthImporting(x, own):
			if err = s.importReplica(ctx, source, x, own); err == nil {
				copied++
			}
		case x.Block.GenStamp < own.Block.GenStamp:
			dir := inRBW
			if x.State == dfs.ReplicaFinalized {
				dir = inFinalized
			}
			err = s.copyToQuarantine(x.Block, from.fs, from.replicaPaths(x.Block, dir))
		}
		if err != nil {
			failures = append(failures, fmt.Errorf("%v: %w", x.Block, err))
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
			len(failures), c.Label(), failures[0])
	}
	return copied, nil
}

// isWorthImporting reports whether x should replace own. own is zero if there is none.
func isWorthImporting(x, own Replica) bool {
	if x.Block.GenStamp != own.Block.GenStamp {
		return x.Block.GenStamp > own.Block.GenStamp
	}
	return own.Corrupt || x.Block.Length > own.Block.Length
}

// importReplica durably copies source's replica x, in place of own.
func (s *Store) importReplica(ctx context.Context, source *Store, x, own Replica) error {
	if x.Corrupt { // its checksums may match, and the copy would pass for healthy
		return dfs.Errorf(dfs.Corrupt, "the replica is corrupt")
	}
	r, err := source.OpenReader(ctx, ReadOptions{Block: x.Block, Length: x.Block.Length, Verify: true})
	if err != nil {
		return err
	}
	defer r.Close()
	o := CreateOptions{Block: x.Block, Temporary: true, Replace: true, Expected: x.Block.Length}
	o.Type = source.storageType(x)
	o.Checksum, o.BytesPerChecksum = r.Checksum()
	o.Shadow = x.State == dfs.ReplicaFinalized && own.State == dfs.ReplicaFinalized
	w, err := s.Create(o)
	if err != nil {
		return err
	}
	defer w.Close()
	if err := copyReplica(ctx, w, r, nil); err != nil {
		return err
	}
	if x.State == dfs.ReplicaFinalized {
		_, err = w.Finalize()
		return err
	}
	if _, err := w.ToRBW(); err != nil {
		return err
	}
	// The copy proves no more about the block's length than the original.
	w.r.mu.Lock()
	defer w.r.mu.Unlock()
	if x.State == dfs.ReplicaRWR {
		w.r.markAwaitingRecoveryLocked()
	}
	w.r.endFailsChecksum = x.Cut
	return nil
}

// importQuarantinedBlock copies the replicas that another store has quarantined of a block.
func (s *Store) importQuarantinedBlock(b quarantinedBlock) error {
	for _, x := range b.listReplicas() {
		files, r, err := b.findLongestReplica(x.GenStamp)
		if err != nil {
			return err
		}
		x.Length = r.written
		if err := s.copyToQuarantine(x, b.vol.fs, files); err != nil {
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
	v, err := s.chooseVolume(CreateOptions{Block: b, Expected: b.Length})
	if err != nil {
		return err
	}
	copyFile := func(source, target string) error {
		f, err := from.Open(source)
		if err != nil {
			return err
		}
		defer f.Close()
		temp := path.Join(v.replicaDirPath(b.ID, inTmp), path.Base(target))
		err = v.publish(temp, func(w io.Writer) error {
			_, err := io.Copy(w, io.NewSectionReader(f, 0, math.MaxInt64))
			return err
		})
		if err != nil {
			return err
		}
		return v.quarantineFile(temp)
	}
	to := v.replicaPaths(b, inTmp)
	if files.tail != "" {
		if err := copyFile(files.tail, to.tail); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return errors.Join(copyFile(files.data, to.data), copyFile(files.meta, to.meta), v.syncQuarantine())
}

func (v *volume) replicaPaths(b dfs.Block, dir replicaDir) replicaFiles {
	return replicaFiles{
		v.dataPath(b.ID, dir), v.metaPath(b.ID, b.GenStamp, dir), v.partialChunkChecksumFilePath(b.ID),
	}
}
