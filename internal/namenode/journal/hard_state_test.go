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
	"redoubt/internal/test/faultfs"
	"redoubt/vfs"
)

func TestNewestHardStateWinsOverThatOfFailedDir(t *testing.T) {
	for _, failed := range []string{"/a", "/b"} {
		disk := newFormattedFS(t, "/a", "/b")
		faults := faultfs.New(disk)
		r, _ := bootstrapReplicatedLog(t, faults, newListMachine(), "/a", "/b")
		require.NoError(t, r.SaveHardState("term=1\n"))
		require.NoError(t, r.SaveHardState("term=2\n"))
		require.NoError(t, r.Close())

		r = mustOpenReplicatedLog(t, faults, newListMachine(), "/a", "/b")
		faults.SetHook(newIOErrorHook(matchWritesUnderDir(failed)))
		require.NoError(t, r.SaveHardState("term=3\n"))
		after := disk.CrashClone(vfs.Choice{})
		require.NoError(t, r.Close())
		requireHardState(t, "term=3\n", after, "/a", "/b")
		requireHardState(t, "term=3\n", after, failed) // the last start has repaired it
	}
}

func TestCorruptHardStateIsReadFromOtherDir(t *testing.T) {
	for i := range 2 {
		disk := newFormattedFS(t, "/a", "/b")
		r, _ := bootstrapReplicatedLog(t, disk, newListMachine(), "/a", "/b")
		require.NoError(t, r.SaveHardState("term=1\n"))
		require.NoError(t, r.Close())
		corruptByte(t, disk, r.dirs[i].cur+"/"+hardStateFile, int64(len("sequence=1\nterm=")))
		requireHardState(t, "term=1\n", disk, "/a", "/b")
		require.Contains(t, listFiles(t, disk, r.dirs[i].path), hardStateFile+corruptSuffix)
	}
}

// A directory that missed a whole run may lack a vote, so it cannot stand in for a lost copy.
func TestHardStateOfAnEarlierRunIsIgnored(t *testing.T) {
	disk := newFormattedFS(t, "/a", "/b")
	r, _ := bootstrapReplicatedLog(t, disk, newListMachine(), "/a", "/b")
	require.NoError(t, r.SaveHardState("term=1\n"))
	require.NoError(t, r.Close())
	r = mustOpenReplicatedLog(t, disk, newListMachine(), "/a")
	require.NoError(t, r.SaveHardState("term=2\n"))
	require.NoError(t, r.Close())
	require.NoError(t, disk.Remove(r.dirs[0].cur+"/"+hardStateFile))
	requireHardState(t, "", disk, "/a", "/b")
}

func TestLogStopsIfHardStateCannotBeSaved(t *testing.T) {
	faults := faultfs.New(newFormattedFS(t, "/a"))
	r, at := bootstrapReplicatedLog(t, faults, newListMachine(), "/a")
	faults.SetHook(newIOErrorHook(matchWritesUnderDir("/a")))
	require.Error(t, r.SaveHardState("term=1\n"))
	faults.SetHook(nil)
	require.Error(t, r.Append(newRecordsEntry(at+1, 1, 1)))
	require.Error(t, r.Close())
}

func requireHardState(t *testing.T, want string, fs vfs.FS, dirs ...string) {
	t.Helper()
	r := mustOpenReplicatedLog(t, fs, newListMachine(), dirs...)
	got, _ := r.HardState()
	require.NoError(t, r.Close())
	require.Equal(t, want, got)
}

func TestRestoredDirGetsNewestHardState(t *testing.T) {
	disk := newFormattedFS(t, "/a", "/b")
	faults := faultfs.New(disk)
	r, _ := bootstrapReplicatedLog(t, faults, newListMachine(), "/a", "/b")
	require.NoError(t, r.SaveHardState("term=1\n"))
	faults.SetHook(newIOErrorHook(matchWritesUnderDir("/b")))
	require.NoError(t, r.SaveHardState("term=2\n"))
	faults.SetHook(nil)
	active, failed := r.activeAndFailedDirs()
	require.Len(t, failed, 1)
	require.NoError(t, r.restoreFailedDir(failed[0], active))
	requireHardState(t, "term=2\n", disk.CrashClone(vfs.Choice{}), "/b")
	require.NoError(t, r.Close())
}

// A damaged vote must never be read as "no vote", with which a peer could vote twice in a term.
func TestDamagedHardStateIsCorrupt(t *testing.T) {
	unnumbered := fmt.Sprintf("term=1\nchecksum=%08x\n", crc32.Checksum([]byte("term=1\n"), protocol.Castagnoli))
	for _, text := range []string{"", "sequence=1\n", "sequence=1\nchecksum=00000000\n", unnumbered, strings.Repeat("x", maxHardStateSize+1)} {
		disk := vfs.NewMem()
		require.NoError(t, disk.Publish("/"+hardStateFile, func(w io.Writer) error {
			_, err := io.WriteString(w, text)
			return err
		}))
		_, err := readHardState(disk, "/")
		require.True(t, dfs.Is(err, dfs.Corrupt), "%.40q: %v", text, err)
	}
}

func TestDirIsNotRestoredWithoutTheHardState(t *testing.T) {
	faults := faultfs.New(newFormattedFS(t, "/a", "/b"))
	r, _ := bootstrapReplicatedLog(t, faults, newListMachine(), "/a", "/b")
	faults.SetHook(newIOErrorHook(func(op faultfs.Op) bool { return strings.HasPrefix(op.Name, "/b/current/."+hardStateFile) }))
	require.NoError(t, r.SaveHardState("term=1\n"))
	mustCheckpoint(t, &r.store)
	require.False(t, r.Stats().Dirs[1].Alive)
	require.NoError(t, r.Close())
}
