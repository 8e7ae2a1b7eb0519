package vfs

import (
	"bytes"
	"io"
	"io/fs"
	"syscall"
)

// memFile is an open file of the in-memory file system.
type memFile struct {
	m      *Mem
	n      *memInode
	name   string
	write  bool
	closed bool // guarded by m.mu
}

// checkUsableLocked returns an error if the simulated power is off, or if f is closed, is a
// directory, or was not opened for the requested access.
func (f *memFile) checkUsableLocked(forWrite bool) error {
	switch {
	case f.m.stopped:
		return ErrPowerOff
	case f.closed:
		return fs.ErrClosed
	case f.n.dir:
		return syscall.EISDIR
	case forWrite && !f.write:
		return syscall.EBADF
	}
	return nil
}

func (f *memFile) ReadAt(p []byte, off int64) (int, error) {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()

	err := f.checkUsableLocked(false)
	if err == nil && off < 0 {
		err = syscall.EINVAL
	}
	if err != nil {
		return 0, newPathError("read", f.name, err)
	}

	n := f.n.live.readAt(p, off)
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func (f *memFile) WriteAt(p []byte, off int64) (int, error) {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()

	err := f.checkUsableLocked(true)
	if err == nil && off < 0 {
		err = syscall.EINVAL
	}
	if err == nil {
		err = f.m.countIOStepLocked()
	}
	if err != nil {
		return 0, newPathError("write", f.name, err)
	}

	// Like a real disk, write as much as fits.
	n := len(p)
	if grow := off + int64(n) - f.n.live.size; grow > 0 && f.m.capacity > 0 {
		if free := f.m.capacity - f.m.used; grow > free {
			n = int(max(0, int64(n)-(grow-max(0, free))))
		}
	}

	if n > 0 {
		f.applyUnsyncedWriteLocked(p[:n], off)
	}
	if n < len(p) {
		return n, newPathError("write", f.name, syscall.ENOSPC)
	}
	return n, nil
}

func (f *memFile) applyUnsyncedWriteLocked(p []byte, off int64) {
	before := f.n.live.size
	f.n.live.writeAt(p, off)
	f.countGrowthLocked(f.n.live.size - before)
	f.n.mod = int64(f.m.steps)

	var data []byte
	if isAllZeroBytes(p) {
		data = zeroes[:len(p)]
	} else {
		data = bytes.Clone(p)
	}
	f.m.recordUnsyncedChangeLocked(&unsyncedChange{kind: effectWrite, node: f.n, off: off, data: data})
}

// countGrowthLocked adds to the used space, unless the file was removed and no longer counts.
func (f *memFile) countGrowthLocked(delta int64) {
	if f.n.links > 0 {
		f.m.used += delta
	}
}

func (f *memFile) Truncate(size int64) error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()

	err := f.checkUsableLocked(true)
	if err == nil && size < 0 {
		err = syscall.EINVAL
	}
	if err == nil {
		err = f.m.countIOStepLocked()
	}
	if err != nil {
		return newPathError("truncate", f.name, err)
	}

	f.countGrowthLocked(size - f.n.live.size)
	f.n.live.truncate(size)
	f.n.mod = int64(f.m.steps)
	f.m.recordUnsyncedChangeLocked(&unsyncedChange{kind: effectTruncate, node: f.n, off: size})
	return nil
}

func (f *memFile) Sync() error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()

	err := f.checkUsableLocked(false)
	if err == nil {
		err = f.m.countIOStepLocked()
	}
	if err != nil {
		return newPathError("sync", f.name, err)
	}

	f.m.syncFileLocked(f.n)
	return nil
}

// DropUnsynced models a failed fsync, after which Linux marks dirty pages clean. The process still
// sees its changes and later syncs succeed, but a power failure loses them.
func (f *memFile) DropUnsynced() {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	f.m.dropUnsyncedChangesLocked(f.n)
}

func (f *memFile) Size() (int64, error) {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if err := f.checkUsableLocked(false); err != nil {
		return 0, newPathError("stat", f.name, err)
	}
	return f.n.live.size, nil
}

func (f *memFile) Close() error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if f.closed {
		return newPathError("close", f.name, fs.ErrClosed)
	}
	f.closed = true
	return nil
}
