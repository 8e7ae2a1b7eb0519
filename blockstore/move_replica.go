package blockstore

import (
	"context"
	"errors"
	"io"

	"redoubt/dfs"
)

// MoveOptions selects a replica and the local volume to move it to.
type MoveOptions struct {
	Block   dfs.Block // the replica to move; must be finalized with this generation stamp
	Type    dfs.StorageType
	Storage string // storage ID of the preferred target volume; may be ""
	// Throttle, if not nil, throttles the copy. It is called with the size of each buffer.
	Throttle func(context.Context, int) error
}

// moveBufferSize is the size in bytes of the buffer for copying a replica to another volume.
const moveBufferSize = 128 << 10

// Move copies a finalized replica to another volume of the requested storage type and deletes the
// original. Readers use the old files until the copy is complete, verified and durable. It returns
// the new replica and the storage ID of the source volume.
//
// The copy is written under a temporary block ID, so the block can be read, appended to or deleted
// meanwhile. If the replica changes, Move discards the copy and fails
// (TestMoveAbortsIfReplicaChanges).
func (s *Store) Move(ctx context.Context, opts MoveOptions) (moved Replica, sourceStorageID string, err error) {
	old, ok := s.findReplica(opts.Block.ID)
	switch {
	case !ok || old.State == dfs.ReplicaTemporary:
		return Replica{}, "", replicaNotFoundError(opts.Block)
	case old.State != dfs.ReplicaFinalized:
		return Replica{}, "", dfs.Errorf(dfs.ReplicaNotFound,
			"Cannot move an unfinalized replica %v in state %v", old.Block, old.State)
	case old.Block.GenStamp != opts.Block.GenStamp:
		return Replica{}, "", illegalStatef("Replica %v does not match the block to move, %v",
			old.Block, opts.Block)
	case old.Corrupt:
		return Replica{}, "", dfs.Errorf(dfs.Corrupt, "Replica %v is corrupt", old.Block)
	case s.storageType(old) == opts.Type && (opts.Storage == "" || opts.Storage == old.Storage):
		return Replica{}, "", dfs.Errorf(dfs.AlreadyExists, "Replica %v already exists on storage %v",
			old.Block, opts.Type)
	}

	reader, err := s.OpenReader(ctx, ReadOptions{Block: old.Block, Length: old.Block.Length, Verify: true})
	if err != nil {
		return Replica{}, "", err
	}
	defer reader.Close()

	checksumType, chunkSize := reader.Checksum()
	writer, err := s.Create(CreateOptions{
		Block:            old.Block,
		Shadow:           true,
		Type:             opts.Type,
		Storage:          opts.Storage,
		Expected:         old.Block.Length,
		Checksum:         checksumType,
		BytesPerChecksum: chunkSize,
	})
	if err != nil {
		return Replica{}, "", err
	}
	if writer.Storage() == old.Storage {
		err := dfs.Errorf(dfs.NoSpace, "Out of space: no other %v volume has free space for %v",
			opts.Type, old.Block)
		return Replica{}, "", errors.Join(err, writer.Close())
	}

	if err := copyReplica(ctx, writer, reader, opts.Throttle); err != nil {
		return Replica{}, "", errors.Join(err, writer.Close())
	}
	if moved, err = writer.finalizeMovedReplica(old); err != nil {
		return Replica{}, "", errors.Join(err, writer.Close())
	}
	return moved, old.Storage, nil
}

func (s *Store) storageType(r Replica) dfs.StorageType {
	if v := s.findHealthyVolumeOfReplica(r); v != nil {
		return v.storageType
	}
	return 0
}

// copyReplica copies all data and checksums from reader to writer.
func copyReplica(
	ctx context.Context, writer *Writer, reader *Reader, throttle func(context.Context, int) error,
) error {
	_, chunkSize := reader.Checksum()
	buf := make([]byte, max(1, moveBufferSize/chunkSize)*chunkSize)
	sums := make([]byte, len(buf)/chunkSize*checksumSize)

	for offset := int64(0); offset < reader.EndOffset(); {
		n, err := reader.Read(buf, sums)
		if err == io.EOF {
			err = io.ErrUnexpectedEOF
		}
		if err == nil && throttle != nil {
			err = throttle(ctx, n)
		}
		if err == nil {
			err = writer.Write(offset, buf[:n], sums[:(n+chunkSize-1)/chunkSize*checksumSize], true)
		}
		if err != nil {
			return err
		}
		offset += int64(n)
	}
	return ctx.Err()
}

