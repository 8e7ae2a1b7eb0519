package inode

import (
	"fmt"

	"redoubt/dfs"
)

// addQuotaUsage adds inodes and bytes to the subtree counters and quotas of dir and its ancestors.
// Every directory counts its subtree, with or without a quota, so that setting a quota needs no
// tree walk.
//
// It costs one write per path component, on pages that are usually in the CPU cache.
func (s *Tree) addQuotaUsage(dir uint32, inodes, bytes int64) {
	if inodes == 0 && bytes == 0 {
		return
	}
	var in *Inode
	for ; dir != 0; dir = in.parent {
		in = s.inodes.mutableInode(dir)
		// Negative quota deltas work too, because unsigned addition wraps around.
		in.layout += uint64(inodes)
		in.body.low += uint64(bytes)
		if !in.HasFlag(FlagQuota) {
			continue
		}
		q, _ := s.features.quotas.Get(in.id)
		s.sum.Sub(hashQuota(in.id, q))
		q.NSUsed += inodes
		q.DSUsed += bytes
		s.features.quotas.Set(in.id, q)
		s.sum.Add(hashQuota(in.id, q))
	}
}

// VerifyQuotaForFileGrowth returns an error if growing a file by extraBytes would exceed a quota.
func (s *Tree) VerifyQuotaForFileGrowth(fileSlot uint32, extraBytes int64) error {
	in := s.inodes.At(fileSlot)
	return s.VerifyQuota(in.parent, QuotaDelta{DS: extraBytes * int64(in.Replication()), Types: s.StorageTypeUsageOfFileGrowth(fileSlot, extraBytes)}, 0)
}

// VerifyQuota returns an error if adding delta would exceed a quota of dir or an ancestor. For a
// rename, srcDir is the source's parent. Ancestors common to both contain the moved inode before
// and after, so they are not checked:
//
//	        /a              not checked: it already contains the moved tree
//	       /  |
//	/a/src    /a/dst        checked
//	(srcDir)  (dir)
func (s *Tree) VerifyQuota(dir uint32, delta QuotaDelta, srcDir uint32) error {
	// Most namespaces have no quotas at all; then skip checking the ancestors.
	if !s.HasStorageTypeQuotas() && (s.features.quotas.Len() == 0 || delta.NS <= 0 && delta.DS <= 0) {
		return nil
	}
	ns, ds := delta.NS, delta.DS
	for ; dir != 0; dir = s.inodes.At(dir).parent {
		in := s.inodes.At(dir)
		if srcDir != 0 && s.IsAncestorOrSelf(dir, srcDir) {
			return nil
		}
		if in.group&(FlagQuota|flagTypeQuota) == 0 {
			continue
		}
		q, ok := s.features.quotas.Get(in.id)
		if !ok {
			q = Quota{NSLimit: -1, DSLimit: -1}
		}
		if ns > 0 && q.NSLimit >= 0 && q.NSUsed+ns > q.NSLimit {
			return dfs.Errorf(dfs.NSQuotaExceeded, "The NameSpace quota (directories and files) of directory %s is exceeded: quota=%d file count=%d",
				s.FullPath(dir), q.NSLimit, q.NSUsed+ns)
		}
		if ds > 0 && q.DSLimit >= 0 && q.DSUsed+ds > q.DSLimit {
			return dfs.Errorf(dfs.DSQuotaExceeded, "The DiskSpace quota of %s is exceeded: quota = %d B = %s but diskspace consumed = %d B = %s",
				s.FullPath(dir), q.DSLimit, formatBinarySize(q.DSLimit), q.DSUsed+ds, formatBinarySize(q.DSUsed+ds))
		}
		if in.HasFlag(flagTypeQuota) {
			if err := s.verifyStorageTypeQuota(dir, &delta.Types); err != nil {
				return err
			}
		}
	}
	return nil
}

// IsAncestorOrSelf reports whether dir is the given inode or one of its ancestors.
func (s *Tree) IsAncestorOrSelf(dir, slot uint32) bool {
	for ; slot != 0; slot = s.inodes.At(slot).parent {
		if slot == dir {
			return true
		}
	}
	return false
}

