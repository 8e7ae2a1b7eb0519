package shell

import (
	"cmp"
	"path"
	"strings"
	"unicode"
	"unicode/utf8"
)

// baseName returns the last component of a clean path, or "" for the root.
func baseName(p string) string { return p[strings.LastIndexByte(p, '/')+1:] }

// parentPath returns the parent of a clean absolute path, or "" for the root.
func parentPath(p string) string {
	if p == "/" {
		return ""
	}
	return path.Dir(p)
}

// relativePath returns target relative to the directory cwd: "." for cwd, "../x" for a sibling.
func relativePath(cwd, target string, targetIsDir bool) string {
	if cwd == target {
		return "."
	}
	last := lastCommonSlash(cwd, target, targetIsDir)
	rel := ""
	if last < len(target) {
		rel = target[last+1:]
	}
	if last < len(cwd) {
		for at := last; at != -1; {
			if rel != "" {
				rel = "/" + rel
			}
			rel = ".." + rel
			next := strings.IndexByte(cwd[min(at+1, len(cwd)):], '/')
			if next < 0 {
				break
			}
			at += 1 + next
		}
	}
	return rel
}

// lastCommonSlash returns the index of the last slash in the common prefix of both paths.
func lastCommonSlash(cwd, target string, targetIsDir bool) int {
	if !strings.HasSuffix(cwd, "/") {
		cwd += "/"
	}
	if targetIsDir && !strings.HasSuffix(target, "/") {
		target += "/"
	}
	last := -1
	for i := 0; i < min(len(cwd), len(target)) && cwd[i] == target[i]; i++ {
		if cwd[i] == '/' {
			last = i
		}
	}
	return last
}

// pathSortKey percent-encodes p as java.net.URI does. Hadoop's shell sorts paths in this form.
func pathSortKey(p string) string {
	if strings.IndexFunc(p, needsURIEscape) < 0 {
		return p
	}
	var b strings.Builder
	for _, r := range p {
		if !needsURIEscape(r) {
			b.WriteRune(r)
			continue
		}
		for _, c := range []byte(string(r)) {
			b.WriteByte('%')
			b.WriteByte("0123456789ABCDEF"[c>>4])
			b.WriteByte("0123456789ABCDEF"[c&15])
		}
	}
	return b.String()
}

// needsURIEscape reports whether a Java URI percent-encodes r in a path. Outside ASCII, that
// applies only to spaces and control characters.
func needsURIEscape(r rune) bool {
	return r <= ' ' || r >= 0x7f && r < 0xa0 || strings.ContainsRune("\"<>#%{}|\\^[]`?", r) || r >= 0xa0 && unicode.In(r, unicode.Zs, unicode.Zl, unicode.Zp)
}

// compareUTF16 compares strings by UTF-16 code units, as Java does, so supplementary characters
// sort before U+E000 to U+FFFF.
func compareUTF16(a, b string) int {
	for a != "" && b != "" {
		x, n := utf8.DecodeRuneInString(a)
		y, m := utf8.DecodeRuneInString(b)
		if x != y {
			if (x > 0xffff) != (y > 0xffff) && min(x, y) >= 0xe000 {
				return cmp.Compare(y, x)
			}
			return cmp.Compare(x, y)
		}
		a, b = a[n:], b[m:]
	}
	return cmp.Compare(len(a), len(b))
}
