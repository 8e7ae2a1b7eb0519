// Package control implements the protocol between Redoubt's DataNodes and NameNodes, the
// counterpart of HDFS's DatanodeProtocol. Its messages are msgpack arrays in
// internal/wire/hadooprpc frames. The package has the messages, an interface for each service, and
// a client and a server for each interface.
package control

import (
	"context"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/blockreport"
	"redoubt/internal/protocol/feature"
	"redoubt/internal/security/token"
)

// The protocol name and version in the RPC header.
const (
	NameNodeProtocol = "redoubt.NameNodeControl"
	ProtocolVersion  = 1
)

// NameNode is the service that DataNodes call. Implementations must be safe for concurrent use,
// even by a single DataNode.
type NameNode interface {
	// Handshake returns the cluster's identity. It is called before Register.
	Handshake(ctx context.Context, req *HandshakeRequest) (*HandshakeReply, error)
	// Register registers a DataNode. It fails with dfs.Fenced if the DataNode has served a newer
	// NameNode, or if another process uses its UUID. It can also fail with dfs.DisallowedDataNode
	// or dfs.IncorrectVersion.
	Register(ctx context.Context, req *RegisterRequest) (*RegisterReply, error)
	// Heartbeat reports liveness and volume usage, and returns commands. A DataNode that is unknown
	// or was declared dead receives protocol.CmdRegister.
	Heartbeat(ctx context.Context, req *HeartbeatRequest) (*HeartbeatReply, error)
	// AwaitCommands returns when the DataNode should send a heartbeat at once, or after some time.
	AwaitCommands(ctx context.Context, req *AwaitCommandsRequest) (*AwaitCommandsReply, error)
	// BlockReport sends one part of a full block report for one volume.
	BlockReport(ctx context.Context, req *BlockReportRequest) (*BlockReportReply, error)
	// IncrementalReport sends an incremental block report, and returns once the block manager has
	// applied it.
	IncrementalReport(ctx context.Context, req *IncrementalRequest) error
	// BadBlocks reports replicas that have supplied corrupt data, or contradict their parity.
	BadBlocks(ctx context.Context, req *BadBlocksRequest) error
	// CommitBlockSync completes a block recovery. The block gets its new generation stamp and
	// length, and its file may be closed.
	CommitBlockSync(ctx context.Context, req *CommitSyncRequest) error
	// ReportParityResult reports the result of a command to encode a parity block or reconstruct a
	// lost block. On success the new replica has already been reported with IncrementalReport.
	ReportParityResult(ctx context.Context, req *protocol.ReconstructionResult) error
	// ReconstructionSources returns the blocks from which a degraded read can rebuild a block. It
	// fails with dfs.ReplicaNotFound if the block has no parity group or can't be rebuilt now.
	ReconstructionSources(ctx context.Context, req *SourcesRequest) (*SourcesReply, error)
	// CheckReplicaMove returns an error if a balancer must not move a replica to a target DataNode,
	// for example because the target holds another block of the same parity group.
	CheckReplicaMove(ctx context.Context, req *CheckMoveRequest) error
	// ReportShutdown reports that a DataNode is stopping.
	ReportShutdown(ctx context.Context, req *ShutdownReport) error
	// ReportQuarantine reports quarantined replicas, and asks which of them are still needed.
	ReportQuarantine(ctx context.Context, req *QuarantineRequest) (*QuarantineReply, error)
	// AuthorizeWrite decides whether the holder of a block token may write a replica now. It denies
	// with dfs.Permission. After any other error the DataNode retries.
	AuthorizeWrite(ctx context.Context, req *AuthorizeWriteRequest) (*AuthorizeWriteReply, error)
}

// DataNode is the service that the primary of a block recovery calls on the other DataNodes.
// It is served as HDFS's InterDatanodeProtocol.
type DataNode interface {
	// InitRecovery stops any write to a replica and returns the replica's state, or
	// dfs.ReplicaNotFound. RecoveryID must exceed the replica's generation stamp and all earlier
	// recovery IDs; otherwise the error is dfs.RecoveryInProgress.
	InitRecovery(ctx context.Context, req *InitRecoveryRequest) (*protocol.Replica, error)
	// UpdateReplica truncates the replica, sets its new generation stamp and finalizes it.
	UpdateReplica(ctx context.Context, req *UpdateReplicaRequest) (*UpdateReplicaReply, error)
}

