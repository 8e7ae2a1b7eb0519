package comparison

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/spf13/pflag"

	"redoubt/dfs"
	"redoubt/internal/commands/cli"
	"redoubt/internal/lab/redundancy/report"
	"redoubt/internal/lab/redundancy/result"
	"redoubt/internal/lab/redundancy/tasks"
	"redoubt/internal/minicluster"
	"redoubt/internal/namenode"
	"redoubt/internal/site/number"
)

const tasksUsage = `Usage: fs redundancy tasks [flags]

Runs the same job on groups of nodes, the checksums of some blocks, while one of
them crashes, is slow or lies: a flat group, by the first answer or by majority, a
hierarchical one with a coordinator, and the hybrid of MapReduce. It takes about
20 s.

Exit codes: 0; 1 if it failed; 130 after Ctrl-C; 255 if the command line is invalid.

%s`

func runTasksCommand(ctx context.Context, e *cli.Env, args []string) int {
	cfg := tasks.Config{Setup: tasks.Defaults()}
	setup := &cfg.Setup
	var groups, faults []string
	flags := pflag.NewFlagSet("fs redundancy tasks", pflag.ContinueOnError)
	flags.SetOutput(e.Stderr)
	flags.SortFlags = false
	flags.IntVar(&setup.Nodes, "members", setup.Nodes, "members of a group, including its coordinator")
	flags.IntVar(&setup.Blocks, "blocks", setup.Blocks, "blocks to work on")
	blockSize := flags.String("block-size", formatSizeFlag(setup.BlockBytes), "bytes of a block")
	flags.Var(newQuantity(speedUnit, "0", "1TB/s", &setup.LinkRate), "link-speed",
		"speed of a member's emulated link")
	latency := flags.Duration("link-latency", secondsToDuration(setup.LinkLatency),
		"latency from one node to another")
	flags.StringSliceVar(&groups, "group", nil, "only these: "+joinNames(result.ProcessGroupKinds()))
	flags.StringSliceVar(&faults, "fault", nil, "faults to inject: "+joinNames(result.TaskFaults()))
	outDir := flags.String("out", "", "directory for tasks.html and tasks.json")
	flags.Uint64Var(&setup.Seed, "seed", setup.Seed, "random seed for the data")
	flags.Usage = func() { fmt.Fprintf(e.Stdout, tasksUsage, flags.FlagUsagesWrapped(80)) }

	if code, done := e.ParseFlags(flags, args); done {
		return code
	}

	setup.LinkLatency = latency.Seconds()
	for _, group := range groups {
		cfg.Groups = append(cfg.Groups, result.ProcessGroupKind(group))
	}
	for _, fault := range faults {
		cfg.Faults = append(cfg.Faults, result.TaskFault(fault))
	}
	var err error
	if setup.BlockBytes, err = number.ParseSize(*blockSize); err != nil {
		err = fmt.Errorf("--block-size: %q is not a size like 64m", *blockSize)
	} else {
		err = cfg.Validate()
	}
	if err != nil {
		fmt.Fprintln(e.Stderr, "fs redundancy tasks:", err)
		return cli.ExitUsage
	}

	switch err := runProcessGroupComparison(ctx, e, cfg, *outDir); {
	case ctx.Err() != nil:
		return cli.ExitInterrupted
	case err != nil:
		fmt.Fprintln(e.Stderr, "fs redundancy tasks:", err)
		return cli.ExitFailed
	}
	return 0
}

// runProcessGroupComparison starts a minicluster for the input, runs all jobs and reports the
// results.
func runProcessGroupComparison(
	ctx context.Context, e *cli.Env, cfg tasks.Config, outDir string,
) (err error) {
	if outDir != "" {
		if err := prepareOutputDir(outDir); err != nil {
			return err
		}
	}

	cluster, err := minicluster.New(ctx, minicluster.Config{
		Datanodes: 3,
		HTTPPort:  -1,
		NameNode:  func(c *namenode.Config) { c.Files.MinBlockSize = dfs.BytesPerChecksum },
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cluster.Close()) }()

	cfg.NameNodes, cfg.User = cluster.RPCAddrs(), cluster.User()
	cfg.OnJobStart = func(group result.ProcessGroupKind, fault result.TaskFault) {
		fmt.Fprintf(e.Stderr, "%s: %s\n", fault.Title(), group.Title())
	}
	run, err := tasks.Run(ctx, cfg)
	if run == nil || len(run.Jobs) == 0 {
		return err
	}

	// Report the completed jobs even if the run ended with an error, which is returned afterward.
	rep := report.TasksReport{Run: run}
	if err := rep.WriteText(e.Stdout); err != nil {
		return err
	}
	if outDir == "" {
		return err
	}

	writers := map[string]func(io.Writer) error{"tasks.html": rep.WriteHTML, "tasks.json": rep.WriteJSON}
	for name, write := range writers {
		if err := writeResultFile(filepath.Join(outDir, name), write); err != nil {
			return err
		}
	}
	fmt.Fprintf(e.Stdout,
		"\ntasks.html shows what each node did; tasks.json has all results. Both are in\n%s\n", outDir)
	return err
}
