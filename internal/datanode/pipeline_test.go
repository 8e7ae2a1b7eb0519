package datanode

import (
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/datatransfer"
)

func TestPipelineWritesToEveryNode(t *testing.T) {
	nn, nodes := startCluster(t, 3)
	for replicas := 1; replicas <= 3; replicas++ {
		for _, size := range []int{0, 1, 511, 512, 513, 64512, 64513, 1_000_000} {
			t.Run(fmt.Sprintf("%d nodes, %d bytes", replicas, size), func(t *testing.T) {
				data := randomBytes(size, uint64(size))
				b := writeBlock(t, newBlockWithUniqueID(), data, nodes[:replicas])
				nn.waitUntil(t, "RECEIVED from all", func() bool { return nn.countReceivedReportsLocked(b) == replicas })
				for _, n := range nodes[:replicas] {
					requireBlockData(t, n, b, data)
				}
				for _, n := range nodes[replicas:] {
					_, err := tryReadBlock(t, n, b, 0, int64(size), false)
					require.Error(t, err)
				}
			})
		}
	}
}

// The last ack guarantees durability: a power failure right after it loses nothing.
func TestReplicaIsDurableBeforeLastAck(t *testing.T) {
	nn := startFakeNameNode(t, "127.0.0.1:0")
	cfg := newTestDataNodeConfig(nil, nn.addr)
	mem := newMemFS()
	cfg.FS = mem
	n := startTestDataNode(t, cfg)
	data := randomBytes(100_000, 1)
	b := writeBlock(t, newBlockWithUniqueID(), data, []*testDataNode{n})
	for _, choice := range mem.Choices(8, 1) {
		cfg.FS = mem.CrashClone(choice)
		after := startTestDataNode(t, cfg)
		requireBlockData(t, after, b, data)
		require.NoError(t, after.Close())
	}
}

// An acknowledged packet with syncBlock survives a power failure, even if it ends mid-chunk.
func TestSyncPacketIsDurableBeforeAck(t *testing.T) {
	nn := startFakeNameNode(t, "127.0.0.1:0")
	cfg := newTestDataNodeConfig(nil, nn.addr)
	mem := newMemFS()
	cfg.FS = mem
	n := startTestDataNode(t, cfg)
	data := randomBytes(1300, 1)
	b := newBlockWithUniqueID()
	p := openPipeline(t, newWriteRequest(b, datatransfer.StageSetupCreate, []*testDataNode{n}), []*testDataNode{n})
	p.sendPacket(data, datatransfer.Header{Sync: true})
	require.True(t, p.readAck().AllSuccess())
	for _, choice := range mem.Choices(8, 1) {
		cfg.FS = mem.CrashClone(choice)
		after := startTestDataNode(t, cfg)
		r, ok := findReplica(after.state.store, b.ID)
		require.True(t, ok)
		require.GreaterOrEqual(t, r.Block.Length, int64(len(data)))
		require.Equal(t, dfs.ReplicaRWR, r.State)
		require.NoError(t, after.Close())
	}
}

func TestReadsReturnRequestedRanges(t *testing.T) {
	_, nodes := startCluster(t, 1)
	data := randomBytes(300_000, 9)
	b := writeBlock(t, newBlockWithUniqueID(), data, nodes)
	size := int64(len(data))
	for _, noChecksums := range []bool{false, true} {
		c := dialDataNode(t, nodes[0])
		for _, r := range []struct{ off, n int64 }{{0, size}, {0, 1}, {1, 1}, {511, 2}, {512, 512}, {65535, 2}, {100, 150_000}, {size - 1, 1}, {size, 0}, {0, 0}} {
			got, err := readBlockOnConn(c, b, r.off, r.n, noChecksums)
			require.NoError(t, err, "%+v", r)
			require.True(t, string(data[r.off:r.off+r.n]) == string(got), "%+v", r)
		}
	}
	c := dialDataNode(t, nodes[0])
	for _, r := range []struct{ off, n int64 }{{0, size + 1}, {size + 1, 0}, {-1, 1}, {0, -5}, {1 << 62, 1 << 62}} {
		_, err := readBlockOnConn(c, b, r.off, r.n, false)
		require.Error(t, err, "%+v", r)
	}
	got, err := readBlockOnConn(c, b, 0, 10, false)
	require.NoError(t, err, "an error answer leaves the connection usable")
	require.Equal(t, data[:10], got)

	newer := b
	newer.GenStamp++
	_, err = readBlockOnConn(c, newer, 0, 10, false)
	require.Error(t, err, "a stale replica must not be served")
	older := b
	older.GenStamp--
	_, err = readBlockOnConn(c, older, 0, 10, false)
	require.NoError(t, err, "a reader that missed a recovery is served")
	_, err = c.StartRead(&datatransfer.ReadRequest{Block: datatransfer.BlockRef{PoolID: "BP-other", Block: b}, Length: 1})
	require.ErrorContains(t, err, "BP-other")
}

