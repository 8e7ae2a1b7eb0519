package array

import (
	"errors"
	"slices"
	"syscall"

	"redoubt/vfs"
)

// sectorSize is the unit in which a file system reads and writes its disk. A disk remaps a bad
// sector when all of it is written. To write a part, the kernel must read the rest, and fails.
const sectorSize = 4096

var errBadSector = errors.New("array: a write has met a bad sector")

// findBadEdgeSectors returns the offsets of the unreadable sectors that a write covers only in part.
func findBadEdgeSectors(f vfs.File, off int64, length int) (sectors []int64) {
	for _, edge := range []int64{off, off + int64(length)} {
		sector := edge - edge%sectorSize
		if sector == edge || slices.Contains(sectors, sector) {
			continue
		}
		if _, err := f.ReadAt(make([]byte, sectorSize), sector); errors.Is(err, syscall.EIO) {
			sectors = append(sectors, sector)
		}
	}
	return sectors
}

// writeOverBadSectors writes stripe units, and zeroes the bad sectors that prevent it. A neighboring
// unit in such a sector was unreadable before. It now fails its checksum, until a scrub repairs it.
func writeOverBadSectors(f vfs.File, p []byte, off int64) error {
	_, err := f.WriteAt(p, off)
	if err == nil || isOutOfResources(err) {
		return err
	}

	sectors := findBadEdgeSectors(f, off, len(p))
	if len(sectors) == 0 {
		return err
	}

	for _, sector := range sectors {
		if err := vfs.ZeroFill(f, sector, sectorSize); err != nil {
			return err
		}
	}
	_, err = f.WriteAt(p, off)
	return err
}

// inferCorruptSuperblocks identifies, at startup, the active disks whose superblocks are corrupt.
// Such a disk must be at its recorded path, and its log must prove that it has missed nothing.
func (a *Array) inferCorruptSuperblocks(best *superblock, dirInfos []*dirInfo) {
	hasMoved := func(dir *dirInfo) bool {
		entry := best.findDisk(dir.diskID())
		return entry != nil && entry.dir != dir.Dir
	}
	if slices.ContainsFunc(dirInfos, hasMoved) {
		return // then a path identifies no disk
	}

	source := dirInfos[slices.IndexFunc(dirInfos, func(dir *dirInfo) bool { return dir.super == best })]
	for _, dir := range dirInfos {
		i := slices.IndexFunc(best.table, func(entry diskEntry) bool {
			return entry.dir == dir.Dir && entry.state == Active
		})
		if !dir.hasCorruptSuperblock || i < 0 || !a.haveSameLogEnd(dir, source) {
			continue
		}
		a.emitEvent(Event{Kind: MetadataCorrupt, Dir: dir.Dir, Err: dir.err})

		inferred := *best
		inferred.self, inferred.diskIndex = best.table[i].id, i
		dir.super, dir.err = &inferred, nil
		a.superblocksStale.Store(true)
	}
}

// haveSameLogEnd reports whether two directories hold logs of this array that end at the same batch.
func (a *Array) haveSameLogEnd(x, y *dirInfo) bool {
	first, _, err := findNewestMetadataLog(x.fs, x.Dir, a.id)
	if err != nil {
		return false
	}
	second, _, err := findNewestMetadataLog(y.fs, y.Dir, a.id)
	return err == nil && first.gen == second.gen && first.seq == second.seq
}
