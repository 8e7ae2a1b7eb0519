package datatransfer

import (
	"cmp"
	"fmt"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// Version is the protocol version that precedes every operation.
const Version = 28

// Op is an operation's code on the wire.
type Op uint8

// HDFS's data transfer operations. Those that have no request type here are rejected.
const (
	OpWriteBlock         Op = 80
	OpReadBlock          Op = 81
	OpReadMetadata       Op = 82
	OpReplaceBlock       Op = 83
	OpCopyBlock          Op = 84
	OpBlockChecksum      Op = 85
	OpTransferBlock      Op = 86
	OpRequestFDs         Op = 87
	OpReleaseFDs         Op = 88
	OpRequestShm         Op = 89
	OpBlockGroupChecksum Op = 90
	OpCustom             Op = 127
)

func (o Op) String() string {
	switch o {
	case OpWriteBlock:
		return "WRITE_BLOCK"
	case OpReadBlock:
		return "READ_BLOCK"
	case OpBlockChecksum:
		return "BLOCK_CHECKSUM"
	case OpBlockGroupChecksum:
		return "BLOCK_GROUP_CHECKSUM"
	case OpTransferBlock:
		return "TRANSFER_BLOCK"
	case OpReplaceBlock:
		return "REPLACE_BLOCK"
	case OpCopyBlock:
		return "COPY_BLOCK"
	case OpRequestFDs:
		return "REQUEST_SHORT_CIRCUIT_FDS"
	case OpReleaseFDs:
		return "RELEASE_SHORT_CIRCUIT_FDS"
	case OpRequestShm:
		return "REQUEST_SHORT_CIRCUIT_SHM"
	case OpCustom:
		return "CUSTOM"
	}
	return fmt.Sprintf("Op(%d)", uint8(o))
}

// Stage is HDFS's BlockConstructionStage: the purpose for which WRITE_BLOCK opens a pipeline. It
// determines the state in which DataNodes expect their replicas.
type Stage int32

// The stages of a write pipeline. A recovery stage is its base stage with the lowest bit set.
const (
	StageSetupAppend         Stage = 0 // reopen a finalized replica
	StageSetupAppendRecovery Stage = 1 // retry after a failed append setup
	StageStreaming           Stage = 2 // data streaming; this stage never appears in a request
	StageStreamingRecovery   Stage = 3 // pipeline recovery: reopen a replica that is being written
	StageClose               Stage = 4 // pipeline close; this stage never appears in a request
	StageCloseRecovery       Stage = 5 // finalize a complete replica; no packets follow
	StageSetupCreate         Stage = 6 // create a new block
	StageTransferRBW         Stage = 7 // copy a replica that is being written (RBW)
	StageTransferFinalized   Stage = 8 // copy a finalized replica
)

func (s Stage) String() string {
	names := [...]string{
		"SETUP_APPEND", "SETUP_APPEND_RECOVERY",
		"DATA_STREAMING", "SETUP_STREAMING_RECOVERY",
		"CLOSE", "CLOSE_RECOVERY",
		"SETUP_CREATE", "TRANSFER_RBW", "TRANSFER_FINALIZED",
	}
	if s >= 0 && int(s) < len(names) {
		return names[s]
	}
	return fmt.Sprintf("Stage(%d)", int32(s))
}

// BlockRef identifies a block in its block pool, with a token to access it.
type BlockRef struct {
	PoolID string
	dfs.Block
	Token *dfs.Token // block token; nil if block tokens are disabled
}

// Request is one of *WriteRequest, *ReadRequest, *TransferRequest, *ChecksumRequest,
// *GroupChecksumRequest, *ReplaceRequest, *CopyRequest, *FDsRequest, *ReleaseRequest, *ShmRequest,
// *CustomRequest and *OtherRequest.
type Request interface {
	// Op returns the operation's code.
	Op() Op
}

// WriteRequest opens a write pipeline. The receiver is its first node, and Targets are the rest.
type WriteRequest struct {
	Block   BlockRef // the block to write; its Length is unreliable
	Client  string   // client name; empty if a DataNode is the sender
	Targets []protocol.Target
	Source  *dfs.DataNodeID // the sending DataNode, if any
	Stage   Stage
	// PipelineSize is the number of DataNodes in the pipeline according to the client. Receivers
	// cannot rely on it.
	PipelineSize uint32
	MinBytes     int64 // bytes of the block that the pipeline has acknowledged so far
	MaxBytes     int64 // bytes of the block that the client has sent so far
	NewStamp     dfs.GenStamp
	Checksum     Checksum
	StorageType  dfs.StorageType // storage type on the receiver; 0 if unspecified
	StorageID    string          // storage ID on the receiving DataNode; empty if unspecified
	// LazyPersist is set for files with the LAZY_PERSIST storage policy. HDFS clients send no
	// checksums for such a file if its replication factor is 1.
	LazyPersist bool
	// SmallBlock means that the client sends the whole block right after this request, without
	// waiting for the pipeline to be set up.
	SmallBlock bool
}

// ExactReplicaClient is the client name of a ReadRequest that asks for the replica with exactly the
// requested generation stamp, even if it is quarantined. Other readers also accept a newer one.
const ExactReplicaClient = "redoubt-exact-replica"

// UnverifiedClient is the client name of a ReadRequest with NoChecksums that accepts corrupt data.
// For any other reader that declines the checksums, the DataNode verifies them.
const UnverifiedClient = "redoubt-unverified"

// ReadRequest asks for Length bytes of a block starting at Offset.
type ReadRequest struct {
	Block        BlockRef
	Client       string
	Offset       int64
	Length       int64
	NoChecksums  bool // send data without checksums
	DropBehind   bool // hint to evict the data from the page cache after the read
	ReadAhead    int64
	HasReadAhead bool
}

// TransferRequest asks a DataNode to copy its replica to Targets.
type TransferRequest struct {
	Block   BlockRef
	Client  string
	Targets []protocol.Target
}

// ChecksumKind selects what BLOCK_CHECKSUM computes. Its values are HDFS's wire numbers.
type ChecksumKind uint8

const (
	ChecksumMD5CRC ChecksumKind = 1 // MD5 over the chunk CRCs
	// ChecksumComposite is the CRC of the block's data, composed from the chunk CRCs. If the
	// request has a StripeLength, there is one CRC for each range of that length.
	ChecksumComposite ChecksumKind = 2
	// ChecksumSHA256 is the SHA-256 of a finalized replica's data. Only Redoubt's DataNodes ask for
	// it. Hadoop and older Redoubt releases respond with ChecksumMD5CRC instead.
	ChecksumSHA256 ChecksumKind = 100
)

// ChecksumRequest asks for the checksum of the first Block.Length bytes of a block.
type ChecksumRequest struct {
	Block        BlockRef
	Kind         ChecksumKind // checksum algorithm; 0 means ChecksumMD5CRC
	StripeLength int64        // bytes per CRC; 0 means one CRC for the whole block
}

// ReplaceRequest asks a DataNode to fetch a replica from Source, as part of a block move by a
// balancer or mover. If Source is that DataNode itself, the replica moves between its volumes.
type ReplaceRequest struct {
	Block      BlockRef
	DeleteHint string         // UUID of the DataNode whose replica should be deleted
	Source     dfs.DataNodeID // the DataNode to copy from
	Type       dfs.StorageType
	StorageID  string // target storage; empty if unspecified
}

// CopyRequest asks a DataNode to send a whole replica, as part of a balancer's block move.
type CopyRequest struct{ Block BlockRef }

// Op returns OpReplaceBlock.
func (*ReplaceRequest) Op() Op { return OpReplaceBlock }

// Op returns OpCopyBlock.
func (*CopyRequest) Op() Op { return OpCopyBlock }

// CustomRequest is a Redoubt-specific operation between DataNodes. It uses the op code CUSTOM,
// which HDFS reserves for extensions. The body is opaque to this package.
type CustomRequest struct{ Body []byte }

// Op returns OpCustom.
func (*CustomRequest) Op() Op { return OpCustom }

// OtherRequest is an operation that this package doesn't decode.
type OtherRequest struct{ Code Op }

// Op returns OpWriteBlock.
func (*WriteRequest) Op() Op { return OpWriteBlock }

// Op returns OpReadBlock.
func (*ReadRequest) Op() Op { return OpReadBlock }

// Op returns OpTransferBlock.
func (*TransferRequest) Op() Op { return OpTransferBlock }

// Op returns OpBlockChecksum.
func (*ChecksumRequest) Op() Op { return OpBlockChecksum }

// Op returns the received operation code.
func (r *OtherRequest) Op() Op { return r.Code }

// Response is the response to an operation (BlockOpResponseProto).
type Response struct {
	Status       Status
	FirstBadLink string // ip:port of the pipeline node that failed
	Message      string
	Read         *ReadInfo       // set only in a response to READ_BLOCK
	Checksum     *ChecksumResult // set only in a response to BLOCK_CHECKSUM or BLOCK_GROUP_CHECKSUM
	// KeepAlive means that the connection can be reused after a block was written in a single round
	// trip.
	KeepAlive bool
	// ReplicaFormat is set only in a response to REQUEST_SHORT_CIRCUIT_FDS. With StatusUnsupported,
	// it means that the refusal applies to this replica only.
	ReplicaFormat uint32
}

// Err returns nil for SUCCESS, and otherwise a *dfs.Error with the response's message.
func (r *Response) Err() error {
	if r.Status == StatusSuccess {
		return nil
	}

	kind := dfs.Other
	switch r.Status {
	case StatusErrorChecksum:
		kind = dfs.Corrupt
	case StatusErrorToken:
		kind = dfs.InvalidToken
	case StatusUnsupported:
		kind = dfs.Unsupported
	}
	msg := cmp.Or(r.Message, "DataNode returned "+r.Status.String())
	return &dfs.Error{Kind: kind, Msg: msg}
}

// ReadInfo holds the checksum type of a block read and the offset of the first packet, which is the
// chunk boundary at or before the requested offset.
type ReadInfo struct {
	Checksum    Checksum
	ChunkOffset int64
}

// ChecksumResult is a block's checksum: 16 bytes of MD5, or the composite CRCs.
type ChecksumResult struct {
	BytesPerCRC  uint32
	CRCPerBlock  uint64
	Sum          []byte
	Type         dfs.ChecksumType
	Kind         ChecksumKind // checksum algorithm, echoed from the request
	StripeLength int64
}
