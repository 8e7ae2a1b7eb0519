package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"
)

const (
	minSpeedRatio    = 0.8 // a new/old speed ratio below this counts as a regression
	maxAttempts      = 3   // an operation counts as slower only if it is slower in every attempt
	roundsPerAttempt = 7   // many short benchmark rounds, so that the median ignores noise
)

// workload describes one invocation of the "fs bench" command.
type workload struct {
	ops  string // comma-separated operation names, as in "fs bench" output
	args []string
}

var workloads = []workload{
	{"mkdirs,create,stat,open,chmod,rename,delete", []string{"namenode", "--json", "--client", "batch", "--n", "10000"}},
	{"list", []string{"namenode", "--json", "--client", "batch", "--n", "1000"}},
	{"write,read", []string{"io", "--json", "--files", "1", "--mib", "32", "--reads", "1"}},
}

func allBenchmarkOps() (all []string) {
	for _, l := range workloads {
		all = append(all, strings.Split(l.ops, ",")...)
	}
	return all
}

// miniclusterProcess is a running "fs minicluster". The exported fields are decoded from its JSON
// output.
type miniclusterProcess struct {
	URI string
	PID int
	cmd *exec.Cmd
}

func startCluster(program string) (*miniclusterProcess, error) {
	c := &miniclusterProcess{cmd: exec.Command(program, "minicluster", "--temp", "--datanodes", "3", "--json", "--exit-with-parent")}
	c.cmd.Stderr = os.Stderr
	out, err := c.cmd.StdoutPipe()
	if err == nil {
		err = c.cmd.Start()
	}
	if err != nil {
		return nil, err
	}
	if err := json.NewDecoder(out).Decode(c); err != nil {
		return nil, errors.Join(fmt.Errorf("%s did not start: %w", program, err), c.stop())
	}
	return c, nil
}

// stop interrupts the cluster, which then removes its files.
func (p *miniclusterProcess) stop() error {
	if err := p.cmd.Process.Signal(os.Interrupt); err != nil {
		return err
	}
	_ = p.cmd.Wait() // the interrupt makes Wait return an error
	return nil
}

// benchResult is the output of the "fs bench" command for one operation.
type benchResult struct {
	Op                  string
	ServerCPUNanosPerOp float64
}

type benchResults []benchResult

func median(list []float64) float64 { return slices.Sorted(slices.Values(list))[len(list)/2] }

// medianCPU returns the median CPU time of op in microseconds, and the number of samples.
func (r benchResults) medianCPU(op string) (micros float64, samples int) {
	var used []float64
	for _, x := range r {
		if x.Op == op {
			used = append(used, x.ServerCPUNanosPerOp/1e3)
		}
	}
	if len(used) == 0 {
		return 0, 0
	}
	return median(used), len(used)
}

// runFsBenchWorkload runs "fs bench" against the servers at uri. All server versions are measured
// with the same client binary.
func runFsBenchWorkload(ctx context.Context, clientBinary, uri string, serverPIDs []string, load workload) (all benchResults, err error) {
	args := append([]string{"bench"}, load.args...)
	args = append(args, "--fs", uri, "--server-pid", strings.Join(serverPIDs, ","))
	if load.args[0] == "namenode" {
		args = append(args, "--ops", load.ops)
	}
	cmd := exec.CommandContext(ctx, clientBinary, args...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("fs %s: %w", strings.Join(args, " "), err)
	}
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		var x benchResult
		if err := d.Decode(&x); err != nil {
			return nil, fmt.Errorf("fs bench: %w", err)
		}
		all = append(all, x)
	}
	return all, nil
}

// cpuComparison is the server CPU time of one operation in the old and new version, in
// microseconds.
type cpuComparison struct{ before, now float64 }

// speedRatio returns the new speed relative to the old.
func (c cpuComparison) speedRatio() float64 { return c.before / c.now }

// compareVersions starts a cluster from each of two Redoubt binaries, and benchmarks the given
// operations on them alternately.
func compareVersions(ctx context.Context, oldAndNewBinaries [2]string, ops []string) (map[string]cpuComparison, error) {
	var both [2]*miniclusterProcess
	var all [2]benchResults
	for i := range both {
		c, err := startCluster(oldAndNewBinaries[i])
		if err != nil {
			return nil, err
		}
		defer func() { _ = c.stop() }()
		both[i] = c
	}
	for _, l := range workloads {
		l.ops = strings.Join(slices.DeleteFunc(strings.Split(l.ops, ","), func(op string) bool { return !slices.Contains(ops, op) }), ",")
		for turn := range 2 * roundsPerAttempt {
			i := (turn + turn/2) % 2 // alternate old, new, new, old so that noise affects both equally
			if l.ops != "" {
				f, err := runFsBenchWorkload(ctx, oldAndNewBinaries[1], both[i].URI, []string{strconv.Itoa(both[i].PID)}, l)
				if err != nil {
					return nil, err
				}
				all[i] = append(all[i], f...)
			}
		}
	}
	result := map[string]cpuComparison{}
	for _, op := range ops {
		before, n := all[0].medianCPU(op)
		now, m := all[1].medianCPU(op)
		if n != roundsPerAttempt || m != roundsPerAttempt {
			return nil, fmt.Errorf("fs bench did not report the cost of %s", op)
		}
		result[op] = cpuComparison{before, now}
	}
	return result, nil
}

// runRegressionCheck fails if, in every attempt, an operation needs significantly more CPU time
// than in the older version.
func runRegressionCheck(ctx context.Context, args []string) error {
	flags := pflag.NewFlagSet("speed guard", pflag.ContinueOnError)
	older := flags.String("older", "", "`PROGRAM` fs of the older version")
	newer := flags.String("newer", "", "`PROGRAM` fs of this one")
	run := versionComparison{Time: time.Now().UTC().Truncate(time.Second)}
	flags.StringVar(&run.Against, "against", "", "what the older version is called")
	flags.StringVar(&run.Version, "version", "", "what this one is called")
	record := flags.Bool("record", false, "append the figures to "+versionsFile)
	if err := flags.Parse(args); err != nil {
		return err
	}
	slow := allBenchmarkOps()
	run.Ops = map[string]cpuComparison{}
	begun := time.Now()
	for n := 0; n < maxAttempts && len(slow) > 0; n++ {
		found, err := compareVersions(ctx, [2]string{*older, *newer}, slow)
		if err != nil {
			return err
		}
		fmt.Printf("try %d: server CPU time in us (write, read: of 32 MiB)\n%8s %14s %14s %6s\n", n+1, "", run.Against, run.Version, "speed")
		for _, op := range slow {
			c := found[op]
			run.Ops[op] = c
			fmt.Printf("%8s %14.1f %14.1f %6.2f\n", op, c.before, c.now, c.speedRatio())
		}
		slow = slices.DeleteFunc(slow, func(op string) bool { return found[op].speedRatio() >= minSpeedRatio })
	}
	fmt.Printf("measured in %.0f s\n", time.Since(begun).Seconds())
	if *record {
		if err := run.appendToCSV(versionsFile); err != nil {
			return err
		}
	}
	if len(slow) > 0 {
		return fmt.Errorf("below %.1f of the speed of %s in %d of %d tries: %s", minSpeedRatio, run.Against, maxAttempts, maxAttempts, strings.Join(slow, ", "))
	}
	return nil
}
