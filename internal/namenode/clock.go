package namenode

import (
	"context"
	"time"
)

// The NameNode uses two clocks. Durations such as lease expiry and heartbeat timeouts use the
// monotonic clock, so setting the system clock does not affect them. Wall time is only for values
// that users see: edit timestamps, trash and maintenance expiry. It can jump and can differ on the
// next leader, so nothing else may depend on it.

// now returns the current time, for measuring durations.
func (n *NameNode) now() time.Time { return time.Now() }

// wallTime returns the given time plus this NameNode's simulated clock skew, if any.
func (n *NameNode) wallTime(now time.Time) time.Time {
	if g := n.cfg.Group; g != nil && g.ClockOffset != nil { // simulated clock skew
		return now.Add(g.ClockOffset())
	}
	return now
}

// NowMillis returns the wall time in Unix milliseconds, for edit timestamps.
func (n *NameNode) NowMillis() int64 { return n.wallTime(n.now()).UnixMilli() }

// medianWallTime returns the median of the Raft peers' clocks, which tolerates one wrong clock.
func (n *NameNode) medianWallTime(ctx context.Context, now time.Time) time.Time {
	return n.wallTime(now).Add(n.MedianClockOffset(ctx))
}
