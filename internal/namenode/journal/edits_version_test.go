package journal

import (
	"fmt"
	"hash/crc32"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/vfs"
)

// writeOldVersionFile writes the VERSION file of release 0.2.0 to /a.
func writeOldVersionFile(t *testing.T, fs vfs.FS) {
	body, _, _ := strings.Cut(string(encodeVersionFile(cluster)), editsVersionLine)
	require.NoError(t, fs.Publish("/a/current/VERSION", func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "%schecksum=%08x\n", body, crc32.Checksum([]byte(body), protocol.Castagnoli))
		return err
	}))
}

func TestEditsOfOlderReleaseAreNotReplayed(t *testing.T) {
	mem, _ := newDiskWithCheckpoints(t, "/a")
	writeOldVersionFile(t, mem)
	require.NoError(t, mem.MkdirAll("/blank"))
	before := readAllFiles(t, mem, "/a")
	err := openAndCloseJournalWithMachine(t, mem, newListMachine(), "/a", "/blank")
	require.True(t, dfs.Is(err, dfs.IncorrectVersion), "%v", err)
	require.ErrorContains(t, err, "transactions 11 to 13 in /a/current")
	require.ErrorContains(t, err, "start the NameNode with the older release")
	require.Equal(t, before, readAllFiles(t, mem, "/a"))

	rep, err := Inspect(mem, []string{"/a"})
	require.NoError(t, err)
	require.False(t, rep.Recoverable)
	require.Contains(t, rep.Problem, "older release")
	require.Empty(t, rep.Choices)
}

func TestCleanlyStoppedOlderReleaseIsUpgraded(t *testing.T) {
	mem := newFormattedFS(t, "/a")
	opt := testOptions(mem, newListMachine(), "/a")
	opt.NoFinalCheckpoint = false
	j := mustOpen(t, opt)
	proposeNumberedRecords(t, j, 1, 5)
	require.NoError(t, j.Close())
	writeOldVersionFile(t, mem)

	j = mustOpen(t, testOptions(mem, newListMachine(), "/a"))
	proposeNumberedRecords(t, j, 6, 8)
	killed := cloneDiskAfterKill(mem)
	require.NoError(t, j.Close())
	m := newListMachine()
	require.NoError(t, openAndCloseJournalWithMachine(t, killed, m, "/a"))
	require.Equal(t, numbersUpTo(8), m.list)
}

// A peer that stops cleanly may hold entries that are not known to be committed.
func TestOlderPeerNeedsImageOfAppliedEntriesOnly(t *testing.T) {
	mem, _ := newDiskWithCheckpoints(t, "/a")
	writeOldVersionFile(t, mem)
	s, err := scanDir(mem, newNameDir("/a", roleImagesAndLog))
	require.NoError(t, err)
	hist := newLogHistory([]*dirScan{s})
	s.mark.applied = 10
	require.NoError(t, hist.checkEditsVersion(true))
	require.Error(t, hist.checkEditsVersion(false))
	s.mark.applied = 11
	require.Error(t, hist.checkEditsVersion(true))
}
