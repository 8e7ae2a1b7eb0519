package journal

import (
	"errors"
	"log/slog"
	"path"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"redoubt/dfs"
	"redoubt/editlog"
	"redoubt/internal/test/faultfs"
	"redoubt/internal/test/golden"
	"redoubt/internal/test/long"
	"redoubt/internal/test/powercut"
	"redoubt/vfs"

	"github.com/stretchr/testify/require"
)

// matchWritesUnderDir returns a predicate for operations that modify files under dir.
func matchWritesUnderDir(dir string) func(faultfs.Op) bool {
	return func(op faultfs.Op) bool { return op.IsMutation() && strings.HasPrefix(op.Name, dir+"/") }
}

func newIOErrorHook(match func(faultfs.Op) bool) faultfs.Hook {
	return func(op faultfs.Op) faultfs.Fault {
		if match(op) {
			return faultfs.Fault{Err: syscall.EIO}
		}
		return faultfs.Fault{}
	}
}

// readAllFiles returns the contents of every file in the directories, by path.
func readAllFiles(t testing.TB, fs vfs.FS, dirs ...string) map[string]string {
	t.Helper()
	all := make(map[string]string)
	for _, d := range dirs {
		for _, name := range listFiles(t, fs, d) {
			b, err := vfs.ReadFile(fs, d+"/current/"+name, 1<<30)
			require.NoError(t, err)
			all[d+"/"+name] = string(b)
		}
	}
	return all
}

func corruptByte(t testing.TB, fs vfs.FS, name string, off int64) {
	t.Helper()
	f, err := fs.OpenWrite(name)
	require.NoError(t, err)
	b := make([]byte, 1)
	_, err = f.ReadAt(b, off)
	require.NoError(t, err)
	b[0] ^= 0xff
	_, err = f.WriteAt(b, off)
	require.NoError(t, err)
	require.NoError(t, f.Sync())
	require.NoError(t, f.Close())
}

func TestFailedDirectoryIsRestored(t *testing.T) {
	fs := faultfs.New(newFormattedFS(t, "/a", "/b"))
	m := newListMachine()
	var log memoryLog
	opt := testOptions(fs, m, "/a", "/b")
	opt.Logger = log.logger()
	j := mustOpen(t, opt)
	proposeNumberedRecords(t, j, 1, 5)
	fs.SetHook(newIOErrorHook(matchWritesUnderDir("/b")))
	proposeNumberedRecords(t, j, 6, 10)
	require.Contains(t, log.String(), "name directory failed and was taken out of service")
	dirs := j.Stats().Dirs
	require.Equal(t, DirStats{Dir: "/a", Alive: true}, dirs[0])
	require.False(t, dirs[1].Alive)
	require.Contains(t, dirs[1].Err, "input/output error")
	_, err := j.Checkpoint(background)
	require.NoError(t, err)
	require.False(t, j.Stats().Dirs[1].Alive, "a checkpoint must not restore a directory that still fails")
	require.Contains(t, log.String(), "cannot restore failed name directory")
	proposeNumberedRecords(t, j, 11, 12)
	fs.SetHook(nil)
	_, err = j.Checkpoint(background)
	require.NoError(t, err)
	require.True(t, j.Stats().Dirs[1].Alive)
	proposeNumberedRecords(t, j, 13, 15)
	require.Contains(t, listFiles(t, fs, "/b"), "edits_inprogress_0000000000000000001.stale")
	require.NoError(t, j.Close())

	again := newListMachine()
	j = mustOpen(t, testOptions(fs, again, "/b"))
	require.Equal(t, m, again, "the directory that came back is a whole copy")
	require.NoError(t, j.Close())
}

func TestRecoveryDoesNotSpreadACorruptEndOfSegment(t *testing.T) {
	disk := newFormattedFS(t, "/a", "/b")
	fs := faultfs.New(disk)
	m := newListMachine()
	j := mustOpen(t, testOptions(fs, m, "/a", "/b"))
	fs.SetHook(newIOErrorHook(matchWritesUnderDir("/b")))
	proposeNumberedRecords(t, j, 1, 5)
	fs.SetHook(newIOErrorHook(faultfs.Op.IsMutation))
	_ = j.Close() // leaves the segment in progress

	var corrupted atomic.Bool
	fs.SetHook(func(op faultfs.Op) faultfs.Fault {
		if op.Kind == faultfs.Truncate && op.Name == "/a/current/"+editlog.InProgressSegmentName(1) {
			corruptByte(t, disk, op.Name, op.Off-16)
			corrupted.Store(true)
		}
		return faultfs.Fault{}
	})
	j = mustOpen(t, testOptions(fs, newListMachine(), "/a", "/b"))
	require.True(t, corrupted.Load())
	fs.SetHook(newIOErrorHook(faultfs.Op.IsMutation))
	_ = j.Close() // saves no image

	again := newListMachine()
	require.NoError(t, mustOpen(t, testOptions(disk, again, "/a", "/b")).Close())
	require.Equal(t, m, again)
}

func TestCrashWhileRestoringFailedDirectory(t *testing.T) {
	dirs := []string{"/a", "/b"}
	powercut.ForEachCrashPoint(t, func() powercut.Scenario {
		o := &durabilityOracle{phase: "start"}
		return powercut.Scenario{
			Phase: o.currentPhase,
			Setup: func(fs vfs.FS) error { return Format(fs, dirs, cluster, false) },
			Run: func(mem vfs.FS) error {
				fs := faultfs.New(mem)
				j, err := Open(background, testOptions(fs, newListMachine(), dirs...))
				if err != nil {
					return err
				}
				defer j.Close()
				if err := o.proposeNumberedRecords(j, 2); err != nil {
					return unwrapPowerOffError(err)
				}
				fs.SetHook(newIOErrorHook(matchWritesUnderDir("/b")))
				if err := o.proposeNumberedRecords(j, 2); err != nil {
					return unwrapPowerOffError(err)
				}
				fs.SetHook(nil)
				o.phase = "a directory is brought back"
				if _, err := j.Checkpoint(background); err != nil {
					return unwrapPowerOffError(err)
				}
				return unwrapPowerOffError(o.proposeNumberedRecords(j, 2))
			},
			Recover: func(fs vfs.FS) error { return unwrapPowerOffError(openAndCloseJournal(fs, dirs...)) },
			Check:   func(fs vfs.FS) error { return o.verifyRecovery(fs, dirs...) },
		}
	})
}

