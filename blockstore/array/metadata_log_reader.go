package array

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"path"
	"slices"

	"redoubt/internal/protocol"
	"redoubt/vfs"
)

// A metadata log can be several times as large as the tree that it describes, so it is never held in
// memory. A scan finds the end of each disk's log, and a second pass replays the best one.

const logReadBufferSize = 64 << 10

// errInvalidBatch marks the end of a log, because each batch is synced before the next is written.
var errInvalidBatch = errors.New("the batch is incomplete or corrupt")

// errCorruptCheckpoint means that a checkpoint is invalid although it was once complete.
var errCorruptCheckpoint = errors.New("its checkpoint is corrupt")

// diskLog describes a metadata log file on one disk.
type diskLog struct {
	fs      vfs.FS
	path    string
	arrayID uuid
	// gen is the log file's generation: the number in its name, which grows with each new log file.
	gen uint64

	// size is the total length of the valid batches. The last one has the sequence number seq.
	size     int64
	seq      uint64
	lastKind uint32
	// seqAfterGap is the highest sequence number of an intact flush after the first invalid batch,
	// or 0 if there is none.
	seqAfterGap uint64
}

// hasGap reports whether the log was cut short by corruption rather than by a crash, so that seq
// does not show which writes the disk has received.
func (l *diskLog) hasGap() bool { return l.seqAfterGap > 0 }

func (l *diskLog) newGapError() error {
	return fmt.Errorf("array: %s is corrupt at offset %d: it is intact only up to batch %d of %d",
		l.path, l.size, l.seq, l.seqAfterGap)
}

// logBatch describes a group of records that were written to the metadata log together, under one
// checksum.
type logBatch struct {
	seq  uint64
	kind uint32
	size int64 // including the header
}

// findNewestMetadataLog returns a disk's newest usable metadata log. Log files are numbered by
// generation, and it also returns the highest generation of any file, usable or not, so that new
// logs can be numbered higher.
//
// If a power failure left the newest file with an incomplete checkpoint, the previous generation
// still exists and is used.
func findNewestMetadataLog(
	fsys vfs.FS, dir string, arrayID uuid,
) (newest *diskLog, highestGen uint64, err error) {
	entries, err := fsys.ReadDir(path.Join(dir, metaDir))
	if err != nil {
		return nil, 0, err
	}

	var gens []uint64
	for _, entry := range entries {
		if gen, ok := parseLogFileGeneration(entry.Name); ok {
			gens = append(gens, gen)
			highestGen = max(highestGen, gen)
		}
	}
	slices.Sort(gens)

	err = fmt.Errorf("array: no log in %s", path.Join(dir, metaDir))
	for _, gen := range slices.Backward(gens) {
		name := metadataLogPath(dir, gen)
		log, scanErr := scanMetadataLog(fsys, name, arrayID, gen)
		if scanErr == nil {
			return log, highestGen, nil
		}
		err = fmt.Errorf("array: %s: %w", name, scanErr)
		if errors.Is(scanErr, errCorruptCheckpoint) {
			break // an older log would lack acknowledged changes
		}
	}
	return nil, highestGen, err
}

// scanMetadataLog finds the end of a log file. It fails if the checkpoint is incomplete, or if any
// part of the file is unreadable.
//
//	log.7:  [part][part][last] [flush 51][flush 52][flu
//	        checkpoint          consecutive numbers     partial batch: the end
func scanMetadataLog(fsys vfs.FS, name string, arrayID uuid, gen uint64) (*diskLog, error) {
	file, err := fsys.Open(name)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	fileSize, err := file.Size()
	if err != nil {
		return nil, err
	}

	log := &diskLog{fs: fsys, path: name, arrayID: arrayID, gen: gen}
	reader := newLogReader(file, 0, fileSize)
	hasCheckpoint := false
	for {
		batch, err := log.readBatch(reader, io.Discard)
		if err != nil && !errors.Is(err, errInvalidBatch) {
			return nil, err
		}
		breaksSequence := hasCheckpoint && (batch.kind != batchFlush || batch.seq != log.seq+1)
		interruptsCheckpoint := !hasCheckpoint && batch.kind == batchFlush
		if err != nil || breaksSequence || interruptsCheckpoint {
			break
		}

		hasCheckpoint = hasCheckpoint || batch.kind == batchCheckpointEnd
		log.size += batch.size
		log.seq, log.lastKind = batch.seq, batch.kind
	}

	log.seqAfterGap, err = log.findLastFlushAfterEnd(file, fileSize)
	switch {
	case err != nil:
		return nil, err
	case !hasCheckpoint && log.hasGap():
		return nil, errCorruptCheckpoint
	case !hasCheckpoint:
		return nil, errors.New("it has no complete checkpoint")
	}
	return log, nil
}

