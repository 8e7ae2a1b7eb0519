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

	defaults, err := c.fetchServerDefaults(ctx)
	if err != nil {
		return dfs.ServerDefaults{}, err
	}

	c.mu.Lock()
	c.defaults, c.defaultsFetched = defaults, time.Now()
	c.mu.Unlock()
	return *defaults, nil
}

func (c *Client) fetchServerDefaults(ctx context.Context) (*dfs.ServerDefaults, error) {
	var resp hdfspb.GetServerDefaultsResponse
	if err := c.names.callClientProtocol(ctx, "getServerDefaults", emptyRequest, &resp); err != nil {
		return nil, err
	}

	defaults := resp.ServerDefaults
	c.smallFiles.Store(defaults.GetSmallFiles())
	return &dfs.ServerDefaults{
		EncryptTransfer:  defaults.GetEncryptDataTransfer(),
		BlockSize:        int64(defaults.GetBlockSize()),
		BytesPerChecksum: defaults.GetBytesPerChecksum(),
		WritePacketSize:  defaults.GetWritePacketSize(),
		Replication:      uint16(defaults.GetReplication()),
		FileBufferSize:   defaults.GetFileBufferSize(),
		TrashInterval:    int64(defaults.GetTrashInterval()),
		ChecksumType:     dfs.ChecksumType(defaults.GetChecksumType()),
		SnapshotTrash:    defaults.GetSnapshotTrashRootEnabled(),
		KeyProvider:      defaults.GetKeyProviderUri(),
		MinReplication:   uint16(defaults.GetMinReplication()),
	}, nil
}

// FsStats returns the cluster's capacity and block health counts.
func (c *Client) FsStats(ctx context.Context) (dfs.FsStats, error) {
	var resp hdfspb.GetFsStatsResponse
	err := c.names.callClientProtocol(ctx, "getFsStats", emptyRequest, &resp)
	return dfs.FsStats{
		Capacity:        int64(resp.GetCapacity()),
		Used:            int64(resp.GetUsed()),
		Remaining:       int64(resp.GetRemaining()),
		UnderReplicated: int64(resp.GetUnderReplicated()),
		Corrupt:         int64(resp.GetCorruptBlocks()),
		Missing:         int64(resp.GetMissingBlocks()),
		MissingReplOne:  int64(resp.GetMissingReplOneBlocks()),
		BlocksInFuture:  int64(resp.GetBlocksInFuture()),
		PendingDeletion: int64(resp.GetPendingDeletionBlocks()),
	}, err
}

// BlockStats holds health counts of replicated blocks or of block groups.
type BlockStats struct {
	LowRedundancy, Corrupt, Missing, MissingReplOne, PendingDeletion, HighestPriority int64
}

// ReplicatedBlockStats returns the health counts of replicated blocks.
func (a Admin) ReplicatedBlockStats(ctx context.Context) (BlockStats, error) {
	var resp hdfspb.GetFsReplicatedBlockStatsResponse
	err := a.c.names.callClientProtocol(ctx, "getFsReplicatedBlockStats", emptyRequest, &resp)
	return BlockStats{
		LowRedundancy:   int64(resp.GetLowRedundancy()),
		Corrupt:         int64(resp.GetCorruptBlocks()),
		Missing:         int64(resp.GetMissingBlocks()),
		MissingReplOne:  int64(resp.GetMissingReplOneBlocks()),
		PendingDeletion: int64(resp.GetPendingDeletionBlocks()),
		HighestPriority: int64(resp.GetHighestPrioLowRedundancyBlocks()),
	}, err
}

