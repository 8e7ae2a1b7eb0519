package journal

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/editlog"
	"redoubt/fsimage"
	"redoubt/internal/test/faultfs"
	"redoubt/internal/test/long"
	"redoubt/internal/test/powercut"
	"redoubt/vfs"
)

// newRecordsEntry returns a KindRecords entry with one record per number.
func newRecordsEntry(index, term uint64, numbers ...uint64) Entry {
	var b editlog.Batch
	b.Reset(1)
	for _, n := range numbers {
		if err := b.Add(encodeNumberRecord(n)); err != nil {
			panic(err)
		}
	}
	return Entry{Entry: editlog.Entry{Index: index, Term: term}, Data: b.AppendContents(nil)}
}

func newControlEntry(index, term uint64, kind uint16, data string) Entry {
	e := Entry{Entry: editlog.Entry{Index: index, Term: term, Kind: kind}, Data: []byte(data)}
	if kind == KindMembers {
		e.Voters = 3
	}
	return e
}

func mustOpenReplicatedLog(t testing.TB, fs vfs.FS, m Machine, dirs ...string) *ReplicatedLog {
	t.Helper()
	r, err := OpenReplicatedLog(background, testOptions(fs, m, dirs...))
	require.NoError(t, err)
	return r
}

// bootstrapReplicatedLog opens a log and bootstraps a Raft group. It also returns the index after
// which the log starts.
func bootstrapReplicatedLog(t testing.TB, fs vfs.FS, m Machine, dirs ...string) (*ReplicatedLog, uint64) {
	t.Helper()
	r := mustOpenReplicatedLog(t, fs, m, dirs...)
	require.NoError(t, r.Bootstrap(1, []byte("a"), 1))
	return r, r.AppliedPosition().Index
}

// A Raft peer applies only committed entries. A restart recovers both the applied state and the
// uncommitted entries.
func TestReplicatedLogAppendsAppliesAndRecovers(t *testing.T) {
	fs := newFormattedFS(t, "/a", "/b")
	m := newListMachine()
	r, at := bootstrapReplicatedLog(t, fs, m, "/a", "/b")
	entries := []Entry{
		newControlEntry(at+1, 1, KindNoop, ""), newRecordsEntry(at+2, 1, 1, 2, 3), newControlEntry(at+3, 1, KindMembers, "a b c"),
		newRecordsEntry(at+4, 1, 4), newRecordsEntry(at+5, 2, 5, 6),
	}
	require.NoError(t, r.Append(entries[:1]...))
	require.NoError(t, r.Append(entries[1:4]...))
	for _, e := range entries[1:4] {
		require.NotNil(t, r.Apply(e))
	}
	require.Equal(t, numbersUpTo(4), m.list)
	require.NoError(t, r.Append(entries[4]))
	require.NoError(t, r.Close())

	for _, dirs := range [][]string{{"/a", "/b"}, {"/b"}, {"/a"}} {
		m = newListMachine()
		r = mustOpenReplicatedLog(t, fs, m, dirs...)
		require.Equal(t, numbersUpTo(4), m.list, "uncommitted entries are not applied")
		require.EqualExportedValues(
			t,
			RaftPosition{TxID: 6, Index: at + 4, Term: 1, Members: []byte("a b c"), MembersAt: at + 3, Voters: 3},
			r.AppliedPosition(),
		)
		last, term := r.LastEntry()
		require.Equal(t, []uint64{at + 5, 2}, []uint64{last, term})
		for _, e := range entries {
			got, err := r.Entry(e.Index)
			require.NoError(t, err)
			require.Equal(t, e.Entry, got.Entry)
			require.Equal(t, string(e.Data), string(got.Data))
		}
		_, err := r.Entry(at + 6)
		require.Equal(t, ErrNoEntry, err)
		require.NoError(t, r.Close())
	}
	_, err := Open(background, testOptions(fs, newListMachine(), "/a", "/b"))
	require.ErrorContains(t, err, "belong to an HA cluster of 3 NameNodes")

	// When a peer leaves its Raft group (LeaveGroup), its whole log counts as committed.
	m = newListMachine()
	opt := testOptions(fs, m, "/a", "/b")
	opt.LeaveGroup = true
	j := mustOpen(t, opt)
	require.Equal(t, numbersUpTo(6), m.list)
	_, err = j.Checkpoint(background)
	require.NoError(t, err)
	require.NoError(t, j.Close())
	require.NoError(t, mustOpen(t, testOptions(fs, newListMachine(), "/a", "/b")).Close(), "after leaving its Raft group, the journal opens as standalone")
}

