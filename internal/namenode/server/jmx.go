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
// dashboards. A test compares them with Hadoop's; docs/reference/metrics.md explains what is
// omitted.

// jmxBeanBuilder holds the NameNode statistics from which one /jmx response is built.
type jmxBeanBuilder struct {
	s             *Server
	n             namespace.Counts
	b             blockmanager.Stats
	j             journal.Stats
	m             web.MetricValues
	live, dead    []dfs.DataNodeInfo
	now           time.Time
	maxObjects    int64            // maximum number of namespace objects; 0 means no limit
	initialCounts namespace.Counts // namespace counts at startup
}

const fsNamesystemClass = "org.apache.hadoop.hdfs.server.namenode.FSNamesystem"

// newJMXBeanProvider returns the function that builds the beans for each /jmx request.
func (s *Server) newJMXBeanProvider(cfg *Config) func() []web.Bean {
	begun, process := s.nn.NamespaceCounts(), &web.JVMMetrics{Service: "NameNode", Started: s.nn.StartTime()}
	return func() []web.Bean {
		f := &jmxBeanBuilder{
			s:             s,
			n:             s.nn.NamespaceCounts(),
			b:             s.nn.BlockStats(),
			j:             s.nn.JournalStats(),
			m:             web.GatherMetrics(cfg.Registry),
			live:          s.nn.Datanodes(dfs.ReportLive),
			dead:          s.nn.Datanodes(dfs.ReportDead),
			now:           time.Now(),
			maxObjects:    cfg.NameNode.Files.Guards.MaxObjects,
			initialCounts: begun,
		}
		return append(f.buildBeans(), process.Beans(f.m, hostname())...)
	}
}

func (bb *jmxBeanBuilder) buildBeans() []web.Bean {
	s := bb.s
	list := s.raftGroupJMXBean()
	add := func(name, class string, groups ...[]web.Attr) {
		b := web.Bean{Name: "Hadoop:service=NameNode,name=" + name, Type: class}
		for _, g := range groups {
			b.Attrs = append(b.Attrs, g...)
		}
		list = append(list, b)
	}
	add("FSNamesystemState", fsNamesystemClass, bb.sharedNamesystemAttrs(), bb.datanodeCountAttrs(), bb.namesystemStateAttrs())
	add(
		"FSNamesystem",
		"FSNamesystem",
		bb.sharedNamesystemAttrs(),
		bb.datanodeCountAttrs(),
		bb.replicatedBlockAttrs(),
		bb.ecBlockGroupAttrs(),
		bb.namesystemAttrs(),
	)
	add("NameNodeInfo", fsNamesystemClass, bb.nameNodeInfoAttrs(), bb.capacityAttrs())
	add("NameNodeStatus", "org.apache.hadoop.hdfs.server.namenode.NameNode", bb.nameNodeStatusAttrs())
	add("NameNodeActivity", "NameNodeActivity", bb.nameNodeActivityAttrs())
	add("ReplicatedBlocksState", fsNamesystemClass, bb.replicatedBlockAttrs())
	add("ECBlockGroupsState", fsNamesystemClass, bb.ecBlockGroupAttrs())
	add("BlockStats", "org.apache.hadoop.hdfs.server.blockmanagement.BlockManager", bb.storageTypeAttrs())
	add("SnapshotInfo", "org.apache.hadoop.hdfs.server.namenode.snapshot.SnapshotManager", bb.snapshotAttrs())
	add("StartupProgress", "StartupProgress", bb.startupProgressAttrs())
	add(
		"RetryCache.NameNodeRetryCache",
		"RetryCache.NameNodeRetryCache",
		web.BeanAttrs(
			"tag.Context",
			"rpc",
			"tag.Hostname",
			hostname(),
			"CacheHit",
			s.nn.RetryCacheHits(),
			"CacheCleared",
			bb.n.RetriesCached-bb.n.Retries,
			"CacheUpdated",
			bb.n.RetriesCached,
		),
	)
	add("ParityGroups", "redoubt.ParityGroups", bb.parityGroupBeanAttrs())
	_, port, _ := net.SplitHostPort(s.rpcAddr.String()) // a listener's address always has a port
	add("RpcDetailedActivityForPort"+port, "RpcDetailedActivityForPort"+port, bb.rpcDetailAttrs(port))
	return append(
		list,
		node.NewRPCActivityJMXBean(
			"NameNode",
			hostname(),
			port,
			s.rpc,
			node.CallStats{Completed: bb.m.SumSeriesInt(rpcSeconds), Failed: bb.m.SumSeriesInt(rpcFailures),
				MeanLatency: time.Duration(bb.m.MeanMillis(rpcSeconds) * float64(time.Millisecond))},
		),
	)
}

