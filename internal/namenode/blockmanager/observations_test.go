package blockmanager

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
)

// runProbes runs rounds of heartbeats, in which a probe from one DataNode to another fails if
// isBroken says so. The first round also carries the DataNodes' doubts.
func (tc *testCluster) runProbes(rounds int, isBroken func(from, to int) bool) {
	for range rounds {
		tc.now = tc.now.Add(3 * time.Second)
		for from, n := range tc.nodes {
			if !n.up {
				continue
			}
			tc.sendHeartbeat(n)
			n.heartbeat.Observed = protocol.Observations{}
			peers, _ := tc.m.ListPeersToProbe(n.reg.Node.UUID)
			for _, addr := range peers {
				to := slices.IndexFunc(tc.nodes, func(o *fakeDataNode) bool { return o.reg.Node.TransferAddr() == addr })
				result := protocol.ProbeResult{Peer: addr, IsReachable: tc.nodes[to].up && !isBroken(from, to)}
				n.heartbeat.Observed.Probes = append(n.heartbeat.Observed.Probes, result)
			}
		}
		tc.tickUntilIdle()
	}
}

func (tc *testCluster) doubt(from, to int) {
	o := &tc.nodes[from].heartbeat.Observed
	o.DoubtedPeers = append(o.DoubtedPeers, tc.nodes[to].reg.Node.TransferAddr())
}

func (tc *testCluster) doubtEveryLink() {
	for from := range tc.nodes {
		for to := range tc.nodes {
			tc.doubt(from, to)
		}
	}
}

