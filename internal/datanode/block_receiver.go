package datanode

import (
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"time"

	"redoubt/dfs"
	"redoubt/internal/batchsize"
	"redoubt/internal/wire/datatransfer"
)

// The path of a packet through a DataNode:
//
//	writer --> readPacketBatch   read all packets that have arrived
//	           verifyPacket      verify checksums while the data is in the CPU cache
//	           forwardPackets    send to the next node in one write, before the local disk
//	           Write             write data and checksums to the replica, one write each
//	           Sync              if the writer requested it
//	           responder         add this node's status to the downstream ack, and send it upstream
//
// Forwarding comes first so that all disks write in parallel, and a pipeline is barely slower than
// one node.

// ackQueueSize limits the stored but unacknowledged packets. A full queue blocks the writer.
const ackQueueSize = 1024

// Limits on how much input is read and discarded after a packet with a bad checksum.
const (
	drainTime  = 2 * time.Second
	drainBytes = 64 << 20
)

// maxPacketsPerBatch limits the packets forwarded in one write. Batching saves system calls, which
// dominate the cost of small packets.
const maxPacketsPerBatch = 64

// pendingAck is a packet that this node has stored and must acknowledge.
type pendingAck struct {
	seqno  int64
	end    int64 // replica length including this packet
	status datatransfer.Status
	kind   PacketKind // 0 unless Config.BeforeAck must be called
}

// errBadChecksum aborts a write whose packet failed checksum verification.
var errBadChecksum = errors.New("datanode: packet does not match its checksums")

// blockReceiver receives, forwards and acknowledges the packets of one block, like BlockReceiver
// and PacketResponder in HDFS. The receiver goroutine owns all fields except acks and mirrorDown.
// The responder goroutine reads acks and owns the reverse direction of both connections.
type blockReceiver struct {
	*pipeline
	acks chan pendingAck
	// ackWriter sends acks upstream. On the pipeline's last DataNode, the goroutine that receives
	// packets uses it directly.
	ackWriter    ackWriter
	upstreamTurn chan struct{} // held while acks are written; capacity 1
	mirrorDown   atomic.Bool   // the next DataNode in the pipeline is unreachable
	// mirrorHang runs while the responder waits for the next DataNode. The responder owns it.
	mirrorHang *time.Timer
	batch      []datatransfer.Packet
	sum        datatransfer.Checksum
	sums       []byte // reusable buffer for the checksums of packets that are stored in one write
	// readDeadline and mirrorDeadline are extended only after part of the timeout has elapsed,
	// because extending them for every packet would be too expensive.
	readDeadline   time.Time
	mirrorDeadline time.Time // write deadline for the downstream DataNode

	localWriter                bool          // the writer is on this machine
	diskLatency, mirrorLatency *latencyMeter // per-packet write latency of the disk and of the next DataNode
}

