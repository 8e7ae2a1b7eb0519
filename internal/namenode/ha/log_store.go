package ha

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"redoubt/dfs"
	"redoubt/editlog"
	"redoubt/internal/namenode/journal"
)

// logStore implements raft.LogStore on top of the edit log.
type logStore struct {
	rep  *journal.ReplicatedLog
	raft atomic.Pointer[raft.Raft] // the Raft instance; nil until it has started
	// phantomIndex is the last index that raft still believes to be in the log after a snapshot
	// replaced a longer one. Up to it, GetLog returns entries of term 0. They conflict with any
	// leader's entries, so raft truncates them as usual.
	//
	//	log was       ... 900 | 901 to 950, which were never committed
	//	snapshot      up to 920
	//	log is        920; raft still believes in 950
	//	phantomIndex  950: 921 to 950 have term 0, and raft truncates them
	phantomIndex atomic.Uint64
	// appendStart is the start time of the append in progress, or nil.
	appendStart   atomic.Pointer[time.Time]
	logger        *slog.Logger
	onAppend      func()        // called after each append to the Raft log
	imageRequests chan struct{} // requests a new fsimage to replace an unreadable entry; capacity 1
}

// isDiskStalled reports whether a log write has been in progress for longer than timeout.
func (s *logStore) isDiskStalled(timeout time.Duration) bool {
	since := s.appendStart.Load()
	appendStalled := since != nil && time.Since(*since) > timeout
	return appendStalled || s.rep.PendingWriteDuration() > timeout
}

// controlEntryMark is the first byte of a Raft command that holds journal metadata instead of
// edits. No batch of edits starts with this byte.
const controlEntryMark = 0xf0

func toJournalEntry(l *raft.Log) (journal.Entry, error) {
	entry := journal.Entry{Entry: editlog.Entry{Index: l.Index, Term: l.Term}, Data: l.Data}
	switch l.Type {
	case raft.LogCommand:
		if len(l.Data) >= 2 && l.Data[0] == controlEntryMark {
			entry.Kind, entry.Data = uint16(l.Data[1]), l.Data[2:]
		}
	case raft.LogNoop:
		entry.Kind = journal.KindNoop
	case raft.LogBarrier:
		entry.Kind = journal.KindBarrier
	case raft.LogConfiguration:
		entry.Kind, entry.Voters = journal.KindMembers, countVoters(raft.DecodeConfiguration(l.Data))
	default:
		return entry, dfs.Errorf(dfs.Unsupported, "ha: unexpected Raft log entry type %s", l.Type)
	}
	return entry, nil
}

func countVoters(c raft.Configuration) (n uint16) {
	for _, s := range c.Servers {
		if s.Suffrage == raft.Voter {
			n++
		}
	}
	return n
}

func toRaftLog(entry journal.Entry, l *raft.Log) {
	*l = raft.Log{Index: entry.Index, Term: entry.Term, Data: entry.Data}
	switch entry.Kind {
	case journal.KindRecords:
	case journal.KindNoop:
		l.Type = raft.LogNoop
	case journal.KindBarrier:
		l.Type = raft.LogBarrier
	case journal.KindMembers:
		l.Type = raft.LogConfiguration
	default:
		l.Data = encodeControlEntry(entry.Kind, entry.Data)
	}
}

func encodeControlEntry(kind uint16, data []byte) []byte {
	return append([]byte{controlEntryMark, byte(kind)}, data...)
}

// FirstIndex implements raft.LogStore. It returns the last index, which disables raft's log
// compaction: the checkpointer purges the log instead.
func (s *logStore) FirstIndex() (uint64, error) { return s.LastIndex() }

// LastIndex returns the index of the last log entry.
func (s *logStore) LastIndex() (uint64, error) {
	index, _ := s.rep.LastEntry()
	return index, nil
}

