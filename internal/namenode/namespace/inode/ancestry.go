package inode

import (
	"fmt"

	"redoubt/dfs"
	"redoubt/internal/batchsize"
)

// Whether an inode is live, and what it inherits, depends on its ancestors. Renames can build a
// tree of any depth, so a query that climbed to the root would make every pass over many inodes
// quadratic. Instead, a query climbs a few levels and then asks the ancestry cache, which has the
// answers for that directory or derives them from its parent's. A shallow tree never uses the cache.

// shortClimb is the number of ancestors that a query visits before it uses the cache.
const shortClimb = 32

// A mark is a property for which queries seek the nearest inode on the way to the root.
type mark int

const (
	markTop           mark = iota // the root of the tree or of a deleted subtree
	markSnapshotOrTop             // FlagSnapshot or markTop
	markStoragePolicy
	markECPolicy
	markEncryptionZone
	numMarks
)

func (tr *Tree) hasMark(in *Inode, m mark) bool {
	switch m {
	case markTop:
		return in.isTop()
	case markSnapshotOrTop:
		return in.HasFlag(FlagSnapshot) || in.isTop()
	case markStoragePolicy:
		return in.StoragePolicy() != dfs.PolicyUnspecified
	case markECPolicy:
		return in.HasFlag(FlagXAttr) && ECPolicyNameInXAttrs(tr.XAttrs(in.id)) != nil
	default:
		return tr.IsEncryptionZone(in)
	}
}

func (in *Inode) isTop() bool { return in.parent == 0 || in.HasFlag(FlagDetached) }

// ancestry describes a directory's way to the root. A retained inode counts as a child of the
// directory that it is charged to.
type ancestry struct {
	nearest  [numMarks]uint32 // the directory itself or its nearest ancestor with each mark, or 0
	youngest uint64           // the highest ID up to and including nearest[markSnapshotOrTop]
	depth    uint32           // the number of ancestors
	// jump is an ancestor, chosen as in a skew-binary list, so that any other is a logarithmic
	// number of jumps and steps away. Without an ancestor, it is the directory itself.
	jump uint32
}

// ancestryCache holds the ancestry of some directories, and always of all their ancestors. It
// never affects a result.
type ancestryCache struct {
	bySlot  map[uint32]ancestry
	byDepth [][]uint32
}

// A CacheLock serializes the queries that fill a cache. Like the lock that excludes mutators, it
// belongs to the tree's owner, who knows whether there are concurrent readers.
type CacheLock interface {
	Lock()
	Unlock()
}

type noLock struct{}

func (noLock) Lock()   {}
func (noLock) Unlock() {}

// SetCacheLock allows concurrent queries, which hold the given lock while they use a cache.
func (tr *Tree) SetCacheLock(lock CacheLock) { tr.cacheLock = lock }

// CacheLock returns the lock for the tree's caches, and for others that its readers fill. It must
// not be held during a query about ancestors.
func (tr *Tree) CacheLock() CacheLock { return tr.cacheLock }

// forgetAncestry must be called when an inode's parent or marks change, and when it is freed. If
// the inode is cached, every directory of the same or a greater depth is evicted, which covers all
// its descendants.
func (tr *Tree) forgetAncestry(slot uint32) {
	cache := tr.ancestries
	stale, ok := cache.bySlot[slot]
	if !ok {
		return
	}

	for _, level := range cache.byDepth[stale.depth:] {
		for _, dir := range level {
			delete(cache.bySlot, dir)
		}
	}
	cache.byDepth = cache.byDepth[:stale.depth]
	if stale.depth == 0 {
		cache.bySlot, cache.byDepth = nil, nil
	}
}

// lookupAncestry returns a directory's ancestry, in amortized constant time.
func (tr *Tree) lookupAncestry(dir uint32) ancestry {
	tr.cacheLock.Lock()
	defer tr.cacheLock.Unlock()
	return tr.lookupAncestryLocked(dir)
}

func (tr *Tree) lookupAncestryLocked(dir uint32) ancestry {
	cache := tr.ancestries
	if cache.bySlot == nil {
		cache.bySlot = map[uint32]ancestry{}
	}

	// Climb to the nearest cached ancestor. Only a directory that is not cached has no jump.
	var missing []uint32
	for slot := dir; slot != 0 && cache.bySlot[slot].jump == 0; slot = tr.inodes.At(slot).parent {
		missing = append(missing, slot)
	}

	// Fill the cache from the top down, since each ancestry derives from the parent's.
	for i := len(missing) - 1; i >= 0; i-- {
		slot := missing[i]
		derived := tr.deriveAncestryLocked(slot)
		if int(derived.depth) == len(cache.byDepth) {
			cache.byDepth = append(cache.byDepth, nil)
		}
		cache.bySlot[slot] = derived
		cache.byDepth[derived.depth] = append(cache.byDepth[derived.depth], slot)
	}
	return cache.bySlot[dir]
}

