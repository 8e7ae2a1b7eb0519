package client

import (
	"fmt"
	"sync"

	"redoubt/dfs"
	"redoubt/internal/wire/datatransfer"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
)

// blockGroupWriter writes one block group, like DFSStripedOutputStream in HDFS. Each internal block
// has a pipeline of one DataNode. A failed internal block is dropped, and the NameNode reconstructs
// it once the group is complete. The write survives as many failures as there are parity blocks.
// After each failure:
//
//  1. It waits until the other blocks are fully acknowledged, so nothing is ever resent.
//  2. It gets a new generation stamp (updateBlockForPipeline) and reopens each pipeline with it.
//  3. It reports the remaining blocks (updatePipeline), which makes the dropped ones stale.
type blockGroupWriter struct {
	settings *writeSettings
	ec       *stripeLayout
	pool     string
	block    dfs.Block           // the block group; Length counts the data written so far
	writers  []*blockWriter      // internal block writers by block index; nil if unassigned or failed
	failed   []*dfs.DataNodeInfo // DataNodes of the failed internal blocks
	cause    error               // most recent internal block failure
	// id and locs never change, so watchdogs may read them.
	id   dfs.BlockID
	locs []dfs.ReplicaLoc

	mu sync.Mutex
	// lost has the DataNodes whose internal blocks have failed, or that a watchdog has given up on.
	lost []*dfs.DataNodeInfo
}

func newBlockGroupWriter(
	settings *writeSettings, ec *stripeLayout, group *dfs.LocatedBlock,
) *blockGroupWriter {
	g := &blockGroupWriter{
		settings: settings,
		ec:       ec,
		pool:     group.PoolID,
		block:    group.Block,
		writers:  make([]*blockWriter, ec.TotalUnits()),
		id:       group.ID,
		locs:     group.Locs,
	}

	for i, index := range group.Indices {
		if i < len(group.Locs) && int(index) < len(g.writers) {
			block := internalBlockAtLocation(ec.ECPolicy, group, i)
			g.writers[index] = &blockWriter{
				settings: settings,
				ref:      blockRefWithToken(block),
				nodes:    block.Locs,
				group:    g,
				stage:    datatransfer.StageSetupCreate,
			}
		}
	}
	return g
}

// internalBlockHasData reports whether an internal block is non-empty, and so needs a pipeline.
func (g *blockGroupWriter) internalBlockHasData(index int) bool {
	return g.ec.InternalBlockLength(g.block.Length, index) > 0
}

// forEachInternalBlockWriter calls the given function in parallel for each non-empty internal
// block. An internal block for which it fails is dropped from the write. The result reports whether
// any was dropped.
func (g *blockGroupWriter) forEachInternalBlockWriter(
	step func(index int, writer *blockWriter) error,
) (dropped bool) {
	var errs [dfs.MaxBlocksInGroup]error
	var wg sync.WaitGroup
	for i, writer := range g.writers {
		if writer != nil && g.internalBlockHasData(i) {
			wg.Go(func() {
				errs[i] = step(i, writer)
				if errs[i] != nil {
					g.mu.Lock()
					defer g.mu.Unlock()
					g.lost = append(g.lost, writer.nodes[0].Node)
				}
			})
		}
	}
	wg.Wait()

	for i, writer := range g.writers {
		if errs[i] != nil {
			writer.abandon()
			g.writers[i] = nil
			g.failed = append(g.failed, writer.nodes[0].Node)
			g.cause = errs[i]
			dropped = true
		}
	}
	return dropped
}

// checkEnoughInternalBlocksRemain returns an error if more internal blocks have failed than there
// are parity blocks, or if the write was canceled.
func (g *blockGroupWriter) checkEnoughInternalBlocksRemain() error {
	var lost []int
	for i, writer := range g.writers {
		if writer == nil && g.internalBlockHasData(i) {
			lost = append(lost, i)
		}
	}
	if len(lost) <= g.ec.Parity {
		return g.settings.ctx.Err()
	}

	msg := fmt.Sprintf(
		"Failed: the number of failed blocks = %d > the number of parity blocks = %d. "+
			"The internal blocks %v of %s in %s are lost%s",
		len(lost), g.ec.Parity, lost, g.block, g.settings.path, formatMissingBlockCause(g.cause))
	return &dfs.Error{Op: "write", Path: g.settings.path, Kind: dfs.Unavailable, Err: g.cause, Msg: msg}
}

