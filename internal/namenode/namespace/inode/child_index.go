package inode

import (
	"cmp"
	"slices"
	"sort"
)

const (
	SortedDirThreshold = 4096 // a directory with this many children or more is split into runs
	maxSortedSliceLen  = 512  // most children in one of a large directory's sorted slices
)

// childIndex lists a directory's children. A small directory keeps them in one sorted slice. From
// SortedDirThreshold children on, they are kept in runs sorted by name:
//
//	runs:  [a..f] [g..m] [n..z]     at most maxSortedSliceLen children each; a full run is split
//
// A single sorted slice would make filling a large directory quadratic.
//
// To shorten startup, a small directory that was loaded from an fsimage is unsorted until
// Tree.SortDirChildren is called. That order is never exposed, hashed or relied on.
type childIndex struct {
	small []uint32
	runs  [][]uint32
	// unsorted reports that a small directory's children may not be in listing order.
	unsorted bool
}

// dirTable holds each directory's list of children. It is not saved in the fsimage, but rebuilt
// from the inodes' parent references.
type dirTable struct {
	list []childIndex
	free []uint32
}

// sortChildren sorts a small directory for listing. It then stays sorted.
func (t *dirTable) sortChildren(tr *Tree, dir uint32) {
	if index := &t.list[dir]; index.runs == nil && index.unsorted {
		tr.sortChildren(index.small)
		index.unsorted = false
	}
}

// allocChildIndex allocates an empty list of children for a directory and returns its slot in t.
func (t *dirTable) allocChildIndex() uint32 {
	if n := len(t.free); n > 0 {
		i := t.free[n-1]
		t.free = t.free[:n-1]
		return i
	}
	t.list = append(t.list, childIndex{})
	return uint32(len(t.list) - 1)
}

func (t *dirTable) freeChildIndex(slot uint32) {
	t.list[slot] = childIndex{}
	t.free = append(t.free, slot)
}

// addChild adds an inode, whose name must already be set, to a directory's children.
//
// A large directory is stored as several sorted slices, and a full one is normally split in half.
// If names arrive in order (part-00000, part-00001, ...), a new slice is started instead.
func (t *dirTable) addChild(tr *Tree, dir, child uint32) {
	index := &t.list[dir]
	if index.runs == nil {
		if len(index.small) == cap(index.small) {
			// Grow the child list by an eighth, rounded up to the allocator's size class.
			index.small = append(index.small, make([]uint32, len(index.small)/8+1)...)[:len(index.small)]
		}

		at := len(index.small)
		if !index.unsorted {
			at = tr.countChildrenUpTo(index.small, tr.NameBytes(tr.inodes.At(child)))
		}
		index.small = slices.Insert(index.small, at, child)
		if len(index.small) >= SortedDirThreshold {
			index.splitIntoSortedSlices(tr)
		}
		return
	}

	name := tr.NameBytes(tr.inodes.At(child))
	runIndex, at, _ := index.searchChildByName(tr, name)
	if run := index.runs[runIndex]; len(run) == maxSortedSliceLen {
		half := maxSortedSliceLen / 2
		if at == maxSortedSliceLen {
			// Names are arriving in order, so start a new slice instead of splitting.
			half = maxSortedSliceLen
		}
		newRun := append(make([]uint32, 0, maxSortedSliceLen), run[half:]...)
		index.runs = slices.Insert(index.runs, runIndex+1, newRun)
		index.runs[runIndex] = run[:half]
		if at >= half {
			runIndex, at = runIndex+1, at-half
		}
	}
	index.runs[runIndex] = slices.Insert(index.runs[runIndex], at, child)
}

// countChildrenUpTo returns the number of children, which must be in listing order, whose names do
// not sort after name.
func (tr *Tree) countChildrenUpTo(children []uint32, name []byte) int {
	isAfter := func(i int) bool {
		return compareNames(tr.NameBytes(tr.inodes.At(children[i])), name) > 0
	}
	if n := len(children); n == 0 || !isAfter(n-1) { // names often arrive in order
		return n
	}
	return sort.Search(len(children), isAfter)
}

// splitIntoSortedSlices splits a directory's child list into sorted slices once it has grown large.
func (ci *childIndex) splitIntoSortedSlices(tr *Tree) {
	tr.sortChildren(ci.small)
	for chunk := range slices.Chunk(ci.small, maxSortedSliceLen) {
		ci.runs = append(ci.runs, append(make([]uint32, 0, maxSortedSliceLen), chunk...))
	}
	ci.small = nil
}

// searchChildByName finds name among a large directory's sorted slices of children. It returns the
// index of the slice and the position in it where the child is, or would be inserted.
func (ci *childIndex) searchChildByName(tr *Tree, name []byte) (run, at int, found bool) {
	byName := func(child uint32, name []byte) int {
		return compareNames(tr.NameBytes(tr.inodes.At(child)), name)
	}

	// Find the first sorted slice that starts after name. The child can only be in the one before.
	run, _ = slices.BinarySearchFunc(ci.runs, name, func(r []uint32, name []byte) int {
		if byName(r[0], name) <= 0 {
			return -1
		}
		return 1
	})
	run = max(run-1, 0)

	at, found = slices.BinarySearchFunc(ci.runs[run], name, byName)
	return run, at, found
}

