package minicluster_test

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	dataserver "redoubt/internal/datanode/server"
	"redoubt/internal/minicluster"
	"redoubt/internal/namenode"
	"redoubt/internal/node"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/feature"
	"redoubt/internal/test/long"
)

// runUpgradeStep repeats a step until the cluster accepts it, as an operator would.
func runUpgradeStep(t *testing.T, cl *client.Client, action client.RollingAction) {
	t.Helper()
	eventually(t, "the step of the upgrade succeeds", func() bool {
		_, err := cl.Admin().RollingUpgrade(t.Context(), action)
		return err == nil
	})
}

// The level rises only when no NameNode and no DataNode is old.
func TestFeatureLevelWaitsForAllServers(t *testing.T) {
	long.SkipIfSampling(t)
	t.Parallel()
	ctx, software := t.Context(), feature.Base
	c := startCluster(t, minicluster.Config{NameNodes: 3, Datanodes: 1, HTTPPort: -1,
		NameNode: func(cfg *namenode.Config) { cfg.MaxFeatureLevel = software },
		DataNode: func(_ int, cfg *dataserver.Config) { cfg.DataNode.MaxFeatureLevel = software }})
	cl := openHAClient(t, c)
	install := func(level feature.Level, nodes ...*minicluster.Node) {
		software = level
		for _, n := range nodes {
			require.NoError(t, n.Restart(ctx))
		}
		eventually(t, "all NameNodes know the DataNode's process", func() bool {
			for i := range 3 {
				live, _ := c.NameNodeAt(i).DatanodeReport(&protocol.Caller{User: c.User()}, dfs.ReportLive)
				if len(live) != 1 || live[0].XferPort != c.DataNode(0).DataNode().ID().XferPort {
					return false
				}
			}
			return true
		})
	}
	readLevel := func() (level feature.Level) {
		eventually(t, "a NameNode is active", func() bool {
			n := c.NameNode()
			err := n.ConfirmActive(ctx)
			level = n.FeatureLevel()
			return err == nil
		})
		return level
	}

	runUpgradeStep(t, cl, client.RollingPrepare)
	install(feature.Latest, c.NameNodeHandle(0), c.DataNodeHandle(0))
	eventually(t, "the new NameNode leads", func() bool { return c.NameNodeAt(0).TransitionToActive(ctx) == nil })
	require.Equal(t, feature.Base, readLevel())
	runUpgradeStep(t, cl, client.RollingFinalize)
	require.Equal(t, feature.Base, readLevel(), "two NameNodes are old")

	runUpgradeStep(t, cl, client.RollingPrepare)
	install(feature.Base, c.DataNodeHandle(0))
	install(feature.Latest, c.NameNodeHandle(0), c.NameNodeHandle(1), c.NameNodeHandle(2))
	runUpgradeStep(t, cl, client.RollingFinalize)
	require.Equal(t, feature.Base, readLevel(), "the DataNode is old")

	runUpgradeStep(t, cl, client.RollingPrepare)
	install(feature.Latest, c.DataNodeHandle(0), c.NameNodeHandle(0), c.NameNodeHandle(1), c.NameNodeHandle(2))
	require.Equal(t, feature.Base, readLevel(), "the upgrade is not finalized")
	runUpgradeStep(t, cl, client.RollingFinalize)
	require.Equal(t, feature.Latest, readLevel())
	eventually(t, "the DataNode learns the level", func() bool {
		return c.DataNode(0).DataNode().FeatureLevel() == feature.Latest
	})
}

