package journal

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"redoubt/dfs"
	"redoubt/editlog"
)

// Entry is a Raft log entry: one batch, replicated and committed as a unit.
type Entry struct {
	editlog.Entry
	Data []byte // the encoded operations, or the payload of a control entry
}

// IsTermOnly reports whether e is a purged entry whose index and term are known only from an image.
func (e *Entry) IsTermOnly() bool { return e.Kind == KindRecords && len(e.Data) == 0 }

// Kinds of Raft log entries. All but KindRecords are control entries, which never reach the state
// machine. A control entry still takes one TxID, so that its loss is detected.
const (
	KindRecords uint16 = iota // an entry with operations for the state machine
	KindNoop                  // the first entry of a leader's term
	KindBarrier
	KindMembers // a configuration change; Data is opaque to the journal
	KindFloors  // raises the minimum block ID and generation stamp on every peer
)

// EntryKindName returns a human-readable name for an entry kind.
func EntryKindName(kind uint16) string {
	names := []string{"operations", "leader's no-op entry", "barrier", "members", "id lower bounds"}
	if int(kind) < len(names) {
		return names[kind]
	}
	return fmt.Sprintf("kind %d", kind)
}

// maxUncommittedBatches is the maximum number of uncommitted batches at a leader.
const maxUncommittedBatches = 16

// ReplicatedLog is the journal of one Raft peer. It has the same directories, log, images and
// recovery as a Journal, but Raft decides what is appended, truncated and applied.
//
// It is safe for concurrent use, except that Append, TruncateFrom and Install must be called from
// one goroutine, and Apply from one other.
type ReplicatedLog struct {
	store
	proposals     *proposalQueue // proposals waiting for Raft, while this peer is the leader
	pacer         batchPacer
	entries       entryCache
	disk          diskEntryIndex
	applied       atomic.Pointer[RaftPosition] // last applied position, written under Options.Lock
	applyNotifier applyNotifier
	digests       digestChecker
}

// OpenReplicatedLog opens a Raft peer's journal and replays it up to the last entry known to be
// committed. It can also open a standalone NameNode's directories; call Bootstrap afterwards to
// start a Raft group from them.
func OpenReplicatedLog(ctx context.Context, opt Options) (*ReplicatedLog, error) {
	if err := opt.Validate(); err != nil {
		return nil, err
	}

	r := &ReplicatedLog{proposals: newProposalQueue(), pacer: newBatchPacer()}
	r.init(opt.withDefaults())
	r.raft.enabled = true
	r.captureState = r.captureAppliedState
	r.raft.committed = func() dfs.TxID { return r.applied.Load().TxID }
	r.applyNotifier.changed = make(chan struct{})
	r.entries.synced.L = &r.entries.mu
	r.applied.Store(new(RaftPosition))

	if err := r.recoverOrUnlockDirs(ctx); err != nil {
		return nil, err
	}
	recovered := &r.raft.recovered
	r.applied.Store(&recovered.pos)
	r.entries.initFromRecovery(recovered)

	r.workers.Add(2)
	go r.runLogWriter()
	go r.runCheckpointer()
	return r, nil
}

// runLogWriter executes the functions queued for the log writer's goroutine until Close.
func (r *ReplicatedLog) runLogWriter() {
	defer r.workers.Done()
	defer r.log.idleTimer.Stop()

	for {
		_, controls, closed := r.queue.takeBatch(nil, 0)
		for _, fn := range controls {
			fn()
		}
		if len(controls) > 0 {
			continue
		}

		if closed == errClosed {
			return
		}
		r.log.waitForWork()
	}
}

// runOnLogWriter runs fn on the log writer's goroutine and waits for its result.
func (s *store) runOnLogWriter(fn func() error) error {
	done := make(chan error, 1)
	if !s.queue.runOnCommitter(func() { done <- fn() }) {
		return errClosed
	}
	return <-done
}

