package server

import (
	"fmt"
	"net"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode"
	"redoubt/internal/namenode/audit"
	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/namenode/journal"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/node"
	"redoubt/internal/version"
	"redoubt/internal/web"
)

// This file implements Hadoop's JMX beans, with the data of /metrics, for HDFS exporters and
// dashboards. A test compares them with Hadoop's; docs/reference/metrics.md explains what is omitted.

// jmxBeanBuilder holds the data from which the beans of one request are built.
type jmxBeanBuilder struct {
	s             *Server
	n             namespace.Counts
	b             blockmanager.Stats
	j             journal.Stats
	m             web.MetricValues
	live, dead    []dfs.DatanodeInfo
	now           time.Time
	maxObjects    int64            // maximum number of namespace objects; 0 means no limit
	initialCounts namespace.Counts // namespace counts at startup
}

const fsNamesystemClass = "org.apache.hadoop.hdfs.server.namenode.FSNamesystem"

// newJMXBeanProvider returns the function that builds the beans for each /jmx request.
func (s *Server) newJMXBeanProvider(cfg *Config) func() []web.Bean {
	begun, process := s.nn.NamespaceCounts(), &web.JVMMetrics{Service: "NameNode", Started: s.nn.StartTime()}
	return func() []web.Bean {
		f := &jmxBeanBuilder{s: s, n: s.nn.NamespaceCounts(), b: s.nn.BlockStats(), j: s.nn.JournalStats(), m: web.GatherMetrics(cfg.Registry),
			live: s.nn.Datanodes(dfs.ReportLive), dead: s.nn.Datanodes(dfs.ReportDead), now: time.Now(), maxObjects: cfg.NameNode.Files.Guards.MaxObjects, initialCounts: begun}
		return append(f.buildBeans(), process.Beans(f.m, hostname())...)
	}
}

func (f *jmxBeanBuilder) buildBeans() []web.Bean {
	s := f.s
	list := s.raftGroupJMXBean()
	add := func(name, class string, groups ...[]web.Attr) {
		b := web.Bean{Name: "Hadoop:service=NameNode,name=" + name, Type: class}
		for _, g := range groups {
			b.Attrs = append(b.Attrs, g...)
		}
		list = append(list, b)
	}
	add("FSNamesystemState", fsNamesystemClass, f.namesystemTotalsAttrs(), f.datanodeCountAttrs(), f.namesystemStateAttrs())
	add("FSNamesystem", "FSNamesystem", f.namesystemTotalsAttrs(), f.datanodeCountAttrs(), f.replicatedBlockAttrs(), f.ecBlockGroupAttrs(), f.namesystemAttrs())
	add("NameNodeInfo", fsNamesystemClass, f.nameNodeInfoAttrs(), f.capacityAttrs())
	add("NameNodeStatus", "org.apache.hadoop.hdfs.server.namenode.NameNode", f.nameNodeStatusAttrs())
	add("NameNodeActivity", "NameNodeActivity", f.nameNodeActivityAttrs())
	add("ReplicatedBlocksState", fsNamesystemClass, f.replicatedBlockAttrs())
	add("ECBlockGroupsState", fsNamesystemClass, f.ecBlockGroupAttrs())
	add("BlockStats", "org.apache.hadoop.hdfs.server.blockmanagement.BlockManager", f.storageTypeAttrs())
	add("SnapshotInfo", "org.apache.hadoop.hdfs.server.namenode.snapshot.SnapshotManager", f.snapshotAttrs())
	add("StartupProgress", "StartupProgress", f.startupProgressAttrs())
	add("RetryCache.NameNodeRetryCache", "RetryCache.NameNodeRetryCache",
		web.BeanAttrs("tag.Context", "rpc", "tag.Hostname", hostname(), "CacheHit", s.nn.RetryCacheHits(), "CacheCleared", f.n.RetriesCached-f.n.Retries, "CacheUpdated", f.n.RetriesCached))
	add("ParityGroups", "redoubt.ParityGroups", f.parityGroupBeanAttrs())
	_, port, _ := net.SplitHostPort(s.rpcAddr.String()) // a listener's address always has a port
	add("RpcDetailedActivityForPort"+port, "RpcDetailedActivityForPort"+port, f.rpcDetailAttrs(port))
	return append(list, node.NewRPCActivityJMXBean("NameNode", hostname(), port, s.rpc, node.CallStats{Completed: f.m.SumSeriesInt(rpcSeconds), Failed: f.m.SumSeriesInt(rpcFailures),
		MeanLatency: time.Duration(f.m.MeanMillis(rpcSeconds) * float64(time.Millisecond))}))
}

