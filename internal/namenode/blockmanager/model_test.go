package blockmanager

import (
	"flag"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/test/long"
	"redoubt/internal/test/property"
)

var modelSteps = flag.Int("model.steps", 60, "operations per run of the model test")

// chaosCluster is a testCluster that injects random faults. It keeps a simple model of the reported
// replicas to compare with the Manager's state.
type chaosCluster struct {
	*testCluster
	t       *rapid.T
	blocks  []dfs.Block
	open    map[dfs.BlockID][]protocol.Target
	corrupt map[dfs.BlockID]map[string]bool // corrupt replicas, by block and node
}

// TestRandomFaultsConvergeToFullRedundancy recomputes all counters after each random operation or
// fault, and compares every block's locations with the model. No command may ever delete the last
// healthy replica.
func TestRandomFaultsConvergeToFullRedundancy(t *testing.T) {
	long.ReducePropertyTestCases(t)
	property.Check(t, func(t *rapid.T) {
		c := &chaosCluster{t: t, open: map[dfs.BlockID][]protocol.Target{}, corrupt: map[dfs.BlockID]map[string]bool{}}
		c.testCluster = newEmptyCluster(t, testConfig)
		racks := []string{"/a", "/b", "/c"}[:rapid.IntRange(1, 3).Draw(t, "racks")]
		for i := range rapid.IntRange(4, 6).Draw(t, "nodes") {
			c.addNode(racks[i%len(racks)], rapid.IntRange(1, 2).Draw(t, "volumes"))
		}
		c.m.SetStartupMode(c.now, false)
		ops := []func(){
			c.createRandomBlock,
			c.createRandomBlock,
			c.allocateRandomBlock,
			c.completeOpenBlock,
			c.deleteRandomBlock,
			c.stopRandomNode,
			c.startRandomNode,
			c.sendRandomBlockReport,
			c.setRandomReplication,
			c.corruptRandomReplica,
			c.loseRandomReplica,
			c.appendToRandomBlock,
			c.heartbeatAllNodes,
			c.heartbeatAllNodes,
			c.resendOutdatedReplicaReports,
			c.toggleRandomDecommission,
			c.reregisterRandomNode,
			c.simulatePipelineRecovery,
			c.makeRandomNodeStale,
		}
		for range *modelSteps {
			rapid.SampledFrom(ops).Draw(t, "op")()
			c.tickUntilIdle()
			c.checkInvariants()
			c.checkLocations()
		}
		c.endFaultsAndVerifyRedundancy()
	})
}

func (c *chaosCluster) pickRandomBlock() (dfs.Block, bool) {
	if len(c.blocks) == 0 {
		return dfs.Block{}, false
	}
	return rapid.SampledFrom(c.blocks).Draw(c.t, "block"), true
}

func (c *chaosCluster) pickRandomNode(up bool) *fakeDataNode {
	var list []*fakeDataNode
	for _, n := range c.nodes {
		if n.up == up {
			list = append(list, n)
		}
	}
	if len(list) == 0 {
		return nil
	}
	return rapid.SampledFrom(list).Draw(c.t, "node")
}

func (c *chaosCluster) createRandomBlock() {
	b := c.createBlock(rapid.IntRange(1, 4).Draw(c.t, "replication"))
	if len(c.blockLocationUUIDs(b.ID)) > 0 {
		c.blocks = append(c.blocks, b)
	} else {
		c.deleteBlock(b)
	}
}

func (c *chaosCluster) allocateRandomBlock() {
	b, targets := c.allocateBlock(rapid.IntRange(1, 3).Draw(c.t, "replication"))
	c.open[b.ID] = targets
	for _, tg := range targets {
		if rapid.Bool().Draw(c.t, "opened") {
			c.sendIncrementalReport(c.nodeByUUID(tg.Node.UUID), tg.Storage, protocol.EventReceiving, b)
		}
	}
}

