// Package hadoopview prints Hadoop's images and edit logs byte for byte as Hadoop's own offline
// viewers do, so that scripts that parse their output keep working. That includes the irregular
// line breaks of the XML.
//
// The functions stream their output, and stop at the first write error. The caller flushes it.
package hadoopview

import (
	"bufio"
	"fmt"
	"strconv"
	"unicode/utf8"

	"redoubt/internal/hadoop/format"
)

// Image is a namespace in Hadoop's terms. See format.Image for the methods.
type Image interface {
	Describe() *format.Header
	HasSection(name string) bool
	ReadECPolicies() ([]format.ECPolicy, error)
	ReadInodes(func(*format.Inode) error) error
	ReadDirectories(func(*format.Inode) error) error
	ReadReferences(func(*format.Reference) error) error
	ReadSnapshots() (format.SnapshotTable, error)
	ReadDirEntries(func(*format.DirEntry) error) error
	ReadOpenFiles(func(*format.OpenFile) error) error
	ReadDiffs(func(*format.DiffList) error) error
	ReadSecrets() (format.Secrets, error)
	ReadCaches() (format.Caches, error)
}

var xattrNamespaces = [...]string{"USER", "TRUSTED", "SECURITY", "SYSTEM", "RAW"}

// checkWriter returns the first error that w has met.
func checkWriter(w *bufio.Writer) error {
	_, err := w.Write(nil)
	return err
}

func writeInt(w *bufio.Writer, n int64) { w.Write(strconv.AppendInt(w.AvailableBuffer(), n, 10)) }

// appendXMLRune appends c as XML text. Hadoop writes the backslash, and the characters that XML
// forbids, as \HHHH; in hexadecimal.
func appendXMLRune(b []byte, c rune) []byte {
	switch {
	case c == '&':
		return append(b, "&amp;"...)
	case c == '<':
		return append(b, "&lt;"...)
	case c == '>':
		return append(b, "&gt;"...)
	case c < ' ' && c != '\t' && c != '\n' && c != '\r', c == '\\', c == 0xfffe, c == 0xffff:
		return fmt.Appendf(b, `\%04x;`, c)
	}
	return utf8.AppendRune(b, c)
}

func fileSize(in *format.Inode) (size int64) {
	for _, b := range in.Blocks {
		size += b.Length
	}
	return size
}
