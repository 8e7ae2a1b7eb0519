package array

import (
	"cmp"
	"errors"
	"io/fs"
	"path"
	"sync"
	"sync/atomic"

	"redoubt/vfs"
)

// A single log orders all metadata changes and allows group commit. A change is applied in memory
// first and waits in pending:
//
//	caller 1   rename ---- flush: sync 1 .......... done
//	caller 2       create ---- waits for the lock -- sync 2 .... done
//	caller 3         commit --- waits ------------- already in sync 2: done
//
// flushMetadataLogUpTo writes everything that is pending, so the longer a sync takes, the more
// callers the next one serves.

// applyAndQueueLogRecordLocked applies a change to the in-memory directory tree and queues it for
// the metadata log. The caller must hold Array.mu.
func (a *Array) applyAndQueueLogRecordLocked(record *logRecord) error {
	if a.closed {
		return errClosed
	}
	unlinked, err := a.tree.applyRecord(record)
	if err != nil {
		return err
	}

	a.pending = record.appendTo(a.pending)
	a.recorded++
	if unlinked != nil && unlinked.links == 0 {
		a.scheduleFileDeletionLocked(unlinked)
	}
	return nil
}

// scheduleFileDeletionLocked queues a file with no links for deletion, unless it is still open and
// therefore readable. Its stripe units are deleted only once the unlink is durable, because until
// then a power failure may restore the name. The caller must hold Array.mu.
func (a *Array) scheduleFileDeletionLocked(file *inode) {
	if file.refs == 0 {
		delete(a.unsynced, file)
		if file.state != nil {
			file.state.closeStripeUnitFiles()
			file.state = nil
		}

		isTiny := file.loggedSize == 0 && file.size.Load() <= maxPermanentTailSize
		a.pendingDeletions = append(a.pendingDeletions, pendingDeletion{
			id:     file.id,
			at:     a.recorded,
			isTiny: isTiny,
		})
	}
}

type pendingDeletion struct {
	id uint64
	at uint64 // number of the log record that removed the file's last link
	// isTiny means that the file was only a short tail, so that its space is not worth a flush.
	isTiny bool
}

// flushMetadataLog makes all changes recorded before the call durable. Concurrent callers share a
// sync.
func (a *Array) flushMetadataLog() error {
	a.mu.Lock()
	want := a.recorded
	a.mu.Unlock()
	err := a.flushMetadataLogUpTo(want)
	if err == nil {
		a.reclaimDeletedFiles()
	}
	return err
}

// flushMetadataLogUpTo makes the first want records durable. It writes everything that is pending,
// so a caller that waited for the lock usually finds its records already durable. The steps are:
//
//  1. Record failed disks in the superblocks, before acknowledging anything without them.
//  2. Take all pending records as one batch, and repeat step 1: a commit that was queued in between
//     may lack a disk that has only just failed.
//  3. Append the batch to every disk in parallel, and sync.
//  4. Record any disk that failed in step 3.
//  5. Advance a.durable.
func (a *Array) flushMetadataLogUpTo(want uint64) error {
	a.logMu.Lock()
	defer a.logMu.Unlock()

	if err := a.persistDiskFailuresLocked(); err != nil {
		return err
	}
	if a.durable.Load() >= want {
		return nil
	}
	if err := a.checkAtMostOneDiskLost(); err != nil {
		return err
	}
	if a.needCheckpoint || a.isCheckpointDueLocked() {
		return a.checkpointUsingReserveLocked()
	}

	a.mu.Lock()
	batch, upTo := a.batch, a.recorded
	batch = append(batch[:0], make([]byte, batchHeaderSize)...)
	batch = append(batch, a.pending...)
	a.pending = a.pending[:0]
	a.mu.Unlock()
	a.batch = batch
	if err := a.persistDiskFailuresLocked(); err != nil {
		a.needCheckpoint = true // the records are no longer pending
		return err
	}

	a.seq++
	writeLogBatchHeader(batch, a.id, a.seq, a.gen, batchFlush)

	padding := min(logPadding, a.baseReserve()/4) // on a full disk, it comes out of the reserve
	var hasBadSector atomic.Bool
	appendBatch := func() error {
		return a.forEachWritableDisk(func(disk *memberDisk) error {
			err := disk.appendToMetadataLog(batch, padding)
			if errors.Is(err, errBadSector) {
				a.emitEvent(Event{Kind: MetadataCorrupt, Dir: disk.dir, Err: err})
				hasBadSector.Store(true)
				return nil
			}
			return err
		})
	}

	err := appendBatch()
	if err != nil {
		// A disk is full. The log must not outgrow the reserve, or no checkpoint could shrink it.
		if a.sinceCheckpoint > a.baseReserve()/8 {
			return a.checkpointUsingReserveLocked()
		}
		err = a.appendUsingReserveLocked(appendBatch)
	}
	if hasBadSector.Load() { // that disk needs a new log
		return a.checkpointUsingReserveLocked()
	}
	if err != nil {
		a.needCheckpoint = true // the records may be half written, so switch to a new log file
		return err
	}

	for _, disk := range a.memberDisks() {
		disk.logEnd += int64(len(batch))
	}

	if err := a.persistDiskFailuresLocked(); err != nil {
		return err
	}

	a.durable.Store(upTo)
	a.sinceCheckpoint += int64(len(batch))
	if a.isReserveComplete() { // an incomplete reserve is restored only when space has been freed
		a.createReservedSpaceFilesLocked()
	}
	return nil
}