func countDatanodesInAdminState(nodes []dfs.DatanodeInfo, state dfs.AdminState) (n int) {
	for i := range nodes {
		if nodes[i].Admin == state {
			n++
		}
	}
	return n
}

func (f *jmxBeanBuilder) datanodeCountAttrs() []web.Attr {
	return web.BeanAttrs("NumLiveDataNodes", len(f.live), "NumDeadDataNodes", len(f.dead),
		"NumDecomLiveDataNodes", countDatanodesInAdminState(f.live, dfs.AdminDecommissioned), "NumDecomDeadDataNodes", countDatanodesInAdminState(f.dead, dfs.AdminDecommissioned),
		"NumInServiceLiveDataNodes", countDatanodesInAdminState(f.live, dfs.AdminNormal), "NumDecommissioningDataNodes", f.b.Nodes.Decommissioning,
		"NumInMaintenanceLiveDataNodes", countDatanodesInAdminState(f.live, dfs.AdminInMaintenance), "NumInMaintenanceDeadDataNodes", countDatanodesInAdminState(f.dead, dfs.AdminInMaintenance),
		"NumEnteringMaintenanceDataNodes", f.b.Nodes.EnteringMaintenance, "VolumeFailuresTotal", f.b.Nodes.FailedVolumes,
		"NumStaleStorages", f.b.Nodes.ReportsPending, "EstimatedCapacityLostTotal", f.b.Nodes.Lost)
}

// namesystemTotalsAttrs returns the totals that FSNamesystem and FSNamesystemState share.
func (f *jmxBeanBuilder) namesystemTotalsAttrs() []web.Attr {
	zones, _ := f.s.nn.EncryptionZoneStats()
	b := &f.b.Blocks
	return web.BeanAttrs("BlocksTotal", f.n.Blocks, "FilesTotal", f.n.Files+f.n.Directories, "TotalLoad", f.b.Xceivers,
		"CapacityTotal", f.b.Capacity, "CapacityUsed", f.b.Used, "CapacityRemaining", f.b.Remaining, "ProvidedCapacityTotal", 0,
		"PendingReplicationBlocks", b.PendingRepair, "PendingReconstructionBlocks", b.PendingRepair, "ScheduledReplicationBlocks", b.PendingRepair,
		"UnderReplicatedBlocks", b.LowRedundancy, "LowRedundancyBlocks", b.LowRedundancy, "PendingDeletionBlocks", b.PendingDeletion,
		"NumEncryptionZones", zones, "CurrentTokensCount", f.s.nn.DelegationTokenManager().TokenCount(), "PendingSPSPaths", f.b.Moves.Waiting, "TotalSyncCount", f.j.Batches)
}

// namesystemStateAttrs returns the attributes specific to the FSNamesystemState bean.
func (f *jmxBeanBuilder) namesystemStateAttrs() []web.Attr {
	state := "Operational"
	if f.s.nn.SafeModeText() != "" {
		state = "safeMode"
	}
	snapshots := fmt.Sprintf(`{"SnapshottableDirectories":%d,"Snapshots":%d}`, f.n.SnapshottableDirs, f.n.Snapshots)
	top := web.JSONString(struct {
		At      string            `json:"timestamp"`
		Windows []audit.TopWindow `json:"windows"`
	}{f.now.Format("2006-01-02T15:04:05-0700"), f.s.nn.TopOperations()})
	return web.BeanAttrs("FSState", state, "NumStaleDataNodes", f.b.Nodes.Stale, "SnapshotStats", snapshots, "TopUserOpCounts", top,
		"TotalSyncTimes", f.totalEditLogSyncTime(), "MaxObjects", f.maxObjects, "FsLockQueueLength", f.j.Waiting, "BlockDeletionStartTime", f.s.nn.BlockDeletionStart().UnixMilli())
}

