package datanode

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/throttle"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/datatransfer"
)

// balanceThrottler limits the work done for the balancer and the mover: the number of concurrent
// replica moves and their total bandwidth. If a move is rejected, the balancer tries another pair
// of DataNodes. It corresponds to BlockBalanceThrottler in HDFS.
type balanceThrottler struct {
	limit    *throttle.Rate
	maxMoves atomic.Int64
	active   atomic.Int64
}

func newBalanceThrottler(l Limits) *balanceThrottler {
	b := &balanceThrottler{limit: throttle.New(l.BalanceBandwidth)}
	b.maxMoves.Store(int64(l.BalanceMoves))
	return b
}

// tryAcquireMoveSlot reserves a slot for a replica move, or returns false if all are in use.
func (b *balanceThrottler) tryAcquireMoveSlot() bool {
	if b.active.Add(1) > b.maxMoves.Load() {
		b.active.Add(-1)
		return false
	}
	return true
}

func (b *balanceThrottler) releaseMoveSlot() { b.active.Add(-1) }

// tooManyMovesResponse returns the error response that makes a balancer retry later.
func (b *balanceThrottler) tooManyMovesResponse(action string, block dfs.BlockID, peer any) *datatransfer.Response {
	return &datatransfer.Response{Status: datatransfer.StatusError,
		Message: fmt.Sprintf("Not able to %s block %d %v because threads quota=%d is exceeded.", action, block, peer, b.maxMoves.Load())}
}

// serveCopyBlock handles COPY_BLOCK. It sends a finalized replica and then an end marker.
func (dn *DataNode) serveCopyBlock(c *datatransfer.Conn, q *datatransfer.CopyRequest) error {
	if err := dn.checkBlockPoolID(q.Block); err != nil {
		return dn.sendError(c, err)
	}
	if !dn.moves.tryAcquireMoveSlot() {
		return dn.sendResponse(c, dn.moves.tooManyMovesResponse("copy", q.Block.ID, fmt.Sprintf("to %v", c.Net.RemoteAddr())))
	}
	err := dn.sendFinalizedReplica(c, q)
	dn.moves.releaseMoveSlot()
	if err != nil {
		return err
	}
	_, err = c.Write(datatransfer.AppendCopyBlockTerminator(nil))
	return err
}

func (dn *DataNode) sendFinalizedReplica(c *datatransfer.Conn, q *datatransfer.CopyRequest) error {
	b := q.Block.Block
	x, err := dn.state.store.Lookup(b.ID)
	if err != nil || x.State != dfs.ReplicaFinalized || x.Block.GenStamp != b.GenStamp {
		err := dfs.Errorf(dfs.ReplicaNotFound, "opCopyBlock %v: no finalized replica of this generation stamp", q.Block)
		return errors.Join(err, dn.sendError(c, err))
	}
	r, err := dn.state.store.OpenReader(dn.ctx, blockstore.ReadOptions{Block: x.Block, Length: x.Block.Length, Verify: true})
	if err != nil {
		return errors.Join(err, dn.sendError(c, err))
	}
	defer r.Close()
	typ, per := r.Checksum()
	sum := datatransfer.Checksum{Type: typ, BytesPer: uint32(per)}
	head, err := datatransfer.AppendResponse(nil, &datatransfer.Response{Read: &datatransfer.ReadInfo{Checksum: sum}})
	if err != nil {
		return err
	}
	out := blockSender{dn: dn, c: c, limit: dn.moves.limit}
	sent, err := out.sendBlock(head, r, sum)
	dn.counters.MovedBytes.Add(int64(sent))
	if err != nil && !out.started {
		return errors.Join(err, dn.sendError(c, err))
	}
	return err
}

// serveReplaceBlock handles REPLACE_BLOCK. It copies a replica from another DataNode and reports it
// to the NameNode with a hint about which replica to delete. The balancer receives IN_PROGRESS
// responses during the copy.
//
//	balancer --REPLACE_BLOCK--> this node --COPY_BLOCK--> source node
//	         <-- IN_PROGRESS --           <-- packets --
//	         <-- SUCCESS -----            then the NameNode gets the report with the hint
func (dn *DataNode) serveReplaceBlock(c *datatransfer.Conn, q *datatransfer.ReplaceRequest) error {
	if err := dn.checkBlockPoolID(q.Block); err != nil {
		return dn.sendError(c, err)
	}
	if !dn.moves.tryAcquireMoveSlot() {
		return dn.sendResponse(c, dn.moves.tooManyMovesResponse("receive", q.Block.ID, fmt.Sprintf("from %v", c.Net.RemoteAddr())))
	}
	start := time.Now()
	m := &replaceReceiver{dn: dn, c: c, q: q, lastProgress: start}
	var err error
	if q.Source.UUID == dn.ID().UUID {
		err = dn.moveReplicaBetweenVolumes(q.Block.Block, q.Type, q.StorageID, m.throttleAndSendProgress)
	} else {
		err = m.fetchReplica()
	}
	dn.moves.releaseMoveSlot()
	if err == nil {
		dn.cfg.Log.Info("received a moved replica",
			"block", q.Block.String(), "from", transferAddr(&q.Source), "instead of", q.DeleteHint, "took", time.Since(start))
		return dn.sendResponse(c, &datatransfer.Response{})
	}
	resp := &datatransfer.Response{
		Status:  datatransfer.StatusError,
		Message: fmt.Sprintf("opReplaceBlock %v received exception %s", q.Block, errorMessage(err)),
	}
	var refused *copyRejectedError
	if errors.As(err, &refused) && refused.resp.Status == datatransfer.StatusPinned {
		resp.Status = datatransfer.StatusPinned
	}
	return errors.Join(fmt.Errorf("datanode: move of %v: %w", q.Block, err), dn.sendResponse(c, resp))
}

