package blockmanager

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/blockrecovery"
	"redoubt/internal/protocol/feature"
)

// target returns a volume of a DataNode as a command's target.
func (n *fakeDataNode) target(volume int) protocol.Target {
	return protocol.Target{Node: n.reg.Node, Storage: n.reg.Storages[volume].UUID}
}

// asMember returns the first volume of a DataNode as a member of a pipeline.
func (n *fakeDataNode) asMember() blockrecovery.Member {
	return blockrecovery.Member{Node: n.reg.Node.UUID, Storage: n.reg.Storages[0].UUID, Addr: n.reg.Node.TransferAddr()}
}

// reportReplica stores a replica, and sends the full block report of its volume. The replica's
// generation stamp is that of b plus newer.
func (tc *testCluster) reportReplica(at protocol.Target, b dfs.Block, state dfs.ReplicaState, newer int, length int64) {
	n := tc.nodeByUUID(at.Node.UUID)
	b.GenStamp, b.Length = b.GenStamp+dfs.GenStamp(newer), length
	n.disks[at.Storage][b.ID] = protocol.Replica{Block: b, State: state}
	tc.sendFullReport(n, at.Storage)
}

// allocateBlockOn allocates a block whose pipeline has the first volume of each DataNode. The
// generation stamps before and after the block's are issued too.
func (tc *testCluster) allocateBlockOn(nodes ...*fakeDataNode) LoggedBlock {
	tc.last++
	tc.genStamp += 3
	b := LoggedBlock{Block: dfs.Block{ID: tc.last, GenStamp: tc.genStamp - 1}, Replication: len(nodes)}
	tc.facts[b.ID] = protocol.BlockMeta{GenStamp: b.GenStamp, Replication: uint16(len(nodes)), Policy: dfs.PolicyHot}
	var targets []protocol.Target
	for _, n := range nodes {
		targets, b.Pipeline = append(targets, n.target(0)), append(b.Pipeline, n.asMember())
	}
	tc.m.BlockAllocated(tc.now, b.Block, targets)
	return b
}

// createBlockOn writes and completes a block on the first volume of each DataNode.
func (tc *testCluster) createBlockOn(nodes ...*fakeDataNode) dfs.Block {
	b := tc.allocateBlockOn(nodes...).Block
	b.Length = testBlock
	for _, n := range nodes {
		tc.storeAndReportReplica(n.target(0), b)
	}
	tc.completeBlock(b)
	return b
}

