package web

import (
	"bytes"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"redoubt/internal/plainjson"
)

// Bean is a JMX bean in /jmx, with HDFS's name, such as
// "Hadoop:service=NameNode,name=FSNamesystemState".
type Bean struct {
	Name  string
	Type  string // the Java class that scripts see as modelerType
	Attrs []Attr // attributes in output order
}

// Attr is an attribute of a bean. Its value is encoded with encoding/json.
type Attr struct {
	Name  string
	Value any
}

// RestrictedValue is a JMX attribute value that reveals file names. With Kerberos, administrators
// get the All field and other users the Else field.
type RestrictedValue struct{ All, Else any }

// redactAttrsForNonAdmins replaces each RestrictedValue with the variant that the user may see.
func redactAttrsForNonAdmins(beans []Bean, r *http.Request) []Bean {
	user := AuthenticatedUserFromRequest(r)
	maySeeAll := user == nil || user.Admin

	for _, bean := range beans {
		for i, attr := range bean.Attrs {
			if restricted, ok := attr.Value.(RestrictedValue); ok && maySeeAll {
				bean.Attrs[i].Value = restricted.All
			} else if ok {
				bean.Attrs[i].Value = restricted.Else
			}
		}
	}
	return beans
}

// BeanAttrs builds attributes from alternating names and values.
func BeanAttrs(pairs ...any) []Attr {
	out := make([]Attr, len(pairs)/2)
	for i := range out {
		out[i] = Attr{pairs[2*i].(string), pairs[2*i+1]}
	}
	return out
}

// ZeroBeanAttrs returns zero-valued attributes for the space-separated names. Redoubt lacks the
// features that these attributes measure, but some JMX exporters require them.
func ZeroBeanAttrs(names string) (attrs []Attr) {
	for name := range strings.FieldsSeq(names) {
		attrs = append(attrs, Attr{name, 0})
	}
	return attrs
}

// JSONString returns v encoded as JSON in a string, the form in which HDFS's JMX beans hold lists.
// It panics on error.
func JSONString(v any) string {
	b, err := plainjson.Marshal(v)
	if err != nil {
		panic(err) // callers pass only simple structs and maps
	}
	return string(b)
}

// MarshalJSON encodes the bean with its attributes in order.
func (b Bean) MarshalJSON() ([]byte, error) {
	attrs := append([]Attr{{"name", b.Name}, {"modelerType", b.Type}}, b.Attrs...)

	var out bytes.Buffer
	out.WriteByte('{')
	for i, attr := range attrs {
		key, err := plainjson.Marshal(attr.Name)
		if err != nil {
			return nil, fmt.Errorf("web: %w", err)
		}
		value, err := plainjson.Marshal(attr.Value)
		if err != nil {
			return nil, fmt.Errorf("web: attribute %s of %s: %w", attr.Name, b.Name, err)
		}

		if i > 0 {
			out.WriteByte(',')
		}
		out.Write(key)
		out.WriteByte(':')
		out.Write(value)
	}
	out.WriteByte('}')
	return out.Bytes(), nil
}

// jmxHandler serves /jmx, /jmx?qry=PATTERN and /jmx?get=PATTERN::ATTRIBUTE like Hadoop's
// JMXJsonServlet. A malformed query also gets status 200, with an error instead of beans.
func jmxHandler(getBeans func() []Bean) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		query := r.URL.Query()
		pattern := query.Get("qry")
		attr := ""
		wellFormed := true
		if query.Has("get") {
			pattern, attr, _ = strings.Cut(query.Get("get"), "::")
			wellFormed = attr != "" && !strings.Contains(attr, "::")
		}

		var reply any
		switch name, err := parseObjectName(pattern); {
		case !wellFormed:
			reply = jmxError{"ERROR", "query format is not as expected."}
		case err != nil:
			reply = jmxError{"ERROR", err.Error()}
		default:
			reply = struct {
				Beans []Bean `json:"beans"`
			}{filterBeans(redactAttrsForNonAdmins(getBeans(), r), name, attr)}
		}

		text, err := plainjson.Marshal(reply)
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		writeTextResponse(w, "application/json; charset=utf8", string(indentJSONLikeHadoop(text)))
	}
}

// jmxError is the response to an invalid query.
type jmxError struct {
	Result  string `json:"result"`
	Message string `json:"message"`
}

// filterBeans returns the beans that match name. If attr is set, each bean keeps only that
// attribute, and the first bean without it ends the list with an error.
func filterBeans(beans []Bean, name objectName, attr string) []Bean {
	list := []Bean{}
	for _, bean := range beans {
		if !name.matches(bean.Name) {
			continue
		}

		if attr != "" {
			at := slices.IndexFunc(bean.Attrs, func(a Attr) bool { return a.Name == attr && a.Value != nil })
			if at < 0 {
				bean.Attrs = BeanAttrs("result", "ERROR",
					"message", "No attribute with name "+attr+" was found.")
				return append(list, bean)
			}
			bean.Attrs = bean.Attrs[at : at+1]
		}
		list = append(list, bean)
	}
	return list
}

// indentJSONLikeHadoop reformats compact JSON, because scripts look for "NAME" : VALUE on a line of
// its own.
func indentJSONLikeHadoop(text []byte) []byte {
	var out bytes.Buffer
	var open []byte // stack of open brackets
	newLine := func() { out.WriteString("\n" + strings.Repeat("  ", bytes.Count(open, []byte("{")))) }

	for i := 0; i < len(text); i++ {
		switch c := text[i]; c {
		case '"':
			// Copy the whole string, since it may contain brackets and commas.
			end := i + 1
			for ; text[end] != '"'; end++ {
				if text[end] == '\\' {
					end++
				}
			}
			out.Write(text[i : end+1])
			i = end
		case '{', '[':
			out.WriteByte(c)
			open = append(open, c)
			if c == '{' && text[i+1] != '}' {
				newLine()
			} else {
				out.WriteByte(' ')
			}
		case '}', ']':
			open = open[:len(open)-1]
			if c == '}' && text[i-1] != '{' {
				newLine()
			} else if text[i-1] != '{' && text[i-1] != '[' {
				out.WriteByte(' ')
			}
			out.WriteByte(c)
		case ',':
			out.WriteByte(c)
			if open[len(open)-1] == '{' {
				newLine()
			} else {
				out.WriteByte(' ')
			}
		case ':':
			out.WriteString(" : ")
		default:
			out.WriteByte(c)
		}
	}
	return out.Bytes()
}
