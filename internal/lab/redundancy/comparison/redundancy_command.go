// Package comparison implements the "fs redundancy" command and its subcommands. It parses the
// flags, shows progress and writes the report. An interrupted benchmark keeps its completed
// results.
package comparison

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"redoubt/internal/commands/cli"
	"redoubt/internal/lab/redundancy"
	"redoubt/internal/lab/redundancy/report"
	"redoubt/internal/lab/redundancy/result"
	"redoubt/internal/site/number"
	"redoubt/vfs"
)

// options holds the flags of the "fs redundancy" command.
type options struct {
	data, file, block string
	schemes, faults   []string
	out, dir          string
	tables, verbose   bool
}

// Run implements the "fs redundancy" command and returns its exit code. It compares redundancy
// schemes by benchmarking a small cluster and by modeling a large one.
func Run(ctx context.Context, e *cli.Env, args []string) int {
	if len(args) > 0 && args[0] == "tasks" {
		return runTasksCommand(ctx, e, args[1:])
	}
	if len(args) > 0 && args[0] == "estimate" {
		return runEstimateCommand(e, args[1:])
	}

	var opts options
	setup := redundancy.Defaults()
	flags := pflag.NewFlagSet("fs redundancy", pflag.ContinueOnError)
	flags.SetOutput(e.Stderr)
	flags.SortFlags = false

	flags.StringVar(&opts.out, "out", "", "write report.html, results.csv and results.json into `DIR`")
	flags.BoolVar(&opts.tables, "tables", false, "print all tables before the summary")
	flags.BoolVar(&setup.Full, "full", false,
		"also measure small files, degraded throughput and every repair; the defaults become three rounds, "+
			"twice the data and rates, and blocks of 512k")

	flags.Var(newQuantity(speedUnit, "0", "1TB/s", &setup.DiskRate), "disk-speed",
		"throughput of an emulated disk; 0 is unlimited")
	diskLatency := flags.Duration("disk-latency", secondsToDuration(setup.DiskLatency),
		"seek time of a disk")
	flags.Var(newQuantity(speedUnit, "0", "1TB/s", &setup.LinkRate), "link-speed",
		"speed of a node's emulated link; 0 is unlimited")
	linkLatency := flags.Duration("link-latency", secondsToDuration(setup.LinkLatency),
		"latency from one node to another")

	flags.StringVar(&opts.data, "data", formatSizeFlag(setup.DataBytes),
		"amount of data to store with each scheme")
	flags.StringVar(&opts.file, "file-size", formatSizeFlag(setup.FileBytes), "file size")
	flags.StringVar(&opts.block, "block-size", formatSizeFlag(setup.BlockBytes), "block size")

	flags.IntVar(&setup.Datanodes, "datanodes", setup.Datanodes, "number of DataNodes")
	flags.IntVar(&setup.Racks, "racks", setup.Racks, "number of racks")
	flags.IntVar(&setup.DisksPerNode, "disks", setup.DisksPerNode, "number of disks per DataNode")
	flags.IntVar(&setup.Parity, "k", setup.Parity, "data blocks per parity block across nodes, 2 to 16")
	flags.IntVar(&setup.Clients, "clients", 0, "number of client hosts (default 1.5 per DataNode)")

	flags.IntVar(&setup.Repeat, "repeat", setup.Repeat, "number of rounds, each on a new cluster")
	flags.StringSliceVar(&opts.schemes, "scheme", nil, "schemes to measure: "+joinNames(result.Schemes()))
	flags.StringSliceVar(&opts.faults, "fault", nil, "faults to inject: "+joinNames(result.Faults()))
	flags.StringVar(&opts.dir, "dir", "",
		"where the emulated disks keep their files (default the system's temporary directory)")
	flags.Uint64Var(&setup.Seed, "seed", setup.Seed,
		"random seed for the data, the block placement and the faults")
	flags.BoolVarP(&opts.verbose, "verbose", "v", false, "print the logs of the nodes")

	flags.Usage = func() {
		full := redundancy.EstimateDuration(redundancy.Config{Setup: redundancy.FullDefaults()})
		fmt.Fprintf(e.Stdout, usage, formatRoughDuration(full), flags.FlagUsagesWrapped(80))
	}
	if code, done := e.ParseFlags(flags, args); done {
		return code
	}

	if setup.Full {
		applyFullRunDefaults(flags)
	}
	setup.DiskLatency, setup.LinkLatency = diskLatency.Seconds(), linkLatency.Seconds()
	cfg, err := opts.buildConfig(setup)
	if err != nil {
		fmt.Fprintln(e.Stderr, "fs redundancy:", err)
		return cli.ExitUsage
	}

	switch err := runComparison(ctx, e, cfg, &opts); {
	case ctx.Err() != nil:
		return cli.ExitInterrupted
	case err != nil:
		fmt.Fprintln(e.Stderr, "fs redundancy:", err)
		return cli.ExitFailed
	}
	return 0
}

// applyFullRunDefaults sets each flag that the user omitted to its default for --full.
func applyFullRunDefaults(flags *pflag.FlagSet) {
	full := redundancy.FullDefaults()
	for name, value := range map[string]any{
		"repeat":     full.Repeat,
		"disk-speed": speedUnit.format(full.DiskRate),
		"link-speed": speedUnit.format(full.LinkRate),
		"data":       full.DataBytes,
		"file-size":  full.FileBytes,
		"block-size": full.BlockBytes,
	} {
		if !flags.Changed(name) {
			_ = flags.Set(name, fmt.Sprint(value)) // the defaults are valid
		}
	}
}

