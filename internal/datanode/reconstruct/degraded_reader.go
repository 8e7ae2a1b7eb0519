package reconstruct

import (
	"context"
	"crypto/md5"
	"crypto/sha256"
	"hash"
	"hash/crc32"
	"io"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/datatransfer"
)

// Reader reconstructs a range of a lost block from the other blocks of its parity group, whose
// checksums it verifies. A read of the whole block ends with an error if its CRC differs from the
// one that the NameNode recorded. Clients get the same packets, checksums and errors as from a
// replica.
type Reader struct {
	m     *Reconstructor
	block dfs.Block
	sum   datatransfer.Checksum
	// want holds the block's checksums as recorded by the NameNode. They are checked only if the
	// whole block is read.
	want  protocol.BlockSum
	x     *sourceCombiner
	start int64
	at    int64
	crc   uint32
	hash  hash.Hash // SHA-256 of the reconstructed data; nil if it is not checked
	buf   []byte    // holds the most recently computed piece of the block
	rest  []byte
	err   error
	// isChainLink is set if the Reader's output goes to another DataNode, as one step of a chained
	// reconstruction. That DataNode then handles any read errors.
	isChainLink bool
	// isDegradedRead is set if each Read needs one of the Reconstructor's readSlots.
	isDegradedRead bool
}

// OpenDegradedReader starts reconstructing a range of the lost block b for a reader. Unless
// exactEnd is set, the range's end is rounded up to a checksum chunk boundary. It computes the first
// bytes before it returns, to detect errors early.
//
// At most Config.MaxReaders degraded reads compute at a time. A Reader holds no slot between calls,
// so a client that pauses delays no other.
func (re *Reconstructor) OpenDegradedReader(ctx context.Context, b dfs.Block, off, length int64, exactEnd bool) (*Reader, error) {
	reply, cached, err := re.lookupSources(ctx, b)
	if err != nil {
		return nil, err
	}
	if err := re.acquireReadSlot(ctx, b); err != nil {
		return nil, err
	}
	defer re.releaseReadSlot()
	d, err := re.startDegradedReader(reply, off, length, exactEnd)
	if err != nil && cached && d != nil { // the cached source locations may be out of date
		re.sourceCache.invalidate(b.ID)
		if reply, _, err = re.lookupSources(ctx, b); err == nil {
			d, err = re.startDegradedReader(reply, off, length, exactEnd)
		}
	}
	if err != nil {
		if d != nil {
			re.sourceCache.invalidate(b.ID)
			re.counters.DegradedFailures.Add(1)
		}
		return nil, err
	}
	d.isDegradedRead = true
	re.activeReaders.Add(1)
	re.counters.Degraded.Add(1)
	return d, nil
}

// acquireReadSlot waits for one of the readSlots. The block b is used only in the error message.
func (re *Reconstructor) acquireReadSlot(ctx context.Context, b dfs.Block) error {
	select {
	case re.readSlots <- struct{}{}:
		return nil
	case <-ctx.Done():
		return dfs.Errorf(dfs.Unavailable, "%v has to wait for %d other degraded reads", b, cap(re.readSlots))
	}
}

func (re *Reconstructor) releaseReadSlot() { <-re.readSlots }

