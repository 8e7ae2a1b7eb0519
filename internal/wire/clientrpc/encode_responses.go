package clientrpc

import (
	"encoding/binary"
	"math/bits"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfsrpc"
)

// encoder writes protobuf back to front, so the length of a nested message is known when its header
// is written and no sizing pass is needed:
//
//	buf  |  free                i| tag len | field 1 | field 2 |
//	                             <- grows this way
//
// Each method writes one field, so callers write a message's fields last to first. A test checks
// that the output equals that of the generated code.
type encoder struct {
	buf []byte
	i   int
	// nodeCache remembers where each DataNode was last encoded. It is nil if DataNodes are unlikely
	// to repeat. See writeReplicaLocation.
	nodeCache *[64]encodedNode
}

// encodedNode locates a DataNode's encoded field in the buffer.
type encodedNode struct {
	node          *dfs.DataNodeInfo
	offsetFromEnd int // distance of the encoded DataNode's start from the buffer's end
	size          int
}

// newEncoder returns an encoder that writes into the given buffer, and allocates only if it is
// full.
func newEncoder(scratch []byte) encoder {
	b := scratch[:cap(scratch)]
	return encoder{buf: b, i: len(b)}
}

func (e *encoder) bytes() []byte { return e.buf[e.i:] }

// sendResponse sends the message as the response to c.
func (e *encoder) sendResponse(c *hadooprpc.Call) {
	c.ReuseResponseBuffer(e.buf)
	c.ReplyBytes(e.bytes())
}

// toResponseMarshaler returns the encoded message in a form that an RPC handler can return. That
// costs one more copy than sendResponse.
func (e *encoder) toResponseMarshaler(c *hadooprpc.Call) hadooprpc.Marshaler {
	c.ReuseResponseBuffer(e.buf)
	return e
}

// SizeVT returns the length of the encoded message in bytes.
func (e *encoder) SizeVT() int { return len(e.bytes()) }

// MarshalToSizedBufferVT copies the encoded message to b, which may overlap the encoder's buffer.
func (e *encoder) MarshalToSizedBufferVT(b []byte) (int, error) { return copy(b, e.bytes()), nil }

// encodeBlockResponse encodes a BlockResponse. b is nil only if the call has failed.
func encodeBlockResponse(c *hadooprpc.Call, b *dfs.LocatedBlock) hadooprpc.Marshaler {
	if b == nil {
		return hdfsrpc.Empty
	}
	e := newEncoder(c.ResponseBuffer())
	e.writeLocatedBlock(1, b)
	return e.toResponseMarshaler(c)
}

// grow makes room for n more bytes before the encoded data, since the encoder writes back to front.
func (e *encoder) grow(n int) {
	if e.i >= n {
		return
	}
	used := len(e.buf) - e.i
	b := make([]byte, max(2*len(e.buf), used+n+512))
	copy(b[len(b)-used:], e.buf[e.i:])
	e.buf, e.i = b, len(b)-used
}

func (e *encoder) writeVarint(v uint64) {
	if v < 0x80 && e.i > 0 {
		e.i--
		e.buf[e.i] = byte(v)
		return
	}
	e.writeLongVarint(v)
}

func (e *encoder) writeLongVarint(v uint64) {
	n := (bits.Len64(v|1) + 6) / 7
	e.grow(n)
	e.i -= n
	b := e.buf[e.i : e.i+n]
	for j := range b {
		b[j] = byte(v) | 0x80
		v >>= 7
	}
	b[n-1] &= 0x7f
}

func (e *encoder) writeTag(fieldNum, wireType uint64) { e.writeVarint(fieldNum<<3 | wireType) }

func (e *encoder) writeUint(fieldNum, v uint64) {
	// Fast path: the tag and the value take one byte each.
	if tag := fieldNum << 3; v|tag < 0x80 && e.i > 1 {
		e.i -= 2
		b := e.buf[e.i:]
		b[0], b[1] = byte(tag), byte(v)
		return
	}

	if fieldNum < 16 {
		e.grow(maxFieldSize)
		e.i = putUint(e.buf, e.i, byte(fieldNum), v)
		return
	}

	e.writeVarint(v)
	e.writeTag(fieldNum, 0)
}

func (e *encoder) writeBool(fieldNum uint64, v bool) {
	if v {
		e.writeUint(fieldNum, 1)
	} else {
		e.writeUint(fieldNum, 0)
	}
}

