package array

import (
	"encoding/binary"
	"errors"
	"io"
	"maps"
	"math"
	"path"
	"slices"

	"redoubt/vfs"
)

// A disk that returns joins with a new ID, and is rebuilt like a new one. But its stripe units are
// overwritten in place, not erased first: where another disk has a bad sector, the stripe needs
// them. Until the rebuild has passed its file, a unit is used only then, and if provably current.

// formerLogFile is the last metadata log that a returned disk wrote while it was active, or empty if
// there is none. It shows which files have not changed since.
const formerLogFile = metaDir + "/former"

// canRejoinAs reports whether dir holds a former member that can take the given disk's place.
func (a *Array) canRejoinAs(dir *dirInfo, disk *memberDisk) bool {
	if dir.super != nil {
		return dir.super.array == a.id && dir.super.diskIndex == disk.diskIndex
	}
	if !dir.hasCorruptSuperblock {
		return false
	}

	// The log's checksums cover the array ID. Units of another slot would fail their own checksums.
	_, _, err := findNewestMetadataLog(dir.fs, dir.Dir, a.id)
	return err == nil
}

// rejoinReturnedDisk starts the rebuild of a failed disk that startup has found again.
func (a *Array) rejoinReturnedDisk() {
	for _, disk := range a.memberDisks() {
		if disk.returned == nil {
			continue
		}
		if err := a.rejoinDisk(disk, disk.returned); err != nil {
			a.emitEvent(Event{Kind: RebuildStopped, Dir: disk.dir, Err: err})
		}
	}
}

// findReturnedDisk returns the directory that can rejoin as a failed disk, or nil. It prefers that
// disk itself to the ones that it has replaced.
func (a *Array) findReturnedDisk(disk *memberDisk, dirInfos []*dirInfo) *dirInfo {
	i := slices.IndexFunc(dirInfos, func(x *dirInfo) bool { return x.diskID() == disk.id })
	if i < 0 {
		i = slices.IndexFunc(dirInfos, func(x *dirInfo) bool { return a.canRejoinAs(x, disk) })
	}
	if i < 0 {
		return nil
	}
	return dirInfos[i]
}

// logEnd describes how far the metadata log of a disk reaches.
type logEnd struct {
	highestGen uint64 // the generation of the newest log file, usable or not
	seq        uint64 // the sequence number of the last batch, or 0 if corruption hides it
}

// maxLagAfterCrash is the number of batches by which a crash can leave the log of an active disk
// behind the others, since a flush begins only after the previous one has reached every disk.
const maxLagAfterCrash = 1

// failOutdatedDisks makes the disks rejoin that have missed writes without ever failing, such as one
// that was replaced by its copy. ends is indexed like the disks.
func (a *Array) failOutdatedDisks(newest *diskLog, ends []logEnd) {
	if newest.lastKind != batchFlush {
		return // a crash may have kept the checkpoint from reaching every disk
	}
	fail := func(disk *memberDisk, reason string) {
		disk.returned = disk.inspected
		_ = a.markDiskFailed(disk, errors.New("it is stale: "+reason)) // fails only for a shortage
	}

	var lagging []*memberDisk
	for _, disk := range a.memberDisks() {
		end := ends[disk.diskIndex]
		switch {
		case !disk.hasState(Active):
		case end.highestGen < newest.gen:
			fail(disk, "it lacks the current log")
		case end.seq != 0 && end.seq+maxLagAfterCrash < newest.seq:
			lagging = append(lagging, disk)
		}
	}

	// A truncated log lags too, on a disk whose units are intact. So this weaker evidence must not
	// cost the array a second disk.
	if len(lagging) == 1 && a.countMembers(Active) == a.geo.Members() {
		fail(lagging[0], "its log lacks the last changes")
	}
}

