package inode

import (
	"encoding/binary"
	"math/bits"

	"redoubt/dfs"
	"redoubt/internal/protocol/blockrecovery"
)

// SetHash is an incremental hash of a set: the sum of its elements' 128-bit hashes modulo 1<<128.
// Adding or removing an element costs one addition, in any order, so the digest of a hundred
// million inodes is always current. Where order matters, as for the blocks of a file or a parity
// group, each element's hash includes the ID of the next.
//
// It detects bugs and corruption, but does not resist deliberate collisions.
//
// Each table of the namespace keeps the sum of its own records. A mutator subtracts the old value's
// hash and adds the new one's.
type SetHash struct{ hi, lo uint64 }

// Add adds the hash of an element, or of another set, to s.
func (s *SetHash) Add(h SetHash) {
	var carry uint64
	s.lo, carry = bits.Add64(s.lo, h.lo, 0)
	s.hi, _ = bits.Add64(s.hi, h.hi, carry)
}

// Sub removes an element from the set by subtracting its hash.
func (s *SetHash) Sub(h SetHash) {
	var borrow uint64
	s.lo, borrow = bits.Sub64(s.lo, h.lo, 0)
	s.hi, _ = bits.Sub64(s.hi, h.hi, borrow)
}

// ToDigest returns the 128-bit hash as big-endian bytes.
func (s SetHash) ToDigest() (d dfs.Digest) {
	binary.BigEndian.PutUint64(d[:8], s.hi)
	binary.BigEndian.PutUint64(d[8:], s.lo)
	return d
}

// Constants for hashing. Stored digests depend on them, so they must never change.
const (
	MixA = 0xa0761d6478bd642f
	MixB = 0xe7037ed1a0b428db
	MixC = 0x8ebc6af09c88c6e3
	MixD = 0x589965cc75374cc3
	MixE = 0x1d8e4e27c47d124f
)

// MixHashWords XORs the two halves of the 128-bit product of a and b. It is wyhash's mixing step.
func MixHashWords(a, b uint64) uint64 {
	hi, lo := bits.Mul64(a, b)
	return hi ^ lo
}

// HashRecordForDigest returns the 128-bit hash that one item, such as an inode or block, adds to
// the namespace digest. tag identifies the item's type, and a to f are its field values.
func HashRecordForDigest(tag, a, b, c, d, e, f uint64) SetHash {
	x := MixHashWords(a^MixA, b^tag*MixE)
	y := MixHashWords(c^MixB, d^MixC)
	z := MixHashWords(e^MixD, f^MixA)
	lo := MixHashWords(x^MixD^bits.RotateLeft64(z, 17), y^MixE) ^ MixHashWords(z^MixB, x^MixC)
	hi := MixHashWords(lo^MixA, x+bits.RotateLeft64(y, 23)+bits.RotateLeft64(z, 41)+MixB)
	return SetHash{hi: MixHashWords(hi^MixC, y^z^MixD) ^ lo, lo: lo}
}

// HashBytes returns a seeded 64-bit hash of text.
func HashBytes[T string | []byte](seed uint64, text T) uint64 {
	h := seed ^ MixA ^ uint64(len(text))*MixE
	i := 0
	for ; i+16 <= len(text); i += 16 {
		h = MixHashWords(readLittleEndianUint64(text[i:])^MixB, readLittleEndianUint64(text[i+8:])^h)
	}

	// Fewer than 16 bytes remain: a takes a whole word if there is one, and b takes the rest.
	var a, b uint64
	if i+8 <= len(text) {
		a = readLittleEndianUint64(text[i:])
		i += 8
	}
	for j := 0; i < len(text); i, j = i+1, j+8 {
		b |= uint64(text[i]) << j
	}
	return MixHashWords(a^MixC^h, MixHashWords(b^MixD, h^MixB)^MixE)
}

func readLittleEndianUint64[T string | []byte](s T) uint64 {
	_ = s[7]
	return uint64(s[0]) | uint64(s[1])<<8 | uint64(s[2])<<16 | uint64(s[3])<<24 |
		uint64(s[4])<<32 | uint64(s[5])<<40 | uint64(s[6])<<48 | uint64(s[7])<<56
}

// HashString returns a 64-bit hash of text with a fixed seed.
func HashString(text string) uint64 { return HashBytes(MixB, text) }

// HashName hashes a parent directory's slot and a child's name, for lookups in a NameTable. The
// hash is never persisted, so the seed may differ between processes.
func HashName[T string | []byte](seed uint64, dir uint32, name T) uint64 {
	return HashBytes(seed^uint64(dir)*MixC, name)
}

