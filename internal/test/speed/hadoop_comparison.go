package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"redoubt/internal/node"
)

// hadoopComparisons are the workloads run alternately on Hadoop and Redoubt. The client is always
// the "fs bench" command, with one goroutine per call in flight.
var hadoopComparisons = []struct {
	what string
	load workload
}{
	{"1 connection x 64 calls", metadataWorkload(1, 64)},
	{"64 x 1", metadataWorkload(64, 1)},
	{"16 x 16", metadataWorkload(16, 16)},
	{"1 GiB in 4 files, 3 replicas", ioWorkload("write,read", "--files", "4", "--mib", "256")},
	{"500 files of 64 KiB, 8 at a time", ioWorkload("write,read", "--files", "500", "--kib", "64", "--threads", "8")},
	{"500 files of 64 KiB, 64 at a time", ioWorkload("write,read", "--files", "500", "--kib", "64", "--threads", "64")},
	{"64 KiB at random places, 8 at a time", ioWorkload("pread", "--files", "100", "--mib", "1", "--threads", "8", "--reads", "0", "--preads", "20000")},
	{"64 KiB at random places, 64 at a time", ioWorkload("pread", "--files", "100", "--mib", "1", "--threads", "64", "--reads", "0", "--preads", "20000")},
}

func metadataWorkload(connections, callsPerConn int) workload {
	return workload{"mkdirs,create,stat,open,list,chmod,rename,delete", []string{"namenode", "--json", "--client", "call", "--n", "5000",
		"--conns", strconv.Itoa(connections), "--depth", strconv.Itoa(callsPerConn)}}
}

func ioWorkload(ops string, args ...string) workload {
	return workload{ops, append([]string{"io", "--json"}, args...)}
}

// benchCluster is a NameNode and three DataNodes, each in its own process.
type benchCluster struct {
	uri  string
	pids []string // process IDs, with the NameNode's first
	stop func()
}

// startHadoop starts a Hadoop cluster with the interop/hadoop script.
func startHadoop(ctx context.Context, dir, addr string) (*benchCluster, error) {
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, "interop/hadoop", "cluster", dir, port, "3")
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return nil, err
	}
	s := &benchCluster{uri: "hdfs://" + addr, stop: func() {
		_ = cmd.Cancel()
		_ = cmd.Wait()
	}}
	if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		return s, fmt.Errorf("interop/hadoop did not start: %w", err)
	}
	pids, err := os.ReadFile(filepath.Join(dir, "pids"))
	s.pids = strings.Fields(string(pids))
	return s, err
}

// startRedoubt starts a Redoubt cluster from the binaries in bin.
func startRedoubt(ctx context.Context, bin, dir, addr string) (*benchCluster, error) {
	s := &benchCluster{uri: "hdfs://" + addr}
	var stops []func()
	s.stop = func() {
		for _, stop := range slices.Backward(stops) {
			stop()
		}
	}
	run := func(program string, settings ...string) error {
		cmd := exec.CommandContext(ctx, filepath.Join(bin, program), "run")
		for _, set := range settings {
			cmd.Args = append(cmd.Args, "-D", set)
		}
		cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
		if err := cmd.Start(); err != nil {
			return err
		}
		s.pids = append(s.pids, strconv.Itoa(cmd.Process.Pid))
		stops = append(stops, func() {
			_ = cmd.Cancel()
			_ = cmd.Wait()
		})
		return nil
	}
	name := "dfs.namenode.name.dir=" + filepath.Join(dir, "name")
	if out, err := exec.CommandContext(ctx, filepath.Join(bin, "namenode"), "format", "-D", name).CombinedOutput(); err != nil {
		return s, fmt.Errorf("namenode format: %w: %s", err, out)
	}
	err := run("namenode", "fs.defaultFS="+s.uri, "dfs.namenode.http-address=127.0.0.1:0", name)
	for i := range 3 {
		err = errors.Join(err, run("datanode", "fs.defaultFS="+s.uri, "dfs.datanode.data.dir="+filepath.Join(dir, strconv.Itoa(i)),
			"dfs.datanode.address=127.0.0.1:0", "dfs.datanode.http.address=127.0.0.1:0", "dfs.datanode.ipc.address=127.0.0.1:0"))
	}
	if err != nil {
		return s, err
	}
	out, err := exec.CommandContext(ctx, filepath.Join(bin, "fs"), "dfsadmin", "-fs", s.uri, "-safemode", "wait").CombinedOutput()
	if err != nil {
		err = fmt.Errorf("dfsadmin -safemode wait: %w: %s", err, out)
	}
	return s, err
}

