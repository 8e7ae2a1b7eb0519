package datanoderpc

import (
	"slices"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
	"redoubt/internal/wire/hdfsrpc"
)

// blockReportLeaseID is the full block report lease that every Hadoop DataNode is granted. It is
// nonzero, because a DataNode without a lease would postpone its report.
const blockReportLeaseID = 1

// handleHeartbeat processes a Hadoop DataNode's heartbeat and returns its commands.
func (s *server) handleHeartbeat(c *hadooprpc.Call, r *hdfspb.HeartbeatRequest) (hadooprpc.Marshaler, error) {
	uuid := r.GetRegistration().GetDatanodeID().GetDatanodeUuid()
	resp := &hdfspb.HeartbeatResponse{}

	node, err := s.lookupRegisteredDataNode(uuid)
	if err != nil {
		resp.Cmds = append(resp.Cmds, newRegisterCommand())
	} else {
		req := heartbeatFromProto(uuid, r)
		req.BlockKey = node.blockKey.Load()
		node.setStorages(req.Storages)
		reply, err := s.nn.Heartbeat(c.Context(), req)
		if err != nil {
			return nil, err
		}

		// Record the new block token keys as delivered, although this response could be lost. A
		// loss is harmless, because each key is sent to DataNodes well before it signs tokens.
		if reply.Keys != nil {
			node.blockKey.Store(reply.Keys.Current.ID)
			resp.Cmds = append(resp.Cmds, &hdfspb.DatanodeCommand{
				CmdType:      hdfspb.DatanodeCommand_KEY_UPDATE.Enum(),
				KeyUpdateCmd: &hdfspb.KeyUpdateCommand{Keys: hdfsconv.BlockKeysToProto(reply.Keys)},
			})
		}
		for i := range reply.Commands {
			if cmd := commandToProto(&reply.Commands[i]); cmd != nil {
				resp.Cmds = append(resp.Cmds, cmd)
			}
		}
		resp.HaStatus = haStatusToProto(reply.Active, reply.TxID)
	}

	if resp.HaStatus == nil {
		resp.HaStatus = haStatusToProto(true, 0)
	}
	if r.GetRequestFullBlockReportLease() {
		resp.FullBlockReportLeaseId = new(uint64(blockReportLeaseID))
	}
	return resp, nil
}

// handleLifeline processes the liveness message of a DataNode whose heartbeats are stuck. Commands
// wait for the next heartbeat.
func (s *server) handleLifeline(c *hadooprpc.Call, r *hdfspb.HeartbeatRequest) (hadooprpc.Marshaler, error) {
	uuid := r.GetRegistration().GetDatanodeID().GetDatanodeUuid()
	if _, err := s.lookupRegisteredDataNode(uuid); err != nil {
		return hdfsrpc.Empty, nil // an unknown DataNode is told to register at its next heartbeat
	}
	req := heartbeatFromProto(uuid, r)
	req.Lifeline = true
	_, err := s.nn.Heartbeat(c.Context(), req)
	return hdfsrpc.Empty, err
}

func heartbeatFromProto(uuid string, r *hdfspb.HeartbeatRequest) *control.HeartbeatRequest {
	req := &control.HeartbeatRequest{
		UUID:          uuid,
		Xceivers:      r.GetXceiverCount(),
		CacheCapacity: int64(r.GetCacheCapacity()),
		CacheUsed:     int64(r.GetCacheUsed()),
		FailedVolumes: r.GetVolumeFailureSummary().GetFailedStorageLocations(),
	}
	for _, report := range r.Reports {
		req.Storages = append(req.Storages, hdfsconv.StorageReportFromProto(report))
	}
	return req
}

func haStatusToProto(active bool, tx dfs.TxID) *hdfspb.NNHAStatusHeartbeat {
	state := hdfspb.NamespaceInfo_STANDBY
	if active {
		state = hdfspb.NamespaceInfo_ACTIVE
	}
	return &hdfspb.NNHAStatusHeartbeat{State: &state, Txid: new(uint64(tx))}
}

// commandToProto converts a DataNode command to HDFS's message, or returns nil if there is none. To
// get a full block report, it tells the DataNode to register again.
func commandToProto(c *protocol.Command) *hdfspb.DatanodeCommand {
	switch c.Kind {
	case protocol.CmdRegister, protocol.CmdReport:
		return newRegisterCommand()
	case protocol.CmdTransfer, protocol.CmdMove:
		return transferCommandToProto(c)
	case protocol.CmdInvalidate:
		cmd := newBlockCommand(hdfspb.BlockCommand_INVALIDATE, c.PoolID)
		for _, b := range c.Blocks {
			cmd.BlkCmd.Blocks = append(cmd.BlkCmd.Blocks, hdfsconv.BlockToProto(b))
		}
		return cmd
	case protocol.CmdShutdown:
		return newBlockCommand(hdfspb.BlockCommand_SHUTDOWN, c.PoolID)
	case protocol.CmdRecover:
		return recoveryCommandToProto(c)
	case protocol.CmdReconstruct:
		if c.Stripe != nil && len(c.Targets) > 0 {
			return reconstructionCommandToProto(c)
		}
	case protocol.CmdBandwidth:
		return &hdfspb.DatanodeCommand{
			CmdType:     hdfspb.DatanodeCommand_BALANCER_BANDWIDTH.Enum(),
			BalancerCmd: &hdfspb.BalancerBandwidthCommand{Bandwidth: new(uint64(c.Value))},
		}
	}
	return nil
}

func newRegisterCommand() *hdfspb.DatanodeCommand {
	return &hdfspb.DatanodeCommand{CmdType: hdfspb.DatanodeCommand_REGISTER.Enum(), RegisterCmd: &hdfspb.Empty{}}
}

