package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"redoubt/internal/backoff"
	"redoubt/internal/commands/bench/cputime"
)

const (
	bystander = "bob"
	// The pauses between the bystander's reads, and between its changes.
	readPause   = 10 * time.Millisecond
	changePause = 50 * time.Millisecond
)

// latencies collects durations. It is safe for concurrent use.
type latencies struct {
	mu   sync.Mutex
	list []time.Duration
}

func (l *latencies) add(d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.list = append(l.list, d)
}

// take returns statistics in milliseconds, and starts over.
func (l *latencies) take() (mean, p99, longest float64) {
	l.mu.Lock()
	list := l.list
	l.list = nil
	l.mu.Unlock()
	if len(list) == 0 {
		return 0, 0, 0
	}
	slices.Sort(list)
	var sum time.Duration
	for _, d := range list {
		sum += d
	}
	return sum.Seconds() * 1e3 / float64(len(list)), list[len(list)*99/100].Seconds() * 1e3, list[len(list)-1].Seconds() * 1e3
}

// measurement is a step in progress.
type measurement struct {
	*cluster
	name  string
	begun time.Time
	cpu   []time.Duration // of each NameNode when the step began
	line  strings.Builder
}

// record stores a figure of the step under the key STEP.FIGURE.
func (m *measurement) record(figure string, value float64) {
	m.figures[m.name+"."+figure] = value
	fmt.Fprintf(&m.line, " %s=%.4g", figure, value)
}

// usedCPU returns the seconds of CPU time that NameNode i has used in this step.
func (m *measurement) usedCPU(i int) float64 {
	now, _ := cputime.Process(m.servers[i].Pid()) // an exit fails the step anyway
	return (now - m.cpu[i]).Seconds()
}

// recordCPUPer records the active NameNode's CPU time per unit of work, in microseconds.
func (m *measurement) recordCPUPer(unit string, count int) {
	m.record("us_per_"+unit, m.usedCPU(0)*1e6/float64(count))
}

// residentBytes returns the resident memory of the active NameNode.
func (c *cluster) residentBytes() (bytes float64) {
	status, _ := os.ReadFile(fmt.Sprint("/proc/", c.servers[0].Pid(), "/status")) // an exit fails the step anyway
	_, rest, _ := strings.Cut(string(status), "VmRSS:")
	_, _ = fmt.Sscan(rest, &bytes)
	return bytes * 1024
}

// measure runs a step while the bystander calls stat and changes a directory's times.
func (c *cluster) measure(ctx context.Context, s step) error {
	m := &measurement{cluster: c, name: s.name, begun: time.Now()}
	for _, p := range c.servers {
		used, err := cputime.Process(p.Pid())
		if err != nil {
			return err
		}
		m.cpu = append(m.cpu, used)
	}
	if c.profiles != "" {
		c.tasks.Go(func() { c.saveProfile(ctx, s.name) })
	}
	c.heartbeats.take()
	var reads, changes latencies
	err := runBeside(ctx, func() error { return s.run(m, ctx) },
		repeat(readPause, &reads, func(int) error {
			_, err := c.bob.Stat(ctx, "/")
			return err
		}),
		repeat(changePause, &changes, func(i int) error {
			if s.name == restartStep.name {
				return nil // safe mode is on
			}
			return c.bob.SetTimes(ctx, "/"+bystander, int64(i+1), -1)
		}))
	if err != nil {
		return fmt.Errorf("%s: %w", s.name, err)
	}
	m.record("seconds", time.Since(m.begun).Seconds())
	m.record("cpu", m.usedCPU(0))
	mean, p99, longest := reads.take()
	m.record("read_mean", mean)
	m.record("read_p99", p99)
	m.record("read_max", longest)
	mean, p99, _ = changes.take()
	m.record("change_mean", mean)
	m.record("change_p99", p99)
	_, p99, _ = c.heartbeats.take()
	m.record("heartbeat_p99", p99)
	fmt.Printf("  %-17s%s\n", s.name, &m.line)
	return nil
}

// repeat returns a function that calls call until its context is done. It adds the calls' durations
// to times, unless that is nil.
func repeat(pause time.Duration, times *latencies, call func(i int) error) func(context.Context) error {
	return func(ctx context.Context) error {
		for i := 0; backoff.Sleep(ctx, pause) == nil && ctx.Err() == nil; i++ {
			begun := time.Now()
			if err := call(i); err != nil {
				return err
			}
			if times != nil {
				times.add(time.Since(begun))
			}
		}
		return nil
	}
}

// runBeside runs work, and the background functions until work has returned.
func runBeside(ctx context.Context, work func() error, background ...func(context.Context) error) error {
	ctx, stop := context.WithCancel(ctx)
	var g errgroup.Group
	for _, run := range background {
		g.Go(func() error { return run(ctx) })
	}
	g.Go(func() error {
		defer stop()
		return work()
	})
	return g.Wait()
}

// forEach calls fn for each number below n, on a limited number of goroutines.
func forEach(n, goroutines int, fn func(i int) error) error {
	var g errgroup.Group
	g.SetLimit(goroutines)
	for i := range n {
		g.Go(func() error { return fn(i) })
	}
	return g.Wait()
}

// fetchPage returns a page of the active NameNode's HTTP server.
func (c *cluster) fetchPage(ctx context.Context, path string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+c.NameNodes[0].HTTPAddr+path, nil)
	if err != nil {
		return nil, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s", req.URL, resp.Status)
	}
	return io.ReadAll(resp.Body)
}

// saveProfile saves a CPU profile of the active NameNode's next seconds. It only warns of failures.
func (c *cluster) saveProfile(ctx context.Context, name string) {
	data, err := c.fetchPage(ctx, "/debug/pprof/profile?seconds=5")
	if err == nil {
		err = os.WriteFile(filepath.Join(c.profiles, name+".pprof"), data, 0o600)
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "no profile of %s: %v\n", name, err)
	}
}
