package protocol

import (
	"crypto/sha256"
	"encoding/hex"

	"redoubt/dfs"
)

// BlockDigest is the SHA-256 of a block's data, used to verify RAID-5 reconstruction. A CRC32C is
// not enough: a malicious writer could change a block without changing its CRC, and so corrupt
// other users' blocks that share its parity block. The zero value means unknown. Groups that
// release 0.1.0 formed have no digests, and no upgrade adds them.
type BlockDigest [sha256.Size]byte

// IsZero reports whether d is the zero value, which means that the block's SHA-256 is unknown.
func (d BlockDigest) IsZero() bool { return d == BlockDigest{} }

// Contradicts reports whether two block digests differ. It returns false if either is unknown
// (zero).
func (d BlockDigest) Contradicts(other BlockDigest) bool {
	return !d.IsZero() && !other.IsZero() && d != other
}

// String returns the digest in hexadecimal, or "" if it is unknown.
func (d BlockDigest) String() string {
	if d.IsZero() {
		return ""
	}
	return hex.EncodeToString(d[:])
}

// MarshalText implements encoding.TextMarshaler.
func (d BlockDigest) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// ParityMember is one of the data blocks that a RAID-5 parity block protects. It records the
// block's checksum format, so that a reconstructed replica gets the same block checksum as the lost
// one.
type ParityMember struct {
	Block    dfs.Block
	CRC      uint32 // CRC32C of the block's data, whatever its chunk checksum type
	Checksum dfs.ChecksumType
	BytesPer int
	// Departed means that the block's file was deleted. The block is kept, because reconstructing
	// the parity group's other blocks requires it. The "fs oiv" command prints this field's name.
	Departed bool
	Digest   BlockDigest `json:",omitzero"`
}

// ParityGroup is a RAID-5 group: data blocks (Members) and a parity block that is their XOR. The ID
// of the parity block identifies the group.
type ParityGroup struct {
	Parity  dfs.Block
	CRC     uint32 // CRC32C of the parity block
	Data    int    // maximum number of data blocks in the parity group
	Members []ParityMember
	Digest  BlockDigest // SHA-256 of the parity block
}

// GroupChange describes how one edit log transaction changes RAID-5 parity groups (see
// ParityGroup).
type GroupChange struct {
	Parity  dfs.Block   // the parity block that the edit allocated or refers to
	Group   ParityGroup // the parity group after the edit; its Parity.ID is 0 if there is none
	Removed []dfs.Block // blocks that the edit made obsolete, such as the old parity block
	Left    []dfs.Block // file blocks that the edit removed from their parity group
}

// BlockMeta is the information about a block that the block manager needs from the namespace.
type BlockMeta struct {
	GenStamp    dfs.GenStamp
	Length      int64 // block length; final only once the block is committed or complete
	Replication uint16
	Policy      uint8 // effective storage policy ID
	State       BlockState
	Kind        BlockKind     // whether this is a file block, a parity block or a deleted file's block
	Group       dfs.BlockID   // ID of the parity block that protects this block; 0 if none
	EC          *dfs.ECPolicy // erasure coding policy; nil unless the block is striped
	// AppendedAt is the file's modification time in Unix ms, if this is an ungrouped last block
	// under a parity policy that continues a short block and can still grow. Otherwise it is 0.
	AppendedAt int64
}

// BlockKind is the role of a block in the namespace. The zero value is a file block.
type BlockKind uint8

const (
	BlockOfFile BlockKind = 0 // the block belongs to a file, and possibly to a parity group
	// BlockOfDeletedFile is a block that outlives its file, because it is still needed to
	// reconstruct the other blocks of its RAID-5 parity group.
	BlockOfDeletedFile BlockKind = 1
	BlockOfParity      BlockKind = 2 // a RAID-5 parity block: the XOR of several data blocks
)

func (k BlockKind) String() string {
	switch k {
	case BlockOfDeletedFile:
		return "departed"
	case BlockOfParity:
		return "parity"
	}
	return "file"
}
