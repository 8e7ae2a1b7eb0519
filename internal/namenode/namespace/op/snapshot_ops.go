package op

import "redoubt/dfs"

// Values of DirSnapshot.Action, which select the snapshot operation.
const (
	SnapshotAllow    uint8 = 1
	SnapshotDisallow uint8 = 2
	SnapshotCreate   uint8 = 3
	SnapshotDelete   uint8 = 4
	SnapshotRename   uint8 = 5
	SnapshotRollback uint8 = 6 // roll the tree back; valid only for restore points
)

// Bits of DirSnapshot.Flags, which modify a snapshot operation.
const (
	SnapshotNested           uint8 = 1 // permit a snapshottable directory inside another
	SnapshotCaptureOpenFiles uint8 = 2 // the new snapshot freezes the length of open files
	SnapshotPoint            uint8 = 4 // the op is on a restore point, not a directory snapshot
	// SnapshotInHistoryWindow puts a new restore point into the history window, the period within
	// which the tree can be rolled back to any transaction.
	SnapshotInHistoryWindow uint8 = 8
)

// DirSnapshot performs any snapshot operation on a directory. Create and Delete use Name, and
// Rename changes Name to NewName. Auth covers Dir. The result is a *SnapshotResult. Like a large
// delete, deleting a snapshot may leave pending work for Delete ops with Reap.
//
// With SnapshotPoint, Dir is the root and the op creates, deletes or rolls back to a restore point.
// A rollback to Name first saves the current tree as restore point NewName.
type DirSnapshot struct {
	Head
	Action  uint8
	Dir     dfs.InodeID
	Name    string
	NewName string
	Flags   uint8
}

// SnapshotResult is the result of DirSnapshot. Name is the name of the snapshot actually created,
// even if a retry of the call proposes a different timestamp-based name.
type SnapshotResult struct {
	DeleteResult
	Number   uint64
	Name     string
	Rollback *RollbackResult // the block changes of a rollback; otherwise nil
}

// RollbackResult lists the block changes of a rollback, for the block manager.
type RollbackResult struct {
	// Copies lists the blocks that a rollback allocated to restore files to their earlier length.
	// DataNodes must fill each with the first bytes of the file's original last block.
	Copies []dfs.Block
	// Completed are committed blocks that the rollback completed.
	Completed []dfs.Block
	// Files are the files whose replication or block size changed.
	Files []dfs.InodeID
}

// Recall is the op that creates a restore point retroactively, showing the tree as it was after
// transaction TxID. It is built by an UndoCollector, and its result is a *SnapshotResult.
//
// Until is the transaction of the next existing restore point. Versions holds the old state of each
// inode that changed between the two; other inodes are the same in both. In a state that was saved
// by a rollback, VersionRecord.Until is the rollback's transaction.
type Recall struct {
	Head
	TxID     dfs.TxID
	When     int64       // the transaction's time, in Unix ms
	Next     dfs.InodeID // the next free inode ID after the transaction
	Until    dfs.TxID
	Versions []VersionRecord
	Quotas   []PreviousQuotas
}

// PreviousQuotas holds a directory's quotas before a change, with -1 for none.
type PreviousQuotas struct {
	Inode uint64
	// Limits holds the namespace quota, the space quota, and then one quota for each storage type.
	Limits [2 + len(dfs.TypeSpace{})]int64
}

// VersionRecord is an earlier state of an inode, saved for snapshots. Its Until field is the number
// of the newest snapshot that shows this state.
type VersionRecord struct {
	Inode       uint64
	Until       uint64
	Since       uint64 // number of the last snapshot before the inode got this parent and name
	Parent      uint64
	Name        string
	Mode        uint16
	Policy      uint8
	Owner       string
	Group       string
	ModTime     int64
	AccessTime  int64
	Replication uint16
	BlockSize   int64
	Length      int64
	Children    uint32
	ACL         []dfs.ACLEntry
	XAttrs      []dfs.XAttr
	Blocks      []uint64 // block IDs; empty if the current file still has all these blocks
}

func (s *DirSnapshot) encodeOrDecodeFields(c *Coder) {
	EncodeOrDecodeUint(c, &s.Action)
	EncodeOrDecodeUint(c, &s.Dir)
	c.String(&s.Name)
	c.String(&s.NewName)
	EncodeOrDecodeUint(c, &s.Flags)
	if c.Decoding && c.Version != RecordVersion(s) {
		c.MarkInputInvalid()
	}
}

// EncodeOrDecode encodes or decodes the directory's ID and quota limits.
func (q *PreviousQuotas) EncodeOrDecode(c *Coder) {
	EncodeOrDecodeUint(c, &q.Inode)
	for i := range q.Limits {
		EncodeOrDecodeInt(c, &q.Limits[i])
	}
}

// Kind returns KindRecall, the op's type in the edit log.
func (*Recall) Kind() Kind { return KindRecall }

func (r *Recall) encodeOrDecodeFields(c *Coder) {
	EncodeOrDecodeUint(c, &r.TxID)
	EncodeOrDecodeInt(c, &r.When)
	EncodeOrDecodeUint(c, &r.Next)
	EncodeOrDecodeUint(c, &r.Until)

	n := c.EncodeOrDecodeArrayLen(len(r.Versions))
	if c.Decoding {
		r.Versions = make([]VersionRecord, n)
	}
	for i := range r.Versions {
		c.EncodeOrExpectArrayLen(18)
		r.Versions[i].EncodeOrDecode(c)
	}

	n = c.EncodeOrDecodeArrayLen(len(r.Quotas))
	if c.Decoding {
		r.Quotas = make([]PreviousQuotas, n)
	}
	for i := range r.Quotas {
		c.EncodeOrExpectArrayLen(8)
		r.Quotas[i].EncodeOrDecode(c)
	}
}

// EncodeOrDecode encodes or decodes an inode's earlier state, as saved for snapshots.
func (r *VersionRecord) EncodeOrDecode(c *Coder) {
	EncodeOrDecodeUint(c, &r.Inode)
	EncodeOrDecodeUint(c, &r.Until)
	EncodeOrDecodeUint(c, &r.Since)
	EncodeOrDecodeUint(c, &r.Parent)
	c.String(&r.Name)
	EncodeOrDecodeUint(c, &r.Mode)
	EncodeOrDecodeUint(c, &r.Policy)
	c.String(&r.Owner)
	c.String(&r.Group)
	EncodeOrDecodeInt(c, &r.ModTime)
	EncodeOrDecodeInt(c, &r.AccessTime)
	EncodeOrDecodeUint(c, &r.Replication)
	EncodeOrDecodeInt(c, &r.BlockSize)
	EncodeOrDecodeInt(c, &r.Length)
	EncodeOrDecodeUint(c, &r.Children)
	EncodeOrDecodeACL(c, &r.ACL)
	EncodeOrDecodeXAttrs(c, &r.XAttrs)

	n := c.EncodeOrDecodeArrayLen(len(r.Blocks))
	if c.Decoding {
		r.Blocks = make([]uint64, n)
	}
	for i := range r.Blocks {
		EncodeOrDecodeUint(c, &r.Blocks[i])
	}
}
