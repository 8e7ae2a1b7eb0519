package namenode

import (
	"cmp"
	"context"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"redoubt/dfs"
	"redoubt/internal/batchsize"
	"redoubt/internal/fairqueue"
	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/blockreport"
	"redoubt/internal/wire/control"
)

func (n *NameNode) currentEpoch() uint64 {
	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	return n.ns.CurrentEpoch().Number
}

// activeEpoch returns this NameNode's epoch, or 0 if it is not active. The epoch grows whenever a
// NameNode becomes active, and DataNodes accept commands only from the highest one.
func (n *NameNode) activeEpoch() uint64 {
	if n.active.checkAcceptsMutations() != nil {
		return 0
	}
	return n.currentEpoch()
}

// Handshake returns the cluster's identity and settings to a connecting DataNode.
func (n *NameNode) Handshake(ctx context.Context, req *control.HandshakeRequest) (*control.HandshakeReply, error) {
	liveness := n.blocks.LivenessSettings()
	return &control.HandshakeReply{
		Cluster:         n.cluster,
		SoftwareVersion: SoftwareVersion,
		HeartbeatMS:     liveness.Heartbeat.Milliseconds(),
		ReportMS:        n.cfg.ReportInterval.Milliseconds(),
		Epoch:           n.activeEpoch(),
		Data:            n.cfg.dataTransferSecurity(),
		ClientAddress:   n.cfg.ClientAddress,
		MaxLevel:        n.cfg.MaxFeatureLevel,
	}, nil
}

// Register registers a DataNode, unless it belongs to another cluster or may not join.
func (n *NameNode) Register(ctx context.Context, req *control.RegisterRequest) (*control.RegisterReply, error) {
	if err := n.checkSameCluster(req.Cluster); err != nil {
		n.recordOtherCluster(ctx, req)
		return nil, err
	}
	// Hadoop DataNodes do not send their data security settings.
	if err := n.cfg.dataTransferSecurity().CheckMatchesDataNode(req.Data); err != nil && !req.IsHadoop {
		return nil, err
	}
	if err := n.FeatureLevel().CheckSupported(req.MaxLevel, "this DataNode"); err != nil && !req.IsHadoop {
		return nil, err
	}

	node := req.Node
	if node.UUID == "" || node.XferPort == 0 {
		return nil, dfs.Errorf(dfs.IllegalArgument, "DataNode registration has no UUID or port")
	}
	if addr := control.CallerAddr(ctx); addr.IsValid() && node.IP == "" {
		node.IP = addr.Unmap().String()
	}
	if err := checkAdvertisedAddress(node, control.CallerAddr(ctx)); err != nil {
		return nil, err
	}
	node.Host = cmp.Or(node.Host, node.IP)
	req.Node = node
	if !req.IsHadoop && n.hosts.Load().IsAllowed(node) {
		n.safeMode.RecordDataNode(node.UUID, formatIPCAddr(node))
	}

	// Check whether the DataNode has seen a newer epoch or transaction than this NameNode has. That
	// is meaningful only if this NameNode has caught up with the edit log.
	if n.IsUpToDate(ctx) {
		if err := n.fence.CheckRegistration(req); err != nil {
			return nil, err
		}
	} else {
		n.fence.DeferRegistrationCheck(req)
	}
	if err := n.dataNodeProcesses.rejectDuplicateUUID(ctx, req, n.now()); err != nil {
		return nil, err
	}

	hostLists := n.hosts.Load()
	admin, err := n.admitDataNode(node)
	if err != nil {
		return nil, err
	}

	location, rackErr := n.resolveRack(node)
	n.heartbeatResponses.forgetDataNode(node.UUID)
	withholdsEpoch := n.fence.MustWithholdEpoch()
	n.nsMu.RLock()
	n.blocks.RegisterDataNode(n.now(), &blockmanager.Registration{
		Node:            node,
		Location:        location,
		RackErr:         rackErr,
		SoftwareVersion: req.SoftwareVersion,
		Storages:        req.Storages,
		Admin:           admin,
		IsHadoop:        req.IsHadoop,
		MaxLevel:        req.MaxLevel,
		Unsettled:       withholdsEpoch,
		Uptime:          time.Duration(req.UptimeMillis) * time.Millisecond,
		// A Hadoop DataNode may have restarted whenever it registers.
		Incarnation: cmp.Or(req.Incarnation, rand.Uint64()),
	})
	n.nsMu.RUnlock()
	if n.hosts.Load() != hostLists { // a concurrent -refreshNodes may have missed this DataNode
		n.refreshAdminStates(n.now())
	}

	n.log.Info("DataNode registered", "uuid", node.UUID, "ip", node.IP, "port", node.XferPort,
		"rack", location, "volumes", len(req.Storages))
	n.leases.recoveries.ResetBackoffs()
	signalWithoutBlocking(n.active.wake.nodes)
	n.leaveStartupSafeModeIfReady()
	return &control.RegisterReply{
		Node:           node,
		Location:       location,
		Keys:           n.blockTokens.Keys(time.Now()),
		WithholdsEpoch: withholdsEpoch,
		Vanished:       n.listVanishedReplicas(node, req.Storages),
	}, nil
}