const usage = `Usage: fs redundancy [flags]
       fs redundancy estimate [flags]
       fs redundancy tasks [flags]

Compares hardware-style redundancy (RAID-5 inside a node, alone or with two
replicas) with software redundancy (replication, RAID-5 across nodes and erasure
coding). Each scheme runs on a live cluster with the same emulated disks and
links, the same data and the same faults. A run takes about a minute, or
about %s with --full. Ctrl-C ends it early and reports what it has.

"estimate" models rebuild time and annual data loss for your own cluster.
"tasks" compares ways to make a computation, rather than data, fault tolerant.

The exit code is 1 if a scheme could not be measured, a fault hit no data, or
the data lost to a fault differs from the prediction; 130 after Ctrl-C; and 255
if the command line is invalid.

%s`

// formatRoughDuration rounds d to whole seconds, or to whole minutes from 90 s on.
func formatRoughDuration(d time.Duration) string {
	if d < 90*time.Second {
		return fmt.Sprintf("%d s", int(d.Seconds()+0.5))
	}
	return fmt.Sprintf("%d min", int(d.Minutes()+0.5))
}

func secondsToDuration(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// formatSizeFlag formats a multiple of 1 KiB as a flag value, such as 64m.
func formatSizeFlag(n int64) string {
	if n%(1<<20) == 0 {
		return fmt.Sprint(n>>20, "m")
	}
	return fmt.Sprint(n>>10, "k")
}

func joinNames[T ~string](list []T) string {
	var out []string
	for _, x := range list {
		out = append(out, string(x))
	}
	return strings.Join(out, ", ")
}

// buildConfig returns the validated run configuration for the flags.
func (o *options) buildConfig(setup result.Setup) (*redundancy.Config, error) {
	var err error
	parseSize := func(flag, text string) int64 {
		n, parseErr := number.ParseSize(text)
		if parseErr != nil || n <= 0 {
			err = errors.Join(err, fmt.Errorf("--%s: %q is not a size like 64m", flag, text))
		}
		return n
	}
	setup.DataBytes = parseSize("data", o.data)
	setup.FileBytes = parseSize("file-size", o.file)
	setup.BlockBytes = parseSize("block-size", o.block)
	if err != nil {
		return nil, err
	}

	cfg := &redundancy.Config{FS: vfs.NoSync(), Dir: "disks", Setup: setup}
	for _, name := range o.schemes {
		cfg.Schemes = append(cfg.Schemes, result.Scheme(name))
	}
	for _, name := range o.faults {
		cfg.Faults = append(cfg.Faults, result.Fault(name))
	}
	return cfg, cfg.Validate()
}

// runComparison checks the output directory, runs the benchmark and writes its report.
func runComparison(ctx context.Context, e *cli.Env, cfg *redundancy.Config, opts *options) (err error) {
	if opts.out != "" {
		if err := prepareOutputDir(opts.out); err != nil {
			return err
		}
	}

	if cfg.Dir, err = vfs.MkdirTemp(opts.dir, "redundancy-"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(cfg.Dir)) }()

	if opts.verbose {
		cfg.Log = slog.New(slog.NewTextHandler(e.Stderr, &slog.HandlerOptions{Level: slog.LevelInfo}))
	}

	bar := newProgressBar(e.Stderr)
	cfg.Progress = bar.showStep
	run, err := redundancy.Run(ctx, *cfg)
	bar.finish()
	if err != nil && (run == nil || len(run.Schemes) == 0) {
		return err
	}

	// Report the completed measurements even if Ctrl-C interrupted the benchmark.
	return errors.Join(writeReport(e, run, opts), err)
}

// prepareOutputDir creates dir and checks that it is writable.
func prepareOutputDir(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	probe, err := os.CreateTemp(dir, ".probe-")
	if err != nil {
		return err
	}
	return errors.Join(probe.Close(), os.Remove(probe.Name()))
}

// writeReport prints the benchmark's summary and writes its result files. It then returns an error
// if a redundancy scheme was not fully measured or an injected fault affected no data.
func writeReport(e *cli.Env, run *result.Run, opts *options) error {
	rep := report.New(run)
	printResults := rep.WriteSummary
	if opts.tables {
		printResults = rep.WriteText
	}
	if err := printResults(e.Stdout); err != nil {
		return err
	}

	if opts.out == "" {
		fmt.Fprintln(e.Stdout, "For charts, add --out DIR. For your own cluster, run fs redundancy estimate.")
	} else {
		writers := map[string]func(io.Writer) error{
			"report.html":  rep.WriteHTML,
			"results.csv":  rep.WriteCSV,
			"results.json": rep.WriteJSON,
		}
		for name, write := range writers {
			if err := writeResultFile(filepath.Join(opts.out, name), write); err != nil {
				return err
			}
		}
		fmt.Fprintf(e.Stdout, "Full report: %s\n", filepath.Join(opts.out, "report.html"))
	}

	var errs []error
	for _, scheme := range run.Schemes {
		if scheme.Err != "" {
			errs = append(errs, fmt.Errorf("%s: %s", scheme.Title, scheme.Err))
		}
	}
	for _, text := range append(run.FaultToleranceViolations(), run.UntestedFaults()...) {
		errs = append(errs, errors.New(text))
	}
	return errors.Join(errs...)
}

func writeResultFile(name string, write func(io.Writer) error) error {
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	return errors.Join(write(f), f.Close())
}
