package namespace

import (
	"errors"
	"fmt"
	"maps"

	"redoubt/internal/namenode/namespace/inode"
)

// CheckInvariants recomputes the digest, all counters and all links, and returns the first
// inconsistency. It visits the whole state, so it suits only tests, tools and checkpoints of small
// trees.
//
// Everything stored redundantly for speed belongs here: the digest, subtree counters, quotas,
// indexes, circular lists and reference counts.
func (s *State) CheckInvariants() error {
	checker := invariantChecker{s: s, sum: s.tree.IncrementalDigest()}
	checkGroups := func() error { return s.groups.checkInvariants(&checker.sum) }
	checks := []func() error{
		s.tree.CheckInvariants,
		checker.checkSnapshots,
		checker.checkRetryCache,
		checkGroups,
	}
	for _, check := range checks {
		if err := check(); err != nil {
			return fmt.Errorf("namespace: %w", err)
		}
	}

	checker.addEpochsToDigest()
	for _, u := range s.unproven.byID.Values() {
		checker.sum.Add(u.digestHash())
	}
	if checker.sum.ToDigest() != s.Digest() {
		return fmt.Errorf("namespace: digest is %x, recomputed %x", s.Digest(), checker.sum.ToDigest())
	}
	return nil
}

// invariantChecker recomputes the hashes and indexes of the state outside the inode tree, such as
// snapshots and the retry cache, to compare them with the stored ones.
type invariantChecker struct {
	s   *State
	sum inode.SetHash
}

func (ic *invariantChecker) checkRetryCache() error {
	cache, age := &ic.s.retry, int64(0)
	for slot := cache.all.first; slot != 0; slot = cache.entries.At(slot).links[listAll].next {
		entry := cache.entries.At(slot)
		ic.sum.Add(entry.digestHash())
		age += cache.interval(entry.links[listAll].prev, slot)
	}

	if age != cache.age {
		return fmt.Errorf("the oldest retry cache entry is %d ms old, counted %d", age, cache.age)
	}
	return nil
}

// addEpochsToDigest hashes all epochs into the recomputed namespace digest. An epoch is the range
// of IDs that were issued between two NameNode startups.
func (ic *invariantChecker) addEpochsToDigest() {
	for i := range ic.s.epochs.past {
		ic.sum.Add(hashEpoch(&ic.s.epochs.past[i]))
	}
	ic.sum.Add(hashEpoch(&ic.s.epochs.current))
}

// checkSnapshots adds the snapshot records to the recomputed digest, and checks their indexes and
// the deleted inodes that are kept for snapshots.
func (ic *invariantChecker) checkSnapshots() (err error) {
	tables := &ic.s.history.snap
	ic.sum.Add(hashSnapshotCounters(tables.lastNumber, tables.sweepCursor))
	wantSnapshotFlag := map[uint64]bool{}
	err = ic.checkSnapshottableDirs(wantSnapshotFlag)

	numDeleting := 0
	tables.snapshots.Scan(func(_ uint64, snapshot *snapshotEntry) bool {
		ic.sum.Add(hashSnapshot(snapshot))
		if snapshot.deleted {
			numDeleting++
		}
		return true
	})

	numVersions := 0
	tables.versions.Scan(func(id uint64, list []inodeVersion) bool {
		wantSnapshotFlag[id] = true
		for i := range list {
			version := &list[i]
			numVersions++
			ic.sum.Add(hashInodeVersion(id, version))

			_, hasEnd := tables.versionEnds.Get(versionEnd{until: version.until, id: id})
			link := snapshotDirEntry{dir: version.parent, name: version.name, id: id}
			_, hasLink := tables.childLinks.Get(link)
			snapshot, _ := tables.snapshots.Get(version.until)
			isInSnapshot := snapshot != nil && id < snapshot.nextInodeID
			isInOrder := i == 0 || list[i-1].until < version.until
			if !hasEnd || !hasLink || !isInSnapshot || !isInOrder {
				err = fmt.Errorf("inode %d has an invalid version for snapshot %d", id, version.until)
			}
		}
		return err == nil
	})

	tables.moved.Scan(func(id, since uint64) bool {
		wantSnapshotFlag[id] = true
		ic.sum.Add(inode.HashRecordForDigest(inode.TagMoved, id, since, 0, 0, 0, 0))
		return true
	})

	if err == nil && len(tables.byName) != tables.snapshots.Len()-numDeleting {
		err = fmt.Errorf("%d snapshots have %d names", tables.snapshots.Len()-numDeleting, len(tables.byName))
	}
	if err == nil && (numDeleting != tables.deleting.Len() || numVersions != tables.versionEnds.Len()) {
		err = errors.New("the numbers of snapshots or versions do not match their counters")
	}
	if err == nil {
		err = ic.checkRetainedInodes(wantSnapshotFlag)
	}
	return err
}

