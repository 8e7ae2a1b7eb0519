package journal

import (
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/editlog"
	"redoubt/fsimage"
	"redoubt/internal/test/faultfs"
	"redoubt/internal/test/long"
	"redoubt/vfs"
)

// listImagesAndSegments returns the names of the files in dir that a startup would read.
func listImagesAndSegments(t testing.TB, fs vfs.FS, dir string) (images, segments []string) {
	t.Helper()
	for _, name := range listFiles(t, fs, dir) {
		if _, ok := fsimage.ParseImageFileName(name); ok {
			images = append(images, name)
		}
		if _, ok := editlog.ParseSegmentName(name); ok {
			segments = append(segments, name)
		}
	}
	return images, segments
}

func mustCheckpoint(t testing.TB, s *store) {
	t.Helper()
	_, err := s.Checkpoint(background)
	require.NoError(t, err)
}

// A failed directory counts as restored only if it durably has every file of its role, including
// the segments that were written during the copy. An attempt that fails at any write leaves it
// unlocked, and the next checkpoint completes the job.
func TestRestoredDirHasEveryFileOfItsRole(t *testing.T) {
	for role, layout := range map[dirRole]struct{ images, edits []string }{
		roleImagesAndLog: {[]string{"/a", "/b"}, nil},
		roleImages:       {[]string{"/a", "/b"}, []string{"/a"}},
		roleLog:          {[]string{"/a"}, []string{"/a", "/b"}},
	} {
		for step, failed := int64(1), true; failed; step += int64(long.CaseCount(2, 1)) {
			disk := vfs.NewMem()
			formatImageAndEditsDirs(t, disk, layout.images, layout.edits)
			faults := faultfs.New(disk)
			j := mustOpen(t, separateEditsDirOptions(faults, newListMachine(), layout.images, layout.edits))
			proposeNumberedRecords(t, j, 1, 2)
			require.NoError(t, j.runOnLogWriter(func() error {
				j.dropDir(j.dirs[1], syscall.EIO)
				return nil
			}))
			leftover := vfs.TempFileName("/b/current/"+editlog.FinalizedSegmentName(1, 2), 5)
			createEmptyFile(t, disk, leftover)
			proposeNumberedRecords(t, j, 3, 4)

			var writes atomic.Int64
			faults.SetHook(func(op faultfs.Op) (fault faultfs.Fault) {
				if !matchWritesUnderDir("/b")(op) {
					return fault
				}
				n := writes.Add(1)
				if op.Kind == faultfs.Create && strings.Contains(op.Name, editlog.FinalizedSegmentName(1, 4)) {
					proposeNumberedRecords(t, j, 5, 5) // a client writes while the log is copied
				}
				if n == step {
					fault.Err = syscall.EIO
				}
				return fault
			})
			mustCheckpoint(t, &j.store)
			faults.SetHook(nil)
			failed = writes.Load() >= step
			require.Equal(t, !failed, j.Stats().Dirs[1].Alive, "role %d, write %d", role, step)
			if failed {
				lock, err := disk.Lock("/b/" + lockFile)
				require.NoError(t, err, "role %d, write %d", role, step)
				require.NoError(t, lock.Close())
				mustCheckpoint(t, &j.store)
				require.Equal(t, DirStats{Dir: "/b", Alive: true}, j.Stats().Dirs[1])
			}

			after := disk.CrashClone(vfs.Choice{})
			wantImages, wantSegments := listImagesAndSegments(t, disk, "/a")
			images, segments := listImagesAndSegments(t, after, "/b")
			require.Equal(t, role.holdsImages(), images != nil)
			require.Equal(t, role.holdsLog(), segments != nil)
			if images != nil {
				require.Subset(t, images, wantImages, "role %d, write %d", role, step)
			}
			if segments != nil {
				require.Subset(t, segments, wantSegments, "role %d, write %d", role, step)
			}
			_, err := after.Stat(leftover)
			require.Error(t, err)
			require.NoError(t, j.Close())
		}
	}
}

// Files without a VERSION file may be another namespace's, so restoring does not overwrite them.
// What an interrupted copy has left is replaced.
func TestRestoreReplacesOnlyAnUnfinishedCopy(t *testing.T) {
	disk := newFormattedFS(t, "/a", "/b")
	faults := faultfs.New(disk)
	j := mustOpen(t, testOptions(faults, newListMachine(), "/a", "/b"))
	faults.SetHook(newIOErrorHook(matchWritesUnderDir("/b")))
	proposeNumberedRecords(t, j, 1, 1)
	faults.SetHook(nil)
	require.NoError(t, disk.Remove("/b/current/"+versionFile))
	createEmptyFile(t, disk, "/b/current/"+fsimage.ImageFileName(1))
	before := readAllFiles(t, disk, "/b")
	mustCheckpoint(t, &j.store)
	require.False(t, j.Stats().Dirs[1].Alive)
	require.Equal(t, before, readAllFiles(t, disk, "/b"))

	createEmptyFile(t, disk, "/b/current/"+copyingFile)
	mustCheckpoint(t, &j.store)
	require.True(t, j.Stats().Dirs[1].Alive)
	image := fsimage.ImageFileName(1)
	require.Equal(t, readAllFiles(t, disk, "/a")["/a/"+image], readAllFiles(t, disk, "/b")["/b/"+image])
	require.NoError(t, j.Close())
}

// A directory with images keeps the log that its own images need. One without keeps the log that
// any image needs.
func TestEachDirKeepsTheLogThatItsImagesNeed(t *testing.T) {
	disk := vfs.NewMem()
	images, edits := []string{"/a", "/b"}, []string{"/a", "/b", "/edits"}
	formatImageAndEditsDirs(t, disk, images, edits)
	faults := faultfs.New(disk)
	opt := separateEditsDirOptions(faults, newListMachine(), images, edits)
	opt.Retain = 1
	j := mustOpen(t, opt)
	faults.SetHook(newIOErrorHook(func(op faultfs.Op) bool { return strings.HasPrefix(op.Name, "/b/current/.fsimage_") }))
	proposeNumberedRecords(t, j, 1, 3)
	mustCheckpoint(t, &j.store)
	whole := []string{editlog.FinalizedSegmentName(1, 3), editlog.InProgressSegmentName(4)}
	for dir, want := range map[string][]string{"/a": whole[1:], "/b": whole, "/edits": whole} {
		_, segments := listImagesAndSegments(t, disk, dir)
		require.Equal(t, want, segments, dir)
	}
	require.NoError(t, j.Close())
}

func TestQuarantineIsDurableAndOverwritesNothing(t *testing.T) {
	disk := newFormattedFS(t, "/a")
	for range 2 {
		createEmptyFile(t, disk, "/a/current/x")
		require.NoError(t, quarantineFile(disk, "/a/current", "x", corruptSuffix))
	}
	require.Equal(t, []string{"x.corrupt", "x.corrupt.1"}, listFiles(t, disk.CrashClone(vfs.Choice{}), "/a")[3:])
}
