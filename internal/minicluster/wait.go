package minicluster

import (
	"context"
	"fmt"
	"strings"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode"
	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/namenode/planner"
)

// waitLimits says when the cluster's methods give up.
type waitLimits struct {
	// stall is how long a call without a deadline waits while nothing makes progress.
	stall time.Duration
	// outage is how long a call waits for a node that the caller has stopped or cut off. Another
	// goroutine may be about to bring it back.
	outage time.Duration
}

var defaultWaitLimits = waitLimits{stall: time.Minute, outage: 3 * time.Second}

// pollInterval is the time between two checks in waitUntilClear.
const pollInterval = 2 * time.Millisecond

// obstacle is the reason why a wait is not over.
type obstacle struct {
	reason string // comes from a finite set, so it contains no counters
	detail string // added to the reason in an error
	left   int64  // the remaining work; a new minimum counts as progress
	// delay is how long the obstacle normally lasts without progress.
	delay time.Duration
	// isFinal means that, after delay, only the caller can remove the obstacle.
	isFinal bool
}

func (o *obstacle) String() string {
	if o.detail == "" {
		return o.reason
	}
	return o.reason + ": " + o.detail
}

// waitUntilClear waits until find returns nil. It returns the obstacle as an error if that is
// final, if ctx ends, or if ctx has no deadline and progress has stalled.
func (c *Cluster) waitUntilClear(ctx context.Context, find func() *obstacle) error {
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()

	_, hasDeadline := ctx.Deadline()
	least := map[string]int64{} // the least remaining work so far, by reason
	var last obstacle
	var progressedAt, changedAt time.Time
	for current := find(); current != nil; current = find() {
		now := time.Now()
		if left, seen := least[current.reason]; !seen || current.left < left {
			least[current.reason], progressedAt = current.left, now
		}
		if current.reason != last.reason || current.left < last.left {
			changedAt = now
		}
		last = *current

		if current.isFinal && now.Sub(changedAt) >= current.delay {
			return fmt.Errorf("minicluster: %s", current)
		}
		if limit := current.delay + c.cfg.limits.stall; !hasDeadline && now.Sub(progressedAt) >= limit {
			return fmt.Errorf("minicluster: no progress for %v: %s", limit, current)
		}

		select {
		case <-ticker.C:
		case <-ctx.Done():
			return fmt.Errorf("minicluster: %s: %w", current, ctx.Err())
		}
	}
	return nil
}

// waitUntil is waitUntilClear for a condition with a single reason to be false.
func (c *Cluster) waitUntil(ctx context.Context, reason string, cond func() bool) error {
	return c.waitUntilClear(ctx, func() *obstacle {
		if cond() {
			return nil
		}
		return &obstacle{reason: reason}
	})
}

// withStallLimit returns a context for one operation, with a deadline if ctx has none.
func (c *Cluster) withStallLimit(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, c.cfg.limits.stall)
}

// newOutage returns the obstacle for nodes that are stopped, paused or disconnected.
func (c *Cluster) newOutage(reason string) *obstacle {
	return &obstacle{reason: reason, delay: c.cfg.limits.outage, isFinal: true}
}

// countReachableNameNodes returns the number of NameNodes that are reachable or starting.
func (c *Cluster) countReachableNameNodes() (n int) {
	for _, m := range c.nameNodes {
		if m.isReachable() || m.isLaunching.Load() {
			n++
		}
	}
	return n
}

// findActiveNameNode returns the NameNode that is active and reachable, or why there is none.
func (c *Cluster) findActiveNameNode() (*namenode.NameNode, *obstacle) {
	for i, m := range c.nameNodes {
		if n := c.NameNodeAt(i); n != nil && m.isReachable() && n.State() == dfs.HAActive {
			return n, nil
		}
	}

	up, all := c.countReachableNameNodes(), len(c.nameNodes)
	switch {
	case 2*up > all:
		return nil, &obstacle{reason: "no NameNode is active"}
	case all == 1:
		return nil, c.newOutage("the NameNode is stopped or unreachable")
	}
	reason := fmt.Sprintf("no NameNode can become active, because %d of %d are stopped or unreachable",
		all-up, all)
	return nil, c.newOutage(reason)
}

// waitForQuorum returns the active NameNode. Unlike waitForActiveNameNode, it soon gives up if no
// majority of the NameNodes is reachable.
func (c *Cluster) waitForQuorum(ctx context.Context) (n *namenode.NameNode, err error) {
	err = c.waitUntilClear(ctx, func() (o *obstacle) {
		n, o = c.findActiveNameNode()
		return o
	})
	return n, err
}

