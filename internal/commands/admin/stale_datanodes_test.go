package admin

import (
	"bytes"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/internal/commands/cli"
	"redoubt/internal/minicluster"
	"redoubt/internal/namenode"
	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/test/long"
)

// While two of three DataNodes are stale, every health report mentions the data that is at risk.
func TestReportsWarnOfStaleDatanodes(t *testing.T) {
	long.SkipIfSampling(t)
	t.Parallel()
	c := minicluster.Start(t, minicluster.Config{Datanodes: 3, NameNode: func(cfg *namenode.Config) {
		cfg.Blocks.Liveness = blockmanager.Liveness{Heartbeat: 50 * time.Millisecond, Recheck: time.Hour, Stale: time.Second}
	}})
	w, err := c.Client().Create(t.Context(), "/f", client.CreateOptions{})
	require.NoError(t, err)
	_, err = w.Write([]byte("x"))
	require.NoError(t, err)
	require.NoError(t, w.Close())
	require.NoError(t, c.WaitForRedundancy(t.Context())) // Close waits for only one replica
	get := func(path string) string {
		resp, err := http.Get("http://" + c.HTTPAddr() + path)
		require.NoError(t, err)
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		return string(text)
	}
	places := map[string]func() string{
		"report": func() string {
			var out bytes.Buffer
			require.Zero(t, DFSAdmin(t.Context(), &cli.Env{Stdout: &out, Stderr: &out, User: c.User()}, []string{"-fs", c.URI(), "-report"}))
			return out.String()
		},
	}
	for _, path := range []string{"/healthz", "/jmx", "/fsck?path=%2F&ugi=" + c.User(), "/console/v1/overview"} {
		places[path] = func() string { return get(path) }
	}
	const doubt = "2 DataNodes are down, so 1 block has one replica left"
	for name, say := range places {
		require.NotContains(t, say(), "silent", name)
	}
	c.DataNodeHandle(0).Pause()
	c.DataNodeHandle(1).Pause()
	require.Eventually(t, func() bool { return c.NameNode().BlockStats().DownRisk.Last == 1 }, time.Minute, 10*time.Millisecond)
	for name, say := range places {
		require.Contains(t, say(), doubt, name)
	}
	require.Contains(t, get("/fsck?path=%2F&ugi="+c.User()), "/f: AT RISK 1 blocks")
	require.Contains(t, get("/console/v1/redundancy"), `"Risks":[{"Node":"`+c.DataNode(2).TransferAddr().String()+`","Blocks":1,`)
	require.Contains(t, get("/metrics"), `redoubt_namenode_blocks{state="stale_one_replica_left"} 1`)

	c.DataNodeHandle(0).Resume()
	c.DataNodeHandle(1).Resume()
	require.Eventually(t, func() bool { return len(c.NameNode().Warnings()) == 0 }, time.Minute, 10*time.Millisecond)
	require.Contains(t, get("/console/v1/redundancy"), `"Risks":[]`)
}
