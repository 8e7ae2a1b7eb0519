package reconstruct

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"hash"
	"hash/crc32"
	"time"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/datatransfer"
	"redoubt/raid"
)

// The steps of an encoding or reconstruction:
//
//	1. Read the sources, verifying their checksums.
//	2. Write their XOR to a shadow replica. An existing replica stays in place.
//	3. Compare the CRCs of the sources and the result with the recorded ones, and the
//	   result's CRC with the one derived from the sources' CRCs. Check the digests too.
//	4. Durably finalize the shadow, which only now replaces an existing replica.
//	5. Report to the NameNode, with the CRC of every source that was read.
//
// After a crash before step 4, the next start deletes the shadow. If the report is lost, the
// NameNode repeats the command and verifyExistingReplica handles it. All checks are needed, because
// a wrong result would destroy the redundancy that it should restore.
//
// The NameNode records no CRCs for internal blocks. Step 3 validates them with an extra block
// instead (striped_decoder.go).

// Result describes a newly encoded or reconstructed replica and the blocks it was computed from.
type Result struct {
	Replica blockstore.Replica
	CRC     uint32
	Members []protocol.ParityMember
	Digest  protocol.BlockDigest
}

// executeReconstructCommand encodes or reconstructs the block that cmd specifies. It returns nil if
// the DataNode is closing. If other DataNodes combined the source blocks and the result is corrupt,
// it reads each source block itself to find the corrupt replica, and retries with other replicas.
func (re *Reconstructor) executeReconstructCommand(cmd protocol.Command) *protocol.ReconstructionResult {
	start := time.Now()

	// Let other DataNodes XOR the sources only if the result can be verified against a checksum
	// that the NameNode has recorded. A new parity block has no such checksum, so this DataNode
	// must read every source itself.
	chain := hasExpectedBlockChecksum(&cmd)
	res, err := re.EncodeOrReconstructBlock(re.ctx, cmd, chain)
	if chain && dfs.Is(err, dfs.Corrupt) {
		chain = false // read each source block separately to find the corrupt one
		res, err = re.EncodeOrReconstructBlock(re.ctx, cmd, chain)
	}

	// Retry without each replica that turns out to differ from the NameNode's record.
	for range len(cmd.Sources) {
		var mismatch *checksumMismatchError
		if !errors.As(err, &mismatch) || !dropCorruptLocation(cmd.Sources, mismatch) {
			break
		}
		res, err = re.EncodeOrReconstructBlock(re.ctx, cmd, chain)
	}
	if re.ctx.Err() != nil {
		return nil
	}

	// A wrong SHA-256 digest may come from a source block that was only partly read and so not
	// verified. Check all sources in the background.
	if errors.Is(err, errWrongDigest) {
		re.enqueue(job{jobCheckSources, nil, cmd})
	}

	if cmd.Stripe != nil {
		re.counters.Striped.Tasks.Add(1)
		if err != nil {
			re.counters.Striped.Failed.Add(1)
		}
	}

	switch {
	case err != nil:
		re.counters.Failures.Add(1)
		re.cfg.Log.Warn("parity encoding or reconstruction failed",
			"block", cmd.Block.String(), "sources", len(cmd.Sources), "err", err)
	case cmd.Sum.HasCRC || cmd.Stripe != nil:
		re.counters.Reconstructions.Add(1)
	default:
		re.counters.Encodings.Add(1)
	}
	if err == nil {
		re.cfg.Log.Info("parity encoded or block reconstructed",
			"block", res.Replica.Block.String(), "sources", len(cmd.Sources),
			"bytes", res.Replica.Block.Length, "took", time.Since(start))
		re.node.ReportReceived(res.Replica)
	}
	return re.newReconstructionResult(cmd, res, err)
}

// dropCorruptLocation removes a corrupt replica from the locations of its source block. It returns
// false if the block has no other location.
func dropCorruptLocation(sources []protocol.BlockSource, mismatch *checksumMismatchError) bool {
	for i := range sources {
		targets := sources[i].Targets
		if sources[i].Block.ID != mismatch.source || mismatch.location < 0 || len(targets) < 2 {
			continue
		}
		at := mismatch.location
		sources[i].Targets = append(targets[:at:at], targets[at+1:]...)
		return true
	}
	return false
}

func (re *Reconstructor) newReconstructionResult(
	cmd protocol.Command, res Result, err error,
) *protocol.ReconstructionResult {
	done := &protocol.ReconstructionResult{UUID: re.node.ID().UUID, PoolID: re.pool, Block: cmd.Block}
	if err != nil {
		done.Err = err.Error()
		return done
	}
	done.Block = res.Replica.Block
	done.Storage = res.Replica.Storage
	done.CRC = res.CRC
	done.Members = res.Members
	done.Digest = res.Digest
	return done
}

