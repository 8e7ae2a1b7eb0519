package datanode

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"time"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/security/token"
	"redoubt/internal/wire/datatransfer"
)

// pipeline is a WRITE_BLOCK in progress: this DataNode's part of a write pipeline, or the receiving
// end of a replica copy.
//
//	writer  -- packets -->  this node  -- packets -->  next node  --> ...
//	        <-- acks -----             <-- acks -----             <-- ...
//	                up                     down
//
// A copy has no acks, only a single response at the end.
type pipeline struct {
	dn     *DataNode
	req    *datatransfer.WriteRequest
	up     *datatransfer.Conn // upstream connection, towards the writer
	down   *datatransfer.Conn // the next node; nil at the end of the pipeline
	w      *blockstore.Writer // replica writer; nil in stage CLOSE_RECOVERY, and see defersReopening
	isCopy bool               // a replica copy: no acks, one response at the end
	// replicaExisted is set if the replica predates this write. It is then kept if the pipeline
	// setup fails, because it may hold acknowledged data.
	replicaExisted bool
	// maxLength is the length that the NameNode allows the replica to have, or 0 for no limit.
	maxLength int64
	// padding is the number of bytes by which the writer's offsets and lengths exceed the replica's.
	// It is 0 except in an append after a short block; see the NameNode's append_padding.go.
	padding int64
}

func transferAddr(id *dfs.DataNodeID) string { return id.TransferAddr() }

// serveWriteBlock handles WRITE_BLOCK. The connection is closed afterwards.
func (dn *DataNode) serveWriteBlock(conn *datatransfer.Conn, req *datatransfer.WriteRequest) error {
	p := &pipeline{dn: dn, req: req, up: conn, padding: token.ParsePadding(req.Block.Token)}
	p.isCopy = req.Client == "" ||
		req.Stage == datatransfer.StageTransferRBW || req.Stage == datatransfer.StageTransferFinalized

	err := dn.admitWrite(req)
	if err == nil {
		err = p.authorizeWrite()
	}
	var finalized blockstore.Replica
	if err == nil {
		finalized, err = p.openReplica()
	}
	if err != nil {
		return errors.Join(
			fmt.Errorf("datanode: %v of %v: %w", req.Stage, req.Block.Block, err),
			dn.sendError(conn, err),
		)
	}
	defer p.closeWriter()
	isCloseRecovery := !p.isCopy && req.Stage == datatransfer.StageCloseRecovery
	if isCloseRecovery {
		dn.reportReplica(finalized)
	}

	if errResp := p.connectMirror(); errResp != nil {
		p.deleteReplicaAfterFailedSetup()
		return p.reportMirrorFailure(errResp)
	}
	if p.down != nil {
		defer dn.tasks.closeConn(p.down.Net)
		defer p.down.ReleaseBuffer()
	}

	if isCloseRecovery { // there is no data to receive
		return dn.sendResponse(conn, &datatransfer.Response{})
	}
	if !p.isCopy {
		dn.tasks.setClientWriting(conn.Net, true)
		if err := dn.sendResponse(conn, &datatransfer.Response{}); err != nil {
			return err
		}
	}
	return p.run()
}

// defersReopening reports whether the replica must stay finalized until the first data arrives.
//
// That is so in an append without a new generation stamp. If it fails before the writer has written
// a byte, colinmarc/hdfs closes the file as if it had not touched the replicas. Nobody would finalize
// a reopened one, so the crash of one DataNode could leave the block without a valid replica.
func (p *pipeline) defersReopening() bool {
	keepsGenStamp := p.req.NewStamp <= p.req.Block.GenStamp
	return !p.isCopy && p.req.Stage == datatransfer.StageSetupAppend && keepsGenStamp
}

