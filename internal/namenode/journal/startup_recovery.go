package journal

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"redoubt/dfs"
	"redoubt/editlog"
	"redoubt/fsimage"
	"redoubt/vfs"
)

// Recovery must first determine how far the log reached, because a log that is intact up to its
// last byte may still have lost its tail. The directory scans derive the last durable TxID from
// watermarks, file names, sync markers and images (logHistory.lastDurable). Replay must reach it or
// fail:
//
//	image 4711 ──▶ edits 4700-4799 ──▶ edits 4800-4899 ──▶ in progress 4900 … 4923   last durable: 4923
//	               (from 4712 on)
//
// Every directory has a copy of each file. If one copy is corrupt or unreadable, replay continues
// in the next at the same transaction. Corruption is an error only if no copy is usable.

// recovery loads the last durable state at startup, like HDFS's FSImage and FSEditLogLoader. It
// only reads, so a failed startup changes no disk; files are repaired afterwards.
type recovery struct {
	ctx     context.Context
	fs      vfs.FS
	machine Machine
	lock    sync.Locker
	cluster dfs.ClusterInfo
	hist    *logHistory
	dryRun  bool // only read and verify; leave the state machine untouched
	// progress, if not nil, receives progress updates, possibly from several goroutines.
	progress func(Progress)

	image            imageCopy          // the image that was loaded
	badImages        []imageCopy        // fsimage copies that turned out to be corrupt
	replayedSegments []*replayedSegment // the replayed log segments after the image, in order
	last             dfs.TxID           // last replayed transaction; earlier ones are not applied again
	failedSegment    *replayedSegment   // the segment that could not be read to its end
	replayedTxns     int64
	digests          recentStateDigests
	raft             raftRecovery
}

// replayedSegment is a log segment with the result of replaying it.
type replayedSegment struct {
	*segmentToReplay
	intactCopy *segmentCopy // a copy of the segment that is intact as far as it was replayed
	last       dfs.TxID
	end        int64 // offset in intactCopy after the last replayed transaction
}

// run loads the newest valid image and replays the log after it. If the image is corrupt in one
// directory, it uses another copy. If all copies are corrupt, it falls back to an older image whose
// log is complete. An image that is merely unreadable is an error, since it may be intact.
func (r *recovery) run() error {
	if err := r.hist.checkDivergence(); err != nil && !r.dryRun {
		return err
	}
	if err := errors.Join(r.hist.checkLogDirsConfigured(), r.hist.checkEndOfLogKnown()); err != nil {
		return err
	}
	var failures []error
	for _, group := range r.hist.imageCopies() {
		start := group[0].TxID
		// If the log after this image has a gap, fail: every older image would hit the same gap.
		if reach := r.hist.lastContiguousTxID(start + 1); reach < r.hist.lastDurable {
			err := fmt.Errorf(
				"journal: the edit log ends too early after the image of transaction %d: %w",
				start,
				r.hist.missingTransactionsError(reach+1, r.hist.lastDurable),
			)
			return errors.Join(append(failures, err)...)
		}
		err := r.loadFirstUsableImageCopy(group)
		if err == nil {
			return r.replayLog(start)
		}
		if !dfs.Is(err, dfs.Corrupt) && !errors.Is(err, fsimage.ErrNotImage) {
			return err
		}
		failures = append(failures, err)
	}
	if len(failures) == 0 {
		return dfs.Errorf(dfs.Corrupt, "journal: no name directory holds an image: there is none in %s", r.hist.dirPaths())
	}
	return errors.Join(failures...)
}

// loadFirstUsableImageCopy restores the state machine from an image, trying each directory's copy.
// The error is of kind dfs.Corrupt only if every copy is corrupt.
func (r *recovery) loadFirstUsableImageCopy(copies []imageCopy) error {
	var corrupt, failed []error
	for _, c := range copies {
		if err := r.ctx.Err(); err != nil {
			return err
		}
		err := r.loadImageCopy(c)
		switch {
		case err == nil:
			r.image = c
			return nil
		case dfs.Is(err, dfs.Corrupt) || errors.Is(err, fsimage.ErrNotImage):
			corrupt = append(corrupt, err)
			c.loadErr = err
			r.badImages = append(r.badImages, c)
		default:
			failed = append(failed, err)
		}
	}
	if len(failed) > 0 {
		// An unreadable copy may be intact, so do not fall back to an older image.
		return fmt.Errorf("journal: image of transaction %d: %w", copies[0].TxID, failed[0])
	}
	return errors.Join(corrupt...)
}

