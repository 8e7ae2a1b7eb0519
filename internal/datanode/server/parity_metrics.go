package server

import (
	"sync/atomic"
	"time"

	"redoubt/internal/datanode/reconstruct"
	"redoubt/internal/web"
)

// parityCounters maps metric names to the counters for parity groups and block groups.
var parityCounters = []struct {
	name, help string
	value      func(*reconstruct.Counters) float64
}{
	{
		"parity_encodings_total",
		"Parity blocks encoded.",
		func(c *reconstruct.Counters) float64 { return float64(c.Encodings.Load()) },
	},
	{
		"parity_rebuilds_total",
		"Blocks of parity groups and internal blocks of block groups that were reconstructed.",
		func(c *reconstruct.Counters) float64 { return float64(c.Reconstructions.Load()) },
	},
	{
		"parity_task_failures_total",
		"Parity encodings and reconstructions that failed.",
		func(c *reconstruct.Counters) float64 { return float64(c.Failures.Load()) },
	},
	{
		"parity_written_bytes_total",
		"Bytes written to parity blocks and reconstructed blocks.",
		func(c *reconstruct.Counters) float64 { return float64(c.WrittenBytes.Load()) },
	},
	{
		"parity_read_local_bytes_total",
		"Bytes read from local replicas for parity encoding, reconstruction and scrubbing.",
		func(c *reconstruct.Counters) float64 { return float64(c.LocalBytes.Load()) },
	},
	{
		"parity_read_remote_bytes_total",
		"Bytes read from other DataNodes for parity encoding, reconstruction and scrubbing.",
		func(c *reconstruct.Counters) float64 { return float64(c.RemoteBytes.Load()) },
	},
	{
		"parity_yielded_seconds_total",
		"Time that parity work was paused to give priority to clients.",
		func(c *reconstruct.Counters) float64 { return time.Duration(c.Yielded.Load()).Seconds() },
	},
	{
		"degraded_reads_total",
		"Reads and checksum requests served by reconstructing the block from its parity group.",
		func(c *reconstruct.Counters) float64 { return float64(c.Degraded.Load()) },
	},
	{
		"degraded_read_bytes_total",
		"Bytes reconstructed for degraded reads.",
		func(c *reconstruct.Counters) float64 { return float64(c.DegradedBytes.Load()) },
	},
	{
		"degraded_read_failures_total",
		"Degraded reads that failed.",
		func(c *reconstruct.Counters) float64 { return float64(c.DegradedFailures.Load()) },
	},
	{
		"parity_source_lookups_total",
		"Requests to the NameNode for the parity group of a block that this DataNode doesn't have.",
		func(c *reconstruct.Counters) float64 { return float64(c.SourceLookups.Load()) },
	},
	{
		"parity_chain_links_total",
		"Reconstruction chains that this DataNode took part in. " +
			"In a chain, each DataNode combines its source blocks with a partial result and forwards it.",
		func(c *reconstruct.Counters) float64 { return float64(c.ChainLinks.Load()) },
	},
	{
		"parity_chains_broken_total",
		"Reconstruction chains that failed or could not be set up. " +
			"The DataNode then read each source directly.",
		func(c *reconstruct.Counters) float64 { return float64(c.BrokenChains.Load()) },
	},
	{
		"parity_scrubs_total",
		"Parity groups and block groups that were verified against their parity.",
		func(c *reconstruct.Counters) float64 { return float64(c.Scrubs.Load()) },
	},
	{
		"parity_sources_bad_total",
		"Source replicas found corrupt: " +
			"they don't match the NameNode's checksum or the rest of their block group.",
		func(c *reconstruct.Counters) float64 { return float64(c.CorruptReplicas.Load()) },
	},
	{
		"parity_disagreements_total",
		"Parity groups and block groups that don't match their parity, " +
			"and whose corrupt replica cannot be identified.",
		func(c *reconstruct.Counters) float64 { return float64(c.InconsistentGroups.Load()) },
	},
	{
		"ec_reconstructions_total",
		"Reconstructions of internal blocks, including failed ones.",
		func(c *reconstruct.Counters) float64 { return float64(c.Striped.Tasks.Load()) },
	},
	{
		"ec_failed_reconstructions_total",
		"Reconstructions of internal blocks that failed.",
		func(c *reconstruct.Counters) float64 { return float64(c.Striped.Failed.Load()) },
	},
	{
		"ec_invalid_reconstructions_total",
		"Reconstructions discarded because the internal blocks of the block group were inconsistent.",
		func(c *reconstruct.Counters) float64 { return float64(c.Striped.Invalid.Load()) },
	},
	{
		"ec_unverified_reconstructions_total",
		"Internal blocks reconstructed without verification, because no spare internal block was readable.",
		func(c *reconstruct.Counters) float64 { return float64(c.Striped.Unvalidated.Load()) },
	},
	{
		"ec_checksum_reconstructions_total",
		"Missing internal blocks reconstructed to compute their block group's checksum.",
		func(c *reconstruct.Counters) float64 { return float64(c.Striped.Checksums.Load()) },
	},
	{
		"ec_reconstructed_bytes_total",
		"Bytes written to reconstructed internal blocks.",
		func(c *reconstruct.Counters) float64 { return float64(c.Striped.WrittenBytes.Load()) },
	},
}

// ecReconstructionJMXAttrs returns HDFS's JMX attributes for erasure coding reconstruction. If
// other DataNodes combined several blocks into one stream, only that stream's bytes count as read.
func ecReconstructionJMXAttrs(c *reconstruct.StripedCounters) []web.Attr {
	ms := func(nanos *atomic.Int64) int64 { return time.Duration(nanos.Load()).Milliseconds() }
	return web.BeanAttrs(
		"EcReconstructionTasks", c.Tasks.Load(),
		"EcFailedReconstructionTasks", c.Failed.Load(),
		"EcInvalidReconstructionTasks", c.Invalid.Load(),
		"EcReconstructionBytesRead", c.ReadBytes.Load(),
		"EcReconstructionRemoteBytesRead", c.RemoteBytes.Load(),
		"EcReconstructionBytesWritten", c.WrittenBytes.Load(),
		"EcDecodingTimeNanos", c.Decoding.Load(),
		"EcReconstructionReadTimeMillis", ms(&c.Reading),
		"EcReconstructionDecodingTimeMillis", ms(&c.Decoding),
		"EcReconstructionWriteTimeMillis", ms(&c.Writing),
		"EcReconstructionValidateTimeMillis", ms(&c.Validating),
	)
}
