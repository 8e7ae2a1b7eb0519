package datanode

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/security/token"
	"redoubt/internal/throttle"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/datatransfer"
)

// serveTransferBlock handles TRANSFER_BLOCK. It copies a replica, finalized or not, to each target,
// and responds when all have it.
func (dn *DataNode) serveTransferBlock(
	conn *datatransfer.Conn, req *datatransfer.TransferRequest,
) (keepAlive bool, err error) {
	if err := dn.checkBlockPoolID(req.Block); err != nil {
		return true, dn.sendError(conn, err)
	}

	req.Block.Length -= token.ParsePadding(req.Block.Token)
	for i := range req.Targets {
		target := &req.Targets[i]
		if _, err := dn.authorizeWrite(req.Block, control.WriteTransfer, target.Node); err != nil {
			return true, dn.sendError(conn, err)
		}
		if err := dn.transferReplica(dn.ctx, req.Block.Block, target, req.Client, nil); err != nil {
			dn.cfg.Log.Warn("transfer failed",
				"block", req.Block.String(), "to", transferAddr(&target.Node), "err", err)
			return true, dn.sendError(conn, err)
		}
	}
	return true, dn.sendResponse(conn, &datatransfer.Response{})
}

// requestTransfer makes the DataNode at addr copy its finalized replica of b to target.
func (dn *DataNode) requestTransfer(ctx context.Context, addr string, b dfs.Block, target protocol.Target) error {
	nc, err := dn.dial(ctx, addr, min(repairDialTimeout, dn.cfg.Timeouts.Dial))
	if err != nil {
		return err
	}
	defer dn.tasks.closeConn(nc)

	stop := context.AfterFunc(ctx, func() { _ = nc.Close() }) // closing the connection aborts pending I/O
	defer stop()
	conn := datatransfer.NewConn(nc)
	defer conn.ReleaseBuffer()

	resp, err := conn.Call(&datatransfer.TransferRequest{
		Block: datatransfer.BlockRef{
			PoolID: dn.state.cluster.PoolID,
			Block:  b,
			Token:  dn.portSecurity.signBlockToken(b.ID, copyModes),
		},
		Targets: []protocol.Target{target},
	})
	if err != nil {
		return err
	}
	return resp.Err()
}

// transferReplica copies the visible bytes of a replica to another DataNode. It verifies the data
// before sending, because the target could not distinguish a corrupt replica from a network error.
// An unfinished replica is copied only for its writer, clientName.
func (dn *DataNode) transferReplica(
	ctx context.Context, b dfs.Block, target *protocol.Target, clientName string, limit *throttle.Rate,
) error {
	replica, err := dn.state.store.Lookup(b.ID)
	if err != nil {
		return dfs.Errorf(dfs.ReplicaNotFound, "Replica not found for %v", b)
	}
	if replica.Block.GenStamp < b.GenStamp {
		return dfs.Errorf(dfs.IllegalState, "replica %v is older than %v", replica.Block, b)
	}

	stage := datatransfer.StageTransferFinalized
	if replica.State != dfs.ReplicaFinalized {
		// Outside the pipeline, the copy would miss later writes. A block recovery would take it
		// for a pipeline's replica, and cut the others to its length.
		if clientName == "" {
			return dfs.Errorf(dfs.IllegalState, "replica %v is not finalized", replica.Block)
		}

		// The copy will be a witness, so it must have every byte that the writer has seen
		// acknowledged. After a power failure, this replica may lack some. One that is still RBW
		// lacks none, whatever b.Length says: hdfs-native also counts the bytes that it has not
		// sent.
		if replica.State != dfs.ReplicaRBW && replica.Visible < b.Length {
			return dfs.Errorf(dfs.IllegalState, "replica %v has %d of %d acknowledged bytes",
				replica.Block, replica.Visible, b.Length)
		}
		stage = datatransfer.StageTransferRBW
	}

	reader, err := dn.state.store.OpenReader(ctx, blockstore.ReadOptions{
		Block:  replica.Block,
		Length: replica.Visible,
		Verify: true,
	})
	if err != nil {
		return err
	}
	defer reader.Close()

	replica.Block.Length = replica.Visible
	err = dn.sendReplica(ctx, replica.Block, reader, stage, target, clientName, limit)
	if clientName != "" && errors.Is(err, errTargetHasReplica) {
		// The target has returned with its replica, or an earlier copy has succeeded late. The
		// setup of the pipeline checks that replica like those of the other members.
		return nil
	}
	return err
}

// A repair fails if its target accepts no data for copyStallTimeout, so that the NameNode can
// choose other DataNodes. Before it responds, the target gets more time to sync the replica.
const (
	copyStallTimeout  = 20 * time.Second
	minTargetSyncRate = 512 << 10 // bytes per second
)

// errTargetHasReplica means that the target of a transfer has a replica that it will not replace.
var errTargetHasReplica = errors.New("the target has a replica")

