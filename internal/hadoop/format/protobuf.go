package format

import "google.golang.org/protobuf/encoding/protowire"

// message iterates over the fields of a protobuf message. Generated code would allocate several
// objects for each of an image's millions of inodes; message allocates nothing.
type message struct {
	*firstError
	rest []byte

	// The current field.
	num   uint64
	typ   protowire.Type
	value uint64 // if it is a number
	data  []byte // if it is a string, a message or a packed list
}

// next advances to the next field. It returns false at the end and after an error.
func (m *message) next() bool {
	if len(m.rest) == 0 || m.err != nil {
		return false
	}

	// Half of all fields have a tag of one byte, and then a number or length of one byte.
	if b := m.rest; len(b) >= 2 && b[0]|b[1] < 0x80 && b[0] >= 1<<3 {
		m.num, m.typ = uint64(b[0]>>3), protowire.Type(b[0]&7)
		if m.typ == protowire.VarintType {
			m.value, m.data = uint64(b[1]), nil
			m.rest = b[2:]
			return true
		}
		if end := 2 + int(b[1]); m.typ == protowire.BytesType && end <= len(b) {
			m.value, m.data = 0, b[2:end]
			m.rest = b[end:]
			return true
		}
	}

	// In the general case, decode the tag and then the value.
	tag, n := uint64(m.rest[0]), 1
	if tag >= 0x80 {
		tag, n = protowire.ConsumeVarint(m.rest)
	}
	m.num, m.typ = tag>>3, protowire.Type(tag&7)
	if n < 0 || m.num == 0 {
		m.failf("corrupt record: invalid field tag")
		return false
	}

	afterTag := m.rest[n:]
	m.value, m.data = 0, nil
	switch m.typ {
	case protowire.VarintType:
		m.value, n = protowire.ConsumeVarint(afterTag)
	case protowire.BytesType:
		m.data, n = protowire.ConsumeBytes(afterTag)
	case protowire.Fixed64Type:
		m.value, n = protowire.ConsumeFixed64(afterTag)
	case protowire.Fixed32Type:
		var fixed32 uint32
		fixed32, n = protowire.ConsumeFixed32(afterTag)
		m.value = uint64(fixed32)
	default:
		n = -1
	}
	if n < 0 {
		m.failf("corrupt record: field %d is invalid or incomplete", m.num)
		return false
	}

	m.rest = afterTag[n:]
	return true
}

// nested returns the current field as a message.
func (m *message) nested() message { return message{firstError: m.firstError, rest: m.data} }

// fields holds the last value of each field of a small message, by field number.
type fields struct {
	value [10]uint64
	data  [10][]byte
	has   [10]bool
}

// collectFields returns the fields of m. It is for records that are rare enough to favor brevity.
func collectFields(m message) (f fields) {
	for m.next() {
		if m.num < uint64(len(f.has)) {
			f.value[m.num], f.data[m.num] = m.value, m.data
			f.has[m.num] = true
		}
	}
	return f
}

func (f *fields) text(num int) string { return string(f.data[num]) }

// appendVarints appends the current field of m, a packed or unpacked list of numbers.
func appendVarints[T ~uint32 | ~uint64](list []T, m *message) []T {
	if m.typ == protowire.VarintType {
		return append(list, T(m.value))
	}

	for b := m.data; len(b) > 0; {
		v, n := protowire.ConsumeVarint(b)
		if n < 0 {
			m.failf("corrupt record: invalid number in field %d", m.num)
			break
		}
		list = append(list, T(v))
		b = b[n:]
	}
	return list
}

// newMessage returns an iterator over the fields in b that reports its errors to f.
func (f *firstError) newMessage(b []byte) message { return message{firstError: f, rest: b} }
