package array

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"redoubt/dfs"
	"redoubt/internal/backoff"
)

// A rebuild syncs the new disk and saves its progress in the superblocks after this many bytes or
// files, whichever comes first. A restart repeats that much work. Until the sync, each file holds
// up to two descriptors, of the 256 that a server keeps from its connections.
const (
	rebuildSaveBytes = 64 << 20
	rebuildSaveFiles = 64
)

// rebuilder reconstructs the contents of a new disk from the other disks. It processes files in ID
// order and locks each for only a few stripe groups at a time, so that readers and writers can
// continue. The new disk receives writes from the moment it joins.
//
//	file IDs    0 ...... rebuiltID ...... firstNewID ...... nextID
//	             rebuilt           to do            created since it joined
type rebuilder struct {
	a *Array

	mu        sync.Mutex
	status    dfs.ArrayRebuild
	startTime time.Time // start time of the current or latest rebuild
	// idle is closed when no rebuild is running. Each rebuild creates a new channel, so that a
	// waiter can detect that another rebuild has started.
	idle    chan struct{}
	lastErr error
}

func (r *rebuilder) init(a *Array) {
	r.a = a
	r.idle = make(chan struct{})
	close(r.idle)
}

func (r *rebuilder) progress() dfs.ArrayRebuild {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.status
}

// wait blocks until no rebuild is running. It loops because a failed rebuild may be followed
// immediately by one onto a spare.
func (r *rebuilder) wait(ctx context.Context) error {
	for {
		r.mu.Lock()
		idle := r.idle
		r.mu.Unlock()

		select {
		case <-idle:
		case <-ctx.Done():
			return ctx.Err()
		}

		r.mu.Lock()
		isLatest, err := idle == r.idle, r.lastErr
		r.mu.Unlock()
		if isLatest {
			return err
		}
	}
}

// resumeRebuildOrActivateSpare continues an interrupted rebuild, or replaces a failed disk: with
// itself if it has returned, and otherwise with a spare.
func (r *rebuilder) resumeRebuildOrActivateSpare() {
	for _, disk := range r.a.memberDisks() {
		if disk.hasState(Failed) {
			r.a.closeFailedDisk(disk) // it may have failed after Open locked it
		}
	}

	// At most one disk is rebuilding, because Replace rejects a second.
	for _, disk := range r.a.memberDisks() {
		if disk.hasState(Rebuilding) {
			r.startDiskRebuild(disk)
			return
		}
	}

	r.a.rejoinReturnedDisk()
	r.activateSpare()
}

// activateSpare replaces a failed disk, if any, with the first usable spare.
func (r *rebuilder) activateSpare() {
	a := r.a
	for {
		var failed *memberDisk
		for _, disk := range a.memberDisks() {
			if disk.hasState(Failed) {
				failed = disk
			}
		}
		if failed == nil || a.countMembers(Active) < a.geo.Members()-1 || a.background.ctx.Err() != nil {
			return
		}

		a.mu.Lock()
		if len(a.spares) == 0 || a.closed {
			a.mu.Unlock()
			return
		}
		spare := a.spares[0]
		a.spares = a.spares[1:]
		a.mu.Unlock()

		err := a.replaceMemberDisk(failed, spare.Member, spare.fs)
		if err == nil {
			return
		}
		if errors.Is(err, errSlotFilled) { // a stalled disk has returned first
			a.restoreSpare(spare.Dir)
			return
		}
		a.emitEvent(Event{Kind: SpareRefused, Dir: spare.Dir, Err: err})
	}
}

// scheduleSpareActivation runs activateSpare after a disk failure. It uses a goroutine because
// callers hold locks that activateSpare needs.
func (r *rebuilder) scheduleSpareActivation() { r.a.runInBackground(r.activateSpare) }

