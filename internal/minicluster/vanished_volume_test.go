package minicluster_test

import (
	"errors"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/blockstore"
	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/minicluster"
)

// A reader takes an open block for empty if its DataNodes say that they have no replica. Hadoop's
// client keeps dialing a DataNode that is down, so the locations that it has may be from before
// the volume vanished.
func TestDataNodeDoesNotDenyOpenReplicaOfVanishedVolume(t *testing.T) {
	restartWithout := func(t *testing.T, c *minicluster.Cluster, dirs ...string) {
		node := c.DataNodeHandle(0)
		require.NoError(t, node.Stop())
		for _, dir := range dirs {
			require.NoError(t, errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o700)))
		}
		require.NoError(t, node.StartOnSamePorts(t.Context()))
	}

	for name, loseVolume := range map[string]func(*testing.T, *minicluster.Cluster, string){
		"its disk is replaced": func(t *testing.T, c *minicluster.Cluster, dir string) {
			restartWithout(t, c, dir)
		},
		"all disks are replaced": func(t *testing.T, c *minicluster.Cluster, _ string) {
			restartWithout(t, c, c.DataNodeHandle(0).Dirs()...)
		},
		"it is removed at run time": func(t *testing.T, c *minicluster.Cluster, dir string) {
			dirs := c.DataNodeHandle(0).Dirs()
			other := blockstore.VolumeConfig{Dir: dirs[1-slices.Index(dirs, dir)]}
			require.NoError(t, c.DataNode(0).DataNode().SetVolumes([]blockstore.VolumeConfig{other}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := minicluster.Start(t, minicluster.Config{Datanodes: 1, StorageTypes: make([]dfs.StorageType, 2)})
			w, err := c.Client().Create(t.Context(), "/f", client.CreateOptions{})
			require.NoError(t, err)
			defer w.Abort()
			_, err = w.Write([]byte("flushed"))
			require.NoError(t, errors.Join(err, w.Flush()))

			located, err := c.Client().BlockLocations(t.Context(), "/f", 0, dfs.MaxFileLength)
			require.NoError(t, err)
			block, node := located.Last, located.Last.Locs[0].Node.DataNodeID
			dn := c.DataNode(0).DataNode()
			for _, volume := range dn.Volumes() {
				if volume.Storage == block.Locs[0].Storage {
					loseVolume(t, c, volume.Dir)
				}
			}

			reader, err := client.Open(client.Config{NameNodes: c.RPCAddrs(), User: c.User()})
			require.NoError(t, err)
			defer reader.Close()
			_, err = reader.Admin().ReplicaVisibleLength(t.Context(), node, block)
			require.ErrorContains(t, err, "may be on a volume that this DataNode no longer has")
			require.False(t, dfs.Is(err, dfs.ReplicaNotFound))

			block.ID++
			_, err = reader.Admin().ReplicaVisibleLength(t.Context(), node, block)
			require.True(t, dfs.Is(err, dfs.ReplicaNotFound), "a block that it never had: %v", err)
		})
	}
}
