// Package backoff provides exponentially growing delays between retries, based on
// github.com/cenkalti/backoff. It also provides a sleep that a context can cancel.
package backoff

import (
	"context"
	"time"

	"github.com/cenkalti/backoff/v5"
)

// Exponential is a sequence of growing delays. It is not safe for concurrent use.
type Exponential = backoff.ExponentialBackOff

// New returns a backoff whose delays start at initial and double up to limit. It is deterministic
// unless the caller sets a RandomizationFactor.
func New(initial, limit time.Duration) Exponential {
	return Exponential{InitialInterval: min(initial, limit), MaxInterval: limit, Multiplier: 2}
}

// Sleep waits until d has passed or ctx is done, and returns ctx.Err().
func Sleep(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()

	select {
	case <-timer.C:
	case <-ctx.Done():
	}
	return ctx.Err()
}