func (e *encoder) writeString(fieldNum uint64, s string) {
	e.grow(len(s))
	e.i -= len(s)
	copy(e.buf[e.i:], s)
	e.writeTagAndLength(fieldNum, len(s))
}

func (e *encoder) writeTagAndLength(fieldNum uint64, n int) {
	if fieldNum < 16 && e.i >= maxFieldSize {
		e.i = putTagAndLength(e.buf, e.i, byte(fieldNum), n)
		return
	}
	e.writeVarint(uint64(n))
	e.writeTag(fieldNum, 2)
}

// maxFieldSize is the most bytes that putUint and similar functions write for a tag and a varint.
//
// Those functions don't check for free space, so one call to grow can cover many fields. That
// reduced the time to encode a listing of 1000 files from 84 us to 49 us.
const maxFieldSize = 2 + 10

// putUint writes a protobuf varint field that ends just before b[pos], and returns the index of its
// first byte. There must be enough space, and fieldNum must be below 16.
func putUint(b []byte, pos int, fieldNum byte, v uint64) int {
	if v < 0x80 {
		b[pos-1], b[pos-2] = byte(v), fieldNum<<3
		return pos - 2
	}
	return putMultiByteVarint(b, pos, fieldNum<<3, v)
}

// putMultiByteVarint writes a tag and a varint of several bytes that ends just before b[pos], and
// returns the tag's index. For speed it stores eight bytes, so it may clobber bytes before the tag.
func putMultiByteVarint(b []byte, pos int, tag byte, v uint64) int {
	n := (bits.Len64(v) + 6) / 7
	if n > 8 {
		return putVarintOver56Bits(b, pos, tag, v)
	}

	v = v&0x0fffffff | v>>28<<32                          // split the 56 bits into two groups of 28
	v = v&0x00003fff_00003fff | v&0x0fffc000_0fffc000<<2  // split into four groups of 14 bits
	v = v&0x007f007f_007f007f | v&0x3f803f80_3f803f80<<1  // split into eight groups of 7 bits
	v |= 0x80808080_80808080 & (uint64(1)<<(8*(n-1)) - 1) // set the varint continuation bits

	binary.LittleEndian.PutUint64(b[pos-8:pos], v<<(64-8*n))
	b[pos-n-1] = tag
	return pos - n - 1
}

func putVarintOver56Bits(b []byte, pos int, tag byte, v uint64) int {
	n := (bits.Len64(v) + 6) / 7
	field := b[pos-n-1 : pos]
	field[0] = tag
	for j := range field[1:] {
		field[1+j] = byte(v) | 0x80
		v >>= 7
	}
	field[n] &= 0x7f
	return pos - n - 1
}

// putUintWithTwoByteTag is like putUint for field numbers 16 to 31, whose tags take two bytes.
func putUintWithTwoByteTag(b []byte, pos int, fieldNum byte, v uint64) int {
	if v < 0x80 {
		b[pos-1] = byte(v)
		pos--
	} else {
		// putMultiByteVarint also writes a one-byte tag. Pass a dummy tag, and add 1 to skip it.
		pos = putMultiByteVarint(b, pos, 0, v) + 1
	}
	b[pos-1], b[pos-2] = 1, fieldNum<<3|0x80
	return pos - 2
}

// putTagAndLength writes the tag and length of a field with n bytes of content.
func putTagAndLength(b []byte, pos int, fieldNum byte, n int) int {
	if n < 0x80 {
		b[pos-1], b[pos-2] = byte(n), fieldNum<<3|2
		return pos - 2
	}
	return putMultiByteVarint(b, pos, fieldNum<<3|2, uint64(n))
}

func putString(b []byte, pos int, fieldNum byte, s string) int {
	pos -= len(s)
	copy(b[pos:], s)
	return putTagAndLength(b, pos, fieldNum, len(s))
}

// beginNestedMessage returns the position where a nested message ends, for endNestedMessage to
// write its header:
//
//	at := e.beginNestedMessage()
//	e.writeUint(2, id)        // last field first
//	e.writeString(1, name)
//	e.endNestedMessage(5, at) // field 5 contains both
//
// The position counts from the end of the buffer, because grow moves the message.
func (e *encoder) beginNestedMessage() int { return len(e.buf) - e.i }

func (e *encoder) endNestedMessage(fieldNum uint64, mark int) {
	e.writeTagAndLength(fieldNum, len(e.buf)-e.i-mark)
}

