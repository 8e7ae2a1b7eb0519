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
	// Unversioned is an inode change that does not first save the inode's old state for snapshots,
	// because that was done already or no snapshot contains the affected data.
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
func (tr *Tree) EditInode(slot uint32, kind ChangeKind) Editor {
	if kind != Unversioned {
		tr.beforeChange(slot, kind)
	}
	return Editor{tr, slot}
}

// Slot returns the edited inode's index in the inode table.
func (e Editor) Slot() uint32 { return e.slot }

// Metadata holds the attributes that every inode has.
type Metadata struct {
	Mode       dfs.Mode
	Policy     uint8 // the inode's own storage policy; 0 inherits
	Owner      string
	Group      string
	ModTime    int64  // modification time in Unix milliseconds
	AccessTime int64  // access time in Unix milliseconds
	Layout     uint64 // file's block size << 16 | its replication or EC policy; 0 for a directory
}

// InodeMetadata returns the attributes of an inode.
func (tr *Tree) InodeMetadata(in *Inode) Metadata {
	return Metadata{
		Mode:       in.Perm(),
		Policy:     in.StoragePolicy(),
		Owner:      tr.OwnerName(in),
		Group:      tr.GroupName(in),
		ModTime:    in.ModTime(),
		AccessTime: in.AccessTime(),
		Layout:     in.PackedBlockSizeAndRedundancy(),
	}
}

// SetMetadata replaces the attributes of the inode. The owner and group names are copied.
func (e Editor) SetMetadata(m Metadata) {
	tr := e.tree
	in := tr.inodes.At(e.slot)
	if tr.HasStorageTypeQuotas() &&
		(m.Policy != in.StoragePolicy() || m.Layout != in.PackedBlockSizeAndRedundancy()) {
		tr.withStorageTypeQuotaUpdate(e.slot, func() { tr.storeMetadata(e.slot, &m) })
		return
	}
	tr.storeMetadata(e.slot, &m)
}

// storeMetadata is like SetMetadata but does not update storage type quotas.
func (tr *Tree) storeMetadata(slot uint32, meta *Metadata) {
	in := tr.inodes.mutableInode(slot)
	tr.sum.Sub(tr.hashInodeAttrs(in))

	in.setPerm(meta.Mode)
	if in.StoragePolicy() != meta.Policy {
		in.setStoragePolicy(meta.Policy)
		tr.forgetAncestry(slot)
	}
	in.setOwner(tr.strings.replaceRef(in.ownerID(), meta.Owner))
	in.setGroup(tr.strings.replaceRef(in.groupID(), meta.Group))
	in.setModTime(meta.ModTime)
	in.setAccessTime(meta.AccessTime)

	if in.IsFile() && in.layout != meta.Layout {
		before := tr.SpaceConsumed(slot)
		in.layout = meta.Layout
		tr.addQuotaUsage(in.parent, 0, tr.SpaceConsumed(slot)-before)
	}

	tr.sum.Add(tr.hashInodeAttrs(in))
}

// SetModTime sets the inode's modification time in Unix milliseconds.
func (e Editor) SetModTime(timeMillis int64) {
	tr := e.tree
	in := tr.inodes.mutableInode(e.slot)
	tr.sum.Sub(tr.hashInodeAttrs(in))
	in.setModTime(timeMillis)
	tr.sum.Add(tr.hashInodeAttrs(in))
}

// SetSnapshotFlag sets or clears an inode's FlagSnapshot, which means that the snapshot tables have
// an entry for the inode. The flag is not part of the namespace digest.
func (tr *Tree) SetSnapshotFlag(slot uint32, on bool) {
	if tr.inodes.At(slot).HasFlag(FlagSnapshot) != on {
		tr.inodes.mutableInode(slot).setFlag(FlagSnapshot, on)
		tr.forgetAncestry(slot)
	}
}

// Format initializes the counters of an empty tree and creates its root directory.
func (tr *Tree) Format(owner, group string, mode dfs.Mode, timeMillis int64) {
	tr.counters.NextInode = uint64(dfs.RootInodeID)
	tr.counters.NextBlock = uint64(dfs.FirstBlockID)
	tr.counters.NextGenStamp = uint64(dfs.FirstGenStamp)

	ownerID, groupID := tr.strings.intern(owner), tr.strings.intern(group)
	slot := tr.allocInode(dfs.TypeDirectory, mode, ownerID, groupID, timeMillis)
	in := tr.inodes.At(slot)
	tr.sum.Add(tr.hashInodeLocation(in))
	tr.sum.Add(tr.hashInodeAttrs(in))
}

