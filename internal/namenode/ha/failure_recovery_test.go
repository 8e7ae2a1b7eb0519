package ha_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/ha"
	"redoubt/internal/namenode/journal"
	"redoubt/internal/test/faultfs"
	"redoubt/internal/test/long"
	"redoubt/internal/test/simnet"
	"redoubt/vfs"
)

// A deposed leader has a long uncommitted log suffix, and the other peers have purged their logs.
// The deposed leader must install the snapshot only once (hashicorp/raft issue 697).
func TestSnapshotReplacesLongerUncommittedLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestGroup(t, 3)
		r.startAllPeers()
		r.writeNumberedEntries(1, 5)
		old := r.leader()
		ip := strings.TrimSuffix(old.addr, ":8485")
		r.net.SetPartitioned(ip, simnet.AllHosts, true)
		r.net.SetPartitioned(simnet.AllHosts, ip, true)
		for i := range 200 {
			go func() {
				ctx, cancel := context.WithTimeout(background, testElectionTimeout)
				defer cancel()
				_, _, err := old.node.Propose(ctx, []byte(fmt.Sprint("nobody hears ", i)))
				require.Error(t, err)
			}()
			synctest.Wait()
		}
		r.waitUntil("another leader", func() bool { return r.leaderOtherThan(old) != nil })
		for i := 6; i <= 8; i++ {
			word := fmt.Sprint("word ", i)
			_, _, err := r.leaderOtherThan(old).node.Propose(background, []byte(word))
			require.NoError(t, err)
			for _, m := range r.peers {
				if m != old {
					require.NoError(t, m.node.WaitApplied(background, r.leaderOtherThan(old).node.AppliedTxID()))
					_, err := m.node.Checkpoint(background)
					require.NoError(t, err)
				}
			}
		}
		r.healPartitions()
		r.writeNumberedEntries(9, 10)
		require.Equal(t, numberedEntries(1, 10), r.waitForPeersToConverge())
		r.close()
	})
}

// A leader whose disk hangs stops sending heartbeats, and another peer takes over.
func TestLeaderWithHungDiskIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestGroup(t, 3)
		r.startAllPeers()
		r.writeNumberedEntries(1, 5)
		old := r.leader()
		hang := make(chan struct{})
		old.faults.SetHook(func(op faultfs.Op) faultfs.Fault {
			if strings.Contains(op.Name, "edits_") {
				<-hang
			}
			return faultfs.Fault{}
		})
		go func() { _, _, _ = old.node.Propose(background, []byte("word 6")) }()
		began := time.Now()
		r.waitUntil("another leader", func() bool { return r.leaderOtherThan(old) != nil })
		require.Less(t, time.Since(began), 10*testElectionTimeout)
		old.faults.SetHook(nil)
		close(hang)
		r.writeNumberedEntries(6, 8)
		require.Equal(t, numberedEntries(1, 8), r.waitForPeersToConverge())
		r.close()
	})
}

// A follower needs an entry that is unreadable on the leader's disk, and gets it in a new snapshot.
func TestUnreadableEntryIsSentAsSnapshot(t *testing.T) {
	long.SkipIfSampling(t)
	synctest.Test(t, func(t *testing.T) {
		r := newTestGroup(t, 3)
		r.startAllPeers()
		r.proposeUntilCommitted("word 1")
		away := r.peers[2]
		if r.leader() == away {
			require.NoError(t, away.node.TransferLeadership(background, "nn1"))
			r.waitUntil("another leads", func() bool {
				l := r.leader()
				return l != nil && l != away
			})
		}
		r.killPeer(away, simnet.Silent)
		big := strings.Repeat("x", 2<<20)
		for i := range 10 { // write more than the entry cache holds
			r.proposeUntilCommitted(fmt.Sprint(i, big))
		}
		r.leader().flipBitInFiles(t, "edits_", 3<<20)
		require.NoError(t, r.startPeer(away))
		r.proposeUntilCommitted("at last")
		require.Len(t, r.waitForPeersToConverge(), 12)
		r.close()
	})
}

