// Package idtable implements an ordered map from sequentially allocated IDs, such as those of
// inodes and blocks, to slots in an array.
//
// In a young file system nearly all IDs are in use. In an old one, the few that are left lie far
// apart. A Table takes about 4 bytes per entry in the first case and 10 to 16 in the second,
// however wide the gaps are. Unlike a hash table, it never pauses to rehash.
//
// It is a burst trie (Heinz, Zobel and Williams, 2002). A node with few entries keeps them in a
// sorted list. A fuller one has 32 children or, at the lowest level, an array indexed by ID:
//
//	id:   [root] [5 bits: child] [5 bits: child] [5 bits: child] [10 bits: index in the array]
package idtable

import "slices"

const (
	leafBits  = 10
	childBits = 5
	rootBits  = leafBits + 3*childBits

	// maxListLen is the length at which a node's list is as large as a leaf's array.
	maxListLen = 1 << leafBits / 2
	// collapseLen is the number of entries at which a shrinking node becomes a list again.
	collapseLen = maxListLen / 2
)

// Table maps IDs below 1<<48 to nonzero slots. The zero value is an empty table. Any number of
// goroutines may read a Table concurrently; Set needs exclusive access.
type Table struct {
	roots []*node // indexed by id >> rootBits; nil if never used
	count int
	// emptied is the node that most recently lost its last entry. It keeps its memory until another
	// one does, so that short-lived IDs cause no allocations.
	emptied *node
}

// node holds the entries of a range of keys, which are the low rootBits bits of IDs. At most one of
// children, array and list is set. Its methods take the logarithm of the range's size as bits.
type node struct {
	children *[1 << childBits]node
	array    *[1 << leafBits]uint32
	list     []entry // sorted
	listEnd  uint32  // greater than all keys in list; spares ascending keys the search
	count    int32
}

// entry is key<<32 | slot.
type entry uint64

func newEntry(key, slot uint32) entry { return entry(key)<<32 | entry(slot) }
func (e entry) key() uint32           { return uint32(e >> 32) }
func (e entry) slot() uint32          { return uint32(e) }

func keyOf(id uint64) uint32                  { return uint32(id % (1 << rootBits)) }
func childIndex(key uint32, bits uint) uint32 { return key >> (bits - childBits) % (1 << childBits) }
func arrayIndex(key uint32) uint32            { return key % (1 << leafBits) }

// Len returns the number of entries.
func (t *Table) Len() int { return t.count }

// Get returns the slot of an ID, or 0. It accepts any ID.
func (t *Table) Get(id uint64) uint32 {
	root := id >> rootBits
	if root >= uint64(len(t.roots)) || t.roots[root] == nil {
		return 0
	}

	n, key := t.roots[root], keyOf(id)
	bits := uint(rootBits)
	// path holds the unused bits of the key at its top, so that all shifts are by constants.
	for path := key << (32 - rootBits); n.children != nil; path <<= childBits {
		n = &n.children[path>>(32-childBits)]
		bits -= childBits
	}

	if n.array != nil {
		return n.array[arrayIndex(key)]
	}
	if key >= n.listEnd {
		return 0
	}
	if i, found := n.searchList(key, bits); found {
		return n.list[i].slot()
	}
	return 0
}

// searchList returns the position of the first entry whose key is at least the given one. It starts
// where evenly spread keys would put it and takes doubling steps, which usually touches one or two
// cache lines where a binary search touches six.
func (n *node) searchList(key uint32, bits uint) (i int, found bool) {
	list, want := n.list, newEntry(key, 0)
	lo := int(uint64(key&(1<<bits-1)) * uint64(len(list)) >> bits)
	hi := lo

	// Widen the range upward or downward until it holds the position, and then search it.
	for step := 2; hi < len(list) && list[hi] < want; step *= 2 {
		lo, hi = hi+1, min(hi+step, len(list))
	}
	for step := 2; lo > 0 && list[lo-1] >= want; step *= 2 {
		lo, hi = max(lo-step, 0), lo-1
	}
	i, _ = slices.BinarySearch(list[lo:hi], want)
	i += lo
	return i, i < len(list) && list[i].key() == key
}

