package ha_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/ha"
	"redoubt/internal/test/simnet"
	"redoubt/vfs"
)

func numberedEntries(from, to int) (list []string) {
	for i := from; i <= to; i++ {
		list = append(list, fmt.Sprint("word ", i))
	}
	return list
}

func (g *testGroup) writeNumberedEntries(from, to int) {
	for _, word := range numberedEntries(from, to) {
		g.proposeUntilCommitted(word)
	}
}

// Three peers elect a leader in less than an election timeout, both when new and after all were
// down.
func TestLeaderIsElectedAtStartupBeforeTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestGroup(t, 3)
		r.electionTimeout = ha.DefaultElectionTimeout
		began := time.Now()
		r.startAllPeers()
		require.Less(t, time.Since(began), 300*time.Millisecond)
		r.writeNumberedEntries(1, 3)
		for _, m := range r.peers {
			r.killPeer(m, simnet.Reset)
		}
		for _, m := range r.peers {
			require.NoError(t, r.startPeer(m))
		}
		began = time.Now()
		r.writeNumberedEntries(4, 5)
		require.Less(t, time.Since(began), 100*time.Millisecond)
		require.Equal(t, numberedEntries(1, 5), r.waitForPeersToConverge())
		r.close()
	})
}

// A standalone NameNode becomes a group of three. The leader is killed, and the others continue
// with every acknowledged entry.
func TestEntriesSurviveLeaderDeath(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestGroup(t, 3)
		r.startAllPeers()
		r.writeNumberedEntries(1, 10)
		for round := range 4 {
			old := r.leader()
			r.killPeer(old, simnet.Reset)
			began := time.Now()
			r.proposeUntilCommitted(fmt.Sprint("word ", 11+round))
			require.Less(t, time.Since(began), testElectionTimeout, "a leader whose process ended is replaced immediately")
			require.NoError(t, r.startPeer(old))
		}
		require.Equal(t, numberedEntries(1, 14), r.waitForPeersToConverge())
		r.close()
	})
}

// Failover is immediate even if the new leader has led before and has pooled connections to a
// follower that has since restarted.
func TestFastFailoverWithStalePooledConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestGroup(t, 3)
		r.startAllPeers()
		for round := range 6 {
			first := slices.Index(r.peers, r.leader())
			second, third := r.peers[(first+1)%3], r.peers[(first+2)%3]
			require.NoError(t, r.peers[first].node.TransferLeadership(background, second.name))
			r.waitUntil("the second one leads", func() bool { return r.leader() == second })
			r.killPeer(third, simnet.Reset)
			require.NoError(t, r.startPeer(third))
			r.proposeUntilCommitted(fmt.Sprint("word ", round+1))
			r.waitForPeersToConverge()
			r.killPeer(second, simnet.Reset)
			began := time.Now()
			r.waitUntil("the next leader", func() bool { return r.leader() != nil })
			require.Less(t, time.Since(began), testElectionTimeout/2, "round %d", round)
			require.NoError(t, r.startPeer(second))
		}
		require.Equal(t, numberedEntries(1, 6), r.waitForPeersToConverge())
		r.close()
	})
}

