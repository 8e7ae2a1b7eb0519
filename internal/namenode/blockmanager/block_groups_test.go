package blockmanager

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
	"redoubt/internal/test/long"
	"redoubt/internal/test/property"
)

var rs63, rs32, xor21 = dfs.SystemECPolicy(1), dfs.SystemECPolicy(2), dfs.SystemECPolicy(4)

// allocateBlockGroup allocates a block group that will have the given length.
func (tc *testCluster) allocateBlockGroup(p *dfs.ECPolicy, length int64) (dfs.Block, []protocol.Target) {
	first := (tc.last + dfs.MaxBlocksInGroup) &^ (dfs.MaxBlocksInGroup - 1)
	tc.last, tc.genStamp = first+dfs.MaxBlocksInGroup-1, tc.genStamp+1
	g := dfs.Block{ID: first | dfs.StripedBit, GenStamp: tc.genStamp}
	tc.facts[g.ID] = protocol.BlockMeta{GenStamp: g.GenStamp, Replication: 1, Policy: dfs.PolicyHot, EC: p}
	targets := tc.m.ChooseTargets(&PlaceRequest{Count: p.TotalUnits(), Size: testBlock, Policy: dfs.PolicyHot, Striped: true})
	tc.m.BlockAllocated(tc.now, g, targets)
	g.Length = length
	return g, targets
}

func (tc *testCluster) createBlockGroup(p *dfs.ECPolicy, length int64) dfs.Block {
	g, targets := tc.allocateBlockGroup(p, length)
	for i, t := range targets {
		if u := p.InternalBlock(g, i); u.Length > 0 {
			tc.storeAndReportReplica(t, u)
		}
	}
	tc.completeBlock(g)
	tc.tickUntilIdle()
	return g
}

// internalBlocks returns the non-empty internal blocks of a block group.
func (tc *testCluster) internalBlocks(g dfs.Block) []dfs.Block {
	return slices.DeleteFunc(tc.m.src.expandToInternalBlocks(nil, g), func(u dfs.Block) bool { return u.Length == 0 })
}

// executeReconstructCommand makes fake DataNode n reconstruct an internal block, if enough of the
// command's source blocks exist.
func (tc *testCluster) executeReconstructCommand(n *fakeDataNode, c protocol.Command) {
	require.Equal(tc.t, c.Stripe.Policy.InternalBlock(c.Stripe.Group, c.Block.ID.Index()), c.Block)
	need := c.Stripe.Policy.RequiredBlocks(c.Stripe.Group.Length)
	require.GreaterOrEqual(tc.t, len(c.Sources), need)
	for _, s := range c.Sources {
		require.NotEqual(tc.t, c.Block.ID, s.Block.ID)
		if from := tc.nodeByUUID(s.Targets[0].Node.UUID); from.up && slices.Contains(tc.nodesWithReplica(s.Block), from) {
			need--
		}
	}
	result := &protocol.ReconstructionResult{UUID: n.reg.Node.UUID, Block: c.Block, Storage: c.Targets[0].Storage, Err: "too few units"}
	if need <= 0 {
		tc.storeAndReportReplica(c.Targets[0], c.Block)
		result.Err = ""
	}
	if !n.reg.IsHadoop {
		_, err := tc.m.ProcessEncodeResult(tc.now, result)
		require.NoError(tc.t, err)
	}
}

// requireOneInternalBlockPerNode checks that each internal block has one replica on its own
// DataNode, and returns the count per rack.
func (tc *testCluster) requireOneInternalBlockPerNode(g dfs.Block) map[string]int {
	racks, nodes := map[string]int{}, map[*fakeDataNode]bool{}
	for _, u := range tc.internalBlocks(g) {
		holders := tc.nodesWithReplica(u)
		require.Len(tc.t, holders, 1, "unit %d", u.ID.Index())
		require.False(tc.t, nodes[holders[0]], "unit %d shares its datanode", u.ID.Index())
		nodes[holders[0]] = true
		racks[holders[0].reg.Location]++
	}
	return racks
}

func (tc *testCluster) locateBlockGroup(g dfs.Block) *dfs.LocatedBlock {
	b := &dfs.LocatedBlock{Block: g}
	tc.m.LocateBlockGroup(b, tc.facts[g.ID].EC, netip.Addr{})
	require.Len(tc.t, b.Locs, len(b.Indices))
	return b
}

func (tc *testCluster) nodeWithInternalBlock(g dfs.Block, index int) *fakeDataNode {
	return tc.nodesWithReplica(tc.facts[g.ID].EC.InternalBlock(g, index))[0]
}

func (tc *testCluster) killNodesWithRepairsPaused(nodes ...*fakeDataNode) {
	tc.m.SetRepairsPaused(true)
	for _, n := range nodes {
		n.up = false
	}
	tc.stopNodeUntilDeclaredDead(nodes[0])
}

