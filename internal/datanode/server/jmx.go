package server

import (
	"cmp"
	"net"
	"strings"
	"sync"
	"time"

	"redoubt/blockstore"
	"redoubt/internal/datanode"
	"redoubt/internal/node"
	"redoubt/internal/protocol"
	"redoubt/internal/web"
)

const beanService = "Hadoop:service=DataNode,name="

// jmxOperations maps JMX attribute prefixes to the Prometheus labels of the same operations.
var jmxOperations = []string{
	"ReadBlockOp", "READ_BLOCK",
	"WriteBlockOp", "WRITE_BLOCK",
	"BlockChecksumOp", "BLOCK_CHECKSUM",
	"CopyBlockOp", "COPY_BLOCK",
	"ReplaceBlockOp", "REPLACE_BLOCK",
}

// unsupportedAttrs lists JMX attributes that are always zero, such as those for block caching.
const unsupportedAttrs = `BlocksCached BlocksUncached CacheReportsNumOps CacheReportsAvgTime
	BlocksGetLocalPathInfo LifelinesNumOps LifelinesAvgTime SumOfActorCommandQueueLength
	RamDiskBlocksWrite RamDiskBlocksWriteFallback RamDiskBytesWrite RamDiskBlocksReadHits
	RamDiskBlocksEvicted RamDiskBlocksEvictedWithoutRead
	RamDiskBlocksEvictionWindowMsNumOps RamDiskBlocksEvictionWindowMsAvgTime
	RamDiskBlocksLazyPersisted RamDiskBlocksDeletedBeforeLazyPersisted RamDiskBytesLazyPersisted
	RamDiskBlocksLazyPersistWindowMsNumOps RamDiskBlocksLazyPersistWindowMsAvgTime`

// portString returns the port of a as a string, or "0" if a is nil.
func portString(a net.Addr) string {
	if a == nil {
		return "0"
	}
	_, p, _ := net.SplitHostPort(a.String()) // a listener's address always has a port
	return p
}

// newJMXBeanSource returns the function that produces the beans for each /jmx request. They mirror
// those of a Hadoop DataNode; docs/reference/metrics.md lists the omissions.
func (s *Server) newJMXBeanSource(cfg *Config) func() []web.Bean {
	process := &web.JVMMetrics{Service: "DataNode", Started: time.Now()}
	stored := sync.OnceValue(func() map[string]any { return inspectVolumesBeforeStartup(&cfg.DataNode) })

	return func() []web.Bean {
		values, host := web.GatherMetrics(cfg.Registry), s.dn.ID().Host
		dataset := web.Bean{
			Name:  beanService + "FSDatasetState",
			Type:  "FSDatasetState",
			Attrs: s.fsDatasetJMXAttrs(),
		}
		datasetByUUID := web.Bean{
			Name:  dataset.Name + "-" + s.dn.ID().UUID,
			Type:  "org.apache.hadoop.hdfs.server.datanode.fsdataset.impl.FsDatasetImpl",
			Attrs: dataset.Attrs,
		}

		activity := "DataNodeActivity-" + host + "-" + portString(s.transferAddr)
		return append([]web.Bean{
			{
				Name:  beanService + "DataNodeInfo",
				Type:  "org.apache.hadoop.hdfs.server.datanode.DataNode",
				Attrs: s.dataNodeInfoJMXAttrs(process.Started, stored),
			},
			dataset,
			datasetByUUID,
			{Name: beanService + activity, Type: activity, Attrs: s.activityJMXAttrs(values, host)},
			s.rpc.rpcActivityJMXBean(host, portString(s.rpcAddr)),
		}, process.Beans(values, host)...)
	}
}

