package viewer

import (
	"bufio"
	"cmp"
	"encoding/hex"
	"encoding/xml"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/plainjson"
	"redoubt/internal/protocol"
)

// printableValue is an fsimage or edit log value in a form that can be printed as text, JSON or
// XML. It is a scalar, a list, or a sequence of named fields.
type printableValue struct {
	kind    valueKind
	text    string // text of a literal or string value
	display string // human-readable form for text output, e.g. an octal mode or date
	zero    bool   // true for a zero value, which text output omits
	names   []string
	values  []printableValue // the fields' values or the list's elements
}

type valueKind uint8

const (
	kindLiteral valueKind = iota // number or boolean
	kindString
	kindList
	kindFields
)

// addField adds a field that is printed even if it is zero.
func (v *printableValue) addField(name string, value any) {
	field := newPrintableValue(reflect.ValueOf(value))
	field.zero = false
	v.addNamedValue(name, field)
}

func (v *printableValue) addNamedValue(name string, value printableValue) {
	v.kind = kindFields
	if n, err := strconv.ParseInt(value.text, 10, 64); err == nil && n > 0 {
		switch {
		case name == "Mode" || name == "Unmasked":
			value.display = fmt.Sprintf("%04o", n)
		case strings.HasSuffix(name, "Time"):
			value.display = time.UnixMilli(n).UTC().Format("2006-01-02T15:04:05.000Z")
		}
	}
	v.names = append(v.names, name)
	v.values = append(v.values, value)
}

// newPrintableValue converts a Go value for printing. Bytes become hex; embedded structs are
// flattened.
func newPrintableValue(value reflect.Value) printableValue {
	v := toPrintableByKind(value)
	v.zero = !value.IsValid() || value.IsZero()
	return v
}

func toPrintableByKind(value reflect.Value) printableValue {
	switch value.Kind() {
	case reflect.Pointer, reflect.Interface:
		if value.IsNil() {
			return printableValue{kind: kindLiteral, text: "null"}
		}
		return newPrintableValue(value.Elem())
	case reflect.String:
		return printableValue{kind: kindString, text: value.String()}
	case reflect.Slice, reflect.Array:
		if value.Type().Elem().Kind() == reflect.Uint8 {
			b := make([]byte, value.Len())
			reflect.Copy(reflect.ValueOf(b), value)
			return printableValue{kind: kindString, text: hex.EncodeToString(b)}
		}
		v := printableValue{kind: kindList}
		for i := range value.Len() {
			v.values = append(v.values, newPrintableValue(value.Index(i)))
		}
		return v
	case reflect.Struct:
		return toPrintableStruct(value)
	case reflect.Bool:
		return printableValue{text: strconv.FormatBool(value.Bool())}
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		return printableValue{text: strconv.FormatInt(value.Int(), 10)}
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		// Print block IDs as signed, so that they match block file names.
		if value.Type() == reflect.TypeFor[dfs.BlockID]() {
			return printableValue{text: strconv.FormatInt(int64(value.Uint()), 10)}
		}
		return printableValue{text: strconv.FormatUint(value.Uint(), 10)}
	}
	return printableValue{kind: kindString, text: fmt.Sprint(value.Interface())}
}

// toPrintableStruct converts the exported fields of a struct, and decodes those whose raw numbers
// would mean nothing to a reader.
func toPrintableStruct(record reflect.Value) printableValue {
	v := printableValue{kind: kindFields}
	for i := range record.NumField() {
		field := record.Type().Field(i)
		switch value := record.Field(i); {
		case !field.IsExported():
		case field.Anonymous && field.Type.Kind() == reflect.Struct:
			inner := newPrintableValue(value)
			v.names = append(v.names, inner.names...)
			v.values = append(v.values, inner.values...)
		case field.Name == "Replication" && value.CanUint() && value.Uint()&uint64(inode.Striped) != 0:
			v.addField("ECPolicy", uint8(value.Uint()))
		case field.Type == reflect.TypeFor[protocol.BlockDigest]() && value.IsZero():
			// Omit an unset SHA-256.
		case field.Name == "ID" && record.Type() == reflect.TypeFor[inode.BlockRecord]():
			v.addField(field.Name, int64(value.Uint()))
		case field.Name == "Action" && actionNames[record.Type()] != nil:
			action := actionNames[record.Type()][uint8(value.Uint())]
			v.addField(field.Name, cmp.Or(action, fmt.Sprint(value.Uint())))
		case field.Name == "Mask" && record.Type() == reflect.TypeFor[op.SetAttr]():
			v.addField("Changes", listAttrNames(uint32(value.Uint())))
		default:
			v.addNamedValue(field.Name, newPrintableValue(value))
		}
	}
	return v
}

// printer writes the viewer's output as text, JSON or XML: a header, then sections of records.
// Write errors are reported only when the underlying bufio.Writer is flushed.
type printer interface {
	beginDocument(kind string, head printableValue)
	beginSection(name string)
	printRecord(kind string, v printableValue)
	endDocument()
}

// newPrinter returns the printer for an output format (the -p option), or nil if there is none.
func newPrinter(format string, w *bufio.Writer) printer {
	switch strings.ToLower(format) {
	case "text":
		return &textPrinter{w: w}
	case "json":
		return &jsonPrinter{w: w}
	case "xml":
		return &xmlPrinter{w: w}
	}
	return nil
}

// textPrinter writes one human-readable line per record, omitting zero and empty fields.
type textPrinter struct{ w *bufio.Writer }