// The DataNode keeps serving when clients disconnect in the middle of a read.
func TestKeepsServingWhenReadersDisconnect(t *testing.T) {
	_, nodes := startCluster(t, 1)
	data := randomBytes(4_000_000, 9)
	b := writeBlock(t, newBlockWithUniqueID(), data, nodes)
	for range 10 {
		c := dialDataNode(t, nodes[0])
		br, err := c.StartRead(&datatransfer.ReadRequest{Block: datatransfer.BlockRef{PoolID: testCluster.PoolID, Block: b}, Length: int64(len(data))})
		require.NoError(t, err)
		_, err = br.Next()
		require.NoError(t, err)
		require.NoError(t, c.Close())
	}
	requireBlockData(t, nodes[0], b, data)
}

// After a flush, readers on every DataNode see exactly the acknowledged bytes.
func TestFlushedBytesAreVisibleToReaders(t *testing.T) {
	nn, nodes := startCluster(t, 3)
	b := newBlockWithUniqueID()
	p := openPipeline(t, newWriteRequest(b, datatransfer.StageSetupCreate, nodes), nodes)
	nn.waitUntil(t, "RECEIVING from all", func() bool { return len(nn.events) == 3 && nn.events[0].Kind == protocol.EventReceiving })
	data := randomBytes(5000, 3)
	for _, end := range []int64{1, 512, 700, 701, 5000} {
		// Like the Go client, send only new bytes with their own CRCs, split at chunk boundaries.
		for p.off < end {
			n := min(end, p.off/512*512+512)
			if p.off%512 == 0 {
				n = end
			}
			p.sendAndAwaitAck(data[p.off:n])
		}
		for _, n := range nodes {
			require.Equal(t, end, visibleLength(t, n, b))
			got, err := tryReadBlock(t, n, b, 0, end, false)
			require.NoError(t, err)
			require.True(t, string(data[:end]) == string(got))
			got, err = tryReadBlock(t, n, b, end-1, 1, true)
			require.NoError(t, err)
			require.Equal(t, data[end-1:end], got)
			_, err = tryReadBlock(t, n, b, 0, end+1, false)
			require.Error(t, err)
		}
	}
	p.finishBlock()
}

// A read of bytes that are still being written waits until they arrive.
func TestReadWaitsForBytesBeingWritten(t *testing.T) {
	nn := startFakeNameNode(t, "127.0.0.1:0")
	cfg := newTestDataNodeConfig(newMemFS(), nn.addr)
	cfg.Timeouts.Visible = waitTimeout
	nodes := []*testDataNode{startTestDataNode(t, cfg)}
	b := newBlockWithUniqueID()
	p := openPipeline(t, newWriteRequest(b, datatransfer.StageSetupCreate, nodes), nodes)
	p.sendAndAwaitAck([]byte("early"))
	type readResult struct {
		data []byte
		err  error
	}
	got := make(chan readResult, 1)
	c := dialDataNode(t, nodes[0])
	go func() {
		data, err := readBlockOnConn(c, b, 0, 9, false)
		got <- readResult{data, err}
	}()
	p.sendAndAwaitAck([]byte("late"))
	a := <-got
	require.NoError(t, a.err)
	require.Equal(t, "earlylate", string(a.data))
	p.finishBlock()
}