// HandshakeRequest asks for the cluster's identity.
type HandshakeRequest struct {
	SoftwareVersion string
	Node            dfs.DataNodeID // the DataNode's addresses; see HandleHandshakesOnly
}

// HandshakeReply holds the cluster's identity, and the heartbeat and block report intervals.
type HandshakeReply struct {
	Cluster         dfs.ClusterInfo
	SoftwareVersion string
	HeartbeatMS     int64 // heartbeat interval in milliseconds
	ReportMS        int64 // full block report interval in milliseconds
	// Epoch is a fencing number that increases each time a NameNode becomes active; it is 0 on a
	// standby. A DataNode rejects a NameNode whose epoch is older than one it has already served.
	Epoch uint64
	Data  DataSecurity
	// ClientAddress is the RPC address that the NameNode names in WebHDFS redirects. Its host is
	// unspecified if the NameNode listens on all addresses.
	ClientAddress string
	// MaxLevel is the highest feature level that the NameNode supports.
	MaxLevel feature.Level
}

// RegisterRequest describes a DataNode: its addresses, cluster and volumes.
type RegisterRequest struct {
	Node dfs.DataNodeID
	// Cluster identifies the DataNode's cluster. It is zero if the DataNode has never joined one.
	Cluster         dfs.ClusterInfo
	SoftwareVersion string
	Storages        []dfs.StorageReport
	Process         uint64 // random ID of the DataNode process; 0 if unknown
	// ServedEpoch is the highest epoch (the fencing number of an active NameNode) that the DataNode
	// has served. TxID is the highest durable transaction ID that a NameNode has sent it, and
	// TxIDEpoch is the epoch of that NameNode.
	ServedEpoch  uint64
	TxIDEpoch    uint64
	TxID         dfs.TxID
	SupportsMove bool // unused; it keeps the positions of the later fields
	// IsHadoop marks a Hadoop DataNode, which speaks HDFS's protocol and cannot take part in
	// Redoubt's RAID-5 parity groups.
	IsHadoop       bool
	Data           DataSecurity  // data transfer security settings; unset for a Hadoop DataNode
	SupportsVerify bool          // unused, like SupportsMove
	MaxLevel       feature.Level // the highest feature level that the DataNode supports
	Number         uint64        // the registration's blockreport.Order.Number
	Incarnation    uint64        // see blockrecovery.Member; 0 for a Hadoop DataNode
	// UptimeMillis is how long the DataNode has been running, or 0 if it does not say. Unlike a time
	// of day, it does not depend on the DataNode's clock being right.
	UptimeMillis int64
	// WaitingUUID identifies a DataNode of another cluster, which leaves Node.UUID empty.
	WaitingUUID string
}

// RegisterReply holds the NameNode's view of a newly registered DataNode.
type RegisterReply struct {
	Node     dfs.DataNodeID   // the DataNode's ID, with its IP as the NameNode sees it
	Location string           // the DataNode's rack
	Keys     *token.BlockKeys // nil if block tokens are disabled
	// WithholdsEpoch revokes the handshake's epoch, because the NameNode has lost edits.
	WithholdsEpoch bool
	// Vanished lists the open blocks that may have been written to a volume that the DataNode no
	// longer has, or to another DataNode at its address.
	Vanished []dfs.BlockID
}

