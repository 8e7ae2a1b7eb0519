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

// splitArray returns the encoded elements of the array at the start of b, and the rest of b.
func splitArray(b []byte) (elements []codec.Raw, rest []byte, err error) {
	d := codec.NewDecoderBytes(b, msgpackHandle)
	if d.Decode(&elements) != nil {
		return nil, nil, errDecode
	}
	return elements, b[d.NumBytesRead():], nil
}

// decodeElements decodes each element into the pointer at the same index. Their numbers must be
// equal, so that an array with extra fields is rejected rather than misread.
func decodeElements(elements []codec.Raw, fields ...any) error {
	if len(elements) != len(fields) {
		return errDecode
	}
	for i, e := range elements {
		if codec.NewDecoderBytes(e, msgpackHandle).Decode(fields[i]) != nil {
			return errDecode
		}
	}
	return nil
}
