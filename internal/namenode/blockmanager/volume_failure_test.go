package blockmanager

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// These tests use clusters without a spare DataNode, so a repair has only one possible target.
// Wrong state about that DataNode would block the repair. Each repair must finish within a minute,
// without the help of a timeout or a full block report.

// volumeWithBlock returns the storage report of the node's volume that holds b.
func (n *fakeDataNode) volumeWithBlock(b dfs.Block) *dfs.StorageReport {
	return &n.reg.Storages[slices.IndexFunc(n.reg.Storages, func(r dfs.StorageReport) bool { return n.disks[r.UUID][b.ID].Block == b })]
}

// otherVolumeOfNode returns the same DataNode's other volume.
func (tc *testCluster) otherVolumeOfNode(t protocol.Target) protocol.Target {
	volumes := tc.nodeByUUID(t.Node.UUID).reg.Storages
	t.Storage = volumes[slices.IndexFunc(volumes, func(r dfs.StorageReport) bool { return r.UUID != t.Storage })].UUID
	return t
}

func TestRecoveredVolumeIsAskedForBlockReport(t *testing.T) {
	w := newMultiVolumeCluster(t, 3, 2)
	b := w.createBlock(3)
	volume := w.nodes[0].volumeWithBlock(b)
	volume.Failed = true // the volume is reported as failed in one heartbeat only
	w.sendHeartbeat(w.nodes[0])
	volume.Failed = false
	w.waitForRepairs()
	require.Len(t, w.blockLocationUUIDs(b.ID), 3)
	require.Zero(t, w.m.Stats(w.now).Nodes.ReportsPending)
	w.checkInvariants()
}

// A Hadoop DataNode is not asked to report a new volume: it would re-register in an endless loop.
func TestHadoopDataNodeIsNotAskedToReportNewVolumes(t *testing.T) {
	w := newMultiVolumeCluster(t, 0, 2)
	n := &fakeDataNode{reg: Registration{Node: dfs.DataNodeID{UUID: "plain", IP: "10.0.0.1", XferPort: 9866}, IsHadoop: true}}
	w.startNode(n)
	n.reg.Storages = []dfs.StorageReport{{UUID: "DS-1", Type: dfs.StorageDisk}}
	require.Empty(t, w.sendHeartbeat(n))
}

func TestReplicaOnAnotherVolumeSatisfiesPipelineTarget(t *testing.T) {
	for _, late := range []bool{false, true} { // if late is set, the replica is reported after the block is complete
		w := newMultiVolumeCluster(t, 2, 2)
		b, targets := w.allocateBlock(2)
		w.storeAndReportReplica(targets[0], b)
		if late {
			w.completeBlock(b)
		}
		w.storeAndReportReplica(w.otherVolumeOfNode(targets[1]), b)
		if !late {
			w.completeBlock(b)
		}
		require.Zero(t, w.m.Stats(w.now).Blocks.UnderConstruction, "late: %v", late)
		for _, s := range w.m.replicas.storages {
			require.Zero(t, s.Scheduled, "late: %v", late)
		}
		w.checkInvariants()
	}
}

func TestCorruptReplicaIsDeletedIfNoSpareNode(t *testing.T) {
	for _, leaving := range []dfs.AdminState{dfs.AdminDecommissioning, dfs.AdminEnteringMaintenance} {
		w := newMultiVolumeCluster(t, 2, 2)
		b := w.createBlock(2)
		w.m.SetAdminStates(w.now, func(id dfs.DataNodeID) dfs.AdminState {
			return map[string]dfs.AdminState{w.nodes[0].reg.Node.UUID: leaving}[id.UUID]
		})
		w.m.MarkReplicaCorrupt(w.now, b, w.nodes[1].reg.Node.UUID, "", false)
		w.waitForRepairs()
		st := w.m.Stats(w.now).Blocks
		require.Equal(t, []int64{1, 0}, []int64{st.Copied, st.Corrupt}, leaving)
		w.checkInvariants()
	}
}

