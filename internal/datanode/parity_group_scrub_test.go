package datanode

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/test/long"
	"redoubt/internal/wire/datatransfer"
	"redoubt/vfs"
)

// scrubAndWait schedules a scrub of the parity group and waits for it to finish.
func (g *testParityGroup) scrubAndWait() {
	t := g.t.(*testing.T)
	t.Helper()
	p := g.parityNode()
	m := p.parity.Counters()
	before := counterValue(&m.Scrubs)
	i := len(g.blocks) - 1
	g.nn.queueCommand(p.ID().UUID, protocol.Command{Kind: protocol.CmdScrubGroup, PoolID: testCluster.PoolID, Block: g.blocks[i],
		Sources: g.sourcesExceptBlock(i), Sum: protocol.BlockSum{CRC: g.crcs[i], HasCRC: true}})
	require.Eventually(t, func() bool { return counterValue(&m.Scrubs) > before && p.parity.PendingJobs() == 0 }, waitTimeout, time.Millisecond)
}

// Scrubbing a parity group reports each block whose CRC differs from the one that the NameNode
// recorded. For a healthy group with CRC32C checksums, it reports nothing and reads no block data.
func TestParityScrubReportsCRCMismatch(t *testing.T) {
	nn, nodes := startCluster(t, 4)
	g := newTestParityGroup(t, nn, nodes, []datatransfer.Checksum{{Type: dfs.ChecksumCRC32C, BytesPer: 512}, odd1000}, 300_000, 123_456, 70_000)
	g.encodeParity()
	g.removeDataReplicasFromParityNode()
	local := counterValue(&g.parityNode().parity.Counters().LocalBytes)
	g.scrubAndWait()
	require.Empty(t, nn.bad)
	require.Equal(t, local, counterValue(&g.parityNode().parity.Counters().LocalBytes))
	require.Zero(t, counterValue(&g.parityNode().parity.Counters().RemoteBytes))

	for i, b := range g.blocks {
		// A replica with wrong data but valid chunk checksums is detected only by the block CRC
		// that the NameNode recorded.
		n := g.nodes[i]
		g.removeReplicas(n, b)
		wrong := append([]byte(nil), g.data[i]...)
		wrong[i*1000] ^= 1
		g.writeBlock(dfs.Block{ID: b.ID, GenStamp: b.GenStamp}, wrong, g.checksumType(i), n)
		before := len(nn.bad)
		g.scrubAndWait()
		nn.waitUntil(t, "the wrong replica is reported", func() bool { return len(nn.bad) > before })
		bad := nn.bad[len(nn.bad)-1]
		require.Equal(t, b, bad.Block)
		require.Equal(t, n.ID().UUID, bad.Nodes[0].UUID)
		require.Empty(t, g.runCommandOnDataNode(n, g.newReconstructCommand(i)).Err)
		requireBlockData(t, n, b, g.data[i])
	}
	before := len(nn.bad)
	require.NoError(t, nodes[0].Close())
	g.scrubAndWait()
	require.Len(t, nn.bad, before, "a node that is down says nothing about its replica")
	require.Zero(t, counterValue(&g.parityNode().parity.Counters().InconsistentGroups))
}

// A block's CRC32C can't be derived from CRC32 chunk checksums, so the scrub reads such blocks in
// full.
func TestParityScrubFullyReadsBlocksWithoutCRC32C(t *testing.T) {
	nn, nodes := startCluster(t, 3)
	g := newTestParityGroup(t, nn, nodes, []datatransfer.Checksum{ieee512}, 300_000, 300_000)
	g.encodeParity()
	g.removeDataReplicasFromParityNode()
	g.scrubAndWait()
	require.Empty(t, nn.bad)
	require.EqualValues(t, 300_000, counterValue(&g.parityNode().parity.Counters().RemoteBytes))
	g.crcs[0] ^= 1
	g.scrubAndWait()
	nn.waitUntil(t, "it is reported", func() bool { return len(nn.bad) == 1 })
	require.Equal(t, g.blocks[0], nn.bad[0].Block)
	require.True(t, nn.bad[0].Refuted)
}

