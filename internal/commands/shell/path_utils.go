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

	lastSlash := lastCommonSlash(cwd, target, targetIsDir)
	rel := ""
	if lastSlash < len(target) {
		rel = target[lastSlash+1:]
	}

	// Go up once for each component of cwd after the common prefix.
	if lastSlash < len(cwd) {
		for at := lastSlash; at != -1; {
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

	lastSlash := -1
	for i := 0; i < min(len(cwd), len(target)) && cwd[i] == target[i]; i++ {
		if cwd[i] == '/' {
			lastSlash = i
		}
	}
	return lastSlash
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
	if r >= 0xa0 {
		return unicode.In(r, unicode.Zs, unicode.Zl, unicode.Zp)
	}
	return r <= ' ' || r >= 0x7f || strings.ContainsRune("\"<>#%{}|\\^[]`?", r)
}

// compareUTF16 compares strings by UTF-16 code units, as Java does, so supplementary characters
// sort before U+E000 to U+FFFF.
func compareUTF16(a, b string) int {
	for a != "" && b != "" {
		runeA, sizeA := utf8.DecodeRuneInString(a)
		runeB, sizeB := utf8.DecodeRuneInString(b)
		if runeA != runeB {
			if (runeA > 0xffff) != (runeB > 0xffff) && min(runeA, runeB) >= 0xe000 {
				return cmp.Compare(runeB, runeA)
			}
			return cmp.Compare(runeA, runeB)
		}
		a, b = a[sizeA:], b[sizeB:]
	}
	return cmp.Compare(len(a), len(b))
}