func countDatanodesInAdminState(nodes []dfs.DataNodeInfo, state dfs.AdminState) (n int) {
	for i := range nodes {
		if nodes[i].Admin == state {
			n++
		}
	}
	return n
}

func (bb *jmxBeanBuilder) datanodeCountAttrs() []web.Attr {
	return web.BeanAttrs(
		"NumLiveDataNodes",
		len(bb.live),
		"NumDeadDataNodes",
		len(bb.dead),
		"NumDecomLiveDataNodes",
		countDatanodesInAdminState(bb.live, dfs.AdminDecommissioned),
		"NumDecomDeadDataNodes",
		countDatanodesInAdminState(bb.dead, dfs.AdminDecommissioned),
		"NumInServiceLiveDataNodes",
		countDatanodesInAdminState(bb.live, dfs.AdminNormal),
		"NumDecommissioningDataNodes",
		bb.b.Nodes.Decommissioning,
		"NumInMaintenanceLiveDataNodes",
		countDatanodesInAdminState(bb.live, dfs.AdminInMaintenance),
		"NumInMaintenanceDeadDataNodes",
		countDatanodesInAdminState(bb.dead, dfs.AdminInMaintenance),
		"NumEnteringMaintenanceDataNodes",
		bb.b.Nodes.EnteringMaintenance,
		"VolumeFailuresTotal",
		bb.b.Nodes.FailedVolumes,
		"NumStaleStorages",
		bb.b.Nodes.ReportsPending,
		"EstimatedCapacityLostTotal",
		bb.b.Nodes.Lost,
	)
}

// sharedNamesystemAttrs returns the JMX attributes common to the FSNamesystem and FSNamesystemState
// beans.
func (bb *jmxBeanBuilder) sharedNamesystemAttrs() []web.Attr {
	zones, _ := bb.s.nn.EncryptionZoneStats()
	b := &bb.b.Blocks
	return web.BeanAttrs(
		"BlocksTotal",
		bb.n.Blocks,
		"FilesTotal",
		bb.n.Files+bb.n.Directories,
		"TotalLoad",
		bb.b.Xceivers,
		"CapacityTotal",
		bb.b.Capacity,
		"CapacityUsed",
		bb.b.Used,
		"CapacityRemaining",
		bb.b.Remaining,
		"ProvidedCapacityTotal",
		0,
		"PendingReplicationBlocks",
		b.PendingRepair,
		"PendingReconstructionBlocks",
		b.PendingRepair,
		"ScheduledReplicationBlocks",
		b.PendingRepair,
		"UnderReplicatedBlocks",
		b.LowRedundancy,
		"LowRedundancyBlocks",
		b.LowRedundancy,
		"PendingDeletionBlocks",
		b.PendingDeletion,
		"NumEncryptionZones",
		zones,
		"CurrentTokensCount",
		bb.s.nn.DelegationTokenManager().TokenCount(),
		"PendingSPSPaths",
		bb.b.Moves.Waiting,
		"TotalSyncCount",
		bb.j.Batches,
	)
}

