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

	var lastErr error
	for {
		ok, err := cond(ctx)
		if ok {
			return nil
		}
		if err != nil && ctx.Err() == nil {
			lastErr = err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("waited for %s: %w", what, errors.Join(context.Cause(ctx), lastErr))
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

	var stats parityStats
	required := map[string]*int64{
		"groups":     &stats.groups,
		"members":    &stats.members,
		"candidates": &stats.candidates,
		"forming":    &stats.forming,
		"degraded":   &stats.degraded,
		"lost":       &stats.lost,
	}
	for name, field := range required {
		value, ok := metrics["parity_"+name]
		if !ok {
			return stats, fmt.Errorf("the NameNode has no metric parity_%s", name)
		}
		*field = value
	}
	stats.parityBytes = metrics["parity_bytes"]
	return stats, nil
}

// isParityEncoded reports whether all eligible blocks are in parity groups.
func (t *tour) isParityEncoded(ctx context.Context) (bool, error) {
	stats, err := t.fetchParityStats(ctx)
	// One block can't form a parity group, so it may stay ungrouped.
	return err == nil && stats.groups > 0 && stats.candidates <= 1 && stats.forming == 0, err
}

// isFullyRedundant reports whether all dead DataNodes are detected and redundancy is restored.
func (t *tour) isFullyRedundant(ctx context.Context) (bool, error) {
	running := 0
	for _, server := range t.cl.DataNodes {
		if server.IsRunning() {
			running++
		}
	}

	live, err := t.c.Admin().DataNodeReport(ctx, dfs.ReportLive)
	if err != nil || len(live) != running {
		return false, err
	}

	blocks, err := t.c.Admin().ReplicatedBlockStats(ctx)
	if err != nil || blocks != (client.BlockStats{PendingDeletion: blocks.PendingDeletion}) {
		return false, err
	}

	parity, err := t.fetchParityStats(ctx)
	return err == nil && parity.degraded == 0 && parity.lost == 0, err
}