// run receives packets until the last one or a failure. If the write ends early, the replica is
// left as it is for recovery.
//
//	receiver    this goroutine: reads packets from upstream
//	responder   relays acks upstream; not started for a copy or on the last node
//	watcher     closes the connections when a recovery takes over the replica, or announces a restart
//
// run waits for the other two goroutines before it returns.
func (p *pipeline) run() error {
	receiver := &blockReceiver{
		pipeline:    p,
		sum:         p.req.Checksum,
		acks:        make(chan pendingAck, ackQueueSize),
		localWriter: isLocalConn(p.up.Net),
	}
	receiver.upstreamTurn = make(chan struct{}, 1)
	if !p.isCopy {
		receiver.countClientWrite()
	}
	if len(p.req.Targets) == 1 { // any other DataNode may only be waiting for its own successor
		receiver.mirrorLatency = p.dn.latency.latencyMeterForPeer(transferAddr(&p.req.Targets[0].Node))
	}

	if p.defersReopening() {
		if dataFollows, err := receiver.relayEmptyPackets(); !dataFollows {
			return err
		}
		if err := p.reopenReplica(); err != nil {
			return err
		}
	}
	receiver.diskLatency = p.dn.latency.latencyMeterForDisk(p.w.Storage())

	responderDone := make(chan struct{})
	if p.isCopy || p.down == nil {
		close(responderDone)
	} else {
		go func() {
			defer close(responderDone)
			receiver.runResponder()
		}()
	}

	watcherDone := make(chan struct{})
	stopWatcher := make(chan struct{})
	go func() {
		defer close(watcherDone)
		select {
		case <-p.w.Stopped(): // block recovery has taken over the replica; abort the write
			receiver.closeConns()
		case <-p.dn.upgrade.restarting:
			if !p.isCopy {
				receiver.sendRestartNotice()
			}
		case <-stopWatcher:
		}
	}()

	// After a checksum error the connections stay open, so that the sender gets that status.
	err := receiver.receivePackets()
	if err != nil && !errors.Is(err, errBadChecksum) {
		receiver.closeConns()
	}
	close(receiver.acks)
	<-responderDone
	close(stopWatcher)
	<-watcherDone

	if p.isCopy {
		err = receiver.respondToReplicaCopy(err)
	}
	if errors.Is(err, errBadChecksum) {
		receiver.discardRemainingInput()
	}
	return err
}

// relayEmptyPackets forwards and acknowledges the packets before the first one with data, which it
// leaves unread. They do not change the replica, so it can stay finalized. dataFollows is false after
// an error or the last packet.
func (r *blockReceiver) relayEmptyPackets() (dataFollows bool, err error) {
	var packet datatransfer.Packet
	for !packet.Last {
		if err := r.extendReadDeadline(); err != nil {
			return false, err
		}
		if err := r.up.PeekPacket(&packet); err != nil {
			return false, err
		}
		if len(packet.Data) > 0 {
			return true, nil
		}

		if err := r.up.ReadPacket(&packet); err != nil {
			return false, err
		}
		r.forwardPackets([]datatransfer.Packet{packet})
		r.sendAck(pendingAck{seqno: packet.Seqno}, false)
	}
	return false, nil
}

// discardRemainingInput reads what the writer sends after a checksum error. Closing a connection
// with unread data would reset it and lose the error response.
func (r *blockReceiver) discardRemainingInput() {
	if tcp, ok := r.up.Net.(interface{ CloseWrite() error }); ok && tcp.CloseWrite() == nil {
		// Ignore the error: the next read reports a closed connection.
		_ = r.up.Net.SetReadDeadline(time.Now().Add(drainTime))
		_, _ = io.Copy(io.Discard, io.LimitReader(r.up.Net, drainBytes))
	}
}

// closeConns closes both connections, which unblocks the receiver and the responder.
func (r *blockReceiver) closeConns() {
	_ = r.up.Close() // closing makes blocked I/O return an error
	if r.down != nil {
		_ = r.down.Close()
	}
}

// respondToReplicaCopy sends the final status of a replica copy to the DataNode that sent it. If
// the copy was forwarded to another DataNode, it first waits for that node's status.
func (r *blockReceiver) respondToReplicaCopy(err error) error {
	if errors.Is(err, errBadChecksum) {
		resp := &datatransfer.Response{Status: datatransfer.StatusErrorChecksum}
		return errors.Join(err, r.dn.sendResponse(r.up, resp))
	}
	if err != nil {
		return err // the connection is already closed
	}

	if r.down != nil {
		// Ignore the error: the next read reports a closed connection.
		_ = r.down.Net.SetReadDeadline(time.Now().Add(r.dn.cfg.Timeouts.Write))
		resp, err := r.down.ReadResponse()
		if err != nil {
			resp = &datatransfer.Response{
				Status:       datatransfer.StatusError,
				FirstBadLink: transferAddr(&r.req.Targets[0].Node),
				Message:      err.Error(),
			}
		}
		if resp.Status != datatransfer.StatusSuccess {
			return r.dn.sendResponse(r.up, resp)
		}
	}

	return r.dn.sendResponse(r.up, &datatransfer.Response{})
}

