package external

import (
	"context"
	"errors"
	"hash/crc32"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/datatransfer"
)

// A client that receives a corrupt packet drops the connection and asks its next location, which is
// the relay again. So the relay verifies the checksums itself if an earlier read of the block has not
// been confirmed, and changes to another replica at the first corrupt packet. It splices other
// large reads, which takes a fraction of the CPU time.

const (
	// maxVerifiers limits the reads that are verified at a time, since each needs a packet buffer.
	maxVerifiers = 256
	// maxVerifiedChunk limits their bytes per checksum, because a packet has at least one chunk.
	maxVerifiedChunk = 64 << 10
	// maxSmallRead is the length in bytes up to which a read is verified to save a new connection.
	maxSmallRead = 2 << 20
	// spliceSize is the number of bytes after which a spliced read renews its deadlines.
	spliceSize = 4 << 20
)

// readHistory records which of the recently read blocks have a read that its client has not confirmed.
// A block displaces any other with the same hash.
type readHistory struct {
	mu     sync.Mutex
	blocks [4093]blockHistory
}

type blockHistory struct {
	block dfs.BlockID
	// reader is a hash of the last reader's name, until it confirms. Through a tunnel, its retry may
	// arrive before the end of its earlier connection.
	reader uint32
	// isAbandoned means that the last read to end was not confirmed. It reveals a retry by
	// hdfs-native, which retries under a new name.
	isAbandoned bool
}

func (h *readHistory) lookupLocked(block dfs.BlockID) *blockHistory {
	b := &h.blocks[uint64(block)%uint64(len(h.blocks))]
	if b.block != block {
		*b = blockHistory{block: block}
	}
	return b
}

// begin records a read, and reports whether it may be a retry. It may also follow a seek.
func (h *readHistory) begin(req *datatransfer.ReadRequest) (mayBeRetry bool) {
	reader := crc32.ChecksumIEEE([]byte(req.Client))
	h.mu.Lock()
	defer h.mu.Unlock()
	history := h.lookupLocked(req.Block.ID)
	mayBeRetry = history.isAbandoned || history.reader == reader
	history.reader = reader
	return mayBeRetry
}

// end records whether a client has confirmed that it received all that it asked for.
func (h *readHistory) end(req *datatransfer.ReadRequest, isConfirmed bool) {
	reader := crc32.ChecksumIEEE([]byte(req.Client))
	h.mu.Lock()
	defer h.mu.Unlock()
	history := h.lookupLocked(req.Block.ID)
	history.isAbandoned = !isConfirmed
	if isConfirmed && history.reader == reader {
		history.reader = 0
	}
}

func (r *relay) relayRead(req *datatransfer.ReadRequest) (keepAlive bool) {
	nodes := r.cfg.Cluster.LocateBlock(req.Block.ID)
	up, err := r.callAny(req, nodes, hedgeDelay)
	if err != nil {
		r.sendError(err)
		return false
	}

	read := &blockRead{relay: r, req: req}
	read.setSource(up)
	defer read.closeSource()
	if up.resp.Read == nil || !r.sendResponse(up.resp) {
		return false
	}

	var status datatransfer.Status
	mayBeRetry := r.reads.begin(req)
	shouldVerify := mayBeRetry || req.Length <= maxSmallRead
	canVerify := up.resp.Read.Checksum.BytesPer <= maxVerifiedChunk
	if shouldVerify && canVerify && r.tryAcquireVerifier() {
		status, err = read.relayVerified(nodes)
	} else {
		status, err = read.splice()
	}

	isGoodStatus := status == datatransfer.StatusChecksumOK || status == datatransfer.StatusSuccess
	r.reads.end(req, err == nil && isGoodStatus)
	return err == nil
}

func (l *Listener) tryAcquireVerifier() bool {
	select {
	case l.verifiers <- struct{}{}:
		return true
	default:
		return false
	}
}

// blockRead is a READ_BLOCK whose response has been sent.
type blockRead struct {
	*relay
	req      *datatransfer.ReadRequest
	source   *upstream   // nil once it is among the idle connections
	keepOpen func() bool // stops the end of relay.ctx from closing source
}

func (b *blockRead) setSource(up *upstream) {
	b.source = up
	b.keepOpen = context.AfterFunc(b.ctx, func() { _ = up.Close() }) // closing aborts the read
}

func (b *blockRead) closeSource() {
	if b.source != nil {
		b.keepOpen()
		b.source.CloseAndReleaseBuffer()
	}
}

// renewDeadlines allows the next part of the read to take stallTimeout.
func (b *blockRead) renewDeadlines() error {
	b.slot.DeferEviction(evictionDelay)
	deadline := time.Now().Add(stallTimeout)
	if err := b.source.Net.SetReadDeadline(deadline); err != nil {
		return err
	}
	return b.client.Net.SetWriteDeadline(deadline)
}

