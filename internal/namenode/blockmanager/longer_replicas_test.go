package blockmanager

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/blockrecovery"
)

// sourceWithUnprovenBlock is a namespace in which the length of one block is unproven.
type sourceWithUnprovenBlock struct {
	Source
	block dfs.Block
}

func (s sourceWithUnprovenBlock) IsLongerReplica(r dfs.Block) bool {
	return r.ID == s.block.ID && r.GenStamp < s.block.GenStamp && r.Length > s.block.Length
}

func TestRepairDisplacesALongerReplicaOnlyIfItsDataNodeKeepsIt(t *testing.T) {
	for name, c := range map[string]struct{ isHadoop, isDisplaced bool }{
		"Hadoop's DataNode":  {isHadoop: true},
		"Redoubt's DataNode": {isDisplaced: true},
	} {
		w := newCluster(t, 2)
		w.genStamp++
		b := w.createBlockOn(w.nodes[0])
		w.m.registry.nodes["uuid-1"].IsHadoop = c.isHadoop
		w.m.src.Source = sourceWithUnprovenBlock{w.m.src.Source, b}
		w.reportReplica(w.nodes[1].target(0), b, dfs.ReplicaRWR, -1, b.Length+1)
		require.Equal(t, c.isDisplaced, w.m.ValidateBalancerMoveTarget(b, "uuid-1") == nil, name)
		w.ignoreCommands = true
		w.setReplication(b.ID, 2)
		w.runHeartbeatRound()
		require.Equal(t, c.isDisplaced, w.m.repairs[b.ID] != nil, name)
	}
}

// The replica may have grown since the DataNode began the report that is in flight.
func TestOnlyTheRequestedReportProvesThatAReplicaIsNotLonger(t *testing.T) {
	w := newCluster(t, 1)
	n := w.nodes[0]
	volume := n.reg.Storages[0].UUID
	w.genStamp++
	b := w.createBlock(1)
	w.m.src.Source = sourceWithUnprovenBlock{w.m.src.Source, b}
	w.ignoreCommands = true
	outdated := dfs.Block{ID: b.ID, GenStamp: b.GenStamp - 1}
	n.disks[volume][b.ID] = protocol.Replica{Block: outdated, State: dfs.ReplicaRBW}
	s := w.m.registry.live[0].storages[0]
	s.node.requestFullReport()
	commands := w.sendHeartbeat(n)
	require.Equal(t, protocol.CmdReport, commands[0].Kind)

	w.sendFullReport(n, volume)
	require.True(t, s.owesFullReport())
	_, isStale := w.m.replicas.findCorruptReplica(b.ID, s)
	require.False(t, isStale)

	n.reportRequest = uint64(commands[0].Value)
	w.sendFullReport(n, volume)
	require.False(t, s.owesFullReport())
	_, isStale = w.m.replicas.findCorruptReplica(b.ID, s)
	require.True(t, isStale)
}

// A follower that installs an fsimage forgets the DataNodes, so it must forget their replicas too.
func TestResetForgetsLongerReplicas(t *testing.T) {
	w := newCluster(t, 1)
	n := w.nodes[0]
	volume := n.reg.Storages[0].UUID
	w.genStamp++
	b := w.createBlock(1)
	w.m.src.Source = sourceWithUnprovenBlock{w.m.src.Source, b}
	longer := dfs.Block{ID: b.ID, GenStamp: b.GenStamp - 1, Length: b.Length + 1}
	n.disks[volume][b.ID] = protocol.Replica{Block: longer, State: dfs.ReplicaRWR}
	w.sendFullReport(n, volume)
	require.Len(t, w.m.LocateLongerReplicas(b.ID), 1)

	w.m.SetRepairsPaused(true)
	w.m.SetStandby(w.now, true)
	w.m.Reset()
	require.Empty(t, w.m.LocateLongerReplicas(b.ID))
	require.True(t, w.m.paused && w.m.standby.enabled && w.m.startup)
}

func TestLongerReplicaIsKeptUntilTheLengthIsAccepted(t *testing.T) {
	w := newCluster(t, 4)
	b, source := w.createBlockOn(w.nodes[0]), w.m.src.Source
	w.m.src.Source = sourceWithUnprovenBlock{source, b}
	w.reportReplica(w.nodes[1].target(0), b, dfs.ReplicaRWR, -1, 0) // this queues its deletion
	w.storeAndReportReplica(w.nodes[1].target(0), dfs.Block{ID: b.ID, GenStamp: b.GenStamp - 1, Length: b.Length + 1})
	w.reportReplica(w.nodes[2].target(0), b, dfs.ReplicaRWR, -1, b.Length+2)
	w.reportReplica(w.nodes[3].target(0), b, dfs.ReplicaRWR, -1, b.Length)
	countReplicas := func() (count int) {
		w.waitForRepairs()
		for _, n := range w.nodes {
			count += len(n.disks[n.target(0).Storage])
		}
		return count
	}
	require.Equal(t, 3, countReplicas())
	longer := w.m.LocateLongerReplicas(b.ID)
	require.Len(t, longer, 2)
	require.Equal(t, []string{"uuid-2", "uuid-1"}, []string{longer[0].Locs[0].Node.UUID, longer[1].Locs[0].Node.UUID})

	w.m.src.Source = source
	w.tickUntilIdle()
	require.Empty(t, w.m.LocateLongerReplicas(b.ID))
	require.Equal(t, 1, countReplicas())
}

