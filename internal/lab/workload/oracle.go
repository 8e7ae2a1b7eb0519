package workload

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"sync"
)

// state is one possible state of a path: absent, or a file whose content is a prefix of the data
// field. That slice is shared between states and must not be modified.
type state struct {
	exists bool
	data   []byte // all bytes that were sent
	synced int    // length of the prefix that must survive every fault
	// flushed is the number of bytes acknowledged by hflush. They must survive unless the power
	// fails, which raises the oracle's count above powerLosses.
	flushed     int
	powerLosses int
	waiver      *Waiver // belongs to the last acknowledged flush or sync; nil once the file is closed
	open        bool    // whether the file may be under construction
	truncating  bool    // whether a truncate to the synced length is in progress
	replication int     // replication factor; 0 if it is not checked
}

// closedWithContent returns the file's state once it is closed with the given content.
func (s state) closedWithContent(data []byte) state {
	return state{exists: true, data: data, synced: len(data), replication: s.replication}
}

// minLength returns how many bytes of the file must survive, given the total power losses so far.
func (s state) minLength(powerLosses int) int {
	synced, flushed := s.waiver.limit(s.synced, s.flushed)
	if s.powerLosses == powerLosses {
		return max(synced, flushed)
	}
	return synced
}

// Waiver lets an observer of the disks reduce what an acknowledged hflush or hsync promises.
// Lengths are in bytes from the start of the file. It is safe for concurrent use.
type Waiver struct {
	mu              sync.Mutex
	synced, flushed int // the lengths that are still promised
}

// WaiveFlushed records that faults have destroyed every copy of the bytes beyond length. Those that
// were synced must survive nevertheless.
func (w *Waiver) WaiveFlushed(length int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.flushed = min(w.flushed, length)
}

// WaiveAll allows the file to end at length. The caller must check what becomes of the rest.
func (w *Waiver) WaiveAll(length int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.synced, w.flushed = min(w.synced, length), min(w.flushed, length)
}

