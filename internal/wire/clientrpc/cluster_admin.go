package clientrpc

import (
	"cmp"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfspb"
	"redoubt/internal/wire/hdfsrpc"
)

func (s *server) clusterAdminMethods() hadooprpc.Methods {
	return hadooprpc.Methods{
		"getServerDefaults":         hdfsrpc.InlineMethod(hadooprpc.AnyUser, s.getServerDefaults),
		"getFsStats":                hdfsrpc.InlineMethod(hadooprpc.AnyUser, s.getFsStats),
		"getFsReplicatedBlockStats": hdfsrpc.InlineMethod(hadooprpc.AnyUser, s.getReplicatedBlockStats),
		"getFsECBlockGroupStats":    hdfsrpc.InlineMethod(hadooprpc.AnyUser, s.getECBlockGroupStats),
		"getDatanodeReport": hdfsrpc.InlineMethod(hadooprpc.Superuser, s.getDatanodeReport).
			AuditedAs("datanodeReport"),
		"getDatanodeStorageReport": hdfsrpc.InlineMethod(hadooprpc.Superuser, s.getDatanodeStorageReport),
		"getSlowDatanodeReport":    hdfsrpc.InlineMethod(hadooprpc.Superuser, s.getSlowDatanodeReport),
		"setSafeMode":              hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.setSafeMode),
		"saveNamespace":            hdfsrpc.WorkerMethod(hadooprpc.Superuser, s.saveNamespace),
		"rollEdits":                hdfsrpc.WorkerMethod(hadooprpc.Superuser, s.rollEdits).AuditedAs("rollEditLog"),
		"restoreFailedStorage":     hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.restoreFailedStorage),
		"refreshNodes":             hdfsrpc.WorkerMethod(hadooprpc.Superuser, s.refreshNodes),
		"finalizeUpgrade":          hdfsrpc.WorkerMethod(hadooprpc.Superuser, s.finalizeUpgrade),
		"upgradeStatus":            hdfsrpc.WorkerMethod(hadooprpc.AnyUser, s.isUpgradeFinalized),
		"rollingUpgrade":           hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.rollingUpgrade),
		"listCorruptFileBlocks":    hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.listCorruptFileBlocks),
		"metaSave":                 hdfsrpc.WorkerMethod(hadooprpc.Superuser, s.metaSave),
		"listOpenFiles":            hdfsrpc.InlineMethod(hadooprpc.Superuser, s.listOpenFiles),
		"setBalancerBandwidth":     hdfsrpc.WorkerMethod(hadooprpc.Superuser, s.setBalancerBandwidth),
		"getCurrentEditLogTxid":    hdfsrpc.WorkerMethod(hadooprpc.Superuser, s.getCurrentEditLogTxID),
		"getDataEncryptionKey":     hdfsrpc.InlineMethod(hadooprpc.AnyUser, s.getDataEncryptionKey),
		"msync":                    hdfsrpc.InlineMethod(hadooprpc.AnyUser, s.msync),
		"getHAServiceState":        hdfsrpc.InlineMethod(hadooprpc.AnyUser, s.getHAServiceState),
	}
}

func (s *server) getServerDefaults(*hadooprpc.Call, *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	defaults := s.nn.ServerDefaults()
	checksumType := hdfspb.ChecksumType(defaults.ChecksumType)
	return &hdfspb.GetServerDefaultsResponse{ServerDefaults: &hdfspb.FsServerDefaults{
		BlockSize:                new(uint64(defaults.BlockSize)),
		BytesPerChecksum:         &defaults.BytesPerChecksum,
		WritePacketSize:          &defaults.WritePacketSize,
		Replication:              new(uint32(defaults.Replication)),
		FileBufferSize:           &defaults.FileBufferSize,
		EncryptDataTransfer:      &defaults.EncryptTransfer,
		TrashInterval:            new(uint64(defaults.TrashInterval)),
		ChecksumType:             &checksumType,
		KeyProviderUri:           &defaults.KeyProvider,
		PolicyId:                 new(uint32(dfs.PolicyHot)),
		SnapshotTrashRootEnabled: &defaults.SnapshotTrash,
		SmallFiles:               new(true),
		MinReplication:           new(uint32(defaults.MinReplication)),
	}}, nil
}

