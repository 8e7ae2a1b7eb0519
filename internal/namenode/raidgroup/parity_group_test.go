package raidgroup_test

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/namenode/raidgroup"
	"redoubt/internal/protocol"
)

func raid5Policy(dataPerGroup int) uint8 {
	p, _ := dfs.ParityPolicy(dataPerGroup)
	return p.ID
}

// newClusterWithGroup returns a cluster with one full parity group of k blocks.
func newClusterWithGroup(t *testing.T, nodes, k int, racks ...string) (*parityCluster, protocol.ParityGroup) {
	w := newParityCluster(t, nodes, racks...)
	for i := range k {
		require.NotZero(t, w.writeBlock(raid5Policy(k), 3, 20+i, nil))
	}
	w.runFor(30 * time.Second)
	w.requireSteadyStateReplicaLayout()
	return w, w.requireSingleParityGroup()
}

// requireSingleParityGroup returns the cluster's only parity group.
func (pc *parityCluster) requireSingleParityGroup() protocol.ParityGroup {
	require.Len(pc.t, pc.groups, 1)
	for _, g := range pc.groups {
		return g
	}
	return protocol.ParityGroup{}
}

func (pc *parityCluster) replicaLocationUUIDs(id dfs.BlockID) (list []string) {
	locs, corrupt := pc.m.LocateReplicas(nil, id, netip.Addr{})
	require.False(pc.t, corrupt)
	for _, l := range locs {
		list = append(list, l.Node.UUID)
	}
	return list
}

func (pc *parityCluster) requireSingleReplicaHolder(id dfs.BlockID) *fakeNode {
	at := pc.goodReplicaNodeIndexes(id)
	require.Len(pc.t, at, 1)
	return pc.nodes[at[0]]
}

func TestWrittenBlocksFormParityGroups(t *testing.T) {
	w := newParityCluster(t, 5)
	for i := range 40 {
		require.NotZero(t, w.writeBlock(raid5Policy(4), 3, 100+i, w.nodes[i%5]))
		w.runFor(3 * time.Second)
	}
	w.runFor(2 * time.Minute)
	w.requireSteadyStateReplicaLayout()
	require.Len(t, w.groups, 10, "all are full")
	parities := map[*fakeNode]int{}
	for id := range w.groups {
		parities[w.requireSingleReplicaHolder(id)]++
	}
	for _, n := range w.nodes {
		require.InDelta(t, 2, parities[n], 1, "parities are spread")
	}
	require.Zero(t, w.parityStats().Candidates)
}

func TestEncodingReadsNothingOverTheNetwork(t *testing.T) {
	w := newParityCluster(t, 6)
	for i := range 9 {
		w.writeBlock(raid5Policy(4), 3, 100+i, nil)
		w.runFor(20 * time.Second)
	}
	w.runFor(time.Minute)
	w.requireSteadyStateReplicaLayout()
	for _, line := range w.trace {
		require.NotContains(t, line, "reads")
	}
}

func TestPartialGroupFormsWhenIdleAndGrowsLater(t *testing.T) {
	w := newParityCluster(t, 5)
	a, b := w.writeBlock(raid5Policy(4), 3, 9, nil), w.writeBlock(raid5Policy(4), 3, 11, nil)
	w.runFor(6 * time.Second)
	require.Empty(t, w.groups, "more may come")
	require.Equal(t, int64(2), w.m.Stats(w.now).Parity.Candidates)
	w.runFor(time.Minute)
	w.requireSteadyStateReplicaLayout()
	first := w.requireSingleParityGroup()
	require.Len(t, first.Members, 2)
	require.Equal(t, int64(11), first.Parity.Length, "as long as the longest")
	w.writeBlock(raid5Policy(4), 3, 5, nil)
	w.writeBlock(raid5Policy(4), 3, 40, nil)
	w.runFor(time.Minute)
	w.requireSteadyStateReplicaLayout()
	g := w.requireSingleParityGroup()
	require.NotEqual(t, first.Parity.ID, g.Parity.ID)
	require.Len(t, g.Members, 4)
	require.Equal(t, []dfs.BlockID{a, b}, []dfs.BlockID{g.Members[0].Block.ID, g.Members[1].Block.ID})
}

func TestGroupsSpanRacks(t *testing.T) {
	w, g := newClusterWithGroup(t, 6, 2, "/a", "/b", "/c")
	racks := map[string]bool{}
	for _, id := range []dfs.BlockID{g.Parity.ID, g.Members[0].Block.ID, g.Members[1].Block.ID} {
		racks[w.requireSingleReplicaHolder(id).reg.Location] = true
	}
	require.Len(t, racks, 3)
}

