package redundancy

import (
	"context"
	"fmt"
	"strings"
	"time"

	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/wire/control"
)

const pollInterval = 20 * time.Millisecond

// requiredIdleDuration returns how long the cluster must be idle before its work counts as
// finished. The NameNode learns the result of a command only from a later heartbeat.
func (c *Config) requiredIdleDuration() time.Duration {
	return min(c.DeadAfter/6, 400*time.Millisecond)
}

// parityGroupFillTimeout returns how long blocks wait for their parity group to fill up.
func (c *Config) parityGroupFillTimeout() time.Duration {
	return min(c.DeadAfter/6, 500*time.Millisecond)
}

// noProgressTimeout returns how long to wait without progress before giving up. It is a multiple of
// the longest single step, such as detecting a dead node or transferring a parity group.
func (c *Config) noProgressTimeout() time.Duration {
	setup := &c.Setup
	timeout := max(20*time.Second, 2*c.DeadAfter)
	for _, rate := range []float64{setup.DiskRate, setup.LinkRate} {
		if rate > 0 {
			timeout = max(timeout, secondsToDuration(4*float64(setup.BlockBytes)*float64(setup.Parity+1)/rate))
		}
	}
	return min(timeout, c.SettleLimit)
}

// describePendingWork lists the work that remains until full redundancy, or returns "".
func describePendingWork(stats blockmanager.Stats) string {
	var pending []string
	add := func(n int64, name string) {
		if n > 0 {
			pending = append(pending, fmt.Sprintf("%d %s", n, name))
		}
	}

	add(stats.Blocks.UnderConstruction, "being written")
	add(stats.Blocks.LowRedundancy, "under-replicated")
	add(stats.Blocks.PendingRepair, "pending replication")
	add(stats.Blocks.Excess+stats.Blocks.PendingDeletion, "pending deletion")
	add(int64(stats.Nodes.ReportsPending), "volumes to report")
	add(int64(stats.Nodes.PendingDead), "dead volumes to clean up")
	add(stats.Parity.Forming, "parity blocks being encoded")
	add(stats.Parity.Degraded, "to be reconstructed from parity")
	add(stats.Parity.Leaving, "leaving their parity group")
	add(stats.Stripes.Degraded, "internal blocks to be reconstructed")
	return strings.Join(pending, ", ")
}

// waitFor calls check until it returns true. It fails with an *unsettledError after
// Config.SettleLimit, or earlier if the status text that check returns stops changing.
func (bc *benchCluster) waitFor(ctx context.Context, what string, check func() (bool, string)) error {
	begun := time.Now()
	timeout := bc.cfg.noProgressTimeout()
	lastChange, lastStatus := begun, ""
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()

	for {
		done, status := check()
		if done {
			return nil
		}

		if status != lastStatus {
			lastChange, lastStatus = time.Now(), status
		}
		if time.Since(begun) > bc.cfg.SettleLimit || time.Since(lastChange) > timeout {
			bc.cfg.Log.Info("redundancy: timed out", "for", what, "how", status,
				"stats", fmt.Sprintf("%+v", bc.blockStats()))
			return &unsettledError{what, status, time.Since(begun).Round(time.Second)}
		}

		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
	}
}

type unsettledError struct {
	what, status string
	waited       time.Duration
}

func (e *unsettledError) Error() string {
	return fmt.Sprintf("redundancy: after %v still waiting for %s: %s", e.waited, e.what, e.status)
}

// waitUntilClusterIdle waits until no work is pending, and returns the time at which work ended.
func (bc *benchCluster) waitUntilClusterIdle(ctx context.Context) (since time.Time, err error) {
	// Blocks that fit no parity group stay ungrouped, so wait only until their number is stable.
	var ungrouped int64
	var changed time.Time
	quiet := false
	err = bc.waitFor(ctx, "the cluster to become idle", func() (bool, string) {
		stats := bc.blockStats()
		pending := describePendingWork(stats)
		if pending == "" && bc.hasDegradedRAIDArray(ctx) {
			pending = "an array is being rebuilt"
		}

		if n := stats.Parity.Candidates; n != ungrouped {
			ungrouped = n
			changed = time.Now()
			quiet = false
		}

		if pending != "" {
			quiet = false
			return false, pending
		}
		if !quiet {
			quiet, since = true, time.Now()
		}

		if ungrouped > 0 && time.Since(changed) < 4*bc.cfg.parityGroupFillTimeout() {
			return false, fmt.Sprintf("%d waiting for a parity group", ungrouped)
		}
		return time.Since(since) >= bc.cfg.requiredIdleDuration(), "nothing is pending at the moment"
	})
	return since, err
}

func (bc *benchCluster) blockStats() blockmanager.Stats { return bc.cluster.NameNode().BlockStats() }

// hasDegradedRAIDArray reports whether any running DataNode has a degraded or rebuilding array.
func (bc *benchCluster) hasDegradedRAIDArray(ctx context.Context) bool {
	if !usesRAIDArrays(bc.scheme) {
		return false
	}
	for i := range bc.nodes {
		if bc.cluster.DataNode(i) != nil && bc.isNodeDegraded(ctx, i) {
			return true
		}
	}
	return false
}

// isNodeDegraded reports whether DataNode i is unresponsive or has a degraded or rebuilding array.
func (bc *benchCluster) isNodeDegraded(ctx context.Context, i int) bool {
	admin := bc.newRAIDAdminClient(i)
	defer admin.Close()
	status, err := admin.ArrayStatus(ctx, &control.ArrayStatusRequest{})
	if err != nil {
		bc.cfg.Log.Info("redundancy: no array status was returned", "node", i+1, "err", err)
		return true
	}

	for _, info := range status.Arrays {
		if info.Degraded || info.Rebuild.Dir != "" {
			return true
		}
	}
	return false
}
