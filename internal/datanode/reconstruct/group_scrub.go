package reconstruct

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/datatransfer"
	"redoubt/raid"
)

// fetchReplicaCRC returns the CRC32C and the checksum type of a replica. If readData is false and
// the replica has CRC32C checksums, the CRC is derived from them, which for a 128 MiB block reads 1
// MiB and sends 4 bytes. Otherwise the whole block is read and verified.
func (re *Reconstructor) fetchReplicaCRC(
	ctx context.Context,
	src protocol.BlockSource,
	location *protocol.Target,
	readData bool,
) (protocol.ParityMember, error) {
	sum := protocol.ParityMember{Block: src.Block}
	if !readData {
		typ, bytesPer, crc, err := re.fetchCompositeCRC(ctx, src.Block, location)
		if err != nil {
			return sum, err
		}
		sum.Checksum = typ
		sum.BytesPer = bytesPer
		sum.CRC = crc
		if typ == dfs.ChecksumCRC32C {
			return sum, nil
		}
	}

	src.Targets, src.HasCRC = []protocol.Target{*location}, false
	sources := []protocol.BlockSource{src}
	opt := readOptions{client: ReconstructClient, verifyCRC: true, verifyDigest: readData}
	combiner := re.newSourceCombiner(ctx, sources, 0, src.Block.Length, maxPieceSize, opt)
	defer combiner.close()

	buf := getPooledBuffer(maxPieceSize)
	defer putPooledBuffer(buf)
	for combiner.nextPieceLen() > 0 {
		start := time.Now()
		n, err := combiner.nextPiece(buf)
		if err == nil {
			err = re.throttleBackgroundReads(ctx, n, time.Since(start), encodePauseFactor)
		}
		if err != nil {
			return sum, err
		}
	}
	if err := combiner.waitForSourceCRCs(); err != nil {
		return sum, err
	}

	in := combiner.inputs[0]
	sum.Checksum = in.checksum.Type
	sum.BytesPer = int(in.checksum.BytesPer)
	sum.CRC = in.crc
	sum.Digest = digestFromHash(in.hash)
	return sum, nil
}

// fetchFirstValidReplicaCRC tries the replicas of src in turn, and returns the first CRC that
// matches the one recorded by the NameNode.
func (re *Reconstructor) fetchFirstValidReplicaCRC(
	ctx context.Context, src protocol.BlockSource,
) (protocol.ParityMember, error) {
	errs := []error{fmt.Errorf("datanode: no good replica of %v was found", src.Block)}
	for i := range src.Targets {
		sum, err := re.fetchReplicaCRC(ctx, src, &src.Targets[i], false)
		if err == nil && src.HasCRC && sum.CRC != src.CRC {
			err = &checksumMismatchError{source: src.Block.ID, location: i, got: sum.CRC, want: src.CRC}
		}
		if err == nil {
			return sum, nil
		}
		errs = append(errs, err)
	}
	return protocol.ParityMember{}, errors.Join(errs...)
}

// fetchCompositeCRC returns a replica's checksum type, its bytes per checksum, and its whole-block
// CRC, which is composed from the chunk checksums.
func (re *Reconstructor) fetchCompositeCRC(
	ctx context.Context, b dfs.Block, location *protocol.Target,
) (dfs.ChecksumType, int, uint32, error) {
	if location.Node.UUID == re.node.ID().UUID {
		replica, err := re.store.Lookup(b.ID)
		if err != nil || replica.Block != b || replica.State != dfs.ReplicaFinalized {
			return 0, 0, 0, dfs.Errorf(dfs.ReplicaNotFound,
				"Replica not found for %v of %d bytes", b, b.Length)
		}
	}

	req := &datatransfer.ChecksumRequest{
		Block: re.blockRefWithReadToken(b, nil),
		Kind:  datatransfer.ChecksumComposite,
	}
	result, err := re.fetchReplicaChecksum(ctx, req, location, re.cfg.ReadTimeout)
	if err != nil {
		return 0, 0, 0, err
	}
	return result.Type, int(result.BytesPerCRC), binary.BigEndian.Uint32(result.Sum), nil
}

