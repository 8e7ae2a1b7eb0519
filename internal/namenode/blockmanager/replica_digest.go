package blockmanager

import (
	"time"

	"redoubt/dfs"
	"redoubt/internal/protocol/replicadigest"
)

// The digests of a busy volume rarely match, because reports are in flight. But those cause another
// difference in each heartbeat, whereas a forgotten report causes the same one every time.
const (
	mismatchRepeats  = 3  // repetitions of a difference that make it a mismatch
	openBlockRepeats = 20 // repetitions that are ignored once open blocks explain a difference

	minReportBackoff = 10 // in heartbeat intervals
	maxReportBackoff = 6 * time.Hour
)

// digestState is the NameNode's side of the comparison of one storage's digests.
type digestState struct {
	healthy replicadigest.Digest // replicas in the block table that are neither corrupt nor stale
	deleted replicadigest.Digest // replicas of the blocks deleted since the last heartbeat

	difference replicadigest.Digest // result of the last comparison
	repeats    [replicadigest.Buckets]int

	backoff   time.Duration // pause after the last mismatch, which a report may be unable to cure
	notBefore time.Time     // end of that pause
}

// compareDigests requests a full block report if a digest of the heartbeat shows a mismatch.
func (m *Manager) compareDigests(n *node, beat *Heartbeat) {
	if len(beat.Digests) != len(beat.Storages)*replicadigest.Size {
		return
	}

	deletionsLag := m.areRepairsAndDeletionsSuspended() ||
		n.invalidations.Len() > m.cfg.Repair.InvalidateLimit ||
		(n.deletionAges.ripening > 0 && m.now.Before(n.deletionAges.ripeAt)) ||
		(n.invalidations.Len() > 0 && m.now.Sub(m.startTime) < m.cfg.Repair.DeletionDelay)
	for i := range beat.Storages {
		s := n.storageByUUID(beat.Storages[i].UUID)
		if s == nil {
			continue
		}

		state := &s.digest
		reporting := !s.FullyReported || s.fullReport.inProgress || s.fullReport.sweeping
		reported := replicadigest.Decode(beat.Digests[i*replicadigest.Size:])
		if reported == state.healthy || deletionsLag || reporting || m.now.Before(state.notBefore) {
			clear(state.difference[:])
		} else if m.detectMismatch(s, reported) {
			if m.now.Sub(state.notBefore) > state.backoff {
				state.backoff = 0
			}
			state.backoff = max(2*state.backoff, minReportBackoff*m.cfg.Liveness.Heartbeat)
			state.backoff = min(state.backoff, maxReportBackoff)
			state.notBefore = m.now.Add(state.backoff)

			n.requestFullReport()
			m.digestMismatches++
		}
		clear(state.deleted[:])
	}
}

// detectMismatch records how a reported digest differs, and reports whether a difference lasts.
func (m *Manager) detectMismatch(s *storage, reported replicadigest.Digest) bool {
	state := &s.digest
	for i := range reported {
		difference := reported[i] ^ state.healthy[i] ^ state.deleted[i]
		state.repeats[i]++
		switch {
		case difference == 0 || difference != state.difference[i]:
			state.difference[i] = difference
			state.repeats[i] = 0
		case state.repeats[i] > 0 && replicadigest.IsSubsetSum(difference, m.listOpenBlocks(s, i)):
			state.repeats[i] = -openBlockRepeats
		case state.repeats[i] >= mismatchRepeats:
			return true
		}
	}
	return false
}

// listOpenBlocks returns a bucket's blocks that are under construction on s. Their replicas are not
// in the block table, but the DataNode may have finalized any of them.
func (m *Manager) listOpenBlocks(s *storage, bucket int) (ids []dfs.BlockID) {
	for id := range s.open.all {
		if replicadigest.Bucket(id) == bucket && !m.open[id].complete {
			ids = append(ids, id)
		}
	}
	return ids
}
