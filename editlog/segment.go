package editlog

import (
	"fmt"
	"sort"
	"strconv"
	"strings"

	"redoubt/dfs"
	"redoubt/vfs"
)

const (
	segmentPrefix    = "edits_"
	inProgressPrefix = "edits_inprogress_"
	txDigits         = 19 // digits of a transaction ID in file names, as in HDFS
)

// Segment describes a segment file, as parsed from its name.
type Segment struct {
	Name       string
	First      dfs.TxID
	Last       dfs.TxID // last transaction ID; 0 while the segment is in progress
	InProgress bool
	Size       int64 // file size in bytes, including preallocated zeros
}

// HasOnlyHeader reports whether the file ends with its header, as it does until the first append.
// It relies on the size alone, so it also holds if the header is corrupt.
func (s Segment) HasOnlyHeader() bool { return s.Size == headerSize }

// InProgressSegmentName returns the file name of a segment that is being written.
func InProgressSegmentName(first dfs.TxID) string {
	return fmt.Sprintf("%s%0*d", inProgressPrefix, txDigits, uint64(first))
}

// FinalizedSegmentName returns the file name of a finalized segment with transactions first through
// last.
func FinalizedSegmentName(first, last dfs.TxID) string {
	return fmt.Sprintf("%s%0*d-%0*d", segmentPrefix, txDigits, uint64(first), txDigits, uint64(last))
}

// ParseSegmentName parses a segment file name. It returns false for any other name.
func ParseSegmentName(name string) (seg Segment, ok bool) {
	if rest, found := strings.CutPrefix(name, inProgressPrefix); found {
		first, ok := parseTxID(rest)
		return Segment{Name: name, First: first, InProgress: true}, ok
	}

	rest, found := strings.CutPrefix(name, segmentPrefix)
	if !found {
		return Segment{}, false
	}

	firstDigits, lastDigits, _ := strings.Cut(rest, "-")
	first, isFirstValid := parseTxID(firstDigits)
	last, isLastValid := parseTxID(lastDigits)
	if !isFirstValid || !isLastValid || last < first {
		return Segment{}, false
	}
	return Segment{Name: name, First: first, Last: last}, true
}

func parseTxID(s string) (dfs.TxID, bool) {
	if len(s) < txDigits || (len(s) > txDigits && s[0] == '0') {
		return 0, false
	}
	n, err := strconv.ParseUint(s, 10, 64)
	return dfs.TxID(n), err == nil && n > 0
}

// ListSegments returns the segments in dir, sorted by first transaction. A finalized segment
// precedes an in-progress one with the same start. Other files are ignored.
func ListSegments(fs vfs.FS, dir string) ([]Segment, error) {
	entries, err := fs.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("editlog: list: %w", err)
	}

	var segments []Segment
	for _, entry := range entries {
		if seg, ok := ParseSegmentName(entry.Name); ok && !entry.Dir {
			seg.Size = entry.Size
			segments = append(segments, seg)
		}
	}

	sort.SliceStable(segments, func(i, j int) bool {
		if segments[i].First != segments[j].First {
			return segments[i].First < segments[j].First
		}
		return !segments[i].InProgress && segments[j].InProgress
	})
	return segments, nil
}
