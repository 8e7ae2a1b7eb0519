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
	markBits = 48 // the bits of an inode ID below its prefix

	snapshotDirIDPrefix = 0xffff                  // prefix of a .snapshot directory
	pointsDirIDPrefix   = snapshotDirIDPrefix - 1 // prefix of /.points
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
func (t *versionedTree) lookupSnapshotInodeByID(id dfs.InodeID) (ino snapshotInode, ok bool) {
	prefix := uint16(id >> markBits)
	ino.id = uint64(id.WithoutSnapshot())
	ino.slot = t.tree.SlotByID(ino.id)
	if isDotSnapshotDirID(id) {
		ino.virtualDirIDPrefix = prefix
		return ino, t.tree.LookupLiveInode(id.WithoutSnapshot()) != 0
	}

	if ino.slot == 0 || int(prefix) >= len(t.snap.numberByIDPrefix) {
		return ino, false
	}
	ino.snapshot, _ = t.snap.snapshots.Get(t.snap.numberByIDPrefix[prefix])
	if ino.snapshot == nil || ino.snapshot.deleted {
		return ino, false
	}
	return t.inodeAtSnapshot(ino.id, ino.snapshot), true
}

func (t *versionedTree) inodeAtSnapshot(inodeID uint64, snapshot *snapshotEntry) snapshotInode {
	ino := snapshotInode{id: inodeID, slot: t.tree.SlotByID(inodeID), snapshot: snapshot}
	if t.tree.InodeAt(ino.slot).HasFlag(inode.FlagSnapshot) {
		versions, _ := t.snap.versions.Get(inodeID)
		if i := versionIndexForSnapshot(versions, snapshot.number); i < len(versions) {
			ino.version = &versions[i]
		}
	}
	return ino
}

