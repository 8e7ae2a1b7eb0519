package array

import (
	"errors"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"redoubt/vfs"
)

func wrapPathError(op, name string, err error) error {
	if err == nil {
		return nil
	}
	var known *fs.PathError
	if errors.As(err, &known) && known.Path == name {
		return err
	}
	return &fs.PathError{Op: op, Path: name, Err: err}
}

// heldFile is a file whose state is held by a reference.
type heldFile struct {
	inode *inode
	state *fileState
}

// fileHandle is an open file. All handles of a file share its fileState.
type fileHandle struct {
	a      *Array
	inode  *inode
	state  *fileState
	name   string
	write  bool
	closed atomic.Bool
	ahead  readAhead
	unit   unitCache
}

// Open opens a file for reading.
func (a *Array) Open(name string) (vfs.File, error) { return a.openFile("open", name, false) }

// OpenWrite opens a file for reading and writing.
func (a *Array) OpenWrite(name string) (vfs.File, error) { return a.openFile("open", name, true) }

func (a *Array) openFile(op, name string, writable bool) (vfs.File, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed {
		return nil, wrapPathError(op, name, errClosed)
	}

	entry, err := a.tree.lookup(name)
	if err == nil && entry.isDir() {
		err = syscall.EISDIR
	}
	if err != nil {
		return nil, wrapPathError(op, name, err)
	}
	return a.newFileHandleLocked(entry.file, name, writable), nil
}

func (a *Array) newFileHandleLocked(file *inode, name string, writable bool) *fileHandle {
	if file.state == nil {
		file.state = newFileState(a, file)
	}
	file.refs++
	return &fileHandle{a: a, inode: file, state: file.state, name: name, write: writable}
}

// Create creates a new file and opens it for reading and writing.
func (a *Array) Create(name string) (vfs.File, error) {
	a.mu.Lock()
	defer a.mu.Unlock()

	id := a.tree.nextID
	record := &logRecord{kind: recCreate, path: name, id: id, time: nowNanos()}
	if err := a.applyAndQueueLogRecordLocked(record); err != nil {
		return nil, wrapPathError("create", name, err)
	}

	a.subdirFiles[id/filesPerSubdir]++
	return a.newFileHandleLocked(a.tree.files[id], name, true), nil
}

func (a *Array) applyMetadataChange(op, name string, record logRecord) error {
	a.mu.Lock()
	record.time = nowNanos()
	err := a.applyAndQueueLogRecordLocked(&record)
	shouldReclaim := len(a.pendingDeletions) >= reclaimThreshold
	a.mu.Unlock()

	if err == nil && shouldReclaim {
		if err = a.flushMetadataLog(); isOutOfResources(err) {
			err = nil // the change is applied in memory, and a later flush will log it
		}
	}
	return wrapPathError(op, name, err)
}

// Remove removes a file or an empty directory.
func (a *Array) Remove(name string) error {
	return a.applyMetadataChange("remove", name, logRecord{kind: recRemove, path: name})
}

// Rename renames a file or directory, replacing any file at the new name.
func (a *Array) Rename(oldName, newName string) error {
	err := a.applyMetadataChange("rename", oldName, logRecord{kind: recRename, path: oldName, to: newName})
	if err == nil {
		a.mu.Lock()
		defer a.mu.Unlock()
		if e, err := a.tree.lookup(newName); err == nil && !e.isDir() {
			e.file.isQuarantined = a.isQuarantined(newName)
		}
	}
	return err
}

// MkdirAll durably creates a directory and any missing parents.
func (a *Array) MkdirAll(dir string) error {
	a.mu.Lock()
	hasCreated, prefix := false, ""
	var err error
	for _, part := range splitPath(dir) {
		prefix += "/" + part
		entry, lookupErr := a.tree.lookup(prefix)
		switch {
		case lookupErr == nil && entry.isDir():
			continue
		case lookupErr == nil:
			err = syscall.ENOTDIR
		case errors.Is(lookupErr, fs.ErrNotExist):
			err = a.applyAndQueueLogRecordLocked(&logRecord{kind: recMkdir, path: prefix, time: nowNanos()})
			hasCreated = true
		default:
			err = lookupErr
		}
		if err != nil {
			break
		}
	}
	a.mu.Unlock()

	if err == nil && hasCreated {
		err = a.flushMetadataLog()
	}
	return wrapPathError("mkdir", dir, err)
}

// ReadDir lists a directory in name order.
func (a *Array) ReadDir(dir string) ([]vfs.Entry, error) {
	a.mu.Lock()
	defer a.mu.Unlock()

	entry, err := a.tree.lookup(dir)
	if err == nil && !entry.isDir() {
		err = syscall.ENOTDIR
	}
	if err != nil {
		return nil, wrapPathError("readdir", dir, err)
	}

	list := make([]vfs.Entry, 0, len(entry.children))
	for name, child := range entry.children {
		list = append(list, child.toVFSEntry(name))
	}
	slices.SortFunc(list, func(x, y vfs.Entry) int { return strings.Compare(x.Name, y.Name) })
	return list, nil
}

func (d *dirent) toVFSEntry(name string) vfs.Entry {
	if d.isDir() {
		return vfs.Entry{Name: name, Dir: true, ModTime: time.Unix(0, d.mod)}
	}
	return vfs.Entry{Name: name, Size: d.file.size.Load(), ModTime: time.Unix(0, d.file.mod.Load())}
}

