package client

import (
	"sync"

	"redoubt/dfs"
	"redoubt/raid"
)

// A striped file's data is distributed round-robin over the k data blocks of a block group, one
// cell at a time. The client transfers it in batches of several stripes. A batch has one buffer per
// internal block, which is both a contiguous range on that DataNode and one input of the codec.
//
//	index     0     1     2   |  parity 3     4
//	         [0]   [1]   [2]  |        [p]   [q]     a stripe
//	         [3]   [4]   [5]  |        [p]   [q]     a column's cells are adjacent in its buffer

// maxCellSize is the largest erasure coding cell, in bytes, that the client accepts from a
// NameNode. It bounds the client's buffers. HDFS's default limit is 4 MiB.
const maxCellSize = 64 << 20

// stripeBufferPool recycles the buffers of stripe batches.
var stripeBufferPool sync.Pool

// stripeLayout holds what the client needs to read or write a striped file: the erasure coding
// policy, its codec, and how many bytes to transfer at a time.
type stripeLayout struct {
	*dfs.ECPolicy
	code       *raid.Code
	bufferSize int64 // buffer size per internal block; a multiple of the cell size
}

// newStripeLayout returns the codec and buffer size for an erasure coding policy. It returns nil
// for a replicated file, and an error if the client does not support the policy.
func (c *Client) newStripeLayout(op, path string, policy *dfs.ECPolicy) (*stripeLayout, error) {
	if policy == nil {
		return nil, nil
	}

	code, err := raid.NewCode(policy.Codec, policy.Data, policy.Parity)
	if err != nil || !policy.Valid() || policy.CellSize > maxCellSize {
		return nil, unsupportedFileError(op, path,
			"it is erasure-coded with policy "+policy.Name+", which this client does not know")
	}

	cells := max(1, c.cfg.StripeBufferSize/policy.CellSize)
	return &stripeLayout{ECPolicy: policy, code: code, bufferSize: int64(cells * policy.CellSize)}, nil
}

// matchesECPolicy reports whether s describes the erasure coding policy p. Both are nil for a
// replicated file.
func (s *stripeLayout) matchesECPolicy(p *dfs.ECPolicy) bool {
	return s == nil && p == nil || s != nil && s.Name == p.String()
}

// maxBytesPerStripeBatch returns the most file data that a striped read or write transfers at a
// time.
func (s *stripeLayout) maxBytesPerStripeBatch() int64 { return int64(s.Data) * s.bufferSize }

// byteRange is the half-open range [from, to).
type byteRange struct{ from, to int64 }

func (r byteRange) isEmpty() bool              { return r.from >= r.to }
func (r byteRange) contains(offset int64) bool { return r.from <= offset && offset < r.to }
func (r byteRange) isWithin(o byteRange) bool  { return r.isEmpty() || o.from <= r.from && r.to <= o.to }

// union returns the smallest range that covers both r and o.
func (r byteRange) union(o byteRange) byteRange {
	switch {
	case r.isEmpty():
		return o
	case o.isEmpty():
		return r
	}
	return byteRange{min(r.from, o.from), max(r.to, o.to)}
}

// stripeBatch buffers consecutive stripes of one block group, which are read or written together.
type stripeBatch struct {
	byteRange   // the batch's byte range in the file
	ec          *stripeLayout
	groupOffset int64                         // file offset at which the block group starts
	base        int64                         // offset within each internal block at which its buffer starts
	buffers     [dfs.MaxBlocksInGroup]*[]byte // buffers by block index; allocated lazily
}

// newStripeBatch returns an empty buffer for the stripes that cover the given file range, or as
// much of it as fits. Their block group starts at file offset groupOffset.
func (s *stripeLayout) newStripeBatch(groupOffset int64, want byteRange) *stripeBatch {
	stripes := (want.from - groupOffset) / s.StripeSize()
	want.to = min(want.to, groupOffset+stripes*s.StripeSize()+s.maxBytesPerStripeBatch())
	return &stripeBatch{byteRange: want, ec: s, groupOffset: groupOffset, base: stripes * int64(s.CellSize)}
}

// internalBlockRange returns the byte range of an internal block that the buffered stripes cover.
func (b *stripeBatch) internalBlockRange(index int) byteRange {
	return byteRange{
		from: b.ec.InternalBlockLength(b.from-b.groupOffset, index),
		to:   b.ec.InternalBlockLength(b.to-b.groupOffset, index),
	}
}

// internalBlockBuffer returns the buffer for a byte range of one internal block. Calls for
// different internal blocks may run concurrently.
func (b *stripeBatch) internalBlockBuffer(index int, part byteRange) []byte {
	if part.isEmpty() {
		return nil
	}

	if b.buffers[index] == nil {
		buf, _ := stripeBufferPool.Get().(*[]byte)
		if buf == nil || int64(len(*buf)) < b.ec.bufferSize {
			buf = new(make([]byte, b.ec.bufferSize))
		}
		b.buffers[index] = buf
	}
	return (*b.buffers[index])[part.from-b.base : part.to-b.base]
}

// cellEndOffset returns the end of the cell that contains fileOffset, or the end of the buffered
// range if that comes first.
func (b *stripeBatch) cellEndOffset(fileOffset int64) int64 {
	size := int64(b.ec.CellSize)
	return min(fileOffset+size-(fileOffset-b.groupOffset)%size, b.to)
}

// cellBuffer returns the buffered bytes from the given file offset to the end of that offset's
// cell.
func (b *stripeBatch) cellBuffer(fileOffset int64) []byte {
	index := int((fileOffset - b.groupOffset) / int64(b.ec.CellSize) % int64(b.ec.Data))
	from := b.ec.InternalBlockLength(fileOffset-b.groupOffset, index)
	return b.internalBlockBuffer(index, byteRange{from, from + b.cellEndOffset(fileOffset) - fileOffset})
}

// recycleBuffers returns the stripe buffers to the pool. The receiver may be nil.
func (b *stripeBatch) recycleBuffers() {
	if b == nil {
		return
	}
	for i, buf := range b.buffers {
		if buf != nil {
			stripeBufferPool.Put(buf)
			b.buffers[i] = nil
		}
	}
}

// internalBlockAtLocation returns the internal block that a block group's i'th DataNode stores.
func internalBlockAtLocation(policy *dfs.ECPolicy, group *dfs.LocatedBlock, i int) *dfs.LocatedBlock {
	block := &dfs.LocatedBlock{
		Block:  policy.InternalBlock(group.Block, int(group.Indices[i])),
		PoolID: group.PoolID,
		Locs:   group.Locs[i : i+1],
	}
	if i < len(group.Tokens) {
		block.Token = group.Tokens[i]
	}
	return block
}
