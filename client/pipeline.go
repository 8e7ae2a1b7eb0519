package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"redoubt/dfs"
	"redoubt/internal/wire/datatransfer"
)

// pipeline is the connection to the first DataNode of a block being written, together with the
// unacknowledged packets.
//
// The owner sends packets, a second goroutine reads acknowledgements, and a third sends heartbeats.
// Acknowledgements arrive in order, and each means that every DataNode has that packet and all
// earlier ones. A packet stays in unacked from before it is sent until it is acknowledged, and
// close returns any that remain.
//
//	owner      send ---> unacked [7 8 9 10] ---> conn ---> DataNode 1 ---> DataNode 2 ---> DataNode 3
//	readAcks        <--- 7 is on all of them <--- conn <--- ack <--------- ack <---------- ack
//	heartbeat  an empty packet when the pipeline is idle
//
// At most WriteConfig.Window packets are outstanding (5 MB with 64 KiB packets), which bounds what
// recovery must resend.
type pipeline struct {
	conn     *datatransfer.Conn
	nodes    int
	watchdog *watchdog

	sendMu sync.Mutex // serializes packet writes
	sent   time.Time  // when the latest packet was sent
	ended  bool       // the block's last packet has been sent

	mu      sync.Mutex
	unacked []*packet // unacknowledged packets, oldest first
	// sending is the packet being written to the socket. Its buffer must not be recycled until the
	// write returns, even if the packet's acknowledgement arrives first.
	sending *packet
	acked   int64 // bytes of the block that every DataNode has
	// err is the first error that broke the pipeline. Later errors are only consequences.
	err error
	bad int // index of the DataNode at fault; -1 if unknown

	signal chan struct{} // wakes the sender after an ack or a failure; capacity 1
	done   chan struct{} // closed to stop the pipeline's ack and heartbeat goroutines
	wg     sync.WaitGroup
	stop   func() bool

	closeOnce sync.Once
}

func newPipeline(
	watch *watchdog, cfg *Config, conn *datatransfer.Conn, numNodes int, ackedBytes int64,
) *pipeline {
	p := &pipeline{
		conn:     conn,
		nodes:    numNodes,
		watchdog: watch,
		acked:    ackedBytes,
		bad:      -1,
		signal:   make(chan struct{}, 1),
		done:     make(chan struct{}),
		sent:     time.Now(),
	}
	p.stop = context.AfterFunc(watch.ctx, func() {
		bad, err := watch.blame(-1, watch.ctx.Err())
		p.markFailed(err, bad)
	})

	p.wg.Add(2)
	// The DataNodes must time out first, because only they can name the one at fault. On an idle
	// pipeline, their timeouts begin with the next heartbeat.
	go p.readAcks(cfg.Write.ackTimeout(numNodes) + cfg.Write.Heartbeat)
	go p.sendHeartbeats(cfg.Write.Heartbeat)
	return p
}

func (p *pipeline) wakeSender() {
	select {
	case p.signal <- struct{}{}:
	default:
	}
}

// markFailed closes the connection and records the first error and the DataNode at fault.
func (p *pipeline) markFailed(err error, badNodeIndex int) {
	p.mu.Lock()
	if p.err == nil {
		p.err, p.bad = err, badNodeIndex
	}
	p.mu.Unlock()
	_ = p.conn.Close() // ignore the close error: the pipeline's failure is already recorded
	p.wakeSender()
}

// failureCause returns the error that broke the pipeline, or nil.
func (p *pipeline) failureCause() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.err
}

// chooseFailedNode returns the index of the DataNode to drop from a broken pipeline: the first one
// if the fault is unknown, and -1 if there was none.
func (p *pipeline) chooseFailedNode() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	if errors.Is(p.err, errDatanodeAvailable) {
		return -1
	}
	return max(p.bad, 0)
}

// readAcks processes acknowledgements until the connection fails or the block is complete. To save
// system calls, it renews the read deadline at most once per quarter of the timeout.
func (p *pipeline) readAcks(timeout time.Duration) {
	defer p.wg.Done()
	var ack datatransfer.Ack
	var deadline time.Time
	for {
		if now := time.Now(); deadline.Sub(now) < timeout {
			deadline = now.Add(timeout * 5 / 4)
			if err := p.conn.Net.SetReadDeadline(deadline); err != nil {
				p.markFailed(err, -1)
				return
			}
		}

		if err := p.conn.ReadAck(&ack); err != nil {
			if errors.Is(err, io.EOF) {
				err = io.ErrUnexpectedEOF
			}
			err = fmt.Errorf("client: no acknowledgement from the DataNode: %w", err)
			bad, err := p.watchdog.blame(-1, err)
			p.markFailed(err, bad)
			return
		}
		p.watchdog.responses.Add(1)

		last, err := p.handleAck(&ack)
		if err != nil {
			bad, err := p.watchdog.blame(ack.FirstFailedNode(), err)
			p.markFailed(err, bad)
			return
		}

		p.wakeSender()
		if last {
			return
		}
	}
}

