package fleet

import (
	"math"
	"math/big"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/lab/redundancy/result"
	"redoubt/internal/test/long"
)

// preciseBirthDeathMTTDL returns the mean time to absorption of a birth-death chain, computed with
// 200-bit floats. State i has failure rate fail[i] and repair rate repair[i].
func preciseBirthDeathMTTDL(fail, repair []float64) float64 {
	f := func(x float64) *big.Float { return new(big.Float).SetPrec(200).SetFloat64(x) }
	// The time from i to i+1: t(i) = 1/fail(i) + repair(i)/fail(i) * t(i-1).
	sum, last := f(0), f(0)
	for i := range fail {
		t := new(big.Float).SetPrec(200).Mul(f(repair[i]), last)
		t.Add(t, f(1)).Quo(t, f(fail[i]))
		sum.Add(sum, t)
		last = t
	}
	out, _ := sum.Float64()
	return out
}

// TestMarkovSolverKeepsPrecision compares the solver with 200-bit arithmetic, for rates from 1e-12
// to 1e9 and absorption times up to 1e80 hours.
func TestMarkovSolverKeepsPrecision(t *testing.T) {
	for _, mu := range []float64{1e-3, 1, 1e3, 1e9} {
		for _, lambda := range []float64{1e-12, 1e-8, 1e-4} {
			for m := 0; m <= 6; m++ {
				c := &markovChain{}
				var fail, repair []float64
				for i := range m + 1 {
					c.addState()
					fail = append(fail, float64(m+2-i)*lambda)
					repair = append(repair, float64(i)*mu)
				}
				for i := range m + 1 {
					if i < m {
						c.rate[i][i+1] = fail[i]
					} else {
						c.absorb[i][Failures] = fail[i]
					}
					if i > 0 {
						c.rate[i][i-1] = repair[i]
					}
				}
				require.InEpsilon(t, preciseBirthDeathMTTDL(fail, repair), c.solve().MTTDL, 1e-13, "mu %v lambda %v m %d", mu, lambda, m)
			}
		}
	}
}

// The probability of data loss matches the MTTDL when losses are rare, follows the exponential
// distribution for a single disk, and tends to 1 over time.
func TestLossProbabilityMatchesMTTDL(t *testing.T) {
	one := RedundancyGroup{Units: 1, Causes: []FailureCause{{Name: "disk", Rate: 1e-3}}}
	for _, h := range []float64{1e-3, 1, 500, 1e5} {
		require.InEpsilon(t, -math.Expm1(-1e-3*h), LossProbability(one, h), 1e-9)
	}
	for _, s := range result.Schemes() {
		if s.Layout(4).Striped && !long.Enabled() { // striped schemes have the largest Markov chains
			continue
		}
		g, _, err := Defaults().BuildSchemeModel(s)
		require.NoError(t, err)
		for _, years := range []float64{1, 10} {
			// From the healthy state, the loss rate reaches its steady value after a few repair
			// times.
			want := -math.Expm1(-years / SolveExactDataLossRate(g).MTTDLYears())
			require.InEpsilon(t, want, LossProbability(g, years*HoursPerYear), 0.01, s)
		}
		require.Zero(t, LossProbability(g, 0))
		require.Less(t, LossProbability(g, 1), LossProbability(g, 2))
		require.InDelta(t, 1, LossProbability(g, 1e3*SolveExactDataLossRate(g).MTTDL), 1e-9)
	}
}

// Losses are frequent here, so that the simulation sees them without importance sampling too.
func TestImportanceSamplingDoesNotChangeResult(t *testing.T) {
	g := newMDSCodeGroup(5, 1, 1000, false, 20)
	g.Unreadable = 0.1
	unbiased := SimulateDataLossRate(g, SimConfig{Cycles: 100_000, Unbiased: true, Seed: 5})
	require.InEpsilon(t, SolveExactDataLossRate(g).MTTDL, unbiased.MTTDL, 0.05)
	require.Greater(t, unbiased.Losses, 1000)
	require.Equal(t, unbiased, SimulateDataLossRate(g, SimConfig{Cycles: 100_000, Unbiased: true, Seed: 5}))
}

