package netlimit

import (
	"context"
	"net"
	"sync/atomic"
	"time"
)

const (
	// A connection that transfers less than minRateBytes per minRateWindow can be evicted.
	minRateWindow = 30 * time.Second
	minRateBytes  = 64 << 10
	// firstRequestGrace is the least time that a connection gets to send its request. Without it, a
	// burst of connections would evict each other before the server had read any of them.
	firstRequestGrace = 100 * time.Millisecond
)

// Listener accepts connections up to a limit, and rejects the rest.
type Listener struct {
	net.Listener
	Slots   *Slots
	Refuser *Refuser
}

// Accept returns the next connection that is within the limit.
func (l *Listener) Accept() (net.Conn, error) {
	for {
		nc, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}

		for delay := l.Slots.delayEviction(); delay > 0; delay = l.Slots.delayEviction() {
			time.Sleep(delay)
		}

		closed, cancel := context.WithCancel(context.Background())
		conn := cancelingConn{nc, cancel}
		if slot := l.Slots.Acquire(conn); slot != nil {
			return &Conn{Conn: conn, closed: closed, slot: slot}, nil
		}
		cancel()
		l.Refuser.Refuse(nc)
	}
}

// Close closes the listener and waits until all rejection responses have been sent.
func (l *Listener) Close() error {
	err := l.Listener.Close()
	l.Refuser.Close()
	return err
}

// cancelingConn cancels a context when it is closed.
type cancelingConn struct {
	net.Conn
	cancel context.CancelFunc
}

func (c cancelingConn) Close() error {
	c.cancel()
	return c.Conn.Close()
}

// Conn is a connection accepted by a Listener. While idle, it may be closed to admit a new one.
type Conn struct {
	net.Conn
	closed      context.Context
	slot        *Slot
	serving     atomic.Bool
	transferred atomic.Int64 // bytes transferred since the connection last met the minimum rate
}

// AfterClose calls f in its own goroutine once the connection has been closed or evicted.
func (c *Conn) AfterClose(f func()) { context.AfterFunc(c.closed, f) }

// BeginRequest marks the start of an authenticated user's request, or returns false if the user has
// too many; see Slot.AdmitUser. The connection is then safe from new connections as long as it keeps
// up a minimum transfer rate.
func (c *Conn) BeginRequest(user string) bool {
	ok := c.slot.AdmitUser(user, false, minRateWindow)
	c.serving.Store(ok)
	return ok
}

// EndRequest marks the connection as idle after its response.
func (c *Conn) EndRequest() {
	c.serving.Store(false)
	c.slot.MarkIdle()
}

func (c *Conn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.recordBytesTransferred(n)
	return n, err
}

func (c *Conn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	c.recordBytesTransferred(n)
	return n, err
}

func (c *Conn) recordBytesTransferred(n int) {
	if c.serving.Load() && c.transferred.Add(int64(n)) >= minRateBytes {
		c.transferred.Store(0)
		c.slot.DeferEviction(minRateWindow)
	}
}

// Close closes the connection and releases its slot.
func (c *Conn) Close() error {
	err := c.Conn.Close()
	c.slot.Release()
	return err
}
