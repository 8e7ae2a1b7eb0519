package format

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"path/filepath"
	"regexp"
	"strconv"

	"redoubt/dfs"
	"redoubt/vfs"
)

const (
	segmentHeaderSize = 8
	frameHeaderSize   = 13
	minFrameSize      = frameHeaderSize + crc32.Size
	sectorSize        = 512
	sectionEdits      = "edits"
)

// Segment is a file of the edit log.
type Segment struct {
	Path        string
	First, Last dfs.TxID // Last is First-1 if the segment is empty
	InProgress  bool
}

var (
	finalizedName = regexp.MustCompile(`^edits_(\d+)-(\d+)$`)
	// The suffix marks the copy that a JournalNode downloads during recovery.
	inProgressName = regexp.MustCompile(`^edits_inprogress_(\d+)(?:\.epoch=\d+)?$`)
)

// parseSegmentName returns what a file's name says. First is 0 if it is not a segment's name.
func parseSegmentName(path string) Segment {
	name := filepath.Base(path)
	if m := finalizedName.FindStringSubmatch(name); m != nil {
		return Segment{Path: path, First: parseTxID(m[1]), Last: parseTxID(m[2])}
	}
	if m := inProgressName.FindStringSubmatch(name); m != nil {
		first := parseTxID(m[1])
		return Segment{Path: path, First: first, Last: first - 1, InProgress: true}
	}
	return Segment{Path: path}
}

// parseTxID parses digits. Too large a number becomes the largest ID, which matches no content.
func parseTxID(digits string) dfs.TxID {
	n, _ := strconv.ParseUint(digits, 10, 63)
	return dfs.TxID(n)
}

// IsSegmentHeader reports whether b starts with a layout version of Hadoop, supported or not.
func IsSegmentHeader(b []byte) bool { return bytes.HasPrefix(b, []byte{0xff, 0xff, 0xff}) }

// SegmentEnd describes how far a segment was read.
type SegmentEnd struct {
	Last   dfs.TxID // the last transaction, or 0 if there is none
	Offset int64    // the end of its record
	Torn   bool     // whether an incomplete record follows, which was never acknowledged
}

// SegmentReader reads an edit log segment. All numbers are big-endian:
//
//	segment: layout version (4) | 0 (4) | frame | frame | ... | padding of 0xFF or 0x00
//	frame:   opcode (1) | length (4) | transaction ID (8) | body | CRC-32 (4)
//
// A torn tail is accepted only in a file that is named like an in-progress segment.
type SegmentReader struct {
	Layout int32 // 0 if the NameNode stopped before it wrote the header

	segment Segment
	file    vfs.File
	size    int64
	in      *bufio.Reader
	large   bytes.Buffer
	start   int64 // offset of the frame that Next last tried to read
	end     SegmentEnd
	decoder editDecoder
	edit    Edit
	// searchBudget is the number of bytes that may still be checksummed in search of a valid frame.
	// Without it, a file full of plausible headers would take quadratic time.
	searchBudget int64
}

// OpenSegment opens a segment and reads its header.
func OpenSegment(fsys vfs.FS, path string) (*SegmentReader, error) {
	file, err := fsys.Open(path)
	if err != nil {
		return nil, err
	}

	r := &SegmentReader{segment: parseSegmentName(path), file: file}
	if err := r.readHeader(); err != nil {
		return nil, errors.Join(errorAt(path, "header", 0, "%w", err), file.Close())
	}
	return r, nil
}

func (r *SegmentReader) readHeader() (err error) {
	r.size, err = r.file.Size()
	if err != nil {
		return err
	}

	r.searchBudget = 16 * r.size
	r.in = bufio.NewReaderSize(nil, int(min(r.size, readBufferSize)))

	// An in-progress segment may lack its header, if the NameNode stopped before it wrote one.
	if r.segment.InProgress {
		blank, err := r.isPaddingFrom(0)
		if err != nil || blank || r.size < segmentHeaderSize {
			r.resumeAt(r.size)
			return err
		}
	}

	if r.size < segmentHeaderSize {
		return fmt.Errorf("the segment is truncated to %d bytes", r.size)
	}
	var header [segmentHeaderSize]byte
	if err := vfs.ReadFull(r.file, header[:], 0); err != nil {
		return err
	}

	r.Layout = int32(binary.BigEndian.Uint32(header[:]))
	if err := checkLayout(r.Layout); err != nil {
		return err
	}
	if flags := binary.BigEndian.Uint32(header[4:]); flags != 0 {
		return fmt.Errorf("unknown layout flags %#x", flags)
	}

	r.decoder.layout = r.Layout
	r.resumeAt(segmentHeaderSize)
	return nil
}

