package hadooprpc

import (
	"runtime"
	"sync/atomic"
	"time"

	"redoubt/internal/fairqueue"
)

// Users share two resources, each through a fairqueue.Queue that charges them for the time used:
//
//   - A connection's reader needs a processor turn to run handlers. It keeps the turn for all the
//     calls in its buffer, unless others wait, and gives it up before anything that may block.
//   - A call needs a worker turn to compute or to commit an edit on a worker. It gives the turn up
//     before its response is written, and whenever its handler calls fairqueue.StepAside.
//
// A third queue only counts the calls that wait for a worker turn or have stepped aside. If a user
// has too many such calls, further calls keep their turns, and the user's connections are no longer
// read.
//
// A lone user may have all processors and nearly all workers. While several users are active, each
// leaves one processor free, so that the Go runtime notices new requests at once, and has few enough
// calls in progress to keep the batches of edits short. Priority connections need no turns.

const (
	// readerQuantum is the time after which a reader passes its turn on to one that waits.
	readerQuantum = 200 * time.Microsecond
	// sharedWorkers is the number of workers that a user may have while others are active.
	sharedWorkers = 128
	// sharingPeriod is how long a user counts as active after a call.
	sharingPeriod = 10 * time.Second
)

// scheduler holds a Server's queues.
type scheduler struct {
	processors, workers, waiting *fairqueue.Queue

	created     time.Time
	lastUser    atomic.Pointer[string]
	sharedUntil atomic.Int64 // in nanoseconds since created
}

func (s *scheduler) init(maxWorkers int) {
	chooseLimit := func(alone, shared int) func() int {
		return func() int {
			if int64(time.Since(s.created)) < s.sharedUntil.Load() {
				return min(alone, shared)
			}
			return alone
		}
	}

	processors := max(2, runtime.GOMAXPROCS(0))
	s.created = time.Now()
	s.processors = fairqueue.New(processors, chooseLimit(processors, processors-1))
	s.workers = fairqueue.New(maxWorkers, chooseLimit(maxWorkers-maxWorkers/8, sharedWorkers))
	s.waiting = fairqueue.New(2*maxWorkers, func() int { return maxWorkers / 2 })
}

// noteActiveUser records a call. The name must not change afterwards.
func (s *scheduler) noteActiveUser(name *string) {
	last := s.lastUser.Load()
	if last != nil && *last == *name {
		return
	}

	s.lastUser.Store(name)
	if last != nil {
		s.sharedUntil.Store(int64(time.Since(s.created) + sharingPeriod))
	}
}

// userAccounts holds the accounts of a connection's user.
type userAccounts struct {
	name                         *string // nil until the connection context has arrived
	processors, workers, waiting *fairqueue.User
	// turn is the reader's processor turn, or 0. A reader that has been replaced may still end it.
	turn atomic.Int64
}

func (a *userAccounts) join(s *scheduler, user string) {
	a.name = &user
	a.processors = s.processors.Join(user)
	a.workers = s.workers.Join(user)
	a.waiting = s.waiting.Join(user)
}

func (a *userAccounts) leave() {
	if a.name != nil {
		a.processors.Leave()
		a.workers.Leave()
		a.waiting.Leave()
	}
}

// beginTurn makes sure that the reader may run its next handler.
func (c *serverConn) beginTurn() {
	accounts := &c.accounts
	turn := fairqueue.Turn(accounts.turn.Load())
	if c.in.hasPriority || turn != 0 && !accounts.processors.IsOverdue(turn, readerQuantum) {
		return
	}

	c.endTurn()
	c.server.scheduler.noteActiveUser(accounts.name)
	turn, _ = accounts.processors.Acquire(c.ctx) // a closed connection's last buffered calls need no turn
	accounts.turn.Store(int64(turn))
}

// endTurn ends the reader's processor turn, if it has one.
func (c *serverConn) endTurn() {
	if turn := c.accounts.turn.Swap(0); turn != 0 {
		c.accounts.processors.Release(fairqueue.Turn(turn))
	}
}

// submitToWorker runs t on a worker once it is the user's turn. Normally the worker waits for that,
// so that the reader goes on serving quick calls, and notices if the connection closes. The reader
// itself waits if the request is large, or if the user has too many waiting calls. It first sends
// the pending responses, so that they are not delayed.
func (c *serverConn) submitToWorker(t task) {
	if !c.in.hasPriority {
		turn := &fairqueue.Request{Context: c.ctx, User: c.accounts.workers, Waiting: c.accounts.waiting}
		t.call.turn = turn
		t.needsTurn = !turn.TryAcquire()
		if t.needsTurn && (len(t.call.Body) > initialBufferSize || !turn.TryWait()) {
			c.out.resumeFlushing(0)
			t.needsTurn = turn.Acquire() != nil // the worker drops the call of a closed connection
			c.out.pauseFlushing()
		}
	}
	c.server.workers.submit(t)
}
