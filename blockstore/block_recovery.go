package blockstore

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"

	"redoubt/dfs"
	"redoubt/vfs"
)

// Block recovery reconciles the replicas of a block whose writer died, which may have different
// lengths. InitRecovery freezes each replica and returns its length. The primary DataNode chooses a
// length, and UpdateReplica applies it together with the recovery's generation stamp. The highest
// recovery ID wins, so a slow or partitioned primary cannot undo a later recovery:
//
//	recovery 12   Init -> 700 bytes ................. Update refused: now under recovery 13
//	recovery 13            Init -> 700 bytes -> Update: 700 bytes, stamp 13, FINALIZED

// InitRecovery starts block recovery on a replica, like initReplicaRecovery in HDFS. It stops the
// replica's writer and sets the state to RUR (under recovery), but returns the state from before
// the recovery. The length is frozen from then on, so that the DataNodes can agree on one.
func (s *Store) InitRecovery(b dfs.Block, recoveryID dfs.GenStamp) (Replica, error) {
	return s.awaitReplica(b.ID, func() (Replica, error) { return s.initRecovery(b, recoveryID) })
}

func (s *Store) initRecovery(b dfs.Block, recoveryID dfs.GenStamp) (Replica, error) {
	r, err := s.lookupAndLockReplica(b.ID)
	if err != nil {
		return Replica{}, err
	}
	defer s.unlockReplica(r)

	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.state == dfs.ReplicaTemporary:
		return Replica{}, replicaNotFoundError(b)
	case r.genStamp < b.GenStamp:
		return Replica{}, dfs.Errorf(dfs.ReplicaNotFound, "Replica %v is older than %v",
			r.infoLocked().Block, b)
	case r.genStamp >= recoveryID:
		return Replica{}, dfs.Errorf(dfs.RecoveryInProgress,
			"Replica %v has a generation stamp that is not below recovery id %d",
			r.infoLocked().Block, recoveryID)
	case r.recoveryID >= recoveryID:
		return Replica{}, dfs.Errorf(dfs.RecoveryInProgress, "Replica %v is under recovery %d, not below %d",
			r.infoLocked().Block, r.recoveryID, recoveryID)
	}

	r.beginRecoveryLocked(recoveryID)
	info := r.infoLocked()
	info.State = r.state
	return info, nil
}

// UpdateReplica truncates a replica under recovery to newLength, sets its generation stamp to the
// recovery ID and finalizes it. It is idempotent, but fails if the replica has otherwise changed.
func (s *Store) UpdateReplica(b dfs.Block, recoveryID dfs.GenStamp, newLength int64) (Replica, error) {
	return s.awaitReplica(b.ID, func() (Replica, error) { return s.updateReplica(b, recoveryID, newLength) })
}

