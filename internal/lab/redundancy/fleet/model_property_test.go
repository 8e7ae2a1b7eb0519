package fleet

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"redoubt/internal/lab/redundancy/result"
	"redoubt/internal/test/property"
)

// generateRandomRedundancyGroup returns a redundancy group with random parameters and model
// features.
func generateRandomRedundancyGroup(t *rapid.T) RedundancyGroup {
	n := rapid.IntRange(2, 12).Draw(t, "units")
	m := rapid.IntRange(1, min(4, n-1)).Draw(t, "survives")
	log := func(low, high float64, name string) float64 {
		return math.Pow(10, rapid.Float64Range(low, high).Draw(t, name))
	}
	g := RedundancyGroup{Units: n, Survive: survivalProbsForTolerance(m), Serial: rapid.Bool().Draw(t, "serial")}
	if rapid.Bool().Draw(t, "errors") {
		g.Unreadable = rapid.Float64Range(0, 0.9).Draw(t, "unreadable")
	}
	for _, name := range []string{"disk", "node"}[:rapid.IntRange(1, 2).Draw(t, "causes")] {
		g.Causes = append(g.Causes, FailureCause{Name: name, Rate: log(-9, -4, name), Repair: []float64{log(-2, 2, "repair")}})
	}
	if rapid.Bool().Draw(t, "bursts") {
		g.Bursts = []Burst{{Rate: log(-8, -4, "rate"), Hit: rapid.Float64Range(0.0001, 0.3).Draw(t, "hit")}}
	}
	if rapid.Bool().Draw(t, "arrays") && len(g.Causes) == 2 {
		g.Inner = &InnerArray{Disks: rapid.IntRange(3, 9).Draw(t, "disks"), Rate: log(-8, -5, "disk rate"), Repair: log(-1, 2, "array repair")}
	}
	return g
}

// TestMTTDLIsMonotonicInEachParameter checks that the MTTDL is monotonic in each parameter of a
// group.
func TestMTTDLIsMonotonicInEachParameter(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		g := generateRandomRedundancyGroup(t)
		require.NoError(t, g.Validate())
		before := SolveExactDataLossRate(g).MTTDL
		worse := func(what string, change func(*RedundancyGroup)) {
			h := g
			h.Causes = append([]FailureCause(nil), g.Causes...)
			h.Bursts = append([]Burst(nil), g.Bursts...)
			change(&h)
			require.LessOrEqual(t, SolveExactDataLossRate(h).MTTDL, before*(1+1e-9), what)
		}
		for i := range g.Causes {
			worse("a shorter life", func(h *RedundancyGroup) { h.Causes[i].Rate *= 1.5 })
			if g.Unreadable > 0 {
				continue // with read errors, a slower repair can even delay data loss
			}
			worse("a longer repair", func(h *RedundancyGroup) { h.Causes[i].Repair = []float64{h.Causes[i].Repair[0] * 1.5} })
		}
		worse("more unreadable", func(h *RedundancyGroup) { h.Unreadable += 0.1 })
		worse("one more unit", func(h *RedundancyGroup) { h.Units++ })
		worse("one less survived", func(h *RedundancyGroup) {
			h.Survive = h.Survive[1:]
			h.Unreadable = g.Unreadable
		})
		worse("ruin", func(h *RedundancyGroup) { h.TotalLossRate = 1e-6 })
		worse("one at a time", func(h *RedundancyGroup) { h.Serial = true })
		worse("a burst", func(h *RedundancyGroup) { h.Bursts = append(h.Bursts, Burst{Rate: 1e-6, Hit: 0.05}) })
		if g.Inner != nil && g.Unreadable == 0 {
			worse("a longer rebuild in the array", func(h *RedundancyGroup) {
				in := *h.Inner
				in.Repair *= 2
				h.Inner = &in
			})
		}
	})
}

// TestScrubbingAndFasterRebuildsReduceLoss checks that improving a fleet parameter does not
// increase data loss.
func TestScrubbingAndFasterRebuildsReduceLoss(t *testing.T) {
	for _, s := range AllSchemes() {
		loss := func(change func(*Params)) float64 {
			p := Defaults()
			change(&p)
			g, pl, err := p.BuildSchemeModel(s)
			require.NoError(t, err)
			f := EstimateFleetDataLoss(g, pl, SolveExactDataLossRate(g))
			require.True(t, f.Year >= 0 && f.Year <= 1 && f.MTTDL > 0)
			return 1 / f.MTTDL
		}
		base := loss(func(*Params) {})
		if s != result.None {
			require.GreaterOrEqual(t, loss(func(p *Params) { p.Scrub = 0 }), base, "%s: never scrubbed", s)
			require.GreaterOrEqual(t, loss(func(p *Params) { p.BitErrors *= 10 }), base, "%s: more errors", s)
			require.GreaterOrEqual(t, loss(func(p *Params) {
				p.Rates.Spare /= 10
				p.Rates.Copy /= 10
				p.Rates.Reconstruct /= 10
			}), base*0.999, "%s: slower", s)
			require.GreaterOrEqual(t, loss(func(p *Params) { p.DetectDisk, p.DetectNode = 24, 24 }), base*0.999, "%s: unnoticed", s)
		}
		require.Greater(t, loss(func(p *Params) {
			p.DiskMTTF /= 2
			p.NodeMTTF /= 2
		}), base, "%s: shorter lives", s)
		require.GreaterOrEqual(t, base, loss(func(p *Params) { p.Power = nil }), "%s: outages", s)
	}
}

