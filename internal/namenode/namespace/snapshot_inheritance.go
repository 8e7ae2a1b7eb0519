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
func (t *versionedTree) inheritInSnapshot(ino snapshotInode) (inherited inheritance) {
	cache, snapshot := t.snap.inherited, ino.snapshot
	t.tree.CacheLock().Lock()
	defer t.tree.CacheLock().Unlock()

	// Climb to the snapshot's root, or to an ancestor whose inheritance is cached.
	chain := make([]snapshotInode, 0, minCachedClimb)
	for {
		if known, ok := cache.byID[ino.id]; ok && cache.snapshot == snapshot {
			inherited = known
			break
		}
		chain = append(chain, ino)
		parent := t.tree.InodeAt(t.tree.InodeAt(ino.slot).Parent()).ID()
		if ino.version != nil {
			parent = ino.version.parent
		}
		if ino.id == snapshot.root || parent == 0 {
			inherited.top = ino.id
			break
		}
		ino = t.inodeAtSnapshot(parent, snapshot)
	}

	// Descend again, so that the policy of the nearest ancestor prevails.
	isLong := len(chain) >= batchsize.Limit(minCachedClimb)
	if isLong && cache.snapshot != snapshot {
		cache.snapshot, cache.byID = snapshot, map[uint64]inheritance{}
	}
	for _, ino := range slices.Backward(chain) {
		in := t.tree.InodeAt(ino.slot)
		version := inodeVersion{policy: in.StoragePolicy()}
		if ino.version != nil {
			version = *ino.version
		} else if in.HasFlag(inode.FlagXAttr) {
			version.xattrs = t.tree.XAttrs(ino.id)
		}
		inherited.policy = cmp.Or(version.policy, inherited.policy)
		if name := inode.ECPolicyNameInXAttrs(version.xattrs); name != nil {
			inherited.ecPolicy = name
		}
		if isLong && in.IsDir() {
			cache.byID[ino.id] = inherited
		}
	}
	return inherited
}