// loadImageCopy restores the machine from one copy of an image. Besides the file's checksums, it
// verifies the loaded state against the image's digest.
func (r *recovery) loadImageCopy(c imageCopy) error {
	img, err := fsimage.Open(r.progressReportingFS(c.dir.cur+"/"+c.Name, c.Size), c.dir.cur, c.Name, &r.cluster)
	if err != nil {
		return err
	}
	defer img.Close()
	if r.dryRun {
		return img.Verify()
	}
	r.lock.Lock()
	defer r.lock.Unlock()
	if c.TxID == 0 && len(img.Sections()) == 0 && len(r.badImages) == 0 {
		return nil // the empty image written by Format leaves nothing to restore
	}
	if err := r.machine.Restore(img); err != nil {
		return fmt.Errorf("journal: load %s/%s: %w", c.dir.cur, c.Name, err)
	}
	if got, want := r.machine.Digest(), img.Info().Digest; got != want {
		return dfs.Errorf(dfs.Corrupt, "journal: %s/%s loads to a state with digest %x, but was saved with %x",
			c.dir.cur, c.Name, got, want)
	}
	return r.raft.loadPositionFromImage(img)
}

// replayLog applies the edit log after the given TxID. It ignores failures of individual
// operations, such as "file exists", which failed in the same way when they were first applied.
func (r *recovery) replayLog(start dfs.TxID) error {
	r.last = start
	r.raft.loadCommittedTxID(r.hist)
	epoch := uint64(0)
	for {
		l := r.hist.nextSegmentToReplay(r.last+1, epoch)
		if l == nil {
			break
		}
		if err := r.replaySegment(l); errors.Is(err, errLogDiverged) && r.last == start {
			r.hist.invalidateTxnsAfter(start)
			r.raft.diverged = true
			break
		} else if err != nil {
			return err
		}
		epoch = l.copies[0].epoch
	}
	if r.last < r.hist.lastDurable {
		return r.hist.missingTransactionsError(r.last+1, r.hist.lastDurable)
	}
	return nil
}

// replaySegment applies one segment, continuing in the next copy if one is corrupt or unreadable.
func (r *recovery) replaySegment(l *segmentToReplay) error {
	var firstErr error
	from := r.last
	for _, c := range l.copies {
		last, end, err := r.replaySegmentCopy(l, c)
		var stop *fatalReplayError
		if errors.As(err, &stop) {
			return stop.err
		}
		if err == nil && last == l.last {
			r.replayedSegments = append(r.replayedSegments, &replayedSegment{segmentToReplay: l, intactCopy: c, last: last, end: end})
			return nil
		}
		if err != nil {
			if c.readErr == nil {
				c.readErr = err
			}
			if r.failedSegment == nil || r.failedSegment.segmentToReplay != l || last > r.failedSegment.last {
				r.failedSegment = &replayedSegment{segmentToReplay: l, intactCopy: c, last: last, end: end}
			}
			firstErr = errors.Join(firstErr, err)
		}
	}
	if firstErr != nil {
		return firstErr
	}
	return r.hist.missingTransactionsError(max(from, r.last)+1, l.last)
}

// fatalReplayError wraps a replay error that another directory's copy of the segment would not
// avoid.
type fatalReplayError struct{ err error }

func (e *fatalReplayError) Error() string { return e.err.Error() }

