package namespace

import (
	"strings"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
)

// dotSnapshot is the name of the virtual directory that lists a directory's snapshots.
const dotSnapshot = ".snapshot"

// snapshotError returns an error that maps to HDFS's SnapshotException.
func snapshotError(format string, args ...any) error {
	return dfs.Errorf(dfs.Snapshot, format, args...)
}

// checkNestedSnapshottable returns an error if dir has a snapshottable ancestor or descendant.
func (t *versionedTree) checkNestedSnapshottable(dir uint32, path string) error {
	if other := t.findSnapshottableDirInSubtree(dir, func(r snapshottableDir) bool { return r.allowed }); other != 0 {
		return nestedSnapshottableError(path, "subdirectory", t.tree.FullPath(other))
	}
	for up := t.tree.InodeAt(dir).Parent(); up != 0; up = t.tree.InodeAt(up).Parent() {
		if root, _ := t.snap.dirs.Get(t.tree.InodeAt(up).ID()); root.allowed {
			return nestedSnapshottableError(path, "ancestor", t.tree.FullPath(up))
		}
	}
	return nil
}

func nestedSnapshottableError(path, relation, other string) error {
	return snapshotError("Nested snapshottable directories not allowed: path=%s, the %s %s is already a snapshottable directory.", path, relation, other)
}

// findSnapshottableDirInSubtree returns a snapshottable directory at or below the given inode that
// satisfies match, or 0. It returns early if the subtree's count of snapshottable directories is 0.
func (t *versionedTree) findSnapshottableDirInSubtree(slot uint32, match func(snapshottableDir) bool) uint32 {
	if t.snap.subtreeCounts[t.tree.InodeAt(slot).ID()] == (snapshottableCount{}) {
		return 0
	}
	var found uint32
	t.snap.dirs.Scan(func(id uint64, root snapshottableDir) bool {
		if r := t.tree.SlotByID(id); match(root) && t.tree.IsAncestorOrSelf(slot, r) {
			found = r
		}
		return found == 0
	})
	return found
}

// adjustSnapshottableDirCounts adds delta to the snapshottable directory counts of the given inode
// and its ancestors.
func (t *versionedTree) adjustSnapshottableDirCounts(slot uint32, delta snapshottableCount) {
	for ; slot != 0 && delta != (snapshottableCount{}); slot = t.tree.InodeAt(slot).Parent() {
		id := t.tree.InodeAt(slot).ID()
		n := t.snap.subtreeCounts[id]
		n.all, n.withSnapshots = n.all+delta.all, n.withSnapshots+delta.withSnapshots
		if n == (snapshottableCount{}) {
			delete(t.snap.subtreeCounts, id)
		} else {
			t.snap.subtreeCounts[id] = n
		}
	}
}

// snapshottableDirCounts counts this one directory for its ancestors' totals: n.all is 1 if it is
// snapshottable or has snapshots, and n.withSnapshots is 1 if it has snapshots.
func (d snapshottableDir) snapshottableDirCounts() (n snapshottableCount) {
	if d.allowed || len(d.snapshots) > 0 {
		n.all = 1
	}
	if len(d.snapshots) > 0 {
		n.withSnapshots = 1
	}
	return n
}

// checkNoSnapshotsBelow fails if the given inode or a descendant has snapshots, which forbids
// deleting it.
func (t *versionedTree) checkNoSnapshotsBelow(slot uint32) error {
	if t.snap.subtreeCounts[t.tree.InodeAt(slot).ID()].withSnapshots == 0 {
		return nil
	}
	if r := t.findSnapshottableDirInSubtree(slot, t.dirHasSnapshots); r != 0 {
		return snapshotError(
			"The directory %s cannot be deleted since %s is snapshottable and already has snapshots",
			t.tree.FullPath(slot),
			t.tree.FullPath(r),
		)
	}
	return nil
}

// createSnapshot registers m as a new snapshot of the directory m.root.
func (t *versionedTree) createSnapshot(m *snapshotEntry) *snapshotEntry {
	if m.number == 0 {
		m.number = t.nextSnapshotNumber(m)
	}
	t.setSnapshotCounters(m.number, t.snap.sweepCursor)
	m.nextInodeID, m.name = t.tree.Counters().NextInode, strings.Clone(m.name) // copy the snapshot's name, which points into the reused edit record
	root, _ := t.snap.dirs.Get(m.root)
	t.setSnapshottableDir(m.root, snapshottableDir{root.allowed, append(root.snapshots, m.number)})
	t.putSnapshot(m)
	return m
}