// startDiskRebuild starts or resumes the rebuild of a disk in the background.
func (r *rebuilder) startDiskRebuild(disk *memberDisk) {
	r.a.mu.Lock()
	defer r.a.mu.Unlock()
	if r.a.background.ctx.Err() != nil {
		return
	}
	r.a.nameLookups = 0 // the owner needs the paths of the files that the rebuild finds corrupt

	r.mu.Lock()
	defer r.mu.Unlock()
	r.startTime = time.Now()
	r.status = dfs.ArrayRebuild{Dir: disk.dir, Place: disk.diskIndex, StartedMS: r.startTime.UnixMilli()}
	idle := make(chan struct{})
	r.idle = idle

	r.a.background.wg.Add(1)
	go func() {
		defer r.a.background.wg.Done()
		r.a.emitEvent(Event{Kind: RebuildStarted, Dir: disk.dir})
		err := r.rebuildAllFiles(disk)
		for isOutOfResources(err) && r.waitForFreeSpace(err) {
			err = r.rebuildAllFiles(disk)
		}

		r.mu.Lock()
		if r.idle == idle { // record the result only if no newer rebuild has started
			r.lastErr = err
			if err == nil {
				r.status = dfs.ArrayRebuild{}
			} else {
				r.status.Err = err.Error()
			}
		}
		r.mu.Unlock()

		if err == nil {
			r.a.emitEvent(Event{Kind: RebuildFinished, Dir: disk.dir})
		} else if r.a.background.ctx.Err() == nil {
			r.a.emitEvent(Event{Kind: RebuildStopped, Dir: disk.dir, Err: err})
			r.activateSpare()
		}
		close(idle)
	}()
}

// diskFullRetryInterval is the time between attempts to continue a rebuild while a disk is full.
const diskFullRetryInterval = 10 * time.Second

// waitForFreeSpace records a disk-full error in the rebuild's status and sleeps until the next
// retry. It returns false if the rebuild is stopped during the sleep.
func (r *rebuilder) waitForFreeSpace(cause error) bool {
	r.mu.Lock()
	r.status.Err = cause.Error()
	r.mu.Unlock()
	return backoff.Sleep(r.a.background.ctx, diskFullRetryInterval) == nil
}

// rebuildAllFiles reconstructs every file's stripe units on the new disk, in file ID order. Files
// created during the rebuild are skipped, because they are written to that disk directly.
func (r *rebuilder) rebuildAllFiles(disk *memberDisk) error {
	a := r.a
	var ids []uint64
	total := a.estimateBytesOnDisk(disk.diskIndex, func(id uint64) {
		if id < disk.firstNewID.Load() && id > disk.rebuiltID.Load() {
			ids = append(ids, id)
		}
	})
	slices.Sort(ids)
	if err := a.flushMetadataLog(); err != nil { // or a crash could restore a file that is not listed
		return err
	}

	r.mu.Lock()
	r.status.TotalFiles, r.status.TotalBytes = r.status.Files+len(ids), total
	r.status.Err = ""
	r.mu.Unlock()

	for len(ids) > 0 {
		done, err := r.rebuildNextFiles(disk, ids[:min(len(ids), rebuildSaveFiles)])
		ids = ids[done:]
		// Files that needed the former log must not be rebuilt again once it is removed.
		if err == nil && (len(ids) > 0 || len(disk.filesToRepair) > 0) {
			err = a.saveRebuildProgress()
		}
		if err != nil {
			return err
		}
	}

	if err := a.finishRebuild(disk); err != nil {
		return err
	}
	a.repairFilesAfterRebuild(disk)
	return nil
}

// rebuildNextFiles rebuilds files until it has written rebuildSaveBytes or meets an error, and then
// syncs them together. It returns how many are durable on the new disk.
func (r *rebuilder) rebuildNextFiles(disk *memberDisk, ids []uint64) (done int, err error) {
	batch := unitFileBatch{disk: disk}
	defer batch.close()

	limit := r.progress().Bytes + rebuildSaveBytes
	for done < len(ids) && r.progress().Bytes < limit {
		if err = r.a.rebuildFileOnNewDisk(r, disk, ids[done], &batch); err != nil {
			break
		}
		done++
		r.mu.Lock()
		r.status.Files++
		r.mu.Unlock()
	}

	if done == 0 || (err != nil && disk.hasState(Failed)) {
		return 0, err
	}
	if err := batch.sync(); err != nil {
		return 0, r.a.failRebuild(disk, err)
	}
	disk.rebuiltID.Store(ids[done-1]) // not earlier, since any superblock write would save it
	return done, err
}

