package killtest

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/lab/process"
	"redoubt/internal/node"
	"redoubt/internal/site"
	_ "redoubt/internal/test/hermetic"
	"redoubt/internal/test/parallel"
	"redoubt/internal/test/testbin"
)

// serverProcess is a server whose failure to start or stop fails the test.
type serverProcess struct {
	process.Process
	logOffset int // length of the log when the process was last started
}

func (p *serverProcess) start(t *testing.T) {
	log, _ := os.ReadFile(p.Log) // there is no log before the first start
	p.logOffset = len(log)
	require.NoError(t, p.Start())
}

// hasRegistered reports whether a DataNode has registered since it was last started.
func (p *serverProcess) hasRegistered() bool {
	log, err := os.ReadFile(p.Log)
	return err == nil && bytes.Contains(log[p.logOffset:], []byte("msg=registered"))
}

// terminate sends SIGTERM and waits for a clean exit.
func (p *serverProcess) terminate(t *testing.T) { require.NoError(t, p.Terminate()) }

// testCluster is a NameNode and DataNodes, each in its own process.
type testCluster struct {
	dir       string
	rpc, http string
	rpcAddrs  []string // RPC addresses of all NameNodes
	nameNode  *serverProcess
	dataNodes []*serverProcess
}

func startCluster(t *testing.T, datanodes int) *testCluster {
	return startClusterWithSettings(t, datanodes, func(c *testCluster, id string) string { return c.path(id+"/a") + "," + c.path(id+"/b") })
}

// startClusterWithSettings starts a cluster with extra NameNode settings. dirs returns the volumes
// of each DataNode.
func startClusterWithSettings(t *testing.T, datanodes int, dirs func(c *testCluster, id string) string, settings ...string) *testCluster {
	c := &testCluster{dir: tempDirKeptOnFailure(t), rpc: freeAddress(t), http: freeAddress(t)}
	c.rpcAddrs = []string{c.rpc}
	bin := buildPrograms(t)
	set := func(args []string, settings ...string) []string {
		for _, s := range settings {
			args = append(args, "-D", s)
		}
		return args
	}
	common := []string{"fs.defaultFS=hdfs://" + c.rpc, "dfs.namenode.rpc-address=" + c.rpc, "dfs.heartbeat.interval=1"}
	name := append(common, "dfs.namenode.name.dir="+c.path("name1")+","+c.path("name2"), "dfs.namenode.http-address="+c.http,
		"dfs.namenode.heartbeat.recheck-interval=500", "dfs.namenode.safemode.extension=0", "dfs.namenode.checkpoint.txns=2000",
		// A restarted NameNode waits this long for a lost volume before it drops an unwritten block.
		"dfs.namenode.lease-hard-limit-sec=60")
	name = append(name, settings...)
	out, err := exec.Command(bin+"namenode", set([]string{"format"}, name...)...).CombinedOutput()
	require.NoError(t, err, "%s", out)
	c.nameNode = c.newServerProcess("namenode", set([]string{bin + "namenode", "run"}, name...))
	for i := range datanodes {
		id := fmt.Sprintf("data%d", i+1)
		data := append(common, "dfs.datanode.data.dir="+dirs(c, id), "dfs.datanode.failed.volumes.tolerated=1",
			"dfs.datanode.address=127.0.0.1:0", "dfs.datanode.ipc.address=127.0.0.1:0", "dfs.datanode.http.address=127.0.0.1:0")
		c.dataNodes = append(c.dataNodes, c.newServerProcess(id, set([]string{bin + "datanode", "run"}, data...)))
	}
	killOnCleanup(t, append(c.dataNodes, c.nameNode)...)
	c.nameNode.start(t)
	for _, p := range c.dataNodes {
		p.start(t)
	}
	return c
}

// startMinicluster starts "fs minicluster", whose single process is treated as the NameNode.
func startMinicluster(t *testing.T, datanodes int) *testCluster {
	c := &testCluster{dir: tempDirKeptOnFailure(t), rpc: freeAddress(t), http: freeAddress(t)}
	c.rpcAddrs = []string{c.rpc}
	bin := buildPrograms(t)
	_, rpc, err := net.SplitHostPort(c.rpc)
	require.NoError(t, err)
	_, http, err := net.SplitHostPort(c.http)
	require.NoError(t, err)
	c.nameNode = c.newServerProcess("minicluster", []string{bin + "fs", "minicluster", "-v", "--dir", c.path("cluster"), "--rpc-port", rpc, "--http-port", http,
		"--datanodes", fmt.Sprint(datanodes), "-D", "dfs.heartbeat.interval=1", "-D", "dfs.namenode.safemode.extension=0"})
	killOnCleanup(t, c.nameNode)
	c.nameNode.start(t)
	return c
}

