package text

import (
	"bytes"
	"cmp"
	"compress/bzip2"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"unicode/utf16"

	"github.com/twmb/avro"
	"github.com/twmb/avro/ocf"
)

const (
	avroMagic    = "Obj\x01"
	avroMaxBlock = 1 << 30   // maximum bytes per Avro block, compressed or not
	avroMaxText  = 256 << 20 // maximum bytes of JSON per record
)

// avroReader reads an Avro object container file and returns its records as JSON, one per line, as
// Hadoop's shell prints them.
//
// Package avro decodes into Go maps, which lose the field order. So avroReader encodes each record
// and map as JSON as soon as it is decoded, innermost first.
type avroReader struct {
	records    *ocf.Reader
	fieldNames map[string][]string // field names of each Avro record type, by the type's full name
	mapValues  int                 // counter that numbers Avro map values in file order
	nameBytes  int                 // total size of the field names in the current record's JSON
	out        bytes.Buffer
}

// encodedJSON is an Avro record or map that has already been converted to JSON.
type encodedJSON []byte

// mapValue is a value of an Avro map with its position in the file.
type mapValue struct {
	position int
	value    any
}

func newAvroReader(r io.Reader) (io.Reader, error) {
	r, err := rewriteAvroHeader(r)
	if err != nil {
		return nil, fmt.Errorf("Avro file: %w", err)
	}

	reader := &avroReader{fieldNames: map[string][]string{}}
	reader.records, err = ocf.NewReader(r,
		ocf.WithCodec(bzip2Codec{}),
		ocf.WithMaxBlockBytes(avroMaxBlock),
		ocf.WithMaxDecompressedBlockBytes(avroMaxBlock),
		ocf.WithDecodeOpts(avro.TaggedUnions()),
		ocf.WithSchemaOpts(
			avro.WithLaxNames(nil),
			avro.CustomType{AvroType: "record", Decode: reader.encodeRecordAsJSON},
			avro.CustomType{AvroType: "map", Decode: encodeAvroMapAsJSON},
		))
	if err != nil {
		return nil, fmt.Errorf("Avro file: %w", err)
	}

	collectFieldNames(reader.fieldNames, reader.records.Schema().Root())
	return reader, nil
}

func (a *avroReader) Read(p []byte) (int, error) {
	if a.out.Len() == 0 {
		a.nameBytes = 0
		var record any
		err := a.records.Decode(&record)
		if err == io.EOF {
			return 0, err
		}
		if err != nil {
			return 0, fmt.Errorf("Avro file: %w", err)
		}
		writeJSON(&a.out, record)
		a.out.WriteByte('\n')
	}
	return a.out.Read(p)
}

// encodeRecordAsJSON encodes an Avro record as a JSON object, with the fields in schema order.
func (a *avroReader) encodeRecordAsJSON(v any, schema *avro.SchemaNode) (any, error) {
	fields := v.(map[string]any)
	if value, ok := fields[mapValueField]; ok {
		a.mapValues++
		return mapValue{a.mapValues, value}, nil
	}

	names := a.fieldNames[schema.Name]
	for _, name := range names {
		a.nameBytes += len(name) + len(`"":,`)
	}
	// Limit the output: JSON repeats every field name, so a small file could expand without bound.
	if a.nameBytes > avroMaxText {
		return nil, fmt.Errorf("a record's text is longer than %d bytes", avroMaxText)
	}

	var out bytes.Buffer
	writeJSONObject(&out, names, fields)
	return encodedJSON(out.Bytes()), nil
}

// encodeAvroMapAsJSON encodes an Avro map as a JSON object, keeping the entries in file order.
func encodeAvroMapAsJSON(v any, _ *avro.SchemaNode) (any, error) {
	entries := v.(map[string]any)
	keys := slices.SortedFunc(maps.Keys(entries), func(a, b string) int {
		first, _ := entries[a].(mapValue)
		second, _ := entries[b].(mapValue)
		return cmp.Compare(first.position, second.position)
	})

	var out bytes.Buffer
	writeJSONObject(&out, keys, entries)
	return encodedJSON(out.Bytes()), nil
}

func writeJSONObject(out *bytes.Buffer, keys []string, values map[string]any) {
	out.WriteByte('{')
	for i, key := range keys {
		if i > 0 {
			out.WriteByte(',')
		}
		writeJSONString(out, key)
		out.WriteByte(':')
		writeJSON(out, values[key])
	}
	out.WriteByte('}')
}

// writeJSON writes a decoded Avro value as JSON, like the JsonEncoder of Avro's Java library.
func writeJSON(out *bytes.Buffer, v any) {
	switch v := v.(type) {
	case nil:
		out.WriteString("null")
	case encodedJSON:
		out.Write(v)
	case mapValue:
		writeJSON(out, v.value)
	case map[string]any: // an Avro union is written as {"branch": value}
		writeJSONObject(out, slices.Collect(maps.Keys(v)), v)
	case []any:
		out.WriteByte('[')
		for i, item := range v {
			if i > 0 {
				out.WriteByte(',')
			}
			writeJSON(out, item)
		}
		out.WriteByte(']')
	case string:
		writeJSONString(out, v)
	case []byte: // write each byte as the character with that code point
		runes := make([]rune, len(v))
		for i, c := range v {
			runes[i] = rune(c)
		}
		writeJSONString(out, string(runes))
	case float32:
		writeJSONFloat(out, float64(v), 32)
	case float64:
		writeJSONFloat(out, v, 64)
	default: // booleans and integers need no quoting
		fmt.Fprint(out, v)
	}
}

// writeJSONFloat writes a number as Java does. NaN and the infinities are quoted.
func writeJSONFloat(out *bytes.Buffer, v float64, bitSize int) {
	if math.IsNaN(v) || math.IsInf(v, 0) {
		writeJSONString(out, formatJavaFloat(v, bitSize))
		return
	}
	out.WriteString(formatJavaFloat(v, bitSize))
}

// writeJSONString writes s as a JSON string with the same escapes as Java's JSON libraries.
func writeJSONString(out *bytes.Buffer, s string) {
	const short = "btn?fr" // JSON escape letters for \b to \r (ASCII 8 to 13)
	out.WriteByte('"')
	for _, r := range s {
		switch {
		case r == '"' || r == '\\':
			out.WriteByte('\\')
			out.WriteRune(r)
		case r >= 8 && r <= 13 && r != 11:
			out.WriteByte('\\')
			out.WriteByte(short[r-8])
		case r < ' ':
			fmt.Fprintf(out, `\u%04X`, r)
		case r > 0xffff:
			high, low := utf16.EncodeRune(r)
			fmt.Fprintf(out, `\u%04X\u%04X`, high, low)
		default:
			out.WriteRune(r)
		}
	}
	out.WriteByte('"')
}

// bzip2Codec is the read-only [ocf.Codec] for bzip2, which package ocf doesn't include.
type bzip2Codec struct{}

func (bzip2Codec) Name() string                    { return "bzip2" }
func (bzip2Codec) Compress([]byte) ([]byte, error) { return nil, errors.ErrUnsupported }
func (bzip2Codec) Close() error                    { return nil }

func (bzip2Codec) Decompress(src []byte) ([]byte, error) {
	out, err := io.ReadAll(io.LimitReader(bzip2.NewReader(bytes.NewReader(src)), avroMaxBlock+1))
	if len(out) > avroMaxBlock {
		return nil, fmt.Errorf("more than %d bytes", avroMaxBlock)
	}
	return out, err
}
