package datanode

import (
	"crypto/sha256"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/test/faultfs"
	"redoubt/internal/test/long"
	"redoubt/internal/wire/datatransfer"
	"redoubt/vfs"
)

var (
	ieee512  = datatransfer.Checksum{Type: dfs.ChecksumCRC32, BytesPer: 512}
	odd1000  = datatransfer.Checksum{Type: dfs.ChecksumCRC32C, BytesPer: 1000}
	large64k = datatransfer.Checksum{Type: dfs.ChecksumCRC32C, BytesPer: 64 << 10}
)

// parityGroupCases lists the test cases: the block lengths and checksum types of each parity group.
var parityGroupCases = []struct {
	name    string
	lengths []int
	sums    []datatransfer.Checksum
}{
	{"equal", []int{300_000, 300_000, 300_000, 300_000}, nil},
	{"ragged", []int{1_000_003, 512, 131_072, 131_073}, nil},
	{"one long", []int{7, 900_001, 3}, nil},
	{"empty member", []int{0, 5000}, nil},
	{"all empty", []int{0, 0}, nil},
	{"checksums", []int{700_001, 650_000, 500_000, 131_072}, []datatransfer.Checksum{ieee512, odd1000, large64k}},
	{"one", []int{200_000}, nil},
}

// The DataNode that will store a group's parity block computes it from its own replicas of the data
// blocks. Each block of the group can then be reconstructed on another DataNode, with identical
// data and checksums.
func TestEncodeParityThenReconstructEachBlock(t *testing.T) {
	for _, shape := range parityGroupCases {
		t.Run(shape.name, func(t *testing.T) {
			if shape.name != "ragged" && shape.name != "empty member" {
				long.SkipIfSampling(t)
			}
			nn, nodes := startCluster(t, len(shape.lengths)+2)
			fresh := nodes[len(nodes)-1]
			g := newTestParityGroup(t, nn, nodes[:len(nodes)-1], shape.sums, shape.lengths...)
			read := bytesSentBetweenNodes(nodes)
			g.encodeParity()
			require.Equal(t, read, bytesSentBetweenNodes(nodes), "encoding reads nothing over the network")
			g.removeDataReplicasFromParityNode()
			for i, b := range g.blocks {
				md5, composite := fetchBlockChecksums(t, g.nodes[i], b)
				done := g.runCommandOnDataNode(fresh, g.newReconstructCommand(i))
				require.Empty(t, done.Err)
				require.Equal(t, b, done.Block)
				require.Equal(t, g.crcs[i], done.CRC)
				requireBlockData(t, fresh, b, g.data[i])
				md5New, compositeNew := fetchBlockChecksums(t, fresh, b)
				require.Equal(t, md5, md5New)
				require.Equal(t, composite, compositeNew)
				require.NoError(t, fresh.state.store.Verify(t.Context(), b.ID))
			}
		})
	}
}

func bytesSentBetweenNodes(nodes []*testDataNode) (n float64) {
	for _, one := range nodes {
		n += counterValue(&one.parity.Counters().RemoteBytes) + counterValue(&one.counters.CopiedBytes)
	}
	return n
}

// fetchBlockChecksums requests a block's MD5 and composite CRC checksums from a DataNode.
func fetchBlockChecksums(t *testing.T, n *testDataNode, b dfs.Block) (md5, composite *datatransfer.ChecksumResult) {
	t.Helper()
	for kind, to := range map[datatransfer.ChecksumKind]**datatransfer.ChecksumResult{datatransfer.ChecksumMD5CRC: &md5,
		datatransfer.ChecksumComposite: &composite} {
		resp, err := dialDataNode(t, n).Call(&datatransfer.ChecksumRequest{Block: datatransfer.BlockRef{PoolID: testCluster.PoolID, Block: b}, Kind: kind})
		require.NoError(t, err)
		require.NoError(t, resp.Err())
		*to = resp.Checksum
	}
	return md5, composite
}

