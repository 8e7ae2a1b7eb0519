package reconstruct

import (
	"context"
	"crypto/sha256"
	"sync"
	"time"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/control"
	"redoubt/raid"
)

// sourceCombiner computes the sum of several sources over a range, one piece at a time:
//
//	input 1  [piece][piece][piece] --+
//	input 2  [piece][piece] ---------+--> add --> nextPiece(dst)
//	input 3  [piece][piece][piece] --+
//
// Each input reads ahead in its own goroutine, so throughput is that of the slowest disk or link.
// Memory is limited to readAhead pieces per input. Only one goroutine may call nextPiece.
type sourceCombiner struct {
	re      *Reconstructor
	ctx     context.Context
	cancel  context.CancelFunc
	wg      sync.WaitGroup
	opt     readOptions
	sources []protocol.BlockSource
	inputs  []*sourceReader
	// at and end delimit the byte range that remains to be computed.
	at, end int64
	piece   int
	parts   [][]byte
	// from[i] is the reader that owns the buffer parts[i] and gets it back after use.
	from []*sourceReader
	// failed is the source reader that caused the combiner's error, if any.
	failed *sourceReader
	// validation is a second linear combination of the sources, used to check the result. Only
	// erasure coding has one.
	validation validationSum
}

// choosePieceSize returns how many bytes to compute at a time, as a multiple of chunkSize. Short
// ranges get a small size to cut latency, as a DataNode must compute that many bytes before it
// forwards any.
func choosePieceSize(length, chunkSize, maxSize int64) int {
	n := min(max(length/64, minPieceSize), maxSize)
	return int(max(chunkSize, n/chunkSize*chunkSize))
}

// readOptions controls how the input blocks of a parity encoding or reconstruction are read.
type readOptions struct {
	client       string
	chain        bool // let other DataNodes combine the source blocks, unless the range is short
	strict       bool // if a chain of DataNodes fails, don't fall back to direct reads
	verifyCRC    bool // check fully read sources against their recorded CRCs
	verifyDigest bool // also check the sources' SHA-256 digests; requires verifyCRC
	// reportCorrupt makes this DataNode report corrupt remote replicas to the NameNodes. A Hadoop
	// DataNode would not, because it ignores a reader's checksum error.
	reportCorrupt bool
	// factors holds the coefficients for the internal blocks of a block group. Nil selects XOR.
	factors *control.Factors
	// timeout is how long a read from another DataNode may stall. Zero selects the configured
	// value.
	timeout time.Duration
	// tokens are the client's block tokens, by block index. If they are set, this DataNode signs no
	// tokens itself: the client chose the locations and could steal tokens sent to them.
	tokens []*dfs.Token
}

// newSourceCombiner starts reading the range [off, end) of the source blocks, to combine them
// pieceSize bytes at a time. Shorter blocks are padded with zeros.
func (re *Reconstructor) newSourceCombiner(
	ctx context.Context,
	sources []protocol.BlockSource,
	off, end int64,
	pieceSize int,
	opt readOptions,
) *sourceCombiner {
	c := &sourceCombiner{
		re:      re,
		opt:     opt,
		sources: sources,
		at:      off,
		end:     end,
		piece:   int(min(int64(pieceSize), max(1, end-off))),
	}
	c.ctx, c.cancel = context.WithCancel(ctx)

	direct, chained := sources, []protocol.BlockSource(nil)
	if opt.chain && (opt.strict || end-off >= MinChainLength) {
		direct, chained = re.splitLocalAndRemoteSources(sources)
	}
	if len(chained) == 1 { // one remote source is read directly, without a chain
		direct, chained = sources, nil
	}

	c.startDirectReads(direct)
	if len(chained) > 0 {
		c.startSourceReader(newChainReader(re, chained, off, end, c.piece, &c.opt))
	}
	return c
}

func (c *sourceCombiner) startDirectReads(sources []protocol.BlockSource) {
	for _, src := range sources {
		in := newSourceReader(c.re, src, c.at, c.end, c.piece, &c.opt)
		in.wantCRC = c.opt.verifyCRC && in.readsWholeBlock()
		if in.wantCRC && c.opt.verifyDigest {
			in.hash = sha256.New()
		}
		c.startSourceReader(in)
	}
}

