package dfs

import (
	"fmt"
	"strconv"
)

// TxID is an edit log transaction ID. IDs start at 1; 0 means none.
type TxID uint64

// InodeID identifies a file, directory or symlink and is unchanged by renames. The root has
// RootInodeID, IDs are never reused, and 0 means none.
//
// Inside a NameNode, the upper 16 bits can identify a snapshot of the inode. They are cleared in
// IDs sent to clients.
type InodeID uint64

// WithoutSnapshot returns the plain inode ID, clearing the upper 16 bits that can identify a
// snapshot.
func (i InodeID) WithoutSnapshot() InodeID { return i & (1<<48 - 1) }

// InSnapshot reports whether the ID refers to a snapshot's version of an inode.
func (i InodeID) InSnapshot() bool { return i>>48 != 0 }

// BlockID identifies a block. IDs are allocated sequentially from FirstBlockID and never reused; 0
// means none. The ID of a block group also has StripedBit set.
type BlockID uint64

// GenStamp is a block's generation stamp. It increases with every pipeline setup or recovery that
// could leave an outdated replica behind. Replicas with an older generation stamp are stale.
type GenStamp uint64

// Initial IDs of a new namespace, as in HDFS.
const (
	RootInodeID   InodeID  = 16385
	FirstBlockID  BlockID  = 1073741825
	FirstGenStamp GenStamp = 1001
)

func (b BlockID) String() string { return "blk_" + strconv.FormatInt(int64(b), 10) }

// Block identifies one version of a block by ID, generation stamp and length in bytes.
type Block struct {
	ID       BlockID
	GenStamp GenStamp
	Length   int64
}

// String returns the HDFS form, blk_ID_GS.
func (b Block) String() string { return fmt.Sprintf("blk_%d_%d", int64(b.ID), b.GenStamp) }

// ReplicaState is the state of a replica on a DataNode, with HDFS's wire values.
type ReplicaState uint8

const (
	ReplicaFinalized ReplicaState = 0 // the replica is complete; its length and checksums are final
	ReplicaRBW       ReplicaState = 1 // the replica is being written
	ReplicaRWR       ReplicaState = 2 // the replica was being written when its DataNode stopped
	ReplicaRUR       ReplicaState = 3 // the replica is under recovery
	ReplicaTemporary ReplicaState = 4 // the replica is being copied from a DataNode; lost on restart
)

func (s ReplicaState) String() string {
	switch s {
	case ReplicaFinalized:
		return "FINALIZED"
	case ReplicaRBW:
		return "RBW"
	case ReplicaRWR:
		return "RWR"
	case ReplicaRUR:
		return "RUR"
	case ReplicaTemporary:
		return "TEMPORARY"
	}
	return fmt.Sprintf("ReplicaState(%d)", uint8(s))
}

// ClusterInfo identifies a cluster and its block pool, and is fixed at format time. Nodes whose
// ClusterID or PoolID differ must reject each other.
type ClusterInfo struct {
	ClusterID   string // cluster ID of the form "CID-<uuid>"
	PoolID      string // block pool ID of the form "BP-<random>-<ip>-<ms>"
	NamespaceID uint32
	CTime       int64 // HDFS's cTime; always 0, because Redoubt has no upgrades yet
}
