//go:build unix

package miniclustercmd

import (
	"bufio"
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/internal/commands/cli"
	"redoubt/internal/minicluster/crashpoints"
	"redoubt/internal/test/testbin"
)

// newCrashPointsProcess returns a command that must leave no temporary files and no processes.
func newCrashPointsProcess(t *testing.T, args ...string) *exec.Cmd {
	bin, tmp := t.TempDir(), t.TempDir()
	testbin.InstallBinaries(t, bin, "fs")
	cmd := exec.CommandContext(t.Context(), filepath.Join(bin, "fs"), append([]string{"crashpoints"}, args...)...)
	cmd.Env = append(os.Environ(), "TMPDIR="+tmp)

	// All descendants inherit this pipe, so it ends when the last of them has exited.
	r, w, err := os.Pipe()
	require.NoError(t, err)
	cmd.ExtraFiles = []*os.File{w}
	t.Cleanup(func() {
		defer r.Close()
		w.Close()
		survivors, _ := io.ReadAll(r)
		assert.Empty(t, string(survivors))
		files, _ := os.ReadDir(tmp)
		assert.Empty(t, files)
	})
	return cmd
}

// straggler starts a background process that fails the test unless it is killed.
const straggler = "(trap '' TERM; sleep 100; echo survived >&3) & "

func TestCrashPointsExitCodes(t *testing.T) {
	for _, c := range []struct {
		code int
		want string
		args []string
	}{
		{0, "passes at 2 of 2", []string{"--check", straggler + "fs -mkdir /b", "--", "sh", "-c", straggler + "fs -mkdir /a"}},
		{0, "Left out: 2 of", []string{"--check=true", "--max-points=2", "--", "fs", "-mkdir", "/a", "/b", "/c"}},
		{1, "is a setup missing?", []string{"--check", "fs -ls /a", "--", "fs", "-mkdir", "/a"}},
		{2, "timed out after", []string{"--check", straggler + "wait", "--timeout=100ms", "--", "fs", "-mkdir", "/a"}},
		{2, "changed nothing", []string{"--check=true", "--", "true"}},
		{2, "sh -c 'COMMAND'", []string{"--check=true", "--", "fs -mkdir /a"}},
		{2, "--check is required", []string{"--", "true"}},
		{2, "there is no job", []string{"--check=true"}},
	} {
		cmd := newCrashPointsProcess(t, c.args...)
		out, _ := cmd.CombinedOutput()
		assert.Contains(t, string(out), c.want)
		assert.Equal(t, c.code, cmd.ProcessState.ExitCode(), c.want)
	}
}

func TestCrashPointsKillsOtherProcessGroups(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("needs /proc and timeout(1)")
	}

	// timeout moves itself and its command to a new process group.
	job := `timeout 200 sh -c "` + straggler + `"; fs -mkdir /a`
	out, err := newCrashPointsProcess(t, "--check=true", "--", "sh", "-c", job).CombinedOutput()
	require.NoError(t, err, string(out))
}

func TestCrashPointsJSONHasOnlyTheReport(t *testing.T) {
	out, _ := newCrashPointsProcess(t, "--json", "--setup", "fs -touch /old /new", "--check", "fs -ls /old",
		"--", "sh", "-c", "fs -rm /old && fs -mv /new /old").Output()

	var report crashpoints.Report
	require.NoError(t, json.Unmarshal(out, &report))
	require.Len(t, report.Windows, 1)
	window := report.Windows[0]
	assert.Equal(t, "delete /old", report.Operations[window.After].String())
	assert.Equal(t, "rename /new -> /old", report.Operations[window.Before].String())
	assert.Contains(t, window.Output, "No such file")
}

func TestCrashPointsCleansUpAfterCtrlC(t *testing.T) {
	for code, args := range map[int][]string{
		cli.ExitInterrupted: {"--check=true", "--", "sh", "-c", straggler + "echo Ctrl-C; wait"},
		cli.ExitFailed:      {"--keep", "--check", "fs -ls /a", "--", "fs", "-mkdir", "/a"},
	} {
		cmd := newCrashPointsProcess(t, args...)
		stderr, err := cmd.StderrPipe()
		require.NoError(t, err)
		require.NoError(t, cmd.Start())

		isInterrupted := false
		for lines := bufio.NewScanner(stderr); lines.Scan(); {
			if strings.HasPrefix(lines.Text(), "Ctrl-C") {
				isInterrupted = cmd.Process.Signal(syscall.SIGINT) == nil
			}
		}
		require.Error(t, cmd.Wait())
		assert.True(t, isInterrupted)
		assert.Equal(t, code, cmd.ProcessState.ExitCode())
	}
}
