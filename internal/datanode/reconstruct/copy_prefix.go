package reconstruct

import (
	"context"
	"slices"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// CopyPrefix stores the first b.Length bytes of source as a finalized replica of b, with the
// source's kind of checksums. It reconstructs the source from its parity group if this DataNode is
// not among its locations, or if the local replica does not have the checksums in want.
func (re *Reconstructor) CopyPrefix(
	ctx context.Context, source protocol.BlockSource, want protocol.BlockSum, b dfs.Block,
) (blockstore.Replica, error) {
	isLocal := func(t protocol.Target) bool { return t.Node.UUID == re.node.ID().UUID }
	if !slices.ContainsFunc(source.Targets, isLocal) {
		return re.reconstructPrefix(ctx, source.Block, b)
	}
	if want.HasCRC {
		own := blockstore.Replica{Block: source.Block}
		if _, err := re.verifyExistingReplica(ctx, protocol.Command{Sum: want}, own); err != nil {
			re.cfg.Log.Warn("reconstructing the source of a truncate",
				"block", source.Block.String(), "err", err)
			return re.reconstructPrefix(ctx, source.Block, b)
		}
	}

	cmd := protocol.Command{Block: b, Sources: []protocol.BlockSource{source}}
	if r, err := re.store.OpenReader(ctx, blockstore.ReadOptions{Block: source.Block}); err == nil {
		cmd.Sum.Checksum, cmd.Sum.BytesPer = r.Checksum()
		_ = r.Close() // closing a read-only replica cannot lose data
	}
	result, err := re.EncodeOrReconstructBlock(ctx, cmd, false)
	return result.Replica, err
}

// reconstructPrefix reconstructs all of source, because only the whole block has a recorded CRC.
func (re *Reconstructor) reconstructPrefix(
	ctx context.Context, source, b dfs.Block,
) (blockstore.Replica, error) {
	r, err := re.OpenDegradedReader(ctx, source, 0, source.Length, true)
	if err != nil {
		return blockstore.Replica{}, err
	}
	defer r.Close()

	w, err := re.store.Create(blockstore.CreateOptions{
		Block:            b,
		Shadow:           true,
		Expected:         b.Length,
		Checksum:         r.sum.Type,
		BytesPerChecksum: int(r.sum.BytesPer),
	})
	if err != nil {
		return blockstore.Replica{}, err
	}
	defer func() {
		if err := w.Close(); err != nil {
			re.cfg.Log.Warn("cannot close replica writer", "block", b.String(), "err", err)
		}
	}()

	// Read to the end, where the Reader checks the CRC, but store only the prefix.
	data := make([]byte, r.combiner.piece)
	sums := make([]byte, r.sum.Size(len(data)))
	for at := int64(0); at < source.Length; {
		n, err := r.Read(data, nil)
		if err == nil && at < b.Length {
			prefix := data[:min(int64(n), b.Length-at)]
			prefixSums := sums[:r.sum.Size(len(prefix))]
			r.sum.ComputeSums(prefixSums, prefix)
			err = w.Write(at, prefix, prefixSums, true)
		}
		if err != nil {
			return blockstore.Replica{}, err
		}
		at += int64(n)
	}
	return w.Finalize()
}
