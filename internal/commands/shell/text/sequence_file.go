package text

import (
	"bufio"
	"bytes"
	"compress/bzip2"
	"compress/gzip"
	"compress/zlib"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"
)

// sequenceFileReader converts a Hadoop SequenceFile to text, one "key TAB value" line per record.
// It supports the writables Text, NullWritable, BytesWritable and the numeric ones, and
// uncompressed, record-compressed and block-compressed files.
//
//	"SEQ" 6 | key class | value class | compressed? | in blocks? | codec | metadata | sync marker
//	then records: record length | key length | key | value
//	or blocks:    -1 | sync marker | record count | key lengths | keys | value lengths | values
//
// A -1 and a sync marker also appear periodically between records, so that a reader can start
// there.
type sequenceFileReader struct {
	in           *bufio.Reader
	keys, values writableFormatter
	block, codec bool
	decompress   func(io.Reader) (io.Reader, error)
	sync         []byte
	line         []byte
	batch        [][2][]byte // remaining records of a compressed block
}

var errMalformedSequenceFile = errors.New("malformed sequence file")

// maxSequenceRecord is the maximum size in bytes of a SequenceFile record or compressed block.
const maxSequenceRecord = 256 << 20

func newSequenceFileReader(r *bufio.Reader) (io.Reader, error) {

	reader := &sequenceFileReader{in: r}
	magic := make([]byte, 4)
	if _, err := io.ReadFull(r, magic); err != nil {
		return nil, err
	}
	if magic[3] != 6 {
		return nil, fmt.Errorf("sequence file of version %d is not supported", magic[3])
	}

	keyClass, err := reader.readString()
	if err != nil {
		return nil, err
	}
	valueClass, err := reader.readString()
	if err != nil {
		return nil, err
	}

	if reader.keys, err = formatterForWritableClass(keyClass); err != nil {
		return nil, err
	}
	if reader.values, err = formatterForWritableClass(valueClass); err != nil {
		return nil, err
	}
	return reader, reader.readHeader()
}

// readHeader reads a SequenceFile's compression settings, metadata and sync marker.
func (s *sequenceFileReader) readHeader() error {
	flags := make([]byte, 2)
	if _, err := io.ReadFull(s.in, flags); err != nil {
		return err
	}

	s.codec, s.block = flags[0] != 0, flags[1] != 0
	if s.codec {
		class, err := s.readString()
		if err != nil {
			return err
		}
		switch class {
		case "org.apache.hadoop.io.compress.DefaultCodec", "org.apache.hadoop.io.compress.DeflateCodec":
			s.decompress = func(r io.Reader) (io.Reader, error) { return zlib.NewReader(r) }
		case "org.apache.hadoop.io.compress.GzipCodec":
			s.decompress = func(r io.Reader) (io.Reader, error) { return gzip.NewReader(r) }
		case "org.apache.hadoop.io.compress.BZip2Codec":
			s.decompress = func(r io.Reader) (io.Reader, error) { return bzip2.NewReader(r), nil }
		default:
			return fmt.Errorf("sequence file compressed with %s is not supported", class)
		}
	}

	// Skip the metadata, which is a list of key and value strings.
	pairCount, err := s.readInt32()
	if err != nil {
		return err
	}
	for range 2 * pairCount {
		if _, err := s.readString(); err != nil {
			return err
		}
	}

	s.sync = make([]byte, 16)
	_, err = io.ReadFull(s.in, s.sync)
	return err
}

// Read implements io.Reader, yielding the records as text.
func (s *sequenceFileReader) Read(p []byte) (int, error) {
	for len(s.line) == 0 {
		key, value, err := s.nextRecord()
		if err != nil {
			return 0, err
		}
		keyText, err := s.keys(key)
		if err != nil {
			return 0, convertToUnexpectedEOF(err)
		}
		valueText, err := s.values(value)
		if err != nil {
			return 0, convertToUnexpectedEOF(err)
		}
		s.line = []byte(keyText + "\t" + valueText + "\n")
	}

	n := copy(p, s.line)
	s.line = s.line[n:]
	return n, nil
}

