package ha_test

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/internal/namenode/ha"
	"redoubt/internal/test/faultfs"
	"redoubt/internal/test/long"
	"redoubt/internal/test/simnet"
	"redoubt/vfs"
)

// membershipChange is a change that an operator makes to a running group.
type membershipChange struct {
	name    string
	size    int                          // number of peers before the membership change
	prepare func(r *testGroup)           // optional setup, run before crash points are counted
	attempt func(r *testGroup) (ok bool) // tries the membership change; repeated until it returns true
}

// bootstrapPeer formats the directories of a stopped peer and returns the peer.
func (g *testGroup) bootstrapPeer(m *testPeer) *testPeer {
	m.disk = vfs.NewMem()
	_, err := ha.Bootstrap(background, m.disk, []string{"/name"}, nil, g.peerOptions(m))
	require.NoError(g.t, err)
	m.disk.SyncAll()
	return m
}

// addPeer adds one more peer to the configuration and formats its directories.
func (g *testGroup) addPeer() {
	ip := fmt.Sprint("127.0.0.", len(g.peers)+1)
	m := &testPeer{name: fmt.Sprint("nn", len(g.peers)+1), addr: ip + ":8485", host: g.net.NewHost(ip)}
	g.peers = append(g.peers, m)
	g.bootstrapPeer(m)
}

// membersKnownToLeader returns the peers in the leader's configuration, or nil if there is no
// leader.
func (g *testGroup) membersKnownToLeader() []ha.Member {
	l := g.leader()
	if l == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(background, testElectionTimeout)
	defer cancel()
	return l.node.Members(ctx)
}

// startLastPeer starts the last peer and reports whether all peers are voters with the current
// state.
func (g *testGroup) startLastPeer() bool {
	if m := g.peers[len(g.peers)-1]; m.node == nil {
		_ = g.startPeer(m) // the caller retries if a crash interrupts this start
	}
	list := g.membersKnownToLeader()
	unready := func(m ha.Member) bool { return !m.Voter || m.Applied == 0 }
	return len(list) == len(g.peers) && !slices.ContainsFunc(list, unready)
}

// tryRemovePeerFunc returns a function that tries once to remove the named peer from the Raft
// group.
func tryRemovePeerFunc(name string) func(*testGroup) bool {
	return func(r *testGroup) bool {
		l := r.leader()
		if l == nil {
			return false
		}
		ctx, cancel := context.WithTimeout(background, 4*testElectionTimeout)
		defer cancel()
		// Ignore the error: the test checks the resulting membership.
		_ = l.node.RemovePeer(ctx, name)
		list := r.membersKnownToLeader()
		return list != nil && !slices.ContainsFunc(list, func(m ha.Member) bool { return m.Name == name })
	}
}

// Power is cut at every sync of every membership change: to each peer in turn, and then to all
// peers. After the restart the group must elect a leader, have every acknowledged entry and
// complete the change.
func TestCrashDuringMembershipChange(t *testing.T) {
	for _, c := range []membershipChange{
		{"add a second member", 1, (*testGroup).addPeer, (*testGroup).startLastPeer},
		{"add a third member", 2, (*testGroup).addPeer, (*testGroup).startLastPeer},
		{"replace a disk", 3, func(r *testGroup) {
			r.killPeer(r.peers[2], simnet.Reset)
			r.bootstrapPeer(r.peers[2])
		}, (*testGroup).startLastPeer},
		{"rejoin after removal", 3, func(r *testGroup) {
			r.killPeer(r.peers[2], simnet.Reset)
			r.waitUntil("nn3 is removed", func() bool { return tryRemovePeerFunc("nn3")(r) })
		}, (*testGroup).startLastPeer},
		{"remove a follower of three", 3, nil, tryRemovePeerFunc("nn3")},
		{"remove the follower of two", 2, nil, tryRemovePeerFunc("nn2")},
		{"remove the leader of three", 3, nil, tryRemovePeerFunc("nn1")},
		{"remove the leader of two", 2, nil, tryRemovePeerFunc("nn1")},
	} {
		t.Run(c.name, func(t *testing.T) {
			// Without REDOUBT_LONG, test only a sample of the crash points, and fewer still for
			// larger groups.
			stride := long.CaseCount(3, 1)
			if c.size > 2 {
				stride = long.CaseCount(15, 1)
			}
			stride *= long.CaseCountForConcurrencyTests(5, 1)
			for _, victim := range []string{"nn1", "nn2", "nn3", ""} {
				step := 1
				for crashDuringMembershipChange(t, c, victim, step) {
					step += stride
				}
				require.True(t, step > 1 || victim == "nn3", "there was no crash point")
			}
		})
	}
}

