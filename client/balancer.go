package client

import (
	"context"
	"time"

	"redoubt/dfs"
	"redoubt/internal/wire/datatransfer"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
)

// StorageReports returns the DataNodes in the given state, with their volumes.
func (a Admin) StorageReports(
	ctx context.Context, kind dfs.DataNodeReportType,
) ([]dfs.DataNodeStorageReport, error) {
	req := &hdfspb.DatanodeReportRequest{Type: new(uint32(kind))}
	var resp hdfspb.GetDatanodeStorageReportResponse
	if err := a.c.names.callClientProtocol(ctx, "getDatanodeStorageReport", req, &resp); err != nil {
		return nil, err
	}

	reports := make([]dfs.DataNodeStorageReport, len(resp.DatanodeStorageReports))
	for i, report := range resp.DatanodeStorageReports {
		reports[i].Node = hdfsconv.DatanodeInfoFromProto(report.GetDatanodeInfo())
		for _, storage := range report.StorageReports {
			reports[i].Storages = append(reports[i].Storages, hdfsconv.StorageReportFromProto(storage))
		}
	}
	return reports, nil
}

// ClusterInfo returns the identity of the NameNode's cluster. It requires superuser privilege.
func (a Admin) ClusterInfo(ctx context.Context) (dfs.ClusterInfo, error) {
	var resp hdfspb.VersionResponse
	err := a.c.names.callWithFailover(ctx, hdfspb.NamenodeProtocol, "versionRequest", emptyRequest, &resp)
	storage := resp.GetInfo().GetStorageInfo()
	return dfs.ClusterInfo{
		ClusterID:   storage.GetClusterID(),
		PoolID:      resp.GetInfo().GetBlockPoolID(),
		NamespaceID: storage.GetNamespceID(),
		CTime:       int64(storage.GetCTime()),
	}, err
}

// GetBlocks returns blocks on a DataNode that the balancer could move. Results vary between calls,
// because each starts at a different block. It requires superuser privilege.
func (a Admin) GetBlocks(ctx context.Context, query *dfs.GetBlocksRequest) ([]dfs.BlockWithLocations, error) {
	req := &hdfspb.GetBlocksRequest{
		Datanode:     hdfsconv.DatanodeIDToProto(&query.Node),
		Size:         new(uint64(query.Size)),
		MinBlockSize: new(uint64(query.MinSize)),
		TimeInterval: new(uint64(query.Interval)),
	}
	if query.Type != 0 {
		req.StorageType = new(hdfspb.StorageType(query.Type))
	}

	var resp hdfspb.GetBlocksResponse
	if err := a.c.names.callWithFailover(ctx, hdfspb.NamenodeProtocol, "getBlocks", req, &resp); err != nil {
		return nil, err
	}

	blocks := resp.GetBlocks().GetBlocks()
	located := make([]dfs.BlockWithLocations, len(blocks))
	for i, block := range blocks {
		located[i] = dfs.BlockWithLocations{
			Block:    hdfsconv.BlockFromProto(block.Block),
			Nodes:    block.DatanodeUuids,
			Storages: block.StorageUuids,
			Indices:  block.Indices,
			Data:     int(block.GetDataBlockNum()),
			CellSize: int(block.GetCellSize()),
		}
		for _, t := range block.StorageTypes {
			located[i].Types = append(located[i].Types, dfs.StorageType(t))
		}
	}
	return located, nil
}

// Move describes the move of a replica to another DataNode.
type Move struct {
	PoolID string
	Block  dfs.Block
	From   string          // UUID of the DataNode whose replica is replaced
	Copy   *dfs.DataNodeID // DataNode to copy from (the proxy source); need not be From
	To     *dfs.DataNodeID
	Type   dfs.StorageType // storage type of the new replica
}

// MoveReplica copies a replica to the DataNode move.To, and returns once the copy is durable and
// reported. The NameNode then deletes the excess replica, usually the one on move.From.
//
// Errors and cancellation are harmless, because a move never reduces the number of replicas.
func (a Admin) MoveReplica(ctx context.Context, move *Move) error {
	token, err := a.c.signBlockMoveToken(ctx, move)
	if err != nil {
		return err
	}

	err = a.c.replaceBlock(ctx, move, token)
	if dfs.Is(err, dfs.InvalidToken) {
		a.c.blockKeys.set(nil, time.Time{}) // drop the cached block token keys, so they are fetched again
	}
	return err
}

func (c *Client) replaceBlock(ctx context.Context, move *Move, token *dfs.Token) error {
	conn, err := c.dialDatanode(ctx, move.To, token)
	if dfs.Is(err, dfs.InvalidToken) {
		return err
	}
	if err != nil {
		return &dfs.Error{
			Op:   "replaceBlock",
			Path: c.peers.dataTransferAddress(move.To),
			Kind: dfs.Unavailable,
			Err:  err,
		}
	}
	defer conn.CloseAndReleaseBuffer()

	// Canceling ctx only stops waiting for the response; the DataNode keeps copying the replica.
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()

	req := &datatransfer.ReplaceRequest{
		Block:      datatransfer.BlockRef{PoolID: move.PoolID, Block: move.Block, Token: token},
		DeleteHint: move.From,
		Source:     *move.Copy,
		Type:       move.Type,
	}
	if err := conn.SendRequest(req); err != nil {
		return err
	}

	for {
		if err := conn.Net.SetReadDeadline(time.Now().Add(c.cfg.Read.Timeout)); err != nil {
			return err
		}
		resp, err := conn.ReadResponse()
		if err != nil {
			return &dfs.Error{
				Op:   "replaceBlock",
				Path: c.peers.dataTransferAddress(move.To),
				Kind: dfs.Unavailable,
				Err:  err,
			}
		}
		if resp.Status != datatransfer.StatusInProgress {
			return resp.Err()
		}
	}
}
