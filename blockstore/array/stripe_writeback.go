package array

import (
	"cmp"
	"maps"
	"slices"
	"sync"
)

// The write path. A file is buffered and written in stripe groups, each a few consecutive stripes:
//
//	WriteAt     fills a group in memory and starts writing it as soon as it is full
//	write-back  computes parity, then writes each disk's column with one call; at most 4
//	            groups per file and 64 in total are in flight, or the writer waits
//	Sync        writes the rest, waits for all writes, syncs the units on all disks,
//	            and commits their locations with one log record
//	Barrier     is like Sync, but only queues the record, so that several share a batch
//
// Small writes at the end of a file take another path; see file_tail.go. That also spares the meta
// files, which are half of a DataNode's files, a stripe buffer of 1 MiB.
//
// Parity is computed from whole stripes in memory, so a sequential write never reads. Updating
// parity in place would need two reads per unit written, and a way to identify stale units after a
// crash.

const (
	// maxWritesPerFile limits how many stripe buffers of one file are written concurrently. With
	// only one, the other disks would be idle while the slowest finishes.
	maxWritesPerFile = 4
	// maxTotalWrites limits how many stripe buffers of all files are written concurrently. That
	// bounds their memory to 64 MiB.
	maxTotalWrites = 64
	// minFlushHintSize is the smallest write, in bytes, after which the kernel is asked to start
	// writing to disk, so that a later sync is faster.
	minFlushHintSize = 64 << 10
	// maxBufferedGroups is the number of stripe buffers that a file may hold before they are
	// flushed. A sequential writer needs one; only random writes need more.
	maxBufferedGroups = 8
)

// fileState is the state of a file that is open or has unlogged changes.
//
//	write ---> buffered group ---> write-back ---> units on disk ---> sync: commit in the log
//	           (dirty)             (encodeStripe)  (slotMap)          (inode.slotMap, loggedSize)
//
// Until the commit, a crash reverts the file to its logged state.
type fileState struct {
	io sync.Mutex // held to modify the file's data, or to keep it from changing
	// err is the file's first write error. While it is set, the file cannot be changed. A disk-full
	// error can be cleared by resumeWritesLocked; any other lasts until a restart.
	err error
	// syncFailed means that a sync of the stripe units has failed, so they may never be durable.
	syncFailed bool
	// changed reports that the file was modified since its last sync, so the next Sync must write a
	// log record.
	changed bool
	// stripesChanged reports that the modifications are not confined to the tail. The tail is then
	// empty, unless spilling it has failed.
	stripesChanged bool
	// unloggedFrom is the offset from which the tail differs from the logged one, or the file's size.
	unloggedFrom int64
	// commitRecord is the number of the log record with the file's latest commit. Until that is
	// durable, a crash may restore either version of the file, so no stripe may be written.
	commitRecord uint64
	// needTrim reports that stripes were moved or cut off, so the unit files may be too long.
	needTrim bool
	// usedSlots is the set of occupied locations in the file's copy-on-write area, or nil if not
	// computed yet. Each sync resets it, because a sync frees the locations of old stripe versions.
	usedSlots     map[int64]bool
	pendingWrites sync.WaitGroup
	// writeLimiter is a semaphore that limits this file's concurrent disk writes.
	writeLimiter chan struct{}
	last         diskIOSequencer // makes the next write wait for the previous one on each disk

	// mu guards the state that readers use. Readers hold it during their I/O, so once a writer gets
	// the write lock, no reader is still using the old stripe locations.
	mu     sync.RWMutex
	groups map[int64]*stripeGroup
	// stripedSize is the number of bytes in stripes, buffered or on disk. tail holds the rest of the
	// file. Changing either also requires io.
	stripedSize int64
	tail        []byte
	// slotMap maps each rewritten stripe to its location in the copy-on-write area. The map is
	// never modified, only replaced, so readers can keep a reference to it.
	slotMap map[int64]int64
	// version counts changes to the file's contents, so that readers can detect stale cached data.
	version uint64

	unitFiles []diskUnitFiles // open files holding this file's stripe units, by disk index

	writeErrMu sync.Mutex
	writeErr   error // error of a background write
}

func newFileState(a *Array, n *inode) *fileState {
	s := &fileState{
		writeLimiter: make(chan struct{}, maxWritesPerFile),
		unitFiles:    make([]diskUnitFiles, a.geo.Members()),
	}
	s.resetToLoggedLocked(n)
	return s
}

