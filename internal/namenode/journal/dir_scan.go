package journal

import (
	"errors"
	"fmt"
	"io"
	iofs "io/fs"

	"redoubt/dfs"
	"redoubt/editlog"
	"redoubt/fsimage"
	"redoubt/vfs"
)

// dirScan describes the contents of one name directory, based on file names, headers and a scan of
// the in-progress segment. Scanning modifies nothing.
type dirScan struct {
	fs       vfs.FS
	dir      *nameDir
	blank    bool // the directory is unformatted and can be filled from another one
	cluster  dfs.ClusterInfo
	images   []fsimage.Image // the directory's fsimages, newest first
	segments []*segmentCopy
	// shortSegments lists the segments that recovery replaces with a longer copy.
	shortSegments []*segmentCopy
	// fullSegments lists the in-progress segments that recovery has yet to finalize.
	fullSegments []*segmentCopy
	// mark is the directory's watermark, which records how far its log reached. It is nil if the
	// file is missing or corrupt.
	mark         *watermark
	watermarkErr error            // why the watermark file is corrupt; nil if it is not
	hardState    *hardStateRecord // the Raft hard state; nil if missing or corrupt
	hardStateErr error
}

// segmentCopy is one directory's copy of a segment.
//
//	|--- batch ---|--- batch ---|--- batch ---| torn, or zeroes
//	                            ^ lastAcked   ^ last, lastDurable
//
// The third batch proves that the first two were durable. Whether it was itself acknowledged is
// unknown.
type segmentCopy struct {
	editlog.Segment
	dir    *nameDir
	epoch  uint64
	last   dfs.TxID // last readable transaction; from the file name if the segment is finalized
	end    int64    // for an in-progress segment, file offset after the last readable transaction
	synced int64    // offset up to which an in-progress segment is known to have been synced
	torn   *editlog.TornError
	// recordsEnd is like end, but omits the empty batches that follow the last transaction. Up to
	// it, a longer copy has the same transactions at the same offsets.
	recordsEnd int64
	// lastDurable is the last transaction that this segment copy proves was once durable. After
	// corruption, it can be later than the last readable transaction.
	lastDurable dfs.TxID
	// lastAcked is the last transaction presumed to have been acknowledged to a client. The final
	// batch of an in-progress segment counts only if a marker after it shows that it was synced.
	lastAcked      dfs.TxID
	readErr        error // an *editlog.CorruptError or a read error, if any
	stale          bool  // superseded by a segment written after a later NameNode restart
	fullyTruncated bool  // the segment was entirely removed by a Raft truncation
	// truncated means that Raft has cut the segment short, so the rest of the file is invalid.
	truncated bool
	badHeader bool // the header is corrupt, so the contents are unknown
}

// scanDir scans a name directory. It returns fs.ErrNotExist if the directory does not exist.
func scanDir(fs vfs.FS, d *nameDir) (*dirScan, error) {
	s := &dirScan{fs: fs, dir: d}
	var err error
	s.cluster, err = d.readVersionFile(fs)
	if errors.Is(err, iofs.ErrNotExist) {
		if begun, err := fileExists(fs, d.cur, formattingFile); begun && err == nil {
			return nil, d.interruptedFormatError()
		}
		s.blank, err = d.isBlank(fs)
		if err == nil && !s.blank {
			err = dfs.Errorf(dfs.Corrupt, "journal: name directory %s holds files but no VERSION", d.path)
		}
		return s, err
	}
	if err != nil {
		return nil, err
	}
	if s.mark, err = readLogWatermarkFile(fs, d.cur, s.cluster); dfs.Is(err, dfs.Corrupt) {
		s.watermarkErr = err
	} else if err != nil && !isMissingWatermark(err) {
		return nil, err
	}
	if s.hardState, err = readHardState(fs, d.cur); dfs.Is(err, dfs.Corrupt) {
		s.hardStateErr = err
	} else if err != nil {
		return nil, err
	}
	if s.images, err = fsimage.ListImages(fs, d.cur); err != nil {
		return nil, err
	}
	segs, err := editlog.ListSegments(fs, d.cur)
	if err != nil {
		return nil, err
	}
	for _, seg := range segs {
		c, err := scanSegment(fs, d, seg, s.cluster)
		if err != nil {
			return nil, err
		}
		if n := len(s.segments); c.epoch == 0 && n > 0 {
			c.epoch = s.segments[n-1].epoch // unreadable header: assume the previous segment's epoch
		}
		s.segments = append(s.segments, c)
	}
	return s, nil
}

// scanSegment reads a segment's header, and its whole content if it is in progress. Corruption is
// recorded in the result; an error means that the directory is unusable.
func scanSegment(fs vfs.FS, d *nameDir, seg editlog.Segment, cluster dfs.ClusterInfo) (*segmentCopy, error) {
	c := &segmentCopy{Segment: seg, dir: d, last: seg.Last, lastDurable: seg.Last, lastAcked: seg.Last}
	if seg.InProgress {
		c.last = seg.First - 1
		c.lastDurable = seg.First - 1
		c.lastAcked = seg.First - 1
	}
	r, err := editlog.OpenReader(fs, d.cur, seg, &cluster)
	if dfs.Is(err, dfs.Corrupt) || errors.Is(err, editlog.ErrNotEditLog) {
		c.readErr, c.badHeader = err, true
		return c, nil
	}
	if err != nil {
		return nil, err
	}
	defer r.Close()
	c.epoch = r.Header().Epoch
	if !seg.InProgress {
		return c, nil
	}
	for err == nil {
		var recs *editlog.Records
		offset, next := r.Offset(), r.NextTx()
		if recs, err = r.Next(); err == nil && recs.AfterSync {
			c.synced = offset
			c.lastAcked = recs.First - 1
		}
		if r.NextTx() > next {
			c.recordsEnd = r.Offset()
		}
	}
	c.last, c.end = r.NextTx()-1, r.Offset()
	c.lastDurable = c.last
	var corruption *editlog.CorruptError
	switch {
	case err == io.EOF:
	case errors.As(err, &c.torn):
	case errors.As(err, &corruption):
		c.readErr = err
		c.lastDurable = max(c.last, corruption.Durable)
		c.lastAcked = c.lastDurable
	default:
		return nil, err
	}
	return c, nil
}

// newestEpoch returns the highest epoch recorded in the directory, or 0.
func (s *dirScan) newestEpoch() (newest uint64) {
	if s.mark != nil {
		newest = s.mark.lastEpoch()
	}
	for _, c := range s.segments {
		newest = max(newest, c.epoch)
	}
	return newest
}

// recordsEndOfLog reports whether the directory shows how far its log reached. The watermark does.
// If it is corrupt, an in-progress segment at least shows that no later segment is missing.
func (s *dirScan) recordsEndOfLog() bool {
	if s.mark != nil {
		return !s.mark.logElsewhere
	}
	n := len(s.segments)
	return s.watermarkErr != nil && n > 0 && s.segments[n-1].InProgress
}

func (c *segmentCopy) String() string { return fmt.Sprintf("%s/%s", c.dir.cur, c.Name) }