// deriveAncestryLocked computes a directory's ancestry from the cached one of its parent.
func (tr *Tree) deriveAncestryLocked(dir uint32) ancestry {
	in, cached := tr.inodes.At(dir), tr.ancestries.bySlot
	result := ancestry{jump: dir}

	if in.parent != 0 {
		result = cached[in.parent]
		// If the parent's jump and the one after it are equally long, span both.
		far := cached[result.jump]
		if result.depth-far.depth == far.depth-cached[far.jump].depth {
			result.jump = far.jump
		} else {
			result.jump = in.parent
		}
		result.depth++
	}

	for m := range numMarks {
		if tr.hasMark(in, m) {
			result.nearest[m] = dir
		}
	}

	result.youngest = max(result.youngest, in.id)
	if result.nearest[markSnapshotOrTop] == dir {
		result.youngest = in.id
	}
	return result
}

// checkAncestries checks that every cached ancestry is up to date.
func (c *invariantChecker) checkAncestries() error {
	cache := c.tree.ancestries
	c.tree.cacheLock.Lock()
	defer c.tree.cacheLock.Unlock()

	for _, level := range cache.byDepth {
		for _, dir := range level {
			in := c.tree.inodes.At(dir)
			if !in.IsDir() || cache.bySlot[dir] != c.tree.deriveAncestryLocked(dir) {
				return fmt.Errorf("the cached ancestry of inode %d is out of date", in.id)
			}
		}
	}
	return nil
}

// findNearest returns the inode or its nearest ancestor that has a mark, or 0.
func (tr *Tree) findNearest(slot uint32, m mark) uint32 {
	for steps := batchsize.Limit(shortClimb); slot != 0; steps-- {
		if steps == 0 {
			return tr.lookupAncestry(slot).nearest[m]
		}
		in := tr.inodes.At(slot)
		if tr.hasMark(in, m) {
			break
		}
		slot = in.parent
	}
	return slot
}

// FindTop returns the root of the deleted subtree that contains an inode, or else of the tree.
func (tr *Tree) FindTop(slot uint32) uint32 {
	// This is findNearest, specialized because nearly every operation calls it.
	for steps := batchsize.Limit(shortClimb); steps > 0; steps-- {
		in := tr.inodes.At(slot)
		if in.isTop() {
			return slot
		}
		slot = in.parent
	}
	return tr.lookupAncestry(slot).nearest[markTop]
}

// InheritedStoragePolicy returns the policy of the inode or its nearest ancestor that has one.
func (tr *Tree) InheritedStoragePolicy(slot uint32) uint8 {
	// This is findNearest, specialized because block reports call it for every block.
	for steps := batchsize.Limit(shortClimb); steps > 0; steps-- {
		in := tr.inodes.At(slot)
		if policy := in.StoragePolicy(); policy != dfs.PolicyUnspecified || in.parent == 0 {
			return policy
		}
		slot = in.parent
	}
	return tr.inodes.At(tr.lookupAncestry(slot).nearest[markStoragePolicy]).StoragePolicy()
}

// FindEncryptionZone returns the root of the innermost encryption zone that contains an inode, or 0.
func (tr *Tree) FindEncryptionZone(slot uint32) uint32 {
	return tr.findNearest(slot, markEncryptionZone)
}

// FindSnapshotFlag returns the inode or its nearest ancestor that has FlagSnapshot, or else the
// result of FindTop. youngest is the highest inode ID on the way, including both ends.
func (tr *Tree) FindSnapshotFlag(slot uint32) (found uint32, youngest uint64) {
	for steps := batchsize.Limit(shortClimb); steps > 0; steps-- {
		in := tr.inodes.At(slot)
		youngest = max(youngest, in.id)
		if in.HasFlag(FlagSnapshot) || in.isTop() {
			return slot, youngest
		}
		slot = in.parent
	}

	cached := tr.lookupAncestry(slot)
	return cached.nearest[markSnapshotOrTop], max(youngest, cached.youngest)
}

// Depth returns the number of an inode's ancestors.
func (tr *Tree) Depth(slot uint32) int {
	limit := batchsize.Limit(shortClimb)
	for depth := range limit {
		slot = tr.inodes.At(slot).parent
		if slot == 0 {
			return depth
		}
	}
	return limit + int(tr.lookupAncestry(slot).depth)
}

// IsAncestorOrSelf reports whether dir is the given inode or one of its ancestors. It takes
// logarithmic time.
func (tr *Tree) IsAncestorOrSelf(dir, slot uint32) bool {
	for steps := batchsize.Limit(shortClimb); steps > 0 && slot != dir && slot != 0; steps-- {
		slot = tr.inodes.At(slot).parent
	}
	if slot == dir || slot == 0 {
		return slot != 0
	}

	cache := tr.ancestries
	tr.cacheLock.Lock()
	defer tr.cacheLock.Unlock()

	// The lookup caches all ancestors of slot, so dir is not among them unless it is cached.
	current := tr.lookupAncestryLocked(slot)
	goal, ok := cache.bySlot[dir]

	// Climb to the depth of dir, and take every jump that does not overshoot.
	for ok && current.depth > goal.depth {
		slot = tr.inodes.At(slot).parent
		if cache.bySlot[current.jump].depth >= goal.depth {
			slot = current.jump
		}
		current = cache.bySlot[slot]
	}
	return slot == dir
}