func TestBlockGroupIsSpreadOverRacks(t *testing.T) {
	for _, c := range []struct {
		racks []string // rack names, assigned to the DataNodes round-robin
		nodes int
		want  []int // expected number of internal blocks per rack, sorted
	}{
		{[]string{"/a"}, 9, []int{9}},
		{[]string{"/a", "/b", "/c"}, 30, []int{3, 3, 3}},
		{[]string{"/a", "/b", "/c", "/d"}, 40, []int{2, 2, 2, 3}},
		{[]string{"/a", "/b", "/b", "/b", "/b", "/b", "/c", "/c", "/c", "/c", "/c"}, 11, []int{1, 4, 4}},
	} {
		w := newCluster(t, c.nodes, c.racks...)
		for range 20 {
			var got []int
			for _, n := range w.requireOneInternalBlockPerNode(w.createBlockGroup(rs63, 6<<20)) {
				got = append(got, n)
			}
			slices.Sort(got)
			require.Equal(t, c.want, got)
		}
		require.Zero(t, w.m.Stats(w.now).Blocks.LowRedundancy)
	}
}

func TestBlockGroupSpreadsToNewRacks(t *testing.T) {
	w := newCluster(t, 5, "/a")
	g := w.createBlockGroup(rs32, 3<<20)
	for _, rack := range []string{"/b", "/b", "/c", "/c"} {
		w.addNode(rack, 1)
	}
	w.advanceTime(5 * time.Minute)
	for rack, n := range w.requireOneInternalBlockPerNode(g) {
		require.LessOrEqual(t, n, 2, rack)
	}
	require.Zero(t, w.m.Stats(w.now).Stripes)
}

// The number of DataNodes is the same after the replacement as at the last scan of all blocks.
func TestBlockGroupSpreadsToReplacementOfDeadNode(t *testing.T) {
	w := newCluster(t, 5, "/a", "/a", "/a", "/a", "/b")
	g := w.createBlockGroup(rs32, 3<<20)
	spare := w.addNode("/a", 1)
	w.waitForRepairs()
	w.stopNodeUntilDeclaredDead(spare)
	w.addNode("/b", 1)
	w.waitForRepairs()
	require.Equal(t, map[string]int{"/a": 3, "/b": 2}, w.requireOneInternalBlockPerNode(g))
}

// The cluster is too large for a change of one DataNode to start a scan of all blocks.
func TestExcessInternalBlockIsDeletedWhenAnotherReturnsFromMaintenance(t *testing.T) {
	w := newCluster(t, smallClusterSize+2)
	g := w.createBlockGroup(rs32, 3<<20)
	states := map[string]dfs.AdminState{w.nodeWithInternalBlock(g, 0).reg.Node.UUID: dfs.AdminEnteringMaintenance}
	refreshNodes := func() {
		w.m.SetAdminStates(w.now, func(id dfs.DataNodeID) dfs.AdminState { return states[id.UUID] })
		w.waitForRepairs()
	}
	refreshNodes()
	spare := w.addNode(w.nodes[0].reg.Location, 1)
	unit := rs32.InternalBlock(g, 1)
	w.storeAndReportReplica(protocol.Target{Node: spare.reg.Node, Storage: spare.reg.Storages[0].UUID}, unit)
	w.waitForRepairs()
	require.Len(t, w.nodesWithReplica(unit), 2)

	clear(states)
	refreshNodes()
	w.requireOneInternalBlockPerNode(g)
}

// However many internal blocks a group has lost, HDFS's counters and safe mode count it as one
// block. A missing group also has low redundancy until its remaining blocks have been copied.
func TestBlockGroupCountsAsOneBlock(t *testing.T) {
	missing := dfs.GroupStats{Low: 1, Highest: 1, Missing: 1}
	for lost, want := range []dfs.GroupStats{{}, {Low: 1}, {Low: 1}, {Low: 1, Highest: 1}, missing, missing} {
		w := newCluster(t, 9)
		g := w.createBlockGroup(rs63, 7<<20)
		var dead []*fakeDataNode
		for i := range lost {
			dead = append(dead, w.nodeWithInternalBlock(g, 8-2*i))
		}
		if lost > 0 {
			w.killNodesWithRepairsPaused(dead...)
		}
		st := w.m.Stats(w.now)
		require.Equal(t, want, st.Stripes.GroupStats, "%d lost", lost)
		require.Equal(t, []int64{want.Low, want.Missing, 1 - want.Missing}, []int64{st.Blocks.LowRedundancy, st.Blocks.Missing, st.Blocks.Safe})
		require.Len(t, w.locateBlockGroup(g).Locs, 9-lost)
		w.deleteBlock(g)
		require.Equal(t, dfs.GroupStats{PendingDeletion: int64(9 - lost)}, w.m.Stats(w.now).Stripes.GroupStats)
		w.m.SetRepairsPaused(false)
		w.waitForRepairs()
		require.Zero(t, w.m.Stats(w.now).Stripes)
		require.Zero(t, w.m.Stats(w.now).Blocks.Tracked)
		w.checkInvariants()
	}
}

