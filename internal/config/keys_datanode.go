package config

import (
	"time"

	"redoubt/internal/config/site"
)

// Default DataNode ports, the same as in HDFS.
const (
	transferPort = "9866"
	dataHTTPPort = "9864"
	dataRPCPort  = "9867"
)

// routerRPCPort is the default port of dfs.federation.router.rpc-address.
const routerRPCPort = "8888"

// dataNodeKeys are the settings that only DataNodes read.
var dataNodeKeys = []site.Key{
	{Name: "dfs.datanode.address", Default: loopback + transferPort,
		Doc: "DataNode's data transfer address",
		To: to{site.BindFunc(func(c *dnServer, v string) error {
			c.Transfer = WithDefaultPort(v, transferPort)
			return nil
		})}},
	{Name: "dfs.datanode.http.address", Default: loopback + dataHTTPPort,
		Doc: "DataNode's HTTP address",
		To: to{site.BindFunc(func(c *dnServer, v string) error {
			c.HTTP = WithDefaultPort(v, dataHTTPPort)
			return nil
		})}},
	{Name: "dfs.datanode.ipc.address", Default: loopback + dataRPCPort,
		Doc: "DataNode's RPC address",
		To: to{site.BindFunc(func(c *dnServer, v string) error {
			c.RPC = WithDefaultPort(v, dataRPCPort)
			return nil
		})}},
	{Name: "dfs.datanode.hostname", Deprecated: []string{"slave.host.name"},
		Doc: "host name that the DataNode registers with; empty: the machine's fully qualified name",
		To:  to{site.Bind(func(c *dnConfig) *string { return &c.Address.Host })}},
	{Name: "redoubt.webhdfs.routers", Kind: site.List,
		Doc: "RPC addresses, HOST:PORT, of Hadoop's routers that may redirect WebHDFS requests to this DataNode",
		To: to{site.BindFunc(func(c *dnServer, addrs []string) error {
			c.Routers = nil
			for _, addr := range addrs {
				c.Routers = append(c.Routers, WithDefaultPort(addr, routerRPCPort))
			}
			return nil
		})}},
	{Name: "dfs.datanode.data.dir", Kind: site.List, Default: "file://${hadoop.tmp.dir}/dfs/data", Deprecated: []string{"dfs.data.dir"},
		Doc: "directories for blocks; prefix a directory with its storage type if that is not DISK: [SSD]file:///d1",
		To: to{site.BindFunc(func(c *dnConfig, v []string) (err error) {
			c.Volumes, c.Arrays, err = parseDataDirsAndRAIDArrays(v)
			return err
		})}},
	{Name: "dfs.datanode.data.dir.perm", Default: "700",
		Doc: "permissions of volume directories and their files, octal",
		To: to{site.BindFunc(func(c *dnConfig, v string) (err error) {
			c.FS, err = newOSFileSystem(v)
			return err
		})}},
	{Name: "dfs.datanode.failed.volumes.tolerated", Kind: site.Int, Min: -1, Max: 1 << 20, Default: "-1",
		Doc: "number of volumes that may fail before the DataNode stops; -1: all but one",
		To:  to{site.Bind(func(c *dnConfig) *int { return &c.FailedVolumesTolerated })}},
	{Name: "dfs.datanode.du.reserved", Kind: site.Size,
		Doc: "bytes reserved for non-DFS use on each volume; to set it for specific volumes, append .TYPE, .DIR or .DIR.TYPE to the key, such as .ssd or ./data/1",
		To:  to{site.Bind(func(c *dnConfig) *int64 { return &c.Reserved })}},
	{Name: "dfs.datanode.du.reserved.pct", Kind: site.Int, Max: 100, Default: "0",
		Doc: "percentage of each volume reserved for non-DFS use, if dfs.datanode.du.reserved.calculator selects it; takes the same suffixes as dfs.datanode.du.reserved",
		To:  to{site.ReadByName[dnConfig]()}},
	{Name: "dfs.datanode.du.reserved.calculator", Default: calculatorAbsolute,
		OneOf: []string{calculatorAbsolute, calculatorPercentage, calculatorConservative, calculatorAggressive},
		Doc:   "how reserved space is calculated. The class name ends in Absolute (use the bytes), Percentage (use the percentage), Conservative (the larger of the two) or Aggressive (the smaller)",
		To:    to{site.ReadByName[dnConfig]()}},
	{Name: "dfs.datanode.max.transfer.threads", Kind: site.Int, Min: 1, Max: 1 << 20, Deprecated: []string{"dfs.datanode.max.xcievers"},
		Doc: "maximum number of concurrent reads and writes",
		To:  to{site.Bind(func(c *dnConfig) *int { return &c.Limits.Streams })}},
	{Name: "dfs.datanode.balance.bandwidthPerSec", Kind: site.Size, Min: 1, Deprecated: []string{"dfs.balance.bandwidthPerSec"},
		Doc: "maximum rate of moves for the balancer (bytes per second)",
		To:  to{site.Bind(func(c *dnConfig) *int64 { return &c.Limits.BalanceBandwidth })}},
	{Name: "dfs.datanode.balance.max.concurrent.moves", Kind: site.Int, Min: 1, Max: 1 << 20,
		Doc: "number of replicas that a DataNode moves for the balancer concurrently",
		To: to{
			site.Bind(func(c *dnConfig) *int { return &c.Limits.BalanceMoves }),
			site.Bind(func(c *BalancerSettings) *int { return &c.MovesPerNode })}},
	{Name: "dfs.datanode.data.transfer.bandwidthPerSec", Kind: site.Size,
		Doc: "maximum rate of re-replication (bytes per second); 0: no limit",
		To:  to{site.Bind(func(c *dnConfig) *int64 { return &c.Limits.TransferBandwidth })}},
	{Name: "redoubt.datanode.raid.bandwidthPerSec", Kind: site.Size,
		Doc: "maximum rate at which a DataNode reads to encode parity and to reconstruct blocks (bytes per second); 0: no limit",
		To:  to{site.Bind(func(c *dnConfig) *int64 { return &c.Limits.GroupBandwidth })}},
	{Name: "dfs.datanode.ec.reconstruction.threads", Kind: site.Int, Min: 1, Max: 256,
		Doc: "number of concurrent reconstructions and parity encodings on a DataNode",
		To:  to{site.Bind(func(c *dnConfig) *int { return &c.Limits.Rebuilds })}},
	{Name: "dfs.datanode.ec.reconstruct.read.bandwidthPerSec", Kind: site.Size,
		Doc: "maximum rate at which a DataNode reads to reconstruct internal blocks of striped files (bytes per second); 0: no limit",
		To:  to{site.Bind(func(c *dnConfig) *int64 { return &c.Striped.ReadBandwidth })}},
	{Name: "dfs.datanode.ec.reconstruct.write.bandwidthPerSec", Kind: site.Size,
		Doc: "maximum rate at which a DataNode writes reconstructed internal blocks of striped files (bytes per second); 0: no limit",
		To:  to{site.Bind(func(c *dnConfig) *int64 { return &c.Striped.WriteBandwidth })}},
	{Name: "dfs.datanode.ec.reconstruction.stripedread.timeout.millis", Kind: site.Duration, Unit: time.Millisecond, Min: 1,
		Doc: "how long a reconstruction waits for an internal block before it reads another one (ms)",
		To:  to{site.Bind(func(c *dnConfig) *time.Duration { return &c.Striped.ReadTimeout })}},
	{Name: "dfs.checksum.ec.socket-timeout", Kind: site.Duration, Unit: time.Millisecond,
		Doc: "how long a DataNode waits for the checksum of an internal block before it reconstructs the block from the others (ms); 0: forever",
		To:  to{site.BindWithZeroSubstitute(infiniteTimeout, func(c *dnConfig) *time.Duration { return &c.Striped.ChecksumTimeout })}},
	{Name: "redoubt.datanode.raid.streams", Kind: site.Int, Min: 1, Max: 1 << 16,
		Doc: "maximum number of concurrent degraded reads on a DataNode",
		To:  to{site.Bind(func(c *dnConfig) *int { return &c.Limits.DegradedStreams })}},
	{Name: "dfs.block.scanner.volume.bytes.per.second", Kind: site.Size,
		Doc: "maximum rate at which each volume is scrubbed (bytes per second); 0: no scrubbing",
		To:  to{site.BindWithZeroSubstitute(-1, func(c *dnConfig) *int64 { return &c.Limits.ScrubBandwidth })}},
	// Settings are applied in order. The scan period must come after the scan bandwidth, because a
	// negative period disables the block scanner by overriding the bandwidth.
	{Name: "dfs.datanode.scan.period.hours", Kind: site.Duration, Unit: time.Hour, Min: -1, Max: 1 << 20,
		Doc: "period in which every block is read and verified once (h); 0: the default, -1: never",
		To:  to{site.Bind(func(c *dnConfig) *time.Duration { return &c.Limits.ScrubPeriod }), site.BindFunc(disableScrubIfPeriodNegative)}},
	{Name: "dfs.blockreport.split.threshold", Kind: site.Int, Max: 1 << 31,
		Doc: "number of replicas in one message of a full block report",
		To:  to{site.BindWithZeroSubstitute(1, func(c *dnConfig) *int { return &c.Limits.ReportReplicas })}},
	{Name: "dfs.datanode.socket.write.timeout", Kind: site.Duration, Unit: time.Millisecond,
		Doc: "timeout for writes to a client or DataNode (ms); 0: none",
		To:  to{site.BindWithZeroSubstitute(infiniteTimeout, func(c *dnConfig) *time.Duration { return &c.Timeouts.Write })}},
	{Name: "dfs.datanode.socket.reuse.keepalive", Kind: site.Duration, Unit: time.Millisecond,
		Doc: "how long an idle connection stays open for another request (ms); 0: close it immediately",
		To:  to{site.BindWithZeroSubstitute(1, func(c *dnConfig) *time.Duration { return &c.Timeouts.KeepAlive })}},
}

func disableScrubIfPeriodNegative(c *dnConfig, period time.Duration) error {
	if period < 0 {
		c.Limits.ScrubBandwidth, c.Limits.ScrubPeriod = -1, 0
	}
	return nil
}