// checkSnapshottableDirs verifies the records of the snapshottable directories, hashes them into
// the recomputed namespace digest, and adds their inode IDs to wantSnapshotFlag.
func (ic *invariantChecker) checkSnapshottableDirs(wantSnapshotFlag map[uint64]bool) (err error) {
	tables, subtreeCounts := &ic.s.history.snap, map[uint64]snapshottableCount{}
	tables.dirs.Scan(func(id uint64, dir snapshottableDir) bool {
		wantSnapshotFlag[id] = true
		for slot := ic.s.tree.SlotByID(id); slot != 0; slot = ic.s.tree.InodeAt(slot).Parent() {
			counts, ancestor := dir.snapshottableDirCounts(), ic.s.tree.InodeAt(slot).ID()
			subtreeCounts[ancestor] = snapshottableCount{
				all:           subtreeCounts[ancestor].all + counts.all,
				withSnapshots: subtreeCounts[ancestor].withSnapshots + counts.withSnapshots,
			}
		}

		ic.sum.Add(hashSnapshottableDir(id, dir))
		for _, number := range dir.snapshots {
			snapshot, _ := tables.snapshots.Get(number)
			if snapshot == nil || snapshot.root != id ||
				tables.numberByIDPrefix[snapshot.idPrefix] != number {
				err = fmt.Errorf("directory %d lists snapshot %d, which belongs to another directory",
					id, number)
			}
		}
		return err == nil
	})

	if err == nil && !maps.Equal(subtreeCounts, tables.subtreeCounts) {
		err = errors.New("the number of snapshottable descendants of a directory does not match its counter")
	}
	return err
}

// checkRetainedInodes checks that a deleted inode is kept if and only if a snapshot needs it.
func (ic *invariantChecker) checkRetainedInodes(wantSnapshotFlag map[uint64]bool) (err error) {
	s, tables := ic.s, &ic.s.history.snap

	shadows := map[uint64]bool{}
	tables.shadowFiles.Scan(func(file, shadow uint64) bool {
		shadows[shadow] = true
		ic.sum.Add(inode.HashRecordForDigest(inode.TagShadowFile, file, shadow, 0, 0, 0, 0))
		return true
	})
	tables.claimants.Scan(func(file uint64, claimants []uint64) bool {
		for _, claimant := range claimants {
			ic.sum.Add(inode.HashRecordForDigest(inode.TagClaimant, file, claimant, 0, 0, 0, 0))
			if s.tree.SlotByID(file) == 0 || s.tree.SlotByID(claimant) == 0 ||
				!tables.claims[claimant][file] {
				err = fmt.Errorf("inode %d has a claimant %d that does not exist", file, claimant)
			}
		}
		return err == nil
	})
	if err != nil {
		return err
	}

	tables.pruning.Scan(func(id uint64, after string) bool {
		ic.sum.Add(inode.HashRecordForDigest(inode.TagPruning, id, inode.HashString(after), 0, 0, 0, 0))
		return true
	})
	tables.truncateSources.Scan(func(file, source uint64) bool {
		ic.sum.Add(inode.HashRecordForDigest(inode.TagTruncateSource, file, source, 0, 0, 0, 0))
		return true
	})
	tables.window.deletedAt.Scan(func(id, at uint64) bool {
		ic.sum.Add(inode.HashRecordForDigest(inode.TagWindowDelete, id, at, 0, 0, 0, 0))
		_, ok := tables.window.deletesByTxID.Get(versionEnd{until: at, id: id})
		isInode := id < sealedKeyBit
		if !ok || (isInode && !s.tree.InodeAt(s.tree.SlotByID(id)).HasFlag(inode.FlagDetached)) {
			err = fmt.Errorf("inode %d is marked as deleted but is still in the tree", id)
		}
		return err == nil
	})
	if err != nil {
		return err
	}

	for slot := range s.tree.AllInodeSlots() {
		node := s.tree.InodeAt(slot)
		if node.HasFlag(inode.FlagSnapshot) != wantSnapshotFlag[node.ID()] {
			return fmt.Errorf("inode %d: its snapshot flag is wrong", node.ID())
		}
		if !node.IsDeletedButRetained() {
			continue
		}

		// Outside the history window, a retained inode either has versions or is a shadow file.
		_, inWindow := tables.window.deletedAt.Get(node.ID())
		_, hasVersions := tables.versions.Get(node.ID())
		if !inWindow && hasVersions == shadows[node.ID()] {
			return fmt.Errorf("inode %d is retained for no snapshot", node.ID())
		}
	}
	return err
}
