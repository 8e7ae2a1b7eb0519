package blockstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"

	"redoubt/dfs"
)

// ImportVolume copies the replicas of a volume that is not in service to volumes of the same storage
// type, and returns their number. The source may belong to another DataNode of the cluster, and
// keeps its replicas. Those that the store already has are skipped, so an interrupted call can be
// repeated. If some cannot be copied, it copies the others and returns an error.
func (s *Store) ImportVolume(ctx context.Context, c VolumeConfig) (copied int, err error) {
	_, err = cmp.Or(c.FS, s.cfg.FS).Stat(path.Join(c.Dir, "current", versionFile))
	if err != nil { // Open would format it
		return 0, fmt.Errorf("blockstore: %s holds no volume: %w", c.Label(), err)
	}
	source, err := Open(Config{FS: s.cfg.FS, Volumes: []VolumeConfig{c}, Cluster: s.cfg.Cluster})
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, source.Close()) }()
	var failures []error
	for _, x := range source.Replicas(source.volumes()[0].storage) {
		if err := ctx.Err(); err != nil {
			return copied, err
		}
		own, _ := s.Lookup(x.Block.ID) // a replica on a failed volume is no reason to skip it
		if !isWorthImporting(x, own) {
			continue
		}
		if err := s.importReplica(ctx, source, x, own); err != nil {
			failures = append(failures, fmt.Errorf("%v: %w", x.Block, err))
			continue
		}
		copied++
	}
	if len(failures) > 0 {
		return copied, fmt.Errorf("blockstore: copied all but %d of the replicas of %s; first error: %w",
			len(failures), c.Label(), failures[0])
	}
	return copied, nil
}

// isWorthImporting reports whether x has something that own lacks. own is zero if there is none.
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
