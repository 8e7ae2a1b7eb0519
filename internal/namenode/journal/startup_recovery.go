package journal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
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
//	image 4711 ──▶ edits 4700-4799 ──▶ edits 4800-4899 ──▶ in progress 4900 … 4923
//	               (from 4712 on)                          last durable: 4923
//
// Every directory has a copy of each file, and planRecovery chooses one. If it turns out to be
// corrupt or unreadable, that is added to the description of its directory, and recovery plans
// again. Replay then continues in another copy at the same transaction.

// recovery loads the last durable state at startup, like HDFS's FSImage and FSEditLogLoader. It
// only reads, so a failed startup changes no disk; files are repaired afterwards.
type recovery struct {
	ctx     context.Context
	fs      vfs.FS
	machine Machine
	lock    sync.Locker
	cluster dfs.ClusterInfo
	// progress, if not nil, receives progress updates, possibly from several goroutines.
	progress func(Progress)

	usedMachine  bool       // the machine is no longer in its initial state
	image        *imageCopy // the image that was loaded
	last         dfs.TxID   // last replayed transaction; earlier ones are not applied again
	goal         dfs.TxID   // the last transaction to replay
	replayedTxns int64
	digests      recentStateDigests
	raft         raftRecovery
}

// errPlanAgain means that loading has added to the description of the directories.
var errPlanAgain = errors.New("journal: the recovery plan is out of date")

// run loads the state from the described directories, and returns the plan that it has followed.
func (r *recovery) run(scans []*dirScan) (*recoveryPlan, error) {
	for {
		if err := r.ctx.Err(); err != nil {
			return nil, err
		}
		plan, err := planRecovery(scans, rand.Uint32())
		if err == nil {
			err = r.loadState(plan, scans)
		}
		if err != errPlanAgain {
			return plan, err
		}
	}
}

// loadState loads a plan's image and replays its log, except for what an earlier call has done. It
// ignores failures of individual operations, such as "file exists", which failed in the same way
// when they were first applied.
func (r *recovery) loadState(plan *recoveryPlan, scans []*dirScan) error {
	if r.image == nil {
		plan.image.readErr = r.loadImageCopy(plan.image)
		if plan.image.readErr != nil {
			return errPlanAgain
		}
		r.image = plan.image
		r.last = plan.image.TxID
		r.goal = plan.last
		r.raft.applied = plan.mark.applied
		r.raft.hasRaftEntries = plan.mark.applied > 0
	}

	for _, segment := range plan.log {
		readErr, err := r.replaySegment(segment)
		switch {
		case errors.Is(err, errLogDiverged) && r.last == r.image.TxID:
			// A follower crashed after it installed the leader's image, and still has its old log.
			r.image.supersedesLog = true
			return errPlanAgain
		case err != nil:
			return err
		case readErr != nil:
			recordSegmentFault(scans, segment, readErr)
			return errPlanAgain
		}
	}
	return nil
}

// recordSegmentFault records in scans that a plan's segment cannot be read.
func recordSegmentFault(scans []*dirScan, faulty *segmentCopy, err error) {
	for _, s := range scans {
		for _, c := range s.segments {
			if c.dir == faulty.dir && c.Name == faulty.Name {
				c.readErr, c.last = err, c.First-1
			}
		}
	}
}

// loadImageCopy restores the machine from one copy of an image. Besides the file's checksums, it
// verifies the loaded state against the image's digest.
func (r *recovery) loadImageCopy(image *imageCopy) error {
	fs := r.progressReportingFS(image.dir.cur+"/"+image.Name, image.Size)
	reader, err := fsimage.Open(fs, image.dir.cur, image.Name, &r.cluster)
	if err != nil {
		return err
	}
	defer reader.Close()

	r.lock.Lock()
	defer r.lock.Unlock()
	if image.TxID == 0 && len(reader.Sections()) == 0 && !r.usedMachine {
		return nil // the empty image written by Format leaves nothing to restore
	}

	r.usedMachine = true
	if err := r.machine.Restore(reader); err != nil {
		return fmt.Errorf("journal: load %s/%s: %w", image.dir.cur, image.Name, err)
	}
	if got, want := r.machine.Digest(), reader.Info().Digest; got != want {
		return dfs.Errorf(dfs.Corrupt, "journal: %s/%s loads to a state with digest %x, but was saved with %x",
			image.dir.cur, image.Name, got, want)
	}
	return r.raft.loadPositionFromImage(reader)
}

// replaySegment applies the transactions of a segment that are not yet replayed. readErr is a fault
// of this copy, and err one that another copy would not avoid.
func (r *recovery) replaySegment(segment *segmentCopy) (readErr, err error) {
	reader, err := editlog.OpenReader(r.fs, segment.dir.cur, segment.Segment, &r.cluster)
	if err != nil {
		return err, nil
	}
	defer reader.Close()

	// A final segment must be readable to its end.
	for reader.NextTx() <= segment.last || segment.isFinal() {
		recs, err := reader.Next()
		atEnd := err == io.EOF || errors.Is(err, editlog.ErrTorn)
		overshoots := err == nil && recs.Last() > segment.last
		switch {
		case err == io.EOF && reader.NextTx() > segment.last:
			return nil, nil
		case atEnd || overshoots:
			return dfs.Errorf(dfs.Corrupt, "journal: %s has no batch that ends with transaction %d",
				segment, segment.last), nil
		case err != nil:
			return err, nil
		}

		if err := cmp.Or(r.ctx.Err(), r.replayBatch(segment, recs)); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// replayBatch applies one batch, skipping transactions that are already applied.
func (r *recovery) replayBatch(segment *segmentCopy, recs *editlog.Records) error {
	corruption := func(tx dfs.TxID, err error) error {
		return &editlog.CorruptError{
			Segment: segment.String(),
			Offset:  recs.Offset,
			TxID:    tx,
			Durable: recs.Last(),
			Err:     err,
		}
	}

	if recs.Entry != nil {
		if skip, err := r.replayRaftEntry(recs); skip || err != nil {
			return err
		}
	} else if err := r.raft.rejectBatchAfterUncommittedEntries(recs); err != nil {
		return corruption(recs.First, err)
	}

	r.lock.Lock()
	defer r.lock.Unlock()

	// Verify the state digest in the batch. A mismatch stops replay: either this version applies a
	// record differently than the version that logged it, or memory is faulty.
	if mark := recs.Mark; mark != nil {
		if got, ok := r.digests.lookup(mark.TxID); ok && got != mark.Digest {
			return corruption(mark.TxID, dfs.Errorf(dfs.Corrupt,
				"replay yields a state with digest %x after transaction %d, but the edit log has %x",
				got, mark.TxID, mark.Digest))
		}
	}

	for tx, rec := range recs.All() {
		if tx <= r.last {
			continue
		}
		_, err := r.machine.Apply(tx, rec)
		switch {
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
	r.reportProgress(Progress{Done: int64(r.last - r.image.TxID), Total: int64(r.goal - r.image.TxID)})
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
