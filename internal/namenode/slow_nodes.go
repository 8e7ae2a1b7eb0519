package namenode

import (
	"maps"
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
	Node       dfs.DataNodeInfo
	ReportedBy []string // addresses of the peers that report this DataNode as slow
	Disks      []string // storages that are slower than the DataNode's other storages
}

// SlowNodes returns those of the given live DataNodes that are slow, sorted by address.
func (s *slowNodeTracker) SlowNodes(now time.Time, live []*dfs.DataNodeInfo) (out []SlowNode) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expireReportsLocked(now)
	reportedBy := map[string][]string{}
	for _, d := range live {
		for _, peer := range s.reports[d.UUID].peers {
			reportedBy[peer] = append(reportedBy[peer], d.TransferAddr())
		}
	}
	for _, d := range live {
		if by, disks := reportedBy[d.UUID], s.reports[d.UUID].disks; len(by)+len(disks) > 0 {
			slices.Sort(by)
			out = append(out, SlowNode{*d, by, disks})
		}
	}
	slices.SortFunc(out, func(a, b SlowNode) int { return strings.Compare(a.Node.TransferAddr(), b.Node.TransferAddr()) })
	return out
}

// listSlowPeers returns the UUIDs of the DataNodes that others report as slow, with duplicates.
func (s *slowNodeTracker) listSlowPeers(now time.Time) (uuids []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expireReportsLocked(now)
	for _, r := range s.reports {
		uuids = append(uuids, r.peers...)
	}
	return uuids
}

func (s *slowNodeTracker) expireReportsLocked(now time.Time) {
	maps.DeleteFunc(s.reports, func(_ string, r slowReport) bool { return now.Sub(r.at) > slowReportTTL })
}