// reopenReplica performs the reopening that openReplica has deferred. It fails if a recovery or
// another writer has taken the replica over since the setup.
func (p *pipeline) reopenReplica() (err error) {
	block, minBytes, _ := p.removePadding()
	if p.w, err = p.dn.state.store.Append(block, block.GenStamp, minBytes); err != nil {
		return fmt.Errorf("datanode: append to %v: %w", p.req.Block.Block, err)
	}
	p.dn.reportReplicaEvent(protocol.EventReceiving, p.w.Block(), p.w.Storage())
	return nil
}

// removePadding returns the request's block and its bounds on the length, in the replica's bytes.
func (p *pipeline) removePadding() (block dfs.Block, minBytes, maxBytes int64) {
	block = p.req.Block.Block
	block.Length -= p.padding
	return block, max(p.req.MinBytes-p.padding, 0), max(p.req.MaxBytes-p.padding, 0)
}

// admitWrite rejects a WRITE_BLOCK that this DataNode must neither store nor forward.
func (dn *DataNode) admitWrite(req *datatransfer.WriteRequest) error {
	return cmp.Or(dn.checkBlockPoolID(req.Block), dn.checkNotRestarting())
}

// mirrorRequest returns the request for the next node, which must exist.
func (p *pipeline) mirrorRequest() *datatransfer.WriteRequest {
	next, req := &p.req.Targets[0], *p.req
	req.Targets = req.Targets[1:]
	req.StorageType, req.StorageID = next.Type, next.Storage
	req.Source = new(p.dn.ID())
	return &req
}

// isToBlameForMirrors reports whether this DataNode would fail with any mirror, because it is
// isolated or shutting down. It then takes the blame, or the writer would drop healthy DataNodes.
func (dn *DataNode) isToBlameForMirrors() bool {
	return dn.isIsolated.Load() || dn.ctx.Err() != nil
}

// reportMirrorFailure sends the writer resp, which names a failed downstream node. It names this
// DataNode instead if that is to blame.
func (p *pipeline) reportMirrorFailure(resp *datatransfer.Response) error {
	if p.dn.isToBlameForMirrors() {
		resp.FirstBadLink = p.dn.ID().TransferAddr()
	}
	p.dn.counters.MirrorFailures.Add(1)
	err := fmt.Errorf("datanode: pipeline to %s: %s", resp.FirstBadLink, resp.Message)
	return errors.Join(err, p.dn.sendResponse(p.up, resp))
}

// newMirrorFailure returns the response that blames the DataNode at addr for a failed action,
// unless this one is cut off.
func (dn *DataNode) newMirrorFailure(action, addr string, err error) *datatransfer.Response {
	resp := &datatransfer.Response{
		Status:       datatransfer.StatusError,
		FirstBadLink: addr,
		Message:      fmt.Sprintf("%s %s: %v", action, addr, err),
	}
	if dn.isCutOff(err) {
		resp.FirstBadLink = dn.ID().TransferAddr()
	}
	return resp
}

// isCutOff reports whether a mirror's error is a timeout while most NameNodes are silent too. This
// DataNode is then isolated, although no active NameNode can report that. The silence of a single
// NameNode shows nothing, since it may share the mirror's machine.
func (dn *DataNode) isCutOff(mirrorErr error) bool {
	if e, ok := errors.AsType[net.Error](mirrorErr); !ok || !e.Timeout() {
		return false
	}

	silent := 0
	for _, s := range dn.sessions {
		if s.isResponseOverdue() {
			silent++
		}
	}
	return silent >= 2 && silent > len(dn.sessions)/2
}

// createOptions returns the options of a new replica that do not depend on the request's stage.
func (p *pipeline) createOptions() blockstore.CreateOptions {
	req := p.req
	return blockstore.CreateOptions{
		Block:            req.Block.Block,
		Type:             req.StorageType,
		Storage:          req.StorageID,
		Checksum:         req.Checksum.Type,
		BytesPerChecksum: int(req.Checksum.BytesPer),
	}
}

