package blockmanager

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

func TestNoExcessReplicaChosenBeforeAllBlockReports(t *testing.T) {
	w := newCluster(t, 4)
	b := w.createBlock(3)
	n := w.nodesWithReplica(b)[0]
	// The node has re-registered but not reported yet, so it may be deleting its replica.
	w.m.RegisterDataNode(w.now, &n.reg)
	w.setReplication(b.ID, 2)
	require.Zero(t, w.m.Stats(w.now).Blocks.Excess)
	w.sendFullReport(n, n.reg.Storages[0].UUID)
	w.waitForRepairs()
	require.Len(t, w.nodesWithReplica(b), 2)
	w.checkInvariants()
}

func TestLostInvalidateCommandIsResent(t *testing.T) {
	w := newCluster(t, 3)
	b := w.createBlock(3)
	w.ignoreCommands = true
	w.setReplication(b.ID, 2)
	var n *fakeDataNode
	for _, o := range w.nodes {
		if cmds := w.sendHeartbeat(o); len(cmds) > 0 {
			require.Nil(t, n)
			require.Len(t, requireSingleCommand(t, cmds, protocol.CmdInvalidate).Blocks, 1)
			n = o
		}
	}
	require.Empty(t, w.sendHeartbeat(n))
	w.sendFullReport(n, n.reg.Storages[0].UUID) // the invalidate command was lost
	require.Len(t, requireSingleCommand(t, w.sendHeartbeat(n), protocol.CmdInvalidate).Blocks, 1)
	w.checkInvariants()
}

func TestTransferIsRescheduledWhenSourceOrTargetDies(t *testing.T) {
	for _, party := range []string{"source", "target"} {
		w := newCluster(t, 4)
		b := w.createBlock(2)
		w.ignoreCommands = true
		w.setReplication(b.ID, 3)
		w.runHeartbeatRound()
		p := w.m.repairs[b.ID]
		require.NotNil(t, p)
		n := p.node
		if party == "target" {
			n = p.targets[0].node
		}
		w.nodeByUUID(n.ID.UUID).up = false
		w.m.markDataNodeDead(n)
		w.tickUntilIdle()
		w.checkInvariants()
		w.runHeartbeatRound()
		again := w.m.repairs[b.ID]
		require.NotNil(t, again)
		require.NotSame(t, p, again)
		require.NotEqual(t, n, again.node)
		for _, tg := range again.targets {
			require.NotEqual(t, n, tg.node)
		}
	}
}

func TestExcessReplicaIsDeletedFromFullestVolume(t *testing.T) {
	w := newCluster(t, 4)
	b := w.createBlock(4)
	w.nodes[2].reg.Storages[0].Remaining = 1 << 20
	w.runHeartbeatRound()
	w.setReplication(b.ID, 3)
	w.waitForRepairs()
	require.NotContains(t, w.blockLocationUUIDs(b.ID), "uuid-2")
	require.Len(t, w.nodesWithReplica(b), 3)
}

func TestOnlyReplicaOnRackIsNotExcess(t *testing.T) {
	w := newEmptyCluster(t, testConfig)
	for _, rack := range []string{"/a", "/a", "/a", "/b"} {
		w.addNode(rack, 1)
	}
	w.m.SetStartupMode(w.now, false)
	w.nodes[3].reg.Storages[0].Remaining = 1 << 30 // the fullest DataNode, but the only one on its rack
	w.runHeartbeatRound()
	b := w.createBlock(4)
	w.setReplication(b.ID, 2)
	w.waitForRepairs()
	require.Contains(t, w.blockLocationUUIDs(b.ID), "uuid-3")
	require.Len(t, w.blockLocationUUIDs(b.ID), 2)
}

