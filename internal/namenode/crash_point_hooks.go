package namenode

import (
	"context"
	"math"

	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
)

// This file has what package crashpoints needs from a NameNode in its own process.

// CommitFunc logs and applies an edit, and returns its result.
type CommitFunc func(context.Context, op.Op) (any, error)

// EditInterceptor is called in place of commit for each proposed edit, concurrently and without the
// namespace lock.
type EditInterceptor func(ctx context.Context, o op.Op, commit CommitFunc) (any, error)

// ReadNamespace calls read under the namespace read lock.
func (n *NameNode) ReadNamespace(read func(*namespace.State)) {
	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	read(n.ns)
}

// RecoverAllLeases revokes all leases, and reports whether all files are closed yet, including
// those that only restore points have. Callers poll it.
func (n *NameNode) RecoverAllLeases(ctx context.Context) bool {
	n.nsMu.RLock()
	files := n.ns.ListOpenFiles(0, math.MaxInt)
	n.nsMu.RUnlock()

	for _, f := range files {
		if f.Holder != recoveryHolder {
			_, _ = n.leases.releaseLease(ctx, f.ID, f.Holder) // the next call tries again
		}
	}
	signalWithoutBlocking(n.active.wake.leases)
	return len(files) == 0
}
