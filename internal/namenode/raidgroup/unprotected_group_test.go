package raidgroup_test

import (
	"fmt"
	"maps"
	"math/bits"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
)

// listBlocksOfGroup returns the parity block, and then the data blocks.
func listBlocksOfGroup(g protocol.ParityGroup) []dfs.BlockID {
	ids := []dfs.BlockID{g.Parity.ID}
	for _, m := range g.Members {
		ids = append(ids, m.Block.ID)
	}
	return ids
}

// killHolders kills the DataNodes of the given blocks, and returns them. It turns off the checks
// that assume a single failure.
func (pc *parityCluster) killHolders(ids ...dfs.BlockID) (dead []*fakeNode) {
	pc.skipsInvariants = true
	for _, id := range ids {
		dead = append(dead, pc.requireSingleReplicaHolder(id))
		pc.killNode(dead[len(dead)-1])
	}
	return dead
}

// requireSurvivorsProtected asserts that each readable block of a file survives the loss of any
// DataNode, and that no repair is left.
func (pc *parityCluster) requireSurvivorsProtected() {
	masks := pc.nodeMasksByBlock()
	for id := range pc.acked {
		for i := range pc.nodes {
			if pc.isBlockReadableWithoutNodes(masks, id, 0) && !pc.isBlockReadableWithoutNodes(masks, id, 1<<i) {
				pc.failWithTrace("%v would be lost with DataNode %d: %+v", id, i, pc.m.Stats(pc.now))
			}
		}
	}
	require.Zero(pc.t, pc.m.RepairCounts().LowRedundancy)
	pc.checkBlockManagerInvariants()
}

// forEachDoubleLoss calls test for every way in which a group can lose two or more blocks, but not
// all, in clusters with and without spare DataNodes.
func forEachDoubleLoss(t *testing.T, test func(t *testing.T, w *parityCluster, g protocol.ParityGroup, lost []dfs.BlockID)) {
	for _, c := range []struct{ nodes, k int }{{3, 2}, {4, 2}, {4, 3}, {7, 3}} {
		for set := range uint(1)<<(c.k+1) - 1 {
			if bits.OnesCount(set) < 2 {
				continue
			}
			t.Run(fmt.Sprintf("%d DataNodes, %d blocks, lost %b", c.nodes, c.k+1, set), func(t *testing.T) {
				w, g := newClusterWithGroup(t, c.nodes, c.k)
				var lost []dfs.BlockID
				for i, id := range listBlocksOfGroup(g) {
					if set>>i&1 != 0 {
						lost = append(lost, id)
					}
				}
				test(t, w, g, lost)
			})
		}
	}
}

// All but one of the dead DataNodes return, after a restart of the NameNode. The blocks that were
// left must have outlived their own DataNodes meanwhile, as far as the cluster had others.
func TestLateDataNodeBringsLostBlocksBack(t *testing.T) {
	forEachDoubleLoss(t, func(t *testing.T, w *parityCluster, g protocol.ParityGroup, lost []dfs.BlockID) {
		survivors := slices.DeleteFunc(listBlocksOfGroup(g), func(id dfs.BlockID) bool { return slices.Contains(lost, id) })
		another := w.requireSingleReplicaHolder(survivors[0])
		dead := w.killHolders(lost...)
		w.runFor(90 * time.Second)
		require.Zero(t, w.parityStats().Waiting, "any DataNode can take a second replica")
		if len(w.nodes)-len(dead) > 1 {
			w.requireSurvivorsProtected()
			w.killNode(another)
			dead = append([]*fakeNode{another}, dead...)
		}
		w.restartNameNode()
		w.runFor(time.Minute)
		require.Contains(t, w.groups, g.Parity.ID)

		for _, n := range dead[len(dead)-len(lost)+1:] {
			w.restartNode(n, false)
		}
		w.runFor(2 * time.Minute)
		w.checkInvariants()
		w.requireSurvivorsProtected()

		for _, n := range dead {
			w.restartNode(n, false)
		}
		w.runFor(3 * time.Minute)
		w.requireSteadyStateReplicaLayout()
	})
}

