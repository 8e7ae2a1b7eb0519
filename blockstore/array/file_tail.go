package array

import (
	"syscall"
)

// A file consists of a striped part and a tail, which is in no stripe:
//
//	offset   0                             stripedSize     unloggedFrom     size
//	         | stripe 0 | stripe 1 | str...|--- logged ---|--- unlogged ---|
//	         <------- striped part -------><------------- tail ------------>
//
// A small write at the end of a file goes to the tail, and a sync puts the new bytes into the
// metadata log. That takes one round of flushes. Rewriting the last stripe takes two, because its
// units must be durable before the log may refer to them.
//
// The logged tail is a field of the inode, like its size. A checkpoint therefore carries it, a disk
// that joins gets it with its log, and nothing ever has to be written back. Any other write first
// spills the tail into the stripe buffers. Only to bound the log, a drain does the same to the
// tails of idle files; see drain_tails.go.

const (
	// maxTailSize limits a tail, in bytes. With small stripes, the limit is half a stripe.
	maxTailSize = 64 << 10
	// maxUnloggedTailSize limits the bytes that one commit adds to the log. Each of them is written
	// three times on every disk: as padding, as a record, and in the reserve.
	maxUnloggedTailSize = 16 << 10
)

// EnableTails lets the array commit small writes through its metadata log, which makes their syncs
// several times faster. Releases before 0.7.0 can no longer open the array afterwards, so the
// setting is permanent. It does no I/O, and may be called repeatedly.
func (a *Array) EnableTails() {
	if a.logsTails.Load() {
		return
	}

	// A tail is queued under the same lock, so its flush first raises the superblocks' version.
	a.mu.Lock()
	defer a.mu.Unlock()
	a.logsTails.Store(true)
	a.superblocksStale.Store(true)
}

// tailOffset returns the file offset of the tail. The caller must hold fileState.io or fileState.mu.
func (s *fileState) tailOffset(file *inode) int64 { return file.size.Load() - int64(len(s.tail)) }

// fitsInTailLocked reports whether a write of the range from off to end can go to the tail. The
// caller must hold fileState.io.
func (a *Array) fitsInTailLocked(file *inode, state *fileState, off, end int64) bool {
	// The file needs a commit of its stripes anyway, or the write leaves a part of them unchanged.
	if state.stripesChanged || end < state.stripedSize {
		return false
	}

	size := max(end, file.size.Load())
	tailSize := size - min(off, state.stripedSize)
	unloggedSize := size - min(off, state.unloggedFrom)
	return tailSize <= a.tailLimit && unloggedSize <= maxUnloggedTailSize
}

// writeToTailLocked performs a write for which fitsInTailLocked holds. If the write begins in the
// striped part, the tail takes those bytes over, as when a meta file's last checksum is replaced.
// The caller must hold fileState.io.
func (a *Array) writeToTailLocked(file *inode, state *fileState, p []byte, off int64) {
	state.mu.Lock()
	defer state.mu.Unlock()
	state.version++

	if off < state.stripedSize {
		state.tail = append(make([]byte, state.stripedSize-off), state.tail...) // p fills the gap
		a.shortenStripedPartLocked(state, off)
	}
	overwritten := copy(state.tail[off-state.stripedSize:], p)
	state.tail = append(state.tail, p[overwritten:]...)

	state.unloggedFrom = min(state.unloggedFrom, off)
	file.size.Store(state.stripedSize + int64(len(state.tail)))
}

// spillTailLocked moves the tail into the stripe buffers. The inode keeps the logged tail until the
// stripes are committed. If the call fails, it can be repeated. The caller must hold fileState.io.
func (a *Array) spillTailLocked(file *inode, state *fileState) error {
	if len(state.tail) == 0 {
		return nil
	}
	if _, err := a.writeToStripesLocked(file, state, state.tail, state.tailOffset(file)); err != nil {
		return err
	}

	state.mu.Lock()
	defer state.mu.Unlock()
	state.tail = nil
	return nil
}

