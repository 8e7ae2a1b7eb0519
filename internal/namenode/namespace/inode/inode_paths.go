package inode

import "redoubt/dfs"

// LookupLiveInode returns the slot of an inode that is reachable from the root, or 0. Deleted
// inodes stay in the tables for a while, so every access by ID must find out which of these lies
// above it:
//
//	RootSlot                    the inode is live
//	FlagDetached, no parent     a deleted subtree that is not yet freed
//	FlagDetached, a parent      a deleted subtree that is retained for a snapshot
func (tr *Tree) LookupLiveInode(id dfs.InodeID) uint32 {
	if slot := tr.byID.Get(uint64(id)); slot != 0 && tr.FindTop(slot) == RootSlot {
		return slot
	}
	return 0
}

// FullPath returns an inode's absolute path, or "" if it is in a deleted subtree.
func (tr *Tree) FullPath(slot uint32) string {
	if slot == RootSlot {
		return "/"
	}

	var chain []uint32
	length := 0
	for ancestor := slot; ancestor != RootSlot; ancestor = tr.inodes.At(ancestor).parent {
		if ancestor == 0 || tr.inodes.At(ancestor).HasFlag(FlagDetached) {
			return ""
		}
		chain = append(chain, ancestor)
		length += 1 + tr.inodes.At(ancestor).nameLen()
	}

	path := make([]byte, 0, length)
	for i := len(chain) - 1; i >= 0; i-- {
		path = append(append(path, '/'), tr.NameBytes(tr.inodes.At(chain[i]))...)
	}
	return string(path)
}

// FullPathOfDescendant returns dir's absolute path joined with the given path components.
func (tr *Tree) FullPathOfDescendant(dir uint32, names ...string) string {
	path := tr.FullPath(dir)
	if len(names) == 0 {
		return path
	}
	if path == "/" {
		path = ""
	}
	return path + dfs.JoinPath(names...)
}

// hasSamePermissionsAsParent reports whether a directory grants exactly the same access as its
// parent.
func (tr *Tree) hasSamePermissionsAsParent(dir *Inode) bool {
	if dir.parent == 0 {
		return true // the answer does not matter for the root, which cannot be deleted
	}
	parent := tr.inodes.At(dir.parent)
	return dir.ownerID() == parent.ownerID() &&
		dir.groupID() == parent.groupID() &&
		dir.Perm() == parent.Perm() &&
		!dir.HasFlag(FlagACL) && !parent.HasFlag(FlagACL)
}

// ListSubtree returns an inode and its descendants, parents first. complete is false if there are
// more than limit. It visits at most limit inodes, so a huge tree is rejected quickly.
func (tr *Tree) ListSubtree(slot uint32, limit int) (slots []uint32, complete bool) {
	slots = append(slots, slot)
	for i := 0; i < len(slots); i++ {
		in := tr.inodes.At(slots[i])
		if !in.IsDir() {
			continue
		}
		if len(slots)+int(in.BlockOrChildCount()) > limit {
			return nil, false
		}
		tr.dirs.forEachChild(in.blocksOrChildrenIndex(), func(child uint32) bool {
			slots = append(slots, child)
			return true
		})
	}
	return slots, true
}

// inodePermissionHash hashes an inode's ID, mode, owner, group, ACL and encryption zone. It
// includes the name, so that an op authorized for /a/x fails once /a is renamed.
func (tr *Tree) inodePermissionHash(in *Inode) uint64 {
	hash := MixHashWords(in.id^MixA, uint64(in.mode)^MixB) ^
		MixHashWords(tr.strings.hash[in.ownerID()]^MixC, tr.strings.hash[in.groupID()]^MixD)
	if in.HasFlag(FlagACL) {
		acl, _ := tr.features.acls.Get(in.id)
		hash ^= hashACL(acl).lo
	}
	if in.HasFlag(FlagXAttr) {
		hash ^= tr.hashEncryptionZoneXAttr(in)
	}
	hash ^= HashBytes(MixC, tr.NameBytes(in))
	return MixHashWords(hash, MixE)
}

// PathPermissionHash hashes the names and permissions of an inode and its ancestors. An op carries
// this hash so that changes since its permission check are detected. The result is never 0, which
// in an op means "unchecked".
func (tr *Tree) PathPermissionHash(slot uint32) uint64 {
	var hash uint64
	for slot != 0 {
		in := tr.inodes.At(slot)
		hash += tr.inodePermissionHash(in)
		slot = in.parent
	}
	return max(hash, 1)
}

// IsDeletedButRetained reports whether an inode is deleted but kept for a snapshot, or so that a
// rollback can restore it.
func (in *Inode) IsDeletedButRetained() bool { return in.HasFlag(FlagDetached) && in.parent != 0 }
