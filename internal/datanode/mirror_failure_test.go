package datanode

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/datatransfer"
)

// startFakeMirror starts a downstream node that reads one request and then calls serve.
func startFakeMirror(t *testing.T, serve func(c *datatransfer.Conn)) protocol.Target {
	l, err := listenOn("127.0.0.1:0")
	require.NoError(t, err)
	done := make(chan struct{})
	go func() {
		defer close(done)
		nc, err := l.Accept()
		if err != nil {
			return
		}
		defer nc.Close()
		c := datatransfer.NewConn(nc)
		if _, err := c.ReadOp(); err == nil {
			serve(c)
		}
	}()
	t.Cleanup(func() {
		_ = l.Close()
		<-done
	})
	return protocol.Target{Node: dfs.DataNodeID{UUID: "fake", IP: "127.0.0.1", Host: "localhost", XferPort: listenerPort(l)}}
}

func sendSuccessResponse(c *datatransfer.Conn) { _ = c.SendResponse(&datatransfer.Response{}) }

// discardPackets reads and discards packets until the connection is closed.
func discardPackets(c *datatransfer.Conn) {
	var p datatransfer.Packet
	for c.ReadPacket(&p) == nil {
	}
}

// startDataNodeWithShortTimeout starts a DataNode that times out quickly on an unresponsive peer.
func startDataNodeWithShortTimeout(t *testing.T) *testDataNode {
	const d = 300 * time.Millisecond
	nn := startFakeNameNode(t, "127.0.0.1:0")
	cfg := newTestDataNodeConfig(newMemFS(), nn.addr)
	cfg.Timeouts.Read, cfg.Timeouts.Write = d, d
	return startTestDataNode(t, cfg)
}

// Pipeline setup identifies the failed DataNode, whether the mirror is unresponsive, rejects the
// request, or reports a failure further downstream.
func TestPipelineSetupIdentifiesFailedMirror(t *testing.T) {
	for name, c := range map[string]struct {
		serve func(*datatransfer.Conn)
		want  string // node expected to be blamed; empty means the mirror
	}{
		"silent":  {discardPackets, ""},
		"closes":  {func(*datatransfer.Conn) {}, ""},
		"garbage": {func(c *datatransfer.Conn) { _, _ = c.Write([]byte{5, 1, 2, 3, 4, 5}) }, ""},
		"refuses": {func(c *datatransfer.Conn) {
			_ = c.SendResponse(&datatransfer.Response{Status: datatransfer.StatusError, Message: "no room"})
		}, ""},
		"blames": {func(c *datatransfer.Conn) {
			_ = c.SendResponse(&datatransfer.Response{Status: datatransfer.StatusError, FirstBadLink: "10.1.2.3:9866"})
		}, "10.1.2.3:9866"},
	} {
		t.Run(name, func(t *testing.T) {
			runOnVirtualTime(t, func(t *testing.T) {
				n := startDataNodeWithShortTimeout(t)
				mirror := startFakeMirror(t, c.serve)
				if c.want == "" {
					c.want = transferAddr(&mirror.Node)
				}
				q := newWriteRequest(newBlockWithUniqueID(), datatransfer.StageSetupCreate, []*testDataNode{n})
				q.Targets = []protocol.Target{mirror}
				resp, err := dialDataNode(t, n).Call(q)
				require.NoError(t, err)
				require.Equal(t, datatransfer.StatusError, resp.Status)
				require.Equal(t, c.want, resp.FirstBadLink)
				if name == "refuses" {
					require.Contains(t, resp.Message, "no room")
				}
				_, ok := findReplica(n.state.store, q.Block.ID)
				require.False(t, ok)
			})
		})
	}
}

