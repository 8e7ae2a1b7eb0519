package array

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"syscall"

	"redoubt/vfs"
)

// diskUnitFiles holds the open files that store one array file's stripe units on one disk. It
// records which disk they belong to, so that they can be reopened after a disk replacement.
type diskUnitFiles struct {
	mu    sync.Mutex // guards the fields below, and is held while opening a file
	m     *memberDisk
	file  [2]vfs.File // the main file and the copy-on-write file, opened lazily
	write [2]bool
	dirty [2]bool // whether each file was written since the last sync
	// needDirSync means that the next sync must also sync the files' directory. It is set whenever
	// a file is opened for writing, because even an existing file's directory entry may be
	// unsynced.
	needDirSync bool
}

// openStripeUnitFile opens the main or the copy-on-write file that holds an array file's stripe
// units on one disk. For writing, it creates the file if needed.
//
// The files stay open until the fileState is freed, because a block is written in thousands of
// packets and an open would cost more than each write.
func (s *fileState) openStripeUnitFile(n *inode, m *memberDisk, fileKind int, write bool) (vfs.File, error) {
	c := &s.unitFiles[m.diskIndex]
	c.mu.Lock()
	defer c.mu.Unlock()
	if m.hasState(Failed) { // see closeFailedDisk
		return nil, fmt.Errorf("array: %s has failed: %w", m.dir, syscall.EIO)
	}
	// If the disk was replaced since the last call, close the old disk's files.
	if c.m != m {
		c.close()
		c.m = m
		c.write = [2]bool{}
		c.dirty = [2]bool{}
		c.needDirSync = false
	}
	if c.file[fileKind] != nil && (!write || c.write[fileKind]) {
		return c.file[fileKind], nil
	}
	name := stripeUnitPath(m.dir, n.id, fileKind)
	if !write {
		f, err := m.fs.Open(name)
		if err == nil {
			c.file[fileKind] = f
		}
		return f, err
	}
	f, err := m.fs.OpenWrite(name)
	if errors.Is(err, fs.ErrNotExist) {
		if err = m.createStripeUnitDirIfMissing(n.id); err == nil {
			f, err = m.fs.Create(name)
		}
	}
	if err != nil {
		return nil, err
	}
	if c.file[fileKind] != nil {
		old := c.file[fileKind]
		defer old.Close() // concurrent readers get ErrClosed and retry; see readStripeUnits
	}
	c.file[fileKind], c.write[fileKind] = f, true
	c.needDirSync = true
	return f, nil
}

func (d *diskUnitFiles) close() {
	for i, f := range d.file {
		if f != nil {
			_ = f.Close() // ignore close errors: data that must be durable was already synced
			d.file[i] = nil
		}
	}
}

// readStripeUnits reads stripe units from disk m. After an error it probes the disk, and marks it
// as failed if the probe fails; otherwise only these units are bad.
func (s *fileState) readStripeUnits(a *Array, n *inode, m *memberDisk, fileKind int, p []byte, off int64) (int, error) {
	f, err := s.openStripeUnitFile(n, m, fileKind, false)
	got := 0
	if err == nil {
		got, err = f.ReadAt(p, off)
		if errors.Is(err, fs.ErrClosed) {
			if f, err = s.openStripeUnitFile(n, m, fileKind, false); err == nil { // retry: another goroutine closed the file to reopen it for writing
				got, err = f.ReadAt(p, off)
			}
		}
		if got == len(p) && isEOF(err) {
			err = nil
		}
	}
	if err != nil && !isEOF(err) {
		if perr := a.verifySuperblock(m); perr != nil {
			_ = a.markDiskFailed(m, fmt.Errorf("%w (reading: %w)", perr, err))
		}
	}
	return got, err
}

func (s *fileState) writeStripeUnits(n *inode, m *memberDisk, fileKind int, p []byte, off int64) error {
	f, err := s.openStripeUnitFile(n, m, fileKind, true)
	if err != nil {
		return err
	}
	c := &s.unitFiles[m.diskIndex]
	c.mu.Lock()
	c.dirty[fileKind] = true
	c.mu.Unlock()
	err = writeOverBadSectors(f, p, off)
	if err == nil && len(p) >= minFlushHintSize {
		_ = vfs.FlushHint(f, off, int64(len(p))) // a failed writeback hint is harmless
	}
	return err
}