// A standalone NameNode can become the first Raft peer, and a single peer can become standalone
// again.
func TestConvertStandaloneToRaftAndBack(t *testing.T) {
	fs := newFormattedFS(t, "/a")
	j := mustOpen(t, testOptions(fs, newListMachine(), "/a"))
	proposeNumberedRecords(t, j, 1, 5)
	require.NoError(t, j.Close())
	for term := uint64(1); term < 4; term++ {
		m := newListMachine()
		r, at := bootstrapReplicatedLog(t, fs, m, "/a")
		n := uint64(len(m.list))
		require.NoError(t, r.Append(newRecordsEntry(at+1, term, n+1, n+2)))
		r.Apply(newRecordsEntry(at+1, term, n+1, n+2))
		require.NoError(t, r.Close())

		m = newListMachine()
		j = mustOpen(t, testOptions(fs, m, "/a"))
		require.Equal(t, numbersUpTo(n+2), m.list)
		proposeNumberedRecords(t, j, n+3, n+4)
		require.NoError(t, j.Close())
	}
}

// raftLogOracle tracks the two states that a peer's log is allowed to have after a crash: before
// the interrupted call, and after it.
type raftLogOracle struct {
	baseIndex   uint64  // Raft index of the fsimage that started the Raft group
	log         []Entry // expected Raft entries after baseIndex
	next        []Entry // expected Raft entries if the call in progress succeeds
	allowPrefix bool    // the call in progress is not atomic, so a crash can leave part of it
	applied     int     // number of Raft entries known to be applied
	vote        string
	nextVote    string
	phase       string
}

func (o *raftLogOracle) appendEntries(r *ReplicatedLog, entries ...Entry) error {
	o.next = append(slices.Clone(o.log), entries...)
	o.phase = "append"
	o.allowPrefix = true
	if err := r.Append(entries...); err != nil {
		return err
	}
	o.log = o.next
	return nil
}

func (o *raftLogOracle) truncateFrom(r *ReplicatedLog, index uint64) error {
	o.next = slices.Clone(o.log[:index-o.baseIndex-1])
	o.phase = "cut"
	o.allowPrefix = false
	if err := r.TruncateFrom(index); err != nil {
		return err
	}
	o.log = o.next
	return nil
}

func (o *raftLogOracle) applyEntries(r *ReplicatedLog, n int) {
	for _, e := range o.log[o.applied:n] {
		if e.Kind != KindNoop {
			r.Apply(e)
		}
	}
	o.applied = n
}

func (o *raftLogOracle) saveHardState(r *ReplicatedLog, text string) error {
	o.phase, o.nextVote = "vote", text
	if err := r.SaveHardState(text); err != nil {
		return err
	}
	o.vote = text
	return nil
}

func entriesEqual(a, b []Entry) bool {
	return slices.EqualFunc(a, b, func(a, b Entry) bool { return a.Entry == b.Entry && string(a.Data) == string(b.Data) })
}

// verifyRecovery reopens the Raft log after a crash and checks its entries, applied state and hard
// state against o. It then checks that the log is still writable.
func (o *raftLogOracle) verifyRecovery(fs vfs.FS, dirs ...string) error {
	m := newListMachine()
	r, err := OpenReplicatedLog(background, testOptions(fs, m, dirs...))
	if err != nil {
		return fmt.Errorf("open: %w", err)
	}
	defer r.Close()
	if vote, _ := r.HardState(); vote != o.vote && vote != o.nextVote {
		return fmt.Errorf("the vote is %q, not %q or %q", vote, o.vote, o.nextVote)
	}
	if o.baseIndex == 0 || r.AppliedPosition().Index == 0 {
		if o.log != nil {
			return errors.New("there is no group any more")
		}
		return nil
	}
	last, _ := r.LastEntry()
	var log []Entry
	for i := o.baseIndex + 1; i <= last; i++ {
		e, err := r.Entry(i)
		if err != nil {
			return fmt.Errorf("entry %d: %w", i, err)
		}
		log = append(log, e)
	}
	allowPrefix := o.allowPrefix && len(log) >= len(o.log) && len(log) <= len(o.next) && entriesEqual(log, o.next[:len(log)])
	if !entriesEqual(log, o.log) && !entriesEqual(log, o.next) && !allowPrefix {
		return fmt.Errorf("%s: the log has %d entries up to %d, before the call there were %d, after it %d", o.phase, len(log), last, len(o.log), len(o.next))
	}
	want := newListMachine()
	for _, e := range log[:r.AppliedPosition().Index-o.baseIndex] {
		var recs editlog.Records
		if e.Kind != KindRecords {
			continue
		}
		if err := recs.SetContents(1, e.Data); err != nil {
			return err
		}
		for _, rec := range recs.All() {
			_, _ = want.Apply(1, rec)
		}
	}
	if !slices.Equal(m.list, want.list) {
		return fmt.Errorf("the state is %v, but the log up to entry %d yields %v", m.list, r.AppliedPosition().Index, want.list)
	}
	if err := r.Append(newRecordsEntry(last+1, 99, 999)); err != nil {
		return err
	}
	return r.Close()
}

