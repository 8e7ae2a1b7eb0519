package namespace

import (
	"cmp"

	"redoubt/dfs"
	"redoubt/internal/batchsize"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
)

// A delete takes effect as soon as the name is removed. A small subtree is freed in the same op. A
// large one is only detached, and later ops free it incrementally:
//
//	before              delete /big         Reap: 2000          Reap: 2000 ...
//	/                   /                   /                   /
//	|-- big             detached:           detached:           detached:
//	    |-- x (files)   big                 x, y                (empty)
//	    |-- y (files)     |-- x, y ...
//
// Detached inodes remain in the tables but are invisible to clients. The queue of detached roots is
// part of the state, so freeing continues after a restart or failover.

// maxInodesFreedPerOp is the most inodes that a delete frees in one op, during which all other
// operations wait. Edit log replay depends on this limit, so only tests may change it.
var maxInodesFreedPerOp = 4096

// freeInode frees a deleted inode that is closed and has no blocks or children left.
func (s *State) freeInode(slot uint32) {
	s.history.dropInodeSnapshotRecords(slot)
	s.tree.FreeInode(slot)
}

// removeFile removes a file and lists its freed blocks in the delete's result.
func (s *State) removeFile(slot uint32, r *op.DeleteResult) {
	s.tree.DetachInode(slot)
	s.freeFileBlocksAndLease(slot, r)
	s.freeInode(slot)
}

// freeFileBlocksAndLease releases a deleted file's lease, frees its blocks and lists them in the
// result.
func (s *State) freeFileBlocksAndLease(slot uint32, r *op.DeleteResult) {
	file := s.tree.EditInode(slot, inode.Unversioned)
	s.removeAllBlocks(file, r)
	if s.tree.InodeAt(slot).HasFlag(inode.FlagOpen) {
		file.CloseAndRemoveFromLease()
	}
}

// validateDeleteOp validates a delete and returns the target's slot, or 0 if the name does not
// exist, for which HDFS returns false. It returns dfs.Conflict if the caller's permission check is
// out of date: the name now refers to another inode, or permissions may have changed along the path
// or inside the subtree.
func (s *State) validateDeleteOp(o *op.Delete) (target uint32, err error) {
	if o.Reap > 0 {
		return 0, nil // the op has no target: it only frees what earlier deletes have detached
	}

	dir := s.tree.LookupLiveInode(o.Parent)
	if dir == 0 {
		return 0, errConflict
	}
	if !s.tree.InodeAt(dir).IsDir() {
		return 0, parentNotDirectoryError(s.tree.FullPath(dir))
	}

	target = s.tree.LookupChild(dir, o.Name)
	if target == 0 {
		// Another client removed the inode after the caller checked its permissions.
		if o.Auth != 0 && o.Target != 0 {
			return 0, errConflict
		}
		return 0, nil
	}

	// The name may now refer to another inode, or the permissions may have changed.
	in := s.tree.InodeAt(target)
	targetChanged := o.Auth != 0 &&
		(in.ID() != uint64(o.Target) || s.tree.PathPermissionHash(target) != o.Auth)
	if targetChanged || s.HasAccessChanged(o.Target, o.Epoch) {
		return 0, errConflict
	}

	if in.IsDir() && in.BlockOrChildCount() > 0 && !o.Recursive {
		path := s.tree.FullPath(target)
		return 0, &dfs.Error{Kind: dfs.NotEmpty, Path: path, Msg: "`" + path + " is non empty': Directory is not empty"}
	}
	return target, s.history.checkNoSnapshotsBelow(target)
}

func (s *State) deleteInode(o *op.Delete) (any, error) {
	target, err := s.validateDeleteOp(o)
	if err != nil {
		return nil, err
	}

	r := &op.DeleteResult{}
	if o.Reap > 0 {
		r.OK = true
		s.freeDeletedInodes(int(o.Reap), r)
		r.DedupParityGroups()
		return r, nil
	}

	if target != 0 {
		parent := s.tree.InodeAt(target).Parent()
		s.events.recordUnlinkEvent(target, o.Time)
		s.removeTree(target, r)
		s.tree.AdvanceModTime(parent, o.Time)
		r.OK = true
		r.DedupParityGroups()
	}
	r.Pending = s.HasPendingDeletes()
	return r, nil
}

