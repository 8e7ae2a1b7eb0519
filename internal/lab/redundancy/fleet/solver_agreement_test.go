package fleet

import (
	"fmt"
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/lab/redundancy/result"
)

func newSimpleRedundancyGroup(units, tolerated int, mttf, mttr float64, serialRepair bool) RedundancyGroup {
	return RedundancyGroup{Units: units, Survive: survivalProbsForTolerance(tolerated), Serial: serialRepair, Causes: []FailureCause{{Name: "disk", Rate: 1 / mttf, Repair: []float64{mttr}}}}
}

// sampleRedundancyGroups returns redundancy groups that cover every feature of the model, with
// MTTDLs from days to far more than a century.
func sampleRedundancyGroups(t testing.TB) map[string]RedundancyGroup {
	all := map[string]RedundancyGroup{}
	for _, x := range []struct{ n, m int }{{1, 0}, {2, 1}, {3, 2}, {4, 1}, {5, 1}, {8, 1}, {17, 1}, {5, 2}, {9, 3}, {14, 4}} {
		for _, mttr := range []float64{0.5, 24, 200} {
			for _, serial := range []bool{false, true} {
				all[fmt.Sprintf("%d+%d mttr %v serial %v", x.n-x.m, x.m, mttr, serial)] = newSimpleRedundancyGroup(x.n, x.m, 1e6, mttr, serial)
			}
		}
	}
	for _, ber := range []float64{1e-14, 1e-15} {
		for _, k := range []int{2, 4, 7} {
			g := newSimpleRedundancyGroup(k+1, 1, 5e5, 30, true)
			g.Unreadable = ReadErrorProbability(4e12*float64(k), ber)
			all[fmt.Sprintf("RAID-5 %d+1 ber %v", k, ber)] = g
		}
	}
	lrc := newSimpleRedundancyGroup(10, 4, 5*HoursPerYear, 0.5, false)
	lrc.Survive = []float64{1, 1, 1, 0.86}
	all["LRC(6,2,2)"] = lrc
	for _, k := range []int{2, 4, 16} {
		all[fmt.Sprintf("arrays under %d+1", k)] = RedundancyGroup{
			Units: k + 1, Survive: survivalProbsForTolerance(1), Unreadable: 0.3, Inner: &InnerArray{Disks: k + 1, Rate: 2e-6, Repair: 24},
			Causes: []FailureCause{{Name: "array", Repair: []float64{10}}, {Name: "node", Rate: 4e-6, Repair: []float64{30}}},
		}
	}
	for _, p := range []Params{Defaults(), Defaults().WithoutOutages()} {
		for _, s := range AllSchemes() {
			g, _, err := p.BuildSchemeModel(s)
			require.NoError(t, err)
			all[fmt.Sprintf("fleet %s, %d outages", s, len(p.Power))] = g
		}
	}
	return all
}

// The MTTDLs from the closed-form formula, the Markov chain and the simulation must agree within 5
// %.
func TestThreeMTTDLMethodsAgree(t *testing.T) {
	n := 0
	for name, g := range sampleRedundancyGroups(t) {
		t.Run(name, func(t *testing.T) {
			require.NoError(t, g.Validate())
			exact, closed := SolveExactDataLossRate(g), ApproximateDataLossRate(g)
			cycles := 40_000
			near := 0.05
			nearKind := 0.10
			if testing.Short() {
				cycles = 4000
				near = 0.20
				nearKind = 0.35
			}
			sim := SimulateDataLossRate(g, SimConfig{Cycles: cycles, Seed: 7})
			require.InEpsilon(t, exact.MTTDL, closed.MTTDL, 0.05, "closed form")
			require.InEpsilon(t, exact.MTTDL, sim.MTTDL, near, "simulation, +- %.1f %%", 100*sim.Error/sim.MTTDL)
			require.Less(t, math.Abs(sim.MTTDL-exact.MTTDL), 2.5*sim.Error+1e-9*exact.MTTDL, "outside of its own confidence interval")
			for k := range exact.Rate {
				if share := exact.Rate[k] * exact.MTTDL; share > 0.05 {
					require.InEpsilon(t, exact.Rate[k], closed.Rate[k], 0.06, "closed form of %v", LossKind(k))
					require.InEpsilon(t, exact.Rate[k], sim.Rate[k], nearKind, "simulation of %v", LossKind(k))
				}
			}
		})
		n++
	}
	t.Logf("%d parameter sets", n)
}

// TestModelMatchesGuaranteedFaultTolerance checks that the fleet model tolerates exactly the
// failures that the benchmark report lists as guaranteed.
func TestModelMatchesGuaranteedFaultTolerance(t *testing.T) {
	run := result.Setup{Racks: 6, Parity: 4}
	for _, s := range result.Schemes() {
		g, _, err := Defaults().BuildSchemeModel(s)
		require.NoError(t, err)
		disks, nodes := len(g.Survive), len(g.Survive)
		if s == result.RAIDNode {
			nodes = 0
		}
		if g.Inner != nil { // each node's RAID array tolerates an extra disk failure
			disks = 2*len(g.Survive) + 1
		}
		require.Equal(t, result.Guarantee{Disks: disks, Nodes: nodes, Racks: min(nodes, 1)}, run.GuaranteedFaultTolerance(s), s)
	}
}
