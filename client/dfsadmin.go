package client

import (
	"context"
	"time"

	"redoubt/dfs"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
)

// serverDefaultsTTL is how long the server defaults are cached.
const serverDefaultsTTL = time.Hour

// ServerDefaults returns the cluster's default client settings. The result is cached for an hour.
func (c *Client) ServerDefaults(ctx context.Context) (dfs.ServerDefaults, error) {
	c.mu.Lock()
	if c.defaults != nil && time.Since(c.defaultsFetched) < serverDefaultsTTL {
		defer c.mu.Unlock()
		return *c.defaults, nil
	}
	c.mu.Unlock()
	d, err := c.fetchServerDefaults(ctx)
	if err != nil {
		return dfs.ServerDefaults{}, err
	}
	c.mu.Lock()
	c.defaults, c.defaultsFetched = d, time.Now()
	c.mu.Unlock()
	return *d, nil
}

func (c *Client) fetchServerDefaults(ctx context.Context) (*dfs.ServerDefaults, error) {
	var resp hdfspb.GetServerDefaultsResponse
	if err := c.names.callClientProtocol(ctx, "getServerDefaults", emptyRequest, &resp); err != nil {
		return nil, err
	}
	d := resp.ServerDefaults
	c.smallFiles.Store(d.GetSmallFiles())
	return &dfs.ServerDefaults{
		EncryptTransfer: d.GetEncryptDataTransfer(),
		BlockSize:       int64(d.GetBlockSize()), BytesPerChecksum: d.GetBytesPerChecksum(), WritePacketSize: d.GetWritePacketSize(),
		Replication: uint16(d.GetReplication()), FileBufferSize: d.GetFileBufferSize(), TrashInterval: int64(d.GetTrashInterval()),
		ChecksumType: dfs.ChecksumType(d.GetChecksumType()), SnapshotTrash: d.GetSnapshotTrashRootEnabled(),
		KeyProvider: d.GetKeyProviderUri(), MinReplication: uint16(d.GetMinReplication()),
	}, nil
}

// FsStats returns the cluster's capacity and block health counts.
func (c *Client) FsStats(ctx context.Context) (dfs.FsStats, error) {
	var r hdfspb.GetFsStatsResponse
	err := c.names.callClientProtocol(ctx, "getFsStats", emptyRequest, &r)
	return dfs.FsStats{
		Capacity: int64(r.GetCapacity()), Used: int64(r.GetUsed()), Remaining: int64(r.GetRemaining()),
		UnderReplicated: int64(r.GetUnderReplicated()), Corrupt: int64(r.GetCorruptBlocks()), Missing: int64(r.GetMissingBlocks()),
		MissingReplOne: int64(r.GetMissingReplOneBlocks()), BlocksInFuture: int64(r.GetBlocksInFuture()),
		PendingDeletion: int64(r.GetPendingDeletionBlocks()),
	}, err
}

// BlockStats holds health counts of replicated blocks or of block groups.
type BlockStats struct {
	LowRedundancy, Corrupt, Missing, MissingReplOne, PendingDeletion, HighestPriority int64
}

// ReplicatedBlockStats returns the health counts of replicated blocks.
func (a Admin) ReplicatedBlockStats(ctx context.Context) (BlockStats, error) {
	var r hdfspb.GetFsReplicatedBlockStatsResponse
	err := a.c.names.callClientProtocol(ctx, "getFsReplicatedBlockStats", emptyRequest, &r)
	return BlockStats{int64(r.GetLowRedundancy()), int64(r.GetCorruptBlocks()), int64(r.GetMissingBlocks()), int64(r.GetMissingReplOneBlocks()),
		int64(r.GetPendingDeletionBlocks()), int64(r.GetHighestPrioLowRedundancyBlocks())}, err
}

// BlockGroupStats returns the health counts of erasure-coded block groups.
func (a Admin) BlockGroupStats(ctx context.Context) (BlockStats, error) {
	var r hdfspb.GetFsECBlockGroupStatsResponse
	err := a.c.names.callClientProtocol(ctx, "getFsECBlockGroupStats", emptyRequest, &r)
	return BlockStats{int64(r.GetLowRedundancy()), int64(r.GetCorruptBlocks()), int64(r.GetMissingBlocks()), 0,
		int64(r.GetPendingDeletionBlocks()), int64(r.GetHighestPrioLowRedundancyBlocks())}, err
}

