package journal

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"redoubt/dfs"
	"redoubt/editlog"
)

// diskEntryIndex locates Raft entries on disk for a follower that lags far behind. It scans each
// segment once, on demand, and caches the offsets. It never blocks appends.
type diskEntryIndex struct {
	mu sync.Mutex
	// generation is the number of times that the log had been truncated or replaced when this index
	// was built. The index is discarded when that number changes.
	generation int
	segments   []segmentOffsets // indexed log segments, newest first and contiguous
}

// segmentOffsets holds the file offsets of one segment's entries.
type segmentOffsets struct {
	seg     dfs.TxID // the segment's first TxID, as in its name
	epoch   uint64   // the segment's epoch; segments of diverged logs can share a file name
	index   uint64   // Raft index of the first entry
	term    uint64   // Raft term of the last entry
	offsets []int64  // file offset of each entry in the segment
}

func (s *segmentOffsets) containsIndex(index uint64) bool {
	return index >= s.index && index < s.index+uint64(len(s.offsets))
}

func (d *diskEntryIndex) readEntry(r *ReplicatedLog, index uint64, generation int) (Entry, error) {
	d.mu.Lock()
	defer d.mu.Unlock()

	if d.generation != generation {
		d.generation, d.segments = generation, nil
	}
	if len(d.segments) > 0 && index >= d.segments[0].index && !d.segments[0].containsIndex(index) {
		d.segments = nil // rebuild the index: the newest segment has grown since the scan
	}

	// Search from the newest segment backwards, and index older segments as they are needed.
	for i := 0; ; i++ {
		if i == len(d.segments) && !d.indexOlderSegmentLocked(r) {
			return Entry{}, ErrNoEntry
		}
		if d.segments[i].containsIndex(index) {
			return d.segments[i].readEntry(r, index)
		}
		if index >= d.segments[i].index {
			return Entry{}, ErrNoEntry
		}
	}
}

// readEntry reads an entry from the first directory that has the segment.
func (s *segmentOffsets) readEntry(r *ReplicatedLog, index uint64) (Entry, error) {
	err := fmt.Errorf("journal: entry %d is in no directory's segment %s",
		index, editlog.InProgressSegmentName(s.seg))
	for _, dir := range r.editLogDirPaths() {
		seg, dirErr := findSegmentStartingAt(r, dir, s.seg)
		if dirErr != nil {
			err = errors.Join(err, dirErr)
			continue
		}

		reader, dirErr := editlog.OpenReader(r.opt.FS, dir, seg, &r.cluster)
		if dirErr != nil {
			err = errors.Join(err, dirErr)
			continue
		}

		recs, dirErr := reader.ReadBatchAt(s.offsets[index-s.index])
		_ = reader.Close()
		if dirErr == nil && reader.Header().Epoch == s.epoch && recs.Entry != nil && recs.Entry.Index == index {
			return Entry{Entry: *recs.Entry, Data: raftEntryPayload(recs)}, nil
		}
		err = errors.Join(err, dirErr)
	}
	return Entry{}, err
}

// editLogDirPaths returns the log directories that are in service. A failed directory may still
// hold entries that Raft has since truncated.
func (r *ReplicatedLog) editLogDirPaths() (dirs []string) {
	status := r.stats.copyStats().Dirs
	for _, d := range r.dirs {
		if d.role.holdsLog() && slices.Contains(status, DirStats{Dir: d.path, Alive: true}) {
			dirs = append(dirs, d.cur)
		}
	}
	return dirs
}

// findSegmentStartingAt returns the finalized or in-progress segment that starts at the given TxID.
func findSegmentStartingAt(r *ReplicatedLog, dir string, first dfs.TxID) (editlog.Segment, error) {
	segs, err := editlog.ListSegments(r.opt.FS, dir)
	for _, seg := range segs {
		if seg.First == first {
			return seg, nil
		}
	}
	notFound := fmt.Errorf("journal: %s has no segment starting at transaction %d", dir, first)
	return editlog.Segment{}, errors.Join(err, notFound)
}

// indexOlderSegmentLocked indexes the segment before the oldest indexed one, or the newest segment
// if the index is empty. It reports whether it found one.
func (d *diskEntryIndex) indexOlderSegmentLocked(r *ReplicatedLog) bool {
	for _, dir := range r.editLogDirPaths() {
		segs, err := editlog.ListSegments(r.opt.FS, dir)
		if err != nil {
			continue
		}

		for i := len(segs) - 1; i >= 0; i-- {
			indexed := len(d.segments)
			if indexed > 0 && segs[i].First >= d.segments[indexed-1].seg {
				continue
			}

			older, err := scanEntryOffsets(r, dir, segs[i])
			if err != nil {
				break
			}
			if len(older.offsets) == 0 {
				continue // skip a segment that has no entries
			}
			if indexed > 0 && !older.precedes(r, d.segments[indexed-1].index) {
				break
			}

			d.segments = append(d.segments, older)
			return true
		}
	}
	return false
}

// precedes reports whether the log continues from s to the entry at the given index. A crash while
// an image was installed can leave a segment of the log that the image has replaced.
func (s *segmentOffsets) precedes(r *ReplicatedLog, index uint64) bool {
	if s.index+uint64(len(s.offsets)) != index {
		return false
	}
	last, err := r.termOnlyEntryFromImage(index - 1)
	return err != nil || last.Term == s.term
}

// scanEntryOffsets collects the offsets of a segment's entries, up to the first corruption.
func scanEntryOffsets(r *ReplicatedLog, dir string, seg editlog.Segment) (scanned segmentOffsets, err error) {
	reader, err := editlog.OpenReader(r.opt.FS, dir, seg, &r.cluster)
	if err != nil {
		return scanned, err
	}
	defer reader.Close()

	scanned.seg, scanned.epoch = seg.First, reader.Header().Epoch
	for recs, err := reader.Next(); err == nil; recs, err = reader.Next() {
		if recs.Entry == nil {
			continue
		}
		if len(scanned.offsets) == 0 {
			scanned.index = recs.Entry.Index
		}
		scanned.term = recs.Entry.Term
		scanned.offsets = append(scanned.offsets, recs.Offset)
	}
	return scanned, nil
}
