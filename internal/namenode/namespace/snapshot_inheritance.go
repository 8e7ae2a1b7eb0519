package namespace

import (
	"cmp"
	"slices"

	"redoubt/internal/batchsize"
	"redoubt/internal/namenode/namespace/inode"
)

// inheritance holds the policies that an inode has in a snapshot, or gets from its ancestors there.
type inheritance struct {
	policy   uint8
	ecPolicy []byte
	top      uint64 // the last ancestor in the snapshot, whose live ancestors supply missing policies
}

// inheritanceCache holds the inheritance of the deep directories of one snapshot, so that a pass
// over it does not climb to the root for each inode. A snapshot never changes, so nothing expires.
// The tree's CacheLock guards it.
type inheritanceCache struct {
	snapshot *snapshotEntry
	byID     map[uint64]inheritance
}

// minCachedClimb is the number of levels from which a climb in a snapshot is cached.
const minCachedClimb = 16

// inheritInSnapshot returns the inheritance of an inode in a snapshot.
func (t *versionedTree) inheritInSnapshot(x snapshotInode) (h inheritance) {
	c, m := t.snap.inherited, x.snapshot
	t.tree.CacheLock().Lock()
	defer t.tree.CacheLock().Unlock()
	chain := make([]snapshotInode, 0, minCachedClimb)
	for {
		if known, ok := c.byID[x.id]; ok && c.snapshot == m {
			h = known
			break
		}
		chain = append(chain, x)
		parent := t.tree.InodeAt(t.tree.InodeAt(x.slot).Parent()).ID()
		if x.version != nil {
			parent = x.version.parent
		}
		if x.id == m.root || parent == 0 {
			h.top = x.id
			break
		}
		x = t.inodeAtSnapshot(parent, m)
	}
	isLong := len(chain) >= batchsize.Limit(minCachedClimb)
	if isLong && c.snapshot != m {
		c.snapshot, c.byID = m, map[uint64]inheritance{}
	}
	for _, x := range slices.Backward(chain) {
		in := t.tree.InodeAt(x.slot)
		v := inodeVersion{policy: in.StoragePolicy()}
		if x.version != nil {
			v = *x.version
		} else if in.HasFlag(inode.FlagXAttr) {
			v.xattrs = t.tree.XAttrs(x.id)
		}
		h.policy = cmp.Or(v.policy, h.policy)
		if name := inode.ECPolicyNameInXAttrs(v.xattrs); name != nil {
			h.ecPolicy = name
		}
		if isLong && in.IsDir() {
			c.byID[x.id] = h
		}
	}
	return h
}
