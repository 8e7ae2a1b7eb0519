package datanode

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/datanode/reconstruct"
	"redoubt/internal/throttle"
	"redoubt/internal/wire/datatransfer"
	"redoubt/internal/wire/shortcircuit"
)

// ErrShutdown is returned by DataNode.Err after a NameNode or administrator requests a shutdown.
var ErrShutdown = errors.New("datanode: shutdown was requested")

// DataNode stores block replicas and serves them to clients and peers. Create one with Start.
type DataNode struct {
	cfg              Config
	started          time.Time
	ctx              context.Context // canceled by a fatal error or Close
	cancel           context.CancelCauseFunc
	tasks            taskTracker
	counters         Counters
	ready            chan struct{}
	readyOnce        sync.Once
	sessions         []*session    // one session for each NameNode
	state            *sharedState  // state shared by the NameNode sessions
	lastReport       atomic.Uint64 // the latest blockreport.Order.Number of any session
	incarnation      atomic.Uint64 // see renewIncarnation
	isIsolated       atomic.Bool   // see control.HeartbeatReply; the active NameNode's latest word
	vanished         vanishedReplicas
	arrays           arraySet
	follower         *follower // keeps a copy of the namespace
	nameCopyStalls   nameCopyStalls
	refusal          refusal
	transferThrottle *throttle.Rate // throttles re-replication
	repairSlots      chan struct{}  // semaphore of the running transfers and moves
	moves            *balanceThrottler
	latency          latencyTracker
	upgrade          upgradeState
	shmSlots         *shortcircuit.Registry // nil if short-circuit reads are disabled
	// mirrorPool holds idle connections to downstream DataNodes. They are reused to forward blocks
	// that are small enough to be written in one request.
	mirrorPool datatransfer.ConnPool
	// reportPartSize is the number of replicas per RPC of a full block report, and reportInterval
	// the time between such reports. Both can be changed at run time.
	reportPartSize, reportInterval atomic.Int64
	// parity is the worker that computes parity blocks, reconstructs lost blocks and serves
	// degraded reads.
	parity       *reconstruct.Reconstructor
	portSecurity *dataPortSecurity // nil if block tokens are disabled
	closeOnce    func()            // runs the shutdown only once, however often Close is called

	hasReportedShutdown atomic.Bool
}

// sharedState holds the replicas and running tasks that all NameNode sessions share. The store and
// cluster fields are set only after the first NameNode handshake, so that volumes are never opened
// for the wrong cluster.
type sharedState struct {
	// opened is closed once the block store and the cluster identity are set. They are immutable
	// afterwards, so any goroutine that waits for opened can read them without a lock.
	opened  chan struct{}
	store   *blockstore.Store
	cluster dfs.ClusterInfo

	stallEnded chan struct{} // capacity 1; signals that a stalled volume responds again
	scanNow    chan struct{} // capacity 1; see requestDirectoryScan

	volumeChangeMu sync.Mutex // held while volumes are added or removed

	mu   sync.Mutex
	self dfs.DataNodeID
	// volumes lists the configured volumes other than RAID arrays. The slice is copy-on-write.
	volumes []blockstore.VolumeConfig
	// recovering holds the ID of the newest recovery that is running for each block, so that a
	// repeated recovery command can be detected.
	recovering map[dfs.BlockID]dfs.GenStamp
	// rechecks holds the replicas that were found corrupt, with the recheckIntervals passed since.
	rechecks      map[dfs.BlockID]int
	verifying     map[dfs.BlockID]bool
	failedVolumes map[string]bool // directories that were unusable at the last heartbeat
	scrubbing     map[string]bool // storage ids of the volumes that have a running volumeScanner
	overdueScrubs []string        // directories of the volumes whose scrubs are overdue
	verifiers     chan struct{}   // semaphore that limits concurrent replica verifications
	// suspects is a semaphore that limits how many replicas can await verification after readers
	// reported checksum errors.
	suspects  chan struct{}
	deletions deletionTracker
	fence     fence
}

// Opened returns a channel that is closed once the volumes are open and Serve may be called.
func (dn *DataNode) Opened() <-chan struct{} { return dn.state.opened }

// Ready returns a channel that is closed once a NameNode has accepted a full block report.
func (dn *DataNode) Ready() <-chan struct{} { return dn.ready }

// hasReported reports whether the channel of Ready is closed.
func (dn *DataNode) hasReported() bool {
	select {
	case <-dn.ready:
		return true
	default:
		return false
	}
}

// Done returns a channel that is closed when the DataNode stops. Call Close even after a failure.
func (dn *DataNode) Done() <-chan struct{} { return dn.ctx.Done() }

// Err returns the reason why the DataNode stopped on its own: a cluster mismatch, rejection by the
// NameNode, too many failed volumes, or ErrShutdown. It returns nil while the DataNode runs, after
// Close, and after Start's context is canceled.
func (dn *DataNode) Err() error {
	err := context.Cause(dn.ctx)
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return nil
	}
	return err
}

// Fail stops the DataNode with err, unless it has already stopped.
func (dn *DataNode) Fail(err error) {
	if dn.ctx.Err() == nil {
		dn.stopWithError(err)
	}
}

func (dn *DataNode) stopWithError(err error) {
	dn.cfg.Log.Error("DataNode is shutting down", "err", err)
	dn.cancel(err)
}

// ID returns the DataNode's identity. It is zero before the DataNode is ready.
func (dn *DataNode) ID() dfs.DataNodeID {
	dn.state.mu.Lock()
	defer dn.state.mu.Unlock()
	return dn.state.self
}
