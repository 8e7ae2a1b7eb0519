package config

import (
	"time"

	"redoubt/internal/site"
)

// balancerKeys are the settings of the "fs balancer" command.
var balancerKeys = []site.Key{
	{Name: "dfs.balancer.max-size-to-move", ReadBy: clients, Kind: site.Size, Min: 1,
		Default: "10g",
		Doc: "maximum number of bytes that the balancer moves to or from a DataNode " +
			"in one iteration, for each storage type"},
	{Name: "dfs.balancer.getBlocks.size", ReadBy: clients, Kind: site.Size, Min: 1, Default: "2g",
		Doc: "total size of the blocks that the balancer fetches from the NameNode per request"},
	{Name: "dfs.balancer.getBlocks.min-block-size", ReadBy: clients, Kind: site.Size, Min: 1,
		Default: "10m",
		Doc:     "minimum size of the blocks that the balancer moves"},
	{Name: "dfs.balancer.getBlocks.hot-time-interval", ReadBy: clients, Kind: site.Duration,
		Unit: time.Millisecond, Default: "0",
		Doc: "blocks of files that were accessed within this time are moved last (ms)"},
	{Name: "dfs.balancer.moverThreads", ReadBy: clients, Kind: site.Int, Min: 1, Max: 1 << 20,
		Default: "1000",
		Doc:     "number of replicas that the balancer moves concurrently"},
	{Name: "dfs.balancer.block-move.timeout", ReadBy: clients, Kind: site.Duration,
		Unit: time.Millisecond, Default: "0",
		Doc: "timeout for one block move of the balancer (ms); 0: none"},
	{Name: "dfs.balancer.max-iteration-time", ReadBy: clients, Kind: site.Duration,
		Unit: time.Millisecond, Min: 1, Default: "1200000",
		Doc: "time after which the balancer starts no more moves in an iteration (ms)"},
	{Name: "dfs.balancer.max-no-move-interval", ReadBy: clients, Kind: site.Duration,
		Unit: time.Millisecond, Min: 1, Default: "60000",
		Doc: "the balancer ends an iteration if no replica has arrived for this time (ms)"},
	{Name: "dfs.balancer.service.interval", ReadBy: clients, Kind: site.Duration, Unit: time.Second,
		Min: 0.001, Max: 1 << 31, Default: "5m",
		Doc: "pause between two runs of balancer -asService (s)"},
	{Name: "dfs.balancer.service.retries.on.exception", ReadBy: clients, Kind: site.Int,
		Max: 1 << 30, Default: "5",
		Doc: "number of consecutive runs of balancer -asService that may fail"},
}