// A partitioned or paused leader is replaced. It serves no stale read, either meanwhile or when it
// returns and finds old responses in its sockets.
func TestPartitionedLeaderServesNoStaleReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestGroup(t, 3)
		r.startAllPeers()
		r.writeNumberedEntries(1, 5)
		old := r.leader()
		ip := old.addr[:len(old.addr)-len(":8485")]
		reads := make(chan int, 100_000)
		stop := make(chan struct{})
		var acked atomic.Int64
		acked.Store(5)
		// This goroutine acts as a client that keeps reading from the old leader.
		go func() {
			defer close(reads)
			for {
				select {
				case <-stop:
					return
				case <-time.After(testElectionTimeout / 20):
				}
				before := acked.Load()
				ctx, cancel := context.WithTimeout(background, testElectionTimeout)
				if old.node.ConfirmLeadership(ctx) == nil {
					reads <- len(old.state.copyEntries()) - int(before)
				}
				cancel()
			}
		}()
		for round := range 3 {
			r.net.SetPartitioned(ip, simnet.AllHosts, true)
			if round < 2 { // the last round uses a one-way partition
				r.net.SetPartitioned(simnet.AllHosts, ip, true)
			}
			began := time.Now()
			next := 6 + 3*round
			r.waitUntil("another leader", func() bool {
				l := r.leaderOtherThan(old)
				return l != nil
			})
			require.Less(t, time.Since(began), 5*testElectionTimeout)
			for i := next; i < next+3; i++ {
				r.waitUntil("written", func() bool {
					l := r.leaderOtherThan(old)
					if l == nil {
						return false
					}
					_, _, err := l.node.Propose(background, []byte(fmt.Sprint("word ", i)))
					return err == nil
				})
				acked.Store(int64(i))
			}
			r.net.SetPartitioned(ip, simnet.AllHosts, false)
			r.net.SetPartitioned(simnet.AllHosts, ip, false)
			r.waitForPeersToConverge()
			r.waitUntil("it can lead again", func() bool {
				return r.leader().node.TransferLeadership(background, old.name) == nil || old == r.leader()
			})
			r.waitUntil("it does", func() bool { return r.leader() == old })
			time.Sleep(testElectionTimeout)
		}
		close(stop)
		n := 0
		for ahead := range reads {
			require.GreaterOrEqual(t, ahead, 0, "a read that was confirmed is older than what had been acknowledged")
			n++
		}
		require.Greater(t, n, 10)
		require.Equal(t, numberedEntries(1, 14), r.waitForPeersToConverge())
		r.close()
	})
}

func (g *testGroup) leaderOtherThan(excluded *testPeer) *testPeer {
	for _, m := range g.peers {
		if m != excluded && m.node != nil && m.node.Role().IsLeader {
			return m
		}
	}
	return nil
}

// A peer that is behind the start of the leader's log installs a snapshot and continues from there.
func TestLaggingPeerInstallsSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestGroup(t, 3)
		r.startAllPeers()
		r.writeNumberedEntries(1, 5)
		away := r.peers[2]
		if r.leader() == away {
			require.NoError(t, away.node.TransferLeadership(background, "nn1"))
			r.waitUntil("another leads", func() bool {
				l := r.leader()
				return l != nil && l != away
			})
		}
		r.killPeer(away, simnet.Silent)
		for round := range 4 {
			r.writeNumberedEntries(6+5*round, 10+5*round)
			r.checkpointAllPeers()
		}
		r.restartPeersToClearEntryCaches()
		require.NoError(t, r.startPeer(away))
		r.writeNumberedEntries(26, 28)
		require.Equal(t, numberedEntries(1, 28), r.waitForPeersToConverge())
		sent := func(name string) bool {
			return strings.HasPrefix(name, "fsimage_") && slices.Contains(listNameDir(t, r.leader()), name)
		}
		require.True(t, slices.ContainsFunc(listNameDir(t, away), sent), "%v", listNameDir(t, away))
		r.killPeer(away, simnet.Reset)
		require.NoError(t, r.startPeer(away))
		require.Equal(t, numberedEntries(1, 28), r.waitForPeersToConverge())
		r.close()
	})
}

func (g *testGroup) checkpointAllPeers() {
	l := g.leader().node
	for _, m := range g.peers {
		if m.node != nil {
			require.NoError(g.t, m.node.WaitApplied(background, l.AppliedTxID()))
			_, err := m.node.Checkpoint(background)
			require.NoError(g.t, err)
		}
	}
}

func listNameDir(t *testing.T, m *testPeer) (names []string) {
	entries, err := m.disk.ReadDir("/name/current")
	require.NoError(t, err)
	for _, e := range entries {
		names = append(names, e.Name)
	}
	return names
}

