package raidgroup_test

import (
	"fmt"
	"slices"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/namenode/raidgroup"
	"redoubt/internal/protocol"
)

// fakeCluster simulates a namespace and DataNodes with maps. It is the ground truth against which
// the block manager's state and commands are checked.
type fakeCluster struct {
	retainsNothing
	t            require.TestingT
	m            *blockmanager.Manager
	now          time.Time
	facts        map[dfs.BlockID]protocol.BlockMeta
	groups       map[dfs.BlockID]protocol.ParityGroup
	lastBlockID  dfs.BlockID
	lastGenStamp dfs.GenStamp
	nodes        []*fakeNode
	lastReportID uint64
	// beforeRegister runs before a DataNode registers, and afterReport after its first block
	// report.
	beforeRegister, afterReport func(*fakeNode)
}

// fakeNode is a DataNode with one volume.
type fakeNode struct {
	reg   blockmanager.Registration
	disks map[string]map[dfs.BlockID]protocol.Replica // replicas on each volume
	up    bool
	// capacity, if not 0, limits the bytes of the replicas. It excludes the reserve for parity.
	capacity, reserve int64

	reportRequest uint64 // number of the last protocol.CmdReport
}

// freeBytes returns the free space outside the reserve. It is negative while the reserve is in use.
func (n *fakeNode) freeBytes() int64 {
	if n.capacity == 0 {
		return n.reg.Storages[0].Remaining
	}
	free := n.capacity
	for _, r := range n.disks[n.reg.Storages[0].UUID] {
		free -= r.Block.Length
	}
	return free
}

func (c *fakeCluster) Block(id dfs.BlockID) (protocol.BlockMeta, bool) {
	f, ok := c.facts[id]
	return f, ok
}
func (c *fakeCluster) LastBlock() dfs.BlockID { return c.lastBlockID }

func (c *fakeCluster) Group(id dfs.BlockID) (protocol.ParityGroup, bool) {
	g, ok := c.groups[id]
	g.Members = slices.Clone(g.Members)
	return g, ok
}
func (c *fakeCluster) IsGenStampAllocated(s dfs.GenStamp) bool {
	return s >= dfs.FirstGenStamp && s <= c.lastGenStamp
}
func (c *fakeCluster) NextAllocatedBlockID(id dfs.BlockID) dfs.BlockID {
	if id > c.lastBlockID {
		return 0
	}
	return max(id, dfs.FirstBlockID)
}

func (c *fakeCluster) NextBlockInUse(id dfs.BlockID) dfs.BlockID {
	return c.NextAllocatedBlockID(id)
}

const testBlockSize = 1 << 20

func newFakeCluster(t require.TestingT, cfg blockmanager.Config) *fakeCluster {
	w := &fakeCluster{t: t, now: time.Unix(1e9, 0), facts: map[dfs.BlockID]protocol.BlockMeta{}, groups: map[dfs.BlockID]protocol.ParityGroup{},
		lastBlockID: dfs.FirstBlockID - 1, lastGenStamp: dfs.FirstGenStamp - 1}
	m, err := blockmanager.New(cfg, w)
	require.NoError(t, err)
	w.m = m
	return w
}

func (c *fakeCluster) addNode(rack string) *fakeNode {
	i := len(c.nodes)
	uuid := fmt.Sprintf("DS-%d", i)
	n := &fakeNode{disks: map[string]map[dfs.BlockID]protocol.Replica{uuid: {}}}
	n.reg.Node = dfs.DataNodeID{UUID: fmt.Sprintf("uuid-%d", i), IP: fmt.Sprintf("10.0.0.%d", i+1), Host: fmt.Sprintf("h%d", i), XferPort: 9866}
	n.reg.Location = rack
	n.reg.Storages = []dfs.StorageReport{{UUID: uuid, Type: dfs.StorageDisk, Capacity: 1 << 40, Remaining: 1 << 39}}
	c.nodes = append(c.nodes, n)
	c.startNode(n)
	return n
}

