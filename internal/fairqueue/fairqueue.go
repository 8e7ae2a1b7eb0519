// Package fairqueue shares a number of slots among users, by the time for which they hold them.
//
// It implements start-time fair queueing (Goyal, Vin and Cheng, SIGCOMM 1996). Each user has a
// virtual clock, which advances while the user holds a slot. A free slot goes to the waiting user
// whose clock is furthest behind. An idle user's clock keeps up with that of the last user served,
// so idleness earns no credit. A user's own requests are served in order of arrival.
package fairqueue

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/internal/fifo"
)

// Queue hands out slots. It is safe for concurrent use.
type Queue struct {
	maxPerUser func() int
	created    time.Time
	waiters    atomic.Int32

	mu      sync.Mutex
	free    int
	users   map[string]*User
	waiting []*User       // the users that have waiters
	clock   time.Duration // the virtual time at which the latest turn began
	waited  time.Duration
}

// User is one user's account with a Queue. It is safe for concurrent use.
type User struct {
	q       *Queue
	name    string
	joins   int
	held    int
	clock   time.Duration
	waiters fifo.Queue[chan struct{}]
}

// A Turn is the possession of a slot. It is never zero.
type Turn time.Duration

// New returns a Queue with the given number of slots. maxPerUser returns how many of them one user
// may hold, at least 1. It is called with the Queue's lock held.
func New(slots int, maxPerUser func() int) *Queue {
	return &Queue{maxPerUser: maxPerUser, created: time.Now(), free: slots, users: map[string]*User{}}
}

// Join returns a user's account, which exists until Leave has been called as often as Join.
func (q *Queue) Join(name string) *User {
	q.mu.Lock()
	defer q.mu.Unlock()
	u := q.users[name]
	if u == nil {
		u = &User{q: q, name: name}
		q.users[name] = u
	}
	u.joins++
	return u
}

// Leave undoes Join. The user's turns stay valid, and must still be released.
func (u *User) Leave() {
	u.q.mu.Lock()
	defer u.q.mu.Unlock()
	u.joins--
	u.forgetIfUnusedLocked()
}

// forgetIfUnusedLocked keeps an account that has turns, so that a user cannot exceed its share by
// leaving and joining again.
func (u *User) forgetIfUnusedLocked() {
	if u.joins+u.held+u.waiters.Len() == 0 && u.q.users[u.name] == u {
		delete(u.q.users, u.name)
	}
}

// Stats returns the number of waiting requests, and the total time that finished waits have taken.
func (q *Queue) Stats() (waiters int, waited time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return int(q.waiters.Load()), q.waited
}

func (q *Queue) now() Turn { return Turn(time.Since(q.created) + 1) }

// Acquire waits for a slot. If it has to wait, it first calls beforeWait, unless that is nil.
func (u *User) Acquire(beforeWait func()) Turn {
	q := u.q
	q.mu.Lock()
	if u.waiters.Len() == 0 {
		u.clock = max(u.clock, q.clock)
		if q.free > 0 && (u.held == 0 || u.held < q.maxPerUser()) {
			u.takeSlotLocked()
			q.mu.Unlock()
			return q.now()
		}
		q.waiting = append(q.waiting, u)
	}
	granted := make(chan struct{})
	u.waiters.Push(granted)
	q.waiters.Add(1)
	q.mu.Unlock()

	begun := q.now()
	if beforeWait != nil {
		beforeWait()
	}
	<-granted
	turn := q.now()
	q.mu.Lock()
	q.waited += time.Duration(turn - begun)
	q.mu.Unlock()
	return turn
}

func (u *User) takeSlotLocked() {
	u.held++
	u.q.free--
	u.q.clock = max(u.q.clock, u.clock)
}

// IsOverdue reports whether a turn has lasted longer than quantum while others are waiting.
func (u *User) IsOverdue(t Turn, quantum time.Duration) bool {
	return u.q.waiters.Load() > 0 && time.Duration(u.q.now()-t) > quantum
}

// Release frees a slot, and charges the user for the duration of the turn.
func (u *User) Release(t Turn) {
	q := u.q
	used := time.Duration(q.now() - t)
	q.mu.Lock()
	defer q.mu.Unlock()
	u.clock += max(used, 1)
	u.held--
	q.free++
	for q.free > 0 && len(q.waiting) > 0 && q.serveNextUserLocked() {
	}
	u.forgetIfUnusedLocked()
}

// serveNextUserLocked passes a free slot to a waiter, and reports whether any may have one.
func (q *Queue) serveNextUserLocked() bool {
	next, limit := -1, q.maxPerUser()
	for i, u := range q.waiting {
		if u.held < limit && (next < 0 || u.clock < q.waiting[next].clock) {
			next = i
		}
	}
	if next < 0 {
		return false
	}
	u := q.waiting[next]
	u.takeSlotLocked()
	close(u.waiters.Pop())
	q.waiters.Add(-1)
	if u.waiters.Len() == 0 {
		q.waiting = slices.Delete(q.waiting, next, next+1)
	}
	return true
}
