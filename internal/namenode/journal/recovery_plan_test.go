package journal

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"redoubt/dfs"
	"redoubt/editlog"
	"redoubt/fsimage"
	"redoubt/internal/test/faultfs"
	"redoubt/vfs"

	"github.com/stretchr/testify/require"
)

// These tests cover the rules of recovery that TestRecoveryModel has no states for.

const segment11 = "edits_inprogress_0000000000000000011"

// collectCrashes calls run, and returns what a power failure before each directory sync leaves if
// it loses nothing.
func collectCrashes(disk *vfs.Mem, run func(vfs.FS)) (crashes []*vfs.Mem) {
	fs := faultfs.New(disk)
	fs.SetHook(newIOErrorHook(func(op faultfs.Op) bool {
		if op.Kind == faultfs.SyncDir {
			crashes = append(crashes, cloneDiskAfterKill(disk))
		}
		return false
	}))
	run(fs)
	return crashes
}

func requireEdits(t *testing.T, want []uint64, fs vfs.FS, dirs ...string) {
	t.Helper()
	m := newListMachine()
	require.NoError(t, openAndCloseJournalWithMachine(t, fs, m, dirs...))
	require.Equal(t, want, m.list)
}

// A restart after a kill writes only the end of the log, a new segment and the watermark. It keeps
// the older image and its log, and removes temporary files.
func TestRestartCopiesNothing(t *testing.T) {
	disk, _ := newDiskWithCheckpoints(t, "/a", "/b")
	for _, name := range []string{vfs.TempFileName("/b/current/"+segment11, 7), "/b/current/" + formattingFile} {
		f, err := disk.Create(name)
		require.NoError(t, err)
		require.NoError(t, f.Close())
	}
	for range 2 {
		fs := faultfs.New(disk)
		requireEdits(t, numbersUpTo(13), fs, "/a", "/b")
		created := slices.DeleteFunc(fs.Trace(), func(op faultfs.Op) bool { return op.Kind != faultfs.Create })
		require.Len(t, created, 4, "a segment and a watermark in each directory")
		require.Equal(t, []string{
			versionFile, editlog.FinalizedSegmentName(6, 10), editlog.FinalizedSegmentName(11, 13), editlog.InProgressSegmentName(14),
			fsimage.ImageFileName(5), image10, watermarkFile,
		}, listFiles(t, disk, "/b"))
	}
}

// An unreadable file may be intact. Startup replaces it with another directory's copy, but
// otherwise neither falls back to an older image nor reports corruption.
func TestUnreadableFileNeedsAnotherCopy(t *testing.T) {
	for _, name := range []string{image10, editlog.FinalizedSegmentName(11, 13)} {
		disk, _ := newDiskWithCheckpoints(t, "/a", "/b")
		requireEdits(t, numbersUpTo(13), disk, "/a", "/b")
		fs := faultfs.New(disk)
		fs.SetHook(newIOErrorHook(func(op faultfs.Op) bool {
			return op.Kind == faultfs.Read && op.Name == "/a/current/"+name && (op.Off > 0 || name == image10)
		}))
		err := openAndCloseJournal(fs, "/a")
		require.ErrorIs(t, err, syscall.EIO)
		require.False(t, IsCorruptionError(err))

		requireEdits(t, numbersUpTo(13), fs, "/a", "/b")
		require.Contains(t, listFiles(t, disk, "/a"), name+corruptSuffix)
		requireEdits(t, numbersUpTo(13), disk, "/a")
	}
}

// The empty first image must undo what the loading of a corrupt one has left in the state machine.
func TestFallbackToEmptyImageResetsState(t *testing.T) {
	disk := newFormattedFS(t, "/a")
	j := mustOpen(t, testOptions(disk, newListMachine(), "/a"))
	proposeNumberedRecords(t, j, 1, 2)
	_, err := j.Checkpoint(background)
	require.NoError(t, err)
	require.NoError(t, j.Close())
	m := badRestoreMachine{newListMachine()}
	require.NoError(t, openAndCloseJournalWithMachine(t, disk, m, "/a"))
	require.Equal(t, numbersUpTo(2), m.list)
}

