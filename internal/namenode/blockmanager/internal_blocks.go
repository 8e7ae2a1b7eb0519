package blockmanager

import (
	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// The namespace stores a block group as one block, while the Manager tracks each internal block
// separately. A block group shares its ID with its internal block 0. In calls from the NameNode
// that ID means the whole group, unless the call is about one replica.

// internalBlockSource wraps a Source so that it returns internal blocks in place of block groups.
type internalBlockSource struct{ Source }

// Block returns the metadata of a replicated block or an internal block. Empty internal blocks of a
// complete block group are reported as nonexistent.
func (s internalBlockSource) Block(id dfs.BlockID) (protocol.BlockMeta, bool) {
	if !id.IsStriped() {
		return s.Source.Block(id)
	}

	meta, ok := s.Source.Block(id.Group())
	if !ok || meta.EC == nil || id.Index() >= meta.EC.TotalUnits() {
		return protocol.BlockMeta{}, false
	}

	meta.Length = meta.EC.InternalBlockLength(meta.Length, id.Index())
	meta.Replication = 1
	meta.Group = id.Group()
	return meta, meta.Length > 0 || meta.State != protocol.BlockCompleted
}

// expandToInternalBlocks appends a block group's internal blocks in index order, or b itself if it
// is replicated. For a deleted block group it appends every possible index.
func (s internalBlockSource) expandToInternalBlocks(dst []dfs.Block, b dfs.Block) []dfs.Block {
	if !b.ID.IsStriped() {
		return append(dst, b)
	}

	meta, _ := s.Source.Block(b.ID)
	for i := range dfs.MaxBlocksInGroup {
		if meta.EC == nil {
			dst = append(dst, dfs.Block{ID: b.ID + dfs.BlockID(i), GenStamp: b.GenStamp})
		} else if i < meta.EC.TotalUnits() {
			dst = append(dst, meta.EC.InternalBlock(b, i))
		}
	}
	return dst
}

// singleBlockBuffer lets expandToInternalBlocks return a replicated block without an allocation.
type singleBlockBuffer [1]dfs.Block

// locationsForBlock returns the entries of locations that apply to block id: all of them for a
// replicated block, and the one at its block index for an internal block.
func locationsForBlock[T any](id dfs.BlockID, locations []T) []T {
	if !id.IsStriped() {
		return locations
	}
	return locations[min(id.Index(), len(locations)):min(id.Index()+1, len(locations))]
}

// addStripedBitIfInternalBlock sets dfs.StripedBit in a block ID that denotes an internal block.
func (s internalBlockSource) addStripedBitIfInternalBlock(serial dfs.BlockID) dfs.BlockID {
	if _, ok := s.Block(serial | dfs.StripedBit); ok {
		return serial | dfs.StripedBit
	}
	return serial
}