// Set maps id to slot. Slot 0 removes the entry.
func (t *Table) Set(id uint64, slot uint32) {
	root := id >> rootBits
	for uint64(len(t.roots)) <= root {
		t.roots = append(t.roots, nil)
	}
	if t.roots[root] == nil {
		t.roots[root] = new(node)
	}

	added, emptied := t.roots[root].set(keyOf(id), slot, rootBits)
	t.count += added

	if emptied != nil && emptied != t.emptied {
		if t.emptied != nil && t.emptied.count == 0 {
			*t.emptied = node{}
		}
		t.emptied = emptied
	}
}

// set implements Set. It returns the change in the number of entries, and the highest node on the
// key's path that is now empty, if any.
func (n *node) set(key, slot uint32, bits uint) (added int, emptied *node) {
	switch {
	case n.children != nil:
		i := childIndex(key, bits)
		child := &n.children[i]
		isUnused := child.count == 0 && child.array == nil && child.children == nil && child.list == nil
		// A node is likely to fill up like the previous one. While a table is being loaded from
		// several sources, that one is not complete either.
		if isUnused && slot != 0 && i > 0 && n.children[i-1].count > collapseLen {
			child.burst(bits - childBits)
		}
		added, emptied = child.set(key, slot, bits-childBits)
	case n.array != nil:
		old := &n.array[arrayIndex(key)]
		added = int(min(slot, 1)) - int(min(*old, 1))
		*old = slot
	default:
		added = n.setInList(key, slot, bits)
	}
	n.count += int32(added)

	switch {
	case n.count == 0:
		emptied = n
	case len(n.list) > maxListLen:
		n.burst(bits)
	case added < 0 && n.count == collapseLen && n.list == nil:
		n.collapse(key>>bits<<bits, bits)
	}
	return added, emptied
}

func (n *node) setInList(key, slot uint32, bits uint) (added int) {
	i, found := len(n.list), false
	if key < n.listEnd {
		i, found = n.searchList(key, bits)
	}

	switch {
	case found && slot != 0:
		n.list[i] = newEntry(key, slot)
	case found:
		n.list = slices.Delete(n.list, i, i+1)
		if len(n.list) < cap(n.list)/2-2 {
			n.resizeList()
		}
		return -1
	case slot != 0:
		if len(n.list) == cap(n.list) {
			n.resizeList()
		}
		n.list = slices.Insert(n.list, i, newEntry(key, slot))
		n.listEnd = max(n.listEnd, key+1)
		return 1
	}
	return 0
}

// resizeList leaves room for a quarter more entries, where append would double the list.
func (n *node) resizeList() {
	n.list = append(slices.Grow([]entry(nil), len(n.list)+len(n.list)/4+2), n.list...)
}

// burst replaces the node's list with children or an array.
func (n *node) burst(bits uint) {
	list := n.list
	if bits == leafBits {
		*n = node{array: new([1 << leafBits]uint32), count: n.count}
		for _, e := range list {
			n.array[arrayIndex(e.key())] = e.slot()
		}
		return
	}

	*n = node{children: new([1 << childBits]node)}
	for _, e := range list {
		n.set(e.key(), e.slot(), bits)
	}
}

// collapse undoes burst. first is the first key of the node's range.
func (n *node) collapse(first uint32, bits uint) {
	list := make([]entry, n.count)
	for i := range list {
		list[i] = n.next(first, bits)
		first = list[i].key() + 1
	}
	*n = node{list: list, listEnd: first, count: n.count}
}

// Next returns the smallest ID in the table that is at least from, and its slot. If there is none,
// it returns 0, 0.
func (t *Table) Next(from uint64) (id uint64, slot uint32) {
	key := keyOf(from)
	for root := from >> rootBits; root < uint64(len(t.roots)); root++ {
		if n := t.roots[root]; n != nil {
			if e := n.next(key, rootBits); e != 0 {
				return root<<rootBits | uint64(e.key()), e.slot()
			}
		}
		key = 0
	}
	return 0, 0
}

// next returns the first entry at or after a key in the node's range, or 0.
func (n *node) next(key uint32, bits uint) entry {
	end := (key>>bits + 1) << bits
	switch {
	case n.children != nil:
		for below := bits - childBits; key < end; key = (key>>below + 1) << below {
			if e := n.children[childIndex(key, bits)].next(key, below); e != 0 {
				return e
			}
		}
	case n.array != nil:
		for ; key < end; key++ {
			if slot := n.array[arrayIndex(key)]; slot != 0 {
				return newEntry(key, slot)
			}
		}
	default:
		if i, _ := n.searchList(key, bits); i < len(n.list) {
			return n.list[i]
		}
	}
	return 0
}
