package namespace

import (
	"slices"
	"strconv"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
)

// UndoCollector builds the op that creates a restore point of a past transaction. It reads the undo
// records of later transactions, which hold the previous state of each changed inode.
type UndoCollector struct {
	op op.Recall
	// seen holds, for each inode already found in an undo record, 1 plus its index in op.Versions.
	seen         map[undoKey]int
	blocks       map[undoKey][]uint64
	quotas       map[uint64]bool
	rollbackTxID dfs.TxID // TxID of the rollback whose undo record is being added
}

// undoKey is the map key for an inode's earlier state, as read from undo records. An inode can have
// two such states: one from before an ordinary op, and one from before a rollback.
type undoKey struct {
	inode        uint64
	fromRollback bool
}

// NewUndoCollector returns an UndoCollector that rebuilds the namespace as of the past transaction
// txid. The until argument is the transaction ID of the first restore point after txid.
func NewUndoCollector(txid dfs.TxID, timeMillis int64, until dfs.TxID) *UndoCollector {
	return &UndoCollector{
		op:     op.Recall{TxID: txid, When: timeMillis, Until: until},
		seen:   map[undoKey]int{},
		blocks: map[undoKey][]uint64{},
		quotas: map[uint64]bool{},
	}
}

// AddUndoRecord adds a transaction's undo record. Call it in order for each transaction up to the
// next restore point. Only the earliest saved state of each inode is kept.
func (c *UndoCollector) AddUndoRecord(rec []byte) error {
	if len(rec) == 0 {
		return nil
	}
	_, next, err := DecodeUndoRecord(slices.Clone(rec), func(record any) {
		switch r := record.(type) {
		case *op.VersionRecord:
			if key := (undoKey{r.Inode, c.rollbackTxID != 0}); c.seen[key] == 0 {
				r.Until = uint64(c.rollbackTxID)
				c.op.Versions = append(c.op.Versions, *r)
				c.seen[key] = len(c.op.Versions)
			}
		case *op.PreviousQuotas:
			if c.rollbackTxID == 0 && !c.quotas[r.Inode] {
				c.quotas[r.Inode] = true
				c.op.Quotas = append(c.op.Quotas, *r)
			}
		case *UndoBlockList:
			key := undoKey{r.File, c.rollbackTxID != 0}
			if _, ok := c.blocks[key]; !ok {
				c.blocks[key] = r.Blocks
			}
		}
	})
	if c.op.Next == 0 && c.rollbackTxID == 0 {
		c.op.Next = dfs.InodeID(next)
	}
	return err
}

// AddRollback adds the undo record of a namespace rollback. Call it, in order, for each rollback
// later than the restore point that follows the transaction being rebuilt. Such a rollback may have
// undeleted inodes that existed at that transaction, and its undo record has their state.
func (c *UndoCollector) AddRollback(txid dfs.TxID, rec []byte) error {
	c.rollbackTxID = txid
	return c.AddUndoRecord(rec)
}

// RetroactiveRestorePointOp returns the op that creates a restore point of a past transaction.
func (c *UndoCollector) RetroactiveRestorePointOp() *op.Recall {
	for key, at := range c.seen {
		c.op.Versions[at-1].Blocks = c.blocks[key]
	}
	return &c.op
}

// NextRestorePointTxID returns the TxID of the first restore point after txid, or 0.
func (s *State) NextRestorePointTxID(txid dfs.TxID) dfs.TxID {
	if m := s.history.firstRestorePointAfterTxID(txid); m != nil {
		return dfs.TxID(m.pointTxID)
	}
	return 0
}

func (t *versionedTree) firstRestorePointAfterTxID(txid dfs.TxID) (point *snapshotEntry) {
	t.snap.snapshots.Ascend(restorePointNumberAt(txid), func(_ uint64, m *snapshotEntry) bool {
		if m.pointTxID != 0 && !m.deleted {
			point = m
		}
		return point == nil
	})
	return point
}

