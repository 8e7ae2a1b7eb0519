package reconstruct

import "sync/atomic"

// Counters holds a Reconstructor's activity counters. Other packages must only read them.
type Counters struct {
	Encodings       atomic.Int64 // parity blocks encoded
	Reconstructions atomic.Int64 // lost blocks reconstructed
	Failures        atomic.Int64 // failed encodings and reconstructions
	WrittenBytes    atomic.Int64
	LocalBytes      atomic.Int64 // bytes read from local replicas
	RemoteBytes     atomic.Int64 // bytes read from other DataNodes
	Yielded         atomic.Int64 // nanoseconds that background work paused for clients

	Degraded         atomic.Int64 // reads and checksums of lost blocks, served by reconstruction
	DegradedBytes    atomic.Int64
	DegradedFailures atomic.Int64
	// RPCs that asked the NameNode which blocks can reconstruct a lost block.
	SourceLookups   atomic.Int64
	ChainLinks      atomic.Int64 // requests served as one hop of a chained reconstruction
	BrokenChains    atomic.Int64 // chained reconstructions that failed and fell back to direct reads
	Scrubs          atomic.Int64 // parity groups and block groups scrubbed
	CorruptReplicas atomic.Int64 // replicas reported as corrupt
	// Groups whose data and parity disagree, with no replica identified as corrupt.
	InconsistentGroups atomic.Int64

	Striped StripedCounters
}

// StripedCounters counts only the work for erasure-coded block groups. The same work is also
// included in the totals of Counters: Reconstructions, Failures and the byte counts.
type StripedCounters struct {
	Tasks   atomic.Int64 // finished reconstructions, including failed ones
	Failed  atomic.Int64
	Invalid atomic.Int64 // reconstructed blocks that failed validation
	// Reconstructed blocks left unchecked, as no spare internal block was available.
	Unvalidated atomic.Int64
	Checksums   atomic.Int64 // lost blocks reconstructed to compute a block group checksum

	ReadBytes, RemoteBytes, WrittenBytes atomic.Int64
	// Nanoseconds that reconstructions spent in each phase.
	Reading, Decoding, Validating, Writing atomic.Int64
}
