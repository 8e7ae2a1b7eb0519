package dfs

import (
	"strings"
)

// SnapshottableDir is a directory that may have snapshots.
type SnapshottableDir struct {
	Status    FileStatus // status of the directory; its Name is the last path component
	Parent    string     // path of the parent directory; "" for the root
	Snapshots int        // current number of snapshots
	Quota     int        // maximum number of snapshots
}

// Path returns the full path of the directory.
func (d *SnapshottableDir) Path() string {
	return strings.TrimSuffix(d.Parent, "/") + "/" + d.Status.Name
}

// DirSnapshot is a snapshot of a directory.
type DirSnapshot struct {
	Number uint64     // snapshot ID, unique among all snapshots ever created
	Status FileStatus // status of the directory in the snapshot; Name is the snapshot name
	// Deleted marks a snapshot whose deletion HDFS has deferred. Redoubt never sets it.
	Deleted bool
}

// Kinds of SnapshotChange. Each is the character that "hdfs snapshotDiff" prints for it.
const (
	SnapshotModified = 'M'
	SnapshotCreated  = '+'
	SnapshotDeleted  = '-'
	SnapshotRenamed  = 'R'
)

// SnapshotChange is one entry of a SnapshotDiff. Paths are relative to the snapshotted directory,
// whose own path is "".
type SnapshotChange struct {
	Kind   byte
	Path   string
	Target string  // destination of a rename
	ID     InodeID // the changed inode
	// Dir is the parent directory of a created or deleted inode. For a modified directory, it is
	// that directory itself.
	Dir InodeID
}

// SnapshotDiffPage is one page of a snapshot diff, like SnapshotDiffReportListing in HDFS. The next
// page starts at Index and Path; Index is -1 on the last page.
type SnapshotDiffPage struct {
	Modified, Created, Deleted []SnapshotDiffEntry
	Reversed                   bool // the diff runs from the newer state to the older
	Path                       string
	Index                      int
}

// SnapshotDiffEntry is one changed path in a SnapshotDiffPage. For a modified path, the Reference
// field means that it is a directory. For a deleted path, it means that the path was renamed to
// Target.
type SnapshotDiffEntry struct {
	Path, Target string
	Dir, ID      InodeID
	Reference    bool
}
