package namespace

import (
	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
)

// OpenConcatTargetError returns the error for a concat to a file that is being written.
func OpenConcatTargetError(path string) error {
	return dfs.Errorf(dfs.IllegalArgument, "concat: target file %s is under construction", path)
}

// checkConcat validates a concat and returns the inode slots of the target and source files. The
// restrictions and error messages match HDFS.
func (s *State) checkConcat(o *op.Concat) (target uint32, sources []uint32, err error) {
	if target, err = s.resolveIfStillAuthorized(o.Target, o.Auth); err != nil {
		return 0, nil, err
	}
	t := s.tree.InodeAt(target)
	path := s.tree.FullPath(target)
	if !t.IsFile() {
		return 0, nil, &dfs.Error{Kind: dfs.NotFound, Path: path, Msg: "Path is not a file: " + path}
	}
	if t.HasFlag(inode.FlagOpen) {
		return 0, nil, OpenConcatTargetError(path)
	}
	seen := map[uint32]bool{}
	g := inode.QuotaDelta{}
	for _, id := range o.Sources {
		i := s.tree.LookupLiveInode(id)
		if i == 0 {
			return 0, nil, errConflict
		}
		in := s.tree.InodeAt(i)
		src := s.tree.FullPath(i)
		switch {
		case !in.IsFile():
			return 0, nil, &dfs.Error{Kind: dfs.NotFound, Path: src, Msg: "Path is not a file: " + src}
		case in.Parent() != t.Parent():
			return 0, nil, dfs.Errorf(dfs.IllegalArgument, "Source file %s is not in the same directory with the target %s", src, path)
		case s.history.snap.snapshots.Len() > 0 && s.history.isNeededForSnapshotOrRollback(in.ID()) &&
			(s.history.snap.window.pointCount == 0 || s.history.isInDirSnapshot(i)):
			return 0, nil, snapshotError("Concat: the source file %s is in snapshot", src)
		case i == target:
			return 0, nil, dfs.Errorf(dfs.IllegalArgument, "concat: the src file %s is the same with the target file %s", src, path)
		case in.HasFlag(inode.FlagOpen) || in.BlockOrChildCount() == 0:
			return 0, nil, dfs.Errorf(dfs.IllegalArgument, "concat: source file %s is invalid or empty or underConstruction", src)
		case in.BlockSize() > t.BlockSize():
			return 0, nil, dfs.Errorf(
				dfs.IllegalArgument,
				"concat: source file %s has preferred block size %d which is greater than the target file's preferred block size %d",
				src,
				in.BlockSize(),
				t.BlockSize(),
			)
		case s.tree.ECPolicies().PolicyForRedundancy(in.Redundancy()) != s.tree.ECPolicies().PolicyForRedundancy(t.Redundancy()):
			return 0, nil, dfs.Errorf(dfs.IllegalArgument, "Source file %s and target file %s have different erasure coding policy", src, path)
		case seen[i]:
			return 0, nil, dfs.Errorf(dfs.IllegalArgument, "concat: at least two of the source files are the same")
		}
		seen[i] = true
		sources = append(sources, i)
		g.DS += in.Size() * (int64(t.Replication()) - int64(in.Replication()))
		if s.tree.HasStorageTypeQuotas() {
			inode.AddFileStorageTypeUsage(&g.Types, s.tree.InheritedStoragePolicy(target), s.tree.FileBytesPerReplica(i), t.Redundancy())
			inode.AddFileStorageTypeUsage(&g.Types, s.tree.InheritedStoragePolicy(i), -s.tree.FileBytesPerReplica(i), in.Redundancy())
		}
	}
	if len(sources) == 0 {
		return 0, nil, dfs.Errorf(dfs.RuntimeIllegal, "No sources given")
	}
	return target, sources, s.tree.VerifyQuota(t.Parent(), g, 0)
}

// concat links the sources' blocks to the end of the target's block list. It copies no data.
func (s *State) concat(o *op.Concat) (any, error) {
	target, sources, err := s.checkConcat(o)
	if err != nil {
		return nil, err
	}
	s.concatFiles(target, sources, o.Time)
	return &op.BlockChange{File: o.Target, Changed: true}, nil
}

func (s *State) concatFiles(target uint32, sources []uint32, timeMillis int64) {
	parent := s.tree.InodeAt(target).Parent()
	e := s.tree.EditInode(target, inode.Update)
	path := s.events.pathForEvent(target)
	s.events.recordEvent(protocol.Event{Kind: protocol.EventAppend, Path: path})
	for _, i := range sources {
		s.events.recordUnlinkEvent(i, timeMillis)
		retain := s.history.snap.snapshots.Len() > 0 && s.history.isNeededForSnapshotOrRollback(s.tree.InodeAt(i).ID())
		s.tree.DetachInode(i)
		if retain {
			s.history.copyBlockListForSnapshots(i)
			s.history.sealLastBlockIfItBecomesShort(i, target)
		}
		s.unproven.moveUnprovenBlocks(dfs.InodeID(s.tree.InodeAt(i).ID()), dfs.InodeID(s.tree.InodeAt(target).ID()), s.tree.InodeAt(target).Size())
		// Detach the blocks first, so that they are not freed with the source.
		e.LinkBlocks(s.tree.EditInode(i, inode.Unversioned).UnlinkAllBlocks()...)
		if retain {
			s.history.retainConcatSourceForSnapshots(i, target)
		} else {
			s.freeInode(i)
		}
	}
	e.SetModTime(timeMillis)
	s.tree.AdvanceModTime(parent, timeMillis)
	s.events.recordEvent(
		protocol.Event{Kind: protocol.EventClose, Path: path, Size: -1, Time: timeMillis},
	) // as in HDFS, a concat's close event has no file size
}
