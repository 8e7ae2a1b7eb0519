package blockmanager

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/blockrecovery"
	"redoubt/internal/protocol/feature"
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
	w.m.DescribeMembers(b.Pipeline, feature.Latest)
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

// startRecovery starts a recovery, and sends heartbeats from the given DataNodes until one takes it.
func (tc *testCluster) startRecovery(rec Recovery, nodes ...*fakeDataNode) (*fakeDataNode, protocol.Command) {
	tc.genStamp++
	rec.ID = tc.genStamp
	require.True(tc.t, tc.m.StartBlockRecovery(tc.now, rec))
	return tc.takeRecovery(nodes...)
}

func (tc *testCluster) takeRecovery(nodes ...*fakeDataNode) (*fakeDataNode, protocol.Command) {
	for _, n := range nodes {
		for _, c := range tc.sendHeartbeat(n) {
			if c.Kind == protocol.CmdRecover {
				return n, c
			}
		}
	}
	return nil, protocol.Command{}
}

func TestFirstPrimaryMustReachASecondDataNode(t *testing.T) {
	for name, c := range map[string]struct {
		nodes, members, stale int // the first DataNodes are members, and the last ones are stale
		giveUp                bool
		minReplicas           int
		bystander             string
	}{
		"three members":     {4, 3, 0, false, 2, ""},
		"given up":          {4, 3, 0, true, 0, ""},
		"two members":       {3, 2, 0, false, 2, "10.0.0.3:9866"},
		"no bystander":      {2, 2, 0, false, 0, ""},
		"a stale bystander": {3, 2, 1, false, 0, ""},
		"a stale member":    {3, 3, 1, false, 0, ""},
		"one member":        {3, 1, 0, false, 0, ""},
	} {
		w := newCluster(t, c.nodes)
		b := w.allocateBlockOn(w.nodes[:c.members]...)
		b.GiveUp = c.giveUp
		for _, n := range w.nodes[:c.members] {
			w.reportReplica(n.target(0), b.Block, dfs.ReplicaRWR, 0, 5)
		}
		w.makeNodesStale(w.nodes[c.nodes-c.stale:]...)
		_, cmd := w.startRecovery(Recovery{Block: b}, w.nodes...)
		require.Len(t, cmd.Targets, c.members, name)
		require.Equal(t, c.minReplicas, cmd.MinReplicas, name)
		require.Equal(t, c.bystander, cmd.Bystander, name)

		_, cmd = w.startRecovery(Recovery{Block: b}, w.nodes...)
		require.Equal(t, protocol.CmdRecover, cmd.Kind, name)
		require.Zero(t, cmd.MinReplicas, name)
	}
}

// The primary must count each member once: either it asks the member, or the command counts it.
func TestRecoveryCommandAccountsForEveryMember(t *testing.T) {
	for name, c := range map[string]struct {
		state            dfs.ReplicaState // of the primary's replica
		isHadoop         bool
		targets, overdue int
		members          protocol.RecoveryMembers
	}{
		"a witness":         {dfs.ReplicaRBW, false, 2, 0, protocol.RecoveryMembers{Stale: 1}},
		"no witness":        {dfs.ReplicaRWR, false, 3, 1, protocol.RecoveryMembers{}},
		"a Hadoop DataNode": {dfs.ReplicaRWR, true, 1, 0, protocol.RecoveryMembers{Absent: 1, Stale: 1}},
	} {
		w := newCluster(t, 3)
		primary, reporting, stale := w.nodes[0], w.nodes[1], w.nodes[2]
		b := w.allocateBlockOn(w.nodes...)
		b.GiveUp, c.members.GiveUp = true, true
		b.Pipeline[1].Incarnation = 7 // it has restarted since
		w.makeNodesStale(stale)
		primary.reg.IsHadoop, reporting.reg.IsHadoop = c.isHadoop, c.isHadoop
		w.startNode(primary)
		w.reportReplica(primary.target(0), b.Block, c.state, 0, 5)
		w.m.RegisterDataNode(w.now, &reporting.reg)
		got, cmd := w.startRecovery(Recovery{Block: b}, reporting, primary)
		require.Same(t, primary, got, name)
		require.Len(t, cmd.Targets, c.targets, name)
		require.Equal(t, c.overdue, cmd.Overdue, name)
		require.Equal(t, c.members, cmd.Members, name)
	}
}

func TestWitnessLeadsTheRecovery(t *testing.T) {
	w := newCluster(t, 2)
	b := w.allocateBlockOn(w.nodes...)
	w.reportReplica(w.nodes[0].target(0), b.Block, dfs.ReplicaRWR, 0, 900)
	primary, _ := w.startRecovery(Recovery{Block: b}, w.nodes...)
	require.Same(t, w.nodes[1], primary)
}

func TestObsoleteRecoveryIsWithdrawn(t *testing.T) {
	for name, end := range map[string]func(*testCluster, dfs.Block){
		"completed":    (*testCluster).completeBlock,
		"deleted":      (*testCluster).deleteBlock,
		"new pipeline": func(w *testCluster, b dfs.Block) { w.m.SetPipeline(w.now, b, nil, nil) },
	} {
		w := newCluster(t, 2)
		b := w.allocateBlockOn(w.nodes...)
		w.startRecovery(Recovery{Block: b})
		end(w, b.Block)
		primary, _ := w.takeRecovery(w.nodes...)
		require.Nil(t, primary, name)
		require.Zero(t, w.m.recoveries, name)
	}
}

