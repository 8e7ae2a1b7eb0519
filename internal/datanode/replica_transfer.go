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
func (dn *DataNode) serveTransferBlock(c *datatransfer.Conn, q *datatransfer.TransferRequest) (keepAlive bool, err error) {
	if err := dn.checkBlockPoolID(q.Block); err != nil {
		return true, dn.sendError(c, err)
	}
	q.Block.Length -= token.ParsePadding(q.Block.Token)
	for i := range q.Targets {
		t := &q.Targets[i]
		if _, err := dn.authorizeWrite(q.Block, control.WriteTransfer, t.Node); err != nil {
			return true, dn.sendError(c, err)
		}
		if err := dn.transferReplica(dn.ctx, q.Block.Block, t, q.Client, nil); err != nil {
			dn.cfg.Log.Warn("transfer failed", "block", q.Block.String(), "to", transferAddr(&t.Node), "err", err)
			return true, dn.sendError(c, err)
		}
	}
	return true, dn.sendResponse(c, &datatransfer.Response{})
}

// transferReplica copies the visible bytes of a replica to another DataNode. It verifies the data
// before sending, because the target could not distinguish a corrupt replica from a network error.
// An unfinished replica is copied only for its writer, clientName.
func (dn *DataNode) transferReplica(ctx context.Context, b dfs.Block, to *protocol.Target, clientName string, limit *throttle.Rate) error {
	rep, err := dn.state.store.Lookup(b.ID)
	if err != nil {
		return dfs.Errorf(dfs.ReplicaNotFound, "Replica not found for %v", b)
	}
	if rep.Block.GenStamp < b.GenStamp {
		return dfs.Errorf(dfs.IllegalState, "replica %v is older than %v", rep.Block, b)
	}

	stage := datatransfer.StageTransferFinalized
	if rep.State != dfs.ReplicaFinalized {
		// Outside the pipeline, the copy would miss later writes. A block recovery would take it
		// for a pipeline's replica, and cut the others to its length.
		if clientName == "" {
			return dfs.Errorf(dfs.IllegalState, "replica %v is not finalized", rep.Block)
		}
		// The copy will be a witness, so it must have every byte that the writer has seen
		// acknowledged. After a power failure, this replica may lack some. One that is still RBW lacks
		// none, whatever b.Length says: hdfs-native also counts the bytes that it has not sent.
		if rep.State != dfs.ReplicaRBW && rep.Visible < b.Length {
			return dfs.Errorf(dfs.IllegalState, "replica %v has %d of %d acknowledged bytes", rep.Block, rep.Visible, b.Length)
		}
		stage = datatransfer.StageTransferRBW
	}

	r, err := dn.state.store.OpenReader(ctx, blockstore.ReadOptions{Block: rep.Block, Length: rep.Visible, Verify: true})
	if err != nil {
		return err
	}
	defer r.Close()

	rep.Block.Length = rep.Visible
	err = dn.sendReplica(ctx, rep.Block, r, stage, to, clientName, limit)
	if clientName != "" && errors.Is(err, errTargetHasReplica) {
		// The target has returned with its replica, or an earlier copy has succeeded late. The setup
		// of the pipeline checks that replica like those of the other members.
		return nil
	}
	return err
}

// A repair fails if its target accepts no data for copyStallTimeout, so that the NameNode can choose
// other DataNodes. Before it responds, the target gets more time to sync the replica.
const (
	copyStallTimeout  = 20 * time.Second
	minTargetSyncRate = 512 << 10 // bytes per second
)

// errTargetHasReplica means that the target of a transfer has a replica that it will not replace.
var errTargetHasReplica = errors.New("the target has a replica")

// sendReplica makes another DataNode store the bytes of r as a replica of b.
func (dn *DataNode) sendReplica(
	ctx context.Context, b dfs.Block, r blockSource, stage datatransfer.Stage, to *protocol.Target,
	clientName string, limit *throttle.Rate,
) error {
	addr := transferAddr(&to.Node)
	dialTimeout, timeout := min(repairDialTimeout, dn.cfg.Timeouts.Dial), min(copyStallTimeout, dn.cfg.Timeouts.Write)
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
	c := datatransfer.NewConn(nc)
	defer c.ReleaseBuffer()

	typ, per := r.Checksum()
	self := dn.ID()
	q := &datatransfer.WriteRequest{
		Block:  datatransfer.BlockRef{PoolID: dn.state.cluster.PoolID, Block: b, Token: dn.portSecurity.signBlockToken(b.ID, copyModes)},
		Client: clientName, Source: &self, Stage: stage, PipelineSize: 1, NewStamp: b.GenStamp,
		Checksum:    datatransfer.Checksum{Type: typ, BytesPer: uint32(per)},
		StorageType: to.Type, StorageID: to.Storage,
	}
	if err := nc.SetDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	if err := c.SendRequest(q); err != nil {
		return err
	}

	out := blockSender{dn: dn, c: c, limit: limit, timeout: timeout}
	sent, serr := out.sendBlock(nil, r, q.Checksum)
	dn.counters.CopiedBytes.Add(int64(sent))
	if own := new(dfs.Error); errors.As(serr, &own) { // the local read failed, so don't wait for the target's response
		return serr
	}
	if e, ok := errors.AsType[net.Error](serr); ok && e.Timeout() {
		return fmt.Errorf("datanode: copy of %v to %s: %w", b, addr, serr)
	}

	syncTime := time.Duration(b.Length/minTargetSyncRate) * time.Second
	_ = nc.SetReadDeadline(time.Now().Add(timeout + syncTime)) // on a closed connection, the read fails too
	// A target that rejects the copy responds with the reason and closes the connection.
	resp, err := c.ReadResponse()
	if err != nil {
		return errors.Join(serr, fmt.Errorf("datanode: copy of %v to %s: %w", b, addr, err))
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
		t := &cmd.Targets[i]
		start := time.Now()
		err := dn.transferReplica(dn.ctx, cmd.Block, t, "", limit)
		switch {
		case err == nil:
			dn.cfg.Log.Info("replica copied", "block", cmd.Block.String(), "to", transferAddr(&t.Node), "took", time.Since(start))
		case dfs.Is(err, dfs.ReplicaNotFound) || dfs.Is(err, dfs.IllegalState):
			// The NameNode wrongly believes that this DataNode has the replica.
			dn.cfg.Log.Warn("copy refused", "block", cmd.Block.String(), "err", err)
			if r, err := dn.state.store.Lookup(cmd.Block.ID); err != nil {
				dn.reportReplicaEvent(protocol.EventDeleted, cmd.Block, r.Storage)
			}
		default:
			dn.cfg.Log.Warn("copy failed", "block", cmd.Block.String(), "to", transferAddr(&t.Node), "err", err)
		}
		if err != nil {
			dn.reportReplicaEvent(protocol.EventNotCopied, cmd.Block, t.Storage)
			failures = append(failures, err)
		}
	}
	if len(failures) < len(cmd.Targets) {
		return nil
	}
	return errors.Join(failures...)
}