// QuotaUsage returns the namespace and space usage of an inode's subtree.
func (s *Tree) QuotaUsage(slot uint32) (inodes, bytes int64) {
	if in := s.inodes.At(slot); in.IsDir() {
		return int64(in.layout), int64(in.body.low)
	}
	return 1, s.SpaceConsumed(slot)
}

// Quota is a directory's limits (-1 for none) and usage, like HDFS's DirectoryWithQuotaFeature.
type Quota struct {
	NSLimit, DSLimit int64
	NSUsed, DSUsed   int64 // namespace usage in inodes; space usage in replicated bytes
}

// hashQuota returns a directory quota's contribution to the digest.
func hashQuota(inodeID uint64, q Quota) SetHash {
	return HashRecordForDigest(tagQuota, inodeID, uint64(q.NSLimit), uint64(q.DSLimit), uint64(q.NSUsed), uint64(q.DSUsed), 0)
}

// QuotaDelta is the quota usage that an op adds to a directory.
type QuotaDelta struct {
	NS, DS int64
	Types  dfs.TypeSpace
}

// formatBinarySize formats a byte count as HDFS's quota messages do, such as "1 GB" or "1.50 GB".
func formatBinarySize(n int64) string {
	if n < 1024 {
		return fmt.Sprintf("%d B", n)
	}
	unit, shift := 0, 10
	for unit < 5 && n>>(shift+10) > 0 {
		unit, shift = unit+1, shift+10
	}
	if n&(1<<shift-1) == 0 {
		return fmt.Sprintf("%d %cB", n>>shift, "KMGTPE"[unit])
	}
	return fmt.Sprintf("%.2f %cB", float64(n)/float64(int64(1)<<shift), "KMGTPE"[unit])
}

// Quota returns the quota of a directory, and whether it has one.
func (s *Tree) Quota(inodeID uint64) (Quota, bool) { return s.features.quotas.Get(inodeID) }

// HasQuotas reports whether any directory has a quota of any kind.
func (s *Tree) HasQuotas() bool { return s.features.quotas.Len() > 0 || s.HasStorageTypeQuotas() }

// SetQuota sets a directory's namespace and storage space quotas; -1 means no limit. Every
// directory already counts its usage, so no subtree walk is needed.
func (e Editor) SetQuota(nsLimit, dsLimit int64) {
	s := e.tree
	in := s.inodes.mutableInode(e.slot)
	old, had := s.features.quotas.Delete(in.id)
	if had {
		s.sum.Sub(hashQuota(in.id, old))
	}
	limited := nsLimit >= 0 || dsLimit >= 0
	in.setFlag(FlagQuota, limited)
	if !limited {
		return
	}
	q := Quota{NSLimit: nsLimit, DSLimit: dsLimit}
	q.NSUsed, q.DSUsed = s.QuotaUsage(e.slot)
	s.features.quotas.Set(in.id, q)
	s.sum.Add(hashQuota(in.id, q))
}

// addSubtreeQuotaUsage charges (sign 1) or refunds (-1) a subtree to dir and its ancestors.
func (s *Tree) addSubtreeQuotaUsage(dir, slot uint32, sign int64) {
	ns, ds := s.QuotaUsage(slot)
	s.addQuotaUsage(dir, sign*ns, sign*ds)
	if ds != 0 && s.HasStorageTypeQuotas() {
		s.chargeSubtreeToStorageTypeQuotas(dir, slot, sign)
	}
}

// addFileBytesToQuotas charges a change in a file's bytes per replica to its ancestors' quotas.
func (s *Tree) addFileBytesToQuotas(fileSlot uint32, bytes int64) {
	if bytes == 0 {
		return
	}
	in := s.inodes.At(fileSlot)
	s.addQuotaUsage(in.parent, 0, bytes*int64(in.Replication()))
	if s.HasStorageTypeQuotas() {
		s.addStorageTypeQuotaUsage(in.parent, s.StorageTypeUsageOfFileGrowth(fileSlot, bytes))
	}
}
