package blockmanager

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// testCluster is a fake namespace and fake DataNodes. It holds the ground truth against which the
// Manager's state and commands are checked.
type testCluster struct {
	retainsNothing
	t        require.TestingT
	m        *Manager
	now      time.Time
	facts    map[dfs.BlockID]protocol.BlockMeta
	groups   map[dfs.BlockID]protocol.ParityGroup
	last     dfs.BlockID
	genStamp dfs.GenStamp
	nodes    []*fakeDataNode
	reportID uint64
	// reopened is the block that an append has reopened, if any.
	reopened dfs.Block
	// reported holds the replicas that each volume has reported.
	reported map[string]map[dfs.BlockID]protocol.Replica
	// ignoreCommands stops the DataNodes from executing commands automatically.
	ignoreCommands bool
	gaps           [][2]dfs.BlockID // half-open ranges of block IDs that were never issued
	// Test hooks: beforeRegister runs before a DataNode registers, afterReport after its block
	// reports.
	beforeRegister, afterReport func(*fakeDataNode)
}

// fakeDataNode simulates a DataNode and keeps its replicas in memory.
type fakeDataNode struct {
	reg       Registration
	disks     map[string]map[dfs.BlockID]protocol.Replica // replicas by volume UUID and block ID
	up        bool
	heartbeat Heartbeat
	corrupt   map[dfs.BlockID]bool // IDs of the blocks whose replica fails verification on this DataNode

	reportRequest uint64 // number of the last protocol.CmdReport
}

func (tc *testCluster) Block(id dfs.BlockID) (protocol.BlockMeta, bool) {
	f, ok := tc.facts[id]
	return f, ok
}
func (tc *testCluster) Reopening(id dfs.BlockID) Reopening {
	if id != tc.reopened.ID {
		return Reopening{}
	}
	return Reopening{Block: tc.reopened}
}
func (tc *testCluster) LastBlock() dfs.BlockID { return tc.last }
func (tc *testCluster) Group(id dfs.BlockID) (protocol.ParityGroup, bool) {
	g, ok := tc.groups[id]
	g.Members = slices.Clone(g.Members)
	return g, ok
}
func (tc *testCluster) IsGenStampAllocated(s dfs.GenStamp) bool {
	return s >= dfs.FirstGenStamp && s <= tc.genStamp
}

// NextAllocatedBlockID returns the first block ID at or after id that is not in a skipped range.
func (tc *testCluster) NextAllocatedBlockID(id dfs.BlockID) dfs.BlockID {
	id = max(id, dfs.FirstBlockID)
	for _, g := range tc.gaps {
		if id >= g[0] && id < g[1] {
			id = g[1]
		}
	}
	if id > tc.last {
		return 0
	}
	return id
}

func (tc *testCluster) NextBlockInUse(id dfs.BlockID) dfs.BlockID {
	return tc.NextAllocatedBlockID(id)
}

// retainsNothing is the part of a Source that has no reason to keep unwanted replicas.
type retainsNothing struct{}

func (retainsNothing) RetainsUnknownBlock(dfs.BlockID) bool { return false }
func (retainsNothing) MayBelongToLostFile(dfs.BlockID) bool { return false }

func (retainsNothing) Reopening(dfs.BlockID) Reopening { return Reopening{} }
func (retainsNothing) IsLongerReplica(dfs.Block) bool  { return false }

const testBlock = 1 << 20

// testConfig has no slow sweep, which would hide a missed event.
var testConfig = Config{Seed: 1, Liveness: Liveness{MaxPause: time.Hour}, Repair: RepairConfig{SweepInterval: -1}}

func newEmptyCluster(t require.TestingT, cfg Config) *testCluster {
	w := &testCluster{
		t:        t,
		now:      time.Unix(1e9, 0),
		facts:    map[dfs.BlockID]protocol.BlockMeta{},
		groups:   map[dfs.BlockID]protocol.ParityGroup{},
		last:     dfs.FirstBlockID - 1,
		genStamp: dfs.FirstGenStamp - 1,
		reported: map[string]map[dfs.BlockID]protocol.Replica{},
	}
	m, err := New(cfg, w)
	require.NoError(t, err)
	w.m = m
	return w
}