// checkRetroactiveRestorePoint validates an op that creates a restore point of a past transaction,
// and returns the next later restore point. It returns nil if the requested one already exists.
func (t *versionedTree) checkRetroactiveRestorePoint(o *op.Recall) (until *snapshotEntry, err error) {
	if t.snap.window.startTxID == 0 || uint64(o.TxID) < t.snap.window.startTxID || o.TxID > t.txID {
		return nil, NoRestorePointError("@" + strconv.FormatUint(uint64(o.TxID), 10))
	}
	if t.restorePointByName(autoRestorePointName(o.TxID)) != nil {
		return nil, nil
	}
	if _, deleting := t.snap.snapshots.Get(restorePointNumberAt(o.TxID)); deleting {
		return nil, &dfs.Error{Kind: dfs.Retriable, Msg: "This restore point is being deleted. Try again in a few seconds."}
	}
	if t.snap.snapshots.Len() >= maxSnapshotCount {
		return nil, t.tooManySnapshotsError()
	}
	until = t.firstRestorePointAfterTxID(o.TxID)
	if until == nil || dfs.TxID(until.pointTxID) != o.Until || uint64(o.Next) > until.nextInodeID {
		return nil, errConflict
	}
	for k := range o.Versions {
		v := &o.Versions[k]
		if i := t.tree.SlotByID(v.Inode); i != 0 && !t.tree.InodeAt(i).CouldHaveHadRedundancy(v.Replication) {
			return nil, dfs.Errorf(dfs.IllegalArgument, "inode %d never had another erasure coding policy", v.Inode)
		}
	}
	return until, nil
}

func autoRestorePointName(txid dfs.TxID) string { return "@" + strconv.FormatUint(uint64(txid), 10) }

// createRetroactiveRestorePoint creates a restore point of a past transaction, with the same result
// as if it had been created then. The inode states saved for it are inserted before those of later
// snapshots.
func (t *versionedTree) createRetroactiveRestorePoint(o *op.Recall) (any, error) {
	until, err := t.checkRetroactiveRestorePoint(o)
	if err != nil {
		return nil, err
	}
	r := &op.SnapshotResult{DeleteResult: op.DeleteResult{OK: true}, Name: autoRestorePointName(o.TxID)}
	if until == nil {
		r.Number = t.restorePointByName(r.Name).number
		return r, nil
	}
	next := uint64(o.Next)
	if next == 0 {
		next = until.nextInodeID
	}
	m := &snapshotEntry{
		number:           restorePointNumberAt(o.TxID),
		root:             uint64(dfs.RootInodeID),
		name:             r.Name,
		time:             o.When,
		nextInodeID:      next,
		captureOpenFiles: true,
		pointTxID:        uint64(o.TxID),
		inWindow:         true,
	}
	c := restorePointBuilder{
		s:        t,
		m:        m,
		until:    until,
		versions: map[uint64]*op.VersionRecord{},
		inTree:   map[uint64]bool{uint64(dfs.RootInodeID): true},
		quotas:   map[uint64]*dirQuotas{},
	}
	for k := range o.Versions {
		v := &o.Versions[k]
		if v.Inode >= next || t.tree.SlotByID(v.Inode) == 0 {
			continue
		}
		// A rollback's undo record is needed only for the inodes that it undeleted. Skip an inode
		// that a snapshot from before the rollback contains, because its state is already saved.
		if v.Until != 0 && t.newestSnapshotContainingInode(v.Inode, m.number, restorePointNumberAt(dfs.TxID(v.Until))) != 0 {
			continue
		}
		if first := c.versions[v.Inode]; first == nil {
			c.versions[v.Inode] = v
		} else if len(first.Blocks) == 0 {
			first.Blocks = v.Blocks
		}
	}
	// Before changing anything, determine which inodes existed at the past transaction.
	var list []*op.VersionRecord
	for k := range o.Versions {
		if v := &o.Versions[k]; c.versions[v.Inode] == v && c.existedAtRestorePoint(v.Inode) {
			list = append(list, v)
		}
	}
	root, _ := t.snap.dirs.Get(m.root)
	at, _ := slices.BinarySearch(root.snapshots, m.number)
	t.setSnapshottableDir(m.root, snapshottableDir{root.allowed, slices.Insert(slices.Clone(root.snapshots), at, m.number)})
	t.putSnapshot(m)
	for k := range o.Quotas {
		q := &o.Quotas[k]
		c.quotas[q.Inode] = &dirQuotas{q.Limits[0], q.Limits[1], dfs.TypeSpace(q.Limits[2:])}
	}
	for _, v := range list {
		c.insertInodeVersion(v)
	}
	r.Number = m.number
	return r, nil
}