// statusFieldCache holds the encoded file status fields that most entries of a directory share.
// Each encoding sits at the end of a fixed-size array, which is faster to copy than a slice. The
// encoder writes back to front, so its next field overwrites the copied padding.
type statusFieldCache struct {
	valid       bool
	policy      uint8
	mode        dfs.Mode
	replication uint16
	flags       uint32
	blockSize   int64
	owner       string
	group       string

	perms [64]byte // encoded fields 4 to 6: mode, owner and group
	size  [24]byte // encoded fields 10 and 11: replication and block size
	tail  [24]byte // encoded fields 16 and 18: storage policy and flags
	// Lengths of the cached encodings. permsLen is 0 if the owner and group are too long to cache.
	permsLen, sizeLen, tailLen int
}

func (c *statusFieldCache) matches(status *dfs.FileStatus) bool {
	return c.valid && c.mode == status.Mode && c.owner == status.Owner && c.group == status.Group &&
		c.replication == status.Replication && c.blockSize == status.BlockSize &&
		c.policy == status.StoragePolicy && c.flags == status.Flags
}

func (c *statusFieldCache) fillFromFileStatus(status *dfs.FileStatus) {
	c.valid = true
	c.policy = status.StoragePolicy
	c.mode = status.Mode
	c.replication = status.Replication
	c.flags = status.Flags
	c.blockSize = status.BlockSize
	c.owner = status.Owner
	c.group = status.Group

	c.permsLen = 0
	if len(status.Owner)+len(status.Group)+3*maxFieldSize <= len(c.perms) {
		c.permsLen = len(c.perms) - putModeOwnerAndGroup(c.perms[:], len(c.perms), status)
	}

	i := putUint(c.size[:], len(c.size), 11, uint64(status.BlockSize))
	c.sizeLen = len(c.size) - putUint(c.size[:], i, 10, uint64(status.Replication))
	i = putUintWithTwoByteTag(c.tail[:], len(c.tail), 18, uint64(status.Flags))
	c.tailLen = len(c.tail) - putUintWithTwoByteTag(c.tail[:], i, 16, uint64(status.StoragePolicy))
}

// putModeOwnerAndGroup writes the mode, owner and group fields.
func putModeOwnerAndGroup(b []byte, pos int, status *dfs.FileStatus) int {
	pos = putString(b, pos, 6, status.Group)
	pos = putString(b, pos, 5, status.Owner)
	modeEnd := pos
	pos = putUint(b, pos, 1, uint64(status.Mode&dfs.ModeMask))
	return putTagAndLength(b, pos, 4, modeEnd-pos)
}

// writeFileStatus writes an HdfsFileStatus field, with block locations if they are given. It uses
// cache to avoid re-encoding fields that equal those of the previous directory entry.
func (e *encoder) writeFileStatus(
	fieldNum uint64, status *dfs.FileStatus, blocks *dfs.LocatedBlocks, cache *statusFieldCache,
) {
	if !cache.matches(status) {
		cache.fillFromFileStatus(status)
	}

	// Each call to grow also covers the put calls that follow, which don't check for free space.
	at := e.beginNestedMessage()
	e.grow(len(cache.tail) + 2*maxFieldSize)
	if status.ECPolicy == nil {
		*(*[len(cache.tail)]byte)(e.buf[e.i-len(cache.tail):]) = cache.tail
		e.i -= cache.tailLen
	} else {
		e.writeUint(18, uint64(status.Flags))
		e.writeECPolicy(17, status.ECPolicy)
		e.writeUint(16, uint64(status.StoragePolicy))
		e.grow(2 * maxFieldSize)
	}
	if status.Encryption != nil {
		e.writeEncryptionInfo(15, status.Encryption)
		e.grow(2 * maxFieldSize)
	}

	i := putUint(e.buf, e.i, 14, uint64(int64(int32(status.Children))))
	e.i = putUint(e.buf, i, 13, uint64(status.ID))
	if blocks != nil && status.Type == dfs.TypeFile {
		e.writeLocatedBlocks(12, blocks)
	}

	e.grow(len(cache.size))
	*(*[len(cache.size)]byte)(e.buf[e.i-len(cache.size):]) = cache.size
	e.i -= cache.sizeLen
	if status.Type == dfs.TypeSymlink {
		e.writeString(9, status.Symlink)
	}

	e.grow(len(cache.perms) + 8*maxFieldSize + len(status.Group) + len(status.Owner) + len(status.Name))
	b, i := e.buf, e.i
	i = putUint(b, i, 8, uint64(status.AccessTime))
	i = putUint(b, i, 7, uint64(status.ModTime))
	if cache.permsLen > 0 {
		*(*[len(cache.perms)]byte)(b[i-len(cache.perms):]) = cache.perms
		i -= cache.permsLen
	} else {
		i = putModeOwnerAndGroup(b, i, status)
	}
	i = putUint(b, i, 3, uint64(status.Length))
	i = putString(b, i, 2, status.Name)
	e.i = putUint(b, i, 1, uint64(status.Type))
	e.endNestedMessage(fieldNum, at)
}

