package datanode

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/datanode/reconstruct"
	"redoubt/internal/security/datasasl"
	"redoubt/internal/throttle"
	"redoubt/internal/wire/datatransfer"
	"redoubt/internal/wire/netlimit"
)

// Packet and write buffer sizes, in bytes.
const (
	packetDataSize = 64 << 10
	// Bytes per packet sent with sendfile; a common io.file.buffer.size.
	sendfilePacketSize = 128 << 10
	sendBatchSize      = 512 << 10
	maxFrameOverhead   = 64 // upper bound of a packet header's size
	sendBuffer         = sendBatchSize + 2*packetDataSize
	smallBuffer        = 16 << 10
)

var (
	sendPool = sync.Pool{New: func() any {
		b := make([]byte, 0, sendBuffer)
		return &b
	}}
	smallPool = sync.Pool{New: func() any {
		b := make([]byte, 0, smallBuffer)
		return &b
	}}
)

// serveReadBlock handles READ_BLOCK. The client may close the connection at any time.
func (dn *DataNode) serveReadBlock(c *datatransfer.Conn, q *datatransfer.ReadRequest) (keepAlive bool, err error) {
	isBackground := q.Client == reconstruct.ReconstructClient
	if !isBackground {
		dn.parity.RecordClientActivity(time.Now())
	}

	r, err := dn.openOrReconstructBlock(q)
	if err != nil {
		return true, dn.sendError(c, err)
	}
	defer r.Close()

	typ, per := r.Checksum()
	sum := datatransfer.Checksum{Type: typ, BytesPer: uint32(per)}
	announced := sum
	if q.NoChecksums {
		announced = datatransfer.Checksum{Type: dfs.ChecksumNull, BytesPer: sum.BytesPer}
	}
	head, err := datatransfer.AppendResponse(nil, &datatransfer.Response{Read: &datatransfer.ReadInfo{Checksum: announced, ChunkOffset: r.StartOffset()}})
	if err != nil {
		return false, err
	}

	out := blockSender{
		dn:              dn,
		c:               c,
		slot:            dn.tasks.connectionLimitSlot(c.Net),
		forClient:       !isBackground,
		background:      isBackground,
		lastWrite:       time.Now(),
		flushEachPacket: isBackground || q.Client == reconstruct.DegradedReadClient,
	}
	n, err := out.sendBlock(head, r, announced)
	dn.counters.ReadBytes.Add(int64(n))
	if isLocalConn(c.Net) {
		dn.counters.Clients.LocalReads.Add(1)
		dn.counters.Clients.LocalReadBytes.Add(int64(n))
	}

	// Once the response has begun, closing the connection is the only way to report an error.
	if err != nil && !out.started {
		return true, errors.Join(err, dn.sendError(c, err))
	}
	if err != nil {
		return false, err
	}

	if err := c.Net.SetReadDeadline(time.Now().Add(dn.cfg.Timeouts.Read)); err != nil {
		return false, err
	}
	st, err := c.ReadClientReadStatus()
	if err != nil {
		return false, err
	}
	if st == datatransfer.StatusErrorChecksum { // the fault may be the client's or the network's
		dn.verifySuspectReplica(q.Block.ID)
	}
	return true, nil
}

// blockSource supplies a block's data, from a replica or by reconstruction from its parity group.
type blockSource interface {
	Checksum() (dfs.ChecksumType, int)
	// StartOffset is the chunk boundary at or before the requested offset. EndOffset is where
	// reading stops.
	StartOffset() int64
	EndOffset() int64
	// Read fills data, whose length is a multiple of the chunk size, with the next bytes. If sums
	// is not nil, it receives their checksums.
	Read(data, sums []byte) (int, error)
	Close() error
}

