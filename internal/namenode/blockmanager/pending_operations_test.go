package blockmanager

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
)

func TestTransferEndsByResultOrLossOrDeadline(t *testing.T) {
	for name, end := range map[string]func(*testCluster, *operation){
		"failure": func(w *testCluster, op *operation) {
			w.m.ProcessCommandResults(w.now, op.node.ID.UUID, []protocol.CommandResult{{ID: op.id, Err: "disk error"}})
		},
		"success that the target never reports": func(w *testCluster, op *operation) {
			w.m.ProcessCommandResults(w.now, op.node.ID.UUID, []protocol.CommandResult{{ID: op.id}})
			require.Same(t, op, w.m.repairs[op.block])
			w.advanceTime(w.m.cfg.Liveness.Stale)
		},
		"failed target volume": func(w *testCluster, op *operation) {
			target := w.nodeByUUID(op.targets[0].node.ID.UUID)
			target.reg.Storages[0].Failed = true
			w.sendHeartbeat(target)
		},
		"restarted source": func(w *testCluster, op *operation) { w.startNode(w.nodeByUUID(op.node.ID.UUID)) },
		"deadline":         func(w *testCluster, _ *operation) { w.advanceTime(w.m.cfg.Repair.PendingTimeout) },
	} {
		w, b, op := newClusterWithPendingTransfer(t, 4, 1)
		w.m.ProcessCommandResults(w.now, op.targets[0].node.ID.UUID, []protocol.CommandResult{{ID: op.id, Err: "not its command"}})
		require.Same(t, op, w.m.repairs[b.ID])
		end(w, op)
		require.NotSame(t, op, w.m.repairs[b.ID], name)
		w.ignoreCommands = false
		w.waitForRepairs()
		require.Len(t, w.nodesWithReplica(b), 3, name)
		require.Zero(t, w.m.Stats(w.now).PendingOperations, name)
		w.checkInvariants()
	}
}

func TestUnsuccessfulDeletionIsRepeated(t *testing.T) {
	for _, hasResult := range []bool{true, false} {
		w := newCluster(t, 2)
		b := w.createBlock(2)
		w.ignoreCommands = true
		w.setReplication(b.ID, 1)
		for _, n := range w.nodes {
			if commands := w.sendHeartbeat(n); len(commands) > 0 && hasResult {
				w.m.ProcessCommandResults(w.now, n.reg.Node.UUID, []protocol.CommandResult{{ID: commands[0].ID, Err: "disk error"}})
				require.Empty(t, w.sendHeartbeat(n), "the retry is delayed")
			}
		}
		w.ignoreCommands = false
		if !hasResult {
			w.advanceTime(w.m.cfg.Repair.PendingTimeout)
		}
		w.waitForRepairs()
		require.Len(t, w.nodesWithReplica(b), 1)
		w.checkInvariants()
	}
}

func TestWaitReasonFollowsTheRepair(t *testing.T) {
	w := newCluster(t, 5)
	blocks := []dfs.Block{w.createBlock(5), w.createBlockGroup(rs32, 3<<20)}
	expect := func(reason planner.WaitReason) {
		t.Helper()
		var counts [planner.NumWaitReasons]int64
		for _, b := range blocks {
			require.Equal(t, reason, w.m.RepairWaitReason(b.ID))
			counts[reason]++
		}
		counts[planner.NotWaiting] = 0
		require.Equal(t, counts, w.m.Stats(w.now).Waiting)
	}
	w.killNodesWithRepairsPaused(w.nodes[0])
	expect(planner.WaitSuspended)
	w.m.SetRepairsPaused(false)
	expect(planner.WaitQueued)
	w.waitForRepairs()
	expect(planner.WaitNoTarget)
	w.addNode("", 1)
	w.runHeartbeatRound()
	expect(planner.WaitInProgress)
	w.waitForRepairs()
	expect(planner.NotWaiting)
}
