package namespace

import (
	"cmp"
	"math"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
)

// Until an import is finalized, the previous NameNode must find its blocks as it left them. The
// upgrade's restore point keeps them and their replication, and makes a truncate copy them. Two
// more rules concern their generation stamps:
//
//   - A complete block keeps its stamp, so an append starts a new block.
//   - A block that was being written may need a new stamp, for a pipeline or block recovery. After
//     a rollback it is recovered again, which fails until the previous NameNode's counter has
//     passed that stamp. So it continues that counter, instead of skipping the gap between epochs.

// IsImportedGenStamp reports whether an import is not yet finalized, and a block with the
// generation stamp belongs to it.
func (s *State) IsImportedGenStamp(stamp dfs.GenStamp) bool {
	upgrade := s.Upgrade()
	if !upgrade.Imported {
		return false
	}
	epoch := s.epochs.findEpochOfIssuedID(uint64(upgrade.NextStamp), firstGenStampOfEpoch)
	return stamp < upgrade.NextStamp || epoch != nil && uint64(stamp) < epoch.EndStamp
}

// endsInBlockFromBeforeUpgrade reports whether a rollback would need the last block of a file as it
// is.
func (s *State) endsInBlockFromBeforeUpgrade(slot uint32) bool {
	last := s.tree.LastBlockRef(slot)
	return last != 0 && s.tree.BlockAt(last).PublicID().SequenceNumber() < s.Upgrade().NextBlock
}

// raiseToImportedReplication returns the given replication factor, or the higher one that a block
// of an unfinalized import had before a concat moved it to the inode ownerID.
func (s *State) raiseToImportedReplication(replication uint16, ownerID uint64, block *inode.Block) uint16 {
	snap := &s.history.snap
	sources, ok := snap.claimants.Get(cmp.Or(snap.shadowOwner[ownerID], ownerID))
	if !ok || !s.IsImportedGenStamp(dfs.GenStamp(block.GenStamp())) {
		return replication
	}

	for _, source := range sources {
		versions, _ := snap.versions.Get(source)
		for i := range versions {
			if uint16(versions[i].layout) > replication && slices.Contains(versions[i].blocks, block.ID()) {
				replication = uint16(versions[i].layout)
			}
		}
	}
	return replication
}

// recheckConcatenatedBlocks adds the blocks to which raiseToImportedReplication may apply to
// BlocksToRecheck.
func (s *State) recheckConcatenatedBlocks() {
	for _, id := range s.history.snap.claimants.Keys() {
		s.recheckBlocksBelowReplication(id, math.MaxUint16)
	}
}

// newImportedGenStamp issues the first generation stamp of the gap after the import's epoch. If the
// import is finalized or the gap is used up, it issues an ordinary one, which is higher.
func (s *State) newImportedGenStamp() dfs.GenStamp {
	upgrade := s.Upgrade()
	epochs := append(slices.Clone(s.epochs.past), s.epochs.current) // a checkpoint may share past
	next := slices.IndexFunc(epochs, func(e Epoch) bool { return e.FirstStamp > uint64(upgrade.NextStamp) })
	if !upgrade.Imported || next < 1 || epochs[next-1].EndStamp == epochs[next].FirstStamp {
		return s.tree.NewGenStamp()
	}

	// Extend the import's epoch by one generation stamp.
	stamp := epochs[next-1].EndStamp
	epochs[next-1].EndStamp++
	s.epochs = newEpochHistoryFromList(epochs)
	return dfs.GenStamp(stamp)
}
