package namespace

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
)

// retryCacheFixture applies ops that carry call IDs.
type retryCacheFixture struct {
	*testNamespace
	now int64 // the leader's clock, in ms
	n   int32
}

func (c *retryCacheFixture) applyOpWithNewCallID() dfs.CallID {
	c.n++
	id := dfs.CallID{Client: [16]byte{1}, Call: c.n}
	c.mustApply(&op.SetAttr{Head: op.Head{Time: c.now, Call: id}, Target: dfs.RootInodeID, Mask: op.AttrMode, Mode: 0o755})
	return id
}

func (c *retryCacheFixture) isCached(id dfs.CallID) bool {
	_, ok := c.s.RetryCacheResult(id)
	return ok
}

// A retry must get its cached result even from a new leader whose clock differs by years. The entry
// must still expire after ten minutes of elapsed time.
func TestRetryCacheSurvivesClockJumps(t *testing.T) {
	const minute, year = int64(60_000), int64(365 * 24 * 3_600_000)
	c := &retryCacheFixture{testNamespace: newTestNamespace(t), now: 50 * year}
	c.mustApply(&op.BeginEpoch{Head: op.Head{Time: c.now}, Number: 1})
	id := c.applyOpWithNewCallID()
	for i, jump := range []int64{11 * minute, -20 * minute, year, -2 * year, 30 * year, -29 * year} {
		c.now += jump
		c.mustApply(&op.BeginEpoch{Head: op.Head{Time: c.now}, Number: uint64(2 + i)})
		c.applyOpWithNewCallID()
		require.True(t, c.isCached(id), "after a jump by %d ms", jump)
	}
	for c.now += 9 * minute; c.n < 9*60; c.now += 1000 {
		c.applyOpWithNewCallID()
	}
	require.True(t, c.isCached(id), "after nine minutes")
	for range 2 * 60 {
		c.now += 1000
		c.applyOpWithNewCallID()
	}
	require.False(t, c.isCached(id), "after eleven minutes")
	require.NoError(t, c.s.CheckInvariants())
}

// The age of the retry cache is recomputed from the entries of an fsimage.
func TestGoldenImageWithAgeBasedRetryCache(t *testing.T) {
	c := &retryCacheFixture{testNamespace: newTestNamespace(t), now: 1 << 40}
	c.applyOpWithNewCallID()
	c.mustApply(&op.BeginEpoch{Head: op.Head{Time: c.now}, Number: 1})
	for range 5 {
		c.now += 300
		c.applyOpWithNewCallID()
	}
	s := checkGoldenImageLoads(t, goldenPaced, c.testNamespace)
	require.EqualValues(t, 5*300, s.retry.age)
}

// Concurrent calls reach the edit log with their timestamps out of order. That must not make retry
// cache entries expire early.
func TestOutOfOrderCallsDoNotAgeRetryCache(t *testing.T) {
	for _, apart := range []int64{900, 20_000} {
		c := &retryCacheFixture{testNamespace: newTestNamespace(t), now: 1 << 40}
		c.mustApply(&op.BeginEpoch{Head: op.Head{Time: c.now}, Number: 1})
		id := c.applyOpWithNewCallID()
		for i := range int64(3000) {
			c.now = 1<<40 + apart*(i%2)
			c.applyOpWithNewCallID()
		}
		require.True(t, c.isCached(id), "%d ms apart", apart)
	}
}

// A NameNode that loaded an fsimage expires the same retry cache entries as one that applied every
// op.
func TestImageLoadPreservesRetryCacheExpiry(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	c := &retryCacheFixture{testNamespace: newTestNamespace(t), now: 1 << 40}
	for range 50 {
		c.applyOpWithNewCallID()
		c.now += rng.Int64N(3000) - 1000
	}
	c.mustApply(&op.BeginEpoch{Head: op.Head{Time: c.now}, Number: 1})
	var other *State
	for i := range 3000 {
		if i%700 == 0 {
			other = saveAndReloadImage(t, c.s)
		}
		c.applyOpWithNewCallID()
		_, err := other.Apply(dfs.TxID(len(c.recs)), c.recs[len(c.recs)-1])
		require.NoError(t, err)
		require.Equal(t, c.s.Digest(), other.Digest())
		c.now += rng.Int64N(3000) - 1000
		if rng.IntN(100) == 0 {
			c.now = rng.Int64N(1 << 41)
		}
	}
	require.NoError(t, other.CheckInvariants())
	require.Less(t, other.retry.tail-other.retry.head, uint64(3000), "some are forgotten")
}
