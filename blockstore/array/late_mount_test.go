package array

import (
	"errors"
	"io"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/test/faultfs"
	"redoubt/vfs"
)

var lateDirs = []string{"/m0", "/m1", "/m2"}

// newFSWithUnmountedArray returns a file system whose array is not at its path yet.
func newFSWithUnmountedArray(t *testing.T) vfs.FS {
	disk := newFSWithArrayAndOneFile(t, 3)
	for _, dir := range lateDirs {
		require.NoError(t, errors.Join(disk.Rename(dir, dir+".late"), disk.MkdirAll(dir)))
	}
	return disk
}

func mountLateDisks(t *testing.T, disk vfs.FS, dirs []string) {
	for _, dir := range dirs {
		require.NoError(t, errors.Join(disk.Rename(dir, dir+".hidden"), disk.Rename(dir+".late", dir)))
	}
}

func requireLateArrayIntact(t *testing.T, disk vfs.FS) {
	a := mustOpen(t, configWithDisksOnOneFS(disk, 3))
	require.Equal(t, randomBytes(1, 10_000), mustReadFile(t, a, "/a"))
	require.False(t, a.Status().Degraded)
	require.Zero(t, a.Status().Repaired)
}

func TestLateMountLeavesBothArraysIntact(t *testing.T) {
	for first := 1; first <= 3; first++ {
		disk := newFSWithUnmountedArray(t)
		c := configWithDisksOnOneFS(disk, 3)
		requireOpenFails(t, Config{FS: disk, Members: c.Members, MustExist: true}, "hold no array")
		a := mustOpen(t, c)
		mustWriteFile(t, a, "/beneath", oldContents)
		mountLateDisks(t, disk, lateDirs[:first])
		err := a.Publish("/after", func(w io.Writer) error {
			_, err := w.Write(oldContents)
			return err
		})
		require.Equal(t, first > 1, errors.Is(err, vfs.ErrPathChanged), err)
		require.NotContains(t, a.Replace("/m0", "/m0").Error(), "empty")
		mountLateDisks(t, disk, lateDirs[first:])
		require.True(t, a.Status().Lost)
		a.Close()

		requireLateArrayIntact(t, disk)
		c.Members = []Member{{Dir: "/m0.hidden"}, {Dir: "/m1.hidden"}, {Dir: "/m2.hidden"}}
		require.Equal(t, oldContents, mustReadFile(t, mustOpen(t, c), "/beneath"))
	}
}

func TestMountDuringFormatLeavesTheArrayIntact(t *testing.T) {
	for step, ops := 0, 1; step < ops; step++ {
		disk := newFSWithUnmountedArray(t)
		mount := sync.OnceFunc(func() { mountLateDisks(t, disk, lateDirs) })
		faults := faultfs.New(disk)
		faults.SetHook(func(op faultfs.Op) faultfs.Fault {
			if op.Index >= step {
				mount()
			}
			return faultfs.Fault{}
		})
		a, err := Open(configWithDisksOnOneFS(faults, 3))
		ops = faults.OpCount()
		if err == nil {
			a.Close()
		}
		mount()
		// A disk that was missing at first may have been left out, as at any degraded start.
		a = mustOpen(t, configWithDisksOnOneFS(disk, 3))
		require.Equal(t, randomBytes(1, 10_000), mustReadFile(t, a, "/a"), step)
	}
}
