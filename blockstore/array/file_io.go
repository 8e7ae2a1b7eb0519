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
	return wrapPathError("close", h.name, h.a.dropFileReference(h.n, h.w))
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
	return h.n.size.Load(), nil
}

// Sync makes the file's bytes and size durable.
func (h *fileHandle) Sync() error {
	if err := h.checkOpenForAccess(false); err != nil {
		return wrapPathError("sync", h.name, err)
	}
	return wrapPathError("sync", h.name, h.a.syncFile(h.n, h.w))
}

// Barrier implements vfs.Barrier. It leaves the file's commit to the next batch of the metadata log.
func (h *fileHandle) Barrier() error {
	if err := h.checkOpenForAccess(false); err != nil {
		return wrapPathError("sync", h.name, err)
	}
	return wrapPathError("sync", h.name, h.a.queueCommit(h.n, h.w))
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
	h.w.io.Lock()
	defer h.w.io.Unlock()
	n, err := h.a.writeFileRangeLocked(h.n, h.w, p, off)
	return n, wrapPathError("write", h.name, err)
}

// zeroes fills the gap when a write starts past the end of a file. Files are never sparse.
var zeroes [256 << 10]byte

// writeFileRangeLocked writes p into the file's stripe buffers, zero-filling any gap before off.
// Full buffers are flushed to disk immediately. The caller must hold fileState.io.
func (a *Array) writeFileRangeLocked(n *inode, state *fileState, p []byte, off int64) (int, error) {
	if err := a.resumeWritesLocked(n, state); err != nil {
		return 0, err
	}
	for size := n.size.Load(); size < off; size = n.size.Load() {
		if _, err := a.writeWithoutGapLocked(n, state, zeroes[:min(off-size, int64(len(zeroes)))], size); err != nil {
			return 0, err
		}
	}
	return a.writeWithoutGapLocked(n, state, p, off)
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
func (a *Array) resumeWritesLocked(n *inode, state *fileState) error {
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
	return a.flushAllBufferedStripesLocked(n, state)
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
func (a *Array) writeWithoutGapLocked(n *inode, state *fileState, p []byte, off int64) (done int, err error) {
	n.advanceModTime()
	state.changed = true

	if a.fitsInTailLocked(n, state, off, off+int64(len(p))) {
		a.writeToTailLocked(n, state, p, off)
		return len(p), nil
	}
	if err := a.spillTailLocked(n, state); err != nil {
		return 0, err
	}
	return a.writeToStripesLocked(n, state, p, off)
}

// writeToStripesLocked copies p into the stripe buffers, at an offset that is not past the end of
// the striped part. The caller must hold fileState.io.
func (a *Array) writeToStripesLocked(n *inode, state *fileState, p []byte, off int64) (done int, err error) {
	state.stripesChanged = true

	sb := a.geo.StripeBytes()
	for len(p) > 0 {
		stripe, in := off/sb, off%sb
		length := min(int64(len(p)), sb-in)
		g, err := a.prepareStripeForWriteLocked(n, state, stripe, in, length)
		if err != nil {
			return done, err
		}

		r := int(stripe - g.first)
		state.mu.Lock()
		state.version++
		a.copyIntoStripe(g, n.id, r, in, p[:length])
		g.fill[r] = max(g.fill[r], in+length)
		g.dirty[r] = true
		state.stripedSize = max(state.stripedSize, off+length)
		n.size.Store(max(n.size.Load(), off+length))
		state.mu.Unlock()

		// This stripe buffer is full, so start writing it to disk.
		if in+length == sb && r == a.rows-1 {
			if err := a.flushStripeGroupLocked(n, state, g, false); err != nil {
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
func (a *Array) prepareStripeForWriteLocked(n *inode, state *fileState, stripe, offInStripe, length int64) (*stripeGroup, error) {
	sb := a.geo.StripeBytes()
	first := stripe / int64(a.rows) * int64(a.rows)
	state.mu.RLock()
	g := state.groups[first]
	var flight chan struct{}
	if g != nil {
		flight = g.writeDone
	}
	count := len(state.groups)
	state.mu.RUnlock()

	// These buffered stripes are being written to disk. Wait, because changing them now would
	// invalidate their parity.
	if flight != nil {
		<-flight
		if err := a.checkWritableLocked(state); err != nil {
			return nil, err
		}
		return a.prepareStripeForWriteLocked(n, state, stripe, offInStripe, length)
	}

	if g == nil {
		// Random writes have filled many stripe buffers. Flush them to bound memory use.
		if count >= maxBufferedGroups {
			if err := a.flushAllBufferedStripesLocked(n, state); err != nil {
				return nil, err
			}
			a.freeStripeGroupsLocked(state)
		}
		g = a.newStripeGroup(first)
		state.mu.Lock()
		if state.groups == nil {
			state.groups = map[int64]*stripeGroup{}
		}
		state.groups[first] = g
		state.mu.Unlock()
	}

	r := int(stripe - first)
	if g.fill[r] >= 0 {
		return g, nil
	}

	// If this write covers all existing data of the stripe, nothing has to be read.
	have := max(0, min(sb, state.stripedSize-stripe*sb))
	if have == 0 || (offInStripe == 0 && length >= have) {
		return g, nil
	}

	var infos [maxRows]stripeReadResult
	view := fileView{
		slotMap: state.slotMap, size: state.stripedSize, off: stripe * sb, end: stripe*sb + have,
	}
	a.readAndVerifyStripes(n, state, g, r, r+1, view, &infos)
	if err := infos[r].err; err != nil {
		return nil, err
	}
	state.mu.Lock()
	g.fill[r] = have
	state.mu.Unlock()
	return g, nil
}

// Truncate changes the size of the file.
func (h *fileHandle) Truncate(size int64) error {
	err := h.checkOpenForAccess(true)
	if err == nil && size < 0 {
		err = syscall.EINVAL
	}
	if err == nil {
		h.w.io.Lock()
		err = h.a.truncateLocked(h.n, h.w, size)
		h.w.io.Unlock()
	}
	return wrapPathError("truncate", h.name, err)
}

// truncateLocked changes a file's size in memory only. The data stays on disk until the next sync,
// because a crash would restore the old size. The caller must hold fileState.io.
func (a *Array) truncateLocked(n *inode, state *fileState, size int64) error {
	if err := a.resumeWritesLocked(n, state); err != nil {
		return err
	}
	if err := state.waitForWritesLocked(); err != nil {
		return err
	}
	n.advanceModTime()
	if size > n.size.Load() {
		_, err := a.writeFileRangeLocked(n, state, nil, size)
		return err
	}

	state.mu.Lock()
	defer state.mu.Unlock()
	state.tail = state.tail[:max(0, size-state.tailOffset(n))]
	state.unloggedFrom = min(state.unloggedFrom, size)
	n.size.Store(size)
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
	for first, g := range state.groups {
		for r := range a.rows {
			left := size - (first+int64(r))*a.geo.StripeBytes()
			switch {
			case g.fill[r] < 0:
			case left <= 0:
				g.fill[r], g.dirty[r] = -1, false
			case left < g.fill[r]:
				g.fill[r] = left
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

	h.w.mu.RLock()
	defer h.w.mu.RUnlock()
	size := h.n.size.Load()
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
	tailOffset := h.w.tailOffset(h.n)
	if off < tailOffset {
		done, err = h.readStripedPartLocked(p[:min(int64(len(p)), tailOffset-off)], off, h.w.stripedSize)
	}
	if err != nil || done == len(p) {
		return done, err
	}
	return done + copy(p[done:], h.w.tail[off+int64(done)-tailOffset:]), nil
}

// readStripedPartLocked reads a range within the striped part. It tries the cheapest source first:
// prefetched stripes, buffered writes, the most recently read stripe unit, and finally the disks.
// The caller must hold a read lock of fileState.mu.
func (h *fileHandle) readStripedPartLocked(p []byte, off, fileSize int64) (int, error) {
	if n, ok := h.ahead.readPrefetchedLocked(h, p, off, fileSize); ok {
		return n, nil
	}
	if h.a.readFromWriteBufferLocked(h.n, h.w, p, off) {
		return len(p), nil
	}
	if n, ok := h.unit.readFromCachedStripeUnitLocked(h, p, off, fileSize); ok {
		return n, nil
	}
	return h.a.readFileRangeLocked(h.n, h.w, p, off, fileSize)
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
func (c *unitCache) readFromCachedStripeUnitLocked(h *fileHandle, p []byte, off, fileSize int64) (done int, ok bool) {
	unit := h.a.geo.Unit
	start := off - off%unit
	end := off + int64(len(p))
	isPartOfUnit := int64(len(p)) < unit && end <= start+unit
	if !isPartOfUnit || !c.mu.TryLock() {
		return 0, false
	}
	defer c.mu.Unlock()

	isCached := c.n != 0 && c.off == start && end <= start+int64(c.n)
	if !isCached || c.version != h.w.version {
		if c.buf == nil {
			c.buf = make([]byte, unit)
		}
		n, err := h.a.readFileRangeLocked(h.n, h.w, c.buf[:min(unit, fileSize-start)], start, fileSize)
		c.n = n
		c.off = start
		c.version = h.w.version
		if err != nil || end > start+int64(n) {
			c.n = 0
			return 0, false
		}
	}
	return copy(p, c.buf[off-start:]), true
}

// readFileRangeLocked reads a range of a file, one group of consecutive stripes at a time. The
// caller must hold a read lock of fileState.mu.
func (a *Array) readFileRangeLocked(n *inode, state *fileState, p []byte, off, fileSize int64) (done int, err error) {
	gb := a.geo.StripeBytes() * int64(a.rows)
	for done < len(p) {
		length := min(int64(len(p)-done), gb-off%gb)
		x, err := a.readStripeGroupLocked(n, state, p[done:done+int(length)], off, fileSize)
		done, off = done+x, off+int64(x)
		if err != nil {
			return done, err
		}
	}
	return done, nil
}

// readFromWriteBufferLocked reads part of a stripe unit if it is buffered in memory, and reports
// whether it was. The caller must hold a read lock of fileState.mu.
func (a *Array) readFromWriteBufferLocked(n *inode, state *fileState, p []byte, off int64) bool {
	sb := a.geo.StripeBytes()
	stripe, in := off/sb, off%sb
	if in%a.geo.Unit+int64(len(p)) > a.geo.Unit {
		return false
	}
	first := stripe / int64(a.rows) * int64(a.rows)
	g := state.groups[first]
	if g == nil || g.fill[stripe-first] < 0 {
		return false
	}
	a.copyFromStripe(g, n.id, int(stripe-first), in, p)
	return true
}

// readStripeGroupLocked reads and verifies a range within one group of consecutive stripes, using
// buffered stripes where available. The caller must hold a read lock of fileState.mu.
func (a *Array) readStripeGroupLocked(n *inode, state *fileState, p []byte, off, fileSize int64) (done int, err error) {
	sb := a.geo.StripeBytes()
	first := off / sb / int64(a.rows) * int64(a.rows)
	from, end := int(off/sb-first), int((off+int64(len(p))-1)/sb-first)+1
	cached := state.groups[first]
	g := a.newStripeGroup(first)
	defer a.freeStripeGroup(g)

	var infos [maxRows]stripeReadResult
	// Read the stripes that are not in memory from disk, adjacent ones with a single call.
	for r := from; r < end; {
		to := r
		for to < end && (cached == nil || cached.fill[to] < 0) {
			to++
		}
		if to > r {
			a.readAndVerifyStripes(n, state, g, r, to, fileView{slotMap: state.slotMap, size: fileSize, off: off, end: off + int64(len(p))}, &infos)
		}
		r = to + 1
	}

	for r := from; r < end; r++ {
		in := off - (first+int64(r))*sb
		length := min(int64(len(p)), sb-in)
		src := g
		if cached != nil && cached.fill[r] >= 0 {
			src = cached
		} else if infos[r].err != nil {
			return done, infos[r].err
		}
		a.recordBadUnit(stripeID{n.id, first + int64(r)}, &infos[r])
		a.copyFromStripe(src, n.id, r, in, p[:length])
		p = p[length:]
		off += length
		done += int(length)
	}
	return done, nil
}

// FlushHint ignores the request to start writing a byte range to disk. The array already writes
// each stripe buffer as soon as it is full.
func (h *fileHandle) FlushHint(off, n int64) error { return nil }