// A peer with a corrupt log or fsimage is restored from the other peers. No committed entry is
// lost, even if the only other peer with that entry dies.
func TestCorruptPeerIsRestoredFromOtherPeers(t *testing.T) {
	for _, corruption := range []struct {
		name string
		do   func(t *testing.T, m *testPeer)
	}{
		{"a bit of the log", func(t *testing.T, m *testPeer) { m.flipBitInFiles(t, "edits_", 700) }},
		{"the image", func(t *testing.T, m *testPeer) { m.flipBitInFiles(t, "fsimage_", 20) }},
		{"the log", func(t *testing.T, m *testPeer) { m.removeFilesWithPrefix(t, "edits_") }},
		{"the image is gone", func(t *testing.T, m *testPeer) { m.removeFilesWithPrefix(t, "fsimage_") }},
		{"the vote", func(t *testing.T, m *testPeer) { m.flipBitInFiles(t, "vote", 3) }},
		{"the vote is gone", func(t *testing.T, m *testPeer) { m.removeFilesWithPrefix(t, "vote") }},
	} {
		t.Run(corruption.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newTestGroup(t, 3)
				r.startAllPeers()
				r.writeNumberedEntries(1, 20)
				r.waitForPeersToConverge()
				for _, m := range r.peers {
					if m == r.leader() {
						continue
					}
					r.killPeer(m, simnet.Reset)
					corruption.do(t, m)
					require.NoError(t, r.startPeer(m))
					r.proposeUntilCommitted("after " + m.name)
					if strings.Contains(corruption.name, "vote") { // m has a new ID, which is not a voter yet
						r.waitUntil("it votes again", func() bool { return r.countVoters() == 3 && r.allPeersCanVote() })
					}
				}
				r.waitUntil("all vote again", func() bool { return r.countVoters() == 3 && r.allPeersCanVote() })
				r.killPeer(r.leader(), simnet.Reset)
				r.proposeUntilCommitted("at last")
				got := r.waitForPeersToConverge()
				require.Equal(t, numberedEntries(1, 20), got[:20])
				require.Equal(t, "at last", got[22])
				r.close()
			})
		})
	}
}

// allPeersCanVote reports whether no peer's hard state marks it as joining or recovering.
func (g *testGroup) allPeersCanVote() bool {
	for _, m := range g.peers {
		vote, err := vfs.ReadFile(m.disk, "/name/current/vote", 1<<10)
		if err != nil || !strings.Contains(string(vote), "state=\n") {
			return false
		}
	}
	return true
}

func (p *testPeer) forEachFileWithPrefix(t *testing.T, prefix string, do func(name string)) {
	found := false
	for _, name := range listNameDir(t, p) {
		if strings.HasPrefix(name, prefix) {
			found = true
			do("/name/current/" + name)
		}
	}
	require.True(t, found, prefix)
}

func (p *testPeer) removeFilesWithPrefix(t *testing.T, prefix string) {
	p.forEachFileWithPrefix(t, prefix, func(name string) { require.NoError(t, p.disk.Remove(name)) })
	require.NoError(t, p.disk.SyncDir("/name/current"))
}

func (p *testPeer) flipBitInFiles(t *testing.T, prefix string, offset int64) {
	p.forEachFileWithPrefix(t, prefix, func(name string) {
		f, err := p.disk.OpenWrite(name)
		require.NoError(t, err)
		var b [1]byte
		if _, err := f.ReadAt(b[:], offset); err == nil {
			b[0] ^= 16
			_, err = f.WriteAt(b[:], offset)
			require.NoError(t, err)
		}
		require.NoError(t, f.Sync())
		require.NoError(t, f.Close())
	})
}

// A peer that defers elections votes and follows, but becomes leader only if no other peer does,
// whether the old leader exits or is partitioned.
func TestObserverPeerIsElectedOnlyAsLastResort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestGroup(t, 3)
		r.startAllPeers()
		for round := range 6 {
			old := r.leader()
			r.waitUntil("all follow", func() bool {
				return !slices.ContainsFunc(r.peers, func(m *testPeer) bool { return m.node.Role().Leader != old.name })
			})
			next := r.peers[(slices.Index(r.peers, old)+1+round%2)%3]
			next.node.SetDeferElections(true)
			ip, _, _ := strings.Cut(old.addr, ":")
			if round < 2 {
				r.killPeer(old, simnet.Reset)
			} else {
				r.net.SetPartitioned(ip, simnet.AllHosts, true)
				r.net.SetPartitioned(simnet.AllHosts, ip, true)
			}
			began := time.Now()
			r.waitUntil("another leader", func() bool { return r.leaderOtherThan(old) != nil })
			require.NotEqual(t, next.name, r.leaderOtherThan(old).name, "round %d", round)
			require.Less(t, time.Since(began), 5*testElectionTimeout)
			next.node.SetDeferElections(false)
			if round < 2 {
				require.NoError(t, r.startPeer(old))
			} else {
				r.net.SetPartitioned(ip, simnet.AllHosts, false)
				r.net.SetPartitioned(simnet.AllHosts, ip, false)
			}
			r.waitUntil("one leader", func() bool { return r.leader() == r.leaderOtherThan(old) })
			r.proposeUntilCommitted(fmt.Sprint("word ", round+1))
			r.waitForPeersToConverge()
		}
		for _, m := range r.peers {
			m.node.SetDeferElections(true)
		}
		old := r.leader()
		r.killPeer(old, simnet.Reset)
		// A leader is elected even if all peers defer elections.
		r.proposeUntilCommitted("word 7")
		require.NoError(t, r.startPeer(old))
		require.Equal(t, numberedEntries(1, 7), r.waitForPeersToConverge())
		r.close()
	})
}

