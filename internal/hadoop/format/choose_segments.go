package format

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"strings"

	"redoubt/dfs"
)

// segmentCopy is one directory's copy of a segment.
type segmentCopy struct {
	Segment
	dir *storageDir
	// epoch is that of the NameNode that last wrote or recovered a JournalNode's in-progress copy.
	epoch uint64

	// The results of scan.
	scanned     bool
	err         error
	end         SegmentEnd
	lastUpgrade *Edit // the last start or finalization of a rolling upgrade
}

// chooseSegments picks one copy of each segment that has edits after the image. All directories
// agree on where segments start, because a NameNode finalizes one before it starts the next.
func (s *Source) chooseSegments() error {
	copies := map[dfs.TxID][]*segmentCopy{}
	// start is the first transaction of the segment that should hold the first edit after the image.
	var start dfs.TxID
	for _, dir := range s.dirs {
		for _, file := range dir.files {
			segment := parseSegmentName(filepath.Join(dir.current, file.Name))
			if segment.First == 0 {
				continue
			}
			copies[segment.First] = append(copies[segment.First], &segmentCopy{Segment: segment, dir: dir})
			if segment.First <= s.ImageTxID+1 {
				start = max(start, segment.First)
			}
		}
	}

	s.LastTxID = s.ImageTxID
	for _, first := range slices.Sorted(maps.Keys(copies)) {
		path := copies[first][0].Path
		switch {
		case first < start:
			continue
		case first > s.LastTxID+1:
			return errorAt(path, sectionEdits, segmentHeaderSize, "%w", s.newGapError(first-1))
		case first > start && first <= s.LastTxID:
			return errorAt(path, sectionEdits, segmentHeaderSize, "the segment overlaps %s; add the "+
				"other JournalNodes' directories, or leave out an outdated one",
				s.Segments[len(s.Segments)-1].Path)
		}

		chosen, err := s.chooseCopy(copies[first])
		if err != nil {
			return err
		}
		if chosen != nil {
			s.appendSegment(chosen)
		}
	}
	return nil
}

func (s *Source) appendSegment(c *segmentCopy) {
	s.Segments = append(s.Segments, c.Segment)
	s.LastTxID = c.Last
	if c.end.Torn {
		s.warnf("%s: ignored a torn tail at offset %d, after transaction %d",
			c.Path, c.end.Offset, c.Last)
	}

	switch upgrade := c.lastUpgrade; {
	case upgrade == nil || upgrade.TxID <= s.ImageTxID:
	case upgrade.Code == OpRollingUpgradeStart:
		s.upgradeErr = fmt.Errorf("%s, transaction %d: %w", c.Path, upgrade.TxID, errRollingUpgrade)
	default:
		s.upgradeErr, s.upgradeEnd = nil, upgrade.TxID
	}
}

// chooseCopy returns the copy of a segment that has all of its acknowledged edits, or nil if the
// segment adds nothing to the image.
//
// Among JournalNodes, it decides as Hadoop's own recovery does: a finalized copy wins, then the
// highest epoch, then the most edits. A NameNode's own copy competes by length, unless a
// JournalNode has finalized the segment: a NameNode writes its copy only after the JournalNodes
// have acknowledged.
func (s *Source) chooseCopy(copies []*segmentCopy) (*segmentCopy, error) {
	copies, err := resolveEpochs(copies)
	if err != nil {
		return nil, err
	}

	// Find the best copy among the JournalNodes.
	var best *segmentCopy
	for _, c := range copies {
		if c.InProgress {
			c.scan()
		}
		if c.dir.journalNode && c.Last >= c.First && (best == nil || compareCopies(c, best) > 0) {
			best = c
		}
	}

	// Unless that copy is finalized, a NameNode's own copy wins if it is longer.
	if best == nil || best.InProgress {
		for _, c := range copies {
			if !c.dir.journalNode && (best == nil || c.Last > best.Last) {
				best = c
			}
		}
	}

	if best == nil || best.Last <= s.LastTxID {
		return nil, nil
	}

	best.scan()
	if best.err == nil {
		return best, nil
	}

	// Only a copy with the same edits may replace a damaged one.
	for _, c := range copies {
		fromOlderEpoch := c.dir.journalNode && c.epoch < best.epoch
		if c.Last != best.Last || fromOlderEpoch {
			continue
		}
		c.scan()
		if c.err == nil {
			s.warnf("skipped a damaged copy: %v", best.err)
			return c, nil
		}
	}
	return nil, best.err
}

func compareCopies(a, b *segmentCopy) int {
	return cmp.Or(cmp.Compare(a.epoch, b.epoch), cmp.Compare(a.Last, b.Last))
}

// finalizedEpoch ranks a JournalNode's finalized copy above every in-progress one.
const finalizedEpoch = math.MaxUint64

// resolveEpochs sets the epoch of the JournalNodes' copies, and drops those that do not count.
//
// To accept a recovery, a JournalNode downloads the segment to NAME.epoch=N, records the decision,
// and renames the download to NAME. If it stopped in between, the decision says which file counts.
func resolveEpochs(copies []*segmentCopy) (valid []*segmentCopy, err error) {
	for _, c := range copies {
		switch {
		case !c.dir.journalNode:
		case !c.InProgress:
			c.epoch = finalizedEpoch
		default:
			writerEpoch, err := c.dir.readNumber(filepath.Join(c.dir.current, "last-writer-epoch"))
			if err != nil {
				return nil, err
			}
			acceptedEpoch, err := c.dir.readAcceptedEpoch(c.First)
			if err != nil {
				return nil, err
			}

			path := strings.TrimSuffix(c.Path, filepath.Ext(c.Path))
			download := fmt.Sprintf("%s.epoch=%d", path, acceptedEpoch)
			if exists(c.dir.fsys, download) {
				path = download
			}
			if c.Path != path {
				continue
			}
			c.epoch = max(writerEpoch, acceptedEpoch)
		}
		valid = append(valid, c)
	}
	return valid, nil
}

// scan verifies the copy, once. For an in-progress copy, it also sets Last.
func (c *segmentCopy) scan() {
	if c.scanned {
		return
	}
	c.scanned = true

	c.end, c.err = ReadSegment(c.dir.fsys, c.Path, func(e *Edit) error {
		if e.Code == OpRollingUpgradeStart || e.Code == OpRollingUpgradeFinalize {
			c.lastUpgrade = new(*e)
		}
		return nil
	})

	if c.InProgress && c.err == nil {
		c.Last = max(c.Last, c.end.Last)
	} else if c.InProgress {
		c.Last = c.findLastDespiteDamage()
	}
}

// findLastDespiteDamage returns the last transaction that a damaged in-progress copy once held. If
// that is unknown, it returns the highest ID, so that no other copy passes for complete.
func (c *segmentCopy) findLastDespiteDamage() dfs.TxID {
	const unknown = math.MaxInt64
	reader, err := OpenSegment(c.dir.fsys, c.Path)
	if err != nil {
		return unknown
	}
	defer reader.Close()

	last := c.First
	for err == nil {
		_, err = reader.Next()
		last = max(last, reader.end.Last)
		if err != nil && err != io.EOF {
			last = max(last, reader.nextTxID())
			err = reader.SkipDamage()
		}
	}

	if err != io.EOF {
		return unknown
	}
	return last
}