// Repeating a command to encode a parity block returns the same result and changes nothing, even
// after a DataNode restart.
func TestRepeatedEncodeCommandChangesNothing(t *testing.T) {
	nn, nodes := startCluster(t, 4)
	g := newTestParityGroup(t, nn, nodes, []datatransfer.Checksum{ieee512}, 200_000, 100, 50_000)
	first := g.newEncodeParityCommand()
	done := g.runCommandOnDataNode(g.parityNode(), first)
	require.Empty(t, done.Err)
	require.Equal(t, done, g.runCommandOnDataNode(g.parityNode(), first))
	nodes[3] = nodes[3].restart(t)
	require.Equal(t, done, g.runCommandOnDataNode(g.parityNode(), first))
	g.removeDataReplicasFromParityNode()
	require.Equal(t, done, g.runCommandOnDataNode(g.parityNode(), first), "from the members' own nodes")
	require.EqualValues(t, 2, counterValue(&g.parityNode().parity.Counters().Encodings))
	requireBlockData(t, g.parityNode(), done.Block, g.expectedParity())
	require.Equal(t, 2, len(findReplicaFiles(t, g.parityNode().fs, done.Block.ID)))
}

// A new parity block can be computed from the old parity block and the data blocks that are added
// to or removed from the parity group.
func TestEncodeParityIncrementally(t *testing.T) {
	nn, nodes := startCluster(t, 5)
	g := newTestParityGroup(t, nn, nodes, nil, 100_000, 70_000, 9000, 123_456)
	c := g.newEncodeParityCommand()
	c.Sources = c.Sources[:2]
	old := g.runCommandOnDataNode(g.parityNode(), c)
	require.Empty(t, old.Err)
	next := g.newEncodeParityCommand()
	next.Sources = append(next.Sources[2:4:4], // add two data blocks to the parity group and remove the first
		protocol.BlockSource{Block: old.Block, Targets: []protocol.Target{commandTargetForNode(g.parityNode())}, CRC: old.CRC, HasCRC: true},
		protocol.BlockSource{Block: g.blocks[0], Targets: []protocol.Target{commandTargetForNode(nodes[0])}, CRC: g.crcs[0], HasCRC: true})
	done := g.runCommandOnDataNode(g.parityNode(), next)
	require.Empty(t, done.Err)
	g.data[0] = nil
	requireBlockData(t, g.parityNode(), done.Block, append(g.expectedParity(), make([]byte, max(0, int(done.Block.Length)-len(g.expectedParity())))...))
	requireBlockData(t, g.parityNode(), old.Block, xorBytes(randomBytes(100_000, 1), randomBytes(70_000, 2)))
}

func xorBytes(a, b []byte) []byte {
	out := append([]byte(nil), a...)
	for i := range b {
		out[i] ^= b[i]
	}
	return out
}

