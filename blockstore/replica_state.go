package blockstore

import "redoubt/dfs"

// This file has all transitions of a replica's state; the package comment has their diagram. Each
// requires replica.mu, and follows the I/O that makes it true. model_test.go checks them.
//
// Block recovery is no state of its own. While recoveryID is set, the replica appears as RUR to
// writers and lookups, but block reports show the state beneath: a recovery may never finish, and
// does not make the replica less valid.

// currentStateLocked returns the state that writers and lookups see.
func (r *replica) currentStateLocked() dfs.ReplicaState {
	if r.recoveryID != 0 {
		return dfs.ReplicaRUR
	}
	return r.state
}

// beginRecoveryLocked freezes the replica for a block recovery, which replaces any earlier one.
func (r *replica) beginRecoveryLocked(id dfs.GenStamp) {
	r.stopWriterLocked()
	r.recoveryID = id
}

// endWriteLocked makes a durable replica FINALIZED or, after a transfer, RBW. All its bytes become
// visible. Its writer has succeeded, so Writer.Stopped is not signaled.
func (r *replica) endWriteLocked(state dfs.ReplicaState) Replica {
	r.state = state
	r.recoveryID = 0
	r.acked = r.received
	r.writer = nil
	r.wakeReadersLocked()
	return r.infoLocked()
}

// markBeingWrittenLocked makes a replica in rbw/ RBW, and so a witness to its block's length.
func (r *replica) markBeingWrittenLocked() {
	r.state = dfs.ReplicaRBW
	r.recoveryID = 0
}

// markAwaitingRecoveryLocked makes a replica RWR, because it may have lost acknowledged bytes. A
// recovery that has seen its earlier length must begin again.
func (r *replica) markAwaitingRecoveryLocked() {
	r.state = dfs.ReplicaRWR
	r.recoveryID = 0
}

// markBrokenLocked makes a replica unusable until it is reloaded. The first cause remains.
func (r *replica) markBrokenLocked(cause error) {
	if r.broken == nil {
		r.broken = cause
	}
	r.wakeReadersLocked()
}

// deactivateLocked removes a replica from sh.active, and reports whether it was still there.
// It also requires sh.mu.
func (r *replica) deactivateLocked(sh *shard) bool {
	r.stopWriterLocked()
	if r.removed {
		return false
	}
	r.removed = true
	delete(sh.active, r.id)
	return true
}
