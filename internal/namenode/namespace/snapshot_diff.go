package namespace

import (
	"math"
	"slices"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
)

// A snapshot diff visits only the inodes that changed between the two snapshots, so its cost
// depends on the number of changes and the size of the changed directories.

// snapshotDiffer compares a directory's subtree at two snapshots; nil means the current state.
type snapshotDiffer struct {
	s              *State
	dir            uint64
	earlier, later *snapshotEntry
	quotas         bool // whether the snapshot diff includes quota changes
}

// inodeDiff holds the snapshot diff entries of one inode, followed by those of its children.
type inodeDiff struct {
	path    []string // the inode's path in the earlier snapshot
	sortKey []string // determines the inode's position in the diff report
	changes []dfs.SnapshotChange
}

// SnapshotDiff returns the differences under dir between two snapshots; "" means the current state.
// dir may be a descendant of the snapshottable directory.
func (s *State) SnapshotDiff(dir dfs.InodeID, from, to string) (*dfs.SnapshotDiff, error) {
	path, _ := s.Path(dir)
	root := s.tree.LookupLiveInode(dir)
	for ; root != 0 && !s.IsSnapshottable(dfs.InodeID(s.tree.InodeAt(root).ID())); root = s.tree.InodeAt(root).Parent() {
	}
	if root == 0 {
		return nil, snapshotError("The path %s is neither snapshottable nor under a snapshot root!", path)
	}
	var ends [2]*snapshotEntry
	for k, name := range []string{from, to} {
		if name == "" {
			continue
		}
		ends[k] = s.history.snapshotByName(s.tree.InodeAt(root).ID(), name)
		if ends[k] == nil {
			return nil, snapshotError("Cannot find the snapshot of directory %s with name %s", s.tree.FullPath(root), name)
		}
	}
	d := snapshotDiffer{s: s, dir: uint64(dir), earlier: ends[0], later: ends[1], quotas: true}
	r := &dfs.SnapshotDiff{Root: s.tree.FullPath(root), From: from, To: to, Reversed: snapshotSortKey(d.earlier) > snapshotSortKey(d.later)}
	if r.Reversed {
		d.earlier, d.later = d.later, d.earlier
	}
	if d.earlier != nil && d.earlier != d.later {
		r.Changes = d.computeChanges()
	}
	return r, nil
}

func snapshotSortKey(snapshot *snapshotEntry) uint64 {
	if snapshot == nil {
		return math.MaxUint64
	}
	return snapshot.number
}

func (d *snapshotDiffer) computeChanges() (list []dfs.SnapshotChange) {
	seen := map[uint64]bool{}
	var all []inodeDiff
	d.s.history.snap.versionEnds.Ascend(versionEnd{until: d.earlier.number}, func(e versionEnd) bool {
		if e.until >= snapshotSortKey(d.later) {
			return false
		}
		if !seen[e.id] {
			seen[e.id] = true
			if x, ok := d.diffInode(e.id); ok {
				all = append(all, x)
			}
		}
		return true
	})
	// Sort as HDFS does: by path, or by depth and then path in a diff against the current tree.
	slices.SortFunc(all, func(a, b inodeDiff) int {
		if n := len(a.sortKey) - len(b.sortKey); n != 0 && d.later == nil {
			return n
		}
		return slices.CompareFunc(a.sortKey, b.sortKey, inode.CompareFileNames)
	})
	for _, x := range all {
		list = append(list, x.changes...)
	}
	return list
}

// inodeAsOfSnapshot returns an inode as of snapshot m, or its current state if m is nil.
func (d *snapshotDiffer) inodeAsOfSnapshot(inodeID uint64, m *snapshotEntry) (n Inode) {
	if m == nil {
		d.s.copyInodeAttrs(&n, d.s.tree.SlotByID(inodeID))
	} else {
		d.s.fillSnapshotInode(&n, d.s.history.inodeAtSnapshot(inodeID, m))
	}
	return n
}

// relativePathInSnapshot returns an inode's path in a snapshot, relative to the directory being
// compared. ok is false if the inode is not under that directory.
func (d *snapshotDiffer) relativePathInSnapshot(inodeID uint64, snapshot *snapshotEntry) (names []string, ok bool) {
	for inodeID != d.dir {
		x := snapshotInode{slot: d.s.tree.SlotByID(inodeID)}
		since := uint64(0)
		if snapshot != nil {
			if inodeID >= snapshot.nextInodeID {
				return nil, false
			}
			x = d.s.history.inodeAtSnapshot(inodeID, snapshot)
			since, _ = d.s.history.snap.moved.Get(inodeID)
		}
		in := d.s.tree.InodeAt(x.slot)
		name, parent := string(d.s.tree.NameBytes(in)), uint64(0)
		if in.Parent() != 0 && !in.HasFlag(inode.FlagDetached) {
			parent = d.s.tree.InodeAt(in.Parent()).ID()
		}
		if x.version != nil {
			name = x.version.name
			parent = x.version.parent
			since = x.version.since
		}
		if parent == 0 || snapshot != nil && since >= snapshot.number {
			return nil, false
		}
		names = append(names, name)
		inodeID = parent
	}
	slices.Reverse(names)
	return names, true
}