func (s *server) getFsStats(*hadooprpc.Call, *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	stats := s.nn.FsStats()
	return &hdfspb.GetFsStatsResponse{
		Capacity:              new(uint64(stats.Capacity)),
		Used:                  new(uint64(stats.Used)),
		Remaining:             new(uint64(stats.Remaining)),
		UnderReplicated:       new(uint64(stats.UnderReplicated)),
		CorruptBlocks:         new(uint64(stats.Corrupt)),
		MissingBlocks:         new(uint64(stats.Missing)),
		MissingReplOneBlocks:  new(uint64(stats.MissingReplOne)),
		BlocksInFuture:        new(uint64(stats.BlocksInFuture)),
		PendingDeletionBlocks: new(uint64(stats.PendingDeletion)),
	}, nil
}

func (s *server) getReplicatedBlockStats(*hadooprpc.Call, *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	stats := s.nn.FsStats()
	return &hdfspb.GetFsReplicatedBlockStatsResponse{
		LowRedundancy:                  new(uint64(stats.UnderReplicated - stats.Groups.Low)),
		CorruptBlocks:                  new(uint64(stats.Corrupt - stats.Groups.Corrupt)),
		MissingBlocks:                  new(uint64(stats.Missing - stats.Groups.Missing)),
		MissingReplOneBlocks:           new(uint64(stats.MissingReplOne)),
		BlocksInFuture:                 new(uint64(stats.BlocksInFuture - stats.Groups.FutureBytes)),
		PendingDeletionBlocks:          new(uint64(stats.PendingDeletion - stats.Groups.PendingDeletion)),
		HighestPrioLowRedundancyBlocks: new(uint64(stats.HighestPriority - stats.Groups.Highest)),
	}, nil
}

func (s *server) getECBlockGroupStats(*hadooprpc.Call, *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	groups := s.nn.FsStats().Groups
	return &hdfspb.GetFsECBlockGroupStatsResponse{
		LowRedundancy:                  new(uint64(groups.Low)),
		CorruptBlocks:                  new(uint64(groups.Corrupt)),
		MissingBlocks:                  new(uint64(groups.Missing)),
		BlocksInFuture:                 new(uint64(groups.FutureBytes)),
		PendingDeletionBlocks:          new(uint64(groups.PendingDeletion)),
		HighestPrioLowRedundancyBlocks: new(uint64(groups.Highest)),
	}, nil
}

// parseReportType validates the type of a DataNode report. Like HDFS, it treats an unknown enum
// value as a missing required field.
func parseReportType(r *hdfspb.DatanodeReportRequest) (dfs.DataNodeReportType, error) {
	if t := r.GetType(); t < uint32(dfs.ReportAll) || t > uint32(dfs.ReportInMaintenance) {
		return 0, hdfsrpc.NewException(hdfsrpc.ClassBadRequest, "Message missing required fields: type")
	}
	return dfs.DataNodeReportType(r.GetType()), nil
}

func (s *server) getDatanodeReport(c *hadooprpc.Call, r *hdfspb.DatanodeReportRequest) (hadooprpc.Marshaler, error) {
	typ, err := parseReportType(r)
	if err != nil {
		return nil, err
	}
	nodes, err := s.nn.DatanodeReport(&c.Caller, typ)
	if err != nil {
		return nil, err
	}
	return encodeDatanodeInfos(c, nodes), nil
}

func encodeDatanodeInfos(c *hadooprpc.Call, nodes []dfs.DataNodeInfo) hadooprpc.Marshaler {
	e := newEncoder(c.ResponseBuffer())
	for i := len(nodes) - 1; i >= 0; i-- {
		e.writeDatanodeInfo(1, &nodes[i])
	}
	return e.toResponseMarshaler(c)
}

func (s *server) getDatanodeStorageReport(
	c *hadooprpc.Call, r *hdfspb.DatanodeReportRequest,
) (hadooprpc.Marshaler, error) {
	typ, err := parseReportType(r)
	if err != nil {
		return nil, err
	}
	nodes, err := s.nn.DatanodeStorageReport(&c.Caller, typ)
	if err != nil {
		return nil, err
	}

	e := newEncoder(c.ResponseBuffer())
	for i := len(nodes) - 1; i >= 0; i-- {
		at := e.beginNestedMessage()
		for j := len(nodes[i].Storages) - 1; j >= 0; j-- {
			e.writeStorageReport(2, &nodes[i].Storages[j])
		}
		e.writeDatanodeInfo(1, &nodes[i].Node)
		e.endNestedMessage(1, at)
	}
	return e.toResponseMarshaler(c), nil
}

