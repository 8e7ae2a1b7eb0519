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
	for pending := range r.acks {
		// Hold an ack back only if the next one need not wait for the downstream node.
		moreFollow := len(r.acks) > 0 && (r.mirrorDown.Load() || r.down.Buffered() > 0)
		r.sendAck(pending, moreFollow)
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
func (r *blockReceiver) sendAck(pending pendingAck, moreFollow bool) {
	writer := &r.ackWriter
	if writer.failed {
		return
	}

	writer.ack.Seqno = pending.seqno
	writer.ack.Replies = append(writer.ack.Replies[:0], pending.status)
	if r.down != nil && pending.status == datatransfer.StatusSuccess {
		writer.ack.Replies = r.appendMirrorReplies(writer.ack.Replies, pending.seqno, &writer.down)
	}

	// The bytes become visible before the ack is sent, so that a read after hflush finds them.
	if pending.end > 0 && writer.ack.AllSuccess() {
		r.w.SetAcked(pending.end)
		writer.acked = pending.end
	}
	if pending.kind != 0 && writer.ack.AllSuccess() {
		r.dn.cfg.BeforeAck(dfs.Block{ID: r.req.Block.ID, Length: writer.acked}, pending.kind)
	}

	writer.out = datatransfer.AppendAck(writer.out, &writer.ack)
	if !moreFollow || len(writer.out) >= 4096 {
		r.flushAcks()
	}
}

// flushAcks writes the buffered acknowledgements upstream.
func (r *blockReceiver) flushAcks() {
	writer := &r.ackWriter
	if writer.failed || len(writer.out) == 0 {
		return
	}

	if err := r.writeUpstream(writer.out); err != nil {
		writer.failed = true
		r.closeConns()
	}
	writer.out = writer.out[:0]
}

// writeUpstream sends encoded acks. It is safe for concurrent use.
func (r *blockReceiver) writeUpstream(acks []byte) error {
	r.upstreamTurn <- struct{}{}
	defer func() { <-r.upstreamTurn }()

	// Ignore the error: the next write reports a closed connection.
	_ = r.up.Net.SetWriteDeadline(time.Now().Add(r.dn.cfg.Timeouts.Write))
	_, err := r.up.Write(acks)
	return err
}

// readMirrorAck reads an acknowledgement from the next node, and doubts that node if it hangs.
func (r *blockReceiver) readMirrorAck(ack *datatransfer.Ack) error {
	if r.down.Buffered() > 0 {
		return r.down.ReadAck(ack)
	}

	if r.mirrorHang == nil {
		r.mirrorHang = time.AfterFunc(hangThreshold, func() {
			r.dn.doubtPeer(transferAddr(&r.req.Targets[0].Node))
		})
	} else {
		r.mirrorHang.Reset(hangThreshold)
	}
	defer r.mirrorHang.Stop()
	return r.down.ReadAck(ack)
}

// appendMirrorReplies appends the downstream nodes' statuses for a packet in pipeline order, or
// ERROR if the next node is unreachable. The first failure status identifies the failed node.
func (r *blockReceiver) appendMirrorReplies(
	replies []datatransfer.Status, seqno int64, ackBuf *datatransfer.Ack,
) []datatransfer.Status {
	for !r.mirrorDown.Load() {
		// Ignore the error: the next read reports a closed connection.
		_ = r.down.Net.SetReadDeadline(time.Now().Add(r.mirrorTimeout()))
		err := r.readMirrorAck(ackBuf)
		switch {
		case err == nil && ackBuf.Seqno == seqno:
			return append(replies, ackBuf.Replies...)
		case err == nil && ackBuf.Seqno == datatransfer.OOBSeqno:
			r.forwardOOB(ackBuf)
			continue
		case err == nil:
			err = fmt.Errorf("acknowledgement of packet %d instead of %d: %w",
				ackBuf.Seqno, seqno, errAckOutOfOrder)
		}
		r.handleMirrorFailure(err)
	}
	return append(replies, datatransfer.StatusError)
}

var errAckOutOfOrder = errors.New("out of order")

// forwardOOB relays an out-of-band ack from a downstream node, such as a restart notice.
func (r *blockReceiver) forwardOOB(down *datatransfer.Ack) {
	ack := datatransfer.Ack{
		Seqno:   datatransfer.OOBSeqno,
		Replies: append([]datatransfer.Status{datatransfer.StatusSuccess}, down.Replies...),
	}
	// Ignore the error: sending the next ack will fail too.
	_ = r.writeUpstream(datatransfer.AppendAck(nil, &ack))
}
