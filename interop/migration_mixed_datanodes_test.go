package interop

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/colinmarc/hdfs/v2"
	"github.com/stretchr/testify/require"
)

var allMixed = flag.Bool("mixed.all", false, "run all suites of the contract on the mixed cluster, not only those that write and recover")

// mixedContractSuites are the contract suites that involve DataNodes most: write, append and
// recovery.
var mixedContractSuites = []string{"Append", "Concat", "Create", "LeaseRecovery", "Open", "Seek"}

// mixedCluster is a Redoubt NameNode with both Redoubt and Hadoop DataNodes.
type mixedCluster struct {
	*processCluster
	t               *testing.T  // the top-level test, so that DataNode processes outlive subtests
	port            int         // base port of the Hadoop DataNodes
	hadoopDataNodes []*exec.Cmd // the Hadoop DataNode processes
	httpAddrs       []string    // HTTP addresses of the Redoubt DataNodes
}

func startMixedDataNodeCluster(t *testing.T) *mixedCluster {
	skipWithoutHadoop(t)
	m := &mixedCluster{processCluster: startProcessCluster(t, 0, "dfs.heartbeat.interval=1", "dfs.namenode.heartbeat.recheck-interval=2000",
		"dfs.namenode.fs-limits.min-block-size=0", "dfs.namenode.replication.pending.timeout-sec=10"), t: t, port: findFreePorts(t, 20)}
	m.datanodes = make([]*exec.Cmd, 2)
	m.httpAddrs = make([]string, 2)
	m.hadoopDataNodes = make([]*exec.Cmd, 2)
	for i := range 2 {
		m.startHadoopDataNode(t, i)
	}
	for i := range 2 {
		m.startRedoubtDataNode(t, i)
	}
	m.waitForLiveDataNodes(t, 4)
	return m
}

func (m *mixedCluster) startRedoubtDataNode(t *testing.T, i int) {
	cmd, found := m.startServer(t, `msg="datanode started".* http=(\S+)`, "datanode", "--name-node", strings.TrimPrefix(m.uri, "hdfs://"),
		"--data-dir", filepath.Join(m.dir, fmt.Sprintf("data%d", i)))
	m.datanodes[i], m.httpAddrs[i] = cmd, found[1]
}

// startHadoopDataNode starts Hadoop DataNode i, reusing its directory after a restart.
func (m *mixedCluster) startHadoopDataNode(t *testing.T, i int) {
	log, err := os.Create(filepath.Join(m.dir, fmt.Sprintf("hadoop%d.log", i)))
	require.NoError(t, err)
	defer log.Close()
	cmd := exec.Command(
		"./hadoop",
		"datanode",
		filepath.Join(m.dir, fmt.Sprintf("hadoop%d", i)),
		strconv.Itoa(m.port+10*i),
		m.uri,
		"-Ddfs.heartbeat.interval=1",
	)
	cmd.Env = append(os.Environ(), "JAVA_OPTS=-Xmx256m", "HADOOP_USER_NAME="+currentUser(t))
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	require.NoError(t, cmd.Start())
	m.hadoopDataNodes[i] = cmd
	t.Cleanup(func() {
		syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		cmd.Wait()
		if t.Failed() {
			text, _ := os.ReadFile(log.Name())
			t.Logf("%s:\n%s", log.Name(), keepLastNBytes(string(text), 6000))
		}
	})
}

func (m *mixedCluster) waitForLiveDataNodes(t *testing.T, n int64) {
	waitForCondition(t, "datanodes", 2*time.Minute, func() bool { return m.nameNodeMetric(t, `datanodes{state="live"}`) == n })
}

// countRedoubtBlockRecoveries returns the number of block recoveries that Redoubt DataNodes have
// coordinated.
func (m *mixedCluster) countRedoubtBlockRecoveries(t *testing.T) (n int) {
	for _, addr := range m.httpAddrs {
		resp, err := http.Get("http://" + addr + "/metrics")
		require.NoError(t, err)
		text, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		require.NoError(t, resp.Body.Close())
		found := regexp.MustCompile(`(?m)^redoubt_datanode_block_recoveries_total (\d+)`).FindSubmatch(text)
		require.NotNil(t, found, "%s", text)
		one, err := strconv.Atoi(string(found[1]))
		require.NoError(t, err)
		n += one
	}
	return n
}

func randomBytes(size int) []byte {
	data := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(size), byte(size >> 8)}).Read(data) // ChaCha8.Read never fails
	return data
}

