package minicluster_test

import (
	"bytes"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/minicluster"
)

// runCluster calls use with a cluster, and closes the cluster.
func runCluster(t *testing.T, cfg minicluster.Config, use func(*minicluster.Cluster)) {
	t.Helper()
	cfg.HTTPPort = -1
	c, err := minicluster.New(t.Context(), minicluster.WithoutChildProcesses(cfg))
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close()) }()
	use(c)
}

// describeNodes returns what a restart must preserve.
func describeNodes(c *minicluster.Cluster) []any {
	racks, volumes := map[string]int{}, map[[2]any]int{}
	for _, r := range c.NameNode().StorageReports(dfs.ReportLive) {
		racks[r.Node.Location]++
	}
	arrays := 0
	for i := range c.DataTransferAddrs() {
		dn := c.DataNode(i).DataNode()
		arrays += len(dn.RAIDArrayStatuses())
		for _, v := range dn.Volumes() {
			volumes[[2]any{v.Type, v.Capacity == 64<<20}]++
		}
	}
	return []any{len(c.RPCAddrs()), racks, volumes, arrays, c.KeyProvider() != ""}
}

func TestRestartKeepsNodesOfDirectory(t *testing.T) {
	for name, cfg := range map[string]minicluster.Config{
		"DataNodes and racks": {Datanodes: 5, Racks: 2},
		"NameNodes":           {NameNodes: 3, Datanodes: -1},
		"disks":               {Datanodes: 1, StorageTypes: []dfs.StorageType{dfs.StorageSSD, dfs.StorageDisk}, Capacity: 64 << 20},
		"array and KMS":       {Datanodes: 1, StorageTypes: make([]dfs.StorageType, 3), Array: true, KMS: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfg.Dir = t.TempDir()
			var want []any
			runCluster(t, cfg, func(c *minicluster.Cluster) { want = describeNodes(c) })
			runCluster(t, minicluster.Config{Dir: cfg.Dir}, func(c *minicluster.Cluster) { require.Equal(t, want, describeNodes(c)) })
			if cfg.NameNodes > 1 {
				_, err := minicluster.New(t.Context(), minicluster.Config{Dir: cfg.Dir, NameNodes: 1})
				require.ErrorContains(t, err, "has 3 NameNodes and cannot start with 1")
			}
		})
	}
}

func TestRestartFindsNodesByTheirDirectories(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	data := randomBytes(1000)
	runCluster(t, minicluster.Config{Dir: dir, Datanodes: 2, StorageTypes: make([]dfs.StorageType, 2)}, func(c *minicluster.Cluster) {
		writeFile(t, c.Client(), "/f", data)
	})
	check := func(c *minicluster.Cluster) {
		require.Len(t, c.DataTransferAddrs(), 2)
		require.Len(t, c.DataNodeHandle(1).Dirs(), 2)
		got, err := fs.ReadFile(c.FS(), "f")
		require.NoError(t, err)
		require.True(t, bytes.Equal(data, got))
	}

	// A start with fewer nodes is reported, and does not affect the next one.
	var log lockedLogBuffer
	fewer := minicluster.Config{Dir: dir, Datanodes: 1, Log: slog.New(slog.NewTextHandler(&log, nil))}
	runCluster(t, fewer, func(c *minicluster.Cluster) { require.Len(t, c.DataTransferAddrs(), 1) })
	require.Regexp(t, `not all DataNodes of the directory are started.* started=1 of=2`, log.text.String())
	runCluster(t, minicluster.Config{Dir: dir}, check)

	// Earlier releases recorded nothing.
	file := filepath.Join(dir, "nodes.json")
	require.NoError(t, os.Remove(file))
	runCluster(t, minicluster.Config{Dir: dir}, check)

	require.NoError(t, os.WriteFile(file, []byte("{"), 0o644))
	_, err := minicluster.New(t.Context(), minicluster.Config{Dir: dir})
	require.ErrorContains(t, err, file+" is corrupt")
}

func TestRestartKeepsAddedDataNodesAndNamedRacks(t *testing.T) {
	dir := t.TempDir()
	want := map[string]int{"/a": 2, "/b": 1}
	var closed *minicluster.Cluster
	runCluster(t, minicluster.Config{Dir: dir, Datanodes: 2, RackNames: []string{"/a", "/a"}}, func(c *minicluster.Cluster) {
		_, err := c.AddDataNode(t.Context(), "/b")
		require.NoError(t, err)
		require.Contains(t, describeNodes(c), want)
		closed = c
	})

	_, err := closed.AddDataNode(t.Context(), "")
	require.ErrorContains(t, err, "the cluster is closed")

	runCluster(t, minicluster.Config{Dir: dir}, func(c *minicluster.Cluster) {
		require.Contains(t, describeNodes(c), want)
	})
}
