package interop

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var externalAll = flag.Bool("external", false, "also run Spark, the contract suites and an HA cluster through the external port")

// publicHosts have different spellings in a pipeline, and clients must connect to all of them.
var publicHosts = []string{"127.0.0.1", publicHostName, "localhost"}

var redundancyDirs = []string{"/replicated", "/raid5", "/striped"}

// rerunWithHadoop is like rerunInNamespaces, but first downloads Hadoop's jars, and calls download.
func rerunWithHadoop(t *testing.T, download func()) bool {
	if os.Getenv(insideNamespacesVar) == "" {
		skipWithoutHadoop(t)
		download()
	}
	return rerunInNamespaces(t)
}

func skipUnlessExternalTestsEnabled(t *testing.T) {
	if !*externalAll {
		t.Skip("takes half a minute of CPU time or more: -external runs it")
	}
}

func requireSameBytes(t *testing.T, want, got []byte) {
	t.Helper()
	require.True(t, bytes.Equal(want, got), "%d bytes came back as %d, or changed", len(want), len(got))
}

// forEachPublicHost runs a subtest with each of publicHosts in the public address.
func (c *externalCluster) forEachPublicHost(t *testing.T, test func(t *testing.T)) {
	for _, host := range publicHosts {
		c.runOutside(t, host, func(t *testing.T) {
			c.runFs(t, "", "dfsadmin", "-setPublicAddress", fmt.Sprint(host, ":", publicPort))
			test(t)
		})
	}
}

// newPath returns a path in dir that no other test uses.
func newPath(t *testing.T, dir string) string {
	return dir + "/" + strings.ReplaceAll(t.Name(), "/", "-")
}

// putLargeFile writes blocks that are larger than a reader's buffers. In /raid5, it waits until one
// of them has a single replica.
func (c *externalCluster) putLargeFile(t *testing.T, path string) []byte {
	const blockSize = 16 << 20
	data := randomBytes(3 * blockSize)
	c.runFs(t, string(data), "dfs", "-D", fmt.Sprint("dfs.blocksize=", blockSize), "-put", "-", path)
	if strings.HasPrefix(path, "/raid5") {
		waitForCondition(t, "a first block without a mirror", time.Minute, func() bool {
			return regexp.MustCompile(`(?m)^0\. .*Live_repl=1\b`).MatchString(c.runFs(t, "", "fsck", path, "-files", "-blocks"))
		})
	}
	return data
}

// readStarter reads the first byte of a file. finish reads the rest, and returns the whole file.
type readStarter func(t *testing.T, path string) (finish func() []byte)

// checkReadFailover requires that a client survives the death of the DataNode that serves it.
func (c *externalCluster) checkReadFailover(t *testing.T, large map[string][]byte, open readStarter) {
	for path, data := range large {
		c.runOutside(t, "DataNodeDiesDuringRead"+filepath.Dir(path), func(t *testing.T) {
			finish := open(t, path)
			c.killSender(t)
			requireSameBytes(t, data, finish())
		})
	}
}

// checkReader also requires that the client reads files with only one good replica.
func (c *externalCluster) checkReader(t *testing.T, large map[string][]byte, open readStarter) {
	c.checkReadFailover(t, large, open)
	c.runOutside(t, "TwoCorruptReplicas", func(t *testing.T) {
		for good := range 3 {
			c.corruptFiles++
			path, data := fmt.Sprint(newPath(t, "/replicated"), good), randomBytes(3_000_000+c.corruptFiles) // the size identifies the replicas
			c.runFs(t, string(data), "dfs", "-put", "-", path)
			replicas := c.findReplicas(len(data))
			require.Len(t, replicas, 3)
			corrupt := slices.Clone(data)
			corrupt[200_000]++ // the relay verifies only smaller files at the first attempt
			for _, name := range slices.Delete(replicas, good, good+1) {
				require.NoError(t, os.WriteFile(name, corrupt, 0o644))
			}
			requireSameBytes(t, data, open(t, path)())
		}
	})
}

