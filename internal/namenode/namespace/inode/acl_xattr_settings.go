package inode

import (
	"slices"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
)

// PutXAttrs replaces an inode's extended attributes and updates the namespace digest.
func (e Editor) PutXAttrs(list []dfs.XAttr) {
	tr, slot := e.tree, e.slot
	in := tr.inodes.mutableInode(slot)
	if old, ok := tr.features.xattrs.Get(in.id); ok {
		tr.sum.Sub(hashACLOrXAttrsOfInode(tagXAttr, in.id, HashXAttrs(old)))
		tr.features.xattrs.Delete(in.id)
	}

	in.setFlag(FlagXAttr, len(list) > 0)
	tr.forgetAncestry(slot)
	if len(list) > 0 {
		tr.features.xattrs.Set(in.id, list)
		tr.sum.Add(hashACLOrXAttrsOfInode(tagXAttr, in.id, HashXAttrs(list)))
	}
}

// dropACLXAttrsAndQuotas removes an inode's ACL, xattrs and quotas, if its flags say it has any.
func (tr *Tree) dropACLXAttrsAndQuotas(in *Inode) {
	if in.group&(FlagACL|FlagXAttr|FlagQuota|flagTypeQuota) == 0 && !in.HasFlag(FlagDetached) {
		return
	}

	if tr.IsEncryptionZone(in) {
		tr.SetClusterSetting(encryptionZoneSettingKey(in.id), "")
	}

	if old, ok := tr.features.acls.Delete(in.id); ok {
		tr.sum.Sub(hashACLOrXAttrsOfInode(tagACL, in.id, hashACL(old)))
	}
	if old, ok := tr.features.xattrs.Delete(in.id); ok {
		tr.sum.Sub(hashACLOrXAttrsOfInode(tagXAttr, in.id, HashXAttrs(old)))
	}
	if quota, ok := tr.features.quotas.Delete(in.id); ok {
		tr.sum.Sub(hashQuota(in.id, quota))
	}
	if quota, ok := tr.features.typeQuotas.Delete(in.id); ok {
		tr.sum.Sub(hashStorageTypeQuota(in.id, quota))
	}
}

// SetClusterSetting stores a cluster-wide setting; an empty value removes it.
func (tr *Tree) SetClusterSetting(key, value string) {
	if old, ok := tr.features.settings.Delete(key); ok {
		tr.sum.Sub(hashClusterSetting(key, old))
	}
	if value != "" {
		key, value = string(append([]byte(nil), key...)), string(append([]byte(nil), value...))
		tr.features.settings.Set(key, value)
		tr.sum.Add(hashClusterSetting(key, value))
	}
}

// PutACL replaces an inode's ACL. It does not modify the old slice, which a snapshot may share.
func (e Editor) PutACL(acl []dfs.ACLEntry) {
	tr, slot := e.tree, e.slot
	in := tr.inodes.mutableInode(slot)
	if old, ok := tr.features.acls.Get(in.id); ok {
		tr.sum.Sub(hashACLOrXAttrsOfInode(tagACL, in.id, hashACL(old)))
		tr.features.acls.Delete(in.id)
	}

	in.setFlag(FlagACL, len(acl) > 0)
	if len(acl) == 0 {
		return
	}

	acl = CloneACL(acl) // the names point into the reused edit record
	tr.features.acls.Set(in.id, acl)
	tr.sum.Add(hashACLOrXAttrsOfInode(tagACL, in.id, hashACL(acl)))
}

// MayBeInSnapshot reports whether a snapshot might contain the inode, by checking it and its
// ancestors for FlagSnapshot. A false result is definite.
func (tr *Tree) MayBeInSnapshot(slot uint32) bool {
	for slot != 0 {
		slot, _ = tr.FindSnapshotFlag(slot)
		in := tr.inodes.At(slot)
		if in.HasFlag(FlagSnapshot) {
			return true
		}
		slot = in.parent
	}
	return false
}

// hashACLOrXAttrsOfInode returns what an inode's ACL or xattrs contribute to the namespace digest.
// tag is tagACL or tagXAttr, and value is the hash of the entries.
func hashACLOrXAttrsOfInode(tag, inodeID uint64, value SetHash) SetHash {
	return HashRecordForDigest(tag, inodeID, value.hi, value.lo, 0, 0, 0)
}

// HashXAttrs returns the hash of a list of extended attributes.
func HashXAttrs(list []dfs.XAttr) SetHash {
	c := op.Coder{}
	op.EncodeOrDecodeXAttrs(&c, &list)
	return HashRecordForDigest(tagXAttr,
		HashBytes(MixA, c.Data), HashBytes(MixC, c.Data), uint64(len(c.Data)), 0, 0, 0)
}

