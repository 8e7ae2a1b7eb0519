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

// findLeastLossRatio divides the expected loss of a by that of b, with each failure rate at its
// ends and at its assumed value. The ends alone do not suffice: a ratio can peak between them.
func findLeastLossRatio(t *testing.T, c *fleet.Comparison, a, b result.Scheme) float64 {
	clusters := []fleet.Cluster{c.Cluster}
	for _, assumption := range fleet.Assumptions() {
		for _, cluster := range clusters {
			low, high := assumption.FindRange(cluster)
			clusters = append(clusters, low, high)
		}
	}
	least := math.Inf(1)
	for _, cluster := range clusters {
		x, err := cluster.Estimate(c.LookUp(a).Layout)
		require.NoError(t, err)
		y, err := cluster.Estimate(c.LookUp(b).Layout)
		require.NoError(t, err)
		least = min(least, x.LostShare()/y.LostShare())
	}
	return least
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
		return strings.Join(strings.Fields(string(text)), " ")
	}
	for _, page := range []string{"README.md", "docs/concepts/redundancy.md"} {
		assert.Contains(t, readWords(page), defaultVerdict)
		assert.Contains(t, readWords(page), fmt.Sprintf("%d nodes in %d racks", c.Cluster.Nodes, c.Cluster.Racks))
	}
	assert.Contains(t, readWords("README.md"), fmt.Sprintf("%g%% of the nodes and %g%% of the racks are lost each year, and that the power fails every %g years",
		100*c.Cluster.NodeAFR, 100*c.Cluster.RackAFR, 1/c.Cluster.OutagesPerYear))
}

func TestOtherClustersGetRatiosAtEqualOrLowerCost(t *testing.T) {
	const ratios = `\n +risk \S+ \(\S+ to \S+\), expected loss \S+ \(\S+ to \S+\)\n`
	for want, change := range map[string]func(*fleet.Cluster){
		`node \(1.25x\) / RAID-5 across nodes \(1.25x\)` + ratios: func(c *fleet.Cluster) { c.Racks = 1 },
		`replicas \(2.50x\) / RS-3-2 \(1.67x\)` + ratios:          func(c *fleet.Cluster) { c.OutagesPerYear = 0 },
		`is as cheap\n.* / 2 replicas \(2.00x\)` + ratios:         func(c *fleet.Cluster) { c.Nodes, c.Racks = 3, 1 },

		`(?s)^Use hardware-style .* more than one`: func(c *fleet.Cluster) { c.Nodes, c.Racks = 1, 1 },
		`^Use software .* at least 3 disks`:        func(c *fleet.Cluster) { c.DisksPerNode = 2 },
		`^There is no verdict`:                     func(c *fleet.Cluster) { c.Nodes, c.Racks, c.DisksPerNode = 1, 1, 1 },
		`^Nothing fails`:                           func(c *fleet.Cluster) { failOnlyDisks(c); c.DiskAFR = 0 },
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
