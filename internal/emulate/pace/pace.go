// Package pace delays work to a given rate, as a disk or a network link does. A Line serves its
// users one at a time, each for the duration that its bytes take. The emulated disks of
// internal/emulate/slowfs and the links of internal/emulate/slownet are built on it.
//
// A Line is a schedule, not a loop of sleeps:
//
//	reserved:  |--- A ---|-- B --|------- C -------|
//	                ^ now                          ^ free
//
// Each user reserves the next free interval and sleeps until its end, so the rate stays correct
// even if a timer fires late. Only package time is used, so all durations are exact in a
// testing/synctest bubble.
package pace

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// Slack is how much of a Line's recent idle time a new transfer may use. It makes up for timers
	// that fire late, and bounds the burst after an idle period.
	Slack = 10 * time.Millisecond
	// minWait is the shortest sleep. Operating system timers are too coarse for less, so shorter
	// waits accumulate in the schedule.
	minWait = 500 * time.Microsecond
)

// Line is a rate-limited resource: a disk, or one direction of a link. The zero value is unlimited.
// It is safe for concurrent use.
type Line struct {
	rate atomic.Int64 // rate in bytes per second; 0 means unlimited
	busy atomic.Int64 // total duration of all transfers, in ns

	mu   sync.Mutex
	free time.Time // when the last queued transfer ends
}

// SetRate changes the bandwidth for future transfers. Zero is unlimited.
func (l *Line) SetRate(bytesPerSecond int64) { l.rate.Store(max(0, bytesPerSecond)) }

// Rate returns the current rate in bytes per second. Zero is unlimited.
func (l *Line) Rate() int64 { return l.rate.Load() }

// BusyTime returns the total duration of all transfers on the emulated disk or link, including
// those still queued.
func (l *Line) BusyTime() time.Duration { return time.Duration(l.busy.Load()) }

// ReserveTransfer queues a transfer of n bytes on the emulated disk or link. extra is an added
// delay, such as a seek. It returns how long the caller must wait for the transfer to end.
func (l *Line) ReserveTransfer(n int, extra time.Duration) time.Duration {
	rate := l.rate.Load()
	if rate == 0 && extra == 0 {
		return 0
	}

	duration := extra
	if rate > 0 {
		duration += time.Duration(float64(n) / float64(rate) * float64(time.Second))
	}
	l.busy.Add(int64(duration))

	now := time.Now()
	l.mu.Lock()
	if earliest := now.Add(-Slack); l.free.Before(earliest) {
		l.free = earliest
	}
	l.free = l.free.Add(duration)
	wait := l.free.Sub(now)
	l.mu.Unlock()

	if wait < minWait {
		return 0
	}
	return wait
}

// Sleep waits for d and returns true. It returns false as soon as done is closed.
func Sleep(d time.Duration, done <-chan struct{}) bool {
	if d <= 0 {
		return true
	}
	if done == nil {
		time.Sleep(d)
		return true
	}

	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-done:
		return false
	}
}