// Close closes the segment's file.
func (r *SegmentReader) Close() error { return r.file.Close() }

// End returns how far the segment has been read.
func (r *SegmentReader) End() SegmentEnd { return r.end }

func (r *SegmentReader) seek(offset int64) {
	r.in.Reset(io.NewSectionReader(r.file, offset, r.size-offset))
}

func (r *SegmentReader) resumeAt(offset int64) {
	r.seek(offset)
	r.end.Offset = offset
}

// nextTxID returns the ID that the next edit should have, or 0 if it is unknown.
func (r *SegmentReader) nextTxID() dfs.TxID {
	if r.end.Last == 0 {
		return r.segment.First
	}
	return r.end.Last + 1
}

func (r *SegmentReader) errorf(format string, args ...any) error {
	return errorAt(r.segment.Path, sectionEdits, r.start, format, args...)
}

// Next returns the next edit, or io.EOF at the end or at a torn tail. The Edit is reused by the
// next call, but its slices are not. Next does not require consecutive transaction IDs. After an
// error, only SkipDamage can make it usable again.
func (r *SegmentReader) Next() (*Edit, error) {
	r.start = r.end.Offset
	frame, err := r.readFrame()
	if err != nil {
		return nil, r.errorf("%w", err)
	}
	if !isValidFrame(frame) {
		return nil, r.classifyEnd(frame)
	}

	edit := &r.edit
	*edit = Edit{Code: OpCode(frame[0]), TxID: frameTxID(frame)}
	if err := r.decoder.decode(edit, frame[frameHeaderSize:len(frame)-crc32.Size]); err != nil {
		return nil, r.errorf("transaction %d (%v): %w", edit.TxID, edit.Code, err)
	}

	r.end = SegmentEnd{Last: edit.TxID, Offset: r.start + int64(len(frame))}
	return edit, nil
}

// readFrame returns the frame at r.start, or nil if no frame of the stated length can be there.
func (r *SegmentReader) readFrame() ([]byte, error) {
	if r.size-r.start < minFrameSize {
		return nil, nil
	}

	header, err := r.in.Peek(frameHeaderSize)
	if err != nil {
		return nil, err
	}

	size := r.frameSize(header, r.start)
	if size == 0 {
		return nil, nil
	}
	return readBytes(r.in, int(size), &r.large)
}

// frameSize returns the size that a frame's header states, or 0 if it is impossible at offset.
func (r *SegmentReader) frameSize(header []byte, offset int64) int64 {
	size := 1 + int64(binary.BigEndian.Uint32(header[1:])) + crc32.Size
	if size < minFrameSize || size > min(maxRecordSize, r.size-offset) {
		return 0
	}
	return size
}

func frameTxID(header []byte) dfs.TxID { return dfs.TxID(binary.BigEndian.Uint64(header[5:])) }

func isValidFrame(frame []byte) bool {
	n := len(frame) - crc32.Size
	return n > 0 && crc32.ChecksumIEEE(frame[:n]) == binary.BigEndian.Uint32(frame[n:])
}

// classifyEnd decides what the lack of a valid frame at r.start means. It returns io.EOF for the
// end of the segment or a torn tail, and an error for corruption. frame is readFrame's result.
func (r *SegmentReader) classifyEnd(frame []byte) error {
	const advice = "use a copy from another name directory or JournalNode"
	complete := frame != nil && frameTxID(frame) == r.nextTxID() && isFullyWritten(frame, r.start)
	blank, err := r.isPaddingFrom(r.start)
	switch {
	case err != nil:
		return r.errorf("%w", err)
	case blank && !r.segment.InProgress && r.end.Last < r.segment.Last:
		return r.errorf("the segment is truncated: transactions %d to %d are missing; %s",
			r.nextTxID(), r.segment.Last, advice)
	case blank:
		return io.EOF
	case complete:
		return r.errorf("transaction %d is corrupt: wrong checksum; %s", r.nextTxID(), advice)
	case !r.segment.InProgress:
		return r.errorf("transaction %d is truncated or corrupt; %s", r.nextTxID(), advice)
	}

	// The segment is in progress, so this is a torn tail unless a valid frame follows.
	offset, err := r.findFrame()
	if err == io.EOF {
		r.end.Torn = true
	}
	if err != nil {
		return err
	}
	return r.errorf("transaction %d is corrupt, and valid ones follow at offset %d; %s",
		r.nextTxID(), offset, advice)
}