// syncStripeUnitsLocked syncs the stripe units that the files have on this disk, and their directory
// entries. The caller must hold fileState.io of each.
//
// The dirty flags are read before the sync and cleared after it. No write can intervene, because
// writers either hold fileState.io or are background writes, which it waits for first.
func (m *memberDisk) syncStripeUnitsLocked(files ...heldFile) error {
	var dirty []vfs.File
	var dirs []string
	for _, f := range files {
		f.state.pendingWrites.Wait()
		unsynced, needDirSync := f.state.unitFiles[m.diskIndex].listUnsynced(m)
		dirty = append(dirty, unsynced...)
		if dir := stripeUnitDir(m.dir, f.n.id); needDirSync && !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
	}

	if err := vfs.SyncFiles(dirty...); err != nil {
		return err
	}
	for _, dir := range dirs {
		if err := m.fs.SyncDir(dir); err != nil {
			return err
		}
	}

	for _, f := range files {
		f.state.unitFiles[m.diskIndex].markSynced(m)
	}
	return nil
}

// listUnsynced returns the files that were written since their last sync, if they are on disk m.
func (d *diskUnitFiles) listUnsynced(m *memberDisk) (files []vfs.File, needDirSync bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.m != m {
		return nil, false
	}

	for kind, f := range d.file {
		if f != nil && d.dirty[kind] {
			files = append(files, f)
		}
	}
	return files, d.needDirSync
}

func (d *diskUnitFiles) markSynced(m *memberDisk) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.m == m {
		d.dirty, d.needDirSync = [2]bool{}, false
	}
}

// trimUnitFilesLocked frees the space behind the last home location and the last slot in use. All
// changes of the file must be durable, and the caller must hold fileState.io.
func (a *Array) trimUnitFilesLocked(n *inode, state *fileState) {
	state.needTrim = false
	var sizes [2]int64
	for stripe := int64(0); stripe*a.geo.StripeBytes() < n.loggedSize; stripe++ {
		// A truncated stripe keeps its units whole, because their checksums cover the old length.
		fileKind, off := a.stripeUnitFileAndOffset(stripe, lookupStripeLocation(n.slotMap, stripe))
		sizes[fileKind] = max(sizes[fileKind], off+stripeUnitSizeWithHeader(a.geo.Unit))
	}
	for _, m := range a.memberDisks() {
		for fileKind, size := range sizes {
			if m.isWritable() {
				_ = m.shrinkFile(stripeUnitPath(m.dir, n.id, fileKind), size) // a failure costs only space
			}
		}
	}
}

// unitFileBatch collects stripe unit files on one disk, to sync them together. It has its own
// handles, so the array's files may be closed or deleted in the meantime.
type unitFileBatch struct {
	m     *memberDisk
	files []vfs.File
	dirs  []string
}

// add adds the files that hold unsynced stripe units of n.
func (b *unitFileBatch) add(n *inode, state *fileState) error {
	c := &state.unitFiles[b.m.diskIndex]
	c.mu.Lock()
	defer c.mu.Unlock()
	for fileKind, dirty := range c.dirty {
		if !dirty || c.m != b.m {
			continue
		}
		f, err := b.m.fs.OpenWrite(stripeUnitPath(b.m.dir, n.id, fileKind))
		if err != nil {
			return err
		}
		b.files = append(b.files, f)
		if dir := stripeUnitDir(b.m.dir, n.id); !slices.Contains(b.dirs, dir) {
			b.dirs = append(b.dirs, dir)
		}
	}
	return nil
}

// sync makes the files and their names durable.
func (b *unitFileBatch) sync() error {
	if err := vfs.SyncFiles(b.files...); err != nil {
		return err
	}
	for _, dir := range b.dirs {
		if err := b.m.fs.SyncDir(dir); err != nil && !isNotExist(err) { // see releaseStripeUnitDir
			return err
		}
	}
	return nil
}

func (b *unitFileBatch) close() {
	for _, f := range b.files {
		_ = f.Close() // nothing was written through this handle
	}
}
