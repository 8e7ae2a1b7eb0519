package array

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/internal/test/faultfs"
	"redoubt/vfs"
)

// requireDurableFile checks that a file in a three-disk array still has the wanted contents after a
// power failure, whichever single disk is lost.
func requireDurableFile(t *testing.T, m *vfs.Mem, name string, want []byte) {
	t.Helper()
	for _, lost := range []string{"/m0", "/m1", "/m2"} {
		crashed := m.CrashClone(vfs.Choice{})
		require.NoError(t, simulateDiskLoss(crashed, lost))
		a := mustOpen(t, configWithDisksOnOneFS(crashed, 3))
		require.Equal(t, want, mustReadFile(t, a, name), "without %s", lost)
		require.NoError(t, a.Close())
	}
}

// If one disk is full, the write of a batch of metadata log records is retried. The other disks
// must not get the batch twice, because log replay would stop at the duplicate.
func TestRetriedLogBatchIsNotDuplicated(t *testing.T) {
	m := newFSWithArrayAndOneFile(t, 3)
	x := faultfs.New(m)
	a := mustOpen(t, configWithDisksOnOneFS(x, 3))
	var failed atomic.Bool
	x.SetHook(faultfs.FailOn(syscall.ENOSPC, func(op faultfs.Op) bool {
		isLogWrite := op.Kind == faultfs.Write && strings.HasPrefix(op.Name, "/m0/meta/log.")
		return isLogWrite && !failed.Swap(true)
	}))
	require.NoError(t, a.MkdirAll("/d"))
	require.True(t, failed.Load())
	mustWriteFile(t, a, "/b", randomBytes(2, 3000))
	requireDurableFile(t, m, "/b", randomBytes(2, 3000))
}

func TestArrayOpensOnFullDisks(t *testing.T) {
	m := vfs.NewMem()
	a := mustOpen(t, configWithDisksOnOneFS(m, 3))
	mustWriteFile(t, a, "/a", randomBytes(1, 10_000))
	require.NoError(t, a.Close())
	fillDisk(t, m)
	for range 3 {
		a = mustOpen(t, configWithDisksOnOneFS(m, 3))
		require.False(t, a.Status().Degraded)
		require.Equal(t, randomBytes(1, 10_000), mustReadFile(t, a, "/a"))
		require.NoError(t, a.Close())
	}
}

// createLargeTree creates directories whose checkpoint is larger than ballastSize.
func createLargeTree(t *testing.T, a *Array) {
	for i := range 8000 {
		require.NoError(t, a.MkdirAll(fmt.Sprintf("/%0200d", i)))
		if i%100 == 99 {
			require.NoError(t, a.SyncDir("/"))
		}
	}
}

func fillDisk(t *testing.T, m *vfs.Mem) {
	u, err := m.Usage("/")
	require.NoError(t, err)
	m.SetCapacity(u.Capacity - u.Free)
}

func TestReservedSpaceHoldsACheckpointOfALargeTree(t *testing.T) {
	m := vfs.NewMem()
	cfg := configWithOneFSPerDisk(m, vfs.NewMem(), vfs.NewMem())
	a := mustOpen(t, cfg)
	mustWriteFile(t, a, "/a", oldContents)
	createLargeTree(t, a)
	fillDisk(t, m)
	a.needCheckpoint = true
	require.NoError(t, errors.Join(a.Remove("/a"), a.SyncDir("/")))
	require.Greater(t, a.checkpointSize, int64(ballastSize))
	for range 3 {
		a.ReleaseReservedSpace()
		require.NoError(t, a.Close())
		fillDisk(t, m)
		a = mustOpen(t, cfg)
		require.False(t, a.Status().Degraded)
	}
}

func TestFailedCheckpointLeavesNoIncompleteLog(t *testing.T) {
	m := vfs.NewMem()
	require.NoError(t, mustOpen(t, configWithDisksOnOneFS(m, 3)).Close())
	faults := faultfs.New(m)
	injectDiskFullErrors(faults, "/m0/"+metaDir)
	_, err := Open(configWithDisksOnOneFS(faults, 3))
	require.ErrorIs(t, err, syscall.ENOSPC)
	entries, err := m.ReadDir("/m0/" + metaDir)
	require.NoError(t, err)
	require.Len(t, entries, 1, "only the old log remains")
}

