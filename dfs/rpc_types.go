package dfs

import "net/netip"

// Caller identifies the user and the RPC behind a request. The RPC or WebHDFS server has already
// authenticated User or, with simple authentication, accepted the name as given. The NameNode
// therefore trusts User and only resolves its groups.
type Caller struct {
	User     string
	RealUser string     // the authenticated user, if it impersonates User (proxy user)
	Addr     netip.Addr // remote address of the connection
	Protocol string     // "rpc" or "webhdfs", for the audit log
	Context  string     // the caller context, for the audit log
	ID       CallID     // retry cache key; zero disables the retry cache
	Auth     *AuthInfo  // authentication details; nil with simple authentication
	// IsFirstAttempt is set if the client says that it has not sent the call before.
	IsFirstAttempt bool
}

// Create flags, with HDFS's wire values.
const (
	CreateFlagCreate          uint32 = 0x01
	CreateFlagOverwrite       uint32 = 0x02
	CreateFlagAppend          uint32 = 0x04
	CreateFlagLazyPersist     uint32 = 0x10
	CreateFlagNewBlock        uint32 = 0x20
	CreateFlagNoLocalWrite    uint32 = 0x40
	CreateFlagShouldReplicate uint32 = 0x80
)

// AddBlock flags, with HDFS's wire values.
const (
	AddBlockNoLocalWrite         uint32 = 1
	AddBlockIgnoreClientLocality uint32 = 2
)

// MkdirsRequest is a request to create a directory.
type MkdirsRequest struct {
	Path         string
	Mode         Mode // mode after the client has applied its umask
	Unmasked     Mode // mode before the umask, used with default ACLs
	HasUnmasked  bool
	CreateParent bool
}

// CreateRequest is a request to create a file and grant its lease to Holder.
type CreateRequest struct {
	Path          string
	Mode          Mode // mode after the client has applied its umask
	Unmasked      Mode // mode before the umask, used with default ACLs
	HasUnmasked   bool
	Holder        string // client name that holds the lease
	Flags         uint32
	CreateParent  bool
	Replication   uint16
	BlockSize     int64
	StoragePolicy string // storage policy name; "" inherits the parent's
	ECPolicy      string
	CanEncrypt    bool // the client supports encryption zones; required to write in one
}

// SmallFileRequest is a request to reserve the only block of a new file, or to create the file once
// that block is written.
type SmallFileRequest struct {
	CreateRequest
	Length  int64 // in bytes
	Exclude []DatanodeID
	Favored []string // preferred DataNodes, as host:port or host name
	Block   BlockID  // the reserved block; 0 before the reservation
}

// AddBlockRequest is a request to allocate the next block of an open file.
type AddBlockRequest struct {
	Path     string
	File     InodeID // inode ID of the file; 0 means look up by Path
	Holder   string
	Previous *Block // the block just written, with its final length; nil for the first block
	Exclude  []DatanodeID
	Favored  []string // preferred DataNodes, as host:port or host name
	Flags    uint32
}

// AdditionalDatanodeRequest is a request for DataNodes to replace failed ones in a pipeline.
type AdditionalDatanodeRequest struct {
	Path     string
	File     InodeID
	Block    Block
	Existing []DatanodeID
	Storages []string // storage ID of the replica on each DataNode in Existing
	Exclude  []DatanodeID
	Count    int
	Holder   string
}

// UpdatePipelineRequest records a recovered pipeline on the NameNode.
type UpdatePipelineRequest struct {
	Holder   string
	Old, New Block
	Nodes    []DatanodeID
	Storages []string
}

// RenameOptions holds the options of the rename2 RPC.
type RenameOptions struct {
	Overwrite bool
	ToTrash   bool
}

// ListEntry is one entry of a directory listing. Blocks is set only if locations were requested.
type ListEntry struct {
	FileStatus
	Blocks *LocatedBlocks
}

// Listing is one page of a directory listing.
type Listing struct {
	Entries   []ListEntry
	Remaining int
}

// ListingView gives access to a page of a directory listing without copying the entries. The view
// and its strings are valid only during the callback that receives the view.
type ListingView interface {
	Len() int
	Entry(e *ListEntry, i int) // Entry copies the i'th directory entry into e
	RemainingEntries() int     // number of entries after this page
}

// ResponseCache is a ListingView that can cache its encoded RPC response until the listing changes.
type ResponseCache interface {
	ListingView
	// CachedResponse returns the encoded RPC response for this page of the listing, or nil if none
	// is cached. The second result reports whether the page is read often enough to be worth
	// caching.
	CachedResponse() (response []byte, hot bool)
	CacheResponse(response []byte) // CacheResponse caches the encoded response and takes ownership of it
}

// CopyListing copies a directory listing page out of a ListingView, which is valid only
// temporarily. The copy may be kept.
func CopyListing(p ListingView) *Listing {
	l := &Listing{Entries: make([]ListEntry, p.Len()), Remaining: p.RemainingEntries()}
	total := 0
	for i := range l.Entries {
		p.Entry(&l.Entries[i], i)
		total += len(l.Entries[i].Name)
	}
	names := make([]byte, 0, total) // copy all entry names into a single allocation
	for i := range l.Entries {
		names = append(names, l.Entries[i].Name...)
	}
	all, at := string(names), 0
	for i := range l.Entries {
		n := len(l.Entries[i].Name)
		l.Entries[i].Name = all[at : at+n]
		at += n
	}
	return l
}

