package redundancy

import (
	"sync"
	"time"
)

// lagMonitor measures scheduling lag by how late a ticker fires. Lag means that the host is
// overloaded, so that measurements reflect the host rather than the scheme.
type lagMonitor struct {
	stop chan struct{}
	wg   sync.WaitGroup

	mu     sync.Mutex
	last   time.Time
	late   time.Duration // cumulative lag of all ticks
	pauses []pause       // process pauses long enough to be recorded individually
}

// pause is a period in which the process did not run.
type pause struct {
	end      time.Time
	duration time.Duration
}

const (
	lagTick = 5 * time.Millisecond
	// lagTolerance is the normal timer lag on an idle machine.
	lagTolerance = 2 * time.Millisecond
	// longPause is the shortest pause that is recorded individually.
	longPause = 100 * time.Millisecond
)

func newLagMonitor() *lagMonitor {
	monitor := &lagMonitor{stop: make(chan struct{}), last: time.Now()}
	monitor.wg.Go(func() {
		tick := time.NewTicker(lagTick)
		defer tick.Stop()
		for {
			select {
			case <-monitor.stop:
				return
			case <-tick.C:
				monitor.recordTick(time.Now())
			}
		}
	})
	return monitor
}

func (m *lagMonitor) recordTick(now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()

	late := now.Sub(m.last) - lagTick
	m.last = now
	if late > lagTolerance {
		m.late += late
	}
	if late >= longPause {
		m.pauses = append(m.pauses, pause{now, late})
	}
}

func (m *lagMonitor) totalLag() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.late
}

// longestPause returns the longest recorded pause that ended after since, or 0 if there is none.
func (m *lagMonitor) longestPause(since time.Time) (longest time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range m.pauses {
		if p.end.After(since) {
			longest = max(longest, p.duration)
		}
	}
	return longest
}

func (m *lagMonitor) close() {
	close(m.stop)
	m.wg.Wait()
}
