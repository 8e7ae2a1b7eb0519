package blockmanager

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// receivesCommand sends a heartbeat and reports whether the response has a command of the given
// kind.
func (tc *testCluster) receivesCommand(n *fakeDataNode, kind protocol.CommandKind) bool {
	return slices.ContainsFunc(tc.sendHeartbeat(n), func(c protocol.Command) bool { return c.Kind == kind })
}

func TestCorruptReplicaIsKeptIfNoHealthyReplicaRemains(t *testing.T) {
	w := newMultiVolumeCluster(t, 2, 1)
	b := w.createBlock(2)
	w.m.MarkReplicaCorrupt(w.now, b, "uuid-1", "", false)
	w.now = w.now.Add(3 * time.Second)
	w.tickUntilIdle() // queues the corrupt replica's deletion, to make room for a copy
	require.EqualValues(t, 1, w.m.Stats(w.now).Blocks.PendingDeletion)
	w.m.MarkReplicaCorrupt(w.now, b, "uuid-0", "", false)
	w.tickUntilIdle()
	require.False(t, w.receivesCommand(w.nodes[1], protocol.CmdInvalidate))
	w.checkInvariants()
}

// An excess replica is not deleted right after another is lost, even before the next Tick.
func TestExcessReplicaIsKeptAfterAnotherIsLost(t *testing.T) {
	losses := map[string]func(w *testCluster, n *fakeDataNode){
		"failed volume": func(w *testCluster, n *fakeDataNode) {
			n.reg.Storages[0].Failed = true
			w.sendHeartbeat(n)
		},
		"empty block report": func(w *testCluster, n *fakeDataNode) {
			p := ReportPart{Node: n.reg.Node.UUID, Storage: n.reg.Storages[0].UUID, ID: 1000, Parts: 1}
			require.NoError(t, w.m.BeginFullReportPart(p))
			_, err := w.m.EndFullReportPart(w.now, p)
			require.NoError(t, err)
		},
	}
	for name, lose := range losses {
		w := newMultiVolumeCluster(t, 2, 1)
		w.ignoreCommands = true
		b := w.createBlock(2)
		w.setReplication(b.ID, 1)
		retained := w.nodeByUUID(w.blockLocationUUIDs(b.ID)[0])
		excess := w.nodes[1-slices.Index(w.nodes, retained)]
		lose(w, retained)
		require.False(t, w.receivesCommand(excess, protocol.CmdInvalidate), name)
		w.tickUntilIdle()
		require.False(t, w.receivesCommand(excess, protocol.CmdInvalidate), name)
		require.Equal(t, []string{excess.reg.Node.UUID}, w.blockLocationUUIDs(b.ID), name)
		w.checkInvariants()
	}
}

// The NameNode has yet to notice the failure when it chooses the replica to keep.
func TestLoweringReplicationKeepsReplicaOnRunningDataNode(t *testing.T) {
	for failed := range 3 {
		w := newCluster(t, 3)
		b := w.createBlock(3)
		w.nodes[failed].up = false
		w.setReplication(b.ID, 1)
		w.advanceTime(21 * time.Second)

		kept := w.blockLocationUUIDs(b.ID)
		require.Len(t, kept, 1)
		require.NotEqual(t, w.nodes[failed].reg.Node.UUID, kept[0])
		require.Contains(t, w.nodesWithReplica(b), w.nodeByUUID(kept[0]))
		w.checkInvariants()
	}
}

func TestQueuedDeletionSparesBlockThatRollbackRestored(t *testing.T) {
	for _, c := range []struct {
		state     protocol.BlockState
		newer     dfs.GenStamp
		deletions int
	}{
		{protocol.BlockCompleted, 0, 0}, {protocol.BlockUnderConstruction, 1, 0}, {protocol.BlockCompleted, 1, 1},
	} {
		w := newCluster(t, 1)
		b := w.createBlock(1)
		meta := w.facts[b.ID]
		w.deleteBlock(b)
		meta.State, meta.GenStamp = c.state, b.GenStamp+c.newer
		w.facts[b.ID] = meta
		require.Len(t, w.sendHeartbeat(w.nodes[0]), c.deletions, "%+v", c)
	}
}

// createExcessReplica writes a block to the first two DataNodes, and queues one replica for deletion.
func (tc *testCluster) createExcessReplica() (b dfs.Block, excess *fakeDataNode) {
	b = tc.createBlockOn(tc.nodes[:2]...)
	tc.setReplication(b.ID, 1)
	retained := tc.nodeByUUID(tc.blockLocationUUIDs(b.ID)[0])
	excess = tc.nodes[1-slices.Index(tc.nodes, retained)]
	require.Empty(tc.t, tc.sendHeartbeat(excess))
	require.True(tc.t, tc.receivesCommand(retained, protocol.CmdVerify))
	return b, excess
}

