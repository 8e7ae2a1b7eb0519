// Package journal makes a deterministic state machine durable, like HDFS's FSEditLog and FSImage.
// It appends each proposed record to an edit log in one or more name directories, syncs, applies
// the record, and then returns the result. No change is visible before it is durable, and every
// acknowledged change survives a power failure. Periodic checkpoints save the whole state as an
// fsimage while clients keep writing, and purge the log that no retained image needs.
//
// # Group commit
//
// A single committer collects the waiting records, appends them as one batch to every name
// directory, and syncs once. The batch is then applied in order under Options.Lock and its
// proposers are woken. While one batch is applied, the next is synced and a third accumulates.
//
// # Directories
//
// Each name directory holds a complete copy:
//
//	DIR/in_use.lock                  locked by the process that has it open
//	DIR/current/VERSION              cluster identity, as key=value lines
//	DIR/current/fsimage_N            the state after transaction N
//	DIR/current/edits_M-N            finalized log segment
//	DIR/current/edits_inprogress_M   the segment being written
//
// A directory that fails is dropped, reported, and restored at a later checkpoint. When the last
// directory fails, the journal stops permanently and calls Options.OnFatal.
//
// # Recovery
//
// Open describes each directory, and a pure function turns the descriptions into a plan or a
// refusal (recovery_plan.go). Open then loads the plan's image and replays its log. Nothing on disk
// changes until that has succeeded. Finally it runs the plan's steps, which make every directory a
// complete copy (reconcile_dirs.go).
//
// A torn tail, left when a power failure interrupts an unacknowledged batch, is truncated. If the
// log is corrupt elsewhere, Open uses the copy in another directory. If no copy is intact, Open
// fails with the segment, offset and TxID. Inspect and Recover then show the possible repairs.
package journal
