package interop

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var (
	raftBenchRounds = flag.Int("votes.turns", 0, "measure what voting costs, so many times by turns; 0: not at all")
	joinBenchFiles  = flag.Int("votes.files", 0, "measure how a NameNode joins a group that has so many files; 0: not at all")
)

// benchmarkResults maps an operation to its throughput in operations per second, one value per
// round. The key cpuKeyPrefix+operation holds the CPU microseconds per operation.
type benchmarkResults map[string][]float64

const cpuKeyPrefix = "CPU of "

// runNameNodeBench runs the "fs bench namenode" command and records its results. pids lists the
// NameNode processes whose CPU time is measured.
func (b benchmarkResults) runNameNodeBench(t testing.TB, uri string, pids []int, ops string, args ...string) {
	args = append(
		[]string{
			"bench",
			"namenode",
			"--client",
			"batch",
			"--json",
			"--fs",
			uri,
			"--ops",
			ops,
			"--server-pid",
			strings.Trim(strings.ReplaceAll(fmt.Sprint(pids), " ", ","), "[]"),
		},
		args...)
	out, err := exec.Command(programPath(t, "fs"), args...).Output()
	require.NoError(t, err, "%s", out)
	for line := range strings.Lines(string(out)) {
		var r struct {
			Op                  string
			PerSecond           float64
			ServerCPUNanosPerOp float64
		}
		require.NoError(t, json.Unmarshal([]byte(line), &r))
		b[r.Op], b[cpuKeyPrefix+r.Op] = append(b[r.Op], r.PerSecond), append(b[cpuKeyPrefix+r.Op], r.ServerCPUNanosPerOp/1000)
	}
}

func (b benchmarkResults) medianForOperation(op string) float64 {
	list := slices.Sorted(slices.Values(b[op]))
	return list[len(list)/2]
}

// compareWriteThroughput measures namespace mutations on two nameservices alternately, and prints
// the medians.
func compareWriteThroughput(t testing.TB, rounds int, names, uris [2]string, pids [2][]int) {
	const changing = "mkdirs,create,chmod,rename,delete"
	m := []benchmarkResults{{}, {}}
	for turn := range 2 * rounds {
		i := (turn + turn/2) % 2 // alternate the clusters (A B B A) to even out background load
		m[i].runNameNodeBench(t, uris[i], pids[i], changing)
	}
	for op := range strings.SplitSeq(changing, ",") {
		t.Logf(
			"%-7s %s %6.0f/s, %s %6.0f/s: %.2f; %4.1f and %4.1f us of CPU each",
			op,
			names[0],
			m[0].medianForOperation(op),
			names[1],
			m[1].medianForOperation(op),
			m[1].medianForOperation(op)/m[0].medianForOperation(op),
			m[0].medianForOperation(cpuKeyPrefix+op),
			m[1].medianForOperation(cpuKeyPrefix+op),
		)
	}
}

// TestRaftOverhead prints the HA numbers in docs/concepts/performance.md: startup time, memory,
// write throughput compared with a standalone NameNode, and read throughput with one, two and three
// NameNodes serving. It asserts nothing.
func TestRaftOverhead(t *testing.T) {
	if *raftBenchRounds == 0 {
		t.Skip("-votes.turns N measures, for a minute or two")
	}
	programPath(t, "fs") // build the binaries now, outside the measurement
	begun := time.Now()
	n := startHACluster(t, 3, 0)
	n.waitForRaftVoterCount(t, 3)
	t.Logf(
		"three NameNodes from nothing until all are voters, formats included: %v, %d MB",
		time.Since(begun).Round(time.Millisecond),
		residentMemoryMB(t, n.nameNodePIDs()),
	)
	uri, pid := startStandaloneNameNode(t, programPath(t, "namenode"))
	compareWriteThroughput(
		t,
		*raftBenchRounds,
		[2]string{"one", "three voters"},
		[2]string{uri, "hdfs://" + n.rpcAddrs[n.waitForLeader(t)]},
		[2][]int{{pid}, n.nameNodePIDs()},
	)
	n.measureReadScalingWithObservers(t)
}

