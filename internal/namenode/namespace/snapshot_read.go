package namespace

import (
	"cmp"
	"math"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
)

// Inodes in snapshots are addressed by ID. The upper 16 bits of an inode ID, its prefix, select the
// snapshot:
//
//	0              the live inode
//	1 to 0xfffd    the inode in the snapshot with this prefix
//	0xfffe         the directory /.points, which lists the restore points
//	0xffff         the inode's .snapshot directory
//
// State.ResolvePath returns such IDs for paths under .snapshot and /.points, and every query by ID
// accepts them. Ops do not, because snapshots are read-only. Clients see IDs without the prefix.
const (
	markBits            = 48
	snapshotDirIDPrefix = 0xffff                  // high inode ID bits of a .snapshot directory
	pointsDirIDPrefix   = snapshotDirIDPrefix - 1 // high inode ID bits of /.points, which lists restore points
	maxSnapshotCount    = pointsDirIDPrefix - 1   // maximum number of snapshots and restore points
)

// isDotSnapshotDirID reports whether id denotes a .snapshot directory or /.points.
func isDotSnapshotDirID(id dfs.InodeID) bool { return id>>markBits >= pointsDirIDPrefix }

// snapshotInodeID returns the ID that addresses an inode inside a snapshot: its own ID, with
// snapshotPrefix, which identifies the snapshot, in the high 16 bits.
func snapshotInodeID(snapshotPrefix uint16, inodeID uint64) dfs.InodeID {
	return dfs.InodeID(uint64(snapshotPrefix)<<markBits | inodeID)
}

// snapshotInode refers to an inode as of a snapshot.
type snapshotInode struct {
	id       uint64
	slot     uint32
	snapshot *snapshotEntry // the snapshot; nil for a .snapshot directory and for /.points
	version  *inodeVersion  // saved inode state; nil if unchanged since the snapshot
	// virtualDirIDPrefix is set if the inode is a virtual directory that lists snapshots (.snapshot
	// or /.points). It holds the high 16 bits of the inode ID, which say which of the two it is.
	virtualDirIDPrefix uint16
}

// virtualParentDirIDPrefix returns the high 16 bits of the inode ID of the virtual directory in
// which e appears: /.points for a restore point, and otherwise .snapshot.
func (e *snapshotEntry) virtualParentDirIDPrefix() uint16 {
	if e.pointTxID != 0 {
		return pointsDirIDPrefix
	}
	return snapshotDirIDPrefix
}

// snapshotsInVirtualDir returns the entries of a .snapshot directory or of /.points.
func (t *versionedTree) snapshotsInVirtualDir(ino snapshotInode) []*snapshotEntry {
	if ino.virtualDirIDPrefix == pointsDirIDPrefix {
		return t.liveRestorePoints()
	}
	return t.dirSnapshots(ino.id)
}

// lookupSnapshotInodeByID looks up an inode in a snapshot by an ID whose high 16 bits select the
// snapshot. ok is false if it no longer exists.
func (t *versionedTree) lookupSnapshotInodeByID(id dfs.InodeID) (x snapshotInode, ok bool) {
	mark := uint16(id >> markBits)
	x.id = uint64(id.WithoutSnapshot())
	x.slot = t.tree.SlotByID(x.id)
	if isDotSnapshotDirID(id) {
		x.virtualDirIDPrefix = mark
		return x, t.tree.LookupLiveInode(id.WithoutSnapshot()) != 0
	}
	if x.slot == 0 || int(mark) >= len(t.snap.numberByIDPrefix) {
		return x, false
	}
	x.snapshot, _ = t.snap.snapshots.Get(t.snap.numberByIDPrefix[mark])
	if x.snapshot == nil || x.snapshot.deleted {
		return x, false
	}
	return t.inodeAtSnapshot(x.id, x.snapshot), true
}

