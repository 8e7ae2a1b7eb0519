package shell

import (
	"context"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/semaphore"

	"redoubt/dfs"
	"redoubt/internal/commands/cli"
	"redoubt/internal/wire/hdfsrpc"
)

// poolSize holds a copy command's thread count (-t), which is 0 by default, and queue size (-q).
type poolSize struct{ threads, queue int }

// A running task occupies some of the pool's slots: one, and another for each bytesPerSlot of its
// file. Copies of small files mostly wait for round trips and syncs, so many of them run at once.
const (
	bytesPerSlot   = 1 << 20
	defaultSlots   = 32
	slotsPerThread = 3 // with -t; no file then takes more than the slots of one thread

	// largeFileSize is the size from which a file is copied alone, unless -t is given. Such a file
	// keeps a disk busy, and a second one would make it seek.
	largeFileSize = 16 << 20
)

// countSlots returns the number of slots in a pool of this size.
func (s poolSize) countSlots() int64 {
	if s.threads == 0 {
		return defaultSlots
	}
	return slotsPerThread * int64(s.threads)
}

// countSlotsForFile returns the number of slots that the copy of a file occupies.
func (s poolSize) countSlotsForFile(length int64) int64 {
	switch {
	case s.threads > 0:
		return min(1+length/bytesPerSlot, slotsPerThread)
	case length >= largeFileSize:
		return defaultSlots
	}
	return 1 + length/bytesPerSlot
}

// copyPool runs tasks concurrently, and reports their errors in the order of submission. Only one
// goroutine may call submit, drain and close.
type copyPool struct {
	fail       func(error)
	stop       context.CancelFunc // cancels the tasks' context
	results    chan chan error    // one for each unreported task, in order
	unreported sync.WaitGroup
	fatal      error // usage error that stopped the command; valid once the pool is drained

	slots     *semaphore.Weighted
	slotCount int64
	minSlots  atomic.Int64 // the least that a task occupies; see runInSlots
}

// newCopyPool returns a pool whose errors go to fail, one at a time. A usage error calls stop
// instead, and suppresses all later errors.
func newCopyPool(size poolSize, stop context.CancelFunc, fail func(error)) *copyPool {
	slotCount := size.countSlots()
	pool := &copyPool{
		fail:      fail,
		stop:      stop,
		results:   make(chan chan error, size.queue+int(slotCount)),
		slots:     semaphore.NewWeighted(slotCount),
		slotCount: slotCount,
	}
	go pool.reportErrors()
	return pool
}

func (p *copyPool) reportErrors() {
	for result := range p.results {
		switch err := <-result; {
		case err == nil || p.fatal != nil:
		case cli.IsUsageError(err):
			p.fatal = err
			p.stop()
		default:
			p.fail(err)
		}
		p.unreported.Done()
	}
}

// submit starts a task once the queue has room. The task may wait for earlier ones, and must do
// its I/O in runInSlots.
func (p *copyPool) submit(task func() error) {
	result := make(chan error, 1)
	p.unreported.Add(1)
	p.results <- result
	go func() { result <- task() }()
}

// runInSlots calls do while it occupies at least the given number of slots.
//
// HDFS reserves a whole block for each open file, so concurrent copies can exceed a quota or the
// free space although all files fit. If do fails for that reason, runInSlots halves the pool's
// concurrency and calls it again, until it succeeds or has run alone.
func (p *copyPool) runInSlots(ctx context.Context, slots int64, do func() error) error {
	for {
		if err := p.slots.Acquire(ctx, slots); err != nil {
			return err
		}
		if least := p.minSlots.Load(); slots < least {
			p.slots.Release(slots)
			slots = least
			continue
		}

		err := do()
		retry := slots < p.slotCount && isOutOfRoom(err)
		if retry {
			p.minSlots.Store(max(p.minSlots.Load(), min(2*slots, p.slotCount)))
		}
		p.slots.Release(slots)
		if !retry {
			return err
		}
	}
}

// isOutOfRoom reports whether err may be caused by the reserved blocks or the temporary names of
// other copies.
func isOutOfRoom(err error) bool {
	for _, kind := range []dfs.Kind{
		dfs.DSQuotaExceeded, dfs.TypeQuotaExceeded, dfs.NSQuotaExceeded, dfs.DirectoryTooFull, dfs.NoSpace,
	} {
		if dfs.Is(err, kind) {
			return true
		}
	}
	return hdfsrpc.IsPlacementError(err)
}

// drain waits until all submitted tasks have finished and their errors have been reported.
func (p *copyPool) drain() { p.unreported.Wait() }

// close drains the pool, and returns the usage error that stopped the command, if any.
func (p *copyPool) close() error {
	p.drain()
	close(p.results)
	return p.fatal
}
