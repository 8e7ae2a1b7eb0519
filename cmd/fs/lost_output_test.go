package main

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/commands/namenodecmd"
)

// openDevFull returns a file on which every write fails, as on a full disk.
func openDevFull(t *testing.T) *os.File {
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	if err != nil {
		t.Skip(err)
	}
	t.Cleanup(func() { require.NoError(t, full.Close()) })
	return full
}

func TestCommandFailsIfItsOutputIsLost(t *testing.T) {
	full := openDevFull(t)
	installTestBinaryOnPath(t)
	const lost = ": write /dev/stdout: no space left on device\n"
	for line, want := range map[string]struct {
		code   int
		stderr string
	}{
		"-fs file:/// -ls main.go":         {1, "fs" + lost},
		"getconf -confKey dfs.replication": {1, "fs" + lost},
		"version":                          {1, "fs" + lost},
		// The -cat command reports the write error itself, so the error must not be printed a
		// second time on exit.
		"-fs file:/// -cat main.go": {1, "cat" + lost},
		// A command without output still succeeds.
		"-fs file:/// -test -e main.go": {0, ""},
	} {
		var stderr strings.Builder
		cmd := exec.Command("fs", strings.Fields(line)...)
		cmd.Stdout = full
		cmd.Stderr = &stderr
		err := cmd.Run()
		require.Equal(t, want.code, cmd.ProcessState.ExitCode(), "%s: %v", line, err)
		require.Equal(t, want.stderr, stderr.String(), line)
	}
}

func TestServerCommandFailsIfItsOutputIsLost(t *testing.T) {
	var stderr strings.Builder
	app := namenodecmd.New(nil)
	app.Stdout = openDevFull(t)
	app.Stderr = &stderr
	require.Equal(t, 1, app.Run(t.Context(), []string{"version"}))
	require.Equal(t, "namenode: write /dev/full: no space left on device\n", stderr.String())
}

// In "fs minicluster -- COMMAND", the child process inherits standard output directly instead of
// writing to a pipe.
func TestChildCommandInheritsStandardOutput(t *testing.T) {
	installTestBinaryOnPath(t)
	cmd := exec.Command("fs", "minicluster", "--temp", "--datanodes", "0", "--",
		"test", "-c", "/dev/stdout")
	cmd.Stdout = openDevFull(t)
	require.NoError(t, cmd.Run())
}