// Len returns the number of entries. It implements ListingView.
func (l *Listing) Len() int { return len(l.Entries) }

// Entry copies entry i into e.
func (l *Listing) Entry(e *ListEntry, i int) { *e = l.Entries[i] }

// RemainingEntries returns the number of entries after this page.
func (l *Listing) RemainingEntries() int { return l.Remaining }

// FsStats is the result of getFsStats. Sizes are in bytes.
type FsStats struct {
	Capacity, Used, Remaining int64
	UnderReplicated           int64
	Corrupt                   int64
	Missing                   int64
	MissingReplOne            int64
	BlocksInFuture            int64
	PendingDeletion           int64
	HighestPriority           int64 // under-replicated blocks that cannot tolerate another loss
	// Groups holds the low-redundancy, corrupt and missing counts of erasure-coded block groups.
	Groups GroupStats
}

// GroupStats holds redundancy counts for block groups, like ECBlockGroupStats in HDFS.
type GroupStats struct {
	Low     int64 // readable block groups that lack an internal block or span too few racks
	Highest int64 // low-redundancy block groups that cannot tolerate another loss
	Corrupt int64 // block groups with a corrupt internal block
	Missing int64 // block groups with too few internal blocks to be read

	// FutureBytes is the total size of reported internal blocks whose ID or generation stamp the
	// NameNode has not issued yet (BytesInFutureBlockGroups in HDFS).
	FutureBytes int64
	// Internal blocks queued for deletion, with no command sent to a DataNode yet.
	PendingDeletion int64
}

// DatanodeReportType selects the DataNodes in a report. The values are HDFS's wire values.
type DatanodeReportType uint8

const (
	ReportAll                 DatanodeReportType = 1
	ReportLive                DatanodeReportType = 2
	ReportDead                DatanodeReportType = 3
	ReportDecommissioning     DatanodeReportType = 4
	ReportEnteringMaintenance DatanodeReportType = 5
	ReportInMaintenance       DatanodeReportType = 6
)

// StorageReport describes one volume of a DataNode. Sizes are in bytes.
type StorageReport struct {
	UUID      string
	Type      StorageType
	Failed    bool
	Capacity  int64
	Used      int64
	Remaining int64
	PoolUsed  int64
	NonDFS    int64
}

// DatanodeStorageReport is a DataNode with its volumes.
type DatanodeStorageReport struct {
	Node     DatanodeInfo
	Storages []StorageReport
}

// BlockWithLocations is a block with the DataNode UUID, volume UUID and storage type of each
// replica, in parallel slices.
type BlockWithLocations struct {
	Block
	Nodes    []string
	Storages []string
	Types    []StorageType
	// For a block group, Indices[i] is the index of the internal block on DataNode Nodes[i]. Data
	// and CellSize come from the erasure coding policy.
	Indices        []byte
	Data, CellSize int
}

// GetBlocksRequest asks for a DataNode's blocks for the balancer, like getBlocks in HDFS.
type GetBlocksRequest struct {
	Node     DatanodeID
	Size     int64       // approximate total size in bytes of the blocks to return
	MinSize  int64       // blocks smaller than this size are skipped
	Interval int64       // blocks of files accessed within this many ms are listed last; 0 disables
	Type     StorageType // storage type to select; 0 means all
}

// SafeModeAction is an action of the setSafeMode RPC. The values are HDFS's wire values.
type SafeModeAction uint8

const (
	SafeModeLeave     SafeModeAction = 1
	SafeModeEnter     SafeModeAction = 2
	SafeModeGet       SafeModeAction = 3
	SafeModeForceExit SafeModeAction = 4
)

// OpenFile is one entry of listOpenFiles.
type OpenFile struct {
	ID      InodeID
	Path    string
	Holder  string
	Machine string
}

// BadBlock identifies replicas that a client or DataNode found to be corrupt.
type BadBlock struct {
	Block
	Nodes    []DatanodeID
	Storages []string
	// Refuted reports that the replicas failed a parity check, so they are corrupt even if their
	// own checksums match.
	Refuted bool
}

// Digest is a hash of the namespace state. Applying the same edits yields the same digest.
type Digest [16]byte

// Section is a named part of an fsimage. Its Write function produces the contents by calling emit
// once per chunk; emit must not retain the chunk. Each chunk holds whole records and is at most a
// few MiB, so that chunks can be compressed, verified and decoded in parallel.
type Section struct {
	Name  string
	Write func(emit func(chunk []byte) error) error
}

// SectionSource provides the sections of a checkpoint being loaded.
type SectionSource interface {
	// Sections returns the section names in file order.
	Sections() []string
	// Chunks calls fn with each chunk of a section, in order, on the caller's goroutine. A missing
	// section has no chunks. The function fn must not retain chunk.
	Chunks(name string, fn func(chunk []byte) error) error
	// Parallel calls fn concurrently, in no fixed order, for each chunk of the named fsimage
	// section. The index is the chunk's position in the section.
	Parallel(name string, fn func(index int, chunk []byte) error) error
}
