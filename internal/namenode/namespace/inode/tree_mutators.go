package inode

import (
	"slices"

	"redoubt/dfs"
)

// This file holds the tree's mutators. An inode is in one of four states:
//
//	attached  a child of a directory, or the root
//	unplaced  in no directory; only while an operation runs
//	retained  deleted, but needed by a snapshot; charged to a directory's quotas
//	queued    the root of a deleted subtree, waiting to be freed
//
//	          DetachInode           retain
//	attached  ----------> unplaced --------> retained
//	          <----------  |    |  <--------
//	          AttachInode  |    |  stop retaining
//	             FreeInode |    | QueueSubtreeForDeletion
//	                       v    v
//	                    freed <-- queued

// A ChangeKind says how snapshots are affected by a change of an inode.
type ChangeKind uint8

const (
	// Update is an ordinary inode change, which existing snapshots must not see.
	Update ChangeKind = iota
	// WriterUpdate is a change to an open file by its writer. A snapshot sees it unless the
	// snapshot captured the lengths of open files.
	WriterUpdate
	// Unversioned is a change for which no old inode state is saved, because it has been saved
	// already or no snapshot contains the affected data.
	Unversioned
)

// A Hook is called before an inode changes, so that the inode's current state can be saved for
// snapshots. A Hook must not modify the tree, except through SetSnapshotFlag.
type Hook func(slot uint32, kind ChangeKind)

// An Editor changes the attributes and blocks of one inode. It is valid for one operation.
type Editor struct {
	tree *Tree
	slot uint32
}

// EditInode returns an Editor for an inode, after letting the Hook save its state for snapshots.
func (s *Tree) EditInode(slot uint32, kind ChangeKind) Editor {
	if kind != Unversioned {
		s.beforeChange(slot, kind)
	}
	return Editor{s, slot}
}

// Slot returns the slot of the inode being edited.
func (e Editor) Slot() uint32 { return e.slot }

// Metadata holds the attributes that every inode has.
type Metadata struct {
	Mode       dfs.Mode
	Policy     uint8 // the inode's own storage policy; 0 inherits
	Owner      string
	Group      string
	ModTime    int64  // modification time in Unix milliseconds
	AccessTime int64  // access time in Unix milliseconds
	Layout     uint64 // block size << 16 | Redundancy; 0 for a directory
}

// InodeMetadata returns the attributes of an inode.
func (s *Tree) InodeMetadata(in *Inode) Metadata {
	return Metadata{
		Mode:       in.Perm(),
		Policy:     in.StoragePolicy(),
		Owner:      s.OwnerName(in),
		Group:      s.GroupName(in),
		ModTime:    in.ModTime(),
		AccessTime: in.AccessTime(),
		Layout:     in.PackedBlockSizeAndRedundancy(),
	}
}

// SetMetadata replaces the attributes of the inode. The owner and group names are copied.
func (e Editor) SetMetadata(m Metadata) {
	s := e.tree
	in := s.inodes.At(e.slot)
	if s.HasStorageTypeQuotas() && (m.Policy != in.StoragePolicy() || m.Layout != in.PackedBlockSizeAndRedundancy()) {
		s.withStorageTypeQuotaUpdate(e.slot, func() { s.storeMetadata(e.slot, &m) })
		return
	}
	s.storeMetadata(e.slot, &m)
}

// storeMetadata is like SetMetadata but does not update storage type quotas.
func (s *Tree) storeMetadata(slot uint32, m *Metadata) {
	in := s.inodes.mutableInode(slot)
	s.sum.Sub(s.hashInodeAttrs(in))
	in.setPerm(m.Mode)
	in.setStoragePolicy(m.Policy)
	in.setOwner(s.strings.replaceRef(in.ownerID(), m.Owner))
	in.setGroup(s.strings.replaceRef(in.groupID(), m.Group))
	in.setModTime(m.ModTime)
	in.setAccessTime(m.AccessTime)
	if in.IsFile() && in.layout != m.Layout {
		before := s.SpaceConsumed(slot)
		in.layout = m.Layout
		s.addQuotaUsage(in.parent, 0, s.SpaceConsumed(slot)-before)
	}
	s.sum.Add(s.hashInodeAttrs(in))
}

