package datanode

import (
	"context"
	"sync"
)

// deletionTracker counts the invalidate commands in progress. A DataNode registers only when there
// are none. Otherwise this could happen:
//
//	old NameNode    tells A to delete r
//	A               registers with the new NameNode and reports r, which is not yet deleted
//	new NameNode    sees an excess replica and tells B to delete its copy
//	A               deletes r: the block is lost
//
// In an HA cluster the DataNodes don't register again with a new leader. Instead each reports when
// it has finished the commands of earlier leaders (epochIfOldCommandsDone). Until then, no deletion
// relies on its replicas.
type deletionTracker struct {
	mu   sync.Mutex
	n    int
	idle chan struct{} // closed when no deletion is running; nil without waiters
	term int           // number of NameNode failovers or restarts seen so far
	// byTerm counts the running deletion commands, keyed by the number of NameNode failovers or
	// restarts seen when they began.
	byTerm map[int]int
}

// beginCommand records that a command to delete replicas is running. Call the returned function
// once the replicas are deleted and reported.
func (t *deletionTracker) beginCommand() (end func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byTerm == nil {
		t.byTerm = map[int]int{}
	}

	term := t.term
	t.n++
	t.byTerm[term]++
	return func() { t.endCommand(term) }
}

func (t *deletionTracker) endCommand(term int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.byTerm[term]--
	if t.byTerm[term] == 0 {
		delete(t.byTerm, term)
	}

	t.n--
	if t.n == 0 && t.idle != nil {
		close(t.idle)
		t.idle = nil
	}
}

// recordNameNodeFailover marks all running deletion commands as belonging to an old NameNode.
func (t *deletionTracker) recordNameNodeFailover() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.term++
}

// oldNameNodeDeletionsFinished reports whether all deletions ordered by earlier NameNodes have
// finished.
func (t *deletionTracker) oldNameNodeDeletionsFinished() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.n == t.byTerm[t.term]
}

// isIdle reports whether no deletion is running.
func (t *deletionTracker) isIdle() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.n == 0
}

// waitIdle blocks until no deletion is running or ctx is done.
func (t *deletionTracker) waitIdle(ctx context.Context) error {
	t.mu.Lock()
	if t.n == 0 {
		t.mu.Unlock()
		return nil
	}
	if t.idle == nil {
		t.idle = make(chan struct{})
	}
	idle := t.idle
	t.mu.Unlock()

	select {
	case <-idle:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