func (s *Store) updateReplica(b dfs.Block, recoveryID dfs.GenStamp, newLength int64) (Replica, error) {
	r, err := s.lookupAndLockReplica(b.ID)
	if err != nil {
		return Replica{}, err
	}
	defer s.unlockReplica(r)

	info := r.info()
	r.mu.Lock()
	currentRecoveryID, stateBeforeRecovery := r.recoveryID, r.state
	r.mu.Unlock()

	hasNewValues := info.Block.GenStamp == recoveryID && info.Block.Length == newLength
	switch {
	case info.State == dfs.ReplicaFinalized && hasNewValues:
		return info, nil // the replica is already updated: this is a retry after a lost response
	case info.State != dfs.ReplicaRUR:
		return Replica{}, illegalStatef("Replica %v is %v and not under recovery", info.Block, info.State)
	case currentRecoveryID != recoveryID:
		return Replica{}, dfs.Errorf(dfs.RecoveryInProgress, "Replica %v is under recovery %d, not %d",
			info.Block, currentRecoveryID, recoveryID)
	case info.Block.Length != b.Length:
		return Replica{}, illegalStatef("Replica %v has %d bytes, had %d when its recovery began",
			info.Block, info.Block.Length, b.Length)
	case newLength < 0 || newLength > info.Block.Length:
		return Replica{}, illegalStatef("Replica %v has %d bytes and cannot be truncated to %d",
			info.Block, info.Block.Length, newLength)
	}

	// With nothing to truncate, the replica need not leave finalized/.
	if stateBeforeRecovery == dfs.ReplicaFinalized && newLength == info.Block.Length {
		if err := s.bumpGenStampLocked(r, recoveryID); err != nil {
			return Replica{}, err
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		return r.endWriteLocked(dfs.ReplicaFinalized), nil
	}

	// The new generation stamp vouches for the length, so the length becomes durable first. A
	// longer replica would pass for the result of an append, and a later lease recovery would bring
	// the removed bytes back. A shorter one would outrank the replicas that still have all bytes.
	if err := s.reopenAndTruncateLocked(r, info.Block.GenStamp, newLength); err != nil {
		return Replica{}, err
	}
	if err := s.syncReplicaLocked(r, false); err != nil {
		return Replica{}, err
	}
	if err := s.bumpGenStampLocked(r, recoveryID); err != nil {
		return Replica{}, err
	}
	return s.finalizeLocked(r)
}

// DeletionOutcome says what has become of a replica that Invalidate was to delete.
type DeletionOutcome uint8

// The outcomes of a deletion.
const (
	// DeletionUnknown means that a volume that is out of service may still have the replica.
	DeletionUnknown DeletionOutcome = iota
	// Deleted means that the replica is gone, or that there was none.
	Deleted
	// Kept means that the replica remains in service.
	Kept
)

// Deletion is the result of Invalidate.
type Deletion struct {
	Outcome DeletionOutcome
	Replica Replica // the replica that was in service, or the zero value
	// Err is the reason for Kept and DeletionUnknown. With Deleted, it means that some files are
	// left for RetryDeletions.
	Err error
}

// Invalidate deletes the replica of b, if there is one.
//
// It keeps a replica whose generation stamp is newer than b's, as after an append that followed the
// NameNode's command. It also keeps one that a rollback may need and the upgrade's trash cannot
// take, and one whose volume has been blocked for so long that other deletions should not wait.
func (s *Store) Invalidate(b dfs.Block) Deletion {
	found, err := s.Lookup(b.ID)
	switch {
	case errors.Is(err, ErrReplicaUnknown):
		return Deletion{Outcome: DeletionUnknown, Err: err}
	case err != nil:
		return Deletion{Outcome: Deleted}
	case s.BlockedFor(b.ID) >= vfs.DefaultStallTimeout:
		return Deletion{Kept, found, vfs.ErrStalled}
	}

	vol := s.findHealthyVolumeOfReplica(found)
	if vol == nil {
		return Deletion{DeletionUnknown, found, ErrReplicaUnknown}
	}

	err = vol.runUnlessStalled(func() error { return s.invalidate(b) })
	kept, isKept := s.findReplica(b.ID)
	if cause := cmp.Or(vol.failureCause(), vol.stalls.Err()); cause != nil {
		err := fmt.Errorf("blockstore: %s: %w: %w", b.ID, ErrReplicaUnknown, cause)
		return Deletion{DeletionUnknown, found, err}
	}
	if err != nil && isKept {
		return Deletion{Kept, kept, err}
	}
	return Deletion{Deleted, found, err}
}

func (s *Store) invalidate(b dfs.Block) error {
	r, broken := s.lookupAndLockReplicaEvenIfBroken(b.ID)
	if r == nil {
		if dfs.Is(broken, dfs.ReplicaNotFound) {
			return nil
		}
		return broken
	}

	r.mu.Lock()
	genStamp, isCorrupt := r.genStamp, r.corrupt
	isTemporary := r.state == dfs.ReplicaTemporary
	r.mu.Unlock()

	if broken != nil && isTemporary { // its writer cleans it up
		r.io.Unlock()
		return broken
	}
	if genStamp > b.GenStamp {
		s.unlockReplica(r)
		return illegalStatef("Replica %v is newer than the block to delete, %v",
			dfs.Block{ID: r.id, GenStamp: genStamp}, b)
	}

	r.stopWriter()

	var err error
	switch {
	case broken != nil:
		// An earlier I/O error may have interrupted a rename, so search the volume for the
		// replica's files.
		var files *blockFiles
		if files, err = r.vol.findBlockFiles(r.id); err != nil {
			r.io.Unlock()
			return errors.Join(broken, err)
		}
		err = r.removeListedFilesLocked(files)
		if isCorrupt {
			defer s.scheduleCorruptMarkerUpdate(r.vol, r.id)
		}
	case isCorrupt && s.findUpgradeTrashLocked(r) != nil: // it would return from the trash as healthy
		return s.displaceReplica(r)
	default:
		isIntact, trashErr := s.moveToUpgradeTrashLocked(r)
		if trashErr != nil && isIntact {
			// All disks may be full at once, so a rollback could not count on another replica.
			s.unlockReplica(r)
			return s.handleIOError(r.vol, "move "+r.id.String()+" to the upgrade's trash", trashErr)
		}
		if err = r.removeFilesLocked(); err == nil {
			err = trashErr
		}
	}

	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if err != nil {
		err = s.handleIOError(r.vol, "remove "+r.id.String(), err)
	}
	s.removeFromReplicaMap(r)
	return err
}