// SetModTime sets the inode's modification time in Unix milliseconds.
func (e Editor) SetModTime(timeMillis int64) {
	s := e.tree
	in := s.inodes.mutableInode(e.slot)
	s.sum.Sub(s.hashInodeAttrs(in))
	in.setModTime(timeMillis)
	s.sum.Add(s.hashInodeAttrs(in))
}

// SetSnapshotFlag records whether an inode has snapshot records. The digest does not change.
func (s *Tree) SetSnapshotFlag(slot uint32, on bool) {
	if s.inodes.At(slot).HasFlag(FlagSnapshot) != on {
		s.inodes.mutableInode(slot).setFlag(FlagSnapshot, on)
	}
}

// Format initializes the counters of an empty tree and creates its root directory.
func (s *Tree) Format(owner, group string, mode dfs.Mode, timeMillis int64) {
	s.counters.NextInode = uint64(dfs.RootInodeID)
	s.counters.NextBlock = uint64(dfs.FirstBlockID)
	s.counters.NextGenStamp = uint64(dfs.FirstGenStamp)
	i := s.allocInode(dfs.TypeDirectory, mode, s.strings.intern(owner), s.strings.intern(group), timeMillis)
	in := s.inodes.At(i)
	s.sum.Add(s.hashInodeLocation(in))
	s.sum.Add(s.hashInodeAttrs(in))
}

// allocInode allocates an inode that is in no directory yet. The caller must add it to the digest.
func (s *Tree) allocInode(typ dfs.FileType, mode dfs.Mode, owner, group uint32, timeMillis int64) uint32 {
	i := s.inodes.Alloc()
	in := s.inodes.mutableInode(i)
	in.id = s.counters.NextInode
	s.counters.NextInode++
	in.mode = uint16(typ) << typeShift
	in.setPerm(mode)
	in.owner, in.group = owner, group
	s.strings.addRef(owner)
	s.strings.addRef(group)
	in.setModTime(timeMillis)
	s.byID.Set(in.id, i)
	if typ == dfs.TypeDirectory {
		in.layout = 1
		in.setBlocksOrChildrenIndex(s.dirs.allocChildIndex())
		s.counters.DirCount++
	} else {
		s.counters.Files++
	}
	return i
}

// A Template describes an inode to create. The inode gets its parent directory's group.
type Template struct {
	Type dfs.FileType
	Mode dfs.Mode
	// Unmasked is the mode that the client requested, before its umask was applied. It limits the
	// permissions inherited from a default ACL.
	Unmasked dfs.Mode
	Owner    string
	Time     int64  // creation time in Unix milliseconds
	Layout   uint64 // a file's block size and redundancy, as in Metadata
	Policy   uint8  // a file's storage policy
}

// CreateInode creates an inode in dir, with dir's default ACL. The name must not exist in dir.
func (s *Tree) CreateInode(dir uint32, name string, t *Template) Editor {
	i := s.allocInode(t.Type, t.Mode, s.strings.intern(t.Owner), s.inodes.At(dir).groupID(), t.Time)
	s.AttachInode(i, dir, name)
	s.AdvanceModTime(dir, t.Time)
	in := s.inodes.mutableInode(i)
	if t.Type == dfs.TypeFile {
		in.setAccessTime(t.Time)
		in.setStoragePolicy(t.Policy)
		in.layout = t.Layout
	}
	s.inheritDefaultACL(dir, i, t.Mode, t.Unmasked)
	s.sum.Add(s.hashInodeAttrs(in))
	return Editor{s, i}
}

