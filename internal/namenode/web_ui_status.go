package namenode

import (
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/audit"
	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
)

// This file provides the data for the web UI and metrics. As in HDFS, anyone who can reach the HTTP
// port may read it, so these methods take no caller and never expose file contents.

// StartTime returns the time at which startup began.
func (n *NameNode) StartTime() time.Time { return n.started }

// StorageReports returns the storage reports of the DataNodes that typ selects, such as the live or
// the dead ones, sorted by address.
func (n *NameNode) StorageReports(typ dfs.DataNodeReportType) []dfs.DataNodeStorageReport {
	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	reports := n.blocks.StorageReports(typ)
	if typ == dfs.ReportDead {
		for _, d := range n.listUnregisteredHosts() {
			reports = append(reports, dfs.DataNodeStorageReport{Node: d})
		}
	}
	return reports
}

// DataNodeStates returns the state of every DataNode, sorted by address.
func (n *NameNode) DataNodeStates() []blockmanager.NodeState { return n.blocks.NodeStates(n.now()) }

// BlockHealthView returns the view of block health that fsck uses.
func (n *NameNode) BlockHealthView() *healthView { return &n.health }

// SnapshottableDirInfo describes a snapshottable directory and some of its snapshots.
type SnapshottableDirInfo struct {
	Path      string
	Owner     string
	Count     int // total number of snapshots
	Snapshots []SnapshotInfo
	Status    dfs.FileStatus `json:"-"`
	Quota     int            `json:"-"` // maximum number of snapshots
}

// SnapshotInfo holds the name and creation time of a snapshot.
type SnapshotInfo struct {
	Name   string
	MadeMs int64
	ID     uint64 `json:"-"` // snapshot ID; zero-based, as in HDFS
}

// SnapshotSummary returns all snapshottable directories with their snapshots. It lists at most
// limit snapshots across all directories.
func (n *NameNode) SnapshotSummary(limit int) []SnapshottableDirInfo {
	n.nsMu.RLock()
	defer n.nsMu.RUnlock()

	list := []SnapshottableDirInfo{}
	for _, listed := range n.ns.SnapshottableDirs("") {
		dir := SnapshottableDirInfo{
			Path:      listed.Path(),
			Owner:     listed.Status.Owner,
			Count:     listed.Snapshots,
			Snapshots: []SnapshotInfo{},
			Status:    listed.Status,
			Quota:     n.cfg.Files.Snapshots.MaxPerDir,
		}

		for _, snapshot := range slices.Backward(n.ns.Snapshots(listed.Status.ID)) {
			limit--
			if limit < 0 {
				break
			}
			dir.Snapshots = append(dir.Snapshots, SnapshotInfo{
				Name:   snapshot.Status.Name,
				MadeMs: snapshot.Status.ModTime,
				ID:     snapshot.Number - 1,
			})
		}
		list = append(list, dir)
	}
	return list
}

// RecentRestorePoints returns up to limit restore points, newest first, and the number of bytes
// that only restore points retain.
func (n *NameNode) RecentRestorePoints(limit int) (points []protocol.RestorePoint, retainedBytes int64) {
	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	points = n.ns.RestorePoints()
	slices.Reverse(points)
	_, retainedBytes = n.ns.RestorePointUsage()
	return points[:min(len(points), limit)], retainedBytes
}

// DroppedAuditLines returns how many lines were lost because the audit log failed or blocked.
func (n *NameNode) DroppedAuditLines() int64 {
	lost, _ := n.audit.DroppedLinesAndError()
	return lost
}

// TopOperations returns the most frequent operations and their users over the last 1, 5 and 25
// minutes, like HDFS's nntop.
func (n *NameNode) TopOperations() []audit.TopWindow { return n.top.CountsByTimeWindow(time.Now()) }

// IsDataNodeHealthy reports whether a DataNode is neither suspect, down nor dead.
func (n *NameNode) IsDataNodeHealthy(uuid string) bool {
	return n.blocks.NodeHealth(uuid) == planner.Healthy
}

// SlowNodes returns the DataNodes that are reported slow or have a slow disk, sorted by address.
func (n *NameNode) SlowNodes() []blockmanager.SlowNode { return n.blocks.SlowNodes() }

// SlowDatanodes returns the slow DataNodes for dfsadmin -report -slownodes.
func (n *NameNode) SlowDatanodes() []dfs.DataNodeInfo {
	var out []dfs.DataNodeInfo
	for _, s := range n.SlowNodes() {
		out = append(out, s.Node)
	}
	return out
}

// CheckNotSuperseded returns an error if another NameNode, which became active later than this one,
// has taken over the DataNodes.
func (n *NameNode) CheckNotSuperseded() error { return n.fence.CheckNotSuperseded() }

// RAIDArrays returns the RAID-5 volumes in a DataNode's latest heartbeat. The caller must not
// modify them.
func (n *NameNode) RAIDArrays(uuid string) []dfs.ArrayStatus {
	return n.volumeReports.lookupReport(uuid).arrays
}
