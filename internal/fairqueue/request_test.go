package fairqueue

import (
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func newSingleSlotQueue() *Queue { return New(1, func() int { return 1 }) }

func isFree(u *User) bool {
	turn := u.TryAcquire()
	if turn != 0 {
		u.Release(turn)
	}
	return turn != 0
}

func TestWaitEndsWithItsRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newSingleSlotQueue()
		alice, bob := q.Join("alice"), q.Join("bob")
		turn := alice.TryAcquire()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		time.AfterFunc(time.Millisecond, bob.Leave)
		r := &Request{Context: ctx, User: bob}
		require.ErrorIs(t, r.Acquire(), context.DeadlineExceeded)
		waiters, _ := q.Stats()
		require.Zero(t, waiters)
		alice.Release(turn)
		require.Error(t, r.Acquire(), "a request that has ended gets no free slot either")
		require.Error(t, Continue(ctx))
		require.True(t, isFree(alice))
		alice.Leave()
		require.Empty(t, q.users)
	})
}

// Neither kind of request waits for all those of the other kind.
func TestNewRequestsOvertakeLongOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := newSingleSlotQueue().Join("alice")
		var requests []*Request
		for i := range 13 {
			r := &Request{Context: t.Context(), User: u}
			if requests = append(requests, r); i < 3 {
				require.NoError(t, r.Acquire())
				StepAside(r)
			}
		}
		turn := u.TryAcquire()
		var order strings.Builder // guarded by the slot
		var all sync.WaitGroup
		for i, r := range requests {
			all.Go(func() {
				assert.NoError(t, Continue(r))
				order.WriteByte("ABC0123456789"[i])
				r.Release()
			})
			synctest.Wait()
		}
		u.Release(turn)
		all.Wait()
		require.Equal(t, "01234567A89BC", order.String())
	})
}

func TestSteppingAsideIsLimitedByTheWaitingAccount(t *testing.T) {
	u, waiting := newSingleSlotQueue().Join("alice"), newSingleSlotQueue().Join("alice")
	first := &Request{Context: t.Context(), User: u, Waiting: waiting}
	require.True(t, first.TryAcquire())
	StepAside(context.WithoutCancel(first))
	second := &Request{Context: t.Context(), User: u, Waiting: waiting}
	require.True(t, second.TryAcquire())
	StepAside(second)
	require.False(t, isFree(u), "the second request must keep its slot")
	second.Release()
	require.NoError(t, Continue(first))
	require.True(t, isFree(waiting), "a request with a turn is not waiting")
	StepAside(first)
	first.Release()
	StepAside(first)
	require.True(t, isFree(u) && isFree(waiting))
}

func TestEveryTurnEndsAfterMaxTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newSingleSlotQueue()
		r := &Request{Context: t.Context(), User: q.Join("alice"), MaxTurn: time.Second}
		for range 2 {
			require.NoError(t, Continue(r))
			require.Equal(t, time.Second, work(q, "bob", 0))
		}
	})
}

func TestContinuePassesAnOverdueTurnOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newSingleSlotQueue()
		r := &Request{Context: t.Context(), User: q.Join("alice")}
		require.NoError(t, r.Acquire())
		waited := make(chan time.Duration, 1)
		go func() { waited <- work(q, "bob", 0) }()
		synctest.Wait()
		require.NoError(t, Continue(r))
		time.Sleep(2 * quantum)
		require.NoError(t, Continue(r))
		require.Equal(t, 2*quantum, <-waited)
	})
}
