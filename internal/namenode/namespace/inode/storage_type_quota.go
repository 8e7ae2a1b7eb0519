package inode

import (
	"cmp"
	"maps"
	"slices"

	"redoubt/dfs"
)

// A storage type quota limits the bytes that a subtree has on one storage type. A file's usage
// follows from its effective storage policy and replication, regardless of where its replicas are.
// A file without an own or inherited policy does not count. Files retained for snapshots count by
// the policy that they had when deleted.
//
// Only directories with such a quota track their usage. A subtree is walked when it gets a quota
// and when it is renamed into or out of a directory with one; other ops cost nothing extra.

// HasStorageTypeQuotas reports whether any directory has a storage type quota.
func (tr *Tree) HasStorageTypeQuotas() bool { return tr.features.typeQuotas.Len() > 0 }

// HasStorageTypeQuotaOnPath reports whether dir or an ancestor has a storage type quota.
func (tr *Tree) HasStorageTypeQuotaOnPath(dir uint32) bool {
	return tr.nearestStorageTypeQuota(dir) != 0
}

// nearestStorageTypeQuota returns dir or its nearest ancestor with a storage type quota, or 0.
func (tr *Tree) nearestStorageTypeQuota(dir uint32) uint32 {
	for dir != 0 && !tr.inodes.At(dir).HasFlag(flagTypeQuota) {
		dir = tr.inodes.At(dir).parent
	}
	return dir
}

// MovesStorageTypeUsage reports whether a rename from one directory to another can change the usage
// of a storage type quota.
func (tr *Tree) MovesStorageTypeUsage(from, to uint32) bool {
	return tr.HasStorageTypeQuotas() && (tr.nearestStorageTypeQuota(from) != tr.nearestStorageTypeQuota(to) ||
		tr.InheritedStoragePolicy(from) != tr.InheritedStoragePolicy(to))
}

// StorageTypeUsageUnderPolicy returns the bytes that a subtree uses on each storage type if it
// has the given policy at its root. It uses an explicit stack, since a tree may be very deep.
func (tr *Tree) StorageTypeUsageUnderPolicy(slot uint32, policy uint8) (use dfs.TypeSpace) {
	type frame struct {
		slot      uint32
		inherited uint8
	}
	for stack := []frame{{slot, policy}}; len(stack) > 0; {
		p := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		in := tr.inodes.At(p.slot)
		if own := in.StoragePolicy(); own != dfs.PolicyUnspecified && p.slot != slot {
			p.inherited = own
		}
		if in.IsFile() {
			AddFileStorageTypeUsage(&use, p.inherited, tr.FileBytesPerReplica(p.slot), in.Redundancy())
		} else if in.body.low != 0 { // skip subdirectories that consume no space
			tr.dirs.forEachChild(in.blocksOrChildrenIndex(), func(child uint32) bool {
				stack = append(stack, frame{child, p.inherited})
				return true
			})
		}
	}
	return use
}

// storageTypeUsageInDir returns the bytes that a subtree uses on each storage type as a child of dir.
func (tr *Tree) storageTypeUsageInDir(slot, dir uint32) dfs.TypeSpace {
	policy := cmp.Or(tr.inodes.At(slot).StoragePolicy(), tr.InheritedStoragePolicy(dir))
	return tr.StorageTypeUsageUnderPolicy(slot, policy)
}

// CurrentStorageTypeUsage returns the bytes that a subtree uses on each storage type under its
// current storage policies.
func (tr *Tree) CurrentStorageTypeUsage(slot uint32) dfs.TypeSpace {
	return tr.StorageTypeUsageUnderPolicy(slot, tr.InheritedStoragePolicy(slot))
}

// StorageTypeUsageOfFileGrowth returns the extra bytes used per storage type if a file grows by
// delta.
func (tr *Tree) StorageTypeUsageOfFileGrowth(fileSlot uint32, delta int64) (use dfs.TypeSpace) {
	if tr.HasStorageTypeQuotas() {
		AddFileStorageTypeUsage(&use, tr.InheritedStoragePolicy(fileSlot), delta, tr.inodes.At(fileSlot).Redundancy())
	}
	return use
}

// chargeSubtreeToStorageTypeQuotas adds the usage of the subtree at slot to the storage type quotas
// of dir and its ancestors. sign is 1 to add it, or -1 to subtract it.
func (tr *Tree) chargeSubtreeToStorageTypeQuotas(dir, slot uint32, sign int64) {
	if !tr.HasStorageTypeQuotaOnPath(dir) {
		return
	}
	use := tr.storageTypeUsageInDir(slot, dir)
	for k := range use {
		use[k] *= sign
	}
	tr.addStorageTypeQuotaUsage(dir, use)
}

