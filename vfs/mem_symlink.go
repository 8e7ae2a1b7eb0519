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
	inode := m.root
	name = cleanPath(name)
	if root := m.opened; root != nil {
		if root.closed.Load() {
			return nil, fs.ErrClosed
		}
		below, ok := cutDir(name, root.dir)
		if !ok {
			return nil, errOutsideRoot
		}
		inode, name = root.inode, cleanPath(below)
	}

	rest := name[1:]
	walked := ""
	for rest != "" {
		var part string
		part, rest, _ = strings.Cut(rest, "/")
		if !inode.dir {
			return nil, syscall.ENOTDIR
		}
		inode = inode.entries[part]
		if inode == nil {
			return nil, fs.ErrNotExist
		}

		walked = name[:len(walked)+1+len(part)]
		if inode.link != "" {
			isLast := rest == ""
			if m.opened != nil || depth > 40 || isLast && !follow {
				return nil, ErrLink
			}
			var err error
			target := path.Join(path.Dir(walked), inode.link)
			if inode, err = m.resolvePathLocked(target, true, depth+1); err != nil {
				return nil, err
			}
		}
	}
	return inode, nil
}

// Symlink creates a symbolic link, so that tests can simulate an attack by a local user.
func (m *Mem) Symlink(target, name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()

	parent, base, err := m.lookupParentLocked(name)
	if err == nil && parent.entries[base] != nil {
		err = fs.ErrExist
	}
	if err == nil {
		err = m.addDirEntryLocked(parent, base, &memInode{link: target})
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

	root := &memRoot{dir: cleanPath(dir)}
	err := m.failIfPowerOffLocked()
	if err == nil {
		root.inode, err = m.resolvePathLocked(dir, true, 0)
	}
	if err == nil && !root.inode.dir {
		err = syscall.ENOTDIR
	}
	if err != nil {
		return Root{}, newPathError("protect", dir, err)
	}
	return Root{FS: &Mem{memDisk: m.memDisk, opened: root}, Closer: root}, nil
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
