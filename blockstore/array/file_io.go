package array

import (
	"io"
	"io/fs"
	"sync"
	"syscall"
)

// Close closes the file.
func (h *fileHandle) Close() error {
	if h.closed.Swap(true) {
		return wrapPathError("close", h.name, fs.ErrClosed)
	}
	h.ahead.stop(h)
	return wrapPathError("close", h.name, h.a.dropFileReference(h.inode, h.state))
}

func (h *fileHandle) checkOpenForAccess(write bool) error {
	switch {
	case h.closed.Load():
		return fs.ErrClosed
	case write && !h.write:
		return syscall.EBADF
	}
	return nil
}

// Size returns the size in bytes.
func (h *fileHandle) Size() (int64, error) {
	if err := h.checkOpenForAccess(false); err != nil {
		return 0, wrapPathError("size", h.name, err)
	}
	return h.inode.size.Load(), nil
}

// Sync makes the file's bytes and size durable.
func (h *fileHandle) Sync() error {
	if err := h.checkOpenForAccess(false); err != nil {
		return wrapPathError("sync", h.name, err)
	}
	return wrapPathError("sync", h.name, h.a.syncFile(h.inode, h.state))
}

// Barrier implements vfs.Barrier. It leaves the file's commit to the next batch of the metadata log.
func (h *fileHandle) Barrier() error {
	if err := h.checkOpenForAccess(false); err != nil {
		return wrapPathError("sync", h.name, err)
	}
	return wrapPathError("sync", h.name, h.a.queueCommit(h.inode, h.state))
}

// WriteAt implements io.WriterAt.
func (h *fileHandle) WriteAt(p []byte, off int64) (int, error) {
	err := h.checkOpenForAccess(true)
	if err == nil && off < 0 {
		err = syscall.EINVAL
	}
	if err != nil || len(p) == 0 {
		return 0, wrapPathError("write", h.name, err)
	}

	h.state.io.Lock()
	defer h.state.io.Unlock()
	n, err := h.a.writeFileRangeLocked(h.inode, h.state, p, off)
	return n, wrapPathError("write", h.name, err)
}

// zeroes fills the gap when a write starts past the end of a file. Files are never sparse.
var zeroes [256 << 10]byte

// writeFileRangeLocked writes p into the file's stripe buffers, zero-filling any gap before off.
// Full buffers are flushed to disk immediately. The caller must hold fileState.io.
func (a *Array) writeFileRangeLocked(file *inode, state *fileState, p []byte, off int64) (int, error) {
	if err := a.resumeWritesLocked(file, state); err != nil {
		return 0, err
	}

	for size := file.size.Load(); size < off; size = file.size.Load() {
		gap := zeroes[:min(off-size, int64(len(zeroes)))]
		if _, err := a.writeWithoutGapLocked(file, state, gap, size); err != nil {
			return 0, err
		}
	}
	return a.writeWithoutGapLocked(file, state, p, off)
}

// checkWritableLocked returns an error if the file can no longer be written. The caller must hold
// fileState.io.
func (a *Array) checkWritableLocked(state *fileState) error {
	if state.err != nil {
		return state.err
	}

	state.writeErrMu.Lock()
	defer state.writeErrMu.Unlock()
	if state.writeErr != nil {
		state.err = state.writeErr
		return state.err
	}
	return nil
}

// resumeWritesLocked prepares a file for a change: it completes a queued commit, and retries the
// writes that failed because a disk was full. It returns an error if the file is still not writable.
// The caller must hold fileState.io.
func (a *Array) resumeWritesLocked(file *inode, state *fileState) error {
	if err := a.completeCommitLocked(state); err != nil {
		return err
	}
	if err := a.checkWritableLocked(state); !isOutOfResources(err) || state.syncFailed {
		return err
	}

	// Flush the metadata log first, which frees the space of deleted files.
	if err := a.flushMetadataLog(); err != nil {
		return err
	}

	state.clearWriteErrorLocked()
	return a.flushAllBufferedStripesLocked(file, state)
}

// clearWriteErrorLocked waits for the file's background writes, and forgets any error. The caller
// must hold fileState.io.
func (s *fileState) clearWriteErrorLocked() {
	s.pendingWrites.Wait()
	s.err = nil
	s.writeErrMu.Lock()
	defer s.writeErrMu.Unlock()
	s.writeErr = nil
}

