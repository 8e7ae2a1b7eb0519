package namenode

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
)

// DataLossRisk describes the data that would be lost if one DataNode failed now and no down
// DataNode came back.
type DataLossRisk struct {
	// Node is the DataNode whose failure would lose the blocks. It is "" for blocks that exist only
	// on down DataNodes.
	Node   string
	Blocks int // file blocks that would be lost
	Bytes  int64
	Files  []string // a sample of the affected files
}

// maxRiskFiles is the maximum number of files that a DataLossRisk names.
const maxRiskFiles = 5

// DataLossRisks returns the DataNodes whose failure would lose data now: down DataNodes first,
// then by descending block count. It examines at most limit blocks, and also reports whether it saw
// every block at risk. Blocks with replication 1 count only if their DataNode is down, because
// their owners accepted that risk.
func (v *healthView) DataLossRisks(limit int) (list []DataLossRisk, complete bool) {
	byNode := map[string]*DataLossRisk{}
	addRisk := func(addr string, blocks ...dfs.BlockID) {
		for _, id := range blocks {
			v.addDataLossRiskLocked(byNode, addr, id)
		}
	}

	visited := map[dfs.BlockID]bool{} // parity groups already examined, by parity block ID
	complete = true
	examineBlock := func(id dfs.BlockID) bool {
		v.nsMu.RLock()
		defer v.nsMu.RUnlock()
		b, ok := v.ns.Block(id.Group())
		key := cmp.Or(b.Group, id.Group())
		if !ok || visited[key] {
			return true
		}

		visited[key] = true
		v.forEachNodeCriticalToBlockLocked(id.Group(), &b, addRisk)
		limit--
		complete = limit > 0
		return complete
	}
	for _, filter := range []blockmanager.BlockFilter{
		blockmanager.FilterDownRisk,
		blockmanager.FilterDegraded,
		blockmanager.FilterHighestPriority,
		blockmanager.FilterRepairing,
	} {
		if complete {
			v.forEachBlockMatchingFilter(filter, 0, examineBlock)
		}
	}

	list = []DataLossRisk{}
	for _, risk := range byNode {
		list = append(list, *risk)
	}
	slices.SortFunc(list, func(a, b DataLossRisk) int {
		if a.Node == "" || b.Node == "" {
			return cmp.Compare(a.Node, b.Node)
		}
		return cmp.Or(b.Blocks-a.Blocks, cmp.Compare(a.Node, b.Node))
	})
	return list, complete
}

// forEachNodeCriticalToBlockLocked calls visit for each DataNode whose failure would lose the block
// b with the given ID, or other blocks of its parity group. The address is "" for blocks that
// depend on down DataNodes.
func (v *healthView) forEachNodeCriticalToBlockLocked(
	id dfs.BlockID, b *op.BlockInfo, visit func(nodeAddr string, blocks ...dfs.BlockID),
) {
	switch {
	case b.EC != nil:
		forEachNodeCriticalToBlockGroup(&protocol.BlockHealth{
			Block:    b.Block,
			Complete: true,
			EC:       b.EC,
			Replicas: v.blocks.AppendReplicaHealth(nil, id),
		}, visit)
	case b.Group != 0:
		v.forEachNodeCriticalToParityGroupLocked(b.Group, visit)
	default:
		replicas := v.blocks.AppendReplicaHealth(nil, id)
		if isReadableOnlyOnDownNodes(replicas) {
			visit("", id)
		} else if addr := soleAvailableReplicaAddr(replicas); addr != "" {
			visit(addr, id)
		}
	}
}