func (t *versionedTree) inodeAtSnapshot(inodeID uint64, snapshot *snapshotEntry) snapshotInode {
	x := snapshotInode{id: inodeID, slot: t.tree.SlotByID(inodeID), snapshot: snapshot}
	if t.tree.InodeAt(x.slot).HasFlag(inode.FlagSnapshot) {
		list, _ := t.snap.versions.Get(inodeID)
		if k := versionIndexForSnapshot(list, snapshot.number); k < len(list) {
			x.version = &list[k]
		}
	}
	return x
}

// dirSnapshots returns a directory's snapshots, oldest first.
func (t *versionedTree) dirSnapshots(inodeID uint64) (list []*snapshotEntry) {
	root, _ := t.snap.dirs.Get(inodeID)
	for _, number := range root.snapshots {
		if m, _ := t.snap.snapshots.Get(number); !m.deleted && m.pointTxID == 0 {
			list = append(list, m)
		}
	}
	return list
}

// sortSnapshotsByName sorts list in place and returns it.
func sortSnapshotsByName(list []*snapshotEntry) []*snapshotEntry {
	slices.SortFunc(list, func(a, b *snapshotEntry) int { return inode.CompareFileNames(a.name, b.name) })
	return list
}

// snapshotByName returns the named snapshot of a directory, or nil.
func (t *versionedTree) snapshotByName(dirID uint64, name string) *snapshotEntry {
	m, _ := t.snap.snapshots.Get(t.snap.byName[snapshotName{dirID, name}])
	return m
}

// hasSameParentAndNameInSnapshot reports whether child had its current parent and name in snapshot
// m.
func (t *versionedTree) hasSameParentAndNameInSnapshot(child uint32, m *snapshotEntry) bool {
	in := t.tree.InodeAt(child)
	if in.ID() >= m.nextInodeID {
		return false
	}
	if !in.HasFlag(inode.FlagSnapshot) {
		return true
	}
	since, _ := t.snap.moved.Get(in.ID())
	return since < m.number
}

// wasFormerChild reports whether an inode, since renamed or deleted, was a child of dir in snapshot
// m.
func (t *versionedTree) wasFormerChild(l snapshotDirEntry, dir uint32, m *snapshotEntry) bool {
	if l.id >= m.nextInodeID {
		return false
	}
	x := t.inodeAtSnapshot(l.id, m)
	if x.version == nil || x.version.parent != l.dir || x.version.name != l.name || x.version.since >= m.number {
		return false
	}
	in := t.tree.InodeAt(x.slot)
	return in.Parent() != dir || string(t.tree.NameBytes(in)) != l.name || !t.hasSameParentAndNameInSnapshot(x.slot, m)
}

// lookupChildInSnapshot returns the ID of the named child of a directory in a snapshot, or 0.
func (t *versionedTree) lookupChildInSnapshot(dir snapshotInode, name string) uint64 {
	if i := t.tree.LookupChild(dir.slot, name); i != 0 && t.hasSameParentAndNameInSnapshot(i, dir.snapshot) {
		return t.tree.InodeAt(i).ID()
	}
	for from := (snapshotDirEntry{dir: dir.id, name: name}); ; {
		l, ok := t.snap.childLinks.Ceiling(from)
		if !ok || l.dir != dir.id || l.name != name {
			return 0
		}
		if t.wasFormerChild(l, dir.slot, dir.snapshot) {
			return l.id
		}
		from.id = l.id + 1
	}
}

// namedChild is a child's ID and its name in a snapshot.
type namedChild struct {
	name string
	id   uint64
}

func compareChildNames(a, b namedChild) int { return inode.CompareFileNames(a.name, b.name) }

