package journal

import (
	"io"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/test/faultfs"
	"redoubt/internal/test/powercut"
	"redoubt/vfs"
)

func createEmptyFile(t testing.TB, fs vfs.FS, name string) {
	t.Helper()
	require.NoError(t, fs.Publish(name, func(io.Writer) error { return nil }))
}

// A forced format reports every failed write. Whether it fails or not, a power failure afterwards
// leaves a namespace that has been used intact, in place or under its discarded name.
func TestForcedFormatIsDurableAndDeletesNoUsedNamespace(t *testing.T) {
	for _, used := range []bool{false, true} {
		for step := 0; ; step++ {
			disk := vfs.NewMem()
			if used {
				require.NoError(t, FormatAtTxID(disk, []string{"/a"}, nil, cluster, nil, 7))
				require.NoError(t, openAndCloseJournal(disk, "/a"))
			} else {
				require.NoError(t, FormatRaftPeer(disk, []string{"/a"}, nil, cluster, "term=1\n", false))
			}
			disk.SyncAll()
			before := readAllFiles(t, disk, "/a")
			faults := faultfs.New(disk)
			faults.SetHook(faultfs.FailAt(step, false))
			err := FormatRaftPeer(faults, []string{"/a"}, nil, cluster, "term=4\n", true)
			after, trace := disk.CrashClone(vfs.Choice{}), faults.Trace()
			if step < len(trace) && trace[step].IsMutation() {
				require.ErrorIs(t, err, syscall.EIO, "%v", trace[step])
			}
			discarded := ListDiscarded(after, []string{"/a", "/missing"})
			if step >= len(trace) {
				require.NoError(t, err)
				require.Equal(t, used, len(discarded) == 1)
				require.Equal(t, []string{versionFile, "fsimage_0000000000000000000", hardStateFile, watermarkFile}, listFiles(t, after, "/a"))
				requireHardState(t, "term=4\n", after, "/a")
			}
			if used && len(discarded) > 0 {
				_, _ = MoveAside(after, "/a", currentDir, "new") // the format may not have created it yet
				require.NoError(t, after.Rename(discarded[0], "/a/current"))
			}
			if used {
				require.Equal(t, before, readAllFiles(t, after, "/a"), "step %d", step)
			}
			if step >= len(trace) {
				break
			}
		}
	}
}

// A format that was interrupted in one directory may be repeated without force only if the other
// directories hold nothing but what it wrote.
func TestInterruptedFormatIsNoLicenseToOverwrite(t *testing.T) {
	images, edits := []string{"/a", "/images", "/both"}, []string{"/both", "/edits"}
	format := func(fs vfs.FS) error { return FormatRaftPeer(fs, images, edits, cluster, "term=1\n", false) }
	for name, c := range map[string]struct {
		use   func(fs vfs.FS)
		fresh bool
	}{
		"untouched":      {func(vfs.FS) {}, true},
		"temporary file": {func(fs vfs.FS) { createEmptyFile(t, fs, "/both/current/.watermark1") }, true},
		"another image":  {func(fs vfs.FS) { createEmptyFile(t, fs, "/images/current/fsimage_0000000000000000009") }, false},
		"a segment":      {func(fs vfs.FS) { createEmptyFile(t, fs, "/edits"+firstSegment) }, false},
		"no VERSION":     {func(fs vfs.FS) { require.NoError(t, fs.Rename("/both/current/VERSION", "/both/current/x")) }, false},
		"started once": {func(fs vfs.FS) {
			require.NoError(t, createLogWatermarkFile(fs, "/edits/current", cluster, &watermark{starts: []epochStart{{epoch: 1}}}))
		}, false},
	} {
		fs := vfs.NewMem()
		requireNeedsFormat := func(want bool) {
			needed, err := NeedsFormat(fs, images, edits)
			require.NoError(t, err)
			require.Equal(t, want, needed, name)
		}
		requireNeedsFormat(true)
		require.NoError(t, format(fs))
		require.Equal(t, dfs.AlreadyExists, dfs.ErrorKind(format(fs)), "a finished format is protected")
		removeDirRecursively(t, fs, "/edits/current")
		requireNeedsFormat(false)

		fs = vfs.NewMem()
		require.NoError(t, format(fs))
		createEmptyFile(t, fs, "/a/current/"+formattingFile)
		requireNeedsFormat(true)
		c.use(fs)
		require.Equal(t, c.fresh, format(fs) == nil, name)
	}
}

func TestUnreadableDirIsNotTakenForUnformatted(t *testing.T) {
	for _, kind := range []faultfs.Kind{faultfs.Stat, faultfs.ReadDir} {
		faults := faultfs.New(newFormattedFS(t, "/a"))
		faults.SetHook(newIOErrorHook(func(op faultfs.Op) bool { return op.Kind == kind }))
		_, err := NeedsFormat(faults, []string{"/a"}, nil)
		require.ErrorIs(t, err, syscall.EIO)
		require.ErrorIs(t, Format(faults, []string{"/a"}, cluster, false), syscall.EIO)
	}
}

func TestFormatRejectsInvalidArguments(t *testing.T) {
	fs := vfs.NewMem()
	require.ErrorContains(t, FormatAtTxID(fs, []string{"/a"}, []string{"/e", "/e"}, cluster, nil, 0), "listed twice")
	require.Error(t, Format(fs, []string{"/a"}, dfs.ClusterInfo{ClusterID: "CID", PoolID: "BP\nclusterID=other"}, false))
	require.Zero(t, fs.Steps())
}

// Whenever the power fails while an unused directory is formatted again, the directory belongs
// wholly to the old or the new cluster, or says that the format was interrupted.
func TestCrashedReformatNeverMixesTwoClusters(t *testing.T) {
	dirs, earlier := []string{"/a"}, dfs.ClusterInfo{ClusterID: "CID-earlier"}
	powercut.ForEachCrashPoint(t, func() powercut.Scenario {
		return powercut.Scenario{
			Setup: func(fs vfs.FS) error { return FormatAtTxID(fs, dirs, nil, earlier, nil, 7) },
			Run:   func(fs vfs.FS) error { return Format(fs, dirs, cluster, true) },
			Check: func(fs vfs.FS) error {
				if err := openAndCloseJournal(fs, dirs...); err != nil && !strings.Contains(err.Error(), "was interrupted") {
					return err
				}
				return nil
			},
		}
	})
}

func TestMoveAsideIsDurable(t *testing.T) {
	disk := newFormattedFS(t, "/a")
	require.NoError(t, disk.MkdirAll("/a/discarded.1"))
	moved, err := MoveAside(disk, "/a", currentDir, DiscardedName)
	require.NoError(t, err)
	require.Equal(t, "/a/discarded.2", moved)
	require.Equal(t, []string{"/a/discarded.1", moved}, ListDiscarded(disk.CrashClone(vfs.Choice{}), []string{"/a"}))
}