// isFullyWritten reports whether the frame at offset shows no sign of an interrupted write, which
// leaves padding in place of its last bytes or of a sector.
func isFullyWritten(frame []byte, offset int64) bool {
	if isPadding(frame[len(frame)-1:]) {
		return false
	}

	for len(frame) > 0 {
		n := min(int64(len(frame)), sectorSize-offset%sectorSize)
		if isPadding(frame[:n]) {
			return false
		}
		frame = frame[n:]
		offset += n
	}
	return true
}

func isPadding(b []byte) bool {
	return bytes.Count(b, []byte{0xff})+bytes.Count(b, []byte{0}) == len(b)
}

// isPaddingFrom reports whether the file has only padding from offset on. It moves r.in.
func (r *SegmentReader) isPaddingFrom(offset int64) (bool, error) {
	r.seek(offset)
	for offset < r.size {
		b, err := readBytes(r.in, int(min(r.size-offset, sectorSize)), &r.large)
		if err != nil || !isPadding(b) {
			return false, err
		}
		offset += int64(len(b))
	}
	return true, nil
}

// findFrame returns the offset of the first valid frame after r.start that has a later transaction
// ID, or io.EOF. It moves r.in.
func (r *SegmentReader) findFrame() (int64, error) {
	r.seek(r.start)
	lowest := r.nextTxID()
	for offset := r.start + 1; offset+minFrameSize <= r.size; offset++ {
		if _, err := r.in.Discard(1); err != nil {
			return 0, r.errorf("%w", err)
		}
		header, err := r.in.Peek(frameHeaderSize)
		if err != nil {
			return 0, r.errorf("%w", err)
		}

		size := r.frameSize(header, offset)
		plausibleID := lowest == 0 || frameTxID(header)-lowest <= dfs.TxID(r.size/minFrameSize)
		if size == 0 || OpCode(header[0]) >= NumOpCodes || !plausibleID {
			continue
		}

		r.searchBudget -= size
		if r.searchBudget < 0 {
			return 0, r.errorf("transaction %d and many after it are corrupt", lowest)
		}
		frame := make([]byte, size)
		if err := vfs.ReadFull(r.file, frame, offset); err != nil {
			return 0, r.errorf("%w", err)
		}
		if isValidFrame(frame) {
			return offset, nil
		}
	}
	return 0, io.EOF
}

// SkipDamage advances to the next valid record after Next failed. It returns io.EOF if there is
// none.
func (r *SegmentReader) SkipDamage() error {
	offset, err := r.findFrame()
	if err == nil {
		r.resumeAt(offset)
	}
	return err
}

// ReadSegment calls visit for each edit of a segment. It checks that the transaction IDs are
// consecutive and match the file's name. An error from visit is wrapped in an [*Error].
func ReadSegment(fsys vfs.FS, path string, visit func(*Edit) error) (SegmentEnd, error) {
	reader, err := OpenSegment(fsys, path)
	if err != nil {
		return SegmentEnd{}, err
	}
	defer reader.Close()

	for {
		want := reader.nextTxID()
		edit, err := reader.Next()
		switch {
		case err == io.EOF:
			return reader.end, nil
		case err != nil:
			return reader.end, err
		case want != 0 && edit.TxID != want:
			return reader.end, reader.errorf("gap in the edit log: found transaction %d instead of %d",
				edit.TxID, want)
		case reader.segment.First != 0 && !reader.segment.InProgress && edit.TxID > reader.segment.Last:
			return reader.end, reader.errorf("transaction %d is beyond the range in the file's name",
				edit.TxID)
		}

		if err := visit(edit); err != nil {
			return reader.end, reader.errorf("transaction %d (%v): %w", edit.TxID, edit.Code, err)
		}
	}
}
