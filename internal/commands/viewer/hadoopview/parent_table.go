package hadoopview

import (
	"cmp"
	"errors"
	"math/bits"
	"slices"

	"redoubt/dfs"
)

// parentTable is an immutable hash table from an inode's ID to a number for its parent.
//
// The bucket is the low bits of the ID. Hadoop writes inodes in that order too, so lookups sweep
// through memory. With a Go map, cache misses took a third of the Delimited output's time. Buckets
// are sorted, so that IDs that collide cannot make lookups slow.
type parentTable struct {
	mask    dfs.InodeID
	starts  []uint32 // bucket i is entries[starts[i]:starts[i+1]]
	entries []parentEntry
}

// parentEntry holds the ID in two halves, which avoids padding.
type parentEntry struct {
	high, low uint32
	parent    int32
}

func (e parentEntry) id() dfs.InodeID { return dfs.InodeID(e.high)<<32 | dfs.InodeID(e.low) }

// childLister calls add for the children of each directory, fewer than 1<<32 in all.
type childLister func(add func(parent int32, children []dfs.InodeID)) error

// buildParentTable calls list twice: to size the buckets, and to fill them.
func buildParentTable(sizeHint int64, list childLister) (*parentTable, error) {
	buckets := 1 << bits.Len64(uint64(sizeHint/4))
	table := &parentTable{mask: dfs.InodeID(buckets - 1), starts: make([]uint32, buckets+1)}

	err := list(func(_ int32, children []dfs.InodeID) {
		for _, id := range children {
			table.starts[id&table.mask]++
		}
	})
	if err != nil {
		return nil, err
	}
	for i := range buckets {
		table.starts[i+1] += table.starts[i]
	}

	// starts now holds the end of each bucket. Filling the buckets backward corrects that.
	table.entries = make([]parentEntry, table.starts[buckets])
	err = list(func(parent int32, children []dfs.InodeID) {
		for _, id := range children {
			if start := &table.starts[id&table.mask]; *start > 0 {
				*start--
				table.entries[*start] = parentEntry{uint32(id >> 32), uint32(id), parent}
			}
		}
	})
	if err != nil {
		return nil, err
	}
	if !slices.IsSorted(table.starts) {
		return nil, errors.New("the image changed while it was read")
	}

	for i := range dfs.InodeID(buckets) {
		slices.SortFunc(table.bucket(i), func(a, b parentEntry) int { return cmp.Compare(a.id(), b.id()) })
	}
	return table, nil
}

func (t *parentTable) bucket(id dfs.InodeID) []parentEntry {
	return t.entries[t.starts[id&t.mask]:t.starts[id&t.mask+1]]
}

func (t *parentTable) findParent(id dfs.InodeID) (parent int32, ok bool) {
	bucket := t.bucket(id)
	i, ok := slices.BinarySearchFunc(bucket, id, func(e parentEntry, id dfs.InodeID) int {
		return cmp.Compare(e.id(), id)
	})
	if !ok {
		return 0, false
	}
	return bucket[i].parent, true
}

// findDuplicate returns an inode that was listed more than once, if there is one.
func (t *parentTable) findDuplicate() (dfs.InodeID, bool) {
	for i := 1; i < len(t.entries); i++ {
		if id := t.entries[i].id(); id == t.entries[i-1].id() {
			return id, true
		}
	}
	return 0, false
}