// TestClientsThroughExternalPort runs every client in a network from which only a forwarder leads to
// the cluster. No client has a setting for that.
func TestClientsThroughExternalPort(t *testing.T) {
	if !rerunWithHadoop(t, func() {
		runToSuccess(t, exec.Command("./hadoop", "fetch-mapreduce"))
		pipInstall(t, "hdfs==2.7.3", "fsspec", "requests", "pyarrow")
	}) {
		return
	}
	py, err := pythonInterpreter()
	require.NoError(t, err)
	c := startExternalCluster(t)
	large := map[string][]byte{}
	c.runOutside(t, "Put", func(t *testing.T) {
		for _, dir := range redundancyDirs {
			large[dir+"/large"] = c.putLargeFile(t, dir+"/large")
		}
	})
	c.runOutside(t, "HadoopShell", c.checkHadoopShell)
	c.runOutside(t, "Java", func(t *testing.T) {
		j := startJavaClient(t, c.outside, c.uri, "")
		c.checkJavaWriter(t, j)
		c.checkReader(t, large, func(t *testing.T, path string) func() []byte {
			first := j.call(t, "beginRead", path, nil)
			return func() []byte { return append(first, j.call(t, "finishRead", path, nil)...) }
		})
	})
	c.runOutside(t, "fs", func(t *testing.T) {
		c.checkCopyProgram(t, large,
			func(path string) *exec.Cmd { return exec.Command(programPath(t, "fs"), "-put", "-", c.uri+path) },
			func(path string) *exec.Cmd { return exec.Command(programPath(t, "fs"), "-cat", c.uri+path) })
	})
	c.runOutside(t, "hdfs-native", func(t *testing.T) {
		c.runHDFSNativeSuite(t, "0")
		c.checkCopyProgram(t, large,
			func(path string) *exec.Cmd { return exec.Command(py, "testdata/copy_native.py", c.uri, "write", path) },
			func(path string) *exec.Cmd { return exec.Command(py, "testdata/copy_native.py", c.uri, "read", path) })
	})
	c.runOutside(t, "colinmarc", func(t *testing.T) {
		c.checkGoClientCalls(t)
		// This client lacks erasure coding and pipeline recovery, and passes on corrupt data.
		unstriped := map[string][]byte{"/replicated/large": large["/replicated/large"], "/raid5/large": large["/raid5/large"]}
		c.checkReadFailover(t, unstriped, func(t *testing.T, path string) func() []byte {
			r, err := c.newGoClient(t, currentUser(t)).Open(path)
			require.NoError(t, err)
			return beginRead(t, r, r.Close)
		})
	})
	c.runOutside(t, "Python", func(t *testing.T) {
		runToSuccess(t, exec.Command(py, "testdata/webhdfs.py", c.http))
		runToSuccess(t, exec.Command(py, "testdata/pyarrow_parquet.py", c.http))
	})
	c.runOutside(t, "curl", func(t *testing.T) {
		curl := func(path, query string, args ...string) *exec.Cmd {
			return exec.Command("curl", append(args, "-fsSL", "http://"+c.http+"/webhdfs/v1"+path+"?user.name=root&"+query)...)
		}
		require.Contains(t, runToSuccess(t, exec.Command("curl", "-fsSL", "http://"+c.http)), "<html", "the console")
		local := filepath.Join(t.TempDir(), "f")
		require.NoError(t, os.WriteFile(local, randomBytes(2<<20), 0o644))
		runToSuccess(t, curl("/replicated/curl", "op=CREATE", "-T", local))
		requireSameBytes(t, randomBytes(2<<20), []byte(runToSuccess(t, curl("/replicated/curl", "op=OPEN"))))
	})
}