// finalizeMovedReplica completes a move between volumes: it makes the copy durable and substitutes
// it for the original replica, unless the original has changed.
//
//	copy durable under its new names  ->  swap in the map  ->  old names removed durably
//	                                  both exist, with equal contents
//
// After a crash at any point, startup finds one or both. The old names are durably removed before
// the new replica can change, so a power failure cannot resurrect an old version beside a newer
// one.
func (w *Writer) finalizeMovedReplica(original Replica) (Replica, error) {
	r, s := w.r, w.s
	r.io.Lock()
	err := w.checkStillWritableLocked()
	if err == nil {
		err = s.syncReplicaLocked(r, false)
	}
	if err != nil {
		s.unlockReplica(r)
		return Replica{}, err
	}

	old, err := s.lookupAndLockReplica(r.id &^ replacementIDBit)
	if err != nil {
		s.unlockReplica(r)
		return Replica{}, err
	}
	if old.info() != original {
		s.unlockReplica(old)
		s.unlockReplica(r)
		return Replica{}, illegalStatef("Replica %v changed while it was being moved", original.Block)
	}

	moved := &replica{
		id:     old.id,
		vol:    r.vol,
		onDisk: onDisk{dir: inFinalized, sum: r.sum, written: r.written},
		status: status{
			genStamp: r.genStamp,
			state:    dfs.ReplicaFinalized,
			received: r.written,
			acked:    r.written,
		},
	}
	moved.io.Lock()
	err = renameReplacementFiles(r, moved)
	if err != nil {
		err = s.markReplicaUnusableLocked(r, "finalize", err)
	} else if err = s.switchToMovedReplicaLocked(old, moved); err != nil {
		_ = moved.removeFilesLocked() // if that fails too, the volume returns with a duplicate
	}
	if err != nil {
		s.unlockReplica(old)
		s.unlockReplica(r)
		return Replica{}, err
	}

	r.mu.Lock()
	r.writer = nil // the write succeeded, so detach the writer without signaling Writer.Stopped
	r.mu.Unlock()
	s.removeFromReplicaMap(r)
	moved.updateSpaceUsageLocked(moved.written, moved.written)

	if err := old.deleteFilesAndSyncDirLocked(); err != nil {
		// Ignore the result: handleIOError is called only to probe whether the source volume has
		// failed.
		_ = s.handleIOError(old.vol, "remove the moved "+old.id.String(), err)
	}
	old.subtractFromVolumeUsageLocked()
	old.io.Unlock()

	info := moved.info()
	s.unlockReplica(moved)
	return info, nil
}

// switchToMovedReplicaLocked makes the replica map refer to a replica's copy on its new volume
// instead of the original. The caller must hold the io locks of both. If the source volume has
// failed, the copy is simply added.
func (s *Store) switchToMovedReplicaLocked(old, moved *replica) error {
	sh := s.shardForBlock(moved.id)
	sh.mu.Lock()
	defer sh.mu.Unlock()

	if err := moved.vol.failureCause(); err != nil {
		return &dfs.Error{Kind: dfs.Other, Op: "volume failed", Path: moved.vol.name, Err: err}
	}

	old.mu.Lock()
	defer old.mu.Unlock()
	if old.deactivateLocked(sh) { // a volume failure may have dropped the old replica
		old.vol.replicas.Add(-1)
	}
	sh.active[moved.id] = moved
	moved.vol.replicas.Add(1)
	return nil
}

// deleteFilesAndSyncDirLocked deletes a finalized replica's files and syncs the directory.
func (r *replica) deleteFilesAndSyncDirLocked() error {
	err := r.removeFilesLocked()
	if syncErr := r.vol.syncReplicaDir(r.id, inFinalized); err == nil {
		err = syncErr
	}
	return err
}
