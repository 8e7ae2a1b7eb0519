package hadooprpc

import (
	"net"
	"sync/atomic"
	"time"

	"redoubt/internal/fairqueue"
)

// Traffic holds a server's statistics. The first three fields are gauges; the rest are totals.
type Traffic struct {
	Conns   int // number of open connections
	Waiting int // calls received that await a response
	Queued  int // calls waiting for a worker

	QueueTime      time.Duration // total time that calls waited for a worker
	Received, Sent int64         // total bytes received and sent
	// Admitted and Denied count the connections that passed and failed authorization.
	Admitted, Denied int64
	// AuthSuccesses and AuthFailures count the connections that passed and failed authentication.
	AuthSuccesses, AuthFailures int64
	// Unwrapped counts the connections that negotiated SASL integrity or privacy, but then sent
	// requests without it.
	Unwrapped int64
	Busy      int64 // connections closed for lack of memory
}

// Traffic returns the statistics of all connections.
func (s *Server) Traffic() Traffic {
	b := &s.stats
	t := Traffic{Received: b.in.Load(), Sent: b.out.Load(), Admitted: b.admitted.Load(), Denied: b.denied.Load(), Busy: b.busy.Load()}
	t.AuthSuccesses = b.authSuccesses.Load()
	t.AuthFailures = b.authFailures.Load()
	t.Unwrapped = b.unwrapped.Load()
	s.once.Do(s.init)
	for _, q := range []*fairqueue.Queue{s.scheduler.processors, s.scheduler.workers} {
		waiters, waited := q.Stats()
		t.Queued += waiters
		t.QueueTime += waited
	}
	s.sockets.mu.Lock()
	defer s.sockets.mu.Unlock()
	t.Conns = len(s.sockets.conns)
	for c := range s.sockets.conns {
		t.Waiting += int(c.inflight.Load())
	}
	return t
}

// trafficCounters counts a server's bytes transferred, and its accepted and rejected connections.
type trafficCounters struct{ in, out, admitted, denied, busy, authSuccesses, authFailures, unwrapped atomic.Int64 }

// countingConn counts the bytes read from and written to a connection.
type countingConn struct {
	net.Conn
	counters *trafficCounters
}

func (c countingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.counters.in.Add(int64(n))
	return n, err
}

func (c countingConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.counters.out.Add(int64(n))
	return n, err
}
