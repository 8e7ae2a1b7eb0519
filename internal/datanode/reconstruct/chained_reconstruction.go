package reconstruct

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"io"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/datatransfer"
	"redoubt/raid"
)

// MinChainLength is the shortest range, in bytes, that is combined hop by hop along a chain of
// DataNodes. For shorter ranges each source is read directly.
//
//	direct   A --a--> R        every byte of every source crosses R's link
//	         B --b--> R
//	         C --c--> R
//	chain    C --c--> B --b^c--> A --a^b^c--> R     each link carries the range once
//
// A chain has a higher startup latency, because each hop waits for the next.
const MinChainLength = 256 << 10

// splitLocalAndRemoteSources separates the source blocks that have a replica on this DataNode from
// the rest. A local replica is always preferred, to save network traffic.
func (re *Reconstructor) splitLocalAndRemoteSources(
	sources []protocol.BlockSource,
) (local, remote []protocol.BlockSource) {
	self := re.node.ID().UUID
next:
	for _, src := range sources {
		for i := range src.Targets {
			if src.Targets[i].Node.UUID == self {
				local = append(local, src)
				continue next
			}
		}
		remote = append(remote, src)
	}
	return local, remote
}

// newChainReader returns a reader for the XOR (or, with erasure coding, the weighted sum) of
// several remote blocks. Their DataNodes form a chain: each adds its own block to the stream and
// forwards it.
func newChainReader(
	re *Reconstructor, sources []protocol.BlockSource, off, end int64, pieceSize int, opt *readOptions,
) *sourceReader {
	virtual := protocol.BlockSource{Block: sources[0].Block}
	for _, src := range sources {
		virtual.Block.Length = max(virtual.Block.Length, src.Block.Length)
	}

	in := newSourceReader(re, virtual, off, end, pieceSize, opt)
	in.chain = sources
	return in
}

// openChain requests one stream that combines all of the reader's source blocks. It asks the
// DataNode of the first block, which in turn asks the DataNode of the next.
func (in *sourceReader) openChain(ctx context.Context) (replicaStream, error) {
	var tokens []*dfs.Token
	for i := range in.chain {
		if t := in.re.node.Token(in.chain[i].Block.ID, control.ChainModes); t != nil {
			tokens = append(tokens, t)
		}
		if len(in.chain[i].Targets) == 0 {
			return nil, dfs.Errorf(dfs.Unavailable, "no known location of %v", in.chain[i].Block)
		}
	}

	body, err := control.AppendXORChainRequest(nil, &control.ChainRequest{
		PoolID:  in.re.pool,
		Client:  in.opt.client,
		Offset:  in.at,
		End:     in.end,
		Sources: in.chain,
		Tokens:  tokens,
		Factors: in.opt.factors,
	})
	if err != nil {
		return nil, err
	}

	start := func(conn *datatransfer.Conn) (*datatransfer.BlockReader, error) {
		return conn.StartCustomRead(body, in.at, in.end-in.at)
	}
	return in.openStream(ctx, &in.chain[0].Targets[0], start)
}

// readChainValidationCRC reads the CRC that a chain of DataNodes sends after its last packet of
// erasure-coded data. The CRC is used to check the reconstructed block.
func (r *remoteStream) readChainValidationCRC() (uint32, error) {
	if _, err := r.br.Next(); err != io.EOF {
		return 0, cmp.Or(err, datatransfer.ErrFrame)
	}

	resp, err := r.c.ReadResponse()
	if err != nil {
		return 0, r.handleReadError(err)
	}
	if resp.Checksum == nil || len(resp.Checksum.Sum) != 4 {
		return 0, errors.New("datanode: a reconstruction chain ended without its verification data")
	}
	return binary.BigEndian.Uint32(resp.Checksum.Sum), nil
}

// ValidationTrailer returns the response that a DataNode in a reconstruction chain sends after its
// last packet. It holds the CRC of a second linear combination of the sources, with which the
// receiver checks the reconstructed block. ValidationTrailer returns nil for a plain XOR, which has
// no such check. Call it only after all data has been read.
func (r *Reader) ValidationTrailer() *datatransfer.Response {
	if r.combiner.opt.factors == nil {
		return nil
	}
	return &datatransfer.Response{Checksum: &datatransfer.ChecksumResult{
		Type: dfs.ChecksumCRC32C,
		Kind: datatransfer.ChecksumComposite,
		Sum:  binary.BigEndian.AppendUint32(nil, r.combiner.validationCRC(r.start)),
	}}
}

// OpenChainedReconstructionStep starts this DataNode's step of a chained reconstruction, in which
// each DataNode adds its local source blocks to the stream from the next one. It computes the first
// bytes, and also returns the request's client name. It rejects a request with no local source, so
// the list of sources shrinks at each step and requests can't loop.
//
//	request to C:   sources C, A, B   C adds its own and asks A for the rest
//	request to A:   sources A, B      A adds its own and reads B directly, ending the chain
//	request to A:   sources B         rejected: no local source
func (re *Reconstructor) OpenChainedReconstructionStep(body []byte) (*Reader, string, error) {
	req, err := control.DecodeXORChainRequest(body)
	if err != nil { // an unknown kind of request, perhaps from a newer release
		return nil, "", dfs.Errorf(dfs.Unsupported, "%s is not supported: %v", datatransfer.OpCustom, err)
	}
	if req.PoolID != re.pool {
		return nil, "", dfs.Errorf(dfs.IllegalArgument,
			"unknown block pool %s: this DataNode serves %s", req.PoolID, re.pool)
	}

	local, _ := re.splitLocalAndRemoteSources(req.Sources)
	longest := int64(0)
	for i := range req.Sources {
		longest = max(longest, req.Sources[i].Block.Length)
	}
	if req.End > longest {
		return nil, "", dfs.Errorf(dfs.IllegalArgument,
			"invalid reconstruction chain of %d bytes to %d", longest, req.End)
	}
	if len(local) == 0 || len(req.Sources) > raid.MaxData+1 {
		return nil, "", dfs.Errorf(dfs.IllegalArgument,
			"invalid reconstruction chain of %d sources, %d of them local", len(req.Sources), len(local))
	}

	sum := datatransfer.DefaultChecksum
	pieceSize := choosePieceSize(req.End-req.Offset, int64(sum.BytesPer), packetSize)
	opt := readOptions{client: req.Client, chain: true, strict: true, factors: req.Factors}
	combiner := re.newSourceCombiner(re.ctx, req.Sources, req.Offset, req.End, pieceSize, opt)
	reader := newReader(re, local[0].Block, sum, protocol.BlockSum{}, combiner)
	reader.isChainLink = true
	if err := reader.computeFirstPiece(); err != nil {
		return nil, "", err
	}

	re.counters.ChainLinks.Add(1)
	return reader, req.Client, nil
}
