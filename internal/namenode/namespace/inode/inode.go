package inode

import (
	"slices"
	"strings"
	"unsafe"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/blockrecovery"
)

// Inode is the in-memory record of a file or directory, like HDFS's INode: 64 bytes, one cache
// line, without pointers. ID 0 marks a free slot. Fields are bit-packed because there may be a
// hundred million inodes; the methods unpack them.
type Inode struct {
	// id is unchanged by renames and never reused. Logs, images and clients refer to inodes by ID.
	id uint64
	// owner has the owner's index in the string table in its low 24 bits, and the storage policy in
	// its high 8.
	owner uint32
	// group has the group's index in the string table in its low 24 bits, and the inode's flags in
	// its high 8.
	group uint32
	// layout is a file's block size << 16 | Redundancy. For a directory, it is the number of inodes
	// in its subtree, including itself, so that quotas, renames and deletes need no tree walk.
	layout uint64
	// body has four layouts:
	//
	//	                          low                      high >> 32       low half of high
	//	closed file, one block    the block itself (flagInlineBlock)
	//	other closed file         length                   tail slot        number of blocks
	//	open file (FlagOpen)      length                   writer slot      number of blocks
	//	directory                 space consumed           child index      number of children
	//	                          by the subtree
	body      Block
	parent    uint32 // the parent's slot; 0 for the root and detached inodes
	name      uint32 // offset of the inode's name in the name arena
	mtimeLow  uint32
	atimeLow  uint32
	mtimeHigh uint16
	atimeHigh uint16
	mode      uint16 // low 10 bits: permission; above: file type
	length    uint16 // length of the inode's name in bytes
}

const (
	StringIDMask = 1<<24 - 1
	MaxTime      = 1<<48 - 1 // the latest time an inode can store, in Unix ms
	typeShift    = 12

	FlagOpen        = 1 << 24 // the file is under construction
	FlagACL         = 1 << 25
	FlagXAttr       = 1 << 26
	FlagQuota       = 1 << 27
	FlagDetached    = 1 << 28 // the inode is the root of a deleted subtree
	flagInlineBlock = 1 << 29 // the file's only block is stored inline in the inode

	flagTypeQuota = 1 << 30
	FlagSnapshot  = 1 << 31 // the snapshot tables have an entry for the inode
)

// ID returns the inode ID, or 0 for a free slot.
func (in *Inode) ID() uint64 { return in.id }

// Parent returns the slot of the parent directory, or 0 for the root and for a deleted subtree's
// root. For a deleted inode that is kept for snapshots, it returns the directory whose quotas are
// charged for it.
func (in *Inode) Parent() uint32 { return in.parent }

func (in *Inode) nameLen() int { return int(in.length) }

// Type returns whether the inode is a file or a directory.
func (in *Inode) Type() dfs.FileType { return dfs.FileType(in.mode >> typeShift) }

// IsDir reports whether the inode is a directory.
func (in *Inode) IsDir() bool { return in.mode>>typeShift == uint16(dfs.TypeDirectory) }

// IsFile reports whether the inode is a file.
func (in *Inode) IsFile() bool { return in.mode>>typeShift == uint16(dfs.TypeFile) }

// Perm returns the permission bits.
func (in *Inode) Perm() dfs.Mode { return dfs.Mode(in.mode) & dfs.ModeMask }

func (in *Inode) setPerm(m dfs.Mode) {
	in.mode = in.mode&^uint16(dfs.ModeMask) | uint16(m&dfs.ModeMask)
}

// HasFlag reports whether any of the given flags is set.
func (in *Inode) HasFlag(flag uint32) bool { return in.group&flag != 0 }

// ownerID returns the owner's index in the string table.
func (in *Inode) ownerID() uint32 { return in.owner & StringIDMask }

// groupID returns the group's index in the string table.
func (in *Inode) groupID() uint32 { return in.group & StringIDMask }

// StoragePolicy returns the inode's own storage policy, or 0 if it inherits one.
func (in *Inode) StoragePolicy() uint8 { return uint8(in.owner >> 24) }

func (in *Inode) setStoragePolicy(p uint8) { in.owner = in.owner&StringIDMask | uint32(p)<<24 }

// setOwner sets the owner to an index in the string table.
func (in *Inode) setOwner(id uint32) { in.owner = in.owner&^uint32(StringIDMask) | id }

