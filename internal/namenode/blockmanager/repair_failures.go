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
	f := m.failedRepairs[op.block]
	if f.ByNode == nil {
		f.ByNode = map[*planner.Node]int{}
	}
	f.Count++
	f.last, f.source, f.target = m.now, op.node, op.node
	f.ByNode[&op.node.Node]++
	for _, s := range targets {
		if s.node != op.node {
			f.target = s.node
			f.ByNode[&s.node.Node]++
			m.testLink(op.node, s.node)
		}
	}
	m.failedRepairs[op.block] = f
}

// isBackingOff reports whether a block's repair has failed so often that the next attempt must wait.
func (m *Manager) isBackingOff(id dfs.BlockID) bool {
	f := m.failedRepairs[id]
	if f.Count <= planner.PersistentFailures {
		return false
	}
	rounds := min(1<<min(f.Count-planner.PersistentFailures, 8), maxRetryRounds)
	return m.now.Sub(f.last) < time.Duration(rounds)*m.cfg.Repair.Interval
}

// expireRepairFailures forgets the failures of the blocks that have not been tried again, and
// counts the blocks whose repairs keep failing for no known reason.
func (m *Manager) expireRepairFailures() {
	var latest failedRepairs
	m.failingRepairs = FailingRepairs{}
	for id, f := range m.failedRepairs {
		switch {
		case m.repairs[id] == nil && m.now.Sub(f.last) > 2*maxRetryRounds*m.cfg.Repair.Interval:
			delete(m.failedRepairs, id)
		case f.Count <= planner.PersistentFailures:
		case m.cluster.IsUnreachable(&f.source.Node), m.cluster.IsUnreachable(&f.target.Node):
		default:
			m.failingRepairs.Blocks++
			if f.last.After(latest.last) {
				latest = f
			}
		}
	}
	if latest.source != nil {
		m.failingRepairs.Source, m.failingRepairs.Target = latest.source.addressKey(), latest.target.addressKey()
	}
}