// After a flush in mid-chunk, the Java client resends from the last chunk boundary.
func TestWriterMayResendPartialChunk(t *testing.T) {
	_, nodes := startCluster(t, 2)
	b := newBlockWithUniqueID()
	data := randomBytes(3000, 4)
	p := openPipeline(t, newWriteRequest(b, datatransfer.StageSetupCreate, nodes), nodes)
	p.sendAndAwaitAck(data[:700])
	p.off = 512
	p.sendAndAwaitAck(data[512:1500])
	p.off = 1024
	p.sendAndAwaitAck(data[1024:])
	p.finishBlock()
	b.Length = 3000
	for _, n := range nodes {
		requireBlockData(t, n, b, data)
	}
}

func TestInvalidPacketsAreRejected(t *testing.T) {
	_, nodes := startCluster(t, 1)
	for name, send := range map[string]func(*testPipeline){
		"beyond the end": func(p *testPipeline) {
			p.off = 2000
			p.sendPacket([]byte("x"), datatransfer.Header{})
		},
		"unaligned over a chunk": func(p *testPipeline) {
			p.off = 700
			p.sendPacket(make([]byte, 400), datatransfer.Header{})
		},
		"garbage": func(p *testPipeline) {
			_, err := p.c.Write([]byte("GET / HTTP/1.1\r\nHost: datanode\r\n\r\n"))
			require.NoError(p.t, err)
		},
		"huge": func(p *testPipeline) {
			_, err := p.c.Write([]byte{0x7f, 0xff, 0xff, 0xff, 0, 25})
			require.NoError(p.t, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBlockWithUniqueID()
			p := openPipeline(t, newWriteRequest(b, datatransfer.StageSetupCreate, nodes), nodes)
			p.sendAndAwaitAck(make([]byte, 700))
			send(p)
			var a datatransfer.Ack
			require.Error(t, p.c.ReadAck(&a))
			require.Equal(t, int64(700), visibleLength(t, nodes[0], b), "what was acknowledged stays")
		})
	}
	data := randomBytes(1000, 1)
	requireBlockData(t, nodes[0], writeBlock(t, newBlockWithUniqueID(), data, nodes), data)
}

// The first node rejects a corrupt packet and sends the error before it closes the connection. No
// node stores the packet.
func TestPacketWithBadChecksumIsRejected(t *testing.T) {
	for replicas := 1; replicas <= 3; replicas++ {
		_, nodes := startCluster(t, replicas)
		b := newBlockWithUniqueID()
		p := openPipeline(t, newWriteRequest(b, datatransfer.StageSetupCreate, nodes), nodes)
		p.sendAndAwaitAck(make([]byte, 1024))
		raw := datatransfer.DefaultChecksum.AppendDataPacket(nil, &datatransfer.Header{Offset: 1024, Seqno: 1}, make([]byte, 1024))
		raw[len(raw)-1] ^= 1
		_, err := p.c.Write(raw)
		require.NoError(t, err)
		a := p.readAck()
		require.Equal(t, int64(1), a.Seqno)
		require.Equal(t, datatransfer.StatusErrorChecksum, a.Replies[0])
		require.Equal(t, 0, a.FirstFailedNode())
		_, err = p.c.ReadClientReadStatus()
		require.ErrorIs(t, err, io.EOF)
		for _, n := range nodes {
			r, ok := findReplica(n.state.store, b.ID)
			require.True(t, ok)
			require.Equal(t, int64(1024), r.Block.Length)
		}
	}
}

func TestHeartbeatAndEmptySyncPacketsAreAcked(t *testing.T) {
	_, nodes := startCluster(t, 3)
	b := newBlockWithUniqueID()
	p := openPipeline(t, newWriteRequest(b, datatransfer.StageSetupCreate, nodes), nodes)
	p.seqno = 1 // the Go client starts sequence numbers at 1
	for range 3 {
		raw, _, _ := datatransfer.AppendPacket(nil, &datatransfer.Header{Seqno: datatransfer.HeartbeatSeqno}, 0)
		_, err := p.c.Write(raw)
		require.NoError(t, err)
		a := p.readAck()
		require.Equal(t, datatransfer.HeartbeatSeqno, a.Seqno)
		require.Len(t, a.Replies, 3)
		require.True(t, a.AllSuccess())
		p.sendAndAwaitAck([]byte("data"))
		p.off = p.off / 512 * 512
		p.sendPacket([]byte("data"), datatransfer.Header{Sync: true})
		require.True(t, p.readAck().AllSuccess())
		p.sendPacket(nil, datatransfer.Header{Sync: true})
		require.True(t, p.readAck().AllSuccess())
		p.off = 0
	}
	p.off = 4
	p.finishBlock()
	b.Length = 4
	requireBlockData(t, nodes[2], b, []byte("data"))
}