func (e *encoder) writeStorageReport(fieldNum uint64, report *dfs.StorageReport) {
	at := e.beginNestedMessage()
	e.writeUint(8, uint64(report.NonDFS))

	storage := e.beginNestedMessage()
	e.writeUint(3, uint64(report.Type))
	e.writeUint(2, 0) // the storage state is always NORMAL
	e.writeString(1, report.UUID)
	e.endNestedMessage(7, storage)

	e.writeUint(6, uint64(report.PoolUsed))
	e.writeUint(5, uint64(report.Remaining))
	e.writeUint(4, uint64(report.Used))
	e.writeUint(3, uint64(report.Capacity))
	e.writeBool(2, report.Failed)
	e.writeString(1, report.UUID)
	e.endNestedMessage(fieldNum, at)
}

func (s *server) getSlowDatanodeReport(c *hadooprpc.Call, _ *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	return encodeDatanodeInfos(c, s.nn.SlowDatanodes()), nil
}

func (s *server) setSafeMode(c *hadooprpc.Call, r *hdfspb.SetSafeModeRequest) (hadooprpc.Marshaler, error) {
	if a := r.GetAction(); a < uint32(dfs.SafeModeLeave) || a > uint32(dfs.SafeModeForceExit) {
		return nil, hdfsrpc.NewException(hdfsrpc.ClassBadRequest, "Message missing required fields: action")
	}

	// With this flag, the client asks about the cluster rather than about this NameNode.
	if r.GetChecked() && s.opt.Group != nil && !awaitActiveState(s.opt.Group, c, hadooprpc.CheckAll) {
		category := "WRITE"
		if r.GetAction() == uint32(dfs.SafeModeGet) {
			category = "READ"
		}
		return nil, newStandbyError(category, s.opt.Group.State())
	}

	on, err := s.nn.SetSafeMode(c.Context(), &c.Caller, dfs.SafeModeAction(r.GetAction()))
	return hdfsrpc.BoolResponse(on), err
}

func (s *server) saveNamespace(c *hadooprpc.Call, r *hdfspb.SaveNamespaceRequest) (hadooprpc.Marshaler, error) {
	saved, err := s.nn.SaveNamespace(c.Context(), &c.Caller, int64(r.GetTimeWindow()), int64(r.GetTxGap()))
	return &hdfspb.SaveNamespaceResponse{Saved: &saved}, err
}

func (s *server) rollEdits(c *hadooprpc.Call, _ *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	tx, err := s.nn.RollEdits(c.Context(), &c.Caller)
	return &hdfspb.Uint64Response{Value: new(uint64(tx))}, err
}

// restoreFailedStorage always returns true, as failed name directories are always restored.
func (s *server) restoreFailedStorage(c *hadooprpc.Call, r *hdfspb.PathRequest) (hadooprpc.Marshaler, error) {
	op := map[string]string{"true": "enableRestoreFailedStorage", "false": "disableRestoreFailedStorage"}[r.GetSrc()]
	op = cmp.Or(op, "checkRestoreFailedStorage")
	if err := s.nn.CheckSuperuser(&c.Caller, op); err != nil {
		return nil, err
	}

	if r.GetSrc() == "false" {
		return nil, unsupportedErrorf("restoring failed storage cannot be disabled")
	}
	return hdfsrpc.BoolResponse(true), nil
}

func (s *server) refreshNodes(c *hadooprpc.Call, _ *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	return hdfsrpc.Empty, s.nn.RefreshNodes(c.Context(), &c.Caller)
}

// finalizeUpgrade does nothing, as in HDFS when no upgrade other than a rolling one is in progress.
func (s *server) finalizeUpgrade(*hadooprpc.Call, *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	return hdfsrpc.Empty, nil
}

func (s *server) isUpgradeFinalized(*hadooprpc.Call, *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	return hdfsrpc.BoolResponse(true), nil
}

// Actions of the rollingUpgrade RPC.
const (
	rollingQuery    = 1
	rollingStart    = 2
	rollingFinalize = 3
)