// failRebuild handles an I/O error of the new disk, and returns the error that ends the attempt.
func (a *Array) failRebuild(disk *memberDisk, err error) error {
	_ = a.markDiskFailed(disk, err) // returns nil or err
	return cmp.Or(disk.failureCause(), a.checkCanRebuild(disk), err)
}

func (a *Array) saveRebuildProgress() error {
	a.logMu.Lock()
	defer a.logMu.Unlock()
	if err := a.persistDiskFailuresLocked(); err != nil {
		return err
	}
	return a.writeSuperblocksLocked(a.events.Load())
}

// finishRebuild makes a fully rebuilt disk active.
func (a *Array) finishRebuild(disk *memberDisk) error {
	a.logMu.Lock()
	defer a.logMu.Unlock()

	if err := a.persistDiskFailuresLocked(); err != nil {
		return err
	}
	if err := a.checkCanRebuild(disk); err != nil {
		return err
	}
	if err := disk.removeFormerLog(); err != nil {
		return a.failRebuild(disk, err)
	}

	// Use compare-and-swap, so that a disk that has just failed is not made active.
	disk.state.CompareAndSwap(uint32(Rebuilding), uint32(Active))
	if disk.hasState(Failed) {
		return disk.failureCause()
	}
	a.superblocksStale.Store(true)
	return a.persistDiskFailuresLocked()
}

// rebuildFileOnNewDisk reconstructs one file's stripe units on the new disk, and adds them to
// batch. Concurrent writes to the file go to that disk directly.
//
// It syncs a changed file. Otherwise a crash could revert the file to old stripes that the rebuild
// skipped because they were being overwritten (TestDiskReplacementDuringOverwrite). If the sync
// fails, it rebuilds those old stripes as well.
func (a *Array) rebuildFileOnNewDisk(
	rebuild *rebuilder, disk *memberDisk, fileID uint64, batch *unitFileBatch,
) error {
	file, state := a.acquireFileReference(fileID)
	if file == nil {
		return a.flushMetadataLog() // the file was removed concurrently, and a crash must not restore it
	}
	// Ignore the error: the file's next sync tries again.
	defer func() { _ = a.dropFileReference(file, state) }()

	if err := a.rebuildStripes(rebuild, disk, file, state, a.writtenStripeLayoutLocked); err != nil {
		return err
	}
	if a.syncFileIfDirty(file, state) != nil { // no need to return this error: the file's writer gets it
		if err := a.flushMetadataLog(); err != nil {
			return err
		}
		if err := a.rebuildStripes(rebuild, disk, file, state, a.loggedStripeLayoutLocked); err != nil {
			return err
		}
	}

	if err := batch.add(file, state); err != nil {
		return a.failRebuild(disk, err)
	}
	return nil
}

// checkCanRebuild returns an error if the rebuild of a disk must stop, because it was replaced or a
// second disk has failed.
func (a *Array) checkCanRebuild(disk *memberDisk) error {
	if a.memberDisks()[disk.diskIndex] != disk {
		return fmt.Errorf("array: another directory has replaced %s", disk.dir)
	}
	if a.countMembers(Active) < a.geo.Members()-1 {
		return a.checkAtMostOneDiskLost()
	}
	return nil
}