func TestUpgradeRollbackRestoresEveryKindOfFile(t *testing.T) {
	t.Parallel()
	ctx, rollBack, data := t.Context(), false, randomBytes(5000)
	c := startCluster(t, minicluster.Config{Datanodes: 5, Racks: 5, NameNode: func(cfg *namenode.Config) {
		cfg.RollBackUpgrade = rollBack
		cfg.Blocks.Parity.Idle = 1
	}})
	cl := openClient(t, c)
	must := func(_ bool, err error) { require.NoError(t, err) }
	require.NoError(t, cl.Mkdirs(ctx, "/raid", client.MkdirsOptions{NoParents: true}))
	require.NoError(t, cl.Mkdirs(ctx, "/ec", client.MkdirsOptions{NoParents: true}))
	require.NoError(t, cl.SetStoragePolicy(ctx, "/raid", "RAID5"))
	require.NoError(t, cl.Admin().EnableECPolicy(ctx, "XOR-2-1-1024k"))
	require.NoError(t, cl.SetECPolicy(ctx, "/ec", "XOR-2-1-1024k"))
	paths := []string{"/appended", "/truncated", "/ec/f"}
	for _, name := range "abcdefgh" {
		paths = append(paths, "/raid/"+string(name))
	}
	for _, path := range paths {
		writeFile(t, cl, path, data)
	}
	eventually(t, "a parity group exists", func() bool { return c.NameNode().NamespaceCounts().Groups > 0 })
	var writers []*client.Writer
	for _, path := range []string{"/open", "/open-and-deleted"} {
		w, err := cl.Create(ctx, path, client.CreateOptions{})
		require.NoError(t, err)
		_, err = w.Write(data)
		require.NoError(t, err)
		require.NoError(t, w.Flush())
		writers, paths = append(writers, w), append(paths, path)
	}

	runUpgradeStep(t, cl, client.RollingPrepare)
	require.Contains(t, getHTTPPage(t, c, "/jmx"), "createdRollbackImages")
	appendToFile(t, cl, "/appended", data, client.AppendOptions{})
	appendToFile(t, cl, "/raid/a", data, client.AppendOptions{})
	must(cl.Truncate(ctx, "/truncated", 100))
	must(cl.Truncate(ctx, "/raid/b", 100))
	for _, path := range []string{"/ec", "/raid", "/open-and-deleted"} {
		must(cl.Delete(ctx, path, true))
	}
	writeFile(t, cl, "/new", data)
	for _, w := range writers {
		_ = w.Abort() // fails for the deleted file
	}

	rollBack = true
	require.NoError(t, c.NameNodeHandle(0).Restart(ctx))
	eventually(t, "the rollback is done", func() bool {
		on, err := cl.Admin().SetSafeMode(ctx, dfs.SafeModeGet)
		return err == nil && !on
	})
	for _, path := range paths {
		eventually(t, path+" is closed", func() bool {
			closed, _ := cl.IsFileClosed(ctx, path)
			return closed
		})
		require.True(t, bytes.Equal(data, mustReadFile(t, cl, path)), path)
	}
	_, err := cl.Stat(ctx, "/new")
	require.True(t, dfs.Is(err, dfs.NotFound), "%v", err)
	require.NoError(t, c.NameNode().CheckInvariants())
}

func TestWriterWaitsForItsOnlyDataNodeToUpgrade(t *testing.T) {
	ctx, data := t.Context(), randomBytes(200_000)
	addr, err := node.FreeAddr()
	require.NoError(t, err)
	c := startCluster(t, minicluster.Config{Datanodes: 1, HTTPPort: -1,
		DataNode: func(_ int, cfg *dataserver.Config) { cfg.Transfer = addr }})
	cl, dn := openClient(t, c), c.DataNode(0)
	w, err := cl.Create(ctx, "/f", client.CreateOptions{})
	require.NoError(t, err)
	_, err = w.Write(data[:1000])
	require.NoError(t, err)
	require.NoError(t, w.Flush())

	require.NoError(t, cl.Admin().Node(dn.RPCAddr().String()).Shutdown(ctx, true))
	<-dn.Done()
	started := make(chan error, 1)
	go func() { started <- c.DataNodeHandle(0).Start(ctx) }()
	_, err = w.Write(data[1000:])
	require.NoError(t, <-started)
	require.NoError(t, err)
	require.NoError(t, w.Close())
	require.True(t, bytes.Equal(data, mustReadFile(t, cl, "/f")))
}