// newCluster returns a started cluster of n nodes with one volume each, assigned to the racks
// round-robin.
func newCluster(t require.TestingT, n int, racks ...string) *testCluster {
	w := newEmptyCluster(t, testConfig)
	for i := range n {
		rack := ""
		if len(racks) > 0 {
			rack = racks[i%len(racks)]
		}
		w.addNode(rack, 1)
	}
	w.m.SetStartupMode(w.now, false)
	w.waitForRepairs()
	return w
}

// newMultiVolumeCluster returns a started cluster whose nodes have several volumes each.
func newMultiVolumeCluster(t require.TestingT, nodes, volumes int) *testCluster {
	w := newEmptyCluster(t, testConfig)
	for range nodes {
		w.addNode("", volumes)
	}
	w.m.SetStartupMode(w.now, false)
	w.waitForRepairs()
	return w
}

func (tc *testCluster) addNode(rack string, volumes int) *fakeDataNode {
	i := len(tc.nodes)
	n := &fakeDataNode{disks: map[string]map[dfs.BlockID]protocol.Replica{}}
	n.reg.Node = dfs.DataNodeID{UUID: fmt.Sprintf("uuid-%d", i), IP: fmt.Sprintf("10.0.0.%d", i+1), Host: fmt.Sprintf("h%d", i), XferPort: 9866}
	n.reg.Location = rack
	for v := range volumes {
		uuid := fmt.Sprintf("DS-%d-%d", i, v)
		n.disks[uuid] = map[dfs.BlockID]protocol.Replica{}
		n.reg.Storages = append(n.reg.Storages, dfs.StorageReport{UUID: uuid, Type: dfs.StorageDisk, Capacity: 1 << 40, Remaining: 1 << 39})
	}
	tc.nodes = append(tc.nodes, n)
	tc.startNode(n)
	return n
}

func (tc *testCluster) startNode(n *fakeDataNode) {
	n.up = true
	if tc.beforeRegister != nil {
		tc.beforeRegister(n)
	}
	tc.m.RegisterDataNode(tc.now, &n.reg)
	for _, s := range n.reg.Storages {
		tc.sendFullReport(n, s.UUID)
	}
	if tc.afterReport != nil {
		tc.afterReport(n)
	}
}

// stopNodeUntilDeclaredDead stops a node's heartbeats and waits until it is declared dead.
func (tc *testCluster) stopNodeUntilDeclaredDead(n *fakeDataNode) {
	n.up = false
	tc.advanceTime(tc.m.cfg.heartbeatExpiry() + time.Second)
	for v := range n.disks {
		delete(tc.reported, v)
	}
}

// sendFullReport sends a volume's full block report in one part.
func (tc *testCluster) sendFullReport(n *fakeDataNode, volume string) {
	tc.reportID++
	p := ReportPart{Node: n.reg.Node.UUID, Storage: volume, ID: tc.reportID, Parts: 1, Request: n.reportRequest}
	require.NoError(tc.t, tc.m.BeginFullReportPart(p))
	var list []protocol.Replica
	for _, r := range n.disks[volume] {
		list = append(list, r)
	}
	slices.SortFunc(list, func(a, b protocol.Replica) int { return int(a.Block.ID) - int(b.Block.ID) })
	require.NoError(tc.t, tc.m.ProcessFullReportBatch(tc.now, p, list))
	done, err := tc.m.EndFullReportPart(tc.now, p)
	require.NoError(tc.t, err)
	require.True(tc.t, done)
	tc.reported[volume] = map[dfs.BlockID]protocol.Replica{}
	for _, r := range list {
		tc.reported[volume][r.Block.ID] = r
	}
	tc.tickUntilIdle()
}

func (tc *testCluster) sendIncrementalReport(n *fakeDataNode, volume string, kind protocol.EventKind, b dfs.Block) {
	require.NoError(tc.t, tc.m.ProcessIncrementalReport(tc.now, n.reg.Node.UUID, []protocol.ReplicaEvent{{Kind: kind, Storage: volume, Block: b}}))
	if tc.reported[volume] == nil {
		tc.reported[volume] = map[dfs.BlockID]protocol.Replica{}
	}
	switch kind {
	case protocol.EventReceived:
		tc.reported[volume][b.ID] = protocol.Replica{Block: b}
	case protocol.EventDeleted:
		delete(tc.reported[volume], b.ID)
	}
}

