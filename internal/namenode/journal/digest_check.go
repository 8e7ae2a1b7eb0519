package journal

import (
	"fmt"
	"sync/atomic"

	"redoubt/dfs"
	"redoubt/editlog"
)

// digestChecker compares the peers' states at run time. Every peer computes its digest after each
// entry that contains a multiple of Options.DigestEvery. The leader logs its digest, and followers
// compare it with their own.
//
//	leader     apply 10000, compute the digest ... batch 10200 carries it
//	follower   apply 10000, compute the digest ... compare when applying batch 10200
//
// A mismatch means a bug or faulty memory, and stops the follower so that clients cannot keep
// reading wrong data.
type digestChecker struct {
	ownDigests [4]editlog.DigestMark // this peer's latest state digests; used by the applying goroutine only
	n          int
	next       atomic.Pointer[editlog.DigestMark] // state digest to log with the next batch that this peer proposes
}

// DivergedError reports that a peer's state digest differs from the leader's. The peer stops and
// must get a fresh state from the other peers.
type DivergedError struct {
	TxID      dfs.TxID
	Own, Want dfs.Digest
}

func (e *DivergedError) Error() string {
	return fmt.Sprintf("journal: after transaction %d this NameNode's state has digest %x, but the leader's has %x: stopping", e.TxID, e.Own, e.Want)
}

// verifyAndRecordDigest checks a batch's state digest, if any, against this peer's, and computes a
// new one when due. It is called under Options.Lock after the batch was applied.
func (c *digestChecker) verifyAndRecordDigest(r *ReplicatedLog, recs *editlog.Records) error {
	every := dfs.TxID(max(0, r.opt.DigestEvery))
	if every == 0 {
		return nil
	}
	var err error
	if m := recs.Mark; m != nil {
		for _, own := range c.ownDigests {
			if own.TxID == m.TxID && own.Digest != m.Digest {
				err = &DivergedError{TxID: m.TxID, Own: own.Digest, Want: m.Digest}
			}
		}
	}
	if last := recs.Last(); last/every > (recs.First-1)/every {
		m := editlog.DigestMark{TxID: last, Digest: r.opt.Machine.Digest()}
		c.ownDigests[c.n%len(c.ownDigests)] = m
		c.n++
		c.next.Store(&m)
	}
	return err
}
