package dfs

import (
	"slices"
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

// SnapshotDiff is the difference between two states of a directory (HDFS's SnapshotDiffReport).
type SnapshotDiff struct {
	Root string
	From string // snapshot name; "" for the current state
	To   string
	// Reversed reports that snapshot From is newer than To. The stored changes still lead from the
	// older snapshot to the newer; Report inverts them.
	Reversed bool
	Changes  []SnapshotChange
}

// Report returns the changes that turn snapshot From into snapshot To.
func (d *SnapshotDiff) Report() []SnapshotChange {
	if !d.Reversed {
		return d.Changes
	}
	list := slices.Clone(d.Changes)
	for i := range list {
		switch c := &list[i]; c.Kind {
		case SnapshotCreated:
			c.Kind = SnapshotDeleted
		case SnapshotDeleted:
			c.Kind = SnapshotCreated
		case SnapshotRenamed:
			c.Path, c.Target = c.Target, c.Path
		}
	}
	return list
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

// diffPageSize is the number of changes per page of a snapshot diff.
const diffPageSize = 10_000

// Page returns one page of the snapshot diff, starting with the change at the given index.
func (d *SnapshotDiff) Page(index int) *SnapshotDiffPage {
	from := min(max(index, 0), len(d.Changes))
	to := min(from+diffPageSize, len(d.Changes))
	p := &SnapshotDiffPage{Reversed: d.Reversed, Index: -1}
	if to < len(d.Changes) {
		p.Path, p.Index = d.Changes[to].Path, to
	}
	for _, x := range d.Changes[from:to] {
		c := SnapshotDiffEntry{Path: x.Path, Dir: x.Dir, ID: x.ID}
		switch x.Kind {
		case SnapshotModified:
			c.Reference, c.Dir = x.Dir != 0, x.ID
			p.Modified = append(p.Modified, c)
		case SnapshotCreated:
			p.Created = append(p.Created, c)
		case SnapshotRenamed:
			c.Reference, c.Target = true, x.Target
			p.Deleted = append(p.Deleted, c)
		default:
			p.Deleted = append(p.Deleted, c)
		}
	}
	return p
}

// RestorePoint is a named point in time to which the whole namespace can be restored.
type RestorePoint struct {
	Name string
	Time int64 // creation time in Unix milliseconds
	TxID TxID  // the transaction that created the restore point
	Auto bool  // the restore point was created automatically by the NameNode
}
