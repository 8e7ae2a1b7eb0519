package namenode

import (
	"context"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/protocol/health"
	"redoubt/internal/version"
	"redoubt/internal/wire/control"
)

// ClusterStatus returns this NameNode's view of the cluster, for fs status.
func (n *NameNode) ClusterStatus(ctx context.Context) *health.Status {
	self := health.NameNode{Name: n.cfg.ClientAddress, State: health.StateActive, Version: version.String()}
	nameNodes := []health.NameNode{self}
	var peers []control.Member
	if !n.IsStandalone() {
		self.Name = n.cfg.Group.Name
		peers = n.QueryPeers(ctx)
		nameNodes = n.describeNameNodes(ctx, self, peers)
	}
	stats, counts, nodes := n.BlockStats(), n.NamespaceCounts(), n.blocks.NodeStates(n.now())
	problems := n.listProblems(&stats, nodes, peers).Abridge()
	return &health.Status{
		Health:     problems.Severity(),
		Problems:   problems,
		ClusterID:  n.cluster.ClusterID,
		ReportedBy: self.Name,
		NameNodes:  nameNodes,
		DataNodes:  n.countDataNodes(nodes),
		Capacity:   health.Capacity{Total: stats.Capacity, Used: stats.Used, Remaining: stats.Remaining, Quarantined: n.volumeReports.countQuarantinedBytes(nodes)},
		Namespace:  health.Namespace{Files: counts.Files, Directories: counts.Directories, Blocks: counts.Blocks},
		Repair:     n.repairProgress(&stats),
		Upgrading:  n.UpgradeState().InProgress(),
	}
}

// peerStatusTimeout is how long a report on the cluster's health waits for the other NameNodes.
const peerStatusTimeout = 500 * time.Millisecond

// QueryPeers is PeerStatuses with a short timeout, so that a NameNode that hangs delays no report.
func (n *NameNode) QueryPeers(ctx context.Context) []control.Member {
	ctx, cancel := context.WithTimeout(ctx, peerStatusTimeout)
	defer cancel()
	return n.PeerStatuses(ctx)
}

// describeNameNodes returns the NameNodes of the Raft group. This one counts as active only if a
// majority confirms it, because a leader that was paused may have been replaced.
func (n *NameNode) describeNameNodes(ctx context.Context, self health.NameNode, peers []control.Member) (list []health.NameNode) {
	switch term := n.ActiveTerm(); {
	case term != 0 && n.ConfirmTerm(ctx, term) == nil:
	case n.IsServingAsObserver():
		self.State = health.StateObserver
	default:
		self.State = health.StateStandby
	}
	for _, p := range peers {
		peer := health.NameNode{Name: p.Name, State: health.StateStandby, Version: p.Version}
		switch {
		case p.Name == self.Name:
			peer = self
		case p.Problem != "":
			peer.State = health.StateUnreachable
		case p.IsLeader:
			peer.State = health.StateActive
		}
		list = append(list, peer)
	}
	return list
}

func (n *NameNode) countDataNodes(nodes []blockmanager.NodeState) health.DataNodes {
	c := health.DataNodes{Dead: len(n.listUnregisteredHosts()), Versions: map[string]int{}}
	for _, node := range nodes {
		switch node.Info.Admin {
		case dfs.AdminDecommissioning:
			c.Decommissioning++
		case dfs.AdminDecommissioned:
			c.Decommissioned++
		case dfs.AdminEnteringMaintenance:
			c.EnteringMaintenance++
		case dfs.AdminInMaintenance:
			c.Maintenance++
		}
		switch {
		case node.Dead:
			c.Dead++
			continue
		case node.Stale:
			c.Stale++
			fallthrough
		case node.Down:
			c.Down++
		case node.Suspect:
			c.Suspect++
			fallthrough
		default:
			c.Live++
		}
		c.Volumes += node.Volumes
		c.FailedVolumes += len(n.volumeReports.lookupReport(node.Info.UUID).failed)
		release := node.Info.SoftwareVersion
		if node.IsHadoop {
			release = "Hadoop " + release
		}
		c.Versions[release]++
	}
	return c
}

func (n *NameNode) repairProgress(s *blockmanager.Stats) health.Repair {
	start := n.healthLog.repair.Load() // before the counts, which are then at least as recent
	c := n.blocks.RepairCounts()
	r := health.Repair{
		Remaining: c.LowRedundancy,
		Missing:   c.Missing,
		Running:   c.Running - c.Stalled,
		Blocked:   c.Blocked.Description(),
	}
	if r.Blocked == "" && c.Stalled > 0 {
		r.Blocked = "a source DataNode is down"
	}
	if start != nil && c.LowRedundancy > 0 {
		r.Done, r.Seconds = c.Done-start.done, int64(n.now().Sub(start.at).Seconds())
	}

	if open := n.loadOpenFileCounts(); open != nil {
		r.Missing += open.unavailable + open.waiting
	}
	if s.Nodes.Down > 0 {
		r.Missing += s.DownRisk.Lost
		if s.DownRisk.CountRepairable() > 0 {
			r.StartsInSeconds = int64(s.Nodes.RepairDelay.Seconds())
		}
	}
	return r
}
