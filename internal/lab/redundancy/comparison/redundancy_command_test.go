package comparison

import (
	"bytes"
	"context"
	"encoding/csv"
	"encoding/json"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"redoubt/internal/commands/cli"
	"redoubt/internal/lab/redundancy"
	"redoubt/internal/lab/redundancy/result"
	_ "redoubt/internal/test/hermetic"
	"redoubt/internal/test/long"
	"redoubt/internal/test/parallel"
)

func TestMain(m *testing.M) {
	parallel.Set(1000)
	goleak.VerifyTestMain(m)
}

// The redundancy command benchmarks one scheme, prints tables, and leaves only its three result
// files.
func TestCommandWritesReports(t *testing.T) {
	long.SkipUnlessEnabled(t)
	t.Parallel()
	const rounds = 2
	out, disks := filepath.Join(t.TempDir(), "a", "b"), t.TempDir()
	var stdout, stderr bytes.Buffer
	e := &cli.Env{Stdout: &stdout, Stderr: &stderr}
	code := Run(
		t.Context(),
		e,
		[]string{
			"--full",
			"--tables",
			"--scheme",
			"none,replicas-2",
			"--fault",
			"corruption",
			"--datanodes",
			"3",
			"--racks",
			"3",
			"--data",
			"1m",
			"--file-size",
			"512k",
			"--block-size",
			"256k",
			"--disk-speed",
			"0",
			"--link-speed",
			"0",
			"--disk-latency",
			"0",
			"--link-latency",
			"0",
			"--repeat",
			strconv.Itoa(rounds),
			"--out",
			out,
			"--dir",
			disks,
		},
	)
	require.Zero(t, code, stderr.String())
	for _, want := range []string{"no redundancy", "2 replicas"} {
		require.Contains(t, stdout.String(), want)
	}
	require.Regexp(t, `^Measuring for about .* \[#+\.*\]\n$`, stderr.String())
	left, err := os.ReadDir(disks)
	require.NoError(t, err)
	require.Empty(t, left)

	page, err := os.ReadFile(filepath.Join(out, "report.html"))
	require.NoError(t, err)
	require.Contains(t, string(page), "<svg")
	f, err := os.Open(filepath.Join(out, "results.csv"))
	require.NoError(t, err)
	defer f.Close()
	lines, err := csv.NewReader(f).ReadAll()
	require.NoError(t, err)
	require.Greater(t, len(lines), 20)
	data, err := os.ReadFile(filepath.Join(out, "results.json"))
	require.NoError(t, err)
	var got struct{ Run result.Run }
	require.NoError(t, json.Unmarshal(data, &got))
	require.Len(t, got.Run.Schemes, 2)
	require.Equal(t, 2.0, got.Run.ResultForScheme(result.Two).Space.Ratio)
	require.Len(t, got.Run.Rounds, rounds)
	for line := range strings.Lines(strings.ReplaceAll(stdout.String(), out, "") + stderr.String()) {
		require.LessOrEqual(t, len([]rune(strings.TrimSuffix(line, "\n"))), 80, line)
	}
}

// unthrottledFlags configure a small cluster without disk or link limits.
var unthrottledFlags = []string{
	"--datanodes",
	"3",
	"--racks",
	"3",
	"--file-size",
	"64k",
	"--block-size",
	"64k",
	"--disk-speed",
	"0",
	"--link-speed",
	"0",
	"--disk-latency",
	"0",
	"--link-latency",
	"0",
	"--repeat",
	"1",
}

// The command fails if an injected fault affects no data. With a single block, the two-node fault
// cannot find two nodes that hold data.
func TestCommandFailsIfFaultAffectsNoData(t *testing.T) {
	t.Parallel()
	var stdout, stderr bytes.Buffer
	e := &cli.Env{Stdout: &stdout, Stderr: &stderr}
	args := append([]string{"--scheme", "none", "--fault", "two-nodes", "--data", "64k", "--dir", t.TempDir()}, unthrottledFlags...)
	require.Equal(t, cli.ExitFailed, Run(t.Context(), e, args))
	require.Contains(t, stdout.String(), "not tested")
	require.Contains(t, stderr.String(), "no redundancy, two nodes lost: not tested: no two nodes on different racks hold data of the run")
}

// notifyingBuffer is a buffer that calls onWrite after each write.
type notifyingBuffer struct {
	bytes.Buffer
	onWrite func()
}

func (b *notifyingBuffer) Write(p []byte) (int, error) {
	defer b.onWrite()
	return b.Buffer.Write(p)
}

// After Ctrl-C, the report contains the finished scheme but not the unfinished one.
func TestInterruptedRunReportsCompletedSchemes(t *testing.T) {
	t.Parallel()
	ctx, stop := context.WithCancel(t.Context())
	var stdout bytes.Buffer
	stderr := &notifyingBuffer{}
	stderr.onWrite = func() {
		if strings.Count(stderr.String(), "#") > barWidth/2 { // the second scheme has begun
			stop()
		}
	}
	e := &cli.Env{Stdout: &stdout, Stderr: stderr}
	out, disks := t.TempDir(), t.TempDir()
	args := append([]string{"--scheme", "none,replicas-2", "--fault", "disk", "--data", "1m", "--out", out, "--dir", disks}, unthrottledFlags...)
	require.Equal(t, cli.ExitInterrupted, Run(ctx, e, args), stderr.String())
	require.NotContains(t, stderr.String(), "context canceled")
	require.Contains(t, stdout.String(), "The run was interrupted in round 1 of 1, 2 replicas.")
	require.Contains(t, stdout.String(), "\nNo redundancy ")
	data, err := os.ReadFile(filepath.Join(out, "results.json"))
	require.NoError(t, err)
	var got struct{ Run result.Run }
	require.NoError(t, json.Unmarshal(data, &got))
	require.Len(t, got.Run.Schemes, 1)
	require.Equal(t, result.None, got.Run.Schemes[0].Scheme)
	require.Empty(t, got.Run.Schemes[0].Err)
	page, err := os.ReadFile(filepath.Join(out, "report.html"))
	require.NoError(t, err)
	require.Contains(t, string(page), "The run was interrupted")
	left, err := os.ReadDir(disks)
	require.NoError(t, err)
	require.Empty(t, left)
}

