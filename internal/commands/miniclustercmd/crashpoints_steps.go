package miniclustercmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"time"

	"redoubt/internal/commands/cli"
	"redoubt/internal/minicluster"
	"redoubt/internal/minicluster/crashpoints"
	"redoubt/internal/plainjson"
)

func (c *crashPointsCommand) runSetup(ctx context.Context, cluster *minicluster.Cluster) error {
	if c.setup == "" {
		return nil
	}
	return runStep(newShellCommand(ctx, c.setup), cluster, cli.UnfilteredWriter(c.env.Stderr))
}

func (c *crashPointsCommand) runJob(ctx context.Context, cluster *minicluster.Cluster) error {
	cmd := exec.CommandContext(ctx, resolveCommandPath(c.job[0]), c.job[1:]...)
	cmd.Stdin = c.env.Stdin
	err := runStep(cmd, cluster, cli.UnfilteredWriter(c.env.Stderr))
	if err != nil && cmd.Process == nil && strings.Contains(c.job[0], " ") {
		return fmt.Errorf("%w\nTo run a shell command as the job, write: -- sh -c 'COMMAND'", err)
	}
	return err
}

// runCheck runs the check. If that fails, the error includes its output.
func (c *crashPointsCommand) runCheck(ctx context.Context, cluster *minicluster.Cluster) error {
	var output tailBuffer
	err := runStep(newShellCommand(ctx, c.check), cluster, &output)
	if text := strings.TrimRight(string(output), "\r\n"); err != nil && text != "" {
		return fmt.Errorf("%w\n%s", err, text)
	}
	return err
}

// stepGracePeriod is how long the processes of a step have to exit, and to close their output.
const stepGracePeriod = 2 * time.Second

// runStep runs a command against the cluster.
func runStep(cmd *exec.Cmd, cluster *minicluster.Cluster, output io.Writer) error {
	info, err := new(options).buildClusterInfo(cluster, 0)
	if err != nil {
		return err
	}
	cmd.Env = info.buildChildEnv()
	cmd.WaitDelay = stepGracePeriod

	// With a pipe of its own making, cmd would wait for background processes before they are killed.
	pipeReader, pipeWriter, err := os.Pipe()
	if err != nil {
		return err
	}
	cmd.Stdout, cmd.Stderr = pipeWriter, pipeWriter
	copied := make(chan struct{})
	go func() {
		defer close(copied)
		defer pipeReader.Close()
		_, _ = io.Copy(output, pipeReader) // the verdict does not depend on the output
	}()

	err = errors.Join(runProcessGroup(cmd), pipeWriter.Close())

	// A daemon that has left the session may keep the pipe open.
	giveUp := time.AfterFunc(stepGracePeriod, func() { _ = pipeReader.Close() })
	defer giveUp.Stop()
	<-copied
	return err
}

// tailBuffer keeps the last maxCheckOutput bytes that were written to it.
type tailBuffer []byte

const maxCheckOutput = 64 << 10

func (b *tailBuffer) Write(p []byte) (int, error) {
	all := append(*b, p...)
	*b = all[max(len(all)-maxCheckOutput, 0):]
	return len(p), nil
}

// useCallbacks lets the parent process run the steps. Each message is one line of JSON:
//
//	standard output                         standard input
//	{"step": "setup", "cluster": {...}}     "", or the reason why the step has failed
//	the same for "job" and each "check"
//	{"report": {...}, "text": "..."}, or {"error": "..."}
func (c *crashPointsCommand) useCallbacks() {
	responses := json.NewDecoder(c.env.Stdin)
	c.test.Setup = c.newCallback("setup", responses)
	c.test.Job = c.newCallback("job", responses)
	c.test.Check = c.newCallback("check", responses)
}

func (c *crashPointsCommand) newCallback(step string, responses *json.Decoder) crashpoints.Step {
	return func(ctx context.Context, cluster *minicluster.Cluster) error {
		info, err := new(options).buildClusterInfo(cluster, 0)
		if err == nil {
			err = plainjson.NewEncoder(c.env.Stdout).Encode(map[string]any{"step": step, "cluster": info})
		}

		var failure string
		if err == nil {
			done := make(chan error, 1)
			go func() { done <- responses.Decode(&failure) }()
			select {
			case err = <-done:
			case <-ctx.Done():
				err = fmt.Errorf("the %s is still running", step)
			}
		}

		switch {
		case err != nil:
			return fmt.Errorf("%w: %w", crashpoints.ErrCannotCheck, err)
		case failure != "":
			return errors.New(failure)
		}
		return nil
	}
}