// copyPreviouslyEncodedBytes repeats an earlier part of the output at the front of the message.
// That part is size bytes long and starts offsetFromEnd bytes before the end of the buffer.
func (e *encoder) copyPreviouslyEncodedBytes(offsetFromEnd, size int) {
	e.grow(size)
	from := len(e.buf) - offsetFromEnd
	e.i -= size
	copy(e.buf[e.i:], e.buf[from:from+size])
}

// nodeCacheThreshold is the number of blocks in a response above which the encoder caches each
// encoded DatanodeInfo for reuse.
const nodeCacheThreshold = 8

// writeLocatedBlocks writes a LocatedBlocks field. If the file's last block appears in both the
// block list and the lastBlock field, it is encoded only once.
func (e *encoder) writeLocatedBlocks(fieldNum uint64, located *dfs.LocatedBlocks) {
	if e.nodeCache == nil && len(located.Blocks) > nodeCacheThreshold {
		e.nodeCache = new([64]encodedNode)
	}

	at := e.beginNestedMessage()
	if located.ECPolicy != nil {
		e.writeECPolicy(7, located.ECPolicy)
	}
	if located.Encryption != nil {
		e.writeEncryptionInfo(6, located.Encryption)
	}
	e.writeBool(5, located.LastComplete)

	lastEnd := e.beginNestedMessage()
	if located.Last != nil {
		e.writeLocatedBlock(4, located.Last)
	}
	lastStart := e.beginNestedMessage()

	e.writeBool(3, located.UnderConstruction)
	for i := len(located.Blocks) - 1; i >= 0; i-- {
		if i == len(located.Blocks)-1 && located.Last != nil && isSameLocatedBlock(located.Last, &located.Blocks[i]) {
			e.copyPreviouslyEncodedBytes(lastStart, lastStart-lastEnd)
			e.buf[e.i] = 2<<3 | 2 // retag the copy from lastBlock (field 4) to blocks (field 2)
			continue
		}
		e.writeLocatedBlock(2, &located.Blocks[i])
	}

	e.writeUint(1, uint64(located.FileLength))
	e.endNestedMessage(fieldNum, at)
}

func isSameLocatedBlock(a, b *dfs.LocatedBlock) bool {
	if a == b {
		return true
	}
	return a.Block == b.Block && a.Offset == b.Offset && a.Corrupt == b.Corrupt &&
		a.PoolID == b.PoolID && a.Token == b.Token &&
		slices.Equal(a.Locs, b.Locs) && slices.Equal(a.Indices, b.Indices)
}

// writeReplicaLocation writes one DataNode of a LocatedBlock. A DataNode's 17 fields are the same
// for all blocks of a response, so their encoding is cached.
func (e *encoder) writeReplicaLocation(node *dfs.DataNodeInfo) {
	if e.nodeCache == nil {
		e.writeDatanodeInfo(3, node)
		return
	}

	// UUIDs are random, so hashing a prefix suffices.
	hash := uint32(0)
	for _, c := range []byte(node.UUID[:min(8, len(node.UUID))]) {
		hash = hash*31 + uint32(c)
	}

	cached := &e.nodeCache[hash%uint32(len(e.nodeCache))]
	if cached.node != node {
		end := e.beginNestedMessage()
		e.writeDatanodeInfo(3, node)
		*cached = encodedNode{node, e.beginNestedMessage(), e.beginNestedMessage() - end}
		return
	}
	e.copyPreviouslyEncodedBytes(cached.offsetFromEnd, cached.size)
}