// GetLog reads the entry at index into l, or returns raft.ErrLogNotFound.
func (s *logStore) GetLog(index uint64, l *raft.Log) error {
	entry, err := s.rep.Entry(index)
	isPhantom := errors.Is(err, journal.ErrNoEntry) &&
		index <= s.phantomIndex.Load() && index > s.rep.AppliedPosition().Index
	switch {
	case isPhantom:
		*l = raft.Log{Index: index}
		return nil
	case err != nil:
		if s.isAfterNewestImage(index) { // a new fsimage can be sent in place of the unreadable entry
			s.requestNewImage()
		}
		return raft.ErrLogNotFound
	case entry.IsTermOnly() && s.mayBeReplicatingEntry(index):
		return raft.ErrLogNotFound
	}

	if !s.isRaftLeader() {
		// A follower must not acknowledge an unsynced entry. An entry that this node appended while
		// it was the leader can still be unsynced.
		s.rep.WaitDurable(index)
		if last, _ := s.rep.LastEntry(); last < index { // its write has failed
			s.exitRaftGoroutine(raft.ErrLogNotFound)
			return raft.ErrLogNotFound
		}
	}

	toRaftLog(entry, l)
	return nil
}

// isRaftLeader reports whether this node is the leader. Only raft's main goroutine can rely on it.
func (s *logStore) isRaftLeader() bool {
	r := s.raft.Load()
	return r != nil && r.State() == raft.Leader
}

// mayBeReplicatingEntry reports whether raft could be reading the entry at index in order to send
// it to a follower. That requires that this node is the leader and that the previous entry, whose
// term is sent along, is readable.
func (s *logStore) mayBeReplicatingEntry(index uint64) bool {
	if !s.isRaftLeader() {
		return false
	}
	_, err := s.rep.Entry(index - 1)
	return err == nil
}

// requestNewImage requests a new fsimage without waiting for it.
func (s *logStore) requestNewImage() {
	select {
	case s.imageRequests <- struct{}{}:
	default:
	}
}

// isAfterNewestImage reports whether index is in the log and after the newest fsimage, so that the
// entry must be readable. Older entries may have been purged.
func (s *logStore) isAfterNewestImage(index uint64) bool {
	if last, _ := s.LastIndex(); index == 0 || index > last {
		return false
	}
	image, err := s.rep.NewestImage()
	if err != nil {
		return false
	}
	_ = image.Close() // only the fsimage's Raft position is needed
	return image.Position.Index < index
}

// StoreLog appends one entry; see StoreLogs.
func (s *logStore) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore. The entries are durable when it returns, except for a
// leader's own edits. raft replicates entries only after this call, which would serialize the
// leader's sync and the followers'. Here they sync in parallel:
//
//	leader     StoreLogs ─ sync ─────────────────┐
//	follower       └ request ─ sync ─ response ──┴─ committed and applied
//
// raft therefore counts the leader's disk too early. To compensate, applying an entry waits for the
// local sync, and transport.AppendEntries caps the commit index at the last synced entry.
func (s *logStore) StoreLogs(logs []*raft.Log) error {
	entries := make([]journal.Entry, len(logs))
	for i, l := range logs {
		var err error
		if entries[i], err = toJournalEntry(l); err != nil {
			return err
		}
	}

	s.phantomIndex.Store(0)
	isRaftInternal := func(l *raft.Log) bool { return l.Type != raft.LogCommand }
	if s.isRaftLeader() && !slices.ContainsFunc(logs, isRaftInternal) {
		return s.rep.AppendAsync(entries...)
	}

	began := time.Now()
	s.appendStart.Store(&began)
	defer s.appendStart.Store(nil)
	err := s.rep.Append(entries...)
	if err == nil {
		s.onAppend()
	}
	return err
}

// DeleteRange implements raft.LogStore. It only truncates the log's suffix and ignores compaction.
func (s *logStore) DeleteRange(from, to uint64) error {
	last, _ := s.rep.LastEntry()
	lastPhantom := s.phantomIndex.Swap(0)
	if last < from && from <= lastPhantom {
		return nil // these entries exist only for raft; see phantomIndex
	}
	if to < last {
		return nil // a compaction, which is left to the checkpointer
	}
	return s.rep.TruncateFrom(from)
}

// exitRaftGoroutine terminates the calling goroutine of the raft library, which would panic if it
// saw the storage error. The same error makes the node disconnect from its peers.
func (s *logStore) exitRaftGoroutine(error) {
	if s.raft.Load() != nil {
		runtime.Goexit()
	}
}

// raftStateMachine implements raft.BatchingFSM by applying committed entries through the journal.
type raftStateMachine struct{ n *Node }

// ApplyBatch applies the entries in order and returns their results.
func (m raftStateMachine) ApplyBatch(logs []*raft.Log) []any {
	results := make([]any, len(logs))
	for i, l := range logs {
		results[i] = m.Apply(l)
	}
	return results
}