// setGroup sets the group to an index in the string table.
func (in *Inode) setGroup(id uint32) { in.group = in.group&^uint32(StringIDMask) | id }

// Replication returns a file's replication factor, which is 1 for a striped file.
func (in *Inode) Replication() uint16 { return ReplicationFactor(in.Redundancy()) }

// ReplicationFactor returns the replication factor in r, or 1 if r is an erasure coding policy.
func ReplicationFactor(r Redundancy) uint16 {
	if r&Striped != 0 {
		return 1
	}
	return r
}

// Redundancy returns a file's encoded replication factor or erasure coding policy.
func (in *Inode) Redundancy() Redundancy { return Redundancy(in.PackedBlockSizeAndRedundancy()) }

// IsStriped reports whether the inode is an erasure-coded file.
func (in *Inode) IsStriped() bool { return in.Redundancy()&Striped != 0 }

// CouldHaveHadRedundancy reports whether the file could have had r as its replication factor or
// erasure coding policy in an earlier snapshot. The replication factor can change, but the erasure
// coding policy cannot.
func (in *Inode) CouldHaveHadRedundancy(r Redundancy) bool {
	return r == in.Redundancy() || (r|in.Redundancy())&Striped == 0
}

// BlockSize returns a file's preferred block size in bytes.
func (in *Inode) BlockSize() int64 { return int64(in.PackedBlockSizeAndRedundancy() >> 16) }

// ModTime returns the modification time in Unix milliseconds.
func (in *Inode) ModTime() int64 { return int64(in.mtimeHigh)<<32 | int64(in.mtimeLow) }

// AccessTime returns the access time in Unix milliseconds.
func (in *Inode) AccessTime() int64 { return int64(in.atimeHigh)<<32 | int64(in.atimeLow) }

// setModTime sets the modification time in Unix milliseconds.
func (in *Inode) setModTime(t int64) { in.mtimeLow, in.mtimeHigh = uint32(t), uint16(t>>32) }

// setAccessTime sets the access time in Unix milliseconds.
func (in *Inode) setAccessTime(t int64) { in.atimeLow, in.atimeHigh = uint32(t), uint16(t>>32) }

func (in *Inode) setFlag(flag uint32, on bool) {
	in.group &^= flag
	if on {
		in.group |= flag
	}
}

// PackedBlockSizeAndRedundancy returns a file's block size << 16 | Redundancy, or 0 for a
// directory.
func (in *Inode) PackedBlockSizeAndRedundancy() uint64 {
	if in.IsFile() {
		return in.layout
	}
	return 0
}

// BlockOrChildCount returns the number of a file's blocks or a directory's children.
func (in *Inode) BlockOrChildCount() uint32 {
	if in.HasFlag(flagInlineBlock) {
		return 1
	}
	return uint32(in.body.high)
}

// Size returns the sum of a file's block lengths.
func (in *Inode) Size() int64 {
	if in.HasFlag(flagInlineBlock) {
		return in.body.Size()
	}
	return int64(in.body.low)
}

// blocksOrChildrenIndex returns the slot of a closed file's block list, an open file's fileWriter,
// or a directory's child list. It is meaningless if the file's only block is stored in the inode.
func (in *Inode) blocksOrChildrenIndex() uint32 { return uint32(in.body.high >> 32) }

func (in *Inode) setBlocksOrChildrenIndex(index uint32) {
	in.body.high = in.body.high&(1<<32-1) | uint64(index)<<32
}

// ClampTimestamp limits an op's time to the 48 bits that an inode stores.
func ClampTimestamp(t int64) int64 { return min(max(t, 0), MaxTime) }

// Block is the 16-byte in-memory record of a block. ID 0 marks a free slot. 40 bits each for ID and
// length allow a trillion blocks of a terabyte.
//
//	low    generation stamp, low 24 bits | ID, 40 bits
//	high   generation stamp, high 16 bits | state, 8 bits | length, 40 bits
//
// The state has spare bits: one is stripedBlock, and parity groups use others for their data
// blocks.
type Block struct {
	low  uint64
	high uint64
}

// linkedBlock is a 24-byte node in a file's circular list of blocks. A closed file with one block,
// the common case, stores that block in its inode instead.
type linkedBlock struct {
	Block
	file uint32 // inode slot of the block's file
	next uint32
}

