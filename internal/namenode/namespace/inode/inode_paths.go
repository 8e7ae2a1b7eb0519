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
	if i := tr.byID.Get(uint64(id)); i != 0 && tr.FindTop(i) == RootSlot {
		return i
	}
	return 0
}

// FullPath returns an inode's absolute path, or "" if it is in a deleted subtree.
func (tr *Tree) FullPath(slot uint32) string {
	if slot == RootSlot {
		return "/"
	}
	var chain []uint32
	n := 0
	for p := slot; p != RootSlot; p = tr.inodes.At(p).parent {
		if p == 0 || tr.inodes.At(p).HasFlag(FlagDetached) {
			return ""
		}
		chain = append(chain, p)
		n += 1 + tr.inodes.At(p).nameLen()
	}
	b := make([]byte, 0, n)
	for k := len(chain) - 1; k >= 0; k-- {
		b = append(append(b, '/'), tr.NameBytes(tr.inodes.At(chain[k]))...)
	}
	return string(b)
}

// FullPathOfDescendant returns dir's absolute path joined with the given path components.
func (tr *Tree) FullPathOfDescendant(dir uint32, names ...string) string {
	p := tr.FullPath(dir)
	if len(names) == 0 {
		return p
	}
	if p == "/" {
		p = ""
	}
	return p + dfs.JoinPath(names...)
}

// hasSamePermissionsAsParent reports whether a directory grants exactly the same access as its
// parent.
func (tr *Tree) hasSamePermissionsAsParent(d *Inode) bool {
	if d.parent == 0 {
		return true // the answer does not matter for the root, which cannot be deleted
	}
	p := tr.inodes.At(d.parent)
	return d.ownerID() == p.ownerID() && d.groupID() == p.groupID() && d.Perm() == p.Perm() && !d.HasFlag(FlagACL) && !p.HasFlag(FlagACL)
}

// ListSubtree returns an inode and its descendants, parents first. complete is false if there are
// more than limit. It visits at most limit inodes, so a huge tree is rejected quickly.
func (tr *Tree) ListSubtree(slot uint32, limit int) (slots []uint32, complete bool) {
	slots = append(slots, slot)
	for k := 0; k < len(slots); k++ {
		in := tr.inodes.At(slots[k])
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
	h := MixHashWords(in.id^MixA, uint64(in.mode)^MixB) ^ MixHashWords(tr.strings.hash[in.ownerID()]^MixC, tr.strings.hash[in.groupID()]^MixD)
	if in.HasFlag(FlagACL) {
		acl, _ := tr.features.acls.Get(in.id)
		h ^= hashACL(acl).lo
	}
	if in.HasFlag(FlagXAttr) {
		h ^= tr.hashEncryptionZoneXAttr(in)
	}
	h ^= HashBytes(MixC, tr.NameBytes(in))
	return MixHashWords(h, MixE)
}

// PathPermissionHash hashes the names and permissions of an inode and its ancestors. An op carries
// this hash so that changes since its permission check are detected. The result is never 0, which
// in an op means "unchecked".
func (tr *Tree) PathPermissionHash(slot uint32) uint64 {
	var h uint64
	for slot != 0 {
		in := tr.inodes.At(slot)
		h += tr.inodePermissionHash(in)
		slot = in.parent
	}
	return max(h, 1)
}

// IsDeletedButRetained reports whether an inode is deleted but kept for a snapshot, or so that a
// rollback can restore it.
func (in *Inode) IsDeletedButRetained() bool { return in.HasFlag(FlagDetached) && in.parent != 0 }
