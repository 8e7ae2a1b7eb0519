package editlog

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// Version is the newest segment format version that this package reads and writes. It adds Raft
// entries to versionStandalone, which a non-HA NameNode writes and which is the oldest one supported.
const (
	Version           = 3
	versionStandalone = 2
)

// The segment header fills the first headerSize bytes. Integers are little-endian.
//
//	 0   8  magic "RDBTEDIT"
//	 8   4  version
//	12   4  offset of the first batch: headerSize
//	16   8  TxID of the first record
//	24   8  epoch: grows with every start of the writing process
//	32   4  namespace id
//	36   8  creation time of the namespace, ms
//	44   8  preallocation chunk size in bytes, 0 if none
//	52   1+n  cluster id: length, bytes
//	 .   1+n  block pool id: length, bytes
//	 .      zeroes
//	508  4  CRC32C of bytes 0..507
const (
	headerSize   = 512
	headerCRC    = headerSize - 4
	fillOffset   = 44
	idsOffset    = 52
	maxIDsLength = headerCRC - idsOffset - 2 // maximum combined length of the cluster and pool IDs
)

var segmentMagic = [8]byte{'R', 'D', 'B', 'T', 'E', 'D', 'I', 'T'}

// A batch is a header and a payload, zero-padded to a multiple of 8 bytes.
//
//	 0   4  magic "BTCH"
//	 4   4  payload length
//	 8   8  TxID of the first record
//	16   4  record count
//	20   4  flags: 1 = the payload has a DigestMark; 2 = an earlier preallocation was incomplete;
//	        4 = end of segment, the rest was truncated; 8 = the payload starts with a Raft entry
//	24   8  sync marker: the file was synced up to this offset before the batch was written.
//	        It is less than the batch's offset if several batches shared one sync
//	32   8  offset of this batch in the file
//	40   4  CRC32C of the payload and padding
//	44   4  CRC32C of bytes 0..43, seeded with the segment header's CRC
//
// The seed and the offset bind a batch to its segment and position, so that stale or misdirected
// writes are not mistaken for a batch. The header has its own checksum so that its sync marker can
// be trusted even if the payload is torn.
//
// The payload consists of an optional Raft entry, an optional hash of the namespace state (a
// DigestMark), and the records, in that order. The entry is 20 bytes: index and term (8 each), kind
// and voters (2 each). The DigestMark is 24 bytes: a TxID and the hash after that transaction. A
// record is a uvarint length followed by its bytes.
const (
	batchHeaderSize   = 48
	batchMagic        = 0x48435442 // the ASCII bytes "BTCH"
	batchAlign        = 8
	entrySize         = 20
	markSize          = 24
	flagMark          = 1
	flagShortPrealloc = 2
	flagEndOfSegment  = 4
	flagEntry         = 8
	knownFlags        = flagMark | flagShortPrealloc | flagEndOfSegment | flagEntry
)

// MaxBatchBytes is the maximum payload of a batch. A record of dfs.MaxRecord bytes fits.
const MaxBatchBytes = dfs.MaxRecord + 1<<20

// Header is the decoded header of a segment.
type Header struct {
	Version uint32
	First   dfs.TxID
	Epoch   uint64
	Cluster dfs.ClusterInfo
	Fill    int64 // preallocation chunk size in bytes; 0 if none
}

// encodeSegmentHeader encodes h in headerSize bytes. Its cluster and block pool IDs must have
// passed validateClusterIDLengths.
func encodeSegmentHeader(h Header) []byte {
	b := make([]byte, headerSize)
	copy(b, segmentMagic[:])
	le := binary.LittleEndian
	le.PutUint32(b[8:], h.Version)
	le.PutUint32(b[12:], headerSize)
	le.PutUint64(b[16:], uint64(h.First))
	le.PutUint64(b[24:], h.Epoch)
	le.PutUint32(b[32:], h.Cluster.NamespaceID)
	le.PutUint64(b[36:], uint64(h.Cluster.CTime))
	le.PutUint64(b[fillOffset:], uint64(h.Fill))

	offset := idsOffset
	for _, id := range []string{h.Cluster.ClusterID, h.Cluster.PoolID} {
		b[offset] = byte(len(id))
		offset += 1 + copy(b[offset+1:], id)
	}

	le.PutUint32(b[headerCRC:], crc32.Checksum(b[:headerCRC], protocol.Castagnoli))
	return b
}

// matchesChecksumWithKnownVersion reports whether a header would match its checksum if it had one
// of the supported versions. That tells a corrupt version field from a newer format.
func matchesChecksumWithKnownVersion(header []byte) bool {
	if len(header) < headerSize {
		return false
	}
	b := bytes.Clone(header[:headerCRC])
	for version := uint32(versionStandalone); version <= Version; version++ {
		binary.LittleEndian.PutUint32(b[8:], version)
		if crc32.Checksum(b, protocol.Castagnoli) == binary.LittleEndian.Uint32(header[headerCRC:]) {
			return true
		}
	}
	return false
}

