package inflate

import (
	"bytes"
	"reflect"
	"strings"
	"testing"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/stretchr/testify/require"
)

// samples holds valid values for a request's fields. A key is the name of a field, optionally after
// that of its struct, as in "XAttr.Name". The value for a list is that of its one element.
type samples map[string]any

// fill sets every field below v, and adds one element to every list. Fields without a sample get
// the zero value.
func (s samples) fill(v reflect.Value, sample any) {
	if sample != nil && reflect.TypeOf(sample) == v.Type() && v.Kind() != reflect.Pointer {
		v.Set(reflect.ValueOf(sample))
		return
	}
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		s.fill(v.Elem(), sample)
	case reflect.Struct:
		for f, value := range v.Fields() {
			if f.IsExported() {
				sample, ok := s[v.Type().Name()+"."+f.Name]
				if !ok {
					sample = s[f.Name]
				}
				s.fill(value, sample)
			}
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 0, 1))
		if !isText(v) && sample != (noElement{}) {
			v.SetLen(1)
			s.fill(v.Index(0), sample)
		}
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
	default:
		if x := reflect.ValueOf(sample); x.IsValid() && (v.Kind() == reflect.String) == (x.Kind() == reflect.String) && x.CanConvert(v.Type()) {
			v.Set(x.Convert(v.Type()))
		}
	}
}

// noElement is the sample for a list that is empty in a valid request.
type noElement struct{}

// newFilled returns a message of the same type as m, with the samples in its fields.
func (s samples) newFilled(m any) any {
	v := reflect.New(reflect.TypeOf(m).Elem())
	s.fill(v.Elem(), nil)
	return v.Interface()
}

func isText(v reflect.Value) bool {
	return v.Kind() == reflect.String || v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Uint8
}

// field is a string, byte string or list within a message.
type field struct {
	name  string
	value reflect.Value
}

// findFields returns the strings, byte strings and lists of a filled message, at any depth.
func findFields(name string, v reflect.Value) (all []field) {
	switch {
	case isText(v):
		return []field{{name, v}}
	case v.Kind() == reflect.Pointer || v.Kind() == reflect.Interface:
		return findFields(name, v.Elem())
	case v.Kind() == reflect.Slice:
		all = []field{{name, v}}
		if v.Len() > 0 {
			all = append(all, findFields(name+"[0]", v.Index(0))...)
		}
	case v.Kind() == reflect.Struct:
		for f, value := range v.Fields() {
			if f.IsExported() {
				all = append(all, findFields(name+"."+f.Name, value)...)
			}
		}
	}
	return all
}

// inflation is a way to make a field large.
type inflation struct {
	name string
	size int // the bytes to add to the message
	// filler is appended to a text. An inflation without one repeats the element of a list.
	filler string
	// isEmptied makes a list's elements as short as possible, so that they are cheap to send.
	isEmptied bool
}

// apply inflates the field v of message m, and returns the number of list elements that it has made.
func (in inflation) apply(t *testing.T, m any, v reflect.Value) (elements int) {
	switch {
	case v.Kind() == reflect.String:
		v.SetString(v.String() + strings.Repeat(in.filler, in.size/len(in.filler)))
		return 0
	case isText(v):
		v.SetBytes(append(bytes.Clone(v.Bytes()), strings.Repeat(in.filler, in.size/len(in.filler))...))
		return 0
	}
	element := reflect.New(v.Type().Elem()).Elem()
	if in.isEmptied || v.Len() == 0 {
		samples{}.fill(element, nil)
		clearOptionalFields(element)
	} else {
		element.Set(v.Index(0))
	}
	v.Set(reflect.Append(v.Slice(0, 0), element))
	one := len(encode(t, m))
	v.Set(reflect.Append(v, element))
	elements = in.size / (len(encode(t, m)) - one)
	list := reflect.MakeSlice(v.Type(), elements, elements)
	list.Index(0).Set(element)
	for n := 1; n < elements; n *= 2 {
		reflect.Copy(list.Slice(n, elements), list.Slice(0, n))
	}
	v.Set(list)
	return elements
}

// clearOptionalFields leaves only the required fields in a protobuf message.
func clearOptionalFields(v reflect.Value) {
	if v.Kind() != reflect.Pointer || v.Elem().Kind() != reflect.Struct {
		return
	}
	for f, value := range v.Elem().Fields() {
		if strings.Contains(f.Tag.Get("protobuf"), ",req,") {
			clearOptionalFields(value)
		} else if f.IsExported() {
			value.SetZero()
		}
	}
}

// encode returns a message in protobuf, or else in the format of the control protocol.
func encode(t *testing.T, m any) (b []byte) {
	if m, ok := m.(interface{ MarshalVT() ([]byte, error) }); ok {
		b, err := m.MarshalVT()
		require.NoError(t, err)
		return b
	}
	h := &codec.MsgpackHandle{WriteExt: true}
	h.StructToArray = true
	require.NoError(t, codec.NewEncoderBytes(&b, h).Encode(m))
	return append([]byte{1}, b...)
}
