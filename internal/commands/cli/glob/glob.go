// Package glob finds the paths that match a pattern, by the rules of Hadoop's shell. A pattern may
// contain the wildcards ?, *, [abc], [^a-z] and {x,y}. A backslash escapes the next character.
package glob

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"strings"

	"redoubt/dfs"
)

// FileSystem provides the operations needed to expand a pattern.
type FileSystem struct {
	Stat func(ctx context.Context, path string) (*dfs.FileStatus, error) // returns fs.ErrNotExist for a missing path
	List func(ctx context.Context, path string) ([]dfs.FileStatus, error)
}

// Match is an existing path that matches a pattern.
type Match struct {
	Path   string
	Status *dfs.FileStatus
}

// Find returns the distinct paths that match any of the patterns, in pattern order. Relative
// patterns are resolved against home. If no pattern contains a wildcard, hasWildcard is false and
// an empty result means that the path does not exist.
func Find(ctx context.Context, f FileSystem, home string, patterns []string) (found []Match, hasWildcard bool, err error) {
	g := globber{ctx: ctx, fs: f, seen: map[string]bool{}}
	for _, pattern := range patterns {
		if !strings.HasPrefix(pattern, "/") {
			pattern = path.Join(escapeWildcards(home), pattern)
		}
		if err := g.expand(pattern); err != nil {
			return nil, g.wild, err
		}
	}
	return g.found, g.wild, nil
}

// globber expands patterns by walking a file system, like Hadoop's Globber.
type globber struct {
	ctx   context.Context
	fs    FileSystem
	found []Match
	seen  map[string]bool
	wild  bool // some pattern contained a wildcard
}

// expand records the paths that match one absolute pattern. Any {a,b} groups that contain a slash
// must already have been expanded.
func (g *globber) expand(pattern string) error {
	candidates := []string{"/"}
	stats := map[string]*dfs.FileStatus{}
	var parts []string
	for _, part := range strings.Split(pattern, "/") {
		if part != "" {
			parts = append(parts, part)
		}
	}
	for i, part := range parts {
		re, err := CompileToRegexp(part)
		if err != nil {
			return err
		}
		var next []string
		for _, dir := range candidates {
			if re == nil {
				next = append(next, path.Join(dir, Unescape(part)))
				continue
			}
			names, err := g.matchChildren(dir, re, i == len(parts)-1, stats)
			if err != nil {
				return err
			}
			next = append(next, names...)
		}
		if re != nil {
			g.wild = true
		}
		candidates = next
	}
	for _, p := range candidates {
		stat := stats[p]
		if stat == nil {
			var err error
			if stat, err = g.fs.Stat(g.ctx, p); errors.Is(err, fs.ErrNotExist) {
				continue
			} else if err != nil {
				return err
			}
		}
		if !g.seen[p] {
			g.seen[p] = true
			g.found = append(g.found, Match{p, stat})
		}
	}
	return nil
}