// findLastFlushAfterEnd searches the rest of the file for intact flushes, and returns the highest
// sequence number, or 0. Such a flush proves that all batches before it were once durable.
//
// A torn batch holds users' bytes, which may look like a batch, checksum included. A match does
// not count if it is within the records of an invalid batch, or if its number is impossible.
func (l *diskLog) findLastFlushAfterEnd(file io.ReaderAt, fileSize int64) (uint64, error) {
	var lastSeq uint64
	var invalidStart, invalidEnd int64 // the latest invalid batch, according to its header
	reader := newLogReader(file, l.size, fileSize)

	for offset := l.size; offset+batchHeaderSize <= fileSize; {
		header, err := reader.Peek(batchHeaderSize)
		if err != nil {
			return 0, err
		}
		length, isHeader := l.parseBatchLength(header)
		if !isHeader {
			offset += skipToNextMagic(reader)
			continue
		}

		batch, err := l.readBatch(reader, io.Discard)
		if errors.Is(err, errInvalidBatch) {
			if offset >= invalidEnd {
				invalidStart, invalidEnd = offset, offset+batchHeaderSize+length
			}
			offset++ // the length may be what is corrupt
			reader.Reset(io.NewSectionReader(file, offset, fileSize-offset))
			continue
		}
		if err != nil {
			return 0, err
		}

		if offset < invalidEnd && l.hasOnlyWrongLength(file, invalidStart, offset) {
			invalidEnd = offset
		}
		if offset >= invalidEnd && l.canFollowGap(batch, offset) {
			lastSeq = max(lastSeq, batch.seq)
		}
		offset += batch.size
	}
	return lastSeq, nil
}

// skipToNextMagic advances a reader with buffered bytes to the next place where a batch may start,
// and returns the distance.
func skipToNextMagic(reader *bufio.Reader) int64 {
	buffered, _ := reader.Peek(reader.Buffered()) // neither call can fail for buffered bytes
	before, _, _ := bytes.Cut(buffered[1:], []byte(batchMagic[:1]))
	skipped, _ := reader.Discard(1 + len(before))
	return int64(skipped)
}

// hasOnlyWrongLength reports whether the invalid batch at start would be intact if it ended at end.
func (l *diskLog) hasOnlyWrongLength(file io.ReaderAt, start, end int64) bool {
	header := make([]byte, batchHeaderSize)
	length := end - start - batchHeaderSize
	if _, err := file.ReadAt(header, start); err != nil || length < 0 {
		return false
	}
	binary.BigEndian.PutUint32(header[4:], uint32(length))

	records := io.NewSectionReader(file, start+batchHeaderSize, length)
	corrected := io.MultiReader(bytes.NewReader(header), records)
	_, err := l.readBatch(bufio.NewReader(corrected), io.Discard)
	return err == nil
}

// canFollowGap reports whether a batch at the given offset is a flush that can have been written
// after the first invalid batch. Each of the flushes in between takes at least a header.
func (l *diskLog) canFollowGap(batch logBatch, offset int64) bool {
	if batch.kind != batchFlush {
		return false
	}
	if l.size == 0 {
		return true // no valid batch shows where the numbers begin
	}

	maxBatchesBetween := uint64(offset-l.size) / batchHeaderSize
	return l.seq < batch.seq && batch.seq <= l.seq+1+maxBatchesBetween
}

