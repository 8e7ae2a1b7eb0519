package journal

import (
	"errors"
	"fmt"
	"io"
	"path"
	"slices"

	"redoubt/dfs"
	"redoubt/editlog"
	"redoubt/fsimage"
	"redoubt/vfs"
)

// After recovery the directories may still differ: one had failed, one has a torn tail, one is
// blank. Four passes over all of them make each a complete copy again:
//
//  1. Temporary files are removed.
//  2. In-progress segments are synced, and corrupt and stale files quarantined.
//  3. Missing files are copied from other directories.
//  4. Torn tails are truncated, and segments finalized. The next startup then insists on their last
//     batch, even if it was never acknowledged, so every directory must have it by now.
//
// Every step is idempotent, so it can be repeated after a crash. VERSION is written last, so a
// blank directory counts as formatted only once it is complete.

// reconcileDirs makes every directory's files match the recovered state. It is safe to interrupt
// and repeat. It sets err on a directory that fails, and returns an error if none remains.
func (r *recovery) reconcileDirs(scans []*dirScan, report func(dir, what string)) error {
	step := func(do func(s *dirScan) error) error {
		alive := 0
		for _, s := range scans {
			if s.dir.err == nil {
				s.dir.err = do(s)
			}
			if s.dir.err == nil {
				alive++
			}
		}
		if alive == 0 {
			return errors.Join(collectNameDirErrors(scans)...)
		}
		return nil
	}
	if err := step(func(s *dirScan) error { return r.removeLeftoverFiles(s) }); err != nil {
		return err
	}
	if err := step(func(s *dirScan) error { return r.quarantineAndSyncFiles(s, report) }); err != nil {
		return err
	}
	if err := step(func(s *dirScan) error { return r.copyMissingImageAndSegments(s, report) }); err != nil {
		return err
	}
	return step(func(s *dirScan) error { return r.finalizeDir(s, report) })
}

func collectNameDirErrors(scans []*dirScan) (errs []error) {
	for _, s := range scans {
		errs = append(errs, s.dir.err)
	}
	return errs
}

// removeLeftoverFiles removes temporary files and the marker of a format that had already written
// VERSION. In a blank directory it begins the copy.
func (r *recovery) removeLeftoverFiles(s *dirScan) error {
	if s.blank {
		if err := s.dir.beginCopy(r.fs, r.cluster); err != nil {
			return fmt.Errorf("journal: %w", err)
		}
	}
	if err := removeTempFiles(r.fs, s.dir.cur); err != nil {
		return err
	}
	return s.dir.removeFormatMarker(r.fs)
}

// quarantineAndSyncFiles quarantines a directory's corrupt files and syncs its segments.
func (r *recovery) quarantineAndSyncFiles(s *dirScan, report func(dir, what string)) error {
	for _, bad := range r.badImages {
		if bad.dir != s.dir {
			continue
		}
		to, err := fsimage.Quarantine(r.fs, s.dir.cur, bad.Name)
		if err != nil {
			return err
		}
		report(s.dir.path, "corrupt image quarantined as "+to+": "+bad.loadErr.Error())
	}
	if s.watermarkErr != nil {
		if err := r.quarantineWatermark(s); err != nil {
			return err
		}
		report(s.dir.path, "corrupt watermark quarantined and recreated: "+s.watermarkErr.Error())
	}
	if s.hardStateErr != nil {
		if err := quarantineFile(r.fs, s.dir.cur, hardStateFile, corruptSuffix); err != nil {
			return err
		}
		report(s.dir.path, "corrupt Raft hard state quarantined: "+s.hardStateErr.Error())
	}
	for _, c := range s.segments {
		if err := r.syncOrQuarantineSegment(s, c, report); err != nil {
			return err
		}
	}
	return nil
}