func TestShortBlockGroupOmitsEmptyInternalBlocks(t *testing.T) {
	w := newCluster(t, 9)
	g := w.createBlockGroup(rs63, 1)
	require.Equal(t, []byte{0, 6, 7, 8}, w.locateBlockGroup(g).Indices)
	st := w.m.Stats(w.now).Blocks
	require.Equal(t, []int64{4, 0, 0, 0}, []int64{st.Tracked, st.UnderConstruction, st.PendingDeletion, st.LowRedundancy})
}

func TestLeastRedundantBlockGroupIsReconstructedFirst(t *testing.T) {
	w := newCluster(t, 9)
	w.setRateLimits(RepairConfig{WorkMultiplier: 2})
	for range 60 {
		w.createBlockGroup(rs32, 3<<20)
	}
	w.killNodesWithRepairsPaused(w.nodes[0], w.nodes[1])
	before := w.m.Stats(w.now).Stripes
	require.Greater(t, before.Low, before.Highest)
	require.GreaterOrEqual(t, 2*before.Highest, int64(14), "a round orders 14 rebuilds")
	w.m.SetRepairsPaused(false)
	w.runHeartbeatRound()
	require.Len(t, w.m.repairs, 14)
	for id := range w.m.repairs {
		require.Len(t, w.locateBlockGroup(dfs.Block{ID: id.Group()}).Locs, 3)
	}
}

func TestBlockGroupCompletesWithEnoughInternalBlocks(t *testing.T) {
	w := newCluster(t, 5)
	g, targets := w.allocateBlockGroup(rs32, 2<<20+100)
	for n, i := range []int{4, 0, 2} {
		require.Zero(t, w.m.CountFinalizedReplicas(g), "with %d units", n)
		w.storeAndReportReplica(targets[i], rs32.InternalBlock(g, i))
	}
	require.Equal(t, 1, w.m.CountFinalizedReplicas(g))
	w.storeAndReportReplica(targets[1], rs32.InternalBlock(g, 1))
	require.False(t, w.m.IsBlockGroupLengthInvalid(g))
	g.Length--
	require.True(t, w.m.IsBlockGroupLengthInvalid(g))
	require.Zero(t, w.m.CountFinalizedReplicas(g), "three units fit this length, but the parity has one more byte of unit 2")
	g.Length = 0
	require.Zero(t, w.m.CountFinalizedReplicas(g))
}

// A DataNode that dropped out of a write returns with a stale internal block. That block is
// deleted, because the DataNode is the only possible reconstruction target.
func TestStaleInternalBlockIsDeletedToAllowReconstruction(t *testing.T) {
	w := newCluster(t, 5)
	g, targets := w.allocateBlockGroup(rs32, 3<<20)
	behind := w.nodeByUUID(targets[1].Node.UUID)
	behind.disks[targets[1].Storage][g.ID+1] = protocol.Replica{Block: dfs.Block{ID: g.ID + 1, GenStamp: g.GenStamp, Length: 9}, State: dfs.ReplicaRWR}
	w.genStamp++
	g.GenStamp = w.genStamp
	w.facts[g.ID] = protocol.BlockMeta{GenStamp: g.GenStamp, EC: rs32}
	nodes, storages := make([]dfs.DataNodeID, 5), make([]string, 5)
	for _, i := range []int{0, 2, 3, 4} {
		nodes[i], storages[i] = targets[i].Node, targets[i].Storage
		w.storeAndReportReplica(targets[i], rs32.InternalBlock(g, i))
	}
	w.m.SetPipeline(w.now, g, nodes, storages)
	require.Equal(t, []byte{0, 2, 3, 4}, w.locateBlockGroup(g).Indices)
	w.completeBlock(g)
	w.startNode(behind)
	w.waitForRepairs()
	w.requireOneInternalBlockPerNode(g)
	require.Equal(t, StripeStats{Rebuilds: 1}, w.m.Stats(w.now).Stripes)
}

func TestCorruptInternalBlocksAreALastResort(t *testing.T) {
	w := newCluster(t, 5)
	g := w.createBlockGroup(rs32, 3<<20)
	w.m.SetRepairsPaused(true)
	for n, want := range [][]byte{{0, 1, 2, 3}, {0, 1, 2}, {0, 1, 2, 3, 4}} {
		holder := w.nodeWithInternalBlock(g, 4-n).reg.Node.UUID
		w.m.MarkReplicaCorrupt(w.now, rs32.InternalBlock(g, 4-n), holder, "", false)
		w.tickUntilIdle()
		b := w.locateBlockGroup(g)
		require.Equal(t, want, b.Indices, "corrupt internal blocks are listed when too few good ones remain")
		require.Equal(t, n == 2, b.Corrupt)
		require.EqualValues(t, 1, w.m.Stats(w.now).Blocks.Corrupt)
	}
	w.m.SetRepairsPaused(false)
	w.waitForRepairs()
	require.Equal(t, []byte{0, 0, 1, 1, 2, 3, 4}, w.locateBlockGroup(g).Indices,
		"nothing is removed from a group that can't be rebuilt, and its healthy blocks are copied")
}