// crashDuringMembershipChange runs c and cuts the power of the peer named victim (all peers if
// empty) at disk sync number crashAtSync. It reports whether that crash happened.
func crashDuringMembershipChange(t *testing.T, c membershipChange, victim string, crashAtSync int) (crashed bool) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		var victims []*testPeer
		left := 0 // syncs left until the simulated crash; 0 while not counting
		disks := map[*testPeer]*vfs.Mem{}
		r := newTestGroup(t, c.size)
		r.onDisk = func(op faultfs.Op) {
			mu.Lock()
			defer mu.Unlock()
			if left == 0 || op.Kind != faultfs.Sync && op.Kind != faultfs.SyncDir {
				return
			}
			left--
			if left > 0 {
				return
			}
			for _, m := range victims {
				m.host.Kill(simnet.Silent)
				disks[m] = m.disk.CrashClone(vfs.Choice{})
			}
		}
		r.startAllPeers()
		r.proposeUntilCommitted("word 1")
		if c.prepare != nil {
			c.prepare(r)
		}
		mu.Lock()
		for _, m := range r.peers {
			if victim == "" || victim == m.name {
				victims = append(victims, m)
				left = crashAtSync
			}
		}
		mu.Unlock()
		if len(victims) == 0 {
			return
		}
		what := fmt.Sprintf("victim %q at step %d: ", victim, crashAtSync)
		r.waitUntil(what+"the change ends", func() bool {
			done := c.attempt(r)
			mu.Lock()
			defer mu.Unlock()
			crashed = len(disks) > 0
			if done {
				left = 0
			}
			return done || crashed
		})
		if !crashed {
			return
		}
		for _, m := range victims {
			if m.node != nil {
				_ = m.node.Close() // the peer has already crashed; Close only stops its goroutines
			}
			m.setNodeAndStateMachine(nil, nil)
			m.disk = disks[m]
		}
		<-time.After(3 * testElectionTimeout) // a leader without a majority steps down
		for _, m := range victims {
			m.host = r.net.NewHost(strings.TrimSuffix(m.addr, ":8485"))
			require.NoError(t, r.startPeer(m), what)
		}
		r.waitUntil(what+"a leader is elected", func() bool { return r.leader() != nil })
		r.waitUntil(what+"the change is complete", func() bool { return c.attempt(r) })
		r.proposeUntilCommitted("word 2")
		require.Equal(t, numberedEntries(1, 2), r.leader().state.copyEntries(), what)
		r.close()
	})
	return crashed
}

// A new peer that the leader cannot reach is not promoted, because as a voter it would break the
// quorum.
func TestUnreachableMemberIsNotPromoted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestGroup(t, 1)
		r.startAllPeers()
		r.addPeer()
		m := r.peers[1]
		opt := r.peerOptions(m)
		opt.Listen = "127.0.0.2:1" // makes the peer unreachable, as if behind a firewall
		node, err := ha.Open(background, r.journalOptions(m, new(raftStateMachine)), opt)
		require.NoError(t, err)
		defer node.Close()
		<-time.After(20 * testElectionTimeout)
		r.proposeUntilCommitted("word 1")
		require.Equal(t, 1, r.countVoters())
	})
}

// A removal that would leave the group without a quorum is refused.
func TestPeerRemovalThatBreaksQuorumIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestGroup(t, 3)
		r.startAllPeers()
		r.killPeer(r.peers[2], simnet.Reset)
		for _, name := range []string{"nn1", "nn2"} {
			require.ErrorContains(t, r.peers[0].node.RemovePeer(background, name), "start or remove nn3")
		}
		r.proposeUntilCommitted("word 1")
	})
}

