//go:build unix

package vfs

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// Between fork and exec, a child process has a copy of every descriptor. Such a copy must not keep
// a released lock alive.
func TestLockIsReleasedDespiteDuplicateDescriptor(t *testing.T) {
	name := filepath.Join(t.TempDir(), "lock")
	first, err := OS().Lock(name)
	require.NoError(t, err)
	duplicate, err := unix.Dup(int(first.(lockedFile).file.Fd()))
	require.NoError(t, err)
	defer unix.Close(duplicate)
	require.NoError(t, first.Close())

	second, err := OS().Lock(name)
	require.NoError(t, err)
	require.NoError(t, second.Close())
}

func TestRemovedLockFileIsNotLinked(t *testing.T) {
	name := filepath.Join(t.TempDir(), "lock")
	lock, err := OS().Lock(name)
	require.NoError(t, err)
	defer lock.Close()
	linked, err := IsLinked(lock)
	require.NoError(t, err)
	require.True(t, linked)

	require.NoError(t, os.Remove(name))
	linked, err = IsLinked(lock)
	require.NoError(t, err)
	require.False(t, linked)
}

// Java's FileLock, with which Hadoop locks its directories, is an fcntl lock.
func TestLockConflictsWithRecordLock(t *testing.T) {
	name := filepath.Join(t.TempDir(), "lock")
	java, err := os.Create(name)
	require.NoError(t, err)
	defer java.Close()
	lockAsJava := func() error {
		return unix.FcntlFlock(java.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK})
	}
	lock, err := OS().Lock(name)
	require.NoError(t, err)
	require.Error(t, lockAsJava())
	require.NoError(t, lock.Close())

	require.NoError(t, lockAsJava())
	_, err = OS().Lock(name)
	require.ErrorIs(t, err, ErrLocked)
}
