package reconstruct

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/datatransfer"
	"redoubt/raid"
)

// A sourceReader reads one source block ahead of the sourceCombiner that consumes it. It reuses a
// fixed number of buffers, which bounds its memory:
//
//	free --> run: read, verify --> pieces --> combiner.nextPiece --> free
//	  ^                                                                |
//	  +------------------ 4 buffers per source ------------------------+
//
// If a location fails, the next one resumes after the last complete piece.

// Read sizes for the sources of an encoding, reconstruction or degraded read.
const (
	maxPieceSize = 128 << 10 // largest piece read at a time, in bytes
	minPieceSize = 16 << 10  // smallest piece read at a time, in bytes
	readAhead    = 4         // read-ahead buffers per source block
)

// The client names with which DataNodes read source blocks from each other. A DataNode never
// reconstructs a missing block for such a read; otherwise the DataNodes of two lost blocks would
// call each other forever. Reads by ReconstructClient also yield to client traffic.
const (
	ReconstructClient  = "redoubt-fold"
	DegradedReadClient = "redoubt-degraded-read"
)

// sourceReader prefetches and verifies a range of one input block of a parity encoding or
// reconstruction. If a replica fails, it continues with the next replica.
type sourceReader struct {
	re  *Reconstructor
	src protocol.BlockSource
	opt *readOptions
	// start is the block offset at which reading began.
	start   int64
	at, end int64 // the range still to be read
	piece   int   // bytes per read, except for the last read
	pieces  chan []byte
	// free holds the buffers to fill. A nil entry is allocated on demand.
	free chan []byte
	// wantCRC makes the reader compute the CRC of the data. It is set only when the whole block is
	// read, because the NameNode records whole-block CRCs.
	wantCRC  bool
	crc      uint32    // CRC32C of the data read
	hash     hash.Hash // SHA-256 of the data read; nil if not needed
	checksum datatransfer.Checksum
	// usedLocations lists the replicas that supplied data. If only one did and the block's CRC is
	// wrong, that replica is corrupt.
	usedLocations []int
	err           error // read error; valid once the pieces channel is closed
	// chain, if set, lists source blocks that other DataNodes combine into the one stream read
	// here.
	chain []protocol.BlockSource
	// validationCRC is the CRC32C that a chain of DataNodes sends after erasure-coded data, for
	// checking the reconstructed block. It is valid once the pieces channel is closed.
	validationCRC uint32
}

func newSourceReader(
	re *Reconstructor, src protocol.BlockSource, off, end int64, pieceSize int, opt *readOptions,
) *sourceReader {
	end = max(0, min(end, src.Block.Length))
	in := &sourceReader{
		re:     re,
		src:    src,
		opt:    opt,
		end:    end,
		piece:  pieceSize,
		pieces: make(chan []byte, readAhead),
		free:   make(chan []byte, readAhead),
	}
	in.start = min(off, end)
	in.at = in.start
	for range readAhead {
		in.free <- nil
	}
	return in
}

func (in *sourceReader) readsWholeBlock() bool {
	return in.start == 0 && in.end == in.src.Block.Length
}

// checksumMismatchError reports a replica that matches its own checksums but not the CRC or digest
// recorded by the NameNode.
//
// A disk fault can't cause this. Either data and checksums were both modified, or the NameNode and
// the DataNode disagree about the block's contents.
type checksumMismatchError struct {
	source   dfs.BlockID
	location int    // index of the bad replica's location; -1 if several were read
	got      uint32 // computed CRC; equals the expected CRC if only the SHA-256 differs
	want     uint32
}

func (e *checksumMismatchError) Error() string {
	if e.got == e.want {
		return fmt.Sprintf("datanode: SHA-256 digest mismatch in %v", e.source)
	}
	return fmt.Sprintf("datanode: %v has the CRC %08x instead of %08x", e.source, e.got, e.want)
}

