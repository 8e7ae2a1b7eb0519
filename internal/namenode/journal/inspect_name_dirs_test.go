package journal

import (
	"context"
	"io"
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

func applyRepair(fs vfs.FS, dirs []string, choice string, editsDirs ...string) error {
	return Repairer{FS: fs, Names: dirs, Edits: editsDirs}.Recover(choice)
}

func TestInspectFindsNoProblemInHealthyDirs(t *testing.T) {
	mem, _ := newDiskWithCheckpoints(t, "/a", "/b")
	require.NoError(t, mem.MkdirAll("/c"))
	before := readAllFiles(t, mem, "/a", "/b")
	rep, err := Inspect(mem, []string{"/a", "/b", "/c", "/missing"})
	require.NoError(t, err)
	require.False(t, rep.Recoverable, "a start refuses, because /missing may have more")
	require.Contains(t, rep.Problem, "/missing can't be used")
	require.EqualValues(t, 13, rep.LastDurable)
	require.Empty(t, rep.Choices)
	require.Contains(t, rep.Dirs[2].Problem, "not formatted")
	require.NotEmpty(t, rep.Dirs[3].Problem)
	for _, f := range append(rep.Dirs[0].Files, rep.Dirs[1].Files...) {
		require.NoError(t, f.Fault)
	}
	rep, err = Inspect(mem, []string{"/a", "/b", "/c"})
	require.NoError(t, err)
	require.True(t, rep.Recoverable)
	require.Empty(t, rep.Problem)
	require.Equal(t, before, readAllFiles(t, mem, "/a", "/b"))
	err = applyRepair(mem, []string{"/a", "/b"}, "keep-12")
	require.True(t, dfs.Is(err, dfs.IllegalArgument))
	rep, err = Inspect(vfs.NewMem(), []string{"/a"})
	require.NoError(t, err)
	require.False(t, rep.Recoverable)
	require.NotEmpty(t, rep.Problem)
}

// If the only copy of the log is corrupt, Inspect offers a repair that states the loss. Recover
// then keeps the readable prefix of the log and quarantines the rest.
func TestRecoverKeepsReadablePrefixOfCorruptLog(t *testing.T) {
	for _, dirs := range [][]string{{"/a"}, {"/a", "/b"}} {
		mem, _ := newDiskWithCheckpoints(t, dirs...)
		const segment = "edits_inprogress_0000000000000000011"
		for _, d := range dirs {
			whole, err := vfs.ReadFile(mem, d+"/current/"+segment, 1<<20)
			require.NoError(t, err)
			second := 512 + 64 // a batch of one record takes 64 bytes, or 88 with a digest
			for whole[second] != 'B' {
				second += 8
			}
			corruptByte(t, mem, d+"/current/"+segment, int64(second+50))
		}
		_, err := Open(background, testOptions(mem, newListMachine(), dirs...))
		require.True(t, dfs.Is(err, dfs.Corrupt))
		before := readAllFiles(t, mem, dirs...)
		rep, err := Inspect(mem, dirs)
		require.NoError(t, err)
		require.False(t, rep.Recoverable)
		require.Contains(t, rep.Problem, segment)
		require.Equal(t, before, readAllFiles(t, mem, dirs...))
		require.Len(t, rep.Choices, 1)
		require.Equal(t, "keep-11", rep.Choices[0].ID)
		require.Contains(t, rep.Choices[0].Loses, "transactions 12 to 13")
		require.Contains(t, rep.Choices[0].Loses, ReopenedBlocksAdvice)
		require.NoError(t, applyRepair(mem, dirs, "keep-11"))
		m := newListMachine()
		j := mustOpen(t, testOptions(mem, m, dirs...))
		require.Equal(t, numbersUpTo(11), m.list)
		proposeNumberedRecords(t, j, 100, 101)
		require.NoError(t, j.Close())
		require.Contains(t, listFiles(t, mem, dirs[0]), segment+".corrupt", "evidence is kept")
		again := newListMachine()
		j = mustOpen(t, testOptions(mem, again, dirs...))
		require.Equal(t, m, again)
		require.NoError(t, j.Close())
	}
}

func TestRecoverKeepsEditsBeforeMissingSegment(t *testing.T) {
	mem, _ := newDiskWithCheckpoints(t, "/a")
	require.NoError(t, mem.Remove("/a/current/edits_0000000000000000006-0000000000000000010"))
	corruptByte(t, mem, "/a/current/"+image10, 30)
	rep, err := Inspect(mem, []string{"/a"})
	require.NoError(t, err)
	require.Len(t, rep.Choices, 1)
	require.Equal(t, "keep-5", rep.Choices[0].ID)
	require.NoError(t, applyRepair(mem, []string{"/a"}, "keep-5"))
	m := newListMachine()
	j := mustOpen(t, testOptions(mem, m, "/a"))
	require.Equal(t, numbersUpTo(5), m.list)
	proposeNumberedRecords(t, j, 6, 7)
	require.NoError(t, j.Close())
	require.Contains(t, listFiles(t, mem, "/a"), image10+".corrupt")
	require.NoError(t, mustOpen(t, testOptions(mem, newListMachine(), "/a")).Close())
}

// newFSFailingReads returns a view of disk in which reads of one file fail from an offset on.
func newFSFailingReads(disk vfs.FS, name string, from int64, err error) vfs.FS {
	fs := faultfs.New(disk)
	fs.SetHook(faultfs.FailOn(err, func(op faultfs.Op) bool {
		return op.Kind == faultfs.Read && op.Name == name && op.Off+int64(op.Len) > from
	}))
	return fs
}

func runRecoveryTool(fs vfs.FS, dirs ...string) (output string, err error) {
	var out strings.Builder
	err = RunRecoveryTool(context.Background(), Repairer{FS: fs, Names: dirs}, "", strings.NewReader(""), &out)
	return out.String(), err
}

func TestStartupLeavesUnreadableOldSegmentAlone(t *testing.T) {
	disk, _ := newDiskWithCheckpoints(t, "/a")
	old := editlog.FinalizedSegmentName(6, 10)
	requireEdits(t, numbersUpTo(13), newFSFailingReads(disk, "/a/current/"+old, 0, syscall.EIO), "/a")
	require.Contains(t, listFiles(t, disk, "/a"), old)
}

// The log is read in large pieces, but a bad sector must not cost the edits before it.
func TestRepairKeepsEditsBeforeBadSector(t *testing.T) {
	disk, _ := newDiskWithCheckpoints(t, "/a")
	fs := newFSFailingReads(disk, "/a/current/"+segment11, 1024, syscall.EIO)
	err := openAndCloseJournal(fs, "/a")
	require.True(t, NeedsRepair(err) && !IsSalvageable(err), "%v", err)

	output, err := runRecoveryTool(fs, "/a")
	require.ErrorIs(t, err, ErrNothingChosen)
	require.Contains(t, output, "transactions 11 to 13: UNREADABLE")
	require.Contains(t, output, "healthy disk")

	require.NoError(t, applyRepair(fs, []string{"/a"}, "keep-13"))
	requireEdits(t, numbersUpTo(13), fs, "/a")
}

// Another release or another user can read these files, so no repair may give them up.
func TestNoRepairIsOfferedForNewerFormatOrMissingPermission(t *testing.T) {
	for _, name := range []string{image10, segment11} {
		disk, _ := newDiskWithCheckpoints(t, "/a")
		forbidden := newFSFailingReads(disk, "/a/current/"+name, 0, syscall.EACCES)
		err := openAndCloseJournal(forbidden, "/a")
		require.ErrorIs(t, err, syscall.EACCES)
		require.False(t, NeedsRepair(err))
		_, err = runRecoveryTool(forbidden, "/a")
		require.ErrorContains(t, err, "chown")

		corruptByte(t, disk, "/a/current/"+name, 9)  // the version
		corruptByte(t, disk, "/a/current/"+name, 12) // another byte, so that the header is not merely corrupt
		err = openAndCloseJournal(disk, "/a")
		require.ErrorContains(t, err, "run the newer release")
		require.False(t, NeedsRepair(err))
		output, err := runRecoveryTool(disk, "/a")
		require.ErrorContains(t, err, "run the release that wrote")
		require.NotContains(t, output, "CORRUPT")
	}
}

func TestRepairQuarantinesImageOfAnotherCluster(t *testing.T) {
	disk, _ := newDiskWithCheckpoints(t, "/a")
	_, err := fsimage.Write(disk, "/a/current", fsimage.Info{Cluster: dfs.ClusterInfo{ClusterID: "other"}, TxID: 12}, nil, fsimage.WriteOptions{})
	require.NoError(t, err)
	require.True(t, NeedsRepair(openAndCloseJournal(disk, "/a")))

	require.NoError(t, applyRepair(disk, []string{"/a"}, "keep-13"))
	requireEdits(t, numbersUpTo(13), disk, "/a")
}

func TestNoRepairIsOfferedWhileADirectoryIsMissing(t *testing.T) {
	disk, _ := newDiskWithCheckpoints(t, "/a")
	require.NoError(t, disk.Remove("/a/current/"+watermarkFile))
	output, err := runRecoveryTool(disk, "/a", "/missing")
	require.ErrorContains(t, err, "until every name directory can be used")
	require.NotContains(t, output, "--choice")
}

// An imported namespace does not begin empty, so its log is useless without its image.
func TestFirstImageIsNotInventedForImportedNamespace(t *testing.T) {
	disk := vfs.NewMem()
	require.NoError(t, FormatAtTxID(disk, []string{"/a"}, nil, cluster, nil, 7))
	require.NoError(t, disk.Remove("/a/current/"+fsimage.ImageFileName(7)))
	_, err := runRecoveryTool(disk, "/a")
	require.ErrorContains(t, err, "import it again")
}

func TestTextFilesMayHaveWindowsLineEndings(t *testing.T) {
	disk, _ := newDiskWithCheckpoints(t, "/a")
	require.NoError(t, (&hardStateRecord{sequence: 1, text: "term=4\n"}).write(disk, "/a/current"))
	for _, name := range []string{"/a/current/" + versionFile, "/a/current/" + hardStateFile} {
		text, err := vfs.ReadFile(disk, name, 1<<10)
		require.NoError(t, err)
		require.NoError(t, disk.Publish(name, func(w io.Writer) error {
			_, err := io.WriteString(w, strings.ReplaceAll(string(text), "\n", "\r\n"))
			return err
		}))
	}

	require.Equal(t, "term=4\n", PeekHardState(disk, []string{"/a"}, nil))
	requireEdits(t, numbersUpTo(13), disk, "/a")
}

// A quorum may need the vote, so only a repair that can lose entries gives it up.
func TestOnlyLossyRepairGivesUpTheVote(t *testing.T) {
	for lost, wantVote := range map[string]string{versionFile: "term=4\n", watermarkFile: ""} {
		disk, _ := newDiskWithCheckpoints(t, "/a")
		require.NoError(t, (&hardStateRecord{sequence: 1, text: "term=4\n"}).write(disk, "/a/current"))
		require.NoError(t, disk.Remove("/a/current/"+lost))
		output, _ := runRecoveryTool(disk, "/a")
		require.Equal(t, wantVote == "", strings.Contains(output, "give up the Raft vote"), output)

		require.NoError(t, applyRepair(disk, []string{"/a"}, "keep-13"))
		require.Equal(t, wantVote, PeekHardState(disk, []string{"/a"}, nil))
	}
}

func TestGapInLogNamesOnlyTheMissingTransactions(t *testing.T) {
	disk, _ := newDiskWithCheckpoints(t, "/a")
	require.NoError(t, disk.Remove("/a/current/"+image10))
	require.NoError(t, disk.Remove("/a/current/"+editlog.FinalizedSegmentName(6, 10)))
	err := openAndCloseJournal(disk, "/a")
	require.ErrorContains(t, err, "transactions 6 to 10 are in no name directory, but the log continues in /a/current/"+segment11)
}
