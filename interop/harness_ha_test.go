package interop

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// haCluster is a Redoubt cluster with several NameNodes and DataNodes, each in its own process.
type haCluster struct {
	cluster                     // the cluster's URI names the nameservice, not a host
	conf               string   // configuration directory for servers and clients
	rpcAddrs, webAddrs []string // addresses of the NameNodes nn1, nn2, ...
	nameNodes          []*exec.Cmd
}

// startHACluster starts an HA cluster on loopback.
func startHACluster(t testing.TB, nameNodeCount, datanodes int, settings ...string) *haCluster {
	n := newHACluster(t, nameNodeCount, settings...)
	for i := range nameNodeCount {
		n.addNameNode(t, i)
	}
	for i := range datanodes {
		n.startServer(t, `msg=registered`, "datanode", "-D", "dfs.datanode.data.dir="+filepath.Join(n.dir, fmt.Sprint("data", i+1)))
	}
	return n
}

// newHACluster configures an HA cluster without starting it.
func newHACluster(t testing.TB, nameNodeCount int, settings ...string) *haCluster {
	n := &haCluster{cluster: cluster{uri: "hdfs://ns1", dir: t.TempDir()}, nameNodes: make([]*exec.Cmd, nameNodeCount)}
	n.conf = filepath.Join(n.dir, "conf")
	n.writeConfig(t, nameNodeCount, settings)
	return n
}

// addNameNode formats or bootstraps NameNode i and starts it.
func (c *haCluster) addNameNode(t testing.TB, i int) {
	verb := "format"
	if i > 0 {
		verb = "bootstrapStandby"
		c.waitForLeader(t)
	}
	out, err := c.newCommand(t, "namenode", verb, "-D", fmt.Sprint("dfs.ha.namenode.id=nn", i+1)).CombinedOutput()
	require.NoError(t, err, "%s", out)
	c.startNameNode(t, i)
}

// writeConfig writes the configuration files for servers and clients.
func (c *haCluster) writeConfig(t testing.TB, nameNodeCount int, settings []string) {
	port := findFreePorts(t, 3*nameNodeCount)
	set := append([]string{"fs.defaultFS=" + c.uri, "dfs.nameservices=ns1", "dfs.datanode.address=127.0.0.1:0",
		"dfs.datanode.http.address=127.0.0.1:0", "dfs.datanode.ipc.address=127.0.0.1:0",
		"dfs.ha.fencing.methods=shell(/bin/true)", "ipc.client.rpc-timeout.ms=2000",
		"dfs.client.failover.proxy.provider.ns1=" + proxyProviderPackage + "ConfiguredFailoverProxyProvider"}, settings...)
	var ids []string
	for i := range nameNodeCount {
		id := fmt.Sprint("nn", i+1)
		at := func(k int) string { return fmt.Sprintf("127.0.0.1:%d", port+3*i+k) }
		ids = append(ids, id)
		c.rpcAddrs = append(c.rpcAddrs, at(0))
		c.webAddrs = append(c.webAddrs, at(1))
		set = append(set, "dfs.namenode.rpc-address.ns1."+id+"="+at(0), "dfs.namenode.http-address.ns1."+id+"="+at(1), "redoubt.ha.address.ns1."+id+"="+at(2),
			"dfs.namenode.name.dir.ns1."+id+"="+filepath.Join(c.dir, id))
	}
	require.NoError(t, os.MkdirAll(c.conf, 0o755))
	for _, file := range []string{"core-site.xml", "hdfs-site.xml"} {
		writeSiteXML(t, filepath.Join(c.conf, file), append(set, "dfs.ha.namenodes.ns1="+strings.Join(ids, ","))...)
	}
}

// writeSiteXML writes KEY=VALUE settings as a Hadoop configuration file.
func writeSiteXML(t testing.TB, file string, settings ...string) {
	var text strings.Builder
	for _, s := range settings {
		key, value, _ := strings.Cut(s, "=")
		fmt.Fprintf(&text, "<property><name>%s</name><value>%s</value></property>\n", key, value)
	}
	require.NoError(t, os.WriteFile(file, []byte("<configuration>\n"+text.String()+"</configuration>\n"), 0o644))
}

// proxyProviderPackage is the Java package of Hadoop's failover proxy providers.
const proxyProviderPackage = "org.apache.hadoop.hdfs.server.namenode.ha."

// newCommand returns a command that runs a Redoubt binary with this cluster's configuration.
func (c *haCluster) newCommand(t testing.TB, program string, args ...string) *exec.Cmd {
	cmd := exec.Command(programPath(t, program), args...)
	cmd.Env = append(os.Environ(), "HADOOP_CONF_DIR="+c.conf)
	return cmd
}

// startServer starts a server and waits for a log line that matches readyPattern.
func (c *haCluster) startServer(t testing.TB, readyPattern, program string, args ...string) *exec.Cmd {
	inner := c.newCommand(t, program, append([]string{"run"}, args...)...)
	cmd := exec.Command("sh", append([]string{"-c", `exec "$0" "$@" 2>&1`}, inner.Args...)...)
	cmd.Env = inner.Env
	waitForOutputLine(t, startProcess(t, cmd), regexp.MustCompile(readyPattern), 2*time.Minute)
	return cmd
}

// startNameNode starts or restarts NameNode i.
func (c *haCluster) startNameNode(t testing.TB, i int) {
	c.nameNodes[i] = c.startServer(t, `msg=serving`, "namenode", "-D", fmt.Sprint("dfs.ha.namenode.id=nn", i+1))
}

// killNameNode kills NameNode i with SIGKILL and waits for it to exit.
func (c *haCluster) killNameNode(t testing.TB, i int) {
	require.NoError(t, c.nameNodes[i].Process.Kill())
	_, err := c.nameNodes[i].Process.Wait()
	require.NoError(t, err)
}

func (c *haCluster) signalNameNode(t testing.TB, i int, s syscall.Signal) {
	require.NoError(t, c.nameNodes[i].Process.Signal(s))
}

// waitForLeader waits for an active NameNode and returns its index.
func (c *haCluster) waitForLeader(t testing.TB) (leader int) {
	waitForCondition(t, "an active NameNode", time.Minute, func() bool {
		leader = findActiveNameNode(c.webAddrs)
		return leader >= 0
	})
	return leader
}

// findActiveNameNode returns the index of the active Redoubt or Hadoop NameNode among the HTTP
// addresses, or -1.
func findActiveNameNode(httpAddrs []string) int {
	return slices.IndexFunc(httpAddrs, func(addr string) bool { return fetchJMXBean(addr, "NameNodeStatus")["State"] == "active" })
}

func isOutOfSafeMode(httpAddr string) bool {
	return fetchJMXBean(httpAddr, "FSNamesystemState")["FSState"] == "Operational"
}

// fetchJMXBean returns a NameNode's JMX bean, or nil on error.
func fetchJMXBean(httpAddr, beanName string) map[string]any {
	client := http.Client{Timeout: time.Second}
	resp, err := client.Get("http://" + httpAddr + "/jmx?qry=Hadoop:service=NameNode,name=" + beanName)
	if err != nil {
		return nil
	}
	defer resp.Body.Close()
	var response struct{ Beans []map[string]any }
	if json.NewDecoder(resp.Body).Decode(&response) != nil || len(response.Beans) != 1 {
		return nil
	}
	return response.Beans[0]
}
