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
	t.snap.snapshots.Scan(func(_ uint64, m *snapshotEntry) bool {
		if m.pointTxID == 0 && !m.deleted {
			list = append(list, m)
		}
		return true
	})
	return list
}

// newestSnapshotWithInodeAmong returns the newest snapshot in list that contains an inode and
// whose number is in (lo, hi].
func (t *versionedTree) newestSnapshotWithInodeAmong(list []*snapshotEntry, inodeID, lo, hi uint64) *snapshotEntry {
	for {
		k, _ := slices.BinarySearchFunc(list, hi+1, func(m *snapshotEntry, n uint64) int { return cmp.Compare(m.number, n) })
		if k == 0 || list[k-1].number <= lo {
			return nil
		}
		m := list[k-1]
		hi = t.newestSnapshotContainingInode(inodeID, lo, m.number+1)
		if hi == m.number {
			return m
		}
	}
}

// forEachRemoval calls fn for each time that the child l was deleted or renamed out of dir, if it is
// still in one of the snapshots in list. fn gets the child as of the newest such snapshot. If dir
// is itself in a snapshot, the child that it has there is skipped.
func (t *versionedTree) forEachRemoval(l snapshotDirEntry, dir snapshotInode, list []*snapshotEntry, fn func(snapshotInode)) {
	versions, _ := t.snap.versions.Get(l.id)
	lastArrival := t.lastSnapshotBeforeChildArrived(l, dir)
	for k := len(versions) - 1; k >= 0; k-- {
		v, lo := &versions[k], uint64(0)
		if k > 0 {
			lo = versions[k-1].until
		}
		if v.parent != l.dir || v.name != l.name || t.normalizeSnapshotNumber(v.since) == lastArrival {
			continue
		}
		if m := t.newestSnapshotWithInodeAmong(list, l.id, max(lo, v.since), v.until); m != nil {
			lastArrival = t.normalizeSnapshotNumber(v.since)
			fn(t.inodeAtSnapshot(l.id, m))
		}
	}
}

// lastSnapshotBeforeChildArrived returns the number of the newest snapshot taken before a child got
// its name in dir, or math.MaxUint64 if dir has no such child.
func (t *versionedTree) lastSnapshotBeforeChildArrived(l snapshotDirEntry, dir snapshotInode) uint64 {
	x := snapshotInode{slot: t.tree.SlotByID(l.id)}
	if dir.snapshot != nil {
		x = t.inodeAtSnapshot(l.id, dir.snapshot)
	}
	if v := x.version; v != nil {
		if v.parent == l.dir && v.name == l.name && v.since < dir.snapshot.number {
			return t.normalizeSnapshotNumber(v.since)
		}
		return math.MaxUint64
	}
	in := t.tree.InodeAt(x.slot)
	if in.Parent() != dir.slot || string(t.tree.NameBytes(in)) != l.name || dir.snapshot != nil && !t.hasSameParentAndNameInSnapshot(x.slot, dir.snapshot) {
		return math.MaxUint64
	}
	since, _ := t.snap.moved.Get(l.id)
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

// wasDeletedWithoutRename reports whether x, an inode in a snapshot, has since been deleted without
// being renamed first. A rename counts only if a snapshot in list shows the inode at its new path.
func (t *versionedTree) wasDeletedWithoutRename(x snapshotInode, list []*snapshotEntry) bool {
	if t.tree.LookupLiveInode(dfs.InodeID(x.id)) != 0 {
		return false
	}
	v := x.version
	if v == nil {
		return true
	}
	versions, _ := t.snap.versions.Get(x.id)
	lo := v.until
	for _, next := range versions[versionIndexForSnapshot(versions, lo+1):] {
		if (next.parent != v.parent || next.name != v.name || next.since != v.since) && t.newestSnapshotWithInodeAmong(list, x.id, lo, next.until) != nil {
			return false
		}
		lo = next.until
	}
	dir := snapshotInode{id: v.parent, slot: t.tree.SlotByID(v.parent)}
	return t.lastSnapshotBeforeChildArrived(snapshotDirEntry{dir.id, v.name, x.id}, dir) == t.normalizeSnapshotNumber(v.since) ||
		t.newestSnapshotWithInodeAmong(list, x.id, lo, math.MaxUint64-1) == nil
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
	for _, v := range versions {
		if t.newestSnapshotWithInodeAmong(list, id, lo, v.until) != nil {
			for _, b := range v.blocks {
				if ref := t.tree.BlockRefByInternalID(b); !counted[b] && ref != 0 && t.tree.FileSlotOfBlock(ref) != slot {
					counted[b] = true
					bytes += t.tree.BlockBytesIncludingParity(t.tree.InodeAt(slot), t.tree.BlockAt(ref).Size())
				}
			}
		}
		lo = v.until
	}
	return bytes
}

// highestRedundancyInSnapshots returns the highest redundancy that a file had before its current
// one in a snapshot in list, or 0. The file's blocks keep that many replicas.
func (t *versionedTree) highestRedundancyInSnapshots(slot uint32, list []*snapshotEntry) (r uint16) {
	id, lo := t.tree.InodeAt(slot).ID(), uint64(0)
	versions, _ := t.snap.versions.Get(id)
	for _, v := range versions {
		if uint16(v.layout) > r && t.newestSnapshotWithInodeAmong(list, id, lo, v.until) != nil {
			r = uint16(v.layout)
		}
		lo = v.until
	}
	return r
}
