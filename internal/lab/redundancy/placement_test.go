package redundancy

import (
	"math/bits"
	"testing"

	"redoubt/internal/test/property"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func newBlockOnNodes(userBytes int64, nodes ...int) placedBlock {
	b := placedBlock{userBytes: userBytes}
	for _, n := range nodes {
		b.replicas = append(b.replicas, location{node: n})
	}
	return b
}

func TestLostBytesOfEachKindOfStripe(t *testing.T) {
	replicated := stripe{blocks: []placedBlock{newBlockOnNodes(10, 0, 1)}}
	parityGroup := stripe{parity: 1, blocks: []placedBlock{newBlockOnNodes(10, 0), newBlockOnNodes(20, 1), newBlockOnNodes(0, 2)}}
	blockGroup := parityGroup
	blockGroup.interleaved = true
	for name, c := range map[string]struct {
		stripe stripe
		arrays bool
		failed []location
		want   int64
	}{
		"one of two replicas":      {replicated, false, []location{{0, 0}}, 0},
		"another disk of its node": {replicated, false, []location{{0, 0}, {1, 1}}, 0},
		"both replicas":            {replicated, false, []location{{0, 0}, {1, 0}}, 10},
		"one disk of each array":   {replicated, true, []location{{0, 0}, {1, 0}}, 0},
		"two disks of each array":  {replicated, true, []location{{0, 1}, {0, 2}, {1, 1}, {1, 2}}, 10},
		"one data block":           {parityGroup, false, []location{{1, 0}}, 0},
		"a data block and parity":  {parityGroup, false, []location{{1, 0}, {2, 0}}, 20},
		"two internal blocks":      {blockGroup, false, []location{{1, 0}, {2, 0}}, 30},
	} {
		p := placement{nodes: 3, racks: 3, disksPerNode: 3, arrays: c.arrays, stripes: []stripe{c.stripe}}
		assert.Equal(t, c.want, p.lostBytes(c.failed), name)
	}
}

// On a cluster that is small enough to try every combination of failures, the average of their
// losses must equal the computed expectation.
func TestExpectedLossEqualsAverageOverAllCombinations(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		p := placement{nodes: rapid.IntRange(1, 4).Draw(t, "nodes"), disksPerNode: 3, arrays: rapid.Bool().Draw(t, "arrays")}
		p.racks = rapid.IntRange(1, p.nodes).Draw(t, "racks")
		replica := rapid.Custom(func(t *rapid.T) location {
			return location{rapid.IntRange(0, p.nodes-1).Draw(t, "node"), rapid.IntRange(0, 2).Draw(t, "disk")}
		})
		for range rapid.IntRange(1, 3).Draw(t, "stripes") {
			s := stripe{parity: rapid.IntRange(0, 2).Draw(t, "parity"), interleaved: rapid.Bool().Draw(t, "interleaved")}
			for range s.parity + rapid.IntRange(1, 2).Draw(t, "data blocks") {
				s.blocks = append(s.blocks, placedBlock{
					userBytes: rapid.Int64Range(1, 9).Draw(t, "bytes"),
					replicas:  rapid.SliceOfN(replica, 1, 3).Draw(t, "replicas"),
				})
			}
			p.stripes = append(p.stripes, s)
		}
		got, err := p.expectedLoss()
		require.NoError(t, err)
		require.InDeltaSlice(t, bruteForceAverageLoss(&p, p.nodes*3, func(l location) int { return l.node*3 + l.disk }), got.Disks, 1e-9)
		require.InDeltaSlice(t, bruteForceAverageLoss(&p, p.nodes, func(l location) int { return l.node }), got.Nodes, 1e-9)
		require.InDeltaSlice(t, bruteForceAverageLoss(&p, p.racks, func(l location) int { return l.node % p.racks }), got.Racks, 1e-9)
	})
}

// bruteForceAverageLoss returns, at index n-1, the mean fraction of data lost over all combinations
// of n failed disks, nodes or racks.
func bruteForceAverageLoss(p *placement, components int, componentOf func(location) int) []float64 {
	sum, count := make([]float64, components), make([]float64, components)
	for set := uint(1); set < 1<<components; set++ {
		var failed []location
		for i := range p.nodes * p.disksPerNode {
			if l := (location{i / p.disksPerNode, i % p.disksPerNode}); set>>componentOf(l)&1 == 1 {
				failed = append(failed, l)
			}
		}
		sum[bits.OnesCount(set)-1] += float64(p.lostBytes(failed)) / float64(p.userBytes())
		count[bits.OnesCount(set)-1]++
	}
	for i := range sum {
		sum[i] /= count[i]
	}
	return sum
}
