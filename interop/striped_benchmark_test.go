package interop

import (
	"bufio"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var (
	stripedMiB  = flag.Int("striped-speed", 0, "measure files of so many MiB in RS-6-3 beside Hadoop")
	stripedSync = flag.Bool("striped-sync", false, "with -striped-speed: Hadoop's datanodes sync each block at its end, as Redoubt's always do")
)

// stripedBenchmark measures one client's erasure-coded reads and writes on a nine-DataNode cluster.
type stripedBenchmark struct {
	name string
	shellPair
	pids []int // process IDs: the NameNode, then the DataNodes
	do   func(op, path string)
	// Results per operation, one per round: throughput in MB/s, and server CPU seconds per GB.
	speed, cpu map[string][]float64
}

// TestStripedSpeed prints the throughput of writing, reading and degraded reading (three DataNodes
// down) of one RS-6-3 file. It runs Hadoop's and Redoubt's clients against a cluster of each kind.
// The first round warms up the JVMs and is discarded. It asserts nothing.
func TestStripedSpeed(t *testing.T) {
	if *stripedMiB == 0 {
		t.Skip("-striped-speed MIB measures")
	}
	const rounds = 8
	racers := startStripedBenchmarks(t)
	file := func(i, round int) string { return fmt.Sprintf("/RS-6-3-1024k/%d-%d/0", i, round) }
	for round := range rounds {
		for i, r := range racers {
			r.measureThroughputAndCPU(round, "write", "write", file(i, round))
			r.measureThroughputAndCPU(round, "read", "read", file(i, round))
		}
	}
	for _, r := range racers[:2] {
		for _, pid := range r.pids[1:4] {
			require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
		}
	}
	for round := range rounds { // degraded reads; each file has lost different internal blocks
		for i, r := range racers {
			r.measureThroughputAndCPU(round, "degraded read", "read", file(i, round))
		}
	}
	fmt.Printf("%d MiB, median of %d rounds (least to most); Hadoop syncs: %v\n", *stripedMiB, rounds-1, *stripedSync)
	for _, op := range []string{"write", "read", "degraded read"} {
		fmt.Printf("\n| %s | MB/s | times Hadoop | servers' CPU, s/GB | times Hadoop |\n|---|---|---|---|---|\n", op)
		hadoopSpeed, _ := medianAndRange("%.0f", racers[1].speed[op])
		hadoopCPU, _ := medianAndRange("%.2f", racers[1].cpu[op])
		for _, r := range racers {
			speed, speeds := medianAndRange("%.0f", r.speed[op])
			cpu, cpus := medianAndRange("%.2f", r.cpu[op])
			fmt.Printf("| %s | %s | %.2f | %s | %.2f |\n", r.name, speeds, speed/hadoopSpeed, cpus, cpu/hadoopCPU)
		}
	}
}

func medianAndRange(format string, v []float64) (median float64, text string) {
	slices.Sort(v)
	return v[len(v)/2], fmt.Sprintf(format+" ("+format+" to "+format+")", v[len(v)/2], v[0], v[len(v)-1])
}

func (b *stripedBenchmark) measureThroughputAndCPU(round int, name, op, path string) {
	used := func() (sum time.Duration) {
		for i, pid := range b.pids {
			if name != "degraded read" || i == 0 || i > 3 {
				sum += processCPUTime(b.t, pid)
			}
		}
		return sum
	}
	syscall.Sync() // flush the page cache's dirty data, so it can't slow the next run
	before, begun := used(), time.Now()
	b.do(op, path)
	took, bytes := time.Since(begun), float64(*stripedMiB<<20)
	if round > 0 {
		b.speed[name] = append(b.speed[name], bytes/1e6/took.Seconds())
		b.cpu[name] = append(b.cpu[name], (used()-before).Seconds()/(bytes/1e9))
	}
}

// startStripedBenchmarks starts a Redoubt and a Hadoop cluster, and returns a benchmark for each of
// the four combinations of client and cluster.
func startStripedBenchmarks(t *testing.T) (benchmarks []*stripedBenchmark) {
	p, dir := startProcessCluster(t, 9), t.TempDir()
	clusters := []cluster{p.cluster, startHadoopInDir(t, dir, 9, "-D"+ignoreLoadSetting, fmt.Sprint("-Ddfs.datanode.synconclose=", *stripedSync))}
	pids := [][]int{{p.namenode.Process.Pid}, hadoopServerPIDs(t, dir)}
	for _, d := range p.datanodes {
		pids[0] = append(pids[0], d.Process.Pid)
	}
	java := exec.Command("./hadoop", "java", "java/Streams.java")
	commands, err := java.StdinPipe()
	require.NoError(t, err)
	responses := bufio.NewScanner(startProcess(t, java))
	for i, name := range []string{"Redoubt, its client", "Hadoop, its client", "Redoubt, Hadoop's client", "Hadoop, Redoubt's client"} {
		r := &stripedBenchmark{
			name:      name,
			shellPair: newShellPair(t, clusters[i%2]),
			pids:      pids[i%2],
			speed:     map[string][]float64{},
			cpu:       map[string][]float64{},
		}
		r.do = r.runRedoubtClient
		if i == 1 || i == 2 {
			r.do = func(op, path string) {
				fmt.Fprintln(commands, op, r.c.uri+path, *stripedMiB)
				require.True(t, responses.Scan(), "%s: %s %s", name, op, path)
			}
		}
		benchmarks = append(benchmarks, r)
		if i < 2 {
			r.requireSuccess(r.runRedoubtShell("fs -mkdir /RS-6-3-1024k"))
			r.requireSuccess(r.runRedoubtShell("ec -setPolicy -path /RS-6-3-1024k -policy RS-6-3-1024k"))
		}
	}
	return benchmarks
}

// runRedoubtClient reads or writes a file with Redoubt's shell. It starts one process per file, so
// the measurement includes the shell's startup time.
func (b *stripedBenchmark) runRedoubtClient(op, path string) {
	cmd := exec.Command(programPath(b.t, "fs"), "-fs", b.c.uri, "-cat", path)
	if op == "write" {
		cmd = exec.Command(programPath(b.t, "fs"), "bench", "io", "--fs", b.c.uri, "--files", "1", "--mib", strconv.Itoa(*stripedMiB), "--reads", "0",
			"--ec-policy", "RS-6-3-1024k", "--keep", "--dir", path[:len(path)-len("/0")])
	}
	cmd.Stderr = os.Stderr
	require.NoError(b.t, cmd.Run())
}
