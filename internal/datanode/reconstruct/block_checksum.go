package reconstruct

import (
	"context"
	"crypto/md5"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/datatransfer"
	"redoubt/raid"
)

// LocalBlockChecksum computes the result of BLOCK_CHECKSUM from a local replica.
func (re *Reconstructor) LocalBlockChecksum(
	ctx context.Context, req *datatransfer.ChecksumRequest,
) (_ *datatransfer.ChecksumResult, err error) {
	if req.Kind == datatransfer.ChecksumSHA256 {
		own, err := re.hashLocalReplica(ctx, req.Block.Block)
		return &datatransfer.ChecksumResult{
			Kind:        req.Kind,
			Type:        own.Checksum,
			BytesPerCRC: uint32(own.BytesPer),
			Sum:         own.Digest[:],
		}, err
	}

	length := req.Block.Length
	if length == 0 { // a requested length of 0 means the whole block
		length = -1
	}

	var sum blockstore.BlockChecksum
	if req.Kind == datatransfer.ChecksumComposite {
		sum, err = re.store.CompositeCRC(ctx, req.Block.Block, length, req.StripeLength)
	} else {
		sum, err = re.store.MD5(ctx, req.Block.Block, length)
	}
	if err != nil {
		return nil, err
	}

	return &datatransfer.ChecksumResult{
		BytesPerCRC:  uint32(sum.BytesPerChecksum),
		CRCPerBlock:  uint64(sum.ChecksumsPerBlock),
		Sum:          sum.Sum,
		Type:         sum.Type,
		Kind:         req.Kind,
		StripeLength: req.StripeLength,
	}, nil
}

// fetchReplicaChecksum returns the checksum of the replica on one DataNode, local or remote. It
// fails if the checksum's length does not fit the request.
func (re *Reconstructor) fetchReplicaChecksum(
	ctx context.Context,
	req *datatransfer.ChecksumRequest,
	location *protocol.Target,
	timeout time.Duration,
) (*datatransfer.ChecksumResult, error) {
	if location.Node.UUID == re.node.ID().UUID {
		return re.LocalBlockChecksum(ctx, req)
	}

	nc, err := re.dial(ctx, location, timeout)
	if err != nil {
		return nil, err
	}
	defer re.node.CloseConn(nc)

	// Closing the connection interrupts a blocked read.
	stop := context.AfterFunc(ctx, func() { _ = nc.Close() })
	defer stop()
	if err := nc.SetDeadline(time.Now().Add(timeout)); err != nil {
		return nil, err
	}

	conn := datatransfer.NewConn(nc)
	defer conn.ReleaseBuffer()
	resp, err := conn.Call(req)
	if err == nil {
		err = resp.Err()
	}
	if err != nil {
		return nil, err
	}

	wantSize := int64(md5.Size)
	if req.Kind == datatransfer.ChecksumSHA256 {
		wantSize = sha256.Size
	}
	if req.Kind == datatransfer.ChecksumComposite {
		wantSize = 4
		if req.StripeLength > 0 {
			wantSize *= (req.Block.Length + req.StripeLength - 1) / req.StripeLength
		}
	}
	if resp.Checksum == nil || int64(len(resp.Checksum.Sum)) != wantSize {
		return nil, fmt.Errorf("datanode: %s returned no checksum of %d bytes for %v",
			location.Node.TransferAddr(), wantSize, req.Block.Block)
	}
	return resp.Checksum, nil
}

// fetchChecksumFromAnyReplica tries each location in turn and returns the first checksum it gets.
func (re *Reconstructor) fetchChecksumFromAnyReplica(
	ctx context.Context,
	req *datatransfer.ChecksumRequest,
	locations []protocol.Target,
	timeout time.Duration,
) (*datatransfer.ChecksumResult, error) {
	errs := []error{fmt.Errorf("datanode: no DataNode returned the checksum of %v", req.Block.Block)}
	for i := range locations {
		result, err := re.fetchReplicaChecksum(ctx, req, &locations[i], timeout)
		if err == nil {
			return result, nil
		}
		errs = append(errs, err)
	}
	return nil, errors.Join(errs...)
}

func crcPolynomial(t dfs.ChecksumType) raid.Polynomial {
	if t == dfs.ChecksumCRC32 {
		return raid.CRC32
	}
	return raid.CRC32C
}

// Limits on the block group layout in a checksum request. The client supplies the layout, and could
// otherwise make the DataNode allocate any amount of memory for per-cell CRCs.
const (
	cellAlignment = 1024    // HDFS requires cell sizes to be a multiple of this
	maxCells      = 1 << 17 // maximum cells per internal block: 128 MiB in the smallest cells
)