// limit returns the synced and flushed lengths without the waived bytes. w may be nil.
func (w *Waiver) limit(synced, flushed int) (int, int) {
	if w == nil {
		return synced, flushed
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return min(synced, w.synced), min(flushed, w.flushed)
}

// observation is what a client saw at a path: no file, or a file's size and some of its bytes.
type observation struct {
	exists bool
	size   int
	offset int // offset of data in the file
	data   []byte
}

// check returns a violation unless a reader's observation is consistent with file state s.
func (s state) check(path string, seen observation, minLength int) *Violation {
	switch {
	case !s.exists && !seen.exists:
		return nil
	case !s.exists:
		return newViolation(NotLinearizable, path,
			"has %d bytes, but should not exist", seen.size)
	case !seen.exists:
		return newViolation(Lost, path, "does not exist; %d bytes were acknowledged", minLength)
	case seen.size > len(s.data):
		return newViolation(Wrong, path, "has %d bytes, but at most %d belong to it",
			seen.size, len(s.data))
	case seen.offset+len(seen.data) > seen.size:
		return newViolation(Wrong, path, "a read returned bytes beyond its size of %d", seen.size)
	}

	if want := s.data[seen.offset:]; !bytes.HasPrefix(want, seen.data) {
		i := 0
		for seen.data[i] == want[i] {
			i++
		}
		return newViolation(Wrong, path, "byte %d of %d is %#02x, not %#02x",
			seen.offset+i, seen.size, seen.data[i], want[i])
	}

	if seen.size < minLength {
		return newViolation(Lost, path, "has %d bytes; %d were acknowledged", seen.size, minLength)
	}
	return nil
}

// file is a path that the workload has used. An operation claims a file to be its only modifier. It
// then needs no lock to use the writer, or to read the state before calling beginChange.
type file struct {
	path     string
	dir      *Dir
	snapshot string // name of the snapshot that contains the file; "" for a live file

	state  state
	writer *writer // writer that stays open between operations, or nil
	// replicationUnknown is set if a failed call may still change the replication factor.
	replicationUnknown bool
	claimed            bool
	pending            *namespaceChange // change that is in flight or has an unknown outcome, or nil
	reads              []*activeRead    // reads in progress
	// earlierReads are the reads that overlapped the file's last change. The next change must wait
	// for them, because in HDFS a read that spans a truncate and an append can mix both contents.
	earlierReads []*activeRead
}

func (f *file) isClaimable() bool {
	inProgress := func(r *activeRead) bool { return !r.done }
	return !f.claimed && f.pending == nil && !slices.ContainsFunc(f.earlierReads, inProgress)
}

// allowStateInReads adds s to the file states that the reads in progress may observe.
func (f *file) allowStateInReads(s state) {
	for _, r := range f.reads {
		r.allowed = append(r.allowed, s)
	}
}

// fileUpdate is the state in which a namespace operation leaves one file.
type fileUpdate struct {
	file  *file
	after state
}

// namespaceChange is a namespace operation that updates one or more files atomically. If its
// outcome is unknown, it may still take effect, so nothing may modify those files until a read
// shows that it did.
type namespaceChange struct {
	updates []fileUpdate
	unknown bool
}

// stateAfter returns the state in which the change leaves f, which must be one of its files.
func (c *namespaceChange) stateAfter(f *file) state {
	i := slices.IndexFunc(c.updates, func(u fileUpdate) bool { return u.file == f })
	return c.updates[i].after
}

// activeRead tracks the results that are valid for a client's read in progress.
type activeRead struct {
	file    *file
	allowed []state // every state that the file may have had since the read began
	// mayBeDeleted says that the read overlaps a change to an open file, which can only be a
	// deletion, a replacement or a rename.
	mayBeDeleted bool
	done         bool
}

// recordConcurrentChange records that c may take effect during the read.
func (r *activeRead) recordConcurrentChange(c *namespaceChange) {
	r.allowed = append(r.allowed, c.stateAfter(r.file))
	r.mayBeDeleted = r.mayBeDeleted || r.file.state.open
}

// oracle tracks the states that each file may be in, and checks reads against them.
type oracle struct {
	mu          sync.Mutex
	files       []*file // files that may exist
	removed     []*file // files known not to exist
	powerLosses int
	recording   *RestorePoint // the restore point that is being created, or nil
}

// claimNewPath starts tracking a path that does not exist yet, and reserves it for the caller.
func (o *oracle) claimNewPath(dir *Dir, path, snapshot string) *file {
	o.mu.Lock()
	defer o.mu.Unlock()
	f := &file{path: path, dir: dir, snapshot: snapshot, claimed: true}
	o.files = append(o.files, f)
	if o.recording != nil {
		o.recording.reads[f] = f.beginRead()
	}
	return f
}

// claimRandomFile reserves and returns a file for which match returns true, or nil if none is free.
func (o *oracle) claimRandomFile(rng *rand.Rand, match func(*file) bool) *file {
	o.mu.Lock()
	defer o.mu.Unlock()

	var candidates []*file
	for _, f := range o.files {
		if f.isClaimable() && match(f) {
			candidates = append(candidates, f)
		}
	}
	if len(candidates) == 0 {
		return nil
	}

	f := candidates[rng.IntN(len(candidates))]
	f.claimed = true
	return f
}

// claimSnapshot claims all files of a random snapshot. It returns nil if there is none.
func (o *oracle) claimSnapshot(rng *rand.Rand) []*file {
	first := o.claimRandomFile(rng, func(f *file) bool { return f.snapshot != "" })
	if first == nil {
		return nil
	}

	o.mu.Lock()
	defer o.mu.Unlock()
	files := []*file{first}
	for _, f := range o.files {
		if f != first && f.snapshot == first.snapshot {
			files = append(files, f)
		}
	}

	// Claim all of the files or none.
	if slices.ContainsFunc(files[1:], func(f *file) bool { return !f.isClaimable() }) {
		first.claimed = false
		return nil
	}
	for _, f := range files {
		f.claimed = true
	}
	return files
}

// release makes the given claimed files available to other operations.
func (o *oracle) release(files ...*file) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, f := range files {
		f.claimed = false
	}
	o.pruneRemovedFilesLocked()
}

// pruneRemovedFilesLocked moves the files known not to exist from o.files to o.removed.
func (o *oracle) pruneRemovedFilesLocked() {
	o.files = slices.DeleteFunc(o.files, func(f *file) bool {
		removed := !f.claimed && f.pending == nil && !f.state.exists
		if removed {
			o.removed = append(o.removed, f)
		}
		return removed
	})
}

// listFiles returns the files that may exist.
func (o *oracle) listFiles() []*file {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Clone(o.files)
}

// pickToRead returns a random file, which is sometimes a removed one, or nil if there is none.
func (o *oracle) pickToRead(rng *rand.Rand) *file {
	o.mu.Lock()
	defer o.mu.Unlock()

	if len(o.removed) > 0 && rng.IntN(10) == 0 {
		return o.removed[rng.IntN(len(o.removed))]
	}
	if len(o.files) == 0 {
		return nil
	}

	// Favor files that are being changed: draw again if the first pick is idle.
	if f := o.files[rng.IntN(len(o.files))]; f.claimed || f.state.open {
		return f
	}
	return o.files[rng.IntN(len(o.files))]
}

