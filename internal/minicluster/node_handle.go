package minicluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"redoubt/internal/emulate/slowfs"
	"redoubt/internal/emulate/slownet"
	"redoubt/vfs"
)

// Node is a NameNode or DataNode of a cluster, with methods for injecting faults. The same Node
// remains valid across restarts. It is safe for concurrent use.
type Node struct {
	name  string
	link  *slownet.Node
	dirs  []string // one directory per disk
	disks map[string]*slowfs.Disk

	launch func(ctx context.Context) (server, error)
	ready  func(ctx context.Context) error
	// onFailure, if set, is called when the server ends with an error, unless it was killed.
	onFailure func(error)

	mu     sync.Mutex
	server server // nil while the node is stopped
	// logMuted, once set, discards the log output of the most recently started server.
	logMuted *atomic.Bool
	killDone chan struct{} // closed when the killed server has shut down; nil if never killed
}

// server is the lifecycle interface shared by NameNode and DataNode servers.
type server interface {
	Close() error
	Done() <-chan struct{}
	Err() error
}

// newNode returns a node that has not been started.
func (c *Cluster) newNode(name string, dirs ...string) *Node {
	n := &Node{name: name, link: c.net.AddNode(name, 0, 0), dirs: dirs, disks: map[string]*slowfs.Disk{}}
	for _, dir := range dirs {
		n.disks[dir] = slowfs.NewDisk(0, 0)
	}
	return n
}

// nodeFS returns the file system for n, with fault injection for each of its disks.
func (c *Cluster) nodeFS(n *Node) vfs.FS {
	if c.temporary {
		return slowfs.New(vfs.NoSync(), n.disks)
	}
	return slowfs.New(vfs.OS(), n.disks)
}

// startAsync starts the node without waiting until it is ready.
func (n *Node) startAsync(ctx context.Context) error {
	n.mu.Lock()
	old, ended := n.server, n.killDone
	n.mu.Unlock()
	if old != nil {
		select {
		case <-old.Done(): // the old server exited on its own, e.g. after losing its disks
			_ = n.Stop() // the previous server's error must not prevent a restart
		default:
			return fmt.Errorf("minicluster: %s is already running", n.name)
		}
	}
	if ended != nil {
		<-ended // wait until the killed server has released its directories
	}
	n.link.Reconnect()
	s, err := n.launch(ctx)
	if err != nil {
		return fmt.Errorf("minicluster: %s: %w", n.name, err)
	}
	n.mu.Lock()
	n.server = s
	killed := n.logMuted
	n.mu.Unlock()
	if n.onFailure != nil {
		go func() { // this goroutine exits when the server does
			<-s.Done()
			if err := s.Err(); err != nil && !killed.Load() {
				n.onFailure(err)
			}
		}()
	}
	return nil
}

// Start starts a stopped or killed node with its data, reconnects it and waits until it is ready.
func (n *Node) Start(ctx context.Context) error {
	if err := n.startAsync(ctx); err != nil {
		return err
	}
	return n.ready(ctx)
}

// runningServer returns the node's server, or nil if the node is stopped.
func (n *Node) runningServer() server {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.server
}

func (n *Node) detachServer() server {
	n.link.UnblockTraffic()
	n.mu.Lock()
	defer n.mu.Unlock()
	s := n.server
	n.server = nil
	return s
}

// Stop shuts the node down gracefully. It does nothing if the node is not running.
func (n *Node) Stop() error {
	if s := n.detachServer(); s != nil {
		return s.Close()
	}
	n.mu.Lock()
	ended := n.killDone
	n.mu.Unlock()
	if ended != nil {
		<-ended
	}
	return nil
}

// Restart stops the node and starts it again.
func (n *Node) Restart(ctx context.Context) error {
	if err := n.Stop(); err != nil {
		return err
	}
	return n.Start(ctx)
}

// Kill terminates the node like kill -9: its connections and ports close without notice.
func (n *Node) Kill() {
	n.mu.Lock()
	if n.logMuted != nil {
		n.logMuted.Store(true)
	}
	n.mu.Unlock()
	n.link.Kill()
	s := n.detachServer()
	if s == nil {
		return
	}
	ended := make(chan struct{})
	n.mu.Lock()
	n.killDone = ended
	n.mu.Unlock()
	go func() { // Stop and Start wait for this goroutine to close the server
		defer close(ended)
		_ = s.Close() // errors about the lost connections are expected
	}()
}

// Pause blocks all network traffic of the node until Resume, as if its process were suspended or in
// a long GC pause. Connections stay open, so peers notice only through timeouts.
func (n *Node) Pause() { n.link.BlockTraffic() }

// Resume unblocks the network traffic that Pause blocked.
func (n *Node) Resume() { n.link.UnblockTraffic() }

// Link returns the node's network link, which a test can cut, restore or throttle.
func (n *Node) Link() *slownet.Node { return n.link }

// Disk returns the node's disk i (zero-based), which a test can remove, reinsert or throttle. A
// DataNode has one disk per entry of Config.StorageTypes and stops when all have failed.
func (n *Node) Disk(i int) *slowfs.Disk { return n.disks[n.dirs[i]] }

// Dirs returns the directories that back the node's disks.
func (n *Node) Dirs() []string { return slices.Clone(n.dirs) }

// waitReady blocks until ready is closed. It returns an error if s stops or ctx ends first.
func waitReady(ctx context.Context, s server, ready <-chan struct{}) error {
	select {
	case <-ready:
		return nil
	case <-s.Done():
		return errors.Join(errors.New("it has stopped"), s.Err())
	case <-ctx.Done():
		return ctx.Err()
	}
}
