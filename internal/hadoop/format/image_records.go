package format

import (
	"redoubt/dfs"
	"redoubt/internal/security/token"
)

// RootID is the inode ID of the root directory.
const RootID dfs.InodeID = 16385

// StoragePolicyXAttr is the system attribute in which Hadoop keeps a directory's storage policy.
const StoragePolicyXAttr = "hsm.block.storage.policy.id"

// NameSystem holds an image's identity and counters. A counter is the last value that was issued.
type NameSystem struct {
	NamespaceID uint32
	TxID        dfs.TxID // the last transaction that the image includes
	GenStamp    dfs.GenStamp
	// Blocks with a generation stamp below LegacyGenStampLimit predate Hadoop 2.1 and have random
	// IDs. LegacyGenStamp is their counter.
	LegacyGenStamp, LegacyGenStampLimit dfs.GenStamp
	LastBlockID                         dfs.BlockID
	LastStripedBlockID                  dfs.BlockID // 1<<63 if none was issued
	RollingUpgradeStart                 int64       // 0 unless a rolling upgrade is in progress
}

// InodeType specifies whether an inode is a file, a directory or a symbolic link.
type InodeType uint8

// The inode types, with their values in the image.
const (
	File      InodeType = 1
	Directory InodeType = 2
	Symlink   InodeType = 3
)

// Inode is a file, directory or symbolic link, or a snapshot's copy of its attributes.
type Inode struct {
	Type                InodeType
	ID                  dfs.InodeID
	Name                []byte
	Owner, Group        string
	Mode                dfs.Mode
	ModTime, AccessTime int64
	// ACL omits the owner, mask and other entries of the access ACL, which are in Mode.
	ACL    []dfs.ACLEntry
	XAttrs []dfs.XAttr

	// Files only.
	Replication               uint16 // 0 if Striped
	BlockSize                 int64
	Blocks                    []dfs.Block
	StoragePolicy             uint8 // a directory's policy is an extended attribute
	Striped                   bool
	ECPolicy                  uint8
	UnderConstruction         bool
	ClientName, ClientMachine string

	// Directories only. A quota of -1 or math.MaxInt64 means no limit.
	NameQuota, SpaceQuota int64
	TypeQuotas            []TypeQuota

	// Symbolic links only.
	Target []byte

	// HasXAttrs is also true for an inode whose last extended attribute was removed.
	HasXAttrs bool
}

// TypeQuota limits the bytes that a directory may use on one storage type.
type TypeQuota struct {
	Type  dfs.StorageType
	Limit int64
}

// DirEntry lists the current children of a directory. Each list is sorted by name.
type DirEntry struct {
	Parent      dfs.InodeID
	Children    []dfs.InodeID
	RefChildren []uint32 // indexes of References
}

// Reference stands for an inode that was renamed while a snapshot contained it. Other records
// identify a reference by its position in the image, starting at 0.
type Reference struct {
	Inode dfs.InodeID
	// IsDst is true at the destination of the rename (DstReference in HDFS), which has
	// DstSnapshot. It is false at the source (WithName), which has Name and LastSnapshot.
	IsDst        bool
	DstSnapshot  int32
	Name         []byte
	LastSnapshot int32
}

// OpenFile names a file under construction.
type OpenFile struct {
	Inode dfs.InodeID
	Path  string
}

// SnapshotTable lists the snapshottable directories and their snapshots.
type SnapshotTable struct {
	NextID        int32
	Snapshottable []dfs.InodeID
	Snapshots     []Snapshot
}

// Snapshot is a snapshot of a directory.
type Snapshot struct {
	ID   int32
	Root Inode // the directory's ID and its attributes at the time, with the snapshot's name
}

// DiffList holds the snapshot diffs of one inode, newest first.
type DiffList struct {
	Type  InodeType // File or Directory
	Inode dfs.InodeID
	Diffs []Diff
}

// Diff records how an inode changed between a snapshot and the next diff, or the present.
type Diff struct {
	Snapshot int32
	Name     []byte // the name in the snapshot, if Copy is set
	Copy     *Inode // the attributes in the snapshot, without ID and name; nil if unchanged

	// Files only.
	FileSize int64
	Blocks   []dfs.Block // set if the file was truncated afterwards

	// Directories only.
	NumChildren    int32
	IsSnapshotRoot bool // the attributes are those of Snapshot.Root
	Created        [][]byte
	Deleted        []dfs.InodeID
	DeletedRefs    []uint32 // indexes of References
}

// ECPolicy is an erasure coding policy with the options of its codec.
type ECPolicy struct {
	dfs.ECPolicy
	Options []ECOption
}

// ECOption is an option of an erasure codec.
type ECOption struct{ Key, Value string }

// Secrets is the state of the delegation token secret manager.
type Secrets struct {
	LastKeyID    int32
	LastSequence int32
	Keys         []DelegationKey
	Tokens       []DelegationToken
}

// DelegationKey is a master key that signs delegation tokens.
type DelegationKey struct {
	ID     int32
	Expiry int64
	Secret []byte
}

// DelegationToken is a token's identifier and the time by which it must be renewed.
type DelegationToken struct {
	token.Delegation
	Expiry int64
}

// Caches is the state of centralized cache management.
type Caches struct {
	NextDirectiveID int64
	Pools           []CachePool
	Directives      []CacheDirective
}

// CachePool is a group of cache directives. A nil field is not set.
type CachePool struct {
	Name                                        string
	Owner, Group                                *string
	Mode, Limit, MaxRelativeExpiry, Replication *int64
}

// CacheDirective asks DataNodes to keep a path in memory. A nil field is not set.
type CacheDirective struct {
	ID                  int64
	Path, Pool          *string
	Replication, Expiry *int64
}
