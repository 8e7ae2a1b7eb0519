package fairqueue

import (
	"context"
	"sync/atomic"
	"time"
)

// A Request is the context of a request that works in turns. It holds at most one slot. Code that is
// about to wait for something other than that slot's resource, such as a client or another server,
// passes its context to StepAside, and need not know which port the request came from.
//
// Any goroutine may call StepAside, also after the request has ended. The other calls must not
// overlap with Acquire or Continue.
type Request struct {
	context.Context
	User *User
	// Waiting, if set, is an account with another Queue, which limits the requests that are in
	// progress without a slot, and thus their memory. If that Queue is full, StepAside does nothing.
	Waiting *User
	// MaxTurn, if set, ends a turn after this time, which bounds the harm of an unforeseen wait.
	MaxTurn time.Duration

	turn, waitingTurn atomic.Int64 // 0 if not held
	hasRun            bool
	expiry            *time.Timer
}

type requestKey struct{}

// Value implements context.Context.
func (r *Request) Value(key any) any {
	if key == (requestKey{}) {
		return r
	}
	return r.Context.Value(key)
}

// TryAcquire takes the request's first slot if that needs no waiting.
func (r *Request) TryAcquire() bool {
	turn := r.User.TryAcquire()
	if turn != 0 {
		r.beginTurn(turn)
	}
	return turn != 0
}

// Acquire releases the request's slot, if it has one, and waits for the next. It fails if the request
// has been canceled.
func (r *Request) Acquire() error {
	r.releaseSlot()
	if err := r.Err(); err != nil {
		return err
	}

	line := &r.User.arriving
	if r.hasRun {
		line = &r.User.returning
	}
	turn, err := r.User.acquire(r.Context, line)
	if err != nil {
		return err
	}

	r.beginTurn(turn)
	if err = r.Err(); err != nil { // the slot and the cancellation came together
		r.Release()
	}
	return err
}

func (r *Request) beginTurn(turn Turn) {
	r.hasRun = true
	r.turn.Store(int64(turn))
	r.stopWaiting()

	if r.MaxTurn > 0 {
		if r.expiry == nil {
			r.expiry = time.AfterFunc(r.MaxTurn, func() { r.releaseSlot() })
		} else {
			r.expiry.Reset(r.MaxTurn)
		}
	}
}

// TryWait counts the request against Waiting until its next turn. It returns false if Waiting has
// no free slot.
func (r *Request) TryWait() bool {
	if r.Waiting == nil {
		return true
	}

	turn := r.Waiting.TryAcquire()
	if turn != 0 && !r.waitingTurn.CompareAndSwap(0, int64(turn)) {
		r.Waiting.Release(turn)
	}
	return turn != 0
}

func (r *Request) stopWaiting() {
	if turn := r.waitingTurn.Swap(0); turn != 0 {
		r.Waiting.Release(Turn(turn))
	}
}

func (r *Request) releaseSlot() (held bool) {
	turn := r.turn.Swap(0)
	if turn != 0 {
		r.User.Release(Turn(turn))
	}
	return turn != 0
}

// Release frees whatever the request holds. It may be called repeatedly.
func (r *Request) Release() {
	if r.expiry != nil {
		r.expiry.Stop()
	}
	r.releaseSlot()
	r.stopWaiting()
}

// StepAside frees the slot of the Request from which ctx derives, if there is one.
func StepAside(ctx context.Context) {
	r, _ := ctx.Value(requestKey{}).(*Request)
	if r != nil && r.turn.Load() != 0 && r.TryWait() && !r.releaseSlot() {
		r.stopWaiting() // another goroutine has ended the request meanwhile
	}
}

// quantum is the time after which Continue passes a slot on to a request that waits.
const quantum = time.Millisecond

// Continue precedes each further batch of work. It waits for a turn if the Request from which ctx
// derives has stepped aside or used up its time. It fails if ctx has ended.
func Continue(ctx context.Context) error {
	if r, _ := ctx.Value(requestKey{}).(*Request); r != nil {
		if turn := Turn(r.turn.Load()); turn == 0 || r.User.IsOverdue(turn, quantum) {
			if err := r.Acquire(); err != nil {
				return err
			}
		}
	}
	return ctx.Err()
}

// HoldsSlot reports whether ctx derives from a Request that holds a slot. After StepAside, that
// means that its user has too many waiting requests.
func HoldsSlot(ctx context.Context) bool {
	r, _ := ctx.Value(requestKey{}).(*Request)
	return r != nil && r.turn.Load() != 0
}
