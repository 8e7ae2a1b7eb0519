package fleet

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestOneCopyOfNamespaceIsLostWithItsDiskNodeOrRack(t *testing.T) {
	risk := DefaultCluster().EstimateNamespaceRisk()
	require.InEpsilon(t, 1-math.Exp(-(0.02+0.01+0.001+0.25*0.005)), risk.OneCopy, 1e-9)
}

// If only disks fail, n copies are an n-way mirror.
func TestNameCopiesMatchTextbookMTTDL(t *testing.T) {
	for nodes, copies := range map[int]int{1: 2, 2: 3, 3: 4, 12: 4} {
		const repairHours = 48
		c := clusterWithoutFailures(nodes, 1, 1)
		c.DiskAFR, c.ReplacementTime = 0.02, repairHours*time.Hour
		mirrorRisk := func(n int) float64 {
			return hoursPerYear / computeTextbookMTTDL(n, n-1, hoursPerYear/c.DiskAFR, repairHours)
		}

		risk := c.EstimateNamespaceRisk()
		require.InEpsilon(t, mirrorRisk(copies), risk.Default, 0.01, "%d nodes", nodes)
		require.Equal(t, nodes >= 3, risk.HAFits)
		if risk.HAFits {
			require.InEpsilon(t, mirrorRisk(3), risk.HA, 0.01, "%d nodes", nodes)
		}
	}
}

// With instant repairs, a rack failure loses the namespace only if all copies are in that rack.
func TestFollowersMayShareTheNameNodesRack(t *testing.T) {
	for _, x := range []struct {
		nodes, racks int
		chance       float64 // that three random nodes are in the first rack
	}{
		{5, 1, 1},
		{12, 2, 6. / 12 * 5 / 11 * 4 / 10},
		{7, 3, 3. / 7 * 2 / 6 * 1 / 5},
		{12, 6, 0},
	} {
		c := clusterWithoutFailures(x.nodes, x.racks, 1)
		c.RackAFR = 0.001

		risk := c.EstimateNamespaceRisk()
		require.InDelta(t, x.chance*risk.OneCopy, risk.Default, 1e-15, "%+v", x)
		require.Equal(t, x.racks == 1, risk.HA > 0, "%+v", x)
	}
}

// simulateYearOfNamespace reports whether all copies are lost within a year. copies holds their
// nodes, and node n is in rack n % c.Racks.
func simulateYearOfNamespace(c Cluster, copies []int, rng *rand.Rand) bool {
	repairYears := c.ReplacementTime.Hours() / hoursPerYear
	disks, nodes, racks := c.DiskAFR*float64(len(copies)), c.NodeAFR*float64(c.Nodes), c.RackAFR*float64(c.Racks)
	eventsPerYear := disks + nodes + racks + c.OutagesPerYear

	lostUntil := make([]float64, len(copies))
	for now := rng.ExpFloat64() / eventsPerYear; now < 1; now += rng.ExpFloat64() / eventsPerYear {
		kind := rng.Float64() * eventsPerYear
		disk, node, rack := rng.IntN(len(copies)), rng.IntN(c.Nodes), rng.IntN(c.Racks)
		lostInOutage := make([]bool, c.Nodes)
		for n := range lostInOutage {
			lostInOutage[n] = rng.Float64() < c.OutageLoss
		}

		for i, host := range copies {
			var destroyed bool
			switch {
			case kind < disks:
				destroyed = i == disk
			case kind < disks+nodes:
				destroyed = host == node
			case kind < disks+nodes+racks:
				destroyed = host%c.Racks == rack
			default:
				destroyed = lostInOutage[host]
			}
			if destroyed {
				lostUntil[i] = now + repairYears*rng.ExpFloat64()
			}
		}
		if slices.Min(lostUntil) > now {
			return true
		}
	}
	return false
}

// The rates are so high that each kind of failure, and their overlaps, matter to the result.
func TestNamespaceRiskAgreesWithSimulation(t *testing.T) {
	const years = 60_000
	rng := rand.New(rand.NewPCG(1, 2))
	for _, size := range []struct{ nodes, racks int }{{1, 1}, {2, 2}, {4, 1}, {7, 2}, {6, 3}} {
		c := clusterWithoutFailures(size.nodes, size.racks, 1)
		c.DiskAFR, c.NodeAFR, c.RackAFR = 1, 0.6, 0.3
		c.OutagesPerYear, c.OutageLoss = 2, 0.3
		c.ReplacementTime = 10 * 24 * time.Hour

		var lostByDefault, lostWithHA float64
		for range years {
			followers := rng.Perm(c.Nodes)[:min(3, c.Nodes)]
			if simulateYearOfNamespace(c, append(followers, 0), rng) {
				lostByDefault++
			}
			if c.Nodes >= 3 && simulateYearOfNamespace(c, []int{0, 1, 2}, rng) {
				lostWithHA++
			}
		}

		risk := c.EstimateNamespaceRisk()
		require.InEpsilon(t, lostByDefault/years, risk.Default, 0.05, "%+v", size)
		if risk.HAFits {
			require.InEpsilon(t, lostWithHA/years, risk.HA, 0.05, "%+v", size)
		}
	}
}