// Append makes entries durable locally with one sync, without waiting for peers. It rejects
// malformed or non-consecutive entries. Any other error is fatal and stops the log.
func (r *ReplicatedLog) Append(entries ...Entry) error {
	if len(entries) == 0 {
		return nil
	}

	return r.runOnLogWriter(func() error {
		if err := r.fatalError(); err != nil {
			return err
		}

		batches, err := r.encodeEntries(entries)
		if err != nil {
			return err // invalid input, not a fatal error
		}

		err = r.append(entries, batches)
		if err != nil {
			r.stopWithFatalError(err)
		}
		return err
	})
}

// AppendAsync is Append for a leader's own entries. It does not wait for the disk, so followers can
// write the entries in parallel. An entry must not be reported as committed until it is durable
// locally; Apply and WaitDurable wait for that.
func (r *ReplicatedLog) AppendAsync(entries ...Entry) error {
	r.entries.addUnsyncedEntries(entries)
	if !r.queue.runOnCommitter(r.syncInFlightEntries) {
		r.entries.dropUnsyncedEntries()
		return errClosed
	}
	return r.fatalError()
}

// syncInFlightEntries makes all entries from AppendAsync durable with one sync.
func (r *ReplicatedLog) syncInFlightEntries() {
	entries := r.entries.unsyncedEntries()
	if len(entries) == 0 {
		return // an earlier flush already made the Raft entries durable
	}

	err := r.fatalError()
	var batches []*editlog.Batch
	if err == nil {
		batches, err = r.encodeEntries(entries)
	}
	if err == nil {
		err = r.append(entries, batches)
	}
	if err != nil {
		r.stopWithFatalError(err)
		r.entries.dropUnsyncedEntries()
	}
}

// WaitDurable blocks until the already appended Raft entry at index is synced to the local disk.
func (r *ReplicatedLog) WaitDurable(index uint64) { r.entries.waitDurable(index) }

// PendingWriteDuration returns how long the oldest unsynced Raft entry has waited for the disk.
func (r *ReplicatedLog) PendingWriteDuration() time.Duration { return r.entries.pendingWriteDuration() }

// encodeEntries assigns TxIDs to entries and checks that they are contiguous and decodable.
func (r *ReplicatedLog) encodeEntries(entries []Entry) ([]*editlog.Batch, error) {
	lastIndex, _ := r.entries.lastDurableEntry()
	batches := make([]*editlog.Batch, len(entries))
	nextTxID := r.log.next

	for i, entry := range entries {
		if entry.Index != lastIndex+uint64(i)+1 {
			return nil, fmt.Errorf("journal: Raft log entry %d cannot follow entry %d",
				entry.Index, lastIndex+uint64(i))
		}
		batch, err := entry.toBatch(nextTxID)
		if err != nil {
			return nil, err
		}
		batches[i] = batch
		nextTxID = batch.Last() + 1
	}
	return batches, nil
}

func (r *ReplicatedLog) append(entries []Entry, batches []*editlog.Batch) error {
	log := &r.log
	if err := log.checkForDeletedFilesIfDue(); err != nil {
		return err
	}

	first, start := log.next, time.Now()
	if err := log.appendAndSync(batches...); err != nil {
		return err
	}
	took := time.Since(start)

	records := 0
	bytes := 0
	for i, e := range entries {
		r.entries.add(cachedEntry{Entry: e, first: first, last: batches[i].Last()})
		first = batches[i].Last() + 1
		records += batches[i].Count()
		bytes += batches[i].Size()
	}
	r.stats.recordBatch(records, bytes, took)
	return nil
}

// toBatch encodes e as an edit log batch that starts at the given TxID.
func (e *Entry) toBatch(first dfs.TxID) (*editlog.Batch, error) {
	batch := new(editlog.Batch)
	batch.Reset(first)
	batch.SetRaftEntry(e.Entry)

	if e.Kind == KindRecords {
		if err := batch.SetContents(e.Data); err != nil {
			return nil, fmt.Errorf("journal: Raft log entry %d: %w", e.Index, err)
		}
		return batch, nil
	}
	return batch, batch.Add(e.Data)
}

