package datanode

import (
	"context"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/test/long"
	"redoubt/internal/wire/datatransfer"
)

// newParityGroupWithLostBlock returns an encoded parity group that has lost one data block. The
// fake NameNode tells the parity block's DataNode where the other blocks are.
func newParityGroupWithLostBlock(t *testing.T, lostIndex int, checksumTypes []datatransfer.Checksum, lengths ...int) *testParityGroup {
	nn, nodes := startCluster(t, len(lengths)+1)
	g := newTestParityGroup(t, nn, nodes, checksumTypes, lengths...)
	g.encodeParity()
	g.removeDataReplicasFromParityNode()
	g.setReconstructionSources(lostIndex)
	return g
}

// A degraded read of any range returns the same data, checksums and chunk offset as the lost
// replica did, and so do checksum requests.
func TestDegradedReadMatchesLostReplica(t *testing.T) {
	for _, shape := range parityGroupCases {
		t.Run(shape.name, func(t *testing.T) {
			if shape.name != "ragged" && shape.name != "empty member" {
				long.SkipIfSampling(t)
			}
			g := newParityGroupWithLostBlock(t, 0, shape.sums, shape.lengths...)
			for lost := range shape.lengths {
				g.setReconstructionSources(lost)
				p := g.parityNode()
				own := g.nodes[lost]
				b := g.blocks[lost]
				data := g.data[lost]
				n := int64(len(data))
				ranges := [][2]int64{
					{0, n},
					{0, 0},
					{n, 0},
					{n / 2, n - n/2},
					{0, min(n, 1)},
					{max(0, n-1), min(n, 1)},
					{n / 3, n / 3},
					{min(n, 131_000), min(200, n-min(n, 131_000))},
				}
				rng := rand.New(rand.NewPCG(uint64(lost), 1))
				for range 6 {
					if n > 0 {
						off := rng.Int64N(n)
						ranges = append(ranges, [2]int64{off, rng.Int64N(n - off + 1)})
					}
				}
				for _, r := range ranges {
					for _, noChecksums := range []bool{false, true} {
						require.Equal(
							t,
							readAndConcatenatePackets(t, own, b, r[0], r[1], noChecksums),
							readAndConcatenatePackets(t, p, b, r[0], r[1], noChecksums),
							"range %v",
							r,
						)
					}
					got, err := tryReadBlock(t, p, b, r[0], r[1], false)
					require.NoError(t, err)
					require.True(t, string(got) == string(data[r[0]:r[0]+r[1]]), "range %v", r)
				}
				md5, composite := fetchBlockChecksums(t, own, b)
				md5P, compositeP := fetchBlockChecksums(t, p, b)
				require.Equal(t, md5, md5P)
				require.Equal(t, composite, compositeP)
				requireSameCompositeCRCs(t, own, p, b)
				_, err := tryReadBlock(t, p, b, n, 1, false)
				require.ErrorContains(t, err, "don't match block")
				require.Zero(t, counterValue(&p.parity.Counters().DegradedFailures))
				waitForDegradedReadsToEnd(t, p)
			}
		})
	}
}

// waitForDegradedReadsToEnd waits until DataNode n has no degraded read in progress. A read may
// still count as in progress after its client has finished.
func waitForDegradedReadsToEnd(t *testing.T, n *testDataNode) {
	t.Helper()
	require.Eventually(t, func() bool { return n.parity.ActiveReaders() == 0 }, waitTimeout, time.Millisecond)
}

// readAndConcatenatePackets reads a range of block b and returns the response header, all checksums
// and all data. The result does not depend on how the DataNode split the data into packets.
func readAndConcatenatePackets(t *testing.T, n *testDataNode, b dfs.Block, off, length int64, noChecksums bool) []any {
	t.Helper()
	c := dialDataNode(t, n)
	defer c.Close()
	resp, err := c.Call(
		&datatransfer.ReadRequest{
			Block:       datatransfer.BlockRef{PoolID: testCluster.PoolID, Block: b},
			Client:      "test",
			Offset:      off,
			Length:      length,
			NoChecksums: noChecksums,
		},
	)
	require.NoError(t, err)
	require.NoError(t, resp.Err())
	var sums, data []byte
	for seqno, at := int64(0), resp.Read.ChunkOffset; ; seqno++ {
		var p datatransfer.Packet
		require.NoError(t, c.ReadPacket(&p))
		require.Equal(t, []int64{seqno, at}, []int64{p.Seqno, p.Offset})
		sums = append(sums, p.Checksums...)
		data = append(data, p.Data...)
		at += int64(len(p.Data))
		if p.Last {
			return []any{*resp.Read, string(sums), string(data)}
		}
	}
}

