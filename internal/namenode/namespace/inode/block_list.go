package inode

import (
	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// Layout of a file's blocks. Most files have one block, so a closed file stores its only block
// inline in the inode (flagInlineBlock). Otherwise the blocks are records in a circular list, and
// the inode points to its tail:
//
//	               tail
//	                |
//	  +---> [0] -> [1] -> [2] ---+        the tail is the penultimate block
//	  +--------------------------+
//
// From the tail, one step leads to the last block and two lead to the first. Only the last two
// blocks of an open file can change, so one slot serves both writers and readers.
//
// A block reference is its record's slot, or the inode's slot with the InlineRefBit bit set. Zero
// means no block.

// BlockAt returns the block that ref refers to.
func (tr *Tree) BlockAt(ref uint32) *Block {
	if ref&InlineRefBit != 0 {
		return &tr.inodes.At(ref &^ InlineRefBit).body
	}
	return &tr.linkedBlocks.At(ref).Block
}

// FileSlotOfBlock returns the inode slot of a block's file.
func (tr *Tree) FileSlotOfBlock(ref uint32) uint32 {
	if ref&InlineRefBit != 0 {
		return ref &^ InlineRefBit
	}
	return tr.linkedBlocks.At(ref).file
}

// penultimateBlockSlot returns the slot of a file's penultimate block, or of its only block, or 0
// if it has none. It must not be called for a file whose single block is stored in the inode
// itself.
func (tr *Tree) penultimateBlockSlot(in *Inode) uint32 {
	if in.HasFlag(FlagOpen) {
		return tr.writers.At(in.blocksOrChildrenIndex()).tail
	}
	return in.blocksOrChildrenIndex()
}

// setPenultimateBlockSlot records a file's penultimate block, which is the entry point to its
// circular block list. It is stored in the inode, or in the fileWriter while the file is open.
func (tr *Tree) setPenultimateBlockSlot(fileSlot, blockSlot uint32) {
	in := tr.inodes.mutableInode(fileSlot)
	if in.HasFlag(FlagOpen) {
		tr.writers.MutableAt(in.blocksOrChildrenIndex()).tail = blockSlot
		return
	}
	in.setBlocksOrChildrenIndex(blockSlot)
}

// LastBlockRef returns a reference to a file's last block, or 0.
func (tr *Tree) LastBlockRef(fileSlot uint32) uint32 {
	in := tr.inodes.At(fileSlot)
	if in.HasFlag(flagInlineBlock) {
		return fileSlot | InlineRefBit
	}
	if tail := tr.penultimateBlockSlot(in); tail != 0 {
		return tr.linkedBlocks.At(tail).next
	}
	return 0
}

// PenultimateBlockRef returns a reference to the block before a file's last, or 0.
func (tr *Tree) PenultimateBlockRef(fileSlot uint32) uint32 {
	in := tr.inodes.At(fileSlot)
	if in.BlockOrChildCount() < 2 {
		return 0
	}
	return tr.penultimateBlockSlot(in)
}

// moveBlockOutOfInode moves a file's only block, if it is stored in the inode itself, to a record
// of its own. It must be called before the file is opened or gets more blocks, because the inode
// then needs that space to refer to its writer or block list. The digest does not change.
func (tr *Tree) moveBlockOutOfInode(fileSlot uint32) {
	if !tr.inodes.At(fileSlot).HasFlag(flagInlineBlock) {
		return
	}

	in := tr.inodes.mutableInode(fileSlot)
	ref := tr.linkedBlocks.Alloc()
	*tr.linkedBlocks.MutableAt(ref) = linkedBlock{Block: in.body, file: fileSlot, next: ref}
	tr.byBlock.Set(in.body.ID(), ref)

	in.body = Block{low: uint64(in.body.Size()), high: 1}
	in.setBlocksOrChildrenIndex(ref)
	in.setFlag(flagInlineBlock, false)
	tr.counters.InlineBlocks--
}

// InlineSingleBlock moves the block of a closed one-block file into its inode, to save memory.
func (e Editor) InlineSingleBlock() {
	tr, file := e.tree, e.slot
	in := tr.inodes.mutableInode(file)
	if in.HasFlag(FlagOpen|flagInlineBlock) || in.BlockOrChildCount() != 1 {
		return
	}

	ref := in.blocksOrChildrenIndex()
	in.body = tr.linkedBlocks.At(ref).Block
	in.setFlag(flagInlineBlock, true)
	tr.byBlock.Set(in.body.ID(), file|InlineRefBit)
	tr.linkedBlocks.FreeSlot(ref)
	tr.counters.InlineBlocks++
}

// AppendBlock adds a new last block to a file.
func (e Editor) AppendBlock(b dfs.Block, state protocol.BlockState) {
	e.LinkBlocks(e.tree.allocBlock(NewBlock(b, state)))
}

// allocBlock stores b in the block table, without adding it to a file, and returns its slot.
func (tr *Tree) allocBlock(b Block) uint32 {
	ref := tr.linkedBlocks.Alloc()
	tr.linkedBlocks.MutableAt(ref).Block = b
	tr.byBlock.Set(b.ID(), ref)
	return ref
}

// FreeBlock frees a block that UnlinkAllBlocks or TruncateBlocks has returned.
func (tr *Tree) FreeBlock(ref uint32) {
	tr.byBlock.Set(tr.linkedBlocks.At(ref).ID(), 0)
	tr.linkedBlocks.FreeSlot(ref)
}

// LinkBlocks appends existing blocks to the file. They must come from UnlinkAllBlocks or
// TruncateBlocks.
func (e Editor) LinkBlocks(refs ...uint32) {
	var bytes int64
	for _, ref := range refs {
		bytes += e.tree.linkBlock(e.slot, ref)
	}
	e.tree.addFileBytesToQuotas(e.slot, bytes)
}

// blockQuotaBytes returns the space quota that one replica of a block uses.
func (tr *Tree) blockQuotaBytes(in *Inode, b *Block, isLastBlock bool) int64 {
	if b.State() < protocol.BlockCommitted && (isLastBlock || in.IsStriped()) {
		return tr.UnderConstructionBlockQuotaBytes(in)
	}
	return tr.BlockBytesIncludingParity(in, b.Size())
}

// linkBlock appends a block, which must be in no file, to a file's circular block list. It returns
// by how many bytes per replica the file's quota usage grows. The former last block is hashed again
// for the digest, because a block's hash includes the ID of the next.
//
//	before:  ... -> last -> first        after:  ... -> last -> new -> first
//	                (tail: the one before last)         (tail: last)
func (tr *Tree) linkBlock(fileSlot, blockSlot uint32) (bytes int64) {
	tr.moveBlockOutOfInode(fileSlot)
	in := tr.inodes.mutableInode(fileSlot)
	block := tr.linkedBlocks.MutableAt(blockSlot)
	block.file, block.next = fileSlot, blockSlot

	tail := blockSlot
	if last := tr.LastBlockRef(fileSlot); last != 0 {
		lastBlock := tr.linkedBlocks.MutableAt(last)
		tr.sum.Sub(tr.hashBlock(last, true))
		block.next = lastBlock.next
		lastBlock.next = blockSlot
		tail = last
		tr.sum.Add(tr.hashBlock(last, false))
		bytes = tr.blockQuotaBytes(in, &lastBlock.Block, false) - tr.blockQuotaBytes(in, &lastBlock.Block, true)
	}

	in.body.high++
	in.body.low += uint64(block.Size())
	tr.setPenultimateBlockSlot(fileSlot, tail)
	tr.sum.Add(tr.hashBlock(blockSlot, true))
	return bytes + tr.blockQuotaBytes(in, &block.Block, true)
}

// UpdateBlock sets the generation stamp, length and state of one of an open file's last two blocks.
func (e Editor) UpdateBlock(ref uint32, genStamp uint64, size int64, state protocol.BlockState) {
	tr, file := e.tree, e.slot
	block := tr.linkedBlocks.MutableAt(ref)
	isLast := tr.LastBlockRef(file) == ref
	if block.Size() != size {
		tr.inodes.mutableInode(file).body.low += uint64(size - block.Size())
	}

	in := tr.inodes.At(file)
	before := tr.blockQuotaBytes(in, &block.Block, isLast)
	tr.sum.Sub(tr.hashBlock(ref, isLast))
	block.setGenStampLengthState(genStamp, size, state)
	tr.sum.Add(tr.hashBlock(ref, isLast))
	tr.addFileBytesToQuotas(file, tr.blockQuotaBytes(in, &block.Block, isLast)-before)
}

// CompleteBlock marks a block as complete. It does nothing if ref is 0 or the block is already
// complete.
func (e Editor) CompleteBlock(ref uint32) {
	if ref == 0 {
		return
	}
	if b := e.tree.BlockAt(ref); b.State() != protocol.BlockCompleted {
		e.UpdateBlock(ref, b.GenStamp(), b.Size(), protocol.BlockCompleted)
	}
}

// WalkBlocks calls fn for each block of a file, in order, until fn returns false.
func (tr *Tree) WalkBlocks(fileSlot uint32, fn func(ref uint32) bool) {
	last := tr.LastBlockRef(fileSlot)
	if last == 0 || last&InlineRefBit != 0 {
		if last != 0 {
			fn(last)
		}
		return
	}

	for ref := tr.linkedBlocks.At(last).next; ; {
		next := tr.linkedBlocks.At(ref).next
		if !fn(ref) || ref == last {
			return
		}
		ref = next
	}
}

// SpaceConsumed returns a file's usage of space quota: its length times its replication. A block
// under construction counts at full size, since the writer may fill it without another RPC.
//
// As in HDFS, a one-byte file with 128 MiB blocks and three replicas thus counts 384 MiB until its
// block is committed.
func (tr *Tree) SpaceConsumed(fileSlot uint32) int64 {
	return tr.FileBytesPerReplica(fileSlot) * int64(tr.inodes.At(fileSlot).Replication())
}

// FileBytesPerReplica returns a file's space quota usage divided by its replication factor. For an
// erasure-coded file, it includes the parity.
func (tr *Tree) FileBytesPerReplica(fileSlot uint32) int64 {
	in := tr.inodes.At(fileSlot)
	if in.IsStriped() {
		return tr.stripedFileQuotaBytes(fileSlot)
	}

	size := in.Size()
	if last := tr.LastBlockRef(fileSlot); last != 0 {
		if b := tr.BlockAt(last); b.State() < protocol.BlockCommitted {
			size += in.BlockSize() - b.Size()
		}
	}
	return size
}

// UnlinkAllBlocks detaches all blocks from the file, without freeing them, and returns their slots.
// It removes them from the namespace digest. An open file stays open.
func (e Editor) UnlinkAllBlocks() (all []uint32) {
	tr, file := e.tree, e.slot
	tr.addFileBytesToQuotas(file, -tr.FileBytesPerReplica(file))
	tr.moveBlockOutOfInode(file)

	last := tr.LastBlockRef(file)
	tr.WalkBlocks(file, func(ref uint32) bool {
		tr.sum.Sub(tr.hashBlock(ref, ref == last))
		all = append(all, ref)
		return true
	})

	tr.setPenultimateBlockSlot(file, 0)
	in := tr.inodes.mutableInode(file)
	// Clear the file's size and block count, but keep an open file's link to its fileWriter.
	in.body.low, in.body.high = 0, in.body.high>>32<<32
	return all
}

// TruncateBlocks removes all but the first keep blocks from the file and returns them. The caller
// must pass each of them to LinkBlocks or FreeBlock.
//
//	keep 2 of 4:  [0] [1] [2] [3]     hashes of 1, 2 and 3 are subtracted
//	              [0] [1]             1 is added again as the last block; the tail is 0
func (e Editor) TruncateBlocks(keep int) (removed []uint32) {
	if keep == 0 {
		return e.UnlinkAllBlocks()
	}

	tr, file := e.tree, e.slot
	before := tr.FileBytesPerReplica(file)
	tr.moveBlockOutOfInode(file)

	var refs []uint32
	tr.WalkBlocks(file, func(ref uint32) bool {
		refs = append(refs, ref)
		return true
	})

	for i := keep - 1; i < len(refs); i++ {
		tr.sum.Sub(tr.hashBlock(refs[i], i == len(refs)-1))
	}
	in := tr.inodes.mutableInode(file)
	for _, ref := range refs[keep:] {
		in.body.high--
		in.body.low -= uint64(tr.linkedBlocks.At(ref).Size())
	}

	last := refs[keep-1]
	tr.linkedBlocks.MutableAt(last).next = refs[0]
	tr.setPenultimateBlockSlot(file, refs[max(keep-2, 0)])
	tr.sum.Add(tr.hashBlock(last, true))

	tr.addFileBytesToQuotas(file, tr.FileBytesPerReplica(file)-before)
	return refs[keep:]
}

// FreeBlocks frees all blocks of a file that is about to be freed, and calls release with each.
// Quota usage is not updated, because the file is already out of the tree.
func (e Editor) FreeBlocks(release func(*Block)) {
	tr, file := e.tree, e.slot
	last := tr.LastBlockRef(file)
	in := tr.inodes.mutableInode(file)
	if in.HasFlag(flagInlineBlock) {
		tr.sum.Sub(tr.hashBlock(last, true))
		tr.byBlock.Set(in.body.ID(), 0)
		release(&in.body)
		in.body = Block{}
		in.setFlag(flagInlineBlock, false)
		tr.counters.InlineBlocks--
		return
	}

	// Remove all blocks from the digest before freeing any, as each hash needs the next block's ID.
	tr.WalkBlocks(file, func(ref uint32) bool {
		tr.sum.Sub(tr.hashBlock(ref, ref == last))
		return true
	})

	tr.WalkBlocks(file, func(ref uint32) bool {
		release(tr.BlockAt(ref))
		tr.FreeBlock(ref)
		return true
	})

	tr.setPenultimateBlockSlot(file, 0)
	// Clear the file's size and block count, but keep an open file's link to its fileWriter.
	in.body.low, in.body.high = 0, in.body.high>>32<<32
}
