package blockmanager

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/blockrecovery"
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
			n.disks[n.reg.Storages[0].UUID][b.ID] = protocol.Replica{Block: replica, State: dfs.ReplicaRWR}
			n.reg.IsHadoop = c.hadoop[i]
			w.startNode(n)
		}
		require.Equal(t, w.nodes[1].reg.Node.UUID, w.m.ExpectedLocations(b.ID)[0].Node.UUID, "readers ask the longest first")
		b.Length = 0 // the edit log has no length
		require.True(t, w.m.StartBlockRecovery(w.now, Recovery{Block: LoggedBlock{Block: b}, ID: 5000, NewLength: -1}), c.name)
		require.Len(t, requireSingleCommand(t, w.sendHeartbeat(w.nodes[c.primary]), protocol.CmdRecover).Targets, c.targets, c.name)
	}
}

func TestCorruptReplicaOfOpenBlockIsShownAsCorrupt(t *testing.T) {
	w := newCluster(t, 1)
	b, targets := w.allocateBlock(1)
	w.sendIncrementalReport(w.nodes[0], targets[0].Storage, protocol.EventReceiving, b)
	require.Equal(t, protocol.ReplicaLive, w.m.AppendReplicaHealth(nil, b.ID)[0].Condition)
	w.m.MarkReplicaCorrupt(w.now, b, targets[0].Node.UUID, "", false)
	require.Equal(t, protocol.ReplicaCorrupt, w.m.AppendReplicaHealth(nil, b.ID)[0].Condition)
}

func TestOpenReplicaCountsOnlyWhileItIsFinalizedAndPresent(t *testing.T) {
	report := func(kind protocol.EventKind, genStamps int, bytes int64) func(*testCluster, dfs.Block) {
		return func(w *testCluster, b dfs.Block) {
			b.GenStamp += dfs.GenStamp(genStamps)
			b.Length += bytes
			w.sendIncrementalReport(w.nodes[0], "DS-0-0", kind, b)
		}
	}
	for name, c := range map[string]struct {
		change func(*testCluster, dfs.Block)
		want   int
	}{
		"late RBW report":   {report(protocol.EventReceiving, 0, 0), 1},
		"late older report": {report(protocol.EventReceived, -1, 0), 1},
		"late deletion":     {report(protocol.EventDeleted, -1, 0), 1},
		"deleted":           {report(protocol.EventDeleted, 0, 0), 0},
		"newer":             {report(protocol.EventReceived, 1, 0), 0},
		"longer":            {report(protocol.EventReceived, 0, 1), 0},
		"shorter":           {report(protocol.EventReceived, 0, -1), 0},
		"not in full report": {func(w *testCluster, _ dfs.Block) {
			clear(w.nodes[0].disks["DS-0-0"])
			w.sendFullReport(w.nodes[0], "DS-0-0")
		}, 0},
		"volume failed": {func(w *testCluster, _ dfs.Block) {
			w.nodes[0].reg.Storages[0].Failed = true
			w.sendHeartbeat(w.nodes[0])
		}, 0},
	} {
		for _, inPipeline := range []bool{false, true} {
			w := newCluster(t, 1)
			w.genStamp++
			b, targets := w.allocateBlock(1)
			w.genStamp++
			if !inPipeline {
				w.m.SetPipeline(w.now, b, nil, nil)
			}
			w.storeAndReportReplica(targets[0], b)
			c.change(w, b)
			require.Equal(t, c.want, w.m.CountFinalizedReplicas(b), name)
			w.completeBlock(b)
			require.Equal(t, c.want, w.m.CountFinalizedReplicas(b), name)
			w.checkInvariants()
		}
	}
}

// allocateLoggedBlock allocates a block on n DataNodes, which report their replicas.
func (tc *testCluster) allocateLoggedBlock(n int) (LoggedBlock, []protocol.Target) {
	b, targets := tc.allocateBlock(n)
	b.Length = 0
	logged := LoggedBlock{Block: b, Replication: n}
	for _, t := range targets {
		logged.Pipeline = append(logged.Pipeline, blockrecovery.Member{Node: t.Node.UUID, Storage: t.Storage})
		tc.sendIncrementalReport(tc.nodeByUUID(t.Node.UUID), t.Storage, protocol.EventReceiving, b)
	}
	return logged, targets
}

func TestDeadPipelineIsAwaitedUntilItIsGivenUp(t *testing.T) {
	w := newCluster(t, 2)
	b, _ := w.allocateLoggedBlock(2)
	decide := func() blockrecovery.Decision {
		return blockrecovery.Decide(w.m.CollectRecoveryEvidence(b).Evidence)
	}
	w.stopNodeUntilDeclaredDead(w.nodes[0])
	require.Equal(t, blockrecovery.Decision{Verdict: blockrecovery.Recover}, decide(), "one witness suffices")
	w.stopNodeUntilDeclaredDead(w.nodes[1])
	w.advanceTime(10 * w.m.cfg.heartbeatExpiry())
	require.Equal(t, blockrecovery.Wait, decide().Verdict)
	b.GiveUp = true
	require.True(t, decide().Unproven)
}