// checkAdvertisedAddress rejects a DataNode on another machine that advertises a loopback address.
// Nobody could read its replicas, and it would displace other DataNodes with the same address.
func checkAdvertisedAddress(node dfs.DataNodeID, caller netip.Addr) error {
	caller = caller.Unmap()
	if !net.ParseIP(node.IP).IsLoopback() || !caller.IsValid() || caller.IsLoopback() {
		return nil
	}

	ownAddrs, _ := net.InterfaceAddrs() // without them, every caller counts as remote
	isCaller := func(a net.Addr) bool { return strings.HasPrefix(a.String(), caller.String()+"/") }
	if slices.ContainsFunc(ownAddrs, isCaller) {
		return nil
	}
	return dfs.Errorf(dfs.IllegalArgument, "the DataNode on %s advertises the loopback address %s, which no other "+
		"machine can reach: set dfs.datanode.address to 0.0.0.0:%d", caller, node.TransferAddr(), node.XferPort)
}

// checkSameCluster returns an error if a DataNode belongs to another cluster or block pool. A new
// DataNode sends empty IDs and adopts this cluster's.
func (n *NameNode) checkSameCluster(other dfs.ClusterInfo) error {
	for _, id := range []struct{ what, theirs, ours string }{
		{"cluster", other.ClusterID, n.cluster.ClusterID},
		{"block pool", other.PoolID, n.cluster.PoolID},
	} {
		if id.theirs != "" && id.theirs != id.ours {
			return dfs.Errorf(dfs.IncorrectVersion, "the DataNode belongs to %s %s, this NameNode to %s",
				id.what, id.theirs, id.ours)
		}
	}
	return nil
}

func (n *NameNode) checkBlockPoolID(pool string) error {
	if pool != n.cluster.PoolID {
		return dfs.Errorf(dfs.IncorrectVersion, "block pool %s is not this NameNode's %s", pool, n.cluster.PoolID)
	}
	return nil
}

