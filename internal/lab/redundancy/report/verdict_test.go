package report

import (
	"fmt"
	"math"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/internal/lab/redundancy/fleet"
	"redoubt/internal/lab/redundancy/result"
)

// compareSchemes estimates the given schemes on the default cluster, after a change.
func compareSchemes(change func(*fleet.Cluster), schemes ...result.Scheme) *fleet.Comparison {
	c := fleet.DefaultCluster()
	change(&c)
	return c.CompareSchemes(schemes, 4)
}

func failOnlyDisks(c *fleet.Cluster) { c.NodeAFR, c.RackAFR, c.OutagesPerYear = 0, 0, 0 }

// resizeCluster returns a change for compareSchemes.
func resizeCluster(nodes, racks int) func(*fleet.Cluster) {
	return func(c *fleet.Cluster) { c.Nodes, c.Racks = nodes, racks }
}

// varyRates returns c with each failure rate at its ends and at its assumed value. The ends alone
// do not suffice: a ratio can peak between them.
func varyRates(c fleet.Cluster) []fleet.Cluster {
	clusters := []fleet.Cluster{c}
	for _, assumption := range fleet.Assumptions() {
		for _, cluster := range clusters {
			low, high := assumption.FindRange(cluster)
			clusters = append(clusters, low, high)
		}
	}
	return clusters
}

// findLeastLossRatio divides the expected loss of a by that of b, for the clusters of varyRates.
func findLeastLossRatio(t *testing.T, c *fleet.Comparison, a, b result.Scheme) float64 {
	least := math.Inf(1)
	for _, cluster := range varyRates(c.Cluster) {
		x, err := cluster.Estimate(c.LookUp(a).Layout)
		require.NoError(t, err)
		y, err := cluster.Estimate(c.LookUp(b).Layout)
		require.NoError(t, err)
		least = min(least, x.LostShare()/y.LostShare())
	}
	return least
}

func TestOneMachineVerdictHoldsOverThePlausibleRange(t *testing.T) {
	c := compareSchemes(resizeCluster(1, 1), result.Schemes()...)
	require.Equal(t, oneMachineVerdict, chooseVerdict(c))
	assert.Nil(t, c.FindBaseline(), "no software scheme fits on one DataNode")
	assert.Equal(t, fleet.Lower, c.CompareLoss(result.RAIDNode, result.None).Order())

	// The loss of the whole machine accounts for most of the expected loss.
	array := c.LookUp(result.RAIDNode).Layout
	for _, cluster := range varyRates(c.Cluster) {
		all, err := cluster.Estimate(array)
		require.NoError(t, err)

		failOnlyDisks(&cluster)
		disksOnly, err := cluster.Estimate(array)
		require.NoError(t, err)
		require.Less(t, disksOnly.LostShare(), all.LostShare()/2)
	}
}

func TestOneRackVerdictHoldsOverThePlausibleRange(t *testing.T) {
	for nodes := 3; nodes <= 5; nodes++ {
		c := compareSchemes(resizeCluster(nodes, 1), result.Schemes()...)
		require.Equal(t, oneRackVerdict, chooseVerdict(c))
		assert.Subset(t, c.Recommend(), []fleet.Advice{
			{UseCase: fleet.BulkData, Scheme: result.Three}, {UseCase: fleet.SyncedData, Scheme: result.Three},
		})

		for _, other := range c.Schemes {
			if other.Unfit == "" {
				assert.False(t, other.SurvivesRack, other.Scheme)
				least := findLeastLossRatio(t, c, other.Scheme, result.Three)
				assert.GreaterOrEqual(t, least, 1.0, "%s on %d nodes", other.Scheme, nodes)
			}
		}

		for _, cluster := range varyRates(c.Cluster) {
			all, err := cluster.Estimate(c.LookUp(result.Three).Layout)
			require.NoError(t, err)
			cluster.RackAFR = 0
			withoutRack, err := cluster.Estimate(c.LookUp(result.Three).Layout)
			require.NoError(t, err)
			require.Less(t, withoutRack.LostShare(), all.LostShare()/2)
		}
	}
}

// The redundancy page says that arrays win on these clusters if a third replica does not fit.
func TestArraysWinOnFewMachinesOrInTwoRacks(t *testing.T) {
	for _, size := range [][2]int{{2, 1}, {3, 1}, {4, 1}, {4, 2}, {12, 2}} {
		c := compareSchemes(resizeCluster(size[0], size[1]), result.Schemes()...)
		arrays := c.LookUp(result.RAIDReplicas)
		x := c.CompareLoss(arrays.Scheme, c.FindBestSoftware(arrays.Overhead).Scheme)
		assert.Equal(t, fleet.Lower, x.Risk.Order, size)
		assert.Contains(t, []fleet.Order{fleet.Lower, fleet.Similar}, x.Loss.Order, size)
	}
}

