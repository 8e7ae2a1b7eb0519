package array

import (
	"errors"
	"fmt"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/test/faultfs"
	"redoubt/vfs"
)

// badSectorFS has sectors that fail reads and partial writes, until they are written whole or their
// file is gone.
type badSectorFS struct {
	*faultfs.FS

	mu  sync.Mutex
	bad []badSector
}

type badSector struct {
	name string
	off  int64
}

func newBadSectorFS(disk vfs.FS) *badSectorFS {
	f := &badSectorFS{FS: faultfs.New(disk)}
	f.SetHook(func(op faultfs.Op) (fault faultfs.Fault) {
		f.mu.Lock()
		defer f.mu.Unlock()
		var left []badSector
		for _, s := range f.bad {
			end := op.Off + int64(op.Len)
			isTouched := op.Name == s.name && op.Off < s.off+sectorSize && end > s.off
			isCovered := isTouched && op.Kind == faultfs.Write && op.Off <= s.off && end >= s.off+sectorSize
			isFreed := op.To == s.name || (op.Name == s.name && op.Kind == faultfs.Remove)
			switch {
			case isCovered || isFreed:
			case isTouched:
				return faultfs.Fault{Err: syscall.EIO}
			default:
				left = append(left, s)
			}
		}
		f.bad = left
		return fault
	})
	return f
}

// spoilSector makes the sector that holds a file's byte at off unreadable.
func (f *badSectorFS) spoilSector(name string, off int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.bad = append(f.bad, badSector{name, off - off%sectorSize})
}

// requireRepaired checks that no sector is bad, and that a scrub finds nothing.
func (f *badSectorFS) requireRepaired(t *testing.T, a *Array, activeDisks int) {
	t.Helper()
	f.mu.Lock()
	left := f.bad
	f.mu.Unlock()
	require.Empty(t, left)

	report, err := a.Verify(t.Context())
	require.NoError(t, err)
	require.Empty(t, report.Corrupt)
	require.Zero(t, report.Repaired)
	require.Equal(t, activeDisks, a.CountActiveDisks())
}

func TestScrubRewritesBadSectors(t *testing.T) {
	const stride = unitHeader + 64<<10
	want := randomBytes(1, 4*128<<10)
	for name, offsets := range map[string][]int64{
		"inside a unit":       {stride + 2*sectorSize},
		"between two units":   {2 * stride},
		"both ends of a unit": {2 * stride, 3 * stride},
		"end of the file":     {4*stride - 1},
	} {
		t.Run(name, func(t *testing.T) {
			disk := newBadSectorFS(vfs.NewMem())
			a := mustOpen(t, configWithDisksOnOneFS(disk, 3))
			mustWriteFile(t, a, "/a", want)
			disk.spoilSector("/m0/o/0/1", 0) // in another stripe of the same read
			for _, off := range offsets {
				disk.spoilSector("/m1/o/0/1", off)
			}

			require.Equal(t, want, mustReadFile(t, a, "/a"))
			require.NoError(t, a.VerifyFile(t.Context(), "/a", nil))
			disk.requireRepaired(t, a, 3)
			require.Equal(t, want, mustReadFile(t, a, "/a"))
		})
	}
}

func TestAppendRewritesBadSector(t *testing.T) {
	disk := newBadSectorFS(vfs.NewMem())
	a := mustOpen(t, configWithSmallUnits(disk))
	mustWriteFile(t, a, "/a", oldContents[:1024])
	disk.spoilSector("/m1/o/0/1", 0)

	f := mustOpenWrite(t, a, "/a")
	mustWriteAt(t, f, oldContents[1024:2048], 1024)
	require.NoError(t, errors.Join(f.Sync(), f.Close()))
	require.Equal(t, oldContents[:2048], mustReadFile(t, a, "/a"))
	requireVerifyRepairs(t, a, 1)
	disk.requireRepaired(t, a, 3)
}

func TestCommitReplacesLogWithBadSector(t *testing.T) {
	mem := vfs.NewMem()
	disk := newBadSectorFS(mem)
	a := mustOpen(t, configWithSmallUnits(disk))
	disk.spoilSector(metadataLogPath("/m1", a.gen), 0)
	mustWriteFile(t, a, "/a", oldContents)
	requireDurableFile(t, mem, "/a", oldContents)
	disk.requireRepaired(t, a, 3)
}

func TestBadSectorInMetadataFailsNoDisk(t *testing.T) {
	for _, activeDisks := range []int{3, 2} {
		for _, restart := range []bool{false, true} {
			t.Run(fmt.Sprintf("%d disks, restart %v", activeDisks, restart), func(t *testing.T) {
				disk := newBadSectorFS(newFSWithArrayAndOneFile(t, 3))
				if activeDisks == 2 {
					require.NoError(t, simulateDiskLoss(disk, "/m0"))
				}
				a := mustOpen(t, configWithSmallUnits(disk))
				for _, name := range []string{metadataLogPath("/m1", a.gen), "/m1/" + superblockFile} {
					disk.spoilSector(name, 0)
					if restart {
						require.NoError(t, a.Close())
						a = mustOpen(t, a.cfg)
					} else {
						require.NoError(t, a.VerifyMetadata())
					}
					disk.requireRepaired(t, a, activeDisks)
					require.Equal(t, oldContents, mustReadFile(t, a, "/a"))
				}
			})
		}
	}
}

// Only the corrupt superblock knew that /m0 is stale.
func TestCorruptSuperblockDoesNotHideAStaleDisk(t *testing.T) {
	disk := newFSWithArrayAndOneFile(t, 3)
	a := mustOpen(t, configWithSmallUnits(disk))
	require.NoError(t, a.markDiskFailed(a.memberDisks()[0], syscall.EIO))
	mustWriteFile(t, a, "/b", newContents)
	require.NoError(t, errors.Join(a.Close(), simulateDiskLoss(disk, "/m2")))
	corruptByte(t, disk, "/m1/"+superblockFile, 20)
	requireOpenFails(t, a.cfg, ErrLost.Error())
}