// nextRecord returns the next record's serialized key and value.
func (s *sequenceFileReader) nextRecord() (key, value []byte, err error) {
	if s.block {
		for len(s.batch) == 0 {
			if err := s.readCompressedRecordBlock(); err != nil {
				return nil, nil, err
			}
		}
		record := s.batch[0]
		s.batch = s.batch[1:]
		return record[0], record[1], nil
	}

	length, err := s.readInt32()
	if err != nil {
		return nil, nil, err
	}
	if length == -1 {
		if err := s.readSyncMarker(); err != nil {
			return nil, nil, convertToUnexpectedEOF(err)
		}
		if length, err = s.readInt32(); err != nil {
			return nil, nil, err
		}
	}

	keyLength, err := s.readInt32()
	isValid := length >= 0 && length <= maxSequenceRecord && keyLength >= 0 && keyLength <= length
	if err != nil || !isValid {
		return nil, nil, firstNonNilError(convertToUnexpectedEOF(err), errMalformedSequenceFile)
	}

	buf, err := readExactly(s.in, int64(length))
	if err != nil {
		return nil, nil, err
	}
	key, value = buf[:keyLength], buf[keyLength:]
	if s.codec {
		value, err = s.decompressBytes(value)
	}
	return key, value, convertToUnexpectedEOF(err)
}

func firstNonNilError(err, other error) error {
	if err != nil {
		return err
	}
	return other
}

// readSyncMarker reads a SequenceFile sync marker and compares it with the one in the file header.
func (s *sequenceFileReader) readSyncMarker() error {
	mark := make([]byte, 16)
	if _, err := io.ReadFull(s.in, mark); err != nil {
		return err
	}
	if !bytes.Equal(mark, s.sync) {
		return errMalformedSequenceFile
	}
	return nil
}

// readCompressedRecordBlock reads one block of a block-compressed SequenceFile: a record count,
// then the compressed key lengths, keys, value lengths and values. If the file ends between these
// fields, it returns io.EOF, because Hadoop also ignores an incomplete last block.
func (s *sequenceFileReader) readCompressedRecordBlock() error {
	escape, err := s.readInt32()
	if err != nil {
		return err
	}
	if escape != -1 {
		return errMalformedSequenceFile
	}
	if err := s.readSyncMarker(); err != nil {
		return err
	}

	recordCount, err := readVLong(s.in)
	if err != nil {
		return err
	}
	var parts [4]*bytes.Reader
	for i := range parts {
		size, err := readVLong(s.in)
		if err != nil || size < 0 || size > maxSequenceRecord {
			return firstNonNilError(err, errMalformedSequenceFile)
		}
		buf, err := readExactly(s.in, size)
		if err != nil {
			return err
		}
		if buf, err = s.decompressBytes(buf); err != nil {
			return err
		}
		parts[i] = bytes.NewReader(buf)
	}

	// The parts are two pairs of lengths and data: one for the keys and one for the values.
	for range recordCount {
		var record [2][]byte
		for i := range record {
			lengths, data := parts[2*i], parts[2*i+1]
			size, err := readVLong(lengths)
			if err != nil || size < 0 || size > int64(data.Len()) {
				return firstNonNilError(err, errMalformedSequenceFile)
			}
			record[i] = make([]byte, size)
			if _, err := io.ReadFull(data, record[i]); err != nil {
				return err
			}
		}
		s.batch = append(s.batch, record)
	}
	return nil
}

func (s *sequenceFileReader) decompressBytes(b []byte) ([]byte, error) {
	if s.decompress == nil {
		return b, nil
	}

	r, err := s.decompress(bytes.NewReader(b))
	if err != nil {
		return nil, err
	}
	out, err := io.ReadAll(io.LimitReader(r, maxSequenceRecord+1))
	if err == nil && len(out) > maxSequenceRecord {
		err = errMalformedSequenceFile
	}
	return out, err
}

func (s *sequenceFileReader) readInt32() (int32, error) {
	var b [4]byte
	_, err := io.ReadFull(s.in, b[:])
	return int32(binary.BigEndian.Uint32(b[:])), err
}

func (s *sequenceFileReader) readString() (string, error) {
	n, err := readVLong(s.in)
	if err != nil || n < 0 || n > 1<<20 {
		return "", firstNonNilError(err, errMalformedSequenceFile)
	}
	b, err := readExactly(s.in, n)
	return string(b), err
}

// readExactly reads exactly n bytes. It does not allocate them up front, since n may be corrupt.
func readExactly(r io.Reader, n int64) ([]byte, error) {
	var b bytes.Buffer
	if _, err := io.CopyN(&b, r, n); err != nil {
		return nil, convertToUnexpectedEOF(err)
	}
	return b.Bytes(), nil
}

func convertToUnexpectedEOF(err error) error {
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}