// rebuildStripes rebuilds a file in batches, releasing the file's lock between batches so that
// writes can proceed. Corrupt stripes are reported once per file and do not stop the rebuild.
func (a *Array) rebuildStripes(
	rebuild *rebuilder, disk *memberDisk, file *inode, state *fileState, layout stripeLayoutFunc,
) error {
	corrupt := false
	for stripe := int64(0); ; stripe += rebuildBatchGroups * int64(a.rows) {
		if err := a.background.ctx.Err(); err != nil {
			return err
		}
		if err := a.checkCanRebuild(disk); err != nil {
			return err
		}

		written, more, hasCorruptStripe, err := a.rebuildNextStripesOfFile(file, state, disk, layout, stripe)
		if err != nil {
			return err
		}
		corrupt = corrupt || hasCorruptStripe

		rebuild.mu.Lock()
		rebuild.status.Bytes += written
		elapsed, totalWritten := time.Since(rebuild.startTime), rebuild.status.Bytes
		rebuild.mu.Unlock()
		if !more {
			break
		}
		if err := rebuild.throttle(elapsed, totalWritten); err != nil {
			return err
		}
	}

	if corrupt {
		a.emitEvent(Event{
			Kind: StripeCorrupt,
			Dir:  disk.dir,
			File: a.filePathForMessages(file),
			Err:  errTooManyBadUnits,
		})
	}
	return nil
}

// syncFileIfDirty syncs a file's pending changes, so that the rebuild copies the state that would
// survive a crash.
func (a *Array) syncFileIfDirty(file *inode, state *fileState) error {
	state.io.Lock()
	dirty := state.changed || state.commitRecord > a.durable.Load()
	state.io.Unlock()
	if !dirty {
		return nil
	}
	return a.syncFile(file, state)
}

// throttle sleeps to keep the rebuild within the configured rate. The rate is averaged over the
// whole rebuild, so a slow period can be followed by a faster one.
func (r *rebuilder) throttle(elapsed time.Duration, bytesWritten int64) error {
	rate := r.a.cfg.RebuildRate
	if rate <= 0 {
		return nil
	}
	target := time.Duration(float64(bytesWritten) / float64(rate) * float64(time.Second))
	if target <= elapsed {
		return nil
	}
	return backoff.Sleep(r.a.background.ctx, target-elapsed)
}

// rebuildBatchGroups is how many groups of stripes a rebuild processes before it releases the
// file's lock, so that writers can proceed.
const rebuildBatchGroups = 8

// survivingStripeUnits holds consecutive stripes that were read from the other disks to rebuild a
// new one.
type survivingStripeUnits struct {
	group   *stripeGroup
	results [maxRows]stripeReadResult
}

// rebuildNextStripesOfFile rebuilds the next part of a file on the new disk, overlapping reads with
// writes. It reports whether the file has more stripes, and whether any stripe was too corrupt to
// rebuild.
func (a *Array) rebuildNextStripesOfFile(
	file *inode, state *fileState, disk *memberDisk, layout stripeLayoutFunc, firstStripe int64,
) (written int64, more, corrupt bool, err error) {
	state.io.Lock()
	defer state.io.Unlock()

	view, bytesToRebuild := layout(file, state)
	stripeSize := a.geo.StripeBytes()
	endStripe := firstStripe + rebuildBatchGroups*int64(a.rows)

	inputs := make(chan *survivingStripeUnits, 1)
	go func() {
		defer close(inputs)
		limit := min(endStripe*stripeSize, view.size)
		for stripe := firstStripe; stripe == firstStripe || stripe*stripeSize < limit; stripe += int64(a.rows) {
			input := &survivingStripeUnits{group: a.newStripeGroup(stripe)}
			isNeeded := func(row, _ int) bool { return bytesToRebuild(stripe+int64(row)) > 0 }
			a.readStripes(file, state, input.group, 0, a.rows, view.slotMap, isNeeded, &input.results)
			inputs <- input
		}
	}()

	// Drain the channel even after an error, so that the reader ends before state.io is released.
	for input := range inputs {
		if err == nil {
			count, isCorrupt, writeErr := a.rebuildStripeGroup(file, state, disk, input, view, bytesToRebuild)
			written += count
			corrupt = corrupt || isCorrupt
			err = writeErr
		}
		a.freeStripeGroup(input.group)
	}
	return written, endStripe*stripeSize < view.size, corrupt, err
}

