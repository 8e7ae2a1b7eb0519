package miniclustercmd

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"redoubt/internal/commands/cli"
	"redoubt/internal/commands/program"
	"redoubt/internal/minicluster"
	"redoubt/internal/site"
)

// Exit codes for a command that could not be run, as in Unix shells.
const (
	exitNotExecutable = 126
	exitNotFound      = 127
)

// terminationGracePeriod is how long the child command has to exit after it is asked to terminate.
const terminationGracePeriod = 10 * time.Second

// runChildCommand runs the user's command against the cluster and returns its exit code.
func (o *options) runChildCommand(ctx context.Context, e *cli.Env, c *minicluster.Cluster) (int, error) {
	info, err := o.buildClusterInfo(c, 0)
	if err != nil {
		return 0, err
	}

	cmd := exec.CommandContext(ctx, resolveCommandPath(o.command[0]), o.command[1:]...)
	// Pass the unwrapped stdout and stderr, so that the child process can detect a terminal.
	cmd.Stdout = cli.UnfilteredWriter(program.UncheckedOutput(e.Stdout))
	cmd.Stderr = cli.UnfilteredWriter(e.Stderr)
	cmd.Stdin = e.Stdin
	cmd.Env = info.buildChildEnv()
	cmd.Cancel = func() error { return requestTermination(cmd.Process) }
	cmd.WaitDelay = terminationGracePeriod

	err = cmd.Run()
	var exit *exec.ExitError
	switch {
	case errors.As(err, &exit):
		return exitCode(exit.ProcessState), nil
	case errors.Is(err, exec.ErrNotFound), errors.Is(err, fs.ErrNotExist):
		return exitNotFound, err
	case cmd.ProcessState == nil && err != nil:
		return exitNotExecutable, err
	case ctx.Err() != nil:
		return exitCode(cmd.ProcessState), nil // the child exited cleanly when asked to terminate
	}
	return 0, err
}

// buildChildEnv returns the environment in which a command finds the cluster and this program.
func (d *clusterInfo) buildChildEnv() []string {
	env := append(
		os.Environ(),
		site.ConfDirEnv+"="+d.Conf,
		"REDOUBT_URI="+d.URI,
		"REDOUBT_HTTP="+d.HTTP,
		"PATH="+appendExecutableDirToPath(os.Getenv("PATH")),
	)
	return append(env, d.Env...)
}

// appendExecutableDirToPath appends this program's directory to a PATH value, so that a child
// process finds the fs program even if it is not installed. Existing entries take precedence.
func appendExecutableDirToPath(path string) string {
	self, err := os.Executable()
	if err != nil {
		return path
	}
	return path + string(filepath.ListSeparator) + filepath.Dir(self)
}

// resolveCommandPath returns the full path of a command that exists only in this program's
// directory, and any other name unchanged. exec.Command would not search the child's PATH for it.
func resolveCommandPath(name string) string {
	_, notFound := exec.LookPath(name)
	self, err := os.Executable()
	if notFound == nil || err != nil || filepath.Base(name) != name {
		return name
	}
	if path, err := exec.LookPath(filepath.Join(filepath.Dir(self), name)); err == nil {
		return path
	}
	return name
}
