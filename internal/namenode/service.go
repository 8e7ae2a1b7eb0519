package namenode

import (
	"context"
	"log/slog"

	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/namenode/safemode"
)

// A service is a part of the NameNode with its own state or loop, such as the leaseManager. It has
// no pointer to the NameNode: it embeds sharedState, and declares whatever else it needs as a
// "host" interface.

// sharedState is the state that every service uses. A service changes the namespace only by
// proposing an edit, so it cannot take the write lock.
type sharedState struct {
	nsMu interface {
		RLock()
		RUnlock()
	}
	ns       *namespace.State
	blocks   *blockmanager.Manager
	safeMode *safemode.Mode
	log      *slog.Logger
}

// editProposer logs and applies the edits that a service initiates.
type editProposer interface {
	Propose(ctx context.Context, o op.Op) (any, error)
	NowMillis() int64
}
