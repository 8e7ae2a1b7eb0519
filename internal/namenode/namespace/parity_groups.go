package namespace

import (
	"errors"
	"fmt"
	"math/bits"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/idtable"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
)

// Parity groups record which blocks each parity block protects. They are hard state: without them
// a lost block could not be reconstructed after a crash.

// A data block is in at most one parity group.
//
//	group (parity P, crc, k)
//	  first -> block A -> block B -> block C -> 0      in the order of the op
//	                                 deleted: its file is gone, but P still covers its data
//
// Parity blocks are immutable, so every change commits a new group with a new parity block. Only
// the "deleted" flag changes in place. A group exists until all its data blocks are deleted.

// parityGroup is the 64-byte in-memory record of a RAID-5 parity group. The embedded Block is its
// parity block, whose ID is 0 if the record is unused.
type parityGroup struct {
	inode.Block
	// crc is the CRC32C of the parity block. With the data blocks' CRCs, this checksum lets a
	// DataNode verify a reconstructed block.
	crc   uint32
	first uint32 // slot of the head of the parity group's list of data blocks
	// data is the number of data blocks in a full parity group; this group may have fewer.
	data    uint8
	members uint8
	// deleted counts the group's data blocks whose files were deleted. It never reaches the number
	// of data blocks, because the group is then removed.
	deleted uint8
	digest  protocol.BlockDigest
}

// groupDataBlock is the 64-byte in-memory record of a data block in a parity group. A grouped block
// is immutable, so its file and its group agree on its generation stamp and length.
//
// A deleted data block belongs to no file, but its replica is kept because reconstructing the
// others needs it:
//
//	parity = A xor B xor C        B deleted:  A = parity xor B xor C still needs B
type groupDataBlock struct {
	inode.Block             // the block's state bits hold the checksum type and the deleted flag
	crc              uint32 // CRC of the block's data
	group            uint32 // slot of the block's parity group
	next             uint32 // slot of the parity group's next data block, or 0
	bytesPerChecksum uint32 // bytes per checksum
	digest           protocol.BlockDigest
}

// dataBlockState packs a data block's checksum type and deleted flag. It reuses the block state
// bits, because a block in a parity group is always complete.
type dataBlockState = protocol.BlockState

const dataBlockDeleted dataBlockState = 1 << 7

func (b *groupDataBlock) isDeleted() bool { return b.State()&dataBlockDeleted != 0 }
func (b *groupDataBlock) checksumType() dfs.ChecksumType {
	return dfs.ChecksumType(b.State() &^ dataBlockDeleted)
}

func (b *groupDataBlock) toParityMember() protocol.ParityMember {
	return protocol.ParityMember{
		Block:    b.Block.ToDFSBlock(),
		CRC:      b.crc,
		Checksum: b.checksumType(),
		BytesPer: int(b.bytesPerChecksum),
		Departed: b.isDeleted(),
		Digest:   b.digest,
	}
}

// parityRefBit marks an entry in the block ID index as a parity block rather than a data block.
const parityRefBit = 1 << 31

// reservedGroupSlots is a safety margin that keeps indexes into the parity group tables below
// 1<<31, because that bit is used as a flag (parityRefBit).
const reservedGroupSlots = 4 * inode.PageSize

// parityGroups is the table of all parity groups. While empty, it takes no memory.
type parityGroups struct {
	tree          *inode.Tree // the inode tree whose files own the data blocks
	groups        inode.PagedArray[parityGroup]
	dataBlocks    inode.PagedArray[groupDataBlock]
	byBlock       idtable.Table // maps the IDs of data and parity blocks to their slots
	deletedBlocks int64
	parityBytes   int64
	byLength      [64]int32     // counts the parity blocks by parityLengthClass
	sum           inode.SetHash // the parity groups' contribution to the namespace digest
}

// copyOnWriteView returns a frozen view of the parity groups, from which a checkpoint is written.
// Call releaseView when done.
func (p *parityGroups) copyOnWriteView() parityGroups {
	return parityGroups{groups: p.groups.CopyOnWriteView(), dataBlocks: p.dataBlocks.CopyOnWriteView()}
}

func (p *parityGroups) releaseView() {
	p.groups.ReleaseView()
	p.dataBlocks.ReleaseView()
}

