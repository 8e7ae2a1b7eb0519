package tasks

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"net"
	"slices"
	"time"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/lab/redundancy/result"
	"redoubt/internal/protocol"
)

// Config selects the process groups and faults to compare, and the cluster to use.
type Config struct {
	NameNodes []string // addresses of the cluster that stores the input
	User      string
	// Dial and Listen provide the network under the emulated links. The default is local TCP.
	Dial   func(ctx context.Context, addr string) (net.Conn, error)
	Listen func(ctx context.Context) (net.Listener, error)

	Setup      result.TasksSetup
	Groups     []result.ProcessGroupKind                           // kinds of process groups to compare; nil means all
	Faults     []result.TaskFault                                  // faults to inject; nil means all
	OnJobStart func(g result.ProcessGroupKind, m result.TaskFault) // optional hook called before each job
}

// Defaults returns a benchmark setup that takes about 30 s and does not overload a two-CPU host.
func Defaults() result.TasksSetup {
	return result.TasksSetup{Nodes: 5, Blocks: 12, BlockBytes: 512 << 10, LinkRate: 5e6, LinkLatency: 0.0002, Seed: 1}
}

// Validate returns an error that lists every invalid field.
func (c *Config) Validate() error {
	var errs []error
	need := func(ok bool, format string, args ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf("tasks: "+format, args...))
		}
	}
	s := &c.Setup
	need(s.Nodes >= 3 && s.Nodes <= 50, "a group of %d nodes: want 3 to 50", s.Nodes)
	least := (8*s.Nodes - 6) / 3 // enough blocks to keep a worker busy until its injected crash
	need(s.Blocks >= least && s.Blocks <= 10_000, "%d blocks for %d nodes: want %d to 10000", s.Blocks, s.Nodes, least)
	need(s.BlockBytes >= dfs.BytesPerChecksum && s.BlockBytes <= 1<<30 && s.BlockBytes%dfs.BytesPerChecksum == 0,
		"a block of %d bytes: want up to 1 GiB, in multiples of %d", s.BlockBytes, dfs.BytesPerChecksum)
	need(s.LinkRate >= 1000, "links of %.0f bytes/s: want 1000 or more", s.LinkRate)
	need(s.LinkLatency >= 0 && s.LinkLatency <= 10, "a latency of %v s: want 0 to 10", s.LinkLatency)
	for _, g := range c.Groups {
		need(slices.Contains(result.ProcessGroupKinds(), g), "unknown group %q: want %v", g, result.ProcessGroupKinds())
	}
	for _, m := range c.Faults {
		need(slices.Contains(result.TaskFaults(), m), "unknown fault %q: want %v", m, result.TaskFaults())
	}
	hierarchical := len(c.Groups) == 0 || slices.ContainsFunc(c.Groups, func(g result.ProcessGroupKind) bool { return !g.IsFlat() })
	need(hierarchical || !slices.Equal(c.Faults, []result.TaskFault{result.CoordinatorCrash}), "a flat group has no coordinator that could crash")
	return errors.Join(errs...)
}

// blockPath returns the path of a block's file. One file per block keeps location lookups small.
func blockPath(block int) string { return fmt.Sprintf("/tasks/%05d", block) }

// Run writes the input files and runs the checksum job for each kind of process group under each
// fault. If ctx is canceled, it returns the finished jobs along with the error.
func Run(ctx context.Context, cfg Config) (*result.Tasks, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if len(cfg.Groups) == 0 {
		cfg.Groups = result.ProcessGroupKinds()
	}
	if len(cfg.Faults) == 0 {
		cfg.Faults = result.TaskFaults()
	}
	r := &result.Tasks{Begun: time.Now(), Setup: cfg.Setup}
	truth, err := cfg.writeInputFiles(ctx)
	if err != nil {
		return nil, fmt.Errorf("tasks: writing the blocks: %w", err)
	}
	for _, m := range cfg.Faults {
		for _, g := range cfg.Groups {
			if g.IsFlat() && m == result.CoordinatorCrash {
				continue // flat groups have no coordinator
			}
			if cfg.OnJobStart != nil {
				cfg.OnJobStart(g, m)
			}
			done, err := cfg.runJob(ctx, g, m, truth)
			if ctx.Err() != nil {
				r.Interrupted = true
				return r, ctx.Err()
			}
			if err != nil {
				return nil, fmt.Errorf("tasks: %s, %s: %w", g.Title(), m.Title(), err)
			}
			r.Jobs = append(r.Jobs, *done)
		}
	}
	r.Seconds = time.Since(r.Begun).Seconds()
	return r, nil
}

// writeInputFiles writes the job's input and returns the correct checksum of each block.
func (c *Config) writeInputFiles(ctx context.Context) (checksums []uint32, err error) {
	cl, err := client.Open(client.Config{NameNodes: c.NameNodes, User: c.User, Dial: c.Dial})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, cl.Close()) }()
	src := rand.New(rand.NewPCG(c.Setup.Seed, 0))
	data := make([]byte, c.Setup.BlockBytes)
	for block := range c.Setup.Blocks {
		for i := range data {
			data[i] = byte(src.Uint32())
		}
		checksums = append(checksums, crc32.Checksum(data, protocol.Castagnoli))
		w, err := cl.Create(ctx, blockPath(block), client.CreateOptions{BlockSize: c.Setup.BlockBytes, Overwrite: true})
		if err != nil {
			return nil, err
		}
		if _, err := w.Write(data); err != nil {
			return nil, errors.Join(err, w.Abort())
		}
		if err := w.Close(); err != nil {
			return nil, err
		}
	}
	return checksums, nil
}

// runJob runs the job on process group g under fault m, and checks it against the true checksums.
func (c *Config) runJob(ctx context.Context, g result.ProcessGroupKind, m result.TaskFault, wantChecksums []uint32) (*result.Job, error) {
	j, err := newJob(ctx, c, g, m)
	if err != nil {
		return nil, err
	}
	work := j.runWithCoordinator
	if g.IsFlat() {
		work = j.runWithoutCoordinator
	}
	checksums := work(ctx)
	r := &result.Job{Group: g, Fault: m, Seconds: time.Since(j.begun).Seconds()}
	j.close()
	for block, want := range wantChecksums {
		switch got, ok := checksums[block]; {
		case !ok:
			r.Missing++
		case got == want:
			r.Right++
		default:
			r.Wrong++
		}
	}
	r.Events = j.events
	for _, a := range j.attempts {
		r.Work += float64(a.Bytes) / float64(c.Setup.BlockBytes*int64(c.Setup.Blocks))
		if a.Outcome == result.Used && a.sum != wantChecksums[a.Block] {
			a.Outcome = result.Wrong
		}
		r.Attempts = append(r.Attempts, a.Attempt)
	}
	r.MarkRedundantAttempts()
	return r, nil
}
