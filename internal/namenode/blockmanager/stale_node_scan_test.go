package blockmanager

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/internal/protocol"
)

// makeNodesStale suppresses the nodes' heartbeats until they are stale but not yet dead.
func (tc *testCluster) makeNodesStale(nodes ...*fakeDataNode) {
	for _, n := range nodes {
		n.up = false
	}
	tc.advanceTime(40 * time.Second)
}

// requireCorrectAtRiskBlockCounts recounts the blocks at risk from stale DataNodes, and requires
// the Manager's counts to match.
func (tc *testCluster) requireCorrectAtRiskBlockCounts() {
	tc.m.staleScan.lastCheck, tc.m.staleScan.scanStart = time.Time{}, time.Time{}
	tc.tickUntilIdle()
	var want StaleRisk
	for id, f := range tc.facts {
		fresh, stale := map[string]bool{}, map[string]bool{}
		for _, r := range tc.m.AppendReplicaHealth(nil, id) {
			if r.Condition.IsReadable() {
				map[bool]map[string]bool{false: fresh, true: stale}[r.NodeStale][r.Node.UUID] = true
			}
		}
		switch {
		case f.State != protocol.BlockCompleted || len(stale) == 0:
		case len(fresh) == 0:
			want.Lost++
		case len(fresh) == 1 && f.Replication > 1:
			want.Last++
		}
	}
	got := tc.m.Stats(tc.now)
	require.Equal(tc.t, want, got.StaleRisk)
	marked, _ := tc.m.ListBlocksByHealth(FilterStaleRisk, 0, 1<<20)
	require.Len(tc.t, marked, int(want.Lost+want.Last))
}

// Health reports stop counting the replicas on a stale DataNode long before the DataNode is
// declared dead.
func TestBlocksOnStaleNodesCountAsAtRisk(t *testing.T) {
	w := newCluster(t, 4)
	three := w.createBlock(3)
	two := w.createBlock(2)
	one := w.createBlock(1)
	silence := func() StaleRisk {
		w.requireCorrectAtRiskBlockCounts()
		return w.m.Stats(w.now).StaleRisk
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
