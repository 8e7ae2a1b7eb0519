package simnet

import (
	"io"
	"net"
	"os"
	"slices"
	"syscall"
	"time"
)

// conn is one end of a simulated connection. All fields are guarded by the network's mutex.
type conn struct {
	n             *Network
	host          *Host // host that owns this end of the connection
	local, remote *net.TCPAddr
	in            *inbox
	peer          *conn
	closed        bool
	broken        bool // whether Network.BreakConnections has reset this connection
	writeDeadline time.Time
}

// inbox holds the data in flight to one end of a connection.
type inbox struct {
	segments     []segment
	endErr       error     // error returned once all data is read; nil while open
	endAt        time.Time // time at which the reader gets the end-of-stream error
	readDeadline time.Time
	readers      int           // number of blocked readers
	wake         chan struct{} // wakes a blocked reader now; capacity 1
	timer        *time.Timer   // wakes one later
}

type segment struct {
	arrivesAt time.Time
	data      []byte
	id        int // message ID passed to the network's observer
}

func newInbox() *inbox { return &inbox{wake: make(chan struct{}, 1), timer: time.NewTimer(0)} }

// nextReadLocked returns the time from which a read will not block. It returns false if a read
// would block until something changes.
func (c *conn) nextReadLocked() (due time.Time, ok bool) {
	b := c.in
	switch {
	case c.closed:
		return time.Now(), true
	case c.host.down == 0 && c.n.isPartitionedLocked(c.peer.host.ip, c.host.ip):
	case len(b.segments) > 0:
		due = b.segments[0].arrivesAt
	case b.endErr != nil:
		due = b.endAt
	}
	if !b.readDeadline.IsZero() && (due.IsZero() || b.readDeadline.Before(due)) {
		due = b.readDeadline
	}
	return due, !due.IsZero()
}

// scheduleReaderLocked makes a blocked reader wake up when it can proceed. It must be called after
// every change that may bring that time forward.
func (c *conn) scheduleReaderLocked() {
	if c.in.readers == 0 {
		return
	}
	switch due, ok := c.nextReadLocked(); {
	case !ok:
	case time.Until(due) > 0:
		c.in.timer.Reset(time.Until(due))
	case len(c.in.wake) == 0:
		c.in.wake <- struct{}{} // a virtual timer would not fire while a goroutine waits for a mutex
	}
}

// endStreamLocked makes reads fail with err once the data already in flight has been read.
func (c *conn) endStreamLocked(err error) {
	b := c.in
	if b.endErr == nil {
		b.endErr, b.endAt = err, time.Now()
		if k := len(b.segments); k > 0 {
			b.endAt = b.segments[k-1].arrivesAt
		}
	}
	c.scheduleReaderLocked()
}

// connectLocked creates a connection from h to l and returns h's end. The other end awaits Accept.
func (n *Network) connectLocked(h *Host, from *net.TCPAddr, l *listener) *conn {
	a := &conn{n: n, host: h, local: from, remote: l.addr, in: newInbox()}
	b := &conn{n: n, host: l.host, local: l.addr, remote: from, in: newInbox()}
	a.peer, b.peer = b, a
	n.conns[a], n.conns[b] = struct{}{}, struct{}{}
	l.backlog = append(l.backlog, b)
	select {
	case l.wake <- struct{}{}:
	default:
	}
	return a
}

func (c *conn) closeLocked() {
	if c.closed {
		return
	}
	c.closed = true
	if c.host.down == 0 {
		c.peer.endStreamLocked(io.EOF)
	}
	c.scheduleReaderLocked()
	delete(c.n.conns, c)
}

// resetLocked discards unread data and resets this end of the connection, as a process crash does.
func (c *conn) resetLocked() {
	c.in.segments = nil
	c.in.endErr, c.in.endAt = syscall.ECONNRESET, time.Now()
	c.scheduleReaderLocked()
}

// resetWithDataLossLocked resets this end of the connection. Incoming data still in flight is
// randomly lost, truncated, or delayed by at most the given duration.
func (c *conn) resetWithDataLossLocked(maxDelay time.Duration) {
	b, rng := c.in, c.n.rng
	switch k := len(b.segments); {
	case k == 0:
	case rng.IntN(3) == 0:
		b.segments = nil
	case rng.IntN(3) == 0:
		b.segments = b.segments[:1+rng.IntN(k)]
		last := &b.segments[len(b.segments)-1]
		last.data = last.data[:1+rng.IntN(len(last.data))]
	case maxDelay > 0:
		delay := time.Duration(rng.Int64N(int64(maxDelay)))
		for i := range b.segments {
			b.segments[i].arrivesAt = b.segments[i].arrivesAt.Add(delay)
		}
	}
	c.broken, b.endErr = true, nil
	c.endStreamLocked(syscall.ECONNRESET)
}

