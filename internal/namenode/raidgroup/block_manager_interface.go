package raidgroup

import (
	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
)

// Replicas is the part of the block manager that this package uses. Its methods may call back into
// Groups.
type Replicas interface {
	// AppendReplicas appends a block's existing and incoming replicas to dst. It is safe for
	// concurrent readers.
	AppendReplicas(dst []planner.Replica, id dfs.BlockID) []planner.Replica
	// EvaluateRedundancy re-evaluates a block's redundancy now.
	EvaluateRedundancy(id dfs.BlockID)
	// QueueGroupCheck schedules a check of the redundancy of all blocks in a parity group.
	QueueGroupCheck(parity dfs.BlockID)
	// SetBlockFlag sets or clears a flag in a block's record and reports whether it changed.
	SetBlockFlag(id dfs.BlockID, flag BlockFlag, on bool) (changed bool)
	// ScheduleEncode sends a DataNode the command to encode a parity block. The block manager later
	// calls either ProcessEncodeResult or AbortEncode.
	ScheduleEncode(n *planner.Node, c protocol.Command)
	// AddReplica processes a replica as if a DataNode had just reported it. A replica of an unknown
	// block is invalidated. If good is false, the replica is marked corrupt.
	AddReplica(v *planner.Volume, b dfs.Block, good bool)
	// RemoveBlock invalidates all replicas of a block that no file or group needs any more.
	RemoveBlock(b dfs.Block)
}

// Namespace provides read access to the durable block metadata.
type Namespace interface {
	// Block returns the metadata of a file's block, a deleted data block of a parity group, or a
	// parity block. It returns false for any other ID.
	Block(id dfs.BlockID) (protocol.BlockMeta, bool)
	// Group returns a copy of the parity group with the given parity block.
	Group(parity dfs.BlockID) (protocol.ParityGroup, bool)
}

// BlockFlag is a bit that the block manager stores in a block's record, so that this package needs
// no per-block table of its own.
type BlockFlag uint8

// The per-block flags that the block manager stores for this package.
const (
	flagCandidate BlockFlag = 1 << iota // the block is waiting for a parity group or being added to one
	flagUnfilled                        // the parity group is listed as having room for more data blocks
)
