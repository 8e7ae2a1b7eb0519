package blockmanager

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
)

// For every state of a DataNode, an obstacle is found exactly if placement refuses the DataNode.
func TestPlacementObstaclesAgreeWithPlacement(t *testing.T) {
	w := newCluster(t, 1)
	n := w.m.registry.nodes["uuid-0"]
	volumes := n.Volumes
	const (
		decommissioning = 1 << iota
		noVolume
		full
		reserved
		excluded
		numStates
	)
	for _, name := range []string{"HOT", "WARM", "COLD", "ONE_SSD", "ALL_SSD"} {
		policy, _ := dfs.PolicyByName(name)
		for _, storageType := range []dfs.StorageType{dfs.StorageDisk, dfs.StorageSSD, dfs.StorageArchive} {
			for state := range numStates {
				r := &PlaceRequest{Count: 3, Size: testBlock, Policy: policy.ID}
				v := volumes[0]
				n.Admin, n.Volumes = dfs.AdminNormal, volumes[:1]
				v.Report.Type, v.Report.Remaining, v.Scheduled = storageType, testBlock, [2]int64{}
				if state&decommissioning != 0 {
					n.Admin = dfs.AdminDecommissioning
				}
				if state&noVolume != 0 {
					n.Volumes = nil
				}
				if state&full != 0 {
					v.Report.Remaining--
				}
				if state&reserved != 0 {
					v.Scheduled[0]++
				}
				if state&excluded != 0 {
					r.Exclude = []dfs.DataNodeID{n.ID}
				}
				o := w.m.FindPlacementObstacles(r)
				require.Len(t, w.m.ChooseTargets(r), o.Usable, "%s, %v, state %b: %+v", name, storageType, state, o)
			}
		}
	}
}
