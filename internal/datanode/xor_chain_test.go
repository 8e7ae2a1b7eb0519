package datanode

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/datanode/reconstruct"
	"redoubt/internal/emulate/slowfs"
	"redoubt/internal/emulate/slownet"
	"redoubt/internal/protocol"
	"redoubt/internal/test/long"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/datatransfer"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/raid"
)

// In an XOR chain, where each DataNode XORs its block into a stream and forwards it, a DataNode
// receives only one stream, regardless of the number of data blocks.
func TestEachXORChainNodeReceivesOneStream(t *testing.T) {
	g := newParityGroupWithLostBlock(t, 1, []datatransfer.Checksum{ieee512, ieee512, odd1000}, 900_000, 900_000, 700_000, 900_000, 900_001)
	p := g.parityNode()
	got, err := tryReadBlock(t, p, g.blocks[1], 100_000, 800_000, false)
	require.NoError(t, err)
	require.Equal(t, string(g.data[1][100_000:]), string(got))
	links := 0.0
	for i, n := range g.nodes {
		in := counterValue(&n.parity.Counters().RemoteBytes)
		require.LessOrEqual(t, in, 801_000.0, "node %d", i)
		links += counterValue(&n.parity.Counters().ChainLinks)
		require.Zero(t, counterValue(&n.parity.Counters().BrokenChains))
	}
	require.EqualValues(t, 3, links,
		"members 0, 2 and 3 are links; member 3 reads member 4 directly")
	require.EqualValues(t, 800_160, counterValue(&p.parity.Counters().DegradedBytes), "from the start of the chunk")
	require.EqualValues(t, 1, counterValue(&p.parity.Counters().Degraded))
}

// Reconstruction along a chain of DataNodes, each of which XORs in its own block, works for a
// parity group of the maximum size with every block on a different DataNode.
func TestXORChainOfMaximumLength(t *testing.T) {
	long.SkipIfSampling(t)
	lengths := make([]int, raid.MaxData)
	for i := range lengths {
		lengths[i] = 300_000 + 1000*i
	}
	g := newParityGroupWithLostBlock(t, 7, nil, lengths...)
	requireBlockData(t, g.parityNode(), g.blocks[7], g.data[7])
	require.Empty(t, g.runCommandOnDataNode(g.parityNode(), g.newReconstructCommand(7)).Err)
	requireBlockData(t, g.parityNode(), g.blocks[7], g.data[7])
	for i, n := range g.nodes {
		require.Zero(t, counterValue(&n.parity.Counters().BrokenChains))
		require.LessOrEqual(t, counterValue(&n.parity.Counters().RemoteBytes), 2*307_000.0, "node %d", i)
	}
}