func (p *parityGroups) hasParityGroups() bool { return p.dataBlocks.Len() > 0 }

func (p *parityGroups) countParityGroups() (groups, dataBlocks, deleted, bytes int64) {
	return int64(p.groups.Len()), int64(p.dataBlocks.Len()), p.deletedBlocks, p.parityBytes
}

// mixBlockDigestIntoTag combines tag, the hash seed for a type of record, with the hash of a
// block's contents, so that the namespace digest covers that hash. A zero content hash leaves tag
// unchanged.
func mixBlockDigestIntoTag(tag uint64, digest *protocol.BlockDigest) uint64 {
	if digest.IsZero() {
		return tag
	}
	return inode.HashBytes(tag, digest[:])
}

// hashGroup returns a parity group's contribution to the state digest, excluding its data blocks.
func (p *parityGroups) hashGroup(g *parityGroup) inode.SetHash {
	return inode.HashRecordForDigest(
		mixBlockDigestIntoTag(inode.TagGroup, &g.digest),
		g.ID(),
		g.GenStamp(),
		g.PackedStateAndLength(),
		uint64(g.crc)|uint64(g.data)<<32,
		p.dataBlocks.At(g.first).ID(),
		0,
	)
}

// hashDataBlock returns a data block's contribution to the namespace digest. It includes the ID of
// the parity group's next data block, so that the digest covers their order.
func (p *parityGroups) hashDataBlock(member *groupDataBlock) inode.SetHash {
	var next uint64
	if member.next != 0 {
		next = p.dataBlocks.At(member.next).ID()
	}
	return inode.HashRecordForDigest(
		mixBlockDigestIntoTag(inode.TagGroupDataBlock, &member.digest),
		member.ID(),
		p.groups.At(member.group).ID(),
		member.GenStamp(),
		member.PackedStateAndLength(),
		uint64(member.crc)|uint64(member.bytesPerChecksum)<<32,
		next,
	)
}

// forEachDataBlock calls fn for each data block of a parity group, in order. fn may free the
// block's record.
func (p *parityGroups) forEachDataBlock(group *parityGroup, fn func(slot uint32, member *groupDataBlock)) {
	for i := group.first; i != 0; {
		member := p.dataBlocks.At(i)
		next := member.next
		fn(i, member)
		i = next
	}
}

// isInParityGroup reports whether a file's block is in a parity group.
func (p *parityGroups) isInParityGroup(b *inode.Block) bool { return p.byBlock.Get(b.ID()) != 0 }

// insertParityGroup adds a validated parity group; isDeleted reports which data blocks are deleted.
// The blocks are linked last to first, since each record needs its successor's slot.
func (p *parityGroups) insertParityGroup(
	parity *dfs.Block,
	crc uint32,
	digest protocol.BlockDigest,
	fullGroupSize uint8,
	dataBlocks []protocol.ParityMember,
	isDeleted func(k int) bool,
) uint32 {
	slot := p.groups.Alloc()
	group := p.groups.MutableAt(slot)
	group.Block = inode.NewBlock(*parity, protocol.BlockCompleted)
	group.crc = crc
	group.data = fullGroupSize
	group.members = uint8(len(dataBlocks))
	group.digest = digest

	for k := len(dataBlocks) - 1; k >= 0; k-- {
		from := &dataBlocks[k]
		memberSlot := p.dataBlocks.Alloc()
		member := p.dataBlocks.MutableAt(memberSlot)
		state := dataBlockState(from.Checksum)
		if isDeleted(k) {
			state |= dataBlockDeleted
			group.deleted++
			p.deletedBlocks++
		}

		member.Block = inode.NewBlock(from.Block, state)
		member.crc = from.CRC
		member.bytesPerChecksum = uint32(from.BytesPer)
		member.group = slot
		member.next = group.first
		member.digest = from.Digest

		p.byBlock.Set(member.ID(), memberSlot)
		group.first = memberSlot
		p.sum.Add(p.hashDataBlock(member))
	}

	p.byBlock.Set(group.ID(), slot|parityRefBit)
	p.parityBytes += parity.Length
	p.byLength[parityLengthClass(parity.Length)]++
	p.sum.Add(p.hashGroup(group))
	return slot
}