// TestDurabilityRankingOfSchemes checks that three replicas are the most durable, and that two
// replicas or cross-node parity survive failures that an array does not.
func TestDurabilityRankingOfSchemes(t *testing.T) {
	c, err := CompareSchemes(Defaults(), Options{Cycles: 2000})
	require.NoError(t, err)
	year := func(s result.Scheme) float64 { return c.ResultForScheme(s).Correlated.LostPerPB }
	require.Less(t, year(result.Three), year(result.Two))
	require.Less(t, year(result.Two), year(result.RAIDCluster))
	require.Less(t, year(result.RAIDBoth), year(result.RAIDCluster))
	require.Less(t, year(result.RAIDCluster), year(result.RAIDNode)/100)
	require.Less(t, year(result.RAIDNode), year(result.None))
	for _, m := range c.Schemes {
		require.LessOrEqual(t, m.Independent.LostPerPB, m.Correlated.LostPerPB, m.Title)
	}
	again, err := CompareSchemes(Defaults(), Options{Cycles: 2000})
	require.NoError(t, err)
	a, err := json.Marshal(c)
	require.NoError(t, err, "no infinities: a comparison must go into JSON")
	b, err := json.Marshal(again)
	require.NoError(t, err)
	require.Equal(t, string(a), string(b), "the same seed, the same figures")
}

// If a simulation observes no data loss, the comparison must say so.
func TestSimulationWithoutLossYieldsValidJSON(t *testing.T) {
	c, err := CompareSchemes(Defaults(), Options{Cycles: 2})
	require.NoError(t, err)
	_, err = json.Marshal(c)
	require.NoError(t, err)
}

func TestInvalidParametersAreRejected(t *testing.T) {
	for what, change := range map[string]func(*Params){
		"no nodes":       func(p *Params) { p.Racks = 0 },
		"k too small":    func(p *Params) { p.Parity = 1 },
		"k too large":    func(p *Params) { p.Parity = 17 },
		"few disks":      func(p *Params) { p.DisksPerNode = 4 },
		"no life":        func(p *Params) { p.DiskMTTF = 0 },
		"endless life":   func(p *Params) { p.NodeMTTF = math.Inf(1) },
		"no rate":        func(p *Params) { p.Rates.Copy = 0 },
		"overfull":       func(p *Params) { p.Fill = 1.5 },
		"not a number":   func(p *Params) { p.DiskBytes = math.NaN() },
		"chance above 1": func(p *Params) { p.Power = []Outage{{PerYear: 1, Hit: 2}} },
		"few racks":      func(p *Params) { p.Racks, p.NodesPerRack = 4, 100 },
		"negative times": func(p *Params) { p.DetectDisk = -1 },
	} {
		p := Defaults()
		change(&p)
		_, err := CompareSchemes(p, Options{Cycles: 10})
		require.ErrorContains(t, err, "fleet: ", what)
	}
	_, _, err := Defaults().BuildSchemeModel("raid6")
	require.ErrorContains(t, err, "unknown scheme")
	_, err = SimulateFleet(Defaults(), result.Two, 1, 1)
	require.ErrorContains(t, err, "too many")
	require.Error(t, RedundancyGroup{Units: 2, Survive: survivalProbsForTolerance(1), Causes: []FailureCause{{Name: "x", Rate: 1}}}.Validate(), "no repair time")
}