// Read blocks until data or an error arrives, or the deadline passes.
func (c *conn) Read(p []byte) (int, error) {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	defer c.scheduleReaderLocked() // another reader may be waiting
	for {
		now := time.Now()
		if due, ok := c.nextReadLocked(); ok && !now.Before(due) || c.closed {
			return c.readLocked(p, now)
		}
		c.in.readers++
		c.scheduleReaderLocked()
		c.n.mu.Unlock()
		select {
		case <-c.in.wake:
		case <-c.in.timer.C:
		}
		c.n.mu.Lock()
		c.in.readers--
	}
}

// readLocked completes a read that is due.
func (c *conn) readLocked(p []byte, now time.Time) (int, error) {
	b := c.in
	switch {
	case c.closed:
		return 0, newNetOpError("read", net.ErrClosed)
	case !b.readDeadline.IsZero() && !now.Before(b.readDeadline):
		return 0, newNetOpError("read", os.ErrDeadlineExceeded)
	case len(b.segments) == 0 && b.endErr == io.EOF:
		return 0, io.EOF
	case len(b.segments) == 0:
		return 0, newNetOpError("read", b.endErr)
	}
	// As with TCP, one read returns the data of all writes that have arrived.
	total := 0
	for total < len(p) && len(b.segments) > 0 && !now.Before(b.segments[0].arrivesAt) {
		s := &b.segments[0]
		n := copy(p[total:], s.data)
		total += n
		s.data = s.data[n:]
		if len(s.data) == 0 {
			b.segments = b.segments[1:]
			if c.n.tap.Received != nil {
				c.n.tap.Received(s.id)
			}
		}
	}
	return total, nil
}

// Write queues p for the peer. It never blocks.
func (c *conn) Write(p []byte) (int, error) {
	c.n.onSend(c.host, c.peer.host.ip)
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	now := time.Now()
	switch {
	case c.closed:
		return 0, newNetOpError("write", net.ErrClosed)
	case c.host.down != 0:
		return 0, newNetOpError("write", syscall.ENETDOWN)
	case c.broken:
		return 0, newNetOpError("write", syscall.EPIPE)
	case !c.writeDeadline.IsZero() && !now.Before(c.writeDeadline):
		return 0, newNetOpError("write", os.ErrDeadlineExceeded)
	case c.peer.closed || c.peer.host.down != 0:
		if h := c.peer.host; h.down == Silent && c.n.hosts[h.ip] == h {
			return len(p), nil // a powered-off peer sends no reset, so the write succeeds
		}
		return 0, newNetOpError("write", syscall.EPIPE)
	}
	b := c.peer.in
	at := now.Add(c.n.randomLatencyLocked() + c.n.randomInjectedDelayLocked(c.host.ip, c.peer.host.ip))
	if k := len(b.segments); k > 0 && b.segments[k-1].arrivesAt.After(at) {
		at = b.segments[k-1].arrivesAt // segments must not overtake each other
	}
	sent := segment{arrivesAt: at, data: slices.Clone(p)}
	if c.n.tap.Sent != nil {
		sent.id = c.n.tap.Sent(c.host.ip, c.peer.host.ip, len(p))
	}
	b.segments = append(b.segments, sent)
	c.peer.scheduleReaderLocked()
	return len(p), nil
}

// Close closes both directions.
func (c *conn) Close() error {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	if c.closed {
		return newNetOpError("close", net.ErrClosed)
	}
	c.closeLocked()
	return nil
}

func (c *conn) LocalAddr() net.Addr  { return c.local }
func (c *conn) RemoteAddr() net.Addr { return c.remote }

// SetDeadline sets both deadlines.
func (c *conn) SetDeadline(t time.Time) error {
	if err := c.SetReadDeadline(t); err != nil {
		return err
	}
	return c.SetWriteDeadline(t)
}

// SetReadDeadline sets the read deadline, also for a Read that is already blocked.
func (c *conn) SetReadDeadline(t time.Time) error {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	if c.closed {
		return newNetOpError("set", net.ErrClosed)
	}
	c.in.readDeadline = t
	c.scheduleReaderLocked()
	return nil
}

// SetWriteDeadline affects only later writes, since writes never block.
func (c *conn) SetWriteDeadline(t time.Time) error {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	if c.closed {
		return newNetOpError("set", net.ErrClosed)
	}
	c.writeDeadline = t
	return nil
}
