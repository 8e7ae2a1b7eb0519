package jceks

import "fmt"

// This file reads the subset of Java's object serialization format that a key store needs: objects
// whose fields are strings and byte arrays. The only way to find an object's end is to parse it.

const (
	streamHeader = "\xac\xed\x00\x05"
	firstHandle  = 0x7e0000
	maxDepth     = 16

	tcNull         = 0x70
	tcReference    = 0x71
	tcClassDesc    = 0x72
	tcObject       = 0x73
	tcString       = 0x74
	tcArray        = 0x75
	tcEndBlockData = 0x78

	scSerializable = 0x02
)

// object maps the field names of a Java object to their values.
type object map[string]any

// class is a Java class descriptor.
type class struct {
	name   string
	fields []string // field names in stream order, superclass fields first
}

// javaStreamReader reads Java's big-endian serialization format. After the first error, its methods
// return zero values.
type javaStreamReader struct {
	data    []byte
	err     error
	handles []any // objects read so far, which back references point to
}

func (r *javaStreamReader) setErrorf(format string, args ...any) {
	if r.err == nil {
		r.err = fmt.Errorf(format, args...)
	}
}

func (r *javaStreamReader) readBytes(n int) []byte {
	if n < 0 || n > len(r.data) {
		r.setErrorf("the store is truncated")
	}
	if r.err != nil {
		return nil
	}

	b := r.data[:n]
	r.data = r.data[n:]
	return b
}

func (r *javaStreamReader) readUint(size int) int {
	n := 0
	for _, b := range r.readBytes(size) {
		n = n<<8 | int(b)
	}
	return n
}

func (r *javaStreamReader) readString() string { return string(r.readBytes(r.readUint(2))) }

// readSerializedObject reads a Java serialization stream that holds one object.
func (r *javaStreamReader) readSerializedObject() object {
	if string(r.readBytes(len(streamHeader))) != streamHeader {
		r.setErrorf("an entry is not a serialized Java object")
	}
	r.handles = nil
	obj, _ := r.readValue(0).(object)
	return obj
}

// readValue reads one serialized Java value: a string, a []byte, an object, a *class, or nil.
func (r *javaStreamReader) readValue(depth int) any {
	if depth > maxDepth {
		r.setErrorf("serialized objects are nested too deeply")
	}

	code := r.readUint(1)
	switch code {
	case tcNull:
		return nil
	case tcReference:
		i := r.readUint(4) - firstHandle
		if i >= 0 && i < len(r.handles) {
			return r.handles[i]
		}
	case tcString:
		return r.recordForBackReference(r.readString())
	case tcClassDesc:
		return r.readClassDescriptor(depth)
	case tcArray:
		desc, ok := r.readValue(depth + 1).(*class)
		if ok && desc.name == "[B" {
			return r.recordForBackReference(r.readBytes(r.readUint(4)))
		}
	case tcObject:
		desc, ok := r.readValue(depth + 1).(*class)
		if ok {
			return r.readObject(desc, depth)
		}
	}
	r.setErrorf("unsupported serialized value with type code %#x", code)
	return nil
}

func (r *javaStreamReader) recordForBackReference(value any) any {
	r.handles = append(r.handles, value)
	return value
}

func (r *javaStreamReader) readObject(desc *class, depth int) object {
	obj := object{}
	r.recordForBackReference(obj)
	for _, name := range desc.fields {
		obj[name] = r.readValue(depth + 1)
	}
	return obj
}

func (r *javaStreamReader) readClassDescriptor(depth int) *class {
	desc := &class{name: r.readString()}
	r.readBytes(8) // skip the serialVersionUID
	r.recordForBackReference(desc)

	// Only plain serializable classes are supported, and only fields that hold objects or arrays.
	supported := r.readUint(1) == scSerializable
	var fields []string
	for n := r.readUint(2); n > 0 && supported; n-- {
		kind := r.readUint(1)
		supported = kind == 'L' || kind == '['
		fields = append(fields, r.readString())
		r.readValue(depth + 1) // skip the field's type
	}
	if !supported || r.readUint(1) != tcEndBlockData {
		r.setErrorf("unsupported serialized class %q", desc.name)
	}

	super, ok := r.readValue(depth + 1).(*class)
	if ok {
		desc.fields = append(desc.fields, super.fields...)
	}
	desc.fields = append(desc.fields, fields...)
	return desc
}
