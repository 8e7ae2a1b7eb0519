package netlimit_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/internal/wire/netlimit"
)

// fakeConn is a connection that only records Close.
type fakeConn struct{ closed bool }

func (c *fakeConn) Close() error {
	c.closed = true
	return nil
}

// slotsFixture opens fake connections against a connection limit, one millisecond apart.
type slotsFixture struct {
	t *testing.T
	*netlimit.Slots
}

func (f slotsFixture) connect() (*netlimit.Slot, *fakeConn) {
	time.Sleep(time.Millisecond)
	l := new(fakeConn)
	return f.Acquire(l), l
}

// A port full of idle clients accepts every new connection, and evicts the one that has been idle
// longest.
func TestIdleClientsAreEvictedForNewOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := slotsFixture{t, netlimit.NewSlots(8)}
		var lines []*fakeConn
		for i := range 100 {
			place, l := p.connect()
			require.NotNil(t, place)
			lines = append(lines, l)
			for k, other := range lines {
				require.Equal(t, k <= i-8, other.closed, "connection %d after %d", k, i)
			}
		}
		require.Equal(t, 8, p.InUse())
		require.EqualValues(t, 92, p.EvictedCount())
	})
}

// Connections with active requests are not evicted, but an eighth of the slots stays reserved for
// new connections and priority requests.
func TestPriorityConnsCanUseReservedSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := slotsFixture{t, netlimit.NewSlots(16)}
		busy := true
		var held []*netlimit.Slot
		for range 14 {
			place, _ := p.connect()
			place.Busy = func() bool { return busy }
			require.True(t, place.Admit(false, 10*time.Second))
			held = append(held, place)
		}
		for range 50 { // the reserved slots accept new connections but no normal requests
			place, _ := p.connect()
			require.False(t, place.Admit(false, time.Second), "the reserve is not for it")
		}
		vital, _ := p.connect()
		require.True(t, vital.Admit(true, netlimit.Forever))
		second, _ := p.connect()
		require.True(t, second.Admit(true, netlimit.Forever))
		refused, _ := p.connect()
		require.Nil(t, refused, "all places are held")

		time.Sleep(11 * time.Second)
		refused, _ = p.connect()
		require.Nil(t, refused, "the server works for those whose time is over")
		busy = false
		held[0].DeferEviction(10 * time.Second) // mark the first connection as recently active
		late, _ := p.connect()
		require.True(t, late.Admit(false, 10*time.Second))
		require.False(t, held[1].Admit(false, time.Second), "it had to go")
		require.True(t, held[0].Admit(false, time.Second))

		held[0].MarkIdle()
		vital.Release()
		vital.Release()
		require.Equal(t, 15, p.InUse())
		p.SetMax(15)
		next, _ := p.connect()
		require.NotNil(t, next)
		require.False(t, held[2].Admit(false, time.Second), "its time was over longest")

		own := new(fakeConn)
		p.AcquireOutbound(own)
		require.Equal(t, 16, p.InUse(), "what this process opens counts, and is never refused")
		require.False(t, own.closed)
	})
}

// A nil Slot means that there is no connection limit, so it accepts every request.
func TestNilSlotAdmitsEveryRequest(t *testing.T) {
	var none *netlimit.Slot
	require.True(t, none.Admit(false, time.Second))
	none.DeferEviction(time.Second)
	none.MarkIdle()
	none.Release()
}
