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
func (dn *DataNode) serveSmallBlockWrite(c *datatransfer.Conn, q *datatransfer.WriteRequest) (keepAlive bool, err error) {
	if err := c.Net.SetDeadline(time.Now().Add(dn.cfg.Timeouts.Read)); err != nil {
		return false, err
	}
	var packets [2]datatransfer.Packet
	if err := c.ReadSmallBlock(&packets[0], &packets[1]); err != nil {
		return false, err
	}

	s := &blockReceiver{pipeline: &pipeline{dn: dn, req: q, up: c}, sum: q.Checksum, localWriter: isLocalConn(c.Net)}
	err = dn.admitWrite(q)
	if err == nil {
		err = s.verifyPacket(&packets[0])
	}
	if errors.Is(err, errBadChecksum) {
		return false, errors.Join(err, dn.sendResponse(c, &datatransfer.Response{Status: datatransfer.StatusErrorChecksum}))
	}
	if err != nil {
		return false, errors.Join(err, dn.sendError(c, err))
	}

	dn.tasks.setClientWriting(c.Net, true)
	defer dn.tasks.setClientWriting(c.Net, false)
	dn.parity.RecordClientActivity(time.Now())

	// The two packets are contiguous in the receive buffer.
	first, n := packets[0].Raw, len(packets[0].Raw)+len(packets[1].Raw)
	next := s.forwardSmallBlock(first[:n:n])
	if err := s.storeSmallBlock(&packets[0]); err != nil {
		next.closeConn()
		err = fmt.Errorf("datanode: single-message block %v: %w", q.Block.Block, err)
		return false, errors.Join(err, dn.sendError(c, err))
	}

	replies, errResp := next.awaitResponse()
	if errResp != nil {
		return false, s.reportMirrorFailure(errResp)
	}
	return true, c.SendSmallBlockResponse(append([]datatransfer.Status{datatransfer.StatusSuccess}, replies...))
}

// storeSmallBlock durably stores a block that consists of a single data packet, and reports it to
// the NameNodes.
func (r *blockReceiver) storeSmallBlock(p *datatransfer.Packet) error {
	if err := r.authorizeWrite(); err != nil {
		return err
	}
	if err := r.checkAuthorizedLength(int64(len(p.Data))); err != nil {
		return err
	}

	dn, q, begun := r.dn, r.req, time.Now()
	replica, err := dn.state.store.WriteReplica(r.createOptions(), p.Data, p.Checksums)
	if err != nil {
		// The NameNode must learn of an unfinished replica to have it deleted.
		if left, lookupErr := dn.state.store.Lookup(q.Block.ID); lookupErr == nil && !dfs.Is(err, dfs.AlreadyExists) {
			dn.reportReplicaEvent(protocol.EventReceiving, left.Block, left.Storage)
		}
		return err
	}

	took := time.Since(begun)
	r.countClientWrite()
	r.countStoredPackets(1, int64(len(p.Data)), took)
	dn.counters.Times.Syncs.Add(1, took)
	dn.latency.latencyMeterForDisk(replica.Storage).add(2, took)
	r.reportWrittenReplica(replica)
	return nil
}

// forwardedBlock is a single-packet block that has been sent to the next DataNode of the pipeline
// and awaits its response. It is nil on the last node.
type forwardedBlock struct {
	s    *blockReceiver
	conn *datatransfer.Conn
	addr string
	err  error // error from forwarding the block, if any
}

// forwardSmallBlock sends a single-packet block to the next DataNode without waiting for the
// response.
func (r *blockReceiver) forwardSmallBlock(packets []byte) *forwardedBlock {
	if len(r.req.Targets) == 0 {
		return nil
	}

	p := &forwardedBlock{s: r, addr: transferAddr(&r.req.Targets[0].Node)}
	fwd := r.mirrorRequest()
	begun := time.Now()
	send := func() error {
		if err := p.conn.Net.SetDeadline(begun.Add(r.mirrorTimeout())); err != nil {
			return err
		}
		return p.conn.SendSmallBlock(fwd, func(dst []byte) []byte { return append(dst, packets...) })
	}

	// The next DataNode may have closed a pooled connection, so try another one if sending fails. A
	// failure after the send is not retried here; the client then abandons the block.
	for p.conn = r.dn.mirrorPool.Get(p.addr); p.conn != nil; p.conn = r.dn.mirrorPool.Get(p.addr) {
		if send() == nil {
			return p
		}
		r.dn.closeMirrorConn(p.conn)
	}

	nc, err := r.dn.dial(r.dn.ctx, p.addr, min(r.mirrorTimeout(), r.dn.cfg.Timeouts.Dial))
	if err != nil {
		p.err = err
		return p
	}
	p.conn = datatransfer.NewConn(nc)
	p.err = send()
	return p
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
		endExchange := b.s.dn.watchExchange(b.addr)
		resp, err = b.conn.ReadSmallBlockResponse(&ack)
		endExchange(err)
	}

	link := b.addr
	if err == nil {
		err = resp.Err()
		if err != nil && resp.FirstBadLink != "" {
			link = resp.FirstBadLink
		}
	}
	if bad := ack.FirstFailedNode(); err == nil && bad >= 0 {
		link = transferAddr(&b.s.req.Targets[min(bad, len(b.s.req.Targets)-1)].Node)
		err = dfs.Errorf(dfs.Other, "%v", ack.Replies[bad])
	}

	if err != nil || !resp.KeepAlive {
		b.closeConn()
	} else {
		b.s.dn.mirrorPool.Put(b.addr, b.conn)
	}
	if err != nil {
		return nil, b.s.dn.newMirrorFailure("write to", link, err)
	}
	return ack.Replies, nil
}

// closeConn closes the connection to the next node.
func (b *forwardedBlock) closeConn() {
	if b != nil && b.conn != nil {
		b.s.dn.closeMirrorConn(b.conn)
	}
}

func (dn *DataNode) closeMirrorConn(c *datatransfer.Conn) {
	dn.tasks.closeConn(c.Net)
	c.ReleaseBuffer()
}