func (f *jmxBeanBuilder) totalEditLogSyncTime() string {
	return fmt.Sprintf("%d ", f.j.SyncTime.Sum.Milliseconds())
}

func bytesToGiB(n int64) float64 { return float64(n) / (1 << 30) }

// namesystemAttrs returns the attributes specific to the FSNamesystem bean.
func (f *jmxBeanBuilder) namesystemAttrs() []web.Attr {
	b, at := &f.b.Blocks, f.j.Checkpoint
	return append(web.BeanAttrs("tag.Context", "dfs", "tag.EnabledEcPolicies", f.s.nn.EnabledECPolicyNames(), "tag.TotalSyncTimes", f.totalEditLogSyncTime(), "tag.HAState", haStateName(f.s.nn.State()), "tag.Hostname", hostname(),
		"MissingBlocks", b.Missing, "MissingReplOneBlocks", b.MissingReplOne, "CorruptBlocks", b.Corrupt, "ExcessBlocks", b.Excess,
		"CapacityTotalGB", bytesToGiB(f.b.Capacity), "CapacityUsedGB", bytesToGiB(f.b.Used), "CapacityRemainingGB", bytesToGiB(f.b.Remaining), "CapacityUsedNonDFS", f.b.NonDFSUsed,
		"StaleDataNodes", f.b.Nodes.Stale, "SnapshottableDirectories", f.n.SnapshottableDirs, "Snapshots", f.n.Snapshots,
		"NumFilesUnderConstruction", f.n.OpenFiles, "NumActiveClients", f.n.Leases, "LastWrittenTransactionId", f.j.LastTx,
		"LastCheckpointTime", at.At.UnixMilli(), "TransactionsSinceLastCheckpoint", f.j.LastTx-at.TxID, "TransactionsSinceLastLogRoll", f.j.LastTx+1-f.j.Segment,
		"ExpiredHeartbeats", f.b.Nodes.Expired, "NumTimedOutPendingReconstructions", b.Timeouts, "BlockCapacity", b.Capacity, "LockQueueLength", f.j.Waiting),
		web.ZeroBeanAttrs("MillisSinceLastLoadedEdits PendingDataNodeMessageCount PostponedMisreplicatedBlocks")...)
}

// advertisedAddr returns the client RPC address, with the host name in place of a wildcard.
func (s *Server) advertisedAddr() string {
	host, port, err := net.SplitHostPort(s.rpcAddr.String())
	if ip := net.ParseIP(host); err != nil || ip == nil || !ip.IsUnspecified() || hostname() == "" {
		return s.rpcAddr.String()
	}
	return net.JoinHostPort(hostname(), port)
}

func hostname() string {
	name, _ := os.Hostname() // on error, the host name is empty
	return name
}

// replicatedBlockAttrs returns the block counts without erasure-coded block groups.
func (f *jmxBeanBuilder) replicatedBlockAttrs() []web.Attr {
	b, g := &f.b.Blocks, &f.b.Stripes
	return web.BeanAttrs("LowRedundancyReplicatedBlocks", b.LowRedundancy-g.Low, "CorruptReplicatedBlocks", b.Corrupt-g.Corrupt, "MissingReplicatedBlocks", b.Missing-g.Missing,
		"MissingReplicationOneBlocks", b.MissingReplOne, "HighestPriorityLowRedundancyReplicatedBlocks", b.ByPriority[planner.PriorityHighest]-g.Highest,
		"BytesInFutureReplicatedBlocks", b.FutureBytes-g.FutureBytes, "PendingDeletionReplicatedBlocks", b.PendingDeletion-g.PendingDeletion,
		"TotalReplicatedBlocks", max(0, f.n.Blocks-f.b.Groups))
}