// EncodeOrReconstructBlock computes the replica that cmd specifies, unless it already exists. If
// allowChain is set, the sources' DataNodes may combine their blocks hop by hop, instead of each
// sending its block here. For erasure-coded blocks that is always allowed.
func (re *Reconstructor) EncodeOrReconstructBlock(
	ctx context.Context, cmd protocol.Command, allowChain bool,
) (Result, error) {
	if len(cmd.Sources) == 0 {
		return Result{}, dfs.Errorf(dfs.IllegalArgument,
			"the command to compute %v has no sources", cmd.Block)
	}
	if cmd.Stripe != nil {
		return re.reconstructInternalBlock(ctx, cmd)
	}

	b := cmd.Block
	if b.Length < 0 {
		for i := range cmd.Sources {
			b.Length = max(b.Length, cmd.Sources[i].Block.Length)
		}
	}

	replace := false
	var old *Result
	existing, err := re.store.Lookup(b.ID)
	if err == nil && existing.Block == b && existing.State == dfs.ReplicaFinalized {
		res, err := re.verifyExistingReplica(ctx, cmd, existing)
		switch {
		case ctx.Err() != nil, err == nil && hasExpectedBlockChecksum(&cmd) && !existing.Corrupt:
			return res, err
		case err == nil:
			// The existing replica is marked as corrupt or has no recorded checksum to verify
			// against, so compute the block again and compare the two.
			old = &res
		default:
			re.cfg.Log.Warn("replacing replica", "block", b.String(), "err", err)
		}
		replace = true
	}

	sum := datatransfer.Checksum{Type: cmd.Sum.Checksum, BytesPer: uint32(max(0, cmd.Sum.BytesPer))}
	if sum.BytesPer == 0 {
		sum = datatransfer.DefaultChecksum
	}

	pieceSize := choosePieceSize(b.Length, int64(sum.BytesPer), maxPieceSize)
	opt := readOptions{client: ReconstructClient, chain: allowChain, verifyCRC: true, verifyDigest: !allowChain}
	combiner := re.newSourceCombiner(ctx, cmd.Sources, 0, b.Length, pieceSize, opt)
	defer combiner.close()

	cmd.Block = b
	return re.writeComputedReplica(ctx, combiner, &cmd, sum, replace, old)
}

// writeComputedReplica writes the computed block to a temporary (shadow) replica, verifies it and
// finalizes it. An existing valid replica, old, is kept if its data is the same and it is not
// marked as corrupt. If the data differs, old is replaced only if replace is set.
func (re *Reconstructor) writeComputedReplica(
	ctx context.Context,
	combiner *sourceCombiner,
	cmd *protocol.Command,
	sum datatransfer.Checksum,
	replace bool,
	old *Result,
) (res Result, err error) {
	b := cmd.Block
	opt := blockstore.CreateOptions{
		Block:            b,
		Shadow:           true,
		Replace:          replace,
		Expected:         b.Length,
		Checksum:         sum.Type,
		BytesPerChecksum: int(sum.BytesPer),
		MayUseReserve:    cmd.MayUseReserve,
	}
	if len(cmd.Targets) > 0 {
		opt.Storage, opt.Type = cmd.Targets[0].Storage, cmd.Targets[0].Type
	}

	w, err := re.store.Create(opt)
	if err != nil {
		return res, err
	}
	defer func() {
		if err := w.Close(); err != nil {
			re.cfg.Log.Warn("cannot close replica writer", "block", b.String(), "err", err)
		}
	}()

	pauseFactor := encodePauseFactor
	if cmd.Sum.HasCRC || cmd.Stripe != nil {
		pauseFactor = reconstructPauseFactor
	}
	var sha hash.Hash
	if cmd.Stripe == nil {
		sha = sha256.New()
	}
	res.CRC, err = re.writeComputedBlockData(ctx, w, combiner, sum, sha, pauseFactor)
	if err != nil {
		return res, err
	}
	res.Digest = digestFromHash(sha)

	res.Members, err = combiner.verifyResultCRC(res.CRC, cmd.Sum)
	if err != nil {
		return res, err
	}
	if err := re.verifyComputedBlockDigest(ctx, combiner, cmd, res.Digest); err != nil {
		return res, err
	}

	same := old != nil && old.CRC == res.CRC && !old.Digest.Contradicts(res.Digest)
	if same && !old.Replica.Corrupt {
		res.Replica = old.Replica
		return res, nil
	}
	if old != nil && !same && !replace {
		return res, dfs.Errorf(dfs.Corrupt, "not replacing %v: the local replica has CRC %08x, "+
			"its sources yield %08x, and no spare internal block is available to decide which is correct",
			b, old.CRC, res.CRC)
	}

	res.Replica, err = w.Finalize()
	return res, err
}