// BlockGroupStats returns the health counts of erasure-coded block groups.
func (a Admin) BlockGroupStats(ctx context.Context) (BlockStats, error) {
	var resp hdfspb.GetFsECBlockGroupStatsResponse
	err := a.c.names.callClientProtocol(ctx, "getFsECBlockGroupStats", emptyRequest, &resp)
	return BlockStats{
		LowRedundancy:   int64(resp.GetLowRedundancy()),
		Corrupt:         int64(resp.GetCorruptBlocks()),
		Missing:         int64(resp.GetMissingBlocks()),
		PendingDeletion: int64(resp.GetPendingDeletionBlocks()),
		HighestPriority: int64(resp.GetHighestPrioLowRedundancyBlocks()),
	}, err
}

// DataNodeReport returns the DataNodes in the given state.
func (a Admin) DataNodeReport(ctx context.Context, kind dfs.DataNodeReportType) ([]dfs.DataNodeInfo, error) {
	return a.c.listDatanodes(ctx, "getDatanodeReport", &hdfspb.DatanodeReportRequest{Type: new(uint32(kind))})
}

// SlowDataNodes returns the DataNodes that their peers report as slow.
func (a Admin) SlowDataNodes(ctx context.Context) ([]dfs.DataNodeInfo, error) {
	return a.c.listDatanodes(ctx, "getSlowDatanodeReport", emptyRequest)
}

func (c *Client) listDatanodes(
	ctx context.Context, method string, req protoRequest,
) ([]dfs.DataNodeInfo, error) {
	var resp hdfspb.DatanodeInfos
	if err := c.names.callClientProtocol(ctx, method, req, &resp); err != nil {
		return nil, err
	}

	nodes := make([]dfs.DataNodeInfo, len(resp.Datanodes))
	for i, node := range resp.Datanodes {
		nodes[i] = hdfsconv.DatanodeInfoFromProto(node)
	}
	return nodes, nil
}

// SetSafeMode enters, leaves or queries safe mode, and reports whether it is on. If the client has
// several NameNodes, the active one answers a query.
func (a Admin) SetSafeMode(ctx context.Context, action dfs.SafeModeAction) (bool, error) {
	needsActive := action == dfs.SafeModeGet && len(a.c.NameNodes()) > 1
	req := &hdfspb.SetSafeModeRequest{Action: new(uint32(action)), Checked: &needsActive}
	return a.c.callRPCReturningBool(ctx, "setSafeMode", req)
}

// SaveNamespace makes the NameNode write a checkpoint, and reports whether it did. The NameNode
// skips the checkpoint if the last one is less than timeWindow seconds old and at most txGap
// transactions behind. Zero for both forces a checkpoint.
func (a Admin) SaveNamespace(ctx context.Context, timeWindow, txGap int64) (bool, error) {
	req := &hdfspb.SaveNamespaceRequest{TimeWindow: new(uint64(timeWindow)), TxGap: new(uint64(txGap))}
	var resp hdfspb.SaveNamespaceResponse
	err := a.c.names.callClientProtocol(ctx, "saveNamespace", req, &resp)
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
	return a.c.names.callWithFailover(ctx, hdfspb.RefreshAuthorizationPolicyProtocol,
		"refreshServiceAcl", emptyRequest, nil)
}

// RefreshUserGroups makes one NameNode reload its mapping of users to groups.
// Use ForEachNameNode to reach all NameNodes.
func (a Admin) RefreshUserGroups(ctx context.Context) error {
	return a.c.names.callWithFailover(ctx, hdfspb.RefreshUserMappingsProtocol,
		"refreshUserToGroupsMappings", emptyRequest, nil)
}

// RefreshProxyUsers makes one NameNode reload the rules for proxy users.
// Use ForEachNameNode to reach all NameNodes.
func (a Admin) RefreshProxyUsers(ctx context.Context) error {
	return a.c.names.callWithFailover(ctx, hdfspb.RefreshUserMappingsProtocol,
		"refreshSuperUserGroupsConfiguration", emptyRequest, nil)
}

// RefreshCallQueue makes one NameNode execute dfsadmin -refreshCallQueue.
// Use ForEachNameNode to reach all NameNodes.
func (a Admin) RefreshCallQueue(ctx context.Context) error {
	return a.c.names.callWithFailover(ctx, hdfspb.RefreshCallQueueProtocol,
		"refreshCallQueue", emptyRequest, nil)
}

