package journal

import (
	"fmt"
	"io"
	"log/slog"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"redoubt/fsimage"
	"redoubt/internal/test/faultfs"
	"redoubt/internal/test/powercut"
	"redoubt/vfs"

	"github.com/stretchr/testify/require"
)

// expendableFiles are the files that fillDisk creates, in the order of their deletion.
var expendableFiles = []string{"past/c1", "past/c2", "past/c3", "logs/audit.2", "logs/audit.1", "current/edits_7.stale"}

// protectedFiles must survive however full the disk is.
var protectedFiles = []string{"logs/audit", "current/fsimage_7.corrupt.1"}

// fillDisk creates 4 KiB files in a name directory and leaves only the given number of bytes free.
func fillDisk(fs *vfs.Mem, dir string, freeBytes int64) error {
	for _, name := range append(protectedFiles, expendableFiles...) {
		if err := fs.MkdirAll(path.Dir(path.Join(dir, name))); err != nil {
			return err
		}
		if err := fs.Publish(path.Join(dir, name), func(w io.Writer) error {
			_, err := w.Write(make([]byte, 4096))
			return err
		}); err != nil {
			return err
		}
	}
	u, err := fs.Usage(dir)
	fs.SetCapacity(u.Capacity - u.Free + freeBytes)
	return err
}

func optionsWithSpaceReclaimer(fs vfs.FS, log *slog.Logger) Options {
	opt := testOptions(fs, newListMachine(), "/a")
	opt.SpaceReclaimer = NewSpaceReclaimer(fs, log, "past/*", "logs/audit.*")
	return opt
}

// remainingExpendableFiles lists the expendable files that still exist.
func remainingExpendableFiles(fs vfs.FS) (names []string) {
	for _, name := range expendableFiles {
		if ok, _ := fileExists(fs, "/a", name); ok {
			names = append(names, name)
		}
	}
	return names
}

// The reclaimer deletes only as many files as needed, least valuable and oldest first, and warns
// once.
func TestReclaimerDeletesLeastValuableFilesFirst(t *testing.T) {
	for free := int64(0); free <= 40<<10; free += 4 << 10 {
		fs := newFormattedFS(t, "/a")
		require.NoError(t, fillDisk(fs, "/a", free))
		log := &memoryLog{}
		reclaimer := optionsWithSpaceReclaimer(fs, log.logger()).SpaceReclaimer
		require.True(t, reclaimer.EnsureSpace("/a", 0, -1), "%d", free)
		rest := remainingExpendableFiles(fs)
		require.Equal(t, expendableFiles[len(expendableFiles)-len(rest):], rest)
		u, err := fs.Usage("/a")
		require.NoError(t, err)
		needed := max(reclaimer.logAndImageBytes("/a"), u.Capacity/16)
		require.GreaterOrEqual(t, u.Free, needed)
		require.Less(t, u.Free, max(needed+4096, free+1), "more files were deleted than the space required")
		require.Equal(t, boolToInt(len(rest) < len(expendableFiles)), strings.Count(log.String(), "\n"))
		require.True(t, reclaimer.EnsureSpace("/a", 0, -1))
		require.Equal(t, rest, remainingExpendableFiles(fs))

		reclaimer.EnsureSpace("/a", 1<<20, 1)
		require.Equal(t, slices.DeleteFunc(rest, func(n string) bool { return strings.HasPrefix(n, "past/") }), remainingExpendableFiles(fs))
		for _, name := range protectedFiles {
			ok, err := fileExists(fs, "/a", name)
			require.NoError(t, err)
			require.True(t, ok, name)
		}
	}
}

func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

