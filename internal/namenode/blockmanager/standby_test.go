package blockmanager

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
)

// The previous leader has invalidated one of two replicas of a block with replication 1. The new
// leader still sees both, and must not invalidate the other.
func TestFailoverDoesNotDeleteLastReplica(t *testing.T) {
	w := newCluster(t, 3)
	b := w.createBlock(2)
	w.m.SetStandby(w.now, true)
	w.setReplication(b.ID, 1)
	w.waitForRepairs()
	require.Len(t, w.nodesWithReplica(b), 2, "a standby orders nothing")
	first := w.nodesWithReplica(b)[0]

	w.m.SetStandby(w.now, false)
	w.advanceTime(settleTimeout / 2)
	require.Len(t, w.nodesWithReplica(b), 2, "nothing relies on datanodes that may still obey the last leader")
	w.executeCommand(first, protocol.Command{Kind: protocol.CmdInvalidate, Blocks: []dfs.Block{b}}) // a deletion that the previous leader had scheduled
	for _, n := range w.nodes {
		n.heartbeat.Settled = true
	}
	w.waitForRepairs()
	require.Len(t, w.nodesWithReplica(b), 1)
	require.NotContains(t, w.nodesWithReplica(b), first)
	w.checkInvariants()
}

// A DataNode that never confirms the previous leader's commands, such as a Hadoop DataNode, is told
// to re-register and so sends a full block report.
func TestNodeNotConfirmingFailoverMustReregister(t *testing.T) {
	w := newCluster(t, 1)
	w.m.SetStandby(w.now, true)
	w.m.SetStandby(w.now, false)
	require.Empty(t, w.sendHeartbeat(w.nodes[0]))
	w.now = w.now.Add(settleTimeout + time.Second)
	requireSingleCommand(t, w.sendHeartbeat(w.nodes[0]), protocol.CmdRegister)
	w.startNode(w.nodes[0])
	require.Empty(t, w.sendHeartbeat(w.nodes[0]))
}

// A standby defers two block reports: one for a block that is not in its edit log yet, and one for
// a block that is to be deleted. Reports that are still deferred are processed on failover.
func TestStandbyDefersReportsAheadOfEditLog(t *testing.T) {
	w := newCluster(t, 2)
	w.m.SetStandby(w.now, true)
	n := w.nodes[0]
	v := n.reg.Storages[0].UUID
	early := dfs.Block{ID: w.last + 1, GenStamp: w.genStamp + 1, Length: testBlock}
	deleted := dfs.Block{ID: w.last + 2, GenStamp: w.genStamp + 2, Length: testBlock}
	for _, b := range []dfs.Block{early, deleted} {
		n.disks[v][b.ID] = protocol.Replica{Block: b}
		w.sendIncrementalReport(n, v, protocol.EventReceived, b)
	}
	require.Empty(t, w.blockLocationUUIDs(early.ID))
	replicas, _, _, _ := w.m.ForeignReplicaStats()
	require.Zero(t, replicas, "it is not yet known to be from another history")

	w.last, w.genStamp = w.last+2, w.genStamp+2
	w.facts[early.ID] = protocol.BlockMeta{GenStamp: early.GenStamp, Replication: 1, Policy: dfs.PolicyHot, State: protocol.BlockUnderConstruction}
	w.m.BlockAllocated(w.now, early, nil)
	w.completeBlock(early)
	require.Equal(t, []string{n.reg.Node.UUID}, w.blockLocationUUIDs(early.ID))
	w.checkInvariants()

	for _, n := range w.nodes {
		n.heartbeat.Settled = true
	}
	w.m.SetStandby(w.now, false)
	w.waitForRepairs()
	require.NotContains(t, n.disks[v], deleted.ID, "no file has it any more")
	require.Contains(t, n.disks[v], early.ID)
	w.checkInvariants()
}

// A leader that has not stepped down yet takes its successor's blocks for foreign or deleted ones.
func TestDeposedLeaderLocatesBlocksOfItsSuccessor(t *testing.T) {
	for _, stage := range []string{"foreign", "deletion queued", "deletion sent"} {
		w := newCluster(t, 1)
		n := w.nodes[0]
		volume := n.reg.Storages[0].UUID
		b := dfs.Block{ID: w.last + 1, GenStamp: w.genStamp + 1, Length: testBlock}
		if stage != "foreign" {
			w.last, w.genStamp = b.ID, b.GenStamp
		}
		w.storeAndReportReplica(protocol.Target{Node: n.reg.Node, Storage: volume}, b)
		if stage == "deletion sent" {
			w.ignoreCommands = true
			requireSingleCommand(t, w.sendHeartbeat(n), protocol.CmdInvalidate)
			w.ignoreCommands = false
		}
		w.last, w.genStamp = b.ID, b.GenStamp
		w.facts[b.ID] = protocol.BlockMeta{Replication: 1, Policy: dfs.PolicyHot}
		w.completeBlock(b)
		w.m.SetStandby(w.now, true)
		if w.m.TakeStandbyCommands(n.reg.Node.UUID) != nil {
			w.sendFullReport(n, volume)
		}
		w.tickUntilIdle()
		require.Len(t, w.blockLocationUUIDs(b.ID), 1, stage)
	}
}