// checkHadoopShell writes and reads with Hadoop's shell, and compares its checksums with those that
// Redoubt's shell gets on a direct connection.
func (c *externalCluster) checkHadoopShell(t *testing.T) {
	s := hadoopFsShell{t, c.cluster}
	local, data := s.writeRandomLocalFile(4<<20 + 5)
	for _, dir := range redundancyDirs {
		path := dir + "/shell"
		s.mustRun("fs", "-put", local, path)
		if dir == "/striped" {
			s.mustRun("fs", "-appendToFile", "-n", local, path)
		} else {
			s.mustRun("fs", "-appendToFile", local, path)
		}
		s.requireFileContents(slices.Concat(data, data), path)
		for _, mode := range []string{"MD5MD5CRC", "COMPOSITE_CRC"} {
			args := []string{"-D", "dfs.checksum.combine.mode=" + mode, "-checksum", path}
			leave := c.inside.enter(t)
			direct := c.direct.runFs(t, "", "dfs", args...)
			leave()
			require.Equal(t, direct, s.mustRun("fs", args...))
			require.Equal(t, direct, c.runFs(t, "", "dfs", args...))
		}
	}
	web := "webhdfs://" + c.http + "/replicated/web"
	s.mustRun("fs", "-put", local, web)
	s.mustRun("fs", "-appendToFile", local, web)
	s.requireFileContents(slices.Concat(data, data), web)
	s.mustRun("fs", "-checksum", web)
}

// blamePattern matches the address and the UUID of a member that Hadoop's client drops.
var blamePattern = regexp.MustCompile(`(?:Excluding datanode |: datanode \d+\()DatanodeInfoWithStorage\[([^,]+),([^/,]+)`)

// requireBlamed requires that the client has dropped no other DataNode than the victim since the last
// call. It returns the addresses that the victim had.
func (c *externalCluster) requireBlamed(t *testing.T, j *javaClient, victim int) (addrs []string) {
	log := j.takeLog(t)
	for _, m := range blamePattern.FindAllStringSubmatch(log, -1) {
		require.Equal(t, c.uuids[victim], m[2], "the client has dropped a healthy DataNode:\n%s", log)
		addrs = append(addrs, m[1])
	}
	return addrs
}

func (c *externalCluster) checkJavaWriter(t *testing.T, j *javaClient) {
	part := randomBytes(4<<20 + 7) // more than a stripe
	listPipeline := func(t *testing.T, path string) []string {
		return strings.Fields(string(j.call(t, "pipeline", path, nil)))
	}
	killDuringWrite := func(t *testing.T, dir string, member int) {
		path := newPath(t, dir)
		j.call(t, "create", path, nil)
		j.call(t, "hflush", path, part)
		requireSameBytes(t, part, j.call(t, "read", path, nil))
		before := listPipeline(t, path)
		victim := slices.Index(c.uuids, before[member])
		c.killDataNode(t, victim)
		j.call(t, "hflush", path, part)
		require.NotEmpty(t, c.requireBlamed(t, j, victim))
		if dir == "/replicated" {
			require.Len(t, listPipeline(t, path), len(before), "the client has added a replacement")
		}
		requireSameBytes(t, slices.Concat(part, part), j.call(t, "read", path, nil))
		j.call(t, "close", path, part)
		requireSameBytes(t, slices.Concat(part, part, part), j.call(t, "read", path, nil))
	}
	c.forEachPublicHost(t, func(t *testing.T) {
		c.runOutside(t, "FirstMemberDies", func(t *testing.T) { killDuringWrite(t, "/replicated", 0) })
		c.runOutside(t, "LastMemberDies", func(t *testing.T) { killDuringWrite(t, "/replicated", 2) })
		c.runOutside(t, "TwoFirstMembersDie", func(t *testing.T) { // the client then connects to the third spelling
			path := newPath(t, "/replicated")
			j.call(t, "create", path, nil)
			for range 2 {
				j.call(t, "hflush", path, part)
				c.killDataNode(t, slices.Index(c.uuids, listPipeline(t, path)[0]))
			}
			j.call(t, "close", path, nil)
			require.Len(t, blamePattern.FindAllString(j.takeLog(t), -1), 2)
			requireSameBytes(t, slices.Concat(part, part), j.call(t, "read", path, nil))
		})
		for _, operation := range []string{"create", "append"} {
			c.runOutside(t, "MemberIsDeadAt-"+operation, func(t *testing.T) { c.checkPipelineSetup(t, j, operation) })
		}
	})
	c.runOutside(t, "RAID5MemberDies", func(t *testing.T) { killDuringWrite(t, "/raid5", 0) })
	c.runOutside(t, "StripedMemberDies", func(t *testing.T) {
		path := newPath(t, "/striped")
		j.call(t, "create", path, nil)
		j.call(t, "write", path, part)
		waitForCondition(t, "five streams", time.Minute, func() bool {
			connected, _ := c.findRelayedDataNodes(t)
			return len(slices.Compact(slices.Sorted(slices.Values(connected)))) == 5
		})
		c.killDataNode(t, 0)
		j.call(t, "close", path, part)
		requireSameBytes(t, slices.Concat(part, part), j.call(t, "read", path, nil))
	})
}

