package datatransfer

import (
	"sync"
	"time"
)

// ConnPool caches idle connections to DataNodes, like PeerCache in HDFS. A new connection would
// cost a round trip and a goroutine on the DataNode. The zero value is ready to use.
type ConnPool struct {
	// Drop closes a connection that the pool discards. If it is nil, CloseAndReleaseBuffer is used.
	Drop func(*Conn)
	// Limit is the maximum number of idle connections to all DataNodes together; 0 means no limit.
	Limit int

	mu     sync.Mutex
	idle   map[string][]idleConn
	count  int         // the number of connections in idle
	sweep  *time.Timer // closes expired connections; stopped while the pool is empty
	closed bool
}

type idleConn struct {
	conn  *Conn
	since time.Time
}

const (
	// idleLifetime is how long a connection is cached. DataNodes close idle connections after four
	// seconds, and a request that raced with the close would be lost.
	idleLifetime = 3 * time.Second
	// maxIdleConnsPerAddr limits the cached connections to one DataNode.
	maxIdleConnsPerAddr = 32
)

// CloseAndReleaseBuffer closes the connection and frees its buffer. Do not call it during a read.
func (c *Conn) CloseAndReleaseBuffer() {
	_ = c.Close() // ignore the close error: the connection is being discarded
	c.ReleaseBuffer()
}

// Get removes and returns the most recently used idle connection to addr, or nil.
func (p *ConnPool) Get(addr string) *Conn {
	p.mu.Lock()
	defer p.mu.Unlock()

	list := p.idle[addr]
	if len(list) == 0 || time.Since(list[len(list)-1].since) >= idleLifetime {
		return nil // leave expired connections for the timer to close
	}

	last := list[len(list)-1]
	p.idle[addr] = list[:len(list)-1]
	p.count--
	return last.conn
}

// Put adds an idle connection to the pool. The connection must be ready for another operation.
func (p *ConnPool) Put(addr string, c *Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()

	atLimit := p.Limit > 0 && p.count >= p.Limit
	if p.closed || len(p.idle[addr]) >= maxIdleConnsPerAddr || atLimit {
		p.discardConn(c)
		return
	}

	c.ReleaseBufferIfEmpty()
	if p.idle == nil {
		p.idle = map[string][]idleConn{}
	}
	p.idle[addr] = append(p.idle[addr], idleConn{c, time.Now()})
	p.count++
	if p.sweep == nil {
		p.sweep = time.AfterFunc(idleLifetime, p.closeExpired)
	}
}

// closeExpired closes the pooled connections that have been idle for idleLifetime.
func (p *ConnPool) closeExpired() {
	p.mu.Lock()
	defer p.mu.Unlock()

	for addr, list := range p.idle {
		for len(list) > 0 && time.Since(list[0].since) >= idleLifetime {
			p.discardConn(list[0].conn)
			list = list[1:]
			p.count--
		}
		p.idle[addr] = list
		if len(list) == 0 {
			delete(p.idle, addr)
		}
	}

	p.sweep = nil
	if len(p.idle) > 0 {
		p.sweep = time.AfterFunc(idleLifetime, p.closeExpired)
	}
}

// Close closes all idle connections. Connections passed to Put afterwards are closed too.
func (p *ConnPool) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.closed = true
	if p.sweep != nil {
		p.sweep.Stop()
	}

	for _, list := range p.idle {
		for _, idle := range list {
			p.discardConn(idle.conn)
		}
	}
	p.idle, p.count = nil, 0
}

func (p *ConnPool) discardConn(c *Conn) {
	if p.Drop != nil {
		p.Drop(c)
	} else {
		c.CloseAndReleaseBuffer()
	}
}
