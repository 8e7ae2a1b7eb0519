package op

import (
	"encoding/binary"
	"math"
	"unsafe"
)

// Coder encodes or decodes MessagePack field by field. The same sequence of calls does both, so
// encoder and decoder cannot drift apart. The output matches go-msgpack with WriteExt and
// PositiveIntUnsigned: every number in its shortest form. Decoding accepts any integer form that
// fits.
//
// It is hand-written for speed: decoding a record takes 60 ns instead of the library's 560 ns. A
// test and a fuzzer compare the two.
//
// Decoded strings and byte slices alias the input.
//
//	c := Coder{Data: record, Decoding: true}
//	EncodeOrDecodeUint(&c, &r.ID)          decodes the field, or encodes it if Decoding is false
//	c.String(&r.Name)
//	if c.Failed { ... }          check once, at the end
//
// Encoding never fails.
type Coder struct {
	Data     []byte // the output when encoding, or the input when decoding
	pos      int    // read offset in Data
	Decoding bool
	// Failed is set by the first decoding error. Later reads yield zero values, so callers check it
	// once at the end. A loop over a decoded length must also stop when Failed is set.
	Failed bool

	// Version is the format version of the record being decoded. It determines whether fields that
	// were added in later versions are present.
	Version uint8
}

// MarkInputInvalid marks the input as invalid and skips the rest of it.
func (c *Coder) MarkInputInvalid() { c.Failed, c.pos = true, len(c.Data) }

// Remaining returns the number of unread bytes.
func (c *Coder) Remaining() int { return len(c.Data) - c.pos }

// encodeOrDecodeNil reports whether the current value is a MessagePack nil. When encoding, it
// writes a nil if isNil is set. When decoding, it consumes the next value only if that is a nil.
func (c *Coder) encodeOrDecodeNil(isNil bool) bool {
	switch {
	case c.Decoding:
		isNil = c.pos < len(c.Data) && c.Data[c.pos] == 0xc0
		if isNil {
			c.pos++
		}
	case isNil:
		c.Data = append(c.Data, 0xc0)
	}
	return isNil
}

// readBytes returns the next n bytes of input. If fewer remain, it sets c.Failed and returns nil.
func (c *Coder) readBytes(n int) []byte {
	if n > c.Remaining() || n < 0 {
		c.MarkInputInvalid()
		return nil
	}
	p := c.Data[c.pos : c.pos+n]
	c.pos += n
	return p
}

// appendUint appends the shortest MessagePack form of v: a fixint, or uint8 to uint64.
func appendUint(b []byte, v uint64) []byte {
	switch {
	case v < 128:
		return append(b, byte(v))
	case v <= math.MaxUint8:
		return append(b, 0xcc, byte(v))
	case v <= math.MaxUint16:
		return binary.BigEndian.AppendUint16(append(b, 0xcd), uint16(v))
	case v <= math.MaxUint32:
		return binary.BigEndian.AppendUint32(append(b, 0xce), uint32(v))
	}
	return binary.BigEndian.AppendUint64(append(b, 0xcf), v)
}

// appendInt appends the shortest MessagePack form of v, which is unsigned unless v is negative.
func appendInt(b []byte, v int64) []byte {
	switch {
	case v >= 0:
		return appendUint(b, uint64(v))
	case v >= -32:
		return append(b, byte(v))
	case v >= math.MinInt8:
		return append(b, 0xd0, byte(v))
	case v >= math.MinInt16:
		return binary.BigEndian.AppendUint16(append(b, 0xd1), uint16(v))
	case v >= math.MinInt32:
		return binary.BigEndian.AppendUint32(append(b, 0xd2), uint32(v))
	}
	return binary.BigEndian.AppendUint64(append(b, 0xd3), uint64(v))
}

