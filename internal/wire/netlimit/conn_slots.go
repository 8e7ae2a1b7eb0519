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
// If the port knows its users, even an active connection is evicted if its user has the most.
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
	// normalByUser counts the admitted connections without priority whose user is known.
	normalByUser map[string]int
}

// Slot represents one connection counted against a port's limit. A nil Slot admits every request.
type Slot struct {
	owner    *Slots
	conn     io.Closer
	deadline atomic.Int64 // when the connection becomes evictable, in ns since owner.createdAt
	// Busy, if set before Admit, protects the connection from eviction while it returns true.
	Busy func() bool

	// normal marks a connection without priority, released one that no longer counts toward the
	// limit, and admitted one that has had a request accepted. All are guarded by owner.mu.
	normal, released, admitted bool
	user                       string // guarded by owner.mu; empty if unknown
	hasBeenIdle                bool   // guarded by owner.mu; set by MarkIdle
}

// reserveDivisor sets the share of slots kept for new and priority connections: one eighth.
const reserveDivisor = 8

// NewSlots returns a limit of maxConns connections, an eighth of them reserved for priority use.
func NewSlots(maxConns int) *Slots {
	slots := &Slots{createdAt: time.Now(), open: map[*Slot]struct{}{}, normalByUser: map[string]int{}}
	slots.SetMax(maxConns)
	return slots
}

// SetMax changes the connection limit. It evicts no connections.
func (s *Slots) SetMax(maxConns int) {
	s.max.Store(int64(maxConns))
	s.reserve.Store(int64(maxConns / reserveDivisor))
}

// Max returns the connection limit.
func (s *Slots) Max() int { return int(s.max.Load()) }

// InUse returns the number of connections that count toward the limit.
func (s *Slots) InUse() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.open)
}

// EvictedCount returns how many connections were evicted to admit new ones.
func (s *Slots) EvictedCount() int64 { return s.dropped.Load() }

func (s *Slots) nanosSinceCreation() int64 { return int64(time.Since(s.createdAt)) }

// Acquire returns a slot for a new connection, evicting another if needed, or nil if it can't.
func (s *Slots) Acquire(conn io.Closer) *Slot {
	s.mu.Lock()
	var victim *Slot
	if len(s.open) >= s.Max() {
		victim = s.evictOldestIdleLocked(false)
		if victim == nil {
			s.mu.Unlock()
			return nil
		}
	}
	slot := s.addSlotLocked(conn, 0)
	s.mu.Unlock()

	victim.closeEvictedConn()
	return slot
}

// delayEviction returns how long to wait before Acquire, so that it evicts no connection within its
// firstRequestGrace. A connection that has had a request gets no grace, or else a stream of cheap
// requests could hold up all new connections.
func (s *Slots) delayEviction() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.open) < s.Max() {
		return 0
	}

	var oldest *Slot
	for slot := range s.open {
		if oldest == nil || slot.deadline.Load() < oldest.deadline.Load() {
			oldest = slot
		}
	}
	if oldest == nil || oldest.admitted || oldest.hasBeenIdle {
		return 0
	}
	return firstRequestGrace - time.Duration(s.nanosSinceCreation()-oldest.deadline.Load())
}

// AcquireOutbound returns a slot for an outgoing connection, even beyond the limit. Outgoing
// connections are never evicted.
func (s *Slots) AcquireOutbound(conn io.Closer) *Slot {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.addSlotLocked(conn, Forever)
}

func (s *Slots) addSlotLocked(conn io.Closer, protectFor time.Duration) *Slot {
	slot := &Slot{owner: s, conn: conn}
	slot.DeferEviction(protectFor)
	s.open[slot] = struct{}{}
	return slot
}

// evictOldestIdleLocked frees and returns the slot of the connection that has been evictable
// longest, or nil. The caller must close that connection. If normalOnly is set, it spares priority
// connections and those that have had no request accepted yet.
func (s *Slots) evictOldestIdleLocked(normalOnly bool) *Slot {
	var victim *Slot
	now := s.nanosSinceCreation()
	for slot := range s.open {
		protectedUntil := slot.deadline.Load()
		isProtected := protectedUntil > now || normalOnly && !slot.normal
		if isProtected || victim != nil && protectedUntil >= victim.deadline.Load() {
			continue
		}
		if slot.normal && slot.Busy != nil && slot.Busy() {
			continue
		}
		victim = slot
	}

	if victim != nil {
		victim.releaseLocked()
	}
	return victim
}

