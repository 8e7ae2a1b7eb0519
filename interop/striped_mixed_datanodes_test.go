package interop

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// mixedStripedCluster is a Redoubt NameNode with three Hadoop and two Redoubt DataNodes. An RS-3-2
// block group spans all five, so a lost internal block must be rebuilt on its original DataNode.
type mixedStripedCluster struct {
	*mixedCluster
	data []byte // contents of the striped test file /vector
}

// TestStripedGroupsSpanHadoopDataNodes puts Hadoop and Redoubt DataNodes in the same block groups,
// with Hadoop's client writing and reading.
func TestStripedGroupsSpanHadoopDataNodes(t *testing.T) {
	if !*striped {
		t.Skip("needs -striped")
	}
	skipWithoutHadoop(t)
	m := &mixedStripedCluster{
		mixedCluster: &mixedCluster{processCluster: startProcessCluster(t, 0, "dfs.heartbeat.interval=1", "dfs.namenode.heartbeat.recheck-interval=5000",
			"dfs.namenode.replication.pending.timeout-sec=20"), t: t, port: findFreePorts(t, 30)},
	}
	m.datanodes = make([]*exec.Cmd, 2)
	m.httpAddrs = make([]string, 2)
	m.hadoopDataNodes = make([]*exec.Cmd, 3)
	for i := range m.hadoopDataNodes {
		m.startHadoopDataNode(t, i)
	}
	for i := range m.datanodes {
		m.startRedoubtDataNode(t, i)
	}
	m.waitForLiveDataNodes(t, 5)
	shell := hadoopFsShell{t, m.cluster}
	shell.mustRun("fs", "-mkdir", "/xor")
	for dir, policy := range map[string]string{"/": "RS-3-2-1024k", "/xor": "XOR-2-1-1024k"} {
		shell.mustRun("ec", "-enablePolicy", "-policy", policy)
		shell.mustRun("ec", "-setPolicy", "-path", dir, "-policy", policy)
	}
	m.data = make([]byte, 20000003) // the same test vector as in raid/testdata
	for o := range m.data {
		m.data[o] = byte(uint32(o) * 2654435761 >> 24)
	}
	local := filepath.Join(t.TempDir(), "vector")
	require.NoError(t, os.WriteFile(local, m.data, 0o600))
	shell.mustRun("fs", "-D", "dfs.blocksize=16777216", "-put", local, "/vector")
	for _, size := range []int{1, 1<<20 + 5, 7<<20 + 1} {
		local, _ := shell.writeRandomLocalFile(size)
		shell.mustRun("fs", "-D", "dfs.bytes-per-checksum=1024", "-put", local, fmt.Sprint("/", size))
	}
	t.Run("Rebuild", m.testReconstruction)
	t.Run("WriterLosesOurs", m.testDatanodeFailureDuringWrite)
	t.Run("Recovery", m.testBlockGroupRecovery)
}

// readInternalBlockFiles returns the contents of a DataNode's finalized internal block files, by
// path.
func (m *mixedStripedCluster) readInternalBlockFiles(t *testing.T, dir string) map[string][]byte {
	names, err := filepath.Glob(filepath.Join(m.dir, dir, "current/BP-*/current/finalized/*/*/blk_-*"))
	require.NoError(t, err)
	files := map[string][]byte{}
	for _, name := range names {
		files[name], _ = os.ReadFile(name) // ignore the error: the DataNode might have just moved the file
	}
	return files
}

func (m *mixedStripedCluster) killHadoopDatanode(t *testing.T, i int) {
	require.NoError(t, syscall.Kill(-m.hadoopDataNodes[i].Process.Pid, syscall.SIGKILL))
}

// checkFileChecksums compares the file's checksums with those from a real Hadoop cluster.
func (m *mixedStripedCluster) checkFileChecksums(t *testing.T) {
	shell := hadoopFsShell{t, m.cluster}
	require.Contains(t, shell.mustRun("fs", "-checksum", "/vector"), "d74a736fbf8a636157de8febd592bc52")
	require.Contains(t, shell.mustRun("fs", "-D", "dfs.checksum.combine.mode=COMPOSITE_CRC", "-checksum", "/vector"), "d1f19bbd")
}

