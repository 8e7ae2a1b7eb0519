package vfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"sort"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Mem is an in-memory file system that tracks what would survive a power failure; mem_crash.go
// describes the model. Every change and every sync is a numbered step. StopAfter cuts the power at
// a step, and CrashClone returns a possible state of the disk afterwards. Relative names are
// resolved from the root. It is safe for concurrent use.
type Mem struct {
	*memDisk
	opened *memRoot // the directory from which names are resolved; nil unless this is a Root
}

// memDisk is the state that a Mem shares with its Roots.
type memDisk struct {
	mu       sync.Mutex // guards all fields, inodes and open files
	root     *memInode
	pending  []*unsyncedChange // unsynced changes, oldest first
	steps    int
	stopAt   int // the power fails after this many changes and syncs; -1 is never
	stopped  bool
	temp     uint64
	locks    map[*memInode]bool
	capacity int64 // capacity in bytes; 0 means unlimited
	used     int64
}

// ErrPowerOff is returned by every operation on a Mem after a simulated power failure.
var ErrPowerOff = errors.New("vfs: the power is off")

// memInode is a file or a directory of the in-memory file system.
type memInode struct {
	dir     bool
	link    string // target of a symbolic link
	links   int
	mod     int64 // logical modification time: Mem.Steps at the last change
	entries map[string]*memInode
	durable map[string]*memInode // synced directory entries, which survive a power failure
	live    pagedBytes
	stable  pagedBytes // synced file contents, which survive a power failure
}

func newDirInode() *memInode {
	return &memInode{dir: true, links: 1, entries: map[string]*memInode{}, durable: map[string]*memInode{}}
}

// NewMem returns an empty file system with unlimited capacity.
func NewMem() *Mem {
	return &Mem{memDisk: &memDisk{root: newDirInode(), stopAt: -1, locks: map[*memInode]bool{}}}
}

// SetCapacity limits the total size of all files in bytes; 0 means unlimited. As on a real disk, a
// write past the limit writes what fits and returns ENOSPC.
func (m *Mem) SetCapacity(bytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.capacity = bytes
}

// Steps returns how many operations have modified or synced the file system so far.
func (m *Mem) Steps() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.steps
}

// StopAfter schedules a simulated power failure after a total of n modifications and syncs (see
// Steps). Later operations return ErrPowerOff.
func (m *Mem) StopAfter(n int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.stopAt = n
}

// Stopped reports whether the simulated power failure scheduled by StopAfter has happened.
func (m *Mem) Stopped() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.stopped
}

// countIOStepLocked counts one modification or sync toward the simulated power failure. It returns
// ErrPowerOff once the limit set by StopAfter is exceeded.
func (m *Mem) countIOStepLocked() error {
	if err := m.cutPowerIfDueLocked(m.steps + 1); err != nil {
		return err
	}
	m.steps++
	return nil
}

// cutPowerIfDueLocked simulates a power failure and returns ErrPowerOff if the given number of
// modifications and syncs exceeds the limit set by StopAfter.
func (m *Mem) cutPowerIfDueLocked(steps int) error {
	if m.stopAt >= 0 && steps > m.stopAt {
		m.stopped = true
		return ErrPowerOff
	}
	return nil
}

// failIfPowerOffLocked returns ErrPowerOff if the simulated power failure has happened.
func (m *Mem) failIfPowerOffLocked() error {
	if m.stopped {
		return ErrPowerOff
	}
	return nil
}

func newPathError(op, name string, err error) error {
	return &fs.PathError{Op: op, Path: name, Err: err}
}

func cleanPath(name string) string {
	if !path.IsAbs(name) {
		name = "/" + name
	}
	return path.Clean(name)
}

// lookupParentLocked returns the parent directory and the last component of name.
func (m *Mem) lookupParentLocked(name string) (*memInode, string, error) {
	dir, base := path.Split(cleanPath(name))
	if base == "" {
		return nil, "", fs.ErrInvalid
	}

	parent, err := m.resolvePathLocked(dir, true, 0)
	if err != nil {
		return nil, "", err
	}
	if !parent.dir {
		return nil, "", syscall.ENOTDIR
	}
	if parent.links == 0 { // a Root whose directory was removed
		return nil, "", fs.ErrNotExist
	}
	return parent, base, nil
}

// Open opens a file for reading.
func (m *Mem) Open(name string) (File, error) { return m.open("open", name, false) }

// OpenWrite opens a file for reading and writing.
func (m *Mem) OpenWrite(name string) (File, error) { return m.open("open", name, true) }