// If the mirror fails in any way after pipeline setup, the ack has SUCCESS for the first DataNode
// and ERROR for the mirror. The first DataNode keeps writing its replica.
func TestAckReportsMirrorFailureDuringWrite(t *testing.T) {
	ack := func(c *datatransfer.Conn, seqno int64, replies ...datatransfer.Status) {
		_, _ = c.Write(datatransfer.AppendAck(nil, &datatransfer.Ack{Seqno: seqno, Replies: replies}))
	}
	for name, serve := range map[string]func(*datatransfer.Conn){
		"never answers": discardPackets,
		"stops reading": func(c *datatransfer.Conn) {
			_, _ = c.ReadClientReadStatus()
			discardPackets(c)
		},
		"hangs up": func(*datatransfer.Conn) {},
		"wrong sequence number": func(c *datatransfer.Conn) {
			ack(c, 99, 0)
			discardPackets(c)
		},
		"garbage": func(c *datatransfer.Conn) {
			_, _ = c.Write([]byte("\xff\xff\xff\xff\xff\xff"))
			discardPackets(c)
		},
		"says ERROR": func(c *datatransfer.Conn) {
			ack(c, 0, datatransfer.StatusError)
			discardPackets(c)
		},
	} {
		t.Run(name, func(t *testing.T) {
			runOnVirtualTime(t, func(t *testing.T) {
				n := startDataNodeWithShortTimeout(t)
				b := newBlockWithUniqueID()
				q := newWriteRequest(b, datatransfer.StageSetupCreate, []*testDataNode{n})
				q.Targets = []protocol.Target{startFakeMirror(t, func(c *datatransfer.Conn) {
					sendSuccessResponse(c)
					serve(c)
				})}
				p := openPipeline(t, q, []*testDataNode{n})
				data := randomBytes(1024, 1)
				sendHeartbeatPackets(t, p)
				p.sendPacket(data, datatransfer.Header{})
				a := waitForAck(p, 0)
				require.Equal(t, []datatransfer.Status{datatransfer.StatusSuccess, datatransfer.StatusError}, a.Replies)
				require.Zero(t, visibleLength(t, n, b),
					"bytes that the mirror has not acknowledged must not be visible")
				p.sendPacket(nil, datatransfer.Header{Last: true})
				require.Equal(t, 1, waitForAck(p, 1).FirstFailedNode())
				b.Length = 1024
				requireBlockData(t, n, b, data)
			})
		})
	}
}

// Hadoop's writer waits for dfs.client.socket-timeout plus 5 s per DataNode, and then blames the
// first one.
func TestSilentMirrorIsReportedBeforeWriterTimesOut(t *testing.T) {
	for _, socketTimeout := range []time.Duration{10 * time.Second, 2 * time.Minute} {
		for _, isBufferFull := range []bool{false, true} {
			runOnVirtualTime(t, func(t *testing.T) {
				cfg := newTestDataNodeConfig(newMemFS(), startFakeNameNode(t, "127.0.0.1:0").addr)
				cfg.Timeouts.Read = socketTimeout + 15*time.Second
				mirror := protocol.Target{Node: dfs.DataNodeID{UUID: "fake", IP: "127.0.0.2", XferPort: 1}}
				near, far := net.Pipe()
				cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
					if addr == transferAddr(&mirror.Node) {
						return near, nil
					}
					return currentDialer()(ctx, addr)
				}
				go func() {
					c := datatransfer.NewConn(far)
					_, _ = c.ReadOp() // an error makes openPipeline fail
					sendSuccessResponse(c)
					if !isBufferFull {
						discardPackets(c)
					}
				}()
				nodes := []*testDataNode{startTestDataNode(t, cfg)}
				q := newWriteRequest(newBlockWithUniqueID(), datatransfer.StageSetupCreate, nodes)
				q.Targets = []protocol.Target{mirror}
				p := openPipeline(t, q, nodes)
				p.sendPacket(randomBytes(1024, 1), datatransfer.Header{})
				require.NoError(t, p.c.Net.SetDeadline(time.Now().Add(socketTimeout+8*time.Second)))
				require.Equal(t, 1, waitForAck(p, 0).FirstFailedNode())
			})
		}
	}
}

// sendHeartbeatPackets sends heartbeat packets until the test ends, like a client that is waiting
// for acks.
func sendHeartbeatPackets(t *testing.T, p *testPipeline) {
	raw, _, _ := datatransfer.AppendPacket(nil, &datatransfer.Header{Seqno: datatransfer.HeartbeatSeqno}, 0)
	stop, done := make(chan struct{}), make(chan struct{})
	tick := time.NewTicker(50 * time.Millisecond)
	go func() {
		defer close(done)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				_, _ = p.c.Write(raw) // ignore write errors: the pipeline may have closed
			case <-stop:
				return
			}
		}
	}()
	t.Cleanup(func() {
		close(stop)
		<-done
	})
}

// waitForAck returns the ack for seqno, skipping heartbeat acks.
func waitForAck(p *testPipeline, seqno int64) *datatransfer.Ack {
	p.t.Helper()
	for {
		a := p.readAck()
		if a.Seqno == datatransfer.HeartbeatSeqno {
			continue
		}
		require.Equal(p.t, seqno, a.Seqno)
		return a
	}
}