// testReconstruction wipes one Hadoop and one Redoubt DataNode at the same time. Each must
// reconstruct its internal blocks from DataNodes of both kinds.
func (m *mixedStripedCluster) testReconstruction(t *testing.T) {
	m.checkFileChecksums(t)
	dirs := []string{"hadoop0/data", "data0"}
	allDirs := []string{"hadoop0/data", "hadoop1/data", "hadoop2/data", "data0", "data1"}
	all := func() map[string][]byte {
		byName := map[string][]byte{}
		for _, dir := range allDirs {
			for name, b := range m.readInternalBlockFiles(t, dir) {
				byName[filepath.Base(name)] = b
			}
		}
		return byName
	}
	want := all()
	m.killHadoopDatanode(t, 0)
	m.processCluster.killDataNode(t, 0)
	m.checkFileChecksums(t)
	hadoopFsShell{t, m.cluster}.requireFileContents(m.data, "/vector")
	lost := 0
	for _, dir := range dirs {
		for name := range m.readInternalBlockFiles(t, dir) {
			require.NoError(t, os.Remove(name))
			lost++
		}
	}
	// Otherwise Redoubt's DataNode restores its latest small replicas from the write-ahead log.
	segments, err := filepath.Glob(filepath.Join(m.dir, "data0/current/BP-*/current/wal_*"))
	require.NoError(t, err)
	for _, name := range segments {
		require.NoError(t, os.Remove(name))
	}
	m.startHadoopDataNode(m.t, 0)
	m.startRedoubtDataNode(m.t, 0)
	waitForCondition(t, "the lost units", 3*time.Minute, func() bool { return len(all()) == len(want) })
	// If the two DataNodes were dead long enough, the others have copied their internal blocks.
	waitForCondition(t, "the deletion of the copies", time.Minute, func() bool {
		files := 0
		for _, dir := range allDirs {
			files += len(m.readInternalBlockFiles(t, dir))
		}
		return files == len(want)
	})
	got := all()
	for name, b := range want {
		require.True(t, bytes.Equal(b, got[name]), "%s is not as it was", name)
	}
	var ours, hadoops int
	waitForCondition(t, "the beans count all rebuilds", time.Minute, func() bool { // Hadoop's JMX counters lag by a few seconds
		ours, hadoops = 0, 0
		for _, addr := range m.httpAddrs {
			ours += m.reconstructionCount(t, addr)
		}
		for i := range m.hadoopDataNodes {
			hadoops += m.reconstructionCount(t, fmt.Sprint("127.0.0.1:", m.port+10*i+1))
		}
		return ours+hadoops >= lost/2
	})
	t.Logf("%d units lost; %d rebuilt by our datanodes, %d by Hadoop's", lost/2, ours, hadoops)
	require.Positive(t, ours)
	require.Positive(t, hadoops)
	m.checkFileChecksums(t)
}

