package cputime

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// Process returns the user plus system CPU time of process pid, on Linux only. It reads the
// process's CPU clock, because /proc rounds to 10 ms, which is too coarse for short measurements.
func Process(pid int) (time.Duration, error) {
	var t unix.Timespec
	// Compute the process's CPU clock ID as clock_getcpuclockid does.
	if err := unix.ClockGettime(int32(^pid<<3|2), &t); err != nil {
		return 0, fmt.Errorf("the clock of process %d: %w", pid, err)
	}
	return time.Duration(t.Nano()), nil
}
