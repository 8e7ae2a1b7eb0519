package miniclustercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/spf13/pflag"

	"redoubt/internal/commands/cli"
	"redoubt/internal/minicluster"
	"redoubt/internal/minicluster/crashpoints"
	"redoubt/internal/plainjson"
	"redoubt/internal/shellquote"
)

const crashPointsUsage = `Usage: fs crashpoints [flags] --check COMMAND -- JOB [ARGUMENT ...]

Runs JOB once on a temporary cluster. Then restores the states in which a crash
of JOB could have left HDFS, and runs the check there:
  fs crashpoints --setup 'fs -touch /old /new' --check 'fs -ls /old' \
      -- sh -c 'fs -rm /old && fs -mv /new /old'

A crash point follows every change and every flush. Equal states are checked
once. Open files keep their flushed bytes, and their leases are recovered. The
check may write to HDFS, which affects no other point.

The commands find the cluster by HADOOP_CONF_DIR, REDOUBT_URI and REDOUBT_HTTP,
and fs on their PATH. When one exits, its background processes are killed,
except on Windows. The output of the setup and the job goes to standard error.

%s
The exit code is 0 if every checked point passes, 1 if one fails, and 2 if the
test could not run.
`

// exitNoVerdict is the exit code of a crash test that could not run.
const exitNoVerdict = 2

// crashPointsCommand is one run of fs crashpoints.
type crashPointsCommand struct {
	env  *cli.Env
	test crashpoints.Test

	setup, check          string
	job, settings         []string
	keep, json, callbacks bool

	checksBegan, progressShown time.Time
}

// RunCrashPoints runs fs crashpoints.
func RunCrashPoints(ctx context.Context, e *cli.Env, args []string) int {
	c := &crashPointsCommand{env: e}
	if i := slices.Index(args, "--"); i >= 0 {
		args, c.job = args[:i], args[i+1:]
	}
	if code, mustExit := e.ParseFlags(c.newFlagSet(), args); mustExit {
		return min(code, exitNoVerdict)
	}

	// Neither a closed pipe nor a closed terminal may end the process before it has cleaned up.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	if !signal.Ignored(syscall.SIGHUP) {
		var stop context.CancelFunc
		ctx, stop = signal.NotifyContext(ctx, syscall.SIGHUP)
		defer stop()
	}

	report, err := c.runTest(ctx)
	switch {
	case err != nil && ctx.Err() != nil:
		return cli.ExitInterrupted
	case err != nil:
		fmt.Fprintln(e.Stderr, "fs crashpoints:", err)
		if c.json || c.callbacks {
			_ = plainjson.NewEncoder(e.Stdout).Encode(map[string]string{"error": err.Error()}) // main reports it
		}
		return exitNoVerdict
	case report.Failed > 0:
		return cli.ExitFailed
	}
	return 0
}

func (c *crashPointsCommand) newFlagSet() *pflag.FlagSet {
	flags := pflag.NewFlagSet("fs crashpoints", pflag.ContinueOnError)
	flags.SetOutput(c.env.Stderr)
	flags.SortFlags = false
	flags.Usage = func() { fmt.Fprintf(c.env.Stdout, crashPointsUsage, flags.FlagUsagesWrapped(80)) }

	flags.StringVar(&c.check, "check", "", "shell `COMMAND` that exits with 0 if the state is acceptable")
	flags.StringVar(&c.setup, "setup", "", "shell `COMMAND` that creates the state before the job")
	flags.BoolVar(&c.test.PowerFailure, "power-failure", false,
		"the cluster loses power too, so open files keep only their synced bytes")
	flags.DurationVar(&c.test.Timeout, "timeout", crashpoints.DefaultTimeout,
		"a check fails if it takes longer than `DURATION`")
	flags.IntVar(&c.test.MaxPoints, "max-points", 0,
		"check at most `N` points, spread over the job (default: all)")
	flags.BoolVar(&c.keep, "keep", false,
		"stop at the first failing point, and keep the cluster running in that state until Ctrl-C")
	flags.BoolVar(&c.json, "json", false, "print the report as JSON, with all operations")
	flags.IntVar(&c.test.Cluster.Datanodes, "datanodes", crashpoints.DefaultDataNodes,
		"start `N` DataNodes; the default erasure coding policy needs 9")
	flags.StringArrayVarP(&c.settings, "define", "D", nil,
		"override a configuration property on all nodes with `KEY=VALUE`")
	flags.BoolVar(&c.callbacks, "callbacks", false, "let the parent process run the steps")
	flags.Lookup("callbacks").Hidden = true // for contrib/python
	return flags
}

