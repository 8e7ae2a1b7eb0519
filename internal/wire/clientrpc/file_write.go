package clientrpc

import (
	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
	"redoubt/internal/wire/hdfsrpc"
)

func (s *server) fileWriteMethods() hadooprpc.Methods {
	return hadooprpc.Methods{
		"create":                 hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.createFile),
		"append":                 hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.appendFile),
		"addBlock":               hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.addBlock),
		"abandonBlock":           hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.abandonBlock),
		"getAdditionalDatanode":  hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.getAdditionalDatanode),
		"updateBlockForPipeline": hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.updateBlockForPipeline),
		"updatePipeline":         hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.updatePipeline),
		"complete":               hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.completeFile),
		"fsync":                  hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.fsync),
		"renewLease":             hdfsrpc.InlineMethod(hadooprpc.CheckedByHandler, s.renewLease),
		"recoverLease":           hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.recoverLease),
		"reportBadBlocks":        hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.reportBadBlocks),
	}
}

func (s *server) createFile(c *hadooprpc.Call, r *createRequest) (hadooprpc.Marshaler, error) {
	status, err := s.nn.Create(c.Context(), &c.Caller, &r.CreateRequest)
	e := newEncoder(c.ResponseBuffer())
	if status != nil {
		e.writeFileStatus(1, status, nil, new(statusFieldCache))
	}
	return e.toResponseMarshaler(c), err
}

func (s *server) appendFile(c *hadooprpc.Call, r *hdfspb.AppendRequest) (hadooprpc.Marshaler, error) {
	block, status, err := s.nn.Append(c.Context(), &c.Caller, r.GetSrc(), r.GetClientName(), r.GetFlag())
	if err != nil {
		return nil, err
	}

	e := newEncoder(c.ResponseBuffer())
	if status != nil {
		e.writeFileStatus(2, status, nil, new(statusFieldCache))
	}
	if block != nil {
		e.writeLocatedBlock(1, block)
	}
	return e.toResponseMarshaler(c), nil
}

// parseExtendedBlock converts a client's block, and rejects one from another block pool.
func (s *server) parseExtendedBlock(b *hdfspb.ExtendedBlock) (dfs.Block, error) {
	if err := checkBlockPoolID(s, b.GetPoolId()); err != nil {
		return dfs.Block{}, err
	}
	return hdfsconv.ExtendedBlockFromProto(b), nil
}

// checkBlockPoolID rejects a block pool ID that is not this cluster's, without allocating.
func checkBlockPoolID[T string | []byte](s *server, pool T) error {
	if want := s.nn.ClusterInfo().PoolID; string(pool) != want {
		return dfs.Errorf(dfs.Other, "Unexpected BlockPoolId %s - expected %s", pool, want)
	}
	return nil
}

// addBlock allocates a file's next block. The request carries the previous block's final length,
// which saves a separate RPC.
func (s *server) addBlock(c *hadooprpc.Call, r *hdfspb.AddBlockRequest) (hadooprpc.Marshaler, error) {
	req := protocol.AddBlockRequest{
		Path:    r.GetSrc(),
		File:    dfs.InodeID(r.GetFileId()),
		Holder:  r.GetClientName(),
		Exclude: hdfsconv.DatanodeIDsFromProto(r.ExcludeNodes),
		Favored: r.FavoredNodes,
	}
	for _, node := range r.ExcludeNodes {
		req.LastSeen = append(req.LastSeen, int64(node.GetLastUpdate()))
	}
	for _, f := range r.Flags {
		req.Flags |= f
	}
	if r.Previous != nil {
		previous, err := s.parseExtendedBlock(r.Previous)
		if err != nil {
			return nil, err
		}
		req.Previous = &previous
	}

	located, err := s.nn.AddBlock(c.Context(), &c.Caller, &req)
	return encodeBlockResponse(c, located), err
}

func (s *server) abandonBlock(c *hadooprpc.Call, r *hdfspb.AbandonBlockRequest) (hadooprpc.Marshaler, error) {
	block, err := s.parseExtendedBlock(r.B)
	if err != nil {
		return nil, err
	}
	return hdfsrpc.Empty, s.nn.AbandonBlock(c.Context(), &c.Caller, block,
		r.GetSrc(), r.GetHolder(), dfs.InodeID(r.GetFileId()))
}

