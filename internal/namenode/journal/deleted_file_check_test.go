package journal

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"redoubt/dfs"
	"redoubt/vfs"

	"github.com/stretchr/testify/require"
)

func removeDirRecursively(t *testing.T, fs vfs.FS, dir string) {
	t.Helper()
	entries, err := fs.ReadDir(dir)
	require.NoError(t, err)
	for _, e := range entries {
		if e.Dir {
			removeDirRecursively(t, fs, dir+"/"+e.Name)
		} else {
			require.NoError(t, fs.Remove(dir+"/"+e.Name))
		}
	}
	require.NoError(t, fs.Remove(dir))
}

const firstSegment = "/current/edits_inprogress_0000000000000000001"

// nameDirRemovalCases lists ways to delete a name directory or its files while the journal runs.
// The saved field is true if the journal can still save its in-memory state there as an fsimage.
var nameDirRemovalCases = []struct {
	what  string
	name  string // the path reported as missing
	saved bool
	do    func(t *testing.T, fs vfs.FS, dir string)
}{
	{"directory removed", "/in_use.lock", false, func(t *testing.T, fs vfs.FS, dir string) { removeDirRecursively(t, fs, dir) }},
	{"current removed", "/current/watermark", false, func(t *testing.T, fs vfs.FS, dir string) { removeDirRecursively(t, fs, dir+"/current") }},
	{"segment removed", firstSegment, true, func(t *testing.T, fs vfs.FS, dir string) { require.NoError(t, fs.Remove(dir+firstSegment)) }},
	{"segment replaced", firstSegment, true, func(t *testing.T, fs vfs.FS, dir string) {
		require.NoError(t, fs.Remove(dir+firstSegment))
		f, err := fs.Create(dir + firstSegment)
		require.NoError(t, err)
		require.NoError(t, f.Close())
	}},
	{"segment renamed", firstSegment, true, func(t *testing.T, fs vfs.FS, dir string) {
		require.NoError(t, fs.Rename(dir+firstSegment, dir+"/current/old"))
	}},
	{"watermark removed", "/current/watermark", true, func(t *testing.T, fs vfs.FS, dir string) { require.NoError(t, fs.Remove(dir+"/current/watermark")) }},
	{"lock removed", "/in_use.lock", false, func(t *testing.T, fs vfs.FS, dir string) { require.NoError(t, fs.Remove(dir+"/in_use.lock")) }},
	{"directory renamed", "/in_use.lock", false, func(t *testing.T, fs vfs.FS, dir string) { require.NoError(t, fs.Rename(dir, dir+".old")) }},
	{"another mounted", "/in_use.lock", false, func(t *testing.T, fs vfs.FS, dir string) {
		require.NoError(t, fs.Rename(dir, dir+".old"))
		require.NoError(t, fs.MkdirAll(dir+"/current"))
	}},
}

// When the only name directory is removed, the journal stops acknowledging edits within a second.
// If only a log segment was removed, the acknowledged edits remain recoverable.
func TestRemovingLastNameDirStopsJournal(t *testing.T) {
	for _, v := range nameDirRemovalCases {
		for _, busy := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				mem := newFormattedFS(t, "/a")
				fatal := make(chan error, 1)
				opt := testOptions(mem, newListMachine(), "/a")
				opt.OnFatal = func(err error) { fatal <- err }
				j := mustOpen(t, opt)
				proposeNumberedRecords(t, j, 1, 5)
				v.do(t, mem, "/a")
				acked := uint64(5)
				for range 100 {
					time.Sleep(10 * time.Millisecond)
					if !busy {
						continue
					}
					if _, _, err := j.Propose(background, encodeNumberRecord(acked+1)); err == nil {
						acked++
					}
				}
				synctest.Wait()
				require.LessOrEqual(t, acked, uint64(30), "%s: a quarter of a second's", v.what)
				err := <-fatal
				var vanished *FileRemovedError
				require.ErrorAs(t, err, &vanished, v.what)
				require.Equal(t, "/a"+v.name, vanished.Name, v.what)
				require.False(t, j.Stats().Dirs[0].Alive)
				_, _, err = j.Propose(background, encodeNumberRecord(999))
				require.ErrorContains(t, err, "stopped permanently")
				require.Error(t, j.Close())
				if v.saved {
					m := newListMachine()
					disk := cloneDiskAfterKill(mem)
					j = mustOpen(t, testOptions(disk, m, "/a"))
					require.Equal(t, numbersUpTo(acked), m.list, v.what)
					require.NoError(t, j.Close())
				}
			})
		}
	}
}

// When one of two name directories is removed, the journal continues and later restores it.
func TestJournalSurvivesRemovalOfOneDir(t *testing.T) {
	for _, v := range nameDirRemovalCases {
		synctest.Test(t, func(t *testing.T) {
			mem := newFormattedFS(t, "/a", "/b")
			m := newListMachine()
			j := mustOpen(t, testOptions(mem, m, "/a", "/b"))
			proposeNumberedRecords(t, j, 1, 5)
			v.do(t, mem, "/a")
			time.Sleep(time.Second)
			synctest.Wait()
			require.False(t, j.Stats().Dirs[0].Alive, v.what)
			require.Contains(t, j.Stats().Dirs[0].Err, v.name)
			proposeNumberedRecords(t, j, 6, 9)
			require.NoError(t, mem.MkdirAll("/a"))
			_, err := j.Checkpoint(background)
			require.NoError(t, err)
			require.True(t, j.Stats().Dirs[0].Alive, "%s: %s", v.what, j.Stats().Dirs[0].Err)
			proposeNumberedRecords(t, j, 10, 12)
			disk := cloneDiskAfterKill(mem)
			require.NoError(t, j.Close())
			again := newListMachine()
			j = mustOpen(t, testOptions(disk, again, "/a"))
			require.Equal(t, m, again, v.what)
			require.NoError(t, j.Close())
		})
	}
}

