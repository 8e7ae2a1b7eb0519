package array

import (
	"errors"
	"sync"

	"github.com/hashicorp/go-msgpack/v2/codec"
)

// Records and superblocks are msgpack arrays of unsigned integers, strings and arrays.

var errDecode = errors.New("array: cannot decode log record")

var msgpackHandle = &codec.MsgpackHandle{WriteExt: true, PositiveIntUnsigned: true}

// appendArray appends the fields as a msgpack array.
func appendArray(b []byte, fields ...any) []byte {
	e := arrayEncoders.Get().(*arrayEncoder)
	defer arrayEncoders.Put(e)

	e.encoder.ResetBytes(&e.encoded)
	e.encoder.MustEncode(fields) // all types are encodable
	return append(b, e.encoded...)
}

// arrayEncoder is a msgpack encoder and its output buffer.
type arrayEncoder struct {
	encoder *codec.Encoder
	encoded []byte
}

// arrayEncoders holds idle encoders. Creating one costs more than encoding a record, and all writers
// wait while a checkpoint encodes two records for each file.
var arrayEncoders = sync.Pool{New: func() any {
	e := new(arrayEncoder)
	e.encoder = codec.NewEncoderBytes(&e.encoded, msgpackHandle)
	return e
}}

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