// If a source replica is corrupt, missing or has the wrong CRC, parity encoding uses another
// replica. If there is none, the encoding reports failure and leaves no files.
func TestEncodeParityWithBadSources(t *testing.T) {
	long.SkipIfSampling(t)
	for _, c := range []struct {
		name        string
		injectFault func(g *testParityGroup, cmd *protocol.Command)
		bad         bool // whether the replica should be reported as corrupt
		err         string
	}{
		{name: "corrupt at P", bad: true, injectFault: func(g *testParityGroup, cmd *protocol.Command) {
			corruptReplica(g.t.(*testing.T), g.parityNode().fs, g.blocks[1].ID, 170_000)
		}},
		{name: "missing at P", injectFault: func(g *testParityGroup, cmd *protocol.Command) { g.removeReplicas(g.parityNode(), g.blocks[1]) }},
		{name: "corrupt everywhere", bad: true, err: "Checksum error", injectFault: func(g *testParityGroup, cmd *protocol.Command) {
			corruptReplica(g.t.(*testing.T), g.parityNode().fs, g.blocks[1].ID, 170_000)
			corruptReplica(g.t.(*testing.T), g.nodes[1].fs, g.blocks[1].ID, 169_900)
		}},
		{name: "a good half each", bad: true, injectFault: func(g *testParityGroup, cmd *protocol.Command) {
			corruptReplica(g.t.(*testing.T), g.parityNode().fs, g.blocks[1].ID, 170_000)
			corruptReplica(g.t.(*testing.T), g.nodes[1].fs, g.blocks[1].ID, 3)
		}},
		{name: "corrupt in turn", bad: true, injectFault: func(g *testParityGroup, cmd *protocol.Command) {
			corruptReplica(g.t.(*testing.T), g.parityNode().fs, g.blocks[1].ID, 170_000)
			corruptReplica(g.t.(*testing.T), g.parityNode().fs, g.blocks[2].ID, 299_999)
			corruptReplica(g.t.(*testing.T), g.parityNode().fs, g.blocks[0].ID, 0)
		}},
		{name: "not as recorded", bad: true, err: "instead of", injectFault: func(g *testParityGroup, cmd *protocol.Command) {
			cmd.Sources[1].CRC, cmd.Sources[1].HasCRC = g.crcs[1]^1, true
		}},
		{name: "gone", err: "Replica not found", injectFault: func(g *testParityGroup, cmd *protocol.Command) {
			g.removeReplicas(g.parityNode(), g.blocks[2])
			g.removeReplicas(g.nodes[2], g.blocks[2])
		}},
		{name: "no places", err: "no known location of", injectFault: func(g *testParityGroup, cmd *protocol.Command) { cmd.Sources[0].Targets = nil }},
		{name: "no sources", err: "has no sources", injectFault: func(g *testParityGroup, cmd *protocol.Command) { cmd.Sources = nil }},
		{name: "node is down", err: "refused", injectFault: func(g *testParityGroup, cmd *protocol.Command) {
			cmd.Sources[0].Targets = cmd.Sources[0].Targets[:1]
			require.NoError(g.t, g.nodes[0].Close())
		}},
		{name: "result not as recorded", err: "instead of", injectFault: func(g *testParityGroup, cmd *protocol.Command) {
			cmd.Sum = protocol.BlockSum{CRC: 1, HasCRC: true}
		}},
		{name: "unknown checksum", err: "not supported", injectFault: func(g *testParityGroup, cmd *protocol.Command) {
			cmd.Sum = protocol.BlockSum{Checksum: 7, BytesPer: 512}
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			nn, nodes := startCluster(t, 4)
			g := newTestParityGroup(t, nn, nodes, nil, 300_000, 300_000, 300_000)
			cmd := g.newEncodeParityCommand()
			c.injectFault(g, &cmd)
			done := g.runCommandOnDataNode(g.parityNode(), cmd)
			if c.bad {
				nn.waitUntil(t, "the corruption is reported", func() bool { return len(nn.bad) > 0 })
			}
			if c.err == "" {
				require.Empty(t, done.Err)
				requireBlockData(t, g.parityNode(), done.Block, g.expectedParity())
				return
			}
			require.Contains(t, done.Err, c.err)
			require.Empty(t, findReplicaFiles(t, g.parityNode().fs, cmd.Block.ID))
			require.Empty(t, listTempReplicaFiles(t, g.parityNode().fs))
			require.EqualValues(t, 1, counterValue(&g.parityNode().parity.Counters().Failures))
		})
	}
}

// listTempReplicaFiles returns the names of the temporary replica files on the test volumes.
func listTempReplicaFiles(t *testing.T, fs vfs.FS) []string {
	return listTempFilesInVolumes(t, fs, "/d1", "/d2")
}

func listTempFilesInVolumes(t *testing.T, fs vfs.FS, dirs ...string) (names []string) {
	for _, d := range dirs {
		entries, err := fs.ReadDir(d + "/current/" + testCluster.PoolID + "/tmp")
		require.NoError(t, err)
		for _, e := range entries {
			names = append(names, e.Name)
		}
	}
	return names
}

