package namespace

import (
	"math"
	"slices"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/batchsize"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/protocol"
)

// A snapshot diff visits only the inodes that changed between the two snapshots, so its cost
// depends on the number of changes and the size of the changed directories.

// snapshotDiffer compares a directory's subtree at two snapshots; nil means the current state.
type snapshotDiffer struct {
	s              *State
	dir            uint64
	earlier, later *snapshotEntry
	quotas         bool // whether the snapshot diff includes quota changes
	pause          Pause
	work           int // inodes compared since the last pause
	err            error
	// outside holds deep inodes that are known not to be under dir in the earlier snapshot.
	outside   map[uint64]bool
	climbed   []namedChild // buffer of relativePathInSnapshot
	longPaths int          // the bytes by which paths have exceeded maxOrdinaryPathBytes
}

// A Pause lets other operations change the namespace during a long computation, which fails if the
// Pause does. It must call work, unless that is nil; work does not need the lock. A nil Pause lets
// nothing else run.
type Pause func(work func()) error

// diffBatchSize is the number of inodes that a snapshot diff compares between two pauses.
const diffBatchSize = 1024

// maxDiffLongPathBytes limits snapshotDiffer.longPaths. A diff holds the whole path of each change,
// so that its size would otherwise grow with the square of the tree's depth.
const maxDiffLongPathBytes = 32 << 20

// maxOrdinaryPathBytes is what a diff may spend on each path. It is well below dfs.MaxPathLength,
// because one long path is repeated for every changed child of its directory.
const maxOrdinaryPathBytes = 1024

// pathComponentSize is the memory that a path component takes in addition to its name.
const pathComponentSize = 16

// inodeDiff holds the snapshot diff entries of one inode, followed by those of its children.
type inodeDiff struct {
	path    []string // the inode's path in the earlier snapshot
	sortKey []string // determines the inode's position in the diff report
	changes [][]dfs.SnapshotChange
}

// SnapshotDiff returns the differences under dir between two snapshots; "" means the current state.
// dir may be a descendant of the snapshottable directory.
func (s *State) SnapshotDiff(
	dir dfs.InodeID,
	from, to string,
	pause Pause,
) (*protocol.SnapshotDiff, error) {
	path, _ := s.Path(dir)
	root := s.findSnapshottableAncestor(dir)
	if root == 0 {
		return nil, snapshotError("The path %s is neither snapshottable nor under a snapshot root!", path)
	}

	var ends [2]*snapshotEntry
	for i, name := range []string{from, to} {
		if name == "" {
			continue
		}
		ends[i] = s.history.snapshotByName(s.tree.InodeAt(root).ID(), name)
		if ends[i] == nil {
			return nil, snapshotError("Cannot find the snapshot of directory %s with name %s",
				s.tree.FullPath(root), name)
		}
	}

	differ := snapshotDiffer{
		s:       s,
		dir:     uint64(dir),
		earlier: ends[0],
		later:   ends[1],
		quotas:  true,
		pause:   pause,
	}
	diff := &protocol.SnapshotDiff{
		Root:     s.tree.FullPath(root),
		From:     from,
		To:       to,
		Reversed: snapshotSortKey(differ.earlier) > snapshotSortKey(differ.later),
	}

	if diff.Reversed {
		differ.earlier, differ.later = differ.later, differ.earlier
	}
	if differ.earlier != nil && differ.earlier != differ.later {
		diff.Changes = differ.computeChanges()
	}
	return diff, differ.err
}

// findSnapshottableAncestor returns the slot of dir or its nearest snapshottable ancestor, or 0.
func (s *State) findSnapshottableAncestor(dir dfs.InodeID) uint32 {
	slot := s.tree.LookupLiveInode(dir)
	for slot != 0 && !s.IsSnapshottable(dfs.InodeID(s.tree.InodeAt(slot).ID())) {
		slot = s.tree.InodeAt(slot).Parent()
	}
	return slot
}