// A directory in which a step fails gets no further steps, so it keeps what it has.
func TestFailedStepDropsOnlyItsDirectory(t *testing.T) {
	disk, _ := newDiskWithCheckpoints(t, "/a", "/b")
	before := readAllFiles(t, disk, "/b")
	j := mustOpen(t, testOptions(disk, newListMachine(), "/a"))
	_, err := j.Checkpoint(background)
	require.NoError(t, err)
	require.NoError(t, j.Close())
	fs := faultfs.New(disk)
	fs.SetHook(newIOErrorHook(func(op faultfs.Op) bool { return op.Kind == faultfs.Create && matchWritesUnderDir("/b")(op) }))
	requireEdits(t, numbersUpTo(13), fs, "/a", "/b")
	require.Equal(t, before, readAllFiles(t, disk, "/b"))
}

// A directory without the log must not learn of an epoch that no edits directory has, whether the
// startup crashes or the edits directory fails.
func TestImageDirLearnsNewEpochLast(t *testing.T) {
	disk := vfs.NewMem()
	formatImageAndEditsDirs(t, disk, []string{"/a"}, []string{"/edits"})
	j := mustOpen(t, testOptions(disk, newListMachine(), "/a", "/edits"))
	proposeNumberedRecords(t, j, 1, 2)
	require.NoError(t, j.Close())
	corruptWatermark(t, disk)
	fs := faultfs.New(disk)
	fs.SetHook(newIOErrorHook(matchWritesUnderDir("/edits/current")))
	require.ErrorIs(t, openAndCloseJournal(fs, "/a", "/edits"), syscall.EIO)

	for _, crash := range collectCrashes(disk, func(fs vfs.FS) { requireEdits(t, numbersUpTo(2), fs, "/a", "/edits") }) {
		requireEdits(t, numbersUpTo(2), crash, "/a", "/edits")
		require.NotContains(t, strings.Join(listFiles(t, crash, "/a"), " "), "edits_")
		require.NotContains(t, strings.Join(listFiles(t, crash, "/edits"), " "), "fsimage_")
	}
}

// Only the images show what a directory without the log has acknowledged.
func TestDivergedImageDirIsRefused(t *testing.T) {
	disk := vfs.NewMem()
	formatImageAndEditsDirs(t, disk, []string{"/a", "/b"}, []string{"/edits", "/c"})
	requireEdits(t, nil, disk, "/a", "/b", "/edits", "/c")
	for i, dirs := range [][2]string{{"/b", "/c"}, {"/a", "/edits"}} {
		j := mustOpen(t, separateEditsDirOptions(disk, newListMachine(), dirs[:1], dirs[1:]))
		proposeNumberedRecords(t, j, uint64(10*i+1), uint64(10*i+3-i))
		_, err := j.Checkpoint(background)
		require.NoError(t, err)
		require.NoError(t, j.Close())
	}
	require.ErrorContains(t, openAndCloseJournal(disk, "/a", "/b", "/edits"), "diverge after transaction 0")
	require.NoError(t, Recover(disk, []string{"/a", "/b"}, "take-/a", "/edits"))
	requireEdits(t, []uint64{11, 12}, disk, "/a", "/b", "/edits")
}

// A power failure can leave the watermark behind the log. The segment then shows that it had edits,
// even if its header is corrupt.
func TestCorruptHeaderIsNoticedAfterPowerFailure(t *testing.T) {
	disk := newFormattedFS(t, "/a")
	j := mustOpen(t, testOptions(disk, newListMachine(), "/a"))
	proposeNumberedRecords(t, j, 1, 1)
	crash := disk.CrashClone(vfs.Choice{})
	require.NoError(t, j.Close())
	name := "/a/current/" + editlog.InProgressSegmentName(1)
	corruptByte(t, crash, name, 30)
	require.ErrorContains(t, openAndCloseJournal(crash, "/a"), name)
	corruptWatermark(t, crash)
	require.ErrorContains(t, openAndCloseJournal(crash, "/a"), name)
}