func (c *fakeCluster) startNode(n *fakeNode) {
	n.up = true
	if c.beforeRegister != nil {
		c.beforeRegister(n)
	}
	c.m.RegisterDataNode(c.now, &n.reg)
	for _, s := range n.reg.Storages {
		c.sendFullReport(n, s.UUID)
	}
	if c.afterReport != nil {
		c.afterReport(n)
	}
}

// sendFullReport sends a volume's full block report in one part.
func (c *fakeCluster) sendFullReport(n *fakeNode, volume string) {
	c.lastReportID++
	p := blockmanager.ReportPart{Node: n.reg.Node.UUID, Storage: volume, ID: c.lastReportID, Parts: 1, Request: n.reportRequest}
	require.NoError(c.t, c.m.BeginFullReportPart(p))
	var list []protocol.Replica
	for _, r := range n.disks[volume] {
		list = append(list, r)
	}
	slices.SortFunc(list, func(a, b protocol.Replica) int { return int(a.Block.ID) - int(b.Block.ID) })
	require.NoError(c.t, c.m.ProcessFullReportBatch(c.now, p, list))
	done, err := c.m.EndFullReportPart(c.now, p)
	require.NoError(c.t, err)
	require.True(c.t, done)
	c.tickUntilIdle()
}

func (c *fakeCluster) tickUntilIdle() {
	for c.m.Tick(c.now) {
	}
}

// sendHeartbeat sends a DataNode's heartbeat and returns its commands.
func (c *fakeCluster) sendHeartbeat(n *fakeNode) []protocol.Command {
	if s := &n.reg.Storages[0]; n.capacity > 0 {
		s.Capacity, s.Used, s.Remaining = n.capacity, n.capacity-n.freeBytes(), max(0, n.freeBytes())
	}
	cmds, err := c.m.Heartbeat(c.now, &blockmanager.Heartbeat{UUID: n.reg.Node.UUID, Storages: n.reg.Storages})
	if err != nil {
		require.True(c.t, dfs.Is(err, dfs.UnregisteredDataNode), err)
		c.startNode(n)
		return nil
	}
	return cmds
}

func (c *fakeCluster) nodeByUUID(uuid string) *fakeNode {
	for _, n := range c.nodes {
		if n.reg.Node.UUID == uuid {
			return n
		}
	}
	return nil
}

func (c *fakeCluster) completeBlock(b dfs.Block) {
	f := c.facts[b.ID]
	f.State = protocol.BlockCompleted
	f.GenStamp = b.GenStamp
	f.Length = b.Length
	c.facts[b.ID] = f
	c.m.BlockCompleted(c.now, b)
}

func (c *fakeCluster) removeBlock(b dfs.Block) {
	delete(c.facts, b.ID)
	c.m.BlocksDeleted(c.now, []dfs.Block{b})
}

func (c *fakeCluster) checkBlockManagerInvariants() { require.NoError(c.t, c.m.CheckInvariants()) }

func (c *fakeCluster) parityStats() raidgroup.Stats { return c.m.Stats(c.now).Parity }

// killAndExpireNode stops a DataNode and advances time until it is declared dead. The other
// DataNodes receive commands meanwhile, but do not execute them yet.
func (pc *parityCluster) killAndExpireNode(n *fakeNode) {
	n.up = false
	pc.now = pc.now.Add(33 * time.Second)
	for _, o := range pc.nodes {
		if o.up {
			pc.heartbeatAndQueueCommands(o)
		}
	}
	pc.tickUntilIdle()
}

// retainsNothing is the part of a Source that has no reason to keep unwanted replicas, and no appends.
type retainsNothing struct{}

func (retainsNothing) Reopening(dfs.BlockID) blockmanager.Reopening { return blockmanager.Reopening{} }

func (retainsNothing) RetainsUnknownBlock(dfs.BlockID) bool { return false }
func (retainsNothing) MayBelongToLostFile(dfs.BlockID) bool { return false }

func (retainsNothing) IsLongerReplica(dfs.Block) bool { return false }