// removeGroup removes a parity group and its data block records from the table.
func (p *parityGroups) removeGroup(slot uint32) {
	group := p.groups.At(slot)

	// Subtract the hashes before freeing any record, because each hash reads other records.
	p.sum.Sub(p.hashGroup(group))
	for i := group.first; i != 0; i = p.dataBlocks.At(i).next {
		p.sum.Sub(p.hashDataBlock(p.dataBlocks.At(i)))
	}

	p.forEachDataBlock(group, func(i uint32, member *groupDataBlock) {
		p.byBlock.Set(member.ID(), 0)
		p.dataBlocks.FreeSlot(i)
	})
	p.byBlock.Set(group.ID(), 0)
	p.deletedBlocks -= int64(group.deleted)
	p.parityBytes -= group.Size()
	p.byLength[parityLengthClass(group.Size())]--
	p.groups.FreeSlot(slot)
}

// freeOrMarkBlockDeleted handles a block that was removed from its file. A block in no parity group
// is added to result, so that its replicas are invalidated. A block in a group is only marked as
// deleted, because reconstructing the group's other blocks still needs its data. Once all of a
// group's data blocks are deleted, the group is removed and its blocks are freed.
//
// result.Groups names the group, so that the block manager encodes a new parity without the
// deleted block, whose replica is then freed too.
func (p *parityGroups) freeOrMarkBlockDeleted(block *inode.Block, result *op.DeleteResult) {
	slot := p.byBlock.Get(block.ID())
	if slot == 0 {
		result.Blocks = append(result.Blocks, block.ToDFSBlock())
		return
	}

	member := p.dataBlocks.MutableAt(slot)
	p.sum.Sub(p.hashDataBlock(member))
	member.Block = inode.NewBlock(member.Block.ToDFSBlock(), member.State()|dataBlockDeleted)
	p.sum.Add(p.hashDataBlock(member))

	group := p.groups.MutableAt(member.group)
	group.deleted++
	p.deletedBlocks++
	result.Groups = append(result.Groups, dfs.BlockID(group.ID()))

	if group.deleted == group.members {
		p.forEachDataBlock(group, func(_ uint32, data *groupDataBlock) {
			result.Blocks = append(result.Blocks, data.Block.ToDFSBlock())
		})
		result.Blocks = append(result.Blocks, group.Block.ToDFSBlock())
		p.removeGroup(member.group)
	}
}

// validateParityGroupOp validates an op and returns the slot of the parity group that it replaces
// or dissolves, or 0.
func (p *parityGroups) validateParityGroupOp(o *op.ParityGroup) (slot uint32, err error) {
	switch o.Action {
	case op.GroupAllocate:
		if p.tree.Counters().NextBlock > inode.MaxBlockID || p.tree.Counters().NextGenStamp > inode.MaxGenStamp {
			return 0, dfs.Errorf(dfs.Other, "block ids or generation stamps are exhausted")
		}
		return 0, nil
	case op.GroupCommit:
		if err := validateParityGroupFields(o); err != nil {
			return 0, err
		}
		if o.Replaces != 0 {
			if slot, err = p.findSlotByParityBlock(o.Replaces); err != nil {
				return 0, err
			}
		}
		return slot, p.checkDataBlocksUnchanged(o, slot)
	case op.GroupDissolve:
		return p.findSlotByParityBlock(o.Parity.ID)
	}
	return 0, dfs.Errorf(dfs.IllegalArgument, "unknown parity group action %d", o.Action)
}

// findSlotByParityBlock looks up a parity group by its parity block. It returns dfs.Conflict if the
// group was replaced or dissolved meanwhile, so that the caller starts over.
func (p *parityGroups) findSlotByParityBlock(parity dfs.BlockID) (uint32, error) {
	i := p.byBlock.Get(uint64(parity))
	if i&parityRefBit == 0 {
		return 0, dfs.Errorf(dfs.Conflict, "no parity group has the parity block blk_%d", parity)
	}
	return i &^ parityRefBit, nil
}

// maxBytesPerChecksum bounds a data block's checksum chunk size, which cannot exceed a packet.
const maxBytesPerChecksum = dfs.MaxPacket