// openBlockWithLowestID returns the block under construction with the lowest ID, and its targets.
func (c *chaosCluster) openBlockWithLowestID() (dfs.Block, []protocol.Target, bool) {
	var ids []dfs.BlockID
	for id := range c.open {
		ids = append(ids, id)
	}
	if len(ids) == 0 {
		return dfs.Block{}, nil, false
	}
	id := slices.Min(ids)
	return dfs.Block{ID: id, GenStamp: c.facts[id].GenStamp, Length: testBlock}, c.open[id], true
}

// completeOpenBlock completes an open block. Some DataNodes report their replicas before the
// completion, and some after.
func (c *chaosCluster) completeOpenBlock() {
	b, targets, ok := c.openBlockWithLowestID()
	if !ok {
		return
	}
	delete(c.open, b.ID)
	late := []protocol.Target{}
	for i, tg := range targets {
		switch {
		case !c.nodeByUUID(tg.Node.UUID).up:
		case i == 0 || rapid.Bool().Draw(c.t, "early"):
			c.storeAndReportReplica(tg, b)
		default:
			late = append(late, tg)
		}
	}
	if c.m.CountFinalizedReplicas(b) == 0 {
		c.deleteBlock(b)
		return
	}
	c.completeBlock(b)
	c.blocks = append(c.blocks, b)
	for _, tg := range late {
		if rapid.Bool().Draw(c.t, "late") {
			c.storeAndReportReplica(tg, b)
		}
	}
}

// simulatePipelineRecovery recovers a pipeline, leaving one node behind with the old generation
// stamp.
func (c *chaosCluster) simulatePipelineRecovery() {
	b, targets, ok := c.openBlockWithLowestID()
	if !ok || len(targets) < 2 {
		return
	}
	behind := targets[len(targets)-1]
	if n := c.nodeByUUID(behind.Node.UUID); n.up {
		n.disks[behind.Storage][b.ID] = protocol.Replica{Block: dfs.Block{ID: b.ID, GenStamp: b.GenStamp, Length: 3}, State: dfs.ReplicaRWR}
		c.sendFullReport(n, behind.Storage)
	}
	targets = targets[:len(targets)-1]
	c.genStamp++
	b.GenStamp = c.genStamp
	f := c.facts[b.ID]
	f.GenStamp = b.GenStamp
	c.facts[b.ID] = f
	var nodes []dfs.DataNodeID
	var storages []string
	for _, tg := range targets {
		nodes, storages = append(nodes, tg.Node), append(storages, tg.Storage)
	}
	c.m.SetPipeline(c.now, b, nodes, storages)
	c.open[b.ID] = targets
}

func (c *chaosCluster) deleteRandomBlock() {
	if b, ok := c.pickRandomBlock(); ok {
		c.deleteBlock(b)
		c.blocks = slices.DeleteFunc(c.blocks, func(o dfs.Block) bool { return o == b })
		delete(c.corrupt, b.ID)
	}
}

func (c *chaosCluster) countRunningNodes() (n int) {
	for _, node := range c.nodes {
		if node.up {
			n++
		}
	}
	return n
}

func (c *chaosCluster) stopRandomNode() {
	if n := c.pickRandomNode(true); n != nil && c.countRunningNodes() > 2 {
		c.stopNodeUntilDeclaredDead(n)
		for _, nodes := range c.corrupt {
			delete(nodes, n.reg.Node.UUID)
		}
	}
}

func (c *chaosCluster) startRandomNode() {
	if n := c.pickRandomNode(false); n != nil {
		c.startNode(n)
	}
}

// makeRandomNodeStale suppresses a node's heartbeats until it is stale, and resumes them before it
// is dead.
func (c *chaosCluster) makeRandomNodeStale() {
	if n := c.pickRandomNode(true); n != nil && c.countRunningNodes() > 2 {
		c.makeNodesStale(n)
		c.requireCorrectAtRiskBlockCounts()
		n.up = true
		c.runHeartbeatRound()
		c.requireCorrectAtRiskBlockCounts()
	}
}

func (c *chaosCluster) reregisterRandomNode() {
	if n := c.pickRandomNode(true); n != nil {
		c.startNode(n)
	}
}