// writeLocatedBlock writes a LocatedBlock field. It always includes the optional storage fields and
// numBytes, because some third-party clients require them.
func (e *encoder) writeLocatedBlock(fieldNum uint64, block *dfs.LocatedBlock) {
	at := e.beginNestedMessage()

	// Fields 1000 and 1001 are Redoubt's extensions.
	if block.MissingNodes > 0 {
		e.writeUint(1001, uint64(block.MissingNodes))
	}
	for i := len(block.Locs) - 1; i >= 0; i-- {
		if block.Locs[i].Suspect {
			e.writeUint(1000, uint64(i))
		}
	}

	if block.Indices != nil {
		e.writeBlockGroupFields(block)
	}
	for i := len(block.Locs) - 1; i >= 0; i-- {
		e.writeString(8, block.Locs[i].Storage)
	}
	for i := len(block.Locs) - 1; i >= 0; i-- {
		e.writeUint(7, uint64(block.Locs[i].Type))
	}
	if n := len(block.Locs); n > 0 { // write the packed isCached field, with all values false
		e.grow(n)
		e.i -= n
		clear(e.buf[e.i : e.i+n])
		e.writeVarint(uint64(n))
		e.writeTag(6, 2)
	}

	e.writeToken(5, block.Token)
	e.writeBool(4, block.Corrupt)
	for i := len(block.Locs) - 1; i >= 0; i-- {
		e.writeReplicaLocation(block.Locs[i].Node)
	}
	e.writeUint(2, uint64(block.Offset))
	e.writeExtendedBlock(1, block.PoolID, block.Block)
	e.endNestedMessage(fieldNum, at)
}

// writeBlockGroupFields writes the LocatedBlock fields that only a block group has. Hadoop's client
// needs a token for each internal block, even an empty one.
func (e *encoder) writeBlockGroupFields(block *dfs.LocatedBlock) {
	for i := len(block.Indices) - 1; i >= 0; i-- {
		if i < len(block.Tokens) {
			e.writeToken(10, block.Tokens[i])
		} else {
			e.writeToken(10, nil)
		}
	}
	e.writeString(9, string(block.Indices))
}

const emptyToken = "\x0a\x00\x12\x00\x1a\x00\x22\x00" // fields 1 to 4, each of length 0

// writeToken writes a Token field. A nil token is written as empty, as its fields are required.
func (e *encoder) writeToken(fieldNum uint64, t *dfs.Token) {
	if t == nil {
		e.writeString(fieldNum, emptyToken)
		return
	}
	at := e.beginNestedMessage()
	e.writeString(4, t.Service)
	e.writeString(3, t.Kind)
	e.writeString(2, string(t.Password))
	e.writeString(1, string(t.Identifier))
	e.endNestedMessage(fieldNum, at)
}

func (e *encoder) writeExtendedBlock(fieldNum uint64, pool string, b dfs.Block) {
	at := e.beginNestedMessage()
	e.writeUint(4, uint64(b.Length))
	e.writeUint(3, uint64(b.GenStamp))
	e.writeUint(2, uint64(b.ID))
	e.writeString(1, pool)
	e.endNestedMessage(fieldNum, at)
}

func (e *encoder) writeDatanodeInfo(fieldNum uint64, node *dfs.DataNodeInfo) {
	at := e.beginNestedMessage()
	e.writeUint(17, uint64(node.Blocks))
	e.writeUint(16, uint64(node.LastReportMono))
	e.writeUint(15, uint64(node.LastReport))
	e.writeUint(13, uint64(node.LastUpdateMono))
	e.writeUint(12, uint64(node.CacheUsed))
	e.writeUint(11, uint64(node.CacheCapacity))
	e.writeUint(10, uint64(node.Admin))
	e.writeUint(9, uint64(node.NonDFSUsed))
	e.writeString(8, node.Location)
	e.writeUint(7, uint64(node.Xceivers))
	e.writeUint(6, uint64(node.LastUpdate))
	e.writeUint(5, uint64(node.PoolUsed))
	e.writeUint(4, uint64(node.Remaining))
	e.writeUint(3, uint64(node.Used))
	e.writeUint(2, uint64(node.Capacity))

	id := e.beginNestedMessage()
	e.writeUint(7, uint64(node.SecurePort))
	e.writeUint(6, uint64(node.IPCPort))
	e.writeUint(5, uint64(node.InfoPort))
	e.writeUint(4, uint64(node.XferPort))
	e.writeString(3, node.UUID)
	e.writeString(2, node.Host)
	e.writeString(1, node.IP)
	e.endNestedMessage(1, id)

	e.endNestedMessage(fieldNum, at)
}