// putSnapshot adds a snapshot, or replaces the one with the same number.
func (t *versionedTree) putSnapshot(snapshot *snapshotEntry) {
	if old, ok := t.snap.snapshots.Get(snapshot.number); ok {
		t.sum.Sub(hashSnapshot(old))
		snapshot.idPrefix = old.idPrefix
		if !old.deleted { // otherwise the name may belong to another snapshot by now
			delete(t.snap.byName, old.nameIndexKey())
		}
	} else {
		snapshot.idPrefix = t.allocSnapshotInodeIDPrefix()
		t.snap.numberByIDPrefix[snapshot.idPrefix] = snapshot.number
		if snapshot.pointTxID != 0 {
			t.snap.window.pointCount++
		}
	}
	if snapshot.deleted {
		t.snap.deleting.Set(snapshot.number, struct{}{})
	} else {
		t.snap.byName[snapshot.nameIndexKey()] = snapshot.number
	}
	t.snap.snapshots.Set(snapshot.number, snapshot)
	t.sum.Add(hashSnapshot(snapshot))
	if snapshot.inWindow && (snapshot.deleted || t.snap.window.startTxID == 0 || snapshot.pointTxID < t.snap.window.startTxID) {
		t.updateHistoryWindowStart()
	}
}

// allocSnapshotInodeIDPrefix returns an unused value for the high bits of a snapshot's inode IDs.
func (t *versionedTree) allocSnapshotInodeIDPrefix() uint16 {
	if t.snap.snapshots.Len() < len(t.snap.numberByIDPrefix)-1 {
		for k := 1; k < len(t.snap.numberByIDPrefix); k++ {
			if t.snap.numberByIDPrefix[k] == 0 {
				return uint16(k)
			}
		}
	}
	t.snap.numberByIDPrefix = append(t.snap.numberByIDPrefix, 0)
	return uint16(len(t.snap.numberByIDPrefix) - 1)
}

// setSnapshottableDir replaces the record of a snapshottable directory. The zero value removes it.
func (t *versionedTree) setSnapshottableDir(inodeID uint64, next snapshottableDir) {
	old, ok := t.snap.dirs.Delete(inodeID)
	if ok {
		t.sum.Sub(hashSnapshottableDir(inodeID, old))
	}
	oldCounts, newCounts := old.snapshottableDirCounts(), next.snapshottableDirCounts()
	t.adjustSnapshottableDirCounts(
		t.tree.SlotByID(inodeID),
		snapshottableCount{newCounts.all - oldCounts.all, newCounts.withSnapshots - oldCounts.withSnapshots},
	)
	if newCounts.all > 0 {
		t.snap.dirs.Set(inodeID, next)
		t.sum.Add(hashSnapshottableDir(inodeID, next))
	}
	t.updateInodeSnapshotFlag(inodeID)
	if i := t.tree.SlotByID(inodeID); i != 0 { // the parent's cached listing shows the snapshottable flag
		t.tree.InvalidateCachedListing(t.tree.InodeAt(i).Parent())
	}
}

// dropSnapshottableDirsInSubtree removes the records of snapshottable directories in a subtree that
// is being deleted. None of them may have snapshots.
func (t *versionedTree) dropSnapshottableDirsInSubtree(slot uint32) {
	if t.snap.subtreeCounts[t.tree.InodeAt(slot).ID()].all == 0 {
		return
	}
	var list []uint64
	t.snap.dirs.Scan(func(id uint64, _ snapshottableDir) bool {
		if t.tree.IsAncestorOrSelf(slot, t.tree.SlotByID(id)) {
			list = append(list, id)
		}
		return true
	})
	for _, id := range list {
		t.setSnapshottableDir(id, snapshottableDir{})
	}
}

// hashSnapshot returns a snapshot's contribution to the digest.
func hashSnapshot(snapshot *snapshotEntry) inode.SetHash {
	bits := uint64(0)
	if snapshot.captureOpenFiles {
		bits |= 1
	}
	if snapshot.deleted {
		bits |= 2
	}
	if snapshot.pointTxID != 0 {
		bits |= 4 | snapshot.pointTxID<<3
	}
	if snapshot.inWindow {
		bits |= 1 << 62
	}
	return inode.HashRecordForDigest(
		inode.TagSnapshot,
		snapshot.number,
		snapshot.root,
		inode.HashString(snapshot.name),
		uint64(snapshot.time),
		snapshot.nextInodeID,
		bits,
	)
}

// hashSnapshottableDir returns a snapshottable directory's contribution to the digest. Its
// snapshots are hashed separately.
func hashSnapshottableDir(inodeID uint64, r snapshottableDir) (h inode.SetHash) {
	if r.allowed {
		h = inode.HashRecordForDigest(inode.TagSnapshottableDir, inodeID, 0, 0, 0, 0, 0)
	}
	return h
}

// SnapshotCount returns the number of a directory's snapshots, excluding restore points.
func (s *State) SnapshotCount(dir dfs.InodeID) int {
	root, _ := s.history.snap.dirs.Get(uint64(dir))
	count := len(root.snapshots)
	if dir == dfs.RootInodeID {
		count -= int(s.history.snap.window.pointCount)
	}
	for _, number := range s.history.snap.deleting.Keys() {
		if m, _ := s.history.snap.snapshots.Get(number); m.root == uint64(dir) && m.pointTxID == 0 && !m.isUnlinked() {
			count--
		}
	}
	return count
}

// IsSnapshottable reports whether snapshots are allowed on a directory.
func (s *State) IsSnapshottable(dir dfs.InodeID) bool {
	root, _ := s.history.snap.dirs.Get(uint64(dir))
	return root.allowed
}