// splice copies the packets without looking at them, until the client sends its status. It closes the
// source, on which packets are left if the client has sent its status early.
func (b *blockRead) splice() (datatransfer.Status, error) {
	var copier sync.WaitGroup
	copier.Go(func() {
		_, err := b.client.Net.Write(b.source.TakeBuffered())
		for err == nil {
			if err = b.renewDeadlines(); err == nil {
				_, err = io.CopyN(b.client.Net, b.source.Net, spliceSize)
			}
		}
		if !errors.Is(err, net.ErrClosed) {
			_ = b.client.Close() // as the DataNode has done; this also ends the wait for the status
		}
	})

	status, err := b.client.ReadClientReadStatus()
	if err == nil {
		_ = b.source.SendClientReadStatus(status) // the read has ended either way
	}

	_ = b.source.Close()                               // interrupts the copier's read
	_ = b.client.Net.SetWriteDeadline(time.Unix(1, 0)) // and its write
	copier.Wait()
	return status, err
}

// relayVerified copies the packets and the client's status, and keeps the source's connection for
// reuse. It releases the caller's verifier.
func (b *blockRead) relayVerified(nodes []dfs.DataNodeID) (datatransfer.Status, error) {
	err := b.copyVerified(nodes)
	b.source.ReleaseBufferIfEmpty()
	<-b.verifiers
	if err != nil {
		return 0, err
	}

	if err := b.client.Net.SetReadDeadline(time.Now().Add(stallTimeout)); err != nil {
		return 0, err
	}
	status, err := b.client.ReadClientReadStatus()
	if err == nil && b.source.SendClientReadStatus(status) == nil && b.keepOpen() {
		b.idle.Put(b.source.node.TransferAddr(), b.source.Conn)
		b.source = nil
	}
	return status, err
}

// copyVerified copies the packets one by one. If a packet is corrupt or does not arrive, it
// continues from another of the given DataNodes. If no DataNode is left, the client gets what a
// direct reader would get.
func (b *blockRead) copyVerified(nodes []dfs.DataNodeID) error {
	checksum := b.source.resp.Read.Checksum
	offset := b.source.resp.Read.ChunkOffset
	var packet datatransfer.Packet
	var head, sums []byte

	for seqno := int64(0); ; {
		if err := b.renewDeadlines(); err != nil {
			return err
		}

		err := b.source.ReadPacket(&packet)
		isCorrupt := err == nil && checksum.Verify(packet.Checksums, packet.Data) >= 0
		if len(nodes) > 0 && (isCorrupt || err != nil) {
			if isCorrupt {
				b.reportCorruptSource()
			}
			nodes = slices.DeleteFunc(nodes, hasUUID(b.source.node.UUID))
			if b.replaceSource(nodes, offset) {
				continue
			}
			nodes = nil
		}
		if err != nil {
			return err
		}

		// Renumber the packet, because the client must not notice a change of the source.
		packet.Seqno = seqno
		seqno++
		offset = packet.Offset + int64(len(packet.Data))

		head, sums = datatransfer.AppendPacketWithoutData(head[:0], &packet.Header, len(packet.Checksums))
		copy(sums, packet.Checksums)
		if _, err := (&net.Buffers{head, packet.Data}).WriteTo(b.client.Net); err != nil {
			return err
		}
		if packet.Last {
			return nil
		}
	}
}

// replaceSource continues the read at offset, a chunk boundary, from any of the given DataNodes.
func (b *blockRead) replaceSource(nodes []dfs.DataNodeID, offset int64) bool {
	rest := *b.req
	rest.Offset = offset
	rest.Length = b.req.Offset + b.req.Length - offset
	up, err := b.callAny(&rest, nodes, hedgeDelay)
	if err != nil {
		return false
	}

	info := up.resp.Read
	if info == nil || info.Checksum != b.source.resp.Read.Checksum || info.ChunkOffset != offset {
		up.CloseAndReleaseBuffer()
		return false
	}

	b.closeSource()
	b.setSource(up)
	return true
}

func (b *blockRead) reportCorruptSource() {
	bad := protocol.BadBlock{Block: b.req.Block.Block, Nodes: []dfs.DataNodeID{b.source.node}}
	caller := &protocol.Caller{User: b.cfg.Superuser}
	if err := b.cfg.Cluster.ReportBadBlocks(b.ctx, caller, []protocol.BadBlock{bad}); err != nil {
		b.cfg.Log.Warn("cannot report a corrupt replica",
			"block", bad.Block.String(), "datanode", b.source.node.TransferAddr(), "err", err)
	}
}
