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

	Setup  result.TasksSetup
	Groups []result.ProcessGroupKind // kinds of process groups to compare; nil means all
	Faults []result.TaskFault        // faults to inject; nil means all
	// OnJobStart, if not nil, is called before each job.
	OnJobStart func(group result.ProcessGroupKind, fault result.TaskFault)
}

// Defaults returns a benchmark setup that takes about 30 s and does not overload a two-CPU host.
func Defaults() result.TasksSetup {
	return result.TasksSetup{
		Nodes:       5,
		Blocks:      12,
		BlockBytes:  512 << 10,
		LinkRate:    5e6,
		LinkLatency: 0.0002,
		Seed:        1,
	}
}

// Validate returns an error that lists every invalid field.
func (c *Config) Validate() error {
	var errs []error
	need := func(ok bool, format string, args ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf("tasks: "+format, args...))
		}
	}

	setup := &c.Setup
	need(setup.Nodes >= 3 && setup.Nodes <= 50, "a group of %d nodes: want 3 to 50", setup.Nodes)
	minBlocks := (8*setup.Nodes - 6) / 3 // enough blocks to keep a worker busy until its injected crash
	need(setup.Blocks >= minBlocks && setup.Blocks <= 10_000,
		"%d blocks for %d nodes: want %d to 10000", setup.Blocks, setup.Nodes, minBlocks)
	wholeChunks := setup.BlockBytes%dfs.BytesPerChecksum == 0
	need(setup.BlockBytes >= dfs.BytesPerChecksum && setup.BlockBytes <= 1<<30 && wholeChunks,
		"a block of %d bytes: want up to 1 GiB, in multiples of %d", setup.BlockBytes, dfs.BytesPerChecksum)
	need(setup.LinkRate >= 1000, "links of %.0f bytes/s: want 1000 or more", setup.LinkRate)
	need(setup.LinkLatency >= 0 && setup.LinkLatency <= 10,
		"a latency of %v s: want 0 to 10", setup.LinkLatency)

	for _, group := range c.Groups {
		need(slices.Contains(result.ProcessGroupKinds(), group),
			"unknown group %q: want %v", group, result.ProcessGroupKinds())
	}
	for _, fault := range c.Faults {
		need(slices.Contains(result.TaskFaults(), fault),
			"unknown fault %q: want %v", fault, result.TaskFaults())
	}

	hasCoordinator := func(group result.ProcessGroupKind) bool { return !group.IsFlat() }
	hierarchical := len(c.Groups) == 0 || slices.ContainsFunc(c.Groups, hasCoordinator)
	onlyCoordinatorCrash := slices.Equal(c.Faults, []result.TaskFault{result.CoordinatorCrash})
	need(hierarchical || !onlyCoordinatorCrash, "a flat group has no coordinator that could crash")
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

	results := &result.Tasks{Begun: time.Now(), Setup: cfg.Setup}
	wantChecksums, err := cfg.writeInputFiles(ctx)
	if err != nil {
		return nil, fmt.Errorf("tasks: writing the blocks: %w", err)
	}

	for _, fault := range cfg.Faults {
		for _, group := range cfg.Groups {
			if group.IsFlat() && fault == result.CoordinatorCrash {
				continue // flat groups have no coordinator
			}
			if cfg.OnJobStart != nil {
				cfg.OnJobStart(group, fault)
			}
			finished, err := cfg.runJob(ctx, group, fault, wantChecksums)
			if ctx.Err() != nil {
				results.Interrupted = true
				return results, ctx.Err()
			}
			if err != nil {
				return nil, fmt.Errorf("tasks: %s, %s: %w", group.Title(), fault.Title(), err)
			}
			results.Jobs = append(results.Jobs, *finished)
		}
	}

	results.Seconds = time.Since(results.Begun).Seconds()
	return results, nil
}

// writeInputFiles writes the job's input and returns the correct checksum of each block.
func (c *Config) writeInputFiles(ctx context.Context) (checksums []uint32, err error) {
	hdfs, err := client.Open(client.Config{NameNodes: c.NameNodes, User: c.User, Dial: c.Dial})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, hdfs.Close()) }()

	rng := rand.New(rand.NewPCG(c.Setup.Seed, 0))
	data := make([]byte, c.Setup.BlockBytes)
	for block := range c.Setup.Blocks {
		for i := range data {
			data[i] = byte(rng.Uint32())
		}
		checksums = append(checksums, crc32.Checksum(data, protocol.Castagnoli))

		opt := client.CreateOptions{BlockSize: c.Setup.BlockBytes, Overwrite: true}
		w, err := hdfs.Create(ctx, blockPath(block), opt)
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

// runJob runs the job on a process group under a fault, and checks it against the true checksums.
func (c *Config) runJob(ctx context.Context, group result.ProcessGroupKind, fault result.TaskFault,
	wantChecksums []uint32) (*result.Job, error) {
	j, err := newJob(ctx, c, group, fault)
	if err != nil {
		return nil, err
	}

	work := j.runWithCoordinator
	if group.IsFlat() {
		work = j.runWithoutCoordinator
	}
	checksums := work(ctx)
	finished := &result.Job{Group: group, Fault: fault, Seconds: time.Since(j.begun).Seconds()}
	j.close()

	for block, want := range wantChecksums {
		switch got, ok := checksums[block]; {
		case !ok:
			finished.Missing++
		case got == want:
			finished.Right++
		default:
			finished.Wrong++
		}
	}

	finished.Events = j.events
	for _, attempted := range j.attempts {
		finished.Work += float64(attempted.Bytes) / float64(c.Setup.BlockBytes*int64(c.Setup.Blocks))
		if attempted.Outcome == result.Used && attempted.sum != wantChecksums[attempted.Block] {
			attempted.Outcome = result.Wrong
		}
		finished.Attempts = append(finished.Attempts, attempted.Attempt)
	}
	finished.MarkRedundantAttempts()
	return finished, nil
}