// outdateCopiesOfDisks appends enough empty batches to the log that the next startup recognizes any
// copy of a disk that was made before the call. Such a copy may lack units even if it has every
// other batch, because its files were copied at different times.
func (a *Array) outdateCopiesOfDisks() {
	for range maxLagAfterCrash + 1 {
		_ = a.flushMetadataLogUpTo(math.MaxUint64) // after a failure, this is like a crash
	}
}

// rejoinDisk puts dir, for which canRejoinAs holds, in place of old and starts its rebuild.
func (a *Array) rejoinDisk(old *memberDisk, dir *dirInfo) error {
	if old.hasState(Failed) {
		old.close() // it may still hold the directory's lock
	}
	if err := a.flushMetadataLog(); err != nil { // only a durable deletion makes stripe units orphans
		return err
	}

	return a.joinDisk(old, dir, func(disk *memberDisk) error {
		if err := a.removeOrphanedStripeUnits(disk); err != nil {
			return err
		}
		// A full disk needs its reserve for the new log.
		if err := disk.shrinkFile(path.Join(disk.dir, reservedSpaceFile), 0); err != nil {
			return err
		}
		return a.saveFormerLog(disk, dir.super)
	})
}

// saveFormerLog creates formerLogFile on a disk that has returned with the given superblock. It
// keeps an existing file, because after an interrupted attempt, the disk's log is newer than its
// units.
func (a *Array) saveFormerLog(disk *memberDisk, super *superblock) error {
	name := path.Join(disk.dir, formerLogFile)
	if _, err := disk.fs.Stat(name); !isNotExist(err) {
		return err
	}

	wasActive := super != nil && super.table[super.diskIndex].state == Active
	log, _, err := findNewestMetadataLog(disk.fs, disk.dir, a.id)
	if err != nil || !wasActive {
		return disk.fs.Publish(name, func(io.Writer) error { return nil })
	}
	if err := disk.fs.Rename(metadataLogPath(disk.dir, log.gen), name); err != nil {
		return err
	}
	return disk.fs.SyncDir(path.Dir(name))
}

// removeFormerLog durably frees the former log, if any, of a disk that has been rebuilt.
func (m *memberDisk) removeFormerLog() error {
	m.formerTree.Store(nil)
	if err := m.fs.Remove(path.Join(m.dir, formerLogFile)); err != nil && !isNotExist(err) {
		return err
	}
	return m.fs.SyncDir(path.Join(m.dir, metaDir))
}

// loadFormerTree replays the disk's formerLogFile, once. Without a usable one, the tree is empty.
func (a *Array) loadFormerTree(disk *memberDisk) (*dirTree, error) {
	if tree := disk.formerTree.Load(); tree != nil {
		return tree, nil
	}

	tree, err := a.replayFormerLog(disk)
	if isOutOfResources(err) {
		return nil, err
	}
	if err != nil {
		tree = newDirTree()
	}
	disk.formerTree.Store(tree)
	return tree, nil
}

func (a *Array) replayFormerLog(disk *memberDisk) (*dirTree, error) {
	name := path.Join(disk.dir, formerLogFile)
	file, err := disk.fs.Open(name)
	if err != nil {
		return nil, err
	}
	header := make([]byte, batchHeaderSize)
	if err := errors.Join(vfs.ReadFull(file, header, 0), file.Close()); err != nil {
		return nil, err
	}

	gen := binary.BigEndian.Uint64(header[16:]) // the file's name no longer has it
	log, err := scanMetadataLog(disk.fs, name, a.id, gen)
	if err != nil {
		return nil, err
	}
	return log.replay()
}