// namesystemStateAttrs returns the attributes specific to the FSNamesystemState bean.
func (bb *jmxBeanBuilder) namesystemStateAttrs() []web.Attr {
	state := "Operational"
	if bb.s.nn.SafeModeText() != "" {
		state = "safeMode"
	}
	snapshots := fmt.Sprintf(`{"SnapshottableDirectories":%d,"Snapshots":%d}`, bb.n.SnapshottableDirs, bb.n.Snapshots)
	top := web.JSONString(struct {
		At      string            `json:"timestamp"`
		Windows []audit.TopWindow `json:"windows"`
	}{bb.now.Format("2006-01-02T15:04:05-0700"), bb.s.nn.TopOperations()})
	return web.BeanAttrs(
		"FSState",
		state,
		"NumStaleDataNodes",
		bb.b.Nodes.Stale,
		"SnapshotStats",
		snapshots,
		"TopUserOpCounts",
		top,
		"TotalSyncTimes",
		bb.totalEditLogSyncTime(),
		"MaxObjects",
		bb.maxObjects,
		"FsLockQueueLength",
		bb.j.Waiting,
		"BlockDeletionStartTime",
		bb.s.nn.BlockDeletionStart().UnixMilli(),
	)
}

func (bb *jmxBeanBuilder) totalEditLogSyncTime() string {
	return fmt.Sprintf("%d ", bb.j.SyncTime.Sum.Milliseconds())
}

func bytesToGiB(n int64) float64 { return float64(n) / (1 << 30) }