// isCheckpointDueLocked reports whether two thirds of the log are history. That includes the part of
// the last checkpoint that describes deleted files and drained tails. The caller must hold
// Array.logMu.
func (a *Array) isCheckpointDueLocked() bool {
	a.mu.Lock()
	files, tailBytes := int64(len(a.tree.files)), a.tree.tailBytes
	a.mu.Unlock()

	live := a.checkpointSize - a.checkpointTails
	if files < a.checkpointFiles {
		live = live * files / a.checkpointFiles
	}
	live += tailBytes

	// With file data in it, the history can fill a small disk, and then even outlast the files.
	minHistory := a.checkpointAfter
	if a.logsTails.Load() {
		minHistory = min(minHistory, a.logBudget.Load())
		if !a.isReserveComplete() {
			minHistory = min(minHistory, a.baseReserve()/8)
		}
	}
	return a.checkpointSize+a.sinceCheckpoint-live > max(minHistory, 2*live)
}

// checkpointUsingReserveLocked is like checkpointMetadataLogLocked, but uses the reserved space if a
// disk is full.
func (a *Array) checkpointUsingReserveLocked() error {
	err := a.checkpointMetadataLogLocked()
	if isOutOfResources(err) {
		return a.retryUsingReserveLocked(a.checkpointMetadataLogLocked)
	}
	return err
}

// appendUsingReserveLocked repeats an append to the logs that has met a full disk. It first tries
// with a part of the reserve, because another program may take whatever is free while the disks
// flush. The caller must hold Array.logMu.
func (a *Array) appendUsingReserveLocked(appendBatch func() error) error {
	a.shrinkReservedSpaceFilesLocked()
	if appendBatch() != nil {
		return a.retryUsingReserveLocked(appendBatch)
	}
	a.resizeReservedSpaceFilesLocked()
	return nil
}

// retryUsingReserveLocked repeats a write of logs or superblocks that has met a full disk. It
// releases the reserved space, and takes back what is left before other writers do. The caller must
// hold Array.logMu.
func (a *Array) retryUsingReserveLocked(write func() error) error {
	a.deleteReservedSpaceFilesLocked()
	if err := write(); err != nil {
		return err
	}
	a.resizeReservedSpaceFilesLocked()
	return nil
}

// checkpointMetadataLogLocked starts a new log file on all disks. It requires Array.logMu.
//
// Each disk keeps its old log until its new one is durable, so it always has a complete log. It
// does not wait for the other disks: while one is full, every attempt would leave another log.
func (a *Array) checkpointMetadataLogLocked() error {
	a.needCheckpoint = true // forbid appends to the old log until the checkpoint succeeds
	a.gen++
	a.seq++

	a.mu.Lock()
	upTo := a.recorded
	a.checkpointFiles, a.checkpointTails = int64(len(a.tree.files)), a.tree.tailBytes
	view := a.tree.newCheckpointView()
	a.pending = a.pending[:0]
	a.mu.Unlock()
	checkpoint := view.encode(a.id, a.seq, a.gen)

	// As in flushMetadataLogUpTo, a commit may lack a disk that has only just failed.
	if err := a.persistDiskFailuresLocked(); err != nil {
		return err
	}
	err := a.forEachWritableDisk(func(disk *memberDisk) error {
		if err := disk.createMetadataLogFile(a.gen, checkpoint); err != nil {
			return err
		}
		return disk.removeOldMetadataLogs(a.gen)
	})
	if err != nil {
		return err
	}
	if err := a.persistDiskFailuresLocked(); err != nil {
		return err
	}

	a.needCheckpoint = false
	a.durable.Store(upTo)
	a.sinceCheckpoint = 0
	a.checkpointSize = int64(len(checkpoint))
	a.writeSeq.Store(a.gen << 32)
	return nil
}

