package fleet

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/lab/redundancy/result"
	"redoubt/internal/minicluster"
	"redoubt/internal/namenode"
	"redoubt/internal/protocol"
	_ "redoubt/internal/test/hermetic"
	"redoubt/internal/test/long"
)

// countReplicasPerRack returns the number of replicas on each rack, in descending order.
func countReplicasPerRack(replicas []protocol.ReplicaHealth) []int {
	perRack := map[string]int{}
	for _, r := range replicas {
		perRack[r.Node.Location]++
	}
	return slices.SortedFunc(maps.Values(perRack), func(a, b int) int { return b - a })
}

// fetchReplicasByGroup returns the replicas of each block, parity group or block group below dir.
// It omits those that don't have exactly groupSize replicas.
func fetchReplicasByGroup(t require.TestingT, c *minicluster.Cluster, dir string, groupSize int) [][]protocol.ReplicaHealth {
	groups := map[dfs.BlockID][]protocol.ReplicaHealth{}
	require.NoError(t, c.NameNode().FsckTree(context.Background(), &protocol.Caller{User: c.User()}, dir, func(f *protocol.FileHealth) error {
		for _, b := range f.Blocks {
			id := b.ID
			if b.Group != nil {
				id = b.Group.Parity.ID
				if groups[id] == nil {
					groups[id] = slices.Clone(b.Group.Replicas)
				}
			}
			groups[id] = append(groups[id], b.Replicas...)
		}
		return nil
	}))
	return slices.DeleteFunc(slices.Collect(maps.Values(groups)), func(g []protocol.ReplicaHealth) bool {
		return len(g) != groupSize
	})
}

// A real cluster must spread each redundancy group over racks as the model expects. The NameNode
// relaxes its placement rules when too few DataNodes qualify, so a minority of the groups may
// differ.
func TestRackSpreadsMatchNameNode(t *testing.T) {
	long.SkipUnlessEnabled(t)
	const nodes = 15
	rackCounts := []int{3, 15}
	if long.Enabled() {
		rackCounts = []int{1, 2, 3, 5, 15}
	}
	for _, racks := range rackCounts {
		t.Run(fmt.Sprint(racks, " racks"), func(t *testing.T) {
			c := minicluster.Start(t, minicluster.Config{
				Datanodes: nodes, Racks: racks, HTTPPort: -1,
				NameNode: func(c *namenode.Config) { c.Blocks.Place.IgnoreLoad = true },
			})
			for i, x := range []struct {
				layout  result.Layout
				options client.CreateOptions
				files   int
				bytes   int
			}{
				{twoReplicas, client.CreateOptions{Replication: 2}, 4, 1},
				{threeReplicas, client.CreateOptions{Replication: 3}, 4, 1},
				{rs32, client.CreateOptions{ECPolicy: "RS-3-2-1024k"}, 1, 3 << 20},
				{rs63, client.CreateOptions{ECPolicy: "RS-6-3-1024k"}, 1, 6 << 20},
				{rs104, client.CreateOptions{ECPolicy: "RS-10-4-1024k"}, 1, 10 << 20},
				{parityGroup, client.CreateOptions{StoragePolicy: "RAID5"}, 32, 1},
			} {
				if x.layout.Striped {
					require.NoError(t,
						c.Client().Admin().EnableECPolicy(t.Context(), x.options.ECPolicy))
				}
				dir := fmt.Sprint("/", i)
				for file := range x.files {
					w, err := c.Client().Create(t.Context(), fmt.Sprint(dir, "/", file), x.options)
					require.NoError(t, err)
					_, err = w.Write(make([]byte, x.bytes))
					require.NoError(t, err)
					require.NoError(t, w.Close())
				}
				var want [][]int
				for _, s := range newClusterModel(clusterWithoutFailures(nodes, racks, 1), x.layout).rackDistributions() {
					want = append(want, s.blocks)
				}
				require.EventuallyWithT(t, func(t *assert.CollectT) {
					var unexpected [][]int
					groups := fetchReplicasByGroup(t, c, dir, x.layout.NodesPerStripe())
					for _, g := range groups {
						spread := countReplicasPerRack(g)
						if !slices.ContainsFunc(want, func(w []int) bool { return slices.Equal(w, spread) }) {
							unexpected = append(unexpected, spread)
						}
					}
					require.Greater(t, len(groups), x.files/12)
					require.Less(t, 2*len(unexpected), len(groups), "want %v, got %v", want,
						unexpected)
				}, time.Minute, 10*time.Millisecond)
			}
		})
	}
}

func TestRackSpreadsCoverAllGroups(t *testing.T) {
	for _, l := range allLayouts {
		for nodes := l.NodesPerStripe(); nodes <= 20; nodes++ {
			for racks := 1; racks <= nodes; racks++ {
				var share float64
				for _, s := range newClusterModel(clusterWithoutFailures(nodes, racks, 5), l).rackDistributions() {
					share += s.share
					require.LessOrEqual(t, len(s.blocks), racks)
					require.LessOrEqual(t, s.blocks[0], (nodes+racks-1)/racks,
						"more blocks than nodes on a rack")
				}
				require.InDelta(t, 1, share, 1e-9)
			}
		}
	}
}