// readVLong reads a Hadoop variable-length long (WritableUtils.readVLong): one byte for -112 to
// 127, or else a byte encoding sign and length, followed by the big-endian value.
func readVLong(r io.ByteReader) (int64, error) {
	first, err := r.ReadByte()
	if err != nil {
		return 0, err
	}
	marker := int8(first)
	if marker >= -112 {
		return int64(marker), nil
	}

	size, negative := -int(marker)-112, false
	if marker < -120 {
		size, negative = -int(marker)-120, true
	}

	var value int64
	for range size {
		b, err := r.ReadByte()
		if err != nil {
			return 0, io.ErrUnexpectedEOF
		}
		value = value<<8 | int64(b)
	}
	if negative {
		value = ^value
	}
	return value, nil
}

// writableFormatter converts a serialized Writable to text.
type writableFormatter func(b []byte) (string, error)

func fixedSizeWritableFormatter(size int, format func(b []byte) string) writableFormatter {
	return func(b []byte) (string, error) {
		if len(b) != size {
			return "", errMalformedSequenceFile
		}
		return format(b), nil
	}
}

func formatterForWritableClass(class string) (writableFormatter, error) {
	switch class {
	case "org.apache.hadoop.io.Text":
		return func(b []byte) (string, error) {
			r := bytes.NewReader(b)
			n, err := readVLong(r)
			if err != nil || n != int64(r.Len()) {
				return "", firstNonNilError(err, errMalformedSequenceFile)
			}
			return string(b[len(b)-int(n):]), nil
		}, nil
	case "org.apache.hadoop.io.NullWritable":
		return fixedSizeWritableFormatter(0, func([]byte) string { return "(null)" }), nil
	case "org.apache.hadoop.io.IntWritable":
		return fixedSizeWritableFormatter(4, func(b []byte) string {
			return strconv.Itoa(int(int32(binary.BigEndian.Uint32(b))))
		}), nil
	case "org.apache.hadoop.io.LongWritable":
		return fixedSizeWritableFormatter(8, func(b []byte) string {
			return strconv.FormatInt(int64(binary.BigEndian.Uint64(b)), 10)
		}), nil
	case "org.apache.hadoop.io.BooleanWritable":
		return fixedSizeWritableFormatter(1, func(b []byte) string {
			return strconv.FormatBool(b[0] != 0)
		}), nil
	case "org.apache.hadoop.io.DoubleWritable":
		return fixedSizeWritableFormatter(8, func(b []byte) string {
			return formatJavaFloat(math.Float64frombits(binary.BigEndian.Uint64(b)), 64)
		}), nil
	case "org.apache.hadoop.io.FloatWritable":
		return fixedSizeWritableFormatter(4, func(b []byte) string {
			return formatJavaFloat(float64(math.Float32frombits(binary.BigEndian.Uint32(b))), 32)
		}), nil
	case "org.apache.hadoop.io.VIntWritable", "org.apache.hadoop.io.VLongWritable":
		return func(b []byte) (string, error) {
			n, err := readVLong(bytes.NewReader(b))
			return strconv.FormatInt(n, 10), err
		}, nil
	case "org.apache.hadoop.io.BytesWritable":
		return func(b []byte) (string, error) {
			if len(b) < 4 || int(binary.BigEndian.Uint32(b)) != len(b)-4 {
				return "", errMalformedSequenceFile
			}
			var out []byte
			for i, c := range b[4:] {
				if i > 0 {
					out = append(out, ' ')
				}
				out = fmt.Appendf(out, "%02x", c)
			}
			return string(out), nil
		}, nil
	}
	return nil, fmt.Errorf("sequence file of %s is not supported", class)
}

// formatJavaFloat formats v like Java's Float.toString (if bits is 32) or Double.toString.
func formatJavaFloat(v float64, bits int) string {
	magnitude := math.Abs(v)
	switch {
	case math.IsInf(v, 0):
		return strings.TrimPrefix(strconv.FormatFloat(v, 'f', -1, bits), "+") + "inity"
	case magnitude != 0 && (magnitude < 1e-3 || magnitude >= 1e7):
		mantissa, exponent, _ := strings.Cut(strconv.FormatFloat(v, 'E', -1, bits), "E")
		if !strings.Contains(mantissa, ".") {
			mantissa += ".0"
		}
		sign := strings.TrimPrefix(exponent[:1], "+")
		return mantissa + "E" + sign + strings.TrimLeft(exponent[1:], "0")
	}

	s := strconv.FormatFloat(v, 'f', -1, bits)
	if v == math.Trunc(v) {
		s += ".0"
	}
	return s
}
