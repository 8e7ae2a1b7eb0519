package minicluster_test

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/minicluster"
	"redoubt/internal/namenode"
	"redoubt/internal/protocol"
	_ "redoubt/internal/test/hermetic"
	"redoubt/internal/test/parallel"
)

func TestMain(m *testing.M) {
	parallel.Set(250)
	goleak.VerifyTestMain(m)
}

func startCluster(t testing.TB, cfg minicluster.Config) *minicluster.Cluster {
	t.Helper()
	if cfg.Dir == "" {
		cfg.Dir = t.TempDir()
	}
	c, err := minicluster.New(t.Context(), minicluster.WithoutChildProcesses(cfg))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

func openClient(t testing.TB, c *minicluster.Cluster) *client.Client {
	t.Helper()
	// The owner of the root directory is the superuser, so a client with that name passes every
	// permission check.
	st, err := c.NameNode().FileInfo(&protocol.Caller{User: "anyone"}, "/", true)
	require.NoError(t, err)
	cl, err := client.Open(client.Config{NameNodes: []string{c.RPCAddr()}, User: st.Owner})
	require.NoError(t, err)
	t.Cleanup(func() { cl.Close() })
	return cl
}

func writeFile(t testing.TB, cl *client.Client, path string, data []byte) {
	t.Helper()
	w, err := cl.Create(t.Context(), path, client.CreateOptions{})
	require.NoError(t, err)
	_, err = io.Copy(w, bytes.NewReader(data))
	require.NoError(t, err)
	require.NoError(t, w.Close())
}

func mustReadFile(t testing.TB, cl *client.Client, path string) []byte {
	t.Helper()
	f, err := cl.Open(t.Context(), path)
	require.NoError(t, err)
	defer f.Close()
	data, err := io.ReadAll(f)
	require.NoError(t, err)
	return data
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	src := rand.NewChaCha8([32]byte{byte(n)})
	_, _ = src.Read(b) // ChaCha8.Read never fails
	return b
}

func TestDataSurvivesClusterRestart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	small := func(cfg *namenode.Config) { cfg.Files.Defaults.BlockSize = 1 << 20 }
	data := randomBytes(3<<20 + 12345)
	c := startCluster(t, minicluster.Config{Dir: dir, NameNode: small})
	require.True(t, c.IsNewlyFormatted())
	cl := openClient(t, c)
	writeFile(t, cl, "/d/file", data)
	writeFile(t, cl, "/d/empty", nil)
	require.True(t, bytes.Equal(data, mustReadFile(t, cl, "/d/file")))
	require.NoError(t, c.Close())

	again := startCluster(t, minicluster.Config{Dir: dir, NameNode: small})
	require.False(t, again.IsNewlyFormatted())
	cl = openClient(t, again)
	require.True(t, bytes.Equal(data, mustReadFile(t, cl, "/d/file")))
	require.Empty(t, mustReadFile(t, cl, "/d/empty"))
	writeFile(t, cl, "/d/more", data)
	require.Empty(t, again.NameNode().SafeModeText())
}

// A write in progress survives a NameNode restart: the NameNode resumes service once the DataNodes
// have sent block reports.
func TestWriteSurvivesNameNodeRestart(t *testing.T) {
	c := startCluster(t, minicluster.Config{Datanodes: 3})
	cl := openClient(t, c)
	data := randomBytes(2 << 20)
	w, err := cl.Create(t.Context(), "/f", client.CreateOptions{BlockSize: 1 << 20})
	require.NoError(t, err)
	_, err = w.Write(data[:1<<20+100])
	require.NoError(t, err)
	require.NoError(t, w.Sync(false))
	require.NoError(t, c.StopNameNodes())
	require.NoError(t, c.StartNameNodes(t.Context()))
	_, err = w.Write(data[1<<20+100:])
	require.NoError(t, err)
	require.NoError(t, w.Close())
	require.True(t, bytes.Equal(data, mustReadFile(t, cl, "/f")))
}

func TestReadsAndWritesSurviveDataNodeStop(t *testing.T) {
	t.Parallel()
	c := startCluster(t, minicluster.Config{Datanodes: 4})
	cl := openClient(t, c)
	data := randomBytes(2 << 20)
	writeFile(t, cl, "/before", data)
	w, err := cl.Create(t.Context(), "/during", client.CreateOptions{})
	require.NoError(t, err)
	_, err = w.Write(data[:1<<20])
	require.NoError(t, err)
	require.NoError(t, w.Flush())
	require.NoError(t, c.DataNodeHandle(0).Stop())
	_, err = w.Write(data[1<<20:])
	require.NoError(t, err)
	require.NoError(t, w.Close())
	require.NoError(t, c.DataNodeHandle(1).Stop())
	require.True(t, bytes.Equal(data, mustReadFile(t, cl, "/before")))
	require.True(t, bytes.Equal(data, mustReadFile(t, cl, "/during")))
	require.NoError(t, c.DataNodeHandle(0).Start(t.Context()))
	require.NoError(t, c.DataNodeHandle(1).Start(t.Context()))
	writeFile(t, cl, "/after", data)
}

