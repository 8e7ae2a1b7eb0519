package server

import (
	"github.com/prometheus/client_golang/prometheus"

	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/raidgroup"
)

// parityCounts holds the statistics from which the RAID-5 and erasure coding metrics are computed.
type parityCounts struct {
	n      namespace.Counts
	p      raidgroup.Stats
	s      blockmanager.StripeStats
	scrubs int64
}

// parityMetrics lists the metrics of RAID-5 parity groups and of erasure-coded block groups. The
// counters among them start from zero after a restart.
var parityMetrics = []struct {
	desc    *prometheus.Desc
	counter bool
	value   func(*parityCounts) int64
}{
	{newMetricDesc("parity_groups", "RAID-5 parity groups."), false, func(c *parityCounts) int64 { return c.n.Groups }},
	{
		newMetricDesc("parity_members", "Data blocks in parity groups, including blocks of deleted files."),
		false,
		func(c *parityCounts) int64 { return c.n.Members },
	},
	{newMetricDesc("parity_deleted_blocks", "Blocks of deleted files in parity groups."), false, func(c *parityCounts) int64 { return c.n.DeletedDataBlocks }},
	{newMetricDesc("parity_bytes", "Total size of the parity blocks."), false, func(c *parityCounts) int64 { return c.n.ParityBytes }},
	{newMetricDesc("parity_replicas", "Replicas of parity blocks."), false, func(c *parityCounts) int64 { return c.p.Parities }},
	{
		newMetricDesc("parity_candidates", "Complete blocks with the RAID5 storage policy that are waiting for a parity group."),
		false,
		func(c *parityCounts) int64 { return c.p.Candidates },
	},
	{newMetricDesc("parity_forming", "Parity blocks that are being encoded."), false, func(c *parityCounts) int64 { return c.p.Forming }},
	{
		newMetricDesc("parity_degraded", "Blocks of parity groups that have no replica but can be reconstructed, including parity blocks."),
		false,
		func(c *parityCounts) int64 { return c.p.Degraded },
	},
	{
		newMetricDesc("parity_lost", "Blocks of parity groups that have no replica and cannot currently be reconstructed."),
		false,
		func(c *parityCounts) int64 { return c.p.Lost },
	},
	{
		newMetricDesc("parity_leaving", "Blocks that are waiting to be removed from their parity group."),
		false,
		func(c *parityCounts) int64 { return c.p.Leaving },
	},
	{
		newMetricDesc("parity_waiting", "Blocks with the RAID5 storage policy that cannot be grouped because there are too few DataNodes or racks."),
		false,
		func(c *parityCounts) int64 { return c.p.Waiting },
	},
	{newMetricDesc("parity_encodings_total", "Parity blocks encoded."), true, func(c *parityCounts) int64 { return c.p.Encodings }},
	{
		newMetricDesc("parity_encoding_failures_total", "Parity encodings and reconstructions in parity groups that failed."),
		true,
		func(c *parityCounts) int64 { return c.p.Failed },
	},
	{
		newMetricDesc("parity_rebuilds_total", "Missing blocks reconstructed from their parity group."),
		true,
		func(c *parityCounts) int64 { return c.p.Rebuilds },
	},
	{newMetricDesc("parity_dissolved_total", "Parity groups dissolved."), true, func(c *parityCounts) int64 { return c.p.Dissolved }},
	{
		newMetricDesc("parity_scrubs_total", "Scheduled verifications (scrubs) of parity groups and block groups."),
		true,
		func(c *parityCounts) int64 { return c.scrubs },
	},
	{
		newMetricDesc("striped_groups_low", "Readable block groups that are missing an internal block or are on too few racks."),
		false,
		func(c *parityCounts) int64 { return c.s.Low },
	},
	{
		newMetricDesc("striped_groups_at_risk", "Block groups that would be unreadable after the loss of one more internal block."),
		false,
		func(c *parityCounts) int64 { return c.s.Highest },
	},
	{
		newMetricDesc("striped_groups_missing", "Block groups that have too few internal blocks to be read."),
		false,
		func(c *parityCounts) int64 { return c.s.Missing },
	},
	{
		newMetricDesc("striped_internal_blocks_waiting", "Internal blocks waiting for a DataNode that has no other internal block of their block group."),
		false,
		func(c *parityCounts) int64 { return c.s.Waiting },
	},
	{
		newMetricDesc("striped_rebuilds_total", "Internal blocks reconstructed from their block group."),
		true,
		func(c *parityCounts) int64 { return c.s.Rebuilds },
	},
	{
		newMetricDesc("striped_rebuild_failures_total", "Reconstructions of internal blocks that failed."),
		true,
		func(c *parityCounts) int64 { return c.s.Failed },
	},
}

func describeParityMetrics(ch chan<- *prometheus.Desc) {
	for _, m := range parityMetrics {
		ch <- m.desc
	}
}

func collectParityMetrics(ch chan<- prometheus.Metric, n namespace.Counts, b *blockmanager.Stats, scrubs int64) {
	c := &parityCounts{n, b.Parity, b.Stripes, scrubs}
	for _, m := range parityMetrics {
		typ := prometheus.GaugeValue
		if m.counter {
			typ = prometheus.CounterValue
		}
		ch <- prometheus.MustNewConstMetric(m.desc, typ, float64(m.value(c)))
	}
}
