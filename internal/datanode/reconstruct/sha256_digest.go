package reconstruct

import (
	"context"
	"errors"
	"fmt"
	"hash"
	"slices"
	"sync"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/datatransfer"
)

// A CRC detects accidental corruption, but a writer can forge it. The SHA-256 digests in this file
// prove that a replica holds the data that was encoded into the parity.

var errWrongDigest = errors.New("SHA-256 digest mismatch")

// digestFromHash returns the digest of a SHA-256 hash, or the zero digest if sha is nil.
func digestFromHash(sha hash.Hash) (digest protocol.BlockDigest) {
	if sha != nil {
		sha.Sum(digest[:0])
	}
	return digest
}

// verifyAgainstRecordedDigest returns a dfs.Corrupt error if two SHA-256 digests of block b are
// both known and differ: the computed one and the one that the NameNode recorded.
func verifyAgainstRecordedDigest(b dfs.Block, got, recorded protocol.BlockDigest) error {
	if got.Contradicts(recorded) {
		return &dfs.Error{Kind: dfs.Corrupt, Op: "verify " + b.String(), Err: errWrongDigest}
	}
	return nil
}

// hasExpectedBlockChecksum reports whether cmd carries a checksum that can verify the computed
// block. A CRC is enough only if no source block has a SHA-256 digest.
func hasExpectedBlockChecksum(cmd *protocol.Command) bool {
	hasDigest := func(s protocol.BlockSource) bool { return !s.Digest.IsZero() }
	return !cmd.Sum.Digest.IsZero() || (cmd.Sum.HasCRC && !slices.ContainsFunc(cmd.Sources, hasDigest))
}

// hashLocalReplica reads the local replica of b and returns its CRC and SHA-256 digest.
func (re *Reconstructor) hashLocalReplica(ctx context.Context, b dfs.Block) (protocol.ParityMember, error) {
	return re.fetchReplicaCRC(ctx, protocol.BlockSource{Block: b}, &protocol.Target{Node: re.node.ID()}, true)
}

// fetchDigest returns the digest of the replica on a DataNode. If that DataNode runs Hadoop or
// times out, fetchDigest reads the replica over the network.
func (re *Reconstructor) fetchDigest(
	ctx context.Context, b dfs.Block, location *protocol.Target,
) (protocol.BlockDigest, error) {
	if location.Node.UUID != re.node.ID().UUID {
		token := re.node.Token(b.ID, control.ChainModes)
		ref := datatransfer.BlockRef{PoolID: re.pool, Block: b, Token: token}
		req := &datatransfer.ChecksumRequest{Block: ref, Kind: datatransfer.ChecksumSHA256}
		result, err := re.fetchReplicaChecksum(ctx, req, location, re.cfg.ReadTimeout)
		if err == nil {
			return protocol.BlockDigest(result.Sum), nil
		}
	}

	sum, err := re.fetchReplicaCRC(ctx, protocol.BlockSource{Block: b}, location, true)
	return sum.Digest, err
}

// verifyComputedBlockDigest checks the computed block against the SHA-256 digest that the NameNode
// has recorded. A new parity block has no digest yet, so the replicas of its source blocks are
// checked instead: each must match the data that was read, or else its block's recorded digest.
// Replicas that differ are reported as corrupt.
func (re *Reconstructor) verifyComputedBlockDigest(
	ctx context.Context, combiner *sourceCombiner, cmd *protocol.Command, result protocol.BlockDigest,
) error {
	if cmd.Kind != protocol.CmdReconstruct || cmd.Stripe != nil || hasExpectedBlockChecksum(cmd) {
		return verifyAgainstRecordedDigest(cmd.Block, result, cmd.Sum.Digest)
	}

	var wg sync.WaitGroup
	errs := make([]error, len(combiner.sources))
	for i := range combiner.sources {
		src := &combiner.sources[i]
		in := combiner.findWholeBlockReader(src)
		switch {
		case in == nil && !src.Digest.IsZero():
			wg.Go(func() { errs[i] = re.compareReplicaDigests(ctx, src, src.Digest, nil) })
		case in != nil && !src.HasCRC:
			wg.Go(func() {
				errs[i] = re.compareReplicaDigests(ctx, src, digestFromHash(in.hash), in.usedLocations)
			})
		}
	}
	wg.Wait()
	return errors.Join(errs...)
}

// compareReplicaDigests checks that all replicas of src have the digest want. readFrom lists the
// replicas from which want was computed.
func (re *Reconstructor) compareReplicaDigests(
	ctx context.Context, src *protocol.BlockSource, want protocol.BlockDigest, readFrom []int,
) error {
	for i := range src.Targets {
		if slices.Equal(readFrom, []int{i}) {
			continue
		}

		location := &src.Targets[i]
		got, err := re.fetchDigest(ctx, src.Block, location)
		// Ignore a corrupt or missing replica if the encoding has already tried it and switched to
		// another one.
		tried := slices.Contains(readFrom, i) || location.Node.UUID == re.node.ID().UUID
		if tried && (dfs.Is(err, dfs.Corrupt) || dfs.Is(err, dfs.ReplicaNotFound)) {
			continue
		}
		if err != nil {
			return fmt.Errorf("datanode: digest of %v on %s: %w", src.Block, location.Node.UUID, err)
		}

		if got.Contradicts(want) {
			// If the expected digest was computed from parts of several replicas, any of them could
			// be the corrupt one, so report none.
			if len(readFrom) <= 1 {
				mismatch := &checksumMismatchError{source: src.Block.ID, location: i}
				re.reportCorruptReplica(src.Block, location, mismatch)
			}
			return dfs.Errorf(dfs.Corrupt, "the replica of %v on %s has the SHA-256 digest %v instead of %v",
				src.Block, location.Node.UUID, got, want)
		}
	}
	return nil
}

// VerifyDigest queues a job that checks a local replica against the SHA-256 digest in cmd, and
// calls done with the result.
func (re *Reconstructor) VerifyDigest(cmd protocol.Command, done func(*protocol.ReconstructionResult)) {
	re.enqueue(job{jobVerifyDigest, done, cmd})
}

func (re *Reconstructor) executeVerifySHA256Command(
	cmd protocol.Command,
) *protocol.ReconstructionResult {
	replica, _ := re.store.Lookup(cmd.Block.ID) // a missing replica makes hashLocalReplica fail below
	own, err := re.hashLocalReplica(re.ctx, cmd.Block)
	if err == nil {
		err = verifyAgainstRecordedDigest(cmd.Block, own.Digest, cmd.Sum.Digest)
	}
	if errors.Is(err, errWrongDigest) {
		self := &protocol.Target{Node: re.node.ID(), Storage: replica.Storage}
		re.reportCorruptReplica(cmd.Block, self, &checksumMismatchError{source: cmd.Block.ID})
	}
	return re.newReconstructionResult(cmd, Result{Replica: replica, CRC: own.CRC, Digest: own.Digest}, err)
}
