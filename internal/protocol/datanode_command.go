package protocol

import "redoubt/dfs"

// CommandKind identifies a DataNode command. The values are part of the control protocol.
type CommandKind uint8

const (
	CmdNone       CommandKind = 0
	CmdRegister   CommandKind = 1 // the DataNode must re-register and send full block reports
	CmdTransfer   CommandKind = 2 // copy Block to Targets
	CmdInvalidate CommandKind = 3 // delete the replicas in Blocks
	CmdRecover    CommandKind = 4 // recover Block as the primary DataNode; Targets lists all replicas
	CmdReport     CommandKind = 5 // the DataNode must send full block reports for all volumes
	CmdBandwidth  CommandKind = 6 // set the balancer bandwidth to Command.Value bytes/s
	CmdShutdown   CommandKind = 7
	// CmdReconstruct makes a DataNode create a replica of Command.Block as the XOR of the source
	// blocks, padding short ones with zeros. That either computes a RAID-5 parity block or restores
	// a lost data block. The result has Block.Length bytes (-1 means the longest source's length)
	// and must match the checksums in Command.Sum. The command also succeeds if such a replica
	// already exists.
	CmdReconstruct CommandKind = 8
	// CmdScrubGroup makes a DataNode check that its RAID-5 parity block is the XOR of the data
	// blocks in Sources. It compares only checksums; the command carries the CRCs that the NameNode
	// has recorded.
	CmdScrubGroup CommandKind = 9
	// CmdMove copies a replica to one target, throttled to the balancer bandwidth. If the target is
	// another volume of the same DataNode, the replica is moved locally.
	CmdMove CommandKind = 10
	// CmdVerify makes a DataNode verify the checksums of its replicas of Blocks. It reports each
	// replica to all NameNodes as corrupt, verified or deleted.
	CmdVerify CommandKind = 11
	// CmdMarkCorrupt makes a DataNode mark its replica of Command.Block as corrupt, even if the
	// replica's checksums match. An example is a replica that has failed a parity check.
	CmdMarkCorrupt CommandKind = 12
	// CmdVerifyDigest makes a DataNode check its replica of Block against the expected SHA-256 and
	// send a ReconstructionResult. A replica that differs is also reported as corrupt.
	CmdVerifyDigest CommandKind = 13
)

// Command is an instruction from the NameNode to a DataNode, like DatanodeCommand in HDFS.
type Command struct {
	Kind       CommandKind
	PoolID     string
	Block      dfs.Block
	Blocks     []dfs.Block
	Targets    []Target
	RecoveryID dfs.GenStamp
	NewLength  int64 // new block length if the recovery is for a truncate; otherwise -1
	Value      int64 // the limit of CmdBandwidth, or the number of a CmdReport's request
	// Sources lists the blocks to read for CmdReconstruct and CmdScrubGroup. For CmdRecover, a
	// source requests a copy-on-truncate: Block is created from the source's first NewLength bytes.
	// A DataNode that is not among the source's locations reconstructs it from its parity group.
	Sources []BlockSource
	// Sum holds the expected checksums of Block, for CmdReconstruct, CmdScrubGroup and
	// CmdVerifyDigest. For a copy-on-truncate, it holds those of the source, if they are known.
	Sum BlockSum
	// Stripe is set if the command applies to an erasure-coded block group. CmdReconstruct then
	// rebuilds the internal block Block from the internal blocks in Sources, and CmdScrubGroup
	// checks samples of Block against Sources. For CmdRecover, Block is the whole block group and
	// Sources lists its internal blocks.
	Stripe *Stripe
	// ID is echoed in the DataNode's CommandResult, to match the result to this command. It is 0 if
	// the NameNode expects no result.
	ID uint64
	// Members is set for the CmdRecover of a replicated block.
	Members RecoveryMembers
	// MinReplicas is set if a CmdRecover must fail rather than leave the block on the primary
	// DataNode alone. That many Targets must respond or, for a copy-on-truncate, receive the copy.
	MinReplicas int
	// Overdue is the number of a CmdRecover's last Targets that have been waited for long enough.
	// If they do not respond, they count as stale members.
	Overdue int
	// Incarnation is what the edit log records for the primary DataNode of a CmdRecover, or 0. See
	// blockrecovery.Member.
	Incarnation uint64
	// Bystander, if not empty, is the data transfer address of a DataNode outside a CmdRecover's
	// Targets. A primary that can connect to it is not isolated, and so ignores MinReplicas.
	Bystander string
	// LastReport is the number of the DataNode's last report that the NameNode had applied when it
	// decided on the command. A CmdInvalidate spares the replicas that have changed since.
	LastReport uint64
	// Flushed is the length that the writer of a CmdRecover's block has reported. Block has the
	// binding one. See blockrecovery.Evidence.
	Flushed int64
	// MayUseReserve lets a CmdReconstruct use the space that is reserved for parity. The NameNode
	// sets it for an encoding after which the DataNode can delete at least as many bytes.
	MayUseReserve bool
}