// namesystemAttrs returns the attributes specific to the FSNamesystem bean.
func (bb *jmxBeanBuilder) namesystemAttrs() []web.Attr {
	b, at := &bb.b.Blocks, bb.j.Checkpoint
	return append(
		web.BeanAttrs(
			"tag.Context",
			"dfs",
			"tag.EnabledEcPolicies",
			bb.s.nn.EnabledECPolicyNames(),
			"tag.TotalSyncTimes",
			bb.totalEditLogSyncTime(),
			"tag.HAState",
			haStateName(bb.s.nn.State()),
			"tag.Hostname",
			hostname(),
			"MissingBlocks",
			b.Missing,
			"MissingReplOneBlocks",
			b.MissingReplOne,
			"CorruptBlocks",
			b.Corrupt,
			"ExcessBlocks",
			b.Excess,
			"CapacityTotalGB",
			bytesToGiB(bb.b.Capacity),
			"CapacityUsedGB",
			bytesToGiB(bb.b.Used),
			"CapacityRemainingGB",
			bytesToGiB(bb.b.Remaining),
			"CapacityUsedNonDFS",
			bb.b.NonDFSUsed,
			"StaleDataNodes",
			bb.b.Nodes.Stale,
			"SnapshottableDirectories",
			bb.n.SnapshottableDirs,
			"Snapshots",
			bb.n.Snapshots,
			"NumFilesUnderConstruction",
			bb.n.OpenFiles,
			"NumActiveClients",
			bb.n.Leases,
			"LastWrittenTransactionId",
			bb.j.LastTx,
			"LastCheckpointTime",
			at.At.UnixMilli(),
			"TransactionsSinceLastCheckpoint",
			bb.j.LastTx-at.TxID,
			"TransactionsSinceLastLogRoll",
			bb.j.LastTx+1-bb.j.Segment,
			"ExpiredHeartbeats",
			bb.b.Nodes.Expired,
			"NumTimedOutPendingReconstructions",
			b.Timeouts,
			"BlockCapacity",
			b.Capacity,
			"LockQueueLength",
			bb.j.Waiting,
		),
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

// replicatedBlockAttrs returns the JMX attributes that count replicated, not erasure-coded, blocks.
func (bb *jmxBeanBuilder) replicatedBlockAttrs() []web.Attr {
	b, g := &bb.b.Blocks, &bb.b.Stripes
	return web.BeanAttrs(
		"LowRedundancyReplicatedBlocks",
		b.LowRedundancy-g.Low,
		"CorruptReplicatedBlocks",
		b.Corrupt-g.Corrupt,
		"MissingReplicatedBlocks",
		b.Missing-g.Missing,
		"MissingReplicationOneBlocks",
		b.MissingReplOne,
		"HighestPriorityLowRedundancyReplicatedBlocks",
		b.ByPriority[planner.PriorityHighest]-g.Highest,
		"BytesInFutureReplicatedBlocks",
		b.FutureBytes-g.FutureBytes,
		"PendingDeletionReplicatedBlocks",
		b.PendingDeletion-g.PendingDeletion,
		"TotalReplicatedBlocks",
		max(0, bb.n.Blocks-bb.b.Groups),
	)
}

func (bb *jmxBeanBuilder) ecBlockGroupAttrs() []web.Attr {
	g := &bb.b.Stripes
	return web.BeanAttrs(
		"LowRedundancyECBlockGroups",
		g.Low,
		"CorruptECBlockGroups",
		g.Corrupt,
		"MissingECBlockGroups",
		g.Missing,
		"HighestPriorityLowRedundancyECBlocks",
		g.Highest,
		"BytesInFutureECBlockGroups",
		g.FutureBytes,
		"PendingDeletionECBlocks",
		g.PendingDeletion,
		"TotalECBlockGroups",
		bb.b.Groups,
		"EnabledEcPolicies",
		bb.s.nn.EnabledECPolicyNames(),
	)
}

func percentOf(part, total int64) float32 { return 100 * float32(part) / float32(max(total, 1)) }

// capacityAttrs returns the capacity attributes of the NameNodeInfo bean.
func (bb *jmxBeanBuilder) capacityAttrs() []web.Attr {
	b := &bb.b
	used := func(n *dfs.DataNodeInfo) float64 { return float64(percentOf(n.Used, n.Capacity)) }
	low, high, median, spread := datanodeUsageStats(bb.live, used)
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

func (bb *jmxBeanBuilder) nameNodeInfoAttrs() []web.Attr {
	info := bb.s.nn.ClusterInfo()
	s := bb.s
	b := &bb.b.Blocks
	missing := s.nn.BlockHealthView().MissingBlocks(maxShownMissing)
	files := []string{}
	for _, m := range missing {
		files = append(files, m.Path)
	}
	versions := []versionCount{}
	for i := range bb.live {
		v := bb.live[i].SoftwareVersion
		at := slices.IndexFunc(versions, func(c versionCount) bool { return c.Version == v })
		if at < 0 {
			at, versions = len(versions), append(versions, versionCount{Version: v})
		}
		versions[at].Nodes++
	}
	active, failed := map[string]string{}, map[string]string{}
	for _, d := range bb.j.Dirs {
		if d.Alive {
			active[d.Dir] = "IMAGE_AND_EDITS"
		} else {
			failed[d.Dir] = "IMAGE_AND_EDITS"
		}
	}
	var upgrade any
	if start := s.nn.UpgradeStartTime(); start != 0 {
		upgrade = map[string]any{"blockPoolId": info.PoolID, "createdRollbackImages": true, "finalizeTime": 0, "startTime": start}
	}
	return web.BeanAttrs(
		"JournalTransactionInfo",
		fmt.Sprintf(`{"LastAppliedOrWrittenTxId":"%d","MostRecentCheckpointTxId":"%d"}`, bb.j.LastTx, bb.j.Checkpoint.TxID),
		"NameDirStatuses",
		web.JSONString(map[string]any{"active": active, "failed": failed}),
		"Version",
		namenode.SoftwareVersion,
		"SoftwareVersion",
		namenode.SoftwareVersion,
		"CompileInfo",
		version.String(),
		"Safemode",
		s.nn.SafeModeText(),
		"ClusterId",
		info.ClusterID,
		"BlockPoolId",
		info.PoolID,
		"TotalBlocks",
		bb.n.Blocks,
		"TotalFiles",
		bb.n.Files+bb.n.Directories,
		"NumberOfMissingBlocks",
		b.Missing,
		"NumberOfMissingBlocksWithReplicationFactorOne",
		b.MissingReplOne,
		"NumberOfSnapshottableDirs",
		bb.n.SnapshottableDirs,
		"HighestPriorityLowRedundancyReplicatedBlocks",
		b.ByPriority[planner.PriorityHighest]-bb.b.Stripes.Highest,
		"HighestPriorityLowRedundancyECBlocks",
		bb.b.Stripes.Highest,
		"CorruptFiles",
		web.RestrictedValue{All: web.JSONString(files), Else: "[]"},
		"CorruptFilesCount",
		len(files),
		"DistinctVersionCount",
		len(versions),
		"DistinctVersions",
		versions,
		"Threads",
		runtime.NumGoroutine(),
		"NNStartedTimeInMillis",
		s.nn.StartTime().UnixMilli(),
		"UpgradeFinalized",
		true,
		"RollingUpgradeStatus",
		upgrade,
		"FeatureLevel",
		int64(s.nn.FeatureLevel()),
		"LiveNodes",
		web.JSONString(bb.liveNodes()),
		"DeadNodes",
		web.JSONString(bb.deadNodes()),
		"DecomNodes",
		web.JSONString(bb.nodesInAdminState(dfs.AdminDecommissioning)),
		"EnteringMaintenanceNodes",
		web.JSONString(bb.nodesInAdminState(dfs.AdminEnteringMaintenance)),
		"BytesWithFutureGenerationStamps",
		b.FutureBytes,
		"Warnings",
		s.nn.Warnings(),
	)
}

func (bb *jmxBeanBuilder) nameNodeStatusAttrs() []web.Attr {
	type slow struct {
		Node string   `json:"SlowNode"`
		By   []string `json:"ReportingNodes"`
	}
	type disk struct {
		ID string `json:"SlowDiskID"`
	}
	nodes, disks := []slow{}, []disk{}
	for _, n := range bb.s.nn.SlowNodes() {
		if len(n.ReportedBy) > 0 {
			nodes = append(nodes, slow{n.Node.TransferAddr(), n.ReportedBy})
		}
		for _, d := range n.Disks {
			disks = append(disks, disk{n.Node.TransferAddr() + ":" + d})
		}
	}
	return web.BeanAttrs(
		"State",
		haStateName(bb.s.nn.State()),
		"NNRole",
		"NameNode",
		"HostAndPort",
		bb.s.advertisedAddr(),
		"SecurityEnabled",
		bb.s.rpc.Auth != nil && bb.s.rpc.Auth.Acceptor != nil,
		"LastHATransitionTime",
		bb.s.nn.LastTransitionMillis(),
		"BytesWithFutureGenerationStamps",
		bb.b.Blocks.FutureBytes,
		"SlowPeersReport",
		web.JSONString(nodes),
		"SlowDisksReport",
		web.JSONString(disks),
	)
}

func (bb *jmxBeanBuilder) snapshotAttrs() []web.Attr {
	dirs, snapshots := []map[string]any{}, []map[string]any{}
	for _, d := range bb.s.nn.SnapshotSummary(maxShownSnapshots) {
		mode, _ := strconv.Atoi(strconv.FormatUint(uint64(d.Status.Mode), 8)) // HDFS reports mode 0755 as the decimal number 755
		dirs = append(dirs, map[string]any{"path": d.Path, "owner": d.Owner, "group": d.Status.Group, "permission": mode, "modificationTime": d.Status.ModTime,
			"snapshotNumber": d.Count, "snapshotQuota": d.Quota})
		for _, s := range d.Snapshots {
			snapshots = append(
				snapshots,
				map[string]any{
					"snapshotID":        s.ID,
					"snapshotDirectory": strings.TrimSuffix(d.Path, "/") + "/.snapshot/" + s.Name,
					"modificationTime":  s.MadeMs,
					"status":            "ACTIVE",
				},
			)
		}
	}
	return web.BeanAttrs(
		"SnapshottableDirectories",
		web.RestrictedValue{All: dirs, Else: dirs[:0]},
		"Snapshots",
		web.RestrictedValue{All: snapshots, Else: snapshots[:0]},
	)
}

func (bb *jmxBeanBuilder) startupProgressAttrs() []web.Attr {
	phases := bb.s.nn.StartupPhases()
	p := newStartupStatus(phases, bb.now)
	attrs := web.BeanAttrs("tag.Context", "dfs", "tag.Hostname", hostname(), "ElapsedTime", p.Elapsed, "PercentComplete", p.Percent)
	for i, x := range phases {
		attrs = append(
			attrs,
			web.BeanAttrs(
				x.Name+"Count",
				x.Done,
				x.Name+"ElapsedTime",
				p.Phases[i].Elapsed,
				x.Name+"Total",
				x.Total,
				x.Name+"PercentComplete",
				p.Phases[i].Percent,
			)...)
	}
	return attrs
}