// runWriteAndCheckpointWorkload opens a journal, alternates proposals and checkpoints, and closes
// it.
func runWriteAndCheckpointWorkload(fs vfs.FS, o *durabilityOracle, dirs ...string) error {
	j, err := Open(background, testOptions(fs, newListMachine(), dirs...))
	if err != nil {
		return err
	}
	for range 3 {
		if err = o.proposeNumberedRecords(j, 3); err != nil {
			break
		}
		if _, err = j.Checkpoint(background); err != nil {
			break
		}
	}
	if err == nil {
		err = o.proposeNumberedRecords(j, 2)
	}
	return errors.Join(err, j.Close())
}

// The test fails each I/O operation in turn, in three ways: once, permanently, and after a partial
// write. After a restart on a healthy disk, the journal must have every acknowledged record, and
// only records that were proposed.
func TestAnyIOFailureLosesNoEdits(t *testing.T) {
	step := long.CaseCountForConcurrencyTests(11, long.CaseCount(3, 1))
	for _, dirs := range [][]string{{"/a"}, {"/a", "/b"}} {
		for i, how := range []string{"once", "for ever", "half", "full"} {
			points := 0
			for k := i % step; ; k += step {
				mem := newFormattedFS(t, dirs...)
				fs := faultfs.New(mem)
				hit := new(atomic.Bool)
				fs.SetHook(func(op faultfs.Op) faultfs.Fault {
					if !op.IsMutation() || op.Index < k || (how != "for ever" && op.Index > k) {
						return faultfs.Fault{}
					}
					hit.Store(true)
					switch how {
					case "half":
						return faultfs.Fault{Err: syscall.EIO, ShortWrite: op.Len / 2, DropData: true}
					case "full":
						return faultfs.Fault{Err: syscall.ENOSPC, ShortWrite: op.Len / 3}
					}
					return faultfs.Fault{Err: syscall.EIO}
				})
				o := new(durabilityOracle)
				_ = runWriteAndCheckpointWorkload(fs, o, dirs...) // the injected fault may make the workload fail anywhere
				if fs.OpCount() <= k {
					break
				}
				if !hit.Load() {
					continue // this I/O operation was read-only, so no fault was injected
				}
				points++
				require.NoError(t, o.verifyRecovery(cloneDiskAfterKill(mem), dirs...), "%s: operation %d of %v", how, k, fs.Trace()[k])
			}
			t.Logf("%d directories, %s: %d failing operations", len(dirs), how, points)
			require.Greater(t, points, 30/step)
		}
	}
}

// A failed write stops the journal, because the partial data would hide later batches. Readers
// never see a record that could not be logged.
func TestFailedAppendStopsJournalAndIsNotApplied(t *testing.T) {
	for _, kind := range []faultfs.Kind{faultfs.Write, faultfs.Sync} {
		mem := newFormattedFS(t, "/a")
		fs := faultfs.New(mem)
		m := newListMachine()
		fatal := make(chan error, 2)
		opt := testOptions(fs, m, "/a")
		opt.OnFatal = func(err error) { fatal <- err }
		j := mustOpen(t, opt)
		proposeNumberedRecords(t, j, 1, 3)
		fs.SetHook(func(op faultfs.Op) faultfs.Fault {
			if op.Kind == kind {
				return faultfs.Fault{Err: syscall.EIO, ShortWrite: 40}
			}
			return faultfs.Fault{}
		})
		_, _, err := j.Propose(background, encodeNumberRecord(4))
		require.ErrorIs(t, err, syscall.EIO)
		require.ErrorContains(t, err, "outcome of pending edits unknown")
		require.ErrorIs(t, <-fatal, syscall.EIO)
		fs.SetHook(nil) // the disk recovers, but the journal stays failed
		for n := uint64(5); n < 8; n++ {
			_, _, err = j.Propose(background, encodeNumberRecord(n))
			require.ErrorContains(t, err, "stopped permanently")
		}
		_, err = j.Checkpoint(background)
		require.Error(t, err)
		_, err = j.Roll(background)
		require.Error(t, err)
		require.Equal(t, numbersUpTo(3), m.list, "what wasn't logged isn't visible")
		require.ErrorContains(t, j.Close(), "stopped permanently")
		require.Empty(t, fatal, "reported once")
		o := durabilityOracle{sent: 4, acked: 3}
		require.NoError(t, o.verifyRecovery(cloneDiskAfterKill(mem), "/a"))
	}
}