// InodeIDInSnapshot returns the ID that addresses dir in a snapshot of its nearest snapshottable
// ancestor, or 0 if there is no such snapshot or it is older than dir.
func (s *State) InodeIDInSnapshot(dir dfs.InodeID, snapshot string) dfs.InodeID {
	entry := s.history.snapshotByName(s.tree.InodeAt(s.findSnapshottableAncestor(dir)).ID(), snapshot)
	if entry == nil || uint64(dir) >= entry.nextInodeID {
		return 0
	}
	return snapshotInodeID(entry.idPrefix, uint64(dir))
}

func snapshotSortKey(snapshot *snapshotEntry) uint64 {
	if snapshot == nil {
		return math.MaxUint64
	}
	return snapshot.number
}

// computeChanges returns the diff, unless it sets d.err.
func (d *snapshotDiffer) computeChanges() (changes []dfs.SnapshotChange) {
	seen := map[uint64]bool{}
	d.outside = map[uint64]bool{}
	var diffs []*inodeDiff

	// The deletion of another snapshot moves saved states to earlier ones, so scan backwards.
	for cursor := (versionEnd{until: snapshotSortKey(d.later)}); d.spend(dirVisitCost); cursor.id-- {
		var ok bool
		cursor, ok = d.s.history.snap.versionEnds.Floor(cursor)
		if !ok || cursor.until < d.earlier.number {
			break
		}
		if !seen[cursor.id] {
			seen[cursor.id] = true
			if diff, ok := d.diffInode(cursor.id); ok {
				diffs = append(diffs, &diff)
			}
		}
	}

	d.yield(func() { changes = d.sortChanges(diffs) })
	return changes
}

// sortChanges sorts as HDFS does: by path, or by depth and then path in a diff against the current
// tree.
func (d *snapshotDiffer) sortChanges(diffs []*inodeDiff) []dfs.SnapshotChange {
	slices.SortFunc(diffs, func(a, b *inodeDiff) int {
		if n := len(a.sortKey) - len(b.sortKey); n != 0 && d.later == nil {
			return n
		}
		return slices.CompareFunc(a.sortKey, b.sortKey, inode.CompareFileNames)
	})

	var parts [][]dfs.SnapshotChange
	for _, diff := range diffs {
		parts = append(parts, diff.changes...)
	}
	return slices.Concat(parts...)
}

// spend counts compared inodes, pauses after each batch, and reports whether the diff can go on.
func (d *snapshotDiffer) spend(inodes int) bool {
	d.work += inodes
	if d.work >= batchsize.Limit(diffBatchSize) {
		d.work = 0
		d.yield(nil)
	}
	return d.err == nil
}

// chargePath accounts for building a path of the given size, and reports whether the diff can go on.
func (d *snapshotDiffer) chargePath(bytes int) bool {
	d.longPaths += max(0, bytes-maxOrdinaryPathBytes)
	if d.longPaths > maxDiffLongPathBytes && d.err == nil {
		d.err = snapshotError("The snapshot diff has too many very long paths: they take over %d MiB. "+
			"Compare a subdirectory instead.", maxDiffLongPathBytes>>20)
	}
	return d.err == nil
}

