package namespace

import (
	"cmp"
	"iter"
	"math/bits"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/ordered"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/blockrecovery"
	"redoubt/internal/protocol/feature"
)

// checkBeginRecovery validates the start of a lease recovery and returns the file's inode slot.
func (s *State) checkBeginRecovery(edit *op.BeginRecovery) (uint32, error) {
	if s.tree.Counters().NextGenStamp > inode.MaxGenStamp {
		return 0, dfs.Errorf(dfs.Other, "generation stamps are exhausted")
	}
	return s.checkReassignLease(&op.ReassignLease{File: edit.File, OldHolder: edit.OldHolder})
}

// beginRecovery fences the writer, whose later calls fail with LeaseExpired, and returns the new
// recovery ID.
func (s *State) beginRecovery(edit *op.BeginRecovery) (any, error) {
	file, err := s.checkBeginRecovery(edit)
	if err != nil {
		return nil, err
	}

	var id dfs.GenStamp
	last := s.tree.LastBlockRef(file)
	if last != 0 && s.IsImportedGenStamp(s.tree.BlockAt(last).ToDFSBlock().GenStamp) {
		id = s.newImportedGenStamp()
	} else {
		id = s.tree.NewGenStamp()
	}

	editor := s.tree.EditInode(file, inode.Unversioned)
	editor.ReassignLease(RecoveryHolder)
	editor.SetRecoveryID(id)
	return id, nil
}

// checkRecoveryIsCurrent returns an error unless id is the latest recovery of a file's last block
// b. The first recovery of a truncate gets its ID from the truncate, and not from BeginRecovery.
func (s *State) checkRecoveryIsCurrent(file *inode.Inode, b *inode.Block, id dfs.GenStamp) error {
	latest := s.tree.RecoveryID(file)
	isFirstOfTruncate := latest == 0 && b.State() == protocol.BlockUnderRecovery &&
		uint64(id) >= b.GenStamp()
	if id == latest || isFirstOfTruncate {
		return nil
	}
	return dfs.Errorf(dfs.Other, "recovery %d of %s is not the most recent one", id, b.ToDFSBlock())
}

// UnprovenBlock records that lease recovery closed a file without hearing from a member of the
// pipeline that may have more acknowledged bytes. It is also the record of SectionUnproven.
type UnprovenBlock struct {
	ID     dfs.BlockID // the file no longer has this block if no member had any of its bytes
	File   dfs.InodeID
	Offset int64 // the block's offset in the file at the time of the recovery
	Length int64 // bytes of the block that the recovery found
	// GenStamp is the block's generation stamp before the recovery.
	GenStamp   dfs.GenStamp
	RecoveryID dfs.GenStamp
	// Awaited lists the members that have missed the recovery. It is empty if they are unknown, or
	// once the length is accepted.
	Awaited []blockrecovery.Member
	// Accepted is set once no member is awaited. The record then only protects a longer replica
	// that returns after all, as from a disk that was thought lost.
	Accepted bool
}

// IsLongerReplica reports whether replica r has missed the recovery, and has bytes that the file
// lacks.
func (u *UnprovenBlock) IsLongerReplica(r dfs.Block) bool {
	return r.GenStamp >= u.GenStamp && r.GenStamp < u.RecoveryID && r.Length > u.Length
}

func (u *UnprovenBlock) encodeOrDecode(c *op.Coder) {
	hasMembers := c.EncodeOrDecodeLenWithOptional(6, u.Accepted || len(u.Awaited) > 0)
	op.EncodeOrDecodeUint(c, &u.ID)
	op.EncodeOrDecodeUint(c, &u.File)
	op.EncodeOrDecodeInt(c, &u.Offset)
	op.EncodeOrDecodeInt(c, &u.Length)
	op.EncodeOrDecodeUint(c, &u.GenStamp)
	op.EncodeOrDecodeUint(c, &u.RecoveryID)
	if hasMembers {
		op.EncodeOrDecodePipeline(c, &u.Awaited)
		u.Accepted = len(u.Awaited) == 0
	}
}

func (u *UnprovenBlock) digestHash() inode.SetHash {
	recovery := inode.HashPipeline(uint64(u.RecoveryID), u.Awaited)
	if u.Accepted {
		recovery = ^recovery
	}
	return inode.HashRecordForDigest(inode.TagUnproven, uint64(u.ID), uint64(u.File), uint64(u.Offset),
		uint64(u.Length), uint64(u.GenStamp), recovery)
}

// unprovenBlocks is the table of blocks whose length is unproven. It is small, so
// deleting a file does not touch it. Queries skip the records of deleted files instead.
type unprovenBlocks struct {
	byID   ordered.Map[dfs.BlockID, UnprovenBlock]
	byFile map[dfs.InodeID][]dfs.BlockID
	sum    inode.SetHash
}

func newUnprovenBlocks() unprovenBlocks {
	return unprovenBlocks{
		byID:   ordered.NewMap[dfs.BlockID, UnprovenBlock](),
		byFile: map[dfs.InodeID][]dfs.BlockID{},
	}
}

func (t *unprovenBlocks) put(record UnprovenBlock) {
	t.remove(record.ID)
	record.Awaited = inode.ClonePipeline(record.Awaited)
	t.byID.Set(record.ID, record)
	t.byFile[record.File] = append(t.byFile[record.File], record.ID)
	t.sum.Add(record.digestHash())
}

func (t *unprovenBlocks) remove(id dfs.BlockID) {
	record, ok := t.byID.Delete(id)
	if !ok {
		return
	}

	t.sum.Sub(record.digestHash())
	isRemoved := func(other dfs.BlockID) bool { return other == id }
	t.byFile[record.File] = slices.DeleteFunc(t.byFile[record.File], isRemoved)
	if len(t.byFile[record.File]) == 0 {
		delete(t.byFile, record.File)
	}
}

