package miniclustercmd

import (
	"context"
	"os"
	"os/exec"
	"strconv"
	"syscall"
)

// cancelOnParentExit returns a context that is canceled when the parent process exits.
func cancelOnParentExit(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, stop := context.WithCancel(ctx)
	parent, err := os.FindProcess(os.Getppid())
	if err != nil { // the parent has already exited
		stop()
		return ctx, stop
	}

	go func() { // this goroutine ends when the parent process exits
		_, _ = parent.Wait() // wait for the parent to exit; its status is irrelevant
		stop()
	}()
	return ctx, stop
}

// requestTermination kills p, because Windows has no equivalent of SIGTERM.
func requestTermination(p *os.Process) error { return p.Kill() }

func exitCode(s *os.ProcessState) int { return s.ExitCode() }

func newShellCommand(ctx context.Context, line string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "cmd")
	cmd.SysProcAttr = &syscall.SysProcAttr{CmdLine: `cmd /s /c "` + line + `"`}
	return cmd
}

// runProcessGroup runs cmd. If it is canceled, its descendants are killed with it.
func runProcessGroup(cmd *exec.Cmd) error {
	cmd.Cancel = func() error {
		return exec.Command("taskkill", "/f", "/t", "/pid", strconv.Itoa(cmd.Process.Pid)).Run()
	}
	return cmd.Run()
}
