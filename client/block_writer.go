package client

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/datatransfer"
	"redoubt/internal/wire/hdfspb"
)

// writeSettings holds the state shared by all blocks of a file being written.
type writeSettings struct {
	c              *Client
	ctx            context.Context // canceling this context aborts the file's Writer
	path           string
	file           dfs.InodeID
	sum            datatransfer.Checksum
	packetDataSize int // data bytes per packet
	blockSize      int64
	replication    int // requested number of replicas
	pipelineLength int // DataNodes in a full pipeline: the replication, or 2 under a RAID-5 policy
	minReplication int // see dfs.ServerDefaults
	// takeBackDelay is how long, in nanoseconds, a short pipeline must last before it is interrupted
	// to add a DataNode.
	takeBackDelay atomic.Int64
	interrupted   chan struct{} // wakes monitorPipeline after such an interruption; capacity 1
	// flushedOrAppended means that readers may already depend on the file's data.
	flushedOrAppended atomic.Bool
	imitates          datatransfer.Imitation // see hadoop_variants.go
}

// blockWriter writes one block through a pipeline of DataNodes, like DataStreamer in HDFS.
//
//	0            acked          pos          length
//	|--------------|-------------|-------------|
//	 on every node   sent, not     in cur, not
//	                 acknowledged  sent yet
//
// All bytes from acked on are still in memory, in the pipeline's unacknowledged packets and in cur,
// so pipeline recovery can resend them from acked. The acked field is updated only when a pipeline
// ends; until then the pipeline has the current value.
type blockWriter struct {
	settings *writeSettings
	ref      datatransfer.BlockRef // the block, with the generation stamp that the NameNode has for it
	nodes    []dfs.ReplicaLoc      // DataNodes in pipeline order
	pipe     *pipeline             // the pipeline; nil before setup and after the block is finished
	pos      int64
	acked    int64
	seqno    int64 // next packet's sequence number; recovery does not reset it
	cur      *packet

	failed       failedNodes // DataNodes excluded for the rest of this block
	stage        datatransfer.Stage
	minNodes     int  // the fewest DataNodes with which a pipeline recovery may go on
	mostNodes    int  // the length of the block's longest pipeline so far
	missingNodes int  // the DataNodes that were down when the NameNode last had no replacement
	isCopy       bool // see copyForWatchdog
	recoveries   int  // pipeline recoveries since the last acknowledgement
	// otherNodes holds the rest of the pipeline while finalizeEachReplica contacts one member.
	otherNodes []dfs.ReplicaLoc
	// reported is the generation stamp that the block had at its last fsync RPC, or 0.
	reported dfs.GenStamp
	// partialChunk holds the bytes that the next packet repeats; see keepPartialChunk.
	partialChunk []byte
	// filledChunk is set if the last packet was sent because it had filled the rest of a chunk.
	filledChunk bool
	// delay is how long the block has waited for silent DataNodes since the last acknowledgement.
	delay time.Duration
	// excluded has the DataNodes on which earlier attempts to allocate this block have failed.
	excluded []*dfs.DataNodeInfo
	group    *blockGroupWriter // nil unless the block is an internal block
	// reservation is the request that has allocated the block, if its file does not exist yet.
	reservation *hdfspb.SmallFileRequest
}

func (b *blockWriter) length() int64 {
	if b.cur != nil {
		return b.cur.endOffset()
	}
	return b.pos
}