// reclaimThreshold is how many deleted files may accumulate before the metadata log is flushed so
// that their disk space can be freed.
const reclaimThreshold = 64

// reclaimDeletedFiles deletes the stripe units of files whose unlink is durable. Deleting them
// earlier could lose data, because a power failure may restore the name.
//
// Even a removal can fail for lack of file descriptors or, on a copy-on-write file system, of
// space. The disk then stays in service, so the file stays queued for the next call.
func (a *Array) reclaimDeletedFiles() {
	durable := a.durable.Load()
	a.mu.Lock()
	var deletedIDs []uint64
	remaining := a.pendingDeletions[:0]
	for _, deletion := range a.pendingDeletions {
		if deletion.at <= durable {
			deletedIDs = append(deletedIDs, deletion.id)
		} else {
			remaining = append(remaining, deletion)
		}
	}
	a.pendingDeletions = remaining
	a.mu.Unlock()
	if len(deletedIDs) == 0 {
		return
	}

	needsRetry := make([]atomic.Bool, len(deletedIDs))
	_ = a.forEachWritableDisk(func(disk *memberDisk) error { // any other error fails the disk
		for i, id := range deletedIDs {
			if err := disk.removeStripeUnitFiles(id); isOutOfResources(err) {
				needsRetry[i].Store(true)
			} else if err != nil {
				return err
			}
		}
		return nil
	})

	for i, id := range deletedIDs {
		if needsRetry[i].Load() {
			a.mu.Lock()
			a.pendingDeletions = append(a.pendingDeletions, pendingDeletion{id: id, at: durable})
			a.mu.Unlock()
			continue
		}
		a.releaseStripeUnitDir(id)
	}

	a.logMu.Lock()
	defer a.logMu.Unlock()
	a.createReservedSpaceFilesLocked()
}

// releaseStripeUnitDir removes the subdirectory of a reclaimed file, unless another file uses it or
// will. File IDs are never reused, and on ext4 an empty directory keeps its largest size.
func (a *Array) releaseStripeUnitDir(fileID uint64) {
	subdir := fileID / filesPerSubdir
	a.mu.Lock()
	a.subdirFiles[subdir]--
	isUnused := a.subdirFiles[subdir] == 0 && subdir < a.tree.nextID/filesPerSubdir
	if isUnused {
		delete(a.subdirFiles, subdir)
	}
	a.mu.Unlock()

	for _, disk := range a.memberDisks() {
		if isUnused && disk.isWritable() {
			disk.removeStripeUnitDir(fileID)
		}
	}
}

// reservedSpaceFile names a placeholder file on each disk. When a disk fills up, the
// placeholder is removed, so that the metadata log has space to record file deletions.
const (
	reservedSpaceFile = metaDir + "/ballast"
	ballastSize       = 1 << 20
)

// baseReserve returns the bytes that each disk reserves in addition to those for a checkpoint.
func (a *Array) baseReserve() int64 { return cmp.Or(a.cfg.reservedSpace, ballastSize) }

// isReserveComplete reports whether every disk has its whole placeholder file. That says nothing
// about free space: the reserve of a disk that has just filled up is still complete.
func (a *Array) isReserveComplete() bool { return a.reserved.Load() > 0 }

// checkpointReserveLocked returns the bytes to reserve for the next checkpoint, without which a full
// array could neither be opened nor continue its log. A checkpoint is about as large as the log
// that it replaces, or smaller. The size is rounded down, so that the placeholders rarely grow. The
// caller must hold Array.logMu.
func (a *Array) checkpointReserveLocked() int64 {
	const step = ballastSize / 4
	return (a.checkpointSize + a.sinceCheckpoint) / step * step
}

