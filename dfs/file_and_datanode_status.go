package dfs

import (
	"net"
	"slices"
	"strconv"
	"strings"
)

// FileType distinguishes files, directories and symbolic links. The values are HDFS's wire values.
type FileType uint8

const (
	TypeDirectory FileType = 1
	TypeFile      FileType = 2
	TypeSymlink   FileType = 3
)

// Mode holds permission bits: nine rwx bits and the sticky bit, at most 01777.
type Mode uint16

// Sticky is the sticky bit of a directory. ModeMask covers all valid Mode bits.
const (
	Sticky   Mode = 0o1000
	ModeMask Mode = 0o1777
)

// Access is a set of the permissions Read, Write and Execute, like FsAction in HDFS.
type Access uint8

const (
	Execute Access = 1
	Write   Access = 2
	Read    Access = 4
)

// FileStatus flags, with HDFS's wire values.
const (
	FlagACL             = 1
	FlagEncrypted       = 2
	FlagErasureCoded    = 4
	FlagSnapshotEnabled = 8
)

// FileStatus is the metadata of one path, like HdfsFileStatus in HDFS.
type FileStatus struct {
	Type          FileType
	ID            InodeID
	Name          string // the entry's name in a directory listing; empty in getFileInfo
	Length        int64
	Mode          Mode
	Owner         string
	Group         string
	ModTime       int64 // modification time in Unix milliseconds
	AccessTime    int64 // access time in Unix milliseconds; 0 for directories
	Replication   uint16
	BlockSize     int64
	Children      int // number of children of a directory; -1 if unknown
	StoragePolicy uint8
	Flags         uint32
	Symlink       string    // target of a symlink
	ECPolicy      *ECPolicy // erasure coding policy of the file or directory; nil if none
	// Encryption is set for a file in an encryption zone, unless the path is below /.reserved/raw.
	Encryption *FileEncryption
}

// ContentSummary holds the totals of a subtree, including its root. Unset quotas are -1.
type ContentSummary struct {
	Length      int64
	Files       int64
	Directories int64
	Space       int64 // raw space consumed, in bytes, including all replicas
	NSQuota     int64
	DSQuota     int64
	TypeQuota   TypeSpace // quotas by storage type
	TypeUsed    TypeSpace // bytes counted against each storage type's quota
	TypeSpace   TypeSpace // bytes per storage type, according to the files' storage policies
	// Snapshot is the part of the summary's counts and sizes that exists only in snapshots.
	Snapshot SnapshotUsage
	ECPolicy string // erasure coding policy of the path itself; "" if none
}

// SnapshotUsage totals the content that exists only in snapshots.
type SnapshotUsage struct{ Length, Files, Directories, Space int64 }

// ECPolicyLabel returns the erasure coding policy as HDFS prints it: its name, "Replicated" for a
// replicated file, or "" for a directory without a policy.
func (s *ContentSummary) ECPolicyLabel() string {
	if s.ECPolicy == "" && s.Directories == 0 {
		return "Replicated"
	}
	return s.ECPolicy
}

// ExcludeSnapshots subtracts the content that exists only in snapshots from s.
func (s *ContentSummary) ExcludeSnapshots() {
	s.Length -= s.Snapshot.Length
	s.Files -= s.Snapshot.Files
	s.Directories -= s.Snapshot.Directories
	s.Space -= s.Snapshot.Space
	s.Snapshot = SnapshotUsage{}
}

// ServerDefaults holds the defaults of client settings, like FsServerDefaults in HDFS.
type ServerDefaults struct {
	BlockSize        int64
	BytesPerChecksum uint32
	WritePacketSize  uint32
	Replication      uint16
	MinReplication   uint16 // dfs.namenode.replication.min; 0 if the NameNode does not report it
	FileBufferSize   uint32
	TrashInterval    int64 // trash interval in minutes; 0 disables the trash
	SnapshotTrash    bool  // snapshottable directories have their own trash root
	ChecksumType     ChecksumType
	// EncryptTransfer means that clients must encrypt their connections to DataNodes, with a key
	// from the NameNode.
	EncryptTransfer bool
	KeyProvider     string // URI of the key server for encryption zones; "" if there is none
}

// ChecksumType is a checksum algorithm. The values are HDFS's wire values.
type ChecksumType uint8

const (
	ChecksumNull   ChecksumType = 0
	ChecksumCRC32  ChecksumType = 1
	ChecksumCRC32C ChecksumType = 2
)

// StorageType is the kind of device behind a volume. The values are HDFS's wire values.
type StorageType uint8

const (
	StorageDisk     StorageType = 1
	StorageSSD      StorageType = 2
	StorageArchive  StorageType = 3
	StorageRAMDisk  StorageType = 4
	StorageProvided StorageType = 5
	StorageNVDIMM   StorageType = 6
)

var storageTypeNames = [...]string{"", "DISK", "SSD", "ARCHIVE", "RAM_DISK", "PROVIDED", "NVDIMM"}

// String returns the HDFS name of the storage type, or "" if it is unknown.
func (t StorageType) String() string {
	if int(t) < len(storageTypeNames) {
		return storageTypeNames[t]
	}
	return ""
}

// ParseStorageType looks up a storage type by name, ignoring case as HDFS does.
func ParseStorageType(name string) (StorageType, bool) {
	for i, n := range storageTypeNames[1:] {
		if strings.EqualFold(name, n) {
			return StorageType(i + 1), true
		}
	}
	return 0, false
}

