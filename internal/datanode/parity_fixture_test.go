package datanode

import (
	"crypto/sha256"
	"hash/crc32"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/datatransfer"
	"redoubt/raid"
)

// testParityGroup is a parity group on k+1 real DataNodes. Data block i is on nodes[i], and the
// parity block is on the last node.
type testParityGroup struct {
	t      testing.TB
	nn     *fakeNameNode
	nodes  []*testDataNode
	data   [][]byte // the data blocks, then the parity block
	blocks []dfs.Block
	crcs   []uint32
	sums   []datatransfer.Checksum
}

func commandTargetForNode(n *testDataNode) protocol.Target { return protocol.Target{Node: n.ID()} }

// newTestParityGroup writes data blocks of the given lengths. Each goes to its own DataNode and to
// the DataNode that will compute the parity block.
func newTestParityGroup(t *testing.T, nn *fakeNameNode, nodes []*testDataNode, checksumTypes []datatransfer.Checksum, lengths ...int) *testParityGroup {
	g := &testParityGroup{t: t, nn: nn, nodes: nodes, sums: checksumTypes}
	for i, n := range lengths {
		data := randomBytes(n, uint64(i+1))
		g.data = append(g.data, data)
		g.blocks = append(g.blocks, g.writeBlock(newBlockWithUniqueID(), data, g.checksumType(i), nodes[i], g.parityNode()))
		g.crcs = append(g.crcs, crc32.Checksum(data, protocol.Castagnoli))
	}
	return g
}

func (g *testParityGroup) parityNode() *testDataNode { return g.nodes[len(g.nodes)-1] }

func (g *testParityGroup) checksumType(blockIndex int) datatransfer.Checksum {
	if blockIndex < len(g.sums) {
		return g.sums[blockIndex]
	}
	return datatransfer.DefaultChecksum
}

// writeBlock writes a block through a pipeline with the given checksum type.
func (g *testParityGroup) writeBlock(b dfs.Block, data []byte, sum datatransfer.Checksum, nodes ...*testDataNode) dfs.Block {
	t := g.t.(*testing.T)
	q := newWriteRequest(b, datatransfer.StageSetupCreate, nodes)
	q.Checksum = sum
	p := openPipeline(t, q, nodes)
	per := max(int(sum.BytesPer), 64512/int(sum.BytesPer)*int(sum.BytesPer))
	for rest := data; len(rest) > 0; {
		n := min(len(rest), per)
		h := datatransfer.Header{Offset: p.off, Seqno: p.seqno}
		_, err := p.c.Write(sum.AppendDataPacket(nil, &h, rest[:n]))
		require.NoError(t, err)
		p.off += int64(n)
		p.seqno++
		rest = rest[n:]
		require.True(t, p.readAck().AllSuccess())
	}
	p.finishBlock()
	b.Length = int64(len(data))
	return b
}

// sourcesExceptBlock returns every block of the parity group, with its location, except the block
// at the given index.
func (g *testParityGroup) sourcesExceptBlock(index int) (list []protocol.BlockSource) {
	for i, b := range g.blocks {
		if i == index {
			continue
		}
		list = append(list, protocol.BlockSource{Block: b, Targets: []protocol.Target{commandTargetForNode(g.nodes[i])}, CRC: g.crcs[i], HasCRC: true})
	}
	return list
}

// newEncodeParityCommand returns the command that encodes the group's parity for the first time,
// when the NameNode has recorded no CRCs yet.
func (g *testParityGroup) newEncodeParityCommand() protocol.Command {
	c := protocol.Command{Kind: protocol.CmdReconstruct, PoolID: testCluster.PoolID, Block: newBlockWithUniqueID(), NewLength: -1}
	c.Block.Length = -1
	for i, b := range g.blocks {
		c.Sources = append(
			c.Sources,
			protocol.BlockSource{Block: b, Targets: []protocol.Target{commandTargetForNode(g.nodes[i]), commandTargetForNode(g.parityNode())}},
		)
	}
	return c
}

