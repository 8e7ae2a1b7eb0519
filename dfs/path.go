package dfs

import (
	"strings"
	"unicode/utf8"
)

// PathComponents validates an absolute path and splits it into components; the root has none.
// Repeated and trailing slashes are ignored, as in HDFS. It returns an InvalidPath error for a
// relative path, for "." and ".." components, and for names containing a colon, NUL or invalid
// UTF-8.
//
// The components share memory with path.
func PathComponents(path string) ([]string, error) {
	return AppendPathComponents(nil, path)
}

// AppendPathComponents is like PathComponents but appends to dst.
func AppendPathComponents(dst []string, path string) ([]string, error) {
	if path == "" || path[0] != '/' {
		return nil, invalidFileNameError(path)
	}

	depth := 0
	for start := 1; start < len(path); {
		nameLen := strings.IndexByte(path[start:], '/')
		if nameLen < 0 {
			nameLen = len(path) - start
		}

		if name := path[start : start+nameLen]; name != "" {
			if !IsValidPathComponent(name) {
				return nil, invalidFileNameError(path)
			}
			dst = append(dst, name)
			depth++
			if depth > MaxComponents {
				return nil, &Error{Kind: InvalidPath, Path: path, Msg: "Invalid path name: too many levels"}
			}
		}
		start += nameLen + 1
	}
	return dst, nil
}

// invalidFileNameError returns the error for a malformed path.
func invalidFileNameError(path string) *Error {
	return &Error{Kind: InvalidPath, Path: path, Msg: "Invalid path name Invalid file name: " + path}
}

// IsValidPathComponent reports whether name is a valid path component: not empty, "." or "..", and
// valid UTF-8 without '/', ':' or NUL, as in HDFS's DFSUtil.isValidName. Length limits are
// configurable and are checked by the namespace.
func IsValidPathComponent(name string) bool {
	if name == "" || name == "." || name == ".." {
		return false
	}

	for i := 0; i < len(name); i++ {
		switch c := name[i]; {
		case c == '/' || c == ':' || c == 0:
			return false
		case c >= utf8.RuneSelf:
			// Only a name that is not ASCII needs the slower check of its encoding.
			return utf8.ValidString(name) && !strings.ContainsAny(name[i:], "/:\x00")
		}
	}
	return true
}

// JoinPath joins components into an absolute path.
func JoinPath(components ...string) string {
	if len(components) == 0 {
		return "/"
	}

	size := 0
	for _, c := range components {
		size += 1 + len(c)
	}

	var b strings.Builder
	b.Grow(size)
	for _, c := range components {
		b.WriteByte('/')
		b.WriteString(c)
	}
	return b.String()
}

// SplitPath splits a clean absolute path into parent and name. The root yields "/" and "".
func SplitPath(path string) (parent, name string) {
	i := strings.LastIndexByte(path, '/')
	if i <= 0 {
		return "/", strings.TrimPrefix(path, "/")
	}
	return path[:i], path[i+1:]
}
