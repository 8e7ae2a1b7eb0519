package array

import (
	"context"
	"sync"
)

// backgroundTasks tracks the goroutines that Close stops and waits for: rebuilds, drains, and the
// handling of failed disks.
type backgroundTasks struct {
	ctx       context.Context // canceled by Close
	cancel    context.CancelFunc
	wg        sync.WaitGroup
	isEnabled bool // Open has assembled the array; guarded by Array.mu
}

func (a *Array) enableBackgroundTasks() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.background.isEnabled = true
}

// stopBackgroundTasks cancels the running tasks and waits for them. No task starts afterwards.
func (a *Array) stopBackgroundTasks() {
	a.mu.Lock()
	a.background.cancel()
	a.mu.Unlock()
	a.background.wg.Wait()
}

// isOpenLocked reports whether Open has assembled the array, and Close has not been called. The
// caller must hold Array.mu.
func (a *Array) isOpenLocked() bool {
	return a.background.isEnabled && a.background.ctx.Err() == nil
}

// runInBackground runs f on a goroutine that Close waits for. It does nothing unless the array is
// open.
func (a *Array) runInBackground(f func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.runInBackgroundLocked(f)
}

// runInBackgroundLocked is like runInBackground for a caller that holds Array.mu.
func (a *Array) runInBackgroundLocked(f func()) {
	if a.isOpenLocked() {
		a.background.wg.Go(f)
	}
}