// quarantineWatermark quarantines a corrupt watermark. If the in-progress segment shows where the
// log ends, a new watermark takes that role over first, because the segment is finalized next.
func (r *recovery) quarantineWatermark(s *dirScan) error {
	name := path.Join(s.dir.cur, watermarkFile)
	content, err := vfs.ReadFile(r.fs, name, watermarkSize)
	if err != nil || !s.recordsEndOfLog() {
		return quarantineFile(r.fs, s.dir.cur, watermarkFile, corruptSuffix)
	}
	to, err := chooseQuarantineName(r.fs, s.dir.cur, watermarkFile, corruptSuffix)
	if err == nil {
		err = r.fs.Publish(path.Join(s.dir.cur, to), func(w io.Writer) error {
			_, err := w.Write(content)
			return err
		})
	}
	if err != nil {
		return fmt.Errorf("journal: quarantine: %w", err)
	}
	return createLogWatermarkFile(r.fs, s.dir.cur, r.cluster, &watermark{durable: min(r.last, s.lastDurableTxID(s.newestEpoch()))})
}

// syncOrQuarantineSegment handles one segment according to its condition:
//
//	corrupt                       renamed to .corrupt
//	of a superseded epoch         renamed to .stale
//	truncated by Raft             shortened
//	in progress, fully replayed   synced, and left for finalizeDir
//	finalized, fully replayed     kept
//	shorter than other copies     replaced by copyMissingImageAndSegments, and renamed to .stale
func (r *recovery) syncOrQuarantineSegment(s *dirScan, c *segmentCopy, report func(dir, what string)) error {
	l := r.findReplayedSegment(c)
	switch {
	case c.readErr != nil && dfs.Is(c.readErr, dfs.Corrupt) || errors.Is(c.readErr, editlog.ErrNotEditLog):
		if err := quarantineFile(r.fs, s.dir.cur, c.Name, corruptSuffix); err != nil {
			return err
		}
		report(s.dir.path, "corrupt segment quarantined: "+c.readErr.Error())
	case c.stale:
		if err := quarantineFile(r.fs, s.dir.cur, c.Name, staleSuffix); err != nil {
			return err
		}
		report(s.dir.path, fmt.Sprintf("segment %s quarantined: it belongs to an abandoned run of the NameNode", c.Name))
	case c.readErr != nil:
		return c.readErr // an unreadable segment may be intact, so do not quarantine it
	case c.truncated:
		if err := shortenSegment(r.fs, s.dir.cur, c.Segment, c.last); err != nil {
			return err
		}
		report(s.dir.path, fmt.Sprintf("segment %s truncated: Raft discarded the entries after transaction %d", c.Name, c.last))
	case l != nil && c.InProgress && c.last == l.last:
		if err := c.rewriteUnsyncedTail(r.fs); err != nil {
			return fmt.Errorf("journal: sync %s: %w", c, err)
		}
		s.fullSegments = append(s.fullSegments, c)
	case l != nil && !c.InProgress && c.Last == l.last:
		// The segment is finalized and complete.
	case l != nil && c.InProgress && c.last < l.last && s.dir.role.holdsLog():
		s.shortSegments = append(s.shortSegments, c) // its edits are needed until the full copy exists
	case c.First > r.last && c.InProgress && c.last < c.First:
		// An empty in-progress segment is overwritten by the next segment, or else quarantined.
		if c.First == r.last+1 {
			return nil
		}
		fallthrough
	case l != nil, c.InProgress, c.Last > r.last:
		return r.quarantineSupersededSegment(c, report)
	}
	return nil
}

func (r *recovery) quarantineSupersededSegment(c *segmentCopy, report func(dir, what string)) error {
	if err := quarantineFile(r.fs, c.dir.cur, c.Name, staleSuffix); err != nil {
		return err
	}
	report(c.dir.path, fmt.Sprintf("segment %s quarantined: the edit log continued without it", c.Name))
	return nil
}

