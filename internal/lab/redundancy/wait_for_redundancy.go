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
	s := &c.Setup
	p := max(20*time.Second, 2*c.DeadAfter)
	for _, rate := range []float64{s.DiskRate, s.LinkRate} {
		if rate > 0 {
			p = max(p, secondsToDuration(4*float64(s.BlockBytes)*float64(s.Parity+1)/rate))
		}
	}
	return min(p, c.SettleLimit)
}

// describePendingWork lists the work that remains until full redundancy, or returns "".
func describePendingWork(s blockmanager.Stats) string {
	var what []string
	add := func(n int64, name string) {
		if n > 0 {
			what = append(what, fmt.Sprintf("%d %s", n, name))
		}
	}
	add(s.Blocks.UnderConstruction, "being written")
	add(s.Blocks.LowRedundancy, "under-replicated")
	add(s.Blocks.PendingRepair, "pending replication")
	add(s.Blocks.Excess+s.Blocks.PendingDeletion, "pending deletion")
	add(int64(s.Nodes.ReportsPending), "volumes to report")
	add(int64(s.Nodes.PendingDead), "dead volumes to clean up")
	add(s.Parity.Forming, "parity blocks being encoded")
	add(s.Parity.Degraded, "to be reconstructed from parity")
	add(s.Parity.Leaving, "leaving their parity group")
	add(s.Stripes.Degraded, "internal blocks to be reconstructed")
	return strings.Join(what, ", ")
}

// waitFor calls check until it returns true. It fails with an *unsettledError after
// Config.SettleLimit, or earlier if the status text that check returns stops changing.
func (bc *benchCluster) waitFor(ctx context.Context, what string, check func() (bool, string)) error {
	begun, timeout := time.Now(), bc.cfg.noProgressTimeout()
	lastChange, last := begun, ""
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		done, status := check()
		if done {
			return nil
		}
		if status != last {
			lastChange, last = time.Now(), status
		}
		if time.Since(begun) > bc.cfg.SettleLimit || time.Since(lastChange) > timeout {
			bc.cfg.Log.Info("redundancy: timed out", "for", what, "how", status, "stats", fmt.Sprintf("%+v", bc.blockStats()))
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
		s := bc.blockStats()
		what := describePendingWork(s)
		if what == "" && bc.hasDegradedRAIDArray(ctx) {
			what = "an array is being rebuilt"
		}
		if n := s.Parity.Candidates; n != ungrouped {
			ungrouped = n
			changed = time.Now()
			quiet = false
		}
		if what != "" {
			quiet = false
			return false, what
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
	a := bc.newRAIDAdminClient(i)
	defer a.Close()
	s, err := a.ArrayStatus(ctx, &control.ArrayStatusRequest{})
	if err != nil {
		bc.cfg.Log.Info("redundancy: no array status was returned", "node", i+1, "err", err)
		return true
	}
	for _, info := range s.Arrays {
		if info.Degraded || info.Rebuild.Dir != "" {
			return true
		}
	}
	return false
}