func (tc *testCluster) listSuspects() (indexes []int) {
	for i, state := range tc.m.NodeStates(tc.now) {
		if state.Suspect {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// isolate puts a firewall between a DataNode and the others, and waits until it is noticed.
func (tc *testCluster) isolate(i int) {
	tc.doubtEveryLink()
	tc.runProbes(5, func(from, to int) bool { return from == i || to == i })
	require.Equal(tc.t, []int{i}, tc.listSuspects())
}

// stall reports that a volume has been blocked for d, or responds again if d is 0.
func (tc *testCluster) stall(node, volume int, d time.Duration) {
	n := tc.nodes[node]
	n.heartbeat.Observed.Stalls = nil
	if d > 0 {
		n.heartbeat.Observed.Stalls = []protocol.VolumeStall{{Storage: n.reg.Storages[volume].UUID, Duration: d}}
	}
	tc.sendHeartbeat(n)
}

// listChosenStorages returns the storages that many placements choose, and their smallest number.
func (tc *testCluster) listChosenStorages(r PlaceRequest) (uuids []string, fewest int) {
	r.Size, r.Policy, fewest = testBlock, dfs.PolicyHot, r.Count
	for range 60 {
		targets := tc.m.ChooseTargets(&r)
		fewest = min(fewest, len(targets))
		for _, t := range targets {
			uuids = append(uuids, t.Storage)
		}
	}
	slices.Sort(uuids)
	return slices.Compact(uuids), fewest
}

func TestEveryBrokenLinkHasASuspectEnd(t *testing.T) {
	const size = 3
	w := newCluster(t, size)
	for broken := range 1 << (size * size) {
		isBroken := func(from, to int) bool { return from != to && broken>>(from*size+to)&1 != 0 }
		w.doubtEveryLink()
		w.runProbes(5, isBroken)
		suspects := w.listSuspects()
		for i := range size {
			hasBrokenLink := false
			for j := range size {
				hasBrokenLink = hasBrokenLink || isBroken(i, j) || isBroken(j, i)
				require.True(t, !isBroken(i, j) || slices.Contains(suspects, i) || slices.Contains(suspects, j), "%09b", broken)
			}
			require.True(t, hasBrokenLink || !slices.Contains(suspects, i), "%09b", broken)
		}
		w.runProbes(2, func(int, int) bool { return false })
		require.Empty(t, w.listSuspects())
		for _, n := range w.m.registry.live {
			require.Empty(t, n.links, "a healthy cluster runs no probes")
		}
	}
}

// A writer may ask between any two heartbeats, and drops the DataNode that is suspect then.
func TestHealthyEndOfBrokenLinkIsNeverSuspect(t *testing.T) {
	const size = 4
	for pair := range size * size { // the orders of the heartbeats and of the UUIDs matter
		bad, peer := pair/size, pair%size
		if bad == peer {
			continue
		}
		w := newCluster(t, size)
		w.doubt(peer, bad)
		w.runProbes(6, func(from, to int) bool {
			require.Subset(t, []int{bad}, w.listSuspects())
			return from == bad || to == bad
		})
		require.Equal(t, []int{bad}, w.listSuspects())
	}
}

// A probe that ends just after a heartbeat is reported with the next one, so links fall behind.
func TestLateControlLinksDoNotMakeTheHealthyEndSuspect(t *testing.T) {
	for _, bad := range []int{0, 1} {
		for lag := range probesToBlameLink {
			w := newCluster(t, 4)
			ends := []*node{w.m.registry.nodes["uuid-0"], w.m.registry.nodes["uuid-1"]}
			w.m.testLink(ends[0], ends[1])
			first, faulty := ends[0].links[0], ends[bad]
			for round := range lag + probesToBlameLink {
				for _, l := range slices.Clone(faulty.links) {
					if l == first || round >= lag {
						w.m.recordProbe(l, false)
						require.Subset(t, []int{bad}, w.listSuspects())
					}
				}
			}
			require.Equal(t, []int{bad}, w.listSuspects())
		}
	}
}

func TestOneFailureRevealsTheFirewalledDataNode(t *testing.T) {
	for size := 3; size <= 9; size++ {
		for bad := range size {
			for _, blocks := range []struct{ in, out bool }{{true, false}, {false, true}, {true, true}} {
				w, peer := newCluster(t, size), (bad+1)%size
				if blocks.in {
					w.doubt(peer, bad)
				} else {
					w.doubt(bad, peer)
				}
				what := fmt.Sprintf("%d of %d, %+v", bad, size, blocks)
				for range 6 {
					w.runProbes(1, func(from, to int) bool { return blocks.in && to == bad || blocks.out && from == bad })
					require.Subset(t, []int{bad}, w.listSuspects(), what)
				}
				require.Equal(t, []int{bad}, w.listSuspects(), what)
			}
		}
	}
}

func TestStoppedDataNodesCastNoSuspicionOnTheOthers(t *testing.T) {
	w := newCluster(t, 3)
	w.nodes[1].up, w.nodes[2].up = false, false
	w.doubtEveryLink()
	for range 15 {
		w.runProbes(1, func(int, int) bool { return false })
		require.NotContains(t, w.listSuspects(), 0)
	}
	peers, _ := w.m.ListPeersToProbe("uuid-0")
	require.Empty(t, peers, "they are stale")
}

func TestIsolatedDataNodeJoinsNoPipeline(t *testing.T) {
	w := newCluster(t, 3)
	w.isolate(0)
	_, isIsolated := w.m.ListPeersToProbe("uuid-0")
	require.True(t, isIsolated)
	chosen, fewest := w.listChosenStorages(PlaceRequest{Count: 3})
	require.Equal(t, []string{"DS-1-0", "DS-2-0"}, chosen)
	require.Equal(t, 2, fewest)
	for _, needsIt := range []PlaceRequest{
		{Count: 3, Striped: true},
		{Count: 3, MinCount: 3},
		{Count: 1, Exclude: []dfs.DataNodeID{w.nodes[1].reg.Node, w.nodes[2].reg.Node}},
	} {
		_, fewest = w.listChosenStorages(needsIt)
		require.Equal(t, needsIt.Count, fewest, "%+v", needsIt)
	}
}

func TestStalledVolumeIsTheLastChoice(t *testing.T) {
	w := newMultiVolumeCluster(t, 1, 2)
	w.addNode("", 1)
	w.addNode("", 1)
	w.stall(0, 0, 3*time.Second)
	w.stall(1, 0, 3*time.Second)
	require.Equal(t, []int{1}, w.listSuspects())
	chosen, _ := w.listChosenStorages(PlaceRequest{Count: 2})
	require.Equal(t, []string{"DS-0-1", "DS-2-0"}, chosen)
	chosen, _ = w.listChosenStorages(PlaceRequest{Count: 3})
	require.Equal(t, []string{"DS-0-1", "DS-1-0", "DS-2-0"}, chosen)

	b := w.createBlock(3)
	w.stall(1, 0, time.Minute)
	chosen, _ = w.listChosenStorages(PlaceRequest{Count: 3})
	require.Equal(t, []string{"DS-0-1", "DS-2-0"}, chosen, "a write goes without a stale volume")
	_, fewest := w.listChosenStorages(PlaceRequest{Count: 3, MinCount: 3})
	require.Equal(t, 3, fewest, "a stale volume must be used if the write would otherwise fail")

	w.waitForRepairs()
	locs, _ := w.m.LocateReplicas(nil, b.ID, netip.MustParseAddr(w.nodes[1].reg.Node.IP))
	require.Len(t, locs, 3)
	require.Equal(t, "DS-1-0", locs[2].Storage)
	require.True(t, locs[2].Suspect && !locs[1].Suspect)
	require.Zero(t, w.m.RepairCounts().LowRedundancy)
}

func TestReplicaOnStaleVolumeJustifiesNoDeletion(t *testing.T) {
	w := newCluster(t, 3)
	b := w.createBlock(3)
	w.advanceTime(time.Minute)
	w.stall(0, 0, time.Minute)
	w.stall(1, 0, time.Minute)
	w.setReplication(b.ID, 2)
	w.waitForRepairs()
	require.Len(t, w.nodesWithReplica(b), 3)
	w.stall(0, 0, 0)
	w.stall(1, 0, 0)
	w.waitForRepairs()
	require.Len(t, w.nodesWithReplica(b), 2)
}

func TestRepairIsPlannedAgainWhenItsTargetVolumeIsStale(t *testing.T) {
	w, b, op := newClusterWithPendingTransfer(t, 4, 1)
	target := op.targets[0].node
	w.stall(slices.Index(w.nodes, w.nodeByUUID(target.ID.UUID)), 0, time.Minute)
	w.runHeartbeatRound()
	require.NotSame(t, target, w.m.repairs[b.ID].targets[0].node)
}

func TestAppendKeepsAStaleMemberThatItCannotReplace(t *testing.T) {
	for _, c := range []struct{ nodes, replication, want int }{{3, 3, 3}, {4, 3, 2}, {2, 2, 1}} {
		w := newCluster(t, c.nodes)
		b := w.createBlock(c.replication)
		w.stall(slices.Index(w.nodes, w.nodesWithReplica(b)[0]), 0, time.Minute)
		f := w.facts[b.ID]
		f.State = protocol.BlockUnderConstruction
		w.facts[b.ID] = f
		w.m.BlockReopened(w.now, b)
		require.Len(t, w.m.PlanAppend(w.now, AppendRequest{Block: b.ID}).Locs, c.want, "%+v", c)
	}
}

func TestSuspectIsPrimaryOnlyIfNoOtherMemberIs(t *testing.T) {
	for suspects, want := range map[int][]string{2: {"uuid-2"}, 3: {"uuid-0", "uuid-1", "uuid-2"}} {
		w := newCluster(t, 3)
		b, _ := w.allocateBlock(3)
		for i := range suspects {
			w.stall(i, 0, 5*time.Second)
		}
		require.True(t, w.m.StartBlockRecovery(w.now, Recovery{Block: LoggedBlock{Block: b, Replication: 3}, ID: b.GenStamp + 1, NewLength: -1}))
		var offered []string
		for _, n := range w.m.open[b.ID].candidates {
			offered = append(offered, n.ID.UUID)
		}
		require.ElementsMatch(t, want, offered)
	}
}

func TestMissingDataNodeIsAvoidedWithinSeconds(t *testing.T) {
	for name, c := range map[string]struct {
		connection   planner.Connection
		first, later planner.Health
		targets      int
	}{
		"silent":  {planner.Connected, planner.Healthy, planner.Suspect, 3},
		"crashed": {planner.Disconnected, planner.Suspect, planner.Down, 2},
		"stopped": {planner.ShutDown, planner.Down, planner.Down, 2},
	} {
		t.Run(name, func(t *testing.T) {
			w := newCluster(t, 3)
			b, n := w.createBlock(3), w.nodes[0]
			uuid := n.reg.Node.UUID
			n.up = false
			w.m.RecordConnection(uuid, c.connection)
			require.Equal(t, c.first, w.m.NodeHealth(uuid))
			w.advanceTime(9 * time.Second)
			require.Equal(t, c.later, w.m.NodeHealth(uuid))

			locs, _ := w.m.LocateReplicas(nil, b.ID, netip.Addr{})
			require.Equal(t, uuid, locs[2].Node.UUID)
			chosen, _ := w.listChosenStorages(PlaceRequest{Count: 2})
			require.NotContains(t, chosen, n.target(0).Storage)
			_, fewest := w.listChosenStorages(PlaceRequest{Count: 3})
			require.Equal(t, c.targets, fewest)
			_, fewest = w.listChosenStorages(PlaceRequest{Count: 3, MinCount: 3})
			require.Equal(t, 3, fewest, "a false alarm must fail no write")

			w.m.RecordConnection(uuid, planner.Connected)
			w.sendHeartbeat(n)
			require.Equal(t, c.connection != planner.ShutDown, w.m.NodeHealth(uuid) == planner.Healthy)
			w.startNode(n)
			require.Equal(t, planner.Healthy, w.m.NodeHealth(uuid))
		})
	}
}
