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
	// ownDigests is a ring of this peer's latest state digests, and n counts those ever added. Only
	// the applying goroutine uses them.
	ownDigests [4]editlog.DigestMark
	n          int

	// next is the state digest to log with the next batch that this peer proposes.
	next atomic.Pointer[editlog.DigestMark]
}

// DivergedError reports that a peer's state digest differs from the leader's. The peer stops and
// must get a fresh state from the other peers.
type DivergedError struct {
	TxID      dfs.TxID
	Own, Want dfs.Digest
}

func (e *DivergedError) Error() string {
	return fmt.Sprintf("journal: after transaction %d this NameNode's state has digest %x, "+
		"but the leader's has %x: stopping", e.TxID, e.Own, e.Want)
}

// verifyAndRecordDigest checks a batch's state digest, if any, against this peer's, and computes a
// new one when due. It is called under Options.Lock after the batch was applied.
func (c *digestChecker) verifyAndRecordDigest(r *ReplicatedLog, recs *editlog.Records) error {
	every := dfs.TxID(max(0, r.opt.DigestEvery))
	if every == 0 {
		return nil
	}

	var err error
	if logged := recs.Mark; logged != nil {
		for _, own := range c.ownDigests {
			if own.TxID == logged.TxID && own.Digest != logged.Digest {
				err = &DivergedError{TxID: logged.TxID, Own: own.Digest, Want: logged.Digest}
			}
		}
	}

	if last := recs.Last(); last/every > (recs.First-1)/every {
		own := editlog.DigestMark{TxID: last, Digest: r.opt.Machine.Digest()}
		c.ownDigests[c.n%len(c.ownDigests)] = own
		c.n++
		c.next.Store(&own)
	}
	return err
}
