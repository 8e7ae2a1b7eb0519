package lease

import (
	"maps"
	"slices"
	"sync"
	"time"

	"redoubt/dfs"
)

// A block is committed when its writer asks for the next one or closes the file, which fixes its
// length. It is complete once it also has enough replicas. Usually the next addBlock or the close
// completes it, in an edit that is logged anyway.
//
// A slow writer may not return for hours, and the block manager repairs only complete blocks. A
// block that stays committed for too long is therefore completed by an edit of its own.

// committedBlockTimeout is how long a block may stay COMMITTED before the NameNode writes an edit
// just to make it COMPLETE. Lease recovery waits equally long for the block's replicas to be
// reported.
const committedBlockTimeout = 10 * time.Second

// CommittedBlocks tracks committed blocks that may not be complete. It is safe for concurrent use.
type CommittedBlocks struct {
	mu     sync.Mutex
	blocks map[dfs.BlockID]committedBlock
}

type committedBlock struct {
	since time.Time
	// replicated is set once the block has had its minimum of replicas. HDFS completes a block at
	// that moment, so it counts as complete even if the replicas are lost afterwards.
	replicated bool
}

// RecordCommitted records a committed block. It returns whether the block has ever had its minimum
// of replicas, and whether it was committed so long ago that no more block reports are expected.
func (c *CommittedBlocks) RecordCommitted(
	id dfs.BlockID, hasMinReplicas bool, now time.Time,
) (replicated, overdue bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.blocks == nil {
		c.blocks = map[dfs.BlockID]committedBlock{}
	}

	block, ok := c.blocks[id]
	if !ok {
		block.since = now
	}
	block.replicated = block.replicated || hasMinReplicas
	c.blocks[id] = block
	return block.replicated, now.Sub(block.since) >= committedBlockTimeout
}

// Remove drops a block that is complete or deleted.
func (c *CommittedBlocks) Remove(id dfs.BlockID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.blocks, id)
}

// List returns the IDs of the tracked committed blocks in ascending order.
func (c *CommittedBlocks) List() []dfs.BlockID {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Sorted(maps.Keys(c.blocks))
}