var (
	bin   string // directory of the binaries, built on first use
	build sync.Once
)

func TestMain(m *testing.M) {
	parallel.Set(250)
	code := m.Run()
	_ = os.RemoveAll(bin)
	os.Exit(code)
}

// buildPrograms builds the binaries once and returns their directory, with a trailing slash.
func buildPrograms(t *testing.T) string {
	build.Do(func() {
		var err error
		bin, err = os.MkdirTemp("", "killtest-programs")
		require.NoError(t, err)
		testbin.InstallBinaries(t, bin, "fs", "namenode", "datanode")
	})
	return bin + "/"
}

// killOnCleanup kills the processes when the test ends, and prints the tails of their logs if it
// failed.
func killOnCleanup(t *testing.T, all ...*serverProcess) {
	t.Cleanup(func() {
		for _, p := range all {
			p.Kill()
			if t.Failed() {
				text, _ := os.ReadFile(p.Log)
				t.Logf("the end of %s's log:\n%s", p.Name, text[max(0, len(text)-3000):])
			}
		}
	})
}

// tempDirKeptOnFailure returns a temporary directory that is removed only if the test passes.
func tempDirKeptOnFailure(t *testing.T) string {
	dir, err := os.MkdirTemp("", "killtest")
	require.NoError(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("everything is left in %s", dir)
			return
		}
		_ = os.RemoveAll(dir)
	})
	return dir
}

func (c *testCluster) path(name string) string { return filepath.Join(c.dir, name) }

func (c *testCluster) newServerProcess(name string, args []string) *serverProcess {
	log := c.path(name + ".log")
	return &serverProcess{
		Process: process.Process{Name: name, Path: args[0], Args: args[1:], Log: log},
	}
}

func freeAddress(t *testing.T) string {
	addr, err := node.FreeAddr()
	require.NoError(t, err)
	return addr
}

func (c *testCluster) clientConfig(t *testing.T) client.Config {
	return client.Config{NameNodes: c.rpcAddrs, User: site.CurrentUser(), RetryTimeout: opTimeout}
}

func (c *testCluster) newClient(t *testing.T) *client.Client {
	cl, err := client.Open(c.clientConfig(t))
	require.NoError(t, err)
	t.Cleanup(func() { cl.Close() })
	return cl
}

// pollUntil polls condition until it holds, and fails the test after limit.
func pollUntil(t *testing.T, limit time.Duration, what string, condition func(ctx context.Context) (bool, string)) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for last := ""; ; {
		ok, state := condition(ctx)
		if ok {
			return
		}
		if ctx.Err() == nil || last == "" {
			last = state // keep the last observed state rather than the timeout error
		}
		select {
		case <-ctx.Done():
			require.Fail(t, "timeout", "%s did not happen within %s; last seen: %s", what, limit, last)
		case <-tick.C:
		}
	}
}

// waitForNameNode waits until the NameNode's health check responds.
func (c *testCluster) waitForNameNode(t *testing.T) {
	pollUntil(t, time.Minute, "the NameNode's health", func(ctx context.Context) (bool, string) {
		req, err := http.NewRequestWithContext(ctx, "GET", "http://"+c.http+"/healthz", nil)
		require.NoError(t, err)
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			return false, err.Error()
		}
		defer resp.Body.Close()
		body, _ := io.ReadAll(resp.Body)
		return resp.StatusCode == http.StatusOK, string(bytes.TrimSpace(body))
	})
}

// waitForLiveDataNodes waits until n DataNodes are live and all running ones have registered. The
// count alone may include the killed predecessor of a process that is still starting.
func (c *testCluster) waitForLiveDataNodes(t *testing.T, cl *client.Client, n int) {
	pollUntil(t, time.Minute, fmt.Sprintf("%d live datanodes", n), func(ctx context.Context) (bool, string) {
		for _, p := range c.dataNodes {
			if p.IsRunning() && !p.hasRegistered() {
				return false, p.Name + " has not registered"
			}
		}
		live, err := cl.Admin().DataNodeReport(ctx, dfs.ReportLive)
		return err == nil && len(live) == n, fmt.Sprintf("%d live, %v", len(live), err)
	})
}

// waitForFullRedundancy waits until safe mode is off and no block is under-replicated or missing.
func (c *testCluster) waitForFullRedundancy(t *testing.T, cl *client.Client) {
	pollUntil(t, 3*time.Minute, "full redundancy", func(ctx context.Context) (bool, string) {
		on, err := cl.Admin().SetSafeMode(ctx, dfs.SafeModeGet)
		if err != nil || on {
			return false, fmt.Sprintf("safe mode %v, %v", on, err)
		}
		s, err := cl.FsStats(ctx)
		return err == nil && s.UnderReplicated == 0 && s.Missing == 0, fmt.Sprintf("%+v, %v", s, err)
	})
}
