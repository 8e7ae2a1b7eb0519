package namenode

import (
	"sync"

	"redoubt/dfs"
	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/control"
)

// volumeReport holds the failed and the RAID-5 volumes in a DataNode's heartbeat. It is immutable.
type volumeReport struct {
	failed        []string          // directories of the failed volumes
	arrays        []dfs.ArrayStatus // RAID-5 volumes
	changedPaths  []string
	overdueScrubs []string

	quarantined, purgeable int64 // in bytes
}

// volumeTracker remembers the volumeReport from the latest heartbeat of each DataNode.
type volumeTracker struct {
	mu      sync.Mutex
	reports map[string]volumeReport // by DataNode UUID; only the reports that are not empty
}

// recordHeartbeat stores the report of a registered DataNode.
func (v *volumeTracker) recordHeartbeat(req *control.HeartbeatRequest) {
	v.mu.Lock()
	defer v.mu.Unlock()

	entries := len(req.FailedVolumes) + len(req.Arrays) + len(req.ChangedPaths) + len(req.OverdueScrubs)
	if entries == 0 && req.Quarantined == 0 {
		delete(v.reports, req.UUID)
		return
	}

	if v.reports == nil {
		v.reports = map[string]volumeReport{}
	}
	v.reports[req.UUID] = volumeReport{
		failed:        req.FailedVolumes,
		arrays:        req.Arrays,
		changedPaths:  req.ChangedPaths,
		overdueScrubs: req.OverdueScrubs,
		quarantined:   req.Quarantined,
		purgeable:     req.Purgeable,
	}
}

// lookupReport returns the latest report of a DataNode.
func (v *volumeTracker) lookupReport(uuid string) volumeReport {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.reports[uuid]
}

// countQuarantinedBytes sums up the quarantined files of the DataNodes that are not dead.
func (v *volumeTracker) countQuarantinedBytes(nodes []blockmanager.NodeState) (bytes int64) {
	for _, node := range nodes {
		if !node.Dead {
			bytes += v.lookupReport(node.Info.UUID).quarantined
		}
	}
	return bytes
}

// fillArrays sets the Array field of the replicas that are on RAID-5 volumes.
func (v *volumeTracker) fillArrays(replicas []protocol.ReplicaHealth) {
	for i := range replicas {
		replica := &replicas[i]
		arrays := v.lookupReport(replica.Node.UUID).arrays
		for j := range arrays {
			if arrays[j].Storage == replica.Storage {
				replica.Array = &arrays[j]
			}
		}
	}
}

// forgetDataNode drops the report of a DataNode that the NameNode no longer knows.
func (v *volumeTracker) forgetDataNode(uuid string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	delete(v.reports, uuid)
}
