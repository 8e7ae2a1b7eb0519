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
)

// The socket timeouts are long, because a busy DataNode may take a minute to respond. A DataNode
// that is paused or drops packets is detected much sooner: if an operation makes no progress for
// watchdogInterval, its DataNodes must respond to a trivial RPC within watchdogTimeout.
const (
	watchdogInterval = 3 * time.Second
	watchdogTimeout  = 7 * time.Second
)

// silentNodeError is the error of an operation that a watchdog has canceled.
type silentNodeError struct {
	index int // in the watchdog's list
	addr  string
}

func (e *silentNodeError) Error() string {
	return fmt.Sprintf("client: DataNode %s does not respond", e.addr)
}

func isSilentNodeError(err error) bool { return errors.As(err, new(*silentNodeError)) }

// brokenLinkError is the error of an operation that hung although all its DataNodes responded to
// the client. The fault is then probably between two of them, and either may be the cause.
type brokenLinkError struct{ error }

func (e brokenLinkError) Unwrap() error { return e.error }

func isBrokenLinkError(err error) bool { return errors.As(err, new(brokenLinkError)) }

// watchdog cancels an operation that is waiting for a silent DataNode. It is safe for concurrent
// use.
type watchdog struct {
	ctx    context.Context // the operation must use this context
	cancel context.CancelCauseFunc
	c      *Client
	nodes  []*dfs.DataNodeID
	needed int // the operation depends on the first needed nodes
	// requests and responses count the waits that have begun and ended.
	requests, responses atomic.Int64
	// stuckWithLiveNodes is set while the operation hangs although its DataNodes respond to probes.
	stuckWithLiveNodes atomic.Bool

	mu    sync.Mutex
	timer *time.Timer
	seen  int64 // responses at the last check
}

// startWatchdog watches an operation that has just sent its first request, and depends on the first
// needed nodes. If there are several nodes, one must respond before another is blamed, because
// otherwise the fault is probably the client's. The caller must call stop.
func (c *Client) startWatchdog(ctx context.Context, needed int, nodes ...*dfs.DataNodeID) *watchdog {
	w := &watchdog{c: c, nodes: nodes, needed: needed}
	w.ctx, w.cancel = context.WithCancelCause(ctx)
	w.requests.Store(1)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer = time.AfterFunc(watchdogInterval, w.checkProgress)
	return w
}

// listNodeIDs returns the DataNodes of the locations.
func listNodeIDs(locs ...dfs.ReplicaLoc) []*dfs.DataNodeID {
	ids := make([]*dfs.DataNodeID, len(locs))
	for i := range locs {
		ids[i] = &locs[i].Node.DataNodeID
	}
	return ids
}

func (w *watchdog) stop() {
	w.cancel(nil)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer.Stop()
}

// blame returns the index of the silent DataNode and its error if the watchdog has canceled the
// operation. Otherwise it returns its arguments, with err wrapped if a link may be broken.
func (w *watchdog) blame(index int, err error) (int, error) {
	if silent, ok := errors.AsType[*silentNodeError](context.Cause(w.ctx)); ok && err != nil {
		return silent.index, silent
	}
	if err != nil && index > 0 && w.stuckWithLiveNodes.Load() {
		return index, brokenLinkError{err}
	}
	return index, err
}

// explain is like blame, for an operation with one DataNode.
func (w *watchdog) explain(err error) error {
	_, err = w.blame(0, err)
	return err
}

func (w *watchdog) checkProgress() {
	w.mu.Lock()
	responses := w.responses.Load()
	isStuck := responses == w.seen && responses < w.requests.Load()
	w.seen = responses
	w.mu.Unlock()
	silent := -1
	if isStuck && w.needed > 0 {
		silent = w.findSilentNode()
	}
	if silent >= 0 && w.responses.Load() == responses {
		w.cancel(&silentNodeError{silent, w.c.peers.dataTransferAddress(w.nodes[silent])})
	}
	w.stuckWithLiveNodes.Store(isStuck && silent < 0)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ctx.Err() == nil {
		w.timer.Reset(watchdogInterval)
	}
}

// findSilentNode probes the DataNodes, and returns the index of the one to blame, or -1.
func (w *watchdog) findSilentNode() int {
	isSilent := w.c.probeNodes(w.ctx, w.nodes)
	if len(w.nodes) > 1 && !slices.Contains(isSilent, false) {
		return -1
	}
	return slices.Index(isSilent[:w.needed], true)
}

// probeNodes reports which DataNodes do not respond within watchdogTimeout. Any response counts,
// even an error.
func (c *Client) probeNodes(ctx context.Context, nodes []*dfs.DataNodeID) (isSilent []bool) {
	ctx, cancel := context.WithTimeout(ctx, watchdogTimeout)
	defer cancel()
	isSilent = make([]bool, len(nodes))
	var probes sync.WaitGroup
	for i, id := range nodes {
		probes.Go(func() {
			n := c.newNodeForID(*id, nil)
			_, err := n.LocalInfo(ctx)
			deadline, _ := ctx.Deadline()
			isSilent[i] = err != nil && !time.Now().Before(deadline)
		})
	}
	probes.Wait()
	return isSilent
}

// maxHeartbeatLag is how far a DataNode's last heartbeat may lag behind those of the other
// DataNodes of a block group before readers avoid it. By default, the NameNode calls it stale after
// 30 s.
const maxHeartbeatLag = 25 * time.Second

// listLaggingNodes returns the UUIDs of the locations whose DataNodes have missed heartbeats. The
// NameNode sorts the replicas of a block, but cannot rank the internal blocks of a block group.
func listLaggingNodes(locs []dfs.ReplicaLoc) (uuids []string) {
	var newest int64
	for _, l := range locs {
		newest = max(newest, l.Node.LastUpdate)
	}
	for _, l := range locs {
		if newest-l.Node.LastUpdate > maxHeartbeatLag.Milliseconds() {
			uuids = append(uuids, l.Node.UUID)
		}
	}
	return uuids
}
