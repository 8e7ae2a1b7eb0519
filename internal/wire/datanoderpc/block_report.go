package datanoderpc

import (
	"bytes"
	"encoding/binary"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
	"redoubt/internal/wire/hdfsrpc"
)

// handleBlockReport processes the full block reports of one or more volumes. HDFS never splits a
// volume's report across calls.
func (s *server) handleBlockReport(c *hadooprpc.Call, r *hdfspb.BlockReportRequest) (hadooprpc.Marshaler, error) {
	uuid := r.GetRegistration().GetDatanodeID().GetDatanodeUuid()
	node, err := s.lookupRegisteredDataNode(uuid)
	if err != nil {
		return &hdfspb.BlockReportResponse{Cmd: newRegisterCommand()}, nil
	}

	storages := make([]*hdfspb.DatanodeStorage, len(r.Reports))
	for i, report := range r.Reports {
		storages[i] = report.GetStorage()
	}
	if err := s.registerNewVolumes(c.Context(), node, storages); err != nil {
		return nil, err
	}

	resp := &hdfspb.BlockReportResponse{}
	for _, report := range r.Reports {
		count, blocks, err := convertBlockReport(report)
		if err != nil {
			return nil, err
		}
		reply, err := s.nn.BlockReport(c.Context(), &control.BlockReportRequest{
			UUID:     uuid,
			PoolID:   r.GetBlockPoolId(),
			Storage:  report.GetStorage().GetStorageUuid(),
			ReportID: uint64(r.GetContext().GetId()),
			Parts:    1,
			Count:    count,
			Blocks:   blocks,
		})
		if err != nil {
			return nil, err
		}
		for i := range reply.Commands {
			resp.Cmd = commandToProto(&reply.Commands[i])
		}
	}
	return resp, nil
}

// convertBlockReport converts a volume's block report from either HDFS encoding to Redoubt's. It
// returns the number of replicas and the encoded list.
func convertBlockReport(r *hdfspb.StorageBlockReport) (int, []byte, error) {
	if r.NumberOfBlocks == nil {
		return convertLegacyBlockReport(r.Blocks)
	}
	// Join the buffers, because one replica's entry can span two.
	buf := bytes.Join(r.BlocksBuffers, nil)
	return convertVarintBlockReport(buf, r.GetNumberOfBlocks())
}

// convertVarintBlockReport converts a block report from HDFS's varint encoding to Redoubt's. The
// input holds the ID (zig-zag), length, generation stamp and state of each replica.
func convertVarintBlockReport(b []byte, count uint64) (int, []byte, error) {
	if count > uint64(len(b)/4) {
		return 0, nil, dfs.Errorf(dfs.IllegalArgument, "block report: %d replicas in %d bytes", count, len(b))
	}

	dst := make([]byte, 0, len(b))
	var previousID dfs.BlockID
	for i := range count {
		id, n0 := binary.Varint(b)
		length, n1 := binary.Uvarint(b[max(n0, 0):])
		if n0 <= 0 || n1 <= 0 {
			return 0, nil, malformedReplicaError(i, count)
		}
		genStamp, n2 := binary.Uvarint(b[n0+n1:])
		if n2 <= 0 {
			return 0, nil, malformedReplicaError(i, count)
		}
		state, n3 := binary.Uvarint(b[n0+n1+n2:])
		if n3 <= 0 {
			return 0, nil, malformedReplicaError(i, count)
		}

		b = b[n0+n1+n2+n3:]
		dst = appendEncodedReplica(dst, &previousID, uint64(id), length, genStamp, state)
	}

	if len(b) > 0 {
		return 0, nil, dfs.Errorf(dfs.IllegalArgument,
			"block report: %d trailing bytes after %d replicas", len(b), count)
	}
	return int(count), dst, nil
}

func malformedReplicaError(replicaIndex, count uint64) error {
	return dfs.Errorf(dfs.IllegalArgument, "block report: replica %d of %d is malformed", replicaIndex, count)
}

// convertLegacyBlockReport converts the older encoding, a list of longs:
//
//	finalized | others | id length stamp | ... | -1 -1 -1 | id length stamp state | ...
//	 counts             finalized replicas                  other replicas; omitted if none
func convertLegacyBlockReport(longs []uint64) (int, []byte, error) {
	if len(longs) == 0 {
		return 0, nil, nil
	}

	mismatch := func() (int, []byte, error) {
		return 0, nil, dfs.Errorf(dfs.IllegalArgument,
			"block report: a list of %d numbers does not match its counts", len(longs))
	}
	if len(longs) < 2 || longs[0] > uint64(len(longs))/3 || longs[1] > uint64(len(longs))/4 {
		return mismatch()
	}

	finalized := int(longs[0])
	others := int(longs[1])
	rest := longs[2:]
	separatorOmitted := others == 0 && len(rest) == 3*finalized
	if want := 3*finalized + 3 + 4*others; len(rest) != want && !separatorOmitted {
		return mismatch()
	}

	dst := make([]byte, 0, 8*(finalized+others))
	var previousID dfs.BlockID
	for ; len(rest) >= 3 && finalized > 0; finalized-- {
		dst = appendEncodedReplica(dst, &previousID, rest[0], rest[1], rest[2], uint64(dfs.ReplicaFinalized))
		rest = rest[3:]
	}

	if others > 0 {
		if rest[0]&rest[1]&rest[2] != ^uint64(0) {
			return mismatch()
		}
		for rest = rest[3:]; len(rest) > 0; rest = rest[4:] {
			dst = appendEncodedReplica(dst, &previousID, rest[0], rest[1], rest[2], rest[3])
		}
	}
	return int(longs[0]) + others, dst, nil
}

