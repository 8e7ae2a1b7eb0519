package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/dfs"
	"redoubt/internal/wire/hdfspb"
)

// The socket timeouts are long, because a busy DataNode may take a minute to respond. A silent
// DataNode is detected much sooner: if an operation makes no progress for watchdogInterval, its
// DataNodes must respond to a trivial RPC within watchdogTimeout. The response names the volumes
// that are blocked, and a DataNode also counts as silent once the operation's volume has been
// blocked for minSilence.
const (
	watchdogInterval = 3 * time.Second
	watchdogTimeout  = 7 * time.Second
	minSilence       = 3 * watchdogInterval
)

// nodeState is what a probe has found out about a DataNode and one of its volumes.
type nodeState uint8

const (
	nodeResponsive nodeState = iota
	// nodeDoubtful means that the DataNode refuses the probe, or that the volume has only just
	// blocked. It is neither blamed nor relied on.
	nodeDoubtful
	nodeSilent
)

func countResponsive(states []nodeState) (n int) {
	for _, s := range states {
		if s == nodeResponsive {
			n++
		}
	}
	return n
}

// silentNodeError is the error of an operation that ended while it waited for a silent DataNode.
type silentNodeError struct {
	index  int // in the watchdog's list
	addr   string
	waited time.Duration // since the operation's last progress
	// isBypass is set if the watchdog has canceled the operation in favor of a substitute.
	isBypass bool
	// isIsolated is set if the DataNode is silent only toward other DataNodes.
	isIsolated bool
}

func (e *silentNodeError) Error() string {
	if e.isIsolated {
		return fmt.Sprintf("client: DataNode %s cannot exchange data with other DataNodes", e.addr)
	}
	return fmt.Sprintf("client: DataNode %s does not respond", e.addr)
}

// Unwrap returns an *UnreachableError, unless the DataNode responds to the client.
func (e *silentNodeError) Unwrap() error {
	if e.isIsolated {
		return nil
	}
	return &UnreachableError{Addr: e.addr, Err: errors.New(e.Error())}
}

func isSilentNodeError(err error) bool { return errors.As(err, new(*silentNodeError)) }

func isBypassError(err error) bool {
	silent, ok := errors.AsType[*silentNodeError](err)
	return ok && silent.isBypass
}

func isIsolatedNodeError(err error) bool {
	silent, ok := errors.AsType[*silentNodeError](err)
	return ok && silent.isIsolated
}

// brokenLinkError is the error of an operation that hung although all its DataNodes responded to
// the client. The fault is then probably between two of them, and either may be the cause.
type brokenLinkError struct{ error }

func (e brokenLinkError) Unwrap() error { return e.error }

func isBrokenLinkError(err error) bool { return errors.As(err, new(brokenLinkError)) }

// watchedOp describes an operation to its watchdog.
type watchedOp struct {
	locs   []dfs.ReplicaLoc // the DataNodes to probe
	needed int              // the operation depends on the first needed of locs
	// canBypass reports whether the operation has a substitute for a silent DataNode, or needs none.
	// It runs on the watchdog's goroutine. If it returns false, or is nil, the operation waits for
	// that DataNode until timeout.
	canBypass func(context.Context, suspicion) bool
	// findIsolated, if set, returns the index of a location that is cut off from other DataNodes, or
	// -1. That one counts as silent if no other does. It runs on the watchdog's goroutine.
	findIsolated func(context.Context, []dfs.ReplicaLoc) int
	// isFutile, if set, reports whether the operation will fail even if its DataNodes respond. It
	// runs on the watchdog's goroutine.
	isFutile func(context.Context) bool
	timeout  time.Duration
}

// suspicion is what a watchdog knows about an operation that waits for a silent DataNode.
type suspicion struct {
	states        []nodeState // by index in watchedOp.locs
	silent        int         // the index of the silent DataNode
	hasProgressed bool        // the operation has had a response
}

// watchdog cancels an operation that is waiting for a silent DataNode. It is safe for concurrent
// use.
type watchdog struct {
	watchedOp
	ctx    context.Context // the operation must use this context
	cancel context.CancelCauseFunc
	c      *Client
	// requests and responses count the waits that have begun and ended.
	requests, responses atomic.Int64
	// stuckWithLiveNodes is set while the operation hangs although its DataNodes respond to probes.
	stuckWithLiveNodes atomic.Bool
	// awaited is the silent DataNode that the operation is waiting for, or nil.
	awaited atomic.Pointer[silentNodeError]

	mu         sync.Mutex
	timer      *time.Timer
	seen       int64     // responses at the last check
	progressed time.Time // when a check last found that the operation was not stuck
}

// startWatchdog watches an operation that has just sent its first request. The caller must call
// stop.
func (c *Client) startWatchdog(ctx context.Context, op watchedOp) *watchdog {
	w := &watchdog{watchedOp: op, c: c, progressed: time.Now()}
	w.ctx, w.cancel = context.WithCancelCause(ctx)
	w.requests.Store(1)

	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer = time.AfterFunc(watchdogInterval, w.checkProgress)
	return w
}

// startReadWatchdog watches a read that depends on all the given DataNodes. If isRetried is set, it
// leaves a silent one at once. That gives up nothing, because the caller comes back to it unless
// another has the data; see shouldOutlastDelay.
func (c *Client) startReadWatchdog(ctx context.Context, isRetried bool, locs ...dfs.ReplicaLoc) *watchdog {
	op := watchedOp{locs: locs, needed: len(locs), timeout: c.cfg.Read.Timeout}
	if isRetried {
		op.canBypass = func(context.Context, suspicion) bool { return true }
	}
	return c.startWatchdog(ctx, op)
}

