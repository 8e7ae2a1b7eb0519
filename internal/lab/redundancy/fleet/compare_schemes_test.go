package fleet

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/lab/redundancy/result"
)

func TestRecommendationFollowsFromEstimates(t *testing.T) {
	recommend := func(change func(*Cluster)) (schemes []result.Scheme) {
		c := DefaultCluster()
		change(&c)
		for _, a := range c.CompareSchemes(result.Schemes(), 4).Recommend() {
			schemes = append(schemes, a.Scheme)
		}
		return schemes
	}
	require.Equal(t, []result.Scheme{result.RS63, result.Three, result.RAIDReplicas, result.RAIDCluster, result.RAIDNode},
		recommend(func(*Cluster) {}))
	require.NotContains(t, recommend(func(c *Cluster) { c.RackAFR = 0 }), result.RAIDReplicas)
	require.Equal(t, result.Three, recommend(func(c *Cluster) { c.Nodes, c.Racks, c.DisksPerNode = 3, 3, 1 })[0])
	require.Equal(t, []result.Scheme{result.RAIDNode}, recommend(func(c *Cluster) { c.Nodes, c.Racks = 1, 1 }))
}

func TestDecidingAssumptionReversesTwoSchemes(t *testing.T) {
	c := DefaultCluster()
	with := c.CompareSchemes(result.Schemes(), 4)
	d, ok := with.FindDecidingAssumption()
	require.True(t, ok)
	d.remove(&c)
	without := c.CompareSchemes(result.Schemes(), 4)
	require.Greater(t, with.LookUp(d.Winner).LossProbability, with.LookUp(d.Loser).LossProbability)
	require.Less(t, without.LookUp(d.Winner).LossProbability, without.LookUp(d.Loser).LossProbability)
}
