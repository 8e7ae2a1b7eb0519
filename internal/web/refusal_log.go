package web

import (
	"errors"
	"log/slog"

	"github.com/prometheus/client_golang/prometheus"

	"redoubt/internal/wire/netlimit"
)

// RefusalLog counts and logs the requests and connections that an HTTP port rejects for security
// reasons. A nil RefusalLog does nothing.
type RefusalLog struct {
	log   *slog.Logger
	total *prometheus.CounterVec
	lines netlimit.LogLimiter
}

// NewRefusalLog returns a RefusalLog that increments the redoubt_http_refused_total metric. All
// instances on one registry share that metric.
func NewRefusalLog(log *slog.Logger, reg prometheus.Registerer) *RefusalLog {
	r := &RefusalLog{
		log: log,
		total: prometheus.NewCounterVec(prometheus.CounterOpts{
			Namespace: "redoubt",
			Subsystem: "http",
			Name:      "refused_total",
			Help:      "Requests and TLS handshakes that were refused for security reasons, by cause.",
		}, []string{"cause"}),
	}

	// Registration fails only if the metric already exists.
	if duplicate, ok := errors.AsType[prometheus.AlreadyRegisteredError](reg.Register(r.total)); ok {
		r.total = duplicate.ExistingCollector.(*prometheus.CounterVec)
	}
	return r
}

// Record counts and logs a refusal. cause is the metric label, from a small fixed set. reason gives
// the details and must not contain secrets.
func (r *RefusalLog) Record(cause, reason string, attrs ...any) {
	if r == nil {
		return
	}

	r.total.WithLabelValues(cause).Inc()
	if r.lines.Allow() {
		r.log.Warn("HTTP request refused",
			append([]any{"cause", cause, "reason", netlimit.TruncateForLog(reason)}, attrs...)...)
	}
}
