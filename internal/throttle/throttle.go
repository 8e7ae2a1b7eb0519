// Package throttle limits the bandwidth of background work, to leave disk and network capacity for
// clients. Several goroutines may share a Rate, which then limits their total.
package throttle

import (
	"context"
	"math"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"redoubt/internal/backoff"
)

// Rate limits bytes per second and is safe for concurrent use. A nil or zero Rate is unlimited.
type Rate struct {
	bytesPerSecond atomic.Int64
	limiter        atomic.Pointer[rate.Limiter] // token bucket; nil if the rate is unlimited
}

// New returns a Rate of the given bytes per second.
func New(bytesPerSecond int64) *Rate {
	t := &Rate{}
	t.Set(bytesPerSecond)
	return t
}

// Set changes the rate, in bytes per second.
func (r *Rate) Set(bytesPerSecond int64) {
	var limiter *rate.Limiter
	if bytesPerSecond > 0 {
		burst := min(max(bytesPerSecond/10, 1), math.MaxInt32)
		limiter = rate.NewLimiter(rate.Limit(bytesPerSecond), int(burst))
	}
	r.bytesPerSecond.Store(bytesPerSecond)
	r.limiter.Store(limiter)
}

// Get returns the rate in bytes per second.
func (r *Rate) Get() int64 { return r.bytesPerSecond.Load() }

// Wait blocks until n more bytes are allowed or ctx is done, and returns ctx.Err(). n may exceed
// the burst size, which is a tenth of the bytes allowed per second.
func (r *Rate) Wait(ctx context.Context, n int) error {
	for r != nil && n > 0 && ctx.Err() == nil {
		limiter := r.limiter.Load()
		if limiter == nil {
			break
		}

		part := min(n, limiter.Burst())
		n -= part
		// Avoid Limiter.WaitN, which fails early if it expects to miss ctx's deadline.
		delay := limiter.ReserveN(time.Now(), part).Delay()
		if delay > 0 {
			_ = backoff.Sleep(ctx, delay)
		}
	}
	return ctx.Err()
}