func TestIncrementalReportProvesOnlyTheLengthOfAFinalizedReplica(t *testing.T) {
	for kind, want := range map[protocol.EventKind]protocol.CommandKind{
		protocol.EventReceived: protocol.CmdInvalidate, protocol.EventReceiving: protocol.CmdReport,
	} {
		w := newCluster(t, 2)
		b, n := w.createBlockOn(w.nodes[0]), w.nodes[1]
		w.m.src.Source = sourceWithUnprovenBlock{w.m.src.Source, b}
		b.GenStamp--
		w.sendIncrementalReport(n, "DS-1-0", kind, b)
		w.executeVerifyCommand(w.nodes[0], []dfs.Block{b}) // a deletion waits for that
		requireSingleCommand(t, w.sendHeartbeat(n), want)
	}
}

// Otherwise the replica would become stale because of an outdated report, and be deleted.
func TestReplicaThatMayHaveMissedAnUnprovenRecoveryIsReportedAgain(t *testing.T) {
	for name, c := range map[string]struct {
		newer                                  int
		recovered, isTarget, isStandby, missed bool
	}{
		"has reported the recovery": {newer: 1},
		"named by the primary":      {recovered: true, isTarget: true},
		"not named":                 {recovered: true, missed: true},
		"there was no primary":      {isTarget: true, missed: true},
		"a standby gets no names":   {recovered: true, isTarget: true, isStandby: true, missed: true},
	} {
		w := newCluster(t, 1)
		b := w.allocateBlockOn(w.nodes[0])
		w.reportReplica(w.nodes[0].target(0), b.Block, dfs.ReplicaRBW, c.newer, 5)
		if !c.isTarget {
			w.m.SetPipeline(w.now, b.Block, nil, nil)
		}
		w.m.SetStandby(w.now, c.isStandby)
		w.m.BlockLengthUnproven(w.now, b.ID, b.GenStamp+1, c.recovered, nil)
		require.Equal(t, c.missed, w.listExpectedNodes(b.ID) == nil, name)
		require.Equal(t, c.missed, w.m.ListUnreportedMembers(b.Pipeline, nil) != nil, name)
	}
}

func TestMemberIsAwaitedUntilItReportsOrIsNotExpectedBack(t *testing.T) {
	failVolume := func(volume int) func(*testCluster, *fakeDataNode) {
		return func(w *testCluster, n *fakeDataNode) {
			n.reg.Storages[volume].Failed, n.heartbeat.FailedVolumes = true, 1
			w.sendHeartbeat(n)
		}
	}
	for name, c := range map[string]struct {
		change                   func(*testCluster, *fakeDataNode)
		isAwaited, evenIfRetired bool
	}{
		"reported":              {func(*testCluster, *fakeDataNode) {}, false, false},
		"registered":            {func(w *testCluster, n *fakeDataNode) { w.m.RegisterDataNode(w.now, &n.reg) }, true, true},
		"stale":                 {func(w *testCluster, n *fakeDataNode) { w.makeNodesStale(n) }, true, false},
		"its volume has failed": {failVolume(0), true, false},
		"another one has":       {failVolume(1), false, false},
		"unsettled": {func(w *testCluster, _ *fakeDataNode) {
			w.m.SetStandby(w.now, true)
			w.m.SetStandby(w.now, false)
		}, true, true},
		"replaced": {func(w *testCluster, n *fakeDataNode) {
			n.reg.Node.UUID = "new"
			w.startNode(n)
		}, false, false},
	} {
		w := newMultiVolumeCluster(t, 1, 2)
		members := []blockrecovery.Member{w.nodes[0].asMember()}
		c.change(w, w.nodes[0])
		for isRetired, want := range map[bool]bool{false: c.isAwaited, true: c.evenIfRetired} {
			got := w.m.ListUnreportedMembers(members, func(dfs.DataNodeID) bool { return isRetired })
			require.Equal(t, want, got != nil, name)
		}
	}

	w := newCluster(t, 2)
	w.makeNodesStale(w.nodes[1])
	require.Equal(t, []string{"10.0.0.2:9866"}, w.m.ListUnreportedMembers(nil, func(dfs.DataNodeID) bool { return false }))
}