func (c *chaosCluster) sendRandomBlockReport() {
	if n := c.pickRandomNode(true); n != nil {
		c.sendFullReport(n, rapid.SampledFrom(n.reg.Storages).Draw(c.t, "volume").UUID)
	}
}

func (c *chaosCluster) setRandomReplication() {
	if b, ok := c.pickRandomBlock(); ok {
		c.setReplication(b.ID, rapid.IntRange(1, 4).Draw(c.t, "replication"))
	}
}

func (c *chaosCluster) corruptRandomReplica() {
	b, ok := c.pickRandomBlock()
	if !ok || len(c.nodesWithReplica(b)) < 2 {
		return
	}
	// Choose a replica to corrupt on the fake disk too, so that the model stops counting it as
	// healthy.
	locs := c.blockLocationUUIDs(b.ID)
	if len(locs) < 2 {
		return
	}
	n := c.nodeByUUID(locs[0])
	for _, disk := range n.disks {
		if r, ok := disk[b.ID]; ok {
			r.Block.Length-- // a short replica counts as corrupt in the model
			disk[b.ID] = r
		}
	}
	c.m.MarkReplicaCorrupt(c.now, b, n.reg.Node.UUID, "", false)
}

// loseRandomReplica deletes a replica without an incremental block report.
func (c *chaosCluster) loseRandomReplica() {
	b, ok := c.pickRandomBlock()
	if !ok || len(c.nodesWithReplica(b)) < 3 {
		return
	}
	for _, n := range c.nodesWithReplica(b)[:1] {
		for v, disk := range n.disks {
			if _, ok := disk[b.ID]; ok && n.up {
				delete(disk, b.ID)
				c.sendFullReport(n, v)
			}
		}
	}
}

func (c *chaosCluster) appendToRandomBlock() {
	b, ok := c.pickRandomBlock()
	if !ok || len(c.nodesWithReplica(b)) == 0 {
		return
	}
	f := c.facts[b.ID]
	f.State = protocol.BlockUnderConstruction
	c.facts[b.ID] = f
	c.m.BlockReopened(c.now, b)
	targets := c.m.ExpectedLocations(b.ID)
	targets = slices.DeleteFunc(targets, func(tg protocol.Target) bool {
		n := c.nodeByUUID(tg.Node.UUID)
		r, ok := n.disks[tg.Storage][b.ID]
		return !n.up || !ok || r.Block != b
	})
	if len(targets) == 0 { // no DataNode can take the append: complete the block unchanged
		c.completeBlock(b)
		return
	}
	c.genStamp++
	nb := dfs.Block{ID: b.ID, GenStamp: c.genStamp, Length: b.Length + 1}
	f.GenStamp = nb.GenStamp
	c.facts[b.ID] = f
	var nodes []dfs.DataNodeID
	for _, tg := range targets {
		nodes = append(nodes, tg.Node)
	}
	c.m.SetPipeline(c.now, dfs.Block{ID: b.ID, GenStamp: nb.GenStamp, Length: b.Length}, nodes, nil)
	for _, tg := range targets {
		c.storeAndReportReplica(tg, nb)
	}
	c.completeBlock(nb)
	c.blocks[slices.Index(c.blocks, b)] = nb
}

func (c *chaosCluster) heartbeatAllNodes() { c.runHeartbeatRound() }

func (c *chaosCluster) resendOutdatedReplicaReports() {
	b, ok := c.pickRandomBlock()
	if !ok {
		return
	}
	for _, n := range c.nodesWithReplica(b) {
		if !n.up {
			continue
		}
		for v, disk := range n.disks {
			if _, ok := disk[b.ID]; ok && c.reported[v] != nil {
				known := c.reported[v][b.ID]
				c.sendIncrementalReport(n, v, protocol.EventReceiving, dfs.Block{ID: b.ID, GenStamp: b.GenStamp - 1})
				c.sendIncrementalReport(n, v, protocol.EventReceiving, b)
				c.sendIncrementalReport(n, v, protocol.EventDeleted, dfs.Block{ID: b.ID, GenStamp: b.GenStamp - 1})
				c.sendIncrementalReport(n, v, protocol.EventReceived, b)
				if known.Block.ID != 0 {
					c.reported[v][b.ID] = known
				}
			}
		}
	}
}