// replaySegmentCopy applies the transactions not yet replayed from one copy of a segment. It
// returns the last TxID and the file offset that it reached.
//
// Copies may end at different batches if a directory was dropped or lost power. They agree as far
// as they go, so replay can continue in the next copy.
func (r *recovery) replaySegmentCopy(l *segmentToReplay, c *segmentCopy) (last dfs.TxID, end int64, err error) {
	rd, err := editlog.OpenReader(r.fs, c.dir.cur, c.Segment, &r.cluster)
	if err != nil {
		return l.first - 1, 0, err
	}
	defer rd.Close()
	for {
		if l.hasExactEnd && rd.NextTx() == l.last+1 {
			if !c.InProgress && !c.truncated { // a finalized segment must be readable to its end
				_, err = rd.Next()
				for err == nil && rd.NextTx() == l.last+1 {
					_, err = rd.Next()
				}
				if err != io.EOF && err != nil {
					return rd.NextTx() - 1, rd.Offset(), err
				}
			}
			return l.last, rd.Offset(), nil
		}
		recs, err := rd.Next()
		if err == io.EOF || errors.Is(err, editlog.ErrTorn) {
			return rd.NextTx() - 1, rd.Offset(), nil
		}
		if err != nil {
			return rd.NextTx() - 1, rd.Offset(), err
		}
		if l.hasExactEnd && recs.Last() > l.last {
			return 0, 0, dfs.Errorf(dfs.Corrupt, "journal: %s: a batch goes from transaction %d to %d, beyond %d", c, recs.First, recs.Last(), l.last)
		}
		if err := r.replayBatch(c, recs); err != nil {
			return 0, 0, &fatalReplayError{err}
		}
		if err := r.ctx.Err(); err != nil {
			return 0, 0, &fatalReplayError{err}
		}
	}
}

// replayBatch applies one batch, skipping transactions that are already applied.
func (r *recovery) replayBatch(c *segmentCopy, recs *editlog.Records) error {
	if r.dryRun {
		r.last = max(r.last, recs.Last())
		return nil
	}
	corruption := func(tx dfs.TxID, err error) error {
		return &editlog.CorruptError{Segment: c.String(), Offset: recs.Offset, TxID: tx, Durable: recs.Last(), Err: err}
	}
	if recs.Entry != nil {
		if done, err := r.replayRaftEntry(recs); done || err != nil {
			return err
		}
	} else if err := r.raft.rejectBatchAfterUncommittedEntries(recs); err != nil {
		return corruption(recs.First, err)
	}
	r.lock.Lock()
	defer r.lock.Unlock()
	// Verify the state digest in the batch. A mismatch stops replay: either this version applies a
	// record differently than the version that logged it, or memory is faulty.
	if m := recs.Mark; m != nil {
		if got, ok := r.digests.lookup(m.TxID); ok && got != m.Digest {
			return corruption(
				m.TxID,
				dfs.Errorf(dfs.Corrupt, "replay yields a state with digest %x after transaction %d, but the edit log has %x", got, m.TxID, m.Digest),
			)
		}
	}
	for tx, rec := range recs.All() {
		if tx <= r.last {
			continue
		}
		switch _, err := r.machine.Apply(tx, rec); {
		case dfs.Is(err, dfs.Corrupt):
			return corruption(tx, err)
		case isFatalApplyError(err):
			return fmt.Errorf("journal: transaction %d can't be applied: %w", tx, err)
		}
		r.last = tx
		r.replayedTxns++
	}
	if recs.Last() == r.last {
		r.digests.add(r.last, r.machine.Digest())
	}
	r.reportProgress(Progress{Done: int64(r.last - r.image.TxID), Total: int64(r.hist.lastDurable - r.image.TxID)})
	return nil
}

// recentStateDigests remembers the state's digest (hash) after each of the last few replayed
// batches, to compare with the digests in the log. A logged digest describes the state of a
// slightly earlier batch. It lags by at most the depth of the commit pipeline: three batches for a
// standalone NameNode, maxUncommittedBatches for a Raft leader.
//
//	batch    1   2   3   4   5
//	digest               1   2       batch 4 carries the digest of the state after batch 1
type recentStateDigests struct {
	tx     [2 * maxUncommittedBatches]dfs.TxID
	digest [2 * maxUncommittedBatches]dfs.Digest
	next   int
}

func (d *recentStateDigests) add(tx dfs.TxID, digest dfs.Digest) {
	i := d.next % len(d.tx)
	d.tx[i], d.digest[i] = tx, digest
	d.next++
}

func (d *recentStateDigests) lookup(tx dfs.TxID) (dfs.Digest, bool) {
	for i, have := range d.tx {
		if have == tx && tx != 0 {
			return d.digest[i], true
		}
	}
	return dfs.Digest{}, false
}
