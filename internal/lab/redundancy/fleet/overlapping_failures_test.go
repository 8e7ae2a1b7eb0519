package fleet

import (
	"fmt"
	"math"
	"math/bits"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/internal/lab/redundancy/result"
	"redoubt/internal/test/long"
)

// diskSet is a bit set of disks, for a cluster with at most 64 of them.
type diskSet uint64

func diskRange(first, count int) diskSet { return (1<<count - 1) << first }

func (s diskSet) len() int { return bits.OnesCount64(uint64(s)) }

// placeRedundancyGroups places each redundancy group on random disks, and returns each group's
// disks. Racks must be of equal size.
func placeRedundancyGroups(m *clusterModel, rng *rand.Rand) (groups []diskSet) {
	perRack := m.Nodes / m.Racks
	for _, spread := range m.rackDistributions() {
		for range int(math.Round(m.groups * spread.share)) {
			var group diskSet
			racks := rng.Perm(m.Racks)
			for i, blocks := range spread.blocks {
				for _, node := range rng.Perm(perRack)[:blocks] {
					group |= diskRange((racks[i]*perRack+node)*m.DisksPerNode+rng.IntN(m.DisksPerNode), 1)
				}
			}
			groups = append(groups, group)
		}
	}
	return groups
}

// simulateCluster injects random failures, and repairs each after DetectionTime on average. It
// returns the data loss incidents per hour and the fraction of redundancy groups lost per hour.
func simulateCluster(m *clusterModel, failures int) hourlyLoss {
	rng := rand.New(rand.NewPCG(1, 2))
	groups := placeRedundancyGroups(m, rng)
	// Cached number of lost redundancy groups, by set of failed disks.
	lostGroups := map[diskSet]int{}
	countLost := func(down diskSet) int {
		n, ok := lostGroups[down]
		if !ok {
			for _, g := range groups {
				if (g & down).len() > m.layout.Spare {
					n++
				}
			}
			lostGroups[down] = n
		}
		return n
	}
	type failure struct {
		disks    diskSet
		repaired float64
	}
	var active []failure
	var now float64
	var total hourlyLoss
	disks := m.Nodes * m.DisksPerNode
	diskRate := float64(disks) * m.DiskAFR / hoursPerYear
	nodeRate := float64(m.Nodes) * m.NodeAFR / hoursPerYear
	rate := diskRate + nodeRate + float64(m.Racks)*m.RackAFR/hoursPerYear
	for range failures {
		now += rng.ExpFloat64() / rate
		active = slices.DeleteFunc(active, func(f failure) bool { return f.repaired < now })
		var down diskSet
		for _, f := range active {
			down |= f.disks
		}
		size := disks / m.Racks
		if x := rng.Float64() * rate; x < diskRate {
			size = 1
		} else if x < diskRate+nodeRate {
			size = m.DisksPerNode
		}
		failed := diskRange(rng.IntN(disks/size)*size, size)
		active = append(active, failure{failed, now + rng.ExpFloat64()*m.DetectionTime.Hours()})
		if before, after := countLost(down), countLost(down|failed); after > before {
			total.share += float64(after-before) / float64(len(groups))
			if before == 0 {
				total.incidents++
			}
		}
	}
	return hourlyLoss{incidents: total.incidents / now, share: total.share / now}
}

// The calculated data loss rates must agree with a simulation of every disk and redundancy group.
// Failures are so frequent here that the simulation sees thousands of losses.
func TestLossRatesAgreeWithSimulation(t *testing.T) {
	long.SkipUnlessEnabled(t)
	for _, x := range []struct {
		layout       result.Layout
		racks        int
		blocksOnDisk float64
	}{
		{twoReplicas, 1, 300}, {twoReplicas, 4, 300}, {twoReplicas, 12, 300}, {twoReplicas, 4, 30},
		{threeReplicas, 2, 600}, {threeReplicas, 4, 600}, {threeReplicas, 12, 600},
		{rs32, 2, 600}, {rs32, 3, 600}, {rs32, 6, 600}, {rs63, 3, 600}, {rs63, 4, 600},
	} {
		t.Run(fmt.Sprintf("%d+%d on %d racks", x.layout.Data, x.layout.Spare, x.racks), func(t *testing.T) {
			c := withFixedRepairTime(clusterWithoutFailures(12, x.racks, 2), 300*time.Hour)
			c.DiskBytes = x.blocksOnDisk * maxBlockBytes / c.Fill
			c.DiskAFR = 0.04
			c.NodeAFR = 0.04
			c.RackAFR = 0.04
			m := newClusterModel(c, x.layout)
			want, got := simulateCluster(m, 2_000_000), m.lossRates()
			t.Logf("model/simulation: incidents %.3f, share %.3f", got.incidents/want.incidents,
				got.share/want.share)
			require.InEpsilon(t, want.incidents, got.incidents, 0.1)
			require.InEpsilon(t, want.share, got.share, 0.1)
		})
	}
}
