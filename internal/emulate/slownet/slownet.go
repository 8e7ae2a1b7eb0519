// Package slownet emulates network links between nodes that share one machine. Each node has an
// outgoing rate, an incoming rate and a latency, and counts its bytes. Traffic from a node to
// itself takes no time.
//
// All nodes use loopback addresses, so each is identified by its own Dial and Listen instead. The
// outgoing rate throttles the writer and the incoming rate the reader. Socket buffers are small, so
// a slow end also slows the other, as on a real network. If a peer belongs to no node, only one end
// is throttled.
//
// Three faults can be injected: Disconnect breaks a node's connections immediately, BlockTraffic
// keeps them open but stops all traffic, and Kill also closes the node's listeners.
package slownet

import (
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/internal/emulate/pace"
)

// maxChunkSize limits a single read or write, so that connections share a link fairly and deadlines
// are honored. socketBufferSize is the size of the socket buffers on throttled links.
const (
	maxChunkSize     = 64 << 10
	socketBufferSize = 128 << 10
)

// Net is an emulated network of nodes. The zero value is ready to use. It must not be copied.
type Net struct {
	// Under and ListenUnder open the underlying connections and listeners. Both default to TCP.
	Under       func(ctx context.Context, addr string) (net.Conn, error)
	ListenUnder func(ctx context.Context, addr string) (net.Listener, error)

	mu        sync.Mutex
	listeners map[string]*Node // listening nodes by address
	dialed    map[string]*conn // open connections, by the dialer's local address
}

// AddNode returns a new node with the given rate in each direction (0 is unlimited) and latency.
// The one-way latency between two nodes is the sum of their latencies.
func (n *Net) AddNode(name string, bytesPerSecond int64, latency time.Duration) *Node {
	node := &Node{net: n, name: name, conns: map[*conn]struct{}{}, ports: map[*nodeListener]struct{}{}}
	node.SetLimits(bytesPerSecond, latency)
	return node
}

// Node is one machine of the emulated network. It is safe for concurrent use.
type Node struct {
	net     *Net
	name    string
	out, in pace.Line
	latency atomic.Int64 // one-way latency in nanoseconds

	sent, received, local atomic.Int64
	// held is set while traffic is blocked. UnblockTraffic closes the channel.
	held atomic.Pointer[chan struct{}]

	mu    sync.Mutex
	cut   bool
	conns map[*conn]struct{}
	ports map[*nodeListener]struct{}
}

// ErrCut is returned for the connections of a disconnected node.
var ErrCut = errors.New("slownet: the node is cut off")

// SetLimits changes the rate for future traffic, and the latency of new connections.
func (n *Node) SetLimits(bytesPerSecond int64, latency time.Duration) {
	n.out.SetRate(bytesPerSecond)
	n.in.SetRate(bytesPerSecond)
	n.latency.Store(int64(max(0, latency)))

	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.conns {
		c.shrinkSocketBuffers()
	}
}

// isThrottled reports whether the node has a rate limit or a latency.
func (n *Node) isThrottled() bool { return n.out.Rate() > 0 || n.latency.Load() > 0 }

// Counters holds a node's byte totals since its creation. Local counts traffic to itself, which is
// not included in Sent or Received.
type Counters struct {
	Sent     int64 `json:"sent"`
	Received int64 `json:"received"`
	Local    int64 `json:"local"`
}

// Add returns the field-wise sum of two sets of traffic counters.
func (c Counters) Add(other Counters) Counters {
	return Counters{c.Sent + other.Sent, c.Received + other.Received, c.Local + other.Local}
}

// Sub returns the field-wise difference of two sets of traffic counters.
func (c Counters) Sub(other Counters) Counters {
	return Counters{c.Sent - other.Sent, c.Received - other.Received, c.Local - other.Local}
}

// Counters returns the node's traffic totals so far.
func (n *Node) Counters() Counters {
	return Counters{n.sent.Load(), n.received.Load(), n.local.Load()}
}

// BusyTime returns how long the outgoing and incoming links have been in use.
func (n *Node) BusyTime() (out, in time.Duration) { return n.out.BusyTime(), n.in.BusyTime() }

// Disconnect breaks all of the node's connections and rejects new ones until Reconnect is called.
func (n *Node) Disconnect() {
	n.mu.Lock()
	n.cut = true
	conns := slices.Collect(maps.Keys(n.conns))
	n.mu.Unlock()

	for _, c := range conns {
		_ = c.Close() // closing makes blocked I/O return an error
	}
}

// Kill emulates the death of a node's process. It is like Disconnect, but also closes the
// listeners, so that connections are refused. The node may listen again after Reconnect.
func (n *Node) Kill() {
	n.Disconnect()

	n.mu.Lock()
	listeners := slices.Collect(maps.Keys(n.ports))
	n.mu.Unlock()

	for _, l := range listeners {
		_ = l.Close() // closing makes Accept return an error
	}
}

