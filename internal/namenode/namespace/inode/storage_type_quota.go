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
	return tr.HasStorageTypeQuotas() &&
		(tr.nearestStorageTypeQuota(from) != tr.nearestStorageTypeQuota(to) ||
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
		top := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		in := tr.inodes.At(top.slot)
		if own := in.StoragePolicy(); own != dfs.PolicyUnspecified && top.slot != slot {
			top.inherited = own
		}

		if in.IsFile() {
			AddFileStorageTypeUsage(&use, top.inherited, tr.FileBytesPerReplica(top.slot), in.Redundancy())
		} else if in.body.low != 0 { // skip subdirectories that consume no space
			tr.dirs.forEachChild(in.blocksOrChildrenIndex(), func(child uint32) bool {
				stack = append(stack, frame{child, top.inherited})
				return true
			})
		}
	}
	return use
}

// storageTypeUsageInDir returns the bytes that a subtree uses on each storage type as a child of
// dir.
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
		policy := tr.InheritedStoragePolicy(fileSlot)
		AddFileStorageTypeUsage(&use, policy, delta, tr.inodes.At(fileSlot).Redundancy())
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
	for i := range use {
		use[i] *= sign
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
		quota, _ := tr.features.typeQuotas.Get(in.id)
		quota.Used = quota.Used.Plus(delta)
		tr.putStorageTypeQuota(dir, quota)
	}
}

// findDirsWithStorageTypeQuota returns the directories at and below the given inode that have a
// storage type quota.
func (tr *Tree) findDirsWithStorageTypeQuota(slot uint32) []uint32 {
	if tr.features.typeQuotas.Len() == 0 {
		return nil
	}

	var dirs []uint32
	tr.features.typeQuotas.Scan(func(id uint64, _ TypeQuota) bool {
		if dir := tr.byID.Get(id); tr.IsAncestorOrSelf(slot, dir) {
			dirs = append(dirs, dir)
		}
		return true
	})
	return dirs
}

// dropStorageTypeQuotasInSubtree removes the storage type quotas from a subtree being deleted. Once
// detached, its files inherit no storage policy, so their usage could not be tracked.
func (tr *Tree) dropStorageTypeQuotasInSubtree(slot uint32) {
	for _, dir := range tr.findDirsWithStorageTypeQuota(slot) {
		tr.putStorageTypeQuota(dir, TypeQuota{Limit: NoTypeLimits})
	}
}

// putStorageTypeQuota replaces a directory's storage type quotas, or removes them if quota has no
// limit.
func (tr *Tree) putStorageTypeQuota(dir uint32, quota TypeQuota) {
	in := tr.inodes.At(dir)
	if old, ok := tr.features.typeQuotas.Get(in.id); ok {
		tr.sum.Sub(hashStorageTypeQuota(in.id, old))
	}

	limited := quota.Limit != NoTypeLimits
	if in.HasFlag(flagTypeQuota) != limited {
		in = tr.inodes.mutableInode(dir)
		in.setFlag(flagTypeQuota, limited)
	}

	if !limited {
		tr.features.typeQuotas.Delete(in.id)
		return
	}
	tr.features.typeQuotas.Set(in.id, quota)
	tr.sum.Add(hashStorageTypeQuota(in.id, quota))
}

