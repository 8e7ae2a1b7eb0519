package interop

import (
	"flag"
	"fmt"
	"os"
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

// These tests follow docs/guides/migration.md. Hadoop and Redoubt share one configuration.

var migrateHA = flag.Bool("migrate.ha", false, "also migrate Hadoop HA clusters, which have up to 8 JVMs")

// smallJVM holds the options for a JVM that should start quickly.
const smallJVM = "-Xmx384m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC"

const migrationTimeout = 5 * time.Minute

func runToSuccess(t testing.TB, cmd *exec.Cmd) string {
	t.Helper()
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s: %s", cmd.Args, out)
	return string(out)
}

func startJavaProgram(t testing.TB, confDir string, args ...string) *loadGenerator {
	command := []string{"env", "JAVA_OPTS=" + smallJVM, "./hadoop", "java"}
	return startLoadGenerator(t, confDir, args[0], append(command, args...)...)
}

// startPatientLoad starts Load.java with retry limits that outlast a restart on a slow machine.
func startPatientLoad(t testing.TB, confDir, uri string, threads int, settings ...string) *loadGenerator {
	args := []string{"java/Load.java", uri, strconv.Itoa(threads),
		"dfs.client.failover.max.attempts=600", "dfs.client.retry.max.attempts=600",
		"dfs.client.failover.sleep.max.millis=1000", "dfs.client.max.block.acquire.failures=12",
		"dfs.client.block.write.locateFollowingBlock.retries=12",
		"dfs.client.datanode-restart.timeout=300"}
	return startJavaProgram(t, confDir, append(args, settings...)...)
}

func signalAndWait(t testing.TB, cmd *exec.Cmd, signal syscall.Signal) {
	require.NoError(t, cmd.Process.Signal(signal))
	_, err := cmd.Process.Wait()
	require.NoError(t, err)
}

// migratingCluster has one NameNode and two DataNodes with two volumes each.
type migratingCluster struct {
	haCluster
	port int
}

func newMigratingCluster(t *testing.T) *migratingCluster {
	m := &migratingCluster{port: findFreePorts(t, 8)}
	m.dir, m.conf = t.TempDir(), t.TempDir()
	m.uri, m.http = "hdfs://"+m.addr(0), m.addr(1)
	writeSiteXML(t, filepath.Join(m.conf, "core-site.xml"), "fs.defaultFS="+m.uri)
	writeSiteXML(t, filepath.Join(m.conf, "hdfs-site.xml"), "dfs.namenode.name.dir="+m.dir+"/name",
		"dfs.namenode.http-address="+m.http, "dfs.replication=2", "dfs.heartbeat.interval=1",
		"dfs.namenode.safemode.extension=0", "dfs.namenode.safemode.min.datanodes=2")
	return m
}

func (m *migratingCluster) addr(offset int) string { return fmt.Sprint("127.0.0.1:", m.port+offset) }

func (m *migratingCluster) dataNodeFlags(i int) []string {
	return []string{
		"-D", fmt.Sprintf("dfs.datanode.data.dir=%s/dn%da,%[1]s/dn%[2]db", m.dir, i),
		"-D", "dfs.datanode.address=" + m.addr(2+3*i),
		"-D", "dfs.datanode.http.address=" + m.addr(3+3*i),
		"-D", "dfs.datanode.ipc.address=" + m.addr(4+3*i),
	}
}

func (m *migratingCluster) newHadoopServer(class string, args ...string) *exec.Cmd {
	args = append([]string{"java", "org.apache.hadoop.hdfs.server." + class}, args...)
	cmd := exec.Command("./hadoop", args...)
	cmd.Env = append(os.Environ(), "HADOOP_CONF_DIR="+m.conf, "JAVA_OPTS="+smallJVM)
	return cmd
}

func (m *migratingCluster) startHadoop(t *testing.T) (nameNode *exec.Cmd, dataNodes [2]*exec.Cmd) {
	nameNode = m.newHadoopServer("namenode.NameNode")
	startProcess(t, nameNode)
	for i := range dataNodes {
		dataNodes[i] = m.newHadoopServer("datanode.DataNode", m.dataNodeFlags(i)...)
		startProcess(t, dataNodes[i])
	}
	waitForDataNodes(t, m.http, 2)
	return nameNode, dataNodes
}

// waitForDataNodes waits until n DataNodes have told a NameNode about their volumes.
func waitForDataNodes(t *testing.T, httpAddr string, n int) {
	hasCapacity := regexp.MustCompile(`"capacity":[1-9]`)
	waitForCondition(t, "DataNodes", migrationTimeout, func() bool {
		nodes, _ := fetchJMXBean(httpAddr, "NameNodeInfo")["LiveNodes"].(string)
		return len(hasCapacity.FindAllString(nodes, -1)) == n
	})
}

// waitForAllReplicas waits until every block below dir has exactly two good replicas.
func (s hadoopFsShell) waitForAllReplicas(dir string) {
	complete := regexp.MustCompile(`(?s)Under-replicated blocks:\s+0 .*replication:\s+2\.0\s.*HEALTHY`)
	waitForCondition(s.t, "replicas", migrationTimeout, func() bool {
		_, report := s.run("fsck", dir)
		return complete.MatchString(report)
	})
}

// restoreHadoopsFiles runs the guide's command for a rollback on a name directory.
func restoreHadoopsFiles(t *testing.T, dir string) {
	script := readGuide(t, "migration.md").findCode("mv hadoop.1 current")
	runToSuccess(t, exec.Command("sh", "-c", regexp.MustCompile(`(/srv)?/data/name`).ReplaceAllLiteralString(script, dir)))
}

func TestMigrateUnderLoadAndRollBack(t *testing.T) {
	skipWithoutHadoop(t)
	m := newMigratingCluster(t)
	runToSuccess(t, m.newHadoopServer("namenode.NameNode", "-format"))
	nameNode, dataNodes := m.startHadoop(t)
	hdfs := hadoopFsShell{t, m.cluster}
	leaveSafeMode := func() {
		waitForCondition(t, "safe mode", migrationTimeout, func() bool { return isOutOfSafeMode(m.http) })
	}
	leaveSafeMode()
	local, data := hdfs.writeRandomLocalFile(1<<20 + 1000)
	put := func(path string) {
		hdfs.mustRun("fs", "-D", "dfs.replication=2", "-put", "-f", local, path)
	}
	files := []string{"/data/appended", "/data/truncated", "/data/deleted", "/data/replaced", "/data/setrep"}
	hdfs.mustRun("fs", "-mkdir", "/data")
	for _, path := range files {
		put(path)
	}
	hdfs.waitForAllReplicas("/data")
	describe := func() string {
		return hdfs.mustRun("fs", "-ls", "-R", "/data") + hdfs.mustRun("fs", "-checksum", "/data/*")
	}
	before := describe()
	m.writeFileWithoutClosing(t, "/abandoned", 4, data[:1024])
	load := startPatientLoad(t, m.conf, m.uri+"/load", 1,
		"dfs.client.retry.policy.enabled=true", "dfs.client.retry.policy.spec=500,1200")
	load.sendControlCommand(t, "flush")
	flushed := hdfs.mustRun("fs", "-cat", "/load/log")

	t.Log("switching the NameNode")
	switchNameNode := func() {
		signalAndWait(t, nameNode, syscall.SIGKILL)
		runToSuccess(t, m.newCommand(t, "namenode", "import", "--dry-run", m.dir+"/name"))
		runToSuccess(t, m.newCommand(t, "namenode", "import", m.dir+"/name"))
		nameNode = m.startServer(t, `msg=serving`, "namenode")
	}
	switchNameNode()
	load.waitForProgress(t, 50)
	load.sendControlCommand(t, "flush")
	hdfs.waitForAllReplicas("/data")
	require.Equal(t, before, describe())
	require.Contains(t, hdfs.mustRun("dfsadmin", "-rollingUpgrade", "query"), "Proceed with")
	imported := hdfs.mustRun("fs", "-stat", "%n %Y", "/.points/@upgrade/load/0/*")

	t.Log("replacing a DataNode")
	out, err := m.newCommand(t, "datanode", "run", "-D", m.dataNodeFlags(1)[1],
		"-D", "dfs.datanode.address=127.0.0.1:0", "-D", "dfs.datanode.http.address=127.0.0.1:0",
		"-D", "dfs.datanode.ipc.address=127.0.0.1:0").CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(out), "locked by another process")
	replaceDataNode := func() {
		signalAndWait(t, dataNodes[1], syscall.SIGTERM)
		dataNodes[1] = m.startServer(t, `msg=registered`, "datanode", m.dataNodeFlags(1)...)
	}
	replaceDataNode()
	load.sendControlCommand(t, "flush")
	load.waitForProgress(t, 50)
	load.stopAndVerify(t)
	hdfs.waitForAllReplicas("/data")

	t.Log("changing the imported files")
	recoverLease := func(path string) {
		waitForCondition(t, "recovery of "+path, migrationTimeout, func() bool {
			code, _ := hdfs.run("debug", "recoverLease", "-path", path, "-retries", "3")
			return code == 0
		})
	}
	hdfs.mustRun("fs", "-setrep", "1", "/data/setrep")
	hdfs.mustRun("fs", "-rm", "-r", "/data/deleted", "/load")
	put("/data/replaced")
	hdfs.mustRun("fs", "-appendToFile", local, "/data/appended")
	hdfs.mustRun("fs", "-truncate", "-w", "100", "/data/truncated")
	recoverLease("/abandoned")
	hdfs.requireFileContents(append(data, data...), "/data/appended")
	hdfs.requireFileContents(data[:100], "/data/truncated")
	_, refusal := hdfs.run("storagepolicies", "-setStoragePolicy", "-path", "/data", "-policy", "RAID5-2")
	require.Contains(t, refusal, "would prevent a rollback")

	t.Log("rolling back")
	for _, server := range []*exec.Cmd{nameNode, dataNodes[0], dataNodes[1]} {
		signalAndWait(t, server, syscall.SIGTERM)
	}
	for _, args := range [][]string{nil, {"-format", "-nonInteractive"}} {
		out, err := m.newHadoopServer("namenode.NameNode", args...).CombinedOutput()
		require.Error(t, err, "Hadoop must refuse Redoubt's directory: %s", out)
	}
	runToSuccess(t, m.newCommand(t, "namenode", "checkpoint"))
	restoreHadoopsFiles(t, m.dir+"/name")
	nameNode, dataNodes = m.startHadoop(t)
	hdfs.waitForAllReplicas("/data") // still in safe mode, so Hadoop has repaired nothing
	hdfs.mustRun("dfsadmin", "-safemode", "forceExit")
	require.Equal(t, before, describe())
	require.Equal(t, imported, hdfs.mustRun("fs", "-stat", "%n %Y", "/load/0/*"))
	for _, path := range files {
		hdfs.requireFileContents(data, path)
		put("/later") // advances Hadoop's generation stamp, so that its first recovery succeeds
	}
	recoverLease("/abandoned")
	hdfs.requireFileContents(data[:1024], "/abandoned")
	require.True(t, strings.HasPrefix(hdfs.mustRun("fs", "-cat", "/load/log"), flushed))

	t.Log("switching a second time")
	// Hadoop must first delete the blocks that Redoubt wrote, whose stamps have at least 7 digits.
	for i := range dataNodes {
		hdfs.mustRun("dfsadmin", "-triggerBlockReport", m.addr(4+3*i))
	}
	waitForCondition(t, "deletions", migrationTimeout, func() bool {
		left, err := filepath.Glob(m.dir + "/dn*/current/*/current/finalized/*/*/blk_*_???????*.meta")
		open, _ := filepath.Glob(m.dir + "/dn*/current/*/current/rbw/blk_*_???????*.meta")
		return err == nil && len(left)+len(open) == 0
	})
	switchNameNode()
	replaceDataNode()
	leaveSafeMode()
	hdfs.waitForAllReplicas("/data")
	require.Contains(t, hdfs.mustRun("dfsadmin", "-rollingUpgrade", "finalize"), "is finalized")
	hdfs.requireFileContents(data, "/later")
	m.setStoragePolicy(t, "/data", "RAID5-2")
}

