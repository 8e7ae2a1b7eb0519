// Package namespace implements the file system tree as a deterministic state machine, like HDFS's
// FSDirectory: inodes, the blocks of each file, leases, counters and the retry cache. It holds
// everything that must survive a crash, and nothing that is rebuilt from block reports.
//
// State.Apply is the only way to change the state, whether live, on replay or under Raft. The
// package uses no disk, clock, lock, goroutine or random number. Time and user come with the op,
// and IDs come from counters in the state. The same records therefore always yield the same state,
// which Digest verifies. The caller must lock: there may be any number of readers, or one call of
// Apply, NewCheckpointView, ReleaseCheckpointView or Restore.
// A Builder constructs an initial state from another file system's metadata.
//
// An operation has two phases. The caller resolves a path, checks permissions, and builds
// an op from the IDs that it found. Precheck reports whether the op would succeed. Apply then
// validates the op again against the current state. If something that the caller relied on has
// changed, the op fails with dfs.Conflict without any effect, and the caller retries.
//
//	caller, under the read lock          committer, under the write lock
//	Resolve -> authorize -> Precheck     append + sync -> Apply
//	^                                                      |
//	+------------------------ dfs.Conflict -------------------+
//
// The caller checks configurable limits (name length, directory size) before it proposes an op.
// Apply checks only the limits of the data structures, because a changed setting must not change
// the result of a replay.
//
// Memory limits the number of files, so the state consists of pages of small pointer-free records
// that refer to each other by slot number. The garbage collector never scans them. A checkpoint
// view shares the pages, which are copied on write. A tree of Go pointers and maps took three times
// the memory and caused garbage collections of several seconds.
package namespace
