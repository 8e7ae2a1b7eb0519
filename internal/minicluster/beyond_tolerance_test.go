package minicluster_test

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/minicluster"
	"redoubt/internal/namenode"
	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/test/long"
)

// shortenLiveness makes the NameNode declare a DataNode dead after three seconds.
func shortenLiveness(cfg *namenode.Config) {
	cfg.Blocks.Liveness = blockmanager.Liveness{Heartbeat: 100 * time.Millisecond, Recheck: time.Second, Stale: 2 * time.Second}
	cfg.Blocks.Repair.Interval = 100 * time.Millisecond
}

// A block group loses its DataNodes one by one. The last one then serves two internal blocks to
// clients, and to the DataNode that reconstructs the third.
func TestBlockGroupOutlivesAllButOneDataNode(t *testing.T) {
	long.SkipUnlessEnabled(t)
	t.Parallel()
	c := startCluster(t, minicluster.Config{Datanodes: 3, NameNode: shortenLiveness})
	cl, data := c.Client(), randomBytes(3<<20+5)
	require.NoError(t, cl.Mkdirs(t.Context(), "/ec", client.MkdirsOptions{}))
	require.NoError(t, cl.Admin().EnableECPolicy(t.Context(), "XOR-2-1-1024k"))
	require.NoError(t, cl.SetECPolicy(t.Context(), "/ec", "XOR-2-1-1024k"))
	writeFile(t, cl, "/ec/f", data)
	waitFor := func(dead int, replicas int64) {
		t.Helper()
		eventually(t, "the internal blocks have their replicas", func() bool {
			s := c.NameNode().BlockStats()
			return s.Nodes.Dead == dead && s.Nodes.PendingDead == 0 && s.Blocks.Replicas == replicas
		})
		require.True(t, bytes.Equal(data, mustReadFile(t, cl, "/ec/f")))
	}

	c.DataNodeHandle(0).Kill()
	waitFor(1, 4)
	require.Contains(t, runFsck(t, c, "/ec", "protection"), "survives 1 DataNode")
	require.Contains(t, runFsck(t, c, "/ec"), "Over-erasure-coded block groups:\t0 ")
	c.DataNodeHandle(1).Kill()
	waitFor(2, 2)
	require.NoError(t, c.DataNodeHandle(0).Start(t.Context()))
	require.NoError(t, c.DataNodeHandle(1).Start(t.Context()))
	waitFor(0, 3)
}

// The replicas on an array that loses two disks are copied from the other DataNodes. Those that
// have no copy come back with the second disk.
func TestArrayLosesTwoDisks(t *testing.T) {
	long.SkipUnlessEnabled(t)
	t.Parallel()
	c := startCluster(t, minicluster.Config{Datanodes: 3, Array: true, StorageTypes: make([]dfs.StorageType, 3), NameNode: shortenLiveness})
	cl, data := c.Client(), randomBytes(300_000)
	addrs := c.DataTransferAddrs()
	for replication, path := range []string{"/one", "/two"} {
		opt := client.CreateOptions{Replication: uint16(replication + 1), Favored: addrs[:replication+1]}
		require.NoError(t, cl.WriteFile(t.Context(), path, data, opt))
	}
	require.NoError(t, c.WaitForRedundancy(t.Context()))
	victim := c.DataNodeHandle(0)
	for disk := range 2 {
		victim.Disk(disk).Unplug()
		_, err := readFileWithoutRetry(t, c, "one")
		require.Equal(t, disk == 1, err != nil, err)
	}
	eventually(t, "the block that is left has two replicas again", func() bool {
		b := c.NameNode().BlockStats().Blocks
		return b.Missing == 1 && b.Replicas == 2
	})

	victim.Kill()
	victim.Disk(1).Plug()
	require.NoError(t, victim.Start(t.Context()))
	require.NoError(t, c.WaitForRedundancy(t.Context()))
	require.True(t, bytes.Equal(data, mustReadFile(t, cl, "/one")))
	require.EqualValues(t, 3, c.NameNode().BlockStats().Blocks.Replicas)
}
