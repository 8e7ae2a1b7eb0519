package minicluster

import (
	"context"
	"errors"
	"path/filepath"

	"redoubt/vfs"
)

// defaultMemoryCapacity is the size in bytes of a disk in memory. Config.Capacity overrides it for
// DataNodes.
const defaultMemoryCapacity = 1 << 30

var errNeedsMemoryDisks = errors.New("minicluster: a power failure needs disks in memory: " +
	"start the cluster with --in-memory (Go: Config.InMemory, Python: in_memory=True)")

// newMemoryDisks returns an empty disk of capacity bytes for each directory.
func newMemoryDisks(dirs []string, capacity int64) map[string]*vfs.Mem {
	disks := map[string]*vfs.Mem{}
	for _, dir := range dirs {
		disk := vfs.NewMem()
		disk.SetCapacity(capacity)
		_ = disk.MkdirAll(filepath.ToSlash(dir)) // cannot fail on an empty disk
		disks[dir] = disk
	}
	return disks
}

// Kill terminates the node like kill -9. Its connections and ports close without notice, its file
// locks are released, and nothing more reaches its disks. They keep what it wrote, synced or not.
func (n *Node) Kill() { crashNodes([]*Node{n}, func(*Node) {}) }

// CutPower kills the node if it is running, and discards what it has not synced to its disks.
// Without Config.InMemory, it returns an error and does nothing.
func (n *Node) CutPower() error { return cutPower([]*Node{n}) }

// CutPower is like Node.CutPower for all nodes at the same instant.
func (c *Cluster) CutPower() error { return cutPower(c.listNodes()) }

func cutPower(nodes []*Node) error {
	if !nodes[0].isInMemory {
		return errNeedsMemoryDisks
	}
	crashNodes(nodes, (*Node).discardUnsyncedLocked)
	return nil
}

// crashNodes kills the nodes, and calls afterKill for each with its mutex held. The nodes must be in
// the order of listNodes.
func crashNodes(nodes []*Node, afterKill func(*Node)) {
	// Freeze all nodes first. A DataNode that saw its pipeline break would sync its replica, and a
	// node that saw its disks fail would report them.
	for _, n := range nodes {
		n.mu.Lock()
		n.process.freeze()
	}

	for _, n := range nodes {
		n.process.killFrozen()
		afterKill(n)
		n.beginCloseLocked() // errors about the lost disks and connections are expected
		n.mu.Unlock()
	}
}

// discardUnsyncedLocked replaces the node's disks with their synced contents.
func (n *Node) discardUnsyncedLocked() {
	synced := map[string]*vfs.Mem{}
	for dir, disk := range n.memory {
		synced[dir] = disk.CrashClone(vfs.Choice{})
	}
	n.memory = synced
}

// listNodes returns the NameNodes, followed by the DataNodes.
func (c *Cluster) listNodes() (nodes []*Node) {
	for _, m := range c.nameNodes {
		nodes = append(nodes, m.Node)
	}
	return append(nodes, c.listDataNodes()...)
}

// StartAll starts every node that is not running, and waits until those nodes are ready. A node
// that fails to start does not keep the others from starting.
func (c *Cluster) StartAll(ctx context.Context) error {
	var started []*Node
	var errs []error
	for _, n := range c.listNodes() {
		if !n.IsRunning() {
			started = append(started, n)
			errs = append(errs, n.startAsync(ctx))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}

	for _, n := range started {
		if err := n.ready(ctx); err != nil {
			return err
		}
	}
	return nil
}