func (s *server) getAdditionalDatanode(
	c *hadooprpc.Call, r *hdfspb.GetAdditionalDatanodeRequest,
) (hadooprpc.Marshaler, error) {
	block, err := s.parseExtendedBlock(r.Blk)
	if err != nil {
		return nil, err
	}

	located, err := s.nn.AdditionalDatanode(c.Context(), &c.Caller, &protocol.AdditionalDatanodeRequest{
		Path:     r.GetSrc(),
		File:     dfs.InodeID(r.GetFileId()),
		Block:    block,
		Existing: hdfsconv.DatanodeIDsFromProto(r.Existings),
		Storages: r.ExistingStorageUuids,
		Exclude:  hdfsconv.DatanodeIDsFromProto(r.Excludes),
		Count:    int(r.GetNumAdditionalNodes()),
		Holder:   r.GetClientName(),
		NoWait:   r.GetNoWait(),
	})
	return encodeBlockResponse(c, located), err
}

func (s *server) updateBlockForPipeline(
	c *hadooprpc.Call, r *hdfspb.UpdateBlockForPipelineRequest,
) (hadooprpc.Marshaler, error) {
	block, err := s.parseExtendedBlock(r.Block)
	if err != nil {
		return nil, err
	}
	located, err := s.nn.UpdateBlockForPipeline(c.Context(), &c.Caller, block, r.GetClientName())
	return encodeBlockResponse(c, located), err
}

func (s *server) updatePipeline(c *hadooprpc.Call, r *hdfspb.UpdatePipelineRequest) (hadooprpc.Marshaler, error) {
	oldBlock, err := s.parseExtendedBlock(r.OldBlock)
	if err != nil {
		return nil, err
	}
	newBlock, err := s.parseExtendedBlock(r.NewBlock)
	if err != nil {
		return nil, err
	}

	req := protocol.UpdatePipelineRequest{
		Holder:   r.GetClientName(),
		Old:      oldBlock,
		New:      newBlock,
		Storages: r.StorageIDs,
	}
	for _, node := range r.NewNodes {
		req.Nodes = append(req.Nodes, hdfsconv.DatanodeIDFromProto(node))
	}
	return hdfsrpc.Empty, s.nn.UpdatePipeline(c.Context(), &c.Caller, &req)
}

func (s *server) completeFile(c *hadooprpc.Call, r *completeRequest) (hadooprpc.Marshaler, error) {
	if r.last != nil {
		if err := checkBlockPoolID(s, r.pool); err != nil {
			return nil, err
		}
	}
	ok, err := s.nn.Complete(c.Context(), &c.Caller, r.src, r.holder, r.last, dfs.InodeID(r.file))
	return hdfsrpc.BoolResponse(ok), err
}

func (s *server) fsync(c *hadooprpc.Call, r *hdfspb.FsyncRequest) (hadooprpc.Marshaler, error) {
	length := r.GetLastBlockLength()
	if length < 0 {
		length = -1
	}
	return hdfsrpc.Empty, s.nn.Fsync(c.Context(), &c.Caller,
		r.GetSrc(), r.GetClient(), length, dfs.InodeID(r.GetFileId()))
}

func (s *server) renewLease(c *hadooprpc.Call, r *hdfspb.RenewLeaseRequest) (hadooprpc.Marshaler, error) {
	return hdfsrpc.Empty, s.nn.RenewLease(&c.Caller, r.GetClientName())
}

func (s *server) recoverLease(c *hadooprpc.Call, r *hdfspb.RecoverLeaseRequest) (hadooprpc.Marshaler, error) {
	ok, err := s.nn.RecoverLease(c.Context(), &c.Caller, r.GetSrc(), r.GetClientName())
	return hdfsrpc.BoolResponse(ok), err
}

func (s *server) reportBadBlocks(c *hadooprpc.Call, r *hdfspb.ReportBadBlocksRequest) (hadooprpc.Marshaler, error) {
	var bad []protocol.BadBlock
	for _, located := range r.Blocks {
		block, err := s.parseExtendedBlock(located.B)
		if err != nil {
			return nil, err
		}
		bad = append(bad, protocol.BadBlock{
			Block:    block,
			Nodes:    hdfsconv.DatanodeIDsFromProto(located.Locs),
			Storages: located.StorageIDs,
		})
	}

	if len(bad) == 0 {
		return hdfsrpc.Empty, nil
	}
	return hdfsrpc.Empty, s.nn.ReportBadBlocks(c.Context(), &c.Caller, bad)
}
