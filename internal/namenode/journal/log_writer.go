package journal

import (
	"errors"
	"fmt"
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

// logWriter writes the edit log to all name directories, along with the watermark files that record
// how far it reached. One goroutine calls its methods; others queue functions for it on
// store.queue.
type logWriter struct {
	s     *store
	next  dfs.TxID // TxID of the next record; all earlier ones are durable
	first dfs.TxID // first TxID of the in-progress segment
	epoch uint64   // epoch of the in-progress segment, higher than any found at startup
	// mark is the content of the watermark files. It is the same for all directories, except for
	// the log offset.
	mark      watermark
	hardState *hardStateRecord // the Raft hard state in every directory, or nil
	// unused holds a token during waitForWork. A goroutine that takes the token may use the
	// logWriter until it puts the token back.
	unused chan struct{}

	batchBuf []*editlog.Batch // scratch list of the batches to append, to avoid allocation
	// hasSyncMarker is set if the log ends with an empty batch that marks all edits as synced.
	hasSyncMarker     bool
	syncMarker        editlog.Batch // the empty batch that is appended as a sync marker
	idleTimer         *time.Timer
	lastWatermarkSync time.Time  // when the watermarks were last synced
	editedAt          time.Time  // when the last record was synced; zero until the first one
	lastFileCheck     time.Time  // when the open files were last checked to exist
	activeBuf         []*nameDir // scratch list of the active log directories
}

// waitForWork blocks until a proposal or function is queued. After an idle period it appends a sync
// marker, an empty batch which proves that the previous batch was durable. Without the marker,
// corruption of the last batch would look like a torn write.
func (w *logWriter) waitForWork() {
	if w.s.fatalError() != nil {
		<-w.s.queue.wake
		return
	}

	w.resetIdleTimer()
	timedOut := false
	w.unused <- struct{}{}
	select {
	case <-w.s.queue.wake:
	case <-w.idleTimer.C:
		timedOut = true
	}
	<-w.unused

	if !timedOut || w.s.fatalError() != nil {
		return
	}
	if w.checkForDeletedFilesIfDue() != nil || !w.needsSyncMarker() {
		return
	}

	w.syncMarker.Reset(w.next)
	w.hasSyncMarker = true
	err := w.appendAndSync(&w.syncMarker)
	if err == nil {
		err = w.syncWatermarks()
	}
	if err != nil {
		w.s.stopWithFatalError(err)
	}
}

func (w *logWriter) needsSyncMarker() bool {
	return !w.hasSyncMarker && w.s.opt.SyncMarkerDelay >= 0
}

func (w *logWriter) resetIdleTimer() {
	if w.needsSyncMarker() {
		w.idleTimer.Reset(w.s.opt.SyncMarkerDelay)
	} else {
		w.idleTimer.Reset(max(fileCheckInterval, w.s.opt.IdleCheckInterval))
	}
}

// appendAndSync appends and syncs batches in all log directories in parallel, then updates the
// watermark files, which are synced only periodically. It drops a directory that fails, and returns
// an error if none remains.
func (w *logWriter) appendAndSync(batches ...*editlog.Batch) error {
	syncInterval := w.s.opt.SyncMarkerDelay
	watermarkSyncDue := syncInterval > 0 && time.Since(w.lastWatermarkSync) >= syncInterval
	if watermarkSyncDue {
		w.lastWatermarkSync = time.Now()
	}

	w.batchBuf = append(w.batchBuf[:0], batches...)
	last := batches[len(batches)-1].Last()
	w.mark.durable = last
	if w.s.raft.committed != nil {
		w.mark.applied = w.s.raft.committed()
	}

	encode := func(d *nameDir) { d.log.EncodeBatches(w.batchBuf...) }
	appendToDir := func(d *nameDir) error {
		if !watermarkSyncDue {
			return d.log.Append(w.batchBuf...)
		}
		// The watermark file still describes the previous append, so the two syncs may finish in
		// either order.
		syncResult := make(chan error, 1)
		go func() { syncResult <- d.mark.sync() }()
		err := d.log.Append(w.batchBuf...)
		return errors.Join(err, <-syncResult)
	}
	err := w.forEachLogDir(appendToDir, encode)
	if err != nil {
		return err
	}

	// Startup insists on what any watermark promises, so every directory must have it by now.
	err = w.forEachLogDir(func(d *nameDir) error { return d.updateWatermark(w.mark) }, nil)
	if err != nil {
		return err
	}

	hasRecords := last >= w.next // a sync marker has none
	if hasRecords {
		w.hasSyncMarker = false
		w.editedAt = time.Now()
		w.publishLogEnd()
	}
	w.next = last + 1
	w.s.durable.txid.Store(uint64(last))
	return nil
}

// updateWatermark writes the directory's watermark file, adding its current log offset.
func (d *nameDir) updateWatermark(mark watermark) error {
	mark.end = d.log.Size()
	return d.mark.write(&mark)
}

func (w *logWriter) writeAppliedTxIDToWatermarks() error {
	w.mark.applied = w.s.raft.committed()
	return w.forEachLogDir(func(d *nameDir) error { return d.updateWatermark(w.mark) }, nil)
}

func (w *logWriter) syncWatermarks() error {
	w.lastWatermarkSync = time.Now()
	return w.forEachLogDir(func(d *nameDir) error { return d.mark.sync() }, nil)
}

// raiseIDFloors durably raises the lower bounds for new block IDs and generation stamps. They are
// stored outside the edit log, so no ID is reused even if the log's tail is lost.
func (w *logWriter) raiseIDFloors(floors Floors) error {
	if err := w.s.fatalError(); err != nil {
		return err
	}

	floors = w.mark.floors.fieldwiseMax(floors)
	if floors == w.mark.floors {
		return nil
	}

	w.mark.floors = floors
	writeAndSync := func(d *nameDir) error {
		if err := d.updateWatermark(w.mark); err != nil {
			return err
		}
		return d.mark.sync()
	}
	if err := w.forEachLogDir(writeAndSync, nil); err != nil {
		return err
	}

	w.s.durable.raiseIDFloors(floors)
	w.publishLogEnd()
	return nil
}

// forEachLogDir calls do(d) in parallel for every active edit log directory d, and takes those that
// fail out of service. before, if not nil, runs once beforehand, on the first directory.
func (w *logWriter) forEachLogDir(do func(*nameDir) error, before func(*nameDir)) error {
	active := w.activeBuf[:0]
	for _, d := range w.s.dirs {
		if d.log != nil {
			active = append(active, d)
		}
	}
	w.activeBuf = active
	if len(active) == 0 {
		return w.s.allDirsFailedError()
	}

	if before != nil {
		before(active[0])
	}
	if len(active) == 1 {
		if err := do(active[0]); err != nil {
			w.s.dropDir(active[0], err)
			return w.s.allDirsFailedError()
		}
		return nil
	}
	return w.runOnDirsInParallel(active, do)
}

func (w *logWriter) runOnDirsInParallel(dirs []*nameDir, do func(*nameDir) error) error {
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
			w.s.dropDir(dirs[i], err)
			failed++
		}
	}
	if failed == len(dirs) {
		return w.s.allDirsFailedError()
	}
	return nil
}