// readOldUnit adds to a stripe that has been read the unit that the rebuilding disk has kept, if
// that is current. It fails only for a shortage of resources.
func (a *Array) readOldUnit(
	file *inode, state *fileState, disk *memberDisk,
	group *stripeGroup, row int, view fileView, results *[maxRows]stripeReadResult,
) (isCurrent bool, err error) {
	result := &results[row]
	wantAll := func(int, int) bool { return true }
	a.readStripeUnitsFromDisk(file, state, group, row, row+1, view.slotMap, disk, wantAll, results)
	if err := result.checkDescriptors(); err != nil {
		return false, err
	}

	isCurrent, err = a.isOldUnitCurrent(file, disk, result, group.first+int64(row), view)
	if !isCurrent {
		result.units[disk.diskIndex] = unitInfo{lacksDescriptor: err != nil}
		return false, err
	}
	a.markBadStripeUnits(group, file.id, row, result)
	return true, nil
}

// recoverStripeWithOldUnit handles a stripe that a rebuild cannot reconstruct from the other disks.
// If the rebuilding disk still has the current unit, it uses that, and reports whether it was enough.
// Otherwise it invalidates that disk's unit, which a later read could not tell from a current one.
func (a *Array) recoverStripeWithOldUnit(
	file *inode, state *fileState, disk *memberDisk, input *survivingStripeUnits, row int, view fileView,
) (ok bool, err error) {
	if err := a.checkCanRebuild(disk); err != nil {
		return false, err // the stripe is intact if the second failed disk returns
	}

	group, result := input.group, &input.results[row]
	stripe := group.first + int64(row)
	isCurrent, err := a.readOldUnit(file, state, disk, group, row, view, &input.results)
	if err != nil {
		return false, err
	}

	if !isCurrent {
		fileKind, off := a.stripeUnitFileAndOffset(stripe, lookupStripeLocation(view.slotMap, stripe))
		if err := state.writeStripeUnits(file, disk, fileKind, zeroes[:unitHeader], off); err != nil {
			return false, a.failRebuild(disk, err)
		}
		return false, nil
	}

	if !slices.Contains(disk.filesToRepair, file.id) {
		disk.filesToRepair = append(disk.filesToRepair, file.id)
	}
	_, cause := a.reconstructStripeUnit(group, file.id, row, result, view.stripeLength(a, stripe))
	return cause == nil, nil
}

// repairFilesAfterRebuild rewrites the bad units of other disks that a rebuilt disk has made up for.
// During the rebuild, a failure of such a write would have lost the array.
func (a *Array) repairFilesAfterRebuild(disk *memberDisk) {
	for _, id := range disk.filesToRepair {
		if file, state := a.acquireFileReference(id); file != nil {
			_ = a.verifyFile(a.background.ctx, file, state, &Report{}, nil) // the next scrub tries again
			_ = a.dropFileReference(file, state)                            // and so does the file's next sync
		}
	}
}

// isOldUnitCurrent reports whether the unit that a returned disk has kept provably belongs to the
// stripe's latest write.
func (a *Array) isOldUnitCurrent(
	file *inode, disk *memberDisk, result *stripeReadResult, stripe int64, view fileView,
) (bool, error) {
	var latestWrite uint64
	for diskIndex := range a.geo.Members() {
		// A disk that a short stripe does not reach may have a unit of an earlier, longer one.
		dataIndex := a.geo.DataIndex(a.stripeIndexForParityRotation(file.id, stripe), diskIndex)
		if diskIndex != disk.diskIndex && a.stripeUnitLength(dataIndex, view.stripeLength(a, stripe)) > 0 {
			latestWrite = max(latestWrite, result.units[diskIndex].writeSeq)
		}
	}
	if latestWrite != 0 {
		return result.units[disk.diskIndex].writeSeq == latestWrite, nil
	}

	// A stripe of one data unit is on only two disks, so no header is left to compare with.
	tree, err := a.loadFormerTree(disk)
	if err != nil {
		return false, err
	}
	former := tree.files[file.id]
	if former == nil {
		return false, nil
	}

	hasSameLayout := former.loggedSize == view.size && maps.Equal(former.slotMap, view.slotMap)
	return hasSameLayout && former.mod.Load() == file.mod.Load(), nil
}