func TestCorruptReplicaIsKeptWhileHealthyOneIsStale(t *testing.T) {
	w := newMultiVolumeCluster(t, 2, 2)
	b := w.createBlock(2)
	w.nodes[0].up = false
	w.waitForRepairs()
	w.m.SetAdminStates(w.now, func(id dfs.DataNodeID) dfs.AdminState {
		return map[string]dfs.AdminState{w.nodes[0].reg.Node.UUID: dfs.AdminDecommissioning}[id.UUID]
	})
	w.m.MarkReplicaCorrupt(w.now, b, w.nodes[1].reg.Node.UUID, "", false)
	w.waitForRepairs()
	require.Contains(t, w.nodesWithReplica(b), w.nodes[1])
}

func TestDeletionReportWithoutStorageIDTriggersRepair(t *testing.T) {
	w := newMultiVolumeCluster(t, 3, 2)
	b := w.createBlock(3)
	delete(w.nodes[0].disks[w.nodes[0].volumeWithBlock(b).UUID], b.ID)
	w.sendIncrementalReport(w.nodes[0], "", protocol.EventDeleted, b) // a deletion report that names no storage
	w.waitForRepairs()
	require.Len(t, w.nodesWithReplica(b), 3)
	w.checkInvariants()
}

func TestTransferToFailedVolumeIsRetried(t *testing.T) {
	w, b, p := newClusterWithPendingTransfer(t, 3, 2)
	to := p.targets[0].ToCommandTarget()
	n := w.nodeByUUID(to.Node.UUID)
	n.reg.Storages[slices.IndexFunc(n.reg.Storages, func(r dfs.StorageReport) bool { return r.UUID == to.Storage })].Failed = true
	w.sendHeartbeat(n) // the heartbeat arrives before the transfer's report
	w.sendIncrementalReport(n, to.Storage, protocol.EventReceived, b)
	w.ignoreCommands = false
	w.waitForRepairs()
	require.Len(t, w.blockLocationUUIDs(b.ID), 3)
	w.checkInvariants()
}

// newClusterWithCorruptInternalBlock creates a block group on three DataNodes and marks its first
// internal block as corrupt.
func newClusterWithCorruptInternalBlock(t *testing.T) (w *testCluster, internal dfs.Block, holder *fakeDataNode) {
	w = newMultiVolumeCluster(t, 3, 2)
	g := w.createBlockGroup(xor21, 2<<20)
	internal, holder = xor21.InternalBlock(g, 0), w.nodeWithInternalBlock(g, 0)
	w.m.MarkReplicaCorrupt(w.now, internal, holder.reg.Node.UUID, "", false)
	return w, internal, holder
}

func TestReconstructionOnFailedVolumeIsRetried(t *testing.T) {
	w, unit, holder := newClusterWithCorruptInternalBlock(t)
	w.ignoreCommands = true
	w.advanceTime(10 * time.Second)
	require.NotNil(t, w.m.repairs[unit.ID])
	volume := holder.volumeWithBlock(unit)
	volume.Failed = true
	w.sendHeartbeat(holder) // the heartbeat arrives before the reconstruction result
	_, err := w.m.ProcessEncodeResult(w.now, &protocol.ReconstructionResult{UUID: holder.reg.Node.UUID, Block: unit, Storage: volume.UUID})
	require.NoError(t, err)
	w.ignoreCommands = false
	w.waitForRepairs()
	require.Equal(t, StripeStats{Rebuilds: 1, Failed: 1}, w.m.Stats(w.now).Stripes)
	w.checkInvariants()
}

func TestInPlaceReconstructionWaitsForFreeSpace(t *testing.T) {
	w, _, holder := newClusterWithCorruptInternalBlock(t)
	for _, free := range []int64{0, 1 << 30} {
		holder.reg.Storages[0].Remaining, holder.reg.Storages[1].Remaining = free, free
		w.sendHeartbeat(holder)
		w.waitForRepairs()
		require.Equal(t, free > 0, w.m.Stats(w.now).Stripes.Rebuilds == 1, "%d bytes are free", free)
	}
	w.checkInvariants()
}
