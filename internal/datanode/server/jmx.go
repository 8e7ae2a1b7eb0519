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
	"ReadBlockOp",
	"READ_BLOCK",
	"WriteBlockOp",
	"WRITE_BLOCK",
	"BlockChecksumOp",
	"BLOCK_CHECKSUM",
	"CopyBlockOp",
	"COPY_BLOCK",
	"ReplaceBlockOp",
	"REPLACE_BLOCK",
}

// unsupportedAttrs lists JMX attributes that are always zero, such as those for block caching.
const unsupportedAttrs = `BlocksCached BlocksUncached CacheReportsNumOps CacheReportsAvgTime BlocksGetLocalPathInfo LifelinesNumOps LifelinesAvgTime SumOfActorCommandQueueLength
	RamDiskBlocksWrite RamDiskBlocksWriteFallback RamDiskBytesWrite RamDiskBlocksReadHits RamDiskBlocksEvicted RamDiskBlocksEvictedWithoutRead
	RamDiskBlocksEvictionWindowMsNumOps RamDiskBlocksEvictionWindowMsAvgTime RamDiskBlocksLazyPersisted RamDiskBlocksDeletedBeforeLazyPersisted
	RamDiskBytesLazyPersisted RamDiskBlocksLazyPersistWindowMsNumOps RamDiskBlocksLazyPersistWindowMsAvgTime`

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
		m, host := web.GatherMetrics(cfg.Registry), s.dn.ID().Host
		data := web.Bean{Name: beanService + "FSDatasetState", Type: "FSDatasetState", Attrs: s.fsDatasetJMXAttrs()}
		named := web.Bean{
			Name:  data.Name + "-" + s.dn.ID().UUID,
			Type:  "org.apache.hadoop.hdfs.server.datanode.fsdataset.impl.FsDatasetImpl",
			Attrs: data.Attrs,
		}
		name := "DataNodeActivity-" + host + "-" + portString(s.transferAddr)
		return append([]web.Bean{
			{
				Name:  beanService + "DataNodeInfo",
				Type:  "org.apache.hadoop.hdfs.server.datanode.DataNode",
				Attrs: s.dataNodeInfoJMXAttrs(process.Started, stored),
			},
			data,
			named,
			{Name: beanService + name, Type: name, Attrs: s.activityJMXAttrs(m, host)},
			s.rpc.rpcActivityJMXBean(host, portString(s.rpcAddr)),
		}, process.Beans(m, host)...)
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
	volumes, names := map[string]any{}, map[string]string{}
	for _, v := range s.dn.Volumes() {
		if v.Err == nil {
			volumes[v.Dir] = map[string]any{"usedSpace": v.Used, "freeSpace": v.Free, "numBlocks": v.Replicas, "reservedSpace": v.Reserved,
				"reservedSpaceForReplicas": 0, "storageType": v.Type.String()}
		}
	}
	cluster := s.dn.Cluster()
	if cluster.ClusterID == "" {
		volumes = inspectVolumes()
	}
	for _, addr := range s.dn.NameNodes() {
		host, _, _ := net.SplitHostPort(addr) // the NameNode address has already been validated
		names[host] = cluster.PoolID
	}
	return web.BeanAttrs(
		"Version",
		protocol.SoftwareVersion,
		"SoftwareVersion",
		protocol.SoftwareVersion,
		"RpcPort",
		portString(s.rpcAddr),
		"HttpPort",
		portString(s.webAddr),
		"DataPort",
		portString(s.transferAddr),
		"DatanodeHostname",
		s.dn.ID().Host,
		"ClusterId",
		cluster.ClusterID,
		"NamenodeAddresses",
		web.JSONString(names),
		"VolumeInfo",
		web.JSONString(volumes),
		"XceiverCount",
		s.dn.OpenStreamCount(),
		"ActiveTransferThreadCount",
		s.dn.OpenStreamCount(),
		"DatanodeNetworkCounts",
		[]string{},
		"SendPacketDownstreamAvgInfo",
		nil,
		"SlowDisks",
		nil,
		"DNStartedTimeInMillis",
		started.UnixMilli(),
		"SecurityEnabled",
		s.rpc.srv.Auth != nil,
	)
}

func (s *Server) fsDatasetJMXAttrs() []web.Attr {
	var capacity, used, free, lost int64
	dirs, failed := []string{}, []string{}
	for _, v := range s.dn.Volumes() {
		if v.Err != nil {
			failed, lost = append(failed, v.Dir), lost+v.Capacity
			continue
		}
		dirs = append(dirs, v.Dir)
		capacity += v.Capacity
		used += v.Used
		free += v.Free
	}
	storage := "FSDataset{dirpath='[" + strings.Join(dirs, ", ") + "]'}"
	return web.BeanAttrs("tag.Context", "FSDatasetState", "tag.StorageInfo", storage, "tag.Hostname", s.dn.ID().Host, "StorageInfo", storage,
		"Capacity", capacity, "DfsUsed", used, "Remaining", free, "NumFailedVolumes", len(failed), "FailedStorageLocations", failed,
		"EstimatedCapacityLostTotal", lost, "LastVolumeFailureDate", s.dn.Counters().VolumeFailedAt.Load(), "CacheCapacity", 0, "CacheUsed", 0,
		"NumBlocksCached", 0, "NumBlocksFailedToCache", 0, "NumBlocksFailedToUncache", 0, "NumBlocksFailedToUnCache", 0)
}