// openOrReconstructBlock opens the requested range of a block. It reads the local replica, and
// waits for the writer if the replica is still too short. Without a local replica it reconstructs
// the block from its parity group, if it has one.
func (dn *DataNode) openOrReconstructBlock(q *datatransfer.ReadRequest) (blockSource, error) {
	if err := dn.checkBlockPoolID(q.Block); err != nil {
		return nil, err
	}
	if q.Offset < 0 || q.Length < 0 || q.Offset+q.Length < 0 {
		return nil, dfs.Errorf(dfs.IllegalArgument, "Offset %d and length %d don't match block %v", q.Offset, q.Length, q.Block.Block)
	}

	ctx, cancel := context.WithTimeout(dn.ctx, dn.cfg.Timeouts.Visible)
	defer cancel()
	acceptsCorrupt := q.NoChecksums && q.Client == datatransfer.UnverifiedClient
	r, err := dn.state.store.OpenReader(ctx, blockstore.ReadOptions{
		Block: q.Block.Block, Offset: q.Offset, Length: q.Length,
		Verify: q.NoChecksums && !acceptsCorrupt, DataOnly: acceptsCorrupt,
		Exact: q.Client == datatransfer.ExactReplicaClient,
	})
	if err == nil {
		return r, nil
	}

	if !dn.canServeDegradedRead(q.Block.Block, q.Client, err) {
		return nil, err
	}
	ctx, cancel = context.WithTimeout(dn.ctx, degradedReadTimeout)
	defer cancel()
	d, derr := dn.parity.OpenDegradedReader(ctx, q.Block.Block, q.Offset, q.Length, false)
	if derr != nil {
		return nil, derr
	}
	return d, nil
}

// degradedReadTimeout limits how long a read of a lost block may wait for reconstruction to start.
// This includes querying the NameNode and queuing behind other degraded reads. It must be under a
// minute, after which clients give up and try the next DataNode.
const degradedReadTimeout = 30 * time.Second

// canServeDegradedRead reports whether a missing replica can be reconstructed on the fly from its
// parity group. It is false for striped blocks, which clients reconstruct themselves, and for reads
// that are themselves part of a reconstruction.
func (dn *DataNode) canServeDegradedRead(b dfs.Block, clientName string, openErr error) bool {
	isForReconstruction := clientName == reconstruct.ReconstructClient ||
		clientName == reconstruct.DegradedReadClient
	needsStoredReplica := isForReconstruction || clientName == datatransfer.ExactReplicaClient
	if needsStoredReplica || b.ID.IsStriped() || !dfs.Is(openErr, dfs.ReplicaNotFound) {
		return false
	}

	x, err := dn.state.store.Lookup(b.ID)
	return err != nil || x.State == dfs.ReplicaTemporary
}

// blockSender sends a replica's data as packets, like BlockSender in HDFS.
//
// It batches up to 512 KiB of packets per write. For data in the page cache, a system call for
// every 64 KiB would dominate the cost.
type blockSender struct {
	dn         *DataNode
	c          *datatransfer.Conn
	slot       *netlimit.Slot
	limit      *throttle.Rate // bandwidth limit; nil means unthrottled
	timeout    time.Duration  // time limit of each write; 0 means Timeouts.Write
	started    bool           // true once any part of the response has been sent
	forClient  bool           // the reader is a client, not a DataNode
	background bool           // background transfers yield to client traffic
	lastWrite  time.Time      // time of the last write; only for background transfers
	packetSize int64          // data bytes per packet; 0 means packetDataSize
	// flushEachPacket sends each packet immediately instead of in batches. It is set when the
	// receiving DataNode computes parity as the packets arrive.
	flushEachPacket bool
}