func TestEvidenceAboutOneMember(t *testing.T) {
	type step = func(*testCluster, *fakeDataNode, *LoggedBlock)
	type steps = []step
	reportOn := func(volume int, state dfs.ReplicaState, newer int, length int64) step {
		return func(w *testCluster, n *fakeDataNode, b *LoggedBlock) {
			w.reportReplica(n.target(volume), b.Block, state, newer, length)
		}
	}
	register := func(w *testCluster, n *fakeDataNode, _ *LoggedBlock) {
		n.reg.Incarnation++
		w.m.RegisterDataNode(w.now, &n.reg)
	}
	restart := func(w *testCluster, n *fakeDataNode, _ *LoggedBlock) {
		n.reg.Incarnation++
		w.startNode(n)
	}
	lose := func(w *testCluster, n *fakeDataNode, _ *LoggedBlock) {
		clear(n.disks["DS-0-0"])
		w.sendFullReport(n, "DS-0-0")
	}
	failVolume := func(volume int) step {
		return func(w *testCluster, n *fakeDataNode, _ *LoggedBlock) {
			n.reg.Storages[volume].Failed, n.heartbeat.FailedVolumes = true, 1
			w.sendHeartbeat(n)
		}
	}
	failOver := func(w *testCluster, _ *fakeDataNode, _ *LoggedBlock) {
		w.m.SetStandby(w.now, true)
		w.m.SetStandby(w.now, false)
	}
	fallSilent := func(w *testCluster, n *fakeDataNode, _ *LoggedBlock) { w.makeNodesStale(n) }
	die := func(w *testCluster, n *fakeDataNode, _ *LoggedBlock) { w.stopNodeUntilDeclaredDead(n) }
	noIncarnation := func(_ *testCluster, _ *fakeDataNode, b *LoggedBlock) { b.Pipeline[0].Incarnation = 0 }

	has := func(state dfs.ReplicaState, newer dfs.GenStamp, length int64) blockrecovery.Evidence {
		return blockrecovery.Evidence{Replicas: []protocol.Replica{{Block: dfs.Block{GenStamp: newer, Length: length}, State: state}}}
	}
	const logged = 10
	witness := has(dfs.ReplicaRBW, 0, logged)
	empty, absent, stale := blockrecovery.Evidence{Empty: 1}, blockrecovery.Evidence{Absent: 1}, blockrecovery.Evidence{Stale: 1}
	writing, older := reportOn(0, dfs.ReplicaRBW, 0, 3), reportOn(0, dfs.ReplicaRBW, -1, 30)

	for name, c := range map[string]struct {
		steps     steps
		want      blockrecovery.Evidence
		mayReturn bool
	}{
		"not reported yet":            {nil, witness, false},
		"being written":               {steps{writing}, witness, false},
		"under recovery":              {steps{reportOn(0, dfs.ReplicaRUR, 0, 3)}, witness, false},
		"recovered":                   {steps{reportOn(0, dfs.ReplicaFinalized, 1, 12)}, has(dfs.ReplicaFinalized, 1, 12), false},
		"emptied by a crash":          {steps{reportOn(0, dfs.ReplicaRWR, 0, 0)}, has(dfs.ReplicaRWR, 0, 0), false},
		"older report":                {steps{older}, witness, false},
		"older replica":               {steps{older, restart}, empty, false},
		"no incarnation, no report":   {steps{noIncarnation}, witness, false},
		"no incarnation, older":       {steps{noIncarnation, older}, empty, false},
		"no replica":                  {steps{restart}, empty, false},
		"lost its replica":            {steps{writing, lose}, empty, false},
		"newer on the other volume":   {steps{writing, reportOn(1, dfs.ReplicaRWR, 1, 5)}, has(dfs.ReplicaRWR, 1, 5), false},
		"older on the other volume":   {steps{restart, writing, reportOn(1, dfs.ReplicaRWR, -1, 5)}, witness, false},
		"its volume has failed":       {steps{writing, failVolume(0)}, stale, false},
		"another volume has failed":   {steps{restart, failVolume(1)}, stale, false},
		"block report is outstanding": {steps{register}, absent, true},
		"unsettled":                   {steps{restart, failOver}, absent, true},
		"stale":                       {steps{writing, fallSilent}, stale, true},
		"dead":                        {steps{writing, die}, stale, false},
	} {
		w := newMultiVolumeCluster(t, 1, 2)
		n := w.nodes[0]
		restart(w, n, nil)
		b := w.allocateBlockOn(n)
		b.Length = logged
		w.m.DescribeMembers(b.Pipeline, feature.Latest)
		for _, step := range c.steps {
			step(w, n, &b)
		}
		e := w.m.CollectRecoveryEvidence(b)
		require.Equal(t, c.mayReturn, e.MayMemberReturn(), name)
		require.Equal(t, c.want.Stale == 0, e.CanAskMembers(), name)
		require.Equal(t, c.want.IsIncomplete(), e.IsUnlocated(), name)
		require.Equal(t, c.want.IsIncomplete(), slices.Contains(e.Awaited, n.asMember().Addr), name)
		c.want.Block = b.Block
		if c.want.Replicas != nil {
			r := c.want.Replicas[0]
			r.Block.ID, r.Block.GenStamp = b.ID, b.GenStamp+r.Block.GenStamp
			c.want.Replicas = []protocol.Replica{r}
		}
		require.Equal(t, c.want, e.Evidence, name)
	}
}

func TestDataNodeJoinsTheEvidenceOnceItReportsACurrentReplica(t *testing.T) {
	w := newCluster(t, 2)
	w.m.startTime = w.now // unlisted replicas are awaited only after a start
	b := w.allocateBlockOn(w.nodes...)
	members := slices.Clone(b.Pipeline)
	b.Pipeline = b.Pipeline[:1]
	require.False(t, w.m.CollectRecoveryEvidence(b).Unlisted)

	b.Pipeline = append(b.Pipeline, blockrecovery.Member{})
	for _, newer := range []int{-1, 0} {
		e := w.m.CollectRecoveryEvidence(b)
		require.EqualValues(t, members[:1], e.Pipeline)
		require.True(t, e.Unlisted)
		require.False(t, e.IsUnlocated())
		w.reportReplica(w.nodes[1].target(0), b.Block, dfs.ReplicaRWR, newer, 5)
	}
	e := w.m.CollectRecoveryEvidence(b)
	require.EqualValues(t, members, e.Pipeline)
	require.False(t, e.Unlisted)
}

