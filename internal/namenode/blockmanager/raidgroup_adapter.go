package blockmanager

import (
	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/namenode/raidgroup"
	"redoubt/internal/protocol"
)

// groupAdapter gives raidgroup.Groups access to the Manager's replica state. Its methods are called
// with the Manager's lock held.
type groupAdapter struct{ m *Manager }

// AppendReplicas appends a block's replicas to dst, including those still being transferred.
func (a groupAdapter) AppendReplicas(dst []planner.Replica, id dfs.BlockID) []planner.Replica {
	return a.m.appendReplicas(dst, id)
}

// EvaluateRedundancy re-evaluates the redundancy of a block.
func (a groupAdapter) EvaluateRedundancy(id dfs.BlockID) {
	a.m.evaluateBlockRedundancy(id)
	a.m.replicas.freeBlockRecordIfEmpty(id)
}

// QueueGroupCheck makes the next Tick evaluate all blocks of a parity group.
func (a groupAdapter) QueueGroupCheck(parity dfs.BlockID) { a.m.queueGroupCheck(parity) }

// SetBlockFlag sets or clears a raidgroup flag in a block's record, and reports whether it changed.
func (a groupAdapter) SetBlockFlag(id dfs.BlockID, flag raidgroup.BlockFlag, on bool) bool {
	return isBlockIDInTableRange(id) && a.m.replicas.setFlag(id, uint32(flag)<<markShift, on)
}

// ScheduleEncode queues the command to encode a parity block for a live DataNode's next heartbeat.
func (a groupAdapter) ScheduleEncode(n *planner.Node, c protocol.Command) {
	a.m.scheduleCommand(a.m.registry.nodeOf(n), c)
}

// AddReplica records a new replica of b on the volume, as corrupt unless good is true.
func (a groupAdapter) AddReplica(vol *planner.Volume, b dfs.Block, good bool) {
	s := a.m.registry.storageOf(vol)
	if s == nil {
		return
	}

	a.m.processReportedReplica(s, b, dfs.ReplicaFinalized, incrementalReport)
	if r := a.m.replicas.lookupRecord(b.ID); !good && r != nil {
		a.m.addCorruptReplica(b.ID, r, corruptReplica{storage: s, genStamp: b.GenStamp})
	}
}

// RemoveBlock invalidates all replicas of a block.
func (a groupAdapter) RemoveBlock(b dfs.Block) { a.m.removeBlock(b) }
