package protocol

import (
	"slices"

	"redoubt/dfs"
)

// SnapshotDiff is the difference between two states of a directory (HDFS's SnapshotDiffReport).
type SnapshotDiff struct {
	Root string
	From string // snapshot name; "" for the current state
	To   string
	// Reversed reports that snapshot From is newer than To. The stored changes still lead from the
	// older snapshot to the newer; Report inverts them.
	Reversed bool
	Changes  []dfs.SnapshotChange
}

// Report returns the changes that turn snapshot From into snapshot To.
func (d *SnapshotDiff) Report() []dfs.SnapshotChange {
	if !d.Reversed {
		return d.Changes
	}
	list := slices.Clone(d.Changes)
	for i := range list {
		switch c := &list[i]; c.Kind {
		case dfs.SnapshotCreated:
			c.Kind = dfs.SnapshotDeleted
		case dfs.SnapshotDeleted:
			c.Kind = dfs.SnapshotCreated
		case dfs.SnapshotRenamed:
			c.Path, c.Target = c.Target, c.Path
		}
	}
	return list
}

// Page returns one page of the snapshot diff, starting with the change at the given index.
func (d *SnapshotDiff) Page(index int) *dfs.SnapshotDiffPage {
	from := min(max(index, 0), len(d.Changes))
	to := min(from+diffPageSize, len(d.Changes))
	p := &dfs.SnapshotDiffPage{Reversed: d.Reversed, Index: -1}
	if to < len(d.Changes) {
		p.Path, p.Index = d.Changes[to].Path, to
	}
	for _, x := range d.Changes[from:to] {
		c := dfs.SnapshotDiffEntry{Path: x.Path, Dir: x.Dir, ID: x.ID}
		switch x.Kind {
		case dfs.SnapshotModified:
			c.Reference, c.Dir = x.Dir != 0, x.ID
			p.Modified = append(p.Modified, c)
		case dfs.SnapshotCreated:
			p.Created = append(p.Created, c)
		case dfs.SnapshotRenamed:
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
	Time int64    // creation time in Unix milliseconds
	TxID dfs.TxID // the transaction that created the restore point
	Auto bool     // the restore point was created automatically by the NameNode
}

// diffPageSize is the number of changes per page of a snapshot diff.
const diffPageSize = 10_000