// addStorageTypeQuotaUsage adds delta to the storage type quotas of dir and its ancestors.
func (tr *Tree) addStorageTypeQuotaUsage(dir uint32, delta dfs.TypeSpace) {
	if delta == (dfs.TypeSpace{}) {
		return
	}
	for ; dir != 0; dir = tr.inodes.At(dir).parent {
		in := tr.inodes.At(dir)
		if !in.HasFlag(flagTypeQuota) {
			continue
		}
		q, _ := tr.features.typeQuotas.Get(in.id)
		q.Used = q.Used.Plus(delta)
		tr.putStorageTypeQuota(dir, q)
	}
}

// findDirsWithStorageTypeQuota returns the directories at and below the given inode that have a
// storage type quota.
func (tr *Tree) findDirsWithStorageTypeQuota(slot uint32) []uint32 {
	if tr.features.typeQuotas.Len() == 0 {
		return nil
	}
	var list []uint32
	tr.features.typeQuotas.Scan(func(id uint64, _ TypeQuota) bool {
		if t := tr.byID.Get(id); tr.IsAncestorOrSelf(slot, t) {
			list = append(list, t)
		}
		return true
	})
	return list
}

// dropStorageTypeQuotasInSubtree removes the storage type quotas from a subtree being deleted. Once
// detached, its files inherit no storage policy, so their usage could not be tracked.
func (tr *Tree) dropStorageTypeQuotasInSubtree(slot uint32) {
	for _, t := range tr.findDirsWithStorageTypeQuota(slot) {
		tr.putStorageTypeQuota(t, TypeQuota{Limit: NoTypeLimits})
	}
}

// putStorageTypeQuota replaces a directory's storage type quotas, or removes them if q has no
// limit.
func (tr *Tree) putStorageTypeQuota(dir uint32, q TypeQuota) {
	in := tr.inodes.At(dir)
	if old, ok := tr.features.typeQuotas.Get(in.id); ok {
		tr.sum.Sub(hashStorageTypeQuota(in.id, old))
	}
	set := q.Limit != NoTypeLimits
	if in.HasFlag(flagTypeQuota) != set {
		in = tr.inodes.mutableInode(dir)
		in.setFlag(flagTypeQuota, set)
	}
	if !set {
		tr.features.typeQuotas.Delete(in.id)
		return
	}
	tr.features.typeQuotas.Set(in.id, q)
	tr.sum.Add(hashStorageTypeQuota(in.id, q))
}

// verifyStorageTypeQuota checks that a directory's storage type quotas allow delta more bytes.
func (tr *Tree) verifyStorageTypeQuota(dir uint32, delta *dfs.TypeSpace) error {
	q, _ := tr.features.typeQuotas.Get(tr.inodes.At(dir).id)
	for k, t := range dfs.QuotaTypes {
		if used := q.Used[k] + delta[k]; delta[k] > 0 && q.Limit[k] >= 0 && used > q.Limit[k] {
			return dfs.Errorf(dfs.TypeQuotaExceeded, "Quota by storage type : %s on path : %s is exceeded. quota = %s but space consumed = %s",
				t, tr.FullPath(dir), formatBinarySize(q.Limit[k]), formatBinarySize(used))
		}
	}
	return nil
}

// TypeQuota holds a directory's limits (-1 for none) and usage by storage type, in bytes.
type TypeQuota struct{ Limit, Used dfs.TypeSpace }

// NoTypeLimits sets no limit on any storage type.
var NoTypeLimits = dfs.TypeSpace{-1, -1, -1, -1, -1}

// StorageTypeQuotaIndex returns a storage type's index in dfs.QuotaTypes, or -1 if it has no
// quotas.
func StorageTypeQuotaIndex(storageType dfs.StorageType) int {
	return slices.Index(dfs.QuotaTypes[:], storageType)
}

// policyQuotaTypes lists the storage type of each replica under each storage policy, as indexes
// into dfs.QuotaTypes. A list's last type applies to any further replicas. RAM_DISK is omitted.
var policyQuotaTypes = func() (list [256][]int) {
	for _, p := range dfs.Policies {
		for _, t := range p.Creation {
			if t != dfs.StorageRAMDisk {
				list[p.ID] = append(list[p.ID], StorageTypeQuotaIndex(t))
			}
		}
	}
	return list
}()

// AddFileStorageTypeUsage adds the space that a file's replicas take to the totals in *use. The
// storage policy determines which storage type each replica counts toward.
func AddFileStorageTypeUsage(use *dfs.TypeSpace, policy uint8, bytes int64, r Redundancy) {
	policy, replication := policyAndReplicationForQuota(policy, r)
	list := policyQuotaTypes[policy]
	if len(list) == 0 {
		return
	}
	n := min(int(replication), len(list))
	for _, k := range list[:n] {
		use[k] += bytes
	}
	use[list[len(list)-1]] += bytes * int64(int(replication)-n)
}

// hashStorageTypeQuota returns what a directory's storage type quotas add to the namespace digest:
// the sum of one hash for each storage type that has a limit or is in use.
func hashStorageTypeQuota(inodeID uint64, q TypeQuota) (total SetHash) {
	for k, t := range dfs.QuotaTypes {
		if q.Limit[k] >= 0 || q.Used[k] != 0 {
			total.Add(HashRecordForDigest(tagTypeQuota, inodeID, uint64(t), uint64(q.Limit[k]), uint64(q.Used[k]), 0, 0))
		}
	}
	return total
}

