package blockmanager

import (
	"maps"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
)

// The Manager counts the consecutive failed repairs of each DataNode and of each block. The planner
// uses the former to choose other DataNodes. The latter delay a repair that keeps failing anyway.

// maxRetryRounds is the largest number of repair intervals between two attempts for a block.
const maxRetryRounds = 8

// recordRepairFailure counts a failure against the DataNode that ran op, the given targets and the
// block. It does nothing unless op is a repair.
func (m *Manager) recordRepairFailure(op *operation, targets []*storage) {
	if m.repairs[op.block] != op {
		return
	}
	for _, s := range targets {
		source, target := op.node, s.node
		lead := source.Failures.Count - target.Failures.Count
		source.recordFailure(m.now, target, lead >= 0)
		if target != source {
			target.recordFailure(m.now, source, lead <= 0)
		}
	}
	streak := m.failedRepairs[op.block]
	streak.Add(m.now)
	m.failedRepairs[op.block] = streak
}

// recordFailure counts a failed repair between n and peer. isSuspect says that peer had not failed
// more often than n before.
func (n *node) recordFailure(now time.Time, peer *node, isSuspect bool) {
	n.Failures.Add(now)
	n.lastFailedPeer = peer
	if isSuspect {
		n.Failures.Suspected++
	}
}

// recordRepairSuccess clears the failures of a repair's DataNode, of a target and of the block.
func (m *Manager) recordRepairSuccess(op *operation, target *node) {
	op.node.Failures, target.Failures = planner.FailureStreak{}, planner.FailureStreak{}
	delete(m.failedRepairs, op.block)
}

// isBackingOff reports whether a block's repair has failed so often that the next attempt must wait.
func (m *Manager) isBackingOff(id dfs.BlockID) bool {
	streak := m.failedRepairs[id]
	if streak.Count <= planner.PersistentFailures {
		return false
	}
	rounds := min(1<<min(streak.Count-planner.PersistentFailures, 8), maxRetryRounds)
	return m.now.Sub(streak.Last) < time.Duration(rounds)*m.cfg.Repair.Interval
}

// expireRepairFailures forgets the failures of the blocks that have not been tried again.
func (m *Manager) expireRepairFailures() {
	maps.DeleteFunc(m.failedRepairs, func(id dfs.BlockID, streak planner.FailureStreak) bool {
		return m.repairs[id] == nil && m.now.Sub(streak.Last) > 2*maxRetryRounds*m.cfg.Repair.Interval
	})
}

// hasFailingRepairs reports whether n's repairs keep failing, and no peer is more likely at fault.
func (m *Manager) hasFailingRepairs(n *node, now time.Time) bool {
	return n.Failures.CountRecent(now) > 0 && n.Failures.Suspected >= planner.PersistentFailures &&
		now.Sub(n.lastFailedPeer.LastHeartbeat) <= m.cfg.Liveness.Stale
}