// Apply applies one committed entry and returns its result.
func (m raftStateMachine) Apply(l *raft.Log) any {
	entry, err := toJournalEntry(l)
	if err != nil {
		return nil // unreachable: StoreLogs rejects entries that cannot be decoded
	}
	result := m.n.rep.Apply(entry)
	m.n.handleAppliedMembershipChange(&entry)
	return result
}

// Snapshot implements raft.FSM. It is never called, because the journal takes the checkpoints.
func (raftStateMachine) Snapshot() (raft.FSMSnapshot, error) {
	return nil, raft.ErrNothingNewToSnapshot
}

// Restore loads the fsimage that has just been installed.
func (m raftStateMachine) Restore(source io.ReadCloser) error {
	_ = source.Close() // unused: the journal opens the installed fsimage itself
	return m.n.rep.Restore()
}

// snapshotStore implements raft.SnapshotStore with the journal's fsimages.
type snapshotStore struct{ log *logStore }

func toSnapshotMeta(position journal.RaftPosition, size int64) *raft.SnapshotMeta {
	meta := &raft.SnapshotMeta{
		Version:            1,
		ID:                 fmt.Sprint(position.Index),
		Index:              position.Index,
		Term:               position.Term,
		Size:               size,
		ConfigurationIndex: position.MembersAt,
	}
	if len(position.Members) > 0 {
		meta.Configuration = raft.DecodeConfiguration(position.Members)
	}
	return meta
}

// missingImagePause paces the attempts to send an fsimage that cannot be opened. During a leadership
// transfer, raft repeats them without any delay.
const missingImagePause = 10 * time.Millisecond

// List returns the newest snapshot. While raft is starting, it reports the recovered state as the
// snapshot, so that no entry is applied twice.
func (s snapshotStore) List() ([]*raft.SnapshotMeta, error) {
	if s.log.raft.Load() == nil {
		if applied := s.log.rep.AppliedPosition(); applied.Index > 0 {
			return []*raft.SnapshotMeta{toSnapshotMeta(applied, 0)}, nil
		}
		return nil, nil
	}

	meta, image, err := s.Open("")
	if err != nil {
		time.Sleep(missingImagePause)
		return nil, err
	}
	return []*raft.SnapshotMeta{meta}, image.Close()
}

// Open opens the newest fsimage, whatever ID is requested.
func (s snapshotStore) Open(string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	image, err := s.log.rep.NewestImage()
	if err != nil {
		return nil, nil, fmt.Errorf("ha: no image to send: %w", err)
	}
	return toSnapshotMeta(image.Position, image.Size), image, nil
}

// Create returns a sink for an fsimage that the leader is sending.
func (s snapshotStore) Create(
	_ raft.SnapshotVersion, index, term uint64, _ raft.Configuration, _ uint64, _ raft.Transport,
) (raft.SnapshotSink, error) {
	if applied := s.log.rep.AppliedPosition(); index <= applied.Index {
		// This follower has meanwhile caught up. Installing the fsimage would undo acknowledged
		// edits.
		return nil, dfs.Errorf(dfs.IllegalState,
			"ha: the image of entry %d is out of date: entry %d is already applied", index, applied.Index)
	}

	incoming, err := s.log.rep.ReceiveImage()
	if err != nil {
		return nil, err
	}
	return &snapshotSink{
		IncomingImage: incoming,
		log:           s.log,
		index:         index,
		term:          term,
		begun:         time.Now(),
	}, nil
}

type snapshotSink struct {
	*journal.IncomingImage
	log         *logStore
	index, term uint64
	begun       time.Time
}

// ID returns the snapshot's last log index as a string.
func (s *snapshotSink) ID() string { return fmt.Sprint(s.index) }

// Close installs the completely received fsimage.
func (s *snapshotSink) Close() error {
	before, _ := s.log.LastIndex()
	received := time.Now()
	if err := s.Install(s.index, s.term); err != nil {
		return err
	}
	s.log.logger.Info("received an image from the active NameNode",
		"bytes", s.Size(), "transfer_time", received.Sub(s.begun), "verify_time", time.Since(received))

	if last, _ := s.log.LastIndex(); before > last {
		s.log.phantomIndex.Store(before)
	}
	return nil
}