// The result of a parity encoding reaches the NameNode after the block report for the new replica,
// even if the NameNode was unavailable when the encoding finished.
func TestEncodingResultsAreReportedAfterNameNodeOutage(t *testing.T) {
	nn, nodes := startCluster(t, 3)
	g := newTestParityGroup(t, nn, nodes, nil, 1000, 1000)
	p := g.parityNode()
	nn.mu.Lock()
	nn.incrementalErr = dfs.Errorf(dfs.Retriable, "not now")
	nn.mu.Unlock()
	var want []dfs.BlockID
	for range 5 {
		cmd := g.newEncodeParityCommand()
		p.parity.SubmitReconstructCommand(cmd, p.sessions[0].queueParityResult)
		want = append(want, cmd.Block.ID)
	}
	require.Eventually(t, func() bool { return counterValue(&p.parity.Counters().Encodings) == 5 }, waitTimeout, time.Millisecond)
	nn.mu.Lock()
	require.Empty(t, nn.parityResults)
	nn.incrementalErr = nil
	nn.mu.Unlock()
	nn.waitUntil(t, "all are reported", func() bool { return len(nn.parityResults) == 5 })
	var got []dfs.BlockID
	for _, f := range nn.parityResults {
		got = append(got, f.Block.ID)
		require.Equal(t, 1, nn.countReceivedReportsLocked(f.Block))
	}
	require.ElementsMatch(t, want, got)
}

// After a crash at any step of parity encoding, the parity block is either complete or absent, and
// the encoding can be repeated.
func TestEncodeParityCrashAtEveryStep(t *testing.T) {
	nn := startFakeNameNode(t, "127.0.0.1:0")
	const n = 200_000
	stride := long.CaseCountForConcurrencyTests(5, 1)
	for step, finished := 0, false; !finished; step += stride {
		mem := newMemFS()
		cfg := newTestDataNodeConfig(mem, nn.addr)
		cfg.Volumes = []blockstore.VolumeConfig{{Dir: "/d1"}}
		p := startTestDataNode(t, cfg)
		g := &testParityGroup{t: t, nn: nn, nodes: []*testDataNode{p, p}}
		for i := range 2 {
			data := randomBytes(n+i, uint64(i))
			g.data = append(g.data, data)
			g.blocks = append(g.blocks, storeFinalizedReplica(t, p, newBlockWithUniqueID(), data))
		}
		cmd := g.newEncodeParityCommand()
		mem.StopAfter(step)
		_, err := p.parity.EncodeOrReconstructBlock(t.Context(), cmd, false)
		finished = err == nil && !mem.Stopped()
		require.NoError(t, p.Close())
		p.cfg.FS = mem.CrashClone(vfs.Choice{})
		again := startTestDataNode(t, p.cfg)
		require.Empty(t, listTempFilesInVolumes(t, p.cfg.FS, "/d1"), "step %d", step)
		if x, ok := findReplica(again.state.store, cmd.Block.ID); ok {
			require.Equal(t, dfs.ReplicaFinalized, x.State, "step %d", step)
			requireBlockData(t, again, x.Block, g.expectedParity())
		} else {
			require.Error(t, err, "step %d", step)
		}
		_, err = again.parity.EncodeOrReconstructBlock(t.Context(), cmd, false)
		require.NoError(t, err, "step %d", step)
		requireBlockData(t, again, dfs.Block{ID: cmd.Block.ID, GenStamp: cmd.Block.GenStamp}, g.expectedParity())
		require.NoError(t, again.Close())
		require.Less(t, step, 1000)
	}
}

// The volume scanner finds and reports a corrupt replica that no client reads. The block is then
// reconstructed, and the corrupt replica is quarantined.
func TestReplicaFoundCorruptByScannerIsReconstructed(t *testing.T) {
	nn, nodes := startCluster(t, 3)
	g := newTestParityGroup(t, nn, nodes, nil, 100_000, 100_000)
	g.encodeParity()
	g.removeDataReplicasFromParityNode()
	corruptReplica(t, nodes[0].fs, g.blocks[0].ID, 77_777)
	_, err := nodes[0].state.store.Scrub(t.Context(), nil)
	require.NoError(t, err)
	nn.waitUntil(t, "the corruption is reported", func() bool { return len(nn.bad) == 1 && nn.bad[0].Block == g.blocks[0] })
	require.Empty(t, g.runCommandOnDataNode(nodes[0], g.newReconstructCommand(0)).Err)
	requireBlockData(t, nodes[0], g.blocks[0], g.data[0])
	aside := 0
	for _, f := range findReplicaFiles(t, nodes[0].fs, g.blocks[0].ID) {
		if strings.Contains(f, "/aside/") {
			aside++
		}
	}
	require.Equal(t, 2, aside)
	stats, err := nodes[0].state.store.Scrub(t.Context(), nil)
	require.NoError(t, err)
	require.Zero(t, stats.Corrupt)
}