// A follower with a waiting read fetches the commit index instead of waiting for the leader's next
// message.
func TestFollowerFetchesCommitIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestGroup(t, 3)
		r.startAllPeers()
		r.writeNumberedEntries(1, 5)
		for i := range 20 {
			if i == 10 {
				r.killPeer(r.leader(), simnet.Reset)
				r.proposeUntilCommitted("word 6")
			}
			_, txid, err := r.leader().node.Propose(background, []byte(fmt.Sprint("more ", i)))
			require.NoError(t, err)
			began := time.Now()
			for _, m := range r.peers {
				if m.node != nil {
					require.NoError(t, m.node.WaitApplied(background, txid))
				}
			}
			if i%10 > 0 { // do not time the rounds that open a connection to the leader
				require.Less(t, time.Since(began), 2*time.Millisecond, "round %d", i)
			}
		}
		r.close()
	})
}

// After Resign, leadership goes to the peer that requests it. If no peer requests it or can take
// it, the Raft group still ends up with a leader.
func TestResignedLeaderHandsOverOrResumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestGroup(t, 3)
		r.electionTimeout = ha.DefaultElectionTimeout
		r.startAllPeers()
		after := func(m *testPeer, by int) *testPeer { return r.peers[(slices.Index(r.peers, m)+by)%3] }

		old := r.leader()
		term := old.node.Role().Term
		require.NoError(t, old.node.Resign(background))
		require.Equal(t, ha.Role{Term: term}, old.node.Role())
		_, _, err := old.node.Propose(background, []byte("x"))
		require.True(t, dfs.Is(err, dfs.Standby), "%v", err)
		require.True(t, dfs.Is(old.node.Resign(background), dfs.Standby), "a leader that has resigned cannot resign again")
		<-time.After(100 * time.Millisecond)
		heir := after(old, 2)
		require.NoError(t, heir.node.RequestLeadership(background))
		r.waitUntil("the one that asked leads", func() bool { return r.leader() == heir })
		require.Equal(t, term+1, heir.node.Role().Term, "no other peer may be elected in between")
		r.proposeUntilCommitted("word 1")

		require.NoError(t, heir.node.Resign(background))
		r.waitUntil("the next one leads", func() bool { return r.leader() != nil })
		require.Equal(t, after(heir, 1).name, r.leader().name)
		r.proposeUntilCommitted("word 2")

		// The followers are briefly unreachable, so the old leader resumes in the same term.
		old = r.leader()
		r.waitUntil("all follow", func() bool {
			return !slices.ContainsFunc(r.peers, func(m *testPeer) bool { return m.node.Role().Leader != old.name })
		})
		term = old.node.Role().Term
		ip, _, _ := strings.Cut(old.addr, ":")
		require.NoError(t, old.node.Resign(background))
		// Start the partition late, so that it is shorter than the followers' election timeout.
		<-time.After(200 * time.Millisecond)
		r.net.SetPartitioned(ip, simnet.AllHosts, true)
		<-time.After(440 * time.Millisecond)
		r.net.SetPartitioned(ip, simnet.AllHosts, false)
		r.waitUntil("it leads again", func() bool { return r.leader() != nil })
		require.Equal(t, ha.Role{IsLeader: true, Term: term, Leader: old.name, Addr: old.addr}, old.node.Role())
		r.proposeUntilCommitted("word 3")

		// With no peer to take over, Resign changes nothing.
		for _, m := range r.peers {
			if m != old {
				r.killPeer(m, simnet.Reset)
			}
		}
		require.ErrorContains(t, old.node.Resign(background), "no other NameNode can take over: "+min(after(old, 1).name, after(old, 2).name))
		for _, m := range r.peers {
			if m != old {
				require.NoError(t, r.startPeer(m))
			}
		}
		r.proposeUntilCommitted("word 4")
		require.Equal(t, numberedEntries(1, 4), r.waitForPeersToConverge())
		r.close()
	})
}