// chooseStripeLocationLocked chooses where to write a stripe: at its normal offset ("home"), or in
// a slot of the file's copy-on-write area. It never chooses a location that holds synced data. A
// full stripe goes home if that is free. The caller must hold fileState.io.
//
//	logged at    rewritten since    full stripe goes    partial stripe goes
//	nowhere      no                 home                home, or a slot
//	home         no                 a free slot         a free slot
//	home         to slot 3          slot 3              slot 3
//	slot 3       no                 home                a free slot
func (s *fileState) chooseStripeLocationLocked(a *Array, n *inode, stripe int64, stripeIsFull bool) int64 {
	current := lookupStripeLocation(s.slotMap, stripe)

	// Most files are written once, sequentially, so write even their partial last stripe in place.
	usesNoSlots := current == homeSlot && len(s.slotMap) == 0 && len(n.slotMap) == 0
	if s.canWriteInPlaceLocked(a, n, stripe) && (stripeIsFull || usesNoSlots) {
		return homeSlot
	}
	if current != homeSlot && lookupStripeLocation(n.slotMap, stripe) != current {
		return current // this copy of the stripe was never synced, so it is safe to overwrite
	}

	if s.usedSlots == nil {
		s.usedSlots = map[int64]bool{}
		for _, slotMap := range []map[int64]int64{n.slotMap, s.slotMap} {
			for _, slot := range slotMap {
				s.usedSlots[slot] = true
			}
		}
	}

	// Use the lowest free location in the copy-on-write file, to keep that file short.
	slot := int64(0)
	for s.usedSlots[slot] {
		slot++
	}
	s.usedSlots[slot] = true
	return slot
}

// canWriteInPlaceLocked reports whether a stripe can be written at its normal offset without
// overwriting synced data, which would open the RAID-5 write hole. It requires fileState.io.
func (s *fileState) canWriteInPlaceLocked(a *Array, n *inode, stripe int64) bool {
	if stripe*a.geo.StripeBytes() >= n.loggedSize {
		return true
	}
	_, away := n.slotMap[stripe]
	return away
}

// flushStripeGroupLocked starts a background write of the dirty stripes in buffer g. Stripes that
// are not full are included only if the partial argument is true. The caller must hold
// fileState.io.
//
// Until the write ends, g must not be modified, because that would invalidate its parity. Other
// buffers can still be filled.
func (a *Array) flushStripeGroupLocked(n *inode, state *fileState, g *stripeGroup, partial bool) error {
	sb := a.geo.StripeBytes()
	var rows [maxRows]bool
	some := false
	slotMap := state.slotMap
	for r := range a.rows {
		if !g.dirty[r] || (g.fill[r] < sb && !partial) {
			continue
		}
		rows[r], some = true, true
		stripe := g.first + int64(r)
		p := state.chooseStripeLocationLocked(a, n, stripe, g.fill[r] == sb)
		if p != lookupStripeLocation(slotMap, stripe) {
			slotMap = applyStripeRelocations(slotMap, []int64{stripe, p})
		}
		if err := a.encodeStripe(g, n.id, r); err != nil {
			return err
		}
	}
	if !some {
		return nil
	}

	// Block while too many writes are in flight. This applies backpressure and bounds memory.
	state.writeLimiter <- struct{}{}
	a.writeSlots <- struct{}{}

	done := make(chan struct{})
	// Readers use the buffered stripes until the write completes, and the new locations afterwards.
	state.mu.Lock()
	state.slotMap = slotMap
	g.writeDone = done
	state.mu.Unlock()
	state.changed = true

	state.pendingWrites.Add(1)
	before, mine := state.last, newDiskIOSequencer(a)
	state.last = mine
	go func() {
		defer state.pendingWrites.Done()
		err := a.forEachWritableDisk(func(m *memberDisk) error {
			before.waitForPreviousIOOnDisk(m.diskIndex)
			defer close(mine[m.diskIndex])
			return a.writeStripeUnitsToDisk(n, state, g, &rows, slotMap, m)
		})
		mine.unblockNextIOOnAllDisks()
		a.finishStripeGroupWrite(state, g, &rows, err)
		<-a.writeSlots
		<-state.writeLimiter
		close(done)
	}()
	return nil
}

// diskIOSequencer keeps a file's concurrent reads or writes in order on each disk, to avoid seeks.
// It has one channel per disk, which signals that an I/O is done on that disk and the next may
// start there.
type diskIOSequencer []chan struct{}

