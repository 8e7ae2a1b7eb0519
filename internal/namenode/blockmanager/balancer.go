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
	// cursor is nil until the scan has begun.
	cursor *replicaCursor
	last   dfs.BlockID // the block at which the scan of the first storage is repeated no further
}

// AppendMovableBlocks appends to dst the blocks that a balancer could move, with their healthy
// replicas' locations. It examines the next budget replicas of the DataNode, and reports whether
// more remain. The first call starts at a random replica, so that successive queries differ. It
// fails if the DataNode is unknown.
func (m *Manager) AppendMovableBlocks(
	dst []dfs.BlockWithLocations, q *MovableBlocksQuery, budget int,
) (_ []dfs.BlockWithLocations, more bool, err error) {
	m.mu.RLock()
	defer m.mu.RUnlock()

	n := m.registry.nodes[q.Node]
	if n == nil {
		return dst, false, dfs.Errorf(dfs.IllegalArgument, "Datanode %s not found.", q.Node)
	}
	if len(n.storages) == 0 {
		return dst, false, nil
	}

	// The scan begins and ends in the same storage, which is therefore listed twice.
	if q.cursor == nil {
		first := m.nextRandom() % uint64(len(n.storages))
		q.last = n.storages[first].replicas.pick(m.nextRandom())
		q.cursor = &replicaCursor{
			storages: slices.Concat(n.storages[first:], n.storages[:first+1]),
			after:    q.last,
		}
	}

	for range budget {
		id := q.cursor.next()
		if id == 0 || (len(q.cursor.storages) == 1 && id > q.last) {
			return dst, false, nil
		}
		if b, ok := m.describeBlockIfMovable(id, n, q); ok {
			dst = append(dst, b)
		}
	}
	return dst, true, nil
}

// describeBlockIfMovable returns a block and its locations for the balancer, if DataNode n has a
// healthy replica that can be moved. As in HDFS, an internal block is represented by its whole
// block group.
func (m *Manager) describeBlockIfMovable(
	id dfs.BlockID, n *node, q *MovableBlocksQuery,
) (movable dfs.BlockWithLocations, ok bool) {
	record := m.replicas.lookupRecord(id)
	if record == nil || record.flags&(flagOpen|flagRepair) != 0 || !m.replicas.hasReplicaOnNode(record, n) {
		return movable, false
	}

	stripe, block := m.loadPlannerBlock(id)
	if block == nil {
		return movable, false
	}

	isKept := func(r planner.Replica) bool { return r.State.IsReadable() && r.State != planner.Excess }
	i := slices.IndexFunc(block.Replicas, func(r planner.Replica) bool {
		return r.Node == &n.Node && isKept(r) && r.FullyReported && (q.Type == 0 || r.Report.Type == q.Type)
	})

	movable.Block = block.Block
	if stripe.EC != nil {
		movable.Block = stripe.EC.Group
		movable.Data, movable.CellSize = stripe.EC.Policy.Data, stripe.EC.Policy.CellSize
	}
	if i < 0 || movable.Length < q.MinSize {
		return movable, false
	}

	// A block of a group may move only if it is settled, and the planner accepts some target.
	isTarget := func(to *planner.Node) bool { return stripe.CanMove(block, block.Replicas[i].Volume, to) }
	isSettled := block.Count(planner.Live) == 1 && !block.Leaving && !block.IsDeleted()
	if stripe.Tolerance() > 0 && !(isSettled && slices.ContainsFunc(m.cluster.Nodes, isTarget)) {
		return movable, false
	}

	for _, part := range stripe.Blocks {
		for _, r := range part.Replicas {
			if part.ID.Group() != movable.ID || !isKept(r) {
				continue
			}
			movable.Nodes = append(movable.Nodes, r.Node.ID.UUID)
			movable.Storages = append(movable.Storages, r.Report.UUID)
			movable.Types = append(movable.Types, r.Report.Type)
			if stripe.EC != nil {
				movable.Indices = append(movable.Indices, byte(part.ID.Index()))
			}
		}
	}
	return movable, true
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
