package minicluster

import (
	"context"
	"log/slog"
	"sync/atomic"
)

// mutingHandler is the log handler for one run of a node. It is muted when the node is killed,
// because the node's remaining goroutines would otherwise log errors that a dead process could not.
type mutingHandler struct {
	slog.Handler
	muted *atomic.Bool
}

// Enabled implements slog.Handler.
func (v mutingHandler) Enabled(ctx context.Context, l slog.Level) bool {
	return !v.muted.Load() && v.Handler.Enabled(ctx, l)
}

// WithAttrs implements slog.Handler.
func (v mutingHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return mutingHandler{v.Handler.WithAttrs(attrs), v.muted}
}

// WithGroup implements slog.Handler.
func (v mutingHandler) WithGroup(name string) slog.Handler {
	return mutingHandler{v.Handler.WithGroup(name), v.muted}
}

// newLogger returns the logger for the node's next run, which is muted when the node is killed.
func (n *Node) newLogger(base *slog.Logger) *slog.Logger {
	muted := new(atomic.Bool)
	n.mu.Lock()
	n.logMuted = muted
	n.mu.Unlock()
	return slog.New(mutingHandler{base.Handler(), muted})
}
