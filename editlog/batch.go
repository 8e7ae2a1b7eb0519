package editlog

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// DigestMark is a hash of the namespace state after transaction TxID. It is stored in the edit log,
// in a batch that comes after that transaction.
type DigestMark struct {
	TxID   dfs.TxID
	Digest dfs.Digest
}

// Entry is the Raft metadata of a batch in a replicated log.
type Entry struct {
	Index uint64 // Raft log index; consecutive across batches
	Term  uint64 // term of the leader that appended the batch
	// Kind is 0 for state machine records. Any other kind is a Raft control entry: a single record
	// that consumes a TxID but is not an edit.
	Kind uint16
	// Voters is the Raft group's new number of voting members, or 0 if it is unchanged.
	Voters uint16
}

// Batch collects edit log records to be appended together. Call Reset first, even on a zero Batch.
// Then call SetRaftEntry and SetDigestMark if needed, in that order, and finally Add.
//
// Writing a batch encodes a header that is valid only for one segment and offset. Adding a record
// afterwards discards that header.
type Batch struct {
	buf      []byte // batch header followed by the payload, padded once encoded for writing
	first    dfs.TxID
	count    uint32
	flags    uint32
	sealed   bool
	payload  int // payload length in bytes, set when the batch is encoded for writing
	position segmentPosition
}

// segmentPosition holds the inputs of a batch header that depend on where the batch is written: in
// which segment file, and at which offset.
type segmentPosition struct {
	seed       uint32 // CRC of the segment header, which ties the batch to its segment
	flags      uint32 // header flags that describe the segment file, such as flagEndOfSegment
	offset     int64
	syncMarker int64 // offset up to which the segment was synced before the batch is written
}

// Reset empties the batch and sets the transaction ID that its first record will have.
func (b *Batch) Reset(first dfs.TxID) {
	if cap(b.buf) < batchHeaderSize {
		b.buf = make([]byte, batchHeaderSize, 4096)
	}
	*b = Batch{buf: b.buf[:batchHeaderSize], first: first}
}

// SetRaftEntry sets the batch's Raft metadata. It must be the first call after Reset.
func (b *Batch) SetRaftEntry(e Entry) {
	if len(b.buf) != batchHeaderSize {
		panic("editlog: SetRaftEntry on a batch that is not empty")
	}
	le := binary.LittleEndian
	b.flags |= flagEntry
	b.buf = le.AppendUint64(b.buf, e.Index)
	b.buf = le.AppendUint64(b.buf, e.Term)
	b.buf = le.AppendUint16(b.buf, e.Kind)
	b.buf = le.AppendUint16(b.buf, e.Voters)
}

func decodeRaftEntry(b []byte) Entry {
	le := binary.LittleEndian
	return Entry{
		Index:  le.Uint64(b),
		Term:   le.Uint64(b[8:]),
		Kind:   le.Uint16(b[16:]),
		Voters: le.Uint16(b[18:]),
	}
}

// SetDigestMark stores a hash of the namespace state in the batch. It must be called before Add.
func (b *Batch) SetDigestMark(m DigestMark) {
	if b.count != 0 || b.flags&flagMark != 0 {
		panic("editlog: SetDigestMark after Add")
	}
	b.flags |= flagMark
	b.buf = binary.LittleEndian.AppendUint64(b.buf, uint64(m.TxID))
	b.buf = append(b.buf, m.Digest[:]...)
}

// Add copies a record into the batch. It returns an error and leaves the batch unchanged if the
// record exceeds dfs.MaxRecord bytes or the batch would exceed MaxBatchBytes.
func (b *Batch) Add(record []byte) error {
	if len(record) > dfs.MaxRecord {
		return dfs.Errorf(dfs.IllegalArgument, "editlog: record of %d bytes is over the limit of %d",
			len(record), dfs.MaxRecord)
	}
	if b.Size()+len(record)+binary.MaxVarintLen32 > MaxBatchBytes {
		return dfs.Errorf(dfs.IllegalArgument, "editlog: batch is full")
	}

	b.stripPadding()
	b.buf = binary.AppendUvarint(b.buf, uint64(len(record)))
	b.buf = append(b.buf, record...)
	b.count++
	return nil
}

// AppendContents serializes the batch's records and optional namespace hash, and appends them to
// dst. A leader proposes these bytes to Raft. They omit transaction IDs and Raft metadata, which
// are assigned later.
func (b *Batch) AppendContents(dst []byte) []byte {
	b.stripPadding()
	body := b.buf[batchHeaderSize:]
	if b.flags&flagEntry != 0 {
		body = body[entrySize:]
	}
	return appendEncodedBatchContents(dst, b.flags, b.count, body)
}

func appendEncodedBatchContents(dst []byte, flags, numRecords uint32, body []byte) []byte {
	dst = append(dst, byte(flags&flagMark))
	dst = binary.AppendUvarint(dst, uint64(numRecords))
	return append(dst, body...)
}

// SetContents fills an empty batch with the records that AppendContents serialized.
func (b *Batch) SetContents(contents []byte) error {
	var r Records
	if err := r.SetContents(b.first, contents); err != nil {
		return err
	}
	if r.Mark != nil {
		b.flags |= flagMark
	}
	b.count = uint32(r.Count)
	b.buf = append(b.buf, r.digestAndRecords...)
	return nil
}

// Count returns the number of records.
func (b *Batch) Count() int { return int(b.count) }

// Size returns the payload size in bytes.
func (b *Batch) Size() int {
	if b.sealed {
		return b.payload
	}
	return len(b.buf) - batchHeaderSize
}

