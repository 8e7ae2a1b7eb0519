package namespace

import (
	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
)

// Within the history window, each op produces an undo record with the previous version of every
// inode that it changes. saveInodeVersion adds them, so no change is missed:
//
//	transactions       ---T------ chmod f ------ append to f ----->
//	undo records of f             f as at T      f with its new mode
//
// The first undo entry for an inode after transaction T thus shows the inode as of T.

// undoBuffer accumulates the current op's undo record: the previous state of each inode that the op
// changes.
type undoBuffer struct {
	c         op.Coder
	n         int    // number of entries in the undo record
	lastInode uint64 // inode ID of the undo record's last entry
	// nextInodeID is the next free inode ID before the op. Inodes from this ID on were created by
	// the op, so they have no previous state to save.
	nextInodeID uint64
	time        int64
}

// reset starts the undo record of a new op.
func (b *undoBuffer) reset(nextInodeID uint64, timeMillis int64) {
	b.c.Data = b.c.Data[:0]
	b.n = 0
	b.lastInode = 0
	b.nextInodeID = nextInodeID
	b.time = timeMillis
}

// add appends an entry to the undo record.
func (b *undoBuffer) add(r Record) {
	kind := snapshotRecordKind(r)
	b.c.EncodeOrDecodeArrayLen(1 + snapshotRecordFieldCounts[kind])
	op.EncodeOrDecodeUint(&b.c, &kind)
	r.EncodeOrDecode(&b.c)
	b.n++
}

// UndoBlockList is an undo entry with a file's block list from before the op removed blocks.
type UndoBlockList struct {
	File   uint64
	Blocks []uint64
}

// EncodeOrDecode encodes or decodes the file's ID and block list.
func (l *UndoBlockList) EncodeOrDecode(c *op.Coder) {
	op.EncodeOrDecodeUint(c, &l.File)
	c.EncodeOrDecodeUints(&l.Blocks)
}

// addInodeToUndoRecord saves an inode's state in the current op's undo record before the op changes
// it. It skips inodes that the op created. An inode that is in no directory is saved without a
// parent.
func (t *versionedTree) addInodeToUndoRecord(slot uint32) {
	in, undo := t.tree.InodeAt(slot), &t.undo
	if t.snap.window.startTxID == 0 || in.ID() >= undo.nextInodeID || in.ID() == undo.lastInode {
		return
	}
	undo.lastInode = in.ID()

	record := op.VersionRecord{
		Inode:      in.ID(),
		Name:       inode.UnsafeString(t.tree.NameBytes(in)),
		Mode:       uint16(in.Perm()),
		Policy:     in.StoragePolicy(),
		Owner:      t.tree.OwnerName(in),
		Group:      t.tree.GroupName(in),
		ModTime:    in.ModTime(),
		AccessTime: in.AccessTime(),
	}
	record.Since, _ = t.snap.moved.Get(in.ID())
	if in.Parent() != 0 && !in.HasFlag(inode.FlagDetached) {
		record.Parent = t.tree.InodeAt(in.Parent()).ID()
	}

	if in.IsDir() {
		record.Children = in.BlockOrChildCount()
	} else {
		record.Replication = in.Redundancy()
		record.BlockSize = in.BlockSize()
		record.Length = in.Size()
	}
	if in.HasFlag(inode.FlagACL) {
		record.ACL = t.tree.ACL(in.ID())
	}
	if in.HasFlag(inode.FlagXAttr) {
		record.XAttrs = t.tree.XAttrs(in.ID())
	}

	undo.add(&record)
}

// addOpenFilesToUndoRecord adds the open files under a deleted directory to the undo record,
// because lease recovery will change them and an earlier restore point needs them as they are now.
func (t *versionedTree) addOpenFilesToUndoRecord(dir uint32) {
	if in := t.tree.InodeAt(dir); !in.IsDir() || in.BlockOrChildCount() == 0 || t.tree.NumOpenFiles() == 0 {
		return
	}

	// To find the deleted open files, scan the subtree or all open files, whichever is smaller.
	if slots, all := t.tree.ListSubtree(dir, t.tree.NumOpenFiles()); all {
		for _, slot := range slots {
			if t.tree.InodeAt(slot).HasFlag(inode.FlagOpen) {
				t.addInodeToUndoRecord(slot)
			}
		}
		return
	}
	for id := t.tree.NextOpenFile(0); id != 0; id = t.tree.NextOpenFile(id) {
		if file := t.tree.SlotByID(id); t.tree.IsAncestorOrSelf(dir, file) {
			t.addInodeToUndoRecord(file)
		}
	}
}

// addBlockListToUndoRecord adds the block list of a file that is about to lose blocks to the undo
// record, and seals its short blocks except the last.
func (t *versionedTree) addBlockListToUndoRecord(slot uint32) {
	in := t.tree.InodeAt(slot)
	if t.snap.window.startTxID == 0 || in.ID() >= t.undo.nextInodeID {
		return
	}

	record := UndoBlockList{File: in.ID()}
	canSeal := !in.IsStriped() && t.canSealBlocks()
	t.tree.WalkBlocks(slot, func(ref uint32) bool {
		block := t.tree.BlockAt(ref)
		record.Blocks = append(record.Blocks, block.ID())
		if canSeal && block.Size() < in.BlockSize() && ref != t.tree.LastBlockRef(slot) {
			t.sealBlock(block.ID())
		}
		return true
	})

	// A pending copy-on-truncate may never complete, so record the original block, not the copy.
	if source, ok := t.snap.truncateSources.Get(in.ID()); ok && len(record.Blocks) > 0 {
		record.Blocks[len(record.Blocks)-1] = source
	}
	t.undo.add(&record)
}

// AppendUndoRecord appends the last op's undo record to dst: the op's time, the next free inode ID
// before it, and the inodes' previous versions. It appends nothing if the op changed nothing.
func (s *State) AppendUndoRecord(dst []byte) []byte {
	undo := &s.history.undo
	if undo.n == 0 && undo.nextInodeID == s.tree.Counters().NextInode || s.history.snap.window.startTxID == 0 {
		return dst
	}

	coder := op.Coder{Data: dst}
	coder.EncodeOrDecodeArrayLen(2 + undo.n)
	op.EncodeOrDecodeInt(&coder, &undo.time)
	op.EncodeOrDecodeUint(&coder, &undo.nextInodeID)
	return append(coder.Data, undo.c.Data...)
}

// DecodeUndoRecord calls fn for each entry of an undo record, which holds the state of inodes
// before an op changed them. The entries share memory with rec.
func DecodeUndoRecord(rec []byte, fn func(record any)) (time int64, nextInodeID uint64, err error) {
	coder := op.Coder{Data: rec, Decoding: true}
	length := coder.EncodeOrDecodeArrayLen(0)
	op.EncodeOrDecodeInt(&coder, &time)
	op.EncodeOrDecodeUint(&coder, &nextInodeID)
	for i := 2; i < length && !coder.Failed; i++ {
		if entry := ReadSnapshotRecord(&coder); fn != nil {
			fn(entry)
		}
	}

	if coder.Failed || coder.Remaining() > 0 {
		return 0, 0, dfs.Errorf(dfs.Corrupt, "namespace: corrupt undo record")
	}
	return time, nextInodeID, nil
}