// startDegradedReader creates a Reader and computes the first bytes of the range. If a source block
// can't be read, it returns the Reader together with the error.
func (re *Reconstructor) startDegradedReader(sources *control.SourcesReply, off, length int64, exactEnd bool) (*Reader, error) {
	b := sources.Block
	if off > b.Length || length > b.Length-off {
		return nil, dfs.Errorf(dfs.IllegalState, " Offset %d and length %d don't match block %v ( blockLen %d )", off, length, b, b.Length)
	}
	sum := datatransfer.Checksum{Type: sources.Sum.Checksum, BytesPer: uint32(max(0, sources.Sum.BytesPer))}
	if sum.BytesPer == 0 {
		sum = datatransfer.DefaultChecksum
	}
	if err := sum.Validate(); err != nil {
		return nil, err
	}
	per := int64(sum.BytesPer)
	start, end := off-off%per, off+length
	if !exactEnd {
		end = min(b.Length, (end+per-1)/per*per)
	}
	x := re.newSourceCombiner(
		re.ctx,
		sources.Sources,
		start,
		end,
		choosePieceSize(end-start, per, packetSize),
		readOptions{client: DegradedReadClient, chain: true},
	)
	d := newReader(re, b, sum, sources.Sum, x)
	if start == 0 && end == b.Length && !sources.Sum.Digest.IsZero() {
		d.hash = sha256.New()
	}
	return d, d.computeFirstPiece()
}

func newReader(m *Reconstructor, b dfs.Block, sum datatransfer.Checksum, recorded protocol.BlockSum, combiner *sourceCombiner) *Reader {
	return &Reader{m: m, block: b, sum: sum, want: recorded, x: combiner, start: combiner.at, at: combiner.at}
}

// computeFirstPiece computes the first bytes of the range, so that a failure is known before the
// response is sent. On error it closes the source readers.
func (re *Reader) computeFirstPiece() error {
	if re.x.nextPieceLen() == 0 {
		return nil
	}
	re.buf = getPooledBuffer(re.x.piece)
	err := re.fillBuffer()
	if err != nil {
		re.x.close()
	}
	return err
}

// fillBuffer reconstructs the next part of the block into the Reader's buffer.
func (re *Reader) fillBuffer() error {
	re.rest = re.buf[:re.x.nextPieceLen()]
	return re.computePiece(re.rest)
}

// computePiece reconstructs the next bytes of the block into p, whose length must be nextPieceLen.
// It checks the block's CRC before returning the final bytes, so a client that receives the end of
// a block knows that all of it was correct.
func (re *Reader) computePiece(p []byte) error {
	if _, err := re.x.nextPiece(p); err != nil {
		return err
	}
	known := re.want.HasCRC && re.start == 0 && re.x.end == re.block.Length
	striped := re.x.opt.factors != nil && !re.isChainLink
	if known || striped {
		re.crc = crc32.Update(re.crc, protocol.Castagnoli, p)
	}
	if re.hash != nil {
		_, _ = re.hash.Write(p) // writing to a hash never fails
	}
	if re.x.nextPieceLen() > 0 {
		return nil
	}
	if err := re.x.waitForSourceCRCs(); err != nil {
		return err
	}
	if striped {
		return re.x.validateBlock(re.crc)
	}
	err := verifyAgainstRecordedDigest(re.block, digestFromHash(re.hash), re.want.Digest)
	if known && re.crc != re.want.CRC {
		err = dfs.Errorf(dfs.Corrupt, "%v, reconstructed from its parity group, has the CRC %08x instead of %08x", re.block, re.crc, re.want.CRC)
	}
	if err != nil {
		re.m.enqueue(job{jobCheckSources, nil, protocol.Command{Block: re.block, Sources: re.x.sources}})
	}
	return err
}

// Checksum returns the checksum type and chunk size of the block's replicas.
func (re *Reader) Checksum() (dfs.ChecksumType, int) { return re.sum.Type, int(re.sum.BytesPer) }

// StartOffset returns the chunk boundary at or before the requested offset.
func (re *Reader) StartOffset() int64 { return re.start }

// EndOffset returns the offset at which reading stops.
func (re *Reader) EndOffset() int64 { return re.x.end }