func TestTwoReplicasOnOneNodeCountOnce(t *testing.T) {
	w := newEmptyCluster(t, testConfig)
	n := w.addNode("", 2)
	w.addNode("", 1)
	w.m.SetStartupMode(w.now, false)
	b, _ := w.allocateBlock(2)
	for _, s := range n.reg.Storages {
		n.disks[s.UUID][b.ID] = protocol.Replica{Block: b}
		w.sendIncrementalReport(n, s.UUID, protocol.EventReceived, b)
	}
	w.completeBlock(b)
	w.advanceTime(w.m.cfg.Repair.PendingTimeout)
	w.waitForRepairs()
	require.Equal(t, []string{"uuid-0", "uuid-0", "uuid-1"}, w.blockLocationUUIDs(b.ID))
	// An invalidate command names no storage. It must not be sent to a DataNode that has both a
	// healthy and an unwanted replica of the block.
	w.m.MarkReplicaCorrupt(w.now, b, "uuid-0", n.reg.Storages[0].UUID, false)
	w.waitForRepairs()
	require.Equal(t, []string{"uuid-0", "uuid-1"}, w.blockLocationUUIDs(b.ID))
	w.checkInvariants()
}

func TestOutdatedNamespaceNotificationsAreIgnored(t *testing.T) {
	w := newCluster(t, 3)
	b := w.createBlock(3)
	old := b
	w.m.BlockAllocated(w.now, b, nil) // this notification is late: the block is already complete
	w.m.BlockReopened(w.now, b)
	w.m.SetPipeline(w.now, b, nil, nil)
	require.Len(t, w.blockLocationUUIDs(b.ID), 3)
	f := w.facts[b.ID]
	f.State = protocol.BlockUnderConstruction
	w.facts[b.ID] = f
	w.m.BlockReopened(w.now, b)
	w.m.BlockCompleted(w.now, old) // notification with an outdated generation stamp
	require.Len(t, w.m.ExpectedLocations(b.ID), 3)
	w.deleteBlock(b)
	w.m.BlockCompleted(w.now, old)
	w.m.BlocksDeleted(w.now, []dfs.Block{old})
	require.Zero(t, w.m.replicas.used)
	// The Manager missed the block's completion, and catches up at the next replica report.
	b, targets := w.allocateBlock(2)
	w.storeAndReportReplica(targets[0], b)
	f = w.facts[b.ID]
	f.State, f.Length = protocol.BlockCompleted, b.Length
	w.facts[b.ID] = f
	w.storeAndReportReplica(targets[1], b)
	require.Len(t, w.blockLocationUUIDs(b.ID), 2)
	require.Zero(t, w.m.Stats(w.now).Blocks.UnderConstruction)
	w.checkInvariants()
}

func TestBlockWithManyReplicasIsTracked(t *testing.T) {
	w := newCluster(t, 20)
	b := w.createBlock(20)
	require.Len(t, w.blockLocationUUIDs(b.ID), 20)
	w.setReplication(b.ID, 2)
	w.waitForRepairs()
	require.Len(t, w.nodesWithReplica(b), 2)
	w.setReplication(b.ID, 11)
	w.waitForRepairs()
	require.Len(t, w.blockLocationUUIDs(b.ID), 11)
	w.checkInvariants()
	w.deleteBlock(b)
	require.Zero(t, w.m.replicas.used)
	require.NotZero(t, w.m.replicas.free)
}

func TestConfigValidation(t *testing.T) {
	bad := Config{MinReplication: -1, Place: PlacementConfig{LoadFactor: -1, StaleRatio: 2}, Repair: RepairConfig{MaxStreams: 5, MaxStreamsHard: 4}}
	err := bad.Validate()
	for _, want := range []string{"replication.min", "considerLoad.factor", "stale.datanode.ratio", "hard-limit"} {
		require.ErrorContains(t, err, want)
	}
	_, err = New(bad, uniformSource{})
	require.Error(t, err)
	_, err = New(Config{}, nil)
	require.Error(t, err)
}

