package datanode

import (
	"context"
	"crypto/md5"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/test/long"
	"redoubt/internal/wire/datatransfer"
	"redoubt/raid"
)

const testCell = 64 << 10

// testBlockGroup is a block group on real DataNodes, with internal block i on nodes[i]. The last
// node is a spare.
type testBlockGroup struct {
	*testParityGroup
	protocol.Stripe
}

func smallCellECPolicy(codec string, dataUnits, parityUnits int) dfs.ECPolicy {
	return dfs.ECPolicy{
		ID:       64,
		Name:     dfs.ECPolicyName(codec, dataUnits, parityUnits, testCell),
		Codec:    codec,
		Data:     dataUnits,
		Parity:   parityUnits,
		CellSize: testCell,
	}
}

// encodeBlockGroup stripes and encodes data into internal blocks without storing them.
func encodeBlockGroup(t testing.TB, nn *fakeNameNode, nodes []*testDataNode, p dfs.ECPolicy, data []byte) *testBlockGroup {
	g := &testBlockGroup{
		&testParityGroup{t: t, nn: nn, nodes: nodes, data: make([][]byte, p.TotalUnits())},
		protocol.Stripe{Policy: p, Group: newBlockWithUniqueID()},
	}
	g.Group.ID, g.Group.Length = dfs.StripedBit|g.Group.ID*dfs.MaxBlocksInGroup, int64(len(data))
	for at := 0; at < len(data); at += p.CellSize {
		i := at / p.CellSize % p.Data
		g.data[i] = append(g.data[i], data[at:min(len(data), at+p.CellSize)]...)
	}
	for i := range p.TotalUnits() {
		g.blocks = append(g.blocks, p.InternalBlock(g.Group, i))
		if i >= p.Data {
			g.data[i] = make([]byte, len(g.data[0]))
		}
	}
	code, err := raid.NewCode(p.Codec, p.Data, p.Parity)
	require.NoError(t, err)
	require.NoError(t, code.Encode(g.data))
	return g
}

// storeBlockGroup is like encodeBlockGroup, and stores each internal block on its DataNode.
func storeBlockGroup(t testing.TB, nn *fakeNameNode, nodes []*testDataNode, p dfs.ECPolicy, data []byte) *testBlockGroup {
	g := encodeBlockGroup(t, nn, nodes, p, data)
	for i, b := range g.blocks {
		if b.Length > 0 {
			storeFinalizedReplica(t, nodes[i], b, g.data[i])
		}
	}
	return g
}

// newReconstructCommand returns the command that reconstructs one internal block. The block indexes
// in without are not offered as sources.
func (g *testBlockGroup) newReconstructCommand(index int, without ...int) protocol.Command {
	c := protocol.Command{Kind: protocol.CmdReconstruct, PoolID: testCluster.PoolID, Block: g.blocks[index], Stripe: &g.Stripe}
	for i, b := range g.blocks {
		if i != index && b.Length > 0 && !slices.Contains(without, i) {
			c.Sources = append(c.Sources, protocol.BlockSource{Block: b, Targets: []protocol.Target{commandTargetForNode(g.nodes[i])}})
		}
	}
	return c
}

// replaceInternalBlockData stores other data, with valid checksums, as the internal block at index.
func (g *testBlockGroup) replaceInternalBlockData(index int, data []byte) {
	g.removeReplicas(g.nodes[index], g.blocks[index])
	storeFinalizedReplica(g.t, g.nodes[index], g.blocks[index], data)
}

// dataWithBitFlip returns an internal block's data with one bit flipped.
func (g *testBlockGroup) dataWithBitFlip(blockIndex, offset int) []byte {
	b := slices.Clone(g.data[blockIndex])
	b[offset] ^= 4
	return b
}

