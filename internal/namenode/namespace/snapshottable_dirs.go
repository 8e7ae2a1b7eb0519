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
	isAllowed := func(root snapshottableDir) bool { return root.allowed }
	if other := t.findSnapshottableDirInSubtree(dir, isAllowed); other != 0 {
		return nestedSnapshottableError(path, "subdirectory", t.tree.FullPath(other))
	}

	for ancestor := t.tree.InodeAt(dir).Parent(); ancestor != 0; ancestor = t.tree.InodeAt(ancestor).Parent() {
		if root, _ := t.snap.dirs.Get(t.tree.InodeAt(ancestor).ID()); root.allowed {
			return nestedSnapshottableError(path, "ancestor", t.tree.FullPath(ancestor))
		}
	}
	return nil
}

func nestedSnapshottableError(path, relation, other string) error {
	return snapshotError("Nested snapshottable directories not allowed: "+
		"path=%s, the %s %s is already a snapshottable directory.", path, relation, other)
}

// findSnapshottableDirInSubtree returns a snapshottable directory at or below the given inode that
// satisfies match, or 0. It returns early if the subtree's count of snapshottable directories is 0.
func (t *versionedTree) findSnapshottableDirInSubtree(slot uint32, match func(snapshottableDir) bool) uint32 {
	if t.snap.subtreeCounts[t.tree.InodeAt(slot).ID()] == (snapshottableCount{}) {
		return 0
	}

	var found uint32
	t.snap.dirs.Scan(func(id uint64, root snapshottableDir) bool {
		if dir := t.tree.SlotByID(id); match(root) && t.tree.IsAncestorOrSelf(slot, dir) {
			found = dir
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
		counts := t.snap.subtreeCounts[id]
		counts.all += delta.all
		counts.withSnapshots += delta.withSnapshots
		if counts == (snapshottableCount{}) {
			delete(t.snap.subtreeCounts, id)
		} else {
			t.snap.subtreeCounts[id] = counts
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
	if dir := t.findSnapshottableDirInSubtree(slot, t.dirHasSnapshots); dir != 0 {
		return snapshotError(
			"The directory %s cannot be deleted since %s is snapshottable and already has snapshots",
			t.tree.FullPath(slot),
			t.tree.FullPath(dir),
		)
	}
	return nil
}

// createSnapshot registers a new snapshot of the directory snapshot.root.
func (t *versionedTree) createSnapshot(snapshot *snapshotEntry) *snapshotEntry {
	if snapshot.number == 0 {
		snapshot.number = t.nextSnapshotNumber(snapshot)
	}
	t.setSnapshotCounters(snapshot.number, t.snap.sweepCursor)
	snapshot.nextInodeID = t.tree.Counters().NextInode
	snapshot.name = strings.Clone(snapshot.name) // the name points into the reused edit record

	root, _ := t.snap.dirs.Get(snapshot.root)
	numbers := append(root.snapshots, snapshot.number)
	t.setSnapshottableDir(snapshot.root, snapshottableDir{root.allowed, numbers})
	t.putSnapshot(snapshot)
	return snapshot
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

	start := t.snap.window.startTxID
	if snapshot.inWindow && (snapshot.deleted || start == 0 || snapshot.pointTxID < start) {
		t.updateHistoryWindowStart()
	}
}

// allocSnapshotInodeIDPrefix returns an unused value for the high bits of a snapshot's inode IDs.
func (t *versionedTree) allocSnapshotInodeIDPrefix() uint16 {
	if t.snap.snapshots.Len() < len(t.snap.numberByIDPrefix)-1 {
		for prefix := 1; prefix < len(t.snap.numberByIDPrefix); prefix++ {
			if t.snap.numberByIDPrefix[prefix] == 0 {
				return uint16(prefix)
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
	t.adjustSnapshottableDirCounts(t.tree.SlotByID(inodeID), snapshottableCount{
		all:           newCounts.all - oldCounts.all,
		withSnapshots: newCounts.withSnapshots - oldCounts.withSnapshots,
	})
	if newCounts.all > 0 {
		t.snap.dirs.Set(inodeID, next)
		t.sum.Add(hashSnapshottableDir(inodeID, next))
	}

	t.updateInodeSnapshotFlag(inodeID)
	// The parent's cached listing shows the snapshottable flag.
	if slot := t.tree.SlotByID(inodeID); slot != 0 {
		t.tree.InvalidateCachedListing(t.tree.InodeAt(slot).Parent())
	}
}

// dropSnapshottableDirsInSubtree removes the records of snapshottable directories in a subtree that
// is being deleted. None of them may have snapshots.
func (t *versionedTree) dropSnapshottableDirsInSubtree(slot uint32) {
	if t.snap.subtreeCounts[t.tree.InodeAt(slot).ID()].all == 0 {
		return
	}

	var dirIDs []uint64
	t.snap.dirs.Scan(func(id uint64, _ snapshottableDir) bool {
		if t.tree.IsAncestorOrSelf(slot, t.tree.SlotByID(id)) {
			dirIDs = append(dirIDs, id)
		}
		return true
	})
	for _, id := range dirIDs {
		t.setSnapshottableDir(id, snapshottableDir{})
	}
}

// hashSnapshot returns a snapshot's contribution to the digest.
func hashSnapshot(snapshot *snapshotEntry) inode.SetHash {
	flags := uint64(0)
	if snapshot.captureOpenFiles {
		flags |= 1
	}
	if snapshot.deleted {
		flags |= 2
	}
	if snapshot.pointTxID != 0 {
		flags |= 4 | snapshot.pointTxID<<3
	}
	if snapshot.inWindow {
		flags |= 1 << 62
	}

	return inode.HashRecordForDigest(
		inode.TagSnapshot,
		snapshot.number,
		snapshot.root,
		inode.HashString(snapshot.name),
		uint64(snapshot.time),
		snapshot.nextInodeID,
		flags,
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

	// A deleted snapshot stays in its directory's list until it is cleaned up or unlinked.
	for _, number := range s.history.snap.deleting.Keys() {
		snapshot, _ := s.history.snap.snapshots.Get(number)
		if snapshot.root == uint64(dir) && snapshot.pointTxID == 0 && !snapshot.isUnlinked() {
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