// A read error at startup must not cause the log to be truncated.
func TestReadErrorOnReplayChangesNothing(t *testing.T) {
	mem := newFormattedFS(t, "/a")
	o := new(durabilityOracle)
	require.NoError(t, runWriteAndCheckpointWorkload(mem, o, "/a"))
	j := mustOpen(t, testOptions(mem, newListMachine(), "/a"))
	proposeNumberedRecords(t, j, 100, 110)
	mem = cloneDiskAfterKill(mem)
	require.NoError(t, j.Close())
	before, original := readAllFiles(t, mem, "/a"), cloneDiskAfterKill(mem)
	for skip := 0; ; skip++ {
		fs := faultfs.New(mem)
		reads, failed := 0, ""
		fs.SetHook(func(op faultfs.Op) faultfs.Fault {
			if op.Kind != faultfs.Read && op.Kind != faultfs.Size && op.Kind != faultfs.Open {
				return faultfs.Fault{}
			}
			reads++
			if reads == skip+1 {
				failed = op.Name
				return faultfs.Fault{Err: syscall.EIO}
			}
			return faultfs.Fault{}
		})
		var log strings.Builder
		opt := testOptions(fs, newListMachine(), "/a")
		opt.Logger = slog.New(slog.NewTextHandler(&log, nil))
		j, err := Open(background, opt)
		if reads <= skip {
			break
		}
		if err == nil { // only a segment that the image covers can be spared
			segment, _ := editlog.ParseSegmentName(path.Base(failed))
			require.True(t, 0 < segment.Last && uint64(segment.Last) <= j.checkpoints.lastImageTxID.Load(), failed)
			require.NoError(t, j.Close())
			require.Contains(t, log.String(), "cannot be read")
			require.Contains(t, listFiles(t, mem, "/a"), segment.Name)
			mem = cloneDiskAfterKill(original)
			continue
		}
		if !errors.Is(err, syscall.EIO) {
			t.Fatalf("read %d: %v", skip, err)
		}
		after := readAllFiles(t, mem, "/a")
		if len(after) != len(before) {
			continue // recovery had succeeded; the new segment could not be opened
		}
		require.Equal(t, before, after, "read %d", skip)
	}
}

// If acknowledged records are corrupt in the only copy of the log, startup fails with the location
// of the corruption and changes nothing on disk.
func TestStartupFailsIfOnlyLogCopyIsCorrupt(t *testing.T) {
	mem := newFormattedFS(t, "/a")
	j := mustOpen(t, testOptions(mem, newListMachine(), "/a"))
	proposeNumberedRecords(t, j, 1, 10)
	mem = cloneDiskAfterKill(mem)
	require.NoError(t, j.Close())
	segment := "/a/current/edits_inprogress_0000000000000000001"
	corruptByte(t, mem, segment, 512+60)
	before := readAllFiles(t, mem, "/a")
	_, err := Open(background, testOptions(mem, newListMachine(), "/a"))
	var corruptErr *editlog.CorruptError
	require.ErrorAs(t, err, &corruptErr)
	require.Equal(t, segment, corruptErr.Segment)
	require.EqualValues(t, 512, corruptErr.Offset)
	require.EqualValues(t, 1, corruptErr.TxID)
	require.Equal(t, before, readAllFiles(t, mem, "/a"))
}

// An in-progress segment with a corrupt header is not mistaken for an empty one, since a crash
// cannot tear a header.
func TestStartupFailsOnCorruptSegmentHeader(t *testing.T) {
	const segment = "/current/edits_inprogress_0000000000000000011"
	corruptions := map[string]func(t *testing.T, fs *vfs.Mem, name string){
		"magic":    func(t *testing.T, fs *vfs.Mem, name string) { corruptByte(t, fs, name, 3) },
		"checksum": func(t *testing.T, fs *vfs.Mem, name string) { corruptByte(t, fs, name, 120) },
		"cut": func(t *testing.T, fs *vfs.Mem, name string) {
			f, err := fs.OpenWrite(name)
			require.NoError(t, err)
			require.NoError(t, f.Truncate(0))
			require.NoError(t, f.Sync())
			require.NoError(t, f.Close())
		},
	}
	for what, corrupt := range corruptions {
		t.Run(what, func(t *testing.T) {
			mem, _ := newDiskWithCheckpoints(t, "/a")
			corrupt(t, mem, "/a"+segment)
			before := readAllFiles(t, mem, "/a")
			_, err := Open(background, testOptions(mem, newListMachine(), "/a"))
			require.ErrorContains(t, err, "/a"+segment)
			require.Equal(t, before, readAllFiles(t, mem, "/a"))
			rep, err := Inspect(mem, []string{"/a"})
			require.NoError(t, err)
			require.False(t, rep.Recoverable)
			require.Len(t, rep.Choices, 1)
			require.Equal(t, "keep-10", rep.Choices[0].ID)
			require.NoError(t, applyRepair(mem, []string{"/a"}, "keep-10"))
			m := newListMachine()
			require.NoError(t, mustOpen(t, testOptions(mem, m, "/a")).Close())
			require.Equal(t, numbersUpTo(10), m.list)
			require.Contains(t, listFiles(t, mem, "/a"), strings.TrimPrefix(segment, "/current/")+".corrupt")

			mem, want := newDiskWithCheckpoints(t, "/a", "/b")
			corrupt(t, mem, "/b"+segment)
			m = newListMachine()
			require.NoError(t, mustOpen(t, testOptions(mem, m, "/a", "/b")).Close())
			require.Equal(t, want, m, "the intact directory supplies the state")
		})
	}
}

// A corrupt header hides no edits if nothing was appended to its segment. That may be the only copy
// even with several name directories, after a crash during startup.
func TestCorruptHeaderOfUnusedSegmentIsQuarantined(t *testing.T) {
	mem, want := newDiskWithCheckpoints(t, "/a")
	require.NoError(t, mustOpen(t, testOptions(mem, newListMachine(), "/a")).Close())
	name := editlog.InProgressSegmentName(dfs.TxID(len(want.list) + 1))
	corruptByte(t, mem, "/a/current/"+name, 120)

	m := newListMachine()
	require.NoError(t, mustOpen(t, testOptions(mem, m, "/a")).Close())
	require.Equal(t, want, m)
	require.Contains(t, listFiles(t, mem, "/a"), name+".corrupt")
}