// removeTree removes a subtree. A small one is freed immediately, and a large one is left to
// freeDeletedInodes. Open files are added to r.Files; their writers get an error on their next
// call.
func (s *State) removeTree(i uint32, r *op.DeleteResult) {
	in := s.tree.InodeAt(i)
	if in.HasFlag(inode.FlagOpen) {
		r.Files = append(r.Files, dfs.InodeID(in.ID()))
	}

	if s.history.snap.snapshots.Len() > 0 && s.history.isNeededForSnapshotOrRollback(in.ID()) {
		s.deleteSubtreeKeepingSnapshots(i, true, r)
		return
	}
	if !in.IsDir() {
		s.removeFile(i, r)
		return
	}

	slots, all := s.tree.ListSubtree(i, batchsize.Limit(maxInodesFreedPerOp))
	if s.history.subtreeMayBeInSnapshot(slots, all) {
		s.deleteSubtreeKeepingSnapshots(i, false, r)
		return
	}
	if !all {
		s.tree.QueueSubtreeForDeletion(i)
		return
	}

	s.tree.FreeSubtree(slots, func(slot uint32) {
		in := s.tree.InodeAt(slot)
		if in.HasFlag(inode.FlagOpen) {
			r.Files = append(r.Files, dfs.InodeID(in.ID()))
		}
		if in.IsFile() {
			s.freeFileBlocksAndLease(slot, r)
		}
		s.history.dropInodeSnapshotRecords(slot)
	})
}

// freeDeletedInodes frees up to limit inodes of deleted subtrees, including those that snapshots no
// longer need.
//
// The order is deterministic: subtrees by their root's inode ID, and children by name. A child
// directory is queued as a subtree of its own, which avoids recursion.
func (s *State) freeDeletedInodes(limit int, r *op.DeleteResult) {
	limit = s.freeInodesPastHistoryWindow(limit, r)
	limit = s.cleanUpDeletedSnapshots(limit, r)
	limit = s.freeDetachedSubtrees(limit, r)
	limit = s.pruneDirsKeptForSnapshots(limit, r)
	s.history.dropObsoleteRenameRecords(limit)
	r.Pending = s.HasPendingDeletes()
}

// HasPendingDeletes reports whether deleted subtrees or snapshots are still waiting to be freed.
func (s *State) HasPendingDeletes() bool {
	return s.tree.NumDeletedSubtrees() > 0 ||
		s.history.nextSnapshotToCleanUp() != 0 ||
		s.history.snap.pruning.Len() > 0 ||
		s.history.snap.sweepCursor != 0 ||
		s.history.hasExpiredDeletedInodes()
}

func (s *State) freeDetachedSubtrees(limit int, r *op.DeleteResult) int {
	var page []uint32
	for limit > 0 {
		i := s.tree.NextDeletedSubtree()
		if i == 0 {
			break
		}
		page, _ = s.tree.AppendChildPage(page[:0], i, "", limit)
		for _, child := range page {
			s.freeFileOrQueueDirForDeletion(child, r)
		}
		limit -= len(page)
		// Free the subtree's root last, in the next op if this op has reached its limit.
		if s.tree.InodeAt(i).BlockOrChildCount() == 0 && limit > 0 {
			s.freeInode(i)
			limit--
		}
	}
	return limit
}

// freeFileOrQueueDirForDeletion disposes of one inode of a deleted subtree. A file is freed
// immediately, and a directory is queued so that its children are freed later.
func (s *State) freeFileOrQueueDirForDeletion(slot uint32, r *op.DeleteResult) {
	in := s.tree.InodeAt(slot)
	// The inode was renamed into the deleted subtree, and a snapshot still shows it at its old
	// path.
	if in.HasFlag(inode.FlagSnapshot) && s.history.isNeededForSnapshotOrRollback(in.ID()) {
		s.retainInodeForSnapshots(slot, r)
		return
	}
	if in.IsDir() {
		s.tree.QueueSubtreeForDeletion(slot)
		return
	}
	if in.HasFlag(inode.FlagOpen) {
		r.Files = append(r.Files, dfs.InodeID(in.ID()))
	}
	s.removeFile(slot, r)
}