// runTest runs the test and prints its report.
func (c *crashPointsCommand) runTest(ctx context.Context) (*crashpoints.Report, error) {
	if err := c.buildTest(ctx); err != nil {
		return nil, err
	}

	report, err := crashpoints.Run(ctx, c.test)
	c.eraseProgress()
	if err != nil || (c.keep && report.Failed > 0) { // keepCluster has printed the report
		return report, err
	}
	return report, c.printReport(report)
}

// buildTest validates the flags, and completes c.test from them.
func (c *crashPointsCommand) buildTest(ctx context.Context) error {
	test := &c.test
	switch {
	case test.Cluster.Datanodes < 1:
		return fmt.Errorf("--datanodes %d: want at least 1", test.Cluster.Datanodes)
	case test.Timeout <= 0:
		return fmt.Errorf("--timeout %v: want a positive duration, such as 30s", test.Timeout)
	case test.MaxPoints < 0:
		return fmt.Errorf("--max-points %d: want at least 1", test.MaxPoints)
	case c.callbacks:
		c.useCallbacks()
	case c.check == "":
		return errors.New("--check is required: a shell command that exits with 0 if the state is acceptable")
	case len(c.job) == 0:
		return errors.New("there is no job: put its command after --")
	default:
		test.Setup = c.runSetup
		test.Job = c.runJob
		test.Check = c.runCheck
	}

	test.Progress = c.showProgress
	if c.keep {
		test.Inspect = func(cluster *minicluster.Cluster, report *crashpoints.Report) error {
			return c.keepCluster(ctx, cluster, report)
		}
	}

	// Show the warnings about settings, but not the one that each rollback causes.
	test.Cluster.Log = slog.New(slog.NewTextHandler(c.env.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	err := test.Cluster.ApplyHadoopConf(nil, c.settings)
	test.Cluster.Log = nil
	return err
}

func (c *crashPointsCommand) printReport(report *crashpoints.Report) error {
	out := c.env.Stdout
	text := report.Text(cmp.Or(cli.TerminalWidth(out), crashpoints.DefaultWidth))
	switch {
	case c.callbacks:
		return plainjson.NewEncoder(out).Encode(map[string]any{"report": report, "text": text})
	case c.json:
		return plainjson.NewEncoder(out).Encode(report)
	}
	_, err := fmt.Fprint(out, text)
	return err
}

// keepCluster prints the report and the way to the cluster, and waits for Ctrl-C.
func (c *crashPointsCommand) keepCluster(
	ctx context.Context, cluster *minicluster.Cluster, report *crashpoints.Report,
) error {
	c.eraseProgress()
	if err := c.printReport(report); err != nil {
		return err
	}

	fmt.Fprintf(c.env.Stderr, `
The cluster is in the state after operation %d. In another terminal:
  export HADOOP_CONF_DIR=%s
  export REDOUBT_URI=%s REDOUBT_HTTP=%s
  %s -ls -R /
Ctrl-C stops the cluster and removes all its files.
`, report.Windows[0].After, shellquote.Quote(cluster.ConfDir()),
		cluster.URI(), cluster.WebURL(), cli.ProgramName())
	<-ctx.Done()
	return nil
}

// progressLogInterval is the time between lines of progress if standard error is not a terminal.
const progressLogInterval = 10 * time.Second

func (c *crashPointsCommand) showProgress(checked, failed, total int) {
	now := time.Now()
	line := fmt.Sprintf("checked %d of %d crash points, %d failed", checked, total, failed)
	if checked == 0 {
		c.checksBegan, c.progressShown = now, now
	} else {
		left := now.Sub(c.checksBegan) / time.Duration(checked) * time.Duration(total-checked)
		line += fmt.Sprintf(", %v left", left.Round(time.Second))
	}

	if width := cli.TerminalWidth(c.env.Stderr); width > 0 {
		fmt.Fprintf(cli.UnfilteredWriter(c.env.Stderr), "\r%.*s\x1b[K", width-1, line)
	} else if now.Sub(c.progressShown) >= progressLogInterval {
		fmt.Fprintln(c.env.Stderr, line)
		c.progressShown = now
	}
}

func (c *crashPointsCommand) eraseProgress() {
	if cli.TerminalWidth(c.env.Stderr) > 0 && !c.checksBegan.IsZero() {
		fmt.Fprint(cli.UnfilteredWriter(c.env.Stderr), "\r\x1b[K")
	}
}