// sendBlock writes the response header, the block's data and the empty last packet. It returns the
// data's length.
func (s *blockSender) sendBlock(respHeader []byte, r blockSource, sum datatransfer.Checksum) (sent int64, err error) {
	pool := &sendPool
	if r.EndOffset()-r.StartOffset() <= smallBuffer/2 {
		pool = &smallPool
	}
	owner := pool.Get().(*[]byte)
	defer pool.Put(owner)

	chunk := int64(sum.BytesPer)
	per := max(chunk, packetDataSize/chunk*chunk)
	if datasasl.IsSASLWrapped(s.c.Net) { // the colinmarc/hdfs Go client needs each packet in one SASL message
		per, s.flushEachPacket = max(chunk, datasasl.MaxWrapSize/(chunk+4)*chunk), true
	} else if datasasl.UsesAES(s.c.Net) && !s.flushEachPacket && s.limit == nil {
		per = max(chunk, sendfilePacketSize/chunk*chunk) // use the same packet size as with sendfile
	}
	if s.packetSize > 0 {
		per = s.packetSize
	}

	buf := append((*owner)[:0], respHeader...)
	h := datatransfer.Header{Offset: r.StartOffset()}
	end := r.EndOffset()
	if f, ok := r.(*blockstore.Reader); ok && s.canUseSendfile(f, sum) {
		defer s.enableNagleAlgorithm()()
		buf, err = s.sendWithSendfile(buf, f, &h, sum)
	}
	for h.Offset < end && err == nil {
		buf, err = appendNextPacket(buf, r, &h, min(per, end-h.Offset), sum)
		isFlushDue := len(buf) >= sendBatchSize || s.flushEachPacket || s.limit != nil
		if err == nil && isFlushDue && h.Offset < end {
			err = s.flush(buf)
			buf = buf[:0]
		}
	}
	if err != nil {
		return h.Offset - r.StartOffset(), err
	}

	h.Last, h.Length = true, 0
	buf, _, _ = datatransfer.AppendPacket(buf, &h, 0)
	return h.Offset - r.StartOffset(), s.flush(buf)
}

// canUseSendfile reports whether to send the data from the page cache with sendfile. For small
// reads the extra system calls cost more than copying.
func (s *blockSender) canUseSendfile(r *blockstore.Reader, sum datatransfer.Checksum) bool {
	isPaced := s.flushEachPacket || s.limit != nil
	isLarge := r.EndOffset()-r.StartOffset() > packetDataSize
	return r.CanSendDirect(s.c.Net) && sum.Type != dfs.ChecksumNull && !isPaced && isLarge
}

// sendWithSendfile sends all packets except the empty last one, writing the headers from buf and
// the data with sendfile. It returns buf emptied.
//
// With three in-memory DataNodes and one client, this was 1.25 times as fast as copying and used
// 0.8 times the CPU time. Packets of 64 or 256 KiB were slower.
func (s *blockSender) sendWithSendfile(buf []byte, r *blockstore.Reader, h *datatransfer.Header, sum datatransfer.Checksum) ([]byte, error) {
	chunk := int64(sum.BytesPer)
	per := max(chunk, sendfilePacketSize/chunk*chunk)
	for end := r.EndOffset(); h.Offset < end; h.Seqno++ {
		n := min(per, end-h.Offset)
		h.Length = int32(n)
		var sums []byte
		buf, sums = datatransfer.AppendPacketWithoutData(buf, h, sum.Size(int(n)))
		if err := r.PeekChecksums(sums); err != nil {
			return buf, err
		}
		if err := s.flush(buf); err != nil {
			return buf, err
		}
		buf = buf[:0]
		begun := time.Now()
		if err := r.Send(s.c.Net, n); err != nil {
			return buf, err
		}
		// Record only the duration of this send. The flush call has already counted the packet.
		s.dn.counters.Times.Sends.Add(0, time.Since(begun))
		h.Offset += n
	}
	return buf, nil
}

// enableNagleAlgorithm turns on Nagle's algorithm until restore is called, so that a packet's
// header shares a TCP segment with its data.
func (s *blockSender) enableNagleAlgorithm() (restore func()) {
	tcp, ok := s.c.Net.(*net.TCPConn)
	if !ok || tcp.SetNoDelay(false) != nil {
		return func() {}
	}
	return func() { _ = tcp.SetNoDelay(true) } // ignore the error: the next write reports a closed connection
}