// snapshotOnlyStorageTypeUsage returns, for each directory, the bytes per storage type of the
// deleted files under it that are kept for snapshots. It scans all such files, so it runs only for
// a new quota or a changed storage policy.
func (tr *Tree) snapshotOnlyStorageTypeUsage() map[uint32]dfs.TypeSpace {
	charged, all := map[uint32]dfs.TypeSpace{}, map[uint32]dfs.TypeSpace{}
	for id := tr.retained.nextAfter(0); id != 0; id = tr.retained.nextAfter(id) {
		i := tr.byID.Get(id)
		dir := tr.inodes.At(i).parent
		charged[dir] = charged[dir].Plus(tr.storageTypeUsageInDir(i, dir))
	}
	for dir, use := range charged {
		for ; dir != 0; dir = tr.inodes.At(dir).parent {
			all[dir] = all[dir].Plus(use)
		}
	}
	return all
}

// withStorageTypeQuotaUpdate calls the given function, which alters an inode's replication or
// storage policy, and charges the difference in usage to the ancestors' storage type quotas. Quotas
// at and below the inode are recounted, because files there may inherit the new policy.
func (tr *Tree) withStorageTypeQuotaUpdate(slot uint32, change func()) {
	parent := tr.inodes.At(slot).parent
	above := tr.HasStorageTypeQuotaOnPath(parent)
	var before, after dfs.TypeSpace
	if above {
		before = tr.CurrentStorageTypeUsage(slot).Plus(tr.snapshotOnlyStorageTypeUsage()[slot])
	}
	change()
	if above {
		after = tr.CurrentStorageTypeUsage(slot).Plus(tr.snapshotOnlyStorageTypeUsage()[slot])
		for k := range after {
			after[k] -= before[k]
		}
		tr.addStorageTypeQuotaUsage(parent, after)
	}
	tr.recountStorageTypeQuotas(slot)
}

// recountStorageTypeQuotas recounts the storage type quotas at and below the given inode after a
// policy change.
func (tr *Tree) recountStorageTypeQuotas(slot uint32) {
	list := tr.findDirsWithStorageTypeQuota(slot)
	if len(list) == 0 {
		return
	}
	retained := tr.snapshotOnlyStorageTypeUsage()
	for _, t := range list {
		q, _ := tr.features.typeQuotas.Get(tr.inodes.At(t).id)
		q.Used = tr.CurrentStorageTypeUsage(t).Plus(retained[t])
		tr.putStorageTypeQuota(t, q)
	}
}

// StorageTypeQuota returns a directory's storage type quotas, and whether it has any.
func (tr *Tree) StorageTypeQuota(inodeID uint64) (TypeQuota, bool) {
	return tr.features.typeQuotas.Get(inodeID)
}

// SetStorageTypeQuotas sets a directory's storage type quotas; -1 means no limit. If the directory
// had none, it walks the subtree to count the usage.
func (e Editor) SetStorageTypeQuotas(limits dfs.TypeSpace) {
	s := e.tree
	q, had := s.features.typeQuotas.Get(s.inodes.At(e.slot).id)
	if !had {
		q.Used = s.CurrentStorageTypeUsage(e.slot).Plus(s.snapshotOnlyStorageTypeUsage()[e.slot])
	}
	q.Limit = limits
	s.putStorageTypeQuota(e.slot, q)
}

// SuspendStorageTypeQuotas removes all storage type quotas and returns their limits by inode ID. A
// namespace rollback calls it before it unlinks directories, because usage by storage type depends
// on the storage policy that a directory inherits from its parent.
func (tr *Tree) SuspendStorageTypeQuotas() map[uint64]dfs.TypeSpace {
	limits := map[uint64]dfs.TypeSpace{}
	for _, id := range tr.features.typeQuotas.Keys() {
		q, _ := tr.features.typeQuotas.Get(id)
		limits[id] = q.Limit
		tr.putStorageTypeQuota(tr.byID.Get(id), TypeQuota{Limit: NoTypeLimits})
	}
	return limits
}

// ResumeStorageTypeQuotas restores the storage type quotas that SuspendStorageTypeQuotas removed,
// and recounts their usage. It skips deleted directories.
func (tr *Tree) ResumeStorageTypeQuotas(limits map[uint64]dfs.TypeSpace) {
	if len(limits) == 0 {
		return
	}
	retained := tr.snapshotOnlyStorageTypeUsage()
	for _, id := range slices.Sorted(maps.Keys(limits)) {
		if i := tr.LookupLiveInode(dfs.InodeID(id)); i != 0 {
			tr.putStorageTypeQuota(i, TypeQuota{Limit: limits[id], Used: tr.CurrentStorageTypeUsage(i).Plus(retained[i])})
		}
	}
}
