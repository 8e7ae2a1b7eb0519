package minicluster

import (
	"context"
	"time"

	"redoubt/internal/minicluster"
)

// Node controls a NameNode or DataNode for fault injection. It is safe for concurrent use.
type Node struct{ in *minicluster.Node }

// Kill terminates the node like kill -9: its connections break and its ports close without notice.
// Nothing more reaches its disks, which keep what it wrote, synced or not. A RAID-5 array
// may keep only what was synced.
func (n *Node) Kill() { n.in.Kill() }

// CutPower kills the node if it is running, and discards what it has not synced to its disks.
// Without Config.InMemory, it returns an error and does nothing.
func (n *Node) CutPower() error { return n.in.CutPower() }

// Stop shuts the node down cleanly. It does nothing if the node is not running.
func (n *Node) Stop() error { return n.in.Stop() }

// Start restarts a stopped or killed node with its existing data, and waits until it is serving.
// If it cannot serve, as when too few NameNodes are running, Start returns the reason and leaves
// the node running.
func (n *Node) Start(ctx context.Context) error { return n.in.Start(ctx) }

// Restart stops the node and starts it again.
func (n *Node) Restart(ctx context.Context) error { return n.in.Restart(ctx) }

// Pause blocks the node's network traffic until Resume. Peers see timeouts, not closed connections.
// The node's timers, disks and domain socket keep working.
func (n *Node) Pause() { n.in.Pause() }

// Resume undoes Pause.
func (n *Node) Resume() { n.in.Resume() }

// Dirs returns the directories that back the node's disks. With Config.InMemory, they do not exist.
func (n *Node) Dirs() []string { return n.in.Dirs() }

// Disk controls one of a node's emulated disks. A volume that has failed while its disk was
// unplugged returns to service when its DataNode restarts, or after dfsadmin -reconfig.
type Disk interface {
	Unplug() // Unplug makes every access to the disk fail
	Plug()   // Plug makes an unplugged disk accessible again
	// SetLimits limits the disk's bandwidth and adds latency to each seek, sync and directory
	// change. Zero values remove the limits.
	SetLimits(bytesPerSecond int64, latency time.Duration)
}

// Disk returns the node's disk i, indexed from 0. A DataNode has one disk per entry of
// Config.StorageTypes, and shuts down if all its disks fail.
func (n *Node) Disk(i int) Disk { return n.in.Disk(i) }

// Link controls a node's emulated network link.
type Link interface {
	Disconnect() // Disconnect breaks all TCP connections, including new ones
	Reconnect()  // Reconnect restores a link that was cut
	// SetLimits limits the link's bandwidth in each direction. The latency applies only to new
	// connections between nodes, not to those of clients. Zero values remove the limits.
	SetLimits(bytesPerSecond int64, latency time.Duration)
}

// Link returns the node's network link.
func (n *Node) Link() Link { return n.in.Link() }