func newBlockCommand(action hdfspb.BlockCommand_Action, pool string) *hdfspb.DatanodeCommand {
	return &hdfspb.DatanodeCommand{
		CmdType: hdfspb.DatanodeCommand_BLOCK.Enum(),
		BlkCmd:  &hdfspb.BlockCommand{Action: &action, BlockPoolId: &pool},
	}
}

func transferCommandToProto(c *protocol.Command) *hdfspb.DatanodeCommand {
	cmd := newBlockCommand(hdfspb.BlockCommand_TRANSFER, c.PoolID)
	nodes, types, volumes := hdfsconv.TargetsToProto(c.Targets)
	cmd.BlkCmd.Blocks = []*hdfspb.Block{hdfsconv.BlockToProto(c.Block)}
	cmd.BlkCmd.Targets = []*hdfspb.DatanodeInfos{{Datanodes: nodes}}
	cmd.BlkCmd.TargetStorageUuids = []*hdfspb.StorageUuids{{StorageUuids: volumes}}
	cmd.BlkCmd.TargetStorageTypes = []*hdfspb.StorageTypes{{StorageTypes: types}}
	return cmd
}

// recoveryCommandToProto converts a command to recover or truncate a block to HDFS's message.
func recoveryCommandToProto(c *protocol.Command) *hdfspb.DatanodeCommand {
	recovering := &hdfspb.RecoveringBlock{
		NewGenStamp: new(uint64(c.RecoveryID)),
		Block:       newLocatedBlockProto(c.PoolID, c.Block, c.Targets),
	}
	if c.Stripe != nil {
		locations, indices := internalBlockLocations(c.Sources, false)
		recovering.Block = newLocatedBlockProto(c.PoolID, c.Block, locations)
		recovering.BlockIndices = indices
		recovering.EcPolicy = hdfsconv.ECPolicyToProto(&c.Stripe.Policy)
	} else if len(c.Sources) > 0 { // in a truncation, a different block ID means copy-on-truncate
		recovering.Block = newLocatedBlockProto(c.PoolID, c.Sources[0].Block, c.Sources[0].Targets)
	}

	if c.NewLength >= 0 && c.Stripe == nil {
		recovering.TruncateBlock = hdfsconv.BlockToProto(dfs.Block{
			ID:       c.Block.ID,
			GenStamp: c.RecoveryID,
			Length:   c.NewLength,
		})
	}

	return &hdfspb.DatanodeCommand{
		CmdType:     hdfspb.DatanodeCommand_BLOCK_RECOVERY.Enum(),
		RecoveryCmd: &hdfspb.BlockRecoveryCommand{Blocks: []*hdfspb.RecoveringBlock{recovering}},
	}
}

// reconstructionCommandToProto translates a command to reconstruct one internal block. HDFS's
// command cannot name that block: the DataNode picks the first index that is listed as neither live
// nor excluded. All other missing indexes are therefore listed as excluded. A Hadoop DataNode
// responds only by reporting the new block.
func reconstructionCommandToProto(c *protocol.Command) *hdfspb.DatanodeCommand {
	locations, live := internalBlockLocations(c.Sources, true)
	excluded := []byte{}
	for i := range byte(c.Stripe.Policy.TotalUnits()) {
		if int(i) != c.Block.ID.Index() && !slices.Contains(live, i) {
			excluded = append(excluded, i)
		}
	}

	sources, _, _ := hdfsconv.TargetsToProto(locations)
	target, types, volumes := hdfsconv.TargetsToProto(c.Targets[:1])
	return &hdfspb.DatanodeCommand{
		CmdType: hdfspb.DatanodeCommand_BLOCK_EC_RECONSTRUCTION.Enum(),
		BlkECReconstructionCmd: &hdfspb.BlockECReconstructionCommand{Infos: []*hdfspb.BlockECReconstruction{{
			Block:                       hdfsconv.ExtendedBlockToProto(c.PoolID, c.Stripe.Group),
			EcPolicy:                    hdfsconv.ECPolicyToProto(&c.Stripe.Policy),
			Sources:                     &hdfspb.DatanodeInfos{Datanodes: sources},
			LiveBlockIndices:            live,
			ExcludeReconstructedIndices: excluded,
			Targets:                     &hdfspb.DatanodeInfos{Datanodes: target},
			TargetStorageUuids:          &hdfspb.StorageUuids{StorageUuids: volumes},
			TargetStorageTypes:          &hdfspb.StorageTypes{StorageTypes: types},
		}}},
	}
}

// internalBlockLocations returns the locations of a block group's internal blocks, and their block
// indexes. If toRead is set, it returns only one location per non-empty block, because a Hadoop
// DataNode would mistake a second location for another internal block.
func internalBlockLocations(blocks []protocol.BlockSource, toRead bool) (locations []protocol.Target, indices []byte) {
	indices = []byte{}
	for _, source := range blocks {
		for i, target := range source.Targets {
			if !toRead || i == 0 && source.Block.Length > 0 {
				locations = append(locations, target)
				indices = append(indices, byte(source.Block.ID.Index()))
			}
		}
	}
	return locations, indices
}

// newLocatedBlockProto returns a LocatedBlock for b at the given locations.
func newLocatedBlockProto(pool string, b dfs.Block, locations []protocol.Target) *hdfspb.LocatedBlock {
	located := hdfsconv.LocatedBlockToProto(&dfs.LocatedBlock{PoolID: pool, Block: b})
	located.Locs, located.StorageTypes, located.StorageIDs = hdfsconv.TargetsToProto(locations)
	return located
}
