package server

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode"
	"redoubt/internal/namenode/journal"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/namenode/safemode"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/feature"
	"redoubt/internal/wire/control"
	"redoubt/vfs"
)

var (
	scaleFiles = flag.Int("pages.files", 20_000, "files of the NameNode whose pages are measured")
	scaleHold  = flag.Duration("pages.hold", 0, "how long to serve before measuring, for a look with a browser")
)

// The number of DataNodes and of files per directory in the benchmark. In addition, one large
// directory holds a fifth of all files.
const (
	scaleNodes       = 100
	scaleFilesPerDir = 1000
)

// BenchmarkConsolePages measures the console's views on a large NameNode.
// The -pages.files flag sets the number of files.
func BenchmarkConsolePages(b *testing.B) {
	dir := b.TempDir()
	blocks := formatLargeNamespace(b, dir, *scaleFiles)
	s, err := Start(b.Context(), Config{RPC: "127.0.0.1:0", HTTP: "127.0.0.1:0", NameNode: namenode.Config{
		FS: vfs.OS(), NameDirs: []string{dir}, Superuser: "root", SafeMode: safemode.Config{Extension: -1}}})
	require.NoError(b, err)
	defer s.Close()
	sendHeartbeats := registerFakeDatanodes(b, s.NameNode(), blocks)
	base := "http://" + s.HTTPAddr().String() + "/"
	if *scaleHold > 0 {
		fmt.Println("look at", base)
		ctx, cancel := context.WithTimeout(b.Context(), *scaleHold)
		defer cancel()
		for t := time.NewTicker(3 * time.Second); ctx.Err() == nil; {
			sendHeartbeats()
			select {
			case <-t.C:
			case <-ctx.Done():
			}
		}
	}
	files := "console/webhdfs/v1/big?op=LISTSTATUS_BATCH&startAfter="
	for _, page := range [][2]string{{"overview"}, {"datanodes"}, {"redundancy"}, {"snapshots"}, {"activity", "console/v1/activity?for=240"}, {"log"}, {"audit"},
		{"directory", files}, {"directory's middle", files + "f5"}, {"metrics", "metrics"}, {"jmx", "jmx"}} {
		b.Run(page[0], func(b *testing.B) {
			var worst time.Duration
			for b.Loop() {
				begun := time.Now()
				r, err := http.Get(base + cmp.Or(page[1], "console/v1/"+page[0]))
				require.NoError(b, err)
				n, err := io.Copy(io.Discard, r.Body)
				require.NoError(b, err)
				r.Body.Close()
				require.Equal(b, http.StatusOK, r.StatusCode)
				b.ReportMetric(float64(n)/1024, "KiB")
				worst = max(worst, time.Since(begun))
			}
			b.ReportMetric(worst.Seconds()*1000, "worst-ms")
		})
	}
}

// formatLargeNamespace formats a name directory with n single-block files and returns their blocks.
func formatLargeNamespace(b *testing.B, dir string, n int) []dfs.Block {
	s := namespace.New(namespace.Options{Mode: 0o755, Time: 1, FeatureLevel: feature.Latest})
	var buf []byte
	var tx dfs.TxID
	apply := func(o op.Op) any {
		buf = op.Encode(buf[:0], o)
		tx++
		result, err := s.Apply(tx, buf)
		require.NoError(b, err)
		return result
	}
	now := op.Head{Time: time.Now().UnixMilli()}
	next := dfs.RootInodeID // inode IDs are sequential
	mkdir := func(name string) dfs.InodeID {
		apply(&op.Mkdirs{Head: now, Parent: dfs.RootInodeID, Names: []string{name}, Mode: 0o755, Owner: "root"})
		next++
		return next
	}
	big := mkdir("big")
	small := big
	blocks := make([]dfs.Block, n)
	for i := range blocks {
		parent := big
		if i >= n/5 {
			if i%scaleFilesPerDir == 0 || small == big {
				small = mkdir(fmt.Sprintf("dir%06d", i/scaleFilesPerDir))
			}
			parent = small
		}
		apply(&op.Create{Head: now, Parent: parent, Names: []string{fmt.Sprintf("f%08x", uint32(i)*0x9e3779b1)}, Mode: 0o644, Owner: "root", Holder: "holder",
			Flags: protocol.CreateFlagCreate, Replication: 3, BlockSize: 128 << 20})
		next++
		block := apply(&op.AddBlock{Head: now, File: next, Holder: "holder"}).(*op.AddBlockResult).Block
		block.Length = 1000
		apply(&op.Close{Head: now, File: next, Holder: "holder", Last: block})
		blocks[i] = block
	}
	require.NoError(
		b,
		journal.FormatWithInitialState(
			vfs.OS(),
			[]string{dir},
			namenode.NewClusterIdentity("", time.Now()),
			checkpointViewAdapter{s.NewCheckpointView()},
			false,
		),
	)
	return blocks
}

// checkpointViewAdapter wraps the frozen view of a namespace from which an fsimage is written. Its
// Release method does nothing, because the benchmark discards that namespace.
type checkpointViewAdapter struct{ *namespace.CheckpointView }

func (checkpointViewAdapter) Release() {}

// registerFakeDatanodes registers simulated DataNodes and sends their block reports, leaving some
// blocks with one replica or none. It returns a function that sends their heartbeats.
func registerFakeDatanodes(b *testing.B, n *namenode.NameNode, blocks []dfs.Block) (sendHeartbeats func()) {
	type node struct {
		id     dfs.DataNodeID
		disks  []dfs.StorageReport
		report control.BlockReportRequest
		last   dfs.BlockID
	}
	nodes := make([]node, scaleNodes)
	for i := range nodes {
		d := &nodes[i]
		d.id = dfs.DataNodeID{
			UUID:     fmt.Sprintf("dn-%d", i),
			IP:       fmt.Sprintf("10.0.0.%d", i+1),
			Host:     fmt.Sprintf("host%d", i),
			XferPort: 9866,
			IPCPort:  9867,
			InfoPort: 9864,
		}
		d.disks = []dfs.StorageReport{{UUID: fmt.Sprintf("ds-%d", i), Type: dfs.StorageDisk, Capacity: 1 << 40, Used: 1 << 38, Remaining: 3 << 38}}
		d.report = control.BlockReportRequest{UUID: d.id.UUID, PoolID: n.ClusterInfo().PoolID, Storage: d.disks[0].UUID, ReportID: 1, Parts: 1}
		_, err := n.Register(b.Context(), &control.RegisterRequest{
			MaxLevel: feature.Latest,
			Node:     d.id, Cluster: n.ClusterInfo(), Storages: d.disks})
		require.NoError(b, err)
	}
	for i, block := range blocks {
		replicas := 3
		switch {
		case i%50_000 == 7:
			replicas = 0
		case i%1000 == 7:
			replicas = 1
		}
		for k := range replicas {
			d := &nodes[(i+k*33)%scaleNodes]
			d.report.Blocks = control.AppendReplica(d.report.Blocks, d.last, protocol.Replica{Block: block})
			d.last = block.ID
			d.report.Count++
		}
	}
	sendHeartbeats = func() {
		for i := range nodes {
			_, err := n.Heartbeat(b.Context(), &control.HeartbeatRequest{UUID: nodes[i].id.UUID, Storages: nodes[i].disks})
			require.NoError(b, err)
		}
	}
	sendHeartbeats()
	for i := range nodes {
		_, err := n.BlockReport(b.Context(), &nodes[i].report)
		require.NoError(b, err)
	}
	return sendHeartbeats
}