func (p *textPrinter) beginDocument(kind string, head printableValue) { p.printRecord(kind, head) }
func (p *textPrinter) beginSection(name string)                       { fmt.Fprintf(p.w, "[%s]\n", name) }
func (p *textPrinter) endDocument()                                   {}

func (p *textPrinter) printRecord(kind string, v printableValue) {
	p.w.WriteString(kind)
	for i, name := range v.names {
		if !v.values[i].zero {
			p.w.WriteString(" " + name + "=")
			p.writeValue(v.values[i])
		}
	}
	if v.kind != kindFields {
		p.w.WriteByte(' ')
		p.writeValue(v)
	}
	p.w.WriteByte('\n')
}

func (p *textPrinter) writeValue(v printableValue) {
	switch v.kind {
	case kindLiteral:
		if v.display != "" {
			p.w.WriteString(v.display)
			return
		}
		p.w.WriteString(v.text)
	case kindString:
		p.w.WriteString(strconv.Quote(v.text))
	case kindList:
		p.w.WriteByte('[')
		for i, item := range v.values {
			if i > 0 {
				p.w.WriteByte(' ')
			}
			p.writeValue(item)
		}
		p.w.WriteByte(']')
	case kindFields:
		p.w.WriteByte('{')
		gap := ""
		for i, field := range v.values {
			if field.zero {
				continue
			}
			p.w.WriteString(gap + v.names[i] + "=")
			p.writeValue(field)
			gap = " "
		}
		p.w.WriteByte('}')
	}
}

type jsonPrinter struct {
	w                 *bufio.Writer
	sections, records int
}

func (p *jsonPrinter) beginDocument(kind string, head printableValue) {
	p.w.WriteString("{\"kind\":")
	p.writeString(kind)
	p.w.WriteString(",\"head\":")
	p.writeValue(head)
	p.w.WriteString(",\"sections\":[")
}

func (p *jsonPrinter) beginSection(name string) {
	if p.sections > 0 {
		p.w.WriteString("\n]},")
	}
	p.sections++
	p.records = 0

	p.w.WriteString("\n{\"name\":")
	p.writeString(name)
	p.w.WriteString(",\"records\":[")
}

func (p *jsonPrinter) printRecord(kind string, v printableValue) {
	if p.records > 0 {
		p.w.WriteByte(',')
	}
	p.records++

	p.w.WriteString("\n{\"kind\":")
	p.writeString(kind)
	p.w.WriteString(",\"data\":")
	p.writeValue(v)
	p.w.WriteByte('}')
}

func (p *jsonPrinter) endDocument() {
	if p.sections > 0 {
		p.w.WriteString("\n]}")
	}
	p.w.WriteString("\n]}\n")
}

func (p *jsonPrinter) writeString(s string) {
	b, _ := plainjson.Marshal(s) // marshaling a string cannot fail
	p.w.Write(b)
}

func (p *jsonPrinter) writeValue(v printableValue) {
	switch v.kind {
	case kindLiteral:
		p.w.WriteString(v.text)
	case kindString:
		p.writeString(v.text)
	default:
		opening, closing := byte('['), byte(']')
		if v.kind == kindFields {
			opening, closing = '{', '}'
		}

		p.w.WriteByte(opening)
		for i, item := range v.values {
			if i > 0 {
				p.w.WriteByte(',')
			}
			if v.kind == kindFields {
				p.writeString(v.names[i])
				p.w.WriteByte(':')
			}
			p.writeValue(item)
		}
		p.w.WriteByte(closing)
	}
}

type xmlPrinter struct {
	w        *bufio.Writer
	kind     string
	sections int
}

func (p *xmlPrinter) beginDocument(kind string, head printableValue) {
	p.kind = kind
	p.w.WriteString("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<" + kind + ">\n")
	p.printRecord("head", head)
}

func (p *xmlPrinter) beginSection(name string) {
	if p.sections > 0 {
		p.w.WriteString("</section>\n")
	}
	p.sections++

	p.w.WriteString("<section name=\"")
	p.writeEscaped(name)
	p.w.WriteString("\">\n")
}

func (p *xmlPrinter) printRecord(kind string, v printableValue) {
	p.writeElement(kind, v)
	p.w.WriteByte('\n')
}

func (p *xmlPrinter) endDocument() {
	if p.sections > 0 {
		p.w.WriteString("</section>\n")
	}
	p.w.WriteString("</" + p.kind + ">\n")
}

func (p *xmlPrinter) writeElement(name string, v printableValue) {
	p.w.WriteString("<" + name + ">")
	switch v.kind {
	case kindLiteral:
		p.w.WriteString(v.text)
	case kindString:
		p.writeEscaped(v.text)
	case kindList:
		for _, item := range v.values {
			p.writeElement("item", item)
		}
	case kindFields:
		for i, field := range v.values {
			p.writeElement(v.names[i], field)
		}
	}
	p.w.WriteString("</" + name + ">")
}

// writeEscaped writes s as XML text. Control characters that XML forbids become Go escapes.
func (p *xmlPrinter) writeEscaped(s string) {
	for _, r := range s {
		if r < ' ' || r == utf8.RuneError {
			s = strings.Trim(strconv.QuoteToASCII(s), `"`)
			break
		}
	}
	_ = xml.EscapeText(p.w, []byte(s)) // ignore the error: the buffered writer reports it on Flush
}