// activityJMXAttrs returns the attributes of the DataNodeActivity bean.
func (s *Server) activityJMXAttrs(m web.MetricValues, host string) []web.Attr {
	c := s.dn.Counters()
	const ops = "redoubt_datanode_op_seconds"
	reads := m.SumSeriesInt(ops, "op", "READ_BLOCK")
	remoteReads := c.ReadBytes.Load() - c.Clients.LocalReadBytes.Load()
	attrs := web.BeanAttrs(
		"tag.Context",
		"dfs",
		"tag.SessionId",
		nil,
		"tag.Hostname",
		host,
		"BytesRead",
		c.ReadBytes.Load(),
		"BytesWritten",
		c.WriteBytes.Load(),
		"BlocksRead",
		reads,
		"BlocksWritten",
		c.BlocksWritten.Load(),
		"BlocksRemoved",
		c.BlocksRemoved.Load(),
		"BlocksReplicated",
		c.BlocksCopied.Load(),
		"BlocksVerified",
		c.BlocksScrubbed.Load(),
		"BlockVerificationFailures",
		c.BlocksCorrupt.Load(),
		"VolumeFailures",
		c.VolumeFailures.Load(),
		"DatanodeNetworkErrors",
		c.Malformed.Load(),
		"DataNodeActiveXceiversCount",
		s.dn.OpenStreamCount(),
		"NumProcessedCommands",
		c.Commands.Load(),
		"ReadsFromLocalClient",
		c.Clients.LocalReads.Load(),
		"ReadsFromRemoteClient",
		max(0, reads-c.Clients.LocalReads.Load()),
		"RemoteBytesRead",
		remoteReads,
		"WritesFromLocalClient",
		c.Clients.LocalWrites.Load(),
		"WritesFromRemoteClient",
		c.Clients.Writes.Load()-c.Clients.LocalWrites.Load(),
		"RemoteBytesWritten",
		c.WriteBytes.Load()-c.Clients.LocalWriteBytes.Load(),
		"TotalReadTime",
		int64(m.MeanMillis(ops, "op", "READ_BLOCK")*float64(reads)),
		"TotalWriteTime",
		int64(m.MeanMillis(ops, "op", "WRITE_BLOCK")*float64(m.SumSeriesInt(ops, "op", "WRITE_BLOCK"))),
	)
	for i := 0; i < len(jmxOperations); i += 2 {
		attrs = append(
			attrs,
			web.BeanAttrs(
				jmxOperations[i]+"NumOps",
				m.SumSeriesInt(ops, "op", jmxOperations[i+1]),
				jmxOperations[i]+"AvgTime",
				m.MeanMillis(ops, "op", jmxOperations[i+1]),
			)...)
	}
	timing := func(name string, t *datanode.Timing, unit time.Duration) {
		n, mean := t.Get()
		attrs = append(attrs, web.BeanAttrs(name+"NumOps", n, name+"AvgTime", float64(mean)/float64(unit))...)
	}
	timing("Heartbeats", &c.Times.Heartbeats, time.Millisecond)
	timing("HeartbeatsTotal", &c.Times.Heartbeats, time.Millisecond)
	timing("BlockReports", &c.Times.FullReports, time.Millisecond)
	timing("IncrementalBlockReports", &c.Times.Events, time.Millisecond)
	timing("FlushNanos", &c.Times.Stores, 1)
	timing("FsyncNanos", &c.Times.Syncs, 1)
	timing("SendDataPacketTransferNanos", &c.Times.Sends, 1)
	syncs, _ := c.Times.Syncs.Get()
	packets, _ := c.Times.Stores.Get()
	attrs = append(attrs, web.BeanAttrs("FsyncCount", syncs, "PacketsReceived", packets)...)
	attrs = append(attrs, ecReconstructionJMXAttrs(&s.dn.ParityCounters().Striped)...)
	return append(attrs, web.ZeroBeanAttrs(unsupportedAttrs)...)
}

func (s *rpcServer) rpcActivityJMXBean(host, port string) web.Bean {
	completed, mean := s.calls.Get()
	return node.NewRPCActivityJMXBean("DataNode", host, port, s.srv, node.CallStats{Completed: completed, Failed: s.failed.Load(), MeanLatency: mean})
}
