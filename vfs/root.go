package vfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"strings"
	"syscall"
)

// Root is an open storage directory. Its FS takes the same names as the one that opened it, but
// resolves them from the open directory, so that no later mount, unmount or rename of the directory
// or its parents can redirect an operation. It rejects names outside the directory, and opens no
// file through a symbolic link, with which a local attacker could have a server overwrite any file.
//
// Until it is closed, a Root keeps its disk from being unmounted. Afterwards, its operations fail
// with fs.ErrClosed, but its open files remain usable.
type Root struct {
	FS
	io.Closer
	// Warning is not empty if another user could replace a parent directory.
	Warning string
}

// WrapRoot implements OpenRoot for a file system that wraps inner. wrap returns the same wrapper
// around another file system.
func WrapRoot(inner FS, dir string, wrap func(FS) FS) (Root, error) {
	root, err := inner.OpenRoot(dir)
	if err == nil {
		root.FS = wrap(root.FS)
	}
	return root, err
}

var errOutsideRoot = fmt.Errorf("the name is outside the storage directory: %w", fs.ErrInvalid)

// cleanName returns the shortest slash-separated equivalent of name.
func cleanName(name string) string { return filepath.ToSlash(filepath.Clean(name)) }

// cutDir returns name relative to dir, and whether it is dir or below it. Both must be clean.
func cutDir(name, dir string) (rest string, ok bool) {
	switch dir {
	case name:
		return ".", true
	case ".":
		return name, filepath.IsLocal(name)
	}
	rest, ok = strings.CutPrefix(name, strings.TrimSuffix(dir, "/"))
	if !ok {
		return "", false
	}
	return strings.CutPrefix(rest, "/")
}

// ErrPathChanged indicates that an open directory is intact, but no longer reachable by its path.
var ErrPathChanged = errors.New("its path now leads elsewhere: " +
	"a disk was mounted over it or unmounted, or the directory was moved")

// RootLock is the lock on a storage directory. It is safe for concurrent use.
type RootLock struct {
	root Root
	name string
	lock io.Closer
}

// LockRoot locks the named file in root. It takes ownership of root, and closes it after an error.
func LockRoot(root Root, name string) (*RootLock, error) {
	lock, err := root.Lock(name)
	if err != nil {
		_ = root.Close() // nothing was written
		return nil, err
	}
	return &RootLock{root: root, name: name, lock: lock}, nil
}

// IsLinked reports whether the lock file's name still refers to the locked file.
func (l *RootLock) IsLinked() (bool, error) { return IsLinked(l.lock) }

// CheckPath returns an error if a restart would not find what is written to the directory. The error
// wraps ErrPathChanged, or fs.ErrNotExist if the files were removed. A nil lock counts as closed.
func (l *RootLock) CheckPath() error {
	if l == nil {
		return fs.ErrClosed
	}

	linked, err := l.IsLinked()
	if linked {
		return nil
	}

	// The directory that has taken over the path may belong to another user.
	if err != nil && !errors.Is(err, fs.ErrPermission) && !errors.Is(err, syscall.ENOTDIR) {
		return err
	}
	if _, err := l.root.Stat(l.name); err != nil {
		return err
	}
	return ErrPathChanged
}

// Close closes the directory and releases the lock.
func (l *RootLock) Close() error { return errors.Join(l.root.Close(), l.lock.Close()) }