// injectDiskFullErrors makes all writes below dir fail with ENOSPC.
func injectDiskFullErrors(x *faultfs.FS, dir string) {
	x.SetHook(faultfs.FailOn(syscall.ENOSPC, func(op faultfs.Op) bool {
		return op.Kind == faultfs.Write && faultfs.MatchOpsUnderDir(dir)(op)
	}))
}

func TestFileIsWritableAgainAfterFullDisk(t *testing.T) {
	for _, full := range []string{"/m0/o", "/m0/meta"} {
		m := newFSWithArrayAndOneFile(t, 3)
		x := faultfs.New(m)
		a := mustOpen(t, configWithDisksOnOneFS(x, 3))
		want := append(randomBytes(1, 10_000), randomBytes(2, 4000)...)
		f, err := a.OpenWrite("/a")
		require.NoError(t, err)
		_, err = f.WriteAt(want[10_000:12_000], 10_000)
		require.NoError(t, err)
		injectDiskFullErrors(x, full)
		require.ErrorIs(t, f.Sync(), syscall.ENOSPC)
		_, err = f.WriteAt(want[12_000:], 12_000)
		require.ErrorIs(t, err, syscall.ENOSPC)

		x.SetHook(nil)
		_, err = f.WriteAt(want[12_000:], 12_000)
		require.NoError(t, err)
		require.NoError(t, f.Sync())
		require.NoError(t, f.Close())
		requireDurableFile(t, m, "/a", want)
	}
}

// After a failed sync, a file may revert to its old contents in a crash, or get its new contents
// from a later sync. A disk rebuild must therefore reconstruct both versions.
func TestRebuildCoversBothVersionsOfUnsyncedFile(t *testing.T) {
	m := newFSWithArrayAndOneFile(t, 3)
	require.NoError(t, simulateDiskLoss(m, "/m1"))
	require.NoError(t, m.Rename("/away", "/old"))
	x := faultfs.New(m)
	a := mustOpen(t, configWithDisksOnOneFS(x, 3))
	want := randomBytes(2, 20_000)
	f, err := a.OpenWrite("/a")
	require.NoError(t, err)
	_, err = f.WriteAt(want, 0)
	require.NoError(t, err)
	require.NoError(t, f.Truncate(int64(len(want)))) // Truncate waits for background writes
	injectDiskFullErrors(x, "/m0/o")
	require.ErrorIs(t, f.Sync(), syscall.ENOSPC)
	require.NoError(t, a.Replace("/m1", "/m1"))
	require.NoError(t, a.WaitRebuild(t.Context()))
	requireDurableFile(t, m, "/a", randomBytes(1, 10_000))

	x.SetHook(nil)
	require.NoError(t, f.Sync())
	require.NoError(t, f.Close())
	requireDurableFile(t, m, "/a", want)
}

func TestRebuildContinuesAfterFullDisk(t *testing.T) {
	for _, full := range []string{"/m1/o", "/m0"} {
		synctest.Test(t, func(t *testing.T) {
			m := newFSWithArrayAndOneFile(t, 3)
			require.NoError(t, m.Rename("/m1", "/old"))
			x := faultfs.New(m)
			a := mustOpen(t, configWithDisksOnOneFS(x, 3))
			injectDiskFullErrors(x, full)
			require.NoError(t, a.Replace("/m1", "/m1"))
			time.Sleep(time.Minute)
			require.True(t, a.Status().Degraded)

			x.SetHook(nil)
			require.NoError(t, a.WaitRebuild(t.Context()))
			require.False(t, a.Status().Degraded)
			requireDurableFile(t, m, "/a", randomBytes(1, 10_000))
		})
	}
}

func TestVerifySucceedsAfterFullDisk(t *testing.T) {
	x := faultfs.New(newFSWithArrayAndOneFile(t, 3))
	a := mustOpen(t, configWithDisksOnOneFS(x, 3))
	f, err := a.OpenWrite("/a")
	require.NoError(t, err)
	_, err = f.WriteAt(randomBytes(2, 2000), 10_000)
	require.NoError(t, err)
	injectDiskFullErrors(x, "/m0")
	require.ErrorIs(t, f.Close(), syscall.ENOSPC)

	x.SetHook(nil)
	report, err := a.Verify(t.Context())
	require.NoError(t, err)
	require.Empty(t, report.Corrupt)
}

