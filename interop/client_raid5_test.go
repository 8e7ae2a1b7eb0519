package interop

import (
	"bytes"
	"crypto/sha256"
	"flag"
	"fmt"
	"math/rand/v2"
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

var raid5All = flag.Bool("raid5", false, "run all suites of the contract under RAID5 too, not only those that write, and HDFS's own")

// raid5ContractSuites are the Hadoop file system contract suites that write or delete blocks.
var raid5ContractSuites = []string{"Append", "Concat", "Create", "Delete", "MultipartUploader", "Open", "Rename", "RootDirectory", "VectoredRead"}

// fastEncodingSettings make the cluster encode parity immediately.
var fastEncodingSettings = []string{
	"redoubt.raid.encode.delay=1ms",
	"redoubt.raid.encode.retry.interval=50ms",
	"dfs.namenode.redundancy.interval.seconds=20ms",
	"dfs.heartbeat.interval=50ms",
	"dfs.namenode.fs-limits.min-block-size=0",
}

// startRAID5Cluster starts a multi-rack cluster with a storage policy on its root.
func startRAID5Cluster(t *testing.T, datanodes, racks int, policy string) cluster {
	args := []string{"--datanodes", strconv.Itoa(datanodes), "--racks", strconv.Itoa(racks)}
	for _, s := range fastEncodingSettings {
		args = append(args, "-D", s)
	}
	c := startRedoubt(t, args...)
	if c.http == "" {
		t.Skip("the policy RAID5 is ours alone")
	}
	c.setStoragePolicy(t, "/", policy)
	return c
}

func (c cluster) setStoragePolicy(t *testing.T, path, policy string) {
	r := c.runRedoubtTool(t, currentUser(t), "", "storagepolicies", "-setStoragePolicy", "-path", path, "-policy", policy)
	require.Zero(t, r.code, "%s%s", r.out, r.err)
}

// requireParityBlocksEncoded requires that a minimum number of parity blocks was encoded during the
// test, and that no block was lost.
func (c cluster) requireParityBlocksEncoded(t *testing.T, atLeast int64) {
	encoded := c.nameNodeMetric(t, "parity_encodings_total")
	require.GreaterOrEqual(t, encoded, atLeast, "parities made")
	require.Zero(t, c.nameNodeMetric(t, "parity_lost"))
	require.Zero(t, c.nameNodeMetric(t, `blocks{state="missing"}`))
	t.Logf("%d parities made meanwhile", encoded)
}

// waitForCondition polls done until it returns true, and fails the test after timeout.
func waitForCondition(t testing.TB, description string, timeout time.Duration, done func() bool) {
	t.Helper()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	deadline := time.After(timeout)
	for !done() {
		select {
		case <-tick.C:
		case <-deadline:
			require.Fail(t, "timeout", "%s: not within %s", description, timeout)
		}
	}
}

// TestRAID5PassesFileSystemContract runs Hadoop's file system contract suites while the cluster
// computes RAID-5 parity for their blocks.
func TestRAID5PassesFileSystemContract(t *testing.T) {
	t.Parallel()
	classes := buildContractTestClassPath(t)
	c := startRAID5Cluster(t, 7, 4, "RAID5")
	suites := raid5ContractSuites
	if *raid5All {
		suites = contractTests
	}
	c.runContractSuites(t, classes, suites...)
	c.requireParityBlocksEncoded(t, 3)
}

// TestRAID5PassesGoClientSuite runs colinmarc/hdfs's own suite on a RAID-5 cluster. The suite
// writes few blocks, so the test uses a policy with one parity block for every two data blocks.
func TestRAID5PassesGoClientSuite(t *testing.T) {
	skipIfShort(t)
	c := startRAID5Cluster(t, 4, 4, "RAID5-2")
	c.runGoClientSuite(t, goClientModules["old"])
	c.requireParityBlocksEncoded(t, 1)
}

func TestRAID5PassesRustClientSuite(t *testing.T) {
	c := startRAID5Cluster(t, 4, 4, "RAID5-2")
	c.runHDFSNativeSuite(t, "0.5")
	c.requireParityBlocksEncoded(t, 1)
}

// hadoopFsShell runs Hadoop's commands against a cluster.
type hadoopFsShell struct {
	t *testing.T
	c cluster
}

func (s hadoopFsShell) withTestingT(t *testing.T) hadoopFsShell { return hadoopFsShell{t, s.c} }

// mustRun runs a command that must succeed and returns its output.
func (s hadoopFsShell) mustRun(tool string, args ...string) string {
	s.t.Helper()
	code, out := s.run(tool, args...)
	require.Zero(s.t, code, "%s %q: %s", tool, args, out)
	return out
}

func (s hadoopFsShell) run(tool string, args ...string) (code int, out string) {
	// Disable Hadoop's FileSystem cache, so that each command in the shared JVM uses its own
	// settings.
	args = append([]string{"-D", "fs.hdfs.impl.disable.cache=true", "-D", "dfs.blocksize=1048576", "-D", "dfs.namenode.http-address=" + s.c.http}, args...)
	begun := time.Now()
	r := s.c.runHadoopTool(s.t, currentUser(s.t), tool, args...)
	if took := time.Since(begun); took > 5*time.Second {
		s.t.Logf("%s %q took %s", tool, args[6:], took)
	}
	return r.code, r.out + r.err
}

// fsckParityGroupReport runs fsck on the whole namespace, which must be healthy, and returns the
// report's section on RAID-5 parity groups.
func (s hadoopFsShell) fsckParityGroupReport() string {
	out := s.mustRun("fsck", "/", "-files", "-blocks", "-locations")
	require.Contains(s.t, out, "The filesystem under path '/' is HEALTHY")
	_, groups, ok := strings.Cut(out, "Parity Groups:")
	require.True(s.t, ok, out)
	return groups
}

func (s hadoopFsShell) writeRandomLocalFile(size int) (name string, data []byte) {
	random := rand.NewChaCha8([32]byte{byte(size), byte(size >> 8), byte(size >> 16)})
	data = make([]byte, size)
	_, err := random.Read(data)
	require.NoError(s.t, err)
	name = filepath.Join(s.t.TempDir(), strconv.Itoa(size))
	require.NoError(s.t, os.WriteFile(name, data, 0o644))
	return name, data
}

// requireFileContents fetches a file with Hadoop's shell and compares it with want.
func (s hadoopFsShell) requireFileContents(want []byte, path string) {
	s.t.Helper()
	local := filepath.Join(s.t.TempDir(), "got")
	s.mustRun("fs", "-get", path, local)
	got, err := os.ReadFile(local)
	require.NoError(s.t, err)
	require.True(s.t, bytes.Equal(want, got), "%s: %d bytes came back as %d", path, len(want), len(got))
}

// waitForBlocksInParityGroups waits until at least n blocks are in parity groups and no encoding is
// in progress.
func (s hadoopFsShell) waitForBlocksInParityGroups(n int64) {
	s.t.Helper()
	waitForCondition(s.t, fmt.Sprintf("%d blocks in parity groups", n), 30*time.Second, func() bool {
		return s.c.nameNodeMetric(s.t, "parity_members") >= n && s.c.nameNodeMetric(s.t, "parity_forming") == 0 &&
			s.c.nameNodeMetric(s.t, `blocks{state="excess_replicas"}`) == 0
	})
}

// TestRAID5WorksWithHadoopShell exercises the RAID5 policy with Hadoop's own commands, as users
// would.
func TestRAID5WorksWithHadoopShell(t *testing.T) {
	skipIfShort(t)
	skipWithoutHadoop(t)
	c := startRAID5Cluster(t, 7, 4, "RAID5")
	c.runRedoubtTool(t, currentUser(t), "", "storagepolicies", "-unsetStoragePolicy", "-path", "/")
	s := hadoopFsShell{t, c}
	t.Run("Policies", func(t *testing.T) { s.withTestingT(t).checkStoragePolicyCommands() })

	local, data := s.writeRandomLocalFile(12<<20 + 5)
	s.mustRun("fs", "-mkdir", "-p", "/r/sub")
	s.mustRun("storagepolicies", "-setStoragePolicy", "-path", "/r", "-policy", "RAID5")
	s.mustRun("fs", "-put", local, "/r/sub/f")
	sum := s.mustRun("fs", "-checksum", "/r/sub/f")
	s.waitForBlocksInParityGroups(10)
	require.Equal(t, sum, s.mustRun("fs", "-checksum", "/r/sub/f"), "a file's checksum changes when it is encoded")
	s.requireFileContents(data, "/r/sub/f")
	require.Regexp(t, `Groups:\s+[1-9]`, s.fsckParityGroupReport())

	t.Run("Append", func(t *testing.T) {
		s := s.withTestingT(t)
		more, tail := s.writeRandomLocalFile(1<<20 + 77)
		s.mustRun("fs", "-appendToFile", more, "/r/sub/f")
		data = append(data, tail...)
		s.requireFileContents(data, "/r/sub/f")
	})
	t.Run("Truncate", func(t *testing.T) {
		s := s.withTestingT(t)
		s.mustRun("fs", "-truncate", "-w", "5000001", "/r/sub/f")
		data = data[:5000001]
		s.requireFileContents(data, "/r/sub/f")
		s.fsckParityGroupReport()
	})
	t.Run("Setrep", func(t *testing.T) {
		s := s.withTestingT(t)
		s.mustRun("fs", "-setrep", "2", "/r/sub/f")
		require.Equal(t, "2\n", s.mustRun("fs", "-stat", "%r", "/r/sub/f"))
	})
	t.Run("Rename", func(t *testing.T) {
		s := s.withTestingT(t)
		s.mustRun("fs", "-mv", "/r/sub/f", "/r/g")
		s.requireFileContents(data, "/r/g")
	})
	t.Run("BackToReplication", func(t *testing.T) {
		s := s.withTestingT(t)
		s.mustRun("storagepolicies", "-unsetStoragePolicy", "-path", "/r")
		s.mustRun("storagepolicies", "-satisfyStoragePolicy", "-path", "/r")
		waitForCondition(t, "no groups", 60*time.Second, func() bool {
			return c.nameNodeMetric(t, "parity_groups") == 0 && c.nameNodeMetric(t, `blocks{state="low_redundancy"}`) == 0
		})
		s.requireFileContents(data, "/r/g")
		require.Contains(t, s.mustRun("fsck", "/r/g", "-files", "-blocks"), "Live_repl=2")
	})
	t.Run("ConvertAndDelete", func(t *testing.T) {
		s := s.withTestingT(t)
		s.mustRun("fs", "-put", local, "/r/h") // upload a file with three replicas
		s.mustRun("storagepolicies", "-setStoragePolicy", "-path", "/r", "-policy", "RAID5-2")
		s.mustRun("storagepolicies", "-satisfyStoragePolicy", "-path", "/r")
		s.waitForBlocksInParityGroups(10)
		s.requireFileContents(data, "/r/g")
		s.mustRun("fs", "-rm", "-skipTrash", "/r/g", "/r/h")
		waitForCondition(t, "all gone", 60*time.Second, func() bool {
			return c.nameNodeMetric(t, "parity_groups") == 0 && c.nameNodeMetric(t, `blocks{state="replicas"}`) == 0
		})
	})
}

// checkStoragePolicyCommands sets, gets and unsets storage policies.
func (s hadoopFsShell) checkStoragePolicyCommands() {
	const raid5 = "BlockStoragePolicy{RAID5:36, storageTypes=[DISK], creationFallbacks=[], replicationFallbacks=[ARCHIVE]}"
	require.Contains(s.t, s.mustRun("storagepolicies", "-listPolicies"), raid5)
	s.mustRun("fs", "-mkdir", "-p", "/p/q")
	s.mustRun("fs", "-touchz", "/p/q/f")
	require.Equal(s.t, "Set storage policy RAID5 on /p\n", s.mustRun("storagepolicies", "-setStoragePolicy", "-path", "/p", "-policy", "RAID5"))
	require.Equal(s.t, "The storage policy of /p/q/f:\n"+raid5+"\n", s.mustRun("storagepolicies", "-getStoragePolicy", "-path", "/p/q/f"))
	s.mustRun("storagepolicies", "-setStoragePolicy", "-path", "/p/q", "-policy", "RAID5-16")
	require.Contains(s.t, s.mustRun("storagepolicies", "-getStoragePolicy", "-path", "/p/q/f"), "{RAID5-16:48,")
	s.mustRun("storagepolicies", "-unsetStoragePolicy", "-path", "/p/q")
	require.Contains(s.t, s.mustRun("storagepolicies", "-getStoragePolicy", "-path", "/p/q/f"), raid5)
	require.Contains(
		s.t,
		s.mustRun("storagepolicies", "-satisfyStoragePolicy", "-path", "/p"),
		"Scheduled blocks to move based on the current storage policy on /p",
	)
	for _, bad := range []string{"RAID5-1", "RAID5-17", "RAID5-x", "RAID6"} {
		code, out := s.run("storagepolicies", "-setStoragePolicy", "-path", "/p", "-policy", bad)
		require.Equal(s.t, 2, code, bad)
		require.Contains(s.t, out, bad)
	}
	s.mustRun("fs", "-rm", "-r", "-skipTrash", "/p")
}

// TestRAID5ReadableWithDataNodeDown kills a DataNode and immediately reads all files with
// third-party clients.
func TestRAID5ReadableWithDataNodeDown(t *testing.T) {
	skipWithoutHadoop(t)
	p := startProcessCluster(t, 6, append(fastEncodingSettings, "dfs.heartbeat.interval=500ms", "dfs.namenode.heartbeat.recheck-interval=1000")...)
	p.setStoragePolicy(t, "/", "RAID5")
	s := hadoopFsShell{t, p.cluster}
	files, sums := map[string][]byte{}, map[string]string{}
	total := int64(0)
	for _, size := range []int{0, 1, 511, 65537, 1<<20 - 1, 1 << 20, 3<<20 + 511, 13 << 20} {
		local, data := s.writeRandomLocalFile(size)
		name := "/" + strconv.Itoa(size)
		s.mustRun("fs", "-put", local, name)
		files[name] = data
		total += int64(size+1<<20-1) >> 20
	}
	s.waitForBlocksInParityGroups(total * 3 / 4)
	for name := range files {
		sums[name] = s.mustRun("fs", "-checksum", name)
	}
	readAll := func(t *testing.T) {
		s := s.withTestingT(t)
		for name, data := range files {
			s.requireFileContents(data, name)
			require.Equal(t, sums[name], s.mustRun("fs", "-checksum", name))
			got, err := p.newGoClient(t, currentUser(t)).ReadFile(name)
			require.NoError(t, err)
			require.True(t, bytes.Equal(data, got), "%s by the Go client", name)
		}
		verifyFilesWithRustClient(t, p.uri, files)
	}
	first := p.findDataNodeWithOnlyReplica(t)
	second := (first + 1) % len(p.datanodes)
	p.killDataNode(t, first)
	t.Run("AtOnce", readAll)
	waitForCondition(t, "rebuild", 60*time.Second, func() bool {
		return p.nameNodeMetric(t, `datanodes{state="dead"}`) == 1 && p.nameNodeMetric(t, "parity_rebuilds_total") > 0 &&
			p.nameNodeMetric(t, "parity_degraded") == 0 && p.nameNodeMetric(t, `blocks{state="low_redundancy"}`) == 0
	})

	// A block that was waiting for a group may have one replica left. As in HDFS, it stops counting
	// as under-replicated once its copy is scheduled, so ask fsck whether the copy exists.
	nothingAtRisk := regexp.MustCompile(`One more failure could lose:\s+0 block`)
	waitForCondition(t, "no block at risk", 60*time.Second, func() bool {
		return nothingAtRisk.MatchString(s.fsckParityGroupReport())
	})
	groups := s.fsckParityGroupReport()
	require.Regexp(t, `Degraded groups:\s+0`, groups)
	require.Regexp(t, `Lost groups:\s+0`, groups)

	p.killDataNode(t, second)
	t.Run("TheNext", readAll)
	p.startDatanode(t, first)
	p.startDatanode(t, second)
	waitForCondition(t, "all back", 60*time.Second, func() bool {
		return p.nameNodeMetric(t, `datanodes{state="live"}`) == 6 && p.nameNodeMetric(t, "parity_degraded") == 0 &&
			p.nameNodeMetric(t, `blocks{state="excess_replicas"}`) == 0
	})
	t.Run("Back", readAll)
}

// findDataNodeWithOnlyReplica returns the index of a DataNode that has the only replica of a file's
// block, so that its loss requires a reconstruction.
func (p *processCluster) findDataNodeWithOnlyReplica(t *testing.T) (index int) {
	pattern := regexp.MustCompile(`(blk_\d+)_\d+ len=\d+ Live_repl=1\b`)
	waitForCondition(t, "a block with one replica", 30*time.Second, func() bool {
		match := pattern.FindStringSubmatch(hadoopFsShell{t, p.cluster}.mustRun("fsck", "/", "-files", "-blocks"))
		if match == nil {
			return false
		}
		files, err := filepath.Glob(filepath.Join(p.dir, "data*/current/*/current/finalized/*/*", match[1]))
		require.NoError(t, err)
		if len(files) != 1 {
			return false
		}
		_, err = fmt.Sscanf(strings.TrimPrefix(files[0], p.dir), "/data%d", &index)
		require.NoError(t, err)
		return true
	})
	return index
}

// verifyFilesWithRustClient reads files with the Rust client and compares their contents.
func verifyFilesWithRustClient(t *testing.T, uri string, files map[string][]byte) {
	py, err := pythonInterpreter()
	if err != nil {
		t.Logf("hdfs-native can't be had here: %v", err)
		return
	}
	args := []string{"testdata/read.py", uri}
	for name := range files {
		args = append(args, name)
	}
	out, err := exec.Command(py, args...).CombinedOutput()
	require.NoError(t, err, "%s", out)
	for name, data := range files {
		require.Contains(t, string(out), fmt.Sprintf("%x %s\n", sha256.Sum256(data), name), "by the Rust client")
	}
}
