package namespace

import (
	"maps"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
)

// A directory's old quotas are saved with its other snapshot state, so that a rollback can restore
// them and a snapshot diff can report changes. A content summary under .snapshot shows the current
// quotas.

// quotasAtRestorePoint returns the quotas that the directories in ids had at the restore point.
func (r *rollback) quotasAtRestorePoint(ids []uint64) map[uint64]dirQuotas {
	was := map[uint64]dirQuotas{}
	for _, id := range ids {
		if r.s.tree.InodeAt(r.s.tree.SlotByID(id)).IsDir() {
			was[id] = r.s.history.quotasAtSnapshot(id, r.target)
		}
	}
	return was
}

// restoreQuotas resets directory quotas to oldQuotas during a rollback. Storage type quotas are
// suspended until the rollback ends, so it only stores their limits in typeLimits, for the caller
// to apply.
func (r *rollback) restoreQuotas(oldQuotas map[uint64]dirQuotas, typeLimits map[uint64]dfs.TypeSpace) {
	for _, id := range slices.Sorted(maps.Keys(oldQuotas)) {
		old, current := oldQuotas[id], r.s.history.currentQuotas(id)
		if suspended, ok := typeLimits[id]; ok {
			current.types = suspended
		}
		if old == current {
			continue
		}

		r.s.history.saveOldQuotasForSnapshots(id, current)
		dir := r.s.tree.EditInode(r.s.tree.SlotByID(id), inode.Unversioned)
		dir.SetQuota(max(old.ns, -1), max(old.ds, -1))
		delete(typeLimits, id)
		if old.types != inode.NoTypeLimits {
			typeLimits[id] = old.types
		}
	}
}

// dirQuotas holds a directory's quota limits, with -1 where none is set.
type dirQuotas struct {
	ns, ds int64
	types  dfs.TypeSpace
}

// currentQuotas returns a directory's current quotas.
func (t *versionedTree) currentQuotas(inodeID uint64) dirQuotas {
	quotas := dirQuotas{-1, -1, inode.NoTypeLimits}
	if q, ok := t.tree.Quota(inodeID); ok {
		quotas.ns, quotas.ds = q.NSLimit, q.DSLimit
	}
	if q, ok := t.tree.StorageTypeQuota(inodeID); ok {
		quotas.types = q.Limit
	}
	return quotas
}

// saveQuotasBeforeChange saves a directory's current quotas for its snapshots and in the undo
// record. Call it before changing them.
func (t *versionedTree) saveQuotasBeforeChange(inodeID uint64) {
	t.saveOldQuotasForSnapshots(inodeID, t.currentQuotas(inodeID))
}

// saveOldQuotasForSnapshots saves oldQuotas as a directory's quotas before the current op, for its
// snapshots and in the op's undo record.
func (t *versionedTree) saveOldQuotasForSnapshots(inodeID uint64, oldQuotas dirQuotas) {
	if t.snap.window.startTxID != 0 && inodeID < t.undo.nextInodeID {
		previous := op.PreviousQuotas{Inode: inodeID, Limits: [7]int64{oldQuotas.ns, oldQuotas.ds}}
		copy(previous.Limits[2:], oldQuotas.types[:])
		t.undo.add(&previous)
	}

	versions, _ := t.snap.versions.Get(inodeID)
	if n := len(versions); n > 0 && versions[n-1].quotas == nil {
		t.modifyInodeVersion(inodeID, n-1, func(v *inodeVersion) { v.quotas = &oldQuotas })
	}
}

// quotasAtSnapshot returns a directory's quotas as of a snapshot, or the current ones if snapshot
// is nil. Quotas are saved only when they change, so it uses the first ones saved at or after the
// snapshot.
func (t *versionedTree) quotasAtSnapshot(inodeID uint64, snapshot *snapshotEntry) dirQuotas {
	if snapshot != nil {
		versions, _ := t.snap.versions.Get(inodeID)
		for _, v := range versions[versionIndexForSnapshot(versions, snapshot.number):] {
			if v.quotas != nil {
				return *v.quotas
			}
		}
	}
	return t.currentQuotas(inodeID)
}

// VersionQuotaRecord is the fsimage record of the quotas that a directory had in a snapshot.
type VersionQuotaRecord struct {
	Inode, Until     uint64
	NSQuota, DSQuota int64
	Types            [len(dfs.QuotaTypes)]int64
}

// EncodeOrDecode encodes or decodes the quotas that a directory had in a snapshot.
func (r *VersionQuotaRecord) EncodeOrDecode(c *op.Coder) {
	op.EncodeOrDecodeUint(c, &r.Inode)
	op.EncodeOrDecodeUint(c, &r.Until)
	op.EncodeOrDecodeInt(c, &r.NSQuota)
	op.EncodeOrDecodeInt(c, &r.DSQuota)
	c.EncodeOrExpectArrayLen(len(r.Types))
	for k := range r.Types {
		op.EncodeOrDecodeInt(c, &r.Types[k])
	}
}

// loadDirQuotasInSnapshot loads the fsimage record of the quotas that a directory had in a
// snapshot. The directory's other attributes in that snapshot must be loaded first.
func (t *versionedTree) loadDirQuotasInSnapshot(r *VersionQuotaRecord) error {
	versions, _ := t.snap.versions.Get(r.Inode)
	i := versionIndexForSnapshot(versions, r.Until)
	if i == len(versions) || versions[i].until != r.Until || versions[i].quotas != nil {
		return inode.CorruptImageError(
			"snapshots: quotas of inode %d for snapshot %d, which has no version for them", r.Inode, r.Until)
	}

	t.modifyInodeVersion(r.Inode, i, func(v *inodeVersion) {
		v.quotas = &dirQuotas{r.NSQuota, r.DSQuota, r.Types}
	})
	return nil
}

func newSnapshotQuotaRecord(inodeID uint64, v *inodeVersion) *VersionQuotaRecord {
	return &VersionQuotaRecord{inodeID, v.until, v.quotas.ns, v.quotas.ds, v.quotas.types}
}