// listChildrenInSnapshot returns up to limit children of a directory in a snapshot, in listing
// order, starting after the given name. more reports that others may follow.
func (t *versionedTree) listChildrenInSnapshot(dir snapshotInode, after string, limit int) (list []namedChild, more bool) {
	r := childRange{last: after, more: true}
	for r.more && len(list) < limit {
		r = t.readChildRange(r.live[:0], dir, r.last, limit, true)
		list = append(list, t.childrenInSnapshot(dir, &r)...)
	}
	slices.SortFunc(list, compareChildNames)
	return list[:min(len(list), limit)], r.more || len(list) > limit
}

// storagePolicyInSnapshot returns the storage policy of an inode in a snapshot, which may be
// inherited.
func (t *versionedTree) storagePolicyInSnapshot(id dfs.InodeID) uint8 {
	x, ok := t.lookupSnapshotInodeByID(id)
	if !ok {
		return dfs.PolicyUnspecified
	}
	if x.snapshot == nil {
		return t.tree.InheritedStoragePolicy(x.slot)
	}
	h := t.inheritInSnapshot(x)
	if h.policy != dfs.PolicyUnspecified {
		return h.policy
	}
	return t.tree.InheritedStoragePolicy(t.tree.InodeAt(t.tree.SlotByID(h.top)).Parent())
}

// pathInSnapshot returns the path of an inode in a snapshot. It gives up, and returns
// reservedInodePath, once the path is longer than maxLen.
func (t *versionedTree) pathInSnapshot(id dfs.InodeID, maxLen int) (string, bool) {
	x, ok := t.lookupSnapshotInodeByID(id)
	if !ok {
		return "", false
	}
	var names []string
	for x.snapshot != nil && x.id != x.snapshot.root {
		name := string(t.tree.NameBytes(t.tree.InodeAt(x.slot)))
		parent := t.tree.InodeAt(t.tree.InodeAt(x.slot).Parent()).ID()
		if x.version != nil {
			name, parent = x.version.name, x.version.parent
		}
		if parent == 0 {
			return "", false
		}
		if maxLen -= 1 + len(name); maxLen < 0 {
			return reservedInodePath(id), true
		}
		names = append(names, name)
		x = t.inodeAtSnapshot(parent, x.snapshot)
	}
	if x.snapshot != nil {
		names = append(names, x.snapshot.name)
		x.virtualDirIDPrefix = x.snapshot.virtualParentDirIDPrefix()
	}
	if x.virtualDirIDPrefix == pointsDirIDPrefix {
		names = append(names, dotPoints)
	} else {
		names = append(names, dotSnapshot)
	}
	slices.Reverse(names)
	return t.tree.FullPathOfDescendant(x.slot, names...), true
}

// ancestorSnapshots returns the snapshots of a directory and its ancestors, oldest first.
func (t *versionedTree) ancestorSnapshots(slot uint32) (list []*snapshotEntry) {
	for ; slot != 0; slot = t.tree.InodeAt(slot).Parent() {
		if in := t.tree.InodeAt(slot); in.HasFlag(inode.FlagSnapshot) {
			list = append(list, t.dirSnapshots(in.ID())...)
		}
	}
	slices.SortFunc(list, func(a, b *snapshotEntry) int { return cmp.Compare(a.number, b.number) })
	return list
}

// isInDirSnapshot reports whether a directory snapshot, not a restore point, contains an inode.
func (t *versionedTree) isInDirSnapshot(slot uint32) bool {
	id := t.tree.InodeAt(slot).ID()
	return slices.ContainsFunc(t.ancestorSnapshots(slot), func(m *snapshotEntry) bool { return t.snapshotContainsInode(id, m) })
}

// IsDotSnapshotDir reports whether in is a .snapshot directory or /.points.
func (in *Inode) IsDotSnapshotDir() bool { return isDotSnapshotDirID(in.ID) }

