package namespace

import (
	"math"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
)

// retryCacheFixture applies ops that carry call IDs.
type retryCacheFixture struct {
	*testNamespace
	now int64 // the leader's clock, in ms
	n   int32
}

func (c *retryCacheFixture) applyOpWithNewCallID() protocol.CallID {
	c.n++
	id := protocol.CallID{Client: [16]byte{1}, Call: c.n}
	c.mustApply(&op.SetAttr{Head: op.Head{Time: c.now, Call: id}, Target: dfs.RootInodeID, Mask: op.AttrMode, Mode: 0o755})
	return id
}

func (c *retryCacheFixture) isCached(id protocol.CallID) bool {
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
	require.Less(t, other.Counts().Retries, int64(3000), "the retry cache must have dropped some entries")
}

// applyCall applies a call of a user's client, and returns its key and error.
func (c *retryCacheFixture) applyCall(user byte, client uint16, number int32) (protocol.CallID, error) {
	id := protocol.CallID{Client: [16]byte{0, user, byte(client >> 8), byte(client), 15: 7}, Call: number}
	_, err := c.s.applyWithRetryCache(&op.NextStamp{Head: op.Head{Time: c.now, Call: id}})
	return id, err
}

func newSmallRetryCache(t *testing.T, capacity int) *retryCacheFixture {
	c := &retryCacheFixture{testNamespace: newTestNamespace(t), now: 1 << 40}
	c.mustApply(&op.BeginEpoch{Head: op.Head{Time: c.now}, Number: 1})
	c.mustApply(RetryCacheLimits{Capacity: capacity, ExpiryMS: dfs.RetryCacheLifetimeMS}.NewOp(c.now))
	return c
}

func TestFloodEvictsOnlyItsUsersResults(t *testing.T) {
	const capacity, alice, bob = 2 * heavyUserEntries, 1, 2
	for _, clients := range []int32{1, 3 * capacity} {
		c := newSmallRetryCache(t, capacity)
		quiet, _ := c.applyCall(alice, 0, 5)
		first, _ := c.applyCall(bob, 0, 0)
		for i := range int32(3 * capacity) {
			c.now++
			_, err := c.applyCall(bob, uint16(i%clients), 1+i)
			require.NoError(t, err)
		}
		require.True(t, c.isCached(quiet))
		quiet.Call--
		require.NoError(t, c.s.CheckCallNotEvicted(quiet, false), "a retry that never arrived before")
		require.False(t, c.isCached(first))
		require.Error(t, c.s.CheckCallNotEvicted(first, false))
		next := protocol.CallID{Client: first.Client, Call: 4 * capacity}
		require.NoError(t, c.s.CheckCallNotEvicted(next, clients > 1))
		require.NoError(t, c.s.CheckInvariants())
	}
}

func TestEvictedCallIsNotAppliedAgain(t *testing.T) {
	c := newSmallRetryCache(t, 2)
	numbers := []int32{math.MaxInt32, math.MaxInt32 - 1, 0, 1, 2}
	for _, number := range numbers {
		_, err := c.applyCall(1, 1, number)
		require.NoError(t, err)
	}
	for _, number := range numbers[:3] {
		_, err := c.applyCall(1, 1, number)
		require.ErrorContains(t, err, "may already have been executed")
	}
}

// Under any load, a recent call is cached or refused, an old one is forgotten, and a NameNode that
// loaded an fsimage evicts the same entries.
func TestRetryCacheRemembersEveryRecentCall(t *testing.T) {
	const capacity = 20
	rng := rand.New(rand.NewPCG(3, 4))
	c := newSmallRetryCache(t, capacity)
	other := *c
	other.testNamespace = newTestNamespace(t)
	times := map[protocol.CallID]int64{}
	for i := range int32(6000) {
		if i%500 == 0 {
			other.s = saveAndReloadImage(t, c.s)
			require.NoError(t, c.s.CheckInvariants())
			for id, at := range times {
				if c.now-at <= dfs.RetryCacheLifetimeMS {
					require.True(t, c.isCached(id) || c.s.CheckCallNotEvicted(id, false) != nil)
				}
			}
		}
		user, client := byte(rng.IntN(3)), uint16(rng.IntN(30))
		if i >= 3000 {
			user, client = 3, 0
		}
		c.now += rng.Int64N(600)
		other.now = c.now
		id, err := c.applyCall(user, client, i)
		require.NoError(t, err)
		times[id] = c.now
		_, _ = other.applyCall(user, client, i)
		require.Equal(t, c.s.Digest(), other.s.Digest())
		require.LessOrEqual(t, c.s.retry.entries.Len(), 2*capacity+4+2*600)
	}
	for id := range times {
		if id.Call < 3000 {
			require.NoError(t, c.s.CheckCallNotEvicted(id, false))
		}
	}
}
