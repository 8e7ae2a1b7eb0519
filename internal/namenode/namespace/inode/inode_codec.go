package inode

import (
	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
)

// inodeDeltaCodec encodes or decodes the inodes in a chunk of SectionTree, each as a delta from the
// previous one. Most inodes resemble their neighbors, so one takes about 10 bytes plus its name
// instead of 70. The first inode is compared with zero values.
type inodeDeltaCodec struct {
	c         op.Coder
	id        uint64
	parent    uint64
	modTime   int64
	name      []byte
	block     BlockRecord    // the previous block, against which the next is delta-encoded
	lastAttrs [2]commonAttrs // attributes of the previous file and the previous directory
}

// commonAttrs holds the attributes that usually repeat from one inode to the next.
type commonAttrs struct {
	mode        uint16
	owner       uint32
	group       uint32
	policy      uint8
	detached    bool
	replication uint16 // replication and blockSize apply only to files
	blockSize   int64
}

// An encoded inode starts with these flags, which say which fields follow.
const (
	encodedInodeIsDir     = 1 << iota
	hasExplicitID         // the inode ID is not the previous ID + 1
	hasExplicitParent     // the inode's parent differs from the previous inode's
	hasExplicitAttrs      // the attributes differ from those of the previous inode of this type
	hasExplicitAccessTime // the access time differs from the modification time
	hasExplicitBlockCount // the file's block count is not 1, so the count is encoded
	encodedInodeFlagsEnd
)

func flagOrZero(set bool, flag uint8) uint8 {
	if set {
		return flag
	}
	return 0
}

// NewInodeRecordReader returns a decoder for one chunk of an fsimage's inode section, and a
// function that reads the next *InodeRecord from it.
func NewInodeRecordReader(chunk []byte) (*op.Coder, func() any) {
	codec := &inodeDeltaCodec{c: op.Coder{Data: chunk, Decoding: true}}
	var count uint64
	op.EncodeOrDecodeUint(&codec.c, &count)
	return &codec.c, func() any {
		r := new(InodeRecord)
		codec.encodeOrDecodeInode(r)
		return r
	}
}

// encodeOrDecodeInode encodes or decodes one inode. A decoded record is valid until the next call.
func (dc *inodeDeltaCodec) encodeOrDecodeInode(r *InodeRecord) {
	c := &dc.c
	var attrs commonAttrs
	var fields uint8
	if !c.Decoding {
		attrs = commonAttrs{
			mode:        r.Mode,
			owner:       r.Owner,
			group:       r.Group,
			policy:      r.Policy,
			detached:    r.Detached,
			replication: r.Replication,
			blockSize:   r.BlockSize,
		}
		fields = flagOrZero(r.Type == uint8(dfs.TypeDirectory), encodedInodeIsDir)
		// So far, fields is 0 for a file and 1 for a directory, which is the index into lastAttrs.
		fields |= flagOrZero(r.ID != dc.id+1, hasExplicitID) |
			flagOrZero(r.Parent != dc.parent, hasExplicitParent) |
			flagOrZero(attrs != dc.lastAttrs[fields], hasExplicitAttrs) |
			flagOrZero(r.AccessTime != r.ModTime, hasExplicitAccessTime) |
			flagOrZero(fields == 0 && len(r.Blocks) != 1, hasExplicitBlockCount)
	}

	op.EncodeOrDecodeUint(c, &fields)
	if fields >= encodedInodeFlagsEnd || fields&encodedInodeIsDir != 0 && fields&hasExplicitBlockCount != 0 {
		c.MarkInputInvalid()
		return
	}

	dc.id++
	if fields&hasExplicitID != 0 {
		encodeOrDecodeDelta(c, &dc.id, r.ID)
	}
	if fields&hasExplicitParent != 0 {
		encodeOrDecodeDelta(c, &dc.parent, r.Parent)
	}

	lastAttrs := &dc.lastAttrs[fields&encodedInodeIsDir]
	if fields&hasExplicitAttrs != 0 {
		attrs.encodeOrDecode(c, fields&encodedInodeIsDir == 0)
		*lastAttrs = attrs
	}

	encodeOrDecodeDelta(c, &dc.modTime, r.ModTime)
	accessTime := dc.modTime
	if fields&hasExplicitAccessTime != 0 {
		encodeOrDecodeDelta(c, &accessTime, r.AccessTime)
	}

	dc.encodeOrDecodeName(r.Name)
	if c.Decoding {
		*r = InodeRecord{
			ID:          dc.id,
			Parent:      dc.parent,
			Type:        uint8(dfs.TypeFile),
			Name:        UnsafeString(dc.name),
			Mode:        lastAttrs.mode,
			Owner:       lastAttrs.owner,
			Group:       lastAttrs.group,
			ModTime:     dc.modTime,
			AccessTime:  accessTime,
			Policy:      lastAttrs.policy,
			Detached:    lastAttrs.detached,
			Replication: lastAttrs.replication,
			BlockSize:   lastAttrs.blockSize,
			Blocks:      r.Blocks[:0],
		}
	}

	if fields&encodedInodeIsDir != 0 {
		r.Type = uint8(dfs.TypeDirectory)
		return
	}
	dc.encodeOrDecodeBlocks(r, fields&hasExplicitBlockCount != 0)
}