// flush writes b to the connection, and is allowed to modify b's contents.
func (s *blockSender) flush(b []byte) error {
	if err := s.limit.Wait(s.dn.ctx, len(b)); err != nil {
		return err
	}
	s.started = true
	now := time.Now()
	switch {
	case s.forClient:
		s.dn.parity.RecordClientActivity(now)
	case s.background:
		if err := s.dn.parity.YieldToClients(s.dn.ctx, now.Sub(s.lastWrite)); err != nil {
			return err
		}
		now = time.Now()
		s.lastWrite = now
	}
	if err := s.c.Net.SetWriteDeadline(now.Add(cmp.Or(s.timeout, s.dn.cfg.Timeouts.Write))); err != nil {
		return err
	}
	s.slot.DeferEviction(readerStallTimeout)
	_, err := datasasl.WriteEncryptingInPlace(s.c.Net, b)
	s.dn.counters.Times.Sends.Add(1, time.Since(now))
	return err
}

// appendNextPacket appends a packet with the next n bytes of r, and advances h past it.
func appendNextPacket(buf []byte, r blockSource, h *datatransfer.Header, n int64, sum datatransfer.Checksum) ([]byte, error) {
	h.Length = int32(n)
	// Replicas are read in whole checksum chunks, so the buffer needs space for one extra chunk.
	if need := len(buf) + maxFrameOverhead + sum.Size(int(n)) + int(n) + int(sum.BytesPer); cap(buf) < need {
		grown := make([]byte, len(buf), need)
		copy(grown, buf)
		buf = grown
	}

	buf, sums, data := datatransfer.AppendPacket(buf, h, sum.Size(int(n)))
	padded := (int(n) + int(sum.BytesPer) - 1) / int(sum.BytesPer) * int(sum.BytesPer)
	at := len(buf) - len(data)
	if sum.Type == dfs.ChecksumNull {
		sums = nil
	}
	got, err := r.Read(buf[at:at+padded], sums)
	if errors.Is(err, io.EOF) && got == int(n) {
		err = nil
	}
	if err == nil && got != int(n) {
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		return buf, err
	}
	h.Offset += n
	h.Seqno++
	return buf, nil
}

// serveBlockChecksum handles BLOCK_CHECKSUM. On failure it closes the connection without a
// response, because one known client ignores the status and would use a wrong checksum.
func (dn *DataNode) serveBlockChecksum(c *datatransfer.Conn, q *datatransfer.ChecksumRequest) (keepAlive bool, err error) {
	if err := dn.checkBlockPoolID(q.Block); err != nil {
		return false, err
	}
	sum, err := dn.parity.LocalBlockChecksum(dn.ctx, q)
	if err != nil && q.Kind != datatransfer.ChecksumSHA256 && dn.canServeDegradedRead(q.Block.Block, "", err) {
		ctx, cancel := context.WithTimeout(dn.ctx, degradedReadTimeout)
		defer cancel()
		sum, err = dn.parity.LostBlockChecksum(ctx, q)
	}
	if err != nil {
		return false, err
	}
	return true, dn.sendResponse(c, &datatransfer.Response{Checksum: sum})
}

// serveBlockGroupChecksum handles BLOCK_GROUP_CHECKSUM. On failure it closes the connection, like
// serveBlockChecksum, and the client tries another DataNode.
func (dn *DataNode) serveBlockGroupChecksum(c *datatransfer.Conn, q *datatransfer.GroupChecksumRequest) (keepAlive bool, err error) {
	if err := dn.checkBlockPoolID(q.Group); err != nil {
		return false, err
	}
	ctx, cancel := context.WithTimeout(dn.ctx, dn.cfg.Timeouts.Write) // no client waits longer than the write timeout
	defer cancel()
	sum, err := dn.parity.BlockGroupChecksum(ctx, q)
	if err != nil {
		return false, err
	}
	return true, dn.sendResponse(c, &datatransfer.Response{Checksum: sum})
}