// Stat returns the metadata of a file or directory.
func (a *Array) Stat(name string) (vfs.Entry, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	e, err := a.tree.lookup(name)
	if err != nil {
		return vfs.Entry{}, wrapPathError("stat", name, err)
	}
	return e.toVFSEntry(path.Base(path.Clean("/" + name))), nil
}

// SyncDir makes the entries of a directory durable. It flushes the array's single metadata log, so
// all other metadata changes become durable too.
func (a *Array) SyncDir(dir string) error {
	a.mu.Lock()
	e, err := a.tree.lookup(dir)
	a.mu.Unlock()
	if err == nil && !e.isDir() {
		err = syscall.ENOTDIR
	}
	if err == nil {
		err = a.flushMetadataLog()
	}
	return wrapPathError("syncdir", dir, err)
}

// Publish replaces a file atomically and durably.
func (a *Array) Publish(name string, write func(w io.Writer) error) error {
	a.mu.Lock()
	a.temp++
	number := a.temp
	a.mu.Unlock()

	for {
		// Skip temporary file names that an earlier process left behind.
		temp := vfs.TempFileName(name, number)
		if _, err := a.Stat(temp); err != nil {
			return vfs.PublishWith(a, name, temp, write)
		}
		number += 1 << 32
	}
}

// Lock locks a file, creating it if needed. The lock only has to work within the process, because
// the array's directories are locked while it is open.
func (a *Array) Lock(name string) (io.Closer, error) {
	f, err := a.OpenWrite(name)
	if errors.Is(err, fs.ErrNotExist) {
		f, err = a.Create(name)
	}
	if err != nil {
		return nil, wrapPathError("lock", name, err)
	}
	if err := f.Close(); err != nil {
		return nil, wrapPathError("lock", name, err)
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	clean := path.Clean("/" + name)
	if a.locks[clean] {
		return nil, wrapPathError("lock", name, vfs.ErrLocked)
	}
	a.locks[clean] = true
	return &fileLock{a: a, name: clean}, nil
}

// OpenRoot implements vfs.FS by checking only that dir exists. The array has no permissions, links
// or mounts of its own, and accesses each member disk through a root.
func (a *Array) OpenRoot(dir string) (vfs.Root, error) {
	entry, err := a.Stat(dir)
	if err == nil && !entry.Dir {
		err = syscall.ENOTDIR
	}
	if err != nil {
		return vfs.Root{}, wrapPathError("protect", dir, err)
	}
	return vfs.Root{FS: a, Closer: io.NopCloser(nil)}, nil
}

// Usage returns the array's capacity and free space for data.
func (a *Array) Usage(name string) (vfs.Usage, error) {
	a.mu.Lock()
	_, err := a.tree.lookup(name)
	shouldReclaim := slices.ContainsFunc(a.pendingDeletions, func(d pendingDeletion) bool {
		return !d.isTiny
	})
	a.mu.Unlock()
	if err != nil {
		return vfs.Usage{}, wrapPathError("usage", name, err)
	}

	if shouldReclaim {
		_ = a.flushMetadataLog() // flush the metadata log so that deleted files count as free space
	}
	usage, err := a.diskUsage()

	// Another program may have freed space, and may take all of it again.
	if usage.Free > 2*ballastSize*int64(a.geo.Members()) && a.logMu.TryLock() {
		a.createReservedSpaceFilesLocked()
		a.logMu.Unlock()
	}
	return usage, wrapPathError("usage", name, err)
}

// dropFileReference drops one reference to a file. When the last reference goes:
//
//   - If the file was unlinked, its buffered data is discarded, and its units are deleted once the
//     unlink is durable.
//   - Otherwise buffered stripes are written. If everything is logged, the fileState is freed.
//   - If unsynced changes remain, the fileState is kept, or the file would revert to its logged
//     state.
func (a *Array) dropFileReference(file *inode, state *fileState) error {
	a.mu.Lock()
	if file.refs > 1 {
		file.refs--
		a.mu.Unlock()
		return nil
	}
	isLinked := file.links > 0
	a.mu.Unlock()

	state.io.Lock()
	defer state.io.Unlock()
	var err error
	switch {
	case !isLinked:
		// The file has been deleted, so do not write its buffered data.
		state.pendingWrites.Wait()
	default:
		if err = a.resumeWritesLocked(file, state); err == nil {
			err = a.flushAllBufferedStripesLocked(file, state)
		}
		if err == nil {
			a.freeStripeGroupsLocked(state)
		}
	}
	if isLinked && err == nil && state.needTrim && !state.changed {
		a.trimUnitFilesLocked(file, state)
	}

	// The file may have been opened again or unlinked while Array.mu was released.
	a.mu.Lock()
	defer a.mu.Unlock()
	file.refs--
	if file.refs > 0 {
		return err
	}

	switch {
	case file.links == 0:
		a.scheduleFileDeletionLocked(file)
		return err
	case err != nil || state.changed:
		// The file has unsynced data on disk, and only its in-memory state records where that data is.
		// Keep the state until the next sync.
		a.unsynced[file] = true
		return err
	}

	delete(a.unsynced, file)
	state.closeStripeUnitFiles()
	file.state = nil
	return err
}

func (s *fileState) closeStripeUnitFiles() {
	for i := range s.unitFiles {
		files := &s.unitFiles[i]
		files.mu.Lock()
		files.close()
		files.mu.Unlock()
	}
}