// Tags that distinguish record types in the digest. Their values are persisted; only append.
const (
	tagLocation uint64 = iota + 1
	tagAttrs
	tagBlock
	tagWriter
	TagRetry
	tagXAttr
	tagACL
	tagQuota
	tagSetting
	tagCounters
	TagGroup
	TagGroupDataBlock
	TagEpoch
	tagTypeQuota
	TagSnapshot
	TagSnapshottableDir
	TagVersion
	TagMoved
	TagShadowFile
	TagPruning
	TagSnapshotCounters
	TagTruncateSource
	TagClaimant
	TagVersionQuota
	TagWindowDelete
	tagECPolicy
	TagUnproven
)

// hashInodeLocation returns the hash of an inode's parent and name. It is separate from
// hashInodeAttrs so that a rename need not rehash the attributes.
func (tr *Tree) hashInodeLocation(in *Inode) SetHash {
	var parent uint64
	if in.parent != 0 {
		parent = tr.inodes.At(in.parent).id
	}
	return hashInodeAtLocation(in, parent, tr.NameBytes(in))
}

// hashInodeAtLocation is like hashInodeLocation, with an explicit parent ID and name. The only
// inode flag that it hashes is FlagDetached; the other flags follow from data hashed elsewhere.
func hashInodeAtLocation[T string | []byte](in *Inode, parent uint64, name T) SetHash {
	return HashRecordForDigest(tagLocation, in.id, parent,
		HashBytes(MixD, name), uint64(in.length), uint64(in.group>>24)&(FlagDetached>>24), 0)
}

// hashInodeAttrs hashes an inode's owner, group, mode, times, block size, redundancy and storage
// policy.
func (tr *Tree) hashInodeAttrs(in *Inode) SetHash {
	return HashRecordForDigest(
		tagAttrs,
		in.id,
		uint64(in.mode)|uint64(in.StoragePolicy())<<16,
		tr.strings.hash[in.ownerID()],
		tr.strings.hash[in.groupID()]*MixD+in.PackedBlockSizeAndRedundancy(),
		uint64(in.ModTime()),
		uint64(in.AccessTime()),
	)
}

// hashBlock returns the hash of a block. The caller says whether it is the file's last, because the
// list may be in the middle of a change.
//
//	blocks     A -> B -> C
//	hashes     (A, next B) (B, next C) (C, next 0)
//
// The digest thus covers the order of the blocks, and an append changes two hashes.
func (tr *Tree) hashBlock(ref uint32, isLastBlock bool) SetHash {
	var next uint64
	if !isLastBlock {
		next = tr.linkedBlocks.At(tr.linkedBlocks.At(ref).next).ID()
	}
	return hashBlockFields(tr.BlockAt(ref), tr.inodes.At(tr.FileSlotOfBlock(ref)).id, next)
}

// hashBlockFields is like hashBlock, with explicit IDs of the file and the next block (0 if none).
func hashBlockFields(b *Block, fileID, nextBlockID uint64) SetHash {
	return HashRecordForDigest(tagBlock, b.ID(), fileID, b.GenStamp(), b.high, nextBlockID, 0)
}

// hashOpenFileWriter hashes the state of an open file for the namespace digest. It uses the
// holder's name because lease slots differ between NameNodes.
func (tr *Tree) hashOpenFileWriter(w *fileWriter) SetHash {
	pipeline := HashPipeline(uint64(w.pipelineBlock), w.pipeline) + uint64(w.closedLength)*MixA
	return HashRecordForDigest(tagWriter, tr.inodes.At(w.file).id, tr.leases.At(w.lease).hash,
		tr.strings.hash[w.machine], uint64(w.truncate), pipeline, uint64(w.recoveryID))
}

// HashPipeline adds the members of a pipeline to a hash for the namespace digest.
func HashPipeline(hash uint64, members []blockrecovery.Member) uint64 {
	for _, m := range members {
		for _, text := range [...]string{m.Node, m.Storage, m.Addr} {
			hash = hash*MixA + HashString(text)
		}
		hash += m.Incarnation
		if m.Volumes != "" { // the digests of stored images do not cover an empty set
			hash = hash*MixA + HashString(string(m.Volumes))
		}
	}
	return hash
}

// IncrementalDigest returns the tree's contribution to the namespace digest, in constant time. It
// combines the hash that every change keeps current with a hash of the ID counters.
func (tr *Tree) IncrementalDigest() SetHash {
	c := &tr.counters
	sum := tr.sum
	sum.Add(HashRecordForDigest(tagCounters, c.NextInode, c.NextBlock, c.NextGenStamp, c.AccessEpoch, 0, 0))
	return sum
}
