package blockmanager

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// Some clients append without a new generation stamp, so only the length shows their lost edits.
func TestLongerReplicaWithTheSameStampIsANewerVersion(t *testing.T) {
	for _, state := range []dfs.ReplicaState{dfs.ReplicaFinalized, dfs.ReplicaRBW, dfs.ReplicaRWR} {
		w := newCluster(t, 2)
		b := w.createBlock(1)
		n := w.nodesWithReplica(b)[0]
		volume := n.reg.Storages[0].UUID
		require.Empty(t, w.m.ListNewerReplicas(b))

		// A restarted NameNode has never seen the replica in its old state.
		delete(n.disks[volume], b.ID)
		w.sendFullReport(n, volume)
		w.waitForRepairs()
		longer := dfs.Block{ID: b.ID, GenStamp: b.GenStamp, Length: b.Length + 14}
		n.disks[volume][b.ID] = protocol.Replica{Block: longer, State: state}
		w.sendFullReport(n, volume)

		for range 2 {
			newer := w.m.ListNewerReplicas(b)
			require.Len(t, newer, 1, state)
			require.Equal(t, longer.Length, newer[0].Length)
			w.waitForRepairs()
		}
		require.Equal(t, longer, n.disks[volume][b.ID].Block, "it is kept")
		require.Empty(t, w.nodesWithReplica(b), "no copy passes for the block")
	}
}