// verifyStorageTypeQuota checks that a directory's storage type quotas allow delta more bytes.
func (tr *Tree) verifyStorageTypeQuota(dir uint32, delta *dfs.TypeSpace) error {
	quota, _ := tr.features.typeQuotas.Get(tr.inodes.At(dir).id)
	for i, storageType := range dfs.QuotaTypes {
		if used := quota.Used[i] + delta[i]; delta[i] > 0 && quota.Limit[i] >= 0 && used > quota.Limit[i] {
			return dfs.Errorf(dfs.TypeQuotaExceeded,
				"Quota by storage type : %s on path : %s is exceeded. quota = %s but space consumed = %s",
				storageType, tr.FullPath(dir), formatBinarySize(quota.Limit[i]), formatBinarySize(used))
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
	types := policyQuotaTypes[policy]
	if len(types) == 0 {
		return
	}

	n := min(int(replication), len(types))
	for _, typeIndex := range types[:n] {
		use[typeIndex] += bytes
	}
	use[types[len(types)-1]] += bytes * int64(int(replication)-n)
}

// hashStorageTypeQuota returns what a directory's storage type quotas add to the namespace digest:
// the sum of one hash for each storage type that has a limit or is in use.
func hashStorageTypeQuota(inodeID uint64, q TypeQuota) (total SetHash) {
	for i, storageType := range dfs.QuotaTypes {
		if q.Limit[i] >= 0 || q.Used[i] != 0 {
			total.Add(HashRecordForDigest(tagTypeQuota, inodeID,
				uint64(storageType), uint64(q.Limit[i]), uint64(q.Used[i]), 0, 0))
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
		slot := tr.byID.Get(id)
		dir := tr.inodes.At(slot).parent
		charged[dir] = charged[dir].Plus(tr.storageTypeUsageInDir(slot, dir))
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
	hasQuotaAbove := tr.HasStorageTypeQuotaOnPath(parent)
	var before, after dfs.TypeSpace
	if hasQuotaAbove {
		before = tr.CurrentStorageTypeUsage(slot).Plus(tr.snapshotOnlyStorageTypeUsage()[slot])
	}

	change()

	if hasQuotaAbove {
		after = tr.CurrentStorageTypeUsage(slot).Plus(tr.snapshotOnlyStorageTypeUsage()[slot])
		for i := range after {
			after[i] -= before[i]
		}
		tr.addStorageTypeQuotaUsage(parent, after)
	}

	tr.recountStorageTypeQuotas(slot)
}

// recountStorageTypeQuotas recounts the storage type quotas at and below the given inode after a
// policy change.
func (tr *Tree) recountStorageTypeQuotas(slot uint32) {
	dirs := tr.findDirsWithStorageTypeQuota(slot)
	if len(dirs) == 0 {
		return
	}

	retained := tr.snapshotOnlyStorageTypeUsage()
	for _, dir := range dirs {
		quota, _ := tr.features.typeQuotas.Get(tr.inodes.At(dir).id)
		quota.Used = tr.CurrentStorageTypeUsage(dir).Plus(retained[dir])
		tr.putStorageTypeQuota(dir, quota)
	}
}

// StorageTypeQuota returns a directory's storage type quotas, and whether it has any.
func (tr *Tree) StorageTypeQuota(inodeID uint64) (TypeQuota, bool) {
	return tr.features.typeQuotas.Get(inodeID)
}

// SetStorageTypeQuotas sets a directory's storage type quotas; -1 means no limit. If the directory
// had none, it walks the subtree to count the usage.
func (e Editor) SetStorageTypeQuotas(limits dfs.TypeSpace) {
	tr := e.tree
	quota, had := tr.features.typeQuotas.Get(tr.inodes.At(e.slot).id)
	if !had {
		quota.Used = tr.CurrentStorageTypeUsage(e.slot).Plus(tr.snapshotOnlyStorageTypeUsage()[e.slot])
	}
	quota.Limit = limits
	tr.putStorageTypeQuota(e.slot, quota)
}

// SuspendStorageTypeQuotas removes all storage type quotas and returns their limits by inode ID. A
// namespace rollback calls it before it unlinks directories, because usage by storage type depends
// on the storage policy that a directory inherits from its parent.
func (tr *Tree) SuspendStorageTypeQuotas() map[uint64]dfs.TypeSpace {
	limits := map[uint64]dfs.TypeSpace{}
	for _, id := range tr.features.typeQuotas.Keys() {
		quota, _ := tr.features.typeQuotas.Get(id)
		limits[id] = quota.Limit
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
		if dir := tr.LookupLiveInode(dfs.InodeID(id)); dir != 0 {
			used := tr.CurrentStorageTypeUsage(dir).Plus(retained[dir])
			tr.putStorageTypeQuota(dir, TypeQuota{Limit: limits[id], Used: used})
		}
	}
}
