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
// the in-progress segment. Code that later finds a fault in another file adds the fault here.
type dirScan struct {
	dir      *nameDir
	blank    bool // the directory is unformatted and can be filled from another one
	cluster  dfs.ClusterInfo
	images   []*imageCopy // the directory's fsimages, newest first
	segments []*segmentCopy
	// mark is the directory's watermark, which records how far its log reached. It is nil if the
	// file is missing or faulty.
	mark      *watermark
	hardState *hardStateRecord // the Raft hard state; nil if the file is missing or faulty

	// These errors say why a file is faulty; see file_faults.go.
	versionErr   error // if set, cluster comes from the header of a segment or an image
	watermarkErr error
	hardStateErr error
}

// imageCopy is one directory's copy of an image.
type imageCopy struct {
	fsimage.Image
	dir     *nameDir
	readErr error // why the copy cannot be loaded
	// supersedesLog means that the log does not continue this image; see errLogDiverged.
	supersedesLog bool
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
	epoch  uint64   // 0 if unknown
	last   dfs.TxID // last readable transaction; from the file name until a finalized segment is read
	end    int64    // for an in-progress segment, file offset after the last readable transaction
	synced int64    // offset up to which an in-progress segment is known to have been synced
	torn   *editlog.TornError
	// lastDurable is the last transaction that this segment copy proves was once durable. After
	// corruption, it can be later than the last readable transaction.
	lastDurable dfs.TxID
	// lastAcked is the last transaction presumed to have been acknowledged to a client. The final
	// batch of an in-progress segment counts only if a marker after it shows that it was synced.
	lastAcked dfs.TxID
	readErr   error // an *editlog.CorruptError or a read error, if any
	badHeader bool  // the header is corrupt or unreadable, so the contents are unknown

	// newLogHistory sets these if a later epoch has replaced all or some of the transactions.
	stale     bool
	truncated bool
}

// scanDir scans a name directory. The faults of single files are recorded in the result. An error
// means that the whole directory is unusable, and is fs.ErrNotExist if it does not exist.
func scanDir(fs vfs.FS, d *nameDir) (*dirScan, error) {
	scan := &dirScan{dir: d}
	if err := scan.readIdentity(fs); err != nil || scan.blank {
		return scan, err
	}

	var err error
	scan.mark, err = readLogWatermarkFile(fs, d.cur, scan.cluster)
	if isUnsupportedFormatError(err) {
		return nil, err
	}
	if !isMissingWatermark(err) {
		scan.watermarkErr = err
	}
	scan.hardState, scan.hardStateErr = readHardState(fs, d.cur)

	images, err := fsimage.ListImages(fs, d.cur)
	if err != nil {
		return nil, err
	}
	for _, image := range images {
		scan.images = append(scan.images, &imageCopy{Image: image, dir: d})
	}

	segs, err := editlog.ListSegments(fs, d.cur)
	if err != nil {
		return nil, err
	}
	for _, seg := range segs {
		segment, err := scanSegment(fs, d, seg, scan.cluster)
		if err != nil {
			return nil, err
		}
		if segment.badHeader && scan.mark != nil {
			// Of the segments that the watermark does not cover, only the one that was being
			// written can have acknowledged transactions. Any other may belong to an abandoned
			// epoch.
			if scan.mark.segment == segment.First && scan.mark.end > 0 {
				segment.epoch = scan.mark.lastEpoch()
			} else {
				segment.lastDurable, segment.lastAcked = 0, 0
			}
		}
		scan.segments = append(scan.segments, segment)
	}
	return scan, nil
}

// readIdentity finds out to which cluster the directory belongs, or that it is blank.
func (s *dirScan) readIdentity(fs vfs.FS) (err error) {
	d := s.dir
	s.cluster, err = d.readVersionFile(fs)
	if err == nil || forbidsRepair(err) {
		return err
	}

	if errors.Is(err, iofs.ErrNotExist) {
		if begun, err := fileExists(fs, d.cur, formattingFile); begun && err == nil {
			return d.interruptedFormatError()
		}
		if s.blank, err = d.isBlank(fs); s.blank || err != nil {
			return err
		}
		err = dfs.Errorf(dfs.Corrupt, "%s holds files but no VERSION", d.cur)
	}

	cluster, found := findClusterInHeaders(fs, d.cur)
	if !found {
		return err
	}
	s.cluster, s.versionErr = cluster, err
	return nil
}