// When the last of three pipeline nodes stops responding, the ack blames the last node, not the
// second.
func TestAckBlamesUnresponsiveLastPipelineNode(t *testing.T) {
	runOnVirtualTime(t, func(t *testing.T) {
		nodes := []*testDataNode{startDataNodeWithShortTimeout(t), startDataNodeWithShortTimeout(t)}
		q := newWriteRequest(newBlockWithUniqueID(), datatransfer.StageSetupCreate, nodes)
		q.Targets = append(q.Targets, startFakeMirror(t, func(c *datatransfer.Conn) {
			sendSuccessResponse(c)
			discardPackets(c)
		}))
		p := openPipeline(t, q, nodes)
		sendHeartbeatPackets(t, p)
		p.sendPacket([]byte("x"), datatransfer.Header{})
		require.Equal(t, 2, waitForAck(p, 0).FirstFailedNode())

		q = newWriteRequest(newBlockWithUniqueID(), datatransfer.StageSetupCreate, nodes)
		mirror := startFakeMirror(t, discardPackets)
		q.Targets = append(q.Targets, mirror)
		resp, err := dialDataNode(t, nodes[0]).Call(q)
		require.NoError(t, err)
		require.Equal(t, transferAddr(&mirror.Node), resp.FirstBadLink)
	})
}

// A downstream node's out-of-band ack reaches the writer, and the regular acks stay in order.
func TestOutOfBandAckReachesWriter(t *testing.T) {
	runOnVirtualTime(t, func(t *testing.T) {
		n := startDataNodeWithShortTimeout(t)
		q := newWriteRequest(newBlockWithUniqueID(), datatransfer.StageSetupCreate, []*testDataNode{n})
		q.Targets = []protocol.Target{startFakeMirror(t, func(c *datatransfer.Conn) {
			sendSuccessResponse(c)
			b := datatransfer.AppendAck(nil, &datatransfer.Ack{Seqno: datatransfer.OOBSeqno, Replies: []datatransfer.Status{datatransfer.StatusRestart}})
			_, _ = c.Write(datatransfer.AppendAck(b, &datatransfer.Ack{Seqno: 0, Replies: []datatransfer.Status{0}}))
			discardPackets(c)
		})}
		p := openPipeline(t, q, []*testDataNode{n})
		p.sendPacket([]byte("x"), datatransfer.Header{})
		a := p.readAck()
		require.Equal(t, datatransfer.OOBSeqno, a.Seqno)
		require.Equal(t, []datatransfer.Status{datatransfer.StatusSuccess, datatransfer.StatusRestart}, a.Replies)
		a = p.readAck()
		require.Equal(t, int64(0), a.Seqno)
		require.True(t, a.AllSuccess())
	})
}

// An idle writer is disconnected, and its replica is kept for recovery.
func TestIdleWriterTimesOut(t *testing.T) {
	runOnVirtualTime(t, func(t *testing.T) {
		n := startDataNodeWithShortTimeout(t)
		b := newBlockWithUniqueID()
		p := openPipeline(t, newWriteRequest(b, datatransfer.StageSetupCreate, []*testDataNode{n}), []*testDataNode{n})
		p.sendAndAwaitAck(make([]byte, 700))
		var a datatransfer.Ack
		require.Error(t, p.c.ReadAck(&a))
		require.Equal(t, int64(700), visibleLength(t, n, b))
		r, ok := findReplica(n.state.store, b.ID)
		require.True(t, ok)
		require.Equal(t, dfs.ReplicaRBW, r.State)
	})
}

// A shutdown cancels dials and closes connections in any order, so a DataNode may still reach its
// writer after it has cut itself off from a healthy mirror.
func TestStoppingDataNodeDoesNotBlameMirror(t *testing.T) {
	for name, check := range map[string]func(*testing.T, *datatransfer.WriteRequest, []*testDataNode){
		"setup": func(t *testing.T, q *datatransfer.WriteRequest, nodes []*testDataNode) {
			q.Targets = []protocol.Target{startFakeMirror(t, func(*datatransfer.Conn) {
				nodes[0].cancel(context.Canceled)
			})}
			resp, err := dialDataNode(t, nodes[0]).Call(q)
			require.NoError(t, err)
			require.Equal(t, nodes[0].ID().TransferAddr(), resp.FirstBadLink)
		},
		"streaming": func(t *testing.T, q *datatransfer.WriteRequest, nodes []*testDataNode) {
			q.Targets = []protocol.Target{startFakeMirror(t, func(c *datatransfer.Conn) {
				sendSuccessResponse(c)
				_ = c.ReadPacket(new(datatransfer.Packet)) // only its arrival matters
				nodes[0].cancel(context.Canceled)
			})}
			p := openPipeline(t, q, nodes)
			p.sendPacket([]byte("x"), datatransfer.Header{})
			var ack datatransfer.Ack
			require.Error(t, p.c.ReadAck(&ack), "an ack would blame the mirror")
		},
	} {
		t.Run(name, func(t *testing.T) {
			runOnVirtualTime(t, func(t *testing.T) {
				_, nodes := startCluster(t, 1)
				q := newWriteRequest(newBlockWithUniqueID(), datatransfer.StageSetupCreate, nodes)
				check(t, q, nodes)
			})
		})
	}
}