func (w *watchdog) stop() {
	w.cancel(nil)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer.Stop()
}

// blame takes the error of the operation and the index of the DataNode that seems to be at fault,
// or -1. If the operation has ended because of a silent DataNode, it returns that one's index and a
// *silentNodeError. Otherwise it returns its arguments, with err wrapped if a link may be broken
// or the first DataNode is unreachable.
func (w *watchdog) blame(index int, err error) (int, error) {
	if err == nil {
		return index, nil
	}

	if silent, ok := errors.AsType[*silentNodeError](context.Cause(w.ctx)); ok {
		return silent.index, silent
	}
	awaited := w.awaited.Load()
	if awaited != nil && (index < 0 || index == awaited.index || awaited.isIsolated) {
		silent := *awaited
		silent.waited = w.timeSinceProgress()
		return silent.index, &silent
	}

	if index > 0 && w.stuckWithLiveNodes.Load() {
		return index, brokenLinkError{err}
	}
	if index <= 0 && len(w.locs) > 0 && w.responses.Load() == 0 {
		return index, w.c.wrapIfUnreachable(&w.locs[0].Node.DataNodeID, err)
	}
	return index, err
}

// explain is like blame, for an error of the first DataNode.
func (w *watchdog) explain(err error) error {
	_, err = w.blame(0, err)
	return err
}

func (w *watchdog) timeSinceProgress() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return time.Since(w.progressed)
}

// checkProgress runs every watchdogInterval. If the operation is stuck, it probes the DataNodes,
// and cancels the operation if there is no reason to wait any longer.
func (w *watchdog) checkProgress() {
	w.mu.Lock()
	responses := w.responses.Load()
	isStuck := responses == w.seen && responses < w.requests.Load()
	w.seen = responses
	if !isStuck {
		w.progressed = time.Now()
	}
	w.mu.Unlock()

	var silent *silentNodeError
	if isStuck {
		silent = w.findSilentNode()
	}
	if w.responses.Load() != responses { // a response has arrived in the meantime
		isStuck, silent = false, nil
	}

	w.awaited.Store(silent)
	w.stuckWithLiveNodes.Store(isStuck && silent == nil)
	if silent != nil && (silent.isBypass || silent.waited >= w.timeout) {
		w.cancel(silent)
	} else if isStuck && w.isFutile != nil && w.timeSinceProgress() >= minSilence && w.isFutile(w.ctx) {
		w.awaited.Store(nil) // so that the operation does not return to that DataNode
		w.cancel(nil)
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ctx.Err() == nil {
		w.timer.Reset(watchdogInterval)
	}
}

// findSilentNode probes the DataNodes, and returns the first silent one that the operation needs,
// or nil.
func (w *watchdog) findSilentNode() *silentNodeError {
	states := w.c.probeNodes(w.ctx, w.locs)
	i := slices.Index(states[:w.needed], nodeSilent)
	mayBeIsolated := i < 0 && len(w.locs) > 1 && w.findIsolated != nil && w.timeSinceProgress() >= minSilence
	if mayBeIsolated {
		i = w.findIsolated(w.ctx, w.locs[:w.needed])
	}
	if i < 0 {
		return nil
	}
	states[i] = nodeSilent

	// An operation on one DataNode uses no link. It hangs if that one cannot reach the NameNode.
	silent := &silentNodeError{
		index:      i,
		isIsolated: mayBeIsolated && w.needed > 1,
		addr:       w.c.peers.dataTransferAddress(&w.locs[i].Node.DataNodeID),
	}
	if w.canBypass != nil && w.timeSinceProgress() >= minSilence {
		silent.isBypass = w.canBypass(w.ctx, suspicion{
			states:        states,
			silent:        i,
			hasProgressed: w.responses.Load() > 0,
		})
	}
	silent.waited = w.timeSinceProgress()
	return silent
}

// probeNodes probes the DataNodes of the locations concurrently.
func (c *Client) probeNodes(ctx context.Context, locs []dfs.ReplicaLoc) []nodeState {
	states := make([]nodeState, len(locs))
	var probes sync.WaitGroup
	for i, loc := range locs {
		probes.Go(func() { states[i] = c.probeNode(ctx, loc) })
	}
	probes.Wait()
	return states
}

// probeNode returns the state of a location. Any response counts, even an error.
func (c *Client) probeNode(ctx context.Context, loc dfs.ReplicaLoc) nodeState {
	deadline := time.Now().Add(watchdogTimeout)
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()

	var resp hdfspb.GetDatanodeInfoResponse
	node := c.newNodeForID(loc.Node.DataNodeID, nil)
	err := node.callClientDatanodeProtocol(ctx, "getDatanodeInfo", emptyRequest, &resp)

	blocked := slices.IndexFunc(resp.BlockedVolumes, func(volume *hdfspb.BlockedVolume) bool {
		return volume.GetStorageID() == loc.Storage
	})
	switch {
	case err != nil && !time.Now().Before(deadline):
		return nodeSilent
	case blocked >= 0 && resp.BlockedVolumes[blocked].GetMillis() >= uint64(minSilence.Milliseconds()):
		return nodeSilent
	case blocked >= 0 || dfs.Is(err, dfs.Unavailable):
		return nodeDoubtful
	}
	return nodeResponsive
}

// listSuspectNodes returns the UUIDs of the DataNodes of the suspect locations. The NameNode sorts
// the replicas of a block, but the internal blocks of a block group have no order of preference.
func listSuspectNodes(locs []dfs.ReplicaLoc) (uuids []string) {
	for _, l := range locs {
		if l.Suspect {
			uuids = append(uuids, l.Node.UUID)
		}
	}
	return uuids
}
