package reconstruct

import (
	"context"
	"crypto/md5"
	"crypto/sha256"
	"hash"
	"hash/crc32"
	"io"
	"sync"

	"redoubt/dfs"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/datatransfer"
)

// Reader reconstructs a range of a lost block from its parity group. Sources are verified against
// their checksums. A read of the whole block ends with an error if its CRC differs from the
// recorded one.
//
// Clients get the same packets, checksums and errors as from a replica, and can't tell that the
// replica is lost.
type Reader struct {
	m     *Reconstructor
	block dfs.Block
	sum   datatransfer.Checksum
	// want holds the NameNode's recorded checksums, checked only if the whole block is read.
	want  dfs.BlockSum
	x     *sourceCombiner
	start int64
	at    int64
	crc   uint32
	hash  hash.Hash // SHA-256 of the output, if a recorded digest is to be checked
	buf   []byte    // holds the most recently computed piece of the block
	rest  []byte
	err   error
	// isChainLink is set if the Reader's output goes to another DataNode, as one step of a chained
	// reconstruction. That DataNode then handles any read errors.
	isChainLink bool
	releaseSlot func()
}

// OpenDegradedReader starts reconstructing a range of the lost block b for a reader. Unless
// exactEnd is set, the range's end is rounded up to a checksum chunk boundary. It waits while
// Config.MaxReaders such reads are running. It computes the first bytes before it returns, to
// detect errors early.
func (m *Reconstructor) OpenDegradedReader(ctx context.Context, b dfs.Block, off, length int64, exactEnd bool) (*Reader, error) {
	reply, cached, err := m.lookupSources(ctx, b)
	if err != nil {
		return nil, err
	}
	free, err := acquireSemaphore(ctx, m.readSlots, b)
	if err != nil {
		return nil, err
	}
	d, err := m.startDegradedReader(reply, off, length, exactEnd)
	if err != nil && cached && d != nil { // the cached source locations may be out of date
		m.sourceCache.invalidate(b.ID)
		if reply, _, err = m.lookupSources(ctx, b); err == nil {
			d, err = m.startDegradedReader(reply, off, length, exactEnd)
		}
	}
	if err != nil {
		free()
		if d != nil {
			m.sourceCache.invalidate(b.ID)
			m.counters.DegradedFailures.Add(1)
		}
		return nil, err
	}
	d.releaseSlot = free
	m.counters.Degraded.Add(1)
	return d, nil
}

// acquireSemaphore waits for a slot of sem and returns a function that releases it. The block b is
// used only in the error message.
func acquireSemaphore(ctx context.Context, sem chan struct{}, b dfs.Block) (release func(), err error) {
	select {
	case sem <- struct{}{}:
		return sync.OnceFunc(func() { <-sem }), nil
	case <-ctx.Done():
		return nil, dfs.Errorf(dfs.Unavailable, "%v is already being reconstructed for %d readers", b, cap(sem))
	}
}

// startDegradedReader creates a Reader and computes the first bytes of the range. If a source block
// can't be read, it returns the Reader together with the error.
func (m *Reconstructor) startDegradedReader(sources *control.SourcesReply, off, length int64, exactEnd bool) (*Reader, error) {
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
	x := m.newSourceCombiner(m.ctx, sources.Sources, start, end, choosePieceSize(end-start, per, packetSize), readOptions{client: DegradedReadClient, chain: true})
	d := newReader(m, b, sum, sources.Sum, x)
	if start == 0 && end == b.Length && !sources.Sum.Digest.IsZero() {
		d.hash = sha256.New()
	}
	return d, d.computeFirstPiece()
}

func newReader(m *Reconstructor, b dfs.Block, sum datatransfer.Checksum, recorded dfs.BlockSum, combiner *sourceCombiner) *Reader {
	return &Reader{m: m, block: b, sum: sum, want: recorded, x: combiner, start: combiner.at, at: combiner.at, releaseSlot: func() {}}
}

// computeFirstPiece computes the first bytes of the range, so that a failure is known before the
// response is sent. On error it closes the source readers.
func (d *Reader) computeFirstPiece() error {
	if d.x.nextPieceLen() == 0 {
		return nil
	}
	d.buf = getPooledBuffer(d.x.piece)
	err := d.fillBuffer()
	if err != nil {
		d.x.close()
	}
	return err
}

// fillBuffer reconstructs the next part of the block into the Reader's buffer.
func (d *Reader) fillBuffer() error {
	d.rest = d.buf[:d.x.nextPieceLen()]
	return d.computePiece(d.rest)
}