func newDiskIOSequencer(a *Array) diskIOSequencer {
	t := make(diskIOSequencer, a.geo.Members())
	for p := range t {
		t[p] = make(chan struct{})
	}
	return t
}

func (s diskIOSequencer) waitForPreviousIOOnDisk(diskIndex int) {
	if s != nil {
		<-s[diskIndex]
	}
}

// unblockNextIOOnAllDisks lets the I/O of the next stripes start on every disk, including disks
// that the current I/O did not use.
func (s diskIOSequencer) unblockNextIOOnAllDisks() {
	for _, done := range s {
		select {
		case <-done:
		default:
			close(done)
		}
	}
}

// finishStripeGroupWrite completes a background write, and frees the buffer if all its stripes are
// full and written.
//
// One failed disk is not an error, because parity covers it and syncFile records the failure before
// anything is acknowledged. Two failed disks are an error.
func (a *Array) finishStripeGroupWrite(state *fileState, g *stripeGroup, writtenRows *[maxRows]bool, err error) {
	if err == nil {
		err = a.checkAtMostOneDiskLost()
	}

	state.mu.Lock()
	defer state.mu.Unlock()
	g.writeDone = nil
	if err != nil { // the write failed, so the buffered stripes stay dirty
		state.writeErrMu.Lock()
		state.writeErr = err
		state.writeErrMu.Unlock()
		return
	}

	// A partial stripe will probably be extended, so keep it buffered.
	keep := false
	for r := range a.rows {
		if writtenRows[r] {
			g.dirty[r] = false
		}
		keep = keep || g.dirty[r] || (g.fill[r] >= 0 && g.fill[r] < a.geo.StripeBytes())
	}
	if !keep && state.groups[g.first] == g {
		delete(state.groups, g.first)
		a.freeStripeGroup(g)
	}
}

// writeStripeUnitsToDisk writes one disk's units of the selected stripes, merging adjacent writes.
func (a *Array) writeStripeUnitsToDisk(n *inode, state *fileState, g *stripeGroup, rowsToWrite *[maxRows]bool, slotMap map[int64]int64, m *memberDisk) error {
	stride := int(stripeUnitSizeWithHeader(a.geo.Unit))
	locateRow := func(row int) (fileKind int, off int64) {
		stripe := g.first + int64(row)
		return a.stripeUnitFileAndOffset(stripe, lookupStripeLocation(slotMap, stripe))
	}

	for r := 0; r < a.rows; {
		size := a.stripeUnitSizeOnDisk(g, n.id, r, m.diskIndex)
		if !rowsToWrite[r] || size == 0 {
			r++
			continue
		}

		// A short unit ends the run, because it leaves a gap before the next one.
		slots, off := locateRow(r)
		to, length := r+1, size
		for ; to < a.rows && rowsToWrite[to] && length == (to-r)*stride; to++ {
			s, o := locateRow(to)
			more := a.stripeUnitSizeOnDisk(g, n.id, to, m.diskIndex)
			if s != slots || o != off+int64((to-r)*stride) || more == 0 {
				break
			}
			length += more
		}

		at := (m.diskIndex*a.rows + r) * stride
		if err := state.writeStripeUnits(n, m, slots, g.buf[at:at+length], off); err != nil {
			return err
		}
		r = to
	}
	return nil
}

// stripeUnitSizeOnDisk returns the size, with header, of a stripe's unit on one disk, or 0 if none.
func (a *Array) stripeUnitSizeOnDisk(g *stripeGroup, fileID uint64, row, diskIndex int) int {
	if g.fill[row] <= 0 {
		return 0
	}

	col := a.stripeIndexForParityRotation(fileID, g.first+int64(row))
	if n := a.stripeUnitLength(a.geo.DataIndex(col, diskIndex), g.fill[row]); n > 0 {
		return unitHeader + int(n)
	}
	return 0
}

// waitForWritesLocked waits for the file's background writes, and records and returns any error.
// The caller must hold fileState.io.
func (s *fileState) waitForWritesLocked() error {
	s.pendingWrites.Wait()
	s.writeErrMu.Lock()
	defer s.writeErrMu.Unlock()
	if s.err == nil {
		s.err = s.writeErr
	}
	return s.err
}