// DataNodeReport returns the DataNodes in the given state.
func (a Admin) DataNodeReport(ctx context.Context, kind dfs.DataNodeReportType) ([]dfs.DataNodeInfo, error) {
	return a.c.listDatanodes(ctx, "getDatanodeReport", &hdfspb.DatanodeReportRequest{Type: new(uint32(kind))})
}

// SlowDataNodes returns the DataNodes that their peers report as slow.
func (a Admin) SlowDataNodes(ctx context.Context) ([]dfs.DataNodeInfo, error) {
	return a.c.listDatanodes(ctx, "getSlowDatanodeReport", emptyRequest)
}

func (c *Client) listDatanodes(ctx context.Context, method string, req protoRequest) ([]dfs.DataNodeInfo, error) {
	var resp hdfspb.DatanodeInfos
	if err := c.names.callClientProtocol(ctx, method, req, &resp); err != nil {
		return nil, err
	}
	out := make([]dfs.DataNodeInfo, len(resp.Datanodes))
	for i, d := range resp.Datanodes {
		out[i] = hdfsconv.DatanodeInfoFromProto(d)
	}
	return out, nil
}

// SetSafeMode enters, leaves or queries safe mode, and reports whether it is on. If the client has
// several NameNodes, the active one answers a query.
func (a Admin) SetSafeMode(ctx context.Context, action dfs.SafeModeAction) (bool, error) {
	needsActive := action == dfs.SafeModeGet && len(a.c.NameNodes()) > 1
	return a.c.callRPCReturningBool(ctx, "setSafeMode", &hdfspb.SetSafeModeRequest{Action: new(uint32(action)), Checked: &needsActive})
}

// SaveNamespace makes the NameNode write a checkpoint, and reports whether it did. The NameNode
// skips the checkpoint if the last one is less than timeWindow seconds old and at most txGap
// transactions behind. Zero for both forces a checkpoint.
func (a Admin) SaveNamespace(ctx context.Context, timeWindow, txGap int64) (bool, error) {
	var resp hdfspb.SaveNamespaceResponse
	err := a.c.names.callClientProtocol(
		ctx,
		"saveNamespace",
		&hdfspb.SaveNamespaceRequest{TimeWindow: new(uint64(timeWindow)), TxGap: new(uint64(txGap))},
		&resp,
	)
	return resp.GetSaved(), err
}

// RollEdits finalizes the current edit log segment and returns the next one's first txid.
func (a Admin) RollEdits(ctx context.Context) (dfs.TxID, error) {
	var resp hdfspb.Uint64Response
	err := a.c.names.callClientProtocol(ctx, "rollEdits", emptyRequest, &resp)
	return dfs.TxID(resp.GetValue()), err
}

// RefreshNodes makes one NameNode reload its include and exclude files. See ForEachNameNode.
func (a Admin) RefreshNodes(ctx context.Context) error {
	return a.c.names.callClientProtocol(ctx, "refreshNodes", emptyRequest, nil)
}

// MetaSave makes the NameNode write its block manager's queues to a file in its log directory.
func (a Admin) MetaSave(ctx context.Context, fileName string) error {
	return a.c.names.callClientProtocol(ctx, "metaSave", &hdfspb.PathRequest{Src: &fileName}, nil)
}

// FinalizeUpgrade makes an upgrade permanent.
func (a Admin) FinalizeUpgrade(ctx context.Context) error {
	return a.c.names.callClientProtocol(ctx, "finalizeUpgrade", emptyRequest, nil)
}

// UpgradeFinalized reports whether the cluster's last upgrade has been finalized.
func (a Admin) UpgradeFinalized(ctx context.Context) (bool, error) {
	var resp hdfspb.BoolResponse
	err := a.c.names.callClientProtocol(ctx, "upgradeStatus", emptyRequest, &resp)
	return resp.GetResult(), err
}

// RefreshServiceACL makes one NameNode reload its service-level authorization policy.
// Use ForEachNameNode to reach all NameNodes.
func (a Admin) RefreshServiceACL(ctx context.Context) error {
	return a.c.names.callWithFailover(ctx, hdfspb.RefreshAuthorizationPolicyProtocol, "refreshServiceAcl", emptyRequest, nil)
}

// RefreshUserGroups makes one NameNode reload its mapping of users to groups.
// Use ForEachNameNode to reach all NameNodes.
func (a Admin) RefreshUserGroups(ctx context.Context) error {
	return a.c.names.callWithFailover(ctx, hdfspb.RefreshUserMappingsProtocol, "refreshUserToGroupsMappings", emptyRequest, nil)
}