// fillSnapshotInode fills n with the attributes of an inode as of a snapshot.
func (s *State) fillSnapshotInode(n *Inode, ino snapshotInode) {
	s.copyInodeAttrs(n, ino.slot)
	if ino.snapshot == nil { // a .snapshot directory has its parent's attributes
		n.ID, n.Children = snapshotInodeID(ino.virtualDirIDPrefix, ino.id), len(s.history.snapshotsInVirtualDir(ino))
		n.HasQuota = false
		return
	}
	n.ID = snapshotInodeID(ino.snapshot.idPrefix, ino.id)
	n.UnderConstruction = false
	n.HasQuota = false
	if ino.id == ino.snapshot.root {
		n.Parent = snapshotInodeID(ino.snapshot.virtualParentDirIDPrefix(), ino.id)
	} else {
		n.Parent = snapshotInodeID(ino.snapshot.idPrefix, uint64(n.Parent))
	}
	v := ino.version
	if v == nil {
		return
	}
	n.Mode = v.mode
	n.Owner = v.owner
	n.Group = v.group
	n.ModTime = v.modTime
	n.AccessTime = v.accessTime
	n.Policy = v.policy
	n.HasACL, n.HasXAttrs = len(v.acl) > 0, len(v.xattrs) > 0
	if ino.id != ino.snapshot.root {
		n.Parent = snapshotInodeID(ino.snapshot.idPrefix, v.parent)
	}
	if n.Type == dfs.TypeDirectory {
		n.Children = int(v.count)
		return
	}
	n.Replication = inode.ReplicationFactor(uint16(v.layout))
	n.BlockSize = int64(v.layout >> 16)
	blocks := s.appendSnapshotBlocks(nil, ino, 0, math.MaxInt64)
	n.Blocks, n.Length = len(blocks), s.computeLengthInSnapshot(v.size, blocks)
}

// computeLengthInSnapshot returns the length of a file in a snapshot. Its blocks can hold less than
// its recorded length for two reasons:
//
//   - Below feature.ClosedLengths, that length includes flushed bytes that a crash has destroyed.
//     Lease recovery has given the last block a new generation stamp, and the file ends with it.
//   - Before an import, Hadoop has truncated a block without copying it. The file keeps its length,
//     so that no reader takes the remains for all of it.
func (s *State) computeLengthInSnapshot(recorded int64, blocks []op.BlockInfo) int64 {
	if len(blocks) == 0 {
		return 0
	}
	last := blocks[len(blocks)-1]
	epoch := s.epochs.findEpochOfIssuedID(uint64(last.GenStamp), firstGenStampOfEpoch)
	if isImported := epoch == nil || epoch.Number == 0; isImported {
		return recorded
	}
	return last.Offset + last.Length
}

// resolvePathIntoSnapshot resolves names from a live directory into a snapshot. The first name is
// .snapshot, or .points in the root.
func (s *State) resolvePathIntoSnapshot(w *ResolvedPath, dir uint32, names []string) {
	id, list := s.tree.InodeAt(dir).ID(), uint16(snapshotDirIDPrefix)
	if names[0] == dotPoints {
		list = pointsDirIDPrefix
	}
	// The root always has a .snapshot, as in HDFS.
	if root, _ := s.history.snap.dirs.Get(id); !root.allowed && dir != inode.RootSlot {
		return
	}
	push := func(x snapshotInode) {
		w.Inodes = append(w.Inodes, Inode{})
		s.fillSnapshotInode(&w.Inodes[len(w.Inodes)-1], x)
	}
	push(snapshotInode{id: id, slot: dir, virtualDirIDPrefix: list})
	if len(names) < 2 {
		return
	}
	m := s.history.snapshotByName(id, names[1])
	if list == pointsDirIDPrefix {
		m = s.history.restorePointByName(names[1])
	}
	if m == nil {
		return
	}
	x := s.history.inodeAtSnapshot(id, m)
	push(x)
	for _, name := range names[2:] {
		if !s.tree.InodeAt(x.slot).IsDir() {
			return
		}
		child := s.history.lookupChildInSnapshot(x, name)
		if child == 0 {
			return
		}
		x = s.history.inodeAtSnapshot(child, m)
		push(x)
	}
}

