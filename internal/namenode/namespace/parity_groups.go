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
func (p *parityGroups) hashDataBlock(m *groupDataBlock) inode.SetHash {
	var next uint64
	if m.next != 0 {
		next = p.dataBlocks.At(m.next).ID()
	}
	return inode.HashRecordForDigest(
		mixBlockDigestIntoTag(inode.TagGroupDataBlock, &m.digest),
		m.ID(),
		p.groups.At(m.group).ID(),
		m.GenStamp(),
		m.PackedStateAndLength(),
		uint64(m.crc)|uint64(m.bytesPerChecksum)<<32,
		next,
	)
}

// forEachDataBlock calls fn for each data block of a parity group, in order. fn may free the
// block's record.
func (p *parityGroups) forEachDataBlock(g *parityGroup, fn func(slot uint32, m *groupDataBlock)) {
	for i := g.first; i != 0; {
		m := p.dataBlocks.At(i)
		next := m.next
		fn(i, m)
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
	g := p.groups.MutableAt(slot)
	g.Block = inode.NewBlock(*parity, protocol.BlockCompleted)
	g.crc = crc
	g.data = fullGroupSize
	g.members = uint8(len(dataBlocks))
	g.digest = digest
	for k := len(dataBlocks) - 1; k >= 0; k-- {
		from := &dataBlocks[k]
		i := p.dataBlocks.Alloc()
		m := p.dataBlocks.MutableAt(i)
		state := dataBlockState(from.Checksum)
		if isDeleted(k) {
			state |= dataBlockDeleted
			g.deleted++
			p.deletedBlocks++
		}
		m.Block = inode.NewBlock(from.Block, state)
		m.crc = from.CRC
		m.bytesPerChecksum = uint32(from.BytesPer)
		m.group = slot
		m.next = g.first
		m.digest = from.Digest
		p.byBlock.Set(m.ID(), i)
		g.first = i
		p.sum.Add(p.hashDataBlock(m))
	}
	p.byBlock.Set(g.ID(), slot|parityRefBit)
	p.parityBytes += parity.Length
	p.byLength[parityLengthClass(parity.Length)]++
	p.sum.Add(p.hashGroup(g))
	return slot
}

// removeGroup removes a parity group and its data block records from the table.
func (p *parityGroups) removeGroup(slot uint32) {
	g := p.groups.At(slot)
	p.sum.Sub(p.hashGroup(g))
	for i := g.first; i != 0; i = p.dataBlocks.At(i).next {
		p.sum.Sub(p.hashDataBlock(p.dataBlocks.At(i)))
	}
	p.forEachDataBlock(g, func(i uint32, m *groupDataBlock) {
		p.byBlock.Set(m.ID(), 0)
		p.dataBlocks.FreeSlot(i)
	})
	p.byBlock.Set(g.ID(), 0)
	p.deletedBlocks -= int64(g.deleted)
	p.parityBytes -= g.Size()
	p.byLength[parityLengthClass(g.Size())]--
	p.groups.FreeSlot(slot)
}

// freeOrMarkBlockDeleted handles a block that was removed from its file. A block in no parity group
// is added to r, so that its replicas are invalidated. A block in a group is only marked as
// deleted, because reconstructing the group's other blocks still needs its data. Once all of a
// group's data blocks are deleted, the group is removed and its blocks are freed.
//
// r.Groups names the group, so that the block manager encodes a new parity without the deleted
// block, whose replica is then freed too.
func (p *parityGroups) freeOrMarkBlockDeleted(b *inode.Block, r *op.DeleteResult) {
	i := p.byBlock.Get(b.ID())
	if i == 0 {
		r.Blocks = append(r.Blocks, b.ToDFSBlock())
		return
	}
	m := p.dataBlocks.MutableAt(i)
	p.sum.Sub(p.hashDataBlock(m))
	m.Block = inode.NewBlock(m.Block.ToDFSBlock(), m.State()|dataBlockDeleted)
	p.sum.Add(p.hashDataBlock(m))
	g := p.groups.MutableAt(m.group)
	g.deleted++
	p.deletedBlocks++
	r.Groups = append(r.Groups, dfs.BlockID(g.ID()))
	if g.deleted == g.members {
		p.forEachDataBlock(g, func(_ uint32, m *groupDataBlock) { r.Blocks = append(r.Blocks, m.Block.ToDFSBlock()) })
		r.Blocks = append(r.Blocks, g.Block.ToDFSBlock())
		p.removeGroup(m.group)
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
	for k := range o.Members {
		m := &o.Members[k]
		b := &m.Block
		switch {
		case b.ID == 0 || b.ID > inode.MaxBlockID || b.GenStamp > inode.MaxGenStamp || b.Length < 0 || b.Length > inode.MaxBlockLength:
			return invalid("data block %s has an invalid id, generation stamp or length %d", b, b.Length)
		case m.Checksum > dfs.ChecksumCRC32C || m.BytesPer < 0 || m.BytesPer > maxBytesPerChecksum:
			return invalid("data block %s has invalid checksums: type %d over %d bytes", b, m.Checksum, m.BytesPer)
		case b.ID == o.Parity.ID || slices.ContainsFunc(o.Members[:k], func(e protocol.ParityMember) bool { return e.Block.ID == b.ID }):
			return invalid("%s is listed twice", b)
		}
		longest = max(longest, b.Length)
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
	id := uint64(o.Parity.ID)
	if id == 0 || id >= p.tree.Counters().NextBlock || uint64(o.Parity.GenStamp) >= p.tree.Counters().NextGenStamp || p.tree.BlockRefByInternalID(id) != 0 ||
		p.byBlock.Get(id) != 0 {
		return conflict(o.Parity, "was not allocated for it, or is in use")
	}
	if max(p.groups.Len(), p.dataBlocks.Len()) >= parityRefBit-reservedGroupSlots {
		return dfs.Errorf(dfs.Other, "there are too many parity groups")
	}
	live := 0
	for k := range o.Members {
		m := &o.Members[k]
		if i := p.byBlock.Get(uint64(m.Block.ID)); i != 0 {
			if i&parityRefBit != 0 || p.dataBlocks.At(i).group != replacedSlot {
				return conflict(m.Block, "is in another parity group")
			}
			have := p.dataBlocks.At(i)
			if have.Block.ToDFSBlock() != m.Block || have.crc != m.CRC || have.digest.Contradicts(m.Digest) {
				return conflict(m.Block, "does not match the parity group's record")
			}
			if !have.isDeleted() {
				live++
			}
			continue
		}
		ref := p.tree.BlockRefByInternalID(uint64(m.Block.ID))
		if ref == 0 {
			return conflict(m.Block, "belongs to no file")
		}
		if b := p.tree.BlockAt(ref); b.State() != protocol.BlockCompleted || b.ToDFSBlock() != m.Block {
			return conflict(m.Block, "is not complete, or does not match its file's record")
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
	r := &protocol.GroupChange{}
	switch o.Action {
	case op.GroupAllocate:
		r.Parity = dfs.Block{ID: p.tree.NewContiguousBlockID(), GenStamp: p.tree.NewGenStamp()}
	case op.GroupCommit:
		p.commitGroup(o, slot, r)
	case op.GroupDissolve:
		r.Parity = p.groups.At(slot).Block.ToDFSBlock()
		p.releaseBlocksOfRemovedGroup(slot, nil, r)
		p.removeGroup(slot)
	}
	return r, nil
}

// commitGroup adds a parity group, replacing the one in replacedSlot. It copies the data blocks'
// deleted flags from the old group, because a file may have been deleted after the op was built.
func (p *parityGroups) commitGroup(o *op.ParityGroup, replacedSlot uint32, r *protocol.GroupChange) {
	var wasDeleted [dfs.MaxParityData]bool
	if replacedSlot != 0 {
		for k := range o.Members {
			if i := p.byBlock.Get(uint64(o.Members[k].Block.ID)); i != 0 {
				wasDeleted[k] = p.dataBlocks.At(i).isDeleted()
			}
		}
		p.releaseBlocksOfRemovedGroup(replacedSlot, o.Members, r)
		p.removeGroup(replacedSlot)
	}
	slot := p.insertParityGroup(&o.Parity, o.CRC, o.Digest, o.Data, o.Members, func(k int) bool { return wasDeleted[k] })
	r.Parity = o.Parity
	p.copyParityGroupInto(&r.Group, slot)
}

// releaseBlocksOfRemovedGroup records in r what happens to the blocks of a removed parity group.
// The parity block and the blocks of deleted files are freed, and the other blocks become
// ungrouped. It skips the blocks in carriedOver, which join the replacement group.
func (p *parityGroups) releaseBlocksOfRemovedGroup(slot uint32, carriedOver []protocol.ParityMember, r *protocol.GroupChange) {
	g := p.groups.At(slot)
	p.forEachDataBlock(g, func(_ uint32, m *groupDataBlock) {
		b := m.Block.ToDFSBlock()
		switch {
		case slices.ContainsFunc(carriedOver, func(e protocol.ParityMember) bool { return e.Block.ID == b.ID }):
		case m.isDeleted():
			r.Removed = append(r.Removed, b)
		default:
			r.Left = append(r.Left, b)
		}
	})
	r.Removed = append(r.Removed, g.Block.ToDFSBlock())
}

// copyParityGroupInto copies the parity group in the given slot into g, reusing g's slice of data
// blocks.
func (p *parityGroups) copyParityGroupInto(g *protocol.ParityGroup, slot uint32) {
	have := p.groups.At(slot)
	members := g.Members[:0]
	if cap(members) < int(have.members) {
		members = make([]protocol.ParityMember, 0, have.members)
	}
	p.forEachDataBlock(have, func(_ uint32, m *groupDataBlock) { members = append(members, m.toParityMember()) })
	*g = protocol.ParityGroup{Parity: have.Block.ToDFSBlock(), CRC: have.crc, Data: int(have.data), Members: members, Digest: have.digest}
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
func (p *parityGroups) parityOrDeletedBlockInfo(id dfs.BlockID) (b op.BlockInfo, ok bool) {
	i := p.byBlock.Get(uint64(id))
	if i == 0 {
		return b, false
	}
	b = op.BlockInfo{State: protocol.BlockCompleted, Replication: 1, Kind: protocol.BlockOfParity, Group: id}
	if i&parityRefBit != 0 {
		b.Block = p.groups.At(i &^ parityRefBit).Block.ToDFSBlock()
		return b, true
	}
	m := p.dataBlocks.At(i)
	b.Block = m.Block.ToDFSBlock()
	b.Kind = protocol.BlockOfDeletedFile
	b.Group = dfs.BlockID(p.groups.At(m.group).ID())
	return b, true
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
func (s *State) AppendParityGroupPage(dst []protocol.ParityGroup, cursor uint32, limit int) (page []protocol.ParityGroup, next uint32) {
	i := cursor
	if i == 0 {
		i = 1
	}
	for ; limit > 0; limit-- {
		if i >= s.groups.groups.Next {
			return dst, 0
		}
		if s.groups.groups.At(i).ID() != 0 {
			dst = append(dst, protocol.ParityGroup{})
			s.groups.copyParityGroupInto(&dst[len(dst)-1], i)
		}
		i++
	}
	if i >= s.groups.groups.Next {
		return dst, 0
	}
	return dst, i
}

// writeImageSection writes the parity groups section of an fsimage.
func (p *parityGroups) writeImageSection(emit op.ChunkEmitter) error {
	k := op.ChunkWriter{Emit: emit}
	var rec ParityGroupRecord
	for i := uint32(1); i < p.groups.Next; i++ {
		g := p.groups.At(i)
		if g.ID() == 0 {
			continue
		}
		rec = ParityGroupRecord{Parity: g.Block.ToDFSBlock(), CRC: g.crc, Data: g.data, Members: rec.Members[:0], Digest: g.digest}
		for m := g.first; m != 0; m = p.dataBlocks.At(m).next {
			rec.Members = append(rec.Members, p.dataBlocks.At(m).toParityMember())
		}
		rec.EncodeOrDecode(&k.Coder)
		k.EndRecord()
	}
	k.Flush()
	return k.Err
}

// loadParityGroup validates and adds a parity group from an fsimage. Files must be loaded first.
func (p *parityGroups) loadParityGroup(rec *ParityGroupRecord) error {
	if err := p.validateGroupFromImage(rec); err != nil {
		return err
	}
	p.insertParityGroup(&rec.Parity, rec.CRC, rec.Digest, rec.Data, rec.Members, func(k int) bool { return rec.Members[k].Departed })
	return nil
}

func (p *parityGroups) validateGroupFromImage(rec *ParityGroupRecord) error {
	o := op.ParityGroup{Parity: rec.Parity, CRC: rec.CRC, Data: rec.Data, Members: rec.Members}
	if err := validateParityGroupFields(&o); err != nil {
		return inode.CorruptImageError("%v", err)
	}
	// Deleted data blocks belong to no file, so only the live ones are checked against their files.
	o.Members = slices.DeleteFunc(slices.Clone(rec.Members), func(m protocol.ParityMember) bool { return m.Departed })
	if err := p.checkDataBlocksUnchanged(&o, 0); err != nil {
		return inode.CorruptImageError("%v", err)
	}
	for k := range rec.Members {
		m := &rec.Members[k]
		id := uint64(m.Block.ID)
		if m.Departed && (id >= p.tree.Counters().NextBlock || p.tree.BlockRefByInternalID(id) != 0 || p.byBlock.Get(id) != 0) {
			return inode.CorruptImageError("deleted block %d belongs to a file or another parity group, or was never allocated", id)
		}
	}
	return nil
}

// checkInvariants verifies the parity groups against the files' blocks and hashes them into sum.
func (p *parityGroups) checkInvariants(sum *inode.SetHash) error {
	var members, totalDeleted, bytes int64
	groups := 0
	for i := uint32(1); i < p.groups.Next; i++ {
		g := p.groups.At(i)
		if g.ID() == 0 {
			continue
		}
		groups++
		bytes += g.Size()
		sum.Add(p.hashGroup(g))
		n := 0
		deleted := 0
		longest := int64(0)
		consistent := p.byBlock.Get(g.ID()) == i|parityRefBit && p.tree.BlockRefByInternalID(g.ID()) == 0
		p.forEachDataBlock(g, func(slot uint32, m *groupDataBlock) {
			n++
			longest = max(longest, m.Size())
			sum.Add(p.hashDataBlock(m))
			ref := p.tree.BlockRefByInternalID(m.ID())
			consistent = consistent && p.byBlock.Get(m.ID()) == slot && m.group == i && m.isDeleted() == (ref == 0)
			if m.isDeleted() {
				deleted++
			} else if consistent {
				b := p.tree.BlockAt(ref)
				consistent = b.ToDFSBlock() == m.Block.ToDFSBlock() && b.State() == protocol.BlockCompleted
			}
		})
		if !consistent || n != int(g.members) || deleted != int(g.deleted) || deleted == n || longest != g.Size() || n > int(g.data) {
			return fmt.Errorf("parity group %d does not match its index or its files", g.ID())
		}
		members, totalDeleted = members+int64(n), totalDeleted+int64(deleted)
	}
	if groups != p.groups.Len() || members != int64(p.dataBlocks.Len()) || totalDeleted != p.deletedBlocks || bytes != p.parityBytes ||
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
