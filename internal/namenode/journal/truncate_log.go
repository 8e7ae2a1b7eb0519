package journal

import (
	"fmt"
	"path"
	"slices"

	"redoubt/dfs"
	"redoubt/editlog"
	"redoubt/vfs"
)

// A Raft follower may have to truncate its log's suffix: entries from a leader that lost the next
// election before a majority had them. Those entries were never acknowledged to a client, so
// recovery must not mistake the truncation for corruption or a lost tail.
//
// The watermark is the commit point. Before any segment changes, it gets a new epoch start that is
// marked as a truncation:
//
//	starts:  [epoch 5, from 1] [epoch 6, from 231, truncation]
//	log:     1 ────────────── 230 │ 231 ─── 250      of epoch 5: void
//	                              └ 231 ──────────▶  of epoch 6
//
// From then on, transactions of older epochs from 231 on are void in every directory, including one
// whose files are not truncated yet and one that had failed at the time.

// applyRaftTruncationsToScans removes from each name directory's scan result the transactions that
// Raft has truncated. Their files may still be on disk.
func applyRaftTruncationsToScans(scans []*dirScan) {
	for _, witness := range scans {
		if witness.mark == nil {
			continue
		}
		starts := witness.mark.starts
		for i, start := range starts {
			for _, s := range scans {
				if start.truncation {
					s.invalidateTruncatedTxns(starts[:i], start.first-1)
				}
			}
		}
	}
}

// invalidateTruncatedTxns makes recovery ignore the directory's transactions that Raft truncated:
// those with a TxID > last that were written in one of olderEpochs.
func (s *dirScan) invalidateTruncatedTxns(olderEpochs []epochStart, last dfs.TxID) {
	isOlder := func(epoch uint64) bool {
		return slices.ContainsFunc(olderEpochs, func(e epochStart) bool { return e.epoch == epoch })
	}

	for _, c := range s.segments {
		if isOlder(c.epoch) {
			c.invalidateTxnsAfter(last)
		}
	}

	if s.mark != nil && isOlder(s.mark.lastEpoch()) {
		s.mark.durable = min(s.mark.durable, last)
	}
}

// invalidateTxnsAfter makes recovery ignore this segment copy's transactions with a TxID > last.
// For example, with last = 230, segment 201-260 keeps 201-230 and segment 231-260 keeps nothing.
func (c *segmentCopy) invalidateTxnsAfter(last dfs.TxID) {
	switch {
	case c.First > last:
		c.stale = true
		c.readErr = nil
		c.last = 0
		c.lastDurable = 0
		c.lastAcked = 0
	case c.lastDurable > last:
		if c.last >= last { // ignore corruption, which can only be in the truncated part
			c.readErr = nil
		}
		c.truncated = true
		c.last = min(c.last, last)
		c.lastDurable = last
		c.lastAcked = min(c.lastAcked, last)
	}
}

// truncateAfter removes the transactions with a TxID > last from the log. After a crash, either the
// old log is intact or recovery finishes the truncation.
func (w *logWriter) truncateAfter(last dfs.TxID) error {
	if err := w.s.fatalError(); err != nil {
		return err
	}

	inProgressIsEmpty := w.next == w.first // an empty in-progress segment is simply recreated
	if err := w.recordTruncation(last); err != nil {
		return err
	}

	truncate := func(d *nameDir) error { return truncateSegments(w.s.opt.FS, d.cur, last, inProgressIsEmpty) }
	err := w.forEachLogDir(truncate, nil)
	if err == nil {
		err = w.forEachLogDir(w.startSegment, nil)
	}
	return err
}

// recordTruncation durably records, in every directory's watermark file, that the log is truncated
// after transaction last and continues in a new epoch.
func (w *logWriter) recordTruncation(last dfs.TxID) error {
	w.epoch = NextEpoch(w.epoch)
	w.next = last + 1
	w.first = last + 1
	w.hasSyncMarker = true
	w.mark.durable = last
	w.mark.segment = last + 1
	start := epochStart{epoch: w.epoch, first: last + 1, truncation: true}
	w.mark.starts = append(slices.Clip(w.mark.starts), start)
	w.s.durable.txid.Store(uint64(last))

	closeLogAndSyncMark := func(d *nameDir) error {
		if err := d.log.Close(); err != nil {
			return err
		}
		mark := w.mark
		if err := d.mark.write(&mark); err != nil {
			return err
		}
		return d.mark.sync()
	}
	if err := w.forEachLogDir(closeLogAndSyncMark, nil); err != nil {
		return err
	}

	// Image-only directories come last: startup insists on a log that has reached their epoch.
	for _, d := range w.s.dirs {
		if d.imageOnlyActive {
			if err := w.activateDir(d); err != nil {
				w.s.dropDir(d, err)
			}
		}
	}
	return nil
}

// truncateSegments makes the edit log in dir end at the given TxID. A segment that spans that TxID
// is shortened. Later segments are quarantined for inspection, unless they are empty.
func truncateSegments(fs vfs.FS, dir string, last dfs.TxID, inProgressIsEmpty bool) error {
	segs, err := editlog.ListSegments(fs, dir)
	if err != nil {
		return err
	}

	for _, seg := range segs {
		switch {
		case !seg.InProgress && seg.Last <= last:
		case seg.InProgress && inProgressIsEmpty:
			err = removeFile(fs, dir, seg.Name)
		case seg.First > last:
			err = quarantineFile(fs, dir, seg.Name, staleSuffix)
		default:
			err = shortenSegment(fs, dir, seg, last)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// shortenSegment replaces a log segment with a copy that ends at the given TxID.
func shortenSegment(fs vfs.FS, dir string, seg editlog.Segment, last dfs.TxID) error {
	if err := editlog.CopySegmentPrefix(fs, dir, seg, last); err != nil {
		return err
	}
	return removeFile(fs, dir, seg.Name)
}

func removeFile(fs vfs.FS, dir, name string) error {
	if err := fs.Remove(path.Join(dir, name)); err != nil {
		return fmt.Errorf("journal: %w", err)
	}
	return nil
}
