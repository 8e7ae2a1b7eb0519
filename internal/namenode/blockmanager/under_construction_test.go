package blockmanager

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// setBlockState changes a block in the namespace, without telling the Manager.
func (tc *testCluster) setBlockState(b dfs.Block, state protocol.BlockState) {
	f := tc.facts[b.ID]
	f.State, f.GenStamp = state, b.GenStamp
	tc.facts[b.ID] = f
}

// listExpectedNodes returns the indexes of the DataNodes that are an open block's locations.
func (tc *testCluster) listExpectedNodes(id dfs.BlockID) (indexes []int) {
	for _, at := range tc.m.ExpectedLocations(id) {
		indexes = append(indexes, slices.Index(tc.nodes, tc.nodeByUUID(at.Node.UUID)))
	}
	return indexes
}

func TestMismatchedReplicaOfCompletedBlockBecomesStale(t *testing.T) {
	stale := newCluster(t, 0).m.cfg.Liveness.Stale
	for _, c := range []struct {
		state dfs.ReplicaState
		newer int
		extra int64 // bytes
		// These say how long the replica's next report is awaited.
		inPipeline, outside time.Duration
	}{
		{dfs.ReplicaFinalized, 0, 1, 0, 0},
		{dfs.ReplicaFinalized, 0, -1, 0, 0},
		{dfs.ReplicaFinalized, 1, 0, 0, 0},
		{dfs.ReplicaRBW, 1, 0, 0, 0},
		{dfs.ReplicaRBW, 0, 0, stale, stale},
		{dfs.ReplicaRBW, -1, 0, stale, 0},
		{dfs.ReplicaFinalized, -1, 0, stale, 0},
	} {
		for inPipeline, wait := range map[bool]time.Duration{true: c.inPipeline, false: c.outside} {
			w := newCluster(t, 1)
			b := w.allocateBlockOn(w.nodes[0]).Block
			b.Length = testBlock
			w.reportReplica(w.nodes[0].target(0), b, c.state, c.newer, b.Length+c.extra)
			if !inPipeline {
				w.m.SetPipeline(w.now, b, nil, nil)
			}
			w.completeBlock(b)
			if wait > 0 {
				w.advanceTime(wait - 3*time.Second)
				require.Empty(t, w.blockLocationUUIDs(b.ID), "%+v", c)
				w.runHeartbeatRound()
			}
			require.Equal(t, []string{"uuid-0", "corrupt"}, w.blockLocationUUIDs(b.ID), "%+v", c)
			w.checkInvariants()
		}
	}
}

// The namespace may have applied a later edit by the time that the Manager hears of one.
func TestLateNotificationsChangeNothing(t *testing.T) {
	w := newCluster(t, 2)
	b, other := w.createBlockOn(w.nodes[0]), w.nodes[1].target(0)
	w.m.BlockAllocated(w.now, b, []protocol.Target{other})
	w.m.BlockReopened(w.now, b)
	w.m.PipelineChanged(w.now, b)
	w.m.SetPipeline(w.now, b, []dfs.DataNodeID{other.Node}, nil)
	require.False(t, w.m.StartBlockRecovery(w.now, Recovery{Block: LoggedBlock{Block: b}, ID: 5000}))
	require.Empty(t, w.listExpectedNodes(b.ID))
	require.Equal(t, []string{"uuid-0"}, w.blockLocationUUIDs(b.ID))

	w.setBlockState(b, protocol.BlockUnderConstruction)
	w.m.BlockReopened(w.now, b)
	w.m.BlockCompleted(w.now, b)
	w.setBlockState(dfs.Block{ID: b.ID, GenStamp: b.GenStamp + 1}, protocol.BlockCompleted)
	w.m.BlockCompleted(w.now, b)
	require.Equal(t, []int{0}, w.listExpectedNodes(b.ID))
}

// A standby learns a new pipeline only from block reports, which may come before or after the edit.
func TestEarlierPipelineIsUsedOnlyUntilTheNewOneReports(t *testing.T) {
	for _, isEarly := range []bool{false, true} {
		w := newCluster(t, 3)
		b := w.allocateBlockOn(w.nodes[:2]...).Block
		w.reportReplica(w.nodes[2].target(0), b, dfs.ReplicaRWR, -1, 0) // it was dropped long ago
		b.GenStamp++
		w.setBlockState(b, protocol.BlockUnderConstruction)
		if !isEarly {
			for range 2 {
				w.m.PipelineChanged(w.now, b)
				w.reportReplica(w.nodes[0].target(0), b, dfs.ReplicaRBW, -1, 0)
				require.Equal(t, []int{0, 1}, w.listExpectedNodes(b.ID))
			}
		}
		w.reportReplica(w.nodes[1].target(0), b, dfs.ReplicaRBW, 0, 0)
		if isEarly {
			w.m.PipelineChanged(w.now, b)
		}
		require.Equal(t, []int{1}, w.listExpectedNodes(b.ID))

		w.m.SetPipeline(w.now, b, []dfs.DataNodeID{w.nodes[0].reg.Node}, nil)
		require.Equal(t, []int{0, 1}, w.listExpectedNodes(b.ID))
	}
}

