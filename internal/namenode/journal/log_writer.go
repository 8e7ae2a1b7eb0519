package journal

import (
	"errors"
	"fmt"
	"path"
	"sync"
	"time"

	"redoubt/dfs"
	"redoubt/editlog"
)

// All log directories receive the same batches in parallel, and a batch is durable when every
// active directory has synced it. The first failed write or sync drops a directory and leaves its
// files untouched. A failed sync is never retried, because the data may be lost although it is
// still readable. When the last directory is dropped, the journal stops permanently.
//
// The watermark is written after each batch but synced only occasionally. After a power failure it
// may lag the log, but it is never ahead: a watermark beyond the log's end would look like
// corruption.

// logWriter owns the log and the watermarks of all directories. A single goroutine calls its
// methods; other goroutines submit control functions through store.queue.
type logWriter struct {
	s     *store
	next  dfs.TxID // TxID of the next record; all earlier ones are durable
	first dfs.TxID // first TxID of the in-progress segment
	epoch uint64   // epoch of the in-progress segment, higher than any found at startup
	// mark is the content of the watermark files. It is the same for all directories, except for
	// the log offset.
	mark      watermark
	hardState *hardStateRecord // the Raft hard state in every directory, or nil

	batchBuf          []*editlog.Batch // scratch list of the batches to append, to avoid allocation
	hasSyncMarker     bool             // no edit was logged since the last sync marker (an empty batch)
	syncMarker        editlog.Batch    // the empty batch that is appended as a sync marker
	idleTimer         *time.Timer
	lastWatermarkSync time.Time  // when the watermarks were last synced
	lastFileCheck     time.Time  // when the open files were last checked to exist
	activeBuf         []*nameDir // scratch list of the active log directories
}

// waitForWork blocks until there is work. After an idle period it appends a sync marker, an empty
// batch which proves that the previous batch was durable. Without the marker, corruption of the
// last batch would be indistinguishable from a torn tail.
func (k *logWriter) waitForWork() {
	needsMarker := !k.hasSyncMarker && k.s.opt.SyncMarkerDelay >= 0
	switch {
	case k.s.fatalError() != nil:
		<-k.s.queue.wake
		return
	case needsMarker:
		k.idleTimer.Reset(k.s.opt.SyncMarkerDelay)
	default:
		k.idleTimer.Reset(fileCheckInterval)
	}
	select {
	case <-k.s.queue.wake:
	case <-k.idleTimer.C:
		if k.checkForDeletedFilesIfDue() != nil || !needsMarker {
			return
		}
		k.syncMarker.Reset(k.next)
		k.hasSyncMarker = true
		err := k.appendAndSync(&k.syncMarker)
		if err == nil {
			err = k.syncWatermarks()
		}
		if err != nil {
			k.s.stopWithFatalError(err)
		}
	}
}

// appendAndSync appends and syncs batches in all log directories in parallel, then updates the
// watermark files, which are synced only periodically. It drops a directory that fails, and returns
// an error if none remains.
func (k *logWriter) appendAndSync(batches ...*editlog.Batch) error {
	every := k.s.opt.SyncMarkerDelay
	due := every > 0 && time.Since(k.lastWatermarkSync) >= every
	if due {
		k.lastWatermarkSync = time.Now()
	}
	k.batchBuf = append(k.batchBuf[:0], batches...)
	last := batches[len(batches)-1].Last()
	k.mark.durable = last
	if k.s.raft.committed != nil {
		k.mark.applied = k.s.raft.committed()
	}
	err := k.forEachLogDir(func(d *nameDir) error {
		if due {
			marked := make(chan error, 1)
			go func() { marked <- d.mark.sync() }()
			err := d.log.Append(k.batchBuf...)
			if err := errors.Join(err, <-marked); err != nil {
				return err
			}
		} else if err := d.log.Append(k.batchBuf...); err != nil {
			return err
		}
		return d.updateWatermark(k.mark)
	}, func(d *nameDir) { d.log.EncodeBatches(k.batchBuf...) })
	if err != nil {
		return err
	}
	if last >= k.next {
		k.hasSyncMarker = false
	}
	k.next = last + 1
	k.s.durable.txid.Store(uint64(last))
	return nil
}

// updateWatermark writes the directory's watermark file, adding its current log offset.
func (d *nameDir) updateWatermark(w watermark) error {
	w.end = d.log.Size()
	return d.mark.write(&w)
}

func (k *logWriter) writeAppliedTxIDToWatermarks() error {
	k.mark.applied = k.s.raft.committed()
	return k.forEachLogDir(func(d *nameDir) error { return d.updateWatermark(k.mark) }, nil)
}

func (k *logWriter) syncWatermarks() error {
	k.lastWatermarkSync = time.Now()
	return k.forEachLogDir(func(d *nameDir) error { return d.mark.sync() }, nil)
}

// raiseIDFloors durably raises the lower bounds for block IDs and generation stamps. They are kept
// in the watermark, so no issued ID is reused even if the log's tail is lost.
func (k *logWriter) raiseIDFloors(f Floors) error {
	if err := k.s.fatalError(); err != nil {
		return err
	}
	f = k.mark.floors.fieldwiseMax(f)
	if f == k.mark.floors {
		return nil
	}
	k.mark.floors = f
	err := k.forEachLogDir(func(d *nameDir) error {
		if err := d.updateWatermark(k.mark); err != nil {
			return err
		}
		return d.mark.sync()
	}, nil)
	if err != nil {
		return err
	}
	k.s.durable.setIDFloors(f)
	return nil
}

