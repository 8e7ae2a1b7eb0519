package ha_test

import (
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"redoubt/editlog"
	"redoubt/internal/namenode/ha"
	"redoubt/internal/namenode/journal"
	"redoubt/internal/test/faultfs"
	"redoubt/internal/test/simnet"
)

// setSyncLatencies makes each edit log sync of peer i take latencies[i], and returns a counter of
// all syncs for each peer. The hard state is synced without delay: that happens under a mutex, and
// virtual time stops while another goroutine waits for a mutex.
func (g *testGroup) setSyncLatencies(latencies ...time.Duration) (syncs []*atomic.Int64) {
	for i, m := range g.peers {
		n := new(atomic.Int64)
		syncs = append(syncs, n)
		m.faults.SetHook(func(op faultfs.Op) faultfs.Fault {
			if op.Kind == faultfs.Sync {
				n.Add(1)
			}
			if op.Kind == faultfs.Sync && strings.Contains(op.Name, "edits_") {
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

func TestCommitWaitsForAFollowersSync(t *testing.T) {
	runGroupTest(t, func(t *testing.T, g *testGroup) {
		const latency = 20 * time.Millisecond
		g.setSyncLatencies(0, latency, latency)
		start := time.Now()
		g.proposeUntilCommitted("now")
		require.GreaterOrEqual(t, time.Since(start), latency)
	})
}

func TestNewLeaderAppliesEarlierTermsBeforeItServes(t *testing.T) {
	runGroupTest(t, func(t *testing.T, g *testGroup) {
		for _, m := range g.peers {
			m.faults.SetHook(func(op faultfs.Op) (none faultfs.Fault) {
				if op.Kind == faultfs.Sync && strings.Contains(op.Name, "edits_") {
					<-time.After(10 * time.Millisecond)
				}
				return none
			})
		}
		old := g.peers[0].node
		term := old.LeaderTerm()
		g.proposeUntilCommitted("now")
		g.killPeer(g.peers[0], simnet.Reset)
		g.waitUntil("a leader", func() bool { return g.leader() != nil })
		leader := g.leader()
		require.Contains(t, leader.state.copyEntries(), "now")
		require.NoError(t, leader.node.ConfirmTerm(background, leader.node.LeaderTerm()))
		require.Error(t, leader.node.ConfirmTerm(background, term))
	})
}

func TestLeaderWithoutQuorumAcknowledgesNothing(t *testing.T) {
	runGroupTest(t, func(t *testing.T, g *testGroup) {
		leader, floors := g.peers[0].node, journal.Floors{BlockID: 1, GenStamp: 1}
		for _, m := range g.peers[1:] {
			require.Error(t, m.node.SetFloors(background, floors))
			g.killPeer(m, simnet.Reset)
		}
		done := make(chan error, 2)
		go func() { done <- leader.SetFloors(background, floors) }()
		go func() { done <- leader.ConfirmLeadership(background) }()
		_, _, err := leader.Propose(background, []byte("now"))
		require.ErrorIs(t, err, ha.ErrOutcomeUnknown)
		require.Error(t, <-done)
		require.Error(t, <-done)
	})
}

func TestLeaderWithFailedDiskIsReplaced(t *testing.T) {
	runGroupTest(t, func(t *testing.T, g *testGroup) {
		old := g.peers[0]
		old.faults.SetHook(faultfs.FailAt(0, true))
		_, _, err := old.node.Propose(background, []byte("now"))
		require.Error(t, err)
		g.waitUntil("another leader", func() bool { return g.leaderOtherThan(old) != nil })
		require.Error(t, old.node.ConfirmLeadership(background))
	})
}

// A NameNode closes its node only after a running activation has ended, which may await a future.
func TestFailedDiskEndsAbandonedFuturesBeforeClose(t *testing.T) {
	runGroupTest(t, func(t *testing.T, g *testGroup) {
		leader := g.peers[0]
		leader.faults.SetHook(faultfs.FailAt(0, true))
		_, _, err := leader.node.Propose(background, []byte("now"))
		require.Error(t, err)

		select {
		case <-leader.node.RaftDone():
		case <-time.After(time.Minute):
			t.Fatal("the futures would stay pending")
		}
	})
}

func newNoop(index, term uint64) journal.Entry {
	return journal.Entry{Entry: editlog.Entry{Index: index, Term: term, Kind: journal.KindNoop}}
}

// A follower acknowledges the entries that it finds in its log without storing them again.
func TestDeposedLeaderFindsOnlyEntriesItHasSynced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newTestGroup(t, 1)
		log, at := g.openLog(g.peers[0])
		store, _ := ha.OpenLogStore(log)
		g.setSyncLatencies(time.Millisecond)
		require.NoError(t, log.AppendAsync(newNoop(at+1, 1)))
		require.NoError(t, store.GetLog(at+1, new(raft.Log)))
		last, _ := log.LastEntry()
		require.Equal(t, at+1, last)

		g.peers[0].faults.SetHook(func(faultfs.Op) faultfs.Fault {
			<-time.After(time.Millisecond)
			return faultfs.Fault{Err: syscall.EIO}
		})
		require.NoError(t, log.AppendAsync(newNoop(at+2, 1)))
		require.Error(t, store.GetLog(at+2, new(raft.Log)))
		require.Error(t, store.StoreLog(&raft.Log{Index: at + 2, Term: 2, Type: raft.LogNoop}))
	})
}