// countInternalBlockReplicas returns the number of replicas on running DataNodes, by block index.
func (tc *testCluster) countInternalBlockReplicas(g dfs.Block) (counts []int) {
	for _, u := range tc.internalBlocks(g) {
		counts = append(counts, len(slices.DeleteFunc(tc.nodesWithReplica(u), func(n *fakeDataNode) bool { return !n.up })))
	}
	return counts
}

// The internal blocks that remain are copied, so that another failure takes away neither their
// cells nor the chance to decode the group when a DataNode returns.
func TestSurvivorsOfLostBlockGroupAreReplicated(t *testing.T) {
	w := newCluster(t, 8)
	g := w.createBlockGroup(rs32, 3<<20)
	late, another := w.nodeWithInternalBlock(g, 1), w.nodeWithInternalBlock(g, 0)
	w.killNodesWithRepairsPaused(late, w.nodeWithInternalBlock(g, 2), w.nodeWithInternalBlock(g, 3))
	require.Equal(t, RepairCounts{LowRedundancy: 1, Missing: 1, Blocked: planner.WaitSuspended}, w.m.RepairCounts())
	w.m.SetRepairsPaused(false)
	w.waitForRepairs()
	require.Equal(t, []int{2, 0, 0, 0, 2}, w.countInternalBlockReplicas(g))
	require.Equal(t, RepairCounts{Missing: 1, Done: 2}, w.m.RepairCounts())

	w.stopNodeUntilDeclaredDead(another)
	w.waitForRepairs()
	require.Equal(t, []int{2, 0, 0, 0, 2}, w.countInternalBlockReplicas(g))
	w.startNode(late)
	w.advanceTime(5 * time.Minute)
	require.Equal(t, []int{1, 1, 1, 1, 1}, w.countInternalBlockReplicas(g))
	require.Zero(t, w.m.Stats(w.now).Stripes.GroupStats)
	w.checkInvariants()
}

func TestBlockGroupThatNeedsEveryDataNodeIsReplicated(t *testing.T) {
	w := newCluster(t, 5)
	g := w.createBlockGroup(rs32, 3<<20)
	first, second := w.nodeWithInternalBlock(g, 0), w.nodeWithInternalBlock(g, 3)
	w.stopNodeUntilDeclaredDead(first)
	w.waitForRepairs()
	require.Equal(t, []int{0, 1, 1, 1, 1}, w.countInternalBlockReplicas(g), "it survives another failure")
	w.stopNodeUntilDeclaredDead(second)
	w.waitForRepairs()
	require.Equal(t, []int{0, 2, 2, 0, 2}, w.countInternalBlockReplicas(g))
	require.Equal(t, planner.WaitNoTarget, w.m.RepairCounts().Blocked)

	// A client's report names only the group and the DataNode.
	n := w.nodeWithInternalBlock(g, 4)
	w.m.ReportSuspectReplica(w.now, g, n.reg.Node.UUID, false)
	verified := 0
	for _, c := range w.sendHeartbeat(n) {
		verified += len(c.Blocks)
	}
	require.Equal(t, len(n.disks[n.reg.Storages[0].UUID]), verified)

	w.startNode(first)
	w.addNode("", 1)
	w.advanceTime(10 * time.Minute)
	require.Equal(t, []int{1, 1, 1, 1, 1}, w.countInternalBlockReplicas(g))
	require.Zero(t, w.m.Stats(w.now).Stripes.GroupStats)
	w.checkInvariants()
}

func TestBlockGroupIsReplicatedWhenTheSpareDataNodeFillsUp(t *testing.T) {
	w := newCluster(t, 3)
	g := w.createBlockGroup(xor21, 2<<20)
	spare := w.addNode("", 1)
	w.ignoreCommands = true
	w.stopNodeUntilDeclaredDead(w.nodeWithInternalBlock(g, 0))
	w.runHeartbeatRound()
	spare.reg.Storages[0].Remaining = 0
	w.ignoreCommands = false
	w.advanceTime(2 * w.m.cfg.Repair.PendingTimeout)
	require.Equal(t, []int{0, 2, 2}, w.countInternalBlockReplicas(g))
}