// createReservedSpaceFilesLocked is like resizeReservedSpaceFilesLocked, but does nothing once Close
// has been called.
func (a *Array) createReservedSpaceFilesLocked() {
	if !a.closing {
		a.resizeReservedSpaceFilesLocked()
	}
}

// resizeReservedSpaceFilesLocked creates or resizes the placeholder files, which reserve space for
// the metadata log on each disk. A full disk gets a shorter one. The caller must hold Array.logMu.
func (a *Array) resizeReservedSpaceFilesLocked() {
	size := a.baseReserve() + a.checkpointReserveLocked()
	if a.reserved.Load() == size {
		return
	}

	err := a.forEachWritableDisk(func(disk *memberDisk) error { return disk.createReservedSpaceFile(size) })
	if err != nil {
		size = 0
	}
	a.reserved.Store(size)
}

func (m *memberDisk) createReservedSpaceFile(size int64) error {
	name := path.Join(m.dir, reservedSpaceFile)
	file, err := m.fs.Create(name)
	if errors.Is(err, fs.ErrExist) {
		file, err = m.fs.OpenWrite(name)
	}
	if err != nil {
		return err
	}

	oldSize, err := file.Size()
	if err == nil && oldSize < size {
		if err = vfs.ZeroFill(file, oldSize, size-oldSize); err == nil {
			err = file.Sync()
		}
	} else if err == nil && oldSize > size {
		err = file.Truncate(size)
	}

	if closeErr := file.Close(); err == nil {
		err = closeErr
	}
	return err
}

// ReleaseReservedSpace frees about 512 KiB of each disk's reserve, so that a small, essential write
// can succeed on a full array. The metadata log keeps the rest, however often this is called. The
// reserve is restored when a file is next deleted or replaced, or when Usage finds ample space.
func (a *Array) ReleaseReservedSpace() {
	a.logMu.Lock()
	defer a.logMu.Unlock()
	if !a.closing {
		a.shrinkReservedSpaceFilesLocked()
	}
}

// shrinkReservedSpaceFilesLocked frees half of the base reserve on each disk. What remains suffices
// for deletions and a checkpoint. The caller must hold Array.logMu.
func (a *Array) shrinkReservedSpaceFilesLocked() {
	a.reserved.Store(0)
	size := a.baseReserve()/2 + a.checkpointReserveLocked()
	// If no space is freed, the caller's write reports the full disk.
	_ = a.forEachWritableDisk(func(disk *memberDisk) error {
		return disk.shrinkFile(path.Join(disk.dir, reservedSpaceFile), size)
	})
}

// shrinkFile truncates a file on the disk, if it exists and is longer than size.
func (m *memberDisk) shrinkFile(name string, size int64) error {
	file, err := m.fs.OpenWrite(name)
	if isNotExist(err) {
		return nil
	}
	if err != nil {
		return err
	}

	oldSize, err := file.Size()
	if err == nil && oldSize > size {
		err = file.Truncate(size)
	}
	return errors.Join(err, file.Close())
}

// deleteReservedSpaceFilesLocked deletes each disk's placeholder file, so that the metadata log can
// still record file deletions when the array is full.
func (a *Array) deleteReservedSpaceFilesLocked() {
	a.reserved.Store(0)
	// Ignore disk-full errors: they do not prevent deleting files.
	_ = a.forEachWritableDisk(func(disk *memberDisk) error {
		if err := disk.fs.Remove(path.Join(disk.dir, reservedSpaceFile)); err != nil && !isNotExist(err) {
			return err
		}
		return nil
	})
}

func (m *memberDisk) removeStripeUnitFiles(fileID uint64) error {
	for fileKind := range 2 {
		if err := m.fs.Remove(stripeUnitPath(m.dir, fileID, fileKind)); err != nil && !isNotExist(err) {
			return err
		}
	}
	return nil
}

// fileLock is a lock on a file name in the array, as returned by Lock.
type fileLock struct {
	a    *Array
	name string
	once sync.Once
}

// Close releases the lock.
func (l *fileLock) Close() error {
	l.once.Do(func() {
		l.a.mu.Lock()
		delete(l.a.locks, l.name)
		l.a.mu.Unlock()
	})
	return nil
}

var _ vfs.FS = (*Array)(nil)
