package raidgroup

import "redoubt/dfs"

// A parity block is as long as the longest data block of its group, so short blocks waste space.
// Groups are therefore formed from blocks of similar length if enough blocks are waiting for a
// group.

// maxLengthProbes limits how many of a DataNode's queued blocks are examined when looking for
// blocks of similar length to form a parity group.
const maxLengthProbes = 32

// longestQueuedBlockLength returns the length of the longest block waiting for a parity group. It
// examines only the first maxLengthProbes blocks of each queue in list.
func (g *Groups) longestQueuedBlockLength(list []*ungroupedBlockBucket) (longest int64) {
	for _, b := range list {
		for i := range min(b.ids.Len(), maxLengthProbes) {
			if f, ok := g.log.Block(b.ids.At(i)); ok {
				longest = max(longest, f.Length)
			}
		}
	}
	return longest
}

// moveClosestLengthBlockFirst finds the block in b, a queue of blocks waiting for a parity group,
// whose length is closest to the given one, and moves it to the front.
func (g *Groups) moveClosestLengthBlockFirst(b *ungroupedBlockBucket, length int64) {
	best, at := int64(-1), 0
	for i := range min(b.ids.Len(), maxLengthProbes) {
		f, ok := g.log.Block(b.ids.At(i))
		if !ok {
			continue
		}
		if d := max(f.Length-length, length-f.Length); best < 0 || d < best {
			best, at = d, i
		}
	}
	for range at {
		b.ids.Push(b.ids.Pop())
	}
}

// haveSimilarBlockLengths reports whether the longest block exceeds the average by at most 10 %. A
// parity block is as long as the longest data block, so with four data blocks it then adds at most
// 27.5 %.
func haveSimilarBlockLengths(blocks []dfs.Block) bool {
	var sum, longest int64
	for _, b := range blocks {
		sum += b.Length
		longest = max(longest, b.Length)
	}
	return 10*longest*int64(len(blocks)) <= 11*sum
}

func toDFSBlocks(list []selectedBlock) (blocks []dfs.Block) {
	for _, p := range list {
		blocks = append(blocks, p.block)
	}
	return blocks
}
