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
func (s *versionedTree) checkNestedSnapshottable(dir uint32, path string) error {
	if other := s.findSnapshottableDirInSubtree(dir, func(r snapshottableDir) bool { return r.allowed }); other != 0 {
		return nestedSnapshottableError(path, "subdirectory", s.tree.FullPath(other))
	}
	for up := s.tree.InodeAt(dir).Parent(); up != 0; up = s.tree.InodeAt(up).Parent() {
		if root, _ := s.snap.dirs.Get(s.tree.InodeAt(up).ID()); root.allowed {
			return nestedSnapshottableError(path, "ancestor", s.tree.FullPath(up))
		}
	}
	return nil
}

func nestedSnapshottableError(path, relation, other string) error {
	return snapshotError("Nested snapshottable directories not allowed: path=%s, the %s %s is already a snapshottable directory.", path, relation, other)
}

// findSnapshottableDirInSubtree returns a snapshottable directory at or below the given inode that
// satisfies match, or 0. It returns early if the subtree's count of snapshottable directories is 0.
func (s *versionedTree) findSnapshottableDirInSubtree(slot uint32, match func(snapshottableDir) bool) (found uint32) {
	if s.snap.subtreeCounts[s.tree.InodeAt(slot).ID()] == (snapshottableCount{}) {
		return 0
	}
	s.snap.dirs.Scan(func(id uint64, root snapshottableDir) bool {
		if r := s.tree.SlotByID(id); match(root) && s.tree.IsAncestorOrSelf(slot, r) {
			found = r
		}
		return found == 0
	})
	return found
}

// adjustSnapshottableDirCounts adds delta to the snapshottable directory counts of the given inode
// and its ancestors.
func (s *versionedTree) adjustSnapshottableDirCounts(slot uint32, delta snapshottableCount) {
	for ; slot != 0 && delta != (snapshottableCount{}); slot = s.tree.InodeAt(slot).Parent() {
		id := s.tree.InodeAt(slot).ID()
		n := s.snap.subtreeCounts[id]
		n.all, n.withSnapshots = n.all+delta.all, n.withSnapshots+delta.withSnapshots
		if n == (snapshottableCount{}) {
			delete(s.snap.subtreeCounts, id)
		} else {
			s.snap.subtreeCounts[id] = n
		}
	}
}

// snapshottableDirCounts returns what this directory adds to the two counts kept for each subtree:
// of snapshottable directories, and of directories that have snapshots. Each is 0 or 1.
func (r snapshottableDir) snapshottableDirCounts() (n snapshottableCount) {
	if r.allowed || len(r.snapshots) > 0 {
		n.all = 1
	}
	if len(r.snapshots) > 0 {
		n.withSnapshots = 1
	}
	return n
}

// checkNoSnapshotsBelow fails if the given inode or a descendant has snapshots, which forbids
// deleting it.
func (s *versionedTree) checkNoSnapshotsBelow(slot uint32) error {
	if s.snap.subtreeCounts[s.tree.InodeAt(slot).ID()].withSnapshots == 0 {
		return nil
	}
	if r := s.findSnapshottableDirInSubtree(slot, s.dirHasSnapshots); r != 0 {
		return snapshotError("The directory %s cannot be deleted since %s is snapshottable and already has snapshots", s.tree.FullPath(slot), s.tree.FullPath(r))
	}
	return nil
}

// createSnapshot registers m as a new snapshot of the directory m.root.
func (s *versionedTree) createSnapshot(m *snapshotEntry) *snapshotEntry {
	if m.number == 0 {
		m.number = s.nextSnapshotNumber(m)
	}
	s.setSnapshotCounters(m.number, s.snap.sweepCursor)
	m.nextInodeID, m.name = s.tree.Counters().NextInode, strings.Clone(m.name) // copy the snapshot's name, which points into the reused edit record
	root, _ := s.snap.dirs.Get(m.root)
	s.setSnapshottableDir(m.root, snapshottableDir{root.allowed, append(root.snapshots, m.number)})
	s.putSnapshot(m)
	return m
}