// startStandaloneNameNode formats and starts a non-HA NameNode, and returns its URI and process ID.
func startStandaloneNameNode(t testing.TB, program string) (uri string, pid int) {
	args := []string{"-D", "dfs.namenode.rpc-address=127.0.0.1:0", "-D", "dfs.namenode.http-address=127.0.0.1:0", "-D", "dfs.namenode.name.dir=" + t.TempDir()}
	out, err := exec.Command(program, append([]string{"format"}, args...)...).CombinedOutput()
	require.NoError(t, err, "%s", out)
	serving := regexp.MustCompile(`msg=serving rpc=(\S+)`)
	cmd := exec.Command("sh", append([]string{"-c", `exec "$0" "$@" 2>&1`, program, "run"}, args...)...)
	return "hdfs://" + serving.FindStringSubmatch(waitForOutputLine(t, startProcess(t, cmd), serving, time.Minute))[1], cmd.Process.Pid
}

// waitForRaftVoterCount waits until the Raft group has the given number of voters.
func (c *haCluster) waitForRaftVoterCount(t testing.TB, voters int) {
	waitForCondition(t, "votes", time.Minute, func() bool {
		out, _ := c.newCommand(t, "fs", "haadmin", "-members").Output() // ignore the error: the Raft group might have no leader yet
		return strings.Count(string(out), " yes") == voters
	})
}

func (c *haCluster) nameNodePIDs() (list []int) {
	for _, cmd := range c.nameNodes {
		list = append(list, cmd.Process.Pid)
	}
	return list
}

// measureReadScalingWithObservers measures getFileInfo throughput with one, two and three NameNodes
// serving reads, each limited to a quarter of a CPU.
func (c *haCluster) measureReadScalingWithObservers(t *testing.T) {
	leader := c.waitForLeader(t)
	order := []string{c.rpcAddrs[leader]}
	for i, addr := range c.rpcAddrs {
		if i != leader {
			out, err := c.newCommand(t, "fs", "haadmin", "-transitionToObserver", fmt.Sprint("nn", i+1)).CombinedOutput()
			require.NoError(t, err, "%s", out)
			order = append(order, addr)
		}
	}
	if err := limitCPUWithCgroups(t, 25, c.nameNodePIDs()); err != nil {
		t.Logf("reads not measured: no equal share of the processors can be set here: %v", err)
		return
	}
	members := []benchmarkResults{{}, {}, {}}
	for range *raftBenchRounds {
		for i, m := range members {
			m.runNameNodeBench(t, "hdfs://"+order[0], c.nameNodePIDs(), "stat", "--readers", strings.Join(order[:i+1], ","))
		}
	}
	for i, m := range members {
		t.Logf(
			"stat with %d of three members answering, a quarter of a processor each: %6.0f/s, %.2f times one",
			i+1,
			m.medianForOperation("stat"),
			m.medianForOperation("stat")/members[0].medianForOperation("stat"),
		)
	}
}

// limitCPUWithCgroups limits each process to the given percentage of one CPU and reserves that
// share even on a busy machine, using cgroups v1 or v2. It requires root.
func limitCPUWithCgroups(t testing.TB, percent int, pids []int) error {
	root := "/sys/fs/cgroup"
	quota := map[string]string{"cpu.max": fmt.Sprint(percent*100, " 10000"), "cpu.weight": "10000"}
	if _, err := os.Stat(root + "/cgroup.controllers"); err != nil {
		root = root + "/cpu"
		quota = map[string]string{"cpu.cfs_quota_us": fmt.Sprint(percent * 100), "cpu.cfs_period_us": "10000", "cpu.shares": "262144"}
	}
	for _, pid := range pids {
		dir := filepath.Join(root, fmt.Sprint("redoubt-figures-", pid))
		if err := os.Mkdir(dir, 0o755); err != nil {
			return err
		}
		t.Cleanup(func() {
			_ = os.WriteFile(root+"/cgroup.procs", []byte(strconv.Itoa(pid)), 0o644) // ignore the error: the process might have exited
			if err := os.Remove(dir); err != nil {
				t.Log(err)
			}
		})
		quota["cgroup.procs"] = strconv.Itoa(pid)
		for name, text := range quota {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
				return err
			}
		}
	}
	return nil
}

