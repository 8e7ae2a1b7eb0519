package datanode

import (
	"errors"
	"fmt"
	"time"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/datatransfer"
)

// serveSmallBlockWrite handles a WRITE_BLOCK request that carries the entire block. The block is
// forwarded immediately over a pooled connection, so all nodes sync it in parallel. There is one
// response and no extra goroutine.
//
//	writer  -- block ---->  this node  -- block ---->  next node  --> ...
//	                          sync                       sync
//	        <-- response --            <-- response --            <-- ...
//
// keepAlive reports whether the connection can be reused. After a failure it can't, and the writer
// abandons the block.
func (dn *DataNode) serveSmallBlockWrite(
	conn *datatransfer.Conn, req *datatransfer.WriteRequest,
) (keepAlive bool, err error) {
	if err := conn.Net.SetDeadline(time.Now().Add(dn.cfg.Timeouts.Read)); err != nil {
		return false, err
	}
	var packets [2]datatransfer.Packet
	if err := conn.ReadSmallBlock(&packets[0], &packets[1]); err != nil {
		return false, err
	}

	receiver := &blockReceiver{
		pipeline:    &pipeline{dn: dn, req: req, up: conn},
		sum:         req.Checksum,
		localWriter: isLocalConn(conn.Net),
	}
	err = dn.admitWrite(req)
	if err == nil {
		err = receiver.verifyPacket(&packets[0])
	}
	if errors.Is(err, errBadChecksum) {
		resp := &datatransfer.Response{Status: datatransfer.StatusErrorChecksum}
		return false, errors.Join(err, dn.sendResponse(conn, resp))
	}
	if err != nil {
		return false, errors.Join(err, dn.sendError(conn, err))
	}

	dn.tasks.setClientWriting(conn.Net, true)
	defer dn.tasks.setClientWriting(conn.Net, false)
	dn.parity.RecordClientActivity(time.Now())

	// The two packets are contiguous in the receive buffer.
	first, size := packets[0].Raw, len(packets[0].Raw)+len(packets[1].Raw)
	forwarded := receiver.forwardSmallBlock(first[:size:size])
	if err := receiver.storeSmallBlock(&packets[0]); err != nil {
		forwarded.closeConn()
		err = fmt.Errorf("datanode: single-message block %v: %w", req.Block.Block, err)
		return false, errors.Join(err, dn.sendError(conn, err))
	}

	replies, errResp := forwarded.awaitResponse()
	if errResp != nil {
		return false, receiver.reportMirrorFailure(errResp)
	}
	statuses := append([]datatransfer.Status{datatransfer.StatusSuccess}, replies...)
	return true, conn.SendSmallBlockResponse(statuses)
}

// storeSmallBlock durably stores a block that consists of a single data packet, and reports it to
// the NameNodes.
func (r *blockReceiver) storeSmallBlock(packet *datatransfer.Packet) error {
	if err := r.authorizeWrite(); err != nil {
		return err
	}
	if err := r.checkAuthorizedLength(int64(len(packet.Data))); err != nil {
		return err
	}

	dn := r.dn
	begun := time.Now()
	replica, err := dn.state.store.WriteReplica(r.createOptions(), packet.Data, packet.Checksums)
	if err != nil {
		// The NameNode must learn of an unfinished replica to have it deleted.
		leftover, lookupErr := dn.state.store.Lookup(r.req.Block.ID)
		if lookupErr == nil && !dfs.Is(err, dfs.AlreadyExists) {
			dn.reportReplicaEvent(protocol.EventReceiving, leftover.Block, leftover.Storage)
		}
		return err
	}

	took := time.Since(begun)
	r.countClientWrite()
	r.countStoredPackets(1, int64(len(packet.Data)), took)
	dn.counters.Times.Syncs.Add(1, took)
	dn.latency.latencyMeterForDisk(replica.Storage).add(2, took)
	r.reportWrittenReplica(replica)
	return nil
}

// forwardedBlock is a single-packet block that has been sent to the next DataNode of the pipeline
// and awaits its response. It is nil on the last node.
type forwardedBlock struct {
	receiver *blockReceiver
	conn     *datatransfer.Conn
	addr     string
	err      error // error from forwarding the block, if any
}

// forwardSmallBlock sends a single-packet block to the next DataNode without waiting for the
// response.
func (r *blockReceiver) forwardSmallBlock(packets []byte) *forwardedBlock {
	if len(r.req.Targets) == 0 {
		return nil
	}

	block := &forwardedBlock{receiver: r, addr: transferAddr(&r.req.Targets[0].Node)}
	req := r.mirrorRequest()
	begun := time.Now()
	send := func() error {
		if err := block.conn.Net.SetDeadline(begun.Add(r.mirrorTimeout())); err != nil {
			return err
		}
		return block.conn.SendSmallBlock(req, func(dst []byte) []byte { return append(dst, packets...) })
	}

	// The next DataNode may have closed a pooled connection, so try another one if sending fails. A
	// failure after the send is not retried here; the client then abandons the block.
	for {
		block.conn = r.dn.mirrorPool.Get(block.addr)
		if block.conn == nil {
			break
		}
		if send() == nil {
			return block
		}
		r.dn.closeMirrorConn(block.conn)
	}

	nc, err := r.dn.dial(r.dn.ctx, block.addr, min(r.mirrorTimeout(), r.dn.cfg.Timeouts.Dial))
	if err != nil {
		block.err = err
		return block
	}
	block.conn = datatransfer.NewConn(nc)
	block.err = send()
	return block
}

// awaitResponse returns each downstream node's status, or the error response for the writer.
func (b *forwardedBlock) awaitResponse() ([]datatransfer.Status, *datatransfer.Response) {
	if b == nil {
		return nil, nil
	}

	var ack datatransfer.Ack
	var resp *datatransfer.Response
	err := b.err
	if err == nil {
		endExchange := b.receiver.dn.watchExchange(b.addr)
		resp, err = b.conn.ReadSmallBlockResponse(&ack)
		endExchange(err)
	}

	badLink := b.addr
	if err == nil {
		err = resp.Err()
		if err != nil && resp.FirstBadLink != "" {
			badLink = resp.FirstBadLink
		}
	}
	if bad := ack.FirstFailedNode(); err == nil && bad >= 0 {
		targets := b.receiver.req.Targets
		badLink = transferAddr(&targets[min(bad, len(targets)-1)].Node)
		err = dfs.Errorf(dfs.Other, "%v", ack.Replies[bad])
	}

	if err != nil || !resp.KeepAlive {
		b.closeConn()
	} else {
		b.receiver.dn.mirrorPool.Put(b.addr, b.conn)
	}
	if err != nil {
		return nil, b.receiver.dn.newMirrorFailure("write to", badLink, err)
	}
	return ack.Replies, nil
}

// closeConn closes the connection to the next node.
func (b *forwardedBlock) closeConn() {
	if b != nil && b.conn != nil {
		b.receiver.dn.closeMirrorConn(b.conn)
	}
}

func (dn *DataNode) closeMirrorConn(c *datatransfer.Conn) {
	dn.tasks.closeConn(c.Net)
	c.ReleaseBuffer()
}
