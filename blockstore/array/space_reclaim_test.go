package array

import (
	"errors"
	"fmt"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/test/faultfs"
	"redoubt/vfs"
)

func TestLogAndReserveShrinkWithTheTree(t *testing.T) {
	disk := vfs.NewMem()
	a := mustOpen(t, configWithSmallUnits(disk))
	a.checkpointAfter = 10_000
	for i := range 500 {
		a.needCheckpoint = i == 499
		mustWriteFile(t, a, fmt.Sprintf("/%01000d", i), nil)
	}
	for i := range 500 {
		require.NoError(t, errors.Join(a.Remove(fmt.Sprintf("/%01000d", i)), a.SyncDir("/")))
	}
	require.Less(t, countUsedBytes(t, disk), int64(3*15_000))
}

func TestSubdirectoryIsRemovedWithItsLastFile(t *testing.T) {
	disk := newFSWithArrayAndOneFile(t, 3)
	a := mustOpen(t, configWithSmallUnits(disk))
	unlinked, err := a.Create("/b")
	require.NoError(t, err)
	a.tree.nextID = filesPerSubdir
	mustWriteFile(t, a, "/c", oldContents)
	require.NoError(t, errors.Join(a.Remove("/a"), a.Remove("/b"), a.Remove("/c"), a.SyncDir("/")))
	require.Equal(t, "0 1", listNames(t, disk, "/m0/o"), "an open file may still be written")
	require.NoError(t, errors.Join(unlinked.Close(), a.SyncDir("/")))
	require.Equal(t, "1", listNames(t, disk, "/m0/o"))
	require.Len(t, a.memberDisks()[0].knownDirs, 1)
	require.Len(t, a.subdirFiles, 1)
}

func TestTruncationFreesStripeUnitsOnceItIsDurable(t *testing.T) {
	disk := newFSWithArrayAndOneFile(t, 3)
	a := mustOpen(t, configWithSmallUnits(disk))
	f := mustOpenWrite(t, a, "/a")
	mustWriteAt(t, f, oldContents[5000:], 5000)
	require.NoError(t, errors.Join(f.Sync(), f.Truncate(1100), f.Close()))
	disk.SyncAll()
	requireDurableFile(t, disk, "/a", oldContents)

	f = mustOpenWrite(t, a, "/a")
	require.NoError(t, errors.Join(vfs.Barrier(f), f.Close()))
	disk.SyncAll()
	requireDurableFile(t, disk, "/a", oldContents[:1100])
	require.Len(t, mustReadFile(t, disk, "/m0/o/0/1"), 2*unitStride)
	require.Empty(t, mustReadFile(t, disk, "/m0/o/0/1.s"))
}

func TestRemovalOfStripeUnitsIsRetriedAfterShortage(t *testing.T) {
	for _, shortage := range []error{syscall.ENOSPC, syscall.EMFILE} {
		mem := newFSWithArrayAndOneFile(t, 3)
		disk := faultfs.New(mem)
		a := mustOpen(t, configWithSmallUnits(disk))
		mustWriteFile(t, a, "/b", oldContents)
		mustWriteFile(t, a, "/c", oldContents)
		disk.SetHook(faultfs.FailOn(shortage, func(op faultfs.Op) bool {
			return op.Kind == faultfs.Remove && op.Name == "/m0/o/0/1"
		}))
		require.NoError(t, errors.Join(a.Remove("/a"), a.Remove("/b"), a.SyncDir("/")))
		require.Equal(t, "1 3", listNames(t, mem, "/m0/o/0"), "one failure must not keep the others")

		disk.SetHook(nil)
		_, err := a.Usage("/")
		require.NoError(t, err)
		require.Equal(t, "3", listNames(t, mem, "/m0/o/0"))
		require.Empty(t, a.pendingDeletions)
		require.Equal(t, 1, a.subdirFiles[0])
		require.False(t, a.Status().Degraded)
		requireDurableFile(t, mem, "/c", oldContents)
	}
}
