package blockmanager

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// newSweptCluster returns a cluster of two DataNodes with the default slow sweep.
func newSweptCluster(t *testing.T) *testCluster {
	cfg := testConfig
	cfg.Repair.SweepInterval = 0
	w := newEmptyCluster(t, cfg)
	w.addNode("", 1)
	w.addNode("", 1)
	w.m.SetStartupMode(w.now, false)
	w.tickUntilIdle()
	return w
}

func TestSlowSweepMakesUpForMissedEvents(t *testing.T) {
	for want, w := range map[int]*testCluster{1: newCluster(t, 2), 2: newSweptCluster(t)} {
		for range 2 { // in each pass
			b := w.createBlock(1)
			f := w.facts[b.ID]
			f.Replication = 2
			w.facts[b.ID] = f // without RedundancyChanged
			w.advanceTime(11 * time.Minute)
			require.Len(t, w.nodesWithReplica(b), want)
		}
		w.checkInvariants()
	}
}

// An idle cluster evaluates each block once in ten minutes, in small batches, and does nothing else.
func TestSlowSweepLeavesIdleClusterIdle(t *testing.T) {
	const blocks = 2*evaluateBudget + 10
	w := newSweptCluster(t)
	for range blocks {
		w.createBlock(2)
	}
	w.ignoreCommands = true
	start, scanned := w.now, w.m.sweep.scanned
	batches := map[time.Duration]int64{}
	for w.now.Sub(start) < 25*time.Minute {
		w.now = w.now.Add(sweepPause / 2)
		require.False(t, w.m.Tick(w.now), "the NameNode would call Tick again at once")
		if count := w.m.sweep.scanned - scanned; count > 0 {
			batches[w.now.Sub(start)], scanned = count, scanned+count
			require.Zero(t, w.m.Stats(w.now).Scans, "nobody has to wait for the sweep")
		}
		for _, n := range w.nodes {
			require.Empty(t, w.sendHeartbeat(n))
		}
	}
	want := map[time.Duration]int64{}
	for _, pass := range []time.Duration{10 * time.Minute, 20 * time.Minute} {
		want[pass], want[pass+sweepPause], want[pass+2*sweepPause] = evaluateBudget, evaluateBudget, 10
	}
	require.Equal(t, want, batches)
}