// closeEvictedConn closes an evicted connection; it does nothing for a nil Slot. If none of the
// connection's requests was accepted, the statistics count it as rejected, not as evicted.
func (s *Slot) closeEvictedConn() {
	if s == nil {
		return
	}
	_ = s.conn.Close() // ignore the error; the connection's handler notices the close

	nc, ok := s.conn.(net.Conn)
	if refuser := s.owner.Refuser; refuser != nil && ok && !s.admitted {
		refuser.RecordRejection(nc.RemoteAddr())
		return
	}
	s.owner.dropped.Add(1)
}

// Admit lets a request proceed, and protects its connection from eviction until protectFor has
// passed. It returns false if the request has no priority and only the slots reserved for priority
// requests, such as health checks, are left.
func (s *Slot) Admit(priority bool, protectFor time.Duration) bool {
	return s.AdmitUser("", priority, protectFor)
}

// AdmitUser is like Admit for a connection whose user is known. To make room, it may evict an active
// connection of the user who has the most.
func (s *Slot) AdmitUser(user string, priority bool, protectFor time.Duration) bool {
	if s == nil {
		return true
	}

	slots := s.owner
	slots.mu.Lock()
	var victim *Slot
	ok := !s.released

	// A connection without priority must not use the reserve, so it may have to evict another.
	needsNormalSlot := ok && !priority && !s.normal
	if needsNormalSlot && slots.normal >= slots.Max()-int(slots.reserve.Load()) {
		victim = slots.evictOldestIdleLocked(true)
		if victim == nil {
			victim = slots.evictFromLargestUserLocked(slots.normalByUser[user] + 1)
		}
		ok = victim != nil
	}

	// Priority connections may outgrow the reserve, but must leave room for handshakes.
	if ok && priority && len(slots.open) > slots.Max()-int(slots.reserve.Load())/2 {
		victim = slots.evictFromLargestUserLocked(1)
	}

	if ok {
		s.admitted = true
		s.setNonPriorityLocked(false) // stop counting the slot for its previous user
		s.user = user
		s.setNonPriorityLocked(!priority)
		s.DeferEviction(protectFor)
	}
	slots.mu.Unlock()

	victim.closeEvictedConn()
	return ok
}

// evictFromLargestUserLocked frees and returns the least recently used slot of the user who has the
// most, if that is more than the given number. The caller must close its connection.
func (s *Slots) evictFromLargestUserLocked(moreThan int) (victim *Slot) {
	largest := ""
	for user, count := range s.normalByUser {
		if count > moreThan {
			largest, moreThan = user, count
		}
	}
	if largest == "" {
		return nil
	}

	for slot := range s.open {
		belongsToLargest := slot.normal && slot.user == largest
		if belongsToLargest && (victim == nil || slot.deadline.Load() < victim.deadline.Load()) {
			victim = slot
		}
	}
	victim.releaseLocked()
	return victim
}

// setNonPriorityLocked sets whether the slot counts as an admitted connection without priority, and
// updates the counts of its port and its user.
func (s *Slot) setNonPriorityLocked(nonPriority bool) {
	if s.normal == nonPriority {
		return
	}
	s.normal = nonPriority

	delta := -1
	if nonPriority {
		delta = 1
	}
	s.owner.normal += delta
	if byUser := s.owner.normalByUser; s.user != "" {
		byUser[s.user] += delta
		if byUser[s.user] == 0 {
			delete(byUser, s.user)
		}
	}
}

// DeferEviction protects the connection from eviction for the duration d from now.
func (s *Slot) DeferEviction(d time.Duration) {
	if s != nil {
		s.deadline.Store(s.owner.nanosSinceCreation() + int64(d))
	}
}

// Forever is a duration for Admit and DeferEviction that prevents eviction.
const Forever = time.Duration(math.MaxInt64 / 2)

// MarkIdle makes the connection evictable again after its request has finished.
func (s *Slot) MarkIdle() {
	if s == nil {
		return
	}

	s.DeferEviction(0)
	s.owner.mu.Lock()
	s.hasBeenIdle = true
	s.setNonPriorityLocked(false)
	s.owner.mu.Unlock()
}

// Release frees the connection's slot, so that it no longer counts toward the limit.
func (s *Slot) Release() {
	if s != nil {
		s.owner.mu.Lock()
		s.releaseLocked()
		s.owner.mu.Unlock()
	}
}

func (s *Slot) releaseLocked() {
	if !s.released {
		s.setNonPriorityLocked(false)
		s.released = true
		delete(s.owner.open, s)
	}
}
