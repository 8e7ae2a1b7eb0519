package namespace

import (
	"math"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
)

// SummaryComputation computes a content summary in steps, so that the caller can release the lock
// in between, like HDFS's ContentSummaryComputationContext. Each step counts the tree as it is
// then.
type SummaryComputation struct {
	treeWalk
	Sum dfs.ContentSummary
	// CheckDir, if set, is called for each directory before its children are counted. An error ends
	// the computation, and is returned by Err.
	CheckDir func(dir *Inode) error

	// hasTypeQuota is set if the summarized directory has a storage type quota. Its usage by
	// storage type is then read from the quota instead of being summed.
	hasTypeQuota bool
	surplus      dfs.TypeSpace    // what Sum.Space counts and Sum.TypeSpace does not
	snapshots    []*snapshotEntry // all directory snapshots, reloaded at each step of the summary
}

// StartContentSummary starts the content summary of an inode. It returns false if the inode does
// not exist.
//
// Removed children that are still in a snapshot count too, both in the totals and in Sum.Snapshot.
func (s *State) StartContentSummary(id dfs.InodeID) (*SummaryComputation, bool) {
	if id.InSnapshot() {
		return s.startSnapshotSummary(id)
	}
	slot := s.tree.LookupLiveInode(id)
	if slot == 0 {
		return nil, false
	}

	summary := &SummaryComputation{
		Sum: dfs.ContentSummary{NSQuota: -1, DSQuota: -1, TypeQuota: inode.NoTypeLimits},
	}
	if quota, ok := s.storageTypeQuota(id); ok {
		summary.Sum.TypeQuota = quota.Limit
		summary.Sum.TypeUsed = quota.Used
		summary.hasTypeQuota = true
	}
	if quota, ok := s.Quota(id); ok {
		summary.Sum.NSQuota, summary.Sum.DSQuota = quota.NSLimit, quota.DSLimit
	}
	// HDFS always reports a namespace quota for the root, so use its default.
	if slot == inode.RootSlot && summary.Sum.NSQuota < 0 {
		summary.Sum.NSQuota = math.MaxInt64
	}

	summary.root, summary.snapshots = id, s.history.allDirSnapshots()
	summary.addInode(s, slot, s.tree.InheritedStoragePolicy(slot))
	return summary, true
}

// addInode adds an inode to the content summary and queues its children for counting. policy is the
// storage policy that the inode inherits.
func (c *SummaryComputation) addInode(s *State, slot uint32, policy uint8) {
	node := s.tree.InodeAt(slot)
	if own := node.StoragePolicy(); own != dfs.PolicyUnspecified {
		policy = own
	}
	if node.IsDir() {
		c.Sum.Directories++
		c.stack = append(c.stack, pendingDir{id: dfs.InodeID(node.ID()), policy: policy})
		return
	}

	c.Sum.Files++
	c.Sum.Length += node.Size()
	bytes := node.Size()
	if node.IsStriped() {
		bytes = s.tree.FileBytesPerReplica(slot)
	}
	inode.AddFileStorageTypeUsage(&c.Sum.TypeSpace, policy, bytes, node.Redundancy())

	// The space that the file consumes can exceed what its length and redundancy imply.
	stored, redundancy := bytes, node.Redundancy()
	if node.HasFlag(inode.FlagOpen) {
		// A block under construction counts at full size, as for quotas.
		stored = s.tree.FileBytesPerReplica(slot)
	}
	if len(c.snapshots) > 0 {
		stored += s.history.truncatedBytesKeptBySnapshots(slot, c.snapshots)
		redundancy = max(redundancy, s.history.highestRedundancyInSnapshots(slot, c.snapshots))
	}

	c.Sum.Space += stored * int64(inode.ReplicationFactor(redundancy))
	if stored != bytes || redundancy != node.Redundancy() {
		inode.AddFileStorageTypeUsage(&c.surplus, policy, stored, redundancy)
		inode.AddFileStorageTypeUsage(&c.surplus, policy, -bytes, node.Redundancy())
	}
}

// CountMoreInodes visits about limit more inodes and reports whether the computation has ended.
func (c *SummaryComputation) CountMoreInodes(s *State, limit int) bool {
	c.snapshots = s.history.allDirSnapshots()
	done := c.step(s, limit, limit, c)
	if !c.hasTypeQuota {
		c.Sum.TypeUsed = c.Sum.TypeSpace
		if c.Sum.NSQuota >= 0 || c.Sum.DSQuota >= 0 { // HDFS then reports what quotas are charged
			for i, bytes := range c.surplus {
				c.Sum.TypeUsed[i] += bytes
			}
		}
	}
	return done
}

func (c *SummaryComputation) enterDir(
	s *State, pending *pendingDir, dir snapshotInode,
) (visit, former bool, err error) {
	if c.CheckDir != nil && pending.reason == notRemoved {
		err = c.CheckDir(new(s.describeInode(dir)))
	}
	return true, len(c.snapshots) > 0 && s.tree.InodeAt(dir.slot).HasFlag(inode.FlagSnapshot), err
}