// TestNewRaftPeerCatchUpSpeed prints how fast a new Raft peer receives the fsimage of a large
// namespace, and the leader's operation latency meanwhile. The leader and its client run on one CPU
// and the new peer on another, to approximate two machines; they share a disk.
func TestNewRaftPeerCatchUpSpeed(t *testing.T) {
	if *joinBenchFiles == 0 {
		t.Skip("-votes.files N measures, for half a minute with five millions")
	}
	n := newHACluster(t, 3)
	many := exec.Command(
		"go",
		"test",
		"./internal/namenode",
		"-run",
		"TestManyFiles",
		"-many.dir",
		filepath.Join(n.dir, "nn1"),
		"-many.files",
		strconv.Itoa(*joinBenchFiles),
	)
	many.Dir = ".."
	out, err := many.CombinedOutput()
	require.NoError(t, err, "%s", out)
	n.startNameNodeOnCPU(t, 0, 0, "this NameNode is now active")
	load := func() string {
		cmd := n.newCommand(
			t,
			"fs",
			"bench",
			"namenode",
			"--client",
			"batch",
			"--fs",
			"hdfs://"+n.rpcAddrs[0],
			"--ops",
			"mkdirs",
			"--depth",
			"16",
			"--n",
			"50000",
		)
		out, err := pinToCPU(0, cmd).CombinedOutput()
		require.NoError(t, err, "%s", out)
		return regexp.MustCompile(`(?m)^ *mkdirs.*`).FindString(string(out))
	}
	t.Logf("operations a second, median, 99 %% and slowest in ms of 16 in flight, while no peer joins: %s", load())
	for i := 1; i < 3; i++ {
		out, err := n.newCommand(t, "namenode", "bootstrapStandby", "-D", fmt.Sprint("dfs.ha.namenode.id=nn", i+1)).CombinedOutput()
		require.NoError(t, err, "%s", out)
		joined, meanwhile := make(chan struct{}), make(chan string)
		go func() {
			lines := ""
			for joining := true; joining; {
				lines += "\n" + load()
				select {
				case <-joined:
					joining = false
				default:
				}
			}
			meanwhile <- lines
		}()
		begun := time.Now()
		line := n.startNameNodeOnCPU(t, 1, i, `received an image from the active NameNode.*`)
		n.waitForRaftVoterCount(t, i+1)
		close(joined)
		t.Logf("nn%d: %s; it votes %v after its start", i+1, line[strings.Index(line, "bytes="):], time.Since(begun).Round(time.Millisecond))
		t.Logf("meanwhile: %s", <-meanwhile)
	}
}

// startNameNodeOnCPU starts NameNode i pinned to one CPU, and returns the first output line that
// matches ready.
func (c *haCluster) startNameNodeOnCPU(t testing.TB, cpu, i int, ready string) string {
	inner := c.newCommand(t, "namenode", "run", "-D", fmt.Sprint("dfs.ha.namenode.id=nn", i+1))
	cmd := exec.Command("sh", append([]string{"-c", `exec "$0" "$@" 2>&1`}, inner.Args...)...)
	cmd.Env = inner.Env
	return waitForOutputLine(t, startProcess(t, pinToCPU(cpu, cmd)), regexp.MustCompile(ready), 2*time.Minute)
}

// pinToCPU returns a command that runs cmd on one CPU.
func pinToCPU(cpu int, cmd *exec.Cmd) *exec.Cmd {
	pinned := exec.Command("taskset", append([]string{"-c", strconv.Itoa(cpu)}, cmd.Args...)...)
	pinned.Env = cmd.Env
	return pinned
}
