package blockstore

import "time"

// StallClock replaces the timer of a volume's stall detector.
type StallClock struct{ tick chan func() }

// UseStallClock installs a stall timeout on the volume that only the caller can trigger.
func (c *VolumeConfig) UseStallClock() *StallClock {
	clock := &StallClock{make(chan func(), 1)}
	c.StallTimeout = time.Second
	c.stallTimer = clock
	return clock
}

func (c *StallClock) AfterFunc(_ time.Duration, tick func()) { c.tick <- tick }

// PassTimeout advances the clock by twice the timeout, unless the detector is idle.
func (c *StallClock) PassTimeout() {
	for range 40 {
		select {
		case tick := <-c.tick:
			tick()
		default:
			return
		}
	}
}
