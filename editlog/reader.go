package editlog

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"path"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/vfs"
)

// readAheadSize is the number of bytes that a Reader reads from disk at a time.
const readAheadSize = 1 << 20

// Reader reads one segment, like EditLogFileInputStream. It is not safe for concurrent use.
type Reader struct {
	file   io.ReaderAt
	closer io.Closer
	seg    Segment // the segment being read; its Name is the full path, for error messages
	size   int64
	header Header
	head   []byte // the encoded header
	seed   uint32

	offset int64 // offset of the next batch
	next   dfs.TxID
	// prealloc computes how long the preallocated segment file must be, so that a truncated file is
	// detected (TestTruncatedSegmentIsDetected).
	prealloc preallocTracker
	readSize int    // preferred read size in bytes
	buf      []byte // read buffer, holding the file's contents from offset bufAt
	bufAt    int64
	recs     Records
	err      error // first error from Next, which every later call returns too
}

// OpenReader opens a segment for reading. If want is not nil, the segment must belong to that
// cluster. Errors are ErrNotEditLog, *VersionError, *CorruptError, *ClusterError, or I/O errors.
func OpenReader(fs vfs.FS, dir string, seg Segment, want *dfs.ClusterInfo) (*Reader, error) {
	name := path.Join(dir, seg.Name)
	file, err := fs.Open(name)
	if err != nil {
		return nil, fmt.Errorf("editlog: %w", err)
	}

	size, err := file.Size()
	var r *Reader
	if err == nil {
		seg.Name = name
		r, err = newSegmentReader(file, size, seg, want)
	}
	if err != nil {
		_ = file.Close() // closing a read-only file cannot lose data
		return nil, err
	}

	r.closer = file
	return r, nil
}

// NewReader is like OpenReader for the first seg.Size bytes of any source. Close does not close it.
func NewReader(contents io.ReaderAt, seg Segment, want *dfs.ClusterInfo) (*Reader, error) {
	return newSegmentReader(contents, seg.Size, seg, want)
}

// newSegmentReader reads and validates the segment header, and returns a Reader for the batches.
func newSegmentReader(
	file io.ReaderAt, fileSize int64, seg Segment, wantCluster *dfs.ClusterInfo,
) (*Reader, error) {
	r := &Reader{file: file, seg: seg, size: fileSize, readSize: readAheadSize}
	head := make([]byte, min(fileSize, headerSize))
	if err := vfs.ReadFull(file, head, 0); err != nil {
		return nil, r.wrapReadError(0, err)
	}

	var err error
	r.header, r.seed, err = decodeSegmentHeader(head)
	var version *VersionError
	switch {
	case err == nil:
	case errors.Is(err, ErrNotEditLog):
		return nil, fmt.Errorf("%s: %w", seg.Name, err)
	case errors.As(err, &version):
		version.Segment = seg.Name
		return nil, version
	default:
		return nil, &CorruptError{Segment: seg.Name, TxID: seg.First, Durable: seg.Last, Err: err}
	}

	if wantCluster != nil && *wantCluster != r.header.Cluster {
		return nil, &ClusterError{Segment: seg.Name, Got: r.header.Cluster, Want: *wantCluster}
	}
	if seg.First == 0 {
		r.seg.First = r.header.First
	} else if seg.First != r.header.First {
		return nil, &CorruptError{
			Segment: seg.Name,
			TxID:    seg.First,
			Err:     corruptionErrorf("header has first transaction %d", r.header.First),
		}
	}

	r.head, r.offset, r.next = head, headerSize, r.header.First
	r.prealloc = preallocTracker{chunk: r.header.Fill, size: headerSize, known: true}
	return r, nil
}

// Header returns the segment's header.
func (r *Reader) Header() Header { return r.header }

// RawHeader returns the bytes that precede the first batch. They must not be modified.
func (r *Reader) RawHeader() []byte { return r.head }

// SkipTo makes the Reader continue with the batch at offset, which must begin with transaction next.
// Both come from an earlier Reader of the segment; see Offset and NextTx.
func (r *Reader) SkipTo(offset int64, next dfs.TxID) {
	r.offset, r.next = offset, next
	r.prealloc.known = false
}

// CopyBatches writes the remaining batches to w as they are stored, each after verifying it. They
// must reach to the end of the file, so a torn tail or preallocated space is a *CorruptError.
func (r *Reader) CopyBatches(w io.Writer) error {
	out := bufio.NewWriterSize(w, int(min(max(r.size-r.offset, 1), readAheadSize)))
	for r.offset < r.size {
		start := r.offset
		_, err := r.Next()
		if err == io.EOF || errors.Is(err, ErrTorn) {
			err = r.corruptErrorAtCurrentOffset(corruptionErrorf("no valid batch, although %d bytes were durable", r.size))
		}
		if err != nil {
			return err
		}

		batch, err := r.readBufferedRange(start, int(r.offset-start))
		if err == nil {
			_, err = out.Write(batch)
		}
		if err != nil {
			return err
		}
	}
	return out.Flush()
}