// computePiece computes the next piece into p, which must have the piece's length.
//
// The last piece is returned only after the CRC has been checked, so a client that receives the end
// of a block knows that all of it was correct.
func (d *Reader) computePiece(p []byte) error {
	if _, err := d.x.nextPiece(p); err != nil {
		return err
	}
	known := d.want.HasCRC && d.start == 0 && d.x.end == d.block.Length
	striped := d.x.opt.factors != nil && !d.isChainLink
	if known || striped {
		d.crc = crc32.Update(d.crc, dfs.Castagnoli, p)
	}
	if d.hash != nil {
		_, _ = d.hash.Write(p) // writing to a hash never fails
	}
	if d.x.nextPieceLen() > 0 {
		return nil
	}
	if err := d.x.waitForSourceCRCs(); err != nil {
		return err
	}
	if striped {
		return d.x.validateBlock(d.crc)
	}
	err := verifyAgainstRecordedDigest(d.block, digestFromHash(d.hash), d.want.Digest)
	if known && d.crc != d.want.CRC {
		err = dfs.Errorf(dfs.Corrupt, "%v, reconstructed from its parity group, has the CRC %08x instead of %08x", d.block, d.crc, d.want.CRC)
	}
	if err != nil {
		d.m.enqueue(job{jobCheckSources, nil, dfs.Command{Block: d.block, Sources: d.x.sources}})
	}
	return err
}

// Checksum returns the checksum type and chunk size of the block's replicas.
func (d *Reader) Checksum() (dfs.ChecksumType, int) { return d.sum.Type, int(d.sum.BytesPer) }

// StartOffset returns the chunk boundary at or before the requested offset.
func (d *Reader) StartOffset() int64 { return d.start }

// EndOffset returns the offset at which reading stops.
func (d *Reader) EndOffset() int64 { return d.x.end }

// Read fills data with the next bytes of the block, and sums, if not nil, with their checksums.
func (d *Reader) Read(data, sums []byte) (int, error) {
	if d.err != nil {
		return 0, d.err
	}
	if d.at >= d.x.end {
		return 0, io.EOF
	}
	n := 0
	for n < len(data) && d.at < d.x.end {
		if len(d.rest) == 0 {
			if left := d.x.nextPieceLen(); left <= len(data)-n { // compute directly into data to avoid a copy
				d.err = d.computePiece(data[n : n+left])
				n, d.at = n+left, d.at+int64(left)
			} else {
				d.err = d.fillBuffer()
			}
			if d.err != nil {
				if !d.isChainLink {
					d.m.sourceCache.invalidate(d.block.ID)
					d.m.counters.DegradedFailures.Add(1)
				}
				return 0, d.err
			}
			continue
		}
		m := copy(data[n:], d.rest)
		d.rest = d.rest[m:]
		n, d.at = n+m, d.at+int64(m)
	}
	if sums != nil {
		d.sum.ComputeSums(sums[:d.sum.Size(n)], data[:n])
	}
	if !d.isChainLink {
		d.m.counters.DegradedBytes.Add(int64(n))
	}
	return n, nil
}

// Close stops reading the source blocks and lets another degraded read start.
func (d *Reader) Close() error {
	d.x.close()
	if d.buf != nil {
		putPooledBuffer(d.buf)
		d.buf, d.rest = nil, nil
	}
	d.releaseSlot()
	return nil
}

// LostBlockChecksum computes BLOCK_CHECKSUM by reconstructing a block from its parity group.
func (m *Reconstructor) LostBlockChecksum(ctx context.Context, q *datatransfer.ChecksumRequest) (*datatransfer.ChecksumResult, error) {
	length := q.Block.Length
	if length == 0 { // a requested length of 0 means the whole block
		reply, _, err := m.lookupSources(ctx, q.Block.Block)
		if err != nil {
			return nil, err
		}
		length = reply.Block.Length
	}
	d, err := m.OpenDegradedReader(ctx, q.Block.Block, 0, length, true)
	if err != nil {
		return nil, err
	}
	defer d.Close()
	return d.computeChecksum(q)
}

// computeChecksum reads all data and returns the checksum that a replica with this data would have.
func (d *Reader) computeChecksum(q *datatransfer.ChecksumRequest) (*datatransfer.ChecksumResult, error) {
	length, per := d.EndOffset(), int64(d.sum.BytesPer)
	if q.Kind == datatransfer.ChecksumComposite && length > 0 && q.StripeLength > 0 && q.StripeLength%per != 0 {
		return nil, dfs.Errorf(dfs.IllegalArgument, "stripe length %d is not a multiple of %d bytes per checksum", q.StripeLength, per)
	}
	stripes := crcPolynomial(d.sum.Type).NewCRCComposer(per, q.StripeLength)
	data := make([]byte, max(per, packetSize/per*per))
	sums := make([]byte, d.sum.Size(len(data)))
	hash := md5.New()
	for {
		n, err := d.Read(data, sums)
		if err == io.EOF {
			break
		}
		if err != nil {
			return nil, err
		}
		covers := sums[:d.sum.Size(n)]
		_, _ = hash.Write(covers) // writing to a hash never fails
		stripes.Add(covers, int64(n))
	}
	r := &datatransfer.ChecksumResult{BytesPerCRC: d.sum.BytesPer, CRCPerBlock: uint64((length + per - 1) / per), Type: d.sum.Type, Kind: q.Kind, StripeLength: q.StripeLength}
	r.Sum = hash.Sum(nil)
	if q.Kind == datatransfer.ChecksumComposite {
		r.Sum = stripes.Sum()
	}
	return r, nil
}

// PieceSize returns the number of bytes that are computed at a time.
func (d *Reader) PieceSize() int { return d.x.piece }