// HeartbeatRequest reports that a DataNode is alive, and the state of its volumes.
type HeartbeatRequest struct {
	UUID          string
	Storages      []dfs.StorageReport
	Xceivers      uint32 // number of open data transfer streams
	CacheCapacity int64
	CacheUsed     int64
	FailedVolumes []string
	SlowPeers     []string // data transfer addresses of slow downstream DataNodes
	Process       uint64   // random ID of the DataNode process, as in RegisterRequest
	Lifeline      bool     // marks a lifeline message, whose response carries no commands
	// SettledEpoch is the highest epoch (the fencing number of an active NameNode) that the
	// DataNode has seen. It is 0 until the DataNode has finished and reported all replica deletions
	// that NameNodes of older epochs commanded.
	SettledEpoch uint64
	// Number is this heartbeat's sequence number. LastAcked is the number of the last heartbeat
	// that got a response; the NameNode uses it to resend lost commands.
	Number, LastAcked uint64
	SlowDisks         []string          // IDs of slow storages
	Arrays            []dfs.ArrayStatus // all RAID-5 volumes
	BlockKey          int32             // ID of the newest block token key from this NameNode
	// Digests holds an encoded replicadigest.Digest for each of Storages. It is empty while the
	// DataNode is behind with reports or deletions, and for Hadoop's DataNodes.
	Digests []byte
	// TxID is the highest transaction that a NameNode has reported as durable, and TxIDEpoch that
	// NameNode's epoch, as in RegisterRequest.
	TxIDEpoch uint64
	TxID      dfs.TxID
	Observed  protocol.Observations
	// Incarnation is as in RegisterRequest. It is 0 while the DataNode is changing its volumes.
	Incarnation uint64
	// ChangedPaths lists the volumes and array disks whose paths have come to lead elsewhere.
	ChangedPaths []string
	// Quarantined is the size of the quarantined files in bytes, and Purgeable that of those that
	// only dfsadmin -purgeQuarantine deletes.
	Quarantined, Purgeable int64
	// OverdueScrubs lists the volumes whose scrubs take longer than their period.
	OverdueScrubs []string
	NameCopy      protocol.NameCopyReport
}

// AwaitCommandsRequest names a DataNode that waits for urgent commands.
type AwaitCommandsRequest struct{ UUID string }

// AwaitCommandsReply says whether the response to the next heartbeat is likely to have one.
type AwaitCommandsReply struct{ HasCommands bool }

// ShutdownReport names a DataNode that is stopping.
type ShutdownReport struct {
	UUID    string
	Process uint64 // as in RegisterRequest
}

// HeartbeatReply carries commands for the DataNode.
type HeartbeatReply struct {
	Commands []protocol.Command
	Active   bool     // DataNodes execute commands only from the active NameNode
	TxID     dfs.TxID // ID of the last durable transaction; set by the active NameNode
	// Epoch is the NameNode's fencing number, which increases each time a NameNode becomes active.
	Epoch uint64
	Keys  *token.BlockKeys // new block token keys, if the DataNode's are out of date
	// Level is the cluster's feature level. A standby may still report an earlier one.
	Level   feature.Level
	Upgrade *UpgradeStatus // nil unless the NameNode is active
	// PeersToProbe lists data transfer addresses to which the DataNode should try to connect.
	PeersToProbe []string
	IsIsolated   bool // the probes have shown that the DataNode is cut off from others
	// LongestParity is the length in bytes of the parity block for which each volume must keep
	// space free. It is 0 if there are no parity groups, or the NameNode is not active.
	LongestParity int64
	NameCopy      protocol.NameCopyCommand
}

// UpgradeStatus reports to a DataNode whether a rolling upgrade is in progress.
type UpgradeStatus struct {
	StartTime int64 // in Unix ms; 0 if no upgrade is in progress
	Imported  bool  // the upgrade began with an import, so a rollback returns to Hadoop
	// An upgrade is identified by its first transaction. TxID is the one in progress, or 0.
	TxID, Finalized, RolledBack dfs.TxID
	NextBlock                   dfs.BlockID // a rollback needs the blocks with lower IDs
}

// BlockReportRequest is one part of a full block report for one volume.
type BlockReportRequest struct {
	UUID     string
	PoolID   string
	Storage  string // volume UUID
	ReportID uint64 // identifies the full block report that this part belongs to
	Part     int    // index of this part, from 0 to Parts-1
	Parts    int
	// Blocks holds Count replicas. Each is the zig-zag delta of its ID, then its generation stamp,
	// length and state as uvarints. See AppendReplica and DecodeReplicas.
	Count  int
	Blocks []byte
	Order  blockreport.Order
	// Request is the number of the latest protocol.CmdReport that the DataNode had received when
	// it began the report, or 0.
	Request uint64
}

// BlockReportReply is the response to a block report, and can carry DataNode commands.
type BlockReportReply struct{ Commands []protocol.Command }

