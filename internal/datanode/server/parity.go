package server

import (
	"sync/atomic"
	"time"

	"redoubt/internal/datanode/derive"
	"redoubt/internal/web"
)

// parityCounters are the metrics of the work for parity groups and block groups.
var parityCounters = []struct {
	name, help string
	value      func(*derive.Counters) float64
}{
	{"parity_folds_total", "Parity blocks made.", func(c *derive.Counters) float64 { return float64(c.Folds.Load()) }},
	{"parity_rebuilds_total", "Lost blocks of parity groups and lost units of block groups rebuilt.", func(c *derive.Counters) float64 { return float64(c.Rebuilds.Load()) }},
	{"parity_fold_failures_total", "Parity blocks and lost blocks that could not be made or rebuilt.", func(c *derive.Counters) float64 { return float64(c.Failures.Load()) }},
	{"parity_written_bytes_total", "Bytes of parity blocks and rebuilt blocks.", func(c *derive.Counters) float64 { return float64(c.WrittenBytes.Load()) }},
	{"parity_read_local_bytes_total", "Bytes of this datanode's replicas read for parity groups.", func(c *derive.Counters) float64 { return float64(c.LocalBytes.Load()) }},
	{"parity_read_remote_bytes_total", "Bytes of other datanodes' replicas read for parity groups.", func(c *derive.Counters) float64 { return float64(c.RemoteBytes.Load()) }},
	{"parity_yielded_seconds_total", "Time that work on parity groups paused to let clients go first.", func(c *derive.Counters) float64 { return time.Duration(c.Yielded.Load()).Seconds() }},
	{"degraded_reads_total", "Reads and checksum requests answered by rebuilding the block from its parity group.", func(c *derive.Counters) float64 { return float64(c.Degraded.Load()) }},
	{"degraded_read_bytes_total", "Bytes rebuilt for readers.", func(c *derive.Counters) float64 { return float64(c.DegradedBytes.Load()) }},
	{"degraded_read_failures_total", "Degraded reads that failed.", func(c *derive.Counters) float64 { return float64(c.DegradedFailures.Load()) }},
	{"parity_sources_asked_total", "Requests to the name node for the parity group of a block that this datanode doesn't have.", func(c *derive.Counters) float64 { return float64(c.Asked.Load()) }},
	{"parity_chain_links_total", "Times that this datanode was part of a chain of datanodes, which combine their sources of a block one after the other.", func(c *derive.Counters) float64 { return float64(c.Links.Load()) }},
	{"parity_chains_broken_total", "Chains that broke or could not be made. The datanode then read each source directly.", func(c *derive.Counters) float64 { return float64(c.BrokenChains.Load()) }},
	{"parity_scrubs_total", "Parity groups and block groups that were compared with their parity.", func(c *derive.Counters) float64 { return float64(c.Scrubs.Load()) }},
	{"parity_sources_bad_total", "Replicas that differ from the name node's record, or from the other units of their block group.", func(c *derive.Counters) float64 { return float64(c.Bad.Load()) }},
	{"parity_disagreements_total", "Parity groups and block groups that don't match their parity, and in which no replica can be blamed.", func(c *derive.Counters) float64 { return float64(c.Disagreements.Load()) }},
	{"unit_rebuilds_total", "Rebuilds of units of block groups that have ended, the failed ones included.", func(c *derive.Counters) float64 { return float64(c.Units.Tasks.Load()) }},
	{"unit_rebuild_failures_total", "Units of block groups that could not be rebuilt.", func(c *derive.Counters) float64 { return float64(c.Units.Failed.Load()) }},
	{"unit_proofs_failed_total", "Times that the units of a block group contradicted each other. The result was not kept.", func(c *derive.Counters) float64 { return float64(c.Units.Invalid.Load()) }},
	{"unit_rebuilds_unproven_total", "Units rebuilt without a proof, because no further unit could be read.", func(c *derive.Counters) float64 { return float64(c.Units.Unproven.Load()) }},
	{"unit_checksums_computed_total", "Lost units computed for the checksum of their block group.", func(c *derive.Counters) float64 { return float64(c.Units.Checksums.Load()) }},
	{"unit_written_bytes_total", "Bytes of rebuilt units.", func(c *derive.Counters) float64 { return float64(c.Units.WrittenBytes.Load()) }},
}

// unitAttrs are HDFS's attributes about the rebuilds of units. The bytes that come along a chain count once.
func unitAttrs(c *derive.UnitCounters) []web.Attr {
	ms := func(nanos *atomic.Int64) int64 { return time.Duration(nanos.Load()).Milliseconds() }
	return web.Attrs("EcReconstructionTasks", c.Tasks.Load(), "EcFailedReconstructionTasks", c.Failed.Load(), "EcInvalidReconstructionTasks", c.Invalid.Load(),
		"EcReconstructionBytesRead", c.ReadBytes.Load(), "EcReconstructionRemoteBytesRead", c.RemoteBytes.Load(), "EcReconstructionBytesWritten", c.WrittenBytes.Load(),
		"EcDecodingTimeNanos", c.Decoding.Load(), "EcReconstructionReadTimeMillis", ms(&c.Reading), "EcReconstructionDecodingTimeMillis", ms(&c.Decoding),
		"EcReconstructionWriteTimeMillis", ms(&c.Writing), "EcReconstructionValidateTimeMillis", ms(&c.Proving))
}