// If the end of a segment is corrupt but its edits are readable, the repair loses nothing. It can
// be interrupted at any step.
func TestRepairKeepsEditsAfterCorruptEndOfSegment(t *testing.T) {
	disk, _ := newDiskWithCheckpoints(t, "/a")
	requireEdits(t, numbersUpTo(13), disk, "/a")
	j := mustOpen(t, testOptions(disk, newListMachine(), "/a"))
	proposeNumberedRecords(t, j, 14, 15)
	require.NoError(t, j.Close())
	name := "/a/current/" + editlog.FinalizedSegmentName(11, 13)
	file, err := disk.Stat(name)
	require.NoError(t, err)
	corruptByte(t, disk, name, file.Size-1)
	require.ErrorContains(t, openAndCloseJournal(disk, "/a"), name)

	for _, crash := range collectCrashes(disk, func(fs vfs.FS) { require.NoError(t, Recover(fs, []string{"/a"}, "keep-15")) }) {
		requireEdits(t, numbersUpTo(15), crash, "/a")
	}
}

// A repair can go back beyond the start of an epoch. A directory that was absent, and has edits of
// an earlier epoch that the repair has discarded, has diverged.
func TestRepairAcrossEpochsMakesAbsentDirDiverge(t *testing.T) {
	disk, _ := newDiskWithCheckpoints(t, "/a", "/b")
	requireEdits(t, numbersUpTo(13), disk, "/a")
	require.NoError(t, disk.Remove("/a/current/"+editlog.FinalizedSegmentName(11, 13)))
	require.NoError(t, Recover(disk, []string{"/a"}, "keep-10"))
	j := mustOpen(t, testOptions(disk, newListMachine(), "/a"))
	proposeNumberedRecords(t, j, 21, 22)
	require.NoError(t, j.Close())
	require.ErrorContains(t, openAndCloseJournal(disk, "/a", "/b"), "diverge after transaction 10")

	corruptByte(t, disk, "/a/current/"+editlog.FinalizedSegmentName(11, 12), 512+50)
	report, err := Inspect(disk, []string{"/a", "/b"})
	require.NoError(t, err)
	require.Len(t, report.Choices, 2)
	require.Equal(t, "take-/a-keep-10", report.Choices[0].ID)
	require.Equal(t, "take-/b", report.Choices[1].ID)
}

// A repair that cannot write reports it. One that can quarantines the images that it has given up.
func TestRepairQuarantinesLaterImages(t *testing.T) {
	disk, _ := newDiskWithCheckpoints(t, "/a")
	corruptByte(t, disk, "/a/current/"+image10, 30)
	require.NoError(t, disk.Remove("/a/current/"+editlog.FinalizedSegmentName(6, 10)))
	fs := faultfs.New(disk)
	fs.SetHook(newIOErrorHook(matchWritesUnderDir("/a/current")))
	require.ErrorIs(t, Recover(fs, []string{"/a"}, "keep-5"), syscall.EIO)
	require.NoError(t, Recover(disk, []string{"/a"}, "keep-5"))
	requireEdits(t, numbersUpTo(5), disk, "/a")
	require.Subset(t, listFiles(t, disk, "/a"), []string{image10 + corruptSuffix, segment11 + corruptSuffix})
}

// A directory that is restored after a Raft truncation gives up its discarded segments, even one
// with the name of its replacement.
func TestRestoredDirDropsTruncatedSegments(t *testing.T) {
	disk := newFormattedFS(t, "/a", "/b")
	fs := faultfs.New(disk)
	r, at := bootstrapReplicatedLog(t, fs, newListMachine(), "/a", "/b")
	appendSegment := func(e Entry) {
		require.NoError(t, r.Append(e))
		_, err := r.Roll(background)
		require.NoError(t, err)
	}
	for i := uint64(1); i <= 3; i++ {
		appendSegment(newRecordsEntry(at+i, 1, i))
	}
	fs.SetHook(newIOErrorHook(matchWritesUnderDir("/b")))
	require.NoError(t, r.TruncateFrom(at+2))
	appendSegment(newRecordsEntry(at+2, 2, 20))
	fs.SetHook(nil)
	active, failed := r.activeAndFailedDirs()
	require.NoError(t, r.restoreFailedDir(failed[0], active))
	require.NoError(t, r.Close())

	files := readAllFiles(t, disk, "/a", "/b")
	for tx := dfs.TxID(1); tx <= 3; tx++ {
		name := editlog.FinalizedSegmentName(tx, tx)
		require.True(t, files["/a/"+name] == files["/b/"+name], name)
		require.Equal(t, tx > 1, files[fmt.Sprint("/b/", name, staleSuffix)] != "", name)
	}
}