// InlineRefBit marks a reference to a block that is stored inside its file's inode; the other bits
// are the inode's slot. Without it, a reference is the slot of a linkedBlock, or 0 for no block.
const InlineRefBit = 1 << 31

const (
	MaxID          = 1 << 48 // all inode IDs are lower
	MaxBlockID     = 1<<40 - 1
	MaxGenStamp    = 1<<40 - 1
	MaxBlockLength = 1<<40 - 1 // maximum block length in bytes
	// MaxBlockSize is the maximum preferred block size. Only imported files exceed MaxBlockLength.
	MaxBlockSize = 1<<48 - 1
)

// stripedBlock is the bit in Block.high that marks a striped block group.
const stripedBlock = 1 << 46

// NewBlock packs b and its state into the 16-byte in-memory form.
func NewBlock(b dfs.Block, state protocol.BlockState) Block {
	var packed Block
	packed.initID(uint64(b.ID))
	packed.setGenStampLengthState(uint64(b.GenStamp), b.Length, state)
	return packed
}

// PackedStateAndLength returns the word that holds the block's state and length, for hashing.
func (b *Block) PackedStateAndLength() uint64 { return b.high }

// ID returns the block ID without dfs.StripedBit. Indexes and snapshots use this form; see
// PublicID.
func (b *Block) ID() uint64 { return b.low & MaxBlockID }

// PublicID returns the block ID as clients see it, with dfs.StripedBit for a block group.
func (b *Block) PublicID() dfs.BlockID { return dfs.BlockID(b.ID() | b.high&stripedBlock<<17) }

// initID resets b and sets its ID, which may include dfs.StripedBit. Call setGenStampLengthState
// next.
func (b *Block) initID(id uint64) { b.low, b.high = id&MaxBlockID, id>>17&stripedBlock }

// State returns the block's construction state, like HDFS's BlockUCState.
func (b *Block) State() protocol.BlockState { return protocol.BlockState(b.high &^ stripedBlock >> 40) }

// GenStamp returns the generation stamp.
func (b *Block) GenStamp() uint64 { return b.low>>40 | b.high>>48<<24 }

// Size returns the block's length in bytes.
func (b *Block) Size() int64 { return int64(b.high & MaxBlockLength) }

func (b *Block) setGenStampLengthState(genStamp uint64, size int64, state protocol.BlockState) {
	b.low = b.low&MaxBlockID | genStamp<<40
	b.high = b.high&stripedBlock | genStamp>>24<<48 | uint64(state)<<40 | uint64(size)
}

// ToDFSBlock converts the record to a dfs.Block.
func (b *Block) ToDFSBlock() dfs.Block {
	return dfs.Block{ID: b.PublicID(), GenStamp: dfs.GenStamp(b.GenStamp()), Length: b.Size()}
}

// fileWriter holds the state of an open file, like HDFS's FileUnderConstructionFeature.
type fileWriter struct {
	file       uint32 // inode slot of the open file
	tail       uint32 // tail of the file's block list, kept here while the file is open
	lease      uint32
	machine    uint32 // index of the client's host name in the string table
	prev, next uint32 // links in the list of open files under the same lease
	// truncate is the target length plus 1 while a truncate waits for block recovery, or else 0. It
	// is saved in the fsimage, so that the recovery resumes after a restart. If a rollback started
	// the truncate, KeepModTimeBit is set too.
	truncate int64
	// pipeline lists the DataNodes that the block pipelineBlock is being written to. It is never
	// modified, so checkpoint views can share it.
	pipeline      []blockrecovery.Member
	pipelineBlock dfs.BlockID
	recoveryID    dfs.GenStamp // ID of the latest lease recovery, or 0
	closedLength  int64        // the length of pipelineBlock when an append reopened it, or 0
}

// KeepModTimeBit is a flag in a pending truncate's target length. If it is set, finishing the
// truncate leaves the file's modification time unchanged.
const KeepModTimeBit = 1 << 62