// sendReplica makes another DataNode store the bytes of source as a replica of b.
func (dn *DataNode) sendReplica(
	ctx context.Context, b dfs.Block, source blockSource, stage datatransfer.Stage,
	target *protocol.Target, clientName string, limit *throttle.Rate,
) error {
	addr := transferAddr(&target.Node)
	dialTimeout := min(repairDialTimeout, dn.cfg.Timeouts.Dial)
	timeout := min(copyStallTimeout, dn.cfg.Timeouts.Write)
	if clientName != "" { // a writer may have no other DataNode to add to its pipeline
		dialTimeout, timeout = dn.cfg.Timeouts.Read, dn.cfg.Timeouts.Read
	}

	nc, err := dn.dial(ctx, addr, dialTimeout)
	if err != nil {
		return &dfs.Error{Kind: dfs.Unavailable, Path: addr, Err: err}
	}
	defer dn.tasks.closeConn(nc)

	stop := context.AfterFunc(ctx, func() { _ = nc.Close() }) // closing the connection aborts pending I/O
	defer stop()
	conn := datatransfer.NewConn(nc)
	defer conn.ReleaseBuffer()

	sumType, chunkSize := source.Checksum()
	self := dn.ID()
	req := &datatransfer.WriteRequest{
		Block: datatransfer.BlockRef{
			PoolID: dn.state.cluster.PoolID,
			Block:  b,
			Token:  dn.portSecurity.signBlockToken(b.ID, copyModes),
		},
		Client:       clientName,
		Source:       &self,
		Stage:        stage,
		PipelineSize: 1,
		NewStamp:     b.GenStamp,
		Checksum:     datatransfer.Checksum{Type: sumType, BytesPer: uint32(chunkSize)},
		StorageType:  target.Type,
		StorageID:    target.Storage,
	}
	if err := nc.SetDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	if err := conn.SendRequest(req); err != nil {
		return err
	}

	sender := blockSender{dn: dn, c: conn, limit: limit, timeout: timeout}
	sent, sendErr := sender.sendBlock(nil, source, req.Checksum)
	dn.counters.CopiedBytes.Add(int64(sent))
	if localErr := new(dfs.Error); errors.As(sendErr, &localErr) {
		return sendErr // the local read failed, so don't wait for the target's response
	}
	if netErr, ok := errors.AsType[net.Error](sendErr); ok && netErr.Timeout() {
		return fmt.Errorf("datanode: copy of %v to %s: %w", b, addr, sendErr)
	}

	syncTime := time.Duration(b.Length/minTargetSyncRate) * time.Second
	// On a closed connection, the read fails too.
	_ = nc.SetReadDeadline(time.Now().Add(timeout + syncTime))

	// A target that rejects the copy responds with the reason and closes the connection.
	resp, err := conn.ReadResponse()
	if err != nil {
		return errors.Join(sendErr, fmt.Errorf("datanode: copy of %v to %s: %w", b, addr, err))
	}

	switch resp.Status {
	case datatransfer.StatusSuccess:
		dn.counters.BlocksCopied.Add(1)
	case datatransfer.StatusErrorChecksum:
		dn.verifySuspectReplica(b.ID)
	case datatransfer.StatusErrorExists:
		return fmt.Errorf("%w: %w", errTargetHasReplica, resp.Err())
	}
	return resp.Err()
}

// transferReplicaToTargets copies a replica to the command's target DataNodes. It reports each
// failed target to the NameNode, and returns an error if all of them have failed.
func (dn *DataNode) transferReplicaToTargets(cmd protocol.Command, limit *throttle.Rate) error {
	var failures []error
	for i := range cmd.Targets {
		target := &cmd.Targets[i]
		start := time.Now()
		err := dn.transferReplica(dn.ctx, cmd.Block, target, "", limit)
		switch {
		case err == nil:
			dn.cfg.Log.Info("replica copied",
				"block", cmd.Block.String(), "to", transferAddr(&target.Node), "took", time.Since(start))
		case dfs.Is(err, dfs.ReplicaNotFound) || dfs.Is(err, dfs.IllegalState):
			// The NameNode wrongly believes that this DataNode has the replica.
			dn.cfg.Log.Warn("copy refused", "block", cmd.Block.String(), "err", err)
			if replica, err := dn.state.store.Lookup(cmd.Block.ID); err != nil {
				dn.reportReplicaEvent(protocol.EventDeleted, cmd.Block, replica.Storage)
			}
		default:
			dn.cfg.Log.Warn("copy failed",
				"block", cmd.Block.String(), "to", transferAddr(&target.Node), "err", err)
		}

		if err != nil {
			dn.reportReplicaEvent(protocol.EventNotCopied, cmd.Block, target.Storage)
			failures = append(failures, err)
		}
	}

	if len(failures) < len(cmd.Targets) {
		return nil
	}
	return errors.Join(failures...)
}