// The journal starts on a full disk and the power fails at every step, including deletions. The
// next startup has every acknowledged transaction and enough space to continue.
func TestCrashOnFullDiskLosesNoEdits(t *testing.T) {
	quiet := slog.New(slog.DiscardHandler)
	powercut.ForEachCrashPoint(t, func() powercut.Scenario {
		o := &durabilityOracle{phase: "start"}
		open := func(fs vfs.FS) (*Journal, error) { return Open(background, optionsWithSpaceReclaimer(fs, quiet)) }
		return powercut.Scenario{
			Phase: o.currentPhase,
			Setup: func(fs vfs.FS) error {
				if err := Format(fs, []string{"/a"}, cluster, false); err != nil {
					return err
				}
				return fillDisk(fs.(*vfs.Mem), "/a", 0)
			},
			Run: func(fs vfs.FS) error {
				j, err := open(fs)
				if err != nil {
					return err
				}
				err = o.proposeNumberedRecords(j, 2)
				if _, cerr := j.Checkpoint(background); err == nil {
					err = cerr
				}
				if cerr := j.Close(); err == nil {
					err = cerr
				}
				return unwrapPowerOffError(err)
			},
			Recover: func(fs vfs.FS) error {
				j, err := open(fs)
				if err != nil {
					return err
				}
				return j.Close()
			},
			Check: func(fs vfs.FS) error {
				opt := optionsWithSpaceReclaimer(fs, quiet)
				m := opt.Machine.(*listMachine)
				j, err := Open(background, opt)
				if err != nil {
					return fmt.Errorf("open: %w", err)
				}
				if n := uint64(len(m.list)); n < o.acked || n > o.sent {
					return fmt.Errorf("%d numbers, acknowledged %d, sent %d", n, o.acked, o.sent)
				}
				if _, _, err := j.Propose(background, encodeNumberRecord(100)); err != nil {
					return err
				}
				return j.Close()
			},
		}
	})
}

// If the disk is too full for a third image, a checkpoint first purges the older image, unless the
// newest is corrupt.
func TestOlderImagesArePurgedOnFullDisk(t *testing.T) {
	for _, corrupt := range []bool{false, true} {
		fs := newFormattedFS(t, "/a")
		j := mustOpen(t, optionsWithSpaceReclaimer(fs, slog.New(slog.DiscardHandler)))
		var images []fsimage.Image
		for n := range uint64(2) {
			proposeNumberedRecords(t, j, 2000*n+1, 2000*n+2000)
			_, err := j.Checkpoint(background)
			require.NoError(t, err)
			images, err = fsimage.ListImages(fs, "/a/current")
			require.NoError(t, err)
		}
		require.Len(t, images, 2)
		proposeNumberedRecords(t, j, 4001, 4001)
		u, err := fs.Usage("/a")
		require.NoError(t, err)
		fs.SetCapacity(u.Capacity - u.Free + images[0].Size*3/4)
		if corrupt {
			corruptByte(t, fs, "/a/current/"+images[0].Name, images[0].Size/2)
		}
		txid, err := j.Checkpoint(background)
		require.Equal(t, corrupt, err != nil, "%v", err)
		now, err := fsimage.ListImages(fs, "/a/current")
		require.NoError(t, err)
		if corrupt {
			require.Equal(t, images, now)
		} else {
			require.Equal(t, []string{fsimage.ImageFileName(txid), images[0].Name}, []string{now[0].Name, now[1].Name})
			require.Len(t, now, 2)
		}
		require.NoError(t, j.Close())
		require.NoError(t, mustOpen(t, optionsWithSpaceReclaimer(fs, slog.New(slog.DiscardHandler))).Close())
	}
}

// While there is room for the next image, the older one remains as a fallback.
func TestOlderImageIsKeptWhileTheDiskHasRoom(t *testing.T) {
	faults := faultfs.New(newFormattedFS(t, "/a"))
	j := mustOpen(t, optionsWithSpaceReclaimer(faults, slog.New(slog.DiscardHandler)))
	proposeNumberedRecords(t, j, 1, 1)
	mustCheckpoint(t, &j.store)
	j.purgeImagesIfDiskFull()
	images, _ := listImagesAndSegments(t, faults, "/a")
	require.Len(t, images, 2)
	require.NoError(t, j.Close())
}

// A running journal frees space in every directory in service, also in one that had failed.
func TestSpaceIsReclaimedInRestoredDir(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := newFormattedFS(t, "/a", "/b")
		faults := faultfs.New(disk)
		opt := optionsWithSpaceReclaimer(faults, slog.New(slog.DiscardHandler))
		opt.Dirs = []string{"/a", "/b"}
		j := mustOpen(t, opt)
		faults.SetHook(newIOErrorHook(matchWritesUnderDir("/a")))
		proposeNumberedRecords(t, j, 1, 1)
		faults.SetHook(nil)
		mustCheckpoint(t, &j.store)
		require.NoError(t, fillDisk(disk, "/a", 0))
		<-time.After(time.Second)
		require.NotEqual(t, expendableFiles, remainingExpendableFiles(disk))
		disk.SetCapacity(0)
		require.NoError(t, j.Close())
	})
}
