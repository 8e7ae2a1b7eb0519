package blockstore

import "redoubt/dfs"

// replacementIDBit is set in the temporary block ID under which a replacement replica is written.
// That lets the block's old, possibly corrupt, replica stay until the replacement is complete. No
// real block ID has this bit.
const replacementIDBit = 1 << 62

func isReplacementReplicaID(id dfs.BlockID) bool { return id&replacementIDBit != 0 }

// finalizeReplacementReplica finishes a replica that was written beside the block's existing one.
// It makes the new replica durable and puts it in the old one's place, in the given state and its
// directory. It unlocks replica.io, which the caller must hold.
//
// A crash leaves the old replica, the new one, neither, or one file of each, in which case the
// checksums expose any mismatch. All are safe, because the new replica has not been reported yet.
func (w *Writer) finalizeReplacementReplica(state dfs.ReplicaState, dir replicaDir) (Replica, error) {
	r, s := w.r, w.s
	if err := s.syncReplicaLocked(r, false); err != nil {
		s.unlockReplica(r)
		return Replica{}, err
	}

	final := &replica{
		id:  r.id &^ replacementIDBit,
		vol: r.vol,
		onDisk: onDisk{
			dir:          dir,
			sum:          r.sum,
			written:      r.written,
			synced:       r.synced,
			partial:      r.partial,
			partialChunk: r.partialChunk,
		},
		status: status{
			genStamp: r.genStamp,
			state:    dfs.ReplicaTemporary,
			received: r.written,
			acked:    r.written,
		},
	}

	err := s.evictReplica(final.id, final.genStamp, w)
	if err == nil {
		err = s.insertReplica(final)
	}
	if err != nil {
		s.unlockReplica(r)
		return Replica{}, err
	}

	if err := renameReplacementFiles(r, final); err != nil {
		err = s.markReplicaUnusableLocked(r, "finalize", err)
		s.removeFromReplicaMap(final)
		s.unlockReplica(r)
		return Replica{}, err
	}

	r.mu.Lock()
	r.writer = nil // the write succeeded, so detach the writer without signaling Writer.Stopped
	r.mu.Unlock()
	s.removeFromReplicaMap(r)

	final.updateSpaceUsageLocked(final.written, final.written)
	final.mu.Lock()
	info := final.endWriteLocked(state) // only now may a block report list it
	final.mu.Unlock()
	s.unlockReplica(final)
	return info, nil
}

// evictReplica displaces a block's existing replica to make way for one with the given generation
// stamp:
//
//	existing replica      same generation stamp                older one
//	not finalized         error                                error
//	finalized, healthy    error, unless replace is set         displaced
//	finalized, corrupt    displaced                            displaced
//
// Three kinds of unfinalized replicas are evicted too: an internal block that its writer has
// abandoned, because a small cluster may have no other DataNode for the reconstructed block; a
// replica still under a block recovery that has finished without it; and an older replica, if w has
// received a transfer from another DataNode.
func (s *Store) evictReplica(id dfs.BlockID, genStamp dfs.GenStamp, w *Writer) error {
	old, err := s.lookupAndLockReplica(id)
	if dfs.Is(err, dfs.ReplicaNotFound) {
		return nil
	}
	if err != nil {
		return err
	}

	old.mu.Lock()
	info, corrupt := old.infoLocked(), old.corrupt
	missedRecovery := info.State == dfs.ReplicaRUR && old.recoveryID <= genStamp
	old.mu.Unlock()

	isFinalized := info.State == dfs.ReplicaFinalized
	isOlder, isNewer := info.Block.GenStamp < genStamp, info.Block.GenStamp > genStamp
	isReplaceable := isFinalized && !isNewer && (isOlder || corrupt || w.replace)
	isAbandoned := id.IsStriped() && !isFinalized && info.State != dfs.ReplicaTemporary && !isNewer
	yieldsToTransfer := w.isTransfer && isRBWOrRWR(info.State) && isOlder
	mayEvict := isReplaceable || isAbandoned || missedRecovery || yieldsToTransfer
	if !mayEvict {
		s.unlockReplica(old)
		return dfs.Errorf(dfs.AlreadyExists, "Block %v already exists in state %v and thus cannot be replaced",
			info.Block, info.State)
	}
	return s.displaceReplica(old)
}

// renameReplacementFiles durably renames the files of a replica that was written under a temporary
// block ID, giving them the block's real ID.
func renameReplacementFiles(shadow, final *replica) (err error) {
	vol := shadow.vol
	if err := vol.finishDeletions(final.id); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			_ = final.removeFilesLocked() // RetryDeletions repeats what fails
		}
	}()

	if err := vol.createFinalizedDirIfMissing(final.id); err != nil {
		return err
	}
	if err := vol.fs.Rename(shadow.metaPath(), final.metaPath()); err != nil {
		return err
	}
	if err := vol.fs.Rename(shadow.dataPath(), final.dataPath()); err != nil {
		return err
	}
	if err := vol.syncReplicaDir(final.id, final.dir); err != nil {
		return err
	}
	final.dirSynced = true
	return nil
}