// diffInode returns an inode's changes, or false if it is unchanged or not in both snapshots.
func (d *snapshotDiffer) diffInode(inodeID uint64) (x inodeDiff, ok bool) {
	var inLater bool
	x.path, ok = d.relativePathInSnapshot(inodeID, d.earlier)
	if ok {
		x.sortKey, inLater = d.relativePathInSnapshot(inodeID, d.later)
	}
	if d.later != nil {
		x.sortKey = x.path
	}
	if !inLater {
		return x, false
	}
	a, b := d.inodeAsOfSnapshot(inodeID, d.earlier), d.inodeAsOfSnapshot(inodeID, d.later)
	same := a.Mode == b.Mode && a.Owner == b.Owner && a.Group == b.Group && a.Policy == b.Policy && a.Replication == b.Replication &&
		a.BlockSize == b.BlockSize && a.Length == b.Length &&
		slices.Equal(d.s.ACL(a.ID), d.s.ACL(b.ID)) && inode.HashXAttrs(d.s.XAttrs(a.ID)) == inode.HashXAttrs(d.s.XAttrs(b.ID))
	x.changes = []dfs.SnapshotChange{{Kind: dfs.SnapshotModified, Path: strings.Join(x.path, "/"), ID: dfs.InodeID(inodeID)}}
	if a.IsDir() {
		same = same && (!d.quotas || d.s.history.quotasAtSnapshot(inodeID, d.earlier) == d.s.history.quotasAtSnapshot(inodeID, d.later))
		x.changes[0].Dir = dfs.InodeID(inodeID)
		children, changed := d.diffChildren(inodeID, x.path)
		x.changes, same = append(x.changes, children...), same && !changed
	}
	return x, !same
}

// diffChildren lists a directory's created children, then its deleted and renamed ones. A rename is
// listed only under the old parent, but marks the new parent as changed too.
func (d *snapshotDiffer) diffChildren(inodeID uint64, path []string) (list []dfs.SnapshotChange, changed bool) {
	before, after := d.changedChildren(inodeID)
	added, removed := childListDifference(after, before), childListDifference(before, after)
	for _, c := range added {
		if !d.oldParentExistsInLaterSnapshot(c.id) {
			list = append(list, dfs.SnapshotChange{Kind: dfs.SnapshotCreated, Path: joinPath(path, c.name), ID: dfs.InodeID(c.id), Dir: dfs.InodeID(inodeID)})
		}
	}
	for _, c := range removed {
		change := dfs.SnapshotChange{Kind: dfs.SnapshotDeleted, Path: joinPath(path, c.name), ID: dfs.InodeID(c.id), Dir: dfs.InodeID(inodeID)}
		if to, renamed := d.relativePathInSnapshot(c.id, d.later); renamed {
			change.Kind, change.Target = dfs.SnapshotRenamed, strings.Join(to, "/")
		}
		list = append(list, change)
	}
	return list, len(added)+len(removed) > 0
}

// oldParentExistsInLaterSnapshot reports whether a renamed inode's old parent is in the later
// snapshot too. If so, the diff lists the rename under that parent.
func (d *snapshotDiffer) oldParentExistsInLaterSnapshot(inodeID uint64) bool {
	if _, ok := d.relativePathInSnapshot(inodeID, d.earlier); !ok {
		return false
	}
	from := d.inodeAsOfSnapshot(inodeID, d.earlier).Parent.WithoutSnapshot()
	_, ok := d.relativePathInSnapshot(uint64(from), d.later)
	return ok
}

func joinPath(path []string, name string) string {
	return strings.Join(append(path[:len(path):len(path)], name), "/")
}

// changedChildren returns a directory's children at the earlier and the later snapshot, omitting
// the unchanged ones. It scans the directory once and sorts only the changes.
func (d *snapshotDiffer) changedChildren(inodeID uint64) (before, after []namedChild) {
	s, dir := d.s, d.s.tree.SlotByID(inodeID)
	s.tree.ForEachChild(dir, func(i uint32) bool {
		if !s.history.hasSameParentAndNameInSnapshot(i, d.earlier) && (d.later == nil || s.history.hasSameParentAndNameInSnapshot(i, d.later)) {
			in := s.tree.InodeAt(i)
			after = append(after, namedChild{name: string(s.tree.NameBytes(in)), id: in.ID()})
		}
		return true
	})
	s.history.snap.childLinks.Ascend(snapshotDirEntry{dir: inodeID}, func(l snapshotDirEntry) bool {
		if l.dir != inodeID {
			return false
		}
		if s.history.wasFormerChild(l, dir, d.earlier) {
			before = append(before, namedChild{name: l.name, id: l.id})
		}
		if d.later != nil && s.history.wasFormerChild(l, dir, d.later) {
			after = append(after, namedChild{name: l.name, id: l.id})
		}
		return true
	})
	slices.SortFunc(after, func(a, b namedChild) int { return inode.CompareFileNames(a.name, b.name) })
	return before, after
}

// childListDifference returns the children that are in a but not in b.
func childListDifference(a, b []namedChild) (list []namedChild) {
	have := make(map[namedChild]bool, len(b))
	for _, x := range b {
		have[x] = true
	}
	for _, x := range a {
		if !have[x] {
			list = append(list, x)
		}
	}
	return list
}