// Packets are acknowledged in order when the writer sends many without waiting for acks.
func TestPipelinedPacketsAreAckedInOrder(t *testing.T) {
	_, nodes := startCluster(t, 3)
	b := newBlockWithUniqueID()
	data := randomBytes(6_000_000, 5)
	p := openPipeline(t, newWriteRequest(b, datatransfer.StageSetupCreate, nodes), nodes)
	var stream []byte
	count := int64(0)
	for off := 0; off < len(data); off += 12_800 {
		h := datatransfer.Header{Offset: int64(off), Seqno: count, Sync: count%100 == 7}
		stream = datatransfer.DefaultChecksum.AppendDataPacket(stream, &h, data[off:min(off+12_800, len(data))])
		count++
	}
	stream, _, _ = datatransfer.AppendPacket(stream, &datatransfer.Header{Offset: int64(len(data)), Seqno: count, Last: true}, 0)
	sent := make(chan error, 1)
	go func() {
		_, err := p.c.Write(stream)
		sent <- err
	}()
	for i := range count + 1 {
		a := p.readAck()
		require.Equal(t, i, a.Seqno)
		require.Len(t, a.Replies, 3)
		require.True(t, a.AllSuccess())
	}
	require.NoError(t, <-sent)
	b.Length = int64(len(data))
	for _, n := range nodes {
		requireBlockData(t, n, b, data)
	}
}

// Pipeline setup reports the IP and port of an unreachable node at any position.
func TestFirstBadLinkIdentifiesFailedNode(t *testing.T) {
	_, nodes := startCluster(t, 3)
	for bad := 1; bad < 3; bad++ {
		q := newWriteRequest(newBlockWithUniqueID(), datatransfer.StageSetupCreate, nodes)
		q.Targets[bad-1].Node.XferPort = 1
		q.Targets[bad-1].Node.Host = "a.name"
		resp, err := dialDataNode(t, nodes[0]).Call(q)
		require.NoError(t, err)
		require.Equal(t, datatransfer.StatusError, resp.Status)
		require.Equal(t, "127.0.0.1:1", resp.FirstBadLink)
		require.NotEmpty(t, resp.Message)
		for _, n := range nodes[:bad] {
			require.Eventually(t, func() bool {
				_, ok := findReplica(n.state.store, q.Block.ID)
				return !ok
			}, waitTimeout, time.Millisecond,
				"nothing of the pipeline stays")
		}
	}
	// When a downstream DataNode rejects a write, its upstream node reports it as the first bad
	// link.
	b := writeBlock(t, newBlockWithUniqueID(), []byte("x"), nodes[1:2])
	q := newWriteRequest(b, datatransfer.StageSetupCreate, nodes)
	resp, err := dialDataNode(t, nodes[0]).Call(q)
	require.NoError(t, err)
	require.Equal(t, transferAddr(&q.Targets[0].Node), resp.FirstBadLink)
	resp, err = dialDataNode(t, nodes[1]).Call(newWriteRequest(b, datatransfer.StageSetupCreate, nodes[1:]))
	require.NoError(t, err)
	require.Error(t, resp.Err())
	require.Empty(t, resp.FirstBadLink)
}

func TestWriteWithNonDefaultChecksums(t *testing.T) {
	_, nodes := startCluster(t, 2)
	for _, sum := range []datatransfer.Checksum{{Type: dfs.ChecksumCRC32, BytesPer: 512},
		{Type: dfs.ChecksumCRC32C, BytesPer: 4096}, {Type: dfs.ChecksumNull, BytesPer: 512}} {
		b := newBlockWithUniqueID()
		q := newWriteRequest(b, datatransfer.StageSetupCreate, nodes)
		q.Checksum = sum
		p := openPipeline(t, q, nodes)
		data := randomBytes(70_000, 6)
		_, err := p.c.Write(sum.AppendDataPacket(nil, &datatransfer.Header{}, data))
		require.NoError(t, err)
		require.True(t, p.readAck().AllSuccess())
		p.off, p.seqno = 70_000, 1
		p.finishBlock()
		b.Length = 70_000
		for _, n := range nodes {
			requireBlockData(t, n, b, data)
			got, err := tryReadBlock(t, n, b, 69_999, 1, true)
			require.NoError(t, err)
			require.Equal(t, data[69_999:], got)
		}
	}
}

