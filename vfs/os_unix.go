//go:build unix

package vfs

import (
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// rename calls rename(2) directly, which avoids the extra stat call of os.Rename.
func rename(oldName, newName string) error {
	for {
		err := unix.Rename(oldName, newName)
		switch err {
		case nil:
			return nil
		case unix.EINTR:
			continue
		}
		return &os.LinkError{Op: "rename", Old: oldName, New: newName, Err: err}
	}
}

// toUnixError returns err unchanged. It translates errors only on Windows.
func toUnixError(err error) error { return err }

func (osFS) SyncDir(dir string) error {
	d, err := openDir("syncdir", dir)
	if err != nil {
		return err
	}
	err = d.Sync()
	if cerr := d.Close(); err == nil {
		err = cerr
	}
	return err
}

func flock(f *os.File) error {
	for {
		err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		switch err {
		case unix.EINTR:
			continue
		case unix.EWOULDBLOCK:
			return ErrLocked
		case nil:
			if err = setRecordLock(f, unix.F_WRLCK); err != nil {
				funlock(f)
			}
		}
		return err
	}
}

// funlock releases the lock on f. Closing f would not be enough while a child process that has been
// forked but has not yet called exec shares the descriptor.
func funlock(f *os.File) {
	_ = setRecordLock(f, unix.F_UNLCK)
	_ = unix.Flock(int(f.Fd()), unix.LOCK_UN) // if this fails, closing f still releases the lock
}

// Usage returns the result of statfs.
func (osFS) Usage(name string) (Usage, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(name, &st); err != nil {
		return Usage{}, &fs.PathError{Op: "statfs", Path: name, Err: err}
	}
	return usageFromStatfs(&st), nil
}

// minFreeInodes is the number of free inodes below which a disk counts as full, or an eighth of its
// inodes if that is less. The rest is for writes in progress, and for a NameNode on the same disk.
const minFreeInodes = 4096

func usageFromStatfs(st *unix.Statfs_t) Usage {
	size := int64(st.Bsize)
	u := Usage{Capacity: int64(st.Blocks) * size, Free: int64(st.Bavail) * size}
	// A file system without a limit, such as Btrfs, reports that it has no inodes at all.
	if uint64(st.Ffree) < min(minFreeInodes, st.Files/8) {
		u.Free = 0
	}
	return u
}