func (m *Mem) open(op, name string, forWrite bool) (File, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.failIfPowerOffLocked(); err != nil {
		return nil, newPathError(op, name, err)
	}

	inode, err := m.lookupLocked(name)
	if err == nil && inode.dir && forWrite {
		err = syscall.EISDIR
	}
	if err != nil {
		return nil, newPathError(op, name, err)
	}
	return &memFile{m: m, n: inode, name: name, write: forWrite}, nil
}

// Create creates a new file and opens it for reading and writing.
func (m *Mem) Create(name string) (File, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	n, err := m.createLocked(name)
	if err != nil {
		return nil, newPathError("create", name, err)
	}
	return &memFile{m: m, n: n, name: name, write: true}, nil
}

func (m *Mem) createLocked(name string) (*memInode, error) {
	if err := m.failIfPowerOffLocked(); err != nil {
		return nil, err
	}

	parent, base, err := m.lookupParentLocked(name)
	if err != nil {
		return nil, err
	}
	if parent.entries[base] != nil {
		return nil, fs.ErrExist
	}

	inode := &memInode{}
	return inode, m.addDirEntryLocked(parent, base, inode)
}

// addDirEntryLocked adds a directory entry and records it as an unsynced change.
func (m *Mem) addDirEntryLocked(parent *memInode, base string, inode *memInode) error {
	if err := m.countIOStepLocked(); err != nil {
		return err
	}

	parent.entries[base] = inode
	inode.links++
	inode.mod = int64(m.steps)
	m.recordUnsyncedChangeLocked(&unsyncedChange{kind: effectAdd, dir: parent, name: base, node: inode})
	return nil
}

// MkdirAll creates a directory and any missing parents.
func (m *Mem) MkdirAll(dir string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.failIfPowerOffLocked(); err != nil {
		return newPathError("mkdir", dir, err)
	}
	if err := m.mkdirLocked(cleanPath(dir)); err != nil {
		return newPathError("mkdir", dir, err)
	}
	return nil
}

