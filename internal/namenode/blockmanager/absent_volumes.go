package blockmanager

import (
	"maps"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
)

// absentVolume is a volume that has left service with replicas. Even if its DataNode reports no
// failure, or has a new identity, the disk may only be unmounted, or hidden beneath another.
type absentVolume struct {
	replicas int64
	since    time.Time
}

// recordAbsentVolume remembers a storage that is leaving service.
func (m *Manager) recordAbsentVolume(s *storage) {
	if s.blocks == 0 {
		return
	}

	if s.node.absent == nil {
		s.node.absent = map[string]absentVolume{}
	}
	s.node.absent[s.Report.UUID] = absentVolume{replicas: int64(s.blocks), since: m.now}
}

// expireAbsentVolumes forgets the volumes of n that the cluster has proved not to need.
func (m *Manager) expireAbsentVolumes(n *node) {
	maps.DeleteFunc(n.absent, func(_ string, v absentVolume) bool {
		return m.now.Sub(v.since) > m.cfg.heartbeatExpiry() &&
			m.countBlocksByPriority()[planner.PriorityMissing] == 0
	})
}

// ForgetAbsentVolumes stops waiting for the volumes that live DataNodes no longer have.
func (m *Manager) ForgetAbsentVolumes() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, n := range m.registry.live {
		n.absent = nil
	}
}

func (n *node) countAbsentReplicas() (count int64) {
	for _, v := range n.absent {
		count += v.replicas
	}
	return count
}

// ExpectDataNodes says how many DataNodes were live before this NameNode started.
func (m *Manager) ExpectDataNodes(count int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.registry.expected = max(m.registry.expected, count)
}

// isAnyDiskAway reports whether a DataNode or a volume that may return is out of service, so that
// its replicas are unknown. It visits every DataNode.
func (r *nodeRegistry) isAnyDiskAway() bool {
	for _, n := range r.nodes {
		isAway := !n.Alive || n.failedVolumes > 0 || len(n.absent) > 0
		if isAway && n.Admin != dfs.AdminDecommissioned {
			return true
		}
	}
	return len(r.nodes) < r.expected
}