// requireSameCompositeCRCs checks that two DataNodes return the same composite CRCs for stripes and
// prefixes of a block.
func requireSameCompositeCRCs(t *testing.T, replicaNode, parityNode *testDataNode, b dfs.Block) {
	ask := func(n *testDataNode, length, stripe int64) *datatransfer.ChecksumResult {
		b.Length = length
		c := dialDataNode(t, n)
		defer c.Close()
		resp, err := c.Call(
			&datatransfer.ChecksumRequest{
				Block:        datatransfer.BlockRef{PoolID: testCluster.PoolID, Block: b},
				Kind:         datatransfer.ChecksumComposite,
				StripeLength: stripe,
			},
		)
		if err != nil {
			return nil // the DataNode disconnects if the stripe length is unaligned
		}
		require.NoError(t, resp.Err())
		return resp.Checksum
	}
	for _, length := range []int64{b.Length, b.Length / 2} {
		for _, stripe := range []int64{0, 1000, 65536, 100} {
			require.Equal(t, ask(replicaNode, length, stripe), ask(parityNode, length, stripe), "%d bytes, stripe %d", length, stripe)
		}
	}
}

// Reading a block that can't be reconstructed fails with replica-not-found, and concurrent readers
// share one NameNode lookup.
func TestReadOfUnknownBlockFails(t *testing.T) {
	runOnVirtualTime(t, func(t *testing.T) {
		nn, nodes := startCluster(t, 1)
		b := newBlockWithUniqueID()
		b.Length = 100
		var wg sync.WaitGroup
		for range 20 {
			wg.Go(func() {
				_, err := tryReadBlock(t, nodes[0], b, 0, 100, false)
				if err == nil || dfs.ErrorKind(err) != dfs.Other {
					t.Errorf("the read returned %v, want an error of kind Other", err)
				}
			})
		}
		wg.Wait()
		for range 20 {
			_, err := tryReadBlock(t, nodes[0], b, 0, 100, false)
			require.ErrorContains(t, err, "Replica not found for "+b.String())
		}
		require.Equal(t, 1, nn.sourceLookups)
		stale := writeBlock(t, newBlockWithUniqueID(), randomBytes(100, 1), nodes)
		stale.GenStamp++
		_, err := tryReadBlock(t, nodes[0], stale, 0, 100, false)
		require.Error(t, err)
		require.Equal(t, 1, nn.sourceLookups, "a replica that is too old is not a missing one")
	})
}

// Without a NameNode, the reader gets the usual replica-not-found error.
func TestReadOfUnknownBlockWithoutNameNode(t *testing.T) {
	nn, nodes := startCluster(t, 1)
	nn.stop()
	b := newBlockWithUniqueID()
	_, err := tryReadBlock(t, nodes[0], b, 0, 100, false)
	require.ErrorContains(t, err, "Replica not found for "+b.String())
}

// If a degraded read's cached block locations are out of date, the DataNode asks the NameNode
// again.
func TestDegradedReadRefreshesBlockLocations(t *testing.T) {
	runOnVirtualTime(t, func(t *testing.T) {
		g := newParityGroupWithLostBlock(t, 1, nil, 300_000, 300_000, 300_000)
		p := g.parityNode()
		requireBlockData(t, p, g.blocks[1], g.data[1])
		lookupsBefore := g.nn.sourceLookups
		requireBlockData(t, p, g.blocks[1], g.data[1])
		require.Equal(t, lookupsBefore, g.nn.sourceLookups)
		g.writeBlock(g.blocks[2], g.data[2], datatransfer.DefaultChecksum, g.nodes[1]) // move data block 2 to another DataNode
		g.removeReplicas(g.nodes[2], g.blocks[2])
		g.nodes[2] = g.nodes[1]
		g.setReconstructionSources(1)
		requireBlockData(t, p, g.blocks[1], g.data[1])
		require.Equal(t, lookupsBefore+1, g.nn.sourceLookups)
		g.removeReplicas(g.nodes[1], g.blocks[2])
		_, err := tryReadBlock(t, p, g.blocks[1], 0, 10, false)
		require.ErrorContains(t, err, "Replica not found")
		require.Equal(t, lookupsBefore+2, g.nn.sourceLookups)
		require.Positive(t, counterValue(&p.parity.Counters().DegradedFailures))
		waitForDegradedReadsToEnd(t, p)
	})
}

