package journal

import (
	"context"
	"fmt"
	"sync"
	"time"

	"redoubt/dfs"
)

// Limits of the proposal queue. Proposers block while it is full.
const (
	maxWaiting      = 1 << 16
	maxWaitingBytes = 128 << 20
	maxBatchBytes   = 4 << 20 // a record over this size limit forms a batch by itself
)

// proposal is a record that waits to be logged and applied.
//
// Proposals are pooled, which is safe because each has one owner at a time:
//
//	proposer --push--> queue --take--> committer, applier --wake--> proposer --recycle--> pool
//
// A proposer that stops waiting does not recycle its proposal, which is left to the garbage
// collector.
type proposal struct {
	owner  *proposalQueue // the queue whose pool recycles this proposal
	rec    []byte
	wake   chan struct{} // wakes the proposer; capacity 1
	txid   dfs.TxID
	result any
	err    error
}

// wakeProposer signals that the proposal has finished. The caller must not use p afterwards.
func (p *proposal) wakeProposer() { p.wake <- struct{}{} }

func (p *proposal) returnToPool() {
	q := p.owner
	*p = proposal{owner: q, wake: p.wake}
	q.pool.Put(p)
}

// proposalQueue holds the records to log, and the functions to run, for the goroutine that writes
// the edit log. It is bounded, so a hung disk blocks proposers instead of exhausting memory. The
// goroutine is woken only when the queue becomes non-empty or reaches wakeThreshold.
type proposalQueue struct {
	wake chan struct{} // capacity 1; signals that there is work
	// pool holds proposals for reuse. It is not global, because a proposal's channel must not be
	// shared between testing/synctest bubbles.
	pool sync.Pool
	// bypass, if not nil, may commit a proposal without the queue, and reports whether it did.
	bypass func(*proposal) bool

	mu            sync.Mutex
	notFull       sync.Cond
	waiting       []*proposal // queued proposals, in log order
	bytes         int         // total size of the waiting records
	wakeThreshold int         // queue length at which the committer is woken
	controls      []func()    // functions for the log writer to run after the queued proposals
	closed        error       // error returned for new proposals once the queue is closed
}

func newProposalQueue() *proposalQueue {
	q := &proposalQueue{wake: make(chan struct{}, 1)}
	q.pool.New = func() any { return &proposal{owner: q, wake: make(chan struct{}, 1)} }
	q.notFull.L = &q.mu
	return q
}

// propose queues a record and waits until it is durable and applied.
func (q *proposalQueue) propose(ctx context.Context, rec []byte) (result any, txid dfs.TxID, err error) {
	if err := ctx.Err(); err != nil {
		return nil, 0, fmt.Errorf("journal: not proposed: %w", err)
	}
	if err := checkRecordSize(rec); err != nil {
		return nil, 0, err
	}

	p := q.pool.Get().(*proposal)
	p.rec = rec
	// A caller that bypasses the queue cannot stop waiting for the disk.
	mayBypass := ctx.Done() == nil && q.bypass != nil
	bypassed := mayBypass && q.bypass(p)
	if !bypassed {
		if err := q.push(ctx, p); err != nil {
			p.returnToPool()
			return nil, 0, err
		}
	}

	if ctx.Done() == nil {
		<-p.wake
	} else {
		select {
		case <-p.wake:
		case <-ctx.Done():
			// Do not recycle the proposal: the committer still owns it.
			return nil, 0, &dfs.Error{
				Kind: dfs.Canceled,
				Msg:  "journal: stopped waiting, outcome unknown: " + ctx.Err().Error(),
				Err:  ctx.Err(),
			}
		}
	}

	result = p.result
	txid = p.txid
	err = p.err
	p.returnToPool()
	return result, txid, err
}

// proposeAsync queues a record without waiting for its result.
func (q *proposalQueue) proposeAsync(rec []byte) error {
	if err := checkRecordSize(rec); err != nil {
		return err
	}
	return q.push(context.Background(), &proposal{owner: q, rec: rec, wake: make(chan struct{}, 1)})
}

func checkRecordSize(rec []byte) error {
	if len(rec) > dfs.MaxRecord {
		return dfs.Errorf(dfs.IllegalArgument, "journal: record of %d bytes is over the limit of %d",
			len(rec), dfs.MaxRecord)
	}
	return nil
}

