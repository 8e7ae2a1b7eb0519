package minicluster

import (
	"context"
	"log/slog"
	"sync/atomic"
)

// mutingHandler is a log handler that discards a node's output once the node is killed. The node's
// remaining goroutines would otherwise log errors that a dead process could not.
type mutingHandler struct {
	slog.Handler
	muted *atomic.Bool
}

// Enabled implements slog.Handler.
func (h mutingHandler) Enabled(ctx context.Context, l slog.Level) bool {
	return !h.muted.Load() && h.Handler.Enabled(ctx, l)
}

// WithAttrs implements slog.Handler.
func (h mutingHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return mutingHandler{h.Handler.WithAttrs(attrs), h.muted}
}

// WithGroup implements slog.Handler.
func (h mutingHandler) WithGroup(name string) slog.Handler {
	return mutingHandler{h.Handler.WithGroup(name), h.muted}
}

// newLogger returns a logger for a node that is about to start. Killing the node mutes it.
func (n *Node) newLogger(base *slog.Logger) *slog.Logger {
	return slog.New(mutingHandler{base.Handler(), &n.currentProcess().killed})
}