// writeWithoutGapLocked writes p at an offset that is not past the end of the file. The caller must
// hold fileState.io.
func (a *Array) writeWithoutGapLocked(
	file *inode, state *fileState, p []byte, off int64,
) (done int, err error) {
	file.advanceModTime()
	state.changed = true

	if a.fitsInTailLocked(file, state, off, off+int64(len(p))) {
		a.writeToTailLocked(file, state, p, off)
		return len(p), nil
	}
	if err := a.spillTailLocked(file, state); err != nil {
		return 0, err
	}
	return a.writeToStripesLocked(file, state, p, off)
}

// writeToStripesLocked copies p into the stripe buffers, at an offset that is not past the end of
// the striped part. The caller must hold fileState.io.
func (a *Array) writeToStripesLocked(file *inode, state *fileState, p []byte, off int64) (done int, err error) {
	state.stripesChanged = true

	stripeSize := a.geo.StripeBytes()
	for len(p) > 0 {
		stripe, offInStripe := off/stripeSize, off%stripeSize
		length := min(int64(len(p)), stripeSize-offInStripe)
		group, err := a.prepareStripeForWriteLocked(file, state, stripe, offInStripe, length)
		if err != nil {
			return done, err
		}

		row := int(stripe - group.first)
		state.mu.Lock()
		state.version++
		a.copyIntoStripe(group, file.id, row, offInStripe, p[:length])
		group.fill[row] = max(group.fill[row], offInStripe+length)
		group.dirty[row] = true
		state.stripedSize = max(state.stripedSize, off+length)
		file.size.Store(max(file.size.Load(), off+length))
		state.mu.Unlock()

		// This stripe buffer is full, so start writing it to disk.
		if offInStripe+length == stripeSize && row == a.rows-1 {
			if err := a.flushStripeGroupLocked(file, state, group, false); err != nil {
				state.err = err
				return done, err
			}
		}

		p = p[length:]
		off += length
		done += int(length)
	}
	return done, nil
}

// prepareStripeForWriteLocked returns the buffer for a write to part of a stripe. Parity covers the
// whole stripe, so any existing data that the write does not replace is first read into the buffer.
// The caller must hold fileState.io.
func (a *Array) prepareStripeForWriteLocked(
	file *inode, state *fileState, stripe, offInStripe, length int64,
) (*stripeGroup, error) {
	stripeSize := a.geo.StripeBytes()
	firstStripe := stripe / int64(a.rows) * int64(a.rows)

	state.mu.RLock()
	group := state.groups[firstStripe]
	var writeDone chan struct{}
	if group != nil {
		writeDone = group.writeDone
	}
	bufferedGroups := len(state.groups)
	state.mu.RUnlock()

	// These buffered stripes are being written to disk. Wait, because changing them now would
	// invalidate their parity.
	if writeDone != nil {
		<-writeDone
		if err := a.checkWritableLocked(state); err != nil {
			return nil, err
		}
		return a.prepareStripeForWriteLocked(file, state, stripe, offInStripe, length)
	}

	if group == nil {
		// Random writes have filled many stripe buffers. Flush them to bound memory use.
		if bufferedGroups >= maxBufferedGroups {
			if err := a.flushAllBufferedStripesLocked(file, state); err != nil {
				return nil, err
			}
			a.freeStripeGroupsLocked(state)
		}

		group = a.newStripeGroup(firstStripe)

		state.mu.Lock()
		if state.groups == nil {
			state.groups = map[int64]*stripeGroup{}
		}
		state.groups[firstStripe] = group
		state.mu.Unlock()
	}

	row := int(stripe - firstStripe)
	if group.fill[row] >= 0 {
		return group, nil
	}

	// If this write covers all existing data of the stripe, nothing has to be read.
	existing := max(0, min(stripeSize, state.stripedSize-stripe*stripeSize))
	if existing == 0 || (offInStripe == 0 && length >= existing) {
		return group, nil
	}

	var results [maxRows]stripeReadResult
	view := fileView{
		slotMap: state.slotMap,
		size:    state.stripedSize,
		off:     stripe * stripeSize,
		end:     stripe*stripeSize + existing,
	}
	a.readAndVerifyStripes(file, state, group, row, row+1, view, &results)
	if err := results[row].err; err != nil {
		return nil, err
	}
	state.mu.Lock()
	group.fill[row] = existing
	state.mu.Unlock()
	return group, nil
}

// Truncate changes the size of the file.
func (h *fileHandle) Truncate(size int64) error {
	err := h.checkOpenForAccess(true)
	if err == nil && size < 0 {
		err = syscall.EINVAL
	}
	if err == nil {
		h.state.io.Lock()
		err = h.a.truncateLocked(h.inode, h.state, size)
		h.state.io.Unlock()
	}
	return wrapPathError("truncate", h.name, err)
}