// renamePlan is the result of validating a rename.
type renamePlan struct {
	src, dst, dir uint32 // inode slots: source, overwritten target (or 0), new parent
	isNoop        bool   // the rename's source and destination are the same
	// The rename fails, and the legacy rename RPC reports that by returning false.
	returnFalse bool
}

// validateRenameOp looks up a rename's source and destination again, because other renames may have
// been applied since the NameNode checked permissions. It returns dfs.Conflict if the names now
// refer to other inodes or their permissions have changed. An op without a permission hash (Auth 0)
// skips that check.
func (s *State) validateRenameOp(o *op.Rename) (m renamePlan, err error) {
	from := s.tree.LookupLiveInode(o.SrcParent)
	m.dir = s.tree.LookupLiveInode(o.DstParent)
	if from == 0 || m.dir == 0 || !s.tree.InodeAt(from).IsDir() {
		return m, errConflict
	}
	if !s.tree.InodeAt(m.dir).IsDir() {
		path := s.tree.FullPath(m.dir)
		if o.Legacy {
			return m, parentNotDirectoryError(path)
		}
		return m, &dfs.Error{
			Kind: dfs.ParentNotDirectory,
			Path: path,
			Msg:  "rename destination parent " + s.tree.FullPathOfDescendant(m.dir, o.DstName) + " is a file.",
		}
	}

	m.src, m.dst = s.tree.LookupChild(from, o.SrcName), s.tree.LookupChild(m.dir, o.DstName)
	if m.src == 0 {
		if o.Auth != 0 && o.Source != 0 {
			return m, errConflict
		}
		path := s.tree.FullPathOfDescendant(from, o.SrcName)
		return rejectRename(o, m, &dfs.Error{Kind: dfs.NotFound, Path: path, Msg: "rename source " + path + " is not found."})
	}

	if o.Auth != 0 {
		// Permissions were checked on the destination if it exists, and otherwise on its parent.
		target := m.dir
		if m.dst != 0 {
			target = m.dst
		}
		sourceReplaced := s.tree.InodeAt(m.src).ID() != uint64(o.Source)
		if sourceReplaced {
			return m, errConflict
		}
		permissionsChanged := s.tree.PathPermissionHash(m.src) != o.Auth ||
			s.tree.PathPermissionHash(target) != o.DstAuth ||
			s.HasAccessChanged(o.Source, o.Epoch)
		if permissionsChanged {
			return m, errConflict
		}
	}
	return s.checkRenameDestination(o, m)
}

// rejectRename makes the legacy rename RPC return false, and rename2 fail with err.
func rejectRename(o *op.Rename, plan renamePlan, err *dfs.Error) (renamePlan, error) {
	if o.Legacy {
		plan.returnFalse = true
		return plan, nil
	}
	return plan, err
}

// checkRenameDestination rejects a rename into its own subtree, over a destination that must not be
// replaced, or beyond a quota.
func (s *State) checkRenameDestination(o *op.Rename, plan renamePlan) (renamePlan, error) {
	if plan.src == plan.dst {
		if o.Legacy {
			plan.isNoop = true
			return plan, nil
		}
		path := s.tree.FullPath(plan.src)
		return plan, &dfs.Error{Kind: dfs.AlreadyExists, Path: path, Msg: "The source " + path + " and destination " + path + " are the same"}
	}

	for p := plan.dir; p != 0; p = s.tree.InodeAt(p).Parent() {
		if p == plan.src {
			return rejectRename(o, plan, dfs.Errorf(dfs.Other, "Rename destination %s is a directory or file under source %s",
				s.tree.FullPathOfDescendant(plan.dir, o.DstName), s.tree.FullPath(plan.src)))
		}
	}

	if err := s.checkRenameWithSnapshots(plan); err != nil {
		return plan, err
	}
	if plan.dst != 0 {
		if err := s.checkRenameOverwrite(plan, o.Overwrite && !o.Legacy); err != nil {
			return rejectRename(o, plan, err)
		}
	} else if err := s.validateNewInodeNames(plan.dir, []string{o.DstName}); err != nil {
		return plan, err
	}

	if s.tree.HasQuotas() {
		return plan, s.tree.VerifyQuota(plan.dir, s.destinationQuotaDelta(plan), s.tree.InodeAt(plan.src).Parent())
	}
	return plan, nil
}