// validateParityGroupFields rejects a malformed parity group without consulting the namespace.
func validateParityGroupFields(o *op.ParityGroup) error {
	invalid := func(format string, args ...any) error {
		return dfs.Errorf(dfs.IllegalArgument, "parity group of "+o.Parity.String()+": "+format, args...)
	}

	if o.Data < dfs.MinParityData || o.Data > dfs.MaxParityData {
		return invalid("%d data blocks are not between %d and %d", o.Data, dfs.MinParityData, dfs.MaxParityData)
	}
	if len(o.Members) == 0 || len(o.Members) > int(o.Data) {
		return invalid("%d data blocks, want 1 to %d", len(o.Members), o.Data)
	}

	longest := int64(0)
	for i := range o.Members {
		member := &o.Members[i]
		block := &member.Block
		hasSameID := func(other protocol.ParityMember) bool { return other.Block.ID == block.ID }
		switch {
		case block.ID == 0 || block.ID > inode.MaxBlockID || block.GenStamp > inode.MaxGenStamp ||
			block.Length < 0 || block.Length > inode.MaxBlockLength:
			return invalid("data block %s has an invalid id, generation stamp or length %d", block, block.Length)
		case member.Checksum > dfs.ChecksumCRC32C ||
			member.BytesPer < 0 || member.BytesPer > maxBytesPerChecksum:
			return invalid("data block %s has invalid checksums: type %d over %d bytes",
				block, member.Checksum, member.BytesPer)
		case block.ID == o.Parity.ID || slices.ContainsFunc(o.Members[:i], hasSameID):
			return invalid("%s is listed twice", block)
		}
		longest = max(longest, block.Length)
	}

	if o.Parity.Length != longest {
		return invalid("%d bytes long, but its longest data block has %d", o.Parity.Length, longest)
	}
	return nil
}

// checkDataBlocksUnchanged fails if a data block of a new parity group was deleted, modified or put
// into another group since the parity was computed. It compares ID, generation stamp, length and
// checksum, because outdated parity would reconstruct wrong data. replacedSlot is the slot of the
// parity group being replaced, or 0.
func (p *parityGroups) checkDataBlocksUnchanged(o *op.ParityGroup, replacedSlot uint32) error {
	conflict := func(b dfs.Block, what string) error {
		return dfs.Errorf(dfs.Conflict, "parity group of %s: %s %s", o.Parity, b, what)
	}

	parityID := uint64(o.Parity.ID)
	counters := p.tree.Counters()
	wasAllocated := parityID != 0 && parityID < counters.NextBlock &&
		uint64(o.Parity.GenStamp) < counters.NextGenStamp
	if !wasAllocated || p.tree.BlockRefByInternalID(parityID) != 0 || p.byBlock.Get(parityID) != 0 {
		return conflict(o.Parity, "was not allocated for it, or is in use")
	}
	if max(p.groups.Len(), p.dataBlocks.Len()) >= parityRefBit-reservedGroupSlots {
		return dfs.Errorf(dfs.Other, "there are too many parity groups")
	}

	live := 0
	for i := range o.Members {
		member := &o.Members[i]
		if slot := p.byBlock.Get(uint64(member.Block.ID)); slot != 0 {
			if slot&parityRefBit != 0 || p.dataBlocks.At(slot).group != replacedSlot {
				return conflict(member.Block, "is in another parity group")
			}
			grouped := p.dataBlocks.At(slot)
			if grouped.Block.ToDFSBlock() != member.Block || grouped.crc != member.CRC ||
				grouped.digest.Contradicts(member.Digest) {
				return conflict(member.Block, "does not match the parity group's record")
			}
			if !grouped.isDeleted() {
				live++
			}
			continue
		}

		// A block that is in no group yet is compared with its file's record.
		ref := p.tree.BlockRefByInternalID(uint64(member.Block.ID))
		if ref == 0 {
			return conflict(member.Block, "belongs to no file")
		}
		if b := p.tree.BlockAt(ref); b.State() != protocol.BlockCompleted || b.ToDFSBlock() != member.Block {
			return conflict(member.Block, "is not complete, or does not match its file's record")
		}
		live++
	}

	if live == 0 {
		return conflict(o.Parity, "would protect no block of a file")
	}
	return nil
}