// Reconnect reverses Disconnect or Kill.
func (n *Node) Reconnect() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cut = false
}

// BlockTraffic stalls all traffic to and from the node until UnblockTraffic is called. Connections
// stay open, but no data is delivered, as with a stopped process or a link that drops every packet.
func (n *Node) BlockTraffic() { n.held.CompareAndSwap(nil, new(make(chan struct{}))) }

// IsReachable reports whether the node is connected and its traffic is not blocked.
func (n *Node) IsReachable() bool { return !n.isDisconnected() && n.held.Load() == nil }

// UnblockTraffic reverses BlockTraffic.
func (n *Node) UnblockTraffic() {
	if gate := n.held.Swap(nil); gate != nil {
		close(*gate)
	}
}

// waitUntilUnblocked waits while traffic is blocked. It returns false if done is closed first.
func (n *Node) waitUntilUnblocked(done <-chan struct{}) bool {
	for gate := n.held.Load(); gate != nil; gate = n.held.Load() {
		select {
		case <-*gate:
		case <-done:
			return false
		}
	}
	return true
}

// Dial opens a TCP connection from the node.
func (n *Node) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if !n.waitUntilUnblocked(ctx.Done()) {
		return nil, ctx.Err()
	}
	if n.isDisconnected() {
		return nil, ErrCut
	}

	network := n.net
	dial := network.Under
	if dial == nil {
		dial = func(ctx context.Context, addr string) (net.Conn, error) {
			var d net.Dialer
			return d.DialContext(ctx, "tcp", addr)
		}
	}
	inner, err := dial(ctx, addr)
	if err != nil {
		return nil, err
	}

	// Register the connection under its local address, by which the accepting end finds the link.
	c := n.wrapConn(inner)
	c.dialed = true
	network.mu.Lock()
	peer := network.listeners[addr]
	if peer == nil {
		peer = network.listeners[inner.RemoteAddr().String()]
	}
	c.link.Store(&link{
		local:      peer == n,
		latency:    n.latencyTo(peer),
		directions: [2]*inFlightQueue{{}, {}},
	})
	if network.dialed == nil {
		network.dialed = map[string]*conn{}
	}
	network.dialed[inner.LocalAddr().String()] = c
	network.mu.Unlock()

	if err := n.trackConn(c); err != nil {
		return nil, err
	}
	return c, nil
}

// latencyTo returns the one-way latency to peer, or 0 if the peer is outside the emulated network.
func (n *Node) latencyTo(peer *Node) time.Duration {
	if peer == nil {
		return 0
	}
	return time.Duration(n.latency.Load() + peer.latency.Load())
}

// trackConn registers c so that Disconnect can close it. It returns ErrCut if already disconnected.
func (n *Node) trackConn(c *conn) error {
	n.mu.Lock()
	if !n.cut {
		n.conns[c] = struct{}{}
	}
	cut := n.cut
	n.mu.Unlock()

	if cut {
		_ = c.Close()
		return ErrCut
	}
	return nil
}

func (n *Node) isDisconnected() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.cut
}

func (n *Node) wrapConn(inner net.Conn) *conn {
	c := &conn{Conn: inner, node: n, closed: make(chan struct{})}
	c.shrinkSocketBuffers()
	return c
}

// Listen opens a listener that belongs to the node.
func (n *Node) Listen(ctx context.Context, addr string) (net.Listener, error) {
	listen := n.net.ListenUnder
	if listen == nil {
		listen = func(ctx context.Context, addr string) (net.Listener, error) {
			return new(net.ListenConfig).Listen(ctx, "tcp", addr)
		}
	}
	l, err := listen(ctx, addr)
	if err != nil {
		return nil, err
	}
	return n.WrapListener(l), nil
}

// WrapListener wraps inner so that its accepted connections belong to the node.
func (n *Node) WrapListener(inner net.Listener) net.Listener {
	network := n.net
	network.mu.Lock()
	defer network.mu.Unlock()
	if network.listeners == nil {
		network.listeners = map[string]*Node{}
	}
	network.listeners[inner.Addr().String()] = n

	listener := &nodeListener{inner, n}
	n.mu.Lock()
	n.ports[listener] = struct{}{}
	n.mu.Unlock()
	return listener
}

type nodeListener struct {
	net.Listener
	node *Node
}

func (l *nodeListener) Accept() (net.Conn, error) {
	for {
		inner, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		c := l.node.wrapConn(inner)
		if l.node.trackConn(c) == nil {
			return c, nil
		}
	}
}

func (l *nodeListener) Close() error {
	network := l.node.net
	network.mu.Lock()
	delete(network.listeners, l.Addr().String())
	network.mu.Unlock()

	l.node.mu.Lock()
	delete(l.node.ports, l)
	l.node.mu.Unlock()

	return l.Listener.Close()
}