// destinationQuotaDelta returns the quota usage that a rename adds to its destination directory:
// that of the moved subtree, minus that of any inode that it overwrites.
func (s *State) destinationQuotaDelta(plan renamePlan) (g inode.QuotaDelta) {
	g.NS, g.DS = s.tree.QuotaUsage(plan.src)
	typed := s.tree.HasStorageTypeQuotaOnPath(plan.dir)
	if typed && s.tree.MovesStorageTypeUsage(s.tree.InodeAt(plan.src).Parent(), plan.dir) {
		policy := cmp.Or(s.choosePolicyAfterRename(plan), s.tree.InheritedStoragePolicy(plan.dir))
		g.Types = s.tree.StorageTypeUsageUnderPolicy(plan.src, policy)
	}
	if plan.dst != 0 {
		ns, ds := s.tree.QuotaUsage(plan.dst)
		g.NS, g.DS = g.NS-ns, g.DS-ds
		if typed {
			for k, n := range s.tree.CurrentStorageTypeUsage(plan.dst) {
				g.Types[k] -= n
			}
		}
	}
	return g
}

// CheckRenameOverwrite returns an error unless a rename of src may replace dst. Both must exist.
func (s *State) CheckRenameOverwrite(src, dst dfs.InodeID, overwrite bool) error {
	if err := s.checkRenameOverwrite(renamePlan{src: s.tree.LookupLiveInode(src), dst: s.tree.LookupLiveInode(dst)}, overwrite); err != nil {
		return err
	}
	return nil
}

func (s *State) checkRenameOverwrite(plan renamePlan, overwrite bool) *dfs.Error {
	src, dst := s.tree.InodeAt(plan.src), s.tree.InodeAt(plan.dst)
	path := s.tree.FullPath(plan.dst)
	switch {
	case src.IsDir() != dst.IsDir():
		return dfs.Errorf(dfs.Other, "Source %s and destination %s must both be directories", s.tree.FullPath(plan.src), path)
	case !overwrite:
		return &dfs.Error{Kind: dfs.AlreadyExists, Path: path, Msg: "rename destination " + path + " already exists"}
	case dst.IsDir() && dst.BlockOrChildCount() > 0:
		return dfs.Errorf(dfs.Other, "rename destination directory is not empty: %s", path)
	}
	return nil
}

// rename changes an inode's parent and name, after removing any inode that it overwrites. Its cost
// is independent of the subtree's size, unless storage type quotas must be recounted.
func (s *State) rename(o *op.Rename) (any, error) {
	m, err := s.validateRenameOp(o)
	if err != nil {
		return nil, err
	}
	if m.returnFalse || m.isNoop {
		return &op.RenameResult{OK: !m.returnFalse}, nil
	}
	return s.executeRename(o, m), nil
}

func (s *State) executeRename(o *op.Rename, m renamePlan) *op.RenameResult {
	r := &op.RenameResult{OK: true}
	// Remember the source's parent directory, which the rename is about to change.
	from := s.tree.InodeAt(m.src).Parent()

	if m.dst != 0 {
		var d op.DeleteResult
		s.removeTree(m.dst, &d)
		d.DedupParityGroups()
		r.Blocks = d.Blocks
		r.Files = d.Files
		r.Groups = d.Groups
	}

	if policy := s.choosePolicyAfterRename(m); policy != s.tree.InodeAt(m.src).StoragePolicy() {
		s.setRetainedPolicy(s.tree.EditInode(m.src, inode.Update), policy)
	}

	source := s.events.pathForEvent(m.src)
	roots := s.history.snap.subtreeCounts[s.tree.InodeAt(m.src).ID()]
	s.history.adjustSnapshottableDirCounts(from, snapshottableCount{all: -roots.all, withSnapshots: -roots.withSnapshots})
	s.tree.RenameInode(m.src, m.dir, o.DstName)
	s.history.adjustSnapshottableDirCounts(m.dir, roots)
	s.history.recordRenameForSnapshots(m.src)

	if source != "" {
		s.events.recordEvent(protocol.Event{Kind: protocol.EventRename, Path: source, Dst: s.tree.FullPath(m.src), Time: o.Time})
	}
	s.tree.AdvanceModTime(from, o.Time)
	s.tree.AdvanceModTime(m.dir, o.Time)
	return r
}
