package blockmanager

import (
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/namenode/raidgroup"
	"redoubt/internal/protocol"
)

// This file has the NameNode's calls about parity groups. Each method takes the Manager's lock and
// delegates to raidgroup.Groups, which documents the details.

// lockParityGroups locks the Manager and returns its parity groups and a function that unlocks it.
func (m *Manager) lockParityGroups(now time.Time) (g *raidgroup.Groups, unlock func()) {
	m.mu.Lock()
	m.advanceClock(now)
	return m.groups, m.mu.Unlock
}

// PlanParityGroupChanges returns up to limit planned changes of parity groups, most urgent first.
// It returns none while repairs are suspended. Its run time is bounded, so it may be called as
// often as Tick.
func (m *Manager) PlanParityGroupChanges(now time.Time, limit int) []raidgroup.Plan {
	g, unlock := m.lockParityGroups(now)
	defer unlock()
	if m.areRepairsAndDeletionsSuspended() {
		limit = 0
	}
	return g.PlanGroupChanges(limit)
}

// ScheduleParityEncode has a DataNode encode a planned parity block, unless the plan is outdated.
func (m *Manager) ScheduleParityEncode(now time.Time, plan raidgroup.Plan, id dfs.Block) bool {
	g, unlock := m.lockParityGroups(now)
	defer unlock()
	return g.ScheduleEncode(plan, id)
}

// ProcessEncodeResult processes a DataNode's report that it has encoded a parity block or
// reconstructed a lost block. After an encoding it returns the new parity group, which the caller
// must write to the edit log. After a reconstruction it returns nil.
func (m *Manager) ProcessEncodeResult(
	now time.Time, res *protocol.ReconstructionResult,
) (*raidgroup.EncodedGroup, error) {
	groups, unlock := m.lockParityGroups(now)
	defer unlock()
	n := m.registry.nodes[res.UUID]
	if n == nil {
		return nil, nil
	}

	// Only the result of an encoding has a pending command that is not a repair.
	op := m.pending.find(protocol.CmdReconstruct, n, res.Block.ID)
	if op == nil || m.repairs[res.Block.ID] == op {
		m.processDigestVerification(n, res)
		m.processReconstructionResult(n, op, res)
		return nil, nil
	}

	m.removePendingOperation(op)
	var volume *planner.Volume
	if s := n.storageByUUID(res.Storage); s != nil {
		volume = &s.Volume
	}
	return groups.ProcessEncodeResult(res, volume)
}

// ParityGroupChanged notifies the Manager of a parity group change that is now in the edit log.
func (m *Manager) ParityGroupChanged(now time.Time, c *protocol.GroupChange) {
	g, unlock := m.lockParityGroups(now)
	defer unlock()
	m.standby.processDeferredReports(c.Parity.ID)
	g.GroupChanged(c)
	m.evaluateGroupRedundancy(c.Group.Parity.ID)
}

// AbortParityEncode records that a newly encoded parity group could not be written to the edit log.
func (m *Manager) AbortParityEncode(now time.Time, id dfs.BlockID) {
	g, unlock := m.lockParityGroups(now)
	defer unlock()
	g.AbortEncode(id)
}

// DataBlocksDeleted records that data blocks of these parity groups were deleted with their files.
func (m *Manager) DataBlocksDeleted(now time.Time, groups []dfs.BlockID) {
	g, unlock := m.lockParityGroups(now)
	defer unlock()
	g.OnDataBlocksDeleted(groups)
}

// ScheduleScrub schedules an integrity check of a parity group or block group. It returns false if
// repairs are suspended, the group has lost a block, or no DataNode can run the check.
func (m *Manager) ScheduleScrub(now time.Time, id dfs.BlockID) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advanceClock(now)
	return !m.areRepairsAndDeletionsSuspended() && m.scheduleScrub(id)
}

// ReconstructionSources returns the blocks from which a block protected by parity can be
// reconstructed, and the expected checksum of the result.
func (m *Manager) ReconstructionSources(id dfs.BlockID) ([]protocol.BlockSource, protocol.BlockSum, bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.groups.ReconstructionSources(id)
}

// ParityCapableNodeCount returns the number of in-service DataNodes that support parity groups.
func (m *Manager) ParityCapableNodeCount() int {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.groups.ParityCapableNodeCount()
}
