package minicluster_test

import (
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/minicluster"
	"redoubt/internal/namenode"
	"redoubt/internal/protocol"
	"redoubt/internal/test/long"
	"redoubt/vfs"
)

func fetchPage(t *testing.T, addr, path string) string {
	resp, err := http.Get("http://" + addr + path)
	require.NoError(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	return string(body)
}

// An active NameNode that cannot reach a majority may have been deposed. Like a standby, it does
// not report on the health of its namespace.
func TestIsolatedLeaderDoesNotReportNamespaceHealth(t *testing.T) {
	long.SkipIfSampling(t)
	c := startCluster(t, minicluster.Config{NameNodes: 3, Datanodes: -1})
	active := c.Leader()
	addrs := c.HTTPAddrs()
	fsck := "/fsck?path=/&files=1&ugi=" + c.User()
	require.Contains(t, fetchPage(t, addrs[active], fsck), "is HEALTHY")
	require.Contains(t, fetchPage(t, addrs[(active+1)%3], fsck), "not supported in state standby")

	c.NameNodeHandle((active + 1) % 3).Kill()
	c.NameNodeHandle((active + 2) % 3).Kill()
	t.Run("restore points", func(t *testing.T) {
		t.Parallel()
		_, err := c.NameNodeAt(active).ListRestorePoints(&protocol.Caller{User: c.User()})
		require.True(t, dfs.Is(err, dfs.Standby), "%v", err)
	})
	t.Run("fsck", func(t *testing.T) {
		t.Parallel()
		page := fetchPage(t, addrs[active], fsck)
		require.Contains(t, page, "Fsck on path '/' FAILED")
		require.NotContains(t, page, "<dir>")
	})
	t.Run("healthz", func(t *testing.T) {
		t.Parallel()
		require.Contains(t, fetchPage(t, addrs[active], "/healthz"), "no NameNode is active")
	})
}

// Killing the first NameNode and wiping its disk causes only a failover. The NameNode then rejoins
// its peers instead of formatting a second cluster.
func TestWipedFirstNameNodeRejoins(t *testing.T) {
	c := startCluster(t, minicluster.Config{NameNodes: 3, Datanodes: -1, HTTPPort: -1})
	cluster := c.NameNode().RaftNode().Cluster()
	failed := c.Failed()
	c.NameNodeHandle(0).Kill()
	require.NoError(t, c.NameNodeHandle(0).Stop())
	require.NoError(t, os.RemoveAll(c.NameNodeHandle(0).Dirs()[0]))
	require.NoError(t, c.NameNodeHandle(0).Start(t.Context()))
	require.NoError(t, c.WaitReady(t.Context()))
	require.Equal(t, cluster, c.NameNodeAt(0).RaftNode().Cluster())
	require.Empty(t, failed)
}

// Killing a standalone NameNode does not count as a cluster failure. Losing its disk does, even
// after a restart.
func TestKillingNameNodeIsNotClusterFailure(t *testing.T) {
	c := startCluster(t, minicluster.Config{Datanodes: -1, HTTPPort: -1})
	failed := c.Failed()
	c.NameNodeHandle(0).Kill()
	require.NoError(t, c.NameNodeHandle(0).Start(t.Context()))
	require.Empty(t, failed)
	c.NameNodeHandle(0).Disk(0).Unplug()
	require.Error(t, c.NameNode().CreateRestorePoint(t.Context(), &protocol.Caller{User: c.User()}, "lost"))
	require.Error(t, <-failed)
	c.NameNodeHandle(0).Kill()
}

// A NameNode that was formatted while its peers were stopped explains at /healthz why it is not
// serving.
func TestHealthzExplainsReformattedNameNode(t *testing.T) {
	c := startCluster(t, minicluster.Config{NameNodes: 3, Datanodes: -1})
	require.NoError(t, c.StopNameNodes())
	_, err := namenode.Format(vfs.OS(), c.NameNodeHandle(0).Dirs(), "", true)
	require.NoError(t, err)

	// If it met a running peer, it would refuse to start at all.
	require.NoError(t, c.NameNodeHandle(0).Start(t.Context()))
	require.NoError(t, c.StartNameNodes(t.Context()))
	require.Eventually(t, func() bool { return c.Leader() > 0 && c.NameNodeAt(0).HistoryConflictError() != nil },
		time.Minute, time.Millisecond)
	require.Contains(t, fetchPage(t, c.HTTPAddrs()[0], "/healthz"), "NameNode nn1 is not serving")
	eventually(t, "nn2 reports the conflict too", func() bool {
		return strings.Contains(fetchPage(t, c.HTTPAddrs()[1], "/healthz"), "different history: nn1")
	})
}