func TestCorruptReplicaStaysUnusableWhenItsBlockIsReopened(t *testing.T) {
	w := newCluster(t, 2)
	b := w.createBlock(2)
	w.m.MarkReplicaCorrupt(w.now, b, "uuid-0", "", false)
	meta := w.facts[b.ID]
	meta.State = protocol.BlockUnderConstruction
	w.facts[b.ID] = meta
	w.m.BlockReopened(w.now, b)
	require.Len(t, w.m.ExpectedLocations(b.ID), 1)
	w.completeBlock(b)
	require.Equal(t, []string{"uuid-1"}, w.blockLocationUUIDs(b.ID))
}

// One DataNode of a pipeline is lost, and a crash has cost the other its unsynced replica. The wait
// must also end on a NameNode that has not chosen the pipeline, or does not know it.
func TestWaitForAbsentPipelineMemberEndsOnceItIsStale(t *testing.T) {
	for _, isLogged := range []bool{true, false} {
		w := newCluster(t, 2)
		b, targets := w.allocateLoggedBlock(2)
		w.m.open[b.ID].clearPipelineTargets()
		if !isLogged {
			b.Pipeline = nil
		}
		crashed, lost := w.nodeByUUID(targets[0].Node.UUID), w.nodeByUUID(targets[1].Node.UUID)
		w.startNode(crashed)
		lost.up = false
		w.advanceTime(2 * w.m.cfg.Liveness.Stale)
		require.True(t, blockrecovery.Decide(w.m.CollectRecoveryEvidence(b).Evidence).Unproven)

		if isLogged {
			require.True(t, w.m.StartBlockRecovery(w.now, Recovery{Block: b, ID: 5000, NewLength: -1}))
			cmd := requireSingleCommand(t, w.sendHeartbeat(crashed), protocol.CmdRecover)
			require.Equal(t, lost.reg.Node, cmd.Targets[1].Node, "the stale member is asked all the same")
			require.Equal(t, 1, cmd.Overdue)
			require.Zero(t, cmd.Members)
		}
	}
}

// A member sends heartbeats, but the primary DataNode cannot reach it.
func TestMembersBecomeOverdueWhileARecoveryKeepsFailing(t *testing.T) {
	w := newCluster(t, 2)
	w.ignoreCommands = true
	b, _ := w.allocateLoggedBlock(2)
	for i, overdue := range []int{0, 0, 2} {
		require.True(t, w.m.StartBlockRecovery(w.now, Recovery{Block: b, ID: dfs.GenStamp(5000 + i), NewLength: -1}))
		require.Equal(t, overdue, requireSingleCommand(t, w.sendHeartbeat(w.nodes[i%2]), protocol.CmdRecover).Overdue)
		w.advanceTime(w.m.cfg.Liveness.Stale * 2 / 3)
	}
}

// Only the DataNode knows whether it may have lost a replica that it never got to report.
func TestUnreportedMemberIsAWitnessWhileItKeepsItsIncarnation(t *testing.T) {
	w := newCluster(t, 1)
	n := w.nodes[0]
	n.reg.Incarnation = 7
	w.startNode(n)
	block, _ := w.allocateBlock(1)
	block.Length = 0
	b := LoggedBlock{Block: block, Pipeline: []blockrecovery.Member{{Node: n.reg.Node.UUID}}}
	w.m.SetIncarnations(b.Pipeline)
	w.startNode(n)
	require.True(t, w.m.CollectRecoveryEvidence(b).HasWitness())
	require.True(t, w.m.StartBlockRecovery(w.now, Recovery{Block: b, ID: 5000, NewLength: -1}))
	require.EqualValues(t, 7, requireSingleCommand(t, w.sendHeartbeat(n), protocol.CmdRecover).Incarnation)

	_, err := w.m.Heartbeat(w.now, &Heartbeat{UUID: n.reg.Node.UUID, Storages: n.reg.Storages, Incarnation: 8})
	require.NoError(t, err)
	require.False(t, w.m.CollectRecoveryEvidence(b).HasWitness())
}

// The member's last report may be older than the bytes that it has.
func TestAwaitedMemberMustReportAfterTheRecovery(t *testing.T) {
	w := newCluster(t, 1)
	w.ignoreCommands = true
	n := w.nodes[0]
	members := []blockrecovery.Member{{Node: n.reg.Node.UUID}}
	isRetired := func(dfs.DataNodeID) bool { return false }
	w.m.BlockLengthUnproven(w.now, 1, 5000, true, members)
	request := requireSingleCommand(t, w.sendHeartbeat(n), protocol.CmdReport)
	w.sendFullReport(n, n.reg.Storages[0].UUID)
	require.NotEmpty(t, w.m.ListUnreportedMembers(members, isRetired))
	n.reportRequest = uint64(request.Value)
	w.sendFullReport(n, n.reg.Storages[0].UUID)
	require.Empty(t, w.m.ListUnreportedMembers(members, isRetired))
}