// startHadoopAndRedoubt starts both clusters. The caller must call stop, even after an error.
func startHadoopAndRedoubt(ctx context.Context, binDir, dir string) (clusters [2]*benchCluster, stop func(), err error) {
	stop = func() {
		for _, s := range clusters {
			if s != nil {
				s.stop()
			}
		}
	}
	var addrs [2]string
	for i := range addrs {
		if addrs[i], err = node.FreeAddr(); err != nil {
			return clusters, stop, err
		}
	}
	if clusters[0], err = startHadoop(ctx, filepath.Join(dir, "hadoop"), addrs[0]); err != nil {
		return clusters, stop, err
	}
	clusters[1], err = startRedoubt(ctx, binDir, filepath.Join(dir, "redoubt"), addrs[1])
	return clusters, stop, err
}

// runHadoopComparison runs the same workloads alternately on Hadoop and Redoubt, and prints a table
// of medians.
func runHadoopComparison(ctx context.Context, args []string) error {
	flags := pflag.NewFlagSet("speed hadoop", pflag.ContinueOnError)
	dir := flags.String("dir", "", "`DIRECTORY` on the disk to measure; default: a temporary one")
	bin := flags.String("bin", "bin", "`DIRECTORY` of the programs: make build")
	rounds := flags.Int("rounds", 5, "turns of each, after one that warms up")
	only := flags.String("only", "", "`WORD` that the names of the loads to run have in them")
	if err := flags.Parse(args); err != nil {
		return err
	}
	tmp, err := os.MkdirTemp(*dir, "beside")
	if err != nil {
		return err
	}
	defer os.RemoveAll(tmp)
	both, stop, err := startHadoopAndRedoubt(ctx, *bin, tmp)
	defer stop()
	if err != nil {
		return err
	}
	fmt.Println("| Hadoop : Redoubt | work | a second | slowest of 100, ms | us of the servers |\n|---|---|---|---|---|")
	for _, b := range hadoopComparisons {
		if !strings.Contains(b.what, *only) {
			continue
		}
		var all [2]benchResults
		for round := range *rounds + 1 {
			for i := range both {
				who := (i + round) % 2
				pids := both[who].pids
				if b.load.args[0] == "namenode" {
					pids = pids[:1]
				}
				m, err := runFsBenchWorkload(ctx, filepath.Join(*bin, "fs"), both[who].uri, pids, b.load)
				if err != nil {
					return err
				}
				if round > 0 {
					all[who] = append(all[who], m...)
				}
			}
		}
		for _, op := range strings.Split(b.load.ops, ",") {
			h, _ := all[0].medians(op)
			r, _ := all[1].medians(op)
			fmt.Printf("| %s | %s | %s : %s, **%.1f** | %s : %s | %s : %s, **%.2f** |\n", b.what, op, formatSignificantDigits(h.PerSecond), formatSignificantDigits(r.PerSecond), r.PerSecond/h.PerSecond,
				formatSignificantDigits(h.P99Nanos/1e6), formatSignificantDigits(r.P99Nanos/1e6), formatSignificantDigits(h.ServerCPUNanosPerOp/1e3), formatSignificantDigits(r.ServerCPUNanosPerOp/1e3), r.ServerCPUNanosPerOp/h.ServerCPUNanosPerOp)
		}
	}
	return nil
}

// formatSignificantDigits formats x with three digits, or as an integer if it is at least 100.
func formatSignificantDigits(x float64) string {
	if x >= 100 {
		return strconv.FormatFloat(x, 'f', 0, 64)
	}
	return strconv.FormatFloat(x, 'g', 3, 64)
}