func TestGroupSpreadsToNewlyAddedRacks(t *testing.T) {
	w, _ := newClusterWithGroup(t, 3, 2, "/a")
	w.addNode("/b")
	w.addNode("/c")
	w.runFor(2 * time.Minute)
	w.requireSteadyStateReplicaLayout() // the group now has one block per rack
}

func TestBlocksStayReplicatedWithTooFewNodes(t *testing.T) {
	w := newParityCluster(t, 2)
	w.writeBlock(raid5Policy(2), 3, 10, nil)
	w.writeBlock(raid5Policy(2), 3, 10, nil)
	w.runFor(2 * time.Minute)
	w.requireSteadyStateReplicaLayout()
	require.Empty(t, w.groups)
	st := w.m.Stats(w.now).Parity
	require.Equal(t, int64(2), st.Waiting)
	require.Contains(t, st.WaitReason, "needs 3 DataNodes")
	w.addNode("")
	w.writeBlock(raid5Policy(2), 3, 10, nil)
	w.runFor(2 * time.Minute)
	w.requireSteadyStateReplicaLayout()
	require.NotEmpty(t, w.groups)
}

func TestLocateFallsBackToParityNode(t *testing.T) {
	w, g := newClusterWithGroup(t, 6, 4)
	p, id := w.requireSingleReplicaHolder(g.Parity.ID).reg.Node.UUID, g.Members[2].Block.ID
	d := w.requireSingleReplicaHolder(id)
	require.Equal(t, []string{d.reg.Node.UUID, p}, w.replicaLocationUUIDs(id))
	require.Equal(t, []string{p}, w.replicaLocationUUIDs(g.Parity.ID), "not for the parity itself")
	w.killNode(d)
	w.killAndExpireNode(d)
	require.Equal(t, []string{p}, w.replicaLocationUUIDs(id))
	list, sum, ok := w.m.ReconstructionSources(id)
	require.True(t, ok)
	require.Equal(t, protocol.BlockSum{Checksum: g.Members[2].Checksum, BytesPer: g.Members[2].BytesPer, CRC: g.Members[2].CRC, HasCRC: true,
		Digest: g.Members[2].Digest}, sum)
	require.Len(t, list, 4)
	require.Equal(t, g.Parity, list[0].Block)
	// After a second DataNode is lost, a degraded read is no longer possible.
	other := w.requireSingleReplicaHolder(g.Members[0].Block.ID)
	w.killAndExpireNode(other)
	require.Empty(t, w.replicaLocationUUIDs(id))
	_, _, ok = w.m.ReconstructionSources(id)
	require.False(t, ok)
	w.tickUntilIdle()
	st := w.m.Stats(w.now)
	require.Equal(t, int64(2), st.Blocks.Missing)
	require.Equal(t, int64(2), st.Parity.Lost)
	// Once one of the two dead DataNodes returns, the remaining lost block is reconstructed.
	w.startNode(other)
	w.tickUntilIdle()
	require.Zero(t, w.m.Stats(w.now).Blocks.Missing)
	require.Equal(t, int64(1), w.m.Stats(w.now).Parity.Degraded)
	w.runFor(time.Minute)
	w.requireSteadyStateReplicaLayout()
	require.Equal(t, int64(1), w.m.Stats(w.now).Parity.Rebuilds)
}

func TestEachBlockOfAGroupIsReconstructed(t *testing.T) {
	for i := range 5 {
		w, g := newClusterWithGroup(t, 6, 4)
		id := g.Parity.ID
		if i > 0 {
			id = g.Members[i-1].Block.ID
		}
		w.killNode(w.requireSingleReplicaHolder(id))
		w.runFor(2 * time.Minute)
		w.requireSteadyStateReplicaLayout()
		require.Equal(t, g.Parity.ID, w.requireSingleParityGroup().Parity.ID)
		require.Equal(t, int64(1), w.parityStats().Rebuilds)
		for _, n := range w.nodes {
			if !n.up {
				w.restartNode(n, false)
			}
		}
		w.runFor(time.Minute)
		w.requireSteadyStateReplicaLayout()
	}
}

