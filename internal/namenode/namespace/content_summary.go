package namespace

import (
	"math"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
)

// SummaryComputation computes a content summary in steps, so that the caller can release the lock
// in between, like HDFS's ContentSummaryComputationContext. Each step counts the tree as it is
// then.
//
// Between steps it keeps only IDs and names, because slots may be reused.
type SummaryComputation struct {
	Sum dfs.ContentSummary

	stack []pendingDir
	// hasTypeQuota is set if the summarized directory has a storage type quota. Its usage by
	// storage type is then read from the quota instead of being summed.
	hasTypeQuota bool
	snapshots    []*snapshotEntry // all directory snapshots, reloaded at each step of the summary
}

// pendingDir is a directory that the content summary has not finished, with the name to resume at.
type pendingDir struct {
	id     dfs.InodeID // a snapshot inode ID if the directory exists only in a snapshot
	after  string
	policy uint8 // the storage policy that the directory's files inherit
	reason removalReason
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
	c.snapshots = s.history.allDirSnapshots()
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
		if in.BlockOrChildCount() > 0 {
			c.stack = append(c.stack, pendingDir{id: dfs.InodeID(in.ID()), policy: policy})
		}
		c.addRemovedChildren(s, snapshotInode{id: in.ID(), slot: slot}, policy)
		return
	}
	c.Sum.Files++
	c.Sum.Length += in.Size()
	bytes := in.Size()
	if in.IsStriped() {
		bytes = s.tree.FileBytesPerReplica(slot)
	}
	if in.HasFlag(inode.FlagOpen) {
		c.Sum.Space += s.tree.SpaceConsumed(slot) // a block under construction counts at full size, as for quotas
	} else {
		c.Sum.Space += bytes * int64(in.Replication())
	}
	c.Sum.Space += s.history.truncatedBytesKeptBySnapshots(slot, c.snapshots) * int64(in.Replication())
	inode.AddFileStorageTypeUsage(&c.Sum.TypeSpace, policy, bytes, in.Redundancy())
}

// CountMoreInodes visits about limit more inodes and reports whether the summary is complete.
func (c *SummaryComputation) CountMoreInodes(s *State, limit int) bool {
	c.snapshots = s.history.allDirSnapshots()
	for limit > 0 && len(c.stack) > 0 {
		d := c.stack[len(c.stack)-1]
		c.stack = c.stack[:len(c.stack)-1]
		if d.id.InSnapshot() {
			limit -= c.countSnapshotDirChildren(s, d, limit)
			continue
		}
		i := s.tree.LookupLiveInode(d.id)
		if i == 0 || !s.tree.InodeAt(i).IsDir() {
			continue
		}
		in := s.tree.InodeAt(i)
		// Count a small directory in one step, in any order. Count a large one in batches in name
		// order, so that the scan can resume even if the directory changes.
		if in.BlockOrChildCount() < inode.SortedDirThreshold/4 && d.after == "" {
			limit -= int(in.BlockOrChildCount()) + 1
			s.tree.ForEachChild(i, func(child uint32) bool {
				c.addInode(s, child, d.policy)
				return true
			})
			continue
		}
		page, rest := s.tree.AppendChildPage(nil, i, d.after, limit)
		if rest > 0 && len(page) > 0 {
			after := string(s.tree.NameBytes(s.tree.InodeAt(page[len(page)-1])))
			c.stack = append(c.stack, pendingDir{id: d.id, after: after, policy: d.policy})
		}
		for _, child := range page {
			c.addInode(s, child, d.policy)
		}
		limit -= len(page) + 1
	}
	if !c.hasTypeQuota {
		c.Sum.TypeUsed = c.Sum.TypeSpace
	}
	return len(c.stack) == 0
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
		// Like HDFS, report the live directory's quotas, except for the snapshot's root, which
		// shows none.
		if x.snapshot != nil && x.id != x.snapshot.root {
			l := s.history.currentQuotas(x.id)
			c.Sum.NSQuota = l.ns
			c.Sum.DSQuota = l.ds
			c.Sum.TypeQuota = l.types
		}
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
		if reason == removedByDelete {
			c.addRemovedChildren(s, ino, policy)
		}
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

// addRemovedChildren adds to the content summary the children that were removed from dir but are
// still in a snapshot. dir is a live directory, or a deleted one as of its newest snapshot.
func (c *SummaryComputation) addRemovedChildren(s *State, dir snapshotInode, policy uint8) {
	if len(c.snapshots) == 0 || !s.tree.InodeAt(dir.slot).HasFlag(inode.FlagSnapshot) {
		return
	}
	s.history.forEachRemovedChild(dir, c.snapshots, func(x snapshotInode) { c.addSnapshotInode(s, x, removedByDelete, policy) })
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

// countSnapshotDirChildren adds up to limit children of a snapshot's directory to the content
// summary. It returns the number of inodes visited, including the directory.
func (c *SummaryComputation) countSnapshotDirChildren(s *State, d pendingDir, limit int) int {
	x, ok := s.history.lookupSnapshotInodeByID(d.id)
	if !ok || x.snapshot == nil {
		return 1
	}
	children, more := s.history.listChildrenInSnapshot(x, d.after, max(limit, 1))
	for _, child := range children {
		c.addSnapshotInode(s, s.history.inodeAtSnapshot(child.id, x.snapshot), d.reason, d.policy)
	}
	if more && len(children) > 0 {
		d.after = children[len(children)-1].name
		c.stack = append(c.stack, d)
	}
	return len(children) + 1
}