// forEachLogDir runs a function on every active log directory in parallel and drops those that
// fail. If before is not nil, it is called once beforehand, with the first of those directories.
func (k *logWriter) forEachLogDir(do func(*nameDir) error, before func(*nameDir)) error {
	in := k.activeBuf[:0]
	for _, d := range k.s.dirs {
		if d.log != nil {
			in = append(in, d)
		}
	}
	k.activeBuf = in
	if len(in) == 0 {
		return k.s.allDirsFailedError()
	}
	if before != nil {
		before(in[0])
	}
	if len(in) == 1 {
		if err := do(in[0]); err != nil {
			k.s.dropDir(in[0], err)
			return k.s.allDirsFailedError()
		}
		return nil
	}
	return k.runOnDirsInParallel(in, do)
}

func (k *logWriter) runOnDirsInParallel(dirs []*nameDir, do func(*nameDir) error) error {
	errs := make([]error, len(dirs))
	var group sync.WaitGroup
	for i, d := range dirs[1:] {
		group.Go(func() { errs[i+1] = do(d) })
	}
	errs[0] = do(dirs[0])
	group.Wait()
	failed := 0
	for i, err := range errs {
		if err != nil {
			k.s.dropDir(dirs[i], err)
			failed++
		}
	}
	if failed == len(dirs) {
		return k.s.allDirsFailedError()
	}
	return nil
}

// roll finalizes the in-progress segment, unless it is empty, and starts the next. A finalized
// segment can be copied and purged. Any error except a *FDLimitError stops the journal.
func (k *logWriter) roll() error {
	if err := k.s.fatalError(); err != nil {
		return err
	}
	if k.first == k.next {
		return nil
	}
	if err := k.checkFreeDescriptors(); err != nil {
		return err
	}
	if err := k.switchSegment(); err != nil {
		k.s.stopWithFatalError(err)
		return k.s.fatalError()
	}
	return nil
}

// switchSegment finalizes the current segment and starts the next in every directory.
func (k *logWriter) switchSegment() error {
	if err := k.forEachLogDir(func(d *nameDir) error { return d.log.Finalize() }, nil); err != nil {
		return err
	}
	k.first, k.hasSyncMarker = k.next, true
	k.mark.segment = k.first
	k.s.stats.recordCurrentSegment(k.first)
	return k.forEachLogDir(k.startSegment, nil)
}

// startSegment creates the in-progress segment in d, and a new watermark file if d had failed.
func (k *logWriter) startSegment(d *nameDir) error {
	log, err := editlog.Create(k.s.opt.FS, d.cur, editlog.WriterOptions{
		First: k.first, Epoch: k.epoch, Cluster: k.s.cluster, PreallocSize: k.s.opt.FillChunk, Replicated: k.s.raft.enabled,
	})
	if err != nil {
		return err
	}
	mark := k.mark
	mark.end = log.Size()
	if d.mark == nil {
		d.mark, err = newWatermarkWriter(k.s.opt.FS, d.cur, k.s.cluster, &mark)
	} else if err = d.mark.write(&mark); err == nil {
		err = d.mark.sync()
	}
	if err != nil {
		_ = log.Close() // best-effort cleanup; the original error is returned
		return err
	}
	d.log = log
	return nil
}

// reactivateFailedDir writes the Raft hard state, if any, to a failed directory and reactivates it.
func (k *logWriter) reactivateFailedDir(d *nameDir) error {
	if k.hardState != nil {
		if err := k.hardState.write(k.s.opt.FS, d.cur); err != nil {
			return err
		}
	}
	return k.activateDir(d)
}

// activateDir puts a directory in service and starts its log segment. A directory that holds only
// images records instead that the log is in other directories, so that a startup without those
// directories is refused.
func (k *logWriter) activateDir(d *nameDir) error {
	if d.role.holdsLog() {
		return k.startSegment(d)
	}
	mark := k.mark
	mark.logElsewhere, mark.end = true, 0
	if err := createLogWatermarkFile(k.s.opt.FS, d.cur, k.s.cluster, &mark); err != nil {
		return fmt.Errorf("journal: write watermark: %w", err)
	}
	d.joined = true
	return nil
}

// closeLog closes the directory's segment and watermark, ignoring errors.
func (d *nameDir) closeLog() {
	if d.log != nil {
		_ = d.log.Close()
	}
	if d.mark != nil {
		_ = d.mark.close()
	}
	d.log = nil
	d.mark = nil
	d.joined = false
}

// allDirsFailedError returns an error that lists the failure of every name directory.
func (s *store) allDirsFailedError() error {
	var errs []error
	for _, d := range s.dirs {
		errs = append(errs, d.err)
	}
	return fmt.Errorf("journal: no name directory is left: %w", errors.Join(errs...))
}

// dropDir takes a directory out of service and leaves its files untouched. Stats.Dirs shows it as
// failed until a checkpoint restores it.
func (s *store) dropDir(d *nameDir, err error) {
	d.closeLog() // a close error is ignored: the directory has already failed
	d.err = err
	var vanished *FileRemovedError
	if errors.As(err, &vanished) && vanished.Name == path.Join(d.path, lockFile) {
		_ = d.releaseLock() // the lock file was deleted, so the lock protects nothing
	}
	s.stats.recordDirStatus(d.path, false, err)
	s.opt.Logger.Error("name directory failed and was taken out of service", "dir", d.path, "error", err)
}
