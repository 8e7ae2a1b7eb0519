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
	traffic := Traffic{
		Received:      s.stats.in.Load(),
		Sent:          s.stats.out.Load(),
		Admitted:      s.stats.admitted.Load(),
		Denied:        s.stats.denied.Load(),
		Busy:          s.stats.busy.Load(),
		AuthSuccesses: s.stats.authSuccesses.Load(),
		AuthFailures:  s.stats.authFailures.Load(),
		Unwrapped:     s.stats.unwrapped.Load(),
	}

	s.once.Do(s.init)
	for _, q := range []*fairqueue.Queue{s.scheduler.processors, s.scheduler.workers} {
		waiters, waited := q.Stats()
		traffic.Queued += waiters
		traffic.QueueTime += waited
	}

	s.sockets.mu.Lock()
	defer s.sockets.mu.Unlock()
	traffic.Conns = len(s.sockets.conns)
	for c := range s.sockets.conns {
		traffic.Waiting += int(c.inflight.Load())
	}
	return traffic
}

// trafficCounters counts a server's bytes transferred, and its accepted and rejected connections.
type trafficCounters struct {
	in, out                     atomic.Int64
	admitted, denied, busy      atomic.Int64
	authSuccesses, authFailures atomic.Int64
	unwrapped                   atomic.Int64
}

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
