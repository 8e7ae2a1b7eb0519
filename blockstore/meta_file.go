package blockstore

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/raid"
)

// A meta file has the same format as in HDFS:
//
//	0  2  version, big-endian, 1
//	2  1  checksum type: 1 CRC32, 2 CRC32C
//	3  4  bytes per checksum, big-endian
//	7  4  checksum of chunk 0, big-endian, followed by one per further chunk
//
// The last chunk may be partial. For Hadoop's type 0, NULL, see addMissingChecksums.
const (
	metaVersion    = 1
	metaHeaderSize = 7
	checksumSize   = 4
	maxChunkSize   = 8 << 20
)

// chunkChecksummer computes a replica's chunk checksums, like DataChecksum in HDFS. The client
// chooses the algorithm and chunk size, so they vary between replicas.
//
// A CRC can be extended as its chunk grows, and the CRC of a block can be derived from the chunk
// CRCs without reading the data.
type chunkChecksummer struct {
	kind  dfs.ChecksumType
	chunk int64
	table *crc32.Table
}

func newChunkChecksummer(kind dfs.ChecksumType, chunkSize int) (chunkChecksummer, error) {
	c := chunkChecksummer{kind: kind, chunk: int64(chunkSize)}
	switch kind {
	case dfs.ChecksumCRC32:
		c.table = crc32.IEEETable
	case dfs.ChecksumCRC32C:
		c.table = protocol.Castagnoli
	default:
		return c, dfs.Errorf(dfs.Unsupported, "checksum type %d is not supported", kind)
	}

	if chunkSize < 1 || chunkSize > maxChunkSize {
		return c, dfs.Errorf(dfs.IllegalArgument, "%d bytes per checksum, must be 1 to %d",
			chunkSize, maxChunkSize)
	}
	return c, nil
}

func (c chunkChecksummer) encodeMetaHeader() []byte {
	h := make([]byte, metaHeaderSize)
	binary.BigEndian.PutUint16(h, metaVersion)
	h[2] = byte(c.kind)
	binary.BigEndian.PutUint32(h[3:], uint32(c.chunk))
	return h
}

// parseMetaHeader returns the checksum type and chunk size stored in a meta file's header.
func parseMetaHeader(header []byte) (chunkChecksummer, error) {
	if len(header) < metaHeaderSize {
		return chunkChecksummer{}, fmt.Errorf("meta file ends after %d bytes, inside its header", len(header))
	}
	if version := binary.BigEndian.Uint16(header); version != metaVersion {
		return chunkChecksummer{}, fmt.Errorf("meta file has unsupported version %d", version)
	}

	chunkSize := binary.BigEndian.Uint32(header[3:])
	if chunkSize > maxChunkSize {
		return chunkChecksummer{}, fmt.Errorf("meta file has %d bytes per checksum", chunkSize)
	}
	return newChunkChecksummer(dfs.ChecksumType(header[2]), int(chunkSize))
}

func (c chunkChecksummer) chunkCount(length int64) int64 { return (length + c.chunk - 1) / c.chunk }

func (c chunkChecksummer) alignDownToChunk(off int64) int64 { return off - off%c.chunk }

// metaFileSize returns the size of the meta file for length bytes of data.
func (c chunkChecksummer) metaFileSize(length int64) int64 {
	return metaHeaderSize + checksumSize*c.chunkCount(length)
}

func (c chunkChecksummer) computeCRC(b []byte) uint32 { return crc32.Checksum(b, c.table) }

func (c chunkChecksummer) extendCRC(crc uint32, b []byte) uint32 {
	return crc32.Update(crc, c.table, b)
}

// firstCorruptChunk returns the index of the first chunk of data that does not match sums, or -1.
func (c chunkChecksummer) firstCorruptChunk(data, sums []byte) int {
	for i := 0; len(data) > 0; i++ {
		n := min(len(data), int(c.chunk))
		if crc32.Checksum(data[:n], c.table) != binary.BigEndian.Uint32(sums[checksumSize*i:]) {
			return i
		}
		data = data[n:]
	}
	return -1
}

func chunkChecksumAt(sums []byte, i int64) uint32 {
	return binary.BigEndian.Uint32(sums[checksumSize*i:])
}

func putChunkChecksum(sums []byte, i int64, crc uint32) {
	binary.BigEndian.PutUint32(sums[checksumSize*i:], crc)
}

func (c chunkChecksummer) crcPolynomial() raid.Polynomial {
	if c.kind == dfs.ChecksumCRC32 {
		return raid.CRC32
	}
	return raid.CRC32C
}