// openReplica prepares the replica for the request's stage. After CLOSE_RECOVERY the replica is
// finalized and there is no writer.
//
//	PIPELINE_SETUP_CREATE              create a replica
//	PIPELINE_SETUP_APPEND              reopen a finalized replica, but see defersReopening
//	..._APPEND_RECOVERY                the same, but an earlier attempt may have reopened it
//	PIPELINE_SETUP_STREAMING_RECOVERY  resume after the last acknowledged byte
//	PIPELINE_CLOSE_RECOVERY            finalize a replica that has all its data
//	TRANSFER_*                         receive a copy
func (p *pipeline) openReplica() (finalized blockstore.Replica, err error) {
	req, store := p.req, p.dn.state.store
	block, minBytes, maxBytes := p.removePadding()
	newStamp := max(req.NewStamp, req.Block.GenStamp)

	if !p.isCopy && mayLeaveReplicasBehind(req) {
		if err := p.dn.verifySurvivingReplica(req.Block.ID); err != nil {
			return blockstore.Replica{}, err
		}
	}

	p.replicaExisted = true
	switch {
	case p.isCopy || req.Stage == datatransfer.StageSetupCreate:
		p.replicaExisted = false
		opts := p.createOptions()
		opts.Temporary, opts.Expected = p.isCopy, req.Block.Length
		opts.Block.GenStamp = newStamp

		// An existing replica may be the last one if the source fails, so it stays until the copy
		// that replaces it is durable.
		switch old, lookupErr := store.Lookup(opts.Block.ID); {
		case lookupErr != nil || old.State == dfs.ReplicaTemporary:
		case old.State == dfs.ReplicaRUR: // block recovery has left it out, because it was too short
			opts.Shadow = req.Stage == datatransfer.StageTransferFinalized
		case p.isCopy && req.Client != "": // a writer takes this DataNode back
			isCorrupt := old.Corrupt && old.State == dfs.ReplicaFinalized
			opts.Shadow = old.Block.GenStamp < newStamp || isCorrupt
		}

		if p.maxLength > 0 {
			opts.Expected = min(opts.Expected, p.maxLength)
		}
		p.w, err = store.Create(opts)
	case p.defersReopening():
		err = store.CheckAppend(block, newStamp, minBytes)
	case req.Stage == datatransfer.StageSetupAppend:
		p.w, err = store.Append(block, newStamp, minBytes)
	case req.Stage == datatransfer.StageSetupAppendRecovery:
		p.w, err = store.RecoverAppend(block, newStamp, minBytes)
	case req.Stage == datatransfer.StageStreamingRecovery:
		p.w, err = store.RecoverWriter(block, newStamp, minBytes, maxBytes)
	case req.Stage == datatransfer.StageCloseRecovery:
		finalized, err = store.RecoverClose(block, newStamp, minBytes)
	default:
		err = dfs.Errorf(dfs.IllegalArgument, "stage %v can't begin a write", req.Stage)
	}

	if err == nil && p.w != nil && !p.isCopy {
		p.dn.reportReplicaEvent(protocol.EventReceiving, p.w.Block(), p.w.Storage())
	}
	return finalized, err
}

// mayLeaveReplicasBehind reports whether req may continue a block without some of its replicas. A
// DataNode does not know the replication factor, so it assumes so for an append to one replica.
func mayLeaveReplicasBehind(req *datatransfer.WriteRequest) bool {
	switch req.Stage {
	case datatransfer.StageSetupAppendRecovery, datatransfer.StageStreamingRecovery,
		datatransfer.StageCloseRecovery:
		return true
	}
	return req.Stage == datatransfer.StageSetupAppend && req.PipelineSize <= 1 && len(req.Targets) == 0
}

