package reconstruct

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/datatransfer"
	"redoubt/raid"
)

// A lost internal block is a linear combination of k others. Its checksum is not recorded anywhere,
// and a source can be wrong despite valid checksums. So the block is computed twice:
//
//	data sum         f0*b0 + f1*b1 + f2*b2            the bytes that are written
//	validation sum   g0*b0 + g1*b1 + g2*b2 + g4*b4    uses an extra block; only its CRC is kept
//
// Each g differs from its f, so one wrong source makes the sums differ. The CRC of a sum follows
// from the CRCs of its terms, so validation costs each DataNode of a chain only four extra bytes.
//
// With exactly k blocks, any data is a valid codeword. Only the sources' checksums, generation
// stamps and lengths can be checked then.

// errValidationFailed means that reconstructing a block from two different combinations of its
// sources gave different results.
var errValidationFailed = errors.New("the internal blocks of the block group are inconsistent")

// stripedDecoder holds the state for reconstructing one internal block of a block group, like
// StripedReconstructor in HDFS.
type stripedDecoder struct {
	code   *raid.Code
	target dfs.Block // the internal block to reconstruct; its length is the size to compute
	// empty lists the indexes of zero-length data blocks, which need not be read.
	empty []int
	// usable lists the other internal blocks that have not failed, in order of preference.
	usable []protocol.BlockSource
	// actualIndex maps the block index that a source claims to the index of the data it really
	// contains. The two differ if internal blocks were swapped.
	actualIndex [dfs.MaxBlocksInGroup]int
	// validationFailed is set once a reconstruction of this block has failed validation. From then
	// on, a result that can't be validated is rejected.
	validationFailed bool
	corrupt          []protocol.BlockSource // corrupt sources found by locateCorruptSources
	errs             []error                // errors that caused sources to be dropped
	// located is set once the sources that caused an inconsistency have been identified. Later
	// searches no longer consider that two internal blocks might have been swapped.
	located bool
}

// newStripedDecoder returns a decoder that reconstructs the first want.Length bytes of the internal
// block want. It fails if the arguments don't describe a valid block group.
func newStripedDecoder(
	stripe *protocol.Stripe, want dfs.Block, sources []protocol.BlockSource,
) (*stripedDecoder, error) {
	policy := &stripe.Policy
	isValidGroup := policy.Valid() && stripe.Group.ID.IsStriped() && stripe.Group.ID.Index() == 0
	isInGroup := func(id dfs.BlockID) bool {
		return id.Group() == stripe.Group.ID && id.Index() < policy.TotalUnits()
	}
	if !isValidGroup || !isInGroup(want.ID) ||
		want.Length <= 0 || want.Length > policy.InternalBlockLength(stripe.Group.Length, want.ID.Index()) {
		return nil, dfs.Errorf(dfs.IllegalArgument,
			"%v of %d bytes is not an internal block of block group %v of %d bytes in %s",
			want, want.Length, stripe.Group, stripe.Group.Length, policy)
	}

	code, err := raid.NewCode(policy.Codec, policy.Data, policy.Parity)
	if err != nil {
		return nil, dfs.Errorf(dfs.IllegalArgument, "block group %v in %s: %v", stripe.Group, policy, err)
	}
	dec := &stripedDecoder{code: code, target: want}
	for i := range policy.TotalUnits() {
		dec.actualIndex[i] = i
		if policy.InternalBlockLength(stripe.Group.Length, i) == 0 {
			dec.empty = append(dec.empty, i)
		}
	}

	for _, src := range sources {
		id := src.Block.ID
		if !isInGroup(id) {
			return nil, dfs.Errorf(dfs.IllegalArgument,
				"the source %v is not an internal block of block group %v in %s",
				src.Block, stripe.Group, policy)
		}

		// Merge the locations of an internal block that is listed more than once.
		isSameBlock := func(usable protocol.BlockSource) bool { return usable.Block.ID == id }
		if at := slices.IndexFunc(dec.usable, isSameBlock); at >= 0 {
			dec.usable[at].Targets = slices.Concat(dec.usable[at].Targets, src.Targets)
		} else if id != want.ID && len(src.Targets) > 0 && !slices.Contains(dec.empty, id.Index()) {
			block := policy.InternalBlock(stripe.Group, id.Index())
			dec.usable = append(dec.usable, protocol.BlockSource{Block: block, Targets: src.Targets})
		}
	}
	return dec, nil
}

