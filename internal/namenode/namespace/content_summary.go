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
	i := s.tree.LookupLiveInode(id)
	if i == 0 {
		return nil, false
	}
	c := &SummaryComputation{Sum: dfs.ContentSummary{NSQuota: -1, DSQuota: -1, TypeQuota: inode.NoTypeLimits}}
	if q, ok := s.storageTypeQuota(id); ok {
		c.Sum.TypeQuota = q.Limit
		c.Sum.TypeUsed = q.Used
		c.hasTypeQuota = true
	}
	if q, ok := s.Quota(id); ok {
		c.Sum.NSQuota, c.Sum.DSQuota = q.NSLimit, q.DSLimit
	}
	// HDFS always reports a namespace quota for the root, so use its default.
	if i == inode.RootSlot && c.Sum.NSQuota < 0 {
		c.Sum.NSQuota = math.MaxInt64
	}
	c.root, c.snapshots = id, s.history.allDirSnapshots()
	c.addInode(s, i, s.tree.InheritedStoragePolicy(i))
	return c, true
}

// addInode adds an inode to the content summary and queues its children for counting. policy is the
// storage policy that the inode inherits.
func (c *SummaryComputation) addInode(s *State, slot uint32, policy uint8) {
	in := s.tree.InodeAt(slot)
	if own := in.StoragePolicy(); own != dfs.PolicyUnspecified {
		policy = own
	}
	if in.IsDir() {
		c.Sum.Directories++
		c.stack = append(c.stack, pendingDir{id: dfs.InodeID(in.ID()), policy: policy})
		return
	}
	c.Sum.Files++
	c.Sum.Length += in.Size()
	bytes := in.Size()
	if in.IsStriped() {
		bytes = s.tree.FileBytesPerReplica(slot)
	}
	inode.AddFileStorageTypeUsage(&c.Sum.TypeSpace, policy, bytes, in.Redundancy())
	stored, r := bytes, in.Redundancy()
	if in.HasFlag(inode.FlagOpen) {
		stored = s.tree.FileBytesPerReplica(slot) // a block under construction counts at full size, as for quotas
	}
	if len(c.snapshots) > 0 {
		stored += s.history.truncatedBytesKeptBySnapshots(slot, c.snapshots)
		r = max(r, s.history.highestRedundancyInSnapshots(slot, c.snapshots))
	}
	c.Sum.Space += stored * int64(inode.ReplicationFactor(r))
	if stored != bytes || r != in.Redundancy() {
		inode.AddFileStorageTypeUsage(&c.surplus, policy, stored, r)
		inode.AddFileStorageTypeUsage(&c.surplus, policy, -bytes, in.Redundancy())
	}
}

// CountMoreInodes visits about limit more inodes and reports whether the computation has ended.
func (c *SummaryComputation) CountMoreInodes(s *State, limit int) bool {
	c.snapshots = s.history.allDirSnapshots()
	done := c.step(s, limit, limit, c)
	if !c.hasTypeQuota {
		c.Sum.TypeUsed = c.Sum.TypeSpace
		if c.Sum.NSQuota >= 0 || c.Sum.DSQuota >= 0 { // HDFS then reports what quotas are charged
			for k, bytes := range c.surplus {
				c.Sum.TypeUsed[k] += bytes
			}
		}
	}
	return done
}

func (c *SummaryComputation) enterDir(s *State, d *pendingDir, dir snapshotInode) (visit, former bool, err error) {
	if c.CheckDir != nil && d.reason == notRemoved {
		err = c.CheckDir(new(s.describeInode(dir)))
	}
	return true, len(c.snapshots) > 0 && s.tree.InodeAt(dir.slot).HasFlag(inode.FlagSnapshot), err
}

func (c *SummaryComputation) visitChildren(s *State, d *pendingDir, dir snapshotInode, children *childRange) error {
	if dir.snapshot == nil {
		for _, slot := range children.live {
			c.addInode(s, slot, d.policy)
		}
	} else {
		for _, child := range s.history.childrenInSnapshot(dir, children) {
			c.addSnapshotInode(s, s.history.inodeAtSnapshot(child.id, dir.snapshot), d.reason, d.policy)
		}
	}
	if dir.snapshot == nil || d.reason == removedByDelete {
		for _, l := range children.former {
			s.history.forEachRemoval(l, dir, c.snapshots, func(x snapshotInode) { c.addSnapshotInode(s, x, removedByDelete, d.policy) })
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
	c := &SummaryComputation{Sum: dfs.ContentSummary{NSQuota: -1, DSQuota: -1, TypeQuota: inode.NoTypeLimits}}
	x, ok := s.history.lookupSnapshotInodeByID(id)
	if ok {
		// Like HDFS, report the live directory's quotas, except for the snapshot's root.
		l := s.history.currentQuotas(x.id)
		if x.snapshot != nil && x.id == x.snapshot.root {
			l = s.history.quotasAtSnapshot(x.id, x.snapshot)
		}
		if x.slot == inode.RootSlot && l.ns < 0 {
			l.ns = math.MaxInt64
		}
		c.Sum.NSQuota, c.Sum.DSQuota, c.Sum.TypeQuota = l.ns, l.ds, l.types
		c.addSnapshotInode(s, x, notRemoved, s.history.storagePolicyInSnapshot(id))
	}
	return c, ok
}

// addSnapshotInode adds an inode, as it was in a snapshot, to the content summary.
func (c *SummaryComputation) addSnapshotInode(s *State, ino snapshotInode, reason removalReason, policy uint8) {
	var n Inode
	s.fillSnapshotInode(&n, ino)
	if n.Policy != dfs.PolicyUnspecified {
		policy = n.Policy
	}
	if reason == removedByDelete && !s.history.wasDeletedWithoutRename(ino, c.snapshots) {
		reason = removedByRename
	}
	use := dfs.SnapshotUsage{Files: 1, Length: n.Length}
	bytes := n.Length
	r := n.Replication
	switch {
	case n.IsDir():
		use = dfs.SnapshotUsage{Directories: 1}
		c.stack = append(c.stack, pendingDir{id: n.ID, policy: policy, reason: reason})
	case reason == removedByDelete:
		use.Length, bytes = bytesSharedWithSnapshot(s, ino)
		use.Space = s.history.truncatedBytesKeptBySnapshots(ino.slot, c.snapshots) * int64(n.Replication)
	case n.EC != nil:
		bytes = 0
		for _, b := range s.appendSnapshotBlocks(nil, ino, 0, math.MaxInt64) {
			bytes += n.EC.SpaceConsumed(b.Length)
		}
	}
	use.Space += bytes * int64(n.Replication)
	if n.EC != nil {
		r = inode.Striped
	}
	c.Sum.Files += use.Files
	c.Sum.Directories += use.Directories
	c.Sum.Length += use.Length
	c.Sum.Space += use.Space
	inode.AddFileStorageTypeUsage(&c.Sum.TypeSpace, policy, bytes, r)
	if reason != notRemoved {
		c.Sum.Snapshot.Files += use.Files
		c.Sum.Snapshot.Directories += use.Directories
		c.Sum.Snapshot.Length += use.Length
		c.Sum.Snapshot.Space += use.Space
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