// A corrupt replica can be reconstructed on the DataNode that stores it. The corrupt files are
// quarantined only once the new replica is complete.
func TestCorruptReplicaIsReconstructedOnSameNode(t *testing.T) {
	nn, nodes := startCluster(t, 4)
	g := newTestParityGroup(t, nn, nodes, []datatransfer.Checksum{ieee512}, 300_000, 200_000, 300_000)
	g.encodeParity()
	g.removeDataReplicasFromParityNode()
	for i, off := range []int64{150_000, 199_999} {
		corruptReplica(t, nodes[i].fs, g.blocks[i].ID, off)
		cmd := g.newReconstructCommand(i)
		failing := g.newReconstructCommand(i)
		failing.Sum.CRC ^= 1
		require.NotEmpty(t, g.runCommandOnDataNode(nodes[i], failing).Err)
		got, err := tryReadBlock(t, nodes[i], g.blocks[i], 0, 1000, false)
		require.NoError(t, err, "a failed reconstruction must leave the intact chunks readable")
		require.Equal(t, g.data[i][:1000], got)
		done := g.runCommandOnDataNode(nodes[i], cmd)
		require.Empty(t, done.Err)
		requireBlockData(t, nodes[i], g.blocks[i], g.data[i])
		aside := 0
		for _, f := range findReplicaFiles(t, nodes[i].fs, g.blocks[i].ID) {
			if strings.Contains(f, "/aside/") {
				aside++
			}
		}
		require.Equal(t, 2, aside)
		require.NoError(t, nodes[i].state.store.Verify(t.Context(), g.blocks[i].ID))
	}
}

// Parity encoding fails and leaves no files if the disk is full at the start or fills up midway.
func TestEncodeParityFailsCleanlyOnFullDisk(t *testing.T) {
	nn, nodes := startCluster(t, 2)
	mem := newMemFS()
	disk := faultfs.New(mem)
	p := startTestDataNode(t, newTestDataNodeConfig(disk, nn.addr))
	p.fs = mem
	g := newTestParityGroup(t, nn, append(nodes, p), nil, 2_000_000, 2_000_000)
	mem.SetCapacity(1 << 40)
	usage, err := mem.Usage("/d1")
	require.NoError(t, err)
	mem.SetCapacity(1<<40 - usage.Free + 1_000_000)
	cmd := g.newEncodeParityCommand()
	require.Contains(t, g.runCommandOnDataNode(p, cmd).Err, "Out of space")

	mem.SetCapacity(1 << 40)
	var written atomic.Int64
	disk.SetHook(faultfs.FailOn(syscall.ENOSPC, func(op faultfs.Op) bool {
		return op.Kind == faultfs.Write && strings.Contains(op.Name, "/tmp/") && written.Add(int64(op.Len)) > 700_000
	}))
	require.Contains(t, g.runCommandOnDataNode(p, cmd).Err, "no space left")
	disk.SetHook(nil)
	require.Empty(t, findReplicaFiles(t, mem, cmd.Block.ID))
	require.Empty(t, g.runCommandOnDataNode(p, cmd).Err)
	requireBlockData(t, p, dfs.Block{ID: cmd.Block.ID, GenStamp: cmd.Block.GenStamp}, g.expectedParity())
}

func counterValue(c *atomic.Int64) float64 { return float64(c.Load()) }

func TestReconstructionChecksExistingReplicaAndResult(t *testing.T) {
	nn, nodes := startCluster(t, 3)
	g := newTestParityGroup(t, nn, nodes, nil, 1000, 700)
	g.encodeParity()
	n, b := nodes[0], g.blocks[0]
	reconstructWithDigestOf := func(data []byte) error {
		cmd := g.newReconstructCommand(0)
		if data != nil {
			cmd.Sum.Digest = sha256.Sum256(data)
		}
		_, err := n.parity.EncodeOrReconstructBlock(t.Context(), cmd, false)
		requireBlockData(t, n, b, g.data[0])
		return err
	}
	require.NoError(t, reconstructWithDigestOf(g.data[0]))
	require.Error(t, reconstructWithDigestOf(g.data[1]))
	for age, data := range [][]byte{randomBytes(1000, 9), g.data[0]} {
		g.removeReplicas(n, b)
		storeFinalizedReplica(t, n, dfs.Block{ID: b.ID, GenStamp: b.GenStamp - dfs.GenStamp(age)}, data)
		require.NoError(t, reconstructWithDigestOf(nil))
	}
}
