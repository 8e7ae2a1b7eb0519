package fsimage

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/hashicorp/go-msgpack/v2/codec"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// Version is the format version that this package writes. It also reads all earlier versions.
const Version = 1

// An image is: header, chunks without gaps, index, footer. Integers are little-endian.
//
// Header:
//
//	 0  8  magic "RDBTIMAG"
//	 8  4  version
//	12  4  CRC32C of bytes 0..11
//
// Footer, the last bytes of the file:
//
//	 0  8  offset of the index
//	 8  8  length of the index
//	16  4  CRC32C of the index
//	20  4  CRC32C of bytes 0..19
//	24  8  magic "RDBTIEND"
//
// The index is one msgpack array (type index below). It lists each section's chunks in the order in
// which they were emitted. In the file, chunks of several sections may be mixed:
//
//	header | inodes 0 | inodes 1 | strings 0 | inodes 2 | ... | index | footer
//
// The index comes last because the writer never seeks and learns the chunk offsets only as it
// writes. A truncated file has no footer, which the reader checks right after the header.
const (
	headerSize = 16
	footerSize = 32
)

// MaxChunk is the maximum uncompressed size of a chunk in bytes.
const MaxChunk = 64 << 20

var (
	imageMagic  = []byte("RDBTIMAG")
	footerMagic = []byte("RDBTIEND")
)

// The ways in which a chunk can be stored: uncompressed, or compressed with zstd.
const (
	storedRaw  = 0
	storedZstd = 1
)

// index lists an image's sections and chunks. It is encoded as a msgpack array.
type index struct {
	_struct   bool `codec:",toarray"` //lint:ignore U1000 the codec reads its tag
	TxID      uint64
	Digest    []byte
	ClusterID string
	PoolID    string
	Namespace uint32
	CTime     int64
	Sections  []section
}

// section is the entry in an fsimage's index that lists the chunks of one section.
type section struct {
	_struct bool `codec:",toarray"` //lint:ignore U1000 the codec reads its tag
	Name    string
	Chunks  []chunk
}

// chunk records the location and encoding of a chunk. CRC covers the stored bytes, so corruption is
// detected before decompression.
type chunk struct {
	_struct bool `codec:",toarray"` //lint:ignore U1000 the codec reads its tag
	Offset  int64
	Stored  int64 // size of the chunk in the file, in bytes
	Raw     int64 // uncompressed size in bytes
	CRC     uint32
	How     uint8
}

// ErrNotImage indicates that a file does not start with the image magic number.
var ErrNotImage = errors.New("fsimage: not an image (wrong magic)")

// VersionError indicates that an image has an unsupported format version.
type VersionError struct {
	Image   string
	Version uint32
}

func (e *VersionError) Error() string {
	return fmt.Sprintf("fsimage: %s: unsupported version %d (this program reads up to %d): "+
		"run the newer release that wrote it",
		e.Image, e.Version, Version)
}

// ClusterError indicates that an image belongs to another cluster.
type ClusterError struct {
	Image     string
	Got, Want dfs.ClusterInfo
}

func (e *ClusterError) Error() string {
	return fmt.Sprintf("fsimage: %s belongs to cluster %s pool %s namespace %d, "+
		"not to cluster %s pool %s namespace %d",
		e.Image, e.Got.ClusterID, e.Got.PoolID, e.Got.NamespaceID,
		e.Want.ClusterID, e.Want.PoolID, e.Want.NamespaceID)
}

// CorruptError identifies the corrupt part of an image. It wraps a *dfs.Error of kind dfs.Corrupt.
type CorruptError struct {
	Image   string // path of the image file
	Section string // corrupt section; "" for the header, index or footer
	Chunk   int
	Offset  int64
	Err     error
}

func (e *CorruptError) Error() string {
	if e.Section == "" {
		return fmt.Sprintf("fsimage: %s: corrupt at offset %d: %v", e.Image, e.Offset, e.Err)
	}
	return fmt.Sprintf("fsimage: %s: corrupt in section %s, chunk %d, offset %d: %v",
		e.Image, e.Section, e.Chunk, e.Offset, e.Err)
}

func (e *CorruptError) Unwrap() error { return e.Err }

func corruptionErrorf(format string, args ...any) error {
	return dfs.Errorf(dfs.Corrupt, format, args...)
}

func encodeImageHeader() []byte {
	b := binary.LittleEndian.AppendUint32(slices.Clone(imageMagic), Version)
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, protocol.Castagnoli))
}

// decodeImageHeader checks the magic number, then the version, then the checksum. This order keeps
// an image of a newer version from being reported as corrupt and quarantined. A header that still
// has this version's checksum is not newer: its version field is corrupt.
func decodeImageHeader(b []byte) error {
	le := binary.LittleEndian
	if len(b) < 12 || !bytes.Equal(b[:8], imageMagic) {
		return ErrNotImage
	}
	if v := le.Uint32(b[8:]); v > Version && !bytes.Equal(b[12:], encodeImageHeader()[12:]) {
		return &VersionError{Version: v}
	}
	if len(b) < headerSize {
		return corruptionErrorf("header is truncated")
	}
	if want, got := le.Uint32(b[12:]), crc32.Checksum(b[:12], protocol.Castagnoli); want != got {
		return corruptionErrorf("header checksum is %08x, computed %08x", want, got)
	}
	return nil
}

