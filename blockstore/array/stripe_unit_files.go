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
	disk  *memberDisk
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
func (s *fileState) openStripeUnitFile(
	file *inode, disk *memberDisk, fileKind int, write bool,
) (vfs.File, error) {
	files := &s.unitFiles[disk.diskIndex]
	files.mu.Lock()
	defer files.mu.Unlock()
	if disk.hasState(Failed) { // see closeFailedDisk
		return nil, fmt.Errorf("array: %s has failed: %w", disk.dir, syscall.EIO)
	}

	// If the disk was replaced since the last call, close the old disk's files.
	if files.disk != disk {
		files.close()
		files.disk = disk
		files.write = [2]bool{}
		files.dirty = [2]bool{}
		files.needDirSync = false
	}
	if files.file[fileKind] != nil && (!write || files.write[fileKind]) {
		return files.file[fileKind], nil
	}

	name := stripeUnitPath(disk.dir, file.id, fileKind)
	if !write {
		unitFile, err := disk.fs.Open(name)
		if err == nil {
			files.file[fileKind] = unitFile
		}
		return unitFile, err
	}

	unitFile, err := disk.fs.OpenWrite(name)
	if errors.Is(err, fs.ErrNotExist) {
		if err = disk.createStripeUnitDirIfMissing(file.id); err == nil {
			unitFile, err = disk.fs.Create(name)
		}
	}
	if err != nil {
		return nil, err
	}

	if files.file[fileKind] != nil {
		old := files.file[fileKind]
		defer old.Close() // concurrent readers get ErrClosed and retry; see readStripeUnits
	}
	files.file[fileKind], files.write[fileKind] = unitFile, true
	files.needDirSync = true
	return unitFile, nil
}

func (d *diskUnitFiles) close() {
	for i, f := range d.file {
		if f != nil {
			_ = f.Close() // ignore close errors: data that must be durable was already synced
			d.file[i] = nil
		}
	}
}

// readStripeUnits reads stripe units from a disk. After an error it probes the disk, and marks it
// as failed if the probe fails; otherwise only these units are bad.
func (s *fileState) readStripeUnits(
	a *Array, file *inode, disk *memberDisk, fileKind int, p []byte, off int64,
) (int, error) {
	unitFile, err := s.openStripeUnitFile(file, disk, fileKind, false)
	bytesRead := 0
	if err == nil {
		bytesRead, err = unitFile.ReadAt(p, off)
		if errors.Is(err, fs.ErrClosed) {
			// Another goroutine has closed the file to reopen it for writing, so try again.
			unitFile, err = s.openStripeUnitFile(file, disk, fileKind, false)
			if err == nil {
				bytesRead, err = unitFile.ReadAt(p, off)
			}
		}
		if bytesRead == len(p) && isEOF(err) {
			err = nil
		}
	}

	if err != nil && !isEOF(err) {
		if probeErr := a.verifySuperblock(disk); probeErr != nil {
			_ = a.markDiskFailed(disk, fmt.Errorf("%w (reading: %w)", probeErr, err))
		}
	}
	return bytesRead, err
}

func (s *fileState) writeStripeUnits(file *inode, disk *memberDisk, fileKind int, p []byte, off int64) error {
	unitFile, err := s.openStripeUnitFile(file, disk, fileKind, true)
	if err != nil {
		return err
	}

	files := &s.unitFiles[disk.diskIndex]
	files.mu.Lock()
	files.dirty[fileKind] = true
	files.mu.Unlock()

	err = writeOverBadSectors(unitFile, p, off)
	if err == nil && len(p) >= minFlushHintSize {
		_ = vfs.FlushHint(unitFile, off, int64(len(p))) // a failed writeback hint is harmless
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
	for _, held := range files {
		held.state.pendingWrites.Wait()
		unsynced, needDirSync := held.state.unitFiles[m.diskIndex].listUnsynced(m)
		dirty = append(dirty, unsynced...)
		if dir := stripeUnitDir(m.dir, held.inode.id); needDirSync && !slices.Contains(dirs, dir) {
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

	for _, held := range files {
		held.state.unitFiles[m.diskIndex].markSynced(m)
	}
	return nil
}

// listUnsynced returns the files that were written since their last sync, if they are on the given
// disk.
func (d *diskUnitFiles) listUnsynced(disk *memberDisk) (files []vfs.File, needDirSync bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.disk != disk {
		return nil, false
	}

	for kind, f := range d.file {
		if f != nil && d.dirty[kind] {
			files = append(files, f)
		}
	}
	return files, d.needDirSync
}

func (d *diskUnitFiles) markSynced(disk *memberDisk) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.disk == disk {
		d.dirty, d.needDirSync = [2]bool{}, false
	}
}

// trimUnitFilesLocked frees the space behind the last home location and the last slot in use. All
// changes of the file must be durable, and the caller must hold fileState.io.
func (a *Array) trimUnitFilesLocked(file *inode, state *fileState) {
	state.needTrim = false
	var sizes [2]int64
	for stripe := int64(0); stripe*a.geo.StripeBytes() < file.loggedSize; stripe++ {
		// A truncated stripe keeps its units whole, because their checksums cover the old length.
		fileKind, off := a.stripeUnitFileAndOffset(stripe, lookupStripeLocation(file.slotMap, stripe))
		sizes[fileKind] = max(sizes[fileKind], off+stripeUnitSizeWithHeader(a.geo.Unit))
	}

	for _, disk := range a.memberDisks() {
		for fileKind, size := range sizes {
			if disk.isWritable() {
				// A failure costs only space.
				_ = disk.shrinkFile(stripeUnitPath(disk.dir, file.id, fileKind), size)
			}
		}
	}
}

// unitFileBatch collects stripe unit files on one disk, to sync them together. It has its own
// handles, so the array's files may be closed or deleted in the meantime.
type unitFileBatch struct {
	disk  *memberDisk
	files []vfs.File
	dirs  []string
}

// add adds the files that hold unsynced stripe units of an array file.
func (b *unitFileBatch) add(file *inode, state *fileState) error {
	files := &state.unitFiles[b.disk.diskIndex]
	files.mu.Lock()
	defer files.mu.Unlock()

	for fileKind, dirty := range files.dirty {
		if !dirty || files.disk != b.disk {
			continue
		}
		unitFile, err := b.disk.fs.OpenWrite(stripeUnitPath(b.disk.dir, file.id, fileKind))
		if err != nil {
			return err
		}

		b.files = append(b.files, unitFile)
		if dir := stripeUnitDir(b.disk.dir, file.id); !slices.Contains(b.dirs, dir) {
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
		if err := b.disk.fs.SyncDir(dir); err != nil && !isNotExist(err) { // see releaseStripeUnitDir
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