func TestNewPipelineReplacesTheUnreportedTargets(t *testing.T) {
	w := newMultiVolumeCluster(t, 2, 2)
	b, next := w.allocateBlockOn(w.nodes[0]).Block, w.nodes[1].target(1)
	w.m.SetPipeline(w.now, b, []dfs.DataNodeID{next.Node}, []string{next.Storage})
	locations := w.m.ExpectedLocations(b.ID)
	require.Len(t, locations, 1)
	require.Equal(t, next.Storage, locations[0].Storage)

	w.reportReplica(w.nodes[0].target(1), b, dfs.ReplicaRBW, 0, 0)
	require.Equal(t, []int{1, 0}, w.listExpectedNodes(b.ID), "a report replaces no other DataNode's target")
}

// A reader takes the length of an open block from its first location.
func TestReplicaThatMayBeLongestIsLocatedFirst(t *testing.T) {
	w := newCluster(t, 6)
	b := w.allocateBlockOn(w.nodes...).Block
	for i, state := range []dfs.ReplicaState{dfs.ReplicaRBW, dfs.ReplicaRWR, dfs.ReplicaRWR, dfs.ReplicaRUR, dfs.ReplicaRBW} {
		w.reportReplica(w.nodes[i].target(0), b, state, 0, []int64{9, 0, 9, 1, 2}[i])
	}
	clear(w.nodes[0].disks["DS-0-0"])
	w.sendFullReport(w.nodes[0], "DS-0-0")
	require.Equal(t, []int{3, 4, 5, 2, 1, 0}, w.listExpectedNodes(b.ID))
	w.reportReplica(w.nodes[0].target(0), b, dfs.ReplicaRWR, 0, 5)
	require.Equal(t, []int{3, 4, 5, 2, 0, 1}, w.listExpectedNodes(b.ID))
}

func TestCorruptReplicaOfOpenBlockNeedsARecovery(t *testing.T) {
	w := newCluster(t, 1)
	b, at := w.allocateBlockOn(w.nodes[0]).Block, w.nodes[0].target(0)
	require.False(t, w.m.HasUnfinalizedReplica(b.ID))
	w.reportReplica(at, b, dfs.ReplicaRBW, 0, 5)
	require.True(t, w.m.HasUnfinalizedReplica(b.ID))
	w.reportReplica(at, b, dfs.ReplicaFinalized, 0, 5)
	require.False(t, w.m.HasUnfinalizedReplica(b.ID))
	w.m.MarkReplicaCorrupt(w.now, b, at.Node.UUID, "", false)
	w.sendIncrementalReport(w.nodes[0], at.Storage, protocol.EventReceiving, b)
	require.True(t, w.m.HasUnfinalizedReplica(b.ID))
	w.reportReplica(at, b, dfs.ReplicaFinalized, 1, 5)
	require.False(t, w.m.HasUnfinalizedReplica(b.ID), "the mark concerns the old generation stamp")
}

// A replica may have become corrupt while its DataNode was down.
func TestOpenReplicaIsVerifiedUntilItsDataNodeRestarts(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		w := newCluster(t, 1)
		b := w.createBlockOn(w.nodes[0])
		w.setBlockState(b, protocol.BlockUnderConstruction)
		w.m.BlockReopened(w.now, b)
		if restarts {
			w.startNode(w.nodes[0])
		}
		w.sendFullReport(w.nodes[0], "DS-0-0")
		w.completeBlock(b)
		_, planned := w.m.loadPlannerBlock(b.ID)
		require.Equal(t, !restarts, planned.Replicas[0].Verified)
	}
}

func TestReopenedBlockIsNotCopiedAndAwaitsNoReport(t *testing.T) {
	w := newCluster(t, 3)
	w.ignoreCommands = true
	b := w.allocateBlockOn(w.nodes[:2]...).Block
	b.Length = testBlock
	w.storeAndReportReplica(w.nodes[0].target(0), b)
	w.completeBlock(b)
	w.setReplication(b.ID, 3)
	w.runHeartbeatRound()
	require.NotEmpty(t, w.m.repairs)

	w.setBlockState(b, protocol.BlockUnderConstruction)
	w.m.BlockReopened(w.now, b)
	require.Empty(t, w.m.repairs)
	require.Zero(t, w.m.Stats(w.now).Blocks.Safe)
	w.advanceTime(w.m.cfg.Repair.PendingTimeout)
	require.ElementsMatch(t, []int{0, 1}, w.listExpectedNodes(b.ID))
	w.checkInvariants()
}

