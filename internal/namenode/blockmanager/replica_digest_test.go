package blockmanager

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/replicadigest"
)

// runWithDigests runs heartbeat rounds in which the only DataNode sends the digest of its only
// volume. It calls inFlight, if set, between computing each digest and delivering it.
func (tc *testCluster) runWithDigests(rounds int, inFlight func()) (mismatches int64) {
	n := tc.nodes[0]
	for range rounds {
		var digest replicadigest.Digest
		for id, r := range n.disks["DS-0-0"] {
			if r.State == dfs.ReplicaFinalized && !n.corrupt[id] {
				digest.Toggle(id)
			}
		}
		n.heartbeat.Digests = digest.Append(nil)
		if inFlight != nil {
			inFlight()
		}
		tc.runHeartbeatRound()
	}
	tc.checkInvariants()
	return tc.m.Stats(tc.now).Nodes.DigestMismatches
}

func TestDigestRevealsUnreportedLossOnBusyVolume(t *testing.T) {
	w := newCluster(t, 1)
	lost := w.createBlock(1)
	w.allocateBlock(1)
	var old []dfs.Block
	for range 300 {
		old = append(old, w.createBlock(1))
	}
	load := func() {
		w.createBlock(1)
		w.deleteBlock(old[0])
		old = old[1:]
	}
	require.Zero(t, w.runWithDigests(50, load))

	delete(w.nodes[0].disks["DS-0-0"], lost.ID)
	require.EqualValues(t, 1, w.runWithDigests(1+mismatchRepeats, load))
	require.Empty(t, w.blockLocationUUIDs(lost.ID))
	require.EqualValues(t, 1, w.runWithDigests(50, load))
}

func TestDigestRevealsUnreportedReplicaAndCorruption(t *testing.T) {
	w := newCluster(t, 1)
	n := w.nodes[0]
	b, _ := w.allocateBlock(1)
	n.disks["DS-0-0"][b.ID] = protocol.Replica{Block: b}
	w.completeBlock(b)
	require.EqualValues(t, 1, w.runWithDigests(50, nil))
	require.EqualValues(t, 1, w.m.Stats(w.now).Blocks.Replicas)

	n.corrupt = map[dfs.BlockID]bool{b.ID: true}
	require.EqualValues(t, 2, w.runWithDigests(1+mismatchRepeats, nil))
	w.m.MarkReplicaCorrupt(w.now, b, n.reg.Node.UUID, "", false)
	require.EqualValues(t, 2, w.runWithDigests(50, nil))
}

func TestOpenBlocksAndPendingDeletionsAreNoMismatch(t *testing.T) {
	w := newCluster(t, 1)
	require.NoError(t, w.m.Reconfigure(func(c *Config) { c.Repair.InvalidateLimit = 10 }))
	b, targets := w.allocateBlock(1)
	w.storeAndReportReplica(targets[0], b)
	w.allocateBlock(1)
	require.Zero(t, w.runWithDigests(50, nil))

	for range 300 {
		w.deleteBlock(w.createBlock(1))
	}
	w.m.SetRepairsPaused(true)
	require.Zero(t, w.runWithDigests(50, nil))
	w.m.SetRepairsPaused(false)
	require.Zero(t, w.runWithDigests(50, nil))
}

func TestIncurableMismatchBacksOff(t *testing.T) {
	w := newCluster(t, 1)
	foreign := dfs.Block{ID: w.last + 100, GenStamp: w.genStamp + 100}
	w.nodes[0].disks["DS-0-0"][foreign.ID] = protocol.Replica{Block: foreign}
	const day = int(24 * time.Hour / (3 * time.Second))
	require.EqualValues(t, 13, w.runWithDigests(day, nil))
}
