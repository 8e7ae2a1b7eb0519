package raidgroup

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
)

// lengthOnlyNamespace is a fake namespace that knows only block lengths.
type lengthOnlyNamespace map[dfs.BlockID]int64

func (l lengthOnlyNamespace) Block(id dfs.BlockID) (protocol.BlockMeta, bool) {
	n, ok := l[id]
	return protocol.BlockMeta{Length: n}, ok
}
func (lengthOnlyNamespace) Group(dfs.BlockID) (protocol.ParityGroup, bool) {
	return protocol.ParityGroup{}, false
}

// Of the blocks waiting for a parity group, the one closest to the target length is taken first,
// and the skipped ones stay queued.
func TestGroupsPreferSimilarLengths(t *testing.T) {
	require.True(t, haveSimilarBlockLengths([]dfs.Block{{Length: 110}, {Length: 100}, {Length: 90}}))
	require.False(t, haveSimilarBlockLengths([]dfs.Block{{Length: 110}, {Length: 100}, {Length: 80}}))
	require.True(t, haveSimilarBlockLengths(nil))
	src := lengthOnlyNamespace{}
	g := &Groups{log: src}
	rng := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		b := &ungroupedBlockBucket{}
		clear(src)
		for range 1 + rng.IntN(2*maxLengthProbes) {
			id := dfs.BlockID(len(src) + 1)
			src[id] = rng.Int64N(1000)
			b.ids.Push(id)
		}
		n, like := b.ids.Len(), rng.Int64N(1000)
		most := g.longestQueuedBlockLength([]*ungroupedBlockBucket{b})
		off := func(i int) int64 { return max(src[b.ids.At(i)]-like, like-src[b.ids.At(i)]) }
		best := off(0)
		for i := range min(n, maxLengthProbes) {
			best = min(best, off(i))
			require.LessOrEqual(t, src[b.ids.At(i)], most)
		}
		g.moveClosestLengthBlockFirst(b, like)
		require.Equal(t, best, off(0))
		require.Equal(t, n, b.ids.Len())
		seen := map[int64]bool{}
		for i := range n {
			seen[int64(b.ids.At(i))] = true
		}
		require.Len(t, seen, n, "none is lost")
	}
}

// The DataNodes reserved for a new block are released after a timeout if the block is never
// allocated.
func TestReservationsExpire(t *testing.T) {
	g := New(Config{}, &planner.Cluster{}, 1, lengthOnlyNamespace{}, nil)
	host, data := &planner.Node{}, &planner.Node{}
	now := time.Unix(1e9, 0)
	g.cluster.Now = now
	for range 5 {
		g.ReservePlacement(host, data, 4)
	}
	require.Len(t, g.reservations.unbound, 5)
	require.Equal(t, 5, g.nodes.stateOf(host).findUngroupedBlockQueue(4).total)
	g.cluster.Now = now.Add(reservationTimeout + time.Second)
	g.ReservePlacement(host, data, 4)
	require.Len(t, g.reservations.unbound, 1)
	require.Equal(t, 1, g.nodes.stateOf(host).findUngroupedBlockQueue(4).total)
}