// rollingUpgrade queries, starts or finalizes a rolling upgrade.
func (s *server) rollingUpgrade(c *hadooprpc.Call, r *hdfspb.RollingUpgradeRequest) (hadooprpc.Marshaler, error) {
	var start, end int64
	var err error
	switch r.GetAction() {
	case rollingQuery:
		start, err = s.nn.UpgradeStartTime(), s.nn.CheckSuperuser(&c.Caller, "queryRollingUpgrade")
	case rollingStart:
		start, err = s.nn.PrepareUpgrade(c.Context(), &c.Caller)
	case rollingFinalize:
		start, end, err = s.nn.FinalizeUpgrade(c.Context(), &c.Caller)
	default:
		err = dfs.Errorf(dfs.IllegalArgument, "unknown rolling upgrade action %d", r.GetAction())
	}
	if err != nil || start == 0 {
		return &hdfspb.RollingUpgradeResponse{}, err
	}

	status := &hdfspb.RollingUpgradeStatus{
		BlockPoolId: new(s.nn.ClusterInfo().PoolID),
		Finalized:   new(end != 0),
	}
	return &hdfspb.RollingUpgradeResponse{RollingUpgradeInfo: &hdfspb.RollingUpgradeInfo{
		Status:                status,
		StartTime:             new(uint64(start)),
		FinalizeTime:          new(uint64(end)),
		CreatedRollbackImages: new(end == 0 && !s.nn.IsSavingRollbackImage()),
	}}, nil
}

func (s *server) listCorruptFileBlocks(
	c *hadooprpc.Call, r *hdfspb.ListCorruptFileBlocksRequest,
) (hadooprpc.Marshaler, error) {
	paths, next, err := s.nn.CorruptFiles(&c.Caller, r.GetPath(), r.GetCookie())
	return &hdfspb.ListCorruptFileBlocksResponse{
		Corrupt: &hdfspb.CorruptFileBlocks{Files: paths, Cookie: &next},
	}, err
}

func (s *server) metaSave(c *hadooprpc.Call, r *hdfspb.PathRequest) (hadooprpc.Marshaler, error) {
	return hdfsrpc.Empty, s.nn.MetaSave(&c.Caller, r.GetSrc())
}

// Filter types of the listOpenFiles RPC.
const (
	allOpenFiles         = 1
	blockingDecommission = 2
)

// listOpenFiles lists all open files, or on request only those that block a decommission.
func (s *server) listOpenFiles(c *hadooprpc.Call, r *hdfspb.ListOpenFilesRequest) (hadooprpc.Marshaler, error) {
	blocking := slices.Contains(r.Types, blockingDecommission) && !slices.Contains(r.Types, allOpenFiles)
	files, more, err := s.nn.OpenFiles(&c.Caller, dfs.InodeID(r.GetId()), r.GetPath(), blocking)
	if err != nil {
		return nil, err
	}

	resp := &hdfspb.ListOpenFilesResponse{Types: r.Types, HasMore: &more}
	for i := range files {
		file := &files[i]
		id := int64(file.ID)
		resp.Entries = append(resp.Entries, &hdfspb.OpenFileEntry{
			Id:            &id,
			Path:          &file.Path,
			ClientName:    &file.Holder,
			ClientMachine: &file.Machine,
		})
	}
	return resp, nil
}

func (s *server) setBalancerBandwidth(
	c *hadooprpc.Call, r *hdfspb.SetBalancerBandwidthRequest,
) (hadooprpc.Marshaler, error) {
	return hdfsrpc.Empty, s.nn.SetBalancerBandwidth(&c.Caller, r.GetBandwidth())
}

// getCurrentEditLogTxID returns the last transaction ID, where an inotify client starts.
func (s *server) getCurrentEditLogTxID(c *hadooprpc.Call, _ *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	last, err := s.nn.CurrentEditLogTxID(&c.Caller)
	if err != nil {
		return nil, err
	}
	return &hdfspb.Uint64Response{Value: new(uint64(last))}, nil
}

// msync returns immediately, because every read already sees every acknowledged edit.
func (s *server) msync(*hadooprpc.Call, *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	return hdfsrpc.Empty, nil
}

func (s *server) getHAServiceState(*hadooprpc.Call, *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	return &hdfspb.HAServiceStateResponse{State: new(uint32(s.currentHAState()))}, nil
}