func (tc *testCluster) tickUntilIdle() {
	for tc.m.Tick(tc.now) {
	}
}

// sendHeartbeat sends a node's heartbeat and executes the returned commands.
func (tc *testCluster) sendHeartbeat(n *fakeDataNode) []protocol.Command {
	h := n.heartbeat
	h.UUID, h.Storages = n.reg.Node.UUID, n.reg.Storages
	cmds, err := tc.m.Heartbeat(tc.now, &h)
	if err != nil {
		require.True(tc.t, dfs.Is(err, dfs.UnregisteredDataNode), err)
		tc.startNode(n)
		return nil
	}
	if !tc.ignoreCommands {
		for _, c := range cmds {
			tc.executeCommand(n, c)
		}
	}
	return cmds
}

func (tc *testCluster) executeCommand(n *fakeDataNode, c protocol.Command) {
	switch c.Kind {
	case protocol.CmdInvalidate:
		for _, b := range c.Blocks {
			for v, disk := range n.disks {
				if r, ok := disk[b.ID]; ok && r.Block.GenStamp == b.GenStamp {
					tc.requireDeletionKeepsHealthyReplica(n, b)
					delete(disk, b.ID)
					tc.sendIncrementalReport(n, v, protocol.EventDeleted, r.Block)
				}
			}
		}
	case protocol.CmdTransfer:
		var has bool
		for _, disk := range n.disks {
			r, ok := disk[c.Block.ID]
			has = has || ok && r.Block == c.Block && r.State == dfs.ReplicaFinalized
		}
		if !has {
			return
		}
		for _, t := range c.Targets {
			if to := tc.nodeByUUID(t.Node.UUID); to.up {
				to.disks[t.Storage][c.Block.ID] = protocol.Replica{Block: c.Block}
				tc.sendIncrementalReport(to, t.Storage, protocol.EventReceived, c.Block)
			}
		}
	case protocol.CmdReconstruct:
		if c.Stripe != nil {
			tc.executeReconstructCommand(n, c)
		}
	case protocol.CmdMove:
		tc.executeReplicaMove(n, c)
	case protocol.CmdVerify:
		tc.executeVerifyCommand(n, c.Blocks)
	case protocol.CmdReport:
		n.reportRequest = uint64(c.Value)
		for v := range n.disks {
			tc.sendFullReport(n, v)
		}
	}
}

// executeReplicaMove moves a replica to another node or to another volume of the same node.
func (tc *testCluster) executeReplicaMove(n *fakeDataNode, c protocol.Command) {
	to := c.Targets[0]
	for v, disk := range n.disks {
		if r, ok := disk[c.Block.ID]; ok && r.Block == c.Block && to.Node.UUID == n.reg.Node.UUID {
			n.disks[to.Storage][c.Block.ID] = r
			delete(disk, c.Block.ID)
			tc.sendIncrementalReport(n, to.Storage, protocol.EventReceived, c.Block)
			tc.sendIncrementalReport(n, v, protocol.EventDeleted, c.Block)
			return
		}
	}
	c.Kind = protocol.CmdTransfer
	tc.executeCommand(n, c)
}

// requireDeletionKeepsHealthyReplica checks the main invariant: no command deletes the last healthy
// replica.
func (tc *testCluster) requireDeletionKeepsHealthyReplica(n *fakeDataNode, b dfs.Block) {
	f, ok := internalBlockSource{tc}.Block(b.ID)
	if !ok || f.State != protocol.BlockCompleted || f.GenStamp != b.GenStamp {
		return
	}
	b.Length = f.Length
	if b.ID.IsStriped() && !slices.Contains(tc.nodesWithReplica(b), n) {
		return // a corrupt or stale internal block may be deleted before it is reconstructed
	}
	others := 0
	for _, o := range tc.nodes {
		for _, disk := range o.disks {
			if r, ok := disk[b.ID]; ok && o != n && r.Block.GenStamp == f.GenStamp && r.Block.Length == f.Length && r.State == dfs.ReplicaFinalized {
				others++
			}
		}
	}
	require.Positive(tc.t, others, "the order to remove %v from %s costs the last good replica", b, n.reg.Node.UUID)
}