// A follower needs a snapshot and the leader's fsimage is corrupt, so the leader saves a new one.
func TestCorruptLeaderImageIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestGroup(t, 3)
		r.startAllPeers()
		r.writeNumberedEntries(1, 5)
		leader := r.leader()
		var away *testPeer
		for _, m := range r.peers {
			if m != leader {
				away = m
			}
		}
		r.killPeer(away, simnet.Silent)
		for i := range 3 {
			r.writeNumberedEntries(6+i, 6+i)
			r.checkpointAllPeers()
		}
		r.restartPeersToClearEntryCaches()
		leader = r.leader()
		leader.flipBitInFiles(t, "fsimage_", 20)
		require.NoError(t, r.startPeer(away))
		require.Equal(t, numberedEntries(1, 8), r.waitForPeersToConverge())
		require.Contains(t, fmt.Sprint(listNameDir(t, leader)), ".corrupt", "it found out, though nothing was written meanwhile")
		r.close()
	})
}

// A group of three shrinks to one peer, which then runs standalone.
func TestRaftGroupShrinksToStandaloneNameNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestGroup(t, 3)
		r.startAllPeers()
		r.writeNumberedEntries(1, 5)
		last := r.leader()
		for _, m := range r.peers {
			if m != last {
				require.NoError(t, last.node.RemovePeer(background, m.name))
				require.NoError(t, m.node.Close())
				m.setNodeAndStateMachine(nil, nil)
			}
		}
		r.writeNumberedEntries(6, 7)
		require.Len(t, last.node.Members(background), 1)
		r.close()
		m := new(raftStateMachine)
		j, err := journal.Open(background, r.journalOptions(last, m))
		require.NoError(t, err)
		require.Equal(t, numberedEntries(1, 7), m.words)
		require.NoError(t, j.Close())
	})
}

// A peer whose address changes informs the other peers. The test also checks that a single-peer
// Raft group keeps all its data after losing its hard state.
func TestGroupSurvivesAddressChangeAndLostHardState(t *testing.T) {
	skipRacyAddressChange(t)
	synctest.Test(t, func(t *testing.T) {
		r := newTestGroup(t, 3)
		r.startAllPeers()
		r.writeNumberedEntries(1, 5)
		moved := r.peers[2]
		r.killPeer(moved, simnet.Reset)
		moved.addr, moved.host = "127.0.0.33:8485", r.net.NewHost("127.0.0.33")
		require.NoError(t, r.startPeer(moved))
		r.proposeUntilCommitted("word 6")
		require.Equal(t, numberedEntries(1, 6), r.waitForPeersToConverge())
		r.waitUntil("it is known there", func() bool {
			return slices.ContainsFunc(r.leader().node.Members(background), func(m ha.Member) bool { return m.Addr == moved.addr && m.Err == nil })
		})

		last := r.leader()
		for _, m := range r.peers {
			if m != last {
				require.NoError(t, last.node.RemovePeer(background, m.name))
				r.killPeer(m, simnet.Reset)
			}
		}
		r.writeNumberedEntries(7, 8)
		r.killPeer(last, simnet.Reset)
		last.removeFilesWithPrefix(t, "vote")
		require.NoError(t, r.startPeer(last))
		r.writeNumberedEntries(9, 9)
		require.Equal(t, numberedEntries(1, 9), last.state.copyEntries())
		require.Positive(t, last.node.CountSendableEntries(t))
		r.close()
	})
}

// With a lower term, the peer would follow a deposed leader, and give up committed entries.
func TestPeerKeepsTheTermOfItsLogDespiteItsHardState(t *testing.T) {
	for _, fault := range []string{"lost", "outdated"} {
		t.Run(fault, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newTestGroup(t, 3)
				r.startAllPeers()
				r.writeNumberedEntries(1, 5)
				r.waitForPeersToConverge()
				for _, m := range r.peers {
					r.killPeer(m, simnet.Reset)
				}
				m := r.peers[2]
				openLog := func() *journal.ReplicatedLog {
					options := r.journalOptions(m, new(raftStateMachine))
					log, err := journal.OpenReplicatedLog(background, options)
					require.NoError(t, err)
					return log
				}
				log := openLog()
				_, term := log.LastEntry()
				require.Positive(t, term)
				termLine := fmt.Sprintf("\nterm=%d\n", term)
				state, _ := log.HardState()
				require.Contains(t, state, termLine)
				require.NoError(t, log.SaveHardState(strings.Replace(state, termLine, "\nterm=1\n", 1)))
				require.NoError(t, log.Close())
				if fault == "lost" {
					m.removeFilesWithPrefix(t, "vote")
				}

				require.NoError(t, r.startPeer(m))
				require.Equal(t, term, m.node.Raft().CurrentTerm())
				r.close()
			})
		})
	}
}