// After an import, any DataNode may have a replica of an open block.
func TestUnknownMembersAreAwaitedUntilAllDataNodesHaveHadTimeToReport(t *testing.T) {
	w := newEmptyCluster(t, testConfig)
	n := w.addNode("", 1)
	b := w.allocateBlockOn(n)
	w.reportReplica(n.target(0), b.Block, dfs.ReplicaRWR, 0, 5)
	b.Pipeline = nil
	require.Equal(t, []blockrecovery.Member{n.asMember()}, w.m.CollectRecoveryEvidence(b).Pipeline)

	b.Replication = 2
	requireAwaited := func(absent, stale int) {
		t.Helper()
		e := w.m.CollectRecoveryEvidence(b)
		require.Nil(t, e.Pipeline)
		require.Equal(t, []int{absent, stale}, []int{e.Absent, e.Stale})
	}
	w.advanceTime(w.m.cfg.Liveness.Stale)
	requireAwaited(1, 0)
	w.runHeartbeatRound()
	requireAwaited(0, 1)
	w.m.RegisterDataNode(w.now, &n.reg)
	requireAwaited(1, 0)
}

func TestReopenedPipelineHasEveryDataNodeThatMayHaveTheBlock(t *testing.T) {
	w := newCluster(t, 3)
	logged := w.allocateBlockOn(w.nodes...)
	b, members := logged.Block, logged.Pipeline
	b.Length = testBlock
	w.storeAndReportReplica(w.nodes[0].target(0), b)
	w.storeAndReportReplica(w.nodes[1].target(0), b)
	require.ElementsMatch(t, members, w.m.ListReplicaHolders(b.ID, 3), "each DataNode is listed once")
	w.completeBlock(b)
	require.ElementsMatch(t, members, w.m.ListReplicaHolders(b.ID, 3), "one report is on its way")

	w.m.MarkReplicaCorrupt(w.now, b, "uuid-0", "", false)
	require.Equal(t, []blockrecovery.Member{members[1], members[2], {}}, w.m.ListReplicaHolders(b.ID, 3))
	require.Equal(t, []blockrecovery.Member{{}}, w.m.ListReplicaHolders(b.ID+1, 1))
}

func TestResolvePipelineTrustsOnlyTheRegistryAndTheLog(t *testing.T) {
	type ids = []dfs.DataNodeID
	type members = []blockrecovery.Member
	w := newCluster(t, 3)
	w.stopNodeUntilDeclaredDead(w.nodes[2])
	first, second, dead := w.nodes[0].reg.Node, w.nodes[1].reg.Node, w.nodes[2].reg.Node
	absent := dfs.DataNodeID{UUID: "absent", IP: "10.0.0.9", XferPort: 9866}
	absentMember := blockrecovery.Member{Node: absent.UUID, Storage: "DS-9", Addr: absent.TransferAddr()}
	logged := members{absentMember}
	logged[0].Incarnation = 7
	withUUID := func(id dfs.DataNodeID, uuid string) dfs.DataNodeID {
		id.UUID = uuid
		return id
	}
	noStorage := members{{Node: first.UUID, Addr: first.TransferAddr()}}

	for name, c := range map[string]struct {
		nodes    ids
		storages []string
		want     members // nil if the pipeline is refused
	}{
		"live":                {ids{second, first}, []string{"DS-1-0", "DS-0-0"}, members{w.nodes[1].asMember(), w.nodes[0].asMember()}},
		"another's volume":    {ids{first}, []string{"DS-1-0"}, noStorage},
		"live, by address":    {ids{withUUID(first, "")}, nil, noStorage},
		"named twice":         {ids{first, withUUID(first, "")}, nil, noStorage},
		"an empty entry":      {ids{{}, first}, nil, noStorage},
		"logged":              {ids{withUUID(dead, absent.UUID)}, []string{"forged"}, members{absentMember}},
		"logged, by address":  {ids{withUUID(absent, "")}, nil, members{absentMember}},
		"dead":                {ids{first, dead}, nil, nil},
		"an unknown address":  {ids{{IP: "10.0.0.8", XferPort: 9866}}, nil, nil},
		"at a live address":   {ids{withUUID(first, "forged")}, nil, nil},
		"at a logged address": {ids{withUUID(absent, "forged")}, nil, nil},
		"only an empty entry": {ids{{}}, nil, nil},
	} {
		got, err := w.m.ResolvePipeline(logged, c.nodes, c.storages)
		require.Equal(t, c.want, got, name)
		require.Equal(t, c.want == nil, err != nil, name)
	}

	locs := w.m.LocatePipeline(members{absentMember, w.nodes[0].asMember()})
	absent.Host = absent.IP
	require.Equal(t, ids{absent, first}, ids{locs[0].Node.DataNodeID, locs[1].Node.DataNodeID})
}

