package raidgroup_test

import (
	"flag"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/test/long"
	"redoubt/internal/test/property"
)

var modelSteps = flag.Int("model.steps", 60, "operations per run of the model test")

// chaosDriver applies random client operations and faults to a simulated cluster with parity
// groups.
type chaosDriver struct {
	*parityCluster
	t          *rapid.T
	adminNode  *fakeNode
	adminState dfs.AdminState
}

// TestBlocksSurviveRandomFaults interleaves random events with the individual steps of messages,
// commands and edits: writes, deletes, DataNode failures and restarts, corruption, decommissioning,
// maintenance, blocks leaving groups, policy changes, balancer moves, rejected edits and NameNode
// restarts.
//
// After every step, each block must survive the loss of any one DataNode, or at least be readable
// while an earlier failure is being repaired. Failures never overlap. In the end, all blocks must
// be grouped on distinct DataNodes, with no excess replicas.
func TestBlocksSurviveRandomFaults(t *testing.T) {
	long.ReducePropertyTestCases(t)
	property.Check(t, func(t *rapid.T) {
		racks := []string{"/a", "/b", "/c", "/d", "/e", "/f"}[:rapid.SampledFrom([]int{1, 1, 2, 3, 6}).Draw(t, "racks")]
		c := &chaosDriver{t: t, parityCluster: newParityCluster(t, rapid.IntRange(3, 7).Draw(t, "nodes"), racks...)}
		c.rejectEdit = func() bool { return rapid.IntRange(0, 9).Draw(t, "refused") == 0 }
		for range rapid.IntRange(1, 12).Draw(t, "first") {
			c.writeRandomBlock()
		}
		ops := []func(){
			c.writeRandomBlock,
			c.writeRandomBlock,
			c.deleteRandomFile,
			c.sendRandomNodeHeartbeat,
			c.sendRandomNodeHeartbeat,
			c.sendRandomNodeHeartbeat,
			c.executeCommandsOnRandomNodes,
			c.executeCommandsOnRandomNodes,
			c.executeCommandsOnRandomNodes,
			c.deliverRandomMessage,
			c.deliverRandomMessage,
			c.deliverRandomMessage,
			c.scheduleParityGroupChanges,
			c.advanceTimeWithHeartbeats,
			c.runClusterWithoutFaults,
			c.killRandomDataNode,
			c.restartRandomDataNode,
			c.corruptRandomReplica,
			c.setRandomAdminState,
			c.modifyRandomUngroupedBlock,
			c.setRandomStoragePolicy,
			c.maybeRestartNameNode,
			c.sendRandomNodeBlockReport,
			c.moveRandomReplica,
		}
		for range *modelSteps {
			rapid.SampledFrom(ops).Draw(t, "op")()
			c.tickUntilIdle()
			c.checkInvariants()
			c.checkBlockManagerInvariants()
		}
		c.clearFaultsAndSettle()
	})
}