// Invalid operations on a Raft group, such as starting a duplicate peer, fail with an explanation
// and change nothing.
func TestInvalidRaftPeerOperationsAreRejected(t *testing.T) {
	long.SkipIfSampling(t)
	synctest.Test(t, func(t *testing.T) {
		r := newTestGroup(t, 3)
		r.secret = []byte("open sesame")
		r.startAllPeers()
		r.writeNumberedEntries(1, 3)

		unknownPeer := &testPeer{name: "nn4", addr: "127.0.0.9:8485", disk: vfs.NewMem(), host: r.net.NewHost("127.0.0.9")}
		opt := r.peerOptions(unknownPeer)
		opt.Secret = []byte("open barley")
		_, err := ha.Bootstrap(background, unknownPeer.disk, []string{"/name"}, nil, opt)
		require.ErrorContains(t, err, "has a different shared secret")
		opt.Secret = nil
		_, err = ha.Bootstrap(background, unknownPeer.disk, []string{"/name"}, nil, opt)
		require.Error(t, err, "no secret at all")
		opt.Secret = r.secret
		require.NoError(t, journal.Format(unknownPeer.disk, []string{"/name"}, dfs.ClusterInfo{ClusterID: "CID-b"}, false))
		_, err = ha.Bootstrap(background, unknownPeer.disk, []string{"/name"}, nil, opt)
		require.ErrorContains(t, err, "already holds a namespace")

		// A new peer is refused if a running peer has the same name.
		duplicate := &testPeer{name: "nn2", addr: "127.0.0.8:8485", disk: vfs.NewMem(), host: r.net.NewHost("127.0.0.8")}
		_, err = ha.Bootstrap(background, duplicate.disk, []string{"/name"}, nil, r.peerOptions(duplicate))
		require.ErrorContains(t, err, "NameNode nn2 is alive at "+r.peers[1].addr)
		r.killPeer(r.peers[1], simnet.Reset)
		r.waitUntil("a leader", func() bool { return r.leader() != nil })
		_, err = ha.Bootstrap(background, duplicate.disk, []string{"/name"}, nil, r.peerOptions(duplicate))
		require.NoError(t, err)
		require.NoError(t, r.startPeer(r.peers[1]))
		require.NoError(t, r.startPeer(duplicate))
		<-time.After(20 * testElectionTimeout)
		require.Equal(t, 3, r.countVoters())
		require.Empty(t, duplicate.state.copyEntries())
		require.NoError(t, duplicate.node.Close())

		// A peer is refused if it opens another peer's directories.
		duplicate.name = "nn7"
		require.ErrorContains(t, r.startPeer(duplicate), "belong to NameNode nn2, but this one is nn7")

		// A copy of a running peer's directory is refused, because it has the same hard state.
		r.peers[1].disk.SyncAll()
		copied := &testPeer{name: "nn2", addr: "127.0.0.7:8485", disk: r.peers[1].disk.CrashClone(vfs.Choice{}), host: r.net.NewHost("127.0.0.7")}
		require.ErrorContains(t, r.startPeer(copied), "was its directory copied?")

		require.ErrorContains(t, r.leader().node.TransferLeadership(background, "nobody"), "no NameNode nobody")
		follower := r.peers[0]
		if r.leader() == follower {
			follower = r.peers[1]
		}
		_, _, err = follower.node.Propose(background, []byte("x"))
		require.True(t, dfs.Is(err, dfs.Standby))
		require.ErrorContains(t, err, r.leader().addr)
		require.True(t, dfs.Is(follower.node.ConfirmLeadership(background), dfs.Standby))

		// The reserved block ID and generation stamp limits reach all peers and survive a restart.
		floors := journal.Floors{BlockID: 70, GenStamp: 7}
		require.NoError(t, r.leader().node.SetFloors(background, floors))
		r.waitUntil("floors", func() bool { return follower.node.Floors() == floors })
		r.killPeer(follower, simnet.Reset)
		require.NoError(t, r.startPeer(follower))
		require.Equal(t, floors, follower.node.Floors())
		r.close()
	})
	var opt ha.Options
	require.ErrorContains(t, opt.Validate(), "Options.Name")
	opt = ha.Options{Name: "nn1", Addr: "10.0.0.1:8485"}
	require.ErrorContains(t, opt.Validate(), "set Options.Secret")
	opt.Addr = "host:8485"
	require.ErrorContains(t, opt.Validate(), "a host name may resolve differently later")
}