func TestVolumesPerDataNodeAreLimited(t *testing.T) {
	w := newEmptyCluster(t, testConfig)
	n := w.addNode("", 1)
	reports := make([]dfs.StorageReport, 5*maxVolumes)
	for i := range reports {
		reports[i] = dfs.StorageReport{UUID: fmt.Sprint("v", i), Type: dfs.StorageDisk}
	}
	_, err := w.m.Heartbeat(w.now, &Heartbeat{UUID: n.reg.Node.UUID, Storages: reports})
	require.NoError(t, err)
	require.Equal(t, maxVolumes, w.m.Stats(w.now).Nodes.Storages)
	_, err = w.m.Heartbeat(w.now, &Heartbeat{UUID: n.reg.Node.UUID})
	require.NoError(t, err)
	w.tickUntilIdle()
	require.Zero(t, w.m.Stats(w.now).Nodes.Storages)
	w.checkInvariants()
}

// newClusterWithPendingTransfer creates a block with two replicas and a pending transfer to a third
// node.
func newClusterWithPendingTransfer(t *testing.T, nodes, volumes int) (w *testCluster, b dfs.Block, p *operation) {
	w = newMultiVolumeCluster(t, nodes, volumes)
	b = w.createBlock(2)
	w.ignoreCommands = true
	w.setReplication(b.ID, 3)
	w.runHeartbeatRound()
	p = w.m.repairs[b.ID]
	require.NotNil(t, p)
	require.Len(t, p.targets, 1)
	return w, b, p
}

func TestTransferCompletesOnAnyTargetVolume(t *testing.T) {
	w, b, p := newClusterWithPendingTransfer(t, 3, 2)
	target, chosen := w.nodeByUUID(p.targets[0].node.ID.UUID), p.targets[0].Report.UUID
	for volume, disk := range target.disks {
		if volume != chosen {
			disk[b.ID] = protocol.Replica{Block: b} // the target already had a replica on this volume
			w.sendFullReport(target, volume)
		}
	}
	require.Empty(t, w.m.repairs)
	require.Zero(t, w.m.Stats(w.now).Blocks.LowRedundancy)
	for _, s := range w.m.replicas.storages {
		require.True(t, s == nil || s.Scheduled == [2]int64{}, "nothing is awaited any more")
	}
	w.checkInvariants()
}

func TestFailedTransferIsRetried(t *testing.T) {
	w, b, p := newClusterWithPendingTransfer(t, 4, 1)
	volume := p.targets[0].Report.UUID
	other := w.nodes[0]
	if p.node.ID.UUID == other.reg.Node.UUID {
		other = w.nodes[1]
	}
	w.sendIncrementalReport(other, volume, protocol.EventNotCopied, b)
	require.Same(t, p, w.m.repairs[b.ID], "only the source may report a failed transfer")
	source := w.nodeByUUID(p.node.ID.UUID)
	w.sendIncrementalReport(source, "DS-other", protocol.EventNotCopied, b)
	require.Same(t, p, w.m.repairs[b.ID])
	w.sendIncrementalReport(source, volume, protocol.EventNotCopied, b)
	require.Empty(t, w.m.repairs)
	w.checkInvariants()
	w.runHeartbeatRound()
	require.NotNil(t, w.m.repairs[b.ID])
	w.checkInvariants()
}

func TestNoTransferBeforeTargetSendsBlockReport(t *testing.T) {
	w := newCluster(t, 4)
	b := w.createBlock(3)
	lost, survivor := w.nodesWithReplica(b)[0], w.nodesWithReplica(b)[1]
	w.stopNodeUntilDeclaredDead(lost)
	w.waitForRepairs()
	fourth := w.nodesWithReplica(b)
	// All DataNodes return together, but one that holds a replica has not sent its block report
	// yet.
	w.ignoreCommands = true
	lost.up = true
	w.m.RegisterDataNode(w.now, &lost.reg)
	w.m.RegisterDataNode(w.now, &survivor.reg)
	w.setReplication(b.ID, 4)
	w.runHeartbeatRound()
	require.Empty(t, w.m.repairs)
	w.sendFullReport(lost, lost.reg.Storages[0].UUID)
	w.sendFullReport(survivor, survivor.reg.Storages[0].UUID)
	w.runHeartbeatRound()
	require.Empty(t, w.m.repairs, "all four have it")
	require.Len(t, w.blockLocationUUIDs(b.ID), 4)
	require.NotEmpty(t, fourth)
	w.checkInvariants()
}
