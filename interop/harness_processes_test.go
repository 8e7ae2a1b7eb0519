package interop

import (
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// processCluster is a cluster whose nodes are separate processes that can be killed.
type processCluster struct {
	cluster
	settings  []string
	namenode  *exec.Cmd
	datanodes []*exec.Cmd
}

// startProcessCluster starts a NameNode and DataNodes, all with the same KEY=VALUE settings.
func startProcessCluster(t testing.TB, datanodes int, settings ...string) *processCluster {
	dir := t.TempDir()
	p := &processCluster{cluster: cluster{dir: dir}}
	for _, s := range append([]string{"dfs.namenode.rpc-address=127.0.0.1:0", "dfs.namenode.http-address=127.0.0.1:0",
		"dfs.namenode.name.dir=" + filepath.Join(dir, "name"), "dfs.datanode.address=127.0.0.1:0", "dfs.datanode.http.address=127.0.0.1:0",
		"dfs.datanode.ipc.address=127.0.0.1:0"}, settings...) {
		p.settings = append(p.settings, "-D", s)
	}
	out, err := exec.Command(programPath(t, "namenode"), append([]string{"format"}, p.settings...)...).CombinedOutput()
	require.NoError(t, err, "%s", out)
	namenode, serving := p.startServer(t, `msg=serving rpc=(\S+) http=(\S+)`, "namenode")
	p.namenode = namenode
	p.uri = "hdfs://" + serving[1]
	p.http = serving[2]
	p.datanodes = make([]*exec.Cmd, datanodes)
	for i := range datanodes {
		p.startDatanode(t, i)
	}
	waitForCondition(t, "datanodes", 30*time.Second, func() bool { return p.nameNodeMetric(t, `datanodes{state="live"}`) == int64(datanodes) })
	return p
}

// startServer starts a server and waits for a log line that matches readyPattern.
func (p *processCluster) startServer(t testing.TB, readyPattern, program string, args ...string) (*exec.Cmd, []string) {
	line := append([]string{"-c", `exec "$0" "$@" 2>&1`, programPath(t, program), "run"}, args...)
	cmd := exec.Command("sh", append(line, p.settings...)...)
	pattern := regexp.MustCompile(readyPattern)
	return cmd, pattern.FindStringSubmatch(waitForOutputLine(t, startProcess(t, cmd), pattern, 30*time.Second))
}

// startDatanode starts DataNode i, reusing its directory after a restart.
func (p *processCluster) startDatanode(t testing.TB, i int) {
	p.datanodes[i], _ = p.startServer(t, `msg="datanode started"`, "datanode", "--name-node", strings.TrimPrefix(p.uri, "hdfs://"),
		"--data-dir", filepath.Join(p.dir, fmt.Sprintf("data%d", i)))
}

// killDataNode kills DataNode i with SIGKILL.
func (p *processCluster) killDataNode(t testing.TB, i int) {
	require.NoError(t, syscall.Kill(p.datanodes[i].Process.Pid, syscall.SIGKILL))
}

// nameNodeMetric returns a value from the NameNode's /metrics.
func (c cluster) nameNodeMetric(t testing.TB, name string) int64 {
	resp, err := http.Get("http://" + c.http + "/metrics")
	require.NoError(t, err)
	defer resp.Body.Close()
	var text strings.Builder
	require.NoError(t, resp.Write(&text))
	m := regexp.MustCompile(`(?m)^redoubt_namenode_` + regexp.QuoteMeta(name) + ` (\S+)\s*$`).FindStringSubmatch(text.String())
	require.NotNil(t, m, "no metric %s", name)
	v, err := strconv.ParseFloat(m[1], 64)
	require.NoError(t, err)
	return int64(v)
}
