// Package token encodes, signs and verifies Hadoop's tokens: their identifiers, their URL form, and
// token files. docs/contributing/formats/tokens.md describes the formats.
package token

import (
	"crypto/hmac"
	"crypto/sha1"
	"math/bits"

	"redoubt/dfs"
)

// Sign returns a token's password, which is the HMAC-SHA1 of its identifier. The algorithm must not
// change, because Hadoop DataNodes use it to verify tokens.
func Sign(key, identifier []byte) []byte {
	mac := hmac.New(sha1.New, key)
	mac.Write(identifier)
	return mac.Sum(nil)
}

// appendVLong appends v like Hadoop's WritableUtils.writeVLong: one byte for -112 to 127, otherwise
// a sign-and-length byte and the big-endian bytes, inverted if v is negative.
func appendVLong(b []byte, v int64) []byte {
	if -112 <= v && v <= 127 {
		return append(b, byte(v))
	}

	first := -112
	if v < 0 {
		v, first = ^v, -120
	}
	size := (bits.Len64(uint64(v)) + 7) / 8
	b = append(b, byte(first-size))
	for i := size - 1; i >= 0; i-- {
		b = append(b, byte(v>>(8*i)))
	}
	return b
}

// appendText appends text with a vlong length prefix.
func appendText[T string | []byte](b []byte, text T) []byte {
	return append(appendVLong(b, int64(len(text))), text...)
}

// writableReader decodes Hadoop Writables from b. If the input ends early, it sets failed and
// returns zero values.
type writableReader struct {
	b      []byte
	failed bool
}

func (r *writableReader) readN(n int64) []byte {
	r.failed = r.failed || n < 0 || n > int64(len(r.b))
	if r.failed {
		return nil
	}

	taken := r.b[:n:n]
	r.b = r.b[n:]
	return taken
}

func (r *writableReader) readVLong() (v int64) {
	head := r.readN(1)
	if r.failed {
		return 0
	}
	first := int64(int8(head[0]))
	if first >= -112 {
		return first
	}

	// The first byte holds the sign and the number of bytes that follow.
	negative := first < -120
	size := -112 - first
	if negative {
		size = -120 - first
	}
	for _, b := range r.readN(size) {
		v = v<<8 | int64(b)
	}
	if negative {
		return ^v
	}
	return v
}

func (r *writableReader) readBytes() []byte { return r.readN(r.readVLong()) }
func (r *writableReader) readText() string  { return string(r.readBytes()) }

// checkFullyDecoded returns dfs.InvalidToken if decoding failed or input is left over.
func (r *writableReader) checkFullyDecoded(typeName string) error {
	if r.failed || len(r.b) > 0 {
		return dfs.Errorf(dfs.InvalidToken, "malformed %s", typeName)
	}
	return nil
}
