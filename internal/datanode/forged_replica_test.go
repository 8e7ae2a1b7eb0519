package datanode

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"hash/crc32"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/control"
)

// forgeReplica replaces the replica of data block i with different data that has the same CRC32C.
func (g *testParityGroup) forgeReplica(i int) {
	delta := binary.LittleEndian.AppendUint32([]byte{8}, ^crc32.Update(^uint32(0), protocol.Castagnoli, []byte{8}))
	data := bytes.Clone(g.data[i])
	for j, b := range delta {
		data[j] ^= b
	}
	require.Equal(g.t, g.crcs[i], crc32.Checksum(data, protocol.Castagnoli))
	b := g.blocks[i]
	g.removeReplicas(g.nodes[i], b)
	b.Length = 0
	g.writeBlock(b, data, g.checksumType(i), g.nodes[i])
}

// commandWithDigests returns c with the blocks' SHA-256 digests filled in, as the NameNode would
// do.
func (g *testParityGroup) commandWithDigests(c protocol.Command) protocol.Command {
	digest := func(b dfs.Block) protocol.BlockDigest {
		if i := slices.Index(g.blocks, b); i >= 0 {
			return sha256.Sum256(g.data[i])
		}
		return protocol.BlockDigest{}
	}
	c.Sum.Digest = digest(c.Block)
	for i := range c.Sources {
		c.Sources[i].Digest = digest(c.Sources[i].Block)
	}
	return c
}

// A replica with altered data but an unchanged CRC must be rejected as input to parity encoding and
// reconstruction.
func TestForgedReplicaIsRefused(t *testing.T) {
	const victim, forged, parity = 0, 1, 2
	reencode := func(g *testParityGroup) protocol.ReconstructionResult { // re-encodes the parity without the forged block
		c := g.newReconstructCommand(victim)
		c.Block = newBlockWithUniqueID()
		c.Block.Length = g.blocks[victim].Length
		return g.runCommandOnDataNode(g.parityNode(), g.commandWithDigests(c))
	}
	for name, use := range map[string]func(t *testing.T, g *testParityGroup){
		"reconstruction": func(t *testing.T, g *testParityGroup) {
			g.removeReplicas(g.nodes[victim], g.blocks[victim])
			require.Contains(t, g.runCommandOnDataNode(g.nodes[victim], g.commandWithDigests(g.newReconstructCommand(victim))).Err, "digest")
			_, stored := findReplica(g.nodes[victim].state.store, g.blocks[victim].ID)
			require.False(t, stored)
		},
		"reconstruction of the parity": func(t *testing.T, g *testParityGroup) {
			g.removeReplicas(g.parityNode(), g.blocks[parity])
			require.Contains(t, g.runCommandOnDataNode(g.parityNode(), g.commandWithDigests(g.newReconstructCommand(parity))).Err, "digest")
		},
		"re-encoding": func(t *testing.T, g *testParityGroup) {
			require.Contains(t, reencode(g).Err, "digest")
		},
		"degraded read": func(t *testing.T, g *testParityGroup) {
			c := g.commandWithDigests(g.newReconstructCommand(victim))
			g.nn.updateStateAndWakeWaiters(func() {
				g.nn.sources[c.Block.ID] = &control.SourcesReply{Block: c.Block, Sum: c.Sum, Sources: c.Sources}
			})
			_, err := g.parityNode().parity.OpenDegradedReader(t.Context(), c.Block, 0, c.Block.Length, false)
			require.ErrorContains(t, err, "digest")
		},
		"scrub": func(t *testing.T, g *testParityGroup) {
			c := g.commandWithDigests(g.newReconstructCommand(parity))
			c.Kind = protocol.CmdScrubGroup
			g.nn.queueCommand(g.parityNode().ID().UUID, c)
		},
		"verification": func(t *testing.T, g *testParityGroup) {
			verify := func(i int) protocol.ReconstructionResult {
				return g.runCommandOnDataNode(g.nodes[i], g.commandWithDigests(protocol.Command{Kind: protocol.CmdVerifyDigest, Block: g.blocks[i]}))
			}
			require.Empty(t, verify(victim).Err)
			require.Contains(t, verify(forged).Err, "digest")
		},
	} {
		// Also test a forged block that is longer than the block being reconstructed, so that only
		// part of it is read.
		for suffix, forgedLength := range map[string]int{"": 4000, " from a longer member": 5000} {
			t.Run(name+suffix, func(t *testing.T) {
				nn, nodes := startCluster(t, 3)
				g := newTestParityGroup(t, nn, nodes, nil, 4000, forgedLength)
				g.encodeParity()
				g.removeDataReplicasFromParityNode()
				g.forgeReplica(forged)
				use(t, g)
				g.requireReportedCorrupt(t, forged)
			})
		}
	}
	t.Run("encoding", func(t *testing.T) {
		nn, nodes := startCluster(t, 3)
		g := newTestParityGroup(t, nn, nodes, nil, 4000, 4000)
		g.forgeReplica(forged)
		require.Contains(t, g.runCommandOnDataNode(g.parityNode(), g.newEncodeParityCommand()).Err, "digest")
		g.requireReportedCorrupt(t, forged)
	})
}

func (g *testParityGroup) requireReportedCorrupt(t *testing.T, blockIndex int) {
	g.nn.waitUntil(t, "the forged replica is reported", func() bool {
		return slices.ContainsFunc(g.nn.bad, func(b protocol.BadBlock) bool {
			return b.Block == g.blocks[blockIndex] && b.Nodes[0].UUID == g.nodes[blockIndex].ID().UUID
		})
	})
}

// The NameNode may keep any replica that it has listed as a source.
func TestEncodingFailsUnlessEveryReplicaIsCompared(t *testing.T) {
	for name, damage := range map[string]func(*testing.T, *testParityGroup){
		"down":    func(t *testing.T, g *testParityGroup) { require.NoError(t, g.nodes[1].Close()) },
		"missing": func(_ *testing.T, g *testParityGroup) { g.removeReplicas(g.nodes[1], g.blocks[1]) },
		"corrupt": func(t *testing.T, g *testParityGroup) {
			corruptReplica(t, g.nodes[1].fs, g.blocks[1].ID, 5)
		},
	} {
		runOnVirtualTime(t, func(t *testing.T) {
			nn, nodes := startCluster(t, 3)
			g := newTestParityGroup(t, nn, nodes, nil, 100, 100)
			damage(t, g)
			cmd := g.newEncodeParityCommand()
			require.Contains(t, g.runCommandOnDataNode(g.parityNode(), cmd).Err, "digest", name)
			require.Empty(t, findReplicaFiles(t, g.parityNode().fs, cmd.Block.ID), name)
		})
	}
}

func TestExistingReplicaIsComputedAgainIfNoChecksumIsRecorded(t *testing.T) {
	runOnVirtualTime(t, func(t *testing.T) {
		nn, nodes := startCluster(t, 3)
		g := newTestParityGroup(t, nn, nodes, nil, 100, 100)
		g.encodeParity()
		g.forgeReplica(2)
		cmd := g.newReconstructCommand(2)
		cmd.Sum = protocol.BlockSum{}
		require.Empty(t, g.runCommandOnDataNode(nodes[2], cmd).Err)
		requireBlockData(t, nodes[2].cloneAfterPowerFailure(t), g.blocks[2], g.data[2])
	})
}