// rebuildStripeGroup reconstructs and writes the new disk's part of a group of consecutive stripes.
func (a *Array) rebuildStripeGroup(
	file *inode,
	state *fileState,
	disk *memberDisk,
	input *survivingStripeUnits,
	view fileView,
	bytesToRebuild func(int64) int64,
) (written int64, corrupt bool, err error) {
	var rowsToWrite [maxRows]bool
	for row := range a.rows {
		length := bytesToRebuild(input.group.first + int64(row))
		if length == 0 {
			continue
		}
		result := &input.results[row]
		if err := result.checkDescriptors(); err != nil {
			return written, corrupt, err
		}

		a.markBadStripeUnits(input.group, file.id, row, result)
		if _, err := a.reconstructStripeUnit(input.group, file.id, row, result, length); err != nil {
			isRecovered, err := a.recoverStripeWithOldUnit(file, state, disk, input, row, view)
			if err != nil {
				return written, corrupt, err
			}
			if !isRecovered {
				corrupt = true
				a.recordCorruptStripe(file)
				continue
			}
		}

		input.group.fill[row], rowsToWrite[row] = result.fill, true
		written += int64(a.stripeUnitSizeOnDisk(input.group, file.id, row, disk.diskIndex))
	}

	if err := a.writeStripeUnitsToDisk(file, state, input.group, &rowsToWrite, view.slotMap, disk); err != nil {
		if err := a.markDiskFailed(disk, err); err != nil {
			return written, corrupt, err
		}
	}
	if disk.hasState(Failed) {
		return written, corrupt, fmt.Errorf("array: %s failed: %w", disk.dir, disk.failureCause())
	}
	return written, corrupt, nil
}

// A stripeLayoutFunc describes one version of a file for a disk rebuild. It returns the stripes'
// locations, and a function for the number of bytes to rebuild in each stripe. The caller must hold
// fileState.io.
type stripeLayoutFunc func(*inode, *fileState) (view fileView, bytesToRebuild func(stripe int64) int64)

// loggedStripeLayoutLocked returns the locations and lengths of a file's stripes as of its last
// sync.
func (a *Array) loggedStripeLayoutLocked(file *inode, _ *fileState) (fileView, func(int64) int64) {
	view := fileView{slotMap: file.slotMap, size: file.loggedSize}
	return view, func(stripe int64) int64 { return view.stripeLength(a, stripe) }
}

// writtenStripeLayoutLocked returns the locations and lengths of a file's stripes on disk,
// including unsynced ones. It omits stripes with buffered changes, which will be rewritten anyway.
func (a *Array) writtenStripeLayoutLocked(file *inode, state *fileState) (fileView, func(int64) int64) {
	state.pendingWrites.Wait()
	if state.syncFailed {
		return a.loggedStripeLayoutLocked(file, state)
	}

	view := fileView{slotMap: state.slotMap, size: state.stripedSize}
	state.mu.RLock()
	defer state.mu.RUnlock()
	inMemory := map[int64]bool{}
	for first, group := range state.groups {
		for row := range a.rows {
			if group.dirty[row] {
				inMemory[first+int64(row)] = true
			}
		}
	}

	return view, func(stripe int64) int64 {
		if inMemory[stripe] {
			return 0
		}
		return view.stripeLength(a, stripe)
	}
}

// acquireFileReference keeps the file with the given ID from being deleted on disk until
// dropFileReference is called. It returns nil if the file no longer exists.
func (a *Array) acquireFileReference(fileID uint64) (*inode, *fileState) {
	a.mu.Lock()
	defer a.mu.Unlock()
	file := a.tree.files[fileID]
	if file == nil {
		return nil, nil
	}

	if file.state == nil {
		file.state = newFileState(a, file)
	}
	file.refs++
	return file, file.state
}

// maxNameLookups limits how many files are identified by path in error messages. Finding a path
// walks the whole tree, so further files are identified by ID.
const maxNameLookups = 1000

func (a *Array) filePathForMessages(file *inode) (name string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.nameLookups++
	if a.nameLookups > maxNameLookups {
		return fmt.Sprintf("file %x", file.id)
	}

	a.tree.walk(a.tree.root, "", func(full string, entry *dirent) {
		if entry.file == file && (name == "" || full < name) {
			name = full
		}
	})
	return name
}