// raftEntryPayload returns the payload of the Raft entry that an edit log batch stores.
func raftEntryPayload(recs *editlog.Records) (data []byte) {
	if recs.Entry.Kind == KindRecords {
		return recs.AppendContents(nil)
	}
	for _, rec := range recs.All() {
		data = append(data, rec...)
	}
	return data
}

// TruncateFrom removes the entries from index on. An attempt to remove an applied entry violates
// Raft's guarantees and stops the log.
func (r *ReplicatedLog) TruncateFrom(index uint64) error {
	return r.runOnLogWriter(func() error {
		last, ok := r.entries.txidBeforeEntry(index)
		if pos := r.applied.Load(); !ok || last < pos.TxID {
			err := dfs.Errorf(dfs.Corrupt, "journal: Raft truncates the log at entry %d, "+
				"but entry %d was committed and applied", index, pos.Index)
			r.stopWithFatalError(err)
			return err
		}

		if err := r.log.truncateAfter(last); err != nil {
			r.stopWithFatalError(err)
			return err
		}

		r.entries.truncateFrom(index)
		return nil
	})
}

// AppliedPosition returns the position of the last applied entry.
func (r *ReplicatedLog) AppliedPosition() RaftPosition { return *r.applied.Load() }

// LastEntry returns the Raft index and term of the last durable entry.
func (r *ReplicatedLog) LastEntry() (index, term uint64) { return r.entries.lastDurableEntry() }

// appliedEntry holds the results of applying one entry, for its proposers.
type appliedEntry struct {
	first   dfs.TxID
	results []applyResult
}

type applyResult struct {
	value any
	err   error
}

// Apply applies a committed entry and returns the outcome for ProposedBatch.Complete. Entries must
// come in order; one that is already applied is skipped. Apply reads only from memory, so it can
// run while the log writer syncs later entries.
func (r *ReplicatedLog) Apply(entry Entry) any {
	previous := r.applied.Load()
	if entry.Index <= previous.Index {
		return nil
	}

	// Raft can commit a leader's entry before the leader has synced it; see AppendAsync.
	r.entries.waitDurable(entry.Index)
	first, last, ok := r.entries.txidRange(entry.Index)
	if !ok {
		r.stopWithFatalError(dfs.Errorf(dfs.Corrupt,
			"journal: entry %d was committed, but this peer does not have it", entry.Index))
		return nil
	}

	outcome := &appliedEntry{first: first}
	pos := *previous
	pos.advanceToEntry(&entry, last)
	var err error
	switch entry.Kind {
	case KindRecords:
		err = r.applyEntryRecords(&entry, &pos, outcome)
	case KindFloors:
		r.applyIDFloors(entry.Data)
		fallthrough
	default:
		r.opt.Lock.Lock()
		r.applied.Store(&pos)
		r.opt.Lock.Unlock()
	}

	r.stats.recordAppliedTxID(last)
	r.entries.markApplied(entry.Index)
	r.applyNotifier.notify()
	r.triggerCheckpointIfDue(last)
	if err != nil {
		r.stopWithFatalError(err)
	}
	return outcome
}

func (r *ReplicatedLog) applyEntryRecords(entry *Entry, pos *RaftPosition, outcome *appliedEntry) error {
	var recs editlog.Records
	if err := recs.SetContents(outcome.first, entry.Data); err != nil {
		return fmt.Errorf("journal: Raft log entry %d: %w", entry.Index, err)
	}

	outcome.results = make([]applyResult, 0, recs.Count)
	var fatalErr error
	r.opt.Lock.Lock()
	defer r.opt.Lock.Unlock()
	for tx, rec := range recs.All() {
		value, err := r.opt.Machine.Apply(tx, rec)
		if err != nil && fatalErr == nil && isFatalApplyError(err) {
			fatalErr = fmt.Errorf("journal: transaction %d can't be applied: %w", tx, err)
		}
		outcome.results = append(outcome.results, applyResult{value, err})
	}

	r.applied.Store(pos)
	return errors.Join(fatalErr, r.digests.verifyAndRecordDigest(r, &recs))
}