func TestDataNodesAreAssignedToRacks(t *testing.T) {
	t.Parallel()
	c := startCluster(t, minicluster.Config{Datanodes: 4, Racks: 2})
	nodes, err := c.NameNode().DatanodeReport(&protocol.Caller{User: rootDirOwner(t, c)}, dfs.ReportLive)
	require.NoError(t, err)
	racks := map[string]int{}
	for _, n := range nodes {
		racks[n.Location]++
	}
	require.Equal(t, map[string]int{"/rack1": 2, "/rack2": 2}, racks)
}

func rootDirOwner(t *testing.T, c *minicluster.Cluster) string {
	st, err := c.NameNode().FileInfo(&protocol.Caller{User: "x"}, "/", true)
	require.NoError(t, err)
	return st.Owner
}

func TestClusterServesHTTP(t *testing.T) {
	t.Parallel()
	// With its own capacity, the cluster is healthy even if the machine's disk is nearly full.
	c := startCluster(t, minicluster.Config{Datanodes: 1, Capacity: 1 << 30})
	get := func(path string) (int, string) {
		resp, err := http.Get("http://" + c.HTTPAddr() + path)
		require.NoError(t, err)
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		return resp.StatusCode, string(body)
	}
	code, text := get("/healthz")
	require.Equal(t, 200, code)
	require.Equal(t, "ok\n", text)
	writeFile(t, openClient(t, c), "/f", []byte("x"))
	code, text = get("/metrics")
	require.Equal(t, 200, code)
	for _, want := range []string{
		`redoubt_namenode_objects{kind="file"} 1`, `redoubt_namenode_datanodes{state="live"} 1`,
		`redoubt_rpc_call_seconds_count{method="create",protocol="ClientProtocol"} 1`,
		"redoubt_namenode_journal_sync_seconds_count", "redoubt_namenode_commit_seconds_count",
	} {
		require.Contains(t, text, want)
	}
	code, _ = get("/debug/pprof/")
	require.Equal(t, 404, code)
}

func TestStartReportsErrors(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer taken.Close()
	port := taken.Addr().(*net.TCPAddr).Port
	_, err = minicluster.New(t.Context(), minicluster.Config{Dir: t.TempDir(), RPCPort: port})
	require.ErrorContains(t, err, taken.Addr().String())
	_, err = minicluster.New(t.Context(), minicluster.Config{Dir: t.TempDir(), HTTPPort: port})
	require.ErrorContains(t, err, taken.Addr().String())

	// Starting a second cluster in the same directory fails and does not harm the running cluster.
	dir := t.TempDir()
	c := startCluster(t, minicluster.Config{Dir: dir})
	_, err = minicluster.New(t.Context(), minicluster.Config{Dir: dir})
	require.ErrorContains(t, err, filepath.Join(dir, "name"))
	writeFile(t, openClient(t, c), "/f", []byte("x"))

	_, err = minicluster.New(
		t.Context(),
		minicluster.Config{Datanodes: 1001, RPCPort: 70000, Replication: 1000, Bind: "0.0.0.0:8020", Advertise: "h:1", DataPort: 65000,
			Array: true, Capacity: 1},
	)
	for _, part := range []string{"1001 DataNodes", "70000", "replication 1000", `bind address "0.0.0.0:8020"`, `advertised host "h:1"`, "data port 65000", "array of 0 disks", "a capacity cannot be set"} {
		require.ErrorContains(t, err, part)
	}
	_, err = minicluster.New(t.Context(), minicluster.Config{Datanodes: 1, Policy: "RAID6"})
	require.ErrorContains(t, err, "storage policy RAID6")
	file := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	_, err = minicluster.New(t.Context(), minicluster.Config{Dir: file})
	require.Error(t, err)
	require.True(t, strings.Contains(err.Error(), file), err)
}

// BenchmarkClusterStartup measures the time to format and start a cluster of four DataNodes.
func BenchmarkClusterStartup(b *testing.B) {
	for b.Loop() {
		c, err := minicluster.New(context.Background(), minicluster.Config{Dir: b.TempDir()})
		require.NoError(b, err)
		b.StopTimer()
		require.NoError(b, c.Close())
		b.StartTimer()
	}
	b.ReportMetric(float64(b.Elapsed().Milliseconds())/float64(b.N), "ms/ready")
}

// Benchmarks that simulate DataNodes need a cluster with only a NameNode.
func TestClusterWithoutDataNodes(t *testing.T) {
	c, err := minicluster.New(t.Context(), minicluster.Config{Dir: t.TempDir(), Datanodes: -1, HTTPPort: -1})
	require.NoError(t, err)
	require.Zero(t, c.NameNode().BlockStats().Nodes.Live)
	require.Equal(t, uint16(1), c.NameNode().ServerDefaults().Replication)
	require.NoError(t, c.Close())
}
