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

func newBalanceThrottler(limits Limits) *balanceThrottler {
	b := &balanceThrottler{limit: throttle.New(limits.BalanceBandwidth)}
	b.maxMoves.Store(int64(limits.BalanceMoves))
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
func (b *balanceThrottler) tooManyMovesResponse(
	action string, block dfs.BlockID, peer any,
) *datatransfer.Response {
	return &datatransfer.Response{
		Status: datatransfer.StatusError,
		Message: fmt.Sprintf("Not able to %s block %d %v because threads quota=%d is exceeded.",
			action, block, peer, b.maxMoves.Load()),
	}
}

// serveCopyBlock handles COPY_BLOCK. It sends a finalized replica and then an end marker.
func (dn *DataNode) serveCopyBlock(conn *datatransfer.Conn, req *datatransfer.CopyRequest) error {
	if err := dn.checkBlockPoolID(req.Block); err != nil {
		return dn.sendError(conn, err)
	}

	if !dn.moves.tryAcquireMoveSlot() {
		peer := fmt.Sprintf("to %v", conn.Net.RemoteAddr())
		return dn.sendResponse(conn, dn.moves.tooManyMovesResponse("copy", req.Block.ID, peer))
	}
	err := dn.sendFinalizedReplica(conn, req)
	dn.moves.releaseMoveSlot()
	if err != nil {
		return err
	}

	_, err = conn.Write(datatransfer.AppendCopyBlockTerminator(nil))
	return err
}

// sendFinalizedReplica sends the response to COPY_BLOCK and the replica's packets.
func (dn *DataNode) sendFinalizedReplica(conn *datatransfer.Conn, req *datatransfer.CopyRequest) error {
	block := req.Block.Block
	replica, err := dn.state.store.Lookup(block.ID)
	if err != nil || replica.State != dfs.ReplicaFinalized || replica.Block.GenStamp != block.GenStamp {
		err := dfs.Errorf(dfs.ReplicaNotFound,
			"opCopyBlock %v: no finalized replica of this generation stamp", req.Block)
		return errors.Join(err, dn.sendError(conn, err))
	}

	reader, err := dn.state.store.OpenReader(dn.ctx, blockstore.ReadOptions{
		Block:  replica.Block,
		Length: replica.Block.Length,
		Verify: true,
	})
	if err != nil {
		return errors.Join(err, dn.sendError(conn, err))
	}
	defer reader.Close()

	sumType, chunkSize := reader.Checksum()
	sum := datatransfer.Checksum{Type: sumType, BytesPer: uint32(chunkSize)}
	info := &datatransfer.ReadInfo{Checksum: sum}
	respHeader, err := datatransfer.AppendResponse(nil, &datatransfer.Response{Read: info})
	if err != nil {
		return err
	}

	sender := blockSender{dn: dn, c: conn, limit: dn.moves.limit}
	sent, err := sender.sendBlock(respHeader, reader, sum)
	dn.counters.MovedBytes.Add(int64(sent))
	if err != nil && !sender.started {
		return errors.Join(err, dn.sendError(conn, err))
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
func (dn *DataNode) serveReplaceBlock(conn *datatransfer.Conn, req *datatransfer.ReplaceRequest) error {
	if err := dn.checkBlockPoolID(req.Block); err != nil {
		return dn.sendError(conn, err)
	}

	if !dn.moves.tryAcquireMoveSlot() {
		peer := fmt.Sprintf("from %v", conn.Net.RemoteAddr())
		return dn.sendResponse(conn, dn.moves.tooManyMovesResponse("receive", req.Block.ID, peer))
	}

	start := time.Now()
	receiver := &replaceReceiver{dn: dn, conn: conn, req: req, lastProgress: start}
	var err error
	if req.Source.UUID == dn.ID().UUID {
		err = dn.moveReplicaBetweenVolumes(req.Block.Block, req.Type, req.StorageID,
			receiver.throttleAndSendProgress)
	} else {
		err = receiver.fetchReplica()
	}
	dn.moves.releaseMoveSlot()

	if err == nil {
		dn.cfg.Log.Info("received a moved replica",
			"block", req.Block.String(), "from", transferAddr(&req.Source),
			"instead of", req.DeleteHint, "took", time.Since(start))
		return dn.sendResponse(conn, &datatransfer.Response{})
	}

	resp := &datatransfer.Response{
		Status:  datatransfer.StatusError,
		Message: fmt.Sprintf("opReplaceBlock %v received exception %s", req.Block, errorMessage(err)),
	}
	var refused *copyRejectedError
	if errors.As(err, &refused) && refused.resp.Status == datatransfer.StatusPinned {
		resp.Status = datatransfer.StatusPinned
	}
	return errors.Join(fmt.Errorf("datanode: move of %v: %w", req.Block, err), dn.sendResponse(conn, resp))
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
	moved, oldStorageID, err := dn.state.store.Move(dn.ctx, blockstore.MoveOptions{
		Block:    b,
		Type:     targetType,
		Storage:  targetStorageID,
		Throttle: throttleFn,
	})
	if err != nil {
		return err
	}

	dn.counters.MovedBytes.Add(int64(moved.Block.Length))
	dn.reportReplicaEvent(protocol.EventReceived, moved.Block, moved.Storage)
	dn.reportReplicaEvent(protocol.EventDeleted, moved.Block, oldStorageID)
	return nil
}

// executeMoveReplicaCommand copies a replica to another DataNode or moves it between local volumes.
// Both are limited by the balancer bandwidth.
func (dn *DataNode) executeMoveReplicaCommand(cmd protocol.Command) error {
	if len(cmd.Targets) != 1 || cmd.Targets[0].Node.UUID != dn.ID().UUID {
		return dn.transferReplicaToTargets(cmd, dn.moves.limit)
	}

	target := cmd.Targets[0]
	start := time.Now()
	err := dn.moveReplicaBetweenVolumes(cmd.Block, target.Type, target.Storage, dn.moves.limit.Wait)
	if err != nil {
		dn.cfg.Log.Warn("move to another volume failed",
			"block", cmd.Block.String(), "storage", target.Storage, "err", err)
		dn.reportReplicaEvent(protocol.EventNotCopied, cmd.Block, target.Storage)
		return err
	}

	dn.cfg.Log.Info("replica moved to another volume",
		"block", cmd.Block.String(), "storage", target.Storage, "took", time.Since(start))
	return nil
}

// moveCheckTimeout limits how long checkReplicaMoveAllowed waits for a NameNode.
const moveCheckTimeout = 5 * time.Second

// checkReplicaMoveAllowed asks the NameNodes, the active one first, whether a replica may move to
// this DataNode. The balancer does not know that the blocks of a RAID-5 parity group must stay on
// different DataNodes. The move is refused if no NameNode responds.
func (dn *DataNode) checkReplicaMoveAllowed(b dfs.Block, sourceUUID string) (err error) {
	req := &control.CheckMoveRequest{
		UUID:   dn.ID().UUID,
		PoolID: dn.state.cluster.PoolID,
		Block:  b,
		From:   sourceUUID,
	}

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
	conn         *datatransfer.Conn // connection to the balancer
	req          *datatransfer.ReplaceRequest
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
		return r.dn.sendResponse(r.conn, &datatransfer.Response{Status: datatransfer.StatusInProgress})
	}
	return nil
}

// fetchReplica copies the replica from the source DataNode, makes it durable and reports it.
func (r *replaceReceiver) fetchReplica() error {
	dn, req := r.dn, r.req
	if err := dn.checkReplicaMoveAllowed(req.Block.Block, req.DeleteHint); err != nil {
		return err
	}

	addr := transferAddr(&req.Source)
	nc, err := dn.dial(dn.ctx, addr, dn.cfg.Timeouts.Dial)
	if err != nil {
		return &dfs.Error{Kind: dfs.Unavailable, Path: addr, Err: err}
	}
	defer dn.tasks.closeConn(nc)
	source := datatransfer.NewConn(nc)
	defer source.ReleaseBuffer()

	if err := nc.SetDeadline(time.Now().Add(dn.cfg.Timeouts.Read)); err != nil {
		return err
	}
	resp, err := source.Call(&datatransfer.CopyRequest{Block: req.Block})
	if err != nil {
		return fmt.Errorf("datanode: copy from %s: %w", addr, err)
	}
	if resp.Status != datatransfer.StatusSuccess {
		return &copyRejectedError{from: addr, resp: resp}
	}
	if resp.Read == nil || resp.Read.ChunkOffset != 0 {
		return fmt.Errorf("datanode: copy from %s: response has no checksum information: %w",
			addr, datatransfer.ErrFrame)
	}

	return r.storeReplica(source, resp.Read.Checksum)
}

// storeReplica writes and finalizes the new replica. It reports the replica to the NameNodes, with
// the balancer's hint about which old replica to delete.
func (r *replaceReceiver) storeReplica(source *datatransfer.Conn, sourceChecksum datatransfer.Checksum) error {
	dn, req := r.dn, r.req
	replicaChecksum := sourceChecksum
	if replicaChecksum.Type == dfs.ChecksumNull {
		replicaChecksum = datatransfer.DefaultChecksum
	}

	writer, err := dn.state.store.Create(blockstore.CreateOptions{
		Block:            req.Block.Block,
		Temporary:        true,
		Type:             req.Type,
		Storage:          req.StorageID,
		Expected:         req.Block.Length,
		Checksum:         replicaChecksum.Type,
		BytesPerChecksum: int(replicaChecksum.BytesPer),
	})
	if err != nil {
		return err
	}

	err = r.storePackets(writer, source, sourceChecksum, replicaChecksum)
	var replica blockstore.Replica
	if err == nil {
		replica, err = writer.Finalize()
	}
	if closeErr := writer.Close(); err == nil {
		err = closeErr
	}
	if err != nil {
		return err
	}

	for _, s := range dn.sessions {
		s.queueIncrementalReport(protocol.ReplicaEvent{
			Kind:       protocol.EventReceived,
			Storage:    replica.Storage,
			Block:      replica.Block,
			DeleteHint: req.DeleteHint,
		})
	}

	_ = source.ReadCopyBlockTerminator() // the replica is complete, so a missing end marker is harmless
	return nil
}

// storePackets verifies and stores packets until the last one.
func (r *replaceReceiver) storePackets(
	writer *blockstore.Writer, source *datatransfer.Conn, sourceChecksum, replicaChecksum datatransfer.Checksum,
) error {
	dn := r.dn
	var computedSums []byte
	var packet datatransfer.Packet
	for offset := int64(0); ; {
		if err := source.Net.SetReadDeadline(time.Now().Add(dn.cfg.Timeouts.Read)); err != nil {
			return err
		}
		if err := source.ReadPacket(&packet); err != nil {
			if errors.Is(err, io.EOF) {
				err = io.ErrUnexpectedEOF
			}
			return err
		}
		if bad := sourceChecksum.Verify(packet.Checksums, packet.Data); bad >= 0 {
			return dfs.Errorf(dfs.Corrupt, "Checksum error: %v at %d", r.req.Block, packet.Offset+int64(bad))
		}

		if len(packet.Data) > 0 {
			sums := packet.Checksums
			if replicaChecksum != sourceChecksum {
				computedSums = append(computedSums[:0], make([]byte, replicaChecksum.Size(len(packet.Data)))...)
				replicaChecksum.ComputeSums(computedSums, packet.Data)
				sums = computedSums
			}

			if packet.Offset != offset {
				return fmt.Errorf("datanode: packet at %d instead of %d: %w",
					packet.Offset, offset, datatransfer.ErrFrame)
			}
			if err := writer.Write(offset, packet.Data, sums, true); err != nil {
				return err
			}
			offset += int64(len(packet.Data))

			dn.counters.MovedBytes.Add(int64(len(packet.Data)))
			if err := r.throttleAndSendProgress(dn.ctx, len(packet.Data)); err != nil {
				return err
			}
		}

		if packet.Last {
			return nil
		}
	}
}