// indexOfSlot returns the index of slot, which must be in list. The loop is unrolled because it
// dominates the cost of a delete, and a plain loop can be twice as slow.
func indexOfSlot(list []uint32, slot uint32) int {
	i := 0
	for ; i+4 <= len(list); i += 4 {
		if q := list[i : i+4 : i+4]; q[0] == slot || q[1] == slot || q[2] == slot || q[3] == slot {
			break
		}
	}
	for list[i] != slot {
		i++
	}
	return i
}

// removeChild removes a child, whose name must still be set. A large directory keeps its sorted
// form until it is empty, so that it is not converted back and forth as its size varies.
func (t *dirTable) removeChild(tr *Tree, dir, child uint32) {
	index := &t.list[dir]
	if index.runs == nil {
		i := indexOfSlot(index.small, child)
		index.small = slices.Delete(index.small, i, i+1)

		// Release the memory of a directory that has shrunk.
		if cap(index.small) > 64 && len(index.small) < cap(index.small)/4 {
			index.small = slices.Clone(index.small)
		}
		return
	}

	name := tr.NameBytes(tr.inodes.At(child))
	runIndex, at, _ := index.searchChildByName(tr, name)
	index.runs[runIndex] = slices.Delete(index.runs[runIndex], at, at+1)
	if len(index.runs[runIndex]) == 0 {
		index.runs = slices.Delete(index.runs, runIndex, runIndex+1)
	}
	if len(index.runs) == 0 {
		*index = childIndex{}
	}
}

// appendChildPage appends to dst up to n children that follow the given name in listing order. rest
// is the number of children left.
//
// Paging by name rather than position avoids duplicates and omissions when the directory changes
// between pages.
func (t *dirTable) appendChildPage(
	tr *Tree, dst []uint32, dir uint32, after string, n int,
) (page []uint32, rest int) {
	index := &t.list[dir]
	if index.runs == nil {
		children := index.small
		if index.unsorted {
			children = slices.Clone(children) // concurrent readers share the child list
			tr.sortChildren(children)
		}
		if after != "" {
			children = children[tr.countChildrenUpTo(children, []byte(after)):]
		}
		take := min(n, len(children))
		return append(dst, children[:take]...), len(children) - take
	}

	runIndex, at := 0, 0
	if after != "" {
		var found bool
		runIndex, at, found = index.searchChildByName(tr, []byte(after))
		if found {
			at++
		}
	}

	for ; runIndex < len(index.runs); runIndex, at = runIndex+1, 0 {
		left := index.runs[runIndex][at:]
		take := min(n, len(left))
		dst = append(dst, left[:take]...)
		n -= take
		rest += len(left) - take
	}
	return dst, rest
}

// forEachChild calls fn for every child, in no particular order, until fn returns false.
func (t *dirTable) forEachChild(dir uint32, fn func(child uint32) bool) bool {
	index := &t.list[dir]
	for _, child := range index.small {
		if !fn(child) {
			return false
		}
	}
	for _, run := range index.runs {
		for _, child := range run {
			if !fn(child) {
				return false
			}
		}
	}
	return true
}

// sortChildren sorts siblings by name. It skips their common prefix and compares the next eight
// bytes as one cached integer. Only ties read the names, which are scattered in memory.
func (tr *Tree) sortChildren(children []uint32) {
	if len(children) < 2 {
		return
	}

	first := tr.NameBytes(tr.inodes.At(children[0]))
	common := len(first)
	for _, child := range children[1:] {
		name := tr.NameBytes(tr.inodes.At(child))
		common = min(common, len(name))
		for i := range common {
			if name[i] != first[i] {
				common = i
				break
			}
		}
	}

	type keyed struct {
		key  uint64
		slot uint32
	}
	keys := make([]keyed, len(children))
	for i, child := range children {
		keys[i] = keyed{sortKeyForNamePrefix(tr.NameBytes(tr.inodes.At(child))[common:]), child}
	}
	slices.SortFunc(keys, func(a, b keyed) int {
		if a.key != b.key {
			return cmp.Compare(a.key, b.key)
		}
		return compareNames(tr.NameBytes(tr.inodes.At(a.slot)), tr.NameBytes(tr.inodes.At(b.slot)))
	})

	for i := range keys {
		children[i] = keys[i].slot
	}
}

// ForEachChild calls fn with the slot of each child of dir, in any order, until fn returns false.
func (tr *Tree) ForEachChild(dir uint32, fn func(child uint32) bool) {
	tr.dirs.forEachChild(tr.inodes.At(dir).blocksOrChildrenIndex(), fn)
}

// AppendChildPage appends to dst the slots of up to n children of dir whose names come after the
// given one, in listing order. rest is the number of further children.
func (tr *Tree) AppendChildPage(dst []uint32, dir uint32, after string, n int) (page []uint32, rest int) {
	return tr.dirs.appendChildPage(tr, dst, tr.inodes.At(dir).blocksOrChildrenIndex(), after, n)
}

// AreChildrenSorted reports whether AppendChildPage can list dir without sorting its children.
func (tr *Tree) AreChildrenSorted(dir uint32) bool {
	index := &tr.dirs.list[tr.inodes.At(dir).blocksOrChildrenIndex()]
	return index.runs != nil || !index.unsorted
}

// SortDirChildren sorts dir's children in place for later listings. It needs exclusive access.
func (tr *Tree) SortDirChildren(dir uint32) {
	tr.dirs.sortChildren(tr, tr.inodes.At(dir).blocksOrChildrenIndex())
}
