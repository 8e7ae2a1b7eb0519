//go:build unix

package miniclustercmd

import (
	"context"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// parentPollInterval is how often to check whether the parent process has exited.
const parentPollInterval = 100 * time.Millisecond

// cancelOnParentExit returns a context that is canceled when the parent process exits. It polls,
// because Linux's PR_SET_PDEATHSIG fires as soon as the thread that started this process exits.
func cancelOnParentExit(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, stop := context.WithCancel(ctx)

	// Catch SIGPIPE, so that logging to a dead parent's pipe does not kill this process before
	// cleanup.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)

	parent := os.Getppid()
	go func() { // the goroutine exits when ctx is done
		tick := time.NewTicker(parentPollInterval)
		defer tick.Stop()
		for os.Getppid() == parent {
			select {
			case <-tick.C:
			case <-ctx.Done():
				return
			}
		}
		stop()
	}()
	return ctx, stop
}

func requestTermination(p *os.Process) error { return p.Signal(syscall.SIGTERM) }

// exitCode returns the exit code that a shell would report for a finished process.
func exitCode(state *os.ProcessState) int {
	if status, ok := state.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		return 128 + int(status.Signal())
	}
	return state.ExitCode()
}

func newShellCommand(ctx context.Context, line string) *exec.Cmd {
	return exec.CommandContext(ctx, "/bin/sh", "-c", line)
}

// runProcessGroup runs cmd, and then kills the processes that it has left behind.
func runProcessGroup(cmd *exec.Cmd) error {
	// In a session of its own, a command that opens the terminal fails instead of being stopped.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Cancel = func() error { return signalSession(cmd.Process.Pid, syscall.SIGTERM) }
	if err := cmd.Start(); err != nil {
		return err
	}

	err := cmd.Wait()
	_ = signalSession(cmd.Process.Pid, syscall.SIGKILL) // fails if none is left
	return err
}

// signalSession sends sig to each process group in a session, and returns the result for the
// leader's group. Programs such as timeout(1) and PySpark create groups of their own. Those are
// found only on systems that have /proc.
func signalSession(leader int, sig syscall.Signal) error {
	leaderErr := syscall.Kill(-leader, sig)
	isSignaled := map[int]bool{leader: true}

	entries, _ := os.ReadDir("/proc")
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		if session, err := unix.Getsid(pid); err != nil || session != leader {
			continue
		}

		if group, err := unix.Getpgid(pid); err == nil && !isSignaled[group] {
			isSignaled[group] = true
			_ = syscall.Kill(-group, sig) // fails if the group has just exited
		}
	}
	return leaderErr
}
