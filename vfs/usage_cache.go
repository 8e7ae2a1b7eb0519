package vfs

import (
	"sync"
	"time"
)

// maxUsageWait is how long UsageCache waits for a disk.
const maxUsageWait = time.Second

// UsageCache serves callers that must not wait for a disk, such as heartbeats. The zero value is
// ready to use, and it is safe for concurrent use.
type UsageCache struct {
	mu      sync.Mutex
	last    Usage
	overdue int // the running queries that have exceeded maxUsageWait
}

// Get returns the result of query. If that takes more than a second, it returns the last successful
// result instead, as do all further calls until the query has returned.
func (c *UsageCache) Get(query func() (Usage, error)) (Usage, error) {
	c.mu.Lock()
	last, overdue := c.last, c.overdue
	c.mu.Unlock()
	if overdue > 0 {
		return last, nil
	}

	done := make(chan opResult[Usage], 1)
	isLate := false // guarded by c.mu
	go func() {
		usage, err := query()
		c.mu.Lock()
		defer c.mu.Unlock()
		if err == nil {
			c.last = usage
		}
		if isLate {
			c.overdue--
		}
		done <- opResult[Usage]{usage, err}
	}()

	timer := time.NewTimer(maxUsageWait)
	defer timer.Stop()
	select {
	case r := <-done:
		return r.value, r.err
	case <-timer.C:
	}

	// The query sends its result with c.mu held, so an empty channel means that it is still running.
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(done) == 0 {
		isLate = true
		c.overdue++
	}
	return c.last, nil
}