// requireBlocksReportedCorrupt waits until exactly the given internal blocks have been reported as
// corrupt.
func (g *testBlockGroup) requireBlocksReportedCorrupt(t *testing.T, blockIndexes ...int) {
	var got []int
	g.nn.waitUntil(t, "reports of bad units", func() bool {
		got = nil
		for _, b := range g.nn.bad {
			if i := b.Block.ID.Index(); b.Block.ID.Group() == g.Group.ID && !slices.Contains(got, i) {
				got = append(got, i)
			}
		}
		return len(got) >= len(blockIndexes)
	})
	require.ElementsMatch(t, blockIndexes, got)
}

func TestEveryInternalBlockIsReconstructed(t *testing.T) {
	long.SkipIfSampling(t)
	nn, nodes := startCluster(t, 15)
	for _, p := range []dfs.ECPolicy{smallCellECPolicy("rs", 3, 2), smallCellECPolicy("rs-legacy", 6, 3),
		smallCellECPolicy("xor", 2, 1), smallCellECPolicy("rs", 10, 4)} {
		// The largest size is big enough for reconstruction to pass partial sums along a chain of
		// DataNodes.
		for _, size := range []int{1, testCell + 700, (4*p.Data+1)*testCell + 700} {
			g := storeBlockGroup(t, nn, nodes, p, randomBytes(size, 3))
			for i, b := range g.blocks {
				if b.Length == 0 || size > 2*testCell && i > 2 && i < p.TotalUnits()-1 {
					continue
				}
				made, err := g.parityNode().parity.EncodeOrReconstructBlock(t.Context(), g.newReconstructCommand(i), false)
				require.NoError(t, err, "unit %d of %d bytes in %s", i, size, &p)
				require.Equal(t, b, made.Replica.Block)
				requireBlockData(t, g.parityNode(), b, g.data[i])
				g.removeReplicas(g.parityNode(), b)
			}
		}
	}
	c := nodes[14].parity.Counters()
	require.Zero(t, c.BrokenChains.Load())
	require.EqualValues(t, 8, c.Striped.Unvalidated.Load(), "only XOR has no further unit")
}

// Reconstructing an internal block, including the check of the result, sends at most one block's
// worth of data to each DataNode. The new block has the same checksum type as its sources.
func TestReconstructInternalBlock(t *testing.T) {
	nn, nodes := startCluster(t, 10)
	g := encodeBlockGroup(t, nn, nodes, smallCellECPolicy("rs", 6, 3), randomBytes(30*testCell+5, 3))
	sum := datatransfer.Checksum{Type: dfs.ChecksumCRC32, BytesPer: 1024}
	for i, b := range g.blocks {
		g.writeBlock(b, g.data[i], sum, nodes[i])
	}
	done := g.runCommandOnDataNode(g.parityNode(), g.newReconstructCommand(0))
	require.Empty(t, done.Err)
	require.Equal(t, g.blocks[0], done.Block)
	require.Equal(t, crc32.Checksum(g.data[0], protocol.Castagnoli), done.CRC)
	for i, n := range nodes {
		require.LessOrEqual(t, n.parity.Counters().RemoteBytes.Load(), g.blocks[0].Length, "node %d", i)
	}
	q := &datatransfer.ChecksumRequest{Block: datatransfer.BlockRef{PoolID: testCluster.PoolID, Block: g.blocks[0]}}
	lost, err := dialDataNode(t, nodes[0]).Call(q)
	require.NoError(t, err)
	rebuilt, err := dialDataNode(t, g.parityNode()).Call(q)
	require.NoError(t, err)
	require.Equal(t, lost, rebuilt)

	require.Equal(t, done, g.runCommandOnDataNode(g.parityNode(), g.newReconstructCommand(0)),
		"a repeated command must have the same result")
	require.Len(t, findReplicaFiles(t, g.parityNode().fs, done.Block.ID), 2,
		"a repeated command must quarantine nothing")
	g.removeReplicas(g.parityNode(), done.Block)
	storeFinalizedReplica(t, g.parityNode(), done.Block, g.dataWithBitFlip(0, 5))
	require.Empty(t, g.runCommandOnDataNode(g.parityNode(), g.newReconstructCommand(0)).Err)
	requireBlockData(t, g.parityNode(), done.Block, g.data[0])
	c := &g.parityNode().parity.Counters().Striped
	require.Equal(t, []int64{3, 0, 0, 3 * done.Block.Length}, []int64{c.Tasks.Load(), c.Failed.Load(), c.Unvalidated.Load(), c.WrittenBytes.Load()})

	g.replaceInternalBlockData(1, g.dataWithBitFlip(1, 5))
	require.Contains(t, g.runCommandOnDataNode(g.parityNode(), g.newReconstructCommand(0, 7, 8)).Err, "not replacing",
		"an unvalidated result must not replace the replica")
	requireBlockData(t, g.parityNode(), done.Block, g.data[0])

	for text, change := range map[string]func(*protocol.Command){
		"is not an internal block of": func(c *protocol.Command) { c.Block.ID += 9 },
		"the source":                  func(c *protocol.Command) { c.Sources[0].Block.ID += 16 },
		"is unknown": func(c *protocol.Command) {
			c.Stripe = &protocol.Stripe{Policy: smallCellECPolicy("lrc", 6, 3), Group: g.Group}
		},
		"6 are needed": func(c *protocol.Command) { c.Sources = append(c.Sources[:5], c.Sources[0]) },
	} {
		c := g.newReconstructCommand(1)
		change(&c)
		require.Contains(t, g.runCommandOnDataNode(g.parityNode(), c).Err, text)
	}
}

