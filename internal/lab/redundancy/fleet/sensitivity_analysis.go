package fleet

import (
	"fmt"

	"redoubt/internal/lab/redundancy/result"
)

// Sweep shows how the bytes lost vary with one parameter while all others stay fixed.
type Sweep struct {
	Name  string        `json:"name"` // stable identifier of the swept parameter
	Title string        `json:"title"`
	At    []float64     `json:"at"` // parameter values, in hours or bytes
	Lines []SweepSeries `json:"lines"`
}

// SweepSeries holds one scheme's results in a Sweep.
type SweepSeries struct {
	Scheme result.Scheme `json:"scheme"`
	Title  string        `json:"title"`
	// Bytes lost per year and petabyte at each value, without and with correlated failures.
	Independent []float64 `json:"independent"`
	Correlated  []float64 `json:"correlated"`
}

// sweepParameters computes each scheme's data loss for a range of failure detection times and a
// range of disk sizes.
func sweepParameters(p Params) ([]Sweep, error) {
	var all []Sweep
	for _, x := range []struct {
		name, title string
		at          []float64
		set         func(p *Params, x float64)
	}{
		{"detect", "time to detect a loss", []float64{1. / 60, 5. / 60, 15. / 60, 1, 6, 24}, func(p *Params, x float64) { p.DetectDisk, p.DetectNode = x, x }},
		{"disk", "size of a disk", []float64{2e12, 4e12, 8e12, 16e12, 32e12, 64e12}, func(p *Params, x float64) { p.DiskBytes = x }},
	} {
		sweep := Sweep{Name: x.name, Title: x.title, At: x.at}
		for _, s := range AllSchemes() {
			l := SweepSeries{Scheme: s, Title: s.Title()}
			for _, v := range x.at {
				q := p
				x.set(&q, v)
				for _, scenario := range []struct {
					p   Params
					out *[]float64
				}{{q.WithoutOutages(), &l.Independent}, {q, &l.Correlated}} {
					g, pl, err := scenario.p.BuildSchemeModel(s)
					if err != nil {
						return nil, fmt.Errorf("%w (%s)", err, s.Title())
					}
					*scenario.out = append(*scenario.out, bytesLostPerPetabyteYear(EstimateFleetDataLoss(g, pl, SolveExactDataLossRate(g))))
				}
			}
			sweep.Lines = append(sweep.Lines, l)
		}
		all = append(all, sweep)
	}
	return all, nil
}

// bytesLostPerPetabyteYear sums the bytes lost over all kinds of loss.
func bytesLostPerPetabyteYear(f LossEstimate) (sum float64) {
	for _, b := range f.Bytes {
		sum += b * 1e15
	}
	return sum
}
