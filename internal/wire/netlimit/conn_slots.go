package netlimit

import (
	"io"
	"math"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// Slots limits the concurrent connections of a port. A connection gets a slot before it sends a
// request, but is safe from eviction only while it is active:
//
//	Acquire ----> evictable ---- Admit ----> protected until its deadline (see DeferEviction)
//	                 ^                          |
//	                 `-------- MarkIdle --------'
//
// If all slots are taken, a new connection evicts the one whose deadline passed longest ago. Slow
// or idle clients are thus served while slots are free, but never lock out priority connections,
// such as health checks or other servers. Some slots are reserved for priority and new connections.
//
// The zero value admits no connections. Slots is safe for concurrent use.
type Slots struct {
	// Refuser, if set, counts connections that are evicted before their first request.
	Refuser *Refuser

	max, reserve atomic.Int64
	createdAt    time.Time
	dropped      atomic.Int64

	mu     sync.Mutex
	open   map[*Slot]struct{}
	normal int // number of admitted connections without priority
}

// Slot is one connection's entry in a Slots limit. A nil Slot admits every request.
type Slot struct {
	owner    *Slots
	conn     io.Closer
	deadline atomic.Int64 // when the connection becomes evictable, in ns since owner.createdAt
	// Busy, if set before Admit, protects the connection from eviction while it returns true.
	Busy func() bool

	normal, released, admitted bool // guarded by owner.mu
}

// reserveDivisor sets the share of slots kept for new and priority connections: one eighth.
const reserveDivisor = 8

// NewSlots returns a limit of maxConns connections, an eighth of them reserved for priority use.
func NewSlots(maxConns int) *Slots {
	p := &Slots{createdAt: time.Now(), open: map[*Slot]struct{}{}}
	p.SetMax(maxConns)
	return p
}

// SetMax changes the connection limit. It evicts no connections.
func (p *Slots) SetMax(maxConns int) {
	p.max.Store(int64(maxConns))
	p.reserve.Store(int64(maxConns / reserveDivisor))
}

// Max returns the connection limit.
func (p *Slots) Max() int { return int(p.max.Load()) }

// InUse returns the number of connections that count toward the limit.
func (p *Slots) InUse() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.open)
}

// EvictedCount returns how many connections were evicted to admit new ones.
func (p *Slots) EvictedCount() int64 { return p.dropped.Load() }

func (p *Slots) nanosSinceCreation() int64 { return int64(time.Since(p.createdAt)) }

// Acquire returns a slot for a new connection, evicting another if needed, or nil if it can't.
func (p *Slots) Acquire(conn io.Closer) *Slot {
	p.mu.Lock()
	var victim *Slot
	if len(p.open) >= p.Max() {
		victim = p.evictOldestIdleLocked(false)
		if victim == nil {
			p.mu.Unlock()
			return nil
		}
	}
	l := p.addSlotLocked(conn, 0)
	p.mu.Unlock()
	victim.closeEvictedConn()
	return l
}

// AcquireOutbound returns a slot for an outgoing connection, even beyond the limit. Outgoing
// connections are never evicted.
func (p *Slots) AcquireOutbound(conn io.Closer) *Slot {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.addSlotLocked(conn, Forever)
}

func (p *Slots) addSlotLocked(conn io.Closer, protectFor time.Duration) *Slot {
	l := &Slot{owner: p, conn: conn}
	l.DeferEviction(protectFor)
	p.open[l] = struct{}{}
	return l
}

// evictOldestIdleLocked frees and returns the slot that has been evictable longest, or nil. The
// caller must close its connection. If normalOnly is set, it considers only connections that have
// had a request admitted without priority.
func (p *Slots) evictOldestIdleLocked(normalOnly bool) *Slot {
	var victim *Slot
	now := p.nanosSinceCreation()
	for l := range p.open {
		until := l.deadline.Load()
		if until > now || normalOnly && !l.normal || victim != nil && until >= victim.deadline.Load() || l.normal && l.Busy != nil && l.Busy() {
			continue
		}
		victim = l
	}
	if victim != nil {
		victim.releaseLocked()
	}
	return victim
}

// closeEvictedConn closes an evicted connection; it does nothing for a nil Slot. A connection that
// was never admitted counts as rejected.
func (l *Slot) closeEvictedConn() {
	if l == nil {
		return
	}
	_ = l.conn.Close() // ignore the error; the connection's handler notices the close
	nc, ok := l.conn.(net.Conn)
	if r := l.owner.Refuser; r != nil && ok && !l.admitted {
		r.RecordRejection(nc.RemoteAddr())
		return
	}
	l.owner.dropped.Add(1)
}

// Admit lets a request proceed, and protects its connection from eviction until protectFor has
// passed. It returns false if the request has no priority and only the slots reserved for priority
// requests, such as health checks, are left.
func (l *Slot) Admit(priority bool, protectFor time.Duration) bool {
	if l == nil {
		return true
	}
	p := l.owner
	p.mu.Lock()
	var victim *Slot
	ok := !l.released
	if ok && !priority && !l.normal && p.normal >= p.Max()-int(p.reserve.Load()) {
		victim = p.evictOldestIdleLocked(true)
		ok = victim != nil
	}
	if ok {
		l.admitted = true
		l.updateNonPriorityCountLocked(!priority)
		l.DeferEviction(protectFor)
	}
	p.mu.Unlock()
	victim.closeEvictedConn()
	return ok
}

func (l *Slot) updateNonPriorityCountLocked(nonPriority bool) {
	if l.normal != nonPriority {
		l.normal = nonPriority
		l.owner.normal += map[bool]int{true: 1, false: -1}[nonPriority]
	}
}

// DeferEviction protects the connection from eviction for the duration d from now.
func (l *Slot) DeferEviction(d time.Duration) {
	if l != nil {
		l.deadline.Store(l.owner.nanosSinceCreation() + int64(d))
	}
}

// Forever is a duration for Admit and DeferEviction that prevents eviction.
const Forever = time.Duration(math.MaxInt64 / 2)

// MarkIdle makes the connection evictable again after its request has finished.
func (l *Slot) MarkIdle() {
	if l == nil {
		return
	}
	l.DeferEviction(0)
	l.owner.mu.Lock()
	l.updateNonPriorityCountLocked(false)
	l.owner.mu.Unlock()
}

// Release frees the connection's slot, so that it no longer counts toward the limit.
func (l *Slot) Release() {
	if l != nil {
		l.owner.mu.Lock()
		l.releaseLocked()
		l.owner.mu.Unlock()
	}
}

func (l *Slot) releaseLocked() {
	if !l.released {
		l.updateNonPriorityCountLocked(false)
		l.released = true
		delete(l.owner.open, l)
	}
}
