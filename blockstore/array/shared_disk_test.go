package array

import (
	"errors"
	"fmt"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/test/faultfs"
	"redoubt/vfs"
)

// syncSmallAppends appends to the files in turn and syncs each write, as hsync does.
// Before each operation it calls between. It returns the number of durable bytes in each file.
func syncSmallAppends(t *testing.T, files []vfs.File, data []byte, between func()) []int {
	const appendSize = 400
	const rewrittenSize = 1200 // makes history, so that checkpoints become due

	durable := make([]int, len(files))
	for end := appendSize; end <= len(data); end += appendSize {
		for i, file := range files {
			between()
			off := max(0, durable[i]-rewrittenSize)
			_, err := file.WriteAt(data[off:end], int64(off))
			between()

			if err := errors.Join(err, file.Sync()); err != nil {
				require.ErrorIs(t, err, syscall.ENOSPC)
			} else {
				durable[i] = end
			}
		}
	}
	return durable
}

// sharedDiskFixture is an array with the file /old, two empty files that are open, and a first disk
// that another program can fill.
type sharedDiskFixture struct {
	*Array
	disks  [3]*vfs.Mem
	faults *faultfs.FS // wraps the first disk
	files  []vfs.File
}

func newSharedDiskFixture(t *testing.T) *sharedDiskFixture {
	f := &sharedDiskFixture{disks: [3]*vfs.Mem{vfs.NewMem(), vfs.NewMem(), vfs.NewMem()}}
	f.faults = faultfs.New(f.disks[0])
	config := configWithOneFSPerDisk(f.faults, f.disks[1], f.disks[2])
	config.Unit, config.reservedSpace = 32<<10, 40<<10
	f.Array = mustOpenWithTails(t, config)
	f.checkpointAfter = 6000

	mustWriteFile(t, f, "/old", make([]byte, 200_000))
	for _, name := range []string{"/0", "/1"} {
		mustWriteFile(t, f, name, nil)
		f.files = append(f.files, mustOpenWrite(t, f, name))
	}
	return f
}

// requireStartAndDeletion checks that the array, with its first disk full, could start with the
// durable part of data in each file, and that a deletion frees space without a restart.
func (f *sharedDiskFixture) requireStartAndDeletion(t *testing.T, data []byte, durable []int) {
	fillDisk(t, f.disks[0])
	var copies [3]*vfs.Mem
	for i, disk := range f.disks {
		disk.SyncAll() // or the copy would have deleted files again
		copies[i] = disk.CrashClone(vfs.Choice{})
	}
	fillDisk(t, copies[0])

	restarted := mustOpen(t, configWithOneFSPerDisk(copies[0], copies[1], copies[2]))
	for i, size := range durable {
		require.Equal(t, data[:size], mustReadFile(t, restarted, fmt.Sprint("/", i))[:size])
	}

	before := countUsedBytes(t, f.disks[0])
	require.NoError(t, errors.Join(f.Remove("/old"), f.SyncDir("/")))
	require.Less(t, countUsedBytes(t, f.disks[0]), before-50_000)
}

// Another program fills one disk, at each point in turn of a workload of small synced writes. It
// goes on to take space that the array frees, and keeps its files when it ends.
func TestReserveSurvivesAnotherProgramFillingADisk(t *testing.T) {
	data := randomBytes(1, 8000)
	for name, c := range map[string]struct {
		countsDiskOps bool                  // a step is a disk operation, rather than a call
		takesSpaceAt  func(faultfs.Op) bool // when the program writes again, once the disk is full
	}{
		"between calls": {
			takesSpaceAt: func(faultfs.Op) bool { return true },
		},
		// A commit that is under way must borrow space, and get it before the other program does.
		"between disk operations": {
			countsDiskOps: true,
			takesSpaceAt:  func(op faultfs.Op) bool { return op.Kind == faultfs.Sync },
		},
	} {
		for fillAt, isPastEnd := int64(1), false; !isPastEnd && !t.Failed(); fillAt++ {
			t.Run(fmt.Sprint(name, "/", fillAt), func(t *testing.T) {
				f := newSharedDiskFixture(t)
				var steps atomic.Int64
				step := func(counts bool) {
					if counts && steps.Add(1) == fillAt {
						fillDisk(t, f.disks[0])
					}
				}

				f.faults.SetHook(func(op faultfs.Op) (none faultfs.Fault) {
					step(c.countsDiskOps)
					if steps.Load() >= fillAt && c.takesSpaceAt(op) {
						fillDisk(t, f.disks[0])
					}
					return none
				})
				durable := syncSmallAppends(t, f.files, data, func() { step(!c.countsDiskOps) })
				f.faults.SetHook(nil)

				isPastEnd = steps.Load() < fillAt
				if isPastEnd {
					require.Greater(t, f.gen, uint64(1), "the workload must include a checkpoint")
				}
				f.requireStartAndDeletion(t, data, durable)
			})
		}
	}
}