// minSources returns how many internal blocks must be read to reconstruct a lost one.
func (d *stripedDecoder) minSources() int { return d.code.Data() - len(d.empty) }

// decodeCoefficients returns the coefficients, by block index, that compute the internal block
// targetIndex from sources. There must be exactly minSources of them.
func (d *stripedDecoder) decodeCoefficients(sources []protocol.BlockSource, targetIndex int) ([]byte, error) {
	have := make([]int, 0, d.code.Data())
	for _, src := range sources {
		have = append(have, d.actualIndex[src.Block.ID.Index()])
	}
	coefficients, err := d.code.Coefficients(append(have, d.empty...), targetIndex)
	if err != nil {
		return nil, err
	}

	byIndex := make([]byte, dfs.MaxBlocksInGroup)
	for i, src := range sources {
		byIndex[src.Block.ID.Index()] = coefficients[i]
	}
	return byIndex, nil
}

// parityCheckCoefficients returns the coefficients with which the given blocks sum to zero.
func (d *stripedDecoder) parityCheckCoefficients(
	sources []protocol.BlockSource, extra *protocol.BlockSource,
) ([]byte, error) {
	i := extra.Block.ID.Index()
	coefficients, err := d.decodeCoefficients(sources, d.actualIndex[i])
	if err == nil {
		coefficients[i] = 1
	}
	return coefficients, err
}

// chooseSources selects the sources and their coefficients. It includes extra sources for
// validation if any are available.
//
// Validation computes the block a second time, with a parity equation (a combination of blocks that
// sums to zero) added to the coefficients. If two sources have the same coefficient in that
// equation, swapping them would go undetected. In that case a second extra block is read, and a
// multiple of its equation is added to make all coefficients distinct.
func (d *stripedDecoder) chooseSources() ([]protocol.BlockSource, *control.Factors, error) {
	needed := d.minSources()
	switch {
	case len(d.usable) < needed:
		return nil, nil, dfs.Errorf(dfs.Unavailable,
			"cannot reconstruct %v: %d internal blocks of its block group are readable, and %d are needed",
			d.target, len(d.usable), needed)
	case len(d.usable) == needed && d.validationFailed:
		return nil, nil, dfs.Errorf(dfs.Corrupt,
			"cannot reconstruct %v: %v, and no spare internal block is left for verification",
			d.target, errValidationFailed)
	}

	first, err := d.decodeCoefficients(d.usable[:needed], d.target.ID.Index())
	if err != nil || len(d.usable) == needed {
		return d.usable, &control.Factors{First: first, Second: first}, err
	}

	second, err := d.parityCheckCoefficients(d.usable[:needed], &d.usable[needed])
	if err != nil {
		return nil, nil, err
	}
	sources := d.usable[:needed+1]
	if !hasDistinctCoefficients(second, sources) && len(d.usable) > needed+1 {
		other, err := d.parityCheckCoefficients(d.usable[:needed], &d.usable[needed+1])
		for times := 1; times < 256 && err == nil; times++ {
			both := slices.Clone(second)
			raid.MulAdd(both, byte(times), other)
			if hasDistinctCoefficients(both, d.usable[:needed+2]) {
				second, sources = both, d.usable[:needed+2]
				break
			}
		}
	}

	raid.MulAdd(second, 1, first)
	return sources, &control.Factors{First: first, Second: second}, nil
}

