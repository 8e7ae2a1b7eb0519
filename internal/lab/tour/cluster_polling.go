package tour

import (
	"context"
	"errors"
	"fmt"
	"time"

	"redoubt/client"
	"redoubt/dfs"
)

// pollUntil calls cond until it returns true, for at most 45 seconds.
func pollUntil(ctx context.Context, what string, cond func(context.Context) (bool, error)) error {
	ctx, cancel := context.WithTimeout(ctx, 45*time.Second)
	defer cancel()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	var last error
	for {
		ok, err := cond(ctx)
		if ok {
			return nil
		}
		if err != nil && ctx.Err() == nil {
			last = err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("waited for %s: %w", what, errors.Join(context.Cause(ctx), last))
		case <-tick.C:
		}
	}
}

// parityStats holds the NameNode's parity group metrics.
type parityStats struct{ groups, members, candidates, forming, degraded, lost, parityBytes int64 }

// fetchParityStats reads the parity group metrics from the NameNode's /metrics.
func (t *tour) fetchParityStats(ctx context.Context) (parityStats, error) {
	metrics, err := t.cl.nameNode.FetchMetrics(ctx)
	if err != nil {
		return parityStats{}, err
	}
	var g parityStats
	for name, to := range map[string]*int64{"groups": &g.groups, "members": &g.members, "candidates": &g.candidates, "forming": &g.forming,
		"degraded": &g.degraded, "lost": &g.lost} {
		v, ok := metrics["parity_"+name]
		if !ok {
			return g, fmt.Errorf("the NameNode has no metric parity_%s", name)
		}
		*to = v
	}
	g.parityBytes = metrics["parity_bytes"]
	return g, nil
}

// isParityEncoded reports whether all eligible blocks are in parity groups.
func (t *tour) isParityEncoded(ctx context.Context) (bool, error) {
	g, err := t.fetchParityStats(ctx)
	return err == nil && g.groups > 0 && g.candidates <= 1 && g.forming == 0, err // one block can't form a parity group, so it may stay ungrouped
}

// isFullyRedundant reports whether all dead DataNodes are detected and redundancy is restored.
func (t *tour) isFullyRedundant(ctx context.Context) (bool, error) {
	running := 0
	for _, p := range t.cl.DataNodes {
		if p.IsRunning() {
			running++
		}
	}
	live, err := t.c.Admin().DataNodeReport(ctx, dfs.ReportLive)
	if err != nil || len(live) != running {
		return false, err
	}
	s, err := t.c.Admin().ReplicatedBlockStats(ctx)
	if err != nil || s != (client.BlockStats{PendingDeletion: s.PendingDeletion}) {
		return false, err
	}
	g, err := t.fetchParityStats(ctx)
	return err == nil && g.degraded == 0 && g.lost == 0, err
}