func TestBlockGroupIsRecoveredWithoutStaleDataNodes(t *testing.T) {
	w := newCluster(t, 3)
	g, targets := w.allocateBlockGroup(xor21, 0)
	w.makeNodesStale(w.nodeByUUID(targets[0].Node.UUID))
	_, cmd := w.startRecovery(Recovery{Block: LoggedBlock{Block: g}}, w.nodeByUUID(targets[1].Node.UUID))
	require.Equal(t, targets[1:], cmd.Targets)
	require.Len(t, cmd.Sources, 2)
	w.makeNodesStale(w.nodeByUUID(targets[1].Node.UUID))
	require.False(t, w.m.CanRecoverBlockGroup(g))
}

// prepareCopyOnTruncate allocates the block that a truncate copies from source.
func (tc *testCluster) prepareCopyOnTruncate(source dfs.Block, policy uint8, replication uint16) Recovery {
	b := tc.allocateBlockOn()
	tc.facts[b.ID] = protocol.BlockMeta{GenStamp: b.GenStamp, State: protocol.BlockUnderRecovery, Policy: policy, Replication: replication}
	return Recovery{Block: b, NewLength: 10, Source: source}
}

// requireCopyTargets requires that c has count different targets, and that the primary is the first.
func requireCopyTargets(t *testing.T, c protocol.Command, primary *fakeDataNode, count int) {
	t.Helper()
	nodes := map[dfs.DataNodeID]bool{}
	for _, at := range c.Targets {
		nodes[at.Node] = true
	}
	require.Equal(t, []int{count, count}, []int{len(c.Targets), len(nodes)})
	require.Equal(t, primary.reg.Node, c.Targets[0].Node)
}

func TestCopyOnTruncateReadsOnlyHealthyReplicas(t *testing.T) {
	raid5, _ := dfs.ParityPolicy(2)
	for policy, copies := range map[uint8]int{dfs.PolicyHot: 3, raid5.ID: 2} {
		w := newCluster(t, 4)
		source := w.createBlockOn(w.nodes[:2]...)
		rec := w.prepareCopyOnTruncate(source, policy, 3)
		w.m.MarkReplicaCorrupt(w.now, source, "uuid-0", "", false)
		require.True(t, w.m.CanCopyOrReconstruct(source.ID))
		primary, cmd := w.startRecovery(rec, w.nodes...)
		require.Same(t, w.nodes[1], primary)
		require.Equal(t, source, cmd.Sources[0].Block)
		requireCopyTargets(t, protocol.Command{Targets: cmd.Sources[0].Targets}, primary, 1)
		requireCopyTargets(t, cmd, primary, copies)
		require.Zero(t, cmd.MinReplicas)

		w.m.MarkReplicaCorrupt(w.now, source, "uuid-1", "", false)
		require.False(t, w.m.CanCopyOrReconstruct(source.ID))
		require.False(t, w.m.StartBlockRecovery(w.now, rec))
	}
}

// The source may be deleted once the copy is committed, so the copy needs two replicas at once.
func TestCopyOnTruncateOfABlockInAParityGroup(t *testing.T) {
	w := newCluster(t, 4)
	w.ignoreCommands = true
	holder, others := w.nodes[0], w.nodes[1:]
	source, sibling, parity := w.createBlockOn(holder), w.createBlockOn(others[0]), w.createBlockOn(others[1])
	w.groups[parity.ID] = protocol.ParityGroup{Parity: parity, Data: 2, Members: []protocol.ParityMember{{Block: source, CRC: 7}, {Block: sibling}}}
	raid5, _ := dfs.ParityPolicy(2)
	for b, kind := range map[dfs.Block]protocol.BlockKind{source: protocol.BlockOfFile, sibling: protocol.BlockOfFile, parity: protocol.BlockOfParity} {
		f := w.facts[b.ID]
		f.Group, f.Kind, f.Policy = parity.ID, kind, raid5.ID
		w.facts[b.ID] = f
	}
	rec := w.prepareCopyOnTruncate(source, raid5.ID, 1)

	primary, _ := w.startRecovery(rec, others...)
	require.Nil(t, primary, "a reconstruction is the last resort")
	w.now = w.now.Add(2 * w.m.cfg.Liveness.Heartbeat)
	primary, cmd := w.takeRecovery(others...)
	requireCopyTargets(t, cmd, primary, 3)
	require.NotContains(t, cmd.Targets, cmd.Sources[0].Targets[0], "the holder is silent")
	require.EqualValues(t, 7, cmd.Sum.CRC)

	for range maxAttemptsToReplicateCopy - 1 {
		primary, cmd = w.startRecovery(rec, w.nodes...)
		requireCopyTargets(t, cmd, primary, 3)
		require.Equal(t, 2, cmd.MinReplicas)
	}
	primary, cmd = w.startRecovery(rec, w.nodes...)
	requireCopyTargets(t, cmd, primary, 2)
	require.Zero(t, cmd.MinReplicas)

	w.m.MarkReplicaCorrupt(w.now, source, holder.reg.Node.UUID, "", false)
	require.True(t, w.m.CanCopyOrReconstruct(source.ID))
	w.m.MarkReplicaCorrupt(w.now, sibling, others[0].reg.Node.UUID, "", false)
	require.False(t, w.m.CanCopyOrReconstruct(source.ID))
}
