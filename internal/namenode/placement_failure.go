package namenode

import (
	"fmt"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol/health"
)

// explainPlacementFailure says why too few DataNodes can take a block, as a phrase, and what to do
// about it, in sentences. The error of a failed write and fs status both show them.
func explainPlacementFailure(r *blockmanager.PlaceRequest, o blockmanager.PlacementObstacles) (reason, remedy string) {
	var reasons, remedies []string
	add := func(count int, singular, plural, what, remedy string) {
		switch count {
		case 0:
			return
		case 1:
			reasons = append(reasons, "1 DataNode "+singular+" "+what)
		default:
			reasons = append(reasons, fmt.Sprintf("%d DataNodes %s %s", count, plural, what))
		}
		remedies = append(remedies, remedy)
	}
	add(o.Dead+o.Down, "has", "have", "stopped sending heartbeats", "Start or reconnect the DataNodes that are down.")
	add(o.Excluded, "was", "were", "excluded by the client",
		"Read the DataNodes' logs: a disk may be full or faulty, or the client can't reach them.")
	add(o.OutOfService, "is", "are", "out of service for decommissioning or maintenance",
		"Add a DataNode, or put one back into service in the host files and run fs dfsadmin -refreshNodes.")
	add(o.Stalled, "has", "have", "only stalled volumes", "Wait until their disks respond, or check them.")
	add(o.NoVolume, "has", "have", "no working volume", "Check the disks of the DataNodes.")
	add(o.WrongType, "has", "have", "no volume of a storage type that the policy "+planner.StoragePolicy(r.Policy).Name+" allows",
		"Add such volumes, or choose another policy with fs storagepolicies -setStoragePolicy.")
	add(o.Full, "has", "have", fmt.Sprintf("no volume with enough free space for a block (%.4g MB)", float64(o.Needed)/(1<<20)),
		"Every block that is being written reserves its full size. Lower dfs.blocksize, add disks, or free some space.")
	if len(reasons) == 0 {
		remedy = "Start or add DataNodes, or lower dfs.namenode.replication.min."
		if r.Striped {
			remedy = "Start or add DataNodes, or choose another erasure coding policy."
		}
		return fmt.Sprintf("a block needs %d DataNodes, and the cluster has %d", r.MinCount, o.Usable), remedy
	}
	return strings.Join(reasons, ", and "), strings.Join(remedies, " ")
}

// describePlacementFailure returns the sentences that follow Hadoop's message in the error of a
// write that has found too few DataNodes.
func (n *NameNode) describePlacementFailure(r *blockmanager.PlaceRequest) string {
	o := n.blocks.FindPlacementObstacles(r)
	if o == (blockmanager.PlacementObstacles{Needed: o.Needed}) {
		return "No DataNode has registered. Start the DataNodes, or read their logs."
	}
	reason, remedy := explainPlacementFailure(r, o)
	return health.Problem{Summary: reason}.Headline() + ". " + remedy
}

// addPlacementProblem adds a problem if a new file in the root directory could not store a block
// with the default settings.
func (n *NameNode) addPlacementProblem(list *health.Problems) {
	defaults := &n.cfg.Files.Defaults
	r := &blockmanager.PlaceRequest{Size: defaults.BlockSize, MinCount: int(n.cfg.Files.MinReplication)}
	n.nsMu.RLock()
	r.Policy = n.ns.EffectiveStoragePolicy(dfs.RootInodeID)
	ec := n.ns.ECPolicies().ByName(n.ns.EffectiveECPolicyName(dfs.RootInodeID))
	n.nsMu.RUnlock()
	r.Count = replicationForNewBlock(r.Policy, defaults.Replication)
	if ec != nil {
		r.Count, r.MinCount, r.Striped = ec.TotalUnits(), ec.Data, true
	}
	if o := n.blocks.FindPlacementObstacles(r); o.Usable < max(1, r.MinCount) {
		reason, remedy := explainPlacementFailure(r, o)
		list.Add(health.DataNodeNoTarget, health.Critical, "no new block can be stored: "+reason, remedy)
	}
}