// Heartbeat records that a DataNode is alive and returns its pending commands.
func (n *NameNode) Heartbeat(ctx context.Context, req *control.HeartbeatRequest) (*control.HeartbeatReply, error) {
	now := n.now()
	if !n.dataNodeProcesses.recordHeartbeat(ctx, req, now) {
		return &control.HeartbeatReply{
			Commands: []protocol.Command{{Kind: protocol.CmdRegister, NewLength: -1}},
		}, nil
	}

	lastReport := n.dataNodeProcesses.lastReport(req.UUID) // before any command is decided
	reply := &control.HeartbeatReply{}
	last := n.heartbeatResponses.LockLastResponse(req)
	defer func() { last.RecordCommandsAndUnlock(req, reply.Epoch, reply.Commands) }()

	deletionHold := n.chooseDeletionHold(ctx, req.UUID)
	withholdsEpoch := n.fence.MustWithholdEpoch()
	n.nsMu.RLock()
	// Under its successor's epoch, a deposed leader could delete the successor's reserved blocks.
	reply.Active = n.active.checkAcceptsMutations() == nil &&
		n.fence.IsOwnEpoch(n.ns.CurrentEpoch().Number)
	if reply.Active {
		reply.TxID, reply.Epoch = n.ns.LastAppliedTxID(), n.ns.CurrentEpoch().Number
		reply.LongestParity = n.ns.LongestParity()
		upgrade := n.ns.Upgrade()
		reply.Upgrade = &control.UpgradeStatus{
			StartTime: upgrade.StartTime,
			Imported:  upgrade.Imported,
			TxID:      upgrade.TxID,
			NextBlock: upgrade.NextBlock,
		}
		reply.Upgrade.Finalized, reply.Upgrade.RolledBack = n.ns.EndedUpgrades()
	}
	reply.Level = n.ns.FeatureLevel()

	unacked, late := last.unacknowledgedCommands(req, reply.Epoch)
	sendCommands := reply.Active && !withholdsEpoch && !req.Lifeline && !late && len(unacked) == 0
	commands, err := n.blocks.Heartbeat(now, &blockmanager.Heartbeat{
		UUID:          req.UUID,
		Storages:      req.Storages,
		Digests:       req.Digests,
		Xceivers:      req.Xceivers,
		CacheCapacity: req.CacheCapacity,
		CacheUsed:     req.CacheUsed,
		FailedVolumes: len(req.FailedVolumes),
		Lifeline:      !sendCommands,
		Settled:       req.SettledEpoch >= n.ns.CurrentEpoch().Number,
		SlowPeers:     req.SlowPeers,
		SlowDisks:     req.SlowDisks,
		Observed:      req.Observed,
		Incarnation:   req.Incarnation,
		DeletionHold:  deletionHold,
	})
	n.nsMu.RUnlock()
	if dfs.Is(err, dfs.UnregisteredDataNode) {
		// The DataNode must register with the transaction ID that it has, which may be a lost one.
		reply.TxID = 0
		reply.Commands = []protocol.Command{{Kind: protocol.CmdRegister, NewLength: -1}}
		return reply, nil
	}
	if err != nil {
		return nil, err
	}

	n.volumeReports.recordHeartbeat(req)
	if reply.Active {
		n.fence.CheckHeartbeat(req, reply.Epoch)
	}
	if n.fence.MustWithholdEpoch() { // this very heartbeat may have shown the loss
		*reply = control.HeartbeatReply{Level: reply.Level}
		commands, unacked = nil, nil
	}

	reply.NameCopy = n.chooseNameCopyCommand(ctx, req, reply.Active, now)
	reply.PeersToProbe, reply.IsIsolated = n.blocks.ListPeersToProbe(req.UUID)
	if keys := n.blockTokens.Keys(time.Now()); keys != nil && keys.Current.ID != req.BlockKey {
		reply.Keys = keys
	}

	if !reply.Active && !req.Lifeline {
		commands = n.blocks.TakeStandbyCommands(req.UUID)
	}
	for i := range commands {
		commands[i].PoolID, commands[i].LastReport = n.cluster.PoolID, lastReport
	}
	reply.Commands = commands
	if len(commands) == 0 {
		reply.Commands = unacked
	}
	return reply, nil
}

// maxCommandWait is how long AwaitCommands holds a call. It is ten default heartbeats, which bounds
// what an idle cluster pays, and less than the time after which a DataNode gives up a silent NameNode.
const maxCommandWait = 30 * time.Second

// AwaitCommands waits until a block recovery is queued for a DataNode, or a repair while it has no
// other. The command itself travels in the response to a heartbeat.
func (n *NameNode) AwaitCommands(
	ctx context.Context, req *control.AwaitCommandsRequest,
) (*control.AwaitCommandsReply, error) {
	reply := &control.AwaitCommandsReply{}
	if fairqueue.StepAside(ctx); fairqueue.HoldsSlot(ctx) { // a long wait must not occupy a worker
		return reply, nil
	}

	select {
	case <-n.blocks.WakeUpChan(req.UUID):
		reply.HasCommands = true
	case <-time.After(maxCommandWait):
	case <-n.active.becameStandbyChan():
	case <-n.commandWaitsEnded:
	case <-ctx.Done():
	}
	return reply, nil
}