// flushAllBufferedStripesLocked writes all of the file's stripe buffers. The caller must hold
// fileState.io.
func (a *Array) flushAllBufferedStripesLocked(n *inode, state *fileState) error {
	if err := state.waitForWritesLocked(); err != nil { // wait for background writes first: they modify the buffer map
		return err
	}
	state.mu.RLock()
	list := slices.Collect(maps.Values(state.groups))
	state.mu.RUnlock()
	for _, g := range list {
		if err := a.flushStripeGroupLocked(n, state, g, true); err != nil {
			return err
		}
	}
	return state.waitForWritesLocked()
}

// freeStripeGroupsLocked frees a file's stripe buffers, which must already be flushed. The caller
// must hold fileState.io.
func (a *Array) freeStripeGroupsLocked(state *fileState) {
	state.mu.Lock()
	defer state.mu.Unlock()
	for first, g := range state.groups {
		delete(state.groups, first)
		a.freeStripeGroup(g)
	}
}

// syncFile makes a file's data, size and name durable.
func (a *Array) syncFile(n *inode, state *fileState) error {
	if err := a.queueCommit(n, state); err != nil {
		return err
	}
	return a.flushMetadataLog()
}

// queueCommit queues the log record that commits a file's changes. If they are in stripes, it first
// syncs those on all disks. A crash before the next flush then leaves unreferenced units, which later
// writes overwrite.
func (a *Array) queueCommit(n *inode, state *fileState) error {
	state.io.Lock()
	defer state.io.Unlock()

	if err := a.resumeWritesLocked(n, state); err != nil || !state.changed {
		return err
	}
	if isQueued, err := a.queueTailCommitLocked(n, state); isQueued || err != nil {
		return err
	}

	if err := a.spillTailLocked(n, state); err != nil {
		return err
	}
	if err := a.flushAllBufferedStripesLocked(n, state); err != nil {
		return err
	}

	// The units must be durable before the record is even queued: any other file's sync may then
	// flush the log.
	if err := a.syncStripeUnitsLocked(heldFile{n, state}); err != nil {
		state.err = err
		state.syncFailed = true
		return err
	}
	state.err = a.queueStripeCommitLocked(n, state)
	return state.err
}

// syncStripeUnitsLocked syncs the stripe units of the files on all disks. The caller must hold
// fileState.io of each.
func (a *Array) syncStripeUnitsLocked(files ...heldFile) error {
	err := a.forEachWritableDisk(func(m *memberDisk) error { return m.syncStripeUnitsLocked(files...) })
	return cmp.Or(err, a.checkAtMostOneDiskLost())
}

// queueStripeCommitLocked queues the record with the size and stripe locations of a file that has no
// tail, and whose units are durable. The caller must hold fileState.io.
func (a *Array) queueStripeCommitLocked(n *inode, state *fileState) error {
	r := &logRecord{
		kind:  recFileSync,
		id:    n.id,
		size:  state.stripedSize,
		time:  n.mod.Load(),
		moves: diffStripeLocations(n.slotMap, state.slotMap),
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	if err := a.applyAndQueueLogRecordLocked(r); err != nil {
		return err
	}

	// Update the inode directly too, because applying the log record does nothing if the file was
	// deleted.
	n.loggedSize, n.loggedTail, n.slotMap = r.size, "", state.slotMap
	state.needTrim = state.needTrim || len(r.moves) > 0
	state.markCommittedLocked(n, a.recorded)
	return nil
}

// markCommittedLocked records that the log record with the given number has all changes of the file.
// The caller must hold fileState.io.
func (s *fileState) markCommittedLocked(n *inode, record uint64) {
	s.commitRecord = record
	s.changed, s.stripesChanged = false, false
	s.unloggedFrom = n.size.Load()
	s.usedSlots = nil
}

// completeCommitLocked makes the file's latest commit durable, if it is still queued. The caller
// must hold fileState.io.
func (a *Array) completeCommitLocked(state *fileState) error {
	if state.commitRecord <= a.durable.Load() {
		return nil
	}
	return a.flushMetadataLog()
}

// diffStripeLocations returns the stripes whose location changed, as a flat list of pairs: stripe
// number, new slot.
func diffStripeLocations(oldSlots, newSlots map[int64]int64) (moves []int64) {
	for s, slot := range newSlots {
		if have, ok := oldSlots[s]; !ok || have != slot {
			moves = append(moves, s, slot)
		}
	}
	for s := range oldSlots {
		if _, ok := newSlots[s]; !ok {
			moves = append(moves, s, homeSlot)
		}
	}
	return moves
}
