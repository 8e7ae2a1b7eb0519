package journal

import "time"

// batchPacer delays the next batch until the callers of the previous one have proposed again. On a
// slow disk or under Raft, one batch for all callers is faster than alternating batches for two
// halves.
//
//	without pacing   A syncs, B waits | B syncs, A waits | A syncs ...   two syncs per change
//	with pacing      A and B sync     | A and B sync     | ...
type batchPacer struct {
	lastCommitTime time.Duration // how long the last batch took to become durable
	batchStart     time.Time     // when the last batch was proposed to Raft
	// expectedCallers is how many proposals the next batch waits for: the size of the last batch
	// plus the proposals queued behind it.
	expectedCallers int
	// skipBatches is how many more batches are committed without a delay to collect proposals. It
	// is set when such a delay brought fewer than half of the expected proposals.
	skipBatches int
	timer       *time.Timer // limits the wait for more proposals; reused for every batch
}

func newBatchPacer() batchPacer {
	timer := time.NewTimer(time.Hour)
	timer.Stop()
	return batchPacer{timer: timer, batchStart: time.Now()}
}

// slowSyncThreshold is the sync latency above which a standalone journal delays a batch to collect
// more proposals. On a faster disk, waiting for callers would take longer than a sync.
const slowSyncThreshold = 500 * time.Microsecond

// maxPacingDelay limits the delay of a batch. Otherwise a commit that was held up by a stalled disk
// or a partition would be followed by a second outage of similar length.
const maxPacingDelay = 50 * time.Millisecond

// waitForMoreProposals waits up to timeout for the previous batch's proposers to propose again, so
// that they share one sync. It never delays a lone proposer. If few proposals arrive, the next 16
// calls do not wait.
func (p *batchPacer) waitForMoreProposals(q *proposalQueue, timeout time.Duration) {
	if p.skipBatches > 0 {
		p.skipBatches--
		return
	}

	before, after := q.waitForProposals(p.expectedCallers, min(timeout, maxPacingDelay), p.timer)
	if before > 0 && after < p.expectedCallers && after-before < (p.expectedCallers-before)/2 {
		p.skipBatches = 16
	}
	if before > 0 {
		p.lastCommitTime = 0 // do not wait for proposals again until a batch is committed
	}
}
