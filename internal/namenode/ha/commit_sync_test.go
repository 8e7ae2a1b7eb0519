package ha_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/internal/namenode/journal"
	"redoubt/vfs/faultfs"
)

// setSyncLatencies makes each disk sync of peer i take latencies[i], and returns a sync counter for
// each peer.
func (g *testGroup) setSyncLatencies(latencies ...time.Duration) (syncs []*atomic.Int64) {
	for i, m := range g.peers {
		n := new(atomic.Int64)
		syncs = append(syncs, n)
		m.faults.SetHook(func(op faultfs.Op) faultfs.Fault {
			if op.Kind == faultfs.Sync {
				n.Add(1)
				<-time.After(latencies[i])
			}
			return faultfs.Fault{}
		})
	}
	return syncs
}

// A single edit costs each peer one sync. The syncs run in parallel, so the caller waits for one
// sync and one round trip. The slowest of three disks causes no delay unless it is the leader's.
func TestCommitWaitsForOneDiskSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ms, roundTrip = time.Millisecond, time.Millisecond // a bound on the network round trip, shorter than a disk sync
		r := newTestGroup(t, 3)
		r.startAllPeers()
		require.Same(t, r.peers[0], r.leader())
		for _, c := range []struct{ leader, second, third, want time.Duration }{
			{4 * ms, 4 * ms, 4 * ms, 4*ms + roundTrip},
			{4 * ms, 4 * ms, 40 * ms, 4*ms + roundTrip},
			{40 * ms, 4 * ms, 4 * ms, 40 * ms},
		} {
			r.setSyncLatencies(0, 0, 0)
			r.proposeUntilCommitted("a while ago")
			<-time.After(journal.DefaultSyncMarkerDelay + 10*ms) // let the journal's background syncs finish first
			syncs := r.setSyncLatencies(c.leader, c.second, c.third)
			begun := time.Now()
			_, _, err := r.peers[0].node.Propose(background, []byte("now"))
			require.NoError(t, err)
			require.LessOrEqual(t, time.Since(begun), c.want, "%v", c)
			for i, n := range syncs {
				require.LessOrEqual(t, n.Load(), int64(1), "member %d, %v", i, c)
			}
			<-time.After(60 * ms)
		}
		r.close()
	})
}

// The leader replicates entries before its own disk has them, so two followers can form a majority
// without it. Such an entry must not be applied until the leader has synced it too: after a power
// failure of the leader, one follower could hold the only copy.
func TestLeaderAppliesOnlyEntriesItHasSynced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestGroup(t, 3)
		r.startAllPeers()
		r.proposeUntilCommitted("before")
		r.waitForPeersToConverge()
		r.setSyncLatencies(testElectionTimeout, 0, 0)
		done := make(chan error, 1)
		go func() {
			_, _, err := r.peers[0].node.Propose(background, []byte("now"))
			done <- err
		}()
		<-time.After(testElectionTimeout / 2)
		require.Empty(t, done)
		for _, m := range r.peers {
			require.Equal(t, []string{"before"}, m.state.copyEntries(), m.name)
		}
		require.NoError(t, <-done)
		require.Equal(t, []string{"before", "now"}, r.waitForPeersToConverge())
		r.close()
	})
}