// checkPipelineSetup creates files, or appends to them, while the NameNode takes a dead DataNode for
// live, until that has been at two positions of a pipeline.
func (c *externalCluster) checkPipelineSetup(t *testing.T, j *javaClient, operation string) {
	const files, victim = 60, 0
	path := func(i int) string { return fmt.Sprint(newPath(t, "/replicated"), "/", i) }
	want := "new"
	if operation == "append" {
		local := t.TempDir()
		for i := range files {
			require.NoError(t, os.WriteFile(fmt.Sprint(local, "/", i), []byte("old"), 0o644))
		}
		c.runFs(t, "", "dfs", "-put", local, newPath(t, "/replicated"))
		want = "oldnew"
		for i := range files { // later, the NameNode would leave out a DataNode that has missed a heartbeat
			j.call(t, operation, path(i), nil)
		}
	}
	c.killDataNode(t, victim)
	addrs := map[string]bool{}
	for i := 0; len(addrs) < 2 || operation == "append" && i < files; i++ {
		require.Less(t, i, files, "the dead DataNode has only been at %v", addrs)
		if operation == "create" {
			j.call(t, operation, path(i), nil)
		}
		j.call(t, "close", path(i), []byte("new"))
		for _, addr := range c.requireBlamed(t, j, victim) {
			addrs[addr] = true
		}
		require.Equal(t, want, string(j.call(t, "read", path(i), nil)))
	}
}

// beginRead reads the first byte of r. finish returns all of r, and calls end.
func beginRead(t *testing.T, r io.Reader, end func() error) (finish func() []byte) {
	first, err := io.ReadAll(io.LimitReader(r, 1))
	require.NoError(t, err)
	return func() []byte {
		rest, err := io.ReadAll(r)
		require.NoError(t, err)
		require.NoError(t, end())
		return append(first, rest...)
	}
}

// startCopy starts a command, and returns a function that waits for it.
func startCopy(t *testing.T, cmd *exec.Cmd) (wait func() error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	require.NoError(t, cmd.Start())
	return func() error {
		if err := cmd.Wait(); err != nil {
			return fmt.Errorf("%w: %s", err, &stderr)
		}
		return nil
	}
}

// checkCopyProgram kills DataNodes under a program that writes its standard input to a file, and one
// that prints a file.
func (c *externalCluster) checkCopyProgram(t *testing.T, large map[string][]byte, put, cat func(path string) *exec.Cmd) {
	open := func(t *testing.T, path string) func() []byte {
		cmd := cat(path)
		out, err := cmd.StdoutPipe()
		require.NoError(t, err)
		return beginRead(t, out, startCopy(t, cmd))
	}
	data := randomBytes(24 << 20)
	c.forEachPublicHost(t, func(t *testing.T) {
		path := newPath(t, "/replicated")
		cmd := put(path)
		in, err := cmd.StdinPipe()
		require.NoError(t, err)
		wait := startCopy(t, cmd)
		_, _ = in.Write(data[:len(data)/2]) // wait reports any failure
		c.killFirstMember(t)
		_, _ = in.Write(data[len(data)/2:])
		in.Close()
		require.NoError(t, wait())
		requireSameBytes(t, data, open(t, path)())
	})
	c.checkReader(t, large, open)
}