// newRaftCrashScenario returns a factory for a crash test that starts a Raft log in dirs and calls
// work.
func newRaftCrashScenario(dirs []string, work func(o *raftLogOracle, r *ReplicatedLog) error) func() powercut.Scenario {
	return func() powercut.Scenario {
		o := &raftLogOracle{phase: "start"}
		return powercut.Scenario{
			Phase: func() string { return o.phase },
			Setup: func(fs vfs.FS) error {
				opt := testOptions(fs, newListMachine(), dirs...)
				err := FormatWithCallback(fs, opt.Dirs, opt.EditsDirs, cluster, nil, false, func() {})
				if err != nil {
					return err
				}
				r, err := OpenReplicatedLog(background, opt)
				if err != nil {
					return err
				}
				err = r.Bootstrap(1, []byte("a"), 3)
				o.baseIndex = r.AppliedPosition().Index
				return errors.Join(err, r.Close())
			},
			Run: func(fs vfs.FS) error {
				r, err := OpenReplicatedLog(background, testOptions(fs, newListMachine(), dirs...))
				if err != nil {
					return unwrapPowerOffError(err)
				}
				if err := work(o, r); err != nil {
					_ = r.Close()
					return unwrapPowerOffError(err)
				}
				o.phase = "stop"
				return unwrapPowerOffError(r.Close())
			},
			Recover: func(fs vfs.FS) error {
				r, err := OpenReplicatedLog(background, testOptions(fs, newListMachine(), dirs...))
				if err != nil {
					return unwrapPowerOffError(err)
				}
				return unwrapPowerOffError(r.Close())
			},
			Check: func(fs vfs.FS) error { return o.verifyRecovery(fs, dirs...) },
		}
	}
}