// Offset returns the offset of the next batch or, after the last, the end of the valid data.
func (r *Reader) Offset() int64 { return r.offset }

// NextTx returns the transaction ID that follows the last record read.
func (r *Reader) NextTx() dfs.TxID { return r.next }

// DisableReadAhead makes Next read only the batch that it returns. That is slow, but a bad sector
// then hides none of the batches before it.
func (r *Reader) DisableReadAhead() { r.readSize = batchHeaderSize }

// Next returns the next batch. It returns io.EOF at a clean end, a *TornError at a torn tail, a
// *CorruptError on corruption, and the file system's error if a read fails. Once it fails, every
// later call returns the same error.
func (r *Reader) Next() (*Records, error) {
	if r.err != nil {
		return nil, r.err
	}
	recs, err := r.readNextBatch()
	if err != nil {
		r.err = err
		return nil, err
	}
	return recs, nil
}

func (r *Reader) readNextBatch() (*Records, error) {
	if r.offset+batchHeaderSize > r.size {
		return nil, r.classifyEndOfLog("the file ends in a batch header")
	}
	b, err := r.readBufferedRange(r.offset, batchHeaderSize)
	if err != nil {
		return nil, err
	}
	var header batchHeader
	if !header.decode(b, r.seed, r.offset) {
		return nil, r.classifyEndOfLog("batch header is invalid")
	}

	size := header.paddedBatchSize()
	if size > r.size-r.offset {
		return nil, r.classifyEndOfLog("batch extends past the end of the file")
	}
	if b, err = r.readBufferedRange(r.offset, int(size)); err != nil {
		return nil, err
	}
	body := b[batchHeaderSize:]
	if sum := crc32.Checksum(body, protocol.Castagnoli); sum != header.checksum {
		return nil, r.classifyEndOfLog(fmt.Sprintf("batch checksum is %08x, computed %08x", header.checksum, sum))
	}

	// The checksum matches, so any error from here on is corruption rather than a torn write.
	if header.first != r.next {
		cause := corruptionErrorf("batch begins with transaction %d", header.first)
		return nil, r.corruptErrorAtCurrentOffset(cause)
	}
	if err := r.recs.parseBatchPayload(&header, body[:header.payload]); err != nil {
		return nil, r.corruptErrorAtCurrentOffset(corruptionErrorf("%v", err))
	}
	if r.seg.Last != 0 && r.recs.Last() > r.seg.Last {
		cause := corruptionErrorf("segment continues to transaction %d", r.recs.Last())
		return nil, r.corruptErrorAtCurrentOffset(cause)
	}

	r.offset += size
	r.next = r.recs.Last() + 1
	r.prealloc.updateExpectedFileSize(r.offset, header.flags, r.recs.AfterSync)
	return &r.recs, nil
}

// ReadBatchAt reads only the batch that starts at the given byte offset of the segment.
func (r *Reader) ReadBatchAt(offset int64) (*Records, error) {
	r.offset, r.readSize = offset, batchHeaderSize
	if offset < headerSize || offset+batchHeaderSize > r.size {
		return nil, r.corruptErrorAtCurrentOffset(corruptionErrorf("there is no batch at offset %d", offset))
	}

	b, err := r.readBufferedRange(offset, batchHeaderSize)
	if err != nil {
		return nil, err
	}
	var header batchHeader
	if !header.decode(b, r.seed, offset) {
		return nil, r.corruptErrorAtCurrentOffset(corruptionErrorf("batch header is invalid"))
	}

	r.next = header.first
	return r.Next()
}

// preallocTracker computes the minimum length of a segment file, to detect truncation. It mirrors
// the Writer, which preallocates more zeros whenever a batch reaches the end of the file.
type preallocTracker struct {
	chunk   int64
	size    int64 // expected file length, including preallocation not yet synced
	durable int64 // minimum file length that must survive a crash
	// known reports whether the segment file's minimum length can be computed. It becomes false
	// after a batch that records a failed preallocation or marks the end of the segment.
	known bool
}

func (t *preallocTracker) updateExpectedFileSize(batchEnd int64, batchFlags uint32, afterSync bool) {
	if afterSync {
		t.durable = t.size
	}
	if batchFlags&(flagShortPrealloc|flagEndOfSegment) != 0 {
		t.known = false
	}
	if batchEnd >= t.size {
		t.size = batchEnd + t.chunk
	}
}

