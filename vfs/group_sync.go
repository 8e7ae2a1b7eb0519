package vfs

import (
	"cmp"
	"sync"
	"sync/atomic"
)

// SyncGroup lets concurrent callers share syncs (group commit). A caller that arrives during a sync
// waits for the next one, because the running one may miss its data. The zero value is ready to
// use.
//
//	sync       |------- 1 -------|------- 2 -------|
//	callers    A    B  C  D       E
//	           by 1 B, C and D by 2                 E by 3
type SyncGroup struct {
	mu   sync.Mutex
	next *SharedSync // the next sync, which has not started yet
	last *SharedSync // the most recently started sync
}

// SharedSync is one disk sync whose result several concurrent callers share (group commit).
type SharedSync struct {
	group   *SyncGroup
	prev    *SharedSync
	started atomic.Bool
	done    chan struct{} // closed when the sync has finished and err holds its result
	err     error
}

// Join registers the caller for the next sync, and returns that sync to wait on.
func (g *SyncGroup) Join() *SharedSync {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.next == nil {
		g.next = &SharedSync{group: g, prev: g.last, done: make(chan struct{})}
	}
	return g.next
}

// Wait waits for the shared sync and returns its error. The first waiter performs the sync.
func (s *SharedSync) Wait(sync func() error) error {
	if !s.started.CompareAndSwap(false, true) {
		<-s.done
		return s.err
	}

	if s.prev != nil {
		<-s.prev.done // wait for the previous sync, ignoring its error
		s.prev = nil
	}

	// From here on, callers must join a new sync, since this one may miss their data.
	s.group.mu.Lock()
	s.group.next, s.group.last = nil, s
	s.group.mu.Unlock()

	s.err = sync()
	close(s.done)
	return s.err
}

// filesPerSyncer is how many files one goroutine of SyncFiles syncs.
const filesPerSyncer = 16

// SyncFiles makes files durable, like calling Sync on each, and returns the first error. It starts
// the write-back of all of them first and syncs many concurrently, so that they share the commits
// of the file system's journal and the flushes of the disk's cache.
//
// A single syncfs would be cheaper, but it also waits for the data of every other program.
func SyncFiles(files ...File) error {
	for _, f := range files {
		_ = FlushHint(f, 0, 0) // Sync reports the errors
	}

	errs := make([]error, len(files))
	syncFrom := func(first int) {
		for i := first; i < min(first+filesPerSyncer, len(files)); i++ {
			errs[i] = files[i].Sync()
		}
	}

	var others sync.WaitGroup
	for first := filesPerSyncer; first < len(files); first += filesPerSyncer {
		others.Go(func() { syncFrom(first) })
	}
	syncFrom(0)
	others.Wait()
	return cmp.Or(errs...)
}

// Barrier is like f.Sync, for a caller that goes on to sync another file or a directory of the same
// file system. The contents of f are durable once that sync has succeeded, and no later change
// becomes durable before them. A file system with an ordered log can thus commit both in one batch;
// its files have a method Barrier. Any other file is synced.
func Barrier(f File) error {
	if b, ok := f.(interface{ Barrier() error }); ok {
		return b.Barrier()
	}
	return f.Sync()
}