func TestDeferredReportDoesNotOverrideLaterOne(t *testing.T) {
	w := newCluster(t, 1)
	b, targets := w.allocateBlock(1)
	w.m.SetStandby(w.now, true)
	b.GenStamp++ // of a recovery that the standby has not applied yet
	w.storeAndReportReplica(targets[0], b)
	b.GenStamp++
	w.genStamp = b.GenStamp
	w.storeAndReportReplica(targets[0], b)
	w.completeBlock(b)
	require.Equal(t, []string{"uuid-0"}, w.blockLocationUUIDs(b.ID))
	w.checkInvariants()
}

func TestStandbyDoesNotExpectReplicaThatMissedRecovery(t *testing.T) {
	w := newCluster(t, 2)
	b, targets := w.allocateBlock(2)
	w.storeAndReportReplica(targets[1], b)
	w.m.SetStandby(w.now, true)
	w.genStamp++
	b.GenStamp = w.genStamp
	w.storeAndReportReplica(targets[0], b)
	w.completeBlock(b)

	f := w.facts[b.ID]
	f.State = protocol.BlockUnderConstruction
	w.facts[b.ID] = f
	w.m.BlockReopened(w.now, b)
	require.Equal(t, targets[:1], w.m.ExpectedLocations(b.ID))
	w.checkInvariants()
}

func TestLateReportDoesNotRevertDeferredReplica(t *testing.T) {
	w := newCluster(t, 1)
	w.m.SetStandby(w.now, true)
	n := w.nodes[0]
	volume := n.reg.Storages[0].UUID
	b := dfs.Block{ID: w.last + 1, GenStamp: w.genStamp + 1, Length: testBlock}
	n.disks[volume][b.ID] = protocol.Replica{Block: b}
	w.sendFullReport(n, volume)
	w.sendIncrementalReport(n, volume, protocol.EventReceiving, b)
	w.allocateBlock(1)
	w.completeBlock(b)
	require.Len(t, w.blockLocationUUIDs(b.ID), 1)
}

func TestDecommissioningWaitsForDeletionsOfPreviousLeader(t *testing.T) {
	w := newCluster(t, 3)
	leaving := w.nodesWithReplica(w.createBlock(2))[0].reg.Node.UUID
	w.m.SetStandby(w.now, true)
	w.m.SetStandby(w.now, false)
	w.m.SetAdminStates(w.now, func(id dfs.DataNodeID) dfs.AdminState {
		return map[string]dfs.AdminState{leaving: dfs.AdminDecommissioning}[id.UUID]
	})
	w.advanceTime(50 * time.Second)
	require.Equal(t, dfs.AdminDecommissioning, w.m.Node(leaving).Admin)
	for _, n := range w.nodes {
		n.heartbeat.Settled = true
	}
	w.waitForRepairs()
	require.Equal(t, dfs.AdminDecommissioned, w.m.Node(leaving).Admin)
}

func TestNewLeaderFindsBlockThatNobodyReported(t *testing.T) {
	w := newCluster(t, 1)
	b := w.createBlock(1)
	w.m.SetStandby(w.now, true)
	w.last++
	w.facts[w.last] = w.facts[b.ID]
	w.m.SetStandby(w.now, false)
	w.tickUntilIdle()
	require.Equal(t, planner.PriorityMissing, w.m.replicas.lookupRecord(w.last).repairPriority())
}

func TestLaggingStandbyLearnsOfCorruptionAfterFailover(t *testing.T) {
	w := newCluster(t, 1)
	b := w.createBlock(1)
	w.m.SetStandby(w.now, true)
	b.GenStamp++
	w.m.MarkReplicaCorrupt(w.now, b, "uuid-0", "", false)
	w.m.SetStandby(w.now, false)
	require.True(t, w.receivesCommand(w.nodes[0], protocol.CmdReport))
}