func TestFailedSyncIsNotRetriedOnceSpaceIsFree(t *testing.T) {
	faults := faultfs.New(newFSWithArrayAndOneFile(t, 3))
	f, err := mustOpen(t, configWithDisksOnOneFS(faults, 3)).OpenWrite("/a")
	require.NoError(t, err)
	_, err = f.WriteAt(randomBytes(2, 10_000), 0)
	require.NoError(t, err)
	isSync := func(op faultfs.Op) bool { return op.Kind == faultfs.Sync }
	faults.SetHook(faultfs.FailOn(syscall.ENOSPC, isSync))
	require.Error(t, f.Sync())
	faults.SetHook(nil)
	require.Error(t, f.Sync())
}

func TestPartialRepairOnAFullDiskIsSynced(t *testing.T) {
	disk := faultfs.New(vfs.NewMem())
	cfg := configWithDisksOnOneFS(disk, 3)
	cfg.Unit = 512
	a := mustOpen(t, cfg)
	mustWriteFile(t, a, "/f", randomBytes(1, 1024))
	var synced atomic.Bool
	disk.SetHook(func(op faultfs.Op) faultfs.Fault {
		switch {
		case !strings.HasPrefix(op.Name, "/m0/o/"):
		case op.Kind == faultfs.Read:
			return faultfs.Fault{Flip: 100}
		case op.Kind == faultfs.Write:
			return faultfs.Fault{Err: syscall.ENOSPC, ShortWrite: 200}
		case op.Kind == faultfs.Sync:
			synced.Store(true)
		}
		return faultfs.Fault{}
	})
	require.ErrorIs(t, a.VerifyFile(t.Context(), "/f", nil), syscall.ENOSPC)
	require.True(t, synced.Load())
}

func TestWritesAreDurableAfterFailedReplacement(t *testing.T) {
	for _, prefix := range []string{"/new/meta/", "/new/." + superblockFile} {
		m := newFSWithArrayAndOneFile(t, 3)
		x := faultfs.New(m)
		a := mustOpen(t, configWithDisksOnOneFS(x, 3))
		x.SetHook(faultfs.FailOn(syscall.ENOSPC, func(op faultfs.Op) bool { return strings.HasPrefix(op.Name, prefix) }))
		require.ErrorIs(t, a.ReplaceWithMember("/m0", Member{Dir: "/new"}), syscall.ENOSPC)
		mustWriteFile(t, a, "/b", randomBytes(2, 3000))
		requireDurableFile(t, m, "/b", randomBytes(2, 3000))
	}
}

func TestWritesAreDurableAfterFailedRepairOfTheLog(t *testing.T) {
	disk := vfs.NewMem()
	faults := faultfs.New(disk)
	a := mustOpen(t, configWithSmallUnits(faults))
	corruptByte(t, disk, metadataLogPath("/m1", 1), 0)
	injectDiskFullErrors(faults, "/m0")
	_, err := a.Verify(t.Context())
	require.ErrorIs(t, err, syscall.ENOSPC)
	faults.SetHook(nil)
	mustWriteFile(t, a, "/a", oldContents)
	requireDurableFile(t, disk, "/a", oldContents)
	require.Equal(t, "ballast log.3", listNames(t, disk, "/m0/meta"), "the full disk has caught up")
}

func TestSmallFileIsWrittenAgainAfterFullDisk(t *testing.T) {
	disk := vfs.NewMem()
	faults := faultfs.New(disk)
	f, err := mustOpen(t, configWithSmallUnits(faults)).Create("/a")
	require.NoError(t, err)
	mustWriteAt(t, f, oldContents[:100], 0)
	injectDiskFullErrors(faults, "/m1")
	require.ErrorIs(t, f.Sync(), syscall.ENOSPC)
	faults.SetHook(nil)
	require.NoError(t, f.Sync())
	requireDurableFile(t, disk, "/a", oldContents[:100])
}