// reconstructionCount returns the number of internal blocks that a DataNode has reconstructed,
// according to its JMX beans.
func (m *mixedStripedCluster) reconstructionCount(t *testing.T, addr string) int {
	resp, err := http.Get("http://" + addr + "/jmx")
	require.NoError(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	number := func(name string) int {
		n, err := strconv.Atoi(string(regexp.MustCompile(`"` + name + `" ?: ?(\d+)`).FindSubmatch(text)[1]))
		require.NoError(t, err)
		return n
	}
	return number("EcReconstructionTasks") - number("EcFailedReconstructionTasks")
}

// startHadoopShellWrite starts a write with Hadoop's shell, and waits until the given number of
// internal blocks have at least minBytes on disk.
func (m *mixedStripedCluster) startHadoopShellWrite(t *testing.T, name string, data []byte, blocks int, minBytes int64) (*exec.Cmd, io.WriteCloser) {
	underConstruction := func() (n int) {
		for _, pattern := range []string{"data?", "hadoop?/data"} {
			names, _ := filepath.Glob(filepath.Join(m.dir, pattern, "current/BP-*/current/rbw/blk_-*[0-9]")) // Glob cannot fail: the pattern is valid
			for _, name := range names {
				if st, err := os.Stat(name); err == nil && st.Size() >= minBytes {
					n++
				}
			}
		}
		return n
	}
	waitForCondition(t, "the units of earlier writers", time.Minute, func() bool { return underConstruction() == 0 })
	cmd := exec.Command("./hadoop", "fs", "-fs", m.uri, "-put", "-d", "-", name)
	cmd.Env = append(os.Environ(), "JAVA_OPTS=-Xmx256m -XX:TieredStopAtLevel=1")
	in, err := cmd.StdinPipe()
	require.NoError(t, err)
	cmd.Stderr, cmd.SysProcAttr = &bytes.Buffer{}, &syscall.SysProcAttr{Setpgid: true}
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) })
	_, err = in.Write(data)
	require.NoError(t, err)
	waitForCondition(t, "the writer's units", time.Minute, func() bool { return underConstruction() == blocks })
	return cmd, in
}

// testDatanodeFailureDuringWrite kills a Redoubt DataNode while Hadoop's client writes a striped
// file. The write must continue, and the restarted DataNode must reconstruct its stale internal
// block.
func (m *mixedStripedCluster) testDatanodeFailureDuringWrite(t *testing.T) {
	m.waitForLiveDataNodes(t, 5)
	data := randomBytes(13<<20 + 9)
	cmd, in := m.startHadoopShellWrite(t, "/loses", data[:7<<20], 5, 1<<20)
	had := len(m.readInternalBlockFiles(t, "data1"))
	m.processCluster.killDataNode(t, 1)
	_, err := in.Write(data[7<<20:])
	require.NoError(t, err)
	require.NoError(t, in.Close())
	require.NoError(t, cmd.Wait(), "%s", cmd.Stderr)
	m.verifyFileWithBothShells(t, "/loses", data)
	m.startRedoubtDataNode(m.t, 1)
	waitForCondition(t, "the fifth unit", 2*time.Minute, func() bool {
		return len(m.readInternalBlockFiles(t, "data1")) == had+2 && len(m.replicaAddrs(t, "/loses")) == 5
	})
	require.Contains(t, hadoopFsShell{t, m.cluster}.mustRun("debug", "verifyEC", "-file", "/loses"), "All EC block group status: OK")
}

// testBlockGroupRecovery kills Hadoop's client during a striped write and checks lease recovery,
// first with a Redoubt DataNode as the primary and then with a Hadoop DataNode.
func (m *mixedStripedCluster) testBlockGroupRecovery(t *testing.T) {
	data := randomBytes(7<<20 + 200_000)
	killWriter := func(name string, written, blocks int, least int64, wantLength int) {
		cmd, _ := m.startHadoopShellWrite(t, name, data[:written], blocks, least)
		require.NoError(t, syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL))
		require.Error(t, cmd.Wait())
		hadoopFsShell{t, m.cluster}.mustRun("debug", "recoverLease", "-path", name, "-retries", "12")
		m.verifyFileWithBothShells(t, name, data[:wantLength])
	}
	// The writer buffers the last packet of each internal block, so the second stripe is
	// incomplete.
	led := m.countRedoubtBlockRecoveries(t)
	killWriter("/vanished", 7<<20, 5, 2<<20-100_000, 3<<20)
	// This file has less than one stripe, a case that Hadoop's own NameNode cannot recover.
	killWriter("/two-cells", 2<<20, 2, 900_000, 0)
	require.Equal(t, led+2, m.countRedoubtBlockRecoveries(t))
	m.processCluster.killDataNode(t, 0)
	m.processCluster.killDataNode(t, 1)
	m.waitForLiveDataNodes(t, 3)
	killWriter("/xor/vanished", 5<<20, 3, 2<<20-100_000, 2<<20)
}
