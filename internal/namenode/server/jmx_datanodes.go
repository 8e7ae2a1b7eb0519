package server

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/web"
)

// secondsSinceContact returns the age of a DataNode's last heartbeat in seconds.
func (bb *jmxBeanBuilder) secondsSinceContact(d *dfs.DataNodeInfo) int64 {
	return max(0, bb.now.UnixMilli()/1000-d.LastUpdate/1000)
}

// datanodeHostPort returns the key under which HDFS lists a DataNode: host:port.
func datanodeHostPort(d *dfs.DataNodeInfo) string {
	return fmt.Sprintf("%s:%d", cmp.Or(d.Host, d.IP), d.XferPort)
}

var adminStateNames = map[dfs.AdminState]string{
	dfs.AdminNormal:              "In Service",
	dfs.AdminDecommissioning:     "Decommission In Progress",
	dfs.AdminDecommissioned:      "Decommissioned",
	dfs.AdminEnteringMaintenance: "Entering Maintenance",
	dfs.AdminInMaintenance:       "In Maintenance",
}

func (bb *jmxBeanBuilder) liveNodes() map[string]any {
	out := map[string]any{}
	for i := range bb.live {
		d := &bb.live[i]
		out[datanodeHostPort(d)] = map[string]any{
			"infoAddr": fmt.Sprintf("%s:%d", d.IP, d.InfoPort), "infoSecureAddr": fmt.Sprintf("%s:%d", d.IP, d.SecurePort),
			"xferaddr": d.TransferAddr(), "location": d.Location, "uuid": d.UUID,
			"lastContact": bb.secondsSinceContact(d), "adminState": adminStateNames[d.Admin], "version": d.SoftwareVersion, "volfails": d.FailedVolumes,
			"capacity": d.Capacity, "used": d.Used, "usedSpace": d.Used, "nonDfsUsedSpace": d.NonDFSUsed, "remaining": d.Remaining,
			"blockPoolUsed": d.PoolUsed, "blockPoolUsedPercent": percentOf(d.PoolUsed, d.Capacity), "numBlocks": d.Blocks,
			"lastBlockReport": max(0, bb.now.UnixMilli()/60_000-d.LastReport/60_000),
		}
	}
	return out
}

func (bb *jmxBeanBuilder) deadNodes() map[string]any {
	out := map[string]any{}
	for i := range bb.dead {
		d := &bb.dead[i]
		out[datanodeHostPort(d)] = map[string]any{"lastContact": bb.secondsSinceContact(d), "decommissioned": d.Admin == dfs.AdminDecommissioned,
			"adminState": adminStateNames[d.Admin], "xferaddr": d.TransferAddr(), "location": d.Location, "uuid": d.UUID}
	}
	return out
}

// nodesInAdminState lists the DataNodes in the given state.
func (bb *jmxBeanBuilder) nodesInAdminState(state dfs.AdminState) map[string]any {
	out := map[string]any{}
	nodes := slices.Concat(bb.live, bb.dead)
	for i := range nodes {
		if d := &nodes[i]; d.Admin == state && d.UUID != "" { // without a UUID, it has not registered
			out[datanodeHostPort(d)] = map[string]any{"xferaddr": d.TransferAddr(), "location": d.Location, "uuid": d.UUID}
		}
	}
	return out
}

// datanodeUsageStats returns the min, max, median and standard deviation of a per-DataNode metric.
func datanodeUsageStats(nodes []dfs.DataNodeInfo, metric func(*dfs.DataNodeInfo) float64) (low, high, median, stdDev float64) {
	if len(nodes) == 0 {
		return 0, 0, 0, 0
	}
	var all []float64
	sum := 0.0
	for i := range nodes {
		all = append(all, metric(&nodes[i]))
		sum += all[i]
	}
	slices.Sort(all)
	mean := sum / float64(len(all))
	for _, v := range all {
		stdDev += (v - mean) * (v - mean)
	}
	return all[0], all[len(all)-1], all[len(all)/2], math.Sqrt(stdDev / float64(len(all)))
}