// The removal of a name directory is detected on the real file system too, not only on vfs.Mem.
func TestNameDirRemovalIsDetectedOnRealDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, v := range nameDirRemovalCases {
			dir := filepath.Join(t.TempDir(), "name")
			fs := vfs.OS()
			require.NoError(t, Format(fs, []string{dir}, cluster, false))
			fatal := make(chan error, 1)
			opt := testOptions(fs, newListMachine(), dir)
			opt.OnFatal = func(err error) { fatal <- err }
			j := mustOpen(t, opt)
			proposeNumberedRecords(t, j, 1, 3)
			start := time.Now()
			if v.what == "directory removed" {
				require.NoError(t, os.RemoveAll(dir))
			} else {
				v.do(t, fs, dir)
			}
			require.ErrorContains(t, <-fatal, dir+v.name)
			require.Less(t, time.Since(start), time.Second)
			require.Error(t, j.Close())
		}
	})
}

// A name directory restored on a replaced disk must be locked again on the new disk. Otherwise the
// check for deleted files would miss the lock file and drop the directory again.
func TestNameDirOnReplacedDiskIsLockedAgain(t *testing.T) {
	a, b := filepath.Join(t.TempDir(), "a"), filepath.Join(t.TempDir(), "b")
	require.NoError(t, Format(vfs.OS(), []string{a, b}, cluster, false))
	j := mustOpen(t, testOptions(vfs.OS(), newListMachine(), a, b))
	require.NoError(t, os.Rename(b, b+".old"))
	require.NoError(t, os.WriteFile(b, nil, 0o600)) // a file in the directory's place causes "not a directory" errors
	require.Eventually(t, func() bool { return !j.Stats().Dirs[1].Alive }, time.Minute, time.Millisecond)
	require.NoError(t, os.Remove(b))
	require.NoError(t, os.Mkdir(b, 0o700))
	proposeNumberedRecords(t, j, 1, 2)
	_, err := j.Checkpoint(background)
	require.NoError(t, err)
	require.True(t, j.Stats().Dirs[1].Alive)
	require.FileExists(t, filepath.Join(b, lockFile))
	require.NoError(t, j.Close())
}

// A Raft peer that is never idle notices a removed segment too, and acknowledges nothing further.
// A removed image directory is only dropped.
func TestBusyPeerNoticesRemovedFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMem()
		formatImageAndEditsDirs(t, disk, []string{"/a", "/b"}, []string{"/edits"})
		r, at := bootstrapReplicatedLog(t, disk, newListMachine(), "/a", "/b", "/edits")
		appendForASecond := func() (err error) {
			for i := 0; i < 10 && err == nil; i++ {
				<-time.After(100 * time.Millisecond)
				at++
				err = r.Append(newRecordsEntry(at, 1, at))
			}
			return err
		}
		removeDirRecursively(t, disk, "/b")
		require.NoError(t, appendForASecond())
		require.Contains(t, r.Stats().Dirs[1].Err, "no longer exists")
		require.NoError(t, disk.Remove("/edits"+firstSegment))
		require.ErrorAs(t, appendForASecond(), new(*FileRemovedError))
		require.Error(t, r.Close())
	})
}

// The emergency image goes only to a directory that no other NameNode can have used meanwhile.
func TestEmergencyImageSparesAnotherOwnersDir(t *testing.T) {
	for name, takeOver := range map[string]func(fs vfs.FS) error{
		"lock removed": func(fs vfs.FS) error { return fs.Remove("/a/" + lockFile) },
		"another cluster": func(fs vfs.FS) error {
			return newNameDir("/a", roleImagesAndLog).writeVersionFile(fs, dfs.ClusterInfo{ClusterID: "CID-b"})
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			disk := newFormattedFS(t, "/a")
			j := mustOpen(t, testOptions(disk, newListMachine(), "/a"))
			proposeNumberedRecords(t, j, 1, 2)
			require.NoError(t, takeOver(disk))
			require.NoError(t, disk.Remove("/a"+firstSegment))
			before := readAllFiles(t, disk, "/a")
			<-time.After(time.Second)
			require.Error(t, j.Close())
			require.Equal(t, before, readAllFiles(t, disk, "/a"), name)
		})
	}
}

// With separate edits directories, the emergency image must go where the next startup looks for it.
func TestEmergencyImageIsFoundWithSeparateEditsDir(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMem()
		formatImageAndEditsDirs(t, disk, []string{"/a"}, []string{"/edits"})
		j := mustOpen(t, testOptions(disk, newListMachine(), "/a", "/edits"))
		proposeNumberedRecords(t, j, 1, 2)
		require.NoError(t, disk.Remove("/edits"+firstSegment))
		<-time.After(time.Second)
		require.Error(t, j.Close())
		m := newListMachine()
		require.NoError(t, mustOpen(t, testOptions(disk, m, "/a", "/edits")).Close())
		require.Equal(t, numbersUpTo(2), m.list)
	})
}

func TestCheckpointWritesNothingToADiskThatIsMountedMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem := newFormattedFS(t, "/a")
		j := mustOpen(t, testOptions(mem, newListMachine(), "/a"))
		proposeNumberedRecords(t, j, 1, 5)
		require.NoError(t, mem.Rename("/a", "/hidden"))
		require.NoError(t, mem.MkdirAll("/a/current"))
		before := mem.Steps()
		_, _ = j.Checkpoint(background) // it may notice the mount
		j.Close()
		require.Greater(t, mem.Steps(), before)
		entries, err := mem.ReadDir("/a/current")
		require.NoError(t, err)
		require.Empty(t, entries)
	})
}