// The cluster has no spare DataNode. A lost data block must then get two replicas and leave its
// parity group, and losing the parity block must dissolve the group. The remaining blocks form
// smaller groups.
func TestGroupShrinksWithoutSpareNode(t *testing.T) {
	for _, lost := range []string{"member", "parity"} {
		w, g := newClusterWithGroup(t, 5, 4)
		id := g.Members[1].Block.ID
		if lost == "parity" {
			id = g.Parity.ID
		}
		n := w.requireSingleReplicaHolder(id)
		w.killNode(n)
		w.runFor(5 * time.Minute)
		require.False(t, w.repairPending, "it is made good")
		w.requireSteadyStateReplicaLayout()
		for _, g := range w.groups {
			require.LessOrEqual(t, len(g.Members), 3)
		}
		w.restartNode(n, false)
		w.runFor(5 * time.Minute)
		w.requireSteadyStateReplicaLayout()
	}
}

func TestCorruptGroupBlockIsReconstructed(t *testing.T) {
	for _, nodes := range []int{6, 5} { // with and without a spare DataNode for reconstruction
		w, g := newClusterWithGroup(t, nodes, 4)
		for _, b := range []dfs.Block{g.Members[0].Block, g.Parity} {
			n := w.requireSingleReplicaHolder(b.ID)
			w.corrupt[replicaKey(n, b.ID)], w.repairPending = true, true
			w.m.MarkReplicaCorrupt(w.now, b, n.reg.Node.UUID, "", false)
			w.runFor(time.Minute)
			w.requireSteadyStateReplicaLayout()
			require.Zero(t, w.m.Stats(w.now).Blocks.Corrupt)
			require.Equal(t, nodes == 5, w.requireSingleReplicaHolder(b.ID) == n)
		}
		require.Equal(t, g.Parity.ID, w.requireSingleParityGroup().Parity.ID)
	}
}

func TestDeletedBlockIsRemovedFromGroup(t *testing.T) {
	w, g := newClusterWithGroup(t, 6, 4)
	id := g.Members[0].Block.ID
	w.removeFile(id)
	w.runFor(6 * time.Second)
	require.NotEmpty(t, w.goodReplicaNodeIndexes(id), "its bytes are in the parity")
	w.runFor(time.Minute)
	w.requireSteadyStateReplicaLayout()
	require.Empty(t, w.goodReplicaNodeIndexes(id))
	require.Len(t, w.requireSingleParityGroup().Members, 3)
	// Delete all data blocks but one, which dissolves the parity group.
	w.removeFile(g.Members[1].Block.ID)
	w.removeFile(g.Members[2].Block.ID)
	w.runFor(2 * time.Minute)
	w.requireSteadyStateReplicaLayout()
	require.Empty(t, w.groups)
	w.removeFile(g.Members[3].Block.ID)
	w.runFor(time.Minute)
	for _, n := range w.nodes {
		require.Empty(t, n.disks[n.reg.Storages[0].UUID])
	}
	require.Equal(t, raidgroup.Stats{Encodings: 2, Dissolved: 1}, w.m.Stats(w.now).Parity)
}

// Two blocks whose replicas have no DataNode in common still end up in one parity group.
func TestBlocksOnDisjointNodesGetGrouped(t *testing.T) {
	w := newParityCluster(t, 4)
	for _, pair := range [][2]int{{0, 1}, {2, 3}} {
		w.lastBlockID++
		w.lastGenStamp++
		b := dfs.Block{ID: w.lastBlockID, GenStamp: w.lastGenStamp, Length: 12}
		w.facts[b.ID] = protocol.BlockMeta{GenStamp: b.GenStamp, Replication: 2, Policy: raid5Policy(4), State: protocol.BlockCompleted, Length: 12}
		w.blockData[b.ID], w.acked[b.ID] = []byte("twelve bytes"), true
		for _, i := range pair {
			n := w.nodes[i]
			w.storeReplica(n, n.reg.Storages[0].UUID, b)
			w.sendIncrementalReport(n, n.reg.Storages[0].UUID, protocol.EventReceived, b)
		}
	}
	w.runFor(3 * time.Minute)
	w.requireSteadyStateReplicaLayout()
	require.Len(t, w.requireSingleParityGroup().Members, 2)
}

func TestWholeGroupIsDeleted(t *testing.T) {
	w, g := newClusterWithGroup(t, 5, 4)
	for _, p := range g.Members {
		w.removeFile(p.Block.ID)
	}
	w.runFor(time.Minute)
	w.requireSteadyStateReplicaLayout()
	require.Zero(t, w.m.Stats(w.now).Blocks.Tracked)
}

func TestBlockLeavesItsGroup(t *testing.T) {
	w, g := newClusterWithGroup(t, 6, 4)
	id := g.Members[3].Block.ID
	policy := w.facts[id].Policy
	w.setStoragePolicy(id, dfs.PolicyHot)
	w.runFor(15 * time.Second)
	require.Zero(t, w.facts[id].Group)
	require.Len(t, w.goodReplicaNodeIndexes(id), int(w.facts[id].Replication))
	require.Len(t, w.requireSingleParityGroup().Members, 3)
	w.setStoragePolicy(id, policy)
	w.runFor(5 * time.Minute)
	w.requireSteadyStateReplicaLayout()
	require.Len(t, w.requireSingleParityGroup().Members, 4)
}