// hashClusterSetting returns a cluster-wide setting's contribution to the namespace digest.
func hashClusterSetting(key, value string) SetHash {
	return HashRecordForDigest(
		tagSetting,
		HashString(key),
		HashString(value),
		uint64(len(key)),
		uint64(len(value)),
		HashBytes(MixD, key),
		HashBytes(MixC, value),
	)
}

// hashACL returns the hash of an ACL. It hashes the encoding, so that no field can be missed.
func hashACL(acl []dfs.ACLEntry) SetHash {
	c := op.Coder{}
	op.EncodeOrDecodeACL(&c, &acl)
	return HashRecordForDigest(tagACL,
		HashBytes(MixA, c.Data), HashBytes(MixC, c.Data), uint64(len(c.Data)), 0, 0, 0)
}

// CloneACL returns a deep copy of an ACL, whose names may point into a reused edit record.
func CloneACL(acl []dfs.ACLEntry) []dfs.ACLEntry {
	acl = slices.Clone(acl)
	for i := range acl {
		acl[i].Name = strings.Clone(acl[i].Name)
	}
	return acl
}

// inheritDefaultACL applies the default ACL of dir, if any, to a new child. The default entries
// become the child's access entries, limited by the mode that the client requested before its
// umask. A directory also inherits them as its own defaults.
//
// A default ACL with only the three base entries becomes plain permission bits. Otherwise the
// mode's group bits are the mask, and the group entry is kept as is.
func (tr *Tree) inheritDefaultACL(dir, child uint32, mode, unmasked dfs.Mode) {
	if !tr.inodes.At(dir).HasFlag(FlagACL) {
		return
	}

	dirACL, _ := tr.features.acls.Get(tr.inodes.At(dir).id)
	_, defaults := protocol.SplitACLByScope(dirACL)
	if len(defaults) == 0 {
		return
	}

	// Split the default entries into the child's permission bits and its access entries.
	extended := slices.ContainsFunc(defaults, func(e dfs.ACLEntry) bool { return e.Type == dfs.ACLMask })
	var access []dfs.ACLEntry
	perm := mode &^ 0o777
	for _, entry := range defaults {
		entry.Scope = dfs.ACLAccess
		switch {
		case entry.Name != "" || entry.Type == dfs.ACLGroup && extended:
			access = append(access, entry)
		case entry.Type == dfs.ACLUser:
			perm |= dfs.Mode(entry.Perm) << 6 & unmasked
		case entry.Type == dfs.ACLOther:
			perm |= dfs.Mode(entry.Perm) & unmasked
		default: // the mask, or the group entry if there is no mask
			perm |= dfs.Mode(entry.Perm) << 3 & unmasked
		}
	}

	in := tr.inodes.mutableInode(child)
	in.setPerm(perm)
	if in.IsDir() {
		access = append(access, defaults...)
	}
	if extended || in.IsDir() {
		Editor{tr, child}.PutACL(access)
	}
}

// CloneXAttrs returns a deep copy of extended attributes, which may point into a reused edit
// record.
func CloneXAttrs(list []dfs.XAttr) []dfs.XAttr {
	list = slices.Clone(list)
	for i := range list {
		list[i].Name = strings.Clone(list[i].Name)
		list[i].Value = append([]byte{}, list[i].Value...)
	}
	return list
}

// ACL returns the ACL of an inode, or nil. The caller must not modify it.
func (tr *Tree) ACL(inodeID uint64) []dfs.ACLEntry {
	list, _ := tr.features.acls.Get(inodeID)
	return list
}

// XAttrs returns the extended attributes of an inode, or nil. The caller must not modify them.
func (tr *Tree) XAttrs(inodeID uint64) []dfs.XAttr {
	list, _ := tr.features.xattrs.Get(inodeID)
	return list
}

// ForEachXAttrList calls fn for each inode that has extended attributes and an ID >= from, in ID
// order, until fn returns false.
func (tr *Tree) ForEachXAttrList(from uint64, fn func(id uint64, list []dfs.XAttr) bool) {
	tr.features.xattrs.Ascend(from, fn)
}

// ClusterSetting returns the value of a cluster-wide setting, and whether it is set.
func (tr *Tree) ClusterSetting(key string) (string, bool) { return tr.features.settings.Get(key) }

// ForEachSetting calls fn for each cluster setting with the prefix, in key order, until it returns
// false.
func (tr *Tree) ForEachSetting(prefix string, fn func(key, value string) bool) {
	tr.features.settings.Ascend(prefix, func(key, value string) bool {
		return strings.HasPrefix(key, prefix) && fn(key, value)
	})
}
