package vfs

import (
	"errors"
	"io/fs"
	"os"
)

// linkChecker is an open file or lock that can detect that it was removed, renamed or replaced.
type linkChecker interface{ IsLinked() (bool, error) }

// IsLinked reports whether the path under which a File or lock was opened still refers to that
// file. It returns false after the file or a parent directory was removed, renamed, replaced or
// unmounted; writes would then succeed but be lost on exit. The check costs a stat or two. It
// returns true for a File that does not support the check.
func IsLinked(f any) (bool, error) {
	if f, ok := f.(linkChecker); ok {
		return f.IsLinked()
	}
	return true, nil
}

// IsLinked reports whether the lock file's name still refers to the locked file.
func (l lockedFile) IsLinked() (bool, error) { return isNameOf(l.file.Name(), l.info) }

// IsLinked reports whether the file's name still refers to this open file.
func (f osFile) IsLinked() (bool, error) {
	info, err := f.Stat()
	if err != nil {
		return false, err
	}
	return isNameOf(f.Name(), info)
}

func isNameOf(name string, file fs.FileInfo) (bool, error) {
	current, err := os.Lstat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return os.SameFile(file, current), nil
}

// IsLinked reports whether the file's name still refers to this open file.
func (f *memFile) IsLinked() (bool, error) { return f.m.isLinked(f.name, f.n) }

// IsLinked reports whether the lock file's name still refers to the locked file.
func (l *memLock) IsLinked() (bool, error) { return l.m.isLinked(l.name, l.n) }

func (m *Mem) isLinked(name string, n *memInode) (bool, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.stopped {
		return true, nil // after a simulated power failure, the next write fails anyway
	}
	current, err := (&Mem{memDisk: m.memDisk}).lookupLocked(name) // by path, even in a Root
	return err == nil && current == n, nil
}
