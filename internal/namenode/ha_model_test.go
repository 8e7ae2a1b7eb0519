package namenode

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
)

// TestRAIDRandomOpsWithFailover runs the sequences of TestRAIDRandomOps on three NameNodes, killing
// the leader instead of restarting it. No failover needs safe mode. Followers that have caught up
// have the same block state as the leader.
func TestRAIDRandomOpsWithFailover(t *testing.T) {
	for _, seed := range workloadSeeds() {
		runRandomWorkload(t, seed, func(h *randomWorkload) {
			h.enableHA()
			for _, d := range h.nodes {
				h.registerAndSendBlockReport(d)
			}
			h.simulateUntil("all have begun", h.allOutOfSafeMode)
		})
	}
}

// allOutOfSafeMode reports whether every NameNode has left safe mode.
func (w *randomWorkload) allOutOfSafeMode() bool {
	for _, n := range append(w.haCluster.followers(), w.NameNode) {
		if n.SafeModeText() != "" {
			return false
		}
	}
	return true
}

// failOver kills the leader as soon as one follower has left safe mode. The other follower might
// still be starting.
func (w *randomWorkload) failOver() {
	w.simulateUntil("another one could serve", func() bool {
		return w.SafeModeText() == "" && slices.ContainsFunc(w.haCluster.followers(), func(n *NameNode) bool { return n.SafeModeText() == "" })
	})
	w.requireFollowersMatchLeader()
	w.logf("kill the leader")
	w.haCluster.failOver()
	require.Empty(w.t, w.SafeModeText())
	w.checkFilesReadable()
}

// requireFollowersMatchLeader checks that the followers have the same block state as the leader.
func (w *randomWorkload) requireFollowersMatchLeader() {
	w.t.Helper()
	w.simulateUntil("each has noticed which datanodes are dead", func() bool { // NameNodes detect a dead DataNode at slightly different times
		return !slices.ContainsFunc(w.haCluster.followers(), func(n *NameNode) bool {
			return n.SafeModeText() == "" && n.BlockStats().Nodes.Live != w.BlockStats().Nodes.Live
		})
	})
	w.haCluster.waitForFollowers()
	want := dumpBlockState(w.NameNode)
	for _, n := range w.haCluster.followers() {
		if n.SafeModeText() == "" {
			require.Equal(w.t, want, dumpBlockState(n))
		}
	}
}

// dumpBlockState describes every block in n's namespace and its known replicas.
func dumpBlockState(n *NameNode) (list []string) {
	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	add := func(b op.BlockInfo) bool {
		var at []string
		for _, r := range n.blocks.AppendReplicaHealth(nil, b.ID) {
			at = append(at, fmt.Sprint(r.Node.UUID, " damaged: ", r.Condition == dfs.ReplicaCorrupt))
		}
		slices.Sort(at)
		list = append(list, fmt.Sprint(b.Block, " ", b.State, " of group ", b.Group, " ", n.blocks.CountFinalizedReplicas(b.Block), " ", at))
		return true
	}
	n.ns.ForEachBlock(add)
	n.ns.ForEachParityGroup(func(g dfs.ParityGroup) bool {
		b, _ := n.ns.Block(g.Parity.ID)
		return add(b)
	})
	slices.Sort(list)
	return list
}