// connectMirror connects to the next node and waits until the downstream pipeline is set up. On
// failure it returns the error response for the writer, which names the failed node.
func (p *pipeline) connectMirror() *datatransfer.Response {
	if len(p.req.Targets) == 0 {
		return nil
	}

	addr := transferAddr(&p.req.Targets[0].Node)
	fail := func(err error) *datatransfer.Response {
		if p.down != nil {
			p.dn.tasks.closeConn(p.down.Net)
			p.down.ReleaseBuffer()
			p.down = nil
		}
		return p.dn.newMirrorFailure("connect to", addr, err)
	}

	// A writer can give up a new block, and go on with any DataNodes. To continue an existing one,
	// it may need this DataNode, and so waits as long as in HDFS.
	timeout := p.mirrorTimeout()
	if !p.replicaExisted {
		timeout = min(timeout, p.dn.cfg.Timeouts.Dial)
	}
	nc, err := p.dn.dial(p.dn.ctx, addr, timeout)
	if err != nil {
		return fail(err)
	}
	p.down = datatransfer.NewConn(nc)

	req := p.mirrorRequest()
	if err := nc.SetDeadline(time.Now().Add(p.mirrorTimeout())); err != nil {
		return fail(err)
	}
	if p.isCopy { // the next node responds only after the last packet
		if err := p.down.SendRequest(req); err != nil {
			return fail(err)
		}
		return nil
	}

	resp, err := p.down.Call(req)
	if err != nil {
		return fail(err)
	}
	if resp.Status == datatransfer.StatusSuccess {
		return nil
	}
	if resp.FirstBadLink == "" { // the next node itself rejected the request
		return fail(resp.Err())
	}

	p.dn.tasks.closeConn(nc)
	p.down.ReleaseBuffer()
	p.down = nil
	return resp
}

// mirrorTimeout returns how long to wait for the next DataNode: dfs.client.socket-timeout plus 5 s
// per downstream node, as in HDFS. The node nearest a failure thus times out first, and the writer
// last.
func (p *pipeline) mirrorTimeout() time.Duration {
	read := p.dn.cfg.Timeouts.Read // already includes the allowance for three nodes
	perNode := min(5*time.Second, read/4)
	return read + perNode*time.Duration(len(p.req.Targets)-3)
}

// deleteReplicaAfterFailedSetup deletes a replica that was created for a pipeline whose setup
// failed. A preexisting replica is kept for recovery.
func (p *pipeline) deleteReplicaAfterFailedSetup() {
	if p.w == nil || p.replicaExisted {
		return
	}

	block, storage := p.w.Block(), p.w.Storage()
	p.closeWriter()
	if p.isCopy {
		return // the store has already removed the partial copy
	}

	if deletion := p.dn.state.store.Invalidate(block); deletion.Outcome != blockstore.Deleted {
		p.dn.cfg.Log.Warn("cannot delete abandoned replica", "block", block.String(), "err", deletion.Err)
		return
	}
	p.dn.reportReplicaEvent(protocol.EventDeleted, block, storage)
}

func (p *pipeline) closeWriter() {
	if p.w == nil {
		return
	}
	if err := p.w.Close(); err != nil {
		p.dn.cfg.Log.Warn("cannot close replica writer", "block", p.w.Block().String(), "err", err)
	}
}

// finalizeReplica makes the replica complete and durable, and reports it to the NameNodes. A copy
// of an RBW replica stays open instead.
//
// The report precedes the last ack, so a client that closes the file immediately seldom has to
// wait.
func (p *pipeline) finalizeReplica() error {
	var replica blockstore.Replica
	var err error
	if p.req.Stage == datatransfer.StageTransferRBW {
		replica, err = p.w.ToRBW()
	} else {
		replica, err = p.w.Finalize()
	}
	if err != nil {
		return err
	}
	p.reportWrittenReplica(replica)
	return nil
}

// reportWrittenReplica counts a replica whose write has ended, and reports it to the NameNodes.
func (p *pipeline) reportWrittenReplica(replica blockstore.Replica) {
	p.dn.counters.BlocksWritten.Add(1)
	p.dn.reportReplica(replica)
}
