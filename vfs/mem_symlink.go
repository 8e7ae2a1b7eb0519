package vfs

import (
	"io/fs"
	"path"
	"strings"
	"sync/atomic"
	"syscall"
)

// lookupLocked returns the inode for name. It fails if the last component is a symbolic link.
func (m *Mem) lookupLocked(name string) (*memInode, error) {
	return m.resolvePathLocked(name, false, 0)
}

// resolvePathLocked returns the inode for name. It follows symbolic links, except in a Root. A link
// in the last component is followed only if follow is set. depth counts the links followed, to stop
// cycles.
func (m *Mem) resolvePathLocked(name string, follow bool, depth int) (*memInode, error) {
	n := m.root
	name = cleanPath(name)
	if r := m.opened; r != nil {
		if r.closed.Load() {
			return nil, fs.ErrClosed
		}
		below, ok := cutDir(name, r.dir)
		if !ok {
			return nil, errOutsideRoot
		}
		n, name = r.inode, cleanPath(below)
	}
	rest := name[1:]
	at := ""
	for rest != "" {
		var part string
		part, rest, _ = strings.Cut(rest, "/")
		if !n.dir {
			return nil, syscall.ENOTDIR
		}
		n = n.entries[part]
		if n == nil {
			return nil, fs.ErrNotExist
		}
		at = name[:len(at)+1+len(part)]
		if n.link != "" {
			if m.opened != nil || depth > 40 || rest == "" && !follow {
				return nil, ErrLink
			}
			var err error
			if n, err = m.resolvePathLocked(path.Join(path.Dir(at), n.link), true, depth+1); err != nil {
				return nil, err
			}
		}
	}
	return n, nil
}

// Symlink creates a symbolic link, so that tests can simulate an attack by a local user.
func (m *Mem) Symlink(target, name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	d, base, err := m.lookupParentLocked(name)
	if err == nil && d.entries[base] != nil {
		err = fs.ErrExist
	}
	if err == nil {
		err = m.addDirEntryLocked(d, base, &memInode{link: target})
	}
	if err != nil {
		return newPathError("symlink", name, err)
	}
	return nil
}

// OpenRoot opens dir. The Root's FS is a *Mem. In-memory files have no owners or modes to check.
func (m *Mem) OpenRoot(dir string) (Root, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := &memRoot{dir: cleanPath(dir)}
	err := m.failIfPowerOffLocked()
	if err == nil {
		r.inode, err = m.resolvePathLocked(dir, true, 0)
	}
	if err == nil && !r.inode.dir {
		err = syscall.ENOTDIR
	}
	if err != nil {
		return Root{}, newPathError("protect", dir, err)
	}
	return Root{FS: &Mem{memDisk: m.memDisk, opened: r}, Closer: r}, nil
}

// memRoot is a directory that Mem.OpenRoot has opened.
type memRoot struct {
	dir    string
	inode  *memInode
	closed atomic.Bool
}

func (r *memRoot) Close() error {
	if r.closed.Swap(true) {
		return fs.ErrClosed
	}
	return nil
}
