package lease

import (
	"sync"
	"time"

	"redoubt/dfs"
)

// BlockRecoveries tracks the scheduled block recoveries in memory, like HDFS's
// PendingRecoveryBlocks. After a restart, recoveries are scheduled again with a newer generation
// stamp, and responses with the old stamp are rejected.
type BlockRecoveries struct {
	mu      sync.Mutex
	byBlock map[dfs.BlockID]Recovery
	givenUp map[dfs.BlockID]bool
}

// Recovery is a scheduled block recovery, in which DataNodes agree on a block's length.
type Recovery struct {
	File          dfs.InodeID
	GenStamp      dfs.GenStamp
	StartTime     time.Time
	TruncateBytes int64 // bytes that a truncate removes
	// Source is the original block if a truncate copies it, and otherwise 0.
	Source dfs.BlockID
	// Unproven is set if the block reports could not prove the block's length. A Hadoop DataNode
	// does not say so in its result.
	Unproven bool
	// Incarnations stands for the incarnations that the members had when the recovery was scheduled.
	Incarnations uint64
	// backoff is the delay before the NameNode automatically retries this recovery. It doubles each
	// time, because every attempt writes to the edit log and the failure may persist.
	backoff time.Duration
}

// MaxRecoveryBackoff is the longest delay between automatic retries of a block recovery.
const MaxRecoveryBackoff = time.Hour

// Reset forgets all scheduled block recoveries, so that those still needed are scheduled again.
func (r *BlockRecoveries) Reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	clear(r.byBlock)
	clear(r.givenUp)
}

// RecordScheduled records a scheduled block recovery and the minimum delay before it is retried.
// It returns false if a newer recovery exists.
func (r *BlockRecoveries) RecordScheduled(
	id dfs.BlockID, recovery Recovery, minRetryDelay time.Duration,
) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	old := r.byBlock[id]
	if old.GenStamp > recovery.GenStamp {
		return false
	}

	// Double only the time that has passed, because a client can ask for an earlier attempt.
	waited := min(old.backoff, recovery.StartTime.Sub(old.StartTime))
	recovery.backoff = max(minRetryDelay, min(2*waited, MaxRecoveryBackoff))
	if recovery.Source == 0 {
		recovery.TruncateBytes = max(recovery.TruncateBytes, old.TruncateBytes)
	}

	if r.byBlock == nil {
		r.byBlock = map[dfs.BlockID]Recovery{}
	}
	r.byBlock[id] = recovery
	return true
}

// Remove forgets the recovery of a block.
func (r *BlockRecoveries) Remove(id dfs.BlockID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.byBlock, id)
	delete(r.givenUp, id)
}

// GiveUp records an operator's decision not to wait for the members of a file's pipeline. It also
// lets the recovery be retried at once.
func (r *BlockRecoveries) GiveUp(id dfs.BlockID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.givenUp == nil {
		r.givenUp = map[dfs.BlockID]bool{}
	}

	if old, ok := r.byBlock[id]; ok && !r.givenUp[id] {
		old.StartTime = time.Time{}
		old.backoff = 0
		r.byBlock[id] = old
	}
	r.givenUp[id] = true
}

// ResumeWaiting revokes GiveUp.
func (r *BlockRecoveries) ResumeWaiting(id dfs.BlockID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.givenUp, id)
}

// IsGivenUp reports whether GiveUp is in effect for a block.
func (r *BlockRecoveries) IsGivenUp(id dfs.BlockID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.givenUp[id]
}

// LastRecovery returns the most recently scheduled recovery of a block.
func (r *BlockRecoveries) LastRecovery(id dfs.BlockID) (Recovery, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	last, ok := r.byBlock[id]
	return last, ok
}

// ResetBackoffs lets failed recoveries be retried immediately, after a DataNode has returned.
func (r *BlockRecoveries) ResetBackoffs() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for id, old := range r.byBlock {
		old.backoff = 0
		r.byBlock[id] = old
	}
}

// IsBackingOff reports whether it is too early to retry a block's recovery. The delay is at least
// minDelay and at most maxDelay.
func (r *BlockRecoveries) IsBackingOff(id dfs.BlockID, now time.Time, minDelay, maxDelay time.Duration) bool {
	last, _ := r.LastRecovery(id)
	return now.Sub(last.StartTime) < max(minDelay, min(last.backoff, maxDelay))
}

// FileRecoveryStatus reports whether a block of the file is being recovered, and how many bytes a
// pending truncate will remove. Until the truncate finishes, clients must see the old length.
func (r *BlockRecoveries) FileRecoveryStatus(file dfs.InodeID) (truncateBytes int64, recovering bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, recovery := range r.byBlock {
		if recovery.File == file {
			truncateBytes += recovery.TruncateBytes
			recovering = true
		}
	}
	return truncateBytes, recovering
}

// CopyOnTruncateTarget returns the ID of the new block that a pending truncate is copying from the
// given block, or the given ID if there is no such copy. Hadoop DataNodes report the finished copy
// under the original block's ID, so the NameNode has to translate it.
func (r *BlockRecoveries) CopyOnTruncateTarget(source dfs.BlockID) dfs.BlockID {
	r.mu.Lock()
	defer r.mu.Unlock()
	for id, recovery := range r.byBlock {
		if recovery.Source == source && source != 0 {
			return id
		}
	}
	return source
}
