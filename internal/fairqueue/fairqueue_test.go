package fairqueue

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// work holds a slot for d, and returns how long it has waited for it.
func work(q *Queue, user string, d time.Duration) time.Duration {
	u, begun := q.Join(user), time.Now()
	defer u.Leave()
	turn, _ := u.Acquire(context.Background())
	defer u.Release(turn)
	waited := time.Since(begun)
	time.Sleep(d)
	return waited
}

func TestBacklogDelaysAnotherUserByOneTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := New(1, func() int { return 1 })
		var backlog sync.WaitGroup
		for range 100 {
			backlog.Go(func() { work(q, "alice", time.Second) })
		}
		time.Sleep(10500 * time.Millisecond)
		require.Equal(t, 500*time.Millisecond, work(q, "bob", 0))
		backlog.Wait()
		require.Empty(t, q.users)
	})
}

func TestUsersGetEqualTimeWhateverTheirCallsCost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := New(1, func() int { return 1 })
		end := time.Now().Add(time.Minute)
		var used [2]atomic.Int64
		var all sync.WaitGroup
		for i := range 22 {
			user, name, cost := 0, "alice", time.Second
			if i < 2 {
				user, name, cost = 1, "bob", 10*time.Millisecond
			}
			all.Go(func() {
				for work(q, name, cost); time.Now().Before(end); work(q, name, cost) {
					used[user].Add(int64(cost))
				}
			})
		}
		all.Wait()
		require.InEpsilon(t, used[0].Load(), used[1].Load(), 0.1)
	})
}

func TestShareSurvivesLeaving(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := New(2, func() int { return 1 })
		u := q.Join("alice")
		turn := u.TryAcquire()
		u.Leave()
		time.AfterFunc(time.Second, func() { u.Release(turn) })
		require.Zero(t, work(q, "bob", 0))
		require.Equal(t, time.Second, work(q, "alice", 0))
	})
}
