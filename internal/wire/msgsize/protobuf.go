package msgsize

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

const (
	// maxUnscanned is the length up to which a protobuf message is harmless whatever it holds.
	// Nearly all requests are shorter, so they don't pay for a scan.
	maxUnscanned = 1024

	// A generated struct takes structSize bytes, plus about fieldSize for each declared field.
	structSize = 48
	fieldSize  = 12
)

// Unmarshaler is a protobuf message that decodes itself. If it can decode a repeated field into a
// list, it must also be a proto.Message.
type Unmarshaler interface {
	UnmarshalVT(b []byte) error
}

// Unmarshal decodes b into m, unless it fails [Check].
func Unmarshal(b []byte, m Unmarshaler, limit int) error {
	size, err := EstimateProtobuf(b, m)
	if err != nil {
		return err
	}
	if err := Check(len(b), size, limit); err != nil {
		return err
	}
	return m.UnmarshalVT(b)
}

// EstimateProtobuf returns the size of b when it is decoded into m. After an error, b must not be
// decoded.
func EstimateProtobuf(b []byte, m Unmarshaler) (int, error) {
	if len(b) <= maxUnscanned {
		return len(b), nil
	}
	described, ok := m.(proto.Message)
	if !ok {
		return len(b), nil
	}

	size, err := scanMessage(b, described.ProtoReflect().Descriptor())
	return len(b) + size, err
}

// scanMessage returns the memory that a message needs beyond its encoded bytes. It rejects all
// input that the generated decoders could split into fields differently, such as groups. Its depth
// is that of the message types, none of which contains itself.
func scanMessage(b []byte, message protoreflect.MessageDescriptor) (int, error) {
	fields := message.Fields()
	size := structSize + fieldSize*fields.Len()
	for len(b) > 0 {
		number, wireType, n := protowire.ConsumeTag(b)
		if n < 0 || wireType == protowire.StartGroupType {
			return 0, errMalformed
		}
		b = b[n:]
		n = protowire.ConsumeFieldValue(number, wireType, b)
		if n < 0 {
			return 0, errMalformed
		}

		size += valueSize
		if field := fields.ByNumber(number); field != nil && wireType == protowire.BytesType {
			value, _ := protowire.ConsumeBytes(b)
			inner, err := scanDelimitedValue(value, field)
			if err != nil {
				return 0, err
			}
			size += inner
		}
		b = b[n:]
	}
	return size, nil
}

// scanDelimitedValue is like scanMessage for a field's string, message or packed list of numbers.
func scanDelimitedValue(b []byte, field protoreflect.FieldDescriptor) (size int, err error) {
	switch field.Kind() {
	case protoreflect.StringKind, protoreflect.BytesKind:
	case protoreflect.MessageKind:
		size, err = scanMessage(b, field.Message())
	default:
		// Each byte without the continuation bit ends one varint of a packed list.
		for _, c := range b {
			if c < 0x80 {
				size += valueSize
			}
		}
		if len(b) > 0 && b[len(b)-1] >= 0x80 { // the decoder would read on into the next field
			err = errMalformed
		}
		return size, err
	}

	if field.IsList() {
		size += elementSize - valueSize
	}
	return size, err
}