// RefreshProxyUsers makes one NameNode reload the rules for proxy users.
// Use ForEachNameNode to reach all NameNodes.
func (a Admin) RefreshProxyUsers(ctx context.Context) error {
	return a.c.names.callWithFailover(ctx, hdfspb.RefreshUserMappingsProtocol, "refreshSuperUserGroupsConfiguration", emptyRequest, nil)
}

// RefreshCallQueue makes one NameNode execute dfsadmin -refreshCallQueue.
// Use ForEachNameNode to reach all NameNodes.
func (a Admin) RefreshCallQueue(ctx context.Context) error {
	return a.c.names.callWithFailover(ctx, hdfspb.RefreshCallQueueProtocol, "refreshCallQueue", emptyRequest, nil)
}

// OpenFiles returns one page of the files open for writing, starting after the given inode ID. If
// blocking is set, it returns only files that hold up decommissioning.
func (a Admin) OpenFiles(ctx context.Context, after dfs.InodeID, path string, blocking bool) (files []dfs.OpenFile, more bool, err error) {
	var resp hdfspb.ListOpenFilesResponse
	const all, blockingDecommission = 1, 2
	req := &hdfspb.ListOpenFilesRequest{Id: new(int64(after)), Types: []uint32{all}, Path: &path}
	if blocking {
		req.Types = []uint32{blockingDecommission}
	}
	if err := a.c.names.callClientProtocol(ctx, "listOpenFiles", req, &resp); err != nil {
		return nil, false, err
	}
	for _, e := range resp.Entries {
		files = append(files, dfs.OpenFile{ID: dfs.InodeID(e.GetId()), Path: e.GetPath(), Holder: e.GetClientName(), Machine: e.GetClientMachine()})
	}
	return files, resp.GetHasMore(), nil
}

// SetBalancerBandwidth sets the DataNodes' bandwidth limit for block moves, in bytes per second.
func (a Admin) SetBalancerBandwidth(ctx context.Context, bytesPerSecond int64) error {
	return a.c.names.callClientProtocol(ctx, "setBalancerBandwidth", &hdfspb.Int64Request{Id: &bytesPerSecond}, nil)
}

// ReportBadBlocks reports corrupt replicas of b to the NameNode.
func (a Admin) ReportBadBlocks(ctx context.Context, b *dfs.LocatedBlock, bad []dfs.ReplicaLoc) error {
	report := *b
	report.Locs = bad
	return a.c.names.callClientProtocol(
		ctx,
		"reportBadBlocks",
		&hdfspb.ReportBadBlocksRequest{Blocks: []*hdfspb.LocatedBlock{hdfsconv.LocatedBlockToProto(&report)}},
		nil,
	)
}

// RestoreFailedStorage enables ("true"), disables ("false") or queries ("check") the automatic
// restoration of failed name directories.
func (a Admin) RestoreFailedStorage(ctx context.Context, action string) (bool, error) {
	return a.c.callRPCReturningBool(ctx, "restoreFailedStorage", &hdfspb.PathRequest{Src: &action})
}

// SetTypeQuota sets a directory's quota, in bytes, for one storage type.
func (a Admin) SetTypeQuota(ctx context.Context, path string, bytes int64, t dfs.StorageType) error {
	return a.c.names.callClientProtocol(ctx, "setQuota", &hdfspb.SetQuotaRequest{
		Path: &path, NamespaceQuota: new(uint64(KeepQuota)), StoragespaceQuota: new(uint64(bytes)), StorageType: new(hdfspb.StorageType(t)),
	}, nil)
}

// TypeQuota is the quota and usage of one storage type, in bytes.
type TypeQuota struct{ Quota, Used int64 }

// TypeQuotas returns a directory's quotas by storage type.
func (c *Client) TypeQuotas(ctx context.Context, path string) (map[dfs.StorageType]TypeQuota, error) {
	var resp hdfspb.GetQuotaUsageResponse
	if err := c.names.callClientProtocol(ctx, "getQuotaUsage", &hdfspb.PathRequest{Src: &path}, &resp); err != nil {
		return nil, err
	}
	out := map[dfs.StorageType]TypeQuota{}
	for _, q := range resp.GetUsage().GetTypeQuotaInfos().GetTypeQuotaInfo() {
		out[dfs.StorageType(q.GetType())] = TypeQuota{int64(q.GetQuota()), int64(q.GetConsumed())}
	}
	return out, nil
}
