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
	a             *Array
	ctx           context.Context
	cancel        context.CancelFunc
	wg            sync.WaitGroup
	sparesEnabled bool // hot spares are allowed to replace failed disks; guarded by Array.mu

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
	r.ctx, r.cancel = context.WithCancel(context.Background())
	r.idle = make(chan struct{})
	close(r.idle)
}

func (r *rebuilder) stop() {
	r.a.mu.Lock()
	r.cancel()
	r.a.mu.Unlock()
	r.wg.Wait()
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
		same, err := idle == r.idle, r.lastErr
		r.mu.Unlock()
		if same {
			return err
		}
	}
}

// resumeRebuildOrActivateSpare continues an interrupted rebuild, or replaces a failed disk: with
// itself if it has returned, and otherwise with a spare.
func (r *rebuilder) resumeRebuildOrActivateSpare() {
	r.a.mu.Lock()
	r.sparesEnabled = true
	r.a.mu.Unlock()
	for _, m := range r.a.memberDisks() {
		if m.hasState(Failed) {
			r.a.closeFailedDisk(m) // it may have failed after Open locked it
		}
	}
	// At most one disk is rebuilding, because Replace rejects a second.
	for _, m := range r.a.memberDisks() {
		if m.hasState(Rebuilding) {
			r.startDiskRebuild(m)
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
		for _, m := range a.memberDisks() {
			if m.hasState(Failed) {
				failed = m
			}
		}
		if failed == nil || a.countMembers(Active) < a.geo.Members()-1 || r.ctx.Err() != nil {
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
func (r *rebuilder) scheduleSpareActivation() { r.runInBackground(r.activateSpare) }

// runInBackground runs f on a goroutine that Close waits for. It does nothing unless the array is
// open.
func (r *rebuilder) runInBackground(f func()) {
	r.a.mu.Lock()
	defer r.a.mu.Unlock()
	r.runInBackgroundLocked(f)
}

// runInBackgroundLocked is like runInBackground for a caller that holds Array.mu.
func (r *rebuilder) runInBackgroundLocked(f func()) {
	if r.sparesEnabled && r.ctx.Err() == nil {
		r.wg.Go(f)
	}
}

// startDiskRebuild starts or resumes the rebuild of a disk in the background.
func (r *rebuilder) startDiskRebuild(m *memberDisk) {
	r.a.mu.Lock()
	defer r.a.mu.Unlock()
	if r.ctx.Err() != nil {
		return
	}
	r.a.nameLookups = 0 // the owner needs the paths of the files that the rebuild finds corrupt

	r.mu.Lock()
	defer r.mu.Unlock()
	r.startTime = time.Now()
	r.status = dfs.ArrayRebuild{Dir: m.dir, Place: m.diskIndex, StartedMS: r.startTime.UnixMilli()}
	idle := make(chan struct{})
	r.idle = idle

	r.wg.Add(1)
	go func() {
		defer r.wg.Done()
		r.a.emitEvent(Event{Kind: RebuildStarted, Dir: m.dir})
		err := r.rebuildAllFiles(m)
		for isOutOfResources(err) && r.waitForFreeSpace(err) {
			err = r.rebuildAllFiles(m)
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
			r.a.emitEvent(Event{Kind: RebuildFinished, Dir: m.dir})
		} else if r.ctx.Err() == nil {
			r.a.emitEvent(Event{Kind: RebuildStopped, Dir: m.dir, Err: err})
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
	return backoff.Sleep(r.ctx, diskFullRetryInterval) == nil
}

// rebuildAllFiles reconstructs every file's stripe units on the new disk m, in file ID order. Files
// created during the rebuild are skipped, because they are written to m directly.
func (r *rebuilder) rebuildAllFiles(m *memberDisk) error {
	a := r.a
	var ids []uint64
	total := a.estimateBytesOnDisk(m.diskIndex, func(id uint64) {
		if id < m.firstNewID.Load() && id > m.rebuiltID.Load() {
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
		done, err := r.rebuildNextFiles(m, ids[:min(len(ids), rebuildSaveFiles)])
		ids = ids[done:]
		// Files that needed the former log must not be rebuilt again once it is removed.
		if err == nil && (len(ids) > 0 || len(m.filesToRepair) > 0) {
			err = a.saveRebuildProgress()
		}
		if err != nil {
			return err
		}
	}

	if err := a.finishRebuild(m); err != nil {
		return err
	}
	a.repairFilesAfterRebuild(m)
	return nil
}

// rebuildNextFiles rebuilds files until it has written rebuildSaveBytes or meets an error, and then
// syncs them together. It returns how many are durable on the new disk m.
func (r *rebuilder) rebuildNextFiles(m *memberDisk, ids []uint64) (done int, err error) {
	batch := unitFileBatch{m: m}
	defer batch.close()

	limit := r.progress().Bytes + rebuildSaveBytes
	for done < len(ids) && r.progress().Bytes < limit {
		if err = r.a.rebuildFileOnNewDisk(r, m, ids[done], &batch); err != nil {
			break
		}
		done++
		r.mu.Lock()
		r.status.Files++
		r.mu.Unlock()
	}

	if done == 0 || (err != nil && m.hasState(Failed)) {
		return 0, err
	}
	if err := batch.sync(); err != nil {
		return 0, r.a.failRebuild(m, err)
	}
	m.rebuiltID.Store(ids[done-1]) // not earlier, since any superblock write would save it
	return done, err
}

// failRebuild handles an I/O error of the new disk m, and returns the error that ends the attempt.
func (a *Array) failRebuild(m *memberDisk, err error) error {
	_ = a.markDiskFailed(m, err) // returns nil or err
	return cmp.Or(m.failureCause(), a.checkCanRebuild(m), err)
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
func (a *Array) finishRebuild(m *memberDisk) error {
	a.logMu.Lock()
	defer a.logMu.Unlock()

	if err := a.persistDiskFailuresLocked(); err != nil {
		return err
	}
	if err := a.checkCanRebuild(m); err != nil {
		return err
	}
	if err := m.removeFormerLog(); err != nil {
		return a.failRebuild(m, err)
	}

	// Use compare-and-swap, so that a disk that has just failed is not made active.
	m.state.CompareAndSwap(uint32(Rebuilding), uint32(Active))
	if m.hasState(Failed) {
		return m.failureCause()
	}
	a.superblocksStale.Store(true)
	return a.persistDiskFailuresLocked()
}

// rebuildFileOnNewDisk reconstructs one file's stripe units on the new disk m, and adds them to
// batch. Concurrent writes to the file go to m directly.
//
// It syncs a changed file. Otherwise a crash could revert the file to old stripes that the rebuild
// skipped because they were being overwritten (TestDiskReplacementDuringOverwrite). If the sync
// fails, it rebuilds those old stripes as well.
func (a *Array) rebuildFileOnNewDisk(b *rebuilder, m *memberDisk, fileID uint64, batch *unitFileBatch) error {
	n, w := a.acquireFileReference(fileID)
	if n == nil {
		return a.flushMetadataLog() // the file was removed concurrently, and a crash must not restore it
	}
	defer func() { _ = a.dropFileReference(n, w) }() // ignore the error: the file's next sync tries again

	if err := a.rebuildStripes(b, m, n, w, a.writtenStripeLayoutLocked); err != nil {
		return err
	}
	if a.syncFileIfDirty(n, w) != nil { // no need to return this error: the file's writer gets it
		if err := a.flushMetadataLog(); err != nil {
			return err
		}
		if err := a.rebuildStripes(b, m, n, w, a.loggedStripeLayoutLocked); err != nil {
			return err
		}
	}

	if err := batch.add(n, w); err != nil {
		return a.failRebuild(m, err)
	}
	return nil
}

// checkCanRebuild returns an error if the rebuild of disk m must stop, because m was replaced or a
// second disk has failed.
func (a *Array) checkCanRebuild(m *memberDisk) error {
	if a.memberDisks()[m.diskIndex] != m {
		return fmt.Errorf("array: another directory has replaced %s", m.dir)
	}
	if a.countMembers(Active) < a.geo.Members()-1 {
		return a.checkAtMostOneDiskLost()
	}
	return nil
}

// rebuildStripes rebuilds a file in batches, releasing the file's lock between batches so that
// writes can proceed. Corrupt stripes are reported once per file and do not stop the rebuild.
func (a *Array) rebuildStripes(
	b *rebuilder, m *memberDisk, n *inode, state *fileState, layout stripeLayoutFunc,
) error {
	corrupt := false
	for stripe := int64(0); ; stripe += rebuildBatchGroups * int64(a.rows) {
		if err := b.ctx.Err(); err != nil {
			return err
		}
		if err := a.checkCanRebuild(m); err != nil {
			return err
		}

		count, more, bad, err := a.rebuildNextStripesOfFile(n, state, m, layout, stripe)
		if err != nil {
			return err
		}
		corrupt = corrupt || bad

		b.mu.Lock()
		b.status.Bytes += count
		spent, done := time.Since(b.startTime), b.status.Bytes
		b.mu.Unlock()
		if !more {
			break
		}
		if err := b.throttle(spent, done); err != nil {
			return err
		}
	}

	if corrupt {
		a.emitEvent(Event{Kind: StripeCorrupt, Dir: m.dir, File: a.filePathForMessages(n), Err: errTooManyBadUnits})
	}
	return nil
}

// syncFileIfDirty syncs a file's pending changes, so that the rebuild copies the state that would
// survive a crash.
func (a *Array) syncFileIfDirty(n *inode, state *fileState) error {
	state.io.Lock()
	dirty := state.changed || state.commitRecord > a.durable.Load()
	state.io.Unlock()
	if !dirty {
		return nil
	}
	return a.syncFile(n, state)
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
	return backoff.Sleep(r.ctx, target-elapsed)
}

// rebuildBatchGroups is how many groups of stripes a rebuild processes before it releases the
// file's lock, so that writers can proceed.
const rebuildBatchGroups = 8

// survivingStripeUnits holds consecutive stripes that were read from the other disks to rebuild a
// new one.
type survivingStripeUnits struct {
	g     *stripeGroup
	infos [maxRows]stripeReadResult
}

// rebuildNextStripesOfFile rebuilds the next part of a file on the new disk, overlapping reads with
// writes. It reports whether the file has more stripes, and whether any stripe was too corrupt to
// rebuild.
func (a *Array) rebuildNextStripesOfFile(
	n *inode, state *fileState, m *memberDisk, layout stripeLayoutFunc, firstStripe int64,
) (written int64, more, corrupt bool, err error) {
	state.io.Lock()
	defer state.io.Unlock()

	v, need := layout(n, state)
	sb := a.geo.StripeBytes()
	end := firstStripe + rebuildBatchGroups*int64(a.rows)

	read := make(chan *survivingStripeUnits, 1)
	go func() {
		defer close(read)
		for at := firstStripe; at == firstStripe || (at < end && at*sb < v.size); at += int64(a.rows) {
			x := &survivingStripeUnits{g: a.newStripeGroup(at)}
			a.readStripes(n, state, x.g, 0, a.rows, v.slotMap, func(r, _ int) bool { return need(at+int64(r)) > 0 }, &x.infos)
			read <- x
		}
	}()

	// Drain the channel even after an error, so that the reader ends before state.io is released.
	for x := range read {
		if err == nil {
			count, bad, werr := a.rebuildStripeGroup(n, state, m, x, v, need)
			written += count
			corrupt = corrupt || bad
			err = werr
		}
		a.freeStripeGroup(x.g)
	}
	return written, end*sb < v.size, corrupt, err
}

// rebuildStripeGroup reconstructs and writes the new disk's part of a group of consecutive stripes.
func (a *Array) rebuildStripeGroup(
	n *inode,
	state *fileState,
	m *memberDisk,
	input *survivingStripeUnits,
	v fileView,
	bytesToRebuild func(int64) int64,
) (written int64, corrupt bool, err error) {
	var rows [maxRows]bool
	for r := range a.rows {
		length := bytesToRebuild(input.g.first + int64(r))
		if length == 0 {
			continue
		}
		result := &input.infos[r]
		if err := result.checkDescriptors(); err != nil {
			return written, corrupt, err
		}

		a.markBadStripeUnits(input.g, n.id, r, result)
		if _, err := a.reconstructStripeUnit(input.g, n.id, r, result, length); err != nil {
			isRecovered, err := a.recoverStripeWithOldUnit(n, state, m, input, r, v)
			if err != nil {
				return written, corrupt, err
			}
			if !isRecovered {
				corrupt = true
				a.recordCorruptStripe(n)
				continue
			}
		}

		input.g.fill[r], rows[r] = result.fill, true
		written += int64(a.stripeUnitSizeOnDisk(input.g, n.id, r, m.diskIndex))
	}

	if err := a.writeStripeUnitsToDisk(n, state, input.g, &rows, v.slotMap, m); err != nil {
		if err := a.markDiskFailed(m, err); err != nil {
			return written, corrupt, err
		}
	}
	if m.hasState(Failed) {
		return written, corrupt, fmt.Errorf("array: %s failed: %w", m.dir, m.failureCause())
	}
	return written, corrupt, nil
}

// A stripeLayoutFunc describes one version of a file for a disk rebuild. It returns the stripes'
// locations, and a function for the number of bytes to rebuild in each stripe. The caller must hold
// fileState.io.
type stripeLayoutFunc func(*inode, *fileState) (v fileView, need func(stripe int64) int64)

// loggedStripeLayoutLocked returns the locations and lengths of a file's stripes as of its last
// sync.
func (a *Array) loggedStripeLayoutLocked(n *inode, _ *fileState) (fileView, func(int64) int64) {
	v := fileView{slotMap: n.slotMap, size: n.loggedSize}
	return v, func(stripe int64) int64 { return v.stripeLength(a, stripe) }
}

// writtenStripeLayoutLocked returns the locations and lengths of a file's stripes on disk,
// including unsynced ones. It omits stripes with buffered changes, which will be rewritten anyway.
func (a *Array) writtenStripeLayoutLocked(n *inode, state *fileState) (fileView, func(int64) int64) {
	state.pendingWrites.Wait()
	if state.syncFailed {
		return a.loggedStripeLayoutLocked(n, state)
	}

	v := fileView{slotMap: state.slotMap, size: state.stripedSize}
	state.mu.RLock()
	defer state.mu.RUnlock()
	inMemory := map[int64]bool{}
	for first, g := range state.groups {
		for r := range a.rows {
			if g.dirty[r] {
				inMemory[first+int64(r)] = true
			}
		}
	}

	return v, func(stripe int64) int64 {
		if inMemory[stripe] {
			return 0
		}
		return v.stripeLength(a, stripe)
	}
}

// acquireFileReference keeps the file with the given ID from being deleted on disk until
// dropFileReference is called. It returns nil if the file no longer exists.
func (a *Array) acquireFileReference(fileID uint64) (*inode, *fileState) {
	a.mu.Lock()
	defer a.mu.Unlock()
	n := a.tree.files[fileID]
	if n == nil {
		return nil, nil
	}
	if n.state == nil {
		n.state = newFileState(a, n)
	}
	n.refs++
	return n, n.state
}

// maxNameLookups limits how many files are identified by path in error messages. Finding a path
// walks the whole tree, so further files are identified by ID.
const maxNameLookups = 1000

func (a *Array) filePathForMessages(n *inode) (name string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.nameLookups++
	if a.nameLookups > maxNameLookups {
		return fmt.Sprintf("file %x", n.id)
	}
	a.tree.walk(a.tree.root, "", func(full string, e *dirent) {
		if e.file == n && (name == "" || full < name) {
			name = full
		}
	})
	return name
}