func (c *chaosCluster) toggleRandomDecommission() {
	n := c.pickRandomNode(true)
	out := rapid.Bool().Draw(c.t, "out")
	c.m.SetAdminStates(c.now, func(id dfs.DataNodeID) dfs.AdminState {
		if out && n != nil && id.UUID == n.reg.Node.UUID {
			return dfs.AdminDecommissioning
		}
		return dfs.AdminNormal
	})
}

// checkLocations checks that every block's locations are exactly the healthy replicas reported by
// live nodes, except those that the Manager has marked corrupt or excess.
func (c *chaosCluster) checkLocations() {
	for _, b := range c.blocks {
		good := map[string]bool{}
		for _, n := range c.nodes {
			if !n.up {
				continue
			}
			for v := range n.disks {
				if r, ok := c.reported[v][b.ID]; ok && r.Block == b && r.State == dfs.ReplicaFinalized {
					good[n.reg.Node.UUID] = true
				}
			}
		}
		locs, corrupt := c.m.LocateReplicas(nil, b.ID, netip.Addr{})
		if corrupt {
			continue
		}
		for _, l := range locs {
			require.True(c.t, good[l.Node.UUID], "%v is not on %s", b, l.Node.UUID)
			delete(good, l.Node.UUID)
		}
		for uuid := range good {
			require.True(c.t, c.isCorruptOrExcess(b.ID, uuid), "%v on %s is forgotten", b, uuid)
		}
	}
}

func (c *chaosCluster) isCorruptOrExcess(id dfs.BlockID, uuid string) bool {
	for _, s := range c.m.registry.nodes[uuid].storages {
		if sl := c.m.replicas.findReplicaSlot(c.m.replicas.lookupRecord(id), s.num); sl != nil && *sl&(slotCorrupt|slotExcess) != 0 {
			return true
		}
	}
	return false
}

// endFaultsAndVerifyRedundancy ends all faults and waits. Every block with a healthy replica must
// reach full replication on distinct nodes and at least two racks, with no other replicas left.
func (c *chaosCluster) endFaultsAndVerifyRedundancy() {
	c.m.SetAdminStates(c.now, func(dfs.DataNodeID) dfs.AdminState { return dfs.AdminNormal })
	for range c.open {
		c.completeOpenBlock()
	}
	for _, n := range c.nodes {
		if !n.up {
			c.startNode(n)
		}
	}
	for range 3 {
		for _, n := range c.nodes {
			for v := range n.disks {
				c.sendFullReport(n, v)
			}
		}
		c.advanceTime(10 * time.Minute)
	}
	c.checkInvariants()
	c.checkLocations()
	for _, b := range c.blocks {
		holders := c.nodesWithReplica(b)
		if len(holders) == 0 {
			continue // the block's only replica was corrupt
		}
		racks, nodes := map[string]bool{}, map[*fakeDataNode]bool{}
		for _, n := range holders {
			racks[n.reg.Location], nodes[n] = true, true
		}
		want := min(int(c.facts[b.ID].Replication), len(c.nodes))
		require.Len(c.t, holders, want, "%v", b)
		require.Len(c.t, nodes, want)
		if want > 1 && len(c.m.registry.racks) > 1 {
			require.Greater(c.t, len(racks), 1, "%v is on one rack", b)
		}
	}
	for _, n := range c.nodes {
		for _, disk := range n.disks {
			for id, r := range disk {
				_, ok := c.m.src.Block(id)
				require.True(c.t, ok, "a replica of the deleted block %v remains", r.Block)
			}
		}
	}
	st := c.m.Stats(c.now).Blocks
	require.Zero(c.t, st.LowRedundancy)
	require.Zero(c.t, st.Excess)
	require.Zero(c.t, st.PendingDeletion)
}
