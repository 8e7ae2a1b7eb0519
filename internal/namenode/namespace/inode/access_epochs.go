package inode

import (
	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
)

// A recursive delete needs permissions on every directory of its subtree. They are checked in many
// steps, and before the delete is logged, so the tree records the changes that could revoke them:
//
//   - A directory gets another mode, owner, group or ACL.
//   - A directory gets a subdirectory by a rename.
//   - An empty directory, which needs no permissions, gets a child. That does not count if the
//     directory has the owner, group and mode of its parent.
//   - A directory with the sticky bit gets a child of another owner, or a child's owner changes.
//
// Each such change starts a new access epoch, which is stored for the directory and its ancestors.
// The root cannot be deleted, so its entry stands for changes that affect the whole tree.

// RecordAccessChange records a change of dir that could revoke the permission to delete it.
func (tr *Tree) RecordAccessChange(dir uint32) {
	tr.counters.AccessEpoch++
	for ; dir != RootSlot && dir != 0; dir = tr.inodes.At(dir).parent {
		tr.features.accessEpochs.Set(tr.inodes.At(dir).id, tr.counters.AccessEpoch)
	}
}

// RecordAccessChangeEverywhere is like RecordAccessChange for every directory.
func (tr *Tree) RecordAccessChangeEverywhere() {
	tr.counters.AccessEpoch++
	tr.features.accessEpochs.Set(uint64(dfs.RootInodeID), tr.counters.AccessEpoch)
}

// RecordOwnerChange must be called when an inode has got another owner or parent.
func (tr *Tree) RecordOwnerChange(slot uint32) {
	in := tr.inodes.At(slot)
	if in.parent == 0 {
		return
	}
	if dir := tr.inodes.At(in.parent); dir.Perm()&dfs.Sticky != 0 && dir.ownerID() != in.ownerID() {
		tr.RecordAccessChange(in.parent)
	}
}

// HasAccessChanged reports whether a change in a directory's subtree has started the given access
// epoch or a later one. It returns false for epoch 0.
func (tr *Tree) HasAccessChanged(dir dfs.InodeID, epoch uint64) bool {
	if epoch == 0 || epoch > tr.counters.AccessEpoch {
		return false
	}
	own, _ := tr.features.accessEpochs.Get(uint64(dir))
	everywhere, _ := tr.features.accessEpochs.Get(uint64(dfs.RootInodeID))
	return max(own, everywhere) >= epoch
}

// AccessEpochRecord is the fsimage record of the latest access epoch of a directory's subtree.
type AccessEpochRecord struct{ Inode, Epoch uint64 }

// EncodeOrDecode encodes or decodes the record.
func (r *AccessEpochRecord) EncodeOrDecode(c *op.Coder) {
	c.EncodeOrExpectArrayLen(2)
	op.EncodeOrDecodeUint(c, &r.Inode)
	op.EncodeOrDecodeUint(c, &r.Epoch)
}

func (tr *Tree) loadAccessEpoch(r *AccessEpochRecord) error {
	slot := tr.byID.Get(r.Inode)
	if slot == 0 || !tr.inodes.At(slot).IsDir() || r.Epoch > tr.counters.AccessEpoch {
		return CorruptImageError("invalid access epoch %d of inode %d", r.Epoch, r.Inode)
	}
	tr.features.accessEpochs.Set(r.Inode, r.Epoch)
	return nil
}

// HasAccessEpochs reports whether WriteAccessEpochs has anything to write.
func (v *TreeView) HasAccessEpochs() bool { return v.accessEpochs.Len() > 0 }

// WriteAccessEpochs writes the access epochs section of an fsimage.
func (v *TreeView) WriteAccessEpochs(emit op.ChunkEmitter) error {
	return writeMapAsImageSection(v.accessEpochs, emit, func(c *op.Coder, id, epoch uint64) {
		(&AccessEpochRecord{id, epoch}).EncodeOrDecode(c)
	})
}
