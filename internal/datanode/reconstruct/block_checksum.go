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
func (re *Reconstructor) LocalBlockChecksum(ctx context.Context, q *datatransfer.ChecksumRequest) (_ *datatransfer.ChecksumResult, err error) {
	if q.Kind == datatransfer.ChecksumSHA256 {
		own, err := re.hashLocalReplica(ctx, q.Block.Block)
		return &datatransfer.ChecksumResult{Kind: q.Kind, Type: own.Checksum, BytesPerCRC: uint32(own.BytesPer), Sum: own.Digest[:]}, err
	}
	length := q.Block.Length
	if length == 0 { // a requested length of 0 means the whole block
		length = -1
	}
	var sum blockstore.BlockChecksum
	if q.Kind == datatransfer.ChecksumComposite {
		sum, err = re.store.CompositeCRC(ctx, q.Block.Block, length, q.StripeLength)
	} else {
		sum, err = re.store.MD5(ctx, q.Block.Block, length)
	}
	if err != nil {
		return nil, err
	}
	return &datatransfer.ChecksumResult{
		BytesPerCRC: uint32(sum.BytesPerChecksum), CRCPerBlock: uint64(sum.ChecksumsPerBlock), Sum: sum.Sum,
		Type: sum.Type, Kind: q.Kind, StripeLength: q.StripeLength,
	}, nil
}

// fetchReplicaChecksum returns the checksum of the replica on one DataNode, local or remote. It
// fails if the checksum's length does not fit the request.
func (re *Reconstructor) fetchReplicaChecksum(
	ctx context.Context,
	q *datatransfer.ChecksumRequest,
	location *protocol.Target,
	timeout time.Duration,
) (*datatransfer.ChecksumResult, error) {
	if location.Node.UUID == re.node.ID().UUID {
		return re.LocalBlockChecksum(ctx, q)
	}
	nc, err := re.dial(ctx, location, timeout)
	if err != nil {
		return nil, err
	}
	defer re.node.CloseConn(nc)
	stop := context.AfterFunc(ctx, func() { _ = nc.Close() }) // closing the connection interrupts a blocked read
	defer stop()
	if err := nc.SetDeadline(time.Now().Add(timeout)); err != nil {
		return nil, err
	}
	c := datatransfer.NewConn(nc)
	defer c.ReleaseBuffer()
	resp, err := c.Call(q)
	if err == nil {
		err = resp.Err()
	}
	if err != nil {
		return nil, err
	}
	size := int64(md5.Size)
	if q.Kind == datatransfer.ChecksumSHA256 {
		size = sha256.Size
	}
	if q.Kind == datatransfer.ChecksumComposite {
		size = 4
		if q.StripeLength > 0 {
			size *= (q.Block.Length + q.StripeLength - 1) / q.StripeLength
		}
	}
	if resp.Checksum == nil || int64(len(resp.Checksum.Sum)) != size {
		return nil, fmt.Errorf("datanode: %s returned no checksum of %d bytes for %v", location.Node.TransferAddr(), size, q.Block.Block)
	}
	return resp.Checksum, nil
}