// openPipeline sets up the write pipeline. On failure, it returns the faulty DataNode's index.
func (b *blockWriter) openPipeline(
	genStamp dfs.GenStamp, stage datatransfer.Stage,
) (badNodeIndex int, err error) {
	b.mostNodes = max(b.mostNodes, len(b.nodes))
	watch := b.startWatchdog()
	defer func() {
		badNodeIndex, err = watch.blame(badNodeIndex, err)
		if err != nil {
			watch.stop()
		}
	}()

	ctx := watch.ctx
	conn, err := b.settings.c.dialDatanode(ctx, &b.nodes[0].Node.DataNodeID, b.ref.Token)
	if err != nil {
		return 0, fmt.Errorf("client: connect to DataNode: %w", err)
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	fail := func(bad int, err error) (int, error) {
		stop()
		conn.CloseAndReleaseBuffer()
		return bad, err
	}

	req := b.newWriteBlockRequest(genStamp, stage)
	deadline := time.Now().Add(b.settings.c.cfg.Write.ackTimeout(len(b.nodes)))
	if err := conn.Net.SetReadDeadline(deadline); err != nil {
		return fail(0, err)
	}
	resp, err := conn.Call(req)
	if err != nil {
		return fail(0, fmt.Errorf("client: set up the pipeline: %w", err))
	}
	if err := resp.Err(); err != nil {
		return fail(b.firstBadLinkIndex(resp.FirstBadLink), err)
	}
	if !stop() { // ctx was canceled, which closed the connection
		conn.CloseAndReleaseBuffer()
		return 0, ctx.Err()
	}

	watch.responses.Add(1)
	b.pipe = newPipeline(watch, &b.settings.c.cfg, conn, len(b.nodes), b.acked)

	isShort := b.group == nil && len(b.nodes) < b.settings.pipelineLength
	if isShort && b.settings.takesBackDatanodes() {
		go b.copyForWatchdog().watchForReplacement()
	}
	return -1, nil
}

// newWriteBlockRequest returns the request that sets up the pipeline.
func (b *blockWriter) newWriteBlockRequest(
	genStamp dfs.GenStamp, stage datatransfer.Stage,
) *datatransfer.WriteRequest {
	req := &datatransfer.WriteRequest{
		Block:        b.ref,
		Client:       b.settings.c.holder,
		Stage:        stage,
		PipelineSize: uint32(len(b.nodes)),
		MinBytes:     b.acked,
		MaxBytes:     b.pos,
		NewStamp:     genStamp,
		Checksum:     b.settings.sum,
		StorageType:  b.nodes[0].Type,
		StorageID:    b.nodes[0].Storage,
	}
	if genStamp == b.ref.GenStamp {
		req.NewStamp = 0
	}
	if b.settings.imitates.RecoversLikeHadoop() {
		req.Block.Length = b.settings.blockSize
	}

	for _, loc := range b.nodes[1:] {
		req.Targets = append(req.Targets, protocol.Target{
			Node:    loc.Node.DataNodeID,
			Type:    loc.Type,
			Storage: loc.Storage,
		})
	}
	return req
}

// firstBadLinkIndex returns the pipeline index of the DataNode that a failed pipeline setup named
// as its firstBadLink, or 0 if no DataNode has that address.
func (b *blockWriter) firstBadLinkIndex(link string) int {
	for i := range b.nodes {
		node := b.nodes[i].Node
		if link == fmt.Sprintf("%s:%d", node.IP, node.XferPort) ||
			link == fmt.Sprintf("%s:%d", node.Host, node.XferPort) {
			return i
		}
	}
	return 0
}

// write writes as much of p as fits in the block.
func (b *blockWriter) write(p []byte) (int, error) {
	done := 0
	for done < len(p) && b.length() < b.settings.blockSize {
		if b.cur == nil {
			b.startPacket()
		}
		n := b.cur.appendData(p[done:])
		done += n
		if b.cur.isFull() {
			b.filledChunk = b.pos%int64(b.settings.sum.BytesPer) != 0 && !b.settings.imitates.RecoversLikeHadoop()
			if err := b.sendCurrentPacket(false); err != nil {
				return done, err
			}
		}
	}
	return done, nil
}

// startPacket starts the next packet. After a flush or an append, a packet can start in the middle
// of a checksum chunk; it then ends with that chunk, as DataNodes require.
func (b *blockWriter) startPacket() {
	size := int64(b.settings.packetDataSize)
	offset := b.pos - int64(len(b.partialChunk))
	if inChunk := offset % int64(b.settings.sum.BytesPer); inChunk != 0 {
		size = int64(b.settings.sum.BytesPer) - inChunk
	}
	size = min(size, b.settings.blockSize-offset)

	b.cur = newPacket(b.settings.sum, b.seqno, offset, int(size))
	b.cur.appendData(b.partialChunk)
	b.seqno++
}

// sendCurrentPacket sends the current packet, even if it is not full.
func (b *blockWriter) sendCurrentPacket(sync bool) error {
	pkt := b.cur
	pkt.encodeFrame(b.settings.sum, sync, false)
	b.cur = nil
	b.pos = pkt.endOffset()
	if b.settings.imitates.RecoversLikeHadoop() {
		b.keepPartialChunk(pkt)
	}
	return b.sendPacket(pkt)
}

// sendPacket sends a packet, first waiting if too many are unacknowledged. It recovers the pipeline
// on failure, and returns an error only if recovery fails.
func (b *blockWriter) sendPacket(pkt *packet) error {
	if err := b.pipe.waitUntilUnackedAtMost(b.settings.c.cfg.Write.Window - 1); err != nil {
		return b.recoverPipeline(err, pkt)
	}
	if err := b.pipe.sendPacket(pkt); err != nil {
		return b.recoverPipeline(err, nil)
	}
	return nil
}

// waitForAcks waits until all sent packets are acknowledged.
func (b *blockWriter) waitForAcks() error {
	for b.pipe != nil { // the pipeline is nil if pipeline recovery has already finalized the block
		err := b.pipe.waitUntilUnackedAtMost(0)
		if err == nil {
			return nil
		}
		if err := b.recoverPipeline(err, nil); err != nil {
			return err
		}
	}
	return nil
}

// flush sends buffered data and waits for its acknowledgement. If sync is set, the last packet,
// empty if necessary, asks the DataNodes to sync first.
func (b *blockWriter) flush(sync bool) error {
	// A flush of a short record would otherwise be invisible to fs crashpoints if the record ends
	// with a chunk.
	needsPacket := sync || b.filledChunk
	b.filledChunk = false
	if b.cur == nil && needsPacket {
		b.cur = newPacket(b.settings.sum, b.seqno, b.pos, 0)
		b.seqno++
	}

	if b.cur != nil {
		if err := b.sendCurrentPacket(sync); err != nil {
			return err
		}
	}
	return b.waitForAcks()
}

// finishBlock sends the empty last packet, which makes the DataNodes finalize their replicas. It
// first waits for all data to be acknowledged, so that a pipeline recovery has nothing to resend. A
// block that is sent as a single message is finished differently; see small_block_write.go.
func (b *blockWriter) finishBlock() error {
	if b.cur != nil {
		if err := b.sendCurrentPacket(false); err != nil {
			return err
		}
	}
	if err := b.waitForAcks(); err != nil {
		return err
	}

	b.stage = datatransfer.StageClose
	pkt := newPacket(b.settings.sum, b.seqno, b.pos, 0)
	b.seqno++
	pkt.encodeFrame(b.settings.sum, false, true)
	if err := b.sendPacket(pkt); err != nil {
		return err
	}
	if err := b.waitForAcks(); err != nil {
		return err
	}

	if b.pipe != nil {
		b.pipe.close()
		b.pipe = nil
	}
	return nil
}

// abandon closes the pipeline and leaves the block unfinished.
func (b *blockWriter) abandon() {
	if b.pipe != nil {
		for _, pkt := range b.pipe.close() {
			pkt.returnToPool()
		}
		b.pipe = nil
	}
}
