package text

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"github.com/twmb/avro"
)

const (
	avroMaxHeader = 64 << 20

	// avroHeaderSchema is the schema of an Avro file's header.
	avroHeaderSchema = `{"type": "record", "name": "Header", "fields": [
		{"name": "Magic", "type": {"type": "fixed", "name": "Magic", "size": 4}},
		{"name": "Meta", "type": {"type": "map", "values": "bytes"}},
		{"name": "Sync", "type": {"type": "fixed", "name": "Sync", "size": 16}}]}`

	// mapValueField names the only field of the record in which each Avro map value is wrapped, to
	// preserve the map's order. It is not a valid Avro name, so it cannot collide with real fields.
	mapValueField = "map-value"
)

// rewriteAvroHeader returns a reader of the Avro file r with a modified schema, under which the
// records decode to what Hadoop prints. See schemaRewriter.
func rewriteAvroHeader(r io.Reader) (io.Reader, error) {
	var header struct {
		Magic [4]byte
		Meta  map[string][]byte
		Sync  [16]byte
	}

	headerSchema := avro.MustParse(avroHeaderSchema)
	var head bytes.Buffer
	var rest []byte
	// The header length is unknown, so read more until it parses.
	for readSize := int64(4 << 10); ; readSize *= 2 {
		_, readErr := io.CopyN(&head, r, readSize)
		if readErr != nil && readErr != io.EOF {
			return nil, readErr
		}
		var err error
		rest, err = headerSchema.Decode(head.Bytes(), &header)
		if err == nil {
			break
		}
		if readErr == io.EOF || head.Len() > avroMaxHeader {
			return nil, fmt.Errorf("header: %w", err)
		}
	}

	var schema any
	err := json.Unmarshal(header.Meta["avro.schema"], &schema)
	if err != nil {
		return nil, fmt.Errorf("schema: %w", err)
	}

	header.Meta["avro.schema"], err = json.Marshal(new(schemaRewriter).rewriteAvroSchemaNode(schema))
	if err != nil {
		return nil, err
	}
	encoded, err := headerSchema.Encode(&header)
	if err != nil {
		return nil, err
	}
	return io.MultiReader(bytes.NewReader(encoded), bytes.NewReader(rest), r), nil
}

// schemaRewriter turns a file's schema into one with the same binary encoding that decodes to what
// Hadoop prints:
//
//   - It drops logical types, because Hadoop prints the underlying values.
//   - It drops defaults and other attributes that don't affect the encoding. Java accepts invalid
//     ones in a file, and package avro doesn't.
//   - It wraps each map value in a record, so that avroReader sees the values in file order.
type schemaRewriter struct {
	wrappers int // counter for naming the records that wrap Avro map values
}

// rewriteAvroSchemaNode recursively rewrites a type, field or list in an Avro schema parsed from
// JSON.
func (r *schemaRewriter) rewriteAvroSchemaNode(node any) any {
	type object = map[string]any
	switch node := node.(type) {
	case []any:
		for i := range node {
			node[i] = r.rewriteAvroSchemaNode(node[i])
		}
	case object:
		for key, value := range node {
			switch key {
			case "name", "namespace", "symbols", "size":
			case "type", "fields", "items":
				node[key] = r.rewriteAvroSchemaNode(value)
			case "values":
				field := object{"name": mapValueField, "type": r.rewriteAvroSchemaNode(value)}
				r.wrappers++
				name := fmt.Sprint(mapValueField, r.wrappers)
				node[key] = object{"type": "record", "name": name, "fields": []any{field}}
			default:
				delete(node, key)
			}
		}
	}
	return node
}

// collectFieldNames fills a map with the field names of each record type in an Avro schema, keyed
// by the type's full name.
func collectFieldNames(names map[string][]string, node *avro.SchemaNode) {
	if node == nil {
		return
	}

	record := node.Name
	if node.Namespace != "" && !strings.Contains(record, ".") {
		record = node.Namespace + "." + record
	}

	for _, field := range node.Fields {
		names[record] = append(names[record], field.Name)
		collectFieldNames(names, &field.Type)
	}
	for i := range node.Branches {
		collectFieldNames(names, &node.Branches[i])
	}
	collectFieldNames(names, node.Items)
	collectFieldNames(names, node.Values)
}
