package blockmanager

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
)

// makeNodesStale suppresses the nodes' heartbeats until they are stale but not yet dead.
func (tc *testCluster) makeNodesStale(nodes ...*fakeDataNode) {
	for _, n := range nodes {
		n.up = false
	}
	tc.advanceTime(40 * time.Second)
}

// requireCorrectAtRiskBlockCounts recounts the blocks at risk from down DataNodes, and requires
// the Manager's counts to match.
func (tc *testCluster) requireCorrectAtRiskBlockCounts() {
	tc.m.downScan.lastCheck, tc.m.downScan.scanStart = time.Time{}, time.Time{}
	tc.tickUntilIdle()
	var want DownRisk
	for id, f := range tc.facts {
		fresh, down := map[string]bool{}, map[string]bool{}
		isUnexpected := false
		for _, r := range tc.m.AppendReplicaHealth(nil, id) {
			if r.Condition.IsReadable() {
				map[bool]map[string]bool{false: fresh, true: down}[r.NodeDown][r.Node.UUID] = true
				mayStop := r.Condition == protocol.ReplicaDecommissioned || r.Condition == protocol.ReplicaInMaintenance
				isUnexpected = isUnexpected || (r.NodeDown && !mayStop)
			}
		}
		switch {
		case f.State != protocol.BlockCompleted || len(down) == 0:
		case len(fresh) == 0:
			want.Lost++
		case !isUnexpected:
		case len(fresh) > 1:
			want.Reduced++
		case f.Replication > 1:
			want.Last++
		}
	}
	got := tc.m.Stats(tc.now)
	require.Equal(tc.t, want, got.DownRisk)
	marked, _ := tc.m.ListBlocksByHealth(FilterDownRisk, 0, 1<<20)
	require.Len(tc.t, marked, int(want.Lost+want.Last))
}

// Health reports stop counting the replicas on a stale DataNode long before the DataNode is
// declared dead.
func TestBlocksOnStaleNodesCountAsAtRisk(t *testing.T) {
	w := newCluster(t, 4)
	three := w.createBlock(3)
	two := w.createBlock(2)
	one := w.createBlock(1)
	silence := func() DownRisk {
		w.requireCorrectAtRiskBlockCounts()
		return w.m.Stats(w.now).DownRisk
	}
	require.Zero(t, silence())
	on := w.nodesWithReplica(two)
	w.makeNodesStale(on...)
	require.Positive(t, silence().Lost, "both replicas of a block")
	require.Zero(t, w.m.Stats(w.now).Blocks.LowRedundancy, "they are live as HDFS has it, and nothing is copied")
	for _, n := range on {
		n.up = true
	}
	w.runHeartbeatRound()
	require.Zero(t, silence())

	w.makeNodesStale(w.nodesWithReplica(three)[:2]...)
	require.Positive(t, silence().Last)
	w.deleteBlock(three)
	w.deleteBlock(two)
	w.deleteBlock(one)
	require.Zero(t, silence())
	w.checkInvariants()
}

// A block group has no redundancy left once it has lost as many internal blocks as it has parity
// blocks, whether their DataNodes are down or dead. It then counts once.
func TestBlockGroupOnDownNodesCountsAsWithoutRedundancy(t *testing.T) {
	for _, test := range []struct {
		dead, down int
		want       DownRisk
	}{
		{down: 2, want: DownRisk{Degraded: 2}},
		{down: 3, want: DownRisk{Degraded: 3, CriticalBlockGroups: 1}},
		{dead: 2, down: 1, want: DownRisk{Degraded: 1, CriticalBlockGroups: 1}},
		{down: 4, want: DownRisk{Lost: 1}},
	} {
		w := newCluster(t, 9)
		group := w.createBlockGroup(rs63, 7<<20)
		var failed []*fakeDataNode
		for i := range test.dead + test.down {
			failed = append(failed, w.nodeWithInternalBlock(group, 2*i))
		}

		if test.dead > 0 {
			w.killNodesWithRepairsPaused(failed[:test.dead]...)
		}
		w.makeNodesStale(failed[test.dead:]...)
		require.Equal(t, test.want, w.m.Stats(w.now).DownRisk, "%d dead, %d down", test.dead, test.down)
	}
}

// A DataNode that has crashed or stopped is reported within seconds. One that is only late raises no
// alarm. HDFS's figures and the repairs wait for their timeouts.
func TestDownNodeIsReportedBeforeItIsStale(t *testing.T) {
	for connection, down := range map[planner.Connection]int{planner.Connected: 0, planner.Disconnected: 1, planner.ShutDown: 1} {
		w := newCluster(t, 4)
		b := w.createBlock(3)
		n := w.nodesWithReplica(b)[0]
		w.sendHeartbeat(n)
		deadAt := w.now.Add(w.m.HeartbeatExpiry())
		n.up = false
		w.m.RecordConnection(n.reg.Node.UUID, connection)
		w.advanceTime(9 * time.Second)

		s := w.m.Stats(w.now)
		require.Equal(t, []int{4, 1 - down, down, 0}, []int{s.Nodes.Live, s.Nodes.Suspect, s.Nodes.Down, s.Nodes.Stale})
		require.Equal(t, DownRisk{Reduced: int64(down)}, s.DownRisk)
		require.Equal(t, time.Duration(down)*deadAt.Sub(w.now), s.Nodes.RepairDelay)
		require.Zero(t, s.Blocks.LowRedundancy+s.Blocks.PendingRepair)
		h := protocol.BlockHealth{Replicas: w.m.AppendReplicaHealth(nil, b.ID)}
		require.Equal(t, []int{3, 3 - down}, []int{h.CountReplicas(protocol.ReplicaLive), h.AvailableReplicas()})
	}
}