// receivePackets verifies, forwards, stores and acknowledges packets up to the last one.
func (r *blockReceiver) receivePackets() error {
	for {
		// The packets that arrived before a read error are still stored.
		readErr := r.readPacketBatch()
		sawLastPacket, storeErr := r.forwardAndStorePackets(r.batch)
		if storeErr != nil {
			return storeErr
		}
		if sawLastPacket {
			return nil
		}
		if readErr != nil {
			return readErr
		}
	}
}

// readPacketBatch waits for one packet and also reads all buffered packets, so that a backlog from
// a slow disk write is forwarded in one system call. The batch may be non-empty even on error.
func (r *blockReceiver) readPacketBatch() error {
	r.batch = r.batch[:0]
	if err := r.extendReadDeadline(); err != nil {
		return err
	}

	for {
		r.batch = append(r.batch, datatransfer.Packet{})
		packet := &r.batch[len(r.batch)-1]
		if err := r.up.ReadPacket(packet); err != nil {
			r.batch = r.batch[:len(r.batch)-1]
			return err
		}
		if packet.Last || len(r.batch) == batchsize.Limit(maxPacketsPerBatch) || !r.up.HasBufferedPacket() {
			return nil
		}
	}
}

// extendReadDeadline leaves the writer enough time for its next packet. An idle writer sends one only
// every 30 s, and a pause of 50 s may follow. By default, at least 84 s remain.
func (r *blockReceiver) extendReadDeadline() error {
	now, timeout := time.Now(), r.dn.cfg.Timeouts.Packet
	if !now.Add(timeout + timeout/8).After(r.readDeadline) {
		return nil
	}

	r.readDeadline = now.Add(timeout + timeout/4)
	return r.up.Net.SetReadDeadline(r.readDeadline)
}

// forwardAndStorePackets handles a batch of packets up to the first invalid one, which gets an
// error status and aborts the write.
func (r *blockReceiver) forwardAndStorePackets(batch []datatransfer.Packet) (sawLastPacket bool, err error) {
	validCount := len(batch)
	for i := range batch {
		if err = r.verifyPacket(&batch[i]); err != nil {
			validCount = i
			break
		}
	}

	if !r.isCopy {
		r.dn.parity.RecordClientActivity(time.Now())
	}
	verified := batch[:validCount]
	r.forwardPackets(verified)

	begun := time.Now()
	if storeErr := r.storePacketBatch(verified); storeErr != nil {
		return false, fmt.Errorf("datanode: store %v: %w", r.w.Block(), storeErr)
	}

	// The ack of an hsync or of the last packet promises durability, so the sync comes first. One
	// sync serves the whole batch.
	endOffset, wantsSync := r.w.Block().Length, false
	for i := range verified {
		wantsSync = wantsSync || verified[i].Sync
		sawLastPacket = sawLastPacket || verified[i].Last
	}

	syncBegun := time.Now()
	switch {
	case sawLastPacket:
		if finalizeErr := r.finalizeReplica(); finalizeErr != nil {
			return false, fmt.Errorf("datanode: finalize %v: %w", r.w.Block(), finalizeErr)
		}
	case wantsSync:
		if syncErr := r.w.Sync(); syncErr != nil {
			return false, fmt.Errorf("datanode: sync %v: %w", r.w.Block(), syncErr)
		}
	}

	if sawLastPacket || wantsSync {
		r.dn.counters.Times.Syncs.Add(1, time.Since(syncBegun))
	}
	r.diskLatency.add(validCount, time.Since(begun))

	r.queueAcks(verified, endOffset)
	if errors.Is(err, errBadChecksum) && !r.isCopy {
		ack := pendingAck{seqno: batch[validCount].Seqno, status: datatransfer.StatusErrorChecksum}
		r.sendOrQueueAck(ack, false)
	}
	return sawLastPacket, err
}