func (t *unprovenBlocks) acceptLength(edit *op.AcceptLength) {
	if edit.Recovery == 0 {
		t.remove(edit.Block)
	} else if u, ok := t.byID.Get(edit.Block); ok && u.RecoveryID == edit.Recovery {
		u.Awaited, u.Accepted = nil, true
		t.put(u)
	}
}

// wasOpenAtUpgradeRollback reports whether b is under construction, with a generation stamp from
// before the last rollback of an upgrade. The discarded edits may include an unproven recovery of
// b. Copies of its result then stand in for the members' own replicas, so their agreement is no
// proof.
func (s *State) wasOpenAtUpgradeRollback(b *inode.Block) bool {
	_, rolledBack := s.EndedUpgrades()
	if rolledBack == 0 || s.FeatureLevel() < feature.RollbackRecoveries {
		return false
	}
	if b.State() != protocol.BlockUnderConstruction || b.PublicID().IsStriped() {
		return false
	}

	epoch := s.epochs.findEpochOfIssuedID(b.GenStamp(), firstGenStampOfEpoch)
	return epoch == nil || epoch.Began <= rolledBack
}

// recordUnprovenBlock protects the replicas of a file's last block that are longer than the
// recovery has found. Unless the edit is unproven, the record awaits no member. Whenever the table
// has doubled, the records of deleted files are dropped.
func (s *State) recordUnprovenBlock(file *inode.Inode, block *inode.Block, edit *op.CommitSync) {
	sizeIsPowerOfTwo := bits.OnesCount(uint(s.unproven.byID.Len())) == 1
	if sizeIsPowerOfTwo {
		for _, id := range s.unproven.byID.Keys() {
			if _, ok := s.LookupUnprovenBlock(id); !ok {
				s.unproven.remove(id)
			}
		}
	}

	record := UnprovenBlock{
		ID:         block.PublicID(),
		File:       dfs.InodeID(file.ID()),
		Offset:     file.Size() - block.Size(),
		GenStamp:   dfs.GenStamp(block.GenStamp()),
		RecoveryID: edit.Recovery,
		Awaited:    edit.Awaited,
		Accepted:   !edit.Unproven,
	}
	if !edit.Remove && edit.GenStamp == edit.Recovery { // otherwise no replica took part in the recovery
		record.Length = edit.Length
	}

	// A block has one record, which must go on protecting the replicas that missed an earlier
	// recovery. Only a new unproven length replaces an accepted one.
	earlier, hasEarlier := s.unproven.byID.Get(record.ID)
	if hasEarlier && (!earlier.Accepted || record.Accepted) {
		record.GenStamp, record.Length = earlier.GenStamp, min(record.Length, earlier.Length)
		record.Awaited, record.Accepted = slices.Concat(earlier.Awaited, edit.Awaited), earlier.Accepted
		// An empty list can stand for unknown members, and the union is then unknown too.
		if len(earlier.Awaited) == 0 || (edit.Unproven && len(edit.Awaited) == 0) {
			record.Awaited = nil
		}
	}
	s.unproven.put(record)
}

// LookupUnprovenBlock returns the record of a block whose length is unproven.
func (s *State) LookupUnprovenBlock(id dfs.BlockID) (UnprovenBlock, bool) {
	u, ok := s.unproven.byID.Get(id)
	return u, ok && (s.tree.LookupBlockRef(id) != 0 || s.lookupLiveOrSnapshotFile(u.File) != 0)
}

// UnprovenBlocks returns the records of the blocks whose ID is at least from, in ID order.
func (s *State) UnprovenBlocks(from dfs.BlockID) iter.Seq[UnprovenBlock] {
	return func(yield func(UnprovenBlock) bool) {
		s.unproven.byID.Ascend(from, func(id dfs.BlockID, _ UnprovenBlock) bool {
			u, ok := s.LookupUnprovenBlock(id)
			return !ok || yield(u)
		})
	}
}

// ListUnprovenBlocks returns the blocks that lease recoveries of a file have left with an unproven
// length, in ID order.
func (s *State) ListUnprovenBlocks(file dfs.InodeID) (list []UnprovenBlock) {
	for _, id := range s.unproven.byFile[file] {
		u, _ := s.unproven.byID.Get(id)
		list = append(list, u)
	}
	slices.SortFunc(list, func(a, b UnprovenBlock) int { return cmp.Compare(a.ID, b.ID) })
	return list
}

// moveUnprovenBlocks assigns the records of a file to the file that a concat has appended it to.
// offset is where its bytes begin there.
func (t *unprovenBlocks) moveUnprovenBlocks(from, to dfs.InodeID, offset int64) {
	for _, id := range slices.Clone(t.byFile[from]) {
		u, _ := t.byID.Get(id)
		u.File, u.Offset = to, u.Offset+offset
		t.put(u)
	}
}

func (v *CheckpointView) writeUnprovenBlocks(emit op.ChunkEmitter) error {
	chunks := op.ChunkWriter{Emit: emit}
	for _, u := range v.unproven.Values() {
		u.encodeOrDecode(&chunks.Coder)
		chunks.EndRecord()
	}
	chunks.Flush()
	return chunks.Err
}

func (s *State) loadUnprovenBlocks(src dfs.SectionSource) error {
	return loadImageSections(src, func(r any) error {
		u := r.(*UnprovenBlock)
		if _, isRepeated := s.unproven.byID.Get(u.ID); isRepeated {
			return inode.CorruptImageError("a second record of the unproven length of %s", u.ID)
		}
		s.unproven.put(*u)
		return nil
	}, SectionUnproven)
}
