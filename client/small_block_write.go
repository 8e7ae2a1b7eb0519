package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"redoubt/dfs"
	"redoubt/internal/wire/datatransfer"
)

// Most files are small, so they skip the usual packet exchange. A block that is still buffered when
// its file is closed is sent as one message to the first DataNode, which responds once all replicas
// are on disk. If a DataNode fails, some replicas may be finalized and others not, which HDFS's
// pipeline recovery cannot handle. The block is then abandoned, and the data is written to a new
// block through a normal pipeline.

// smallBlockPool recycles the buffers for blocks that are small enough to be sent to the DataNodes
// in a single message.
var smallBlockPool = sync.Pool{New: func() any { return new([]byte) }}

// tryBufferSmallBlock buffers p if the block is still small enough to be sent to the DataNodes in a
// single message. It reports whether it buffered p.
func (w *Writer) tryBufferSmallBlock(p []byte) bool {
	if w.bufferedSmallBlockSize()+int64(len(p)) > min(int64(w.c.cfg.Write.SmallBlockSize), w.blockSize) {
		return false
	}

	if w.smallBlock == nil {
		w.smallBlock = smallBlockPool.Get().(*[]byte)
		*w.smallBlock = (*w.smallBlock)[:0]
	}
	*w.smallBlock = append(*w.smallBlock, p...)
	return true
}

func (w *Writer) bufferedSmallBlockSize() int64 {
	if w.smallBlock == nil {
		return 0
	}
	return int64(len(*w.smallBlock))
}

func (w *Writer) recycleSmallBlockBuffer() {
	if w.smallBlock != nil {
		smallBlockPool.Put(w.smallBlock)
		w.smallBlock = nil
	}
}

// startBlockWithBufferedData opens a pipeline to a new block and writes any buffered data to it.
func (w *Writer) startBlockWithBufferedData(exclude failedNodes) error {
	if err := w.allocateBlockAndOpenPipeline(exclude); err != nil {
		return err
	}
	if w.smallBlock == nil {
		return nil
	}

	_, err := w.block.write(*w.smallBlock)
	w.recycleSmallBlockBuffer()
	if err == nil && w.block.length() == w.blockSize {
		err = w.finishBlock()
	}
	return err
}

// writeBufferedDataAsBlock allocates and writes a file's small last block, whose data is still
// entirely in the client's buffer.
func (w *Writer) writeBufferedDataAsBlock() error {
	block, err := w.allocateBlockWithoutPipeline(nil)
	if err != nil {
		return err
	}

	bad, err := block.sendBlockInOneMessage(*w.smallBlock)
	if err == nil {
		block.pos = w.bufferedSmallBlockSize()
		w.block = block
		w.recycleSmallBlockBuffer()
		w.recordFinishedBlock()
		return nil
	}
	if w.ctx.Err() != nil {
		return err
	}

	// Some replicas may be finalized and others not, so write the data to a new block.
	if abandonErr := w.abandonBlock(block.ref); abandonErr != nil {
		return errors.Join(err, abandonErr)
	}
	var exclude failedNodes
	exclude.addFailure(block.nodes, bad, err)
	if err := w.startBlockWithBufferedData(exclude); err != nil || w.block == nil {
		return err
	}
	return w.finishBlock()
}

// sendBlockInOneMessage sends a whole block in one message and waits until it is on disk. On
// failure, it returns the index of the DataNode at fault, or -1.
func (b *blockWriter) sendBlockInOneMessage(data []byte) (badNodeIndex int, err error) {
	req := b.newWriteBlockRequest(b.ref.GenStamp, datatransfer.StageSetupCreate)
	req.SmallBlock = true

	watch := b.startWatchdog()
	defer func() {
		watch.stop()
		badNodeIndex, err = watch.blame(badNodeIndex, err)
	}()

	first := &b.nodes[0].Node.DataNodeID
	peers := &b.settings.c.peers
	for conn := peers.takeIdleConn(first); conn != nil; conn = peers.takeIdleConn(first) {
		badNodeIndex, err = b.sendWholeBlockOnConn(watch.ctx, conn, req, data)
		if err == nil || watch.ctx.Err() != nil || badNodeIndex >= 0 || isTimeout(err) {
			return badNodeIndex, err
		}
		// The cached connection might have been closed while idle, so retry on a new one. If the
		// DataNode did store the block, the retry fails harmlessly.
	}

	conn, err := b.settings.c.dialDatanode(watch.ctx, first, b.ref.Token)
	if err != nil {
		return 0, fmt.Errorf("client: connect to DataNode: %w", err)
	}
	return b.sendWholeBlockOnConn(watch.ctx, conn, req, data)
}

// sendWholeBlockOnConn sends a block as one message, and then caches or closes the connection.
func (b *blockWriter) sendWholeBlockOnConn(
	ctx context.Context,
	conn *datatransfer.Conn,
	req *datatransfer.WriteRequest,
	data []byte,
) (badNodeIndex int, err error) {
	reusable := false
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() }) // closing the connection aborts pending I/O
	defer func() {
		if stop() && reusable && conn.Net.SetDeadline(time.Time{}) == nil {
			b.settings.c.peers.putIdleConn(&b.nodes[0].Node.DataNodeID, conn)
		} else {
			conn.CloseAndReleaseBuffer()
		}
	}()

	deadline := time.Now().Add(b.settings.c.cfg.Write.ackTimeout(len(b.nodes)))
	if err := conn.Net.SetDeadline(deadline); err != nil {
		return -1, err
	}
	appendBlock := func(dst []byte) []byte { return b.settings.sum.AppendSmallBlock(dst, data) }
	if err := conn.SendSmallBlock(req, appendBlock); err != nil {
		return -1, fmt.Errorf("client: write to DataNode: %w", err)
	}

	var ack datatransfer.Ack
	resp, err := conn.ReadSmallBlockResponse(&ack)
	if err != nil {
		return -1, fmt.Errorf("client: no acknowledgement from the DataNode: %w", err)
	}
	if err := resp.Err(); err != nil {
		return b.firstBadLinkIndex(resp.FirstBadLink), err
	}
	if bad := ack.FirstFailedNode(); bad >= 0 || len(ack.Replies) != len(b.nodes) {
		return min(bad, len(b.nodes)-1), &dfs.Error{
			Op:   "write",
			Kind: dfs.Other,
			Msg:  fmt.Sprintf("Bad response %v of the pipeline", ack.Replies),
		}
	}

	reusable = resp.KeepAlive
	return -1, nil
}
