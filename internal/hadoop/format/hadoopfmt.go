// Package format reads the metadata files of Apache Hadoop 2.7 to 3.5: images, edit log
// segments, and the NameNode and JournalNode directories that hold them. It serves the import and
// the offline viewers. The NameNode itself never uses it.
//
// [Inspect] finds the newest state in a set of directories. [OpenImage] and [OpenSegment] stream
// the records of a single file. The readers check syntax and checksums, but not whether the records
// form a consistent namespace. They trust no length or count in a file, and never write.
//
// Times are in Unix milliseconds and sizes in bytes.
package format

import "fmt"

// Layout versions (NameNodeLayoutVersion in HDFS). They are negative, and newer ones are lower.
const (
	OldestLayout        = -63 // Hadoop 2.7
	layoutErasureCoding = -64
	layoutSnapshotTimes = -66
	NewestLayout        = -67 // Hadoop 3.4 and 3.5
)

// maxRecordSize limits a record of an image or an edit log. It is above Hadoop's own limits of 64
// MiB for a directory's list of children and 50 MiB for an edit.
const maxRecordSize = 128 << 20

// Error is a problem at a known position in a file.
type Error struct {
	File    string
	Section string
	// Offset is the start of the record in the file. In a compressed section, it is the start of
	// the section, and Err includes the position in the decompressed data.
	Offset int64
	Err    error
}

func (e *Error) Error() string {
	return fmt.Sprintf("%s, section %s, offset %d: %v", e.File, e.Section, e.Offset, e.Err)
}

func (e *Error) Unwrap() error { return e.Err }

func errorAt(file, section string, offset int64, format string, args ...any) error {
	return &Error{File: file, Section: section, Offset: offset, Err: fmt.Errorf(format, args...)}
}

// checkLayout returns an error if the package cannot read the layout version.
func checkLayout(layout int32) error {
	switch {
	case layout < NewestLayout:
		return fmt.Errorf("layout version %d is newer than %d (Hadoop 3.5), the newest that is "+
			"supported; use a newer release of Redoubt", layout, NewestLayout)
	case layout >= 0:
		return fmt.Errorf("layout version %d is not one of Hadoop's", layout)
	case layout > OldestLayout:
		return fmt.Errorf("layout version %d is older than %d (Hadoop 2.7), the oldest that is "+
			"supported; upgrade Hadoop first", layout, OldestLayout)
	}
	return nil
}

// firstError keeps the first error of a decoder, which is checked once per record.
type firstError struct{ err error }

func (f *firstError) failf(format string, args ...any) {
	if f.err == nil {
		f.err = fmt.Errorf(format, args...)
	}
}
