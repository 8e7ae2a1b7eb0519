package raidgroup_test

import (
	"fmt"
	"slices"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/namenode/raidgroup"
)

// fakeCluster simulates a namespace and DataNodes with maps. It is the ground truth against which
// the block manager's state and commands are checked.
type fakeCluster struct {
	t            require.TestingT
	m            *blockmanager.Manager
	now          time.Time
	facts        map[dfs.BlockID]dfs.BlockMeta
	groups       map[dfs.BlockID]dfs.ParityGroup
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
	disks map[string]map[dfs.BlockID]dfs.Replica // replicas on each volume
	up    bool
}

func (w *fakeCluster) Block(id dfs.BlockID) (dfs.BlockMeta, bool) {
	f, ok := w.facts[id]
	return f, ok
}
func (w *fakeCluster) LastBlock() dfs.BlockID { return w.lastBlockID }

func (w *fakeCluster) Group(id dfs.BlockID) (dfs.ParityGroup, bool) {
	g, ok := w.groups[id]
	g.Members = slices.Clone(g.Members)
	return g, ok
}
func (w *fakeCluster) IsGenStampAllocated(s dfs.GenStamp) bool {
	return s >= dfs.FirstGenStamp && s <= w.lastGenStamp
}
func (w *fakeCluster) NextAllocatedBlockID(id dfs.BlockID) dfs.BlockID {
	if id > w.lastBlockID {
		return 0
	}
	return max(id, dfs.FirstBlockID)
}

const testBlockSize = 1 << 20

func newFakeCluster(t require.TestingT, cfg blockmanager.Config) *fakeCluster {
	w := &fakeCluster{t: t, now: time.Unix(1e9, 0), facts: map[dfs.BlockID]dfs.BlockMeta{}, groups: map[dfs.BlockID]dfs.ParityGroup{},
		lastBlockID: dfs.FirstBlockID - 1, lastGenStamp: dfs.FirstGenStamp - 1}
	m, err := blockmanager.New(cfg, w)
	require.NoError(t, err)
	w.m = m
	return w
}

func (w *fakeCluster) addNode(rack string) *fakeNode {
	i := len(w.nodes)
	uuid := fmt.Sprintf("DS-%d", i)
	n := &fakeNode{disks: map[string]map[dfs.BlockID]dfs.Replica{uuid: {}}}
	n.reg.Node = dfs.DatanodeID{UUID: fmt.Sprintf("uuid-%d", i), IP: fmt.Sprintf("10.0.0.%d", i+1), Host: fmt.Sprintf("h%d", i), XferPort: 9866}
	n.reg.Location = rack
	n.reg.Storages = []dfs.StorageReport{{UUID: uuid, Type: dfs.StorageDisk, Capacity: 1 << 40, Remaining: 1 << 39}}
	w.nodes = append(w.nodes, n)
	w.startNode(n)
	return n
}

func (w *fakeCluster) startNode(n *fakeNode) {
	n.up = true
	if w.beforeRegister != nil {
		w.beforeRegister(n)
	}
	w.m.RegisterDataNode(w.now, &n.reg)
	for _, s := range n.reg.Storages {
		w.sendFullReport(n, s.UUID)
	}
	if w.afterReport != nil {
		w.afterReport(n)
	}
}

// sendFullReport sends a volume's full block report in one part.
func (w *fakeCluster) sendFullReport(n *fakeNode, volume string) {
	w.lastReportID++
	p := blockmanager.ReportPart{Node: n.reg.Node.UUID, Storage: volume, ID: w.lastReportID, Parts: 1}
	require.NoError(w.t, w.m.BeginFullReportPart(p))
	var list []dfs.Replica
	for _, r := range n.disks[volume] {
		list = append(list, r)
	}
	slices.SortFunc(list, func(a, b dfs.Replica) int { return int(a.Block.ID) - int(b.Block.ID) })
	require.NoError(w.t, w.m.ProcessFullReportBatch(w.now, p, list))
	done, err := w.m.EndFullReportPart(w.now, p)
	require.NoError(w.t, err)
	require.True(w.t, done)
	w.tickUntilIdle()
}

func (w *fakeCluster) tickUntilIdle() {
	for w.m.Tick(w.now) {
	}
}

// sendHeartbeat sends a DataNode's heartbeat and returns its commands.
func (w *fakeCluster) sendHeartbeat(n *fakeNode) []dfs.Command {
	cmds, err := w.m.Heartbeat(w.now, &blockmanager.Heartbeat{UUID: n.reg.Node.UUID, Storages: n.reg.Storages})
	if err != nil {
		require.True(w.t, dfs.Is(err, dfs.UnregisteredDatanode), err)
		w.startNode(n)
		return nil
	}
	return cmds
}

func (w *fakeCluster) nodeByUUID(uuid string) *fakeNode {
	for _, n := range w.nodes {
		if n.reg.Node.UUID == uuid {
			return n
		}
	}
	return nil
}

func (w *fakeCluster) completeBlock(b dfs.Block) {
	f := w.facts[b.ID]
	f.State = dfs.BlockCompleted
	f.GenStamp = b.GenStamp
	f.Length = b.Length
	w.facts[b.ID] = f
	w.m.BlockCompleted(w.now, b)
}

func (w *fakeCluster) removeBlock(b dfs.Block) {
	delete(w.facts, b.ID)
	w.m.BlocksDeleted(w.now, []dfs.Block{b})
}

func (w *fakeCluster) checkBlockManagerInvariants() { require.NoError(w.t, w.m.CheckInvariants()) }

func (w *fakeCluster) parityStats() raidgroup.Stats { return w.m.Stats(w.now).Parity }

// killAndExpireNode stops a DataNode and advances time until it is declared dead. Commands for the
// others stay queued.
func (w *parityCluster) killAndExpireNode(n *fakeNode) {
	n.up = false
	w.now = w.now.Add(33 * time.Second)
	for _, o := range w.nodes {
		if o.up {
			w.heartbeatAndQueueCommands(o)
		}
	}
	w.tickUntilIdle()
}