// yield pauses, and sets d.err if one of the snapshots has been deleted meanwhile.
func (d *snapshotDiffer) yield(work func()) {
	switch {
	case d.err != nil:
		return
	case d.pause != nil:
		d.err = d.pause(work)
	case work != nil:
		work()
	}

	for _, snapshot := range []*snapshotEntry{d.earlier, d.later} {
		if snapshot == nil {
			continue
		}
		current, ok := d.s.history.snap.snapshots.Get(snapshot.number)
		if !ok || current.deleted && !snapshot.deleted {
			d.err = snapshotError("The snapshot %s was deleted while its diff was computed", snapshot.name)
		}
	}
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
func (d *snapshotDiffer) relativePathInSnapshot(
	inodeID uint64,
	snapshot *snapshotEntry,
) (names []string, ok bool) {
	if d.err != nil {
		return nil, false
	}

	d.climbed = d.climbed[:0]
	size := 0
	for inodeID != d.dir && inodeID != 0 && (snapshot != d.earlier || !d.outside[inodeID]) {
		parent, name := d.locateInSnapshot(inodeID, snapshot)
		d.climbed = append(d.climbed, namedChild{name, inodeID})
		inodeID = parent
		size += pathComponentSize + len(name)
	}
	d.work += len(d.climbed) / minCachedClimb

	// Changes in other directories must neither cost a long climb each, nor count against the limit.
	if inodeID != d.dir && snapshot == d.earlier {
		if len(d.climbed) >= batchsize.Limit(minCachedClimb) {
			for _, step := range d.climbed {
				d.outside[step.id] = true
			}
		}
		return nil, false
	}
	if !d.chargePath(size) || inodeID != d.dir {
		return nil, false
	}

	names = make([]string, 0, len(d.climbed))
	for _, step := range slices.Backward(d.climbed) {
		names = append(names, strings.Clone(step.name))
	}
	return names, true
}

// locateInSnapshot returns an inode's parent and name in a snapshot, or the current ones if that is
// nil. The parent is 0 if there is none. The name is valid only until the next pause.
func (d *snapshotDiffer) locateInSnapshot(
	inodeID uint64,
	snapshot *snapshotEntry,
) (parent uint64, name string) {
	if snapshot != nil {
		if inodeID >= snapshot.nextInodeID {
			return 0, ""
		}
		version := d.s.history.inodeAtSnapshot(inodeID, snapshot).version
		if version != nil && version.since < snapshot.number {
			return version.parent, version.name
		}
		if since, _ := d.s.history.snap.moved.Get(inodeID); version != nil || since >= snapshot.number {
			return 0, ""
		}
	}

	in := d.s.tree.InodeAt(d.s.tree.SlotByID(inodeID))
	if in.HasFlag(inode.FlagDetached) {
		return 0, ""
	}
	return d.s.tree.InodeAt(in.Parent()).ID(), inode.UnsafeString(d.s.tree.NameBytes(in))
}

// diffInode returns an inode's changes, or false if it is unchanged or not in both snapshots.
func (d *snapshotDiffer) diffInode(inodeID uint64) (diff inodeDiff, ok bool) {
	var inLater bool
	diff.path, ok = d.relativePathInSnapshot(inodeID, d.earlier)
	if ok {
		diff.sortKey, inLater = d.relativePathInSnapshot(inodeID, d.later)
	}
	if d.later != nil {
		diff.sortKey = diff.path
	}
	if !inLater {
		return diff, false
	}

	before, after := d.inodeAsOfSnapshot(inodeID, d.earlier), d.inodeAsOfSnapshot(inodeID, d.later)
	same := before.Mode == after.Mode && before.Owner == after.Owner && before.Group == after.Group &&
		before.Policy == after.Policy && before.Replication == after.Replication &&
		before.BlockSize == after.BlockSize && before.Length == after.Length &&
		slices.Equal(d.s.ACL(before.ID), d.s.ACL(after.ID)) &&
		inode.HashXAttrs(d.s.XAttrs(before.ID)) == inode.HashXAttrs(d.s.XAttrs(after.ID))

	own := dfs.SnapshotChange{
		Kind: dfs.SnapshotModified,
		Path: strings.Join(diff.path, "/"),
		ID:   dfs.InodeID(inodeID),
	}
	var children [][]dfs.SnapshotChange
	if before.IsDir() {
		if same && d.quotas {
			t := &d.s.history
			same = t.quotasAtSnapshot(inodeID, d.earlier) == t.quotasAtSnapshot(inodeID, d.later)
		}
		own.Dir = own.ID
		children = d.diffChildren(inodeID, diff.path)
	}

	diff.changes = append([][]dfs.SnapshotChange{{own}}, children...)
	return diff, !same || len(children) > 0
}

// diffChildren lists a directory's created children, then its deleted and renamed ones, in parts.
// A rename is listed only under the old parent; the new parent gets an empty part.
func (d *snapshotDiffer) diffChildren(inodeID uint64, path []string) [][]dfs.SnapshotChange {
	var created, removed [][]dfs.SnapshotChange
	for page := (childRange{more: true}); page.more && d.spend(len(page.live)+len(page.former)); {
		dir := snapshotInode{id: inodeID, slot: d.s.tree.SlotByID(inodeID)}
		if dir.slot == 0 {
			break
		}

		page = d.s.history.readChildRange(page.live[:0], dir, page.last, batchsize.Limit(diffBatchSize), true)
		before, after := d.changedChildren(dir, &page)
		if list := childListDifference(after, before); len(list) > 0 {
			created = append(created, d.describeCreatedChildren(inodeID, path, list))
		}
		if list := childListDifference(before, after); len(list) > 0 {
			removed = append(removed, d.describeRemovedChildren(inodeID, path, list))
		}
	}
	return append(created, removed...)
}

func (d *snapshotDiffer) describeCreatedChildren(
	dir uint64,
	path []string,
	children []namedChild,
) []dfs.SnapshotChange {
	changes := make([]dfs.SnapshotChange, 0, len(children))
	for _, child := range children {
		if !d.oldParentExistsInLaterSnapshot(child.id) {
			changes = append(changes, dfs.SnapshotChange{
				Kind: dfs.SnapshotCreated,
				Path: d.joinPath(path, child.name),
				ID:   dfs.InodeID(child.id),
				Dir:  dfs.InodeID(dir),
			})
		}
	}
	return changes
}

func (d *snapshotDiffer) describeRemovedChildren(
	dir uint64,
	path []string,
	children []namedChild,
) []dfs.SnapshotChange {
	changes := make([]dfs.SnapshotChange, len(children))
	for i, child := range children {
		changes[i] = dfs.SnapshotChange{
			Kind: dfs.SnapshotDeleted,
			Path: d.joinPath(path, child.name),
			ID:   dfs.InodeID(child.id),
			Dir:  dfs.InodeID(dir),
		}
		if to, renamed := d.relativePathInSnapshot(child.id, d.later); renamed {
			changes[i].Kind, changes[i].Target = dfs.SnapshotRenamed, strings.Join(to, "/")
		}
	}
	return changes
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

// joinPath returns the path of a child, or "" once the diff has failed.
func (d *snapshotDiffer) joinPath(path []string, name string) string {
	if d.err != nil {
		return ""
	}
	joined := strings.Join(append(path[:len(path):len(path)], name), "/")
	d.chargePath(len(joined))
	return joined
}

// changedChildren returns the children of a range at the earlier and the later snapshot, in listing
// order, omitting the unchanged ones.
func (d *snapshotDiffer) changedChildren(dir snapshotInode, page *childRange) (before, after []namedChild) {
	t := &d.s.history
	for _, slot := range page.live {
		if !t.hasSameParentAndNameInSnapshot(slot, d.earlier) &&
			(d.later == nil || t.hasSameParentAndNameInSnapshot(slot, d.later)) {
			in := t.tree.InodeAt(slot)
			after = append(after, namedChild{name: string(t.tree.NameBytes(in)), id: in.ID()})
		}
	}

	for _, entry := range page.former {
		if t.wasFormerChild(entry, dir.slot, d.earlier) {
			before = append(before, namedChild{name: entry.name, id: entry.id})
		}
		if d.later != nil && t.wasFormerChild(entry, dir.slot, d.later) {
			after = append(after, namedChild{name: entry.name, id: entry.id})
		}
	}

	slices.SortFunc(after, compareChildNames)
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
