package redundancy

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/internal/lab/redundancy/result"
)

// newRunMeetingAllGoals returns a run that meets every goal.
func newRunMeetingAllGoals() *result.Run {
	s := Defaults()
	fault := func(f result.Fault) result.FaultResult {
		return result.FaultResult{Fault: f, Read: result.Workload{Measured: true, Rate: 95},
			Repair: result.Repair{Needed: true, Complete: true, Rebuilt: 100, Rate: 45, Limit: 50}}
	}
	scheme := func(s result.Scheme, write float64) result.SchemeResult {
		return result.SchemeResult{Scheme: s, Write: result.Workload{Rate: write}, Read: result.Workload{Rate: 100}, Space: result.Space{Ratio: 1.26},
			Faults: []result.FaultResult{fault(result.Node), fault(result.Disk)}}
	}
	all := []result.SchemeResult{scheme(result.Three, 10), scheme(result.RAIDNode, 20), scheme(result.RAIDCluster, 15), scheme(result.RAIDBoth, 12),
		scheme(result.RS32, 18), scheme(result.RS63, 20)}
	all[1].Array = &result.Array{WriteRate: 75, ReadRate: 80, SumRate: 100}
	return &result.Run{Setup: s, Schemes: all, Rounds: []result.Round{{Schemes: all}}}
}

func TestPerformanceGoalStatusIsReported(t *testing.T) {
	for _, c := range evaluatePerformanceGoals(newRunMeetingAllGoals()) {
		require.True(t, c.Met, "%+v", c)
		require.Empty(t, c.Missing, c.Text)
		require.False(t, c.Busy, c.Text)
	}
	for _, x := range []struct {
		change func(r *result.Run)
		about  string // selects the first goal whose text contains this string
		want   string // expected goal status: "missed", "busy", or why unmeasured
	}{
		{func(r *result.Run) { r.Schemes[2].Write.Rate = 12 }, "writing with", "missed"},
		{func(r *result.Run) { r.Schemes[0].Write.Strain.Busy = true }, "writing with", "busy"},
		{func(r *result.Run) { r.Schemes[0].Write.Rate = 0 }, "writing with", "not measured"},
		{func(r *result.Run) { r.Schemes = r.Schemes[1:] }, "writing with", "not run"},
		{func(r *result.Run) { r.Schemes[2].Space.Ratio = 1.3 }, "space of", "missed"},
		{func(r *result.Run) { r.Schemes[2].Space.Ratio = 0 }, "space of", "not measured"},
		{func(r *result.Run) { r.Schemes[2].Space.Ratio, r.Schemes[2].Err = 0, "x" }, "space of", "ended early"},
		{func(r *result.Run) { r.Schemes[2].Faults[0].Read.Rate = 70 }, "with a node lost", "missed"},
		{func(r *result.Run) { r.Schemes[2].Faults[0].Read.Measured = false }, "with a node lost", "not measured"},
		{func(r *result.Run) { r.Schemes[2].Faults[0].Untested = "x" }, "with a node lost", "not tested"},
		{func(r *result.Run) { r.Schemes[2].Faults = nil }, "with a node lost", "not run"},
		{func(r *result.Run) { r.Schemes[2].Faults, r.Schemes[2].Err = nil, "x" }, "with a node lost", "ended early"},
		{func(r *result.Run) { r.Schemes[1].Faults[1].Repair.Rate = 20 }, "rebuilding after", "missed"},
		{func(r *result.Run) { r.Schemes[1].Faults[1].Repair.Rebuilt = 0 }, "rebuilding after", "nothing was rebuilt"},
		{func(r *result.Run) { r.Schemes[1].Faults[1].Repair.Complete = false }, "rebuilding after", "not complete"},
		{func(r *result.Run) { r.Schemes[1].Faults[1].Repair.Limit = 0 }, "rebuilding after", "no limit"},
		{func(r *result.Run) { r.Schemes[1].Array.WriteRate = 60 }, "large writes", "missed"},
		{func(r *result.Run) { r.Schemes[1].Array.SumRate = 0 }, "large reads", "no limit"},
		{func(r *result.Run) { r.Schemes[1].Array = nil }, "large reads", "not measured"},
		{func(r *result.Run) { r.Rounds[0].Schemes[3].Faults[1].Survived.WrongBytes = 1 }, "read incorrectly", "missed"},
		{func(r *result.Run) { r.Rounds = nil }, "read incorrectly", "not run"},
	} {
		r := newRunMeetingAllGoals()
		x.change(r)
		all := evaluatePerformanceGoals(r)
		require.Len(t, all, 17, "every run has every goal")
		for _, c := range all {
			if !strings.Contains(c.Text, x.about) {
				continue
			}
			switch x.want {
			case "missed":
				require.True(t, !c.Met && c.Missing == "", "%+v", c)
			case "busy":
				require.True(t, c.Met && c.Busy, "%+v", c)
			default:
				require.Equal(t, x.want, c.Missing, c.Text)
				require.False(t, c.Met, c.Text)
			}
			break
		}
	}
}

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