// readInteger decodes any integer, and returns its 64 bits and its sign.
func (c *Coder) readInteger() (value uint64, negative bool) {
	if c.pos == len(c.Data) {
		c.MarkInputInvalid()
		return 0, false
	}

	typeByte := c.Data[c.pos]
	c.pos++
	switch {
	case typeByte < 0x80:
		return uint64(typeByte), false
	case typeByte >= 0xe0:
		return uint64(int64(int8(typeByte))), true
	case typeByte < 0xcc || typeByte > 0xd3:
		c.MarkInputInvalid()
		return 0, false
	}

	// The type byte's low two bits select a width of 1, 2, 4 or 8 bytes.
	payload := c.readBytes(1 << (typeByte & 3))
	if payload == nil {
		return 0, false
	}

	switch typeByte {
	case 0xcc:
		value = uint64(payload[0])
	case 0xcd:
		value = uint64(binary.BigEndian.Uint16(payload))
	case 0xce:
		value = uint64(binary.BigEndian.Uint32(payload))
	case 0xcf:
		value = binary.BigEndian.Uint64(payload)
	case 0xd0:
		value = uint64(int64(int8(payload[0])))
	case 0xd1:
		value = uint64(int64(int16(binary.BigEndian.Uint16(payload))))
	case 0xd2:
		value = uint64(int64(int32(binary.BigEndian.Uint32(payload))))
	case 0xd3:
		value = binary.BigEndian.Uint64(payload)
	}
	return value, typeByte >= 0xd0 && int64(value) < 0
}

// EncodeOrDecodeUint encodes or decodes *p. A decoded value that overflows T sets c.Failed.
func EncodeOrDecodeUint[T ~uint8 | ~uint16 | ~uint32 | ~uint64](c *Coder, p *T) {
	if !c.Decoding {
		c.Data = appendUint(c.Data, uint64(*p))
		return
	}

	v, negative := c.readInteger()
	if negative || uint64(T(v)) != v {
		c.MarkInputInvalid()
		return
	}
	*p = T(v)
}

// EncodeOrDecodeInt encodes or decodes *p. A decoded value that overflows T sets c.Failed.
func EncodeOrDecodeInt[T ~int32 | ~int64](c *Coder, p *T) {
	if !c.Decoding {
		c.Data = appendInt(c.Data, int64(*p))
		return
	}

	v, negative := c.readInteger()
	if !negative && v > math.MaxInt64 || int64(T(int64(v))) != int64(v) {
		c.MarkInputInvalid()
		return
	}
	*p = T(int64(v))
}

// EncodeOrDecodeBool encodes or decodes a boolean.
func (c *Coder) EncodeOrDecodeBool(p *bool) {
	if !c.Decoding {
		typeByte := byte(0xc2)
		if *p {
			typeByte = 0xc3
		}
		c.Data = append(c.Data, typeByte)
		return
	}

	switch typeByte := c.readBytes(1); {
	case typeByte == nil:
	case typeByte[0] == 0xc2 || typeByte[0] == 0xc3:
		*p = typeByte[0] == 0xc3
	default:
		c.MarkInputInvalid()
	}
}

// readStringOrBinaryLength decodes the length that follows a MessagePack str or bin type byte.
func (c *Coder) readStringOrBinaryLength(firstTypeByte byte, typeByte byte) int {
	if typeByte < firstTypeByte || typeByte > firstTypeByte+2 {
		c.MarkInputInvalid()
		return 0
	}
	length := c.readBytes(1 << (typeByte - firstTypeByte))
	switch len(length) {
	case 1:
		return int(length[0])
	case 2:
		return int(binary.BigEndian.Uint16(length))
	case 4:
		return int(binary.BigEndian.Uint32(length))
	}
	return 0
}

func appendStringOrBinaryLength(b []byte, firstTypeByte byte, n int) []byte {
	switch {
	case n <= math.MaxUint8:
		return append(b, firstTypeByte, byte(n))
	case n <= math.MaxUint16:
		return binary.BigEndian.AppendUint16(append(b, firstTypeByte+1), uint16(n))
	}
	return binary.BigEndian.AppendUint32(append(b, firstTypeByte+2), uint32(n))
}