// A block is reconstructed along a chain of DataNodes, each of which XORs in its own block. If one
// of them is down, or its replica is missing or corrupt, the remaining source blocks are read
// directly.
func TestBrokenXORChainFallsBackToDirectReads(t *testing.T) {
	long.SkipIfSampling(t)
	const n = 2_000_000
	for _, c := range []struct {
		name        string
		injectFault func(t *testing.T, g *testParityGroup)
		fails       bool
		chainIntact bool
	}{
		{"a member has moved", func(t *testing.T, g *testParityGroup) {
			g.writeBlock(g.blocks[2], g.data[2], datatransfer.DefaultChecksum, g.nodes[1])
			g.removeReplicas(g.nodes[2], g.blocks[2])
			g.nn.updateStateAndWakeWaiters(func() {
				s := g.nn.sources[g.blocks[1].ID].Sources
				s[1].Targets = append(s[1].Targets, commandTargetForNode(g.nodes[1]))
			})
		}, false, true},
		{"down, and there is another", func(t *testing.T, g *testParityGroup) {
			g.writeBlock(g.blocks[3], g.data[3], datatransfer.DefaultChecksum, g.nodes[1])
			require.NoError(t, g.nodes[3].Close())
			g.nn.updateStateAndWakeWaiters(func() {
				s := g.nn.sources[g.blocks[1].ID].Sources
				s[2].Targets = append(s[2].Targets, commandTargetForNode(g.nodes[1]))
				s[1], s[2] = s[2], s[1]
			})
		}, false, false},
		{"damaged", func(t *testing.T, g *testParityGroup) { corruptReplica(t, g.nodes[2].fs, g.blocks[2].ID, n-5) }, true, false},
		{"down", func(t *testing.T, g *testParityGroup) { require.NoError(t, g.nodes[3].Close()) }, true, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			g := newParityGroupWithLostBlock(t, 1, nil, n, n, n, n)
			c.injectFault(t, g)
			got, err := tryReadBlock(t, g.parityNode(), g.blocks[1], 0, n, false)
			if c.fails {
				require.Error(t, err)
				require.Equal(t, string(g.data[1][:len(got)]), string(got))
			} else {
				require.NoError(t, err)
				require.Equal(t, string(g.data[1]), string(got))
			}
			require.Equal(t, c.chainIntact, counterValue(&g.parityNode().parity.Counters().BrokenChains) == 0)
			waitForDegradedReadsToEnd(t, g.parityNode())
		})
	}
}

// connBreaker is a dialer that breaks one connection after it has delivered a given number of
// bytes.
type connBreaker struct {
	after  atomic.Int64 // bytes until the connection breaks; negative means never
	breaks atomic.Int64
}

type breakingConn struct {
	net.Conn
	c    *connBreaker
	read int64
}

func (c *breakingConn) Read(b []byte) (int, error) {
	if limit := c.c.after.Load(); limit >= 0 {
		if c.read >= limit && c.c.after.CompareAndSwap(limit, -1) {
			c.c.breaks.Add(1)
			_ = c.Conn.Close()
			return 0, errors.New("cut")
		}
		b = b[:max(1, min(int64(len(b)), limit-c.read))]
	}
	n, err := c.Conn.Read(b)
	c.read += int64(n)
	return n, err
}

func (c *connBreaker) dial(ctx context.Context, addr string) (net.Conn, error) {
	var d net.Dialer
	nc, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	return &breakingConn{Conn: nc, c: c}, nil
}

// If the connection to a source DataNode breaks at any packet, reconstruction and degraded reads
// resume at that offset, whether the sources are read directly or through a chain of DataNodes.
func TestReconstructionSurvivesSourceFailure(t *testing.T) {
	const n = 300_000 // a block of this length is sent in five packets
	nn, nodes := startCluster(t, 4)
	cut := &connBreaker{}
	cut.after.Store(-1)
	cfg := newTestDataNodeConfig(newMemFS(), nn.addr)
	cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		if addr == nn.addr { // a heartbeat must not use up the break
			return hadooprpc.DialTCP(ctx, addr)
		}
		return cut.dial(ctx, addr)
	}
	p := startTestDataNode(t, cfg)
	g := newTestParityGroup(t, nn, append(nodes, p), nil, n, n, n, n)
	g.encodeParity()
	g.removeDataReplicasFromParityNode()
	g.setReconstructionSources(0)
	for _, length := range []int64{n, reconstruct.MinChainLength - 1} {
		for at := int64(0); at < length+5000; at += 33_000 {
			before := cut.breaks.Load()
			cut.after.Store(at)
			got, err := tryReadBlock(t, p, g.blocks[0], 0, length, false)
			cut.after.Store(-1)
			if cut.breaks.Load() == before {
				continue
			}
			// If a source DataNode fails before sending any data, the read is not retried and
			// returns an error.
			if err != nil {
				require.Less(t, at, int64(64<<10), "cut at %d of %d", at, length)
				continue
			}
			require.Equal(t, string(g.data[0][:length]), string(got), "cut at %d of %d", at, length)
		}
	}
	require.Greater(t, cut.breaks.Load(), int64(10))
	for at := int64(70_000); at < n; at += 66_000 {
		cut.after.Store(at)
		done := g.runCommandOnDataNode(p, g.newReconstructCommand(0))
		require.Empty(t, done.Err, "cut at %d", at)
		requireBlockData(t, p, g.blocks[0], g.data[0])
		g.removeReplicas(p, g.blocks[0])
	}
	waitForDegradedReadsToEnd(t, p)
}