// If one directory's segment is corrupt, the journal recovers from another directory's copy,
// quarantines the corrupt file and replaces it.
func TestCorruptionIsRepairedFromTheOtherDirectory(t *testing.T) {
	for _, corruptDir := range []string{"/a", "/b"} {
		for _, finished := range []bool{false, true} {
			mem := newFormattedFS(t, "/a", "/b")
			m := newListMachine()
			j := mustOpen(t, testOptions(mem, m, "/a", "/b"))
			proposeNumberedRecords(t, j, 1, 10)
			name := "edits_inprogress_0000000000000000001"
			if finished {
				_, err := j.Roll(background)
				require.NoError(t, err)
				proposeNumberedRecords(t, j, 11, 12)
				name = "edits_0000000000000000001-0000000000000000010"
			}
			clone := cloneDiskAfterKill(mem)
			require.NoError(t, j.Close())
			corruptByte(t, clone, corruptDir+"/current/"+name, 800)
			again := newListMachine()
			var log memoryLog
			opt := testOptions(clone, again, "/a", "/b")
			opt.Logger = log.logger()
			j = mustOpen(t, opt)
			require.Equal(t, m, again)
			require.EqualValues(t, len(m.list), j.Stats().Replayed, "the second copy repeats no transaction")
			require.NoError(t, j.Close())
			// A corrupt finalized segment in directory /b is not noticed, because the intact copy
			// in /a is read first.
			if corruptDir == "/a" || !finished {
				require.Contains(t, listFiles(t, clone, corruptDir), name+".corrupt")
				require.Contains(t, log.String(), "corrupt segment quarantined")
				alone := newListMachine()
				j = mustOpen(t, testOptions(clone, alone, corruptDir))
				require.Equal(t, m, alone, "%s was repaired", corruptDir)
				require.NoError(t, j.Close())
			}
		}
	}
}

// newDiskWithCheckpoints returns a disk with images at transactions 5 and 10, and 3 more
// transactions in the log.
func newDiskWithCheckpoints(t *testing.T, dirs ...string) (*vfs.Mem, *listMachine) {
	mem := newFormattedFS(t, dirs...)
	m := newListMachine()
	j := mustOpen(t, testOptions(mem, m, dirs...))
	for _, n := range []uint64{1, 6} {
		proposeNumberedRecords(t, j, n, n+4)
		_, err := j.Checkpoint(background)
		require.NoError(t, err)
	}
	proposeNumberedRecords(t, j, 11, 13)
	clone := cloneDiskAfterKill(mem)
	require.NoError(t, j.Close())
	return clone, m
}

const image10 = "fsimage_0000000000000000010"

func TestCorruptImageFallsBackToOlderImage(t *testing.T) {
	mem, m := newDiskWithCheckpoints(t, "/a")
	corruptByte(t, mem, "/a/current/"+image10, 30)
	again := newListMachine()
	j := mustOpen(t, testOptions(mem, again, "/a"))
	require.Equal(t, m, again)
	require.EqualValues(t, 8, j.Stats().Replayed)
	require.Contains(t, listFiles(t, mem, "/a"), image10+".corrupt")
	require.NotContains(t, listFiles(t, mem, "/a"), image10)
	_, err := j.Checkpoint(background)
	require.NoError(t, err)
	require.NoError(t, j.Close())

	mem, m = newDiskWithCheckpoints(t, "/a", "/b")
	corruptByte(t, mem, "/a/current/"+image10, 30)
	again = newListMachine()
	j = mustOpen(t, testOptions(mem, again, "/a", "/b"))
	require.Equal(t, m, again)
	require.EqualValues(t, 3, j.Stats().Replayed, "the other directory's image is as good")
	require.Contains(t, listFiles(t, mem, "/a"), image10, "and was copied")
	require.NoError(t, j.Close())
}

func TestOlderImageIsNotUsedIfLogHasGap(t *testing.T) {
	mem, _ := newDiskWithCheckpoints(t, "/a")
	require.NoError(t, mem.Remove("/a/current/edits_0000000000000000006-0000000000000000010"))
	corruptByte(t, mem, "/a/current/"+image10, 30)
	mem.SyncAll()
	before := readAllFiles(t, mem, "/a")
	_, err := Open(background, testOptions(mem, newListMachine(), "/a"))
	require.True(t, dfs.Is(err, dfs.Corrupt))
	require.ErrorContains(t, err, image10)
	require.ErrorContains(t, err, "transactions 6 to 10 are in no name directory")
	require.Equal(t, before, readAllFiles(t, mem, "/a"))
}

func TestStartupFailsIfLogSegmentIsMissing(t *testing.T) {
	mem := newFormattedFS(t, "/a")
	j := mustOpen(t, testOptions(mem, newListMachine(), "/a"))
	proposeNumberedRecords(t, j, 1, 3)
	_, err := j.Roll(background)
	require.NoError(t, err)
	proposeNumberedRecords(t, j, 4, 6)
	require.NoError(t, j.Close())
	require.NoError(t, mem.Remove("/a/current/edits_0000000000000000001-0000000000000000003"))
	_, err = Open(background, testOptions(mem, newListMachine(), "/a"))
	require.ErrorContains(t, err, "transactions 1 to 3 are in no name directory")
	require.NoError(t, mem.Remove("/a/current/fsimage_0000000000000000000"))
	_, err = Open(background, testOptions(mem, newListMachine(), "/a"))
	require.ErrorContains(t, err, "no name directory holds an image")
}

// A failure to remove old files does not fail the checkpoint.
func TestPurgeFailureDoesNotFailTheCheckpoint(t *testing.T) {
	fs := faultfs.New(newFormattedFS(t, "/a"))
	m := newListMachine()
	var log memoryLog
	opt := testOptions(fs, m, "/a")
	opt.Logger = log.logger()
	j := mustOpen(t, opt)
	fs.SetHook(newIOErrorHook(func(op faultfs.Op) bool { return op.Kind == faultfs.Remove }))
	for i := uint64(0); i < 4; i++ {
		proposeNumberedRecords(t, j, 2*i+1, 2*i+2)
		_, err := j.Checkpoint(background)
		require.NoError(t, err)
	}
	require.Contains(t, log.String(), "cannot purge old checkpoints and edit log segments")
	require.Contains(t, listFiles(t, fs, "/a"), "fsimage_0000000000000000000")
	fs.SetHook(nil)
	proposeNumberedRecords(t, j, 100, 100)
	_, err := j.Checkpoint(background)
	require.NoError(t, err)
	require.NotContains(t, listFiles(t, fs, "/a"), "fsimage_0000000000000000000")
	require.NoError(t, j.Close())
}