// Bootstrap waits until another NameNode has started and been elected leader.
func TestBootstrapWaitsForLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestGroup(t, 3)
		r.startAllPeers()
		r.proposeUntilCommitted("word 1")
		r.waitForPeersToConverge()
		for _, m := range r.peers {
			r.killPeer(m, simnet.Reset)
		}
		var wg sync.WaitGroup
		wg.Go(func() { r.bootstrapPeer(r.peers[2]) })
		for _, m := range r.peers[:2] {
			<-time.After(10 * testElectionTimeout)
			require.NoError(t, r.startPeer(m))
		}
		wg.Wait()
		r.waitUntil("all vote", r.startLastPeer)
		require.Equal(t, numberedEntries(1, 1), r.waitForPeersToConverge())
	})
}

// A replacement JournalNode joins the Raft group only after its predecessor has stopped.
func TestNewJournalNodeWaitsForOldOneToStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestGroup(t, 3)
		r.journal = "nn3"
		r.startAllPeers()
		r.proposeUntilCommitted("word 1")
		old := r.peers[2]
		r.peers[2] = &testPeer{name: "nn3", addr: "127.0.0.4:8485", host: r.net.NewHost("127.0.0.4")}
		var wg sync.WaitGroup
		wg.Go(func() { r.bootstrapPeer(r.peers[2]) })
		<-time.After(10 * testElectionTimeout)
		r.killPeer(old, simnet.Reset)
		wg.Wait()
		r.waitUntil("all vote", r.startLastPeer)
		r.killPeer(r.leader(), simnet.Reset)
		r.proposeUntilCommitted("word 2")
		require.Equal(t, numberedEntries(1, 2), r.waitForPeersToConverge())
	})
}

func TestPeerCountsOnlyFromPromotionToRemoval(t *testing.T) {
	runGroupTest(t, func(t *testing.T, g *testGroup) {
		leader := g.peers[0].node
		_, err := leader.RequestAdmission("nn4", 0, true)
		require.ErrorContains(t, err, "earlier Raft group")
		admit := func(lag uint64, otherVoters int) {
			t.Helper()
			voter, err := leader.RequestAdmission("nn4", leader.Raft().LastIndex()-lag, false)
			require.NoError(t, err)
			require.Equal(t, otherVoters == 3, voter)
			require.Len(t, leader.OtherVoters(), otherVoters)
		}
		admit(0, 2)
		admit(1, 2) // it lacks the entry that added it
		g.writeNumberedEntries(1, 70)
		admit(70, 2)
		admit(0, 3)
		require.NoError(t, leader.RemovePeer(background, "nn4"))
		require.Len(t, leader.OtherVoters(), 2)
	})
}

// A NameNode that starts replaces its listener, which resets the connections that it has accepted.
// Neither that nor any other brief fault makes Bootstrap give up, whichever requests it hits.
func TestBootstrapOutlastsFailedConnections(t *testing.T) {
	faults := map[string]func(context.Context) (net.Conn, error){
		"hang-up": func(context.Context) (net.Conn, error) {
			local, remote := net.Pipe()
			return local, remote.Close()
		},
		"no route": func(context.Context) (net.Conn, error) {
			return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.EHOSTUNREACH}
		},
		"silence": func(context.Context) (net.Conn, error) {
			local, _ := net.Pipe()
			return local, nil
		},
	}
	synctest.Test(t, func(t *testing.T) {
		r := newTestGroup(t, 2)
		r.startAllPeers()
		m := &testPeer{name: "nn3", addr: "127.0.0.3:8485", host: r.net.NewHost("127.0.0.3")}
		for name, fail := range faults {
			lengths := []int64{1, 2, 4}
			if name != "hang-up" { // a peer that always hangs up is misconfigured
				lengths = append(lengths, 100)
			}
			for _, length := range lengths {
				for first := range int64(3) {
					opt := r.peerOptions(m)
					delete(opt.Peers, "nn2")
					var dials atomic.Int64
					opt.Net.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
						if n := dials.Add(1) - 1; n >= first && n < first+length {
							return fail(ctx)
						}
						return m.host.Dial(ctx, addr)
					}
					_, err := ha.Bootstrap(background, vfs.NewMem(), []string{"/name"}, nil, opt)
					assert.NoError(t, err, "%s on %d connections, after %d", name, length, first)
				}
			}
		}
	})
}
