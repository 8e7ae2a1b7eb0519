package array

import (
	"errors"
	"fmt"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/test/faultfs"
	"redoubt/internal/test/long"
	"redoubt/vfs"
)

// The first stripe of the first file has its data on /m2 and /m0, and its parity on /m1. A short one
// is only on /m2 and /m1.
const firstParityFile = "/m1/o/0/1"

// newArrayWithAbsentDisk returns an array that holds /a, and whose disk /m2 is now at /away.
func newArrayWithAbsentDisk(t *testing.T, disk vfs.FS, contents []byte) *Array {
	a := mustOpen(t, configWithSmallUnits(disk))
	mustWriteFile(t, a, "/a", contents)
	mustWriteFile(t, a, "/deleted", oldContents)
	require.NoError(t, simulateDiskLoss(disk, "/m2"))
	require.NoError(t, errors.Join(a.Remove("/deleted"), a.SyncDir("/")))
	return a
}

func TestReturnedDiskMakesUpForBadSector(t *testing.T) {
	for _, size := range []int{100, 3000} {
		for _, restart := range []bool{false, true} {
			t.Run(fmt.Sprintf("%d bytes, restart %v", size, restart), func(t *testing.T) {
				mem := vfs.NewMem()
				disk := newBadSectorFS(mem)
				a := newArrayWithAbsentDisk(t, disk, oldContents[:size])
				mustWriteFile(t, a, "/new", newContents)
				disk.spoilSector(firstParityFile, 0)

				require.NoError(t, errors.Join(disk.Rename("/away", "/m2"), disk.SyncDir("/")))
				if restart {
					require.NoError(t, a.Close())
					c := a.cfg
					c.Spares = []Member{{Dir: "/spare"}}
					a = mustOpen(t, c)
				} else {
					require.NoError(t, a.Replace("/m2", "/m2"))
				}
				require.NoError(t, a.WaitRebuild(t.Context()))

				disk.requireRepaired(t, a, 3)
				require.Equal(t, "1 3", listNames(t, disk, "/m2/o/0"))
				require.Equal(t, listNames(t, disk, "/m0/meta"), listNames(t, mem.CrashClone(vfs.Choice{}), "/m2/meta"))
				requireDurableFile(t, mem, "/a", oldContents[:size])
				requireDurableFile(t, mem, "/new", newContents)
			})
		}
	}
}

// The returned disk has the only copy of a unit, and the power fails at any step of its rejoin. The
// unit is served if it is current, and never if its location has been reused.
func TestReturnedDiskServesOnlyCurrentUnits(t *testing.T) {
	for _, c := range []struct{ size, rewritten int }{{100, 0}, {100, 100}, {3000, 0}, {3000, 3000}, {3000, 100}} {
		before := vfs.NewMem()
		a := newArrayWithAbsentDisk(t, before, oldContents[:c.size])
		if c.rewritten > 0 {
			f := mustOpenWrite(t, a, "/a")
			require.NoError(t, errors.Join(f.Truncate(0), f.Sync()))
			mustWriteAt(t, f, newContents[:c.rewritten], 0)
			require.NoError(t, errors.Join(f.Sync(), f.Close()))
		}
		require.NoError(t, errors.Join(a.Close(), before.Rename("/away", "/m2")))
		corruptByte(t, before, firstParityFile, 0)
		before.SyncAll()

		for step, isDone := 0, false; !isDone; step += long.CaseCount(3, 1) {
			disk := before.CrashClone(vfs.Choice{})
			disk.StopAfter(step)
			if a, err := Open(configWithSmallUnits(disk)); err == nil {
				_ = errors.Join(a.WaitRebuild(t.Context()), a.Close()) // they may fail for lack of power
			}
			isDone = !disk.Stopped()

			a := mustOpen(t, configWithSmallUnits(disk.CrashClone(vfs.Choice{})))
			require.NoError(t, a.WaitRebuild(t.Context()))
			require.False(t, a.Status().Degraded, "%v, step %d", c, step)
			got := make([]byte, 100)
			err := vfs.ReadFull(mustOpenWrite(t, a, "/a"), got, 0)
			if c.rewritten > 0 {
				require.ErrorIs(t, err, syscall.EIO, "%v, step %d", c, step)
			} else {
				require.Equal(t, oldContents[:100], got, "%v, step %d: %v", c, step, err)
			}
		}
	}
}

func TestReadUsesCurrentUnitBeforeItIsRebuilt(t *testing.T) {
	for _, size := range []int{100, 3000} {
		for _, isRewritten := range []bool{false, true} {
			disk := vfs.NewMem()
			a := newArrayWithAbsentDisk(t, disk, oldContents[:size])
			f := mustOpenWrite(t, a, "/a")
			if isRewritten {
				require.NoError(t, errors.Join(f.Truncate(0), f.Sync()))
				mustWriteAt(t, f, newContents[:size], 0)
			}
			require.NoError(t, errors.Join(f.Sync(), f.Close()))
			corruptByte(t, disk, firstParityFile, 0)
			a.stopBackgroundTasks()
			require.NoError(t, a.Replace("/m2", "/away"))

			got, err := vfs.ReadFile(a, "/a", 1<<20)
			if isRewritten {
				require.ErrorIs(t, err, syscall.EIO, size)
			} else {
				require.Equal(t, oldContents[:size], got, err)
			}
		}
	}
}