// The redundancy page gives this advice.
func TestTwoToFourRacksNeedThreeReplicas(t *testing.T) {
	for racks := 2; racks <= 4; racks++ {
		c := compareSchemes(resizeCluster(12, racks), result.Schemes()...)
		assert.Contains(t, c.Recommend(), fleet.Advice{UseCase: fleet.BulkData, Scheme: result.Three})
	}
}

func TestDefaultVerdictHoldsOverThePlausibleRange(t *testing.T) {
	c := compareSchemes(func(*fleet.Cluster) {}, result.Schemes()...)
	require.Equal(t, defaultVerdict, chooseVerdict(c))
	divideSpace := func(a, b result.Scheme) float64 { return c.LookUp(a).Overhead / c.LookUp(b).Overhead }

	assert.InDelta(t, 1, divideSpace(result.RAIDCluster, result.RAIDNode), 0.005)
	least := findLeastLossRatio(t, c, result.RAIDNode, result.RAIDCluster)
	assert.Contains(t, defaultVerdict, fmt.Sprintf(" at least %g times less", 10*math.Floor(least/10)))

	assert.Greater(t, findLeastLossRatio(t, c, result.RAIDReplicas, result.RS63), 1.0)
	assert.Contains(t, defaultVerdict, fmt.Sprintf(" %.0f%% of the space", 100*divideSpace(result.RS63, result.RAIDReplicas)))

	readWords := func(page string) string {
		text, err := os.ReadFile(repositoryRoot + page)
		require.NoError(t, err)
		return strings.Join(strings.Fields(strings.ReplaceAll(string(text), "**", "")), " ")
	}
	for _, page := range []string{"README.md", "docs/concepts/redundancy.md"} {
		for _, verdict := range []string{oneMachineVerdict, oneRackVerdict, defaultVerdict} {
			assert.Contains(t, readWords(page), verdict)
		}
		assert.Contains(t, readWords(page), fmt.Sprintf("%d machines in %d racks", c.Cluster.Nodes, c.Cluster.Racks))
	}
	assert.Contains(t, readWords("README.md"), fmt.Sprintf("%g%% of the nodes and %g%% of the racks are lost each year, and that the power fails every %g years",
		100*c.Cluster.NodeAFR, 100*c.Cluster.RackAFR, 1/c.Cluster.OutagesPerYear))
}

func TestOtherClustersGetRatiosAtEqualOrLowerCost(t *testing.T) {
	const ratios = `\n +risk \S+ \(\S+ to \S+\), expected loss \S+ \(\S+ to \S+\)\n`
	for want, change := range map[string]func(*fleet.Cluster){
		`node \(1.25x\) / RAID-5 across nodes \(1.25x\)` + ratios: func(c *fleet.Cluster) { c.Racks = 1 },
		`replicas \(2.50x\) / RS-3-2 \(1.67x\)` + ratios:          func(c *fleet.Cluster) { c.OutagesPerYear = 0 },
		`is as cheap\n.* / 2 replicas \(2.00x\)` + ratios:         func(c *fleet.Cluster) { c.Nodes, c.Racks = 3, 3 },

		`winner: RAID-5 \+ 2 replicas\n`:                     resizeCluster(12, 2),
		`winner: RAID-5 \+ 2 replicas, by risk only`:         resizeCluster(2, 1),
		`winner: RAID-5 across nodes, by expected loss only`: resizeCluster(6, 1),
		`winner: neither; it depends`:                        resizeCluster(12, 4),

		`^Use software .* at least 3 disks`: func(c *fleet.Cluster) { c.DisksPerNode = 2 },
		`^There is no verdict`:              func(c *fleet.Cluster) { c.Nodes, c.Racks, c.DisksPerNode = 1, 1, 1 },
		`^Nothing fails`:                    func(c *fleet.Cluster) { failOnlyDisks(c); c.DiskAFR = 0 },
	} {
		assert.Regexp(t, want, FormatVerdict(compareSchemes(change, result.Schemes()...)))
	}
	assert.Equal(t, ratiosIntroduction, chooseVerdict(fleet.DefaultCluster().CompareSchemes(result.Schemes(), 3)), "narrower parity groups")
}

func TestSectorsAreBlamedOnlyIfTheyDominate(t *testing.T) {
	for want, change := range map[string]func(*fleet.Cluster){
		"With redundancy, risks above 1% are mostly single unreadable sectors.": func(*fleet.Cluster) {},
		"The risk of 2 replicas is mostly that of a single unreadable sector.":  func(c *fleet.Cluster) { c.NodeAFR = 0.05 },
		"": func(c *fleet.Cluster) { c.ReadErrorRate = 0 },
	} {
		assert.Equal(t, want, DescribeSectorRisk(compareSchemes(change, result.None, result.RAIDNode, result.Two, result.Three)))
	}
}