// writeComputedBlockData writes the computed block to w, and also to sha unless sha is nil. It
// returns the block's CRC32C.
func (re *Reconstructor) writeComputedBlockData(
	ctx context.Context,
	w *blockstore.Writer,
	combiner *sourceCombiner,
	sum datatransfer.Checksum,
	sha hash.Hash,
	pauseFactor int,
) (uint32, error) {
	buf := getPooledBuffer(combiner.piece)
	defer putPooledBuffer(buf)
	sums := make([]byte, sum.Size(len(buf)))
	crcSum := newCRCAccumulator(sum)

	for at := int64(0); combiner.nextPieceLen() > 0; {
		start := time.Now()
		piece := buf[:combiner.nextPieceLen()]
		read, err := combiner.nextPiece(piece)
		if err != nil {
			return 0, err
		}
		computed := time.Now()

		pieceSums := sums[:sum.Size(len(piece))]
		sum.ComputeSums(pieceSums, piece)
		crcSum.add(piece, pieceSums)
		if sha != nil {
			_, _ = sha.Write(piece) // writing to a hash never fails
		}
		if err := w.Write(at, piece, pieceSums, true); err != nil {
			return 0, err
		}
		at += int64(len(piece))

		re.counters.WrittenBytes.Add(int64(len(piece)))
		took := time.Since(start)
		if combiner.opt.factors != nil {
			computeTime, writeTime := computed.Sub(start), time.Since(computed)
			err = re.updateCountersAndThrottle(ctx, combiner, len(piece), computeTime, writeTime)
		}
		err = cmp.Or(err, re.throttleBackgroundReads(ctx, read, took, pauseFactor))
		if err != nil {
			return 0, err
		}
	}
	return crcSum.crc(), combiner.waitForSourceCRCs()
}

// crcAccumulator computes the CRC32C of a stream by combining its chunk checksums, or from the data
// if the checksums are of another type.
type crcAccumulator struct {
	composer *raid.CRCComposer
	sum      uint32
}

func newCRCAccumulator(sum datatransfer.Checksum) *crcAccumulator {
	if sum.Type != dfs.ChecksumCRC32C {
		return &crcAccumulator{}
	}
	return &crcAccumulator{composer: raid.CRC32C.NewCRCComposer(int64(sum.BytesPer), 0)}
}

// add extends the CRC with data, whose chunk checksums are sums. Only the last call may end in a
// partial chunk.
func (a *crcAccumulator) add(data, sums []byte) {
	if a.composer != nil {
		a.composer.Add(sums, int64(len(data)))
	} else {
		a.sum = crc32.Update(a.sum, protocol.Castagnoli, data)
	}
}

func (a *crcAccumulator) crc() uint32 {
	if a.composer != nil {
		return a.composer.CRC()
	}
	return a.sum
}

// verifyResultCRC checks the CRC of a computed block against want, and returns the checksums of the
// source blocks.
//
// If all source blocks were read in full, it also checks crc against theirs: the CRC of an XOR
// follows from the CRCs and lengths of its operands. This catches errors in the XOR itself or in
// memory.
func (c *sourceCombiner) verifyResultCRC(
	crc uint32, want protocol.BlockSum,
) ([]protocol.ParityMember, error) {
	if want.HasCRC && want.CRC != crc {
		return nil, dfs.Errorf(dfs.Corrupt, "the XOR has the CRC %08x instead of %08x", crc, want.CRC)
	}
	if c.opt.factors != nil {
		return nil, c.validateBlock(crc)
	}

	members := make([]protocol.ParityMember, 0, len(c.sources))
	sums := make([]raid.Sum, 0, len(c.sources))
	for i := range c.sources {
		member := protocol.ParityMember{Block: c.sources[i].Block, CRC: c.sources[i].CRC}
		if in := c.findWholeBlockReader(&c.sources[i]); in != nil {
			member.CRC = in.crc
			member.Checksum = in.checksum.Type
			member.BytesPer = int(in.checksum.BytesPer)
			member.Digest = digestFromHash(in.hash)
			sums = append(sums, raid.Sum{CRC: in.crc, Length: in.end})
		}
		members = append(members, member)
	}

	if len(sums) < len(c.sources) {
		return members, nil
	}
	expected := raid.ParityCRC(sums...)
	if crc != raid.ExtendCRC(expected.CRC, c.end-expected.Length) {
		return nil, dfs.Errorf(dfs.Corrupt,
			"the XOR has the CRC %08x, but its sources yield %08x", crc, expected.CRC)
	}
	return members, nil
}

// verifyExistingReplica handles a command whose target replica already exists, because the command
// was repeated or the replica is corrupt. It rereads the whole replica and returns its checksums,
// or an error if the replica is corrupt.
func (re *Reconstructor) verifyExistingReplica(
	ctx context.Context, cmd protocol.Command, replica blockstore.Replica,
) (Result, error) {
	own, err := re.hashLocalReplica(ctx, replica.Block)
	res := Result{Replica: replica, CRC: own.CRC, Digest: own.Digest}
	if err != nil || !hasExpectedBlockChecksum(&cmd) {
		return res, err
	}

	if own.CRC != cmd.Sum.CRC {
		return res, dfs.Errorf(dfs.Corrupt,
			"%v has the CRC %08x instead of %08x", replica.Block, own.CRC, cmd.Sum.CRC)
	}
	if err := verifyAgainstRecordedDigest(replica.Block, own.Digest, cmd.Sum.Digest); err != nil {
		return res, err
	}

	for _, src := range cmd.Sources {
		sum, err := re.fetchFirstValidReplicaCRC(ctx, src)
		if err != nil {
			return res, err
		}
		res.Members = append(res.Members, sum)
	}
	return res, nil
}