// mkdirLocked creates dir and its missing parents, and syncs each parent as FS.MkdirAll requires.
func (m *Mem) mkdirLocked(dir string) error {
	existing, err := m.resolvePathLocked(dir, true, 0)
	if err == nil && !existing.dir {
		return syscall.ENOTDIR
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	if err := m.mkdirLocked(path.Dir(dir)); err != nil {
		return err
	}
	parent, base, err := m.lookupParentLocked(dir)
	if err != nil {
		return err
	}
	if parent.entries[base] != nil {
		return fs.ErrExist // the name is taken by a dangling symbolic link
	}

	child := newDirInode()
	child.links = 0 // addDirEntryLocked counts the link
	if err := m.addDirEntryLocked(parent, base, child); err != nil {
		return err
	}
	return m.syncDirLocked(parent)
}

// Remove removes a file or an empty directory.
func (m *Mem) Remove(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.removeLocked(name); err != nil {
		return newPathError("remove", name, err)
	}
	return nil
}

func (m *Mem) removeLocked(name string) error {
	if err := m.failIfPowerOffLocked(); err != nil {
		return err
	}

	parent, base, err := m.lookupParentLocked(name)
	if err != nil {
		return err
	}
	inode := parent.entries[base]
	if inode == nil {
		return fs.ErrNotExist
	}
	if len(inode.entries) > 0 {
		return syscall.ENOTEMPTY
	}

	if err := m.countIOStepLocked(); err != nil {
		return err
	}

	delete(parent.entries, base)
	m.unlinkLocked(inode)
	m.recordUnsyncedChangeLocked(&unsyncedChange{kind: effectRemove, dir: parent, name: base, node: inode})
	return nil
}

func (m *Mem) unlinkLocked(n *memInode) {
	n.links--
	if n.links == 0 {
		m.used -= n.live.size
	}
}

// Rename renames a file or directory. A file may replace a file, and a directory an empty one.
func (m *Mem) Rename(oldName, newName string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.renameLocked(oldName, newName); err != nil {
		return newPathError("rename", oldName, fmt.Errorf("to %s: %w", newName, err))
	}
	return nil
}

func (m *Mem) renameLocked(oldName, newName string) error {
	if err := m.failIfPowerOffLocked(); err != nil {
		return err
	}

	from, base, err := m.lookupParentLocked(oldName)
	if err != nil {
		return err
	}
	to, newBase, err := m.lookupParentLocked(newName)
	if err != nil {
		return err
	}

	source, target := from.entries[base], to.entries[newBase]
	switch {
	case source == nil:
		return fs.ErrNotExist
	case source == target:
		return nil
	case target != nil && target.dir && !source.dir:
		return syscall.EISDIR
	case target != nil && !target.dir && source.dir:
		return syscall.ENOTDIR
	case target != nil && len(target.entries) > 0:
		return syscall.ENOTEMPTY
	case source.dir && strings.HasPrefix(cleanPath(newName)+"/", cleanPath(oldName)+"/"):
		return syscall.EINVAL
	}

	if err := m.countIOStepLocked(); err != nil {
		return err
	}

	if target != nil {
		m.unlinkLocked(target)
	}
	delete(from.entries, base)
	to.entries[newBase] = source
	m.recordUnsyncedChangeLocked(&unsyncedChange{
		kind:   effectRename,
		dir:    from,
		name:   base,
		node:   source,
		toDir:  to,
		toName: newBase,
	})
	return nil
}

// ReadDir lists a directory in name order.
func (m *Mem) ReadDir(dir string) ([]Entry, error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	err := m.failIfPowerOffLocked()
	var inode *memInode
	if err == nil {
		inode, err = m.resolvePathLocked(dir, true, 0)
	}
	if err == nil && !inode.dir {
		err = syscall.ENOTDIR
	}
	if err != nil {
		return nil, newPathError("readdir", dir, err)
	}

	list := make([]Entry, 0, len(inode.entries))
	for name, n := range inode.entries {
		list = append(list, n.toDirEntry(name))
	}
	sort.Slice(list, func(i, j int) bool { return list[i].Name < list[j].Name })
	return list, nil
}

func (m *memInode) toDirEntry(name string) Entry {
	// The in-memory file system has no clock, so its count of changes and syncs serves as the time.
	return Entry{Name: name, Size: m.live.size, Dir: m.dir, ModTime: time.UnixMilli(m.mod)}
}

// Stat returns the metadata of a file or directory.
func (m *Mem) Stat(name string) (Entry, error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	err := m.failIfPowerOffLocked()
	var inode *memInode
	if err == nil {
		inode, err = m.resolvePathLocked(name, true, 0)
	}
	if err != nil {
		return Entry{}, newPathError("stat", name, err)
	}
	return inode.toDirEntry(path.Base(cleanPath(name))), nil
}

// SyncDir makes a directory's entries durable.
func (m *Mem) SyncDir(dir string) error {
	m.mu.Lock()
	defer m.mu.Unlock()

	err := m.failIfPowerOffLocked()
	var inode *memInode
	if err == nil {
		inode, err = m.resolvePathLocked(dir, true, 0)
	}
	if err == nil && !inode.dir {
		err = syscall.ENOTDIR
	}
	if err == nil {
		err = m.syncDirLocked(inode)
	}
	if err != nil {
		return newPathError("syncdir", dir, err)
	}
	return nil
}

// Publish atomically replaces a file. A simulated power failure can interrupt it at any step.
func (m *Mem) Publish(name string, write func(w io.Writer) error) error {
	m.mu.Lock()
	m.temp++
	temp := TempFileName(name, m.temp)
	m.mu.Unlock()
	return PublishWith(m, name, temp, write)
}

// Lock takes an exclusive lock on an in-memory file. Locks do not survive a simulated crash.
func (m *Mem) Lock(name string) (io.Closer, error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	err := m.failIfPowerOffLocked()
	var inode *memInode
	if err == nil {
		inode, err = m.lookupLocked(name)
	}
	if errors.Is(err, fs.ErrNotExist) {
		inode, err = m.createLocked(name)
	}
	if err == nil && m.locks[inode] {
		err = ErrLocked
	}
	if err != nil {
		return nil, newPathError("lock", name, err)
	}

	m.locks[inode] = true
	return &memLock{m: m, n: inode, name: name}, nil
}

type memLock struct {
	m      *Mem
	n      *memInode
	name   string
	closed bool
}

func (l *memLock) Close() error {
	l.m.mu.Lock()
	defer l.m.mu.Unlock()
	if l.closed {
		return fs.ErrClosed
	}
	delete(l.m.locks, l.n)
	l.closed = true
	return nil
}

// Usage returns the configured capacity, or 1 TiB by default, and the free space.
func (m *Mem) Usage(name string) (Usage, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.failIfPowerOffLocked(); err != nil {
		return Usage{}, newPathError("statfs", name, err)
	}
	if _, err := m.resolvePathLocked(name, true, 0); err != nil {
		return Usage{}, newPathError("statfs", name, err)
	}

	capacity := m.capacity
	if capacity == 0 {
		capacity = 1 << 40
	}
	return Usage{Capacity: capacity, Free: max(0, capacity-m.used)}, nil
}