// handleAck processes one acknowledgement and reports whether it was for the block's last packet.
func (p *pipeline) handleAck(ack *datatransfer.Ack) (last bool, err error) {
	if bad := ack.FirstFailedNode(); bad >= 0 {
		if ack.Replies[bad] == datatransfer.StatusRestart {
			return false, errDatanodeRestarting
		}
		return false, &dfs.Error{
			Op:   "write",
			Kind: dfs.Other,
			Msg:  fmt.Sprintf("Bad response %v from datanode %d of the pipeline", ack.Replies[bad], bad),
		}
	}
	if ack.Seqno == datatransfer.HeartbeatSeqno {
		return false, nil
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	isForOldestPacket := len(p.unacked) > 0 && p.unacked[0].header.Seqno == ack.Seqno
	if !isForOldestPacket || len(ack.Replies) != p.nodes {
		return false, fmt.Errorf("client: unexpected acknowledgement of packet %d by %d DataNodes",
			ack.Seqno, len(ack.Replies))
	}

	front := p.unacked[0]
	p.unacked = p.unacked[1:]
	p.acked = max(p.acked, front.endOffset())
	last = front.header.Last
	if front != p.sending { // do not recycle a packet while it is still being written to the socket
		front.returnToPool()
	}
	return last, nil
}

// sendHeartbeats sends empty packets when idle, because DataNodes close idle connections. None
// follows the block's last packet: the DataNode would not read it, and the resulting reset of the
// connection could overtake the last acknowledgement.
func (p *pipeline) sendHeartbeats(interval time.Duration) {
	defer p.wg.Done()
	ticker := time.NewTicker(interval / 2)
	defer ticker.Stop()

	for {
		select {
		case <-p.done:
			return
		case <-ticker.C:
		}

		p.sendMu.Lock()
		if !p.ended && time.Since(p.sent) >= interval/2 {
			header := datatransfer.Header{Seqno: datatransfer.HeartbeatSeqno}
			beat, _, _ := datatransfer.AppendPacket(nil, &header, 0)
			p.watchdog.requests.Add(1)
			if _, err := p.conn.Write(beat); err != nil {
				p.markFailed(err, -1)
			}
			p.sent = time.Now()
		}
		p.sendMu.Unlock()
	}
}

// sendPacket takes ownership of a packet and sends it. If the pipeline fails, pipeline.close
// returns the packet among the unacknowledged ones.
func (p *pipeline) sendPacket(pkt *packet) error {
	// Queue the packet first, because its acknowledgement can arrive before the write returns.
	p.mu.Lock()
	p.unacked = append(p.unacked, pkt)
	p.sending = pkt
	err := p.err
	p.mu.Unlock()
	if err != nil {
		return err
	}

	p.watchdog.requests.Add(1)
	p.sendMu.Lock()
	_, err = p.conn.Write(pkt.frame)
	p.sent, p.ended = time.Now(), pkt.header.Last
	p.sendMu.Unlock()

	p.mu.Lock()
	p.sending = nil
	p.mu.Unlock()
	if err != nil {
		p.markFailed(fmt.Errorf("client: write to DataNode: %w", err), -1)
	}
	return p.failureCause()
}

// waitUntilUnackedAtMost blocks until at most n packets are unacknowledged, or returns the
// pipeline's error.
func (p *pipeline) waitUntilUnackedAtMost(n int) error {
	for {
		p.mu.Lock()
		left, err := len(p.unacked), p.err
		p.mu.Unlock()

		// A failure after the last acknowledgement has lost nothing. The next packet will meet it.
		if left <= n && (err == nil || left == 0) {
			return nil
		}
		if err != nil {
			return err
		}
		<-p.signal
	}
}

// close shuts down the pipeline, waits for its goroutines, and returns the unacknowledged packets,
// oldest first. It may be called again, until a caller has taken ownership of the packets.
func (p *pipeline) close() []*packet {
	p.closeOnce.Do(func() {
		p.stop()
		p.watchdog.stop()
		close(p.done)
		_ = p.conn.Close() // only acknowledged data matters, so ignore close errors
		p.wg.Wait()
		p.conn.ReleaseBuffer()
	})
	return p.unacked
}
