package blockmanager

import (
	"slices"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
)

// MovableBlocksQuery selects the blocks of a DataNode that a balancer could move.
type MovableBlocksQuery struct {
	Node    string          // UUID of the DataNode
	Type    dfs.StorageType // selects only replicas on this storage type; 0 selects all
	MinSize int64           // minimum block size in bytes
	// To is the position in the block table at which the scan stops; 0 scans to the end.
	To uint64
}

// AppendMovableBlocks appends to dst the blocks that a balancer could move, with their healthy
// replicas' locations. It scans at most budget blocks from the given position, and returns the
// next position, or 0 at the end. It fails if the DataNode is unknown.
func (m *Manager) AppendMovableBlocks(dst []dfs.BlockWithLocations, q *MovableBlocksQuery, from uint64, budget int) ([]dfs.BlockWithLocations, uint64, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	n := m.registry.nodes[q.Node]
	if n == nil {
		return dst, 0, dfs.Errorf(dfs.IllegalArgument, "Datanode %s not found.", q.Node)
	}
	for range budget {
		id, r := m.replicas.nextRecord(&from)
		if r == nil || q.To > 0 && from > q.To {
			return dst, 0, nil
		}
		if b, ok := m.describeBlockIfMovable(id, n, q); ok {
			dst = append(dst, b)
		}
	}
	return dst, from, nil
}

// ChooseScanRange returns two positions for AppendMovableBlocks: the one that follows the given
// fraction of all blocks, and the end of the table. start is 0 if there are no blocks.
func (m *Manager) ChooseScanRange(fraction float64) (start, end uint64) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	index := &m.replicas.index
	return index.IDAt(int(fraction * float64(index.Len()))), uint64(m.src.LastBlock()) + 1
}

// describeBlockIfMovable returns a block and its locations for the balancer, if DataNode n has a
// healthy replica that can be moved. As in HDFS, an internal block is represented by its whole
// block group.
func (m *Manager) describeBlockIfMovable(id dfs.BlockID, n *node, q *MovableBlocksQuery) (b dfs.BlockWithLocations, ok bool) {
	r := m.replicas.lookupRecord(id)
	if r == nil || r.flags&(flagOpen|flagRepair) != 0 || !m.replicas.hasReplicaOnNode(r, n) {
		return b, false
	}
	s, block := m.loadPlannerBlock(id)
	if block == nil {
		return b, false
	}
	isKept := func(r planner.Replica) bool { return r.State.IsReadable() && r.State != planner.Excess }
	i := slices.IndexFunc(block.Replicas, func(r planner.Replica) bool {
		return r.Node == &n.Node && isKept(r) && r.FullyReported && (q.Type == 0 || r.Report.Type == q.Type)
	})
	b.Block = block.Block
	if s.EC != nil {
		b.Block = s.EC.Group
		b.Data, b.CellSize = s.EC.Policy.Data, s.EC.Policy.CellSize
	}
	if i < 0 || b.Length < q.MinSize {
		return b, false
	}
	isTarget := func(to *planner.Node) bool { return s.CanMove(block, block.Replicas[i].Volume, to) }
	isSettled := block.Count(planner.Live) == 1 && !block.Leaving && !block.IsDeleted()
	if s.Tolerance() > 0 && !(isSettled && slices.ContainsFunc(m.cluster.Nodes, isTarget)) {
		return b, false
	}
	for _, part := range s.Blocks {
		for _, r := range part.Replicas {
			if part.ID.Group() != b.ID || !isKept(r) {
				continue
			}
			b.Nodes = append(b.Nodes, r.Node.ID.UUID)
			b.Storages = append(b.Storages, r.Report.UUID)
			b.Types = append(b.Types, r.Report.Type)
			if s.EC != nil {
				b.Indices = append(b.Indices, byte(part.ID.Index()))
			}
		}
	}
	return b, true
}

// balancerBandwidth is the bandwidth limit that an administrator has set for balancer moves.
type balancerBandwidth struct {
	bytesPerSecond int64
	version        int // number of times that the limit was set
}

// SetBalancerBandwidth sends a new limit to each DataNode with its next heartbeat.
func (m *Manager) SetBalancerBandwidth(bytesPerSecond int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.bandwidth = balancerBandwidth{bytesPerSecond, m.bandwidth.version + 1}
}