// The NameNode has given up on a slow reconstruction, and has had the block copied to its DataNode.
func TestReconstructionKeepsReplicaThatArrivesMeanwhile(t *testing.T) {
	nn, nodes := startCluster(t, 3)
	g := storeBlockGroup(t, nn, nodes, smallCellECPolicy("xor", 2, 1), randomBytes(2*testCell, 3))
	var spare *testDataNode
	var dials atomic.Int32
	cfg := newTestDataNodeConfig(newMemFS(), nn.addr)
	cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		if addr != nn.addr && dials.Add(1) == 2 { // the first only asks for the checksum type
			storeFinalizedReplica(t, spare, g.blocks[0], g.data[0])
		}
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}
	spare = startTestDataNode(t, cfg)
	_, err := spare.parity.EncodeOrReconstructBlock(t.Context(), g.newReconstructCommand(0), false)
	require.Equal(t, dfs.AlreadyExists, dfs.ErrorKind(err), "%v", err)
	require.Len(t, findReplicaFiles(t, spare.fs, g.blocks[0].ID), 2, "nothing is quarantined")
}

// Block 0 of RS-6-3 is reconstructed while other internal blocks are corrupt. A wrong result is
// never kept if an extra block is available for validation.
func TestReconstructWithBadSources(t *testing.T) {
	long.SkipIfSampling(t)
	nn, nodes := startCluster(t, 0)
	// Without an epoch, the NameNode would count as a standby, which gets no report of a bad block
	// that is more than a heartbeat old.
	nn.updateStateAndWakeWaiters(func() { nn.epoch = 1 })
	for range 10 {
		nodes = append(nodes, startTestDataNode(t, newTestDataNodeConfig(newMemFS(), nn.addr)))
	}
	stopped := startTestDataNode(t, newTestDataNodeConfig(newMemFS(), nn.addr))
	deadTargets := []protocol.Target{commandTargetForNode(stopped)}
	require.NoError(t, stopped.Close())
	swap := func(g *testBlockGroup, _ *protocol.Command) {
		g.replaceInternalBlockData(2, g.data[4])
		g.replaceInternalBlockData(4, g.data[2])
	}
	wrong := func(g *testBlockGroup, _ *protocol.Command) {
		g.replaceInternalBlockData(3, g.dataWithBitFlip(3, len(g.data[3])-1))
	}
	for _, c := range []struct {
		name        string
		injectFault func(*testBlockGroup, *protocol.Command)
		without     []int
		bad         []int
		err         string
	}{
		{name: "two are down", injectFault: func(_ *testBlockGroup, c *protocol.Command) {
			c.Sources[0].Targets, c.Sources[3].Targets = deadTargets, deadTargets
		}},
		{name: "missing", injectFault: func(g *testBlockGroup, _ *protocol.Command) { g.removeReplicas(nodes[5], g.blocks[5]) }},
		{name: "short", injectFault: func(g *testBlockGroup, _ *protocol.Command) { g.replaceInternalBlockData(2, g.data[2][:512]) }},
		{name: "stale", injectFault: func(g *testBlockGroup, _ *protocol.Command) {
			g.removeReplicas(nodes[2], g.blocks[2])
			storeFinalizedReplica(t, nodes[2], dfs.Block{ID: g.blocks[2].ID, GenStamp: g.Group.GenStamp - 1}, g.data[1])
		}},
		{name: "corrupt", injectFault: func(g *testBlockGroup, _ *protocol.Command) {
			corruptReplica(t, nodes[4].fs, g.blocks[4].ID, g.blocks[4].Length-9)
		}, bad: []int{4}},
		{name: "wrong", injectFault: wrong, bad: []int{3}},
		{name: "the further one is wrong", injectFault: func(g *testBlockGroup,
			_ *protocol.Command) {
			g.replaceInternalBlockData(7, g.dataWithBitFlip(7, 0))
		}, bad: []int{7}},
		{name: "swapped", injectFault: swap, bad: []int{2, 4}},
		{name: "wrong, one further unit", injectFault: wrong, without: []int{8}, err: "too few to identify the corrupt one"},
		{name: "swapped, one further unit", injectFault: swap, without: []int{8}, err: "too few to identify the corrupt one"},
		{name: "two wrong", injectFault: func(g *testBlockGroup, c *protocol.Command) {
			wrong(g, c)
			g.replaceInternalBlockData(1, g.dataWithBitFlip(1, 0))
		}, err: "are inconsistent"},
		{name: "three are down", injectFault: func(_ *testBlockGroup, c *protocol.Command) { c.Sources[0].Targets = deadTargets }, without: []int{7, 8}, err: "5 internal blocks"},
	} {
		// With 6 cells, one DataNode reads every source itself. With 30, the sources are combined
		// along a chain of DataNodes.
		for _, cells := range []int{6, 30} {
			t.Run(fmt.Sprint(c.name, "/", cells), func(t *testing.T) {
				g := storeBlockGroup(t, nn, nodes, smallCellECPolicy("rs", 6, 3), randomBytes(cells*testCell, 3))
				cmd := g.newReconstructCommand(0, c.without...)
				c.injectFault(g, &cmd)
				done := g.runCommandOnDataNode(g.parityNode(), cmd)
				if c.err == "" {
					require.Empty(t, done.Err)
					requireBlockData(t, g.parityNode(), done.Block, g.data[0])
				} else {
					require.Contains(t, done.Err, c.err)
					require.Empty(t, findReplicaFiles(t, g.parityNode().fs, done.Block.ID))
				}
				g.requireBlocksReportedCorrupt(t, c.bad...)
			})
		}
	}
}

