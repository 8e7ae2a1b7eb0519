package fleet

import "slices"

// rackSpread is one way to distribute the blocks of a group over racks.
type rackSpread struct {
	blocks []int   // number of blocks on each rack that has any, in descending order
	share  float64 // fraction of all groups that are distributed in this way
}

// rackSpreads returns how the NameNode distributes groups over racks.
// TestRackSpreadsMatchNameNode compares it with a live cluster.
func (m *clusterModel) rackSpreads() []rackSpread {
	blocks := m.layout.NodesPerStripe()
	switch {
	case !m.layout.Striped && m.layout.Data == 1 && blocks == 3 && m.Racks > 2:
		// The third replica goes to the rack of the second, if that rack has another node.
		paired := min(1, 2*float64(m.Nodes-m.Racks)/float64(m.Nodes))
		all := []rackSpread{{[]int{2, 1}, paired}, {[]int{1, 1, 1}, 1 - paired}}
		return slices.DeleteFunc(all, func(s rackSpread) bool { return s.share == 0 })
	case m.hasParityGroupsOnFewRacks() && float64(m.Nodes)-m.nodesPerRack() >= float64(blocks-1):
		return m.appendRandomSpreads(make([]int, m.Racks-1), m.layout.Data, 1, nil)
	}
	even := make([]int, min(blocks, m.Racks))
	for i := range blocks {
		even[i%len(even)]++
	}
	return []rackSpread{{even, 1}}
}

// hasParityGroupsOnFewRacks reports whether RAID-5 across nodes lacks a rack for each block. The
// NameNode then only keeps the data blocks off the rack of the parity block.
func (m *clusterModel) hasParityGroupsOnFewRacks() bool {
	return !m.layout.Striped && m.layout.Data > 1 && m.Racks < m.layout.NodesPerStripe()
}

// appendRandomSpreads adds to spreads each way in which the remaining data blocks can fall on the
// racks of random nodes. blocksPerRack is the placement so far, without the parity block's rack,
// and has the given probability.
func (m *clusterModel) appendRandomSpreads(
	blocksPerRack []int, remaining int, probability float64, spreads []rackSpread,
) []rackSpread {
	if remaining == 0 {
		blocks := slices.DeleteFunc(append([]int{1}, blocksPerRack...), func(n int) bool { return n == 0 })
		slices.SortFunc(blocks, func(a, b int) int { return b - a })
		i := slices.IndexFunc(spreads, func(s rackSpread) bool {
			return slices.Equal(s.blocks, blocks)
		})
		if i < 0 {
			return append(spreads, rackSpread{blocks, probability})
		}
		spreads[i].share += probability
		return spreads
	}
	var freeNodes float64
	for _, n := range blocksPerRack {
		freeNodes += max(0, m.nodesPerRack()-float64(n))
	}
	for rack, n := range blocksPerRack {
		if free := m.nodesPerRack() - float64(n); free > 0 {
			blocksPerRack[rack]++
			spreads = m.appendRandomSpreads(blocksPerRack, remaining-1, probability*free/freeNodes, spreads)
			blocksPerRack[rack]--
		}
	}
	return spreads
}

// survivesRack reports whether no rack holds more blocks of a group than the group can lose.
func (m *clusterModel) survivesRack() bool {
	return !slices.ContainsFunc(m.rackSpreads(), func(s rackSpread) bool {
		return s.blocks[0] > m.layout.Spare
	})
}