// lease holds a client's name and the circular list of the files that it has open. The NameNode
// tracks renewal times separately, because they are not persisted.
type lease struct {
	// holder is the client's name, such as DFSClient_NONMAPREDUCE_-123_1. It is a copy, because an
	// op's strings point into a reused edit record.
	holder string
	// hash caches the hash of the holder's name, for updates of the namespace digest.
	hash uint64
	// first is the slot of one writer in the lease's circular list of open files. It is never 0,
	// because a lease without files is removed:
	//
	//	first -> writer A <-> writer B <-> writer C <-> (writer A)
	first uint32
	files uint32
}

// stringTable interns the user, group and host names that are in use. Images store their IDs.
type stringTable struct {
	text []string // strings by ID; ID 0 is the empty string
	hash []uint64
	// refs holds the reference counts. Unreferenced names are freed, or client host names would
	// eventually exhaust the 24-bit IDs.
	refs   []uint32
	free   []uint32
	byText map[string]uint32
	frozen bool // a checkpoint view may share the table, so copy it before writing
}

func newStringTable() stringTable {
	return stringTable{
		text:   []string{""},
		hash:   []uint64{HashString("")},
		refs:   []uint32{1},
		byText: map[string]uint32{"": 0},
	}
}

// intern returns the ID of text, adding it if necessary. The caller must then call addRef.
func (t *stringTable) intern(text string) uint32 {
	if id, ok := t.byText[text]; ok {
		return id
	}

	text = strings.Clone(text)
	id := uint32(len(t.text))
	if n := len(t.free); n > 0 {
		id, t.free = t.free[n-1], t.free[:n-1]
		t.setText(id, text)
	} else {
		t.appendString(text)
	}
	t.byText[text] = id
	return id
}

// loadNextString gives the next ID to a string from an fsimage. It returns false for a duplicate.
func (t *stringTable) loadNextString(text string) bool {
	if _, had := t.byText[text]; had {
		return false
	}
	text = strings.Clone(text)
	t.byText[text] = uint32(len(t.text))
	t.appendString(text)
	return true
}

// skipUnusedStringID marks the next string ID as free while an fsimage is loaded.
func (t *stringTable) skipUnusedStringID() {
	t.free = append(t.free, uint32(len(t.text)))
	t.appendString("")
}

func (t *stringTable) appendString(text string) {
	t.text = append(t.text, text)
	t.hash = append(t.hash, HashString(text))
	t.refs = append(t.refs, 0)
}

// setText replaces the string with the given ID.
func (t *stringTable) setText(id uint32, text string) {
	if t.frozen {
		t.text = slices.Clone(t.text)
		t.hash = slices.Clone(t.hash)
		t.frozen = false
	}
	t.text[id], t.hash[id] = text, HashString(text)
}

// internedOrClonedString returns the interned string equal to text, or else a copy of text.
func (t *stringTable) internedOrClonedString(text string) string {
	if id, ok := t.byText[text]; ok {
		return t.text[id]
	}
	return strings.Clone(text)
}

func (t *stringTable) addRef(id uint32) { t.refs[id]++ }

// dropRef decrements the reference count of an ID, and frees it at zero.
func (t *stringTable) dropRef(id uint32) {
	t.refs[id]--
	if t.refs[id] == 0 && id != 0 {
		t.freeID(id)
	}
}

// replaceRef drops a reference to the interned string whose ID is old, and takes one to the given
// text. It returns the text's ID.
func (t *stringTable) replaceRef(old uint32, text string) uint32 {
	if t.text[old] == text {
		return old
	}
	id := t.intern(text)
	t.addRef(id)
	t.dropRef(old)
	return id
}

func (t *stringTable) freeID(id uint32) {
	delete(t.byText, t.text[id])
	t.setText(id, "")
	t.free = append(t.free, id)
}

// freeUnreferenced frees all strings without references. Only loading needs it, because an image
// lists the strings before the inodes.
func (t *stringTable) freeUnreferenced() {
	for id := 1; id < len(t.text); id++ {
		if t.refs[id] == 0 && t.text[id] != "" {
			t.freeID(uint32(id))
		}
	}
}

// lacksRoomForString reports whether text is not yet interned and all string IDs are taken.
func (t *stringTable) lacksRoomForString(text string) bool {
	if len(t.text)-len(t.free) < StringIDMask {
		return false
	}
	_, ok := t.byText[text]
	return !ok
}

// UnsafeString returns a string that aliases b.
func UnsafeString(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }
