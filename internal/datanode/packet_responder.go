package datanode

import (
	"errors"
	"fmt"
	"time"

	"redoubt/dfs"
	"redoubt/internal/wire/datatransfer"
)

// runResponder acknowledges packets in order, with the statuses of this node and the downstream
// nodes. A byte becomes visible to readers only when all nodes have it, so a reader finds it on any
// other replica if a node dies. runResponder returns when acks is closed.
func (r *blockReceiver) runResponder() {
	for p := range r.acks {
		// Hold an ack back only if the next one need not wait for the downstream node.
		moreFollow := len(r.acks) > 0 && (r.mirrorDown.Load() || r.down.Buffered() > 0)
		r.sendAck(p, moreFollow)
	}
	r.flushAcks()
}

// ackWriter buffers the acknowledgements for the upstream node.
type ackWriter struct {
	out       []byte // encoded acks not yet sent
	ack, down datatransfer.Ack
	acked     int64 // replica length after the last acknowledged data
	failed    bool  // sending an ack upstream failed, so the block write must stop
}

// sendAck acknowledges a packet upstream. If moreFollow is set, another ack comes next, so this one
// may be buffered.
func (r *blockReceiver) sendAck(p pendingAck, moreFollow bool) {
	t := &r.ackWriter
	if t.failed {
		return
	}

	t.ack.Seqno = p.seqno
	t.ack.Replies = append(t.ack.Replies[:0], p.status)
	if r.down != nil && p.status == datatransfer.StatusSuccess {
		t.ack.Replies = r.appendMirrorReplies(t.ack.Replies, p.seqno, &t.down)
	}

	// The bytes become visible before the ack is sent, so that a read after hflush finds them.
	if p.end > 0 && t.ack.AllSuccess() {
		r.w.SetAcked(p.end)
		t.acked = p.end
	}
	if p.kind != 0 && t.ack.AllSuccess() {
		r.dn.cfg.BeforeAck(dfs.Block{ID: r.req.Block.ID, Length: t.acked}, p.kind)
	}

	t.out = datatransfer.AppendAck(t.out, &t.ack)
	if !moreFollow || len(t.out) >= 4096 {
		r.flushAcks()
	}
}

// flushAcks writes the buffered acknowledgements upstream.
func (r *blockReceiver) flushAcks() {
	t := &r.ackWriter
	if t.failed || len(t.out) == 0 {
		return
	}
	if err := r.writeUpstream(t.out); err != nil {
		t.failed = true
		r.closeConns()
	}
	t.out = t.out[:0]
}

// writeUpstream sends encoded acks. It is safe for concurrent use.
func (r *blockReceiver) writeUpstream(acks []byte) error {
	r.upstreamTurn <- struct{}{}
	defer func() { <-r.upstreamTurn }()
	_ = r.up.Net.SetWriteDeadline(time.Now().Add(r.dn.cfg.Timeouts.Write)) // ignore the error: the next write reports a closed connection
	_, err := r.up.Write(acks)
	return err
}

// readMirrorAck reads an acknowledgement from the next node, and doubts that node if it hangs.
func (r *blockReceiver) readMirrorAck(ack *datatransfer.Ack) error {
	if r.down.Buffered() > 0 {
		return r.down.ReadAck(ack)
	}
	if r.mirrorHang == nil {
		r.mirrorHang = time.AfterFunc(hangThreshold, func() { r.dn.doubtPeer(transferAddr(&r.req.Targets[0].Node)) })
	} else {
		r.mirrorHang.Reset(hangThreshold)
	}
	defer r.mirrorHang.Stop()
	return r.down.ReadAck(ack)
}

// appendMirrorReplies appends the downstream nodes' statuses for a packet in pipeline order, or
// ERROR if the next node is unreachable. The first failure status identifies the failed node.
func (r *blockReceiver) appendMirrorReplies(replies []datatransfer.Status, seqno int64, ackBuf *datatransfer.Ack) []datatransfer.Status {
	for !r.mirrorDown.Load() {
		_ = r.down.Net.SetReadDeadline(time.Now().Add(r.mirrorTimeout())) // ignore the error: the next read reports a closed connection
		err := r.readMirrorAck(ackBuf)
		switch {
		case err == nil && ackBuf.Seqno == seqno:
			return append(replies, ackBuf.Replies...)
		case err == nil && ackBuf.Seqno == datatransfer.OOBSeqno:
			r.forwardOOB(ackBuf)
			continue
		case err == nil:
			err = fmt.Errorf("acknowledgement of packet %d instead of %d: %w", ackBuf.Seqno, seqno, errAckOutOfOrder)
		}
		r.handleMirrorFailure(err)
	}
	return append(replies, datatransfer.StatusError)
}

var errAckOutOfOrder = errors.New("out of order")

// forwardOOB relays an out-of-band ack from a downstream node, such as a restart notice.
func (r *blockReceiver) forwardOOB(down *datatransfer.Ack) {
	a := datatransfer.Ack{Seqno: datatransfer.OOBSeqno, Replies: append([]datatransfer.Status{datatransfer.StatusSuccess}, down.Replies...)}
	_ = r.writeUpstream(datatransfer.AppendAck(nil, &a)) // ignore the error: sending the next ack will fail too
}
