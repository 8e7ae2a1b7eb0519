package journal

import (
	"fmt"
	"runtime"
	"time"

	"redoubt/dfs"
	"redoubt/editlog"
)

// The commit pipeline of a standalone (non-HA) journal.
//
//	callers ──push──▶ queue ──take──▶ committer ──toApply──▶ applier ──wake──▶ callers
//	                                  log, sync,             Options.Lock,
//	                                  watermark              Machine.Apply
//
//  1. Propose queues a record and waits. It takes no lock of the state machine.
//  2. The committer takes the waiting records as one batch, assigns TxIDs, and appends the batch to
//     all directories in parallel. One sync makes it durable.
//  3. The committer writes the last TxID to the watermarks, without a sync, and hands the batch to
//     the applier.
//  4. The applier applies the records in order under Options.Lock and wakes their callers.
//     Meanwhile the committer syncs the next batch.
//
// A caller that is alone takes all four steps on its own goroutine; see tryCommitAlone.
//
// Invariants:
//
//   - Queue order, log order and apply order are the same.
//   - Nothing is applied before it is durable, so no reader sees a change that a crash could undo.
//   - Nothing is written after a failed write or sync. A failure that leaves no directory stops the
//     journal permanently, and the outcome of in-flight records is unknown.
//   - At most three batches exist at a time (applying, syncing, accumulating), so a digest in the
//     log lags its state by only a few batches.
//
// Three alternatives were too slow. A sync per caller is limited to about a thousand per second on
// a busy disk. Handing every batch to the applier costs a single caller two more goroutine
// switches, so the committer applies a batch itself when the queue is empty. Taking the next batch
// immediately after a slow sync splits the callers into two halves that sync alternately.

// committer implements group commit: it writes queued proposals to the edit log in batches and
// passes them on to be applied. Its fields belong to the goroutine that may use the logWriter.
type committer struct {
	j     *Journal
	batch editlog.Batch
	// free holds the slices of applied batches for reuse, so that batches need no allocation.
	free chan []*proposal
	pace batchPacer
	// loneBatches counts the consecutive batches that had one record and none waiting behind it.
	loneBatches uint
}

// applyTask is work for the goroutine that applies edits: either a durable batch, or a function to
// run between two batches. A checkpoint uses the function to see exactly the batches queued before
// it.
type applyTask struct {
	first   dfs.TxID
	props   []*proposal
	barrier func()
}

// run commits batches until the queue is closed.
//
// The first proposal wakes the committer, and Go's scheduler prefers the goroutine that was woken
// last. Without the call to Gosched, the committer and one caller would ping-pong while all others
// wait for up to 10 ms. On a disk with instant syncs and 64 clients, that raised the worst latency
// from 5 to 10 ms and the CPU time of a create by a quarter.
func (c *committer) run() {
	defer c.j.workers.Done()
	defer close(c.j.toApply)
	defer c.j.log.idleTimer.Stop()
	defer c.pace.timer.Stop()

	for {
		buf := c.takeProposalSlice()
		if c.pace.lastCommitTime >= slowSyncThreshold {
			c.pace.waitForMoreProposals(c.j.queue, c.pace.lastCommitTime/2)
		}
		runtime.Gosched() // let runnable callers add their proposals to this batch

		props, controls, closed := c.j.queue.takeBatch(buf, c.j.opt.MaxBatch)
		if len(props) > 0 {
			c.commitBatch(props)
		}
		for _, fn := range controls {
			fn()
		}
		if len(props) > 0 || len(controls) > 0 {
			continue
		}

		// A queue that is closed with another error still accepts functions; see Journal.close.
		if closed == errClosed {
			return
		}
		c.recycleProposalSlice(props)
		c.j.log.waitForWork()
	}
}

// A caller counts as alone after minLoneBatches batches of one record. Even then, one record in
// loneProbeInterval is queued: on a single processor, other callers may run only when it waits.
const (
	minLoneBatches    = 4
	loneProbeInterval = 64
)

// tryCommitAlone commits p on the calling goroutine if no other goroutine is using the journal, and
// reports whether it did. Waking the committer, and being woken by it, costs about as much CPU time
// as the sync.
func (c *committer) tryCommitAlone(p *proposal) bool {
	log := &c.j.log
	select {
	case <-log.unused:
		defer func() { log.unused <- struct{}{} }()
	default:
		return false
	}

	alone := c.loneBatches >= minLoneBatches && c.loneBatches%loneProbeInterval != 0
	if !alone || !c.j.queue.isOpenAndEmpty() {
		return false
	}

	c.commitBatch(append(c.takeProposalSlice(), p))
	log.resetIdleTimer()
	return true
}