func (c *SummaryComputation) visitChildren(
	s *State, pending *pendingDir, dir snapshotInode, children *childRange,
) error {
	if dir.snapshot == nil {
		for _, slot := range children.live {
			c.addInode(s, slot, pending.policy)
		}
	} else {
		for _, child := range s.history.childrenInSnapshot(dir, children) {
			ino := s.history.inodeAtSnapshot(child.id, dir.snapshot)
			c.addSnapshotInode(s, ino, pending.reason, pending.policy)
		}
	}

	if dir.snapshot == nil || pending.reason == removedByDelete {
		for _, link := range children.former {
			s.history.forEachRemoval(link, dir, c.snapshots, func(removed snapshotInode) {
				c.addSnapshotInode(s, removed, removedByDelete, pending.policy)
			})
		}
	}
	return nil
}

// A content summary counts snapshot contents as HDFS does. An inode that was removed from a
// directory counts there as long as a snapshot contains it, even if the directory was renamed:
//
//	rm /a/f       f, with all its blocks that are in snapshots
//	rm -r /a/d    d as in the newest snapshot, plus inodes removed from d earlier
//	mv /a/x /b    x as in the newest snapshot, once for each name that it had in /a
//	truncate f    the blocks that f has lost, only in Space
//
// Inodes that are only in restore points do not count.

// removalReason says why a content summary counts an inode from a snapshot: the inode was deleted
// or renamed away, or the summarized path is itself in the snapshot.
type removalReason uint8

const (
	notRemoved      removalReason = iota // the summarized path is itself inside a snapshot
	removedByRename                      // the inode was renamed out of the directory
	removedByDelete
)

// startSnapshotSummary starts the content summary of an inode in a snapshot.
func (s *State) startSnapshotSummary(id dfs.InodeID) (*SummaryComputation, bool) {
	summary := &SummaryComputation{
		Sum: dfs.ContentSummary{NSQuota: -1, DSQuota: -1, TypeQuota: inode.NoTypeLimits},
	}

	ino, ok := s.history.lookupSnapshotInodeByID(id)
	if ok {
		// Like HDFS, report the live directory's quotas, except for the snapshot's root.
		limits := s.history.currentQuotas(ino.id)
		if ino.snapshot != nil && ino.id == ino.snapshot.root {
			limits = s.history.quotasAtSnapshot(ino.id, ino.snapshot)
		}
		if ino.slot == inode.RootSlot && limits.ns < 0 {
			limits.ns = math.MaxInt64
		}
		summary.Sum.NSQuota, summary.Sum.DSQuota, summary.Sum.TypeQuota = limits.ns, limits.ds, limits.types
		summary.addSnapshotInode(s, ino, notRemoved, s.history.storagePolicyInSnapshot(id))
	}
	return summary, ok
}

// addSnapshotInode adds an inode, as it was in a snapshot, to the content summary.
func (c *SummaryComputation) addSnapshotInode(
	s *State, ino snapshotInode, reason removalReason, policy uint8,
) {
	var attrs Inode
	s.fillSnapshotInode(&attrs, ino)
	if attrs.Policy != dfs.PolicyUnspecified {
		policy = attrs.Policy
	}
	if reason == removedByDelete && !s.history.wasDeletedWithoutRename(ino, c.snapshots) {
		reason = removedByRename
	}

	usage := dfs.SnapshotUsage{Files: 1, Length: attrs.Length}
	bytes := attrs.Length
	redundancy := attrs.Replication
	switch {
	case attrs.IsDir():
		usage = dfs.SnapshotUsage{Directories: 1}
		c.stack = append(c.stack, pendingDir{id: attrs.ID, policy: policy, reason: reason})
	case reason == removedByDelete:
		usage.Length, bytes = bytesSharedWithSnapshot(s, ino)
		truncated := s.history.truncatedBytesKeptBySnapshots(ino.slot, c.snapshots)
		usage.Space = truncated * int64(attrs.Replication)
	case attrs.EC != nil:
		bytes = 0
		for _, b := range s.appendSnapshotBlocks(nil, ino, 0, math.MaxInt64) {
			bytes += attrs.EC.SpaceConsumed(b.Length)
		}
	}
	usage.Space += bytes * int64(attrs.Replication)
	if attrs.EC != nil {
		redundancy = inode.Striped
	}

	c.Sum.Files += usage.Files
	c.Sum.Directories += usage.Directories
	c.Sum.Length += usage.Length
	c.Sum.Space += usage.Space
	inode.AddFileStorageTypeUsage(&c.Sum.TypeSpace, policy, bytes, redundancy)
	if reason != notRemoved {
		c.Sum.Snapshot.Files += usage.Files
		c.Sum.Snapshot.Directories += usage.Directories
		c.Sum.Snapshot.Length += usage.Length
		c.Sum.Snapshot.Space += usage.Space
	}
}

// bytesSharedWithSnapshot returns the total length of the blocks that a deleted file has in common
// with its state in a snapshot. stored is the same total plus any erasure coding parity.
func bytesSharedWithSnapshot(s *State, ino snapshotInode) (length, stored int64) {
	past := s.appendSnapshotBlocks(nil, ino, 0, math.MaxInt64)
	s.tree.WalkBlocks(ino.slot, func(ref uint32) bool {
		if len(past) == 0 || s.tree.BlockAt(ref).PublicID() != past[0].ID {
			return false
		}
		length += s.tree.BlockAt(ref).Size()
		stored += s.tree.BlockBytesIncludingParity(s.tree.InodeAt(ino.slot), s.tree.BlockAt(ref).Size())
		past = past[1:]
		return true
	})
	return length, stored
}
