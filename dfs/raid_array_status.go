package dfs

// ArrayStatus describes a RAID-5 volume of a DataNode. Sizes are in bytes.
type ArrayStatus struct {
	ID             string
	Unit           int64
	Events         uint64 // number of changes to the array's set of disks or their states
	Members        []ArrayMember
	Spares         []string // hot spare directories
	Degraded       bool     // a disk is missing or not yet rebuilt
	Lost           bool     // more than one disk is missing: writes and some reads fail
	Rebuild        ArrayRebuild
	Capacity       int64 // usable capacity, excluding parity
	Free           int64
	Files          int
	Repaired       int64 // stripe units repaired since startup
	CorruptStripes int64 // unrepairable stripes found since startup, in files that are still in use
	// Storage is the storage ID of the volume on the array, or "" if the volume is not open.
	Storage string
	// MissingSpares has an entry for each configured spare that is used up or unusable: the
	// directory whose disk must be replaced.
	MissingSpares []string
}

// IsHealthy reports whether the RAID-5 array needs no repair.
func (s *ArrayStatus) IsHealthy() bool { return !s.Lost && !s.Degraded && s.CorruptStripes == 0 }

// ArrayMember describes one disk of a DataNode's RAID-5 volume. Each disk is a directory.
type ArrayMember struct {
	Place int // the disk's position in the array, starting at 0
	Dir   string
	State string // disk state: "active", "failed" or "rebuilding"
	Err   string // cause of the failure, if known
	// BadUnits counts the disk's stripe units that reads and scrubs have had to reconstruct since
	// startup, because they were unreadable or corrupt.
	BadUnits int64
}

// failingDiskBadUnits is more than a few stray bad sectors explain.
const failingDiskBadUnits = 10

// IsFailing reports whether the disk is in use, but has had so many errors that it may be dying.
func (m ArrayMember) IsFailing() bool {
	return m.State == "active" && m.BadUnits >= failingDiskBadUnits
}

// ArrayRebuild is the progress of rebuilding a replaced disk of a RAID-5 volume. It is the zero
// value if no rebuild is running.
type ArrayRebuild struct {
	Dir        string // directory of the new disk
	Place      int
	Files      int // files rebuilt so far
	TotalFiles int
	Bytes      int64 // bytes written to the new disk
	TotalBytes int64 // bytes to rebuild, as estimated when the rebuild started or resumed
	StartedMS  int64
	Err        string // why the rebuild is stalled; "" while it runs
}
