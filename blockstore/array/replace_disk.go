package array

import (
	"crypto/rand"
	"errors"
	"fmt"
	"path"
	"slices"

	"redoubt/vfs"
)

var errSlotFilled = errors.New("another disk has filled the slot in the meantime")

// ProbeDisk reports whether dir is an active disk that completes a write. If the write fails, so
// does the disk: an idle array may not have noticed that it is dead.
func (a *Array) ProbeDisk(dir string) bool {
	for _, disk := range a.memberDisks() {
		if disk.dir != dir || !disk.hasState(Active) {
			continue
		}

		err := a.verifySuperblock(disk)
		if err == nil {
			err = disk.rewriteSuperblock()
		}
		if err != nil {
			_ = a.markDiskFailed(disk, err) // fails only for a shortage of resources
		}
		return disk.hasState(Active)
	}
	return false
}

// ReplaceWithMember is like Replace, but the new directory may have its own file system. It fails
// unless all other disks are active, because the rebuild reads all of them.
func (a *Array) ReplaceWithMember(oldDir string, replacement Member) error {
	replacement.Dir = path.Clean(replacement.Dir)
	fsys := a.cfg.memberDiskFileSystem(replacement)
	if replacement.Dir == "." || fsys == nil {
		return fmt.Errorf("array: %q is not a directory, or has no file system", replacement.Dir)
	}

	var target *memberDisk
	for _, disk := range a.memberDisks() {
		if disk.dir == path.Clean(oldDir) || disk.dir == oldDir {
			target = disk
		} else if disk.baseFS == fsys && classifyDirOverlap(disk.dir, replacement.Dir) != dirsDisjoint {
			return fmt.Errorf("array: %s and the disk %s are the same directory, or one is inside the other",
				replacement.Dir, disk.dir)
		}
	}

	if target == nil {
		return fmt.Errorf("array: %s is not a disk of this array", oldDir)
	}
	if target.baseFS == fsys && classifyDirOverlap(target.dir, replacement.Dir) == dirsNested {
		return fmt.Errorf("array: one of %s and %s is inside the other", target.dir, replacement.Dir)
	}

	for _, disk := range a.memberDisks() {
		if disk != target && !disk.hasState(Active) {
			return fmt.Errorf("array: %s can't be replaced while %s is %v",
				oldDir, disk.dir, State(disk.state.Load()))
		}
	}
	return a.replaceMemberDisk(target, replacement, fsys)
}

// replaceMemberDisk replaces a member disk with a new directory and starts the rebuild. The old
// disk leaves the array even if it still works.
func (a *Array) replaceMemberDisk(old *memberDisk, next Member, fsys vfs.FS) error {
	dir := inspectDiskDir(fsys, next, false)
	switch {
	case !old.hasState(Active) && a.canRejoinAs(dir, old):
		return a.rejoinDisk(old, dir)
	case dir.err != nil:
		return fmt.Errorf("array: %s: %w", next.Dir, dir.err)
	case dir.super != nil && dir.super.array != a.id:
		return fmt.Errorf("array: %s belongs to array %v, which is another one and may need it; "+
			"check that the right disk is mounted", next.Dir, dir.super.array)
	case dir.super != nil:
		return fmt.Errorf("array: %s already holds disk %d of this array, which is active; "+
			"check that the right disk is mounted, and empty the directory only if it is a leftover copy",
			next.Dir, dir.super.diskIndex)
	}
	return a.joinDisk(old, dir, a.checkNewDiskCapacity)
}

// joinDisk locks dir, calls prepare, puts the directory in place of old and starts its rebuild.
func (a *Array) joinDisk(old *memberDisk, dir *dirInfo, prepare func(*memberDisk) error) error {
	disk := &memberDisk{diskIndex: old.diskIndex, dir: dir.Dir}
	a.attachFileSystem(disk, dir)
	rand.Read(disk.id[:])
	disk.state.Store(uint32(Rebuilding))

	err := disk.createAndLockDir()
	if err == nil {
		err = prepare(disk)
	}
	if err == nil {
		err = a.swapInReplacementDisk(old, disk)
	}
	if err != nil {
		disk.close()
		return fmt.Errorf("array: %s cannot replace %s: %w", disk.dir, old.dir, err)
	}

	a.rebuild.startDiskRebuild(disk)
	return nil
}