// listDirInSnapshot returns a page of the listing of a .snapshot directory or of a directory in a
// snapshot.
func (s *State) listDirInSnapshot(dst []dfs.FileStatus, id dfs.InodeID, after string, limit int) (page []dfs.FileStatus, remaining int) {
	x, ok := s.history.lookupSnapshotInodeByID(id)
	if !ok || !s.tree.InodeAt(x.slot).IsDir() {
		return dst, 0
	}
	var n Inode
	if x.snapshot == nil {
		for _, m := range sortSnapshotsByName(s.history.snapshotsInVirtualDir(x)) {
			if after != "" && inode.CompareFileNames(m.name, after) <= 0 {
				continue
			}
			limit--
			if limit < 0 {
				remaining++
				continue
			}
			s.fillSnapshotInode(&n, s.history.inodeAtSnapshot(x.id, m))
			dst = append(dst, s.snapshotFileStatus(&n))
			dst[len(dst)-1].Name = m.name
		}
		return dst, remaining
	}
	children, more := s.history.listChildrenInSnapshot(x, after, limit)
	for _, c := range children {
		s.fillSnapshotInode(&n, s.history.inodeAtSnapshot(c.id, x.snapshot))
		dst = append(dst, s.snapshotFileStatus(&n))
		dst[len(dst)-1].Name = c.name
	}
	if more {
		remaining = 1
	}
	return dst, remaining
}

func (s *State) snapshotFileStatus(n *Inode) dfs.FileStatus {
	if isDotSnapshotDirID(n.ID) { // the status that HDFS reports for .snapshot
		return dfs.FileStatus{Type: dfs.TypeDirectory, Mode: 0o777, ID: n.ID}
	}
	st := dfs.FileStatus{Type: n.Type, ID: n.ID, Mode: n.Mode, Owner: n.Owner, Group: n.Group, ModTime: n.ModTime, AccessTime: n.AccessTime,
		StoragePolicy: s.history.storagePolicyInSnapshot(n.ID), Children: n.Children, Length: n.Length, Replication: n.Replication, BlockSize: n.BlockSize}
	if n.HasACL {
		st.Flags |= dfs.FlagACL
	}
	inode.SetFileStatusECPolicy(&st, n.EC)
	if n.IsDir() && len(s.tree.ECPolicies()) > 0 {
		inode.SetFileStatusECPolicy(&st, s.tree.ECPolicies().ByName(s.EffectiveECPolicyName(n.ID)))
	}
	if n.HasXAttrs && n.IsDir() {
		if _, zone := inode.FindRawXAttr(s.XAttrs(n.ID), protocol.ZoneXAttr); zone {
			st.Flags |= dfs.FlagEncrypted
		}
	}
	return st
}

// appendSnapshotBlocks appends to dst the blocks of a file in a snapshot that overlap the given
// byte range. The last block has the length that it had at the snapshot.
func (s *State) appendSnapshotBlocks(dst []op.BlockInfo, ino snapshotInode, offset, end int64) []op.BlockInfo {
	size := s.tree.InodeAt(ino.slot).Size()
	if ino.version != nil {
		size = ino.version.size
	}
	at := int64(0)
	add := func(ref uint32) bool {
		b := s.blockInfo(ref)
		b.Length = min(b.Length, size-at)
		if at >= end || b.Length <= 0 {
			return false
		}
		b.Offset = at
		if at+b.Length > offset {
			dst = append(dst, b)
		}
		at += b.Length
		return true
	}
	if ino.version == nil || ino.version.blocks == nil {
		s.tree.WalkBlocks(ino.slot, add)
		return dst
	}
	for _, id := range ino.version.blocks {
		if ref := s.tree.BlockRefByInternalID(id); ref == 0 || !add(ref) {
			break
		}
	}
	return dst
}
