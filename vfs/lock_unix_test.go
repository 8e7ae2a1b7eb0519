//go:build unix

package vfs

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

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

func TestRemovedOrReplacedFileIsNotLinked(t *testing.T) {
	watched := NewStallDetector(StallOptions{Timeout: time.Hour}).Watch(NewMem())
	for disk, dir := range map[FS]string{OS(): t.TempDir(), NewMem(): "", watched: ""} {
		file := createFileWithText(t, disk, dir+"/f", "")
		defer file.Close()
		lock, err := disk.Lock(dir + "/f")
		require.NoError(t, err)
		defer lock.Close()
		requireLinked := func(want bool) {
			for _, f := range []any{file, lock} {
				linked, err := IsLinked(f)
				require.NoError(t, err)
				require.Equal(t, want, linked, "%T", f)
			}
		}
		requireLinked(true)
		require.NoError(t, disk.Remove(dir+"/f"))
		requireLinked(false)
		require.NoError(t, createFileWithText(t, disk, dir+"/f", "").Close())
		requireLinked(false)
	}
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

// Where the kernel has no locks of open file descriptions, flock is the only protection.
func TestLockConflictsWithFlock(t *testing.T) {
	other, err := os.Create(filepath.Join(t.TempDir(), "lock"))
	require.NoError(t, err)
	defer other.Close()
	require.NoError(t, unix.Flock(int(other.Fd()), unix.LOCK_SH))
	_, err = OS().Lock(other.Name())
	require.ErrorIs(t, err, ErrLocked)
}

func TestLockErrorNamesTheHolder(t *testing.T) {
	name := filepath.Join(t.TempDir(), "lock")
	require.NoError(t, os.WriteFile(name, []byte(strings.Repeat("an earlier holder ", 20)), 0o600))
	lock, err := OS().Lock(name)
	require.NoError(t, err)
	defer lock.Close()
	host, _ := os.Hostname()
	_, err = OS().Lock(name)
	require.ErrorContains(t, err, fmt.Sprintf(`held by process "%d@%s"`, os.Getpid(), host))
}
