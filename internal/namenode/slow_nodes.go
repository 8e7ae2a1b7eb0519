package namenode

import (
	"slices"
	"strings"
	"sync"
	"time"

	"redoubt/dfs"
	"redoubt/internal/wire/control"
)

// slowNodeTracker collects the slow peers and slow disks that DataNodes report in heartbeats. It
// corresponds to HDFS's SlowPeerTracker and SlowDiskTracker.
type slowNodeTracker struct {
	mu      sync.Mutex
	reports map[string]slowReport // non-empty slow node reports, by reporting DataNode
}

type slowReport struct {
	peers, disks []string
	at           time.Time
}

// slowReportTTL is how long a DataNode's report of slow peers and disks stays valid without a new
// heartbeat.
const slowReportTTL = time.Minute

// recordHeartbeatReport stores the slow peers and slow disks from a heartbeat.
func (s *slowNodeTracker) recordHeartbeatReport(now time.Time, req *control.HeartbeatRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(req.SlowPeers)+len(req.SlowDisks) == 0 {
		delete(s.reports, req.UUID)
		return
	}
	if s.reports == nil {
		s.reports = map[string]slowReport{}
	}
	s.reports[req.UUID] = slowReport{req.SlowPeers, req.SlowDisks, now}
}

// SlowNode is a DataNode that its peers report as slow, or that has a slow disk.
type SlowNode struct {
	Node       dfs.DatanodeInfo
	ReportedBy []string // addresses of the peers that report this DataNode as slow
	Disks      []string // storages that are slower than the DataNode's other storages
}

// SlowNodes returns those of the given live DataNodes that are slow, sorted by address.
func (s *slowNodeTracker) SlowNodes(now time.Time, live []*dfs.DatanodeInfo) (out []SlowNode) {
	at := map[string]string{}
	for _, d := range live {
		at[d.UUID] = d.TransferAddr()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, d := range live {
		x := SlowNode{Node: *d, Disks: s.reports[d.UUID].disks}
		for by, r := range s.reports {
			if now.Sub(r.at) > slowReportTTL {
				delete(s.reports, by)
			} else if slices.Contains(r.peers, d.UUID) && at[by] != "" {
				x.ReportedBy = append(x.ReportedBy, at[by])
			}
		}
		if len(x.ReportedBy)+len(x.Disks) > 0 {
			slices.Sort(x.ReportedBy)
			out = append(out, x)
		}
	}
	slices.SortFunc(out, func(a, b SlowNode) int { return strings.Compare(a.Node.TransferAddr(), b.Node.TransferAddr()) })
	return out
}