// A Hadoop DataNode cannot replace a corrupt internal block in place, so the block must be deleted
// first. Deletion is allowed only while the other internal blocks are certainly available.
func TestCorruptInternalBlockIsKeptWhileNeeded(t *testing.T) {
	for _, others := range []string{"well", "silent", "damaged"} {
		w := newCluster(t, 5)
		g := w.createBlockGroup(rs32, 3<<20)
		holder := w.nodeWithInternalBlock(g, 2)
		holder.reg.IsHadoop = true
		w.startNode(holder)
		w.waitForRepairs()
		if others == "silent" {
			w.nodeWithInternalBlock(g, 0).up, w.nodeWithInternalBlock(g, 1).up = false, false
			w.advanceTime(2 * time.Minute)
		}
		w.ignoreCommands = true
		w.m.MarkReplicaCorrupt(w.now, rs32.InternalBlock(g, 2), holder.reg.Node.UUID, "", false)
		w.runHeartbeatRound()
		for i := 0; i < 2 && others == "damaged"; i++ {
			w.m.MarkReplicaCorrupt(w.now, rs32.InternalBlock(g, i), w.nodeWithInternalBlock(g, i).reg.Node.UUID, "", false)
		}
		removed := slices.ContainsFunc(w.sendHeartbeat(holder), func(c protocol.Command) bool { return c.Kind == protocol.CmdInvalidate })
		require.Equal(t, others == "well", removed, "the others are %s", others)
	}
}

// A decommissioning DataNode has an internal block, and the only DataNode that could take it over
// has a stale replica of it. The stale replica is deleted so that the decommissioning can finish.
func TestStaleInternalBlockIsDeletedToAllowDecommission(t *testing.T) {
	w := newCluster(t, 5)
	g := w.createBlockGroup(rs32, 3<<20)
	leaving, back := w.nodeWithInternalBlock(g, 1).reg.Node.UUID, w.addNode("", 1)
	w.m.SetRepairsPaused(true)
	w.m.SetAdminStates(w.now, func(id dfs.DataNodeID) dfs.AdminState {
		return map[string]dfs.AdminState{leaving: dfs.AdminDecommissioning}[id.UUID]
	})
	back.disks[back.reg.Storages[0].UUID][g.ID+1] = protocol.Replica{Block: dfs.Block{ID: g.ID + 1, GenStamp: g.GenStamp, Length: 9}}
	w.startNode(back)
	w.m.SetRepairsPaused(false)
	w.advanceTime(2 * time.Minute)
	require.Equal(t, dfs.AdminDecommissioned, w.m.Node(leaving).Admin)
}

// A block group is recovered without internal block 0, which often dies with the writer's machine.
func TestBlockGroupRecoversWithoutFirstInternalBlock(t *testing.T) {
	w := newCluster(t, 5)
	g, targets := w.allocateBlockGroup(rs32, 0)
	for i, to := range targets {
		n := w.nodeByUUID(to.Node.UUID)
		n.disks[to.Storage][g.ID+dfs.BlockID(i)] = protocol.Replica{Block: rs32.InternalBlock(g, i), State: dfs.ReplicaRBW}
		n.up = i > 0
	}
	w.m.Reset()
	w.runHeartbeatRound()
	require.True(t, w.m.StartBlockRecovery(w.now, Recovery{Block: LoggedBlock{Block: g}, ID: 2000, NewLength: -1}))
	w.checkInvariants()
}

func TestInternalBlocksOnDecommissioningNodes(t *testing.T) {
	for _, c := range []struct {
		name           string
		state, reached dfs.AdminState
		nodes          int
		copies         bool
	}{
		{"decommission", dfs.AdminDecommissioning, dfs.AdminDecommissioned, 1, true},
		{"maintenance within the parity", dfs.AdminEnteringMaintenance, dfs.AdminInMaintenance, 2, false},
		{"maintenance beyond the parity", dfs.AdminEnteringMaintenance, dfs.AdminInMaintenance, 3, true},
	} {
		w := newCluster(t, 8)
		g := w.createBlockGroup(rs32, 3<<20)
		leaving := map[string]dfs.AdminState{}
		for i := range c.nodes {
			leaving[w.nodeWithInternalBlock(g, i).reg.Node.UUID] = c.state
		}
		w.m.SetAdminStates(w.now, func(id dfs.DataNodeID) dfs.AdminState { return leaving[id.UUID] })
		w.advanceTime(2 * time.Minute)
		for uuid := range leaving {
			require.Equal(t, c.reached, w.m.Node(uuid).Admin, c.name)
		}
		st := w.m.Stats(w.now)
		require.Equal(t, c.copies, st.Blocks.Copied > 0, c.name)
		require.Zero(t, st.Stripes.Rebuilds, "a unit that can be read is copied")
	}
}

func TestBlockGroupRecoveryNeedsEnoughInternalBlocks(t *testing.T) {
	w := newCluster(t, 5)
	g, targets := w.allocateBlockGroup(rs32, 0)
	w.killNodesWithRepairsPaused(w.nodeByUUID(targets[0].Node.UUID), w.nodeByUUID(targets[3].Node.UUID))
	require.True(t, w.m.StartBlockRecovery(w.now, Recovery{Block: LoggedBlock{Block: g}, ID: 2000, NewLength: -1}))
	c := requireSingleCommand(t, w.m.open[g.ID].candidates[0].commands, protocol.CmdRecover)
	require.Equal(t, &protocol.Stripe{Policy: *rs32, Group: g}, c.Stripe)
	for n, i := range []int{1, 2, 4} {
		require.Equal(t, protocol.BlockSource{Block: rs32.InternalBlock(g, i), Targets: targets[i : i+1]}, c.Sources[n])
	}
	w.killNodesWithRepairsPaused(w.nodeByUUID(targets[1].Node.UUID))
	require.False(t, w.m.CanRecoverBlockGroup(g))
}

