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
func (m *Manager) compareDigests(n *node, h *Heartbeat) {
	if len(h.Digests) != len(h.Storages)*replicadigest.Size {
		return
	}
	deletionsLag := m.areRepairsAndDeletionsSuspended() ||
		n.invalidations.Len() > m.cfg.Repair.InvalidateLimit ||
		(n.invalidations.Len() > 0 && m.now.Sub(m.startTime) < m.cfg.Repair.DeletionDelay)
	for i := range h.Storages {
		s := n.storageByUUID(h.Storages[i].UUID)
		if s == nil {
			continue
		}
		d := &s.digest
		reporting := !s.FullyReported || s.fullReport.inProgress || s.fullReport.sweeping
		reported := replicadigest.Decode(h.Digests[i*replicadigest.Size:])
		if reported == d.healthy || deletionsLag || reporting || m.now.Before(d.notBefore) {
			clear(d.difference[:])
		} else if m.detectMismatch(s, reported) {
			if m.now.Sub(d.notBefore) > d.backoff {
				d.backoff = 0
			}
			d.backoff = max(2*d.backoff, minReportBackoff*m.cfg.Liveness.Heartbeat)
			d.backoff = min(d.backoff, maxReportBackoff)
			d.notBefore = m.now.Add(d.backoff)
			n.requestFullReport()
			m.digestMismatches++
		}
		clear(d.deleted[:])
	}
}

// detectMismatch records how a reported digest differs, and reports whether a difference lasts.
func (m *Manager) detectMismatch(s *storage, reported replicadigest.Digest) bool {
	d := &s.digest
	for i := range reported {
		difference := reported[i] ^ d.healthy[i] ^ d.deleted[i]
		d.repeats[i]++
		switch {
		case difference == 0 || difference != d.difference[i]:
			d.difference[i] = difference
			d.repeats[i] = 0
		case d.repeats[i] > 0 && replicadigest.IsSubsetSum(difference, m.listOpenBlocks(s, i)):
			d.repeats[i] = -openBlockRepeats
		case d.repeats[i] >= mismatchRepeats:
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