// commitBatch makes proposals durable and hands them to the applier.
//
// If the log fails, the callers get an "outcome unknown" error: all or part of the batch may be on
// disk, and the next startup decides.
func (c *committer) commitBatch(props []*proposal) {
	task := applyTask{first: c.j.log.next, props: props}
	if err := c.writeBatchToEditLog(props); err != nil {
		c.j.stopWithFatalError(err)
		for _, p := range props {
			p.err = c.j.fatalError()
			p.wakeProposer()
		}
		c.recycleProposalSlice(props)
		return
	}

	c.pace.expectedCallers = c.j.queue.size() + len(props)
	c.loneBatches++
	if c.pace.expectedCallers > 1 {
		c.loneBatches = 0
	}

	applierIdle := c.j.inflight.Load() == 0
	if applierIdle && c.j.queue.size() == 0 {
		c.j.applyBatch(task) // no batch waits for the disk, so save a goroutine switch
		return
	}
	c.j.inflight.Add(1)
	c.j.toApply <- task
}

func (c *committer) takeProposalSlice() []*proposal {
	select {
	case props := <-c.free:
		return props
	default:
		return nil
	}
}

func (c *committer) recycleProposalSlice(props []*proposal) {
	clear(props)
	select {
	case c.free <- props[:0]:
	default:
	}
}

// writeBatchToEditLog appends the records as one batch to every directory and syncs. The batch also
// carries any pending state digest, which replay will verify.
func (c *committer) writeBatchToEditLog(props []*proposal) error {
	log := &c.j.log
	if err := c.j.fatalError(); err != nil {
		return err
	}
	if err := log.checkForDeletedFilesIfDue(); err != nil {
		return err
	}

	c.batch.Reset(log.next)
	if mark := c.j.pendingDigest.Swap(nil); mark != nil {
		c.batch.SetDigestMark(*mark)
	}
	for i, p := range props {
		if err := c.batch.Add(p.rec); err != nil {
			return fmt.Errorf("journal: %w", err) // not expected: the proposal queue limits the batch size
		}
		p.txid = log.next + dfs.TxID(i)
	}

	start := time.Now()
	if err := log.appendAndSync(&c.batch); err != nil {
		return err
	}
	c.pace.lastCommitTime = time.Since(start)
	c.j.stats.recordBatch(len(props), c.batch.Size(), c.pace.lastCommitTime)
	return nil
}

// runApplier applies durable batches in order.
func (j *Journal) runApplier() {
	defer j.workers.Done()
	for task := range j.toApply {
		j.applyBatch(task)
		j.inflight.Add(-1)
	}
}

// applyBatch applies a batch under Options.Lock. Only one goroutine calls it at a time: the
// applier, or the committer while the applier is idle.
//
// Callers are woken after the lock is released, because most of them read the state next.
func (j *Journal) applyBatch(task applyTask) {
	if task.barrier != nil {
		task.barrier()
		return
	}

	last := task.first + dfs.TxID(len(task.props)) - 1
	var fatalErr error
	j.opt.Lock.Lock()
	for _, p := range task.props {
		p.result, p.err = j.opt.Machine.Apply(p.txid, p.rec)
		if p.err != nil && fatalErr == nil && isFatalApplyError(p.err) {
			fatalErr = fmt.Errorf("journal: transaction %d can't be applied: %w", p.txid, p.err)
		}
	}
	if every := j.opt.DigestEvery; every > 0 && last >= j.lastDigestTxID+dfs.TxID(every) {
		j.lastDigestTxID = last
		j.pendingDigest.Store(&editlog.DigestMark{TxID: last, Digest: j.opt.Machine.Digest()})
	}
	j.opt.Lock.Unlock()

	j.stats.recordAppliedTxID(last)
	if fatalErr != nil {
		j.stopWithFatalError(fatalErr)
	}
	for _, p := range task.props {
		p.wakeProposer()
	}
	j.committer.recycleProposalSlice(task.props)
	j.triggerCheckpointIfDue(last)
}

// captureCheckpointState snapshots the state machine once all durable transactions are applied, and
// sends the snapshot on the result channel.
func (j *Journal) captureCheckpointState(result chan<- checkpointView) {
	txid := j.log.next - 1
	if uint64(txid) == j.checkpoints.lastImageTxID.Load() {
		result <- checkpointView{txid: txid}
		return
	}

	j.inflight.Add(1)
	j.toApply <- applyTask{barrier: func() {
		j.opt.Lock.Lock()
		defer j.opt.Lock.Unlock()
		result <- checkpointView{txid: txid, snap: j.opt.Machine.Snapshot()}
	}}
}
