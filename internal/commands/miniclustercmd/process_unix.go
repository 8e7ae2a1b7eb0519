//go:build unix

package miniclustercmd

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"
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
func exitCode(s *os.ProcessState) int {
	if w, ok := s.Sys().(syscall.WaitStatus); ok && w.Signaled() {
		return 128 + int(w.Signal())
	}
	return s.ExitCode()
}