func TestUnfinishedReplicaOfCompleteBlockIsDeletedOnlyAfterATimeout(t *testing.T) {
	w := newCluster(t, 2)
	b, late := w.createBlockOn(w.nodes[0]), w.nodes[1]
	w.reportReplica(late.target(0), b, dfs.ReplicaRBW, 0, 5)
	w.checkInvariants()
	w.advanceTime(w.m.cfg.Liveness.Stale - 3*time.Second)
	require.Len(t, late.disks["DS-1-0"], 1)
	w.waitForRepairs()
	require.Empty(t, late.disks["DS-1-0"])
}

// Each close of a file announces its last two blocks as complete, even if they already were.
func TestRepeatedCompletionDoesNotPostponeRepair(t *testing.T) {
	w := newCluster(t, 2)
	b, late := w.createBlockOn(w.nodes[0]), w.nodes[1]
	w.reportReplica(late.target(0), b, dfs.ReplicaRBW, 0, 5)

	const interval = 6 * time.Second
	for range w.m.cfg.Liveness.Stale/interval + 1 {
		w.m.BlockCompleted(w.now, b)
		w.advanceTime(interval)
	}
	require.False(t, w.m.AwaitsPipelineReports(b.ID))
	w.checkInvariants()
}

func TestTargetThatNeverReportsIsForgotten(t *testing.T) {
	for _, inPipeline := range []bool{false, true} {
		w := newCluster(t, 1)
		b := w.allocateBlockOn(w.nodes[0]).Block
		if !inPipeline {
			w.m.PipelineChanged(w.now, b)
		}
		w.completeBlock(b)
		w.advanceTime(w.m.cfg.Liveness.Stale)
		require.Empty(t, w.blockLocationUUIDs(b.ID))
		require.Empty(t, w.m.open)
	}
}

func TestAppendToAFinalizedReplicaIsNotTakenForALateReport(t *testing.T) {
	w := newCluster(t, 1)
	b := w.createBlockOn(w.nodes[0])
	w.setBlockState(b, protocol.BlockUnderConstruction)
	w.m.BlockReopened(w.now, b)
	b.GenStamp++
	w.sendIncrementalReport(w.nodes[0], "DS-0-0", protocol.EventReceiving, b)
	require.True(t, w.m.HasUnfinalizedReplica(b.ID))
}

func TestStandbyProcessesAnEarlyReportWithTheEditOfItsGenStamp(t *testing.T) {
	w := newCluster(t, 3)
	w.m.SetStandby(w.now, true)
	b := dfs.Block{ID: w.last + 1, GenStamp: w.genStamp}
	reportEarly := func(node int, state dfs.ReplicaState) {
		b.GenStamp++
		w.reportReplica(w.nodes[node].target(0), b, state, 0, 0)
		w.last, w.genStamp = b.ID, b.GenStamp
		w.setBlockState(b, protocol.BlockUnderConstruction)
	}
	reportEarly(0, dfs.ReplicaRBW)
	w.m.BlockAllocated(w.now, b, nil)
	require.Equal(t, []int{0}, w.listExpectedNodes(b.ID))
	reportEarly(1, dfs.ReplicaRBW)
	w.m.PipelineChanged(w.now, b)
	require.Equal(t, []int{1}, w.listExpectedNodes(b.ID))
	reportEarly(2, dfs.ReplicaFinalized)
	w.completeBlock(b)
	require.Equal(t, []string{"uuid-2"}, w.blockLocationUUIDs(b.ID))
}

// A deposed leader must not apply what it knew of one writer to an append that another has served.
func TestCompleteBlockForgetsTheCallsOfItsWriter(t *testing.T) {
	w := newCluster(t, 2)
	b := w.allocateBlockOn(w.nodes...).Block
	b.Length = 100
	w.m.RecordOpeningCall(b.ID, protocol.CallID{Client: [16]byte{1}, Call: 5})
	w.m.RecordPendingClose(b)
	w.storeAndReportReplica(w.nodes[0].target(0), b) // the other report is still awaited
	w.completeBlock(b)

	w.setBlockState(b, protocol.BlockUnderConstruction)
	w.m.BlockReopened(w.now, b)
	require.Zero(t, w.m.LookupOpeningCall(b.ID))
	require.Nil(t, w.m.LookupPendingClose(b.ID))
}
