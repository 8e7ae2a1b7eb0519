package redundancy

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/internal/lab/redundancy/result"
)

// TestDefaultTimeoutsScaleWithEmulatedRates checks that unset fields are derived from the disk and
// link rates.
func TestDefaultTimeoutsScaleWithEmulatedRates(t *testing.T) {
	for name, x := range map[string]struct {
		change func(s *result.Setup)
		dead   time.Duration
		hedge  time.Duration
	}{
		"unlimited":  {func(s *result.Setup) { s.DiskRate, s.LinkRate = 0, 0 }, 2 * time.Second, 20 * time.Millisecond},
		"slow links": {func(s *result.Setup) { s.LinkRate, s.DataBytes = 1<<20, 42<<20 }, 11000 * time.Millisecond, 1500 * time.Millisecond},
	} {
		c := Config{Setup: FullDefaults()}
		x.change(&c.Setup)
		c.applyDefaults()
		require.InDelta(t, x.dead, c.DeadAfter, float64(time.Millisecond), name)
		require.InDelta(t, x.hedge, c.Hedge, float64(time.Millisecond), name)
		require.Equal(t, 18, c.Setup.Clients)
		require.Contains(t, c.Schemes, result.RAIDBoth)
		require.NotContains(t, c.Schemes, result.RS104, "it needs 14 nodes")
		require.Equal(t, result.Faults(), c.Faults)
		require.Equal(t, 10*time.Minute, c.SettleLimit)
		require.LessOrEqual(t, c.noProgressTimeout(), c.SettleLimit)
		require.GreaterOrEqual(t, c.noProgressTimeout(), 2*c.DeadAfter)
	}
}

// The estimated benchmark duration is proportional to the number of rounds, and is exact if every
// step takes its typical time.
func TestDurationEstimateScalesWithRounds(t *testing.T) {
	c := Config{Setup: Defaults(), Faults: []result.Fault{result.Disk}}
	synctest.Test(t, func(t *testing.T) {
		c.Setup.Repeat = 1
		once := EstimateDuration(c)
		c.Setup.Repeat = 2
		require.Equal(t, 2*once, EstimateDuration(c))

		var steps []Step
		c.Progress = func(s Step) { steps = append(steps, s) }
		c.applyDefaults()
		p, begun := newProgressEstimator(&c), time.Now()
		for round := range 2 {
			for _, s := range c.Schemes {
				p.advanceToScheme(s, round)
				for _, name := range p.names {
					p.reportStep("doing %s", name)
					require.InDelta(t, 2*once-time.Since(begun), p.step.Left, float64(time.Microsecond), name)
					time.Sleep(p.typicalStepDuration(stepKey{s, name}))
					p.finishStep()
				}
			}
		}
		require.Len(t, steps, steps[0].Total)
		require.Equal(t, steps[0].Total, p.step.Done)
	})
}

func TestAppendNoteJoinsNotes(t *testing.T) {
	require.Equal(t, "a", appendNote("", "a"))
	require.Equal(t, "a; b", appendNote("a", "b"))
	err := error(&unsettledError{"the cluster to become idle", "3 pending replication", 7 * time.Second})
	var late *unsettledError
	require.True(t, errors.As(err, &late))
	require.EqualError(t, err, "redundancy: after 7s still waiting for the cluster to become idle: 3 pending replication")
	require.EqualValues(t, 2, countDifferingBytes([]byte("abcd"), []byte("axcx")))
}