func TestDeposedLeaderCountsReplacementOfCorruptReplica(t *testing.T) {
	for corruptAgain, want := range map[bool]int{false: 2, true: 1} {
		w := newCluster(t, 2)
		b := w.createBlock(2)
		w.m.MarkReplicaCorrupt(w.now, b, "uuid-0", "", false)
		storage := w.nodes[0].reg.Storages[0].UUID
		events := []protocol.ReplicaEvent{{Kind: protocol.EventReceived, Storage: storage, Block: b}}
		require.NoError(t, w.m.ProcessIncrementalReport(w.now, "uuid-0", events))
		if corruptAgain {
			w.m.MarkReplicaCorrupt(w.now, b, "uuid-0", "", false)
		}
		require.Len(t, w.blockLocationUUIDs(b.ID), 1)
		w.m.SetStandby(w.now, true)
		require.Len(t, w.blockLocationUUIDs(b.ID), want)
		w.checkInvariants()
	}
}

func TestNoCommandOutlivesItsLeadership(t *testing.T) {
	for _, replication := range []int{1, 3} {
		w := newCluster(t, 3)
		b := w.createBlock(2)
		w.setReplication(b.ID, replication)
		w.now = w.now.Add(3 * time.Second)
		w.tickUntilIdle()
		require.EqualValues(t, 1, int(w.m.removals)+len(w.m.pending.byID))
		w.m.SetStandby(w.now, true)
		require.Zero(t, w.m.Stats(w.now).Blocks.Excess)
		require.Empty(t, w.m.pending.byID)
		w.setReplication(b.ID, 2)
		w.m.SetStandby(w.now, false)
		for _, n := range w.nodes {
			n.heartbeat.Settled = true
			require.Empty(t, w.sendHeartbeat(n))
		}
		w.checkInvariants()
	}
}

func TestEachFailoverAndRegistrationResetsTrustInADataNode(t *testing.T) {
	w := newCluster(t, 1)
	b, n := w.createBlock(1), w.nodes[0]
	isTrusted := func() bool {
		_, loaded := w.m.loadPlannerBlock(b.ID)
		return w.m.cluster.CountConfirmedReplicas(loaded) == 1
	}
	for range 2 {
		w.advanceTime(2 * settleTimeout)
		require.True(t, isTrusted())
		w.m.SetStandby(w.now, true)
		w.m.SetStandby(w.now, false)
		n.heartbeat.Settled = false
		require.Empty(t, w.sendHeartbeat(n))
		require.False(t, isTrusted())
		n.heartbeat.Settled = true
	}
	w.startNode(n)
	require.False(t, isTrusted(), "it has only just registered")
	w.m.RegisterDataNode(w.now, &n.reg)
	w.now = w.now.Add(10 * time.Second)
	w.tickUntilIdle()
	require.False(t, isTrusted(), "it has not reported")
	w.sendFullReport(n, n.reg.Storages[0].UUID)
	require.True(t, isTrusted())
}

func TestLaggingStandbyDoesNotFinishDecommissioning(t *testing.T) {
	w := newCluster(t, 1)
	w.m.SetStandby(w.now, true)
	unknown := dfs.Block{ID: dfs.FirstBlockID + 100, GenStamp: w.genStamp + 1, Length: 1}
	w.sendIncrementalReport(w.nodes[0], "DS-0-0", protocol.EventReceived, unknown)
	w.m.SetAdminStates(w.now, func(dfs.DataNodeID) dfs.AdminState { return dfs.AdminDecommissioning })
	w.tickUntilIdle()
	require.Equal(t, dfs.AdminDecommissioning, w.m.Node("uuid-0").Admin)
}

// The leader has read the exclude file later than the standby, and has written another block.
func TestStandbyResumesDecommissioningForNewReplica(t *testing.T) {
	w := newCluster(t, 1)
	w.m.SetStandby(w.now, true)
	w.m.SetAdminStates(w.now, func(dfs.DataNodeID) dfs.AdminState { return dfs.AdminDecommissioning })
	w.tickUntilIdle()
	require.Equal(t, dfs.AdminDecommissioned, w.m.Node("uuid-0").Admin)
	b := dfs.Block{ID: dfs.FirstBlockID + 100, GenStamp: w.genStamp + 1, Length: 1}
	w.sendIncrementalReport(w.nodes[0], "DS-0-0", protocol.EventReceived, b)
	require.Equal(t, dfs.AdminDecommissioning, w.m.Node("uuid-0").Admin)
}

func TestDeposedLeaderDoesNotWaitForDataNodesToSettle(t *testing.T) {
	w := newCluster(t, 3)
	leaving := w.nodes[0].reg.Node.UUID
	for _, standby := range []bool{true, false, true} {
		w.m.SetStandby(w.now, standby)
	}
	w.m.SetAdminStates(w.now, func(id dfs.DataNodeID) dfs.AdminState {
		return map[string]dfs.AdminState{leaving: dfs.AdminDecommissioning}[id.UUID]
	})
	w.advanceTime(50 * time.Second)
	require.Equal(t, dfs.AdminDecommissioned, w.m.Node(leaving).Admin)
}