func TestFailedRepairDoesNotStopARejoin(t *testing.T) {
	disk := faultfs.New(vfs.NewMem())
	a := newArrayWithAbsentDisk(t, disk, oldContents)
	disk.SetHook(faultfs.FailOn(syscall.EIO, func(op faultfs.Op) bool { return op.Name == firstParityFile }))
	require.NoError(t, errors.Join(a.Replace("/m2", "/away"), a.WaitRebuild(t.Context())))
	require.False(t, a.Status().Lost)
	require.Equal(t, oldContents, mustReadFile(t, a, "/a"))
}

func TestCrashDuringRejoin(t *testing.T) {
	setup := func(p *crashOracle, a *Array, f vfs.FS) error {
		return runSteps(
			func() error { return writeInitialFiles(p, a, f) },
			func() error { return a.markDiskFailed(a.memberDisks()[1], syscall.EIO) },
			func() error { return runBarrierWorkload(p, a) },
			func() error { return p.removeFile("/small") },
			p.syncDir)
	}
	run := func(p *crashOracle, a *Array) error {
		return runSteps(
			func() error { return p.writeFile("/old", 300, randomBytes(20, 600)) },
			func() error { return p.syncFile("/old") },
			func() error { return a.WaitRebuild(t.Context()) })
	}
	crashScenario{n: 3, lose: []int{1}, secondLoss: []int{0, 2}, anyWriteDurable: true, setup: setup, run: run}.runCrashTest(t)
}

func TestRebuildSkipsNoFileThatACrashRestores(t *testing.T) {
	for _, trigger := range []string{"/new/meta/ballast", "/new/o/0/1"} { // before and after the files are listed
		disk := newFSWithArrayAndOneFile(t, 3)
		faults := faultfs.New(disk)
		a := mustOpen(t, configWithSmallUnits(faults))
		mustWriteFile(t, a, "/b", newContents)
		remove := sync.OnceValue(func() error { return a.Remove("/b") })
		faults.SetHook(func(op faultfs.Op) (fault faultfs.Fault) {
			if op.Name == trigger {
				fault.Err = remove()
			}
			return fault
		})
		require.NoError(t, errors.Join(a.Replace("/m1", "/new"), a.WaitRebuild(t.Context())))
		requireVerifyRepairs(t, mustOpen(t, configWithSmallUnits(disk.CrashClone(vfs.Choice{}))), 0)
	}
}

func TestReturnedDiskWithCorruptSuperblockRejoins(t *testing.T) {
	disk := newBadSectorFS(vfs.NewMem())
	a := newArrayWithAbsentDisk(t, disk, oldContents)
	require.NoError(t, errors.Join(a.Close(), disk.Rename("/away", "/m2")))
	disk.spoilSector("/m2/"+superblockFile, 0)
	a = mustOpen(t, a.cfg)
	require.NoError(t, a.WaitRebuild(t.Context()))
	disk.requireRepaired(t, a, 3)
}

// A disk was replaced by its copy, so no superblock says that it has left.
func TestOriginalOfACopiedDiskIsRebuiltWhenItReturns(t *testing.T) {
	disk := newFSWithArrayAndOneFile(t, 3)
	original := disk.CrashClone(vfs.Choice{})
	a := mustOpen(t, configWithSmallUnits(disk))
	mustWriteFile(t, a, "/b", newContents)
	require.NoError(t, a.Close())

	a = mustOpen(t, configWithOneFSPerDisk(disk, original, disk))
	require.NoError(t, a.WaitRebuild(t.Context()))
	require.False(t, a.Status().Degraded)
	requireVerifyRepairs(t, a, 0)
}

func TestMissingDiskGetsThePathThatIsLeftOver(t *testing.T) {
	disk := newFSWithArrayAndOneFile(t, 4)
	require.NoError(t, errors.Join(simulateDiskLoss(disk, "/m1"), disk.Rename("/m2", "/m1"), disk.Rename("/m3", "/m2")))
	a := mustOpen(t, configWithDisksOnOneFS(disk, 4))
	require.Equal(t, "/m3", a.Status().Members[1].Dir)
	require.NoError(t, errors.Join(a.Replace("/m3", "/m3"), a.WaitRebuild(t.Context())))
	require.False(t, a.Status().Degraded)
}

func TestProbeNoticesThatAnIdleDiskIsDead(t *testing.T) {
	faults := faultfs.New(vfs.NewMem())
	a := mustOpen(t, configWithSmallUnits(faults))
	require.True(t, a.ProbeDisk("/m1"))
	faults.SetHook(faultfs.FailOn(syscall.EROFS, faultfs.Op.IsMutation))
	require.False(t, a.ProbeDisk("/m1"))
	require.Equal(t, 2, a.CountActiveDisks())
}
