package journal

import "redoubt/dfs"

// Machine is a deterministic state machine: applying the same records in the same order always
// yields the same state, results and digest. It does not use files, clocks or the network. Only the
// journal calls these methods, directly or, in package ha, driven by Raft.
type Machine interface {
	// Apply applies one logged record. It is called in TxID order with Options.Lock held, for new
	// proposals, replay and Raft alike. It must not retain rec.
	//
	// err is the operation's own deterministic failure, such as "file exists". It is returned to
	// the proposer and ignored on replay. An error of kind dfs.Corrupt means that the record cannot
	// be decoded, and dfs.IncorrectVersion that the rest of the log needs newer software. Both abort
	// replay and permanently stop a running journal.
	Apply(txid dfs.TxID, rec []byte) (result any, err error)

	// Snapshot returns a copy-on-write view of the state in constant time. It is called with
	// Options.Lock held; the view is then read without the lock while Apply continues.
	Snapshot() Snapshot

	// Restore replaces the whole state with a checkpoint's. It is called before the first Apply,
	// with Options.Lock held, and may be called again after a partial failure. A checkpoint without
	// sections is the empty state. An undecodable one yields an error of kind dfs.Corrupt.
	Restore(src dfs.SectionSource) error

	// Digest returns an incrementally maintained hash of the whole state. It must be as cheap as
	// one Apply. It is called with Options.Lock held.
	Digest() dfs.Digest
}

// Snapshot is an immutable view of a Machine's state, usable from any goroutine without
// Options.Lock. It must be released even on failure, or later changes keep copying pages.
type Snapshot interface {
	// Sections returns the image sections, whose Write functions may run concurrently.
	Sections() []dfs.Section
	// Digest returns the machine's digest at the time of the snapshot.
	Digest() dfs.Digest
	// Release frees the snapshot, so that later changes need no copy-on-write. It is called exactly
	// once, after the last use, from any goroutine and without Options.Lock held.
	Release()
}

// isFatalApplyError reports whether an error of Machine.Apply must stop the journal.
func isFatalApplyError(err error) bool {
	return dfs.Is(err, dfs.Corrupt) || dfs.Is(err, dfs.IncorrectVersion)
}