// hasDistinctCoefficients reports whether factors assigns each source block a different, nonzero
// erasure coding coefficient.
func hasDistinctCoefficients(factors []byte, sources []protocol.BlockSource) bool {
	seen := [256]bool{0: true}
	for _, src := range sources {
		f := factors[src.Block.ID.Index()]
		if seen[f] {
			return false
		}
		seen[f] = true
	}
	return true
}

func (d *stripedDecoder) dropSource(id dfs.BlockID) {
	isDropped := func(src protocol.BlockSource) bool { return src.Block.ID == id }
	d.usable = slices.DeleteFunc(slices.Clone(d.usable), isDropped)
}

// decodeWithRetry calls use with a combiner for the target block until use succeeds. use must read
// all data and validate it.
//
//	a chain breaks      read each source directly, to find the failing one
//	a source fails      replace it with the next internal block
//	validation fails    call locateCorruptSources
func (re *Reconstructor) decodeWithRetry(
	ctx context.Context,
	dec *stripedDecoder,
	pieceSize int,
	opt readOptions,
	use func(*sourceCombiner) error,
) (validated bool, err error) {
	mayChain := opt.chain
	for {
		sources, factors, err := dec.chooseSources()
		if err != nil {
			return false, errors.Join(append([]error{err}, dec.errs...)...)
		}

		// The striped read timeout applies only if a spare block can replace a stalled source.
		opt.factors, opt.timeout = factors, 0
		if len(dec.usable) > len(sources) {
			opt.timeout = re.cfg.Striped.ReadTimeout
		}
		combiner := re.newSourceCombiner(ctx, sources, 0, dec.target.Length, pieceSize, opt)
		err = use(combiner)
		combiner.close()

		failed := combiner.failed
		if errors.Is(err, errValidationFailed) {
			dec.validationFailed = true
			re.counters.Striped.Invalid.Add(1)
			failed, err = re.locateCorruptSources(ctx, dec, opt)
			if err == nil {
				continue
			}
		}

		switch {
		case failed == nil || ctx.Err() != nil:
			return err == nil && len(sources) > dec.minSources(), err
		case failed.chain != nil:
			re.counters.BrokenChains.Add(1)
			re.cfg.Log.Info("reconstruction chain failed",
				"from", failed.chain[0].Block.String(), "links", len(failed.chain), "err", err)
			opt.chain = false
		default:
			re.cfg.Log.Info("excluding internal block from reconstruction",
				"block", failed.src.Block.String(), "for", dec.target.String(), "err", err)
			dec.errs, opt.chain = append(dec.errs, err), mayChain
			dec.dropSource(failed.src.Block.ID)
		}
	}
}

// ReadLostInternalBlock calls read with a Reader that reconstructs the internal block b from
// sources, without storing it. If a source fails, it calls read again with a new Reader.
func (re *Reconstructor) ReadLostInternalBlock(
	ctx context.Context, stripe *protocol.Stripe, b dfs.Block, sources []protocol.BlockSource,
	read func(*Reader) error,
) error {
	dec, err := newStripedDecoder(stripe, b, sources)
	if err != nil {
		return err
	}

	sum, err := re.probeChecksumType(ctx, dec, nil)
	if err != nil {
		return err
	}
	return re.decodeToReader(ctx, dec, sum, nil, read)
}

// decodeToReader is like decodeWithRetry, but passes the target block as a Reader.
func (re *Reconstructor) decodeToReader(
	ctx context.Context, dec *stripedDecoder, sum datatransfer.Checksum, tokens []*dfs.Token,
	read func(*Reader) error,
) error {
	pieceSize := choosePieceSize(dec.target.Length, int64(sum.BytesPer), packetSize)
	opt := readOptions{client: DegradedReadClient, tokens: tokens}
	_, err := re.decodeWithRetry(ctx, dec, pieceSize, opt, func(combiner *sourceCombiner) error {
		r := newReader(re, dec.target, sum, protocol.BlockSum{}, combiner)
		defer r.Close()
		if err := r.computeFirstPiece(); err != nil {
			return err
		}
		return read(r)
	})
	return err
}

