package site

import (
	"bytes"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"path/filepath"
	"strings"
)

// These limits bound the cost of parsing a malicious configuration file.
const (
	maxFileSize     = 16 << 20 // maximum size of a configuration file, in bytes
	maxDepth        = 32       // maximum nesting depth of XML elements
	maxIncludes     = 100      // maximum total number of included files
	maxIncludeDepth = 10       // maximum depth of nested includes
)

// property is one <property> of a file.
type property struct {
	name string
	setting
}

// parser reads one *-site.xml file and the files that it includes.
type parser struct {
	read     func(name string) ([]byte, error)
	includes int
	included bool // true if parsing failed inside an included file
}

// parseSiteXML returns the properties of a file in order. The error names the file and line.
func (p *parser) parseSiteXML(file string, includeDepth int) ([]property, error) {
	data, err := p.read(file)
	if err != nil {
		p.included = includeDepth > 0
		return nil, fmt.Errorf("site: %w", err)
	}
	if len(data) > maxFileSize {
		return nil, fmt.Errorf("site: %s: larger than %d bytes", file, maxFileSize)
	}

	doc := document{parser: p, file: file, nesting: includeDepth, dec: xml.NewDecoder(bytes.NewReader(data))}
	doc.dec.CharsetReader = newCharsetReader
	if err := doc.parseRootElement(); err != nil {
		var include *includeError
		if errors.As(err, &include) {
			return nil, err
		}
		line, _ := doc.dec.InputPos()
		return nil, fmt.Errorf("site: %s:%d: %w", file, line, err)
	}
	return doc.props, nil
}

// includeError wraps an error in an included file, to preserve that file's name and line number.
type includeError struct{ err error }

func (e *includeError) Error() string { return e.err.Error() }
func (e *includeError) Unwrap() error { return e.err }

// newCharsetReader converts XML input to UTF-8. It supports only UTF-8, ASCII and Latin-1.
func newCharsetReader(label string, r io.Reader) (io.Reader, error) {
	switch strings.ToLower(label) {
	case "utf-8", "utf8", "us-ascii", "ascii":
		return r, nil
	case "iso-8859-1", "latin1":
		data, err := io.ReadAll(r)
		if err != nil {
			return nil, err
		}
		runes := make([]rune, len(data))
		for i, b := range data {
			runes[i] = rune(b)
		}
		return strings.NewReader(string(runes)), nil
	}
	return nil, fmt.Errorf("encoding %q is not supported: use UTF-8", label)
}

// document is the parsing state of one XML file.
type document struct {
	*parser
	file    string
	nesting int
	dec     *xml.Decoder
	depth   int
	props   []property
}

// nextElement returns the next XML start element, or nil at the end of the enclosing element or
// file. Any character data before it is appended to the text builder, if one is given.
func (d *document) nextElement(text *strings.Builder) (*xml.StartElement, error) {
	for {
		token, err := d.dec.Token()
		if err == io.EOF && d.depth == 0 {
			return nil, nil
		}
		if err != nil {
			return nil, err
		}

		switch t := token.(type) {
		case xml.StartElement:
			d.depth++
			if d.depth > maxDepth {
				return nil, fmt.Errorf("more than %d nested elements", maxDepth)
			}
			return &t, nil
		case xml.EndElement:
			d.depth--
			return nil, nil
		case xml.CharData:
			if text != nil {
				text.Write(t)
			}
		}
	}
}

func (d *document) parseRootElement() error {
	elem, err := d.nextElement(nil)
	if err != nil {
		return err
	}
	if elem == nil || elem.Name.Local != "configuration" {
		return errors.New("the root element must be <configuration>")
	}

	if err := d.parseConfiguration(); err != nil {
		return err
	}
	if elem, err = d.nextElement(nil); err == nil && elem != nil {
		err = errors.New("unexpected content after </configuration>")
	}
	return err
}

// parseConfiguration parses the children of <configuration> or <fallback>.
func (d *document) parseConfiguration() error {
	for {
		elem, err := d.nextElement(nil)
		if elem == nil || err != nil {
			return err
		}
		switch elem.Name.Local {
		case "property":
			err = d.parseProperty(elem)
		case "configuration":
			err = d.parseConfiguration()
		case "include":
			err = d.parseXInclude(elem)
		default:
			err = d.skipElement()
		}
		if err != nil {
			return err
		}
	}
}

// skipElement consumes the rest of the current element.
func (d *document) skipElement() error {
	for level := 1; level > 0; {
		elem, err := d.nextElement(nil)
		if err != nil {
			return err
		}
		if elem != nil {
			level++
		} else {
			level--
		}
	}
	return nil
}

// parseProperty parses a <property>, and ignores one without a name or value.
func (d *document) parseProperty(start *xml.StartElement) error {
	line, _ := d.dec.InputPos()
	prop := property{setting: setting{file: d.file, line: line}}
	hasValue := false
	set := func(field, text string) {
		switch field {
		case "name":
			prop.name = strings.TrimSpace(text)
		case "value":
			prop.raw, hasValue = text, true
		case "final":
			prop.final = strings.TrimSpace(text) == "true"
		}
	}

	// The fields of a property may be attributes or child elements.
	for _, attr := range start.Attr {
		set(attr.Name.Local, attr.Value)
	}
	for {
		elem, err := d.nextElement(nil)
		if err != nil {
			return err
		}
		if elem == nil {
			break
		}
		text, err := d.readText()
		if err != nil {
			return err
		}
		set(elem.Name.Local, text)
	}

	if prop.name != "" && hasValue {
		d.props = append(d.props, prop)
	}
	return nil
}

// readText returns an element's character data and ignores its child elements.
func (d *document) readText() (string, error) {
	var text strings.Builder
	for {
		elem, err := d.nextElement(&text)
		if err != nil {
			return "", err
		}
		if elem == nil {
			return text.String(), nil
		}
		if err := d.skipElement(); err != nil {
			return "", err
		}
	}
}

// parseXInclude handles <xi:include href="FILE"><xi:fallback>...</xi:fallback></xi:include>. The
// fallback is used only if FILE is missing. A missing file without a fallback is an error.
func (d *document) parseXInclude(start *xml.StartElement) error {
	href := ""
	for _, attr := range start.Attr {
		if attr.Name.Local == "href" {
			href = strings.TrimPrefix(attr.Value, "file://")
		}
	}
	if href == "" {
		return errors.New("an include without href")
	}
	if !filepath.IsAbs(href) {
		href = path.Join(path.Dir(d.file), href)
	}

	d.includes++
	if d.includes > maxIncludes || d.nesting >= maxIncludeDepth {
		return fmt.Errorf("more than %d included files or %d levels of them", maxIncludes, maxIncludeDepth)
	}
	props, includeErr := d.parser.parseSiteXML(href, d.nesting+1)
	var nested *includeError // FILE exists, but one of its own includes failed
	isMissing := errors.Is(includeErr, fs.ErrNotExist) && !errors.As(includeErr, &nested)
	if includeErr != nil && !isMissing {
		return &includeError{includeErr}
	}
	d.props = append(d.props, props...)

	// Consume the children of the include element, and parse its fallback if the file is missing.
	for {
		elem, err := d.nextElement(nil)
		if err != nil {
			return err
		}
		if elem == nil {
			break
		}
		if elem.Name.Local == "fallback" && includeErr != nil {
			includeErr = nil
			err = d.parseConfiguration()
		} else {
			err = d.skipElement()
		}
		if err != nil {
			return err
		}
	}

	if includeErr != nil {
		return &includeError{includeErr}
	}
	return nil
}
