package journal

import (
	"errors"

	"redoubt/dfs"
	"redoubt/editlog"
	"redoubt/fsimage"
)

// raftRecovery is what recovery learns about the Raft log. A peer applies only entries that it
// knows to be committed, and keeps the rest until the leader commits or truncates them.
//
//	log       ... entry 80 | entry 81 | entry 82
//	applied               ^ committed according to the watermark
//	tail                    81, 82: kept in memory, not applied
type raftRecovery struct {
	isPeer bool // whether this NameNode is a Raft peer, whose log may end in uncommitted entries
	// applied is the last transaction known to be committed. Later ones may still be truncated.
	applied dfs.TxID
	pos     RaftPosition // position of the last applied entry
	last    Entry        // the last Raft entry read from the log
	// tail holds the entries that were read but not applied, oldest first.
	tail           []cachedEntry
	hasRaftEntries bool // the log was at some time replicated by Raft
}

// errLogDiverged means that the log does not continue the image. This happens if power fails after
// a follower installs the leader's image but before it discards its old log.
var errLogDiverged = errors.New("journal: the edit log does not match the image")

// loadPositionFromImage reads the Raft position at which an image was taken.
func (rr *raftRecovery) loadPositionFromImage(img *fsimage.Reader) (err error) {
	rr.pos, err = readImageRaftPosition(img)
	rr.last = Entry{Entry: editlog.Entry{Index: rr.pos.Index, Term: rr.pos.Term}}
	rr.tail = nil
	return err
}

// replayRaftEntry records a Raft entry read during startup replay. skip is true if the caller must
// not apply it: the entry is already applied, may be uncommitted, or holds no edits.
func (r *recovery) replayRaftEntry(recs *editlog.Records) (skip bool, err error) {
	raft := &r.raft
	last := recs.Last()
	raft.hasRaftEntries = true
	entry := Entry{Entry: *recs.Entry}

	knowsPrevious := raft.last.Index != 0
	switch {
	case last < r.last:
		// Skip an entry that the fsimage covers, or that was read from another directory.
		return true, nil
	case last == r.last:
		// The state already ends with this transaction, so it must end with this entry too.
		if knowsPrevious && (entry.Index != raft.last.Index || entry.Term != raft.last.Term) {
			return true, errLogDiverged
		}
		return true, nil
	case recs.First <= r.last, knowsPrevious && entry.Index != raft.last.Index+1:
		return true, errLogDiverged
	}

	raft.last = entry
	mayBeUncommitted := raft.isPeer && last > raft.applied // the leader may still truncate this entry
	if !mayBeUncommitted && entry.Kind == KindRecords {
		raft.pos.advanceToEntry(&entry, last)
		return false, nil
	}

	entry.Data = raftEntryPayload(recs)
	if mayBeUncommitted {
		raft.tail = append(raft.tail, cachedEntry{Entry: entry, first: recs.First, last: last})
	} else {
		raft.pos.advanceToEntry(&entry, last)
	}
	r.last = last
	return true, nil
}

// rejectBatchAfterUncommittedEntries returns an error if a batch that was written without Raft
// follows Raft entries that may not have been committed.
func (rr *raftRecovery) rejectBatchAfterUncommittedEntries(recs *editlog.Records) error {
	if len(rr.tail) > 0 && recs.Count > 0 {
		return dfs.Errorf(dfs.Corrupt, "a batch written outside Raft follows Raft log entry %d, "+
			"which may not have been committed", rr.last.Index)
	}
	if recs.Count > 0 { // this batch was logged after the NameNode left its Raft group
		rr.pos, rr.last = RaftPosition{}, Entry{}
	}
	return nil
}

// committedTxID returns the last transaction known to be committed by Raft, or 0 if Raft was never
// used. For a NameNode that is now standalone, the whole log counts as committed.
func (rr *raftRecovery) committedTxID(r *recovery) dfs.TxID {
	if !rr.isPeer && rr.hasRaftEntries {
		return r.last
	}
	return rr.applied
}

// invalidateTxnsAfter marks the edit log after an fsimage's last transaction as stale.
func (h *logHistory) invalidateTxnsAfter(last dfs.TxID) {
	h.lastDurable = last
	for _, s := range h.scans {
		for _, c := range s.segments {
			c.invalidateTxnsAfter(last)
		}
	}
}