func appendString(b []byte, s string) []byte {
	if len(s) < 32 {
		b = append(b, 0xa0|byte(len(s)))
	} else {
		b = appendStringOrBinaryLength(b, 0xd9, len(s))
	}
	return append(b, s...)
}

// String encodes or decodes a string.
func (c *Coder) String(p *string) {
	if !c.Decoding {
		c.Data = appendString(c.Data, *p)
		return
	}
	raw := c.readRawString()
	*p = unsafe.String(unsafe.SliceData(raw), len(raw))
}

// readRawString decodes a fixstr, str8, str16 or str32 and returns its bytes.
func (c *Coder) readRawString() []byte {
	typeByte := c.readBytes(1)
	if typeByte == nil {
		return nil
	}
	if typeByte[0]&0xe0 == 0xa0 {
		return c.readBytes(int(typeByte[0] & 0x1f))
	}
	return c.readBytes(c.readStringOrBinaryLength(0xd9, typeByte[0]))
}

// EncodeOrDecodeBytes encodes or decodes a byte slice. A nil slice is encoded as MessagePack nil.
func (c *Coder) EncodeOrDecodeBytes(p *[]byte) {
	if !c.Decoding {
		if *p == nil {
			c.Data = append(c.Data, 0xc0)
			return
		}
		c.Data = append(appendStringOrBinaryLength(c.Data, 0xc4, len(*p)), *p...)
		return
	}

	typeByte := c.readBytes(1)
	if typeByte == nil {
		return
	}
	if typeByte[0] == 0xc0 {
		*p = nil
		return
	}
	*p = c.readBytes(c.readStringOrBinaryLength(0xc4, typeByte[0]))
}

// EncodeOrDecodeArrayLen encodes or decodes an array's length and returns it. A decoded length
// greater than the remaining input is an error, so corrupt input cannot cause a huge allocation.
func (c *Coder) EncodeOrDecodeArrayLen(n int) int {
	if !c.Decoding {
		switch {
		case n < 16:
			c.Data = append(c.Data, 0x90|byte(n))
		case n <= math.MaxUint16:
			c.Data = binary.BigEndian.AppendUint16(append(c.Data, 0xdc), uint16(n))
		default:
			c.Data = binary.BigEndian.AppendUint32(append(c.Data, 0xdd), uint32(n))
		}
		return n
	}

	typeByte := c.readBytes(1)
	if typeByte == nil {
		return 0
	}
	switch {
	case typeByte[0]&0xf0 == 0x90:
		n = int(typeByte[0] & 0x0f)
	case typeByte[0] == 0xdc || typeByte[0] == 0xdd:
		// The lengths of array16 and array32 have the form of those of str16 and str32. There is
		// no array8, whose type byte would be 0xdb.
		n = c.readStringOrBinaryLength(0xdb, typeByte[0])
	default:
		c.MarkInputInvalid()
		return 0
	}

	if n > c.Remaining() {
		c.MarkInputInvalid()
		return 0
	}
	return n
}

// EncodeOrExpectArrayLen encodes the array length n, or decodes a length and fails unless it is n.
func (c *Coder) EncodeOrExpectArrayLen(n int) {
	if c.EncodeOrDecodeArrayLen(n) != n {
		c.MarkInputInvalid()
	}
}

// EncodeOrDecodeStrings encodes or decodes an array of strings.
func (c *Coder) EncodeOrDecodeStrings(p *[]string) {
	n := c.EncodeOrDecodeArrayLen(len(*p))
	if c.Decoding {
		*p = (*p)[:0]
	}
	for i := 0; i < n && !c.Failed; i++ {
		if c.Decoding {
			*p = append(*p, "")
		}
		c.String(&(*p)[i])
	}
}
