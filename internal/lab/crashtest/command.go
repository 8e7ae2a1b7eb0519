// Package crashtest implements fs crashtest, which runs a workload on a cluster of real processes
// while it injects faults, and checks every acknowledged operation.
//
// A run consists of rounds. In each round, a few overlapping faults begin and end under load. Then
// the workload pauses, all files are read back, and the cluster must return to full redundancy. The
// seed determines the faults and each client's operations, but not how they interleave.
package crashtest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"time"

	"github.com/spf13/pflag"

	"redoubt/internal/commands/cli"
	"redoubt/internal/lab/process"
	"redoubt/internal/lab/redundancy/result"
)

// usage has a placeholder for the list of schemes.
const usage = `Usage: fs crashtest [flags]

Starts a cluster of real processes, runs a workload while it injects random
faults, and checks every acknowledged operation. It needs no privileges and no
running cluster. It does not run on Windows.

The first round always kills the active NameNode, unless --faults omits kill. It
then loads its fsimage and replays its edit log.

Schemes, as in fs redundancy:
%s
Faults:
  kill         kill -9 and restart a NameNode or DataNode
  pause        suspend a NameNode or DataNode with SIGSTOP
  partition    cut a NameNode or DataNode off, in one or both directions
  corruption   overwrite bytes on a DataNode's disk
  disk-loss    remove a DataNode's disk, and later add an empty one
  node-loss    destroy a DataNode with all its disks, and later add an empty one

By default, the faults stay within what the scheme tolerates. With --faults and
--failures they can exceed it. The exit code is 1 if data was lost or wrong, or
if the cluster did not recover. The cluster's data and logs are then kept.

`

const maxDataNodes = 32

// options holds the validated flags.
type options struct {
	duration  time.Duration
	seed      uint64
	scheme    scheme
	nameNodes int
	dataNodes int
	kinds     []faultKind
	failures  int // DataNodes to fail per round; 0 picks a random, survivable number
	out       string
	keep      string
}

// Run implements the "fs crashtest" command and returns its exit code.
func Run(ctx context.Context, e *cli.Env, args []string) int {
	o, code, done := parseFlags(e, args)
	if done {
		return code
	}
	fail := func(err error, code int) int {
		fmt.Fprintln(e.Stderr, "fs crashtest:", err)
		return code
	}
	if runtime.GOOS == "windows" {
		return fail(errors.New("Windows can't pause processes or remove their disks; use WSL"),
			cli.ExitFailed)
	}
	// Check that the HTML report can be written before spending time on the test.
	timeline, err := os.OpenFile(o.out, os.O_WRONLY|os.O_CREATE, 0o644)
	if err == nil {
		err = timeline.Close()
	}
	if err != nil {
		return fail(fmt.Errorf("--out: %w", err), cli.ExitUsage)
	}
	dir, err := process.MakeClusterDir(o.keep, "redoubt-crashtest-")
	if err != nil {
		return fail(err, cli.ExitUsage)
	}

	fmt.Fprintln(e.Stdout, o.describe())
	if o.exceedsTolerance() {
		fmt.Fprintln(e.Stdout, exceedsToleranceNote)
	}
	progress := startProgress(e.Stderr, o.duration)
	h, err := runTest(ctx, o, dir, e.User, progress)
	progress.close()
	if h != nil {
		h.printSummary(e.Stdout, err == nil)
		if writeErr := writeTimeline(o, h, err == nil); writeErr != nil {
			err = errors.Join(err, writeErr)
		} else {
			fmt.Fprintf(e.Stdout, "\nTimeline: %s\n", o.out)
		}
	}

	switch {
	case ctx.Err() != nil && (h == nil || h.passed()):
		code = cli.ExitInterrupted
	case err != nil:
		code = fail(err, cli.ExitFailed)
	case !h.passed():
		code = cli.ExitFailed
	}
	if code == cli.ExitFailed || o.keep != "" {
		fmt.Fprintf(e.Stdout, "Data and logs: %s\n", dir)
	} else if err := os.RemoveAll(dir); err != nil {
		return fail(err, cli.ExitFailed)
	}
	if code == cli.ExitFailed {
		fmt.Fprintf(e.Stdout, "To repeat the run: %s\n", o.commandToReproduce())
	}
	return code
}

const exceedsToleranceNote = "These faults exceed what the scheme tolerates, so expect a loss."