func TestBlockGroupRecoveryAsksEachDataNodeOnce(t *testing.T) {
	w := newMultiVolumeCluster(t, 5, 2)
	g, targets := w.allocateBlockGroup(rs32, 0)
	n := w.nodeByUUID(targets[0].Node.UUID)
	for volume := range n.disks {
		w.sendIncrementalReport(n, volume, protocol.EventReceiving, rs32.InternalBlock(g, 0))
	}
	require.True(t, w.m.StartBlockRecovery(w.now, Recovery{Block: LoggedBlock{Block: g}, ID: 2000, NewLength: -1}))
	c := requireSingleCommand(t, w.m.open[g.ID].candidates[0].commands, protocol.CmdRecover)
	require.Len(t, c.Sources[0].Targets, 1)
}

// Hadoop DataNodes cannot recover a block group with fewer internal blocks than data units, so the
// NameNode abandons the block group after one recovery attempt.
func TestHadoopDataNodesCannotRecoverShortBlockGroup(t *testing.T) {
	for _, ours := range []int{-1, 3} {
		w := newCluster(t, 5)
		for i, n := range w.nodes {
			n.reg.IsHadoop = i != ours
			w.startNode(n)
		}
		g, targets := w.allocateBlockGroup(rs32, 0)
		for i, to := range targets[:2] {
			w.sendIncrementalReport(w.nodeByUUID(to.Node.UUID), to.Storage, protocol.EventReceiving, rs32.InternalBlock(g, i))
		}
		require.True(t, w.m.CanRecoverBlockGroup(g))
		require.True(t, w.m.StartBlockRecovery(w.now, Recovery{Block: LoggedBlock{Block: g}, ID: 2000, NewLength: -1}))
		require.Equal(t, ours < 0, w.m.open[g.ID].candidates[0].IsHadoop)
		require.Equal(t, ours >= 0, w.m.CanRecoverBlockGroup(g))
	}
}

func TestBalancerMovesInternalBlock(t *testing.T) {
	w := newCluster(t, 6)
	g := w.createBlockGroup(rs32, 4<<20)
	from, unit := w.nodeWithInternalBlock(g, 3), rs32.InternalBlock(g, 3)
	held, _, err := w.m.AppendMovableBlocks(nil, &MovableBlocksQuery{Node: from.reg.Node.UUID}, 100)
	require.NoError(t, err)
	require.Len(t, held, 1)
	require.Equal(t, []any{g, []byte{0, 1, 2, 3, 4}, 3, 1 << 20}, []any{held[0].Block, held[0].Indices, held[0].Data, held[0].CellSize})
	for _, n := range w.nodes {
		if slices.Contains(held[0].Nodes, n.reg.Node.UUID) {
			require.Error(t, w.m.ValidateBalancerMoveTarget(unit, n.reg.Node.UUID))
			continue
		}
		require.NoError(t, w.m.ValidateBalancerMoveTarget(unit, n.reg.Node.UUID))
		volume := n.reg.Storages[0].UUID
		n.disks[volume][unit.ID] = protocol.Replica{Block: unit}
		require.NoError(t, w.m.ProcessIncrementalReport(w.now, n.reg.Node.UUID,
			[]protocol.ReplicaEvent{{Kind: protocol.EventReceived, Storage: volume, Block: unit, DeleteHint: from.reg.Node.UUID}}))
		w.waitForRepairs()
		require.Equal(t, []*fakeDataNode{n}, w.nodesWithReplica(unit))
	}
}

// One bit of a block ID marks the block as striped. Two IDs that differ only in that bit denote
// different blocks.
func TestStripedAndReplicatedIDsAreDistinct(t *testing.T) {
	w := newCluster(t, 3)
	g, replicated := w.createBlockGroup(xor21, 2<<20), w.createBlock(3)
	to := protocol.Target{Node: w.nodes[0].reg.Node, Storage: w.nodes[0].reg.Storages[0].UUID}
	for _, id := range []dfs.BlockID{g.ID.SequenceNumber(), g.ID + 3, replicated.ID | dfs.StripedBit} {
		w.storeAndReportReplica(to, dfs.Block{ID: id, GenStamp: g.GenStamp, Length: 1 << 20})
	}
	w.storeAndReportReplica(to, dfs.Block{ID: g.ID + 1601, GenStamp: g.GenStamp, Length: 7})
	w.waitForRepairs()
	require.Len(t, w.nodes[0].disks[to.Storage], 3, "a unit, the plain block and the foreign replica")
	_, _, highest, _ := w.m.ForeignReplicaStats()
	require.Equal(t, g.ID.SequenceNumber()+1615, highest)
	require.EqualValues(t, 7, w.m.Stats(w.now).Stripes.FutureBytes)
	w.requireOneInternalBlockPerNode(g)
	w.checkInvariants()
}

