package server

import (
	"github.com/prometheus/client_golang/prometheus"

	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/raidgroup"
)

// parityCounts holds the statistics from which the RAID-5 and erasure coding metrics are computed.
type parityCounts struct {
	counts  namespace.Counts
	parity  raidgroup.Stats
	striped blockmanager.StripeStats
	scrubs  int64
}

// parityMetrics lists the metrics of RAID-5 parity groups and of erasure-coded block groups. The
// counters among them start from zero after a restart.
var parityMetrics = []struct {
	desc    *prometheus.Desc
	counter bool
	value   func(*parityCounts) int64
}{
	{
		newMetricDesc("parity_groups", "RAID-5 parity groups."),
		false,
		func(c *parityCounts) int64 { return c.counts.Groups },
	},
	{
		newMetricDesc("parity_members", "Data blocks in parity groups, including blocks of deleted files."),
		false,
		func(c *parityCounts) int64 { return c.counts.Members },
	},
	{
		newMetricDesc("parity_deleted_blocks", "Blocks of deleted files in parity groups."),
		false,
		func(c *parityCounts) int64 { return c.counts.DeletedDataBlocks },
	},
	{
		newMetricDesc("parity_bytes", "Total size of the parity blocks."),
		false,
		func(c *parityCounts) int64 { return c.counts.ParityBytes },
	},
	{
		newMetricDesc("parity_replicas", "Replicas of parity blocks."),
		false,
		func(c *parityCounts) int64 { return c.parity.Parities },
	},
	{
		newMetricDesc("parity_candidates",
			"Complete blocks with the RAID5 storage policy that are waiting for a parity group."),
		false,
		func(c *parityCounts) int64 { return c.parity.Candidates },
	},
	{
		newMetricDesc("parity_forming", "Parity blocks that are being encoded."),
		false,
		func(c *parityCounts) int64 { return c.parity.Forming },
	},
	{
		newMetricDesc("parity_degraded",
			"Blocks of parity groups that have no replica but can be reconstructed, including parity blocks."),
		false,
		func(c *parityCounts) int64 { return c.parity.Degraded },
	},
	{
		newMetricDesc("parity_lost",
			"Blocks of parity groups that have no replica and cannot currently be reconstructed."),
		false,
		func(c *parityCounts) int64 { return c.parity.Lost },
	},
	{
		newMetricDesc("parity_leaving", "Blocks that are waiting to be removed from their parity group."),
		false,
		func(c *parityCounts) int64 { return c.parity.Leaving },
	},
	{
		newMetricDesc("parity_waiting",
			"Blocks with the RAID5 storage policy that cannot be grouped "+
				"because there are too few DataNodes or racks."),
		false,
		func(c *parityCounts) int64 { return c.parity.Waiting },
	},
	{
		newMetricDesc("parity_encodings_total", "Parity blocks encoded."),
		true,
		func(c *parityCounts) int64 { return c.parity.Encodings },
	},
	{
		newMetricDesc("parity_encoding_failures_total",
			"Parity encodings and reconstructions in parity groups that failed."),
		true,
		func(c *parityCounts) int64 { return c.parity.Failed },
	},
	{
		newMetricDesc("parity_rebuilds_total", "Missing blocks reconstructed from their parity group."),
		true,
		func(c *parityCounts) int64 { return c.parity.Rebuilds },
	},
	{
		newMetricDesc("parity_dissolved_total", "Parity groups dissolved."),
		true,
		func(c *parityCounts) int64 { return c.parity.Dissolved },
	},
	{
		newMetricDesc("parity_scrubs_total",
			"Scheduled verifications (scrubs) of parity groups and block groups."),
		true,
		func(c *parityCounts) int64 { return c.scrubs },
	},
	{
		newMetricDesc("striped_groups_low",
			"Readable block groups that are missing an internal block or are on too few racks."),
		false,
		func(c *parityCounts) int64 { return c.striped.Low },
	},
	{
		newMetricDesc("striped_groups_at_risk",
			"Block groups that would be unreadable after the loss of one more internal block."),
		false,
		func(c *parityCounts) int64 { return c.striped.Highest },
	},
	{
		newMetricDesc("striped_groups_missing", "Block groups that have too few internal blocks to be read."),
		false,
		func(c *parityCounts) int64 { return c.striped.Missing },
	},
	{
		newMetricDesc("striped_internal_blocks_waiting",
			"Internal blocks waiting for a DataNode that has no other internal block of their block group."),
		false,
		func(c *parityCounts) int64 { return c.striped.Waiting },
	},
	{
		newMetricDesc("striped_rebuilds_total", "Internal blocks reconstructed from their block group."),
		true,
		func(c *parityCounts) int64 { return c.striped.Rebuilds },
	},
	{
		newMetricDesc("striped_rebuild_failures_total", "Reconstructions of internal blocks that failed."),
		true,
		func(c *parityCounts) int64 { return c.striped.Failed },
	},
}

func describeParityMetrics(ch chan<- *prometheus.Desc) {
	for _, m := range parityMetrics {
		ch <- m.desc
	}
}

func collectParityMetrics(
	ch chan<- prometheus.Metric, counts namespace.Counts, stats *blockmanager.Stats, scrubs int64,
) {
	values := &parityCounts{counts, stats.Parity, stats.Stripes, scrubs}
	for _, metric := range parityMetrics {
		valueType := prometheus.GaugeValue
		if metric.counter {
			valueType = prometheus.CounterValue
		}
		ch <- prometheus.MustNewConstMetric(metric.desc, valueType, float64(metric.value(values)))
	}
}