func TestInvalidXORChainRequestsAreRejected(t *testing.T) {
	nn, nodes := startCluster(t, 1)
	b := writeBlock(t, newBlockWithUniqueID(), randomBytes(1000, 1), nodes)
	good := protocol.BlockSource{Block: b, Targets: []protocol.Target{commandTargetForNode(nodes[0])}}
	elsewhere := protocol.BlockSource{Block: b, Targets: []protocol.Target{{Node: dfs.DataNodeID{UUID: "x"}}}}
	ask := func(req control.ChainRequest) error {
		body, err := control.AppendXORChainRequest(nil, &req)
		require.NoError(t, err)
		_, err = dialDataNode(t, nodes[0]).StartCustomRead(body, req.Offset, req.End-req.Offset)
		return err
	}
	pool := testCluster.PoolID
	require.NoError(t, ask(control.ChainRequest{PoolID: pool, End: 1000, Sources: []protocol.BlockSource{good}}))
	require.NoError(t, ask(control.ChainRequest{PoolID: pool, Offset: 900, End: 1000, Sources: []protocol.BlockSource{good}}))
	for text, req := range map[string]control.ChainRequest{
		"0 sources":            {PoolID: pool, End: 10},
		"from 20 to 10":        {PoolID: pool, Offset: 20, End: 10, Sources: []protocol.BlockSource{good}},
		"to 1001":              {PoolID: pool, End: 1001, Sources: []protocol.BlockSource{good}},
		"0 of them local":      {PoolID: pool, End: 10, Sources: []protocol.BlockSource{elsewhere}},
		"unknown block pool":   {PoolID: "other", End: 10, Sources: []protocol.BlockSource{good}},
		"18 sources":           {PoolID: pool, End: 10, Sources: append(make([]protocol.BlockSource, 17), good)},
		"no known location of": {PoolID: pool, End: 10, Sources: []protocol.BlockSource{good, {Block: b}, {Block: b}}},
	} {
		require.ErrorContains(t, ask(req), text)
	}
	_, err := dialDataNode(t, nodes[0]).StartCustomRead([]byte{9, 0}, 0, 10)
	require.ErrorContains(t, err, "unsupported version")
	_ = nn
}

// startThrottledNodes starts n DataNodes on emulated disks and links, which run at full speed until
// startThrottling limits them to bytesPerSecond.
func startThrottledNodes(tb testing.TB, n int, bytesPerSecond int64) (nn *fakeNameNode, nodes []*testDataNode, links *slownet.Net, startThrottling func()) {
	nn = startFakeNameNode(tb, "127.0.0.1:0")
	links = &slownet.Net{Under: currentDialer()}
	startThrottling = func() {}
	for i := range n {
		disks := map[string]*slowfs.Disk{"/d1": slowfs.NewDisk(0, 0)}
		link := links.AddNode(fmt.Sprint(i), 0, 0)
		cfg := newTestDataNodeConfig(slowfs.New(newMemFS(), disks), nn.addr)
		cfg.Volumes = []blockstore.VolumeConfig{{Dir: "/d1"}}
		cfg.Dial = link.Dial
		transfer, err := listenOn("127.0.0.1:0")
		require.NoError(tb, err)
		nodes = append(nodes, startDataNodeOnListener(tb, cfg, link.WrapListener(transfer)))
		others := startThrottling
		startThrottling = func() {
			others()
			disks["/d1"].SetLimits(bytesPerSecond, time.Millisecond)
			link.SetLimits(bytesPerSecond, 100*time.Microsecond)
		}
	}
	return nn, nodes, links, startThrottling
}

