package reconstruct

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/backoff"
	"redoubt/internal/protocol"
	"redoubt/internal/security/token"
	"redoubt/internal/throttle"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/datatransfer"
)

// packetSize is the maximum number of bytes that a degraded read reconstructs at a time.
const packetSize = 64 << 10

// maxQueue limits the queued encoding, reconstruction and scrub jobs.
const maxQueue = 256

// Background work slows down if there was client traffic within the last clientIdleAfter. A step of
// work that took time t is then followed by a pause of t times the pause factor. Reconstruction has
// the lower factor, because it is more urgent than parity encoding.
const (
	clientIdleAfter        = 200 * time.Millisecond
	encodePauseFactor      = 3
	reconstructPauseFactor = 1
)

// Node is the DataNode that a Reconstructor works for. Its methods must be safe for concurrent use.
type Node interface {
	ID() dfs.DataNodeID
	// Dial connects to another DataNode. CloseConn or the DataNode's Close ends the connection.
	Dial(ctx context.Context, addr string) (net.Conn, error)
	CloseConn(nc net.Conn)
	// Token signs a block token for a request to a peer, or returns nil if tokens are disabled.
	Token(id dfs.BlockID, modes token.Modes) *dfs.Token
	// Background runs fn in a tracked goroutine, or returns false if the DataNode is closing.
	Background(fn func()) bool
	// ReportReceived reports a newly computed replica to the NameNodes.
	ReportReceived(r blockstore.Replica)
	// ReportCorrupt reports a corrupt replica, local or remote, to the NameNodes. refuted means
	// that the replica matches its own checksums but holds the wrong data.
	ReportCorrupt(b dfs.Block, at *protocol.Target, refuted bool)
	// Sources asks the NameNodes for the blocks from which b can be reconstructed. It returns nil
	// if there are none.
	Sources(ctx context.Context, b dfs.Block) (*control.SourcesReply, error)
}

// Config configures a Reconstructor.
type Config struct {
	Bandwidth   int64         // bytes/s read for encoding and reconstruction; 0 is unlimited
	MaxReaders  int           // maximum number of degraded reads that compute at a time
	ReadTimeout time.Duration // how long a read from another DataNode may stall
	DialTimeout time.Duration
	Workers     int // maximum number of concurrent background jobs
	Striped     StripedConfig
	Log         *slog.Logger
}

// StripedConfig holds the settings that apply only to erasure-coded block groups.
type StripedConfig struct {
	ReadBandwidth   int64         // bytes/s read by reconstructions; 0 is unlimited
	WriteBandwidth  int64         // bytes/s written by reconstructions; 0 is unlimited
	ReadTimeout     time.Duration // how long a read may stall before another block is used
	ChecksumTimeout time.Duration // timeout for fetching a remote block's checksum
}

// Reconstructor encodes parity and reconstructs blocks for one DataNode. It is the counterpart of
// ErasureCodingWorker in HDFS.
//
// Commands are queued and executed by up to Config.Workers goroutines, throttled, and slowed
// further while clients are active. OpenDegradedReader and OpenChainedReconstructionStep run on the
// caller's goroutine; degraded reads are limited to Config.MaxReaders.
type Reconstructor struct {
	ctx   context.Context
	node  Node
	cfg   Config
	store *blockstore.Store // store and pool are set by SetStore
	pool  string
	// limit is the rate limiter shared by all background encoding, reconstruction and scrubbing.
	limit *throttle.Rate
	// stripedReadLimit and stripedWriteLimit additionally throttle erasure coding reconstruction.
	stripedReadLimit, stripedWriteLimit *throttle.Rate
	createdAt                           time.Time
	lastClientActivity                  atomic.Int64 // time of the last client traffic, in ns since createdAt
	// readSlots is a semaphore that limits the degraded reads that compute at a time. Each reads
	// all remaining blocks of a parity group, so without a limit one lost disk would overload the
	// others.
	readSlots     chan struct{}
	activeReaders atomic.Int32
	sourceCache   sourceCache
	counters      Counters

	mu    sync.Mutex
	queue []job
	// busy holds the queued and running jobs, so that a command is not executed twice when the
	// NameNode resends it because the result is late.
	busy    map[jobKey]bool
	workers int
}