// executeScrubCommand executes a CmdScrubGroup. It reports each replica whose CRC differs from the
// NameNode's record, and leaves unreadable replicas for the next scrub.
//
// If all replicas match their recorded CRCs but the parity CRC does not follow from the data CRCs,
// the recorded CRCs are wrong. That can't be repaired, so it is only counted and logged.
func (re *Reconstructor) executeScrubCommand(cmd protocol.Command) {
	replica, err := re.store.Lookup(cmd.Block.ID)
	if err != nil || replica.Block.GenStamp != cmd.Block.GenStamp {
		re.cfg.Log.Info("skipping scrub of group: the block is not on this DataNode",
			"block", cmd.Block.String())
		return
	}

	self := protocol.Target{Node: re.node.ID(), Storage: replica.Storage}
	if cmd.Stripe != nil {
		if err := re.scrubBlockGroup(cmd, self); err != nil && re.ctx.Err() == nil {
			re.cfg.Log.Info("cannot scrub block group", "block", cmd.Stripe.Group.String(), "err", err)
		}
		return
	}

	// The parity block comes first, so its CRC is sums[0] if all blocks can be verified.
	parity := protocol.BlockSource{
		Block:   replica.Block,
		Targets: []protocol.Target{self},
		CRC:     cmd.Sum.CRC,
		HasCRC:  cmd.Sum.HasCRC,
	}
	all := append([]protocol.BlockSource{parity}, cmd.Sources...)
	var sums []raid.Sum
	for _, src := range all {
		if sum, ok := re.verifySourceReplicas(re.ctx, src); ok {
			sums = append(sums, raid.Sum{CRC: sum.CRC, Length: sum.Block.Length})
		}
		if re.ctx.Err() != nil {
			return
		}
	}

	re.counters.Scrubs.Add(1)
	if len(sums) == len(all) && raid.ParityCRC(sums[1:]...) != sums[0] {
		re.counters.InconsistentGroups.Add(1)
		re.cfg.Log.Error("the blocks of a parity group don't match their parity block",
			"block", cmd.Block.String(), "parity", sums[0], "data", sums[1:])
	}
}

// scrubBlockGroup checks that the data and parity of an erasure-coded block group agree. To save
// network traffic it compares only two ranges: the start of the internal blocks and a random range.
//
// Sampling is enough because the volume scanner finds data that fails its checksums. The scanner
// misses only a block that was replaced together with its checksums, and such a block is wrong
// almost everywhere. Comparing CRCs is not possible, as an internal block's CRC is neither recorded
// nor derivable.
func (re *Reconstructor) scrubBlockGroup(cmd protocol.Command, self protocol.Target) error {
	dec, err := newStripedDecoder(cmd.Stripe, cmd.Block, cmd.Sources)
	if err != nil {
		return err
	}
	dec.usable = append(dec.usable, protocol.BlockSource{Block: cmd.Block, Targets: []protocol.Target{self}})

	// The first internal block is the longest.
	length := cmd.Stripe.Policy.InternalBlockLength(cmd.Stripe.Group.Length, 0)
	samples := []int64{0}
	if further := (length - 1) / maxPieceSize; further > 0 {
		samples = append(samples, (1+rand.Int64N(further))*maxPieceSize)
	}

	opt := readOptions{client: ReconstructClient, reportCorrupt: true}
	for _, at := range samples {
		inconsistent, _, _, err := re.findInconsistentStripe(re.ctx, dec, at, min(at+maxPieceSize, length), opt)
		if err != nil {
			return err
		}
		if !inconsistent {
			continue
		}

		re.reportCorruptSources(dec)
		if len(dec.corrupt) == 0 {
			re.counters.InconsistentGroups.Add(1)
			re.cfg.Log.Error("the internal blocks of a block group are inconsistent, "+
				"and the corrupt one cannot be identified: compare the file with a backup",
				"block", cmd.Stripe.Group.String(), "offset", at)
		}
		break
	}
	re.counters.Scrubs.Add(1)
	return nil
}

// reportSourcesWithWrongCRC reports replicas of the given blocks as corrupt if their CRC differs
// from the one that the NameNode recorded.
func (re *Reconstructor) reportSourcesWithWrongCRC(sources []protocol.BlockSource) {
	for _, src := range sources {
		re.verifySourceReplicas(re.ctx, src)
	}
}

// verifySourceReplicas checks all replicas of the block src and reports the corrupt ones. ok is
// true if at least one has the CRC and SHA-256 digest that the NameNode recorded.
func (re *Reconstructor) verifySourceReplicas(
	ctx context.Context, src protocol.BlockSource,
) (good protocol.ParityMember, ok bool) {
	for i := range src.Targets {
		location := &src.Targets[i]
		sum, err := re.fetchReplicaCRC(ctx, src, location, false)
		if err == nil && sum.CRC == src.CRC && !src.Digest.IsZero() {
			sum.Digest, err = re.fetchDigest(ctx, src.Block, location)
		}
		switch {
		case ctx.Err() != nil:
			return good, false
		case err != nil:
			re.cfg.Log.Info("cannot scrub replica",
				"block", src.Block.String(), "node", location.Node.UUID, "err", err)
		case src.HasCRC && sum.CRC != src.CRC, src.Digest.Contradicts(sum.Digest):
			mismatch := &checksumMismatchError{source: src.Block.ID, location: i, got: sum.CRC, want: src.CRC}
			re.reportCorruptReplica(src.Block, location, mismatch)
		default:
			good, ok = sum, true
		}
	}
	return good, ok
}