// newThrottledParityGroup encodes a parity group of k data blocks on throttled disks and links. It
// returns functions that time a normal read, a degraded read and a reconstruction.
func newThrottledParityGroup(
	tb testing.TB,
	k int,
	bytesPerSecond int64,
	blockSize int,
) (timeRead, timeDegradedRead func() time.Duration, timeReconstruction func() time.Duration) {
	nn, nodes, links, slow := startThrottledNodes(tb, k+2, bytesPerSecond)
	defer slow()
	client := links.AddNode("client", 0, 100*time.Microsecond)
	g := &testParityGroup{t: tb, nn: nn, nodes: nodes}
	reply := &control.SourcesReply{Block: newBlockWithUniqueID()}
	reply.Block.Length = int64(blockSize)
	// Store k source blocks. The last one is the parity block, on the DataNode that reconstructs.
	for i := range k {
		b := storeFinalizedReplica(tb, nodes[i], newBlockWithUniqueID(), randomBytes(blockSize, uint64(i)))
		reply.Sources = append(reply.Sources, protocol.BlockSource{Block: b, Targets: []protocol.Target{commandTargetForNode(nodes[i])}})
	}
	p := nodes[k-1]
	nn.updateStateAndWakeWaiters(func() { nn.sources[reply.Block.ID] = reply })
	read := func(n *testDataNode, b dfs.Block) func() time.Duration {
		return func() time.Duration {
			start := time.Now()
			nc, err := client.Dial(tb.Context(), n.TransferAddr().String())
			require.NoError(tb, err)
			require.NoError(tb, readAndDiscardBlockOnConn(nc, b))
			return time.Since(start)
		}
	}
	timeReconstruction = func() time.Duration {
		at := nodes[k+1]
		cmd := protocol.Command{Kind: protocol.CmdReconstruct, Block: reply.Block, Sources: reply.Sources}
		start := time.Now()
		_, err := at.parity.EncodeOrReconstructBlock(tb.Context(), cmd, true)
		require.NoError(tb, err)
		took := time.Since(start)
		g.removeReplicas(at, reply.Block)
		return took
	}
	return read(nodes[0], reply.Sources[0].Block), read(p, reply.Block), timeReconstruction
}

// With equally fast disks and links, a degraded read is nearly as fast as a normal read, and a
// reconstruction nearly as fast as a block copy. Without an XOR chain they would be k-1 and k times
// slower, for k data blocks.
func TestDegradedReadIsNearlyFullSpeed(t *testing.T) {
	if testing.Short() {
		t.Skip("moves too many bytes for the race detector")
	}
	runOnVirtualTime(t, func(t *testing.T) {
		timeRead, timeDegradedRead, timeReconstruction := newThrottledParityGroup(t, 4, 20e6, 6e6)
		healthy := timeRead()
		require.Less(t, timeDegradedRead(), 2*healthy)
		require.Less(t, timeReconstruction(), 3*healthy)
	})
}

func BenchmarkReconstructionOnThrottledNodes(b *testing.B) {
	for _, c := range []struct {
		k    int
		rate int64
		size int
	}{{2, 40e6, 16e6}, {4, 40e6, 16e6}, {8, 40e6, 16e6}, {4, 8e6, 1 << 20}} {
		healthy, lost, rebuild := newThrottledParityGroup(b, c.k, c.rate, c.size)
		for name, run := range map[string]func() time.Duration{"healthy": healthy, "degraded": lost, "rebuild": rebuild} {
			b.Run(fmt.Sprintf("k=%d/size=%d/%s", c.k, c.size, name), func(b *testing.B) {
				b.SetBytes(int64(c.size))
				for b.Loop() {
					run()
				}
			})
		}
	}
}
