package slownet

import (
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/internal/emulate/pace"
)

// conn is one end of a connection.
type conn struct {
	net.Conn
	node   *Node
	dialed bool

	// link is the state shared with the other end. On an accepted connection it is nil until the
	// dialing end has been identified.
	link   atomic.Pointer[link]
	once   sync.Once
	closed chan struct{}
}

// shrinkSocketBuffers makes the socket buffers small if the node's link is throttled. Otherwise
// they would hold megabytes, and there would be no backpressure.
func (c *conn) shrinkSocketBuffers() {
	if tcp, ok := c.Conn.(*net.TCPConn); ok && c.node.isThrottled() {
		_ = tcp.SetReadBuffer(socketBufferSize)  // the emulation also works with the default buffer size
		_ = tcp.SetWriteBuffer(socketBufferSize) // the emulation also works with the default buffer size
	}
}

// link is the state shared by both ends of a connection.
type link struct {
	local      bool // both ends are on one node, so the link is not throttled
	latency    time.Duration
	directions [2]*inFlightQueue // in-flight bytes from and to the end that dialed
}

// inFlightQueue tracks the arrival times of the bytes in flight in one direction.
type inFlightQueue struct {
	mu       sync.Mutex
	sent     int64
	received int64
	arrivals []arrival // pending arrivals, sorted by both offset and time
}

// arrival records the time at which the bytes up to a stream offset reach the receiver.
type arrival struct {
	to int64
	at time.Time
}

func (q *inFlightQueue) recordSend(n int, arrivesAt time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.sent += int64(n)
	q.arrivals = append(q.arrivals, arrival{q.sent, arrivesAt})
}

// recordReceive consumes the next n bytes and returns their arrival time. The zero time means that
// they have already arrived.
func (q *inFlightQueue) recordReceive(n int) (arrivesAt time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.received += int64(n)
	i := 0
	for i < len(q.arrivals) && q.arrivals[i].to <= q.received {
		arrivesAt = q.arrivals[i].at
		i++
	}
	if i < len(q.arrivals) && (i == 0 || q.arrivals[i-1].to < q.received) {
		arrivesAt = q.arrivals[i].at // bytes of one Write all share the same arrival time
	}
	q.arrivals = append(q.arrivals[:0], q.arrivals[i:]...)
	return arrivesAt
}

// lookupSharedLinkState returns the state shared by both ends of the connection, or an empty one if
// the peer is outside the emulated network. The accepting end calls it when the first bytes arrive,
// after Dial has returned.
func (c *conn) lookupSharedLinkState() *link {
	if l := c.link.Load(); l != nil {
		return l
	}
	w := c.node.net
	w.mu.Lock()
	peer := w.dialed[c.RemoteAddr().String()]
	w.mu.Unlock()
	l := &link{}
	if peer != nil {
		l = peer.link.Load()
	}
	c.link.Store(l)
	return l
}

// inFlightQueues returns the queues of bytes in transit to and from the peer, or nil if the link
// has no latency.
func (c *conn) inFlightQueues(l *link) (to, from *inFlightQueue) {
	if l.latency == 0 {
		return nil, nil
	}
	if c.dialed {
		return l.directions[0], l.directions[1]
	}
	return l.directions[1], l.directions[0]
}

// Write sends p at the node's outgoing rate.
func (c *conn) Write(p []byte) (done int, err error) {
	if !c.node.waitUntilUnblocked(c.closed) {
		return 0, net.ErrClosed
	}
	l := c.lookupSharedLinkState()
	if l.local {
		n, err := c.Conn.Write(p)
		c.node.local.Add(int64(n))
		return n, err
	}
	to, _ := c.inFlightQueues(l)
	size := maxChunkSize
	if to == nil && c.node.out.Rate() == 0 {
		size = max(size, len(p))
	}
	for {
		part := p[done:min(len(p), done+size)]
		if !pace.Sleep(c.node.out.ReserveTransfer(len(part), 0), c.closed) {
			return done, net.ErrClosed
		}
		if to != nil {
			to.recordSend(len(part), time.Now().Add(l.latency))
		}
		n, err := c.Conn.Write(part)
		c.node.sent.Add(int64(n))
		done += n
		if err != nil || done == len(p) {
			return done, err
		}
	}
}

// Read receives at the node's incoming rate.
func (c *conn) Read(p []byte) (int, error) {
	if len(p) > maxChunkSize && c.node.in.Rate() > 0 {
		p = p[:maxChunkSize]
	}
	n, err := c.Conn.Read(p)
	if n == 0 {
		return n, err
	}
	if !c.node.waitUntilUnblocked(c.closed) {
		return 0, net.ErrClosed
	}
	l := c.lookupSharedLinkState()
	if l.local {
		return n, err
	}
	c.node.received.Add(int64(n))
	wait := c.node.in.ReserveTransfer(n, 0)
	if _, from := c.inFlightQueues(l); from != nil {
		wait = max(wait, time.Until(from.recordReceive(n)))
	}
	if !pace.Sleep(wait, c.closed) {
		return 0, net.ErrClosed
	}
	return n, err
}

// CloseWrite shuts down the sending side, if the underlying connection can.
func (c *conn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

// Close closes the connection and interrupts throttled reads and writes.
func (c *conn) Close() error {
	c.once.Do(func() {
		close(c.closed)
		c.node.mu.Lock()
		delete(c.node.conns, c)
		c.node.mu.Unlock()
		if c.dialed {
			w := c.node.net
			w.mu.Lock()
			if addr := c.LocalAddr().String(); w.dialed[addr] == c {
				delete(w.dialed, addr)
			}
			w.mu.Unlock()
		}
	})
	return c.Conn.Close()
}
