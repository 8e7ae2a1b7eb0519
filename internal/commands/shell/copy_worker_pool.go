package shell

import (
	"context"
	"sync"

	"redoubt/internal/commands/cli"
)

// poolSize is the number of concurrent copies and the number that may be queued.
type poolSize struct{ workers, queue int }

// copyPool runs copies concurrently but makes them appear sequential: errors are reported in
// submission order, and a directory gets its attributes only after all its descendants are copied.
type copyPool struct {
	fail          func(error)
	stop          context.CancelFunc // cancels the command's context
	ready         chan *copyTask     // tasks waiting for a worker
	ordered       chan *copyTask     // all tasks in submission order
	transferSlots chan struct{}      // semaphore for copies that are transferring data
	wg            sync.WaitGroup
	fatal         error // usage error that stopped the command; valid once the pool is closed
}

// copyTask is a task for a copyPool: a file copy, or an action to run after all earlier tasks.
type copyTask struct {
	do     func() error
	result chan error // receives the copy's error; nil if the task is not a copy
}

// workersPerCopyThread is the number of copy goroutines for each thread that the -t option
// requests. More than one helps with small files, whose copies mostly wait for file creation and
// disk syncs.
const workersPerCopyThread = 3

// newCopyPool starts the copy workers. Their errors go to the fail callback, one at a time.
func newCopyPool(size poolSize, stop context.CancelFunc, fail func(error)) *copyPool {
	c := &copyPool{fail: fail, stop: stop, ready: make(chan *copyTask, size.queue), ordered: make(chan *copyTask, size.queue+workersPerCopyThread*size.workers),
		transferSlots: make(chan struct{}, size.workers)}
	for range workersPerCopyThread * size.workers {
		c.wg.Go(func() {
			for t := range c.ready {
				t.result <- t.do()
			}
		})
	}
	c.wg.Go(c.collectResults)
	return c
}

// collectResults waits for copies, runs deferred actions and reports errors, in submission order.
func (c *copyPool) collectResults() {
	for t := range c.ordered {
		var err error
		if t.result != nil {
			err = <-t.result
		} else {
			err = t.do()
		}
		switch {
		case err == nil || c.fatal != nil:
		case cli.IsUsageError(err):
			c.fatal = err
			c.stop()
		default:
			c.fail(err)
		}
	}
}

// submit queues a copy for a worker.
func (c *copyPool) submit(do func() error) {
	t := &copyTask{do: do, result: make(chan error, 1)}
	c.ordered <- t
	c.ready <- t
}

// runAfterQueuedCopies schedules an action to run once all earlier copies have finished.
func (c *copyPool) runAfterQueuedCopies(do func() error) { c.ordered <- &copyTask{do: do} }

// runWithinConcurrencyLimit runs the callback once the pool allows another concurrent data
// transfer. A nil pool has no limit.
func (c *copyPool) runWithinConcurrencyLimit(do func() error) error {
	if c == nil {
		return do()
	}
	c.transferSlots <- struct{}{}
	defer func() { <-c.transferSlots }()
	return do()
}

// close waits for all tasks and returns the usage error that stopped the command, if any.
func (c *copyPool) close() error {
	close(c.ready)
	close(c.ordered)
	c.wg.Wait()
	return c.fatal
}
