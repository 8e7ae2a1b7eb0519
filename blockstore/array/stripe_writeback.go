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

func newFileState(a *Array, file *inode) *fileState {
	s := &fileState{
		writeLimiter: make(chan struct{}, maxWritesPerFile),
		unitFiles:    make([]diskUnitFiles, a.geo.Members()),
	}
	s.resetToLoggedLocked(file)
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
func (s *fileState) chooseStripeLocationLocked(a *Array, file *inode, stripe int64, stripeIsFull bool) int64 {
	current := lookupStripeLocation(s.slotMap, stripe)

	// Most files are written once, sequentially, so write even their partial last stripe in place.
	usesNoSlots := current == homeSlot && len(s.slotMap) == 0 && len(file.slotMap) == 0
	if s.canWriteInPlaceLocked(a, file, stripe) && (stripeIsFull || usesNoSlots) {
		return homeSlot
	}
	if current != homeSlot && lookupStripeLocation(file.slotMap, stripe) != current {
		return current // this copy of the stripe was never synced, so it is safe to overwrite
	}

	if s.usedSlots == nil {
		s.usedSlots = map[int64]bool{}
		for _, slotMap := range []map[int64]int64{file.slotMap, s.slotMap} {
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
func (s *fileState) canWriteInPlaceLocked(a *Array, file *inode, stripe int64) bool {
	if stripe*a.geo.StripeBytes() >= file.loggedSize {
		return true
	}
	_, isInSlot := file.slotMap[stripe]
	return isInSlot
}

// flushStripeGroupLocked starts a background write of the dirty stripes in a group. Stripes that
// are not full are included only if the partial argument is true. The caller must hold
// fileState.io.
//
// Until the write ends, the group must not be modified, because that would invalidate its parity.
// Other buffers can still be filled.
func (a *Array) flushStripeGroupLocked(file *inode, state *fileState, group *stripeGroup, partial bool) error {
	stripeSize := a.geo.StripeBytes()
	var rowsToWrite [maxRows]bool
	hasRows := false
	slotMap := state.slotMap
	for row := range a.rows {
		if !group.dirty[row] || (group.fill[row] < stripeSize && !partial) {
			continue
		}

		rowsToWrite[row], hasRows = true, true
		stripe := group.first + int64(row)
		slot := state.chooseStripeLocationLocked(a, file, stripe, group.fill[row] == stripeSize)
		if slot != lookupStripeLocation(slotMap, stripe) {
			slotMap = applyStripeRelocations(slotMap, []int64{stripe, slot})
		}
		if err := a.encodeStripe(group, file.id, row); err != nil {
			return err
		}
	}
	if !hasRows {
		return nil
	}

	// Block while too many writes are in flight. This applies backpressure and bounds memory.
	state.writeLimiter <- struct{}{}
	a.writeSlots <- struct{}{}

	// Readers use the buffered stripes until the write completes, and the new locations afterwards.
	done := make(chan struct{})
	state.mu.Lock()
	state.slotMap = slotMap
	group.writeDone = done
	state.mu.Unlock()
	state.changed = true

	state.pendingWrites.Add(1)
	prevWrite, thisWrite := state.last, newDiskIOSequencer(a)
	state.last = thisWrite
	go func() {
		defer state.pendingWrites.Done()
		err := a.forEachWritableDisk(func(disk *memberDisk) error {
			prevWrite.waitForPreviousIOOnDisk(disk.diskIndex)
			defer close(thisWrite[disk.diskIndex])
			return a.writeStripeUnitsToDisk(file, state, group, &rowsToWrite, slotMap, disk)
		})
		thisWrite.unblockNextIOOnAllDisks()
		a.finishStripeGroupWrite(state, group, &rowsToWrite, err)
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
	sequencer := make(diskIOSequencer, a.geo.Members())
	for i := range sequencer {
		sequencer[i] = make(chan struct{})
	}
	return sequencer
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
func (a *Array) finishStripeGroupWrite(
	state *fileState, group *stripeGroup, writtenRows *[maxRows]bool, err error,
) {
	if err == nil {
		err = a.checkAtMostOneDiskLost()
	}

	state.mu.Lock()
	defer state.mu.Unlock()
	group.writeDone = nil
	if err != nil { // the write failed, so the buffered stripes stay dirty
		state.writeErrMu.Lock()
		state.writeErr = err
		state.writeErrMu.Unlock()
		return
	}

	// A partial stripe will probably be extended, so keep it buffered.
	keep := false
	for row := range a.rows {
		if writtenRows[row] {
			group.dirty[row] = false
		}
		keep = keep || group.dirty[row] || (group.fill[row] >= 0 && group.fill[row] < a.geo.StripeBytes())
	}
	if !keep && state.groups[group.first] == group {
		delete(state.groups, group.first)
		a.freeStripeGroup(group)
	}
}

// writeStripeUnitsToDisk writes one disk's units of the selected stripes, merging adjacent writes.
func (a *Array) writeStripeUnitsToDisk(
	file *inode, state *fileState, group *stripeGroup, rowsToWrite *[maxRows]bool,
	slotMap map[int64]int64, disk *memberDisk,
) error {
	stride := int(stripeUnitSizeWithHeader(a.geo.Unit))
	locateRow := func(row int) (fileKind int, off int64) {
		stripe := group.first + int64(row)
		return a.stripeUnitFileAndOffset(stripe, lookupStripeLocation(slotMap, stripe))
	}

	for runStart := 0; runStart < a.rows; {
		size := a.stripeUnitSizeOnDisk(group, file.id, runStart, disk.diskIndex)
		if !rowsToWrite[runStart] || size == 0 {
			runStart++
			continue
		}

		// A short unit ends the run, because it leaves a gap before the next one.
		fileKind, off := locateRow(runStart)
		runEnd, length := runStart+1, size
		for ; runEnd < a.rows && rowsToWrite[runEnd] && length == (runEnd-runStart)*stride; runEnd++ {
			nextKind, nextOff := locateRow(runEnd)
			nextSize := a.stripeUnitSizeOnDisk(group, file.id, runEnd, disk.diskIndex)
			if nextKind != fileKind || nextOff != off+int64((runEnd-runStart)*stride) || nextSize == 0 {
				break
			}
			length += nextSize
		}

		at := (disk.diskIndex*a.rows + runStart) * stride
		if err := state.writeStripeUnits(file, disk, fileKind, group.buf[at:at+length], off); err != nil {
			return err
		}
		runStart = runEnd
	}
	return nil
}

// stripeUnitSizeOnDisk returns the size, with header, of a stripe's unit on one disk, or 0 if none.
func (a *Array) stripeUnitSizeOnDisk(group *stripeGroup, fileID uint64, row, diskIndex int) int {
	if group.fill[row] <= 0 {
		return 0
	}

	rotation := a.stripeIndexForParityRotation(fileID, group.first+int64(row))
	if length := a.stripeUnitLength(a.geo.DataIndex(rotation, diskIndex), group.fill[row]); length > 0 {
		return unitHeader + int(length)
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
func (a *Array) flushAllBufferedStripesLocked(file *inode, state *fileState) error {
	// Wait for background writes first: they modify the buffer map.
	if err := state.waitForWritesLocked(); err != nil {
		return err
	}

	state.mu.RLock()
	groups := slices.Collect(maps.Values(state.groups))
	state.mu.RUnlock()
	for _, group := range groups {
		if err := a.flushStripeGroupLocked(file, state, group, true); err != nil {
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
	for first, group := range state.groups {
		delete(state.groups, first)
		a.freeStripeGroup(group)
	}
}

// syncFile makes a file's data, size and name durable.
func (a *Array) syncFile(file *inode, state *fileState) error {
	if err := a.queueCommit(file, state); err != nil {
		return err
	}
	return a.flushMetadataLog()
}

// queueCommit queues the log record that commits a file's changes. If they are in stripes, it first
// syncs those on all disks. A crash before the next flush then leaves unreferenced units, which later
// writes overwrite.
func (a *Array) queueCommit(file *inode, state *fileState) error {
	state.io.Lock()
	defer state.io.Unlock()

	if err := a.resumeWritesLocked(file, state); err != nil || !state.changed {
		return err
	}
	if isQueued, err := a.queueTailCommitLocked(file, state); isQueued || err != nil {
		return err
	}

	if err := a.spillTailLocked(file, state); err != nil {
		return err
	}
	if err := a.flushAllBufferedStripesLocked(file, state); err != nil {
		return err
	}

	// The units must be durable before the record is even queued: any other file's sync may then
	// flush the log.
	if err := a.syncStripeUnitsLocked(heldFile{file, state}); err != nil {
		state.err = err
		state.syncFailed = true
		return err
	}
	state.err = a.queueStripeCommitLocked(file, state)
	return state.err
}

// syncStripeUnitsLocked syncs the stripe units of the files on all disks. The caller must hold
// fileState.io of each.
func (a *Array) syncStripeUnitsLocked(files ...heldFile) error {
	err := a.forEachWritableDisk(func(disk *memberDisk) error { return disk.syncStripeUnitsLocked(files...) })
	return cmp.Or(err, a.checkAtMostOneDiskLost())
}

// queueStripeCommitLocked queues the record with the size and stripe locations of a file that has no
// tail, and whose units are durable. The caller must hold fileState.io.
func (a *Array) queueStripeCommitLocked(file *inode, state *fileState) error {
	record := &logRecord{
		kind:  recFileSync,
		id:    file.id,
		size:  state.stripedSize,
		time:  file.mod.Load(),
		moves: diffStripeLocations(file.slotMap, state.slotMap),
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	if err := a.applyAndQueueLogRecordLocked(record); err != nil {
		return err
	}

	// Update the inode directly too, because applying the log record does nothing if the file was
	// deleted.
	file.loggedSize, file.loggedTail, file.slotMap = record.size, "", state.slotMap
	state.needTrim = state.needTrim || len(record.moves) > 0
	state.markCommittedLocked(file, a.recorded)
	return nil
}

// markCommittedLocked records that the log record with the given number has all changes of the file.
// The caller must hold fileState.io.
func (s *fileState) markCommittedLocked(file *inode, record uint64) {
	s.commitRecord = record
	s.changed, s.stripesChanged = false, false
	s.unloggedFrom = file.size.Load()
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
	for stripe, slot := range newSlots {
		if oldSlot, ok := oldSlots[stripe]; !ok || oldSlot != slot {
			moves = append(moves, stripe, slot)
		}
	}
	for stripe := range oldSlots {
		if _, ok := newSlots[stripe]; !ok {
			moves = append(moves, stripe, homeSlot)
		}
	}
	return moves
}