// allocInode allocates an inode that is in no directory yet, and returns its slot. The caller must
// add the inode's hash to the namespace digest.
func (tr *Tree) allocInode(typ dfs.FileType, mode dfs.Mode, owner, group uint32, timeMillis int64) uint32 {
	slot := tr.inodes.Alloc()
	in := tr.inodes.mutableInode(slot)
	in.id = tr.counters.NextInode
	tr.counters.NextInode++

	in.mode = uint16(typ) << typeShift
	in.setPerm(mode)
	in.owner, in.group = owner, group
	tr.strings.addRef(owner)
	tr.strings.addRef(group)
	in.setModTime(timeMillis)
	tr.byID.Set(in.id, slot)

	if typ == dfs.TypeDirectory {
		in.layout = 1
		in.setBlocksOrChildrenIndex(tr.dirs.allocChildIndex())
		tr.counters.DirCount++
	} else {
		tr.counters.Files++
	}
	return slot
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
func (tr *Tree) CreateInode(dir uint32, name string, template *Template) Editor {
	slot := tr.allocInode(template.Type, template.Mode, tr.strings.intern(template.Owner),
		tr.inodes.At(dir).groupID(), template.Time)
	tr.AttachInode(slot, dir, name)
	tr.AdvanceModTime(dir, template.Time)

	in := tr.inodes.mutableInode(slot)
	if template.Type == dfs.TypeFile {
		in.setAccessTime(template.Time)
		in.setStoragePolicy(template.Policy)
		in.layout = template.Layout
	}

	tr.inheritDefaultACL(dir, slot, template.Mode, template.Unmasked)
	tr.sum.Add(tr.hashInodeAttrs(in))
	return Editor{tr, slot}
}

// CreateParentlessFile creates an empty file that is in no directory, to keep the blocks removed
// from the file in templateSlot. It copies that file's permissions, block size, redundancy and
// storage policy.
func (tr *Tree) CreateParentlessFile(templateSlot uint32) Editor {
	from := tr.inodes.At(templateSlot)
	slot := tr.allocInode(dfs.TypeFile, from.Perm(), from.ownerID(), from.groupID(), from.ModTime())
	in := tr.inodes.mutableInode(slot)
	in.layout = from.layout
	in.setStoragePolicy(tr.InheritedStoragePolicy(templateSlot))
	in.setFlag(FlagDetached, true)
	tr.sum.Add(tr.hashInodeAttrs(in))
	return Editor{tr, slot}
}

// AttachInode makes an inode that is in no directory a child of dir, with the given name.
func (tr *Tree) AttachInode(slot, dir uint32, name string) {
	tr.linkInode(slot, dir, name)
	tr.addSubtreeQuotaUsage(dir, slot, 1)
}

// linkInode is AttachInode without the quota usage.
func (tr *Tree) linkInode(slot, dir uint32, name string) {
	tr.beforeChange(dir, Update)

	in := tr.inodes.mutableInode(slot)
	in.setFlag(FlagDetached, false)
	in.name, in.length = tr.arena.storeName(name), uint16(len(name))
	in.parent = dir
	tr.forgetAncestry(slot)
	tr.names.Insert(HashName(tr.seed, dir, name), slot)

	parent := tr.inodes.mutableInode(dir)
	parent.body.high++
	if parent.BlockOrChildCount() == 1 && !tr.hasSamePermissionsAsParent(parent) {
		tr.RecordAccessChange(dir)
	}
	tr.RecordOwnerChange(slot)

	tr.dirs.addChild(tr, parent.blocksOrChildrenIndex(), slot)
	tr.sum.Add(tr.hashInodeLocation(in))
}

// DetachInode unlinks an inode from its parent and clears its name.
func (tr *Tree) DetachInode(slot uint32) {
	dir := tr.inodes.At(slot).parent
	tr.unlinkInode(slot)
	tr.addSubtreeQuotaUsage(dir, slot, -1)
}

// unlinkInode is DetachInode without the quota usage.
func (tr *Tree) unlinkInode(slot uint32) {
	tr.beforeChange(slot, Update)
	tr.beforeChange(tr.inodes.At(slot).parent, Update)

	in := tr.inodes.mutableInode(slot)
	tr.sum.Sub(tr.hashInodeLocation(in))
	parent := tr.inodes.mutableInode(in.parent)
	tr.dirs.removeChild(tr, parent.blocksOrChildrenIndex(), slot)
	parent.body.high--

	// Clear the name last, because the child index and the name table need it to find the inode.
	tr.freeInodeName(slot, in)
	in.name, in.length = 0, 0
	in.parent = 0
	tr.forgetAncestry(slot)
}

// AdvanceModTime sets a directory's modification time, unless it is already later.
func (tr *Tree) AdvanceModTime(dir uint32, timeMillis int64) {
	if timeMillis > tr.inodes.At(dir).ModTime() {
		tr.EditInode(dir, Update).SetModTime(timeMillis)
	}
}

// freeInodeName frees the name of the given inode.
func (tr *Tree) freeInodeName(slot uint32, in *Inode) {
	tr.names.Remove(HashName(tr.seed, in.parent, tr.NameBytes(in)), slot)
	tr.arena.freeName(in.name, in.nameLen())
}

// RenameInode renames an inode into dir, which must have no child of that name.
func (tr *Tree) RenameInode(slot, dir uint32, name string) {
	from := tr.inodes.At(slot).parent
	if tr.inodes.At(slot).IsDir() {
		tr.RecordAccessChange(dir)
	}

	// If no storage type quota is affected, move only the totals. That needs no subtree walk.
	if !tr.MovesStorageTypeUsage(from, dir) {
		inodes, bytes := tr.QuotaUsage(slot)
		tr.unlinkInode(slot)
		tr.addQuotaUsage(from, -inodes, -bytes)
		tr.linkInode(slot, dir, name)
		tr.addQuotaUsage(dir, inodes, bytes)
		return
	}

	tr.DetachInode(slot)
	tr.AttachInode(slot, dir, name)
	if tr.InheritedStoragePolicy(from) != tr.InheritedStoragePolicy(dir) {
		tr.recountStorageTypeQuotas(slot)
	}
}

// DetachInodeKeepingStoragePolicy is like DetachInode, for a deleted inode that stays in memory. An
// inherited storage policy becomes the inode's own, because replica placement and quotas depend on
// it. Storage type quotas in its subtree are removed.
func (tr *Tree) DetachInodeKeepingStoragePolicy(slot uint32) {
	tr.dropStorageTypeQuotasInSubtree(slot)
	policy := tr.InheritedStoragePolicy(slot)
	tr.DetachInode(slot)

	in := tr.inodes.mutableInode(slot)
	tr.sum.Sub(tr.hashInodeAttrs(in))
	in.setStoragePolicy(policy)
	tr.forgetAncestry(slot)
	tr.sum.Add(tr.hashInodeAttrs(in))
}

// RetainForSnapshot keeps a deleted inode for a snapshot and charges it to dir's quotas.
func (tr *Tree) RetainForSnapshot(slot, dir uint32) {
	in := tr.inodes.mutableInode(slot)
	in.setFlag(FlagDetached, true)
	in.parent = dir
	tr.forgetAncestry(slot)
	tr.retained.add(in.id)
	tr.sum.Add(tr.hashInodeLocation(in))
	tr.addSubtreeQuotaUsage(dir, slot, 1)
}

// StopRetainingForSnapshot undoes RetainForSnapshot: the inode is no longer charged to any quota.
func (tr *Tree) StopRetainingForSnapshot(slot uint32) {
	in := tr.inodes.mutableInode(slot)
	tr.sum.Sub(tr.hashInodeLocation(in))
	tr.addSubtreeQuotaUsage(in.parent, slot, -1)
	tr.retained.remove(in.id)
	in.parent = 0
	tr.forgetAncestry(slot)
}

// QueueSubtreeForDeletion removes a directory from the tree, if it is still there, and queues its
// subtree to be freed incrementally.
func (tr *Tree) QueueSubtreeForDeletion(slot uint32) {
	if tr.HasStorageTypeQuotas() && tr.LookupLiveInode(dfs.InodeID(tr.inodes.At(slot).id)) != 0 {
		tr.dropStorageTypeQuotasInSubtree(slot)
	}
	if tr.inodes.At(slot).parent != 0 {
		tr.DetachInode(slot)
	}

	in := tr.inodes.mutableInode(slot)
	in.setFlag(FlagDetached, true)
	tr.sum.Add(tr.hashInodeLocation(in))
	tr.detached.Set(in.id, struct{}{})
}

// NumDeletedSubtrees returns the number of deleted subtrees that wait to be freed.
func (tr *Tree) NumDeletedSubtrees() int { return tr.detached.Len() }

// NextDeletedSubtree returns the root slot of the next deleted subtree to free, or 0 if there is
// none. Subtrees are freed in order of their roots' inode IDs.
func (tr *Tree) NextDeletedSubtree() uint32 {
	id, _, _ := tr.detached.Min()
	return tr.byID.Get(id)
}

// FreeInode frees an inode that is already out of the tree and has no blocks, children or writer.
func (tr *Tree) FreeInode(slot uint32) {
	in := tr.inodes.At(slot)
	if in.HasFlag(FlagDetached) {
		_, queued := tr.detached.Delete(in.id)
		if queued {
			tr.sum.Sub(tr.hashInodeLocation(in))
		}
	}

	tr.sum.Sub(tr.hashInodeAttrs(in))
	tr.dropACLXAttrsAndQuotas(in)
	tr.strings.dropRef(in.ownerID())
	tr.strings.dropRef(in.groupID())
	tr.byID.Set(in.id, 0)

	if in.IsDir() {
		tr.dirs.freeChildIndex(in.blocksOrChildrenIndex())
		tr.features.accessEpochs.Delete(in.id)
		tr.counters.DirCount--
	} else {
		tr.counters.Files--
	}

	tr.forgetAncestry(slot)
	tr.inodes.FreeSlot(slot)
}

// FreeSubtree unlinks a subtree and frees its inodes, children first. slots must be the result of
// ListSubtree. The release callback runs before each inode is freed, and must free a file's blocks
// and lease.
func (tr *Tree) FreeSubtree(slots []uint32, release func(slot uint32)) {
	tr.DetachInode(slots[0])
	for _, i := range slices.Backward(slots) {
		release(i)
		if in := tr.inodes.At(i); in.parent != 0 {
			tr.sum.Sub(tr.hashInodeLocation(in))
			tr.freeInodeName(i, in)
		}
		tr.FreeInode(i)
	}
}
