package planner

import "time"

// Health says how far a DataNode or a volume can be relied on. Every choice among DataNodes or
// volumes prefers a lower value.
type Health uint8

const (
	// Healthy means that nothing is known against the DataNode or volume.
	Healthy Health = iota
	// Suspect means that it is slow, has been blocked or silent for a few seconds, has closed its
	// connection, or can't exchange data with other DataNodes. It is used only if there is no
	// substitute. Nothing else changes, since the suspicion may be a false alarm.
	Suspect
	// Down means that it has stopped, or has been silent or blocked for Settings.Stale. Its replicas
	// still count, but justify no deletion, and a write goes without it if it can.
	Down
	// Failed means that the DataNode is dead or the volume has failed. Its replicas are replaced.
	Failed
)

// Connection is the state of the connection that carries a DataNode's heartbeats.
type Connection uint8

const (
	// Connected means that it is open, as it also stays when the DataNode's machine vanishes.
	Connected Connection = iota
	// Disconnected means that it has closed without notice. The DataNode has crashed, unless its
	// next heartbeat arrives.
	Disconnected
	// ShutDown means that the DataNode has reported its shutdown. Only a registration ends that.
	ShutDown
)

// minHeartbeatGrace is the least delay from which a heartbeat counts as missed.
const minHeartbeatGrace = 3 * time.Second

func (c *Cluster) hasMissedHeartbeat(n *Node) bool {
	return c.Now.Sub(n.LastHeartbeat) > c.Heartbeat+max(c.Heartbeat, minHeartbeatGrace)
}

// IsOutOfContact reports whether n has stopped, closed its connection or missed a heartbeat.
func (c *Cluster) IsOutOfContact(n *Node) bool {
	return n.Connection != Connected || c.hasMissedHeartbeat(n)
}

// IsDown reports whether n has shut down, has crashed or is stale. Placement and the health reports
// act on it. What a false alarm would harm, such as lease recovery, waits for IsStale.
func (c *Cluster) IsDown(n *Node) bool {
	hasCrashed := n.Connection == Disconnected && c.hasMissedHeartbeat(n)
	return n.Connection == ShutDown || hasCrashed || c.IsStale(n)
}

// NodeHealth returns the health of n, which is no better than that of its best volume.
func (c *Cluster) NodeHealth(n *Node) Health {
	switch {
	case !n.Alive:
		return Failed
	case c.IsDown(n):
		return Down
	case c.hasMissedHeartbeat(n):
		return max(n.Observed, Suspect)
	}
	return n.Observed
}

// VolumeHealth returns the health of v, which is no better than that of its DataNode.
func (c *Cluster) VolumeHealth(v *Volume) Health {
	if v.Lost {
		return Failed
	}
	return max(v.Observed, c.NodeHealth(v.Node))
}

// IsUnreachable reports whether other DataNodes probably cannot exchange data with n.
func (c *Cluster) IsUnreachable(n *Node) bool { return n.IsIsolated || c.NodeHealth(n) >= Down }

// PersistentFailures is the number of consecutive failures from which a fault counts as persistent.
const PersistentFailures = 3

// FailedRepairs counts the consecutive failed repairs of one block. A failure does not show which
// end is at fault, and may concern only this block, so it does not affect any DataNode's Health.
// The block's next repair merely prefers other DataNodes.
type FailedRepairs struct {
	Count  int
	ByNode map[*Node]int // the failures in which each DataNode was the source or a target
}

// isFailing reports whether another attempt to repair the block with n would probably fail.
func (f FailedRepairs) isFailing(n *Node) bool {
	return n.IsIsolated || f.ByNode[n] >= PersistentFailures
}
