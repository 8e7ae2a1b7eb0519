package vfs

import (
	"io/fs"
	"path"
	"strings"
	"syscall"
)

// lookupLocked returns the inode for name. It fails if the last component is a symbolic link.
func (m *Mem) lookupLocked(name string) (*memInode, error) {
	return m.resolvePathLocked(name, false, 0)
}

// resolvePathLocked returns the inode for name. It follows symbolic links, except below a directory
// passed to SecureDataDir. A link in the last component is followed only if follow is set. depth
// counts the links followed, to stop cycles.
func (m *Mem) resolvePathLocked(name string, follow bool, depth int) (*memInode, error) {
	n := m.root
	inside := m.roots["/"]
	name = cleanPath(name)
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
			if inside || depth > 40 || rest == "" && !follow && !m.roots[at] {
				return nil, ErrLink
			}
			var err error
			if n, err = m.resolvePathLocked(path.Join(path.Dir(at), n.link), true, depth+1); err != nil {
				return nil, err
			}
		}
		inside = inside || m.roots[at]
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

// SecureDataDir forbids symbolic links below dir. In-memory files have no owners or modes to check.
func (m *Mem) SecureDataDir(dir string) (warning string, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err = m.failIfPowerOffLocked(); err == nil {
		var n *memInode
		if n, err = m.resolvePathLocked(dir, true, 0); err == nil && !n.dir {
			err = syscall.ENOTDIR
		}
	}
	if err != nil {
		return "", newPathError("protect", dir, err)
	}
	m.roots[cleanPath(dir)] = true
	return "", nil
}