// A source that accepts connections but never responds delays a reconstruction only by the
// configured timeout.
func TestReconstructSkipsUnresponsiveSource(t *testing.T) {
	runOnVirtualTime(t, func(t *testing.T) {
		nn, nodes := startCluster(t, 6)
		cfg := newTestDataNodeConfig(newMemFS(), nn.addr)
		cfg.Striped.ReadTimeout = 300 * time.Millisecond
		cfg.Timeouts.Dial = time.Hour
		unresponsive, err := listenOn("127.0.0.1:0")
		require.NoError(t, err)
		defer unresponsive.Close()
		g := storeBlockGroup(t, nn, append(nodes, startTestDataNode(t, cfg)), smallCellECPolicy("rs", 1, 5), randomBytes(1000, 3))
		cmd := g.newReconstructCommand(0)
		cmd.Sources[1].Targets[0].Node.XferPort = listenerPort(unresponsive)
		require.Empty(t, g.runCommandOnDataNode(g.parityNode(), cmd).Err)
		requireBlockData(t, g.parityNode(), g.blocks[0], g.data[0])
	})
}

// requestGroupChecksum asks the DataNode of internal block 1 for the block group's checksum. The
// request omits the block indexes in without.
func (g *testBlockGroup) requestGroupChecksum(t *testing.T, kind datatransfer.ChecksumKind, length int64, without ...int) (*datatransfer.Response, error) {
	q := &datatransfer.GroupChecksumRequest{
		Group:  datatransfer.BlockRef{PoolID: testCluster.PoolID, Block: g.Group},
		Policy: &g.Policy,
		Length: length,
		Kind:   kind,
	}
	for i, b := range g.blocks {
		if b.Length > 0 && !slices.Contains(without, i) {
			q.Locations = append(q.Locations, datatransfer.InternalBlockLocation{Index: i, Node: g.nodes[i].ID()})
		}
	}
	return dialDataNode(t, g.nodes[1]).Call(q)
}

