package balancer

import (
	"cmp"
	"math"
	"slices"
	"time"

	"redoubt/dfs"
)

// storageGroup is all storages of one storage type on a DataNode, like HDFS's StorageGroup. It is
// balanced against the groups of the same type on other DataNodes.
type storageGroup struct {
	node        *dfs.DataNodeInfo
	storageType dfs.StorageType
	capacity    int64
	used        int64
	free        int64 // free space in bytes
	// deviation is the storage group's utilization minus the cluster average, in percentage points.
	deviation float64
	// movableBytes is the bytes that the storage group may send or receive to reach average
	// utilization.
	movableBytes int64
	// overThreshold is true if utilization differs from the cluster average by more than the
	// -threshold option. A block moves only if its source or its target is over the threshold.
	overThreshold bool

	// These fields are used only if blocks move off this storage group. blocks holds the blocks
	// that can move. seen holds every block that the getBlocks RPC has returned, and emptyFetches
	// counts its consecutive responses without a new block.
	blocks       []*candidateBlock
	seen         map[dfs.BlockID]bool
	emptyFetches int
}

// plan lists the storages that should send and receive blocks in one balancer iteration.
type plan struct {
	nodes   map[string]*dfs.DataNodeInfo // DataNodes with recent heartbeats, by UUID
	sources []*storageGroup              // storage groups above average utilization, fullest first
	targets []*storageGroup              // storage groups below average utilization, emptiest first
	// bytesLeftToMove is how many bytes must move for the cluster to be balanced.
	bytesLeftToMove int64
	// bytesToMove is how many bytes this iteration should move.
	bytesToMove int64
}

// movableTypes are the storage types that are balanced. RAM_DISK and PROVIDED are excluded.
var movableTypes = []dfs.StorageType{dfs.StorageDisk, dfs.StorageSSD, dfs.StorageArchive, dfs.StorageNVDIMM}

// newBalancingPlan picks sources and targets by comparing each DataNode's utilization with the
// average.
func newBalancingPlan(reports []dfs.DataNodeStorageReport, o *options) *plan {
	reports = dropStaleDataNodes(reports, o.Heartbeat)
	p := &plan{nodes: map[string]*dfs.DataNodeInfo{}}
	for i := range reports {
		p.nodes[reports[i].Node.UUID] = &reports[i].Node
	}

	// Each storage type is balanced against its own average.
	for _, storageType := range movableTypes {
		var groups []*storageGroup
		var capacity, used float64
		for i := range reports {
			if g := o.newStorageGroup(&reports[i], storageType); g != nil {
				groups = append(groups, g)
				capacity += float64(g.capacity)
				used += float64(g.used)
			}
		}
		p.classifySourcesAndTargets(groups, 100*used/capacity, o)
	}

	byDistance := func(a, b *storageGroup) int {
		return cmp.Compare(math.Abs(b.deviation), math.Abs(a.deviation))
	}
	slices.SortStableFunc(p.sources, byDistance)
	slices.SortStableFunc(p.targets, byDistance)
	return p
}

// maxMissedHeartbeats is how many heartbeats a DataNode may miss before the balancer ignores it.
// The NameNode still lists it as live, but it accepts no blocks and its reported usage is stale.
const maxMissedHeartbeats = 10

// dropStaleDataNodes removes the reports of DataNodes that are probably dead.
func dropStaleDataNodes(reports []dfs.DataNodeStorageReport, heartbeat time.Duration) []dfs.DataNodeStorageReport {
	last := int64(0) // latest heartbeat time, by the NameNode's clock
	for i := range reports {
		last = max(last, reports[i].Node.LastUpdate)
	}
	return slices.DeleteFunc(reports, func(r dfs.DataNodeStorageReport) bool {
		return last-r.Node.LastUpdate > maxMissedHeartbeats*heartbeat.Milliseconds()
	})
}

// newStorageGroup sums a DataNode's storages of one type. It returns nil if they take no part in
// balancing, for example because the DataNode is excluded or decommissioning.
func (o *options) newStorageGroup(report *dfs.DataNodeStorageReport, storageType dfs.StorageType) *storageGroup {
	included := len(o.include) == 0 || o.include.contains(&report.Node)
	if report.Node.Admin != dfs.AdminNormal || o.exclude.contains(&report.Node) || !included {
		return nil
	}

	group := &storageGroup{node: &report.Node, storageType: storageType, seen: map[dfs.BlockID]bool{}}
	for _, storage := range report.Storages {
		if storage.Type != storageType || storage.Failed {
			continue
		}
		group.capacity += storage.Capacity
		group.free += storage.Remaining
		if o.byPool {
			group.used += storage.PoolUsed
		} else {
			group.used += storage.Used
		}
	}

	if group.capacity <= 0 {
		return nil
	}
	return group
}

// classifySourcesAndTargets divides storage groups into over- and under-utilized ones.
func (p *plan) classifySourcesAndTargets(groups []*storageGroup, avgUsedPercent float64, o *options) {
	// excessBytes and deficitBytes are the total bytes by which the over- and under-utilized
	// storages exceed the threshold.
	var excessBytes, deficitBytes int64
	// sum holds the movable bytes by class: over and under are beyond the threshold, while above
	// and below are within it.
	var sum struct{ over, above, under, below int64 }
	for _, group := range groups {
		group.deviation = 100*float64(group.used)/float64(group.capacity) - avgUsedPercent
		group.overThreshold = math.Abs(group.deviation) > o.threshold
		bytes := func(percent float64) int64 { return int64(percent * float64(group.capacity) / 100) }
		beyond := int64(0)
		if group.overThreshold {
			beyond = max(1, bytes(math.Abs(group.deviation)-o.threshold))
		}
		group.movableBytes = min(bytes(math.Abs(group.deviation)), o.MaxMove)

		if group.deviation > 0 {
			excessBytes += beyond
			if len(o.source) > 0 && !o.source.contains(group.node) {
				continue
			}
			p.sources = append(p.sources, group)
			addMovableBytesToTotals(group, &sum.over, &sum.above)
			continue
		}

		deficitBytes += beyond
		group.movableBytes = min(group.movableBytes, group.free)
		p.targets = append(p.targets, group)
		addMovableBytesToTotals(group, &sum.under, &sum.below)
	}
	p.bytesLeftToMove += max(excessBytes, deficitBytes)

	// Estimate the bytes to move in two steps. First, over-utilized storages send to any below the
	// average. Then storages that are still under-utilized receive from any above the average.
	first := min(sum.over, sum.under+sum.below)
	p.bytesToMove += first + min(sum.above, max(0, sum.under-first))
}

// addMovableBytesToTotals adds the bytes that g may send or receive to one of the two totals,
// depending on whether g's utilization differs from the average by more than the threshold.
func addMovableBytesToTotals(g *storageGroup, overThreshold, withinThreshold *int64) {
	if g.overThreshold {
		*overThreshold += g.movableBytes
	} else {
		*withinThreshold += g.movableBytes
	}
}