func (f *jmxBeanBuilder) ecBlockGroupAttrs() []web.Attr {
	g := &f.b.Stripes
	return web.BeanAttrs("LowRedundancyECBlockGroups", g.Low, "CorruptECBlockGroups", g.Corrupt, "MissingECBlockGroups", g.Missing, "HighestPriorityLowRedundancyECBlocks", g.Highest,
		"BytesInFutureECBlockGroups", g.FutureBytes, "PendingDeletionECBlocks", g.PendingDeletion,
		"TotalECBlockGroups", f.b.Groups, "EnabledEcPolicies", f.s.nn.EnabledECPolicyNames())
}

func percentOf(part, total int64) float32 { return 100 * float32(part) / float32(max(total, 1)) }

// capacityAttrs returns the capacity attributes of the NameNodeInfo bean.
func (f *jmxBeanBuilder) capacityAttrs() []web.Attr {
	b := &f.b
	used := func(n *dfs.DatanodeInfo) float64 { return float64(percentOf(n.Used, n.Capacity)) }
	low, high, median, spread := datanodeUsageStats(f.live, used)
	p := func(v float64) string { return fmt.Sprintf("%.2f%%", v) }
	return web.BeanAttrs("Total", b.Capacity, "Used", b.Used, "Free", b.Remaining, "NonDfsUsedSpace", b.NonDFSUsed, "ProvidedCapacity", 0,
		"PercentUsed", percentOf(b.Used, b.Capacity), "PercentRemaining", percentOf(b.Remaining, b.Capacity),
		"BlockPoolUsedSpace", b.PoolUsed, "PercentBlockPoolUsed", percentOf(b.PoolUsed, b.Capacity), "CacheCapacity", 0, "CacheUsed", 0,
		"NodeUsage", web.JSONString(map[string]any{"nodeUsage": map[string]string{"min": p(low), "median": p(median), "max": p(high), "stdDev": p(spread)}}))
}

// versionCount is the number of DataNodes that run a software version.
type versionCount struct {
	Version string `json:"key"`
	Nodes   int    `json:"value"`
}

func (f *jmxBeanBuilder) nameNodeInfoAttrs() []web.Attr {
	info := f.s.nn.ClusterInfo()
	s := f.s
	b := &f.b.Blocks
	missing := s.nn.BlockHealthView().MissingBlocks(maxShownMissing)
	files := []string{}
	for _, m := range missing {
		files = append(files, m.Path)
	}
	versions := []versionCount{}
	for i := range f.live {
		v := f.live[i].SoftwareVersion
		at := slices.IndexFunc(versions, func(c versionCount) bool { return c.Version == v })
		if at < 0 {
			at, versions = len(versions), append(versions, versionCount{Version: v})
		}
		versions[at].Nodes++
	}
	active, failed := map[string]string{}, map[string]string{}
	for _, d := range f.j.Dirs {
		if d.Alive {
			active[d.Dir] = "IMAGE_AND_EDITS"
		} else {
			failed[d.Dir] = "IMAGE_AND_EDITS"
		}
	}
	return web.BeanAttrs("JournalTransactionInfo", fmt.Sprintf(`{"LastAppliedOrWrittenTxId":"%d","MostRecentCheckpointTxId":"%d"}`, f.j.LastTx, f.j.Checkpoint.TxID),
		"NameDirStatuses", web.JSONString(map[string]any{"active": active, "failed": failed}),
		"Version", namenode.SoftwareVersion, "SoftwareVersion", namenode.SoftwareVersion, "CompileInfo", version.String(), "Safemode", s.nn.SafeModeText(),
		"ClusterId", info.ClusterID, "BlockPoolId", info.PoolID, "TotalBlocks", f.n.Blocks, "TotalFiles", f.n.Files+f.n.Directories,
		"NumberOfMissingBlocks", b.Missing, "NumberOfMissingBlocksWithReplicationFactorOne", b.MissingReplOne, "NumberOfSnapshottableDirs", f.n.SnapshottableDirs,
		"HighestPriorityLowRedundancyReplicatedBlocks", b.ByPriority[planner.PriorityHighest]-f.b.Stripes.Highest,
		"HighestPriorityLowRedundancyECBlocks", f.b.Stripes.Highest,
		"CorruptFiles", web.RestrictedValue{All: web.JSONString(files), Else: "[]"}, "CorruptFilesCount", len(files), "DistinctVersionCount", len(versions), "DistinctVersions", versions,
		"Threads", runtime.NumGoroutine(), "NNStartedTimeInMillis", s.nn.StartTime().UnixMilli(), "UpgradeFinalized", true, "RollingUpgradeStatus", nil,
		"LiveNodes", web.JSONString(f.liveNodes()), "DeadNodes", web.JSONString(f.deadNodes()), "DecomNodes", web.JSONString(f.nodesInAdminState(dfs.AdminDecommissioning)),
		"EnteringMaintenanceNodes", web.JSONString(f.nodesInAdminState(dfs.AdminEnteringMaintenance)),
		"BytesWithFutureGenerationStamps", b.FutureBytes, "Warnings", s.nn.Warnings())
}

