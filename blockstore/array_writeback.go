package blockstore

import (
	"time"

	"redoubt/vfs"
)

// arrayWritebackDelay is how long the unsynced bytes of a replica may stay in an array's buffers.
// Unlike the page cache, those do not outlive the process.
const arrayWritebackDelay = 3 * time.Second

// scheduleWritebackLocked arranges for what a client has written to a replica to reach the disks,
// if the volume is an array. It happens even if the writer has gone by then.
func (s *Store) scheduleWritebackLocked(r *replica) {
	if r.vol.redundant != nil && r.dir == inRBW && r.writeback == nil {
		r.writeback = time.AfterFunc(arrayWritebackDelay, func() { s.writeBackReplica(r) })
	}
}

// writeBackReplica syncs the files of a replica that is still unfinished. The data goes first,
// since a checksum that is ahead of its chunk would invalidate the bytes of an earlier write-back.
//
// It stops at the first error. The array remembers a failed sync, and fails the next one too.
func (s *Store) writeBackReplica(r *replica) {
	r.io.Lock()
	defer r.io.Unlock()

	r.writeback = nil
	if _, exists := r.blockReportEntry(); !exists || s.closed.Load() || r.dir != inRBW || !r.dirty {
		return
	}

	names := []string{r.dataPath(), r.metaPath()}
	if r.partialChunk.dirty {
		names = append(names, r.vol.partialChunkChecksumFilePath(r.id))
	}
	for _, name := range names {
		f, err := r.vol.fs.Open(name)
		if err != nil {
			break
		}
		defer f.Close() // closing it earlier would commit it alone
		if vfs.Barrier(f) != nil {
			r.syncFailed = true
			break
		}
	}

	_ = r.vol.syncReplicaDir(r.id, r.dir) // the array's next sync repeats a commit that has failed
}
