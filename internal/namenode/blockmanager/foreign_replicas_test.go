package blockmanager

import (
	"testing"

	"redoubt/dfs"
	"redoubt/internal/protocol"

	"github.com/stretchr/testify/require"
)

// A replica with a never-issued ID or genstamp is counted once, kept and hidden from clients, until
// its storage or file is gone.
func TestReplicasWithUnissuedIDsAreKeptButHidden(t *testing.T) {
	w := newCluster(t, 3)
	b := w.createBlock(3)
	n := w.nodesWithReplica(b)[0]
	v := n.reg.Storages[0].UUID
	lost := dfs.FirstBlockID + 1000
	w.gaps = [][2]dfs.BlockID{{lost, lost + 100}}
	w.last, w.genStamp = lost+200, w.genStamp+50
	foreign := dfs.Block{ID: lost + 7, GenStamp: w.genStamp, Length: 10} // a block ID that this namespace skipped and never issued
	// A known block, with a generation stamp that this namespace never issued.
	newer := dfs.Block{ID: b.ID, GenStamp: w.genStamp + 1, Length: b.Length}
	count := func() [2]int64 {
		replicas, bytes, _, _ := w.m.ForeignReplicaStats()
		return [2]int64{replicas, bytes}
	}
	n.disks[v][foreign.ID] = protocol.Replica{Block: foreign}
	n.disks[v][b.ID] = protocol.Replica{Block: newer}
	for range 3 {
		w.sendFullReport(n, v)
		w.waitForRepairs()
		require.Equal(t, [2]int64{2, 10 + b.Length}, count())
	}
	require.Len(t, n.disks[v], 2, "both are kept")
	require.Len(t, w.m.ListForeignReplicas(10), 2)
	require.Len(t, w.m.ListForeignReplicas(1), 1)
	_, _, id, stamp := w.m.ForeignReplicaStats()
	require.Equal(t, foreign.ID, id)
	require.Equal(t, newer.GenStamp, stamp)
	require.Len(t, w.blockLocationUUIDs(b.ID), 2, "a replica of another history is no place of the block")
	require.NoError(t, w.m.ProcessIncrementalReport(w.now, n.reg.Node.UUID, []protocol.ReplicaEvent{{Kind: protocol.EventDeleted, Storage: v, Block: foreign}}))
	require.Equal(t, [2]int64{1, b.Length}, count())
	require.NoError(
		t,
		w.m.ProcessIncrementalReport(w.now, n.reg.Node.UUID, []protocol.ReplicaEvent{{Kind: protocol.EventReceived, Storage: v, Block: foreign}}),
	)
	require.Equal(t, [2]int64{2, 10 + b.Length}, count())
	w.stopNodeUntilDeclaredDead(n)
	require.Equal(t, [2]int64{}, count(), "its volume is gone")
}

func TestForeignReplicaIsCountedOncePerStorage(t *testing.T) {
	var f foreignReplicas
	first, second := new(storage), new(storage)
	b := dfs.Block{ID: dfs.StripedBit | 16, Length: 10}
	for _, s := range []*storage{first, second, first} {
		f.add(s, b, dfs.ReplicaFinalized)
	}
	require.Equal(t, []int64{2, 20, 20}, []int64{f.count, f.bytes, f.stripedBytes})
	f.clearStorage(first)
	require.Equal(t, []int64{1, 10, 10}, []int64{f.count, f.bytes, f.stripedBytes})
	require.Len(t, f.storagesWithBlock(b.ID), 1)
	require.Same(t, second, f.storagesWithBlock(b.ID)[0])
}

func TestRedundancyScanSkipsUnissuedBlockIDs(t *testing.T) {
	w := newCluster(t, 4)
	a := w.createBlock(3)
	w.gaps = [][2]dfs.BlockID{{a.ID + 1, a.ID + 1<<30}}
	w.last = a.ID + 1<<30 - 1
	b := w.createBlock(3)
	require.Equal(t, a.ID+1<<30, b.ID)
	w.m.mu.Lock()
	w.m.startRedundancyScan()
	w.m.mu.Unlock()
	ticks := 0
	for w.m.Tick(w.now) {
		ticks++
		require.Less(t, ticks, 100)
	}
	w.stopNodeUntilDeclaredDead(w.nodesWithReplica(b)[0])
	w.waitForRepairs()
	require.Len(t, w.blockLocationUUIDs(b.ID), 3, "a block behind the gap is repaired")
	w.checkInvariants()
}

// ListForeignReplicas returns up to limit replicas whose ID or generation stamp this namespace
// never issued, with their locations.
func (m *Manager) ListForeignReplicas(limit int) (list []protocol.BadBlock) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for s, blocks := range m.foreign.byStorage {
		for _, b := range blocks {
			if len(list) == limit {
				return list
			}
			list = append(list, protocol.BadBlock{Block: b.Block, Nodes: []dfs.DataNodeID{s.node.ID}, Storages: []string{s.Report.UUID}})
		}
	}
	return list
}