func TestSwitchPolicyToReplicationAndBack(t *testing.T) {
	w, g := newClusterWithGroup(t, 6, 4)
	for _, p := range g.Members {
		w.setStoragePolicy(p.Block.ID, dfs.PolicyHot)
	}
	w.runFor(3 * time.Minute)
	w.requireSteadyStateReplicaLayout()
	require.Empty(t, w.groups)
	for _, p := range g.Members {
		w.setStoragePolicy(p.Block.ID, raid5Policy(4))
	}
	w.runFor(3 * time.Minute)
	w.requireSteadyStateReplicaLayout()
	require.NotEmpty(t, w.groups, "existing blocks of three replicas are encoded")
}

func TestDecommissioningMovesGroupBlocks(t *testing.T) {
	for _, nodes := range []int{6, 5} {
		w, g := newClusterWithGroup(t, nodes, 4)
		for _, id := range []dfs.BlockID{g.Members[0].Block.ID, g.Parity.ID} {
			if _, ok := w.facts[id]; !ok {
				continue
			}
			n := w.requireSingleReplicaHolder(id)
			admin := func(state dfs.AdminState) {
				w.m.SetAdminStates(w.now, func(d dfs.DataNodeID) dfs.AdminState {
					if d.UUID == n.reg.Node.UUID {
						return state
					}
					return dfs.AdminNormal
				})
			}
			admin(dfs.AdminDecommissioning)
			w.runFor(5 * time.Minute)
			require.Equal(t, dfs.AdminDecommissioned, w.m.Node(n.reg.Node.UUID).Admin)
			n.up = false
			w.checkInvariants()
			w.startNode(n)
			admin(dfs.AdminNormal)
			w.runFor(5 * time.Minute)
			w.requireSteadyStateReplicaLayout()
		}
	}
}

func TestSafeModeCountsReconstructableBlocks(t *testing.T) {
	w, g := newClusterWithGroup(t, 5, 4)
	dead := w.requireSingleReplicaHolder(g.Members[1].Block.ID)
	dead.up = false
	m, err := blockmanager.New(w.cfg, w)
	require.NoError(t, err)
	w.m = m
	for _, n := range w.nodes {
		if n.up && n != w.requireSingleReplicaHolder(g.Parity.ID) {
			w.startNode(n)
		}
	}
	safe, _ := m.SafeModeCounts()
	require.Equal(t, int64(3), safe)
	w.startNode(w.requireSingleReplicaHolder(g.Parity.ID))
	safe, _ = m.SafeModeCounts()
	require.Equal(t, int64(4), safe, "parities do not count")
	require.Equal(t, []string{w.requireSingleReplicaHolder(g.Parity.ID).reg.Node.UUID}, w.replicaLocationUUIDs(g.Members[1].Block.ID))
}

func TestFailedEncodingIsRetried(t *testing.T) {
	w := newParityCluster(t, 5)
	for i := range 4 {
		w.writeBlock(raid5Policy(4), 3, 20+i, nil)
	}
	w.tickUntilIdle()
	plans := w.m.PlanParityGroupChanges(w.now, 8)
	require.Len(t, plans, 1)
	require.False(t, w.m.ScheduleParityEncode(w.now, raidgroup.Plan{}, dfs.Block{ID: 7}), "that was not planned")
	require.Len(t, w.m.PlanParityGroupChanges(w.now, 8), 1, "the first one is void, and planned again")
	w.lastBlockID++
	w.lastGenStamp++
	parity := dfs.Block{ID: w.lastBlockID, GenStamp: w.lastGenStamp}
	require.True(t, w.m.ScheduleParityEncode(w.now, plans[0], parity))
	host := w.fakeCluster.nodeByUUID(plans[0].Host)
	formed, err := w.m.ProcessEncodeResult(w.now, &protocol.ReconstructionResult{UUID: "uuid-x", Block: parity})
	require.NoError(t, err)
	require.Nil(t, formed, "of another DataNode")
	require.Empty(t, w.m.PlanParityGroupChanges(w.now, 8))
	// Restarting the DataNode that is encoding a parity block cancels the encoding, which is then
	// retried.
	w.startNode(host)
	require.Zero(t, w.m.Stats(w.now).Parity.Forming)
	require.Equal(t, int64(1), w.m.Stats(w.now).Parity.Failed)
	w.runFor(time.Minute)
	w.requireSteadyStateReplicaLayout()
	require.Len(t, w.requireSingleParityGroup().Members, 4)
}

