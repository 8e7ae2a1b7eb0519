package dfs

// QuarantinedReplica is a replica that a DataNode has taken out of service, but not deleted. Its
// length may be an upper bound. The generation stamp is 0 if the replica lacks its data file or its
// meta file.
type QuarantinedReplica struct {
	Block   Block
	Storage string
}

// ReplicaNeed says what the cluster needs a quarantined replica for. The values are part of the
// control protocol.
type ReplicaNeed uint8

const (
	// NeedUnknown means that the NameNode cannot rule out a need yet.
	NeedUnknown ReplicaNeed = 0
	// NeedLonger means that the replica has bytes beyond its block's unproven length.
	NeedLonger ReplicaNeed = 1
	// NeedMissing means that the replica matches a block that has no live replica.
	NeedMissing ReplicaNeed = 2
	// NeedForeign means that the namespace knows nothing of the block or the generation stamp.
	NeedForeign ReplicaNeed = 3
	// NeedReplaced means that the block has a verified replica.
	NeedReplaced ReplicaNeed = 4
	// NeedDeleted means that the block has been deleted.
	NeedDeleted ReplicaNeed = 5
)
