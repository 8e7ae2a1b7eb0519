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
		// Errors are ignored, because the emulation also works with the default buffer sizes.
		_ = tcp.SetReadBuffer(socketBufferSize)
		_ = tcp.SetWriteBuffer(socketBufferSize)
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

	// The last bytes may belong to a Write that is only partly consumed. All bytes of one Write
	// share the same arrival time.
	if i < len(q.arrivals) && (i == 0 || q.arrivals[i-1].to < q.received) {
		arrivesAt = q.arrivals[i].at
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

	network := c.node.net
	network.mu.Lock()
	peer := network.dialed[c.RemoteAddr().String()]
	network.mu.Unlock()

	shared := &link{}
	if peer != nil {
		shared = peer.link.Load()
	}
	c.link.Store(shared)
	return shared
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
func (c *conn) Write(p []byte) (written int, err error) {
	if !c.node.waitUntilUnblocked(c.closed) {
		return 0, net.ErrClosed
	}

	shared := c.lookupSharedLinkState()
	if shared.local {
		n, err := c.Conn.Write(p)
		c.node.local.Add(int64(n))
		return n, err
	}

	// A link with neither a latency nor a rate limit takes p in one piece.
	outgoing, _ := c.inFlightQueues(shared)
	chunkSize := maxChunkSize
	if outgoing == nil && c.node.out.Rate() == 0 {
		chunkSize = max(chunkSize, len(p))
	}

	for {
		chunk := p[written:min(len(p), written+chunkSize)]
		if !pace.Sleep(c.node.out.ReserveTransfer(len(chunk), 0), c.closed) {
			return written, net.ErrClosed
		}
		if outgoing != nil {
			outgoing.recordSend(len(chunk), time.Now().Add(shared.latency))
		}

		n, err := c.Conn.Write(chunk)
		c.node.sent.Add(int64(n))
		written += n
		if err != nil || written == len(p) {
			return written, err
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

	shared := c.lookupSharedLinkState()
	if shared.local {
		return n, err
	}

	// Hold the bytes back until both the incoming rate and the latency allow their delivery.
	c.node.received.Add(int64(n))
	wait := c.node.in.ReserveTransfer(n, 0)
	if _, incoming := c.inFlightQueues(shared); incoming != nil {
		wait = max(wait, time.Until(incoming.recordReceive(n)))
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
			network := c.node.net
			network.mu.Lock()
			if addr := c.LocalAddr().String(); network.dialed[addr] == c {
				delete(network.dialed, addr)
			}
			network.mu.Unlock()
		}
	})
	return c.Conn.Close()
}