func TestReplicaFromDeferredFullReportIsUnverified(t *testing.T) {
	w := newCluster(t, 1)
	w.m.SetStandby(w.now, true)
	n := w.nodes[0]
	b := dfs.Block{ID: w.last + 1, GenStamp: w.genStamp + 1, Length: testBlock}
	n.disks[n.reg.Storages[0].UUID][b.ID] = protocol.Replica{Block: b}
	w.startNode(n)
	w.allocateBlock(1)
	w.completeBlock(b)
	require.True(t, w.m.appendReplicas(nil, b.ID)[0].NeedsVerification())
}

func TestStandbyRechecksReplicaAfterOvertakenReport(t *testing.T) {
	w := newCluster(t, 1)
	n := w.nodes[0]
	volume := n.reg.Storages[0].UUID
	older := w.createBlock(1)
	b := w.createBlock(1)
	older.ID = b.ID
	w.m.SetStandby(w.now, true)
	require.Empty(t, w.m.TakeStandbyCommands("uuid-0"))
	w.sendIncrementalReport(n, volume, protocol.EventReceived, older)
	require.NotEmpty(t, w.m.TakeStandbyCommands("uuid-0"))
	w.sendFullReport(n, volume)
	require.Equal(t, planner.Live, w.m.appendReplicas(nil, b.ID)[0].State)
}

// hdfs-native appends without a new generation stamp. The report of its second append reaches the
// standby before any of the four edits, or after all of them.
func TestStandbyKeepsReplicaOfAppendWithSameGenStamp(t *testing.T) {
	for reportAt := range 5 {
		w := newCluster(t, 1)
		b := w.createBlock(1)
		w.m.SetStandby(w.now, true)
		n, appended := w.nodes[0], b
		appended.Length += 2
		reopen := func() {
			f := w.facts[b.ID]
			f.State = protocol.BlockUnderConstruction
			w.facts[b.ID] = f
			w.m.BlockReopened(w.now, b)
		}
		complete := func() {
			b.Length++
			w.completeBlock(b)
		}
		report := func() {
			v := n.reg.Storages[0].UUID
			n.disks[v][b.ID] = protocol.Replica{Block: appended}
			w.sendIncrementalReport(n, v, protocol.EventReceived, appended)
		}
		for _, step := range slices.Insert([]func(){reopen, complete, reopen, complete}, reportAt, report) {
			step()
		}
		replicas := w.m.AppendReplicaHealth(nil, b.ID)
		require.Len(t, replicas, 1)
		require.True(t, replicas[0].Condition.IsLive(), "reported after %d edits", reportAt)
		w.checkInvariants()
	}
}

// One DataNode reopens its replica under the old generation stamp. Its report reaches the standby
// before the edit of the previous close, before that of the append, or after both.
func TestStandbyKeepsReportOfReopenedReplica(t *testing.T) {
	for reportAt := range 3 {
		w := newCluster(t, 2)
		b := w.allocateBlockOn(w.nodes...).Block
		b.Length = 100
		w.m.SetStandby(w.now, true)
		for _, n := range w.nodes {
			w.storeAndReportReplica(n.target(0), b)
		}

		complete := func() { w.completeBlock(b) }
		reopen := func() {
			w.setBlockState(b, protocol.BlockUnderConstruction)
			w.reopened = b
			w.m.BlockReopened(w.now, b)
		}
		report := func() { w.sendIncrementalReport(w.nodes[0], "DS-0-0", protocol.EventReceiving, b) }
		for _, step := range slices.Insert([]func(){complete, reopen}, reportAt, report) {
			step()
		}

		w.m.SetStandby(w.now, false)
		require.Zero(t, w.m.CountFinalizedReplicas(b), "reported after %d edits", reportAt)
		w.checkInvariants()
	}
}

// A standby defers one report for each replica, and cannot tell which of these two is the later.
func TestNewLeaderAsksWhetherDeferredReplicaWasReopened(t *testing.T) {
	w := newCluster(t, 1)
	b := w.createBlock(1)
	w.m.SetStandby(w.now, true)
	b.Length++
	w.sendIncrementalReport(w.nodes[0], "DS-0-0", protocol.EventReceived, b)
	require.False(t, w.m.registry.nodes["uuid-0"].reportedUnknownBlocks)

	w.sendIncrementalReport(w.nodes[0], "DS-0-0", protocol.EventReceiving, b)
	require.True(t, w.m.registry.nodes["uuid-0"].reportedUnknownBlocks)
}