// runCommandOnDataNode sends an encode or reconstruct command to a DataNode and waits for the
// result.
func (g *testParityGroup) runCommandOnDataNode(node *testDataNode, c protocol.Command) protocol.ReconstructionResult {
	t := g.t.(*testing.T)
	g.nn.mu.Lock()
	before := len(g.nn.parityResults)
	g.nn.mu.Unlock()
	g.nn.queueCommand(node.ID().UUID, c)
	g.nn.waitUntil(t, "the result of an encoding", func() bool { return len(g.nn.parityResults) > before })
	g.nn.mu.Lock()
	defer g.nn.mu.Unlock()
	return g.nn.parityResults[before]
}

// encodeParity encodes the parity block and checks that it is correct.
func (g *testParityGroup) encodeParity() protocol.ReconstructionResult {
	t := g.t.(*testing.T)
	done := g.runCommandOnDataNode(g.parityNode(), g.newEncodeParityCommand())
	require.Empty(t, done.Err)
	parity := g.expectedParity()
	require.Equal(t, int64(len(parity)), done.Block.Length)
	require.Equal(t, crc32.Checksum(parity, protocol.Castagnoli), done.CRC)
	require.Equal(t, g.parityNode().ID().UUID, done.UUID)
	sums := make([]raid.Sum, len(g.blocks))
	for i, m := range done.Members {
		require.Equal(t, protocol.ParityMember{Block: g.blocks[i], CRC: g.crcs[i], Checksum: g.checksumType(i).Type, BytesPer: int(g.checksumType(i).BytesPer),
			Digest: sha256.Sum256(g.data[i])}, m)
		sums[i] = raid.Sum{CRC: m.CRC, Length: m.Block.Length}
	}
	require.Equal(t, raid.Sum{CRC: done.CRC, Length: done.Block.Length}, raid.ParityCRC(sums...))
	requireBlockData(t, g.parityNode(), done.Block, parity)
	g.nn.mu.Lock()
	require.Equal(t, 1, g.nn.countReceivedReportsLocked(done.Block), "reported before the result of the encoding")
	g.nn.mu.Unlock()
	g.blocks = append(g.blocks, done.Block)
	g.data = append(g.data, parity)
	g.crcs = append(g.crcs, done.CRC)
	g.sums = append(g.sums[:len(g.sums):len(g.sums)], datatransfer.DefaultChecksum)
	return done
}

// expectedParity returns the XOR of the data blocks.
func (g *testParityGroup) expectedParity() []byte {
	var out []byte
	for _, m := range g.data {
		for len(out) < len(m) {
			out = append(out, 0)
		}
		for i, b := range m {
			out[i] ^= b
		}
	}
	return out
}

func (g *testParityGroup) removeDataReplicasFromParityNode() {
	p := g.parityNode()
	g.removeReplicas(p, g.blocks[:len(g.nodes)-1]...)
}

func (g *testParityGroup) removeReplicas(n *testDataNode, blocks ...dfs.Block) {
	require.NoError(g.t, n.state.store.Invalidate(blocks[0]).Err)
	for _, b := range blocks[1:] {
		require.NoError(g.t, n.state.store.Invalidate(b).Err)
	}
}

// setReconstructionSources makes the fake NameNode list the parity group's other blocks when asked
// how to reconstruct block i.
func (g *testParityGroup) setReconstructionSources(i int) {
	sum := protocol.BlockSum{Checksum: g.checksumType(i).Type, BytesPer: int(g.checksumType(i).BytesPer), CRC: g.crcs[i], HasCRC: true}
	g.nn.updateStateAndWakeWaiters(func() {
		g.nn.sources[g.blocks[i].ID] = &control.SourcesReply{Block: g.blocks[i], Sum: sum, Sources: g.sourcesExceptBlock(i)}
	})
}

func (g *testParityGroup) newReconstructCommand(blockIndex int) protocol.Command {
	return protocol.Command{
		Kind:      protocol.CmdReconstruct,
		PoolID:    testCluster.PoolID,
		Block:     g.blocks[blockIndex],
		NewLength: -1,
		Sources:   g.sourcesExceptBlock(blockIndex),
		Sum: protocol.BlockSum{
			Checksum: g.checksumType(blockIndex).Type,
			BytesPer: int(g.checksumType(blockIndex).BytesPer),
			CRC:      g.crcs[blockIndex],
			HasCRC:   true,
		},
	}
}
