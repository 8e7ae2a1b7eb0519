package blockmanager

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
)

func TestOpenBlockKeepsItsLocationUntilDataNodeReports(t *testing.T) {
	w := newCluster(t, 1)
	b, _ := w.allocateBlock(1)
	n := w.nodeByUUID("uuid-0")
	w.stopNodeUntilDeclaredDead(n)
	require.Equal(t, []string{"uuid-0"}, w.blockLocationUUIDs(b.ID))
	w.m.RegisterDataNode(w.now, &n.reg)
	require.Equal(t, []string{"uuid-0"}, w.blockLocationUUIDs(b.ID))
	w.startNode(n)
	require.Empty(t, w.blockLocationUUIDs(b.ID))
}

// A Hadoop DataNode that leads a block recovery truncates to the shortest replica, so the recovery
// command must not list a stale one.
func TestRecoveryOfRestartedReplicas(t *testing.T) {
	for _, c := range []struct {
		name    string
		hadoop  []bool
		primary int
		targets int
	}{
		{"the longest replica leads", []bool{false, false, false}, 1, 3},
		{"our DataNode leads a mixed pipeline", []bool{false, true, true}, 0, 3},
		{"Hadoop's DataNodes get the longest only", []bool{true, true, true}, 1, 1},
	} {
		w := newCluster(t, 3)
		w.ignoreCommands = true
		b, _ := w.allocateBlock(3)
		for i, n := range w.nodes {
			replica := b
			replica.Length = []int64{100, 900, 800}[i]
			n.disks[n.reg.Storages[0].UUID][b.ID] = dfs.Replica{Block: replica, State: dfs.ReplicaRWR}
			n.reg.IsHadoop = c.hadoop[i]
			w.startNode(n)
		}
		require.Equal(t, w.nodes[1].reg.Node.UUID, w.m.ExpectedLocations(b.ID)[0].Node.UUID, "readers ask the longest first")
		require.True(t, w.m.StartBlockRecovery(w.now, Recovery{Block: b, ID: 5000, NewLength: -1}), c.name)
		require.Len(t, requireSingleCommand(t, w.sendHeartbeat(w.nodes[c.primary]), dfs.CmdRecover).Targets, c.targets, c.name)
	}
}

func TestCorruptReplicaOfOpenBlockIsShownAsCorrupt(t *testing.T) {
	w := newCluster(t, 1)
	b, targets := w.allocateBlock(1)
	w.sendIncrementalReport(w.nodes[0], targets[0].Storage, dfs.EventReceiving, b)
	require.Equal(t, dfs.ReplicaLive, w.m.AppendReplicaHealth(nil, b.ID)[0].Condition)
	w.m.MarkReplicaCorrupt(w.now, b, targets[0].Node.UUID, "", false)
	require.Equal(t, dfs.ReplicaCorrupt, w.m.AppendReplicaHealth(nil, b.ID)[0].Condition)
}