// migratingHACluster is a cluster of the script hadoop-ha, with two DataNodes.
type migratingHACluster struct {
	haCluster
	userShell userShell
	port      int
}

func startMigratingHACluster(t *testing.T, nameNodes int) *migratingHACluster {
	if !*migrateHA {
		t.Skip("needs -migrate.ha")
	}
	skipWithoutHadoop(t)
	c := &migratingHACluster{port: findFreePorts(t, 120)}
	c.dir, c.nameNodes = t.TempDir(), make([]*exec.Cmd, nameNodes)
	c.conf = c.dir + "/conf"
	c.userShell = userShell{t, []string{"HADOOP_CONF_DIR=" + c.conf, fmt.Sprint("NAMENODES=", nameNodes),
		"DATANODES=2", "FAILOVER=manual", "JOURNAL_HOST=127.0.0.2",
		"JAVA_OPTS=" + smallJVM, "JVM_OPTS=" + smallJVM, "NN_OPTS=" + smallJVM}}
	args := []string{c.dir, strconv.Itoa(c.port), "-Ddfs.replication=2", "-Ddfs.heartbeat.interval=1",
		"-Ddfs.namenode.safemode.extension=0"}
	for i := 1; i <= nameNodes; i++ {
		c.webAddrs = append(c.webAddrs, fmt.Sprint("127.0.0.1:", c.port+41+10*i))
		args = append(args, fmt.Sprintf("-Dredoubt.ha.address.ns1.nn%d=127.0.0.1:%d", i, c.port+43+10*i))
	}
	out := startProcess(t, c.userShell.newCommand("./hadoop-ha", args...))
	waitForOutputLine(t, out, regexp.MustCompile(`^ready`), 2*migrationTimeout)
	waitForDataNodes(t, c.webAddrs[0], 2)
	return c
}