// A checkpoint that cannot write its image changes nothing and reports the error.
func TestFailedCheckpointIsReported(t *testing.T) {
	fs := faultfs.New(newFormattedFS(t, "/a"))
	j := mustOpen(t, testOptions(fs, newListMachine(), "/a"))
	proposeNumberedRecords(t, j, 1, 3)
	fs.SetHook(newIOErrorHook(func(op faultfs.Op) bool { return op.Kind == faultfs.Create && strings.Contains(op.Name, "fsimage") }))
	_, err := j.Checkpoint(background)
	require.ErrorIs(t, err, syscall.EIO)
	require.Contains(t, j.Stats().CheckpointErr, "input/output error")
	proposeNumberedRecords(t, j, 4, 5)
	fs.SetHook(nil)
	txid, err := j.Checkpoint(background)
	require.NoError(t, err)
	require.EqualValues(t, 5, txid)
	require.Empty(t, j.Stats().CheckpointErr)
	require.NoError(t, j.Close())
}

// A failed checkpoint is not retried after every batch.
func TestFailedCheckpointBacksOff(t *testing.T) {
	fs := faultfs.New(newFormattedFS(t, "/a"))
	opt := testOptions(fs, newListMachine(), "/a")
	opt.CheckpointTxns = 1
	j := mustOpen(t, opt)
	var tries atomic.Int32
	fs.SetHook(newIOErrorHook(func(op faultfs.Op) bool {
		image := op.Kind == faultfs.Create && strings.Contains(op.Name, "fsimage")
		tries.Add(int32(boolToInt(image)))
		return image
	}))
	for n := range uint64(20) {
		proposeNumberedRecords(t, j, n+1, n+1)
		for tries.Load() == 0 {
			runtime.Gosched()
		}
	}
	_, err := j.Checkpoint(background) // an explicit checkpoint waits for any automatic ones
	require.Error(t, err)
	require.EqualValues(t, 2, tries.Load())
	fs.SetHook(nil)
	require.NoError(t, j.Close())
}

// A lagging directory is rebuilt, and its superseded files are quarantined.
func TestLaggingDirectoryIsRebuilt(t *testing.T) {
	mem := newFormattedFS(t, "/a", "/b")
	m := newListMachine()
	j := mustOpen(t, testOptions(mem, m, "/a", "/b"))
	proposeNumberedRecords(t, j, 1, 4)
	mem = cloneDiskAfterKill(mem)
	require.NoError(t, j.Close())
	// Start twice without name directory /b, which is left with an in-progress segment.
	for n := uint64(5); n < 7; n++ {
		m = newListMachine()
		j = mustOpen(t, testOptions(mem, m, "/a"))
		proposeNumberedRecords(t, j, n, n)
		require.NoError(t, j.Close())
	}
	again := newListMachine()
	j = mustOpen(t, testOptions(mem, again, "/b", "/a"))
	require.Equal(t, m, again)
	require.NoError(t, j.Close())
	alone := newListMachine()
	j = mustOpen(t, testOptions(mem, alone, "/b"))
	require.Equal(t, m, alone)
	require.NoError(t, j.Close())
}

// newDivergedDirs returns a disk whose name directories share three transactions and then diverge:
// /a has records 50 to 52, /b has 4 to last. If resetWatermark is set, /b's watermark is reset to
// transaction 3.
func newDivergedDirs(t *testing.T, last uint64, resetWatermark bool) *vfs.Mem {
	mem := newFormattedFS(t, "/a", "/b")
	j := mustOpen(t, testOptions(mem, newListMachine(), "/a", "/b"))
	proposeNumberedRecords(t, j, 1, 3)
	atThree := cloneDiskAfterKill(mem)
	proposeNumberedRecords(t, j, 4, last)
	b := readAllFiles(t, mem, "/b")
	require.NoError(t, j.Close())
	j = mustOpen(t, testOptions(atThree, newListMachine(), "/a"))
	proposeNumberedRecords(t, j, 50, 52)
	require.NoError(t, j.Close())
	for name, contents := range b { // reattach the disk of /b
		if resetWatermark && strings.HasSuffix(name, watermarkFile) {
			continue
		}
		dir, base, _ := strings.Cut(name[1:], "/")
		_ = atThree.Remove("/" + dir + "/current/" + base)
		f, err := atThree.Create("/" + dir + "/current/" + base)
		require.NoError(t, err)
		_, err = f.WriteAt([]byte(contents), 0)
		require.NoError(t, err)
		require.NoError(t, f.Close())
	}
	return atThree
}

// Recovery prefers the most recently used name directory, even if another one has a longer log that
// ends in unacknowledged transactions.
func TestNewerEpochWinsOverLongerLog(t *testing.T) {
	mem := newDivergedDirs(t, 4, true)
	again := newListMachine()
	j := mustOpen(t, testOptions(mem, again, "/b", "/a"))
	require.Equal(t, []uint64{1, 2, 3, 50, 51, 52}, again.list)
	require.NoError(t, j.Close())
	require.Contains(t, listFiles(t, mem, "/b"), "edits_inprogress_0000000000000000001.stale")
}