// run reads the source block's whole range and then closes the pieces channel.
func (in *sourceReader) run(ctx context.Context) {
	defer close(in.pieces)

	in.err = in.readWithRetry(ctx)
	if in.err != nil || !in.wantCRC || !in.src.HasCRC {
		return
	}

	if in.crc != in.src.CRC || in.src.Digest.Contradicts(digestFromHash(in.hash)) {
		mismatch := &checksumMismatchError{source: in.src.Block.ID, location: -1, got: in.crc, want: in.src.CRC}
		if len(in.usedLocations) == 1 {
			mismatch.location = in.usedLocations[0]
			in.re.reportCorruptReplica(in.src.Block, &in.src.Targets[mismatch.location], mismatch)
		}
		in.err = mismatch
	}
}

// readWithRetry tries each replica in turn, and makes a second pass if the first read any data. A
// restarting DataNode is back within seconds, but rescheduling a reconstruction takes much longer.
func (in *sourceReader) readWithRetry(ctx context.Context) error {
	if in.chain != nil {
		return in.readFrom(ctx, nil)
	}
	if len(in.src.Targets) == 0 {
		return dfs.Errorf(dfs.Unavailable, "no known location of %v", in.src.Block)
	}

	var errs []error
	var reported []int // locations reported as corrupt
	for range 2 {
		began := in.at
		for _, i := range in.locationsLocalFirst() {
			location, before := &in.src.Targets[i], in.at
			err := in.readFrom(ctx, location)
			if in.at > before || (in.start == in.end && err == nil) {
				in.usedLocations = append(in.usedLocations, i)
			}
			if err == nil {
				return nil
			}
			if ctx.Err() != nil {
				return &dfs.Error{
					Kind: dfs.Canceled,
					Op:   "read " + in.src.Block.String(),
					Err:  context.Cause(ctx),
				}
			}

			isReportable := in.opt.reportCorrupt && dfs.Is(err, dfs.Corrupt) &&
				location.Node.UUID != in.re.node.ID().UUID
			if isReportable && !slices.Contains(reported, i) {
				reported = append(reported, i)
				in.re.reportCorruptReplica(in.src.Block, location, err)
			}
			errs = append(errs, fmt.Errorf("datanode: %v of %s: %w", in.src.Block, location.Node.UUID, err))
		}
		if in.at == began {
			break
		}
	}
	return errors.Join(errs...)
}

// locationsLocalFirst returns the indexes of the source block's replica locations, with this
// DataNode first.
func (in *sourceReader) locationsLocalFirst() (order []int) {
	self := in.re.node.ID().UUID
	for i := range in.src.Targets {
		if in.src.Targets[i].Node.UUID == self {
			order = append([]int{i}, order...)
		} else {
			order = append(order, i)
		}
	}
	return order
}

func (in *sourceReader) readFrom(ctx context.Context, location *protocol.Target) error {
	stream, err := in.open(ctx, location)
	if err != nil {
		return err
	}

	for in.at < in.end {
		var buf []byte
		select {
		case buf = <-in.free:
		case <-ctx.Done():
			stream.close(false)
			return ctx.Err()
		}
		if buf == nil {
			buf = getPooledBuffer(in.piece)
		}

		buf = buf[:min(int64(in.piece), in.end-in.at)]
		if err := stream.fill(buf); err != nil {
			in.free <- buf
			stream.close(false)
			return err
		}

		if in.wantCRC {
			in.crc = stream.updateCRC(in.crc, buf)
		}
		if in.hash != nil {
			_, _ = in.hash.Write(buf) // writing to a hash never fails
		}
		in.at += int64(len(buf))
		in.pieces <- buf
	}

	if in.chain != nil && in.opt.factors != nil {
		in.validationCRC, err = stream.(*remoteStream).readChainValidationCRC()
	}
	stream.close(err == nil)
	return err
}

// releaseBuffers returns the idle buffers to the pool.
func (in *sourceReader) releaseBuffers() {
	for b := range in.pieces {
		putPooledBuffer(b)
	}
	for len(in.free) > 0 {
		putPooledBuffer(<-in.free)
	}
}

var piecePool = sync.Pool{New: func() any { return new([maxPieceSize]byte) }}

func getPooledBuffer(n int) []byte {
	if n > maxPieceSize {
		return make([]byte, n)
	}
	return piecePool.Get().(*[maxPieceSize]byte)[:n]
}