// Until the commit is durable, a crash restores stripes that the rebuild no longer knows of.
func TestRebuildWaitsForACommitThatDoesNotFit(t *testing.T) {
	runStallTest(t, nil, func(t *testing.T, f stallFixture) {
		file := mustOpenWrite(t, f, "/old")
		mustWriteAt(t, file, newContents, 0)
		injectDiskFullErrors(f.faults, "/m0/meta")
		require.ErrorIs(t, file.Sync(), syscall.ENOSPC)
		require.NoError(t, f.Replace("/m1", "/new"))
		synctest.Wait()
		require.Contains(t, f.Status().Rebuild.Err, syscall.ENOSPC.Error())
		f.faults.SetHook(nil)
		f.requireRedundant(t, map[string][]byte{"/old": newContents})
	})
}

func TestBackgroundWriteErrorReachesTheWriter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := newFSWithArrayAndOneFile(t, 3)
		faults := faultfs.New(disk)
		f := mustOpenWrite(t, mustOpen(t, configWithSmallUnits(faults)), "/a")
		injectDiskFullErrors(faults, "/m0/o")
		mustWriteAt(t, f, newContents[:8192], 0)
		synctest.Wait()
		_, err := f.WriteAt(newContents[8192:], 8192)
		require.ErrorIs(t, err, syscall.ENOSPC)
		require.ErrorIs(t, f.Truncate(8192), syscall.ENOSPC)

		faults.SetHook(nil)
		require.NoError(t, errors.Join(f.Truncate(8192), f.Sync()))
		injectDiskFullErrors(faults, "/m0/o")
		require.ErrorIs(t, f.Truncate(1<<30), syscall.ENOSPC, "the zeros must not pile up in memory")
		requireDurableFile(t, disk, "/a", newContents[:8192])
	})
}

func TestReservedSpaceIsReleasedAndRestored(t *testing.T) {
	for _, needCheckpoint := range []bool{false, true} {
		disk := vfs.NewMem()
		a := mustOpen(t, configWithSmallUnits(disk))
		for _, name := range []string{"/a", "/b"} {
			mustWriteFile(t, a, name, oldContents)
			fillDisk(t, disk)
			a.needCheckpoint = needCheckpoint
			require.NoError(t, errors.Join(a.Remove(name), a.SyncDir("/")))
			require.Len(t, mustReadFile(t, disk, "/m0/"+reservedSpaceFile), int(a.cfg.reservedSpace))
			disk.SetCapacity(0)
		}
	}
}

func TestMetadataLogKeepsHalfOfTheReservedSpace(t *testing.T) {
	disk := vfs.NewMem()
	a := mustOpen(t, configWithSmallUnits(disk))
	mustWriteFile(t, a, "/a", oldContents)
	for range 3 {
		a.ReleaseReservedSpace()
		require.Len(t, mustReadFile(t, disk, "/m0/"+reservedSpaceFile), int(a.cfg.reservedSpace/2))
	}
	require.NoError(t, errors.Join(a.Remove("/a"), a.SyncDir("/")))
	require.Len(t, mustReadFile(t, disk, "/m0/"+reservedSpaceFile), int(a.cfg.reservedSpace))
}

func TestStatusShowsTheSpaceOfTheSmallestDisk(t *testing.T) {
	small := vfs.NewMem()
	small.SetCapacity(64 * 100 * unitStride)
	c := configWithOneFSPerDisk(vfs.NewMem(), small, vfs.NewMem())
	c.Unit = 512
	a := mustOpen(t, c)
	require.NoError(t, a.MkdirAll("/d")) // the first batch pads the log
	before := a.Status()
	require.EqualValues(t, 63*100*1024, before.Capacity, "one part in 64 is reserved")
	mustWriteFile(t, a, "/a", make([]byte, 10*1024))
	require.InDelta(t, before.Free-10*1024, a.Status().Free, 1024)
	require.Equal(t, 1, a.Status().Files)
}

// fullFixture is an array with the file /a on three disks, and a fourth disk for replacements.
type fullFixture struct {
	*Array
	disks [4]*vfs.Mem
}

func newFullFixture(t *testing.T) *fullFixture {
	f := &fullFixture{disks: [4]*vfs.Mem{vfs.NewMem(), vfs.NewMem(), vfs.NewMem(), vfs.NewMem()}}
	c := configWithOneFSPerDisk(f.disks[0], f.disks[1], f.disks[2])
	c.Unit, c.reservedSpace = 512, 4000
	f.Array = mustOpen(t, c)
	mustWriteFile(t, f, "/a", make([]byte, 200_000))
	return f
}