// If it is interrupted before any scheme finishes, the command reports that and writes no files.
func TestEarlyInterruptWritesNothing(t *testing.T) {
	ctx, stop := context.WithCancel(t.Context())
	stop()
	var stdout, stderr bytes.Buffer
	out := t.TempDir()
	args := append([]string{"--scheme", "none", "--fault", "disk", "--data", "1m", "--out", out, "--dir", t.TempDir()}, unthrottledFlags...)
	require.Equal(t, cli.ExitInterrupted, Run(ctx, &cli.Env{Stdout: &stdout, Stderr: &stderr}, args))
	require.NotContains(t, stderr.String(), "canceled")
	require.Empty(t, stdout.String())
	left, err := os.ReadDir(out)
	require.NoError(t, err)
	require.Empty(t, left)
}

// The defaults of --full apply only to flags that are not given.
func TestFullRunHasItsOwnDefaults(t *testing.T) {
	var stderr bytes.Buffer
	require.Equal(t, cli.ExitUsage, Run(t.Context(), &cli.Env{Stderr: &stderr}, []string{"--full", "--data", "1m"}))
	require.Contains(t, stderr.String(), "files of 1572864 bytes: want 1 to all data, 1048576")
}

func TestHelpShowsEstimatedDuration(t *testing.T) {
	var stdout bytes.Buffer
	require.Zero(t, Run(t.Context(), &cli.Env{Stdout: &stdout}, []string{"--help"}))
	require.Regexp(t, `about \d+ min with --full`, strings.ReplaceAll(stdout.String(), "\n", " "))
	for line := range strings.Lines(stdout.String()) {
		require.LessOrEqual(t, len([]rune(strings.TrimSuffix(line, "\n"))), 80, line)
	}
}

func TestProgressBarOverwritesItsLine(t *testing.T) {
	var w bytes.Buffer
	p := newProgressBar(&w)
	require.False(t, p.tty)
	p.tty = true
	p.showStep(
		redundancy.Step{Scheme: result.Three, Round: 2, Rounds: 3, Doing: "writing " + strings.Repeat("x", 200), Done: 3, Total: 6, Left: 125 * time.Second},
	)
	p.showStep(redundancy.Step{Scheme: result.Three, Round: 3, Rounds: 3, Doing: "reading", Done: 6, Total: 6})
	p.finish()
	parts := strings.Split(w.String(), "\r")
	require.Len(t, parts, 5)
	require.Contains(t, parts[1], "[########........] 0:00, 2:05 left  2/3 3 replicas: writing")
	require.Len(t, parts[1], 79, "one less than a terminal has, so that nothing wraps")
	require.Contains(t, parts[2], "[################] 0:00, 0:00 left  3/3 3 replicas: reading")
	require.Len(t, parts[2], 79)
	require.Equal(t, strings.Repeat(" ", len(strings.TrimRight(parts[2], " "))), parts[3])
}

// This test runs the command "fs redundancy tasks" in real time. Package tasks tests the handling
// of each fault.
func TestTasksCommandRunsEndToEnd(t *testing.T) {
	t.Parallel()
	out := filepath.Join(t.TempDir(), "out")
	var stdout, stderr bytes.Buffer
	code := Run(t.Context(), &cli.Env{Stdout: &stdout, Stderr: &stderr}, []string{"tasks", "--members", "3", "--blocks", "6", "--block-size", "64k",
		"--group", "flat-majority,hierarchical", "--fault", "none,liar,coordinator", "--out", out})
	require.Zero(t, code, stderr.String())
	require.Contains(t, stdout.String(), "CORRECTNESS OF THE RESULTS")
	require.Contains(t, stderr.String(), "one lies: hierarchical\n")
	for line := range strings.Lines(strings.TrimSuffix(stdout.String(), out+"\n")) {
		require.LessOrEqual(t, len([]rune(strings.TrimSuffix(line, "\n"))), 80, line)
	}
	data, err := os.ReadFile(filepath.Join(out, "tasks.json"))
	require.NoError(t, err)
	var got result.Tasks
	require.NoError(t, json.Unmarshal(data, &got))
	require.Len(t, got.Jobs, 5)
	require.Equal(t, 6, got.FindJobResult(result.FlatMajority, result.ByzantineNode).Right)
	require.Positive(t, got.FindJobResult(result.Hierarchical, result.ByzantineNode).Wrong)
	require.Equal(t, 6, got.FindJobResult(result.Hierarchical, result.CoordinatorCrash).Missing)
	page, err := os.ReadFile(filepath.Join(out, "tasks.html"))
	require.NoError(t, err)
	require.Contains(t, string(page), "<svg")

	require.Equal(t, cli.ExitUsage, Run(t.Context(), &cli.Env{Stderr: &stderr}, []string{"tasks", "--block-size", "x"}))
	require.Contains(t, stderr.String(), `fs redundancy tasks: --block-size: "x" is not a size like 64m`)
}