// copyRejectedError is another DataNode's error response to COPY_BLOCK.
type copyRejectedError struct {
	from string
	resp *datatransfer.Response
}

func (e *copyRejectedError) Error() string {
	return fmt.Sprintf("copy from %s was refused with %v: %s", e.from, e.resp.Status, e.resp.Message)
}

// moveReplicaBetweenVolumes moves a local replica to another volume and reports the change.
func (dn *DataNode) moveReplicaBetweenVolumes(
	b dfs.Block,
	targetType dfs.StorageType,
	targetStorageID string,
	throttleFn func(context.Context, int) error,
) error {
	x, from, err := dn.state.store.Move(dn.ctx, blockstore.MoveOptions{Block: b, Type: targetType, Storage: targetStorageID, Throttle: throttleFn})
	if err != nil {
		return err
	}
	dn.counters.MovedBytes.Add(int64(x.Block.Length))
	dn.reportReplicaEvent(protocol.EventReceived, x.Block, x.Storage)
	dn.reportReplicaEvent(protocol.EventDeleted, x.Block, from)
	return nil
}

// executeMoveReplicaCommand copies a replica to another DataNode or moves it between local volumes.
// Both are limited by the balancer bandwidth.
func (dn *DataNode) executeMoveReplicaCommand(cmd protocol.Command) error {
	if len(cmd.Targets) != 1 || cmd.Targets[0].Node.UUID != dn.ID().UUID {
		return dn.transferReplicaToTargets(cmd, dn.moves.limit)
	}
	t := cmd.Targets[0]
	start := time.Now()
	if err := dn.moveReplicaBetweenVolumes(cmd.Block, t.Type, t.Storage, dn.moves.limit.Wait); err != nil {
		dn.cfg.Log.Warn("move to another volume failed", "block", cmd.Block.String(), "storage", t.Storage, "err", err)
		dn.reportReplicaEvent(protocol.EventNotCopied, cmd.Block, t.Storage)
		return err
	}
	dn.cfg.Log.Info("replica moved to another volume", "block", cmd.Block.String(), "storage", t.Storage, "took", time.Since(start))
	return nil
}

// moveCheckTimeout limits how long checkReplicaMoveAllowed waits for a NameNode.
const moveCheckTimeout = 5 * time.Second

// checkReplicaMoveAllowed asks the NameNodes, the active one first, whether a replica may move to
// this DataNode. The balancer does not know that the blocks of a RAID-5 parity group must stay on
// different DataNodes. The move is refused if no NameNode responds.
func (dn *DataNode) checkReplicaMoveAllowed(b dfs.Block, sourceUUID string) (err error) {
	req := &control.CheckMoveRequest{UUID: dn.ID().UUID, PoolID: dn.state.cluster.PoolID, Block: b, From: sourceUUID}
	for _, s := range dn.sessionsByNewestEpoch() {
		ctx, cancel := context.WithTimeout(dn.ctx, min(dn.cfg.Timeouts.Dial, moveCheckTimeout))
		err = s.nn.CheckReplicaMove(ctx, req)
		cancel()
		if err == nil || dfs.Is(err, dfs.IllegalState) {
			break
		}
	}
	return err
}

// replaceReceiver copies a replica to this DataNode for a REPLACE_BLOCK request.
type replaceReceiver struct {
	dn           *DataNode
	c            *datatransfer.Conn // connection to the balancer
	q            *datatransfer.ReplaceRequest
	lastProgress time.Time // when the last IN_PROGRESS was sent
}