func (tc *testCluster) nodeByUUID(uuid string) *fakeDataNode {
	for _, n := range tc.nodes {
		if n.reg.Node.UUID == uuid {
			return n
		}
	}
	return nil
}

// runHeartbeatRound advances time by three seconds and sends a heartbeat from every running node.
func (tc *testCluster) runHeartbeatRound() {
	tc.now = tc.now.Add(3 * time.Second)
	for _, n := range tc.nodes {
		if n.up {
			tc.sendHeartbeat(n)
		}
	}
	tc.tickUntilIdle()
}

func (tc *testCluster) advanceTime(d time.Duration) {
	for end := tc.now.Add(d); tc.now.Before(end); {
		tc.runHeartbeatRound()
	}
}

// waitForRepairs advances time by a minute, which is enough for all repairs to finish.
func (tc *testCluster) waitForRepairs() { tc.advanceTime(60 * time.Second) }

// createBlock writes and completes a block through a full pipeline.
func (tc *testCluster) createBlock(replication int) dfs.Block {
	b, targets := tc.allocateBlock(replication)
	for _, t := range targets {
		tc.storeAndReportReplica(t, b)
	}
	tc.completeBlock(b)
	return b
}

func (tc *testCluster) allocateBlock(replication int) (dfs.Block, []protocol.Target) {
	tc.last++
	tc.genStamp++
	b := dfs.Block{ID: tc.last, GenStamp: tc.genStamp, Length: testBlock}
	tc.facts[b.ID] = protocol.BlockMeta{GenStamp: b.GenStamp, Replication: uint16(replication), Policy: dfs.PolicyHot, State: protocol.BlockUnderConstruction}
	targets := tc.m.ChooseTargets(&PlaceRequest{Count: replication, Size: testBlock, Policy: dfs.PolicyHot})
	tc.m.BlockAllocated(tc.now, b, targets)
	return b, targets
}

func (tc *testCluster) storeAndReportReplica(t protocol.Target, b dfs.Block) {
	n := tc.nodeByUUID(t.Node.UUID)
	n.disks[t.Storage][b.ID] = protocol.Replica{Block: b}
	tc.sendIncrementalReport(n, t.Storage, protocol.EventReceived, b)
}

func (tc *testCluster) completeBlock(b dfs.Block) {
	f := tc.facts[b.ID]
	f.State = protocol.BlockCompleted
	f.GenStamp = b.GenStamp
	f.Length = b.Length
	tc.facts[b.ID] = f
	tc.m.BlockCompleted(tc.now, b)
}

func (tc *testCluster) setReplication(id dfs.BlockID, n int) {
	f := tc.facts[id]
	f.Replication = uint16(n)
	tc.facts[id] = f
	tc.m.RedundancyChanged(tc.now, id)
}

func (tc *testCluster) deleteBlock(b dfs.Block) {
	delete(tc.facts, b.ID)
	tc.m.BlocksDeleted(tc.now, []dfs.Block{b})
}

// blockLocationUUIDs returns the sorted UUIDs of the DataNodes that the Manager lists for a block.
func (tc *testCluster) blockLocationUUIDs(id dfs.BlockID) []string {
	locs, corrupt := tc.m.LocateReplicas(nil, id, netip.Addr{})
	list := []string{}
	for _, l := range locs {
		list = append(list, l.Node.UUID)
	}
	slices.Sort(list)
	if corrupt {
		list = append(list, "corrupt")
	}
	return list
}

// nodesWithReplica returns the nodes that really have a healthy replica of b.
func (tc *testCluster) nodesWithReplica(b dfs.Block) (list []*fakeDataNode) {
	for _, n := range tc.nodes {
		for _, disk := range n.disks {
			if r, ok := disk[b.ID]; ok && r.Block == b && r.State == dfs.ReplicaFinalized {
				list = append(list, n)
			}
		}
	}
	return list
}

func (tc *testCluster) checkInvariants() { require.NoError(tc.t, tc.m.CheckInvariants()) }

func requireSingleCommand(t *testing.T, list []protocol.Command, kind protocol.CommandKind) protocol.Command {
	t.Helper()
	require.Len(t, list, 1)
	require.Equal(t, kind, list[0].Kind)
	return list[0]
}