// WaitForRedundancy waits until the NameNode knows which DataNodes are reachable and every block
// has its replicas and parity. It does not wait for lost blocks, or for reserved ones, which a
// failed attempt to write a small file leaves until they expire. If the remaining repairs are
// impossible or make no progress, it returns the reason.
func (c *Cluster) WaitForRedundancy(ctx context.Context) error {
	return c.waitUntilClear(ctx, func() *obstacle {
		active, o := c.findActiveNameNode()
		if o != nil {
			return o
		}

		timing := c.timing.Load()
		if o := c.compareLiveDataNodes(active, timing.deadAfter); o != nil {
			return o
		}

		stats := active.BlockStats()
		if stats.Nodes.Stale+stats.Nodes.ReportsPending+stats.Nodes.PendingDead > 0 {
			return &obstacle{
				reason: "the NameNode awaits heartbeats or block reports",
				delay:  timing.deadAfter,
			}
		}
		if text := active.SafeModeText(); text != "" {
			return &obstacle{
				reason:  "nothing is repaired in safe mode",
				detail:  text,
				delay:   timing.replan + timing.safeModeExtension,
				isFinal: true,
			}
		}
		if stats.Nodes.Live > 0 && active.DelaysRepairs() {
			return &obstacle{reason: "repairs wait for a DataNode to return", delay: timing.safeModeExtension}
		}
		return findPendingRepairs(&stats, timing.replan)
	})
}

// compareLiveDataNodes returns an obstacle unless those of the cluster's DataNodes that n considers
// live are the reachable ones.
func (c *Cluster) compareLiveDataNodes(n *namenode.NameNode, deadAfter time.Duration) *obstacle {
	live := map[string]bool{}
	for _, d := range n.Datanodes(dfs.ReportLive) {
		live[c.dataNodeName(d.DataNodeID)] = true
	}

	for i, node := range c.listDataNodes() {
		switch isLive := live[fmt.Sprint("dn", i+1)]; {
		case isLive == node.isReachable():
		case isLive:
			return &obstacle{reason: node.name + " has not been declared dead yet", delay: deadAfter}
		default:
			return &obstacle{reason: node.name + " has not registered with the active NameNode"}
		}
	}
	return nil
}

// findPendingRepairs returns the work that the block manager has left, or nil. replan is the time
// in which it reconsiders the repairs that were impossible.
func findPendingRepairs(stats *blockmanager.Stats, replan time.Duration) *obstacle {
	blocks, parity := &stats.Blocks, &stats.Parity
	running := blocks.PendingRepair + blocks.Excess + blocks.PendingDeletion + parity.Forming
	left := running + blocks.LowRedundancy + parity.Degraded + parity.Leaving +
		blocks.ByPriority[planner.PriorityConversion]
	if left == 0 {
		open := blocks.UnderConstruction - blocks.Reserved
		if open == 0 {
			return nil
		}
		return &obstacle{reason: "files are open for writing", detail: "close them first", left: open}
	}

	var reasons []string
	var blocked, possible int64
	for reason := range planner.NumWaitReasons {
		count := stats.Waiting[reason]
		switch {
		case count == 0 || reason == planner.WaitNoSource: // a lost block cannot be repaired
			continue
		case reason == planner.WaitNoTarget || reason == planner.WaitSuspended:
			blocked += count
		default:
			possible += count
		}
		reasons = append(reasons, fmt.Sprintf("%s (blocks: %d)", reason.Description(), count))
	}
	if blocks.Excess+blocks.PendingDeletion > 0 {
		reasons = append(reasons, "replicas await deletion")
	}

	pending := &obstacle{reason: "repairs are pending", detail: strings.Join(reasons, ", "), left: left}
	if blocked > 0 && running+possible == 0 && stats.Scans == 0 {
		pending.reason = "repairs are blocked"
		pending.delay = replan
		pending.isFinal = true
	}
	return pending
}

// nameNodeTiming holds the times that a NameNode takes to react.
type nameNodeTiming struct {
	deadAfter         time.Duration // until a silent DataNode is dead
	replan            time.Duration // until a change on a DataNode has led to new repairs
	safeModeExtension time.Duration
}

func newNameNodeTiming(cfg namenode.Config) *nameNodeTiming {
	blocks := cfg.Blocks.WithDefaults()
	return &nameNodeTiming{
		deadAfter:         2*blocks.Liveness.Recheck + 10*blocks.Liveness.Heartbeat,
		replan:            max(time.Second, 2*(blocks.Liveness.Heartbeat+blocks.Repair.Interval)),
		safeModeExtension: max(0, cfg.WithDefaults().SafeMode.Extension),
	}
}