// roll finalizes the in-progress segment, unless it is empty, and starts the next. A finalized
// segment can be copied and purged. Any error except a *FDLimitError stops the journal.
func (w *logWriter) roll() error {
	if err := w.s.fatalError(); err != nil {
		return err
	}
	if w.first == w.next {
		return nil
	}
	if err := w.checkFreeDescriptors(); err != nil {
		return err
	}

	if err := w.switchSegment(); err != nil {
		w.s.stopWithFatalError(err)
		return w.s.fatalError()
	}
	return nil
}

// switchSegment finalizes the current segment and starts the next in every directory.
func (w *logWriter) switchSegment() error {
	if err := w.forEachLogDir(func(d *nameDir) error { return d.log.Finalize() }, nil); err != nil {
		return err
	}

	w.first, w.hasSyncMarker = w.next, true
	w.mark.segment = w.first
	w.s.stats.recordCurrentSegment(w.first)
	defer w.publishLogEnd()
	return w.forEachLogDir(w.startSegment, nil)
}

// startSegment creates the in-progress segment in d, and a new watermark file if d had failed.
func (w *logWriter) startSegment(d *nameDir) error {
	w.s.makeSpaceForSmallFiles(d)
	log, err := editlog.Create(w.s.opt.FS, d.cur, editlog.WriterOptions{
		First:        w.first,
		Epoch:        w.epoch,
		Cluster:      w.s.cluster,
		Replicated:   w.s.raft.enabled,
		PreallocSize: w.s.opt.FillChunk,
		// Recovery and truncation leave a segment in place if it has no valid record.
		Replace:   true,
		FreeSpace: func() bool { return w.s.releaseBallast(d) },
	})
	if err != nil {
		return err
	}

	mark := w.mark
	mark.end = log.Size()
	if d.mark == nil {
		d.mark, err = newWatermarkWriter(w.s.opt.FS, d.cur, w.s.cluster, &mark)
	} else {
		err = d.mark.write(&mark)
		if err == nil {
			err = d.mark.sync()
		}
	}
	if err != nil {
		_ = log.Close() // best-effort cleanup; the original error is returned
		return err
	}

	d.log = log
	return nil
}

// reactivateFailedDir writes the Raft hard state, if any, to a failed directory and reactivates it.
func (w *logWriter) reactivateFailedDir(d *nameDir) error {
	if w.hardState != nil {
		if err := w.hardState.write(w.s.opt.FS, d.cur); err != nil {
			return err
		}
	}

	d.err = w.activateDir(d)
	return d.err
}

// activateDir puts a name directory in service and starts a log segment in it. In an image-only
// directory it instead records that the log is stored elsewhere, so that a startup without the log
// fails.
func (w *logWriter) activateDir(d *nameDir) error {
	if d.role.holdsLog() {
		return w.startSegment(d)
	}

	mark := w.mark
	mark.logElsewhere, mark.end = true, 0
	if err := createLogWatermarkFile(w.s.opt.FS, d.cur, w.s.cluster, &mark); err != nil {
		return fmt.Errorf("journal: write watermark: %w", err)
	}
	d.imageOnlyActive = true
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
	d.imageOnlyActive = false
}

// allDirsFailedError returns an error that lists the failure of every name directory.
func (s *store) allDirsFailedError() error {
	var errs []error
	for _, d := range s.dirs {
		errs = append(errs, d.err)
	}
	return fmt.Errorf("journal: no name directory is left: %w", errors.Join(errs...))
}

// dropDir takes a directory out of service and leaves its files untouched. It closes them all, the
// lock too, so that the disk can be unmounted. Stats.Dirs shows the directory as failed until a
// checkpoint restores it.
func (s *store) dropDir(d *nameDir, err error) {
	d.closeLog()
	_ = d.releaseLock() // the directory has already failed
	d.err = err
	s.stats.recordDirStatus(d.path, false, err)
	s.opt.Logger.Error("name directory failed and was taken out of service", "dir", d.path, "err", err)
}
