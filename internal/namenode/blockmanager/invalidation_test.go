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
