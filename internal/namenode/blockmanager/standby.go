package blockmanager

import (
	"maps"
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// standbyState holds the Manager's state on a standby NameNode.
//
// A standby receives all block reports but schedules no commands. A reported block can be unknown
// because the standby's edit log is behind, or because the block was deleted. Such a report is
// deferred, like HDFS's PendingDataNodeMessages, until the edit log has the block, the DataNode
// reports the replica's deletion, or a failover occurs.
type standbyState struct {
	m           *Manager
	enabled     bool
	activeSince time.Time // when this NameNode last became active
	// toRecheck lists the storages whose deferred replicas await processing after a failover.
	toRecheck []*storage
}

// settleTimeout is how long a new leader waits for a DataNode to confirm that it has finished the
// old leader's commands. A DataNode that does not confirm must re-register and report all blocks.
const settleTimeout = time.Minute

// maxDeferredReplicas limits the replica reports per storage that a standby holds until its edit
// log catches up. Beyond it, the DataNode must send a full block report after a failover.
const maxDeferredReplicas = 1 << 18

// SetStandby switches between standby and active. It is fast for any number of blocks, because Tick
// re-evaluates them in batches.
func (m *Manager) SetStandby(now time.Time, on bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advanceClock(now)
	if m.standby.enabled == on {
		return
	}
	m.standby.enabled = on

	// A deposed leader may have applied its successor's edits, so it too rechecks these replicas.
	m.standby.toRecheck = slices.Collect(maps.Keys(m.foreign.byStorage))
	if on {
		m.standby.cancelRepairsAndCommands()
		m.standby.deferReservedReplicas()
		m.standby.acceptReplacedReplicas()
		for _, n := range m.registry.nodes {
			n.Unsettled = false // only a leader learns that a DataNode has settled
		}
		return
	}

	m.standby.activeSince = now
	m.foreign.maxBlockID, m.foreign.maxGenStamp = 0, 0 // they include reports that were only early
	m.requestReportsOfUnknownBlocks()
	for _, n := range m.registry.nodes {
		n.Unsettled = true
	}
	if !m.startup {
		m.startRedundancyScan()
	}
}

// cancelRepairsAndCommands cancels all repairs, invalidations and commands, leaving them to the new
// leader.
func (ss *standbyState) cancelRepairsAndCommands() {
	m := ss.m
	for _, op := range m.pending.byID {
		if op.kind == protocol.CmdInvalidate {
			op.node.requestFullReport() // the DataNode may have fenced the command
		}
	}

	for _, n := range m.registry.nodes {
		m.failPendingCommands(n)
	}

	for _, n := range m.registry.nodes {
		for n.invalidations.Len() > 0 {
			if queued := m.popInvalidation(n); queued.genStamp&knownBlockBit == 0 {
				n.requestFullReport() // nothing else records this replica
			} else if slot := m.findReplicaPendingDeletion(n, queued.id, slotExcess); slot != nil {
				m.cancelInvalidation(queued.id, slot)
			}
		}
	}
}

// acceptReplacedReplicas makes a deposed leader count the replacements of corrupt replicas that it
// had not yet accepted. The other NameNodes already count them, so no further repair will come.
func (ss *standbyState) acceptReplacedReplicas() {
	corrupt := ss.m.replicas.corrupt
	for _, id := range slices.Sorted(maps.Keys(corrupt)) {
		for _, bad := range slices.Clone(corrupt[id]) {
			if bad.replaced && !bad.stale {
				ss.clearCorruptMarkOfReplacedReplica(bad.storage, dfs.Block{ID: id})
			}
		}
	}
}

// TakeStandbyCommands returns the commands for a standby's response to a heartbeat. A standby only
// asks for full block reports.
func (m *Manager) TakeStandbyCommands(nodeUUID string) []protocol.Command {
	m.mu.Lock()
	defer m.mu.Unlock()
	if n := m.registry.nodes[nodeUUID]; n != nil && m.standby.enabled {
		if c, ok := m.takeFullReportRequest(n); ok {
			return []protocol.Command{c}
		}
	}
	return nil
}

// processDeferredReports processes the deferred reports of a block, once the edit log has created
// it or given it a new generation stamp.
func (ss *standbyState) processDeferredReports(id dfs.BlockID) {
	if !ss.enabled {
		return // only a standby defers reports of unknown blocks
	}

	foreign := &ss.m.foreign
	for _, s := range foreign.storagesWithBlock(id) {
		early := foreign.byStorage[s][id]
		foreign.remove(s, id)
		ss.m.processReportedReplica(s, early.Block, early.State, deferredReport)
	}
}

// deferReplicaReport stores the report of a replica whose block the standby does not know.
func (ss *standbyState) deferReplicaReport(s *storage, replica dfs.Block, state dfs.ReplicaState) {
	if len(ss.m.foreign.byStorage[s]) >= maxDeferredReplicas {
		s.node.reportedUnknownBlocks = true
		return
	}
	ss.m.foreign.add(s, replica, state)
}

// deferIfAppended keeps the report of a finalized replica that is longer than its complete block b.
// hdfs-native appends without a new generation stamp, so the edit log may only be behind.
func (ss *standbyState) deferIfAppended(s *storage, replica, b dfs.Block) {
	_, hasNewerReport := ss.m.foreign.byStorage[s][b.ID]
	mayBeAppend := !b.ID.IsStriped() && replica.GenStamp == b.GenStamp && replica.Length > b.Length
	if ss.enabled && !hasNewerReport && mayBeAppend {
		ss.deferReplicaReport(s, replica, dfs.ReplicaFinalized)
	}
}

// deferIfReopened keeps a report that seems late, because it says that a finalized replica is being
// written. If the replica has all of its finalized bytes, the report may be from an append under
// the old generation stamp, which the edit log does not have yet.
func (ss *standbyState) deferIfReopened(
	s *storage, replica dfs.Block, state dfs.ReplicaState, finalized dfs.Block,
) {
	mayBeAppend := state == dfs.ReplicaRBW && !replica.ID.IsStriped() &&
		replica.GenStamp == finalized.GenStamp && replica.Length >= finalized.Length
	if !ss.enabled || !mayBeAppend {
		return
	}

	if _, isTaken := ss.m.foreign.byStorage[s][replica.ID]; isTaken {
		s.node.reportedUnknownBlocks = true // either report may be the later one; ask after a failover
		return
	}
	ss.deferReplicaReport(s, replica, state)
}

// hasDeferredReports reports whether n has replicas that this standby's edit log does not know.
func (ss *standbyState) hasDeferredReports(n *node) bool {
	return ss.enabled && slices.ContainsFunc(n.storages, func(s *storage) bool {
		return len(ss.m.foreign.byStorage[s]) > 0
	})
}

// RecheckDeferredReports does one batch of the part of Tick after which a new leader knows the
// foreign replicas. It reports whether more remain.
func (m *Manager) RecheckDeferredReports() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.standby.recheckDeferredReports(expireBudget)
}

// recheckDeferredReports processes a batch of the replica reports that this NameNode deferred as a
// standby, and reports whether more remain.
func (ss *standbyState) recheckDeferredReports(budget int) bool {
	foreign := &ss.m.foreign
	for len(ss.toRecheck) > 0 && budget > 0 {
		s := ss.toRecheck[len(ss.toRecheck)-1]
		ss.toRecheck = ss.toRecheck[:len(ss.toRecheck)-1]

		waiting := slices.Collect(maps.Values(foreign.byStorage[s]))
		foreign.clearStorage(s)
		for _, replica := range waiting {
			ss.m.processReportedReplica(s, replica.Block, replica.State, deferredReport)
		}
		budget -= len(waiting)
	}
	return len(ss.toRecheck) > 0
}
