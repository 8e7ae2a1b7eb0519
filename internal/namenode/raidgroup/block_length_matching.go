package raidgroup

import "redoubt/dfs"

// A parity block is as long as the longest data block of its group, so short blocks waste space.
// Groups are therefore formed from blocks of similar length if enough blocks are waiting for a
// group.

// maxLengthProbes limits how many of a DataNode's queued blocks are examined when looking for
// blocks of similar length to form a parity group.
const maxLengthProbes = 32

// longestQueuedBlockLength returns the length of the longest block waiting for a parity group. It
// examines only the first maxLengthProbes blocks of each bucket.
func (g *Groups) longestQueuedBlockLength(buckets []*ungroupedBlockBucket) (longest int64) {
	for _, bucket := range buckets {
		for i := range min(bucket.ids.Len(), maxLengthProbes) {
			if meta, ok := g.log.Block(bucket.ids.At(i)); ok {
				longest = max(longest, meta.Length)
			}
		}
	}
	return longest
}

// moveClosestLengthBlockFirst finds the block in bucket whose length is closest to the given one,
// and moves it to the front.
func (g *Groups) moveClosestLengthBlockFirst(bucket *ungroupedBlockBucket, length int64) {
	bestDistance := int64(-1)
	bestIndex := 0
	for i := range min(bucket.ids.Len(), maxLengthProbes) {
		meta, ok := g.log.Block(bucket.ids.At(i))
		if !ok {
			continue
		}
		distance := max(meta.Length-length, length-meta.Length)
		if bestDistance < 0 || distance < bestDistance {
			bestDistance = distance
			bestIndex = i
		}
	}

	for range bestIndex {
		bucket.ids.Push(bucket.ids.Pop())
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

func toDFSBlocks(selected []selectedBlock) (blocks []dfs.Block) {
	for _, b := range selected {
		blocks = append(blocks, b.block)
	}
	return blocks
}