func putPooledBuffer(b []byte) {
	if cap(b) == maxPieceSize {
		piecePool.Put((*[maxPieceSize]byte)(b[:maxPieceSize]))
	}
}

// replicaStream reads the verified data of one replica sequentially.
type replicaStream interface {
	// fill reads exactly len(p) bytes into p.
	fill(p []byte) error
	// updateCRC extends crc with p, which must be the buffer of the last fill.
	updateCRC(crc uint32, p []byte) uint32
	// close releases the stream. Set complete if the whole requested range was read.
	close(complete bool)
}

func (in *sourceReader) open(ctx context.Context, location *protocol.Target) (replicaStream, error) {
	if in.chain != nil {
		return in.openChain(ctx)
	}
	if location.Node.UUID == in.re.node.ID().UUID {
		return in.openLocal(ctx)
	}
	return in.openRemote(ctx, location)
}

func (in *sourceReader) openLocal(ctx context.Context) (replicaStream, error) {
	b := in.src.Block
	replica, err := in.re.store.Lookup(b.ID)
	if err != nil || replica.State != dfs.ReplicaFinalized || replica.Block != b {
		return nil, dfs.Errorf(dfs.ReplicaNotFound, "Replica not found for %v of %d bytes", b, b.Length)
	}

	opt := blockstore.ReadOptions{Block: b, Offset: in.at, Length: in.end - in.at, Verify: true}
	r, err := in.re.store.OpenReader(ctx, opt)
	if err != nil {
		return nil, err
	}

	typ, chunkSize := r.Checksum()
	in.checksum = datatransfer.Checksum{Type: typ, BytesPer: uint32(chunkSize)}
	stream := &localStream{
		r:         r,
		chunk:     chunkSize,
		skip:      int(in.at - r.StartOffset()),
		bytesRead: &in.re.counters.LocalBytes,
	}
	if typ == dfs.ChecksumCRC32C {
		stream.composer = raid.CRC32C.NewCRCComposer(int64(chunkSize), 0)
	}
	return stream, nil
}

// localStream reads a local replica.
type localStream struct {
	r         *blockstore.Reader
	chunk     int
	skip      int    // bytes to skip before the requested offset
	rest      []byte // unread bytes of a partly consumed checksum chunk
	buf       []byte
	bytesRead *atomic.Int64

	// composer derives the CRC32C of the data from the replica's stored checksums, which is cheaper
	// than computing it from the data. direct is set if that was possible for the last read,
	// because it covered whole checksum chunks.
	composer *raid.CRCComposer // nil unless the replica's checksums are CRC32C
	sums     []byte
	direct   bool
}

func (l *localStream) fill(p []byte) error {
	l.direct = l.composer != nil
	if l.direct {
		l.composer.Reset()
	}

	for len(p) > 0 {
		if len(l.rest) > 0 {
			n := copy(p, l.rest)
			l.rest = l.rest[n:]
			p = p[n:]
			l.direct = false
			continue
		}

		// The replica is read in whole checksum chunks. A chunk of which p needs only a part goes
		// through l.buf.
		dst := p[:len(p)/l.chunk*l.chunk]
		isBuffered := l.skip > 0 || len(dst) == 0
		if isBuffered {
			if l.buf == nil {
				l.buf = make([]byte, l.chunk)
			}
			dst, l.direct = l.buf, false
		}
		if need := (len(dst) + l.chunk - 1) / l.chunk * 4; cap(l.sums) < need {
			l.sums = make([]byte, need)
		}

		n, err := l.r.Read(dst, l.sums[:cap(l.sums)])
		if err == io.EOF {
			err = io.ErrUnexpectedEOF
		}
		if err != nil {
			return err
		}
		l.bytesRead.Add(int64(n))

		if l.direct {
			l.composer.Add(l.sums[:cap(l.sums)], int64(n))
		}
		if isBuffered {
			l.rest, l.skip = dst[min(l.skip, n):n], 0
		} else {
			p = p[n:]
		}
	}
	return nil
}

func (l *localStream) updateCRC(crc uint32, p []byte) uint32 {
	if !l.direct {
		return crc32.Update(crc, protocol.Castagnoli, p)
	}
	return raid.CombineCRC(crc, l.composer.CRC(), int64(len(p)))
}

