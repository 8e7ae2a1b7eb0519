package array

import (
	"errors"
	"io"
	"path"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/vfs"
)

// copyDirTree copies the directory from to the new directory to, like cp -a.
func copyDirTree(t *testing.T, disk vfs.FS, from, to string) {
	require.NoError(t, disk.MkdirAll(to))
	entries, err := disk.ReadDir(from)
	require.NoError(t, err)
	for _, e := range entries {
		source, target := path.Join(from, e.Name), path.Join(to, e.Name)
		if e.Dir {
			copyDirTree(t, disk, source, target)
		} else {
			mustWriteFile(t, disk, target, mustReadFile(t, disk, source))
		}
	}
}

func TestDiskCopiedWhileTheArrayRanIsRebuilt(t *testing.T) {
	for _, stop := range []string{"kill", "clean stop"} {
		t.Run(stop, func(t *testing.T) {
			disk := vfs.NewMem()
			a := mustOpen(t, configWithSmallUnits(disk))
			mustWriteFile(t, a, "/a", oldContents)
			copyDirTree(t, disk, "/m1", "/copy")
			mustWriteFile(t, a, "/b", newContents)
			mustWriteFile(t, a, "/c", newContents)
			if stop == "clean stop" { // the worst case: the copy gets the log last, so it lacks only units
				require.NoError(t, disk.Rename("/copy/meta", "/older"))
				copyDirTree(t, disk, "/m1/meta", "/copy/meta")
				require.NoError(t, a.Close())
			}

			disk.SyncAll()
			disk = disk.CrashClone(vfs.Choice{})
			require.NoError(t, errors.Join(disk.Rename("/m1", "/original"), disk.Rename("/copy", "/m1")))
			a = mustOpen(t, configWithSmallUnits(disk))
			require.NoError(t, errors.Join(a.WaitRebuild(t.Context()), a.Close(), simulateDiskLoss(disk, "/m2")))
			require.Equal(t, newContents, mustReadFile(t, mustOpen(t, configWithSmallUnits(disk)), "/b"))
		})
	}
}

func TestShortLogDoesNotCostASecondDisk(t *testing.T) {
	truncateLog := func(disk vfs.FS, dir string) error {
		log, _, err := findNewestMetadataLog(disk, dir, mustReadArrayID(t, disk, dir))
		require.NoError(t, err)
		f := mustOpenWrite(t, disk, log.path)
		checkpoint, err := log.readBatch(newLogReader(f, 0, log.size), io.Discard)
		return errors.Join(err, f.Truncate(checkpoint.size), f.Close())
	}

	for _, damageOtherDisk := range []func(vfs.FS, string) error{truncateLog, simulateDiskLoss} {
		disk := newFSWithArrayAndOneFile(t, 3)
		require.NoError(t, errors.Join(truncateLog(disk, "/m0"), damageOtherDisk(disk, "/m1")))
		a := mustOpen(t, configWithSmallUnits(disk))
		require.Equal(t, Active.String(), a.Status().Members[0].State)
		require.Equal(t, oldContents, mustReadFile(t, a, "/a"))
	}
}

func TestCorruptBatchDoesNotMakeADiskOutdated(t *testing.T) {
	disk := vfs.NewMem()
	a := mustOpen(t, configWithSmallUnits(disk))
	firstFlush := a.memberDisks()[0].logEnd
	mustWriteFile(t, a, "/a", oldContents)
	require.NoError(t, a.Close())
	corruptByte(t, disk, metadataLogPath("/m0", 1), firstFlush)

	cfg, events := withEventRecorder(configWithSmallUnits(disk))
	mustOpen(t, cfg)
	require.NotContains(t, events.kinds(), MemberFailed)
}

func mustReadArrayID(t *testing.T, disk vfs.FS, dir string) uuid {
	s, _, err := readSuperblock(disk, dir)
	require.NoError(t, err)
	return s.array
}