// applyParityGroupOp allocates a parity block ID, or commits or dissolves a parity group. The ID is
// allocated before a DataNode computes the parity, but the namespace stores nothing about the group
// until the commit.
func (p *parityGroups) applyParityGroupOp(o *op.ParityGroup) (any, error) {
	slot, err := p.validateParityGroupOp(o)
	if err != nil {
		return nil, err
	}

	change := &protocol.GroupChange{}
	switch o.Action {
	case op.GroupAllocate:
		change.Parity = dfs.Block{ID: p.tree.NewContiguousBlockID(), GenStamp: p.tree.NewGenStamp()}
	case op.GroupCommit:
		p.commitGroup(o, slot, change)
	case op.GroupDissolve:
		change.Parity = p.groups.At(slot).Block.ToDFSBlock()
		p.releaseBlocksOfRemovedGroup(slot, nil, change)
		p.removeGroup(slot)
	}
	return change, nil
}

// commitGroup adds a parity group, replacing the one in replacedSlot. It copies the data blocks'
// deleted flags from the old group, because a file may have been deleted after the op was built.
func (p *parityGroups) commitGroup(o *op.ParityGroup, replacedSlot uint32, change *protocol.GroupChange) {
	var wasDeleted [dfs.MaxParityData]bool
	if replacedSlot != 0 {
		for k := range o.Members {
			if i := p.byBlock.Get(uint64(o.Members[k].Block.ID)); i != 0 {
				wasDeleted[k] = p.dataBlocks.At(i).isDeleted()
			}
		}
		p.releaseBlocksOfRemovedGroup(replacedSlot, o.Members, change)
		p.removeGroup(replacedSlot)
	}

	isDeleted := func(k int) bool { return wasDeleted[k] }
	slot := p.insertParityGroup(&o.Parity, o.CRC, o.Digest, o.Data, o.Members, isDeleted)
	change.Parity = o.Parity
	p.copyParityGroupInto(&change.Group, slot)
}

// releaseBlocksOfRemovedGroup records in change what happens to the blocks of a removed parity
// group. The parity block and the blocks of deleted files are freed, and the other blocks become
// ungrouped. It skips the blocks in carriedOver, which join the replacement group.
func (p *parityGroups) releaseBlocksOfRemovedGroup(
	slot uint32,
	carriedOver []protocol.ParityMember,
	change *protocol.GroupChange,
) {
	group := p.groups.At(slot)
	p.forEachDataBlock(group, func(_ uint32, member *groupDataBlock) {
		block := member.Block.ToDFSBlock()
		hasSameID := func(other protocol.ParityMember) bool { return other.Block.ID == block.ID }
		switch {
		case slices.ContainsFunc(carriedOver, hasSameID):
		case member.isDeleted():
			change.Removed = append(change.Removed, block)
		default:
			change.Left = append(change.Left, block)
		}
	})
	change.Removed = append(change.Removed, group.Block.ToDFSBlock())
}

// copyParityGroupInto copies the parity group in the given slot into dst, reusing dst's slice of
// data blocks.
func (p *parityGroups) copyParityGroupInto(dst *protocol.ParityGroup, slot uint32) {
	group := p.groups.At(slot)
	members := dst.Members[:0]
	if cap(members) < int(group.members) {
		members = make([]protocol.ParityMember, 0, group.members)
	}
	p.forEachDataBlock(group, func(_ uint32, member *groupDataBlock) {
		members = append(members, member.toParityMember())
	})

	*dst = protocol.ParityGroup{
		Parity:  group.Block.ToDFSBlock(),
		CRC:     group.crc,
		Data:    int(group.data),
		Members: members,
		Digest:  group.digest,
	}
}

// LookupParityGroup returns a copy of the parity group that has the given parity block.
func (s *State) LookupParityGroup(parity dfs.BlockID) (g protocol.ParityGroup, ok bool) {
	i := s.groups.byBlock.Get(uint64(parity))
	if i&parityRefBit == 0 {
		return g, false
	}
	s.groups.copyParityGroupInto(&g, i&^parityRefBit)
	return g, true
}

// parityLengthClass returns the least n for which length is at most 1<<n.
func parityLengthClass(length int64) int { return bits.Len64(uint64(max(1, length) - 1)) }