// forEachNodeCriticalToParityGroupLocked examines a parity group that has already lost a block.
// It calls visit for each DataNode that has the only replica of another block of the group, because
// the parity could not restore that one.
func (v *healthView) forEachNodeCriticalToParityGroupLocked(
	parity dfs.BlockID, visit func(nodeAddr string, blocks ...dfs.BlockID),
) {
	group, ok := v.ns.LookupParityGroup(parity)
	if !ok {
		return
	}

	var unavailable, down []dfs.BlockID // down lists the blocks that only down DataNodes have
	soleCopies := map[string][]dfs.BlockID{}
	blocks := []dfs.BlockID{parity}
	for _, member := range group.Members {
		blocks = append(blocks, member.Block.ID)
	}
	for _, id := range blocks {
		replicas := v.blocks.AppendReplicaHealth(nil, id)
		if len(nodesWithReadableReplica(replicas)) == 0 {
			unavailable = append(unavailable, id)
		} else if addr := soleAvailableReplicaAddr(replicas); addr != "" {
			soleCopies[addr] = append(soleCopies[addr], id)
		} else if len(nodesWithReadableReplica(dropReplicasOnDownNodes(replicas))) == 0 {
			down = append(down, id)
		}
	}

	switch {
	case len(unavailable)+len(down) == 0:
		return
	case len(unavailable) > 1: // those are lost already
		visit("", down...)
		unavailable, down = nil, nil
	case len(unavailable)+len(down) > 1:
		visit("", append(down, unavailable...)...)
		return
	}
	for addr, ids := range soleCopies {
		visit(addr, slices.Concat(ids, unavailable, down)...)
	}
}

// soleAvailableReplicaAddr returns the address of the only running DataNode with a readable
// replica, or "" if there are several or none.
func soleAvailableReplicaAddr(replicas []protocol.ReplicaHealth) string {
	replicas = dropReplicasOnDownNodes(replicas)
	if len(nodesWithReadableReplica(replicas)) != 1 {
		return ""
	}
	i := slices.IndexFunc(replicas, func(r protocol.ReplicaHealth) bool { return r.Condition.IsReadable() })
	return replicas[i].Node.TransferAddr()
}

// addDataLossRiskLocked records that a file's block depends on the DataNode at addr alone.
func (v *healthView) addDataLossRiskLocked(byNode map[string]*DataLossRisk, addr string, id dfs.BlockID) {
	b, ok := v.ns.Block(id)
	if !ok || b.Kind != protocol.BlockOfFile {
		return
	}

	risk := byNode[addr]
	if risk == nil {
		risk = &DataLossRisk{Node: addr}
		byNode[addr] = risk
	}
	risk.Blocks++
	risk.Bytes += b.Length

	if len(risk.Files) == maxRiskFiles {
		return
	}
	if file, ok := v.blockPathLocked(&b); ok && !slices.Contains(risk.Files, file) {
		risk.Files = append(risk.Files, file)
	}
}

// describeDownRisk says what the DataNodes that are down mean for the blocks, and when their repair
// starts. It returns "" if no block is affected.
func describeDownRisk(stats *blockmanager.Stats) string {
	if stats.Nodes.Down == 0 {
		return ""
	}

	var costs []string
	for _, cost := range []struct {
		n         int64
		one, many string
	}{
		{stats.DownRisk.Lost, "1 block is unreadable", "%d blocks are unreadable"},
		{stats.DownRisk.Last, "1 block has one replica left", "%d blocks have one replica left"},
		{
			stats.DownRisk.Degraded,
			"1 block has to be reconstructed from parity",
			"%d blocks have to be reconstructed from parity",
		},
		{stats.DownRisk.Reduced, "1 block has fewer replicas", "%d blocks have fewer replicas"},
	} {
		if cost.n == 1 {
			costs = append(costs, cost.one)
		} else if cost.n > 1 {
			costs = append(costs, fmt.Sprintf(cost.many, cost.n))
		}
	}
	if len(costs) == 0 {
		return ""
	}

	text := "1 DataNode is down, so "
	if stats.Nodes.Down != 1 {
		text = fmt.Sprintf("%d DataNodes are down, so ", stats.Nodes.Down)
	}
	text += strings.Join(costs, ", and ")
	if stats.DownRisk.CountRepairable() > 0 && stats.Nodes.RepairDelay > 0 {
		text += fmt.Sprintf("; repairs start in %v", stats.Nodes.RepairDelay)
	}
	return text
}

func isReadableOnlyOnDownNodes(replicas []protocol.ReplicaHealth) bool {
	return len(nodesWithReadableReplica(dropReplicasOnDownNodes(replicas))) == 0 &&
		len(nodesWithReadableReplica(replicas)) > 0
}
