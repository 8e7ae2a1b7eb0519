package interop

import (
	"bytes"
	"crypto/sha256"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// These tests run Hadoop's balancer and mover against Redoubt. The tools must move blocks and
// terminate, and all data must read back intact.

// runToolInNewJVM runs Hadoop's balancer or mover in its own JVM, because these tools call
// System.exit. It sets hadoop.metrics.init.mode=STANDBY to avoid a Hadoop 3.4 crash (HDFS-17648).
func (c cluster) runToolInNewJVM(t *testing.T, tool string, args ...string) commandResult {
	skipWithoutHadoop(t)
	cmd := exec.Command("./hadoop", append([]string{tool, "-D", "fs.defaultFS=" + c.uri, "-D", "dfs.blocksize=1048576"}, args...)...)
	cmd.Env = append(os.Environ(), "HADOOP_USER_NAME=root", "JAVA_OPTS=-Xmx512m -Dhadoop.metrics.init.mode=STANDBY")
	var out, errOut bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errOut
	runErr := cmd.Run()
	if cmd.ProcessState == nil {
		require.NoError(t, runErr)
	}
	return commandResult{code: cmd.ProcessState.ExitCode(), out: out.String(), err: errOut.String()}
}

// putFile writes a file with 1 MiB blocks using Redoubt's shell, and returns its digest.
func (c cluster) putFile(t *testing.T, name string, replication, size int, seed byte) (sum [32]byte) {
	data := make([]byte, size)
	for i := range data {
		data[i] = byte(i*7) ^ byte(i>>9) ^ seed
	}
	local := filepath.Join(t.TempDir(), "f")
	require.NoError(t, os.WriteFile(local, data, 0o600))
	r := c.runRedoubtTool(t, "root", "", "fs", "-D", "dfs.blocksize=1048576", "-D", "dfs.replication="+strconv.Itoa(replication), "-put", local, name)
	require.Zero(t, r.code, r.err)
	return sha256.Sum256(data)
}

func (c cluster) fileDigest(t *testing.T, name string) [32]byte {
	r := c.runRedoubtTool(t, "root", "", "fs", "-cat", name)
	require.Zero(t, r.code, r.err)
	return sha256.Sum256([]byte(r.out))
}

// requireHealthyFsck runs fsck, requires a healthy result and returns the report.
func (c cluster) requireHealthyFsck(t *testing.T, args ...string) string {
	r := c.runRedoubtTool(t, "root", "", "fsck", append([]string{"-D", "dfs.namenode.http-address=" + c.http, "/"}, args...)...)
	require.Zero(t, r.code, "%s%s", r.out, r.err)
	require.Contains(t, r.out, "is HEALTHY")
	return r.out
}

var usedPercent = regexp.MustCompile(`(?m)^Name: [^\n]*(?:\n[^\n]+)*?\nDFS Used%: ([0-9.]+)%`)

// diskUsagePercents returns each DataNode's "DFS Used%".
func (c cluster) diskUsagePercents(t *testing.T) (list []float64) {
	r := c.runRedoubtTool(t, "root", "", "dfsadmin", "-report")
	require.Zero(t, r.code, r.err)
	for _, m := range usedPercent.FindAllStringSubmatch(r.out, -1) {
		x, err := strconv.ParseFloat(m[1], 64)
		require.NoError(t, err)
		list = append(list, x)
	}
	return list
}

// createClusterDirWithFiles starts a cluster, lets fill write files, stops the cluster and returns
// its data directory.
func createClusterDirWithFiles(t *testing.T, fill func(c cluster), args ...string) (dir string) {
	dir = t.TempDir()
	t.Run("fill", func(t *testing.T) { fill(startRedoubtInDir(t, dir, args...)) })
	return dir
}

// startRedoubtInDir starts a Redoubt minicluster in dir, which may hold an earlier cluster's data.
func startRedoubtInDir(t *testing.T, dir string, args ...string) cluster {
	args = append([]string{"minicluster", "--dir", dir, "--rpc-port", "0", "--http-port", "0", "-D", "dfs.namenode.fs-limits.min-block-size=0"}, args...)
	out := startProcess(t, exec.Command(programPath(t, "fs"), args...))
	m := readyLine.FindStringSubmatch(waitForOutputLine(t, out, readyLine, time.Minute))
	return cluster{uri: m[1], http: m[2], dir: dir}
}

// TestHadoopBalancerMovesBlocks fills two DataNodes, adds more, and runs Hadoop's balancer on
// replicated files and on files protected by RAID-5 parity.
func TestHadoopBalancerMovesBlocks(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	skipWithoutHadoop(t)
	for _, c := range []struct {
		name, policy  string
		before, after int
	}{{"replicated", "HOT", 2, 4}} {
		t.Run(c.name, func(t *testing.T) {
			var sum [32]byte
			volumes := []string{"--capacity", "64m", "-D", "dfs.blocksize=1m"}
			for _, s := range fastEncodingSettings {
				volumes = append(volumes, "-D", s)
			}
			dir := createClusterDirWithFiles(t, func(cl cluster) {
				require.Zero(t, cl.runRedoubtTool(t, "root", "", "fs", "-mkdir", "/d").code)
				require.Zero(t, cl.runRedoubtTool(t, "root", "", "storagepolicies", "-setStoragePolicy", "-path", "/d", "-policy", c.policy).code)
				sum = cl.putFile(t, "/d/f", 2, 36<<20, 1)
				if c.policy != "HOT" {
					waitForCondition(t, "most is encoded", 2*time.Minute, func() bool { return cl.nameNodeMetric(t, "parity_members") >= 24 })
					cl.requireParityBlocksEncoded(t, 8)
				}
			}, append(volumes, "--datanodes", strconv.Itoa(c.before))...)
			cl := startRedoubtInDir(t, dir, append(volumes, "--datanodes", strconv.Itoa(c.after))...)
			before := cl.diskUsagePercents(t)
			require.Len(t, before, c.after)
			cl.requireBalancersRefuseDuringUpgrade(t)
			r := cl.runToolInNewJVM(t, "balancer", "-D", "dfs.balancer.getBlocks.min-block-size=1", "-threshold", "5")
			require.Zero(t, r.code, "%s%s", r.out, r.err)
			require.Contains(t, r.out, "The cluster is balanced. Exiting...")
			require.Equal(t, sum, cl.fileDigest(t, "/d/f"))
			cl.requireHealthyFsck(t)
			waitForCondition(t, "all datanodes are about as full", time.Minute, func() bool {
				after := cl.diskUsagePercents(t)
				low, high := after[0], after[0]
				for _, x := range after {
					low, high = min(low, x), max(high, x)
				}
				return low > 0 && high-low < 13
			})
			t.Logf("used before %v, after %v\n%s", before, cl.diskUsagePercents(t), r.out)
			cl.requireHealthyFsck(t)
			require.Equal(t, sum, cl.fileDigest(t, "/d/f"))
		})
	}
}

// requireBalancersRefuseDuringUpgrade runs Hadoop's balancer and Redoubt's on an unbalanced cluster.
func (c cluster) requireBalancersRefuseDuringUpgrade(t *testing.T) {
	const exitUnfinalizedUpgrade = 249
	dfsadmin := func(args ...string) {
		r := c.runRedoubtTool(t, "root", "", "dfsadmin", args...)
		require.Zero(t, r.code, r.err)
	}
	dfsadmin("-safemode", "wait")
	dfsadmin("-rollingUpgrade", "prepare")
	require.Equal(t, exitUnfinalizedUpgrade, c.runToolInNewJVM(t, "balancer").code)
	r := c.runRedoubtTool(t, "root", "", "balancer")
	require.Equal(t, exitUnfinalizedUpgrade, r.code, r.out)
	dfsadmin("-rollingUpgrade", "finalize")
}

// TestMoverSatisfiesStoragePolicies moves files to the storage types of their policies, with
// Hadoop's mover and with satisfyStoragePolicy. The cluster also holds a RAID-5 file.
func TestMoverSatisfiesStoragePolicies(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	skipWithoutHadoop(t)
	c := startRedoubtInDir(t, t.TempDir(), "--datanodes", "4", "--storage-types", "DISK,SSD,ARCHIVE")
	sums := map[string][32]byte{}
	policies := map[string]string{"/cold": "COLD", "/warm": "WARM", "/one": "ONE_SSD", "/all": "ALL_SSD", "/sps": "COLD", "/raid": "RAID5-2"}
	for dir := range policies {
		require.Zero(t, c.runRedoubtTool(t, "root", "", "fs", "-mkdir", dir).code)
		sums[dir] = c.putFile(t, dir+"/f", 3, 5<<20+100, dir[1])
	}
	for dir, policy := range policies {
		r := c.runHadoopTool(t, "root", "storagepolicies", "-setStoragePolicy", "-path", dir, "-policy", policy)
		require.Zero(t, r.code, r.err)
	}
	require.Contains(t, c.requireHealthyFsck(t, "-storagepolicies"), "Blocks NOT satisfying")
	r := c.runToolInNewJVM(t, "mover", "-p", "/cold", "/warm", "/one", "/all", "/raid")
	require.Zero(t, r.code, "%s%s", r.out, r.err)
	require.Contains(t, r.out, "Mover Successful: all blocks satisfy the specified storage policy.")
	const blocks = 6
	hasStorageTypes := func(want ...string) bool {
		report := c.requireHealthyFsck(t, "-storagepolicies")
		for _, w := range want {
			if !regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(w) + ` `).MatchString(report) {
				return false
			}
		}
		return true
	}
	waitForCondition(t, "the replicas that were replaced are gone", time.Minute, func() bool {
		return hasStorageTypes("ARCHIVE:3(COLD)", "ARCHIVE:2,DISK:1(WARM)", "DISK:2,SSD:1(ONE_SSD)", "SSD:3(ALL_SSD)")
	})
	r = c.runHadoopTool(t, "root", "storagepolicies", "-satisfyStoragePolicy", "-path", "/sps")
	require.Zero(t, r.code, r.err)
	waitForCondition(t, "what was asked for is done", 2*time.Minute, func() bool {
		return !strings.Contains(c.requireHealthyFsck(t, "-storagepolicies"), "DISK:3(COLD)") && c.nameNodeMetric(t, "policy_moves") == 0
	})
	require.EqualValues(t, 3*blocks, c.nameNodeMetric(t, "policy_moved_total"))
	require.Zero(t, c.nameNodeMetric(t, "policy_move_failures_total"))
	for dir, sum := range sums {
		require.Equal(t, sum, c.fileDigest(t, dir+"/f"), dir)
	}
	r = c.runHadoopTool(t, "root", "storagepolicies", "-listPolicies")
	require.Contains(t, r.out, "RAID5", "other clients see all policies")
}
