package datanode

import (
	"errors"
	"fmt"
	"time"

	"redoubt/internal/wire/datatransfer"
)

// runResponder acknowledges packets in order, with the statuses of this node and the downstream
// nodes. A byte becomes visible to readers only when all nodes have it, so a reader finds it on any
// other replica if a node dies. runResponder returns when acks is closed.
func (s *blockReceiver) runResponder() {
	for p := range s.acks {
		s.sendAck(p, len(s.acks) > 0 && (s.mirrorDown.Load() || s.down.Buffered() > 0))
	}
	s.flushAcks()
}

// ackWriter buffers the acknowledgements for the upstream node.
type ackWriter struct {
	out       []byte // encoded acks not yet sent
	ack, down datatransfer.Ack
	failed    bool // upstream is unreachable, so the receiver must stop
}

// sendAck acknowledges a packet upstream. If moreFollow is set, another ack comes next, so this one
// may be buffered.
func (s *blockReceiver) sendAck(p pendingAck, moreFollow bool) {
	t := &s.ackWriter
	if t.failed {
		return
	}
	t.ack.Seqno = p.seqno
	t.ack.Replies = append(t.ack.Replies[:0], p.status)
	if s.down != nil && p.status == datatransfer.StatusSuccess {
		t.ack.Replies = s.appendMirrorReplies(t.ack.Replies, p.seqno, &t.down)
	}
	if p.end > 0 && t.ack.AllSuccess() {
		s.w.SetAcked(p.end)
	}
	t.out = datatransfer.AppendAck(t.out, &t.ack)
	if !moreFollow || len(t.out) >= 4096 {
		s.flushAcks()
	}
}

// flushAcks writes the buffered acknowledgements upstream.
func (s *blockReceiver) flushAcks() {
	t := &s.ackWriter
	if t.failed || len(t.out) == 0 {
		return
	}
	_ = s.up.Net.SetWriteDeadline(time.Now().Add(s.dn.cfg.Timeouts.Write)) // ignore the error: the next write reports a closed connection
	if _, err := s.up.Write(t.out); err != nil {
		t.failed = true
		s.closeConns()
	}
	t.out = t.out[:0]
}

// appendMirrorReplies appends the downstream nodes' statuses for a packet in pipeline order, or
// ERROR if the next node is unreachable. The first failure status identifies the failed node.
func (s *blockReceiver) appendMirrorReplies(replies []datatransfer.Status, seqno int64, ackBuf *datatransfer.Ack) []datatransfer.Status {
	for !s.mirrorDown.Load() {
		_ = s.down.Net.SetReadDeadline(time.Now().Add(s.mirrorTimeout())) // ignore the error: the next read reports a closed connection
		err := s.down.ReadAck(ackBuf)
		switch {
		case err == nil && ackBuf.Seqno == seqno:
			return append(replies, ackBuf.Replies...)
		case err == nil && ackBuf.Seqno == datatransfer.OOBSeqno:
			s.forwardOOB(ackBuf)
			continue
		case err == nil:
			err = fmt.Errorf("acknowledgement of packet %d instead of %d: %w", ackBuf.Seqno, seqno, errAckOutOfOrder)
		}
		s.handleMirrorFailure(err)
	}
	return append(replies, datatransfer.StatusError)
}

var errAckOutOfOrder = errors.New("out of order")

// forwardOOB relays an out-of-band ack from a downstream node, such as a restart notice.
func (s *blockReceiver) forwardOOB(down *datatransfer.Ack) {
	a := datatransfer.Ack{Seqno: datatransfer.OOBSeqno, Replies: append([]datatransfer.Status{datatransfer.StatusSuccess}, down.Replies...)}
	_, _ = s.up.Write(datatransfer.AppendAck(nil, &a)) // ignore the error: sending the next ack will fail too
}
