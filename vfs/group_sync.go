package vfs

import (
	"sync"
	"sync/atomic"
	"time"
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

// Busy reports whether a sync is running or pending.
func (g *SyncGroup) Busy() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.last == nil {
		return g.next != nil
	}
	select {
	case <-g.last.done:
		return g.next != nil
	default:
		return true
	}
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
	s.group.mu.Lock()
	s.group.next, s.group.last = nil, s
	s.group.mu.Unlock()
	s.err = sync()
	close(s.done)
	return s.err
}

const (
	// deviceSyncThreshold is how many files and directories must be waiting for a sync before one
	// whole-device sync (syncfs) replaces their individual syncs.
	deviceSyncThreshold = 8
	// slowDeviceSync is the duration above which a whole-device sync counts as slow, for example
	// because of other programs' dirty data. After a slow one, files are synced individually for
	// deviceSyncBackoffFactor times its duration.
	slowDeviceSync          = 300 * time.Millisecond
	deviceSyncBackoffFactor = 10
)

var clockBase = time.Now()

// deviceSyncer coordinates the whole-device syncs of one disk.
type deviceSyncer struct {
	SyncGroup
	threshold    int64        // number of waiters that triggers a whole-device sync; 0 is never
	waiting      atomic.Int64 // files and directories waiting for a sync
	backoffUntil atomic.Int64 // when whole-device syncs may resume, in ns since clockBase
}

// beginSync returns a function that makes a file or directory durable, normally by calling
// syncFile. If many syncs are waiting, it instead shares one call of syncDevice with them, and then
// calls checkWriteErrors for this file.
func (d *deviceSyncer) beginSync(syncFile, syncDevice, checkWriteErrors func() error) (wait func() error) {
	many, backoffUntil := d.waiting.Add(1) >= d.threshold || d.Busy(), d.backoffUntil.Load()
	if !many || d.threshold == 0 || backoffUntil != 0 && int64(time.Since(clockBase)) < backoffUntil {
		return func() error {
			defer d.waiting.Add(-1)
			return syncFile()
		}
	}
	shared := d.Join()
	return func() error {
		defer d.waiting.Add(-1)
		err := shared.Wait(syncDevice)
		if err == nil && checkWriteErrors != nil {
			err = checkWriteErrors()
		}
		return err
	}
}

// syncAndBackOffIfSlow syncs the device, and suspends whole-device syncs if that was slow.
func (d *deviceSyncer) syncAndBackOffIfSlow(sync func() error) error {
	begun := time.Now()
	err := sync()
	if took := time.Since(begun); took > slowDeviceSync {
		d.backoffUntil.Store(int64(time.Since(clockBase) + deviceSyncBackoffFactor*took))
	}
	return err
}

// GroupSyncer is a File that can share a sync with other files synced at about the same time.
type GroupSyncer interface {
	// BeginSync requests a sync of the file, possibly shared with other files. The caller must call
	// wait, which blocks until the file is durable.
	BeginSync() (wait func() error)
}

// SyncFiles makes files durable, like calling Sync on each. If many files on one disk are waiting,
// it syncs the whole disk once instead, which saves flushing the disk's cache for each file.
func SyncFiles(files ...File) (err error) {
	waits := make([]func() error, len(files))
	for i, f := range files {
		waits[i] = f.Sync
		if g, ok := f.(GroupSyncer); ok {
			waits[i] = g.BeginSync()
		}
	}
	for _, wait := range waits {
		if err == nil {
			err = wait()
		} else {
			_ = wait() // keep the first error
		}
	}
	return err
}

// ShareSyncs enables whole-disk syncs, like Linux's syncfs: once threshold files and directories
// are waiting, one sync serves them all. Each such sync runs through the function wrap, so that a
// test can delay it.
func (m *Mem) ShareSyncs(threshold int, wrap func(sync func() error) error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.shared, m.wrapSync = &deviceSyncer{threshold: int64(threshold)}, wrap
}

func (m *Mem) syncDisk() error {
	return m.wrapSync(func() error {
		m.mu.Lock()
		defer m.mu.Unlock()
		err := m.failIfPowerOffLocked()
		if err == nil {
			err = m.countIOStepLocked()
		}
		if err != nil {
			return newPathError("sync", "/", err)
		}
		m.syncAllLocked()
		return nil
	})
}
