package datatransfer

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// Checksum describes a stream's checksums: one big-endian CRC for each chunk of BytesPer bytes.
// Chunks start at multiples of BytesPer in the block, and only the last may be shorter.
type Checksum struct {
	Type     dfs.ChecksumType
	BytesPer uint32
}

// DefaultChecksum is the default for replicas: CRC32C over 512-byte chunks.
var DefaultChecksum = Checksum{Type: dfs.ChecksumCRC32C, BytesPer: dfs.BytesPerChecksum}

// MaxBytesPerChecksum limits the chunk size, so that a chunk always fits into a packet.
const MaxBytesPerChecksum = dfs.MaxPacket / 2

// Validate returns an error if the chunk size or the checksum type is unsupported.
func (c Checksum) Validate() error {
	if c.BytesPer == 0 || c.BytesPer > MaxBytesPerChecksum {
		return fmt.Errorf("datatransfer: checksum over %d bytes: %w", c.BytesPer, ErrFrame)
	}
	if c.Type > dfs.ChecksumCRC32C {
		return fmt.Errorf("datatransfer: checksum type %d: %w", c.Type, ErrFrame)
	}
	return nil
}

// Size returns the number of checksum bytes for n data bytes that start at a chunk boundary.
func (c Checksum) Size(n int) int {
	if c.Type == dfs.ChecksumNull {
		return 0
	}
	return (n + int(c.BytesPer) - 1) / int(c.BytesPer) * checksumBytes
}

// Sum returns the CRC of one chunk.
func (c Checksum) Sum(chunk []byte) uint32 {
	if c.Type == dfs.ChecksumCRC32 {
		return crc32.ChecksumIEEE(chunk)
	}
	return crc32.Update(0, protocol.Castagnoli, chunk)
}

// ComputeSums writes the checksums of data to sums, which must have Size(len(data)) bytes. data
// must start at a chunk boundary.
func (c Checksum) ComputeSums(sums, data []byte) {
	chunkSize := int(c.BytesPer)
	for len(sums) >= checksumBytes && len(data) > 0 {
		n := min(chunkSize, len(data))
		binary.BigEndian.PutUint32(sums, c.Sum(data[:n]))
		sums, data = sums[checksumBytes:], data[n:]
	}
}

// Verify checks data, which must start at a chunk boundary, against sums. It returns the offset in
// data of the first corrupt chunk, or -1. A wrong number of checksums counts as corruption of the
// first chunk. With ChecksumNull all data is accepted.
func (c Checksum) Verify(sums, data []byte) (corruptOffset int) {
	if c.Type == dfs.ChecksumNull {
		return -1
	}
	if len(sums) != c.Size(len(data)) {
		return 0
	}

	chunkSize := int(c.BytesPer)
	offset := 0

	// Fast path that checks the checksum type once, not per chunk.
	if c.Type == dfs.ChecksumCRC32C {
		for ; len(data)-offset >= chunkSize; offset += chunkSize {
			if crc32.Update(0, protocol.Castagnoli, data[offset:offset+chunkSize]) != binary.BigEndian.Uint32(sums) {
				return offset
			}
			sums = sums[checksumBytes:]
		}
	}

	for offset < len(data) {
		n := min(chunkSize, len(data)-offset)
		if c.Sum(data[offset:offset+n]) != binary.BigEndian.Uint32(sums) {
			return offset
		}
		sums, offset = sums[checksumBytes:], offset+n
	}
	return -1
}