// Last returns the transaction ID of the batch's last record. For an empty batch, it returns one
// less than the ID passed to Reset.
func (b *Batch) Last() dfs.TxID { return b.first + dfs.TxID(b.count) - 1 }

// padAndEncodeHeader pads the batch and encodes its header for writing at the given position.
func (b *Batch) padAndEncodeHeader(position segmentPosition) {
	b.stripPadding()
	b.payload = len(b.buf) - batchHeaderSize
	for len(b.buf)%batchAlign != 0 {
		b.buf = append(b.buf, 0)
	}

	header := batchHeader{
		payload:    uint32(b.payload),
		first:      b.first,
		count:      b.count,
		flags:      b.flags | position.flags,
		syncMarker: position.syncMarker,
		offset:     position.offset,
		checksum:   crc32.Checksum(b.buf[batchHeaderSize:], protocol.Castagnoli),
	}
	header.encode(b.buf, position.seed)
	b.sealed, b.position = true, position
}

// stripPadding removes the padding added for writing, so that more records can be added.
func (b *Batch) stripPadding() {
	if b.sealed {
		b.buf = b.buf[:batchHeaderSize+b.payload]
		b.sealed = false
	}
}

// Records is a batch read from a segment. It is valid until the Reader's next call to Next.
type Records struct {
	First  dfs.TxID
	Count  int
	Offset int64 // offset of the batch in its segment
	Bytes  int64 // bytes that the batch occupies in the segment file
	// AfterSync reports that the segment was synced just before this batch was written. If several
	// batches were synced together, it is set only for the first.
	AfterSync bool
	Entry     *Entry      // nil unless the log is replicated with Raft
	Mark      *DigestMark // hash of the namespace state; nil if the batch has none
	// digestAndRecords is the batch's payload without its Raft metadata: an optional namespace
	// hash, followed by the records.
	digestAndRecords []byte
	body             []byte // the encoded records, without Raft metadata or namespace hash
	entry            Entry
	mark             DigestMark
}

// Last returns the transaction ID of the last record, or First-1 if the batch is empty.
func (r *Records) Last() dfs.TxID { return r.First + dfs.TxID(r.Count) - 1 }

// All returns an iterator over the records, in order. The slices alias the Reader's buffer.
func (r *Records) All() func(yield func(dfs.TxID, []byte) bool) {
	return func(yield func(dfs.TxID, []byte) bool) {
		body, txid := r.body, r.First
		for range r.Count {
			// The record lengths were validated when the batch was parsed.
			length, prefixSize := binary.Uvarint(body)
			end := prefixSize + int(length)
			if !yield(txid, body[prefixSize:end:end]) {
				return
			}
			body = body[end:]
			txid++
		}
	}
}

// parseBatchPayload validates a batch's payload against its header and parses it without copying.
func (r *Records) parseBatchPayload(header *batchHeader, payload []byte) error {
	*r = Records{
		First:     header.first,
		Count:     int(header.count),
		Offset:    header.offset,
		Bytes:     header.paddedBatchSize(),
		AfterSync: header.syncMarker == header.offset,
	}
	if header.flags&^knownFlags != 0 {
		return fmt.Errorf("unknown flags %#x", header.flags)
	}

	if header.flags&flagEntry != 0 {
		if len(payload) < entrySize {
			return fmt.Errorf("entry is truncated")
		}
		r.entry = decodeRaftEntry(payload)
		r.Entry = &r.entry
		payload = payload[entrySize:]
	}
	return r.parseDigestAndRecords(header.flags, header.count, payload)
}

// AppendContents appends the records and the hash of the namespace state, if any, to dst, like
// Batch.AppendContents.
func (r *Records) AppendContents(dst []byte) []byte {
	flags := uint32(0)
	if r.Mark != nil {
		flags = flagMark
	}
	return appendEncodedBatchContents(dst, flags, uint32(r.Count), r.digestAndRecords)
}

// SetContents parses records serialized by AppendContents, without copying them. It numbers them
// starting at the given transaction ID.
func (r *Records) SetContents(first dfs.TxID, contents []byte) error {
	*r = Records{First: first}
	if len(contents) < 2 {
		return fmt.Errorf("editlog: contents of %d bytes", len(contents))
	}
	count, countSize := binary.Uvarint(contents[1:])
	if countSize <= 0 || count > uint64(len(contents)) || contents[0]&^flagMark != 0 {
		return fmt.Errorf("editlog: contents have invalid flags %#x or record count %d", contents[0], count)
	}

	r.Count = int(count)
	if err := r.parseDigestAndRecords(uint32(contents[0]), uint32(count), contents[1+countSize:]); err != nil {
		return fmt.Errorf("editlog: contents: %w", err)
	}
	return nil
}

// parseDigestAndRecords parses the part of a batch's payload that follows the Raft metadata.
func (r *Records) parseDigestAndRecords(flags, numRecords uint32, payload []byte) error {
	r.digestAndRecords = payload
	if flags&flagMark != 0 {
		if len(payload) < markSize {
			return fmt.Errorf("mark is truncated")
		}
		r.mark.TxID = dfs.TxID(binary.LittleEndian.Uint64(payload))
		copy(r.mark.Digest[:], payload[8:])
		r.Mark = &r.mark
		payload = payload[markSize:]
	}

	r.body = payload
	for i := range numRecords {
		length, prefixSize := binary.Uvarint(payload)
		if prefixSize <= 0 || length > uint64(len(payload)-prefixSize) {
			return fmt.Errorf("record %d of %d extends past the end of the batch", i+1, numRecords)
		}
		payload = payload[prefixSize+int(length):]
	}
	if len(payload) != 0 {
		return fmt.Errorf("%d trailing bytes after %d records", len(payload), numRecords)
	}
	return nil
}