// IncrementalRequest is an incremental block report. Its events are applied in order and
// atomically.
type IncrementalRequest struct {
	UUID   string
	PoolID string
	Events []protocol.ReplicaEvent
	// Results lists the commands that the DataNode has finished. The replica changes that they
	// caused are in this block report or an earlier one.
	Results []protocol.CommandResult
	Order   blockreport.Order
}

// BadBlocksRequest reports corrupt replicas.
type BadBlocksRequest struct {
	Reporter string // UUID of the DataNode that found the corrupt replicas
	Blocks   []protocol.BadBlock
	Order    blockreport.Order
}

// CommitSyncRequest is the result of a block recovery.
type CommitSyncRequest struct {
	PoolID   string
	Block    dfs.Block // the block as it was before the recovery
	NewStamp dfs.GenStamp
	// NewLength is the block's length after recovery. If Delete is set, it is 0 if the block turned
	// out to be empty, and -1 if no usable replica was found.
	NewLength int64
	Close     bool // whether to close the file
	Delete    bool // no replica has data: delete the block
	// Targets lists the recovered replicas. For an erasure-coded block group it has one entry per
	// block index, and the entry of a missing internal block is the zero value.
	Targets []protocol.Target
	// Unproven is set if a member of the pipeline that did not respond may have more bytes.
	Unproven bool
}

// InitRecoveryRequest starts a block recovery at one replica.
type InitRecoveryRequest struct {
	PoolID     string
	Block      dfs.Block
	RecoveryID dfs.GenStamp
}

// UpdateReplicaRequest completes a block recovery at one replica.
type UpdateReplicaRequest struct {
	PoolID     string
	Block      dfs.Block // the block as returned by InitRecovery
	RecoveryID dfs.GenStamp
	NewLength  int64
}

// UpdateReplicaReply names the volume that holds the replica.
type UpdateReplicaReply struct{ Storage string }

// SourcesRequest asks for the blocks of a parity group from which a block can be reconstructed.
type SourcesRequest struct {
	UUID   string
	PoolID string
	Block  dfs.Block
}

// CheckMoveRequest asks whether a balancer may move a replica between two DataNodes. The field From
// names the source DataNode, and the field UUID names the target.
type CheckMoveRequest struct {
	UUID   string
	PoolID string
	Block  dfs.Block
	From   string // UUID of the source DataNode
}

// MaxQuarantineReport limits the replicas of a QuarantineRequest, and so the NameNode's work under
// its lock.
const MaxQuarantineReport = 1000

// QuarantineRequest lists some of a DataNode's quarantined replicas.
type QuarantineRequest struct {
	UUID     string
	PoolID   string
	Replicas []dfs.QuarantinedReplica
}

// QuarantineReply says what each replica of a QuarantineRequest is needed for.
type QuarantineReply struct {
	Needs []dfs.ReplicaNeed
	Epoch uint64 // as in HeartbeatReply; 0 unless the NameNode is active
}

// SourcesReply lists the blocks of a parity group from which a lost block can be reconstructed. The
// lost block is their XOR, truncated to its own length.
type SourcesReply struct {
	Block   dfs.Block
	Sum     protocol.BlockSum
	Sources []protocol.BlockSource
}

// WriteKind says whether a write creates, reopens or copies a replica. It is sent on the wire.
type WriteKind uint8

// The kinds of replica writes that a DataNode asks the NameNode to authorize.
const (
	WriteCreate   WriteKind = 1 // a client's pipeline creates a replica
	WriteReopen   WriteKind = 2 // an append or a pipeline recovery takes over a replica
	WriteTransfer WriteKind = 3 // a client copies a replica to new pipeline nodes
	// WriteCopy is the replication of a block by a sender that claims to be a DataNode.
	WriteCopy WriteKind = 4
)

// AuthorizeWriteRequest asks the NameNode whether a replica may be written. The DataNode has
// already verified the writer's block token.
type AuthorizeWriteRequest struct {
	PoolID string
	Block  dfs.Block // the block to write, with the replica's new generation stamp
	User   string    // user named in the block token
	Kind   WriteKind
	Nodes  []dfs.DataNodeID // the DataNodes that will get a new replica
}

// AuthorizeWriteReply is the NameNode's permission for a DataNode to write a replica.
type AuthorizeWriteReply struct {
	MaxLength int64 // maximum replica length; 0 means no limit
}
