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
	"redoubt/internal/protocol"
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
func (dn *DataNode) serveReadBlock(
	conn *datatransfer.Conn, req *datatransfer.ReadRequest,
) (keepAlive bool, err error) {
	isBackground := req.Client == reconstruct.ReconstructClient
	if !isBackground {
		dn.parity.RecordClientActivity(time.Now())
	}

	source, err := dn.openOrReconstructBlock(req)
	if err != nil {
		return true, dn.sendError(conn, err)
	}
	defer source.Close()

	sumType, chunkSize := source.Checksum()
	sum := datatransfer.Checksum{Type: sumType, BytesPer: uint32(chunkSize)}
	announced := sum
	if req.NoChecksums {
		announced = datatransfer.Checksum{Type: dfs.ChecksumNull, BytesPer: sum.BytesPer}
	}
	info := &datatransfer.ReadInfo{Checksum: announced, ChunkOffset: source.StartOffset()}
	respHeader, err := datatransfer.AppendResponse(nil, &datatransfer.Response{Read: info})
	if err != nil {
		return false, err
	}

	sender := blockSender{
		dn:              dn,
		c:               conn,
		slot:            dn.tasks.connectionLimitSlot(conn.Net),
		forClient:       !isBackground,
		background:      isBackground,
		lastWrite:       time.Now(),
		flushEachPacket: isBackground || req.Client == reconstruct.DegradedReadClient,
	}
	sent, err := sender.sendBlock(respHeader, source, announced)
	dn.counters.ReadBytes.Add(int64(sent))
	if isLocalConn(conn.Net) {
		dn.counters.Clients.LocalReads.Add(1)
		dn.counters.Clients.LocalReadBytes.Add(int64(sent))
	}

	// Once the response has begun, closing the connection is the only way to report an error.
	if err != nil && !sender.started {
		return true, errors.Join(err, dn.sendError(conn, err))
	}
	if err != nil {
		return false, err
	}

	if err := conn.Net.SetReadDeadline(time.Now().Add(dn.cfg.Timeouts.Read)); err != nil {
		return false, err
	}
	status, err := conn.ReadClientReadStatus()
	if err != nil {
		return false, err
	}
	if status == datatransfer.StatusErrorChecksum { // the fault may be the client's or the network's
		dn.verifySuspectReplica(req.Block.ID)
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
func (dn *DataNode) openOrReconstructBlock(req *datatransfer.ReadRequest) (blockSource, error) {
	if err := dn.checkBlockPoolID(req.Block); err != nil {
		return nil, err
	}
	if req.Offset < 0 || req.Length < 0 || req.Offset+req.Length < 0 {
		return nil, dfs.Errorf(dfs.IllegalArgument, "Offset %d and length %d don't match block %v",
			req.Offset, req.Length, req.Block.Block)
	}

	if req.Block.GenStamp&protocol.NewerVersionFlag != 0 {
		if err := dn.redirectToNewerVersion(req); err != nil {
			return nil, err
		}
	}

	ctx, cancel := context.WithTimeout(dn.ctx, dn.cfg.Timeouts.Visible)
	defer cancel()
	acceptsCorrupt := req.NoChecksums && req.Client == datatransfer.UnverifiedClient
	reader, err := dn.state.store.OpenReader(ctx, blockstore.ReadOptions{
		Block:    req.Block.Block,
		Offset:   req.Offset,
		Length:   req.Length,
		Verify:   req.NoChecksums && !acceptsCorrupt,
		DataOnly: acceptsCorrupt,
		Exact:    req.Client == datatransfer.ExactReplicaClient,
	})
	if err == nil {
		return reader, nil
	}

	if !dn.canServeDegradedRead(req.Block.Block, req.Client, err) {
		return nil, err
	}
	ctx, cancel = context.WithTimeout(dn.ctx, degradedReadTimeout)
	defer cancel()
	degraded, degradedErr := dn.parity.OpenDegradedReader(ctx, req.Block.Block, req.Offset, req.Length, false)
	if degradedErr != nil {
		return nil, degradedErr
	}
	return degraded, nil
}

// redirectToNewerVersion turns a request with protocol.NewerVersionFlag into an ordinary one for as
// much of its range as the replica has. The checksums would match even if the bytes have changed, so
// it refuses a reader that relies on them.
func (dn *DataNode) redirectToNewerVersion(req *datatransfer.ReadRequest) error {
	req.Block.GenStamp &^= protocol.NewerVersionFlag
	if !req.NoChecksums {
		return dfs.Errorf(dfs.Unavailable, "only a newer version of %s exists, which does not match "+
			"the namespace; -get -ignoreCrc reads it", req.Block.ID)
	}

	replica, err := dn.state.store.Lookup(req.Block.ID)
	if err != nil {
		return err
	}
	if req.Offset >= replica.Block.Length {
		return dfs.Errorf(dfs.Unavailable, "%s was truncated to %d bytes by an edit that is lost",
			req.Block.ID, replica.Block.Length)
	}
	req.Length = min(req.Length, replica.Block.Length-req.Offset)
	return nil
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

	replica, err := dn.state.store.Lookup(b.ID)
	return err != nil || replica.State == dfs.ReplicaTemporary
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
func (s *blockSender) sendBlock(
	respHeader []byte, source blockSource, sum datatransfer.Checksum,
) (sent int64, err error) {
	pool := &sendPool
	if source.EndOffset()-source.StartOffset() <= smallBuffer/2 {
		pool = &smallPool
	}
	pooledBuf := pool.Get().(*[]byte)
	defer pool.Put(pooledBuf)

	chunkSize := int64(sum.BytesPer)
	packetSize := max(chunkSize, packetDataSize/chunkSize*chunkSize)
	if datasasl.IsSASLWrapped(s.c.Net) {
		// The colinmarc/hdfs Go client needs each packet in one SASL message.
		packetSize = max(chunkSize, datasasl.MaxWrapSize/(chunkSize+4)*chunkSize)
		s.flushEachPacket = true
	} else if datasasl.UsesAES(s.c.Net) && !s.flushEachPacket && s.limit == nil {
		// Use the same packet size as with sendfile.
		packetSize = max(chunkSize, sendfilePacketSize/chunkSize*chunkSize)
	}
	if s.packetSize > 0 {
		packetSize = s.packetSize
	}

	buf := append((*pooledBuf)[:0], respHeader...)
	header := datatransfer.Header{Offset: source.StartOffset()}
	end := source.EndOffset()
	if replica, ok := source.(*blockstore.Reader); ok && s.canUseSendfile(replica, sum) {
		defer s.enableNagleAlgorithm()()
		buf, err = s.sendWithSendfile(buf, replica, &header, sum)
	}
	for header.Offset < end && err == nil {
		buf, err = appendNextPacket(buf, source, &header, min(packetSize, end-header.Offset), sum)
		isFlushDue := len(buf) >= sendBatchSize || s.flushEachPacket || s.limit != nil
		if err == nil && isFlushDue && header.Offset < end {
			err = s.flush(buf)
			buf = buf[:0]
		}
	}
	if err != nil {
		return header.Offset - source.StartOffset(), err
	}

	header.Last, header.Length = true, 0
	buf, _, _ = datatransfer.AppendPacket(buf, &header, 0)
	return header.Offset - source.StartOffset(), s.flush(buf)
}

// canUseSendfile reports whether to send the data from the page cache with sendfile. For small
// reads the extra system calls cost more than copying.
func (s *blockSender) canUseSendfile(source *blockstore.Reader, sum datatransfer.Checksum) bool {
	isPaced := s.flushEachPacket || s.limit != nil
	isLarge := source.EndOffset()-source.StartOffset() > packetDataSize
	return source.CanSendDirect(s.c.Net) && sum.Type != dfs.ChecksumNull && !isPaced && isLarge
}

// sendWithSendfile sends all packets except the empty last one, writing the headers from buf and
// the data with sendfile. It returns buf emptied.
//
// With three in-memory DataNodes and one client, this was 1.25 times as fast as copying and used
// 0.8 times the CPU time. Packets of 64 or 256 KiB were slower.
func (s *blockSender) sendWithSendfile(
	buf []byte, source *blockstore.Reader, header *datatransfer.Header, sum datatransfer.Checksum,
) ([]byte, error) {
	chunkSize := int64(sum.BytesPer)
	packetSize := max(chunkSize, sendfilePacketSize/chunkSize*chunkSize)

	for end := source.EndOffset(); header.Offset < end; header.Seqno++ {
		length := min(packetSize, end-header.Offset)
		header.Length = int32(length)
		var sums []byte
		buf, sums = datatransfer.AppendPacketWithoutData(buf, header, sum.Size(int(length)))
		if err := source.PeekChecksums(sums); err != nil {
			return buf, err
		}
		if err := s.flush(buf); err != nil {
			return buf, err
		}
		buf = buf[:0]

		begun := time.Now()
		if err := source.Send(s.c.Net, length); err != nil {
			return buf, err
		}
		// Record only the duration of this send. The flush call has already counted the packet.
		s.dn.counters.Times.Sends.Add(0, time.Since(begun))
		header.Offset += length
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

	// Ignore the error: the next write reports a closed connection.
	return func() { _ = tcp.SetNoDelay(true) }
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

// appendNextPacket appends a packet with the next n bytes of source, and advances header past it.
func appendNextPacket(
	buf []byte, source blockSource, header *datatransfer.Header, n int64, sum datatransfer.Checksum,
) ([]byte, error) {
	header.Length = int32(n)

	// Replicas are read in whole checksum chunks, so the buffer needs space for one extra chunk.
	need := len(buf) + maxFrameOverhead + sum.Size(int(n)) + int(n) + int(sum.BytesPer)
	if cap(buf) < need {
		grown := make([]byte, len(buf), need)
		copy(grown, buf)
		buf = grown
	}

	buf, sums, data := datatransfer.AppendPacket(buf, header, sum.Size(int(n)))
	padded := (int(n) + int(sum.BytesPer) - 1) / int(sum.BytesPer) * int(sum.BytesPer)
	dataStart := len(buf) - len(data)
	if sum.Type == dfs.ChecksumNull {
		sums = nil
	}

	got, err := source.Read(buf[dataStart:dataStart+padded], sums)
	if errors.Is(err, io.EOF) && got == int(n) {
		err = nil
	}
	if err == nil && got != int(n) {
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		return buf, err
	}

	header.Offset += n
	header.Seqno++
	return buf, nil
}

// serveBlockChecksum handles BLOCK_CHECKSUM. On failure it closes the connection without a
// response, because one known client ignores the status and would use a wrong checksum.
func (dn *DataNode) serveBlockChecksum(
	conn *datatransfer.Conn, req *datatransfer.ChecksumRequest,
) (keepAlive bool, err error) {
	if err := dn.checkBlockPoolID(req.Block); err != nil {
		return false, err
	}

	sum, err := dn.parity.LocalBlockChecksum(dn.ctx, req)
	if err != nil && req.Kind != datatransfer.ChecksumSHA256 &&
		dn.canServeDegradedRead(req.Block.Block, "", err) {
		ctx, cancel := context.WithTimeout(dn.ctx, degradedReadTimeout)
		defer cancel()
		sum, err = dn.parity.LostBlockChecksum(ctx, req)
	}
	if err != nil {
		return false, err
	}

	return true, dn.sendResponse(conn, &datatransfer.Response{Checksum: sum})
}

// serveBlockGroupChecksum handles BLOCK_GROUP_CHECKSUM. On failure it closes the connection, like
// serveBlockChecksum, and the client tries another DataNode.
func (dn *DataNode) serveBlockGroupChecksum(
	conn *datatransfer.Conn, req *datatransfer.GroupChecksumRequest,
) (keepAlive bool, err error) {
	if err := dn.checkBlockPoolID(req.Group); err != nil {
		return false, err
	}

	// No client waits longer than the write timeout.
	ctx, cancel := context.WithTimeout(dn.ctx, dn.cfg.Timeouts.Write)
	defer cancel()
	sum, err := dn.parity.BlockGroupChecksum(ctx, req)
	if err != nil {
		return false, err
	}
	return true, dn.sendResponse(conn, &datatransfer.Response{Checksum: sum})
}
