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
func (s *State) removeFile(slot uint32, result *op.DeleteResult) {
	s.tree.DetachInode(slot)
	s.freeFileBlocksAndLease(slot, result)
	s.freeInode(slot)
}

// freeFileBlocksAndLease releases a deleted file's lease, frees its blocks and lists them in the
// result.
func (s *State) freeFileBlocksAndLease(slot uint32, result *op.DeleteResult) {
	file := s.tree.EditInode(slot, inode.Unversioned)
	s.removeAllBlocks(file, result)
	if s.tree.InodeAt(slot).HasFlag(inode.FlagOpen) {
		file.CloseAndRemoveFromLease()
	}
}

// validateDeleteOp validates a delete and returns the target's slot, or 0 if the name does not
// exist, for which HDFS returns false. It returns dfs.Conflict if the caller's permission check is
// out of date: the name now refers to another inode, or permissions may have changed along the path
// or inside the subtree.
func (s *State) validateDeleteOp(edit *op.Delete) (target uint32, err error) {
	if edit.Reap > 0 {
		return 0, nil // the op has no target: it only frees what earlier deletes have detached
	}

	dir := s.tree.LookupLiveInode(edit.Parent)
	if dir == 0 {
		return 0, errConflict
	}
	if !s.tree.InodeAt(dir).IsDir() {
		return 0, parentNotDirectoryError(s.tree.FullPath(dir))
	}

	target = s.tree.LookupChild(dir, edit.Name)
	if target == 0 {
		// Another client removed the inode after the caller checked its permissions.
		if edit.Auth != 0 && edit.Target != 0 {
			return 0, errConflict
		}
		return 0, nil
	}

	// The name may now refer to another inode, or the permissions may have changed.
	node := s.tree.InodeAt(target)
	targetChanged := edit.Auth != 0 &&
		(node.ID() != uint64(edit.Target) || s.tree.PathPermissionHash(target) != edit.Auth)
	if targetChanged || s.HasAccessChanged(edit.Target, edit.Epoch) {
		return 0, errConflict
	}

	if node.IsDir() && node.BlockOrChildCount() > 0 && !edit.Recursive {
		path := s.tree.FullPath(target)
		return 0, &dfs.Error{
			Kind: dfs.NotEmpty,
			Path: path,
			Msg:  "`" + path + " is non empty': Directory is not empty",
		}
	}
	return target, s.history.checkNoSnapshotsBelow(target)
}

func (s *State) deleteInode(edit *op.Delete) (any, error) {
	target, err := s.validateDeleteOp(edit)
	if err != nil {
		return nil, err
	}

	result := &op.DeleteResult{}
	if edit.Reap > 0 {
		result.OK = true
		s.freeDeletedInodes(int(edit.Reap), result)
		result.DedupParityGroups()
		return result, nil
	}

	if target != 0 {
		parent := s.tree.InodeAt(target).Parent()
		s.events.recordUnlinkEvent(target, edit.Time)
		s.removeTree(target, result)
		s.tree.AdvanceModTime(parent, edit.Time)
		result.OK = true
		result.DedupParityGroups()
	}
	result.Pending = s.HasPendingDeletes()
	return result, nil
}

// removeTree removes a subtree. A small one is freed immediately, and a large one is left to
// freeDeletedInodes. Open files are added to result.Files; their writers get an error on their next
// call.
func (s *State) removeTree(root uint32, result *op.DeleteResult) {
	node := s.tree.InodeAt(root)
	if node.HasFlag(inode.FlagOpen) {
		result.Files = append(result.Files, dfs.InodeID(node.ID()))
	}

	if s.history.snap.snapshots.Len() > 0 && s.history.isNeededForSnapshotOrRollback(node.ID()) {
		s.deleteSubtreeKeepingSnapshots(root, true, result)
		return
	}
	if !node.IsDir() {
		s.removeFile(root, result)
		return
	}

	slots, isComplete := s.tree.ListSubtree(root, batchsize.Limit(maxInodesFreedPerOp))
	if s.history.subtreeMayBeInSnapshot(slots, isComplete) {
		s.deleteSubtreeKeepingSnapshots(root, false, result)
		return
	}
	if !isComplete {
		s.tree.QueueSubtreeForDeletion(root)
		return
	}

	s.tree.FreeSubtree(slots, func(slot uint32) {
		in := s.tree.InodeAt(slot)
		if in.HasFlag(inode.FlagOpen) {
			result.Files = append(result.Files, dfs.InodeID(in.ID()))
		}
		if in.IsFile() {
			s.freeFileBlocksAndLease(slot, result)
		}
		s.history.dropInodeSnapshotRecords(slot)
	})
}

