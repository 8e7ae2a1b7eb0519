package ha_test

import (
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/internal/namenode/ha"
	"redoubt/internal/test/simnet"
)

// skipRacyAddressChange skips a test under the race detector.
// Changing a peer's address triggers a harmless data race in hashicorp/raft 1.8.0
// (updateLastAppended).
func skipRacyAddressChange(t *testing.T) {
	info, ok := debug.ReadBuildInfo()
	if ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		t.Skip("a change of a member's address has a harmless race in hashicorp/raft")
	}
}

// reassignAddresses kills all peers and gives them the IP addresses with the listed last octets.
func (g *testGroup) reassignAddresses(lastOctets string) {
	for _, m := range g.peers {
		if m.node != nil {
			g.killPeer(m, simnet.Reset)
		}
	}
	for i, last := range strings.Fields(lastOctets) {
		g.peers[i].addr, g.peers[i].host = "127.0.0."+last+":8485", g.net.NewHost("127.0.0."+last)
	}
}

// A Raft group keeps working and records the new addresses when all peers change or swap addresses,
// as containers do at each start.
func TestAllPeersChangeAddress(t *testing.T) {
	skipRacyAddressChange(t)
	for _, to := range []string{"2 1 3", "2 3 1", "11 12 13", "3 12 2"} {
		synctest.Test(t, func(t *testing.T) {
			r := newTestGroup(t, 3)
			r.startAllPeers()
			r.writeNumberedEntries(1, 5)
			r.reassignAddresses(to)
			for _, m := range r.peers {
				require.NoError(t, r.startPeer(m), to)
			}
			r.proposeUntilCommitted("word 6")
			r.waitUntil("all vote at their new addresses "+to, func() bool {
				l := r.leader()
				if l == nil {
					return false
				}
				known := l.node.Members(background)
				require.Len(t, known, 3, "no peer is removed from the Raft group")
				return !slices.ContainsFunc(r.peers, func(m *testPeer) bool {
					return !slices.ContainsFunc(known, func(k ha.Member) bool { return k.Name == m.name && k.Addr == m.addr && k.Voter })
				})
			})
			r.proposeUntilCommitted("word 7")
			require.Equal(t, numberedEntries(1, 7), r.waitForPeersToConverge())
			r.close()
		})
	}
}

// Peers that have swapped their addresses do not wait for an election timeout at startup.
func TestLeaderIsElectedBeforeTimeoutAtNewAddresses(t *testing.T) {
	skipRacyAddressChange(t)
	synctest.Test(t, func(t *testing.T) {
		r := newTestGroup(t, 3)
		r.electionTimeout = ha.DefaultElectionTimeout
		r.startAllPeers()
		r.writeNumberedEntries(1, 3)

		r.reassignAddresses("2 3 1")
		began := time.Now()
		for _, m := range r.peers {
			require.NoError(t, r.startPeer(m))
		}
		r.waitUntil("a leader is elected", func() bool { return r.leader() != nil })
		require.Less(t, time.Since(began), r.electionTimeout)
		r.close()
	})
}

// Only an active NameNode records new addresses. So a JournalNode that is elected first must find
// the NameNodes without that, or it could never transfer leadership.
func TestElectedJournalNodeFindsNameNodesAtNewAddresses(t *testing.T) {
	skipRacyAddressChange(t)
	for _, to := range []string{"2 1 3", "2 3 1", "11 12 13"} {
		synctest.Test(t, func(t *testing.T) {
			r := newTestGroup(t, 3)
			r.journal = "nn3"
			r.startAllPeers()
			r.proposeUntilCommitted("word 1")
			lagging, journal := r.peers[1], r.peers[2]
			r.killPeer(lagging, simnet.Reset)
			r.writeNumberedEntries(2, 5)

			// Of these two, only the JournalNode has all entries, so it must win the election.
			r.reassignAddresses(to)
			require.NoError(t, r.startPeer(journal), to)
			require.NoError(t, r.startPeer(lagging), to)
			r.waitUntil("the NameNode leads at "+to, func() bool { return r.leader() == lagging })

			r.proposeUntilCommitted("word 6")
			require.Equal(t, numberedEntries(1, 6), r.waitForPeersToConverge())
			r.close()
		})
	}
}

// Two of five peers are not a majority, even if they have the addresses of two others.
func TestPeerAtOldAddressIsNotCountedTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestGroup(t, 5)
		r.startAllPeers()
		r.writeNumberedEntries(1, 5)
		r.waitForPeersToConverge()
		r.reassignAddresses("3 4 11 12 13")
		require.NoError(t, r.startPeer(r.peers[0]))
		require.NoError(t, r.startPeer(r.peers[1]))
		term := r.peers[0].node.Role().Term
		for range 200 {
			<-time.After(testElectionTimeout / 10)
			require.Nil(t, r.leader())
		}
		require.Equal(t, term, r.peers[0].node.Role().Term, "no peer has found a majority for an election")
		r.close()
	})
}

func TestVoteDoesNotPassToNextOwnerOfAddress(t *testing.T) {
	runGroupTest(t, func(t *testing.T, g *testGroup) {
		first, second, voter := g.peers[0], g.peers[1], g.peers[2].node
		require.True(t, voter.RequestVote(t, first.node, first.addr, 100))
		require.False(t, voter.RequestVote(t, second.node, first.addr, 100))
	})
}

func TestPeerAtOldAddressDoesNotReportForItsOwner(t *testing.T) {
	runGroupTest(t, func(t *testing.T, g *testGroup) {
		old := g.peers[1]
		g.killPeer(old, simnet.Reset)
		g.bootstrapPeer(old)
		// The replacement listens, but cannot reach the leader to be admitted.
		opt := g.peerOptions(old)
		opt.Peers = map[string]string{old.name: old.addr}
		node, err := ha.Open(background, g.journalOptions(old, new(raftStateMachine)), opt)
		require.NoError(t, err)
		defer node.Close()
		require.ErrorContains(t, g.peers[0].node.RemovePeer(background, "nn3"), "start or remove nn2")
		g.proposeUntilCommitted("after")
	})
}