func TestRejectedCommitRemovesTheParity(t *testing.T) {
	w := newParityCluster(t, 5)
	refused := 0
	w.rejectEdit = func() bool {
		refused++
		return refused < 3
	}
	for i := range 4 {
		w.writeBlock(raid5Policy(4), 3, 20+i, nil)
	}
	w.runFor(2 * time.Minute)
	w.requireSteadyStateReplicaLayout() // no orphaned replicas remain
	require.Equal(t, 3, refused)
	require.Len(t, w.requireSingleParityGroup().Members, 4)
}

func TestUnansweredEncodingTimesOut(t *testing.T) {
	w := newParityCluster(t, 5)
	for i := range 4 {
		w.writeBlock(raid5Policy(4), 3, 20+i, nil)
	}
	w.tickUntilIdle()
	w.schedulePlannedGroupChanges()
	require.Equal(t, int64(1), w.m.Stats(w.now).Parity.Forming)
	for _, n := range w.nodes {
		w.sendHeartbeat(n) // discard the heartbeat response, losing the encode command
	}
	w.runFor(3 * time.Minute)
	w.requireSteadyStateReplicaLayout()
	require.Len(t, w.requireSingleParityGroup().Members, 4)
}

// The NameNode restarts after writing a parity group to the edit log, but before notifying the
// block manager. The group's replicas must be found again from block reports.
func TestCommittedGroupSurvivesRestart(t *testing.T) {
	w := newParityCluster(t, 5)
	for i := range 4 {
		w.writeBlock(raid5Policy(4), 3, 20+i, nil)
	}
	for len(w.groups) == 0 {
		w.now = w.now.Add(time.Second)
		w.tickUntilIdle()
		w.schedulePlannedGroupChanges()
		for _, n := range w.nodes {
			w.heartbeatAndQueueCommands(n)
			w.executeNextCommand(n)
		}
		if len(w.steps) > 0 {
			w.deliverPendingMessage(0)
		}
	}
	w.restartNameNode()
	w.checkInvariants()
	w.runFor(time.Minute)
	w.requireSteadyStateReplicaLayout()
}

func TestUncommittedParityIsDeletedAfterRestart(t *testing.T) {
	w := newParityCluster(t, 5)
	for i := range 4 {
		w.writeBlock(raid5Policy(4), 3, 20+i, nil)
	}
	w.tickUntilIdle()
	w.schedulePlannedGroupChanges()
	for _, n := range w.nodes {
		w.heartbeatAndQueueCommands(n)
		w.executeNextCommand(n)
	}
	require.Len(t, w.steps, 1, "the answer is under way")
	w.restartNameNode()
	w.runFor(time.Minute)
	w.requireSteadyStateReplicaLayout()
	require.Len(t, w.requireSingleParityGroup().Members, 4)
}

func TestScrubCommandIsScheduled(t *testing.T) {
	w, g := newClusterWithGroup(t, 5, 4)
	require.True(t, w.m.ScheduleScrub(w.now, g.Parity.ID))
	list := w.sendHeartbeat(w.requireSingleReplicaHolder(g.Parity.ID))
	require.Len(t, list, 1)
	c := list[0]
	require.Equal(t, protocol.CmdScrubGroup, c.Kind)
	require.Equal(t, g.Parity, c.Block)
	require.Equal(t, protocol.BlockSum{Checksum: dfs.ChecksumCRC32C, BytesPer: 512, CRC: g.CRC, HasCRC: true, Digest: g.Digest}, c.Sum)
	require.Len(t, c.Sources, 4)
	require.True(t, slices.IsSortedFunc(c.Sources, func(a, b protocol.BlockSource) int { return int(a.Block.ID) - int(b.Block.ID) }))
	require.False(t, w.m.ScheduleScrub(w.now, 99))
}

func TestEncodingsAreThrottled(t *testing.T) {
	w := newParityCluster(t, 4)
	for range 60 {
		w.writeBlock(raid5Policy(2), 3, 10, nil)
	}
	w.tickUntilIdle()
	w.schedulePlannedGroupChanges()
	w.schedulePlannedGroupChanges()
	w.schedulePlannedGroupChanges()
	for _, n := range w.nodes {
		w.heartbeatAndQueueCommands(n)
		require.LessOrEqual(t, len(w.inbox[n]), 2)
	}
	w.runFor(3 * time.Minute)
	w.requireSteadyStateReplicaLayout()
	require.Len(t, w.groups, 30)
}