// freeDeletedInodes frees up to limit inodes of deleted subtrees, including those that snapshots no
// longer need.
//
// The order is deterministic: subtrees by their root's inode ID, and children by name. A child
// directory is queued as a subtree of its own, which avoids recursion.
func (s *State) freeDeletedInodes(limit int, result *op.DeleteResult) {
	limit = s.freeInodesPastHistoryWindow(limit, result)
	limit = s.cleanUpDeletedSnapshots(limit, result)
	limit = s.freeDetachedSubtrees(limit, result)
	limit = s.pruneDirsKeptForSnapshots(limit, result)
	s.history.dropObsoleteRenameRecords(limit)
	result.Pending = s.HasPendingDeletes()
}

// HasPendingDeletes reports whether deleted subtrees or snapshots are still waiting to be freed.
func (s *State) HasPendingDeletes() bool {
	return s.tree.NumDeletedSubtrees() > 0 ||
		s.history.nextSnapshotToCleanUp() != 0 ||
		s.history.snap.pruning.Len() > 0 ||
		s.history.snap.sweepCursor != 0 ||
		s.history.hasExpiredDeletedInodes()
}

func (s *State) freeDetachedSubtrees(limit int, result *op.DeleteResult) int {
	var page []uint32
	for limit > 0 {
		root := s.tree.NextDeletedSubtree()
		if root == 0 {
			break
		}

		page, _ = s.tree.AppendChildPage(page[:0], root, "", limit)
		for _, child := range page {
			s.freeFileOrQueueDirForDeletion(child, result)
		}
		limit -= len(page)

		// Free the subtree's root last, in the next op if this op has reached its limit.
		if s.tree.InodeAt(root).BlockOrChildCount() == 0 && limit > 0 {
			s.freeInode(root)
			limit--
		}
	}
	return limit
}

