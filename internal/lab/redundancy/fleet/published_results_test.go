package fleet

import (
	"math"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/lab/redundancy/result"
)

// computeTextbookMTTDL returns the mean time to data loss of n disks that tolerate m failures and are
// repaired in parallel. Patterson, Gibson and Katz (A Case for RAID, SIGMOD 1988) give it for m = 1.
func computeTextbookMTTDL(n, m int, mttf, mttr float64) float64 {
	mttdl := mttf / float64(n)
	for i := 1; i <= m; i++ {
		mttdl *= float64(i) * mttf / (float64(n-i) * mttr)
	}
	return mttdl
}

// solveMarkovChain returns the exact mean time to data loss of a birth-death chain. repairRate is
// the rate at which a group with the given number of lost units regains one.
func solveMarkovChain(n, m int, mttf float64, repairRate func(lost int) float64) (mttdl float64) {
	step := 0.0 // mean time from the first visit of a state to that of the next
	for lost := 0; lost <= m; lost++ {
		step = (1 + repairRate(lost)*step) * mttf / float64(n-lost)
		mttdl += step
	}
	return mttdl
}

// Sathiamoorthy et al., XORing Elephants, PVLDB 2013, Table 1: 30 PB, a node MTTF of four years,
// blocks of 256 MB and 1 Gb/s for repairs. The units are binary.
func TestMarkovChainMatchesXorbasPaper(t *testing.T) {
	const block = 256 << 20
	hours := solveMarkovChain(3, 2, 4*hoursPerYear, func(int) float64 { return 3600 * (1 << 30) / 8 / block })
	require.InEpsilon(t, 2.3079e10, hours/24/(30*(1<<50)/(3*block)), 1e-4)
}

// Huang et al., Erasure Coding in Windows Azure Storage, USENIX ATC 2012, Table 1: 400 nodes of 16 TB,
// 1 Gb/s, and 30 minutes for each repair but the first. We infer a node MTTF of five years, and a
// tenth of the bandwidth for repairs.
func TestMarkovChainMatchesAzurePaper(t *testing.T) {
	repairRate := func(lost int) float64 {
		if lost == 1 {
			return 3600 * 0.1 * 399 * (1 << 30) / 8 / (16 << 40)
		}
		return 2
	}
	require.InEpsilon(t, 3.5e9, solveMarkovChain(3, 2, 5*hoursPerYear, repairRate)/hoursPerYear, 0.03)
	require.InEpsilon(t, 6.1e11, solveMarkovChain(9, 3, 5*hoursPerYear, repairRate)/hoursPerYear, 0.03)
}

// Cidon et al., Copysets, USENIX ATC 2013, section 1: with three random replicas on 5,000 nodes, an
// outage that destroys 1 % of the nodes loses data with a probability of 99.99 %.
func TestOutageLosesDataAsInCopysetsPaper(t *testing.T) {
	c := clusterWithoutFailures(5000, 5000, 1)
	c.OutagesPerYear, c.OutageLoss = 1, 0.01
	require.InDelta(t, 0.9999, newClusterModel(c, threeReplicas).outageLoss().incidents*hoursPerYear, 0.001)
}

// Ford et al., Availability in Globally Distributed Storage Systems, OSDI 2010, section 8: correlated
// failures take away most of the advantage of a wide code.
func TestOutagesNarrowTheAdvantageOfWideCodes(t *testing.T) {
	c := clusterWithoutFailures(400, 40, 10)
	c.DiskAFR, c.NodeAFR = 0.02, 0.01
	advantage := func() float64 {
		return mustEstimate(t, c, threeReplicas).LossProbability / mustEstimate(t, c, rs63).LossProbability
	}
	independent := advantage()
	c.OutagesPerYear, c.OutageLoss = 0.25, 0.01
	require.Greater(t, independent, 3.0)
	require.Less(t, advantage(), 1.0)
}

func TestOutageLossAgreesWithSimulation(t *testing.T) {
	const outages = 40_000
	for _, x := range []struct {
		layout result.Layout
		racks  int
	}{{oneReplica, 4}, {twoReplicas, 4}, {threeReplicas, 4}, {parityGroup, 6}, {rs32, 3}, {rs63, 4}} {
		c := clusterWithoutFailures(12, x.racks, 1)
		c.DiskBytes = 200 * maxBlockBytes / c.Fill
		c.OutagesPerYear, c.OutageLoss = hoursPerYear, 0.12
		m := newClusterModel(c, x.layout)
		rng := rand.New(rand.NewPCG(1, 2))
		groups := placeRedundancyGroups(m, rng)
		isFatal, incidents := map[diskSet]bool{}, 0.0
		for range outages {
			var down diskSet
			for node := range c.Nodes {
				if rng.Float64() < c.OutageLoss {
					down |= diskRange(node, 1)
				}
			}
			if _, known := isFatal[down]; !known {
				for _, g := range groups {
					isFatal[down] = isFatal[down] || (g&down).len() > x.layout.Spare
				}
			}
			if isFatal[down] {
				incidents++
			}
		}
		require.InEpsilon(t, incidents/outages, m.outageLoss().incidents, 0.1, "%+v", x)
	}
}

func computeReadErrorProbability(bytes, errorsPerBit float64) float64 {
	return -math.Expm1(-8 * bytes * errorsPerBit)
}
