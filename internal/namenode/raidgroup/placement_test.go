package raidgroup_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/protocol"
)

// Hadoop DataNodes cannot compute parity, so they get no blocks of parity groups. If there are too
// few Redoubt DataNodes, a block is replicated on DataNodes of either kind instead.
func TestHadoopDatanodesGetNoGroupBlocks(t *testing.T) {
	w := newParityCluster(t, 6)
	policy, ok := dfs.PolicyByName("RAID5-2")
	require.True(t, ok)
	isHadoop := map[string]bool{}
	makeHadoop := func(n *fakeNode) {
		n.reg.IsHadoop = true
		w.startNode(n)
		isHadoop[n.reg.Node.UUID] = true
	}
	for _, n := range w.nodes[:3] {
		makeHadoop(n)
	}
	require.Equal(t, 3, w.m.ParityCapableNodeCount())
	for range 50 {
		targets := w.m.ChooseTargets(&blockmanager.PlaceRequest{Count: 2, Size: 1 << 20, Policy: policy.ID})
		require.Len(t, targets, 2)
		for _, target := range targets {
			require.False(t, isHadoop[target.Node.UUID], target.Node.UUID)
		}
	}
	for _, n := range w.nodes[3:] {
		makeHadoop(n)
	}
	require.Zero(t, w.m.ParityCapableNodeCount())
	require.Len(t, w.m.ChooseTargets(&blockmanager.PlaceRequest{Count: 2, Size: 1 << 20, Policy: policy.ID}), 2, "replicas then")
}

// A data or parity block may move only to a DataNode that holds no block of its parity group. The
// balancer is offered only blocks that have such a destination.
func TestMovesKeepGroupBlocksOnDistinctNodes(t *testing.T) {
	for _, nodes := range []int{3, 5} {
		w := newParityCluster(t, nodes)
		w.writeBlock(raid5Policy(2), 2, 40, nil)
		w.writeBlock(raid5Policy(2), 2, 40, nil)
		w.runFor(3 * time.Minute)
		require.Len(t, w.groups, 1)
		for id, g := range w.groups {
			ids := []dfs.BlockID{id}
			for _, member := range g.Members {
				ids = append(ids, member.Block.ID)
			}
			on := map[int]bool{}
			for _, id := range ids {
				on[w.goodReplicaNodeIndexes(id)[0]] = true
			}
			require.Len(t, on, 3)
			for _, id := range ids {
				f := w.facts[id]
				for i, n := range w.nodes {
					err := w.m.ValidateBalancerMoveTarget(dfs.Block{ID: id, GenStamp: f.GenStamp}, n.reg.Node.UUID)
					require.Equal(t, on[i], err != nil, "node %d: %v", i, err)
				}
				holder := w.nodes[w.goodReplicaNodeIndexes(id)[0]].reg.Node.UUID
				list, _, err := w.m.AppendMovableBlocks(nil, &blockmanager.MovableBlocksQuery{Node: holder}, 1<<20)
				require.NoError(t, err)
				require.Equal(t, nodes > 3, len(list) == 1 && list[0].ID == id, "%v", list)
			}
		}
	}
}

// A replica that was offline while its block's parity was computed may hold different data. It must
// not replace the verified replica, and degraded reads must not use it.
func TestReplicaAbsentDuringEncodingIsVerified(t *testing.T) {
	for _, forged := range []bool{false, true} {
		w := newParityCluster(t, 4)
		id := w.writeBlock(raid5Policy(2), 2, 40, nil)
		other := w.writeBlock(raid5Policy(2), 2, 40, nil)
		w.runFor(3 * time.Minute)
		require.Len(t, w.goodReplicaNodeIndexes(id), 1)
		original := w.goodReplicaNodeIndexes(id)[0]
		facts := w.facts[id]
		b := dfs.Block{ID: id, GenStamp: facts.GenStamp, Length: facts.Length}
		late := slices.IndexFunc(w.nodes, func(n *fakeNode) bool { return w.m.ValidateBalancerMoveTarget(b, n.reg.Node.UUID) == nil })
		node := w.nodes[late]
		volume := node.reg.Storages[0].UUID
		w.storeReplica(node, volume, b)
		w.forged = map[string]bool{replicaKey(node, id): forged}
		// The delete hint asks the NameNode to delete the original replica and keep the newly
		// reported one.
		require.NoError(t, w.m.ProcessIncrementalReport(w.now, node.reg.Node.UUID, []protocol.ReplicaEvent{
			{Kind: protocol.EventReceived, Storage: volume, Block: b, DeleteHint: w.nodes[original].reg.Node.UUID}}))

		sources, _, ok := w.m.ReconstructionSources(other)
		require.True(t, ok)
		for _, s := range sources {
			require.NotContains(t, targetUUIDs(s.Targets), node.reg.Node.UUID)
		}
		w.runFor(time.Minute)
		if forged {
			require.Equal(t, []int{original}, w.goodReplicaNodeIndexes(id))
		} else {
			require.Equal(t, []int{late}, w.goodReplicaNodeIndexes(id))
		}
	}
}
