package fleet

import "slices"

// rackSpread is one way to distribute the blocks of a redundancy group over racks, such as 2+1 for
// three replicas.
type rackSpread struct {
	blocks []int   // number of blocks on each rack that has any, in descending order
	share  float64 // fraction of all groups that are distributed in this way
}

// rackDistributions returns the ways in which the NameNode spreads a redundancy group's blocks over
// racks, and how common each is. TestRackSpreadsMatchNameNode compares this with a real cluster.
func (m *clusterModel) rackDistributions() []rackSpread {
	blocks := m.layout.NodesPerStripe()
	threeReplicas := !m.layout.Striped && m.layout.Data == 1 && blocks == 3
	switch {
	case threeReplicas && m.Racks > 2:
		// The third replica goes to the rack of the second, if that rack has another node.
		paired := min(1, 2*float64(m.Nodes-m.Racks)/float64(m.Nodes))
		all := []rackSpread{{[]int{2, 1}, paired}, {[]int{1, 1, 1}, 1 - paired}}
		return slices.DeleteFunc(all, func(s rackSpread) bool { return s.share == 0 })
	case m.hasParityGroupsOnFewRacks() && float64(m.Nodes)-m.nodesPerRack() >= float64(blocks-1):
		return m.enumerateRackDistributions(make([]int, m.Racks-1), m.layout.Data, 1, nil)
	}

	// In all other cases, the blocks are spread over the racks as evenly as possible.
	even := make([]int, min(blocks, m.Racks))
	for i := range blocks {
		even[i%len(even)]++
	}
	return []rackSpread{{even, 1}}
}

// hasParityGroupsOnFewRacks reports whether the cluster uses RAID-5 across nodes with fewer racks
// than blocks per parity group. The NameNode then ensures only that no data block shares the parity
// block's rack.
func (m *clusterModel) hasParityGroupsOnFewRacks() bool {
	return !m.layout.Striped && m.layout.Data > 1 && m.Racks < m.layout.NodesPerStripe()
}

// enumerateRackDistributions adds to spreads every distribution over racks that can result from
// placing a parity group's remaining data blocks on random nodes. blocksPerRack is the placement so
// far, without the parity block's rack, and has the given probability.
func (m *clusterModel) enumerateRackDistributions(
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

	// The next block goes to a rack with a probability in proportion to the rack's free nodes.
	var freeNodes float64
	for _, n := range blocksPerRack {
		freeNodes += max(0, m.nodesPerRack()-float64(n))
	}
	for rack, n := range blocksPerRack {
		if free := m.nodesPerRack() - float64(n); free > 0 {
			blocksPerRack[rack]++
			spreads = m.enumerateRackDistributions(blocksPerRack, remaining-1,
				probability*free/freeNodes, spreads)
			blocksPerRack[rack]--
		}
	}
	return spreads
}

// survivesRackFailure reports whether any one rack can fail without data loss.
func (m *clusterModel) survivesRackFailure() bool {
	return !slices.ContainsFunc(m.rackDistributions(), func(s rackSpread) bool {
		return s.blocks[0] > m.layout.Spare
	})
}