func TestChooseTargetsWithASingleNode(t *testing.T) {
	w := newParityCluster(t, 1)
	require.Len(t, w.m.ChooseTargets(&blockmanager.PlaceRequest{Count: 2, Size: 1, Policy: raid5Policy(4)}), 1)
	require.Zero(t, w.parityStats().Candidates)
}

// If a new parity block is found corrupt right after its group is committed to the edit log, the
// data blocks must keep all their replicas.
func TestCorruptNewParityKeepsDataReplicas(t *testing.T) {
	w := newParityCluster(t, 6)
	for i := range 4 {
		w.writeBlock(raid5Policy(4), 3, 20+i, nil)
	}
	for len(w.groups) == 0 {
		w.now = w.now.Add(time.Second)
		w.tickUntilIdle()
		w.schedulePlannedGroupChanges()
		for _, n := range w.nodes {
			w.heartbeatAndQueueCommands(n)
			w.executeNextCommand(n)
		}
		if len(w.steps) > 0 {
			w.deliverPendingMessage(0)
		}
	}
	p := w.requireSingleParityGroup().Parity
	n := w.requireSingleReplicaHolder(p.ID)
	w.corrupt[replicaKey(n, p.ID)], w.repairPending = true, true
	w.m.MarkReplicaCorrupt(w.now, p, n.reg.Node.UUID, "", false)
	w.deliverPendingMessage(0) // notify the block manager of the committed parity group
	require.Zero(t, w.m.Stats(w.now).Blocks.Excess)
	w.runFor(time.Minute)
	w.requireSteadyStateReplicaLayout()
}

func TestRolledBackBlockOfAGroupIsReconstructed(t *testing.T) {
	w, g := newClusterWithGroup(t, 6, 4)
	for _, b := range []dfs.Block{g.Members[0].Block, g.Parity} {
		n := w.requireSingleReplicaHolder(b.ID)
		for _, disk := range n.disks {
			if _, ok := disk[b.ID]; ok {
				disk[b.ID] = protocol.Replica{Block: b, State: dfs.ReplicaRBW}
			}
		}
		w.repairPending = true
		w.restartNode(n, false)
		require.EqualValues(t, 1, w.parityStats().Degraded)
		w.runFor(time.Minute)
		w.requireSteadyStateReplicaLayout()
		require.Zero(t, w.m.Stats(w.now).Blocks.Corrupt)
	}
}

// Before it deletes an excess replica, the NameNode asks a DataNode to verify the remaining one. If
// that DataNode restarts and loses the command, the NameNode must ask again without waiting for a
// timeout.
func TestDigestVerificationIsRepeatedAfterDataNodeRestart(t *testing.T) {
	w, g := newClusterWithGroup(t, 6, 4)
	id := g.Members[2].Block.ID
	original := w.requireSingleReplicaHolder(id)
	w.killAndExpireNode(original)
	w.runFor(time.Minute)
	holders := []*fakeNode{original, w.requireSingleReplicaHolder(id)}
	w.startNode(original)

	isVerification := func(c protocol.Command) bool { return c.Kind == protocol.CmdVerifyDigest }
	var asked *fakeNode
	for seconds := 0; asked == nil; seconds++ {
		require.Less(t, seconds, 25, "no DataNode is asked to verify its replica")
		w.now = w.now.Add(time.Second)
		w.tickUntilIdle()
		for _, n := range holders {
			if slices.ContainsFunc(w.sendHeartbeat(n), isVerification) {
				asked = n
			}
		}
	}
	w.startNode(asked)
	w.runFor(w.cfg.Repair.PendingTimeout / 2)
	require.Zero(t, w.m.Stats(w.now).Blocks.Excess)
	w.requireSteadyStateReplicaLayout()
}

// Parity protects a leaving block until its copies exist. Scheduling them is not enough.
func TestBlockStaysInItsGroupWhileItsCopyIsPending(t *testing.T) {
	for name, leave := range map[string]func(*parityCluster, []protocol.ParityMember){
		"policy change": func(w *parityCluster, members []protocol.ParityMember) {
			w.setStoragePolicy(members[0].Block.ID, dfs.PolicyHot)
		},
		"dissolution": func(w *parityCluster, members []protocol.ParityMember) {
			for _, m := range members {
				w.setStoragePolicy(m.Block.ID, dfs.PolicyHot)
			}
		},
	} {
		w, g := newClusterWithGroup(t, 6, 4)
		id := g.Members[0].Block.ID
		w.holdTransfers = true
		leave(w, g.Members)
		w.runFor(15 * time.Second)
		require.NotEmpty(t, w.inbox[w.requireSingleReplicaHolder(id)], name)
		require.Equal(t, g.Parity.ID, w.facts[id].Group, name)
		w.holdTransfers = false
		w.runFor(15 * time.Second)
		require.Zero(t, w.facts[id].Group, name)
	}
}