// putSnapshot adds a snapshot, or replaces the one with the same number.
func (s *versionedTree) putSnapshot(snapshot *snapshotEntry) {
	if old, ok := s.snap.snapshots.Get(snapshot.number); ok {
		s.sum.Sub(hashSnapshot(old))
		snapshot.mark = old.mark
		delete(s.snap.byName, old.nameIndexKey())
	} else {
		snapshot.mark = s.allocSnapshotInodeIDPrefix()
		s.snap.marks[snapshot.mark] = snapshot.number
		if snapshot.pointTxID != 0 {
			s.snap.window.pointCount++
		}
	}
	if snapshot.deleted {
		s.snap.deleting.Set(snapshot.number, struct{}{})
	} else {
		s.snap.byName[snapshot.nameIndexKey()] = snapshot.number
	}
	s.snap.snapshots.Set(snapshot.number, snapshot)
	s.sum.Add(hashSnapshot(snapshot))
	if snapshot.inWindow && (snapshot.deleted || s.snap.window.startTxID == 0 || snapshot.pointTxID < s.snap.window.startTxID) {
		s.updateHistoryWindowStart()
	}
}

// allocSnapshotInodeIDPrefix returns an unused value for the high bits of a snapshot's inode IDs.
func (s *versionedTree) allocSnapshotInodeIDPrefix() uint16 {
	if s.snap.snapshots.Len() < len(s.snap.marks)-1 {
		for k := 1; k < len(s.snap.marks); k++ {
			if s.snap.marks[k] == 0 {
				return uint16(k)
			}
		}
	}
	s.snap.marks = append(s.snap.marks, 0)
	return uint16(len(s.snap.marks) - 1)
}

// setSnapshottableDir replaces the record of a snapshottable directory. The zero value removes it.
func (s *versionedTree) setSnapshottableDir(inodeID uint64, next snapshottableDir) {
	old, ok := s.snap.dirs.Delete(inodeID)
	if ok {
		s.sum.Sub(hashSnapshottableDir(inodeID, old))
	}
	oldCounts, newCounts := old.snapshottableDirCounts(), next.snapshottableDirCounts()
	s.adjustSnapshottableDirCounts(s.tree.SlotByID(inodeID), snapshottableCount{newCounts.all - oldCounts.all, newCounts.withSnapshots - oldCounts.withSnapshots})
	if newCounts.all > 0 {
		s.snap.dirs.Set(inodeID, next)
		s.sum.Add(hashSnapshottableDir(inodeID, next))
	}
	s.updateInodeSnapshotFlag(inodeID)
	if i := s.tree.SlotByID(inodeID); i != 0 { // the parent's cached listing shows the snapshottable flag
		s.tree.InvalidateCachedListing(s.tree.InodeAt(i).Parent())
	}
}

// dropSnapshottableDirsInSubtree removes the records of snapshottable directories in a subtree that
// is being deleted. None of them may have snapshots.
func (s *versionedTree) dropSnapshottableDirsInSubtree(slot uint32) {
	if s.snap.subtreeCounts[s.tree.InodeAt(slot).ID()].all == 0 {
		return
	}
	var list []uint64
	s.snap.dirs.Scan(func(id uint64, _ snapshottableDir) bool {
		if s.tree.IsAncestorOrSelf(slot, s.tree.SlotByID(id)) {
			list = append(list, id)
		}
		return true
	})
	for _, id := range list {
		s.setSnapshottableDir(id, snapshottableDir{})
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
	return inode.HashRecordForDigest(inode.TagSnapshot, snapshot.number, snapshot.root, inode.HashString(snapshot.name), uint64(snapshot.time), snapshot.nextInodeID, bits)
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
	s.history.snap.deleting.Scan(func(number uint64, _ struct{}) bool {
		if m, _ := s.history.snap.snapshots.Get(number); m.root == uint64(dir) && m.pointTxID == 0 {
			count--
		}
		return true
	})
	return count
}

// IsSnapshottable reports whether snapshots are allowed on a directory.
func (s *State) IsSnapshottable(dir dfs.InodeID) bool {
	root, _ := s.history.snap.dirs.Get(uint64(dir))
	return root.allowed
}