// decodeSegmentHeader checks the magic number, the version and the checksum, in that order, and
// decodes the header. It does not check which cluster the segment belongs to.
func decodeSegmentHeader(b []byte) (header Header, headerChecksum uint32, err error) {
	le := binary.LittleEndian
	if len(b) < 12 || !bytes.Equal(b[:8], segmentMagic[:]) {
		return header, 0, ErrNotEditLog
	}

	header.Version = le.Uint32(b[8:])
	if header.Version > Version && matchesChecksumWithKnownVersion(b) {
		return header, 0, corruptionErrorf("header has the corrupt version %d", header.Version)
	}
	if header.Version > Version {
		return header, 0, &VersionError{Version: header.Version}
	}

	if len(b) < headerSize {
		return header, 0, corruptionErrorf("header is truncated")
	}
	headerChecksum = crc32.Checksum(b[:headerCRC], protocol.Castagnoli)
	if got := le.Uint32(b[headerCRC:]); got != headerChecksum {
		return header, 0, corruptionErrorf("header checksum is %08x, computed %08x", got, headerChecksum)
	}
	if header.Version < versionStandalone {
		return header, 0, &VersionError{Version: header.Version}
	}

	header.First = dfs.TxID(le.Uint64(b[16:]))
	header.Epoch = le.Uint64(b[24:])
	header.Cluster.NamespaceID = le.Uint32(b[32:])
	header.Cluster.CTime = int64(le.Uint64(b[36:]))
	header.Fill = int64(le.Uint64(b[fillOffset:]))

	offset := idsOffset
	for _, id := range []*string{&header.Cluster.ClusterID, &header.Cluster.PoolID} {
		length := int(b[offset])
		if offset+1+length > headerCRC {
			return header, 0, corruptionErrorf("header holds an id of %d bytes", length)
		}
		*id = string(b[offset+1 : offset+1+length])
		offset += 1 + length
		if offset >= headerCRC {
			return header, 0, corruptionErrorf("header ids are too long")
		}
	}
	return header, headerChecksum, nil
}

func validateClusterIDLengths(c dfs.ClusterInfo) error {
	if len(c.ClusterID) > 255 || len(c.PoolID) > 255 || len(c.ClusterID)+len(c.PoolID) >= maxIDsLength {
		return dfs.Errorf(dfs.IllegalArgument, "editlog: cluster id and pool id have %d and %d bytes: too long",
			len(c.ClusterID), len(c.PoolID))
	}
	return nil
}

// batchHeader is a decoded batch header.
type batchHeader struct {
	payload    uint32
	first      dfs.TxID
	count      uint32
	flags      uint32
	syncMarker int64
	offset     int64
	checksum   uint32
}

func (h *batchHeader) encode(b []byte, crcSeed uint32) {
	le := binary.LittleEndian
	le.PutUint32(b[0:], batchMagic)
	le.PutUint32(b[4:], h.payload)
	le.PutUint64(b[8:], uint64(h.first))
	le.PutUint32(b[16:], h.count)
	le.PutUint32(b[20:], h.flags)
	le.PutUint64(b[24:], uint64(h.syncMarker))
	le.PutUint64(b[32:], uint64(h.offset))
	le.PutUint32(b[40:], h.checksum)
	le.PutUint32(b[44:], crc32.Update(crcSeed, protocol.Castagnoli, b[:44]))
}

// decode decodes a batch header and reports whether it is valid at the given segment offset. It
// range-checks the length and offsets, so it cannot cause a read outside the file.
func (h *batchHeader) decode(b []byte, crcSeed uint32, offset int64) bool {
	le := binary.LittleEndian
	if le.Uint32(b) != batchMagic || le.Uint32(b[44:]) != crc32.Update(crcSeed, protocol.Castagnoli, b[:44]) {
		return false
	}

	h.payload = le.Uint32(b[4:])
	h.first = dfs.TxID(le.Uint64(b[8:]))
	h.count = le.Uint32(b[16:])
	h.flags = le.Uint32(b[20:])
	h.syncMarker = int64(le.Uint64(b[24:]))
	h.offset = int64(le.Uint64(b[32:]))
	h.checksum = le.Uint32(b[40:])

	hasValidMarker := h.syncMarker >= headerSize && h.syncMarker <= offset
	return h.offset == offset && hasValidMarker && h.payload <= MaxBatchBytes
}

// paddedBatchSize returns the length of the batch in the file, including header and padding.
func (h *batchHeader) paddedBatchSize() int64 {
	return roundUpToBatchAlignment(batchHeaderSize + int64(h.payload))
}

func roundUpToBatchAlignment(n int64) int64 { return (n + batchAlign - 1) &^ (batchAlign - 1) }