// storePacketBatch writes packets to the replica in as few writes as possible, because the file
// system's cost depends more on the number of writes than on their size.
func (r *blockReceiver) storePacketBatch(batch []datatransfer.Packet) error {
	begun, bytes := time.Now(), int64(0)
	for rest := batch; len(rest) > 0; {
		merged, count := r.sum.MergePackets(rest, r.sums)
		r.sums, rest = merged.Checksums, rest[count:]
		if len(merged.Data) > 0 {
			if err := r.storePacket(&merged); err != nil {
				return err
			}
			bytes += int64(len(merged.Data))
		}
	}

	r.countStoredPackets(len(batch), bytes, time.Since(begun))
	return nil
}

func (r *blockReceiver) countStoredPackets(packets int, bytes int64, took time.Duration) {
	r.dn.counters.WriteBytes.Add(bytes)
	r.dn.counters.Times.Stores.Add(packets, took)
	if r.localWriter {
		r.dn.counters.Clients.LocalWriteBytes.Add(bytes)
	}
}

// checksumTypeMatches reports whether the incoming packets use the replica's checksum type and
// chunk size.
func (r *blockReceiver) checksumTypeMatches() bool {
	sumType, chunkSize := r.w.Checksum()
	return sumType == r.sum.Type && uint32(chunkSize) == r.sum.BytesPer
}

// storePacket writes a packet to the replica, and recomputes the checksums if the replica uses a
// different checksum type or other chunk boundaries. That hides no corruption, as the packet was
// already verified.
//
// After an append a packet may start inside one of the replica's chunks. The rest of that chunk is
// written separately.
func (r *blockReceiver) storePacket(packet *datatransfer.Packet) error {
	offset := packet.Offset - r.padding
	if len(packet.Checksums) > 0 && r.checksumTypeMatches() && r.padding%int64(r.sum.BytesPer) == 0 {
		return r.w.Write(offset, packet.Data, packet.Checksums, true)
	}

	sumType, chunkSize := r.w.Checksum()
	replicaChecksum := datatransfer.Checksum{Type: sumType, BytesPer: uint32(chunkSize)}
	headLength := 0
	if inChunk := int(offset % int64(chunkSize)); inChunk != 0 {
		headLength = min(chunkSize-inChunk, len(packet.Data))
	}

	for _, part := range [][]byte{packet.Data[:headLength], packet.Data[headLength:]} {
		if len(part) == 0 {
			continue
		}
		sums := make([]byte, replicaChecksum.Size(len(part)))
		replicaChecksum.ComputeSums(sums, part)
		if err := r.w.Write(offset, part, sums, true); err != nil {
			return err
		}
		offset += int64(len(part))
	}
	return nil
}

// verifyPacket validates a packet's length and alignment, and verifies its checksums.
func (r *blockReceiver) verifyPacket(packet *datatransfer.Packet) error {
	if packet.IsHeartbeat() || len(packet.Data) == 0 {
		return nil
	}
	if err := r.checkAuthorizedLength(packet.Offset - r.padding + int64(len(packet.Data))); err != nil {
		return err
	}

	// A packet that starts inside a checksum chunk, as after an append, must not extend past that
	// chunk.
	chunkSize := int64(r.sum.BytesPer)
	inChunk := packet.Offset % chunkSize
	overrunsChunk := inChunk != 0 && inChunk+int64(len(packet.Data)) > chunkSize
	if overrunsChunk && r.sum.Type != dfs.ChecksumNull {
		return fmt.Errorf("datanode: packet of %d bytes at unaligned %d: %w",
			len(packet.Data), packet.Offset, datatransfer.ErrFrame)
	}

	if len(packet.Checksums) == 0 && r.req.LazyPersist {
		return nil // lazy-persist writers send no checksums; they are computed when storing
	}
	if bad := r.sum.Verify(packet.Checksums, packet.Data); bad >= 0 {
		r.dn.counters.BadPackets.Add(1)
		return fmt.Errorf("%w: %v at %d from %v",
			errBadChecksum, r.req.Block.Block, packet.Offset+int64(bad), r.up.Net.RemoteAddr())
	}
	return nil
}