// TestMixedHadoopAndRedoubtDataNodes runs two Hadoop and two Redoubt DataNodes under a Redoubt
// NameNode. Each kind takes part in the other's pipelines, block recoveries and replication.
func TestMixedHadoopAndRedoubtDataNodes(t *testing.T) {
	skipIfShort(t)
	m := startMixedDataNodeCluster(t)
	t.Run("Recovery", m.testBlockRecovery)
	t.Run("Copies", m.testReplication)
	t.Run("ParityGroups", m.testRAID5FallsBackToReplicas)
	t.Run("Contract", func(t *testing.T) {
		suites := mixedContractSuites
		if *allMixed {
			suites = contractTests
		}
		m.runContractSuites(t, buildContractTestClassPath(t), suites...)
	})
	t.Run("Kill", m.testIOSurvivesDataNodeKills)
}

// testBlockRecovery recovers a block that has replicas on both Hadoop and Redoubt DataNodes, which
// one of ours must lead. It then recovers single replicas until one of Hadoop's has been the
// primary.
func (m *mixedCluster) testBlockRecovery(t *testing.T) {
	shell := hadoopFsShell{t, m.cluster}
	const most = 24
	files, begun := 0, m.countRedoubtBlockRecoveries(t)
	for replication := 4; files < most; replication = 1 {
		files++
		name := fmt.Sprintf("/open%d", files)
		want := randomBytes(100_000 + files)
		m.writeFileWithoutClosing(t, name, replication, want)
		shell.mustRun("debug", "recoverLease", "-path", name, "-retries", "30")
		require.True(t, bytes.Equal(want, []byte(m.runRedoubtTool(t, currentUser(t), "", "fs", "-cat", name).out)), name)
		led := m.countRedoubtBlockRecoveries(t) - begun
		require.Positive(t, led, "led by ours")
		if led < files {
			break
		}
	}
	led := m.countRedoubtBlockRecoveries(t) - begun
	t.Logf("%d recoveries, %d led by our datanodes, %d by Hadoop's", files, led, files-led)
	require.Positive(t, files-led, "led by Hadoop's")
}

// writeFileWithoutClosing writes a file, flushes it and leaves it open.
func (c cluster) writeFileWithoutClosing(t *testing.T, name string, replication int, data []byte) {
	client, err := hdfs.NewClient(hdfs.ClientOptions{Addresses: []string{strings.TrimPrefix(c.uri, "hdfs://")}, User: currentUser(t)})
	require.NoError(t, err)
	w, err := client.CreateFile(name, replication, 1<<20, 0o644)
	require.NoError(t, err)
	_, err = w.Write(data)
	require.NoError(t, err)
	require.NoError(t, w.Flush())
	require.NoError(t, client.Close())
}

// testIOSurvivesDataNodeKills kills a Hadoop and a Redoubt DataNode with SIGKILL during a write and
// a read.
func (m *mixedCluster) testIOSurvivesDataNodeKills(t *testing.T) {
	read := randomBytes(9 << 20)
	require.Zero(t, m.runRedoubtTool(t, currentUser(t), string(read), "fs", "-D", "dfs.replication=4", "-put", "-", "/read").code)
	for _, k := range []struct {
		kind    string
		kill    func()
		restart func()
	}{
		{"hadoop", func() { require.NoError(t, syscall.Kill(-m.hadoopDataNodes[0].Process.Pid, syscall.SIGKILL)) }, func() { m.startHadoopDataNode(m.t, 0) }},
		{"ours", func() { m.processCluster.killDataNode(t, 0) }, func() { m.startRedoubtDataNode(m.t, 0) }},
	} {
		reader := exec.Command(programPath(t, "fs"), "fs", "-fs", m.uri, "-cat", "/read")
		reader.Env = append(os.Environ(), "HADOOP_CONF_DIR=")
		out, err := reader.StdoutPipe()
		require.NoError(t, err)
		require.NoError(t, reader.Start())
		got := make([]byte, 1<<20)
		_, err = io.ReadFull(out, got)
		require.NoError(t, err)

		want := randomBytes(6<<20 + len(k.kind))
		writer := exec.Command("./hadoop", "fs", "-fs", m.uri, "-D", "dfs.replication=4", "-D", "dfs.blocksize=67108864", "-put", "-", "/written-"+k.kind)
		in, err := writer.StdinPipe()
		require.NoError(t, err)
		var output bytes.Buffer
		writer.Stdout, writer.Stderr = &output, &output
		require.NoError(t, writer.Start())
		_, err = in.Write(want[:3<<20])
		require.NoError(t, err)
		waitForCondition(t, "the writer's block", time.Minute, func() bool {
			return len(m.replicaAddrs(t, "/written-"+k.kind+"._COPYING_")) == 4
		})
		k.kill()
		_, err = in.Write(want[3<<20:])
		require.NoError(t, err)
		require.NoError(t, in.Close())
		require.NoError(t, writer.Wait(), "%s", output.String())

		rest, err := io.ReadAll(out)
		require.NoError(t, err)
		require.NoError(t, reader.Wait())
		require.True(t, bytes.Equal(read, append(got, rest...)), "the reader's bytes")
		m.waitForLiveDataNodes(t, 3)
		m.verifyFileWithBothShells(t, "/written-"+k.kind, want)
		k.restart()
		m.waitForLiveDataNodes(t, 4)
		m.verifyFileWithBothShells(t, "/written-"+k.kind, want)
	}
	m.verifyFileWithBothShells(t, "/read", read)
}