// rewriteUnsyncedTail makes the last batches of an in-progress segment durable. Syncing is not
// enough: after a failed fsync the kernel still serves their pages, but considers them clean.
func (c *segmentCopy) rewriteUnsyncedTail(fs vfs.FS) error {
	f, err := fs.OpenWrite(path.Join(c.dir.cur, c.Name))
	if err != nil {
		return err
	}
	_, err = io.Copy(io.NewOffsetWriter(f, c.synced), io.NewSectionReader(f, c.synced, c.end-c.synced))
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// findReplayedSegment returns the replayed segment that c is a copy of, or nil.
func (r *recovery) findReplayedSegment(c *segmentCopy) *replayedSegment {
	for _, l := range r.replayedSegments {
		if l.first == c.First && l.intactCopy.epoch == c.epoch {
			return l
		}
	}
	return nil
}

// copyMissingImageAndSegments copies the loaded fsimage and the later log segments to a name
// directory that lacks them.
func (r *recovery) copyMissingImageAndSegments(s *dirScan, report func(dir, what string)) error {
	dir := s.dir
	if dir.role.holdsImages() {
		if err := r.copyLoadedImageToDir(dir, report); err != nil {
			return err
		}
	}
	if dir.role.holdsLog() {
		if err := r.copyReplayedSegmentsToDir(s, report); err != nil {
			return err
		}
	}
	for _, c := range s.shortSegments {
		if err := r.quarantineSupersededSegment(c, report); err != nil {
			return err
		}
	}
	return nil
}

// finalizeDir finalizes a directory's in-progress segments. It writes VERSION last, so a partly
// filled directory stays unformatted.
func (r *recovery) finalizeDir(s *dirScan, report func(dir, what string)) error {
	for _, c := range s.fullSegments {
		if c.torn != nil {
			report(s.dir.path, "torn tail truncated: "+c.torn.Error())
		}
		if err := editlog.FinalizeAt(r.fs, s.dir.cur, c.Segment, c.end, c.last); err != nil {
			return err
		}
	}
	if s.blank {
		return s.dir.finishCopy(r.fs)
	}
	return nil
}

func (r *recovery) copyLoadedImageToDir(dir *nameDir, report func(dir, what string)) error {
	if have, err := fileExists(r.fs, dir.cur, r.image.Name); err != nil {
		return err
	} else if !have {
		if r.image.dir.err != nil {
			return fmt.Errorf("journal: %s is only in %s: %w", r.image.Name, r.image.dir.path, r.image.dir.err)
		}
		if err := copyFile(r.fs, r.image.dir.cur, dir.cur, r.image.Name); err != nil {
			return err
		}
		report(dir.path, "copied "+r.image.Name+" from "+r.image.dir.path)
	}
	return nil
}

func (r *recovery) copyReplayedSegmentsToDir(s *dirScan, report func(dir, what string)) error {
	dir := s.dir
	for _, l := range r.replayedSegments {
		name := editlog.FinalizedSegmentName(l.first, l.last)
		have, err := fileExists(r.fs, dir.cur, name)
		if err != nil {
			return err
		}
		isCopy := func(c *segmentCopy) bool { return r.findReplayedSegment(c) == l }
		if have || slices.ContainsFunc(s.fullSegments, isCopy) {
			continue
		}
		if l.intactCopy.dir.err != nil {
			return fmt.Errorf("journal: %s is only in %s: %w", name, l.intactCopy.dir.path, l.intactCopy.dir.err)
		}
		source := l.intactCopy.Name
		if l.intactCopy.truncated {
			source = name // it has been shortened
		}
		// Copy only what replay has verified. A finalized segment needs no end-of-segment batch.
		ranges := []fileRange{{path: path.Join(l.intactCopy.dir.cur, source), end: l.end}}
		// Keep the transactions that the directory already has. The source has been written to since
		// replay, and a misdirected write would spread to both copies.
		for _, c := range s.shortSegments {
			if isCopy(c) {
				kept := min(c.recordsEnd, c.synced) // after a failed sync, the rest may not be on the disk
				ranges[0].start = kept
				ranges = slices.Insert(ranges, 0, fileRange{path: path.Join(dir.cur, c.Name), end: kept})
			}
		}
		if err := joinFileRanges(r.fs, dir.cur, name, ranges...); err != nil {
			return err
		}
		report(dir.path, "copied "+name+" from "+l.intactCopy.dir.path)
	}
	return nil
}
