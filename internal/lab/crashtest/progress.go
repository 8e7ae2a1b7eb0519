package crashtest

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"redoubt/internal/backoff"
	"redoubt/internal/commands/cli"
)

const redrawInterval = 200 * time.Millisecond

// progress displays the status of a running crash test. On a terminal it redraws one line.
// Elsewhere it prints a line after each round of faults.
type progress struct {
	w        io.Writer
	duration time.Duration
	stop     func() // ends the redrawing; nil if w is not a terminal

	mu      sync.Mutex
	history *history // nil until the workload starts
	status  string
}

func startProgress(w io.Writer, duration time.Duration) *progress {
	p := &progress{w: w, duration: duration}
	if cli.TerminalWidth(w) == 0 {
		return p
	}

	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		terminal := cli.UnfilteredWriter(w)
		for backoff.Sleep(ctx, redrawInterval) == nil {
			line := p.formatLine()
			// Some terminals wrap when the last column is written.
			fmt.Fprintf(terminal, "\r%s\x1b[K", line[:min(len(line), cli.TerminalWidth(w)-1)])
		}
		fmt.Fprint(terminal, "\r\x1b[K")
	})

	p.stop = func() {
		cancel()
		wg.Wait()
	}
	return p
}

// close stops updating the progress line and erases it from the terminal.
func (p *progress) close() {
	if p.stop != nil {
		p.stop()
	}
}

// showStatsFrom makes the progress line show the elapsed time and the operation counts of hist.
func (p *progress) showStatsFrom(hist *history) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.history = hist
}

func (p *progress) setStatus(status string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.status = status
}

func (p *progress) formatLine() string {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.history == nil {
		return p.status
	}
	ops := p.history.countOps()
	return fmt.Sprintf("%s/%s  %d ok  %d failed  %s",
		formatClock(p.history.now()), formatClock(p.duration), ops.acked, ops.failed, p.status)
}

func (p *progress) reportRound(r *round) {
	if p.stop == nil {
		fmt.Fprintf(p.w, "%s  %s; %s\n", formatClock(r.begun), r.describeFaults(), r.describeRecovery())
	}
}