// setState sets the expected state of the claimed file f, which reads in progress may also see.
func (o *oracle) setState(f *file, s state) {
	o.mu.Lock()
	defer o.mu.Unlock()
	f.state = s
	f.allowStateInReads(s)
}

// recordRecovery records that the NameNode has closed a claimed file at the given length. It
// returns a violation if the file cannot have that length.
func (o *oracle) recordRecovery(f *file, length int) *Violation {
	o.mu.Lock()
	defer o.mu.Unlock()

	expected := f.state
	if expected.truncating {
		expected.data = expected.data[:expected.synced]
	}
	seen := observation{exists: true, size: length}
	if violation := expected.check(f.path, seen, expected.minLength(o.powerLosses)); violation != nil {
		violation.Detail = "once closed, it " + violation.Detail
		return violation
	}

	f.state = expected.closedWithContent(expected.data[:length])
	f.allowStateInReads(f.state)
	f.earlierReads = slices.Clone(f.reads)
	return nil
}

// recordPowerLoss records that bytes which were flushed but not synced may be gone.
func (o *oracle) recordPowerLoss() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.powerLosses++
}

func (o *oracle) countPowerLosses() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.powerLosses
}

// beginChange records the expected effects of a namespace operation that is about to be sent.
func (o *oracle) beginChange(updates ...fileUpdate) *namespaceChange {
	o.mu.Lock()
	defer o.mu.Unlock()

	change := &namespaceChange{updates: updates}
	for _, update := range updates {
		update.file.pending = change
		for _, read := range update.file.reads {
			read.recordConcurrentChange(change)
		}
	}
	return change
}

// endChange commits or discards a namespace change, or leaves it pending if its outcome is unknown.
func (o *oracle) endChange(change *namespaceChange, outcome Outcome) {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch outcome {
	case OK:
		change.commit()
	case Refused:
		change.discard()
	default:
		change.unknown = true
	}
}

func (c *namespaceChange) commit() {
	var reads []*activeRead
	for _, update := range c.updates {
		reads = append(reads, update.file.reads...)
	}
	for _, update := range c.updates {
		update.file.state = update.after
		update.file.pending = nil
		update.file.earlierReads = reads
	}
}

func (c *namespaceChange) discard() {
	for _, update := range c.updates {
		update.file.pending = nil
	}
}

// listUncertainFiles returns the files affected by a namespace operation with an unknown outcome.
func (o *oracle) listUncertainFiles() []*file {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(o.files), func(f *file) bool { return f.pending == nil })
}

// discardPendingChange records that the pending operation on f, if any, never took effect.
func (o *oracle) discardPendingChange(f *file) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if f.pending != nil {
		f.pending.discard()
		o.pruneRemovedFilesLocked()
	}
}

// beginRead records that a read of f begins.
func (o *oracle) beginRead(f *file) *activeRead {
	o.mu.Lock()
	defer o.mu.Unlock()
	return f.beginRead()
}

func (f *file) beginRead() *activeRead {
	r := &activeRead{file: f, allowed: []state{f.state}}
	if f.pending != nil {
		r.recordConcurrentChange(f.pending)
	}
	f.reads = append(f.reads, r)
	return r
}

// endRead ends a read and returns a violation if the observation matches no state that the file may
// have had during the read. A nil observation is not checked.
func (o *oracle) endRead(read *activeRead, seen *observation) *Violation {
	o.mu.Lock()
	defer o.mu.Unlock()

	f := read.file
	read.done = true
	f.reads = slices.DeleteFunc(f.reads, func(other *activeRead) bool { return other == read })
	if seen == nil {
		return nil
	}

	var first *Violation
	for i, allowed := range read.allowed {
		violation := allowed.check(f.path, *seen, allowed.minLength(o.powerLosses))
		if violation == nil {
			// If the read matches only the state after the pending change, that change took effect.
			if change := f.pending; change != nil && change.unknown && i == len(read.allowed)-1 {
				change.commit()
				o.pruneRemovedFilesLocked()
			}
			return nil
		}
		if first == nil || first.Class == NotLinearizable { // prefer a state in which f exists
			first = violation
		}
	}

	// As in HDFS, if an open file is deleted between a reader's calls to the NameNode and to the
	// DataNodes, the reader treats the last block as empty.
	holdsPrefix := func(s state) bool { return s.open && s.check(f.path, *seen, 0) == nil }
	if read.mayBeDeleted && slices.ContainsFunc(read.allowed, holdsPrefix) {
		return nil
	}
	return first
}
