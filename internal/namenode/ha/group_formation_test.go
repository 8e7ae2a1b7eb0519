package ha_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/ha"
	"redoubt/internal/namenode/journal"
	"redoubt/internal/test/simnet"
	"redoubt/vfs"
)

// reformatPeer gives a peer a new disk with a new namespace and the old cluster ID, like format
// -clusterid.
func (g *testGroup) reformatPeer(m *testPeer) {
	m.disk = vfs.NewMem()
	info := dfs.ClusterInfo{ClusterID: cluster.ClusterID, PoolID: "BP-of-" + m.name}
	require.NoError(g.t, journal.Format(m.disk, []string{"/name"}, info, false))
}

// startPeerAsync starts a peer in the background. The channel receives the result.
func (g *testGroup) startPeerAsync(m *testPeer) <-chan error {
	done := make(chan error, 1)
	ctx, cancel := context.WithCancel(background)
	g.t.Cleanup(cancel)
	go func() {
		state := new(raftStateMachine)
		node, err := ha.Open(ctx, g.journalOptions(m, state), g.peerOptions(m))
		if err == nil {
			m.setNodeAndStateMachine(node, state)
		}
		done <- err
	}()
	return done
}

// newStoppedRaftGroup returns a Raft group of three that has committed one entry and then stopped.
func newStoppedRaftGroup(t *testing.T, journalNodeName string) *testGroup {
	r := newTestGroup(t, 3)
	r.journal = journalNodeName
	r.startAllPeers()
	r.proposeUntilCommitted("word 1")
	r.waitForPeersToConverge()
	for _, m := range r.peers {
		r.killPeer(m, simnet.Reset)
	}
	return r
}

// A reformatted NameNode does not start a second cluster while its peers are down, and fails when
// they return.
func TestReformattedNameNodeStartsNoSecondCluster(t *testing.T) {
	for _, c := range []struct {
		name, journal string
		index         int
		partitioned   bool
	}{
		{"first, with a JournalNode", "nn3", 0, false},
		{"second, with a JournalNode", "nn3", 1, false},
		{"second of three", "", 1, false},
		{"first of three, partitioned", "", 0, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newStoppedRaftGroup(t, c.journal)
				m := r.peers[c.index]
				r.net.SetPartitioned(strings.TrimSuffix(m.addr, ":8485"), simnet.AllHosts, c.partitioned)
				r.reformatPeer(m)
				done := r.startPeerAsync(m)
				<-time.After(100 * testElectionTimeout)
				require.Empty(t, done, "the reformatted peer must not finish starting")
				for _, other := range r.peers {
					if other != m {
						require.NoError(t, r.startPeer(other))
					}
				}
				r.healPartitions()
				refusal := <-done
				require.ErrorContains(t, refusal, "can't bootstrap a Raft group")
				require.False(t, journal.IsUnformattedError(refusal), "the advice would be to format")
				r.proposeUntilCommitted("word 2")
				require.NoError(t, r.startPeer(r.bootstrapPeer(m)))
				require.Equal(t, numberedEntries(1, 2), r.waitForPeersToConverge())
			})
		})
	}
}

// Of two NameNodes that are formatted and started together, exactly one starts the cluster, even if
// they can reach only the JournalNode and not each other.
func TestOnlyOneFormattedPeerStartsGroup(t *testing.T) {
	for _, journal := range []string{"", "nn3"} {
		for _, partitioned := range []bool{false, true} {
			t.Run(fmt.Sprintf("JournalNode %q, partitioned %v", journal, partitioned), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					r := newTestGroup(t, 3)
					r.journal = journal
					r.net.SetPartitioned("127.0.0.1", "127.0.0.2", partitioned)
					r.reformatPeer(r.peers[0])
					r.reformatPeer(r.peers[1])
					first := r.startPeerAsync(r.peers[0])
					second := r.startPeerAsync(r.peers[1])
					require.False(t, r.startPeerWithoutData(r.peers[2]))
					errs := []error{<-first, <-second}
					require.True(t, (errs[0] == nil) != (errs[1] == nil), "%v", errs)
					r.proposeUntilCommitted("word 1")
				})
			})
		}
	}
}

// A NameNode other than the first can start the Raft group, once running bootstrapStandby on a peer
// gives it a majority.
func TestSecondNameNodeCanStartRaftGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestGroup(t, 3)
		r.reformatPeer(r.peers[1])
		done := r.startPeerAsync(r.peers[1])
		require.NoError(t, r.startPeer(r.bootstrapPeer(r.peers[0])))
		require.NoError(t, <-done)
		r.proposeUntilCommitted("word 1")
		require.Equal(t, numberedEntries(1, 1), r.waitForPeersToConverge())
	})
}

// While no peer runs, a reformatted first NameNode starts a new cluster. It stops serving as soon
// as it reaches a peer of the old cluster, which continues.
func TestReformattedNameNodeStopsWhenOldPeersReturn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newStoppedRaftGroup(t, "")
		m := r.peers[0]
		r.reformatPeer(m)
		require.NoError(t, r.startPeer(m))
		r.proposeUntilCommitted("in the wrong cluster")
		for _, other := range r.peers[1:] {
			require.NoError(t, r.startPeer(other))
		}
		r.waitUntil("it stops serving", func() bool { return !m.node.Role().IsLeader })
		require.ErrorContains(t, m.node.HistoryConflictError(), "was formatted separately")
		_, _, err := m.node.Propose(background, []byte("refused"))
		require.ErrorContains(t, err, "different histories")
		r.proposeUntilCommitted("word 2")
		require.Equal(t, numberedEntries(1, 2), r.leader().state.copyEntries())
		require.Len(t, r.leader().node.DescribeDivergedPeers(), 1)

		for _, other := range r.peers[1:] {
			r.killPeer(other, simnet.Reset)
		}
		<-time.After(20 * testElectionTimeout)
		require.Nil(t, r.leader(), "clients must not fail over to the other namespace")
	})
}