// runTruncationWorkload appends entries, saves votes, and truncates the log inside a segment, at a
// segment boundary, and across a roll.
func runTruncationWorkload(o *raftLogOracle, r *ReplicatedLog) error {
	at := o.baseIndex
	steps := []func() error{
		func() error {
			return o.appendEntries(r, newControlEntry(at+1, 1, KindNoop, ""), newRecordsEntry(at+2, 1, 1, 2))
		},
		func() error {
			o.applyEntries(r, 2)
			return o.appendEntries(r, newRecordsEntry(at+3, 1, 3), newRecordsEntry(at+4, 1, 4, 5))
		},
		func() error { return o.saveHardState(r, "term=2\n") },
		func() error { return o.truncateFrom(r, at+4) },
		func() error {
			return o.appendEntries(r, newRecordsEntry(at+4, 2, 6, 7, 8), newRecordsEntry(at+5, 2, 9))
		},
		func() error {
			o.phase = "roll"
			_, err := r.Roll(background)
			return err
		},
		func() error { return o.appendEntries(r, newRecordsEntry(at+6, 2, 10)) },
		func() error { return o.truncateFrom(r, at+5) },
		func() error { return o.appendEntries(r, newRecordsEntry(at+5, 3, 11)) },
		func() error {
			o.applyEntries(r, 5)
			o.phase = "checkpoint"
			_, err := r.Checkpoint(background)
			return err
		},
		func() error { return o.appendEntries(r, newRecordsEntry(at+6, 3, 12)) },
		func() error { return o.truncateFrom(r, at+6) },
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

func TestRaftLogSurvivesCrashAtAnyStep(t *testing.T) {
	powercut.ForEachCrashPoint(t, newRaftCrashScenario([]string{"/a"}, runTruncationWorkload))
}

func TestCrashDuringTruncateInTwoDirectories(t *testing.T) {
	powercut.ForEachCrashPoint(t, newRaftCrashScenario([]string{"/a", "/b"}, runTruncationWorkload))
}

// buildImageToInstall returns an image such as a leader would send to a lagging follower.
func buildImageToInstall(t testing.TB, numEntries int) (b []byte, pos RaftPosition, numbers []uint64) {
	fs := newFormattedFS(t, "/x")
	m := newListMachine()
	r, at := bootstrapReplicatedLog(t, fs, m, "/x")
	for i := range uint64(numEntries) {
		e := newRecordsEntry(at+1+i, 5, 100+2*i, 101+2*i)
		require.NoError(t, r.Append(e))
		r.Apply(e)
	}
	_, err := r.Checkpoint(background)
	require.NoError(t, err)
	sent, err := r.NewestImage()
	require.NoError(t, err)
	b, err = io.ReadAll(sent)
	require.NoError(t, err)
	require.Len(t, b, int(sent.Size))
	require.NoError(t, errors.Join(sent.Close(), r.Close()))
	return b, sent.Position, m.list
}

func installImage(r *ReplicatedLog, image []byte, pos RaftPosition) error {
	in, err := r.ReceiveImage()
	if err != nil {
		return err
	}
	if _, err := in.Write(image); err != nil {
		return errors.Join(err, in.Cancel())
	}
	if err := in.Install(pos.Index, pos.Term); err != nil {
		return err
	}
	return r.Restore()
}

func TestRestoreNamesTheDirThatHasNoImage(t *testing.T) {
	disk := newFormattedFS(t, "/a")
	r, _ := bootstrapReplicatedLog(t, disk, newListMachine(), "/a")
	defer r.Close()

	images, err := fsimage.ListImages(disk, "/a/current")
	require.NoError(t, err)
	for _, image := range images {
		require.NoError(t, disk.Remove("/a/current/"+image.Name))
	}

	require.ErrorContains(t, r.Restore(), "can't be loaded: /a/current has no fsimage")
}

func TestRestoreSaysThatNoDirIsInService(t *testing.T) {
	r, _ := bootstrapReplicatedLog(t, newFormattedFS(t, "/a"), newListMachine(), "/a")
	require.NoError(t, r.Close())

	require.ErrorIs(t, r.Restore(), errNoImageDir)
}

// Installing an image atomically replaces the state and the log, whether the old log was shorter,
// as long, or longer and divergent.
func TestInstallImageIsAtomicAcrossCrash(t *testing.T) {
	image, pos, numbers := buildImageToInstall(t, 3)
	for had, second := range []string{"/b", "/b", "/b", "/b", "/edits", "/b"} {
		t.Run(fmt.Sprint(had), func(t *testing.T) {
			powercut.ForEachCrashPoint(t, func() powercut.Scenario {
				installed, begun := false, false
				s := newRaftCrashScenario([]string{"/a", second}, func(o *raftLogOracle, r *ReplicatedLog) error {
					for i := range uint64(had) {
						if err := o.appendEntries(r, newRecordsEntry(o.baseIndex+1+i, 2, 2*i, 2*i+1)); err != nil {
							return err
						}
					}
					o.applyEntries(r, min(1, had))
					o.phase, begun = "install", true
					if err := installImage(r, image, pos); err != nil {
						return err
					}
					installed = true
					return r.Append(newRecordsEntry(pos.Index+1, 6, 1000))
				})()
				old := s.Check
				s.Check = func(fs vfs.FS) error {
					m := newListMachine()
					r, err := OpenReplicatedLog(background, testOptions(fs, m, "/a", second))
					if err != nil {
						return err
					}
					at := r.AppliedPosition()
					if err := r.Close(); err != nil {
						return err
					}
					if at.Term != pos.Term {
						if installed || !begun && at.Index > pos.Index {
							return fmt.Errorf("the image is gone: %+v", at)
						}
						return old(fs)
					}
					if at.Index != pos.Index || !slices.Equal(m.list, numbers) {
						return fmt.Errorf("at %+v the state is %v", at, m.list)
					}
					return nil
				}
				return s
			})
		})
	}
}

// Install rejects an fsimage that is corrupt, has a different Raft index or term than the leader
// announced, or is not newer than the applied state.
func TestInstallRejectsBadImages(t *testing.T) {
	image, pos, _ := buildImageToInstall(t, 3)
	fs := newFormattedFS(t, "/a")
	m := newListMachine()
	r, at := bootstrapReplicatedLog(t, fs, m, "/a")
	for i := range image {
		if i%7 != 0 {
			continue
		}
		bad := slices.Clone(image)
		bad[i] ^= 4
		require.Error(t, installImage(r, bad, pos), "byte %d", i)
	}
	require.Error(t, installImage(r, image[:len(image)-1], pos))
	other := pos
	other.Term++
	require.ErrorContains(t, installImage(r, image, other), "was sent as entry")
	require.NoError(t, r.Append(newRecordsEntry(at+1, 1, 1)), "the log accepts entries after it has rejected an image")
	require.NoError(t, installImage(r, image, pos))
	require.ErrorContains(t, installImage(r, image, pos), "is out of date")
	require.NoError(t, r.Close())
	for _, name := range listFiles(t, fs, "/a") {
		require.NotContains(t, name, ".fsimage_")
	}
}

// Invalid entries are rejected without stopping the log.
func TestAppendRejectsInvalidEntries(t *testing.T) {
	fs := newFormattedFS(t, "/a")
	r, at := bootstrapReplicatedLog(t, fs, newListMachine(), "/a")
	require.ErrorContains(t, r.Append(newRecordsEntry(at+2, 1, 1)), "cannot follow")
	require.ErrorContains(t, r.Append(Entry{Entry: editlog.Entry{Index: at + 1, Term: 1}}), "contents of 0 bytes")
	require.NoError(t, r.Append(newRecordsEntry(at+1, 1, 1)))
	require.NoError(t, r.Close())
}

// Raft must never truncate a committed entry.
func TestTruncatingAppliedEntryIsFatal(t *testing.T) {
	fs := newFormattedFS(t, "/a")
	r, at := bootstrapReplicatedLog(t, fs, newListMachine(), "/a")
	require.NoError(t, r.Append(newRecordsEntry(at+1, 1, 1), newRecordsEntry(at+2, 1, 2)))
	r.Apply(newRecordsEntry(at+1, 1, 1))
	require.ErrorContains(t, r.TruncateFrom(at+1), "was committed and applied")
	require.Error(t, r.Append(newRecordsEntry(at+3, 1, 3)))
	require.ErrorContains(t, r.Close(), "stopped permanently")
}

// A directory that was out of service during a Raft truncation still holds the truncated entries.
// Recovery must remove them.
func TestMissedRaftTruncationIsAppliedToFailedDir(t *testing.T) {
	fs := newFormattedFS(t, "/a", "/b")
	m := newListMachine()
	r, at := bootstrapReplicatedLog(t, fs, m, "/a", "/b")
	require.NoError(t, r.Append(newRecordsEntry(at+1, 1, 1), newRecordsEntry(at+2, 1, 2), newRecordsEntry(at+3, 1, 3)))
	require.NoError(t, r.runOnLogWriter(func() error {
		r.dropDir(r.dirs[1], errors.New("pulled"))
		return nil
	}))
	require.NoError(t, r.TruncateFrom(at+2))
	require.NoError(t, r.Append(newRecordsEntry(at+2, 2, 4), newRecordsEntry(at+3, 2, 5)))
	for i, n := range []uint64{1, 4, 5} {
		r.Apply(newRecordsEntry(at+1+uint64(i), 1, n))
	}
	require.NoError(t, r.Append(newRecordsEntry(at+4, 2, 6)))
	require.NoError(t, r.Close())
	for _, dirs := range [][]string{{"/a", "/b"}, {"/b"}} {
		m = newListMachine()
		r = mustOpenReplicatedLog(t, fs, m, dirs...)
		require.Equal(t, []uint64{1, 4, 5}, m.list)
		last, term := r.LastEntry()
		require.Equal(t, []uint64{at + 4, 2}, []uint64{last, term})
		require.NoError(t, r.Close())
	}
}

// Entries evicted from the cache are read from finalized and in-progress segments.
func TestOldEntriesAreReadFromDisk(t *testing.T) {
	fs := newFormattedFS(t, "/a")
	r, at := bootstrapReplicatedLog(t, fs, newListMachine(), "/a")
	for i := uint64(1); i <= 20; i++ {
		e := newRecordsEntry(at+i, 1, i, 100+i)
		require.NoError(t, r.Append(e))
		r.Apply(e)
		if i%6 == 0 {
			_, err := r.Roll(background)
			require.NoError(t, err)
		}
	}
	r.entries.mu.Lock()
	r.entries.recent = r.entries.recent[19:]
	r.entries.mu.Unlock()
	for _, i := range []uint64{19, 3, 12, 1, 18, 20, 7} {
		e, err := r.Entry(at + i)
		require.NoError(t, err, "%d", i)
		require.Equal(t, string(newRecordsEntry(at+i, 1, i, 100+i).Data), string(e.Data))
	}
	base, err := r.Entry(at)
	require.NoError(t, err)
	require.Equal(t, uint64(1), base.Term)
	require.True(t, base.IsTermOnly())
	_, err = r.Entry(at - 1)
	require.Equal(t, ErrNoEntry, err)
	require.NoError(t, r.Close())
}

// A peer whose state differs from the leader's stops and reports the transaction.
func TestPeerStopsOnStateDigestMismatch(t *testing.T) {
	fs := newFormattedFS(t, "/a")
	r, at := bootstrapReplicatedLog(t, fs, newListMachine(), "/a")
	require.NoError(t, r.Append(newRecordsEntry(at+1, 1, 1, 2, 3, 4)))
	r.Apply(newRecordsEntry(at+1, 1, 1, 2, 3, 4))
	var b editlog.Batch
	b.Reset(1)
	b.SetDigestMark(editlog.DigestMark{TxID: 4, Digest: dfs.Digest{1}})
	require.NoError(t, b.Add(encodeNumberRecord(5)))
	e := Entry{Entry: editlog.Entry{Index: at + 2, Term: 1}, Data: b.AppendContents(nil)}
	require.NoError(t, r.Append(e))
	r.Apply(e)
	var diverged *DivergedError
	require.ErrorAs(t, r.Close(), &diverged)
	require.EqualValues(t, 4, diverged.TxID)
}

func TestStatsCountProposalsThatWaitForRaft(t *testing.T) {
	r, _ := bootstrapReplicatedLog(t, newFormattedFS(t, "/x"), newListMachine(), "/x")
	require.NoError(t, r.Post([]byte{1}))
	require.NoError(t, r.Post([]byte{2}))
	require.Equal(t, 2, r.Stats().Waiting)
	require.NoError(t, r.Close())
}

// openFileCounter counts the files that are open for reading.
type openFileCounter struct {
	vfs.FS
	open atomic.Int64
}

func (c *openFileCounter) OpenRoot(dir string) (vfs.Root, error) {
	return vfs.WrapRoot(c.FS, dir, func(vfs.FS) vfs.FS { return c })
}

func (c *openFileCounter) Open(name string) (vfs.File, error) {
	f, err := c.FS.Open(name)
	if err != nil {
		return nil, err
	}
	c.open.Add(1)
	return countedFile{f, c}, nil
}

type countedFile struct {
	vfs.File
	counter *openFileCounter
}

func (f countedFile) Close() error {
	f.counter.open.Add(-1)
	return f.File.Close()
}

func TestNewestImageLeaksNoFileWithoutRaftPosition(t *testing.T) {
	fs := &openFileCounter{FS: newFormattedFS(t, "/x")}
	r := mustOpenReplicatedLog(t, fs, newListMachine(), "/x")
	before := fs.open.Load()
	_, err := r.NewestImage()
	require.ErrorIs(t, err, ErrNoEntry)
	require.Equal(t, before, fs.open.Load())
	require.NoError(t, r.Close())
}

// A peer's image covers only the applied entries, so it can end in the middle of a segment.
func TestPurgeKeepsSegmentWithUnappliedEntries(t *testing.T) {
	fs := newFormattedFS(t, "/a")
	r, at := bootstrapReplicatedLog(t, fs, newListMachine(), "/a")
	var entries []Entry
	for i := uint64(1); i <= 5; i++ {
		entries = append(entries, newRecordsEntry(at+i, 1, i))
	}
	require.NoError(t, r.Append(entries...))
	for i, e := range entries {
		r.Apply(e)
		_, err := r.Checkpoint(background)
		require.NoError(t, err)
		after := mustOpenReplicatedLog(t, cloneDiskAfterKill(fs), newListMachine(), "/a")
		for _, want := range entries[i+1:] {
			got, err := after.Entry(want.Index)
			require.NoError(t, err)
			require.Equal(t, want.Data, got.Data)
		}
		require.NoError(t, after.Close())
	}
	require.NoError(t, r.Close())
}

// The entries after an installed image stay only if the log has the image's last entry. The peer
// may have acknowledged them.
func TestInstallKeepsOnlyALogThatMatchesTheImage(t *testing.T) {
	image, pos, _ := buildImageToInstall(t, 3)
	for term, want := range map[uint64]uint64{pos.Term: pos.Index + 2, pos.Term - 1: pos.Index} {
		fs := newFormattedFS(t, "/a")
		r, at := bootstrapReplicatedLog(t, fs, newListMachine(), "/a")
		for i := range uint64(5) {
			require.NoError(t, r.Append(newRecordsEntry(at+1+i, term, 100+2*i, 101+2*i)))
		}
		require.NoError(t, installImage(r, image, pos))
		after := mustOpenReplicatedLog(t, fs.CrashClone(vfs.Choice{}), newListMachine(), "/a")
		for _, log := range []*ReplicatedLog{r, after} {
			last, _ := log.LastEntry()
			require.NoError(t, log.Close())
			require.Equal(t, want, last, "term %d", term)
		}
	}
}

// forEachFailedWrite calls work on a new log for each mutation in /a, which fails. It then calls
// the function that work returned on what a power failure leaves.
func forEachFailedWrite(
	t *testing.T, dirs []string, work func(r *ReplicatedLog) (verify func(vfs.FS) error),
) {
	for step := int64(1); ; step += int64(long.CaseCountForConcurrencyTests(3, 1)) {
		disk := newFormattedFS(t, dirs...)
		faults := faultfs.New(disk)
		r, _ := bootstrapReplicatedLog(t, faults, newListMachine(), dirs...)
		var count atomic.Int64
		faults.SetHook(func(op faultfs.Op) (fault faultfs.Fault) {
			if op.IsMutation() && faultfs.MatchOpsUnderDir("/a")(op) && count.Add(1) == step {
				fault.Err, fault.DropData = syscall.EIO, true
			}
			return fault
		})
		verify := work(r)
		after, failed := disk.CrashClone(vfs.Choice{}), count.Load() >= step
		_ = r.Close() // it repeats the injected error
		require.NoError(t, verify(after), "%v, step %d", dirs, step)
		if !failed {
			return
		}
	}
}

func TestRaftLogSurvivesEachFailedWrite(t *testing.T) {
	for _, dirs := range [][]string{{"/a"}, {"/a", "/b"}} {
		forEachFailedWrite(t, dirs, func(r *ReplicatedLog) func(vfs.FS) error {
			o := &raftLogOracle{baseIndex: r.AppliedPosition().Index}
			if err := runTruncationWorkload(o, r); err != nil && o.phase != "checkpoint" {
				require.Len(t, dirs, 1, err)
				require.Error(t, r.fatalError(), o.phase)
			}
			return func(fs vfs.FS) error { return o.verifyRecovery(fs, dirs...) }
		})
	}
}

func TestLeaderAppliesNoEntryThatItFailedToWrite(t *testing.T) {
	forEachFailedWrite(t, []string{"/a"}, func(r *ReplicatedLog) func(vfs.FS) error {
		o := &raftLogOracle{baseIndex: r.AppliedPosition().Index}
		o.next = []Entry{newRecordsEntry(o.baseIndex+1, 1, 1)}
		_ = r.AppendAsync(o.next...) // the write may fail before or after it returns
		r.WaitDurable(o.baseIndex + 1)
		if r.fatalError() == nil {
			o.log = o.next
		}
		require.Equal(t, o.log != nil, r.Apply(o.next[0]) != nil)
		return func(fs vfs.FS) error { return o.verifyRecovery(fs, "/a") }
	})
}

func TestInstalledImageSurvivesEachFailedWrite(t *testing.T) {
	image, pos, _ := buildImageToInstall(t, 3)
	for _, dirs := range [][]string{{"/a"}, {"/a", "/b"}, {"/b", "/a"}} {
		forEachFailedWrite(t, dirs, func(r *ReplicatedLog) func(vfs.FS) error {
			o := &raftLogOracle{baseIndex: pos.Index}
			err := r.Append(newRecordsEntry(r.AppliedPosition().Index+1, 1, 1))
			if err == nil {
				err = installImage(r, image, pos)
			}
			if err == nil {
				err = o.appendEntries(r, newRecordsEntry(pos.Index+1, 6, 1000))
			}
			return func(fs vfs.FS) error {
				after, openErr := OpenReplicatedLog(background, testOptions(fs, newListMachine(), dirs...))
				if openErr != nil {
					return openErr
				}
				if last, _ := after.LastEntry(); err == nil {
					require.Equal(t, pos.Index+1, last)
				}
				return after.Close()
			}
		})
	}
}

func TestEntriesAreAppliedOnceAndUndecodableOnesAreFatal(t *testing.T) {
	r, at := bootstrapReplicatedLog(t, newFormattedFS(t, "/a"), newListMachine(), "/a")
	var b editlog.Batch
	b.Reset(1)
	require.NoError(t, b.Add([]byte("bad")))
	good := newRecordsEntry(at+1, 1, 1, 1) // the second operation fails, which is not fatal
	bad := Entry{Entry: editlog.Entry{Index: at + 2, Term: 1}, Data: b.AppendContents(nil)}
	require.NoError(t, r.Append(good, bad))
	require.NotNil(t, r.Apply(good))
	require.Nil(t, r.Apply(good))
	require.NoError(t, r.fatalError())
	r.Apply(bad)
	require.ErrorContains(t, r.Close(), "can't be applied")
}

func TestBootstrapCommitsTheWholeLog(t *testing.T) {
	fs := newFormattedFS(t, "/a")
	r, at := bootstrapReplicatedLog(t, fs, newListMachine(), "/a")
	require.NoError(t, r.Append(newRecordsEntry(at+1, 1, 1)))
	require.NoError(t, r.Bootstrap(2, []byte("b"), 1))
	m := newListMachine()
	after := mustOpenReplicatedLog(t, fs.CrashClone(vfs.Choice{}), m, "/a")
	require.Equal(t, numbersUpTo(1), m.list)
	require.Greater(t, after.AppliedPosition().Index, at+1)
	require.Equal(t, r.AppliedPosition(), after.AppliedPosition())
	require.NoError(t, errors.Join(r.Close(), after.Close()))
}

func TestReplicatedIDFloorsSurviveEachFailedWrite(t *testing.T) {
	want := Floors{BlockID: 7, GenStamp: 9}
	forEachFailedWrite(t, []string{"/a"}, func(r *ReplicatedLog) func(vfs.FS) error {
		e := newControlEntry(r.AppliedPosition().Index+1, 1, KindFloors, string(EncodeIDFloors(want)))
		if r.Append(e) == nil {
			r.Apply(e)
		}
		err := r.runOnLogWriter(r.fatalError)
		return func(fs vfs.FS) error {
			after := mustOpenReplicatedLog(t, fs, newListMachine(), "/a")
			if err == nil {
				require.Equal(t, want, after.durable.idFloors())
			}
			return after.Close()
		}
	})
}

func TestTruncationRestoresLastIndexAndTerm(t *testing.T) {
	r, at := bootstrapReplicatedLog(t, newFormattedFS(t, "/a"), newListMachine(), "/a")
	require.NoError(t, r.Append(newRecordsEntry(at+1, 2, 1), newRecordsEntry(at+2, 3, 2)))
	for i := uint64(2); i > 0; i-- {
		_, err := r.disk.readEntry(r, at+i, r.entries.generation)
		require.NoError(t, err)
		require.NoError(t, r.TruncateFrom(at+i))
		index, term := r.LastEntry()
		require.Equal(t, []uint64{at + i - 1, i}, []uint64{index, term})
		_, err = r.Entry(at + i)
		require.Equal(t, ErrNoEntry, err)
	}
	want := newRecordsEntry(at+2, 4, 6)
	require.NoError(t, r.Append(newRecordsEntry(at+1, 4, 3, 4, 5), want))
	got, err := r.disk.readEntry(r, at+2, r.entries.generation)
	require.NoError(t, err)
	require.Equal(t, want, got)
	require.NoError(t, r.Close())
}

func TestCacheKeepsEntriesFromTheLastAppliedOn(t *testing.T) {
	var c entryCache
	c.markApplied(2)
	data := make([]byte, maxCachedEntryBytes/8)
	for i := range uint64(12) {
		c.add(cachedEntry{Entry: Entry{Entry: editlog.Entry{Index: i + 1}, Data: data}})
	}
	require.EqualValues(t, 2, c.recent[0].Index)
}

func TestEntryIsNotDurableUntilTheSlowestDirHasSynced(t *testing.T) {
	for _, slow := range []string{"/a", "/b"} {
		synctest.Test(t, func(t *testing.T) {
			faults := faultfs.New(newFormattedFS(t, "/a", "/b"))
			r, at := bootstrapReplicatedLog(t, faults, newListMachine(), "/a", "/b")
			faults.SetHook(func(op faultfs.Op) (none faultfs.Fault) {
				if op.Kind == faultfs.Sync && faultfs.MatchOpsUnderDir(slow)(op) {
					<-time.After(time.Millisecond)
				}
				return none
			})
			for i := range uint64(2) { // the second arrives during the sync of the first
				require.NoError(t, r.AppendAsync(newRecordsEntry(at+1+i, 1, i)))
				synctest.Wait()
			}
			for i := range uint64(3) {
				r.WaitDurable(at + i)
				synctest.Wait()
				last, _ := r.LastEntry()
				require.Equal(t, at+i, last)
				require.EqualValues(t, i, r.DurableTxID())
			}
			require.NoError(t, r.Close())
		})
	}
}

// The log writer saves applied floors one by one, and may lag behind. Saving the earlier floors must
// not hide the later ones from a peer that becomes the leader.
func TestAppliedIDFloorsNeverDecrease(t *testing.T) {
	r, at := bootstrapReplicatedLog(t, newFormattedFS(t, "/a"), newListMachine(), "/a")
	low, high := Floors{BlockID: 7, GenStamp: 9}, Floors{BlockID: 70, GenStamp: 90}
	first := newControlEntry(at+1, 1, KindFloors, string(EncodeIDFloors(low)))
	second := newControlEntry(at+2, 1, KindFloors, string(EncodeIDFloors(high)))
	require.NoError(t, r.Append(first, second))

	resume := make(chan struct{})
	between := make(chan Floors, 1)
	r.queue.runOnCommitter(func() { <-resume })
	r.Apply(first)
	r.queue.runOnCommitter(func() { between <- r.Floors() })
	r.Apply(second)
	close(resume)

	got := <-between
	require.NoError(t, r.Close())
	require.Equal(t, high, got)
}
