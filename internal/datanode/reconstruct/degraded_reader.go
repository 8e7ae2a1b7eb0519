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
	re    *Reconstructor
	block dfs.Block
	sum   datatransfer.Checksum
	// want holds the block's checksums as recorded by the NameNode. They are checked only if the
	// whole block is read.
	want     protocol.BlockSum
	combiner *sourceCombiner
	start    int64
	at       int64
	crc      uint32
	hash     hash.Hash // SHA-256 of the reconstructed data; nil if it is not checked
	buf      []byte    // holds the most recently computed piece of the block
	rest     []byte
	err      error
	// isChainLink is set if the Reader's output goes to another DataNode, as one step of a chained
	// reconstruction. That DataNode then handles any read errors.
	isChainLink bool
	// isDegradedRead is set if each Read needs one of the Reconstructor's readSlots.
	isDegradedRead bool
}

// OpenDegradedReader starts reconstructing a range of the lost block b for a reader. Unless
// exactEnd is set, the range's end is rounded up to a checksum chunk boundary. It computes the
// first bytes before it returns, to detect errors early.
//
// At most Config.MaxReaders degraded reads compute at a time. A Reader holds no slot between calls,
// so a client that pauses delays no other.
func (re *Reconstructor) OpenDegradedReader(
	ctx context.Context, b dfs.Block, off, length int64, exactEnd bool,
) (*Reader, error) {
	reply, cached, err := re.lookupSources(ctx, b)
	if err != nil {
		return nil, err
	}

	if err := re.acquireReadSlot(ctx, b); err != nil {
		return nil, err
	}
	defer re.releaseReadSlot()

	reader, err := re.startDegradedReader(reply, off, length, exactEnd)
	if err != nil && cached && reader != nil { // the cached source locations may be out of date
		re.sourceCache.invalidate(b.ID)
		reply, _, err = re.lookupSources(ctx, b)
		if err == nil {
			reader, err = re.startDegradedReader(reply, off, length, exactEnd)
		}
	}
	if err != nil {
		if reader != nil {
			re.sourceCache.invalidate(b.ID)
			re.counters.DegradedFailures.Add(1)
		}
		return nil, err
	}

	reader.isDegradedRead = true
	re.activeReaders.Add(1)
	re.counters.Degraded.Add(1)
	return reader, nil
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
func (re *Reconstructor) startDegradedReader(
	sources *control.SourcesReply, off, length int64, exactEnd bool,
) (*Reader, error) {
	b := sources.Block
	if off > b.Length || length > b.Length-off {
		return nil, dfs.Errorf(dfs.IllegalState,
			" Offset %d and length %d don't match block %v ( blockLen %d )", off, length, b, b.Length)
	}

	sum := datatransfer.Checksum{Type: sources.Sum.Checksum, BytesPer: uint32(max(0, sources.Sum.BytesPer))}
	if sum.BytesPer == 0 {
		sum = datatransfer.DefaultChecksum
	}
	if err := sum.Validate(); err != nil {
		return nil, err
	}

	chunkSize := int64(sum.BytesPer)
	start, end := off-off%chunkSize, off+length
	if !exactEnd {
		end = min(b.Length, (end+chunkSize-1)/chunkSize*chunkSize)
	}

	pieceSize := choosePieceSize(end-start, chunkSize, packetSize)
	opt := readOptions{client: DegradedReadClient, chain: true}
	combiner := re.newSourceCombiner(re.ctx, sources.Sources, start, end, pieceSize, opt)
	reader := newReader(re, b, sum, sources.Sum, combiner)
	if start == 0 && end == b.Length && !sources.Sum.Digest.IsZero() {
		reader.hash = sha256.New()
	}
	return reader, reader.computeFirstPiece()
}

func newReader(
	re *Reconstructor,
	b dfs.Block,
	sum datatransfer.Checksum,
	recorded protocol.BlockSum,
	combiner *sourceCombiner,
) *Reader {
	return &Reader{
		re:       re,
		block:    b,
		sum:      sum,
		want:     recorded,
		combiner: combiner,
		start:    combiner.at,
		at:       combiner.at,
	}
}

// computeFirstPiece computes the first bytes of the range, so that a failure is known before the
// response is sent. On error it closes the source readers.
func (r *Reader) computeFirstPiece() error {
	if r.combiner.nextPieceLen() == 0 {
		return nil
	}

	r.buf = getPooledBuffer(r.combiner.piece)
	err := r.fillBuffer()
	if err != nil {
		r.combiner.close()
	}
	return err
}

// fillBuffer reconstructs the next part of the block into the Reader's buffer.
func (r *Reader) fillBuffer() error {
	r.rest = r.buf[:r.combiner.nextPieceLen()]
	return r.computePiece(r.rest)
}

// computePiece reconstructs the next bytes of the block into p, whose length must be nextPieceLen.
// It checks the block's CRC before returning the final bytes, so a client that receives the end of
// a block knows that all of it was correct.
func (r *Reader) computePiece(p []byte) error {
	if _, err := r.combiner.nextPiece(p); err != nil {
		return err
	}

	checksCRC := r.want.HasCRC && r.start == 0 && r.combiner.end == r.block.Length
	isStriped := r.combiner.opt.factors != nil && !r.isChainLink
	if checksCRC || isStriped {
		r.crc = crc32.Update(r.crc, protocol.Castagnoli, p)
	}
	if r.hash != nil {
		_, _ = r.hash.Write(p) // writing to a hash never fails
	}
	if r.combiner.nextPieceLen() > 0 {
		return nil
	}

	// That was the last piece, so the sources and the block can be checked.
	if err := r.combiner.waitForSourceCRCs(); err != nil {
		return err
	}
	if isStriped {
		return r.combiner.validateBlock(r.crc)
	}

	err := verifyAgainstRecordedDigest(r.block, digestFromHash(r.hash), r.want.Digest)
	if checksCRC && r.crc != r.want.CRC {
		err = dfs.Errorf(dfs.Corrupt,
			"%v, reconstructed from its parity group, has the CRC %08x instead of %08x",
			r.block, r.crc, r.want.CRC)
	}
	if err != nil {
		cmd := protocol.Command{Block: r.block, Sources: r.combiner.sources}
		r.re.enqueue(job{jobCheckSources, nil, cmd})
	}
	return err
}

// Checksum returns the checksum type and chunk size of the block's replicas.
func (r *Reader) Checksum() (dfs.ChecksumType, int) { return r.sum.Type, int(r.sum.BytesPer) }

// StartOffset returns the chunk boundary at or before the requested offset.
func (r *Reader) StartOffset() int64 { return r.start }

// EndOffset returns the offset at which reading stops.
func (r *Reader) EndOffset() int64 { return r.combiner.end }

// Read fills data with the next bytes of the block, and sums, if not nil, with their checksums.
func (r *Reader) Read(data, sums []byte) (int, error) {
	if r.err != nil {
		return 0, r.err
	}
	if r.at >= r.combiner.end {
		return 0, io.EOF
	}

	if r.isDegradedRead {
		if err := r.re.acquireReadSlot(r.re.ctx, r.block); err != nil {
			return 0, err
		}
		defer r.re.releaseReadSlot()
	}

	n := 0
	for n < len(data) && r.at < r.combiner.end {
		if len(r.rest) == 0 {
			if left := r.combiner.nextPieceLen(); left <= len(data)-n {
				// Compute directly into data to avoid a copy.
				r.err = r.computePiece(data[n : n+left])
				n, r.at = n+left, r.at+int64(left)
			} else {
				r.err = r.fillBuffer()
			}
			if r.err != nil {
				if !r.isChainLink {
					r.re.sourceCache.invalidate(r.block.ID)
					r.re.counters.DegradedFailures.Add(1)
				}
				return 0, r.err
			}
			continue
		}

		copied := copy(data[n:], r.rest)
		r.rest = r.rest[copied:]
		n, r.at = n+copied, r.at+int64(copied)
	}

	if sums != nil {
		r.sum.ComputeSums(sums[:r.sum.Size(n)], data[:n])
	}
	if !r.isChainLink {
		r.re.counters.DegradedBytes.Add(int64(n))
	}
	return n, nil
}

// Close stops reading the source blocks.
func (r *Reader) Close() error {
	r.combiner.close()
	if r.buf != nil {
		putPooledBuffer(r.buf)
		r.buf, r.rest = nil, nil
	}
	if r.isDegradedRead {
		r.isDegradedRead = false
		r.re.activeReaders.Add(-1)
	}
	return nil
}

// LostBlockChecksum computes BLOCK_CHECKSUM by reconstructing a block from its parity group.
func (re *Reconstructor) LostBlockChecksum(
	ctx context.Context, req *datatransfer.ChecksumRequest,
) (*datatransfer.ChecksumResult, error) {
	length := req.Block.Length
	if length == 0 { // a requested length of 0 means the whole block
		reply, _, err := re.lookupSources(ctx, req.Block.Block)
		if err != nil {
			return nil, err
		}
		length = reply.Block.Length
	}

	reader, err := re.OpenDegradedReader(ctx, req.Block.Block, 0, length, true)
	if err != nil {
		return nil, err
	}
	defer reader.Close()
	return reader.computeChecksum(req)
}

// computeChecksum reads all data and returns the checksum that a replica with this data would have.
func (r *Reader) computeChecksum(req *datatransfer.ChecksumRequest) (*datatransfer.ChecksumResult, error) {
	length, chunkSize := r.EndOffset(), int64(r.sum.BytesPer)
	hasStripes := req.Kind == datatransfer.ChecksumComposite && length > 0 && req.StripeLength > 0
	if hasStripes && req.StripeLength%chunkSize != 0 {
		return nil, dfs.Errorf(dfs.IllegalArgument,
			"stripe length %d is not a multiple of %d bytes per checksum", req.StripeLength, chunkSize)
	}

	composer := crcPolynomial(r.sum.Type).NewCRCComposer(chunkSize, req.StripeLength)
	data := make([]byte, max(chunkSize, packetSize/chunkSize*chunkSize))
	sums := make([]byte, r.sum.Size(len(data)))
	md5Hash := md5.New()
	for {
		n, err := r.Read(data, sums)
		if err == io.EOF {
			break
		}
		if err != nil {
			return nil, err
		}
		chunkSums := sums[:r.sum.Size(n)]
		_, _ = md5Hash.Write(chunkSums) // writing to a hash never fails
		composer.Add(chunkSums, int64(n))
	}

	result := &datatransfer.ChecksumResult{
		BytesPerCRC:  r.sum.BytesPer,
		CRCPerBlock:  uint64((length + chunkSize - 1) / chunkSize),
		Type:         r.sum.Type,
		Kind:         req.Kind,
		StripeLength: req.StripeLength,
	}
	result.Sum = md5Hash.Sum(nil)
	if req.Kind == datatransfer.ChecksumComposite {
		result.Sum = composer.Sum()
	}
	return result, nil
}

// PieceSize returns how many bytes of the block the Reader reconstructs at a time.
func (r *Reader) PieceSize() int { return r.combiner.piece }