// jobKind is the type of a queued job.
type jobKind uint8

const (
	jobCompute jobKind = iota // encodes parity or reconstructs a block (protocol.CmdReconstruct)
	jobScrub                  // scrubs a parity group or block group (protocol.CmdScrubGroup)
	// jobCheckSources looks for the corrupt input block after a computed block had a wrong SHA-256
	// digest.
	jobCheckSources
	jobVerifyDigest // checks a replica's SHA-256 digest (protocol.CmdVerifyDigest)
)

type jobKey struct {
	kind  jobKind
	block dfs.BlockID
}

type job struct {
	kind jobKind
	done func(*protocol.ReconstructionResult) // result callback; nil for jobs without a result
	cmd  protocol.Command
}

// New returns a Reconstructor whose work stops when ctx is done. Call SetStore before using it.
func New(ctx context.Context, node Node, cfg Config) *Reconstructor {
	re := &Reconstructor{
		ctx:               ctx,
		node:              node,
		cfg:               cfg,
		createdAt:         time.Now(),
		limit:             throttle.New(cfg.Bandwidth),
		readSlots:         make(chan struct{}, cfg.MaxReaders),
		stripedReadLimit:  throttle.New(cfg.Striped.ReadBandwidth),
		stripedWriteLimit: throttle.New(cfg.Striped.WriteBandwidth),
		sourceCache: sourceCache{
			entries:  map[dfs.BlockID]sourceCacheEntry{},
			inFlight: map[dfs.BlockID]*sourceLookup{},
		},
		busy: map[jobKey]bool{},
	}
	re.lastClientActivity.Store(int64(-clientIdleAfter))
	return re
}

// SetStore sets the DataNode's block store and block pool ID.
func (re *Reconstructor) SetStore(store *blockstore.Store, poolID string) {
	re.store, re.pool = store, poolID
}

// blockRefWithReadToken returns a reference to b with a block token for reading. It uses the
// client's token from tokens, or signs a new one if tokens is nil.
func (re *Reconstructor) blockRefWithReadToken(b dfs.Block, tokens []*dfs.Token) datatransfer.BlockRef {
	if tokens != nil {
		return datatransfer.BlockRef{PoolID: re.pool, Block: b, Token: tokens[b.ID.Index()]}
	}
	return datatransfer.BlockRef{PoolID: re.pool, Block: b, Token: re.node.Token(b.ID, token.ModeRead)}
}

func (re *Reconstructor) dial(
	ctx context.Context, target *protocol.Target, timeout time.Duration,
) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	addr := target.Node.TransferAddr()
	nc, err := re.node.Dial(ctx, addr)
	if err != nil {
		return nil, &dfs.Error{Kind: dfs.Unavailable, Path: addr, Err: err}
	}
	return nc, nil
}

// SubmitReconstructCommand queues a protocol.CmdReconstruct, which encodes parity or reconstructs a
// block, unless it is already pending. It calls done with the result, unless the DataNode closes
// first.
func (re *Reconstructor) SubmitReconstructCommand(
	cmd protocol.Command, done func(*protocol.ReconstructionResult),
) {
	re.enqueue(job{jobCompute, done, cmd})
}

// SubmitScrub queues a command to scrub a parity group or block group, unless it is already
// pending. It calls done when the scrub has ended, or with an error if the queue is full.
func (re *Reconstructor) SubmitScrub(cmd protocol.Command, done func(error)) {
	report := func(result *protocol.ReconstructionResult) {
		if result.Err != "" {
			done(errors.New(result.Err))
			return
		}
		done(nil)
	}
	re.enqueue(job{jobScrub, report, cmd})
}