// dirSnapshots returns a directory's snapshots, oldest first.
func (t *versionedTree) dirSnapshots(inodeID uint64) (list []*snapshotEntry) {
	root, _ := t.snap.dirs.Get(inodeID)
	for _, number := range root.snapshots {
		if snapshot, _ := t.snap.snapshots.Get(number); !snapshot.deleted && snapshot.pointTxID == 0 {
			list = append(list, snapshot)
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
	snapshot, _ := t.snap.snapshots.Get(t.snap.byName[snapshotName{dirID, name}])
	return snapshot
}

// hasSameParentAndNameInSnapshot reports whether child had its current parent and name in a
// snapshot.
func (t *versionedTree) hasSameParentAndNameInSnapshot(child uint32, snapshot *snapshotEntry) bool {
	in := t.tree.InodeAt(child)
	if in.ID() >= snapshot.nextInodeID {
		return false
	}
	if !in.HasFlag(inode.FlagSnapshot) {
		return true
	}
	since, _ := t.snap.moved.Get(in.ID())
	return since < snapshot.number
}

// wasFormerChild reports whether an inode, since renamed or deleted, was a child of dir in a
// snapshot.
func (t *versionedTree) wasFormerChild(entry snapshotDirEntry, dir uint32, snapshot *snapshotEntry) bool {
	if entry.id >= snapshot.nextInodeID {
		return false
	}

	child := t.inodeAtSnapshot(entry.id, snapshot)
	if child.version == nil || child.version.parent != entry.dir || child.version.name != entry.name ||
		child.version.since >= snapshot.number {
		return false
	}

	// An inode that is still in the same place is a present child, not a former one.
	in := t.tree.InodeAt(child.slot)
	return in.Parent() != dir || string(t.tree.NameBytes(in)) != entry.name ||
		!t.hasSameParentAndNameInSnapshot(child.slot, snapshot)
}

// lookupChildInSnapshot returns the ID of the named child of a directory in a snapshot, or 0.
func (t *versionedTree) lookupChildInSnapshot(dir snapshotInode, name string) uint64 {
	slot := t.tree.LookupChild(dir.slot, name)
	if slot != 0 && t.hasSameParentAndNameInSnapshot(slot, dir.snapshot) {
		return t.tree.InodeAt(slot).ID()
	}

	// Several inodes may have had this name in turn.
	for from := (snapshotDirEntry{dir: dir.id, name: name}); ; {
		entry, ok := t.snap.childLinks.Ceiling(from)
		if !ok || entry.dir != dir.id || entry.name != name {
			return 0
		}
		if t.wasFormerChild(entry, dir.slot, dir.snapshot) {
			return entry.id
		}
		from.id = entry.id + 1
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
func (t *versionedTree) listChildrenInSnapshot(
	dir snapshotInode,
	after string,
	limit int,
) (list []namedChild, more bool) {
	page := childRange{last: after, more: true}
	for page.more && len(list) < limit {
		page = t.readChildRange(page.live[:0], dir, page.last, limit, true)
		list = append(list, t.childrenInSnapshot(dir, &page)...)
	}

	slices.SortFunc(list, compareChildNames)
	return list[:min(len(list), limit)], page.more || len(list) > limit
}

// storagePolicyInSnapshot returns the storage policy of an inode in a snapshot, which may be
// inherited.
func (t *versionedTree) storagePolicyInSnapshot(id dfs.InodeID) uint8 {
	ino, ok := t.lookupSnapshotInodeByID(id)
	if !ok {
		return dfs.PolicyUnspecified
	}
	if ino.snapshot == nil {
		return t.tree.InheritedStoragePolicy(ino.slot)
	}

	inherited := t.inheritInSnapshot(ino)
	if inherited.policy != dfs.PolicyUnspecified {
		return inherited.policy
	}
	return t.tree.InheritedStoragePolicy(t.tree.InodeAt(t.tree.SlotByID(inherited.top)).Parent())
}

// pathInSnapshot returns the path of an inode in a snapshot. It gives up, and returns
// reservedInodePath, once the path is longer than maxLen.
func (t *versionedTree) pathInSnapshot(id dfs.InodeID, maxLen int) (string, bool) {
	ino, ok := t.lookupSnapshotInodeByID(id)
	if !ok {
		return "", false
	}

	// Collect the names from the inode up to the snapshot's root.
	var names []string
	for ino.snapshot != nil && ino.id != ino.snapshot.root {
		name := string(t.tree.NameBytes(t.tree.InodeAt(ino.slot)))
		parent := t.tree.InodeAt(t.tree.InodeAt(ino.slot).Parent()).ID()
		if ino.version != nil {
			name, parent = ino.version.name, ino.version.parent
		}
		if parent == 0 {
			return "", false
		}
		maxLen -= 1 + len(name)
		if maxLen < 0 {
			return reservedInodePath(id), true
		}
		names = append(names, name)
		ino = t.inodeAtSnapshot(parent, ino.snapshot)
	}

	if ino.snapshot != nil {
		names = append(names, ino.snapshot.name)
		ino.virtualDirIDPrefix = ino.snapshot.virtualParentDirIDPrefix()
	}
	if ino.virtualDirIDPrefix == pointsDirIDPrefix {
		names = append(names, dotPoints)
	} else {
		names = append(names, dotSnapshot)
	}

	slices.Reverse(names)
	return t.tree.FullPathOfDescendant(ino.slot, names...), true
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
	return slices.ContainsFunc(t.ancestorSnapshots(slot), func(snapshot *snapshotEntry) bool {
		return t.snapshotContainsInode(id, snapshot)
	})
}

// IsDotSnapshotDir reports whether in is a .snapshot directory or /.points.
func (in *Inode) IsDotSnapshotDir() bool { return isDotSnapshotDirID(in.ID) }

// fillSnapshotInode fills dst with the attributes of an inode as of a snapshot.
func (s *State) fillSnapshotInode(dst *Inode, ino snapshotInode) {
	s.copyInodeAttrs(dst, ino.slot)
	if ino.snapshot == nil { // a .snapshot directory has its parent's attributes
		dst.ID = snapshotInodeID(ino.virtualDirIDPrefix, ino.id)
		dst.Children = len(s.history.snapshotsInVirtualDir(ino))
		dst.HasQuota = false
		return
	}

	dst.ID = snapshotInodeID(ino.snapshot.idPrefix, ino.id)
	dst.UnderConstruction = false
	dst.HasQuota = false
	if ino.id == ino.snapshot.root {
		dst.Parent = snapshotInodeID(ino.snapshot.virtualParentDirIDPrefix(), ino.id)
	} else {
		dst.Parent = snapshotInodeID(ino.snapshot.idPrefix, uint64(dst.Parent))
	}

	version := ino.version
	if version == nil {
		return
	}
	dst.Mode = version.mode
	dst.Owner = version.owner
	dst.Group = version.group
	dst.ModTime = version.modTime
	dst.AccessTime = version.accessTime
	dst.Policy = version.policy
	dst.HasACL, dst.HasXAttrs = len(version.acl) > 0, len(version.xattrs) > 0
	if ino.id != ino.snapshot.root {
		dst.Parent = snapshotInodeID(ino.snapshot.idPrefix, version.parent)
	}

	if dst.Type == dfs.TypeDirectory {
		dst.Children = int(version.count)
		return
	}
	dst.Replication = inode.ReplicationFactor(uint16(version.layout))
	dst.BlockSize = int64(version.layout >> 16)
	blocks := s.appendSnapshotBlocks(nil, ino, 0, math.MaxInt64)
	dst.Blocks, dst.Length = len(blocks), s.computeLengthInSnapshot(version.size, blocks)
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
func (s *State) resolvePathIntoSnapshot(walk *ResolvedPath, dir uint32, names []string) {
	id, dirPrefix := s.tree.InodeAt(dir).ID(), uint16(snapshotDirIDPrefix)
	if names[0] == dotPoints {
		dirPrefix = pointsDirIDPrefix
	}
	// The root always has a .snapshot, as in HDFS.
	if root, _ := s.history.snap.dirs.Get(id); !root.allowed && dir != inode.RootSlot {
		return
	}

	push := func(ino snapshotInode) {
		walk.Inodes = append(walk.Inodes, Inode{})
		s.fillSnapshotInode(&walk.Inodes[len(walk.Inodes)-1], ino)
	}
	push(snapshotInode{id: id, slot: dir, virtualDirIDPrefix: dirPrefix})
	if len(names) < 2 {
		return
	}

	snapshot := s.history.snapshotByName(id, names[1])
	if dirPrefix == pointsDirIDPrefix {
		snapshot = s.history.restorePointByName(names[1])
	}
	if snapshot == nil {
		return
	}
	ino := s.history.inodeAtSnapshot(id, snapshot)
	push(ino)

	for _, name := range names[2:] {
		if !s.tree.InodeAt(ino.slot).IsDir() {
			return
		}
		child := s.history.lookupChildInSnapshot(ino, name)
		if child == 0 {
			return
		}
		ino = s.history.inodeAtSnapshot(child, snapshot)
		push(ino)
	}
}

// listDirInSnapshot returns a page of the listing of a .snapshot directory or of a directory in a
// snapshot.
func (s *State) listDirInSnapshot(
	dst []dfs.FileStatus,
	id dfs.InodeID,
	after string,
	limit int,
) (page []dfs.FileStatus, remaining int) {
	dir, ok := s.history.lookupSnapshotInodeByID(id)
	if !ok || !s.tree.InodeAt(dir.slot).IsDir() {
		return dst, 0
	}

	var attrs Inode
	if dir.snapshot == nil {
		for _, snapshot := range sortSnapshotsByName(s.history.snapshotsInVirtualDir(dir)) {
			if after != "" && inode.CompareFileNames(snapshot.name, after) <= 0 {
				continue
			}
			limit--
			if limit < 0 {
				remaining++
				continue
			}
			s.fillSnapshotInode(&attrs, s.history.inodeAtSnapshot(dir.id, snapshot))
			dst = append(dst, s.snapshotFileStatus(&attrs))
			dst[len(dst)-1].Name = snapshot.name
		}
		return dst, remaining
	}

	children, more := s.history.listChildrenInSnapshot(dir, after, limit)
	for _, child := range children {
		s.fillSnapshotInode(&attrs, s.history.inodeAtSnapshot(child.id, dir.snapshot))
		dst = append(dst, s.snapshotFileStatus(&attrs))
		dst[len(dst)-1].Name = child.name
	}
	if more {
		remaining = 1
	}
	return dst, remaining
}

func (s *State) snapshotFileStatus(in *Inode) dfs.FileStatus {
	if isDotSnapshotDirID(in.ID) { // the status that HDFS reports for .snapshot
		return dfs.FileStatus{Type: dfs.TypeDirectory, Mode: 0o777, ID: in.ID}
	}

	status := dfs.FileStatus{
		Type:          in.Type,
		ID:            in.ID,
		Mode:          in.Mode,
		Owner:         in.Owner,
		Group:         in.Group,
		ModTime:       in.ModTime,
		AccessTime:    in.AccessTime,
		StoragePolicy: s.history.storagePolicyInSnapshot(in.ID),
		Children:      in.Children,
		Length:        in.Length,
		Replication:   in.Replication,
		BlockSize:     in.BlockSize,
	}
	if in.HasACL {
		status.Flags |= dfs.FlagACL
	}

	inode.SetFileStatusECPolicy(&status, in.EC)
	if in.IsDir() && len(s.tree.ECPolicies()) > 0 {
		inode.SetFileStatusECPolicy(&status, s.tree.ECPolicies().ByName(s.EffectiveECPolicyName(in.ID)))
	}

	if in.HasXAttrs && in.IsDir() {
		if _, zone := inode.FindRawXAttr(s.XAttrs(in.ID), protocol.ZoneXAttr); zone {
			status.Flags |= dfs.FlagEncrypted
		}
	}
	return status
}

// appendSnapshotBlocks appends to dst the blocks of a file in a snapshot that overlap the given
// byte range. The last block has the length that it had at the snapshot.
func (s *State) appendSnapshotBlocks(dst []op.BlockInfo, ino snapshotInode, offset, end int64) []op.BlockInfo {
	size := s.tree.InodeAt(ino.slot).Size()
	if ino.version != nil {
		size = ino.version.size
	}

	blockStart := int64(0)
	add := func(ref uint32) bool {
		block := s.blockInfo(ref)
		block.Length = min(block.Length, size-blockStart)
		if blockStart >= end || block.Length <= 0 {
			return false
		}
		block.Offset = blockStart
		if blockStart+block.Length > offset {
			dst = append(dst, block)
		}
		blockStart += block.Length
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