// With dfs.namenode.replication.max-streams=0 there is neither re-replication nor reconstruction.
func TestZeroMaxStreamsDisablesRepair(t *testing.T) {
	w := newCluster(t, 4)
	g := w.createBlockGroup(xor21, 2<<20)
	for range 8 {
		w.createBlock(3)
	}
	require.NoError(t, w.m.Reconfigure(func(c *Config) { c.Repair.MaxStreams = -1 }))
	w.killNodesWithRepairsPaused(w.nodeWithInternalBlock(g, 0))
	w.m.SetRepairsPaused(false)
	w.waitForRepairs()
	st := w.m.Stats(w.now)
	require.Equal(t, []int64{1, 0}, []int64{st.Stripes.Low, st.Blocks.Copied})
	require.Greater(t, st.Blocks.LowRedundancy, int64(1))
	require.NoError(t, w.m.Reconfigure(func(c *Config) { c.Repair.MaxStreams = 2 }))
	w.waitForRepairs()
	require.Zero(t, w.m.Stats(w.now).Blocks.LowRedundancy)
}

// One scrub cycle schedules each healthy block group exactly once, whatever the step size.
func TestScrubVisitsEachBlockGroupOnce(t *testing.T) {
	w := newCluster(t, 3)
	var whole []dfs.BlockID
	for i := range 64 { // enough block groups to span several pages of the block table
		g := w.createBlockGroup(xor21, 2<<20)
		w.createBlock(1)
		if i >= 16 && i < 48 {
			w.deleteBlock(g)
		} else {
			whole = append(whole, g.ID)
		}
	}
	w.waitForRepairs()
	var s BlockGroupScrubber
	for _, steps := range []int{1, 4, 128} {
		var got []dfs.BlockID
		for range steps {
			s.ScheduleScrubs(w.m, w.now, 1/float64(steps), 64)
		}
		for _, n := range w.m.registry.nodes {
			for _, c := range n.commands {
				require.Equal(t, protocol.CmdScrubGroup, c.Kind)
				require.Len(t, c.Sources, 2)
				got = append(got, c.Stripe.Group.ID)
			}
			n.commands = nil
		}
		require.ElementsMatch(t, whole, got, "%d steps", steps)
	}
	require.Equal(t, 5, s.ScheduleScrubs(w.m, w.now, 1, 5))
}

// TestBlockGroupsSurviveRandomFaults randomly kills, restarts and decommissions DataNodes and
// corrupts internal blocks, within the erasure code's tolerance. No command may delete the last
// replica of an internal block. Once the faults stop, every internal block must have one replica on
// its own DataNode.
func TestBlockGroupsSurviveRandomFaults(t *testing.T) {
	long.ReducePropertyTestCases(t)
	property.Check(t, func(t *rapid.T) {
		c := &stripedFaultInjector{chaosCluster: &chaosCluster{t: t, testCluster: newEmptyCluster(t, testConfig)}}
		c.beforeRegister = func(n *fakeDataNode) { n.reg.IsHadoop = n.reg.Node.UUID == "uuid-0" }
		racks := []string{"/a", "/b", "/c"}[:rapid.IntRange(1, 3).Draw(t, "racks")]
		for i := range rapid.IntRange(5, 8).Draw(t, "nodes") {
			c.addNode(racks[i%len(racks)], 1)
		}
		c.m.SetStartupMode(c.now, false)
		ops := []func(){
			c.writeRandomBlockGroup,
			c.writeRandomBlockGroup,
			c.createRandomBlock,
			c.deleteLastBlockGroup,
			c.killRandomNode,
			c.startRandomNode,
			c.reregisterRandomNode,
			c.sendRandomBlockReport,
			c.heartbeatAllNodes,
			c.heartbeatAllNodes,
			c.toggleRandomDecommission,
			c.corruptBlocksOnRandomNode,
			c.simulateNameNodeRestart,
		}
		for range *modelSteps / 2 {
			rapid.SampledFrom(ops).Draw(t, "op")()
			c.tickUntilIdle()
			c.checkInvariants()
		}
		c.endFaultsAndVerifyRedundancy()
		for _, g := range c.striped {
			c.requireOneInternalBlockPerNode(g)
		}
		st := c.m.Stats(c.now)
		require.Zero(t, st.Stripes.GroupStats)
		require.Equal(t, []int64{0, 0}, []int64{st.Stripes.Degraded, st.Stripes.Waiting})
		require.Equal(t, int64(len(c.striped)+len(c.blocks)), st.Blocks.Safe)
	})
}

type stripedFaultInjector struct {
	*chaosCluster
	striped []dfs.Block
}