// EndCommandWaits makes AwaitCommands return at once from now on. Call it once, before closing the
// RPC server, which would otherwise wait for those calls until its grace period is over.
func (n *NameNode) EndCommandWaits() { close(n.commandWaitsEnded) }

// ReportShutdown makes clients and repairs avoid a DataNode until it registers again.
func (n *NameNode) ReportShutdown(_ context.Context, req *control.ShutdownReport) error {
	n.dataNodeProcesses.recordShutdown(req)
	return nil
}

// SetBalancerBandwidth sets each DataNode's bandwidth limit for balancing, at its next heartbeat.
func (n *NameNode) SetBalancerBandwidth(c *protocol.Caller, bytesPerSecond int64) error {
	r, err := n.beginSuperuserRequest(c, "setBalancerBandwidth")
	if err != nil {
		return err
	}
	defer n.endRequest(r)

	if bytesPerSecond < 0 {
		return dfs.Errorf(dfs.IllegalArgument, "Bandwidth should be a positive integer, not %d", bytesPerSecond)
	}

	n.blocks.SetBalancerBandwidth(bytesPerSecond)
	r.addAuditEntry(nil, "setBalancerBandwidth", "", "", nil)
	return nil
}

// reportBatchSize is the number of reported replicas processed per lock acquisition. A full block
// report can have millions, which would block every client for seconds.
const reportBatchSize = 1000

// BlockReport processes the full block report of one storage, or one part of it, in batches.
func (n *NameNode) BlockReport(
	ctx context.Context, req *control.BlockReportRequest,
) (*control.BlockReportReply, error) {
	if err := n.checkBlockPoolID(req.PoolID); err != nil {
		return nil, err
	}

	read := n.beginLongRead(ctx, blockReportUser)
	defer read.end()
	now := n.now()
	part := blockmanager.ReportPart{
		Node:    req.UUID,
		Storage: req.Storage,
		ID:      req.ReportID,
		Part:    req.Part,
		Parts:   req.Parts,
		Request: req.Request,
	}
	applyInOrder := func(fn func() error) error { return n.applyReport(req.UUID, req.Order, fn) }
	if err := applyInOrder(func() error { return n.blocks.BeginFullReportPart(part) }); err != nil {
		return n.newBlockReportResponse(err)
	}

	batch := make([]protocol.Replica, 0, min(req.Count, batchsize.Limit(reportBatchSize)))
	flush := func() error {
		err := applyInOrder(func() error { return n.blocks.ProcessFullReportBatch(now, part, batch) })
		batch = batch[:0]
		return err
	}
	err := control.DecodeReplicas(req.Blocks, req.Count, func(r protocol.Replica) error {
		batch = append(batch, r)
		if len(batch) == cap(batch) {
			return cmp.Or(flush(), read.yield(nil))
		}
		return nil
	})
	if err == nil && len(batch) > 0 {
		err = flush()
	}
	if err != nil {
		return n.newBlockReportResponse(err)
	}

	var complete bool
	err = applyInOrder(func() (err error) {
		complete, err = n.blocks.EndFullReportPart(now, part)
		return err
	})
	if complete {
		n.log.Debug("full block report", "uuid", req.UUID, "storage", req.Storage, "replicas", req.Count)
		n.fence.CheckForeignReplicas(ctx)
		n.wakeBlockManager()
		signalWithoutBlocking(n.active.wake.ids) // the report may have had foreign replicas
	}
	n.leaveStartupSafeModeIfReady()
	return n.newBlockReportResponse(err)
}

// applyReport calls apply with the namespace read lock, unless the DataNode's report is outdated.
func (n *NameNode) applyReport(uuid string, order blockreport.Order, apply func() error) error {
	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	return n.dataNodeProcesses.applyReportInOrder(uuid, order, apply)
}

