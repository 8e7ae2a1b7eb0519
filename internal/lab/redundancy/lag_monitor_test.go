package redundancy

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/internal/lab/redundancy/result"
)

// Timely ticks show no lag. A process pause is reported with its length, but only if it ended after
// the time passed to longestPause.
func TestLagMonitorDetectsPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newLagMonitor()
		defer w.close()
		begin := time.Now()
		<-time.After(time.Second)
		synctest.Wait()
		require.Zero(t, w.totalLag())
		require.Zero(t, w.longestPause(begin))

		now := time.Now()
		w.recordTick(now.Add(450 * time.Millisecond))
		require.InDelta(t, 0.445, w.totalLag().Seconds(), 0.006)
		require.InDelta(t, 0.445, w.longestPause(begin).Seconds(), 0.006)
		require.Zero(t, w.longestPause(now.Add(time.Second)), "it was before that")
	})
}

func TestHostOverloadThresholds(t *testing.T) {
	for _, x := range []struct {
		s    result.HostLoad
		busy bool
	}{
		{result.HostLoad{CPU: 0.5, Late: 0.01, Stall: 0.1}, false}, {result.HostLoad{CPU: 0.9}, true},
		{result.HostLoad{Late: 0.1}, true}, {result.HostLoad{Stall: 0.5}, true},
	} {
		require.Equal(t, x.busy, x.s.WithOverloadFlag().Busy, "%+v", x.s)
	}
}