// One NameNode runs the leave-group command, and its former peers are then started by mistake. The
// two Raft groups share DataNodes, so both stop serving until the former peers are wiped.
func TestTwoRaftGroupsSharingDataNodesStopServing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newStoppedRaftGroup(t, "")
		m := r.peers[2]
		require.NoError(t, ha.LeaveGroup(m.disk, []string{"/name"}, nil, m.name))
		directories := r.journalOptions(m, new(raftStateMachine))
		directories.LeaveGroup = true
		j, err := journal.Open(background, directories)
		require.NoError(t, err)
		_, _, err = j.Propose(background, []byte("word 2"))
		require.NoError(t, err)
		require.NoError(t, j.Close())
		require.NoError(t, r.startPeer(m))
		r.proposeUntilCommitted("word 3")

		for _, other := range r.peers[:2] {
			require.NoError(t, r.startPeer(other))
		}
		<-time.After(20 * testElectionTimeout)
		require.Nil(t, r.leader())
		for _, m := range r.peers {
			require.ErrorContains(t, m.node.HistoryConflictError(), "another Raft group of this cluster")
		}

		done := make(chan *testPeer)
		for _, other := range r.peers[:2] {
			r.killPeer(other, simnet.Reset)
			go func() { done <- r.bootstrapPeer(other) }()
		}
		for range 2 {
			require.NoError(t, r.startPeer(<-done))
		}
		r.proposeUntilCommitted("word 4")
		require.Equal(t, numberedEntries(1, 4), r.waitForPeersToConverge())
	})
}

// LeaveGroup works whatever hard state it finds, and although the power fails during the next start.
func TestLeaveGroupFoundsGroupFromAnyState(t *testing.T) {
	startAndKill := func(g *testGroup, m *testPeer) {
		require.NoError(g.t, g.startPeer(m))
		g.killPeer(m, simnet.Reset)
	}
	loseHardState := func(g *testGroup, m *testPeer) { m.removeFilesWithPrefix(g.t.(*testing.T), "vote") }
	leave := func(g *testGroup, m *testPeer) {
		require.NoError(g.t, ha.LeaveGroup(m.disk, []string{"/name"}, nil, m.name))
	}
	runStandalone := func(g *testGroup, m *testPeer) {
		opt := g.journalOptions(m, new(raftStateMachine))
		opt.LeaveGroup = true
		j, err := journal.Open(background, opt)
		require.NoError(g.t, err)
		_, _, err = j.Propose(background, []byte("word 1"))
		require.NoError(g.t, errors.Join(err, j.Close()))
	}
	copyFromPeer := func(g *testGroup, m *testPeer) { m.disk = g.peers[0].disk.CrashClone(vfs.Choice{}) }
	for name, history := range map[string][]func(*testGroup, *testPeer){
		"voter":            nil,
		"copy of another":  {copyFromPeer},
		"lost":             {loseHardState},
		"joining":          {loseHardState, startAndKill},
		"founding":         {leave},
		"standalone":       {runStandalone},
		"standalone, lost": {runStandalone, loseHardState},
		"only voter":       {leave, startAndKill},
		"only voter, lost": {leave, startAndKill, loseHardState},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newStoppedRaftGroup(t, "")
				m := g.peers[1]
				for _, event := range history {
					event(g, m)
				}
				before := journal.PeekHardState(m.disk, []string{"/name"}, nil)
				leave(g, m)
				left := m.disk
				for point, crashed := 0, name == "voter"; crashed; point++ {
					m.disk = left.CrashClone(vfs.Choice{})
					m.disk.StopAfter(m.disk.Steps() + point)
					if g.startPeer(m) == nil {
						crashed = false
						g.killPeer(m, simnet.Reset)
					}
					m.disk = m.disk.CrashClone(vfs.Choice{})
					require.NoError(t, g.startPeer(m))
					g.proposeUntilCommitted("word 2")
					require.Equal(t, numberedEntries(1, 2), m.state.copyEntries(), "crash point %d", point)
					g.killPeer(m, simnet.Reset)
				}
				m.disk = left.CrashClone(vfs.Choice{})
				require.NoError(t, g.startPeer(m))
				g.proposeUntilCommitted("word 2")
				require.NoError(t, g.startPeer(g.bootstrapPeer(g.peers[2])))
				require.Equal(t, numberedEntries(1, 2), g.waitForPeersToConverge())
				for line := range strings.Lines(journal.PeekHardState(m.disk, []string{"/name"}, nil)) {
					if strings.HasPrefix(line, "id=") || strings.HasPrefix(line, "group=") {
						require.NotContains(t, before, line)
					}
				}
			})
		})
	}
}

// Of several NameNodes that have left their group, only the first to start founds a new one.
func TestLeaveGroupOnEveryPeerFoundsOneGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newStoppedRaftGroup(t, "")
		for _, m := range g.peers {
			require.NoError(t, ha.LeaveGroup(m.disk, []string{"/name"}, nil, m.name))
		}
		require.NoError(t, g.startPeer(g.peers[2]))
		for _, m := range g.peers[:2] {
			require.ErrorContains(t, g.startPeer(m), "the group of nn3 exists")
		}
		g.proposeUntilCommitted("word 2")
	})
}