// After a failover, a DataNode may have deleted a replica that the new leader still counts.
func TestBlockStaysInItsGroupUntilItsReplicasAreConfirmed(t *testing.T) {
	for _, dataBlocks := range []int{2, 3} { // the group is dissolved, or replaced
		pc, g := newClusterWithGroup(t, 5, dataBlocks)
		id := g.Members[0].Block.ID
		pc.m.SetStandby(pc.now, true)
		pc.m.SetStandby(pc.now, false)
		pc.setStoragePolicy(id, dfs.PolicyHot)
		pc.runFor(50 * time.Second)
		require.Contains(t, pc.groups, g.Parity.ID)
		for _, n := range pc.nodes {
			pc.startNode(n)
		}
		pc.runFor(50 * time.Second)
		require.NotContains(t, pc.groups, g.Parity.ID)
	}
}

func TestParityIsDiscardedIfItsInputsOrResultAreOff(t *testing.T) {
	type result = protocol.ReconstructionResult
	changeBlock := func(change func(*protocol.BlockMeta)) func(*parityCluster, *result) {
		return func(w *parityCluster, r *result) {
			meta := w.facts[r.Members[0].Block.ID]
			change(&meta)
			w.facts[r.Members[0].Block.ID] = meta
		}
	}
	for name, change := range map[string]func(*parityCluster, *result){
		"":             func(*parityCluster, *result) {},
		"wrong CRC":    func(_ *parityCluster, r *result) { r.CRC++ },
		"wrong parity": func(_ *parityCluster, r *result) { r.Block.GenStamp++ },
		"stale source": func(_ *parityCluster, r *result) { r.Members[0].Block.GenStamp-- },
		"too few":      func(_ *parityCluster, r *result) { r.Members = r.Members[:1] },
		"reopened":     changeBlock(func(b *protocol.BlockMeta) { b.State = protocol.BlockUnderConstruction }),
		"recovered":    changeBlock(func(b *protocol.BlockMeta) { b.GenStamp++ }),
		"truncated":    changeBlock(func(b *protocol.BlockMeta) { b.Length-- }),
		"corrupt parity": func(w *parityCluster, r *result) {
			w.m.MarkReplicaCorrupt(w.now, r.Block, r.UUID, "", false)
		},
		"failed volume": func(w *parityCluster, r *result) {
			w.nodeByUUID(r.UUID).reg.Storages[0].Failed = true
			w.sendHeartbeat(w.nodeByUUID(r.UUID))
		},
		"data only beside the parity": func(w *parityCluster, r *result) {
			for _, n := range w.nodes {
				if n.reg.Node.UUID != r.UUID {
					w.m.MarkReplicaCorrupt(w.now, r.Members[0].Block, n.reg.Node.UUID, "", false)
				}
			}
		},
	} {
		w := newParityCluster(t, 4)
		for range 2 {
			w.writeBlock(raid5Policy(2), 3, 20, nil)
		}
		r := w.takeNextResult()
		change(w, r)
		group, err := w.m.ProcessEncodeResult(w.now, r)
		require.Equal(t, name == "", group != nil, "%s: %v", name, err)
	}
}

func TestCorruptReplicaCountsAgainOnlyAfterACorrectReconstruction(t *testing.T) {
	type result = protocol.ReconstructionResult
	for name, change := range map[string]func(*parityCluster, *result){
		"":             func(*parityCluster, *result) {},
		"failed":       func(_ *parityCluster, r *result) { r.Err = "injected error" },
		"wrong CRC":    func(_ *parityCluster, r *result) { r.CRC++ },
		"wrong digest": func(_ *parityCluster, r *result) { r.Digest[0]++ },
		"stale":        func(_ *parityCluster, r *result) { r.Block.GenStamp-- },
		"short":        func(_ *parityCluster, r *result) { r.Block.Length-- },
		"corrupt again": func(w *parityCluster, r *result) {
			w.m.MarkReplicaCorrupt(w.now, r.Block, r.UUID, "", false)
		},
	} {
		w, g := newClusterWithGroup(t, 3, 2)
		b := g.Members[0].Block
		w.m.MarkReplicaCorrupt(w.now, b, w.requireSingleReplicaHolder(b.ID).reg.Node.UUID, "", false)
		r := w.takeNextResult()
		change(w, r)
		_, err := w.m.ProcessEncodeResult(w.now, r)
		require.NoError(t, err)
		require.Equal(t, name == "", w.m.CountFinalizedReplicas(b) == 1, name)
		if name != "" {
			require.Equal(t, b, w.takeNextResult().Block, "it is tried again")
		}
	}
}

