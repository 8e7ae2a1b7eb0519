package minicluster

import (
	"context"
	"time"

	"redoubt/internal/minicluster"
)

// Node controls a NameNode or DataNode for fault injection. It is safe for concurrent use.
type Node struct{ in *minicluster.Node }

// Kill terminates the node like kill -9: its connections break and its ports close without notice.
func (n *Node) Kill() { n.in.Kill() }

// Stop shuts the node down cleanly. It does nothing if the node is not running.
func (n *Node) Stop() error { return n.in.Stop() }

// Start restarts a stopped or killed node with its existing data, and waits until it is serving.
// If it cannot serve, as when too few NameNodes are running, Start returns the reason and leaves
// the node running.
func (n *Node) Start(ctx context.Context) error { return n.in.Start(ctx) }

// Restart stops the node and starts it again.
func (n *Node) Restart(ctx context.Context) error { return n.in.Restart(ctx) }

// Pause blocks the node's network traffic until Resume. Peers see timeouts, not closed connections.
func (n *Node) Pause() { n.in.Pause() }

// Resume undoes Pause.
func (n *Node) Resume() { n.in.Resume() }

// Dirs returns the directories that back the node's disks.
func (n *Node) Dirs() []string { return n.in.Dirs() }

// Disk controls one of a node's emulated disks. A volume that has failed while its disk was
// unplugged returns to service when its DataNode restarts, or after dfsadmin -reconfig.
type Disk interface {
	Unplug() // Unplug makes every access to the disk fail
	Plug()   // Plug makes an unplugged disk accessible again
	// SetLimits limits the disk's bandwidth and delays each access. Zero values remove the limits.
	SetLimits(bytesPerSecond int64, latency time.Duration)
}

// Disk returns the node's disk i, indexed from 0. A DataNode has one disk per entry of
// Config.StorageTypes, and shuts down if all its disks fail.
func (n *Node) Disk(i int) Disk { return n.in.Disk(i) }

// Link controls a node's emulated network link.
type Link interface {
	Disconnect() // Disconnect breaks all connections and refuses new ones
	Reconnect()  // Reconnect restores a link that was cut
	// SetLimits limits the link's bandwidth and adds latency in each direction. Zero means none.
	SetLimits(bytesPerSecond int64, latency time.Duration)
}

// Link returns the node's network link.
func (n *Node) Link() Link { return n.in.Link() }