// restorePointBuilder holds the working state for creating a restore point of a past transaction.
type restorePointBuilder struct {
	s        *versionedTree
	m        *snapshotEntry
	until    *snapshotEntry
	versions map[uint64]*op.VersionRecord
	inTree   map[uint64]bool       // cached results of existedAtRestorePoint, by inode ID
	quotas   map[uint64]*dirQuotas // old quotas of directories whose quotas changed later
}

// existedAtRestorePoint reports whether an inode and all its ancestors existed at the past
// transaction for which a restore point is being built.
func (pb *restorePointBuilder) existedAtRestorePoint(inodeID uint64) (ok bool) {
	if ok, known := pb.inTree[inodeID]; known {
		return ok
	}
	if v := pb.versions[inodeID]; v != nil {
		ok = v.Parent != 0 && v.Since < pb.m.number && pb.existedAtRestorePoint(v.Parent)
	} else if i := pb.s.tree.SlotByID(inodeID); i != 0 && inodeID < pb.m.nextInodeID {
		parent, since := uint64(0), uint64(0)
		if x := pb.s.inodeAtSnapshot(inodeID, pb.until); x.version != nil {
			parent, since = x.version.parent, x.version.since
		} else if in := pb.s.tree.InodeAt(i); in.Parent() != 0 && !in.HasFlag(inode.FlagDetached) {
			parent = pb.s.tree.InodeAt(in.Parent()).ID()
			since, _ = pb.s.snap.moved.Get(inodeID)
		}
		ok = parent != 0 && since < pb.m.number && pb.existedAtRestorePoint(parent)
	}
	pb.inTree[inodeID] = ok
	return ok
}

// insertInodeVersion saves an inode's past state for the new restore point. If the inode was
// renamed afterwards, it also records that the rename came later, so that the restore point shows
// the inode only under its old name.
func (pb *restorePointBuilder) insertInodeVersion(r *op.VersionRecord) {
	s, i := pb.s, pb.s.tree.SlotByID(r.Inode)
	r.Until = pb.m.number
	v := s.inodeVersionFromRecord(r)
	v.quotas = pb.quotas[r.Inode]
	old, _ := s.snap.versions.Get(r.Inode)
	at := versionIndexForSnapshot(old, pb.m.number)
	if s.tree.InodeAt(i).IsFile() {
		if v.blocks == nil && at < len(old) {
			v.blocks = old[at].blocks
		}
		pb.trimBlocksToFileLength(i, &v)
	}
	next, moved := slices.Insert(slices.Clone(old), at, v), false
	for k := at + 1; k < len(next); k++ {
		w := &next[k]
		moved = moved || w.parent != v.parent || w.name != v.name
		if moved {
			w.since = max(w.since, pb.m.number)
		}
	}
	if in := s.tree.InodeAt(i); in.Parent() != 0 && (moved || s.tree.InodeAt(in.Parent()).ID() != v.parent || string(s.tree.NameBytes(in)) != v.name) {
		since, _ := s.snap.moved.Get(r.Inode)
		s.setLastSnapshotBeforeRename(r.Inode, max(since, pb.m.number))
	}
	s.setInodeVersions(r.Inode, next)
}

// trimBlocksToFileLength drops the blocks beyond the file length from v, a file's state in a
// restore point. If a remaining block has since moved to another file, it records that both files
// need it.
func (pb *restorePointBuilder) trimBlocksToFileLength(slot uint32, v *inodeVersion) {
	s, remaining := pb.s, v.size
	if v.blocks == nil {
		v.size = min(v.size, s.tree.InodeAt(slot).Size())
		return
	}
	var list []uint64
	for _, b := range v.blocks {
		ref := s.tree.BlockRefByInternalID(b)
		if ref == 0 || remaining <= 0 {
			break
		}
		remaining -= min(remaining, s.tree.BlockAt(ref).Size())
		list = append(list, b)
		if file := s.tree.FileSlotOfBlock(ref); file != slot {
			id := s.tree.InodeAt(file).ID()
			if owner := s.snap.shadowOwner[id]; owner != 0 {
				id = owner
			}
			claimants, _ := s.snap.claimants.Get(id)
			s.recordFilesSharingBlocks(id, append(slices.Clone(claimants), s.tree.InodeAt(slot).ID())...)
		}
	}
	v.blocks, v.size = list, v.size-remaining
}
