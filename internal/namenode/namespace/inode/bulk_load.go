package inode

import (
	"fmt"
	"runtime"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// A tree with only a root can be filled with inodes that already have IDs, in any order:
// AddUnplacedInode, LoadName and its blocks for each, then LoadChildren for each directory, then
// FinishBulkLoad. Like an fsimage load, this counts and indexes the directories only at the end.

// ReserveInodeIDs raises the next inode ID to at least the given one.
func (tr *Tree) ReserveInodeIDs(next uint64) {
	tr.counters.NextInode = max(tr.counters.NextInode, next)
}

// AddUnplacedInode adds an inode that is in no directory. Its ID must be unused.
func (tr *Tree) AddUnplacedInode(id uint64, typ dfs.FileType, meta *Metadata) Editor {
	// allocInode takes the next ID, so set the counter to id for that one call.
	nextID := tr.counters.NextInode
	tr.counters.NextInode = id
	owner, group := tr.strings.intern(meta.Owner), tr.strings.intern(meta.Group)
	slot := tr.allocInode(typ, meta.Mode, owner, group, meta.ModTime)
	tr.ReserveInodeIDs(nextID)

	in := tr.inodes.mutableInode(slot)
	in.setAccessTime(meta.AccessTime)
	in.setStoragePolicy(meta.Policy)
	if typ == dfs.TypeFile {
		in.layout = meta.Layout
	}
	tr.sum.Add(tr.hashInodeAttrs(in))
	return Editor{tr, slot}
}

// LoadName sets the name of an inode that is in no directory. If LoadChildren does not place the
// inode, the name must be set to "" again.
func (e Editor) LoadName(name string) {
	in := e.tree.inodes.mutableInode(e.slot)
	e.tree.arena.freeName(in.name, in.nameLen())
	in.name, in.length = e.tree.arena.storeName(name), uint16(len(name))
}

// LoadOnlyBlock is a faster AppendBlock for an empty, closed file that is in no directory.
func (e Editor) LoadOnlyBlock(b dfs.Block) {
	tr := e.tree
	in := tr.inodes.mutableInode(e.slot)
	in.body = NewBlock(b, protocol.BlockCompleted)
	in.setFlag(flagInlineBlock, true)
	tr.counters.InlineBlocks++
	tr.byBlock.Set(in.body.ID(), e.slot|InlineRefBit)
	tr.sum.Add(hashBlockFields(&in.body, in.id, 0))
}

// LoadChildren makes the inodes with the given IDs children of dir.
func (tr *Tree) LoadChildren(dir uint32, ids []uint64) error {
	if tr.names.segments == &emptySegments {
		tr.names.reserveCapacity(tr.NumInodes())
	}

	var slots [64]uint32
	var hashes [len(slots)]uint64
	for batch := range slices.Chunk(ids, len(slots)) {
		// Take each step for a whole batch, so that the cache misses overlap.
		for i, id := range batch {
			slots[i] = tr.byID.Get(id)
		}
		for i := range batch {
			hashes[i] = HashName(tr.seed, dir, tr.NameBytes(tr.inodes.At(slots[i])))
		}
		tr.names.prefetch(hashes[:len(batch)])

		for i, id := range batch {
			in := tr.inodes.At(slots[i])
			switch name := UnsafeString(tr.NameBytes(in)); {
			case name == "":
				return fmt.Errorf("child %d does not exist or has no name", id)
			case in.parent != 0:
				return fmt.Errorf("child %d is already in directory %d", id, tr.inodes.At(in.parent).id)
			case tr.LookupChild(dir, name) != 0:
				return fmt.Errorf("two children have the name %q", name)
			}

			in.parent = dir
			tr.forgetAncestry(slots[i])
			tr.inodes.At(dir).body.high++
			tr.names.Insert(hashes[i], slots[i])
			tr.sum.Add(tr.hashInodeLocation(in))
		}
	}
	return nil
}

// prefetch loads the table positions of several hashes into the CPU cache, so that the cache misses
// overlap.
func (t *NameTable) prefetch(hashes []uint64) {
	var sum uint64
	for _, hash := range hashes {
		if segment := &t.segments[hash>>(64-SegmentBits)]; len(segment.slot) > 0 {
			sum += segment.slot[segment.firstProbeIndex(uint32(hash))]
		}
	}
	runtime.KeepAlive(sum)
}

// FinishBulkLoad indexes and counts the children of all directories. It fails on a cycle.
func (tr *Tree) FinishBulkLoad() error {
	if err := tr.buildChildIndexes(); err != nil {
		return err
	}
	return tr.ComputeSubtreeCounts()
}
