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
func (a Admin) StorageReports(ctx context.Context, kind dfs.DataNodeReportType) ([]dfs.DataNodeStorageReport, error) {
	var resp hdfspb.GetDatanodeStorageReportResponse
	if err := a.c.names.callClientProtocol(ctx, "getDatanodeStorageReport", &hdfspb.DatanodeReportRequest{Type: new(uint32(kind))}, &resp); err != nil {
		return nil, err
	}
	out := make([]dfs.DataNodeStorageReport, len(resp.DatanodeStorageReports))
	for i, r := range resp.DatanodeStorageReports {
		out[i].Node = hdfsconv.DatanodeInfoFromProto(r.GetDatanodeInfo())
		for _, s := range r.StorageReports {
			out[i].Storages = append(out[i].Storages, hdfsconv.StorageReportFromProto(s))
		}
	}
	return out, nil
}

// ClusterInfo returns the identity of the NameNode's cluster. It requires superuser privilege.
func (a Admin) ClusterInfo(ctx context.Context) (dfs.ClusterInfo, error) {
	var resp hdfspb.VersionResponse
	err := a.c.names.callWithFailover(ctx, hdfspb.NamenodeProtocol, "versionRequest", emptyRequest, &resp)
	s := resp.GetInfo().GetStorageInfo()
	return dfs.ClusterInfo{
		ClusterID:   s.GetClusterID(),
		PoolID:      resp.GetInfo().GetBlockPoolID(),
		NamespaceID: s.GetNamespceID(),
		CTime:       int64(s.GetCTime()),
	}, err
}

// GetBlocks returns blocks on a DataNode that the balancer could move. Results vary between calls,
// because each starts at a different block. It requires superuser privilege.
func (a Admin) GetBlocks(ctx context.Context, q *dfs.GetBlocksRequest) ([]dfs.BlockWithLocations, error) {
	req := &hdfspb.GetBlocksRequest{
		Datanode: hdfsconv.DatanodeIDToProto(&q.Node), Size: new(uint64(q.Size)), MinBlockSize: new(uint64(q.MinSize)), TimeInterval: new(uint64(q.Interval)),
	}
	if q.Type != 0 {
		req.StorageType = new(hdfspb.StorageType(q.Type))
	}
	var resp hdfspb.GetBlocksResponse
	if err := a.c.names.callWithFailover(ctx, hdfspb.NamenodeProtocol, "getBlocks", req, &resp); err != nil {
		return nil, err
	}
	list := resp.GetBlocks().GetBlocks()
	out := make([]dfs.BlockWithLocations, len(list))
	for i, b := range list {
		out[i] = dfs.BlockWithLocations{Block: hdfsconv.BlockFromProto(b.Block), Nodes: b.DatanodeUuids, Storages: b.StorageUuids,
			Indices: b.Indices, Data: int(b.GetDataBlockNum()), CellSize: int(b.GetCellSize())}
		for _, t := range b.StorageTypes {
			out[i].Types = append(out[i].Types, dfs.StorageType(t))
		}
	}
	return out, nil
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

// MoveReplica copies a replica to the DataNode m.To, and returns once the copy is durable and
// reported. The NameNode then deletes the excess replica, usually the one on m.From.
//
// Errors and cancellation are harmless, because a move never reduces the number of replicas.
func (a Admin) MoveReplica(ctx context.Context, m *Move) error {
	t, err := a.c.signBlockMoveToken(ctx, m)
	if err != nil {
		return err
	}
	if err = a.c.replaceBlock(ctx, m, t); dfs.Is(err, dfs.InvalidToken) {
		a.c.blockKeys.set(nil, time.Time{}) // drop the cached block token keys, so they are fetched again
	}
	return err
}

func (c *Client) replaceBlock(ctx context.Context, m *Move, t *dfs.Token) error {
	conn, err := c.dialDatanode(ctx, m.To, t)
	if dfs.Is(err, dfs.InvalidToken) {
		return err
	}
	if err != nil {
		return &dfs.Error{Op: "replaceBlock", Path: c.peers.dataTransferAddress(m.To), Kind: dfs.Unavailable, Err: err}
	}
	defer conn.CloseAndReleaseBuffer()
	// Canceling ctx only stops waiting for the response; the DataNode keeps copying the replica.
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	req := &datatransfer.ReplaceRequest{
		Block: datatransfer.BlockRef{PoolID: m.PoolID, Block: m.Block, Token: t}, DeleteHint: m.From, Source: *m.Copy, Type: m.Type,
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
			return &dfs.Error{Op: "replaceBlock", Path: c.peers.dataTransferAddress(m.To), Kind: dfs.Unavailable, Err: err}
		}
		if resp.Status != datatransfer.StatusInProgress {
			return resp.Err()
		}
	}
}