func (c *sourceCombiner) startSourceReader(in *sourceReader) {
	c.inputs = append(c.inputs, in)
	c.wg.Go(func() { in.run(c.ctx) })
}

// nextPieceLen returns how many bytes the next call to nextPiece computes, or 0 at the end of the
// range.
func (c *sourceCombiner) nextPieceLen() int { return int(min(int64(c.piece), c.end-c.at)) }

// nextPiece computes the next piece into dst and returns the number of source bytes read for it.
//
//	source A  |aaaaaaaaaaaaaaaaaaaa|        20 bytes
//	source B  |bbbbbbbbbbbb|                12 bytes, then zeros
//	result    |xxxxxxxxxxxxaaaaaaaa|        equals A beyond the end of B
func (c *sourceCombiner) nextPiece(dst []byte) (read int, err error) {
	dst = dst[:c.nextPieceLen()]
	read, longest, err := c.collectSourcePieces()
	switch {
	case err != nil:
		return read, err
	case c.opt.factors != nil:
		c.decodePiece(dst[:longest])
	case longest > 0:
		if err := raid.Encode(dst[:longest], c.parts...); err != nil {
			return read, err
		}
	}

	clear(dst[longest:])
	c.advanceToNextPiece()
	return read, nil
}

// collectSourcePieces waits until every unfinished source reader has delivered its next buffer.
func (c *sourceCombiner) collectSourcePieces() (totalBytes, maxPieceLen int, err error) {
	c.parts, c.from = c.parts[:0], c.from[:0]
	// The list of inputs can grow during this loop: a failed chain of DataNodes is replaced by one
	// reader per source block.
	for i := 0; i < len(c.inputs); i++ {
		in := c.inputs[i]
		if in.end <= c.at {
			continue
		}

		piece, ok := <-in.pieces
		if !ok && c.fallBackToDirectReads(in) {
			continue
		}
		if !ok {
			c.failed = in
			return totalBytes, maxPieceLen, in.err
		}

		totalBytes += len(piece)
		maxPieceLen = max(maxPieceLen, len(piece))
		c.parts, c.from = append(c.parts, piece), append(c.from, in)
	}
	return totalBytes, maxPieceLen, nil
}

// advanceToNextPiece advances the offset and returns the used buffers to their source readers.
func (c *sourceCombiner) advanceToNextPiece() {
	c.at += int64(c.nextPieceLen())
	for i, in := range c.from {
		in.free <- c.parts[i]
	}
}

// fallBackToDirectReads replaces a failed chain of DataNodes with a direct read of each source
// block, from the current offset, and reports whether it could. The data received so far stays
// valid, because each DataNode verifies its own sources. An erasure-coded read can't be resumed,
// because the CRC that validates its data would only have arrived at the end of the stream.
func (c *sourceCombiner) fallBackToDirectReads(in *sourceReader) bool {
	if in.chain == nil || c.opt.strict || c.opt.factors != nil || c.ctx.Err() != nil {
		return false
	}

	c.re.counters.BrokenChains.Add(1)
	c.re.cfg.Log.Info("reconstruction chain failed",
		"from", in.chain[0].Block.String(), "links", len(in.chain), "at", c.at, "err", in.err)
	in.end, in.err = c.at, nil // read nothing more from the failed chain of DataNodes
	c.startDirectReads(in.chain)
	return true
}

// waitForSourceCRCs waits until the source blocks have been checked against the CRCs that the
// NameNode recorded. Call it after computing the last bytes and before using the result.
func (c *sourceCombiner) waitForSourceCRCs() error {
	for _, in := range c.inputs {
		if _, more := <-in.pieces; !more && in.err != nil {
			c.failed = in
			return in.err
		}
	}
	return nil
}

// findWholeBlockReader returns the sourceReader that read all of the block src, or nil.
func (c *sourceCombiner) findWholeBlockReader(src *protocol.BlockSource) *sourceReader {
	for _, in := range c.inputs {
		if in.chain == nil && in.src.Block == src.Block && in.wantCRC {
			return in
		}
	}
	return nil
}

// close stops the readers of all source blocks and waits for them, so that no buffer is reused
// while it is being filled.
func (c *sourceCombiner) close() {
	c.cancel()
	c.wg.Wait()
	for _, in := range c.inputs {
		in.releaseBuffers()
	}
	putPooledBuffer(c.validation.buf)
	c.validation.buf = nil
}