// fetchChecksumFromAnyReplica tries each location in turn and returns the first checksum it gets.
func (re *Reconstructor) fetchChecksumFromAnyReplica(
	ctx context.Context,
	q *datatransfer.ChecksumRequest,
	locations []protocol.Target,
	timeout time.Duration,
) (*datatransfer.ChecksumResult, error) {
	errs := []error{fmt.Errorf("datanode: no DataNode returned the checksum of %v", q.Block.Block)}
	for i := range locations {
		r, err := re.fetchReplicaChecksum(ctx, q, &locations[i], timeout)
		if err == nil {
			return r, nil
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
func (re *Reconstructor) BlockGroupChecksum(ctx context.Context, q *datatransfer.GroupChecksumRequest) (*datatransfer.ChecksumResult, error) {
	stripe, p := &protocol.Stripe{Policy: *q.Policy, Group: q.Group.Block}, q.Policy
	requested := dfs.Block{ID: q.Group.ID, GenStamp: q.Group.GenStamp, Length: q.Length}
	if !requested.ID.IsStriped() || requested.ID.Index() != 0 || q.Length <= 0 || q.Length > q.Group.Length {
		return nil, dfs.Errorf(
			dfs.IllegalArgument,
			"checksum requested for %d bytes of block group %v, which has only %d",
			q.Length,
			q.Group.Block,
			q.Group.Length,
		)
	}
	if cell := int64(p.CellSize); cell%cellAlignment != 0 || q.Kind == datatransfer.ChecksumComposite && p.InternalBlockLength(q.Length, 0)/cell > maxCells {
		return nil, dfs.Errorf(
			dfs.IllegalArgument,
			"checksum requested for %d bytes in cells of %d: a cell is a multiple of %d bytes, and an internal block has at most %d cells",
			q.Length,
			cell,
			cellAlignment,
			maxCells,
		)
	}
	units, tokens := make([]protocol.BlockSource, p.TotalUnits()), make([]*dfs.Token, dfs.MaxBlocksInGroup)
	for i := range units {
		units[i].Block = p.InternalBlock(stripe.Group, i)
	}
	for _, u := range q.Locations {
		units[u.Index].Targets = append(units[u.Index].Targets, protocol.Target{Node: u.Node})
		tokens[u.Index] = u.Token
	}
	request := func(i int) *datatransfer.ChecksumRequest {
		r := &datatransfer.ChecksumRequest{Block: re.blockRefWithReadToken(p.InternalBlock(requested, i), tokens), Kind: q.Kind}
		if q.Kind == datatransfer.ChecksumComposite {
			r.StripeLength = int64(p.CellSize)
		}
		return r
	}
	sums := make([]*datatransfer.ChecksumResult, p.RequiredBlocks(q.Length))
	var wg sync.WaitGroup
	for i := range sums {
		wg.Go(func() {
			var err error
			if sums[i], err = re.fetchChecksumFromAnyReplica(ctx, request(i), units[i].Targets, re.cfg.Striped.ChecksumTimeout); err != nil {
				re.cfg.Log.Info("reconstructing an internal block to compute its block group's checksum", "block", units[i].Block.String(), "err", err)
			}
		})
	}
	wg.Wait()
	var sources, unavailable []protocol.BlockSource
	for i, u := range units {
		if i < len(sums) && sums[i] == nil {
			unavailable = append(unavailable, u)
		} else {
			sources = append(sources, u)
		}
	}
	for _, u := range unavailable {
		i := u.Block.ID.Index()
		var err error
		if sums[i], err = re.computeLostInternalBlockChecksum(ctx, stripe, request(i), sources, tokens); err != nil {
			return nil, err
		}
	}
	return combineBlockChecksums(q, sums)
}

// computeLostInternalBlockChecksum computes the checksum of a lost internal block, which it
// reconstructs and validates but does not store.
func (re *Reconstructor) computeLostInternalBlockChecksum(
	ctx context.Context,
	s *protocol.Stripe,
	q *datatransfer.ChecksumRequest,
	sources []protocol.BlockSource,
	tokens []*dfs.Token,
) (r *datatransfer.ChecksumResult, err error) {
	g, err := newStripedDecoder(s, q.Block.Block, sources)
	if err != nil {
		return nil, err
	}
	re.activeReaders.Add(1)
	defer re.activeReaders.Add(-1)
	sum, err := re.probeChecksumType(ctx, g, tokens)
	if err != nil {
		return nil, err
	}
	re.counters.Striped.Checksums.Add(1)
	err = re.decodeToReader(ctx, g, sum, tokens, func(d *Reader) (err error) {
		r, err = d.computeChecksum(q)
		return err
	})
	return r, err
}

// combineBlockChecksums computes a block group's checksum from those of its data blocks.
func combineBlockChecksums(q *datatransfer.GroupChecksumRequest, sums []*datatransfer.ChecksumResult) (*datatransfer.ChecksumResult, error) {
	r := &datatransfer.ChecksumResult{BytesPerCRC: sums[0].BytesPerCRC, CRCPerBlock: sums[0].CRCPerBlock, Type: sums[0].Type, Kind: q.Kind}
	var all []byte
	for i, s := range sums {
		if s.BytesPerCRC != r.BytesPerCRC || s.Type != r.Type {
			return nil, dfs.Errorf(dfs.Corrupt, "internal blocks 0 and %d of block group %v have different checksum types", i, q.Group.Block)
		}
		all = append(all, s.Sum...)
	}
	if q.Kind != datatransfer.ChecksumComposite {
		// Hadoop computes the MD5 over its whole buffer, including the unused zero bytes. Pad the
		// input in the same way to get the same checksum.
		size := 32
		for size < len(all) {
			size *= 2
		}
		digest := md5.Sum(append(all, make([]byte, size-len(all))...))
		r.Sum = digest[:]
		return r, nil
	}
	cell, k := int64(q.Policy.CellSize), int64(q.Policy.Data)
	cells := crcPolynomial(r.Type).NewCRCComposer(cell, 0)
	for c := int64(0); c*cell < q.Length; c++ {
		cells.Add(sums[c%k].Sum[c/k*4:], min(cell, q.Length-c*cell))
	}
	r.Sum = binary.BigEndian.AppendUint32(nil, cells.CRC())
	return r, nil
}