// Startup fails if two name directories each hold acknowledged transactions that the other lacks.
// Inspect reports what keeping either one would lose, and Recover can keep either.
func TestDivergedDirsRequireManualRecovery(t *testing.T) {
	ofA, ofB := []uint64{1, 2, 3, 50, 51, 52}, numbersUpTo(9)
	for _, c := range []struct {
		choice, loses string
		want          []uint64
	}{
		{"take-/a", "transactions 4 to 9 as recorded in /b", ofA},
		{"take-/b", "transactions 4 to 6 as recorded in /a", ofB},
	} {
		mem := newDivergedDirs(t, 9, false)
		before := readAllFiles(t, mem, "/a", "/b")
		for _, dirs := range [][]string{{"/a", "/b"}, {"/b", "/a"}} {
			_, err := Open(background, testOptions(mem, newListMachine(), dirs...))
			require.True(t, dfs.Is(err, dfs.Corrupt))
			require.ErrorContains(t, err, "diverge after transaction 3")
			require.ErrorContains(t, err, "/a has transactions up to 6")
			require.ErrorContains(t, err, "/b has transactions up to 9")
		}
		rep, err := Inspect(mem, []string{"/a", "/b"})
		require.NoError(t, err)
		require.False(t, rep.Recoverable)
		require.Len(t, rep.Choices, 2)
		require.Equal(t, before, readAllFiles(t, mem, "/a", "/b"))
		for _, have := range rep.Choices {
			if have.ID == c.choice {
				require.Equal(t, c.loses, have.Loses)
			}
		}
		require.NoError(t, applyRepair(mem, []string{"/a", "/b"}, c.choice))
		m := newListMachine()
		j := mustOpen(t, testOptions(mem, m, "/a", "/b"))
		require.Equal(t, c.want, m.list, c.choice)
		proposeNumberedRecords(t, j, 100, 101)
		require.NoError(t, j.Close())
		for _, alone := range []string{"/a", "/b"} {
			again := newListMachine()
			require.NoError(t, openAndCloseJournalWithMachine(t, mem, again, alone))
			require.Equal(t, m, again, "%s, then %s alone", c.choice, alone)
		}
	}
}

// A directory that has missed the start of an epoch must learn of it before it receives an image.
// After a crash, the image would otherwise look like a divergence.
func TestCrashWhileRestoringDirOfOlderEpoch(t *testing.T) {
	mem, _ := newDiskWithCheckpoints(t, "/a", "/b")
	fs := faultfs.New(mem)
	fs.SetHook(newIOErrorHook(matchWritesUnderDir("/b")))
	j := mustOpen(t, testOptions(fs, newListMachine(), "/a", "/b"))
	proposeNumberedRecords(t, j, 14, 15)
	var crashes []*vfs.Mem
	fs.SetHook(newIOErrorHook(func(op faultfs.Op) bool {
		if op.Kind == faultfs.Rename && matchWritesUnderDir("/b")(op) {
			crashes = append(crashes, mem.CrashClone(vfs.Choice{}))
		}
		return false
	}))
	_, err := j.Checkpoint(background)
	require.NoError(t, err)
	require.True(t, j.Stats().Dirs[1].Alive)
	require.NoError(t, j.Close())
	for _, disk := range crashes {
		require.NoError(t, (&durabilityOracle{sent: 15, acked: 15}).verifyRecovery(disk, "/b", "/a"))
	}
}

// Starting the journal on each name directory alone, without edits, does not make them diverge.
// Recovery then uses the longer log, regardless of which directory was used last.
func TestSeparatelyStartedDirsWithoutEditsDoNotDiverge(t *testing.T) {
	for _, idle := range []string{"/a", "/b"} {
		mem := newFormattedFS(t, "/a", "/b")
		j := mustOpen(t, testOptions(mem, newListMachine(), "/a", "/b"))
		proposeNumberedRecords(t, j, 1, 3)
		mem = cloneDiskAfterKill(mem)
		require.NoError(t, j.Close())
		for _, dir := range []string{"/a", "/b"} {
			j = mustOpen(t, testOptions(mem, newListMachine(), dir))
			if dir != idle {
				proposeNumberedRecords(t, j, 4, 6)
			}
			require.NoError(t, j.Close())
		}
		for range 3 { // restart the unused name directory so that its epoch is the newest
			require.NoError(t, openAndCloseJournalWithMachine(t, mem, newListMachine(), idle))
		}
		m := newListMachine()
		j = mustOpen(t, testOptions(mem, m, "/a", "/b"))
		require.Equal(t, numbersUpTo(6), m.list)
		proposeNumberedRecords(t, j, 7, 7)
		require.NoError(t, j.Close())
		for _, alone := range []string{"/a", "/b"} {
			m := newListMachine()
			require.NoError(t, openAndCloseJournalWithMachine(t, mem, m, alone))
			require.Equal(t, numbersUpTo(7), m.list)
		}
	}
}

// A directory that was absent during a manual recovery is reported as diverged when it is
// reattached.
func TestDirAbsentDuringRepairIsReportedAsDiverged(t *testing.T) {
	mem, _ := newDiskWithCheckpoints(t, "/a", "/b")
	require.NoError(t, mem.Rename("/b", "/away"))
	require.NoError(t, mem.Remove("/a/current/edits_inprogress_0000000000000000011"))
	require.NoError(t, applyRepair(mem, []string{"/a"}, "keep-10"))
	j := mustOpen(t, testOptions(mem, newListMachine(), "/a"))
	proposeNumberedRecords(t, j, 30, 31)
	require.NoError(t, j.Close())
	require.NoError(t, mem.Rename("/away", "/b"))
	_, err := Open(background, testOptions(mem, newListMachine(), "/a", "/b"))
	require.ErrorContains(t, err, "diverge after transaction 10")
	require.ErrorContains(t, err, "/b has transactions up to 13")
}

