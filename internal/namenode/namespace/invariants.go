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
	k := invariantChecker{s: s, sum: s.tree.IncrementalDigest()}
	checkGroups := func() error { return s.groups.checkInvariants(&k.sum) }
	for _, check := range []func() error{s.tree.CheckInvariants, k.checkSnapshots, k.checkRetryCache, checkGroups} {
		if err := check(); err != nil {
			return fmt.Errorf("namespace: %w", err)
		}
	}
	k.addEpochsToDigest()
	for _, u := range s.unproven.byID.Values() {
		k.sum.Add(u.digestHash())
	}
	if k.sum.ToDigest() != s.Digest() {
		return fmt.Errorf("namespace: digest is %x, recomputed %x", s.Digest(), k.sum.ToDigest())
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
	c, age := &ic.s.retry, int64(0)
	for slot := c.all.first; slot != 0; slot = c.entries.At(slot).links[listAll].next {
		e := c.entries.At(slot)
		ic.sum.Add(e.digestHash())
		age += c.interval(e.links[listAll].prev, slot)
	}
	if age != c.age {
		return fmt.Errorf("the oldest retry cache entry is %d ms old, counted %d", age, c.age)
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
	p := &ic.s.history.snap
	ic.sum.Add(hashSnapshotCounters(p.lastNumber, p.sweepCursor))
	flagged := map[uint64]bool{}
	err = ic.checkSnapshottableDirs(flagged)
	deleting := 0
	p.snapshots.Scan(func(_ uint64, m *snapshotEntry) bool {
		ic.sum.Add(hashSnapshot(m))
		if m.deleted {
			deleting++
		}
		return true
	})
	versions := 0
	p.versions.Scan(func(id uint64, list []inodeVersion) bool {
		flagged[id] = true
		for i := range list {
			v := &list[i]
			versions++
			ic.sum.Add(hashInodeVersion(id, v))
			_, end := p.versionEnds.Get(versionEnd{until: v.until, id: id})
			_, link := p.childLinks.Get(snapshotDirEntry{dir: v.parent, name: v.name, id: id})
			if m, _ := p.snapshots.Get(v.until); !end || !link || m == nil || id >= m.nextInodeID || i > 0 && list[i-1].until >= v.until {
				err = fmt.Errorf("inode %d has an invalid version for snapshot %d", id, v.until)
			}
		}
		return err == nil
	})
	p.moved.Scan(func(id, since uint64) bool {
		flagged[id] = true
		ic.sum.Add(inode.HashRecordForDigest(inode.TagMoved, id, since, 0, 0, 0, 0))
		return true
	})
	if err == nil && len(p.byName) != p.snapshots.Len()-deleting {
		err = fmt.Errorf("%d snapshots have %d names", p.snapshots.Len()-deleting, len(p.byName))
	}
	if err == nil && (deleting != p.deleting.Len() || versions != p.versionEnds.Len()) {
		err = errors.New("the numbers of snapshots or versions do not match their counters")
	}
	if err == nil {
		err = ic.checkRetainedInodes(flagged)
	}
	return err
}

// checkSnapshottableDirs verifies the records of the snapshottable directories, hashes them into
// the recomputed namespace digest, and adds their inode IDs to wantSnapshotFlag.
func (ic *invariantChecker) checkSnapshottableDirs(wantSnapshotFlag map[uint64]bool) (err error) {
	p, subtreeCounts := &ic.s.history.snap, map[uint64]snapshottableCount{}
	p.dirs.Scan(func(id uint64, r snapshottableDir) bool {
		wantSnapshotFlag[id] = true
		for i := ic.s.tree.SlotByID(id); i != 0; i = ic.s.tree.InodeAt(i).Parent() {
			n, up := r.snapshottableDirCounts(), ic.s.tree.InodeAt(i).ID()
			subtreeCounts[up] = snapshottableCount{all: subtreeCounts[up].all + n.all, withSnapshots: subtreeCounts[up].withSnapshots + n.withSnapshots}
		}
		ic.sum.Add(hashSnapshottableDir(id, r))
		for _, n := range r.snapshots {
			if m, _ := p.snapshots.Get(n); m == nil || m.root != id || p.numberByIDPrefix[m.idPrefix] != n {
				err = fmt.Errorf("directory %d lists snapshot %d, which belongs to another directory", id, n)
			}
		}
		return err == nil
	})
	if err == nil && !maps.Equal(subtreeCounts, p.subtreeCounts) {
		err = errors.New("the number of snapshottable descendants of a directory does not match its counter")
	}
	return err
}

// checkRetainedInodes checks that a deleted inode is kept if and only if a snapshot needs it.
func (ic *invariantChecker) checkRetainedInodes(wantSnapshotFlag map[uint64]bool) (err error) {
	s, p := ic.s, &ic.s.history.snap
	shadows := map[uint64]bool{}
	p.shadowFiles.Scan(func(file, rest uint64) bool {
		shadows[rest] = true
		ic.sum.Add(inode.HashRecordForDigest(inode.TagShadowFile, file, rest, 0, 0, 0, 0))
		return true
	})
	p.claimants.Scan(func(file uint64, claimants []uint64) bool {
		for _, h := range claimants {
			ic.sum.Add(inode.HashRecordForDigest(inode.TagClaimant, file, h, 0, 0, 0, 0))
			if s.tree.SlotByID(file) == 0 || s.tree.SlotByID(h) == 0 || !p.claims[h][file] {
				err = fmt.Errorf("inode %d has a claimant %d that does not exist", file, h)
			}
		}
		return err == nil
	})
	if err != nil {
		return err
	}
	p.pruning.Scan(func(id uint64, after string) bool {
		ic.sum.Add(inode.HashRecordForDigest(inode.TagPruning, id, inode.HashString(after), 0, 0, 0, 0))
		return true
	})
	p.truncateSources.Scan(func(file, source uint64) bool {
		ic.sum.Add(inode.HashRecordForDigest(inode.TagTruncateSource, file, source, 0, 0, 0, 0))
		return true
	})
	p.window.deletedAt.Scan(func(id, at uint64) bool {
		ic.sum.Add(inode.HashRecordForDigest(inode.TagWindowDelete, id, at, 0, 0, 0, 0))
		_, ok := p.window.deletesByTxID.Get(versionEnd{until: at, id: id})
		if !ok || id < sealedKeyBit && !s.tree.InodeAt(s.tree.SlotByID(id)).HasFlag(inode.FlagDetached) {
			err = fmt.Errorf("inode %d is marked as deleted but is still in the tree", id)
		}
		return err == nil
	})
	if err != nil {
		return err
	}
	for i := range s.tree.AllInodeSlots() {
		in := s.tree.InodeAt(i)
		if in.HasFlag(inode.FlagSnapshot) != wantSnapshotFlag[in.ID()] {
			return fmt.Errorf("inode %d: its snapshot flag is wrong", in.ID())
		}
		if !in.IsDeletedButRetained() {
			continue
		}
		_, inWindow := p.window.deletedAt.Get(in.ID())
		if _, ok := p.versions.Get(in.ID()); !inWindow && ok == shadows[in.ID()] {
			return fmt.Errorf("inode %d is retained for no snapshot", in.ID())
		}
	}
	return err
}
