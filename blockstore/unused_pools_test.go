package blockstore

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/vfs"
)

// The NameNode is formatted again with the same cluster ID, and later started on its old directory.
func TestNewPoolOfSameClusterIsAddedBesideTheOldOne(t *testing.T) {
	disk := vfs.NewMem()
	oldPool := testConfig(disk, "/a")
	newPool := oldPool
	newPool.Cluster.PoolID, newPool.Cluster.NamespaceID = "BP-2", 8

	s := openTestStore(t, oldPool)
	writeReplica(t, s, 1, 1, patternBytes(10))
	legacy := Watermark{Epoch: 5, TxIDEpoch: 5, TxID: 100}.toJavaProperties("")
	delete(legacy, "blockpoolID")
	legacy["checksum"] = legacy.computeCRC32C()
	require.NoError(t, s.volumes()[0].writeProperties("/a/current/served", legacy))
	uuid := s.UUID()
	require.NoError(t, s.Close())

	for _, step := range []struct {
		config   Config
		replicas int
		unused   string
	}{{newPool, 0, oldPool.Cluster.PoolID}, {oldPool, 1, "BP-2"}} {
		s = openTestStore(t, step.config)
		require.Equal(t, uuid, s.UUID())
		require.Equal(t, step.replicas, s.Volumes()[0].Replicas)
		unused, err := s.ListUnusedPools()
		require.NoError(t, err)
		require.Equal(t, []string{step.unused}, unused)
		mark, err := s.Watermark()
		require.NoError(t, err)
		require.Zero(t, mark, "the other pool's watermark would fence this NameNode")
		require.NoError(t, s.SetWatermark(Watermark{Epoch: 9, TxIDEpoch: 9, TxID: 200}))
		require.NoError(t, s.Close())
	}

	s = openTestStore(t, newPool)
	require.ErrorContains(t, s.DeleteUnusedPool("BP-2", true), "still running")
	require.NoError(t, s.DeleteUnusedPool("../current/BP-2", true))
	require.ErrorContains(t, s.DeleteUnusedPool(oldPool.Cluster.PoolID, false), "has 1 blocks")
	require.NoError(t, s.DeleteUnusedPool(oldPool.Cluster.PoolID, true))
	pools, err := s.volumes()[0].listBlockPools()
	require.NoError(t, err)
	require.Equal(t, []string{"BP-2"}, pools)
}
