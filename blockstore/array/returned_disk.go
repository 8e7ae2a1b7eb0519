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

// canRejoinAs reports whether x holds a former disk of this array that can take the place of m.
func (a *Array) canRejoinAs(x *dirInfo, m *memberDisk) bool {
	if x.super != nil {
		return x.super.array == a.id && x.super.diskIndex == m.diskIndex
	}
	if !x.hasCorruptSuperblock {
		return false
	}
	// The log's checksums cover the array ID. Units of another slot would fail their own checksums.
	_, _, err := findNewestMetadataLog(x.fs, x.Dir, a.id)
	return err == nil
}

// rejoinReturnedDisk starts the rebuild of a failed disk that startup has found again.
func (a *Array) rejoinReturnedDisk() {
	for _, m := range a.memberDisks() {
		if m.returned == nil {
			continue
		}
		if err := a.rejoinDisk(m, m.returned); err != nil {
			a.emitEvent(Event{Kind: RebuildStopped, Dir: m.dir, Err: err})
		}
	}
}

// findReturnedDisk returns the directory that can rejoin as the failed disk m, or nil. It prefers m
// itself to the disks that m has replaced.
func (a *Array) findReturnedDisk(m *memberDisk, dirInfos []*dirInfo) *dirInfo {
	i := slices.IndexFunc(dirInfos, func(x *dirInfo) bool { return x.diskID() == m.id })
	if i < 0 {
		i = slices.IndexFunc(dirInfos, func(x *dirInfo) bool { return a.canRejoinAs(x, m) })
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
	fail := func(m *memberDisk, reason string) {
		m.returned = m.inspected
		_ = a.markDiskFailed(m, errors.New("it is stale: "+reason)) // fails only for a shortage
	}

	var lagging []*memberDisk
	for _, m := range a.memberDisks() {
		end := ends[m.diskIndex]
		switch {
		case !m.hasState(Active):
		case end.highestGen < newest.gen:
			fail(m, "it lacks the current log")
		case end.seq != 0 && end.seq+maxLagAfterCrash < newest.seq:
			lagging = append(lagging, m)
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

	return a.joinDisk(old, dir, func(m *memberDisk) error {
		if err := a.removeOrphanedStripeUnits(m); err != nil {
			return err
		}
		// A full disk needs its reserve for the new log.
		if err := m.shrinkFile(path.Join(m.dir, reservedSpaceFile), 0); err != nil {
			return err
		}
		return a.saveFormerLog(m, dir.super)
	})
}

// saveFormerLog creates formerLogFile on a disk that has returned with the superblock s. It keeps an
// existing one, because after an interrupted attempt, the disk's log is newer than its units.
func (a *Array) saveFormerLog(m *memberDisk, s *superblock) error {
	name := path.Join(m.dir, formerLogFile)
	if _, err := m.fs.Stat(name); !isNotExist(err) {
		return err
	}

	wasActive := s != nil && s.table[s.diskIndex].state == Active
	log, _, err := findNewestMetadataLog(m.fs, m.dir, a.id)
	if err != nil || !wasActive {
		return m.fs.Publish(name, func(io.Writer) error { return nil })
	}
	if err := m.fs.Rename(metadataLogPath(m.dir, log.gen), name); err != nil {
		return err
	}
	return m.fs.SyncDir(path.Dir(name))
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
func (a *Array) loadFormerTree(m *memberDisk) (*dirTree, error) {
	if tree := m.formerTree.Load(); tree != nil {
		return tree, nil
	}

	tree, err := a.replayFormerLog(m)
	if isOutOfResources(err) {
		return nil, err
	}
	if err != nil {
		tree = newDirTree()
	}
	m.formerTree.Store(tree)
	return tree, nil
}

func (a *Array) replayFormerLog(m *memberDisk) (*dirTree, error) {
	name := path.Join(m.dir, formerLogFile)
	file, err := m.fs.Open(name)
	if err != nil {
		return nil, err
	}
	header := make([]byte, batchHeaderSize)
	if err := errors.Join(vfs.ReadFull(file, header, 0), file.Close()); err != nil {
		return nil, err
	}

	gen := binary.BigEndian.Uint64(header[16:]) // the file's name no longer has it
	log, err := scanMetadataLog(m.fs, name, a.id, gen)
	if err != nil {
		return nil, err
	}
	return log.replay()
}

// readOldUnit adds to a stripe that has been read the unit that the rebuilding disk m has kept, if
// that is current. It fails only for a shortage of resources.
func (a *Array) readOldUnit(
	n *inode, state *fileState, m *memberDisk, g *stripeGroup, row int, v fileView, infos *[maxRows]stripeReadResult,
) (isCurrent bool, err error) {
	result := &infos[row]
	a.readStripeUnitsFromDisk(n, state, g, row, row+1, v.slotMap, m, func(int, int) bool { return true }, infos)
	if err := result.checkDescriptors(); err != nil {
		return false, err
	}

	isCurrent, err = a.isOldUnitCurrent(n, m, result, g.first+int64(row), v)
	if !isCurrent {
		result.units[m.diskIndex] = unitInfo{lacksDescriptor: err != nil}
		return false, err
	}
	a.markBadStripeUnits(g, n.id, row, result)
	return true, nil
}

// recoverStripeWithOldUnit handles a stripe that the rebuild of m cannot reconstruct from the other
// disks. If m still has the current unit, it uses that, and reports whether it was enough.
// Otherwise it invalidates the unit on m, which a later read could not tell from a current one.
func (a *Array) recoverStripeWithOldUnit(
	n *inode, state *fileState, m *memberDisk, input *survivingStripeUnits, row int, v fileView,
) (ok bool, err error) {
	if err := a.checkCanRebuild(m); err != nil {
		return false, err // the stripe is intact if the second failed disk returns
	}
	g, result := input.g, &input.infos[row]
	stripe := g.first + int64(row)
	isCurrent, err := a.readOldUnit(n, state, m, g, row, v, &input.infos)
	if err != nil {
		return false, err
	}
	if !isCurrent {
		fileKind, off := a.stripeUnitFileAndOffset(stripe, lookupStripeLocation(v.slotMap, stripe))
		if err := state.writeStripeUnits(n, m, fileKind, zeroes[:unitHeader], off); err != nil {
			return false, a.failRebuild(m, err)
		}
		return false, nil
	}

	if !slices.Contains(m.filesToRepair, n.id) {
		m.filesToRepair = append(m.filesToRepair, n.id)
	}
	_, cause := a.reconstructStripeUnit(g, n.id, row, result, v.stripeLength(a, stripe))
	return cause == nil, nil
}

// repairFilesAfterRebuild rewrites the bad units of other disks that m has made up for. During the
// rebuild, a failure of such a write would have lost the array.
func (a *Array) repairFilesAfterRebuild(m *memberDisk) {
	for _, id := range m.filesToRepair {
		if n, state := a.acquireFileReference(id); n != nil {
			_ = a.verifyFile(a.rebuild.ctx, n, state, &Report{}, nil) // the next scrub tries again
			_ = a.dropFileReference(n, state)                         // and so does the file's next sync
		}
	}
}

// isOldUnitCurrent reports whether the unit that m has kept provably belongs to the stripe's latest
// write.
func (a *Array) isOldUnitCurrent(n *inode, m *memberDisk, result *stripeReadResult, stripe int64, v fileView) (bool, error) {
	var latestWrite uint64
	for p := range a.geo.Members() {
		// A disk that a short stripe does not reach may have a unit of an earlier, longer one.
		dataIndex := a.geo.DataIndex(a.stripeIndexForParityRotation(n.id, stripe), p)
		if p != m.diskIndex && a.stripeUnitLength(dataIndex, v.stripeLength(a, stripe)) > 0 {
			latestWrite = max(latestWrite, result.units[p].writeSeq)
		}
	}
	if latestWrite != 0 {
		return result.units[m.diskIndex].writeSeq == latestWrite, nil
	}

	// A stripe of one data unit is on only two disks, so no header is left to compare with.
	tree, err := a.loadFormerTree(m)
	if err != nil {
		return false, err
	}
	former := tree.files[n.id]
	if former == nil {
		return false, nil
	}
	hasSameLayout := former.loggedSize == v.size && maps.Equal(former.slotMap, v.slotMap)
	return hasSameLayout && former.mod.Load() == n.mod.Load(), nil
}