// forwardPackets sends packets unchanged to the next node, in one write because they are contiguous
// in the receive buffer. It stops forwarding once that node has failed.
//
// The writer learns of the failure from the next ack. Until then this node keeps writing its
// replica, so a pipeline of three that loses one node still has two good replicas.
func (r *blockReceiver) forwardPackets(batch []datatransfer.Packet) {
	if r.down == nil || len(batch) == 0 || r.mirrorDown.Load() {
		return
	}

	timeout := r.dn.cfg.Timeouts.Write
	if !r.isCopy {
		timeout = r.mirrorTimeout() // or the writer would time out first, and blame this node
	}
	if now := time.Now(); now.Add(timeout).After(r.mirrorDeadline) {
		r.mirrorDeadline = now.Add(timeout + timeout/64)
		// Ignore the error: the next write reports a closed connection.
		_ = r.down.Net.SetWriteDeadline(r.mirrorDeadline)
	}

	size := 0
	for i := range batch {
		size += len(batch[i].Raw)
	}
	first, begun := batch[0].Raw, time.Now()
	if _, err := r.down.Write(first[:size:size]); err != nil {
		r.handleMirrorFailure(err)
		return
	}
	r.mirrorLatency.add(max(len(batch), size/referencePacketSize), time.Since(begun))
}

// handleMirrorFailure stops forwarding to the next node. Only the first call has an effect.
func (r *blockReceiver) handleMirrorFailure(err error) {
	if r.mirrorDown.Swap(true) {
		return
	}

	r.dn.counters.MirrorFailures.Add(1)
	if !errors.Is(err, net.ErrClosed) { // otherwise this DataNode has ended the write
		r.dn.doubtPeer(transferAddr(&r.req.Targets[0].Node))
	}
	r.dn.cfg.Log.Info("downstream DataNode in the pipeline failed",
		"block", r.req.Block.String(), "node", transferAddr(&r.req.Targets[0].Node), "err", err)

	_ = r.down.Close() // closing the mirror connection unblocks the responder
	if r.dn.isToBlameForMirrors() || r.dn.isCutOff(err) {
		_ = r.up.Close() // the writer then drops this DataNode; see reportMirrorFailure
	}
}

// queueAcks queues an acknowledgement for each packet of the batch.
func (r *blockReceiver) queueAcks(batch []datatransfer.Packet, endOffset int64) {
	if r.isCopy {
		return
	}

	end := int64(-1)
	for i := range batch {
		packet := &batch[i]
		if len(packet.Data) > 0 {
			end = packet.Offset - r.padding + int64(len(packet.Data))
		} else if packet.Last {
			end = endOffset
		}

		ack := pendingAck{seqno: packet.Seqno, end: end}
		if r.dn.cfg.BeforeAck != nil && r.req.Source == nil && !packet.IsHeartbeat() {
			ack.kind = classifyPacket(packet, int64(r.sum.BytesPer))
		}
		r.sendOrQueueAck(ack, i+1 < len(batch))
	}
}

// sendOrQueueAck acknowledges a packet. In the middle of a pipeline it queues the ack for the
// responder goroutine, which waits for the downstream ack. The last DataNode sends the ack
// directly, which is cheaper than waking the responder.
func (r *blockReceiver) sendOrQueueAck(ack pendingAck, moreFollow bool) {
	if r.down == nil {
		r.sendAck(ack, moreFollow)
		return
	}
	r.acks <- ack
}

func (r *blockReceiver) countClientWrite() {
	r.dn.counters.Clients.Writes.Add(1)
	if r.localWriter {
		r.dn.counters.Clients.LocalWrites.Add(1)
	}
}