// storageTypeAttrs returns the capacity and usage totals by storage type.
func (bb *jmxBeanBuilder) storageTypeAttrs() []web.Attr {
	type stats struct {
		Capacity  int64 `json:"capacityTotal"`
		Used      int64 `json:"capacityUsed"`
		NonDFS    int64 `json:"capacityNonDfsUsed"`
		Remaining int64 `json:"capacityRemaining"`
		PoolUsed  int64 `json:"blockPoolUsed"`
		Nodes     int   `json:"nodesInService"`
	}
	type entry struct {
		Key   string `json:"key"`
		Value *stats `json:"value"`
	}
	all := []entry{}
	for _, n := range bb.s.nn.StorageReports(dfs.ReportLive) {
		seen := map[string]bool{}
		for _, v := range n.Storages {
			name := v.Type.String()
			i := slices.IndexFunc(all, func(e entry) bool { return e.Key == name })
			if i < 0 {
				i = len(all)
				all = append(all, entry{name, new(stats)})
			}
			s := all[i].Value
			s.Capacity += v.Capacity
			s.Used += v.Used
			s.NonDFS += v.NonDFS
			s.Remaining, s.PoolUsed = s.Remaining+v.Remaining, s.PoolUsed+v.PoolUsed
			if !seen[name] && n.Node.Admin == dfs.AdminNormal {
				s.Nodes++
			}
			seen[name] = true
		}
	}
	return web.BeanAttrs("StorageTypeStats", all)
}

const (
	rpcSeconds  = "redoubt_rpc_call_seconds"
	rpcFailures = "redoubt_rpc_call_failures_total"
)

// rpcDetailAttrs returns the call count and mean time of each RPC method that was called.
func (bb *jmxBeanBuilder) rpcDetailAttrs(port string) []web.Attr {
	attrs := web.BeanAttrs("tag.port", port, "tag.Context", "rpcdetailed", "tag.Hostname", hostname())
	for _, method := range bb.m.LabelValues(rpcSeconds, "method") {
		name := strings.ToUpper(method[:1]) + method[1:]
		attrs = append(
			attrs,
			web.BeanAttrs(name+"NumOps", bb.m.SumSeriesInt(rpcSeconds, "method", method), name+"AvgTime", bb.m.MeanMillis(rpcSeconds, "method", method))...)
	}
	return attrs
}

// rpcMethodsByJMXCounter maps each counter of HDFS's NameNodeActivity JMX bean to the RPC methods
// that it counts.
var rpcMethodsByJMXCounter = []struct{ name, calls string }{
	{"CreateFileOps", "create commitSmallFile"},
	{"FilesAppended", "append"}, {"GetBlockLocations", "getBlockLocations"}, {"FilesRenamed", "rename rename2"},
	{"FilesTruncated", "truncate"}, {"GetListingOps", "getListing"}, {"DeleteFileOps", "delete"}, {"FileInfoOps", "getFileInfo getFileLinkInfo"},
	{"AddBlockOps", "addBlock commitSmallFile"},
	{"GetAdditionalDatanodeOps", "getAdditionalDatanode"}, {"CreateSymlinkOps", "createSymlink"}, {"GetLinkTargetOps", "getLinkTarget"},
	{"AllowSnapshotOps", "allowSnapshot"}, {"DisallowSnapshotOps", "disallowSnapshot"}, {"CreateSnapshotOps", "createSnapshot"},
	{"DeleteSnapshotOps", "deleteSnapshot"}, {"RenameSnapshotOps", "renameSnapshot"}, {"ListSnapshottableDirOps", "getSnapshottableDirListing"},
	{"ListSnapshotOps", "getSnapshotListing"}, {"SnapshotDiffReportOps", "getSnapshotDiffReport getSnapshotDiffReportListing"},
	{"BlockReceivedAndDeletedOps", "blockReceived blockReceivedAndDeleted"},
}