// encodeAndWriteStripes computes parity for a batch of stripes and sends all cells to the
// DataNodes. If endGroup is set, it also finishes the block group. Only that last batch may be
// empty or end in a partial stripe.
func (g *blockGroupWriter) encodeAndWriteStripes(batch *stripeBatch, endGroup bool) error {
	parts := make([][]byte, len(g.writers))
	for i := range parts {
		parts[i] = batch.internalBlockBuffer(i, batch.internalBlockRange(i))
	}
	if err := g.ec.code.Encode(parts); err != nil {
		return err
	}

	isFirstBatch := g.block.Length == 0
	g.block.Length = batch.to - batch.groupOffset
	if isFirstBatch && endGroup && len(parts[0]) <= g.settings.c.cfg.Write.SmallBlockSize {
		g.forEachInternalBlockWriter(func(i int, writer *blockWriter) error {
			_, err := writer.sendBlockInOneMessage(parts[i])
			return err
		})
		return g.checkEnoughInternalBlocksRemain()
	}

	dropped := g.forEachInternalBlockWriter(func(i int, writer *blockWriter) error {
		return writer.sendCells(parts[i], endGroup)
	})
	if dropped {
		if err := g.bumpGenStamp(); err != nil {
			return err
		}
	}

	if endGroup {
		// If an internal block fails to finish, the group needs no new generation stamp: all data
		// has been sent, and the NameNode counts only finalized internal blocks.
		g.forEachInternalBlockWriter(func(_ int, writer *blockWriter) error { return writer.finishBlock() })
	}
	return g.checkEnoughInternalBlocksRemain()
}

// sendCells sends p as the next bytes of an internal block, leaving nothing buffered. If waitForAck
// is set, it waits until the DataNode has acknowledged them.
func (b *blockWriter) sendCells(p []byte, waitForAck bool) error {
	if b.stage == datatransfer.StageSetupCreate {
		if _, err := b.openPipeline(b.ref.GenStamp, b.stage); err != nil {
			return err
		}
		b.stage = datatransfer.StageStreaming
	}

	_, err := b.write(p)
	if err == nil && b.cur != nil {
		err = b.sendCurrentPacket(false)
	}
	if err == nil && waitForAck {
		err = b.waitForAcks()
	}
	return err
}

// bumpGenStamp gives the surviving internal blocks a new generation stamp, which makes the failed
// ones stale. If another internal block fails during this step, the step is repeated.
func (g *blockGroupWriter) bumpGenStamp() error {
	for {
		g.forEachInternalBlockWriter(func(_ int, writer *blockWriter) error { return writer.waitForAcks() })
		if err := g.checkEnoughInternalBlocksRemain(); err != nil {
			return err
		}

		var resp hdfspb.BlockResponse
		req := &hdfspb.UpdateBlockForPipelineRequest{
			Block:      hdfsconv.ExtendedBlockToProto(g.pool, g.block),
			ClientName: &g.settings.c.holder,
		}
		err := g.settings.c.names.callClientProtocol(g.settings.ctx, "updateBlockForPipeline", req, &resp)
		if err != nil {
			return err
		}
		fresh := hdfsconv.LocatedBlockFromProto(resp.Block)
		for i, index := range fresh.Indices {
			if i < len(fresh.Tokens) && int(index) < len(g.writers) && g.writers[index] != nil {
				g.writers[index].ref.Token = fresh.Tokens[i]
			}
		}

		dropped := g.forEachInternalBlockWriter(func(_ int, writer *blockWriter) error {
			writer.abandon()
			writer.acked = writer.pos
			_, err := writer.openPipeline(fresh.GenStamp, datatransfer.StageStreamingRecovery)
			return err
		})
		if !dropped {
			return g.updatePipeline(fresh.GenStamp)
		}
	}
}

// updatePipeline reports the new generation stamp to the NameNode. The RPC needs an entry for every
// block index, with a placeholder for missing blocks.
func (g *blockGroupWriter) updatePipeline(genStamp dfs.GenStamp) error {
	fresh := g.block
	fresh.GenStamp = genStamp
	req := &hdfspb.UpdatePipelineRequest{
		ClientName: &g.settings.c.holder,
		OldBlock:   hdfsconv.ExtendedBlockToProto(g.pool, g.block),
		NewBlock:   hdfsconv.ExtendedBlockToProto(g.pool, fresh),
	}

	for i, writer := range g.writers {
		// The placeholder is like EMPTY_DATANODE_ID in HDFS.
		node, storage := &dfs.DataNodeID{IP: "null", Host: "null", UUID: "null"}, ""
		if writer != nil && g.internalBlockHasData(i) {
			node = &writer.nodes[0].Node.DataNodeID
			storage = writer.nodes[0].Storage
			writer.ref.GenStamp = genStamp
		}
		req.NewNodes = append(req.NewNodes, hdfsconv.DatanodeIDToProto(node))
		req.StorageIDs = append(req.StorageIDs, storage)
	}

	g.block = fresh
	return g.settings.c.names.callClientProtocol(g.settings.ctx, "updatePipeline", req, nil)
}

// abandon closes all pipelines and leaves the block group unfinished.
func (g *blockGroupWriter) abandon() {
	for _, writer := range g.writers {
		if writer != nil {
			writer.abandon()
		}
	}
}
