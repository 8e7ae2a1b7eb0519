package blockmanager

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// earlierStates are the states to which a disk can revert a finalized replica.
var earlierStates = map[string]func(r *protocol.Replica){
	"older, being written": func(r *protocol.Replica) {
		r.Block.GenStamp--
		r.State = dfs.ReplicaRBW
	},
	"older, waiting for recovery": func(r *protocol.Replica) {
		r.Block.GenStamp--
		r.State = dfs.ReplicaRWR
	},
	"older, finalized":     func(r *protocol.Replica) { r.Block.GenStamp-- },
	"being written":        func(r *protocol.Replica) { r.State = dfs.ReplicaRBW },
	"waiting for recovery": func(r *protocol.Replica) { r.State = dfs.ReplicaRWR },
	"shorter":              func(r *protocol.Replica) { r.Block.Length-- },
}

// revertReplica changes a replica on the DataNode's disk and restarts the DataNode.
func (tc *testCluster) revertReplica(n *fakeDataNode, b dfs.Block, change func(*protocol.Replica)) {
	disk := n.disks[n.volumeWithBlock(b).UUID]
	r := disk[b.ID]
	change(&r)
	disk[b.ID] = r
	tc.startNode(n)
}

func TestReplicaRevertedOnDiskIsNotLive(t *testing.T) {
	for name, change := range earlierStates {
		for _, standby := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, standby %v", name, standby), func(t *testing.T) {
				w := newCluster(t, 4)
				// Issue one more generation stamp, so that a replica with the previous one counts
				// as stale and not as never issued.
				w.genStamp++
				replicated := w.createBlock(2)
				internal := xor21.InternalBlock(w.createBlockGroup(xor21, 2<<20), 1)
				w.m.SetStandby(w.now, standby)
				want := map[dfs.Block]int{replicated: 2, internal: 1}
				for b := range want {
					n := w.nodesWithReplica(b)[0]
					w.revertReplica(n, b, change)
					require.Equal(t, want[b]-1, w.m.replicas.countReadableReplicas(w.m.replicas.lookupRecord(b.ID)))
				}
				w.m.SetStandby(w.now, false)
				for _, n := range w.nodes {
					n.heartbeat.Settled = true
				}
				w.waitForRepairs()
				for b, count := range want {
					require.Len(t, w.nodesWithReplica(b), count)
				}
				w.checkInvariants()
			})
		}
	}
}

func TestReplicaRevertedBeforeCompletionIsNotLive(t *testing.T) {
	for name, change := range earlierStates {
		w := newCluster(t, 2)
		w.genStamp++
		b, targets := w.allocateBlock(2)
		for _, target := range targets {
			w.storeAndReportReplica(target, b)
		}
		w.revertReplica(w.nodes[0], b, change)
		require.Equal(t, 1, w.m.CountFinalizedReplicas(b), name)
		w.completeBlock(b)
		require.Equal(t, []string{"uuid-1"}, w.blockLocationUUIDs(b.ID), name)
		w.checkInvariants()
	}
}

func TestFullReportOverridesInterruptedReports(t *testing.T) {
	for _, interruptions := range []int{1, 2, 3, 2 * epochs} {
		w := newCluster(t, 2)
		n := w.nodes[0]
		volume := n.reg.Storages[0].UUID
		listed := w.createBlock(2)
		unlisted := w.createBlock(2)
		retained := w.createBlock(2)
		for i := range interruptions {
			p := ReportPart{Node: n.reg.Node.UUID, Storage: volume, ID: uint64(1000 + i), Parts: 2}
			require.NoError(t, w.m.BeginFullReportPart(p))
			if i == 0 {
				require.NoError(t, w.m.ProcessFullReportBatch(w.now, p, []protocol.Replica{{Block: listed}}))
			}
		}
		delete(n.disks[volume], listed.ID)
		delete(n.disks[volume], unlisted.ID)
		w.m.RegisterDataNode(w.now, &n.reg)
		p := ReportPart{Node: n.reg.Node.UUID, Storage: volume, ID: 2000, Parts: 1}
		require.NoError(t, w.m.BeginFullReportPart(p))
		w.checkInvariants()
		w.sendFullReport(n, volume)
		require.Equal(t, []string{"uuid-1"}, w.blockLocationUUIDs(listed.ID))
		require.Equal(t, []string{"uuid-1"}, w.blockLocationUUIDs(unlisted.ID))
		require.Len(t, w.blockLocationUUIDs(retained.ID), 2)
	}
}

// A block recovery or pipeline can fail on one DataNode after it has set the new generation stamp.
func TestUnfinishedReplicaOfCompleteBlockIsReplaced(t *testing.T) {
	for _, knownAsStale := range []bool{false, true} {
		w := newCluster(t, 2)
		w.genStamp++
		b := w.createBlock(2)
		n := w.nodes[0]
		volume := n.volumeWithBlock(b).UUID
		if knownAsStale {
			w.revertReplica(n, b, earlierStates["older, being written"])
		} else {
			w.sendIncrementalReport(n, volume, protocol.EventDeleted, b)
		}
		n.disks[volume][b.ID] = protocol.Replica{Block: b, State: dfs.ReplicaRBW}
		w.sendIncrementalReport(n, volume, protocol.EventReceiving, b)
		w.advanceTime(w.m.cfg.Repair.PendingTimeout + time.Minute)
		w.waitForRepairs()
		require.Equal(t, protocol.Replica{Block: b}, n.disks[volume][b.ID], "stale: %v", knownAsStale)
		require.Len(t, w.blockLocationUUIDs(b.ID), 2)
		w.checkInvariants()
	}
}