func (s *stripedFaultInjector) writeRandomBlockGroup() {
	p := rapid.SampledFrom([]*dfs.ECPolicy{rs32, xor21}).Draw(s.t, "policy")
	if len(s.m.ChooseTargets(&PlaceRequest{Count: p.Data, Striped: true})) == p.Data {
		s.striped = append(s.striped, s.createBlockGroup(p, rapid.Int64Range(1, 2*p.StripeSize()).Draw(s.t, "length")))
		if !s.survivesLossOfNode(nil) { // discard a block group that got too few DataNodes to be readable
			s.deleteLastBlockGroup()
		}
	}
}

func (s *stripedFaultInjector) deleteLastBlockGroup() {
	if last := len(s.striped) - 1; last >= 0 {
		s.deleteBlock(s.striped[last])
		s.striped = s.striped[:last]
	}
}

// survivesLossOfNode reports whether all block groups stay readable without the given DataNode.
func (s *stripedFaultInjector) survivesLossOfNode(without *fakeDataNode) bool {
	for _, g := range s.striped {
		need := s.facts[g.ID].EC.RequiredBlocks(g.Length)
		for _, u := range s.internalBlocks(g) {
			if slices.ContainsFunc(s.nodesWithReplica(u), func(n *fakeDataNode) bool { return n.up && n != without }) {
				need--
			}
		}
		if need > 0 {
			return false
		}
	}
	return true
}

func (s *stripedFaultInjector) killRandomNode() {
	if n := s.pickRandomNode(true); s.countRunningNodes() > 2 && s.survivesLossOfNode(n) {
		s.stopNodeUntilDeclaredDead(n)
	}
}

// corruptBlocksOnRandomNode deletes or shortens the internal blocks on one DataNode.
func (s *stripedFaultInjector) corruptBlocksOnRandomNode() {
	n, vanish := s.pickRandomNode(true), rapid.Bool().Draw(s.t, "vanish")
	if !s.survivesLossOfNode(n) {
		return
	}
	for volume, disk := range n.disks {
		for id, r := range disk {
			r.Block.Length--
			if id.IsStriped() && vanish {
				delete(disk, id)
			} else if id.IsStriped() {
				disk[id] = r
			}
		}
		s.sendFullReport(n, volume)
	}
}

func (s *stripedFaultInjector) simulateNameNodeRestart() {
	s.m.Reset()
	s.runHeartbeatRound()
	s.m.SetStartupMode(s.now, false)
}

func TestBlockGroupScrubberSeeksToGivenPosition(t *testing.T) {
	w := newCluster(t, 3)
	var groups []dfs.BlockID
	for range 8 {
		groups = append(groups, w.createBlockGroup(xor21, 2<<20).ID)
	}
	w.waitForRepairs()
	var s BlockGroupScrubber
	s.Seek(w.m, 0.5)
	s.ScheduleScrubs(w.m, w.now, 0.25, 64)
	var scrubbed []dfs.BlockID
	for _, n := range w.m.registry.nodes {
		for _, c := range n.commands {
			scrubbed = append(scrubbed, c.Stripe.Group.ID)
		}
	}
	require.ElementsMatch(t, groups[4:6], scrubbed)
	require.False(t, s.IsBehind(w.m, 0.25, 1))
	s.ScheduleScrubs(w.m, w.now, 1, 1)
	require.True(t, s.IsBehind(w.m, 0.25, 1))
}

// Internal block 0 has the ID of its group. A client means the group by it, but a DataNode means
// the internal block, which it may have exchanged for another by the time its report arrives.
func TestOnlyClientsReportCorruptionByBlockGroupID(t *testing.T) {
	w := newCluster(t, 5)
	g := w.createBlockGroup(rs32, 3<<20)
	holder := w.nodeWithInternalBlock(g, 4)
	w.m.MarkReplicaCorrupt(w.now, rs32.InternalBlock(g, 0), holder.reg.Node.UUID, "", false)
	require.Len(t, w.locateBlockGroup(g).Indices, 5)
	w.m.ReportSuspectReplica(w.now, g, holder.reg.Node.UUID, false)
	require.Equal(t, g.ID+4, requireSingleCommand(t, w.sendHeartbeat(holder), protocol.CmdVerify).Block.ID)
}

func TestUnsentReconstructionIsWithdrawnWhenBlockReturns(t *testing.T) {
	w := newCluster(t, 4)
	g := w.createBlockGroup(xor21, 2<<20)
	holder := w.nodeWithInternalBlock(g, 0)
	w.killNodesWithRepairsPaused(holder)
	w.m.SetRepairsPaused(false)
	w.runHeartbeatRound()
	require.Contains(t, w.m.repairs, g.ID)
	w.startNode(holder)
	for _, n := range w.nodes {
		require.False(t, w.receivesCommand(n, protocol.CmdReconstruct))
	}
	require.Empty(t, w.m.repairs)
	w.tickUntilIdle()
	w.checkInvariants()
}
