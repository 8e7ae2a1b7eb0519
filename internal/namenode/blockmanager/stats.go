package blockmanager

import (
	"cmp"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/namenode/raidgroup"
)

// Stats returns the current DataNode, block and capacity statistics. It visits every DataNode.
func (m *Manager) Stats(now time.Time) Stats {
	stats := m.StatsWithoutNodeCounts()
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, n := range m.registry.nodes {
		m.addNodeStats(&stats, n, now)
	}
	return stats
}

// StatsWithoutNodeCounts is like Stats, but takes constant time. It leaves Xceivers and the numbers
// of DataNodes and storages at zero.
func (m *Manager) StatsWithoutNodeCounts() Stats {
	m.mu.RLock()
	defer m.mu.RUnlock()

	totals := &m.registry.totals
	stats := Stats{
		Capacity:   totals.capacity,
		Used:       totals.used,
		NonDFSUsed: totals.nonDFSUsed,
		Remaining:  totals.remaining,
		PoolUsed:   totals.poolUsed,
	}
	stats.Nodes.PendingTransfers = len(m.repairs)
	stats.Nodes.PendingDead = m.sweep.dirtyStorages

	stats.Scans = len(m.sweep.removal.storages) + m.sweep.nodes.Len() + int(min(m.sweep.evaluateEnd, 1))
	stats.ScannedBlocks = m.sweep.scanned
	stats.PendingOperations = len(m.pending.byDeadline)
	for reason := range planner.NumWaitReasons {
		stats.Waiting[m.effectiveWaitReason(reason)] += m.queues.waiting[reason]
	}

	blocks := &stats.Blocks
	blocks.Safe = m.safe
	blocks.Tracked = m.replicas.used
	blocks.Replicas = m.totalReplicas
	blocks.UnderConstruction = int64(len(m.open))
	blocks.Reserved = int64(len(m.reserved))

	grouped := &m.grouped
	stats.Stripes = StripeStats{
		GroupStats: grouped.stripes,
		Degraded:   grouped.internalBlocks.degraded,
		Waiting:    grouped.internalBlocks.stuck,
		Rebuilds:   grouped.internalBlocks.reconstructed,
		Failed:     grouped.internalBlocks.failed,
	}

	blocks.ByPriority = m.countBlocksByPriority()
	for level, n := range blocks.ByPriority {
		if level < planner.PriorityConversion {
			blocks.LowRedundancy += n
		}
	}
	blocks.Missing = blocks.ByPriority[planner.PriorityMissing]
	blocks.MissingReplOne = m.queues.missingReplOne
	blocks.Excess = m.excess
	// A block group counts as one corrupt block, however many of its internal blocks are corrupt.
	blocks.Corrupt = int64(len(m.replicas.corrupt))
	blocks.Corrupt += grouped.stripes.Corrupt - m.replicas.corruptInternalBlocks

	blocks.Copied = m.copied
	blocks.Timeouts = m.timeouts
	stats.Nodes.Expired = m.expired
	stats.Nodes.DigestMismatches = m.digestMismatches
	blocks.Capacity = int64(len(m.replicas.pages)) << pageBits
	blocks.PendingRepair, blocks.PendingDeletion = int64(len(m.repairs)), m.removals
	blocks.PendingRecovery = m.recoveries

	stats.Parity, stats.Groups = m.parityStats(), m.replicas.groups
	stats.Moves, stats.DownRisk = m.mover.moveStats(), m.downScan.countBlocksAtRisk()
	blocks.Future, blocks.FutureBytes = m.foreign.count, m.foreign.bytes
	stats.Stripes.FutureBytes = m.foreign.stripedBytes
	stats.Stripes.PendingDeletion = m.internalRemovals
	return stats
}

func (m *Manager) addNodeStats(stats *Stats, n *node, now time.Time) {
	nodes := &stats.Nodes
	nodes.FailedVolumes += n.failedVolumes
	nodes.Lost += n.lostCapacity

	switch n.Admin {
	case dfs.AdminDecommissioning:
		nodes.Decommissioning++
	case dfs.AdminDecommissioned:
		nodes.Decommissioned++
	case dfs.AdminEnteringMaintenance:
		nodes.EnteringMaintenance++
	case dfs.AdminInMaintenance:
		nodes.InMaintenance++
	}

	if !n.Alive {
		nodes.Dead++
		return
	}

	nodes.Live++
	state := m.describeNode(n, now)
	if state.Stale {
		nodes.Stale++
	}
	if state.Suspect {
		nodes.Suspect++
	}
	if state.Down {
		nodes.Down++
	} else if n.Admin == dfs.AdminNormal {
		nodes.Healthy++
	}
	if state.Down && !n.isExpectedToStop() {
		delay := max(time.Second, (m.cfg.heartbeatExpiry() - now.Sub(n.silentSince)).Round(time.Second))
		nodes.RepairDelay = min(delay, cmp.Or(nodes.RepairDelay, delay))
	}

	nodes.Storages += len(n.storages)
	for i := 0; n.Reporting && i < len(n.storages); i++ {
		if !n.storages[i].FullyReported {
			nodes.ReportsPending++
		}
	}
	stats.Xceivers += int64(n.Xceivers)
}

func (m *Manager) parityStats() raidgroup.Stats {
	counters := &m.grouped.blocks
	stats := m.groups.Stats(counters.stuck)
	stats.Degraded = counters.degraded
	stats.Lost = counters.lost
	stats.Rebuilds = counters.reconstructed
	stats.Failed += counters.failed
	return stats
}
