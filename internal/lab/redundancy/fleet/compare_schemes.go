package fleet

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"redoubt/internal/lab/redundancy/result"
)

// Comparison holds the modeled durability of every redundancy scheme on the same fleet.
type Comparison struct {
	Params  Params        `json:"params"`
	Schemes []SchemeModel `json:"schemes"`
	// Sensitivity shows how the bytes lost vary with one parameter at a time.
	Sensitivity []Sweep       `json:"sensitivity"`
	Checks      []FigureCheck `json:"checks"` // published figures compared with the model
}

// ResultForScheme returns the results for s, or nil if there are none.
func (c *Comparison) ResultForScheme(s result.Scheme) *SchemeModel {
	for i := range c.Schemes {
		if c.Schemes[i].Scheme == s {
			return &c.Schemes[i]
		}
	}
	return nil
}

// SchemeModel holds the modeled overhead, rebuild times and durability of one redundancy scheme.
type SchemeModel struct {
	Scheme   result.Scheme `json:"scheme"`
	Title    string        `json:"title"`
	Modelled bool          `json:"modelled,omitempty"` // the scheme exists only in the model, not in Redoubt
	Overhead float64       `json:"overhead"`           // bytes on disk per user byte
	UserPB   float64       `json:"userPB"`             // user data in the fleet, in petabytes
	// DiskHours and NodeHours are the times from a disk or node failure to full redundancy,
	// including detection. 0 means that redundancy is not restored.
	DiskHours   float64    `json:"diskHours"`
	NodeHours   float64    `json:"nodeHours"`
	Independent Durability `json:"independent"` // durability with independent failures only
	Correlated  Durability `json:"correlated"`  // durability with outages that affect many nodes
}

// Durability holds the data loss statistics of a scheme. Times are in years and rates per year.
type Durability struct {
	// Closed, Exact and Sim are one redundancy group's MTTDL by formula, Markov chain and
	// simulation. SimError is the simulation's 95 % margin of error, or 0 if it saw no loss.
	Closed   float64 `json:"closed"`
	Exact    float64 `json:"exact"`
	Sim      float64 `json:"sim"`
	SimError float64 `json:"simError"`
	// The fleet's MTTDL, its annual loss probability, and its loss events per year by kind.
	Fleet      float64 `json:"fleet"`
	Year       float64 `json:"year"`
	Failures   float64 `json:"failures"`
	Unreadable float64 `json:"unreadable"`
	Burst      float64 `json:"burst"`
	Ruin       float64 `json:"ruin"`
	// LostPerPB is the user bytes lost per year and petabyte (1e15 bytes) stored.
	LostPerPB float64 `json:"lostPerPB"`
	// CriticalSeconds is the mean time per year in which one more failure would lose data.
	CriticalSeconds float64 `json:"criticalSeconds"`
}

// finiteOrZero returns x, or 0 if x is infinite or NaN, as happens when a simulation sees no loss.
func finiteOrZero(x float64) float64 {
	if math.IsInf(x, 0) || math.IsNaN(x) {
		return 0
	}
	return x
}

// Options configures the simulations of CompareSchemes.
type Options struct {
	Cycles int    // simulated failure cycles per scheme and scenario; default 100,000
	Seed   uint64 // random seed, for reproducible results
}

// AllSchemes returns both the benchmarked schemes and those that are only modeled.
func AllSchemes() []result.Scheme { return append(result.Schemes(), result.ModelOnlySchemes()...) }

// CompareSchemes evaluates all schemes on one fleet, with and without correlated failures, and
// checks the model against published figures. It takes a few seconds.
func CompareSchemes(p Params, o Options) (*Comparison, error) {
	if err := p.Validate(); err != nil {
		return nil, err
	}
	o.Cycles = cmp.Or(o.Cycles, 100_000)
	c := &Comparison{Params: p}
	for _, s := range AllSchemes() {
		m := SchemeModel{Scheme: s, Title: s.Title(), Modelled: slices.Contains(result.ModelOnlySchemes(), s)}
		for _, scenario := range []struct {
			p   Params
			out *Durability
		}{{p.WithoutOutages(), &m.Independent}, {p, &m.Correlated}} {
			g, pl, err := scenario.p.BuildSchemeModel(s)
			if err != nil {
				return nil, fmt.Errorf("%w (%s)", err, s.Title())
			}
			*scenario.out = computeDurability(g, pl, o)
			m.Overhead = pl.Overhead
			m.UserPB = pl.Groups * pl.UserBytes / 1e15
			if len(g.Survive) > 0 {
				m.DiskHours = g.Causes[0].repairTime(1)
				m.NodeHours = g.Causes[g.causeIndex("node")].repairTime(1)
			}
			if g.Inner != nil {
				m.DiskHours = g.Inner.Repair
			}
			if !pl.Spread {
				m.NodeHours = 0
			}
		}
		c.Schemes = append(c.Schemes, m)
	}
	var err error
	if c.Sensitivity, err = sweepParameters(p); err != nil {
		return nil, err
	}
	c.Checks = CompareWithPublishedResults()
	return c, nil
}

func computeDurability(g RedundancyGroup, pl Placement, o Options) Durability {
	exact, sim := SolveExactDataLossRate(g), SimulateDataLossRate(g, SimConfig{Cycles: o.Cycles, Seed: o.Seed})
	f := EstimateFleetDataLoss(g, pl, exact)
	return Durability{
		Closed: ApproximateDataLossRate(g).MTTDLYears(), Exact: exact.MTTDLYears(), Sim: finiteOrZero(sim.MTTDLYears()), SimError: finiteOrZero(sim.Error / HoursPerYear),
		Fleet: f.MTTDL / HoursPerYear, Year: f.Year,
		Failures: f.Events[Failures] * HoursPerYear, Unreadable: f.Events[Unreadable] * HoursPerYear,
		Burst: f.Events[BurstLoss] * HoursPerYear, Ruin: f.Events[TotalLoss] * HoursPerYear,
		LostPerPB: bytesLostPerPetabyteYear(f), CriticalSeconds: f.Critical * 3600,
	}
}