// TestSparkThroughExternalPort kills a DataNode while Spark writes a Parquet table, and another
// while it reads the table.
func TestSparkThroughExternalPort(t *testing.T) {
	skipUnlessExternalTestsEnabled(t)
	if !rerunWithHadoop(t, func() { sparkHome(t) }) {
		return
	}
	c := startExternalCluster(t)
	defer c.outside.enter(t)()
	cmd := newPySparkCommand(t, "testdata/spark_parquet.py", cluster{uri: c.uri + "/table"})
	wait := startCopy(t, cmd)
	done := make(chan error, 1)
	go func() { done <- wait() }()
	whilePaused := func(name string, kill func(*testing.T)) {
		marker := filepath.Join(cmd.Dir, name+".paused")
		waitForCondition(t, marker, migrationTimeout, func() bool {
			if len(done) > 0 {
				t.Fatal("Spark has ended early: ", <-done)
			}
			_, err := os.Stat(marker)
			return err == nil
		})
		kill(t)
		require.NoError(t, os.Remove(marker))
	}
	whilePaused("write", c.killFirstMember)
	whilePaused("read", c.killSender)
	require.NoError(t, <-done)
}

func TestFileSystemContractThroughExternalPort(t *testing.T) {
	skipUnlessExternalTestsEnabled(t)
	if !rerunWithHadoop(t, func() {}) {
		return
	}
	c := startExternalCluster(t)
	defer c.outside.enter(t)()
	c.runContractSuites(t, buildContractTestClassPath(t), contractTests...)
}

// TestFailoverThroughExternalPorts kills the active NameNode while it relays a write and a read.
func TestFailoverThroughExternalPorts(t *testing.T) {
	skipUnlessExternalTestsEnabled(t)
	if !rerunWithHadoop(t, func() {}) {
		return
	}
	_, outside := splitNetwork(t)
	var server []string
	client := []string{"dfs.nameservices=ns1", "dfs.ha.namenodes.ns1=nn1,nn2,nn3",
		"dfs.client.failover.proxy.provider.ns1=" + proxyProviderPackage + "ConfiguredFailoverProxyProvider"}
	for i := range 3 {
		server = append(server, fmt.Sprintf("redoubt.external.address.ns1.nn%d=127.0.0.1:%d", i+1, externalPort+i),
			fmt.Sprintf("redoubt.external.public.address.ns1.nn%d=localhost:%d", i+1, publicPort+i))
		client = append(client, fmt.Sprintf("dfs.namenode.rpc-address.ns1.nn%d=localhost:%d", i+1, publicPort+i))
		outside.forwardPort(t, publicPort+i, externalPort+i)
	}
	c := startHACluster(t, 3, 3, server...)
	conf := t.TempDir()
	writeSiteXML(t, filepath.Join(conf, "hdfs-site.xml"), client...)
	j := startJavaClient(t, outside, c.uri, conf)
	data := randomBytes(16 << 20)
	j.call(t, "create", "/closed", nil)
	j.call(t, "close", "/closed", data)
	j.call(t, "create", "/open", nil)
	for round := range 2 { // each time, the writer drops a DataNode for which there is no spare
		j.call(t, "hflush", "/open", data[round<<20:][:1<<20])
		first := j.call(t, "beginRead", "/closed", nil)
		leader := c.waitForLeader(t)
		c.killNameNode(t, leader)
		j.call(t, "hflush", "/open", []byte{})
		requireSameBytes(t, data, append(first, j.call(t, "finishRead", "/closed", nil)...))
		c.startNameNode(t, leader)
	}
	j.call(t, "close", "/open", data[2<<20:])
	requireSameBytes(t, data, j.call(t, "read", "/open", nil))
}