// The report of an append under the old generation stamp reaches a standby before the edit does.
func TestRecoveryAsksMemberWhoseReportPredatesAppend(t *testing.T) {
	w := newCluster(t, 1)
	b := w.createBlockOn(w.nodes[0])
	appended := LoggedBlock{Block: b, Replication: 3, Pipeline: w.m.ListReplicaHolders(b.ID, 3)}
	appended.Length += 5
	decide := func() blockrecovery.Verdict {
		return blockrecovery.Decide(w.m.CollectRecoveryEvidence(appended).Evidence).Verdict
	}

	w.setBlockState(b, protocol.BlockUnderConstruction)
	w.reopened = b
	w.m.BlockReopened(w.now, b)
	require.Equal(t, blockrecovery.Recover, decide())

	w.reportReplica(w.nodes[0].target(0), b, dfs.ReplicaFinalized, 0, b.Length+1)
	require.Equal(t, blockrecovery.Lost, decide(), "a report from the append proves that the replica is short")
}

// The only replica of a block that should have three has lost bytes. Whatever the edit log says
// about the pipeline, a flushed length does not hide the closed bytes.
func TestRecoveryNeedsNoReplicaThatNeverExisted(t *testing.T) {
	const closed, flushed = 10, 30
	type members = []blockrecovery.Member
	for name, logPipeline := range map[string]func(members) members{
		"under-replicated at the append": func(real members) members { return append(real, blockrecovery.Member{}) },
		"unreported at the append":       func(members) members { return members{{}} },
		"imported":                       func(members) members { return nil },
	} {
		for length, verdict := range map[int64]blockrecovery.Verdict{
			closed - 1: blockrecovery.Lost,
			closed:     blockrecovery.Recover,
			closed + 1: blockrecovery.Recover,
		} {
			w := newEmptyCluster(t, testConfig)
			n := w.addNode("", 1)
			b := w.allocateBlockOn(n)
			w.reportReplica(n.target(0), b.Block, dfs.ReplicaRWR, 0, length)
			b.Pipeline, b.Replication, b.Length, b.Unsynced = logPipeline(b.Pipeline), 3, flushed, flushed-closed
			decide := func() blockrecovery.Decision {
				return blockrecovery.Decide(w.m.CollectRecoveryEvidence(b).Evidence)
			}
			if verdict == blockrecovery.Lost {
				require.Equal(t, blockrecovery.Wait, decide().Verdict, "%s: other DataNodes may yet report", name)
			}

			w.advanceTime(w.m.cfg.Liveness.Stale)
			w.runHeartbeatRound()
			if verdict == blockrecovery.Lost && len(b.Pipeline) < 2 {
				verdict = blockrecovery.Wait // some DataNode has had the closed bytes, and it need not be this one
			}
			decision := decide()
			require.Equal(t, verdict, decision.Verdict, "%s, with %d bytes", name, length)
			isUnproven := verdict == blockrecovery.Recover && len(b.Pipeline) < 2
			require.Equal(t, isUnproven, decision.Unproven, "%s: only a member has the synced bytes", name)
		}
	}
}

func TestUnlistedReplicaIsAwaitedOnlyWhileDataNodeIsAway(t *testing.T) {
	w := newCluster(t, 2)
	b := w.allocateBlockOn(w.nodes[0])
	b.Pipeline, b.Replication = append(b.Pipeline, blockrecovery.Member{}), 3
	isAwaited := func() bool { return w.m.CollectRecoveryEvidence(b).Unlisted }
	require.False(t, isAwaited())

	w.m.ExpectDataNodes(3)
	require.True(t, isAwaited(), "one has not registered since the start")
	w.addNode("", 1)
	require.False(t, isAwaited())

	w.stopNodeUntilDeclaredDead(w.nodes[1])
	require.True(t, isAwaited())
}