func BenchmarkFleetSimulation(b *testing.B) {
	p := unreliableFleet()
	years := 0.0
	for b.Loop() {
		s, err := SimulateFleet(p, result.RAIDCluster, 2000, 1)
		require.NoError(b, err)
		years += s.DeviceYears
	}
	b.ReportMetric(years/b.Elapsed().Seconds(), "device-years/s")
}

func BenchmarkGroupSimulation(b *testing.B) {
	g, _, err := Defaults().BuildSchemeModel(result.RAIDCluster)
	require.NoError(b, err)
	years := 0.0
	for b.Loop() {
		years += SimulateDataLossRate(g, SimConfig{Cycles: 20_000}).DeviceYears
	}
	b.ReportMetric(years/b.Elapsed().Seconds(), "device-years/s")
}

// LossProbability returns the exact probability that a healthy group loses data within the given
// hours.
func LossProbability(g RedundancyGroup, hours float64) float64 {
	return buildMarkovChain(&g).absorptionProbability(hours)
}

// absorptionProbability returns the probability that the Markov chain goes from the healthy state 0
// to data loss within time t.
//
// It computes the transition matrix for a short step t/2^s (by uniformization) and squares it s
// times. It avoids subtraction, so a probability of 1e-20 is as precise as one of 0.5.
func (c *markovChain) absorptionProbability(t float64) float64 {
	n := len(c.absorb)
	leave, top := make([]float64, n), 0.0
	for i := range leave {
		for j, r := range c.rate[i] {
			if j != i {
				leave[i] += r
			}
		}
		for _, a := range c.absorb[i] {
			leave[i] += a
		}
		top = max(top, leave[i])
	}
	if top == 0 || t <= 0 {
		return 0
	}
	top *= 2
	squarings := max(0, int(math.Ceil(math.Log2(top*t))))
	h := math.Ldexp(t, -squarings) // time step, small enough that the highest rate times h is <= 1
	// Convert the transition rates to a matrix of probabilities for one discrete step
	// (uniformization). The last column is data loss.
	unit := make([][]float64, n)
	for i := range unit {
		unit[i] = make([]float64, n+1)
		for j, r := range c.rate[i] {
			unit[i][j] = r / top
		}
		unit[i][i] = (top - leave[i]) / top
		for _, a := range c.absorb[i] {
			unit[i][n] += a / top
		}
	}
	power, sum := identityMatrix(n), identityMatrix(n)
	weight := math.Exp(-top * h)
	scaleMatrix(sum, weight)
	for k := 1; k < 40; k++ {
		power = multiplyTransitionMatrices(power, unit)
		weight *= top * h / float64(k)
		for i := range sum {
			for j := range sum[i] {
				sum[i][j] += weight * power[i][j]
			}
		}
	}
	for range squarings {
		sum = multiplyTransitionMatrices(sum, sum)
	}
	return min(1, sum[0][n])
}

// identityMatrix returns the n-by-n identity matrix, with an extra column of zeros for the data
// loss state.
func identityMatrix(n int) [][]float64 {
	m := make([][]float64, n)
	for i := range m {
		m[i] = make([]float64, n+1)
		m[i][i] = 1
	}
	return m
}

func scaleMatrix(m [][]float64, f float64) {
	for i := range m {
		for j := range m[i] {
			m[i][j] *= f
		}
	}
}

// multiplyTransitionMatrices returns the Markov transition matrix for step a followed by step b.
// The last column is the data loss state, which is never left.
func multiplyTransitionMatrices(a, b [][]float64) [][]float64 {
	n := len(a)
	out := make([][]float64, n)
	for i := range out {
		out[i] = make([]float64, n+1)
		out[i][n] = a[i][n]
		for k := range n {
			if f := a[i][k]; f != 0 {
				for j, x := range b[k] {
					out[i][j] += f * x
				}
			}
		}
		normalizeRow(out[i])
	}
	return out
}

// normalizeRow makes a row of a Markov transition matrix sum to 1, by scaling all entries but the
// last (data loss). This keeps rounding errors from growing when the matrix is squared repeatedly.
func normalizeRow(row []float64) {
	n := len(row) - 1
	row[n] = min(1, row[n])
	var transient float64
	for _, x := range row[:n] {
		transient += x
	}
	if transient > 0 {
		f := (1 - row[n]) / transient
		for j := range n {
			row[j] *= f
		}
	}
}