// reconstructInternalBlock implements EncodeOrReconstructBlock for an internal block of a block
// group.
func (re *Reconstructor) reconstructInternalBlock(
	ctx context.Context, cmd protocol.Command,
) (res Result, err error) {
	// Derive the generation stamp and length from the block group.
	if policy := &cmd.Stripe.Policy; policy.Valid() {
		internal := policy.InternalBlock(cmd.Stripe.Group, cmd.Block.ID.Index())
		cmd.Block.GenStamp, cmd.Block.Length = internal.GenStamp, internal.Length
	}

	dec, err := newStripedDecoder(cmd.Stripe, cmd.Block, cmd.Sources)
	if err != nil {
		return res, err
	}
	sum, err := re.probeChecksumType(ctx, dec, nil)
	if err != nil {
		return res, err
	}

	var old *Result // replica that already exists, if the command is a repeat or a repair
	existing, err := re.store.Lookup(cmd.Block.ID)
	isFinalized := err == nil && existing.State == dfs.ReplicaFinalized
	if isFinalized && existing.Block == cmd.Block {
		self := protocol.Target{Node: re.node.ID(), Storage: existing.Storage}
		own, err := re.fetchReplicaCRC(ctx, protocol.BlockSource{Block: existing.Block}, &self, true)
		if err == nil {
			old = &Result{Replica: existing, CRC: own.CRC}
		}
	}

	write := func(combiner *sourceCombiner) (err error) {
		// A replica that is finalized during the reconstruction may be the only one by then.
		replace := isFinalized && (old == nil || len(combiner.sources) > dec.minSources())
		res, err = re.writeComputedReplica(ctx, combiner, &cmd, sum, replace, old)
		return err
	}
	pieceSize := choosePieceSize(cmd.Block.Length, int64(sum.BytesPer), maxPieceSize)
	opt := readOptions{client: ReconstructClient, chain: true, reportCorrupt: true}
	validated, err := re.decodeWithRetry(ctx, dec, pieceSize, opt, write)
	if err != nil {
		return res, err
	}

	if !validated {
		re.counters.Striped.Unvalidated.Add(1)
		re.cfg.Log.Warn("internal block reconstructed without verification: "+
			"no spare internal block is readable", "block", cmd.Block.String())
	}
	re.reportCorruptSources(dec)
	return res, nil
}

// probeChecksumType asks the sources for their checksum type, because a reconstructed block must
// have the same checksums as the lost one. An unresponsive source moves to the end of the list.
func (re *Reconstructor) probeChecksumType(
	ctx context.Context, dec *stripedDecoder, tokens []*dfs.Token,
) (datatransfer.Checksum, error) {
	errs := []error{dfs.Errorf(dfs.Unavailable,
		"cannot reconstruct %v: no other internal block of its block group is reachable", dec.target)}
	for range len(dec.usable) {
		src := dec.usable[0]
		req := &datatransfer.ChecksumRequest{
			Block: re.blockRefWithReadToken(src.Block, tokens),
			Kind:  datatransfer.ChecksumMD5CRC,
		}
		req.Block.Length = 1
		result, err := re.fetchChecksumFromAnyReplica(ctx, req, src.Targets, re.cfg.Striped.ReadTimeout)
		if err == nil {
			sum := datatransfer.Checksum{Type: result.Type, BytesPer: result.BytesPerCRC}
			// The block store needs checksums even if the sources have none.
			if sum.Type == dfs.ChecksumNull {
				return datatransfer.DefaultChecksum, nil
			}
			return sum, sum.Validate()
		}

		errs = append(errs, err)
		dec.usable = append(dec.usable[1:], src)
	}
	return datatransfer.Checksum{}, errors.Join(errs...)
}