// newLogReader returns a reader for the bytes of a log file from start up to end.
func newLogReader(file io.ReaderAt, start, end int64) *bufio.Reader {
	length := end - start
	return bufio.NewReaderSize(io.NewSectionReader(file, start, length), int(min(length, logReadBufferSize)))
}

// readBatch reads the next batch and copies its records to a writer. It returns errInvalidBatch if
// no intact batch of this log follows.
func (l *diskLog) readBatch(reader *bufio.Reader, records io.Writer) (logBatch, error) {
	header := make([]byte, batchHeaderSize)
	if _, err := io.ReadFull(reader, header); err != nil {
		return logBatch{}, convertEOFToInvalidBatch(err)
	}
	length, isHeader := l.parseBatchLength(header)
	if !isHeader {
		return logBatch{}, errInvalidBatch
	}

	// The length may be corrupt, so it must not determine the size of a buffer.
	checksum := logBatchChecksum(l.arrayID, header, nil)
	for remaining := int(length); remaining > 0; {
		chunk, err := reader.Peek(min(remaining, reader.Size()))
		if err != nil {
			return logBatch{}, convertEOFToInvalidBatch(err)
		}
		if _, err := records.Write(chunk); err != nil {
			return logBatch{}, err
		}
		checksum = crc32.Update(checksum, protocol.Castagnoli, chunk)
		remaining -= len(chunk)
		_, _ = reader.Discard(len(chunk)) // cannot fail for buffered bytes
	}
	if checksum != binary.BigEndian.Uint32(header[28:]) {
		return logBatch{}, errInvalidBatch
	}

	return logBatch{
		seq:  binary.BigEndian.Uint64(header[8:]),
		kind: binary.BigEndian.Uint32(header[24:]),
		size: batchHeaderSize + length,
	}, nil
}

// parseBatchLength returns the size of a batch's records, if the bytes can be a header of this log.
func (l *diskLog) parseBatchLength(header []byte) (length int64, isHeader bool) {
	length = int64(binary.BigEndian.Uint32(header[4:]))
	gen := binary.BigEndian.Uint64(header[16:])
	return length, string(header[:4]) == batchMagic && length <= maxBatchSize && gen == l.gen
}

func convertEOFToInvalidBatch(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return errInvalidBatch
	}
	return err
}

// replay builds the directory tree by reading the log again and applying its records. It fails
// unless it reaches the end that the scan has found.
func (l *diskLog) replay() (*dirTree, error) {
	file, err := l.fs.Open(l.path)
	if err != nil {
		return nil, fmt.Errorf("array: %s: %w", l.path, err)
	}
	defer file.Close()

	tree := newDirTree()
	reader := newLogReader(file, 0, l.size)
	var batch logBatch
	var records bytes.Buffer
	for offset := int64(0); offset < l.size; offset += batch.size {
		records.Reset()
		batch, err = l.readBatch(reader, &records)
		if err != nil {
			return nil, fmt.Errorf("array: %s: cannot read offset %d again: %w", l.path, offset, err)
		}
		if err := tree.applyEncodedRecords(records.Bytes()); err != nil {
			return nil, fmt.Errorf("array: log batch %d: %w", batch.seq, err)
		}
	}

	if batch.seq != l.seq {
		return nil, fmt.Errorf("array: %s ended at batch %d, but now ends at batch %d",
			l.path, l.seq, batch.seq)
	}
	return tree, nil
}

// applyEncodedRecords applies the records of one batch. The tree keeps no reference to their bytes.
func (t *dirTree) applyEncodedRecords(encoded []byte) error {
	for len(encoded) > 0 {
		record, rest, err := decodeRecord(encoded)
		if err != nil {
			return err
		}
		if _, err := t.applyRecord(&record); err != nil {
			return fmt.Errorf("record of kind %d for %q: %w", record.kind, record.path, err)
		}
		encoded = rest
	}
	return nil
}