// inspectVolumesBeforeStartup returns each volume's cluster ID and block count before the DataNode
// has opened it. The "namenode format" command asks for these while no NameNode is running.
func inspectVolumesBeforeStartup(cfg *datanode.Config) map[string]any {
	volumes := map[string]any{}
	for _, v := range cfg.Volumes {
		if cluster, blocks, err := blockstore.InspectVolume(cmp.Or(v.FS, cfg.FS), v.Dir); err == nil {
			volumes[v.Dir] = map[string]any{"numBlocks": blocks, "clusterId": cluster}
		}
	}
	return volumes
}

func (s *Server) dataNodeInfoJMXAttrs(started time.Time, inspectVolumes func() map[string]any) []web.Attr {
	volumes, poolByNameNode := map[string]any{}, map[string]string{}
	for _, volume := range s.dn.Volumes() {
		if volume.Err == nil {
			volumes[volume.Dir] = map[string]any{
				"usedSpace":                volume.Used,
				"freeSpace":                volume.Free,
				"numBlocks":                volume.Replicas,
				"reservedSpace":            volume.Reserved,
				"reservedSpaceForReplicas": 0,
				"storageType":              volume.Type.String(),
			}
		}
	}

	cluster := s.dn.Cluster()
	if cluster.ClusterID == "" {
		volumes = inspectVolumes()
	}
	for _, addr := range s.dn.NameNodes() {
		host, _, _ := net.SplitHostPort(addr) // the NameNode address has already been validated
		poolByNameNode[host] = cluster.PoolID
	}

	return web.BeanAttrs(
		"Version", protocol.SoftwareVersion,
		"SoftwareVersion", protocol.SoftwareVersion,
		"RpcPort", portString(s.rpcAddr),
		"HttpPort", portString(s.webAddr),
		"DataPort", portString(s.transferAddr),
		"DatanodeHostname", s.dn.ID().Host,
		"ClusterId", cluster.ClusterID,
		"NamenodeAddresses", web.JSONString(poolByNameNode),
		"VolumeInfo", web.JSONString(volumes),
		"XceiverCount", s.dn.OpenStreamCount(),
		"ActiveTransferThreadCount", s.dn.OpenStreamCount(),
		"DatanodeNetworkCounts", []string{},
		"SendPacketDownstreamAvgInfo", nil,
		"SlowDisks", nil,
		"DNStartedTimeInMillis", started.UnixMilli(),
		"SecurityEnabled", s.rpc.srv.Auth != nil,
	)
}

func (s *Server) fsDatasetJMXAttrs() []web.Attr {
	var capacity, used, free, lost int64
	dirs, failed := []string{}, []string{}
	for _, volume := range s.dn.Volumes() {
		if volume.Err != nil {
			failed, lost = append(failed, volume.Dir), lost+volume.Capacity
			continue
		}
		dirs = append(dirs, volume.Dir)
		capacity += volume.Capacity
		used += volume.Used
		free += volume.Free
	}

	storage := "FSDataset{dirpath='[" + strings.Join(dirs, ", ") + "]'}"
	return web.BeanAttrs(
		"tag.Context", "FSDatasetState",
		"tag.StorageInfo", storage,
		"tag.Hostname", s.dn.ID().Host,
		"StorageInfo", storage,
		"Capacity", capacity,
		"DfsUsed", used,
		"Remaining", free,
		"NumFailedVolumes", len(failed),
		"FailedStorageLocations", failed,
		"EstimatedCapacityLostTotal", lost,
		"LastVolumeFailureDate", s.dn.Counters().VolumeFailedAt.Load(),
		"CacheCapacity", 0,
		"CacheUsed", 0,
		"NumBlocksCached", 0,
		"NumBlocksFailedToCache", 0,
		"NumBlocksFailedToUncache", 0,
		"NumBlocksFailedToUnCache", 0,
	)
}