// LongestParity returns the length of the longest parity block in bytes, rounded up to a power of
// two, or 0 if there are no parity groups.
func (s *State) LongestParity() int64 {
	for class, count := range slices.Backward(s.groups.byLength[:]) {
		if count > 0 {
			return 1 << class
		}
	}
	return 0
}

// ParityBlockID returns the ID of the parity block that protects the given block, or 0 if the block
// is in no parity group. Given a parity block, it returns the same ID.
func (s *State) ParityBlockID(block dfs.BlockID) dfs.BlockID {
	switch i := s.groups.byBlock.Get(uint64(block)); {
	case i == 0:
		return 0
	case i&parityRefBit != 0:
		return block
	default:
		return dfs.BlockID(s.groups.groups.At(s.groups.dataBlocks.At(i).group).ID())
	}
}

// parityOrDeletedBlockInfo describes a parity block or a deleted data block, which belong to no
// file.
func (p *parityGroups) parityOrDeletedBlockInfo(id dfs.BlockID) (info op.BlockInfo, ok bool) {
	slot := p.byBlock.Get(uint64(id))
	if slot == 0 {
		return info, false
	}

	info = op.BlockInfo{State: protocol.BlockCompleted, Replication: 1, Kind: protocol.BlockOfParity, Group: id}
	if slot&parityRefBit != 0 {
		info.Block = p.groups.At(slot &^ parityRefBit).Block.ToDFSBlock()
		return info, true
	}

	member := p.dataBlocks.At(slot)
	info.Block = member.Block.ToDFSBlock()
	info.Kind = protocol.BlockOfDeletedFile
	info.Group = dfs.BlockID(p.groups.At(member.group).ID())
	return info, true
}

// ForEachParityGroup calls fn for every group, in no particular order, until fn returns false. The
// group's Members are valid only during the call.
func (s *State) ForEachParityGroup(fn func(protocol.ParityGroup) bool) {
	var g protocol.ParityGroup
	for i := uint32(1); i < s.groups.groups.Next; i++ {
		if s.groups.groups.At(i).ID() == 0 {
			continue
		}
		s.groups.copyParityGroupInto(&g, i)
		if !fn(g) {
			return
		}
	}
}

// AppendParityGroupPage appends up to limit parity groups to dst, starting at cursor. A scan starts
// with cursor 0 and ends when next is 0. A group that exists throughout the scan is returned
// exactly once. Unused table entries count toward limit, so a page may be short or empty.
func (s *State) AppendParityGroupPage(
	dst []protocol.ParityGroup,
	cursor uint32,
	limit int,
) (page []protocol.ParityGroup, next uint32) {
	slot := cursor
	if slot == 0 {
		slot = 1
	}

	for ; limit > 0; limit-- {
		if slot >= s.groups.groups.Next {
			return dst, 0
		}
		if s.groups.groups.At(slot).ID() != 0 {
			dst = append(dst, protocol.ParityGroup{})
			s.groups.copyParityGroupInto(&dst[len(dst)-1], slot)
		}
		slot++
	}
	if slot >= s.groups.groups.Next {
		return dst, 0
	}
	return dst, slot
}

// writeImageSection writes the parity groups section of an fsimage.
func (p *parityGroups) writeImageSection(emit op.ChunkEmitter) error {
	writer := op.ChunkWriter{Emit: emit}
	var rec ParityGroupRecord
	for i := uint32(1); i < p.groups.Next; i++ {
		group := p.groups.At(i)
		if group.ID() == 0 {
			continue
		}

		rec = ParityGroupRecord{
			Parity:  group.Block.ToDFSBlock(),
			CRC:     group.crc,
			Data:    group.data,
			Members: rec.Members[:0],
			Digest:  group.digest,
		}
		for slot := group.first; slot != 0; slot = p.dataBlocks.At(slot).next {
			rec.Members = append(rec.Members, p.dataBlocks.At(slot).toParityMember())
		}
		rec.EncodeOrDecode(&writer.Coder)
		writer.EndRecord()
	}
	writer.Flush()
	return writer.Err
}

// loadParityGroup validates and adds a parity group from an fsimage. Files must be loaded first.
func (p *parityGroups) loadParityGroup(rec *ParityGroupRecord) error {
	if err := p.validateGroupFromImage(rec); err != nil {
		return err
	}
	isDeleted := func(k int) bool { return rec.Members[k].Departed }
	p.insertParityGroup(&rec.Parity, rec.CRC, rec.Digest, rec.Data, rec.Members, isDeleted)
	return nil
}

