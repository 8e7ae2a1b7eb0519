package blockmanager

import (
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/namenode/raidgroup"
)

// Stats returns the current DataNode, block and capacity statistics.
func (m *Manager) Stats(now time.Time) Stats {
	m.mu.RLock()
	defer m.mu.RUnlock()
	var st Stats
	for _, n := range m.registry.nodes {
		m.addNodeStats(&st, n, now)
	}
	st.Nodes.PendingTransfers = len(m.repairs)
	st.Nodes.PendingDead = m.sweep.dirtyStorages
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
		if level != planner.PriorityMissing {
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
	for _, o := range m.open {
		if o.recoveryID != 0 {
			b.PendingRecovery++
		}
	}
	st.Parity, st.Groups = m.parityStats(), m.replicas.groups
	st.Moves, st.StaleRisk = m.mover.moveStats(), m.staleScan.countBlocksAtRisk()
	b.Future, b.FutureBytes = m.foreign.count, m.foreign.bytes
	st.Stripes.FutureBytes = m.foreign.stripedBytes
	for _, n := range m.registry.nodes {
		st.Stripes.PendingDeletion += n.invalidations.internalBlocks
	}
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
	if now.Sub(n.LastHeartbeat) > m.cfg.Liveness.Stale {
		c.Stale++
	} else if n.Admin == dfs.AdminNormal {
		c.Healthy++
	}
	for _, s := range n.storages {
		c.Storages++
		if !s.FullyReported {
			c.ReportsPending++
		}
	}
	st.Capacity += n.info.Capacity
	st.Used += n.info.Used
	st.NonDFSUsed += n.info.NonDFSUsed
	st.Remaining += n.info.Remaining
	st.PoolUsed += n.info.PoolUsed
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
