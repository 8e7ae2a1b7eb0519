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

	_, nextInodeID, err := DecodeUndoRecord(slices.Clone(rec), func(record any) {
		switch entry := record.(type) {
		case *op.VersionRecord:
			if key := (undoKey{entry.Inode, c.rollbackTxID != 0}); c.seen[key] == 0 {
				entry.Until = uint64(c.rollbackTxID)
				c.op.Versions = append(c.op.Versions, *entry)
				c.seen[key] = len(c.op.Versions)
			}
		case *op.PreviousQuotas:
			if c.rollbackTxID == 0 && !c.quotas[entry.Inode] {
				c.quotas[entry.Inode] = true
				c.op.Quotas = append(c.op.Quotas, *entry)
			}
		case *UndoBlockList:
			key := undoKey{entry.File, c.rollbackTxID != 0}
			if _, ok := c.blocks[key]; !ok {
				c.blocks[key] = entry.Blocks
			}
		}
	})

	if c.op.Next == 0 && c.rollbackTxID == 0 {
		c.op.Next = dfs.InodeID(nextInodeID)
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
		return nil, &dfs.Error{
			Kind: dfs.Retriable,
			Msg:  "This restore point is being deleted. Try again in a few seconds.",
		}
	}
	if t.snap.snapshots.Len() >= maxSnapshotCount {
		return nil, t.tooManySnapshotsError()
	}

	until = t.firstRestorePointAfterTxID(o.TxID)
	if until == nil || dfs.TxID(until.pointTxID) != o.Until || uint64(o.Next) > until.nextInodeID {
		return nil, errConflict
	}

	for i := range o.Versions {
		version := &o.Versions[i]
		slot := t.tree.SlotByID(version.Inode)
		if slot != 0 && !t.tree.InodeAt(slot).CouldHaveHadRedundancy(version.Replication) {
			return nil, dfs.Errorf(dfs.IllegalArgument,
				"inode %d never had another erasure coding policy", version.Inode)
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
	result := &op.SnapshotResult{DeleteResult: op.DeleteResult{OK: true}, Name: autoRestorePointName(o.TxID)}
	if until == nil {
		result.Number = t.restorePointByName(result.Name).number
		return result, nil
	}

	nextID := uint64(o.Next)
	if nextID == 0 {
		nextID = until.nextInodeID
	}
	point := &snapshotEntry{
		number:           restorePointNumberAt(o.TxID),
		root:             uint64(dfs.RootInodeID),
		name:             result.Name,
		time:             o.When,
		nextInodeID:      nextID,
		captureOpenFiles: true,
		pointTxID:        uint64(o.TxID),
		inWindow:         true,
	}
	builder := restorePointBuilder{
		history:  t,
		point:    point,
		until:    until,
		versions: map[uint64]*op.VersionRecord{},
		inTree:   map[uint64]bool{uint64(dfs.RootInodeID): true},
		quotas:   map[uint64]*dirQuotas{},
	}

	for i := range o.Versions {
		version := &o.Versions[i]
		if version.Inode >= nextID || t.tree.SlotByID(version.Inode) == 0 {
			continue
		}
		// A rollback's undo record is needed only for the inodes that it undeleted. Skip an inode
		// that a snapshot from before the rollback contains, because its state is already saved.
		if version.Until != 0 {
			rollbackNumber := restorePointNumberAt(dfs.TxID(version.Until))
			if t.newestSnapshotContainingInode(version.Inode, point.number, rollbackNumber) != 0 {
				continue
			}
		}

		if first := builder.versions[version.Inode]; first == nil {
			builder.versions[version.Inode] = version
		} else if len(first.Blocks) == 0 {
			first.Blocks = version.Blocks
		}
	}

	// Before changing anything, determine which inodes existed at the past transaction.
	var existing []*op.VersionRecord
	for i := range o.Versions {
		version := &o.Versions[i]
		if builder.versions[version.Inode] == version && builder.existedAtRestorePoint(version.Inode) {
			existing = append(existing, version)
		}
	}

	root, _ := t.snap.dirs.Get(point.root)
	at, _ := slices.BinarySearch(root.snapshots, point.number)
	numbers := slices.Insert(slices.Clone(root.snapshots), at, point.number)
	t.setSnapshottableDir(point.root, snapshottableDir{root.allowed, numbers})
	t.putSnapshot(point)

	for i := range o.Quotas {
		previous := &o.Quotas[i]
		builder.quotas[previous.Inode] = &dirQuotas{
			ns:    previous.Limits[0],
			ds:    previous.Limits[1],
			types: dfs.TypeSpace(previous.Limits[2:]),
		}
	}
	for _, version := range existing {
		builder.insertInodeVersion(version)
	}

	result.Number = point.number
	return result, nil
}

// restorePointBuilder holds the working state for creating a restore point of a past transaction.
type restorePointBuilder struct {
	history  *versionedTree
	point    *snapshotEntry // the restore point being created
	until    *snapshotEntry // the next later restore point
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

	if version := pb.versions[inodeID]; version != nil {
		ok = version.Parent != 0 && version.Since < pb.point.number && pb.existedAtRestorePoint(version.Parent)
	} else if slot := pb.history.tree.SlotByID(inodeID); slot != 0 && inodeID < pb.point.nextInodeID {
		parent, since := uint64(0), uint64(0)
		if later := pb.history.inodeAtSnapshot(inodeID, pb.until); later.version != nil {
			parent, since = later.version.parent, later.version.since
		} else if in := pb.history.tree.InodeAt(slot); in.Parent() != 0 && !in.HasFlag(inode.FlagDetached) {
			parent = pb.history.tree.InodeAt(in.Parent()).ID()
			since, _ = pb.history.snap.moved.Get(inodeID)
		}
		ok = parent != 0 && since < pb.point.number && pb.existedAtRestorePoint(parent)
	}

	pb.inTree[inodeID] = ok
	return ok
}

// insertInodeVersion saves an inode's past state for the new restore point. If the inode was
// renamed afterwards, it also records that the rename came later, so that the restore point shows
// the inode only under its old name.
func (pb *restorePointBuilder) insertInodeVersion(record *op.VersionRecord) {
	t := pb.history
	slot := t.tree.SlotByID(record.Inode)
	record.Until = pb.point.number
	version := t.inodeVersionFromRecord(record)
	version.quotas = pb.quotas[record.Inode]

	old, _ := t.snap.versions.Get(record.Inode)
	at := versionIndexForSnapshot(old, pb.point.number)
	if t.tree.InodeAt(slot).IsFile() {
		if version.blocks == nil && at < len(old) {
			version.blocks = old[at].blocks
		}
		pb.trimBlocksToFileLength(slot, &version)
	}

	// From the first later version with another parent or name on, all versions follow a rename.
	versions := slices.Insert(slices.Clone(old), at, version)
	moved := false
	for i := at + 1; i < len(versions); i++ {
		later := &versions[i]
		moved = moved || later.parent != version.parent || later.name != version.name
		if moved {
			later.since = max(later.since, pb.point.number)
		}
	}

	in := t.tree.InodeAt(slot)
	isRenamed := in.Parent() != 0 && (moved ||
		t.tree.InodeAt(in.Parent()).ID() != version.parent ||
		string(t.tree.NameBytes(in)) != version.name)
	if isRenamed {
		since, _ := t.snap.moved.Get(record.Inode)
		t.setLastSnapshotBeforeRename(record.Inode, max(since, pb.point.number))
	}
	t.setInodeVersions(record.Inode, versions)
}

// trimBlocksToFileLength drops the blocks beyond the file length from version, a file's state in a
// restore point. If a remaining block has since moved to another file, it records that both files
// need the block.
func (pb *restorePointBuilder) trimBlocksToFileLength(slot uint32, version *inodeVersion) {
	t, remaining := pb.history, version.size
	if version.blocks == nil {
		version.size = min(version.size, t.tree.InodeAt(slot).Size())
		return
	}

	var kept []uint64
	for _, blockID := range version.blocks {
		ref := t.tree.BlockRefByInternalID(blockID)
		if ref == 0 || remaining <= 0 {
			break
		}
		remaining -= min(remaining, t.tree.BlockAt(ref).Size())
		kept = append(kept, blockID)

		if file := t.tree.FileSlotOfBlock(ref); file != slot {
			id := t.tree.InodeAt(file).ID()
			if owner := t.snap.shadowOwner[id]; owner != 0 {
				id = owner
			}
			claimants, _ := t.snap.claimants.Get(id)
			t.recordFilesSharingBlocks(id, append(slices.Clone(claimants), t.tree.InodeAt(slot).ID())...)
		}
	}

	version.blocks, version.size = kept, version.size-remaining
}