// Read fills data with the next bytes of the block, and sums, if not nil, with their checksums.
func (re *Reader) Read(data, sums []byte) (int, error) {
	if re.err != nil {
		return 0, re.err
	}
	if re.at >= re.x.end {
		return 0, io.EOF
	}
	if re.isDegradedRead {
		if err := re.m.acquireReadSlot(re.m.ctx, re.block); err != nil {
			return 0, err
		}
		defer re.m.releaseReadSlot()
	}
	n := 0
	for n < len(data) && re.at < re.x.end {
		if len(re.rest) == 0 {
			if left := re.x.nextPieceLen(); left <= len(data)-n { // compute directly into data to avoid a copy
				re.err = re.computePiece(data[n : n+left])
				n, re.at = n+left, re.at+int64(left)
			} else {
				re.err = re.fillBuffer()
			}
			if re.err != nil {
				if !re.isChainLink {
					re.m.sourceCache.invalidate(re.block.ID)
					re.m.counters.DegradedFailures.Add(1)
				}
				return 0, re.err
			}
			continue
		}
		m := copy(data[n:], re.rest)
		re.rest = re.rest[m:]
		n, re.at = n+m, re.at+int64(m)
	}
	if sums != nil {
		re.sum.ComputeSums(sums[:re.sum.Size(n)], data[:n])
	}
	if !re.isChainLink {
		re.m.counters.DegradedBytes.Add(int64(n))
	}
	return n, nil
}

// Close stops reading the source blocks.
func (re *Reader) Close() error {
	re.x.close()
	if re.buf != nil {
		putPooledBuffer(re.buf)
		re.buf, re.rest = nil, nil
	}
	if re.isDegradedRead {
		re.isDegradedRead = false
		re.m.activeReaders.Add(-1)
	}
	return nil
}

// LostBlockChecksum computes BLOCK_CHECKSUM by reconstructing a block from its parity group.
func (re *Reconstructor) LostBlockChecksum(ctx context.Context, q *datatransfer.ChecksumRequest) (*datatransfer.ChecksumResult, error) {
	length := q.Block.Length
	if length == 0 { // a requested length of 0 means the whole block
		reply, _, err := re.lookupSources(ctx, q.Block.Block)
		if err != nil {
			return nil, err
		}
		length = reply.Block.Length
	}
	d, err := re.OpenDegradedReader(ctx, q.Block.Block, 0, length, true)
	if err != nil {
		return nil, err
	}
	defer d.Close()
	return d.computeChecksum(q)
}

// computeChecksum reads all data and returns the checksum that a replica with this data would have.
func (re *Reader) computeChecksum(q *datatransfer.ChecksumRequest) (*datatransfer.ChecksumResult, error) {
	length, per := re.EndOffset(), int64(re.sum.BytesPer)
	if q.Kind == datatransfer.ChecksumComposite && length > 0 && q.StripeLength > 0 && q.StripeLength%per != 0 {
		return nil, dfs.Errorf(dfs.IllegalArgument, "stripe length %d is not a multiple of %d bytes per checksum", q.StripeLength, per)
	}
	stripes := crcPolynomial(re.sum.Type).NewCRCComposer(per, q.StripeLength)
	data := make([]byte, max(per, packetSize/per*per))
	sums := make([]byte, re.sum.Size(len(data)))
	hash := md5.New()
	for {
		n, err := re.Read(data, sums)
		if err == io.EOF {
			break
		}
		if err != nil {
			return nil, err
		}
		covers := sums[:re.sum.Size(n)]
		_, _ = hash.Write(covers) // writing to a hash never fails
		stripes.Add(covers, int64(n))
	}
	r := &datatransfer.ChecksumResult{
		BytesPerCRC:  re.sum.BytesPer,
		CRCPerBlock:  uint64((length + per - 1) / per),
		Type:         re.sum.Type,
		Kind:         q.Kind,
		StripeLength: q.StripeLength,
	}
	r.Sum = hash.Sum(nil)
	if q.Kind == datatransfer.ChecksumComposite {
		r.Sum = stripes.Sum()
	}
	return r, nil
}

// PieceSize returns how many bytes of the block the Reader reconstructs at a time.
func (re *Reader) PieceSize() int { return re.x.piece }