// replicaAddrs returns the addresses of the DataNodes that hold or are writing the block of a
// one-block file.
func (m *mixedCluster) replicaAddrs(t *testing.T, name string) []string {
	resp, err := http.Get("http://" + m.http + "/fsck?ugi=" + currentUser(t) + "&files=1&blocks=1&locations=1&openforwrite=1&path=" + name)
	require.NoError(t, err)
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	require.NoError(t, resp.Body.Close())
	var all []string
	for _, d := range regexp.MustCompile(`DatanodeInfoWithStorage\[([^,]+),`).FindAllSubmatch(text, -1) {
		all = append(all, string(d[1]))
	}
	return all
}

// verifyFileWithBothShells reads a file with Redoubt's shell and Hadoop's, and compares it with
// want.
func (m *mixedCluster) verifyFileWithBothShells(t *testing.T, name string, want []byte) {
	t.Helper()
	r := m.runRedoubtTool(t, currentUser(t), "", "fs", "-cat", name)
	require.Zero(t, r.code, r.err)
	require.True(t, bytes.Equal(want, []byte(r.out)), name)
	hadoopFsShell{t, m.cluster}.requireFileContents(want, name)
}

// testReplication checks that Hadoop and Redoubt DataNodes copy replicas to each other, and that
// both delete excess replicas.
func (m *mixedCluster) testReplication(t *testing.T) {
	shell := hadoopFsShell{t, m.cluster}
	want := map[string][]byte{}
	for i := range 6 {
		name := fmt.Sprintf("/copied%d", i)
		want[name] = randomBytes(200_000 + i)
		require.Zero(t, m.runRedoubtTool(t, currentUser(t), string(want[name]), "fs", "-D", "dfs.replication=1", "-put", "-", name).code)
	}
	names := slices.Sorted(maps.Keys(want))
	for _, n := range []int{4, 1, 4, 2} {
		shell.mustRun("fs", append([]string{"-setrep", strconv.Itoa(n)}, names...)...)
		waitForCondition(t, fmt.Sprintf("%d replicas of each", n), time.Minute, func() bool {
			for _, name := range names {
				if len(m.replicaAddrs(t, name)) != n {
					return false
				}
			}
			return true
		})
	}
	for name, data := range want {
		m.verifyFileWithBothShells(t, name, data)
	}
}

// testRAID5FallsBackToReplicas checks that blocks with the RAID5 policy keep two replicas if parity
// is impossible. Hadoop DataNodes cannot encode parity, and the cluster's two Redoubt DataNodes are
// too few to hold data blocks and their parity.
func (m *mixedCluster) testRAID5FallsBackToReplicas(t *testing.T) {
	shell := hadoopFsShell{t, m.cluster}
	shell.mustRun("fs", "-mkdir", "/raid5")
	m.setStoragePolicy(t, "/raid5", "RAID5-2")
	want := randomBytes(3 << 20)
	require.Zero(t, m.runRedoubtTool(t, currentUser(t), string(want), "fs", "-put", "-", "/raid5/a").code)
	m.verifyFileWithBothShells(t, "/raid5/a", want)
	require.Zero(t, m.nameNodeMetric(t, "parity_members"))
	require.Contains(t, shell.mustRun("fsck", "/raid5", "-files", "-blocks"), "Live_repl=2")
}
