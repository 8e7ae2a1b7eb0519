package membudget_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/wire/membudget"
)

func TestAcquireBeyondLimitFails(t *testing.T) {
	b := membudget.New(10)
	require.NoError(t, b.Acquire(10))
	require.ErrorIs(t, b.Acquire(1), membudget.ErrExhausted)
	require.EqualValues(t, 10, b.Used())
	b.Release(4)
	require.NoError(t, b.Acquire(3))
	require.True(t, b.IsOverHalfUsed())
	b.ForceAcquire(5)
	require.ErrorIs(t, b.Acquire(1), membudget.ErrExhausted)
	b.Release(14)
	require.Zero(t, b.Used())
	require.False(t, b.IsOverHalfUsed())

	var none *membudget.Budget
	require.NoError(t, none.Acquire(1<<40))
	none.ForceAcquire(1)
	none.Release(1)
	require.Zero(t, none.Used())
}

// When clients have exhausted the budget, priority requests such as block reports can still use its
// reserve.
func TestPriorityRequestsCanUseReserve(t *testing.T) {
	b := membudget.NewWithReserve(100)
	require.ErrorIs(t, b.Acquire(76), membudget.ErrExhausted)
	require.NoError(t, b.Acquire(75))
	require.ErrorIs(t, b.Acquire(1), membudget.ErrExhausted)
	require.NoError(t, b.AcquirePriority(25))
	require.ErrorIs(t, b.AcquirePriority(1), membudget.ErrExhausted)
	require.NoError(t, (*membudget.Budget)(nil).AcquirePriority(1))
}

func TestOneUserGetsHalfOfBudget(t *testing.T) {
	b := membudget.NewWithReserve(80)
	alice, bob := membudget.Share{Budget: b, User: "alice"}, membudget.Share{Budget: b, User: "bob"}
	require.NoError(t, alice.Acquire(20))
	require.NoError(t, alice.Acquire(10))
	require.ErrorIs(t, alice.Acquire(1), membudget.ErrExhausted)
	require.ErrorIs(t, bob.Acquire(31), membudget.ErrExhausted)
	require.NoError(t, bob.Acquire(30))
	require.NoError(t, alice.AcquirePriority(20))
	bob.Release(30)
	alice.Release(50)
	require.Zero(t, b.Used())
	require.NoError(t, alice.Acquire(60), "a single response may be larger")
}
