package server

import (
	"github.com/prometheus/client_golang/prometheus"

	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/parity"
)

// parityCounts is what is known of parity groups: hard facts from the namespace, soft ones
// from the block manager.
type parityCounts struct {
	n      namespace.Counts
	p      parity.Stats
	s      blockmanager.StripeStats
	scrubs int64
}

// parityMetrics are the metrics of parity groups and block groups. Counters only grow while the name node runs.
var parityMetrics = []struct {
	desc    *prometheus.Desc
	counter bool
	value   func(*parityCounts) int64
}{
	{desc("parity_groups", "Parity groups."), false, func(c *parityCounts) int64 { return c.n.Groups }},
	{desc("parity_members", "Blocks in parity groups, blocks of deleted files included."), false, func(c *parityCounts) int64 { return c.n.Members }},
	{desc("parity_departed", "Blocks of deleted files in parity groups."), false, func(c *parityCounts) int64 { return c.n.Departed }},
	{desc("parity_bytes", "Bytes of all parity blocks."), false, func(c *parityCounts) int64 { return c.n.ParityBytes }},
	{desc("parity_replicas", "Replicas of parity blocks."), false, func(c *parityCounts) int64 { return c.p.Parities }},
	{desc("parity_candidates", "Complete blocks under RAID5 that wait for a parity group."), false, func(c *parityCounts) int64 { return c.p.Candidates }},
	{desc("parity_forming", "Parity blocks that are being made."), false, func(c *parityCounts) int64 { return c.p.Forming }},
	{desc("parity_degraded", "Blocks of parity groups that have no replica but can be rebuilt, parity blocks included."), false, func(c *parityCounts) int64 { return c.p.Degraded }},
	{desc("parity_lost", "Blocks of parity groups that are lost for good."), false, func(c *parityCounts) int64 { return c.p.Lost }},
	{desc("parity_leaving", "Blocks that have to leave their parity group."), false, func(c *parityCounts) int64 { return c.p.Leaving }},
	{desc("parity_waiting", "Blocks under RAID5 that wait, because there are too few datanodes or racks."), false, func(c *parityCounts) int64 { return c.p.Waiting }},
	{desc("parity_folds_total", "Parity blocks made."), true, func(c *parityCounts) int64 { return c.p.Folds }},
	{desc("parity_fold_failures_total", "Failed attempts to make a parity block."), true, func(c *parityCounts) int64 { return c.p.Failed }},
	{desc("parity_rebuilds_total", "Lost blocks rebuilt from their parity group."), true, func(c *parityCounts) int64 { return c.p.Rebuilds }},
	{desc("parity_dissolved_total", "Parity groups dissolved."), true, func(c *parityCounts) int64 { return c.p.Dissolved }},
	{desc("parity_scrubs_total", "Scrubs of parity groups and block groups ordered."), true, func(c *parityCounts) int64 { return c.scrubs }},
	{desc("striped_groups_low", "Block groups of striped files that lack a unit or are on too few racks, but can be read."), false, func(c *parityCounts) int64 { return c.s.Low }},
	{desc("striped_groups_endangered", "Block groups that can't lose another unit."), false, func(c *parityCounts) int64 { return c.s.Highest }},
	{desc("striped_groups_missing", "Block groups that have too few units to be read."), false, func(c *parityCounts) int64 { return c.s.Missing }},
	{desc("striped_units_waiting", "Units that wait for a datanode without another unit of their block group."), false, func(c *parityCounts) int64 { return c.s.Waiting }},
	{desc("striped_rebuilds_total", "Lost units rebuilt from their block group."), true, func(c *parityCounts) int64 { return c.s.Rebuilds }},
	{desc("striped_rebuild_failures_total", "Failed attempts to rebuild a unit."), true, func(c *parityCounts) int64 { return c.s.Failed }},
}

func describeParity(ch chan<- *prometheus.Desc) {
	for _, m := range parityMetrics {
		ch <- m.desc
	}
}

func collectParity(ch chan<- prometheus.Metric, n namespace.Counts, b *blockmanager.Stats, scrubs int64) {
	c := &parityCounts{n, b.Parity, b.Stripes, scrubs}
	for _, m := range parityMetrics {
		typ := prometheus.GaugeValue
		if m.counter {
			typ = prometheus.CounterValue
		}
		ch <- prometheus.MustNewConstMetric(m.desc, typ, float64(m.value(c)))
	}
}