func (c *chaosDriver) pickRandomNode(up bool) *fakeNode {
	var list []*fakeNode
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

func (c *chaosDriver) pickRandomBlock() (dfs.BlockID, bool) {
	var list []dfs.BlockID
	for id := range c.acked {
		list = append(list, id)
	}
	if len(list) == 0 {
		return 0, false
	}
	slices.Sort(list)
	return rapid.SampledFrom(list).Draw(c.t, "block"), true
}

func (c *chaosDriver) writeRandomBlock() {
	policy := rapid.SampledFrom([]uint8{raid5Policy(2), raid5Policy(4), raid5Policy(4), raid5Policy(4), dfs.PolicyHot}).Draw(c.t, "policy")
	var writer *fakeNode
	if rapid.Bool().Draw(c.t, "local") {
		writer = c.nodes[0]
	}
	c.writeBlock(policy, rapid.IntRange(2, 3).Draw(c.t, "replication"), rapid.IntRange(1, 64).Draw(c.t, "size"), writer)
}

func (c *chaosDriver) deleteRandomFile() {
	if id, ok := c.pickRandomBlock(); ok {
		c.removeFile(id)
	}
}

func (c *chaosDriver) sendRandomNodeHeartbeat() {
	if n := c.pickRandomNode(true); n != nil {
		c.now = c.now.Add(time.Second)
		c.heartbeatAndQueueCommands(n)
	}
}

func (c *chaosDriver) executeCommandsOnRandomNodes() {
	for _, n := range c.nodes {
		if len(c.inbox[n]) > 0 && rapid.Bool().Draw(c.t, "obey") {
			c.executeNextCommand(n)
		}
	}
}

func (c *chaosDriver) deliverRandomMessage() {
	if len(c.steps) > 0 {
		c.deliverPendingMessage(rapid.IntRange(0, min(2, len(c.steps)-1)).Draw(c.t, "step"))
	}
}

func (c *chaosDriver) scheduleParityGroupChanges() {
	c.now = c.now.Add(3 * time.Second)
	c.schedulePlannedGroupChanges()
}

// advanceTimeWithHeartbeats advances the clock. DataNodes send heartbeats but execute no commands
// meanwhile.
func (c *chaosDriver) advanceTimeWithHeartbeats() {
	for range 4 {
		c.now = c.now.Add(3 * time.Second)
		for _, n := range c.nodes {
			if n.up {
				c.heartbeatAndQueueCommands(n)
			}
		}
		c.tickUntilIdle()
	}
}

func (c *chaosDriver) runClusterWithoutFaults() {
	c.runFor(time.Duration(rapid.IntRange(3, 90).Draw(c.t, "seconds")) * time.Second)
}

func (c *chaosDriver) countStoppedNodes() (n int) {
	for _, node := range c.nodes {
		if !node.up {
			n++
		}
	}
	return n
}

func (c *chaosDriver) killRandomDataNode() {
	if n := c.pickRandomNode(true); n != nil && !c.repairPending && len(c.nodes)-c.countStoppedNodes() > 2 {
		c.killNode(n)
	}
}

func (c *chaosDriver) restartRandomDataNode() {
	if n := c.pickRandomNode(false); n != nil {
		c.restartNode(n, !c.repairPending && rapid.Bool().Draw(c.t, "empty"))
	}
}

// corruptRandomReplica corrupts a replica, which a reader or a scrub then detects.
func (c *chaosDriver) corruptRandomReplica() {
	if c.repairPending {
		return
	}
	var ids []dfs.BlockID
	for id := range c.facts {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	if len(ids) == 0 {
		return
	}
	id := rapid.SampledFrom(ids).Draw(c.t, "damaged")
	at := c.goodReplicaNodeIndexes(id)
	if len(at) == 0 {
		return
	}
	n := c.nodes[at[0]]
	f := c.facts[id]
	c.tracef("%d on %s is corrupt", id, n.reg.Node.UUID)
	c.corrupt[replicaKey(n, id)] = true
	c.repairPending = true
	c.m.MarkReplicaCorrupt(c.now, dfs.Block{ID: id, GenStamp: f.GenStamp, Length: f.Length}, n.reg.Node.UUID, "", false)
}

func (c *chaosDriver) setRandomAdminState() {
	states := []dfs.AdminState{dfs.AdminNormal, dfs.AdminDecommissioning, dfs.AdminEnteringMaintenance}
	c.adminNode = c.pickRandomNode(true)
	c.adminState = rapid.SampledFrom(states).Draw(c.t, "state")
	c.applyAdminState()
}

func (c *chaosDriver) applyAdminState() {
	if c.adminNode == nil {
		return
	}
	c.tracef("%s is %v", c.adminNode.reg.Node.UUID, c.adminState)
	c.m.SetAdminStates(c.now, func(id dfs.DataNodeID) dfs.AdminState {
		if id.UUID == c.adminNode.reg.Node.UUID {
			return c.adminState
		}
		return dfs.AdminNormal
	})
	for _, n := range c.nodes {
		n.reg.Admin = dfs.AdminNormal
	}
	c.adminNode.reg.Admin = c.adminState
}

// moveRandomReplica moves a random replica as a balancer would. It sometimes skips asking the
// NameNode for approval, as some DataNodes do. The new replica is reported in a later simulation
// step.
func (c *chaosDriver) moveRandomReplica() {
	var ids []dfs.BlockID
	for id := range c.facts {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	to := c.pickRandomNode(true)
	if len(ids) == 0 || to == nil {
		return
	}
	id := rapid.SampledFrom(ids).Draw(c.t, "moved")
	f, at := c.facts[id], c.goodReplicaNodeIndexes(id)
	if len(at) == 0 || f.State != protocol.BlockCompleted {
		return
	}
	from := c.nodes[at[rapid.IntRange(0, len(at)-1).Draw(c.t, "from")]]
	volume := to.reg.Storages[0].UUID
	b := dfs.Block{ID: id, GenStamp: f.GenStamp, Length: f.Length}
	if to.disks[volume][id].Block.ID != 0 || !c.hasGoodReplica(from, id) {
		return
	}
	if rejection := c.m.ValidateBalancerMoveTarget(b, to.reg.Node.UUID); rejection != nil && rapid.Bool().Draw(c.t, "asks") {
		c.tracef("%v", rejection)
		return
	}
	c.tracef("%d is moved from %s to %s", id, from.reg.Node.UUID, to.reg.Node.UUID)
	c.storeReplica(to, volume, b)
	c.queueInFlightMessage("the move is reported", func() {
		if to.disks[volume][id].Block != b {
			return // the replica was removed meanwhile, so the move has no effect
		}
		events := []protocol.ReplicaEvent{{Kind: protocol.EventReceived, Storage: volume, Block: b, DeleteHint: from.reg.Node.UUID}}
		if err := c.m.ProcessIncrementalReport(c.now, to.reg.Node.UUID, events); err != nil && to.up {
			c.startNode(to)
		}
		if c.corrupt[replicaKey(to, id)] { // the replica was corrupted before its report; a scrub will find it
			c.m.MarkReplicaCorrupt(c.now, b, to.reg.Node.UUID, "", false)
		}
	})
}

// modifyRandomUngroupedBlock changes a block that is in no parity group, as a truncate does.
func (c *chaosDriver) modifyRandomUngroupedBlock() {
	id, ok := c.pickRandomBlock()
	if !ok {
		return
	}
	if at := c.goodReplicaNodeIndexes(id); c.facts[id].State == protocol.BlockCompleted && len(at) > 1 && c.facts[id].Group == 0 {
		c.tracef("%d changes", id)
		f := c.facts[id]
		f.State = protocol.BlockUnderConstruction
		c.facts[id] = f
		c.m.BlockReopened(c.now, dfs.Block{ID: id, GenStamp: f.GenStamp, Length: f.Length})
		c.lastGenStamp++
		f.GenStamp = c.lastGenStamp
		c.facts[id] = f
		var nodes []dfs.DataNodeID
		for _, i := range at {
			nodes = append(nodes, c.nodes[i].reg.Node)
		}
		b := dfs.Block{ID: id, GenStamp: f.GenStamp, Length: f.Length}
		c.m.SetPipeline(c.now, b, nodes, nil)
		for _, i := range at {
			n := c.nodes[i]
			c.storeReplica(n, n.reg.Storages[0].UUID, b)
			c.sendIncrementalReport(n, n.reg.Storages[0].UUID, protocol.EventReceived, b)
		}
		c.completeBlock(b)
	}
}

func (c *chaosDriver) setRandomStoragePolicy() {
	if id, ok := c.pickRandomBlock(); ok {
		c.setStoragePolicy(id, rapid.SampledFrom([]uint8{dfs.PolicyHot, raid5Policy(4), raid5Policy(2)}).Draw(c.t, "policy"))
	}
}

func (c *chaosDriver) maybeRestartNameNode() {
	if rapid.IntRange(0, 3).Draw(c.t, "restart") == 0 {
		c.restartNameNode()
		c.applyAdminState()
	}
}

func (c *chaosDriver) sendRandomNodeBlockReport() {
	if n := c.pickRandomNode(true); n != nil {
		if c.isDataNodeLive(n) {
			c.sendFullReport(n, n.reg.Storages[0].UUID)
		} else {
			c.startNode(n)
		}
	}
}

// isDataNodeLive reports whether the block manager considers a DataNode alive.
func (c *chaosDriver) isDataNodeLive(n *fakeNode) bool {
	return slices.ContainsFunc(c.m.Nodes(dfs.ReportLive), func(d *dfs.DataNodeInfo) bool { return d.UUID == n.reg.Node.UUID })
}

// clearFaultsAndSettle ends all faults and waits for the cluster to settle.
func (c *chaosDriver) clearFaultsAndSettle() {
	c.tracef("calm")
	c.rejectEdit = nil
	if c.adminNode != nil {
		c.adminState = dfs.AdminNormal
		c.applyAdminState()
	}
	for _, n := range c.nodes {
		if !n.up {
			c.restartNode(n, false)
		}
	}
	c.runFor(4 * time.Minute)
	for _, n := range c.nodes {
		c.sendFullReport(n, n.reg.Storages[0].UUID)
	}
	c.runFor(4 * time.Minute)
	for range 20 { // a regrouping may have just begun
		if c.runFor(30 * time.Second); c.parityStats().Leaving == 0 && c.parityStats().Candidates < 2 {
			break
		}
	}
	c.requireSteadyStateReplicaLayout()
	c.requireNoGroupableBlocksLeft()
}

// requireNoGroupableBlocksLeft asserts that no two of the ungrouped blocks could form a parity
// group.
func (c *chaosDriver) requireNoGroupableBlocksLeft() {
	type pair struct {
		host int
		k    int
	}
	data := map[pair]map[int]dfs.BlockID{}
	for id := range c.acked {
		f := c.facts[id]
		if k := dfs.ParityGroupSize(f.Policy); k > 0 && f.Group == 0 {
			at := c.goodReplicaNodeIndexes(id)
			for _, p := range [][2]int{{at[0], at[1]}, {at[1], at[0]}} {
				key := pair{p[0], k}
				if data[key] == nil {
					data[key] = map[int]dfs.BlockID{}
				}
				data[key][p[1]] = id
			}
		}
	}
	for p, blocks := range data {
		if len(blocks) > 1 {
			c.failWithTrace("%v could be encoded on node %d", blocks, p.host)
		}
	}
}