func (a *commonAttrs) encodeOrDecode(c *op.Coder, isFile bool) {
	op.EncodeOrDecodeUint(c, &a.mode)
	op.EncodeOrDecodeUint(c, &a.owner)
	op.EncodeOrDecodeUint(c, &a.group)
	op.EncodeOrDecodeUint(c, &a.policy)
	c.EncodeOrDecodeBool(&a.detached)
	if isFile {
		op.EncodeOrDecodeUint(c, &a.replication)
		op.EncodeOrDecodeInt(c, &a.blockSize)
	}
}

// encodeOrDecodeDelta encodes or decodes a value as its difference from *last, and updates *last.
func encodeOrDecodeDelta[T int64 | uint64](c *op.Coder, last *T, value T) {
	d := int64(value - *last)
	op.EncodeOrDecodeInt(c, &d)
	*last += T(d)
}

// encodeOrDecodeName represents a name as the length of the prefix shared with the previous name,
// followed by the remaining bytes.
func (dc *inodeDeltaCodec) encodeOrDecodeName(name string) {
	c := &dc.c
	prefixLen := uint64(0)
	if !c.Decoding {
		for int(prefixLen) < min(len(name), len(dc.name)) && name[prefixLen] == dc.name[prefixLen] {
			prefixLen++
		}
		name = name[prefixLen:]
	}

	op.EncodeOrDecodeUint(c, &prefixLen)
	c.String(&name)
	if prefixLen > uint64(len(dc.name)) {
		c.MarkInputInvalid()
		return
	}

	dc.name = append(dc.name[:prefixLen], name...)
}

// encodeOrDecodeBlocks handles a file's blocks, preceded by their count if withCount is set. Each
// block starts with its length times four, plus two flags. Flag 1 means that the ID is not the
// previous ID + 1; the delta follows. Flag 2 means that the block is incomplete or its generation
// stamp did not advance like its ID; the stamp's delta and the state follow.
func (dc *inodeDeltaCodec) encodeOrDecodeBlocks(r *InodeRecord, withCount bool) {
	c := &dc.c
	n := uint64(1)
	if withCount {
		n = uint64(len(r.Blocks))
		op.EncodeOrDecodeUint(c, &n)
	}

	for i := uint64(0); i < n && !c.Failed; i++ {
		if c.Decoding {
			r.Blocks = append(r.Blocks, BlockRecord{})
		}
		block := &r.Blocks[i]

		// Predict the block from the previous one, and correct the prediction where a flag says so.
		predicted := dc.block
		predicted.ID++
		predicted.Stamp++
		var head uint64
		if !c.Decoding {
			isUnusual := block.Stamp-block.ID != predicted.Stamp-predicted.ID ||
				block.State != uint8(protocol.BlockCompleted)
			flags := flagOrZero(block.ID != predicted.ID, 1) | flagOrZero(isUnusual, 2)
			head = uint64(block.Size)<<2 | uint64(flags)
		}
		op.EncodeOrDecodeUint(c, &head)

		if head&1 != 0 {
			id := predicted.ID
			encodeOrDecodeDelta(c, &id, block.ID)
			predicted.Stamp += id - predicted.ID
			predicted.ID = id
		}
		predicted.State = uint8(protocol.BlockCompleted)
		if head&2 != 0 {
			encodeOrDecodeDelta(c, &predicted.Stamp, block.Stamp)
			predicted.State = block.State
			op.EncodeOrDecodeUint(c, &predicted.State)
		}

		predicted.Size = int64(head >> 2)
		*block, dc.block = predicted, predicted
	}
}