// activityJMXAttrs returns the attributes of the DataNodeActivity bean.
func (s *Server) activityJMXAttrs(values web.MetricValues, host string) []web.Attr {
	counters := s.dn.Counters()
	const ops = "redoubt_datanode_op_seconds"
	reads := values.SumSeriesInt(ops, "op", "READ_BLOCK")
	writes := values.SumSeriesInt(ops, "op", "WRITE_BLOCK")
	remoteReadBytes := counters.ReadBytes.Load() - counters.Clients.LocalReadBytes.Load()
	attrs := web.BeanAttrs(
		"tag.Context", "dfs",
		"tag.SessionId", nil,
		"tag.Hostname", host,
		"BytesRead", counters.ReadBytes.Load(),
		"BytesWritten", counters.WriteBytes.Load(),
		"BlocksRead", reads,
		"BlocksWritten", counters.BlocksWritten.Load(),
		"BlocksRemoved", counters.BlocksRemoved.Load(),
		"BlocksReplicated", counters.BlocksCopied.Load(),
		"BlocksVerified", counters.BlocksScrubbed.Load(),
		"BlockVerificationFailures", counters.BlocksCorrupt.Load(),
		"VolumeFailures", counters.VolumeFailures.Load(),
		"DatanodeNetworkErrors", counters.Malformed.Load(),
		"DataNodeActiveXceiversCount", s.dn.OpenStreamCount(),
		"NumProcessedCommands", counters.Commands.Load(),
		"ReadsFromLocalClient", counters.Clients.LocalReads.Load(),
		"ReadsFromRemoteClient", max(0, reads-counters.Clients.LocalReads.Load()),
		"RemoteBytesRead", remoteReadBytes,
		"WritesFromLocalClient", counters.Clients.LocalWrites.Load(),
		"WritesFromRemoteClient", counters.Clients.Writes.Load()-counters.Clients.LocalWrites.Load(),
		"RemoteBytesWritten", counters.WriteBytes.Load()-counters.Clients.LocalWriteBytes.Load(),
		"TotalReadTime", int64(values.MeanMillis(ops, "op", "READ_BLOCK")*float64(reads)),
		"TotalWriteTime", int64(values.MeanMillis(ops, "op", "WRITE_BLOCK")*float64(writes)),
	)

	for i := 0; i < len(jmxOperations); i += 2 {
		prefix, label := jmxOperations[i], jmxOperations[i+1]
		attrs = append(attrs, web.BeanAttrs(
			prefix+"NumOps", values.SumSeriesInt(ops, "op", label),
			prefix+"AvgTime", values.MeanMillis(ops, "op", label),
		)...)
	}

	timing := func(name string, t *datanode.Timing, unit time.Duration) {
		n, mean := t.Get()
		attrs = append(attrs, web.BeanAttrs(name+"NumOps", n, name+"AvgTime", float64(mean)/float64(unit))...)
	}
	timing("Heartbeats", &counters.Times.Heartbeats, time.Millisecond)
	timing("HeartbeatsTotal", &counters.Times.Heartbeats, time.Millisecond)
	timing("BlockReports", &counters.Times.FullReports, time.Millisecond)
	timing("IncrementalBlockReports", &counters.Times.Events, time.Millisecond)
	timing("FlushNanos", &counters.Times.Stores, 1)
	timing("FsyncNanos", &counters.Times.Syncs, 1)
	timing("SendDataPacketTransferNanos", &counters.Times.Sends, 1)

	syncs, _ := counters.Times.Syncs.Get()
	packets, _ := counters.Times.Stores.Get()
	attrs = append(attrs, web.BeanAttrs("FsyncCount", syncs, "PacketsReceived", packets)...)
	attrs = append(attrs, ecReconstructionJMXAttrs(&s.dn.ParityCounters().Striped)...)
	return append(attrs, web.ZeroBeanAttrs(unsupportedAttrs)...)
}

func (s *rpcServer) rpcActivityJMXBean(host, port string) web.Bean {
	completed, mean := s.calls.Get()
	stats := node.CallStats{Completed: completed, Failed: s.failed.Load(), MeanLatency: mean}
	return node.NewRPCActivityJMXBean("DataNode", host, port, s.srv, stats)
}
