package array

import (
	"encoding/binary"
	"errors"
	"math"
	"sync"

	"github.com/hashicorp/go-msgpack/v2/codec"
)

// Records and superblocks are msgpack arrays of unsigned integers, strings and arrays.

var errDecode = errors.New("array: cannot decode log record")

var msgpackHandle = &codec.MsgpackHandle{WriteExt: true, PositiveIntUnsigned: true}

// appendArray appends the fields as a msgpack array.
func appendArray(b []byte, fields ...any) []byte {
	var encoded []byte
	codec.NewEncoderBytes(&encoded, msgpackHandle).MustEncode(fields) // all types are encodable
	return append(b, encoded...)
}

// The following functions produce the same bytes as the library, which always chooses the shortest
// of msgpack's formats.

func appendUint(b []byte, n uint64) []byte {
	switch {
	case n <= math.MaxInt8:
		return append(b, byte(n))
	case n <= math.MaxUint8:
		return append(b, 0xcc, byte(n))
	case n <= math.MaxUint16:
		return binary.BigEndian.AppendUint16(append(b, 0xcd), uint16(n))
	case n <= math.MaxUint32:
		return binary.BigEndian.AppendUint32(append(b, 0xce), uint32(n))
	}
	return binary.BigEndian.AppendUint64(append(b, 0xcf), n)
}

func appendString(b []byte, s string) []byte {
	switch length := len(s); {
	case length < 32:
		b = append(b, 0xa0|byte(length))
	case length <= math.MaxUint8:
		b = append(b, 0xd9, byte(length))
	default:
		b = appendLongLength(b, 0xda, length)
	}
	return append(b, s...)
}

func appendBytes(b, data []byte) []byte {
	if len(data) <= math.MaxUint8 {
		b = append(b, 0xc4, byte(len(data)))
	} else {
		b = appendLongLength(b, 0xc5, len(data))
	}
	return append(b, data...)
}

func appendArrayHeader(b []byte, elements int) []byte {
	if elements < 16 {
		return append(b, 0x90|byte(elements))
	}
	return appendLongLength(b, 0xdc, elements)
}

// appendLongLength appends a format and a length of 16 bits, or else of 32. In msgpack, the format
// for 32 bits always follows the one for 16.
func appendLongLength(b []byte, format16 byte, length int) []byte {
	if length <= math.MaxUint16 {
		return binary.BigEndian.AppendUint16(append(b, format16), uint16(length))
	}
	return binary.BigEndian.AppendUint32(append(b, format16+1), uint32(length))
}

// decoders holds idle decoders. Creating one costs more than decoding a field, and startup decodes
// every record of the log.
var decoders = sync.Pool{New: func() any { return codec.NewDecoderBytes(nil, msgpackHandle) }}

// decodeValue decodes the value at the start of b into the pointer target, and returns the rest of b.
func decodeValue(b []byte, target any) (rest []byte, err error) {
	if len(b) == 0 {
		return nil, errDecode // ResetBytes ignores nil, and would keep the previous input
	}
	decoder := decoders.Get().(*codec.Decoder)
	defer decoders.Put(decoder)

	decoder.ResetBytes(b)
	if decoder.Decode(target) != nil {
		return nil, errDecode
	}
	return b[decoder.NumBytesRead():], nil
}

// splitArray returns the encoded elements of the array at the start of b, and the rest of b.
func splitArray(b []byte) (elements []codec.Raw, rest []byte, err error) {
	rest, err = decodeValue(b, &elements)
	return elements, rest, err
}

// decodeElements decodes each element into the pointer at the same index. Their numbers must be
// equal, so that an array with extra fields is rejected rather than misread.
func decodeElements(elements []codec.Raw, fields ...any) error {
	if len(elements) != len(fields) {
		return errDecode
	}
	for i, e := range elements {
		if _, err := decodeValue(e, fields[i]); err != nil {
			return err
		}
	}
	return nil
}
