package token

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"redoubt/dfs"
)

// KindBlock is the kind of block tokens.
const KindBlock = "HDFS_BLOCK_TOKEN"

// Modes is the set of access modes that a block token grants.
type Modes uint8

// The access modes, in the order of their wire numbers.
const (
	ModeRead    Modes = 1 << iota // permits READ_BLOCK, BLOCK_CHECKSUM and getReplicaVisibleLength
	ModeWrite                     // permits WRITE_BLOCK
	ModeCopy                      // permits TRANSFER_BLOCK and COPY_BLOCK
	ModeReplace                   // permits REPLACE_BLOCK
)

var modeNames = [...]string{"READ", "WRITE", "COPY", "REPLACE"}

func (m Modes) names() (names []string) {
	for bit, name := range modeNames {
		if m&(1<<bit) != 0 {
			names = append(names, name)
		}
	}
	return names
}

// String returns the modes as a list, such as "READ, COPY".
func (m Modes) String() string { return strings.Join(m.names(), ", ") }

// Block is the identifier of a block token (BlockTokenIdentifier in HDFS).
type Block struct {
	Expiry int64 // expiry time in Unix ms
	KeyID  int32 // ID of the signing key
	User   string
	Pool   string
	ID     dfs.BlockID
	Modes  Modes
	// Types and Storages are the storage types and IDs that may be written. Empty allows all.
	Types    []dfs.StorageType
	Storages []string
}

// maxBlockIdentifier limits the identifier size that is parsed for an unauthenticated peer.
const maxBlockIdentifier = 8 << 10

// Encode returns the identifier as protobuf, or in the legacy format that is Hadoop's default.
func (b *Block) Encode(useProtobuf bool) []byte {
	out := make([]byte, 0, 48+len(b.User)+len(b.Pool)+56*len(b.Storages))
	if useProtobuf {
		return b.appendProtobuf(out)
	}
	out = appendVLong(appendVLong(out, b.Expiry), int64(b.KeyID))
	out = appendVLong(appendString(appendString(out, b.User), b.Pool), int64(b.ID))
	modes := b.Modes.names()
	out = appendVLong(out, int64(len(modes)))
	for _, name := range modes {
		out = appendText(out, name)
	}
	out = appendVLong(out, int64(len(b.Types)))
	for _, t := range b.Types {
		out = appendText(out, t.String())
	}
	out = appendVLong(out, int64(len(b.Storages)))
	for _, s := range b.Storages {
		out = appendString(out, s)
	}
	return out
}

func (b *Block) appendProtobuf(out []byte) []byte {
	number := func(num protowire.Number, v uint64) {
		out = protowire.AppendVarint(protowire.AppendTag(out, num, protowire.VarintType), v)
	}
	text := func(num protowire.Number, s string) {
		out = protowire.AppendString(protowire.AppendTag(out, num, protowire.BytesType), s)
	}
	number(1, uint64(b.Expiry))
	number(2, uint64(uint32(b.KeyID)))
	text(3, b.User)
	text(4, b.Pool)
	number(5, uint64(b.ID))
	for bit := range modeNames {
		if b.Modes&(1<<bit) != 0 {
			number(6, uint64(bit+1))
		}
	}
	for _, t := range b.Types {
		number(7, uint64(t))
	}
	for _, s := range b.Storages {
		text(8, s)
	}
	return out
}

// appendString appends s with a four-byte length prefix.
func appendString(b []byte, s string) []byte {
	return append(binary.BigEndian.AppendUint32(b, uint32(len(s))), s...)
}

// readString reads a string with a four-byte length prefix. It accepts length -1 (Java's null),
// which Hadoop's balancer sends.
func (r *writableReader) readString() string {
	head := r.readN(4)
	if r.failed {
		return ""
	}
	if n := int32(binary.BigEndian.Uint32(head)); n != -1 {
		return string(r.readN(int64(n)))
	}
	return ""
}

// ParseBlockIdentifier decodes an identifier in either format. Errors are dfs.InvalidToken.
func ParseBlockIdentifier(identifier []byte) (*Block, error) {
	r := writableReader{b: identifier, failed: len(identifier) == 0 || len(identifier) > maxBlockIdentifier}
	b := new(Block)
	switch {
	case r.failed:
	case int8(identifier[0]) > 0: // a positive first byte means protobuf, not the legacy format
		r.readProtobufBlockIdentifier(b)
	default:
		r.readLegacyBlockIdentifier(b)
	}
	return b, r.checkFullyDecoded("identifier of a block token")
}

// readLegacyBlockIdentifier reads a block token identifier in Hadoop's Writable format. Hadoop 2
// omits all fields after the access modes.
func (r *writableReader) readLegacyBlockIdentifier(b *Block) {
	*b = Block{Expiry: r.readVLong(), KeyID: int32(r.readVLong()), User: r.readString(), Pool: r.readString(), ID: dfs.BlockID(r.readVLong())}
	for n := r.readVLong(); n > 0 && !r.failed; n-- {
		if bit := slices.Index(modeNames[:], r.readText()); bit >= 0 {
			b.Modes |= 1 << bit
		}
	}
	if len(r.b) == 0 {
		return
	}
	for n := r.readVLong(); n > 0 && !r.failed; n-- {
		t, _ := dfs.ParseStorageType(r.readText()) // an unknown storage type parses as 0, which matches no volume
		b.Types = append(b.Types, t)
	}
	for n := r.readVLong(); n > 0 && !r.failed; n-- {
		b.Storages = append(b.Storages, r.readString())
	}
	if len(r.b) > 0 {
		r.readBytes() // skip the protection level; the DataNode uses its own settings
	}
}

func (r *writableReader) readProtobufBlockIdentifier(b *Block) {
	for len(r.b) > 0 && !r.failed {
		num, typ, n := protowire.ConsumeField(r.b)
		field := r.readN(int64(n))
		if r.failed {
			return
		}
		_, _, tag := protowire.ConsumeTag(field)
		switch typ {
		case protowire.VarintType:
			v, _ := protowire.ConsumeVarint(field[tag:])
			b.setProtobufVarintField(num, v)
		case protowire.BytesType:
			s, _ := protowire.ConsumeString(field[tag:])
			b.setProtobufStringField(num, s)
		}
	}
}

func (b *Block) setProtobufVarintField(num protowire.Number, v uint64) {
	switch num {
	case 1:
		b.Expiry = int64(v)
	case 2:
		b.KeyID = int32(v)
	case 5:
		b.ID = dfs.BlockID(v)
	case 6:
		if 1 <= v && v <= uint64(len(modeNames)) {
			b.Modes |= 1 << (v - 1)
		}
	case 7:
		b.Types = append(b.Types, dfs.StorageType(v))
	}
}

func (b *Block) setProtobufStringField(num protowire.Number, s string) {
	switch num {
	case 3:
		b.User = s
	case 4:
		b.Pool = s
	case 8:
		b.Storages = append(b.Storages, s)
	}
}

// String formats the identifier as in Hadoop's messages. Long names are truncated, because
// identifiers are untrusted.
func (b *Block) String() string {
	return fmt.Sprintf("block_token_identifier (expiryDate=%d, keyId=%d, userId=%.100s, blockPoolId=%.100s, blockId=%d, access modes=[%v])",
		b.Expiry, b.KeyID, b.User, b.Pool, int64(b.ID), b.Modes)
}
