package namenode

import (
	"log/slog"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// namespaceLock is the namespace's read-write lock. It measures the holds that keep others waiting:
// those of the write lock, and the part of a read hold during which a writer waits. A reader that
// delays nobody reads no clock.
type namespaceLock struct {
	mu sync.RWMutex
	// writerSince is when a writer began to wait, or nil. Only readers that came before it hold mu.
	writerSince atomic.Pointer[time.Time]
	lockedAt    time.Time // guarded by the write lock

	statsMu sync.Mutex
	// longest holds the longest hold in the current and the previous period of lockHoldPeriod.
	longest     [2]lockHold
	periodStart time.Time
}

// lockHold is a period in which one goroutine has kept others waiting for the namespace lock.
type lockHold struct {
	duration time.Duration
	holder   string // the holder's call stack, innermost function first
	isLogged bool
}

const (
	lockHoldPeriod = time.Minute
	// minRecordedLockHold and minLoggedLockHold are the shortest holds that are measured and logged.
	minRecordedLockHold = time.Millisecond
	minLoggedLockHold   = 250 * time.Millisecond
)

func (l *namespaceLock) RLock() { l.mu.RLock() }

func (l *namespaceLock) RUnlock() {
	var held time.Duration
	if since := l.writerSince.Load(); since != nil {
		held = time.Since(*since)
	}
	l.mu.RUnlock()
	l.recordHold(held)
}

// RLocker returns the read lock as a sync.Locker.
func (l *namespaceLock) RLocker() sync.Locker { return (*namespaceReadLock)(l) }

type namespaceReadLock namespaceLock

func (l *namespaceReadLock) Lock()   { (*namespaceLock)(l).RLock() }
func (l *namespaceReadLock) Unlock() { (*namespaceLock)(l).RUnlock() }

func (l *namespaceLock) Lock() {
	if !l.mu.TryLock() {
		l.writerSince.Store(new(time.Now()))
		l.mu.Lock()
		l.writerSince.Store(nil)
	}
	l.lockedAt = time.Now()
}

func (l *namespaceLock) Unlock() {
	held := time.Since(l.lockedAt) // before Unlock, which may yield the processor
	l.mu.Unlock()
	l.recordHold(held)
}

func (l *namespaceLock) recordHold(held time.Duration) {
	if held < minRecordedLockHold {
		return
	}

	l.statsMu.Lock()
	defer l.statsMu.Unlock()
	l.startNewPeriodIfDue()
	if held > l.longest[0].duration {
		l.longest[0] = lockHold{duration: held, holder: describeLockHolder()}
	}
}

func (l *namespaceLock) startNewPeriodIfDue() {
	age := time.Since(l.periodStart)
	if age < lockHoldPeriod {
		return
	}

	if age >= 2*lockHoldPeriod {
		l.longest[0] = lockHold{}
	}
	l.longest = [2]lockHold{1: l.longest[0]}
	l.periodStart = time.Now()
}

// describeLockHolder returns the names of the functions that have called Unlock or RUnlock.
func describeLockHolder() string {
	var callers [5]uintptr
	var names []string
	frames := runtime.CallersFrames(callers[:runtime.Callers(4, callers[:])])
	for more := true; more; {
		var f runtime.Frame
		f, more = frames.Next()
		names = append(names, f.Function[strings.LastIndexByte(f.Function, '/')+1:])
	}
	return strings.Join(names, " < ")
}

// forgetHolds discards the holds so far.
func (l *namespaceLock) forgetHolds() {
	l.statsMu.Lock()
	defer l.statsMu.Unlock()
	l.longest = [2]lockHold{}
}

// logLongestHold logs the longest hold of the current period once, if it is long.
func (l *namespaceLock) logLongestHold(log *slog.Logger) {
	l.statsMu.Lock()
	hold := l.longest[0]
	l.longest[0].isLogged = true
	l.statsMu.Unlock()

	if !hold.isLogged && hold.duration >= minLoggedLockHold {
		log.Warn("the namespace lock was held for long",
			"held", hold.duration.Round(time.Millisecond), "holder", hold.holder)
	}
}

// LongestLockHold returns the longest time for which a holder of the namespace lock has kept others
// waiting in the last one to two minutes. It returns 0 if that is less than a millisecond.
func (n *NameNode) LongestLockHold() time.Duration {
	l := &n.nsMu
	l.statsMu.Lock()
	defer l.statsMu.Unlock()
	l.startNewPeriodIfDue()
	return max(l.longest[0].duration, l.longest[1].duration)
}
