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
	st := m.StatsWithoutNodeCounts()
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, n := range m.registry.nodes {
		m.addNodeStats(&st, n, now)
	}
	return st
}

// StatsWithoutNodeCounts is like Stats, but takes constant time. It leaves Xceivers and the numbers
// of DataNodes and storages at zero.
func (m *Manager) StatsWithoutNodeCounts() Stats {
	m.mu.RLock()
	defer m.mu.RUnlock()
	t := &m.registry.totals
	st := Stats{Capacity: t.capacity, Used: t.used, NonDFSUsed: t.nonDFSUsed, Remaining: t.remaining, PoolUsed: t.poolUsed}
	st.Nodes.PendingTransfers = len(m.repairs)
	st.Nodes.PendingDead = m.sweep.dirtyStorages
	st.Scans = len(m.sweep.removal.storages) + m.sweep.nodes.Len() + int(min(m.sweep.evaluateEnd, 1))
	st.ScannedBlocks = m.sweep.scanned
	st.PendingOperations = len(m.pending.byDeadline)
	for reason := range planner.NumWaitReasons {
		st.Waiting[m.effectiveWaitReason(reason)] += m.queues.waiting[reason]
	}
	b := &st.Blocks
	b.Safe = m.safe
	b.Tracked = m.replicas.used
	b.Replicas = m.totalReplicas
	b.UnderConstruction = int64(len(m.open))
	b.Reserved = int64(len(m.reserved))
	g := &m.grouped
	st.Stripes = StripeStats{g.stripes, g.internalBlocks.degraded, g.internalBlocks.stuck, g.internalBlocks.reconstructed, g.internalBlocks.failed}
	b.ByPriority = m.countBlocksByPriority()
	for level, n := range b.ByPriority {
		if level < planner.PriorityConversion {
			b.LowRedundancy += n
		}
	}
	b.Missing, b.MissingReplOne = b.ByPriority[planner.PriorityMissing], m.queues.missingReplOne
	b.Corrupt, b.Excess = int64(len(m.replicas.corrupt)), m.excess
	b.Corrupt += g.stripes.Corrupt - m.replicas.corruptInternalBlocks
	b.Copied = m.copied
	b.Timeouts = m.timeouts
	st.Nodes.Expired = m.expired
	st.Nodes.DigestMismatches = m.digestMismatches
	b.Capacity = int64(len(m.replicas.pages)) << pageBits
	b.PendingRepair, b.PendingDeletion = int64(len(m.repairs)), m.removals
	b.PendingRecovery = m.recoveries
	st.Parity, st.Groups = m.parityStats(), m.replicas.groups
	st.Moves, st.DownRisk = m.mover.moveStats(), m.downScan.countBlocksAtRisk()
	b.Future, b.FutureBytes = m.foreign.count, m.foreign.bytes
	st.Stripes.FutureBytes = m.foreign.stripedBytes
	st.Stripes.PendingDeletion = m.internalRemovals
	return st
}

func (m *Manager) addNodeStats(st *Stats, n *node, now time.Time) {
	c := &st.Nodes
	c.FailedVolumes += n.failedVolumes
	c.Lost += n.lostCapacity
	switch n.Admin {
	case dfs.AdminDecommissioning:
		c.Decommissioning++
	case dfs.AdminDecommissioned:
		c.Decommissioned++
	case dfs.AdminEnteringMaintenance:
		c.EnteringMaintenance++
	case dfs.AdminInMaintenance:
		c.InMaintenance++
	}
	if !n.Alive {
		c.Dead++
		return
	}
	c.Live++
	state := m.describeNode(n, now)
	if state.Stale {
		c.Stale++
	}
	if state.Suspect {
		c.Suspect++
	}
	if state.Down {
		c.Down++
	} else if n.Admin == dfs.AdminNormal {
		c.Healthy++
	}
	if state.Down && !n.isExpectedToStop() {
		delay := max(time.Second, (m.cfg.heartbeatExpiry() - now.Sub(n.silentSince)).Round(time.Second))
		c.RepairDelay = min(delay, cmp.Or(c.RepairDelay, delay))
	}

	c.Storages += len(n.storages)
	for i := 0; n.Reporting && i < len(n.storages); i++ {
		if !n.storages[i].FullyReported {
			c.ReportsPending++
		}
	}
	st.Xceivers += int64(n.Xceivers)
}

func (m *Manager) parityStats() raidgroup.Stats {
	g := &m.grouped.blocks
	st := m.groups.Stats(g.stuck)
	st.Degraded = g.degraded
	st.Lost = g.lost
	st.Rebuilds = g.reconstructed
	st.Failed += g.failed
	return st
}
