package blockmanager

import (
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
)

// The Manager counts the consecutive failed repairs of each block. The planner then chooses other
// DataNodes, and a repair that keeps failing anyway is delayed.

// maxRetryRounds is the largest number of repair intervals between two attempts for a block.
const maxRetryRounds = 8

// failedRepairs holds the repairs of a block that have failed since the last success.
type failedRepairs struct {
	planner.FailedRepairs
	last           time.Time
	source, target *node // of the last one; both are the same for a reconstruction
}

// FailingRepairs describes the blocks whose repairs keep failing.
type FailingRepairs struct {
	Blocks int64
	// Source and Target are the addresses of the DataNodes in the latest failure. They are equal for
	// a reconstruction.
	Source, Target string
}

// recordRepairFailure counts a failure of op with the given targets, and tests the links to them.
// It does nothing unless op is a repair.
func (m *Manager) recordRepairFailure(op *operation, targets []*storage) {
	if m.repairs[op.block] != op {
		return
	}

	failures := m.failedRepairs[op.block]
	if failures.ByNode == nil {
		failures.ByNode = map[*planner.Node]int{}
	}
	failures.Count++
	failures.last = m.now
	failures.source, failures.target = op.node, op.node
	failures.ByNode[&op.node.Node]++

	for _, s := range targets {
		if s.node != op.node {
			failures.target = s.node
			failures.ByNode[&s.node.Node]++
			m.testLink(op.node, s.node)
		}
	}
	m.failedRepairs[op.block] = failures
}

// isBackingOff reports whether a block's repair has failed so often that the next
// attempt must wait.
func (m *Manager) isBackingOff(id dfs.BlockID) bool {
	failures := m.failedRepairs[id]
	if failures.Count <= planner.PersistentFailures {
		return false
	}

	rounds := min(1<<min(failures.Count-planner.PersistentFailures, 8), maxRetryRounds)
	return m.now.Sub(failures.last) < time.Duration(rounds)*m.cfg.Repair.Interval
}

// expireRepairFailures forgets the failures of the blocks that have not been tried again, and
// counts the blocks whose repairs keep failing for no known reason.
func (m *Manager) expireRepairFailures() {
	var latest failedRepairs
	m.failingRepairs = FailingRepairs{}
	for id, failures := range m.failedRepairs {
		switch {
		case m.repairs[id] == nil && m.now.Sub(failures.last) > 2*maxRetryRounds*m.cfg.Repair.Interval:
			delete(m.failedRepairs, id)
		case failures.Count <= planner.PersistentFailures:
		case m.cluster.IsUnreachable(&failures.source.Node), m.cluster.IsUnreachable(&failures.target.Node):
		default:
			m.failingRepairs.Blocks++
			if failures.last.After(latest.last) {
				latest = failures
			}
		}
	}

	if latest.source != nil {
		m.failingRepairs.Source = latest.source.addressKey()
		m.failingRepairs.Target = latest.target.addressKey()
	}
}