// checkNewDiskCapacity rejects a replacement disk with too little free space for its share of the
// data. The share is an estimate, since files can grow during the rebuild.
func (a *Array) checkNewDiskCapacity(disk *memberDisk) error {
	usage, err := disk.fs.Usage(disk.dir)
	if err != nil {
		return err
	}
	share := a.estimateBytesOnDisk(disk.diskIndex, nil)
	if usage.Free < share {
		return fmt.Errorf("it is too small: %d bytes free, but each disk holds %d", usage.Free, share)
	}
	return nil
}

// estimateBytesOnDisk estimates how many bytes of the array's files one disk stores. It also
// calls visit, if not nil, with every file's ID.
func (a *Array) estimateBytesOnDisk(diskIndex int, visit func(id uint64)) (bytes int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for id, file := range a.tree.files {
		size := max(0, file.size.Load()-int64(len(file.loggedTail)))
		bytes += size / a.geo.StripeBytes() * stripeUnitSizeWithHeader(a.geo.Unit)

		// The last stripe may be too short to have a unit on this disk.
		rotation := a.stripeIndexForParityRotation(id, size/a.geo.StripeBytes())
		dataIndex := a.geo.DataIndex(rotation, diskIndex)
		if rest := a.stripeUnitLength(dataIndex, size%a.geo.StripeBytes()); rest > 0 {
			bytes += unitHeader + rest
		}

		if visit != nil {
			visit(id)
		}
	}
	return bytes
}

// swapInReplacementDisk makes a new disk part of the array in place of old:
//
//  1. The new disk gets a log and a superblock; the others are unchanged.
//  2. It receives writes instead of the old disk, and superblocksStale is set.
//  3. All superblocks record the new disk. Only then is anything acknowledged.
//
// A crash before step 3 leaves the old disk in place, with all acknowledged data.
func (a *Array) swapInReplacementDisk(old, disk *memberDisk) error {
	a.failDisksWithChangedPaths() // if they were all mounted over, the new disk is not ours to take
	a.logMu.Lock()
	defer a.logMu.Unlock()
	if err := a.persistDiskFailuresLocked(); err != nil {
		return err
	}

	oldDisks := a.memberDisks()
	if oldDisks[disk.diskIndex] != old {
		return errSlotFilled
	}
	newDisks := slices.Clone(oldDisks)
	newDisks[disk.diskIndex] = disk

	// The new disk's log gets the highest generation. Even if the replacement fails, the other disks
	// then need new logs, because replay stops at a batch of another generation.
	a.gen++
	a.needCheckpoint = true
	a.mu.Lock()
	view := a.tree.newCheckpointView()
	a.mu.Unlock()
	if err := disk.createMetadataLogFile(a.gen, view.encode(a.id, a.seq, a.gen)); err != nil {
		return err
	}

	a.events.Add(1)
	if err := disk.updateSuperblock(a.newSuperblock(disk, a.superblockDiskEntries(newDisks))); err != nil {
		return err
	}

	a.mu.Lock()
	disk.firstNewID.Store(a.tree.nextID)
	a.disks.Store(&newDisks)
	a.superblocksStale.Store(true)
	a.mu.Unlock()

	old.state.Store(uint32(Failed)) // errors of operations that still use it are no news
	old.close()
	a.runInBackground(func() { a.closeFailedDisk(old) })

	err := a.startLogGenerationLocked()
	a.reserved.Store(0) // the new disk has no reserve yet
	a.createReservedSpaceFilesLocked()
	if isOutOfResources(err) {
		return nil // the new disk is already a member; the next log flush retries the failed writes
	}
	return err
}