func (f *jmxBeanBuilder) nameNodeStatusAttrs() []web.Attr {
	type slow struct {
		Node string   `json:"SlowNode"`
		By   []string `json:"ReportingNodes"`
	}
	type disk struct {
		ID string `json:"SlowDiskID"`
	}
	nodes, disks := []slow{}, []disk{}
	for _, n := range f.s.nn.SlowNodes() {
		if len(n.ReportedBy) > 0 {
			nodes = append(nodes, slow{n.Node.TransferAddr(), n.ReportedBy})
		}
		for _, d := range n.Disks {
			disks = append(disks, disk{n.Node.TransferAddr() + ":" + d})
		}
	}
	return web.BeanAttrs("State", haStateName(f.s.nn.State()), "NNRole", "NameNode", "HostAndPort", f.s.advertisedAddr(), "SecurityEnabled", f.s.rpc.Auth != nil && f.s.rpc.Auth.Acceptor != nil,
		"LastHATransitionTime", f.s.nn.LastTransitionMillis(), "BytesWithFutureGenerationStamps", f.b.Blocks.FutureBytes, "SlowPeersReport", web.JSONString(nodes), "SlowDisksReport", web.JSONString(disks))
}

func (f *jmxBeanBuilder) snapshotAttrs() []web.Attr {
	dirs, snapshots := []map[string]any{}, []map[string]any{}
	for _, d := range f.s.nn.SnapshotSummary(maxShownSnapshots) {
		mode, _ := strconv.Atoi(strconv.FormatUint(uint64(d.Status.Mode), 8)) // HDFS reports mode 0755 as the decimal number 755
		dirs = append(dirs, map[string]any{"path": d.Path, "owner": d.Owner, "group": d.Status.Group, "permission": mode, "modificationTime": d.Status.ModTime,
			"snapshotNumber": d.Count, "snapshotQuota": d.Quota})
		for _, s := range d.Snapshots {
			snapshots = append(snapshots, map[string]any{"snapshotID": s.ID, "snapshotDirectory": strings.TrimSuffix(d.Path, "/") + "/.snapshot/" + s.Name, "modificationTime": s.MadeMs, "status": "ACTIVE"})
		}
	}
	return web.BeanAttrs("SnapshottableDirectories", web.RestrictedValue{All: dirs, Else: dirs[:0]}, "Snapshots", web.RestrictedValue{All: snapshots, Else: snapshots[:0]})
}

func (f *jmxBeanBuilder) startupProgressAttrs() []web.Attr {
	phases := f.s.nn.StartupPhases()
	p := newStartupStatus(phases, f.now)
	attrs := web.BeanAttrs("tag.Context", "dfs", "tag.Hostname", hostname(), "ElapsedTime", p.Elapsed, "PercentComplete", p.Percent)
	for i, x := range phases {
		attrs = append(attrs, web.BeanAttrs(x.Name+"Count", x.Done, x.Name+"ElapsedTime", p.Phases[i].Elapsed, x.Name+"Total", x.Total, x.Name+"PercentComplete", p.Phases[i].Percent)...)
	}
	return attrs
}