// classifyEndOfLog decides whether an invalid batch at r.offset is a clean end, a torn tail or
// corruption, and returns the matching error.
//
//	... |batch|batch| invalid | 0000          nothing valid follows: torn tail
//	... |batch|batch| 00000000000000          clean end
//	... |batch|batch| invalid |batch| ...     the invalid batch had been synced: corruption
//
// A later valid batch alone proves nothing, because a disk may reorder unsynced writes. Only its
// sync marker does.
func (r *Reader) classifyEndOfLog(whyInvalid string) error {
	// A segment gets its final name only after it is synced, so it cannot have a torn tail.
	if r.seg.Last != 0 {
		if r.offset == r.size && r.next == r.seg.Last+1 {
			return io.EOF
		}
		return r.corruptErrorAtCurrentOffset(corruptionErrorf(
			"%s; a finalized segment must end exactly at transaction %d", whyInvalid, r.seg.Last))
	}

	garbage, marker, err := r.scanTailForSyncMarker()
	switch {
	case err != nil:
		return err
	case marker.offset > 0:
		return &CorruptError{
			Segment: r.seg.Name,
			Offset:  r.offset,
			TxID:    r.next,
			Durable: marker.first - 1,
			Err: corruptionErrorf("%s; the batch at offset %d shows that it was durable",
				whyInvalid, marker.offset),
		}
	case r.prealloc.known && r.size < r.prealloc.durable:
		return r.corruptErrorAtCurrentOffset(corruptionErrorf(
			"the file is truncated: it has %d bytes, but had %d when its last readable batch was started",
			r.size, r.prealloc.durable))
	case garbage == 0:
		return io.EOF
	}
	return &TornError{Segment: r.seg.Name, Offset: r.offset, Bytes: garbage, TxID: r.next}
}

// scanTailForSyncMarker looks for evidence that the invalid data at r.offset was once synced, and
// is therefore corrupt rather than torn. The evidence is a later batch header whose synced-up-to
// offset (its sync marker) is past r.offset. It returns the first header with the highest such
// marker, or the zero header, and the length of the non-zero data from r.offset on.
//
// It runs only once, at the end of an in-progress segment.
func (r *Reader) scanTailForSyncMarker() (nonZeroLen int64, marker batchHeader, err error) {
	var header batchHeader
	for at := r.offset; at < r.size; {
		n := int(min(readAheadSize, r.size-at))
		chunk, err := r.readBufferedRange(at, n)
		if err != nil {
			return 0, marker, err
		}

		if !isAllZeros(chunk) {
			last := len(chunk)
			for chunk[last-1] == 0 {
				last--
			}
			nonZeroLen = at + int64(last) - r.offset

			for i := 0; i+batchHeaderSize <= len(chunk); i += batchAlign {
				isHeader := binary.LittleEndian.Uint32(chunk[i:]) == batchMagic &&
					header.decode(chunk[i:], r.seed, at+int64(i))
				if isHeader && header.syncMarker > max(r.offset, marker.syncMarker) {
					marker = header
				}
			}
		}

		if at+int64(n) == r.size {
			break
		}
		// Overlap the reads, because a batch header can span two of them.
		at += int64(n) - roundUpToBatchAlignment(batchHeaderSize)
	}
	return nonZeroLen, marker, nil
}

// corruptErrorAtCurrentOffset wraps err in a *CorruptError at the current offset. For a finalized
// segment, it takes the last durable transaction ID from the file name.
func (r *Reader) corruptErrorAtCurrentOffset(err error) error {
	return &CorruptError{Segment: r.seg.Name, Offset: r.offset, TxID: r.next, Durable: r.seg.Last, Err: err}
}

// readBufferedRange returns n bytes of the segment at off, valid until the next call.
func (r *Reader) readBufferedRange(off int64, n int) ([]byte, error) {
	if off >= r.bufAt && off+int64(n) <= r.bufAt+int64(len(r.buf)) {
		i := int(off - r.bufAt)
		return r.buf[i : i+n : i+n], nil
	}

	want := int(min(int64(max(n, r.readSize)), r.size-off))
	if cap(r.buf) < want {
		r.buf = make([]byte, want)
	}
	r.buf, r.bufAt = r.buf[:want], off
	if err := vfs.ReadFull(r.file, r.buf, off); err != nil {
		r.buf = r.buf[:0]
		return nil, r.wrapReadError(off, err)
	}
	return r.buf[:n:n], nil
}

// wrapReadError adds the segment's name and an offset to the error of a read.
func (r *Reader) wrapReadError(offset int64, err error) error {
	return fmt.Errorf("editlog: read %s at %d: %w", r.seg.Name, offset, vfs.StripPath(err))
}

// Close closes the file.
func (r *Reader) Close() error {
	if r.closer == nil {
		return nil
	}
	closer := r.closer
	r.closer = nil
	return closer.Close()
}
