//go:build unix

package crashtest

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/internal/commands/cli"
	"redoubt/internal/lab/process"
	"redoubt/internal/lab/redundancy/result"
	"redoubt/internal/test/long"
	"redoubt/internal/test/parallel"
)

// runAllSchemes enables the test that injects faults under every redundancy scheme.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == process.ServerCommand {
		os.Exit(process.RunServer(context.Background(), cli.NewProcessEnv(), os.Args[2:]))
	}
	parallel.Set(250)
	os.Exit(m.Run())
}

// commandResult holds the exit code, output and HTML report of the "fs crashtest" command.
type commandResult struct {
	code             int
	output, timeline string
}

func runCommand(ctx context.Context, t *testing.T, args ...string) commandResult {
	var output strings.Builder
	e := &cli.Env{Stdout: &output, Stderr: &output, User: cli.EffectiveUser()}
	out := filepath.Join(t.TempDir(), "timeline.html")
	code := Run(ctx, e, append([]string{"--out", out}, args...))
	t.Log(output.String())
	timeline, _ := os.ReadFile(out) // the file is missing after a usage error
	return commandResult{code, output.String(), string(timeline)}
}

func skipIfShort(t *testing.T) {
	if testing.Short() {
		t.Skip("starts real processes")
	}
	t.Parallel()
}

func TestBadFlagsAreRejected(t *testing.T) {
	full := filepath.Dir(t.TempDir())
	for args, want := range map[string]string{
		"x":                                    `unexpected argument "x"`,
		"--sheme ec":                           "did you mean --scheme?",
		"--scheme raid6-node":                  `unknown scheme "raid6-node": want one of none, raid5-node`,
		"--faults kill,flood":                  `unknown fault "flood": want kill, pause`,
		"--duration 0s":                        "want a positive time",
		"--namenodes 2":                        "want 1, 3 or 5",
		"--scheme raid5-cluster --datanodes 4": "want 5 to 32 for RAID-5 across nodes",
		"--failures 6":                         "want 1 to 5",
		"--keep " + full:                       "is not empty",
		"--out " + full:                        "--out: open",
	} {
		got := runCommand(t.Context(), t, strings.Fields(args)...)
		assert.Equal(t, cli.ExitUsage, got.code, args)
		assert.Contains(t, got.output, want)
	}
}

func TestRAID5InsideANodeLosesDataWithTheNode(t *testing.T) {
	long.SkipUnlessEnabled(t)
	skipIfShort(t)
	got := runCommand(t.Context(), t, "--scheme", "raid5-node", "--datanodes", "1",
		"--faults", "node-loss", "--duration", "1ms", "--seed", "7")
	kept := regexp.MustCompile(`Data and logs: (.*)`).FindStringSubmatch(got.output)
	require.NotNil(t, kept)
	defer os.RemoveAll(kept[1])
	assert.FileExists(t, filepath.Join(kept[1], "dn1.log"))
	assert.Equal(t, cli.ExitFailed, got.code)
	assert.Regexp(t, `Files lost +[1-9]`, got.output)
	for _, text := range []string{got.output, got.timeline} {
		assert.Contains(t, text, "FAILED: acknowledged data was lost.")
		assert.Contains(t, text, "dn1 lost with all disks")
		assert.Contains(t, text, "fs crashtest --duration 1ms --seed 7 --scheme raid5-node")
	}
}

func TestRAID5AcrossNodesSurvivesTheLossOfANode(t *testing.T) {
	long.SkipUnlessEnabled(t)
	skipIfShort(t)
	got := runCommand(t.Context(), t, "--scheme", "raid5-cluster", "--namenodes", "3",
		"--faults", "node-loss", "--duration", "1ms", "--seed", "7")
	assert.Regexp(t, `Files lost +0\nFiles wrong +0\n`, got.output)
	assert.Contains(t, got.output, "1 (1 node-loss)")
	assert.Contains(t, got.output, "recovered in")
	assert.Zero(t, got.code)
	assert.Contains(t, got.timeline, "PASSED")
}

func TestEverySchemeSurvivesItsDefaultFaults(t *testing.T) {
	if !long.Enabled() {
		t.Skip("takes minutes of real time: set REDOUBT_LONG=1")
	}
	for _, s := range []result.Scheme{result.Three, result.RAIDNode, result.RS32} {
		t.Run(string(s), func(t *testing.T) {
			t.Parallel()
			got := runCommand(t.Context(), t, "--scheme", string(s), "--duration", "15s", "--seed", "1")
			assert.Zero(t, got.code)
		})
	}
}

// cancelingWriter cancels a context at the first write.
type cancelingWriter struct{ cancel context.CancelFunc }

func (w cancelingWriter) Write(p []byte) (int, error) {
	w.cancel()
	return len(p), nil
}

func TestInterruptedRunHasNoVerdictAndLeavesNothing(t *testing.T) {
	long.SkipUnlessEnabled(t)
	if testing.Short() {
		t.Skip("starts real processes")
	}
	out := filepath.Join(t.TempDir(), "timeline.html")
	tmp := t.TempDir()
	t.Setenv("TMPDIR", tmp)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var output strings.Builder
	// Interrupt the command when it prints its first progress line to standard error.
	e := &cli.Env{Stdout: &output, Stderr: cancelingWriter{cancel}, User: cli.EffectiveUser()}
	code := Run(ctx, e, []string{"--scheme", "none", "--datanodes", "1", "--faults", "kill",
		"--duration", "1h", "--seed", "1", "--out", out})
	assert.Equal(t, cli.ExitInterrupted, code)
	assert.Contains(t, output.String(), "NO VERDICT")
	left, err := os.ReadDir(tmp)
	require.NoError(t, err)
	assert.Empty(t, left)
	_, err = syscall.Wait4(-1, nil, syscall.WNOHANG, nil)
	assert.ErrorIs(t, err, syscall.ECHILD, "a child process is left")
}
