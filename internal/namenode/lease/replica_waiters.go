package lease

import (
	"slices"
	"sync"
	"sync/atomic"

	"redoubt/dfs"
)

// ReplicaWaiters wakes goroutines that wait for a replica of a block to be finalized. addBlock and
// complete race with the DataNode's incremental block report, which is often slightly late.
// Rejecting the call would make the client back off for hundreds of milliseconds.
type ReplicaWaiters struct {
	// count is the number of waiters. It lets NotifyFinalized, which runs for every replica under
	// the block manager's lock, return quickly if there are none.
	count atomic.Int32

	mu      sync.Mutex
	byBlock map[dfs.BlockID][]chan struct{}
}

// Subscribe signals ch whenever a replica of one of the blocks is finalized. ch must be buffered.
func (w *ReplicaWaiters) Subscribe(ch chan struct{}, blocks []dfs.Block) {
	w.count.Add(1)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.byBlock == nil {
		w.byBlock = map[dfs.BlockID][]chan struct{}{}
	}
	for _, b := range blocks {
		w.byBlock[b.ID] = append(w.byBlock[b.ID], ch)
	}
}

// Unsubscribe undoes Subscribe.
func (w *ReplicaWaiters) Unsubscribe(ch chan struct{}, blocks []dfs.Block) {
	w.count.Add(-1)
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, b := range blocks {
		list := slices.DeleteFunc(w.byBlock[b.ID], func(c chan struct{}) bool { return c == ch })
		if len(list) == 0 {
			delete(w.byBlock, b.ID)
		} else {
			w.byBlock[b.ID] = list
		}
	}
}

// NotifyFinalized wakes the goroutines that wait for a finalized replica of the block. It runs
// under the block manager's lock, so it must not block or call the block manager.
func (w *ReplicaWaiters) NotifyFinalized(id dfs.BlockID) {
	if w.count.Load() == 0 {
		return
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	for _, ch := range w.byBlock[id] {
		select {
		case ch <- struct{}{}:
		default:
		}
	}
}