// stopHadoop stops the servers whose roles match a pattern, such as "nn.".
func (c *migratingHACluster) stopHadoop(t *testing.T, rolePattern string) {
	pids, err := os.ReadFile(c.dir + "/pids")
	require.NoError(t, err)
	for _, found := range regexp.MustCompile(rolePattern+` (\d+)`).FindAllSubmatch(pids, -1) {
		pid, err := strconv.Atoi(string(found[1]))
		require.NoError(t, err)
		require.NoError(t, syscall.Kill(pid, syscall.SIGTERM))
		waitForCondition(t, rolePattern, migrationTimeout, func() bool { return syscall.Kill(pid, 0) != nil })
	}
}

// importNameDir imports the directories of a NameNode and of the given JournalNodes.
func (c *migratingHACluster) importNameDir(nameNode string, journalNodes ...string) (string, error) {
	args := []string{"import", "-D", "dfs.ha.namenode.id=" + nameNode}
	for _, name := range journalNodes {
		args = append(args, "--journal", filepath.Join(c.dir, name))
	}
	return c.userShell.runAllowingFailure("namenode", append(args, filepath.Join(c.dir, nameNode))...)
}

// failOverUnderLoad kills the active NameNode, verifies the load, and starts the NameNode again.
func (c *migratingHACluster) failOverUnderLoad(t *testing.T, load *loadGenerator) {
	load.waitForProgress(t, 50)
	load.sendControlCommand(t, "flush")
	waitForCondition(t, "three voters", migrationTimeout, func() bool {
		members, _ := c.userShell.runAllowingFailure("fs", "haadmin", "-members")
		return strings.Count(members, " yes") == 3
	})
	for _, addr := range c.webAddrs {
		waitForDataNodes(t, addr, 2)
	}
	leader := c.waitForLeader(t)
	c.killNameNode(t, leader)
	load.waitForProgress(t, 50)
	load.stopAndVerify(t)
	c.startNameNode(t, leader)
}