// parseFlags parses and validates the arguments. If done is true, the command must exit with code.
func parseFlags(e *cli.Env, args []string) (o *options, code int, done bool) {
	o = &options{}
	flags := pflag.NewFlagSet("fs crashtest", pflag.ContinueOnError)
	flags.SetOutput(e.Stderr)
	flags.SortFlags = false
	flags.DurationVar(&o.duration, "duration", time.Minute,
		"begin no new round of faults after this `TIME`")
	flags.Uint64Var(&o.seed, "seed", 0, "`NUMBER` that selects faults and operations (default: random)")
	schemeName := flags.String("scheme", string(result.Three), "redundancy `SCHEME`")
	flags.IntVar(&o.nameNodes, "namenodes", 1, "`NUMBER` of NameNodes: 1, 3 or 5")
	flags.IntVar(&o.dataNodes, "datanodes", 0,
		"`NUMBER` of DataNodes (default: enough for the scheme and its repair)")
	kinds := flags.StringSlice("faults", nil,
		"comma-separated `FAULTS` to inject (default: all that the scheme tolerates)")
	flags.IntVar(&o.failures, "failures", 0,
		"`NUMBER` of DataNodes that fail in each round (default: up to what the scheme tolerates)")
	flags.StringVar(&o.out, "out", "crashtest.html", "write the timeline to `FILE`")
	flags.StringVar(&o.keep, "keep", "",
		"keep the cluster in `DIR`, which must be empty or missing (default: a temporary directory)")
	flags.Usage = func() { fmt.Fprintf(e.Stdout, usage+"%s", describeSchemes(), flags.FlagUsagesWrapped(80)) }
	if code, done := e.ParseFlags(flags, args); done {
		return nil, code, true
	}
	if !flags.Changed("seed") {
		o.seed = rand.Uint64N(1_000_000)
	}
	if err := o.resolveSchemeAndFaults(*schemeName, *kinds); err != nil {
		fmt.Fprintln(e.Stderr, "fs crashtest:", err)
		return nil, cli.ExitUsage, true
	}
	return o, 0, false
}

// resolveSchemeAndFaults parses the names of the redundancy scheme and the fault kinds, fills in
// the defaults that depend on them, and validates the options.
func (o *options) resolveSchemeAndFaults(schemeName string, faultNames []string) (err error) {
	if o.scheme, err = parseScheme(schemeName); err != nil {
		return err
	}
	for _, name := range faultNames {
		if !slices.Contains(faultKinds, faultKind(name)) {
			return fmt.Errorf("unknown fault %q: want %s", name, joinNames(faultKinds, ", "))
		}
	}
	for _, kind := range faultKinds {
		if slices.Contains(faultNames, string(kind)) || len(faultNames) == 0 && o.scheme.tolerates(kind, 1) {
			o.kinds = append(o.kinds, kind)
		}
	}
	if o.dataNodes == 0 {
		o.dataNodes = o.scheme.defaultDataNodes()
	}
	switch {
	case o.duration <= 0:
		return fmt.Errorf("--duration %v: want a positive time, such as 2m", o.duration)
	case o.nameNodes != 1 && o.nameNodes != 3 && o.nameNodes != 5:
		return fmt.Errorf("--namenodes %d: want 1, 3 or 5", o.nameNodes)
	case o.dataNodes < o.scheme.NodesPerStripe() || o.dataNodes > maxDataNodes:
		return fmt.Errorf("--datanodes %d: want %d to %d for %s",
			o.dataNodes, o.scheme.NodesPerStripe(), maxDataNodes, o.scheme.Title())
	case o.failures < 0 || o.failures > o.dataNodes:
		return fmt.Errorf("--failures %d: want 1 to %d, the number of DataNodes",
			o.failures, o.dataNodes)
	}
	return nil
}

// exceedsTolerance reports whether the selected faults may destroy more data than the redundancy
// scheme can repair.
func (o *options) exceedsTolerance() bool {
	return slices.ContainsFunc(o.kinds, func(kind faultKind) bool {
		return !o.scheme.tolerates(kind, max(1, o.failures))
	})
}

func (o *options) describe() string {
	return fmt.Sprintf("Crash test of %s: %s, %s, seed %d", o.scheme.Title(),
		formatCount(o.nameNodes, "NameNode"), formatCount(o.dataNodes, "DataNode"), o.seed)
}

// commandToReproduce returns an "fs crashtest" command line that repeats this test with the same
// faults.
func (o *options) commandToReproduce() string {
	command := fmt.Sprintf("fs crashtest --duration %v --seed %d --scheme %s"+
		" --namenodes %d --datanodes %d --faults %s",
		o.duration, o.seed, o.scheme.Scheme, o.nameNodes, o.dataNodes, joinNames(o.kinds, ","))
	if o.failures > 0 {
		command += fmt.Sprint(" --failures ", o.failures)
	}
	return command
}