func TestGroupIsEncodedAgainAtOnceIfItsDeletedBlockIsLost(t *testing.T) {
	w, g := newClusterWithGroup(t, 5, 3)
	b := g.Members[0].Block
	n := w.requireSingleReplicaHolder(b.ID)
	w.removeFile(b.ID)
	for len(w.steps) > 0 {
		w.deliverPendingMessage(0)
	}
	require.Empty(t, w.m.PlanParityGroupChanges(w.now, 1))
	w.m.MarkReplicaCorrupt(w.now, b, n.reg.Node.UUID, "", false)
	w.m.SetRepairsPaused(true)
	require.Empty(t, w.m.PlanParityGroupChanges(w.now, 1))
	w.m.SetRepairsPaused(false)
	plans := w.m.PlanParityGroupChanges(w.now, 1)
	require.Len(t, plans, 1)
	require.True(t, w.m.ScheduleParityEncode(w.now, plans[0], dfs.Block{ID: w.lastBlockID + 1}))
}

// encodeWithoutFirstBlock makes a data block leave its group, and returns the result of encoding
// the new parity block, which the NameNode has not received yet.
func encodeWithoutFirstBlock(t *testing.T) (*parityCluster, dfs.Block, *protocol.ReconstructionResult) {
	w, g := newClusterWithGroup(t, 6, 3)
	b := g.Members[0].Block
	meta := w.facts[b.ID]
	meta.Replication = 2
	w.facts[b.ID] = meta
	w.setStoragePolicy(b.ID, dfs.PolicyHot)
	n := w.addNode("")
	w.storeReplica(n, n.reg.Storages[0].UUID, b)
	w.sendIncrementalReport(n, n.reg.Storages[0].UUID, protocol.EventReceived, b)
	return w, b, w.takeNextResult()
}

func TestGroupIsNotReplacedIfTheLeavingBlockLosesItsCopy(t *testing.T) {
	for _, change := range []string{"none", "corrupt copy", "wrong source"} {
		w, b, r := encodeWithoutFirstBlock(t)
		switch change {
		case "corrupt copy":
			w.m.MarkReplicaCorrupt(w.now, b, "uuid-6", "", false)
		case "wrong source":
			r.Members[0].CRC++
		}
		group, err := w.m.ProcessEncodeResult(w.now, r)
		require.Equal(t, change == "none", group != nil, "%s: %v", change, err)
	}
}

func TestGroupDoesNotRelyOnAReplicaThatWasNotCompared(t *testing.T) {
	w := newParityCluster(t, 3)
	for range 2 {
		w.writeBlock(raid5Policy(2), 3, 20, nil)
	}
	r := w.takeNextResult()
	b := r.Members[0].Block
	for _, n := range w.nodes {
		if n.reg.Node.UUID != r.UUID {
			w.sendIncrementalReport(n, n.reg.Storages[0].UUID, protocol.EventDeleted, b)
		}
	}
	n := w.addNode("")
	w.sendIncrementalReport(n, n.reg.Storages[0].UUID, protocol.EventReceived, b)
	_, err := w.m.ProcessEncodeResult(w.now, r)
	require.Equal(t, dfs.Conflict, dfs.ErrorKind(err))
}

func TestLeavingBlockIsUnderReplicatedOnlyIfItsGroupIsDegraded(t *testing.T) {
	w, g := newClusterWithGroup(t, 6, 4)
	w.holdTransfers = true
	w.setStoragePolicy(g.Members[0].Block.ID, dfs.PolicyHot)
	require.Zero(t, w.m.Stats(w.now).Blocks.LowRedundancy, "while its copy is queued")
	w.runFor(6 * time.Second)
	require.EqualValues(t, 1, w.m.RepairCounts().Running)
	require.Zero(t, w.m.RepairCounts().LowRedundancy, "while it is copied")

	w.killAndExpireNode(w.requireSingleReplicaHolder(g.Parity.ID))
	before := w.m.RepairCounts().LowRedundancy
	w.setStoragePolicy(g.Members[1].Block.ID, dfs.PolicyHot)
	require.Equal(t, before+1, w.m.RepairCounts().LowRedundancy)
}