// Startup copies the images and log into a blank name directory, but not into one with unrelated
// files.
func TestBlankDirectoryIsFilledAtStartup(t *testing.T) {
	mem, m := newDiskWithCheckpoints(t, "/a")
	require.NoError(t, mem.MkdirAll("/b"))
	require.NoError(t, mem.MkdirAll("/c/current"))
	f, err := mem.Create("/c/current/precious")
	require.NoError(t, err)
	require.NoError(t, f.Close())
	_, err = Open(background, testOptions(mem, newListMachine(), "/a", "/b", "/c"))
	require.ErrorContains(t, err, "/c/current holds files but no VERSION")
	j := mustOpen(t, testOptions(mem, newListMachine(), "/a", "/b"))
	require.NoError(t, j.Close())
	require.Equal(t, []string{"precious"}, listFiles(t, mem, "/c"))
	alone := newListMachine()
	j = mustOpen(t, testOptions(mem, alone, "/b"))
	require.Equal(t, m, alone)
	require.NoError(t, j.Close())
}

// One name directory had failed, and the other, which continued, is now missing. Startup must fail,
// because the remaining directory may lack transactions.
func TestStartupFailsIfOnlyOutdatedDirIsReadable(t *testing.T) {
	mem, _ := newDiskWithCheckpoints(t, "/a")
	require.NoError(t, mem.MkdirAll("/b"))
	j := mustOpen(t, testOptions(mem, newListMachine(), "/a", "/b"))
	require.NoError(t, j.Close())
	m := newListMachine()
	j = mustOpen(t, testOptions(mem, m, "/b")) // the journal continues without directory /a
	proposeNumberedRecords(t, j, 77, 78)
	require.NoError(t, j.Close())
	require.NoError(t, mem.Rename("/b", "/away"))

	opt := testOptions(mem, newListMachine(), "/a", "/b")
	_, err := Open(background, opt)
	var missing *MissingDirError
	require.ErrorAs(t, err, &missing)
	require.Equal(t, "/b", missing.Dir)
	require.ErrorContains(t, err, "it may hold edits that the others are missing")

	require.NoError(t, mem.Rename("/away", "/b"))
	again := newListMachine()
	opt.Machine = again
	j = mustOpen(t, opt)
	require.Equal(t, m.list, again.list)
	require.NoError(t, j.Close())
}

// nondeterministicMachine applies one record differently on replay.
type nondeterministicMachine struct{ *listMachine }

func (m nondeterministicMachine) Apply(txid dfs.TxID, rec []byte) (any, error) {
	if txid == 5 {
		rec = encodeNumberRecord(999)
	}
	return m.listMachine.Apply(txid, rec)
}

func TestReplayDetectsStateDigestMismatch(t *testing.T) {
	mem := newFormattedFS(t, "/a")
	j := mustOpen(t, testOptions(mem, newListMachine(), "/a"))
	proposeNumberedRecords(t, j, 1, 20)
	require.NoError(t, j.Close())
	_, err := Open(background, testOptions(mem, nondeterministicMachine{newListMachine()}, "/a"))
	require.ErrorContains(t, err, "replay yields a state with digest")
	require.True(t, dfs.Is(err, dfs.Corrupt))
}

// badRestoreMachine restores a different state than was saved.
type badRestoreMachine struct{ *listMachine }

func (m badRestoreMachine) Restore(src dfs.SectionSource) error {
	err := m.listMachine.Restore(src)
	if err == nil && len(src.Sections()) > 0 {
		m.add(12345)
	}
	return err
}

func TestImageLoadDetectsDigestMismatch(t *testing.T) {
	mem, _ := newDiskWithCheckpoints(t, "/a")
	_, err := Open(background, testOptions(mem, badRestoreMachine{newListMachine()}, "/a"))
	require.ErrorContains(t, err, "loads to a state with digest")
}

// The golden file documents a checkpoint's order of I/O. Review the diff before updating it.
func TestCheckpointIOOrderMatchesGolden(t *testing.T) {
	fs := faultfs.New(newFormattedFS(t, "/a"))
	j := mustOpen(t, testOptions(fs, newListMachine(), "/a"))
	proposeNumberedRecords(t, j, 1, 5)
	_, err := j.Checkpoint(background)
	require.NoError(t, err)
	proposeNumberedRecords(t, j, 6, 7)
	fs.ResetTrace()
	_, err = j.Checkpoint(background)
	require.NoError(t, err)
	require.NoError(t, j.Close())
	got := fs.TraceText()
	require.Equal(t, string(golden.ReadOrUpdateFile(t, "testdata/checkpoint.trace", []byte(got))), got)
}

// A batch that only the corrupt directory has was never acknowledged, and must not prevent startup.
func TestSlowDirectoryRepairsCorruptOneAfterKill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem := newFormattedFS(t, "/a", "/b")
		fs := faultfs.New(mem)
		j := mustOpen(t, testOptions(fs, newListMachine(), "/a", "/b"))
		proposeNumberedRecords(t, j, 1, 10)
		var killed *vfs.Mem
		fs.SetHook(func(op faultfs.Op) faultfs.Fault {
			if op.Kind == faultfs.Write && strings.HasPrefix(op.Name, "/b/current/edits_") && killed == nil {
				synctest.Wait() // for /a
				killed = cloneDiskAfterKill(mem)
			}
			return faultfs.Fault{}
		})
		proposeNumberedRecords(t, j, 11, 11)
		require.NoError(t, j.Close())

		corruptByte(t, killed, "/a/current/edits_inprogress_0000000000000000001", 800)
		j = mustOpen(t, testOptions(killed, newListMachine(), "/a", "/b"))
		require.NoError(t, j.Close())
	})
}

func TestCrashWhileFillingBlankDirectory(t *testing.T) {
	powercut.ForEachCrashPoint(t, func() powercut.Scenario {
		o := &durabilityOracle{phase: "start"}
		restart := func(fs vfs.FS) error { return unwrapPowerOffError(openAndCloseJournal(fs, "/a", "/b")) }
		return powercut.Scenario{
			Setup: func(fs vfs.FS) error {
				if err := Format(fs, []string{"/a"}, cluster, false); err != nil {
					return err
				}
				j := mustOpen(t, testOptions(fs, newListMachine(), "/a"))
				return errors.Join(o.proposeNumberedRecords(j, 2), j.Close(), fs.MkdirAll("/b"))
			},
			Run:   restart,
			Check: func(fs vfs.FS) error { return o.verifyRecovery(fs, "/a", "/b") },
		}
	})
}