// BlockGroupChecksum computes the result of BLOCK_GROUP_CHECKSUM. It fetches the checksums of all
// data blocks concurrently, and reconstructs any block that is unavailable.
func (re *Reconstructor) BlockGroupChecksum(
	ctx context.Context, req *datatransfer.GroupChecksumRequest,
) (*datatransfer.ChecksumResult, error) {
	stripe, policy := &protocol.Stripe{Policy: *req.Policy, Group: req.Group.Block}, req.Policy
	requested := dfs.Block{ID: req.Group.ID, GenStamp: req.Group.GenStamp, Length: req.Length}
	isGroupID := requested.ID.IsStriped() && requested.ID.Index() == 0
	if !isGroupID || req.Length <= 0 || req.Length > req.Group.Length {
		return nil, dfs.Errorf(dfs.IllegalArgument,
			"checksum requested for %d bytes of block group %v, which has only %d",
			req.Length, req.Group.Block, req.Group.Length)
	}

	cell := int64(policy.CellSize)
	isComposite := req.Kind == datatransfer.ChecksumComposite
	if cell%cellAlignment != 0 || isComposite && policy.InternalBlockLength(req.Length, 0)/cell > maxCells {
		return nil, dfs.Errorf(dfs.IllegalArgument, "checksum requested for %d bytes in cells of %d: "+
			"a cell is a multiple of %d bytes, and an internal block has at most %d cells",
			req.Length, cell, cellAlignment, maxCells)
	}

	// Arrange the client's locations and tokens by block index.
	blocks := make([]protocol.BlockSource, policy.TotalUnits())
	tokens := make([]*dfs.Token, dfs.MaxBlocksInGroup)
	for i := range blocks {
		blocks[i].Block = policy.InternalBlock(stripe.Group, i)
	}
	for _, loc := range req.Locations {
		blocks[loc.Index].Targets = append(blocks[loc.Index].Targets, protocol.Target{Node: loc.Node})
		tokens[loc.Index] = loc.Token
	}

	request := func(i int) *datatransfer.ChecksumRequest {
		blockReq := &datatransfer.ChecksumRequest{
			Block: re.blockRefWithReadToken(policy.InternalBlock(requested, i), tokens),
			Kind:  req.Kind,
		}
		if isComposite {
			blockReq.StripeLength = int64(policy.CellSize)
		}
		return blockReq
	}

	sums := make([]*datatransfer.ChecksumResult, policy.RequiredBlocks(req.Length))
	var wg sync.WaitGroup
	for i := range sums {
		wg.Go(func() {
			var err error
			timeout := re.cfg.Striped.ChecksumTimeout
			sums[i], err = re.fetchChecksumFromAnyReplica(ctx, request(i), blocks[i].Targets, timeout)
			if err != nil {
				re.cfg.Log.Info("reconstructing an internal block to compute its block group's checksum",
					"block", blocks[i].Block.String(), "err", err)
			}
		})
	}
	wg.Wait()

	// Reconstruct each data block that returned no checksum from the rest of the group.
	var sources, unavailable []protocol.BlockSource
	for i, block := range blocks {
		if i < len(sums) && sums[i] == nil {
			unavailable = append(unavailable, block)
		} else {
			sources = append(sources, block)
		}
	}

	for _, block := range unavailable {
		i := block.Block.ID.Index()
		var err error
		sums[i], err = re.computeLostInternalBlockChecksum(ctx, stripe, request(i), sources, tokens)
		if err != nil {
			return nil, err
		}
	}
	return combineBlockChecksums(req, sums)
}

// computeLostInternalBlockChecksum computes the checksum of a lost internal block, which it
// reconstructs and validates but does not store.
func (re *Reconstructor) computeLostInternalBlockChecksum(
	ctx context.Context,
	stripe *protocol.Stripe,
	req *datatransfer.ChecksumRequest,
	sources []protocol.BlockSource,
	tokens []*dfs.Token,
) (result *datatransfer.ChecksumResult, err error) {
	dec, err := newStripedDecoder(stripe, req.Block.Block, sources)
	if err != nil {
		return nil, err
	}

	re.activeReaders.Add(1)
	defer re.activeReaders.Add(-1)

	sum, err := re.probeChecksumType(ctx, dec, tokens)
	if err != nil {
		return nil, err
	}

	re.counters.Striped.Checksums.Add(1)
	err = re.decodeToReader(ctx, dec, sum, tokens, func(r *Reader) (err error) {
		result, err = r.computeChecksum(req)
		return err
	})
	return result, err
}

// combineBlockChecksums computes a block group's checksum from those of its data blocks.
func combineBlockChecksums(
	req *datatransfer.GroupChecksumRequest, sums []*datatransfer.ChecksumResult,
) (*datatransfer.ChecksumResult, error) {
	result := &datatransfer.ChecksumResult{
		BytesPerCRC: sums[0].BytesPerCRC,
		CRCPerBlock: sums[0].CRCPerBlock,
		Type:        sums[0].Type,
		Kind:        req.Kind,
	}
	var all []byte
	for i, sum := range sums {
		if sum.BytesPerCRC != result.BytesPerCRC || sum.Type != result.Type {
			return nil, dfs.Errorf(dfs.Corrupt,
				"internal blocks 0 and %d of block group %v have different checksum types", i, req.Group.Block)
		}
		all = append(all, sum.Sum...)
	}

	if req.Kind != datatransfer.ChecksumComposite {
		// Hadoop computes the MD5 over its whole buffer, including the unused zero bytes. Pad the
		// input in the same way to get the same checksum.
		size := 32
		for size < len(all) {
			size *= 2
		}
		digest := md5.Sum(append(all, make([]byte, size-len(all))...))
		result.Sum = digest[:]
		return result, nil
	}

	// Compose the CRCs of the cells in file order, which goes round-robin over the data blocks.
	cell, dataUnits := int64(req.Policy.CellSize), int64(req.Policy.Data)
	composer := crcPolynomial(result.Type).NewCRCComposer(cell, 0)
	for i := int64(0); i*cell < req.Length; i++ {
		composer.Add(sums[i%dataUnits].Sum[i/dataUnits*4:], min(cell, req.Length-i*cell))
	}
	result.Sum = binary.BigEndian.AppendUint32(nil, composer.CRC())
	return result, nil
}