// CreateParentlessFile creates an empty hidden file to hold blocks removed from another file, whose
// permissions, block size, redundancy and effective storage policy it copies.
func (s *Tree) CreateParentlessFile(templateSlot uint32) Editor {
	from := s.inodes.At(templateSlot)
	i := s.allocInode(dfs.TypeFile, from.Perm(), from.ownerID(), from.groupID(), from.ModTime())
	in := s.inodes.mutableInode(i)
	in.layout = from.layout
	in.setStoragePolicy(s.InheritedStoragePolicy(templateSlot))
	in.setFlag(FlagDetached, true)
	s.sum.Add(s.hashInodeAttrs(in))
	return Editor{s, i}
}

// AttachInode links a detached inode into dir under name. It sets name and parent first, because
// the child index and the digest read them from the inode.
func (s *Tree) AttachInode(slot, dir uint32, name string) {
	s.beforeChange(dir, Update)
	in := s.inodes.mutableInode(slot)
	in.setFlag(FlagDetached, false)
	in.name, in.length = s.arena.storeName(name), uint16(len(name))
	in.parent = dir
	s.names.Insert(HashName(s.seed, dir, name), slot)
	d := s.inodes.mutableInode(dir)
	// An empty directory can be deleted regardless of its own permissions, but a non-empty one
	// cannot. So adding the first child makes pending recursive deletes recheck permissions.
	d.body.high++
	if d.BlockOrChildCount() == 1 && !s.hasSamePermissionsAsParent(d) {
		s.counters.AccessEpoch++
	}
	s.dirs.addChild(s, d.blocksOrChildrenIndex(), slot)
	s.sum.Add(s.hashInodeLocation(in))
	s.addSubtreeQuotaUsage(dir, slot, 1)
}

// DetachInode unlinks an inode from its parent and clears its name.
func (s *Tree) DetachInode(slot uint32) {
	s.beforeChange(slot, Update)
	s.beforeChange(s.inodes.At(slot).parent, Update)
	in := s.inodes.mutableInode(slot)
	s.sum.Sub(s.hashInodeLocation(in))
	s.addSubtreeQuotaUsage(in.parent, slot, -1)
	d := s.inodes.mutableInode(in.parent)
	s.dirs.removeChild(s, d.blocksOrChildrenIndex(), slot)
	d.body.high--
	// Clear the name last, because the child index and the name table need it to find the inode.
	s.freeInodeName(slot, in)
	in.name, in.length = 0, 0
	in.parent = 0
}

// AdvanceModTime sets a directory's modification time, unless it is already later.
func (s *Tree) AdvanceModTime(dir uint32, timeMillis int64) {
	if timeMillis > s.inodes.At(dir).ModTime() {
		s.EditInode(dir, Update).SetModTime(timeMillis)
	}
}

// freeInodeName frees the name of the given inode.
func (s *Tree) freeInodeName(slot uint32, in *Inode) {
	s.names.Remove(HashName(s.seed, in.parent, s.NameBytes(in)), slot)
	s.arena.freeName(in.name, in.nameLen())
}

// RenameInode renames an inode into dir, which must have no child of that name.
func (s *Tree) RenameInode(slot, dir uint32, name string) {
	from := s.inodes.At(slot).parent
	// The subtree's ancestors change, so pending recursive deletes must recheck their permissions.
	if s.inodes.At(slot).IsDir() {
		s.ForceDeletePermissionRecheck()
	}
	s.DetachInode(slot)
	s.AttachInode(slot, dir, name)
	if s.HasStorageTypeQuotas() && s.InheritedStoragePolicy(from) != s.InheritedStoragePolicy(dir) {
		s.recountStorageTypeQuotas(slot)
	}
}