// newBlockReportResponse returns the response to a block report that ended with err. An
// unregistered DataNode gets a register command.
func (n *NameNode) newBlockReportResponse(err error) (*control.BlockReportReply, error) {
	if dfs.Is(err, dfs.UnregisteredDataNode) {
		return &control.BlockReportReply{
			Commands: []protocol.Command{{Kind: protocol.CmdRegister, NewLength: -1}},
		}, nil
	}
	return &control.BlockReportReply{}, err
}

// IncrementalReport processes an incremental block report.
func (n *NameNode) IncrementalReport(ctx context.Context, req *control.IncrementalRequest) error {
	if err := n.checkBlockPoolID(req.PoolID); err != nil {
		return err
	}
	for _, event := range req.Events {
		if event.Kind == protocol.EventCorrupt {
			n.log.Warn("replica reported as corrupt",
				"block", event.Block.String(), "uuid", req.UUID, "storage", event.Storage)
		}
	}

	err := n.applyReport(req.UUID, req.Order, func() error {
		err := n.blocks.ProcessIncrementalReport(n.now(), req.UUID, req.Events)
		if err == nil && len(req.Results) > 0 {
			n.blocks.ProcessCommandResults(n.now(), req.UUID, req.Results)
		}
		return err
	})
	if n.safeMode.IsOn() {
		n.leaveStartupSafeModeIfReady()
	}
	return err
}

// ReportQuarantine processes a report of quarantined replicas, and says what each is needed for.
func (n *NameNode) ReportQuarantine(
	_ context.Context, req *control.QuarantineRequest,
) (*control.QuarantineReply, error) {
	if err := n.checkBlockPoolID(req.PoolID); err != nil {
		return nil, err
	}
	if len(req.Replicas) > control.MaxQuarantineReport {
		return nil, dfs.Errorf(dfs.IllegalArgument, "a report of %d quarantined replicas exceeds the limit of %d",
			len(req.Replicas), control.MaxQuarantineReport)
	}

	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	needs, err := n.blocks.ProcessQuarantineReport(n.now(), req.UUID, req.Replicas)
	if err != nil {
		return nil, err
	}

	upgrade := n.ns.Upgrade()
	for i, replica := range req.Replicas {
		isNeeded := needs[i] == dfs.NeedLonger || needs[i] == dfs.NeedMissing
		if !isNeeded && upgrade.InProgress() && replica.Block.ID.SequenceNumber() < upgrade.NextBlock {
			needs[i] = dfs.NeedUnknown // a rollback may bring the need back
		}
	}

	reply := &control.QuarantineReply{Needs: needs}
	epoch := n.ns.CurrentEpoch().Number
	if n.active.checkAcceptsMutations() == nil && n.fence.IsOwnEpoch(epoch) {
		reply.Epoch = epoch
	}
	return reply, nil
}

// BadBlocks processes a DataNode's report of corrupt replicas.
func (n *NameNode) BadBlocks(ctx context.Context, req *control.BadBlocksRequest) error {
	return n.applyReport(req.Reporter, req.Order, func() error {
		n.processBadBlocksLocked(req)
		return nil
	})
}

func (n *NameNode) processBadBlocksLocked(req *control.BadBlocksRequest) {
	now := n.now()
	for _, bad := range req.Blocks {
		for i, node := range bad.Nodes {
			storage := ""
			if i < len(bad.Storages) {
				storage = bad.Storages[i]
			}
			n.log.Warn("replica reported as corrupt",
				"block", bad.Block.String(), "datanode", node.IP, "storage", storage)

			// Don't trust reports from Hadoop DataNodes, which send no Reporter: a client can make
			// them copy from a source that sends corrupt data.
			if req.Reporter != "" {
				n.blocks.MarkReplicaCorrupt(now, bad.Block, node.UUID, storage, bad.Refuted)
			}
			if req.Reporter != node.UUID && !bad.Refuted {
				// The corruption could have happened in transit, so have the DataNode verify its
				// replica.
				n.blocks.ReportSuspectReplica(now, bad.Block, node.UUID, true)
			}
		}
	}
}