// captureAppliedState snapshots the state machine for a checkpoint and sends the snapshot on the
// channel. Raft entries that are not yet applied are not included.
func (r *ReplicatedLog) captureAppliedState(result chan<- checkpointView) {
	r.opt.Lock.Lock()
	defer r.opt.Lock.Unlock()

	pos := r.AppliedPosition()
	if uint64(pos.TxID) == r.checkpoints.lastImageTxID.Load() {
		result <- checkpointView{txid: pos.TxID}
		return
	}
	result <- checkpointView{txid: pos.TxID, snap: r.opt.Machine.Snapshot(), pos: &pos}
}

// Bootstrap starts a new Raft group from the current state. It treats the whole local log as
// committed and saves an image with the group's first RaftPosition, from which all other peers
// start. term must exceed every term that the directories have seen.
func (r *ReplicatedLog) Bootstrap(term uint64, members []byte, voters uint16) error {
	for _, e := range r.entries.unappliedEntries() {
		r.Apply(e)
	}

	lastIndex, _ := r.LastEntry()
	r.opt.Lock.Lock()
	pos := r.AppliedPosition()
	// Start the Raft index above TxID+1, so that no index of an earlier Raft group is reused. That
	// also avoids index 1, which raft would look up in the log instead of the image.
	pos.Index = max(uint64(pos.TxID)+2, lastIndex+1)
	pos.Term = term
	pos.Members = members
	pos.MembersAt = pos.Index
	pos.Voters = voters
	view := checkpointView{txid: pos.TxID, snap: r.opt.Machine.Snapshot(), pos: &pos}
	r.applied.Store(&pos)
	r.opt.Lock.Unlock()

	r.entries.resetTo(&pos)
	if _, err := r.writeImages(view); err != nil {
		return err
	}
	r.checkpoints.lastImageTxID.Store(uint64(view.txid))
	return nil
}

// EncodeIDFloors encodes a Raft entry that raises the minimum block ID and generation stamp.
func EncodeIDFloors(f Floors) []byte {
	b := binary.LittleEndian.AppendUint64(nil, f.BlockID)
	return binary.LittleEndian.AppendUint64(b, f.GenStamp)
}

// applyIDFloors raises the minimum block ID and generation stamp to those in a Raft entry.
func (r *ReplicatedLog) applyIDFloors(data []byte) {
	if len(data) != 16 {
		return
	}

	le := binary.LittleEndian
	floors := Floors{BlockID: le.Uint64(data), GenStamp: le.Uint64(data[8:])}
	r.durable.raiseIDFloors(floors)
	r.queue.runOnCommitter(func() {
		if err := r.log.raiseIDFloors(floors); err != nil {
			r.stopWithFatalError(err)
		}
	})
}

// RejectProposals fails new proposals with err. NextBatch returns nil once the queue is drained.
func (r *ReplicatedLog) RejectProposals(err error) { r.proposals.close(err) }

// Close rejects new proposals, checkpoints unless Options.NoFinalCheckpoint is set, finalizes the
// log and unlocks the directories. Raft must have stopped. Repeated calls return the same error.
func (r *ReplicatedLog) Close() error {
	r.closing.once.Do(func() {
		r.proposals.close(errClosed)
		err := r.fatalError()
		if err == nil && !r.opt.NoFinalCheckpoint {
			r.checkpoints.final.Store(true)
			_, err = r.Checkpoint(context.Background())
		}
		if err == nil {
			err = r.runOnLogWriter(r.log.writeAppliedTxIDToWatermarks)
		}

		close(r.checkpoints.stopping)
		r.queue.close(errClosed)
		r.workers.Wait()
		r.closing.err = r.closeDirs(err)
	})
	return r.closing.err
}
