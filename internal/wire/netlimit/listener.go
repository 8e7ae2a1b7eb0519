package netlimit

import (
	"net"
	"sync/atomic"
	"time"
)

const (
	// A connection that transfers less than minRateBytes per minRateWindow can be evicted.
	minRateWindow = 30 * time.Second
	minRateBytes  = 64 << 10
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
		if place := l.Slots.Acquire(nc); place != nil {
			return &Conn{Conn: nc, slot: place}, nil
		}
		l.Refuser.Refuse(nc)
	}
}

// Close closes the listener and waits until all rejection responses have been sent.
func (l *Listener) Close() error {
	err := l.Listener.Close()
	l.Refuser.Close()
	return err
}

// Conn is a connection accepted by a Listener. While idle, it may be closed to admit a new one.
type Conn struct {
	net.Conn
	slot        *Slot
	serving     atomic.Bool
	transferred atomic.Int64 // bytes transferred since the connection last met the minimum rate
}

// BeginRequest marks the start of a request, or returns false if too many requests are active. The
// connection is then safe from eviction as long as it keeps up a minimum transfer rate.
func (c *Conn) BeginRequest() bool {
	ok := c.slot.Admit(false, minRateWindow)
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
