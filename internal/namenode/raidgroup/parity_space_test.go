package raidgroup_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
)

// fillDisks lets other data take all free space but the given reserve.
func (pc *parityCluster) fillDisks(reserve int64) {
	for _, n := range pc.nodes {
		n.capacity, n.reserve = max(1, n.capacity), reserve
		n.capacity = max(1, n.capacity-n.freeBytes())
		pc.heartbeatAndQueueCommands(n)
	}
}

// The cluster checks after each step that every block survives the loss of any DataNode.
func TestDeletingFreesSpaceOnAFullCluster(t *testing.T) {
	const length = 100
	for nodes := 3; nodes <= 6; nodes++ {
		for deleted := 1; deleted < min(4, nodes-1); deleted++ {
			t.Run(fmt.Sprintf("%d DataNodes, %d of each group", nodes, deleted), func(t *testing.T) {
				w := newParityCluster(t, nodes)
				for range 36 {
					require.NotZero(t, w.writeBlock(raid5Policy(4), 3, length, nil))
				}
				w.runFor(time.Minute)
				w.fillDisks(length)
				var victims []dfs.BlockID
				for _, parity := range slices.Sorted(maps.Keys(w.groups)) {
					for _, m := range w.groups[parity].Members[:deleted] {
						victims = append(victims, m.Block.ID)
						w.removeFile(m.Block.ID)
					}
				}
				w.runFor(2 * time.Minute)
				for _, id := range victims {
					require.Empty(t, w.goodReplicaNodeIndexes(id))
				}
				w.runFor(15 * time.Minute)
				w.requireSteadyStateReplicaLayout()
				for _, n := range w.nodes {
					require.GreaterOrEqual(t, n.freeBytes(), int64(0), "the reserve is free again")
				}
			})
		}
	}
}

func TestParityMovesIfItsDataNodeHasLostItsReserve(t *testing.T) {
	w, g := newClusterWithGroup(t, 5, 4)
	w.fillDisks(0)
	victim := g.Members[0].Block.ID
	holder := w.requireSingleReplicaHolder(victim)
	holder.capacity += g.Parity.Length
	w.removeFile(victim)
	w.runFor(time.Minute)
	w.requireSteadyStateReplicaLayout()
	require.Same(t, holder, w.requireSingleReplicaHolder(w.requireSingleParityGroup().Parity.ID))
}

func TestCandidatesAreEncodedOnAFullCluster(t *testing.T) {
	w := newParityCluster(t, 6)
	for range 24 {
		require.NotZero(t, w.writeBlock(raid5Policy(4), 3, 100, nil))
	}
	w.fillDisks(100)
	w.runFor(time.Minute)
	require.InDelta(t, 1.25, w.measureOverhead(), 0.001)
}

func TestConversionThatDoesNotFitIsReported(t *testing.T) {
	w, g := newClusterWithGroup(t, 5, 4)
	w.fillDisks(0)
	w.setStoragePolicy(g.Members[0].Block.ID, dfs.PolicyHot)
	w.runFor(time.Minute)
	require.Contains(t, w.parityStats().WaitReason, "free space")
	require.Zero(t, w.m.RepairCounts().LowRedundancy)
}
