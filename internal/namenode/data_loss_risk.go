package namenode

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/protocol"
)

// DataLossRisk describes the data that would be lost if one DataNode failed now and no stale
// DataNode came back.
type DataLossRisk struct {
	// Node is the DataNode whose failure would lose the blocks. It is "" for blocks that exist only
	// on stale DataNodes.
	Node   string
	Blocks int // file blocks that would be lost
	Bytes  int64
	Files  []string // a sample of the affected files
}

// maxRiskFiles is the maximum number of files that a DataLossRisk names.
const maxRiskFiles = 5

// DataLossRisks returns the DataNodes whose failure would lose data now: stale DataNodes first,
// then by descending block count. It examines at most limit blocks, and also reports whether it saw
// every block at risk. Blocks with replication 1 count only if their DataNode is stale, because
// their owners accepted that risk.
func (v *healthView) DataLossRisks(limit int) (list []DataLossRisk, complete bool) {
	list, byNode := []DataLossRisk{}, map[string]*DataLossRisk{}
	lost := func(addr string, blocks ...dfs.BlockID) {
		for _, id := range blocks {
			v.addDataLossRiskLocked(byNode, addr, id)
		}
	}
	visited := map[dfs.BlockID]bool{} // parity groups already examined, by parity block ID
	complete = true
	seen := func(id dfs.BlockID) bool {
		v.nsMu.RLock()
		defer v.nsMu.RUnlock()
		id = id.Group()
		b, ok := v.ns.Block(id)
		key := cmp.Or(b.Group, id)
		if !ok || visited[key] {
			return true
		}
		visited[key] = true
		if b.EC != nil {
			forEachNodeCriticalToBlockGroup(
				&protocol.BlockHealth{Block: b.Block, Complete: true, EC: b.EC, Replicas: v.blocks.AppendReplicaHealth(nil, id)},
				lost,
			)
		} else if b.Group != 0 {
			v.forEachNodeCriticalToParityGroupLocked(b.Group, lost)
		} else if replicas := v.blocks.AppendReplicaHealth(nil, id); isReadableOnlyOnStaleNodes(replicas) {
			lost("", id)
		} else if at := soleNonStaleReplicaAddr(replicas); at != "" {
			lost(at, id)
		}
		limit--
		complete = limit > 0
		return complete
	}
	for _, lack := range []blockmanager.BlockFilter{
		blockmanager.FilterStaleRisk, blockmanager.FilterDegraded, blockmanager.FilterHighestPriority, blockmanager.FilterRepairing,
	} {
		if complete {
			v.forEachBlockMatchingFilter(lack, 0, seen)
		}
	}
	for _, r := range byNode {
		list = append(list, *r)
	}
	slices.SortFunc(list, func(a, b DataLossRisk) int {
		if a.Node == "" || b.Node == "" {
			return cmp.Compare(a.Node, b.Node)
		}
		return cmp.Or(b.Blocks-a.Blocks, cmp.Compare(a.Node, b.Node))
	})
	return list, complete
}

// forEachNodeCriticalToParityGroupLocked examines a parity group that has already lost a block.
// It calls visit for each DataNode that has the only replica of another block of the group, because
// the parity could not restore that one.
func (v *healthView) forEachNodeCriticalToParityGroupLocked(parity dfs.BlockID, visit func(nodeAddr string, blocks ...dfs.BlockID)) {
	g, ok := v.ns.LookupParityGroup(parity)
	if !ok {
		return
	}
	var unavailable, stale []dfs.BlockID // stale lists the blocks that only stale DataNodes have
	alone := map[string][]dfs.BlockID{}
	blocks := []dfs.BlockID{parity}
	for _, m := range g.Members {
		blocks = append(blocks, m.Block.ID)
	}
	for _, id := range blocks {
		replicas := v.blocks.AppendReplicaHealth(nil, id)
		if len(nodesWithReadableReplica(replicas)) == 0 {
			unavailable = append(unavailable, id)
		} else if at := soleNonStaleReplicaAddr(replicas); at != "" {
			alone[at] = append(alone[at], id)
		} else if len(nodesWithReadableReplica(replicasOnNonStaleNodes(replicas))) == 0 {
			stale = append(stale, id)
		}
	}
	switch {
	case len(unavailable)+len(stale) == 0:
		return
	case len(unavailable) > 1: // those are lost already
		visit("", stale...)
		unavailable, stale = nil, nil
	case len(unavailable)+len(stale) > 1:
		visit("", append(stale, unavailable...)...)
		return
	}
	for at, more := range alone {
		visit(at, slices.Concat(more, unavailable, stale)...)
	}
}

// soleNonStaleReplicaAddr returns the address of the only non-stale DataNode with a readable
// replica, or "" if there are several or none.
func soleNonStaleReplicaAddr(replicas []protocol.ReplicaHealth) string {
	replicas = replicasOnNonStaleNodes(replicas)
	if len(nodesWithReadableReplica(replicas)) != 1 {
		return ""
	}
	return replicas[slices.IndexFunc(replicas, func(r protocol.ReplicaHealth) bool { return r.Condition.IsReadable() })].Node.TransferAddr()
}

// addDataLossRiskLocked records that a file's block depends on the DataNode at addr alone.
func (v *healthView) addDataLossRiskLocked(byNode map[string]*DataLossRisk, addr string, id dfs.BlockID) {
	b, ok := v.ns.Block(id)
	if !ok || b.Kind != protocol.BlockOfFile {
		return
	}
	r := byNode[addr]
	if r == nil {
		r = &DataLossRisk{Node: addr}
		byNode[addr] = r
	}
	r.Blocks++
	r.Bytes += b.Length
	if len(r.Files) == maxRiskFiles {
		return
	}
	if file, ok := v.blockPathLocked(&b); ok && !slices.Contains(r.Files, file) {
		r.Files = append(r.Files, file)
	}
}

// describeStaleRisk counts the blocks that are missing or at risk unless the stale DataNodes
// return. It returns "" if there are none.
func describeStaleRisk(s *blockmanager.Stats) string {
	if s.Nodes.Stale == 0 {
		return ""
	}
	var costs []string
	for _, c := range []struct {
		n         int64
		one, many string
	}{
		{s.StaleRisk.Lost, "1 block is missing", "%d blocks are missing"},
		{s.StaleRisk.Last, "1 block has one replica left", "%d blocks have one replica left"},
		{s.StaleRisk.Degraded, "1 block has to be reconstructed from parity", "%d blocks have to be reconstructed from parity"},
	} {
		if c.n == 1 {
			costs = append(costs, c.one)
		} else if c.n > 1 {
			costs = append(costs, fmt.Sprintf(c.many, c.n))
		}
	}
	if len(costs) == 0 {
		return ""
	}
	who := "1 DataNode is stale. If it is dead, "
	if s.Nodes.Stale != 1 {
		who = fmt.Sprintf("%d DataNodes are stale. If they are dead, ", s.Nodes.Stale)
	}
	return who + strings.Join(costs, ", and ")
}

func isReadableOnlyOnStaleNodes(replicas []protocol.ReplicaHealth) bool {
	return len(nodesWithReadableReplica(replicasOnNonStaleNodes(replicas))) == 0 && len(nodesWithReadableReplica(replicas)) > 0
}
