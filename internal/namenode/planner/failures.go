package planner

import "time"

// A DataNode can send heartbeats and yet fail every repair, as behind a wrong firewall rule. A
// failed copy does not show which end is at fault, so it counts against both. The healthy end soon
// succeeds with another peer, which clears its count.
//
// The counts rank DataNodes, so a repair that has no alternative is still attempted.

// PersistentFailures is the number of consecutive failures from which a fault counts as persistent.
const PersistentFailures = 3

// Bounds of the time for which a DataNode is avoided after a failure. It doubles with each one.
const (
	minAvoidance = time.Minute
	maxAvoidance = 8 * time.Minute
)

// FailureStreak holds the repairs that have failed since the last success.
type FailureStreak struct {
	Count int
	Last  time.Time
	// Suspected counts those failures of a DataNode in which the other end had not failed more often.
	Suspected int
}

// Add records a failure.
func (f *FailureStreak) Add(now time.Time) { f.Count, f.Last = f.Count+1, now }

// CountRecent returns the number of failures, or 0 if it is time for another attempt.
func (f FailureStreak) CountRecent(now time.Time) int {
	if f.Count == 0 || now.Sub(f.Last) >= min(minAvoidance<<min(f.Count-1, 8), maxAvoidance) {
		return 0
	}
	return f.Count
}

// isFailing reports whether n's repairs keep failing.
func (c *Cluster) isFailing(n *Node) bool {
	return n.Failures.CountRecent(c.Now) >= PersistentFailures
}

// IsUnreachable reports whether other DataNodes probably cannot exchange data with n: it is stale, or
// it has failed recently, and is the suspect of two repairs since its last success.
func (c *Cluster) IsUnreachable(n *Node) bool {
	return c.IsStale(n) || n.Failures.Suspected >= 2 && n.Failures.CountRecent(c.Now) > 0
}