// RecoveryMembers describes, for the primary DataNode of a block recovery, the state of the
// members of the block's write pipeline.
type RecoveryMembers struct {
	// Absent and Stale count the members that are not among the command's targets. See
	// blockrecovery.Evidence.
	Absent, Stale int
	// GiveUp is set if an operator has decided not to wait for members that do not respond.
	GiveUp bool
	// Unlisted is as in blockrecovery.Evidence.
	Unlisted bool
}

// CommandResult reports to the NameNode that a DataNode has finished a command. For CmdReconstruct
// and CmdVerifyDigest, the DataNode sends a ReconstructionResult instead.
type CommandResult struct {
	ID  uint64 // ID of the command that has finished
	Err string // cause of the failure; "" on success
}

// Target identifies a DataNode and one of its volumes, such as the destination of a block transfer.
type Target struct {
	Node    dfs.DataNodeID
	Storage string // UUID of the DataNode's volume
	Type    dfs.StorageType
}

// BlockSource is a block that a DataNode reads to compute parity or to reconstruct a lost block. It
// lists the block's healthy replicas, best first. A DataNode prefers its own replica regardless of
// the order.
type BlockSource struct {
	Block   dfs.Block
	Targets []Target
	CRC     uint32      // CRC32C of the block's data
	HasCRC  bool        // whether CRC is known; source replicas with another CRC are skipped
	Digest  BlockDigest // expected SHA-256, if known; source replicas that differ are skipped
}

// BlockSum describes a replica that a DataNode computes from other blocks: the checksum format to
// write it with, and the checksums that its data must have.
type BlockSum struct {
	Checksum dfs.ChecksumType
	// BytesPer is the checksum chunk size in bytes. If it is 0, the Checksum field is ignored and
	// the replica gets one CRC32C per 512 bytes.
	BytesPer int
	CRC      uint32      // CRC32C of the block's data
	HasCRC   bool        // whether CRC is known; a new replica with another CRC is discarded
	Digest   BlockDigest // expected SHA-256, if known; a new replica that differs is discarded
}

// ReconstructionResult is a DataNode's response to a CmdReconstruct or CmdVerifyDigest command.
type ReconstructionResult struct {
	UUID    string // UUID of the DataNode that executed the command
	PoolID  string
	Block   dfs.Block // the block that was created, with its actual length on success
	Storage string    // volume UUID of the new replica
	CRC     uint32    // CRC32C of the new replica's data
	// Members describes each source block that was read, in the order of the command's Sources: its
	// length, its checksum format and the CRC32C of its data.
	Members []ParityMember
	Err     string      // cause of the failure; "" on success
	Digest  BlockDigest // SHA-256 of the new replica's data
}

// Replica describes a replica as reported by its DataNode.
type Replica struct {
	Block dfs.Block
	State dfs.ReplicaState
	// Cut reports that DataNode startup shortened the replica, because its last bytes failed their
	// checksums. Block recovery must then assume that the replica may lack acknowledged data.
	Cut bool
	// Corrupt is set in a full block report if the DataNode has found the replica to be corrupt.
	Corrupt bool
}

// EventKind is the type of an incremental block report entry. The values are wire values.
type EventKind uint8

const (
	EventReceiving EventKind = 1 // a client has started writing the replica
	EventReceived  EventKind = 2 // the replica has been written and finalized
	EventDeleted   EventKind = 3
	// EventNotCopied reports that a replica transfer or move failed. Storage is the target volume.
	EventNotCopied EventKind = 4
	// EventVerified reports that a finalized replica was read completely and matches its checksums.
	EventVerified EventKind = 5
	// EventFinalized reports a finalized replica that, unlike with EventReceived, may not be new.
	EventFinalized EventKind = 6
	// EventCorrupt reports that the DataNode has found its replica to be corrupt.
	EventCorrupt EventKind = 7
)

// ReplicaEvent is one entry of an incremental block report, like ReceivedDeletedBlockInfo in HDFS.
type ReplicaEvent struct {
	Kind    EventKind
	Storage string // UUID of the replica's volume
	Block   dfs.Block
	// DeleteHint names the source DataNode of a balancer move, whose replica should be deleted.
	DeleteHint string
}

// Stripe describes the erasure-coded block group that a DataNode command applies to.
type Stripe struct {
	Policy dfs.ECPolicy
	Group  dfs.Block // the block group; its Length excludes parity
}
