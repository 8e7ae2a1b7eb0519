package namespace

import (
	"cmp"
	"math"
	"slices"

	"redoubt/dfs"
)

// A directory has a removed child if a snapshot shows the inode under a name that it has since
// left. That can happen several times for one inode:
//
//	snapshot 1        snapshot 2            now
//	----|---------|-------|-------|----------|--->  time
//	    f        mv f g       mv g f         f exists, and was removed twice: as f and as g
//
// inodeVersion.since and snapshotTables.moved record when an inode arrived at each path.

// allDirSnapshots returns the snapshots of all directories, oldest first, without restore points.
func (t *versionedTree) allDirSnapshots() []*snapshotEntry {
	if t.snap.snapshots.Len() == t.snap.window.pointCount {
		return nil
	}

	var list []*snapshotEntry
	t.snap.snapshots.Scan(func(_ uint64, snapshot *snapshotEntry) bool {
		if snapshot.pointTxID == 0 && !snapshot.deleted {
			list = append(list, snapshot)
		}
		return true
	})
	return list
}

// newestSnapshotWithInodeAmong returns the newest snapshot in list that contains an inode and
// whose number is in (lo, hi].
func (t *versionedTree) newestSnapshotWithInodeAmong(
	list []*snapshotEntry,
	inodeID, lo, hi uint64,
) *snapshotEntry {
	for {
		i, _ := slices.BinarySearchFunc(list, hi+1, func(snapshot *snapshotEntry, number uint64) int {
			return cmp.Compare(snapshot.number, number)
		})
		if i == 0 || list[i-1].number <= lo {
			return nil
		}

		snapshot := list[i-1]
		hi = t.newestSnapshotContainingInode(inodeID, lo, snapshot.number+1)
		if hi == snapshot.number {
			return snapshot
		}
	}
}

// forEachRemoval calls fn for each time that child was deleted or renamed out of dir, if it is
// still in one of the snapshots in list. fn gets the child as of the newest such snapshot. If dir
// is itself in a snapshot, the child that dir has there is skipped.
func (t *versionedTree) forEachRemoval(
	child snapshotDirEntry,
	dir snapshotInode,
	list []*snapshotEntry,
	fn func(snapshotInode),
) {
	versions, _ := t.snap.versions.Get(child.id)
	lastArrival := t.lastSnapshotBeforeChildArrived(child, dir)
	for i := len(versions) - 1; i >= 0; i-- {
		version, lo := &versions[i], uint64(0)
		if i > 0 {
			lo = versions[i-1].until
		}

		if version.parent != child.dir || version.name != child.name ||
			t.normalizeSnapshotNumber(version.since) == lastArrival {
			continue
		}
		snapshot := t.newestSnapshotWithInodeAmong(list, child.id, max(lo, version.since), version.until)
		if snapshot != nil {
			lastArrival = t.normalizeSnapshotNumber(version.since)
			fn(t.inodeAtSnapshot(child.id, snapshot))
		}
	}
}

// lastSnapshotBeforeChildArrived returns the number of the newest snapshot taken before a child got
// its name in dir, or math.MaxUint64 if dir has no such child.
func (t *versionedTree) lastSnapshotBeforeChildArrived(child snapshotDirEntry, dir snapshotInode) uint64 {
	ino := snapshotInode{slot: t.tree.SlotByID(child.id)}
	if dir.snapshot != nil {
		ino = t.inodeAtSnapshot(child.id, dir.snapshot)
	}
	if version := ino.version; version != nil {
		if version.parent == child.dir && version.name == child.name && version.since < dir.snapshot.number {
			return t.normalizeSnapshotNumber(version.since)
		}
		return math.MaxUint64
	}

	in := t.tree.InodeAt(ino.slot)
	if in.Parent() != dir.slot || string(t.tree.NameBytes(in)) != child.name ||
		dir.snapshot != nil && !t.hasSameParentAndNameInSnapshot(ino.slot, dir.snapshot) {
		return math.MaxUint64
	}
	since, _ := t.snap.moved.Get(child.id)
	return t.normalizeSnapshotNumber(since)
}

// normalizeSnapshotNumber returns 0 for a snapshot number that is lower than that of every existing
// snapshot, so that all such numbers compare equal. It returns other numbers unchanged.
func (t *versionedTree) normalizeSnapshotNumber(snapshotNumber uint64) uint64 {
	if oldest, _, ok := t.snap.snapshots.Min(); ok && snapshotNumber < oldest {
		return 0
	}
	return snapshotNumber
}

// wasDeletedWithoutRename reports whether an inode in a snapshot has since been deleted without
// being renamed first. A rename counts only if a snapshot in list shows the inode at its new path.
func (t *versionedTree) wasDeletedWithoutRename(ino snapshotInode, list []*snapshotEntry) bool {
	if t.tree.LookupLiveInode(dfs.InodeID(ino.id)) != 0 {
		return false
	}
	version := ino.version
	if version == nil {
		return true
	}

	versions, _ := t.snap.versions.Get(ino.id)
	lo := version.until
	for _, next := range versions[versionIndexForSnapshot(versions, lo+1):] {
		wasRenamed := next.parent != version.parent || next.name != version.name || next.since != version.since
		if wasRenamed && t.newestSnapshotWithInodeAmong(list, ino.id, lo, next.until) != nil {
			return false
		}
		lo = next.until
	}

	dir := snapshotInode{id: version.parent, slot: t.tree.SlotByID(version.parent)}
	arrival := t.lastSnapshotBeforeChildArrived(snapshotDirEntry{dir.id, version.name, ino.id}, dir)
	return arrival == t.normalizeSnapshotNumber(version.since) ||
		t.newestSnapshotWithInodeAmong(list, ino.id, lo, math.MaxUint64-1) == nil
}

// truncatedBytesKeptBySnapshots returns the size of the blocks that a file lost to truncates and
// that a snapshot in list still has.
func (t *versionedTree) truncatedBytesKeptBySnapshots(slot uint32, list []*snapshotEntry) (bytes int64) {
	id := t.tree.InodeAt(slot).ID()
	if len(list) == 0 {
		return 0
	}
	if _, ok := t.snap.shadowFiles.Get(id); !ok {
		return 0
	}

	versions, _ := t.snap.versions.Get(id)
	counted, lo := map[uint64]bool{}, uint64(0)
	for _, version := range versions {
		if t.newestSnapshotWithInodeAmong(list, id, lo, version.until) != nil {
			for _, blockID := range version.blocks {
				ref := t.tree.BlockRefByInternalID(blockID)
				if !counted[blockID] && ref != 0 && t.tree.FileSlotOfBlock(ref) != slot {
					counted[blockID] = true
					bytes += t.tree.BlockBytesIncludingParity(t.tree.InodeAt(slot), t.tree.BlockAt(ref).Size())
				}
			}
		}
		lo = version.until
	}
	return bytes
}

// highestRedundancyInSnapshots returns the highest redundancy that a file had before its current
// one in a snapshot in list, or 0. The file's blocks keep that many replicas.
func (t *versionedTree) highestRedundancyInSnapshots(slot uint32, list []*snapshotEntry) (highest uint16) {
	id, lo := t.tree.InodeAt(slot).ID(), uint64(0)
	versions, _ := t.snap.versions.Get(id)
	for _, version := range versions {
		if uint16(version.layout) > highest &&
			t.newestSnapshotWithInodeAmong(list, id, lo, version.until) != nil {
			highest = uint16(version.layout)
		}
		lo = version.until
	}
	return highest
}