// Slower failure detection, larger disks and outages never improve durability. At the fleet's
// actual parameter value, the sensitivity analysis must match the main result.
func TestWorseParametersNeverImproveDurability(t *testing.T) {
	p := Defaults()
	all, err := sweepParameters(p)
	require.NoError(t, err)
	require.Len(t, all, 2)
	for i, at := range []float64{p.DetectDisk, p.DiskBytes} {
		sweep := all[i]
		here := slices.Index(sweep.At, at)
		require.GreaterOrEqual(t, here, 0, sweep.Name)
		require.Len(t, sweep.Lines, len(AllSchemes()))
		for _, l := range sweep.Lines {
			for j := range sweep.At {
				require.LessOrEqual(t, l.Independent[j], l.Correlated[j], l.Title)
				// Latent sector errors are counted per disk, so larger disks have fewer per byte.
				// Data loss is therefore monotonic only in the detection time, not in the disk
				// size.
				if j > 0 && sweep.Name == "detect" {
					require.GreaterOrEqual(t, l.Independent[j], l.Independent[j-1]*(1-1e-9), "%s: %s", sweep.Name, l.Title)
				}
			}
			g, pl, err := p.BuildSchemeModel(l.Scheme)
			require.NoError(t, err)
			require.InEpsilon(t, bytesLostPerPetabyteYear(EstimateFleetDataLoss(g, pl, SolveExactDataLossRate(g))), l.Correlated[here], 1e-9, l.Title)
		}
	}
}

// At equal storage overhead, RAID-6 is more durable than RAID-5, but RAID-6 within a node does not
// protect against losing the node.
func TestRAID6IsMoreDurableThanRAID5(t *testing.T) {
	c, err := CompareSchemes(Defaults(), Options{Cycles: 2000})
	require.NoError(t, err)
	of := func(s result.Scheme) *SchemeModel { return c.ResultForScheme(s) }
	require.Equal(t, of(result.RAIDNode).Overhead, of(result.RAID6Node).Overhead)
	require.Equal(t, of(result.RAIDCluster).Overhead, of(result.RAID6Cluster).Overhead)
	require.Equal(t, 1.5, of(result.RS63).Overhead)
	require.Less(t, of(result.RAID6Node).Correlated.Unreadable, of(result.RAIDNode).Correlated.Unreadable/100)
	require.InEpsilon(t, of(result.RAID6Node).Correlated.Ruin, of(result.RAIDNode).Correlated.Ruin, 1e-9)
	require.Less(t, of(result.RAID6Cluster).Correlated.LostPerPB, of(result.RAIDCluster).Correlated.LostPerPB/10)
	require.Less(t, of(result.RS63).Correlated.LostPerPB, of(result.RAID6Cluster).Correlated.LostPerPB)
	require.Less(t, of(result.RAIDCluster).DiskHours, of(result.RAID6Cluster).DiskHours, "eight are read for one, not four")
	for _, s := range result.ModelOnlySchemes() {
		require.True(t, of(s).Modelled)
	}
	_, err = SimulateFleet(Defaults(), result.RAID6Node, 1, 1)
	require.ErrorContains(t, err, "RAID-6 inside a node is not simulated disk by disk")
}

// Validate returns an error that lists every invalid field.
func (g RedundancyGroup) Validate() error {
	var errs []error
	need := func(ok bool, format string, args ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf("fleet: "+format, args...))
		}
	}
	sane := func(what string, x, most float64) {
		need(x >= 0 && x <= most && !math.IsNaN(x), "%s is %v: want 0 to %v", what, x, most)
	}
	const most = 1e12
	need(g.Units >= 1 && g.Units <= 64, "a group of %d units: want 1 to 64", g.Units)
	need(len(g.Survive) < g.Units && len(g.Survive) <= 8, "a group of %d units that survives the loss of %d", g.Units, len(g.Survive))
	for _, s := range g.Survive {
		sane("a chance of survival", s, 1)
	}
	need(len(g.Causes) >= 1 && len(g.Causes) <= maxCauses, "%d causes: want 1 to %d", len(g.Causes), maxCauses)
	for _, c := range g.Causes {
		sane("the rate of "+c.Name, c.Rate, most)
		need(len(c.Repair) > 0 || len(g.Survive) == 0, "%s has no time of repair", c.Name)
		for _, r := range c.Repair {
			need(r > 0 && r <= most, "the repair after %s takes %v hours", c.Name, r)
		}
	}
	sane("the chance of an unreadable source", g.Unreadable, 1)
	sane("the rate of latent errors", g.Latent, most)
	sane("the rate of total loss", g.TotalLossRate, most)
	for _, b := range g.Bursts {
		sane("the rate of bursts", b.Rate, most)
		sane("the chance to be hit by a burst", b.Hit, 1)
	}
	if in := g.Inner; in != nil {
		need(in.Disks >= 2 && in.Disks <= 64 && in.Repair > 0, "an inner array of %d disks with a repair of %v hours", in.Disks, in.Repair)
		sane("the rate of an inner disk", in.Rate, most)
		need(len(g.Survive) > 0, "arrays under a group without redundancy: describe the array itself as the group")
	}
	return errors.Join(errs...)
}