// OpenFiles returns one page of the files open for writing, starting after the given inode ID. If
// blocking is set, it returns only files that hold up decommissioning.
func (a Admin) OpenFiles(
	ctx context.Context, after dfs.InodeID, path string, blocking bool,
) (files []dfs.OpenFile, more bool, err error) {
	const all, blockingDecommission = 1, 2
	req := &hdfspb.ListOpenFilesRequest{Id: new(int64(after)), Types: []uint32{all}, Path: &path}
	if blocking {
		req.Types = []uint32{blockingDecommission}
	}

	var resp hdfspb.ListOpenFilesResponse
	if err := a.c.names.callClientProtocol(ctx, "listOpenFiles", req, &resp); err != nil {
		return nil, false, err
	}

	for _, entry := range resp.Entries {
		files = append(files, dfs.OpenFile{
			ID:      dfs.InodeID(entry.GetId()),
			Path:    entry.GetPath(),
			Holder:  entry.GetClientName(),
			Machine: entry.GetClientMachine(),
		})
	}
	return files, resp.GetHasMore(), nil
}

// SetBalancerBandwidth sets the DataNodes' bandwidth limit for block moves, in bytes per second.
func (a Admin) SetBalancerBandwidth(ctx context.Context, bytesPerSecond int64) error {
	req := &hdfspb.Int64Request{Id: &bytesPerSecond}
	return a.c.names.callClientProtocol(ctx, "setBalancerBandwidth", req, nil)
}

// ReportBadBlocks reports corrupt replicas of b to the NameNode.
func (a Admin) ReportBadBlocks(ctx context.Context, b *dfs.LocatedBlock, bad []dfs.ReplicaLoc) error {
	report := *b
	report.Locs = bad
	req := &hdfspb.ReportBadBlocksRequest{Blocks: []*hdfspb.LocatedBlock{hdfsconv.LocatedBlockToProto(&report)}}
	return a.c.names.callClientProtocol(ctx, "reportBadBlocks", req, nil)
}

// RestoreFailedStorage enables ("true"), disables ("false") or queries ("check") the automatic
// restoration of failed name directories.
func (a Admin) RestoreFailedStorage(ctx context.Context, action string) (bool, error) {
	return a.c.callRPCReturningBool(ctx, "restoreFailedStorage", &hdfspb.PathRequest{Src: &action})
}

// SetTypeQuota sets a directory's quota, in bytes, for one storage type.
func (a Admin) SetTypeQuota(ctx context.Context, path string, bytes int64, t dfs.StorageType) error {
	req := &hdfspb.SetQuotaRequest{
		Path:              &path,
		NamespaceQuota:    new(uint64(KeepQuota)),
		StoragespaceQuota: new(uint64(bytes)),
		StorageType:       new(hdfspb.StorageType(t)),
	}
	return a.c.names.callClientProtocol(ctx, "setQuota", req, nil)
}

// TypeQuota is the quota and usage of one storage type, in bytes.
type TypeQuota struct{ Quota, Used int64 }

// TypeQuotas returns a directory's quotas by storage type.
func (c *Client) TypeQuotas(ctx context.Context, path string) (map[dfs.StorageType]TypeQuota, error) {
	req := &hdfspb.PathRequest{Src: &path}
	var resp hdfspb.GetQuotaUsageResponse
	if err := c.names.callClientProtocol(ctx, "getQuotaUsage", req, &resp); err != nil {
		return nil, err
	}

	quotas := map[dfs.StorageType]TypeQuota{}
	for _, quota := range resp.GetUsage().GetTypeQuotaInfos().GetTypeQuotaInfo() {
		quotas[dfs.StorageType(quota.GetType())] = TypeQuota{int64(quota.GetQuota()), int64(quota.GetConsumed())}
	}
	return quotas, nil
}