// matchChildren returns the entries of dir that match re. Only directories match, unless re is the
// last component of the pattern.
func (g *globber) matchChildren(dir string, re *regexp.Regexp, isLastComponent bool, stats map[string]*dfs.FileStatus) ([]string, error) {
	here, err := g.fs.Stat(g.ctx, dir)
	if errors.Is(err, fs.ErrNotExist) || err == nil && here.Type != dfs.TypeDirectory {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	entries, err := g.fs.List(g.ctx, dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var out []string
	for i := range entries {
		if !re.MatchString(entries[i].Name) || !isLastComponent && entries[i].Type != dfs.TypeDirectory {
			continue
		}
		p := path.Join(dir, entries[i].Name)
		if isLastComponent {
			stats[p] = &entries[i]
		}
		out = append(out, p)
	}
	return out, nil
}

// CompileToRegexp compiles one path component with ? * [abc] [^a-z] and {x,y} to a regular
// expression. A backslash escapes the next character. It returns nil if there is no wildcard.
func CompileToRegexp(glob string) (*regexp.Regexp, error) {
	g := regexpTranslator{glob: glob}
	g.out.WriteString("(?s)^")
	for i := 0; i < len(glob); i++ {
		switch {
		case glob[i] == '\\':
			i++
			if i >= len(glob) {
				return nil, newPatternSyntaxError("Missing escaped character", glob)
			}
			g.out.WriteString(regexp.QuoteMeta(glob[i : i+1]))
		case g.inClass && glob[i] != ']':
			g.translateClassChar(i)
		default:
			g.translateChar(i)
		}
	}
	switch {
	case g.inClass:
		return nil, newPatternSyntaxError("Unclosed character class", glob)
	case g.braceDepth > 0:
		return nil, newPatternSyntaxError("Unclosed group", glob)
	case !g.wild:
		return nil, nil
	}
	re, err := regexp.Compile(g.out.String() + "$")
	if err != nil {
		return nil, fmt.Errorf("Illegal file pattern: %s", glob)
	}
	return re, nil
}

// regexpTranslator holds the state of converting a glob to a regular expression.
type regexpTranslator struct {
	glob       string
	out        strings.Builder
	inClass    bool // the translator is inside a [character class]
	braceDepth int  // number of unclosed braces
	wild       bool // a wildcard has been seen
}

// translateClassChar converts a glob character inside brackets, as in [a-z], to regexp syntax.
func (t *regexpTranslator) translateClassChar(pos int) {
	first := t.glob[pos-1] == '['
	switch c := t.glob[pos]; {
	case (c == '!' || c == '^') && first:
		t.out.WriteByte('^')
	case c == '[' || c == '^':
		t.out.WriteString(`\` + string(c))
	default:
		t.out.WriteByte(c)
	}
}

// translateChar converts a glob character outside brackets, or a closing "]", to regexp syntax.
func (t *regexpTranslator) translateChar(pos int) {
	switch c := t.glob[pos]; {
	case c == '*':
		t.writeWildcard(".*")
	case c == '?':
		t.writeWildcard(".")
	case c == '{':
		t.writeWildcard("(?:")
		t.braceDepth++
	case c == ',' && t.braceDepth > 0:
		t.out.WriteByte('|')
	case c == '}' && t.braceDepth > 0:
		t.braceDepth--
		t.out.WriteByte(')')
	case c == '[':
		t.writeWildcard("[")
		t.inClass = true
	case c == ']' && t.inClass:
		t.inClass = false
		t.out.WriteByte(']')
	case c < 0x80:
		t.out.WriteString(regexp.QuoteMeta(t.glob[pos : pos+1]))
	default:
		t.out.WriteByte(c) // copy a byte of a multibyte UTF-8 character unchanged
	}
}

// writeWildcard appends the regular expression for a wildcard and records that the glob has one.
func (t *regexpTranslator) writeWildcard(re string) {
	t.wild = true
	t.out.WriteString(re)
}

// newPatternSyntaxError returns Hadoop's error for an invalid glob. The position that it reports is
// always the end of the glob.
func newPatternSyntaxError(problem, glob string) error {
	return fmt.Errorf("Illegal file pattern: error parsing regexp: %s at pos %d: `%s`", problem, len(glob), glob)
}

// ExpandBraces expands {a,b} groups that contain a slash into one pattern per choice. Groups within
// a single component are left for CompileToRegexp.
func ExpandBraces(pattern string) ([]string, error) {
	open := -1
	close := -1
	slash := false
	depth := 0
	for i := 0; i < len(pattern) && close < 0; i++ {
		switch c := pattern[i]; {
		case c == '\\':
			i++
		case c == '{':
			if depth == 0 {
				open, slash = i, false
			}
			depth++
		case c == '}' && depth > 0:
			depth--
			if depth == 0 && slash {
				close = i
			}
		case c == '/' && depth > 0:
			slash = true
		}
	}
	if close < 0 {
		return []string{pattern}, nil
	}
	var out []string
	for _, choice := range splitBraceAlternatives(pattern[open+1 : close]) {
		more, err := ExpandBraces(pattern[:open] + choice + pattern[close+1:])
		if err != nil {
			return nil, err
		}
		out = append(out, more...)
	}
	return out, nil
}

// splitBraceAlternatives splits s at the commas that are not inside nested braces.
func splitBraceAlternatives(s string) []string {
	var out []string
	depth, start := 0, 0
	for i := 0; i < len(s); i++ {
		switch c := s[i]; {
		case c == '\\':
			i++
		case c == '{':
			depth++
		case c == '}':
			depth--
		case c == ',' && depth == 0:
			out = append(out, s[start:i])
			start = i + 1
		}
	}
	return append(out, s[start:])
}

// Unescape removes the escaping backslashes from a pattern.
func Unescape(s string) string {
	if !strings.Contains(s, `\`) {
		return s
	}
	var b strings.Builder
	for i := 0; i < len(s); i++ {
		if s[i] == '\\' && i+1 < len(s) {
			i++
		}
		b.WriteByte(s[i])
	}
	return b.String()
}

// escapeWildcards returns a pattern that matches only s.
func escapeWildcards(s string) string {
	if !strings.ContainsAny(s, `\*?[]{}`) {
		return s
	}
	var b strings.Builder
	for i := 0; i < len(s); i++ {
		if strings.IndexByte(`\*?[]{}`, s[i]) >= 0 {
			b.WriteByte('\\')
		}
		b.WriteByte(s[i])
	}
	return b.String()
}