func TestUnrecoverableGroupEndsWithItsLastLostFile(t *testing.T) {
	forEachDoubleLoss(t, func(t *testing.T, w *parityCluster, g protocol.ParityGroup, lost []dfs.BlockID) {
		w.killHolders(lost...)
		for _, id := range slices.Backward(lost) {
			if id != g.Parity.ID {
				w.runFor(time.Minute)
				require.Contains(t, w.groups, g.Parity.ID)
				w.removeFile(id)
			}
		}
		if len(w.nodes)-len(lost) == 1 {
			w.addNode("")
		}
		w.runFor(3 * time.Minute)
		require.NotContains(t, w.groups, g.Parity.ID)
		w.requireSurvivorsProtected()
		w.requireSteadyStateReplicaLayout()
	})
}

func TestSurvivorsHaveTheHighestPriority(t *testing.T) {
	w, g := newClusterWithGroup(t, 7, 4)
	w.killHolders(g.Members[0].Block.ID, g.Members[1].Block.ID)
	w.m.SetStandby(w.now, true)
	w.runFor(time.Minute)
	require.Equal(t, [planner.NumPriorities]int64{planner.PriorityHighest: 3, planner.PriorityMissing: 2},
		w.m.Stats(w.now).Blocks.ByPriority)
	w.m.SetStandby(w.now, false)
	w.runFor(time.Minute)
	w.requireSurvivorsProtected()
}

func TestStaleDataNodesChangeNoGroup(t *testing.T) {
	w, g := newClusterWithGroup(t, 7, 4)
	copied := w.copiedBytes
	stale := w.killHolders(g.Parity.ID, g.Members[1].Block.ID)
	w.runFor(24 * time.Second)
	require.Equal(t, 2, w.m.Stats(w.now).Nodes.Stale)
	for _, n := range stale {
		n.up = true
	}
	w.runFor(time.Minute)
	require.Equal(t, copied, w.copiedBytes)
	require.Equal(t, []dfs.BlockID{g.Parity.ID}, slices.Collect(maps.Keys(w.groups)))
}

// Nothing reconstructs the lost block of a deleted file, so the group needs a new parity block.
func TestGroupIsDissolvedIfItsUrgentEncodingFails(t *testing.T) {
	w, g := newClusterWithGroup(t, 6, 4)
	w.requireSingleReplicaHolder(g.Parity.ID).reg.Storages[0].Remaining = 0
	w.removeFile(g.Members[0].Block.ID)
	w.killHolders(g.Members[0].Block.ID)
	w.runFor(2 * time.Minute)
	w.requireSurvivorsProtected()
}

// The first loss makes all blocks leave the group, which the second one then keeps alive.
func TestNoBlockIsLeftLeavingAnUnrecoverableGroup(t *testing.T) {
	w, g := newClusterWithGroup(t, 5, 4)
	w.killHolders(g.Parity.ID)
	w.runFor(9 * time.Second)
	w.killHolders(g.Members[0].Block.ID)
	w.runFor(3 * time.Minute)
	w.requireSurvivorsProtected()
	require.Zero(t, w.parityStats().Leaving)
}

// The DataNode of the second block keeps sending heartbeats, but the block cannot be read.
func TestSurvivorsAreReplicatedWhileReconstructionFails(t *testing.T) {
	w, g := newClusterWithGroup(t, 7, 4)
	unreadable := g.Members[1].Block.ID
	key := replicaKey(w.requireSingleReplicaHolder(unreadable), unreadable)
	w.corrupt[key] = true
	dead := w.killHolders(g.Members[0].Block.ID)
	w.runFor(3 * time.Minute)
	for _, m := range g.Members[2:] {
		require.Len(t, w.goodReplicaNodeIndexes(m.Block.ID), 2)
	}
	delete(w.corrupt, key)
	w.runFor(3 * time.Minute)
	w.checkInvariants()
	w.restartNode(dead[0], false)
	w.runFor(3 * time.Minute)
	w.requireSteadyStateReplicaLayout()
}