func (p *parityGroups) validateGroupFromImage(rec *ParityGroupRecord) error {
	o := op.ParityGroup{Parity: rec.Parity, CRC: rec.CRC, Data: rec.Data, Members: rec.Members}
	if err := validateParityGroupFields(&o); err != nil {
		return inode.CorruptImageError("%v", err)
	}

	// Deleted data blocks belong to no file, so only the live ones are checked against their files.
	o.Members = slices.DeleteFunc(slices.Clone(rec.Members), func(member protocol.ParityMember) bool {
		return member.Departed
	})
	if err := p.checkDataBlocksUnchanged(&o, 0); err != nil {
		return inode.CorruptImageError("%v", err)
	}

	for i := range rec.Members {
		member := &rec.Members[i]
		if !member.Departed {
			continue
		}
		id := uint64(member.Block.ID)
		if id >= p.tree.Counters().NextBlock || p.tree.BlockRefByInternalID(id) != 0 || p.byBlock.Get(id) != 0 {
			return inode.CorruptImageError(
				"deleted block %d belongs to a file or another parity group, or was never allocated", id)
		}
	}
	return nil
}

// checkInvariants verifies the parity groups against the files' blocks and hashes them into sum.
func (p *parityGroups) checkInvariants(sum *inode.SetHash) error {
	var members, totalDeleted, bytes int64
	groups := 0
	for i := uint32(1); i < p.groups.Next; i++ {
		group := p.groups.At(i)
		if group.ID() == 0 {
			continue
		}
		groups++
		bytes += group.Size()
		sum.Add(p.hashGroup(group))

		count := 0
		deleted := 0
		longest := int64(0)
		consistent := p.byBlock.Get(group.ID()) == i|parityRefBit && p.tree.BlockRefByInternalID(group.ID()) == 0
		p.forEachDataBlock(group, func(slot uint32, member *groupDataBlock) {
			count++
			longest = max(longest, member.Size())
			sum.Add(p.hashDataBlock(member))

			ref := p.tree.BlockRefByInternalID(member.ID())
			consistent = consistent && p.byBlock.Get(member.ID()) == slot && member.group == i &&
				member.isDeleted() == (ref == 0)
			if member.isDeleted() {
				deleted++
			} else if consistent {
				block := p.tree.BlockAt(ref)
				consistent = block.ToDFSBlock() == member.Block.ToDFSBlock() &&
					block.State() == protocol.BlockCompleted
			}
		})

		countsMatch := count == int(group.members) && deleted == int(group.deleted)
		if !consistent || !countsMatch || deleted == count ||
			longest != group.Size() || count > int(group.data) {
			return fmt.Errorf("parity group %d does not match its index or its files", group.ID())
		}
		members += int64(count)
		totalDeleted += int64(deleted)
	}

	if groups != p.groups.Len() || members != int64(p.dataBlocks.Len()) ||
		totalDeleted != p.deletedBlocks || bytes != p.parityBytes ||
		p.byBlock.Len() != groups+int(members) {
		return errors.New("the numbers of parity groups and data blocks do not match their counters")
	}
	return nil
}

// ParityGroupRecord is a parity group in an image, with its data blocks in order.
type ParityGroupRecord struct {
	Parity  dfs.Block
	CRC     uint32 // CRC32C of the parity block
	Data    uint8  // number of data blocks in a full parity group
	Members []protocol.ParityMember
	Digest  protocol.BlockDigest `json:",omitzero"` // digest of the parity block
}

// EncodeOrDecode encodes or decodes the parity group's parity block and data blocks.
func (r *ParityGroupRecord) EncodeOrDecode(c *op.Coder) {
	hasDigest := c.EncodeOrDecodeLenWithOptional(4, !r.Digest.IsZero())
	c.EncodeOrDecodeBlock(&r.Parity)
	op.EncodeOrDecodeUint(c, &r.CRC)
	op.EncodeOrDecodeUint(c, &r.Data)
	op.EncodeOrDecodeDataBlocks(c, &r.Members)
	if hasDigest {
		c.EncodeOrDecodeBlockDigest(&r.Digest)
	}
}
