package namenode

import (
	"sync"

	"redoubt/dfs"
	"redoubt/internal/wire/control"
)

// volumeReport holds the unhealthy volumes in a DataNode's heartbeat. It is immutable.
type volumeReport struct {
	failed []string          // directories of the failed volumes
	arrays []dfs.ArrayStatus // RAID-5 volumes that need repair
}

// volumeTracker remembers the unhealthy volumes in the latest heartbeat of each DataNode.
type volumeTracker struct {
	mu      sync.Mutex
	reports map[string]volumeReport // by DataNode UUID; only the reports that are not empty
}

// recordHeartbeat stores the unhealthy volumes of a registered DataNode.
func (v *volumeTracker) recordHeartbeat(req *control.HeartbeatRequest) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if len(req.FailedVolumes)+len(req.Arrays) == 0 {
		delete(v.reports, req.UUID)
		return
	}
	if v.reports == nil {
		v.reports = map[string]volumeReport{}
	}
	v.reports[req.UUID] = volumeReport{req.FailedVolumes, req.Arrays}
}

// lookupReport returns the unhealthy volumes of a DataNode.
func (v *volumeTracker) lookupReport(uuid string) volumeReport {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.reports[uuid]
}

// forgetDataNode drops the report of a DataNode that the NameNode no longer knows.
func (v *volumeTracker) forgetDataNode(uuid string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	delete(v.reports, uuid)
}
