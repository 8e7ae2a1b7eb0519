package dfs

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

// Len returns the number of entries.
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

// DataNodeReportType selects the DataNodes in a report. The values are HDFS's wire values.
type DataNodeReportType uint8

const (
	ReportAll                 DataNodeReportType = 1
	ReportLive                DataNodeReportType = 2
	ReportDead                DataNodeReportType = 3
	ReportDecommissioning     DataNodeReportType = 4
	ReportEnteringMaintenance DataNodeReportType = 5
	ReportInMaintenance       DataNodeReportType = 6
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

// DataNodeStorageReport is a DataNode with its volumes.
type DataNodeStorageReport struct {
	Node     DataNodeInfo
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
	Node     DataNodeID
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