// An acknowledged entry is on the leader and one follower. That follower loses it, and the leader
// dies. The two followers must then wait for the old leader instead of electing a new one.
func TestRecoveringPeerDoesNotFormQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestGroup(t, 3)
		r.startAllPeers()
		r.writeNumberedEntries(1, 5)
		r.waitForPeersToConverge()
		leader := r.leader()
		var others []*testPeer
		for _, m := range r.peers {
			if m != leader {
				others = append(others, m)
			}
		}
		_, err := others[1].node.Checkpoint(background) // this fsimage has the Raft membership but not the later entries
		require.NoError(t, err)
		r.killPeer(others[0], simnet.Reset)
		r.proposeUntilCommitted("precious")
		r.killPeer(others[1], simnet.Reset)
		others[1].removeFilesWithPrefix(t, "edits_")
		require.NoError(t, r.startPeer(others[1]), "the old leader has not missed it yet, and can restore it")
		r.killPeer(leader, simnet.Reset)
		require.NoError(t, r.startPeer(others[0]))
		for range 100 {
			<-time.After(testElectionTimeout / 2)
			require.Nil(t, r.leader())
		}
		require.NoError(t, r.startPeer(leader))
		r.proposeUntilCommitted("at last")
		require.Equal(t, append(numberedEntries(1, 5), "precious", "at last"), r.waitForPeersToConverge())
		r.close()
	})
}

func TestRepeatedTransferToUnreachablePeerBlocksNoProposal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestGroup(t, 3)
		r.startAllPeers()
		r.proposeUntilCommitted("word 1")
		leader, away := r.leader(), r.peers[0]
		if away == leader {
			away = r.peers[1]
		}
		r.killPeer(away, simnet.Silent)
		r.proposeUntilCommitted("word 2")
		time.Sleep(time.Minute)
		for range 3 {
			require.Error(t, leader.node.TransferLeadership(background, away.name))
			synctest.Wait()
		}
		_, _, err := leader.node.Propose(background, []byte("word 3"))
		require.NoError(t, err)

		require.NoError(t, r.startPeer(away))
		r.waitForPeersToConverge()
		require.NoError(t, leader.node.TransferLeadership(background, away.name))
		r.close()
	})
}

func TestEntriesThatASnapshotDiscardedConflictWithAnyLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newTestGroup(t, 2)
		leader, at := g.openLog(g.peers[0])
		require.NoError(t, leader.Append(newNoop(at+1, 2)))
		leader.Apply(newNoop(at+1, 2))
		_, err := leader.Checkpoint(background)
		require.NoError(t, err)
		image, err := leader.NewestImage()
		require.NoError(t, err)

		follower, _ := g.openLog(g.peers[1])
		require.NoError(t, follower.Append(newNoop(at+1, 1), newNoop(at+2, 1), newNoop(at+3, 1)))
		store, snapshots := ha.OpenLogStore(follower)
		require.NoError(t, store.DeleteRange(at+1, at+2), "compaction is ignored")
		sink, err := snapshots.Create(1, at+1, 2, raft.Configuration{}, 0, nil)
		require.NoError(t, err)
		_, err = io.Copy(sink, image)
		require.NoError(t, errors.Join(err, image.Close(), sink.Close(), follower.Restore()))

		var entry raft.Log
		for i, term := range []uint64{2, 0, 0} {
			require.NoError(t, store.GetLog(at+1+uint64(i), &entry))
			require.Equal(t, term, entry.Term)
		}
		require.Error(t, store.GetLog(at, &entry))
		require.Error(t, store.GetLog(at+4, &entry))
		for range 2 {
			require.NoError(t, store.DeleteRange(at+2, at+2))
			require.Error(t, store.GetLog(at+2, &entry))
			require.NoError(t, store.StoreLog(&raft.Log{Index: at + 2, Term: 2, Type: raft.LogNoop}))
		}
	})
}

func TestCopyOfRunningPeerDoesNotStart(t *testing.T) {
	runGroupTest(t, func(t *testing.T, g *testGroup) {
		original := g.peers[1]
		_, err := original.node.Checkpoint(background)
		require.NoError(t, err)
		require.ErrorContains(t, g.startPeer(&testPeer{
			name: original.name, addr: "127.0.0.9:8485", host: g.net.NewHost("127.0.0.9"),
			disk: original.disk.CrashClone(vfs.Choice{}),
		}), "was its directory copied?")
	})
}

