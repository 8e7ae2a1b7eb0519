// Package fairqueue shares a number of slots among users, by the time for which they hold them.
//
// It implements start-time fair queueing (Goyal, Vin and Cheng, SIGCOMM 1996). Each user has a
// virtual clock, which advances while the user holds a slot. A free slot goes to the waiting user
// whose clock is furthest behind. An idle user's clock keeps up with that of the last user served,
// so idleness earns no credit.
//
// A slot covers a batch of work, and never a wait for a peer; see Request. Among one user's requests,
// those that have had no turn yet overtake those that come back for more, so that a quick request
// does not queue behind the long ones.
package fairqueue

import (
	"container/list"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"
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
	q     *Queue
	name  string
	joins int
	held  int
	clock time.Duration
	// The waiters are channels, which are closed when they get a slot.
	arriving, returning list.List
	overtakes           int // arriving waiters served since the last returning one
}

// maxOvertakes keeps a stream of new requests from starving the long ones.
const maxOvertakes = 8

func (u *User) countWaitersLocked() int { return u.arriving.Len() + u.returning.Len() }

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
	if u.joins+u.held+u.countWaitersLocked() == 0 && u.q.users[u.name] == u {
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

// TryAcquire takes a slot if that needs no waiting, and otherwise returns 0.
func (u *User) TryAcquire() Turn {
	u.q.mu.Lock()
	ok := u.tryTakeSlotLocked()
	u.q.mu.Unlock()
	if !ok {
		return 0
	}
	return u.q.now()
}

func (u *User) tryTakeSlotLocked() bool {
	if u.countWaitersLocked() > 0 {
		return false
	}

	u.clock = max(u.clock, u.q.clock)
	if u.q.free == 0 || u.held > 0 && u.held >= u.q.maxPerUser() {
		return false
	}

	u.takeSlotLocked()
	return true
}

// Acquire waits for a slot. It fails only if ctx ends during the wait.
func (u *User) Acquire(ctx context.Context) (Turn, error) { return u.acquire(ctx, &u.arriving) }

func (u *User) acquire(ctx context.Context, line *list.List) (Turn, error) {
	q := u.q
	q.mu.Lock()
	if u.tryTakeSlotLocked() {
		q.mu.Unlock()
		return q.now(), nil
	}

	if u.countWaitersLocked() == 0 {
		q.waiting = append(q.waiting, u)
	}
	granted := make(chan struct{})
	waiter := line.PushBack(granted)
	q.waiters.Add(1)
	q.mu.Unlock()

	begun := q.now()
	select {
	case <-granted:
	case <-ctx.Done():
	}
	turn := q.now()

	q.mu.Lock()
	defer q.mu.Unlock()
	q.waited += time.Duration(turn - begun)

	// A slot that was granted just as ctx ended is taken already, so the caller must get it.
	select {
	case <-granted:
		return turn, nil
	default:
		u.removeWaiterLocked(line, waiter)
		u.forgetIfUnusedLocked()
		return 0, ctx.Err()
	}
}

func (u *User) removeWaiterLocked(line *list.List, waiter *list.Element) {
	line.Remove(waiter)
	u.q.waiters.Add(-1)
	if u.countWaitersLocked() == 0 {
		i := slices.Index(u.q.waiting, u)
		u.q.waiting = slices.Delete(u.q.waiting, i, i+1)
	}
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

	u.overtakes++
	isReturningDue := u.overtakes > maxOvertakes && u.returning.Len() > 0
	line := &u.arriving
	if u.arriving.Len() == 0 || isReturningDue {
		line, u.overtakes = &u.returning, 0
	}

	close(line.Front().Value.(chan struct{}))
	u.removeWaiterLocked(line, line.Front())
	return true
}