// In a degraded read, data from a corrupt source block or with the wrong CRC never reaches the
// reader, and the corruption is reported.
func TestDegradedReadWithCorruptSource(t *testing.T) {
	g := newParityGroupWithLostBlock(t, 0, nil, 500_000, 500_000, 500_000)
	p, nn := g.parityNode(), g.nn
	// Corrupt the last packet: a source that is still sending misses its reader's checksum error.
	corruptReplica(t, g.nodes[2].fs, g.blocks[2].ID, 480_000)
	got, err := tryReadBlock(t, p, g.blocks[0], 0, 500_000, false)
	require.Error(t, err)
	require.Equal(t, string(g.data[0][:len(got)]), string(got))
	require.LessOrEqual(t, len(got), 480_000)
	nn.waitUntil(t, "the corrupt source is reported", func() bool {
		return len(nn.bad) > 0 && nn.bad[0].ID == g.blocks[2].ID && nn.bad[0].Nodes[0].UUID == g.nodes[2].ID().UUID
	})
	got, err = tryReadBlock(t, p, g.blocks[0], 0, 470_000, false)
	require.NoError(t, err, "a range that does not need the corrupt bytes")
	require.Equal(t, string(g.data[0][:470_000]), string(got))

	g = newParityGroupWithLostBlock(t, 0, nil, 500_000, 500_000)
	g.nn.updateStateAndWakeWaiters(func() { g.nn.sources[g.blocks[0].ID].Sum.CRC ^= 1 })
	got, err = tryReadBlock(t, g.parityNode(), g.blocks[0], 0, 500_000, false)
	require.Error(t, err)
	require.Less(t, len(got), 500_000)
	require.NoError(t, g.nodes[1].Close())
	_, err = tryReadBlock(t, g.parityNode(), g.blocks[0], 0, 500_000, false)
	require.Error(t, err)
	waitForDegradedReadsToEnd(t, g.parityNode())
}

// A source block with wrong data but valid checksums is detected, because the reconstructed block
// does not match its recorded CRC.
func TestDegradedReadDetectsWrongSourceData(t *testing.T) {
	g := newParityGroupWithLostBlock(t, 0, nil, 300_000, 300_000, 300_000)
	n := g.nodes[1]
	g.removeReplicas(n, g.blocks[1])
	wrong := append([]byte(nil), g.data[1]...)
	wrong[77] ^= 1
	g.writeBlock(dfs.Block{ID: g.blocks[1].ID, GenStamp: g.blocks[1].GenStamp}, wrong, datatransfer.DefaultChecksum, n)
	got, err := tryReadBlock(t, g.parityNode(), g.blocks[0], 0, 300_000, false)
	require.Error(t, err)
	require.Less(t, len(got), 300_000)
	g.nn.waitUntil(t, "the wrong source is reported", func() bool {
		return len(g.nn.bad) == 1 && g.nn.bad[0].Block == g.blocks[1] && g.nn.bad[0].Nodes[0].UUID == n.ID().UUID
	})
}

// Degraded reads beyond the concurrency limit wait in a queue. When a reader disconnects, another
// read can start.
func TestDegradedReadSlotsAreLimitedAndFreed(t *testing.T) {
	g := newParityGroupWithLostBlock(t, 0, nil, 3_000_000, 3_000_000)
	p := g.parityNode()
	for range 5 {
		c := dialDataNode(t, p)
		br, err := c.StartRead(
			&datatransfer.ReadRequest{Block: datatransfer.BlockRef{PoolID: testCluster.PoolID, Block: g.blocks[0]}, Client: "test", Length: 3_000_000},
		)
		require.NoError(t, err)
		_, err = br.Next()
		require.NoError(t, err)
		require.NoError(t, c.Close())
	}
	var wg sync.WaitGroup
	for i := range 40 {
		wg.Go(func() {
			off := int64(i) * 70_001
			got, err := tryReadBlock(t, p, g.blocks[0], off, 200_000, false)
			if err != nil || string(got) != string(g.data[0][off:off+200_000]) {
				t.Errorf("range at %d: %v", off, err)
			}
		})
	}
	wg.Wait()
	waitForDegradedReadsToEnd(t, p)
	require.EqualValues(t, 45, counterValue(&p.parity.Counters().Degraded))
	require.LessOrEqual(t, counterValue(&p.parity.Counters().RemoteBytes), float64(40*200_000+40*1024+5*3_000_000), "ranges read only ranges")
}

func TestPausedDegradedReadsDelayNoOther(t *testing.T) {
	g := newParityGroupWithLostBlock(t, 0, nil, 4000, 4000)
	p, b := g.parityNode(), g.blocks[0]
	for i := range p.cfg.Limits.DegradedStreams + 1 {
		ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
		defer cancel()
		r, err := p.parity.OpenDegradedReader(ctx, b, 0, b.Length, false)
		require.NoError(t, err)
		defer r.Close()
		_, err = r.Read(make([]byte, 512), nil)
		require.NoError(t, err)
		require.Equal(t, i+1, p.DegradedReadCount())
	}
}
