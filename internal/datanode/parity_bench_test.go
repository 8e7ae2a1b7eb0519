package datanode

import (
	"fmt"
	"io"
	"net"
	"syscall"
	"testing"
	"time"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/datatransfer"
	"redoubt/vfs"
)

const benchDataBlockSize = 32 << 20

// storeFinalizedReplica writes a finalized replica directly to a DataNode's store.
func storeFinalizedReplica(b testing.TB, n *testDataNode, block dfs.Block, data []byte) dfs.Block {
	w, err := n.state.store.Create(blockstore.CreateOptions{Block: block})
	if err != nil {
		b.Fatal(err)
	}
	sums := make([]byte, datatransfer.DefaultChecksum.Size(1<<20))
	for at := 0; at < len(data); at += 1 << 20 {
		piece := data[at:min(at+1<<20, len(data))]
		covers := sums[:datatransfer.DefaultChecksum.Size(len(piece))]
		datatransfer.DefaultChecksum.ComputeSums(covers, piece)
		if err := w.Write(int64(at), piece, covers, true); err != nil {
			b.Fatal(err)
		}
	}
	x, err := w.Finalize()
	if err != nil {
		b.Fatal(err)
	}
	return x.Block
}

// BenchmarkEncodeParity reconstructs a 32 MiB block from k others on one DataNode, in memory and in
// the real disk's page cache. It covers the whole path from the source files to the durable
// replica. Throughput counts reconstructed bytes; MB/core-s uses the process's CPU time, so other
// load on the machine does not affect it.
func BenchmarkEncodeParity(b *testing.B) {
	for _, k := range []int{2, 4, 8} {
		for _, where := range []string{"mem", "disk"} {
			b.Run(fmt.Sprintf("k=%d/%s", k, where), func(b *testing.B) {
				nn := startFakeNameNode(b, "127.0.0.1:0")
				cfg := newTestDataNodeConfig(newMemFS(), nn.addr)
				if where == "disk" {
					cfg.FS = vfs.OS()
					cfg.Volumes = []blockstore.VolumeConfig{{Dir: b.TempDir()}}
				}
				n := startTestDataNode(b, cfg)
				cmd := protocol.Command{Kind: protocol.CmdReconstruct}
				for i := range k {
					block := storeFinalizedReplica(b, n, newBlockWithUniqueID(), randomBytes(benchDataBlockSize, uint64(i)))
					cmd.Sources = append(cmd.Sources, protocol.BlockSource{Block: block, Targets: []protocol.Target{commandTargetForNode(n)}})
				}
				b.SetBytes(benchDataBlockSize)
				b.ReportAllocs()
				used := -processCPUTime(b)
				for b.Loop() {
					cmd.Block = newBlockWithUniqueID()
					cmd.Block.Length = -1
					res, err := n.parity.EncodeOrReconstructBlock(b.Context(), cmd, false)
					if err != nil {
						b.Fatal(err)
					}
					b.StopTimer()
					if err := n.state.store.Invalidate(res.Replica.Block).Err; err != nil {
						b.Fatal(err)
					}
					b.StartTimer()
				}
				used += processCPUTime(b)
				b.ReportMetric(float64(b.N)*benchDataBlockSize/1e6/used.Seconds(), "MB/core-s")
			})
		}
	}
}

func processCPUTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkDegradedRead compares a degraded read of a 32 MiB block from 4 local DataNodes with a
// normal read.
func BenchmarkDegradedRead(b *testing.B) {
	nn := startFakeNameNode(b, "127.0.0.1:0")
	var nodes []*testDataNode
	for range 5 {
		nodes = append(nodes, startTestDataNode(b, newTestDataNodeConfig(newMemFS(), nn.addr)))
	}
	reply := &control.SourcesReply{Block: newBlockWithUniqueID()}
	reply.Block.Length = benchDataBlockSize
	for i, n := range nodes[1:] {
		block := storeFinalizedReplica(b, n, newBlockWithUniqueID(), randomBytes(benchDataBlockSize, uint64(i)))
		reply.Sources = append(reply.Sources, protocol.BlockSource{Block: block, Targets: []protocol.Target{commandTargetForNode(n)}})
	}
	nn.updateStateAndWakeWaiters(func() { nn.sources[reply.Block.ID] = reply })
	for _, c := range []struct {
		name  string
		n     *testDataNode
		block dfs.Block
	}{{"healthy", nodes[4], reply.Sources[3].Block}, {"degraded", nodes[4], reply.Block}} {
		b.Run(c.name, func(b *testing.B) {
			b.SetBytes(benchDataBlockSize)
			b.ReportAllocs()
			used := -processCPUTime(b)
			for b.Loop() {
				if err := readAndDiscardBlock(c.n, c.block); err != nil {
					b.Fatal(err)
				}
			}
			used += processCPUTime(b)
			b.ReportMetric(float64(b.N)*benchDataBlockSize/1e6/used.Seconds(), "MB/core-s")
		})
	}
}

// readAndDiscardBlock reads a whole block like a client and discards the data.
func readAndDiscardBlock(n *testDataNode, block dfs.Block) error {
	nc, err := net.Dial("tcp", n.TransferAddr().String())
	if err != nil {
		return err
	}
	return readAndDiscardBlockOnConn(nc, block)
}

func readAndDiscardBlockOnConn(nc net.Conn, block dfs.Block) error {
	defer nc.Close()
	c := datatransfer.NewConn(nc)
	defer c.ReleaseBuffer()
	br, err := c.StartRead(
		&datatransfer.ReadRequest{Block: datatransfer.BlockRef{PoolID: testCluster.PoolID, Block: block}, Client: "bench", Length: block.Length},
	)
	for err == nil {
		_, err = br.Next()
	}
	if err != io.EOF {
		return err
	}
	return br.Finish()
}