// throttleAndSendProgress waits until the balancer's bandwidth limit allows n more bytes. It also
// sends the balancer a periodic IN_PROGRESS response, so that the balancer does not time out.
func (r *replaceReceiver) throttleAndSendProgress(ctx context.Context, n int) error {
	if err := r.dn.moves.limit.Wait(ctx, n); err != nil {
		return err
	}
	if now := time.Now(); now.Sub(r.lastProgress) > r.dn.cfg.Timeouts.Read/3 {
		r.lastProgress = now
		return r.dn.sendResponse(r.c, &datatransfer.Response{Status: datatransfer.StatusInProgress})
	}
	return nil
}

// fetchReplica copies the replica from the source DataNode, makes it durable and reports it.
func (r *replaceReceiver) fetchReplica() error {
	dn, q := r.dn, r.q
	if err := dn.checkReplicaMoveAllowed(q.Block.Block, q.DeleteHint); err != nil {
		return err
	}
	addr := transferAddr(&q.Source)
	nc, err := dn.dial(dn.ctx, addr, dn.cfg.Timeouts.Dial)
	if err != nil {
		return &dfs.Error{Kind: dfs.Unavailable, Path: addr, Err: err}
	}
	defer dn.tasks.closeConn(nc)
	from := datatransfer.NewConn(nc)
	defer from.ReleaseBuffer()
	if err := nc.SetDeadline(time.Now().Add(dn.cfg.Timeouts.Read)); err != nil {
		return err
	}
	resp, err := from.Call(&datatransfer.CopyRequest{Block: q.Block})
	if err != nil {
		return fmt.Errorf("datanode: copy from %s: %w", addr, err)
	}
	if resp.Status != datatransfer.StatusSuccess {
		return &copyRejectedError{from: addr, resp: resp}
	}
	if resp.Read == nil || resp.Read.ChunkOffset != 0 {
		return fmt.Errorf("datanode: copy from %s: response has no checksum information: %w", addr, datatransfer.ErrFrame)
	}
	return r.storeReplica(from, resp.Read.Checksum)
}

// storeReplica writes and finalizes the new replica. It reports the replica to the NameNodes, with
// the balancer's hint about which old replica to delete.
func (r *replaceReceiver) storeReplica(source *datatransfer.Conn, sourceChecksum datatransfer.Checksum) error {
	dn, q := r.dn, r.q
	own := sourceChecksum
	if own.Type == dfs.ChecksumNull {
		own = datatransfer.DefaultChecksum
	}
	w, err := dn.state.store.Create(blockstore.CreateOptions{Block: q.Block.Block, Temporary: true, Type: q.Type, Storage: q.StorageID,
		Expected: q.Block.Length, Checksum: own.Type, BytesPerChecksum: int(own.BytesPer)})
	if err != nil {
		return err
	}
	err = r.storePackets(w, source, sourceChecksum, own)
	var x blockstore.Replica
	if err == nil {
		x, err = w.Finalize()
	}
	if cerr := w.Close(); err == nil {
		err = cerr
	}
	if err != nil {
		return err
	}
	for _, s := range dn.sessions {
		s.queueIncrementalReport(protocol.ReplicaEvent{Kind: protocol.EventReceived, Storage: x.Storage, Block: x.Block, DeleteHint: q.DeleteHint})
	}
	_ = source.ReadCopyBlockTerminator() // the replica is complete, so a missing end marker is harmless
	return nil
}

// storePackets verifies and stores packets until the last one.
func (r *replaceReceiver) storePackets(w *blockstore.Writer, source *datatransfer.Conn, sourceChecksum, replicaChecksum datatransfer.Checksum) error {
	dn := r.dn
	var made []byte
	var p datatransfer.Packet
	for at := int64(0); ; {
		if err := source.Net.SetReadDeadline(time.Now().Add(dn.cfg.Timeouts.Read)); err != nil {
			return err
		}
		if err := source.ReadPacket(&p); err != nil {
			if errors.Is(err, io.EOF) {
				err = io.ErrUnexpectedEOF
			}
			return err
		}
		if bad := sourceChecksum.Verify(p.Checksums, p.Data); bad >= 0 {
			return dfs.Errorf(dfs.Corrupt, "Checksum error: %v at %d", r.q.Block, p.Offset+int64(bad))
		}
		if len(p.Data) > 0 {
			covers := p.Checksums
			if replicaChecksum != sourceChecksum {
				made = append(made[:0], make([]byte, replicaChecksum.Size(len(p.Data)))...)
				replicaChecksum.ComputeSums(made, p.Data)
				covers = made
			}
			if p.Offset != at {
				return fmt.Errorf("datanode: packet at %d instead of %d: %w", p.Offset, at, datatransfer.ErrFrame)
			}
			if err := w.Write(at, p.Data, covers, true); err != nil {
				return err
			}
			at += int64(len(p.Data))
			dn.counters.MovedBytes.Add(int64(len(p.Data)))
			if err := r.throttleAndSendProgress(dn.ctx, len(p.Data)); err != nil {
				return err
			}
		}
		if p.Last {
			return nil
		}
	}
}