// queueTailCommitLocked queues a record with the tail's changes, if the file has no other changes and
// the log has room. It reports whether it did. The caller must hold fileState.io.
func (a *Array) queueTailCommitLocked(file *inode, state *fileState) (isQueued bool, err error) {
	if state.stripesChanged || !a.logsTails.Load() {
		return false, nil
	}
	record := &logRecord{
		kind:   recTail,
		id:     file.id,
		size:   state.stripedSize,
		time:   file.mod.Load(),
		offset: state.unloggedFrom,
		data:   state.tail[state.unloggedFrom-state.stripedSize:],
	}

	// On a full disk, the log continues in the reserve, which deletions and the next start need.
	// Data must go to stripes instead, where a lack of space fails only its writer.
	disksHaveRoom := a.hasFreeSpace() && a.isReserveComplete()

	a.mu.Lock()
	defer a.mu.Unlock()
	if disksHaveRoom {
		defer a.startDrainIfDueLocked()
	}

	// A truncation needs no room, and must succeed on a full array.
	isTruncation := len(record.data) == 0
	hasRoom := disksHaveRoom && a.hasRoomForTailLocked(file, len(state.tail))
	if !isTruncation && !hasRoom {
		return false, nil
	}
	if err := a.applyAndQueueLogRecordLocked(record); err != nil {
		return false, err
	}
	state.markCommittedLocked(file, a.recorded)
	return true, nil
}

// hasRoomForTailLocked reports whether the log may take a file's tail of the given size. The caller
// must hold Array.mu.
func (a *Array) hasRoomForTailLocked(file *inode, size int) bool {
	// If a disk fills up before the flush, the batch must borrow from the reserve.
	isBatchSmall := int64(len(a.pending)) < a.baseReserve()/4
	growth := computeTailCost(size) - computeTailCost(len(file.loggedTail))
	return isBatchSmall && a.tree.tailCost+growth <= a.logBudget.Load()
}

// applyTailRecord replaces a file's contents from r.offset on. Like applyFileSyncRecord, it ignores
// a file that has been deleted.
func (t *dirTree) applyTailRecord(r *logRecord) error {
	file := t.files[r.id]
	if file == nil {
		return nil
	}

	// A record that shortens the striped part has the whole tail.
	kept := r.offset - r.size
	keepsStripes := r.size == file.loggedSize && 0 <= kept && kept <= int64(len(file.loggedTail))
	shortensStripes := r.size < file.loggedSize && kept == 0
	if !keepsStripes && !shortensStripes {
		return syscall.EINVAL
	}

	file.loggedSize = r.size
	t.setLoggedTail(file, file.loggedTail[:kept]+string(r.data))
	file.mod.Store(r.time)
	if file.state == nil {
		file.size.Store(r.offset + int64(len(r.data)))
	}
	return nil
}

// setLoggedTail replaces the logged tail of a file, and updates the tree's totals.
func (t *dirTree) setLoggedTail(file *inode, tail string) {
	t.forgetLoggedTail(file)
	file.loggedTail = tail

	t.tailBytes += int64(len(tail))
	if cost := computeTailCost(len(tail)); cost > 0 {
		t.tailCost += cost
		t.drainable[file.id] = true
	}
}

// forgetLoggedTail takes a file's logged tail out of the tree's totals. A deleted file keeps the
// tail itself, because it may still be open.
func (t *dirTree) forgetLoggedTail(file *inode) {
	t.tailBytes -= int64(len(file.loggedTail))
	t.tailCost -= computeTailCost(len(file.loggedTail))
	delete(t.drainable, file.id)
}

// resetToLoggedLocked makes the state describe the file as it was last committed. The caller must
// hold fileState.io and fileState.mu, unless the state is new.
func (s *fileState) resetToLoggedLocked(file *inode) {
	s.slotMap, s.usedSlots = file.slotMap, nil
	s.stripedSize, s.tail = file.loggedSize, []byte(file.loggedTail)
	s.unloggedFrom = s.stripedSize + int64(len(s.tail))
	s.changed, s.stripesChanged = false, false
	s.version++
}