// findClusterInHeaders returns the cluster that the first readable segment or image in dir names.
func findClusterInHeaders(fs vfs.FS, dir string) (cluster dfs.ClusterInfo, found bool) {
	segments, _ := editlog.ListSegments(fs, dir) // the caller has an error to report already
	for _, segment := range segments {
		if r, err := editlog.OpenReader(fs, dir, segment, nil); err == nil {
			defer r.Close()
			return r.Header().Cluster, true
		}
	}

	images, _ := fsimage.ListImages(fs, dir)
	for _, image := range images {
		if r, err := fsimage.Open(fs, dir, image.Name, nil); err == nil {
			defer r.Close()
			return r.Info().Cluster, true
		}
	}
	return cluster, false
}

// scanSegment reads a segment's header, and its whole content if it is in progress. Corruption and
// read errors are recorded in the result. An error means that the segment belongs to another
// cluster or release.
func scanSegment(fs vfs.FS, d *nameDir, seg editlog.Segment, cluster dfs.ClusterInfo) (*segmentCopy, error) {
	scanned := &segmentCopy{
		Segment:     seg,
		dir:         d,
		last:        seg.Last,
		lastDurable: seg.Last,
		lastAcked:   seg.Last,
	}
	if seg.InProgress {
		scanned.last = seg.First - 1
		scanned.lastDurable = seg.First - 1
		scanned.lastAcked = seg.First - 1
	}

	reader, err := editlog.OpenReader(fs, d.cur, seg, &cluster)
	if isUnsupportedFormatError(err) || errors.As(err, new(*editlog.ClusterError)) {
		return nil, err
	}
	if err != nil {
		scanned.readErr = err
		scanned.badHeader = true
		scanned.last = seg.First - 1
		return scanned, nil
	}
	defer reader.Close()

	scanned.epoch = reader.Header().Epoch
	if !seg.InProgress {
		return scanned, nil
	}

	for err == nil {
		var recs *editlog.Records
		offset := reader.Offset()
		recs, err = reader.Next()
		if err == nil && recs.AfterSync {
			scanned.synced = offset
			scanned.lastAcked = recs.First - 1
		}
	}
	scanned.last, scanned.end = reader.NextTx()-1, reader.Offset()
	scanned.lastDurable = scanned.last

	// Classify the error that ended the scan. A clean end and a torn tail are not faults.
	var corruption *editlog.CorruptError
	switch {
	case err == io.EOF:
	case errors.As(err, &scanned.torn):
	case errors.As(err, &corruption):
		scanned.readErr = err
		scanned.lastDurable = max(scanned.last, corruption.Durable)
		scanned.lastAcked = scanned.lastDurable
	default:
		scanned.readErr = err
	}
	return scanned, nil
}

// clone returns a copy of s whose watermark and segments can be modified.
func (s *dirScan) clone() *dirScan {
	clone := *s
	if s.mark != nil {
		mark := *s.mark
		clone.mark = &mark
	}

	clone.segments = make([]*segmentCopy, len(s.segments))
	for i, c := range s.segments {
		segment := *c
		clone.segments[i] = &segment
	}
	return &clone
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

// isUsable reports whether the copy belongs to the log and has no known fault.
func (c *segmentCopy) isUsable() bool { return !c.stale && c.readErr == nil }

// isFinal reports whether the file has the name and length that it will keep.
func (c *segmentCopy) isFinal() bool { return !c.InProgress && !c.truncated }

// isBetterThan reports whether c reaches further than other, or as far with less left to do. other
// may be nil.
func (c *segmentCopy) isBetterThan(other *segmentCopy) bool {
	if other == nil || c.last > other.last {
		return true
	}
	return c.last == other.last && c.isFinal() && !other.isFinal()
}

// describeDiscardedTail says what finalizing the copy removes, if anything.
func (c *segmentCopy) describeDiscardedTail() string {
	switch {
	case c.truncated:
		return fmt.Sprintf("segment %s truncated: the edit log continued without its transactions after %d",
			c.Name, c.last)
	case c.torn != nil:
		return "torn tail truncated: " + c.torn.Error()
	}
	return ""
}