func appendEncodedReplica(dst []byte, previousID *dfs.BlockID, blockID, length, genStamp, state uint64) []byte {
	dst = binary.AppendVarint(dst, int64(dfs.BlockID(blockID)-*previousID))
	dst = binary.AppendUvarint(dst, genStamp)
	dst = binary.AppendUvarint(dst, length)
	*previousID = dfs.BlockID(blockID)
	return binary.AppendUvarint(dst, state)
}

// handleIncrementalBlockReport processes an incremental block report (blockReceivedAndDeleted).
//
// It ignores the report of an unregistered DataNode, because UnregisteredNodeException would make
// that DataNode shut down. After its next heartbeat, it registers and sends a full report.
func (s *server) handleIncrementalBlockReport(
	c *hadooprpc.Call, r *hdfspb.BlockReceivedAndDeletedRequest,
) (hadooprpc.Marshaler, error) {
	uuid := r.GetRegistration().GetDatanodeID().GetDatanodeUuid()
	node, err := s.lookupRegisteredDataNode(uuid)
	if err != nil {
		return hdfsrpc.Empty, nil
	}

	var storages []*hdfspb.DatanodeStorage
	var events []protocol.ReplicaEvent
	for _, volume := range r.Blocks {
		storage := volume.Storage
		if storage == nil {
			id := volume.GetStorageUuid()
			storage = &hdfspb.DatanodeStorage{StorageUuid: &id}
		}
		storages = append(storages, storage)
		for _, change := range volume.Blocks {
			events = append(events, protocol.ReplicaEvent{
				Kind:       protocol.EventKind(change.GetStatus()),
				Storage:    storage.GetStorageUuid(),
				Block:      hdfsconv.BlockFromProto(change.GetBlock()),
				DeleteHint: change.GetDeleteHint(),
			})
		}
	}

	if err := s.registerNewVolumes(c.Context(), node, storages); err != nil {
		return nil, err
	}

	err = s.nn.IncrementalReport(c.Context(), &control.IncrementalRequest{
		UUID:   uuid,
		PoolID: r.GetBlockPoolId(),
		Events: events,
	})
	if dfs.Is(err, dfs.UnregisteredDataNode) {
		err = nil
	}
	return hdfsrpc.Empty, err
}

// handleReportBadBlocks processes a DataNode's report of corrupt replicas.
func (s *server) handleReportBadBlocks(
	c *hadooprpc.Call, r *hdfspb.ReportBadBlocksRequest,
) (hadooprpc.Marshaler, error) {
	req := &control.BadBlocksRequest{}
	for _, located := range r.Blocks {
		req.Blocks = append(req.Blocks, protocol.BadBlock{
			Block:    hdfsconv.ExtendedBlockFromProto(located.GetB()),
			Nodes:    hdfsconv.DatanodeIDsFromProto(located.Locs),
			Storages: located.StorageIDs,
		})
	}
	return hdfsrpc.Empty, s.nn.BadBlocks(c.Context(), req)
}

// handleCommitBlockSync completes a block recovery.
func (s *server) handleCommitBlockSync(
	c *hadooprpc.Call, r *hdfspb.CommitBlockSynchronizationRequest,
) (hadooprpc.Marshaler, error) {
	if len(r.NewTargetStorages) != len(r.NewTargets) {
		return nil, dfs.Errorf(dfs.IllegalArgument, "%d targets have %d volumes",
			len(r.NewTargets), len(r.NewTargetStorages))
	}

	req := &control.CommitSyncRequest{
		PoolID:    r.GetBlock().GetPoolId(),
		Block:     hdfsconv.ExtendedBlockFromProto(r.GetBlock()),
		NewStamp:  dfs.GenStamp(r.GetNewGenStamp()),
		NewLength: int64(r.GetNewLength()),
		Close:     r.GetCloseFile(),
		Delete:    r.GetDeleteBlock(),
	}
	for i, node := range r.NewTargets {
		target := protocol.Target{Node: hdfsconv.DatanodeIDFromProto(node), Storage: r.NewTargetStorages[i]}
		// Hadoop represents a missing internal block by a dummy DataNode named "null", with
		// port 0.
		if req.Block.ID.IsStriped() && target.Node.XferPort == 0 {
			target = protocol.Target{}
		}
		req.Targets = append(req.Targets, target)
	}

	return hdfsrpc.Empty, s.nn.CommitBlockSync(c.Context(), req)
}

// handleErrorReport ignores a DataNode's error report, as heartbeats also list failed volumes.
func (s *server) handleErrorReport(*hadooprpc.Call, *hdfspb.ErrorReportRequest) (hadooprpc.Marshaler, error) {
	return hdfsrpc.Empty, nil
}

// handleCacheReport ignores the report, because centralized caching is not supported.
func (s *server) handleCacheReport(*hadooprpc.Call, *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	return hdfsrpc.Empty, nil
}