// The batch whose fsync failed is still in the page cache, so the next process replays it.
func TestBatchOfFailedSyncIsDurableAfterRestart(t *testing.T) {
	// Later writes save the page in which the batch ends, so try all positions in a page.
	for synced := range uint64(80) {
		mem := newFormattedFS(t, "/a")
		fs := faultfs.New(mem)
		opt := testOptions(fs, newListMachine(), "/a")
		opt.SyncMarkerDelay = -1
		j := mustOpen(t, opt)
		proposeNumberedRecords(t, j, 1, synced)
		fs.SetHook(func(op faultfs.Op) faultfs.Fault {
			if op.Kind == faultfs.Sync {
				return faultfs.Fault{Err: syscall.EIO, DropData: true}
			}
			return faultfs.Fault{}
		})
		_, _, err := j.Propose(background, encodeNumberRecord(synced+1))
		require.Error(t, err)
		_ = j.Close() // the journal has already failed

		replayed, again := newListMachine(), newListMachine()
		j = mustOpen(t, testOptions(mem, replayed, "/a"))
		crashed := mem.CrashClone(vfs.Choice{})
		require.NoError(t, j.Close())
		require.NoError(t, mustOpen(t, testOptions(crashed, again, "/a")).Close())
		require.Equal(t, replayed, again)
	}
}

// A directory that lacks only the last batch must stay usable while it is brought up to date.
func TestCrashWhileReplacingShortSegment(t *testing.T) {
	powercut.ForEachCrashPoint(t, func() powercut.Scenario {
		o := &durabilityOracle{phase: "start"}
		return powercut.Scenario{
			Setup: func(mem vfs.FS) error {
				require.NoError(t, Format(mem, []string{"/a", "/b"}, cluster, false))
				fs := faultfs.New(mem)
				opt := testOptions(fs, newListMachine(), "/a", "/b")
				opt.SyncMarkerDelay = -1
				j := mustOpen(t, opt)
				require.NoError(t, o.proposeNumberedRecords(j, 2))
				fs.SetHook(newIOErrorHook(func(op faultfs.Op) bool {
					return op.Kind == faultfs.Sync || matchWritesUnderDir("/b")(op)
				}))
				require.Error(t, o.proposeNumberedRecords(j, 1))
				_ = j.Close() // the journal has already failed
				return nil
			},
			Run:   func(fs vfs.FS) error { return unwrapPowerOffError(openAndCloseJournal(fs, "/a", "/b")) },
			Check: func(fs vfs.FS) error { return o.verifyRecovery(fs, "/b") },
		}
	})
}

// Syncing the longer copy of a segment may damage it. The transactions that the shorter copy has
// must not be replaced with the damaged ones.
func TestShortSegmentKeepsItsOwnTransactions(t *testing.T) {
	const segment = "/current/edits_inprogress_0000000000000000001"
	mem := newFormattedFS(t, "/a", "/b")
	fs := faultfs.New(mem)
	want := newListMachine()
	j := mustOpen(t, testOptions(fs, want, "/a", "/b"))
	proposeNumberedRecords(t, j, 1, 3)
	fs.SetHook(newIOErrorHook(matchWritesUnderDir("/b")))
	proposeNumberedRecords(t, j, 4, 4)
	mem = cloneDiskAfterKill(mem)
	require.NoError(t, j.Close())

	fs = faultfs.New(mem)
	corrupt := sync.OnceFunc(func() { corruptByte(t, mem, "/a"+segment, 512) })
	fs.SetHook(newIOErrorHook(func(op faultfs.Op) bool {
		if op.Kind == faultfs.Write && op.Name == "/a"+segment {
			corrupt()
		}
		return false
	}))
	require.NoError(t, openAndCloseJournal(fs, "/a", "/b"))

	m := newListMachine()
	require.NoError(t, mustOpen(t, testOptions(mem, m, "/a", "/b")).Close())
	require.Equal(t, want, m)
	require.Contains(t, listFiles(t, mem, "/a"), editlog.FinalizedSegmentName(1, 4)+".corrupt")
}

// An interrupted startup must not come to depend on an unacknowledged batch that only one directory
// has, because corruption of that directory would then stop the next startup.
func TestCrashInStartupLeavesLongerSegmentExpendable(t *testing.T) {
	mem := newFormattedFS(t, "/a", "/b")
	fs := faultfs.New(mem)
	o := &durabilityOracle{phase: "start"}
	opt := testOptions(fs, newListMachine(), "/a", "/b")
	opt.SyncMarkerDelay = -1
	j := mustOpen(t, opt)
	require.NoError(t, o.proposeNumberedRecords(j, 2))
	fs.SetHook(newIOErrorHook(func(op faultfs.Op) bool {
		return op.Kind == faultfs.Sync || matchWritesUnderDir("/b")(op)
	}))
	require.Error(t, o.proposeNumberedRecords(j, 1))
	_ = j.Close() // the journal has already failed

	var crashed *vfs.Mem
	fs = faultfs.New(mem)
	fs.SetHook(newIOErrorHook(func(op faultfs.Op) bool {
		if crashed == nil && op.Kind == faultfs.Create && strings.HasPrefix(op.Name, "/b/current/.edits_") {
			crashed = cloneDiskAfterKill(mem)
		}
		return false
	}))
	require.NoError(t, openAndCloseJournal(fs, "/a", "/b"))
	require.NotNil(t, crashed)
	segments, err := editlog.ListSegments(crashed, "/a/current")
	require.NoError(t, err)
	corruptByte(t, crashed, "/a/current/"+segments[0].Name, 512)
	require.NoError(t, o.verifyRecovery(crashed, "/a", "/b"))
}
