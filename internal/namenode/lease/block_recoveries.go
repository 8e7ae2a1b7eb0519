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
	// postponed holds the time at which each block's recovery was first postponed.
	postponed map[dfs.BlockID]time.Time
}

// Recovery is a scheduled block recovery, in which DataNodes agree on a block's length.
type Recovery struct {
	File          dfs.InodeID
	GenStamp      dfs.GenStamp
	StartTime     time.Time
	TruncateBytes int64 // bytes that a truncate removes
	// Source is the original block if a truncate copies it to preserve a snapshot, and otherwise 0.
	Source dfs.BlockID
	// backoff is the delay before the NameNode automatically retries this recovery. It doubles each
	// time, because every attempt writes to the edit log and the failure may persist.
	backoff time.Duration
	// commits counts the calls that are logging the result of this recovery.
	commits int
}

// maxRecoveryBackoff is the longest delay between automatic retries of a block recovery.
const maxRecoveryBackoff = time.Hour

// Reset forgets all scheduled block recoveries, so that those still needed are scheduled again.
func (r *BlockRecoveries) Reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	clear(r.byBlock)
	clear(r.postponed)
}

// RecordScheduled records a scheduled block recovery and the minimum delay before it is retried.
//
// It returns false if a newer recovery exists, or if the result of an older one is being logged.
// The recovery must then not run, because its replicas and the block would end up with different
// generation stamps.
func (r *BlockRecoveries) RecordScheduled(id dfs.BlockID, recovery Recovery, minRetryDelay time.Duration) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	old := r.byBlock[id]
	if old.commits > 0 || old.GenStamp > recovery.GenStamp {
		return false
	}
	// Double only the time that has passed, because a client can ask for an earlier attempt.
	waited := min(old.backoff, recovery.StartTime.Sub(old.StartTime))
	recovery.backoff = max(minRetryDelay, min(2*waited, maxRecoveryBackoff))
	if recovery.Source == 0 {
		recovery.TruncateBytes = max(recovery.TruncateBytes, old.TruncateBytes)
	}
	if r.byBlock == nil {
		r.byBlock = map[dfs.BlockID]Recovery{}
	}
	r.byBlock[id] = recovery
	return true
}

// BeginCommit reports whether a block's most recent recovery has the given generation stamp. If so,
// no other recovery of the block can be scheduled until EndCommit.
func (r *BlockRecoveries) BeginCommit(id dfs.BlockID, genStamp dfs.GenStamp) bool {
	return r.addCommits(id, genStamp, 1)
}

// EndCommit undoes a successful BeginCommit.
func (r *BlockRecoveries) EndCommit(id dfs.BlockID, genStamp dfs.GenStamp) {
	r.addCommits(id, genStamp, -1)
}

func (r *BlockRecoveries) addCommits(id dfs.BlockID, genStamp dfs.GenStamp, delta int) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	last, ok := r.byBlock[id]
	if !ok || last.GenStamp != genStamp {
		return false
	}
	last.commits += delta
	r.byBlock[id] = last
	return true
}

// Remove forgets the recovery of a block.
func (r *BlockRecoveries) Remove(id dfs.BlockID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.byBlock, id)
	delete(r.postponed, id)
}

// PostponeRecovery records that a block's recovery is waiting for DataNodes, and returns how long
// it has been waiting.
func (r *BlockRecoveries) PostponeRecovery(id dfs.BlockID, now time.Time) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.postponed == nil {
		r.postponed = map[dfs.BlockID]time.Time{}
	}
	if _, ok := r.postponed[id]; !ok {
		r.postponed[id] = now
	}
	return now.Sub(r.postponed[id])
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

// IsBackingOff reports whether it is too early for an automatic retry of a block's recovery.
func (r *BlockRecoveries) IsBackingOff(id dfs.BlockID, now time.Time) bool {
	last, _ := r.LastRecovery(id)
	return now.Sub(last.StartTime) < last.backoff
}

// FileRecoveryStatus reports whether a block of the file is being recovered, and how many bytes a
// pending truncate will remove. Until the truncate finishes, clients must see the old length.
func (r *BlockRecoveries) FileRecoveryStatus(file dfs.InodeID) (truncateBytes int64, recovering bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, x := range r.byBlock {
		if x.File == file {
			truncateBytes, recovering = truncateBytes+x.TruncateBytes, true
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
	for id, x := range r.byBlock {
		if x.Source == source && source != 0 {
			return id
		}
	}
	return source
}