func TestDeletionIsCheckedAgainWhenItIsSent(t *testing.T) {
	w := newCluster(t, 3)
	b, excess := w.createExcessReplica()
	f := w.facts[b.ID]
	f.Replication = 3 // the Manager has yet to hear of this
	w.facts[b.ID] = f
	require.False(t, w.receivesCommand(excess, protocol.CmdInvalidate))
	require.Len(t, w.blockLocationUUIDs(b.ID), 2)
	require.EqualValues(t, 1, w.m.Stats(w.now).Blocks.LowRedundancy)
}

func TestDeletionResumesOnceLostReplicasAreForgotten(t *testing.T) {
	w := newCluster(t, 3)
	_, excess := w.createExcessReplica()
	other := w.nodes[2]
	w.createBlockOn(other)
	other.reg.Storages[0].Failed = true
	w.sendHeartbeat(other)
	require.False(t, w.receivesCommand(excess, protocol.CmdInvalidate))
	w.tickUntilIdle()
	require.True(t, w.receivesCommand(excess, protocol.CmdInvalidate))
}

// A DataNode would refuse a deletion that arrives with a request for a full report, or before it
// has answered that request.
func TestDeletionWaitsForTheRequestedFullReport(t *testing.T) {
	w := newCluster(t, 1)
	w.ignoreCommands = true
	n := w.nodes[0]
	w.deleteBlock(w.createBlockOn(n))
	w.m.registry.nodes[n.reg.Node.UUID].requestFullReport()
	request := requireSingleCommand(t, w.sendHeartbeat(n), protocol.CmdReport)
	require.Empty(t, w.sendHeartbeat(n))
	w.executeCommand(n, request)
	requireSingleCommand(t, w.sendHeartbeat(n), protocol.CmdInvalidate)
}

func TestNothingIsDeletedDuringTheStartupDelay(t *testing.T) {
	cfg := testConfig
	cfg.Repair.DeletionDelay = time.Minute
	w := newEmptyCluster(t, cfg)
	n := w.addNode("", 1)
	w.m.SetStartupMode(w.now, false)
	w.deleteBlock(w.createBlockOn(n))
	w.now = w.now.Add(time.Minute - 1)
	require.False(t, w.receivesCommand(n, protocol.CmdInvalidate))
	w.now = w.now.Add(1)
	require.True(t, w.receivesCommand(n, protocol.CmdInvalidate))
}

func TestEachDeletedBlockWaitsForTheDeletionHold(t *testing.T) {
	const hold = 2 * time.Second
	w := newCluster(t, 1)
	n := w.nodes[0]
	n.heartbeat.DeletionHold = hold
	first, second := w.createBlockOn(n), w.createBlockOn(n)

	w.deleteBlock(first)
	require.False(t, w.receivesCommand(n, protocol.CmdInvalidate))
	w.now = w.now.Add(hold - 1)
	w.deleteBlock(second)
	require.False(t, w.receivesCommand(n, protocol.CmdInvalidate))

	// The second deletion neither delays the first one, nor goes out with it.
	w.now = w.now.Add(1)
	w.sendHeartbeat(n)
	require.Empty(t, w.nodesWithReplica(first))
	require.Len(t, w.nodesWithReplica(second), 1)

	w.now = w.now.Add(hold)
	w.sendHeartbeat(n)
	require.Empty(t, w.nodesWithReplica(second))
	w.checkInvariants()
}

func TestDeposedLeaderCountsTheReplicaThatItFailedToDelete(t *testing.T) {
	w := newCluster(t, 2)
	b, excess := w.createExcessReplica()
	w.ignoreCommands = true
	c := requireSingleCommand(t, w.sendHeartbeat(excess), protocol.CmdInvalidate)
	w.m.ProcessCommandResults(w.now, excess.reg.Node.UUID, []protocol.CommandResult{{ID: c.ID, Err: "failed"}})
	w.m.SetStandby(w.now, true)
	require.Len(t, w.blockLocationUUIDs(b.ID), 2)
	w.checkInvariants()
}

func TestStandbyDeletesReplicasOnlyAfterAFailover(t *testing.T) {
	w := newCluster(t, 1)
	n := w.nodes[0]
	b := w.createBlockOn(n)
	w.m.SetStandby(w.now, true)
	w.deleteBlock(b)
	require.Zero(t, w.m.Stats(w.now).Blocks.PendingDeletion)

	w.m.SetStandby(w.now, false)
	foreign, _, _, _ := w.m.ForeignReplicaStats()
	require.Zero(t, foreign, "a deferred replica is no sign of a lost edit log")
	n.heartbeat.Settled = true
	w.waitForRepairs()
	require.Empty(t, w.nodesWithReplica(b))
}

func TestLateBalancerHintOverridesTheChoiceOfTheExcessReplica(t *testing.T) {
	w := newCluster(t, 2)
	b, excess := w.createExcessReplica()
	event := protocol.ReplicaEvent{Kind: protocol.EventReceived, Storage: excess.target(0).Storage, Block: b, DeleteHint: w.blockLocationUUIDs(b.ID)[0]}
	require.NoError(t, w.m.ProcessIncrementalReport(w.now, excess.reg.Node.UUID, []protocol.ReplicaEvent{event}))
	w.waitForRepairs()
	require.Equal(t, []*fakeDataNode{excess}, w.nodesWithReplica(b))
}