// validationSum computes a reconstructed block a second time, from a different combination of
// internal blocks, to check the first result.
type validationSum struct {
	raid.Sum
	buf []byte
	// decoding and validating measure the time spent on the most recent piece of the block.
	decoding, validating time.Duration
}

// decodePiece reconstructs the next piece of the block into dst, as a weighted sum of the sources'
// data. It also updates the CRC of a second weighted sum, which later validates the result.
func (c *sourceCombiner) decodePiece(dst []byte) {
	var first, second [raid.MaxData + 1]byte
	directLen := 0
	for i, in := range c.from {
		first[i] = 1
		// Apply coefficients only to sources that are read directly. A chain of DataNodes has
		// already applied them to the data that it sends.
		if in.chain == nil {
			index := in.src.Block.ID.Index()
			first[i] = c.opt.factors.First[index]
			second[i] = c.opt.factors.Second[index]
			directLen = max(directLen, len(c.parts[i]))
		}
	}

	validation, start := &c.validation, time.Now()
	raid.Combine(dst, first[:], c.parts)
	validation.decoding = time.Since(start)

	if validation.buf == nil {
		validation.buf = getPooledBuffer(c.piece)
	}
	raid.Combine(validation.buf[:directLen], second[:], c.parts)
	validation.CRC = crc32.Update(validation.CRC, protocol.Castagnoli, validation.buf[:directLen])
	validation.Length += int64(directLen)
	validation.validating = time.Since(start) - validation.decoding
}

// validationCRC returns the CRC32C that the reconstructed data must have, computed independently
// from a different combination of internal blocks. Call it after waitForSourceCRCs. start is the
// block offset at which reading began.
func (c *sourceCombiner) validationCRC(start int64) uint32 {
	sums := []raid.Sum{c.validation.Sum}
	for _, in := range c.inputs {
		if in.chain != nil {
			sums = append(sums, raid.Sum{CRC: in.validationCRC, Length: in.end - in.start})
		}
	}
	all := raid.ParityCRC(sums...)
	return raid.ExtendCRC(all.CRC, c.end-start-all.Length)
}

// validateBlock returns an error unless crc, the CRC32C of a reconstructed block, equals that of
// the same block computed from a different combination of the sources.
func (c *sourceCombiner) validateBlock(crc uint32) error {
	if second := c.validationCRC(0); second != crc {
		return fmt.Errorf("datanode: %w: they yield one internal block with CRC %08x, and another with %08x",
			errValidationFailed, crc, second)
	}
	return nil
}

// updateCountersAndThrottle updates the counters for the last reconstructed piece, and applies the
// erasure coding rate limits.
func (re *Reconstructor) updateCountersAndThrottle(
	ctx context.Context, combiner *sourceCombiner, bytesWritten int, computeTime, writeTime time.Duration,
) error {
	counters := &re.counters.Striped
	read := 0
	self := re.node.ID().UUID
	isLocal := func(location protocol.Target) bool { return location.Node.UUID == self }
	for i, in := range combiner.from {
		read += len(combiner.parts[i])
		if !slices.ContainsFunc(in.src.Targets, isLocal) {
			counters.RemoteBytes.Add(int64(len(combiner.parts[i])))
		}
	}

	counters.ReadBytes.Add(int64(read))
	counters.WrittenBytes.Add(int64(bytesWritten))
	counters.Reading.Add(int64(computeTime - combiner.validation.decoding - combiner.validation.validating))
	counters.Decoding.Add(int64(combiner.validation.decoding))
	counters.Validating.Add(int64(combiner.validation.validating))
	counters.Writing.Add(int64(writeTime))

	if err := re.stripedReadLimit.Wait(ctx, read); err != nil {
		return err
	}
	return re.stripedWriteLimit.Wait(ctx, bytesWritten)
}