// The expected checksums are those that Hadoop 3.4.3 prints for the same file; see raid/testdata.
func TestBlockGroupChecksumsMatchHadoop(t *testing.T) {
	nn, nodes := startCluster(t, 9)
	data := make([]byte, 20000003)
	for o := range data {
		data[o] = byte(uint32(o) * 2654435761 >> 24)
	}
	for id, want := range map[uint8]string{4: "4a0768ba0f3d5e95e7c72c23f02d0bd6", 2: "d74a736fbf8a636157de8febd592bc52", 1: "54f8e165709fd4297864228511d64d07"} {
		g := storeBlockGroup(t, nn, nodes, *dfs.SystemECPolicy(id), data)
		for _, lost := range [][]int{nil, []int{0, 2, 7}[:g.Policy.Parity]} {
			resp, err := g.requestGroupChecksum(t, datatransfer.ChecksumMD5CRC, g.Group.Length, lost...)
			require.NoError(t, err)
			require.Equal(t, want, fmt.Sprintf("%x", md5.Sum(append(resp.Checksum.Sum, make([]byte, 16)...))), "%s without %v", &g.Policy, lost)
			require.EqualValues(t, (g.blocks[0].Length+511)/512, resp.Checksum.CRCPerBlock)
			resp, err = g.requestGroupChecksum(t, datatransfer.ChecksumComposite, g.Group.Length, lost...)
			require.NoError(t, err)
			require.Equal(t, "d1f19bbd", fmt.Sprintf("%x", resp.Checksum.Sum), "%s without %v", &g.Policy, lost)
		}
	}
}

func TestBlockGroupChecksumOfRange(t *testing.T) {
	nn, nodes := startCluster(t, 5)
	data := randomBytes(7*testCell+1001, 5)
	g := storeBlockGroup(t, nn, nodes, smallCellECPolicy("rs", 3, 2), data)
	lengths := []int64{1, 700, testCell, testCell + 1, 3 * testCell, 5*testCell + 77, g.Group.Length}
	healthy := map[int64]*datatransfer.Response{}
	// Delete internal blocks one by one, while the checksum request still lists their DataNodes.
	for _, lose := range []int{-1, 1, 0} {
		if lose >= 0 {
			g.removeReplicas(nodes[lose], g.blocks[lose])
		}
		for _, n := range lengths {
			resp, err := g.requestGroupChecksum(t, datatransfer.ChecksumComposite, n)
			require.NoError(t, err)
			require.Equal(t, crc32.Checksum(data[:n], protocol.Castagnoli), binary.BigEndian.Uint32(resp.Checksum.Sum), "%d bytes", n)
			resp, err = g.requestGroupChecksum(t, datatransfer.ChecksumMD5CRC, n)
			require.NoError(t, err)
			if lose < 0 {
				healthy[n] = resp
			}
			require.Equal(t, healthy[n], resp, "%d bytes", n)
		}
	}
	_, err := g.requestGroupChecksum(t, datatransfer.ChecksumMD5CRC, g.Group.Length, 4)
	require.Error(t, err, "three units are missing")
	_, err = g.requestGroupChecksum(t, datatransfer.ChecksumMD5CRC, g.Group.Length+1)
	require.Error(t, err)
	waitForDegradedReadsToEnd(t, nodes[1])
	for cell, length := range map[int]int64{1: 10, 1024: 1 << 40} {
		p := dfs.ECPolicy{Codec: "rs", Data: 3, Parity: 2, CellSize: cell}
		q := &datatransfer.GroupChecksumRequest{Policy: &p, Length: length, Kind: datatransfer.ChecksumComposite}
		q.Group.Block = dfs.Block{ID: g.Group.ID, Length: length}
		_, err = nodes[1].parity.BlockGroupChecksum(t.Context(), q)
		require.ErrorContains(t, err, "at most 131072 cells")
	}
	nn.updateStateAndWakeWaiters(func() { require.Zero(t, nn.sourceLookups, "the NameNode is not asked about internal blocks") })
}

