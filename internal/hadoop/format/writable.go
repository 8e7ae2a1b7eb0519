package format

import (
	"bytes"
	"iter"
	"unicode/utf16"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
)

// writableReader decodes Hadoop's Writable serialization. After an error, it returns zero values.
type writableReader struct {
	firstError
	rest []byte
}

func (r *writableReader) readBytes(n int64) []byte {
	if n < 0 || n > int64(len(r.rest)) {
		r.failf("a field of %d bytes exceeds the record", n)
	}
	if r.err != nil {
		return nil
	}

	b := r.rest[:n]
	r.rest = r.rest[n:]
	return b
}

// readBigEndian reads an unsigned number of size bytes.
func (r *writableReader) readBigEndian(size int64) (v int64) {
	for _, b := range r.readBytes(size) {
		v = v<<8 | int64(b)
	}
	return v
}

func (r *writableReader) readByte() uint8   { return uint8(r.readBigEndian(1)) }
func (r *writableReader) readShort() uint16 { return uint16(r.readBigEndian(2)) }
func (r *writableReader) readInt() int64    { return int64(int32(r.readBigEndian(4))) }
func (r *writableReader) readLong() int64   { return r.readBigEndian(8) }

// readVLong reads a number whose first byte is either its value, or its sign and size.
func (r *writableReader) readVLong() int64 {
	first := int64(int8(r.readByte()))
	switch {
	case first >= -112:
		return first
	case first >= -120:
		return r.readBigEndian(-112 - first)
	}
	return ^r.readBigEndian(-120 - first)
}

func (r *writableReader) readText() string { return string(r.readBytes(r.readVLong())) }

// readString reads a string in which a character above U+FFFF is a pair of 3-byte surrogates, and
// NUL is two bytes. It returns UTF-8. A lone surrogate becomes "?", as it does in Hadoop's image.
func (r *writableReader) readString() string {
	encoded := r.readBytes(int64(r.readShort()))
	if utf8.Valid(encoded) {
		return string(encoded)
	}

	decoded := make([]byte, 0, len(encoded))
	for len(encoded) > 0 {
		char, size := utf8.DecodeRune(encoded)
		if high := decodeSurrogate(encoded); high != 0 {
			char, size = utf16.DecodeRune(high, decodeSurrogate(encoded[3:])), 6
			if char == utf8.RuneError {
				char, size = '?', 3
			}
		} else if bytes.HasPrefix(encoded, []byte{0xc0, 0x80}) {
			char, size = 0, 2
		} else if char == utf8.RuneError && size == 1 {
			r.failf("a string is not valid UTF-8")
		}
		decoded = utf8.AppendRune(decoded, char)
		encoded = encoded[size:]
	}
	return string(decoded)
}

// decodeSurrogate returns the UTF-16 surrogate that b starts with, or 0.
func decodeSurrogate(b []byte) rune {
	if len(b) < 3 || b[0] != 0xed || b[1]&0xe0 != 0xa0 || b[2]&0xc0 != 0x80 {
		return 0
	}
	return 0xd000 | rune(b[1]&0x3f)<<6 | rune(b[2]&0x3f)
}

// readMessage reads a length-prefixed protobuf message.
func (r *writableReader) readMessage() message {
	b, n := protowire.ConsumeBytes(r.rest)
	if n < 0 {
		r.failf("a message exceeds the record")
	}
	r.readBytes(int64(n))
	return r.newMessage(b)
}

// repeat returns an iterator that runs once for each of the n elements of a list, until an error.
func (r *writableReader) repeat(n int64) iter.Seq[int64] {
	if n < 0 || n > int64(len(r.rest)) {
		r.failf("a list of %d elements exceeds the record", n)
	}

	return func(yield func(int64) bool) {
		for i := range n {
			if r.err != nil || !yield(i) {
				return
			}
		}
	}
}