// truncateLocked changes a file's size in memory only. The data stays on disk until the next sync,
// because a crash would restore the old size. The caller must hold fileState.io.
func (a *Array) truncateLocked(file *inode, state *fileState, size int64) error {
	if err := a.resumeWritesLocked(file, state); err != nil {
		return err
	}
	if err := state.waitForWritesLocked(); err != nil {
		return err
	}

	file.advanceModTime()
	if size > file.size.Load() {
		_, err := a.writeFileRangeLocked(file, state, nil, size)
		return err
	}

	state.mu.Lock()
	defer state.mu.Unlock()
	state.tail = state.tail[:max(0, size-state.tailOffset(file))]
	state.unloggedFrom = min(state.unloggedFrom, size)
	file.size.Store(size)
	state.needTrim = true
	state.changed = true
	state.version++
	if size >= state.stripedSize {
		return nil
	}

	state.stripesChanged = true
	a.shortenStripedPartLocked(state, size)

	// The next sync frees the disk space of rewritten stripes past the new end of the file.
	var cut []int64
	for stripe := range state.slotMap {
		if stripe*a.geo.StripeBytes() >= size {
			cut = append(cut, stripe, homeSlot)
		}
	}
	if len(cut) > 0 {
		state.slotMap = applyStripeRelocations(state.slotMap, cut)
	}
	return nil
}

// shortenStripedPartLocked drops what the stripe buffers hold beyond size. The caller must hold
// fileState.io and fileState.mu, and no write may be in flight.
func (a *Array) shortenStripedPartLocked(state *fileState, size int64) {
	state.stripedSize = size
	for first, group := range state.groups {
		for row := range a.rows {
			remaining := size - (first+int64(row))*a.geo.StripeBytes()
			switch {
			case group.fill[row] < 0:
			case remaining <= 0:
				group.fill[row], group.dirty[row] = -1, false
			case remaining < group.fill[row]:
				group.fill[row] = remaining
			}
		}
	}
}

// ReadAt implements io.ReaderAt.
func (h *fileHandle) ReadAt(p []byte, off int64) (int, error) {
	err := h.checkOpenForAccess(false)
	if err == nil && off < 0 {
		err = syscall.EINVAL
	}
	if err != nil {
		return 0, wrapPathError("read", h.name, err)
	}

	h.state.mu.RLock()
	defer h.state.mu.RUnlock()
	size := h.inode.size.Load()
	if off >= size {
		if len(p) == 0 {
			return 0, nil
		}
		return 0, io.EOF
	}

	want := p[:min(int64(len(p)), size-off)]
	n, err := h.readLocked(want, off)
	if err == nil && n < len(p) {
		return n, io.EOF
	}
	return n, wrapPathError("read", h.name, err)
}

func isEOF(err error) bool { return err == io.EOF }

// readLocked reads a range that is known to be within the file. The caller must hold a read lock of
// fileState.mu.
func (h *fileHandle) readLocked(p []byte, off int64) (done int, err error) {
	tailOffset := h.state.tailOffset(h.inode)
	if off < tailOffset {
		done, err = h.readStripedPartLocked(p[:min(int64(len(p)), tailOffset-off)], off, h.state.stripedSize)
	}
	if err != nil || done == len(p) {
		return done, err
	}
	return done + copy(p[done:], h.state.tail[off+int64(done)-tailOffset:]), nil
}

// readStripedPartLocked reads a range within the striped part. It tries the cheapest source first:
// prefetched stripes, buffered writes, the most recently read stripe unit, and finally the disks.
// The caller must hold a read lock of fileState.mu.
func (h *fileHandle) readStripedPartLocked(p []byte, off, fileSize int64) (int, error) {
	if n, ok := h.ahead.readPrefetchedLocked(h, p, off, fileSize); ok {
		return n, nil
	}
	if h.a.readFromWriteBufferLocked(h.inode, h.state, p, off) {
		return len(p), nil
	}
	if n, ok := h.unit.readFromCachedStripeUnitLocked(h, p, off, fileSize); ok {
		return n, nil
	}
	return h.a.readFileRangeLocked(h.inode, h.state, p, off, fileSize)
}

// unitCache holds the most recently read stripe unit. Units are always read whole to verify their
// checksums, so small sequential reads would otherwise fetch the same unit repeatedly.
type unitCache struct {
	mu  sync.Mutex
	buf []byte
	n   int   // length of the cached stripe unit's data
	off int64 // file offset of the cached stripe unit
	// version is the file's change counter when the unit was cached; a later write makes it stale.
	version uint64
}