// BenchmarkThrottledStripedReconstruction reconstructs an internal block on DataNodes whose disks
// and links are all throttled to the same rate. The metric "share" is the throughput divided by
// that rate.
func BenchmarkThrottledStripedReconstruction(b *testing.B) {
	// The rate is low enough that the CPU is not the bottleneck, even if all DataNodes share one.
	const rate, size = 5e6, 16 << 20
	for _, id := range []uint8{2, 1, 5} {
		p := *dfs.SystemECPolicy(id)
		b.Run(p.Name, func(b *testing.B) {
			nn, nodes, _, slow := startThrottledNodes(b, p.TotalUnits()+1, rate)
			g := storeBlockGroup(b, nn, nodes, p, randomBytes(p.Data*size, 1))
			slow()
			b.SetBytes(size)
			start := time.Now()
			for b.Loop() {
				_, err := g.parityNode().parity.EncodeOrReconstructBlock(b.Context(), g.newReconstructCommand(0), true)
				require.NoError(b, err)
				g.removeReplicas(g.parityNode(), g.blocks[0])
			}
			b.ReportMetric(float64(b.N)*size/time.Since(start).Seconds()/rate, "share")
			require.Zero(b, g.parityNode().parity.Counters().Striped.Unvalidated.Load())
		})
	}
}

// A transient read error leaves an intact replica marked as corrupt.
func TestReconstructionReplacesIntactReplicaMarkedCorrupt(t *testing.T) {
	nn, nodes := startCluster(t, 3)
	striped := storeBlockGroup(t, nn, nodes, smallCellECPolicy("xor", 2, 1), randomBytes(700, 3))
	raid5 := newTestParityGroup(t, nn, nodes, nil, 700, 100)
	raid5.encodeParity()
	store := nodes[0].state.store
	for _, cmd := range []protocol.Command{striped.newReconstructCommand(0), raid5.newReconstructCommand(0)} {
		store.MarkCorrupt(cmd.Block)
		require.Len(t, store.CorruptReplicas(), 1)
		_, err := nodes[0].parity.EncodeOrReconstructBlock(t.Context(), cmd, false)
		require.NoError(t, err)
		require.Empty(t, store.CorruptReplicas())
	}
}

func TestBlockGroupScrubReportsWrongInternalBlock(t *testing.T) {
	nn, nodes := startCluster(t, 5)
	for _, wrong := range []int{0, 4} {
		g := storeBlockGroup(t, nn, nodes, smallCellECPolicy("rs", 3, 2), randomBytes(3*testCell, 3))
		g.replaceInternalBlockData(wrong, g.dataWithBitFlip(wrong, 5))
		cmd := g.newReconstructCommand(0)
		cmd.Kind = protocol.CmdScrubGroup
		nn.queueCommand(nodes[0].ID().UUID, cmd)
		g.requireBlocksReportedCorrupt(t, wrong)
	}
}