func TestMigrateHAClusterUnderLoadAndFinalize(t *testing.T) {
	c := startMigratingHACluster(t, 3)
	load := startPatientLoad(t, c.conf, "hdfs://ns1/load", 1)
	load.sendControlCommand(t, "flush")
	c.stopHadoop(t, "nn.")
	c.stopHadoop(t, "jn.")
	out, err := c.importNameDir("nn1", "jn1", "jn2", "jn3")
	require.NoError(t, err, out)
	c.startNameNode(t, 0)
	c.addNameNode(t, 1)
	c.addNameNode(t, 2)
	c.failOverUnderLoad(t, load)
	require.Contains(t, c.userShell.mustRun("./hadoop", "dfsadmin", "-rollingUpgrade", "finalize"),
		"is finalized")
}

// The import runs on the standby, which has no edits of its own, and one JournalNode lags.
func TestMigrateHAPairUnderLoadAndRollBack(t *testing.T) {
	c := startMigratingHACluster(t, 2)
	sh := c.userShell
	c.stopHadoop(t, "jn1")
	sh.mustRun("fs", "-put", "doc.go", "/deleted")
	text := sh.mustRun("fs", "-cat", "/deleted")
	load := startPatientLoad(t, c.conf, "hdfs://ns1/load", 1)
	load.sendControlCommand(t, "flush")
	c.stopHadoop(t, "nn.")
	c.stopHadoop(t, "jn[23]")

	out, _ := c.importNameDir("nn2", "jn1")
	require.Contains(t, out, "1 of 3 JournalNodes may lack acknowledged edits")
	out, err := c.importNameDir("nn2", "jn1", "jn2")
	require.NoError(t, err, out)
	journalNode := sh.newCommand("namenode", "journalnode", "-D", "dfs.journalnode.edits.dir="+t.TempDir(),
		"-D", fmt.Sprint("dfs.journalnode.rpc-address=127.0.0.2:", c.port+10),
		"-D", "dfs.journalnode.http-address=127.0.0.2:0")
	startProcess(t, journalNode)
	c.startNameNode(t, 1)
	c.waitForLeader(t)
	sh.mustRun("namenode", "bootstrapStandby", "-D", "dfs.ha.namenode.id=nn1")
	c.startNameNode(t, 0)
	c.failOverUnderLoad(t, load)
	imported := sh.mustRun("fs", "-stat", "%n %Y", "/.points/@upgrade/load/0/*")
	sh.mustRun("fs", "-rm", "-r", "/deleted", "/load")

	t.Log("rolling back")
	for _, server := range []*exec.Cmd{c.nameNodes[0], c.nameNodes[1], journalNode} {
		signalAndWait(t, server, syscall.SIGTERM)
	}
	c.stopHadoop(t, "dn.")
	for _, name := range []string{"nn1", "nn2"} {
		restoreHadoopsFiles(t, filepath.Join(c.dir, name))
	}
	// Start the JournalNodes that were imported. jn3 may have an edit that was never acknowledged.
	for _, role := range []string{"jn1", "jn2", "dn1", "nn1"} {
		sh.mustRun("./hadoop-ha", "start", c.dir, role)
	}
	waitForDataNodes(t, c.webAddrs[0], 1)
	sh.mustRun("./hadoop", "haadmin", "-transitionToActive", "--forceactive", "nn1")
	waitForCondition(t, "the deleted file", migrationTimeout, func() bool {
		out, _ := sh.runAllowingFailure("fs", "-cat", "/deleted")
		return out == text
	})
	require.Equal(t, imported, sh.mustRun("fs", "-stat", "%n %Y", "/load/0/*"))
}