// fill takes all free space of the disks in use, as another program might.
func (f *fullFixture) fill(t *testing.T) {
	for _, m := range f.memberDisks() {
		if m.isWritable() {
			fillDisk(t, m.baseFS.(*vfs.Mem))
		}
	}
}

func countUsedBytes(t *testing.T, disk vfs.FS) int64 {
	u, err := disk.Usage("/")
	require.NoError(t, err)
	return u.Capacity - u.Free
}

func TestDeletingFreesAFullArrayInEveryState(t *testing.T) {
	for name, prepare := range map[string]func(*testing.T, *fullFixture){
		"healthy": func(*testing.T, *fullFixture) {},
		"degraded": func(t *testing.T, f *fullFixture) {
			require.NoError(t, f.markDiskFailed(f.memberDisks()[1], syscall.EIO))
		},
		"restarted without a disk": func(t *testing.T, f *fullFixture) {
			require.NoError(t, errors.Join(f.Close(), simulateDiskLoss(f.disks[1], "/m1")))
			f.Array = mustOpen(t, f.cfg)
		},
		"rebuilding": func(t *testing.T, f *fullFixture) {
			f.cfg.RebuildRate = 1000
			require.NoError(t, f.ReplaceWithMember("/m1", Member{Dir: "/new", FS: f.disks[3]}))
			synctest.Wait()
			require.True(t, f.Status().Degraded)
		},
		"rebuilt": func(t *testing.T, f *fullFixture) {
			require.NoError(t, f.ReplaceWithMember("/m1", Member{Dir: "/new", FS: f.disks[3]}))
			time.Sleep(time.Minute)
			require.False(t, f.Status().Degraded)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFullFixture(t)
				f.fill(t)
				prepare(t, f)
				f.fill(t)
				for range 200 { // failed writes log more than the reserve holds, and free nothing
					require.NoError(t, errors.Join(f.MkdirAll("/d"), f.Remove("/d")))
				}
				f.fill(t)
				before := countUsedBytes(t, f.disks[0])
				require.NoError(t, errors.Join(f.Remove("/a"), f.SyncDir("/")))
				time.Sleep(time.Hour) // a rebuild keeps its current file
				require.NoError(t, f.SyncDir("/"))
				require.Less(t, countUsedBytes(t, f.disks[0]), before-100_000)
				mustWriteFile(t, f, "/b", oldContents)
			})
		})
	}
}

func TestFailedCheckpointsLeaveOneLogOnTheOtherDisks(t *testing.T) {
	faults := faultfs.New(vfs.NewMem())
	a := mustOpen(t, configWithSmallUnits(faults))
	injectDiskFullErrors(faults, "/m0")
	for i := range 5 {
		require.ErrorIs(t, a.MkdirAll(fmt.Sprint("/", i)), syscall.ENOSPC)
	}
	require.Equal(t, 1, strings.Count(listNames(t, faults, "/m1/meta"), logPrefix))
}

func TestFullArrayOpensAfterAnInterruptedCheckpoint(t *testing.T) {
	f := newFullFixture(t)
	require.NoError(t, f.Close())
	require.NoError(t, f.disks[0].Rename("/m0/"+reservedSpaceFile, metadataLogPath("/m0", 2)))
	f.fill(t)
	a := mustOpen(t, f.cfg)
	require.False(t, a.Status().Degraded)
	require.Len(t, mustReadFile(t, a, "/a"), 200_000)
}

// A small file has units on only two disks.
func TestDiskOfTheSameSizeCanReplaceAFullOne(t *testing.T) {
	old, replacement := vfs.NewMem(), vfs.NewMem()
	a := mustOpen(t, configWithOneFSPerDisk(old, vfs.NewMem(), vfs.NewMem(), vfs.NewMem()))
	for i := range 60 {
		mustWriteFile(t, a, fmt.Sprint("/", i), make([]byte, 60_000))
	}
	replacement.SetCapacity(countUsedBytes(t, old))
	require.NoError(t, a.ReplaceWithMember("/m0", Member{Dir: "/new", FS: replacement}))
	require.NoError(t, a.WaitRebuild(t.Context()))
}