func TestSnapshotDescribesAppliedEntriesRatherThanTheWholeLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newTestGroup(t, 1)
		log, at := g.openLog(g.peers[0])
		store, snapshots := ha.OpenLogStore(log)
		members := raft.Configuration{Servers: []raft.Server{{ID: "a"}, {Suffrage: raft.Nonvoter}}}
		for i, want := range []raft.Log{
			{Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(members)},
			{Type: raft.LogBarrier}, {Type: raft.LogNoop}, {Type: raft.LogNoop},
		} {
			want.Index, want.Term = at+1+uint64(i), 11+uint64(i)
			var got raft.Log
			require.NoError(t, errors.Join(store.StoreLog(&want), store.GetLog(want.Index, &got)))
			require.Equal(t, want, got)
		}
		for i := range uint64(3) {
			_, err := log.Checkpoint(background)
			require.NoError(t, err)
			e, err := log.Entry(at + 1 + i)
			require.NoError(t, err)
			log.Apply(e)
		}
		require.EqualValues(t, 1, log.AppliedPosition().Voters)
		sent, image, err := snapshots.Open("")
		require.NoError(t, err)
		atStartup, err := snapshots.List()
		require.NoError(t, errors.Join(err, image.Close()))
		for i, meta := range map[uint64]*raft.SnapshotMeta{2: sent, 3: atStartup[0]} {
			got := []uint64{meta.Index, meta.Term, meta.ConfigurationIndex}
			require.Equal(t, []uint64{at + i, 10 + i, at + 1}, got)
			require.Equal(t, members, meta.Configuration)
		}
		_, err = snapshots.Create(1, at+3, 13, members, 0, nil)
		require.ErrorContains(t, err, "out of date")
	})
}

// A peer that has lost its disk may have voted for another leader. If it answered for its former
// self, a deposed leader would have a majority again.
func TestNewPeerDoesNotAnswerForItsPredecessor(t *testing.T) {
	runGroupTest(t, func(t *testing.T, g *testGroup) {
		leader, replaced, absent := g.peers[0], g.peers[1], g.peers[2]
		g.killPeer(replaced, simnet.Reset)
		g.bootstrapPeer(replaced)
		g.killPeer(absent, simnet.Reset)
		results := make(chan error, 2)
		go func() { results <- leader.node.ConfirmLeadership(background) }()
		go func() {
			_, _, err := leader.node.Propose(background, []byte("without a majority"))
			results <- err
		}()
		require.NoError(t, g.startPeer(replaced))
		require.Error(t, <-results)
		require.Error(t, <-results)

		require.NoError(t, g.startPeer(absent))
		g.waitUntil("all vote", g.startLastPeer)
		g.proposeUntilCommitted("after")
		require.Subset(t, g.waitForPeersToConverge(), []string{"before", "after"})
	})
}

// A peer that returns on its old disk lacks the entries that its replacement has acknowledged. Its
// vote would elect a leader without them.
func TestOldPeerDoesNotAnswerForItsSuccessor(t *testing.T) {
	runGroupTest(t, func(t *testing.T, g *testGroup) {
		leader, lagging, replaced := g.peers[0], g.peers[1], g.peers[2]
		g.killPeer(replaced, simnet.Reset)
		oldDisk := replaced.disk
		g.bootstrapPeer(replaced)
		g.waitUntil("all vote", g.startLastPeer)
		g.proposeUntilCommitted("replaced")
		g.waitForPeersToConverge()
		g.killPeer(lagging, simnet.Reset)
		g.proposeUntilCommitted("acknowledged")
		g.killPeer(leader, simnet.Reset)
		g.killPeer(replaced, simnet.Reset)

		replaced.disk = oldDisk
		require.NoError(t, g.startPeer(replaced))
		require.NoError(t, g.startPeer(lagging))
		require.Never(t, func() bool { return g.leader() != nil }, 20*testElectionTimeout, testElectionTimeout/10)

		require.NoError(t, g.startPeer(leader))
		g.proposeUntilCommitted("after")
		require.Contains(t, g.leader().state.copyEntries(), "acknowledged")
	})
}
