package journal

import (
	"context"
	"fmt"
	"sync"
	"time"

	"redoubt/dfs"
	"redoubt/editlog"
)

// ProposedBatch is a batch of operations for Raft to commit. Exactly one of Complete and Fail must
// be called on it.
//
//	Propose ---> queue ---> NextBatch ---> Raft ---> Append on all peers
//	   ^                                               | committed by a majority
//	   +--------- Complete <--------- Apply <----------+
type ProposedBatch struct {
	Data  []byte // the operations, encoded as the payload of a Raft entry
	props []*proposal
}

// Propose replicates rec through Raft and returns the result of applying it. Only the leader may
// call it. On success the record is durable on a majority. See Journal.Propose.
func (r *ReplicatedLog) Propose(ctx context.Context, rec []byte) (result any, txid dfs.TxID, err error) {
	return r.proposals.propose(ctx, rec)
}

// Post is like Propose but does not wait for the outcome. rec must never be modified again.
func (r *ReplicatedLog) Post(rec []byte) error { return r.proposals.proposeAsync(rec) }

// Stats returns a snapshot of the log's counters. Waiting is the number of proposals that the
// leader has not yet handed to Raft.
func (r *ReplicatedLog) Stats() Stats {
	stats := r.store.Stats()
	stats.Waiting = r.proposals.size()
	return stats
}

// NextBatch waits for proposals and returns all queued ones as a batch, or nil once the log is
// closed. A single goroutine calls it, and has each batch committed before it asks for the next.
//
// To fill the batch, it waits up to twice the last commit time for earlier callers to propose
// again. In a benchmark with 64 callers, halving that wait shrank batches from 60 proposals to 45
// and cost 10% more CPU per edit.
func (r *ReplicatedLog) NextBatch() *ProposedBatch {
	r.pacer.lastCommitTime = time.Since(r.pacer.batchStart)
	r.pacer.expectedCallers += r.proposals.size()

	for {
		r.pacer.waitForMoreProposals(r.proposals, 2*r.pacer.lastCommitTime)
		props, _, closed := r.proposals.takeBatch(nil, r.opt.MaxBatch)
		if len(props) > 0 {
			r.pacer.batchStart, r.pacer.expectedCallers = time.Now(), len(props)
			return r.encodeBatch(props)
		}

		if closed != nil {
			return nil
		}
		<-r.proposals.wake
	}
}

// FailQueuedProposals fails the proposals that NextBatch has not returned yet.
func (r *ReplicatedLog) FailQueuedProposals(err error) {
	for r.proposals.size() > 0 {
		props, _, _ := r.proposals.takeBatch(nil, maxWaiting)
		(&ProposedBatch{props: props}).Fail(err)
	}
}

func (r *ReplicatedLog) encodeBatch(props []*proposal) *ProposedBatch {
	size := 64
	for _, p := range props {
		size += len(p.rec) + 4
	}

	var batch editlog.Batch
	batch.Reset(1) // TxIDs are assigned when the batch is logged
	if mark := r.digests.next.Swap(nil); mark != nil {
		batch.SetDigestMark(*mark)
	}
	for _, p := range props {
		if err := batch.Add(p.rec); err != nil {
			panic(fmt.Sprintf("journal: batch unexpectedly exceeds the size limit: %v", err))
		}
	}

	return &ProposedBatch{Data: batch.AppendContents(make([]byte, 0, size)), props: props}
}

// Complete delivers the result of ReplicatedLog.Apply for this batch to the waiting proposers.
func (p *ProposedBatch) Complete(outcome any) {
	applied, ok := outcome.(*appliedEntry)
	if !ok || len(applied.results) != len(p.props) {
		p.Fail(dfs.Errorf(dfs.Canceled,
			"journal: the NameNode stopped while applying the edit, outcome unknown"))
		return
	}

	for i, prop := range p.props {
		prop.txid = applied.first + dfs.TxID(i)
		prop.result = applied.results[i].value
		prop.err = applied.results[i].err
		prop.wakeProposer()
	}
}

// Fail wakes the proposers with err. The outcome may be unknown: a deposed leader cannot tell
// whether its successor will commit its last entries.
func (p *ProposedBatch) Fail(err error) {
	for _, prop := range p.props {
		prop.err = err
		prop.wakeProposer()
	}
}

// applyNotifier wakes goroutines that wait for an entry to be applied.
type applyNotifier struct {
	mu      sync.Mutex
	changed chan struct{} // closed and replaced on each apply that has waiters
	waiting bool
}

func (n *applyNotifier) notify() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.waiting {
		close(n.changed)
		n.changed, n.waiting = make(chan struct{}), false
	}
}

func (n *applyNotifier) nextApplySignal() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.waiting = true
	return n.changed
}

// WaitApplied blocks until transaction txid is applied, ctx ends or the log is closed.
func (r *ReplicatedLog) WaitApplied(ctx context.Context, txid dfs.TxID) error {
	for r.AppliedPosition().TxID < txid {
		changed := r.applyNotifier.nextApplySignal()
		// Check again, because an apply before nextApplySignal has signaled nothing.
		if r.AppliedPosition().TxID >= txid {
			return nil
		}

		select {
		case <-changed:
		case <-r.checkpoints.stopping:
			return errClosed
		case <-ctx.Done():
			return fmt.Errorf("journal: transaction %d is not applied yet, %d is: %w",
				txid, r.AppliedPosition().TxID, ctx.Err())
		}
	}
	return nil
}
