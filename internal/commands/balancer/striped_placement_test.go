package balancer

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
)

// An internal block moves only to a DataNode that holds no block of its block group, and never to a
// rack that already holds as many blocks of that group as the source's rack.
func TestInternalBlockMoveRespectsPlacement(t *testing.T) {
	p := &plan{nodes: map[string]*dfs.DataNodeInfo{}}
	for _, id := range []string{"a1", "a2", "a3", "b1", "b2", "b3", "c1", "c2"} { // a DataNode's first letter names its rack
		p.nodes[id] = &dfs.DataNodeInfo{DataNodeID: dfs.DataNodeID{UUID: id}, Location: id[:1]}
	}
	at := func(id string) *storageGroup {
		return &storageGroup{node: p.nodes[id], movableBytes: 1 << 30, free: 1 << 30, overThreshold: true}
	}
	it := newMoveDispatcher(&balancer{options: new(options)}, p)
	it.b.MovesPerNode = 1
	held := dfs.BlockWithLocations{Block: dfs.Block{ID: dfs.StripedBit | 32, GenStamp: 7, Length: 3*1024 + 1024 + 5},
		Nodes: []string{"b1", "a1", "a2", "b2", "c1"}, Indices: []byte{4, 1, 0, 2, 3}, Data: 3, CellSize: 1024}
	unit := newCandidateBlock(held, 1)
	require.Equal(t, dfs.Block{ID: held.ID + 1, GenStamp: 7, Length: 1024 + 5}, unit.Block)
	require.EqualValues(t, 2048, newCandidateBlock(held, 0).Length, "parity is as long as unit 0")
	for to, fits := range map[string]bool{"a2": false, "a3": true, "b3": false, "c2": true} {
		require.Equal(t, fits, it.shouldMoveBlock(at("a1"), at(to), unit), to)
	}
	via, _ := it.chooseSendingDataNode(unit, at("c2"))
	require.Equal(t, "a1", via.UUID, "c1 is nearer, but has other bytes")

	held.Indices = nil
	require.Nil(t, newCandidateBlock(held, 1))
}