// push enqueues a proposal. If the queue is full, it blocks until there is space or ctx ends.
func (q *proposalQueue) push(ctx context.Context, p *proposal) error {
	q.mu.Lock()
	if q.isFullLocked(p) {
		if err := q.waitForSpaceLocked(ctx, p); err != nil {
			q.mu.Unlock()
			return err
		}
	}
	if q.closed != nil {
		defer q.mu.Unlock()
		return q.closed
	}

	q.waiting = append(q.waiting, p)
	q.bytes += len(p.rec)
	shouldWake := len(q.waiting) == 1 || len(q.waiting) == q.wakeThreshold
	q.mu.Unlock()

	if shouldWake {
		q.wakeCommitter()
	}
	return nil
}

func (q *proposalQueue) isFullLocked(p *proposal) bool {
	return q.closed == nil && len(q.waiting) > 0 &&
		(len(q.waiting) >= maxWaiting || q.bytes+len(p.rec) > maxWaitingBytes)
}

func (q *proposalQueue) waitForSpaceLocked(ctx context.Context, p *proposal) error {
	// A condition variable cannot wait for ctx, so wake the waiters when ctx ends.
	stop := context.AfterFunc(ctx, func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.notFull.Broadcast()
	})
	defer stop()

	for q.isFullLocked(p) {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		q.notFull.Wait()
	}
	return nil
}

// runOnCommitter schedules fn on the committer's goroutine, between two batches and after the
// proposals now queued, so fn can use the log files without a lock. It returns false only if the
// committer has stopped.
func (q *proposalQueue) runOnCommitter(fn func()) bool {
	q.mu.Lock()
	if q.closed == errClosed {
		q.mu.Unlock()
		return false
	}
	q.controls = append(q.controls, fn)
	q.mu.Unlock()

	q.wakeCommitter()
	return true
}

func (q *proposalQueue) wakeCommitter() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// takeBatch moves up to limit proposals into buf. If no proposal remains, it also returns the
// functions queued by runOnCommitter. A checkpoint request thus runs after all earlier proposals.
func (q *proposalQueue) takeBatch(
	buf []*proposal, limit int,
) (props []*proposal, controls []func(), closed error) {
	q.mu.Lock()
	defer q.mu.Unlock()

	count, bytes := 0, 0
	for count < min(limit, len(q.waiting)) {
		size := len(q.waiting[count].rec)
		if count > 0 && bytes+size > maxBatchBytes {
			break
		}
		bytes += size
		count++
	}

	props = append(buf[:0], q.waiting[:count]...)
	rest := copy(q.waiting, q.waiting[count:])
	clear(q.waiting[rest:])
	q.waiting = q.waiting[:rest]
	q.bytes -= bytes
	if count > 0 {
		q.notFull.Broadcast()
	}

	if rest == 0 {
		controls, q.controls = q.controls, nil
	}
	return props, controls, q.closed
}

func (q *proposalQueue) isOpenAndEmpty() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.closed == nil && len(q.waiting) == 0 && len(q.controls) == 0
}

func (q *proposalQueue) size() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.waiting)
}

// waitForProposals blocks until n proposals are queued, runOnCommitter is called or timeout passes.
// It returns immediately if the queue is empty. The results are the queue's length before and
// after.
func (q *proposalQueue) waitForProposals(
	n int, timeout time.Duration, timer *time.Timer,
) (lenBefore, lenAfter int) {
	timer.Reset(timeout)
	defer timer.Stop()

	lenBefore = -1
	for {
		q.mu.Lock()
		lenAfter = len(q.waiting)
		if lenBefore < 0 {
			lenBefore = lenAfter
		}
		done := lenAfter == 0 || lenAfter >= min(n, maxWaiting) || q.closed != nil || len(q.controls) > 0
		q.wakeThreshold = n
		if done {
			q.wakeThreshold = 0
		}
		q.mu.Unlock()

		if done {
			return lenBefore, lenAfter
		}
		select {
		case <-q.wake:
		case <-timer.C:
			return lenBefore, q.size()
		}
	}
}

// close rejects new proposals with err and keeps the queued ones. The first error wins, except that
// errClosed overrides any other.
func (q *proposalQueue) close(err error) {
	q.mu.Lock()
	if q.closed == nil || err == errClosed {
		q.closed = err
	}
	q.notFull.Broadcast()
	q.mu.Unlock()
	q.wakeCommitter()
}