// A client with 1024-byte checksum chunks appends to a block with 512-byte chunks. The client's
// first packet ends at a 1024-byte boundary.
func TestAppendWithLargerChecksumChunkSize(t *testing.T) {
	_, nodes := startCluster(t, 2)
	data := randomBytes(4000, 6)
	b := writeBlock(t, newBlockWithUniqueID(), data[:278], nodes)
	q := newWriteRequest(b, datatransfer.StageSetupAppend, nodes)
	q.NewStamp, q.MinBytes = b.GenStamp+1, b.Length
	q.Checksum = datatransfer.Checksum{Type: dfs.ChecksumCRC32C, BytesPer: 1024}
	p := openPipeline(t, q, nodes)
	p.off = b.Length
	for _, end := range []int64{1024, 3000, 3072, 4000} {
		h := datatransfer.Header{Offset: p.off, Seqno: p.seqno}
		_, err := p.c.Write(q.Checksum.AppendDataPacket(nil, &h, data[p.off:end]))
		require.NoError(t, err)
		require.True(t, p.readAck().AllSuccess())
		p.off, p.seqno = end, p.seqno+1
	}
	p.finishBlock()
	b.GenStamp, b.Length = q.NewStamp, int64(len(data))
	for _, n := range nodes {
		requireBlockData(t, n, b, data)
	}
}

// The HDFS client sends no checksums for a LAZY_PERSIST file with one replica, so the DataNode
// computes them. From any other writer such packets are rejected.
func TestOnlyLazyPersistMayOmitChecksums(t *testing.T) {
	for _, lazy := range []bool{true, false} {
		_, nodes := startCluster(t, 1)
		data := randomBytes(1300, 3)
		b := newBlockWithUniqueID()
		q := newWriteRequest(b, datatransfer.StageSetupCreate, nodes)
		q.LazyPersist = lazy
		p := openPipeline(t, q, nodes)
		for len(data) > int(p.off) {
			part := data[p.off:min(int(p.off)+1024, len(data))]
			h := datatransfer.Header{Offset: p.off, Seqno: p.seqno, Length: int32(len(part))}
			raw, _, payload := datatransfer.AppendPacket(nil, &h, 0)
			copy(payload, part)
			_, err := p.c.Write(raw)
			require.NoError(t, err)
			p.off, p.seqno = p.off+int64(len(part)), p.seqno+1
			if a := p.readAck(); !lazy {
				require.Equal(t, datatransfer.StatusErrorChecksum, a.Replies[0])
				break
			}
		}
		if lazy {
			p.finishBlock()
			b.Length = int64(len(data))
			requireBlockData(t, nodes[0], b, data)
		}
	}
}

// Packets that arrive together are stored as one batch. Any of them can request the sync.
func TestSyncPacketInABatchIsDurableBeforeAck(t *testing.T) {
	const packets, size = 3, 512
	_, nodes := startCluster(t, 2)
	for synced := range int64(packets) {
		b := newBlockWithUniqueID()
		p := openPipeline(t, newWriteRequest(b, datatransfer.StageSetupCreate, nodes), nodes)
		var batch []byte
		for i := range int64(packets) {
			h := datatransfer.Header{Offset: i * size, Seqno: i, Sync: i == synced}
			batch = datatransfer.DefaultChecksum.AppendDataPacket(batch, &h, randomBytes(size, 1))
		}
		_, err := p.c.Write(batch)
		require.NoError(t, err)
		for range synced + 1 {
			require.True(t, p.readAck().AllSuccess())
		}
		for _, n := range nodes {
			r, _ := n.cloneAfterPowerFailure(t).state.store.Lookup(b.ID)
			require.GreaterOrEqual(t, r.Block.Length, (synced+1)*size)
		}
	}
}