// QuotaTypes lists the storage types that support quotas, in the order that HDFS's tools print
// them. RAM_DISK is excluded because it is transient.
var QuotaTypes = [...]StorageType{StorageSSD, StorageDisk, StorageArchive, StorageProvided, StorageNVDIMM}

// TypeSpace holds a byte count for each storage type in QuotaTypes, in that order.
type TypeSpace [len(QuotaTypes)]int64

// Plus adds two sets of byte counts, storage type by storage type.
func (t TypeSpace) Plus(more TypeSpace) TypeSpace {
	for i := range t {
		t[i] += more[i]
	}
	return t
}

// SupportsQuota reports whether a quota can be set for the storage type.
func (t StorageType) SupportsQuota() bool { return slices.Contains(QuotaTypes[:], t) }

// AdminState is a DataNode's decommissioning or maintenance state, with HDFS's wire values.
type AdminState uint8

const (
	AdminNormal              AdminState = 0
	AdminDecommissioning     AdminState = 1
	AdminDecommissioned      AdminState = 2
	AdminEnteringMaintenance AdminState = 3
	AdminInMaintenance       AdminState = 4
)

// DataNodeID holds a DataNode's UUID, host and ports. Its IP field is the numeric address that
// clients connect to.
type DataNodeID struct {
	UUID       string
	IP         string
	Host       string
	XferPort   uint16 // data transfer port
	InfoPort   uint16 // HTTP port
	SecurePort uint16 // HTTPS port; 0 if disabled
	IPCPort    uint16 // Hadoop RPC port
}

// TransferAddr returns the data transfer HOST:PORT, which names the DataNode in reports.
func (d DataNodeID) TransferAddr() string {
	return net.JoinHostPort(d.IP, strconv.Itoa(int(d.XferPort)))
}

// AddrAndUUID formats the DataNode as "IP:PORT (UUID)", with its data transfer port.
func (d DataNodeID) AddrAndUUID() string {
	return d.IP + ":" + strconv.Itoa(int(d.XferPort)) + " (" + d.UUID + ")"
}

// MatchesHostName reports whether name, of the form HOST or HOST:PORT, identifies the DataNode.
// HOST may be its IP address, its host name or the first label of that name. PORT is the data
// transfer port.
func (d DataNodeID) MatchesHostName(name string) bool {
	if host, port, err := net.SplitHostPort(name); err == nil {
		if port != strconv.Itoa(int(d.XferPort)) {
			return false
		}
		name = host
	}

	if name == d.IP || strings.EqualFold(name, d.Host) {
		return true
	}
	label, _, _ := strings.Cut(d.Host, ".")
	return d.Host != d.IP && strings.EqualFold(name, label)
}

// DataNodeInfo describes a DataNode in reports and located blocks. Sizes are in bytes.
type DataNodeInfo struct {
	DataNodeID
	Capacity         int64
	Used             int64
	NonDFSUsed       int64
	Remaining        int64
	PoolUsed         int64
	LastUpdate       int64 // time of the last heartbeat in Unix milliseconds
	LastUpdateMono   int64 // last heartbeat on the NameNode's monotonic clock, in ms
	LastReport       int64 // time of the last full block report in Unix milliseconds
	LastReportMono   int64
	Xceivers         uint32
	Location         string // rack path, such as "/default-rack"
	Admin            AdminState
	Blocks           uint32
	CacheCapacity    int64
	CacheUsed        int64
	SoftwareVersion  string
	FailedVolumes    int
	StartedUnixMilli int64
}

// ReplicaLoc is the location of one replica of a LocatedBlock.
type ReplicaLoc struct {
	Node    *DataNodeInfo // the replica's DataNode; shared, so do not modify it
	Storage string        // storage (volume) UUID
	Type    StorageType
	// Suspect reports that the NameNode doubts that the DataNode or volume responds. Readers use
	// the replica only if the others do not suffice.
	Suspect bool `json:",omitempty"`
}

// LocatedBlock is a block with its file offset and replica locations, nearest first.
type LocatedBlock struct {
	Block
	PoolID  string
	Offset  int64
	Corrupt bool // every replica is known to be corrupt
	Locs    []ReplicaLoc
	Token   *Token // block token; nil if block tokens are disabled
	// Indices is set for an erasure-coded block group: Locs[i] stores the internal block with index
	// Indices[i]. An index can repeat. In an updateBlockForPipeline response, it lists all indices
	// and Locs is empty.
	Indices []byte
	Tokens  []*Token // block token for each entry of Indices; nil if tokens are disabled
	// MissingNodes is the number of the cluster's DataNodes that are down. It is set only in a
	// getAdditionalDatanode response that offers no healthy DataNode.
	MissingNodes uint32
}

// LocatedBlocks is the result of getBlockLocations.
type LocatedBlocks struct {
	FileLength        int64 // total length of the file's completed blocks
	Blocks            []LocatedBlock
	UnderConstruction bool
	Last              *LocatedBlock // the file's last block, if it has one
	LastComplete      bool
	ECPolicy          *ECPolicy       // set for a striped file, whose Blocks are block groups
	Encryption        *FileEncryption // set for an encrypted file, whose blocks are ciphertext
}