// freeFileOrQueueDirForDeletion disposes of one inode of a deleted subtree. A file is freed
// immediately, and a directory is queued so that its children are freed later.
func (s *State) freeFileOrQueueDirForDeletion(slot uint32, result *op.DeleteResult) {
	node := s.tree.InodeAt(slot)
	// The inode was renamed into the deleted subtree, and a snapshot still shows it at its old
	// path.
	if node.HasFlag(inode.FlagSnapshot) && s.history.isNeededForSnapshotOrRollback(node.ID()) {
		s.retainInodeForSnapshots(slot, result)
		return
	}
	if node.IsDir() {
		s.tree.QueueSubtreeForDeletion(slot)
		return
	}

	if node.HasFlag(inode.FlagOpen) {
		result.Files = append(result.Files, dfs.InodeID(node.ID()))
	}
	s.removeFile(slot, result)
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
func (s *State) validateRenameOp(edit *op.Rename) (plan renamePlan, err error) {
	srcParent := s.tree.LookupLiveInode(edit.SrcParent)
	plan.dir = s.tree.LookupLiveInode(edit.DstParent)
	if srcParent == 0 || plan.dir == 0 || !s.tree.InodeAt(srcParent).IsDir() {
		return plan, errConflict
	}
	if !s.tree.InodeAt(plan.dir).IsDir() {
		path := s.tree.FullPath(plan.dir)
		if edit.Legacy {
			return plan, parentNotDirectoryError(path)
		}
		return plan, &dfs.Error{
			Kind: dfs.ParentNotDirectory,
			Path: path,
			Msg: "rename destination parent " + s.tree.FullPathOfDescendant(plan.dir, edit.DstName) +
				" is a file.",
		}
	}

	plan.src = s.tree.LookupChild(srcParent, edit.SrcName)
	plan.dst = s.tree.LookupChild(plan.dir, edit.DstName)
	if plan.src == 0 {
		if edit.Auth != 0 && edit.Source != 0 {
			return plan, errConflict
		}
		path := s.tree.FullPathOfDescendant(srcParent, edit.SrcName)
		return rejectRename(edit, plan, &dfs.Error{
			Kind: dfs.NotFound,
			Path: path,
			Msg:  "rename source " + path + " is not found.",
		})
	}

	if edit.Auth != 0 {
		// Permissions were checked on the destination if it exists, and otherwise on its parent.
		target := plan.dir
		if plan.dst != 0 {
			target = plan.dst
		}
		sourceReplaced := s.tree.InodeAt(plan.src).ID() != uint64(edit.Source)
		if sourceReplaced {
			return plan, errConflict
		}
		permissionsChanged := s.tree.PathPermissionHash(plan.src) != edit.Auth ||
			s.tree.PathPermissionHash(target) != edit.DstAuth ||
			s.HasAccessChanged(edit.Source, edit.Epoch)
		if permissionsChanged {
			return plan, errConflict
		}
	}
	return s.checkRenameDestination(edit, plan)
}

// rejectRename makes the legacy rename RPC return false, and rename2 fail with err.
func rejectRename(edit *op.Rename, plan renamePlan, err *dfs.Error) (renamePlan, error) {
	if edit.Legacy {
		plan.returnFalse = true
		return plan, nil
	}
	return plan, err
}

// checkRenameDestination rejects a rename into its own subtree, over a destination that must not be
// replaced, or beyond a quota.
func (s *State) checkRenameDestination(edit *op.Rename, plan renamePlan) (renamePlan, error) {
	if plan.src == plan.dst {
		if edit.Legacy {
			plan.isNoop = true
			return plan, nil
		}
		path := s.tree.FullPath(plan.src)
		return plan, &dfs.Error{
			Kind: dfs.AlreadyExists,
			Path: path,
			Msg:  "The source " + path + " and destination " + path + " are the same",
		}
	}

	for ancestor := plan.dir; ancestor != 0; ancestor = s.tree.InodeAt(ancestor).Parent() {
		if ancestor == plan.src {
			return rejectRename(edit, plan, dfs.Errorf(dfs.Other,
				"Rename destination %s is a directory or file under source %s",
				s.tree.FullPathOfDescendant(plan.dir, edit.DstName), s.tree.FullPath(plan.src)))
		}
	}

	if err := s.checkRenameWithSnapshots(plan); err != nil {
		return plan, err
	}
	if plan.dst != 0 {
		if err := s.checkRenameOverwrite(plan, edit.Overwrite && !edit.Legacy); err != nil {
			return rejectRename(edit, plan, err)
		}
	} else if err := s.validateNewInodeNames(plan.dir, []string{edit.DstName}); err != nil {
		return plan, err
	}

	if s.tree.HasQuotas() {
		srcParent := s.tree.InodeAt(plan.src).Parent()
		return plan, s.tree.VerifyQuota(plan.dir, s.destinationQuotaDelta(plan), srcParent)
	}
	return plan, nil
}

// destinationQuotaDelta returns the quota usage that a rename adds to its destination directory:
// that of the moved subtree, minus that of any inode that it overwrites.
func (s *State) destinationQuotaDelta(plan renamePlan) (delta inode.QuotaDelta) {
	delta.NS, delta.DS = s.tree.QuotaUsage(plan.src)
	hasTypeQuota := s.tree.HasStorageTypeQuotaOnPath(plan.dir)
	if hasTypeQuota && s.tree.MovesStorageTypeUsage(s.tree.InodeAt(plan.src).Parent(), plan.dir) {
		policy := cmp.Or(s.choosePolicyAfterRename(plan), s.tree.InheritedStoragePolicy(plan.dir))
		delta.Types = s.tree.StorageTypeUsageUnderPolicy(plan.src, policy)
	}

	if plan.dst != 0 {
		ns, ds := s.tree.QuotaUsage(plan.dst)
		delta.NS, delta.DS = delta.NS-ns, delta.DS-ds
		if hasTypeQuota {
			for i, bytes := range s.tree.CurrentStorageTypeUsage(plan.dst) {
				delta.Types[i] -= bytes
			}
		}
	}
	return delta
}

// CheckRenameOverwrite returns an error unless a rename of src may replace dst. Both must exist.
func (s *State) CheckRenameOverwrite(src, dst dfs.InodeID, overwrite bool) error {
	plan := renamePlan{src: s.tree.LookupLiveInode(src), dst: s.tree.LookupLiveInode(dst)}
	// Returned directly, a nil *dfs.Error would become an error that is not nil.
	if err := s.checkRenameOverwrite(plan, overwrite); err != nil {
		return err
	}
	return nil
}

func (s *State) checkRenameOverwrite(plan renamePlan, overwrite bool) *dfs.Error {
	src, dst := s.tree.InodeAt(plan.src), s.tree.InodeAt(plan.dst)
	path := s.tree.FullPath(plan.dst)
	switch {
	case src.IsDir() != dst.IsDir():
		return dfs.Errorf(dfs.Other, "Source %s and destination %s must both be directories",
			s.tree.FullPath(plan.src), path)
	case !overwrite:
		return &dfs.Error{
			Kind: dfs.AlreadyExists,
			Path: path,
			Msg:  "rename destination " + path + " already exists",
		}
	case dst.IsDir() && dst.BlockOrChildCount() > 0:
		return dfs.Errorf(dfs.Other, "rename destination directory is not empty: %s", path)
	}
	return nil
}

// rename changes an inode's parent and name, after removing any inode that it overwrites. Its cost
// is independent of the subtree's size, unless storage type quotas must be recounted.
func (s *State) rename(edit *op.Rename) (any, error) {
	plan, err := s.validateRenameOp(edit)
	if err != nil {
		return nil, err
	}
	if plan.returnFalse || plan.isNoop {
		return &op.RenameResult{OK: !plan.returnFalse}, nil
	}
	return s.executeRename(edit, plan), nil
}

func (s *State) executeRename(edit *op.Rename, plan renamePlan) *op.RenameResult {
	result := &op.RenameResult{OK: true}
	// Remember the source's parent directory, which the rename is about to change.
	srcParent := s.tree.InodeAt(plan.src).Parent()

	if plan.dst != 0 {
		var deleted op.DeleteResult
		s.removeTree(plan.dst, &deleted)
		deleted.DedupParityGroups()
		result.Blocks = deleted.Blocks
		result.Files = deleted.Files
		result.Groups = deleted.Groups
	}

	if policy := s.choosePolicyAfterRename(plan); policy != s.tree.InodeAt(plan.src).StoragePolicy() {
		s.setRetainedPolicy(s.tree.EditInode(plan.src, inode.Update), policy)
	}

	srcPath := s.events.pathForEvent(plan.src)
	roots := s.history.snap.subtreeCounts[s.tree.InodeAt(plan.src).ID()]
	s.history.adjustSnapshottableDirCounts(srcParent, snapshottableCount{
		all:           -roots.all,
		withSnapshots: -roots.withSnapshots,
	})
	s.tree.RenameInode(plan.src, plan.dir, edit.DstName)
	s.history.adjustSnapshottableDirCounts(plan.dir, roots)
	s.history.recordRenameForSnapshots(plan.src)

	if srcPath != "" {
		s.events.recordEvent(protocol.Event{
			Kind: protocol.EventRename,
			Path: srcPath,
			Dst:  s.tree.FullPath(plan.src),
			Time: edit.Time,
		})
	}
	s.tree.AdvanceModTime(srcParent, edit.Time)
	s.tree.AdvanceModTime(plan.dir, edit.Time)
	return result
}