// DetachInodeKeepingStoragePolicy is like DetachInode, for a deleted inode that stays in memory. An
// inherited storage policy becomes the inode's own, because replica placement and quotas depend on
// it. Storage type quotas in its subtree are removed.
func (s *Tree) DetachInodeKeepingStoragePolicy(slot uint32) {
	s.dropStorageTypeQuotasInSubtree(slot)
	policy := s.InheritedStoragePolicy(slot)
	s.DetachInode(slot)
	in := s.inodes.mutableInode(slot)
	s.sum.Sub(s.hashInodeAttrs(in))
	in.setStoragePolicy(policy)
	s.sum.Add(s.hashInodeAttrs(in))
}

// RetainForSnapshot keeps a deleted inode for a snapshot and charges it to dir's quotas.
func (s *Tree) RetainForSnapshot(slot, dir uint32) {
	in := s.inodes.mutableInode(slot)
	in.setFlag(FlagDetached, true)
	in.parent = dir
	s.retained.add(in.id)
	s.sum.Add(s.hashInodeLocation(in))
	s.addSubtreeQuotaUsage(dir, slot, 1)
}

// StopRetainingForSnapshot undoes RetainForSnapshot: the inode is no longer charged to any quota.
func (s *Tree) StopRetainingForSnapshot(slot uint32) {
	in := s.inodes.mutableInode(slot)
	s.sum.Sub(s.hashInodeLocation(in))
	s.addSubtreeQuotaUsage(in.parent, slot, -1)
	s.retained.remove(in.id)
	in.parent = 0
}

// QueueSubtreeForDeletion removes a directory from the tree, if it is still there, and queues its
// subtree to be freed incrementally.
func (s *Tree) QueueSubtreeForDeletion(slot uint32) {
	if s.HasStorageTypeQuotas() && s.LookupLiveInode(dfs.InodeID(s.inodes.At(slot).id)) != 0 {
		s.dropStorageTypeQuotasInSubtree(slot)
	}
	if s.inodes.At(slot).parent != 0 {
		s.DetachInode(slot)
	}
	in := s.inodes.mutableInode(slot)
	in.setFlag(FlagDetached, true)
	s.sum.Add(s.hashInodeLocation(in))
	s.detached.Set(in.id, struct{}{})
}

// NumDeletedSubtrees returns the number of deleted subtrees that wait to be freed.
func (s *Tree) NumDeletedSubtrees() int { return s.detached.Len() }

// NextDeletedSubtree returns the slot of the queued directory with the smallest ID, or 0.
func (s *Tree) NextDeletedSubtree() uint32 {
	id, _, _ := s.detached.Min()
	return s.byID.Get(id)
}

// FreeInode frees an inode that is already out of the tree and has no blocks, children or writer.
func (s *Tree) FreeInode(slot uint32) {
	in := s.inodes.At(slot)
	if in.HasFlag(FlagDetached) {
		_, queued := s.detached.Delete(in.id)
		if queued {
			s.sum.Sub(s.hashInodeLocation(in))
		}
	}
	s.sum.Sub(s.hashInodeAttrs(in))
	s.dropACLXAttrsAndQuotas(in)
	s.strings.dropRef(in.ownerID())
	s.strings.dropRef(in.groupID())
	s.byID.Set(in.id, 0)
	if in.IsDir() {
		s.dirs.freeChildIndex(in.blocksOrChildrenIndex())
		s.counters.DirCount--
	} else {
		s.counters.Files--
	}
	s.inodes.FreeSlot(slot)
}

// FreeSubtree detaches and frees the inodes that ListSubtree has returned, children before their
// directory. It first calls release with each, which must free a file's blocks and end its writer.
// The child indexes and counters inside the subtree are not updated, since they are freed too.
func (s *Tree) FreeSubtree(slots []uint32, release func(slot uint32)) {
	s.DetachInode(slots[0])
	for _, i := range slices.Backward(slots) {
		release(i)
		if in := s.inodes.At(i); in.parent != 0 {
			s.sum.Sub(s.hashInodeLocation(in))
			s.freeInodeName(i, in)
		}
		s.FreeInode(i)
	}
}