func (bb *jmxBeanBuilder) nameNodeActivityAttrs() []web.Attr {
	attrs := web.BeanAttrs("tag.Context", "dfs", "tag.ProcessName", "NameNode", "tag.Hostname", hostname())
	total := int64(0)
	for _, op := range rpcMethodsByJMXCounter {
		n := int64(0)
		for call := range strings.FieldsSeq(op.calls) {
			n += bb.m.SumSeriesInt(rpcSeconds, "method", call)
		}
		total += n
		attrs = append(attrs, web.Attr{Name: op.name, Value: n})
	}
	mean := func(sum float64, n uint64) float64 { return 1000 * sum / float64(max(n, 1)) }
	phases := bb.s.nn.StartupPhases()
	took := func(i int) int64 { return phases[i].Ended.Sub(phases[i].Began).Milliseconds() }
	attrs = append(
		attrs,
		web.BeanAttrs(
			"TotalFileOps",
			total,
			"TransactionsNumOps",
			bb.j.Txns,
			"TransactionsAvgTime",
			bb.m.MeanMillis("redoubt_namenode_commit_seconds"),
			"SyncsNumOps",
			bb.j.Batches,
			"SyncsAvgTime",
			mean(bb.j.SyncTime.Sum.Seconds(), bb.j.Batches),
			"TransactionsBatchedInSync",
			bb.j.Txns-bb.j.Batches,
			"FsImageLoadTime",
			took(0),
			"FilesInGetListingOps",
			bb.s.nn.ListedEntryCount(),
			"SuccessfulReReplications",
			bb.b.Blocks.Copied,
			"TimeoutReReplications",
			bb.b.Blocks.Timeouts,
			"PendingDeleteBlocksCount",
			bb.b.Blocks.PendingDeletion,
			"PendingEditsCount",
			bb.j.Waiting,
		)...)
	attrs = append(append(attrs, bb.createdAndDeletedFileCountAttrs()...), web.ZeroBeanAttrs(unsupportedActivityAttrs)...)
	if !phases[len(phases)-1].Ended.IsZero() {
		attrs = append(attrs, web.Attr{Name: "SafeModeTime", Value: took(len(phases) - 1)})
	}
	return attrs
}

// unsupportedActivityAttrs are always zero, because they measure parts of HDFS that Redoubt lacks:
// block report queues, caching, EDEK generation, edit log tailing and image transfer.
const unsupportedActivityAttrs = `BlockOpsBatched BlockOpsQueued DeleteBlocksQueued CacheReportNumOps CacheReportAvgTime GenerateEDEKTimeNumOps GenerateEDEKTimeAvgTime
	WarmUpEDEKTimeNumOps WarmUpEDEKTimeAvgTime GetAliasMapNumOps GetAliasMapAvgTime GetEditNumOps GetEditAvgTime PutImageNumOps PutImageAvgTime
	EditLogFetchTimeNumOps EditLogFetchTimeAvgTime EditLogTailIntervalNumOps EditLogTailIntervalAvgTime EditLogTailTimeNumOps EditLogTailTimeAvgTime
	NumEditLogLoadedNumOps NumEditLogLoadedAvgCount`

// createdAndDeletedFileCountAttrs returns the numbers of inodes created and deleted since startup.
// Both are derived from the inode ID counter and the current inode count.
func (bb *jmxBeanBuilder) createdAndDeletedFileCountAttrs() []web.Attr {
	created := int64(bb.n.NextInode) - int64(bb.initialCounts.NextInode)
	more := bb.n.Files + bb.n.Directories - bb.initialCounts.Files - bb.initialCounts.Directories
	return web.BeanAttrs("FilesCreated", created, "FilesDeleted", max(0, created-more))
}

func (bb *jmxBeanBuilder) parityGroupBeanAttrs() []web.Attr {
	n, p := &bb.n, &bb.b.Parity
	return web.BeanAttrs(
		"Groups",
		n.Groups,
		"Members",
		n.Members,
		"DeletedMembers",
		n.DeletedDataBlocks,
		"ParityBytes",
		n.ParityBytes,
		"ParityReplicas",
		p.Parities,
		"Candidates",
		p.Candidates,
		"Forming",
		p.Forming,
		"DegradedBlocks",
		p.Degraded,
		"LostBlocks",
		p.Lost,
		"Leaving",
		p.Leaving,
		"WaitingForNodes",
		p.Waiting,
		"WaitReason",
		p.WaitReason,
		"Encodings",
		p.Encodings,
		"FailedEncodings",
		p.Failed,
		"Rebuilds",
		p.Rebuilds,
		"Scrubs",
		bb.s.nn.ScheduledScrubCount(),
	)
}