func encodeImageFooter(indexOffset int64, encodedIndex []byte) []byte {
	le := binary.LittleEndian
	b := le.AppendUint64(nil, uint64(indexOffset))
	b = le.AppendUint64(b, uint64(len(encodedIndex)))
	b = le.AppendUint32(b, crc32.Checksum(encodedIndex, protocol.Castagnoli))
	b = le.AppendUint32(b, crc32.Checksum(b, protocol.Castagnoli))
	return append(b, footerMagic...)
}

// decodeImageFooter returns the offset, length and CRC of an image's section index. The index must
// end where the footer begins.
func decodeImageFooter(b []byte, fileSize int64) (indexOffset, indexLength int64, crc uint32, err error) {
	le := binary.LittleEndian
	if !bytes.Equal(b[24:], footerMagic) {
		return 0, 0, 0, corruptionErrorf("footer is missing: the file was truncated")
	}
	if want, got := le.Uint32(b[20:]), crc32.Checksum(b[:20], protocol.Castagnoli); want != got {
		return 0, 0, 0, corruptionErrorf("footer checksum is %08x, computed %08x", want, got)
	}

	indexOffset, indexLength = int64(le.Uint64(b)), int64(le.Uint64(b[8:]))
	footerOffset := fileSize - footerSize
	if indexOffset < headerSize || indexOffset > footerOffset || indexLength != footerOffset-indexOffset {
		return 0, 0, 0, corruptionErrorf("footer puts the index at %d, %d bytes long, in a file of %d",
			indexOffset, indexLength, fileSize)
	}
	return indexOffset, indexLength, le.Uint32(b[16:]), nil
}

func newMsgpackHandle() *codec.MsgpackHandle {
	h := new(codec.MsgpackHandle)
	h.WriteExt = true
	return h
}

func (in *index) encode() ([]byte, error) {
	var b []byte
	if err := codec.NewEncoderBytes(&b, newMsgpackHandle()).Encode(in); err != nil {
		return nil, fmt.Errorf("fsimage: encode index: %w", err)
	}
	return b, nil
}

// decodeSectionIndex decodes and validates the index found at indexOffset in the image. The chunks
// must exactly fill the space between header and index, so that every byte is covered by a
// checksum.
func decodeSectionIndex(b []byte, indexOffset int64) (*index, error) {
	decoded := new(index)
	decoder := codec.NewDecoderBytes(b, newMsgpackHandle())
	if err := decoder.Decode(decoded); err != nil {
		return nil, corruptionErrorf("index: %v", err)
	}
	if decoder.NumBytesRead() != len(b) {
		return nil, corruptionErrorf("index has %d trailing bytes", len(b)-decoder.NumBytesRead())
	}
	if len(decoded.Digest) != len(dfs.Digest{}) {
		return nil, corruptionErrorf("index holds a digest of %d bytes", len(decoded.Digest))
	}

	names := make(map[string]bool)
	var chunks []chunk
	for _, s := range decoded.Sections {
		if names[s.Name] {
			return nil, corruptionErrorf("index holds section %s twice", s.Name)
		}
		names[s.Name] = true
		chunks = append(chunks, s.Chunks...)
	}

	slices.SortFunc(chunks, func(a, b chunk) int {
		return cmp.Or(cmp.Compare(a.Offset, b.Offset), cmp.Compare(a.Stored, b.Stored))
	})
	end := int64(headerSize)
	for _, c := range chunks {
		hasValidExtent := c.Offset == end && c.Stored >= 0 && c.Stored <= indexOffset-end
		hasValidRawSize := c.Raw >= 0 && c.Raw <= MaxChunk
		hasValidEncoding := c.How == storedZstd || (c.How == storedRaw && c.Raw == c.Stored)
		if !hasValidExtent || !hasValidRawSize || !hasValidEncoding {
			return nil, corruptionErrorf("index holds an invalid chunk: %d bytes at %d for %d, stored as %d",
				c.Stored, c.Offset, c.Raw, c.How)
		}
		end += c.Stored
	}
	if end != indexOffset {
		return nil, corruptionErrorf("bytes %d to %d belong to no chunk", end, indexOffset)
	}
	return decoded, nil
}

func (in *index) imageInfo() Info {
	return Info{
		TxID:   dfs.TxID(in.TxID),
		Digest: dfs.Digest(in.Digest),
		Cluster: dfs.ClusterInfo{
			ClusterID:   in.ClusterID,
			PoolID:      in.PoolID,
			NamespaceID: in.Namespace,
			CTime:       in.CTime,
		},
	}
}