// readFromCachedStripeUnitLocked serves a read that lies within one stripe unit, using the cache.
// It returns false for any other read or if the cache is busy. It requires a read lock of
// fileState.mu.
func (c *unitCache) readFromCachedStripeUnitLocked(
	h *fileHandle, p []byte, off, fileSize int64,
) (done int, ok bool) {
	unitSize := h.a.geo.Unit
	start := off - off%unitSize
	end := off + int64(len(p))
	isPartOfUnit := int64(len(p)) < unitSize && end <= start+unitSize
	if !isPartOfUnit || !c.mu.TryLock() {
		return 0, false
	}
	defer c.mu.Unlock()

	isCached := c.n != 0 && c.off == start && end <= start+int64(c.n)
	if !isCached || c.version != h.state.version {
		if c.buf == nil {
			c.buf = make([]byte, unitSize)
		}
		buf := c.buf[:min(unitSize, fileSize-start)]
		n, err := h.a.readFileRangeLocked(h.inode, h.state, buf, start, fileSize)
		c.n = n
		c.off = start
		c.version = h.state.version
		if err != nil || end > start+int64(n) {
			c.n = 0
			return 0, false
		}
	}
	return copy(p, c.buf[off-start:]), true
}

// readFileRangeLocked reads a range of a file, one group of consecutive stripes at a time. The
// caller must hold a read lock of fileState.mu.
func (a *Array) readFileRangeLocked(
	file *inode, state *fileState, p []byte, off, fileSize int64,
) (done int, err error) {
	groupSize := a.geo.StripeBytes() * int64(a.rows)
	for done < len(p) {
		length := min(int64(len(p)-done), groupSize-off%groupSize)
		count, err := a.readStripeGroupLocked(file, state, p[done:done+int(length)], off, fileSize)
		done, off = done+count, off+int64(count)
		if err != nil {
			return done, err
		}
	}
	return done, nil
}

// readFromWriteBufferLocked reads part of a stripe unit if it is buffered in memory, and reports
// whether it was. The caller must hold a read lock of fileState.mu.
func (a *Array) readFromWriteBufferLocked(file *inode, state *fileState, p []byte, off int64) bool {
	stripeSize := a.geo.StripeBytes()
	stripe, offInStripe := off/stripeSize, off%stripeSize
	if offInStripe%a.geo.Unit+int64(len(p)) > a.geo.Unit {
		return false
	}

	first := stripe / int64(a.rows) * int64(a.rows)
	group := state.groups[first]
	if group == nil || group.fill[stripe-first] < 0 {
		return false
	}
	a.copyFromStripe(group, file.id, int(stripe-first), offInStripe, p)
	return true
}

// readStripeGroupLocked reads and verifies a range within one group of consecutive stripes, using
// buffered stripes where available. The caller must hold a read lock of fileState.mu.
func (a *Array) readStripeGroupLocked(
	file *inode, state *fileState, p []byte, off, fileSize int64,
) (done int, err error) {
	stripeSize := a.geo.StripeBytes()
	firstStripe := off / stripeSize / int64(a.rows) * int64(a.rows)
	firstRow := int(off/stripeSize - firstStripe)
	endRow := int((off+int64(len(p))-1)/stripeSize-firstStripe) + 1
	buffered := state.groups[firstStripe]
	group := a.newStripeGroup(firstStripe)
	defer a.freeStripeGroup(group)

	// Read the stripes that are not in memory from disk, adjacent ones with a single call.
	var results [maxRows]stripeReadResult
	for row := firstRow; row < endRow; {
		runEnd := row
		for runEnd < endRow && (buffered == nil || buffered.fill[runEnd] < 0) {
			runEnd++
		}
		if runEnd > row {
			view := fileView{slotMap: state.slotMap, size: fileSize, off: off, end: off + int64(len(p))}
			a.readAndVerifyStripes(file, state, group, row, runEnd, view, &results)
		}
		row = runEnd + 1
	}

	for row := firstRow; row < endRow; row++ {
		offInStripe := off - (firstStripe+int64(row))*stripeSize
		length := min(int64(len(p)), stripeSize-offInStripe)
		src := group
		if buffered != nil && buffered.fill[row] >= 0 {
			src = buffered
		} else if results[row].err != nil {
			return done, results[row].err
		}

		a.recordBadUnit(stripeID{file.id, firstStripe + int64(row)}, &results[row])
		a.copyFromStripe(src, file.id, row, offInStripe, p[:length])
		p = p[length:]
		off += length
		done += int(length)
	}
	return done, nil
}

// FlushHint ignores the request to start writing a byte range to disk. The array already writes
// each stripe buffer as soon as it is full.
func (h *fileHandle) FlushHint(off, n int64) error { return nil }