func (l *localStream) close(bool) { _ = l.r.Close() } // closing a read-only replica cannot lose data

// openRemote reads from another DataNode with an ordinary READ_BLOCK request.
func (in *sourceReader) openRemote(ctx context.Context, location *protocol.Target) (replicaStream, error) {
	start := func(conn *datatransfer.Conn) (*datatransfer.BlockReader, error) {
		return conn.StartRead(&datatransfer.ReadRequest{
			Block:  in.re.blockRefWithReadToken(in.src.Block, in.opt.tokens),
			Client: in.opt.client,
			Offset: in.at,
			Length: in.end - in.at,
		})
	}
	return in.openStream(ctx, location, start)
}

// openStream connects to a DataNode and calls start to begin the read.
func (in *sourceReader) openStream(
	ctx context.Context,
	location *protocol.Target,
	start func(*datatransfer.Conn) (*datatransfer.BlockReader, error),
) (replicaStream, error) {
	timeout := cmp.Or(in.opt.timeout, min(in.re.cfg.ReadTimeout, in.re.cfg.DialTimeout))
	nc, err := in.re.dial(ctx, location, timeout)
	if err != nil {
		return nil, err
	}

	stream := &remoteStream{re: in.re, c: datatransfer.NewConn(nc), timeout: timeout}
	// Closing the connection interrupts a blocked read.
	stream.stop = context.AfterFunc(ctx, func() { _ = nc.Close() })
	if err := nc.SetDeadline(time.Now().Add(stream.timeout)); err != nil {
		stream.close(false)
		return nil, err
	}
	if stream.br, err = start(stream.c); err != nil {
		stream.close(false)
		return nil, err
	}

	in.checksum = stream.br.Checksum()
	return stream, nil
}

// remoteStream reads a replica from another DataNode.
type remoteStream struct {
	re      *Reconstructor
	c       *datatransfer.Conn
	br      *datatransfer.BlockReader
	rest    []byte
	timeout time.Duration
	stop    func() bool
}

// fill reads exactly len(p) bytes. Each call renews the read deadline, so that a slow DataNode is
// not mistaken for a dead one.
func (r *remoteStream) fill(p []byte) error {
	if err := r.c.Net.SetReadDeadline(time.Now().Add(r.timeout)); err != nil {
		return err
	}

	for len(p) > 0 {
		if len(r.rest) == 0 {
			var err error
			if r.rest, err = r.br.Next(); err != nil {
				return r.handleReadError(err)
			}
			r.re.counters.RemoteBytes.Add(int64(len(r.rest)))
		}
		n := copy(p, r.rest)
		r.rest, p = r.rest[n:], p[n:]
	}
	return nil
}

func (r *remoteStream) updateCRC(crc uint32, p []byte) uint32 {
	return crc32.Update(crc, protocol.Castagnoli, p)
}

// handleReadError notifies the other DataNode of a checksum error, so that it verifies its replica.
// It converts io.EOF to io.ErrUnexpectedEOF.
func (r *remoteStream) handleReadError(err error) error {
	if dfs.Is(err, dfs.Corrupt) {
		_ = r.br.ReportChecksumError() // on failure, the peer's scrubber still finds the corruption
	}
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}

func (r *remoteStream) close(complete bool) {
	if complete && r.br != nil {
		if _, err := r.br.Next(); err == io.EOF {
			_ = r.br.Finish() // ignore the error: this message only affects the peer's log
		}
	}
	r.stop()
	r.c.ReleaseBuffer()
	r.re.node.CloseConn(r.c.Net)
}

// reportCorruptReplica reports a corrupt replica, local or remote, to the NameNodes.
func (re *Reconstructor) reportCorruptReplica(b dfs.Block, location *protocol.Target, err error) {
	re.cfg.Log.Error("corrupt replica",
		"block", b.String(), "node", location.Node.UUID, "storage", location.Storage, "err", err)
	re.counters.CorruptReplicas.Add(1)

	// A dfs.Corrupt error means that the replica failed its own checksums.
	re.node.ReportCorrupt(b, location, !dfs.Is(err, dfs.Corrupt))
}