// enqueue adds a job, unless one of the same kind for the same block is waiting or running.
func (re *Reconstructor) enqueue(j job) {
	key := jobKey{j.kind, j.cmd.Block.ID}
	re.mu.Lock()
	if re.busy[key] {
		re.mu.Unlock()
		return
	}
	if len(re.queue) >= maxQueue {
		re.mu.Unlock()
		if j.done != nil {
			err := fmt.Errorf("datanode: %d commands are already queued", maxQueue)
			j.done(re.newReconstructionResult(j.cmd, Result{}, err))
		}
		return
	}

	re.busy[key] = true
	re.queue = append(re.queue, j)
	needsWorker := re.workers < re.cfg.Workers
	if needsWorker {
		re.workers++
	}
	re.mu.Unlock()

	if needsWorker && !re.node.Background(re.runWorker) {
		re.mu.Lock()
		re.workers--
		re.mu.Unlock()
	}
}

// runWorker executes queued jobs until the queue is empty.
func (re *Reconstructor) runWorker() {
	for {
		re.mu.Lock()
		if len(re.queue) == 0 || re.ctx.Err() != nil {
			re.workers--
			re.mu.Unlock()
			return
		}
		j := re.queue[0]
		re.queue = re.queue[1:]
		re.mu.Unlock()

		var result *protocol.ReconstructionResult
		switch j.kind {
		case jobCompute:
			result = re.executeReconstructCommand(j.cmd)
		case jobVerifyDigest:
			result = re.executeVerifySHA256Command(j.cmd)
		case jobScrub:
			re.executeScrubCommand(j.cmd)
			result = re.newReconstructionResult(j.cmd, Result{}, nil)
		case jobCheckSources:
			re.reportSourcesWithWrongCRC(j.cmd.Sources)
		}

		re.mu.Lock()
		delete(re.busy, jobKey{j.kind, j.cmd.Block.ID})
		re.mu.Unlock()

		// Report the result only after the job is no longer marked as running. Otherwise the
		// NameNode's next command for this block could be dropped as a duplicate.
		if result != nil {
			j.done(result)
		}
	}
}

// PendingJobs returns the number of queued and running jobs.
func (re *Reconstructor) PendingJobs() int {
	re.mu.Lock()
	defer re.mu.Unlock()
	return len(re.busy)
}

// RecordClientActivity records client traffic, which slows down background work.
func (re *Reconstructor) RecordClientActivity(now time.Time) {
	re.lastClientActivity.Store(int64(now.Sub(re.createdAt)))
}

// throttleBackgroundReads applies the rate limit to n bytes of background reads, and pauses for
// active clients.
func (re *Reconstructor) throttleBackgroundReads(
	ctx context.Context, n int, took time.Duration, pauseFactor int,
) error {
	if err := re.limit.Wait(ctx, n); err != nil {
		return err
	}
	return re.pauseIfClientsAreActive(ctx, took, pauseFactor)
}

// pauseIfClientsAreActive lets background work yield to clients. If any are active, it sleeps for
// pauseFactor times took, the duration of the work just done, but for at most one second.
//
// Encoding is not urgent, because the data blocks keep two replicas until it ends. Reconstruction
// is urgent, because another failure could lose data, so it pauses only half of the time.
func (re *Reconstructor) pauseIfClientsAreActive(
	ctx context.Context, took time.Duration, pauseFactor int,
) error {
	if time.Since(re.createdAt)-time.Duration(re.lastClientActivity.Load()) < clientIdleAfter {
		pause := min(time.Duration(pauseFactor)*took, time.Second)
		re.counters.Yielded.Add(int64(pause))
		_ = backoff.Sleep(ctx, pause)
	}
	return ctx.Err()
}

// YieldToClients slows down background work while clients are using the DataNode. It sleeps in
// proportion to took, the duration of the work just done.
func (re *Reconstructor) YieldToClients(ctx context.Context, took time.Duration) error {
	return re.pauseIfClientsAreActive(ctx, took, reconstructPauseFactor)
}

// Counters returns the Reconstructor's activity counters.
func (re *Reconstructor) Counters() *Counters { return &re.counters }

// ActiveReaders returns how many degraded reads and block group checksum requests are currently
// reconstructing a block.
func (re *Reconstructor) ActiveReaders() int { return int(re.activeReaders.Load()) }
